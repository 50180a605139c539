//! Gives `${COMPOSE_PROJECT_NAME}` the user's value wherever it names something that must exist already. Pure.
//!
//! Elsewhere it keeps the run's value, since a service may derive a prefix or the name of a container from it. The
//! result is made private like a project in which the user's name is written out.

use super::{
    hooks,
    resolved::{add_alias, entries_mut, text},
};
use serde_json::Value;

/// `own` is resolved under the name of the run, and `users` under that of the user's project.
pub(super) fn adopted(original: Value, users: &Value) -> Value {
    let mut own = hooks::as_services(&original);
    let users = &hooks::as_services(users);
    let take = |of: &mut Value, from: &Value, key: &str| {
        from.get(key).into_iter().for_each(|value| of[key] = value.clone());
    };
    for (name, service) in entries_mut(&mut own, "services") {
        let users = &users["services"][name];
        ["build", "image", "volumes"].into_iter().for_each(|key| take(service, users, key));
        // A configuration file may have this name written out.
        if service["container_name"] != users["container_name"] {
            add_alias(service, &text(&users["container_name"]));
        }
    }
    let run = text(&own["name"]);
    for section in ["configs", "networks", "secrets", "volumes"] {
        for (key, definition) in entries_mut(&mut own, section).filter(|(_, it)| it.is_object()) {
            let users = &users[section][key];
            ["driver_opts", "file"].into_iter().for_each(|key| take(definition, users, key));
            if definition["external"] == true || definition["name"] != format!("{run}_{key}") {
                take(definition, users, "name");
            }
        }
    }
    take(&mut own, users, "name");
    hooks::restore(&mut own, &original);
    own
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_exists_has_the_users_name_and_what_is_made_has_that_of_the_run() {
        let project = |exists: &str, made: &str, networks: &str| -> Value {
            let text = format!(
                "{{name: {exists}, services: {{a: {{image: {exists}-base, build: {{args: {{B: {exists}}}}}, \
                 volumes: ['/{exists}:/d'], environment: {{DB: {made}-db-1}}, container_name: {made}-a, {networks}}}}}, \
                 volumes: {{new: {{name: {made}_new}}, old: {{name: {exists}_old, external: true}}}}, \
                 secrets: {{s: {{name: {made}_s, file: /{exists}.key}}}}}}"
            );
            serde_yaml::from_str(&text).unwrap()
        };
        assert_eq!(
            adopted(project("run", "run", ""), &project("shop", "shop", "")),
            project("shop", "run", "networks: {default: {aliases: [shop-a]}}")
        );
    }
}
