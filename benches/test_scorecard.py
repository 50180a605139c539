"""Tests of the scorecard's counting: python3 -m unittest discover -s benches"""

import re
import tempfile
import unittest
from pathlib import Path

from scorecard import Card, select
from scoring import (
    Ending,
    Evidence,
    Finding,
    Mode,
    Outcome,
    Score,
    Scores,
    Trial,
    any_finding,
    failures,
    judge,
    report,
    tally,
)
from subjects import RAFT_BUGS, SUITES, UPSTREAM, Edit
from trials import ROOT, Unavailable, apply

LOST = Finding("Lost write", 12, Evidence(frozenset(["lost"])))
FOUND, MISSED, VALID, UNKNOWN = (
    Score(Outcome.FOUND, "", 10),
    Score(Outcome.MISSED),
    Score(Outcome.VALID),
    Score(Outcome.UNKNOWN),
)


def runs(case: str, *scores: Score) -> Scores:
    return {Trial("store", case, Mode.RUN, seed, case == "correct"): it for seed, it in enumerate(scores, 1)}


class Judging(unittest.TestCase):
    def assert_outcomes(self, ending: Ending, of_bug: Outcome, of_correct: Outcome) -> None:
        self.assertEqual([judge(ending, it).outcome for it in (any_finding, None)], [of_bug, of_correct], ending)

    def test_each_verdict(self) -> None:
        self.assert_outcomes(Ending(0, True), Outcome.MISSED, Outcome.VALID)
        self.assert_outcomes(Ending(1, False, [LOST]), Outcome.FOUND, Outcome.ACCUSED)
        self.assert_outcomes(Ending(2, "unknown"), Outcome.UNKNOWN, Outcome.UNKNOWN)
        self.assert_outcomes(Ending(3, True), Outcome.MISSED, Outcome.ACCUSED)

    def test_other_endings_are_neither_found_nor_valid(self) -> None:
        for verdict in (True, False):
            self.assert_outcomes(Ending(None, verdict, [LOST]), Outcome.TIMEOUT, Outcome.TIMEOUT)
            for code in (101, 254, 255, -9):
                self.assert_outcomes(Ending(code, verdict, [LOST]), Outcome.ERROR, Outcome.ERROR)

    def test_the_results_must_confirm_the_exit_code(self) -> None:
        for ending in (Ending(0), Ending(1), Ending(0, False, [LOST]), Ending(1, True)):
            self.assert_outcomes(ending, Outcome.ERROR, Outcome.ERROR)

    def test_an_upstream_bug_counts_from_the_first_finding_that_matches_it(self) -> None:
        matcher = UPSTREAM["etcd-14685"].is_shown_by
        elsewhere = Finding("Diverged", 20, Evidence(frozenset(["states-differ"]), "kill n1"))
        own = [Finding("Diverged", it, Evidence(frozenset(["states-differ"]), "defragment n1")) for it in (90, 70)]
        self.assertEqual(judge(Ending(1, False, [LOST, elsewhere]), matcher).outcome, Outcome.OTHER_FINDING)
        self.assertEqual(
            judge(Ending(1, False, [LOST, elsewhere, *own]), matcher), Score(Outcome.FOUND, "Diverged", 70)
        )


class Counting(unittest.TestCase):
    def test_every_trial_counts_and_the_time_is_the_median_of_those_that_found_the_bug(self) -> None:
        found = [Score(Outcome.FOUND, "", it) for it in (5, 61, 290)]
        scores = runs("bug", *found, MISSED, Score(Outcome.TIMEOUT)) | runs("correct", VALID, Score(Outcome.ACCUSED))
        self.assertEqual(tally(scores, Mode.RUN, False), "3 of 5 found in 1:01, 1 timeout")
        self.assertEqual(tally(scores, Mode.RUN, True), "1 of 2 valid, 1 accused")
        self.assertEqual(tally(scores, Mode.EXPLORE, False), "")

    def test_builds_are_compared_on_the_trials_that_both_have(self) -> None:
        text = report({" new": runs("bug", FOUND, FOUND, FOUND), " old": runs("bug", FOUND, MISSED)})
        self.assertIn("| store/bug | 2 of 2 found in 0:10 | 1 of 2 found in 0:10 |", text)

    def test_a_bug_needs_its_share_of_the_seeds(self) -> None:
        scores = runs("bug", FOUND, UNKNOWN, FOUND) | runs("easy", FOUND, FOUND)
        self.assertEqual(failures(scores, 0.6), [])
        self.assertEqual(failures(scores, 1), ["store/bug/run: found in only 2 of 3"])

    def test_a_control_may_be_unknown_but_not_always(self) -> None:
        self.assertEqual(failures(runs("correct", UNKNOWN, VALID), 1), [])
        self.assertEqual(failures(runs("correct", UNKNOWN, UNKNOWN), 1), ["store/correct/run: unknown with every seed"])

    def test_an_accusation_or_a_trial_that_was_not_measured_always_fails(self) -> None:
        for outcome in (Outcome.ACCUSED, Outcome.ERROR, Outcome.TIMEOUT, Outcome.UNAVAILABLE):
            self.assertEqual(
                failures(runs("correct", VALID, Score(outcome)), 0), [f"store/correct/run-2: {outcome.value}"]
            )


class Catalogue(unittest.TestCase):
    def test_every_pattern_of_a_suite_selects_a_trial(self) -> None:
        for part in (part for suite in SUITES.values() for part in suite if part.mode is Mode.RUN):
            for pattern in part.patterns:
                self.assertTrue(select([part], [pattern], None, None), pattern)

    def test_patterns_a_mode_and_seeds_narrow_a_suite(self) -> None:
        trials = select(SUITES["all"], ["init-grpc/f*"], Mode.EXPLORE, [7, 8])
        self.assertEqual(list(map(str, trials)), ["init-grpc/forgets/explore-7", "init-grpc/forgets/explore-8"])

    def test_every_bug_of_the_consensus_store_is_measured_and_has_a_plan(self) -> None:
        store = ROOT / "examples/raft-store"
        variants = re.findall(r"(?m)^    (\w+),$", (store / "src/bug.rs").read_text())
        self.assertEqual([re.sub(r"\B([A-Z])", r"-\1", it).lower() for it in variants], ["none", *RAFT_BUGS])
        self.assertCountEqual([it.stem for it in store.glob("plans/*.yaml")], RAFT_BUGS)


class Files(unittest.TestCase):
    def test_a_card_is_read_as_it_was_written(self) -> None:
        scores = runs("bug", FOUND, Score(Outcome.ERROR, 'exit code 254: "x"')) | runs("correct", VALID)
        card = Card("abc", 300, scores, dict.fromkeys(scores, 0.5))
        with tempfile.TemporaryDirectory() as directory:
            card.save(Path(directory, "card.json"))
            self.assertEqual(Card.load(Path(directory, "card.json")), card)

    def test_a_mistake_that_cannot_be_planted_is_refused(self) -> None:
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "file").write_text("a b b")
            for old in ("b", "c"):
                self.assertRaises(Unavailable, apply, Edit("file", old, "x"), Path(directory))
            apply(Edit("file", "a", "x"), Path(directory))
            self.assertEqual(Path(directory, "file").read_text(), "x b b")
