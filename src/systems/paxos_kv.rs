//! paxos-kv, the bundled cluster.

pub mod grpc;
pub mod http;
mod look;
mod members;
mod rules;
mod section;
mod settings;
pub(crate) mod signed;
pub(crate) mod words;

use crate::{
    adapter::{Adapter, Program, life_cycle::LifeCycle},
    scenario::{
        Test,
        claims::EVENTUAL,
        system::{Data, Definition, Profile, RunContext},
        system_section::BUNDLED,
    },
};
use nemesis::FaultKind;
pub(crate) use section::Bundled;
pub use section::{Fsync, Interface};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::{sync::Arc, time::Duration};
use workloads::{Config, ConfigError};

/// A healthy system may need at least this long, in nanoseconds, until it serves again under a
/// fault that lasts: it elects a leader, and waits until the lease of the last one is over.
pub const FAILOVER: u64 = 2_000_000_000;

impl Definition for Bundled {
    fn name(&self) -> &str {
        BUNDLED
    }

    fn doc(&self) -> &str {
        "the bundled cluster: four Paxos variants, Raft, Byzantine fault tolerance, eventual consistency"
    }

    fn settings(&self) -> Config {
        let written = json!(self);
        let all: Config =
            Bundled::setting_names().map(|name| (name.to_owned(), written[name].clone())).collect();
        all.with("learners", self.learners).with("lies", json!(self.lies))
    }

    fn with_settings(&self, settings: &Config) -> Result<Arc<dyn Definition>, ConfigError> {
        // One at a time, so that an error names its setting.
        let (mut written, mut spec) = (Json::Null, Bundled::default());
        for (name, value) in settings.iter() {
            written[name] = value.clone();
            spec = Bundled::deserialize(&written).map_err(|error| ConfigError::invalid(name, error))?;
        }
        Ok(Arc::new(spec))
    }

    fn validate(&self, test: &Test) -> Result<(), ConfigError> {
        let mistake = self.settings_mistake().or_else(|| rules::mistake(self, test));
        mistake.map_or(Ok(()), |why| Err(ConfigError::Unsupported(why)))
    }

    fn claims(&self) -> Option<String> {
        let spec = self;
        let eventual =
            if spec.protocol.decides() { spec.is_flexible() } else { !spec.copies_are_linearizable() };
        eventual.then(|| EVENTUAL.to_owned())
    }

    fn failover(&self) -> Duration {
        Duration::from_nanos(FAILOVER.max(self.lease.ns() + self.election.max.ns() + 1_000_000_000))
    }

    fn tolerates(&self, fault: FaultKind, test: &Test) -> Result<(), ConfigError> {
        let why = match fault {
            FaultKind::Wipe => rules::bears_no_wipe(self, test),
            FaultKind::ClockBump | FaultKind::ClockStrobe | FaultKind::ClockDrift
                if self.goes_by_clocks() =>
            {
                Some(
                    "its timestamps come from clocks, so skew loses writes by design; `--timestamps ordered` tolerates it",
                )
            }
            _ => None,
        };
        why.map_or(Ok(()), |why| Err(ConfigError::Unsupported(why.to_owned())))
    }

    fn explored_faults(&self, _: &Test) -> Option<Vec<String>> {
        use FaultKind::{ClockBump, Kill, Partition, Pause, PowerFailure, Restart, Slow};
        let kinds = [Kill, Pause, Restart, PowerFailure, Partition, Slow, ClockBump].into_iter();
        Some(
            kinds
                .filter(|kind| *kind != PowerFailure || self.fsync != Fsync::None)
                .map(|kind| kind.to_string())
                .collect(),
        )
    }

    fn life_cycle(&self) -> LifeCycle {
        let has_log = self.protocol.decides() && self.protocol != crate::scenario::Protocol::BasicPaxos;
        let snapshots = ("snapshot-every".to_owned(), vec![100.into(), 10.into()]);
        LifeCycle {
            variations: has_log.then_some(snapshots).into_iter().collect(),
            preload: 500,
            further_faults: vec![FaultKind::RemoveMember, FaultKind::Wipe],
            ..LifeCycle::default()
        }
    }

    fn deduplicates(&self) -> bool {
        self.interface == Interface::Grpc
    }

    fn adapter(&self, run: &RunContext) -> Arc<dyn Adapter> {
        self.bundled_adapter(run.program.clone(), run.name.clone(), run.seed, &run.nodes)
    }

    fn profile(&self, _: &Test) -> Profile {
        Profile {
            title: format!("{BUNDLED} ({})", self.protocol),
            summary: self.describe(),
            max_nodes: 15,
            // Transactions that were begun must have ended.
            rest: Duration::from_secs(if self.is_flexible() { 5 } else { 0 }),
            // The built-in plans are timed for it.
            stretches_faults: false,
            logs_may_be_empty: false,
            reports_weaker_models: !self.protocol.decides(),
            data: Data::Fresh,
            embedded: true,
            any_workload: true,
            has_key_prefix: true,
            ..Profile::new(BUNDLED)
        }
    }

    fn program(&self, run: &RunContext) -> Result<Option<Program>, ConfigError> {
        let version = Some(concat!("paxos-kv ", env!("CARGO_PKG_VERSION")).to_owned());
        Ok(Some(Program { path: run.program.display().to_string(), version, crc32: None }))
    }

    fn section(&self) -> Option<Result<serde_yaml::Value, serde_yaml::Error>> {
        Some(serde_yaml::to_value(self))
    }

    fn mistake(&self) -> Option<String> {
        self.settings_mistake()
    }

    fn shares_nothing(&self) -> bool {
        true
    }

    fn is_bundled(&self) -> bool {
        true
    }

    fn learners(&self) -> u32 {
        self.learners
    }

    fn has_changed_settings(&self) -> bool {
        *self != Bundled { interface: self.interface, ..Bundled::default() }
    }

    fn has_own_claim(&self) -> bool {
        false
    }

    fn unused_keys(&self, test: &Test) -> Vec<(&'static str, &'static str)> {
        let (compose, by_compose) = match test.is_attached() {
            true => (true, "the pods exist already"),
            false => (test.cluster.compose.is_some(), "the compose file starts the nodes"),
        };
        let keys = [
            ("objectives.messages-per-operation", true, "only the messages of Maelstrom nodes are counted"),
            ("system.bug", compose && self.bug.is_some(), by_compose),
            (
                "system.bug",
                rules::bug_is_dormant(self, test),
                "it is in code that this cluster does not run; `--bug` alone picks a test that reveals it",
            ),
            ("system.fsync", compose && self.fsync != Fsync::default(), by_compose),
            (
                "system.copies",
                self.copies.is_some_and(|copies| copies > test.cluster.nodes),
                "there are fewer nodes than that",
            ),
        ];
        keys.into_iter().filter_map(|(key, unused, why)| unused.then_some((key, why))).collect()
    }
}
