//! A Deployment whose pods are replaced under the test.

use crate::kubernetes::{
    cluster::{Cluster, NAMED},
    common::{eventually, joined, results, run},
    tester::Tester,
};
use serde_json::{Value, json};
use std::{
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

const KUBECTL: &str = "kubectl --namespace=test";

/// A run with one fault, which is a shell script. `rest` has the sections `load` and `bounds`.
fn with_fault(cluster: &Cluster, folder: &Path, script: &str, rest: &str) -> Command {
    let test = format!(
        "system: {{name: etcd, faults: {{change: {{do: [sh, -c, '{script}'], timeout: 90s}}}}}}
nemesis: {{steps: [{{at: 1s, for: 1s, do: {{fault: change, target: all}}}}]}}
{rest}"
    );
    std::fs::write(folder.join("test.yaml"), test).unwrap();
    let mut command = cluster.tribunal(folder);
    command.args(["run", "test.yaml", "--on", "kubernetes", "--attach", "app=gateway"]).args(NAMED);
    command
}

fn scale(cluster: &Cluster, replicas: usize) {
    cluster.kubectl(&["scale", "deployment/gateway", &format!("--replicas={replicas}")]);
    cluster.kubectl(&["rollout", "status", "deployment/gateway", "--timeout=60s"]);
}

const IMAGE: &str = "localhost/etcd:test";
/// Another name of it.
const NEXT_IMAGE: &str = "localhost/etcd:next";

/// A run with one rollout of the pods of an app. `keys` adds to the fault.
fn with_rollout(cluster: &Cluster, folder: &Path, app: &str, keys: &str, seconds: u32) -> Command {
    let test = format!(
        "system: etcd\nload: {{rate: 30, time-limit: {seconds}s}}
nemesis: {{steps: [{{at: 1s, do: {{fault: rollout, target: all, {keys}}}}}]}}"
    );
    std::fs::write(folder.join("test.yaml"), test).unwrap();
    let mut command = cluster.tribunal(folder);
    command.args(["run", "test.yaml", "--on", "kubernetes", "--attach", &format!("app={app}")]).args(NAMED);
    command
}

/// The image in a workload's template, followed by the record of a rollout if it has one.
fn image(cluster: &Cluster, workload: &str) -> String {
    let path = r"jsonpath={.spec.template.spec.containers[0].image}{.metadata.annotations.tribunal/rollout}";
    cluster.kubectl(&["get", workload, "-o", path])
}

/// What a rollout must leave as it was: the history's limit and its revisions in order, each with its name,
/// its change cause and any record of a run.
fn history(cluster: &Cluster, workload: &str) -> (String, Vec<Value>) {
    let (revisions, app) = match workload.split_once('/').unwrap() {
        ("deployment", app) => ("replicasets", app),
        (_, app) => ("controllerrevisions", app),
    };
    let list = cluster.kubectl(&["get", revisions, "-o=json", &format!("--selector=app={app}")]);
    let mut all = serde_json::from_str::<Value>(&list).unwrap()["items"].as_array().unwrap().clone();
    all.sort_by_key(|it| {
        let number = it["metadata"]["annotations"]["deployment.kubernetes.io/revision"].as_str();
        number.map_or(it["revision"].as_u64(), |number| number.parse().ok())
    });
    let summary = |it: &Value| {
        let annotations = &it["metadata"]["annotations"];
        json!([
            it["metadata"]["name"],
            annotations["kubernetes.io/change-cause"],
            annotations["tribunal/rollout"]
        ])
    };
    let limit = cluster.kubectl(&["get", workload, "-o=jsonpath={.spec.revisionHistoryLimit}"]);
    (limit, all.iter().map(summary).collect())
}

/// What `kubectl rollout undo` would deploy.
fn undo_target(cluster: &Cluster) -> String {
    cluster.kubectl(&["rollout", "undo", "deployment/gateway", "--dry-run=client"])
}

/// Deploys the gateway as its owner would, and keeps one revision to roll back to.
fn release(cluster: &Cluster, image: &str, cause: &str) {
    let container = json!({"name": "gateway", "image": image, "env": [{"name": "RELEASE", "value": "next"}]});
    let patch = json!({
        "metadata": {"annotations": {"kubernetes.io/change-cause": cause}},
        "spec": {"revisionHistoryLimit": 1, "template": {"spec": {"containers": [container]}}},
    });
    cluster.kubectl(&["patch", "deployment/gateway", &format!("--patch={patch}")]);
    scale(cluster, 2);
    eventually("old revisions are pruned", Duration::from_secs(60), || {
        history(cluster, "deployment/gateway").1.len() <= 2
    });
}

/// Rolls the gateway out to an image that is admitted as `NEXT_IMAGE`, and asserts that nothing is left of it.
fn roll_out_and_back(cluster: &Cluster, to: &str) {
    let folder = tempfile::tempdir().unwrap();
    let before = (history(cluster, "deployment/gateway"), undo_target(cluster));
    let (code, out, err) =
        run(&mut with_rollout(cluster, folder.path(), "gateway", &format!("image: '{to}'"), 60));
    let fault = &results(folder.path())["faults"][0];
    assert!(code == 0 && fault["effect"]["what"].as_str().unwrap().contains(NEXT_IMAGE), "{out}{err}");
    assert!(!joined(&out).contains("someone else"), "{out}");
    assert_eq!(image(cluster, "deployment/gateway"), IMAGE);
    assert!(cluster.pods("app=gateway").iter().all(|pod| pod["spec"]["containers"][0]["image"] == IMAGE));
    assert_eq!((history(cluster, "deployment/gateway"), undo_target(cluster)), before);
}

pub(crate) fn new_image(cluster: &Cluster) {
    release(cluster, IMAGE, "current");
    let mut webhook = cluster.webhook();
    let set = [
        "set",
        "image",
        "deployment/gateway",
        "gateway=localhost/etcd:moving",
        "--dry-run=server",
        "-o=yaml",
    ];
    eventually("the webhook is called", Duration::from_secs(60), || {
        cluster.kubectl(&set).contains(NEXT_IMAGE)
    });
    roll_out_and_back(cluster, "localhost/etcd:moving");
    assert!(webhook.wait().unwrap().success());
}

/// The rollout uses a ReplicaSet of the owner's again.
pub(crate) fn earlier_image(cluster: &Cluster) {
    release(cluster, NEXT_IMAGE, "withdrawn");
    release(cluster, IMAGE, "current");
    roll_out_and_back(cluster, NEXT_IMAGE);
}

/// The StatefulSet is left with a pod that it would never replace.
pub(crate) fn missing_image(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let before = history(cluster, "statefulset/etcd");
    let (code, out, err) =
        run(&mut with_rollout(cluster, folder.path(), "etcd", "image: 'localhost/absent:1'", 5));
    assert!(code == 2 && joined(&out).contains("ErrImageNeverPull"), "{out}{err}");
    crate::common::assert_tripped(&results(folder.path()), "fault-failed", "`rollout`");
    assert_eq!(results(folder.path())["faults"][0]["healed"]["seen"], true, "{out}{err}");
    assert_eq!(image(cluster, "statefulset/etcd"), IMAGE);
    assert_eq!(history(cluster, "statefulset/etcd"), before);
}

pub(crate) fn rollout_outlasts_the_load(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let (code, out, err) = run(&mut with_rollout(cluster, folder.path(), "gateway", "", 2));
    assert!(code == 2 && joined(&out).contains("the load ended first"), "{out}{err}");
    crate::common::assert_tripped(&results(folder.path()), "fault-failed", "the load ended first");
}

/// Kills a tester once it has set an image, and first its watchdog unless that `is_left` to undo the rollout.
fn kill_in_rollout(cluster: &Cluster, is_left: bool) {
    let (folder, before) = (tempfile::tempdir().unwrap(), history(cluster, "deployment/gateway"));
    let mut command = with_rollout(cluster, folder.path(), "gateway", &format!("image: '{NEXT_IMAGE}'"), 600);
    let mut tester = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let limit = Duration::from_secs(120);
    eventually("the image is set", limit, || image(cluster, "deployment/gateway").starts_with(NEXT_IMAGE));
    if !is_left {
        let parent = tester.id().to_string();
        let (_, watchdog, _) = run(Command::new("pgrep").args(["-P", &parent, "-f", "restore_image"]));
        assert!(Command::new("kill").args(["-KILL", watchdog.trim()]).status().unwrap().success());
    }
    tester.kill().unwrap();
    tester.wait().unwrap();
    if !is_left {
        let (code, out, err) = run(cluster.tribunal(folder.path()).arg("clean").args(&NAMED[..4]));
        assert!(code == 0 && out.contains(NEXT_IMAGE), "{out}{err}");
    }
    eventually("the image and the history are restored", limit, || {
        image(cluster, "deployment/gateway") == IMAGE && history(cluster, "deployment/gateway") == before
    });
    scale(cluster, 2);
}

pub(crate) fn killed_in_rollout(cluster: &Cluster) {
    kill_in_rollout(cluster, true);
}

pub(crate) fn cleaned_after_rollout(cluster: &Cluster) {
    kill_in_rollout(cluster, false);
}

pub(crate) fn rollout(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    release(cluster, IMAGE, "current");
    let before = undo_target(cluster);
    let (code, out, err) = run(&mut with_rollout(cluster, folder.path(), "gateway", "", 45));
    assert_eq!(code, 0, "{out}{err}");
    assert_eq!((undo_target(cluster), image(cluster, "deployment/gateway")), (before, IMAGE.to_owned()));
    let (limit, revisions) = history(cluster, "deployment/gateway");
    assert!(limit == "1" && revisions.iter().all(|it| it[2].is_null()), "{limit} {revisions:?}");
    let logs = ["n1", "n2"].map(|node| folder.path().join(format!("store/latest/nodes/{node}.log")));
    let logs = logs.map(|log| std::fs::read_to_string(log).unwrap()).concat();
    assert_eq!(logs.matches("tribunal: following the container").count(), 4, "{logs}");
    for pod in cluster.pods("app=gateway") {
        assert!(logs.contains(pod["metadata"]["name"].as_str().unwrap()), "{logs}");
    }
}

fn never_replaced(cluster: &Cluster, folder: &Path, heal: &str) -> Command {
    let script = format!(
        "{KUBECTL} scale deployment/gateway --replicas=0; {KUBECTL} wait --for=delete pods --selector=app=gateway || true"
    );
    with_fault(
        cluster,
        folder,
        &script,
        &format!("load: {{rate: 30, time-limit: 3s}}\nbounds: {{heal: {heal}}}"),
    )
}

pub(crate) fn interrupted_healing(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let tester = Tester::start(&mut never_replaced(cluster, folder.path(), "10m"));
    eventually("the pods are gone", Duration::from_secs(90), || cluster.pods("app=gateway").is_empty());
    let results = tester.interrupt(folder.path());
    assert_eq!(results["faults"][0]["healed"]["seen"], false, "{}", results["faults"]);
    scale(cluster, 2);
}

pub(crate) fn bounded_healing(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let (code, out, err) = run(&mut never_replaced(cluster, folder.path(), "4s"));
    assert!(code == 2 && joined(&out).contains("within 4s (`bounds.heal`)"), "{out}{err}");
    crate::common::assert_tripped(&results(folder.path()), "fault-unhealed", "");
    assert_eq!(results(folder.path())["faults"][0]["healed"]["seen"], false);
    scale(cluster, 2);
}

/// Without a fault that replaces pods, clients use the pods' addresses, which other pods may get.
pub(crate) fn unplanned_deletion(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let script = format!("{KUBECTL} delete pods --selector=app=gateway");
    let mut command = with_fault(cluster, folder.path(), &script, "load: {rate: 30, time-limit: 10m}");
    let path = folder.path().join("test.yaml");
    let test =
        std::fs::read_to_string(&path).unwrap().replace("timeout: 90s", "timeout: 90s, takes-down: false");
    std::fs::write(path, test).unwrap();
    let (code, out, err) = run(&mut command);
    assert!(code == 2 && joined(&out).contains("the load was ended early"), "{out}{err}");
    crate::common::assert_tripped(&results(folder.path()), "trouble", "the load was ended early");
    scale(cluster, 2);
}
