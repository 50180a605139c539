#!/usr/bin/env python3
"""Measures how often and how soon a build of Tribunal finds bugs, and what it says of correct systems.

    benches/scorecard.py target/release/tribunal /var/tmp/new --suite slice --against /var/tmp/old/scorecard.json
    benches/scorecard.py target/release/tribunal /var/tmp/new '*/forgets' --mode run --seeds 1..10

Each trial is one `tribunal run`, or one `tribunal explore --budget 5m --fail-fast`. It is added to scorecard.json in the
output directory as it ends, and the same command resumes from there. Run it as root on an idle machine.

The exit code is 1 if a correct system was accused, a trial could not be measured, or --min-found was not met.
"""

import argparse
import hashlib
import json
import os
import signal
import sys
from collections.abc import Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor, as_completed
from dataclasses import asdict, dataclass, field
from fnmatch import fnmatchcase
from pathlib import Path

from scoring import Mode, Outcome, Score, Scores, Trial, failures, report
from subjects import SUBJECTS, SUITES, Part
from trials import Bench, needs, provide


@dataclass
class Card:
    """The content of scorecard.json."""

    build_sha256: str
    budget_seconds: int
    scores: Scores = field(default_factory=dict)
    # The machine's load average at the end of each trial.
    loads: dict[Trial, float] = field(default_factory=dict)

    @staticmethod
    def load(file: Path) -> "Card":
        try:
            stored = json.loads(file.read_text(encoding="utf-8-sig"))
            card = Card(stored["build_sha256"], stored["budget_seconds"])
            for it in stored["trials"]:
                trial = Trial(it["subject"], it["case"], Mode(it["mode"]), int(it["seed"]), it["is_correct"])
                card.scores[trial] = Score(Outcome(it["outcome"]), it["detail"], it["found_after_seconds"])
                card.loads[trial] = it["load"]
        except (ValueError, KeyError, TypeError) as error:
            sys.exit(f"error: {file} is not a scorecard: {error!r}")
        return card

    def save(self, file: Path) -> None:
        trials = [asdict(it) | asdict(self.scores[it]) | {"load": self.loads[it]} for it in sorted(self.scores)]
        head = json.dumps({"build_sha256": self.build_sha256, "budget_seconds": self.budget_seconds})
        lines = ",\n".join(map(json.dumps, trials))
        partial = file.with_suffix(".part")
        partial.write_text(f'{head[:-1]}, "trials": [\n{lines}\n]}}\n')
        partial.replace(file)


def matches(subject: str, case: str, patterns: Iterable[str]) -> bool:
    return any(fnmatchcase(f"{subject}/{case}" if "/" in it else subject, it) for it in patterns)


def select(
    suite: Sequence[Part], patterns: Sequence[str], mode: Mode | None, seeds: Sequence[int] | None
) -> list[Trial]:
    """The trials of a suite. Patterns and a mode narrow it, and seeds replace its own."""
    trials = [
        Trial(name, case, part.mode, seed, subject.cases[case].is_shown_by is None)
        for name, subject in SUBJECTS.items()
        for case in subject.cases
        for part in suite
        if matches(name, case, part.patterns) and matches(name, case, patterns or ["*"])
        if part.mode in subject.modes and mode in (None, part.mode)
        for seed in seeds or part.seeds
    ]
    return list(dict.fromkeys(trials))


def measure(bench: Bench, trials: Sequence[Trial], jobs: int, card: Card, file: Path) -> None:
    """Runs the idle subjects side by side, and then the others one at a time."""
    done = 0
    for is_idle in (True, False):
        own = [it for it in trials if SUBJECTS[it.subject].is_idle == is_idle]
        with ThreadPoolExecutor(jobs if is_idle else 1) as pool:
            # Campaigns come first, so that short runs fill the time beside the last one.
            futures = {pool.submit(bench.carry_out, it): it for it in sorted(own, key=lambda it: it.mode is Mode.RUN)}
            try:
                for future in as_completed(futures):
                    if score := future.result():
                        trial, done = futures[future], done + 1
                        card.scores[trial], card.loads[trial] = score, round(os.getloadavg()[0], 1)
                        card.save(file)
                        line = f"[{done}/{len(trials)}] {trial}: {score.outcome.value} {score.detail[:200]}"
                        print(line.rstrip(), file=sys.stderr, flush=True)
            except BaseException:
                bench.is_stopping.set()
                raise


def seed_range(text: str) -> range:
    first, _, last = text.partition("..")
    if seeds := range(int(first), int(last or first) + 1):
        return seeds
    raise ValueError(text)


def parse_arguments() -> tuple[argparse.Namespace, list[Trial]]:
    subjects = "\n".join(f"  {name}: {' '.join(subject.cases)}" for name, subject in SUBJECTS.items())
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog=f"subjects and cases:\n{subjects}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("tribunal", type=lambda path: Path(path).absolute(), help="the build to measure")
    parser.add_argument("output", type=lambda path: Path(path).absolute(), help="the directory of its results")
    parser.add_argument(
        "patterns", nargs="*", metavar="SUBJECT[/CASE]", help="only these of the suite; * matches any text"
    )
    parser.add_argument("--suite", choices=SUITES, default="all", help="default: %(default)s")
    parser.add_argument("--mode", type=Mode, metavar="run|explore", help="only this command")
    parser.add_argument("--seeds", type=seed_range, metavar="FIRST[..LAST]", help="in place of those of the suite")
    parser.add_argument(
        "--budget", type=int, default=300, metavar="SECONDS", help="of a campaign (default: %(default)s)"
    )
    parser.add_argument("--jobs", type=int, default=3, help="idle subjects at a time (default: %(default)s)")
    parser.add_argument("--against", type=Path, metavar="FILE", help="the scorecard.json of another build, to show too")
    parser.add_argument(
        "--min-found",
        type=float,
        default=0,
        metavar="SHARE",
        help="demand that each bug is found with this share of its seeds, and that no correct case is always unknown",
    )
    args = parser.parse_intermixed_args()
    if not (args.tribunal.is_file() and os.access(args.tribunal, os.X_OK)):
        parser.error(f"there is no program {args.tribunal}")
    if args.against and not args.against.is_file():
        parser.error(f"there is no file {args.against}")
    if args.jobs < 1 or args.budget < 1 or not 0 <= args.min_found <= 1:
        parser.error("--jobs and --budget must be positive, and --min-found from 0 to 1")
    for pattern in args.patterns or ["*"]:
        if not select(SUITES[args.suite], [pattern], args.mode, args.seeds):
            parser.error(f"`{pattern}` selects no trial of the suite `{args.suite}`")
    return args, select(SUITES[args.suite], args.patterns, args.mode, args.seeds)


def main() -> int:
    args, trials = parse_arguments()
    file, build = args.output / "scorecard.json", hashlib.sha256(args.tribunal.read_bytes()).hexdigest()
    card = Card.load(file) if file.exists() else Card(build, args.budget)
    if (card.build_sha256, card.budget_seconds) != (build, args.budget):
        sys.exit(f"error: {args.output} has the results of another build or budget")
    other = Card.load(args.against) if args.against else None
    if other and other.budget_seconds != args.budget:
        sys.exit(f"error: {args.against} has the results of another budget")
    args.output.mkdir(parents=True, exist_ok=True)
    # An error or a timeout stands, since repeating only those would hide them.
    left = [it for it in trials if it not in card.scores or card.scores[it].outcome is Outcome.UNAVAILABLE]
    # Everything is built and installed first, so that no compiler disturbs a trial.
    provided = {need: provide(need) for need in sorted({need for it in left for need in needs(it)})}
    bench = Bench(args.tribunal, args.output, args.budget, provided)
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: bench.is_stopping.set())
    measure(bench, left, args.jobs, card, file)
    if bench.is_stopping.is_set():
        print("Interrupted. The same command resumes.", file=sys.stderr)
        return 130

    scores = {it: card.scores[it] for it in trials}
    print(report({"": scores} | ({", other build": other.scores} if other else {})))
    if other and (lacking := sum(it not in other.scores for it in trials)):
        print(f"\n{lacking} of {len(trials)} trials are left out, since the other build lacks them.")
    print(f"\nThe load average was at most {max(card.loads[it] for it in trials)}, on {os.cpu_count()} cores.")
    reasons = failures(scores, args.min_found)
    for reason in reasons:
        print(f"FAILED {reason}")
    return 1 if reasons else 0


if __name__ == "__main__":
    sys.exit(main())
