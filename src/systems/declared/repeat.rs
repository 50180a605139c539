//! The key `repeat` of a request, which polls a task or follows the pages of a list.

use super::{
    Request,
    pages::{self, Page},
    question::{Purpose, Question, Unclear},
    response::Response,
    template::{Expression, known},
};
use crate::{
    adapter::hooks::{PartialRead, PartialReads},
    scenario::Test,
    time,
};
use checkers::Op;
use minijinja::{Value, context, value::merge_maps};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

/// The variables that `repeat` adds.
pub(super) const NEXT: &str = "next";
pub(super) const ITEMS: &str = "items";
/// The most pages of one list. The operation's timeout applies as well.
const MOST_PAGES: usize = 1_000;
/// How often a list is read in search of two equal results.
const MOST_PASSES: usize = 6;
/// The pause between two polls doubles from the first to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(5), Duration::from_millis(100)];

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "`{until: EXPRESSION}` or `{next: EXPRESSION}`")]
pub(super) struct Repeat {
    /// Whether the task has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) until: Option<Expression>,
    /// The URL or the cursor of the next page.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<Expression>,
    /// The entries of a page, if `value` is computed from those of all pages.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) items: Option<Expression>,
}

impl Repeat {
    pub(super) fn expressions(&self) -> impl Iterator<Item = &Expression> {
        [&self.until, &self.next, &self.items].into_iter().flatten()
    }

    /// The variables that it adds to its request.
    pub(super) fn variables(&self) -> impl Iterator<Item = &'static str> {
        self.next.iter().map(|_| NEXT).chain(self.items.iter().map(|_| ITEMS))
    }
}

impl Request {
    /// What is wrong with its `repeat`.
    pub(super) fn wrong_repeat(&self) -> Option<&'static str> {
        let repeat = self.repeat.as_ref()?;
        let uses_items = self.value.as_ref().is_some_and(|value| value.0.wants(ITEMS));
        Some(match (&repeat.until, &repeat.next) {
            (None, None) | (Some(_), Some(_)) => {
                "`repeat` needs either `until`, for a task, or `next`, for pages"
            }
            (Some(_), _) if repeat.items.is_some() => "`items` belongs to `next`, not to `until`",
            (_, Some(_)) if self.value.is_none() => {
                "a request with `next` needs `value`: the entries of a page"
            }
            (_, Some(_)) if repeat.items.is_some() && !uses_items => {
                "`items` would have no effect: `value` must use it"
            }
            (_, Some(_)) if self.call.is_some() && self.follows_urls() => {
                "a gRPC call has no URL to follow: send `{{ next }}` in its `message`"
            }
            _ => return None,
        })
    }

    /// Whether its `value` applies a filter to each page that is meant for the whole list.
    pub(super) fn orders_each_page(&self) -> bool {
        let source = self.value.as_ref().map_or("", |value| value.0.source());
        let orders =
            |filter: &str| ["sort", "reverse", "unique"].iter().any(|it| filter.trim_start().starts_with(it));
        self.repeat.as_ref().is_some_and(|it| it.items.is_none()) && source.split('|').skip(1).any(orders)
    }

    /// Whether `next` is a URL, as opposed to a value that the request's own templates send.
    pub(super) fn follows_urls(&self) -> bool {
        self.repeat.as_ref().is_some_and(|it| it.next.is_some())
            && !self.before().iter().any(|it| it.wants(NEXT))
    }

    /// Whether a task has succeeded, if the last response of its poll says so in another way than by `ok`. A task that
    /// has failed is often `done` too, with status 200.
    pub(super) fn ends_task(&self, response: &Response) -> Option<bool> {
        let until = self.repeat.as_ref()?.until.as_ref()?;
        if self.fail.iter().any(|fail| response.holds(fail) == Ok(true)) {
            return Some(false);
        }
        (self.ok.is_none() && response.is_see_other() && response.holds(until) == Ok(true)).then_some(true)
    }

    /// Whether a response says only that a task goes on, so that `ok` does not apply to it yet.
    pub(super) fn is_pending(&self, response: &Response) -> bool {
        let Some(until) = self.repeat.as_ref().and_then(|it| it.until.as_ref()) else { return false };
        let may_pass = response.is_success()
            || response.is_not_found()
            || response.is_busy()
            || response.is_server_error();
        may_pass && self.fail.iter().chain([until]).all(|it| response.holds(it) != Ok(true))
    }
}

/// What the clients of a run have seen of tasks and pages.
#[derive(Debug, Default)]
pub(super) struct Repeats {
    /// Whether the run only adds to sets, and checks each element by itself.
    only_adds: AtomicBool,
    has_followed: AtomicBool,
    /// The last response after which a request was to be repeated, until one has come to its end.
    unfinished: Mutex<Option<String>>,
    has_finished: AtomicBool,
    partial: Mutex<PartialReads>,
    /// How often the pages of a list have overlapped although it had not grown.
    reorderings: AtomicUsize,
    /// The fields and headers that have announced more for a list too short to fill a page.
    constant_signs: Mutex<BTreeSet<String>>,
    /// Only `try` looks for this, since it writes too little to fill a page.
    likely_pages: Mutex<Option<String>>,
}

impl Repeats {
    pub(super) fn prepare(&self, test: &Test) {
        let is_set = test.has_built_in_workload() && test.workload().checkers() == ["set-full"];
        self.only_adds
            .store(is_set && test.extra_checkers().is_empty() && test.check_command().is_none(), Relaxed);
    }

    /// Why an operation may only ever have timed out.
    pub(super) fn unfinished(&self) -> Option<String> {
        let response = self.unfinished.lock().clone().filter(|_| !self.has_finished.load(Relaxed))?;
        Some(format!(
            "`repeat` has never come to an end within `load.op-timeout`: check its condition, or allow more time, as \
             with `load: {{op-timeout: 10s}}`; its last response was {response}"
        ))
    }

    pub(super) fn partial_reads(&self) -> PartialReads {
        let (mut all, constant) = (self.partial.lock().clone(), self.constant_signs.lock());
        all.values_mut().for_each(|read| read.is_doubtful = constant.contains(&read.sign));
        all
    }

    /// What reading a list again has hidden from the checker.
    pub(super) fn doubt(&self) -> Option<String> {
        let count = self.reorderings.load(Relaxed);
        (count > 1).then(|| {
            format!(
                "the pages of a list overlapped {count} times although it had not grown, so its order is not stable, \
                 and a client that reads it once misses entries: sort it by a unique field"
            )
        })
    }

    /// Notes if the response to an operation says that its list goes on.
    pub(super) fn observe(&self, op: &Op, request: &Request, response: &Response) {
        let Some(key) = op.key().filter(|_| !self.has_followed.load(Relaxed)) else { return };
        let next = request.repeat.as_ref().and_then(|it| it.next.as_ref());
        // If `next` is there and says that this is the last page, a larger total shows a loss.
        let trusts_total = next.is_none_or(|next| response.value(next).is_ok_and(|it| it.is_undefined()));
        let source = next.map_or("", |next| next.0.source());
        if let Some(more) =
            pages::announced(&response.part("headers"), &response.part("body"), source, trusts_total)
        {
            self.constant_signs.lock().extend(more.is_doubtful.then(|| more.sign.clone()));
            self.partial.lock().entry(key.clone()).or_insert_with(|| {
                let verb =
                    if next.is_some() { "`next` found no further page; write" } else { "follow them with" };
                let advice = format!(
                    "the response to `{}` announces more pages by {}: {verb} {}",
                    op.f(),
                    more.sign,
                    more.fix
                );
                PartialRead { advice, sign: more.sign, is_doubtful: false }
            });
        }
    }

    pub(super) fn likely_pages(&self) -> Option<String> {
        self.likely_pages.lock().clone()
    }

    /// Notes if a list looks like one that has pages when it is longer, which its request would not follow.
    pub(super) fn look_for_pages(&self, op: &Op, request: &Request, response: &Response) {
        let sign = pages::sign_of_paging(&response.part("headers"), &response.part("body"));
        if let Some(sign) = sign.filter(|_| request.repeat.is_none()) {
            self.likely_pages.lock().get_or_insert(format!(
                "the response to `{}` has `{sign}`, so longer lists probably come in pages. A run that outgrows the \
                 first page is refused unless the request follows them, as with `repeat: {{next: body.next}}`",
                op.f()
            ));
        }
    }

    fn note(&self, question: &Question, unfinished: Option<&Response>) {
        match unfinished {
            None => self.has_finished.store(true, Relaxed),
            Some(_) if self.has_finished.load(Relaxed) => {}
            Some(response) => *self.unfinished.lock() = Some(question.access.redact(response.summary())),
        }
    }
}

/// One reading of a list, from its first page on.
struct Pass {
    pages: Vec<Page>,
    /// The response with the first page, or with the last if there are several.
    response: Response,
}

impl Question {
    /// The response that ends the repetition.
    pub(super) async fn send_repeatedly(
        &self,
        (request, repeat): (&Request, &Repeat),
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Response, Unclear> {
        let Some(until) = &repeat.until else {
            return self.read_list((request, repeat), scope, purpose).await;
        };
        let mut pause = PAUSES[0];
        loop {
            let response = self.send_once(request, scope, purpose).await?;
            let has_ended = response.holds(until) == Ok(true);
            self.state.repeats.note(self, Some(&response).filter(|_| !has_ended));
            if has_ended {
                return Ok(response);
            }
            time::sleep(pause).await;
            pause = PAUSES[1].min(2 * pause);
        }
    }

    /// Pages are no snapshot: a write between two of them shifts entries, so that some come twice and others not at
    /// all. A list is therefore read until two passes agree, unless it is known that nothing can have been skipped.
    async fn read_list(
        &self,
        (request, repeat): (&Request, &Repeat),
        scope: &Value,
        purpose: Purpose,
    ) -> Result<Response, Unclear> {
        let only_adds = self.state.repeats.only_adds.load(Relaxed);
        let mut pass = self.read_pages((request, repeat), scope, purpose, None).await?;
        for _ in 1..MOST_PASSES {
            let entries = match pass.pages.len() == 1 || only_adds && !pages::overlap(&pass.pages) {
                true => pass.pages.concat(),
                false => {
                    let joined = pages::join_shifted(&pass.pages).filter(|_| only_adds);
                    let expected = joined.is_some().then_some(&pass.pages[..]);
                    let again = self.read_pages((request, repeat), scope, purpose, expected).await?;
                    if only_adds && joined.is_none() && pages::is_reordered(&pass.pages, &again.pages) {
                        self.state.repeats.reorderings.fetch_add(1, Relaxed);
                    }
                    match joined {
                        _ if again.pages == pass.pages => pass.pages.concat(),
                        Some(joined) => pages::with_new_entries(joined, &again.pages),
                        None => {
                            pass = again;
                            continue;
                        }
                    }
                }
            };
            self.state.repeats.note(self, None);
            match (&repeat.items, only_adds) {
                (Some(_), false) => pass.response.add(context! { items => known(entries.into()) }),
                _ if pass.pages.len() > 1 => pass.response.joined = Some(entries.into()),
                _ => {}
            }
            return Ok(pass.response);
        }
        Err(Unclear::Fail(format!(
            "the pages changed during each of {MOST_PASSES} readings: a lower `load.rate` helps"
        )))
    }

    /// With `expected`, it ends at the first page that differs from those.
    async fn read_pages(
        &self,
        (request, repeat): (&Request, &Repeat),
        scope: &Value,
        purpose: Purpose,
        expected: Option<&[Page]>,
    ) -> Result<Pass, Unclear> {
        let (mut pages, mut next) = (Vec::new(), Value::from(()));
        loop {
            let scope = merge_maps([scope.clone(), context! { next => next.clone() }]);
            let mut response = self.send_once(request, &scope, purpose).await?;
            let page = self.entries((request, repeat), &mut response).map_err(|why| self.unreadable(why))?;
            let differs = expected.is_some_and(|all| all.get(pages.len()) != Some(&page));
            let following = next_page((request, repeat), &response).map_err(|why| self.unreadable(why))?;
            // Some services end a list with an empty page that repeats its cursor.
            let following = following.filter(|it| !page.is_empty() || *it != next);
            pages.push(page);
            let Some(following) = following.filter(|_| !differs) else { return Ok(Pass { pages, response }) };
            self.state.repeats.note(self, Some(&response));
            if following == next || pages.len() == MOST_PAGES {
                let why = format!(
                    "`next` does not come to an end, after {} pages: it is still {following}",
                    pages.len()
                );
                return Err(self.unreadable(why));
            }
            self.state.repeats.has_followed.store(true, Relaxed);
            next = following;
        }
    }

    fn unreadable(&self, why: String) -> Unclear {
        self.state
            .mapping
            .unreadable(&crate::adapter::exchange::uninterpretable(self.access.redact(why.clone())));
        Unclear::Info(why)
    }

    /// The entries by which the pages are compared and joined.
    fn entries(
        &self,
        (request, repeat): (&Request, &Repeat),
        response: &mut Response,
    ) -> Result<Page, String> {
        let list = |response: &Response, expression: &Expression| match serde_json::to_value(
            response.value(expression)?,
        )
        .map_err(|error| error.to_string())?
        {
            Json::Array(entries) => Ok(entries),
            Json::Null => Ok(Vec::new()),
            other => Err(format!(
                "`{}` must give the entries of a page as a list, not {other}",
                expression.0.source()
            )),
        };
        if let Some(items) = &repeat.items {
            let items = list(response, items)?;
            if !self.state.repeats.only_adds.load(Relaxed) {
                return Ok(items);
            }
            response.add(context! { items => known(items.into()) });
        }
        request.value.as_ref().map_or(Ok(Vec::new()), |value| list(response, value))
    }
}

/// The value of the variable `next` for the following request, if there is one.
fn next_page((request, repeat): (&Request, &Repeat), response: &Response) -> Result<Option<Value>, String> {
    let Some(expression) = &repeat.next else { return Ok(None) };
    let next = response.value(expression)?;
    if !next.is_true() || !request.follows_urls() {
        return Ok(next.is_true().then_some(next));
    }
    let Some(text) = next.as_str().filter(|text| text.contains(['/', '?'])) else {
        return Err(format!("`next` is {next}, which is no URL: send it in the request as `{{{{ next }}}}`"));
    };
    let Some(reference) = pages::next_reference(text) else { return Ok(None) };
    let url = response.url().and_then(|url| url.join(reference).ok());
    Ok(Some(url.ok_or_else(|| format!("`next` is not a valid URL: {reference}"))?.as_str().into()))
}
