//! How a Compose service wants to be stopped and restarted. Pure.

use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::time::Duration;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RestartPolicy {
    Never,
    Always,
    /// After an exit code other than 0, and at most this many times.
    OnFailure(u32),
}

impl RestartPolicy {
    pub(super) fn applies(self, code: i32, restarts: u32) -> bool {
        match self {
            RestartPolicy::Never => false,
            RestartPolicy::Always => true,
            RestartPolicy::OnFailure(most) => code != 0 && restarts < most,
        }
    }
}

/// The pause before a restart, after this many short lives in a row. It doubles as the engine's does, but only up to
/// 1.6 s, so that a node is back soon after a fault is healed.
pub(super) fn backoff(short_lives: u32) -> Duration {
    Duration::from_millis(100 << short_lives.min(4))
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Lifecycle {
    pub(super) restart: RestartPolicy,
    /// The time between the stop signal and SIGKILL.
    pub(super) grace: Duration,
    /// For each hook: the options of `docker exec`, and the command.
    pub(super) pre_stop: Vec<(Vec<String>, Vec<String>)>,
    /// Whether its healthcheck is meant for another service.
    pub(super) ignores_health: bool,
}

impl Lifecycle {
    /// Reads a service of a resolved project.
    pub(super) fn of(service: &Value) -> Result<Lifecycle> {
        let grace = service["stop_grace_period"].as_str().unwrap_or("10s");
        Ok(Lifecycle {
            restart: restart_policy(service)?,
            grace: humantime::parse_duration(grace)
                .with_context(|| format!("`stop_grace_period: {grace}`"))?,
            pre_stop: service["pre_stop"].as_array().into_iter().flatten().map(hook).collect(),
            ignores_health: false,
        })
    }
}

fn restart_policy(service: &Value) -> Result<RestartPolicy> {
    let (deployed, plain) =
        (&service["deploy"]["restart_policy"], service["restart"].as_str().unwrap_or("no"));
    let (condition, most) = match (deployed.is_object(), plain.split_once(':')) {
        (true, _) => {
            (deployed["condition"].as_str().unwrap_or("any"), deployed["max_attempts"].as_u64().unwrap_or(0))
        }
        (false, Some((condition, most))) => {
            (condition, most.parse().with_context(|| format!("`restart: {plain}`"))?)
        }
        (false, None) => (plain, 0),
    };
    Ok(match condition {
        "" | "no" | "none" => RestartPolicy::Never,
        "always" | "unless-stopped" | "any" => RestartPolicy::Always,
        "on-failure" => {
            RestartPolicy::OnFailure(most.try_into().ok().filter(|most| *most > 0).unwrap_or(u32::MAX))
        }
        other => bail!("`{other}` is not a restart policy"),
    })
}

fn hook(hook: &Value) -> (Vec<String>, Vec<String>) {
    let text = |value: &Value| value.as_str().map(|text| text.replace("$$", "$"));
    let mut options = Vec::from_iter((hook["privileged"] == true).then(|| "--privileged".to_owned()));
    options.extend(text(&hook["user"]).map(|user| format!("--user={user}")));
    options.extend(text(&hook["working_dir"]).map(|directory| format!("--workdir={directory}")));
    for (name, value) in hook["environment"].as_object().into_iter().flatten() {
        options.extend(text(value).map(|value| format!("--env={name}={value}")));
    }
    (options, hook["command"].as_array().into_iter().flatten().filter_map(text).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(keys: &str) -> Lifecycle {
        Lifecycle::of(&serde_yaml::from_str(&format!("{{{keys}}}")).unwrap()).unwrap()
    }

    #[test]
    fn a_policy_decides_by_the_exit_code_and_the_earlier_restarts() {
        for (keys, expected) in [
            ("", [false, false, false]),
            ("restart: unless-stopped", [true, true, true]),
            ("restart: on-failure", [false, true, true]),
            ("restart: 'on-failure:2'", [false, true, false]),
            (
                "restart: always, deploy: {restart_policy: {condition: on-failure, max_attempts: 2}}",
                [false, true, false],
            ),
        ] {
            let applies =
                [(0, 0), (1, 1), (1, 2)].map(|(code, restarts)| of(keys).restart.applies(code, restarts));
            assert_eq!(applies, expected, "{keys}");
        }
    }

    #[test]
    fn the_grace_period_is_that_of_compose() {
        let all = ["", "stop_grace_period: 1m30s", "stop_grace_period: 1.5s"];
        assert_eq!(all.map(|keys| of(keys).grace.as_millis()), [10_000, 90_000, 1500]);
    }
}
