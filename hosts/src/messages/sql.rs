//! Names SQL statements by their verb and table, and a commit also by what it commits. Pure.

use super::words;
use nemesis::Request;

const WRITES: [&str; 7] = ["INSERT", "REPLACE", "UPDATE", "DELETE", "MERGE", "CALL", "NOTIFY"];
const OTHERS: [&str; 21] = [
    "SELECT",
    "WITH",
    "BEGIN",
    "START",
    "COMMIT",
    "END",
    "ROLLBACK",
    "SAVEPOINT",
    "RELEASE",
    "SET",
    "SHOW",
    "LOCK",
    "LISTEN",
    "PREPARE",
    "EXECUTE",
    "DEALLOCATE",
    "DISCARD",
    "CREATE",
    "DROP",
    "COPY",
    "XA",
];

/// What a statement does to a transaction.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Effect {
    Begins,
    Reads,
    Writes,
    Commits,
    Aborts,
}

/// A statement of SQL, or a command of another protocol with transactions.
#[derive(Clone, Debug)]
pub(super) struct Statement {
    pub(super) name: String,
    pub(super) effect: Effect,
}

/// The state of one connection.
#[derive(Default)]
pub(super) struct Transaction {
    is_open: bool,
    /// Its last write, or else its last statement.
    last: Option<Statement>,
}

impl Transaction {
    /// A request for each of these statements.
    pub(super) fn execute(&mut self, statements: &[Statement]) -> Vec<Request> {
        statements.iter().map(|statement| self.follow(statement)).collect()
    }

    fn follow(&mut self, statement: &Statement) -> Request {
        let is_write = |statement: &Statement| statement.effect == Effect::Writes;
        let mut request = Request::new(&statement.name, is_write(statement) && !self.is_open);
        match statement.effect {
            Effect::Begins | Effect::Aborts => {
                *self = Transaction { is_open: statement.effect == Effect::Begins, last: None };
            }
            Effect::Commits => {
                let last = std::mem::take(self).last;
                (request.writes, request.after) =
                    (last.as_ref().is_some_and(is_write), last.map(|it| it.name));
            }
            Effect::Reads if self.last.as_ref().is_some_and(is_write) => {}
            Effect::Reads | Effect::Writes => self.last = Some(statement.clone()),
        }
        request
    }
}

/// The statements of a text. `has_escapes` says whether a backslash escapes a quote.
pub(super) fn statements(text: &[u8], has_escapes: bool) -> Vec<Statement> {
    let tokens = tokens(text, has_escapes);
    tokens.split(|token| token == ";").filter_map(|tokens| statement(tokens, text)).collect()
}

fn statement(tokens: &[String], text: &[u8]) -> Option<Statement> {
    let is = |at: usize, word: &str| tokens.get(at).is_some_and(|token| token.eq_ignore_ascii_case(word));
    let find = |word: &str, from: usize| (from..tokens.len()).find(|at| is(*at, word));
    let verb_at = |at: usize| WRITES.into_iter().chain(OTHERS).find(|verb| is(at, verb));
    tokens.first()?;
    // A common table expression is named by the write in it, which `FOR UPDATE` is not.
    let inner = |at: &usize| {
        !is(at - 1, "FOR")
            && !is(at - 1, "KEY")
            && ["INSERT", "UPDATE", "DELETE"].iter().any(|verb| is(*at, verb))
    };
    let start = if is(0, "WITH") { (1..tokens.len()).find(inner).unwrap_or(0) } else { 0 };
    let verb = verb_at(start).unwrap_or("SQL");
    let table = |at: usize| {
        let token = tokens.get(at + usize::from(is(at, "ONLY")))?;
        verb_at(at).is_none().then(|| words::identifier(token.as_bytes()))
    };
    let behind = |word: &str| Some(format!("{verb} {word} {}", table(find(word, start)? + 1)?));
    // A queue that lives in stored functions sends nothing but `SELECT function(…)`.
    let function = || {
        memchr::memmem::find(text, format!("{}(", tokens.get(1)?).as_bytes())?;
        Some(format!("{verb} {}", table(1)?))
    };
    let name = match verb {
        "INSERT" | "REPLACE" | "MERGE" => behind("INTO"),
        "SELECT" => behind("FROM").or_else(function),
        "WITH" | "DELETE" => behind("FROM"),
        "UPDATE" | "CALL" => table(start + 1).map(|table| format!("{verb} {table}")),
        "START" => Some("BEGIN".to_owned()),
        "END" => Some("COMMIT".to_owned()),
        _ => None,
    };
    let effect = match verb {
        "BEGIN" | "START" => Effect::Begins,
        "COMMIT" | "END" => Effect::Commits,
        "ROLLBACK" if find("TO", 1).is_none() => Effect::Aborts,
        _ if WRITES.contains(&verb) => Effect::Writes,
        _ => Effect::Reads,
    };
    Some(Statement { name: name.unwrap_or_else(|| verb.to_owned()), effect })
}

/// The words and semicolons of a text, without comments and literals. In MySQL, which `has_escapes`, double
/// quotes make a literal; elsewhere an identifier.
fn tokens(text: &[u8], has_escapes: bool) -> Vec<String> {
    let (mut tokens, mut word, mut rest) = (Vec::new(), Vec::new(), text);
    let behind = |text: &[u8], from: usize, end: &[u8]| {
        memchr::memmem::find(&text[from..], end).map_or(text.len(), |at| from + at + end.len())
    };
    while let Some(&byte) = rest.first() {
        let is_quote = byte == b'\'' || byte == b'"' && has_escapes;
        if byte.is_ascii_alphanumeric() || b"_.".contains(&byte) || !is_quote && b"\"`".contains(&byte) {
            word.extend(Some(byte).filter(|byte| !b"\"`".contains(byte)));
            rest = &rest[1..];
            continue;
        }
        let dollar_quote = (byte == b'$').then(|| &rest[..behind(rest, 1, b"$")]).filter(|tag| {
            tag.len() > 1
                && tag[1..tag.len() - 1].iter().all(|byte| byte.is_ascii_alphabetic() || *byte == b'_')
        });
        let length = match (rest, dollar_quote) {
            _ if is_quote => literal(rest, has_escapes || word.eq_ignore_ascii_case(b"E")),
            ([b'-', b'-', ..], _) => behind(rest, 2, b"\n"),
            ([b'/', b'*', ..], _) => behind(rest, 2, b"*/"),
            (_, Some(tag)) => behind(rest, tag.len(), tag),
            _ => 1,
        };
        tokens.extend(
            (!word.is_empty()).then(|| String::from_utf8_lossy(&std::mem::take(&mut word)).into_owned()),
        );
        tokens.extend((byte == b';').then(|| ";".to_owned()));
        rest = &rest[length..];
    }
    tokens.extend((!word.is_empty()).then(|| String::from_utf8_lossy(&word).into_owned()));
    tokens
}

/// The length of the literal with which a text begins.
fn literal(text: &[u8], has_escapes: bool) -> usize {
    let mut at = 1;
    while text.get(at).is_some_and(|byte| *byte != text[0]) {
        at += 1 + usize::from(has_escapes && text[at] == b'\\');
    }
    (at + 1).min(text.len())
}
