//! Runs Compose for the project of a run, and lists that project's containers.

use crate::docker::engine::{BUILDING, docker, output_given};
use anyhow::{Result, bail};
use std::path::{Path, PathBuf};

/// The compose command with its project.
pub(super) struct Compose {
    run: String,
    pub(super) files: Vec<PathBuf>,
    /// Added to its environment.
    pub(super) variables: Vec<(String, String)>,
    /// A project that takes the place of the files. It has the values of secrets, so it is never stored.
    pub(super) resolved: Option<String>,
}

impl Compose {
    pub(super) fn new(run: &str, file: &Path) -> Self {
        Compose { run: run.to_owned(), files: super::files(file), variables: vec![], resolved: None }
    }

    pub(super) async fn run(&self, arguments: &[&str]) -> Result<String> {
        let [program, first @ ..] = &command().await?[..] else { bail!("no compose command") };
        let mut command = tokio::process::Command::new(program);
        // The variable lets `clean` find a Compose that has outlived its run.
        command
            .args(first)
            .args(["--project-name", &format!("tribunal-{}", self.run)])
            .env("TRIBUNAL_RUN", &self.run);
        if self.resolved.is_some() {
            let directory = std::path::absolute(&self.files[0])?.with_file_name("");
            command.args(["--file", "-", "--project-directory"]).arg(directory);
        } else {
            command.args(self.files.iter().flat_map(|file| [Path::new("--file"), file]));
        }
        command.args(arguments).envs(self.variables.iter().cloned());
        let shown = format!("{program} {}", arguments.join(" "));
        let out = output_given(command, self.resolved.as_deref(), &shown, BUILDING)
            .await
            .map_err(anyhow::Error::msg)?;
        if !out.status.success() {
            let said = String::from_utf8_lossy(&out.stderr);
            bail!("`{shown}` of {} failed: {}", self.files[0].display(), said.trim());
        }
        Ok(String::from_utf8_lossy(&out.stdout).into_owned())
    }
}

/// A container of the project.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Listed {
    pub(super) service: String,
    number: u32,
    pub(super) id: String,
}

impl Listed {
    pub(super) fn name(&self) -> String {
        format!("{}-{}", self.service, self.number)
    }
}

/// The containers of a run's project, by service and number.
pub(super) async fn containers(run: &str) -> Result<Vec<Listed>> {
    const FORMAT: &str =
        r#"{{.ID}} {{.Label "com.docker.compose.service"}} {{.Label "com.docker.compose.container-number"}}"#;
    let project = format!("label=com.docker.compose.project=tribunal-{run}");
    let listed = docker(&["ps", "--all", "--no-trunc", "--filter", &project, "--format", FORMAT]).await;
    let container = |line: &str| {
        let mut words = line.split(' ');
        let (id, service) = (words.next()?.to_owned(), words.next()?.to_owned());
        Some(Listed { id, service, number: words.next().and_then(|number| number.parse().ok()).unwrap_or(0) })
    };
    let mut all = Vec::from_iter(listed.map_err(anyhow::Error::msg)?.lines().filter_map(container));
    all.sort();
    Ok(all)
}

/// `docker compose`, or `docker-compose` where that is older.
async fn command() -> Result<Vec<String>> {
    if docker(&["compose", "version"]).await.is_ok() {
        return Ok(vec!["docker".to_owned(), "compose".to_owned()]);
    }
    match crate::program::find("docker-compose") {
        Some(path) => Ok(vec![path.to_string_lossy().into_owned()]),
        None => {
            bail!(
                "neither `docker compose` nor `docker-compose` is installed (Debian's package docker-compose)"
            )
        }
    }
}
