//! `tribunal isolation`: its flags, and its directory in the store.

use super::{
    Failure, OrArguments, budget,
    flags::{OutputFlags, SeedFlag},
    heading, runner, runtime,
};
use crate::{
    analysis::judge::Results,
    diagnostic::notice,
    exit,
    isolation::{
        Conditions, advice,
        parameters::Tls,
        report,
        sources::Machine,
        table::{self, Level, Table},
        target::{self, Server},
    },
    report::{junit, text},
    runner::options::RunOptions,
    systems::sql::{Form, Isolation},
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Result, anyhow};
use checkers::transactions::ConsistencyModel;
use hosts::store::Store;
use nemesis::Span;
use serde_json::json;
use std::{fs, path::Path};

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// postgres://USER:PASSWORD@HOST:PORT/DATABASE or mysql://…, with commas between the hosts of a cluster.
    /// Gaps are filled as by psql and mysql: from PGPASSWORD, PGPORT, ~/.pgpass, MYSQL_PWD, ~/.my.cnf and so on
    pub(super) url: String,
    /// Only these levels, such as repeatable-read [default: all that the server offers]
    #[arg(long, value_name = "LEVEL,…", value_delimiter = ',', value_parser = level, help_heading = heading::LOAD)]
    levels: Vec<Isolation>,
    /// Leave out these forms of statements, such as savepoint
    #[arg(long, value_name = "FORM,…", value_delimiter = ',', value_parser = form, help_heading = heading::LOAD)]
    exclude: Vec<Form>,
    /// Number of concurrent connections
    #[arg(long, default_value_t = 10, value_name = "N", value_parser = clap::value_parser!(u32).range(2..), help_heading = heading::LOAD)]
    clients: u32,
    /// Transactions per second; with 0, each client sends the next when the last has ended
    #[arg(long, default_value_t = 0.0, value_name = "N", help_heading = heading::LOAD)]
    rate: f64,
    /// About how long all levels take together
    #[arg(long, default_value = "2m", value_name = "TIME", value_parser = budget, help_heading = heading::LOAD)]
    budget: Span,
    /// Hold a level to another consistency model than the documented one, as in repeatable-read=read-committed
    #[arg(long, value_name = "LEVEL=MODEL,…", value_delimiter = ',', value_parser = claim, help_heading = heading::CHECKING)]
    claims: Vec<(Isolation, ConsistencyModel)>,
    #[command(flatten)]
    seed: SeedFlag,
    #[command(flatten)]
    output: OutputFlags,
}

fn level(text: &str) -> Result<Isolation, String> {
    let known = Isolation::ALL.map(|level| level.name().replace(' ', "-")).join(", ");
    Isolation::named(text).ok_or_else(|| format!("the levels are {known}"))
}

fn form(text: &str) -> Result<Form, String> {
    Form::named(text).ok_or_else(|| format!("the forms are {}", Form::ALL.map(Form::name).join(", ")))
}

fn claim(text: &str) -> Result<(Isolation, ConsistencyModel), String> {
    let (name, model) = text.split_once('=').ok_or("write LEVEL=MODEL")?;
    match model.parse::<ConsistencyModel>()? {
        model if model.is_judged() => Ok((level(name)?, model)),
        model => Err(format!("`{model}` is not a model of transactions")),
    }
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let server = target::resolve(&args.url, &Machine).map_err(anyhow::Error::msg).or_arguments()?;
    errln!("target: {}", server.description());
    server.notes.iter().cloned().for_each(notice);
    let dialect = server.dialect;
    let reworded = |error| anyhow!(advice::reworded(&format!("{error:#}"), dialect));
    test(args, server).map_err(|failure| match failure {
        Failure::Arguments(error) => Failure::Arguments(reworded(error)),
        Failure::Tester(error) => Failure::Tester(reworded(error)),
    })
}

fn test(args: Args, server: Server) -> Result<u8, Failure> {
    let mut levels = Vec::from(Isolation::ALL);
    levels.retain(|level| args.levels.is_empty() || args.levels.contains(level));
    if let Some((level, _)) = args.claims.iter().find(|(level, _)| !levels.contains(level)) {
        return Err(anyhow!("--claims names {}, which is not among --levels", level.name())).or_arguments();
    }
    let Args { claims, exclude, clients, rate, output, .. } = args;
    let mut conditions = Conditions {
        server,
        claims,
        exclude,
        clients,
        rate,
        seed: args.seed.seed.unwrap_or_else(fresh_seed),
    };
    let each = |levels: &[Isolation]| Span(args.budget.0 / levels.len().max(1) as u32);
    let first = conditions.test(levels[0], each(&levels), None).or_arguments()?;
    if output.dry_run {
        let held = levels
            .iter()
            .map(|level| format!("{} to {}", level.name(), conditions.guarantee(*level, None).model));
        let (held, url) = (Vec::from_iter(held), conditions.server.to_string());
        match output.format.json {
            true => outln!("{}", json!({"url": url, "levels": held, "test": first.to_stored()?})),
            false => {
                outln!("# {url}: holds {}\n{}", held.join(", "), first.brief("The test of the first level:")?)
            }
        }
        return Ok(exit::VALID);
    }
    let runtime = runtime()?;
    let survey = runtime.block_on(conditions.survey())?;
    let refused = survey.refused.iter().filter(|(level, _)| levels.contains(level));
    let not_offered: std::collections::BTreeMap<_, _> =
        refused.map(|(level, why)| (level.name(), why.clone())).collect();
    if let Some((level, why)) = not_offered.first_key_value().filter(|_| !args.levels.is_empty()) {
        return Err(anyhow!("the server does not offer {level}: {why}")).or_arguments();
    }
    levels.retain(|level| !not_offered.contains_key(level.name()));

    let root = output.store.get();
    let store = Store::create(root, "isolation", &folder_name(&time_of_day()))?;
    fs::remove_dir(store.file("nodes"))?;
    let runner = runner(&runtime, Options { quiet: true, ..Options::new(store.file("runs"))? });
    errln!("testing {} at {} for about {}", survey.server, conditions.server, args.budget);
    let mut runs: Vec<Result<Results, String>> = Vec::new();
    for level in &levels {
        if runner.is_interrupted() {
            runs.push(Err("the command was interrupted".to_owned()));
            continue;
        }
        let test = conditions.test(*level, each(&levels), Some(&survey)).or_arguments()?;
        let results = match runner
            .run_with(&test, &RunOptions { explains_allowed: true, ..RunOptions::default() }, None)
            .1
        {
            // What keeps the first level from running would keep all.
            Err(error) if runs.is_empty() => return Err(error.into()),
            results => {
                results.map_err(|error| advice::reworded(&format!("{error:#}"), conditions.server.dialect))
            }
        };
        errln!("{}: {}", level.name(), results.as_ref().map_or("no verdict", Results::word));
        runs.push(results);
    }
    let level = |(level, run): (&Isolation, &Result<Results, String>)| {
        let guarantee = conditions.guarantee(*level, Some(&survey));
        match run {
            Ok(results) => Level::of(*level, &guarantee, results),
            Err(why) => Level::untested(*level, &guarantee, why.clone()),
        }
    };
    let levels: Vec<Level> = levels.iter().zip(&runs).map(level).collect();
    let table = Table {
        valid: Table::verdict(&levels),
        schema: 1,
        server: survey.server.clone(),
        url: conditions.server.to_string(),
        tls: conditions.server.tls != Tls::Off,
        seed: conditions.seed,
        folder: store.folder().display().to_string(),
        levels,
        not_offered,
    };
    // The verdict stands, whatever becomes of the files.
    if let Err(error) = write(&table, &runs, &store, root) {
        notice(format!("{error:#}"));
    }
    match output.format.json {
        true => outln!("{}", serde_json::to_string(&table)?),
        false => hosts::console::painted(&report::text(&table), text::style),
    }
    Ok(table.exit_code())
}

fn write(table: &Table, runs: &[Result<Results, String>], store: &Store, root: &Path) -> Result<()> {
    store.write(table::FILE, serde_json::to_vec_pretty(table)?)?;
    store.write("report.html", report::page(table))?;
    let named = table
        .levels
        .iter()
        .zip(runs)
        .map(|(level, run)| run.as_ref().map_err(|why| (level.level.to_owned(), &**why)));
    let junit = junit::render(&Vec::from_iter(named));
    store.write("junit.xml", &junit)?;
    Ok(fs::write(root.join("junit.xml"), junit)?)
}
