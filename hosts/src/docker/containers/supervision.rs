//! Stops and restarts containers as their Compose services say, in place of the engine, so that every exit is seen.

use super::{Containers, KILLED, how};
use crate::{
    STABLE_AFTER,
    docker::{
        compose::NOT_A_NODE,
        engine::{PATIENCE, docker, docker_output, printed},
        inspect::{State, events, exit_codes},
        lifecycle::{Lifecycle, RestartPolicy, backoff},
    },
};
use std::{sync::atomic::Ordering::Relaxed, time::Duration};

/// The grace period of a container that Compose has not made.
const GRACE: Duration = Duration::from_secs(5);
/// The attempts at removing a container's restart policy.
const UPDATES: u32 = 30;
const POLL: Duration = Duration::from_millis(200);

/// What the restart policy has done since the tester last started or stopped a container.
#[derive(Default)]
pub(super) struct Restarts {
    count: u32,
    short_lives: u32,
    is_due: bool,
    /// Whether the policy applied to the latest exit.
    applied: bool,
    has_ended: bool,
}

impl Restarts {
    pub(super) fn reset(&mut self) {
        *self = Restarts { has_ended: self.has_ended, ..Restarts::default() };
    }

    /// Gives `on-failure:N` all of its attempts again.
    pub(super) fn renew_attempts(&mut self) {
        self.count = 0;
    }

    pub(super) fn end(&mut self) {
        *self = Restarts { has_ended: true, ..Restarts::default() };
    }

    pub(super) fn is_in_charge(&self) -> bool {
        self.applied
    }
}

impl Containers {
    /// Takes over from the engine, which would hide the exits of the nodes that it restarts, and records those so far.
    pub(in crate::docker) async fn with_lifecycles(
        self,
        lifecycles: Vec<Lifecycle>,
        warnings: Vec<String>,
    ) -> Result<Self, String> {
        for (i, node) in
            self.all.iter().enumerate().filter(|(i, _)| lifecycles[*i].restart != RestartPolicy::Never)
        {
            let restarts = self.end_engines_restarts(i).await?;
            if restarts == 0 {
                continue;
            }
            self.collect_log(i).await;
            let codes = exit_codes(&node.container).await?;
            for code in codes.iter().take(restarts) {
                let how = how(&State { code: *code, ..State::default() });
                self.deaths.container_exited(&node.name, &how, &node.log, false, true);
            }
            if codes.len() < restarts {
                self.warnings.lock().push(format!(
                    "{} was restarted during set-up, and the engine no longer knows why",
                    node.name
                ));
            }
        }
        let deaths = self.deaths.with_advice_after_success(NOT_A_NODE);
        Ok(Containers { lifecycles, deaths, lasting_warnings: warnings, ..self })
    }

    /// Removes a container's restart policy, and returns how often that has applied.
    async fn end_engines_restarts(&self, i: usize) -> Result<usize, String> {
        let mut attempts = 1..UPDATES;
        // The engine refuses an update if the container is just exiting. Its pauses grow, so a later one succeeds.
        while let Err(why) = docker(&["update", "--restart=no", &self.all[i].container]).await {
            attempts.next().ok_or(why)?;
            tokio::time::sleep(POLL).await;
        }
        let container = self.inspect(i).await?;
        if container.state.status == "restarting" {
            // The engine's pause may last for a minute, in which the node would miss the load and its faults.
            docker(&["restart", "-t", "0", &self.all[i].container]).await?;
        }
        Ok(container.restarts)
    }

    fn policy(&self, i: usize) -> RestartPolicy {
        let lifecycle = self.lifecycles.get(i).filter(|_| !self.states[i].restarts.lock().has_ended);
        lifecycle.map_or(RestartPolicy::Never, |it| it.restart)
    }

    /// Takes note of an exit, and returns whether a restart will follow.
    pub(super) async fn schedule_restart(&self, i: usize, state: &State) -> bool {
        // No policy applies after `docker stop` or `docker kill`, which a fault of the user's may run.
        let was_stopped = self.policy(i) != RestartPolicy::Never
            && self.states[i].excused.load(Relaxed)
            && events(&self.all[i].container, "kill", &state.begun).await.is_ok_and(|all| !all.is_empty());
        let [begun, ended] = [&state.begun, &state.ended].map(|time| humantime::parse_rfc3339(time).ok());
        let was_stable = begun.zip(ended).is_some_and(|(begun, ended)| ended >= begun + STABLE_AFTER);
        let (policy, mut restarts) = (self.policy(i), self.states[i].restarts.lock());
        restarts.short_lives = if was_stable { 0 } else { restarts.short_lives + 1 };
        restarts.applied = !was_stopped && policy.applies(state.code, restarts.count);
        restarts.is_due = restarts.applied;
        restarts.count += 1;
        restarts.applied
    }

    /// Returns `true` when it has restarted the container, and `false` if it never will.
    pub(super) async fn apply_policy(&self, i: usize) -> bool {
        let seen = &self.states[i];
        while self.policy(i) != RestartPolicy::Never {
            if seen.should_run.load(Relaxed) {
                // Waiting costs less than looking. After a timeout or an error, the next round waits again.
                let _ = docker(&["wait", &self.all[i].container]).await;
                let _ = self.look(i).await;
            }
            let pause = Some(&*seen.restarts.lock()).filter(|it| it.is_due).map(|it| backoff(it.short_lives));
            tokio::time::sleep(pause.unwrap_or(POLL)).await;
            let _turn = seen.turn.lock().await;
            if pause.is_some() && std::mem::take(&mut seen.restarts.lock().is_due) {
                let Err(why) = self.start_in_turn(i).await else { return true };
                seen.restarts.lock().reset();
                self.deaths
                    .push(&self.all[i].name, format!("{} could not be restarted: {why}", self.all[i].name));
            }
        }
        false
    }

    pub(super) async fn start_in_turn(&self, i: usize) -> Result<(), String> {
        self.states[i].forget_start();
        docker(&["start", &self.all[i].container]).await?;
        self.states[i].should_run.store(true, Relaxed);
        // Learns when the engine began it. What it may find out is remembered there.
        let _ = self.look_in_turn(i).await;
        Ok(())
    }

    /// From now until the tester starts the container, an exit is expected and its policy does not apply.
    pub(super) async fn keep_down(&self, i: usize) -> Result<State, String> {
        let _turn = self.states[i].turn.lock().await;
        let now = self.look_in_turn(i).await?;
        self.states[i].should_run.store(false, Relaxed);
        self.states[i].restarts.lock().reset();
        Ok(now)
    }

    pub(super) async fn stop_gracefully(&self, i: usize) -> Result<(), String> {
        let (node, lifecycle) = (&self.all[i], self.lifecycles.get(i));
        if !self.keep_down(i).await?.is_running {
            return Ok(());
        }
        for (options, command) in lifecycle.iter().flat_map(|it| &it.pre_stop) {
            let exec =
                [&["exec".to_owned()], &options[..], std::slice::from_ref(&node.container), command].concat();
            docker(&exec).await.map_err(|why| format!("`pre_stop`: {why}"))?;
        }
        let grace = lifecycle.map_or(GRACE, |it| it.grace);
        let stop = ["stop", "-t", &grace.as_secs_f64().ceil().to_string(), &node.container];
        printed(&stop, &docker_output(&stop, Some(grace + PATIENCE)).await?)?;
        if self.inspect(i).await?.state.code == KILLED {
            let whose = if lifecycle.is_some() { "its `stop_grace_period` of " } else { "" };
            let warning = format!("{} did not stop within {whose}{grace:?}, and got SIGKILL", node.name);
            let mut all = self.warnings.lock();
            all.retain(|known| *known != warning);
            all.push(warning);
        }
        Ok(())
    }
}
