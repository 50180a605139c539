//! Rewrites a resolved project so that each node runs in the network of a holder. Pure.
//!
//! Link proxies and partitions must be in place before a service opens its first connection, also after a restart. A
//! container's own network exists only while it runs, so a holder takes over the service's names, addresses and ports.

use super::resolved::add_alias;
use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The keys that Docker allows only for the container that owns a network.
const NETWORK_KEYS: [&str; 11] = [
    "dns",
    "dns_opt",
    "dns_search",
    "domainname",
    "expose",
    "external_links",
    "extra_hosts",
    "hostname",
    "mac_address",
    "networks",
    "ports",
];

/// One container of a service that is a node.
pub(super) struct Replica {
    pub(super) of: String,
    /// From 1.
    pub(super) number: u32,
    /// The name of its holder, as a service and as a container.
    pub(super) holder: String,
}

impl Replica {
    /// Its service in the rewritten project. Replicas cannot share one, since their holders differ.
    pub(super) fn service(&self) -> String {
        if self.number == 1 { self.of.clone() } else { format!("{}-replica-{}", self.of, self.number) }
    }
}

/// A private project with a copy of the service `holder` for each replica.
pub(super) fn project(mut project: Value, replicas: &[Replica], holder: &Value) -> Result<Value> {
    let services = project["services"].as_object_mut().context("it has no services")?;
    replace_links(services)?;
    for service in services.values_mut() {
        for replica in replicas {
            if service["network_mode"] == format!("service:{}", replica.of) {
                service["network_mode"] = json!(format!("service:{}", replica.holder));
                start_after(service, &replica.of);
            }
            if let Some(condition) = service.get("depends_on").and_then(|all| all.get(&replica.of)).cloned() {
                service["depends_on"][replica.service()] = condition;
            }
        }
    }
    let originals = services.clone();
    for replica in replicas {
        let original = originals.get(&replica.of).and_then(Value::as_object);
        let (service, holder) =
            split(original.with_context(|| format!("it has no service {}", replica.of))?, replica, holder);
        let replaced = services.insert(replica.service(), service);
        ensure!(
            replica.number == 1 || replaced.is_none(),
            "the name {} is needed for a replica",
            replica.service()
        );
        services.insert(replica.holder.clone(), holder);
    }
    Ok(project)
}

/// The services of one replica and of its holder.
fn split(original: &Map<String, Value>, replica: &Replica, holder: &Value) -> (Value, Value) {
    let (mut service, mut holder) = (original.clone(), holder.clone());
    for (key, value) in NETWORK_KEYS.into_iter().filter_map(|key| service.remove_entry(key)) {
        holder[key] = value;
    }
    holder["container_name"] = json!(replica.holder);
    for name in original.get("container_name").and_then(Value::as_str).into_iter().chain([&*replica.of]) {
        add_alias(&mut holder, name);
    }
    service.remove("scale");
    if let Some(Value::Object(deploy)) = service.get_mut("deploy") {
        deploy.remove("replicas");
    }
    // Hooks run once for a service, before any of its replicas starts.
    let awaits_hooks = replica.number > 1 && service.remove("pre_start").is_some();
    let mut service = Value::Object(service);
    if awaits_hooks {
        start_after(&mut service, &replica.of);
    }
    service["network_mode"] = json!(format!("service:{}", replica.holder));
    (service, holder)
}

/// Turns each of the `links` into an alias and a dependency: a link needs a network at both of its ends.
fn replace_links(services: &mut Map<String, Value>) -> Result<()> {
    let mut aliases = BTreeMap::new();
    for service in services.values_mut() {
        let links = service.as_object_mut().and_then(|keys| keys.remove("links")).unwrap_or_default();
        for link in links.as_array().into_iter().flatten().filter_map(Value::as_str) {
            let (target, alias) = link.split_once(':').unwrap_or((link, link));
            start_after(service, target);
            aliases.entry(alias.to_owned()).or_insert_with(Vec::new).push(target.to_owned());
        }
    }
    for (alias, mut targets) in aliases {
        targets.extend(services.contains_key(&alias).then(|| alias.clone()));
        targets.dedup();
        ensure!(
            targets.len() == 1,
            "message points and restart policies need one meaning for each name, but with `links`, {alias} is {}",
            targets.join(" or ")
        );
        if let Some(target) = services.get_mut(&targets[0]).filter(|_| targets[0] != alias) {
            add_alias(target, &alias);
        }
    }
    Ok(())
}

fn start_after(service: &mut Value, other: &str) {
    let started = json!({"condition": "service_started"});
    match &mut service["depends_on"] {
        Value::Array(names) => names.extend((!names.contains(&json!(other))).then(|| json!(other))),
        conditions if conditions[other].is_null() => conditions[other] = started,
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(services: &str, replicas: &[(&str, u32)]) -> Result<Value> {
        let replica = |(of, number): &(&str, u32)| Replica {
            of: (*of).to_owned(),
            number: *number,
            holder: format!("{of}{number}-net"),
        };
        let replicas = Vec::from_iter(replicas.iter().map(replica));
        let resolved =
            super::super::resolved::parse(&format!("version: '3'\nservices: {{{services}}}"), &[])?;
        Ok(project(resolved, &replicas, &json!({}))?["services"].take())
    }

    #[test]
    fn a_holder_has_every_name_of_its_service_and_the_service_keeps_its_values() {
        let services = "db: {container_name: pg, ports: ['80:80'], networks: {back: {aliases: [sql]}}, \
                        environment: {KEY: 12e3, UNSET: null}}, tool: {links: ['db:database']}";
        let all = rewritten(services, &[("db", 1)]).unwrap();
        assert_eq!(all["db1-net"]["networks"], json!({"back": {"aliases": ["sql", "database", "pg", "db"]}}));
        assert_eq!(all["db1-net"]["ports"], json!(["80:80"]));
        let environment = json!({"KEY": "12e3", "UNSET": null});
        assert_eq!(
            all["db"],
            json!({"container_name": "pg", "environment": environment, "network_mode": "service:db1-net"})
        );
        assert_eq!(all["tool"], json!({"depends_on": {"db": {"condition": "service_started"}}}));
        assert!(
            rewritten("a: {links: ['b:db']}, b: {}, db: {}", &[])
                .unwrap_err()
                .to_string()
                .contains("db is b or db")
        );
    }

    #[test]
    fn replicas_share_a_name_and_an_image_and_are_all_awaited() {
        let services = "app: {image: a, scale: 2}, web: {depends_on: {app: {condition: service_healthy}}}";
        let all = rewritten(services, &[("app", 1), ("app", 2)]).unwrap();
        assert_eq!(all["app1-net"]["networks"], all["app2-net"]["networks"]);
        assert!(all["app"]["scale"].is_null() && all["app-replica-2"]["image"] == "a");
        assert_eq!(all["web"]["depends_on"]["app-replica-2"]["condition"], "service_healthy");
    }

    #[test]
    fn only_the_first_replica_runs_the_hooks_and_the_others_wait_for_it() {
        let all = rewritten("app: {pre_start: [{command: [migrate]}]}", &[("app", 1), ("app", 2)]).unwrap();
        assert_eq!(all["app"]["pre_start"], json!([{"command": ["migrate"]}]));
        assert!(all["app-replica-2"]["pre_start"].is_null());
        assert_eq!(all["app-replica-2"]["depends_on"], json!({"app": {"condition": "service_started"}}));
    }
}
