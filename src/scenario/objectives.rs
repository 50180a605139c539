//! What a system has to achieve beside being correct: the section `objectives` of a test file.
//!
//! ```yaml
//! objectives:
//!   converge-within: 5s
//!   availability: {max-gap: 10s, recover-within: 5s}
//!   latency: [{operation: read, p99: 50ms}]
//! ```
//! Each objective is a field, left out if nothing is demanded. How they are judged:
//! [`crate::analysis::objectives`].

use checkers::properties::{AvailabilityOptions, LatencyObjective, LatencyObjectives};
use nemesis::{AnyFault, Plan, Planned, Span, Surge};
use serde::{Deserialize, Serialize};

/// What is demanded; nothing by default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case", expecting = "struct Objectives")]
pub(crate) struct ObjectivesSection {
    /// How soon all replicas must have come to the same state once faults are healed and writing
    /// has stopped.
    #[serde(alias = "converge_within", skip_serializing_if = "Option::is_none")]
    pub(crate) converge_within: Option<Span>,
    /// The longest time without a success, and how soon after a heal all must be served again.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) availability: AvailabilityOptions,
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) recovery: RecoveryObjectives,
    /// How fast operations must be.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) latency: LatencyObjectives,
    /// The least operations that must succeed each second, on average over the load.
    #[serde(alias = "answers_per_second", skip_serializing_if = "Option::is_none")]
    #[serde(alias = "throughput")]
    pub(crate) answers_per_second: Option<f64>,
    /// The most messages between nodes for each operation, on average.
    #[serde(alias = "messages_per_operation", skip_serializing_if = "Option::is_none")]
    pub(crate) messages_per_operation: Option<f64>,
}

/// Bounds on what each fault may do to the rate of successes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(crate) struct RecoveryObjectives {
    /// How soon after a heal the rate must be back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) throughput_within: Option<Span>,
    /// The largest fraction of the rate that may be lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) max_drop: Option<f64>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl ObjectivesSection {
    /// Whether nothing is demanded.
    pub(crate) fn is_none(&self) -> bool {
        *self == ObjectivesSection::default()
    }

    /// What cannot be demanded of such a workload, if anything.
    pub(super) fn mistake(&self, test: &super::Test) -> Option<String> {
        if self.converge_within.is_some() && !test.samples_replicas() {
            let with = workloads::WORKLOADS.iter().filter(|w| w.checkers().contains(&"convergence"));
            let with: Vec<&str> = with.map(|w| w.name()).collect();
            return Some(format!(
                "`converge-within` applies to workloads that are checked for convergence ({}); `{}` is not",
                with.join(", "),
                test.workload.name
            ));
        }
        let is_stable =
            |objective: &&LatencyObjective| objective.operation.as_deref() == Some(LatencyObjective::STABLE);
        for stable in self.latency.0.iter().filter(is_stable) {
            if !test.workload().checkers().contains(&"set-full") {
                return Some(
                    "`stable` latency is measured only in the workloads set, broadcast and g-set".to_owned(),
                );
            }
            if stable.path.is_some() || stable.faults.is_some() || stable.from != Default::default() {
                return Some("`stable` latency takes no `path`, `faults` or `from`".to_owned());
            }
        }
        let faults = test.faults(&super::system::RunContext::default()).ok()?;
        let known = |kind: &&String| faults.get(kind).is_some() || *kind == Surge::NAME;
        if let Some(kind) = self.availability.recover_after.keys().find(|kind| !known(kind)) {
            return Some(format!("`{kind}` in `recover-after` is not a kind of fault: see `tribunal list`"));
        }
        let numbers = [
            ("answers-per-second", self.answers_per_second),
            ("messages-per-operation", self.messages_per_operation),
        ];
        if let Some((name, number)) =
            numbers.into_iter().find(|(_, n)| n.is_some_and(|n| !(n > 0.0 && n.is_finite())))
        {
            return Some(format!("`{name}` is {}; it must be more than 0", number.unwrap_or_default()));
        }
        if let Some(drop) = self.recovery.max_drop.filter(|drop| !(*drop > 0.0 && *drop < 1.0)) {
            return Some(format!("`max-drop` is {drop}; it must be a fraction between 0 and 1, such as 0.5"));
        }
        if self.recovery.throughput_within.is_some_and(|span| span.is_zero()) {
            return Some("`throughput-within` is zero; it must be more than 0".to_owned());
        }
        if self.converge_within.is_some_and(|span| span.is_zero()) {
            return Some("`converge-within` is zero; it must be more than 0".to_owned());
        }
        None
    }
}

impl super::Test {
    /// Why a run of it would miss its throughput whatever the system does, if so. `bench` chooses the rates itself, so
    /// this is no mistake in the file.
    pub(crate) fn unreachable_throughput(&self) -> Option<String> {
        let (wanted, rate) = (self.objectives.answers_per_second?, self.load.rate);
        let factors = |plan: Plan<AnyFault>| {
            plan.faults().filter_map(Planned::surge).map(|surge| surge.factor).fold(1.0, f64::max)
        };
        (rate > 0.0 && wanted > rate * self.plan().map_or(1.0, factors)).then(|| {
            format!(
                "the objective `throughput` is {wanted}, but the load sends only {rate} operations per second: raise \
                 `load.rate`, or set it to 0 for a closed loop"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::installed;

    #[test]
    fn a_throughput_above_the_rate_cannot_be_reached() {
        let is_refused = |rate: u32| {
            let text = format!("{{load: {{rate: {rate}}}, objectives: {{throughput: 50}}}}");
            installed::parse("test.yaml", &text).unwrap().unreachable_throughput().is_some()
        };
        assert_eq!([49, 50, 0].map(is_refused), [true, false, false]);
    }

    #[test]
    fn either_spelling_is_read_and_mistakes_are_shown_where_they_stand() {
        for spelling in ["converge-within", "converge_within"] {
            let text = format!("{{workload: {{name: convergence}}, objectives: {{{spelling}: 5s}}}}");
            let scenario = installed::parse("test.yaml", &text).unwrap();
            assert_eq!(scenario.objectives.converge_within, Some(nemesis::Span::ms(5000)));
        }
        let wrong = [
            "workload: {name: convergence}\nobjectives: {converge-withn: 5s}",
            "workload: {name: convergence}\nobjectives: {converge-within: soon}",
            "workload: {name: convergence}\nobjectives: {converge-within: 0s}",
            "objectives: {converge-within: 5s}",
            "objectives: {answers-per-second: .nan}",
            "objectives: {availability: {recover-after: {kil: 5s}}}",
            "workload: {name: convergence}\nbounds:\n  stand-still: 30s",
            "workload: {name: convergence}\nload: {retries: 1}",
            "workload: {name: convergence, read-mode: lease}",
        ];
        let told = wrong.map(|text| installed::parse("test.yaml", text).unwrap_err().to_string());
        insta::assert_snapshot!(told.join("\n\n"));
    }
}
