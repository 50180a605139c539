//! A plain [`Adapter`] as a [`System`] without settings.

use crate::{
    adapter::{Adapter, Session},
    scenario::system::{RunContext, System},
};
use async_trait::async_trait;
use std::sync::Arc;
use workloads::Client;

pub(crate) struct Adapted(pub(crate) Arc<dyn Adapter>);

impl System for Adapted {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
        self.0.clone()
    }
}

/// A system that is known by name only, as in a run that another program stored. It supports nothing.
pub(super) struct Unregistered(pub(super) String);

#[async_trait]
impl Adapter for Unregistered {
    fn name(&self) -> &str {
        &self.0
    }

    fn operations(&self) -> &[&str] {
        &[]
    }

    async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
        Err(format!("there is no system `{}`", self.0))
    }
}
