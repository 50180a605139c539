//! Checks the port that was guessed for a role against those on which its service listens.
//!
//! The guess is the first port of the service or its image. That may be a debugger's, or that of another program in
//! the same image. A server that is still starting looks the same, so a guess is given up early only for such a reason,
//! and otherwise once the set-up would have failed.

use super::{command::Listed, inherited::Stack, resolved::settings};
use crate::{
    Blueprint, Listening, Role,
    agent::Request,
    agents::Agent,
    docker::{health, inspect},
};
use serde_json::Value;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The usual ports of Delve, JDWP, debugpy, Node.js, Xdebug, rdbg and LiveReload. Some servers have them too.
const DEBUGGERS: [u16; 10] = [2345, 5005, 5678, 5858, 9003, 9229, 9230, 12345, 35729, 40000];
const NODE_INSPECTOR: u16 = 9229;
const DEBUGGER_WORDS: [&str; 6] = ["--inspect", "debugpy", "dlv ", "jdwp", "ptvsd", "rdbg"];
/// How long a doubtful port may stay closed after the service has shown in another way that it has started.
const GRACE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(400);

/// The ports of a service, with those of a debugger that may be open at the end.
pub(super) fn debuggers_last(mut ports: Vec<u16>, service: &Value) -> Vec<u16> {
    let debugs =
        settings(service).iter().any(|it| DEBUGGER_WORDS.iter().any(|word| format!("{it} ").contains(word)));
    ports.sort_by_key(|port| *port == NODE_INSPECTOR || debugs && DEBUGGERS.contains(port));
    ports
}

/// The port of a role, as far as it is guessed.
pub(super) struct Guess {
    /// In `cluster.ports`.
    key: String,
    /// The role's first node, and its container.
    node: usize,
    id: String,
    port: u16,
    /// The service's other ports.
    others: Vec<u16>,
    /// The nodes from which it may have inherited the port.
    other_users: Vec<usize>,
    has_check: bool,
    needs_port: bool,
    /// Whether only its image names the port, although the service runs a command of its own.
    is_of_other_command: bool,
}

/// What a look at a service has shown.
#[derive(Default)]
struct Seen {
    open: BTreeSet<u16>,
    is_healthy: bool,
    is_open_elsewhere: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Choice {
    Keep,
    Other(u16),
    NoPort,
}

impl Guess {
    /// `None` if the test states the port, or nothing could replace the guess.
    pub(super) fn of(around: &Blueprint, stack: Stack<'_>, role: &Role, nodes: &[&Listed]) -> Option<Guess> {
        let first_of = |service: &str| nodes.iter().position(|it| it.service == service);
        let (key, node) = (format!("{}.{}", role.name, role.ports[0]), first_of(&role.name)?);
        let is_guessed = role.listening == Listening::Assumed && around.guessed_ports.contains(&key);
        let (container, port) = (nodes[node], *around.spec.ports.get(&key).filter(|_| is_guessed)?);
        let (service, listed) =
            (stack.service(container), super::listed_ports(stack.resolved, Some(&role.name)));
        let guess = Guess {
            others: listed.iter().chain(&container.exposed_ports).copied().filter(|it| *it != port).collect(),
            other_users: stack.other_users(container, port).into_iter().filter_map(first_of).collect(),
            has_check: container.config.healthcheck.test.len() > 1 && !stack.has_foreign_check(container),
            needs_port: role.clients,
            is_of_other_command: !listed.contains(&port)
                && ["command", "entrypoint"].iter().any(|key| !service[key].is_null()),
            id: container.id.clone(),
            key,
            node,
            port,
        };
        let at_worst =
            Seen { open: guess.others.iter().copied().collect(), is_healthy: true, is_open_elsewhere: true };
        (guess.choice(&at_worst) != Choice::Keep).then_some(guess)
    }

    /// Whether there is a reason not to wait long for the port.
    fn is_doubtful(&self, seen: &Seen) -> bool {
        let has_started = seen.is_healthy || self.others.iter().any(|port| seen.open.contains(port));
        DEBUGGERS.contains(&self.port) && has_started || !self.needs_port && seen.is_open_elsewhere
    }

    /// What to use if the port stays closed.
    fn choice(&self, seen: &Seen) -> Choice {
        let other = self.others.iter().find(|port| seen.open.contains(port) && !DEBUGGERS.contains(port));
        // A server that fails to open its port must not be taken for one that has none.
        let may_have_none = self.has_check && seen.is_healthy
            || DEBUGGERS.contains(&self.port) && !self.has_check
            || seen.is_open_elsewhere && !self.other_users.is_empty() && self.is_of_other_command;
        let may_be_starting = self.has_check && !seen.is_healthy && !DEBUGGERS.contains(&self.port);
        match other {
            _ if may_be_starting => Choice::Keep,
            Some(port) => Choice::Other(*port),
            None if may_have_none && !self.needs_port => Choice::NoPort,
            None => Choice::Keep,
        }
    }

    async fn settle(&self, agents: &[Arc<Agent>], limit: Duration) -> Choice {
        let mut seen = Seen::default();
        let stays_closed = async {
            let mut waited = Duration::ZERO;
            while waited < GRACE {
                self.look(agents, &mut seen).await?;
                if self.is_doubtful(&seen) && self.choice(&seen) != Choice::Keep {
                    waited += POLL;
                }
                sleep(POLL).await;
            }
            Some(())
        };
        match timeout(limit, stays_closed).await {
            Ok(None) => Choice::Keep,
            Ok(Some(())) | Err(_) => self.choice(&seen),
        }
    }

    /// `None` if the port is open, or if there is trouble, which the wait for the nodes will report.
    async fn look(&self, agents: &[Arc<Agent>], seen: &mut Seen) -> Option<()> {
        seen.open = open_ports(&agents[self.node]).await.filter(|open| !open.contains(&self.port))?;
        let container = inspect::container(&self.id).await.ok().filter(|it| it.state.status != "exited")?;
        if self.has_check && !seen.is_healthy && container.state.status == "running" {
            seen.is_healthy = health::failure(&container).await.is_none();
        }
        for other in self.other_users.iter().filter(|_| self.is_of_other_command) {
            seen.is_open_elsewhere |=
                open_ports(&agents[*other]).await.is_some_and(|it| it.contains(&self.port));
        }
        Some(())
    }
}

/// Replaces or removes the guesses that are wrong, and returns a warning for each. `agents` are in the networks of the
/// nodes.
pub(super) async fn correct(around: &mut Blueprint, guesses: &[Guess], agents: &[Arc<Agent>]) -> Vec<String> {
    let limit = around.compose.set_up_limit;
    let choices =
        futures_util::future::join_all(guesses.iter().map(|guess| guess.settle(agents, limit))).await;
    let mut warnings = Vec::new();
    for (Guess { key, node, port, .. }, choice) in guesses.iter().zip(choices) {
        let remedy = match choice {
            Choice::Keep => continue,
            Choice::Other(other) => {
                around.spec.ports.insert(key.clone(), other);
                format!("{other} is used. To say so, add `ports: {{{key}: {other}}}` to `cluster`")
            }
            Choice::NoPort => {
                around.spec.ports.remove(key);
                format!(
                    "no port is awaited. To say so, give its role `ports: []`; if it only starts slowly, add \
                     `ports: {{{key}: {port}}}` to `cluster`"
                )
            }
        };
        warnings.push(format!("{} does not listen on its port {port}, so {remedy}", around.names[*node]));
    }
    warnings
}

/// The TCP ports on which other containers can reach the network of an agent.
async fn open_ports(agent: &Agent) -> Option<BTreeSet<u16>> {
    let read =
        async |path: &str| agent.ask::<(String, u64)>(Request::Read { path: path.into(), from: 0 }).await;
    let (four, six) = (read("/proc/net/tcp").await.ok()?, read("/proc/net/tcp6").await.unwrap_or_default());
    Some(listening(&(four.0 + &six.0)))
}

/// Reads the kernel's table of sockets, whose addresses are in words of little-endian order.
fn listening(table: &str) -> BTreeSet<u16> {
    let port = |line: &str| {
        let [_, local, _, "0A", ..] = Vec::from_iter(line.split_whitespace())[..] else { return None };
        let (address, port) = local.split_once(':')?;
        let is_loopback = address.ends_with("7F") || address == "00000000000000000000000001000000";
        u16::from_str_radix(port, 16).ok().filter(|_| !is_loopback)
    };
    table.lines().filter_map(port).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listeners_that_others_can_reach_count() {
        let table = "sl local_address rem_address st\n0: 00000000:1F40 00000000:0000 0A\n1: 0B00007F:A001 00000000:0000 0A\n\
                     2: 0200A8C0:0050 0100A8C0:9000 01\n0: 00000000000000000000000000000000:0051 0:0000 0A";
        assert_eq!(listening(table), [81, 8000].into());
    }

    #[test]
    fn a_debugger_that_may_be_open_is_not_the_first_guess() {
        let order =
            |ports: [u16; 2], command| debuggers_last(ports.into(), &serde_json::json!({"command": command}));
        assert_eq!(order([9229, 3000], "npm start"), [3000, 9229]);
        assert_eq!(order([5678, 8000], "python -m debugpy app.py"), [8000, 5678]);
        assert_eq!(order([5678, 5679], "n8n"), [5678, 5679]);
    }

    #[test]
    fn a_closed_port_is_given_up_only_for_a_reason() {
        let server = |port| Guess {
            key: String::new(),
            node: 0,
            id: String::new(),
            port,
            others: vec![8000],
            other_users: vec![],
            has_check: true,
            needs_port: false,
            is_of_other_command: false,
        };
        let helper =
            Guess { other_users: vec![1], has_check: false, is_of_other_command: true, ..server(80) };
        let healthy = Seen { is_healthy: true, ..Seen::default() };
        let serving = Seen { open: [8000].into(), ..Seen::default() };
        let elsewhere = Seen { is_open_elsewhere: true, ..Seen::default() };
        for (guess, seen, expected) in [
            (&server(5678), &healthy, (true, Choice::NoPort)),
            (&server(5678), &serving, (true, Choice::Other(8000))),
            (&server(5678), &Seen::default(), (false, Choice::Keep)),
            (&Guess { needs_port: true, ..server(5678) }, &healthy, (true, Choice::Keep)),
            (&server(5432), &healthy, (false, Choice::NoPort)),
            (&server(5432), &serving, (false, Choice::Keep)),
            (&Guess { has_check: false, ..server(5432) }, &serving, (false, Choice::Other(8000))),
            (&helper, &elsewhere, (true, Choice::NoPort)),
            (&helper, &Seen::default(), (false, Choice::Keep)),
        ] {
            assert_eq!((guess.is_doubtful(seen), guess.choice(seen)), expected, "{}", guess.port);
        }
    }
}
