//! `system.faults`: faults that are commands.
//!
//! ```yaml
//! faults:
//!   leave: {do: [./admin, remove, "{{ node.name }}"], undo: [./admin, add, "{{ node.name }}"], seen: [./admin, gone]}
//! ```

use super::{Declared, DeclaredAdapter, Template, members::REMOVE_MEMBER, template};
use crate::fault::{Fault, FaultContext, FaultError, FaultOptions, Observation};
use async_trait::async_trait;
use hosts::command::{self, Finished, OnExit};
use nemesis::Span;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    process::Command,
    sync::{Arc, OnceLock},
    time::Duration,
};

/// The time limit of each command, unless the fault sets one.
const TIMEOUT: Span = Span::ms(10_000);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", expecting = "a fault")]
pub(super) struct FaultSpec {
    #[serde(default, skip_serializing_if = "String::is_empty")]
    doc: String,
    #[serde(rename = "do")]
    pub(super) inject: Vec<Template>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) undo: Vec<Template>,
    /// Exits with 0 while the fault is in effect.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) seen: Vec<Template>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) timeout: Option<Span>,
    /// Whether its targets may stop serving or exit. They may unless it says otherwise.
    #[serde(skip_serializing_if = "Option::is_none")]
    takes_down: Option<bool>,
    /// The options that a plan may give it, with their defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    options: BTreeMap<String, Json>,
}

impl FaultSpec {
    pub(super) fn limit(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT).0
    }

    pub(super) fn takes_down(&self) -> bool {
        self.takes_down.unwrap_or(true)
    }

    pub(super) fn is_maintenance(&self) -> bool {
        !self.takes_down() && self.undo.is_empty()
    }

    pub(super) fn templates(&self) -> impl Iterator<Item = &Template> {
        self.inject.iter().chain(&self.undo).chain(&self.seen)
    }

    /// What its templates know in addition to the nodes.
    pub(super) fn variables(&self, context: &FaultContext) -> Json {
        let mut options = self.options.clone();
        options.extend(context.options.0.clone());
        let targets: Vec<&str> = context.targets.iter().map(|node| &*node.name).collect();
        json!({"options": options, "targets": targets, "seed": context.seed, "duration": context.duration.as_secs_f64()})
    }
}

impl Declared {
    /// What the templates of a fault are tried with.
    pub(super) fn sample_variables(&self, name: &str, fault: &FaultSpec) -> Json {
        match name {
            REMOVE_MEMBER => self.member_variables(&self.sample(3)),
            _ => fault.variables(&FaultContext::default()),
        }
    }

    pub(super) fn command_faults(&self, run: &str) -> Vec<Arc<dyn Fault>> {
        let system = Arc::new(self.clone());
        let fault = |(name, spec): (&String, &FaultSpec)| -> Arc<dyn Fault> {
            Arc::new(CommandFault {
                name: name.clone(),
                spec: spec.clone(),
                system: system.clone(),
                run: run.to_owned(),
                adapter: OnceLock::new(),
                active: Mutex::default(),
            })
        };
        self.faults.iter().filter(|(name, _)| *name != REMOVE_MEMBER).map(fault).collect()
    }
}

struct CommandFault {
    name: String,
    spec: FaultSpec,
    system: Arc<Declared>,
    run: String,
    /// Resolves passwords and redacts them. Made on first use, since plans are validated often.
    adapter: OnceLock<DeclaredAdapter>,
    /// The steps in force, each with what undoes it if the tester ends first.
    active: Mutex<BTreeMap<usize, Vec<OnExit>>>,
}

impl CommandFault {
    fn adapter(&self) -> &DeclaredAdapter {
        self.adapter.get_or_init(|| DeclaredAdapter::new((*self.system).clone(), self.run.clone(), None))
    }

    /// One command for each target; identical ones count once.
    fn commands(&self, words: &[Template], context: &FaultContext) -> Result<Vec<Command>, String> {
        let (mut seen, mut all) = (BTreeSet::new(), Vec::new());
        for node in context.targets.iter().filter(|_| !words.is_empty()) {
            let view = self.adapter().view(node);
            let scope = view.scope(node, &self.run, self.spec.variables(context));
            if let Some(word) = words.iter().find(|word| word.is_undefined_in(&scope)) {
                return Err(format!("`{}` has no value for {}", word.source(), node.name));
            }
            if seen.insert(template::command(words, &scope)?) {
                all.push(view.local_command(words, &scope)?);
            }
        }
        Ok(all)
    }

    /// Runs the commands one after the other, all of them even if one fails.
    async fn run(
        &self,
        key: &str,
        words: &[Template],
        context: &FaultContext,
    ) -> Result<Vec<Finished>, String> {
        let mut results = Vec::new();
        for command in self.commands(words, context)? {
            results.push(command::run(command, self.spec.limit()).await.and_then(|finished| {
                // A shell exits with 126 or 127 if it cannot run a program.
                let says_no = key == "seen" && finished.status.code().is_some_and(|code| code < 126);
                if finished.status.success() || says_no { Ok(finished) } else { Err(finished.summary()) }
            }));
        }
        let all: Result<_, String> = results.into_iter().collect();
        all.map_err(|why| self.adapter().redact(format!("`{key}`: {why}")))
    }
}

#[async_trait]
impl Fault for CommandFault {
    fn name(&self) -> &str {
        &self.name
    }

    fn doc(&self) -> &str {
        &self.spec.doc
    }

    fn validate(&self, options: &FaultOptions) -> Result<(), FaultError> {
        options.only(&Vec::from_iter(self.spec.options.keys().map(String::as_str)))
    }

    fn takes_down(&self) -> bool {
        self.spec.takes_down()
    }

    fn is_maintenance(&self) -> bool {
        self.spec.is_maintenance()
    }

    fn is_reversible(&self) -> bool {
        !self.spec.undo.is_empty()
    }

    /// Each command has its own limit, and there may be one for every node.
    fn timeout(&self) -> Duration {
        self.spec.limit().saturating_mul(64)
    }

    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError> {
        // Armed first: the tester may end while `do` runs.
        let undo = self.commands(&self.spec.undo, context)?;
        let armed =
            undo.iter().map(|command| OnExit::new(command, self.spec.limit())).collect::<Result<_, _>>()?;
        self.active.lock().insert(context.step, armed);
        self.run("do", &self.spec.inject, context).await?;
        Ok(())
    }

    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError> {
        let active = self.active.lock().contains_key(&context.step);
        if !active && self.spec.undo.is_empty() {
            return Ok(Observation::new(false, "there is nothing to undo"));
        }
        if self.spec.seen.is_empty() {
            let key = if active { "do" } else { "undo" };
            let doubt = if self.spec.is_maintenance() { "" } else { "; there is no `seen` to confirm it" };
            return Ok(Observation::new(active, format!("`{key}` succeeded{doubt}")));
        }
        let all = self.run("seen", &self.spec.seen, context).await?;
        let shown = all
            .iter()
            .find(|finished| finished.status.success())
            .or(all.first())
            .ok_or("it has no target")?;
        Ok(Observation::new(
            shown.status.success(),
            self.adapter().redact(format!("`seen`: {}", shown.summary())),
        ))
    }

    async fn heal(&self, context: &FaultContext) -> Result<(), FaultError> {
        if self.active.lock().contains_key(&context.step) {
            self.run("undo", &self.spec.undo, context).await?;
            self.active.lock().remove(&context.step).into_iter().flatten().for_each(OnExit::cancel);
        }
        Ok(())
    }
}
