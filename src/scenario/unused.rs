//! Keys that would have no effect in their test. They are refused, since a pass would suggest that
//! they had been applied. A key at its default value asks for nothing and is accepted.

use super::{Environment, Test, claims, recovery::NodeAnomaly, system::Data};
use checkers::ReadMode;

/// The first key without effect among those that the user has `set`, with the reason.
pub(super) fn key(s: &Test, set: &dyn Fn(&str) -> bool) -> Option<String> {
    let usual = Test::default();
    let (w, on, load) = (&s.workload, s.cluster.on, &s.load);
    let declared = s.own_operations().is_some();
    let is = |names: &[&str]| !declared && names.contains(&w.name.as_str());
    let one_key = is(&["broadcast", "g-set", "pn-counter", "g-counter", "unique-ids", "echo"]);
    let keeps_keys = one_key || is(&["bank", "long-fork", "convergence"]);
    let fixed_mix = is(&["queue", "lock", "unique-ids", "long-fork", "echo"]);
    // A user's workload is given all of these keys, and refuses those that it does not use.
    let registers = is(&["register", "convergence"]) || !s.has_built_in_workload();
    let reads = registers || is(&["set", "counter", "broadcast", "g-set", "pn-counter", "g-counter"]);
    let mode = w.read_mode != ReadMode::Default;
    let running = s.profile().data == Data::Persistent && s.system.inspect().ports().is_empty();
    let not_started = running || on == Environment::Sim;
    let short_attempts =
        load.attempt_timeout < load.op_timeout && load.attempt_timeout != usual.load.attempt_timeout;
    let compose = s.cluster.compose.is_some();

    let workload = &*format!("the workload `{}` does not use it", w.name);
    let no_nodes = if running { "the nodes of `at` already run" } else { "the cluster is simulated" };
    let closed_loop = "a `rate` of 0 is a closed loop, without scheduled arrivals";
    let by_compose = "the compose file starts the nodes";
    let keys = [
        (
            "workload.mix",
            declared && w.mix != usual.workload.mix,
            "each of `operations` has its own `weight`",
        ),
        ("workload.keys", one_key && ![1, usual.workload.keys].contains(&w.keys), workload),
        ("workload.ops-per-key", keeps_keys && w.ops_per_key != usual.workload.ops_per_key, workload),
        ("workload.mix.read", fixed_mix && w.mix.read != usual.workload.mix.read, workload),
        ("workload.mix.write", fixed_mix && w.mix.write != usual.workload.mix.write, workload),
        ("workload.mix.cas", !registers && ![0, usual.workload.mix.cas].contains(&w.mix.cas), workload),
        ("workload.mix.delete", !registers && w.mix.delete > 0, workload),
        ("workload.read-mode", mode && (!reads || declared), workload),
        (
            "bounds.stand-still",
            !s.samples_replicas() && s.bounds.stand_still != usual.bounds.stand_still,
            workload,
        ),
        (
            "bounds.settle",
            !(s.profile().has_settled_probes || s.is_eventual() || s.check_command().is_some()),
            "there are no `settled` probes, no eventual claim and no checker program",
        ),
        (
            "bounds.fixed",
            !s.bounds.fixed.is_empty() && s.cluster.on != super::Environment::Kubernetes,
            "only Kubernetes extends bounds",
        ),
        ("load.pace", load.rate == 0.0 && load.pace != usual.load.pace, closed_loop),
        ("load.max-wait", load.rate == 0.0 && load.max_wait != usual.load.max_wait, closed_loop),
        (
            "load.attempt-timeout",
            load.retries == 0 && short_attempts,
            "without `retries` the only attempt takes `op-timeout`",
        ),
        (
            "load.attempt-timeout",
            short_attempts && !s.system.definition().deduplicates(),
            "this system does not deduplicate requests, so one that timed out cannot be retried",
        ),
        (
            "online",
            s.online && !claims::is_checked_online(s),
            "only linearizability can be checked during a run",
        ),
        (
            "drawn-plan",
            s.context.drawn_plan.is_some() && !set("nemesis"),
            "it describes the file's `nemesis`, and there is none",
        ),
        ("logs", not_started && !s.logs.is_default(), no_nodes),
        ("ignore", not_started && !s.ignore.is_empty(), no_nodes),
        (
            "ignore",
            s.has_existing_nodes() && s.ignore.contains(&NodeAnomaly::DoesNotRecover),
            "`does-not-recover` is not checked on nodes that exist already",
        ),
        ("cluster.on", running && on != Environment::Process, no_nodes),
        ("cluster.base-port", not_started && s.cluster.base_port.is_some(), no_nodes),
        (
            "cluster.ports",
            matches!(on, Environment::Process | Environment::Sim) && !s.cluster.ports.is_empty(),
            "nodes share one address here; use `base-port`",
        ),
        (
            "cluster.base-port",
            s.is_attached() && s.cluster.base_port.is_some(),
            "the pods have their ports; use `ports`",
        ),
        (
            "bounds.copy-mb",
            !compose && s.bounds.copy_mb.is_some(),
            "only the mounts of a compose file are copied",
        ),
        ("cluster.image", compose && s.cluster.image.is_some(), by_compose),
    ];
    let unused = keys.into_iter().filter_map(|(key, unused, why)| unused.then_some((key, why)));
    let (key, why) = unused.chain(s.system.definition().unused_keys(s)).find(|(key, _)| set(key))?;
    Some(match key.rsplit_once('.') {
        Some((section, key)) => format!("`{key}` in `{section}` would have no effect: {why}"),
        None => format!("`{key}` would have no effect: {why}"),
    })
}
