//! Presents each `pre_start` hook as a service, so that the rules for services apply to it. Pure.
//!
//! Such a hook is a container of its own. Compose gives it the attributes of its service whenever it loads a project, so
//! a hook keeps only what it adds, and inherits the rest from the service as the run has rewritten it. `post_start` and
//! `pre_stop` hooks run in the container of their service.

use super::resolved::{entries, items, items_mut, networks, remove, retain};
use serde_json::{Value, json};

/// The keys of a hook that are not merged with those of its service, or not by every version of Compose.
const NOT_MERGED: [&str; 6] = ["command", "entrypoint", "privileged", "user", "volumes", "working_dir"];

/// The keys that any service of a run may get. A hook inherits them, and Compose before 5.6 does not allow them there.
const INHERITED: [&str; 5] = ["labels", "logging", "network_mode", "networks", "pull_policy"];

/// No service can have this name, because of the brackets.
fn name(service: &str, index: usize) -> String {
    format!("{service}.pre_start[{index}]")
}

/// Removes from the hooks of a service what `compose config` has copied into them.
pub(super) fn remove_inherited(service: &mut Value) {
    let parent = service.clone();
    for hook in items_mut(service, "pre_start").filter_map(Value::as_object_mut) {
        hook.retain(|key, own| {
            let inherited = &parent[key];
            match own {
                _ if NOT_MERGED.contains(&key.as_str()) => true,
                Value::Object(own) => {
                    own.retain(|key, value| inherited.get(key) != Some(value));
                    !own.is_empty()
                }
                Value::Array(own) => {
                    own.retain(|value| items(inherited).all(|other| other != value));
                    !own.is_empty()
                }
                _ => own != inherited,
            }
        });
    }
}

/// The project with a service in place of each hook.
pub(super) fn as_services(project: &Value) -> Value {
    let mut all = project.clone();
    for (parent, service) in entries(&project["services"]) {
        let hooks = remove(&mut all["services"][parent], "pre_start");
        for (index, hook) in items(&hooks).enumerate() {
            let mut hook = hook.clone();
            // The rules for networks must know which ones the hook joins.
            if hook.get("network_mode").is_none() {
                if service.get("network_mode").is_some() {
                    hook["network_mode"] = json!(format!("service:{parent}"));
                }
                for network in networks(service) {
                    hook["networks"][&network] = hook["networks"][&network].clone();
                }
            }
            all["services"][name(parent, index)] = hook;
        }
    }
    all
}

/// Reverses [`as_services`] in a project that was derived from `original`.
pub(super) fn restore(project: &mut Value, original: &Value) {
    for (parent, service) in entries(&original["services"]) {
        for (index, written) in items(&service["pre_start"]).enumerate() {
            let mut hook = remove(&mut project["services"], &name(parent, index));
            retain(&mut hook, |key| !INHERITED.contains(&key) || written.get(key).is_some());
            match &mut project["services"][parent]["pre_start"] {
                Value::Array(hooks) => hooks.push(hook),
                none => *none = json!([hook]),
            }
        }
    }
}
