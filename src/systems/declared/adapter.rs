//! A declared system as an [`Adapter`].

use super::{
    Declared, OPERATIONS, http, kept, mapping, program, ready, sample_operation, start,
    template::{self, Template},
};
use crate::{
    adapter::{Adapter, Claim, Node, Session, readiness::MISCONFIGURED},
    systems::{
        shipped::{Reached, Speaker},
        support::access::Access,
    },
};
use async_trait::async_trait;
use checkers::{Op, ReadMode, jsonl};
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::{
    path::PathBuf,
    process::Command,
    sync::{Arc, OnceLock},
};
use workloads::Client;

/// What was sent, what came back, and what it was taken for: for people who write such a file.
pub(crate) type Trace = Arc<Mutex<Vec<String>>>;

/// What the clients of a declared system share with their run.
#[derive(Debug, Default)]
pub(crate) struct RunState {
    pub(crate) mapping: mapping::Mapping,
    /// Where client programs write their standard error; the terminal if it is not set.
    pub(crate) client_log: OnceLock<PathBuf>,
}

/// Starts the nodes of a declared system, and connects clients to them.
pub(crate) struct DeclaredAdapter {
    pub(super) spec: Arc<Declared>,
    access: Result<Arc<Access>, String>,
    ports: Vec<&'static str>,
    operations: Vec<&'static str>,
    pub(super) run: String,
    pub(super) trace: Option<Trace>,
    pub(crate) state: Arc<RunState>,
}

impl DeclaredAdapter {
    /// `trace` is told of each request and answer.
    pub(crate) fn new(mut spec: Declared, run: String, trace: Option<Trace>) -> Self {
        let access = spec.access().map(Arc::new);
        if let Ok(access) = &access {
            spec.resolve_settings(access);
            tracing::debug!(system = spec.name, at = ?access.running, tls = access.tls.is_some(), key_prefix = access.key_prefix, "client configuration");
        }
        let speaks = kept(&spec.speaks());
        let ports = if spec.at.is_empty() { kept(&spec.ports) } else { vec![] };
        DeclaredAdapter {
            access,
            ports,
            operations: speaks,
            spec: Arc::new(spec),
            run,
            trace,
            state: Arc::default(),
        }
    }

    /// One operation of each kind that clients speak, with the workload that it belongs to.
    pub(crate) fn samples(&self) -> Vec<(&'static str, Op)> {
        let speaks = |f: &str| self.operations.contains(&f);
        let mut all = Vec::new();
        for f in OPERATIONS.into_iter().filter(|f| speaks(f)) {
            let workload = match f {
                "read" if speaks("add") && !speaks("write") => continue,
                "add" | "contains" | "remove" => "set",
                "txn" => "append",
                "enqueue" | "dequeue" | "drain" => "queue",
                "acquire" | "release" => "lock",
                "generate" => "unique-ids",
                "transfer" => "bank",
                "send" | "poll" => "log",
                _ => "register",
            };
            all.push((workload, sample_operation(f)));
            if f == "add" && speaks("read") {
                all.push((workload, json!({"f": "read", "key": sample_operation(f)["key"]})));
            }
        }
        let parsed =
            |(workload, op): (_, Json)| Some((workload, jsonl::operation(op.as_object()?.clone()).ok()?));
        all.into_iter().filter_map(parsed).collect()
    }

    pub(super) fn access(&self) -> Result<&Arc<Access>, String> {
        self.access.as_ref().map_err(|why| format!("{MISCONFIGURED}: {why}"))
    }

    pub(super) fn reached<'a>(
        &'a self,
        node: &'a Node,
        session: Option<&'a Session>,
    ) -> Result<Reached<'a>, String> {
        Ok(Reached { node, session, settings: &self.spec.settings, access: self.access()? })
    }

    /// Where clients reach a node.
    pub(super) fn address(&self, node: &Node) -> String {
        match self.spec.endpoints().get(node.id as usize - 1) {
            Some(address) => address.clone(),
            None => self.ports.last().map(|port| node.port(port).to_string()).unwrap_or_default(),
        }
    }
}

#[async_trait]
impl Adapter for DeclaredAdapter {
    fn name(&self) -> &str {
        &self.spec.name
    }

    fn operations(&self) -> &[&str] {
        &self.operations
    }

    fn shows_replicas(&self) -> bool {
        self.spec.passes_mode(ReadMode::Stale)
    }

    fn refuses_by_design(&self) -> Option<&str> {
        self.spec.refuses.as_deref()
    }

    fn ports(&self) -> &[&'static str] {
        &self.ports
    }

    fn usual_ports(&self) -> &[(&'static str, u16)] {
        self.spec.speaker().map_or(&[], Speaker::usual_ports)
    }

    fn heeds_peers(&self) -> bool {
        // The file may name any address of a node.
        false
    }

    fn command(&self, node: &Node) -> Option<Command> {
        let scope = self.spec.scope(node, &self.run, json!({}));
        // The templates have been tried: what fails here fails in the node's log.
        let words = |words: &[Template]| template::command(words, &scope).unwrap_or_else(|e| vec![e]);
        let start: Vec<Vec<String>> = self.spec.start.all().into_iter().map(words).collect();
        let mut before: Vec<Vec<String>> = self.spec.before.all().into_iter().map(words).collect();
        let files = self
            .spec
            .files
            .iter()
            .map(|(name, text)| (name.as_str(), text.render(&scope).unwrap_or_else(|e| e)));
        let mut files = files.collect::<Vec<_>>();
        let access = self.access.as_ref().ok()?;
        let mut environment =
            self.spec.speaker().map(|speaker| speaker.environment(access)).unwrap_or_default();
        if let Some(authority) = &access.authority {
            let (certificate, key) = authority.issue(node).ok()?;
            files.extend([
                ("tls/ca.pem", authority.bundle.clone()),
                ("tls/cert.pem", certificate),
                ("tls/key.pem", String::new()),
            ]);
            // Files are part of the command line, which other users can read.
            let write_key = r#"chmod 600 "$0" && printf %s "$TRIBUNAL_TLS_KEY" > "$0""#;
            let path = node.data.join("tls/key.pem");
            before.insert(0, ["sh", "-c", write_key, &path.to_string_lossy()].map(str::to_owned).to_vec());
            environment.push(("TRIBUNAL_TLS_KEY", Some(key)));
        }
        let mut command = start::command(&start, &before, &files, &node.data, self.spec.user.as_deref())?;
        command.envs(self.spec.path_variable());
        command.envs(environment.into_iter().filter_map(|(name, value)| Some((name, value?))));
        Some(command)
    }

    async fn ready(&self, node: &Node) -> Result<(), String> {
        ready::check(self, node).await
    }

    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        if let Some(speaker) = self.spec.speaker() {
            let rank = speaker.leads(&self.reached(node, None).ok()?).await?;
            return Some(Claim { rank: (rank, 0), node: node.name.clone() });
        }
        let request = self.spec.leader.as_ref()?;
        let response = http::Question::new(self, node).ok()?.ask(request, &json!({})).await.ok()?;
        let claims = response.holds(request.claims.as_ref()?).ok()?;
        let rank = request.rank.as_ref().and_then(|rank| response.value(rank).ok()?.to_string().parse().ok());
        claims.then(|| Claim { rank: (rank.unwrap_or(0), 0), node: node.name.clone() })
    }

    fn promotes(&self) -> bool {
        self.spec.promote.is_some() || self.spec.speaker().is_some_and(Speaker::promotes)
    }

    async fn promote(&self, node: &Node) -> Result<(), String> {
        if let Some(speaker) = self.spec.speaker() {
            return speaker.promote(&self.reached(node, None)?).await;
        }
        let request = self.spec.promote.as_ref().ok_or("the system does not define `promote`")?;
        let said = http::Question::new(self, node)?.ask(request, &json!({})).await;
        said.map(|_| ()).map_err(|why| why.to_string())
    }

    fn messages(&self) -> Option<u64> {
        self.spec.speaker()?.messages(&self.run)
    }

    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        if let Some(speaker) = self.spec.speaker() {
            return speaker.connect(&self.reached(&session.home, Some(session))?).await;
        }
        match self.spec.client.is_empty() {
            true => http::connect(self, session).await,
            false => program::connect(self, session).await,
        }
    }
}
