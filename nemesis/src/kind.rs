//! What a kind of fault is: its name, what it needs, and how it is done, seen and undone.
//!
//! A new kind is a [`Kind`] in a file below `inject`, and a line in the list of
//! [`FaultKind`](crate::FaultKind).

use crate::{
    any::Planned,
    cluster::{Capability, ClusterError, NodeName},
    fault::Fault,
    inject::{Nemesis, Resource, Running},
    receipt::Effect,
    schedule::Step,
};
use async_trait::async_trait;
use tokio_util::sync::CancellationToken;

/// A kind of fault.
#[derive(Clone, Copy)]
pub(crate) struct Kind {
    /// The name that plans, histories and reports use.
    pub name: &'static str,
    /// What it does, in one line.
    pub doc: &'static str,
    /// What the cluster must be able to do, beside what the fault's `link` needs.
    pub needs: Option<Capability>,
    /// The fields of a [`Fault`] that it understands, beside `target` and `weight`.
    pub takes: &'static [Field],
    /// What is wrong with such a fault, if anything.
    pub mistake: fn(&Fault) -> Option<String>,
    /// Whether a node that this is done to may be unable to take part in a majority.
    pub takes_down: bool,
    /// Whether synced bytes are lost.
    pub damages: bool,
    /// How it is done.
    pub method: &'static dyn Method,
}

/// A field of a [`Fault`] that some kinds do not understand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub(crate) enum Field {
    Shape,
    Cut,
    Groups,
    Reset,
    Link,
    Peers,
    Clock,
    Disk,
    Limit,
}

impl Field {
    /// Its key in a plan.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Field::Shape => "shape",
            Field::Cut => "cut",
            Field::Groups => "groups",
            Field::Reset => "reset",
            Field::Link => "link",
            Field::Peers => "peers",
            Field::Clock => "clock",
            Field::Disk => "disk",
            Field::Limit => "limit",
        }
    }
}

/// What a fault lacks, by an example.
pub(crate) fn lacks(fault: &Fault, ok: bool, example: &str) -> Option<String> {
    (!ok).then(|| format!("`{}` needs {example}", fault.fault))
}

/// How faults of some kinds are done, seen and undone. In the order in which they are called:
#[async_trait]
pub(crate) trait Method<F: Planned = Fault>: Sync {
    /// Whether a node that this is done to may be unable to take part in a majority.
    fn takes_down(&self, fault: &F) -> bool {
        fault.built_in().is_some_and(|fault| fault.fault.kind().takes_down)
    }

    /// What of a node the fault takes hold of.
    fn resource(&self) -> Resource {
        Resource::Node
    }

    fn is_maintenance(&self, _fault: &F) -> bool {
        false
    }

    /// Takes hold of what is wanted, or says why nothing is done.
    ///
    /// `leader` is the node that leads, if the fault is about that.
    fn choose(
        &self,
        nemesis: &Nemesis,
        step: &Step<F>,
        _leader: Option<&NodeName>,
        wanted: Vec<NodeName>,
        run: &mut Running,
    ) -> Result<(), String> {
        nemesis.take_hold(step.id, self.resource(), self.takes_down(&step.fault), wanted, run)
    }

    /// Does it.
    async fn inject(&self, nemesis: &Nemesis, step: &Step<F>, run: &mut Running) -> Result<(), ClusterError>;

    /// Looks at what can be seen as soon as the fault is in force.
    async fn observe_early(&self, _nemesis: &Nemesis, _step: &Step<F>, _run: &mut Running, _until: u64) {}

    /// Returns when the interval is over or the run is stopped.
    async fn last(
        &self,
        nemesis: &Nemesis,
        _step: &Step<F>,
        _run: &mut Running,
        until: u64,
        stop: &CancellationToken,
    ) {
        nemesis.wait(until, stop).await;
    }

    /// Looks at what can be seen only after the fault has been in force for a while.
    async fn observe_late(&self, _nemesis: &Nemesis, _step: &Step<F>, _run: &mut Running) {}

    /// Undoes it.
    async fn heal(&self, nemesis: &Nemesis, step: &Step<F>, run: &mut Running) -> Result<(), ClusterError>;

    /// `Ok` when there is nothing more to wait for, otherwise what is missing. Asked again and
    /// again.
    async fn healed(&self, nemesis: &Nemesis, _step: &Step<F>, run: &mut Running) -> Result<Effect, String> {
        nemesis.answers_again(run).await
    }
}
