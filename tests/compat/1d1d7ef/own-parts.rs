//! A program written against `1d1d7ef`, with its own system, workload, model, checker and fault: a shop
//! that sells more than it has while payments are slow.

use std::{
    collections::BTreeMap,
    process::ExitCode,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};
use tribunal::{
    Adapter, Anomaly, Asker, Budget, Checker, Client, Config, ConfigError, Fault, FaultContext, FaultError,
    Generator, History, Key, Model, Observation, Op, OpOutcome, Outcome, Ret, RunContext, Session,
    SharedWorkload, System, Tribunal, Verdict, Workload, WorkloadSpec, async_trait,
    rand::{Rng, RngExt},
    serde_json::{Value as Json, json},
    tokio,
};

/// How many of each product the shop has at first.
const STOCK: i64 = 10;

/// `buy` returns whether a product was sold, and `stock` how many are left.
fn op(name: &str, product: i64) -> Op {
    Op::Custom { f: name.into(), key: Some(product.into()), value: Json::Null }
}

/// The workload: one product after another goes on sale.
#[derive(Clone)]
struct Sale {
    requests_per_product: i64,
    sent: i64,
}

impl Workload for Sale {
    fn name(&self) -> &'static str {
        "sale"
    }
    fn doc(&self) -> &'static str {
        "clients buy a product until it is sold out"
    }
    fn checkers(&self) -> &'static [&'static str] {
        &["linearizable", "never-negative"]
    }
    fn model(&self) -> Option<&str> {
        Some("stock")
    }
    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["buy", "stock"]
    }
    fn options(&self) -> Config {
        Config::new().with("requests-per-product", self.requests_per_product)
    }
    fn with_options(&self, options: &Config) -> Result<SharedWorkload, ConfigError> {
        let requests: std::num::NonZeroU32 = options.get("requests-per-product")?;
        Ok(Arc::new(Sale { requests_per_product: requests.get().into(), sent: 0 }))
    }
    fn generator(&self, _: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(self.clone())
    }
}

impl Generator for Sale {
    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        self.sent += 1;
        op(if rng.random_bool(0.7) { "buy" } else { "stock" }, self.sent / self.requests_per_product)
    }
    fn final_ops(&self) -> Vec<Op> {
        (0..=self.sent / self.requests_per_product).map(|product| op("stock", product)).collect()
    }
}

/// The model: what a single-threaded shop does with one product.
#[derive(Clone)]
struct Stock;

impl Model for Stock {
    type State = i64;

    fn name(&self) -> &str {
        "stock"
    }
    fn init(&self) -> i64 {
        STOCK
    }
    fn step(&self, &left: &i64, op: &Op, ret: Option<&Ret>) -> Option<i64> {
        let (expected, next) = match op.f() {
            "buy" => (json!(left > 0), (left - 1).max(0)),
            _ => (json!(left), left),
        };
        // `ret` is `None` if the outcome is unknown.
        ret.is_none_or(|ret| *ret == Ret::Custom(expected)).then_some(next)
    }
}

/// A checker sees the whole history.
struct NeverNegative;

impl Checker for NeverNegative {
    fn name(&self) -> &str {
        "never-negative"
    }
    fn check(&self, history: &History, _: &Budget) -> Verdict {
        let operations = match history.operations() {
            Ok(operations) => operations,
            Err(error) => return Verdict::unknown(self.name(), error.to_string()),
        };
        let first = operations.iter().find_map(|o| match &o.outcome {
            OpOutcome::Ok(Ret::Custom(left)) if left.as_i64()? < 0 => {
                Some(Anomaly::new("oversold", format!("{} returned {left}", o.op), [o.id]))
            }
            _ => None,
        });
        Verdict::from_anomalies(self.name(), first)
    }
}

/// The system under test, with one setting.
struct Shop {
    atomic: bool,
}

impl System for Shop {
    fn name(&self) -> &str {
        "shop"
    }
    fn settings(&self) -> Config {
        Config::new().with("atomic", self.atomic)
    }
    fn with_settings(&self, settings: &Config) -> Result<Arc<dyn System>, ConfigError> {
        Ok(Arc::new(Shop { atomic: settings.get("atomic")? }))
    }
    fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
        Arc::new(Shelves { atomic: self.atomic, left: Arc::default() })
    }
}

/// The shop's state in one run.
#[derive(Clone)]
struct Shelves {
    atomic: bool,
    left: Arc<Mutex<BTreeMap<Key, i64>>>,
}

#[async_trait]
impl Adapter for Shelves {
    fn name(&self) -> &str {
        "shop"
    }
    fn operations(&self) -> &[&str] {
        &["buy", "stock"]
    }
    async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl Client for Shelves {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let product = op.key().cloned().unwrap_or_default();
        let seen = *self.left.lock().unwrap().get(&product).unwrap_or(&STOCK);
        if op.f() == "stock" {
            return Outcome::ok(Ret::Custom(json!(seen)));
        }
        if SLOW.load(SeqCst) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let mut all = self.left.lock().unwrap();
        let left = all.entry(product).or_insert(STOCK);
        // The bug: the stock is not checked again.
        let sold = if self.atomic { *left > 0 } else { seen > 0 };
        *left -= i64::from(sold);
        Outcome::ok(Ret::Custom(json!(sold)))
    }
}

static SLOW: AtomicBool = AtomicBool::new(false);

struct SlowPayments;

#[async_trait]
impl Fault for SlowPayments {
    fn name(&self) -> &str {
        "slow-payments"
    }
    async fn inject(&self, _: &FaultContext) -> Result<(), FaultError> {
        SLOW.store(true, SeqCst);
        Ok(())
    }
    async fn observe(&self, _: &FaultContext) -> Result<Observation, FaultError> {
        Ok(Observation::new(SLOW.load(SeqCst), "the delay of payments"))
    }
    async fn heal(&self, _: &FaultContext) -> Result<(), FaultError> {
        SLOW.store(false, SeqCst);
        Ok(())
    }
}

fn main() -> ExitCode {
    Tribunal::new()
        .system(Shop { atomic: true })
        .workload(Sale { requests_per_product: 25, sent: 0 })
        .model(Stock)
        .checker(NeverNegative)
        .fault(SlowPayments)
        .main()
}
