//! Changes the members of a built-in system.

use super::{Commands, Declared, DeclaredAdapter, Template};
use crate::adapter::{Adapter, Membership, Node};
use async_trait::async_trait;
use std::{process::Command, sync::Arc};

impl DeclaredAdapter {
    /// Only the built-in start command is known to take the flag.
    pub(super) fn join_flag(&self) -> Option<&'static str> {
        self.spec.speaker()?.join_flag().filter(|_| self.access().is_ok_and(|access| access.managed))
    }
}

#[async_trait]
impl Membership for DeclaredAdapter {
    async fn set_member(&self, via: &Node, node: &Node, member: bool) -> Result<(), String> {
        let speaker = self.spec.speaker().ok_or("it has no built-in client")?;
        speaker.set_member(&self.reached(via, None)?, node, member).await.map_err(|why| self.redact(why))
    }

    fn rejoins_empty(&self) -> bool {
        true
    }

    fn join_command(&self, node: &Node) -> Option<Command> {
        let (mut view, flag) = (Declared::clone(&self.view(node)), Template::text(self.join_flag()?).ok()?);
        if let Commands::One(words) = &mut view.start
            && !words.contains(&flag)
        {
            words.push(flag);
        }
        self.views.lock().insert(node.name.clone(), Arc::new(view));
        self.command(node)
    }
}
