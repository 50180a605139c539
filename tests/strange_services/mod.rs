//! Services that behave strangely, each with the verdict and the reason that a person should read.
//!
//! Every one of them keeps its registers well: what is wrong is how little of it was tried, or how
//! it answers. A service is a function from who asks, what and when to a [`Reply`].

mod late_writes;

use crate::common;
use std::{
    sync::{Arc, Mutex, OnceLock},
    time::{Duration, Instant},
};
use tribunal::{
    Adapter, Client, Op, Options, Outcome, Results, Scenario, Session, Validity, async_trait, put_on_trial,
    systems::null::Null,
};

/// What a service does with a request.
enum Reply {
    /// Serves it.
    Serve,
    /// Never answers.
    Silence,
    /// Says that it did not happen.
    Refuse,
    /// Does not know what happened, and says so at length.
    Page,
    /// The client's code panics.
    Panic,
}

/// Who asks, and when.
struct Asked<'a> {
    /// The client's process number; the first is that of the warm-up.
    process: u64,
    op: &'a Op,
    /// Since the first connection was asked for, which is when the warm-up begins.
    since: Duration,
}

type Answer = fn(&Asked<'_>) -> Reply;

#[derive(Clone)]
struct Service {
    store: Null,
    answer: Answer,
    /// Whether a connection is accepted at this time.
    accepts: fn(Duration) -> bool,
    by_design: Option<&'static str>,
    began: Arc<OnceLock<Instant>>,
}

struct Connection(Service, Box<dyn Client>, u64);

#[async_trait]
impl Adapter for Service {
    fn name(&self) -> &str {
        "strange"
    }
    fn operations(&self) -> &[&str] {
        &["read", "write", "cas"]
    }
    fn refuses_by_design(&self) -> Option<&str> {
        self.by_design
    }
    async fn connect(&self, session: &Session) -> Result<Box<dyn Client>, String> {
        if !(self.accepts)(self.began.get_or_init(Instant::now).elapsed()) {
            return Err("connection refused".to_owned());
        }
        let client = self.store.connect(session).await?;
        Ok(Box::new(Connection(self.clone(), client, session.process)))
    }
}

#[async_trait]
impl Client for Connection {
    async fn invoke(&mut self, op: &Op) -> Outcome {
        let since = self.0.began.get_or_init(Instant::now).elapsed();
        match (self.0.answer)(&Asked { process: self.2, op, since }) {
            Reply::Serve => self.1.invoke(op).await,
            Reply::Silence => std::future::pending().await,
            Reply::Refuse => Outcome::Fail("only the leader may".to_owned()),
            Reply::Page => Outcome::Info("<p>".repeat(400_000)),
            Reply::Panic => panic!("the client has a mistake"),
        }
    }
}

const SERVES: Answer = |_| Reply::Serve;
/// How long the load lasts; what the tester asks afterwards is always served.
const LOAD: Duration = Duration::from_secs(2);

fn service(answer: Answer) -> Service {
    Service { store: Null::default(), answer, accepts: |_| true, by_design: None, began: Arc::default() }
}

/// Folders of runs, removed when the tests end.
static FOLDERS: Mutex<Vec<tempfile::TempDir>> = Mutex::new(Vec::new());

fn tried_with(service: Service, load: &str) -> Results {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { quiet: true, ..Options::new(folder.path()).unwrap() };
    FOLDERS.lock().unwrap().push(folder);
    let test = format!(
        "{{name: strange, nemesis: none, seed: 1, cluster: {{nodes: 3}}, load: {{time-limit: 2s, op-timeout: 200ms, max-wait: 100ms{load}}}}}"
    );
    let scenario = Scenario::parse("test", &test).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(put_on_trial(&scenario, Arc::new(service), &options)).unwrap()
}

fn tried(service: Service) -> Results {
    tried_with(service, "")
}

/// The run must be no pass, because of a guard of this kind with this reason.
#[track_caller]
fn unknown(results: &Results, kind: &str, reason: &str) {
    let given = results.checkers["guards"].reason.clone().unwrap_or_default();
    assert_eq!(results.valid, Validity::Unknown, "{given}");
    common::assert_tripped(&serde_json::json!(results), kind, reason);
}

#[track_caller]
fn valid(results: &Results) {
    let reasons: Vec<_> = results.checkers.values().filter_map(|v| v.reason.clone()).collect();
    assert_eq!(results.valid, Validity::Valid, "{reasons:?}");
}

#[test]
fn a_store_that_answers_at_once_is_valid() {
    let results = tried(service(SERVES));
    valid(&results);
    assert!(results.coverage.unwrap().all.answered > 0.99);
    valid(&tried_with(service(SERVES), ", rate: 0"));
}

#[test]
fn silence_for_nine_of_ten_clients_is_no_pass() {
    // The warm-up is process 0, the first client 1.
    let nine: Answer =
        |asked| if asked.process > 1 && asked.since < LOAD { Reply::Silence } else { Reply::Serve };
    unknown(&tried(service(nine)), "clients-unserved", "9 of 10 clients were hardly ever served");
    unknown(
        &tried_with(service(nine), ", rate: 0"),
        "clients-unserved",
        "9 of 10 clients were hardly ever served",
    );
}

#[test]
fn three_refused_writes_of_four_are_no_pass() {
    let refuses: Answer = |asked| match asked.op {
        Op::Write { value, .. }
            if asked.process > 0
                && asked.since < LOAD
                && value.to_string().parse::<u64>().unwrap() % 4 > 0 =>
        {
            Reply::Refuse
        }
        _ => Reply::Serve,
    };
    unknown(&tried(service(refuses)), "low-coverage", "`write` operations succeeded");
}

#[test]
fn a_service_that_is_gone_most_of_the_time_is_no_pass() {
    let gone = Service {
        accepts: |since| !(Duration::from_millis(300)..LOAD).contains(&since),
        answer: |asked| {
            if asked.since > Duration::from_millis(300) && asked.since < LOAD {
                Reply::Silence
            } else {
                Reply::Serve
            }
        },
        ..service(SERVES)
    };
    unknown(&tried(gone.clone()), "low-coverage", "; a pass needs 40 %");
    let gone = Service { store: Null::default(), began: Arc::default(), ..gone };
    unknown(&tried_with(gone, ", rate: 0"), "low-coverage", "; a pass needs 40 %");
}

#[test]
fn followers_that_refuse_by_design_are_forgiven() {
    // Half of the clients are at followers all along.
    let follows: Answer = |asked| {
        if asked.process > 5 && asked.process < 11 && asked.since < LOAD {
            Reply::Refuse
        } else {
            Reply::Serve
        }
    };
    let declared = Service { by_design: Some("followers leave all to the leader"), ..service(follows) };
    let results = tried(declared);
    valid(&results);
    assert!(
        results.coverage.unwrap().words().ends_with("refused by design: followers leave all to the leader")
    );
    let all: Answer =
        |asked| if asked.process > 0 && asked.since < LOAD { Reply::Refuse } else { Reply::Serve };
    let declared = Service { by_design: Some("followers leave all to the leader"), ..service(all) };
    unknown(&tried(declared), "low-coverage", "; a pass needs");
}

#[test]
fn clients_that_panic_are_told_of() {
    let panics: Answer = |asked| if (2..5).contains(&asked.process) { Reply::Panic } else { Reply::Serve };
    unknown(
        &tried(service(panics)),
        "trouble",
        "the adapter panicked 3 times, first in `invoke`: the client has a mistake",
    );
}

#[test]
fn an_adapter_that_panics_elsewhere_ends_no_run_without_results() {
    let panics = Service {
        accepts: |since| if since > LOAD / 2 { panic!("no socket left") } else { true },
        answer: |asked| if asked.since > LOAD / 2 { Reply::Page } else { Reply::Serve },
        ..service(SERVES)
    };
    // The tester would try for its bound to read all in the end.
    let folder = tempfile::tempdir().unwrap();
    let options = Options { quiet: true, ..Options::new(folder.path()).unwrap() };
    let test = "{name: strange, nemesis: none, load: {time-limit: 2s}, bounds: {heal: 1s, final-reads: 1s}}";
    let scenario = Scenario::parse("test", test).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let results = runtime.block_on(put_on_trial(&scenario, Arc::new(panics), &options)).unwrap();
    unknown(&results, "trouble", "first in `connect`: no socket left");
}

#[test]
fn error_pages_do_not_fill_the_disk() {
    let pages: Answer =
        |asked| if asked.process > 0 && asked.since < LOAD { Reply::Page } else { Reply::Serve };
    let results = tried(service(pages));
    unknown(&results, "low-coverage", "; a pass needs 40 %");
    let history = std::path::Path::new(&results.folder).join("history.jsonl");
    assert!(std::fs::metadata(history).unwrap().len() < 10 << 20);
}

#[test]
fn a_history_that_outgrows_its_bound_ends_the_load() {
    let folder = tempfile::tempdir().unwrap();
    let options = Options { quiet: true, ..Options::new(folder.path()).unwrap() };
    let test = "{name: strange, nemesis: none, load: {rate: 0, time-limit: 60s}, bounds: {store-mb: 1}}";
    let scenario = Scenario::parse("test", test).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let results = runtime.block_on(put_on_trial(&scenario, Arc::new(service(SERVES)), &options)).unwrap();
    unknown(&results, "trouble", "the history and the nodes' logs have outgrown `store-mb`, 1 MB");
}
