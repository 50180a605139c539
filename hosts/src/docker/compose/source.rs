//! Finds the files and profiles that `docker compose up` would use.

use super::{
    command::{Compose, ProjectName},
    hooks, inputs, resolved,
};
use anyhow::{Context, Result};
use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// The names that Compose looks for, in its order.
pub const USUAL_NAMES: [&str; 4] =
    ["compose.yaml", "compose.yml", "docker-compose.yaml", "docker-compose.yml"];

/// A Compose file, and the override file that `docker compose up` would apply to it.
pub fn files(file: &Path) -> Vec<PathBuf> {
    const OVERRIDES: [&str; 4] = [
        "compose.override.yml",
        "compose.override.yaml",
        "docker-compose.override.yml",
        "docker-compose.override.yaml",
    ];
    let is_usual = USUAL_NAMES.iter().any(|name| file.ends_with(name));
    let found =
        OVERRIDES.iter().map(|name| file.with_file_name(name)).find(|path| is_usual && path.is_file());
    std::iter::once(file.to_owned()).chain(found).collect()
}

/// What a project is read from. All paths are absolute.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    pub(super) files: Vec<PathBuf>,
    /// The directory in which `COMPOSE_FILE` names these files, if it does.
    pub(super) named_in: Option<PathBuf>,
    pub(super) profiles: Vec<String>,
}

impl Source {
    /// The project that `file` belongs to. `COMPOSE_FILE` applies if it lists that file.
    pub(super) async fn of(file: &Path) -> Result<Source> {
        let real = file.canonicalize().with_context(|| format!("cannot read {}", file.display()))?;
        let (file, here) = (std::path::absolute(file)?, env::current_dir()?);
        let mut profiles = None;
        for directory in file.ancestors().skip(1).chain((!file.starts_with(&here)).then_some(&*here)) {
            let named = Source::named_in(directory).await?;
            if named.files.iter().any(|named| named.canonicalize().is_ok_and(|named| named == real)) {
                return Ok(named);
            }
            profiles.get_or_insert(named.profiles);
        }
        Ok(Source { files: files(&file), named_in: None, profiles: profiles.unwrap_or_default() })
    }

    /// What the environment and the `.env` of a directory name, which may be no file.
    pub(super) async fn named_in(directory: &Path) -> Result<Source> {
        const NAMES: [&str; 3] = ["COMPOSE_FILE", "COMPOSE_PATH_SEPARATOR", "COMPOSE_PROFILES"];
        let mut values = NAMES.map(|name| env::var(name).unwrap_or_default());
        let env_files = env::var("COMPOSE_ENV_FILES").unwrap_or(".env".to_owned());
        let mut texts = env_files.split(',').filter_map(|file| fs::read(directory.join(file)).ok());
        if texts.any(|text| NAMES.iter().any(|name| String::from_utf8_lossy(&text).contains(name))) {
            // The syntax of `.env` differs between the versions of Compose, so Compose reads it.
            let command = NAMES.map(|name| format!("${{{name}:-}}"));
            let question = serde_json::json!({"services": {"a": {"image": "a", "command": command}}});
            let answer = Compose::new("variables", directory).given(&question, &["config"]).await?;
            let answer = resolved::parse(&answer, &[])?;
            values = [0, 1, 2].map(|at| resolved::text(&answer["services"]["a"]["command"][at]));
        }
        let [files, separator, profiles] = values;
        let files = files.split(if separator.is_empty() { ":" } else { &separator });
        Ok(Source {
            files: files.filter(|file| !file.is_empty()).map(|file| directory.join(file)).collect(),
            named_in: Some(directory.to_owned()),
            profiles: profiles.split(',').map(|profile| profile.trim().to_owned()).collect(),
        })
    }

    /// The directory from which the project's relative paths start.
    pub(super) fn directory(&self) -> &Path {
        self.files[0].parent().unwrap_or(Path::new("/"))
    }

    /// The project with `include`, `extends`, merge keys, variables and profiles applied.
    pub(super) async fn resolve(&self, run: &str) -> Result<serde_json::Value> {
        let (compose, files) = match &self.named_in {
            Some(directory) => (Compose::new(run, directory), &[][..]),
            None => (Compose::new(run, &env::current_dir()?), &self.files[..]),
        };
        let read = async |name| resolved::parse(&compose.config(files, name).await?, &self.profiles);
        let project = match read(ProjectName::OfRun).await {
            // Compose 1 prints no name, and does not set `COMPOSE_PROJECT_NAME` either.
            Ok(own) if own["name"].is_null() => Ok(own),
            Ok(own) => Ok(match read(ProjectName::OfUser).await {
                Ok(users) => inputs::adopted(own, &users),
                Err(_) => own,
            }),
            // The name may be part of the path of an env file.
            Err(why) => read(ProjectName::OfUser).await.map_err(|_| why),
        };
        let project = project.with_context(|| self.files[0].display().to_string())?;
        hide_credentials(&hooks::as_services(&project));
        Ok(project)
    }
}

/// Masks the passwords and keys in the environments of the services, which may log them.
fn hide_credentials(project: &serde_json::Value) {
    let services = resolved::entries(&project["services"]);
    for (name, value) in services.flat_map(|(_, service)| resolved::entries(&service["environment"])) {
        let value = resolved::text(value);
        crate::secrets::literals::of_variable(name, &value)
            .into_iter()
            .for_each(crate::secrets::add_credential);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_credentials_of_services_are_masked() {
        let environment = serde_json::json!({"API_TOKEN": "a$$b-1234", "DB": "pg://me:Quartz^99@db/x", "NAME": "Shop-2000",
            "MYSQL_PWD": "Opal-1234", "PASSWORD": "postgres"});
        hide_credentials(&serde_json::json!({"services": {"a": {"environment": environment}}}));
        let log = "a$b-1234 Quartz^99 Opal-1234 Shop-2000 postgres";
        assert_eq!(crate::secrets::mask(log), "*** *** *** Shop-2000 postgres");
    }

    #[test]
    fn an_override_file_applies_to_a_file_with_a_usual_name() {
        let directory = tempfile::tempdir().unwrap();
        let [usual, other, overrides] =
            ["compose.yaml", "staging.yaml", "compose.override.yaml"].map(|name| directory.path().join(name));
        assert_eq!(files(&usual), [usual.as_path()]);
        std::fs::write(&overrides, "").unwrap();
        assert_eq!(files(&usual), [usual, overrides]);
        assert_eq!(files(&other), [other]);
    }
}
