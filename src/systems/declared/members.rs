//! Changes the members of a built-in system.

use super::{Commands, Declared, DeclaredAdapter, Template};
use crate::{
    adapter::{Membership, Node},
    scenario::Test,
};
use async_trait::async_trait;
use nemesis::{Capability, NodeName};
use std::process::Command;

impl Declared {
    /// Under membership changes, ignores what the system is known to log when a node is removed.
    pub(super) fn ignore_removal_noise(&self, test: &mut Test) {
        if let Some(noise) = self.speaker().and_then(|speaker| speaker.membership()?.removal_noise())
            && test.plan().is_ok_and(|plan| plan.needs().contains(&Capability::Members))
            && !test.logs.ignore.iter().any(|known| known == noise)
        {
            test.logs.ignore.push(noise.to_owned());
        }
    }
}

impl DeclaredAdapter {
    /// Only the built-in start command is known to take the flags for joining.
    pub(super) fn changes_members(&self) -> bool {
        self.spec.speaker().is_some_and(|speaker| speaker.membership().is_some())
            && self.access().is_ok_and(|access| access.managed)
    }
}

#[async_trait]
impl Membership for DeclaredAdapter {
    async fn set_member(&self, via: &Node, node: &Node, member: bool) -> Result<(), String> {
        let members = self.spec.speaker().and_then(|it| it.membership()).ok_or("its members are fixed")?;
        members.set_member(&self.reached(via, None)?, node, member).await.map_err(|why| self.redact(why))
    }

    fn rejoins_empty(&self) -> bool {
        true
    }

    fn join_command(&self, node: &Node, members: &[NodeName]) -> Option<Command> {
        let flags = self.spec.speaker()?.membership()?.join_flags(&self.reached(node, None).ok()?, members);
        let mut view = Declared::clone(&self.view(node));
        let Commands::One(words) = &mut view.start else { return None };
        words.extend(flags.iter().filter_map(|flag| Template::text(flag).ok()));
        self.command_of(&view, node)
    }
}
