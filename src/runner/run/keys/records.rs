//! Recognises a user's records among small keys that must exist before they can be written, as accounts must. They
//! cannot be told from prepared ones by being empty.

use super::{
    Allocator,
    probe::Probe,
    vacancy::{Look, Reads},
};
use crate::{
    adapter::{exchange::Status, readiness::ALLOW_SIDE_EFFECTS},
    exit::Refused,
};
use std::collections::BTreeSet;

fn refusal(evidence: &str, look: &Look) -> Refused {
    Refused(format!(
        "the test would change keys that exist already, and they may be your own records, since {evidence}: start the \
         system with data of its own, or give the test other keys. If the test may change these records, \
         {ALLOW_SIDE_EFFECTS}{}",
        look.quoted()
    ))
}

impl Allocator<'_> {
    /// The first small keys that are served, if reads without a model may be sent there.
    async fn first_records(&self, reads: &Reads<'_>) -> Vec<Look> {
        let (mut probe, mut all) = (Probe::new(self.shared, 0), Vec::new());
        for key in (0..self.demand.least.min(8) as i64).filter(|_| reads.are_harmless()) {
            all.push(reads.look_once(&mut probe, key).await);
        }
        all.retain(Look::is_served);
        all
    }

    /// Whether `init` seems to have filled the small keys for a test without a model, although a random key works too.
    /// Only the prepared ones may have the capacity that the test is about.
    pub(super) async fn has_prepared_records(&self) -> bool {
        let Some(reads) = self.reads.as_ref().filter(|_| self.may_have_prepared_keys()) else { return false };
        let all = self.first_records(reads).await;
        let is_uniform = || all.iter().all(|look| look.has_alike_results(&all[0]));
        all.iter().any(|look| !reads.has_empty_results(look))
            && (!self.test.profile().may_front_users_data || is_uniform())
    }

    /// For reads without a model. Keys that were prepared for a test are taken to read alike, unless the nodes have
    /// data of their own, and the records have nothing that the test's own write lacks.
    pub(super) async fn refuse_unequal_records(&self, reads: &Reads<'_>) -> Result<(), Refused> {
        let profile = self.test.profile();
        if profile.allows_side_effects || !profile.may_front_users_data && !self.is_written {
            return Ok(());
        }
        let all = self.first_records(reads).await;
        let is_suspect = |look: &&Look| {
            !look.has_alike_results(&all[0])
                && (profile.may_front_users_data || !self.has_no_other_content(look))
        };
        let Some(other) = all.iter().find(is_suspect) else { return Ok(()) };
        Err(refusal(&format!("they differ ({}, but {})", all[0].brief(), other.brief()), other))
    }

    /// For reads with a model. An account with the balance 0 reads as empty, but is a record like its neighbours.
    pub(super) fn refuse_empty_records(&self, empty: &Look, in_use: Option<&Look>) -> Result<(), Refused> {
        let exists = |look: &Look| look.statuses().iter().all(|it| *it == Some(Status::Success));
        match in_use.filter(|look| look.is_served() && exists(look)) {
            Some(used)
                if self.needs_existing_keys && exists(empty) && !self.test.profile().allows_side_effects =>
            {
                Err(refusal("some of them hold data", used))
            }
            _ => Ok(()),
        }
    }

    /// Whether a key that reads as empty has nothing that a write would destroy, to judge by the key that was written.
    pub(super) fn has_no_other_content(&self, look: &Look) -> bool {
        if !self.is_written {
            return !self.test.profile().may_front_users_data && !self.test.has_existing_nodes();
        }
        let words = |responses: &mut dyn Iterator<Item = &super::Sent>| {
            let texts = responses.filter_map(|sent| sent.exchange.response.as_deref());
            BTreeSet::from_iter(
                texts.flat_map(|text| text.split(|c: char| !c.is_alphabetic())).map(str::to_owned),
            )
        };
        let own = words(&mut self.sent.iter());
        words(&mut look.0.iter())
            .iter()
            .all(|word| own.contains(word) || ["null", "false", ""].contains(&&**word))
    }
}
