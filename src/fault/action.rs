//! An action of a built-in system, as a fault that plans can name.

use super::{Fault, FaultContext, FaultError, Observation};
use crate::adapter::{hooks::RunHooks, life_cycle::Action};
use async_trait::async_trait;
use parking_lot::Mutex;
use std::{collections::BTreeSet, sync::Arc};

struct BuiltInAction {
    action: Action,
    hooks: Arc<dyn RunHooks>,
    /// The steps that have succeeded and are not over.
    done: Mutex<BTreeSet<usize>>,
}

/// The fault that carries out an action with the client of a run.
pub(crate) fn as_fault(action: Action, hooks: Arc<dyn RunHooks>) -> Arc<dyn Fault> {
    Arc::new(BuiltInAction { action, hooks, done: Mutex::default() })
}

#[async_trait]
impl Fault for BuiltInAction {
    fn name(&self) -> &str {
        self.action.name()
    }

    fn doc(&self) -> &str {
        "maintenance that must change no result"
    }

    fn is_reversible(&self) -> bool {
        false
    }

    fn is_maintenance(&self) -> bool {
        true
    }

    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError> {
        for node in &context.targets {
            self.hooks.act(self.action, node).await?;
        }
        self.done.lock().insert(context.step);
        Ok(())
    }

    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError> {
        let is_done = self.done.lock().contains(&context.step);
        Ok(Observation::new(
            is_done,
            if is_done { "the server accepted it" } else { "there is nothing to undo" },
        ))
    }

    async fn heal(&self, context: &FaultContext) -> Result<(), FaultError> {
        self.done.lock().remove(&context.step);
        Ok(())
    }
}
