//! What a client may add about the operation in progress: the raw response, the node that gave it, and its SQL
//! statements. Reports show these for the operations of a counterexample.

use crate::time;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;

/// The most bytes kept of a response.
const LONGEST: usize = 400;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Exchange {
    pub(crate) response: Option<String>,
    /// The kind of its status, if it has one.
    pub(crate) status: Option<Status>,
    /// The name or address of the node that served the request.
    pub(crate) node: Option<String>,
    /// The expression for the result, if the response has none of its fields. Only during warm-up.
    pub(crate) lacking: Option<String>,
    /// Whether the response may only say that an earlier attempt has not finished.
    pub(crate) may_be_in_progress: bool,
    pub(crate) statements: Vec<Statement>,
    /// Why the operation failed, if that changes how its client goes on.
    pub(crate) refusal: Option<Refusal>,
    pub(crate) corruption: Option<Corruption>,
    /// Why a response that reported success gave no result.
    pub(crate) uninterpretable: Option<String>,
    /// Whether the response ended with its connection and named no length, so that it may be incomplete.
    /// A fault also excuses a line of plain text from a client program in this way.
    pub(crate) is_unframed: bool,
    /// Whether the response reports a timeout or a rate limit.
    pub(crate) reports_overload: bool,
}

/// What the status of an HTTP or gRPC response says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    Success,
    /// The server has refused this request, and would again. With the HTTP status or the gRPC code.
    Rejection(u16),
    /// The server has failed at this request, and does not say that it is unavailable.
    InternalError,
    /// Anything else, such as an overload or a redirect.
    Other,
}

/// Damaged data that an operation has met, and that nothing in the test explains.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Corruption {
    pub(crate) anomaly: &'static str,
    pub(crate) error: String,
}

impl Corruption {
    pub(crate) const REPORTED: &str = "reported-corruption";
    pub(crate) const UNDECODABLE: &str = "undecodable-value";
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// The system works as designed: the operation has lost against another, or its precondition does not hold.
    Conflict,
    /// The client needs a new connection.
    Disconnected,
    /// The test takes this [`Status::Rejection`] for a failure without effect.
    Rejected,
}

/// One round trip of a transaction.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Statement {
    /// With its values as literals.
    pub(crate) sql: String,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) prepared: bool,
    /// When it was sent and answered. Once it is stored, on the run's clock.
    pub(crate) call: u64,
    pub(crate) ret: Option<u64>,
    /// Its rows or its error.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) result: String,
}

tokio::task_local! {
    static CURRENT: RefCell<Exchange>;
}

/// Runs one operation, and returns what its client has noted.
pub(crate) async fn capture<T>(operation: impl Future<Output = T>) -> (T, Exchange) {
    CURRENT.scope(RefCell::default(), async { (operation.await, CURRENT.with(RefCell::take)) }).await
}

/// Notes the response, which must be free of secrets. A later one replaces it.
pub(crate) fn response(text: impl FnOnce() -> String) {
    let bounded = |text: String| if text.len() > LONGEST { cut(&text) } else { text };
    let _ = CURRENT.try_with(|current| current.borrow_mut().response = Some(bounded(text())));
}

/// Notes [`Exchange::status`].
pub(crate) fn status(status: Status) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().status = Some(status));
}

/// Notes where the request went, if that need not be the client's own node.
pub(crate) fn served_by(node: &str) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().node = Some(cut(node)));
}

/// Notes [`Exchange::lacking`].
pub(crate) fn lacks(expression: Option<&str>) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().lacking = expression.map(str::to_owned));
}

/// Notes [`Exchange::may_be_in_progress`].
pub(crate) fn may_be_in_progress(may_be: bool) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().may_be_in_progress = may_be);
}

/// Notes a statement that is about to be sent.
pub(crate) fn statement(sql: &str, prepared: bool) {
    let statement =
        Statement { sql: cut(sql), prepared, call: time::now(), ret: None, result: String::new() };
    let _ = CURRENT.try_with(|current| current.borrow_mut().statements.push(statement));
}

/// Notes the response to the last [`statement`].
pub(crate) fn statement_result(result: &str) {
    let _ = CURRENT.try_with(|current| {
        if let Some(last) = current.borrow_mut().statements.last_mut() {
            (last.ret, last.result) = (Some(time::now()), cut(result));
        }
    });
}

/// Notes [`Exchange::refusal`].
pub(crate) fn refused(kind: Refusal) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().refusal = Some(kind));
}

/// Notes [`Exchange::corruption`].
pub(crate) fn met(corruption: Corruption) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().corruption = Some(corruption));
}

/// Notes [`Exchange::uninterpretable`], and returns the reason.
pub(crate) fn uninterpretable(why: String) -> String {
    let _ = CURRENT.try_with(|current| current.borrow_mut().uninterpretable = Some(cut(&why)));
    why
}

/// Notes [`Exchange::is_unframed`] and [`Exchange::reports_overload`].
pub(crate) fn describe(is_unframed: bool, reports_overload: bool) {
    let _ = CURRENT.try_with(|current| {
        let mut current = current.borrow_mut();
        // It stays that of an uninterpretable response, whatever a retry gets.
        if current.uninterpretable.is_none() {
            current.is_unframed = is_unframed;
        }
        current.reports_overload = reports_overload;
    });
}

/// Notes what an inner [`capture`] has returned.
pub(crate) fn restore(exchange: Exchange) {
    let _ = CURRENT.try_with(|current| current.replace(exchange));
}

/// A text of bounded length.
pub(crate) fn cut(text: &str) -> String {
    match text.len() {
        ..=LONGEST => text.to_owned(),
        all => format!("{}… ({all} bytes)", &text[..text.floor_char_boundary(LONGEST)]),
    }
}
