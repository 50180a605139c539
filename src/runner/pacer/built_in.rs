//! Carries out a built-in plan on real nodes, at the times that its [`Timetable`] decides.

use super::{POLL, Pacer, timetable::Timetable};
use crate::{
    runner::service::{Access, Duty},
    scenario::{
        faults::applicable::is_between_nodes,
        plan::adaptation::{Adaptation, Adapted},
    },
    sort::CompactSort,
    time,
};
use futures_util::{StreamExt, stream::FuturesUnordered};
use hosts::TestedCluster;
use nemesis::{AnyFault, AnyKind, Effect, FaultKind, NodeName, Planned, Receipt, Step, inject::all_links};
use std::time::Duration;

impl Pacer {
    pub(in crate::runner) async fn run_built_in(
        self,
        adaptation: &Adaptation,
        cluster: &dyn TestedCluster,
    ) -> (Vec<Receipt<AnyKind>>, Adapted) {
        let (start, _) = self.shared.arrivals.window();
        let mut table = Timetable::new(&self.plan, adaptation.may_extend, self.set_up_ns);
        let (mut open, mut receipts, mut duties) = (FuturesUnordered::new(), Vec::new(), None);
        let links = all_links(&self.plan.nodes);
        let has_no_links = || {
            adaptation.may_omit_partitions
                && links.iter().all(|link| cluster.is_idle(link) && !cluster.leaks_udp(link))
        };
        let is_useless = |step: &Step<AnyFault>| {
            step.fault.kind() == FaultKind::Partition && is_between_nodes(&step.fault) && has_no_links()
        };
        self.nemesis.probe_calm_links(&self.plan.schedule.steps).await;
        while !self.stop.is_cancelled() && !table.is_done(self.now() - start) {
            while let Some(step) = table.next(self.now() - start, is_useless) {
                let before = || self.shared.service.lock().duties(self.shared.voters, u64::MAX);
                let awaited = Some(duties.get_or_insert_with(before).clone()).filter(|_| table.awaits(&step));
                open.push(self.carry_out(step, awaited, cluster));
            }
            self.shared.arrivals.extend(start + table.end());
            let due = table.next_due().and_then(|due| (start + due).checked_sub(self.now()));
            let pause = due.filter(|ns| *ns > 0).map_or(POLL, |ns| POLL.min(Duration::from_nanos(ns)));
            tokio::select! {
                biased;
                Some((id, receipt, serves)) = open.next() => {
                    table.note_end(self.now() - start, id, receipt.as_ref(), serves);
                    receipts.extend(receipt);
                }
                () = time::sleep(pause) => {}
            }
        }
        while let Some((_, receipt, _)) = open.next().await {
            receipts.extend(receipt);
        }
        receipts.compact_sort_by_key(|receipt| receipt.step);
        if has_no_links() {
            // A node may connect to another only late in the load.
            self.stop.cancelled().await;
        }
        (receipts, Adapted { has_no_links: has_no_links(), ..table.finish() })
    }

    /// Injects and heals a step. With `duties`, it also waits for the step's nodes, and says whether they serve.
    async fn carry_out(
        &self,
        step: Step<AnyFault>,
        duties: Option<Vec<Duty>>,
        cluster: &dyn TestedCluster,
    ) -> (usize, Option<Receipt<AnyKind>>, bool) {
        let (id, (start, _)) = (step.id, self.shared.arrivals.window());
        let mut receipt = self.nemesis.run_step(step, start, self.stop.clone()).await;
        let serves = match (&mut receipt, duties) {
            (Some(receipt), Some(duties)) => self.await_service(receipt, &duties, cluster).await,
            _ => true,
        };
        (id, receipt, serves)
    }

    /// Whether the nodes of a healed fault have come to be ready, and to serve clients.
    async fn await_service(
        &self,
        receipt: &mut Receipt<AnyKind>,
        duties: &[Duty],
        cluster: &dyn TestedCluster,
    ) -> bool {
        let test = &self.plan.scenario;
        let deadline = receipt.end_ns + test.bounds.heal.ns().max(2 * self.set_up_ns);
        if receipt.unhealed {
            return false;
        }
        if !receipt.healed.seen && !receipt.targets.is_empty() {
            for node in receipt.targets.iter().map(|node| NodeName::from(node.as_str())) {
                while !cluster.answers(&node).await {
                    if self.is_over() || self.now() >= deadline {
                        return false;
                    }
                    time::sleep(5 * POLL).await;
                }
            }
            receipt.healed = Effect::seen("answers again");
        }
        // A node need not serve itself if only some did before the faults, or if it may have no client.
        let seat = |node: &String| {
            let at = self.shared.members.iter().position(|member| *member.name == **node);
            at.filter(|at| test.can_be_paced() && duties.iter().any(|duty| duty.1 == Some(*at)))
        };
        let seats = Vec::from_iter(receipt.targets.iter().map(seat));
        let serve = || {
            let service = self.shared.service.lock();
            let last = |seat| service.last((Access::Read, seat)).max(service.last((Access::Write, seat)));
            seats.iter().all(|seat| last(*seat) >= receipt.end_ns)
        };
        if !self.until(deadline, serve).await {
            return false;
        }
        // A node may serve reads long before it takes writes.
        let is_up = self.now();
        self.until(deadline, || self.shared.service.lock().answers(duties, receipt.end_ns, is_up)).await
    }
}
