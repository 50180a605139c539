//! The isolation table: runs transactions at each level of a SQL server, and compares the anomalies with
//! what the level promises.
//!
//! ```text
//! URL, variables, files ─▶ target ─▶ survey ─▶ schedules and two workloads for each level ─▶ Table ─▶ text, page, JSON
//! ```

pub(crate) mod advice;
mod anomalies;
pub(crate) mod level;
mod libpq;
mod mysql_client;
pub(crate) mod parameters;
pub(crate) mod report;
pub(crate) mod sources;
pub(crate) mod table;
pub(crate) mod target;
mod tls_demand;
mod url;

use self::{parameters::Tls, target::Server};
use crate::{
    adapter::readiness::{NotReady, Obstacle},
    installed,
    scenario::Test,
    systems::{
        declared::Declared,
        sql::{self, Database, Dialect, Engine, Extra, Form, Isolation, Reads, Survey, schedule},
    },
    time,
};
use anyhow::{Context, Result, bail};
use checkers::transactions::{ConsistencyModel, predicate};
use nemesis::Span;
use serde_json::json;
use std::time::Duration;

const SURVEY_PATIENCE: Duration = Duration::from_secs(20);
/// The share of a level's time that goes to its load. The rest is for its final reads and its check.
const LOAD_SHARE: f64 = 0.8;

const SNAPSHOT_SETTING: &str = "innodb_snapshot_isolation = ON";

/// The random workloads of a level.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Load {
    Append,
    Predicate,
}

/// What a server has said about itself.
pub(crate) struct Identity {
    pub(crate) survey: Survey,
    pub(crate) engine: Engine,
}

impl Identity {
    /// Whether the manual of its dialect describes it.
    pub(crate) fn has_manual(&self) -> bool {
        self.engine.is_original && !self.survey.is_other_product
    }

    fn has_snapshot_setting(&self) -> bool {
        self.survey.has_snapshot_isolation && self.engine.is_original
    }
}

/// How a server is tested.
pub(crate) struct Conditions {
    pub(crate) server: Server,
    /// Models that take the place of the documented ones.
    pub(crate) claims: Vec<(Isolation, ConsistencyModel)>,
    pub(crate) exclude: Vec<Form>,
    pub(crate) engine: Option<String>,
    pub(crate) conflicts: Vec<String>,
    pub(crate) allow_side_effects: bool,
    pub(crate) clients: u32,
    /// 0 for a closed loop.
    pub(crate) rate: f64,
    pub(crate) seed: u64,
}

/// What a level is held to.
pub(crate) struct Guarantee {
    pub(crate) model: ConsistencyModel,
    /// Where it comes from.
    pub(crate) source: &'static str,
    /// Whether the server's makers or the user have promised it. Otherwise, missing it is no violation.
    pub(crate) is_promised: bool,
}

impl Conditions {
    /// Asks the server what it is, and settles whether TLS is used, and which host if only one is.
    pub(crate) async fn survey(&mut self) -> Result<Survey> {
        if !self.server.needs_writer {
            return self.survey_first().await;
        }
        let (all, mut reasons) = (self.server.clone(), Vec::new());
        for address in &all.addresses {
            self.server = Server { addresses: vec![address.clone()], ..all.clone() };
            match self.survey_first().await {
                Ok(survey) if !survey.is_read_only => return Ok(survey),
                Ok(_) => reasons.push(format!("{}: it is read-only", self.server)),
                Err(error) => reasons.push(format!("{error:#}")),
            }
        }
        bail!("no host takes writes:\n{}", reasons.join("\n"))
    }

    async fn survey_first(&mut self) -> Result<Survey> {
        let mut with_tls = String::new();
        loop {
            let test = self.test(Isolation::Serializable, Load::Append, Span::ms(1_000), None)?;
            let system = test.system.get::<Declared>().context("the system is not declared")?;
            let silent = format!("no response within {SURVEY_PATIENCE:?}; check the URL's scheme and port");
            let survey = time::timeout(SURVEY_PATIENCE, system.survey()).await;
            match (survey.unwrap_or(Err(silent.into())), self.server.tls) {
                (Ok(survey), _) => return Ok(survey),
                (Err(why), Tls::Preferred)
                    if matches!(why.obstacle, Some(Obstacle::TlsFailed | Obstacle::NoTls)) =>
                {
                    if why.obstacle != Some(Obstacle::NoTls) {
                        with_tls = format!("\nTLS was tried first: {why}");
                    }
                    self.server.tls = Tls::Off;
                    self.server.settings.retain(|name, _| !name.starts_with("tls-"));
                }
                (Err(why), _) => bail!("{}: {why}{with_tls}", self.server),
            }
        }
    }

    fn database(&self, level: Isolation, identity: &Identity, extra: Extra) -> Result<Database, String> {
        let test = self
            .test(level, Load::Append, Span::ms(1_000), Some(identity))
            .map_err(|error| error.to_string())?;
        // A statement then waits for a lock for half a second or a second, and longer at a distant server.
        let least = Duration::from_secs(if self.server.dialect == Dialect::Postgres { 5 } else { 2 });
        let op_timeout = (least + 200 * identity.survey.round_trip).min(10 * least);
        test.system.get::<Declared>().ok_or("the system is not declared")?.database(op_timeout, extra)
    }

    /// The engine that the server gives to a table.
    pub(crate) async fn engine(&self, level: Isolation, survey: &Survey) -> Result<Engine, NotReady> {
        let so_far = Identity { survey: survey.clone(), engine: Engine::default() };
        sql::engine(&self.database(level, &so_far, Extra::None)?).await
    }

    /// Runs the fixed schedules of a level. `time` limits those that are not essential.
    pub(crate) async fn schedules(
        &self,
        level: Isolation,
        identity: &Identity,
        time: Duration,
        is_interrupted: &dyn Fn() -> bool,
    ) -> schedule::Report {
        let model = self.guarantee(level, Some(identity)).model;
        let plan = schedule::Plan {
            is_forbidden: &|name| anomalies::forbids(model, name),
            is_interrupted,
            time,
            is_postgres: self.server.dialect == Dialect::Postgres && identity.has_manual(),
            settings: if identity.has_snapshot_setting() { &[SNAPSHOT_SETTING] } else { &[] },
        };
        match self.database(level, identity, Extra::Schedules) {
            _ if identity.engine.is_provided => {
                schedule::Report::not_run("the account may not create tables".to_owned())
            }
            Ok(database) => sql::schedules(&database, &plan).await,
            Err(why) => schedule::Report::not_run(why),
        }
    }

    pub(crate) fn guarantee(&self, level: Isolation, identity: Option<&Identity>) -> Guarantee {
        let dialect = self.server.dialect;
        if let Some(&(_, model)) = self.claims.iter().rfind(|(claimed, _)| *claimed == level) {
            return Guarantee { model, source: "--claims", is_promised: true };
        }
        let model = dialect.claim(level, Reads::Primary);
        let (model, source) = match (dialect, level) {
            (Dialect::Postgres, _) => (model, "PostgreSQL's manual, \"Transaction Isolation\""),
            (_, Isolation::RepeatableRead) if identity.is_some_and(Identity::has_snapshot_setting) => {
                ("snapshot-isolation", "MariaDB's manual, `innodb_snapshot_isolation`")
            }
            (_, Isolation::RepeatableRead) => (
                model,
                "the manual calls it the standard's level, and describes a snapshot. Either forbids lost \
                 updates and read skew. It also says that InnoDB's writes ignore the snapshot; to accept \
                 that, pass --claims repeatable-read=read-committed",
            ),
            (Dialect::Mysql, _) => (model, "MySQL's manual, \"Transaction Isolation Levels\""),
        };
        let model = model.parse().expect("a dialect claims only known models");
        Guarantee { model, source, is_promised: identity.is_none_or(Identity::has_manual) }
    }

    /// The test of one workload at one level, which takes about `time` in all.
    pub(crate) fn test(
        &self,
        level: Isolation,
        load: Load,
        time: Span,
        identity: Option<&Identity>,
    ) -> Result<Test> {
        let (server, round_trip) =
            (&self.server, identity.map(|it| it.survey.round_trip).unwrap_or_default());
        let mut settings = json!({"isolation": level.name(), "tls": server.tls != Tls::Off});
        match server.tls {
            Tls::Preferred | Tls::Required => settings["tls-verify"] = false.into(),
            Tls::Issued => settings["tls-verify"] = "ca".into(),
            Tls::Off | Tls::Verified => {}
        }
        for (name, value) in &server.settings {
            settings[*name] = value.as_str().into();
        }
        // Each key is read once more in the end, by one client, so a distant server needs fewer.
        let is_distant = round_trip > Duration::from_millis(1);
        let (workload, suffix) = match load {
            Load::Append => ("append", ""),
            Load::Predicate => (predicate::NAME, "-predicate"),
        };
        let mut file = json!({
            "name": level.name().replace(' ', "-") + suffix,
            "seed": self.seed,
            "system": {
                "name": "sql",
                "sql": {
                    "dialect": server.dialect,
                    "exclude": self.exclude,
                    "engine": self.engine,
                    "conflicts": self.conflicts,
                    "schema": server.schema,
                    "options": server.options,
                    "channel-binding": server.requires_channel_binding,
                },
                "at": server.addresses,
                "allow-side-effects": self.allow_side_effects,
                "claims": self.guarantee(level, identity).model.name(),
                "settings": settings,
            },
            "workload": {"name": workload, "ops-per-key": if is_distant { 48 } else { 16 }},
            "load": {
                "clients": self.clients,
                "rate": self.rate,
                "time-limit": Span::ms((time.0.mul_f64(LOAD_SHARE).as_millis() as u64).max(1)),
                "op-timeout": Span::ms(2_000 + 200 * round_trip.as_millis() as u64),
            },
            "bounds": {"final-reads": Span(time.0.max(Duration::from_secs(30)))},
        });
        if identity.is_some_and(|it| it.survey.lacks_lock_timeout) {
            file["system"]["sql"]["statements"] = json!({"lock-timeout": []});
        }
        // The password stays out of the text, which an error message may quote.
        let mut file = installed::file("the URL", &format!("{file:#}"))?;
        if let Some(password) = &server.password {
            let set = file
                .scenario
                .system
                .edit(|system: &mut Declared| system.set("password", password.as_str().into()));
            set.transpose().map_err(anyhow::Error::msg)?;
        }
        // The place of a mistake would be in a text that the user has never seen.
        file.finish().map_err(|mistake| anyhow::anyhow!("{}", mistake.message()))
    }
}
