//! `tribunal check --online`: checks linearizability while the file is read.

use super::{
    Args,
    input::Input,
    select::{LINEARIZABLE, Request, entry},
    stored::StoredRun,
};
use anyhow::{Context, Result, bail};
use checkers::{Budget, DynModel, ModelName, Value, Verdict, jsonl::Reader};
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

/// The verdict, and the run that the history belongs to.
pub(super) fn check(args: &Args, request: &Request, input: &Input) -> Result<(Verdict, Option<StoredRun>)> {
    if request.entry.is_some_and(|entry| entry.name != LINEARIZABLE) {
        bail!("--online works only with the checker linearizable");
    }
    if request.settings.initial != Value::Nil || args.html.is_some() || args.keyed.is_some() {
        bail!("--online cannot be combined with --initial, --keyed and --html");
    }
    request.refuse_unused(&[entry(LINEARIZABLE)?])?;
    let context = || format!("in {input} (--online reads jsonl only)");
    let (bar, text) = input.open()?;
    let mut reader = Reader::new(text).with_context(context)?;
    let run = StoredRun::find(input, &reader.header)?;
    let (mut model, mut own_model) = (request.settings.model, request.own_model);
    for choice in run.as_ref().map(|run| request.for_run(run)).transpose()?.unwrap_or_default() {
        if choice.entry.name != LINEARIZABLE {
            bail!(
                "--online works only with the checker linearizable, and this run needs {}",
                choice.entry.name
            );
        }
        (model, own_model) = (choice.settings.model, choice.own_model);
    }
    if run
        .as_ref()
        .and_then(|run| run.plan.scenario.own_operations())
        .is_some_and(|declared| !declared.has_model())
    {
        bail!("--online works only with the checker linearizable, and this run declares no model");
    }
    let cancel = Arc::new(AtomicBool::new(false));
    let (limit, alarm) = (args.time_limit.0, cancel.clone());
    std::thread::spawn(move || {
        std::thread::sleep(limit);
        alarm.store(true, Relaxed);
    });
    let budget = Budget::new(cancel.clone(), args.memory << 20);
    let built_in = DynModel::from(model.unwrap_or(ModelName::CasRegister));
    let mut checker = own_model.map_or(&built_in, |model| &model.part).online(budget);
    let mut stopped_at = None;
    while stopped_at.is_none()
        && let Some(event) = reader.next().with_context(context)?
    {
        checker.see(&event);
        stopped_at = cancel.load(Relaxed).then_some(event.index);
    }
    bar.finish_and_clear();
    input.note_cut(reader.cut.as_ref());
    // A violation is certain, however little of the rest was seen.
    let verdict = match stopped_at.filter(|_| checker.violation().is_none()) {
        Some(index) => Verdict::unknown(
            LINEARIZABLE,
            format!("not decided within {}: event {index} was reached", args.time_limit),
        ),
        None => checker.finish(),
    };
    Ok((verdict, run))
}
