//! Correct services vary: in how they say that a key is missing, in their numbers, statuses and framing.
//! With the requests of the manual, each is valid or refused with advice, and never invalid. With the
//! advice followed it is valid, and with an injected bug invalid.

mod grpc;
mod http;

use crate::common::{joined, run_until_served, tribunal};
use rand::{SeedableRng, seq::SliceRandom};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};
use std::{fs, ops::Range, path::Path, sync::Mutex};

/// The first YAML block of a page that contains a text.
fn example(page: &str, text: &str) -> Json {
    let markdown = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap();
    let blocks = markdown.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap());
    let block = blocks.into_iter().find(|block| block.contains(text));
    serde_yaml::from_str(block.unwrap_or_else(|| panic!("{page} has no example with `{text}`"))).unwrap()
}

/// Runs the workload and the requests of an example against a running service.
fn verdict(example: &Json, address: &str, proto: &str, seed: u64) -> (i32, String) {
    verdict_after("1500ms", example, address, proto, seed)
}

/// A lost write shows only if its key is read before the next write, which a short run can lack.
fn assert_bug_is_found(example: &Json, address: &str, proto: &str, seed: u64, case: &str) {
    assert_exit(1, verdict_after("4s", example, address, proto, seed), case);
}

fn verdict_after(time_limit: &str, example: &Json, address: &str, proto: &str, seed: u64) -> (i32, String) {
    let mut system = example["system"].as_object().unwrap().clone();
    system.retain(|key, _| {
        !["start", "roles", "http", "settings", "tolerates", "failover"].contains(&key.as_str())
    });
    system.insert("at".to_owned(), json!([address]));
    let test = json!({
        "workload": example.get("workload").unwrap_or(&json!("register")),
        "load": {"clients": 3, "rate": 100, "time-limit": time_limit, "op-timeout": "20s", "max-wait": "20s"},
        "bounds": {"set-up": "4s"},
        "seed": seed,
        "system": system,
    });
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("test.yaml"), test.to_string()).unwrap();
    fs::write(directory.path().join("kv.proto"), proto).unwrap();
    let (code, stdout, stderr) =
        run_until_served(tribunal(directory.path()).args(["run", "test.yaml"]), directory.path());
    (code, format!("{test}\n{stdout}{stderr}"))
}

fn assert_not_accused((code, output): (i32, String), case: &str) {
    let has_advice =
        ["likely mapping error", "keys are not empty"].iter().any(|text| joined(&output).contains(text));
    assert!(code == 0 || code == 254 && has_advice, "{case}: exit code {code}\n{output}");
}

fn assert_exit(expected: i32, (code, output): (i32, String), case: &str) {
    assert_eq!(code, expected, "{case}\n{output}");
}

/// One of several choices for a seed. Consecutive seeds go through all of them, in an order that differs
/// for each `aspect`.
fn choose<T: Copy, const N: usize>(seed: u64, aspect: u64, mut choices: [T; N]) -> T {
    choices.shuffle(&mut ChaCha8Rng::seed_from_u64((seed / N as u64) << 8 | aspect));
    choices[seed as usize % N]
}

/// Most of a case is waiting, so several run at a time.
fn for_each(seeds: Range<u64>, case: fn(u64)) {
    let seeds = Mutex::new(seeds);
    let next = || seeds.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| std::iter::from_fn(next).for_each(case));
        }
    });
}

#[test]
fn http_services() {
    for_each(0..8, http::case);
}

#[test]
fn grpc_services() {
    for_each(0..6, grpc::case);
}

mod nightly {
    #[test]
    fn many_services() {
        super::for_each(8..320, super::http::case);
        super::for_each(6..60, super::grpc::case);
    }
}
