//! Guesses what each service of a Compose file is for. Pure.
//!
//! The guesses only shape the test file that `init` writes, where the user sees them and can change them.

use serde_yaml::Value;

const BROKERS: &str = "activemq artemis beanstalkd dragonfly elasticmq kafka keydb lavinmq localstack mosquitto nats nsqd pulsar \
                       rabbitmq redis redpanda temporal temporalio valkey";
const STORES: &str = "cassandra clickhouse cockroach elasticsearch etcd mariadb mariadbd memcached minio mongo mongod mongodb mysql \
                      mysqld meilisearch influxdb qdrant solr mssql opensearch pgbouncer pgvector postgis postgres postgresql timescaledb zookeeper";
/// They publish ports, but for developers.
const TOOLS: &str = "adminer akhq alertmanager cadvisor commander dashboard dashboards dozzle exporter flower grafana inbucket \
                     jaeger jaegertracing kafdrop kibana loki mailcatcher maildev mailhog mailpit opentelemetry otel pgadmin \
                     pgweb phpmyadmin portainer prometheus promtail redisinsight selenium swagger watchtower zipkin";
/// With the name of a server, as in `kafka-ui`, these mean a tool for it.
const CONSOLES: &str = "admin console express gui manager ui web";
const PROXIES: &str = "caddy envoy gateway haproxy httpd kong lb nginx proxy traefik";
/// Programs that end by themselves.
const CLIENTS: &str = "aws chmod chown cp cqlsh createdb curl echo etcdctl exit kafka-topics kafka-topics.sh mc mkdir mongo \
                       mongoimport mongorestore mongosh mysql openssl pg_restore psql rabbitmqadmin redis-cli touch true wget";
/// They are there for `docker compose run`, and exit unless they are told to serve or to watch.
const COMMAND_LINES: &str = "artisan bun bundle bundler cargo cli composer console deno drush gradle lint make manage mix mvn \
                             npm npx phpunit pip pnpm poetry pytest rake shell symfony test tests tool toolbox tools wp \
                             wpcli yarn";
/// Without a command, these images exit at once.
const RUNTIMES: &str = "alpine bash busybox debian golang node openjdk python ruby rust ubuntu";
/// With one of these, such a program keeps running.
const LASTING: &str = "cron daemon dev horizon jobs listen phx queue reverb schedule scheduler serve server sleep start tail \
                       vite watch";
const BUILDS: &str = "assets build ci codegen compile generate precompile";
const WORKERS: &str =
    "arq celery celeryworker consume consumer dramatiq huey rqworker sidekiq work worker workers";
const ONE_SHOTS: &str = "alembic bootstrap collectstatic configurator create createbucket createbuckets dbmate fixtures flyway \
                         init initdb initialize initializer install liquibase loaddata migrate migration migrations migrator \
                         prepare prestart provision seed seeder setup";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// It does its work and exits.
    SetUp,
    Broker,
    Store,
    Tool,
    /// It takes no requests.
    Worker,
    /// It takes neither requests nor jobs, as a program does that rebuilds the application's style sheets.
    Helper,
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
        // An option such as `--bootstrap-server` says nothing about what a program does.
        let subcommands = command.split(" --").next().unwrap_or_default();
        let is_client = CLIENTS.split(' ').any(|client| client == executable(&command));
        let is_one_shot = is_client
            || mentions(&format!("{name} {subcommands} {being}"), ONE_SHOTS) && !mentions(&doing, WORKERS);
        let is_console =
            mentions(&being, CONSOLES) && (mentions(&being, BROKERS) || mentions(&being, STORES));
        let is_tool = is_console
            || mentions(&being, TOOLS)
            || mentions(&doing, "flower")
            || service["build"].is_null() && mentions(name, TOOLS);
        let named = |list: &str| list.split(' ').any(|word| word == name);
        match () {
            () if is_awaited || may_exit(service) && is_one_shot => Purpose::SetUp,
            () if is_tool => Purpose::Tool,
            () if mentions(name, WORKERS) => Purpose::Worker,
            () if mentions(&being, BROKERS) || named(BROKERS) || named("broker mq") => Purpose::Broker,
            () if mentions(&being, STORES) || named(STORES) || named("database db") => Purpose::Store,
            () if !is_published(service) && !self.is_needed(name) => Purpose::Worker,
            () if self.is_helper(name, service) => Purpose::Helper,
            () => Purpose::Server,
        }
    }

    /// Whether it runs another command in the image of a server, and no service has its address.
    fn is_helper(&self, name: &str, service: &Value) -> bool {
        let is_origin = |other: &Value| {
            is_published(other)
                && (&other["image"], &other["build"]) == (&service["image"], &service["build"])
                && !other["depends_on"][name].is_null()
                && last_command(other) != last_command(service)
        };
        !is_published(service)
            && !last_command(service).is_empty()
            && self.0.iter().any(|(_, other)| is_origin(other))
            && self.0.iter().all(|(own, other)| *own == name || !has_address(other, name))
    }

    /// Why a service is likely to exit by itself, although the application does not wait for that. It is then no node.
    pub(super) fn why_transient(&self, name: &str, service: &Value) -> Option<&'static str> {
        let (command, purpose) = (last_command(service), self.purpose(name, service));
        let doing = format!("{name} {command}");
        if !matches!(purpose, Purpose::Worker | Purpose::Helper | Purpose::Server)
            || !may_exit(service)
            || is_published(service)
            || mentions(&doing, WORKERS)
            || mentions(&doing, LASTING)
            || self.0.iter().any(|(own, other)| *own != name && has_address(other, name))
            || !self.0.iter().any(|(name, other)| self.is_front(name, other))
        {
            return None;
        }
        let is_bare = command.split_whitespace().count() <= 1;
        let image = service["image"].as_str().and_then(|it| it.rsplit('/').next()?.split(':').next());
        let is_runtime = service["build"].is_null()
            && image.is_some_and(|image| RUNTIMES.split(' ').any(|known| known == image));
        let is_connected = ["depends_on", "links"].iter().any(|key| !service[key].is_null())
            || self.0.iter().any(|(other, _)| *other != name && has_address(service, other));
        match () {
            () if COMMAND_LINES.split(' ').any(|tool| tool == name)
                || is_bare && mentions(&program(service), COMMAND_LINES)
                || mentions(&program(service), COMMAND_LINES) && mentions(&command, BUILDS)
                || is_runtime && command.is_empty() =>
            {
                Some("it is taken for a tool that exits")
            }
            () if purpose != Purpose::Server
                && !command.is_empty()
                && (mentions(&doing, BUILDS) || !is_connected && service["restart"].is_null()) =>
            {
                Some("nothing shows that it keeps running; if it does, add it to `roles`")
            }
            () => None,
        }
    }

    fn is_needed(&self, name: &str) -> bool {
        self.0.iter().map(|(_, other)| &other["depends_on"]).any(|needed| {
            needed.get(name).is_some()
                || needed.as_sequence().is_some_and(|all| all.iter().any(|n| n == name))
        })
    }

    /// Those of `nodes` that may be the front of the application.
    pub(super) fn fronts<'n>(&self, nodes: &[(&'n str, &Value)]) -> Vec<&'n str> {
        let rank = |(name, service): &(&str, &Value)| match self.purpose(name, service) {
            Purpose::Tool | Purpose::SetUp => 0,
            _ if takes_jobs(name, service) => 1,
            Purpose::Broker | Purpose::Store => 2,
            _ if !service["ports"].is_null() => 6,
            _ if is_published(service) => 4 + u8::from(!self.is_needed(name)),
            _ => 3,
        };
        let best = nodes.iter().map(rank).max();
        let first = Vec::from_iter(nodes.iter().filter(|node| Some(rank(node)) == best));
        let has_proxy =
            first.iter().any(|(name, service)| mentions(&format!("{name} {}", program(service)), PROXIES));
        let is_stock = first.iter().all(|(_, service)| service["build"].is_null());
        // A published port may be that of a dashboard with an unknown name.
        let is_rival = |node @ (_, service): &(&str, &Value)| {
            !has_proxy && (rank(node) == 5 || rank(node) > 2 && is_stock && !service["build"].is_null())
        };
        nodes
            .iter()
            .filter(|node| Some(rank(node)) == best || is_rival(node))
            .map(|(name, _)| *name)
            .collect()
    }

    /// Whether services are replicas of one program, such as `kv1` and `kv2`, so that clients can talk to all.
    pub(super) fn are_replicas(&self, names: &[&str]) -> bool {
        let identity = |(name, service): &(&str, &Value)| {
            let stem = name
                .rsplit_once(['-', '_'])
                .filter(|(_, last)| last.len() == 1)
                .map_or(*name, |(stem, _)| stem);
            let stem = stem.replace(|c: char| !c.is_alphabetic(), "");
            let command = last_command(service).replace(name, "").replace(|c: char| c.is_ascii_digit(), "");
            let program = command.split(" --").next().map(str::to_owned);
            (stem, service["image"].clone(), service["build"].clone(), program)
        };
        let all = Vec::from_iter(self.0.iter().filter(|(name, _)| names.contains(name)).map(identity));
        all.windows(2).all(|pair| pair[0] == pair[1])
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

/// A one-shot service may have inherited `expose` from the application, but not its host ports.
fn may_exit(service: &Value) -> bool {
    service["ports"].is_null()
        && (service["healthcheck"]["test"].is_null() || service["healthcheck"]["disable"] == true)
        && !matches!(service["restart"].as_str(), Some("always" | "unless-stopped"))
}

/// Whether the environment or the command of a service names another service.
fn has_address(service: &Value, other: &str) -> bool {
    let variables = service["environment"].as_mapping().into_iter().flat_map(|all| all.values());
    let command = last_command(service);
    let mut texts = variables.filter_map(Value::as_str).chain([&*command]);
    texts.any(|text| {
        text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)).any(|word| word == other)
    })
}

fn takes_jobs(name: &str, service: &Value) -> bool {
    // The options of a web server mention workers too.
    let runs_worker = last_command(service).split(" -").take(1).any(|program| mentions(program, WORKERS));
    runs_worker && service["ports"].is_null()
        || mentions(name, WORKERS)
        || mentions(name, "beat cron scheduler")
}

/// The name of the program in a command, which a shell may run.
fn executable(command: &str) -> &str {
    let mut names =
        command.split_whitespace().filter_map(|word| word.trim_matches(['"', '\'']).rsplit('/').next());
    names
        .find(|name| !["", "bash", "exec", "sh"].contains(name) && !name.starts_with('-'))
        .unwrap_or_default()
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
        .replace(" -- ", ";")
        .replace("dumb-init ", ";");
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
        format!(
            "{purposes:?} {} {}",
            fronts.join(if project.are_replicas(&fronts) { "," } else { " or " }),
            project.is_asynchronous(&fronts)
        )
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
            (
                "app: {expose: [1], command: dumb-init gunicorn -k uvicorn.workers.W}, db: {}",
                "[Server, Store] app false",
            ),
            (
                "web: {build: a, ports: [1], depends_on: {css: {}, rpc: {}}, environment: {RPC: 'rpc:1'}}, \
                 css: {build: a, command: watch}, rpc: {build: a, command: rpc}, cache: {image: redis}",
                "[Server, Helper, Server, Broker] web false",
            ),
            ("app: {}, cache: {image: redis}", "[Worker, Broker] app false"),
            ("api: {expose: [80]}, seed: {restart: always}", "[Server, Worker] api false"),
            (
                "web: {image: a, ports: [1]}, streaming: {image: a, ports: [2]}",
                "[Server, Server] web or streaming false",
            ),
            ("ui: {ports: [1], depends_on: [api]}, api: {ports: [2]}", "[Server, Server] ui or api false"),
            (
                "stats: {image: s, ports: [1]}, api: {build: a, expose: [2]}",
                "[Server, Server] stats or api false",
            ),
            (
                "kv1: {image: etcd}, kv2: {image: etcd}, look: {image: etcd-ui, ports: [1]}",
                "[Store, Store, Tool] kv1,kv2 false",
            ),
            (
                "api: {ports: [1]}, buckets: {image: minio/mc, entrypoint: 'sh -c \"sleep 5; /bin/mc mb s3/a\"'}",
                "[Server, SetUp] api false",
            ),
        ] {
            assert_eq!(guess(services), expected);
        }
    }

    #[test]
    fn a_tool_is_no_node_and_a_worker_is() {
        for (service, is_transient) in [
            ("npm: {image: node, entrypoint: [npm]}", true),
            (
                "composer: {build: a, entrypoint: [composer, --ignore-platform-reqs], depends_on: {web: {}}}",
                true,
            ),
            ("artisan: {build: a, entrypoint: [php, /var/www/artisan], depends_on: {web: {}}}", true),
            ("js: {image: 'node:22'}", true),
            ("ui: {image: node, command: npm run build, depends_on: {web: {}}}", true),
            ("ui: {image: node, command: yarn build}, api: {ports: [2], depends_on: {ui: {}}}", true),
            ("stamp: {build: a, command: python3 stamp.py}", true),
            ("npm: {image: node, command: npm run watch}", false),
            ("artisan: {build: a, command: 'php artisan queue:work'}", false),
            ("mailer: {build: a, command: python3 mail.py, depends_on: {web: {}}}", false),
            ("mailer: {build: a, command: python3 mail.py, environment: {API: 'http://web'}}", false),
            ("mailer: {build: a, command: python3 mail.py, restart: on-failure}", false),
            ("mailer: {build: b}", false),
        ] {
            let all: serde_yaml::Mapping =
                serde_yaml::from_str(&format!("{{{service}, web: {{ports: [1]}}}}")).unwrap();
            let project =
                Project(all.iter().map(|(name, service)| (name.as_str().unwrap(), service)).collect());
            let (name, definition) = project.0[0];
            assert_eq!(project.why_transient(name, definition).is_some(), is_transient, "{service}");
        }
    }
}
