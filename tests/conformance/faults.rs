//! Each fault, with the evidence that it happened. The receipt has to agree with that evidence.

use crate::conformance::{bench::Bench, observe};
use hosts::{Node, TestedCluster, program::state_letter};
use nemesis::{Cluster, FaultKind, Plan, Receipt};
use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Write},
    path::Path,
    thread::sleep,
    time::{Duration, Instant},
};

pub(crate) struct Case {
    /// The fault's fields. `TARGET` stands for a follower, and `OTHERS` for the other nodes.
    fault: &'static str,
    /// Injects the fault and asserts its effect.
    run: fn(&Bench, &Node, &Plan) -> Receipt,
    /// Whether it is part of the slice that CI runs.
    pub(crate) quick: bool,
}

const fn case(fault: &'static str, run: fn(&Bench, &Node, &Plan) -> Receipt) -> Case {
    Case { fault, run, quick: false }
}

const fn quick(case: Case) -> Case {
    Case { quick: true, ..case }
}

pub(crate) const CASES: &[Case] = &[
    quick(case("power-failure, target: TARGET", power_failure)),
    case("torn-write, target: TARGET", power_failure),
    quick(case("pause, target: TARGET", pause)),
    case("kill, target: TARGET", exit),
    quick(case("stop, target: TARGET", exit)),
    case("restart, target: TARGET", exit),
    quick(case("partition, groups: [[TARGET], [OTHERS]]", partition)),
    case("partition, groups: [[TARGET], [OTHERS]], reset: true", partition),
    quick(case("partition, shape: clients, target: TARGET", client_partition)),
    // PostgreSQL sends its log in messages of up to 128 kB, and a standby waits 3 s for each.
    case("slow, target: TARGET, link: {bytes-per-second: 120000}", bandwidth),
    case("loss, target: TARGET, link: {loss: 0.3}", packets),
    case("duplicate, target: TARGET, link: {duplicate: 0.3}", packets),
    case("reorder, target: TARGET, link: {reorder: 0.3, delay: 20ms}", packets),
    case("corrupt, target: TARGET, link: {corrupt: 0.3}", packets),
    case("clock-bump, target: TARGET, clock: {ahead: 1s}", clock),
    case("clock-strobe, target: TARGET, clock: {ahead: 500ms, every: 500ms}", clock),
    case("clock-drift, target: TARGET, clock: {rate: 1.2}", clock),
    case("slow-disk, target: TARGET, disk: {sync-delay: 300ms}", disk),
    case("bit-flip, target: TARGET", damage),
    case("truncate, target: TARGET", damage),
    case("disk-full, target: TARGET", disk),
    case("disk-error, target: TARGET", disk),
    case("wipe, target: TARGET", wipe),
    case("twin, target: TARGET", twin),
    // Last, because nothing undoes it.
    case("promote, target: TARGET", promote),
];

impl Case {
    pub(crate) fn plan(&self, target: &str) -> Plan {
        let others: Vec<&str> = ["n1", "n2", "n3"].into_iter().filter(|name| *name != target).collect();
        let fault = self.fault.replace("TARGET", target).replace("OTHERS", &others.join(", "));
        serde_yaml::from_str(&format!("steps: [{{at: 0s, for: 100s, do: {{fault: {fault}}}}}]")).unwrap()
    }
}

fn kind(plan: &Plan) -> FaultKind {
    plan.steps[0].fault.fault
}

#[test]
fn every_kind_of_fault_has_a_case() {
    let covered: BTreeSet<FaultKind> = CASES.iter().map(|case| kind(&case.plan("n1"))).collect();
    let missing: Vec<_> = FaultKind::ALL.iter().filter(|k| !covered.contains(k)).map(|k| k.name()).collect();
    // These need Docker or the simulator.
    assert_eq!(missing, ["cpu-limit", "memory-limit", "remove-member"]);
}

/// Why a system is not expected to recover from a fault.
fn inapplicable(system: &str, kind: FaultKind) -> Option<&'static str> {
    match (system, kind) {
        ("etcd", FaultKind::Wipe | FaultKind::Twin) => {
            Some("a member that lost log entries must be added anew")
        }
        ("redis", FaultKind::TornWrite) => {
            Some("it refuses an append-only file with a hole until redis-check-aof has repaired it")
        }
        _ => None,
    }
}

/// Injects one fault into a follower, and waits until the cluster has recovered.
pub(crate) fn check(bench: &Bench, case: &Case) {
    let leader = bench.leader();
    let target = bench.cluster.uncut().iter().rfind(|node| node.name != leader.name).unwrap();
    let (plan, begin) = (case.plan(&target.name), Instant::now());
    print!("{}: {}: ", bench.system, plan.steps[0].fault.describe());
    let unsupported = plan.needs().into_iter().find_map(|need| bench.cluster.supports(need).err());
    if let Some(why) = unsupported.as_deref().or(inapplicable(bench.system, kind(&plan))) {
        assert!(!case.quick, "{why}");
        return println!("not applicable: {why}");
    }
    let receipt = (case.run)(bench, target, &plan);
    // A twin may be paired with the other follower, and followers need not talk to each other.
    let idle_twin = kind(&plan) == FaultKind::Twin && !receipt.effect.what.contains(&*leader.name);
    assert!((receipt.effect.seen || idle_twin) && !receipt.unhealed, "{receipt:?}");
    if kind(&plan) != FaultKind::Promote {
        bench.wait_until_healthy();
    }
    println!("{} ({:.1?})", receipt.effect.what, begin.elapsed());
}

/// The address at which clients send a node their operations.
fn client_address(bench: &Bench, node: &Node) -> std::net::SocketAddr {
    let ports = &bench.cluster.members()[node.id as usize - 1].ports;
    *ports.get("client").or(ports.get("main")).unwrap()
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<File> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    Ok(file)
}

fn pause(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    bench.during(plan, || {
        assert!(!observe::reacts(client_address(bench, node)));
        bench.wait_until("every process is stopped", || {
            let states = bench.processes(&node.name).into_iter().filter_map(state_letter);
            states.collect::<BTreeSet<char>>() == BTreeSet::from(['T'])
        });
    })
}

fn exit(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let log = || fs::read(bench.store.node_log(&node.name)).unwrap();
    let (before, logged) = (bench.processes(&node.name), log().len());
    bench.during(plan, || {
        let after = bench.processes(&node.name);
        assert!(after.is_disjoint(&before), "{before:?}, then {after:?}");
        assert_eq!(after.is_empty(), kind(plan) != FaultKind::Restart);
        let farewell = match bench.system {
            "etcd" => "received signal; shutting down",
            "nats" => "Initiating Shutdown",
            "postgres" => "received fast shutdown request",
            "redis" => "Redis is now ready to exit",
            // ZooKeeper logs nothing on SIGTERM.
            _ => return,
        };
        let said = String::from_utf8_lossy(&log()[logged..]).into_owned();
        assert_eq!(said.contains(farewell), kind(plan) != FaultKind::Kill, "{said}");
        assert!(!said.contains("abnormal database system shutdown"), "{said}");
    })
}

fn power_failure(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    const UNSYNCED: usize = 1 << 20;
    let configuration: &[&str] = match bench.system {
        "nats" => &["nats.conf"],
        "postgres" => &["pg/postgresql.conf", "pg/postgresql.auto.conf", "pg/pg_hba.conf", "pg/PG_VERSION"],
        "redis" => &["redis.conf", "sentinel.conf"],
        "zookeeper" => &["zoo.cfg", "data/myid"],
        _ => &[],
    };
    let canary = node.data.join("canary");
    write_synced(&canary, &vec![1; 2 * UNSYNCED]).unwrap();
    File::options().write(true).open(&canary).unwrap().write_all(&vec![2; UNSYNCED]).unwrap();
    bench.during(plan, || {
        assert_eq!(bench.processes(&node.name), BTreeSet::new());
        let bytes = fs::read(&canary).unwrap();
        let [old, new] = [1, 2].map(|value| bytes.iter().filter(|byte| **byte == value).count());
        let survivors = if kind(plan) == FaultKind::TornWrite { 1..UNSYNCED } else { 0..1 };
        assert!(old + new == 2 * UNSYNCED && survivors.contains(&new), "{old} old bytes, {new} new");
        // Checked before the restart: without configuration a server would bind all interfaces.
        for file in configuration {
            let text = fs::read(node.data.join(file)).unwrap();
            assert!(!text.is_empty() && !text.contains(&0), "{file} is damaged");
        }
    })
}

fn partition(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let leader = bench.leader();
    bench.during(plan, || {
        let mut others = bench.cluster.uncut().iter().filter(|other| other.name != node.name);
        let follower = others.find(|other| other.name != leader.name).unwrap();
        bench.wait_until("the majority replicates a write", || {
            let marker = bench.write_marker(leader, 0);
            sleep(Duration::from_secs(1));
            let replicated = bench.has_stored(follower, &marker);
            assert!(!bench.has_stored(node, &marker), "a write crossed the partition");
            replicated
        });
    })
}

fn client_partition(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let reacts = || observe::reacts(client_address(bench, node));
    let established = std::net::TcpStream::connect(client_address(bench, node)).unwrap();
    if bench.system == "nats" {
        // The server speaks first.
        io::BufRead::skip_until(&mut io::BufReader::new(&established), b'\n').unwrap();
    }
    // Connections are accepted in order, so after this the first one is established end to end.
    bench.wait_until("clients reach the node", reacts);
    let receipt = bench.during(plan, || {
        assert!(!observe::reacts_on(established), "an established connection reached the node");
        assert!(!reacts(), "a new connection reached the node");
    });
    bench.wait_until("clients reach the node again", reacts);
    receipt
}

fn bandwidth(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let leader = bench.leader();
    bench.during(plan, || {
        let begin = Instant::now();
        // Two seconds' worth, behind which all later writes queue.
        let mut markers = vec![bench.write_marker(leader, 240_000)];
        bench.wait_until("a write arrives", || {
            markers.push(bench.write_marker(leader, 0));
            markers.iter().any(|marker| bench.has_stored(node, marker))
        });
        assert!(begin.elapsed() > Duration::from_secs(1), "it took only {:?}", begin.elapsed());
    })
}

fn packets(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let [from, to] =
        [bench.leader(), node].map(|node| observe::socket_at(node, &bench.processes(&node.name)));
    let sent: Vec<u8> = (0..100).collect();
    let receipt = bench.during(plan, || {
        let arrived = observe::datagrams(&from, &to);
        let affected = match kind(plan) {
            FaultKind::Duplicate => arrived.len() > sent.len(),
            FaultKind::Reorder => !arrived.is_sorted(),
            _ => sent.iter().any(|number| !arrived.contains(number)),
        };
        assert!(affected && !arrived.is_empty(), "{arrived:?}");
    });
    bench.wait_until("datagrams pass unharmed", || observe::datagrams(&from, &to) == sent);
    receipt
}

/// That a patched vDSO returns the right time is checked in `tests/clock`.
fn clock(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let original = observe::vdso(std::process::id()).unwrap();
    let patched = |node: &Node| -> BTreeSet<bool> {
        bench
            .processes(&node.name)
            .into_iter()
            .filter_map(observe::vdso)
            .map(|code| code != original)
            .collect()
    };
    let leader = bench.leader();
    let receipt = bench.during(plan, || {
        bench.wait_until("every process has a patched clock", || patched(node) == BTreeSet::from([true]));
        assert_eq!(patched(leader), BTreeSet::from([false]));
        // Time for a strobe to flip and a drift to add up.
        sleep(Duration::from_secs(2));
    });
    assert_eq!(patched(node), BTreeSet::from([false]));
    receipt
}

fn disk(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let write = || write_synced(&node.data.join("canary"), b"x").err().and_then(|e| e.raw_os_error());
    let leader = bench.leader();
    let receipt = bench.during(plan, || {
        let begin = Instant::now();
        match kind(plan) {
            FaultKind::DiskFull => assert_eq!(write(), Some(libc::ENOSPC)),
            FaultKind::DiskError => assert_eq!(write(), Some(libc::EIO)),
            _ => assert!(write().is_none() && begin.elapsed() >= Duration::from_millis(300)),
        }
        // The node meets the fault too.
        bench.write_marker(leader, 0);
        sleep(Duration::from_secs(1));
    });
    assert_eq!(write(), None);
    if bench.system == "nats" && kind(plan) != FaultKind::SlowDisk {
        // After a write error NATS keeps running but stores nothing until an operator restarts it.
        bench.restart(node);
    }
    receipt
}

/// The largest file is a decoy, because a system may react to damaged data in any way.
fn damage(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let decoy = node.data.join("decoy");
    write_synced(&decoy, &[0xff; 1000]).unwrap().set_len(70 << 20).unwrap();
    let before = bench.processes(&node.name);
    let receipt = bench.during(plan, || {
        assert!(bench.processes(&node.name).is_disjoint(&before));
        let bytes = fs::read(&decoy).unwrap();
        match kind(plan) {
            FaultKind::BitFlip => assert_eq!(bytes[..1000].iter().map(|b| b.count_zeros()).sum::<u32>(), 1),
            _ => assert!((500..750).contains(&bytes.len()), "{} bytes are left", bytes.len()),
        }
    });
    fs::remove_file(decoy).unwrap();
    receipt
}

fn wipe(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let canary = node.data.join("canary");
    write_synced(&canary, b"x").unwrap();
    bench.during(plan, || assert!(!canary.exists()))
}

fn twin(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let name = format!("{}-twin", node.name);
    let listeners = |name: &str| observe::listeners(&bench.processes(name));
    let receipt = bench.during(plan, || {
        bench.wait_until("both copies listen", || {
            !listeners(&name).is_empty() && !listeners(&node.name).is_empty()
        });
        assert!(bench.processes(&name).is_disjoint(&observe::users_of(&node.data)), "the copies share files");
        // Time for the other nodes to reconnect.
        sleep(Duration::from_secs(8));
    });
    assert_eq!(bench.processes(&name), BTreeSet::new());
    receipt
}

fn promote(bench: &Bench, node: &Node, plan: &Plan) -> Receipt {
    let signal = node.data.join("pg/standby.signal");
    assert!(signal.exists());
    bench.during(plan, || assert!(!signal.exists()))
}
