//! Sorts the findings by their standing, and adds one for each failure that none of them stands for.

use super::standing::{Failure, Standing, failures, is_confirmed};
use crate::{
    campaign::Symptom,
    explore::{
        record::{
            Ledger, Shortcut,
            reported::{NOT_SHRUNK, Reported, Search, file_text},
        },
        scope::saved::Source,
    },
    shrink::{Rate, are_related, faults_in_words},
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
            let is_listed = listing.mention(&failure);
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
    fn mention(&mut self, Failure { observation, sighting, standing }: &Failure<'_>) -> bool {
        let (symptom, ids) = (&sighting.symptom, [Some(observation.id), observation.purpose.role.parent()]);
        let unconfirmed = match standing {
            Standing::ExplainedBy(_) | Standing::Known => return false,
            Standing::Confirmed => &mut [][..],
            Standing::Unconfirmed => &mut self.unconfirmed[..],
        };
        let names_it =
            |it: &Reported| it.also.contains(symptom) || are_related(&it.sighting.symptom, symptom);
        if self.findings.iter().chain(&*unconfirmed).any(names_it) {
            return true;
        }
        let mut all = self.findings.iter_mut().chain(unconfirmed);
        let own = all.find(|it| ids.iter().flatten().any(|id| it.observations.contains(id)));
        own.map(|finding| finding.also.push(symptom.clone())).is_some()
    }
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
        search,
        faults,
        caveats: vec![caveat],
        // This is done for every summary.
        test: file_text(sighting, caveat, |comment| test.in_full(comment)),
        ..Reported::new(id, &test, observation, sighting)
    })
}
