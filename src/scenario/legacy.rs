//! Test files without a `system` section, which have the bundled cluster's settings under `cluster`.

use serde_yaml::{Mapping, Value};

pub(crate) const MOVED: [&str; 9] =
    ["adapter", "protocol", "fsync", "bug", "heartbeat", "lease", "election", "snapshot-every", "keep"];

/// What became of `cluster.stand-ins` and `run --stand-ins`. Both only permitted a substitute, so a
/// plan that needs none runs as it did.
pub(crate) const STAND_INS: &str = "the user-space substitute for netem was removed; a plan that needs netem \
    is refused on a kernel without it: use `--on process` or `--on sim` there";

/// Moves the old keys to `system`. Returns a one-line notice if there were any.
pub(super) fn migrate(root: &mut Mapping) -> Result<Option<String>, String> {
    let Some(cluster) = root.get_mut("cluster").and_then(Value::as_mapping_mut) else { return Ok(None) };
    let mut notices = Vec::new();
    match cluster.shift_remove("stand-ins") {
        None | Some(Value::Bool(false)) => {}
        Some(Value::Bool(true)) => notices.push(format!("`cluster.stand-ins`: {STAND_INS}")),
        Some(_) => return Err("`stand-ins` must be true or false".to_owned()),
    }
    let old: Vec<_> = MOVED.into_iter().filter_map(|key| Some((key, cluster.shift_remove(key)?))).collect();
    if !old.is_empty() {
        let keys: Vec<String> = old.iter().map(|(key, _)| format!("cluster.{key}")).collect();
        notices
            .push(format!("old keys read as settings of `system` (docs/upgrading.md): {}", keys.join(", ")));
    }
    for (key, value) in old {
        let (new, value) = match (key, value.as_str()) {
            ("adapter", Some("paxos-kv-grpc")) => ("interface", "grpc".into()),
            ("adapter", Some("paxos-kv-http")) => ("interface", "http".into()),
            ("adapter", _) => return Err("`adapter` must be paxos-kv-grpc or paxos-kv-http".to_owned()),
            _ => (key, value),
        };
        let system = root.entry("system".into()).or_insert(Mapping::new().into());
        let system = system.as_mapping_mut().ok_or("`system` must be a mapping")?;
        if system.insert(new.into(), value.clone()).is_some_and(|other| other != value) {
            return Err(format!("`{key}` under `cluster` contradicts `system.{new}`; keep only the latter"));
        }
    }
    Ok((!notices.is_empty()).then(|| notices.join("; ")))
}
