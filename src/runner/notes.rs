//! What a run finds out beyond its [`Record`](super::record::Record), which is a released struct and cannot grow.

use super::{
    doubt::Doubt, excuses::Returns, explanations::HarmlessLines, key_layout::KeyLayout,
    responses::Invocation, run::preload::sample,
};
use crate::{
    adapter::{
        exchange::Corruption,
        hooks::{ManualStart, PartialReads},
    },
    warning::Warning,
};
use checkers::properties::{Ending, WaitBound, Waited};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, sync::Arc};

#[derive(Clone, Debug, Default)]
pub(crate) struct Notes {
    /// In the order in which they arose.
    pub(crate) doubts: Vec<Doubt>,
    pub(crate) warnings: Vec<Warning>,
    /// From the starts of this run that succeeded.
    pub(crate) harmless_lines: HarmlessLines,
    pub(crate) settling: Settling,
    /// The steps that other faults kept from their targets.
    pub(crate) misses: Vec<nemesis::Miss>,
    /// The nodes that faults of each kind have hit in place of an unknown leader.
    pub(crate) stand_ins: Vec<(nemesis::AnyKind, nemesis::NodeName)>,
    /// The steps that have tried a fault of the schedule again.
    pub(crate) retries: Vec<nemesis::Step<nemesis::AnyFault>>,
    /// What became of the schedule of a built-in plan.
    pub(crate) adapted: Option<crate::scenario::plan::adaptation::Adapted>,
    /// When the last fault was healed, by [`crate::time::now`].
    pub(crate) healed_at: Option<u64>,
    /// Reads and their results, which the next run on this cluster must still find.
    pub(crate) samples: Vec<(checkers::Op, checkers::Ret)>,
    pub(crate) keys: KeyLayout,
    /// Whether an operation outside the history has succeeded.
    pub(crate) has_served: bool,
    pub(crate) partial_reads: PartialReads,
    /// How to start each node by hand, if the run is not stored.
    pub(crate) starts: Vec<ManualStart>,
    /// The first operations that have met corruption.
    pub(crate) corruption: Vec<(Invocation, Corruption)>,
    /// How many keys have been preloaded.
    pub(crate) preloaded: i64,
    /// What some of them held before the load, and what they lack after it.
    pub(crate) preload_sample: Option<Arc<sample::Sample>>,
    pub(crate) preload_loss: Option<sample::Loss>,
    /// See [`Witnesses::vanished`](super::witnesses::Witnesses::vanished).
    pub(crate) vanished: BTreeMap<i64, u64>,
    /// Why those keys prove no loss.
    pub(crate) expiry: Option<String>,
    pub(crate) uninterpretable: super::uninterpretable::Uninterpretable,
    /// The first corruption that a read outside the history has met.
    pub(crate) damaged_old_data: Option<String>,
    /// What kept failing after healing. It is a doubt unless the run has missed an objective.
    pub(crate) raised_errors: Option<String>,
    pub(crate) returns: Returns,
    /// The outcomes of the load over time, if it had faults.
    pub(crate) traffic: Option<super::traffic::Traffic>,
    /// The exits with which nodes have refused to start on damaged data, or with a new version.
    pub(crate) refusals: Vec<hosts::Exit>,
    /// Whether each action of a recording has ever succeeded.
    pub(crate) actions: BTreeMap<String, Result<(), String>>,
}

impl Notes {
    pub(super) fn note_corruption(&mut self, operation: Invocation, corruption: Corruption) {
        const KEPT: usize = 10;
        if self.corruption.len() < KEPT {
            self.corruption.push((operation, corruption));
        }
    }
}

/// How the wait for late effects went. Times are in nanoseconds since the final reads began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Settling {
    /// The wait that ended while an effect was still missing.
    pub(crate) given_up: Option<Waited>,
    /// For how long a missing effect had been awaited, if the run ended during that wait.
    pub(crate) awaited_ns: Option<u64>,
    /// When the final reads last showed something new.
    pub(crate) last_effect_ns: Option<u64>,
    /// Whether `settled` probes had held before the final reads.
    pub(crate) probes: bool,
    /// Whether `settled` probes still did not hold at the end of `bounds.settle`.
    pub(crate) probes_timed_out: bool,
    /// Whether a search left out the wait for duplicates.
    pub(crate) skipped_duplicates: bool,
    /// Whether data of an earlier run on the same cluster stayed missing.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) lacks_earlier_data: bool,
    /// Whether such data differed in any way.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) changed_earlier_data: bool,
    /// Whether replicas never reached one position, so that their digests could not be compared.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) replicas_stayed_apart: bool,
}

impl Settling {
    /// The field of the guards' `stats` in `results.json` that has it.
    pub(crate) const STAT: &str = "settling";
    /// Without probes, an effect that comes sooner than this is not worth a remark.
    const PROMPT: u64 = 1_000_000_000;

    /// Whether a search gave up early, so that what the run reports as lost may only be late.
    pub(crate) fn is_cut(&self) -> bool {
        self.given_up.is_some_and(|waited| waited.bound == Some(WaitBound::Search))
    }

    /// Whether `tribunal run` would have waited longer.
    pub(crate) fn is_shortened(&self) -> bool {
        self.is_cut() || self.skipped_duplicates
    }

    /// How long a missing effect was awaited, and how to wait longer.
    pub(crate) fn loss_in_words(&self) -> Option<String> {
        Ending::Stable(self.given_up?).wait()
    }

    /// When the last effect came, if that was late.
    pub(crate) fn arrival_in_words(&self) -> Option<String> {
        let ns = self.last_effect_ns.filter(|ns| self.probes || *ns >= Self::PROMPT)?;
        let arrived = format!("an effect arrived {:.1} s after", ns as f64 / 1e9);
        Some(match self.probes {
            true => format!(
                "{arrived} the `settled` probes had held, so the probes missed it; they should also count work that is \
                 in flight or waits for redelivery"
            ),
            false => format!("{arrived} the final reads began"),
        })
    }
}

impl Notes {
    /// The doubts as `Record::troubles` lists them.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = String> {
        self.doubts.iter().map(|doubt| doubt.message.clone())
    }
}
