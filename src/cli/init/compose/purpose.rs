//! Guesses what each service of a Compose file is for. Pure.
//!
//! The guesses only shape the test file that `init` writes, where the user sees them and can change them.

use serde_yaml::Value;

const BROKERS: &str = "activemq artemis beanstalkd dragonfly elasticmq kafka keydb lavinmq localstack mosquitto nats nsqd pulsar \
                       rabbitmq redis redpanda temporal temporalio valkey";
const STORES: &str = "cassandra clickhouse cockroach elasticsearch etcd mariadb mariadbd memcached minio mongo mongod mongodb mysql \
                      mysqld opensearch pgbouncer pgvector postgis postgres postgresql timescaledb zookeeper";
/// They publish ports, but for developers.
const TOOLS: &str = "adminer commander exporter flower grafana jaegertracing kibana mailcatcher mailhog mailpit pgadmin \
                     phpmyadmin prometheus redisinsight";
const WORKERS: &str =
    "arq celery celeryworker consume consumer dramatiq huey rqworker sidekiq work worker workers";
const ONE_SHOTS: &str = "alembic bootstrap collectstatic createbuckets dbmate flyway init liquibase loaddata migrate migration \
                         migrations migrator prestart seed setup";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It does its work and exits.
    SetUp,
    Broker,
    Store,
    Tool,
    /// It takes no requests.
    Worker,
    Server,
}

/// The services that Compose starts, with their definitions.
pub(super) struct Project<'a>(pub(super) Vec<(&'a str, &'a Value)>);

impl Project<'_> {
    pub(super) fn purpose(&self, name: &str, service: &Value) -> Purpose {
        let command = last_command(service);
        let (doing, being) = (format!("{name} {command}"), program(service));
        let is_awaited = self
            .0
            .iter()
            .any(|(_, other)| other["depends_on"][name]["condition"] == "service_completed_successfully");
        let may_exit = !is_published(service)
            && service["healthcheck"]["test"].is_null()
            && !matches!(service["restart"].as_str(), Some("always" | "unless-stopped"));
        // An option such as `--bootstrap-server` says nothing about what a program does.
        let subcommands = command.split(" --").next().unwrap_or_default();
        let is_one_shot = mentions(&format!("{name} {subcommands}"), ONE_SHOTS) && !mentions(&doing, WORKERS);
        let named = |list: &str| list.split(' ').any(|word| word == name);
        match () {
            () if is_awaited || may_exit && is_one_shot => Purpose::SetUp,
            () if mentions(&format!("{name} {being}"), TOOLS) => Purpose::Tool,
            () if mentions(name, WORKERS) => Purpose::Worker,
            () if mentions(&being, BROKERS) || named(BROKERS) || named("broker mq") => Purpose::Broker,
            () if mentions(&being, STORES) || named(STORES) || named("database db") => Purpose::Store,
            () if !is_published(service) && !self.is_needed(name) => Purpose::Worker,
            () => Purpose::Server,
        }
    }

    fn is_needed(&self, name: &str) -> bool {
        self.0.iter().map(|(_, other)| &other["depends_on"]).any(|needed| {
            needed.get(name).is_some()
                || needed.as_sequence().is_some_and(|all| all.iter().any(|n| n == name))
        })
    }

    /// Those of `nodes` that look most like the front of the application.
    pub(super) fn fronts<'n>(&self, nodes: &[(&'n str, &Value)]) -> Vec<&'n str> {
        let rank = |(name, service): &(&str, &Value)| {
            let is_application = matches!(self.purpose(name, service), Purpose::Server | Purpose::Worker);
            let takes_jobs = mentions(name, WORKERS);
            (
                is_application,
                !takes_jobs,
                !service["ports"].is_null(),
                is_published(service),
                !self.is_needed(name),
            )
        };
        let best = nodes.iter().map(rank).max();
        nodes.iter().filter(|node| Some(rank(node)) == best).map(|(name, _)| *name).collect()
    }

    pub(super) fn is_front(&self, name: &str, service: &Value) -> bool {
        is_published(service) && self.purpose(name, service) == Purpose::Server
    }

    /// Whether work is done in the background: by any worker behind a broker, or by a declared one behind a database.
    pub(super) fn is_asynchronous(&self, clients: &[&str]) -> bool {
        let with = |purpose| {
            self.0.iter().filter(move |(name, service)| {
                !clients.contains(name) && self.purpose(name, service) == purpose
            })
        };
        let has_broker = with(Purpose::Broker).next().is_some();
        with(Purpose::Worker).any(|(name, service)| {
            has_broker || mentions(&format!("{name} {}", last_command(service)), WORKERS)
        })
    }
}

pub(super) fn is_published(service: &Value) -> bool {
    !(service["ports"].is_null() && service["expose"].is_null())
}

/// Whether one of the words of `text` is in `list`.
fn mentions(text: &str, list: &str) -> bool {
    text.split(|c: char| !c.is_ascii_alphabetic())
        .any(|word| list.split(' ').any(|known| known.eq_ignore_ascii_case(word)))
}

/// The image of a service that is not built, and the program that it runs.
fn program(service: &Value) -> String {
    let image = service["image"].as_str().filter(|_| service["build"].is_null()).unwrap_or_default();
    let image = image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name);
    format!("{image} {}", last_command(service).split_whitespace().next().unwrap_or_default())
}

/// What the container ends up running: `serve` of `migrate && serve`.
fn last_command(service: &Value) -> String {
    let text = |value: &Value| match value {
        Value::Sequence(words) => Vec::from_iter(words.iter().filter_map(Value::as_str)).join(" "),
        _ => value.as_str().unwrap_or_default().to_owned(),
    };
    let whole = format!("{} {}", text(&service["entrypoint"]), text(&service["command"]))
        .replace("&&", ";")
        .replace(" -- ", ";");
    whole.rsplit([';', '\n']).find(|part| part.contains(char::is_alphabetic)).unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The purposes in order, the fronts, and whether the template is the asynchronous one.
    fn guess(services: &str) -> String {
        let all: serde_yaml::Mapping = serde_yaml::from_str(&format!("{{{services}}}")).unwrap();
        let project = Project(all.iter().map(|(name, service)| (name.as_str().unwrap(), service)).collect());
        let purposes = Vec::from_iter(project.0.iter().map(|(name, service)| project.purpose(name, service)));
        let fronts = project.fronts(&project.0);
        format!("{purposes:?} {} {}", fronts.join(","), project.is_asynchronous(&fronts))
    }

    #[test]
    fn services_are_known_by_their_images_commands_and_dependencies() {
        for (services, expected) in [
            (
                "web: {ports: [80], command: 'migrate && serve'}, schema: {command: [alembic, upgrade]}, \
                 mailer: {command: 'migrate; run --bootstrap-server q'}, q: {image: 'rabbitmq:4', ports: [15672]}, \
                 flower: {ports: [5555]}",
                "[Server, SetUp, Worker, Broker, Tool] web true",
            ),
            (
                "proxy: {ports: [80], depends_on: [app]}, app: {}, cache: {image: redis}, cache-init: {image: redis}",
                "[Server, Server, Broker, SetUp] proxy false",
            ),
            ("api: {}, worker: {expose: [9100]}, pg: {image: postgres}", "[Worker, Worker, Store] api true"),
            ("app: {}, cache: {image: redis}", "[Worker, Broker] app false"),
            ("api: {expose: [80]}, seed: {restart: always}", "[Server, Worker] api false"),
        ] {
            assert_eq!(guess(services), expected);
        }
    }
}
