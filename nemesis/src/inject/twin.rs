//! One node that runs twice under one identity (Twins, arXiv 2004.10617): a disk that was cloned,
//! or a machine that was started from an old image beside itself.
//!
//! ```text
//! n2 n3 ── n1      n1 (a copy) ── n4 n5        the halves do not reach each other
//! ```
//! Each half may take itself for a majority. Only protocols that survive liars claim to survive
//! that.

use super::{Nemesis, Running};
use crate::{
    cluster::{Capability, ClusterError, Cut, Link, LinkShape, LinkStats, NodeName},
    kind::{Kind, Method},
    schedule::Step,
};
use async_trait::async_trait;
use rand::seq::SliceRandom;
use sorted::Set;

pub(crate) const TWIN: Kind = Kind {
    name: "twin",
    doc: "run two instances of the target, each connected to half of the others; for Byzantine fault tolerance",
    needs: Some(Capability::Twin),
    takes: &[],
    mistake: |_| None,
    takes_down: false,
    damages: false,
    method: &Twins,
};

struct Twins;

/// The others in two halves: those that reach the node, and those that reach its copy.
fn halves(nemesis: &Nemesis, step: &Step, node: &NodeName) -> (Vec<NodeName>, Vec<NodeName>) {
    let mut others: Vec<NodeName> = nemesis.voters.iter().filter(|other| *other != node).cloned().collect();
    others.shuffle(&mut step.rng());
    let theirs = others.split_off(others.len() / 2);
    (others, theirs)
}

fn between(some: &[NodeName], others: &[NodeName]) -> Set<Link> {
    let both = |a: &NodeName, b: &NodeName| [Link::new(a, b), Link::new(b, a)];
    some.iter().flat_map(|a| others.iter().flat_map(move |b| both(a, b))).collect()
}

#[async_trait]
impl Method for Twins {
    async fn inject(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        run.targets.truncate(1);
        for node in &run.targets {
            let (ours, theirs) = halves(nemesis, step, node);
            run.links = between(&ours, &theirs);
            let cut = LinkShape { cut: Cut::Hold, ..LinkShape::default() };
            nemesis.cluster.twin(node, &theirs).await?;
            run.before = nemesis.stats(&between(std::slice::from_ref(node), &theirs)).await;
            nemesis.force(step, &run.links, cut).await?;
        }
        Ok(())
    }

    async fn observe_late(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) {
        let (mut seen, mut missing) = (Vec::new(), Vec::new());
        for node in &run.targets {
            let theirs = halves(nemesis, step, node).1.join(" ");
            let links = run.before.keys().cloned().collect();
            let sum = |all: Vec<LinkStats>| all.iter().map(|stats| stats.delivered_bytes).sum::<u64>();
            let after = sum(nemesis.stats(&links).await.into_values().collect());
            match after - sum(run.before.values().copied().collect()) {
                0 => missing.push(format!("the copy of {node} and {theirs} have exchanged nothing")),
                bytes => seen.push(format!("{node} ran twice, its copy with {theirs} ({bytes} B)")),
            }
        }
        run.conclude(seen, missing);
    }

    async fn heal(&self, nemesis: &Nemesis, step: &Step, run: &mut Running) -> Result<(), ClusterError> {
        for node in &run.targets {
            nemesis.cluster.end_twin(node).await?;
            // To those that have met the copy, the node is one that was restarted since.
            nemesis.cluster.kill(node).await?;
            nemesis.cluster.start(node).await?;
        }
        nemesis.release_links(step, &run.links).await
    }
}
