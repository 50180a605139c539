//! The two tests that a comparison runs, which differ in the system and not in the load.

use crate::{
    diagnostic::notice,
    scenario::{
        Environment, MatrixSection, NemesisSection, ObjectivesSection, Test, TestFile, plan::RunPlan,
    },
    trial::refuse_anywhere,
};
use anyhow::{Result, bail};
use nemesis::Span;
use std::time::Duration;

/// Many short runs tell builds from noise better than a few long ones.
const TIME_LIMIT: Span = Span::ms(2_000);
const LONGEST_WARM_UP: Duration = Duration::from_secs(1);

#[derive(Clone, Debug)]
pub(crate) struct Variants {
    pub(crate) name: String,
    /// How the user described each side.
    pub(crate) labels: [String; 2],
    /// That of the first pair.
    pub(crate) seed: u64,
    tests: [Test; 2],
    /// The first part of each run's load, whose latencies are not compared.
    pub(super) warm_up: Span,
}

impl Variants {
    pub(crate) fn new(
        files: [TestFile; 2],
        labels: [String; 2],
        warm_up: Option<Span>,
        seed: u64,
    ) -> Result<Variants> {
        let first = &files[0].scenario;
        let name = if files[0].is_users() { &first.name } else { &first.system.name }.clone();
        let [base, new] = files.map(finish);
        let (base, new) = (base?, new?);
        for (section, is_equal) in [
            ("workload", base.workload == new.workload && base.operations() == new.operations()),
            ("load", base.load == new.load),
            ("nemesis", base.plan() == new.plan()),
        ] {
            if !is_equal {
                bail!(
                    "the variants differ in `{section}`, so their figures cannot be compared; set it in the test file"
                );
            }
        }
        let limit = base.load.time_limit;
        // A warm-up would hide the effect of an early fault.
        let usual = if has_faults(&base) { Duration::ZERO } else { LONGEST_WARM_UP.min(limit.0 / 5) };
        let warm_up = warm_up.unwrap_or(Span(usual));
        if warm_up >= limit {
            bail!("a warm-up of {warm_up} leaves nothing of the time limit of {limit}; raise --time-limit");
        }
        Ok(Variants { name, labels, seed, tests: [base, new], warm_up })
    }

    /// The test of one side in the pair with this number, from 0.
    pub(crate) fn test(&self, side: usize, pair: usize) -> Test {
        let name = format!("{}-{}", self.name, super::SIDES[side]);
        Test { name, seed: Some(self.seed.wrapping_add(pair as u64)), ..self.tests[side].clone() }
    }

    pub(super) fn time_limit(&self) -> Span {
        self.tests[0].load.time_limit
    }

    /// In nanoseconds of real time, of which a simulated load may take very little.
    pub(super) fn least_time_of_pair(&self) -> u64 {
        self.tests
            .iter()
            .filter(|test| test.cluster.on != Environment::Sim)
            .map(|test| test.load.time_limit.ns())
            .sum()
    }

    pub(super) fn are_equal(&self) -> bool {
        self.tests[0] == self.tests[1]
    }

    /// The conditions of each run, in words.
    pub(crate) fn words(&self) -> String {
        let test = &self.tests[0];
        let rate = match test.load.rate {
            0.0 => "in a closed loop".to_owned(),
            rate => format!("at a fixed rate of {rate} ops/s"),
        };
        let faults = if has_faults(test) { "under the test's faults" } else { "without faults" };
        let warm_up = self.warm_up;
        format!(
            "{} {rate} with {} clients, {faults}, including a warm-up of {warm_up}",
            self.time_limit(),
            test.load.clients
        )
    }
}

fn has_faults(test: &Test) -> bool {
    test.plan().is_ok_and(|plan| plan.faults().next().is_some())
}

/// Keeps what the user has written, and replaces the defaults that are meant for finding violations.
fn finish(mut file: TestFile) -> Result<Test> {
    let is_given = |file: &TestFile, key: &str| file.flag_sets(key) || file.is_users() && file.sets(key);
    if !is_given(&file, "nemesis") {
        if file.sets("nemesis") {
            notice("the faults of a built-in test are not injected; --nemesis adds faults".to_owned());
        }
        file.set("nemesis", Some(NemesisSection::Named("none".to_owned())), |test| &mut test.nemesis);
    }
    if !is_given(&file, "objectives") {
        file.scenario.objectives = ObjectivesSection::default();
    }
    if !is_given(&file, "load.time-limit") && !has_faults(&file.with_defaults()) {
        file.set("load.time-limit", Some(TIME_LIMIT), |test| &mut test.load.time_limit);
    }
    let mut test = Test { matrix: MatrixSection::default(), ..file.finish()? };
    test.context.keeps_times = true;
    if !is_given(&file, "system.sql.forms") {
        // Pauses between statements would count as latency, and dilute a regression.
        test = Some(test.with_forms(&[]).unwrap_or(test.clone())).filter(Test::is_runnable).unwrap_or(test);
    }
    refuse_anywhere(&RunPlan::new(&test, 0)?)?;
    Ok(test)
}
