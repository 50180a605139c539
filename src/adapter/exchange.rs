//! What a client may add about the operation in progress: the raw response, and the node that gave it.
//! Reports show these for the operations of a counterexample.

use std::cell::RefCell;

/// The most bytes kept of a response.
const LONGEST: usize = 400;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Exchange {
    pub(crate) response: Option<String>,
    /// The name or address of the node that served the request.
    pub(crate) node: Option<String>,
    /// The expression for the result, if the response has none of its fields. Only during warm-up.
    pub(crate) lacking: Option<String>,
    /// Whether the response may only say that an earlier attempt has not finished.
    pub(crate) may_be_in_progress: bool,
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
    let _ = CURRENT.try_with(|current| current.borrow_mut().response = Some(bounded(text())));
}

/// Notes where the request went, if that need not be the client's own node.
pub(crate) fn served_by(node: &str) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().node = Some(bounded(node.to_owned())));
}

/// Notes [`Exchange::lacking`].
pub(crate) fn lacks(expression: Option<&str>) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().lacking = expression.map(str::to_owned));
}

/// Notes [`Exchange::may_be_in_progress`].
pub(crate) fn may_be_in_progress(may_be: bool) {
    let _ = CURRENT.try_with(|current| current.borrow_mut().may_be_in_progress = may_be);
}

/// Notes what an inner [`capture`] has returned.
pub(crate) fn restore(exchange: Exchange) {
    let _ = CURRENT.try_with(|current| current.replace(exchange));
}

fn bounded(text: String) -> String {
    match text.len() {
        ..=LONGEST => text,
        all => format!("{}… ({all} bytes)", &text[..text.floor_char_boundary(LONGEST)]),
    }
}
