//! Nodes in pods that Tribunal creates.

use crate::kubernetes::{
    cluster::{Cluster, IMAGE, NAMED},
    common::{assert_passed_unless_starved, eventually, kinds_seen, run},
    tester::Tester,
};
use std::time::Duration;

/// A plan with these faults, one after the other.
pub(crate) fn plan(faults: &[&str], every: usize) -> String {
    let step = |(i, fault)| format!("{{at: {}s, for: 2s, do: {fault}}}", 1 + i * every);
    format!(
        "{{one-at-a-time: true, steps: [{}]}}",
        Vec::from_iter(faults.iter().enumerate().map(step)).join(", ")
    )
}

pub(crate) fn refusals(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let named = |namespace| format!("--context tester --namespace {namespace} --image {IMAGE}");
    for (flags, why) in [
        (format!("--namespace test --image {IMAGE}"), "never used implicitly"),
        (format!("--context nowhere --namespace test --image {IMAGE}"), "nowhere"),
        (named("test") + " --nemesis disk", "FUSE"),
        (named("test") + " --nemesis delete-pod", "`attach`"),
        (named("test") + " --system etcd --attach app=none", "matches no pod"),
        (named("test") + " --system etcd --attach app=etcd --nodes 5", "matches 3 pods"),
        (named("test") + " --system etcd --attach app=etcd --nemesis clock", "left alone"),
        (named("test") + " --system etcd --attach app=once --nemesis kill", "`restartPolicy` is Never"),
        (named("default"), "create jobs"),
        (named("guarded") + " --nemesis partition", "NET_ADMIN"),
    ] {
        let (code, _, err) =
            run(cluster.tribunal(folder.path()).args(["run", "--on", "kubernetes"]).args(flags.split(' ')));
        assert!(code == 254 && err.contains(why), "{flags}: {code}: {err}");
    }
    let attach = ["run", "--on", "kubernetes", "--system", "etcd", "--attach", "app=etcd", "--dry-run"];
    let (code, out, err) = run(cluster.tribunal(folder.path()).args(attach).args(NAMED));
    assert!(code == 0 && out.contains("n3: the existing pod etcd-2"), "{out}{err}");
    assert!(cluster.pods("app=etcd").iter().all(|pod| pod["spec"]["ephemeralContainers"].is_null()));
    assert!(!cluster.kubectl(&["get", "events", "-A"]).contains("job/"));

    let doctor = ["doctor", "--context", "tester", "--namespace", "guarded"];
    let (code, out, err) = run(cluster.tribunal(folder.path()).args(doctor));
    assert_eq!(code, 0, "{err}");
    for line in ["RBAC, attaching to pods: yes", "own pods, campaigns: yes", "(NET_ADMIN): no", "kind: Role"]
    {
        assert!(out.contains(line), "{line}: {out}");
    }
}

pub(crate) fn from_afar(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let faults = [
        "{fault: partition, shape: isolate-leader}",
        "{fault: kill}",
        "{fault: pause}",
        "{fault: partition, shape: clients}",
    ];
    let mut command = cluster.tribunal_afar(folder.path());
    // Each fault waits for the one before it, and one can take 10 s on a busy machine.
    command
        .args(["run", "--on", "kubernetes", "--nodes", "3", "--rate", "50", "--time-limit", "55s"])
        .args(NAMED);
    let (code, out, err) = run(command.args(["--nemesis", &plan(&faults, 4)]));
    assert_passed_unless_starved(folder.path(), code, &[], &(out + &err));
    assert_eq!(Vec::from_iter(kinds_seen(folder.path())), ["kill", "partition", "pause"]);
}

pub(crate) fn interrupted_start(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let mut command = cluster.tribunal(folder.path());
    command.args(["run", "--on", "kubernetes", "--system", "etcd", "--nodes", "1", "--nemesis", "none"]);
    let tester = Tester::start(command.args(["--node-image", "localhost/missing:test"]).args(NAMED));
    eventually("the pull has failed", Duration::from_secs(60), || {
        cluster.kubectl(&["get", "pods"]).contains("ImagePull")
    });
    let results = tester.interrupt(folder.path());
    assert!(results.to_string().contains("the run was interrupted"), "{results}");
}

pub(crate) fn own_image(cluster: &Cluster) {
    let folder = tempfile::tempdir().unwrap();
    let faults = ["{fault: clock-bump, clock: {ahead: 5s}}", "{fault: kill, target: follower}"];
    let mut command = cluster.tribunal(folder.path());
    command
        .args(["run", "--on", "kubernetes", "--system", "etcd", "--node-image", "localhost/etcd:test"])
        .args(NAMED);
    command.args(["--nodes", "3", "--rate", "50", "--time-limit", "30s", "--nemesis", &plan(&faults, 4)]);
    let (code, out, err) = run(&mut command);
    assert_eq!(code, 0, "{out}{err}");
    assert_eq!(kinds_seen(folder.path()).len(), 2, "{out}");
    let log = std::fs::read_to_string(folder.path().join("store/latest/nodes/n1.log")).unwrap();
    assert!(log.contains("serving client traffic"), "{log}");
}
