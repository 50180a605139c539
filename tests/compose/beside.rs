//! The user's stack keeps running under its own load while Tribunal uses the same Compose file.

use crate::compose::{
    Project,
    common::{eventually, run},
    docker, output,
};
use hosts::ports::{Claim, claim_any};
use serde_json::{Value as Json, json};
use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::{PermissionsExt, symlink},
    process::{Command, Stdio},
    sync::mpsc::{self, RecvTimeoutError},
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(180);
const STACK: &str = include_str!("stack.yaml");

struct Stack<'a> {
    project: &'a Project,
    port: u16,
    _claim: Claim,
}

impl Stack<'_> {
    fn start(project: &Project) -> Stack<'_> {
        let (name, here) = (&project.name, project.path());
        let claim = claim_any().unwrap();
        let port = claim.port;
        project.write(".env", &format!("NAME={name}\nPORT={port}\nHERE={}\n", here.display()));
        project.write("compose.yaml", STACK);
        project.write("single", "");
        ["data", "linked", "bound", "pg"]
            .iter()
            .for_each(|directory| fs::create_dir(here.join(directory)).unwrap());
        fs::set_permissions(here.join("pg"), fs::Permissions::from_mode(0o777)).unwrap();
        symlink(here.join("linked"), here.join("link")).unwrap();
        let stack = Stack { project, port, _claim: claim };
        docker(&format!("network create {name}"));
        docker(&format!("volume create {name}"));
        output(&mut stack.compose("up -d"));
        eventually("the stack serves", LIMIT, || request(port, "GET /mine"));
        eventually("the database serves", LIMIT, || stack.sql("create table mine as select 7"));
        stack
    }

    fn compose(&self, arguments: &str) -> Command {
        let has_plugin = run(Command::new("docker").args(["compose", "version"])).0 == 0;
        let mut command = Command::new(if has_plugin { "docker" } else { "docker-compose" });
        command
            .args(has_plugin.then_some("compose"))
            .args(["-p", &self.project.name])
            .args(arguments.split(' '));
        command.current_dir(self.project.path());
        command
    }

    /// Whether a statement succeeds for exactly one row.
    fn sql(&self, statement: &str) -> bool {
        let script = "import psycopg, sys; db = psycopg.connect('host=127.0.0.1 user=seats dbname=postgres', autocommit=True); \
                      assert db.execute(sys.argv[1]).rowcount == 1";
        run(self.compose("exec -T db python3 -c").args([script, statement])).0 == 0
    }

    /// All that must not change, apart from the data that the stack's own load adds.
    fn state(&self) -> Json {
        let (name, ids) = (&self.project.name, output(&mut self.compose("ps -q")));
        let inspect = |what: String| serde_json::from_str::<Vec<Json>>(&docker(&what)).unwrap();
        let containers =
            inspect(format!("container inspect {ids}")).into_iter().map(|it| json!([it["Id"], it["State"]]));
        json!([
            Vec::from_iter(containers),
            inspect(format!("network inspect {name} {name}-named")),
            docker(&format!("image ls --quiet {name}*")),
            docker(&format!("volume ls --quiet --filter name={name}")),
            self.project.read("pg/cluster/postmaster.pid"),
        ])
    }
}

impl Drop for Stack<'_> {
    fn drop(&mut self) {
        // One at a time, because of the engine's deadlock.
        for arguments in ["kill front", "kill store", "kill db", "down --volumes"] {
            let _ = self.compose(arguments).output();
        }
        for kind in ["network", "volume"] {
            let _ = Command::new("docker").args([kind, "rm", &self.project.name]).output();
        }
    }
}

fn request(port: u16, line: &str) -> bool {
    let mut response = String::new();
    let sent = TcpStream::connect(("127.0.0.1", port)).and_then(|mut stream| {
        stream.write_all(format!("{line} HTTP/1.0\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut response)
    });
    sent.is_ok() && response.starts_with("HTTP/1.0 200")
}

fn use_the_same_file(project: &Project) {
    let roles = "{front: {clients: true}, store: {}, db: {}}";
    project.write_test("{on: docker, compose: compose.yaml}", roles, "");
    let refusal = project.expect("try test.yaml", 254);
    for obstacle in ["host port", "external: this external volume", "./pg/cluster: your container"] {
        assert!(refusal.contains(obstacle), "{refusal}");
    }

    project.expect("init compose", 0);
    let written: Json = serde_yaml::from_str(&project.read("tribunal.yaml")).unwrap();
    project.write_test(
        &written["cluster"].to_string(),
        &written["system"]["roles"].to_string(),
        "bounds: {set-up: 3m}",
    );
    project.expect("try test.yaml", 0);
    let kill = "{steps: [{at: 1s, for: 1s, do: {fault: kill, target: db}}]}";
    project.expect(&format!("run test.yaml --seeds 1..2 --jobs 2 --time-limit 12s --nemesis '{kill}'"), 0);

    let mut explore =
        project.command("explore test.yaml").stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    eventually("the campaign sends requests", LIMIT, || {
        assert!(explore.try_wait().unwrap().is_none(), "the campaign ended by itself");
        let search = ["-rq", "--include=history.jsonl", "invoke", "store/test-explore"];
        run(Command::new("grep").args(search).current_dir(project.path())).0 == 0
    });
    explore.kill().unwrap();
    explore.wait().unwrap();
    let removed = project.expect("clean", 0);
    let name = removed.split_once("-copies").expect(&removed).0.rsplit('-').next().unwrap();
    for list in ["ps --all", "network ls", "volume ls", "image ls"] {
        assert_eq!(docker(&format!("{list} --quiet --filter label=tribunal.run={name}")), "", "{list}");
    }
}

#[test]
fn the_users_running_stack_is_unchanged_and_gets_no_request() {
    let Some(project) = Project::new() else { return };
    let stack = Stack::start(&project);
    let (before, port, (running, ended)) = (stack.state(), stack.port, mpsc::channel::<()>());
    let load = std::thread::spawn(move || {
        let numbers = (0..)
            .take_while(|_| ended.recv_timeout(Duration::from_millis(100)) == Err(RecvTimeoutError::Timeout));
        let paths = numbers.map(|number| format!("/mine/{number}"));
        Vec::from_iter(paths.inspect(|path| assert!(request(port, &format!("POST {path}")), "{path}")))
    });
    use_the_same_file(&project);
    drop(running);
    let added = load.join().unwrap().join("\n") + "\n";

    assert_eq!(stack.state(), before);
    let file: Json = serde_yaml::from_str(STACK).unwrap();
    for directory in file["services"]["store"]["environment"]["DIRECTORIES"].as_str().unwrap().split(' ') {
        let print =
            format!("exec {}-store python3 -c print(open('{directory}/items').read(),end='')", project.name);
        assert_eq!(docker(&print), added, "{directory}");
    }
    let log = output(&mut stack.compose("logs front store"));
    let requests = Vec::from_iter(log.lines().filter(|line| line.contains(" HTTP/1.")));
    assert!(!requests.is_empty() && requests.iter().all(|line| line.contains(" /mine")), "{log}");
    assert_eq!(output(Command::new("find").arg(project.path().join("store")).args(["-name", "items"])), "");
    output(&mut stack.compose("kill db"));
    output(&mut stack.compose("start db"));
    eventually("the database recovers from a kill", LIMIT, || stack.sql("select * from mine"));
}
