//! What follows from the bundled cluster's settings.

use super::{Bundled, Interface, grpc::PaxosKv, http::PaxosKvHttp, words::Terms};
use crate::adapter::Adapter;
use clap::ValueEnum;
use nemesis::{NodeName, Span};
use paxos_kv::{
    codec::{level_to, style_to},
    core::{Protocol, Style},
    eventual::{Level, Repair, Settings as Replication, Stamps},
};
use std::{path::PathBuf, sync::Arc};

impl Bundled {
    /// The built-in test that reveals its planted bug.
    pub(crate) fn test_of_bug(&self) -> Option<&'static str> {
        Some(paxos_kv::bugs::find(self.bug.as_ref()?).ok()?.info().workload)
    }

    /// Whether transactions are seen in halves until they are over.
    pub(super) fn is_flexible(&self) -> bool {
        self.style.is_some_and(|style| style != Style::Rigid)
    }

    /// What clients say with each command: the levels of writes and of reads, and the style of
    /// transactions, as the cluster's protocol has them.
    pub(crate) fn terms(&self) -> Terms {
        let [write, read] = self.levels();
        let style = style_to(self.style.unwrap_or_default()) as i32;
        let [roaming, forgetful] = [self.roaming, self.forgetful].map(Option::unwrap_or_default);
        Terms { write, read, style, roaming, forgetful }
    }

    /// Whether any read meets any write on some copy, in an order that no clock decides.
    pub(super) fn copies_are_linearizable(&self) -> bool {
        self.levels_meet() && self.stamps == Some(Stamps::Ordered)
    }

    /// Whether a client finds what it, or another that it has heard of, has written or read before.
    pub(crate) fn levels_meet(&self) -> bool {
        let repairs = self.repair.as_ref().is_none_or(|repairs| repairs.contains(&Repair::Read));
        let [write, read] = [self.write_level, self.read_level].map(Option::unwrap_or_default);
        let quorum = |level: Level| matches!(level, Level::Quorum | Level::All);
        repairs && quorum(write) && quorum(read) && self.stamps != Some(Stamps::Raised)
    }

    /// Why some requests are refused that others would serve, if so.
    pub(crate) fn refuses_by_design(&self, nodes: usize) -> Option<&'static str> {
        let some = self.copies.is_some_and(|copies| (copies as usize) < nodes);
        some.then_some("not every node is a replica of each key")
    }

    /// Whether clocks decide which of two writes is newer.
    pub(crate) fn goes_by_clocks(&self) -> bool {
        !self.protocol.decides() && self.stamps != Some(Stamps::Ordered)
    }

    /// How copies are kept, where they agree later.
    pub(crate) fn replication(&self, nodes: usize) -> Replication {
        let usual = Replication::default();
        Replication {
            copies: self.copies.map_or(usual.copies, |copies| copies as usize).min(nodes),
            repairs: self.repair.clone().unwrap_or(usual.repairs),
            sync_every: self.sync.map_or(usual.sync_every, |sync| sync.0),
            stamps: self.stamps.unwrap_or_default(),
        }
    }

    /// The levels of writes and of reads, as the cluster's protocol has them.
    fn levels(&self) -> [i32; 2] {
        [self.write_level, self.read_level].map(|level| level_to(level.unwrap_or_default()) as i32)
    }

    /// What it is, in a few words.
    pub(super) fn describe(&self) -> String {
        let bug = self.bug.as_ref().map(|bug| format!(", planted bug {bug}")).unwrap_or_default();
        let learners = match self.learners {
            0 => String::new(),
            1 => ", 1 of them a learner".to_owned(),
            n => format!(", {n} of them learners"),
        };
        let lies = self.lies.iter().map(|(node, lie)| format!(", {node} is Byzantine ({})", lie.name()));
        format!("{}, fsync {}{learners}{bug}{}", self.protocol, self.fsync, lies.collect::<String>())
    }

    /// The adapter that starts the nodes with these settings, by this program, and speaks to them.
    /// `run` names the run, and permits planted bugs.
    pub(super) fn bundled_adapter(
        &self,
        program: PathBuf,
        run: String,
        seed: u64,
        nodes: &[NodeName],
    ) -> Arc<dyn Adapter> {
        let ms = |span: Span| span.0.as_millis().to_string();
        let mut arguments: Vec<String> = [
            ("--protocol", self.protocol.to_string()),
            ("--fsync", self.fsync.to_string()),
            ("--heartbeat-ms", ms(self.heartbeat)),
            ("--lease-ms", ms(self.lease)),
            ("--election-ms", format!("{}..{}", ms(self.election.min), ms(self.election.max))),
            ("--snapshot-every", self.snapshot_every.to_string()),
            ("--keep", self.keep.to_string()),
            ("--seed", seed.to_string()),
        ]
        .into_iter()
        .flat_map(|(flag, value)| [flag.to_owned(), value])
        .collect();
        if !self.protocol.decides() {
            let Replication { copies, repairs, sync_every, stamps } = self.replication(nodes.len());
            let names = |repair: &Repair| repair.to_possible_value().map(|value| value.get_name().to_owned());
            let repairs: Vec<String> = repairs.iter().filter_map(names).collect();
            let stamps =
                stamps.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
            arguments.extend([
                format!("--copies={copies}"),
                format!("--repair={}", repairs.join(",")),
                format!("--sync-ms={}", sync_every.as_millis()),
                format!("--stamps={stamps}"),
            ]);
        }
        arguments.extend(self.groups.map(|groups| format!("--groups={groups}")));
        arguments.extend(self.bug.iter().flat_map(|bug| ["--bug".to_owned(), bug.clone()]));
        let mut paxos = PaxosKv::new(program, arguments, run, nodes);
        (paxos.protocol, paxos.lies) = (self.protocol, self.lies.clone());
        paxos.voters = (nodes.len() as u32).saturating_sub(self.learners);
        paxos.terms = self.terms();
        paxos.one_log = self.protocol.decides() && self.groups.is_none_or(|groups| groups == 1);
        paxos.refuses = self.refuses_by_design(nodes.len());
        match self.interface {
            Interface::Grpc => Arc::new(paxos),
            Interface::Http => Arc::new(PaxosKvHttp::new(paxos)),
        }
    }

    /// What does not fit together, if anything.
    pub(crate) fn settings_mistake(&self) -> Option<String> {
        if let Some(Err(unknown)) = self.bug.as_deref().map(paxos_kv::bugs::find) {
            return Some(unknown.to_string());
        }
        if let Some(groups) = self.groups.filter(|groups| !(1..=1_000).contains(groups)) {
            return Some(format!("`groups` is {groups}; it must be 1 to 1000"));
        }
        if self.learners > 0 && !self.protocol.has_learners() {
            return Some(format!("`learners` are not supported by `{}`", self.protocol));
        }
        let several = self.groups.is_some_and(|groups| groups > 1);
        if several && (self.protocol != Protocol::MultiPaxos || self.learners > 0) {
            return Some("`groups` are for multi-paxos, without learners".to_owned());
        }
        if self.style.is_some() && !several {
            return Some("`style` is for transactions over several `groups`: give their number".to_owned());
        }
        let of_copies = [
            ("copies", self.copies.is_some()),
            ("repair", self.repair.is_some()),
            ("sync", self.sync.is_some()),
            ("stamps", self.stamps.is_some()),
            ("write-level", self.write_level.is_some()),
            ("read-level", self.read_level.is_some()),
            ("roaming", self.roaming.is_some()),
            ("forgetful", self.forgetful.is_some()),
        ];
        if let (true, Some((name, _))) =
            (self.protocol.decides(), of_copies.into_iter().find(|(_, given)| *given))
        {
            return Some(format!("`{name}` is for the protocol eventual, and this is {}", self.protocol));
        }
        if self.copies == Some(0) {
            return Some("`copies` is 0; each key needs at least one".to_owned());
        }
        let fractions = |span: Span| span.is_zero() || !span.ns().is_multiple_of(1_000_000);
        let spans = [
            ("heartbeat", self.heartbeat),
            ("lease", self.lease),
            ("election", self.election.min),
            ("sync", self.sync.unwrap_or(Span::ms(1))),
        ];
        if let Some((name, span)) = spans.into_iter().find(|(_, span)| fractions(*span)) {
            return Some(format!("`{name}` is {span}; it must be whole milliseconds, and at least one"));
        }
        (self.lease.0 < self.heartbeat.0 * 2).then(|| {
            format!(
                "the `lease` of {} must last for at least two heartbeats of {}",
                self.lease, self.heartbeat
            )
        })
    }
}
