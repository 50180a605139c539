//! Which requirements have been met. Only an execution with a verdict meets one.

use super::standing;
use crate::{
    campaign::Outcome,
    explore::{
        record::{Goal, Ledger, Note, Requirement},
        scope::Model,
    },
};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};

/// The results of the tests of one requirement.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Counts {
    pub(crate) valid: u32,
    pub(crate) invalid: u32,
    pub(crate) inconclusive: u32,
}

impl Counts {
    pub(crate) fn add(&mut self, outcome: Outcome) {
        *match outcome {
            Outcome::Valid => &mut self.valid,
            Outcome::Invalid => &mut self.invalid,
            _ => &mut self.inconclusive,
        } += 1;
    }

    pub(crate) fn has_verdict(&self) -> bool {
        self.valid + self.invalid > 0
    }

    pub(crate) fn total(&self) -> u32 {
        self.valid + self.invalid + self.inconclusive
    }

    pub(crate) fn in_words(&self) -> String {
        match self {
            Counts { invalid: 1.., .. } => format!("{} of {} FAIL", self.invalid, self.total()),
            Counts { valid: 1.., .. } => format!("{} of {} pass", self.valid, self.total()),
            Counts { inconclusive: 1.., .. } => "no verdict".to_owned(),
            Counts { .. } => "not checked".to_owned(),
        }
    }
}

impl std::iter::Sum for Counts {
    fn sum<I: Iterator<Item = Counts>>(all: I) -> Counts {
        all.fold(Counts::default(), |a, b| Counts {
            valid: a.valid + b.valid,
            invalid: a.invalid + b.invalid,
            inconclusive: a.inconclusive + b.inconclusive,
        })
    }
}

/// The credits of a ledger, added up.
pub(crate) struct Evidence<'a> {
    pub(crate) ledger: &'a Ledger,
    pub(super) results: BTreeMap<&'a Requirement, Counts>,
    waivers: BTreeMap<&'a Requirement, &'static str>,
    pub(super) earlier_probes: Option<&'a BTreeSet<String>>,
}

impl<'a> Evidence<'a> {
    pub(crate) fn of(ledger: &'a Ledger) -> Self {
        let (mut results, mut waivers) = (BTreeMap::<_, Counts>::new(), BTreeMap::new());
        for credit in ledger.credits() {
            let outcomes = credit.observations.iter().map(|id| standing::outcome(ledger, ledger.get(*id)));
            let worst = outcomes.max_by_key(|it| (*it == Outcome::Invalid, *it != Outcome::Valid));
            // What the budget has ended was not tried.
            let Some(worst) = worst.filter(|it| *it != Outcome::CutShort) else { continue };
            credit.requirements.iter().for_each(|it| results.entry(it).or_default().add(worst));
        }
        let mut earlier_probes = Some(&ledger.earlier().probes);
        for note in ledger.notes() {
            match note {
                Note::Waived(requirement, why) => drop(waivers.insert(requirement, *why)),
                Note::ProbesStartOver => earlier_probes = None,
                _ => {}
            }
        }
        Evidence { ledger, results, waivers, earlier_probes }
    }

    /// In this campaign.
    pub(crate) fn results(&self, requirement: &Requirement) -> Counts {
        self.results.get(requirement).copied().unwrap_or_default()
    }

    /// In this campaign, or in one that it continues.
    pub(crate) fn is_met(&self, requirement: &Requirement) -> bool {
        self.results(requirement).has_verdict()
            || match requirement {
                Requirement::Probe(name) => self.earlier_probes.is_some_and(|all| all.contains(name)),
                // A crash that loses less has failed there already.
                Requirement::Image(point, model) => Model::ALL.into_iter().any(|milder| {
                    milder < *model && self.results(&Requirement::Image(point.clone(), milder)).invalid > 0
                }),
                other => other.stored_name().is_some_and(|it| self.ledger.earlier().evidence.contains(&it)),
            }
    }

    /// Why it was given up.
    pub(crate) fn waiver(&self, requirement: &Requirement) -> Option<&'static str> {
        self.waivers.get(requirement).copied().filter(|_| !self.is_met(requirement))
    }

    /// The goals that are neither met nor given up.
    pub(crate) fn open(&self) -> impl Iterator<Item = &'a Goal> {
        let goals = self.ledger.goals().iter();
        goals.filter(|goal| !self.is_met(&goal.requirement) && !self.waivers.contains_key(&goal.requirement))
    }

    /// How many probes have a verdict, and how many apply to the system.
    pub(crate) fn probes(&self) -> (usize, usize) {
        let all = self.ledger.goals().iter().map(|goal| &goal.requirement);
        let probes = all.filter(|it| matches!(it, Requirement::Probe(_)) && self.waiver(it).is_none());
        (probes.clone().filter(|it| self.is_met(it)).count(), probes.count())
    }

    /// How many more probes a pass needs. It needs half of them.
    pub(crate) fn missing_probes(&self) -> usize {
        let (met, all) = self.probes();
        all.div_ceil(2).saturating_sub(met)
    }
}
