//! Marks the requests whose responses may have the records of other keys, so that those are neither shown nor stored.

use super::{Declared, request::Request};

/// What is shown in place of such a response.
pub(super) const WITHHELD: &str = "(not shown: the response may have other keys, and so your records)";

impl Declared {
    pub(super) fn mark_withheld(&mut self) {
        let all = self.requests.values().flat_map(|steps| &steps.all);
        let gets = all.filter(|it| it.line().is_some_and(|(method, _)| method == "GET"));
        let collections = Vec::from_iter(gets.filter_map(fixed_path).map(str::to_owned));
        for request in self.requests.values_mut().flat_map(|steps| &mut steps.all) {
            // A write to a collection may respond with all of it.
            let is_unread = request.result().is_none() && request.keep.is_empty();
            let is_of_collection =
                fixed_path(request).is_some_and(|path| collections.iter().any(|it| it == path));
            request.is_withheld = request.selects_by_key() || is_unread && is_of_collection;
        }
    }
}

/// The path without its query, if it is the same for all keys.
fn fixed_path(request: &Request) -> Option<&str> {
    let path = request.line()?.1.written.source().split('?').next()?;
    (!super::template::is_template(path)).then_some(path)
}
