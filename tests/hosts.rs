//! Real faults on real hosts, end to end: network namespaces, containers, compose projects, hosts
//! behind ssh.
//!
//! Needs root, iptables, iproute2, FUSE, a Docker engine and sshd. Where something is missing a
//! test says that it was left out, unless `TRIBUNAL_REQUIRE_HOSTS` is set, as CI does: then it
//! fails.

use crate::common::{can, ended_well, eventually, kinds_seen, results, run, run_until_served, tribunal};
use crate::ssh_hosts;
use hosts::{Blueprint, HostSpec, TestedCluster, machine, process, store::Store};
use nemesis::{Cluster, Nemesis, NodeName};
use std::{
    fs::Permissions, os::unix::fs::PermissionsExt, path::Path, process::Command, sync::Arc, time::Duration,
};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use tribunal::{adapter::Nodes, systems::paxos_kv_grpc::PaxosKv};

/// Puts a correct system on trial and returns the report. Fails unless the run ended well.
fn trial(folder: &Path, args: &[&str]) -> String {
    trial_by(tribunal(folder).arg("run").args(args), folder, args)
}

/// The same with a command that is ready to be run.
fn trial_by(command: &mut Command, folder: &Path, args: &[&str]) -> String {
    // Several clusters share the machine. At the default rate they starve each other on two slow cores.
    if !args.contains(&"--rate") {
        command.args(["--rate", "100"]);
    }
    let (code, stdout, stderr) = run_until_served(command.arg("--verbose"), folder);
    println!("{}: exit code {code}", args.join(" "));
    if let Err(why) = ended_well(folder, code) {
        panic!("{}: {why}\n{stdout}\n{stderr}", args.join(" "));
    }
    stdout
}

/// Writes a plan that injects each fault in turn for `seconds`, and returns the arguments that run it.
fn script(folder: &Path, faults: &[&str], seconds: u32) -> [String; 6] {
    let period = seconds * 1000 + 500;
    let step = |(fault, n): (&&str, u32)| {
        format!("{{at: {}ms, for: {seconds}s, do: {{{fault}}}}}", 1000 + n * period)
    };
    let steps = faults.iter().zip(0..).map(step).collect::<Vec<_>>().join(", ");
    // What overlaps is not proven to be healed, so a slow machine may delay the later steps.
    std::fs::write(folder.join("plan.yaml"), format!("{{one-at-a-time: true, steps: [{steps}]}}")).unwrap();
    let limit = format!("{}ms", 5000 + faults.len() as u32 * (period + 3000));
    ["--nemesis", "./plan.yaml", "--time-limit", &limit, "--seed", "1"].map(str::to_owned)
}

/// Runs a script on a correct cluster. Each kind of fault in it must be seen to take effect and to heal.
fn survives(args: &[&str], faults: &[&str], seconds: u32) -> (TempDir, String) {
    let folder = tempfile::tempdir().unwrap();
    let plan = script(folder.path(), faults, seconds);
    let report = trial(folder.path(), &[args, &plan.each_ref().map(String::as_str)].concat());
    let kinds = faults.iter().map(|fault| fault["fault: ".len()..].split(',').next().unwrap());
    assert_seen(folder.path(), &kinds.collect::<Vec<_>>());
    (folder, report)
}

fn assert_seen(folder: &Path, kinds: &[&str]) {
    let seen = kinds_seen(folder);
    assert!(kinds.iter().all(|kind| seen.contains(*kind)), "{kinds:?} in {:#}", results(folder)["faults"]);
}

/// The kinds of the plan `everything`.
const EVERYTHING: [&str; 9] = [
    "fault: partition, shape: isolate-leader",
    "fault: kill, target: leader",
    "fault: pause, target: one",
    "fault: power-failure, target: one",
    "fault: loss, target: leader, link: {loss: 0.2}",
    "fault: slow-disk, target: leader, disk: {sync-delay: 50ms}",
    "fault: clock-bump, target: leader, clock: {behind: 2s}",
    "fault: clock-strobe, target: one, clock: {ahead: 500ms, every: 100ms}",
    "fault: clock-drift, target: one, clock: {rate: 1.5}",
];

/// What no other plan does on real hosts, with `rot` in place of the flipped bit.
fn the_rest_is_survived(on: &str, rot: &str) {
    let (folder, script) = (tempfile::tempdir().unwrap(), include_str!("../nemesis/rest.yaml"));
    assert!(script.contains("fault: bit-flip"));
    let script = script.replace("fault: bit-flip", &format!("fault: {rot}"));
    std::fs::write(folder.path().join("rest.yaml"), script).unwrap();
    let args = ["register", "--on", on, "--nemesis", "./rest.yaml", "--time-limit", "36s", "--seed", "7"];
    trial(folder.path(), &args);
    // A torn write may keep all that was not synced. The test of disks requires its effect.
    assert_seen(folder.path(), &["restart", "disk-full", "disk-error", "partition", "slow", rot]);
}

/// Clients cut off from nodes, both ways and one way, and links and groups that the plan names.
fn clients_are_cut_off(args: &[&str]) {
    let faults = [
        "fault: partition, shape: clients, target: leader",
        "fault: partition, shape: clients-mute, target: n2",
        "fault: partition, shape: clients-deaf, target: leader",
        "fault: partition, shape: clients, target: n3, reset: true",
        // Followers have nothing to say to each other, so the leader must be among these.
        "fault: partition, cut: [n1>n2, n2>n3, n3>n1]",
        "fault: partition, groups: [[clients, n1], [n2, n3]]",
    ];
    let (folder, _) = survives(&[args, &["--nodes", "3", "--rate", "150"]].concat(), &faults, 1);
    let all = &results(folder.path())["faults"];
    let seen =
        all.as_array().unwrap().iter().filter(|f| f["effect"]["seen"] == true && f["healed"]["seen"] == true);
    assert_eq!(seen.count(), faults.len(), "{all:#}");
}

/// The plan of each bug repeats the faults that reveal it, and the run ends at the first violation.
fn bug_is_caught(on: &str, bug: &str) {
    let folder = tempfile::tempdir().unwrap();
    let args = ["run", "--bug", bug, "--on", on, "--time-limit", "5m", "--seed", "1"];
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(args));
    assert!(code == 1 && results(folder.path())["valid"] == false, "{bug} on {on}\n{stdout}\n{stderr}");
}

/// Without `sch_netem` a plan that needs it is refused with the reason.
fn delays_are_netems(on: &str) {
    let args = ["register", "--on", on, "--nemesis", "netem"];
    if machine::scheduler("netem").is_err() {
        let folder = tempfile::tempdir().unwrap();
        let (code, _, stderr) = run(tribunal(folder.path()).arg("run").args(args));
        assert_eq!(code, 254, "{stderr}");
        assert!(!folder.path().join("store").exists(), "something was made");
        return assert!(stderr.contains("no `sch_netem`"), "{stderr}");
    }
    let faults = [
        "fault: slow, target: leader, link: {delay: 30ms, jitter: 20ms}",
        "fault: duplicate, target: leader, link: {duplicate: 0.2}",
        "fault: reorder, target: leader, link: {reorder: 0.25, delay: 10ms}",
        "fault: corrupt, target: leader, link: {corrupt: 0.05}",
    ];
    survives(&args[..3], &faults, 2);
}

#[test]
fn netns_survives_everything() {
    if can("netns", machine::namespaces().and(machine::fuse())) {
        survives(&["register", "--on", "netns"], &EVERYTHING, 1);
    }
}

#[test]
fn an_ordinary_user_has_namespaces_too() {
    if !can("network namespaces", machine::namespaces()) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let program = folder.path().join("tribunal");
    std::fs::copy(env!("CARGO_BIN_EXE_tribunal"), &program).unwrap();
    std::fs::set_permissions(folder.path(), Permissions::from_mode(0o777)).unwrap();
    let mut command = Command::new("setpriv");
    command.args(["--reuid=nobody", "--regid=nogroup", "--clear-groups"]).arg(program);
    let args = ["run", "--on", "netns", "--nemesis", "partition", "--time-limit", "10s"];
    trial_by(command.current_dir(folder.path()).args(args), folder.path(), &args);
    assert!(kinds_seen(folder.path()).contains("partition"));
}

/// `peers` makes one link slow, both ways, and leaves the others as they are.
#[tokio::test(flavor = "multi_thread")]
async fn one_link_is_slow_and_the_others_stay_fast() {
    let folder = tempfile::tempdir().unwrap();
    // For as long as it takes: it is healed when the run is stopped.
    let plan = "steps: [{at: 0s, for: 100s, do: {fault: slow, target: n1, peers: n2, link: {delay: 40ms}}}]";
    let plan: nemesis::Plan = serde_yaml::from_str(plan).unwrap();
    let names: Vec<NodeName> = ["n1", "n2", "n3"].map(NodeName::from).to_vec();
    let program = std::path::PathBuf::from(env!("CARGO_BIN_EXE_tribunal"));
    let run = hosts::owner::fresh_run();
    let adapter = Arc::new(PaxosKv::new(program.clone(), vec![], run.clone(), &names));
    let store = Store::create(folder.path(), "peers", "now").unwrap();
    let around = Blueprint::new(
        Arc::new(Nodes(adapter)),
        names,
        store,
        1,
        run,
        HostSpec::default(),
        plan.needs(),
        program,
    )
    .unwrap();
    let cluster = Arc::new(process::prepare(around).await.unwrap());
    cluster.set_up().await.unwrap();
    let schedule = nemesis::schedule(&plan, nemesis::Span::ms(101_000), &mut rand::rng());
    let clock = Arc::new(tribunal::clock::Clock::start());
    let nemesis = Nemesis::new(cluster.clone(), clock, nemesis::LinkShape::default(), Arc::new(|_| {}));
    let stop = CancellationToken::new();
    let run = tokio::spawn({
        let stop = stop.clone();
        async move { nemesis.run(&schedule, 0, stop).await }
    });
    // Nodes greet each other all the time.
    let delayed = async |link: &str| cluster.link_stats(&link.parse().unwrap()).await.delayed_chunks;
    let both_ways = async {
        while delayed("n1>n2").await < 5 || delayed("n2>n1").await < 5 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), both_ways).await.expect("the link is delayed both ways");
    for link in ["n1>n3", "n3>n1", "n2>n3", "n3>n2"] {
        assert_eq!(delayed(link).await, 0, "{link} is slow without a fault");
    }
    stop.cancel();
    let receipts = run.await.unwrap();
    assert_eq!(cluster.tear_down().await, Vec::<String>::new());
    assert_eq!(receipts[0].links, ["n1→n2", "n2→n1"]);
    assert!(receipts[0].effect.seen, "{receipts:?}");
}

#[test]
fn netns_cuts_off_clients() {
    if can("netns", machine::namespaces()) {
        clients_are_cut_off(&["register", "--on", "netns"]);
    }
}

#[test]
fn clients_of_processes_are_cut_off_by_proxies() {
    clients_are_cut_off(&["register", "--on", "process"]);
}

/// Each half of the others makes a majority with one of the two. Nodes that do not trust each other
/// are not fooled.
#[test]
fn a_node_that_runs_twice_fools_those_that_trust_it() {
    let folder = tempfile::tempdir().unwrap();
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["run", "hunt-twin", "--seed", "1"]));
    assert_eq!(code, 1, "{stdout}\n{stderr}");
    assert!(kinds_seen(folder.path()).contains("twin"), "{stdout}");
    let folder = tempfile::tempdir().unwrap();
    trial(folder.path(), &["hunt-twin", "--seed", "1", "--protocol", "bft", "--nodes", "4"]);
    assert!(kinds_seen(folder.path()).contains("twin"));
}

#[test]
fn netns_delays_packets() {
    if can("netns", machine::namespaces()) {
        delays_are_netems("netns");
    }
}

#[test]
fn docker_survives_everything() {
    if can("docker", machine::docker().and(machine::fuse())) {
        survives(&["register", "--on", "docker"], &EVERYTHING, 1);
    }
}

/// Docker 20.10.24 can deadlock when two containers leave a network at once.
#[tokio::test]
async fn docker_removes_one_container_at_a_time() {
    use hosts::docker::{RUN, engine::docker, image, remove};
    use tokio::io::{AsyncBufReadExt, BufReader};
    const CONTAINERS: usize = 4;
    if !can("docker", machine::docker()) {
        return;
    }
    let image = image::of_program(Path::new(env!("CARGO_BIN_EXE_tribunal"))).await.unwrap();
    let run = hosts::owner::fresh_run();
    let label = format!("{RUN}={run}");
    let mut events = tokio::process::Command::new("docker")
        .args(["events", "--since=1m", "--format={{.Action}}", &format!("--filter=label={label}")])
        .args(["--filter=event=kill", "--filter=event=destroy"])
        .stdout(std::process::Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    for _ in 0..CONTAINERS {
        docker(&["run", "--detach", "--label", &label, &image, "agent", "--run", &run, "--hold"])
            .await
            .unwrap();
    }
    assert_eq!(remove(&run).await, [""; 0]);
    let mut lines = BufReader::new(events.stdout.take().unwrap()).lines();
    for action in ["kill", "destroy"].repeat(CONTAINERS) {
        assert_eq!(lines.next_line().await.unwrap().unwrap(), action, "the removals overlap");
    }
}

#[test]
fn a_compose_project_is_put_on_trial_and_faults_outlast_a_restart() {
    if !can("docker", machine::docker()) {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let image = Image(format!("tribunal-test:{}", std::process::id()));
    let (code, stdout, stderr) = run(tribunal(folder.path()).args(["image", "--tag", &image.0]));
    assert_eq!(code, 0, "{stdout}\n{stderr}");
    let compose = concat!(env!("CARGO_MANIFEST_DIR"), "/docker/compose.yaml");
    // A node is killed and started while it is cut off: the cut must be put back into its new
    // network. On a busy machine, starting three containers has taken 15 s.
    let plan = "{doc: x, steps: [\
        {at: 1s, for: 6s, do: {fault: partition, shape: isolate-leader}}, \
        {at: 1500ms, for: 700ms, do: {fault: kill, target: all}}, \
        {at: 28s, for: 2s, do: {fault: clock-bump, target: one, clock: {ahead: 9s}}}]}";
    let args = ["register", "--on", "docker", "--compose", compose, "--nemesis", "./plan.yaml"];
    let services = ["--service", "kv1", "--service", "kv2", "--service", "kv3"];
    std::fs::write(folder.path().join("plan.yaml"), plan).unwrap();
    let args = [&args[..], &services, &["--time-limit", "40s", "--seed", "1"]].concat();
    let mut command = tribunal(folder.path());
    trial_by(command.arg("run").args(&args).env("TRIBUNAL_NODE_IMAGE", &image.0), folder.path(), &args);
    assert_seen(folder.path(), &["partition", "kill", "clock-bump"]);
    image.remove();
}

#[test]
fn a_compose_service_that_exits_is_shown_with_its_exit_code_and_log() {
    if !can("docker", machine::docker()) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let image = Image(format!("tribunal-test:exits-{}", std::process::id()));
    assert_eq!(run(tribunal(directory.path()).args(["image", "--tag", &image.0])).0, 0);
    let project = format!("services: {{kv: {{image: '{}', command: [run, --no-such-flag]}}}}", image.0);
    std::fs::write(directory.path().join("compose.yaml"), project).unwrap();
    let args = "run register --on docker --compose compose.yaml --service kv --nodes 1 --nemesis none";
    let (code, _, stderr) = run(tribunal(directory.path()).args(args.split(' ')));
    assert_eq!(code, 255, "{stderr}");
    assert!(
        stderr.contains("n1 exited unexpectedly (exit code 254)") && stderr.contains("--no-such-flag"),
        "{stderr}"
    );
}

/// An image of the test's own. Dropping it removes it.
struct Image(String);

impl Image {
    /// Removes it now: nothing may use it any more.
    fn remove(self) {
        let out = std::process::Command::new("docker").args(["image", "rm", &self.0]).output().unwrap();
        assert!(out.status.success(), "{}", String::from_utf8_lossy(&out.stderr));
    }
}

impl Drop for Image {
    fn drop(&mut self) {
        // A failed test leaves it here; otherwise it is gone by now.
        let _ = std::process::Command::new("docker").args(["image", "rm", "--force", &self.0]).output();
    }
}

#[test]
fn ssh_survives_everything() {
    if !can("sshd in namespaces", machine::namespaces().and(machine::fuse()).and(ssh_hosts::possible())) {
        return;
    }
    let hosts = ssh_hosts::Hosts::start(3);
    let folder = tempfile::tempdir().unwrap();
    let test = folder.path().join("test.yaml");
    std::fs::write(&test, hosts.test_file()).unwrap();
    survives(&[test.to_str().unwrap()], &EVERYTHING[..7], 1);
    // Clients come from where the agents' connections come from, which must not be cut.
    survives(&[test.to_str().unwrap()], &["fault: partition, shape: clients, target: leader"], 2);
    // A connection that was ended takes its processes along, but not in the same moment.
    eventually("no process is left", Duration::from_secs(60), || {
        !hosts.leftovers().iter().any(|l| l.starts_with("process"))
    });
    assert_eq!(hosts.leftovers(), Vec::<String>::new());
}

#[test]
fn disks_fail_and_rot_and_no_answer_is_wrong() {
    if !can("FUSE", machine::fuse()) {
        return;
    }
    let faults = [
        "fault: power-failure, target: one",
        // A torn write keeps a random part of what was not synced, which may be all of it.
        "fault: torn-write, target: n1",
        "fault: torn-write, target: n2",
        "fault: torn-write, target: n3",
        "fault: torn-write, target: n4",
        "fault: torn-write, target: n5",
        "fault: slow-disk, target: leader, disk: {sync-delay: 80ms}",
        "fault: disk-full, target: one, disk: {space-bytes: 0}",
        "fault: disk-error, target: one",
    ];
    survives(&["register", "--rate", "200"], &faults, 1);
    // The node must have time to be killed, to start again and to read its log.
    let (_, report) = survives(&["register"], &["fault: truncate, target: one"], 6);
    assert!(report.contains("refused to start"), "{report}");
}

/// The same features in further environments, and the random plans that ship.
mod nightly {
    use super::*;

    fn has_everything() -> bool {
        can("namespaces, Docker and FUSE", machine::namespaces().and(machine::docker()).and(machine::fuse()))
    }

    #[test]
    fn further_faults_in_docker() {
        if has_everything() {
            the_rest_is_survived("docker", "truncate");
            clients_are_cut_off(&["register", "--on", "docker"]);
        }
    }

    #[test]
    fn further_bugs() {
        if has_everything() {
            for bug in ["promise-not-fsynced", "quorum-off-by-one", "lease-from-ack"] {
                bug_is_caught("netns", bug);
            }
            bug_is_caught("docker", "lease-on-wall-clock");
        }
    }

    #[test]
    fn random_plans() {
        let plans = ["everything", "clients", "disk", "bit-rot", "cut-off"].map(|plan| ("netns", plan));
        let all = plans.into_iter().chain(["everything", "limits", "memory"].map(|plan| ("docker", plan)));
        for (on, plan) in all.filter(|_| has_everything()) {
            let folder = tempfile::tempdir().unwrap();
            let rate = if plan == "memory" { "700" } else { "100" };
            trial(
                folder.path(),
                &["register", "--on", on, "--nemesis", plan, "--rate", rate, "--time-limit", "60s"],
            );
        }
    }

    #[test]
    fn netns_survives_the_rest() {
        if can("netns", machine::namespaces().and(machine::fuse())) {
            the_rest_is_survived("netns", "bit-flip");
        }
    }

    #[test]
    fn docker_limits_processors_and_memory() {
        if !can("docker", machine::docker()) {
            return;
        }
        let faults = [
            // Heartbeats alone exceed this limit, so it takes effect even while the load is stalled.
            "fault: cpu-limit, target: leader, limit: {cpus: 0.01}",
            // Nodes have grown by now, so that each exceeds this limit.
            "fault: memory-limit, target: leader, limit: {memory-mb: 6}",
            "fault: memory-limit, target: follower, limit: {memory-mb: 6}",
        ];
        survives(&["register", "--on", "docker", "--rate", "400", "--clients", "20"], &faults, 4);
    }

    #[test]
    fn docker_catches_a_bug() {
        if can("docker", machine::docker().and(machine::fuse())) {
            bug_is_caught("docker", "quorum-off-by-one");
        }
    }

    #[test]
    fn docker_delays_packets() {
        if can("docker", machine::docker()) {
            delays_are_netems("docker");
        }
    }

    #[test]
    fn netns_catches_a_bug_that_needs_such_faults() {
        if can("netns", machine::namespaces().and(machine::fuse())) {
            bug_is_caught("netns", "lease-on-wall-clock");
        }
    }
}
