//! User-defined faults, from the plan to the verdict and the stored run.

use crate::common;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::{path::Path, process::Command, sync::Arc, time::Duration};
use tempfile::TempDir;
use tribunal::{
    Adapter, Claim, Client, Error, Fault, FaultContext, FaultError, FaultOptions, Node, Observation, Op,
    Options, Outcome, Results, Ret, RunContext, Scenario, Session, System, Tribunal, Validity, async_trait,
    plan::TestPlan, systems::null::Null, trial::run_test,
};

#[derive(Default)]
struct State {
    active: bool,
    corrupts: bool,
    injected: Vec<FaultContext>,
    heals: usize,
}

/// A fault whose options say how each method misbehaves.
#[derive(Clone)]
struct Switch(&'static str, Arc<Mutex<State>>);

/// Returns whether the method should do its work.
async fn misbehave(method: &str, context: &FaultContext) -> Result<bool, FaultError> {
    match context.options.get::<String>(method)?.as_deref() {
        Some("err") => return Err("broken".into()),
        Some("panic") => panic!("broken"),
        Some("hang") => std::future::pending().await,
        Some("block") => std::thread::sleep(Duration::from_secs(3600)),
        Some("skip") => return Ok(false),
        _ => {}
    }
    Ok(true)
}

#[async_trait]
impl Fault for Switch {
    fn name(&self) -> &str {
        self.0
    }
    fn validate(&self, options: &FaultOptions) -> Result<(), FaultError> {
        options.only(&["inject", "observe", "heal", "corrupt", "delay"])
    }
    fn timeout(&self) -> Duration {
        Duration::from_secs(2)
    }
    async fn inject(&self, context: &FaultContext) -> Result<(), FaultError> {
        self.1.lock().injected.push(context.clone());
        let active = misbehave("inject", context).await?;
        let mut state = self.1.lock();
        (state.active, state.corrupts) = (active, context.options.get("corrupt")?.unwrap_or(false));
        Ok(())
    }
    async fn observe(&self, context: &FaultContext) -> Result<Observation, FaultError> {
        misbehave("observe", context).await?;
        Ok(Observation::new(self.1.lock().active, "<switch>"))
    }
    async fn heal(&self, context: &FaultContext) -> Result<(), FaultError> {
        self.1.lock().heals += 1;
        if misbehave("heal", context).await? {
            self.1.lock().active = false;
        }
        Ok(())
    }
}

/// A store that n3 leads.
struct Store(Null, Arc<Mutex<State>>);

#[async_trait]
impl Adapter for Store {
    fn name(&self) -> &str {
        "store"
    }
    fn operations(&self) -> &[&str] {
        self.0.operations()
    }
    async fn leader_claim(&self, _: &Node) -> Option<Claim> {
        Some(Claim { rank: (1, 0), node: "n3".into() })
    }
    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        Ok(Box::new(Connection(self.0.connect(session).await?, self.1.clone())))
    }
}

struct Connection(Box<dyn Client>, Arc<Mutex<State>>);

#[async_trait]
impl Client for Connection {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        if self.1.lock().corrupts && matches!(op, Op::Read { .. }) {
            return Outcome::ok(Ret::Value((-1).into()));
        }
        self.0.invoke(op).await
    }
}

fn tester(name: &'static str) -> (Tribunal, Arc<Mutex<State>>, TempDir) {
    let (state, store) = (Arc::new(Mutex::default()), tempfile::tempdir().unwrap());
    let tribunal = Tribunal::new().adapter(Store(Null::default(), state.clone())).store(store.path());
    (tribunal.fault(Switch(name, state.clone())), state, store)
}

fn step(fault: &str) -> String {
    format!("load: {{time-limit: 3s}}\nnemesis: {{steps: [{{at: 1s, for: 500ms, do: {{fault: {fault}}}}}]}}")
}

async fn run(tribunal: &Tribunal, test: &str) -> Results {
    tribunal.run(&tribunal.parse(test).unwrap()).await.unwrap()
}

#[tokio::test]
async fn a_fault_gets_its_context_and_appears_in_the_stored_run() {
    // `drain` is also the name of an operation.
    let (tribunal, state, _store) = tester("drain");
    let test = step("drain, target: leader, options: {delay: 100}");
    let results =
        run(&tribunal, &format!("{test}\nobjectives: {{availability: {{recover-after: {{drain: 5s}}}}}}"))
            .await;
    assert_eq!(results.valid, Validity::Valid, "{results}");
    assert!(results.record.faults.is_empty() && results.to_string().contains("1 drain"), "{results}");
    let context = state.lock().injected[0].clone();
    assert_eq!((&*context.targets[0].name, context.targets.len(), context.nodes.len()), ("n3", 1, 5));

    let read = |file| std::fs::read_to_string(Path::new(&results.folder).join(file)).unwrap();
    let stored: Value = serde_json::from_str(&read("results.json")).unwrap();
    assert!(jsonschema::is_valid(
        &serde_json::from_str(include_str!("../docs/results.schema.json")).unwrap(),
        &stored
    ));
    assert_eq!(stored["faults"][0]["kind"], "drain");
    assert_eq!(stored["faults"][0]["healed"], json!({"seen": true, "what": "<switch>"}));
    assert_eq!(read("history.jsonl").matches("drain leader").count(), 4);
    assert!(read("report.html").contains("&lt;switch&gt;"));
    let check =
        Command::new(env!("CARGO_BIN_EXE_tribunal")).args(["check", &results.folder]).output().unwrap();
    assert!(check.status.success(), "{check:?}");

    run(&tribunal, &read("test.yaml")).await;
    let again = state.lock().injected[1].clone();
    assert_eq!((again.seed, again.options.get("delay").unwrap()), (context.seed, Some(100)));
}

#[tokio::test]
async fn a_fault_that_misbehaves_is_healed_and_gives_unknown() {
    let mut cases = vec![("inject", "skip", "had an observable effect"), ("heal", "skip", "still in effect")];
    for method in ["inject", "observe", "heal"] {
        let ways =
            [("err", "broken"), ("panic", "panicked: broken"), ("hang", "timed out"), ("block", "timed out")];
        cases.extend(ways.map(|(how, reason)| (method, how, reason)));
    }
    let check = async |(method, how, reason): (&'static str, &'static str, &'static str)| {
        let (tribunal, state, _store) = tester("switch");
        let mut test = tribunal.parse(&step(&format!("switch, options: {{{method}: {how}}}"))).unwrap();
        test.load.rate = 20.0;
        let results = tribunal.run(&test).await.unwrap();
        assert_eq!(results.valid, Validity::Unknown, "{results}");
        let kind = match (method, how) {
            ("inject", "skip") => "fault-without-effect",
            ("heal", "skip") => "fault-unhealed",
            _ => "fault-failed",
        };
        common::assert_tripped(&json!(results), kind, reason);
        assert!(state.lock().heals > 0, "{method}: {how}");
    };
    futures_util::future::join_all(cases.into_iter().map(check)).await;
}

#[tokio::test]
async fn one_failed_step_among_good_ones_gives_unknown() {
    let (tribunal, _, _store) = tester("switch");
    let steps = "[{at: 1s, for: 0s, do: {fault: switch, options: {inject: err}}}, {at: 1s, for: 0s, do: {fault: switch}}]";
    let results = run(
        &tribunal,
        &format!("{{load: {{time-limit: 3s}}, nemesis: {{one-at-a-time: true, steps: {steps}}}}}"),
    )
    .await;
    assert!(results.record.all_faults()[1].effect.seen);
    assert_eq!(results.valid, Validity::Unknown, "{results}");
    common::assert_tripped(&json!(results), "fault-failed", "`switch` failed");
}

#[tokio::test]
async fn a_run_that_ends_early_heals() {
    for (corrupt, expected) in [(true, Validity::Invalid), (false, Validity::Unknown)] {
        let (tribunal, state, store) = tester("switch");
        let test = step(&format!("switch, options: {{corrupt: {corrupt}}}"));
        let test = tribunal.parse(&test.replace("3s", "60s").replace("500ms", "50s")).unwrap();
        let (signal, interrupt) = tokio::sync::watch::channel(false);
        let options =
            Options { interrupt, quiet: true, fail_fast: true, ..Options::new(store.path()).unwrap() };
        let interrupt = async {
            while state.lock().injected.is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
            signal.send(!corrupt).unwrap();
        };
        let results = tokio::join!(run_test(&test, &options), interrupt).0.unwrap();
        assert_eq!((results.valid, results.record.stopped_early), (expected, corrupt));
        common::assert_tripped(&json!(results), if corrupt { "stopped-early" } else { "interrupted" }, "");
        assert!(!state.lock().active && results.record.all_faults()[0].healed.seen);
    }
}

#[tokio::test]
async fn wrong_names_keys_and_simulation_are_refused() {
    let (tribunal, ..) = tester("switch");
    for (test, message) in [
        (step("swich"), "did you mean `switch`"),
        ("nemesis: kill,swich".to_owned(), "did you mean `switch`"),
        (step("partiton, shape: halves"), "did you mean `partition`"),
        (step("switch, options: {dely: 1}"), "did you mean `delay`"),
        (step("switch, shape: halves"), "takes no `shape`"),
        (step("switch, target: n9"), "no node n9"),
        (step("switch, weight: 0"), "`weight` of 0"),
        (step("kill, options: {a: 1}"), "`kill` is built in"),
    ] {
        let error = tribunal.parse(&test).unwrap_err().to_string();
        assert!(error.contains(message), "{error}");
    }
    for name in ["switch", "restart", "chaos", "a,b"] {
        let clash = tribunal.clone().fault(Switch(name, Arc::default()));
        assert!(matches!(clash.parse("{}"), Err(Error::Registry(_))), "{name}");
    }
    let simulated = tribunal.parse("{system: paxos-kv, cluster: {on: sim}, nemesis: switch}").unwrap();
    assert!(
        matches!(tribunal.run(&simulated).await, Err(Error::Unsupported(why)) if why.contains("`switch`"))
    );
}

#[test]
fn a_name_is_a_plan_that_fits_the_load_and_mixes_with_others() {
    let (tribunal, ..) = tester("switch");
    let plan = |test: &str, seed| TestPlan::new(&tribunal.parse(test).unwrap(), seed).unwrap();
    for test in [
        "{nemesis: switch, load: {time-limit: 500ms}}",
        "{nemesis: [kill, switch], system: paxos-kv, load: {time-limit: 4s}}",
        "{nemesis: [switch, partition], system: etcd}",
    ] {
        for seed in 0..20 {
            let first = plan(test, seed);
            assert!(
                first.warnings().is_empty() && first.describe().contains("switch one: n"),
                "{}",
                first.describe()
            );
            assert_eq!(
                plan(&serde_yaml::to_string(&first.scenario).unwrap(), seed).full_schedule,
                first.full_schedule
            );
        }
    }
    assert!(plan("{}", 1).warnings()[0].contains("--nemesis switch"));
    assert!(plan("nemesis: none", 1).warnings().is_empty());
}

#[test]
fn the_system_decides_how_many_nodes_may_be_damaged() {
    struct Tolerates(usize);
    impl System for Tolerates {
        fn name(&self) -> &str {
            "tolerant"
        }
        fn max_damaged_nodes(&self, _: &Scenario) -> usize {
            self.0
        }
        fn adapter(&self, _: &RunContext) -> Arc<dyn Adapter> {
            Arc::new(Null::default())
        }
    }
    let lane = "nemesis: {lanes: [{every: 1s, for: 1s, faults: [{fault: wipe}]}]}".to_owned();
    for (test, needed) in [
        (step("wipe"), 1),
        (step("wipe, target: 'n1,n2'"), 2),
        (step("truncate, target: majority"), 3),
        (lane, 5),
    ] {
        let accepts = |nodes: &usize| Tribunal::new().system(Tolerates(*nodes)).parse(&test).is_ok();
        assert_eq!((0..9).find(accepts), Some(needed), "{test}");
    }
}

#[test]
fn a_kill_reaches_a_node_during_an_action_and_excuses_its_commands() {
    const TEST: &str = r#"
workload: set
cluster: {nodes: 1}
load: {clients: 2, rate: 40, time-limit: 7s, op-timeout: 5s}
system:
  name: sets
  start: [python3, -S, store.py, "{{ node.main }}", "{{ node.data }}"]
  add: {get: "/add/{{ key }}/{{ value }}"}
  read: {get: "/read/{{ key }}", value: body}
  faults:
    compact:
      do: [curl, -fs, --noproxy, "*", "http://{{ node.main }}/compact/0"]
      undo: [curl, -fs, --noproxy, "*", "http://{{ node.main }}/read/0"]
      takes-down: false
nemesis:
  steps:
    - {at: 500ms, for: 700ms, do: {fault: kill, when: {log: compacting}}}
    - {at: 1s, for: 100ms, do: {fault: compact}}
"#;
    for (compaction, expected) in [("safe", 0), ("in-place", 1)] {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("test.yaml"), TEST).unwrap();
        std::fs::write(directory.path().join("store.py"), include_str!("compacting_store.py")).unwrap();
        let (code, stdout, stderr) = common::run(
            common::tribunal(directory.path()).args(["run", "test.yaml"]).env("COMPACTION", compaction),
        );
        assert_eq!(code, expected, "{stdout}\n{stderr}");
        let action = &common::results(directory.path())["faults"][1];
        assert!(action["error"].is_null() && action["healed"]["seen"] == true, "{action}");
    }
}
