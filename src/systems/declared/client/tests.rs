//! What operations come to, against scripted servers on loopback.

use super::*;
use crate::{
    adapter::Adapter,
    installed,
    systems::{declared::Declared, support::mock::Mock},
};
use serde_json::json;
use std::{convert::Infallible, task::Poll, time::Duration};
use tonic::{
    Code, Status,
    body::Body,
    codegen::Service,
    transport::{Server, server::TcpIncoming},
};

/// Asks `reserve` once of a system with these keys, whose only node is at `address`.
async fn reserve(address: impl ToString, keys: &str) -> Outcome {
    let text = format!("system: {{name: x, at: ['{}'], {keys}}}", address.to_string());
    let spec = installed::file("test", &text).unwrap().scenario.system.get::<Declared>().unwrap().clone();
    let node = spec.sample(1);
    let node = crate::adapter::Node { ports: Default::default(), ..node };
    let session = Session::first(&[node], "own", Duration::from_secs(60));
    let mut client = DeclaredAdapter::new(spec, "run".to_owned(), None).connect(&session).await.unwrap();
    client.invoke(&Op::Custom { f: "reserve".into(), key: Some(1.into()), value: json!(7) }).await
}

fn kind(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Ok(Ret::Custom(value), _) => value.to_string(),
        Outcome::Ok(..) => "ok".to_owned(),
        Outcome::Fail(_) => "fail".to_owned(),
        Outcome::Info(_) => "info".to_owned(),
    }
}

/// Responds with the status that the path begins with, and redirects to `location`. `/0` gets no response.
async fn by_path(location: String) -> Mock {
    Mock::start(move |request, _| {
        let Some(line) = request.lines().next().filter(|line| line.ends_with("HTTP/1.1")) else {
            return Some(vec![]);
        };
        let status = line.split(' ').nth(1)?.get(1..4)?;
        Some(
            format!(
                "HTTP/1.1 {status} X\r\nETag: \"v1\"\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n"
            )
            .into(),
        )
    })
    .await
}

#[tokio::test]
async fn a_write_whose_redirect_leads_nowhere_may_have_happened() {
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let [plain, secure] =
        ["http", "https"].map(|scheme| format!("{scheme}://{}/200", closed.local_addr().unwrap()));
    for location in [plain, secure, "http://[".to_owned(), "/307".to_owned()] {
        let server = by_path(location).await;
        for (request, expected) in [("{put: /307}", "info"), ("[{get: /307}, {put: /200}]", "fail")] {
            assert_eq!(kind(&reserve(server.address, &format!("reserve: {request}")).await), expected);
        }
    }
}

#[tokio::test]
async fn an_operation_fails_only_if_no_step_can_have_taken_effect() {
    let put = |status: &str| format!("{{put: /{status}, value: status == 204}}");
    for (steps, expected, puts) in [
        (format!("{{get: /200}}, {}", put("204")), "true", 1),
        (format!("{{get: /200}}, {}", put("412")), "false", 1),
        (put("409"), "false", 1),
        (put("500"), "info", 1),
        (put("401"), "info", 1),
        (put("0"), "info", 1),
        ("{put: /412, value: body}".to_owned(), "info", 1),
        ("{put: /412, value: status == 204, fail: status == 412}".to_owned(), "fail", 1),
        (format!("{{get: /500}}, {}", put("204")), "fail", 0),
        (format!("{{head: /0}}, {}", put("204")), "fail", 0),
        (format!("{{get: /500, safe: false}}, {}", put("204")), "info", 0),
        (format!("{{get: /200}}, {}", put("429")), "fail", 1),
        (format!("{{patch: /200}}, {}", put("429")), "info", 1),
        (format!("{{method: PROPFIND, path: /200, safe: true}}, {}", put("429")), "fail", 1),
        (
            format!("{{get: /200, keep: {{t: headers.ETAG}}, done: t, value: t}}, {}", put("204")),
            r#""\"v1\"""#,
            0,
        ),
        ("{get: /200, value: 1}, {if: value == 8, put: /204, value: 2}".to_owned(), "1", 0),
        (
            "{get: /200, keep: {t: headers.none}}, {put: /204, headers: {If-Match: '{{ t }}'}}".to_owned(),
            "fail",
            0,
        ),
    ] {
        let server = by_path(String::new()).await;
        let outcome = reserve(server.address, &format!("fail: status == 429, reserve: [{steps}]")).await;
        assert_eq!(
            (kind(&outcome).as_str(), server.counts("PUT ").iter().sum()),
            (expected, puts as usize),
            "{steps}"
        );
    }
}

#[tokio::test]
async fn headers_are_merged_and_cannot_be_injected() {
    let server = by_path(String::new()).await;
    let keys = r#"settings: {note: "a\r\nX-Evil: 1"}, http: {headers: {X-A: common, X-B: "{{ settings.note }}"}},
        reserve: [{get: /200, keep: {tag: headers.etag}},
          {put: /204, headers: {x-a: own, If-Match: "{{ tag }}", If-None-Match: "{{ '*' if not tag }}"}}]"#;
    assert_eq!(kind(&reserve(server.address, keys).await), "ok");
    let counts = ["x-a: common", "x-a: own", "if-match: \"v1\"", "if-none-match", "x-b: a%0D%0AX-Evil: 1"];
    assert_eq!(counts.map(|text| server.counts(text).iter().sum::<usize>()), [1, 1, 1, 0, 2]);
}

#[tokio::test]
async fn credentials_stay_in_the_cluster() {
    hosts::secrets::add("sesame-street".to_owned());
    for (query, request, followed) in [
        ("", "{put: /307, headers: {If-Match: a, X-Key: '{{ key }}', X-Token: t}}", true),
        ("", "{put: /307, json: {token: '{{ settings.token }}'}}", false),
        ("?t=sesame-street", "{put: /307}", false),
        ("", "[{get: /200, keep: {session: headers.etag}}, {put: /307, body: '{{ session }}'}]", false),
    ] {
        let outside = by_path(String::new()).await;
        let node = by_path(format!("http://{}/204{query}", outside.address)).await;
        let keys = format!(
            "settings: {{token: sesame-street}}, http: {{headers: {{Authorization: a}}}}, reserve: {request}"
        );
        let outcome = reserve(node.address, &keys).await;
        assert_eq!(kind(&outcome), if followed { "ok" } else { "info" }, "{request}");
        assert!(!format!("{outcome:?}").contains("sesame"));
        let seen = ["PUT", "if-match", "x-key", "authorization", "x-token"]
            .map(|text| outside.counts(text).contains(&1));
        assert_eq!(seen, [followed, followed, followed, false, false], "{request}");
    }
}

/// A gRPC server that responds with the status in the metadata `code`, or with a bare HTTP 503.
#[derive(Clone)]
struct Refusing;

impl Service<http::Request<Body>> for Refusing {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = std::future::Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut std::task::Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        std::future::ready(Ok(match request.headers().get("code") {
            Some(code) => Status::new(Code::from_bytes(code.as_bytes()), "no").into_http(),
            None => http::Response::builder().status(503).body(Body::empty()).unwrap(),
        }))
    }
}

#[tokio::test]
async fn only_the_servers_own_status_classifies_a_call() {
    let keys = |more: &str| {
        format!(
            "grpc: {{proto: examples/etcd-grpc/etcd.proto}}, fail: status == 'UNAVAILABLE', \
             reserve: {{call: etcdserverpb.KV/Put, message: {{key: bWFya2Vy}}, {more}}}"
        )
    };
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = incoming.local_addr().unwrap();
    tokio::spawn(Server::builder().serve_with_incoming(Refusing, incoming));
    for (more, expected) in [
        ("metadata: {code: 14}", "fail"),
        ("metadata: {code: 13}, value: status == 'OK'", "info"),
        ("metadata: {code: 6}, value: status == 'OK'", "false"),
        ("metadata: {code: 5}, ok: status == 'NOT_FOUND', value: '[body.any, error]'", r#"[null,"no"]"#),
        ("", "info"),
    ] {
        assert_eq!(kind(&reserve(address, &keys(more)).await), expected, "{more}");
    }
    let closing = Mock::start(|bytes, _| (!bytes.contains("marker")).then(Vec::new)).await;
    assert_eq!(kind(&reserve(closing.address, &keys("")).await), "info");
    assert_eq!(closing.counts("marker").iter().sum::<usize>(), 1);
    // No handshake succeeds, so nothing is sent.
    let plain = Mock::start(|_, _| None).await;
    let directory = tempfile::tempdir().unwrap();
    let ca = directory.path().join("ca.pem");
    std::fs::write(&ca, rcgen::generate_simple_self_signed(["a".to_owned()]).unwrap().cert.pem()).unwrap();
    let secure = keys("").replace("etcd.proto", &format!("etcd.proto, tls: {{ca: '{}'}}", ca.display()));
    assert_eq!(kind(&reserve(plain.address, &secure).await), "fail");
}
