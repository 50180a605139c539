//! Gathers the facts about this machine and its engine that the rewrite of a project depends on. It changes nothing.

use super::{
    Options, hooks,
    mentions::{Mentions, words},
    resolved::{Mount, Port, bound_device, entries, items, settings, text},
    source::Source,
};
use crate::docker::inspect::{self, Container, Object};
use anyhow::Result;
use ipnet::IpNet;
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    io::ErrorKind,
    net::{Ipv4Addr, TcpListener, UdpSocket},
    path::{Component, Path, PathBuf},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FileKind {
    Missing,
    File,
    Directory,
    /// A socket, a pipe or a device.
    Special,
}

#[derive(Debug, Default)]
pub(super) struct Host {
    /// That of the project.
    pub(super) directory: PathBuf,
    pub(super) working_directory: PathBuf,
    /// Where each path that the project or the test names leads.
    pub(super) files: BTreeMap<String, (PathBuf, FileKind)>,
    /// By service.
    pub(super) dockerfiles: BTreeMap<String, String>,
    /// What the user's own project may be called.
    pub(super) project_names: Vec<String>,
    pub(super) mentions: Mentions,
    /// The addresses of this machine that the services' settings contain.
    pub(super) addresses: BTreeSet<String>,
    /// The project's host ports that are in use.
    pub(super) busy_ports: Vec<Port>,
    pub(super) containers: Vec<Container>,
    pub(super) subnets: Vec<IpNet>,
    /// The paths to which running containers can write, each with the name of one.
    pub(super) mounted: BTreeMap<PathBuf, String>,
    /// Those of them that are mounted where servers keep their data.
    pub(super) server_data: BTreeSet<PathBuf>,
}

impl Host {
    /// All but what [`Host::ask_engine`] adds.
    pub(super) fn of(project: &Value, source: &Source, options: &Options) -> Result<Host> {
        let (directory, working_directory) = (source.directory().canonicalize()?, env::current_dir()?);
        let project = &hooks::as_services(project);
        let services = || entries(&project["services"]);
        let mounts = services().flat_map(|(_, service)| items(&service["volumes"])).map(Mount::of);
        let sources = mounts.filter(|mount| mount.kind == "bind").map(|mount| mount.source);
        let devices = entries(&project["volumes"]).filter_map(|(_, volume)| bound_device(volume));
        let given = ["configs", "secrets"]
            .into_iter()
            .flat_map(|it| entries(&project[it]))
            .map(|(_, it)| text(&it["file"]));
        let locate = |written: String| {
            let path = real_path(&directory, &written);
            let kind = match path.metadata() {
                Err(error) if error.kind() == ErrorKind::NotFound => FileKind::Missing,
                Ok(file) if file.is_file() => FileKind::File,
                Ok(file) if !file.is_dir() => FileKind::Special,
                _ => FileKind::Directory,
            };
            (written, (path, kind))
        };
        let dockerfile = |(name, service): (&String, &Value)| {
            Some((name.clone(), fs::read_to_string(dockerfile(service.get("build")?)?).ok()?))
        };
        let is_local = |it: Ipv4Addr| {
            it.is_private() && !matches!(it.octets()[3], 0 | 255) && UdpSocket::bind((it, 0)).is_ok()
        };
        let settings = Vec::from_iter(services().flat_map(|(_, service)| settings(service)));
        let addresses =
            settings.iter().flat_map(|it| words(it)).filter(|word| word.parse().is_ok_and(is_local));
        Ok(Host {
            files: sources
                .chain(devices)
                .chain(given)
                .chain(options.shared.clone())
                .chain(options.empty.clone())
                .map(locate)
                .collect(),
            dockerfiles: services().filter_map(dockerfile).collect(),
            project_names: project_names(project, source),
            mentions: Mentions::of(&options.commands, &working_directory),
            addresses: addresses.map(str::to_owned).collect(),
            busy_ports: ports(project).filter(|port| !options.drops_host_ports && is_bound(port)).collect(),
            directory,
            working_directory,
            ..Host::default()
        })
    }

    pub(super) async fn ask_engine(&mut self, project: &Value) -> Result<(), String> {
        self.containers = inspect::all("container", None).await?;
        self.subnets = subnets().await?;
        let has_devices = entries(&project["volumes"]).any(|(_, volume)| bound_device(volume).is_some());
        let volumes: Vec<Object> = if has_devices { inspect::all("volume", None).await? } else { vec![] };
        for container in self.containers.iter().filter(|container| container.state.is_running) {
            self.busy_ports.extend(ports(project).filter(|port| publishes(container, port)));
            for mount in
                container.mounts.iter().filter(|mount| mount.is_writable && mount.source.is_absolute())
            {
                let device =
                    volumes.iter().find(|it| it.name == mount.volume).and_then(|it| it.options.get("device"));
                let source = device.cloned().unwrap_or_else(|| mount.source.to_string_lossy().into_owned());
                let source = real_path(Path::new("/"), &source);
                if source.is_dir()
                    && mount.target.parent().is_some_and(|it| it == "/var/lib" || it == "/bitnami")
                {
                    self.server_data.insert(source.clone());
                }
                self.mounted.insert(source, container.name().to_owned());
            }
        }
        Ok(())
    }

    pub(super) fn file(&self, written: &str) -> (PathBuf, FileKind) {
        let lexical = || (PathBuf::from_iter(&self.directory.join(written)), FileKind::Directory);
        self.files.get(written).cloned().unwrap_or_else(lexical)
    }

    /// A path as a Compose file would have it.
    pub(super) fn name_of(&self, path: &Path) -> String {
        let above = self.directory.parent().filter(|above| above.parent().is_some());
        let relative = |(prefix, base): (&str, Option<&Path>)| {
            Some(Path::new(prefix).join(path.strip_prefix(base?).ok()?))
        };
        let name = [(".", Some(&*self.directory)), ("..", above)].into_iter().find_map(relative);
        PathBuf::from_iter(name.as_deref().unwrap_or(path)).display().to_string()
    }
}

/// The subnets of the engine's networks.
pub(super) async fn subnets() -> Result<Vec<IpNet>, String> {
    let networks: Vec<Object> = inspect::all("network", None).await?;
    Ok(networks.iter().flat_map(|it| &it.ipam.pools).filter_map(|pool| pool.subnet.parse().ok()).collect())
}

/// The path of a build's Dockerfile, unless that is inline.
pub(super) fn dockerfile(build: &Value) -> Option<PathBuf> {
    let name = build.get("dockerfile").map_or("Dockerfile".to_owned(), text);
    build.get("dockerfile_inline").is_none().then(|| Path::new(&text(&build["context"])).join(name))
}

fn project_names(project: &Value, source: &Source) -> Vec<String> {
    let declared = |file: &PathBuf| {
        let project: serde_yaml::Value = serde_yaml::from_slice(&fs::read(file).ok()?).ok()?;
        project["name"].as_str().map(str::to_owned)
    };
    let of_directory = source
        .directory()
        .file_name()
        .map(|name| name.to_string_lossy().to_lowercase().replace(['.', ' '], ""));
    source
        .files
        .iter()
        .filter_map(declared)
        .chain(env::var("COMPOSE_PROJECT_NAME"))
        .chain(project.get("name").map(text))
        .chain(of_directory)
        .collect()
}

/// An absolute path without symbolic links. Unlike with `canonicalize`, it need not exist.
pub(super) fn real_path(directory: &Path, written: &str) -> PathBuf {
    fn follow(mut real: PathBuf, rest: &Path, links_left: &mut u32) -> PathBuf {
        for part in rest.components() {
            match (part, fs::read_link(real.join(part))) {
                (Component::CurDir, _) => {}
                (Component::ParentDir, _) => _ = real.pop(),
                (_, Ok(target)) if *links_left > 0 => {
                    *links_left -= 1;
                    real = follow(real, &target, links_left);
                }
                _ => real.push(part),
            }
        }
        real
    }
    let in_home =
        Path::new(written).strip_prefix("~").ok().and_then(|rest| Some(env::home_dir()?.join(rest)));
    follow(directory.to_owned(), in_home.as_deref().unwrap_or(Path::new(written)), &mut 40)
}

fn ports(project: &Value) -> impl Iterator<Item = Port> {
    entries(&project["services"]).flat_map(|(_, service)| items(&service["ports"])).map(Port::of)
}

fn is_bound(port: &Port) -> bool {
    let Some(number) = port.published else { return false };
    let address = (if port.address.is_empty() { "0.0.0.0" } else { &*port.address }, number);
    let bound = if port.protocol == "udp" {
        UdpSocket::bind(address).map(drop)
    } else {
        TcpListener::bind(address).map(drop)
    };
    bound.is_err_and(|error| error.kind() == ErrorKind::AddrInUse)
}

/// An engine may publish a port without a socket on this machine.
fn publishes(container: &Container, port: &Port) -> bool {
    let is_any = |address: &str| matches!(address, "" | "0.0.0.0" | "::");
    let of_protocol = container.network.ports.iter().filter(|(inside, _)| inside.ends_with(&port.protocol));
    of_protocol.flat_map(|(_, bindings)| bindings.iter().flatten()).any(|it| {
        port.published.is_some_and(|number| it.port == number.to_string())
            && (it.address == port.address || is_any(&it.address) || is_any(&port.address))
    })
}
