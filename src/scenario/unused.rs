//! Keys that would have no effect in their test. They are refused, since a pass would suggest that
//! they had been applied. A key at its default value asks for nothing and is accepted.

use super::{ANY, On, Protocol, Scenario, TestFile, claims};
use checkers::ReadMode;

/// The first key without effect among those that the user has `set`, with the reason.
pub(super) fn key(s: &Scenario, set: &dyn Fn(&str) -> bool) -> Option<String> {
    let usual = Scenario::default();
    let (w, on, load) = (&s.workload, s.cluster.on, &s.load);
    let is = |names: &[&str]| names.contains(&w.name.as_str());
    let one_key = is(&["broadcast", "g-set", "pn-counter", "g-counter", "unique-ids", "echo"]);
    let keeps_keys = one_key || is(&["bank", "long-fork", "convergence"]);
    let fixed_mix = is(&["queue", "lock", "unique-ids", "long-fork", "echo"]);
    let registers = is(&["register", "convergence"]);
    let reads = registers || is(&["set", "counter", "broadcast", "g-set", "pn-counter", "g-counter"]);
    let mode = w.read_mode != ReadMode::Default;
    let declared = s.system.declared.as_deref();
    let running = declared.is_some_and(|declared| !declared.addresses().is_empty());
    let not_started = running || on == On::Sim;
    let compose = s.cluster.compose.is_some();
    let unknown_port = declared.is_some_and(|d| s.cluster.ports.keys().any(|port| !d.has_port(port)));

    let workload = &*format!("the workload `{}` does not use it", w.name);
    let no_nodes = if running { "the nodes of `at` already run" } else { "the cluster is simulated" };
    let closed_loop = "a `rate` of 0 is a closed loop, without scheduled arrivals";
    let by_compose = "the compose file starts the nodes";
    let keys = [
        ("workload.keys", one_key && ![1, usual.workload.keys].contains(&w.keys), workload),
        ("workload.ops-per-key", keeps_keys && w.ops_per_key != usual.workload.ops_per_key, workload),
        ("workload.mix.read", fixed_mix && w.mix.read != usual.workload.mix.read, workload),
        ("workload.mix.write", fixed_mix && w.mix.write != usual.workload.mix.write, workload),
        ("workload.mix.cas", !registers && ![0, usual.workload.mix.cas].contains(&w.mix.cas), workload),
        ("workload.mix.delete", !registers && w.mix.delete > 0, workload),
        ("workload.read-mode", mode && !reads, workload),
        (
            "workload.read-mode",
            mode && declared.is_some_and(|d| !d.passes_mode(w.read_mode)),
            "this system's reads do not use that `mode`",
        ),
        (
            "bounds.stand-still",
            !w.samples_replicas() && s.bounds.stand_still != usual.bounds.stand_still,
            workload,
        ),
        ("load.pace", load.rate == 0.0 && load.pace != usual.load.pace, closed_loop),
        ("load.max-wait", load.rate == 0.0 && load.max_wait != usual.load.max_wait, closed_loop),
        (
            "load.attempt-timeout",
            load.retries == 0
                && load.attempt_timeout < load.op_timeout
                && load.attempt_timeout != usual.load.attempt_timeout,
            "without `retries` the only attempt takes `op-timeout`",
        ),
        (
            "online",
            s.online && !claims::is_checked_online(s),
            "only linearizability can be checked during a run",
        ),
        (
            "objectives.messages-per-operation",
            s.system.name != "maelstrom" && (declared.is_some() || !s.system.is_foreign()),
            "only the messages of Maelstrom nodes are counted",
        ),
        ("logs", not_started && !s.logs.is_default(), no_nodes),
        ("cluster.on", running && on != On::Process, no_nodes),
        ("cluster.base-port", not_started && s.cluster.base_port.is_some(), no_nodes),
        (
            "cluster.ports",
            matches!(on, On::Process | On::Sim) && !s.cluster.ports.is_empty(),
            "nodes share one address here; use `base-port`",
        ),
        ("cluster.ports", unknown_port, "it names a port that is not in the system's `ports`"),
        ("cluster.image", compose && s.cluster.image.is_some(), by_compose),
        (
            "system.path",
            on == On::Docker && declared.is_some_and(|d| d.path.is_some()),
            "containers run the programs of their image",
        ),
        ("system.bug", compose && s.system.bug.is_some(), by_compose),
        (
            "system.bug",
            bug_is_dormant(s),
            "it is in code that this cluster does not run; `--bug` alone picks a test that reveals it",
        ),
        ("system.fsync", compose && s.system.fsync != usual.system.fsync, by_compose),
        (
            "system.copies",
            s.system.copies.is_some_and(|copies| copies > s.cluster.nodes),
            "there are fewer nodes than that",
        ),
    ];
    let (key, _, why) = keys.into_iter().find(|(key, unused, _)| *unused && set(key))?;
    Some(match key.rsplit_once('.') {
        Some((section, key)) => format!("`{key}` in `{section}` would have no effect: {why}"),
        None => format!("`{key}` would have no effect: {why}"),
    })
}

/// Whether the planted bug belongs to another protocol, or to `groups` in a cluster without them.
fn bug_is_dormant(s: &Scenario) -> bool {
    let Some(test) = s.system.test_of_bug().and_then(|test| TestFile::load(test).ok()) else { return false };
    let home = test.scenario.system;
    let runs = match home.protocol {
        // The other consensus protocols share much of this code.
        Protocol::MultiPaxos | Protocol::BasicPaxos => s.system.protocol.decides(),
        // Each seed of a drawn test has a protocol of its own.
        protocol => protocol == s.system.protocol || s.name == ANY,
    };
    !runs || home.groups.is_some() && s.system.groups.is_none()
}
