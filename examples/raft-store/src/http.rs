//! The HTTP interface, with a thread for each connection. README.md lists its requests.

use crate::{
    machine::Change,
    node::Event,
    requests::{Reply, Request},
};
use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use serde_json::{Value, json};
use std::{
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::mpsc::{self, Sender},
    thread,
};

const MAX_BYTES: u64 = 16 * 1024;

#[derive(Deserialize)]
struct Body {
    value: i64,
    expected: Option<i64>,
}

/// Passes on the requests of clients, in the background.
pub fn serve(listener: TcpListener, events: Sender<Event>) {
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let events = events.clone();
            thread::spawn(move || converse(&stream, &events));
        }
    });
}

/// Answers requests until the connection ends or carries something other than HTTP.
fn converse(mut stream: &TcpStream, events: &Sender<Event>) -> Result<()> {
    stream.set_nodelay(true)?;
    let mut reader = BufReader::new(stream);
    loop {
        let (method, path, body) = read_request(&mut reader)?;
        let (status, body) = match route(&method, &path, &body) {
            Ok(request) => {
                let (client, reply) = mpsc::channel();
                events.send(Event::Client(request, client))?;
                response(reply.recv()?)
            }
            Err(error) => (400, json!({"error": error.to_string()})),
        };
        let body = body.to_string();
        let headers = format!("Content-Type: application/json\r\nContent-Length: {}", body.len());
        stream.write_all(format!("HTTP/1.1 {status} \r\n{headers}\r\n\r\n{body}").as_bytes())?;
    }
}

/// The method, the path and the body.
fn read_request(reader: &mut impl BufRead) -> Result<(String, String, Vec<u8>)> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let room = MAX_BYTES - head.len() as u64;
        ensure!(reader.take(room).read_until(b'\n', &mut head)? > 0, "the request is cut off");
    }
    let mut headers = [httparse::EMPTY_HEADER; 32];
    let mut request = httparse::Request::new(&mut headers);
    request.parse(&head)?;
    let length = match request.headers.iter().find(|it| it.name.eq_ignore_ascii_case("content-length")) {
        Some(header) => str::from_utf8(header.value)?.parse()?,
        None => 0,
    };
    ensure!(length <= MAX_BYTES, "the body is too long");
    let mut body = vec![0; length as usize];
    reader.read_exact(&mut body)?;
    Ok((request.method.context("no method")?.into(), request.path.context("no path")?.into(), body))
}

fn route(method: &str, path: &str, body: &[u8]) -> Result<Request> {
    let body = || serde_json::from_slice::<Body>(body);
    Ok(match (method, &Vec::from_iter(path.split('/').skip(1))[..]) {
        ("GET", &["kv", key]) => Request::Read(key.into()),
        ("PUT", &["kv", key]) => Request::Write(key.into(), Change::Put(body()?.value)),
        ("DELETE", &["kv", key]) => Request::Write(key.into(), Change::Delete),
        ("POST", &["kv", key, "swap"]) => {
            let Body { value, expected } = body()?;
            Request::Write(key.into(), Change::Swap { expected, new: value })
        }
        ("GET", ["status"]) => Request::Status,
        ("POST", ["admin", "snapshot"]) => Request::Snapshot,
        ("POST", ["admin", "lead"]) => Request::Lead,
        _ => bail!("there is no request {method} {path}"),
    })
}

fn response(reply: Reply) -> (u16, Value) {
    match reply {
        Reply::Value(value) => (200, json!({"value": value})),
        Reply::Written(outcome) => (200, json!(outcome)),
        Reply::Status(status) => (200, json!(status)),
        Reply::Done => (200, json!({})),
        Reply::NotExecuted => (503, json!({"error": "not executed: no leader"})),
        Reply::TimedOut => (504, json!({"error": "timed out: the outcome is unknown"})),
    }
}
