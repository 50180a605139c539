//! The public API for a program's own systems, workloads, models and checkers.

mod command_line;
mod concurrent;
mod init;
mod parts;

use parts::{Broken, Nullable, Store, Swap, Tally};
use tempfile::TempDir;
use tribunal::{
    Error, Results, Scenario, Tribunal,
    Validity::{Invalid, Unknown, Valid},
};

async fn run(tribunal: Tribunal, test: &str) -> (Results, TempDir) {
    let store = tempfile::tempdir().unwrap();
    let tribunal = tribunal.store(store.path());
    let mut test = tribunal.parse(test).unwrap_or_else(|error| panic!("{error}"));
    if !test.name.starts_with("long") {
        test.load.time_limit = tribunal::Span::ms(1500);
    }
    (tribunal.run(&test).await.unwrap_or_else(|error| panic!("{error}")), store)
}

fn swaps(store: Store) -> Tribunal {
    Tribunal::new().system(store).workload(Swap).model(Nullable { panics: false })
}

#[tokio::test]
async fn a_model_sees_responses_as_the_client_returned_them() {
    for test in ["{}", "online: true", "fail-fast: true"] {
        for (mode, expected) in [("correct", Valid), ("forgets", Invalid)] {
            let (results, _store) = run(swaps(Store(mode.into())), test).await;
            assert_eq!(results.checkers["linearizable"].validity, expected, "{test}: {results}");
            assert_eq!(results.record.stopped_early, expected == Invalid && test.starts_with("fail-fast"));
        }
    }
}

#[tokio::test]
async fn a_built_in_client_knows_a_counter_by_its_checker() {
    let test = "{cluster: {on: sim}, nemesis: none, seed: 1}";
    let (results, _store) = run(Tribunal::new().workload(Tally(&["counter"])), test).await;
    assert_eq!(results.checkers["counter"].validity, Valid, "{results}");
    let open = Tribunal::new().workload(Tally(&["stats"])).parse(test).unwrap();
    let warnings = tribunal::plan::TestPlan::new(&open, 1).unwrap().warnings();
    assert!(warnings.iter().any(|it| it.contains("Workload::resembles")), "{warnings:?}");
}

#[tokio::test]
async fn a_broken_checker_or_model_never_passes_or_accuses() {
    for (how, reason) in
        [("panics", "panicked: on purpose"), ("hangs", "did not return"), ("contradicts", "anomalies")]
    {
        let (results, _store) =
            run(swaps(Store::correct()).checker(Broken(how)), "bounds: {check: 2s}").await;
        assert_eq!(results.valid, Unknown, "{results}");
        assert!(results.checkers[how].reason.as_ref().unwrap().contains(reason), "{results}");
    }
    for test in ["{}", "online: true"] {
        let tribunal =
            Tribunal::new().system(Store::correct()).workload(Swap).model(Nullable { panics: true });
        let (results, _store) = run(tribunal, test).await;
        assert_eq!(results.valid, Unknown, "{results}");
        assert_eq!(results.checkers["linearizable"].validity, Unknown, "{results}");
    }
}

#[tokio::test]
async fn a_checker_cannot_replace_the_verdict_of_another() {
    let (results, _store) = run(swaps(Store("forgets".into())).checker(Broken("poses")), "{}").await;
    assert_eq!((results.valid, results.checkers["poses"].validity), (Invalid, Valid), "{results}");
}

#[tokio::test]
async fn a_response_of_the_wrong_kind_is_explained() {
    let store = tempfile::tempdir().unwrap();
    let tribunal = swaps(Store("wrong-kind".into())).store(store.path());
    let error = tribunal.run(&tribunal.parse("bounds: {set-up: 2s}").unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("Ret::Custom"), "{error}");
}

#[tokio::test]
async fn retries_hide_definite_failures() {
    for (retries, fails) in [(0, true), (1, false)] {
        let test = format!(
            "system: {{settings: {{mode: busy}}}}\nload: {{rate: 50, op-timeout: 60s, retries: {retries}}}"
        );
        let (results, _store) = run(swaps(Store::correct()), &test).await;
        assert_eq!(
            (results.operations.fail > 0, results.checkers["linearizable"].validity),
            (fails, Valid),
            "{results}"
        );
    }
}

#[test]
fn mistakes_are_refused_before_anything_runs() {
    for (test, why) in [
        ("system: {name: store, settings: {mdoe: busy}}", "did you mean `mode`"),
        ("system: {name: store, settings: {mode: 7}}", "`mode`: invalid type"),
        ("system: {name: store, start: [cat]}", "unknown field `start`"),
        ("system: {name: store, claims: strong}", "not a consistency model"),
        ("system: {name: store, claims: sequential}", "`nullable` would have no effect"),
        ("workload: {options: {seats: 1}}", "`seats` is unknown"),
        ("workload: {model: nulable}", "did you mean `nullable`"),
        ("workload: {checkers: [missing]}", "no checker `missing`"),
        ("workload: {name: append, options: {max-txn-length: 0}}", "1 to 1000"),
        ("workload: {name: append, model: register}", "no effect"),
        ("load: {retries: 1, attempt-timeout: 5ms}", "does not deduplicate"),
        ("cluster: {on: sim}", "bundled cluster only"),
    ] {
        let error = swaps(Store::correct()).parse(test).unwrap_err();
        assert!(matches!(error, Error::Test(_)) && error.to_string().contains(why), "{test}: {error}");
    }
    assert!(
        Tribunal::new().workload(Swap).parse("{}").unwrap_err().to_string().contains("no model `nullable`")
    );
    for name in ["linearizable", "guards", "a/b", ""] {
        assert!(
            matches!(Tribunal::new().checker(Broken(name)).parse("{}"), Err(Error::Registry(_))),
            "{name}"
        );
    }
}

#[tokio::test]
async fn a_test_runs_with_the_parts_of_the_tester_that_runs_it() {
    let store = tempfile::tempdir().unwrap();
    let test = swaps(Store::correct()).parse("load: {time-limit: 1s}").unwrap();
    let buggy = swaps(Store("forgets".into())).store(store.path());
    assert_eq!(buggy.run(&test).await.unwrap().valid, Invalid);
    // Not the bundled cluster, which would support it.
    let refused = buggy.run(&Scenario::parse("test", "nemesis: none").unwrap()).await.unwrap_err();
    assert!(matches!(refused, Error::Unsupported(_)), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_test_binary_starts_and_kills_nodes_of_the_bundled_cluster() {
    let test = "{name: long, cluster: {nodes: 3}, load: {time-limit: 4s, rate: 50}, \
                nemesis: {steps: [{at: 1s, for: 1s, do: {fault: kill, target: follower}}]}}";
    let (results, _store) = run(Tribunal::new(), test).await;
    assert_eq!(results.checkers["linearizable"].validity, Valid, "{results}");
    assert!(results.record.faults[0].effect.seen && results.record.troubles.is_empty(), "{results}");
}

#[tokio::test]
async fn options_reach_built_in_workloads() {
    let test = "{workload: {name: append, options: {max-txn-length: 9}}, cluster: {on: sim}, nemesis: none, seed: 1}";
    let (results, _store) = run(Tribunal::new(), test).await;
    let file = std::fs::read(format!("{}/history.jsonl", results.folder)).unwrap();
    let operations = tribunal::checkers::jsonl::read(&file[..]).unwrap().operations().unwrap();
    let lengths =
        operations.iter().map(|o| if let tribunal::Op::Txn { mops } = &o.op { mops.len() } else { 0 });
    assert_eq!(lengths.max(), Some(9));
}
