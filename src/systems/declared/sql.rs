//! A declared system whose clients speak SQL.

use super::{Commands, Declared, Template, settings::Settings};
use crate::{
    adapter::readiness::NotReady,
    diagnostic::did_you_mean,
    scenario::{Test, system::Given},
    systems::{
        postgres::EARLIER_START,
        shipped::Shipped,
        sql::{self, Database, Dialect, Extra, Form, Isolation, Reads, SETTINGS, Setup, Survey},
    },
};
use checkers::transactions::{ConsistencyModel, predicate};
use serde_json::Value as Json;
use std::time::Duration;

/// Some bugs need a row that is inserted and updated at once, which only fresh keys have.
const OPS_PER_KEY: u32 = 12;

impl Declared {
    /// The dialect of the built-in system of its name.
    pub(super) fn built_in_dialect(&self) -> Option<Dialect> {
        Shipped::find(&self.name)?.speaker?.dialect()
    }

    pub(crate) fn dialect(&self) -> Option<Dialect> {
        self.speaker()?.dialect()
    }

    /// Whether it is the user's own, although a built-in system has its name. Files had their own `mysql`
    /// before that was built in.
    pub(super) fn only_shares_name(&self) -> bool {
        let has_own_client = !self.client.is_empty() || !self.requests.is_empty() || self.is_embedded();
        self.built_in_dialect()
            .is_some_and(|it| self.sql.dialect.is_some() || it == Dialect::Mysql && has_own_client)
    }

    /// Completes a section that has been read, in which these keys were `given`. `settings` are those of a
    /// system with the name of a built-in database.
    pub(super) fn complete_sql(
        &mut self,
        given: &[String],
        settings: Option<Settings>,
    ) -> Result<(), String> {
        let is_given = |key: &str| given.iter().any(|field| field == key);
        let of_own_system =
            ["start", "roles", "at", "ports", "init", "ready", "leader", "promote", "settled"];
        if self.sql.dialect == self.built_in_dialect() && !of_own_system.into_iter().any(is_given) {
            self.sql.dialect = None;
        }
        if self.only_shares_name() {
            self.doc.retain(|_| is_given("doc"));
            self.user.take_if(|_| !is_given("user"));
            for (key, commands) in [("start", &mut self.start), ("before", &mut self.before)] {
                if !is_given(key) {
                    *commands = Commands::None;
                }
            }
            self.settings = settings.unwrap_or_default();
        } else {
            for (name, value) in settings.iter().flat_map(|all| all.iter()) {
                self.replace(name, value.clone())?;
            }
            self.update_start();
        }
        for (name, values) in SETTINGS.into_iter().filter(|_| self.sql.dialect.is_some()) {
            let value = self.settings.remove(name).unwrap_or(values[0].into());
            self.settings.insert(name.to_owned(), canonical(name, value));
        }
        Ok(())
    }

    /// A stored test has the start command of its release, which must still count as the built-in one.
    fn update_start(&mut self) {
        let mut start = self.start.clone();
        for word in start.words_mut() {
            let updated = Template::text(&word.source().replace(EARLIER_START.0, EARLIER_START.1));
            updated.into_iter().for_each(|updated| *word = updated);
        }
        if start != self.start && self.built_in().is_some_and(|system| system.start == start) {
            self.start = start;
        }
    }

    fn setting<T>(&self, name: &str, parse: fn(&str) -> Option<T>) -> Option<T> {
        parse(self.settings.get(name)?.as_str()?)
    }

    /// What its dialect promises at its isolation level.
    pub(super) fn sql_claim(&self) -> Option<&'static str> {
        let (dialect, isolation) = (self.dialect()?, self.setting("isolation", Isolation::named)?);
        Some(match dialect.claim(isolation, self.setting("reads", Reads::named)?) {
            // All its transactions go to one primary.
            "serializable" if dialect == Dialect::Postgres && self.shipped().is_some() => {
                "strong-session-serializable"
            }
            claim => claim,
        })
    }

    /// What its SQL client needs for a run, if it has one.
    pub(super) fn sql_setup(&self, seed: u64, op_timeout: Duration, extra: Extra) -> Option<Setup> {
        let port = |part: &Declared| match self.shipped() {
            Some(_) => Some("main".to_owned()),
            None => part.ports.last().cloned().filter(|_| !part.is_backend()),
        };
        let dialect = self.dialect()?;
        let of_roles = self.views().into_iter().flat_map(|(view, nodes)| vec![port(&view); nodes.len()]);
        let claim = self.claims().and_then(|claim| claim.ok()?.parse::<ConsistencyModel>().ok());
        let snapshot = "snapshot-isolation".parse().ok();
        Some(Setup {
            dialect,
            section: self.sql.clone(),
            isolation: self.setting("isolation", Isolation::named)?,
            reads: self.setting("reads", Reads::named)?,
            forbids_phantoms: claim.zip(snapshot).is_some_and(|(claim, snapshot)| claim.implies(snapshot)),
            ports: if self.roles.is_empty() { vec![port(self)] } else { of_roles.collect() },
            has_init: self.init.is_some(),
            extra,
            seed,
            op_timeout,
        })
    }

    pub(super) fn apply_sql_defaults(&self, test: &mut Test, given: &Given<'_>) {
        let Some(dialect) = self.dialect() else { return };
        if self.shipped().is_none()
            && test.workload.operations.is_none()
            && !given.contains("workload.name")
            && test.workload.name == Test::default().workload.name
        {
            "append".clone_into(&mut test.workload.name);
        }
        let is_usual = test.workload.ops_per_key == Test::default().workload.ops_per_key;
        if ["append", "wr", predicate::NAME].contains(&&*test.workload.name)
            && is_usual
            && !given.contains("workload.ops-per-key")
        {
            test.workload.ops_per_key = OPS_PER_KEY;
        }
        let starts_servers = self.shipped().is_some() && self.at.is_empty() && !test.is_deployed();
        if dialect == Dialect::Mysql
            && starts_servers
            && test.cluster.hosts.is_empty()
            && !given.contains("cluster.nodes")
        {
            test.cluster.nodes = 1;
        }
    }

    /// What is wrong with `sql`, or contradicts it.
    pub(super) fn wrong_sql(&self) -> Option<String> {
        let Some(dialect) = self.dialect() else {
            return (!self.sql.is_empty()).then(|| match self.shipped() {
                Some(_) => format!("`sql` does not apply to {}: give your system another `name`", self.name),
                None => "`sql` needs a `dialect`: postgres or mysql".to_owned(),
            });
        };
        if self.sql.dialect.is_some() && self.shipped().is_some() {
            return Some(format!("{} has a built-in client: give your system another `name`", self.name));
        }
        let others = [
            ("client", !self.client.is_empty()),
            ("embedded", self.is_embedded()),
            ("session", self.session.is_some()),
            ("logged-out", self.logged_out.is_some()),
            ("fail", self.fail.is_some()),
        ];
        let other =
            self.requests.keys().next().map(String::as_str).or(others.iter().find(|it| it.1).map(|it| it.0));
        if let Some(key) = other.filter(|_| self.shipped().is_none()) {
            return Some(format!("`{key}` cannot be used with `sql`, which sends all operations"));
        }
        if self.at.iter().any(|address| address.contains("://")) {
            return Some(format!("`at` of {} takes HOST:PORT; for TLS, set `tls: true`", self.name));
        }
        let wrong_value = SETTINGS.iter().find_map(|(name, _)| self.wrong_value(name, &Json::Null));
        wrong_value.or_else(|| self.sql.mistake(dialect))
    }

    /// The settings of a declared SQL system that neither its client nor a template reads.
    pub(super) fn unread_sql_settings(&self) -> Option<String> {
        self.dialect().filter(|_| self.shipped().is_none())?;
        let known =
            Vec::from_iter(SETTINGS.iter().map(|it| it.0).chain(self.connection_settings().iter().copied()));
        let unread = self.settings.keys().filter(|name| !known.contains(&name.as_str()) && !self.uses(name));
        let described = |name: &String| {
            let hint = match &*name.to_lowercase().replace(['-', '_'], "") {
                "sslmode" | "ssl" => "; use `tls` and `tls-verify`".to_owned(),
                "sslrootcert" | "sslca" => "; use `tls-ca`".to_owned(),
                "dbname" | "db" => "; use `database`".to_owned(),
                "host" | "port" | "url" => "; use `at`, beside `settings`".to_owned(),
                "schema" | "options" | "channelbinding" => "; it belongs in `sql`".to_owned(),
                _ => did_you_mean(name, &known),
            };
            format!("the setting `{name}` is read neither by the SQL client nor by a template{hint}")
        };
        let all = Vec::from_iter(unread.map(described));
        (!all.is_empty()).then(|| format!("{}\n(the client reads {})", all.join("\n"), known.join(", ")))
    }

    /// A warning if `reads` changes nothing in a test.
    pub(super) fn unused_reads(&self, test: &Test) -> Option<String> {
        let (needed, other) = match self
            .setting("reads", Reads::named)
            .filter(|_| self.dialect().is_some())?
        {
            Reads::Primary => return None,
            Reads::Local => (&["read"][..], "`reads: replicas` is for read-only transactions"),
            Reads::Replicas => (&["txn", predicate::READ][..], "`reads: local` is for reads of single keys"),
        };
        let is_unused =
            test.try_workload().is_ok() && !test.operations().into_iter().any(|f| needed.contains(&f));
        is_unused.then(|| {
            format!("the setting `reads` has no effect on the workload `{}`: {other}", test.workload.name)
        })
    }

    pub(super) fn sql_forms(&self) -> Vec<&'static str> {
        self.sql.forms().into_iter().filter(|_| self.dialect().is_some()).map(Form::name).collect()
    }

    pub(super) fn with_sql_forms(&self, forms: &[&str]) -> Option<Declared> {
        let mut changed = self.dialect().map(|_| self.clone())?;
        changed.sql.use_forms(&Vec::from_iter(forms.iter().filter_map(|name| Form::named(name))));
        Some(changed)
    }

    /// The workload `predicate` has its own tables and statements, and would silently test those instead of the user's.
    pub(super) fn unused_statements(&self, test: &Test) -> Option<String> {
        let replaced = self.sql.replaced_data_statements().join("`, `");
        (extra_tables(test) == Extra::Rows && !replaced.is_empty()).then(|| {
            format!("the workload `predicate` does not use `{replaced}` of `sql.statements`; to choose a storage engine, set `sql.engine`")
        })
    }

    /// The servers of `at`, for use outside a run.
    pub(crate) fn database(&self, op_timeout: Duration, extra: Extra) -> Result<Database, String> {
        let setup = self.sql_setup(0, op_timeout, extra).ok_or("the system has no SQL dialect")?;
        Ok(Database::new(setup, self.access()?.into(), ""))
    }

    /// Asks the first server of `at` what it is.
    pub(crate) async fn survey(&self) -> Result<Survey, NotReady> {
        let access = self.access()?;
        let dialect = self.dialect().ok_or("the system has no SQL dialect")?;
        sql::survey(dialect, &access).await.map_err(|why| why.map(|why| access.redact(why)))
    }
}

pub(super) fn extra_tables(test: &Test) -> Extra {
    let has_rows = test.try_workload().is_ok() && test.operations().contains(&predicate::WRITE);
    if has_rows { Extra::Rows } else { Extra::None }
}

/// The usual spelling of a setting's value, such as `repeatable read` for `REPEATABLE-READ`.
pub(super) fn canonical(name: &str, value: Json) -> Json {
    let level = value.as_str().and_then(Isolation::named).filter(|_| name == "isolation");
    level.map_or(value, |level| level.name().into())
}
