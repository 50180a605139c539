//! Sorts the findings by their standing, and adds one for each failure that none of them stands for.

use super::standing::{Failure, LOGS, Standing, failures, is_confirmed};
use crate::{
    campaign::Symptom,
    explore::{
        record::{
            Ledger, Observation, Shortcut,
            reported::{NOT_SHRUNK, Reported, Search, file_text},
        },
        scope::saved::Source,
    },
    shrink::{Rate, are_related, faults_in_words, related_sighting},
    sort::CompactSort,
};
use serde::Serialize;
use std::path::PathBuf;

const NO_FILE: &str = "Its test file has only the workload, and does not repeat the crash.";

#[derive(Default)]
pub(super) struct Listing {
    pub(super) findings: Vec<Reported>,
    pub(super) unconfirmed: Vec<Reported>,
    pub(super) lesser: Vec<Reported>,
    pub(super) explained: Vec<Explained>,
}

/// A failure that a shortcut has caused.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Explained {
    pub(crate) what: String,
    #[serde(flatten)]
    pub(crate) symptom: Symptom,
    pub(crate) shortcut: Shortcut,
    pub(crate) folder: Option<PathBuf>,
}

impl Listing {
    pub(super) fn of(ledger: &Ledger, mut grouped: Vec<Reported>) -> Listing {
        grouped.compact_sort_by_key(|finding| finding.id);
        let (mut listing, mut last_id) = (Listing::default(), grouped.last().map_or(0, |it| it.id));
        for finding in grouped {
            if finding.observations.iter().all(|id| ledger.get(*id).purpose.is_lesser) {
                listing.lesser.push(finding);
            } else if is_confirmed(ledger, &finding.observations, &finding.sighting.symptom) {
                listing.findings.push(finding);
            } else {
                listing.unconfirmed.push(finding);
            }
        }
        for failure in failures(ledger) {
            let is_listed = listing.mention(ledger, &failure);
            let list = match failure.standing {
                Standing::ExplainedBy(Shortcut::AlteredImage) | Standing::Known => continue,
                Standing::ExplainedBy(shortcut) => {
                    let (what, folder) =
                        (failure.observation.title(), failure.observation.run.folder.clone());
                    listing.explained.push(Explained {
                        what,
                        symptom: failure.sighting.symptom.clone(),
                        shortcut,
                        folder,
                    });
                    continue;
                }
                _ if is_listed => continue,
                Standing::Confirmed => &mut listing.findings,
                Standing::Unconfirmed => &mut listing.unconfirmed,
            };
            last_id += 1;
            list.extend(ungrouped(last_id, &failure));
        }
        for finding in &mut listing.findings {
            finding.established = true;
            finding.add_report();
        }
        listing
    }

    /// Adds the symptom of a failure to a finding that stands for it and is as certain. Returns whether there is one.
    fn mention(
        &mut self,
        ledger: &Ledger,
        Failure { observation, sighting, standing }: &Failure<'_>,
    ) -> bool {
        let (symptom, ids) = (&sighting.symptom, [Some(observation.id), observation.purpose.role.parent()]);
        let unconfirmed = match standing {
            Standing::ExplainedBy(_) | Standing::Known => return false,
            Standing::Confirmed => &mut [][..],
            Standing::Unconfirmed => &mut self.unconfirmed[..],
        };
        let stands_for_it = |it: &Reported| !is_separate(ledger, it, observation, symptom);
        for finding in self.findings.iter_mut().filter(|it| !stands_for_it(it)) {
            finding.also.retain(|other| other != symptom);
        }
        let names_it =
            |it: &Reported| it.also.contains(symptom) || are_related(&it.sighting.symptom, symptom);
        if self.findings.iter().chain(&*unconfirmed).any(names_it) {
            return true;
        }
        let mut all = self.findings.iter_mut().chain(unconfirmed);
        let own = all.find(|it| ids.iter().flatten().any(|id| it.observations.contains(id)));
        own.filter(|it| stands_for_it(it)).map(|finding| finding.also.push(symptom.clone())).is_some()
    }
}

/// Whether an anomaly is about wrong data, and not about a node or its log.
fn is_of_data(symptom: &Symptom) -> bool {
    !symptom.is_of_node() && symptom.checker != LOGS
}

/// Whether an anomaly of a failure may be a second bug, of which the finding's rate and its `known` say nothing. So it is if
/// only one of the two is about wrong data, and the finding has also failed without it.
fn is_separate(ledger: &Ledger, finding: &Reported, failure: &Observation, symptom: &Symptom) -> bool {
    let own = &finding.sighting.symptom;
    let mut runs = finding.observations.iter().flat_map(|id| ledger.follow_ups(*id).chain([ledger.get(*id)]));
    is_of_data(own) != is_of_data(symptom)
        && [Shortcut::CopiedState, Shortcut::FewerNodes].into_iter().all(|it| !failure.took_shortcut(it))
        && finding.image.is_none()
        && runs.any(|it| {
            related_sighting(&it.run, own).is_some() && related_sighting(&it.run, symptom).is_none()
        })
}

fn ungrouped(id: usize, Failure { observation, sighting, .. }: &Failure<'_>) -> Option<Reported> {
    let mut test = *observation.test.clone()?;
    test.recover_from = None;
    let (faults, caveat) = match observation.took_shortcut(Shortcut::CopiedState) {
        true => (vec![observation.purpose.what.clone()], NO_FILE),
        false => (faults_in_words(&test), NOT_SHRUNK),
    };
    let search = observation.took_shortcut(Shortcut::CopiedState).then(|| Search {
        test: Box::new(test.clone()),
        phase: observation.purpose.phase,
        faults: Vec::new(),
        is_of_first_start: false,
    });
    Some(Reported {
        source: search.is_none().then(|| Source::live(&test, Rate::default())),
        // The other anomalies of its run are added unless they have findings of their own.
        also: Vec::new(),
        search,
        faults,
        caveats: vec![caveat],
        // This is done for every summary.
        test: file_text(sighting, caveat, |comment| test.in_full(comment)),
        ..Reported::new(id, &test, observation, sighting)
    })
}
