//! A system that is declared in a test file: how its nodes start, and how clients ask them.
//!
//! ```yaml
//! system:
//!   name: http
//!   start: [python3, kv.py, "{{ node.main|port }}"]
//!   read: {get: "/kv/{{ key }}", ok: "status in [200, 404]", value: body.value}
//!   write: {post: "/kv/{{ key }}", json: {value: "{{ value }}"}}
//! ```
//! An answer that is neither `ok` nor `fail` leaves the outcome unknown: what a file forgets makes
//! a verdict less sharp, and never wrong.

mod http;
mod program;
mod request;
mod start;
pub(crate) mod template;
mod words;

use self::{
    request::Request,
    start::Commands,
    template::{Expression, Template, known},
};
use super::{
    BUNDLED,
    maelstrom::{self, MAELSTROM},
    shipped::{Reached, SYSTEMS, Shipped, Speaker},
};
use crate::adapter::{Adapter, Claim, Node, Peer, Session};
use async_trait::async_trait;
use checkers::{Op, jsonl, transactions::ConsistencyModel};
use minijinja::Value;
use nemesis::{NodeName, Span};
use parking_lot::Mutex;
use serde::{
    Serialize,
    de::{self, MapAccess},
};
use serde_json::{Value as Json, json};
use sorted::Map;
use std::{net::SocketAddr, path::PathBuf, process::Command, sync::Arc};
use workloads::Client;

/// What a file may say of such a system, beside its operations.
const FIELDS: [&str; 18] = [
    "doc",
    "path",
    "claims",
    "user",
    "failover",
    "settings",
    "ports",
    "start",
    "files",
    "before",
    "at",
    "ready",
    "leader",
    "promote",
    "fail",
    "refuses",
    "client",
    "operations",
];

/// The operations that a file may declare, by their names in histories; in an order in which each
/// has something to find.
pub(crate) const OPERATIONS: [&str; 20] = [
    "write", "append", "add", "enqueue", "push", "acquire", "read", "cas", "txn", "contains", "dequeue",
    "drain", "pop", "release", "remove", "delete", "generate", "transfer", "send", "poll",
];

/// The section `system` of such a system.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct Declared {
    /// Its name, for reports.
    name: String,
    /// One line for `tribunal list`.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) doc: String,
    /// By which consistency model transactions are judged; strict serializability unless told.
    #[serde(skip_serializing_if = "Option::is_none")]
    claims: Option<Template>,
    /// A folder whose programs come before all others.
    #[serde(skip_serializing_if = "Option::is_none")]
    path: Option<PathBuf>,
    /// As whom the nodes run if the tester is root.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// How long it may need, when it is healthy, until it serves again without one of its nodes.
    pub(crate) failover: Span,
    /// Names of the author's own, for templates.
    #[serde(skip_serializing_if = "Map::is_empty")]
    settings: Map<String, Json>,
    /// What the ports of a node are called. Clients use the last one.
    ports: Vec<String>,
    /// The command of a node, or several that run side by side.
    #[serde(skip_serializing_if = "Commands::is_empty")]
    start: Commands,
    /// Files in the node's data folder, written while that is empty.
    #[serde(skip_serializing_if = "Map::is_empty")]
    files: Map<String, Template>,
    /// Commands that run once, in the empty data folder.
    #[serde(skip_serializing_if = "Commands::is_empty")]
    before: Commands,
    /// Addresses of nodes that run already.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    at: Vec<String>,
    /// How a node says that it can serve clients; by default it accepts a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    ready: Option<Request>,
    /// How a node says whether it leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Request>,
    /// How a node is told to lead.
    #[serde(skip_serializing_if = "Option::is_none")]
    promote: Option<Request>,
    /// Which answers mean that nothing happened, for all requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    fail: Option<Expression>,
    /// Why some nodes refuse by design, if they do.
    #[serde(skip_serializing_if = "Option::is_none")]
    refuses: Option<String>,
    /// The command of a client, if clients are programs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    client: Vec<Template>,
    /// What such a client speaks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    operations: Vec<String>,
    /// The requests for each operation, if clients speak HTTP.
    #[serde(flatten)]
    requests: Map<String, Request>,
}

impl Default for Declared {
    fn default() -> Self {
        Declared {
            name: String::new(),
            doc: String::new(),
            claims: None,
            path: None,
            user: None,
            failover: Span::ms(10_000),
            settings: Map::new(),
            ports: vec!["main".to_owned()],
            start: Commands::None,
            files: Map::new(),
            before: Commands::None,
            at: vec![],
            ready: None,
            leader: None,
            promote: None,
            fail: None,
            refuses: None,
            client: vec![],
            operations: vec![],
            requests: Map::new(),
        }
    }
}

impl Declared {
    /// Reads the fields that follow on `name`. What they do not say stays.
    pub(crate) fn read<'de, A: MapAccess<'de>>(self, name: String, mut map: A) -> Result<Self, A::Error> {
        let mut it = Declared { name, ..self };
        // A system that ships knows its own settings only.
        let open = it.settings.is_empty();
        while let Some(field) = map.next_key::<String>()? {
            match field.as_str() {
                "doc" => it.doc = map.next_value()?,
                "claims" => it.claims = map.next_value()?,
                "user" => it.user = map.next_value()?,
                "failover" => it.failover = map.next_value()?,
                "path" => it.path = map.next_value()?,
                "settings" if open => it.settings = map.next_value()?,
                "settings" => {
                    for (name, value) in map.next_value::<Map<String, Json>>()? {
                        it.set(&name, value).map_err(de::Error::custom)?;
                    }
                }
                "ports" => it.ports = map.next_value()?,
                "start" => it.start = map.next_value()?,
                "files" => it.files = map.next_value()?,
                "before" => it.before = map.next_value()?,
                "at" => it.at = map.next_value()?,
                "ready" => it.ready = map.next_value()?,
                "leader" => it.leader = map.next_value()?,
                "promote" => it.promote = map.next_value()?,
                "fail" => it.fail = map.next_value()?,
                "refuses" => it.refuses = map.next_value()?,
                "client" => it.client = map.next_value()?,
                "operations" => it.operations = map.next_value()?,
                _ if OPERATIONS.contains(&field.as_str()) => {
                    drop(it.requests.insert(field, map.next_value()?))
                }
                _ => {
                    let known: Vec<&str> = FIELDS.into_iter().chain(OPERATIONS).collect();
                    return Err(de::Error::unknown_field(&field, known.leak()));
                }
            }
        }
        Ok(it)
    }

    /// What does not fit together, if anything. Each template is tried with sample values.
    pub(crate) fn mistake(&self) -> Option<String> {
        if self.ports.is_empty() {
            return Some("`ports` must name at least one: clients use the last".to_owned());
        }
        if !self.at.is_empty() && !self.start.is_empty() {
            return Some(
                "`at` names nodes that run already, and `start` starts some: one of them".to_owned(),
            );
        }
        match (self.client.is_empty(), self.requests.first_key_value()) {
            (true, None) if self.speaker().is_none() => {
                let known = SYSTEMS.iter().map(|system| system.name).collect::<Vec<_>>().join(", ");
                return Some(format!(
                    "`{}` is none of the systems that ship ({BUNDLED}, {known}), and nothing says how clients ask it: \
                     declare `read`, `write` and so on, or a `client`",
                    self.name
                ));
            }
            (false, Some((name, _))) => {
                return Some(format!("`{name}` declares a request, but the `client` speaks to the nodes"));
            }
            _ => {}
        }
        if self.start.is_empty() && self.at.is_empty() {
            return Some("`start` is missing: the command of a node, or `at`: where nodes run".to_owned());
        }
        if let Some(path) = self.path.as_ref().filter(|path| !path.is_dir()) {
            return Some(format!("{} is no folder with programs", path.display()));
        }
        if let Some(claims) = self.claims() {
            match claims {
                Ok(claims)
                    if claims.parse::<ConsistencyModel>().is_ok() || OF_REGISTERS.contains(&&*claims) => {}
                Ok(claims) => {
                    return Some(format!("`{claims}` is no consistency model: see `tribunal check --help`"));
                }
                Err(why) => return Some(why),
            }
        }
        let sample = self.sample();
        let node = self.scope(&sample, "run", json!({}));
        let whole = self.start.all().concat();
        let words = [&whole[..], &self.before.all().concat(), &self.client].concat();
        if let Some(mistake) = words.iter().chain(self.files.values()).find_map(|word| word.mistake(&node)) {
            return Some(mistake);
        }
        let asked = |f: &str| self.scope(&sample, "run", words::scope(sample_operation(f)));
        let answer = |f: &str| {
            let mut all = words::scope(sample_operation(f));
            all["status"] = 200.into();
            all["body"] = Json::Null;
            self.scope(&sample, "run", all)
        };
        let extra = [("ready", &self.ready), ("leader", &self.leader), ("promote", &self.promote)];
        let extra = extra.into_iter().filter_map(|(name, request)| Some((name, request.as_ref()?)));
        let requests = self.requests.iter().map(|(name, request)| (name.as_str(), request)).chain(extra);
        for (name, request) in requests {
            if request.line().is_none() {
                return Some(format!("`{name}` needs a path: `get`, `post`, `put` or `delete`"));
            }
            let wants = match name {
                "cas" if request.swapped.is_none() => Some("swapped"),
                "leader" if request.claims.is_none() => Some("claims"),
                "read" | "dequeue" | "drain" | "pop" | "generate" | "txn" | "contains" | "send" | "poll"
                    if request.value.is_none() =>
                {
                    Some("value")
                }
                _ => None,
            };
            if let Some(field) = wants {
                return Some(format!("`{name}` needs `{field}`: an expression over `status` and `body`"));
            }
            let before = request.before().into_iter().find_map(|template| template.mistake(&asked(name)));
            let after = || request.after().into_iter().find_map(|template| template.mistake(&answer(name)));
            if let Some(mistake) = before.or_else(after) {
                return Some(format!("{mistake}, in `{name}`"));
            }
        }
        let fail = self.fail.as_ref();
        fail.and_then(|fail| fail.0.mistake(&answer("read"))).map(|mistake| format!("{mistake}, in `fail`"))
    }

    /// What speaks to the nodes of a system that ships, where HTTP does not do.
    pub(crate) fn speaker(&self) -> Option<&'static dyn Speaker> {
        Shipped::find(&self.name).and_then(|system| system.speaker)
    }

    /// By what it wants to be judged.
    pub(crate) fn claims(&self) -> Option<Result<String, String>> {
        let scope = known(json!({"settings": self.settings}));
        self.claims.as_ref().map(|claims| claims.render(&scope))
    }

    /// Changes by what it wants to be judged.
    pub(crate) fn claim(&mut self, model: &str) -> Result<(), String> {
        self.claims = Some(Template::text(model)?);
        Ok(())
    }

    /// Changes a setting. Says which there are if this is none.
    pub(crate) fn set(&mut self, name: &str, value: Json) -> Result<(), String> {
        let Some(setting) = self.settings.get_mut(name) else {
            let known: Vec<&str> = self.settings.keys().map(String::as_str).collect();
            let hint = crate::diagnostic::did_you_mean(name, &known);
            return Err(format!(
                "{} has no setting `{name}`{hint} (there is {})",
                self.name,
                known.join(", ")
            ));
        };
        *setting = value;
        Ok(())
    }

    /// Changes the program of a node, or the folder of its programs.
    pub(crate) fn run(&mut self, bin: &str) {
        if self.set("bin", bin.into()).is_err() {
            self.path = Some(bin.into());
        }
    }

    /// The first of three nodes, as it might be.
    fn sample(&self) -> Node {
        let ports = |id: u16| -> Map<&'static str, SocketAddr> {
            let address = |at: u16| SocketAddr::from(([127, 0, 0, 1], 7000 + 10 * id + at));
            (0..).zip(kept(&self.ports)).map(|(at, name)| (name, address(at))).collect()
        };
        let peer = |id: u16| Peer {
            name: format!("n{id}").as_str().into(),
            host: None,
            id: id.into(),
            address: ([127, 0, 0, 1], 7000).into(),
            ports: ports(id),
        };
        let peers = vec![peer(2), peer(3)];
        Node { name: "n1".into(), host: None, id: 1, ports: ports(1), peers, data: "data/n1".into() }
    }

    /// What templates know: the node, the others, all of them, the settings, and `more`.
    fn scope(&self, node: &Node, run: &str, more: Json) -> Value {
        let one = |name: &NodeName, id: u32, ports: &Map<&'static str, SocketAddr>| {
            let mut it = json!({"name": name.to_string(), "id": id});
            ports.iter().for_each(|(port, address)| it[*port] = address.to_string().into());
            it
        };
        let mut own = one(&node.name, node.id, &node.ports);
        own["data"] = json!(std::path::absolute(&node.data).unwrap_or_else(|_| node.data.clone()));
        let peers: Vec<Json> = node.peers.iter().map(|peer| one(&peer.name, peer.id, &peer.ports)).collect();
        let mut nodes = peers.clone();
        nodes.push(own.clone());
        nodes.sort_by_key(|node| node["id"].as_u64());
        let mut fixed =
            json!({"node": own, "peers": peers, "nodes": nodes, "run": run, "settings": self.settings});
        if self.name == MAELSTROM.name {
            fixed["program"] = json!(std::env::current_exe().unwrap_or_default());
            fixed["services"] = maelstrom::services().into();
        }
        minijinja::value::merge_maps([known(more), known(fixed)])
    }
}

/// An operation in the words of a history, to try templates and services with.
fn sample_operation(f: &str) -> Json {
    // A key of its own for each kind of object.
    match f {
        "ready" | "leader" | "promote" => json!({}),
        "cas" => json!({"f": f, "key": 1, "value": [1, 2]}),
        "txn" => json!({"f": f, "value": [["append", 2, 3], ["r", 2, null]]}),
        "read" | "delete" => json!({"f": f, "key": 1}),
        "enqueue" => json!({"f": f, "key": 3, "value": 1}),
        "dequeue" | "drain" => json!({"f": f, "key": 3}),
        "push" => json!({"f": f, "key": 4, "value": 1}),
        "pop" => json!({"f": f, "key": 4}),
        "acquire" | "release" => json!({"f": f, "key": 5, "value": null}),
        "generate" => json!({"f": f, "key": 6}),
        "transfer" => json!({"f": f, "value": {"from": 1, "to": 2, "amount": 1}}),
        "send" | "poll" => json!({"f": f, "key": 9, "value": 0}),
        "append" => json!({"f": f, "key": 7, "value": 1}),
        "add" | "remove" | "contains" => json!({"f": f, "key": 8, "value": 1}),
        _ => json!({"f": f, "key": 1, "value": 1}),
    }
}

/// A claim that is none of transactions: registers are judged by the checker of this name.
pub(crate) const SEQUENTIAL: &str = "sequential";
/// What registers can claim. All are linearizable unless told.
const OF_REGISTERS: [&str; 2] = ["linearizable", SEQUENTIAL];

/// Names that live as long as the program: they are as few as the test files that it reads.
fn kept(names: &[String]) -> Vec<&'static str> {
    names.iter().map(|name| &*name.clone().leak()).collect()
}

/// What was sent, what came back, and what it was taken for: for people who write such a file.
pub(crate) type Trace = Arc<Mutex<Vec<String>>>;

/// Starts the nodes of a declared system, and connects clients to them.
pub(crate) struct DeclaredAdapter {
    spec: Arc<Declared>,
    ports: Vec<&'static str>,
    operations: Vec<&'static str>,
    run: String,
    trace: Option<Trace>,
}

impl DeclaredAdapter {
    /// `trace` is told of each request and answer.
    pub(crate) fn new(spec: Declared, run: String, trace: Option<Trace>) -> Self {
        let speaks = match (spec.client.is_empty(), spec.operations.is_empty()) {
            (true, _) if let Some(speaker) = spec.speaker() => speaker.operations().to_vec(),
            (true, _) => kept(&spec.requests.keys().cloned().collect::<Vec<_>>()),
            (false, true) => vec!["read", "write", "cas"],
            (false, false) => kept(&spec.operations),
        };
        let ports = if spec.at.is_empty() { kept(&spec.ports) } else { vec![] };
        DeclaredAdapter { ports, operations: speaks, spec: Arc::new(spec), run, trace }
    }

    /// One operation of each kind that clients speak.
    pub(crate) fn samples(&self) -> Vec<Op> {
        let spoken = OPERATIONS.into_iter().filter(|f| self.operations.contains(f));
        spoken.filter_map(|f| jsonl::operation(sample_operation(f).as_object()?.clone()).ok()).collect()
    }

    fn reached<'a>(&'a self, node: &'a Node, session: Option<&'a Session>) -> Reached<'a> {
        Reached { node, session, settings: &self.spec.settings }
    }

    /// Where clients reach a node.
    fn address(&self, node: &Node) -> String {
        match self.spec.at.get(node.id as usize - 1) {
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
        if let Some(speaker) = self.spec.speaker() {
            return speaker.shows_replicas();
        }
        // A request that asks for the mode heeds it; a program is told it.
        let read = self.spec.requests.get("read");
        !self.spec.client.is_empty()
            || read.is_some_and(|read| read.before().iter().any(|template| template.wants("mode")))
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
        let words =
            |words: &[Template]| words.iter().map(|word| word.render(&scope).unwrap_or_else(|e| e)).collect();
        let start: Vec<Vec<String>> = self.spec.start.all().into_iter().map(words).collect();
        let before: Vec<Vec<String>> = self.spec.before.all().into_iter().map(words).collect();
        let files = self
            .spec
            .files
            .iter()
            .map(|(name, text)| (name.as_str(), text.render(&scope).unwrap_or_else(|e| e)));
        let files = files.collect::<Vec<_>>();
        let mut command = start::command(&start, &before, &files, &node.data, self.spec.user.as_deref())?;
        if let Some(path) = self.spec.path.as_ref().and_then(|path| std::path::absolute(path).ok()) {
            command.env("PATH", format!("{}:{}", path.display(), std::env::var("PATH").unwrap_or_default()));
        }
        Some(command)
    }

    async fn ready(&self, node: &Node) -> Result<(), String> {
        if let Some(speaker) = self.spec.speaker() {
            let ready = speaker.ready(&self.reached(node, None)).await;
            return ready.map_err(|why| format!("{}: {why}", node.name));
        }
        let Some(request) = &self.spec.ready else {
            let address = self.address(node);
            let connected = tokio::net::TcpStream::connect(&address).await;
            return connected.map(|_| ()).map_err(|e| format!("cannot connect to {address}: {e}"));
        };
        let said = http::Question::new(self, node).ask(request, &json!({})).await;
        said.map(|_| ()).map_err(|why| format!("{}: {why}", node.name))
    }

    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        if let Some(speaker) = self.spec.speaker() {
            let rank = speaker.leads(&self.reached(node, None)).await?;
            return Some(Claim { rank: (rank, 0), node: node.name.clone() });
        }
        let request = self.spec.leader.as_ref()?;
        let scope = http::Question::new(self, node).ask(request, &json!({})).await.ok()?;
        let claims = request.claims.as_ref()?.holds(&scope).ok()?;
        let rank = request.rank.as_ref().and_then(|rank| rank.0.render(&scope).ok()?.parse().ok());
        claims.then(|| Claim { rank: (rank.unwrap_or(0), 0), node: node.name.clone() })
    }

    fn promotes(&self) -> bool {
        self.spec.promote.is_some() || self.spec.speaker().is_some_and(Speaker::promotes)
    }

    async fn promote(&self, node: &Node) -> Result<(), String> {
        if let Some(speaker) = self.spec.speaker() {
            return speaker.promote(&self.reached(node, None)).await;
        }
        let request = self.spec.promote.as_ref().ok_or("the system does not say how")?;
        let said = http::Question::new(self, node).ask(request, &json!({})).await;
        said.map(|_| ()).map_err(|why| why.to_string())
    }

    fn messages(&self) -> Option<u64> {
        self.spec.speaker()?.messages(&self.run)
    }

    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        if let Some(speaker) = self.spec.speaker() {
            return speaker.connect(&self.reached(&session.home, Some(session))).await;
        }
        match self.spec.client.is_empty() {
            true => http::connect(self, session).await,
            false => program::connect(self, session).await,
        }
    }
}
