//! `tribunal demo repairs`: what each way costs and brings by which copies come to agree, in virtual time.
//!
//! ```text
//! keys that differ               write repair     anti-entropy     read repair
//! 10 of 1000, written 60 times   292 B a key      925 B a key      1,248 B a key
//! ```
//! The study behind this project says that write repair is the cheapest, for it compares nothing.
//! The last line says where that holds.

use crate::{
    cli::{Failure, OrArguments},
    exit, installed,
    report::columns::{paragraph, table},
    scenario::{NemesisSection, Test, plan::RunPlan},
    sim::{
        self,
        cluster::{self, Outage},
        seeds,
    },
    systems::{Bundled, Level, Repair, Stamps},
};
use anyhow::Result;
use checkers::{Entry, Settings, Validity, Verdict};
use std::{num::NonZeroUsize, time::Duration};

/// How often, and under which faults.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Number of seeds per configuration
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=crate::scenario::limits::SEEDS_EACH))]
    seeds: u64,
    /// The fault plan of these runs
    #[arg(long, default_value = "storm", value_name = "PLAN")]
    plan: String,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = crate::cli::jobs)]
    jobs: NonZeroUsize,
}

/// Where repairs are compared: few keys and many, written once and often, small and large.
const OUTAGES: [(&str, Outage); 5] = [
    ("440 of 1000, 100 B", Outage { keys: 1_000, missed: 440, times: 1, value: 100 }),
    ("440 of 1000, 100 B, by two nodes", Outage { keys: 1_000, missed: 440, times: 2, value: 100 }),
    ("10 of 1000, written 60 times", Outage { keys: 1_000, missed: 10, times: 60, value: 100 }),
    ("580 of 10000, 100 B", Outage { keys: 10_000, missed: 580, times: 1, value: 100 }),
    ("440 of 1000, 10 kB, by two nodes", Outage { keys: 1_000, missed: 440, times: 2, value: 10_000 }),
];
/// Each repair by itself, then all of them.
const KINDS: [(&str, &[Repair]); 4] = [
    ("write repair", &[Repair::Write]),
    ("anti-entropy", &[Repair::Sync]),
    ("read repair", &[Repair::Read]),
    ("all three", &[Repair::Write, Repair::Read, Repair::Sync]),
];
/// So many reads a second are there to repair what they find.
const READS: u32 = 1_200;

pub(in crate::cli) fn main(args: Args) -> Result<u8, Failure> {
    crate::cli::sim::simulable(test(&args, "eventual", &[Repair::Read])?)?;
    errln!("one of three replicas is cut off for 2 s, and comes back …");
    out!("{}", costs());
    out!("\n{}", calm());
    errln!("{} runs of each kind under {} …", args.seeds, args.plan);
    out!("\n{}", agreement(&args).or_arguments()?);
    out!("\n{}", guarantees(&args).or_arguments()?);
    Ok(exit::VALID)
}

/// What each repair takes after an outage.
fn costs() -> String {
    let mut rows = Vec::new();
    let mut cheapest = Vec::new();
    for (name, of) in OUTAGES {
        let costs = KINDS.map(|(_, repairs)| of.cost(repairs, READS, 1));
        for (i, ((repair, _), cost)) in KINDS.iter().zip(&costs).enumerate() {
            let each = |sum: u64| format!("{:.1}", sum as f64 / f64::from(of.missed));
            let took = cost.took.map(|took| format!("{:.1}", took.as_secs_f64()));
            rows.push(vec![
                if i == 0 { name.to_owned() } else { String::new() },
                (*repair).to_owned(),
                format!("{:.0}", cost.bytes as f64 / f64::from(of.missed)),
                each(cost.messages),
                took.unwrap_or_else(|| "not in 20".to_owned()),
            ]);
        }
        // Each by itself: the last kind is all of them.
        let alone = (0..KINDS.len() - 1).filter(|i| costs[*i].took.is_some());
        cheapest.extend(alone.min_by_key(|i| costs[*i].bytes).map(|i| (name, i)));
    }
    let head = ["keys that differ", "repair", "bytes per key", "messages per key", "convergence s"];
    let mut out = table(&head, &rows, 3);
    let where_it_is = |wanted: bool| -> String {
        let names: Vec<&str> =
            cheapest.iter().filter(|(_, i)| (*i == 0) == wanted).map(|(name, _)| *name).collect();
        names.join("; ")
    };
    let claim = match cheapest.iter().filter(|(_, i)| *i == 0).count() {
        all if all == OUTAGES.len() => "Write repair sends the least data in every case.".to_owned(),
        0 => "Write repair sends the least data in no case.".to_owned(),
        _ => format!(
            "Write repair sends the least data for {}. It does not for {}: two nodes that took writes of \
             one key send it twice.",
            where_it_is(true),
            where_it_is(false)
        ),
    };
    out.push('\n');
    out + &paragraph(&claim, "  ", "  ")
}

/// What each repair takes when nothing is wrong.
fn calm() -> String {
    let row = |(name, repairs): &(&str, &[Repair])| {
        let calm = cluster::calm(repairs, 1);
        let waits = calm.waits.iter().map(|wait| format!("{:.1}", wait.as_secs_f64() * 1e3));
        let rest = [format!("{:.0}", calm.idle), format!("{:.1}", calm.disk)];
        [(*name).to_owned()].into_iter().chain(rest).chain(waits).collect()
    };
    let rows: Vec<Vec<String>> = KINDS.iter().map(row).collect();
    let head = ["no faults", "idle B/s", "disk writes", "any ms", "one ms", "quorum ms", "all ms"];
    table(&head, &rows, 6)
}

/// A test of three copies.
fn test(args: &Args, name: &str, repairs: &[Repair]) -> Result<Test> {
    let mut test = installed::load(name)?;
    test.system.edit(|s: &mut Bundled| s.repair = Some(repairs.to_vec()));
    test.nemesis = NemesisSection::Named(args.plan.clone());
    test.fail_fast = false;
    (test.load.rate, test.load.time_limit) = (100.0, nemesis::Span::ms(8_000));
    Ok(test)
}

/// What checkers say of each run.
fn judged(
    args: &Args,
    test: &Test,
    plan: &(dyn Fn(u64) -> Result<RunPlan> + Sync),
    names: &[&str],
) -> Result<Vec<Vec<Verdict>>> {
    let settings =
        Settings { stand_still_ns: Some(test.bounds.stand_still.ns()), ..test.workload().settings() };
    let checker = |name: &&str| Entry::find(name).expect("it is one of the registry").build(&settings);
    let checkers = names.iter().map(checker).collect::<Result<Vec<_>, _>>().map_err(anyhow::Error::msg)?;
    seeds::each(plan, args.seeds, args.jobs.get(), &|run| {
        Ok(checkers.iter().map(|checker| checker.check(&run.history, &sim::budget())).collect())
    })
}

fn share(part: u64, of: u64) -> String {
    if of == 0 { "-".to_owned() } else { format!("{:.1} %", part as f64 * 100.0 / of as f64) }
}

/// Whether copies agree in the end, when, and how old reads of one copy are.
fn agreement(args: &Args) -> Result<String> {
    let mut rows = Vec::new();
    for (name, repairs) in [("none", &[][..])].into_iter().chain(KINDS) {
        let test = test(args, "eventual-notes", repairs)?;
        let runs = judged(args, &test, &|seed| RunPlan::new(&test, seed), &["convergence"])?;
        let verdicts: Vec<&Verdict> = runs.iter().flatten().collect();
        let differ = verdicts.iter().filter(|verdict| verdict.validity != Validity::Valid).count();
        let took = |verdict: &&&Verdict| verdict.stats.get("converged")?["since_healed_at_most_ns"].as_u64();
        let mut took: Vec<u64> = verdicts.iter().filter_map(|verdict| took(&verdict)).collect();
        took.sort_unstable();
        let ms = |ns: Option<&u64>| {
            ns.map_or("-".to_owned(), |ns| format!("{:.0}", Duration::from_nanos(*ns).as_secs_f64() * 1e3))
        };
        let copies = || verdicts.iter().filter_map(|v| v.stats.get("replicas")?.as_array()).flatten();
        let sum = |field: &str| copies().filter_map(|copy| copy[field].as_u64()).sum::<u64>();
        let oldest = copies().filter_map(|copy| copy["t_ns"]["p99"].as_u64()).max();
        rows.push(vec![
            name.to_owned(),
            format!("{differ} of {}", runs.len()),
            format!("{} / {}", ms(took.get(took.len() / 2)), ms(took.last())),
            share(sum("stale"), sum("reads")),
            ms(oldest.as_ref()),
        ]);
    }
    let head = ["repair", "runs that diverged", "convergence ms, p50/max", "stale reads", "p99 ms"];
    Ok(table(&head, &rows, 4))
}

/// Clocks that are 50 ms apart.
const APART: &str = "
- {at: 0s, for: 7s, do: {fault: clock-bump, target: n1, clock: {behind: 25ms}}}
- {at: 0s, for: 7s, do: {fault: clock-bump, target: n2, clock: {ahead: 25ms}}}
";

/// Which guarantees hold with which settings: runs that a checker calls invalid.
fn guarantees(args: &Args) -> Result<String> {
    const REGISTER: [&str; 4] = ["linearizable", "monotonic-reads", "read-your-writes", "causal"];
    const COPIES: [&str; 1] = ["convergence"];
    use Level::{All, One, Quorum};
    use Repair::{Read, ReadAsync};
    use Stamps::{Clock, Ordered, Raised};
    let quorums = [Quorum, Quorum];
    let kinds = [
        ("quorum", "", Clock, quorums, Some(Read)),
        ("clocks 50 ms apart", APART, Clock, quorums, Some(Read)),
        ("… and clients forget timestamps", APART, Clock, quorums, Some(Read)),
        ("… and timestamps are raised", APART, Raised, quorums, Some(Read)),
        ("… and timestamps are ordered", APART, Ordered, quorums, Some(Read)),
        ("repair not awaited", "", Clock, quorums, Some(ReadAsync)),
        ("no read repair", "", Clock, quorums, None),
        ("write all, read one", "", Clock, [All, One], Some(Read)),
        ("write one, read one", "", Clock, [One, One], Some(Read)),
    ];
    let mut rows = Vec::new();
    for (name, clocks, stamps, [write, read], repair) in kinds {
        let repairs: Vec<Repair> = repair.into_iter().chain([Repair::Write, Repair::Sync]).collect();
        let mut row = vec![name.to_owned()];
        for (test_name, checkers) in [("hunt-eventual", &REGISTER[..]), ("eventual", &COPIES)] {
            let mut test = test(args, test_name, &repairs)?;
            test.system.edit(|s: &mut Bundled| s.stamps = None);
            let mut faults = test.plan().map_err(anyhow::Error::msg)?.built_in();
            faults.steps.extend(serde_yaml::from_str::<Option<Vec<_>>>(clocks)?.unwrap_or_default());
            (test.load.clients, test.load.rate) = (6, 300.0);
            test.system.edit(|s: &mut Bundled| {
                (s.stamps, s.write_level, s.read_level) = (Some(stamps), Some(write), Some(read));
                (s.roaming, s.forgetful) = (Some(true), Some(name.ends_with("forget timestamps")));
            });
            let plan = |seed| Ok(RunPlan::with(&test, faults.clone(), seed));
            let runs = judged(args, &test, &plan, checkers)?;
            let invalid = |i: usize| runs.iter().filter(|run| run[i].validity == Validity::Invalid).count();
            row.extend((0..checkers.len()).map(|i| invalid(i).to_string()));
        }
        rows.push(row);
    }
    let head = [&["runs that are not"][..], &REGISTER, &COPIES].concat();
    Ok(table(&head, &rows, REGISTER.len() + COPIES.len()))
}
