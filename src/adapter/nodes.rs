//! An [`Adapter`] as a [`hosts::System`].

use super::{Adapter, Claim, Membership, Node};
use async_trait::async_trait;
use hosts::{
    System,
    capabilities::{Capabilities, Initialization, Promotion, Reconfiguration, Settings},
};
use std::{process::Command, sync::Arc, time::Duration};

/// An adapter as the hosts of its nodes see it.
pub struct Nodes(pub Arc<dyn Adapter>);

#[async_trait]
impl System for Nodes {
    fn name(&self) -> &str {
        self.0.name()
    }
    fn ports(&self) -> &[&'static str] {
        self.0.ports()
    }
    fn usual_ports(&self) -> &[(&'static str, u16)] {
        self.0.usual_ports()
    }
    fn heeds_peers(&self) -> bool {
        self.0.heeds_peers()
    }
    fn command(&self, node: &Node) -> Option<Command> {
        self.0.command(node)
    }
    fn environment(&self, node: &Node) -> Result<Vec<(String, String)>, String> {
        self.0.environment(node)
    }
    fn probe_time(&self) -> Duration {
        self.0.probe_time()
    }
    fn only_connects(&self, node: &Node) -> bool {
        self.0.only_connects(node)
    }
    async fn ready(&self, node: &Node) -> Result<(), String> {
        self.0.ready(node).await
    }
    async fn leader_claim(&self, node: &Node) -> Option<Claim> {
        self.0.leader_claim(node).await
    }
    fn membership(&self) -> Option<&dyn Membership> {
        self.0.membership()
    }

    /// Released adapters implement the older methods of [`Adapter`], so those are what is called.
    fn capabilities(&self) -> Capabilities<'_> {
        let mut all = self.0.capabilities();
        all.promotion = self.0.promotes().then_some(self);
        all.initialization = self.0.initializes().then_some(self);
        all.reconfiguration = Some(self);
        all
    }
}

#[async_trait]
impl Promotion for Nodes {
    async fn promote(&self, node: &Node) -> Result<(), String> {
        self.0.promote(node).await
    }
}

#[async_trait]
impl Initialization for Nodes {
    async fn init(&self, nodes: &[Node], limit: Duration) -> Result<(), String> {
        self.0.init(nodes, limit).await
    }
}

#[async_trait]
impl Reconfiguration for Nodes {
    async fn reconfigure(&self, node: &Node, settings: Settings) -> Result<String, String> {
        self.0.reconfigure(node, &settings.into_iter().collect()).await
    }
}
