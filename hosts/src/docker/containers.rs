//! The nodes' containers: started, killed, paused, stopped and limited through the engine.

mod supervision;

use super::{
    engine::docker,
    health,
    inspect::{self, State},
    lifecycle::Lifecycle,
};
use crate::footprint::{self, Footprint};
use crate::{
    Part,
    deaths::Deaths,
    processes::{NO_COMMAND, Processes},
};
use async_trait::async_trait;
use nemesis::{Capability, Limits, NodeName, NodeState, Usage};
use parking_lot::Mutex;
use std::{
    fs::File,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// Where holders see the host's control groups.
pub(super) const GROUPS: &str = "/host-cgroup";

/// What a node is left above what it uses, in bytes, if it uses more than its limit was to be.
const SLACK: u64 = 64 << 10;
/// How long the engine may take to hand out a log.
const LOG: Duration = Duration::from_secs(60);
/// How often that is tried, with twice as much each time.
const ATTEMPTS: u32 = 6;

/// What a shell and the engine make of a death by SIGKILL.
const KILLED: i32 = 137;

/// One node's container.
pub struct Container {
    /// The node.
    pub name: NodeName,
    /// The container's name or id.
    pub container: String,
    /// What `docker create` is given before the node's command, if the container is ours to make:
    /// options and image.
    pub create: Option<Vec<String>>,
    /// Where its output is collected.
    pub log: PathBuf,
    /// Whose agent can read the host's control groups.
    pub agent: Arc<crate::agents::Agent>,
}

/// All of them.
pub struct Containers {
    all: Vec<Container>,
    states: Vec<Seen>,
    deaths: Deaths,
    /// That of each node under Compose, and otherwise none.
    lifecycles: Vec<Lifecycle>,
    warnings: Mutex<Vec<String>>,
    /// Those that apply to every run on these containers.
    lasting_warnings: Vec<String>,
}

/// What we know of a container.
#[derive(Default)]
struct Seen {
    /// Held during a look or a start, so that no look acts on a state that is outdated.
    turn: tokio::sync::Mutex<()>,
    restarts: Mutex<supervision::Restarts>,
    made: AtomicBool,
    /// It was started, and the tester has not ended it since.
    should_run: AtomicBool,
    /// When the engine began what runs since then, once we have looked: another time is another
    /// process.
    begun: Mutex<Option<String>>,
    /// The pid that was last measured, and the container's id.
    process: Mutex<Option<(i32, String)>>,
    /// The same at the last look.
    looked_at: Mutex<Option<(i32, String)>>,
    /// Its processes cannot be seen from here, as with a remote engine.
    elsewhere: AtomicBool,
    excused: AtomicBool,
    cpu_limited: AtomicBool,
    memory_limited: AtomicBool,
    /// What a lifted memory limit was set to, in bytes: there is no more.
    lifted_to: AtomicU64,
}

impl Containers {
    /// None of them is started yet.
    pub fn new(all: Vec<Container>) -> Self {
        let states = all.iter().map(|_| Seen::default()).collect();
        Containers {
            all,
            states,
            deaths: Deaths::default(),
            lifecycles: vec![],
            warnings: Mutex::default(),
            lasting_warnings: vec![],
        }
    }

    /// Containers that run already.
    pub fn running(all: Vec<Container>) -> Self {
        let containers = Containers::new(all);
        for seen in &containers.states {
            seen.made.store(true, Relaxed);
            seen.should_run.store(true, Relaxed);
        }
        containers
    }

    async fn inspect(&self, i: usize) -> Result<inspect::Container, String> {
        inspect::container(&self.all[i].container).await
    }

    /// Looks whether a container that should run has ended, and if so remembers it.
    async fn look(&self, i: usize) -> Result<State, String> {
        let _turn = self.states[i].turn.lock().await;
        self.look_in_turn(i).await
    }

    async fn look_in_turn(&self, i: usize) -> Result<State, String> {
        let seen = &self.states[i];
        let should_run = seen.should_run.load(Relaxed);
        let inspect::Container { id, state: now, .. } = self.inspect(i).await?;
        *seen.looked_at.lock() = Some((now.pid, id));
        if matches!(now.status.as_str(), "exited" | "dead") && should_run {
            let c = &self.all[i];
            let excused = seen.excused.load(Relaxed);
            self.collect_log(i).await;
            let is_restarted = self.schedule_restart(i, &now).await;
            seen.should_run.store(false, Relaxed);
            self.deaths.container_exited(&c.name, &how(&now), &c.log, excused, is_restarted);
        }
        if should_run && now.status == "running" && seen.is_another(&now.begun) && !seen.excused.load(Relaxed)
        {
            let c = &self.all[i];
            let death = format!(
                "{} ended and was started again from outside of the run, at {}; see {}",
                c.name,
                now.begun,
                c.log.display()
            );
            self.deaths.push(&c.name, death);
        }
        Ok(now)
    }

    /// Limits a container's memory, or, with 0, lifts the limit.
    async fn limit_memory(&self, i: usize, mb: u64) -> Result<(), String> {
        let container = &self.all[i].container;
        let update = async |memory: u64, swap: u64| {
            let (memory, swap) = (format!("{memory}b"), format!("{swap}b"));
            docker(&["update", "--memory", &memory, "--memory-swap", &swap, container]).await
        };
        if mb == 0 {
            // The engine knows no way to lift a limit; as much as there is does the same.
            let info = docker(&["info", "--format", "{{json .}}"]).await?;
            let info: serde_json::Value = serde_json::from_str(&info).unwrap_or_default();
            let all = info["MemTotal"].as_u64().ok_or("the engine does not report its memory")?;
            update(all, all * 2).await?;
            self.states[i].lifted_to.store(all, Relaxed);
            return Ok(());
        }
        let mut limit = mb << 20;
        for attempt in 0..ATTEMPTS {
            match update(limit, limit).await {
                Ok(_) => return Ok(()),
                // The engine sets no limit below what is in use: then it is a little above that,
                // and a little more if the node has grown meanwhile.
                Err(why) => limit = used_bytes(&why).ok_or(why)? + (SLACK << attempt),
            }
        }
        Err(format!("its memory grows faster than it can be limited, beyond {limit} bytes"))
    }

    /// Copies what the container has said so far into the node's log.
    async fn collect_log(&self, i: usize) {
        save_log(&self.all[i].container, &self.all[i].log).await;
    }
}

/// Copies a container's output so far into a file.
pub(super) async fn save_log(container: &str, log: &Path) {
    let Ok(out) = File::create(log) else { return };
    let Ok(err) = out.try_clone() else { return };
    let mut command = tokio::process::Command::new("docker");
    command
        .args(["logs", "--timestamps", container])
        .stdin(Stdio::null())
        .stdout(out)
        .stderr(err)
        .process_group(0);
    // A log that the engine does not hand out in time is cut short.
    let _ = tokio::time::timeout(LOG, command.kill_on_drop(true).status()).await;
    // If this fails, the log keeps its timestamps.
    let _ = super::timestamps::split_off(log);
}

impl Seen {
    /// Whether the process of the last look is alive on this machine, which is far cheaper to ask than the engine.
    fn still_runs(&self) -> bool {
        self.looked_at.lock().as_ref().is_some_and(|(pid, id)| {
            footprint::is_in_container(*pid, id)
                && crate::program::state_letter(*pid as u32).is_some_and(|state| state != 'Z')
        })
    }

    /// Whether a start is another than that which was seen before, which it replaces.
    fn is_another(&self, begun: &str) -> bool {
        let before = self.begun.lock().replace(begun.to_owned());
        before.is_some_and(|before| before != begun)
    }

    /// We start it: whatever runs from now on is what we wanted.
    fn forget_start(&self) {
        *self.begun.lock() = None;
    }
}

fn how(state: &State) -> String {
    match state.code {
        code if state.out_of_memory => format!("out of memory, exit code {code}"),
        KILLED => "killed by signal 9".to_owned(),
        code => format!("exit code {code}"),
    }
}

#[async_trait]
impl Part for Containers {
    fn supports(&self, capability: Capability) -> Option<Result<(), String>> {
        matches!(capability, Capability::Cpu | Capability::Memory).then_some(Ok(()))
    }

    async fn collect(&self) -> Vec<String> {
        futures_util::future::join_all((0..self.all.len()).map(|i| self.fetch_log(i))).await;
        vec![]
    }

    async fn tear_down(&self) -> Vec<String> {
        let mut errors = Vec::new();
        for i in 0..self.all.len() {
            if !self.states[i].made.load(Relaxed) {
                continue;
            }
            // Nodes that ended by themselves are noticed here, before all are ended.
            let _ = self.look(i).await;
            self.states[i].should_run.store(false, Relaxed);
            self.collect_log(i).await;
            if self.all[i].create.is_some() {
                errors.extend(docker(&["rm", "--force", "--volumes", &self.all[i].container]).await.err());
            }
        }
        errors
    }
}

#[async_trait]
impl Processes for Containers {
    async fn start(&self, i: usize, command: Option<Command>) -> Result<(), String> {
        let c = &self.all[i];
        if let (Some(create), false) = (&c.create, self.states[i].made.load(Relaxed)) {
            let command = command.ok_or(NO_COMMAND)?;
            let mut arguments: Vec<String> =
                ["create", "--name", &c.container].iter().map(|a| (*a).to_owned()).collect();
            for (name, value) in command.get_envs() {
                if let Some(value) = value {
                    arguments.push("--env".to_owned());
                    arguments.push(format!("{}={}", name.to_string_lossy(), value.to_string_lossy()));
                }
            }
            arguments.push("--entrypoint".to_owned());
            arguments.push(command.get_program().to_string_lossy().into_owned());
            arguments.extend(create.iter().cloned());
            arguments.extend(command.get_args().map(|a| a.to_string_lossy().into_owned()));
            docker(&arguments).await?;
            self.states[i].made.store(true, Relaxed);
        }
        let _turn = self.states[i].turn.lock().await;
        // Compose has started it already. A second start would hide that it has exited since.
        if c.create.is_none() && self.states[i].should_run.load(Relaxed) {
            return self.look_in_turn(i).await.map(drop);
        }
        self.states[i].restarts.lock().reset();
        self.start_in_turn(i).await
    }

    async fn strike(&self, i: usize) -> Result<(), String> {
        if !self.states[i].made.load(Relaxed) {
            return Ok(());
        }
        let now = self.keep_down(i).await?;
        if now.status == "paused" {
            // The engine does not kill a frozen container.
            docker(&["unpause", &self.all[i].container]).await?;
        }
        if matches!(now.status.as_str(), "running" | "paused") {
            let killed = docker(&["kill", "--signal", "KILL", &self.all[i].container]).await;
            // It may have ended in this moment.
            if let Err(why) = killed
                && self.inspect(i).await?.state.is_running
            {
                return Err(why);
            }
        }
        Ok(())
    }

    async fn reap(&self, i: usize) -> Result<(), String> {
        if !self.states[i].made.load(Relaxed) {
            return Ok(());
        }
        // Returns at once if it has ended already.
        let wait = ["wait", &self.all[i].container];
        let waited = tokio::time::timeout(Duration::from_secs(30), docker(&wait)).await;
        waited.map_err(|_| "it was killed and is still there after 30 s".to_owned())?.map(|_| ())
    }

    async fn stop(&self, i: usize) -> Result<(), String> {
        self.stop_gracefully(i).await
    }

    async fn restart_after_exit(&self, i: usize) -> bool {
        self.apply_policy(i).await
    }

    fn is_restarting(&self, i: usize) -> bool {
        self.states[i].restarts.lock().is_in_charge()
    }

    async fn end_restarts(&self) {
        for seen in &self.states {
            let _turn = seen.turn.lock().await;
            seen.restarts.lock().end();
        }
    }

    async fn unhealthy(&self, i: usize) -> Option<crate::Unready> {
        self.lifecycles.get(i).filter(|it| !it.ignores_health)?;
        health::failure(&self.inspect(i).await.ok()?).await
    }

    fn warnings(&self) -> Vec<String> {
        [&self.lasting_warnings[..], &self.warnings.lock()].concat()
    }

    async fn pause(&self, i: usize) -> Result<(), String> {
        docker(&["pause", &self.all[i].container]).await.map(|_| ())
    }

    async fn resume(&self, i: usize) -> Result<(), String> {
        docker(&["unpause", &self.all[i].container]).await.map(|_| ())
    }

    async fn state(&self, i: usize) -> NodeState {
        if !self.states[i].made.load(Relaxed) {
            return NodeState::Dead("never started".to_owned());
        }
        match self.look(i).await {
            Ok(now) => match now.status.as_str() {
                "running" | "restarting" => NodeState::Running,
                "paused" => NodeState::Paused,
                "created" => NodeState::Dead("never started".to_owned()),
                _ => NodeState::Dead(how(&now)),
            },
            Err(why) => NodeState::Unknown(why),
        }
    }

    fn excuse(&self, i: usize, excused: bool) {
        self.states[i].excused.store(excused, Relaxed);
    }

    async fn deaths(&self) -> Vec<String> {
        for i in 0..self.all.len() {
            if self.states[i].should_run.load(Relaxed) && !self.states[i].still_runs() {
                let _ = self.look(i).await;
            }
        }
        self.deaths.all()
    }

    fn forget_run(&self, exits: usize) {
        self.deaths.forget(exits);
        self.warnings.lock().clear();
        self.states.iter().for_each(|seen| seen.restarts.lock().renew_attempts());
    }

    fn exits(&self, skip: usize) -> Vec<crate::Exit> {
        self.deaths.exits(skip)
    }

    fn death_of(&self, node: &nemesis::NodeName) -> Option<String> {
        self.deaths.of(node)
    }

    async fn fetch_log(&self, i: usize) {
        // A look that finds an exit writes the same file.
        let _turn = self.states[i].turn.lock().await;
        self.collect_log(i).await;
    }

    async fn pid(&self, i: usize) -> Option<i32> {
        self.inspect(i).await.ok().map(|now| now.state.pid).filter(|pid| *pid > 0)
    }

    async fn footprints(&self, nodes: usize) -> Vec<Option<Footprint>> {
        // Asking the engine costs more than the measurement, so a pid is kept while it is good.
        let pid = async |i: usize| {
            let seen = &self.states[i];
            let is_good = |(pid, id): &(i32, String)| footprint::is_in_container(*pid, id);
            let known = seen.process.lock().clone();
            if let Some((pid, _)) = known.filter(is_good) {
                return Some(pid);
            }
            if !seen.should_run.load(Relaxed) || seen.elsewhere.load(Relaxed) {
                return None;
            }
            let now = self.inspect(i).await.ok().filter(|now| now.state.pid > 0)?;
            let found = Some((now.state.pid, now.id)).filter(is_good);
            let mut process = seen.process.lock();
            seen.elsewhere.store(found.is_none() && process.is_none(), Relaxed);
            *process = Some(found?);
            Some(now.state.pid)
        };
        footprint::measure(futures_util::future::join_all((0..nodes).map(pid)).await).await
    }

    async fn limit(&self, i: usize, limits: Limits) -> Result<(), String> {
        let (seen, container) = (&self.states[i], &self.all[i].container);
        if !seen.made.load(Relaxed) {
            return Ok(());
        }
        if limits.cpus > 0.0 || seen.cpu_limited.load(Relaxed) {
            let quota = if limits.cpus > 0.0 { (limits.cpus * 100_000.0) as i64 } else { -1 };
            docker(&["update", "--cpu-period", "100000", "--cpu-quota", &quota.to_string(), container])
                .await?;
            seen.cpu_limited.store(limits.cpus > 0.0, Relaxed);
        }
        if limits.memory_mb > 0 || seen.memory_limited.load(Relaxed) {
            self.limit_memory(i, limits.memory_mb).await?;
            seen.memory_limited.store(limits.memory_mb > 0, Relaxed);
        }
        Ok(())
    }

    async fn ran_out_of_memory(&self, i: usize) -> bool {
        self.inspect(i).await.is_ok_and(|now| now.state.out_of_memory)
    }

    async fn usage(&self, i: usize) -> Usage {
        let Ok(now) = self.inspect(i).await else { return Usage::default() };
        let agent = &self.all[i].agent;
        let read = async |path: String| {
            let read =
                crate::agent::Request::Read { path: PathBuf::from(format!("{GROUPS}/{path}")), from: 0 };
            agent.ask::<(String, u64)>(read).await.unwrap_or_default().0
        };
        // Version 1 with cgroupfs or systemd as the driver, then version 2.
        let mut usage = Usage::default();
        for group in [format!("docker/{}", now.id), format!("system.slice/docker-{}.scope", now.id)] {
            for file in [format!("cpu/{group}/cpu.stat"), format!("{group}/cpu.stat")] {
                usage.throttled = usage.throttled.max(field(&read(file).await, "nr_throttled"));
            }
            let hits = read(format!("memory/{group}/memory.failcnt")).await.trim().parse().unwrap_or(0);
            let events = read(format!("{group}/memory.events")).await;
            usage.memory_hits = usage.memory_hits.max(hits).max(field(&events, "max"));
            for file in [format!("memory/{group}/memory.stat"), format!("{group}/memory.stat")] {
                usage.pages_read = usage.pages_read.max(field(&read(file).await, "pgmajfault"));
            }
            let quota = read(format!("cpu/{group}/cpu.cfs_quota_us")).await;
            let period = read(format!("cpu/{group}/cpu.cfs_period_us")).await;
            let both = read(format!("{group}/cpu.max")).await;
            usage.cpus = usage.cpus.or(share(&format!("{quota} {period}"))).or(share(&both));
            let all = self.states[i].lifted_to.load(Relaxed);
            for file in [format!("memory/{group}/memory.limit_in_bytes"), format!("{group}/memory.max")] {
                usage.memory_limit = usage.memory_limit.or(memory_limit(&read(file).await, all));
            }
        }
        usage
    }
}

/// What the engine says is in use when it refuses a limit for that reason.
fn used_bytes(said: &str) -> Option<u64> {
    let rest = said.split("current usage: ").nth(1)?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// The processors that a quota and a period allow, 0 if all of them.
fn share(quota_and_period: &str) -> Option<f64> {
    let mut words = quota_and_period.split_whitespace();
    let (quota, period) = (words.next()?, words.next()?.parse::<f64>().ok()?);
    match quota {
        "-1" | "max" => Some(0.0),
        quota => Some(quota.parse::<f64>().ok()? / period),
    }
}

/// A memory limit in bytes, 0 if it is none: the kernel's largest number, or all that the machine
/// has.
fn memory_limit(text: &str, all: u64) -> Option<u64> {
    const NONE: u64 = 1 << 60;
    match text.trim() {
        "max" => Some(0),
        bytes => {
            bytes.parse().ok().map(|b: u64| if b >= NONE || (all > 0 && b >= page(all)) { 0 } else { b })
        }
    }
}

/// Whole pages, as the kernel keeps limits.
fn page(bytes: u64) -> u64 {
    bytes & !0xffff
}

fn field(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|l| l.strip_prefix(name).filter(|rest| rest.starts_with(' ')));
    line.and_then(|rest| rest.trim().parse().ok()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::{Seen, field, memory_limit, share, used_bytes};

    #[test]
    fn a_start_from_outside_is_noticed_once() {
        let seen = Seen::default();
        assert!(!seen.is_another("10:00") && !seen.is_another("10:00"));
        assert!(seen.is_another("10:01") && !seen.is_another("10:01"));
        seen.forget_start();
        assert!(!seen.is_another("10:02"));
    }

    #[test]
    fn a_refusal_says_how_much_is_in_use() {
        let said = "unable to set memory limit to 6291456 (current usage: 6414336, peak usage: 16224256)";
        assert_eq!(used_bytes(said), Some(6_414_336));
        assert_eq!(used_bytes("no such container"), None);
    }

    #[test]
    fn limits_are_read_from_both_versions_of_control_groups() {
        assert_eq!((share("-1\n 100000\n"), share("max 100000\n")), (Some(0.0), Some(0.0)));
        assert_eq!((share("5000\n 100000"), share(" "), share("")), (Some(0.05), None, None));
        let all = 8_000_000_001;
        assert_eq!((memory_limit("max\n", 0), memory_limit("9223372036854771712", 0)), (Some(0), Some(0)));
        assert_eq!((memory_limit("8000000000\n", all), memory_limit("", all)), (Some(0), None));
        assert_eq!(memory_limit("6291456\n", all), Some(6_291_456));
    }

    #[test]
    fn a_field_is_found_by_its_whole_name() {
        let text = "nr_periods 12\nnr_throttled 7\nthrottled_time 99\n";
        assert_eq!((field(text, "nr_throttled"), field(text, "throttled"), field(text, "max")), (7, 0, 0));
    }
}
