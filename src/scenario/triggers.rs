//! What a test's triggers ask of its cluster.

use super::{Environment, logs::LogsSection};
use nemesis::{AnyFault, Plan, Trigger};

/// The first log pattern of a plan that is not a regular expression.
pub(super) fn mistake(plan: &Plan<AnyFault>) -> Option<String> {
    let patterns = plan.triggers().filter_map(|trigger| match trigger {
        Trigger::Log { log } => Some(log.clone()),
        _ => None,
    });
    LogsSection { patterns: patterns.collect(), ignore: vec![] }
        .mistake()
        .map(|why| format!("in `when`: {why}"))
}

/// Why no machine can serve a trigger for this kind of cluster, if so.
pub(crate) fn unsupported(trigger: &Trigger, on: Environment) -> Option<&'static str> {
    match (on, trigger) {
        (Environment::Process | Environment::Netns, _)
        | (Environment::Docker | Environment::Ssh | Environment::Kubernetes, Trigger::LeaderChange) => None,
        (Environment::Sim, _) => Some("triggers cannot be simulated: use `run --on process`"),
        (_, Trigger::Log { .. }) => Some(
            "the logs of containers, pods and ssh hosts are not read during a run: use `--on process` or `netns`",
        ),
        _ => Some(
            "file system calls are trapped only for processes that the tester starts on its own machine: use \
             `--on process` or `netns`",
        ),
    }
}
