//! The links between pods: a firewall if the plan needs one, and the clients' route.

use super::{bypass::Bypasses, route::Route};
use crate::{
    Blueprint, Part,
    firewall::{Firewall, LinkEnd, Options, shaping},
    network::Network,
};
use async_trait::async_trait;
use nemesis::{Capability, Link, LinkShape, LinkStats, Probe};
use sorted::{Map, Set};
use std::{net::Ipv4Addr, sync::Arc};

pub(super) struct Links {
    pub(super) firewall: Option<Arc<Firewall>>,
    route: Route,
    bypasses: Bypasses,
}

impl Links {
    /// Without `ends`, no link can be changed.
    pub(super) async fn open(
        around: &Blueprint,
        ends: Option<Vec<LinkEnd>>,
        route: Route,
    ) -> Result<Links, String> {
        let Some(ends) = ends else {
            return Ok(Links { firewall: None, route, bypasses: Bypasses::default() });
        };
        let options =
            Options { sources: Some(&route.sources), needs: Some(&around.needs), ..Options::default() };
        let firewall = Firewall::open_for(&around.run, ends, around.client_ports(), options).await?;
        Ok(Links { firewall: Some(Arc::new(firewall)), route, bypasses: Bypasses::default() })
    }
}

#[async_trait]
impl Part for Links {
    fn supports(&self, capability: Capability) -> Option<Result<(), String>> {
        self.firewall.as_ref()?.supports(capability)
    }

    async fn tear_down(&self) -> Vec<String> {
        Vec::from_iter(
            self.route.is_broken().then(|| "the stream to the relay pod broke during the run".to_owned()),
        )
    }
}

#[async_trait]
impl Network for Links {
    async fn shape(&self, links: &Map<Link, LinkShape>) -> Result<(), String> {
        let firewall = self.firewall.as_ref().ok_or("the pods were not prepared for network faults")?;
        self.bypasses.end(firewall, links.keys().collect()).await;
        firewall.shape(links).await?;
        let shaped = links.iter().filter(|(_, shape)| shaping::part(**shape) != LinkShape::default());
        self.bypasses.begin(firewall, shaped.map(|(link, _)| link).collect()).await;
        Ok(())
    }

    fn warnings(&self) -> Vec<String> {
        Vec::from_iter(self.bypasses.warning())
    }

    fn client_addresses(&self) -> Set<Ipv4Addr> {
        self.route.sources.iter().copied().collect()
    }

    async fn stats(&self, link: &Link) -> LinkStats {
        match &self.firewall {
            Some(firewall) => firewall.stats(link).await,
            None => LinkStats::default(),
        }
    }

    async fn probe(&self, link: &Link, packets: u32) -> Option<Probe> {
        self.firewall.as_ref()?.probe(link, packets).await
    }
}
