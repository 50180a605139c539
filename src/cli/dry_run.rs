//! `--dry-run`: checks a plan and prints it, without starting or storing anything.

use super::{Failure, flags::OutputFlags};
use crate::{
    scenario::plan::RunPlan,
    trial::{kubernetes, refuse_anywhere},
};
use serde_json::{Value as Json, json};

/// Prints `text` or, with `--json`, the `fields` and the test. On Kubernetes it adds the pods that the
/// plan would create or touch.
pub(super) fn print(
    plan: &RunPlan,
    output: &OutputFlags,
    text: &str,
    mut fields: Json,
) -> Result<(), Failure> {
    refuse_anywhere(plan)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let pods = runtime.block_on(kubernetes::check(plan))?;
    if output.format.json {
        (fields["test"], fields["warnings"]) = (json!(plan.scenario), json!(plan.warnings()));
        if !pods.is_empty() {
            fields["pods"] = pods.into();
        }
        outln!("{fields}");
    } else {
        out!("{text}");
        pods.iter().for_each(|pod| outln!("pod       {pod}"));
    }
    Ok(())
}

/// Lines in the layout of [`RunPlan::describe`]. Those without a value are left out.
pub(super) fn lines(all: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let given = all.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(label, value)| format!("{label:9} {value}\n")).collect()
}
