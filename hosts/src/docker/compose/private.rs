//! Turns the user's resolved project into the project of one run. Pure.
//!
//! Every key is private as it stands, or is rewritten here, or is shared. What is shared, which includes any key that
//! [`keys`] does not know, is an obstacle unless the test names it. The rules see each `pre_start` hook as a service.

mod images;
mod keys;
mod names;
mod networks;
mod storage;
#[cfg(test)]
mod tests;

use super::{
    Options, hooks,
    host::Host,
    resolved::{entries_mut, retain, text},
    review::{Remedy, Review},
};
use crate::agent::copy::Tree;
pub(super) use images::Build;
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// What a run asks for.
#[derive(Clone, Copy)]
pub(super) struct Request<'a> {
    pub(super) run: &'a str,
    /// By these, the run finds what it has made.
    pub(super) labels: &'a Value,
    pub(super) options: &'a Options,
    /// The services that must keep their addresses when they restart.
    pub(super) fixed: &'a [String],
    /// The engine's directory for the copies, each of which is named by its position.
    pub(super) copies_at: &'a Path,
}

/// The project of a run, with what must be done before it starts.
#[derive(Default)]
pub(super) struct Private {
    pub(super) project: Value,
    /// In the order in which they depend on each other.
    pub(super) builds: Vec<Build>,
    pub(super) copies: Vec<Tree>,
    /// The host's directories that are mounted as they are, since nothing can write to them.
    pub(super) read_only: Vec<PathBuf>,
    pub(super) review: Review,
}

pub(super) fn project(original: &Value, request: Request<'_>, host: &Host) -> Private {
    let resolved = &hooks::as_services(original);
    let mut project = resolved.clone();
    let mut rewrite = Rewrite { resolved, request, host, matched: BTreeSet::new(), out: Private::default() };
    keys::rewrite(&mut project, &mut rewrite);
    names::rewrite(&mut project, &mut rewrite);
    networks::rewrite(&mut project, &mut rewrite);
    storage::rewrite(&mut project, &mut rewrite);
    images::rewrite(&mut project, &mut rewrite);
    rewrite.label_services(&mut project);
    rewrite.refuse_unmatched_entries();
    hooks::restore(&mut project, original);
    Private { project, ..rewrite.out }
}

/// What a test says about a volume or a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Choice {
    Shared,
    Empty,
}

struct Rewrite<'a> {
    resolved: &'a Value,
    request: Request<'a>,
    host: &'a Host,
    /// The entries of `cluster.shared` and `cluster.empty` that have named something.
    matched: BTreeSet<(Choice, &'a str)>,
    out: Private,
}

impl<'a> Rewrite<'a> {
    fn entries(&self, choice: Choice) -> &'a [String] {
        if choice == Choice::Shared { &self.request.options.shared } else { &self.request.options.empty }
    }

    fn says(&mut self, choice: Choice, name: &str) -> bool {
        let entry = self.entries(choice).iter().find(|entry| *entry == name);
        self.matched.extend(entry.map(|entry| (choice, entry.as_str())));
        entry.is_some()
    }

    /// Refuses what cannot be private, unless the test names it as shared.
    fn require_consent(&mut self, name: &str, why: String) {
        if self.says(Choice::Shared, name) {
            self.out.review.note(format!("{name} is shared: {why}"));
        } else {
            self.out.review.refuse(name, Remedy::Share, why);
        }
    }

    /// The test's name for a volume or a network. It includes the section if the key alone would mean both.
    fn name_of(&self, section: &str, key: &str) -> String {
        let is_ambiguous =
            ["volumes", "networks"].iter().all(|section| self.resolved[section].get(key).is_some());
        if is_ambiguous { format!("{section}.{key}") } else { key.to_owned() }
    }

    /// Makes a volume or a network the run's own, unless the test shares it. Returns what the test says.
    fn claim(&mut self, section: &str, key: &str, definition: &mut Value) -> Option<Choice> {
        let (name, own) = (self.name_of(section, key), format!("tribunal-{}_{key}", self.request.run));
        let theirs = Some(text(&definition["name"])).filter(|theirs| !theirs.is_empty() && *theirs != own);
        let names =
            [Some(name.clone()), Some(format!("{section}.{key}")), theirs.clone().filter(|it| it != key)];
        let can_be_shared =
            theirs.is_some() || ["driver", "driver_opts"].iter().any(|key| definition.get(key).is_some());
        let choices = [Choice::Empty].into_iter().chain(can_be_shared.then_some(Choice::Shared));
        let choice =
            choices.into_iter().find(|choice| names.iter().flatten().any(|name| self.says(*choice, name)));
        if choice == Some(Choice::Shared) {
            self.out.review.note(format!("{name} is shared"));
            self.out.review.is_exclusive = true;
            if theirs.is_some() {
                // Without the run's labels, it is never removed.
                *definition = json!({"name": definition["name"], "external": true});
                return choice;
            }
        }
        retain(definition, |key| key != "external");
        (definition["name"], definition["labels"]) = (json!(own), self.request.labels.clone());
        choice
    }

    /// Programs that watch the engine act on labels: the user's Traefik would send requests to the run's containers.
    /// So a label stays only if the test's commands, or a service with access to the engine, may read it.
    fn label_services(&self, project: &mut Value) {
        let shared = &self.request.options.shared;
        let shares_engine = shared
            .iter()
            .any(|it| ["docker.sock", "podman.sock", ".use_api_socket"].iter().any(|end| it.ends_with(end)));
        for (_, service) in entries_mut(project, "services") {
            let mut labels = service["labels"].as_object().cloned().unwrap_or_default();
            labels.retain(|key, _| shares_engine || self.host.mentions.names.contains(key));
            labels.extend(self.request.labels.as_object().cloned().unwrap_or_default());
            service["labels"] = labels.into();
        }
    }

    fn refuse_unmatched_entries(&mut self) {
        for (choice, key, state) in
            [(Choice::Shared, "shared", "be shared"), (Choice::Empty, "empty", "start empty")]
        {
            for entry in self.entries(choice) {
                let why = if choice == Choice::Shared && self.entries(Choice::Empty).contains(entry) {
                    "it is in both `cluster.shared` and `cluster.empty`".to_owned()
                } else if !self.matched.contains(&(choice, entry)) {
                    format!(
                        "it is in `cluster.{key}`, but the project uses nothing of that name that can {state}. A path \
                         begins with `./`, `/` or `~/`, as in the Compose file."
                    )
                } else {
                    continue;
                };
                self.out.review.refuse(entry, Remedy::Other, why);
            }
        }
    }
}
