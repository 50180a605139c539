#!/usr/bin/env python3
"""Measures whether `explore` finds fixed upstream bugs of clustered systems, and turns them into files that fail again.

    benches/clusters.py target/release/tribunal /var/tmp/clusters [CASE…]

Each case is explored without a plan until it has a file for its bug, and the cases of one release share a campaign.
That file then gets fresh runs on the affected release and on the fixed one. Every campaign and every run is recorded in
the output directory as it ends, and the same command resumes from there. Run it as root on an idle machine; releases.py
installs the servers.
"""

import argparse
import hashlib
import json
import math
import re
import shlex
import shutil
import signal
import statistics
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path

from cluster_cases import BUGS, CASES, SPEED, Case, Evidence
from releases import install

EXAMPLES = Path(__file__).resolve().parent.parent / "examples" / "clusters"


@dataclass
class Result:
    """The outcome of one case. Times are in seconds since its campaign began."""

    first_failure: float | None = None
    finished: float | None = None
    file: str | None = None
    faults: list[str] = field(default_factory=list)
    is_minimal: bool = False
    anomaly: str = ""
    other_findings: list[str] = field(default_factory=list)
    # Whether each fresh run showed the bug.
    on_affected: list[bool] = field(default_factory=list)
    on_fixed: list[bool] = field(default_factory=list)

    def is_reproducible(self) -> bool:
        return bool(self.on_affected) and 2 * sum(self.on_affected) >= len(self.on_affected)


def evidence(run: Path) -> Evidence:
    results = json.loads((run / "results.json").read_text())
    anomalies = {it["name"] for verdict in results["checkers"].values() for it in verdict.get("anomalies", [])}
    logs = "".join(log.read_text(errors="replace") for log in sorted(run.glob("nodes/*.log")))
    return Evidence(anomalies, "; ".join(fault["fault"] for fault in results["faults"]), logs)


def outcome(campaign: Path, case: Case, known: dict[str, bool], seconds: float) -> Result:
    """What a campaign has found after so many seconds. `known` remembers which runs show the case's bug."""
    results = campaign / "explore.json"
    everything = json.loads(results.read_text())["findings"] if results.exists() else []
    for run in {it["run"] for it in everything if it["run"]} - known.keys():
        known[run] = case.is_shown_by(evidence(Path(run)))
    own = [it for it in everything if known.get(it["run"])]
    titles = [it["title"] for it in everything if it not in own]
    if not own:
        return Result(other_findings=titles)
    done = [it for it in own if it["reproduced"]["failures"]]
    best = (done or own)[0]
    first, file = min(it["found_after_seconds"] for it in own), campaign.resolve() / best["test_file"]
    is_minimal = bool(done and (best.get("shrink") or {}).get("complete"))
    return Result(first, seconds if done else None, str(file), best["faults"], is_minimal, best["title"], titles)


def release_flags(release: str | None) -> list[str | Path]:
    return ["--bin", install(release)] if release else []


def explore(args: argparse.Namespace, names: list[str]) -> dict[str, Result]:
    """Explores the release of these cases until each bug has a file that has failed, or the budget is spent."""
    case, store = CASES[names[0]], args.output / names[0]
    store.mkdir(exist_ok=True)
    campaign = store / "latest"
    campaign.unlink(missing_ok=True)
    command = [args.tribunal, "explore", *shlex.split(case.test), *release_flags(case.affected), "--verbose"]
    command += ["--budget", args.budget, "--seed", str(args.seed), "--store", store, *shlex.split(args.flags)]
    began, log = time.monotonic(), store / "explore.log"
    known: dict[str, dict[str, bool]] = {name: {} for name in names}
    results = {name: Result() for name in names}
    with log.open("w") as out, subprocess.Popen(command, cwd=args.output / "tests", stdout=out, stderr=out) as process:
        while True:
            has_ended = process.poll() is not None
            for name in names:
                if results[name].finished is None:
                    results[name] = outcome(campaign, CASES[name], known[name], time.monotonic() - began)
            if has_ended or all(it.finished for it in results.values()):
                break
            time.sleep(1)
        process.send_signal(signal.SIGINT)
    if process.returncode not in (0, 1, 2):
        sys.exit(f"{names[0]} could not be explored; see {log}")
    return results


def shows_bug(args: argparse.Namespace, name: str, file: str, release: str | None, number: int) -> bool:
    store = args.output / name / (release or "fresh")
    command = [args.tribunal, "run", file, "--fail-fast", "--store", store, "--seed", str(1_000_000 + number)]
    run = subprocess.run(command + release_flags(release), capture_output=True, text=True, check=False)
    if run.returncode not in (0, 1, 2):
        sys.exit(f"{file} could not be run:\n{run.stderr}")
    shutil.rmtree(store / "latest" / "data", ignore_errors=True)
    return run.returncode == 1 and CASES[name].is_shown_by(evidence(store / "latest"))


def record(args: argparse.Namespace, name: str) -> Path:
    return Path(args.output, f"{name}.json")


def save(args: argparse.Namespace, name: str, result: Result) -> None:
    partial = record(args, name).with_suffix(".part")
    partial.write_text(json.dumps(asdict(result)))
    partial.replace(record(args, name))


def measure(args: argparse.Namespace, name: str) -> Result:
    """Does what the record of a case still lacks."""
    case = CASES[name]
    if not record(args, name).exists():
        alike = [it for it in args.cases if (CASES[it].test, CASES[it].affected) == (case.test, case.affected)]
        for other, found in explore(args, [it for it in alike if not record(args, it).exists()]).items():
            save(args, other, found)
    result = Result(**json.loads(record(args, name).read_text()))
    while True:
        save(args, name, result)
        if result.file and len(result.on_affected) < args.runs:
            result.on_affected.append(shows_bug(args, name, result.file, case.affected, len(result.on_affected)))
        elif result.file and case.fixed and len(result.on_fixed) < (args.runs + 1) // 2:
            result.on_fixed.append(shows_bug(args, name, result.file, case.fixed, len(result.on_fixed)))
        else:
            return result


def minutes(seconds: float | None) -> str:
    return "none" if seconds is None or math.isinf(seconds) else f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def row(name: str, result: Result) -> str:
    faults = "; ".join(result.faults) + ("" if result.is_minimal or not result.faults else " (not fully shrunk)")
    rate = " | ".join(f"{sum(runs)} of {len(runs)}" if runs else "" for runs in (result.on_affected, result.on_fixed))
    times = f"{minutes(result.first_failure)} | {minutes(result.finished)}"
    return f"| `{name}` | {result.anomaly} | {times} | {faults} | {rate} |"


def summary(results: list[Result]) -> str:
    times = [it.finished if it.finished and it.is_reproducible() else math.inf for it in results]
    found, good = sum(it.file is not None for it in results), sum(map(math.isfinite, times))
    return (
        f"Found: {found} of {len(results)}. Files that fail in half of their runs: {good}. "
        f"Median time to such a file, over all cases: {minutes(statistics.median(times))}."
    )


def claim_output(args: argparse.Namespace) -> None:
    """Refuses to mix the results of different builds or settings."""
    build = hashlib.sha256(args.tribunal.read_bytes()).hexdigest()
    settings, file = f"{build} {args.budget} {args.seed} {args.flags}\n", args.output / "settings"
    args.output.mkdir(parents=True, exist_ok=True)
    if file.exists() and file.read_text() != settings:
        sys.exit(f"{args.output} has the results of another build, budget, seed or flags")
    file.write_text(settings)


def copy_tests(args: argparse.Namespace) -> None:
    """Copies the test files, without the keys of a life cycle if the build is too old for them."""
    tests = args.output / "tests"
    shutil.copytree(EXAMPLES, tests, dirs_exist_ok=True)
    usage = subprocess.run([args.tribunal, "explore", "--help"], capture_output=True, text=True, check=True).stdout
    for file in tests.glob("*.yaml") if "life-cycle" not in usage else []:
        file.write_text(re.sub(r"(?m)^  (vary|agreement):.*\n(    .*\n)*|, transfer-leader", "", file.read_text()))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tribunal", type=lambda path: Path(path).absolute(), help="the build to measure")
    parser.add_argument("output", type=lambda path: Path(path).absolute(), help="the directory of the results")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"default: all of {', '.join(CASES)}")
    parser.add_argument("--budget", default="20m", help="of each campaign (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="of each campaign (default: %(default)s)")
    parser.add_argument("--runs", type=int, default=10, help="fresh runs of each file (default: %(default)s)")
    parser.add_argument("--flags", default="", help="further flags of each campaign, as in --flags='--jobs 2'")
    args = parser.parse_intermixed_args()
    args.cases = args.cases or list(CASES)
    if unknown := set(args.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    if not args.tribunal.is_file():
        parser.error(f"there is no file {args.tribunal}")
    claim_output(args)
    copy_tests(args)
    print("| Case | Anomaly | First failure | Finished file | Faults | Fails | On the fix |\n" + "|---" * 7 + "|")
    results = {}
    for name in args.cases:
        results[name] = measure(args, name)
        print(row(name, results[name]), flush=True)
    for title, cases in [("Upstream bugs", BUGS), ("Speed", SPEED)]:
        if measured := [result for name, result in results.items() if name in cases]:
            print(f"\n{title}. {summary(measured)}")


if __name__ == "__main__":
    main()
