//! Gives the run networks of its own, and finds the services that it would need from outside them.

use super::{Choice, Rewrite};
use crate::docker::{
    compose::{
        command::SERVICE,
        mentions::words,
        resolved::{entries, entries_mut, extra_hosts, items, networks, remove, retain, settings, text},
        review::Remedy,
    },
    inspect::Container,
};
use ipnet::IpNet;
use serde_json::{Value, json};
use std::{collections::BTreeSet, net::IpAddr};

/// What containers call the machine that they run on.
const HOST_NAMES: [&str; 4] =
    [DOCKER_HOST, "gateway.docker.internal", "host.containers.internal", "172.17.0.1"];
const DOCKER_HOST: &str = "host.docker.internal";
/// Parts of the names of variables for a debugger that connects to the developer's editor.
const DEBUGGERS: [&str; 4] = ["XDEBUG", "PHP_IDE", "PYDEVD", "DEBUGGER"];
/// The options of a bridge that name no interface or address of the host.
const PRIVATE_OPTIONS: [&str; 3] = ["driver.mtu", "bridge.enable_icc", "bridge.enable_ip_masquerade"];

pub(super) fn rewrite(project: &mut Value, rewrite: &mut Rewrite<'_>) {
    outside_hosts(project, rewrite);
    let mut used =
        BTreeSet::from_iter(entries(&project["services"]).flat_map(|(_, service)| networks(service)));
    let mut all = remove(project, "networks");
    // Compose 1 creates the default network for a service with `network_mode` too.
    if used.insert("default".to_owned()) {
        remove(&mut all, "default");
    }
    for key in &used {
        let original = remove(&mut all, key);
        let mut network = original.clone();
        match rewrite.claim("networks", key, &mut network) {
            Some(Choice::Shared) => refuse_equal_names(key, &text(&original["name"]), rewrite),
            choice => {
                if choice.is_none() {
                    refuse_outside_services(key, &original, rewrite);
                }
                let is_outside = original["external"] == true
                    || !matches!(&*text(&remove(&mut network, "driver")), "" | "bridge");
                if is_outside {
                    rewrite.out.review.note(format!("the network {key} is replaced by one of the run's own"));
                }
                if let Some(options) = network.get_mut("driver_opts") {
                    retain(options, |option| PRIVATE_OPTIONS.iter().any(|end| option.ends_with(end)));
                }
                if is_outside || must_move(key, &network, rewrite) {
                    drop_addresses(project, key, &mut network);
                }
            }
        }
        project["networks"][key] = network;
    }
    fix_addresses(project, rewrite);
}

/// The names to which the project's own services answer.
fn own_names(project: &Value) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for (name, service) in entries(&project["services"]) {
        all.extend([name.clone(), text(&service["container_name"]), text(&service["hostname"])]);
        all.extend(entries(&service["networks"]).flat_map(|(_, it)| items(&it["aliases"])).map(text));
        all.extend(
            items(&service["links"]).filter_map(|link| Some(link.as_str()?.split_once(':')?.1.to_owned())),
        );
    }
    all.remove("");
    all
}

/// The names of a container in a network. It has none if it is not attached.
fn names_in<'a>(container: &'a Container, network: &str) -> Vec<&'a str> {
    let Some(endpoint) = container.network.networks.get(network) else { return vec![] };
    let aliases = endpoint.aliases.iter().map(String::as_str);
    [container.name(), container.label(SERVICE)]
        .into_iter()
        .chain(aliases)
        .filter(|name| !name.is_empty())
        .collect()
}

/// Two stacks that answer to one name in one network get each other's requests.
fn refuse_equal_names(key: &str, network: &str, rewrite: &mut Rewrite<'_>) {
    let own = own_names(rewrite.resolved);
    for container in rewrite.host.containers.iter().filter(|container| container.state.is_running) {
        if let Some(name) = names_in(container, network).into_iter().find(|name| own.contains(*name)) {
            let why = format!(
                "your container {} answers to `{name}` in this shared network, so the two stacks would get each \
                 other's requests. Stop it first.",
                container.name()
            );
            rewrite.out.review.refuse(key, Remedy::Other, why);
        }
    }
}

/// A network of the run's own lacks the services that only the user's network has.
fn refuse_outside_services(key: &str, network: &Value, rewrite: &mut Rewrite<'_>) {
    let (own, is_external) = (own_names(rewrite.resolved), network["external"] == true);
    let attached =
        rewrite.host.containers.iter().map(|container| names_in(container, &text(&network["name"])));
    let others =
        Vec::from_iter(attached.filter(|names| !names.iter().any(|name| own.contains(*name))).flatten());
    for (name, service) in entries(&rewrite.resolved["services"]) {
        let (joined, settings) = (networks(service), settings(service));
        if !is_external || !joined.iter().any(|it| it == key) {
            continue;
        }
        let known = settings.iter().flat_map(|it| words(it)).find(|word| others.contains(word));
        let unknown = || settings.iter().filter_map(|it| short_host(it)).find(|host| !own.contains(*host));
        let why = match (known.or_else(unknown), others.first()) {
            (Some(host), _) => format!("{name} uses `{host}`, which can exist only on this external network"),
            (None, Some(other)) if joined.len() == 1 => {
                format!("{name} is only on this external network, where it may need your container {other}")
            }
            _ => continue,
        };
        let entry = rewrite.name_of("networks", key);
        rewrite.out.review.refuse(&entry, Remedy::ShareOrEmpty, why);
    }
}

/// The host in `URL=redis://cache:6379` or `DB_HOST=db`, if it has no domain and so must be a container.
fn short_host(setting: &str) -> Option<&str> {
    let address = match (setting.split_once("://"), setting.split_once('=')) {
        (Some((_, rest)), _) => rest.rsplit('@').next()?,
        (None, Some((name, value))) if name.ends_with("HOST") && name != "VIRTUAL_HOST" => value,
        _ => return None,
    };
    let host = address.split([':', '/', '?', ',', ' ']).next()?;
    let is_name = host.starts_with(char::is_alphabetic)
        && host.chars().all(|c| c.is_alphanumeric() || "-_".contains(c));
    (is_name && !["localhost", "true", "false"].contains(&host)).then_some(host)
}

fn subnets(network: &Value) -> Vec<IpNet> {
    items(&network["ipam"]["config"]).filter_map(|pool| text(&pool["subnet"]).parse().ok()).collect()
}

fn overlaps(subnet: &IpNet, others: &[IpNet]) -> bool {
    others.iter().any(|other| other.contains(subnet) || subnet.contains(other))
}

fn is_of_debugger(setting: &str) -> bool {
    setting.split_once('=').is_some_and(|(name, _)| DEBUGGERS.iter().any(|it| name.contains(it)))
}

/// If a service names this machine only for its debugger, makes that name lead to the service itself. A use that is
/// hidden in a configuration file then reaches nothing of the user's either.
fn cut_off_debugger(name: &str, service: &mut Value, rewrite: &mut Rewrite<'_>) -> bool {
    let (of_debugger, others): (Vec<_>, Vec<_>) =
        settings(service).into_iter().partition(|it| is_of_debugger(it));
    let (mut hosts, names_host) = (extra_hosts(service), |setting: &String| setting.contains(DOCKER_HOST));
    let is_named = of_debugger.iter().any(names_host) || hosts.iter().any(|(host, _)| host == DOCKER_HOST);
    // With `network_mode`, a container cannot have `extra_hosts`.
    let is_possible = service.get("network_mode").is_none() && !others.iter().any(names_host);
    if of_debugger.is_empty() || !is_named || !is_possible || rewrite.says(Choice::Shared, DOCKER_HOST) {
        return false;
    }
    hosts.retain(|(host, _)| host != DOCKER_HOST);
    hosts.push((DOCKER_HOST.to_owned(), "127.0.0.1".to_owned()));
    service["extra_hosts"] = hosts.iter().map(|(host, to)| format!("{host}:{to}")).collect();
    rewrite.out.review.note(format!(
        "{name} cannot reach {DOCKER_HOST}, which only its debugger seems to need; `shared: [{DOCKER_HOST}]` allows that"
    ));
    true
}

/// Through the host, a service reaches the user's own servers and published ports.
fn outside_hosts(project: &mut Value, rewrite: &mut Rewrite<'_>) {
    let own =
        Vec::from_iter(entries(&rewrite.resolved["networks"]).flat_map(|(_, network)| subnets(network)));
    let is_inside =
        |to: IpAddr| to.is_loopback() || to.is_unspecified() || own.iter().any(|it| it.contains(&to));
    for (name, service) in entries_mut(project, "services") {
        let is_cut_off = cut_off_debugger(name, service, rewrite);
        for (host, to) in extra_hosts(service) {
            if !to.trim_matches(['[', ']']).parse().is_ok_and(is_inside) {
                rewrite.require_consent(
                    &host,
                    format!("the `extra_hosts` of {name} lead out of the project, to {to}"),
                );
            }
        }
        let is_host = |word: &&str| HOST_NAMES.contains(word) || rewrite.host.addresses.contains(*word);
        // Such variables list names that the service accepts or exempts, and are no destinations.
        let is_list = |name: &str| {
            ["ALLOWED", "CORS", "NO_PROXY", "TRUSTED"].iter().any(|it| name.to_uppercase().contains(it))
        };
        let mut settings = settings(service);
        settings.retain(|it| !it.split_once('=').is_some_and(|(name, _)| is_list(name)));
        for setting in settings.iter_mut().filter(|it| is_cut_off && is_of_debugger(it)) {
            *setting = setting.replace(DOCKER_HOST, "");
        }
        for host in Vec::from_iter(settings.iter().flat_map(|it| words(it)).filter(is_host)) {
            rewrite.require_consent(host, format!("{name} uses it to reach servers on your machine"));
        }
    }
}

/// Whether the subnet that the file gives a network is in use. That is refused if the services know addresses in it.
fn must_move(key: &str, network: &Value, rewrite: &mut Rewrite<'_>) -> bool {
    let (subnets, review) = (subnets(network), &mut rewrite.out.review);
    let is_in_subnet =
        |word: &str| word.parse().is_ok_and(|it: IpAddr| subnets.iter().any(|subnet| subnet.contains(&it)));
    let mut texts = entries(&rewrite.resolved["services"]).flat_map(|(_, service)| {
        settings(service)
            .into_iter()
            .chain(["extra_hosts", "dns", "healthcheck"].map(|key| service[key].to_string()))
    });
    let is_needed = texts.any(|text| words(&text).any(is_in_subnet))
        || rewrite.host.mentions.names.iter().any(|it| is_in_subnet(it));
    review.is_exclusive |= is_needed;
    let Some(taken) = subnets.iter().find(|subnet| overlaps(subnet, &rewrite.host.subnets)) else {
        return false;
    };
    if is_needed {
        let why = format!(
            "addresses in its subnet {taken} are written out in the project or the test, and another network has that \
             subnet. Use service names, or remove your own stack with `docker compose down`."
        );
        review.refuse(key, Remedy::Other, why);
    }
    review.note(format!("the network {key} gets other addresses, since {taken} is in use"));
    true
}

fn drop_addresses(project: &mut Value, key: &str, network: &mut Value) {
    retain(network, |key| !matches!(key, "ipam" | "enable_ipv6"));
    for (_, service) in entries_mut(project, "services") {
        for (_, endpoint) in entries_mut(service, "networks").filter(|(joined, _)| *joined == key) {
            retain(endpoint, |key| !matches!(key, "ipv4_address" | "ipv6_address"));
        }
    }
}

/// Gives nodes fixed addresses where the file has none, since containers that restart together may swap theirs.
fn fix_addresses(project: &mut Value, rewrite: &Rewrite<'_>) {
    let mut taken = rewrite.host.subnets.clone();
    taken.extend(entries(&project["networks"]).flat_map(|(_, network)| subnets(network)));
    // Runs that start together begin their search in different places.
    let first = rewrite.request.run.bytes().fold(0u8, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte));
    let prefixes = (0..=u8::MAX).map(|offset| format!("10.216.{}", first.wrapping_add(offset)));
    let mut free =
        prefixes.filter(|prefix| format!("{prefix}.0/24").parse().is_ok_and(|it| !overlaps(&it, &taken)));
    for (key, network) in entries(&project["networks"].clone()) {
        let joins = |(_, name): &(usize, &String)| networks(&project["services"][name]).contains(key);
        let members = Vec::from_iter(rewrite.request.fixed.iter().enumerate().filter(joins));
        let is_bridge = network["external"] != true && network["driver"].is_null();
        if members.is_empty() || !is_bridge || !subnets(network).is_empty() {
            continue;
        }
        let Some(prefix) = free.next() else { return };
        project["networks"][key]["ipam"] = json!({"config": [{"subnet": format!("{prefix}.0/24")}]});
        for (at, name) in members {
            // The engine counts up from 2 for the other containers.
            project["services"][name]["networks"][key]["ipv4_address"] =
                json!(format!("{prefix}.{}", 129 + at));
        }
    }
}
