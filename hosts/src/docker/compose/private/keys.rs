//! Classifies the keys of the Compose specification, and applies the rules that need only one key.

use super::{Choice, Rewrite};
use crate::docker::compose::resolved::{add, entries, entries_mut, items, items_mut, remove, retain, text};
use serde_json::{Value, json};

/// The keys of one kind of mapping. Any other is shared.
struct Keys {
    /// They affect only the run's own containers, or only read.
    private: &'static str,
    /// A rule looks at the value, and rewrites or refuses it.
    rewritten: &'static str,
    /// The run does not need them.
    dropped: &'static str,
}

const PROJECT: Keys = Keys {
    private: "configs models secrets version",
    rewritten: "networks services volumes",
    dropped: "name",
};

const SERVICE: Keys = Keys {
    private: "annotations attach blkio_config cap_drop command configs cpu_count cpu_percent cpu_period cpu_quota \
              cpu_rt_period cpu_rt_runtime cpu_shares cpus cpuset depends_on deploy dns dns_opt dns_search domainname \
              entrypoint env_file environment expose gpus group_add healthcheck hostname init isolation links mac_address \
              mem_limit mem_reservation mem_swappiness memswap_limit oom_kill_disable oom_score_adj per_replica pids_limit \
              platform read_only restart runtime scale secrets security_opt shm_size stdin_open stop_grace_period stop_signal \
              storage_opt sysctls tmpfs tty ulimits user userns_mode working_dir",
    rewritten: "build cap_add cgroup container_name devices external_links extra_hosts image ipc labels logging \
                network_mode networks pid ports post_start pre_stop pull_policy uts volumes volumes_from",
    dropped: "cgroup_parent develop label_file profiles pull_refresh_after",
};

const BUILD: Keys = Keys {
    private: "cache_from context extra_hosts isolation network no_cache no_cache_filter platforms provenance sbom secrets \
              shm_size ssh target ulimits",
    rewritten: "additional_contexts args dockerfile dockerfile_inline labels",
    dropped: "cache_to pull tags",
};

const NETWORK: Keys = Keys {
    private: "attachable enable_ipv4 enable_ipv6 internal",
    rewritten: "driver driver_opts external ipam labels name",
    dropped: "",
};

const VOLUME: Keys = Keys { private: "", rewritten: "driver driver_opts external labels name", dropped: "" };

/// The capabilities whose effects stay within a container's namespaces.
const CONTAINED_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID IPC_LOCK IPC_OWNER KILL \
    LEASE MKNOD NET_ADMIN NET_BIND_SERVICE NET_BROADCAST NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT SYS_NICE \
    SYS_PTRACE SYS_RESOURCE";

/// Whether the users of a device have no state in common.
pub(super) fn is_stateless_device(path: &str) -> bool {
    path.strip_prefix("/dev/").is_some_and(|name| has("full fuse kvm net/tun null random urandom zero", name))
}

fn has(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|known| known == word)
}

fn why_shared(key: &str) -> &'static str {
    match key {
        "privileged" | "entitlements" | "device_cgroup_rules" => {
            "it gives access to the host's devices and kernel"
        }
        "use_api_socket" => "it gives control of your Docker engine",
        "provider" | "models" | "credential_spec" | "volume_driver" => {
            "it uses a service outside the project"
        }
        _ => "Tribunal does not know this key, so it may reach beyond the run",
    }
}

pub(super) fn rewrite(project: &mut Value, rewrite: &mut Rewrite<'_>) {
    classify(project, "", &PROJECT, rewrite);
    for (section, keys) in [("networks", &NETWORK), ("volumes", &VOLUME)] {
        entries_mut(project, section).for_each(|(name, it)| classify(it, &format!("{name}."), keys, rewrite));
    }
    for (name, service) in entries_mut(project, "services") {
        classify(service, &format!("{name}."), &SERVICE, rewrite);
        if let Some(build) = service.get_mut("build") {
            classify(build, &format!("{name}.build."), &BUILD, rewrite);
        }
        namespaces(name, service, rewrite);
        other_containers(name, service, rewrite);
        privileges(name, service, rewrite);
        // Another driver would send the run's logs to the user's collector, and rotation would hide lines from the checks.
        if !rewrite.says(Choice::Shared, &format!("{name}.logging")) {
            service["logging"] = json!({"driver": "json-file"});
        }
    }
}

fn classify(mapping: &mut Value, prefix: &str, keys: &Keys, rewrite: &mut Rewrite<'_>) {
    retain(mapping, |key| !has(keys.dropped, key) && !key.starts_with("x-"));
    for (key, value) in entries(mapping) {
        let is_off = [Value::Null, json!(false), json!([]), json!({})].contains(value);
        if !is_off && !has(keys.private, key) && !has(keys.rewritten, key) {
            rewrite.require_consent(&format!("{prefix}{key}"), why_shared(key).to_owned());
        }
    }
}

/// The service with this `container_name`. In the run, that name would lead to the user's own container.
fn service_of<'a>(container: &str, rewrite: &Rewrite<'a>) -> Option<&'a String> {
    entries(&rewrite.resolved["services"])
        .find(|(_, it)| it["container_name"] == container)
        .map(|(name, _)| name)
}

fn namespaces(name: &str, service: &mut Value, rewrite: &mut Rewrite<'_>) {
    for key in ["cgroup", "ipc", "network_mode", "pid", "uts"] {
        let (mode, entry) = (text(&service[key]), format!("{name}.{key}"));
        let own = mode.strip_prefix("container:").and_then(|container| service_of(container, rewrite));
        match (&*mode, own) {
            (_, Some(own)) => service[key] = json!(format!("service:{own}")),
            ("" | "none" | "private" | "shareable", _) => {}
            _ if mode.starts_with("service:") => {}
            ("bridge" | "default", _) if !rewrite.says(Choice::Shared, &entry) => drop(remove(service, key)),
            _ => {
                rewrite.out.review.is_exclusive |= key == "network_mode";
                rewrite.require_consent(&entry, format!("`{mode}` is a namespace outside the project"));
            }
        }
    }
}

fn other_containers(name: &str, service: &mut Value, rewrite: &mut Rewrite<'_>) {
    for source in items_mut(service, "volumes_from") {
        let written = text(source);
        let Some(rest) = written.strip_prefix("container:") else { continue };
        let (container, mode) = rest.split_once(':').unwrap_or((rest, "rw"));
        if let Some(own) = service_of(container, rewrite) {
            *source = json!(format!("{own}:{mode}"));
        } else {
            rewrite.out.review.is_exclusive = true;
            rewrite.require_consent(
                &format!("{name}.volumes_from"),
                format!("it mounts the volumes of your container {container}"),
            );
        }
    }
    for link in items(&remove(service, "external_links")).map(text) {
        let (container, alias) = link.split_once(':').unwrap_or((&link, &link));
        if let Some(own) = service_of(container, rewrite) {
            add(&mut service["links"], json!(format!("{own}:{alias}")));
        } else {
            rewrite.require_consent(
                &format!("{name}.external_links"),
                format!("it leads to your container {container}"),
            );
            add(&mut service["external_links"], json!(link));
        }
    }
}

fn privileges(name: &str, service: &Value, rewrite: &mut Rewrite<'_>) {
    for capability in items(&service["cap_add"]).map(|it| text(it).to_uppercase()) {
        if !has(CONTAINED_CAPABILITIES, capability.trim_start_matches("CAP_")) {
            rewrite.require_consent(&format!("{name}.cap_add"), format!("{capability} can change the host"));
        }
    }
    for device in items(&service["devices"]).map(|it| text(it.get("source").unwrap_or(it))) {
        if let Some(path) = device.split(':').next().filter(|path| !is_stateless_device(path)) {
            rewrite.require_consent(path, format!("{name} uses this device of the host"));
        }
    }
    for key in ["post_start", "pre_stop"] {
        if items(&service[key]).any(|hook| hook["privileged"] == true) {
            rewrite.require_consent(&format!("{name}.{key}"), why_shared("privileged").to_owned());
        }
    }
}
