//! Projects in `/shop`, on a machine whose facts each test states.

use super::*;
use crate::docker::compose::{
    host::FileKind,
    mentions::Mentions,
    resolved::{Port, parse},
};

struct Case {
    resolved: Value,
    options: Options,
    host: Host,
}

impl Case {
    /// `more` has the sections beside `services`.
    fn new(services: &str, more: &str) -> Case {
        let resolved = parse(&format!("{{services: {{{services}}}, {more}}}"), &[]).unwrap();
        let mut host =
            Host { directory: "/shop".into(), working_directory: "/shop".into(), ..Host::default() };
        host.files.insert("/var/run/docker.sock".into(), ("/run/docker.sock".into(), FileKind::Special));
        host.files.insert("/shop/link".into(), ("/data/real".into(), FileKind::Directory));
        Case { resolved, options: Options::default(), host }
    }

    fn commands(&mut self, command: &str) {
        self.host.mentions = Mentions::of(&[shlex::split(command).unwrap()], Path::new("/shop"));
    }

    fn container(&mut self, name: &str, service: &str, network: &str) {
        let container = json!({"Name": name, "State": {"Running": true}, "NetworkSettings": {"Networks": {network: {}}},
            "Config": {"Labels": {"com.docker.compose.service": service}}});
        self.host.containers.push(serde_json::from_value(container).unwrap());
    }

    fn private(&self) -> Private {
        let (labels, fixed) = (&json!({"run": "t1"}), &["a".to_owned()]);
        let request =
            Request { run: "t1", labels, options: &self.options, fixed, copies_at: Path::new("/copies") };
        project(&self.resolved, request, &self.host)
    }

    fn accepted(&self) -> Value {
        assert_eq!(self.obstacles(), "");
        self.private().project
    }

    fn obstacles(&self) -> String {
        Vec::from_iter(self.private().review.obstacles.into_iter().map(|it| it.name)).join(", ")
    }
}

#[test]
fn what_cannot_be_private_is_refused_until_the_test_names_it() {
    for (keys, more, name) in [
        ("volumes: ['/var/run/docker.sock:/s:ro']", "", "/var/run/docker.sock"),
        ("volumes: ['/:/host:ro']", "", "/"),
        ("volumes: ['pg:/d']", "volumes: {pg: {external: true, name: pg}}", "pg"),
        ("volumes: ['pg:/d']", "volumes: {pg: {driver_opts: {type: nfs, device: ':/pg'}}}", "pg"),
        ("volumes: ['pg:/d']", "volumes: {pg: {driver: cloud}}, networks: {pg: {}}", "volumes.pg"),
        ("volumes_from: ['container:mine']", "", "a.volumes_from"),
        ("external_links: [mine]", "", "a.external_links"),
        ("network_mode: host", "", "a.network_mode"),
        ("pid: 'container:mine'", "", "a.pid"),
        ("privileged: true", "", "a.privileged"),
        ("cap_add: [NET_ADMIN, SYS_TIME]", "", "a.cap_add"),
        ("devices: ['/dev/fuse:/dev/fuse', {source: /dev/sdb}]", "", "/dev/sdb"),
        ("use_api_socket: true", "", "a.use_api_socket"),
        ("build: {entitlements: [security.insecure]}", "", "a.build.entitlements"),
        ("from_the_future: 1, x-note: 1, privileged: false", "", "a.from_the_future"),
        ("extra_hosts: ['me:127.0.0.1', 'db=host-gateway']", "", "db"),
        (
            "environment: {NO_PROXY: 172.17.0.1, DB: 'pg://host.docker.internal:5432'}",
            "",
            "host.docker.internal",
        ),
        (
            "environment: {DB: 'pg://u:p@db/x'}, networks: {n: null}",
            "networks: {n: {external: true, name: infra}}",
            "n",
        ),
    ] {
        let of_hook = name.strip_prefix("a.").map_or(name.to_owned(), |key| format!("a.pre_start[1].{key}"));
        for (keys, name) in [(keys.to_owned(), name), (format!("pre_start: [{{}}, {{{keys}}}]"), &of_hook)] {
            let mut case = Case::new(&format!("a: {{{keys}}}"), more);
            assert_eq!(case.obstacles(), name);
            case.options.shared = vec![name.to_owned()];
            assert_eq!(case.obstacles(), "", "{name}");
            case.options.empty = vec!["typo".to_owned()];
            assert_eq!(case.obstacles(), "typo");
        }
    }
}

#[test]
fn a_hook_writes_to_the_copy_that_its_service_reads() {
    let case = Case::new(
        "a: {volumes: ['/shop/certs:/c:ro'], pre_start: [{image: tool, volumes: ['/shop/certs:/c', 'seed:/s']}]}, \
         b: {build: {}, image: tool}",
        "volumes: {seed: {name: shop_seed}}",
    );
    let project = case.accepted();
    assert_eq!(project["services"]["a"]["volumes"], json!(["/copies/0:/c:ro"]));
    let hook = json!({"image": "tribunal-t1:b", "volumes": ["/copies/0:/c", "seed:/s"]});
    assert_eq!(project["services"]["a"]["pre_start"], json!([hook]));
    assert_eq!(project["volumes"]["seed"]["name"], "tribunal-t1_seed");
    assert_eq!(Vec::from_iter(project["services"].as_object().unwrap().keys()), ["a", "b"]);
}

/// `compose config` prints each hook with the attributes of its service, and `up` merges them into it again.
#[test]
fn a_hook_inherits_the_rewritten_attributes_of_its_service() {
    let both = "image: shop, pid: host, labels: {traefik.enable: 'true'}, logging: {driver: gelf}, user: '7'";
    let mut case = Case::new(
        &format!(
            "a: {{{both}, build: {{}}, cap_add: [SYS_TIME], environment: {{A: a}}, networks: {{n: null}}, pre_start: \
             [{{{both}, cap_add: [SYS_TIME, CHOWN], environment: {{A: a, B: b}}, networks: {{n: null}}}}]}}"
        ),
        "networks: {n: {}}",
    );
    assert_eq!(case.obstacles(), "a.pid, a.cap_add");
    case.options.shared = vec!["a.pid".into(), "a.cap_add".into()];
    let hook = json!({"cap_add": ["CHOWN"], "environment": {"B": "b"}, "user": "7"});
    assert_eq!(case.accepted()["services"]["a"]["pre_start"], json!([hook]));
}

#[test]
fn no_hook_reaches_the_users_servers() {
    for hook in ["pre_start", "post_start", "pre_stop"] {
        let service =
            |url: &str| format!("a: {{networks: {{n: null}}, {hook}: [{{command: [seed, '{url}']}}]}}");
        let networks = "networks: {n: {external: true, name: infra}}";
        assert_eq!(Case::new(&service("pg://db/x"), networks).obstacles(), "n", "{hook}");
        let through_host = Case::new(&service("pg://host.docker.internal/x"), networks);
        assert_eq!(through_host.obstacles(), "host.docker.internal", "{hook}");
    }
}

#[test]
fn overlapping_mounts_use_one_copy() {
    let mut case = Case::new(
        "a: {volumes: ['/shop:/app:rw,z', /app/node_modules, '/etc/ssl:/ssl:ro', '/shop/link:/l', 'bound:/b']}, \
         b: {volumes: [{type: bind, source: /shop/static, target: /s, read_only: true}, '/shop/pg:/pg']}",
        "volumes: {bound: {driver_opts: {o: bind, type: none, device: /shop/files}}, unused: {external: true}}, \
         secrets: {token: {file: /shop/token}}",
    );
    (case.options.empty, case.options.shared) = (vec!["./pg".into()], vec!["./flags".into()]);
    let project = case.accepted();
    let flags = json!({"type": "bind", "source": "/shop/flags", "target": "/app/flags", "read_only": false});
    let expected = json!([
        "/copies/1:/app:rw,z",
        "/app/node_modules",
        "/etc/ssl:/ssl:ro",
        "/copies/0:/l",
        "bound:/b",
        flags
    ]);
    assert_eq!(project["services"]["a"]["volumes"], expected);
    assert_eq!(project["services"]["b"]["volumes"][0]["source"], "/copies/1/static");
    assert_eq!(project["secrets"]["token"]["file"], "/copies/1/token");
    assert_eq!(project["volumes"]["bound"]["driver_opts"]["device"], "/copies/1/files");
    assert_eq!(case.private().copies[1].left_out, ["pg", "flags", "node_modules"].map(PathBuf::from));
    (case.options.empty, case.options.shared) = (vec![], vec![".".into()]);
    assert_eq!(
        case.accepted()["services"]["b"]["volumes"][1],
        "/copies/2:/pg",
        "each mount needs its own consent"
    );
}

#[test]
fn only_what_the_run_makes_has_its_labels() {
    let mut case = Case::new(
        "a: {volumes: ['own:/a', 'new:/b', 'kept:/c'], labels: {traefik.enable: 'true'}, logging: {driver: gelf}}",
        "volumes: {own: {name: pgdata}, new: {external: true, name: x}, kept: {name: cache}}",
    );
    (case.options.empty, case.options.shared) = (vec!["new".into()], vec!["cache".into()]);
    let (project, own) =
        (case.accepted(), |key| json!({"name": format!("tribunal-t1_{key}"), "labels": {"run": "t1"}}));
    assert_eq!(
        project["volumes"],
        json!({"own": own("own"), "new": own("new"), "kept": {"name": "cache", "external": true}})
    );
    for made in [&project["services"]["a"], &project["networks"]["default"]] {
        assert_eq!(made["labels"], json!({"run": "t1"}));
    }
    assert_eq!(project["services"]["a"]["logging"]["driver"], "json-file");
}

#[test]
fn commands_never_reach_the_users_stack() {
    let mut case = Case::new(
        "a: {container_name: pg, ports: ['5433:5432'], volumes: ['/shop/data:/d', '/shop:/app']}",
        "",
    );
    case.options.drops_host_ports = true;
    case.container("pg", "a", "shop_default");
    case.container("shop-a-1", "a", "shop_default");
    for (command, obstacle) in [
        ("rm data/wal", "./data"),
        ("touch flag", "."),
        ("docker kill pg", "pg"),
        ("docker kill shop-a-1", "shop-a-1"),
        ("docker ps -qf name=a", "docker-ps"),
        ("docker compose kill a", "docker-compose"),
        ("psql -h localhost -p 5433", "localhost:5433"),
        ("psql -h 192.0.2.1 -p 5433 -U pg data", ""),
    ] {
        case.commands(command);
        assert_eq!(case.obstacles(), obstacle, "{command}");
    }
    let service = &case.accepted()["services"]["a"];
    assert!(
        service["ports"].is_null()
            && service["container_name"].is_null()
            && !case.private().review.is_exclusive
    );
    assert_eq!([&service["expose"][0], &service["networks"]["default"]["aliases"][0]], ["5432", "pg"]);
}

#[test]
fn a_released_test_keeps_its_ports_and_the_names_that_it_uses() {
    let mut case = Case::new("a: {container_name: pg, ports: ['5433:5432']}", "");
    case.commands("docker exec pg true");
    let service = &case.accepted()["services"]["a"];
    assert_eq!([&service["ports"][0], &service["container_name"]], ["5433:5432", "pg"]);
    case.host.busy_ports.push(Port::of(&json!("5433:5432")));
    assert_eq!(case.obstacles(), "host port 5433");
}

#[test]
fn an_external_network_is_replaced_unless_it_has_what_the_project_lacks() {
    let mut case = Case::new("a: {networks: {n: null}}", "networks: {n: {external: true, name: infra}}");
    case.container("shop-a-1", "a", "infra");
    assert_eq!(case.accepted()["networks"]["n"]["name"], "tribunal-t1_n");
    case.container("infra-db-1", "db", "infra");
    assert_eq!(case.obstacles(), "n");
    case.options.shared = vec!["n".into()];
    assert!(case.private().review.accepted().unwrap_err().to_string().contains("shop-a-1 answers to `a`"));
    case.host.containers.remove(0);
    assert_eq!(case.accepted()["networks"]["n"], json!({"external": true, "name": "infra"}));
}

#[test]
fn a_subnet_in_use_is_moved_unless_its_addresses_are_written_out() {
    let networks = "networks: {n: {ipam: {config: [{subnet: 10.1.0.0/24}]}}}";
    let mut case = Case::new("a: {networks: {n: {ipv4_address: 10.1.0.5}}}", networks);
    let address = |case: &Case| text(&case.accepted()["services"]["a"]["networks"]["n"]["ipv4_address"]);
    assert_eq!(address(&case), "10.1.0.5");
    case.host.subnets = ["10.1.0.0/16", "10.216.0.0/17"].map(|it| it.parse().unwrap()).into();
    assert_eq!(address(&case), "10.216.128.129");
    case.resolved["services"]["a"]["command"] = json!(["--peer=10.1.0.5:80"]);
    assert_eq!(case.obstacles(), "n");
}

#[test]
fn built_images_have_the_runs_tags_wherever_they_are_used() {
    let mut case = Case::new(
        "a: {build: {tags: [mine], pull: true}}, base: {build: {}, image: shop}, worker: {image: 'shop:latest'}, \
         db: {image: postgres, pull_policy: always}",
        "",
    );
    case.host.dockerfiles.insert(
        "a".into(),
        "ARG B=shop\nFROM ${A:-$B}:${TAG:-latest} AS shop\nCOPY --from=shop a b\nRUN shop\n".into(),
    );
    let Private { project, builds, .. } = case.private();
    let images = ["a", "worker", "db"].map(|name| text(&project["services"][name]["image"]));
    assert_eq!(images, ["tribunal-t1:a", "tribunal-t1:base", "postgres"]);
    assert!(project["services"]["db"]["pull_policy"].is_null());
    let warnings = case.private().review.warnings;
    assert!(
        matches!(&warnings[..], [a, db] if a.contains("`pull: true`") && db.contains("`pull_policy: always`"))
    );
    assert_eq!((&*builds[0].service, &builds[1].definition), ("base", &json!({"labels": {"run": "t1"}})));
    assert_eq!(
        builds[1].dockerfile.as_ref().unwrap(),
        "ARG B=shop\nFROM tribunal-t1:base AS shop\nCOPY --from=shop a b\nRUN shop\n"
    );
}

#[test]
fn a_debugger_is_cut_off_from_the_host_and_any_other_use_needs_consent() {
    let gateway = "extra_hosts: ['host.docker.internal=host-gateway']";
    let config = "XDEBUG_CONFIG: client_host=host.docker.internal";
    for keys in
        [format!("environment: {{XDEBUG_MODE: 'off'}}, {gateway}"), format!("environment: {{{config}}}")]
    {
        let mut case = Case::new(&format!("a: {{{keys}}}"), "");
        assert_eq!(
            case.accepted()["services"]["a"]["extra_hosts"],
            json!(["host.docker.internal:127.0.0.1"])
        );
        case.options.shared = vec!["host.docker.internal".into()];
        assert_eq!(
            case.accepted()["services"]["a"]["extra_hosts"],
            case.resolved["services"]["a"]["extra_hosts"]
        );
    }
    for keys in [gateway.to_owned(), format!("environment: {{{config}, DB: host.docker.internal}}")] {
        assert_eq!(Case::new(&format!("a: {{{keys}}}"), "").obstacles(), "host.docker.internal");
    }
}
