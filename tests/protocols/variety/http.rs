//! One HTTP service for all examples of the manual, in a style that a seed chooses.

use super::{assert_bug_is_found, assert_exit, assert_not_accused, choose, example, verdict};
use flate2::{Compression, read::GzEncoder};
use serde_json::{Value as Json, json};
use std::{
    collections::{HashMap, HashSet},
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    time::Duration,
};

/// A page, and a text in the example on it.
const EXAMPLES: [(&str, &str); 5] = [
    ("docs/reference/protocols.md", "If-Match"),
    ("docs/guides/kubernetes.md", "/kv/"),
    ("docs/guides/your-system.md", "body.written"),
    ("docs/reference/operations.md", "/seats/"),
    ("docs/reference/operations.md", "Idempotency-Key"),
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Missing {
    Absent,
    Null,
    NotFound,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Numbers {
    Integers,
    Strings,
    Floats,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Connections {
    Kept,
    ClosedWithNotice,
    ClosedWhenIdle,
}

#[derive(Clone, Copy, Debug)]
struct Style {
    missing: Missing,
    numbers: Numbers,
    /// Whether the fields are inside `data`.
    wrapped: bool,
    /// The status of a write.
    written: u16,
    gzip: bool,
    chunked: bool,
    connections: Connections,
    slow: bool,
    /// Whether it acknowledges some writes without keeping them.
    bug: bool,
}

pub(super) fn case(seed: u64) {
    let (page, text) = EXAMPLES[seed as usize % EXAMPLES.len()];
    let style = Style {
        missing: choose(seed, 0, [Missing::Absent, Missing::Null, Missing::NotFound]),
        numbers: choose(seed, 1, [Numbers::Integers, Numbers::Strings, Numbers::Floats]),
        wrapped: choose(seed, 2, [false, false, false, true]),
        written: choose(seed, 3, [200, 200, 200, 201, 202, 204]),
        gzip: choose(seed, 4, [false, true]),
        chunked: choose(seed, 5, [false, true]),
        connections: choose(
            seed,
            6,
            [Connections::Kept, Connections::ClosedWithNotice, Connections::ClosedWhenIdle],
        ),
        slow: choose(seed, 7, [false, true]),
        bug: false,
    };
    let (case, example) = (format!("seed {seed}, {page}, {style:?}"), example(page, text));
    assert_not_accused(verdict(&example, &serve(style), "", seed), &case);
    // A user who converts what `read` returns, as advised, may forget the comparison in `cas`.
    let mut adapted = adapted(&example, style);
    if style.numbers == Numbers::Strings && example["system"]["cas"].is_array() {
        let mut half = adapted.clone();
        half["system"]["cas"][0]["done"] = example["system"]["cas"][0]["done"].clone();
        assert_exit(254, verdict(&half, &serve(style), "", seed), &case);
    }
    if style.written == 204 && example["system"]["cas"].is_object() {
        // Without a body, nothing says whether it swapped.
        adapted["workload"] = json!({"mix": {"cas": 0}});
    }
    assert_exit(0, verdict(&adapted, &serve(style), "", seed), &case);
    assert_bug_is_found(&adapted, &serve(Style { bug: true, ..style }), "", seed, &case);
}

/// The example with the changes that the messages of a refusal ask for.
fn adapted(example: &Json, style: Style) -> Json {
    let mut text = example.to_string().replace("status == 200", "status < 300");
    for (field, filter) in
        [("value", "|int"), ("old", "|int"), ("holder", "|int"), ("total", "|int(0)"), ("written", "")]
    {
        let data = if style.wrapped { "data." } else { "" };
        text = text.replace(&format!("body.{field}"), &format!("body.{data}{field}{filter}"));
    }
    let mut adapted: Json = serde_json::from_str(&text).unwrap();
    for declared in adapted["system"].as_object_mut().unwrap().values_mut() {
        let requests = match declared {
            Json::Array(steps) => steps.iter_mut().collect(),
            one => vec![one],
        };
        for request in requests.into_iter().filter_map(Json::as_object_mut) {
            request.insert("ok".to_owned(), "status < 300 or status in [404, 409]".into());
        }
    }
    adapted
}

#[derive(Default)]
struct Store {
    /// With the number of the write that made each, which is its ETag.
    values: HashMap<String, (i64, u64)>,
    paid: HashSet<String>,
    writes: u64,
}

struct Request {
    method: String,
    path: Vec<String>,
    headers: HashMap<String, String>,
    body: Json,
}

fn serve(style: Style) -> String {
    let (listener, store) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(Mutex::new(Store::default())));
    let address = listener.local_addr().unwrap().to_string();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let store = store.clone();
            std::thread::spawn(move || converse(&stream, style, &store));
        }
    });
    address
}

fn converse(mut stream: &TcpStream, style: Style, store: &Mutex<Store>) -> Option<()> {
    let mut reader = BufReader::new(stream);
    stream.set_nodelay(true).ok()?;
    for count in 1.. {
        let request = receive(&mut reader)?;
        let (status, tag, fields) = store.lock().unwrap().execute(&request, style);
        if style.slow && count % 4 == 0 {
            std::thread::sleep(Duration::from_millis(60));
        }
        stream.write_all(&encode(status, tag, fields, style)).ok()?;
        match style.connections {
            Connections::Kept => {}
            Connections::ClosedWithNotice => break,
            Connections::ClosedWhenIdle => stream.set_read_timeout(Some(Duration::from_millis(40))).ok()?,
        }
    }
    None
}

fn receive(reader: &mut impl BufRead) -> Option<Request> {
    let head: Vec<String> =
        reader.lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let mut words = head.first()?.split(' ');
    let (method, path) =
        (words.next()?.to_owned(), words.next()?.split('/').skip(1).map(str::to_owned).collect());
    let headers: HashMap<String, String> = head
        .iter()
        .filter_map(|line| line.split_once(": "))
        .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        .collect();
    let mut body = vec![0; headers.get("content-length").map_or(0, |length| length.parse().unwrap())];
    reader.read_exact(&mut body).ok()?;
    Some(Request { method, path, headers, body: serde_json::from_slice(&body).unwrap_or_default() })
}

impl Store {
    /// Returns the status, the ETag and the fields of the response.
    fn execute(&mut self, request: &Request, style: Style) -> (u16, Option<u64>, Json) {
        let Request { method, path, headers, body } = request;
        let (old, tag) = self.values.get(&path[1]).copied().unzip();
        let (seat, refused) =
            (path.get(2).map(|holder| holder.parse().unwrap()), |status| (status, tag, json!({})));
        let new = match (method.as_str(), path[0].as_str()) {
            ("GET", _) if old.is_none() && style.missing == Missing::NotFound => {
                return (404, None, json!({"error": "no such key"}));
            }
            ("GET", _) => return (200, tag, json!({"value": old, "holder": old, "total": old})),
            ("PUT", "seats") if old.is_none() => seat,
            ("DELETE", "seats") if old == seat => None,
            (_, "seats") => return refused(409),
            (_, "accounts") if !self.paid.insert(headers["idempotency-key"].clone()) => {
                return refused(style.written);
            }
            (_, "accounts") => Some(old.unwrap_or(0) + body["amount"].as_i64().unwrap()),
            _ if headers
                .get("if-match")
                .is_some_and(|sent| Some(sent) != tag.map(|tag| format!("\"{tag}\"")).as_ref()) =>
            {
                return refused(412);
            }
            _ if old.is_some() && headers.contains_key("if-none-match") => return refused(412),
            _ if body.get("expected").is_some_and(|expected| expected.as_i64() != old) => {
                return (style.written, tag, json!({"written": false, "old": old}));
            }
            _ => body["value"].as_i64(),
        };
        self.writes += 1;
        match new {
            _ if style.bug && self.writes.is_multiple_of(7) => {}
            Some(new) => drop(self.values.insert(path[1].clone(), (new, self.writes))),
            None => drop(self.values.remove(&path[1])),
        }
        (style.written, None, json!({"written": true, "old": old}))
    }
}

fn encode(status: u16, tag: Option<u64>, mut fields: Json, style: Style) -> Vec<u8> {
    fields.as_object_mut().unwrap().retain(|_, field| {
        match (field.as_i64(), style.numbers) {
            (Some(number), Numbers::Strings) => *field = number.to_string().into(),
            (Some(number), Numbers::Floats) => *field = (number as f64).into(),
            _ => {}
        }
        !field.is_null() || style.missing == Missing::Null
    });
    let mut body = if style.wrapped { json!({"data": fields}) } else { fields }.to_string().into_bytes();
    let mut head = format!("HTTP/1.1 {status} X\r\n");
    head.extend(tag.map(|tag| format!("ETag: \"{tag}\"\r\n")));
    head.extend((style.connections == Connections::ClosedWithNotice).then_some("Connection: close\r\n"));
    if status == 204 {
        return (head + "\r\n").into_bytes();
    }
    if style.gzip {
        head += "Content-Encoding: gzip\r\n";
        GzEncoder::new(&std::mem::take(&mut body)[..], Compression::fast()).read_to_end(&mut body).unwrap();
    }
    if style.chunked {
        head += "Transfer-Encoding: chunked\r\n";
        let chunks = body.chunks(7).chain([&[][..]]);
        body = chunks
            .flat_map(|chunk| [format!("{:x}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat())
            .collect();
    } else {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    [head.as_bytes(), b"\r\n", &body].concat()
}
