//! Takes nodes out of a running cluster and brings them back, one at a time.
//!
//! ```text
//! Member ─ remove ─▶ Leaving ─ confirmed ─▶ Out ─ add confirmed ─▶ Added ─ start ─▶ Joining ─ serves ─▶ Member
//! ```
//! A removal that was not confirmed may still take effect. It is therefore completed before the node is
//! added again. A change that runs out of time goes on from its last stage at the next call.

use super::Assembly;
use crate::{
    children::prefixed,
    processes::NO_COMMAND,
    system::{Membership, answers},
};
use nemesis::{NodeName, NodeState};
use parking_lot::Mutex;
use std::{collections::BTreeMap, time::Duration};
use tokio::time::{sleep, timeout};

const PAUSE: Duration = Duration::from_millis(50);

#[derive(Clone, Copy, PartialEq)]
enum Stage {
    Leaving,
    Out,
    Added,
    Joining,
}

/// The nodes that are not full members, by index.
#[derive(Default)]
pub(super) struct Away {
    stages: Mutex<BTreeMap<usize, Stage>>,
    /// What the last attempt ran into.
    obstacle: Mutex<String>,
}

impl Assembly {
    pub(super) fn membership(&self) -> Result<&dyn Membership, String> {
        let adapter = &self.p.adapter;
        adapter
            .membership()
            .ok_or_else(|| format!("{} does not define how to change its members", adapter.name()))
    }

    /// Whether a node may exit, and must not be started, until it has been added again.
    pub(super) fn is_retired(&self, i: usize) -> bool {
        self.stage(i).is_some() && self.membership().is_ok_and(Membership::rejoins_empty)
    }

    pub(super) async fn change_members(&self, wanted: &[NodeName], patience: Duration) -> Result<(), String> {
        let system = self.membership()?;
        let (stay, leave): (Vec<usize>, Vec<usize>) =
            (0..self.names.len()).partition(|i| wanted.contains(&self.names[*i]));
        let change = async {
            for i in stay {
                self.bring_back(system, i).await?;
            }
            for i in leave.into_iter().filter(|i| system.is_initial_member(&self.p.members[*i])) {
                self.take_out(system, i).await?;
            }
            Ok(())
        };
        *self.away.obstacle.lock() = "no member has responded".to_owned();
        let late = |_| Err(format!("not done within {patience:?}: {}", self.away.obstacle.lock()));
        timeout(patience, change).await.unwrap_or_else(late)
    }

    fn stage(&self, i: usize) -> Option<Stage> {
        self.away.stages.lock().get(&i).copied()
    }

    fn reach(&self, i: usize, stage: Stage) {
        self.away.stages.lock().insert(i, stage);
    }

    async fn take_out(&self, system: &dyn Membership, i: usize) -> Result<(), String> {
        if self.stage(i) == Some(Stage::Out) {
            return Ok(());
        }
        self.reach(i, Stage::Leaving);
        if system.rejoins_empty() {
            self.p.processes.excuse(i, true);
        }
        self.confirm(system, i, false).await;
        if system.rejoins_empty() {
            self.p.processes.kill(i).await?;
        }
        self.reach(i, Stage::Out);
        Ok(())
    }

    async fn bring_back(&self, system: &dyn Membership, i: usize) -> Result<(), String> {
        loop {
            match self.stage(i) {
                None => return Ok(()),
                Some(Stage::Leaving) => self.take_out(system, i).await?,
                Some(Stage::Out) => {
                    self.confirm(system, i, true).await;
                    self.reach(i, if system.rejoins_empty() { Stage::Added } else { Stage::Joining });
                }
                Some(Stage::Added) => {
                    self.join(system, i, true).await?;
                    self.reach(i, Stage::Joining);
                }
                Some(Stage::Joining) if !system.rejoins_empty() || self.has_joined(system, i).await => {
                    self.away.stages.lock().remove(&i);
                    self.p.processes.excuse(i, false);
                }
                Some(Stage::Joining) => {
                    sleep(4 * PAUSE).await;
                    // It gives up if it reaches no member that knows of the change.
                    if matches!(self.p.processes.state(i).await, NodeState::Dead(_)) {
                        self.join(system, i, false).await?;
                    }
                }
            }
        }
    }

    /// Whether a node serves, and another confirms that it is a member. One that only forwards requests serves too.
    async fn has_joined(&self, system: &dyn Membership, i: usize) -> bool {
        let (nodes, name) = (&self.p.members, &self.names[i]);
        if !answers(&*self.p.adapter, &nodes[i]).await {
            *self.away.obstacle.lock() = format!("{name} has been added, but does not serve");
            return false;
        }
        for via in (0..nodes.len()).filter(|via| self.stage(*via).is_none()) {
            match timeout(system.attempt_timeout(), system.confirm_joined(&nodes[via], self.own(i))).await {
                Ok(Ok(())) => return true,
                Ok(Err(why)) => {
                    *self.away.obstacle.lock() = format!("{name} serves, but has not joined: {why}")
                }
                Err(_) => {}
            }
        }
        false
    }

    /// Asks the other members in turn, until one confirms that a node is a member, or is none.
    async fn confirm(&self, system: &dyn Membership, i: usize, member: bool) {
        let nodes = &self.p.members;
        loop {
            for via in (0..nodes.len()).filter(|via| self.stage(*via).is_none()) {
                match timeout(system.attempt_timeout(), system.set_member(&nodes[via], self.own(i), member))
                    .await
                {
                    Ok(Ok(())) => return,
                    Ok(Err(why)) => *self.away.obstacle.lock() = format!("{}: {why}", nodes[via].name),
                    Err(_) => {}
                }
            }
            sleep(PAUSE).await;
        }
    }

    async fn join(&self, system: &dyn Membership, i: usize, wipe: bool) -> Result<(), String> {
        let node = self.own(i);
        let members = (0..self.names.len()).filter(|other| self.stage(*other) != Some(Stage::Out));
        let members: Vec<NodeName> = members.map(|member| self.names[member].clone()).collect();
        let mut command = system.join_command(node, &members).ok_or(NO_COMMAND)?;
        if wipe {
            // As part of the command, since the directory may be on another host.
            let script = r#"find "$0" -mindepth 1 -delete && exec "$@""#;
            command =
                prefixed(command, &["/bin/sh".into(), "-c".into(), script.into(), node.data.clone().into()]);
        }
        self.launch(i, Some(command)).await
    }
}
