//! A running cluster under light load, on which a fault lasts until the test has observed it.

use crate::conformance::{common::can, observe};
use checkers::{Op, Value};
use hosts::{Blueprint, HostSpec, Node, TestedCluster, assembly::Assembly, machine, store::Store};
use nemesis::{Capability, Cluster, Nemesis, NodeName, Notice, Plan, Receipt, Span};
use std::{
    collections::BTreeSet,
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tokio::{runtime::Runtime, task::JoinHandle, time::timeout};
use tokio_util::sync::CancellationToken;
use tribunal::{
    adapter::{Adapter, Nodes, Session},
    clock::Clock,
    scenario::Scenario,
};
use workloads::Outcome;

/// How long anything that must happen may take on a busy machine.
const LIMIT: Duration = Duration::from_secs(90);
/// How long one request may take.
const REQUEST: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
pub(crate) enum Host {
    Process,
    Netns,
}

/// Whether the system is installed and this machine can inject the faults.
pub(crate) fn available(system: &str) -> bool {
    let installed = match system {
        "postgres" => Path::new("/usr/lib/postgresql").exists(),
        "zookeeper" => Path::new("/usr/share/java/zookeeper.jar").exists(),
        "nats" | "redis" => hosts::program::find(&format!("{system}-server")).is_some(),
        program => hosts::program::find(program).is_some(),
    };
    can(system, installed.then_some(()).ok_or_else(|| "it is not installed".to_owned()))
        && can("namespaces and FUSE", machine::namespaces().and(machine::fuse()))
}

/// A directory that other users can enter, with a name that needs quoting.
pub(crate) fn directory() -> TempDir {
    let directory = tempfile::Builder::new().prefix("it's a $tore ").tempdir().unwrap();
    fs::set_permissions(directory.path(), Permissions::from_mode(0o755)).unwrap();
    directory
}

pub(crate) struct Bench {
    pub(crate) system: &'static str,
    pub(crate) cluster: Arc<Assembly>,
    pub(crate) store: Store,
    adapter: Arc<dyn Adapter>,
    run: String,
    load: JoinHandle<()>,
    runtime: Runtime,
    directory: TempDir,
}

impl Bench {
    pub(crate) fn start(system: &'static str, host: Host, needs: sorted::Set<Capability>) -> Bench {
        let (runtime, directory, run) = (Runtime::new().unwrap(), directory(), hosts::owner::fresh_run());
        let names = ["n1", "n2", "n3"].map(NodeName::from).to_vec();
        let program = PathBuf::from(env!("CARGO_BIN_EXE_tribunal"));
        let scenario = Scenario::parse("test.yaml", &format!("system: {{name: {system}}}")).unwrap();
        let adapter = scenario.system.adapter(program.clone(), run.clone(), 1, &names);
        let store = Store::create(directory.path(), system, "run").unwrap();
        let nodes = Arc::new(Nodes(adapter.clone()));
        let blueprint =
            Blueprint::new(nodes, names, store.clone(), 1, run.clone(), HostSpec::default(), needs, program)
                .unwrap();
        let cluster = Arc::new(match host {
            Host::Process => runtime.block_on(hosts::process::prepare(blueprint)).unwrap(),
            Host::Netns => runtime.block_on(hosts::netns::prepare(blueprint)).unwrap(),
        });
        runtime.block_on(cluster.set_up()).unwrap();
        let load = runtime.spawn(load(adapter.clone(), cluster.members().to_vec()));
        let bench = Bench { system, cluster, store, adapter, run, load, runtime, directory };
        bench.wait_until_healthy();
        bench.runtime.block_on(bench.cluster.sync_disks());
        bench
    }

    /// Polls until `look` returns something. Fails with the end of every node's log.
    pub(crate) fn wait_for<T>(&self, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
        let begin = Instant::now();
        while begin.elapsed() < LIMIT {
            if let Some(found) = look() {
                return found;
            }
            assert_eq!(self.runtime.block_on(self.cluster.deaths()).join("\n"), "", "waiting until {what}");
            std::thread::sleep(Duration::from_millis(100));
        }
        let logs: Vec<String> = self.cluster.uncut().iter().map(|node| self.cluster.log_tail(node)).collect();
        panic!("not within {LIMIT:?}: {what}\n\n{}", logs.join("\n\n"));
    }

    pub(crate) fn wait_until(&self, what: &str, mut holds: impl FnMut() -> bool) {
        self.wait_for(what, || holds().then_some(()));
    }

    /// Every node is ready, listens on its configured addresses only, and receives new writes.
    pub(crate) fn wait_until_healthy(&self) {
        for node in self.cluster.uncut() {
            self.wait_until(&format!("{} is ready", node.name), || {
                self.runtime.block_on(async { timeout(REQUEST, self.adapter.ready(node)).await })
                    == Ok(Ok(()))
            });
            let configured: BTreeSet<String> = node.ports.values().map(ToString::to_string).collect();
            let listeners = observe::listeners(&self.processes(&node.name));
            assert!(
                !listeners.is_empty() && listeners.is_subset(&configured),
                "{listeners:?}, not {configured:?}"
            );
        }
        self.wait_until("a new write reaches every node", || {
            let marker = self.write_marker(self.leader(), 0);
            std::thread::sleep(Duration::from_millis(300));
            self.cluster.uncut().iter().all(|node| self.has_stored(node, &marker))
        });
    }

    pub(crate) fn leader(&self) -> &Node {
        let name = self.wait_for("there is a leader", || self.runtime.block_on(self.cluster.leader()));
        self.cluster.uncut().iter().find(|node| node.name == name).unwrap()
    }

    /// A node's processes: all of them inherit its log.
    pub(crate) fn processes(&self, node: &str) -> BTreeSet<u32> {
        observe::users_of(&self.store.node_log(node))
    }

    /// Writes `padding` random bytes and then a unique value, which it returns. All five systems
    /// store values as plain text.
    pub(crate) fn write_marker(&self, through: &Node, padding: usize) -> String {
        let random =
            |bytes: usize| (0..bytes / 16).map(|_| format!("{:016x}", rand::random::<u64>())).collect();
        let marker: String = random(16);
        for (key, text) in [(1, &random(padding)), (2, &marker)] {
            let value: Value = serde_json::from_value(text.as_str().into()).unwrap();
            let op = Op::Write { key: key.into(), value };
            self.wait_until("a write succeeds", || {
                self.runtime.block_on(succeeds(&*self.adapter, through, &op))
            });
        }
        marker
    }

    pub(crate) fn has_stored(&self, node: &Node, marker: &str) -> bool {
        observe::stored(&self.store.data(&node.name), marker)
    }

    pub(crate) fn restart(&self, node: &Node) {
        self.runtime.block_on(self.cluster.stop(&node.name)).unwrap();
        self.runtime.block_on(self.cluster.start(&node.name)).unwrap();
    }

    /// Injects the plan's one fault, calls `observe`, and heals.
    pub(crate) fn during(&self, plan: &Plan, observe: impl FnOnce()) -> Receipt {
        let schedule = nemesis::schedule(plan, Span::ms(3_600_000), &mut rand::rng());
        let (sender, notices) = mpsc::channel();
        let sink = Arc::new(move |notice: Notice| drop(sender.send(notice)));
        let stop = CancellationToken::new();
        let (cluster, stopped) = (self.cluster.clone(), stop.clone());
        let fault = self.runtime.spawn(async move {
            Nemesis::new(cluster, Arc::new(Clock::start()), Default::default(), sink)
                .run(&schedule, 0, stopped)
                .await
        });
        let started = notices.iter().find(|notice| notice.phase == "started").expect("the fault is injected");
        assert_eq!(started.observed, None, "injecting failed");
        observe();
        stop.cancel();
        self.runtime.block_on(fault).unwrap().remove(0)
    }

    /// Tears the cluster down and checks that nothing is left.
    pub(crate) fn finish(self) {
        self.load.abort();
        let pids = observe::users_of(self.directory.path());
        self.wait_until("no shared memory can be left", || observe::lasting_shared_memory(&pids).is_empty());
        assert_eq!(self.runtime.block_on(self.cluster.tear_down()), [""; 0]);
        assert_eq!(self.runtime.block_on(self.cluster.deaths()), [""; 0]);
        assert_eq!(observe::users_of(self.directory.path()), BTreeSet::new(), "processes are left");
        for list in [["cat", "/proc/self/mounts"], ["ip", "netns"], ["ip", "link"], ["ps", "-efww"]] {
            let listed = observe::output(&list);
            assert_eq!(listed.lines().find(|line| line.contains(&self.run)), None, "{list:?}");
        }
    }
}

impl Drop for Bench {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.runtime.block_on(self.cluster.tear_down());
            self.directory.disable_cleanup(true);
            println!("logs and data are kept in {}", self.store.folder().display());
        }
    }
}

/// Writes through every node until aborted.
async fn load(adapter: Arc<dyn Adapter>, nodes: Vec<Node>) {
    let client = async |node| {
        for value in 0..10_000 {
            succeeds(&*adapter, node, &Op::Write { key: 0.into(), value: value.into() }).await;
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
    };
    tokio::join!(client(&nodes[0]), client(&nodes[1]), client(&nodes[2]));
}

/// Runs one operation on a new connection.
async fn succeeds(adapter: &dyn Adapter, node: &Node, op: &Op) -> bool {
    let session = Session {
        process: 0,
        run: 0,
        workload: "register",
        home: node.clone(),
        others: vec![],
        members: [node.clone()].into(),
        op_timeout: REQUEST,
        attempt_timeout: REQUEST,
        retries: 0,
        sessions: false,
    };
    let outcome = async { Some(adapter.connect(&session).await.ok()?.invoke(op).await) };
    matches!(timeout(REQUEST, outcome).await, Ok(Some(Outcome::Ok(..))))
}
