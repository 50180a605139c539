//! Tells whether a container passes its healthcheck.

use super::{
    engine::docker_output,
    inspect::{self, Container},
};
use crate::{Unready, secrets};
use std::time::Duration;

/// The engine's default for both `interval` and `timeout`.
const DEFAULT_TIME: Duration = Duration::from_secs(30);
const DEFAULT_RETRIES: u32 = 3;

/// Why a running container is not healthy. `None` also if it has no check.
///
/// The engine checks only once per `interval`, which would delay every start. So unless the engine has seen a
/// success, the check is run here.
pub(super) async fn failure(container: &Container) -> Option<Unready> {
    let (check, health) = (&container.config.healthcheck, &container.state.health.status);
    if container.state.status != "running" || health == "healthy" {
        return None;
    }
    let (form, words) = check.test.split_first()?;
    let shell = match form.as_str() {
        "CMD" => vec![],
        "CMD-SHELL" => shell(container).await,
        _ => return None,
    };
    let mut command = vec!["exec", &container.id];
    command.extend(shell.iter().chain(words).map(String::as_str));
    let time = |ns| if ns == 0 { DEFAULT_TIME } else { Duration::from_nanos(ns) };
    // The command may contain a password, so no message quotes it.
    let why = match docker_output(&command, Some(time(check.timeout) + Duration::from_secs(1))).await {
        Ok(output) if output.status.success() => return None,
        Ok(output) => {
            let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            let printed = secrets::mask_output(&printed);
            let last = printed.trim().lines().last().map(|line| format!(": {line:.200}"));
            format!("its healthcheck fails{}", last.unwrap_or_default())
        }
        Err(_) => "its healthcheck times out".to_owned(),
    };
    let retries = if check.retries == 0 { DEFAULT_RETRIES } else { check.retries };
    let attempts = (time(check.interval) + time(check.timeout)).saturating_mul(retries);
    let allowance = Duration::from_nanos(check.start_period).saturating_add(attempts);
    Some(Unready { why, allowance: if health == "starting" { allowance } else { Duration::ZERO } })
}

/// The `SHELL` of a container's image, which not every engine copies to the container.
async fn shell(container: &Container) -> Vec<String> {
    let image: inspect::Object = inspect::one("image", &container.image).await.unwrap_or_default();
    if image.config.shell.is_empty() {
        ["/bin/sh", "-c"].map(str::to_owned).into()
    } else {
        image.config.shell
    }
}
