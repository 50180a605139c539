//! Decides which keys a test may write. Even a service that Tribunal starts may use the user's database.

use super::{Test, system::Data};

/// The line that lets a test write small keys, for messages.
pub(crate) const CONSENT: &str = "add `allow-side-effects: true` to `system`";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keyspace {
    /// Only the runs write to it: its nodes start empty, or its clients add a prefix. Keys count from 0.
    Private,
    /// Keys and unique values come from a random range.
    Random,
    /// The test has `allow-side-effects`. Keys count from 0 and values from 1, although they may be the user's.
    Small,
}

impl Test {
    pub(crate) fn keyspace(&self) -> Keyspace {
        let profile = self.profile();
        // There the consent may only be meant for the server's replication or its memory.
        let has_other_reason = profile.has_built_in_client && self.shares_servers();
        if profile.has_key_prefix || profile.data == Data::Fresh && !self.is_deployed() {
            Keyspace::Private
        } else if self.allows_side_effects() && !has_other_reason {
            Keyspace::Small
        } else {
            Keyspace::Random
        }
    }

    /// Whether two of its runs may meet on the same keys of one database.
    pub(crate) fn may_share_small_keys(&self) -> bool {
        self.keyspace() == Keyspace::Small
            && self.has_own_nodes()
            && !self.is_deployed()
            && !self.system.definition().claims_to_share_nothing()
    }

    pub(crate) fn allows_side_effects(&self) -> bool {
        self.system.allows_side_effects || self.profile().allows_side_effects
    }

    /// Whether the test says that keys may hold data before a run.
    pub(crate) fn has_records(&self) -> bool {
        self.system.has_records || self.profile().has_records || self.allows_side_effects()
    }
}
