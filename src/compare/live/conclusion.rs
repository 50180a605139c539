//! The verdict of a comparison of variants, from its figures and from the verdicts of its runs. Pure.

use crate::{
    analysis::{
        guards::{Guard, GuardKind},
        judge::Results,
        verdict,
    },
    compare::{
        Margins, SIDES,
        figure::{Kind, Verdict},
        pairs::{self, Pair},
        summary::{Comparison, Run},
    },
    exit,
    shards::record::word,
};
use checkers::Validity;

const DELAYED: &str = "Over a quarter of the base's latency passed before requests were sent, so a change in the system \
                       may look smaller than it is. Use a quieter machine, more --clients, or --rate 0.";

/// Why no further pair was run.
#[derive(Clone, Copy, Debug)]
pub(super) enum End {
    /// The figures decided, or the budget was used.
    Finished,
    Interrupted,
    /// The last run was invalid, or did not get through its load.
    LastRun,
}

/// What the verdict of a run means for a comparison.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Standing {
    /// Valid, apart from a stall of the tester, which is the noise that the statistics allow for.
    Valid,
    ObjectiveMissed,
    ObjectiveUnknown,
    /// Consistent, but it served too little of its load.
    Underserved,
    Unknown,
}

impl Standing {
    pub(super) fn of(results: &Results) -> Standing {
        let (objectives, others): (Vec<_>, Vec<_>) =
            results.checkers.values().partition(|it| verdict::checks_objectives(it));
        let holds = |is_excused: fn(&Guard) -> bool| {
            verdict::validity(others.iter().copied(), is_excused) == Validity::Valid
        };
        if !holds(|guard| guard.kind.is_underserved()) {
            Standing::Unknown
        } else if !holds(|guard| guard.kind == GuardKind::TesterStalled) {
            Standing::Underserved
        } else if verdict::validity(objectives, |_| false) != Validity::Valid {
            Standing::ObjectiveUnknown
        } else if results.missed() {
            Standing::ObjectiveMissed
        } else {
            Standing::Valid
        }
    }
}

/// Sets the exit code and the reason. `pair_ns` is how long a pair takes.
pub(super) fn conclude(
    comparison: &mut Comparison,
    end: End,
    (pairs, standings): (&[Pair], &[Standing]),
    margins: &Margins,
    pair_ns: u64,
) {
    let (code, reason) = comparison.verdict_of_figures();
    let has_cpu = pairs.is_empty() || pairs.iter().any(|pair| pair.iter().all(|run| run.node_cpu.is_some()));
    let no_cpu = "The nodes' CPU time could not be measured, so it is not compared.";
    let obstacle = obstacle(&comparison.runs, standings)
        .or_else(|| saturated_tester(pairs))
        .or_else(|| (!has_cpu && margins.requires(Kind::Cpu)).then(|| (exit::UNKNOWN, no_cpu.to_owned())));
    (comparison.exit_code, comparison.reason) = match (end, comparison.runs.last(), obstacle) {
        (End::LastRun, Some(run), _) => (exit::worst([run.exit_code, exit::UNKNOWN]), in_words(run)),
        (End::Interrupted, ..) => (exit::UNKNOWN, "The comparison was interrupted.".to_owned()),
        (.., Some(obstacle)) if code != exit::MISSED => obstacle,
        _ if code == exit::UNKNOWN
            && (pairs.is_empty() || comparison.rows(Verdict::Inconclusive).next().is_some()) =>
        {
            const USUAL_PAIRS: f64 = 30.0;
            let needed = match pairs.len() {
                0 => Some(USUAL_PAIRS),
                count => pairs::factor_to_decide(&comparison.figures).map(|factor| factor * count as f64),
            };
            let minutes = needed.map(|pairs| (pairs * pair_ns as f64 / 60e9).ceil().max(1.0) as u64);
            comparison.budget_needed_seconds = minutes.map(|minutes| 60 * minutes);
            let advice = match minutes {
                Some(minutes) => format!("About `--budget {minutes}m` would decide it."),
                None => "A change is too close to its margin, for this much noise, to estimate a budget. Try a much larger `--budget` or a wider `--margin`.".to_owned(),
            };
            (code, format!("{reason} {advice}"))
        }
        _ => (code, reason),
    };
    comparison.warnings.extend((!has_cpu).then(|| no_cpu.to_owned()));
    if 2 * pairs.iter().filter(|[base, _]| base.is_delayed).count() > pairs.len() {
        comparison.warnings.push(DELAYED.to_owned());
    }
    for side in SIDES.into_iter().filter(|_| matches!(end, End::Finished)) {
        let others = Vec::from_iter(
            comparison.runs.iter().filter(|run| run.side == side && run.exit_code != exit::VALID),
        );
        let counted = |first: &&Run| {
            format!("{} of {} {side} runs did not pass. {}", others.len(), pairs.len(), in_words(first))
        };
        comparison.warnings.extend(others.first().map(counted));
    }
}

/// What prevents a pass, whatever the figures are. A slow base does not, since the new build may be its fix.
fn obstacle(runs: &[Run], standings: &[Standing]) -> Option<(u8, String)> {
    let all = || runs.iter().zip(standings.iter().copied());
    let new = || all().filter(|(run, _)| run.side == SIDES[1]);
    let unknown = all().find(|(_, standing)| *standing == Standing::Unknown);
    if let Some((run, _)) = unknown.or_else(|| new().find(|(_, standing)| *standing == Standing::Underserved))
    {
        return Some((exit::UNKNOWN, in_words(run)));
    }
    // Among many runs on a noisy machine, a few would miss any objective.
    let in_most = |is_meant: fn(Standing) -> bool| {
        let meant = Vec::from_iter(new().filter(|(_, standing)| is_meant(*standing)));
        (2 * meant.len() > new().count())
            .then(|| format!("Most new runs did not meet the test's objectives. {}", in_words(meant[0].0)))
    };
    let missed = in_most(|standing| standing == Standing::ObjectiveMissed).map(|why| (exit::MISSED, why));
    missed.or_else(|| in_most(|standing| standing != Standing::Valid).map(|why| (exit::UNKNOWN, why)))
}

fn saturated_tester(pairs: &[Pair]) -> Option<(u8, String)> {
    let why = "The tester was short of CPU in most base runs, which can hide a regression. Lower --rate or --clients.";
    let saturated = pairs.iter().filter(|[base, _]| base.is_tester_saturated).count();
    (2 * saturated > pairs.len()).then(|| (exit::UNKNOWN, why.to_owned()))
}

fn in_words(run: &Run) -> String {
    let reason = run.reason.as_deref().unwrap_or("its load ended early");
    format!("The {} run with seed {} ended as {}: {reason}", run.side, run.seed, word(run.exit_code))
}

#[cfg(test)]
mod tests {
    use super::{Standing::*, *};
    use crate::compare::sample::Sample;

    /// Six pairs whose runs are valid, apart from those in `others`. Even places are the base's.
    fn code(
        new_throughput: f64,
        others: &[(usize, Standing)],
        is_tester_saturated: bool,
        margin: &str,
    ) -> u8 {
        let margins = Margins::new(&[margin.parse().unwrap()]).unwrap();
        let pair = [100.0, new_throughput].map(|throughput| Sample {
            throughput,
            is_tester_saturated,
            ..Sample::default()
        });
        let (pairs, mut standings) = (vec![pair; 6], [Valid; 12]);
        others.iter().for_each(|(at, standing)| standings[*at] = *standing);
        let mut comparison = Comparison::new("t", SIDES.map(str::to_owned));
        comparison.runs = (0..12)
            .map(|at| Run { side: SIDES[at % 2], seed: 1, exit_code: 0, reason: None, folder: None })
            .collect();
        comparison.figures = pairs::last(&pairs, &margins);
        conclude(&mut comparison, End::Finished, (&pairs, &standings), &margins, 1);
        comparison.exit_code
    }

    #[test]
    fn a_pass_needs_more_than_equal_figures() {
        let equal = |others: &[(usize, Standing)]| code(100.0, others, false, "10%");
        assert_eq!([equal(&[]), equal(&[(0, Underserved)]), equal(&[(1, ObjectiveMissed)])], [0; 3]);
        assert_eq!([equal(&[(0, Unknown)]), equal(&[(1, Unknown)]), equal(&[(1, Underserved)])], [2; 3]);
        assert_eq!(
            [ObjectiveMissed, ObjectiveUnknown].map(|it| equal(&[1, 3, 5, 7].map(|at| (at, it)))),
            [3, 2]
        );
        assert_eq!(code(100.0, &[], true, "10%"), 2);
        assert_eq!(["cpu=10%", "throughput=none"].map(|margin| code(100.0, &[], false, margin)), [2; 2]);
    }

    #[test]
    fn a_build_that_cannot_serve_its_load_is_a_regression() {
        assert_eq!(code(20.0, &[(1, Underserved), (3, Unknown)], false, "10%"), 3);
    }
}
