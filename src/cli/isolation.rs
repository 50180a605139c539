//! `tribunal isolation`: its flags, and its directory in the store.

use super::{
    Failure, OrArguments,
    arguments::has_login,
    batch::shown,
    budget,
    flags::{OutputFlags, SeedFlag},
    heading, runner, runtime, words,
};
use crate::{
    analysis::judge::Results,
    campaign::Runner,
    diagnostic::notice,
    exit,
    isolation::{
        Conditions, Identity, Load, advice,
        level::{Level, Run, Runs},
        parameters::Tls,
        report,
        sources::Machine,
        table::{self, Table},
        target::{self, Server},
    },
    passwords,
    report::{junit, text},
    runner::options::RunOptions,
    scenario::Test,
    systems::sql::{Form, Isolation, Survey},
    time,
    trial::{Options, folder_name, fresh_seed, time_of_day},
};
use anyhow::{Result, anyhow};
use checkers::{Validity, transactions::ConsistencyModel};
use hosts::store::Store;
use nemesis::Span;
use serde_json::json;
use std::{collections::BTreeMap, fs, path::Path, time::Duration};

/// The schedules of a level may always take so long, which is enough for all of them at a server nearby.
const SCHEDULE_TIME: Duration = Duration::from_secs(15);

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
    /// MySQL's storage engine [default: InnoDB], or PostgreSQL's table access method
    #[arg(long, value_name = "NAME", help_heading = heading::LOAD)]
    engine: Option<String>,
    /// Test the server even if that could disturb its replication, as when a publication includes all tables
    #[arg(long, help_heading = heading::LOAD)]
    allow_side_effects: bool,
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
    /// Further error codes with which the server aborts a transaction for a conflict, such as 9007
    #[arg(long, value_name = "CODE,…", value_delimiter = ',', help_heading = heading::CHECKING)]
    conflicts: Vec<String>,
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
    let Args { claims, exclude, engine, conflicts, clients, rate, output, .. } = args;
    let mut conditions = Conditions {
        server,
        claims,
        exclude,
        engine,
        conflicts,
        allow_side_effects: args.allow_side_effects,
        clients,
        rate,
        seed: args.seed.seed.unwrap_or_else(fresh_seed),
    };
    let (budget, mut loads) = (args.budget.0, vec![Load::Append, Load::Predicate]);
    let each = Span(budget / (levels.len() * loads.len()) as u32);
    let first = conditions.test(levels[0], loads[0], each, None).or_arguments()?;
    if output.dry_run {
        let held = levels
            .iter()
            .map(|level| format!("{} to {}", level.name(), conditions.guarantee(*level, None).model));
        let (held, url) = (Vec::from_iter(held), conditions.server.to_string());
        match output.format.json {
            true => outln!("{}", json!({"url": url, "levels": held, "test": first.to_stored()?})),
            false => {
                outln!(
                    "# {url}: holds {}\n# The server's engine and settings can change these models.\n{}",
                    held.join(", "),
                    first.brief("The first test of the first level:")?
                )
            }
        }
        return Ok(exit::VALID);
    }
    let runtime = runtime()?;
    let survey = runtime.block_on(conditions.survey())?;
    let refused = survey.refused.iter().filter(|(level, _)| levels.contains(level));
    let mut not_offered = BTreeMap::from_iter(refused.map(|(level, why)| (level.name(), why.clone())));
    let demand_named_levels = |not_offered: &BTreeMap<&str, String>| match not_offered.first_key_value() {
        Some((level, why)) if !args.levels.is_empty() => {
            Err(anyhow!("the server does not offer {level}: {why}")).or_arguments()
        }
        _ => Ok(()),
    };
    demand_named_levels(&not_offered)?;
    levels.retain(|level| !not_offered.contains_key(level.name()));

    let root = output.store.get();
    super::store::admit(root)?;
    let store = Store::create(root, "isolation", &folder_name(&time_of_day()))?;
    fs::remove_dir(store.file("nodes"))?;
    let runner = runner(&runtime, Options { quiet: true, ..Options::new(store.file("runs"))? });
    errln!("testing {} at {} for about {}", survey.server, conditions.server, args.budget);
    let began = time::now();
    let identity = runtime.block_on(identify(&conditions, survey, &levels))?;
    loads.retain(|load| *load == Load::Append || !identity.engine.is_provided);
    let mut scheduled = Vec::new();
    for &level in &levels {
        let time = SCHEDULE_TIME.max(budget / (2 * levels.len()) as u32);
        let report =
            runtime.block_on(conditions.schedules(level, &identity, time, &|| runner.is_interrupted()));
        if let Some(why) = report.not_offered {
            not_offered.insert(level.name(), why);
            continue;
        }
        if report.run > 0 && output.format.verbose {
            errln!("{}: {} schedules, {} with an anomaly", level.name(), report.run, report.seen.len());
        }
        scheduled.push((level, report));
    }
    demand_named_levels(&not_offered)?;

    // Slow schedules do not take the time that the workloads need.
    let least = (budget / 2).max(budget.min(2 * SCHEDULE_TIME));
    let left = budget.saturating_sub(Duration::from_nanos(time::now() - began)).max(least);
    let each = Span(left / (scheduled.len() * loads.len()).max(1) as u32);
    let (mut levels, mut runs) = (Vec::new(), Vec::<Run>::new());
    for (level, report) in scheduled {
        for &load in &loads {
            let test = conditions.test(level, load, each, Some(&identity)).or_arguments()?;
            let results = match run(&runner, &test) {
                // What keeps the first workload from running would keep all.
                Err(error) if runs.is_empty() && report.run == 0 && !runner.is_interrupted() => {
                    return Err(error.into());
                }
                results => results,
            };
            runs.push((
                load,
                results.map_err(|error| advice::reworded(&format!("{error:#}"), conditions.server.dialect)),
            ));
        }
        let own = Runs::of(&runs[runs.len() - loads.len()..]);
        let level = Level::of(level, &conditions.guarantee(level, Some(&identity)), report, own);
        errln!("{}: {}", level.level, text::word(level.valid));
        levels.push(level);
    }
    let table = Table {
        valid: Table::verdict(&levels),
        schema: 1,
        has_manual: identity.has_manual(),
        server: identity.survey.server,
        engine: identity.engine.name,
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
        false => {
            let next = next_command(&table, &args.url, !conditions.claims.is_empty())
                .filter(|_| !output.format.verbose);
            hosts::console::painted(
                &report::text(&table, shown(&table.folder), output.format.verbose, next.as_deref()),
                text::style,
            );
        }
    }
    Ok(table.exit_code())
}

/// The command that shows everything about the levels that did not pass. A URL with a password is not repeated.
fn next_command(table: &Table, url: &str, has_claims: bool) -> Option<String> {
    let open = Vec::from_iter(table.levels.iter().filter(|level| level.valid != Validity::Valid));
    let levels =
        open.iter().map(|level| level.level.replace(' ', "-")).reduce(|all, next| all + "," + &next)?;
    let is_secret = has_login(url) || passwords::occur_in(url) || url.contains('%');
    let given = words::without(words::program_arguments().ok()?, &[], &["--verbose", "-v"]);
    let given = given.into_iter().map(|word| if is_secret && word == url { "URL".to_owned() } else { word });
    Some(match has_claims {
        // A claim about a level that is left out would be refused.
        true => words::command(given, &[], &["--verbose"]),
        false => words::command(given, &["--levels"], &["--levels", &levels, "--verbose"]),
    })
}

/// If no table can be created, the engine stays unknown, and the first run says why.
async fn identify(
    conditions: &Conditions,
    survey: Survey,
    levels: &[Isolation],
) -> Result<Identity, Failure> {
    let level = levels.last().copied().unwrap_or(Isolation::ReadCommitted);
    let engine = match (conditions.engine(level, &survey).await, &conditions.engine) {
        (Err(why), _) if why.is_side_effect() => return Err(anyhow!(why)).or_arguments(),
        (Err(why), Some(asked)) => return Err(anyhow!("--engine {asked}: {why}")).or_arguments(),
        (engine, _) => engine.unwrap_or_default(),
    };
    match (&conditions.engine, &engine.name, &engine.default) {
        (Some(asked), Some(name), _) if !asked.eq_ignore_ascii_case(name) => {
            return Err(anyhow!("--engine {asked}: the server gave the table the engine {name}"))
                .or_arguments();
        }
        (None, Some(name), Some(default)) if !default.eq_ignore_ascii_case(name) => {
            notice(format!("{name} is tested; for the server's default engine, pass --engine {default}"));
        }
        _ => {}
    }
    Ok(Identity { survey, engine })
}

fn run(runner: &Runner, test: &Test) -> Result<Results> {
    anyhow::ensure!(!runner.is_interrupted(), "the command was interrupted");
    runner.run_with(test, &RunOptions { explains_allowed: true, ..RunOptions::default() }, None).1
}

fn write(table: &Table, runs: &[Run], store: &Store, root: &Path) -> Result<()> {
    store.write(table::FILE, serde_json::to_vec_pretty(table)?)?;
    store.write("report.html", report::page(table))?;
    // A run that missed what nobody has promised is no failure. Its level's case says so.
    let results = runs.iter().filter_map(|(_, results)| results.as_ref().ok());
    let results = results.filter(|it| table.has_manual || it.valid != Validity::Invalid);
    let verdicts = Vec::from_iter(table.levels.iter().map(Level::verdict));
    let junit = junit::render_after("isolation", &verdicts, &Vec::from_iter(results.map(Ok)));
    store.write("junit.xml", &junit)?;
    super::store::write_junit(root, &junit)
}
