//! Changes the members of a system, through its built-in client or the commands of `faults.remove-member`.

use super::{Commands, Declared, DeclaredAdapter, Template, faults::FaultSpec};
use crate::{
    adapter::{Membership, Node},
    scenario::Test,
};
use async_trait::async_trait;
use nemesis::NodeName;
use serde_json::{Value as Json, json};
use std::{process::Command, time::Duration};

pub(super) const REMOVE_MEMBER: &str = "remove-member";

impl Declared {
    /// What the commands of a change know beside `node`: the member to ask.
    pub(super) fn member_variables(&self, via: &Node) -> Json {
        json!({"via": self.scope(via, "", json!({})).get_attr("node").unwrap_or_default()})
    }

    pub(super) fn wrong_members(&self, test: &Test) -> Option<String> {
        let why = match self.faults.get(REMOVE_MEMBER)? {
            _ if !self.roles.is_empty() || self.start.is_empty() || test.is_deployed() => {
                "needs nodes without roles that `start` starts; give this fault another name"
            }
            commands if commands.is_maintenance() => "needs `undo` to add a node that keeps running",
            _ => return None,
        };
        Some(format!("`{REMOVE_MEMBER}` {why}"))
    }
}

impl DeclaredAdapter {
    /// Only the built-in start command is known to take the flags for joining.
    pub(super) fn changes_members(&self) -> bool {
        self.spec.speaker().is_some_and(|speaker| speaker.membership().is_some())
            && self.access().is_ok_and(|access| access.managed)
            || self.member_commands().is_some()
    }

    fn member_commands(&self) -> Option<&FaultSpec> {
        self.spec.faults.get(REMOVE_MEMBER)
    }

    /// A change that timed out may still have been committed, so `seen` has the last word if there is one.
    async fn run_member_commands(
        &self,
        commands: &FaultSpec,
        via: &Node,
        node: &Node,
        member: bool,
    ) -> Result<(), String> {
        let view = self.view(node);
        let scope = view.scope(node, &self.run, view.member_variables(via));
        let words = if member { &commands.undo } else { &commands.inject };
        if words.is_empty() {
            // The node joins by itself when it starts.
            return Ok(());
        }
        let changed = hosts::command::run(view.local_command(words, &scope)?, commands.limit()).await?;
        if commands.seen.is_empty() {
            return if changed.status.success() { Ok(()) } else { Err(changed.summary()) };
        }
        self.expect_member(commands, via, node, member)
            .await
            .map_err(|why| format!("{}; {why}", changed.summary()))
    }

    /// Runs `seen`, which exits with 0 if the node is no member, and with 1 if it is one.
    async fn expect_member(
        &self,
        commands: &FaultSpec,
        via: &Node,
        node: &Node,
        member: bool,
    ) -> Result<(), String> {
        let view = self.view(node);
        let scope = view.scope(node, &self.run, view.member_variables(via));
        let seen = hosts::command::run(view.local_command(&commands.seen, &scope)?, commands.limit()).await?;
        match (seen.status.code(), member) {
            (Some(0), false) | (Some(1), true) => Ok(()),
            _ => Err(format!("`seen`: {}", seen.summary())),
        }
    }
}

#[async_trait]
impl Membership for DeclaredAdapter {
    async fn set_member(&self, via: &Node, node: &Node, member: bool) -> Result<(), String> {
        if let Some(commands) = self.member_commands() {
            return self
                .run_member_commands(commands, via, node, member)
                .await
                .map_err(|why| self.redact(why));
        }
        let members = self.spec.speaker().and_then(|it| it.membership()).ok_or("its members are fixed")?;
        members.set_member(&self.reached(via, None)?, node, member).await.map_err(|why| self.redact(why))
    }

    fn attempt_timeout(&self) -> Duration {
        self.member_commands().map_or(Duration::from_secs(2), |commands| commands.limit().saturating_mul(2))
    }

    fn rejoins_empty(&self) -> bool {
        self.member_commands().is_none_or(FaultSpec::takes_down)
    }

    fn join_command(&self, node: &Node, members: &[NodeName]) -> Option<Command> {
        let mut view = Declared { is_joining: true, ..Declared::clone(&self.view(node)) };
        if let Some(built_in) = self.spec.speaker().and_then(|speaker| speaker.membership()) {
            let flags = built_in.join_flags(&self.reached(node, None).ok()?, members);
            let Commands::One(words) = &mut view.start else { return None };
            words.extend(flags.iter().filter_map(|flag| Template::text(flag).ok()));
        }
        self.command_of(&view, node)
    }

    async fn confirm_joined(&self, via: &Node, node: &Node) -> Result<(), String> {
        match self.member_commands().filter(|commands| !commands.seen.is_empty()) {
            Some(commands) => {
                self.expect_member(commands, via, node, true).await.map_err(|why| self.redact(why))
            }
            None => Ok(()),
        }
    }
}
