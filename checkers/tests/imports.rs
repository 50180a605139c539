//! Histories of other tools get the right checker and the right verdict.

// Some helpers serve only the slow tests.
#![cfg_attr(not(feature = "slow-tests"), allow(unused))]

use checkers::{
    Budget, CHECKERS, Checker, Entry, Settings,
    Validity::{self, Invalid, Unknown, Valid},
    Verdict, detect,
    formats::{self, Loaded, Options},
};
use rand::{RngExt, SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};

fn load(text: &str) -> Loaded {
    formats::load(text.as_bytes(), &Options::default()).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

/// The verdict of the named checker, or of the detected one.
fn verdict(text: &str, checker: Option<&str>) -> Verdict {
    let loaded = load(text);
    let detected = detect::checker(&loaded.history);
    let settings = Settings {
        model: detected.model,
        initial: loaded.initial.unwrap_or_default(),
        ..Settings::default()
    };
    let checker = Entry::find(checker.unwrap_or(detected.checker)).unwrap().build(&settings).unwrap();
    checker.check(&loaded.history, &Budget::unlimited())
}

fn validity(text: &str) -> Validity {
    verdict(text, None).validity
}

/// A successful operation in EDN. Further fields may follow `f`.
fn op(process: impl std::fmt::Display, f: &str, request: &str, response: &str) -> String {
    let event = |kind, value| format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n");
    event("invoke", request) + &event("ok", response)
}

#[test]
fn each_workload_is_detected_and_tells_right_from_wrong() {
    let bank = op(0, "read", "nil", "{0 5, 1 5}") + &op(0, "transfer", "{:from 0 :to 1 :amount 2.0}", "nil");
    let stale_sum = op(0, "add", "2", "2") + &op(1, "read", "nil", "0");
    for (checker, before, f, request, right, wrong) in [
        ("linearizable", op(0, "write", "1", "1"), "read", "nil", "1.0", "1.5"),
        ("linearizable", op(0, "put :key 1", "\"a\"", "nil"), "get :key 1", "nil", "\"a\"", "\"\""),
        ("linearizable", op(0, "put :key 1", "\"a\"", "nil"), "get :key 2", "nil", "\"\"", "\"a\""),
        ("set-full", op(0, "broadcast", "7", "7"), "read", "nil", "[7 7]", "[]"),
        ("counter", op(0, "add", "2", "2"), "read", "nil", "2M", "0"),
        ("final-counter", stale_sum, "read :final? true", "nil", "2", "0"),
        ("echo", String::new(), "echo", "\"x\"", "{:type \"echo_ok\" :echo \"x\"}", "{:echo \"y\"}"),
        ("unique-ids", op(0, "generate", "nil", "1"), "generate", "nil", "2", "1.0"),
        ("bank", bank, "read", "nil", "{0 3, 1 7}", "{0 3, 1 5}"),
        ("total-queue", op(0, "enqueue", "1", "1"), "drain", "nil", "[1]", "[]"),
        (
            "list-append",
            op(0, "txn", "[[:append 1 1]]", "[[:append 1 1]]"),
            "txn",
            "[[:r 1 nil]]",
            "[[:r 1 [1]]]",
            "[[:r 1 []]]",
        ),
        (
            "rw-register",
            op(0, "txn", "[[:w 1 1]]", "[[:w 1 1]]"),
            "txn",
            "[[:r 1 nil]]",
            "[[:r 1 1]]",
            "[[:r 1 2]]",
        ),
    ] {
        for process in ["1", "\"1\"", ":reader", "\"observer\""] {
            for (response, expected) in [(right, Valid), (wrong, Invalid)] {
                let text = before.clone() + &op(process, f, request, response);
                let verdict = verdict(&text, None);
                assert_eq!((verdict.checker.as_str(), verdict.validity), (checker, expected), "{text}");
            }
        }
    }
    // These may carry their keys in their values.
    assert_eq!(validity(&(op(0, "put", "[1 5]", "[1 5]") + &op(0, "get", "1", "5"))), Unknown);
}

#[test]
fn every_checker_names_an_operation_that_it_does_not_know() {
    let any_operation =
        ["stats", "unhandled-errors", "log-patterns", "node-invariants", "availability", "latency"];
    for entry in CHECKERS.iter().filter(|entry| !any_operation.contains(&entry.name)) {
        for key in ["", ":key 1"] {
            let text =
                op(0, &format!("shuffle {key}"), "1", "1") + &op(0, &format!("read {key}"), "nil", "[1]");
            let Verdict { validity, reason, .. } = verdict(&text, Some(entry.name));
            assert_eq!(validity, Unknown, "{} {key}", entry.name);
            assert!(reason.as_ref().unwrap().contains("shuffle"), "{} {key}: {reason:?}", entry.name);
        }
    }
}

#[test]
fn a_set_is_valid_exactly_if_the_last_final_read_of_every_node_is_complete() {
    let mut outcomes = [0; 2];
    for seed in 0..500 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut text: String = ["0", "1", "2"].map(|element| op(0, "add", element, element)).concat();
        let mut last = std::collections::BTreeMap::new();
        let line = |process: i32, node: i32, read: &[i32]| {
            op(process, &format!("read :final? true :node \"n{node}\""), "nil", &format!("{read:?}"))
        };
        for process in 1..rng.random_range(2..8) {
            let node = rng.random_range(0..3);
            let read: Vec<i32> = (0..3).filter(|_| rng.random_bool(0.9)).collect();
            text += &line(process, node, &read);
            last.insert(node, read);
        }
        // An element is lost only once the reads have stopped changing.
        text.extend(last.iter().cycle().take(8).map(|(node, read)| line(8, *node, read)));
        let expected = if last.values().all(|read| read.len() == 3) { Valid } else { Invalid };
        outcomes[usize::from(expected == Valid)] += 1;
        for checker in ["set", "set-full"] {
            assert_eq!(verdict(&text, Some(checker)).validity, expected, "{checker}, seed {seed}");
        }
        text += "{:process 9 :type :invoke :f :read :final? true :node \"silent\"}";
        // The silent node may still deliver what the others lack.
        assert_eq!(validity(&text), Unknown, "seed {seed}");
    }
    assert!(outcomes.iter().all(|count| *count > 100), "{outcomes:?}");
}

#[test]
fn kafka_consumers_are_valid_exactly_if_they_poll_a_prefix_of_the_log() {
    let send =
        |n: i32| op(0, "send", &format!("[[:send \"k\" {n}]]"), &format!("[[:send \"k\" [{} {n}]]]", 2 * n));
    let poll = |batch: &[i32]| {
        let pairs: Vec<_> = batch.iter().map(|n| [2 * n, *n]).collect();
        op(1, "poll", "[[:poll]]", &format!("[[:poll {{\"k\" {pairs:?}}}]]"))
    };
    let assign = |flags| op(1, &format!("assign {flags}"), "[\"k\"]", "[\"k\"]");
    let sent =
        (0..6).map(send).collect::<String>() + "[2 :invoke :crash nil] [2 :info :crash nil]" + &assign("");
    for seed in 0..500 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let polled: Vec<i32> = (0..rng.random_range(1..=6))
            .map(|n| if rng.random_bool(0.2) { rng.random_range(0..6) } else { n })
            .collect();
        let text = sent.clone() + &polled.chunks(rng.random_range(1..4)).map(poll).collect::<String>();
        let is_prefix = polled.iter().zip(0..).all(|(polled, n)| *polled == n);
        assert_eq!(validity(&text), if is_prefix { Valid } else { Invalid }, "{polled:?}");
    }
    let again = |flags| sent.clone() + &poll(&[0, 1]) + &assign(flags) + &poll(&[0]) + &poll(&[]);
    assert_eq!(validity(&again("")), Valid, "an assignment may rewind");
    assert_eq!(validity(&again(":seek-to-beginning? true")), Invalid, "the final polls end early");
    let failed = "[0 :invoke :send [[:send \"k\" 0]]] [0 :fail :send nil]".to_owned() + &poll(&[0]);
    assert_eq!(verdict(&failed, None).anomalies[0].name, "aborted-read");
}

fn lines(records: &[Json]) -> String {
    records.iter().map(|record| format!("{record}\n")).collect()
}

#[test]
fn concatenated_logs_and_records_get_the_verdict_of_the_sorted_history() {
    let mut outcomes = [0; 2];
    for seed in 0..300 {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let stamp = |tick: u64| match seed % 4 {
            0 => json!(tick * 1_000_000_000),
            1 => json!(1_700_000_000_000 + tick),
            2 => json!(1.7e9 + tick as f64 / 1000.0),
            _ => json!(format!("2026-01-02T03:04:05.{tick:03}Z")),
        };
        let (mut events, mut records) = (Vec::new(), Vec::new());
        for process in 0..3 {
            let mut tick = process;
            for turn in 0..2 {
                let writes = turn == 0 || rng.random_bool(0.3);
                let (f, value) = (if writes { "write" } else { "read" }, rng.random_range(1..3));
                let [call, end] = ["invoke", "ok"].map(|kind| {
                    tick += 3 * rng.random_range(1..4);
                    events.push((tick, json!({"process": process, "type": kind, "f": f, "value": value, "time": stamp(tick)})));
                    stamp(tick)
                });
                let input = json!({"Op": u8::from(writes), "Value": writes.then_some(value)});
                records.push(
                    json!({"ClientId": 0, "Input": input, "Output": value, "Call": call, "Return": end}),
                );
            }
        }
        let text =
            |events: &[(u64, Json)]| events.iter().map(|(_, event)| format!("{event}\n")).collect::<String>();
        let by_client = text(&events);
        events.sort_by_key(|(tick, _)| *tick);
        let expected = validity(&text(&events));
        outcomes[usize::from(expected == Valid)] += 1;
        assert_eq!(validity(&by_client), expected, "{by_client}");
        assert!(load(&by_client).notes[0].contains("ordered by their times"));
        records.shuffle(&mut rng);
        assert_eq!(validity(&lines(&records)), expected, "seed {seed}");
    }
    assert!(outcomes.iter().all(|count| *count > 50), "{outcomes:?}");
}

#[test]
fn the_lines_count_when_timestamps_are_off_by_microseconds() {
    let text = "{:process 0 :type :invoke :f :write :value 1 :time 1000000}
        {:process 0 :type :ok :f :write :value 1 :time 2005000}
        {:process 1 :type :invoke :f :read :time 2000000}
        {:process 1 :type :ok :f :read :value nil :time 3000000}";
    assert_eq!((validity(text), load(text).notes.len()), (Invalid, 0));
}

#[test]
fn printed_histories_and_logs_are_read() {
    let events = [
        "0\t:invoke\t:write\t1",
        "0\t:info\t:write\t1\ttimeout:\n\tat a.b(C.java:1)\n503 \"busy",
        "1 :invoke :read nil",
        "1 :ok :read 1",
    ];
    for prefix in [
        "",
        "INFO  jepsen.util - ",
        "INFO [2026-01-02 03:04:05,678] jepsen worker 0 - jepsen.print ",
        "2026-01-02 03:04:05,678{GMT}\tINFO\t[jepsen worker 0] jepsen.util: ",
        "[worker 0] INFO jepsen.util - ",
    ] {
        let text = events.map(|event| format!("{prefix}{event}\r\n")).concat();
        assert_eq!((load(&text).history.events.len(), validity(&text)), (4, Valid), "{prefix}");
        assert_eq!(validity(&text.replace(":read 1", ":read 2").replace("\r\n", "\r")), Invalid, "{prefix}");
    }
    let two_tests =
        "INFO jepsen.core - Running test:\n{:a 1}\nINFO jepsen.util - 0 :invoke :read nil\n".repeat(2);
    let error = formats::load(two_tests.as_bytes(), &Options::default()).unwrap_err().to_string();
    assert!(error.starts_with("line 4") && error.contains("second test"), "{error}");
    assert_eq!(validity(&op(0, r#"write :data [#:a{:b 1} #"\d\"" #'a/b]"#, "1", "1")), Valid);
}

#[test]
fn etcd_records_are_checked_by_key_unless_clients_are_missing() {
    let record = |at: u64, input: Json, output: Json| json!({"Input": input, "Output": output, "Call": at, "Return": at + 1});
    let put = |at, value: &str, output| {
        let step =
            json!({"Type": "put-operation", "Put": {"Key": "k", "Value": {"Value": value}, "LeaseID": 9}});
        record(at, json!({"Type": "txn", "Txn": {"OperationsOnSuccess": [step]}}), output)
    };
    let done = |revision: u64| json!({"Txn": {"Failure": false, "Results": [{}]}, "Revision": revision, "Error": ""});
    let get = |value: Option<&str>| {
        let pairs = value.map(|value| json!([{"Key": "k", "Value": {"Value": value}}]));
        record(30, json!({"Type": "range", "Range": {"Start": "k"}}), json!({"Range": {"KVs": pairs}}))
    };
    let revoke = record(20, json!({"Type": "leaseRevoke", "LeaseRevoke": {"LeaseID": 9}}), json!({}));
    for (second, read, expected) in [
        (put(20, "b", done(3)), Some("b"), Valid),
        (put(20, "b", done(3)), Some("a"), Invalid),
        (put(20, "b", done(3)), None, Invalid),
        (put(20, "b", json!({"Error": "timeout"})), Some("a"), Valid),
        (put(20, "b", json!({"Error": "timeout"})), Some("b"), Valid),
        (put(20, "b", json!({"Txn": {"Failure": true}})), Some("b"), Invalid),
        (revoke, None, Valid),
        (record(20, json!({"Type": "merge"}), json!({})), None, Unknown),
    ] {
        let text = lines(&[put(10, "a", done(2)), second, get(read)]);
        assert_eq!((validity(&text), load(&text).incomplete), (expected, None), "{text}");
    }
    assert!(load(&lines(&[put(10, "a", done(2)), put(20, "b", done(9))])).incomplete.is_some());
}

#[cfg(feature = "slow-tests")]
#[test]
fn an_endless_event_is_refused() {
    use std::io::{BufReader, Read, repeat};
    for start in ["{:value \"", "{\"value\":\"", "{\"format\":\"tribunal-history\",\"version\":1}\n"] {
        let endless = BufReader::new(start.as_bytes().chain(repeat(b'x')));
        let error = formats::load(endless, &Options::default()).unwrap_err().to_string();
        assert!(error.contains("at most 64 MiB"), "{error}");
    }
    let event = "{:process 0, :type :invoke, :f :write, :value \"".as_bytes();
    let too_long = BufReader::new(event.chain(repeat(b'x').take(65 << 20)).chain("\"}\n".as_bytes()));
    let error = formats::load(too_long, &Options::default()).map(drop).unwrap_err().to_string();
    assert!(error.contains("at most 64 MiB"), "{error}");
}

#[test]
fn the_stable_latency_ends_at_the_last_read_that_misses_an_element() {
    let text = op(0, "broadcast :time 0", "1", "1")
        + &op(1, "read :time 300000000", "nil", "[]")
        + &op(1, "read :time 900000000", "nil", "[1]");
    for (limit, expected) in [("301ms", Valid), ("299ms", Invalid)] {
        let objectives = serde_json::from_value(json!([{"operation": "stable", "max": limit}])).unwrap();
        let checker = checkers::properties::latency(objectives);
        assert_eq!(checker.check(&load(&text).history, &Budget::unlimited()).validity, expected);
    }
}

#[test]
fn a_stale_read_is_not_a_loss_if_the_run_ended_before_its_final_reads() {
    let cut_short = op(0, "add :phase \"warm-up\"", "1", "1") + &op(1, "read", "nil", "[]");
    assert_eq!(validity(&cut_short), Unknown);
    assert_eq!(validity(&(cut_short + &op(1, "read :phase \"final\"", "nil", "[]"))), Invalid);
}
