//! Settings that a restart changes for one node.

use super::{Declared, DeclaredAdapter, settings::reads};
use crate::adapter::{Node, Program};
use std::sync::Arc;
use workloads::Config;

impl Declared {
    /// This view of a node with other settings. Without a setting `bin`, that name changes `path`.
    pub(super) fn reconfigured(&self, settings: &Config) -> Result<Declared, String> {
        let mut changed = self.clone();
        for (name, value) in settings.iter() {
            match value.as_str() {
                Some(directory) if name == "bin" && !self.has_setting(name) => changed.run(directory)?,
                _ => {
                    changed.set(name, value.clone())?;
                    let started = self.start.all().into_iter().flatten();
                    // An embedded program is told all settings.
                    if self.embedded.is_none()
                        && !started
                            .chain(self.env.values())
                            .chain(self.files.values())
                            .any(|template| reads(template, name))
                    {
                        let whose = self.role.as_ref().unwrap_or(&self.name);
                        return Err(format!(
                            "`{name}` would not change the restarted node: `start`, `env` and `files` of {whose} do not use it"
                        ));
                    }
                }
            }
        }
        changed.changed.extend(settings.iter().map(|(name, _)| name.to_owned()));
        changed.wrong_path().map_or(Ok(changed), Err)
    }
}

impl DeclaredAdapter {
    /// Returns the new settings, and the versions before and after if they differ.
    pub(super) async fn reconfigure_node(&self, node: &Node, settings: &Config) -> Result<String, String> {
        let old = self.view(node);
        let mut new = old.reconfigured(settings)?;
        new.settings.values_mut().try_for_each(super::env::expand_all)?;
        let new = Arc::new(new);
        let view = new.clone();
        let programs =
            tokio::task::spawn_blocking(move || Ok::<_, String>((old.program()?, view.program()?)));
        let (before, after) = programs.await.map_err(|error| error.to_string())??;
        self.views.lock().insert(node.name.clone(), new);
        let setting = |(name, value): (&str, &serde_json::Value)| match value.as_str() {
            Some(path) if name == "bin" => format!("{name}={}", short(path)),
            Some(text) => format!("{name}={text}"),
            None => format!("{name}={value}"),
        };
        let settings = settings.iter().map(setting).collect::<Vec<_>>().join(", ");
        Ok(self.redact(match (before.as_ref().map(version), after.as_ref().map(version)) {
            (Some(before), Some(after)) if before != after => format!("{before} → {after} ({settings})"),
            _ => settings,
        }))
    }
}

/// The version of a program, or else its file's name and checksum.
fn version(program: &Program) -> String {
    let file = || format!("{} {}", short(&program.path), program.crc32.as_deref().unwrap_or_default());
    program.version.clone().unwrap_or_else(file)
}

/// The last two components of a path, which tell `v1/app` from `v2/app`.
fn short(path: &str) -> &str {
    let path = path.trim_end_matches('/');
    path.rmatch_indices('/').nth(1).map_or(path, |(at, _)| &path[at + 1..])
}
