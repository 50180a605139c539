//! Gives the run its own volumes, and a copy of each host path that it could write to.

use super::{Choice, Rewrite, keys::is_stateless_device};
use crate::{
    agent::copy::Tree,
    docker::compose::{
        host::FileKind,
        resolved::{
            Mount, add, bound_device, entries, entries_mut, escaped, items, items_mut, remove, retain, text,
        },
        review::Remedy,
    },
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// Where the kernel and the host's daemons are reached. A copy of these would be useless.
const SYSTEM_DIRECTORIES: [&str; 6] = ["/dev", "/proc", "/run", "/sys", "/var/lib/docker", "/var/run"];

/// A host path that a service mounts, directly or through a named volume.
struct Bind {
    service: String,
    /// Its source is the host path as the project has it.
    mount: Mount,
    /// That path without symbolic links.
    path: PathBuf,
    kind: FileKind,
}

pub(super) fn rewrite(project: &mut Value, rewrite: &mut Rewrite<'_>) {
    let (devices, mut empty) = volumes(project, rewrite);
    let mut binds = binds(project, &devices, rewrite);
    let shared = named_paths(Choice::Shared, &binds, rewrite);
    empty.extend(named_paths(Choice::Empty, &binds, rewrite));
    let is_shared = |path: &&PathBuf| {
        shared.contains(path) || is_in(path, &shared) && !binds.iter().any(|bind| bind.path == **path)
    };
    for path in empty.iter().filter(is_shared) {
        let why = "it cannot start empty, since `cluster.shared` includes it";
        rewrite.out.review.refuse(&rewrite.host.name_of(path), Remedy::Other, why);
    }
    let system = Vec::from_iter(
        binds.extract_if(.., |bind| is_of_system(bind, rewrite) && !is_in(&bind.path, &empty)),
    );
    for bind in system.iter().filter(|bind| !shared.contains(&bind.path)) {
        let why = format!(
            "{} mounts it, and a socket, a device or a system directory cannot be copied",
            bind.service
        );
        rewrite.out.review.refuse(&rewrite.host.name_of(Path::new(&bind.mount.source)), Remedy::Share, why);
    }
    let shared =
        Vec::from_iter(shared.into_iter().filter(|path| system.iter().all(|bind| bind.path != *path)));
    rewrite.out.review.is_exclusive |= !shared.is_empty();
    // Each mount needs its own consent: to share `.` is not to start a second database on `./pgdata`.
    binds.retain(|bind| !shared.contains(&bind.path));

    let roots = roots(&binds, &empty);
    let read_only = binds.extract_if(.., |bind| !is_in(&bind.path, &roots));
    rewrite.out.read_only =
        read_only.filter(|bind| bind.kind == FileKind::Directory).map(|bind| bind.path).collect();
    refuse_paths_of_commands(&binds, &shared, rewrite);
    let left_out = [&empty[..], &shared, &hidden(project, &binds)].concat();
    let mut copy_of = BTreeMap::new();
    for (number, root) in roots.iter().enumerate() {
        let within = |path: &PathBuf| path.strip_prefix(root).ok().map(Path::to_owned);
        let copy = rewrite.request.copies_at.join(number.to_string());
        let in_copy = |part: &Path| PathBuf::from_iter(&copy.join(part)).to_string_lossy().into_owned();
        let exists = binds.iter().any(|bind| bind.path == *root && bind.kind != FileKind::Missing);
        let mut tree = Tree {
            source: root.clone(),
            exists,
            left_out: left_out.iter().filter_map(within).collect(),
            mounted: vec![],
        };
        if is_in(root, &empty) {
            tree.left_out.push(PathBuf::new());
        } else {
            let what = if exists { "is copied" } else { "does not exist, and starts empty" };
            rewrite.out.review.note(format!("{} {what}", rewrite.host.name_of(root)));
        }
        for (bind, part) in binds.iter().filter_map(|bind| Some((bind, within(&bind.path)?))) {
            copy_of.insert(bind.mount.source.clone(), in_copy(&part));
            tree.mounted.push(part);
            if !bind.mount.is_read_only && bind.kind != FileKind::File {
                rewrite.out.review.copied.push([
                    bind.service.clone(),
                    bind.mount.target.clone(),
                    rewrite.host.name_of(&bind.path),
                ]);
            }
        }
        // A service may generate the file of a secret for another.
        for section in ["configs", "secrets"] {
            for file in entries_mut(project, section).filter_map(|(_, it)| it.get_mut("file")) {
                let path = rewrite.host.file(&text(file)).0;
                if let Some(part) = within(&path).filter(|_| !tree.leaves_out(&path)) {
                    *file = escaped(&in_copy(&part));
                }
            }
        }
        rewrite.out.copies.push(tree);
    }
    redirect(project, &devices, &copy_of);
    binds.iter().for_each(|bind| mount_shared_parts(&mut project["services"][&bind.service], bind, &shared));
}

fn is_in(path: &Path, directories: &[PathBuf]) -> bool {
    directories.iter().any(|directory| path.starts_with(directory))
}

fn mounts(service: &Value) -> impl Iterator<Item = Mount> {
    items(&service["volumes"]).map(Mount::of)
}

/// Rewrites the named volumes. Returns the host paths of those that are bind mounts, and which of these start empty.
fn volumes(project: &mut Value, rewrite: &mut Rewrite<'_>) -> (BTreeMap<String, String>, Vec<PathBuf>) {
    let all = entries(&project["services"]).flat_map(|(_, service)| mounts(service));
    let used = BTreeSet::from_iter(all.filter(|mount| mount.kind == "volume").map(|mount| mount.source));
    let (mut devices, mut empty) = (BTreeMap::new(), Vec::new());
    for (key, original) in entries(&remove(project, "volumes")).filter(|(key, _)| used.contains(*key)) {
        let (mut volume, name) = (original.clone(), rewrite.name_of("volumes", key));
        let options = &original["driver_opts"];
        let is_local = matches!(&*text(&original["driver"]), "" | "local")
            && (options["device"].is_null() || options["type"] == "tmpfs");
        match (rewrite.claim("volumes", key, &mut volume), bound_device(original)) {
            (Some(Choice::Shared), _) => {}
            (choice, Some(device)) => {
                empty.extend(choice.map(|_| rewrite.host.file(&device).0));
                devices.insert(key.clone(), device);
            }
            (Some(Choice::Empty), None) => {
                retain(&mut volume, |key| is_local || !key.starts_with("driver"));
                rewrite.out.review.note(format!("{name} starts empty"));
            }
            _ if original["external"] == true => {
                rewrite.out.review.refuse(&name, Remedy::Empty, "this external volume holds your data")
            }
            _ if !is_local => rewrite.out.review.refuse(
                &name,
                Remedy::Empty,
                "the driver of this volume keeps data outside the run",
            ),
            _ => {}
        }
        project["volumes"][key] = volume;
    }
    (devices, empty)
}

fn binds(project: &Value, devices: &BTreeMap<String, String>, rewrite: &mut Rewrite<'_>) -> Vec<Bind> {
    let mut all = Vec::new();
    for (name, service) in entries(&project["services"]) {
        for mut mount in mounts(service) {
            match (&*mount.kind, devices.get(&mount.source)) {
                ("bind", _) if !is_stateless_device(&mount.source) => {}
                ("volume", Some(device)) => mount.source = device.clone(),
                ("bind" | "image" | "tmpfs" | "volume", _) => continue,
                (other, _) => {
                    rewrite.require_consent(
                        &format!("{name}.volumes"),
                        format!("a mount of type {other} cannot be copied"),
                    );
                    continue;
                }
            }
            let (path, kind) = rewrite.host.file(&mount.source);
            all.push(Bind { service: name.clone(), mount, path, kind });
        }
    }
    all
}

/// The paths that the test names, of those that are in a mount. An empty directory may also be above mounts.
fn named_paths(choice: Choice, binds: &[Bind], rewrite: &mut Rewrite<'_>) -> Vec<PathBuf> {
    let mut all = Vec::new();
    for entry in rewrite.entries(choice).iter().filter(|entry| entry.starts_with(['.', '/', '~'])) {
        let (path, kind) = rewrite.host.file(entry);
        let is_mount = binds.iter().any(|bind| bind.path == path);
        if binds.iter().any(|bind| {
            path.starts_with(&bind.path) || choice == Choice::Empty && bind.path.starts_with(&path)
        }) {
            rewrite.says(choice, entry);
            if choice == Choice::Shared && kind == FileKind::Missing && !is_mount {
                rewrite.out.review.refuse(
                    entry,
                    Remedy::Other,
                    "it does not exist, so share the directory above it",
                );
            }
            rewrite.out.review.note(format!(
                "{entry} {}",
                if choice == Choice::Shared { "is shared" } else { "starts empty" }
            ));
            all.push(path);
        }
    }
    all
}

fn is_of_system(bind: &Bind, rewrite: &Rewrite<'_>) -> bool {
    let is_in_system = SYSTEM_DIRECTORIES
        .iter()
        .any(|it| bind.path.starts_with(it) || Path::new(it).starts_with(&bind.path));
    match bind.kind {
        FileKind::Special => true,
        // With Docker Desktop, the engine's socket exists only in its virtual machine.
        FileKind::Missing if bind.path.extension().is_some_and(|it| it == "sock") => true,
        FileKind::File if bind.mount.is_read_only => false,
        _ => is_in_system && !bind.path.starts_with(&rewrite.host.directory),
    }
}

/// The outermost paths to copy. Mounts that overlap use one copy, so that their services still see each other's writes.
fn roots(binds: &[Bind], empty: &[PathBuf]) -> Vec<PathBuf> {
    // The engine creates a missing source, even for a read-only mount.
    let written = binds.iter().filter(|bind| !bind.mount.is_read_only || bind.kind == FileKind::Missing);
    let changed = Vec::from_iter(written.map(|bind| &bind.path).chain(empty));
    let overlaps = |path: &&PathBuf| changed.iter().any(|it| it.starts_with(path) || path.starts_with(it));
    let mut roots = Vec::new();
    for path in BTreeSet::from_iter(binds.iter().map(|bind| &bind.path).filter(overlaps)) {
        if !is_in(path, &roots) {
            roots.push(path.clone());
        }
    }
    roots
}

/// The paths that no service sees because another mount covers them, as a volume at `/app/node_modules` does.
fn hidden(project: &Value, binds: &[Bind]) -> Vec<PathBuf> {
    let covered = |bind: &Bind| {
        let below = |other: Mount| {
            Some(bind.path.join(Path::new(&other.target).strip_prefix(&bind.mount.target).ok()?))
        };
        Vec::from_iter(
            mounts(&project["services"][&bind.service]).filter_map(below).filter(|path| *path != bind.path),
        )
    };
    let sees = |bind: &Bind, path: &PathBuf| {
        bind.path.starts_with(path) || path.starts_with(&bind.path) && !is_in(path, &covered(bind))
    };
    binds.iter().flat_map(covered).filter(|path| !binds.iter().any(|bind| sees(bind, path))).collect()
}

/// A command on the host would act on the user's files, and the services would not notice.
fn refuse_paths_of_commands(binds: &[Bind], shared: &[PathBuf], rewrite: &mut Rewrite<'_>) {
    let host = rewrite.host;
    for (path, is_certain) in &host.mentions.paths {
        // In a mount of the working directory any word would be a path, so there it takes more evidence.
        let includes = |bind: &&Bind| {
            path.starts_with(&bind.path) && (*is_certain || !host.working_directory.starts_with(&bind.path))
        };
        let Some(bind) = binds.iter().filter(includes).max_by_key(|bind| &bind.path) else { continue };
        if !shared.iter().any(|it| path.starts_with(it) && it.starts_with(&bind.path)) {
            let why = format!(
                "a command of the test uses {}, but {} would get a copy. The command would act on your files instead of \
                 the run's.",
                host.name_of(path),
                bind.service
            );
            // Of the whole project, the least is suggested that exists and can thus be mounted.
            let least = path.ancestors().find(|it| {
                host.mentions.existing.contains(*it)
                    && it.starts_with(&bind.path)
                    && host.directory.starts_with(&bind.path)
            });
            rewrite.out.review.refuse(&host.name_of(least.unwrap_or(&bind.path)), Remedy::Share, why);
        }
    }
}

fn redirect(project: &mut Value, devices: &BTreeMap<String, String>, copy_of: &BTreeMap<String, String>) {
    for entry in entries_mut(project, "services").flat_map(|(_, service)| items_mut(service, "volumes")) {
        let mount = Mount::of(entry);
        if let Some(copy) = copy_of.get(&mount.source).filter(|_| mount.kind == "bind") {
            Mount::redirect(entry, copy);
        }
    }
    for (key, copy) in devices.iter().filter_map(|(key, device)| Some((key, copy_of.get(device)?))) {
        project["volumes"][key]["driver_opts"]["device"] = escaped(copy);
    }
}

/// Mounts the shared paths that lie within a copied one over their places in the copy.
fn mount_shared_parts(service: &mut Value, bind: &Bind, shared: &[PathBuf]) {
    for (path, part) in shared.iter().filter_map(|path| Some((path, path.strip_prefix(&bind.path).ok()?))) {
        let target = Path::new(&bind.mount.target).join(part);
        if !mounts(service).any(|mount| Path::new(&mount.target) == target) {
            let [source, target] = [path, &target].map(|path| escaped(&path.to_string_lossy()));
            let mount = json!({"type": "bind", "source": source, "target": target, "read_only": bind.mount.is_read_only});
            add(&mut service["volumes"], mount);
        }
    }
}
