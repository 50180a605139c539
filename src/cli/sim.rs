//! `tribunal sim TEST`: a test in virtual time, over many seeds, and the smallest plan that still
//! fails.
//!
//! ```text
//! $ tribunal sim register --plan storm --seeds 1..1000 --jobs 2
//! VALID register: seeds 1..1000
//! ```

use super::{
    Failure, OrArguments,
    batch::quoted,
    flags::{CommonFlags, FaultFlags, FormatFlags, JobsFlag, Purpose, RateFlag, Seeds, SeedsFlag, TestFlags},
    heading,
    words::{program_arguments, without},
};
use crate::{
    analysis::{finding, judge},
    campaign::{
        RunSummary,
        seeds::{self, Summary},
    },
    diagnostic::notice,
    exit::{self, Refused},
    report,
    scenario::{Test, plan::RunPlan},
    sim::{
        self,
        shrink::{self, Minimised, Replay, Size},
    },
    sort::CompactSort,
    systems::Bundled,
};
use anyhow::{Context, anyhow};
use checkers::{Validity, Value};
use serde_json::{Value as Json, json};
use std::{
    fmt::Write,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::Instant,
};

/// Flags override what the test file says.
#[derive(Debug, clap::Args)]
#[command(
    mut_arg("test", |arg| {
        arg.help("A test file, a built-in test or a workload (see `tribunal list`) [default: any, a randomised test per seed]")
    }),
    mut_arg("nemesis", |arg| arg.long("plan").visible_alias("nemesis")),
    mut_arg("seeds", |arg| {
        arg.help("An inclusive range such as 1..1000, or one seed [default: the test's `seed`, or 1..100]").visible_alias("seed")
    }),
)]
pub(super) struct Args {
    #[command(flatten)]
    common: CommonFlags,
    #[command(flatten)]
    rate: RateFlag,
    #[command(flatten)]
    faults: FaultFlags,
    #[command(flatten)]
    seeds: SeedsFlag,
    #[command(flatten)]
    jobs: JobsFlag,
    #[command(flatten)]
    format: FormatFlags,
    /// Invoke only these operations, numbered from 0: 3,7..9, or none. Replays a shrunk failure
    #[arg(long, value_name = "LIST", help_heading = heading::LOAD)]
    operations: Option<Numbers>,
    /// Report a failure without shrinking it
    #[arg(long, help_heading = heading::OUTPUT)]
    no_shrink: bool,
    /// Write the history to this file; needs a single seed
    #[arg(long, value_name = "FILE", help_heading = heading::OUTPUT)]
    history: Option<PathBuf>,
    /// Write the history and the fault plan of a shrunk failure to this directory
    #[arg(long, value_name = "DIR", help_heading = heading::OUTPUT)]
    out: Option<PathBuf>,
}

/// A list of numbers with ranges, both ends included.
#[derive(Clone, Debug)]
struct Numbers(Arc<[u64]>);

impl FromStr for Numbers {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        if text == "none" {
            return Ok(Numbers(Arc::default()));
        }
        let mut all = Vec::new();
        for part in text.split(',').filter(|part| !part.trim().is_empty()) {
            let Seeds(range) =
                part.parse().map_err(|_| format!("`{part}` is not a number or a range; write 3,7..9"))?;
            if all.len() > 10_000_000 {
                return Err(format!("`{part}` are too many operations"));
            }
            all.extend(range);
        }
        all.sort_unstable();
        all.dedup();
        Ok(Numbers(all.into()))
    }
}

/// As [`Numbers`] reads it.
fn ranges(numbers: &[u64]) -> String {
    if numbers.is_empty() {
        return "none".to_owned();
    }
    let mut parts: Vec<(u64, u64)> = Vec::new();
    for &n in numbers {
        match parts.last_mut() {
            Some((_, last)) if *last + 1 == n => *last = n,
            _ => parts.push((n, n)),
        }
    }
    let part = |&(a, b): &(u64, u64)| if a == b { a.to_string() } else { format!("{a}..{b}") };
    parts.iter().map(part).collect::<Vec<_>>().join(",")
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let (common, rate, faults) = (args.common.clone(), args.rate.clone(), args.faults.clone());
    let flags = TestFlags { purpose: Purpose::Simulation, common, rate, faults, ..TestFlags::default() };
    let test_of = |seed| flags.configure(seed)?.finish();
    let asked = args.seeds.get();
    let scenario = test_of(asked.as_ref().map_or(1, |seeds| *seeds.start())).or_arguments()?;
    let seeds = asked.or(scenario.seed.map(|seed| seed..=seed)).unwrap_or(1..=100);
    if !scenario.matrix.is_empty() {
        let why = "`matrix` is for `tribunal run`, also with `--on sim`; here flags choose one of its cells";
        return Err(Failure::Arguments(anyhow!(why)));
    }
    if scenario.check_command().is_some() {
        return Err(Failure::Arguments(anyhow!(
            "`check` needs a stored history: use `run --on sim --seeds`"
        )));
    }
    if !scenario.objectives.is_none() {
        errln!("note: objectives are checked by `tribunal run --on sim`, not here");
    }
    let plan = RunPlan::new(&scenario, *seeds.start()).or_arguments()?;
    if let Some(why) = sim::unsupported(&plan) {
        return Err(Failure::Arguments(anyhow!(why)));
    }
    if args.history.is_some() && seeds.start() != seeds.end() {
        return Err(Failure::Arguments(anyhow!(
            "--history is of one seed; name it, such as --seeds {}",
            seeds.start()
        )));
    }
    args.out.iter().try_for_each(|folder| admit(folder, &seeds))?;
    let only = args.operations.as_ref().map(|Numbers(only)| only.clone());
    if let Some(file) = &args.history {
        write(file, &sim::bytes(&sim::execute(&plan, only.clone()).history)?)?;
    }
    let all = seeds.end() - seeds.start() + 1;
    let every = (all / 10).max(1);
    let started = Instant::now();
    let told = |done: u64| {
        let is_wanted = args.format.verbose || started.elapsed().as_secs() >= 10;
        if all > 1 && done.is_multiple_of(every) && is_wanted {
            errln!("{done}/{all} seeds, {:.1} s", started.elapsed().as_secs_f64());
        }
    };
    let summary = seeds::summarise(
        &|seed| test_of(seed).map_err(|why| Refused(why.to_string()).into()),
        seeds.clone(),
        args.jobs.get(),
        only.clone(),
        &told,
    )?;
    errln!("{}", speed(&summary, started.elapsed().as_secs_f64(), args.jobs.get()));
    if !args.format.json {
        out!("{}", totals(&seeds, &scenario, &summary));
        plan.caveats.iter().for_each(|caveat| outln!("warning: {caveat}"));
    }
    let (text, failure) = match &summary.first {
        Some((seed, judged)) => {
            explain(&args, &Replay { scenario: test_of(*seed)?, seed: *seed, only }, judged)?
        }
        None => (String::new(), Json::Null),
    };
    if args.format.json {
        let guards: Json = summary.guards.iter().map(|(guard, seeds)| (guard.clone(), *seeds)).collect();
        let document = json!({
            "valid": summary.validity(), "schema": 1, "test": scenario.name, "first_seed": seeds.start(),
            "last_seed": seeds.end(), "seeds": summary.seeds, "simulated_ns": summary.simulated_ns,
            "operations": summary.operations, "faults": summary.faults, "guards": guards,
            "warnings": Vec::from_iter(plan.caveats.iter().map(ToString::to_string)), "failure": failure,
        });
        outln!("{document}");
    } else {
        out!("{text}");
    }
    Ok(exit::of(summary.validity()))
}

/// Shrinks the seed that failed, saves it if asked to, and describes it as text and as JSON.
fn explain(args: &Args, case: &Replay, judged: &sim::Judged) -> anyhow::Result<(String, Json)> {
    let run = sim::execute(&RunPlan::new(&case.scenario, case.seed)?, case.only.clone());
    let (summary, again) = (RunSummary::simulated(case.seed, judged, &run.record), replay(case, None)?);
    let mut json = json!({
        "seed": summary.seed, "reason": summary.reason, "anomalies": summary.sightings, "again": again, "shrunk": null,
    });
    let Some(wrong) = judged.wrong().filter(|_| !args.no_shrink) else {
        args.out.as_ref().map(|folder| save(folder, case, &run)).transpose()?;
        return Ok((
            format!("{}\nto see it again: {again}\n", verdicts(judged, &run, args.format.verbose)),
            json,
        ));
    };
    let Minimised { case, run, judged, trials, sizes: [before, after], .. } =
        shrink::minimise(case, wrong, shrink::TRIALS_MAX)?;
    let plan = shrink::yaml_of_any(&case.scenario.plan().map_err(anyhow::Error::msg)?)?;
    let file = args.out.as_ref().map(|folder| save(folder, &case, &run)).transpose()?;
    let shrunk_again = replay(&case, Some(file.as_deref().unwrap_or("FILE".as_ref())))?;
    let size = |it: Size| json!({"faults": it.faults, "operations": it.operations, "time_limit": it.load});
    json["shrunk"] = json!({
        "runs": trials, "before": size(before), "after": size(after), "plan": plan, "plan_file": file,
        "again": shrunk_again,
    });
    let faults = if after.faults == 0 && file.is_some() {
        String::new()
    } else {
        format!("minimal fault plan:\n\n{plan}")
    };
    let text = format!(
        "{}\nshrunk in {trials} runs: from {} faults to {}, from {} operations to {}, from {} to {}\n{faults}\n\
         to see it again: {shrunk_again}\nbefore it was shrunk: {again}\n",
        verdicts(&judged, &run, args.format.verbose),
        before.faults,
        after.faults,
        before.operations,
        after.operations,
        before.load,
        after.load,
    );
    Ok((text, json))
}

/// Refuses a test that cannot be simulated, and says what is dropped from its plan.
pub(super) fn simulable(test: Test) -> anyhow::Result<Test> {
    if let Some(mistake) = test.mistake().or_else(|| test.bundled_mistake()) {
        return Err(Refused(mistake).into());
    }
    let plan = RunPlan::new(&test, 1)?;
    plan.caveats.iter().map(ToString::to_string).for_each(notice);
    sim::unsupported(&plan).map_or(Ok(test), |why| Err(Refused(why).into()))
}

fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    std::fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}

/// Refuses a directory in which [`save`] could replace a file of the user's. Its own come in pairs.
fn admit(folder: &Path, seeds: &RangeInclusive<u64>) -> Result<(), Refused> {
    let is_users = |file: &PathBuf| {
        let seed = file.file_stem().and_then(|stem| stem.to_str()?.strip_prefix("seed-")?.parse().ok());
        let history = file.with_extension("jsonl");
        seed.is_some_and(|seed| seeds.contains(&seed))
            && file.extension().is_some_and(|extension| extension == "yaml" || extension == "jsonl")
            && (!history.exists() || super::store::is_foreign(&history, r#""format":"tribunal-history""#))
    };
    let mut files = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    files.find(is_users).map_or(Ok(()), |file| {
        let advice = "move it, or choose another directory with --out";
        Err(Refused(format!(
            "{} was not written by Tribunal, and could be replaced: {advice}",
            file.display()
        )))
    })
}

/// Writes the plan and the history of a failure into a directory. Returns the plan's path.
fn save(folder: &Path, case: &Replay, run: &sim::Run) -> anyhow::Result<PathBuf> {
    std::fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let file = folder.join(format!("seed-{}.yaml", case.seed));
    write(&file, shrink::yaml_of_any(&case.scenario.plan().map_err(anyhow::Error::msg)?)?.as_bytes())?;
    write(&file.with_extension("jsonl"), &sim::bytes(&run.history)?)?;
    Ok(file)
}

fn speed(summary: &Summary, took: f64, jobs: usize) -> String {
    let simulated = summary.simulated_ns as f64 / 1e9;
    format!(
        "{simulated:.0} simulated seconds and {} events in {took:.2} s with --jobs {jobs}: {:.0} simulated seconds and {:.0} events a second",
        summary.events,
        simulated / took,
        summary.events as f64 / took
    )
}

fn totals(seeds: &RangeInclusive<u64>, scenario: &Test, summary: &Summary) -> String {
    let word = report::text::word(summary.validity());
    let mut out = match &summary.first {
        Some((seed, _)) => format!(
            "{word} {}: seed {seed} is the first of {}..{} that does not pass",
            scenario.name,
            seeds.start(),
            seeds.end()
        ),
        None => format!("{word} {}: seeds {}..{}", scenario.name, seeds.start(), seeds.end()),
    };
    let who = match scenario.is_drawn() {
        true => "randomised tests".to_owned(),
        false => format!("{} nodes, {}", scenario.cluster.nodes, Bundled::of(scenario).protocol),
    };
    let _ = write!(
        out,
        "\n{who}: {}, {:.1} simulated seconds, {} operations, {} faults with an effect\n",
        report::some(summary.seeds as usize, "seed"),
        summary.simulated_ns as f64 / 1e9,
        summary.operations,
        summary.faults
    );
    for (why, n) in &summary.guards {
        let _ = writeln!(out, "with {n} of the seeds: {why}");
    }
    out
}

/// The verdicts of one run, the worst first.
fn verdicts(judged: &sim::Judged, run: &sim::Run, verbose: bool) -> String {
    let mut all = judged.verdicts.clone();
    all.retain(|verdict| verbose || verdict.validity != Validity::Valid);
    all.compact_sort_by_key(|verdict| std::cmp::Reverse(verdict.validity));
    let mut out = String::new();
    let faults = run.record.all_faults().into_iter().map(Into::into).collect();
    let context = finding::Run { faults, ..Default::default() };
    for mut verdict in all {
        if verdict.checker == "linearizable" && verdict.validity == Validity::Invalid {
            judge::note_what_still_holds(&mut verdict, &run.history, Value::Nil);
        }
        if let Ok(operations) = run.history.paired() {
            finding::note(&mut verdict, operations, Some(&context));
        }
        let _ = write!(
            out,
            "\n{}",
            report::text::verdict(&verdict, "--history FILE and `tribunal check FILE --html` draw them")
        );
    }
    for trouble in &judged.troubles {
        let _ = writeln!(out, "\nunknown: {trouble}");
    }
    out
}

/// This command for one case. A case that was shrunk has its `plan` in a file.
fn replay(case: &Replay, plan: Option<&Path>) -> anyhow::Result<String> {
    let (mut dropped, mut added) = (vec!["--seeds", "--operations", "--jobs", "--history", "--out"], vec![]);
    if let Some(file) = plan {
        dropped.extend(["--plan", "--time-limit"]);
        added.push(format!(
            "--plan {} --time-limit {}",
            quoted(&file.to_string_lossy()),
            case.scenario.load.time_limit
        ));
    }
    added.push(format!("--seeds {}", case.seed));
    added.extend(case.only.as_ref().map(|only| format!("--operations {}", ranges(only))));
    let kept = without(program_arguments()?, &dropped, &["--no-shrink", "--json"]);
    // Flags must come before a `--`.
    let (flags, rest) = kept.split_at(kept.iter().position(|word| word == "--").unwrap_or(kept.len()));
    let quote = |words: &[String]| Vec::from_iter(words.iter().map(|word| quoted(word)));
    Ok(format!("{} {}", super::program(), [quote(flags), added, quote(rest)].concat().join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_of_operations_read_back_the_same() {
        for text in ["3", "0..4,7,9..10", "none"] {
            let Numbers(numbers) = text.parse().unwrap();
            assert_eq!(ranges(&numbers), text);
        }
        assert!("x".parse::<Numbers>().unwrap_err().contains("3,7..9"));
        assert!("9..3".parse::<Seeds>().unwrap_err().contains("1..1000"));
    }
}
