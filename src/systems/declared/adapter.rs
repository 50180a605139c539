//! A declared system as an [`Adapter`].

use super::{
    Declared, OPERATIONS, client, embedded, kept,
    logins::Logins,
    mapping,
    probe::Probe,
    prober::Prober,
    program, ready, sample_operation,
    settings::reads,
    start,
    template::{self, Template},
    variables::Variables,
};
use crate::{
    adapter::hooks::ManualStart,
    adapter::{
        Adapter, Claim, Membership, Node, Session,
        readiness::{NotReady, Obstacle},
    },
    scenario::Test,
    systems::{
        shipped::{Reached, Speaker},
        sql::{Database, Extra},
        support::access::Access,
    },
};
use async_trait::async_trait;
use checkers::{Op, ReadMode, jsonl};
use hosts::capabilities::{Capabilities, Initialization, Promotion, Reconfiguration, Settings};
use nemesis::NodeName;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    process::Command,
    sync::{Arc, OnceLock},
    time::Duration,
};
use workloads::Client;

/// What was sent, what came back, and what it was taken for: for people who write such a file.
pub(crate) type Trace = Arc<Mutex<Vec<String>>>;

/// What the clients of a declared system share with their run.
#[derive(Debug, Default)]
pub(crate) struct RunState {
    pub(crate) mapping: mapping::Mapping,
    pub(crate) logs: super::log_probe::NodeLogs,
    pub(super) surplus: super::pipes::Surplus,
    pub(super) unanswered: embedded::unanswered::Unanswered,
    /// Where client programs write their standard error; the terminal if it is not set.
    pub(crate) client_log: OnceLock<PathBuf>,
    /// See [`Declared::declaration`].
    pub(super) declaration: Option<Arc<str>>,
    pub(super) variables: Variables,
    pub(super) logins: Logins,
    pub(super) repeats: super::repeat::Repeats,
}

/// Starts the nodes of a declared system, and connects clients to them.
pub(crate) struct DeclaredAdapter {
    pub(super) spec: Arc<Declared>,
    access: Result<Arc<Access>, String>,
    pub(super) database: Option<Arc<Database>>,
    ports: Vec<&'static str>,
    operations: Vec<&'static str>,
    pub(super) run: String,
    pub(super) trace: Option<Trace>,
    /// The part of it that `init` has caused.
    pub(crate) init_trace: Mutex<Vec<String>>,
    pub(crate) state: Arc<RunState>,
    /// What starts and probes each node that has a role, or has been reconfigured.
    pub(super) views: Mutex<BTreeMap<NodeName, Arc<Declared>>>,
    pub(super) prober: Prober,
    /// How many of the probes `ready` and `leader` start a process.
    slow_probes: usize,
}

impl DeclaredAdapter {
    /// `trace` is told of each request and answer.
    pub(crate) fn new(mut spec: Declared, run: String, trace: Option<Trace>) -> Self {
        let access = spec.access().map(Arc::new);
        if let Ok(access) = &access {
            spec.resolve_settings(access);
            tracing::debug!(system = spec.name, at = ?access.running, tls = access.tls.is_some(), key_prefix = access.key_prefix, "client configuration");
        }
        spec.mark_writes();
        spec.mark_withheld();
        let speaks = kept(&spec.speaks());
        let ports = if spec.at.is_empty() { kept(&spec.ports) } else { vec![] };
        let mut views = BTreeMap::new();
        for (view, nodes) in spec.views() {
            let view = Arc::new(view);
            views.extend(nodes.into_iter().map(|node| (node, view.clone())));
        }
        let is_slow = |(name, probe): &(&str, &Probe)| {
            ["ready", "leader"].contains(name) && matches!(probe, Probe::Run(_) | Probe::Client)
        };
        let slow_probes = spec.parts().iter().map(|part| part.probes().filter(is_slow).count()).sum();
        let state = Arc::new(RunState {
            mapping: mapping::Mapping::new(spec.has_operations_program()),
            declaration: spec.declaration.clone(),
            variables: Variables::of(&spec),
            ..RunState::default()
        });
        DeclaredAdapter {
            access,
            database: None,
            ports,
            operations: speaks,
            spec: Arc::new(spec),
            run,
            trace,
            init_trace: Mutex::default(),
            state,
            views: Mutex::new(views),
            prober: Prober::default(),
            slow_probes,
        }
        .with_database(0, Duration::from_secs(1), Extra::None)
    }

    /// Gives the SQL client, if there is one, the run's seed, its timeout for operations and its tables.
    pub(crate) fn for_run(self, seed: u64, test: &Test) -> Self {
        if let (Ok(access), Some(_)) = (&self.access, &test.cluster.compose) {
            let review = crate::scenario::compose::review(test).unwrap_or_default();
            access.host_ports.get_or_init(|| review.host_ports);
            access.published.get_or_init(|| review.published);
        }
        self.state.repeats.prepare(test);
        self.with_database(seed, test.load.op_timeout.0, super::sql::extra_tables(test))
    }

    /// A warning for `tribunal try`, if a list seems to have pages that the test does not follow.
    pub(crate) fn likely_pages(&self) -> Option<String> {
        self.state.repeats.likely_pages()
    }

    fn with_database(mut self, seed: u64, op_timeout: Duration, extra: Extra) -> Self {
        let parts = self.spec.sql_setup(seed, op_timeout, extra).zip(self.access.clone().ok());
        self.database = parts.map(|(setup, access)| Arc::new(Database::new(setup, access, &self.run)));
        self
    }

    /// One operation of each kind that clients speak, with the workload that it belongs to, and the cases
    /// that are easy to map wrongly: a failed `cas`, and the key `missing`, which nothing has written.
    pub(crate) fn samples(&self, test: &Test, missing: i64) -> Vec<(&'static str, Op)> {
        let speaks = |f: &str| self.operations.contains(&f);
        let (mut all, missing) = (Vec::new(), Json::from(missing));
        for f in OPERATIONS.into_iter().filter(|f| speaks(f)) {
            let workload = match f {
                "read" if speaks("add") && !speaks("write") => continue,
                "add" | "contains" | "remove" => "set",
                "txn" => "append",
                "enqueue" | "dequeue" | "drain" => "queue",
                "acquire" | "use" | "release" => "lock",
                "generate" => "unique-ids",
                "transfer" => "bank",
                "send" | "poll" => "log",
                _ => "register",
            };
            if f == "transfer" && speaks("cas") {
                // The workload opens its first account in the same way.
                let from = &sample_operation(f)["value"]["from"];
                all.push((workload, json!({"f": "cas", "key": from, "value": [null, 100]})));
            }
            all.push((workload, sample_operation(f)));
            let read = |key: &Json| json!({"f": "read", "key": key});
            let own = &sample_operation(f)["key"];
            let further = match f {
                "add" => vec![read(own), read(&missing)],
                "read" => vec![read(&missing)],
                // The key holds 2 by now, so the comparison fails.
                "cas" => vec![
                    json!({"f": f, "key": own, "value": [1, 3]}),
                    read(own),
                    json!({"f": f, "key": missing, "value": [null, 4]}),
                    read(&missing),
                ],
                _ => vec![],
            };
            all.extend(
                further
                    .into_iter()
                    .filter(|op| op["f"].as_str().is_some_and(speaks))
                    .map(|op| (workload, op)),
            );
        }
        let parsed =
            |(workload, op): (_, Json)| Some((workload, jsonl::operation(op.as_object()?.clone()).ok()?));
        all.into_iter().filter_map(parsed).chain(self.predicate_samples(test)).collect()
    }

    /// Their tables exist only in a test of their workload.
    fn predicate_samples(&self, test: &Test) -> Vec<(&'static str, Op)> {
        use checkers::transactions::predicate::{Column, NAME, Statement, Table, WRITE};
        if super::sql::extra_tables(test) != Extra::Rows || !self.operations.contains(&WRITE) {
            return Vec::new();
        }
        let writes = [
            Statement::Insert(Table::A, 1, 0, 0),
            Statement::Insert(Table::B, 2, 0, 0),
            Statement::Update(Table::A, (Column::Sk, 0, 0), 3, Some(1)),
            Statement::Lock(Table::A, (Column::U, 0, 0)),
            Statement::Delete(Table::B, (Column::Sk, 0, 2), 4),
        ];
        Vec::from([&writes[..], &Statement::READ_ALL].map(|all| (NAME, Statement::operation(12.into(), all))))
    }

    pub(super) fn access(&self) -> Result<&Arc<Access>, NotReady> {
        self.access.as_ref().map_err(|why| Obstacle::Misconfigured.because(why))
    }

    pub(super) fn reached<'a>(
        &'a self,
        node: &'a Node,
        session: Option<&'a Session>,
    ) -> Result<Reached<'a>, String> {
        Ok(Reached {
            node,
            session,
            settings: &self.spec.settings,
            access: self.access()?,
            database: self.database.as_ref(),
        })
    }

    pub(super) fn view(&self, node: &Node) -> Arc<Declared> {
        self.views.lock().get(&node.name).unwrap_or(&self.spec).clone()
    }

    pub(super) fn redact(&self, text: String) -> String {
        match &self.access {
            Ok(access) => access.redact(text),
            Err(_) => text,
        }
    }

    /// The command that starts a node as `view` declares it.
    pub(super) fn command_of(&self, view: &Declared, node: &Node) -> Option<Command> {
        if let Some(Probe::Log(_)) = view.ready
            && !self.access.as_ref().is_ok_and(|access| access.attached)
        {
            self.state.logs.starts(&node.name);
        }
        let scope = view.scope(node, &self.run, json!({}));
        // The templates have been tried: what fails here fails in the node's log.
        let words = |words: &[Template]| template::command(words, &scope).unwrap_or_else(|e| vec![e]);
        let mut start: Vec<Vec<String>> = view.start.all().into_iter().map(words).collect();
        let embedded = view.embedded_launch(node, &self.run, &scope);
        start.extend(embedded.as_ref().map(|launch| launch.words.clone()));
        let mut before: Vec<Vec<String>> = view.before.all().into_iter().map(words).collect();
        let files = view
            .files
            .iter()
            .map(|(name, text)| (name.as_str(), text.render_file(&scope).unwrap_or_else(|e| e)));
        let mut files = files.collect::<Vec<_>>();
        // Once a restart has changed settings, the files that depend on them are written at each start.
        let mut changed = files.clone();
        changed.retain(|(name, _)| view.changed.iter().any(|setting| reads(&view.files[*name], setting)));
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
        let mut command =
            start::command(&start, &before, &files, &changed, &node.data, view.user.as_deref())?;
        if self.spec.awaits_set_up(&node.name, node.peers.len() + 1) {
            command = super::sharing::after_set_up(&command, &node.data);
        }
        command.envs(view.path_variable()).envs(view.optional_variables());
        command.envs(environment.into_iter().filter_map(|(name, value)| Some((name, value?))));
        command.envs(self.environment_of(view, node).ok()?);
        command.envs(embedded.into_iter().flat_map(|launch| launch.environment));
        Some(command)
    }

    fn environment_of(&self, view: &Declared, node: &Node) -> Result<Vec<(String, String)>, String> {
        let scope = view.scope(node, &self.run, json!({}));
        let variable = |(name, value): (&String, &Template)| match value.is_undefined_in(&scope) {
            true => Err(format!(
                "`{}` names a port whose number is unknown: set it in `cluster.ports`",
                value.source()
            )),
            false => match view
                .path
                .as_ref()
                .filter(|_| name == "PATH")
                .and_then(|it| std::path::absolute(it).ok())
            {
                // Otherwise another program would be tested than the one in `--bin`.
                Some(first) => Ok((name.clone(), format!("{}:{}", first.display(), value.render(&scope)?))),
                None => Ok((name.clone(), value.render(&scope)?)),
            },
        };
        view.env.iter().map(variable).collect()
    }

    /// [`Self::command_of`] without the set-up, the watchdog and the relay of an embedded program.
    pub(super) fn start_by_hand(&self, node: &Node) -> Option<ManualStart> {
        let view = self.view(node);
        let scope = view.scope(node, &self.run, json!({}));
        let commands = view.start.all().into_iter().chain(view.embedded.as_deref());
        let mut start = ManualStart {
            commands: commands.map(|words| template::command(words, &scope).ok()).collect::<Option<_>>()?,
            environment: Adapter::environment(self, node).ok()?,
            user: view.user.clone().filter(|_| hosts::machine::root().is_ok()),
            input: None,
        };
        start.environment.extend(
            view.path_variable().map(|(name, path)| (name.to_owned(), path.to_string_lossy().into_owned())),
        );
        if let Some(embedded::Launch { environment: [(name, data), (_, hello)], .. }) =
            view.embedded_launch(node, &self.run, &scope)
        {
            start.environment.push((name.to_owned(), data));
            start.input = Some(hello);
        }
        Some(start)
    }

    /// Which port clients use and how to choose another, for a user whose requests get no response.
    pub(crate) fn describe_port(&self, node: &Node) -> Option<String> {
        if self.spec.is_embedded() {
            return None;
        }
        let address = Some(self.address(node)).filter(|address| !address.is_empty())?;
        let named = [
            ("http", self.spec.http.as_ref().and_then(|http| http.port.as_ref())),
            ("grpc", self.spec.grpc.as_ref().and_then(|grpc| grpc.port.as_ref())),
        ];
        let named = named.into_iter().filter_map(|(key, port)| {
            let (port, address) = (port?, node.ports.get(port?.as_str())?);
            Some(format!("the port `{port}` ({address}), as `{key}.port` says"))
        });
        let view = self.view(node);
        Some(match (named.reduce(|one, other| format!("{one}, and {other}")), &view.ports[..]) {
            _ if !self.spec.endpoints().is_empty() => format!("clients used {address}"),
            (Some(named), _) => format!("clients used {named}"),
            (None, []) => return None,
            (None, [only]) => format!("clients used the port `{only}` ({address})"),
            (None, [others @ .., last]) => format!(
                "clients used the port `{last}` ({address}), because it is the last of `ports`; if they belong on \
                 `{}`, list that last",
                others.join("` or `")
            ),
        })
    }

    /// Where clients reach a node.
    pub(super) fn address(&self, node: &Node) -> String {
        match self.spec.endpoints().get(node.id as usize - 1) {
            Some(address) => address.clone(),
            None => self
                .view(node)
                .ports
                .last()
                .and_then(|port| node.ports.get(port.as_str()))
                .map(ToString::to_string)
                .unwrap_or_default(),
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
        self.command_of(&self.view(node), node)
    }

    async fn ready(&self, node: &Node) -> Result<(), String> {
        Ok(self.readiness(node).await?)
    }

    async fn readiness(&self, node: &Node) -> Result<(), NotReady> {
        if self.view(node).embedded.is_some() {
            return Ok(embedded::client::ready(&self.address(node), &self.state).await?);
        }
        ready::check(self, node).await
    }

    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        if let Some(speaker) = self.spec.built_in_speaker() {
            let rank = speaker.leads(&self.reached(node, None).ok()?).await?;
            return Some(Claim { rank: (rank, 0), node: node.name.clone() });
        }
        self.ask("leader", self.view(node).leader.as_ref()?, node).await.ok()?.claim()
    }

    fn only_connects(&self, node: &Node) -> bool {
        (self.spec.speaker().is_none() || self.view(node).is_backend())
            && self.view(node).embedded.is_none()
            && matches!(self.view(node).ready, None | Some(Probe::Log(_)))
    }

    fn probe_time(&self) -> Duration {
        // A login to a distant database takes many round trips, and a schema change may take seconds.
        let is_distant =
            self.database.is_some() && self.access.as_ref().is_ok_and(|it| !it.running.is_empty());
        self.prober.patience(self.slow_probes).max(Duration::from_secs(if is_distant { 15 } else { 0 }))
    }

    fn capabilities(&self) -> Capabilities<'_> {
        let declares_promote = self.spec.parts().iter().any(|part| part.promote.is_some());
        let promotes = declares_promote || self.spec.speaker().and_then(Speaker::promotion).is_some();
        let mut all = Capabilities::default();
        all.promotion = promotes.then_some(self);
        all.initialization = self.spec.init.is_some().then_some(self);
        all.reconfiguration = Some(self);
        all
    }

    fn environment(&self, node: &Node) -> Result<Vec<(String, String)>, String> {
        self.environment_of(&self.view(node), node)
    }

    async fn listens(&self, node: &Node) -> Result<(), String> {
        ready::listens(self, node).await
    }

    fn membership(&self) -> Option<&dyn Membership> {
        self.changes_members().then_some(self)
    }

    fn messages(&self) -> Option<u64> {
        self.spec.speaker()?.messages(&self.run)
    }

    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        if let Some(speaker) = self.spec.speaker() {
            return speaker.connect(&self.reached(&session.home, Some(session))?).await;
        }
        if self.spec.is_embedded() {
            return embedded::client::connect(self, session).await;
        }
        match !self.spec.has_client_program() {
            true => client::connect(self, session).await,
            false => program::connect(self, session).await,
        }
    }
}

#[async_trait]
impl Promotion for DeclaredAdapter {
    async fn promote(&self, node: &Node) -> Result<(), String> {
        if let Some(promotion) = self.spec.speaker().and_then(Speaker::promotion) {
            return promotion.promote(&self.reached(node, None)?).await;
        }
        let view = self.view(node);
        self.ask("promote", view.promote.as_ref().ok_or("the system does not define `promote`")?, node)
            .await
            .map(drop)
    }
}

#[async_trait]
impl Initialization for DeclaredAdapter {
    async fn init(&self, nodes: &[Node], limit: Duration) -> Result<(), String> {
        let taken =
            || self.trace.as_ref().map(|trace| std::mem::take(&mut *trace.lock())).unwrap_or_default();
        drop(taken());
        self.run_init(nodes, limit).await.map_err(|why| self.redact(why))?;
        self.database.iter().for_each(|database| database.init_has_run());
        *self.init_trace.lock() = taken();
        Ok(())
    }
}

#[async_trait]
impl Reconfiguration for DeclaredAdapter {
    async fn reconfigure(&self, node: &Node, settings: Settings) -> Result<String, String> {
        self.reconfigure_node(node, &settings.into_iter().collect()).await
    }
}
