//! The services that Maelstrom offers to nodes: `lin-kv`, `seq-kv`, `lww-kv` and `lin-tso`.
//!
//! ```text
//! {"type":"cas","key":1,"from":2,"to":3}  ─▶  {"type":"cas_ok"}     or an error: 20 no such key, 22 another value
//! ```
//! They live with the tester, where no fault reaches them.

use rand::RngExt;
use serde_json::{Value as Json, json};
use std::collections::{HashMap, VecDeque};

/// How many states back a read of `seq-kv` may see.
const PAST: usize = 32;

/// The services of one run. Keys are JSON texts.
#[derive(Default)]
pub(super) struct Services {
    linear: HashMap<String, Json>,
    /// The newest state of `seq-kv`, and its number.
    sequential: HashMap<String, Json>,
    version: usize,
    /// Its latest writes, the newest last: the key, and what it held before.
    undo: VecDeque<(String, Option<Json>)>,
    /// The newest state that each client of it has seen.
    seen: HashMap<String, usize>,
    /// Two replicas: each value with the time at which it was written.
    replicas: [HashMap<String, (u64, Json)>; 2],
    /// For each replica, the keys that the other has written since they last merged.
    unmerged: [Vec<String>; 2],
    clock: u64,
}

fn error(code: u64, text: &str) -> Json {
    json!({"type": "error", "code": code, "text": text})
}

/// The response to a request whose key holds `found`, and the value that it writes.
fn apply(found: Option<&Json>, body: &Json) -> (Json, Option<Json>) {
    let response = match (body["type"].as_str(), found) {
        (Some("read"), Some(value)) => json!({"type": "read_ok", "value": value}),
        (Some("write"), _) => return (json!({"type": "write_ok"}), Some(body["value"].clone())),
        (Some("cas"), Some(value)) if *value != body["from"] => {
            error(22, &format!("expected {}, found {value}", body["from"]))
        }
        (Some("cas"), _) if found.is_some() || body["create_if_not_exists"] == true => {
            return (json!({"type": "cas_ok"}), Some(body["to"].clone()));
        }
        (Some("read" | "cas"), _) => error(20, "key does not exist"),
        _ => error(10, "not supported"),
    };
    (response, None)
}

impl Services {
    pub(super) fn answer(&mut self, service: &str, who: &str, body: &Json) -> Json {
        self.clock += 1;
        let key = body["key"].to_string();
        match service {
            "lin-kv" => {
                let (response, written) = apply(self.linear.get(&key), body);
                self.linear.extend(written.map(|value| (key, value)));
                response
            }
            "lin-tso" if body["type"] == "ts" => json!({"type": "ts_ok", "ts": self.clock}),
            "lin-tso" => error(10, "not supported"),
            "seq-kv" => self.sequential(who, key, body),
            "lww-kv" => self.last_write_wins(key, body),
            _ => error(1, "no such node or service"),
        }
    }

    /// A read may see any recent state that its client has not passed; a write sees the newest.
    fn sequential(&mut self, who: &str, key: String, body: &Json) -> Json {
        let seen = self.seen.entry(who.to_owned()).or_default();
        let newest = self.sequential.get(&key);
        if body["type"] == "read" {
            let oldest = self.version - self.undo.len();
            *seen = rand::rng().random_range((*seen).max(oldest)..=self.version);
            let unseen = self.undo.iter().skip(*seen - oldest).find(|(written, _)| *written == key);
            return apply(unseen.map_or(newest, |(_, before)| before.as_ref()), body).0;
        }
        let (response, written) = apply(newest, body);
        if let Some(value) = written {
            self.undo.push_back((key.clone(), self.sequential.insert(key, value)));
            self.version += 1;
            if self.undo.len() == PAST {
                self.undo.pop_front();
            }
        }
        *seen = self.version;
        response
    }

    /// Each request meets one of two replicas, which now and then take in what the other has.
    fn last_write_wins(&mut self, key: String, body: &Json) -> Json {
        let at = rand::rng().random_range(0..2);
        let (response, written) = apply(self.replicas[at].get(&key).map(|(_, value)| value), body);
        if let Some(value) = written {
            self.replicas[at].insert(key.clone(), (self.clock, value));
            self.unmerged[1 - at].push(key);
        }
        if rand::rng().random_bool(0.5) {
            for key in self.unmerged[at].drain(..) {
                let theirs = self.replicas[1 - at][&key].clone();
                if self.replicas[at].get(&key).is_none_or(|ours| ours.0 < theirs.0) {
                    self.replicas[at].insert(key, theirs);
                }
            }
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_answer_as_their_names_say() {
        let mut services = Services::default();
        let mut ask = |service: &str, body: Json| services.answer(service, "n0", &body);
        let read = || json!({"type": "read", "key": 1});
        for service in ["lin-kv", "seq-kv", "lww-kv"] {
            assert_eq!(ask(service, read())["code"], 20, "{service}");
        }
        assert_eq!(ask("lin-kv", json!({"type": "cas", "key": 1, "from": 0, "to": 5}))["code"], 20);
        let create = json!({"type": "cas", "key": 1, "from": 0, "to": 5, "create_if_not_exists": true});
        assert_eq!(ask("lin-kv", create)["type"], "cas_ok");
        assert_eq!(ask("lin-kv", json!({"type": "cas", "key": 1, "from": 4, "to": 6}))["code"], 22);
        assert_eq!(ask("lin-kv", read())["value"], 5);
        // A client sees its own writes, and never goes back.
        for value in 0..100 {
            ask("seq-kv", json!({"type": "write", "key": 1, "value": value}));
            assert_eq!(ask("seq-kv", read())["value"], value);
        }
        let [one, two] = [0; 2].map(|_| ask("lin-tso", json!({"type": "ts"}))["ts"].as_u64());
        assert!(one < two);
    }

    #[test]
    fn another_client_of_seq_kv_lags_within_bounds_and_never_goes_back() {
        let mut services = Services::default();
        let (mut previous, mut stale) = (0, 0);
        for value in 1..=1000 {
            services.answer("seq-kv", "n0", &json!({"type": "write", "key": 1, "value": value}));
            if value % 5 == 0 {
                let read = services.answer("seq-kv", "n1", &json!({"type": "read", "key": 1}));
                let read = read["value"].as_u64().unwrap_or(0);
                assert!(previous <= read && value - read < PAST as u64, "{previous}, {read}, {value}");
                (previous, stale) = (read, stale + u32::from(read < value));
            }
        }
        assert!(stale > 0);
    }
}
