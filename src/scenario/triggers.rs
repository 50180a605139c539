//! What a test's triggers ask of its cluster.

use super::{Environment, Test, logs::LogsSection, system::RunContext};
use crate::diagnostic::did_you_mean;
use nemesis::{AnyFault, AnyKind, Ending, IoError, MessageKind, Plan, Planned, Trigger};
use std::collections::BTreeSet;

/// The first trigger of a plan that does not suit the test.
pub(super) fn mistake(test: &Test, plan: &Plan<AnyFault>) -> Option<String> {
    log_mistake(plan).or_else(|| plan.faults().find_map(|fault| message_mistake(test, fault)))
}

fn message_mistake(test: &Test, fault: &AnyFault) -> Option<String> {
    let kind = fault.kind();
    let is_users = || test.faults(&RunContext::default()).is_ok_and(|known| known.get(kind.name()).is_some());
    if matches!(fault.untriggered(), AnyFault::Custom(_))
        && IoError::named(kind.name()).is_some()
        && !is_users()
    {
        return Some(format!(
            "`{kind}` makes one call fail: name that in `when`, or use `explore --phases io-errors`"
        ));
    }
    match (MessageKind::named(kind.name()), fault.reads_messages()) {
        (Some(_), false) if !is_users() => {
            return Some(format!(
                "`{kind}` needs a message: add `when: {{request: NAME}}` or `when: message-point`"
            ));
        }
        (Some(_), true) if is_users() => {
            return Some(format!("with a message in `when`, `{kind}` is a built-in fault: rename your own"));
        }
        (_, true) if test.node_names().len() < 2 => {
            return Some("`when` names a message between nodes, but there is only one node".to_owned());
        }
        _ => {}
    }
    if let AnyFault::Message(drop) = fault.untriggered()
        && let Some(Ending::Status(status)) = drop.ending()
        && test.system.definition().error_statuses().would_mislead(drop.fault.side(), status)
    {
        return Some(format!("`{kind}` cannot send {status}: {MISLEADING}"));
    }
    let Trigger::Message(pattern) = fault.trigger()? else { return None };
    let mut known: Vec<String> =
        test.roles().into_iter().filter(|role| role.nodes > 1).map(|role| role.name).collect();
    known.extend(test.node_names());
    let known: Vec<&str> = known.iter().map(String::as_str).collect();
    let name =
        [&pattern.from, &pattern.to].into_iter().flatten().find(|name| !known.contains(&name.as_str()))?;
    let hint = did_you_mean(name, &known);
    Some(format!("in `when`: there is no role or node `{name}`{hint} (available: {})", known.join(", ")))
}

/// Why a status is not sent.
pub(crate) const MISLEADING: &str =
    "the test's `fail` or `ok` takes such a status for the outcome of an operation";

/// The endings of a kind of fault that `with: any` leaves out for that reason, in words.
pub(crate) fn withheld_statuses(test: &Test, kind: &AnyKind) -> Option<String> {
    let side = MessageKind::named(kind.name()).filter(|kind| kind.drops())?.side();
    let all =
        Vec::from_iter(test.system.definition().error_statuses().withheld(side).iter().map(u16::to_string));
    (!all.is_empty()).then(|| format!("{kind} with {}", all.join(" or ")))
}

/// Says so if the test's plan would have tried those.
pub(crate) fn status_warnings(test: &Test) -> BTreeSet<String> {
    let plan = test.plan().unwrap_or_else(|_| Plan::empty());
    let chooses =
        |fault: &&AnyFault| matches!(fault.untriggered(), AnyFault::Message(it) if it.ending().is_none());
    let withheld = plan.faults().filter(chooses).filter_map(|fault| withheld_statuses(test, &fault.kind()));
    withheld.map(|what| format!("{what} is not tried: {MISLEADING}")).collect()
}

/// The first log pattern of a plan that is not a regular expression.
fn log_mistake(plan: &Plan<AnyFault>) -> Option<String> {
    let patterns = plan.triggers().filter_map(|trigger| match trigger {
        Trigger::Log { log } => Some(log.clone()),
        _ => None,
    });
    LogsSection { patterns: patterns.collect(), ignore: vec![] }
        .mistake()
        .map(|why| format!("in `when`: {why}"))
}

/// Why no machine can serve a trigger for this kind of cluster, if so.
pub(crate) fn unsupported(trigger: &Trigger, on: Environment, has_compose: bool) -> Option<&'static str> {
    match (on, trigger) {
        (Environment::Docker, _) if has_compose && trigger.reads_messages() => None,
        (Environment::Netns | Environment::Docker | Environment::Ssh | Environment::Kubernetes, _)
            if trigger.reads_messages() =>
        {
            Some("messages are read only by the link proxies of `--on process` and of Compose")
        }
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
