//! An etcd StatefulSet that Tribunal did not create.

use crate::kubernetes::{
    cluster::{Cluster, NAMED},
    common::{assert_passed_unless_starved, eventually, kinds_seen, results, run},
    owned::plan,
    tester::Tester,
};
use rustix::process::{Pid, Signal, kill_process};
use std::{path::Path, process::Command, time::Duration};

fn attach(cluster: &Cluster, folder: &Path, plan: &str, time_limit: &str) -> Command {
    let mut command = cluster.tribunal(folder);
    command.args(["run", "--on", "kubernetes", "--system", "etcd", "--attach", "app=etcd"]).args(NAMED);
    command.args(["--rate", "50", "--time-limit", time_limit, "--nemesis", plan]);
    command
}

pub(crate) fn all_faults(cluster: &Cluster) {
    let (folder, before) = (tempfile::tempdir().unwrap(), cluster.pods("app=etcd"));
    let faults = [
        "{fault: pause, target: n1}",
        "{fault: delete-pod, target: n2}",
        // Takes effect only if the rules have followed n2 to its new address.
        "{fault: partition, groups: [[n2], [n1, n3]]}",
        "{fault: kill, target: n3}",
    ];
    // Each fault waits for the one before it, and on a busy machine the first three have outlasted 30 s.
    let (code, out, err) = run(&mut attach(cluster, folder.path(), &plan(&faults, 7), "55s"));
    assert_passed_unless_starved(folder.path(), code, &[], &(out + &err));
    assert_eq!(Vec::from_iter(kinds_seen(folder.path())), ["delete-pod", "kill", "partition", "pause"]);
    let deletion = &results(folder.path())["faults"][1];
    let length = deletion["end_ns"].as_u64().unwrap() - deletion["start_ns"].as_u64().unwrap();
    assert!(length > 2_000_000_000, "the fault lasts until the node is back: {deletion}");
    let after = cluster.pods("app=etcd");
    let replaced: Vec<bool> =
        (0..3).map(|i| before[i]["metadata"]["uid"] != after[i]["metadata"]["uid"]).collect();
    assert_eq!(replaced, [false, true, false]);
    assert_ne!(before[1]["status"]["podIP"], after[1]["status"]["podIP"]);
    // The exit code is gone once the kubelet has collected the dead container, but the count stays.
    let restarts = |pod: &serde_json::Value| pod["status"]["containerStatuses"][0]["restartCount"].as_u64();
    assert!(restarts(&after[2]) > restarts(&before[2]), "{}", after[2]["status"]);
}

pub(crate) fn stale_reads(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let plan = "{steps: [{at: 1s, for: 6s, do: {fault: partition, shape: isolate-leader}}]}";
    let (code, out, err) =
        run(attach(cluster, folder.path(), plan, "9s").args(["--set", "serializable=true"]));
    assert_eq!(code, 1, "{out}{err}");
    assert_eq!(results(folder.path())["checkers"]["linearizable"]["valid"], false);
}

/// Returns once one node is cut off and, if asked, another is paused.
fn in_a_partition(cluster: &Cluster, folder: &Path, pausing: bool) -> Tester {
    let pause = if pausing { ", {at: 1s, for: 100s, do: {fault: pause, target: n2}}" } else { "" };
    let plan = format!(
        "{{steps: [{{at: 1s, for: 100s, do: {{fault: partition, groups: [[n1], [n2, n3]]}}}}{pause}]}}"
    );
    let tester = Tester::start(&mut attach(cluster, folder, &plan, "110s"));
    eventually("the faults are in force", Duration::from_secs(90), || {
        let faults = cluster.faults();
        faults.contains("DROP") && faults.contains("paused") == pausing
    });
    tester
}

pub(crate) fn stopped_tester(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let tester = in_a_partition(cluster, folder.path(), true);
    tester.signal(Signal::STOP);
    eventually("no fault is left", Duration::from_secs(30), || cluster.faults().is_empty());
}

/// Like an operator at a failover, a fault takes the selected label from a pod while that is cut off.
pub(crate) fn label_change(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    cluster.kubectl(&["label", "pods", "--selector=app=etcd", "role=member"]);
    cluster.etcdctl(&["put", "1", "precious"]);
    let label = |value| format!("[kubectl, --namespace=test, label, --overwrite, pod, etcd-2, role={value}]");
    // Without pre-vote, a member that rejoins can leave etcd without a leader for 6 s. The load must outlast that.
    let test = format!(
        "system: {{name: etcd, faults: {{demote: {{do: {}, undo: {}, takes-down: false}}}}}}
load: {{rate: 50, time-limit: 20s}}
nemesis:
  steps:
    - {{at: 1s, for: 3s, do: {{fault: partition, groups: [[n3], [n1, n2]]}}}}
    - {{at: 2s, for: 4s, do: {{fault: demote, target: n3}}}}",
        label("demoted"),
        label("member")
    );
    std::fs::write(folder.path().join("test.yaml"), test).unwrap();
    let mut command = cluster.tribunal(folder.path());
    let (code, out, err) =
        run(command.args(["run", "test.yaml", "--on", "kubernetes", "--attach", "role=member"]).args(NAMED));
    assert_eq!(code, 0, "{out}{err}");
    assert_eq!(results(folder.path())["faults"][0]["healed"]["seen"], true, "{out}");
    let keys = cluster.etcdctl(&["get", "", "--from-key", "--keys-only"]);
    let (runs, others): (Vec<&str>, Vec<&str>) =
        keys.split_whitespace().partition(|key| key.starts_with("tribunal:"));
    assert!(!runs.is_empty() && others == ["1"], "{keys}");
    assert_eq!(cluster.etcdctl(&["get", "1", "--print-value-only"]), "precious\n");
}

pub(crate) fn killed_agent(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let tester = in_a_partition(cluster, folder.path(), false);
    let pod = cluster.pods("app=etcd").remove(0);
    let agents = pod["status"]["ephemeralContainerStatuses"].as_array().unwrap();
    let agent = agents.iter().find(|status| !status["state"]["running"].is_null()).unwrap();
    for pid in cluster.processes(agent) {
        // A short-lived child of the agent may be gone.
        let _ = kill_process(Pid::from_raw(pid).unwrap(), Signal::KILL);
    }
    drop(tester);
    let clean = |more: &[&str]| {
        let (code, out, err) = run(cluster.tribunal(folder.path()).arg("clean").args(&NAMED[..4]).args(more));
        assert_eq!(code, 0, "{out}{err}");
        out
    };
    eventually("the leftover is listed", Duration::from_secs(30), || {
        clean(&["--dry-run"]).contains("etcd-0")
    });
    assert!(cluster.faults().contains("DROP"));
    assert!(clean(&[]).starts_with("removed the network rules"));
    // The other agents have healed their pods, since the tester was killed.
    eventually("no fault is left", Duration::from_secs(30), || cluster.faults().is_empty());
    eventually("nothing is listed", Duration::from_secs(30), || {
        clean(&["--dry-run"]).contains("no leftovers")
    });
}
