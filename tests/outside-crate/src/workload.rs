//! The workload, its model, and a checker.

use std::{collections::BTreeMap, num::NonZeroU32, sync::Arc};
use tribunal::{
    Anomaly, Asker, Budget, Checker, Config, ConfigError, Generator, History, Model, Op, OpOutcome, Ret,
    SharedWorkload, Verdict, Workload, WorkloadSpec,
    rand::{Rng, RngExt},
    serde_json::Value as Json,
};

/// `reserve` returns whether the client got the seat, and `taken` whether anyone has it.
#[derive(Clone)]
pub struct Seats {
    requests_per_seat: u32,
    sent: u32,
}

impl Seats {
    pub fn new(requests_per_seat: u32) -> Self {
        Seats { requests_per_seat, sent: 0 }
    }
}

fn op(name: &str, seat: u32) -> Op {
    Op::Custom { f: name.into(), key: Some(i64::from(seat).into()), value: Json::Null }
}

impl Workload for Seats {
    fn name(&self) -> &'static str {
        "seats"
    }
    fn doc(&self) -> &'static str {
        "clients compete for one seat after another"
    }
    fn checkers(&self) -> &'static [&'static str] {
        &["linearizable", "sold-once"]
    }
    fn model(&self) -> Option<&str> {
        Some("seat")
    }
    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["reserve", "taken"]
    }
    fn options(&self) -> Config {
        Config::new().with("requests-per-seat", self.requests_per_seat)
    }
    fn with_options(&self, options: &Config) -> Result<SharedWorkload, ConfigError> {
        Ok(Arc::new(Seats::new(options.get::<NonZeroU32>("requests-per-seat")?.get())))
    }
    fn generator(&self, _: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(self.clone())
    }
}

impl Generator for Seats {
    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        self.sent += 1;
        op(if rng.random() { "reserve" } else { "taken" }, self.sent / self.requests_per_seat)
    }
    fn final_ops(&self) -> Vec<Op> {
        (0..=self.sent / self.requests_per_seat).map(|seat| op("taken", seat)).collect()
    }
}

#[derive(Clone)]
pub struct Seat;

impl Model for Seat {
    type State = bool;

    fn name(&self) -> &str {
        "seat"
    }
    fn init(&self) -> bool {
        false
    }
    fn step(&self, &taken: &bool, op: &Op, ret: Option<&Ret>) -> Option<bool> {
        let (expected, next) = if op.f() == "reserve" { (!taken, true) } else { (taken, taken) };
        ret.is_none_or(|ret| *ret == Ret::Custom(expected.into())).then_some(next)
    }
    fn describe(&self, taken: &bool) -> String {
        if *taken { "taken" } else { "free" }.to_owned()
    }
}

pub struct SoldOnce;

impl Checker for SoldOnce {
    fn name(&self) -> &str {
        "sold-once"
    }
    fn check(&self, history: &History, _: &Budget) -> Verdict {
        let operations = match history.operations() {
            Ok(operations) => operations,
            Err(error) => return Verdict::unknown(self.name(), error.to_string()),
        };
        let sold = OpOutcome::Ok(Ret::Custom(true.into()));
        let sales = operations.iter().filter(|o| o.op.f() == "reserve" && o.outcome == sold);
        let mut buyers = BTreeMap::new();
        let twice = sales.filter_map(|sale| {
            let seat = sale.op.key()?;
            let earlier = buyers.insert(seat, sale.id)?;
            Some(Anomaly::new("double-booking", format!("seat {seat} was sold twice"), [earlier, sale.id]))
        });
        Verdict::from_anomalies(self.name(), twice)
    }
}
