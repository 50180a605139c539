//! The verdict of a run. `run`, `sim`, `explore` and `bench` all get theirs from [`assess`] and
//! [`validity`], and differ only in the guards that they excuse.

use super::{
    coverage::Coverage,
    declared_guards, durability,
    guards::{self, Evidence, Guard},
    judge, objectives, recovery, restarts, triggers,
};
use crate::{
    runner::{
        doubt::{Cause, Doubt},
        notes::Notes,
        record::Record,
    },
    scenario::{
        claims::{self, LINEARIZABLE},
        plan::RunPlan,
    },
    warning::Warning,
};
use anyhow::Result;
use checkers::{Checker, Operation, Validity, Verdict, properties::DOUBTS};

/// What the checkers and guards say about a run.
pub(crate) struct Assessment {
    pub(crate) verdicts: Vec<Verdict>,
    pub(crate) guards: Vec<Guard>,
    pub(crate) warning: Option<Warning>,
}

/// Applies the test's checkers and all guards. `check` runs a checker on the history, within the
/// caller's limits.
pub(crate) fn assess(
    plan: &RunPlan,
    (record, notes): (&Record, &Notes),
    operations: &[Operation],
    coverage: Option<&Coverage>,
    check: &dyn Fn(&dyn Checker) -> Verdict,
) -> Result<Assessment> {
    let mut verdicts = Vec::new();
    for checker in judge::checkers(plan)? {
        verdicts.push(match record.online.clone().filter(|_| checker.name() == LINEARIZABLE) {
            Some(online) if online.validity == Validity::Valid => online,
            // The whole history gives the evidence, and may decide what the online checker could not.
            online => second_opinion(online, check(&*checker)),
        });
    }
    verdicts
        .extend(plan.scenario.isolation_claim().into_iter().flat_map(|it| durability::objections(it, check)));
    verdicts.extend(record.inside.clone());
    verdicts.extend(restarts::verdict(&record.failed_restarts));
    verdicts.extend(recovery::verdict(record, notes));
    verdicts.extend(super::integrity::verdict(&notes.corruption, operations));
    let unchecked = claims::unchecked(&plan.scenario).map(|why| Doubt::new(Cause::Tester, why));
    let doubts = notes.doubts.iter().chain(&unchecked).map(Guard::of_doubt);
    if plan.scenario.recover_from.is_some() {
        // Such a run has no load of its own, and makes it a trouble if it cannot read or write.
        return Ok(Assessment {
            verdicts,
            guards: guards::of_record(record, doubts.collect()),
            warning: None,
        });
    }
    let declared = plan.scenario.own_operations().map(|all| declared_guards::untested(all, operations));
    let of_test = doubts
        .chain(declared.into_iter().flatten())
        .chain(triggers::unfired(plan, record, &notes.misses))
        .chain(guards::missed_steps(plan, record, &notes.misses))
        .chain(guards::missed_leader(plan, record, &notes.stand_ins))
        .collect();
    let built_in = plan.schedule.built_in();
    let evidence = Evidence::of(plan, &built_in, operations, record, coverage);
    let mut guards = guards::tripped(&evidence, of_test);
    let warning = guards::demand_failover(&plan.scenario, &evidence, &mut guards);
    let may_extend = plan.adaptation.as_ref().is_some_and(|it| it.may_extend);
    guards::blame_slow_starts(&mut guards, record, notes, may_extend);
    Ok(Assessment { verdicts, guards, warning })
}

/// Whether a checker is invalid only when an objective was missed.
pub(crate) fn checks_objectives(verdict: &Verdict) -> bool {
    ["availability", "latency", objectives::NAME].contains(&verdict.checker.as_str())
}

/// Whether it reports a missed objective, which is no violation.
pub(crate) fn is_missed(verdict: &Verdict) -> bool {
    verdict.validity == Validity::Invalid && checks_objectives(verdict)
}

/// The worst of a run's verdicts. A guard that `is_excused` does not prevent a pass.
pub(crate) fn validity<'a>(
    verdicts: impl IntoIterator<Item = &'a Verdict>,
    is_excused: impl Fn(&Guard) -> bool,
) -> Validity {
    Validity::merge(verdicts.into_iter().map(|verdict| match is_missed(verdict) {
        true if verdict.stats.contains_key(DOUBTS) => Validity::Unknown,
        true => Validity::Valid,
        false if verdict.checker == guards::NAME && Guard::all_in(verdict).iter().all(&is_excused) => {
            Validity::Valid
        }
        false => verdict.validity,
    }))
}

/// What the judge of the whole history says, after one that watched the run and did not pass it. A
/// violation that was seen stays one, even if it could not be found again within the bounds.
fn second_opinion(seen: Option<Verdict>, whole: Verdict) -> Verdict {
    let Some(mut seen) = seen.filter(|seen| seen.validity == Validity::Invalid) else { return whole };
    match whole.validity {
        Validity::Invalid => whole,
        Validity::Unknown => {
            let why = [seen.reason.take(), whole.reason].map(Option::unwrap_or_default);
            seen.reason = Some(format!(
                "{}, according to the online checker; for the whole history: {}",
                why[0], why[1]
            ));
            seen
        }
        Validity::Valid => Verdict::unknown(
            whole.checker,
            "the online checker found a violation, and the checker of the whole history found none; please report \
             this as a bug, with the history",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use guards::GuardKind;

    #[test]
    fn a_violation_that_was_seen_is_not_forgotten() {
        let verdict = |validity: Validity| Verdict { validity, ..Verdict::unknown("linearizable", "why") };
        use Validity::{Invalid, Unknown, Valid};
        for (seen, whole, expected) in [
            (None, Valid, Valid),
            (None, Unknown, Unknown),
            (Some(Unknown), Valid, Valid),
            (Some(Unknown), Invalid, Invalid),
            (Some(Invalid), Invalid, Invalid),
            (Some(Invalid), Unknown, Invalid),
            (Some(Invalid), Valid, Unknown),
        ] {
            let both = second_opinion(seen.map(verdict), verdict(whole));
            assert_eq!(both.validity, expected, "{seen:?} {whole:?}");
        }
    }

    #[test]
    fn a_pass_needs_every_guard_to_be_excused() {
        let with = |kinds: &[GuardKind], checker: &str, of_checker: Validity| {
            let tripped: Vec<Guard> = kinds.iter().map(|kind| Guard::new(*kind, "")).collect();
            let all = [Guard::verdict(&tripped), Verdict { validity: of_checker, ..Verdict::valid(checker) }];
            validity(&all, |guard| guard.kind.is_underserved())
        };
        use {GuardKind::*, Validity::*};
        assert_eq!(with(&[LowCoverage, LongOutage], "set", Valid), Valid);
        assert_eq!(with(&[LowCoverage, NoSuccess], "set", Valid), Unknown);
        assert_eq!(with(&[LowCoverage], "set", Unknown), Unknown);
        assert_eq!(with(&[NoSuccess], "set", Invalid), Invalid);
        assert_eq!(with(&[], "latency", Invalid), Valid);
    }
}
