//! Asks a Redis server how near it is to `maxmemory`, and what it does there.

use super::{
    connection::{Connection, Reply},
    primary::{number, text},
};
use crate::systems::support::space::Space;

/// `INFO` is tried first, since hosted servers usually disable `CONFIG`.
pub(super) async fn space(connection: &mut Connection) -> Result<Option<Space>, String> {
    let info = match connection.ask(&["INFO"]).await? {
        Reply::Text(info) => info,
        _ => String::new(),
    };
    let field = |name: &str| info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let bytes = |name: &str| field(name)?.parse::<u64>().ok();
    let (limit, policy) = match bytes("maxmemory").zip(field("maxmemory_policy")) {
        Some((limit, policy)) => (limit, policy.to_owned()),
        None => match connection.ask(&["CONFIG", "GET", "maxmemory*"]).await? {
            Reply::List(all) if !all.is_empty() => {
                (number(&all, "maxmemory"), text(&all, "maxmemory-policy"))
            }
            _ => return Err("at `maxmemory` it may evict keys; allow the account to run INFO".to_owned()),
        },
    };
    // A replica leaves eviction to its primary.
    if limit == 0 || field("role") == Some("slave") {
        return Ok(None);
    }
    let used = match bytes("used_memory") {
        Some(used) => used.saturating_sub(bytes("mem_not_counted_for_evict").unwrap_or(0)),
        // A server that has a limit and hides its usage may be full.
        None => allocated(connection).await.unwrap_or(limit),
    };
    let has_no_expiring_keys =
        info.contains("# Keyspace") && info.split(",expires=").skip(1).all(|it| it.starts_with('0'));
    let keeps_keys = policy == "noeviction" || policy.starts_with("volatile-") && has_no_expiring_keys;
    Ok(Some(Space { setting: "maxmemory", limit, used, eviction: (!keeps_keys).then_some(policy) }))
}

async fn allocated(connection: &mut Connection) -> Option<u64> {
    let Reply::List(all) = connection.ask(&["MEMORY", "STATS"]).await.ok()? else { return None };
    all.chunks(2).find_map(|pair| match pair {
        [Reply::Text(name), Reply::Number(bytes)] if name == "total.allocated" => u64::try_from(*bytes).ok(),
        _ => None,
    })
}
