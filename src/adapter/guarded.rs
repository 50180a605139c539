//! An adapter whose panics end no run: each becomes an error of the call in which it happened, and
//! stands in the way of a pass.
//!
//! ```text
//! connect, ready   ─▶ Err("the adapter panicked: …")          invoke ─▶ Info("the client panicked: …")
//! ```

use super::{Adapter, Claim, Looker, Membership, Node, Nodes, Session, keys::Prefixed};
use async_trait::async_trait;
use checkers::Op;
use hosts::capabilities::{Capabilities, PanicHandler};
use nemesis::NodeName;
use parking_lot::Mutex;
use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::pin,
    process::Command,
    sync::Arc,
    task::Poll,
    time::Duration,
};
use workloads::{Client, Outcome};

/// What a future comes to.
///
/// # Errors
/// What it said when it panicked.
pub async fn caught<T>(work: impl Future<Output = T>) -> Result<T, String> {
    let mut work = pin!(work);
    // After a panic the future is never polled again, so that no broken state of it is seen.
    let poll = |context: &mut std::task::Context<'_>| match catch_unwind(AssertUnwindSafe(|| {
        work.as_mut().poll(context)
    })) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(said(&*panic))),
    };
    std::future::poll_fn(poll).await
}

/// The message of a panic.
pub fn said(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned()
}

/// The panics of an adapter and of its clients: how many, and what the first said.
#[derive(Clone, Default)]
struct Panics(Arc<Mutex<(u64, String)>>);

impl Panics {
    /// Notes a panic in a method and returns it as an error text.
    fn note(&self, method: &str, panic: &str) -> String {
        let mut all = self.0.lock();
        all.0 += 1;
        if all.0 == 1 {
            all.1 = format!("in `{method}`: {panic}");
        }
        format!("`{method}` panicked: {panic}")
    }

    fn catch<T>(&self, method: &str, work: impl FnOnce() -> T) -> Result<T, String> {
        catch_unwind(AssertUnwindSafe(work)).map_err(|panic| self.panicked(method, &*panic))
    }
}

impl PanicHandler for Panics {
    fn panicked(&self, method: &str, panic: &(dyn Any + Send)) -> String {
        self.note(method, &said(panic))
    }
}

/// An adapter in the tester's care.
pub struct Guarded {
    adapter: Arc<dyn Adapter>,
    nodes: Nodes,
    panics: Panics,
    key_prefix: Option<String>,
    /// Where nodes start whose command names no directory.
    directory: Option<std::path::PathBuf>,
}

impl Guarded {
    /// Takes an adapter into care.
    pub fn new(adapter: Arc<dyn Adapter>) -> Self {
        let nodes = Nodes(adapter.clone());
        Guarded { adapter, nodes, panics: Panics::default(), key_prefix: None, directory: None }
    }

    /// Puts this before every key, for clients that have no prefix of their own.
    pub(crate) fn with_key_prefix(self, key_prefix: Option<String>) -> Self {
        Guarded { key_prefix, ..self }
    }

    pub(crate) fn starting_in(self, directory: Option<std::path::PathBuf>) -> Self {
        Guarded { directory, ..self }
    }

    /// What stands in the way of a pass: that the adapter panicked.
    pub fn trouble(&self) -> Option<String> {
        let panics = self.panics.0.lock();
        let times = if panics.0 == 1 { "once".to_owned() } else { format!("{} times", panics.0) };
        (panics.0 > 0).then(|| format!("the adapter panicked {times}, first {}", panics.1))
    }
}

#[async_trait]
impl Adapter for Guarded {
    fn name(&self) -> &str {
        self.adapter.name()
    }

    fn operations(&self) -> &[&str] {
        self.adapter.operations()
    }

    fn shows_replicas(&self) -> bool {
        self.adapter.shows_replicas()
    }

    fn refuses_by_design(&self) -> Option<&str> {
        self.adapter.refuses_by_design()
    }

    fn ports(&self) -> &[&'static str] {
        self.adapter.ports()
    }

    fn usual_ports(&self) -> &[(&'static str, u16)] {
        self.adapter.usual_ports()
    }

    fn heeds_peers(&self) -> bool {
        self.adapter.heeds_peers()
    }

    fn command(&self, node: &Node) -> Option<Command> {
        let mut command = self.panics.catch("command", || self.adapter.command(node)).ok().flatten()?;
        if let Some(directory) = self.directory.as_ref().filter(|_| command.get_current_dir().is_none()) {
            command.current_dir(directory);
        }
        Some(command)
    }

    async fn ready(&self, node: &Node) -> Result<(), String> {
        Ok(self.readiness(node).await?)
    }

    async fn readiness(&self, node: &Node) -> Result<(), super::NotReady> {
        let ready = caught(async { self.adapter.readiness(node).await }).await;
        ready.unwrap_or_else(|panic| Err(self.panics.note("ready", &panic).into()))
    }

    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        let claim = caught(async { self.adapter.leader_claim(node).await }).await;
        claim.unwrap_or_else(|panic| {
            self.panics.note("leader_claim", &panic);
            None
        })
    }

    fn capabilities(&self) -> Capabilities<'_> {
        hosts::System::capabilities(&self.nodes).guarded(&self.panics)
    }

    fn only_connects(&self, node: &Node) -> bool {
        self.adapter.only_connects(node)
    }

    fn probe_time(&self) -> Duration {
        self.adapter.probe_time()
    }

    fn environment(&self, node: &Node) -> Result<Vec<(String, String)>, String> {
        self.panics.catch("environment", || self.adapter.environment(node))?
    }

    async fn listens(&self, node: &Node) -> Result<(), String> {
        let listens = caught(async { self.adapter.listens(node).await }).await;
        listens.unwrap_or_else(|panic| Err(self.panics.note("listens", &panic)))
    }

    fn membership(&self) -> Option<&dyn Membership> {
        self.adapter.membership().map(|_| self as &dyn Membership)
    }

    fn messages(&self) -> Option<u64> {
        self.adapter.messages()
    }

    fn looker(&self, node: &Node) -> Option<Box<dyn Looker>> {
        self.panics.catch("looker", || self.adapter.looker(node)).ok().flatten()
    }

    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        let connected = caught(async { self.adapter.connect(session).await }).await;
        let client = connected.unwrap_or_else(|panic| Err(self.panics.note("connect", &panic)))?;
        let client = match self.key_prefix.clone() {
            Some(prefix) => Box::new(Prefixed { client, prefix }),
            None => client,
        };
        Ok(Box::new(GuardedClient { client, panics: self.panics.clone() }))
    }
}

#[async_trait]
impl Membership for Guarded {
    async fn set_member(&self, via: &Node, node: &Node, member: bool) -> Result<(), String> {
        let system = self.adapter.membership().ok_or("it has no membership")?;
        let changed = caught(async { system.set_member(via, node, member).await }).await;
        changed.unwrap_or_else(|panic| Err(self.panics.note("set_member", &panic)))
    }

    fn attempt_timeout(&self) -> std::time::Duration {
        self.adapter.membership().map(Membership::attempt_timeout).unwrap_or_default()
    }

    fn is_initial_member(&self, node: &Node) -> bool {
        self.adapter.membership().is_some_and(|system| system.is_initial_member(node))
    }

    fn rejoins_empty(&self) -> bool {
        self.adapter.membership().is_some_and(Membership::rejoins_empty)
    }

    fn join_command(&self, node: &Node, members: &[NodeName]) -> Option<Command> {
        self.panics
            .catch("join_command", || self.adapter.membership()?.join_command(node, members))
            .ok()
            .flatten()
    }

    async fn confirm_joined(&self, via: &Node, node: &Node) -> Result<(), String> {
        let system = self.adapter.membership().ok_or("it has no membership")?;
        let confirmed = caught(async { system.confirm_joined(via, node).await }).await;
        confirmed.unwrap_or_else(|panic| Err(self.panics.note("confirm_joined", &panic)))
    }
}

struct GuardedClient {
    client: Box<dyn Client>,
    panics: Panics,
}

#[async_trait]
impl Client for GuardedClient {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        // The request may have left before the panic. The run loop drops the client.
        let answer = caught(async { self.client.invoke(op).await }).await;
        match answer {
            Ok(Outcome::Ok(ret, _)) if matches!(op, Op::Custom { .. }) && !op.accepts(&ret) => {
                Outcome::Info(format!(
                    "the client returned `Ret::{ret:?}`; a custom operation returns `Ret::Custom` or `Ret::Done`"
                ))
            }
            answer => answer.unwrap_or_else(|panic| Outcome::Info(self.panics.note("invoke", &panic))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hosts::{System, capabilities::Promotion};

    /// Panics when it is told to promote: through the released methods, or through a capability.
    struct Panicking<const RELEASED: bool>;

    #[async_trait]
    impl Adapter for Panicking<true> {
        fn name(&self) -> &str {
            "released"
        }
        fn operations(&self) -> &[&str] {
            &[]
        }
        fn promotes(&self) -> bool {
            true
        }
        async fn promote(&self, node: &Node) -> Result<(), String> {
            panic!("not {}", node.name)
        }
        async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
            Err("no clients".to_owned())
        }
    }

    #[async_trait]
    impl Adapter for Panicking<false> {
        fn name(&self) -> &str {
            "capable"
        }
        fn operations(&self) -> &[&str] {
            &[]
        }
        fn capabilities(&self) -> Capabilities<'_> {
            let mut all = Capabilities::default();
            all.promotion = Some(self);
            all
        }
        async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
            Err("no clients".to_owned())
        }
    }

    #[async_trait]
    impl Promotion for Panicking<false> {
        async fn promote(&self, node: &Node) -> Result<(), String> {
            panic!("not {}", node.name)
        }
    }

    #[tokio::test]
    async fn capabilities_pass_through_both_wrappers_and_their_panics_become_errors() {
        let (ports, data) = Default::default();
        let node = Node { name: "n1".into(), host: None, id: 1, ports, peers: vec![], data };
        for adapter in [Arc::new(Panicking::<true>) as Arc<dyn Adapter>, Arc::new(Panicking::<false>)] {
            let guarded = Arc::new(Guarded::new(adapter));
            let nodes = Nodes(guarded.clone());
            assert!(nodes.promotes() && !guarded.initializes());
            assert_eq!(System::promote(&nodes, &node).await.unwrap_err(), "`promote` panicked: not n1");
            assert!(guarded.trouble().unwrap().contains("once, first in `promote`"));
            let refusal = guarded.reconfigure(&node, &Default::default()).await.unwrap_err();
            assert!(refusal.ends_with("does not define how to reconfigure n1"), "{refusal}");
        }
    }
}
