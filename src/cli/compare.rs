//! `tribunal compare`: its flags, and its directory in the store.

use super::{
    Failure, OrArguments, batch, budget, dry_run,
    flags::{
        Change, CommonFlags, FaultFlags, OutputFlags, Purpose, RateFlag, SeedFlag, SystemFlags, TestFlags,
    },
    gain_privileges, heading, runner, runtime,
};
use crate::{
    compare::{
        Margin, Margins, SIDES,
        live::Experiment,
        page, report, stored,
        summary::{self, Comparison},
        variants::Variants,
    },
    diagnostic::notice,
    exit,
    scenario::{Test, plan::RunPlan},
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Context, Result, bail};
use clap::builder::Resettable;
use hosts::store::Store;
use nemesis::Span;
use serde_json::json;
use std::{
    fs,
    path::{Path, PathBuf},
};

#[derive(Debug, clap::Args)]
#[command(
    override_usage = "tribunal compare [OPTIONS] [TEST] [--base <NAME=VALUE>] --new <NAME=VALUE>\n       \
                      tribunal compare [OPTIONS] <BASE> <NEW>",
    mut_arg("test", |arg| {
        arg.index(1).value_name("TEST|BASE").help("The test to run; or the stored baseline: a run, a benchmark, or a directory of either")
    }),
    mut_arg("time_limit", |arg| arg.help("How long each run lasts [default: the test's, or 2s without faults]")),
    mut_arg("seed", |arg| arg.help("The seed of the first pair of runs [default: the test's, or random]")),
    mut_arg("verbose", |arg| arg.help("Print the progress within each run")),
    mut_arg("store", |arg| {
        arg.help("The directory in which runs and reports are stored [default: store; none for stored results]")
    }),
    mut_arg("service", |arg| arg.requires(Resettable::Reset)),
    mut_args = only_for_variants,
)]
pub(super) struct Args {
    /// The stored candidate, in the same form as the baseline
    #[arg(index = 2, value_name = "NEW")]
    candidate: Option<PathBuf>,
    /// How the baseline differs from the test: bin=DIR, image=IMAGE, compose=FILE, system=FILE|NAME, or a setting of the
    /// system; may be repeated
    #[arg(long, value_name = "NAME=VALUE", help_heading = heading::SYSTEM)]
    base: Vec<Change>,
    /// How the candidate differs from the test, in the same form
    #[arg(long, value_name = "NAME=VALUE", help_heading = heading::SYSTEM)]
    new: Vec<Change>,
    #[command(flatten)]
    system: SystemFlags,
    #[command(flatten)]
    common: CommonFlags,
    #[command(flatten)]
    rate: RateFlag,
    #[command(flatten)]
    faults: FaultFlags,
    /// The first part of each run, which is not timed [default: a fifth, at most 1s; none with faults]
    #[arg(long, value_name = "TIME", help_heading = heading::LOAD)]
    warm_up: Option<Span>,
    /// How much worse a figure may be, such as p50=5%, cpu=none, or 25% for all but errors [default: p50=10%, p99=50%,
    /// mean=50%, errors=1%, throughput=10%, cpu=20%]
    #[arg(long, value_name = "[FIGURE=]N%,…", value_delimiter = ',', help_heading = heading::CHECKING)]
    margin: Vec<Margin>,
    /// The most time for all runs together
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = budget, help_heading = heading::RUNS)]
    budget: Span,
    #[command(flatten)]
    seed: SeedFlag,
    #[command(flatten)]
    output: OutputFlags,
}

/// Refuses the flags that would have no effect on stored results.
fn only_for_variants(arg: clap::Arg) -> clap::Arg {
    match arg.get_id().as_str() {
        "test" | "candidate" | "margin" | "store" | "json" => arg,
        _ => arg.conflicts_with("candidate"),
    }
}

impl Args {
    fn variants(&self) -> Result<Variants> {
        if self.base.is_empty() && self.new.is_empty() {
            bail!(
                "give a test with two variants, as in `--base bin=old --new bin=new`, or two directories of stored results"
            );
        }
        let flags = TestFlags {
            purpose: Purpose::Search,
            system: self.system.clone(),
            common: self.common.clone(),
            rate: self.rate.clone(),
            faults: self.faults.clone(),
            ..TestFlags::default()
        };
        let changes = [&self.base, &self.new];
        let [base, new] = [0, 1].map(|side| {
            flags.variant(changes[side]).with_context(|| format!("in the {} variant", SIDES[side]))
        });
        let files = [base?, new?];
        let seed = self.seed.seed.or(files[0].scenario.seed).unwrap_or_else(fresh_seed);
        Variants::new(files, changes.map(|changes| Change::label(changes)), self.warm_up, seed)
    }
}

/// The canonical directory of an input, which may be given as a file in it.
fn directory_of(input: &Path) -> Option<PathBuf> {
    fs::canonicalize(input).ok()?.ancestors().find(|path| path.is_dir()).map(Path::to_owned)
}

pub(super) fn main(mut args: Args) -> Result<u8, Failure> {
    let margins = Margins::new(&args.margin).map_err(anyhow::Error::msg).or_arguments()?;
    let root = &args.output.store.get().to_owned();
    if let Some((base, new)) = args.common.test.as_ref().zip(args.candidate.as_ref()) {
        let output = args.output.store.store.as_ref().and_then(|root| fs::canonicalize(root).ok());
        if output.is_some() && [directory_of(base.as_ref()), directory_of(new)].contains(&output) {
            let why = "`--store` names one of the two inputs, whose junit.xml would be replaced; choose another directory";
            return Err(anyhow::Error::msg(why)).or_arguments();
        }
        let comparison = stored::compare([base.as_ref(), new], &margins).or_arguments()?;
        let store =
            args.output.store.store.as_ref().map(|root| create_store(root, &comparison.name)).transpose()?;
        return publish(&comparison, store.as_ref(), &args.output);
    }
    if !args.base.iter().chain(&args.new).any(Change::names_system) {
        args.common.use_default_file(&args.system);
    }
    let variants = args.variants().or_arguments()?;
    if args.output.dry_run {
        (0..2).try_for_each(|side| describe(&variants, side, &args))?;
        return Ok(exit::VALID);
    }
    (0..2).try_for_each(|side| gain_privileges(variants.test(side, 0).cluster.on))?;
    let (store, runtime) = (create_store(root, &variants.name)?, runtime()?);
    let runner =
        runner(&runtime, Options { quiet: !args.output.format.verbose, ..Options::new(store.file("runs"))? });
    let experiment = Experiment::new(&variants, &runner, &store);
    // If this process is killed, an earlier command's `junit.xml` must not stand for its result.
    write(&experiment.comparison, &store, root)?;
    errln!("comparing {} with seed {}: runs of {}", variants.name, variants.seed, variants.words());
    publish(&experiment.run(&margins, args.budget)?, Some(&store), &args.output)
}

fn describe(variants: &Variants, side: usize, args: &Args) -> Result<(), Failure> {
    let plan = RunPlan::new(&variants.test(side, 0), variants.seed).or_arguments()?;
    let (label, runs) = (&variants.labels[side], format!("{}; for up to {}", variants.words(), args.budget));
    let fields = json!({"side": SIDES[side], "label": label, "conditions": runs, "schedule": plan.schedule});
    let text = dry_run::lines([(SIDES[side], label.clone()), ("runs", runs)]) + &plan.describe() + "\n";
    dry_run::print(&plan, &args.output, &text, fields)
}

fn create_store(root: &Path, name: &str) -> Result<Store> {
    super::store::admit(root)?;
    let slug = Test { name: format!("{name}-compare"), ..Test::default() }.slug();
    let store = Store::create(root, &slug, &folder_name(&time_of_day()))?;
    fs::remove_dir(store.file("nodes"))?;
    Ok(store)
}

/// Stores and prints the result, and returns its exit code, which stands even if a file cannot be written.
fn publish(comparison: &Comparison, store: Option<&Store>, output: &OutputFlags) -> Result<u8, Failure> {
    let stored = store.map_or(Ok(()), |store| write(comparison, store, output.store.get()));
    for error in [stored, batch::tell_github_with(&report::markdown(comparison), &[])]
        .into_iter()
        .filter_map(Result::err)
    {
        notice(format!("{error:#}"));
    }
    if comparison.exit_code != exit::VALID {
        batch::annotate(&format!("{} comparison", comparison.word()), &comparison.reason);
    }
    if output.format.json {
        let mut json = serde_json::to_value(comparison)?;
        json["folder"] = store.map(|store| store.folder().to_string_lossy()).into();
        outln!("{json}");
    } else {
        let text = report::text(comparison, store.map(|store| batch::shown(store.folder())));
        hosts::console::painted(&text, crate::report::text::style);
    }
    Ok(comparison.exit_code)
}

fn write(comparison: &Comparison, store: &Store, root: &Path) -> Result<()> {
    store.write(summary::FILE, serde_json::to_vec_pretty(comparison)?)?;
    store.write("report.html", page::render(comparison))?;
    let junit = report::junit(comparison);
    store.write("junit.xml", &junit)?;
    super::store::write_junit(root, &junit)
}
