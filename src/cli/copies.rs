//! Flags of `run` and `sim` for copies that agree later.

use crate::{
    scenario::TestFile,
    systems::{Bundled, Level, Protocol, Repair, Stamps},
};
use clap::ValueEnum;

/// Settings of the protocol `eventual`.
#[derive(Clone, Debug, Default, clap::Args)]
#[command(next_help_heading = "With --protocol eventual")]
pub(super) struct Copies {
    /// The replication factor
    #[arg(long, value_name = "N", visible_alias = "replicas")]
    copies: Option<u32>,
    /// How replicas converge
    #[arg(long, value_name = "HOW,…", value_delimiter = ',')]
    repair: Option<Vec<Repair>>,
    /// How writes get their timestamps
    #[arg(long, visible_alias = "timestamps")]
    stamps: Option<Stamps>,
    /// The consistency level of writes
    #[arg(long, value_name = "LEVEL")]
    write_level: Option<Level>,
    /// The consistency level of reads
    #[arg(long, value_name = "LEVEL")]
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

    /// The flags that were given, with their values.
    pub(super) fn given(&self) -> [(&'static str, Option<String>); 5] {
        let repair = self.repair.as_ref().map(|all| all.iter().map(name).collect::<Vec<_>>().join(","));
        [
            ("copies", self.copies.map(|copies| copies.to_string())),
            ("repair", repair),
            ("stamps", self.stamps.as_ref().map(name)),
            ("write-level", self.write_level.as_ref().map(name)),
            ("read-level", self.read_level.as_ref().map(name)),
        ]
    }
}

fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

/// The test that is taken if none is named, and what is `usual` asks for decisions.
pub(super) fn default_test(protocol: Option<Protocol>, usual: &'static str) -> &'static str {
    if protocol == Some(Protocol::Eventual) { "eventual" } else { usual }
}
