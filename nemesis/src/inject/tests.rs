//! Healing is proven or not: schedules carried out against a cluster that lies, or stays as it was
//! broken.

use super::*;
use crate::{DiskStats, DiskTrouble, Plan, Span, schedule::schedule};
use rand::SeedableRng;
use sorted::Map;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};

/// Time that passes when it is slept through, and a little with each look at it.
struct Leap {
    now: AtomicU64,
    pace: u64,
}

impl Default for Leap {
    fn default() -> Self {
        Leap { now: AtomicU64::new(0), pace: 1 }
    }
}

#[async_trait]
impl Timeline for Leap {
    fn now(&self) -> u64 {
        self.now.fetch_add(self.pace, Relaxed)
    }
    async fn sleep_until(&self, ns: u64) {
        self.now.fetch_max(ns, Relaxed);
        tokio::task::yield_now().await;
    }
}

/// Three nodes that answer, and counters that grow with each look: by `disk` and `link`, from when
/// they were broken.
struct Fake {
    nodes: Vec<NodeName>,
    state: NodeState,
    /// How often a node is seen running before it has `state`.
    stopping: AtomicU64,
    answers: bool,
    leader: Option<NodeName>,
    disk: fn(u64) -> DiskStats,
    link: fn(u64) -> LinkStats,
    looks: AtomicU64,
    /// How often a clock cannot be set right, since its process is ending.
    ending: AtomicU64,
    clock: AtomicI64,
    /// How many looks there had been when a node was last told that its end is not excused.
    strict_from: Arc<AtomicU64>,
}

impl Default for Fake {
    fn default() -> Self {
        let nodes = ["n1", "n2", "n3"].map(NodeName::from).to_vec();
        let (disk, link) = (|_| DiskStats::default(), |_| LinkStats::default());
        Fake {
            nodes,
            state: NodeState::Running,
            stopping: AtomicU64::new(0),
            answers: true,
            leader: None,
            disk,
            link,
            looks: AtomicU64::new(0),
            ending: AtomicU64::new(0),
            clock: AtomicI64::new(0),
            strict_from: Arc::default(),
        }
    }
}

#[async_trait]
impl Cluster for Fake {
    fn nodes(&self) -> &[NodeName] {
        &self.nodes
    }
    fn supports(&self, _: crate::Capability) -> Result<(), String> {
        Ok(())
    }
    async fn start(&self, _: &NodeName) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn kill(&self, _: &NodeName) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn pause(&self, _: &NodeName) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn resume(&self, _: &NodeName) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn stop(&self, _: &NodeName) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn shape(&self, _: &Map<Link, LinkShape>) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn state(&self, _: &NodeName) -> NodeState {
        match self.stopping.fetch_update(Relaxed, Relaxed, |n| n.checked_sub(1)) {
            Ok(_) => NodeState::Running,
            Err(_) => self.state.clone(),
        }
    }
    async fn link_stats(&self, _: &Link) -> LinkStats {
        (self.link)(self.looks.fetch_add(1, Relaxed))
    }
    async fn answers(&self, _: &NodeName) -> bool {
        self.answers
    }
    async fn damage(&self, _: &NodeName, _: crate::Damage, _: u64) -> Result<String, ClusterError> {
        Ok("a bit was flipped".to_owned())
    }
    fn excuse(&self, _: &NodeName, yes: bool) {
        if !yes {
            self.strict_from.store(self.looks.load(Relaxed), Relaxed);
        }
    }
    async fn leader(&self) -> Option<NodeName> {
        self.leader.clone()
    }
    async fn trouble_disk(&self, _: &NodeName, _: DiskTrouble) -> Result<(), ClusterError> {
        Ok(())
    }
    async fn disk_stats(&self, _: &NodeName) -> DiskStats {
        (self.disk)(self.looks.fetch_add(1, Relaxed))
    }
    async fn set_clock(&self, node: &NodeName, offset_ns: i64) -> Result<i64, ClusterError> {
        if offset_ns == 0 && self.ending.fetch_update(Relaxed, Relaxed, |n| n.checked_sub(1)).is_ok() {
            let why = "it has just ended".to_owned();
            return Err(ClusterError { what: "set the clock of", node: node.to_string(), why });
        }
        self.clock.store(offset_ns, Relaxed);
        Ok(offset_ns)
    }
    async fn read_clock(&self, _: &NodeName) -> Result<i64, ClusterError> {
        Ok(self.clock.load(Relaxed))
    }
}

async fn carry_out(fake: Fake, fault: &str) -> Receipt {
    carry_out_at(Leap::default(), fake, fault).await
}

async fn carry_out_at(leap: Leap, fake: Fake, fault: &str) -> Receipt {
    let plan: Plan = serde_yaml::from_str(&format!("steps: [{{at: 1s, for: 1s, do: {fault}}}]")).unwrap();
    let schedule = schedule(&plan, Span::ms(9000), &mut rand_chacha::ChaCha8Rng::seed_from_u64(1));
    let nemesis = Nemesis::new(Arc::new(fake), Arc::new(leap), LinkShape::default(), Arc::new(|_| {}));
    nemesis.run(&schedule, 0, CancellationToken::new()).await.remove(0)
}

/// The phases of two faults whose times overlap, in the order in which they were told of, and the
/// receipts.
async fn two_that_overlap(one_at_a_time: bool) -> (Vec<String>, Vec<Receipt>) {
    let plan = format!(
        "one-at-a-time: {one_at_a_time}\nsteps:\n\
         - {{at: 1s, for: 3s, do: {{fault: pause, target: n1}}}}\n\
         - {{at: 2s, for: 1s, do: {{fault: pause, target: n2}}}}"
    );
    let plan: Plan = serde_yaml::from_str(&plan).unwrap();
    let schedule = schedule(&plan, Span::ms(9000), &mut rand_chacha::ChaCha8Rng::seed_from_u64(1));
    let told: Arc<Mutex<Vec<String>>> = Arc::default();
    let sink = {
        let told = told.clone();
        Arc::new(move |n: Notice| told.lock().push(format!("{} {}", n.phase, n.on)))
    };
    let nemesis =
        Nemesis::new(Arc::new(Fake::default()), Arc::new(Leap::default()), LinkShape::default(), sink);
    let receipts = nemesis.run(&schedule, 0, CancellationToken::new()).await;
    let told = told.lock().clone();
    (told, receipts)
}

#[tokio::test]
async fn one_at_a_time_no_fault_begins_before_the_last_is_healed() {
    let (told, receipts) = two_that_overlap(true).await;
    let phases = |on| ["start", "started", "stop", "stopped"].map(|phase| format!("{phase} {on}"));
    assert_eq!(told, [phases("n1"), phases("n2")].concat());
    let lasted = |r: &Receipt| r.end_ns - r.start_ns;
    assert!(lasted(&receipts[1]) >= 900 * MS, "it lasts as long as planned, {receipts:?}");
    let (told, _) = two_that_overlap(false).await;
    assert_ne!(told, [phases("n1"), phases("n2")].concat(), "the control: otherwise they overlap");
}

#[tokio::test]
async fn a_pause_counts_if_the_node_stops_a_moment_later_but_not_if_it_runs_on() {
    for (looks, expected) in [(20, "n1 is stopped and does not answer"), (u64::MAX, "n1 is Running")] {
        let fake =
            Fake { state: NodeState::Paused, stopping: looks.into(), answers: false, ..Fake::default() };
        let done = carry_out(fake, "{fault: pause, target: n1}").await;
        assert_eq!((done.effect.seen, &*done.effect.what), (looks == 20, expected));
        assert!(done.end_ns <= 2010 * MS, "the wait must not lengthen the pause: {done:?}");
    }
}

#[tokio::test]
async fn a_disk_is_healed_only_if_it_was_asked_and_did_what_it_was_asked() {
    let of = |disk| carry_out(Fake { disk, ..Fake::default() }, "{fault: disk-error, target: n1}");
    let healthy = of(|n| DiskStats { errors: n.min(1), writes: n, syncs: n, ..DiskStats::default() }).await;
    assert!(healthy.effect.seen && healthy.healed.seen && !healthy.unhealed, "{healthy:?}");
    // What was under way when it was healed is counted late, and once.
    let late = of(|n| DiskStats { errors: n.min(5), writes: n, syncs: n, ..DiskStats::default() }).await;
    assert!(late.healed.seen && !late.unhealed, "{late:?}");
    let idle = of(|n| DiskStats { errors: n.min(1), ..DiskStats::default() }).await;
    assert!(!idle.healed.seen && idle.healed.what.contains("nothing was asked"), "{idle:?}");
    assert!(!idle.unhealed, "not known");
    // One late count, and then no more traffic.
    let silent =
        of(|n| DiskStats { errors: n.min(5), writes: n.min(3), syncs: n.min(3), ..DiskStats::default() })
            .await;
    assert!(!silent.healed.seen && !silent.unhealed, "{silent:?}");
    let broken = of(|n| DiskStats { errors: n, writes: n, syncs: n, ..DiskStats::default() }).await;
    assert!(!broken.healed.seen && broken.unhealed, "{broken:?}");
}

/// A node that answers may still be about to end because of its disk.
#[tokio::test]
async fn a_node_stays_excused_until_its_disk_has_synced_again() {
    let strict_from = Arc::default();
    let disk = |n: u64| DiskStats {
        errors: n.min(1),
        writes: n,
        syncs: n.saturating_sub(20),
        ..DiskStats::default()
    };
    let fake = Fake { disk, strict_from: Arc::clone(&strict_from), ..Fake::default() };
    let done = carry_out(fake, "{fault: disk-error, target: n1}").await;
    assert!(done.healed.seen, "{done:?}");
    assert!(strict_from.load(Relaxed) > 20, "{strict_from:?}");
}

#[tokio::test]
async fn links_that_still_keep_what_is_sent_are_not_healed() {
    let cut = "{fault: partition, cut: [n1>n2]}";
    let of = |link| carry_out(Fake { link, ..Fake::default() }, cut);
    let stuck = of(|n| LinkStats { held_bytes: n, ..LinkStats::default() }).await;
    assert!(stuck.effect.seen && !stuck.healed.seen && stuck.unhealed, "{stuck:?}");
    let open = of(|n| LinkStats {
        held_bytes: n.min(2),
        delivered_bytes: n.saturating_sub(2),
        ..LinkStats::default()
    });
    let open = open.await;
    assert!(open.effect.seen && open.healed.seen && !open.unhealed, "{open:?}");
    let silent = of(|n| LinkStats { held_bytes: n.min(2), ..LinkStats::default() }).await;
    assert!(!silent.healed.seen && !silent.unhealed, "no packet tried: {silent:?}");
}

/// Where each look at the clock takes seconds, ten seconds are one look or two.
#[tokio::test]
async fn a_slow_machine_looks_five_times_before_it_gives_up() {
    let healed_at_look = async |link| {
        let leap = Leap { pace: 4_000 * MS, ..Leap::default() };
        carry_out_at(leap, Fake { link, ..Fake::default() }, "{fault: partition, cut: [n1>n2]}").await
    };
    // The counters are looked at four times before: twice around the cut, when it ends, and when it
    // is healed.
    let fifth = healed_at_look(|n| LinkStats {
        held_bytes: n.min(7),
        delivered_bytes: n.saturating_sub(7),
        ..LinkStats::default()
    });
    let fifth = fifth.await;
    assert!(fifth.effect.seen && fifth.healed.seen && !fifth.unhealed, "{fifth:?}");
    let never = healed_at_look(|n| LinkStats { held_bytes: n, ..LinkStats::default() }).await;
    assert!(!never.healed.seen && never.unhealed, "{never:?}");
}

#[tokio::test]
async fn a_node_that_cannot_be_asked_about_proves_nothing() {
    for fault in ["kill", "pause"] {
        let state = NodeState::Unknown("the agent is gone".to_owned());
        let done =
            carry_out(Fake { state, ..Fake::default() }, &format!("{{fault: {fault}, target: n1}}")).await;
        assert!(!done.effect.seen && done.effect.what.contains("the agent is gone"), "{done:?}");
    }
}

#[tokio::test]
async fn a_signal_has_no_effect_if_all_its_nodes_were_already_down() {
    for fault in ["kill", "stop"] {
        for (target, is_alive) in [("n1", false), ("all", false), ("n1", true), ("all", true)] {
            let (state, stopping) = (NodeState::Dead("exit code 1".to_owned()), u64::from(is_alive).into());
            let fault = format!("{{fault: {fault}, target: {target}}}");
            let Effect { seen, what, .. } =
                carry_out(Fake { state, stopping, ..Fake::default() }, &fault).await.effect;
            assert_eq!(
                (seen, what.contains("n1 was already down")),
                (is_alive, !is_alive),
                "{fault}: {what}"
            );
        }
    }
}

/// Another fault may kill the process in the moment in which its clock is to be set right.
#[tokio::test]
async fn a_clock_whose_process_is_just_ending_is_looked_at_again() {
    let of = |ending: u64| {
        let fake = Fake { ending: ending.into(), ..Fake::default() };
        carry_out(fake, "{fault: clock-bump, target: n1, clock: {ahead: 2s}}")
    };
    let killed = of(3).await;
    assert!(killed.effect.seen && killed.healed.seen && !killed.unhealed, "{killed:?}");
    let stuck = of(u64::MAX).await;
    assert!(!stuck.healed.seen && stuck.unhealed, "{stuck:?}");
}

#[tokio::test]
async fn only_a_fault_that_had_to_pick_at_random_counts_as_a_deviation() {
    let plan =
        "steps: [{at: 1s, for: 1s, do: {fault: kill, target: leader}}, {at: 3s, for: 1s, do: {fault: kill}}]";
    let plan: Plan = serde_yaml::from_str(plan).unwrap();
    let schedule = schedule(&plan, Span::ms(9000), &mut rand_chacha::ChaCha8Rng::seed_from_u64(1));
    for (leader, expected) in [(None, 1), (Some("n2".into()), 0)] {
        let cluster = Arc::new(Fake { leader, ..Fake::default() });
        let nemesis =
            Nemesis::new(cluster, Arc::new(Leap::default()), LinkShape::default(), Arc::new(|_| {}));
        nemesis.run(&schedule, 0, CancellationToken::new()).await;
        assert_eq!(nemesis.deviations(crate::Deviation::RandomTarget), expected);
        assert_eq!(nemesis.deviations(crate::Deviation::TcpOnly), 0);
    }
}

#[tokio::test]
async fn without_a_known_leader_the_target_is_reported_as_random() {
    for (fault, expected) in [
        ("{fault: kill, target: leader}", "kill one"),
        ("{fault: pause, target: follower}", "pause one"),
        ("{fault: partition, shape: isolate-leader}", "partition isolate-one"),
        ("{fault: partition, shape: leader-deaf}", "partition one-way"),
        ("{fault: partition, shape: clients, target: leader}", "partition clients one"),
        ("{fault: slow, target: all, peers: leader, link: {delay: 5ms}}", "slow all to one"),
    ] {
        let receipt = carry_out(Fake::default(), fault).await;
        assert_eq!(receipt.fault, format!("{expected} (random target: no leader known)"));
        assert!(receipt.has_random_target());
        let receipt = carry_out(Fake { leader: Some("n2".into()), ..Fake::default() }, fault).await;
        assert!(!receipt.has_random_target(), "{receipt:?}");
    }
}

#[tokio::test]
async fn peers_can_name_the_leader() {
    for leader in ["n2", "n3"] {
        let fake = Fake { leader: Some(leader.into()), ..Fake::default() };
        let receipt = carry_out(fake, "{fault: slow, target: n1, peers: leader, link: {delay: 5ms}}").await;
        assert_eq!(receipt.on, format!("n1 to {leader}"));
    }
}

#[tokio::test]
async fn damage_takes_effect_even_if_the_node_is_still_starting() {
    let receipt =
        carry_out(Fake { answers: false, ..Fake::default() }, "{fault: bit-flip, target: n1}").await;
    assert_eq!(receipt.effect, Effect::seen("a bit was flipped, n1 neither ended nor answered"));
}

#[test]
fn the_steps_of_a_rolling_restart_share_a_queue_in_the_order_of_the_plan() {
    let plan = "steps: [{at: 1s, do: {fault: restart, target: 'n3,n1,n2', rolling: 1ms}}, \
                {at: 2s, for: 1s, do: {fault: kill, target: n1}}, {at: 2s, for: 1s, do: {fault: kill, target: n1}}]";
    let plan: Plan<AnyFault> = serde_yaml::from_str(plan).unwrap();
    let plan = plan.unrolled(&Fake::default().nodes).unwrap();
    let schedule = crate::schedule_any(&plan, Span::ms(9000), &mut rand_chacha::ChaCha8Rng::seed_from_u64(1));
    let described =
        |queue: &Vec<Step<AnyFault>>| Vec::from_iter(queue.iter().map(|step| step.fault.describe()));
    let queues = Vec::from_iter(triggered::queues(&schedule.steps).iter().map(described));
    let rolling = vec!["rolling restart n3", "rolling restart n1", "rolling restart n2"];
    assert_eq!(queues, [rolling, vec!["kill n1"], vec!["kill n1"]]);
}

#[tokio::test]
async fn the_wait_for_a_restarted_node_counts_from_the_end_of_a_partition() {
    let plan = "steps: [{at: 1s, for: 1s, do: {fault: kill, target: n1}}, \
        {at: 0s, for: 1s, do: {fault: partition, groups: [[n1], [n2]]}}]";
    let plan: Plan = serde_yaml::from_str(plan).unwrap();
    let mut schedule = schedule(&plan, Span::ms(9000), &mut rand_chacha::ChaCha8Rng::seed_from_u64(1));
    let (partition, time) = (schedule.steps.remove(0), Arc::new(Leap::default()));
    let silent = Fake { answers: false, ..Fake::default() };
    let nemesis = Nemesis::new(Arc::new(silent), time.clone(), LinkShape::default(), Arc::new(|_| {}));
    let links = partition.cut(&nemesis.voters, None);
    nemesis.force(&partition, &links, LinkShape { cut: Cut::Hold, ..LinkShape::default() }).await.unwrap();
    let heal = async {
        while time.now() < 30_000 * MS {
            tokio::task::yield_now().await;
        }
        nemesis.release_links(&partition, &links).await.unwrap();
    };
    let given_up = async {
        nemesis.run(&schedule, 0, CancellationToken::new()).await;
        let at = time.now();
        time.sleep_until(30_000 * MS).await;
        at
    };
    let (at, ()) = futures_util::future::join(given_up, heal).await;
    assert_eq!(at.div_ceil(1_000 * MS) / 10, 4, "{at}");
}
