//! The isolation table: runs transactions at each level of a SQL server, and compares the anomalies with
//! what the level promises.
//!
//! ```text
//! URL, variables, files ─▶ target ─▶ survey ─▶ a test for each level ─▶ Table ─▶ text, page, JSON
//! ```

pub(crate) mod advice;
mod libpq;
mod mysql_client;
pub(crate) mod parameters;
pub(crate) mod report;
pub(crate) mod sources;
pub(crate) mod table;
pub(crate) mod target;
mod url;

use self::{parameters::Tls, target::Server};
use crate::{
    adapter::readiness::Obstacle,
    installed,
    scenario::Test,
    systems::{
        declared::Declared,
        sql::{Dialect, Form, Isolation, Reads, Survey},
    },
    time,
};
use anyhow::{Context, Result, bail};
use checkers::transactions::ConsistencyModel;
use nemesis::Span;
use serde_json::json;
use std::time::Duration;

const SURVEY_PATIENCE: Duration = Duration::from_secs(20);
/// The share of a level's time that goes to its load. The rest is for its final reads and its check.
const LOAD_SHARE: f64 = 0.8;

/// How a server is tested.
pub(crate) struct Conditions {
    pub(crate) server: Server,
    /// Models that take the place of the documented ones.
    pub(crate) claims: Vec<(Isolation, ConsistencyModel)>,
    pub(crate) exclude: Vec<Form>,
    pub(crate) clients: u32,
    /// 0 for a closed loop.
    pub(crate) rate: f64,
    pub(crate) seed: u64,
}

/// What a level is held to.
pub(crate) struct Guarantee {
    pub(crate) model: &'static str,
    /// Where it comes from.
    pub(crate) source: &'static str,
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
            let test = self.test(Isolation::Serializable, Span::ms(1_000), None)?;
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

    pub(crate) fn guarantee(&self, level: Isolation, survey: Option<&Survey>) -> Guarantee {
        let dialect = self.server.dialect;
        if let Some((_, model)) = self.claims.iter().rfind(|(claimed, _)| *claimed == level) {
            return Guarantee { model: model.name(), source: "--claims" };
        }
        let model = dialect.claim(level, Reads::Primary);
        match (dialect, level) {
            (Dialect::Postgres, _) => {
                Guarantee { model, source: "PostgreSQL's manual, \"Transaction Isolation\"" }
            }
            (_, Isolation::RepeatableRead) if survey.is_some_and(|it| it.has_snapshot_isolation) => {
                Guarantee {
                    model: "snapshot-isolation",
                    source: "MariaDB's manual, `innodb_snapshot_isolation`",
                }
            }
            (_, Isolation::RepeatableRead) => Guarantee {
                model,
                source: "the manual calls it the standard's level, and describes a snapshot. Either forbids lost \
                         updates and read skew. It also says that InnoDB's writes ignore the snapshot; to accept \
                         that, pass --claims repeatable-read=read-committed",
            },
            (Dialect::Mysql, _) => {
                Guarantee { model, source: "MySQL's manual, \"Transaction Isolation Levels\"" }
            }
        }
    }

    /// The test of one level, which takes about `time` in all.
    pub(crate) fn test(&self, level: Isolation, time: Span, survey: Option<&Survey>) -> Result<Test> {
        let (server, round_trip) = (&self.server, survey.map(|it| it.round_trip).unwrap_or_default());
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
        let file = json!({
            "name": level.name().replace(' ', "-"),
            "seed": self.seed,
            "system": {
                "name": "sql",
                "sql": {
                    "dialect": server.dialect,
                    "exclude": self.exclude,
                    "schema": server.schema,
                    "options": server.options,
                    "channel-binding": server.requires_channel_binding,
                },
                "at": server.addresses,
                "claims": self.guarantee(level, survey).model,
                "settings": settings,
            },
            "workload": {"name": "append", "ops-per-key": if is_distant { 48 } else { 16 }},
            "load": {
                "clients": self.clients,
                "rate": self.rate,
                "time-limit": Span::ms((time.0.mul_f64(LOAD_SHARE).as_millis() as u64).max(1)),
                "op-timeout": Span::ms(2_000 + 200 * round_trip.as_millis() as u64),
            },
            "bounds": {"final-reads": Span(time.0.max(Duration::from_secs(30)))},
        });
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
