//! Runs Compose for the project of a run, and lists that project's containers.

use crate::docker::{
    engine::{BUILDING, docker, output_given},
    inspect,
};
use anyhow::{Context, Result, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use tokio::process::Command;

/// The label with a container's service.
pub(super) const SERVICE: &str = "com.docker.compose.service";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ProjectName {
    OfRun,
    /// The one that `docker compose up` would choose.
    OfUser,
}

/// The compose command with its project's name.
pub(super) struct Compose {
    run: String,
    directory: PathBuf,
    /// Added to its environment.
    pub(super) variables: Vec<(String, String)>,
}

impl Compose {
    pub(super) fn new(run: &str, directory: &Path) -> Self {
        Compose { run: run.to_owned(), directory: directory.to_owned(), variables: vec![] }
    }

    /// Resolves the user's files, under the name of the run or that of the user's project. No other command is ever
    /// run on them.
    pub(super) async fn config(&self, files: &[PathBuf], name: ProjectName) -> Result<String> {
        let options = Vec::from_iter(files.iter().flat_map(|file| [Path::new("--file"), file]));
        self.run(name, &options, None, &["config"]).await
    }

    /// Runs a command on a resolved project. That has the values of secrets, so it is never written to a file.
    pub(super) async fn given(&self, project: &Value, arguments: &[&str]) -> Result<String> {
        let options = [Path::new("--file=-"), Path::new("--project-directory"), &self.directory];
        self.run(ProjectName::OfRun, &options, Some(&project.to_string()), arguments).await
    }

    async fn run(
        &self,
        project: ProjectName,
        options: &[&Path],
        input: Option<&str>,
        arguments: &[&str],
    ) -> Result<String> {
        let (mut command, name) = program().await?;
        if project == ProjectName::OfRun {
            command.args(["--project-name", &format!("tribunal-{}", self.run)]);
        }
        command.args(options).args(arguments);
        // The variable lets `clean` find a Compose that has outlived its run.
        command.env("TRIBUNAL_RUN", &self.run).envs(self.variables.iter().cloned());
        command.current_dir(&self.directory).env("PWD", &self.directory);
        let shown = format!("{name} {}", arguments[0]);
        let out = output_given(command, input, &shown, BUILDING).await.map_err(anyhow::Error::msg)?;
        let [printed, errors] = [&out.stdout, &out.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        if !out.status.success() {
            // The classic builder prints the output of a failed step on standard output.
            let steps = Vec::from_iter(printed.lines().filter(|_| arguments[0] == "build"));
            let steps = crate::quote_log(&steps[steps.len().saturating_sub(8)..].join("\n"));
            bail!("`{shown}` failed: {}{steps}", without_progress(&errors));
        }
        Ok(printed.into_owned())
    }
}

/// What Compose has printed, without lines such as `Container x Created`.
fn without_progress(output: &str) -> String {
    let is_progress = |line: &str| {
        matches!(
            Vec::from_iter(line.split_whitespace())[..],
            [] | ["Creating" | "Starting" | "Building", ..]
                | ["Container" | "Network" | "Volume" | "Image", _, _]
        )
    };
    Vec::from_iter(output.split(['\n', '\r']).filter(|line| !is_progress(line)).map(str::trim)).join("\n")
}

/// A container of the project.
pub(super) struct Listed {
    pub(super) service: String,
    number: u32,
    pub(super) id: String,
    pub(super) exposed_ports: Vec<u16>,
    /// The id of its image.
    pub(super) image: String,
    pub(super) config: inspect::Config,
}

impl Listed {
    pub(super) fn of(container: inspect::Container) -> Listed {
        Listed {
            service: container.label(SERVICE).to_owned(),
            number: container.label("com.docker.compose.container-number").parse().unwrap_or(0),
            exposed_ports: container.exposed_ports(),
            id: container.id,
            image: container.image,
            config: container.config,
        }
    }

    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.service, self.number)
    }
}

/// The label that Compose gives every container of a run's project.
pub(crate) fn project_label(run: &str) -> String {
    format!("com.docker.compose.project=tribunal-{run}")
}

/// The containers of a run's project, by service and number.
pub(super) async fn containers(run: &str) -> Result<Vec<Listed>> {
    let found = inspect::all("container", Some(&project_label(run))).await.map_err(anyhow::Error::msg)?;
    let mut all = Vec::from_iter(found.into_iter().map(Listed::of));
    all.sort_by(|a, b| (&a.service, a.number).cmp(&(&b.service, b.number)));
    Ok(all)
}

/// `docker compose`, or `docker-compose` where that is older, with its name.
async fn program() -> Result<(Command, &'static str)> {
    if docker(&["compose", "version"]).await.is_ok() {
        let mut command = Command::new("docker");
        command.arg("compose");
        return Ok((command, "docker compose"));
    }
    let path = crate::program::find("docker-compose").context(
        "neither `docker compose` nor `docker-compose` is installed (Debian's package docker-compose)",
    )?;
    Ok((Command::new(std::path::absolute(path)?), "docker-compose"))
}

#[cfg(test)]
mod tests {
    #[test]
    fn an_error_begins_with_its_cause() {
        let output = " Network a Creating \nCreating b ... \rCreating b ... error\n\nError: port is already allocated\n";
        assert_eq!(super::without_progress(output), "Error: port is already allocated");
    }
}
