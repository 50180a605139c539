//! Logins and lasting variables, against scripted servers on loopback.

use super::*;
use crate::{
    adapter::{Adapter, Node, hooks::RunHooks},
    installed,
    systems::{declared::Declared, support::mock::Mock},
};
use serde_json::json;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

const SESSION: &str = "http: {cookies: true, headers: {Authorization: 'Bearer {{ t }}'}},
    session: {post: '/login?user={{ client }}', form: {password: 'a b&c'}, keep: {t: body.t}}";

fn response(status: u16, headers: &str, body: &str) -> Option<Vec<u8>> {
    Some(format!("HTTP/1.1 {status} X\r\n{headers}Content-Length: {}\r\n\r\n{body}", body.len()).into())
}

/// Login number N gives the token and the cookie N. A request for `/STATUS/LOCATION` under the first gets that
/// response, and under later ones 200. `/200` always does, and `/never` gets 401 with the request in it.
async fn server(later_logins: u16) -> Mock {
    let logins = Arc::new(AtomicU32::new(0));
    Mock::start(move |request, _| {
        let Some(line) = request.lines().next().filter(|line| line.ends_with("HTTP/1.1")) else {
            return Some(vec![]);
        };
        let path = line.split(' ').nth(1)?;
        if path.starts_with("/login") {
            let number = logins.fetch_add(1, SeqCst) + 1;
            let cookie = format!("Set-Cookie: sid=biscuit-{number}; Path=/\r\n");
            let status = if number == 1 { 200 } else { later_logins };
            return response(status, &cookie, &format!(r#"{{"t": "pebble-{number}-x"}}"#))
                .filter(|_| status > 0);
        }
        match path.get(1..4)?.parse() {
            Err(_) => response(401, "", request),
            Ok(status) if request.contains("pebble-1") => {
                response(status, &format!("Location: {}\r\n", &path[4..]), "7")
            }
            Ok(_) => response(200, "", "7"),
        }
    })
    .await
}

struct System(DeclaredAdapter, Node);

impl System {
    fn new(server: &Mock, keys: &str) -> System {
        let text = format!("system: {{name: x, at: ['{}'], {keys}}}", server.address);
        let spec = installed::file("test", &text).unwrap().scenario.system.get::<Declared>().unwrap().clone();
        let node = Node { ports: Default::default(), ..spec.sample(1) };
        System(DeclaredAdapter::new(spec, "run".to_owned(), None), node)
    }

    /// Sends an operation over a new connection of a client.
    async fn ask(&self, number: usize, op: Op) -> Outcome {
        let session = Session::first(std::slice::from_ref(&self.1), "own", Duration::from_secs(60));
        client_number::with(number, self.0.connect(&session)).await.unwrap().invoke(&op).await
    }
}

fn own(name: &str) -> Op {
    Op::Custom { f: name.into(), key: Some(1.into()), value: json!(7) }
}

fn kind(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Ok(..) => "ok",
        Outcome::Fail(_) => "fail",
        Outcome::Info(_) => "info",
    }
}

fn count(server: &Mock, text: &str) -> usize {
    server.counts(text).iter().sum()
}

#[tokio::test]
async fn a_refused_operation_is_sent_again_only_if_it_changed_nothing() {
    for (pay, later_logins, expected, puts) in [
        ("{put: /401}", 200, "ok", 2),
        ("{put: /401, fail: status == 401}", 200, "ok", 2),
        ("[{get: /200}, {put: /401}]", 200, "ok", 2),
        ("[{put: /200}, {put: /401}]", 200, "info", 2),
        ("{put: /401}", 500, "fail", 1),
        ("{put: /401}", 0, "fail", 1),
        ("{put: /never}", 200, "fail", 2),
        ("{put: /403}", 200, "info", 1),
        ("{put: /403}, logged-out: status == 403", 200, "ok", 2),
        ("{put: /302/login, ok: status == 302}", 200, "info", 1),
        ("{put: '/307/login?next=/307/login'}", 200, "ok", 2),
        ("{put: '/302/login?next=/302/login'}", 200, "info", 1),
        ("{put: '/302/login?next=/302/login'}, logged-out: status == 302", 200, "ok", 2),
        ("{put: /302/login, fail: status == 302}", 200, "ok", 2),
        ("{put: /302/users/sign_in, ok: status == 302}", 200, "info", 1),
        ("{put: /307/200, ok: status == 307}", 200, "ok", 1),
        ("{put: /307/200, ok: status==307}", 200, "ok", 1),
        ("{put: /302/cart, ok: status == 302}", 200, "ok", 1),
        ("{get: /302/login/, value: body}", 200, "ok", 0),
    ] {
        let server = server(later_logins).await;
        let outcome = System::new(&server, &format!("{SESSION}, pay: {pay}")).ask(0, own("pay")).await;
        assert_eq!((kind(&outcome), count(&server, "PUT ")), (expected, puts), "{pay}: {outcome:?}");
        assert!(
            ["pebble", "biscuit"].iter().all(|secret| !format!("{outcome:?}").contains(secret)),
            "{outcome:?}"
        );
    }
}

/// Responds to a PUT with `written`. `/` has the login form only without a cookie, and `/enter` always.
async fn site(written: Option<Vec<u8>>) -> Mock {
    const FORM: &str = "<form action=/check><input name=name><input type=password name=pw></form>";
    Mock::start(move |request, _| match request.split(' ').take(2).collect::<Vec<_>>()[..] {
        ["PUT", _] | ["GET", "/add"] => written.clone(),
        ["POST", "/check"] => response(303, "Location: /hop?code=ticket-00112233\r\n", ""),
        ["GET", "/hop?code=ticket-00112233"] => {
            response(302, "Location: /list/\r\nSet-Cookie: sid=1\r\n", "")
        }
        ["GET", "/" | "/?from=/pay" | "/check?page=1" | "/list/" | "/done?from=/pay"]
            if request.contains("sid=1") =>
        {
            response(200, "", "<p>Welcome")
        }
        ["GET", _] => response(200, "", FORM),
        _ => Some(vec![]),
    })
    .await
}

const SITE: &str = "http: {cookies: true},
    session: [{get: /}, {get: /enter}, {post: /check, form: {name: a, pw: b, password: c}}, {get: /list/}]";

#[tokio::test]
async fn a_write_is_neither_repeated_nor_acknowledged_on_a_guess() {
    let redirect = |to: &str| response(303, &format!("Location: {to}\r\n"), "");
    let page = |form: &str| response(200, "", &format!("<p>Saved</p>{form}"));
    let login = "<form action='/check?next=/pay'><input type=password name=pw></form>";
    for (written, ok, expected) in [
        (redirect("/list/?updated=pay"), "status == 303", "ok"),
        (redirect("/list/?error="), "status == 303", "ok"),
        (redirect("/list/?from=/pay"), "status == 303", "ok"),
        (redirect("/?from=/pay"), "status == 303", "ok"),
        (redirect("/check?page=1"), "status == 303", "ok"),
        (redirect("/check?do=enter"), "status == 303", "info"),
        (redirect("/done?from=/pay"), "status == 303", "ok"),
        (redirect("/welcome?next=/pay"), "status == 303", "info"),
        (redirect("/enter"), "status == 303", "info"),
        (redirect("/check?next=/pay"), "status == 303", "info"),
        (redirect("https://id.example/oauth/authorize"), "status == 303", "info"),
        (page(login), "status == 200", "info"),
        (page(login), "'error' not in body", "info"),
        (page(login), "'Saved' in body", "ok"),
        (page("<form><input type=password name=pw></form>"), "status == 200", "info"),
        (page("<form action=/x><input name=email><input type=password name=p>"), "status == 200", "info"),
        (page("<form action=/close-account><input type=password name=pw></form>"), "status == 200", "ok"),
        (page("<input type=password name=pw><input type=password name=again>"), "status == 200", "ok"),
        (page("<form action=/check><input type=password name=current></form>"), "status == 200", "ok"),
        (page("<input type=password name=pin>"), "status == 200", "ok"),
    ] {
        let case = format!("{} with {ok}", String::from_utf8_lossy(written.as_ref().unwrap()));
        let server = site(written).await;
        let system = System::new(&server, &format!("{SITE}, pay: {{put: /pay, ok: \"{ok}\"}}"));
        let outcome = system.ask(0, own("pay")).await;
        assert_eq!((kind(&outcome), count(&server, "PUT ")), (expected, 1), "{case}: {outcome:?}");
        assert_eq!(
            system.0.warnings().iter().any(|it| it.message.contains("logged-out")),
            expected == "info",
            "{case}"
        );
    }
}

#[tokio::test]
async fn a_get_that_writes_is_not_sent_again_after_a_redirect() {
    for (to, request) in [("/enter", "add: {get: /add}"), ("/list/", "add: {get: /add, safe: false}")] {
        let server = site(response(302, &format!("Location: {to}\r\n"), "")).await;
        let add = Op::Add { key: 1.into(), value: 1.into() };
        let outcome = System::new(&server, &format!("{SITE}, {request}")).ask(0, add).await;
        let counts = ["GET /add", "GET /list/"].map(|text| count(&server, text));
        assert_eq!((kind(&outcome), counts), ("info", [1, 1]), "{to}: {outcome:?}");
    }
}

#[tokio::test]
async fn a_response_may_set_many_cookies() {
    let cookies: String = (0..150).map(|number| format!("Set-Cookie: c{number}=1\r\n")).collect();
    let server = site(response(200, &cookies, "")).await;
    let system = System::new(&server, &format!("{SITE}, pay: {{put: /pay}}"));
    for _ in 0..2 {
        assert_eq!(kind(&system.ask(0, own("pay")).await), "ok");
    }
    assert_eq!(count(&server, "c149=1"), 1);
}

#[tokio::test]
async fn each_client_logs_in_once_and_has_its_own_jar() {
    let server = server(200).await;
    let system = System::new(
        &server,
        &format!("{SESSION}, pay: {{put: /200, headers: {{X-Sid: '{{{{ cookies.sid }}}}'}}}}"),
    );
    for number in [0, 1, 0, 1, 0] {
        assert_eq!(kind(&system.ask(number, own("pay")).await), "ok");
    }
    let texts =
        ["user=0", "user=1", "password=a%20b%26c", "Bearer", "cookie: sid=biscuit-1", "x-sid: biscuit-2"];
    assert_eq!(texts.map(|text| count(&server, text)), [1, 1, 2, 5, 3, 2]);
    assert_eq!(system.0.mistake().await, None);
}

#[tokio::test]
async fn a_client_that_is_never_accepted_is_a_mistake_of_the_test() {
    let (useless, rejecting) = (server(200).await, server(401).await);
    let system = System::new(&useless, &format!("{SESSION}, pay: {{put: /never}}"));
    system.ask(0, own("pay")).await;
    assert!(system.0.mistake().await.unwrap().contains("refused right after"));
    let system = System::new(&rejecting, &format!("{SESSION}, pay: {{put: /200}}"));
    system.ask(0, own("pay")).await;
    let session = Session::first(std::slice::from_ref(&system.1), "own", Duration::from_secs(60));
    assert!(client_number::with(1, system.0.connect(&session)).await.is_err());
    assert!(system.0.mistake().await.unwrap().contains("client 1: POST /login"));
}

#[tokio::test]
async fn a_variable_lasts_for_its_client_only_if_another_operation_needs_it() {
    let server = server(200).await;
    let keys = "create: {post: /200, keep: {doc: body}}, drop: {delete: '/200/{{ doc }}'},
        edit: [{if: value == 8, get: /200, keep: {doc: body}}, {patch: '/200/{{ doc|default(0) }}'}]";
    let system = System::new(&server, keys);
    for (number, name, expected) in
        [(0, "drop", "fail"), (0, "create", "ok"), (1, "drop", "fail"), (0, "drop", "ok"), (0, "edit", "ok")]
    {
        assert_eq!(kind(&system.ask(number, own(name)).await), expected, "{name}");
    }
    assert_eq!(["DELETE", "DELETE /200/7", "PATCH /200/0"].map(|text| count(&server, text)), [1, 1, 1]);
}

#[tokio::test]
async fn a_lock_keeps_its_owner_and_its_token_by_key() {
    let server = Mock::start(|request, _| match request.split(' ').nth(1)?.strip_prefix("/lease/") {
        Some("3") => response(423, "", ""),
        Some(key) => response(200, "", &format!(r#"{{"owner": "o{key}", "token": {key}0}}"#)),
        None => response(409, "", ""),
    })
    .await;
    let keys = "acquire: {post: '/lease/{{ key }}', keep: {owner: body.owner}, value: body.token},
        use: {post: '/cell/{{ token }}'}, release: {delete: '/free/{{ owner }}/{{ token }}'}";
    let (system, owner) = (System::new(&server, keys), || checkers::Value::Nil);
    for (key, token) in [(1, 10.into()), (2, 20.into()), (3, false.into())] {
        assert_eq!(
            system.ask(0, Op::Acquire { key: key.into(), owner: owner() }).await,
            Outcome::ok(Ret::Value(token))
        );
    }
    for op in [own("use"), Op::Release { key: 1.into(), owner: owner() }] {
        assert_eq!(kind(&system.ask(0, op).await), "fail");
    }
    assert_eq!(["/cell/7 ", "/free/o1/10 "].map(|text| count(&server, text)), [1, 1]);
}

#[tokio::test]
async fn settled_needs_every_probe_and_a_successful_response() {
    for (probes, expected) in [
        ("{get: /401, ok: body == 7}", None),
        ("[{get: /200, ok: body == 7}, {run: [echo, 0], ok: body == 0}]", None),
        ("[{get: /200}, {run: [echo, 3], ok: body == 0}]", Some("echo 3 (`body == 0`)")),
        ("{get: /200, ok: body == 0}", Some("GET /200 at n1 (`body == 0`): 200 7")),
        ("{get: /500, ok: not body.pending}", Some("500 7")),
        ("{run: ['false'], ok: not body}", Some("exit code 1")),
    ] {
        let server = server(200).await;
        let system = System::new(&server, &format!("{SESSION}, pay: {{put: /}}, settled: {probes}"));
        let why = system.0.settled(std::slice::from_ref(&system.1)).await.unwrap().err();
        assert_eq!(why.is_some(), expected.is_some(), "{probes}: {why:?}");
        assert!(why.as_ref().zip(expected).is_none_or(|(why, expected)| why.contains(expected)), "{why:?}");
    }
}

#[test]
fn operations_may_still_be_named_session_and_settled() {
    let text = "{workload: {initial: 0, operations: {session: {next: state + 1}, settled: {returns: state}}}, system: {name: x,
        start: [cat], session: {post: '/{{ key }}'}, settled: {get: '/{{ key }}', value: body}}}";
    let test = installed::parse("test", text).unwrap();
    assert_eq!(test.system.get::<Declared>().unwrap().speaks(), ["session", "settled"]);
}
