//! A user-defined fault: replication lag in an in-memory store that reads from its replicas.
//!
//! ```text
//! cargo run --example own-fault -- run --time-limit 3s                  # valid
//! cargo run --example own-fault -- run --time-limit 3s --nemesis lag    # invalid: a stale read
//! ```

use std::{
    collections::HashMap,
    process::ExitCode,
    sync::{Arc, Mutex},
};
use tribunal::{
    Adapter, Client, Fault, FaultContext, FaultError, Observation, Op, Outcome, Ret, Session, Tribunal,
    Value, async_trait,
};

type Data = HashMap<String, Value>;

#[derive(Default)]
struct Store {
    primary: Data,
    /// What each lagging replica holds, by node number. The others are up to date.
    lagging: HashMap<u32, Data>,
}

struct Service(Arc<Mutex<Store>>);

#[async_trait]
impl Adapter for Service {
    fn name(&self) -> &str {
        "replicas"
    }
    fn operations(&self) -> &[&str] {
        &["read", "write", "cas"]
    }
    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(Connection { store: self.0.clone(), node: session.home.id }))
    }
}

struct Connection {
    store: Arc<Mutex<Store>>,
    node: u32,
}

#[async_trait]
impl Client for Connection {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let mut store = self.store.lock().unwrap();
        let key = op.key().map(Value::to_string).unwrap_or_default();
        let get = |data: &Data| data.get(&key).cloned().unwrap_or(Value::Nil);
        Outcome::ok(match op {
            // The bug: a replica serves reads without checking that it is up to date.
            Op::Read { .. } => Ret::Value(get(store.lagging.get(&self.node).unwrap_or(&store.primary))),
            Op::Write { value, .. } => {
                store.primary.insert(key, value.clone());
                Ret::Done
            }
            Op::Cas { expected, new, .. } => {
                let found = get(&store.primary);
                let swapped = found == *expected;
                if swapped {
                    store.primary.insert(key, new.clone());
                }
                Ret::Swapped { swapped, found: Some(found) }
            }
            other => return Outcome::Fail(format!("no operation `{}`", other.f())),
        })
    }
}

struct Lag(Arc<Mutex<Store>>);

#[async_trait]
impl Fault for Lag {
    fn name(&self) -> &str {
        "lag"
    }
    fn doc(&self) -> &str {
        "stop replication to the target"
    }
    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError> {
        let Store { primary, lagging } = &mut *self.0.lock().unwrap();
        lagging.extend(context.targets.iter().map(|node| (node.id, primary.clone())));
        Ok(())
    }
    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError> {
        let store = self.0.lock().unwrap();
        let mut replicas = context.targets.iter().filter_map(|node| store.lagging.get(&node.id));
        let behind = replicas.any(|replica| *replica != store.primary);
        Ok(Observation::new(behind, if behind { "behind the primary" } else { "up to date" }))
    }
    async fn heal(&self, context: &FaultContext) -> Result<(), FaultError> {
        for node in &context.targets {
            self.0.lock().unwrap().lagging.remove(&node.id);
        }
        Ok(())
    }
}

fn main() -> ExitCode {
    let store = Arc::new(Mutex::new(Store::default()));
    Tribunal::new().adapter(Service(store.clone())).fault(Lag(store)).main()
}
