//! `tribunal demo transactions`: the same transfers between groups of accounts in three styles, in virtual
//! time.
//!
//! ```text
//! style   p50 ms   done   done while links are cut   wrong totals seen   in the end
//! rigid     4.1     31 %   27 %                        0 of 5,812          right
//! saga      6.0     78 %   70 %                      89 %                  right
//! ```

use crate::{
    cli::{Failure, OrArguments},
    exit, installed,
    report::columns::table,
    scenario::{NemesisSection, plan::RunPlan},
    sim::{self, seeds},
    systems::{Bundled, Style},
};
use anyhow::Result;
use checkers::{Entry, Op, OpOutcome, Settings, Validity};
use clap::ValueEnum;
use std::num::NonZeroUsize;

/// How often.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    /// Number of seeds per configuration
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=crate::scenario::limits::SEEDS_EACH))]
    seeds: u64,
    /// The fault plan of half of the runs
    #[arg(long, default_value = "partition", value_name = "PLAN")]
    plan: String,
    /// Number of runs in parallel
    #[arg(long, default_value = "1", value_name = "N", value_parser = crate::cli::jobs)]
    jobs: NonZeroUsize,
}

/// What was seen of a style under a plan.
#[derive(Debug, Default)]
struct Seen {
    asked: usize,
    /// How long each transfer took that was done, in ns.
    done: Vec<u64>,
    reads: u64,
    wrong: u64,
    /// Runs whose money is not right in the end.
    lost: usize,
    /// Runs whose final reads do not tell.
    unknown: usize,
}

pub(in crate::cli) fn main(args: Args) -> Result<u8, Failure> {
    let mut rows = Vec::new();
    let mut codes = vec![exit::VALID];
    for style in Style::value_variants() {
        let name = style.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default();
        errln!("{name} …");
        let cut = run(&args, *style, &args.plan).or_arguments()?;
        let mut calm = run(&args, *style, "none").or_arguments()?;
        calm.done.sort_unstable();
        let share = |part: usize, of: usize| format!("{:.0} %", 100.0 * part as f64 / of.max(1) as f64);
        let (lost, unknown) = (calm.lost + cut.lost, calm.unknown + cut.unknown);
        let (code, end) = match (lost, unknown) {
            (0, 0) => (exit::VALID, "right".to_owned()),
            (0, _) => (exit::UNKNOWN, format!("unknown in {unknown} runs")),
            _ => (exit::INVALID, format!("wrong in {lost} runs")),
        };
        codes.push(code);
        rows.push(vec![
            name,
            calm.done
                .get(calm.done.len() / 2)
                .map_or("-".to_owned(), |ns| format!("{:.1}", *ns as f64 / 1e6)),
            share(calm.done.len(), calm.asked),
            share(cut.done.len(), cut.asked),
            format!("{} of {}", calm.wrong + cut.wrong, calm.reads + cut.reads),
            end,
        ]);
    }
    let under = format!("done under {}", args.plan);
    out!("{}", table(&["style", "p50 ms", "done", &under, "wrong totals seen", "in the end"], &rows, 5));
    Ok(exit::worst(codes))
}

/// Six accounts in three groups, eight clients: they meet all the time.
fn run(args: &Args, style: Style, plan: &str) -> Result<Seen> {
    let mut test = installed::load("bank-saga")?;
    test.system.edit(|s: &mut Bundled| s.style = Some(style));
    test.nemesis = NemesisSection::Named(plan.to_owned());
    let test = crate::cli::sim::simulable(test)?;
    let judge = Entry::find("final-bank").expect("it is one of the registry");
    let judge = judge.build(&Settings::default()).map_err(anyhow::Error::msg)?;
    let runs = seeds::each(&|seed| RunPlan::new(&test, seed), args.seeds, args.jobs.get(), &|run| {
        let verdict = judge.check(&run.history, &sim::budget());
        let count = |field: &str| verdict.stats.get(field).and_then(serde_json::Value::as_u64).unwrap_or(0);
        let mut seen = Seen {
            reads: count("reads_before"),
            wrong: count("wrong_before"),
            lost: usize::from(verdict.validity == Validity::Invalid),
            unknown: usize::from(verdict.validity == Validity::Unknown),
            ..Seen::default()
        };
        for operation in run.history.operations()?.iter().filter(|o| matches!(o.op, Op::Transfer { .. })) {
            seen.asked += 1;
            if let (OpOutcome::Ok(_), Some(ret)) = (&operation.outcome, operation.ret) {
                seen.done.push(ret - operation.call);
            }
        }
        Ok(seen)
    })?;
    Ok(runs.into_iter().fold(Seen::default(), |mut all, one| {
        all.done.extend(one.done);
        Seen {
            asked: all.asked + one.asked,
            done: all.done,
            reads: all.reads + one.reads,
            wrong: all.wrong + one.wrong,
            lost: all.lost + one.lost,
            unknown: all.unknown + one.unknown,
        }
    }))
}
