//! Chooses the keys with which a test runs beside the user's own stack. It never shares anything.

use super::purpose::{Project, Purpose};
use hosts::docker::compose::{Options, Remedy, Review, applied_files, review};
use serde_json::json;
use std::{collections::BTreeSet, path::Path};

pub(super) struct Sharing {
    empty: Vec<String>,
    /// That of a test with these keys.
    pub(super) review: Review,
}

/// Lets the data of servers start empty, since it could be copied only while the user's stack is stopped.
pub(super) fn choose(file: &Path, project: &Project<'_>) -> Result<Sharing, String> {
    let mut options = Options::default();
    options.drops_host_ports = true;
    let project_file = applied_files(file).swap_remove(0);
    let is_needed = |name: &String| has_inputs(&project_file.with_file_name(name));
    let is_data = |[service, target, name]: &[String; 3]| {
        let purpose =
            project.0.iter().find(|(name, _)| name == service).map(|(name, it)| project.purpose(name, it));
        let is_usual = ["/bitnami", "/data", "/var/lib"].iter().any(|it| Path::new(target).starts_with(it))
            || target.ends_with("data");
        matches!(purpose, Some(Purpose::Store | Purpose::Broker))
            && is_usual
            && name.contains(char::is_alphanumeric)
    };
    let data = review(file, &options)?.copied.into_iter().filter(is_data).map(|[.., name]| name);
    options.empty = BTreeSet::from_iter(data.filter(|name| !is_needed(name))).into_iter().collect();
    let obstacles = review(file, &options)?.obstacles.into_iter();
    options
        .empty
        .extend(obstacles.filter(|it| it.remedy == Remedy::Empty && !is_needed(&it.name)).map(|it| it.name));
    Ok(Sharing { review: review(file, &options)?, empty: options.empty })
}

/// Whether a directory has files that a server reads and did not make, such as its configuration or data to import.
fn has_inputs(directory: &Path) -> bool {
    const INPUTS: [&str; 12] =
        ["cnf", "conf", "crt", "csv", "js", "json", "key", "pem", "sh", "sql", "yaml", "yml"];
    // These servers generate such files themselves.
    const OF_SERVERS: [&str; 3] = ["PG_VERSION", "ibdata1", "nodes.conf"];
    let mut files = std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
    !OF_SERVERS.iter().any(|name| directory.join(name).exists())
        && files.any(|file| file.extension().is_some_and(|end| INPUTS.iter().any(|it| end == *it)))
}

impl Sharing {
    /// The lines for the section `cluster`.
    pub(super) fn keys(&self) -> String {
        let mut text =
            "  # Without host ports, the test can run beside your own stack.\n  host-ports: false\n"
                .to_owned();
        if !self.empty.is_empty() {
            text +=
                &format!("  # The run starts without your data in these.\n  empty: {}\n", json!(self.empty));
        }
        let open = self.review.obstacles.iter().filter(|it| it.remedy != Remedy::Other);
        if let names @ [_, ..] = &Vec::from_iter(open.map(|it| &it.name))[..] {
            text += &format!(
                "  # The run cannot have these to itself; `tribunal run --dry-run` says why.\n  # shared: {}\n",
                json!(names)
            );
        }
        text
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_configuration_is_an_input_unless_the_server_has_written_it() {
        let directory = tempfile::tempdir().unwrap();
        let with = |file| {
            std::fs::write(directory.path().join(file), "").unwrap();
            super::has_inputs(directory.path())
        };
        assert_eq!(["dump.rdb", "server.conf", "PG_VERSION"].map(with), [false, true, false]);
    }
}
