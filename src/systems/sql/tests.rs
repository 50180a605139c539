//! The SQL client against scripted servers. `tests/secure/sql.rs` has real ones.

use super::{
    Database, Dialect, Form, Isolation, Reads, Section, Setup,
    client::SqlClient,
    connection::{Argument, Cause, Connection, Driver, Error, Reply},
    statements::{self, Filling},
    table::{decoded, element, encoded},
};
use crate::{
    adapter::exchange::{self, Refusal},
    installed,
    scenario::TestFile,
    systems::support::{access::Access, mock::Mock},
};
use async_trait::async_trait;
use checkers::{Mop, Op, Value};
use parking_lot::Mutex;
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use workloads::{Client, Outcome};

pub(in crate::systems) fn messages(all: &[(u8, &str)]) -> Option<Vec<u8>> {
    let frame = |(kind, body): &(u8, &str)| {
        [&[*kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
    };
    Some(all.iter().flat_map(frame).collect())
}

fn setup(dialect: Dialect, section: &str) -> Setup {
    Setup {
        dialect,
        section: serde_yaml::from_str(section).unwrap(),
        isolation: Isolation::Serializable,
        reads: Reads::Primary,
        forbids_phantoms: true,
        ports: vec![Some("main".to_owned())],
        has_init: false,
        extra: super::Extra::None,
        seed: 1,
        op_timeout: Duration::from_secs(1),
    }
}

pub(in crate::systems) fn database(dialect: Dialect, section: &str, access: Arc<Access>) -> Arc<Database> {
    Arc::new(Database::new(setup(dialect, section), access, "run"))
}

/// Has no rows, and fails the statements that begin with a text.
struct Scripted(Option<(&'static str, Cause)>, Arc<Mutex<Vec<String>>>);

#[async_trait]
impl Driver for Scripted {
    async fn send(&mut self, statement: &str, _: Option<&[Argument]>) -> Result<Reply, Error> {
        self.1.lock().push(statement.to_owned());
        match self.0.filter(|(start, _)| statement.starts_with(start)) {
            Some((_, cause)) => Err(Error { cause, code: "9007".to_owned(), message: "no".to_owned() }),
            None => Ok(Reply::default()),
        }
    }
}

/// The outcome of an operation, the kind of its refusal, and its statements.
async fn invoke(
    database: &Arc<Database>,
    failing: Option<(&'static str, Cause)>,
    op: &Op,
) -> (Outcome, Option<Refusal>, Vec<String>) {
    let sent = Arc::new(Mutex::default());
    let connection =
        Connection { address: "n1".to_owned(), driver: Box::new(Scripted(failing, Arc::clone(&sent))) };
    let mut client = SqlClient::new(database.clone(), "n1".to_owned(), "append", connection, None);
    let (outcome, exchange) = exchange::capture(client.invoke(op)).await;
    let sent: Vec<String> = sent.lock().clone();
    assert_eq!(exchange.statements.len(), sent.len());
    (outcome, exchange.refusal, sent)
}

fn transaction(value: i64) -> Op {
    Op::Txn { mops: [Mop::Read { key: 1.into() }, Mop::Append { key: 2.into(), value: value.into() }].into() }
}

#[tokio::test]
async fn an_error_is_a_failure_before_the_commit_and_at_it_only_if_it_is_a_conflict() {
    use {Cause::*, Refusal::Conflict as Lost};
    let gone = Some(Refusal::Disconnected);
    for (section, start, cause, expected, refusal, last) in [
        ("{}", "INSERT", Conflict, "Fail", Some(Lost), "ROLLBACK"),
        ("{}", "INSERT", LockTimeout, "Fail", Some(Lost), "ROLLBACK"),
        ("{}", "INSERT", Other, "Fail", None, "ROLLBACK"),
        ("{}", "INSERT", Disconnected, "Fail", gone, "INSERT"),
        ("{}", "INSERT", ReadOnly, "Fail", gone, "INSERT"),
        ("{}", "COMMIT", Conflict, "Fail", Some(Lost), "ROLLBACK"),
        ("{}", "COMMIT", LockTimeout, "Info", None, "COMMIT"),
        ("{}", "COMMIT", Disconnected, "Info", None, "COMMIT"),
        ("{}", "COMMIT", Other, "Info", None, "COMMIT"),
        ("{conflicts: [9007]}", "COMMIT", Other, "Fail", Some(Lost), "ROLLBACK"),
    ] {
        let mut setup = setup(Dialect::Mysql, section);
        setup.section.use_forms(&[]);
        let database = Arc::new(Database::new(setup, Arc::default(), "run"));
        let (outcome, told, sent) = invoke(&database, Some((start, cause)), &transaction(1)).await;
        let case = format!("{start} {cause:?}: {outcome:?} {sent:?}");
        assert!(format!("{outcome:?}").starts_with(expected) && told == refusal, "{case}");
        assert!(sent.last().unwrap().starts_with(last), "{case}");
        assert_eq!(sent.iter().any(|it| it == "COMMIT"), start == "COMMIT", "{case}");
        assert_eq!(BTreeSet::from_iter(&sent).len(), sent.len(), "{case}");
    }
}

#[tokio::test]
async fn the_seed_draws_each_form_that_is_in_use_and_no_other() {
    let marks = [
        (Form::Upsert, "ON CONFLICT"),
        (Form::UpdateInsert, "SET v = v ||"),
        (Form::DeleteInsert, "FOR UPDATE"),
        (Form::PrimaryKey, "WHERE k"),
        (Form::SecondaryIndex, "WHERE sk"),
        (Form::Unprepared, "= 1"),
        (Form::Prepared, "$1"),
        (Form::Savepoint, "ROLLBACK TO"),
        (Form::RangeRead, "BETWEEN"),
    ];
    for (excluded, _) in marks {
        let section = format!("{{exclude: [pause, {}]}}", excluded.name());
        let database = database(Dialect::Postgres, &section, Arc::default());
        let mut all = Vec::new();
        for value in 0..60 {
            let sent = invoke(&database, None, &transaction(value)).await.2;
            assert_eq!(sent, invoke(&database, None, &transaction(value)).await.2);
            all.extend(sent);
        }
        for (form, mark) in marks {
            let has_it = |it: &String| it.contains(mark) && !it.contains("lock_timeout");
            assert_eq!(all.iter().any(has_it), form != excluded, "{form:?} without {excluded:?}");
        }
    }
}

#[tokio::test]
async fn a_range_shows_a_key_to_be_absent_only_where_phantoms_are_forbidden() {
    for forbids_phantoms in [true, false] {
        let setup = Setup { forbids_phantoms, ..setup(Dialect::Mysql, "{forms: [range-read]}") };
        let database = Arc::new(Database::new(setup, Arc::default(), "run"));
        let mut with_range = Vec::new();
        for value in 0..30 {
            let sent = invoke(&database, None, &transaction(value)).await.2;
            with_range.extend(sent[1].contains("BETWEEN").then(|| sent[2].starts_with("SELECT")));
        }
        assert!(
            !with_range.is_empty() && with_range.iter().all(|reads_again| *reads_again != forbids_phantoms)
        );
    }
}

#[tokio::test]
async fn a_statement_that_the_server_never_takes_is_a_mistake_in_the_test() {
    let database = database(Dialect::Mysql, "{forms: [savepoint]}", Arc::default());
    for value in 0..30 {
        invoke(&database, Some(("SAVEPOINT", Cause::Invalid)), &transaction(value)).await;
    }
    assert!(database.mistake().unwrap().ends_with("or exclude the form `savepoint`"));
}

#[tokio::test]
async fn nothing_that_a_proxy_takes_for_a_write_precedes_the_first_reads() {
    let sent =
        invoke(&database(Dialect::Postgres, "{forms: []}", Arc::default()), None, &transaction(1)).await.2;
    let verbs = Vec::from_iter(sent.iter().filter_map(|it| it.split(' ').next()));
    assert_eq!(verbs, ["BEGIN", "SELECT", "SET", "INSERT", "COMMIT"]);
}

#[test]
fn values_stay_values() {
    let value = Argument::Text(r"it's {{ key }} \'".to_owned());
    let render = |dialect, value: &Argument| {
        statements::render(dialect, "f({{value}})", &[("value", Filling::Value(value))])
    };
    assert_eq!(render(Dialect::Postgres, &value).literal, r"f(E'it''s {{ key }} \\''')");
    assert_eq!(render(Dialect::Mysql, &Argument::Text(r"\'".to_owned())).literal, "f(_utf8mb4 X'5c27')");
    assert_eq!(render(Dialect::Mysql, &Argument::Text("'".to_owned())).literal, "f('''')");
    let prepared = render(Dialect::Postgres, &value);
    assert_eq!((&*prepared.prepared, prepared.arguments), ("f($1)", vec![value]));
    for value in [Value::from("a,"), Value::from(5), Value::from(vec![5.into()])] {
        assert_eq!(decoded(Some(&encoded(&value))), Some(value.clone()));
        assert_eq!(decoded(Some(&element(&value).repeat(2))), Some(Value::from(vec![value.clone(), value])));
    }
}

#[test]
fn a_section_that_cannot_be_honoured_is_refused() {
    for (section, why) in [
        ("{exclude: [prepared, unprepared]}", "must leave one of unprepared, prepared"),
        ("{forms: [pause], exclude: [pause]}", "both in"),
        ("{forms: [upsert], pause: 1ms}", "would have no effect"),
        ("{engine: 'heap; DROP TABLE users'}", "must be a name"),
        ("{engine: heap, statements: {create: 'CREATE TABLE {{ table }} ()'}}", "would have no effect"),
        ("{conflicts: [1213]}", "must be an SQLSTATE"),
        ("{statements: {drop: DROP TABLE users}}", "must use {{ table }}"),
        (
            "{statements: {read: \"SELECT v FROM {{ table }} WHERE k = '{{ key }}'\"}}",
            "must not be in quotes",
        ),
        ("{statements: {commit: 'COMMIT {{ key }}'}}", "no placeholder `key`"),
        ("{statements: {begin: []}}", "needs a statement"),
    ] {
        let mistake = serde_yaml::from_str::<Section>(section).unwrap().mistake(Dialect::Postgres);
        assert!(mistake.as_ref().is_some_and(|it| it.contains(why)), "{section}: {mistake:?}");
    }
}

#[test]
fn a_system_may_have_the_name_of_a_built_in_database() {
    for (system, is_built_in, claim) in [
        ("{name: mysql, client: [cat], start: [cat], settings: {own: 1}}", false, None),
        (
            "{name: mysql, sql: {dialect: mysql}, start: [cat], settings: {isolation: READ-COMMITTED}}",
            false,
            Some("read-committed"),
        ),
        (
            "{name: postgres, sql: {dialect: postgres}, roles: {db: {start: [cat]}}}",
            false,
            Some("serializable"),
        ),
        (
            "{name: postgres, sql: {dialect: postgres, exclude: [pause]}}",
            true,
            Some("strong-session-serializable"),
        ),
        ("{name: postgres, settings: {reads: replicas}}", true, Some("snapshot-isolation")),
        ("{name: mysql, settings: {isolation: repeatable read}}", true, Some("consistent-view")),
    ] {
        let test = installed::parse("t", &format!("system: {system}")).unwrap();
        assert_eq!(
            (test.has_built_in_system(), test.system.claims().as_deref()),
            (is_built_in, claim),
            "{system}"
        );
        let stored = serde_yaml::to_string(&test).unwrap();
        assert_eq!(stored.contains("before:"), is_built_in, "{stored}");
        assert_eq!(serde_yaml::to_string(&installed::parse("t", &stored).unwrap()).unwrap(), stored);
    }
}

#[test]
fn transactions_are_the_default_workload_but_never_replace_a_named_one() {
    let system = || {
        TestFile::parse_with("system: {name: db, sql: {dialect: mysql}, start: [cat]}", installed::built_in())
            .unwrap()
    };
    let mut flagged = system();
    flagged.set_workload("register");
    let named = TestFile::load("register", installed::built_in()).unwrap().against(system()).unwrap();
    let workloads = [system(), flagged, named].map(|file| file.finish().unwrap().workload.name);
    assert_eq!(workloads, ["append", "register", "register"]);
}

#[test]
fn the_start_command_of_a_release_is_still_the_built_in_one() {
    let current = installed::parse("t", "system: postgres").unwrap();
    let mut stored = serde_json::to_value(&current).unwrap();
    let (earlier, now) = crate::systems::postgres::EARLIER_START;
    let script = &mut stored["system"]["start"][2];
    assert!(script.as_str().unwrap().contains(now));
    *script = script.as_str().unwrap().replace(now, earlier).into();
    let file = format!("system: {{name: postgres, start: {}}}", stored["system"]["start"]);
    assert!(installed::parse("t", &file).unwrap().system == current.system);
}

#[tokio::test]
async fn a_rejected_login_says_why() {
    for (message, expected, permanent) in [
        ((b'R', "\0\0\0\x0aSCRAM-SHA-256\0\0"), "requires a password", true),
        ((b'E', "SFATAL\0C28000\0Mno such role\0\0"), "28000 no such role", true),
        ((b'E', "SFATAL\0C57P03\0Mupstream: TLS negotiation failed\0\0"), "TLS negotiation failed", false),
        ((b'E', "SFATAL\0C57P03\0Mstarting up\0\0"), "57P03 starting up", false),
    ] {
        let server = Mock::start(move |_, _| messages(&[message])).await;
        let opened =
            Connection::open(Dialect::Postgres, &Access::default(), &server.address.to_string()).await;
        let why = opened.err().unwrap();
        assert!(why.message.contains(expected) && why.is_permanent() == permanent, "{why}");
    }
}

#[tokio::test]
async fn a_commit_is_sent_once_and_a_warning_leaves_it_unknown() {
    let (warning, done, ready) =
        ((b'N', "SWARNING\0C01000\0Mcanceling wait\0\0"), (b'C', "COMMIT\0"), (b'Z', "I"));
    for (response, expected) in [
        (messages(&[done, ready]), "Ok"),
        (messages(&[warning, done, ready]), "Info"),
        (messages(&[(b'E', "SERROR\0C40001\0Mconflict\0\0"), ready]), "Fail"),
        (messages(&[(b'E', "SERROR\0C40003\0Mambiguous\0\0"), ready]), "Info"),
        (None, "Info"),
    ] {
        let server = Mock::start(move |request, _| match request {
            // A warning at login says nothing about the first write.
            _ if !request.starts_with('Q') => messages(&[(b'R', "\0\0\0\0"), warning, ready]),
            _ if request.contains("COMMIT") => response.clone(),
            _ => messages(&[done, ready]),
        })
        .await;
        let (database, address) =
            (database(Dialect::Postgres, "{forms: []}", Arc::default()), server.address.to_string());
        let connection = database.open(&address).await.unwrap();
        let mut client = SqlClient::new(database, address, "register", connection, None);
        let outcome = client.invoke(&Op::Write { key: 1.into(), value: 1.into() }).await;
        assert!(format!("{outcome:?}").starts_with(expected), "{outcome:?}");
        assert_eq!((server.counts("INSERT"), server.counts("COMMIT")), (vec![1], vec![1]));
    }
}
