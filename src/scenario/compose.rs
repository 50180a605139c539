//! Checks the services that a test names against its Compose file.

use super::Test;
use crate::diagnostic::did_you_mean;
use hosts::docker::services::{self, Service};
use std::path::Path;

/// The service of this name among those of `file`, if it can be a node.
pub(crate) fn node<'a>(all: &'a [Service], name: &str, file: &Path) -> Result<&'a Service, String> {
    let Some(service) = all.iter().find(|service| service.name == name) else {
        let names: Vec<&str> = all.iter().map(|service| service.name.as_str()).collect();
        let hint = did_you_mean(name, &names);
        return Err(format!(
            "`{name}` is not a service of {}{hint} (available: {})",
            file.display(),
            names.join(", ")
        ));
    };
    service
        .obstacle
        .as_ref()
        .map_or(Ok(service), |why| Err(format!("the service `{name}` cannot be a node: {why}")))
}

/// What is wrong with `cluster.compose` or `cluster.services`. This runs Compose.
pub(crate) fn mistake(test: &Test) -> Option<String> {
    let file = test.cluster.compose.as_ref()?;
    let check = |all: Vec<Service>| {
        test.cluster.services.iter().try_for_each(|name| node(&all, name, file).map(drop))
    };
    services::list(file).and_then(check).err()
}
