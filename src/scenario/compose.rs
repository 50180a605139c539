//! Checks the services that a test names against its Compose file.

use super::Test;
use crate::diagnostic::did_you_mean;
use hosts::docker::{
    compose::{self, Options, Review},
    services::{self, Service},
};
use parking_lot::Mutex;
use std::path::{Path, PathBuf};

fn find<'a>(all: &'a [Service], name: &str, file: &Path) -> Result<&'a Service, String> {
    let Some(service) = all.iter().find(|service| service.name == name) else {
        let names: Vec<&str> = all.iter().map(|service| service.name.as_str()).collect();
        let hint = did_you_mean(name, &names);
        return Err(format!(
            "`{name}` is not a service of {}{hint} (available: {})",
            file.display(),
            names.join(", ")
        ));
    };
    Ok(service)
}

/// The service of this name among those of `file`, if it can be a node.
pub(crate) fn node<'a>(all: &'a [Service], name: &str, file: &Path) -> Result<&'a Service, String> {
    let service = find(all, name, file)?;
    service
        .obstacle
        .as_ref()
        .map_or(Ok(service), |why| Err(format!("the service `{name}` cannot be a node: {why}")))
}

/// What is wrong with the services that a test names, or would be shared without its consent. This runs Compose.
pub(crate) fn mistake(test: &Test) -> Option<String> {
    let file = test.cluster.compose.as_ref()?;
    let check = |all: Vec<Service>| {
        for name in &test.cluster.set_up {
            let service = find(&all, name, file)?;
            if let Some(why) = service.obstacle.as_ref().filter(|_| !service.is_started) {
                return Err(format!("the service `{name}` of `cluster.set-up` would not run: {why}"));
            } else if test.cluster.services.contains(name)
                || test.roles().iter().any(|role| role.name == *name)
            {
                return Err(format!(
                    "the service `{name}` is in `cluster.set-up`, so it cannot be a node too"
                ));
            }
        }
        test.cluster.services.iter().try_for_each(|name| node(&all, name, file).map(drop))?;
        review(test)?.accepted().map_err(|why| hosts::secrets::mask_message(&why.to_string()).into_owned())
    };
    services::list(file).and_then(check).err()
}

/// What a run would make of the test's project. An acceptance is remembered, since each run checks again as it starts.
pub(crate) fn review(test: &Test) -> Result<Review, String> {
    static ACCEPTED: Mutex<Vec<((PathBuf, Options), Review)>> = Mutex::new(Vec::new());
    let Some(file) = &test.cluster.compose else { return Ok(Review::default()) };
    let (asked, mut accepted) = ((file.clone(), options(test)), ACCEPTED.lock());
    if let Some((_, review)) = accepted.iter().find(|(known, _)| *known == asked) {
        return Ok(review.clone());
    }
    let review = compose::review(file, &asked.1)?;
    accepted.extend(review.obstacles.is_empty().then(|| (asked, review.clone())));
    Ok(review)
}

pub(crate) fn options(test: &Test) -> Options {
    let mut options = Options::default();
    (options.set_up, options.set_up_limit) = (test.cluster.set_up.clone(), test.bounds.set_up.0);
    (options.tribunal_image, options.relay) = (test.cluster.tribunal_image.clone(), test.cluster.relay);
    (options.shared, options.empty) = (test.cluster.shared.clone(), test.cluster.empty.clone());
    (options.drops_host_ports, options.copy_mb) =
        (test.cluster.host_ports == Some(false), test.bounds.copy_mb);
    if test.cluster.compose.is_some() {
        options.commands = test.system.definition().local_commands(test);
        options.commands.extend(test.check_command().map(<[String]>::to_vec));
    }
    options
}
