//! The flags of the protocol `eventual`.

use super::heading;
use crate::{
    scenario::TestFile,
    systems::{Bundled, Level, Protocol, Repair, Stamps},
};

/// Settings of the protocol `eventual`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct Copies {
    /// The replication factor
    #[arg(long, value_name = "N", visible_alias = "replicas", help_heading = heading::EVENTUAL)]
    copies: Option<u32>,
    /// How replicas converge
    #[arg(long, value_name = "HOW,…", value_delimiter = ',', help_heading = heading::EVENTUAL)]
    repair: Option<Vec<Repair>>,
    /// How writes get their timestamps
    #[arg(long, visible_alias = "timestamps", help_heading = heading::EVENTUAL)]
    stamps: Option<Stamps>,
    /// The consistency level of writes
    #[arg(long, value_name = "LEVEL", help_heading = heading::EVENTUAL)]
    write_level: Option<Level>,
    /// The consistency level of reads
    #[arg(long, value_name = "LEVEL", help_heading = heading::EVENTUAL)]
    read_level: Option<Level>,
}

impl Copies {
    /// Lays the flags that were given over a test's settings.
    pub(super) fn lay_over(&self, test: &mut TestFile) {
        test.set_in("system.copies", self.copies.map(Some), |s: &mut Bundled| &mut s.copies);
        test.set_in("system.repair", self.repair.clone().map(Some), |s: &mut Bundled| &mut s.repair);
        test.set_in("system.stamps", self.stamps.map(Some), |s: &mut Bundled| &mut s.stamps);
        test.set_in("system.write-level", self.write_level.map(Some), |s: &mut Bundled| &mut s.write_level);
        test.set_in("system.read-level", self.read_level.map(Some), |s: &mut Bundled| &mut s.read_level);
    }

    /// The first flag that was given.
    pub(super) fn given(&self) -> Option<&'static str> {
        let all = [
            self.copies.map(|_| "copies"),
            self.repair.as_ref().map(|_| "repair"),
            self.stamps.map(|_| "stamps"),
            self.write_level.map(|_| "write-level"),
            self.read_level.map(|_| "read-level"),
        ];
        all.into_iter().flatten().next()
    }
}

/// The test that is taken if none is named, and what is `usual` asks for decisions.
pub(super) fn default_test(protocol: Option<Protocol>, usual: &'static str) -> &'static str {
    if protocol == Some(Protocol::Eventual) { "eventual" } else { usual }
}
