//! What the clients of one run share: its table, which it creates and drops, and the way to a node that
//! takes writes.

use super::{
    Dialect, Form, Isolation, Reads, Section,
    connection::{Cause, Connection, Error},
    integrity::Integrity,
    replication,
    statements::{self, Filling, Name},
    table::{self, Extra, Table},
};
use crate::{
    adapter::{
        Node, exchange,
        readiness::{NotReady, Obstacle},
    },
    systems::support::access::Access,
    time,
    warning::Warning,
};
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// How long the table may take to be created or dropped.
const SCHEMA_PATIENCE: Duration = Duration::from_secs(20);
/// How many connections are opened to find the primary behind one address.
const BALANCED_TRIES: u32 = 8;

/// What a test says about its SQL client.
#[derive(Clone, Debug)]
pub(crate) struct Setup {
    pub(crate) dialect: Dialect,
    pub(crate) section: Section,
    pub(crate) isolation: Isolation,
    pub(crate) reads: Reads,
    /// Whether the claim forbids phantoms. Only then is a key that a range lacks taken to be absent.
    pub(crate) forbids_phantoms: bool,
    /// The port of each node in turn, or `None` for one that takes no SQL. The last applies to all further nodes.
    pub(crate) ports: Vec<Option<String>>,
    /// Whether the table must not be created until `init` has run.
    pub(crate) has_init: bool,
    pub(crate) extra: Extra,
    pub(crate) seed: u64,
    pub(crate) op_timeout: Duration,
}

pub(crate) struct Database {
    pub(super) setup: Setup,
    access: Arc<Access>,
    /// The MySQL database that is created for the table, if the test names none.
    own_database: Option<String>,
    state: Mutex<State>,
}

struct State {
    table: Arc<Table>,
    awaits_init: bool,
    /// Where the table was created, and whether all statements of that have succeeded.
    created: Option<(String, bool)>,
    /// The addresses at which the table has been seen.
    seen: BTreeSet<String>,
    /// By statement, prepared or not: why the server has always refused it, or `None` once it has run.
    refusals: BTreeMap<(Name, bool), Option<String>>,
    integrity: Integrity,
    /// Whether `DELETE` takes `RETURNING`.
    deletes_return_rows: bool,
}

impl Database {
    /// `run` names the table where the nodes are the run's own, so that a crash image finds it again.
    pub(crate) fn new(setup: Setup, access: Arc<Access>, run: &str) -> Database {
        let unique = if access.key_prefix.is_empty() { run } else { &access.key_prefix };
        let own = match access.managed && access.key_prefix.is_empty() {
            true => None,
            false => Some(format!("tribunal_{:010x}", table::digest(unique) >> 24)),
        };
        let needs_database = setup.dialect == Dialect::Mysql && access.database.is_none();
        let own_database = needs_database.then(|| own.clone().unwrap_or("tribunal".to_owned()));
        let name =
            own_database.as_ref().map(|database| format!("{database}.kv")).or(own).unwrap_or("kv".to_owned());
        let name = setup.section.qualified(&name);
        let table = Table { dialect: setup.dialect, section: setup.section.clone(), name, key_prefix: None };
        let state = State {
            table: Arc::new(table),
            awaits_init: setup.has_init,
            created: None,
            seen: BTreeSet::new(),
            refusals: BTreeMap::new(),
            integrity: Integrity::default(),
            deletes_return_rows: setup.dialect == Dialect::Postgres,
        };
        Database { setup, access, own_database, state: Mutex::new(state) }
    }

    pub(super) fn table(&self) -> Arc<Table> {
        self.state.lock().table.clone()
    }

    pub(super) fn deletes_return_rows(&self) -> bool {
        self.state.lock().deletes_return_rows
    }

    pub(super) fn redact(&self, text: String) -> String {
        self.access.redact(text)
    }

    pub(crate) fn on_fault(&self, kind: nemesis::AnyKind) {
        self.state.lock().integrity.on_fault(kind);
    }

    pub(crate) fn init_has_run(&self) {
        self.state.lock().awaits_init = false;
    }

    /// The address of every node that takes SQL, in a ring that begins with this one.
    pub(in crate::systems) fn addresses(&self, node: &Node) -> Vec<String> {
        let (ports, running) = (&self.setup.ports, &self.access.running);
        let address = |id: u32| {
            let port = ports.get(id as usize - 1).or(ports.last())?.as_deref()?;
            let peer = || node.peers.iter().find(|peer| peer.id == id)?.ports.get(port);
            let known = if id == node.id { node.ports.get(port) } else { peer() };
            running.get(id as usize - 1).cloned().or(known.map(ToString::to_string))
        };
        let count = running.len().max(node.peers.len() + 1) as u32;
        let others = (node.id + 1..=count).chain(1..node.id).filter_map(address);
        std::iter::once(address(node.id).unwrap_or_default()).chain(others).collect()
    }

    /// How long a statement may wait for a lock, in the dialect's unit. A deadlock, or a lock of a client
    /// that is cut off, must end a transaction before its outcome becomes unknown.
    pub(super) fn lock_timeout(&self) -> String {
        match self.setup.dialect {
            Dialect::Postgres => (self.setup.op_timeout.as_millis() / 10).max(1).to_string(),
            Dialect::Mysql => (self.setup.op_timeout.as_secs() / 2).max(1).to_string(),
        }
    }

    /// The statements of a name that has no values.
    pub(super) fn texts(&self, name: Name) -> Vec<String> {
        let (table, lock_timeout) = (self.table(), self.lock_timeout());
        let isolation = self.setup.isolation.name().to_uppercase();
        let words = [("table", &table.name), ("isolation", &isolation), ("lock_timeout", &lock_timeout)];
        let words = words.map(|(placeholder, word)| (placeholder, Filling::Word(word)));
        let all = table.statements(name);
        let mut all =
            Vec::from_iter(all.iter().map(|text| statements::render(table.dialect, text, &words).literal));
        for (extra, create) in table.extras(self.setup.extra) {
            match name {
                Name::Create => all.extend(create),
                Name::Drop => all.push(format!("DROP TABLE IF EXISTS {extra}")),
                _ => {}
            }
        }
        match (&self.own_database, name) {
            (Some(own), Name::Create) => all.insert(0, format!("CREATE DATABASE IF NOT EXISTS {own}")),
            (Some(own), Name::Drop) => all.push(format!("DROP DATABASE IF EXISTS {own}")),
            _ => {}
        }
        all
    }

    pub(in crate::systems) async fn open(&self, address: &str) -> Result<Connection, NotReady> {
        let mut connection = Connection::open(self.setup.dialect, &self.access, address).await?;
        for statement in self.texts(Name::Connect) {
            connection.ask(&statement).await.map_err(|error| failure(&statement, &error))?;
        }
        Ok(connection)
    }

    /// A server that cannot tell is taken to accept writes.
    pub(in crate::systems) async fn is_replica(&self, connection: &mut Connection) -> Result<bool, NotReady> {
        // Outside a transaction, a proxy may send the question to a replica behind it.
        let in_transaction = self.setup.dialect == Dialect::Mysql;
        if in_transaction {
            connection.ask("START TRANSACTION").await?;
        }
        let statement = self.texts(Name::IsReplica).concat();
        let answer = connection.ask(&statement).await;
        if in_transaction {
            connection.ask("ROLLBACK").await?;
        }
        match answer {
            Ok(reply) => Ok(!matches!(reply.first(), None | Some("f" | "0" | "OFF" | "off"))),
            Err(error)
                if error.cause == Cause::Invalid
                    && !self.setup.section.statements.contains_key(&Name::IsReplica) =>
            {
                Ok(false)
            }
            Err(error) => Err(failure(&statement, &error)),
        }
    }

    /// A connection to the first node if it takes writes. Otherwise one to the first other node that does, and
    /// one to the node.
    pub(super) async fn writer_among(
        &self,
        addresses: &[String],
    ) -> Result<(Connection, Option<Connection>), NotReady> {
        let mut own = self.open(&addresses[0]).await?;
        if !self.is_replica(&mut own).await? {
            return Ok((own, None));
        }
        let visit = async |address: &String| {
            let mut other = self.open(address).await?;
            Ok::<_, NotReady>((self.is_replica(&mut other).await?, other))
        };
        let (mut visits, mut silent) = (FuturesUnordered::from_iter(addresses[1..].iter().map(visit)), None);
        while let Some(visited) = visits.next().await {
            match visited {
                Ok((false, writer)) => return Ok((writer, Some(own))),
                Ok((true, _)) => {}
                Err(why) => silent = Some(why),
            }
        }
        match silent {
            Some(why) => {
                Err(why.map(|why| format!("it is read-only, and no other node takes writes: {why}")))
            }
            // A load balancer may have asked a standby. A real standby refuses every write, but a read-only
            // MySQL server takes those of an administrator.
            None if self.setup.dialect == Dialect::Postgres => Ok((own, None)),
            None if self.access.running.is_empty() => Err("every node is read-only".into()),
            None => Err(Obstacle::Misconfigured.because("every node is read-only")),
        }
    }

    /// Connects to a node that has the run's table. Creates the table first if it is due.
    pub(in crate::systems) async fn ready(&self, node: &Node) -> Result<Connection, NotReady> {
        let address = self.addresses(node).swap_remove(0);
        let mut own = self.open(&address).await?;
        let created = self.state.lock().created.clone();
        if !self.has_table(&mut own).await? || matches!(created, Some((_, false))) {
            if self.state.lock().awaits_init {
                return Err("`init` has not run yet".into());
            }
            // A second table of the same name would hide that the nodes do not replicate.
            let has_lost_it = self.state.lock().seen.contains(&address) && !self.is_replica(&mut own).await?;
            if has_lost_it || !matches!(created, Some((_, true))) {
                self.create(&self.addresses(node)).await?;
            }
            if !self.has_table(&mut own).await? {
                let (table, at) = (self.table(), self.state.lock().created.clone().unwrap_or_default().0);
                return Err(format!(
                    "the table {} was created at {at} and has not reached this node; all nodes must serve one database",
                    table.name
                ).into());
            }
        }
        self.state.lock().seen.insert(address);
        Ok(own)
    }

    async fn has_table(&self, connection: &mut Connection) -> Result<bool, NotReady> {
        let table = self.table();
        let last = table.extras(self.setup.extra).pop().map_or(table.name.clone(), |(name, _)| name);
        let statement = format!("SELECT 1 FROM {last} WHERE 1 = 0");
        match connection.ask(&statement).await {
            Ok(_) => Ok(true),
            Err(error) if error.cause == Cause::MissingTable => Ok(false),
            Err(error) => Err(self.table_failure(&statement, &error)),
        }
    }

    /// Creates the tables through one of these nodes, and returns the connection to it.
    async fn create(&self, addresses: &[String]) -> Result<Connection, NotReady> {
        let mut writer = self.writer_among(addresses).await?.0;
        if self.access.avoids_side_effects && self.setup.dialect == Dialect::Mysql {
            // Clients and the clean-up use every node that takes writes.
            for address in addresses {
                let mut node = self.open(address).await?;
                if !self.is_replica(&mut node).await? {
                    replication::check_mysql_writer(&mut node).await?;
                }
            }
        }
        self.create_at(&mut writer).await.map(|()| writer)
    }

    async fn create_at(&self, writer: &mut Connection) -> Result<(), NotReady> {
        let may_be_published = self.access.avoids_side_effects && self.setup.dialect == Dialect::Postgres;
        let before = self.state.lock().created.replace((writer.address.clone(), false));
        let (own, statements) = (self.table(), self.texts(Name::Create));
        if may_be_published && let Err(why) = replication::check_before(writer, &own, &statements).await {
            // A compatible server may keep a table whose creation was rolled back.
            if self.has_table(writer).await == Ok(false) {
                self.state.lock().created = before;
            }
            return Err(why);
        }
        for (at, statement) in statements.iter().enumerate() {
            match writer.ask(statement).await {
                Ok(_) => {}
                Err(error) if matches!(error.cause, Cause::AlreadyExists | Cause::DuplicateKey) => {}
                Err(error) if error.cause == Cause::Denied && self.use_provided_table(writer).await => break,
                Err(error) => {
                    if at == 0 && matches!(error.cause, Cause::Denied | Cause::Invalid | Cause::ReadOnly) {
                        self.state.lock().created = before;
                    }
                    return Err(self.table_failure(statement, &error));
                }
            }
        }
        if may_be_published {
            replication::check_after(writer, &self.table()).await?;
        }
        self.state.lock().created = Some((writer.address.clone(), true));
        if self.setup.extra == Extra::Rows && self.setup.dialect == Dialect::Mysql {
            let trial =
                writer.ask(&format!("DELETE FROM {} WHERE 1 = 0 RETURNING k", self.table().name)).await;
            self.state.lock().deletes_return_rows = trial.is_ok();
        }
        Ok(())
    }

    /// Creates the tables on servers that already run, gives `work` a connection that takes writes, and drops them.
    pub(super) async fn with_table<T>(&self, work: impl AsyncFnOnce(Connection) -> T) -> Result<T, NotReady> {
        let created = time::timeout(SCHEMA_PATIENCE, self.create(&self.access.running));
        let result = match created.await.unwrap_or(Err("no response".into())) {
            Ok(writer) => Ok(work(writer).await),
            Err(why) => Err(why.map(|why| self.redact(why))),
        };
        if let Some(left) = self.drop_at(self.access.running.clone()).await {
            errln!("warning: {left}");
        }
        result
    }

    async fn use_provided_table(&self, writer: &mut Connection) -> bool {
        let (prefix, name) = (&self.access.key_prefix, self.setup.section.qualified(table::PROVIDED));
        let is_usable = self.setup.dialect == Dialect::Postgres
            && !prefix.is_empty()
            && self.setup.section.engine.is_none()
            && writer.ask(&format!("SELECT k, v FROM {name} LIMIT 0")).await.is_ok();
        if is_usable {
            let table = Table { name, key_prefix: Some(prefix.clone()), ..Table::clone(&self.table()) };
            self.state.lock().table = Arc::new(table);
        }
        is_usable
    }

    fn table_failure(&self, statement: &str, error: &Error) -> NotReady {
        let advice = match (error.cause, &self.own_database) {
            (Cause::Denied, Some(_)) => "; name a `database` in which the account may create a table",
            (Cause::Denied, None) => "; the account must be allowed to create a table",
            (Cause::ReadOnly, _) if !self.access.running.is_empty() => {
                return Obstacle::Misconfigured
                    .because(format!("no node takes writes, so there is no primary among them: {error}"));
            }
            _ => "",
        };
        failure(statement, error).map(|why| why + advice)
    }

    /// Drops the table, unless it ends with the nodes' data directories. Returns a warning if it may be left.
    pub(crate) async fn clean_up(&self, nodes: &[Node]) -> Option<String> {
        self.drop_at(nodes.iter().map(|node| self.addresses(node).swap_remove(0)).collect()).await
    }

    async fn drop_at(&self, addresses: Vec<String>) -> Option<String> {
        let (created_at, _) = self.state.lock().created.clone()?;
        if self.access.managed && self.access.key_prefix.is_empty() {
            return None;
        }
        let (statements, dropping) = (self.texts(Name::Drop), tokio::sync::Mutex::new(()));
        let drop_at = async |address: String| {
            let (mut connection, mut tries) = (self.open(&address).await?, 1);
            // Behind the address that took the table, a load balancer may have replicas too, or servers that
            // never got the table.
            while self.is_replica(&mut connection).await?
                || address == created_at
                    && tries < BALANCED_TRIES
                    && self.has_table(&mut connection).await == Ok(false)
            {
                match self.setup.dialect {
                    _ if address == created_at && tries < BALANCED_TRIES => tries += 1,
                    Dialect::Postgres if address == created_at => break,
                    _ => return Err("it is read-only".to_owned()),
                }
                connection = self.open(&address).await?;
            }
            // In turn: concurrent schema changes conflict in a multi-writer cluster.
            let _turn = dropping.lock().await;
            for statement in &statements {
                connection.ask(statement).await?;
            }
            Ok::<(), String>(())
        };
        // Wherever writes are taken: a fault may have left two primaries.
        let sql_nodes = addresses.into_iter().filter(|it| !it.is_empty());
        let attempts =
            join_all(sql_nodes.map(|address| time::timeout(SCHEMA_PATIENCE, drop_at(address)))).await;
        let mut errors = Vec::new();
        for attempt in attempts {
            errors.push(attempt.unwrap_or_else(|| Err("no response".to_owned())).err()?);
        }
        let (statements, why) = (statements.join("; "), self.access.redact(errors.into_iter().next()?));
        (!self.access.key_prefix.is_empty())
            .then(|| format!("the run's data could not be removed ({why}); remove it with `{statements}`"))
    }

    /// Notes whether the server took a statement.
    pub(super) fn note(&self, name: Name, is_prepared: bool, statement: &str, error: Option<&Error>) {
        let refusals = &mut self.state.lock().refusals;
        match error {
            None => drop(refusals.insert((name, is_prepared), None)),
            Some(error) if matches!(error.cause, Cause::Invalid | Cause::Denied | Cause::LevelRefused) => {
                refusals
                    .entry((name, is_prepared))
                    .or_insert_with(|| Some(format!("`{statement}`: {error}")));
            }
            Some(_) => {}
        }
    }

    /// Notes the error that has ended an operation, in case it shows corruption.
    pub(super) fn note_error(&self, error: &Error) {
        let replaced = self.setup.section.replaced_data_statements();
        self.state.lock().integrity.judge(error, &replaced).into_iter().for_each(exchange::met);
    }

    /// A statement that the server has never taken. A pass would not have tested its form.
    pub(crate) fn mistake(&self) -> Option<String> {
        let (state, has_rows) = (self.state.lock(), self.setup.extra == Extra::Rows);
        if has_rows && state.table.key_prefix.is_some() {
            return Some("the workload `predicate` needs an account that may create tables".to_owned());
        }
        if state.integrity.mistake.is_some() {
            return state.integrity.mistake.clone();
        }
        let ((name, is_prepared), why) =
            state.refusals.iter().find_map(|(key, why)| Some((*key, why.as_ref()?)))?;
        let only_prepared = is_prepared && state.refusals.get(&(name, false)) == Some(&None);
        let form = match name {
            _ if only_prepared => Some(Form::Prepared),
            _ if has_rows && name.has_values() => {
                return Some(format!("the workload `predicate` cannot run: the server refuses {why}"));
            }
            Name::Savepoint | Name::RollbackToSavepoint | Name::ReleaseSavepoint => Some(Form::Savepoint),
            Name::UpsertSet | Name::UpsertAppend | Name::UpsertAdd => Some(Form::Upsert),
            Name::Delete | Name::ReadLocked => Some(Form::DeleteInsert),
            Name::ReadRange => Some(Form::RangeRead),
            _ => None,
        };
        let or_exclude =
            form.map(|form| format!(", or exclude the form `{}`", form.name())).unwrap_or_default();
        Some(format!(
            "the server refuses {why}\nreplace `{}` in `sql.statements`{or_exclude}",
            name.written()
        ))
    }

    /// Says so if forms that the test has were not used, or the server has detected deliberate damage.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let (table, mut unused) = (self.table(), self.setup.section.forms());
        unused.retain(|form| !table.forms().contains(form));
        let unused: Vec<&str> = unused.into_iter().map(Form::name).collect();
        let of_forms = (!unused.is_empty()).then(|| {
            format!(
                "the account may not create a table, so {} was used, without {}",
                table.name,
                unused.join(", ")
            )
        });
        let of_damage = self.state.lock().integrity.warning.clone().map(Warning::information);
        of_forms.map(Warning::less_coverage).into_iter().chain(of_damage).collect()
    }

    /// An internal error of the server that no fault explains.
    pub(crate) fn doubt(&self) -> Option<String> {
        self.state.lock().integrity.doubt.clone()
    }
}

/// Marks an error of set-up that no retry can fix.
fn failure(statement: &str, error: &Error) -> NotReady {
    match error.cause {
        Cause::Invalid | Cause::Denied | Cause::LevelRefused => {
            Obstacle::Misconfigured.because(format!("`{statement}`: {error}"))
        }
        _ => error.to_string().into(),
    }
}
