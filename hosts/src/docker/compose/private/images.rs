//! Builds every image from its current source under a tag of the run's own, so that the user's tags never move.

use super::{Choice, Rewrite};
use crate::docker::compose::resolved::{entries, entries_mut, items, items_mut, remove, text};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// An image to build before the project starts.
pub(crate) struct Build {
    pub(crate) service: String,
    /// The service's key `build`.
    pub(crate) definition: Value,
    /// A text to use in place of its Dockerfile.
    pub(crate) dockerfile: Option<String>,
    /// The services on whose images it is based.
    pub(crate) bases: BTreeSet<String>,
}

/// The user's tags of the images that the project builds, each with its service.
struct Tags<'a> {
    run: &'a str,
    builders: BTreeMap<String, String>,
}

impl Tags<'_> {
    fn of_run(&self, service: &str) -> String {
        format!("tribunal-{}:{service}", self.run)
    }

    /// The run's tag for a reference to an image that the project builds.
    fn replacement(&self, reference: &Value) -> Option<Value> {
        self.builders.get(normal(&text(reference))).map(|builder| json!(self.of_run(builder)))
    }

    /// The same for an image that a build reads, unless it is the build's own.
    fn base(&self, reference: &str, build: &mut Build) -> Option<String> {
        let builder = self.builders.get(normal(reference)).filter(|builder| **builder != build.service)?;
        build.bases.insert(builder.clone());
        Some(self.of_run(builder))
    }

    /// Bases a build on the run's images. Under the user's tag, `FROM shop-base` would find old code or nothing.
    fn rebase(&self, build: &mut Build, dockerfile: &str) {
        let (mut stages, mut rewritten) = (BTreeSet::new(), String::new());
        let mut arguments = BTreeMap::from_iter(
            entries(&build.definition["args"]).map(|(name, it)| (name.clone(), text(it))),
        );
        for line in dockerfile.split_inclusive('\n') {
            let words = Vec::from_iter(line.split_whitespace());
            let is = |instruction: &str| words.first().is_some_and(|it| it.eq_ignore_ascii_case(instruction));
            for (name, value) in words.iter().filter(|_| is("ARG")).filter_map(|word| word.split_once('=')) {
                let value = expand(value, &arguments);
                arguments.entry(name.to_owned()).or_insert(value);
            }
            let image = match is("FROM") {
                true => words[1..].iter().find(|word| !word.starts_with("--")).copied(),
                false => words
                    .iter()
                    .filter(|word| word.starts_with("--"))
                    .find_map(|word| word.split_once("from=")?.1.split(',').next()),
            };
            let replaced = image.filter(|image| !stages.contains(image)).and_then(|image| {
                let expanded = expand(image, &arguments);
                self.base(&expanded, build).map(|tag| line.replacen(image, &tag, 1))
            });
            rewritten += replaced.as_deref().unwrap_or(line);
            stages.extend(words.last().filter(|last| is("FROM") && Some(**last) != image).copied());
        }
        build.dockerfile = (rewritten != dockerfile).then_some(rewritten);
        for (name, context) in entries(&build.definition["additional_contexts"].clone()) {
            if let Some(tag) =
                text(context).strip_prefix("docker-image://").and_then(|it| self.base(it, build))
            {
                build.definition["additional_contexts"][name] = json!(format!("docker-image://{tag}"));
            }
        }
    }
}

/// A word of a Dockerfile without its quotes, and with `$A`, `${A}`, `${A:-default}` and `${A:+other}` replaced.
fn expand(word: &str, arguments: &BTreeMap<String, String>) -> String {
    let mut word = word.replace(['"', '\''], "");
    let is_after_name = |c: char| !c.is_alphanumeric() && c != '_';
    // From the right, so that a variable within a default is replaced first.
    for at in Vec::from_iter(word.rmatch_indices('$').map(|(at, _)| at)) {
        let rest = &word[at + 1..];
        let braced = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
        let (inner, after) = braced.unwrap_or(rest.split_at(rest.find(is_after_name).unwrap_or(rest.len())));
        let (name, modifier) = inner.split_at(inner.find(is_after_name).unwrap_or(inner.len()));
        let value = match (
            arguments.get(name).map_or("", String::as_str),
            modifier.trim_start_matches(':').split_at_checked(1),
        ) {
            ("", Some(("-", default))) => default,
            (value, Some(("+", other))) if !value.is_empty() => other,
            (value, _) => value,
        };
        word = [&word[..at], value, after].concat();
    }
    word
}

fn normal(reference: &str) -> &str {
    reference.trim_start_matches("docker.io/").trim_start_matches("library/").trim_end_matches(":latest")
}

pub(super) fn rewrite(project: &mut Value, rewrite: &mut Rewrite<'_>) {
    let (mut tags, mut builds) = (Tags { run: rewrite.request.run, builders: BTreeMap::new() }, Vec::new());
    for (name, service) in entries_mut(project, "services") {
        // Any other policy may pull a newer image under a tag that the user's stack uses too.
        let policy = text(&service["pull_policy"]);
        if policy != "never" {
            remove(service, "pull_policy");
        }
        let (mut definition, image) = (remove(service, "build"), text(&service["image"]));
        let pulls = !matches!(&*policy, "" | "build" | "if_not_present" | "missing" | "never");
        if pulls && !definition.is_object() {
            rewrite.out.review.warn(format!(
                "{name} may run an old {image}: `pull_policy: {policy}` is not applied, since it would move your tag. \
                 Run `docker compose pull {name}` first"
            ));
        } else if rewrite.resolved["services"][name]["build"]["pull"] == true {
            rewrite.out.review.warn(format!(
                "{name} may be built on old images: `pull: true` is not applied, since it would move your tags"
            ));
        }
        if !definition.is_object() {
            continue;
        } else if !image.is_empty() && rewrite.says(Choice::Shared, &format!("{name}.image")) {
            rewrite.out.review.note(format!("{name} is not built, and runs your image {image}"));
            continue;
        }
        let projects = rewrite.host.project_names.iter().cloned().chain([format!("tribunal-{}", tags.run)]);
        let generated = projects
            .filter(|_| image.is_empty())
            .flat_map(|it| [format!("{it}-{name}"), format!("{it}_{name}")]);
        let further = items(&rewrite.resolved["services"][name]["build"]["tags"]).map(text);
        for tag in generated.chain(further).chain([image.clone()]).filter(|tag| !tag.is_empty()) {
            tags.builders.entry(normal(&tag).to_owned()).or_insert(name.clone());
        }
        rewrite.out.review.note(format!("{name} is built from its current source"));
        (service["image"], service["pull_policy"]) = (json!(tags.of_run(name)), json!("never"));
        definition["labels"] = rewrite.request.labels.clone();
        builds.push(Build { service: name.clone(), definition, dockerfile: None, bases: BTreeSet::new() });
    }
    for (_, service) in entries_mut(project, "services") {
        if let Some(tag) = tags.replacement(&service["image"]) {
            (service["image"], service["pull_policy"]) = (tag, json!("never"));
        }
        for mount in items_mut(service, "volumes").filter(|mount| mount["type"] == "image") {
            tags.replacement(&mount["source"]).into_iter().for_each(|tag| mount["source"] = tag);
        }
    }
    for build in &mut builds {
        let inline = text(&build.definition["dockerfile_inline"]);
        tags.rebase(build, rewrite.host.dockerfiles.get(&build.service).unwrap_or(&inline));
    }
    while !builds.is_empty() {
        let is_ready = |build: &Build| builds.iter().all(|other| !build.bases.contains(&other.service));
        // In a cycle none is ready, and the builder reports the missing image.
        let next = builds.iter().position(is_ready).unwrap_or(0);
        rewrite.out.builds.push(builds.remove(next));
    }
}
