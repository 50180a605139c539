//! From a run's folder to its verdict: read the history back, let every checker look at it, apply
//! the guards.
//!
//! The history is read from disk, not from memory: what is judged is what was saved.

use crate::{
    analysis::{
        coverage::Coverage,
        digest::Contents,
        errors, finding,
        full_totals::UnlessTotalIsFull,
        guards::{Guard, GuardKind, leader_never_replaced},
        objectives,
        program::{self, Program},
        throughput,
        verdict::{self, Assessment},
        ways,
    },
    exit,
    operations::{
        anchor::Anchored,
        eventual::{self, Eventual},
        invariant::Invariants,
    },
    runner::doubt::{Cause, Doubt},
    runner::{
        executed,
        journal::Book,
        notes::{Notes, Settling},
        options::RunOptions,
        record::Record,
        run::InterimChecks,
        worker::Lacks,
    },
    scenario::{
        BoundsSection,
        claims::{self, EVENTUAL},
        keyspace::Keyspace,
        plan::RunPlan,
    },
    sort::CompactSort,
    warning::Warning,
};
use anyhow::{Context, Result};
use checkers::{
    Budget, Checker, History, OpOutcome, Settings, Validity, Value, Verdict, jsonl, performance::Performance,
    properties, still_holds,
};
use serde::Serialize;
use sorted::Map;
use std::{
    fs::File,
    io::BufReader,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
        mpsc,
    },
    time::Duration,
};

#[doc(hidden)]
pub use crate::compat::judge::*;

/// `results.json`. The schema is documented in `docs/reference/results-json.md`.
#[derive(Clone, Debug, Serialize)]
pub struct Results {
    /// The verdict: `true`, `false` or `"unknown"`. Always the first field.
    pub valid: Validity,
    /// The version of this schema.
    pub schema: u32,
    /// The test's name.
    pub test: String,
    /// The run's seed.
    pub seed: u64,
    /// The run's folder.
    pub folder: String,
    /// Who was on trial, in words.
    pub system: String,
    /// The names of its nodes.
    pub nodes: Vec<String>,
    /// How many clients asked at the same time.
    pub clients: u32,
    /// The checkers that found an objective missed. This is no violation: `valid` does not count
    /// it.
    pub missed_objectives: Vec<String>,
    /// Each checker's verdict, by name; the guards' among them.
    pub checkers: Map<String, Verdict>,
    /// What became of the operations.
    pub operations: Tallies,
    /// The same for each kind of operation.
    pub by_operation: Map<String, Tallies>,
    /// What the run left behind: faults, leaders, troubles.
    #[serde(flatten, serialize_with = "Record::serialize_merged")]
    pub record: Record,
    /// How much of the load was answered; `None` if the run ended before its time.
    pub coverage: Option<Coverage>,
    /// Latencies and rates.
    pub performance: Performance,
}

impl Results {
    /// Whether an objective was missed: slow is not wrong.
    pub fn missed(&self) -> bool {
        !self.missed_objectives.is_empty()
    }

    /// The verdict in one word.
    pub fn word(&self) -> &'static str {
        match self.valid {
            Validity::Valid if self.missed() => "MISSED",
            Validity::Valid => "VALID",
            Validity::Invalid => "INVALID",
            Validity::Unknown => "UNKNOWN",
        }
    }

    /// The exit code of a command that judged this run.
    pub fn exit_code(&self) -> u8 {
        match exit::of(self.valid) {
            exit::VALID if self.missed() => exit::MISSED,
            code => code,
        }
    }

    /// The verdicts, the worst first: violations, what is unknown, missed objectives, the rest.
    pub fn verdicts(&self) -> Vec<&Verdict> {
        let mut all: Vec<&Verdict> = self.checkers.values().collect();
        all.compact_sort_by_key(|verdict| match verdict.validity {
            Validity::Invalid if self.missed_objectives.contains(&verdict.checker) => 2,
            Validity::Invalid => 0,
            Validity::Unknown => 1,
            Validity::Valid => 3,
        });
        all
    }

    /// What a checker says, in a word.
    pub fn word_of(&self, verdict: &Verdict) -> String {
        match self.missed_objectives.contains(&verdict.checker) {
            true => "missed".to_owned(),
            false => verdict.validity.to_string(),
        }
    }
}

/// How many operations ended how.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Tallies {
    /// Asked.
    pub asked: u64,
    /// Succeeded.
    pub ok: u64,
    /// Definitely did not happen.
    pub fail: u64,
    /// Operations of unknown outcome.
    pub info: u64,
}

impl Tallies {
    pub(super) fn add(&mut self, outcome: &OpOutcome) {
        self.asked += 1;
        match outcome {
            OpOutcome::Ok(_) => self.ok += 1,
            OpOutcome::Fail => self.fail += 1,
            OpOutcome::Info => self.info += 1,
        }
    }
}

/// Reads a history from a file in the tester's own format.
pub fn read_history(path: &Path) -> Result<History> {
    let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
    jsonl::read(BufReader::with_capacity(1 << 16, file)).with_context(|| format!("in {}", path.display()))
}

/// Lets a checker work for a bounded time and with bounded memory. Both bounds end in `Unknown`.
pub(crate) fn check_within(checker: &dyn Checker, history: &History, bounds: &BoundsSection) -> Verdict {
    let limit = bounds.check.0;
    with_alarm(limit, bounds.check_memory_mb << 20, |budget| {
        let mut verdict = checker.check(history, budget);
        if verdict.validity == Validity::Unknown && budget.is_cancelled() {
            let why = verdict.reason.take().unwrap_or_default();
            verdict.reason = Some(format!("not decided within {}: {why}", seconds(limit)));
        }
        verdict
    })
}

/// Works with a budget that is cancelled when the time is up.
fn with_alarm<T>(limit: Duration, bytes: u64, work: impl FnOnce(&Budget) -> T) -> T {
    let cancel = Arc::new(AtomicBool::new(false));
    let budget = Budget::new(cancel.clone(), bytes);
    let (done, finished) = mpsc::channel::<()>();
    let alarm = std::thread::spawn(move || {
        if finished.recv_timeout(limit) == Err(mpsc::RecvTimeoutError::Timeout) {
            cancel.store(true, Relaxed);
        }
    });
    let result = work(&budget);
    drop(done);
    let _ = alarm.join();
    result
}

fn seconds(d: Duration) -> String {
    nemesis::Span(d).to_string()
}

/// Says beside the verdict on linearizability, which is `Invalid`, what still holds.
pub fn note_what_still_holds(verdict: &mut Verdict, history: &History, initial: Value) {
    // A remark must not take longer than what it is a remark on.
    const MEMORY: u64 = 512 << 20;
    const LIMIT: Duration = Duration::from_secs(10);
    let holds = with_alarm(LIMIT, MEMORY, |budget| still_holds(history, initial, budget));
    if let Ok(json) = serde_json::to_value(holds) {
        verdict.stats.insert("still_holds".into(), json);
    }
}

/// The checkers that judge a run: those of its workload, as far as the system claims what they ask
/// for.
fn names(plan: &RunPlan) -> impl Iterator<Item = &'static str> {
    let later = plan.scenario.system.claims().as_deref() == Some(EVENTUAL);
    let replicas = plan.scenario.samples_replicas();
    plan.scenario.workload().checkers().iter().filter_map(move |name| match *name {
        // What copies hold is no session's.
        "linearizable" if later && replicas => None,
        "linearizable" if later => Some("causal"),
        name => Some(name),
    })
}

/// A checker that a workload asks for, as this plan wants it.
///
/// # Errors
/// If there is none of that name.
pub(crate) fn named_checker(name: &str, plan: &RunPlan) -> Result<Box<dyn Checker>> {
    let claims = plan.scenario.system.claims();
    let claimed = claims.as_deref().and_then(|claim| claims::checker_for(name, claim));
    if let Some(checker) = claimed.zip(claims.as_deref()).and_then(|(name, claim)| set_checker(name, claim)) {
        return Ok(checker);
    }
    if claimed == Some("sequential") && plan.scenario.samples_replicas() {
        // The claim is about the writes. Samples of replicas may be stale.
        let options = checkers::SequentialOptions { stale_reads: false, ..Default::default() };
        return Ok(Box::new(checkers::sequential(options)));
    }
    if let Some(leases) = plan.scenario.leases().filter(|_| name == "lock") {
        // The system's clock may run a little faster than the tester's, and count whole milliseconds.
        let lease = leases.lease.map(|it| properties::Span((it.0 - it.0 / 100).saturating_sub(2_000_000)));
        let options = properties::LockOptions { lease, ..Default::default() };
        return Ok(match leases.uses {
            true => Box::new(properties::fenced_lock(options)),
            false => Box::new(properties::lock(options)),
        });
    }
    build(claimed.unwrap_or(name), plan)
}

/// The checker of sets for a claim that forbids some stale reads. `name` is the checker that verifies the claim.
pub(crate) fn set_checker(name: &str, claim: &str) -> Option<Box<dyn Checker>> {
    match (name, claim) {
        (_, EVENTUAL) => None,
        ("set-full", claims::REGULAR) => Some(Box::new(properties::regular_set())),
        // Any other claim implies linearizability.
        ("set-full", _) => Some(Box::new(properties::set_full(true))),
        _ => None,
    }
}

fn build(name: &str, plan: &RunPlan) -> Result<Box<dyn Checker>> {
    let own_model = plan.scenario.model().filter(|model| !model.built_in);
    let entry = plan.scenario.registry().checkers.find(name);
    let checker = entry
        .and_then(|entry| entry.part.build(&settings(plan), own_model.as_ref()))
        .map_err(anyhow::Error::msg)?;
    Ok(match plan.scenario.own_operations().filter(|_| name == claims::LINEARIZABLE) {
        Some(declared) => Box::new(Anchored { declared: declared.clone(), checker }),
        None => checker,
    })
}

/// All checkers of a run's operations: the workload's, and those that the test or the program adds.
pub(crate) fn checkers(plan: &RunPlan) -> Result<Vec<Box<dyn Checker>>> {
    let (declared, is_eventual) = (plan.scenario.own_operations().cloned(), plan.scenario.is_eventual());
    let mut all: Vec<Box<dyn Checker>> = match declared.clone().filter(|it| is_eventual && it.has_model()) {
        Some(declared) => vec![Box::new(Eventual(declared))],
        None => names(plan).map(|name| named_checker(name, plan)).collect::<Result<_>>()?,
    };
    if let Some(declared) = declared.clone().filter(|declared| declared.has_invariants()) {
        all.push(Box::new(Invariants { declared, is_eventual }));
    }
    if plan.scenario.keyspace() == Keyspace::Random
        && declared.is_some_and(|it| it.has_model() && it.adds_up_values())
    {
        all = all.into_iter().map(|checker| Box::new(UnlessTotalIsFull(checker)) as _).collect();
    }
    for name in plan.scenario.extra_checkers() {
        if all.iter().all(|checker| checker.name() != name) {
            all.push(build(&name, plan)?);
        }
    }
    Ok(all)
}

/// What the checkers of this plan are told.
pub(crate) fn settings(plan: &RunPlan) -> Settings {
    Settings {
        model: plan.scenario.model().and_then(|model| model.name.parse().ok()),
        stand_still_ns: Some(plan.scenario.bounds.stand_still.ns()),
        consistency_model: plan.scenario.system.claims().and_then(|claims| claims.parse().ok()),
        ..plan.scenario.workload().settings()
    }
}

/// The checks that a run makes of its history so far.
pub(crate) const SO_FAR: InterimChecks = InterimChecks { convergence: convergence_so_far, lacks_effects };

/// Whether replicas have converged, by the history recorded so far.
fn convergence_so_far(plan: &RunPlan, book: &Book) -> Option<Validity> {
    let checker = named_checker("convergence", plan).ok()?;
    let verdict = match book {
        Book::File(path) => check_within(&*checker, &read_history(path).ok()?, &plan.scenario.bounds),
        // Without an alarm: by time, the same run would not always end the same.
        Book::Memory(kept) => {
            let events = kept.lock().clone();
            let history = History::new(checkers::Header::new("", plan.seed, "", vec![]), events);
            checker.check(&history, &Budget::unlimited())
        }
    };
    Some(verdict.validity)
}

/// Whether the checker program, or the checkers of eventual declared operations, object to the history so far
/// in a way that later effects could resolve.
fn lacks_effects(plan: &RunPlan, book: &Book) -> Lacks {
    const LIMIT: Duration = Duration::from_secs(10);
    let (Book::File(file), test) = (book, &plan.scenario) else { return Lacks::No };
    let Ok(history) = read_history(file) else { return Lacks::Perhaps };
    let bounds =
        BoundsSection { check: nemesis::Span(test.bounds.check.0.min(LIMIT)), ..test.bounds.clone() };
    let own = checkers(plan).ok().filter(|_| test.is_eventual() && test.own_operations().is_some());
    let of_own = own.into_iter().flatten().map(|checker| check_within(&*checker, &history, &bounds));
    let of_program = test.check_command().map(|command| {
        Program { command, history: file, limit: bounds.check.0 }.check(&history, &Budget::unlimited())
    });
    let is_proven =
        of_program.as_ref().is_some_and(|verdict| !program::before_final_reads(verdict, &history).is_empty());
    let verdicts: Vec<Verdict> = of_own.chain(of_program).collect();
    // A duplicate next to it does not show that a missing effect is lost.
    let may_pass =
        |verdict: &Verdict| verdict.anomalies.iter().any(|anomaly| !eventual::is_permanent(anomaly));
    match () {
        () if is_proven => Lacks::No,
        () if verdicts.iter().any(may_pass) => Lacks::Yes,
        () if verdicts.iter().any(|verdict| verdict.validity == Validity::Unknown) => Lacks::Perhaps,
        () => Lacks::No,
    }
}

/// What in a test needs all operations at once, even if linearizability is checked online.
pub(crate) fn needs_whole_history(plan: &RunPlan) -> Option<&'static str> {
    let test = &plan.scenario;
    let others = checkers(plan).is_ok_and(|all| all.iter().any(|one| one.name() != claims::LINEARIZABLE));
    let all = [
        (others || test.profile().reports_weaker_models, "its other checkers need"),
        (test.check_command().is_some(), "`check` needs"),
        (!test.objectives.latency.0.is_empty(), "its latency objectives need"),
        (test.own_operations().is_some(), "the guards of declared operations need"),
    ];
    all.into_iter().find_map(|(applies, what)| applies.then_some(what))
}

/// Judges a run from what is in its folder.
pub(crate) fn check_stored(
    history: &Path,
    plan: &RunPlan,
    mut record: Record,
    notes: &Notes,
    options: &RunOptions,
    folder: &Path,
) -> Result<Results> {
    let (file, directory) = (history, history.parent());
    let passed_online = record.online.as_ref().is_some_and(|seen| seen.validity == Validity::Valid);
    let digest = (passed_online && notes.corruption.is_empty() && needs_whole_history(plan).is_none())
        .then(|| Contents::digest(file, plan, &record))
        .transpose()?
        // The evidence of an anomaly is drawn from the whole history.
        .filter(|digest| digest.verdicts.iter().all(|verdict| verdict.anomalies.is_empty()));
    record.sample = digest.as_ref().map(|digest| digest.operations.clone());
    let Contents { history, operations, mut figures, mut verdicts } =
        digest.map_or_else(|| Contents::whole(file, plan, &record), Ok)?;
    if plan.scenario.recover_from.is_some() {
        // Its load was a recording, whose calls were held.
        figures.performance = Default::default();
        verdicts.retain(|verdict| !verdict::checks_objectives(verdict));
    }
    let (bounds, profile) = (&plan.scenario.bounds, plan.scenario.profile());
    let coverage = Coverage::of_run(plan, &record, figures.served);
    let check = |checker: &dyn Checker| check_within(checker, &history, bounds);
    let Assessment { verdicts: mut assessed, mut guards, warning } =
        verdict::assess(plan, (&record, notes), &operations, coverage.as_ref(), &check)?;
    (record.online, record.inside) = (None, None);
    // The weaker models are those of registers.
    let registers = plan.scenario.has_built_in_workload() && plan.scenario.workload.model.is_none();
    // A search checks hundreds of images, and reports only their replays.
    let registers = registers && !(options.skips_replay && plan.scenario.recover_from.is_some());
    let of_test = self::checkers(plan)?.len();
    for verdict in assessed.iter_mut().take(of_test).filter(|_| registers) {
        let violated = matches!(&*verdict.checker, "linearizable" | "sequential")
            && verdict.validity == Validity::Invalid;
        if profile.reports_weaker_models || violated {
            note_what_still_holds(verdict, &history, Value::Nil);
        }
    }
    let check_program = |command| {
        Program { command, history: file, limit: bounds.check.0 }.check(&history, &Budget::unlimited())
    };
    let mut of_program = plan.scenario.check_command().map(check_program);
    let of_results = assessed.iter_mut().take(of_test).chain(&mut of_program);
    let mistake = super::partial_reads::withdraw(of_results, &notes.partial_reads, &operations);
    let is_of_data = |(at, it): &(usize, &mut Verdict)| {
        *at < of_test || super::durability::CHECKERS.contains(&&*it.checker)
    };
    for verdict in assessed.iter_mut().enumerate().filter(is_of_data).map(|(_, it)| it).chain(&mut of_program)
    {
        super::expiry::withdraw(verdict, &plan.scenario, notes, &operations);
    }
    let all = verdicts.into_iter().chain(assessed).chain(of_program);
    let mut checkers: Map<String, Verdict> = all.map(|verdict| (verdict.checker.clone(), verdict)).collect();
    if let Some(verdict) = checkers.get_mut(errors::CHECKER) {
        figures.errors.store(verdict);
    }
    record.troubles.extend(notes.troubles());
    // Results schema 1 lists these among the troubles too.
    let is_trouble = |guard: &Guard| match guard.kind {
        GuardKind::NoWriteObserved => plan.scenario.own_operations().is_some(),
        kind => matches!(kind, GuardKind::NoResend | GuardKind::TriggerUnfired),
    };
    record.troubles.extend(guards.iter().filter(|it| is_trouble(it)).map(|guard| guard.message.clone()));
    if logs_were_looked_through(&history) {
        let verdict = check_within(&properties::log_patterns(), &history, bounds);
        checkers.insert(verdict.checker.clone(), verdict);
    }
    let wanted = &plan.scenario.objectives;
    if !wanted.latency.0.is_empty() {
        let verdict = check_within(&objectives::latency(plan), &history, bounds);
        checkers.insert(verdict.checker.clone(), verdict);
    }
    let mut warnings = notes.warnings.clone();
    warnings.extend(notes.settling.arrival_in_words().map(Warning::information));
    warnings.extend(plan.caveats.iter().cloned());
    warnings.extend(warning);
    warnings.extend(leader_never_replaced(plan, &record).map(Warning::less_coverage));
    let objectives = objectives::of_test(&plan.scenario, &checkers, &record);
    checkers.extend(objectives.map(|verdict| (verdict.checker.clone(), verdict)));
    let has_not_recovered = throughput::judge(plan, &record, notes, &mut checkers, &mut warnings);
    if has_not_recovered || plan.has_surge() && checkers.values().any(verdict::is_missed) {
        let restated = guards.extract_if(.., |guard| throughput::restates_miss(guard, plan, &record, notes));
        warnings.extend(restated.map(|guard| Warning::information(guard.message)));
    }
    match &notes.raised_errors {
        Some(what) if checkers.values().any(verdict::is_missed) => warnings.push(Warning::information(what)),
        Some(what) => guards.push(Guard::of_doubt(&Doubt::new(Cause::System, what))),
        None => {}
    }
    let mut of_guards = Guard::verdict(&guards);
    if !warnings.is_empty() {
        of_guards.stats.insert(Warning::STAT.to_owned(), serde_json::to_value(&warnings)?);
    }
    record.warnings.extend(warnings.into_iter().map(|warning| warning.message));
    if notes.settling != Settling::default() {
        of_guards.stats.insert(Settling::STAT.to_owned(), serde_json::to_value(notes.settling)?);
    }
    if verdict::validity(checkers.values(), |_| false) == Validity::Invalid {
        let damage = super::damage::Damage::of_run(&operations, &Vec::from_iter(checkers.values()));
        of_guards.stats.insert(super::damage::Damage::STAT.to_owned(), serde_json::to_value(damage)?);
    }
    checkers.insert(of_guards.checker.clone(), of_guards);
    let nodes: Vec<String> = plan.nodes.iter().map(ToString::to_string).collect();
    ways::note(&mut checkers, &history, &operations, &nodes);
    let run = finding::Run {
        directory,
        nodes: &nodes,
        leaders: record.leaders.clone(),
        load_start_ns: record.load_start_ns,
        faults: record.all_faults().into_iter().map(Into::into).collect(),
        file_system: plan.scenario.system.file_system(),
    };
    for verdict in checkers.values_mut().filter(|verdict| !verdict::checks_objectives(verdict)) {
        finding::note(verdict, history.paired()?, Some(&run));
        if options.explains_allowed {
            finding::note_allowed(verdict, history.paired()?, &run);
        }
    }
    // A violation of another kind, such as a crash, stands whatever the test has read.
    if verdict::validity(checkers.values(), |_| false) != Validity::Invalid {
        mistake?;
    }
    record.executed = executed::of(plan, &record);
    let missed = checkers.values().filter(|verdict| verdict::is_missed(verdict));
    let missed_objectives: Vec<String> = missed.map(|verdict| verdict.checker.clone()).collect();
    Ok(Results {
        valid: verdict::validity(checkers.values(), |_| false),
        schema: 1,
        test: plan.scenario.name.clone(),
        seed: plan.seed,
        folder: folder.display().to_string(),
        system: profile.title,
        nodes,
        clients: plan.scenario.load.clients,
        missed_objectives,
        checkers,
        operations: figures.all,
        by_operation: figures.by_operation,
        record,
        coverage,
        performance: figures.performance.finish(),
    })
}

/// Whether there were logs to look through. A cluster that was not started by the tester keeps its
/// own.
fn logs_were_looked_through(history: &History) -> bool {
    // They are looked through when all else is over.
    let last = history.events.len().checked_sub(1).map(|at| history.events.get(at));
    last.is_some_and(|event| event.op.f() == properties::LOG_SCAN)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::installed;

    #[test]
    fn results_are_as_their_schema_says() {
        let schema = include_str!("../../docs/results.schema.json");
        let schema: serde_json::Value = serde_json::from_str(schema).unwrap();
        let validator = jsonschema::validator_for(&schema).unwrap();
        let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let [one, other] = folders.each_ref().map(|folder| folder.path());
        let runs = [crate::report::sample::run(one).0, crate::report::sample::replicas(other)];
        for results in runs {
            let written = serde_json::to_value(&results).unwrap();
            let wrong: Vec<String> = validator.iter_errors(&written).map(|error| error.to_string()).collect();
            assert!(wrong.is_empty(), "{wrong:#?}");
            // A new field needs a line in the schema, and a word in `docs/reference/results-json.md`.
            for field in written.as_object().unwrap().keys() {
                assert!(schema["properties"].get(field).is_some(), "`{field}` is not in the schema");
            }
        }
    }

    #[test]
    fn every_workload_is_judged_by_checkers_that_exist() {
        for workload in workloads::WORKLOADS {
            let mut scenario = installed::default_test();
            scenario.workload.name = workload.name().to_owned();
            let plan = RunPlan::new(&scenario, 1).unwrap();
            assert!(!workload.checkers().is_empty(), "{} is not judged", workload.name());
            for name in workload.checkers() {
                assert_eq!(named_checker(name, &plan).unwrap().name(), *name);
            }
        }
    }
}
