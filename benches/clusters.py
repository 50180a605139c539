#!/usr/bin/env python3
"""Measures how quickly `explore` turns known failures of clusters into files that fail again.

    benches/clusters.py target/release/tribunal target/clusters [CASE…]

Each case is explored without its plan until it has a file, which then gets ten fresh runs. Every
campaign and every run is recorded in the output directory as it ends, and the same command resumes
from there. Run it on an idle machine, with the programs of examples/clusters/README.md on the PATH.
"""

import argparse
import hashlib
import json
import math
import shlex
import signal
import statistics
import subprocess
import sys
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

Json = dict[str, Any]
EXAMPLES = Path(__file__).resolve().parent.parent / "examples" / "clusters"
REDIS = "--system redis --rate 100 --set appendfsync=always"
PAXOS = "--workload register --rate 100 --bug"
# A case gives the configuration and the workload of a violation, but none of its faults.
CASES = {
    "etcd-stale-reads": "--system etcd --workload register --rate 20 --set serializable=true",
    "redis-lost-writes": f"{REDIS} --workload set",
    "redis-wait": f"{REDIS} --workload set --set wait=1",
    "redis-stale-primary": f"{REDIS} --workload register --set wait=1 --claims linearizable",
    "postgres-lost-writes": "--system postgres --workload set --rate 100",
    "nats-isolated-leader": "../../benches/nats-reads.yaml",
    "pysyncobj": "pysyncobj.yaml",
    "valkey-cluster": "valkey-cluster.yaml",
    "patroni-async": "patroni.yaml --set synchronous=false",
    "redis-min-replicas": f"{REDIS} --workload set --set min-replicas=1",
    "quorum-off-by-one": f"{PAXOS} quorum-off-by-one",
    "lease-not-waited-out": "hunt-reads --rate 100 --bug lease-not-waited-out",
    "doubt-is-failure": f"{PAXOS} doubt-is-failure",
    "learns-any-vote": f"{PAXOS} learns-any-vote",
}


@dataclass
class Result:
    """The outcome of one case. Times are in seconds since its campaign began."""

    first_failure: float | None = None
    finished: float | None = None
    file: str | None = None
    faults: list[str] = field(default_factory=list)
    is_minimal: bool = False
    anomaly: str = ""
    exit_codes: list[int] = field(default_factory=list)

    def is_reproducible(self) -> bool:
        return bool(self.exit_codes) and 2 * self.exit_codes.count(1) >= len(self.exit_codes)


def cluster_findings(campaign: Path) -> list[Json]:
    """The findings so far that need several nodes and a live fault, as far as is known."""
    results = campaign / "explore.json"
    findings = json.loads(results.read_text())["findings"] if results.exists() else []
    return [it for it in findings if it["nodes"] > 1 and it["faults"] and not it.get("image")]


def explore(args: argparse.Namespace, name: str) -> Result:
    """Explores until such a finding has a file that has failed, or the budget is spent."""
    store = args.output / name
    store.mkdir(exist_ok=True)
    campaign = store / "latest"
    campaign.unlink(missing_ok=True)
    command = [args.tribunal, "explore", *shlex.split(CASES[name])]
    command += ["--budget", args.budget, "--seed", str(args.seed), "--store", store]
    began, log = time.monotonic(), store / "explore.log"
    with log.open("w") as out, subprocess.Popen(command, cwd=EXAMPLES, stdout=out, stderr=out) as process:
        while True:
            has_ended = process.poll() is not None
            findings, seconds = cluster_findings(campaign), time.monotonic() - began
            done = [it for it in findings if it["reproduced"]["failures"]]
            if done or has_ended:
                break
            time.sleep(0.5)
        process.send_signal(signal.SIGINT)
    if process.returncode not in (0, 1, 2):
        sys.exit(f"{name} could not be explored; see {log}")
    if not findings:
        return Result()
    best = (done or findings)[0]
    file = store / "finding.yaml"
    file.write_text(best["test"])
    is_minimal = bool(done and best["shrink"]["complete"])
    finished = seconds if done else None
    return Result(best["found_after_seconds"], finished, str(file), best["faults"], is_minimal, best["title"])


def measure(args: argparse.Namespace, name: str) -> Result:
    """Does what the record of a case still lacks."""
    record = args.output / f"{name}.json"
    result = Result(**json.loads(record.read_text())) if record.exists() else explore(args, name)
    while True:
        partial = record.with_suffix(".part")
        partial.write_text(json.dumps(asdict(result)))
        partial.replace(record)
        if result.file is None or len(result.exit_codes) >= args.runs:
            return result
        command = [args.tribunal, "run", result.file, "--fail-fast", "--store", args.output / name / "fresh"]
        command += ["--seed", str(1_000_000 + len(result.exit_codes))]
        run = subprocess.run(command, cwd=EXAMPLES, capture_output=True, check=False)
        result.exit_codes.append(run.returncode)


def minutes(seconds: float | None) -> str:
    return "none" if seconds is None or math.isinf(seconds) else f"{int(seconds) // 60}:{int(seconds) % 60:02}"


def row(name: str, result: Result) -> str:
    faults = "; ".join(result.faults) + ("" if result.is_minimal or not result.faults else " (not fully shrunk)")
    rate = f"{result.exit_codes.count(1)} of {len(result.exit_codes)}"
    times = f"{minutes(result.first_failure)} | {minutes(result.finished)}"
    return f"| `{name}` | {result.anomaly} | {times} | {faults} | {rate} |"


def summary(results: list[Result]) -> str:
    times = [it.finished if it.finished and it.is_minimal and it.is_reproducible() else math.inf for it in results]
    found, good = sum(it.file is not None for it in results), sum(map(math.isfinite, times))
    return (
        f"Found: {found} of {len(results)}. Fully shrunk files that fail in half of their runs: {good}. "
        f"Median time to such a file, over all cases: {minutes(statistics.median(times))}."
    )


def claim_output(args: argparse.Namespace) -> None:
    """Refuses to mix the results of different builds or settings."""
    build = hashlib.sha256(args.tribunal.read_bytes()).hexdigest()
    settings, file = f"{build} {args.budget} {args.seed}\n", args.output / "settings"
    args.output.mkdir(parents=True, exist_ok=True)
    if file.exists() and file.read_text() != settings:
        sys.exit(f"{args.output} has the results of another build, budget or seed")
    file.write_text(settings)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("tribunal", type=lambda path: Path(path).absolute(), help="the build to measure")
    parser.add_argument("output", type=lambda path: Path(path).absolute(), help="the directory of the results")
    parser.add_argument("cases", nargs="*", metavar="CASE", help=f"default: all of {', '.join(CASES)}")
    parser.add_argument("--budget", default="10m", help="of each campaign (default: %(default)s)")
    parser.add_argument("--seed", type=int, default=1, help="of each campaign (default: %(default)s)")
    parser.add_argument("--runs", type=int, default=10, help="fresh runs of each file (default: %(default)s)")
    args = parser.parse_intermixed_args()
    if unknown := set(args.cases) - set(CASES):
        parser.error(f"no such case: {', '.join(sorted(unknown))}")
    if not args.tribunal.is_file():
        parser.error(f"there is no file {args.tribunal}")
    claim_output(args)
    print("| Case | Anomaly | First failure | Finished file | Faults | Fails |\n|---|---|---|---|---|---|", flush=True)
    results = []
    for name in args.cases or CASES:
        results.append(measure(args, name))
        print(row(name, results[-1]), flush=True)
    print(f"\n{summary(results)}")


if __name__ == "__main__":
    main()
