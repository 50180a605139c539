//! Starts the test cluster, and runs programs against it.

use crate::common::{eventually, run};
use serde_json::Value;
use std::{
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
    time::Duration,
};
use tempfile::TempDir;

/// The flags that name the test namespace, as a user with only the Role, and Tribunal's image.
pub(crate) const NAMED: [&str; 6] = ["--context", "tester", "--namespace", "test", "--image", IMAGE];
pub(crate) const IMAGE: &str = "localhost/tribunal:test";

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const PROGRAM: &str = env!("CARGO_BIN_EXE_tribunal");

/// Where `.ci/setup --hosts` installs Kubernetes.
fn programs() -> PathBuf {
    Path::new(ROOT).join("target/kubernetes/bin")
}

/// The cluster, which ends when this is dropped.
pub(crate) struct Cluster(TempDir);

impl Cluster {
    pub(crate) fn possible() -> Result<(), String> {
        hosts::machine::root()?;
        let (_, why, _) = run(&mut Command::new(Path::new(ROOT).join("tests/kubernetes/unsupported.sh")));
        if !why.is_empty() {
            return Err(why.trim_end().to_owned());
        }
        programs().join("kubelet").exists().then_some(()).ok_or("run `.ci/setup --hosts`".to_owned())
    }

    pub(crate) fn start() -> Cluster {
        let cluster = Cluster(tempfile::tempdir().unwrap());
        for (verb, arguments) in
            [("up", &[][..]), ("image", &[PROGRAM]), ("user", &[PROGRAM]), ("statefulset", &[])]
        {
            let (code, out, err) = run(cluster.script(verb).args(arguments));
            assert_eq!(code, 0, "cluster.sh {verb}: {out}{err}");
        }
        cluster
    }

    fn script(&self, verb: &str) -> Command {
        let mut command = Command::new(Path::new(ROOT).join("tests/kubernetes/cluster.sh"));
        let path = format!("{}:{}", programs().display(), std::env::var("PATH").unwrap());
        command.arg(verb).arg(self.0.path().join("k8s")).env("PATH", path);
        command
    }

    /// The program under test, on a machine that reaches the pods. The child's pid is the program's.
    pub(crate) fn tribunal(&self, folder: &Path) -> Command {
        let mut command = self.script("run");
        command.arg(PROGRAM).current_dir(folder);
        command
    }

    /// The same on a machine that reaches only the API server.
    pub(crate) fn tribunal_afar(&self, folder: &Path) -> Command {
        let mut command = self.script("afar");
        command.arg(PROGRAM).current_dir(folder);
        command
    }

    /// Runs `kubectl` as the administrator in the namespace `test`, and returns its output.
    pub(crate) fn kubectl(&self, arguments: &[&str]) -> String {
        let (code, out, err) = run(self.script("run").args(["kubectl", "--namespace=test"]).args(arguments));
        assert_eq!(code, 0, "kubectl {arguments:?}: {err}");
        out
    }

    /// Starts `webhook.py`, which ends when its input is closed.
    pub(crate) fn webhook(&self) -> Child {
        let mut command = self.script("run");
        command.arg("python3").arg(Path::new(ROOT).join("tests/kubernetes/webhook.py"));
        command.stdin(Stdio::piped()).spawn().unwrap()
    }

    /// Runs `etcdctl` against the first etcd pod, and returns its output.
    pub(crate) fn etcdctl(&self, arguments: &[&str]) -> String {
        let endpoint =
            format!("--endpoints={}:2379", self.pods("app=etcd")[0]["status"]["podIP"].as_str().unwrap());
        let (code, out, err) = run(self.script("run").args(["etcdctl", &endpoint]).args(arguments));
        assert_eq!(code, 0, "etcdctl {arguments:?}: {err}");
        out
    }

    pub(crate) fn pods(&self, selector: &str) -> Vec<Value> {
        let list: Value =
            serde_json::from_str(&self.kubectl(&["get", "pods", "-o=json", "-l", selector])).unwrap();
        list["items"].as_array().unwrap().clone()
    }

    /// The ids of the machine's processes that run in a container of a pod.
    pub(crate) fn processes(&self, status: &Value) -> Vec<i32> {
        let id = status["containerID"].as_str().unwrap().split_once("://").unwrap().1;
        let pids = std::fs::read_dir("/proc").unwrap().flatten();
        let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
        pids.filter(|pid| {
            std::fs::read_to_string(format!("/proc/{pid}/cgroup")).is_ok_and(|it| it.contains(id))
        })
        .collect()
    }

    /// The faults in force in the etcd pods, as the machine sees them: rules, and stopped servers.
    pub(crate) fn faults(&self) -> String {
        let mut found = String::new();
        for pid in self
            .pods("app=etcd")
            .iter()
            .flat_map(|pod| self.processes(&pod["status"]["containerStatuses"][0]))
        {
            let (code, rules, err) =
                run(Command::new("nsenter").args(["-n", "-t", &pid.to_string(), "iptables", "-S"]));
            assert_eq!(code, 0, "{err}");
            found.extend(rules.split_inclusive('\n').filter(|rule| rule.contains("TRIB")));
            if matches!(hosts::program::state_letter(pid as u32), Some('t' | 'T')) {
                found += "paused\n";
            }
        }
        found
    }

    pub(crate) fn assert_nothing_is_left(&self) {
        eventually("Tribunal's Jobs and pods are gone", Duration::from_secs(60), || {
            self.kubectl(&[
                "get",
                "jobs,pods",
                "-A",
                "-o=name",
                "-l",
                "app.kubernetes.io/managed-by=tribunal",
            ])
            .is_empty()
        });
        assert_eq!(self.pods("app=etcd").len(), 3);
        assert_eq!(self.faults(), "");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        let (code, _, err) = run(&mut self.script("down"));
        assert!(code == 0 || std::thread::panicking(), "cluster.sh down: {err}");
    }
}
