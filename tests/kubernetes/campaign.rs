//! `--pods`: seeds spread over the pods of a Job.

use crate::kubernetes::{
    cluster::{Cluster, IMAGE, NAMED},
    common::{eventually, joined, results, run},
};
use std::{fs, path::Path, process::Stdio, time::Duration};

fn test_files() -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let test = "{cluster: {nodes: 3}, load: {rate: 20, clients: 3, time-limit: 6s}, nemesis: ./plan.yaml}";
    let plan = "steps: [{at: 1s, for: 500ms, do: {fault: kill, target: n3}}]";
    fs::create_dir(folder.path().join("tests")).unwrap();
    fs::write(folder.path().join("tests/kv.yaml"), test).unwrap();
    fs::write(folder.path().join("tests/plan.yaml"), plan).unwrap();
    folder
}

/// In the namespace that enforces the Pod Security standard `restricted`.
pub(crate) fn one_summary(cluster: &Cluster) {
    let files = test_files();
    let folder = files.path();
    let arguments = "run tests/kv.yaml --seeds 1..2 --pods 2 --context tester --namespace guarded --image";
    let (code, out, err) = run(cluster.tribunal(folder).args(arguments.split(' ')).arg(IMAGE));
    assert!(code == 0 && out.contains("2 runs: 2 valid"), "{out}{err}");
    assert_eq!(fs::read_dir(folder.join("store/kv")).unwrap().count(), 2);
    let results = results(folder);
    assert_eq!(results["faults"].as_array().unwrap().len(), 1);
    assert!(Path::new(results["folder"].as_str().unwrap()).join("history.jsonl").is_file());
}

pub(crate) fn a_deleted_pod(cluster: &Cluster) {
    let folder = test_files();
    let mut command = cluster.tribunal(folder.path());
    command.args("run tests/kv.yaml --seeds 1..2 --pods 2 --time-limit 15s".split(' ')).args(NAMED);
    let tester = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut name = String::new();
    eventually("the second shard has begun its run", Duration::from_secs(60), || {
        let pods = cluster.pods("batch.kubernetes.io/job-completion-index=1");
        let Some(pod) = pods.iter().find(|pod| pod["status"]["phase"] == "Running") else { return false };
        name = pod["metadata"]["name"].as_str().unwrap().to_owned();
        cluster.kubectl(&["exec", &name, "--", "sh", "-c", "ls /tribunal/store; true"]).contains("latest")
    });
    cluster.kubectl(&["delete", "pod", &name]);
    let output = tester.wait_with_output().unwrap();
    let said = joined(&String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
    let lost =
        format!("1 valid, 1 unknown UNKNOWN shard 2/2: its pod {name} was deleted; no result for seed 2");
    assert!(output.status.code() == Some(2) && said.contains(&lost), "{said}");
}
