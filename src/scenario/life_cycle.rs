//! The life cycle of a test's system: its actions, its preloaded data, and the changes that it tolerates.

use super::{
    Test,
    system::{Data, RunContext},
};
use crate::{
    adapter::life_cycle::{Action, LifeCycle},
    fault::Fault,
};
use checkers::{Mop, Op};
use nemesis::{AnyFault, Capability};
use serde_json::Value as Json;

/// Preloaded keys begin above those of any run, and fit a 32-bit column.
pub(crate) const FIRST_PRELOADED: i64 = 2_100_000_000;
const MOST_PRELOADED: u32 = 10_000_000;

/// Whether a fault starts a node with another program or other settings.
pub(crate) fn is_upgrade(fault: &AnyFault) -> bool {
    fault.restart().is_some_and(|restart| !restart.set.is_empty())
}

impl Test {
    pub(crate) fn life_cycle(&self) -> LifeCycle {
        self.system.definition().life_cycle()
    }

    /// The names of its faults that are maintenance, whether built in or declared.
    pub(crate) fn actions(&self) -> Vec<String> {
        self.custom_fault_names(|fault| fault.is_maintenance())
    }

    /// The names of its faults that another fault can interrupt, since they do not reserve their nodes.
    pub(crate) fn interruptible_faults(&self) -> Vec<String> {
        self.custom_fault_names(|fault| !fault.takes_down())
    }

    fn custom_fault_names(&self, is_wanted: fn(&dyn Fault) -> bool) -> Vec<String> {
        let Ok(known) = self.faults(&RunContext::default()) else { return vec![] };
        let faults = known.own().filter_map(|entry| entry.part.custom());
        faults.filter(|fault| is_wanted(fault.as_ref())).map(|fault| fault.name().to_owned()).collect()
    }

    /// The built-in action of this name, unless the user has a fault of that name.
    pub(crate) fn built_in_action(&self, name: &str) -> Option<Action> {
        let action = self.life_cycle().actions.iter().find(|action| action.name() == name)?;
        let declared = self.system.definition().faults(&RunContext::default());
        let is_taken =
            self.registry().faults.get(name).is_some() || declared.iter().any(|it| it.name() == name);
        (!is_taken).then_some(*action)
    }

    /// Why a built-in action does not suit this test.
    pub(crate) fn action_obstacle(&self, name: &str) -> Option<&'static str> {
        match self.built_in_action(name)? {
            Action::TransferLeader if !self.has_replicas() => Some("there is only one node"),
            Action::Compact if self.operations().contains(&"poll") => {
                Some("it would remove the old revisions that this workload reads")
            }
            _ => None,
        }
    }

    /// The faults that the system is stated to tolerate, rather than assumed to.
    pub(crate) fn listed_faults(&self) -> Vec<String> {
        let further = self.life_cycle().further_faults.into_iter().map(|kind| kind.to_string());
        self.system.definition().explored_faults(self).into_iter().flatten().chain(further).collect()
    }

    /// Under membership changes, ignores what the system is known to log when a node is removed.
    pub(crate) fn ignore_removal_noise(&mut self) {
        if let Some(noise) = self.life_cycle().removal_noise
            && self.plan().is_ok_and(|plan| plan.needs().contains(&Capability::Members))
            && !self.logs.ignore.iter().any(|known| known == noise)
        {
            self.logs.ignore.push(noise.to_owned());
        }
    }

    pub(crate) fn with_setting(&self, name: &str, value: &Json) -> Result<Test, String> {
        let mut test = self.clone();
        test.system.set(&workloads::Config::new().with(name, value.clone()))?;
        test.mistake().or_else(|| test.bundled_mistake()).map_or(Ok(test), Err)
    }

    /// A write that preloads a key, and the workload that it belongs to. `None` for declared operations.
    pub(crate) fn preloading_write(&self, key: i64) -> Option<(&'static str, Op)> {
        let name = self.workload().name();
        // An application may take a value for the id of an order, whatever its key.
        let (key, value) = (key.into(), if name == "counter" { 1 } else { key }.into());
        Some(match name {
            _ if self.profile().any_workload => ("register", Op::Write { key, value }),
            _ if !self.has_built_in_workload() => return None,
            "register" | "convergence" => (name, Op::Write { key, value }),
            // Such a system is not checked for earlier data, and may have only one set.
            "set" | "counter" if self.profile().data != Data::Fresh => (name, Op::Add { key, value }),
            "append" => (name, Op::Txn { mops: [Mop::Append { key, value }].into() }),
            "wr" | "long-fork" => (name, Op::Txn { mops: [Mop::Write { key, value }].into() }),
            _ => return None,
        })
    }

    pub(super) fn preload_mistake(&self) -> Option<String> {
        let count = self.workload.preload.filter(|count| *count > 0)?;
        // An invariant or a program may look at all data.
        let has_separate_keys = self.own_operations().is_some_and(|own| {
            own.rules().iter().any(|rule| rule.writes() && rule.needs_key() && rule.has_weight())
                && !own.has_invariants()
                && self.check_command().is_none()
        });
        if count > MOST_PRELOADED {
            Some(format!("`preload` is {count}; it must be at most {MOST_PRELOADED}"))
        } else if self.shares_servers() && !self.profile().any_workload {
            Some(
                "`preload` could overwrite data on servers that exist already: load them with `init` instead"
                    .to_owned(),
            )
        } else if self.preloading_write(FIRST_PRELOADED).is_none() && !has_separate_keys {
            Some(format!(
                "`preload` cannot keep its data apart from what the workload `{}` checks: load data with `init` instead",
                self.workload.name
            ))
        } else {
            None
        }
    }
}
