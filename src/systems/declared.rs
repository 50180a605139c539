//! A system that is declared in a test file: how its nodes start, and how clients ask them.
//!
//! ```yaml
//! system:
//!   name: http
//!   start: [python3, kv.py, "{{ node.main|port }}"]
//!   read: {get: "/kv/{{ key }}", ok: "status in [200, 404]", value: body.value}
//!   write: {post: "/kv/{{ key }}", json: {value: "{{ value }}"}}
//! ```
//! An answer that is neither `ok` nor `fail` leaves the outcome unknown.

mod adapter;
mod agreement;
mod arguments;
mod caveats;
mod check;
mod client;
mod commands;
mod connection;
mod cookies;
mod credentials;
mod editions;
pub(crate) mod embedded;
mod env;
mod executable;
mod faults;
mod grpc;
mod html;
mod http;
mod init;
mod life_cycle;
mod log_probe;
mod logged_out;
mod logins;
pub(crate) mod mapping;
mod members;
mod pages;
mod path;
mod pipes;
mod probe;
mod prober;
mod program;
mod proto_files;
mod protobuf;
mod protocols;
mod published;
mod question;
mod ready;
mod reconfigure;
mod registers;
mod repeat;
mod request;
mod response;
mod roles;
mod scope;
mod services;
mod settings;
mod settled;
mod setup;
mod sharing;
mod space;
mod sql;
mod start;
mod statuses;
mod system;
pub(crate) mod template;
mod unsent;
mod validate;
mod validate_commands;
mod variables;
mod well_known;
mod withheld;
pub(crate) mod words;

pub(crate) use self::{
    adapter::{DeclaredAdapter, RunState, Trace},
    settings::PASSWORD_VARIABLE,
};
use self::{
    faults::FaultSpec,
    init::Init,
    probe::Probe,
    protocols::{GrpcSection, HttpSection},
    request::{Request, Steps},
    roles::Roles,
    settings::Settings,
    settled::Settled,
    start::Commands,
    template::{Expression, Template, known},
};
use super::{
    maelstrom::MAELSTROM,
    shipped::{Shipped, Speaker},
};
use crate::adapter::life_cycle::Variations;
use checkers::ReadMode;
use nemesis::Span;
use serde::{
    Serialize,
    de::{self, MapAccess},
};
use serde_json::{Value as Json, json};
use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

/// Declares the keys of the section apart from its operations, each with the field that it replaces.
macro_rules! keys {
    ($($key:literal => $field:ident,)*) => {
        const FIELDS: &[&str] = &[$($key),*];

        impl Declared {
            /// Reads the value of a key. `false` if it is not one of [`FIELDS`].
            fn read_key<'de, A: MapAccess<'de>>(&mut self, key: &str, map: &mut A) -> Result<bool, A::Error> {
                match key {
                    $($key => self.$field = map.next_value()?,)*
                    _ => return Ok(false),
                }
                Ok(true)
            }
        }
    };
}

keys! {
    "doc" => doc,
    "roles" => roles,
    "env" => env,
    "init" => init,
    "faults" => faults,
    "path" => path,
    "claims" => claims,
    "user" => user,
    "failover" => failover,
    "tolerates" => tolerates,
    "error-statuses" => error_statuses,
    "max-damaged-nodes" => max_damaged_nodes,
    "shares-nothing" => shares_nothing,
    "settings" => settings,
    "vary" => vary,
    "ports" => ports,
    "start" => start,
    "files" => files,
    "before" => before,
    "at" => at,
    "allow-side-effects" => allows_side_effects,
    "has-records" => has_records,
    "http" => http,
    "grpc" => grpc,
    "sql" => sql,
    "ready" => ready,
    "leader" => leader,
    "promote" => promote,
    "settled" => settled,
    "agreement" => agreement,
    "session" => session,
    "logged-out" => logged_out,
    "fail" => fail,
    "refuses" => refuses,
    "client" => client,
    "embedded" => embedded,
    "shared-directory" => shared_directory,
    "operations" => operations,
    "version" => version,
}

/// The operations that a file may declare, by their names in histories; in an order in which each
/// has something to find.
pub(crate) const OPERATIONS: [&str; 21] = [
    "write", "append", "add", "enqueue", "push", "acquire", "read", "cas", "txn", "contains", "dequeue",
    "drain", "pop", "use", "release", "remove", "delete", "generate", "transfer", "send", "poll",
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
    pub(crate) path: Option<PathBuf>,
    /// As whom the nodes run if the tester is root.
    #[serde(skip_serializing_if = "Option::is_none")]
    user: Option<String>,
    /// How long it may need, when it is healthy, until it serves again without one of its nodes.
    pub(crate) failover: Span,
    /// How many nodes may lose or corrupt their data in one run.
    /// The faults under which its claims hold, if it lists them.
    #[serde(skip_serializing_if = "Option::is_none")]
    tolerates: Option<Vec<String>>,
    /// The HTTP statuses that `with: any` may inject between its nodes, if it lists them.
    #[serde(rename = "error-statuses", skip_serializing_if = "Option::is_none")]
    error_statuses: Option<Vec<u16>>,
    #[serde(rename = "max-damaged-nodes", skip_serializing_if = "is_one")]
    max_damaged_nodes: usize,
    /// Whether its author says that it uses only the ports and directories that a run gives it.
    #[serde(rename = "shares-nothing", skip_serializing_if = "std::ops::Not::not")]
    shares_nothing: bool,
    /// Names of the author's own, for templates.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    settings: Settings,
    /// The values that `explore` may give to settings, in place of a built-in system's own list.
    #[serde(skip_serializing_if = "Option::is_none")]
    vary: Option<Variations>,
    /// What the ports of a node are called. Clients use the last one.
    ports: Vec<String>,
    /// The command of a node, or several that run side by side.
    #[serde(skip_serializing_if = "Commands::is_empty")]
    start: Commands,
    /// Added to the environment of every node.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    env: BTreeMap<String, Template>,
    /// Groups of nodes that run different programs.
    #[serde(skip_serializing_if = "Roles::is_empty")]
    roles: Roles,
    /// The role that this is the view of.
    #[serde(skip)]
    role: Option<String>,
    /// The settings that restarts have changed in this view.
    #[serde(skip)]
    changed: Vec<String>,
    /// Whether this is the view of a removed node that joins again.
    #[serde(skip)]
    is_joining: bool,
    /// What runs once when all nodes listen.
    #[serde(skip_serializing_if = "Option::is_none")]
    init: Option<Init>,
    /// Faults that are commands, by name.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    faults: BTreeMap<String, FaultSpec>,
    /// Files in the node's data folder, written while that is empty.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    files: BTreeMap<String, Template>,
    /// Commands that run once, in the working directory, while the data folder is empty.
    #[serde(skip_serializing_if = "Commands::is_empty")]
    before: Commands,
    /// Addresses of nodes that run already.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    at: Vec<String>,
    /// Whether clients may write to the user's servers even if that affects their other data.
    #[serde(rename = "allow-side-effects", skip_serializing_if = "std::ops::Not::not")]
    allows_side_effects: bool,
    /// Whether random keys may hold records that were there before the run.
    #[serde(rename = "has-records", skip_serializing_if = "std::ops::Not::not")]
    has_records: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    http: Option<HttpSection>,
    #[serde(skip_serializing_if = "Option::is_none")]
    grpc: Option<GrpcSection>,
    /// The dialect and the statements, if clients speak SQL.
    #[serde(skip_serializing_if = "super::sql::Section::is_empty")]
    sql: super::sql::Section,
    /// How a node says that it can serve clients; by default it accepts a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    ready: Option<Probe>,
    /// How a node says whether it leads.
    #[serde(skip_serializing_if = "Option::is_none")]
    leader: Option<Probe>,
    /// How a node is told to lead.
    #[serde(skip_serializing_if = "Option::is_none")]
    promote: Option<Probe>,
    /// How it says that no asynchronous work is left.
    #[serde(skip_serializing_if = "Settled::is_empty")]
    settled: Settled,
    /// How a replica tells its position and the digest of its state.
    #[serde(skip_serializing_if = "Option::is_none")]
    agreement: Option<Probe>,
    /// The requests that log a client in.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<Steps>,
    /// Which responses ask for another login, beside the usual ones.
    #[serde(rename = "logged-out", skip_serializing_if = "Option::is_none")]
    logged_out: Option<Expression>,
    /// Which answers mean that nothing happened, for all requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    fail: Option<Expression>,
    /// Why some nodes refuse by design, if they do.
    #[serde(skip_serializing_if = "Option::is_none")]
    refuses: Option<String>,
    /// The command of a client, if clients are programs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    client: Vec<Template>,
    /// The command of a program that gets the requests on its standard input.
    #[serde(skip_serializing_if = "Option::is_none")]
    embedded: Option<Vec<Template>>,
    /// Whether all nodes have the same data directory, if the test says so.
    #[serde(rename = "shared-directory", skip_serializing_if = "Option::is_none")]
    shared_directory: Option<bool>,
    /// What such a client speaks.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    operations: Vec<String>,
    /// A command that prints the version of the program under test.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    version: Vec<Template>,
    /// The test's `workload.operations` and `initial` as text, if it has them.
    #[serde(skip)]
    declaration: Option<Arc<str>>,
    /// Those of the test's `workload.operations` that change something.
    #[serde(skip)]
    declared_writes: Vec<String>,
    /// Who has created its nodes. It follows from the test's section `cluster`.
    #[serde(skip)]
    origin: connection::Origin,
    /// The requests for each operation, if clients speak HTTP or gRPC.
    #[serde(flatten)]
    requests: BTreeMap<String, Steps>,
}

fn is_one(count: &usize) -> bool {
    *count == 1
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
            settings: Settings::default(),
            tolerates: None,
            error_statuses: None,
            max_damaged_nodes: 1,
            shares_nothing: false,
            ports: vec!["main".to_owned()],
            start: Commands::None,
            env: BTreeMap::new(),
            roles: Roles::default(),
            role: None,
            changed: vec![],
            is_joining: false,
            vary: None,
            agreement: None,
            init: None,
            faults: BTreeMap::new(),
            files: BTreeMap::new(),
            before: Commands::None,
            at: vec![],
            allows_side_effects: false,
            has_records: false,
            http: None,
            grpc: None,
            sql: Default::default(),
            ready: None,
            leader: None,
            promote: None,
            settled: Settled::default(),
            session: None,
            logged_out: None,
            fail: None,
            refuses: None,
            client: vec![],
            embedded: None,
            shared_directory: None,
            operations: vec![],
            version: vec![],
            declaration: None,
            declared_writes: vec![],
            origin: connection::Origin::default(),
            requests: BTreeMap::new(),
        }
    }
}

impl Declared {
    /// Reads the fields that follow on `name`. What they do not say stays.
    pub(crate) fn read<'de, A: MapAccess<'de>>(self, name: String, mut map: A) -> Result<Self, A::Error> {
        let mut it = Declared { name, ..self };
        // A system that ships knows its own settings only.
        let open = it.settings.is_empty();
        let (mut given, mut deferred) = (Vec::new(), None);
        while let Some(field) = map.next_key::<String>()? {
            given.push(field.clone());
            match field.as_str() {
                "tolerates" => it.tolerates = Some(map.next_value()?),
                // Later keys may show that the system is the user's own.
                "settings" if it.built_in_dialect().is_some() => deferred = Some(map.next_value()?),
                "settings" if !open => {
                    for (name, value) in map.next_value::<BTreeMap<String, Json>>()? {
                        it.replace(&name, value).map_err(de::Error::custom)?;
                    }
                }
                "agreement" | "vary" => {
                    it.read_unless_operation(field, map.next_value()?).map_err(de::Error::custom)?
                }
                key if it.read_key(key, &mut map)? => {}
                _ if OPERATIONS.contains(&field.as_str()) => {
                    drop(it.requests.insert(field, map.next_value()?))
                }
                _ => {
                    // Whether the workload has such an operation is checked later.
                    let Some(requests) = map.next_value().ok().filter(Steps::resembles) else {
                        let known: Vec<&str> =
                            FIELDS.iter().copied().chain(["file-system"]).chain(OPERATIONS).collect();
                        return Err(de::Error::unknown_field(&field, known.leak()));
                    };
                    it.requests
                        .insert(field, de::Deserialize::deserialize(requests).map_err(de::Error::custom)?);
                }
            }
        }
        it.complete_sql(&given, deferred).map_err(de::Error::custom)?;
        if it.at.is_empty() {
            it.at = it.roles.addresses();
        }
        // Servers that already run need none of a built-in system's start-up.
        let inherited = |key: &str| !it.at.is_empty() && !given.iter().any(|field| field == key);
        for (key, commands) in [("start", &mut it.start), ("before", &mut it.before)] {
            if inherited(key) {
                *commands = Commands::None;
            }
        }
        it.files.retain(|_, _| !inherited("files"));
        it.user.take_if(|_| inherited("user"));
        Ok(it)
    }

    /// Takes `session`, `agreement` and `settled` for requests of operations, if the workload has operations of those names.
    fn yield_to_operations(&mut self, operations: &[&str]) {
        if let Some(steps) = self.session.take_if(|_| operations.contains(&"session")) {
            self.requests.insert("session".to_owned(), steps);
        }
        let is_operation = |it: &mut Probe| {
            operations.contains(&"agreement") && it.request().is_some_and(|it| it.position.is_none())
        };
        if let Some(Probe::Request(request)) = self.agreement.take_if(is_operation) {
            self.requests.insert("agreement".to_owned(), Steps { all: vec![*request], listed: false });
        }
        let all: Option<Vec<Request>> = self.settled.probes.iter().map(|it| it.request().cloned()).collect();
        if let Some(all) = all.filter(|all| !all.is_empty() && operations.contains(&"settled")) {
            let listed = std::mem::take(&mut self.settled).listed;
            self.requests.insert("settled".to_owned(), Steps { all, listed });
        }
    }

    /// Takes the last request of each writing operation to change something even if it is a GET, so that it is
    /// not sent twice.
    fn mark_writes(&mut self) {
        let writes = Vec::from_iter(self.requests.keys().map(|name| self.is_write(name)));
        for (steps, writes) in self.requests.values_mut().zip(writes) {
            if let Some(last) = steps.all.iter_mut().rfind(|step| writes && step.repeat.is_none()) {
                last.safe.get_or_insert(false);
            }
        }
    }

    /// Whether an operation is known to change something.
    fn is_write(&self, name: &str) -> bool {
        match self.declaration {
            Some(_) => self.declared_writes.iter().any(|write| write == name),
            None => OPERATIONS.contains(&name) && !["read", "contains", "poll"].contains(&name),
        }
    }

    /// The built-in system that it is, apart from the changes that a file has made.
    fn shipped(&self) -> Option<&'static Shipped> {
        Shipped::find(&self.name).filter(|_| !self.only_shares_name())
    }

    /// The client of a built-in system, where HTTP does not do.
    fn built_in_speaker(&self) -> Option<&'static dyn Speaker> {
        self.shipped()?.speaker
    }

    /// That, or the SQL client.
    pub(crate) fn speaker(&self) -> Option<&'static dyn Speaker> {
        self.built_in_speaker().or_else(|| Some(self.sql.dialect?.speaker()))
    }

    /// By what it wants to be judged.
    pub(crate) fn claims(&self) -> Option<Result<String, String>> {
        let scope = known(json!({"settings": *self.settings}));
        let own = self.claims.as_ref().map(|claims| claims.render(&scope));
        own.or_else(|| Some(Ok(self.sql_claim()?.to_owned())))
    }

    /// Changes by what it wants to be judged.
    pub(crate) fn claim(&mut self, model: &str) -> Result<(), String> {
        self.claims = Some(Template::text(model)?);
        Ok(())
    }

    /// The definition of the built-in system of the same name.
    fn built_in(&self) -> Option<Declared> {
        super::section::built_in(self.shipped()?.name)?.ok()
    }

    /// Whether the claim is the user's rather than that of a built-in system.
    pub(crate) fn has_own_claim(&self) -> bool {
        self.claims != self.built_in().and_then(|system| system.claims)
    }

    /// `HOST:PORT` of each node that already runs.
    pub(crate) fn addresses(&self) -> Vec<&str> {
        self.at
            .iter()
            .map(|at| {
                at.strip_prefix("http://").or(at.strip_prefix("https://")).unwrap_or(at).trim_end_matches('/')
            })
            .collect()
    }

    /// Whether each client is a process. Beside requests, the program only answers probes.
    pub(crate) fn has_client_program(&self) -> bool {
        !self.client.is_empty() && self.requests.is_empty()
    }

    /// Whether a program of the user's gets the operations, as lines of JSON.
    pub(crate) fn has_operations_program(&self) -> bool {
        self.has_client_program() || self.is_embedded()
    }

    pub(crate) fn has_port(&self, name: &str) -> bool {
        let named = |part: &Declared, port: &String| {
            port == name || part.role.as_ref().is_some_and(|role| name == format!("{role}.{port}"))
        };
        self.parts().iter().any(|part| part.ports.iter().any(|port| named(part, port)))
    }

    /// The operations that its clients support.
    pub(crate) fn speaks(&self) -> Vec<&str> {
        match (!self.has_operations_program(), self.operations.is_empty()) {
            (true, _) if let Some(speaker) = self.speaker() => speaker.operations().to_vec(),
            (true, _) => self.requests.keys().map(String::as_str).collect(),
            (false, true) => vec!["read", "write", "cas"],
            (false, false) => self.operations.iter().map(String::as_str).collect(),
        }
    }

    /// Whether this mode of a read reaches the system.
    pub(crate) fn passes_mode(&self, mode: ReadMode) -> bool {
        if let Some(speaker) = self.speaker() {
            return mode == ReadMode::Stale && speaker.shows_replicas();
        }
        // A request that asks for the mode heeds it; a program is told it.
        self.has_operations_program() || self.request_wants("read", "mode") == Some(true)
    }

    /// Whether what is sent for an operation uses a variable; `None` if it has no requests.
    pub(crate) fn request_wants(&self, f: &str, name: &str) -> Option<bool> {
        Some(self.requests.get(f)?.all.iter().flat_map(|step| self.sent(step)).any(|sent| sent.wants(name)))
    }

    /// Whether an operation's requests give it a result; `None` if it has none.
    pub(crate) fn request_has_result(&self, f: &str) -> Option<bool> {
        Some(self.requests.get(f)?.all.iter().any(|step| step.result().is_some()))
    }

    /// Replaces the paths of certificates and keys by what `locate` finds for them.
    pub(crate) fn locate_certificates(&mut self, locate: &dyn Fn(&str) -> Option<String>) {
        self.locate_protocol_files(locate);
        for name in connection::FILES {
            if let Some(found) = self.settings.get(name).and_then(Json::as_str).and_then(locate) {
                self.settings.insert(name.to_owned(), found.into());
            }
        }
    }

    /// Replaces the words of commands that are file names by what `locate` finds for them. Nodes see
    /// those files only if they run `here`.
    pub(crate) fn locate_files(&mut self, here: bool, locate: &dyn Fn(&str) -> Option<String>) {
        let locate = |word: &str| word.contains(['/', '.']).then(|| locate(word)).flatten();
        let replace = |word: &mut Template| {
            if let Some(found) = locate(word.source()).and_then(|path| Template::text(&path).ok()) {
                *word = found;
            }
        };
        self.local_words_mut().into_iter().for_each(replace);
        self.node_words_mut().filter(|_| here).for_each(replace);
        if let Some(found) = self.settings.get("bin").and_then(Json::as_str).filter(|_| here).and_then(locate)
        {
            self.settings.insert("bin".to_owned(), found.into());
        }
    }
}

/// An operation in the words of a history, to try templates and services with.
fn sample_operation(f: &str) -> Json {
    // A key of its own for each kind of object.
    match f {
        "ready" | "leader" | "promote" | "settled" | "agreement" | "session" | "init" => json!({}),
        "cas" => json!({"f": f, "key": 1, "value": [1, 2]}),
        "txn" => json!({"f": f, "value": [["append", 2, 3], ["r", 2, null]]}),
        "read" | "delete" => json!({"f": f, "key": 1}),
        "enqueue" => json!({"f": f, "key": 3, "value": 1}),
        "dequeue" | "drain" => json!({"f": f, "key": 3}),
        "push" => json!({"f": f, "key": 4, "value": 1}),
        "pop" => json!({"f": f, "key": 4}),
        "acquire" | "release" => json!({"f": f, "key": 5, "value": null}),
        "use" => json!({"f": f, "key": 5, "value": 1}),
        "generate" => json!({"f": f, "key": 6}),
        "transfer" => json!({"f": f, "value": {"from": 10, "to": 11, "amount": 1}}),
        "send" | "poll" => json!({"f": f, "key": 9, "value": 0}),
        "append" => json!({"f": f, "key": 7, "value": 1}),
        "add" | "remove" | "contains" => json!({"f": f, "key": 8, "value": 1}),
        _ => json!({"f": f, "key": 1, "value": 1}),
    }
}

/// Names that live as long as the program: they are as few as the test files that it reads.
fn kept(names: &[impl AsRef<str>]) -> Vec<&'static str> {
    names.iter().map(|name| &*name.as_ref().to_owned().leak()).collect()
}
