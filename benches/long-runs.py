"""Tribunal's time after the load and its peak memory, at the usual length and at ten times that.

    python3 benches/long-runs.py target/release/tribunal [--seconds 30]

The four cases of each length run at the same time, each against a Redis server of its own.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

CASES = ["register", "set", "append", "register --online"]


def measure(binary: Path, case: str, seconds: int) -> str:
    with tempfile.TemporaryDirectory() as store, tempfile.TemporaryFile() as output:
        Path(store).chmod(0o755)
        command = [str(binary), "run", *case.split(), "--system", "redis", "--nodes", "1", "--nemesis", "none"]
        command += ["--time-limit", str(seconds), "--store", store, "--json"]
        _, status, usage = os.wait4(subprocess.Popen(command, stdout=output).pid, 0)
        if status != 0:
            sys.exit(f"`{' '.join(command)}` ended with {os.waitstatus_to_exitcode(status)}")
        output.seek(0)
        results = json.load(output)
        run = Path(results["folder"])
        history = (run / "history.jsonl").stat()
        checking = (run / "junit.xml").stat().st_mtime - history.st_mtime
        return (
            f"| `{case}` | {seconds} s | {results['operations']['asked']:,} | {history.st_size / 1e6:.1f} "
            f"| {checking:.2f} | {usage.ru_maxrss * 1024 / 1e6:.0f} |"
        )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("--seconds", type=int, default=30)
    args = parser.parse_args()
    print("| Workload | Load | Operations | History, MB | Checks and reports, s | Peak memory, MB |")
    print("|---|---|---|---|---|---|")
    with ThreadPoolExecutor(len(CASES)) as pool:
        runs = {
            (case, seconds): pool.submit(measure, args.binary.resolve(), case, seconds)
            for seconds in (args.seconds, 10 * args.seconds)
            for case in CASES
        }
        for key in sorted(runs):
            print(runs[key].result())


main()
