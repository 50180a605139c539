"""How the scorecard judges a trial, and counts and prints many. Nothing here does I/O."""

import re
import statistics
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum


class Mode(str, Enum):
    RUN = "run"
    EXPLORE = "explore"


class Outcome(str, Enum):
    # Of a bug.
    FOUND = "found"
    MISSED = "missed"
    OTHER_FINDING = "other finding"
    # Of a correct system.
    VALID = "valid"
    ACCUSED = "accused"
    # Of both.
    UNKNOWN = "unknown"
    ERROR = "error"
    TIMEOUT = "timeout"
    UNAVAILABLE = "unavailable"


# These say nothing about the subject.
NOT_MEASURED = (Outcome.ERROR, Outcome.TIMEOUT, Outcome.UNAVAILABLE)
# The field `valid` of the results that belongs to each exit code.
VERDICTS: dict[int, bool | str] = {0: True, 1: False, 2: "unknown", 3: True}


@dataclass(frozen=True)
class Evidence:
    """What a failed run has left: the names of its anomalies, its faults in words, and the logs of all nodes."""

    anomalies: frozenset[str] = frozenset()
    faults: str = ""
    logs: str = ""

    def has(self, anomaly: str = "", fault: str = "", log: str = "") -> bool:
        return bool(
            any(re.match(anomaly, name) for name in self.anomalies)
            and re.search(fault, self.faults)
            and re.search(log, self.logs)
        )


Matcher = Callable[[Evidence], bool]


def any_finding(_: Evidence) -> bool:
    """For a bug that was added to a correct system, which is measured too."""
    return True


@dataclass(frozen=True)
class Finding:
    title: str
    after_seconds: float
    evidence: Evidence


@dataclass(frozen=True)
class Ending:
    """How a command ended."""

    # None if it was stopped for taking too long.
    exit_code: int | None
    # The field `valid` of its results, or None if it wrote none.
    verdict: bool | str | None = None
    findings: Sequence[Finding] = ()
    reason: str = ""


@dataclass(frozen=True, order=True)
class Trial:
    """One command."""

    subject: str
    case: str
    mode: Mode
    seed: int
    is_correct: bool

    def __str__(self) -> str:
        return f"{self.subject}/{self.case}/{self.mode.value}-{self.seed}"


@dataclass(frozen=True)
class Score:
    outcome: Outcome
    detail: str = ""
    found_after_seconds: float | None = None


Scores = dict[Trial, Score]


def judge(ending: Ending, is_shown_by: Matcher | None) -> Score:
    """`is_shown_by` recognises the bug. A correct system has none."""
    code = ending.exit_code
    if code is None:
        return Score(Outcome.TIMEOUT)
    if code not in VERDICTS:
        return Score(Outcome.ERROR, f"exit code {code}: {ending.reason}")
    if ending.verdict != VERDICTS[code]:
        return Score(Outcome.ERROR, f"exit code {code}, but the results say {ending.verdict}: {ending.reason}")
    if code == 2:
        return Score(Outcome.UNKNOWN, ending.reason)
    titles = "; ".join(it.title for it in ending.findings) or ending.reason
    if is_shown_by is None:
        return Score(Outcome.VALID) if code == 0 else Score(Outcome.ACCUSED, titles)
    if code != 1:
        return Score(Outcome.MISSED)
    if own := [it for it in ending.findings if is_shown_by(it.evidence)]:
        first = min(own, key=lambda it: it.after_seconds)
        return Score(Outcome.FOUND, first.title, first.after_seconds)
    return Score(Outcome.OTHER_FINDING, titles)


def grouped(scores: Scores, name: Callable[[Trial], str]) -> dict[str, Scores]:
    groups: dict[str, Scores] = {}
    for trial, score in scores.items():
        groups.setdefault(name(trial), {})[trial] = score
    return groups


def minutes(seconds: float) -> str:
    return f"{round(seconds) // 60}:{round(seconds) % 60:02}"


def tally(scores: Scores, mode: Mode, is_correct: bool) -> str:
    """Such as `2 of 4 found in 0:31, 1 timeout`. The time is the median over the trials that found their bug."""
    own = [score for trial, score in scores.items() if (trial.mode, trial.is_correct) == (mode, is_correct)]
    if not own:
        return ""
    counts, good = Counter(it.outcome for it in own), Outcome.VALID if is_correct else Outcome.FOUND
    times = [it.found_after_seconds for it in own if it.found_after_seconds is not None]
    first = f"{counts[good]} of {len(own)} {good.value}" + (f" in {minutes(statistics.median(times))}" if times else "")
    others = [f"{counts[it]} {it.value}" for it in Outcome if counts[it] and it not in (good, Outcome.MISSED)]
    return ", ".join([first, *others])


def table(header: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Markdown that is also readable as text. Empty columns are left out."""
    columns = [column for column in zip(header, *rows) if any(column[1:])]
    lines = zip(*([cell.ljust(max(map(len, it))) for cell in (it[0], "---", *it[1:])] for it in columns))
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def report(builds: dict[str, Scores]) -> str:
    """A table of cases and one of subjects, over the trials that all builds have. The keys label their columns."""
    common = [trial for trial in next(iter(builds.values())) if all(trial in it for it in builds.values())]
    if not common:
        return "The builds have no trial in common."
    columns = [(f"`{mode.value}`{label}", mode, scores) for mode in Mode for label, scores in builds.items()]

    def cells(trials: Iterable[Trial], is_correct: bool) -> list[str]:
        return [tally({it: scores[it] for it in trials}, mode, is_correct) for _, mode, scores in columns]

    first = {trial: columns[0][2][trial] for trial in common}
    cases = grouped(first, lambda it: f"{it.subject}/{it.case}")
    subjects = grouped(first, lambda it: it.subject) | {"In all": first}
    titles = [title for title, _, _ in columns]
    by_case = [[name, *cells(trials, next(iter(trials)).is_correct)] for name, trials in cases.items()]
    by_subject = [[name, *cells(trials, False), *cells(trials, True)] for name, trials in subjects.items()]
    kinds = [f"{kind}, {title}" for kind in ("Bugs", "Correct") for title in titles]
    return f"{table(['Case', *titles], by_case)}\n\n{table(['Subject', *kinds], by_subject)}"


def failures(scores: Scores, min_found: float) -> list[str]:
    """Why the scores do not pass. A busy machine may leave a correct system unknown, but not with every seed."""
    reasons = [
        f"{trial}: {score.outcome.value} {score.detail}".rstrip()
        for trial, score in scores.items()
        if score.outcome in (Outcome.ACCUSED, *NOT_MEASURED)
    ]
    for name, own in grouped(scores, lambda it: f"{it.subject}/{it.case}/{it.mode.value}").items():
        counts = Counter(it.outcome for it in own.values())
        if not next(iter(own)).is_correct:
            if counts[Outcome.FOUND] / len(own) < min_found:
                reasons.append(f"{name}: found in only {counts[Outcome.FOUND]} of {len(own)}")
        elif min_found and counts[Outcome.UNKNOWN] == len(own):
            reasons.append(f"{name}: unknown with every seed")
    return reasons
