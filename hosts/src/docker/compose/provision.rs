//! Makes what a private project needs before it starts: the copies of its bind mounts, and its images.

use super::{
    command::Compose,
    host,
    private::Private,
    resolved::{entries_mut, escaped, remove},
    review::{Remedy, Review},
};
use crate::{
    Blueprint,
    agent::copy::{COPIES, ORIGINALS, Tree},
    docker::{
        PROGRAM,
        engine::{BUILDING, docker, output_given},
        inspect, labels,
    },
};
use anyhow::Result;
use std::{fs, path::PathBuf};

/// Copies the trees into a volume of the run, and returns the engine's path of that volume. `image` has Tribunal.
pub(super) async fn copy(trees: &[Tree], around: &Blueprint, image: &str) -> Result<PathBuf> {
    if trees.is_empty() {
        return Ok(PathBuf::new());
    }
    let (volume, labels) = (format!("tribunal-{}-copies", around.run), labels(&around.run));
    let create = ["volume", "create", &volume].into_iter().chain(labels.iter().map(String::as_str));
    docker(&Vec::from_iter(create)).await.map_err(anyhow::Error::msg)?;
    let mut command = tokio::process::Command::new("docker");
    command.args(["run", "--interactive", "--network=none", "--user=0", "--security-opt=label=disable"]);
    command.args(labels).args(["--name", &volume, "--volume", &format!("{volume}:{COPIES}")]);
    for (number, tree) in trees.iter().enumerate().filter(|(_, tree)| tree.exists) {
        // The option is a line of CSV.
        let source = tree.source.to_string_lossy().replace('"', "\"\"");
        command.args([
            "--mount",
            &format!("type=bind,readonly,\"source={source}\",target={ORIGINALS}/{number}"),
        ]);
    }
    // The container stays until the end, which keeps `docker volume prune` away from the copies.
    command.args(["--entrypoint", PROGRAM, image]).args(around.agent_arguments()).arg("--copy");
    let request = serde_json::to_string(&(trees, around.compose.copy_limit_mb()))?;
    let output =
        output_given(command, Some(&request), "docker run", BUILDING).await.map_err(anyhow::Error::msg)?;
    if !output.status.success() {
        let (mut review, printed) = (Review::default(), String::from_utf8_lossy(&output.stderr));
        let why = format!(
            "{}\n    `cluster.empty` leaves a path out of the copy.",
            printed.trim().trim_start_matches("error: ")
        );
        review.refuse("a bind mount cannot be copied", Remedy::Other, why);
        review.accepted()?;
    }
    let created: inspect::Object = inspect::one("volume", &volume).await.map_err(anyhow::Error::msg)?;
    Ok(created.mountpoint)
}

pub(super) async fn build(
    private: &Private,
    resolved: &serde_json::Value,
    compose: &Compose,
    around: &Blueprint,
) -> Result<()> {
    let mut project = private.project.clone();
    entries_mut(&mut project, "services").for_each(|(_, service)| drop(remove(service, "pull_policy")));
    // Compose itself reads the secrets of a build, and may have no access to the copies.
    if let Some(secrets) = resolved.get("secrets") {
        project["secrets"] = secrets.clone();
    }
    // `clean` knows directories with such a name.
    let dockerfiles = tempfile::Builder::new().prefix(&format!("tribunal-{}-", around.run)).tempdir()?;
    for build in &private.builds {
        let mut definition = build.definition.clone();
        if let Some(text) = &build.dockerfile {
            let path = dockerfiles.path().join(&build.service);
            fs::write(&path, text)?;
            let ignored = host::dockerfile(&definition).map(|it| it.with_added_extension("dockerignore"));
            if let Some(ignored) = ignored.filter(|it| it.is_file()) {
                fs::copy(ignored, path.with_added_extension("dockerignore"))?;
            }
            remove(&mut definition, "dockerfile_inline");
            definition["dockerfile"] = escaped(&path.to_string_lossy());
        }
        project["services"][&build.service]["build"] = definition;
    }
    for batch in private.builds.chunk_by(|_, next| next.bases.is_empty()) {
        let services = batch.iter().map(|build| build.service.as_str());
        compose.given(&project, &Vec::from_iter(["build", "--force-rm"].into_iter().chain(services))).await?;
    }
    Ok(())
}
