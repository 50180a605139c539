//! Holds requests through reqwest and requests on the home connection to the same behaviour.

use super::{super::mock::Mock, *};
use flate2::{Compression, write::GzEncoder};
use std::{io::Write, net::SocketAddr};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpSocket, TcpStream},
};

const EMPTY: &str = "HTTP/1.1 200 X\r\nContent-Length: 0\r\n\r\n";

/// A client that reaches this server through reqwest, and one whose home it is.
fn clients(server: impl std::fmt::Display) -> [Http; 2] {
    let home = format!("http://{server}/").parse().unwrap();
    [Http::new(None).unwrap(), Http::with_home(None, Some(&home)).unwrap()]
}

fn get(server: SocketAddr, path: &str) -> Request<String> {
    Request::get(format!("http://{server}{path}")).body(String::new()).unwrap()
}

fn described(result: Result<Answer, Unanswered>) -> String {
    match result {
        Ok(Answer { status, headers, body, elsewhere, moved, encoding, unframed }) => {
            format!("{} {body:?} {:?}", status.as_u16(), (headers, elsewhere, moved, encoding, unframed))
        }
        Err(Unanswered::Unsent(why)) => format!("unsent: {why}"),
        Err(Unanswered::Unclear(why)) => format!("unclear: {why}"),
    }
}

async fn listen() -> (SocketAddr, TcpListener) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    (listener.local_addr().unwrap(), listener)
}

/// Accepts a connection, reads the head of a request, and responds.
async fn serve(listener: &TcpListener, response: &[u8]) -> TcpStream {
    let (mut stream, mut head) = (listener.accept().await.unwrap().0, Vec::new());
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap());
    }
    stream.write_all(response).await.unwrap();
    stream
}

#[tokio::test]
async fn a_request_is_sent_at_most_once() {
    for way in 0..2 {
        let server = Mock::start(|request, _| {
            let (status, length) = match request.split(' ').nth(1)? {
                "/close" => return None,
                "/redirect" => (307, 0),
                "/busy" => (503, 0),
                "/huge" => (200, LONGEST_ANSWER + 1),
                _ => (200, 0),
            };
            let head = format!("HTTP/1.1 {status} X\r\nLocation: /other\r\nContent-Length: {length}\r\n\r\n");
            Some((head + &"x".repeat(length)).into())
        })
        .await;
        let http = &clients(server.address)[way];
        // `/close` is a GET on a reused connection, which many clients repeat.
        for (path, expected) in [
            ("/slow", Some(200)),
            ("/redirect", Some(307)),
            ("/busy", Some(503)),
            ("/close", None),
            ("/huge", None),
            ("/last", Some(200)),
        ] {
            let status = match http.ask(get(server.address, path)).await {
                Ok(answer) => Some(answer.status.as_u16()),
                Err(Unanswered::Unclear(_)) => None,
                Err(Unanswered::Unsent(why)) => panic!("{path} was sent: {why}"),
            };
            assert_eq!((status, server.counts(path).iter().sum()), (expected, 1_usize), "{path}");
        }
        assert_eq!(server.counts("GET").iter().sum::<usize>(), 6);
    }
}

#[tokio::test]
async fn a_tls_client_sends_nothing_to_a_plaintext_server() {
    let server = Mock::start(|_, _| Some("HTTP/1.1 400 X\r\n\r\n".into())).await;
    for scheme in ["http", "https"] {
        let url = format!("{scheme}://{}/private", server.address);
        let http = Http::with_home(Some(&NO_TRUST), Some(&url.parse().unwrap())).unwrap();
        let request = Request::get(url).body(String::new());
        assert!(matches!(http.ask(request.unwrap()).await, Err(Unanswered::Unsent(_))), "{scheme}");
    }
    assert_eq!(server.counts("/private"), [0]);
}

#[tokio::test]
async fn both_ways_send_the_same_bytes_and_keep_their_connections() {
    let echo = |request: &str, _| {
        Some(format!("HTTP/1.1 200 X\r\nContent-Length: {}\r\n\r\n{request}", request.len()).into())
    };
    let own = [("host", "shop"), ("accept", "a/b"), ("accept-encoding", "identity"), ("x", "1"), ("x", "2")];
    for host in ["127.0.0.1", "localhost"] {
        let server = Mock::start(echo).await;
        let authority = format!("{host}:{}", server.address.port());
        let both = clients(&authority);
        for (method, path, headers, body) in [
            ("GET", "", &[][..], ""),
            ("GET", "?a=[1]", &own, "body"),
            ("PUT", "//a/../b c/ä?{\"}#part", &[], "ä"),
            ("POST", "/", &[("content-length", "0")], ""),
            ("POST", "/", &[("transfer-encoding", "chunked")], "body"),
            ("PURGE", "/*", &[], ""),
        ] {
            let mut sent = Vec::new();
            for http in &both {
                let url = format!("http://{authority}{path}").parse().unwrap();
                let mut request = reqwest::Request::new(method.parse().unwrap(), url);
                for (name, value) in headers {
                    request.headers_mut().append(*name, value.parse().unwrap());
                }
                *request.body_mut() = Some(body.into());
                assert!(http.home.iter().all(|home| home.target(&request).is_some()), "{path}");
                sent.push(described(http.send(request).await));
            }
            assert_eq!(sent[0], sent[1]);
        }
        assert_eq!(server.counts("HTTP/1.1"), [6, 6]);
    }
}

#[tokio::test]
async fn both_ways_read_a_response_alike() {
    let zip = |bytes: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    };
    let (gzip, chunked) = ("200 X\r\nContent-Encoding: gzip", "200 X\r\nTransfer-Encoding: chunked");
    let with_headers = |count| format!("200 X{}", "\r\nSet-Cookie: a=b".repeat(count));
    let cases: [(&str, &[u8], &str); 18] = [
        ("200 X", b"1", "200 b\"1\""),
        ("204 X", b"", "204"),
        ("200 X\r\nContent-Length: 2", b"1", "unclear"),
        (chunked, b"1\r\n1\r\n1\r\n2\r\n0\r\nTrailer: x\r\n\r\n", "200 b\"12\""),
        (chunked, b"1\r\n1\r\n", "unclear"),
        (gzip, &zip(b"1"), "200 b\"1\""),
        (gzip, &zip(b"1")[..15], "unclear"),
        (gzip, b"", "200"),
        (gzip, &[zip(b"1"), zip(b"2")].concat(), "200 b\"12\""),
        (gzip, &zip(&[0; 1 << 20]).repeat(17), "unclear: the response exceeds"),
        ("200 X\r\nLink: a,\r\n b", b"1", "200 b\"1\" ({\"link\": \"a, b\"}"),
        ("200 X\r\nContent-Encoding: br", b"1", "200"),
        ("100 X", EMPTY.as_bytes(), "200"),
        ("101 X\r\nUpgrade: other", b"1", "101"),
        ("302 X\r\nLocation: /other", b"", "302"),
        ("nonsense", b"", "unclear"),
        (&with_headers(MOST_HEADERS), b"", "200"),
        (&with_headers(MOST_HEADERS + 1), b"", "unclear"),
    ];
    let (address, listener) = listen().await;
    for (head, body, expected) in cases {
        let (response, mut read) = ([b"HTTP/1.1 ", head.as_bytes(), b"\r\n\r\n", body].concat(), Vec::new());
        for http in clients(address) {
            let server = async { drop(serve(&listener, &response).await) };
            read.push(described(tokio::join!(http.ask(get(address, "/")), server).0));
        }
        assert!(read[0].starts_with(expected), "{head}: {}", read[0]);
        assert_eq!(read[0], read[1]);
    }
}

#[tokio::test]
async fn a_request_without_a_connection_is_unsent() {
    let bound = TcpSocket::new_v4().unwrap();
    bound.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = bound.local_addr().unwrap();
    for http in clients(address) {
        let result = described(http.ask(get(address, "/")).await);
        assert!(result.starts_with("unsent: Connection refused"), "{result}");
    }
}

#[tokio::test]
async fn a_request_that_got_an_invalid_redirect_was_sent() {
    for location in ["http://127.0.0.1:99999/", "http://127.0.0.256/", "http://:1/", "http://[/", "x://:1"] {
        let response = format!("HTTP/1.1 303 X\r\nLocation: {location}\r\nContent-Length: 0\r\n\r\n");
        let server = Mock::start(move |_, _| Some(response.clone().into())).await;
        for http in clients(server.address) {
            let result = http.ask(get(server.address, "/")).await;
            assert!(!matches!(result, Err(Unanswered::Unsent(_))), "{location}");
        }
    }
}

#[tokio::test]
async fn a_connection_that_the_server_has_closed_is_replaced() {
    let (address, listener) = listen().await;
    for http in clients(address) {
        for _ in 0..2 {
            let (result, mut stream) =
                tokio::join!(http.ask(get(address, "/")), serve(&listener, EMPTY.as_bytes()));
            assert!(result.is_ok());
            stream.shutdown().await.unwrap();
            assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
        }
    }
}

#[tokio::test]
async fn a_connection_that_is_still_sending_is_not_awaited() {
    let (address, listener) = listen().await;
    for http in clients(address) {
        let large = get(address, "/").map(|_| "x".repeat(32 << 20));
        let (first, _open) = tokio::join!(http.ask(large), serve(&listener, EMPTY.as_bytes()));
        let second = tokio::select! {
            biased;
            result = http.ask(get(address, "/")) => result,
            _ = async { (serve(&listener, EMPTY.as_bytes()).await, std::future::pending::<()>().await) } => unreachable!(),
        };
        assert!(first.is_ok() && second.is_ok());
    }
}

#[tokio::test]
async fn an_abandoned_request_closes_its_connection() {
    let (address, listener) = listen().await;
    for http in clients(address) {
        let mut stream = tokio::select! {
            biased;
            result = http.ask(get(address, "/")) => panic!("{}", described(result)),
            stream = serve(&listener, b"") => stream,
        };
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    }
}

#[test]
fn home_takes_only_requests_to_its_own_origin() {
    let home = Home::new(&"http://a:1".parse().unwrap()).unwrap();
    let urls = ["http://a:1/x?y", "http://a:12/", "http://a:1@b/", "https://a:1/", "http://b:1/"];
    let targets =
        urls.map(|url| home.target(&reqwest::Request::new(http::Method::GET, url.parse().unwrap())));
    assert_eq!(targets, [Some(http::Uri::from_static("/x?y")), None, None, None, None]);
}
