//! Restarts that are rolling or change a node's settings.
//!
//! ```yaml
//! - {at: 9s, do: {fault: restart, target: all, rolling: 2s, set: {bin: ./app-v2}}}
//! ```

use crate::{AnyFault, Fault, NodeName, Plan, PlanError, Span, Target, custom::Options, plan::Explicit};
use serde::Serialize;

/// A `restart` with `rolling` or `set`.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct Restart {
    /// The restart itself.
    #[serde(flatten)]
    pub fault: Box<Fault>,
    /// The time from one node's restart to the next. The next also waits until that node serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolling: Option<Span>,
    /// The settings that the targets have from then on.
    #[serde(skip_serializing_if = "Options::is_empty")]
    pub set: Options,
}

impl Restart {
    pub(crate) fn describe(&self) -> String {
        let rolling = if self.rolling.is_some() { "rolling " } else { "" };
        let setting = |(name, value): (&String, &serde_json::Value)| match value.as_str() {
            Some(text) => format!(", {name}={text}"),
            None => format!(", {name}={value}"),
        };
        format!("{rolling}{}{}", self.fault.describe(), self.set.iter().map(setting).collect::<String>())
    }
}

impl Plan<AnyFault> {
    /// Its restarts that are rolling or change settings.
    pub fn restarts(&self) -> impl Iterator<Item = &Restart> {
        self.faults().filter_map(AnyFault::restart)
    }

    /// The plan with each rolling restart replaced by one step per node.
    ///
    /// # Errors
    /// If a rolling restart is in a lane, or its targets are not known in advance.
    pub fn unrolled(mut self, nodes: &[NodeName]) -> Result<Self, PlanError> {
        let rolling = |fault: &AnyFault| fault.restart().and_then(|r| Some((r.clone(), r.rolling?)));
        if self.lanes.iter().flat_map(|lane| &lane.faults).any(|fault| rolling(fault).is_some()) {
            return Err(PlanError("`rolling` belongs in `steps`, not in a lane".to_owned()));
        }
        for step in std::mem::take(&mut self.steps) {
            let Some((restart, interval)) = rolling(&step.fault) else {
                self.steps.push(step);
                continue;
            };
            let targets = match &restart.fault.target {
                Target::All => nodes,
                Target::Named(names) => names,
                _ => {
                    return Err(PlanError(
                        "`rolling` needs a `target`: all, a role or node names".to_owned(),
                    ));
                }
            };
            for (i, node) in (0..).zip(targets) {
                let mut one = restart.clone();
                one.fault.target = Target::Named(vec![node.clone()]);
                let at = Span(step.at.0.saturating_add(interval.0.saturating_mul(i)));
                self.steps.push(Explicit { at, lasts: step.lasts, fault: AnyFault::Restart(one) });
            }
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Planned;

    fn unrolled(text: &str) -> Result<Plan<AnyFault>, String> {
        let plan: Plan<AnyFault> = serde_yaml::from_str(text).map_err(|e| e.to_string())?;
        plan.unrolled(&["n1".into(), "n2".into()]).map_err(|e| e.to_string())
    }

    #[test]
    fn a_rolling_restart_is_one_step_per_node_and_survives_being_stored() {
        let plan =
            unrolled("steps: [{at: 9s, do: {fault: restart, target: all, rolling: 2s, set: {bin: v2}}}]")
                .unwrap();
        let steps: Vec<_> = plan.steps.iter().map(|step| (step.at, step.fault.describe())).collect();
        let expected = [(9_000, "rolling restart n1, bin=v2"), (11_000, "rolling restart n2, bin=v2")];
        assert_eq!(steps, expected.map(|(at, text)| (Span::ms(at), text.to_owned())));
        assert_eq!(unrolled(&serde_yaml::to_string(&plan).unwrap()).unwrap(), plan);
    }

    #[test]
    fn what_cannot_be_honoured_is_refused() {
        for (text, why) in [
            ("steps: [{at: 1s, do: {fault: kill}}]", "missing field `for`"),
            ("steps: [{at: 1s, for: 1s, do: {fault: kill, rolling: 1s}}]", "belong to `restart`"),
            ("steps: [{at: 1s, for: 1s, do: {fault: mine, set: {a: 1}}}]", "belong to `restart`"),
            ("steps: [{at: 1s, do: {fault: restart, rolling: 1s}}]", "needs a `target`"),
            (
                "lanes: [{every: 1s, for: 1s, faults: [{fault: restart, target: all, rolling: 1s}]}]",
                "in `steps`",
            ),
        ] {
            let error = unrolled(text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
        }
    }
}
