//! Parts that can be made to misbehave.

use std::sync::{Arc, Mutex};
use tribunal::{
    rand::{Rng, RngExt},
    serde_json::{Value as Json, json},
    *,
};

/// `swap` stores a value and returns the previous one, which may be null.
pub(crate) struct Swap;

impl Workload for Swap {
    fn name(&self) -> &'static str {
        "swap"
    }
    fn doc(&self) -> &'static str {
        ""
    }
    fn checkers(&self) -> &'static [&'static str] {
        &["linearizable"]
    }
    fn model(&self) -> Option<&str> {
        Some("nullable")
    }
    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["swap"]
    }
    fn generator(&self, _: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Swap)
    }
}

impl Generator for Swap {
    fn next(&mut self, _: &Asker<'_>, rng: &mut dyn Rng) -> Op {
        let values = [Json::Null, json!({"a": [u64::MAX, "é"]}), json!(rng.random::<f64>())];
        Op::Custom { f: "swap".into(), key: Some(0.into()), value: values[rng.random_range(0..3)].clone() }
    }
    fn final_ops(&self) -> Vec<Op> {
        vec![]
    }
}

#[derive(Clone)]
pub(crate) struct Nullable {
    pub(crate) panics: bool,
}

impl Model for Nullable {
    type State = Json;
    fn name(&self) -> &str {
        "nullable"
    }
    fn init(&self) -> Json {
        Json::Null
    }
    fn step(&self, state: &Json, op: &Op, ret: Option<&Ret>) -> Option<Json> {
        assert!(!self.panics, "on purpose");
        let Op::Custom { value, .. } = op else { return None };
        ret.is_none_or(|ret| *ret == Ret::Custom(state.clone())).then(|| value.clone())
    }
}

pub(crate) struct Broken(pub(crate) &'static str);

impl Checker for Broken {
    fn name(&self) -> &str {
        self.0
    }
    fn check(&self, _: &History, _: &Budget) -> Verdict {
        match self.0 {
            "hangs" => loop {
                std::thread::park()
            },
            "poses" => Verdict::valid("linearizable"),
            "contradicts" => {
                Verdict { anomalies: vec![Anomaly::new("a", "b", [])], ..Verdict::valid(self.0) }
            }
            _ => panic!("on purpose"),
        }
    }
}

/// A system, by its mode.
pub(crate) struct Store(pub(crate) String);

impl Store {
    pub(crate) fn correct() -> Store {
        Store("correct".into())
    }
}

impl System for Store {
    fn name(&self) -> &str {
        "store"
    }
    fn settings(&self) -> Config {
        Config::new().with("mode", &*self.0)
    }
    fn with_settings(&self, settings: &Config) -> Result<Arc<dyn System>, ConfigError> {
        Ok(Arc::new(Store(settings.get("mode")?)))
    }
    fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
        Arc::new(Connection { mode: self.0.clone(), value: Arc::default(), requests: 0 })
    }
}

#[derive(Clone)]
struct Connection {
    mode: String,
    value: Arc<Mutex<Json>>,
    requests: u32,
}

#[async_trait]
impl Adapter for Connection {
    fn name(&self) -> &str {
        "store"
    }
    fn operations(&self) -> &[&str] {
        &["swap"]
    }
    async fn connect(&self, _: &Session) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(self.clone()))
    }
}

#[async_trait]
impl Client for Connection {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let Op::Custom { value, .. } = op else { unreachable!() };
        self.requests += 1;
        match &*self.mode {
            "busy" if self.requests.is_multiple_of(2) => Outcome::Fail("busy".into()),
            "forgets" => Outcome::ok(Ret::Custom(Json::Null)),
            "wrong-kind" => Outcome::ok(Ret::Value(1.into())),
            _ => Outcome::ok(Ret::Custom(std::mem::replace(&mut self.value.lock().unwrap(), value.clone()))),
        }
    }
}

/// A counter under another name, with these checkers.
pub(crate) struct Tally(pub(crate) &'static [&'static str]);

impl Workload for Tally {
    fn name(&self) -> &'static str {
        "tally"
    }
    fn doc(&self) -> &'static str {
        ""
    }
    fn checkers(&self) -> &'static [&'static str] {
        self.0
    }
    fn operations(&self, spec: &WorkloadSpec) -> Vec<&'static str> {
        workloads::counter::COUNTER.operations(spec)
    }
    fn generator(&self, spec: &WorkloadSpec) -> Box<dyn Generator> {
        workloads::counter::COUNTER.generator(spec)
    }
}
