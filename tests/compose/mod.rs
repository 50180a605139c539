//! Compose projects on a real engine: a run takes from the file what it says, and leaves the user's stack alone.

mod beside;
mod shapes;

use crate::common;
use crate::common::{can, joined, results, run, tribunal};
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const SERVICE: &str = include_str!("service.py");
const STORE: &str = "image: '${NAME}', command: python3 /app/service.py store, volumes: ['.:/app'], expose: [8000], \
    healthcheck: {test: [CMD, python3, -c, \"__import__('socket').create_connection(('127.0.0.1', 8000))\"], interval: 3s, retries: 60}";

/// A directory with the service, and an image for it. Whatever else the test makes has the image's name too.
struct Project {
    directory: TempDir,
    name: String,
}

impl Project {
    fn new() -> Option<Project> {
        Project::with_image_of("seats")
    }

    fn with_image_of(example: &str) -> Option<Project> {
        let directory = can("docker", hosts::machine::docker()).then(|| tempfile::tempdir().unwrap())?;
        let project = Project { directory, name: format!("stack{}", rand::random::<u32>()) };
        output(Command::new(format!("{ROOT}/tests/application/image.sh")).args([&project.name, example]));
        project.write("service.py", SERVICE);
        project.write("Dockerfile", &format!("FROM {}\nCOPY service.py /\n", project.name));
        project.write(".dockerignore", "*\n!service.py\n");
        project.write(".env", &format!("NAME={}\n", project.name));
        Some(project)
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    fn write(&self, file: &str, text: &str) {
        fs::write(self.path().join(file), text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.path().join(file)).unwrap()
    }

    fn write_test(&self, cluster: &str, roles: &str, more: &str) {
        let requests = "add: {post: '/{{ key }}/{{ value }}'}, read: {get: '/{{ key }}', value: body}";
        // A run of under a hundred operations passes only if two of them happen to overlap.
        let load =
            "workload: set\nload: {clients: 2, rate: 40, time-limit: 6s, op-timeout: 10s}\nnemesis: none";
        self.write(
            "test.yaml",
            &format!(
                "{load}\ncluster: {cluster}\nsystem: {{name: sets, roles: {roles}, {requests}}}\n{more}"
            ),
        );
    }

    fn with_services(&self, services: &str, other_roles: &str) {
        self.write("compose.yaml", &format!("services: {{{services}}}"));
        self.write_test(
            "{on: docker, compose: compose.yaml}",
            &format!("{{store: {{clients: true}}, {other_roles}}}"),
            "",
        );
    }

    fn with_worker(&self, on_loss: &str, store: &str) {
        let worker = format!(
            "image: '${{NAME}}', command: python3 /app/service.py worker {on_loss}, volumes: ['.:/app:ro'], restart: always, \
             depends_on: {{store: {{condition: service_healthy}}}}"
        );
        self.with_services(
            &format!("store: {{{STORE}, {store}}}, worker: {{{worker}}}"),
            "worker: {ports: []}",
        );
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = tribunal(self.path());
        command.args(shlex::split(arguments).unwrap());
        command
    }

    fn expect(&self, arguments: &str, code: i32) -> String {
        expect(&mut self.command(arguments), code)
    }

    fn run_with(&self, faults: &[&str], code: i32) -> String {
        let steps = faults
            .iter()
            .zip([2, 22])
            .map(|(fault, at)| format!("{{at: {at}s, for: 4s, do: {{fault: {fault}}}}}"));
        let (steps, limit) = (Vec::from_iter(steps).join(", "), 15 + 15 * faults.len());
        self.expect(&format!("run test.yaml --time-limit {limit}s --nemesis '{{steps: [{steps}]}}'"), code)
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        let _ =
            Command::new("docker").args(["image", "rm", &format!("{}-app", self.name), &self.name]).output();
    }
}

fn expect(command: &mut Command, expected: i32) -> String {
    let (code, stdout, stderr) = run(command);
    assert_eq!(code, expected, "{command:?}\n{stdout}\n{stderr}");
    joined(&(stdout + &stderr))
}

fn output(command: &mut Command) -> String {
    let (code, stdout, stderr) = run(command);
    assert_eq!(code, 0, "{command:?}\n{stdout}\n{stderr}");
    stdout
}

fn docker(arguments: &str) -> String {
    output(Command::new("docker").args(arguments.split_whitespace()))
}

/// A `PATH` with the newest Docker client and Compose, and a project.
fn with_newest_client() -> Option<(String, Project)> {
    let newest = format!("{ROOT}/target/docker/bin");
    let installed =
        fs::metadata(format!("{newest}/docker")).map(drop).map_err(|_| "run .ci/setup --hosts".to_owned());
    let project = can("the newest Docker client", installed).then(Project::new)??;
    Some((format!("{newest}:{}", std::env::var("PATH").unwrap()), project))
}

#[test]
fn the_newest_client_tests_an_edited_source_and_keeps_the_users_tag() {
    let Some((path, project)) = with_newest_client() else { return };
    let name = &project.name;
    project.with_services("base: {build: ., image: '${NAME}-app', command: [sh, -c, exit]}", "");
    project.write("more.yaml", "services: {store: {build: {dockerfile: Derived}, command: python3 /service.py store, expose: [8000]}}");
    project.write("Derived", &format!("FROM {name}-app\n"));
    project.write(".env", &format!("NAME={name}\nCOMPOSE_FILE=compose.yaml:more.yaml\n"));
    let id = docker(&format!("build --quiet --tag {name}-app {}", project.path().display()));
    project.write("service.py", &SERVICE.replace("KEEPS_EVERY = 1", "KEEPS_EVERY = 2"));
    expect(project.command("run test.yaml").env("PATH", path), 1);
    assert_eq!(results(project.path())["checkers"]["set-full"]["valid"], false);
    assert_eq!(docker(&format!("image ls --quiet --no-trunc {name}-app")), id);
}

#[test]
fn a_hook_runs_on_the_copy_and_leaves_no_container_even_if_it_fails() {
    let Some((path, project)) = with_newest_client() else { return };
    for (ending, code) in [("true", 0), ("exit 3", 255)] {
        let hook = format!("{{command: [sh, -c, 'echo >/app/seeded; {ending}']}}");
        let store = STORE.replace(
            "python3 /app/service.py store",
            "[sh, -c, 'test -e /app/seeded && exec python3 /app/service.py store']",
        );
        project.with_services(&format!("store: {{{store}, pre_start: [{hook}]}}"), "");
        expect(project.command("run test.yaml").env("PATH", &path), code);
        assert!(!project.path().join("seeded").exists());
        assert_eq!(docker(&format!("ps --all --quiet --filter ancestor={}", project.name)), "");
    }
}

#[test]
fn a_restart_policy_does_not_hide_a_crash() {
    let Some(project) = Project::new() else { return };
    project.with_worker("segfault", "");
    assert!(project.run_with(&["kill, target: store"], 1).contains("SIGSEGV"));
    project.with_worker("segfault-at-first", "");
    assert!(project.expect("run test.yaml", 1).contains("SIGSEGV"));
}

#[test]
fn init_leaves_a_tie_and_the_engines_socket_to_the_user() {
    if !can("docker", hosts::machine::docker()) {
        return;
    }
    let project =
        Project { directory: tempfile::tempdir().unwrap(), name: format!("stack{}", rand::random::<u32>()) };
    project.with_services(
        "web: {image: a, ports: [80]}, api: {image: b, ports: [81], volumes: ['/var/run/docker.sock:/s']}",
        "",
    );
    let printed = project.expect("init compose", 0);
    assert!(
        printed.contains("undecided: api or web") && printed.contains("/var/run/docker.sock: api"),
        "{printed}"
    );
    for (refusal, open, decided) in
        [("clients: true", "\"api\": {}", "api: {clients: true}"), ("docker.sock", "# shared:", "shared:")]
    {
        assert!(project.expect("run tribunal.yaml", 254).contains(refusal));
        project.write("tribunal.yaml", &project.read("tribunal.yaml").replace(open, decided));
    }
    assert!(project.expect("run tribunal.yaml --dry-run", 0).contains("/var/run/docker.sock is shared"));
    assert!(!project.path().join("store").exists());
}

mod nightly {
    use super::*;

    /// The names of the projects that the latest campaign has started, and the number of its runs.
    fn started(project: &Project) -> (Vec<String>, usize) {
        let runs = fs::read_dir(project.path().join("store/latest/runs/test-explored")).unwrap();
        let logs = Vec::from_iter(
            runs.filter_map(|run| fs::read_to_string(run.ok()?.path().join("tribunal.log")).ok()),
        );
        let name = |log: &String| Some(log.split_once("preparing run ")?.1.split(' ').next()?.to_owned());
        (logs.iter().filter_map(name).collect(), logs.len())
    }

    #[test]
    fn five_correct_services_pass_a_campaign_on_few_projects_and_their_bug_is_found() {
        let Some(project) = Project::with_image_of("jobs") else { return };
        for file in ["compose.yaml", "orders.py", "test.yaml"] {
            fs::copy(format!("{ROOT}/tests/compose/orders/{file}"), project.path().join(file)).unwrap();
        }
        project.expect("explore test.yaml --seed 1 --budget 10m", 0);
        let (projects, runs) = started(&project);
        assert!((1..=runs / 4).contains(&projects.len()), "{runs} runs on {projects:?}");
        for name in projects {
            for list in ["ps --all", "network ls", "volume ls"] {
                assert_eq!(docker(&format!("{list} --quiet --filter label=tribunal.run={name}")), "");
            }
        }
        let mut with_bug = project.command("explore test.yaml --seed 1 --budget 6m --fail-fast");
        assert!(expect(with_bug.env("BUG", "duplicates"), 1).contains("Duplicated element"));
    }

    #[test]
    fn a_project_that_stops_serving_between_two_runs_is_reported() {
        let Some(project) = Project::new() else { return };
        project.with_services(&format!("store: {{{STORE}, environment: {{FATAL_RUN: 3}}}}"), "");
        project.write("test.yaml", &(project.read("test.yaml") + "bounds: {heal: 10s}"));
        let output = project.expect("explore test.yaml --seed 1 --budget 5m --phases probes", 2);
        assert!(output.contains("on the cluster of the previous run: no read"), "{output}");
    }

    #[test]
    fn a_healthcheck_extends_the_set_up_unless_the_test_bounds_it() {
        let Some(project) = Project::new() else { return };
        project.with_services(&format!("store: {{{STORE}, environment: {{START: 45}}}}"), "");
        project.expect("run test.yaml", 0);
        project.write("test.yaml", &(project.read("test.yaml") + "bounds: {set-up: 2s}"));
        let error = project.expect("run test.yaml", 255);
        assert!(error.contains("its healthcheck fails") && error.contains("bounds.set-up"), "{error}");
    }

    #[test]
    fn a_node_without_a_policy_is_not_restarted_during_set_up() {
        let Some(project) = Project::new() else { return };
        project.with_worker("segfault-at-first", "restart: unless-stopped");
        project.write("compose.yaml", &project.read("compose.yaml").replace("restart: always,", ""));
        let (code, stdout, stderr) = run(&mut project.command("run test.yaml"));
        assert!(code != 0 && joined(&(stdout + &stderr)).contains("exit code 139"), "{code}: {stderr}");
    }

    #[test]
    fn a_container_that_a_command_stops_keeps_its_name_and_stays_down() {
        let Some(project) = Project::new() else { return };
        let name = &project.name;
        project.with_services(&format!("store: {{{STORE}, restart: always, container_name: {name}}}"), "");
        let fault = format!(
            "faults: {{halt: {{do: [sh, -c, 'docker stop {name} && sleep 4 && ! docker top {name}'], \
             undo: [docker, start, {name}], timeout: 1m}}}}, roles:"
        );
        project.write("test.yaml", &project.read("test.yaml").replace("roles:", &fault));
        project.run_with(&["halt, target: store"], 0);
    }

    #[test]
    fn a_crash_loop_is_no_pass() {
        let Some(project) = Project::new() else { return };
        project.with_worker("give-up", "");
        project.run_with(&["kill, target: store"], 2);
        common::assert_tripped(&results(project.path()), "trouble", "worker keeps exiting");
    }

    #[test]
    fn exits_long_after_a_fault_are_no_pass_however_they_are_spaced() {
        let Some(project) = Project::new() else { return };
        for (relapse, limit) in [("relapse 9 4", 45), ("relapse 99 12", 20)] {
            project.with_worker(relapse, "");
            let plan = "{steps: [{at: 2s, for: 4s, do: {fault: kill, target: store}}]}";
            project.expect(&format!("run test.yaml --time-limit {limit}s --nemesis '{plan}'"), 2);
            common::assert_tripped(&results(project.path()), "trouble", "worker");
        }
    }

    #[test]
    fn a_loss_after_the_grace_period_names_the_kill() {
        let Some(project) = Project::new() else { return };
        project.with_services(
            &format!("store: {{{STORE}, environment: {{SHUTDOWN: 20}}, stop_grace_period: 1s}}"),
            "",
        );
        assert!(
            project
                .run_with(&["stop, target: store"], 1)
                .contains("`stop_grace_period` of 1s, and got SIGKILL")
        );
    }

    #[test]
    fn a_slow_shutdown_and_a_worker_that_relies_on_its_restart_policy_are_valid() {
        let Some(project) = Project::new() else { return };
        project.with_worker("exit", "environment: {SHUTDOWN: 6}, stop_grace_period: 1m");
        let report = project.run_with(&["stop, target: store", "partition, groups: [[store], [worker]]"], 0);
        assert!(report.contains("(exit code 1), and was restarted as its policy says"), "{report}");
    }
}
