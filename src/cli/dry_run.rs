//! `--dry-run`: checks a plan and prints it, without starting or storing anything.

use super::{Failure, flags::OutputFlags};
use crate::{
    runner::image::CrashImage,
    scenario::{compose, plan::RunPlan},
    trial::{images, kubernetes, refuse_anywhere},
};
use serde_json::{Value as Json, json};

/// Prints `text` or, with `--json`, the `fields` and the test. On Kubernetes it adds the pods that the
/// plan would create or touch, and under Compose what is copied, replaced or shared.
pub(super) fn print(
    plan: &RunPlan,
    output: &OutputFlags,
    text: &str,
    mut fields: Json,
) -> Result<(), Failure> {
    refuse_anywhere(plan)?;
    let image = images::read(plan)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let pods = runtime.block_on(kubernetes::check(plan))?;
    let project = compose::review(&plan.scenario).map_err(anyhow::Error::msg)?.notes;
    if output.format.json {
        (fields["test"], fields["warnings"]) = (json!(plan.scenario.concealed()?), json!(plan.warnings()));
        if !pods.is_empty() {
            fields["pods"] = pods.into();
        }
        if !project.is_empty() {
            fields["compose"] = project.into();
        }
        if let Some(CrashImage { manifest, .. }) = &image {
            fields["image"] = json!({"crashes": manifest.crashes, "events": manifest.events});
        }
        outln!("{fields}");
    } else if let Some(image) = &image {
        out!("{}", describe_recovery(plan, image));
    } else {
        out!("{text}");
        pods.iter().for_each(|pod| outln!("pod       {pod}"));
        project.iter().for_each(|note| outln!("compose   {note}"));
    }
    Ok(())
}

/// A run that starts from a crash image has no load and no faults of its own.
fn describe_recovery(plan: &RunPlan, CrashImage { manifest, .. }: &CrashImage) -> String {
    let test = &plan.scenario;
    let directory = test.recover_from.iter().map(|directory| {
        ("image", format!("{}, after {} events of the history", directory.display(), manifest.events))
    });
    let site = manifest.site.iter().map(|site| {
        ("site", format!("{} and the ports {:?}, as recorded", site.directory.display(), site.ports))
    });
    let head = [
        ("test", format!("{} (seed {})", test.name, plan.seed)),
        ("cluster", format!("{} nodes, {}", plan.nodes.len(), test.profile().summary)),
    ];
    let crashes = manifest.crashes.iter().map(|crash| ("crash", crash.fault.clone()));
    let check =
        ("check", "start the nodes on a copy of the image, then read, write and read again".to_owned());
    let warnings = plan.warnings().into_iter().map(|warning| ("warning", warning));
    lines(head.into_iter().chain(directory).chain(crashes).chain(site).chain([check]).chain(warnings))
}

/// Lines in the layout of [`RunPlan::describe`]. Those without a value are left out.
pub(super) fn lines(all: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let given = all.into_iter().filter(|(_, value)| !value.is_empty());
    given.map(|(label, value)| format!("{label:9} {value}\n")).collect()
}
