"""How often `tribunal compare` is right about real processes whose true change is known.

    python3 benches/compare.py target/release/tribunal equal median tail --count 10 --load

The service is that of examples/bench/queue.yaml. Each request takes 0.3 ms of CPU time and then waits for 8 ms.
"""

import argparse
import json
import multiprocessing
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

TEST = Path(__file__).resolve().parent.parent / "examples/bench/queue.yaml"
COMMON = ["--rate", "150", "--set", "workers=64", "--set", "service-ms=8", "--set", "cpu-ms=0.3"]
# With all overheads, the base has a median of about 10 ms and a p99 of about 12 ms on an idle machine.
CASES = {"equal": "service-ms=8", "median": "service-ms=10.5", "tail": "tail-ms=25"}


def disturb() -> None:
    """Keeps a core busy and leaves it idle, each for 2 to 20 seconds. All copies keep the same schedule."""
    lengths, end = random.Random(1), time.monotonic()
    while True:
        end += lengths.uniform(2, 20)
        while time.monotonic() < end:
            pass
        end += lengths.uniform(2, 20)
        time.sleep(max(0, end - time.monotonic()))


def compare(binary: Path, case: str, number: int) -> tuple[int, float]:
    """Returns the exit code and the seconds of one comparison."""
    began = time.monotonic()
    with tempfile.TemporaryDirectory() as store:
        flags = ["--new", CASES[case], "--seed", str(1000 * number), "--store", store, "--json"]
        ran = subprocess.run([binary, "compare", TEST, *COMMON, *flags], capture_output=True, text=True, check=False)
    if ran.returncode not in (0, 2, 3):
        sys.exit(ran.stdout + ran.stderr)
    seconds = time.monotonic() - began
    print(f"{case} {number}, after {seconds:.0f} s: {json.loads(ran.stdout)['reason']}", flush=True)
    return ran.returncode, seconds


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", type=Path)
    parser.add_argument("cases", nargs="+", choices=CASES)
    parser.add_argument("--count", type=int, default=10, help="comparisons of each case")
    parser.add_argument("--jobs", type=int, default=1, help="comparisons at once, which disturb each other")
    parser.add_argument("--load", action="store_true", help="add a load on every core that comes and goes")
    args = parser.parse_args()
    for _ in range((os.cpu_count() or 1) if args.load else 0):
        multiprocessing.Process(target=disturb, daemon=True).start()
    with ThreadPoolExecutor(args.jobs) as pool:
        for case in args.cases:
            ended = list(pool.map(partial(compare, args.binary.resolve(), case), range(1, args.count + 1)))
            codes, seconds = Counter(code for code, _ in ended), statistics.median(took for _, took in ended)
            print(f"{case}: {codes[0]} passed, {codes[2]} undecided, {codes[3]} slower; median time {seconds:.0f} s")


if __name__ == "__main__":
    main()
