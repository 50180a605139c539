//! Puts the nodes that exited into the record of a run: as crashes, as doubts, or not at all.

use super::{Tenancy, Trial};
use crate::{
    runner::{
        crashes::{Context, ExitWatch, Meaning, explains_exit},
        doubt::{Cause, Doubt, Outage},
        excuses::AFTERMATH,
        explanations::{Evidence, HarmlessLines},
        notes::Notes,
        record::Record,
    },
    scenario::recovery::NodeAnomaly,
    time,
    warning::Warning,
};
use hosts::{Exit, TestedCluster};
use nemesis::{AnyKind, NodeName, NodeState, Receipt};
use std::{collections::BTreeMap, ops::Range, time::Duration};

/// The nodes whose exits need no further explanation.
#[derive(Default)]
pub(super) struct Classified {
    /// They are reported as crashed, or exited on purpose and were started again.
    accounted: Vec<NodeName>,
    /// They crashed, which the test ignores.
    ignored: Vec<NodeName>,
    /// How many exits there were.
    pub(super) count: usize,
}

/// Returns once a node has crashed and has stayed down for a while. The run is invalid then, and the final reads
/// through that node would only use up their bounds.
pub(super) async fn lasting_crash(trial: &Trial, watch: &ExitWatch, faults: &[Receipt<AnyKind>]) {
    /// The time that the other nodes get for their final reads, which may show a loss too.
    const GRACE: Duration = Duration::from_secs(3);
    let test = &trial.plan.scenario;
    while test.reports(NodeAnomaly::Crashed) && !trial.defendant.is_simulated() {
        let (excuses, harmless) = (trial.excuses(), trial.notes.lock().harmless_lines.clone());
        let context = Context { excuses: &excuses, faults, allowed: &test.logs.ignore, harmless: &harmless };
        let mut crashes = watch.all();
        crashes.retain(|(at_ns, exit)| {
            !exit.is_restarted && matches!(context.meaning(*at_ns, exit.into()), Meaning::Crash(_))
        });
        time::sleep(if crashes.is_empty() { GRACE / 6 } else { GRACE }).await;
        for (_, exit) in crashes {
            if matches!(trial.defendant.state(&exit.node).await, NodeState::Dead(_)) {
                return;
            }
        }
    }
    std::future::pending().await
}

/// Decides what each exit means.
pub(super) fn classify(trial: &Trial, watch: &ExitWatch, record: &mut Record) -> Classified {
    let (test, faults) = (&trial.plan.scenario, record.all_faults());
    let excuses = trial.excuses();
    let harmless = &trial.notes.lock().harmless_lines.clone();
    let context = Context { excuses: &excuses, faults: &faults, allowed: &test.logs.ignore, harmless };
    trial.notes.lock().healed_at = faults.iter().map(|fault| watch.zero() + fault.end_ns).max();
    let (exits, mut unclear, mut ignored) = (watch.all(), Vec::new(), Vec::new());
    let mut failed_returns = BTreeMap::new();
    let mut by_policy = BTreeMap::<&NodeName, Vec<&Exit>>::new();
    // Nodes wait for each other during set-up, and when one of them has exited because of that or of a fault.
    // A reused cluster has no set-up, but may still feel the last fault of the run before.
    let is_new = trial.tenancy != Tenancy::Later;
    let settled_ns = match is_new {
        true => record.load_start_ns + 1,
        false => trial.earlier.healed_at.map_or(0, |at| (at + AFTERMATH).saturating_sub(watch.zero())),
    };
    let (fault_times, traffic) = (watch.fault_times(), trial.notes.lock().traffic.clone());
    // The times at which a node was away because it had exited.
    let (mut outages, mut last_exits) = (Vec::<(&NodeName, Range<u64>)>::new(), BTreeMap::new());
    for (at_ns, exit) in &exits {
        let Exit { node, is_excused, .. } = exit;
        let previous = last_exits.insert(node, *at_ns).unwrap_or(0);
        let index = test.client_nodes().into_iter().position(|at| trial.plan.nodes[at] == *node);
        let explains = |away| {
            explains_exit(away, *at_ns, previous, |since| traffic.as_ref()?.first_success(index?, since))
        };
        let has_finished = exit.ending == hosts::Ending::Code(0);
        let is_restarted = exit.is_restarted && exit.ending.is_own_code();
        let is_disturbed = *at_ns < settled_ns || fault_times.iter().any(explains);
        let follows_other = || outages.iter().any(|(other, away)| *other != node && explains(away));
        // What a node does at the starts that fail is part of that finding.
        let is_at_start = record
            .failed_restarts
            .iter()
            .any(|failed| failed.node == *node && failed.crash.start_ns <= *at_ns);
        if excuses.is_refusal(exit, *at_ns, &faults) {
            trial.notes.lock().refusals.push(exit.clone());
        }
        match context.meaning(*at_ns, exit.into()) {
            Meaning::Deliberate => record.deliberate_exits.push(exit.clone()),
            _ if is_at_start || record.crashes.iter().any(|crash| crash.node == *node) => {}
            // Many programs panic if their database is not there yet, and rely on their restart policy.
            Meaning::Crash(_) if is_new && *at_ns == 0 && is_restarted => {
                by_policy.entry(node).or_default().push(exit);
                record.deliberate_exits.push(exit.clone());
            }
            Meaning::Crash(crash) if test.reports(NodeAnomaly::Crashed) => record.crashes.push(crash),
            Meaning::Crash(_) => ignored.extend((!is_excused).then(|| node.clone())),
            Meaning::Unclear if *is_excused && context.is_failed_return(*at_ns, exit) => {
                let (how, log) = (&exit.how, hosts::quote_log(&exit.excerpt));
                let message = format!("{node} exited ({how}) after a wipe or a change of members{log}");
                failed_returns.entry(node).or_insert(message);
            }
            Meaning::Unclear if is_restarted && (has_finished || is_disturbed || follows_other()) => {
                by_policy.entry(node).or_default().push(exit);
                // An exit that only another exit excuses must not excuse the next, or a crash loop would excuse itself.
                if !has_finished && is_disturbed {
                    outages.push((node, *at_ns..at_ns + AFTERMATH / 2));
                }
            }
            Meaning::Unclear => unclear.extend((!is_excused).then_some(node)),
        }
    }
    for (node, message) in failed_returns {
        unclear.push(node);
        trial.doubt(Doubt::of_outage(Cause::System, Outage::Exit(node.clone()), message));
    }
    if trial.plan.faults.reads_messages() {
        let nodes = BTreeMap::from_iter(record.deliberate_exits.iter().map(|exit| (&exit.node, &exit.how)));
        let warning = |(node, how)| format!("{node} exited ({how}) after a fault, and was started again");
        nodes.into_iter().map(warning).for_each(|it| trial.warn(Warning::information(it)));
    }
    for (node, all) in &by_policy {
        let times = if all.len() == 1 { "once".to_owned() } else { format!("{} times", all.len()) };
        let how = &all[0].how;
        trial.warn(Warning::information(format!(
            "{node} exited {times} ({how}), and was restarted as its policy says"
        )));
    }
    for (node, signal) in trial.defendant.take_shutdown_crashes() {
        let what = format!("{node} died of {signal} when it was asked to shut down");
        match test.reports(NodeAnomaly::Crashed) && excuses.are_tolerated(&faults) {
            true => trial.doubt(Doubt::of_outage(Cause::System, Outage::Shutdown, what)),
            false => trial.warn(Warning::information(what)),
        }
    }
    let restarted = record.deliberate_exits.iter().map(|it| &it.node).chain(by_policy.into_keys());
    let restarted = restarted.filter(|_| !record.lost_progress);
    let restarted = restarted.filter(|node| !unclear.contains(node) && !ignored.contains(node));
    let accounted = record.crashes.iter().map(|it| &it.node).chain(restarted).cloned().collect();
    ignored.retain(|node| !unclear.contains(&node));
    Classified { accounted, ignored, count: exits.len() }
}

/// Waits until the nodes that were restarted by their policies stay up. A crash loop is no recovery.
pub(super) async fn await_stability(trial: &Trial, watch: &ExitWatch) -> Option<Doubt> {
    let deadline = time::now() + trial.plan.scenario.bounds.heal.ns();
    loop {
        let (Exit { node, how, excerpt, .. }, probation) = watch.recent_failure()?;
        if time::now() >= deadline + probation {
            let message =
                format!("{node} keeps exiting ({how}) and being restarted{}", hosts::quote_log(&excerpt));
            return Some(Doubt::of_outage(Cause::System, Outage::Exit(node), message));
        }
        time::sleep(Duration::from_millis(200)).await;
    }
}

/// The first unexpected exit of a node, if it has one.
pub(super) fn doubt_about(
    cluster: &dyn TestedCluster,
    node: &NodeName,
    harmless: &HarmlessLines,
) -> Option<Doubt> {
    let death = cluster.death_of(node)?;
    let exit = cluster.exits(0).into_iter().find(|exit| exit.node == *node && !exit.is_excused);
    // A node that is gone without an exit was replaced from outside, as a pod is that has been evicted.
    let cause = exit.map_or(Cause::Machine, |exit| {
        Evidence::of(&exit).explanation(harmless).map_or(Cause::System, |it| it.cause)
    });
    Some(Doubt::of_outage(cause, Outage::Exit(node.clone()), death))
}

/// Makes one doubt of the unexpected exits of each node, unless they are accounted for.
pub(super) async fn note_doubts(trial: &Trial, classified: &Classified, record: &mut Record) {
    let (cluster, mut others) = (&*trial.defendant, trial.defendant.deaths().await);
    let Notes { doubts, harmless_lines, .. } = &mut *trial.notes.lock();
    for node in cluster.uncut().iter().map(|node| &node.name) {
        let Some(death) = doubt_about(cluster, node, harmless_lines) else { continue };
        others.retain(|other| *other != death.message);
        let is_same = |doubt: &Doubt| doubt.outage == death.outage;
        if classified.accounted.contains(node) || record.failed_restarts.iter().any(|it| it.node == *node) {
            doubts.retain(|doubt| !is_same(doubt));
            continue;
        }
        match doubts.iter_mut().find(|doubt| is_same(doubt)) {
            Some(known) => known.cause = death.cause,
            None => doubts.push(death.clone()),
        }
        if classified.ignored.contains(node) {
            doubts.iter_mut().filter(|doubt| is_same(doubt)).for_each(|doubt| doubt.outage = None);
        }
    }
    doubts.extend(others.into_iter().map(|death| Doubt::of_outage(Cause::Machine, Outage::Down, death)));
    if !trial.plan.scenario.reports(NodeAnomaly::DoesNotRestart) {
        doubts.extend(record.failed_restarts.drain(..).map(|failed| {
            let (node, exit, log) = (failed.node, failed.exit, hosts::quote_log(&failed.log));
            Doubt::new(
                Cause::System,
                format!("{node} does not restart ({exit}), which the test ignores{log}"),
            )
        }));
    }
}
