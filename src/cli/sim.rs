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
    copies::{Copies, default_test},
    heading, settings,
};
use crate::{
    analysis::{finding, judge},
    diagnostic::{Diagnostic, notice},
    exit::{self, Refused},
    report,
    scenario::{ANY, Environment, NemesisSection, Test, limits, plan::RunPlan},
    sim::{
        self, bugs,
        seeds::{self, Summary},
        shrink::{self, Minimised, Replay},
    },
    systems::{Bundled, Protocol},
    trial::swarm,
};
use anyhow::{Context, anyhow};
use checkers::{Validity, Value};
use nemesis::Span;
use std::{
    fmt::Write,
    num::NonZeroUsize,
    ops::RangeInclusive,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::Instant,
};

/// Flags override what the test file says.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// A test file or a built-in test (see `tribunal list`) [default: any, a randomised test per seed]
    #[arg(value_name = "FILE|NAME")]
    test: Option<String>,
    /// A fault plan: a name (`storm` is the hardest), a file, or `none` [default: the test's own]
    #[arg(long, visible_alias = "nemesis", value_name = "PLAN", help_heading = heading::LOAD)]
    plan: Option<String>,
    /// An inclusive range such as 1..1000, or one seed [default: the test's `seed`, or 1..100]
    #[arg(long, value_name = "A..B", help_heading = heading::RUNS)]
    seeds: Option<Seeds>,
    /// Number of seeds simulated in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = super::jobs, help_heading = heading::RUNS)]
    jobs: NonZeroUsize,
    /// Number of nodes
    #[arg(long, help_heading = heading::BUNDLED)]
    nodes: Option<u32>,
    /// Number of additional non-voting nodes
    #[arg(long, value_name = "N", help_heading = heading::BUNDLED)]
    learners: Option<u32>,
    /// The replication protocol
    #[arg(long, help_heading = heading::BUNDLED)]
    protocol: Option<Protocol>,
    /// A setting of the bundled cluster
    #[arg(long, value_name = "NAME=VALUE", value_parser = settings::setting, help_heading = heading::BUNDLED)]
    set: Vec<(String, serde_json::Value)>,
    /// The consistency model to check, in place of the cluster's default
    #[arg(long, value_name = "MODEL", help_heading = heading::CHECKING)]
    claims: Option<String>,
    /// Inject a bug (see `tribunal list bugs`); test and fault plan default to those that reveal it
    #[arg(long, value_name = "NAME", help_heading = heading::BUNDLED)]
    bug: Option<String>,
    /// Number of concurrent clients
    #[arg(long, help_heading = heading::LOAD)]
    clients: Option<u32>,
    /// Operations per simulated second over all clients, open loop; 0 for a closed loop
    #[arg(long, help_heading = heading::LOAD)]
    rate: Option<f64>,
    /// How long load and faults last, in simulated time, for example 30s
    #[arg(long, help_heading = heading::LOAD)]
    time_limit: Option<Span>,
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
    // Last, since a heading applies to every flag after it.
    #[command(flatten)]
    eventual: Copies,
}

/// Seeds, both ends included.
#[derive(Clone, Debug)]
pub(super) struct Seeds(pub(super) RangeInclusive<u64>);

impl FromStr for Seeds {
    type Err = String;
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong =
            || format!("`{text}` is not a seed range; write for example 1..1000 (both included) or 17");
        let (from, to) = text.split_once("..").unwrap_or((text, text));
        let number = |text: &str| text.trim().parse::<u64>().map_err(|_| wrong());
        let (from, to) = (number(from)?, number(to)?);
        if to.saturating_sub(from) >= limits::RUNS {
            return Err(format!("`{text}` exceeds the limit of {} seeds", limits::RUNS));
        }
        if from > to || to == u64::MAX { Err(wrong()) } else { Ok(Seeds(from..=to)) }
    }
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
    let asked = args.seeds.clone().map(|Seeds(seeds)| seeds);
    let scenario = resolve(&args, asked.as_ref().map_or(1, |seeds| *seeds.start())).or_arguments()?;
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
    let only = args.operations.as_ref().map(|Numbers(only)| only.clone());
    if let Some(file) = &args.history {
        write(file, &sim::bytes(&sim::execute(&plan, only.clone()).history)?)?;
    }
    let all = seeds.end() - seeds.start() + 1;
    let every = (all / 10).max(1);
    let started = Instant::now();
    let told = |done: u64| {
        if all > 1 && done.is_multiple_of(every) {
            errln!("{done}/{all} seeds, {:.1} s", started.elapsed().as_secs_f64());
        }
    };
    let summary = seeds::summarise(
        &|seed| resolve(&args, seed).map_err(Into::into),
        seeds.clone(),
        args.jobs.get(),
        only.clone(),
        &told,
    )?;
    errln!("{}", speed(&summary, started.elapsed().as_secs_f64(), args.jobs.get()));
    out!("{}", totals(&seeds, &scenario, &summary));
    plan.caveats.iter().for_each(|caveat| outln!("warning: {caveat}"));
    if let Some((seed, judged)) = &summary.first {
        let case = Replay { scenario: resolve(&args, *seed)?, seed: *seed, only };
        match judged.wrong() {
            Some(wrong) if !args.no_shrink => {
                let shrunk = shrink::minimise(&case, wrong, shrink::TRIALS_MAX)?;
                out!("{}", shrunken(&args, &shrunk)?);
            }
            _ => {
                let run = sim::execute(&RunPlan::new(&case.scenario, *seed)?, case.only.clone());
                out!("{}", verdicts(judged, &run));
                if let Some(folder) = &args.out {
                    save(folder, &case, &run)?;
                }
                out!("\nto see it again: {}\n", replay(&args, &case, None));
            }
        }
    }
    Ok(exit::of(summary.validity()))
}

/// Refuses a test that cannot be simulated, and says what is dropped from its plan.
pub(super) fn simulable(test: Test) -> anyhow::Result<Test> {
    if let Some(mistake) = test.mistake().or_else(|| test.bundled_mistake()) {
        return Err(Refused(mistake).into());
    }
    let plan = RunPlan::new(&test, 1)?;
    plan.caveats.iter().cloned().for_each(notice);
    sim::unsupported(&plan).map_or(Ok(test), |why| Err(Refused(why).into()))
}

fn write(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    std::fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}

/// Writes the plan and the history of a failure into a directory. Returns the plan's path.
fn save(folder: &Path, case: &Replay, run: &sim::Run) -> anyhow::Result<PathBuf> {
    std::fs::create_dir_all(folder).with_context(|| format!("cannot make {}", folder.display()))?;
    let file = folder.join(format!("seed-{}.yaml", case.seed));
    write(&file, shrink::yaml(&case.scenario.plan().map_err(anyhow::Error::msg)?.built_in())?.as_bytes())?;
    write(&file.with_extension("jsonl"), &sim::bytes(&run.history)?)?;
    Ok(file)
}

fn speed(summary: &Summary, took: f64, jobs: usize) -> String {
    let simulated = summary.simulated_ns as f64 / 1e9;
    format!(
        "{simulated:.0} simulated seconds and {} events in {took:.2} s with {jobs} jobs: {:.0} simulated seconds and {:.0} events a second",
        summary.events,
        simulated / took,
        summary.events as f64 / took
    )
}

fn totals(seeds: &RangeInclusive<u64>, scenario: &Test, summary: &Summary) -> String {
    let word = report::text::word(summary.validity());
    let mut out = match &summary.first {
        Some((seed, _)) => format!(
            "{word} {}: seed {seed} is the first of {}..{}",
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
        "\n{who}: {} seeds, {:.1} simulated seconds, {} operations, {} faults with an effect\n",
        summary.seeds,
        summary.simulated_ns as f64 / 1e9,
        summary.operations,
        summary.faults
    );
    for (why, n) in &summary.guards {
        let _ = writeln!(out, "guards: of {n} seeds: {why}");
    }
    out
}

/// The verdicts of one run, the worst first.
fn verdicts(judged: &sim::Judged, run: &sim::Run) -> String {
    let mut all = judged.verdicts.clone();
    all.sort_by_key(|verdict| std::cmp::Reverse(verdict.validity));
    let mut out = String::new();
    let faults = run.record.all_faults().into_iter().map(Into::into).collect();
    let context = finding::Run { directory: None, nodes: &[], faults };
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

fn shrunken(args: &Args, shrunk: &Minimised) -> anyhow::Result<String> {
    let case = &shrunk.case;
    let plan = case.scenario.plan().map_err(anyhow::Error::msg)?.built_in();
    let yaml = shrink::yaml(&plan)?;
    let place = match &args.out {
        Some(folder) => save(folder, case, &shrunk.run)?.display().to_string(),
        None => "FILE".to_owned(),
    };
    let [before, after] = shrunk.sizes;
    let mut out = verdicts(&shrunk.judged, &shrunk.run);
    let scenario = Test { load: load(args, case), ..case.scenario.clone() };
    let first = Replay { scenario, seed: shrunk.seed, only: None };
    let _ = write!(
        out,
        "\nshrunk in {} runs: from {} faults to {}, from {} operations to {}, from {} to {}\nminimal \
         fault plan:\n\n{}\nto see it again: {}\nbefore it was shrunk: {}\n",
        shrunk.trials,
        before.faults,
        after.faults,
        before.operations,
        after.operations,
        before.load,
        after.load,
        yaml,
        replay(args, case, Some(&place)),
        replay(
            args,
            &Replay { only: args.operations.as_ref().map(|Numbers(only)| only.clone()), ..first },
            None
        )
    );
    Ok(out)
}

/// The load as the arguments have it.
fn load(args: &Args, case: &Replay) -> crate::scenario::LoadSection {
    let mut load = case.scenario.load.clone();
    load.time_limit = args.time_limit.unwrap_or(load.time_limit);
    load
}

/// The command that makes a run again, with the plan in this file, if it is another than that of
/// the arguments.
fn replay(args: &Args, case: &Replay, plan: Option<&str>) -> String {
    let mut words = vec![format!("{} sim", super::program())];
    words.extend(args.test.clone());
    let mut flag = |name: &str, value: Option<String>| {
        words.extend(value.map(|value| format!("--{name} {value}")));
    };
    flag("bug", args.bug.clone());
    flag("plan", plan.map(str::to_owned).or_else(|| args.plan.clone()));
    flag("nodes", args.nodes.map(|n| n.to_string()));
    flag("learners", args.learners.map(|n| n.to_string()));
    flag("protocol", args.protocol.map(|p| p.to_string()));
    args.eventual.given().into_iter().for_each(|(name, value)| flag(name, value));
    args.set.iter().for_each(|(name, value)| flag("set", Some(quoted(&format!("{name}={value}")))));
    flag("claims", args.claims.clone());
    flag("clients", args.clients.map(|n| n.to_string()));
    flag("rate", args.rate.map(|rate| rate.to_string()));
    let limit = plan.map(|_| case.scenario.load.time_limit).or(args.time_limit);
    flag("time-limit", limit.map(|limit| limit.to_string()));
    flag("seeds", Some(case.seed.to_string()));
    flag("operations", case.only.as_ref().map(|only| ranges(only)));
    words.join(" ")
}

/// The test of a seed with the flags laid over it.
fn resolve(args: &Args, seed: u64) -> Result<Test, Diagnostic> {
    let draw = || swarm::draw(seed, Environment::Sim);
    let mut test = bugs::file_of(
        args.test.as_deref(),
        args.bug.as_deref(),
        default_test(args.protocol.or(settings::protocol(&args.set)), ANY),
        draw,
    )?;
    test.use_default_system();
    if !test.scenario.profile().embedded {
        return Err(Diagnostic::plain(sim::only_bundled(&test.scenario.system.name)));
    }
    if !matches!(test.scenario.cluster.on, Environment::Process | Environment::Sim) {
        let on = test.scenario.cluster.on;
        test.scenario.cluster.forget_kubernetes();
        notice(format!("the test says `on: {on}`, and `tribunal sim` simulates the cluster instead"));
    }
    test.set("cluster.on", Some(Environment::Sim), |s| &mut s.cluster.on);
    test.set("cluster.nodes", args.nodes, |s| &mut s.cluster.nodes);
    test.set_in("system.learners", args.learners, |s: &mut Bundled| &mut s.learners);
    test.set_in("system.protocol", args.protocol, |s: &mut Bundled| &mut s.protocol);
    args.eventual.lay_over(&mut test);
    settings::apply(&args.set, &mut test)?;
    settings::apply_claim(args.claims.as_slice(), &mut test.scenario).map_err(Diagnostic::plain)?;
    test.set("load.clients", args.clients, |s| &mut s.load.clients);
    test.set("load.rate", args.rate, |s| &mut s.load.rate);
    test.set("load.time-limit", args.time_limit, |s| &mut s.load.time_limit);
    test.set("nemesis", args.plan.clone().map(NemesisSection::Named), |s| &mut s.nemesis);
    test.finish()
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
