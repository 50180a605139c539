//! The services that Maelstrom offers to nodes: `lin-kv`, `seq-kv`, `lww-kv` and `lin-tso`.
//!
//! ```text
//! {"type":"cas","key":1,"from":2,"to":3}  ─▶  {"type":"cas_ok"}     or an error: 20 no such key, 22 another value
//! ```
//! They live with the tester, where no fault reaches them.

use parking_lot::Mutex;
use rand::RngExt;
use serde_json::{Value as Json, json};
use std::{
    collections::{BTreeMap, HashMap, VecDeque},
    io::{BufRead, BufReader, Write},
    net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream},
    sync::{Arc, LazyLock},
};

/// How many states back a read of `seq-kv` may see.
const PAST: usize = 32;

type Store = BTreeMap<String, Json>;

/// The services of one run.
#[derive(Default)]
struct Services {
    linear: Store,
    /// The states of `seq-kv`, the newest last, and how many are gone.
    past: VecDeque<Store>,
    gone: usize,
    /// The newest state that each client of it has seen.
    seen: HashMap<String, usize>,
    /// Two replicas: each value with the time at which it was written.
    replicas: [BTreeMap<String, (u64, Json)>; 2],
    clock: u64,
    /// What nodes have sent to each other and to these services, with the answers of these.
    messages: u64,
}

static RUNS: LazyLock<Mutex<HashMap<String, Arc<Mutex<Services>>>>> = LazyLock::new(Mutex::default);

/// Where the services are. They are started when they are first asked for.
pub(in crate::systems) fn address() -> String {
    static ADDRESS: LazyLock<Option<SocketAddr>> = LazyLock::new(|| {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
        let address = listener.local_addr().ok()?;
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                std::thread::spawn(move || serve(&stream));
            }
        });
        Some(address)
    });
    ADDRESS.map(|address| address.to_string()).unwrap_or_default()
}

fn services(run: &str) -> Arc<Mutex<Services>> {
    RUNS.lock().entry(run.to_owned()).or_default().clone()
}

/// How many messages nodes have sent so far, but for those to clients.
pub(super) fn messages(run: &str) -> u64 {
    services(run).lock().messages
}

/// Answers one node, until it hangs up.
fn serve(stream: &TcpStream) -> Option<()> {
    let _ = stream.set_nodelay(true);
    let mut lines = BufReader::new(stream).lines();
    let hello: Json = serde_json::from_str(&lines.next()?.ok()?).ok()?;
    let services = services(hello["run"].as_str()?);
    for line in lines.map_while(Result::ok) {
        let Ok(message) = serde_json::from_str::<Json>(&line) else { continue };
        if let Some(more) = message["messages"].as_u64() {
            services.lock().messages += more;
            continue;
        }
        let (who, service, body) = (message["src"].as_str()?, message["dest"].as_str()?, &message["body"]);
        let mut answer = services.lock().answer(service, who, body);
        answer["in_reply_to"] = body["msg_id"].clone();
        let mut out = stream;
        writeln!(out, "{}", json!({"src": service, "dest": who, "body": answer})).ok()?;
    }
    Some(())
}

fn error(code: u64, text: &str) -> Json {
    json!({"type": "error", "code": code, "text": text})
}

/// What a request does to a store.
fn apply(store: &mut Store, body: &Json) -> Json {
    let key = body["key"].to_string();
    let found = store.get(&key);
    match body["type"].as_str() {
        Some("read") => match found {
            Some(value) => json!({"type": "read_ok", "value": value}),
            None => error(20, "key does not exist"),
        },
        Some("write") => {
            store.insert(key, body["value"].clone());
            json!({"type": "write_ok"})
        }
        Some("cas") => match found {
            None if body["create_if_not_exists"] != true => error(20, "key does not exist"),
            Some(value) if *value != body["from"] => {
                error(22, &format!("expected {}, found {value}", body["from"]))
            }
            _ => {
                store.insert(key, body["to"].clone());
                json!({"type": "cas_ok"})
            }
        },
        _ => error(10, "not supported"),
    }
}

impl Services {
    fn answer(&mut self, service: &str, who: &str, body: &Json) -> Json {
        self.clock += 1;
        self.messages += 2;
        match service {
            "lin-kv" => apply(&mut self.linear, body),
            "lin-tso" if body["type"] == "ts" => json!({"type": "ts_ok", "ts": self.clock}),
            "seq-kv" => self.sequential(who, body),
            "lww-kv" => self.last_write_wins(body),
            _ => error(10, "not supported"),
        }
    }

    /// A read may see any recent state that its client has not passed; a write sees the newest.
    fn sequential(&mut self, who: &str, body: &Json) -> Json {
        if self.past.is_empty() {
            self.past.push_back(Store::new());
        }
        let newest = self.gone + self.past.len() - 1;
        let seen = self.seen.entry(who.to_owned()).or_default();
        if body["type"] == "read" {
            *seen = rand::rng().random_range((*seen).max(self.gone)..=newest);
            return apply(&mut self.past[*seen - self.gone], body);
        }
        let mut state = self.past[newest - self.gone].clone();
        let answer = apply(&mut state, body);
        *seen = newest + 1;
        self.past.push_back(state);
        while self.past.len() > PAST {
            self.past.pop_front();
            self.gone += 1;
        }
        answer
    }

    /// Each request meets one of two replicas, which now and then take in what the other has.
    fn last_write_wins(&mut self, body: &Json) -> Json {
        let (at, time) = (rand::rng().random_range(0..2), self.clock);
        let mut store: Store = self.replicas[at].iter().map(|(k, (_, v))| (k.clone(), v.clone())).collect();
        let answer = apply(&mut store, body);
        let key = body["key"].to_string();
        if matches!(answer["type"].as_str(), Some("write_ok" | "cas_ok"))
            && let Some(value) = store.remove(&key)
        {
            self.replicas[at].insert(key, (time, value));
        }
        if rand::rng().random_bool(0.5) {
            let other = self.replicas[1 - at].clone();
            for (key, theirs) in other {
                let ours = self.replicas[at].entry(key).or_insert_with(|| theirs.clone());
                if ours.0 < theirs.0 {
                    *ours = theirs;
                }
            }
        }
        answer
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
}
