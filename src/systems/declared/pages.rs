//! Joins the pages of a list, and recognises a response that has further pages. Pure.

use minijinja::{Value, value::ValueKind};
use serde_json::Value as Json;
use std::collections::{HashMap, HashSet};

pub(super) type Page = Vec<Json>;

/// Whether an entry is on several pages. If entries are only added, none has been skipped otherwise: whatever moves
/// to a page that was read pushes another entry out of it.
pub(super) fn overlap(pages: &[Page]) -> bool {
    let mut earlier = HashSet::new();
    pages.iter().any(|page| {
        let is_repeated = page.iter().any(|entry| earlier.contains(entry));
        earlier.extend(page);
        is_repeated
    })
}

/// Whether the second of two passes over a list that only grows overlaps for another reason than an insertion.
pub(super) fn is_reordered(first: &[Page], second: &[Page]) -> bool {
    let length = |pages: &[Page]| pages.iter().map(Vec::len).sum::<usize>();
    first != second && length(first) == length(second) && overlap(second)
}

/// The entries without those that insertions have pushed onto a later page. `None` if the repeated entries are not the
/// last ones of the earlier pages, so that the order itself may have changed.
pub(super) fn join_shifted(pages: &[Page]) -> Option<Vec<Json>> {
    let (mut all, mut places) = (Vec::new(), HashMap::new());
    for page in pages {
        let repeated: Vec<usize> = page.iter().filter_map(|entry| places.get(entry).copied()).collect();
        let reaches_end = repeated.last().is_none_or(|last| last + 1 == all.len())
            || page.last().is_some_and(|last| places.contains_key(last));
        if !reaches_end || repeated.windows(2).any(|pair| pair[0] + 1 != pair[1]) {
            return None;
        }
        let new = Vec::from_iter(page.iter().filter(|entry| !places.contains_key(entry)));
        places.extend(new.iter().copied().zip(all.len()..));
        all.extend(new.into_iter().cloned());
    }
    Some(all)
}

/// Adds what later pages have shown, such as an entry that has moved to the front.
pub(super) fn with_new_entries(mut all: Vec<Json>, pages: &[Page]) -> Vec<Json> {
    let mut known: HashSet<Json> = all.iter().cloned().collect();
    all.extend(pages.iter().flatten().filter(|entry| known.insert((*entry).clone())).cloned());
    all
}

/// The target of the relation `next` in a `Link` header (RFC 8288), or any other text as it is.
pub(super) fn next_reference(text: &str) -> Option<&str> {
    if !text.trim_start().starts_with('<') {
        return Some(text);
    }
    text.split('<').find_map(|link| {
        let (target, parameters) = link.split_once('>')?;
        let relations = parameters.split(';').find_map(|parameter| {
            let (name, value) = parameter.split_once('=')?;
            name.trim().eq_ignore_ascii_case("rel").then_some(value)
        })?;
        relations.split([' ', '"', '\'', ',']).any(|it| it.eq_ignore_ascii_case("next")).then_some(target)
    })
}

/// How a response says that its list goes on.
#[derive(Debug, PartialEq)]
pub(super) struct More {
    pub(super) sign: String,
    /// What to write in the test.
    pub(super) fix: String,
    /// Whether the sign may mean something else, as `total` and `next_id` may, and the list is too short to fill a page.
    pub(super) is_doubtful: bool,
}

/// The usual names of fields and headers, in lower case and without separators. A cursor's name contains one of these.
const CURSORS: [&str; 9] =
    ["next", "cursor", "bookmark", "continu", "pagetoken", "marker", "scrollid", "after", "lastevaluatedkey"];
/// With one of these, a cursor's name can hardly mean anything else.
const OF_PAGES: [&str; 11] = [
    "batch",
    "bookmark",
    "continu",
    "cursor",
    "evaluated",
    "link",
    "marker",
    "page",
    "scroll",
    "token",
    "url",
];
const FLAGS: [&str; 7] =
    ["more", "hasmore", "hasnext", "hasnextpage", "truncated", "istruncated", "xhasmore"];
const LAST_FLAGS: [&str; 4] = ["last", "islast", "islastpage", "lastpage"];
const TOTALS: [&str; 15] = [
    "total",
    "count",
    "totalcount",
    "totalitems",
    "totalhits",
    "estimatedtotalhits",
    "totalelements",
    "totalrows",
    "totalresults",
    "totalrecords",
    "totalsize",
    "numfound",
    "xtotal",
    "xtotalcount",
    "xwptotal",
];
const PAGE_COUNTS: [&str; 6] = ["pages", "totalpages", "pagecount", "numpages", "lastpage", "xtotalpages"];
const PAGE_SIZES: [&str; 5] = ["limit", "pagesize", "perpage", "xperpage", "contentrange"];

/// `None` also if the body has no list. `next` is the source of the test's expression, if it has one.
pub(super) fn announced(headers: &Value, body: &Value, next: &str, trusts_total: bool) -> Option<More> {
    let (mut all, mut longest) = (Vec::new(), None);
    collect(body, "body".to_owned(), &mut all, &mut longest);
    let length = longest? as u64;
    let header = |name: &str| headers.get_attr(name).ok().and_then(|it| it.as_str().map(str::to_owned));
    if header("link").is_some_and(|link| link.contains('<') && next_reference(&link).is_some()) {
        return Some(More {
            sign: "its `Link` header".to_owned(),
            fix: "`repeat: {next: headers.link}`".to_owned(),
            is_doubtful: false,
        });
    }
    if let Some(field) = ["links", "link", "_links"].into_iter().find(|it| has_next_link(body, it)) {
        let fix = format!(
            "`repeat: {{next: \"body.{field}|selectattr('rel', 'eq', 'next')|map(attribute='href')|first\"}}`"
        );
        return Some(More { sign: format!("`body.{field}`"), fix, is_doubtful: false })
            .filter(|_| !next.contains(field));
    }
    collect(headers, "headers".to_owned(), &mut all, &mut None);
    let named = |names: &'static [&str]| all.iter().filter(move |(name, ..)| names.contains(&name.as_str()));
    let is_last = named(&FLAGS).any(|(.., value)| *value == Value::from(false))
        || named(&LAST_FLAGS).any(|(.., value)| *value == Value::from(true));
    let leads_on = |value: &Value| {
        value.is_true()
            && value.as_str() != Some("0")
            && !matches!(value.kind(), ValueKind::Bool | ValueKind::Map)
    };
    // A cursor that `next` has looked at and dismissed marks the end of the list.
    let cursor = all.iter().find(|(name, path, value)| {
        // As a number, `offset` is where this page begins.
        let is_token = name == "offset" && value.as_str().is_some();
        (is_cursor(name) || is_token) && leads_on(value) && !next.contains(path)
    });
    if let Some((name, path, value)) = cursor.filter(|_| !is_last) {
        let is_plain =
            ["next", "after", "offset"].contains(&&**name) || OF_PAGES.iter().any(|it| name.contains(it));
        let is_doubtful = !is_plain && length <= 1;
        let is_url = value.as_str().is_some_and(|text| text.contains('?') || text.starts_with("http"));
        let rest = if is_url { "" } else { ", and send `{{ next }}` as the request's cursor or page" };
        return Some(More {
            sign: format!("`{path}`"),
            fix: format!("`repeat: {{next: {path}}}`{rest}"),
            is_doubtful,
        });
    }
    let number = |value: &Value| value.to_string().rsplit('/').next()?.parse::<u64>().ok();
    let exceeds = |value: &Value, limit: u64| trusts_total && number(value).is_some_and(|it| it > limit);
    let (name, path, _) = named(&FLAGS)
        .find(|(.., value)| value.to_string().eq_ignore_ascii_case("true"))
        .or_else(|| named(&LAST_FLAGS).find(|(.., value)| *value == Value::from(false)))
        .or_else(|| named(&TOTALS).chain(named(&["contentrange"])).find(|(.., value)| exceeds(value, length)))
        .or_else(|| named(&PAGE_COUNTS).find(|(.., value)| exceeds(value, 1)))?;
    let fix = format!(
        "`repeat: {{next: …}}`, which gives the next page, offset or cursor while there is one, and send that as in \
         `?offset={{{{ next or 0 }}}}` (this page has {length} entries)"
    );
    Some(More { sign: format!("`{path}`"), fix, is_doubtful: TOTALS.contains(&&**name) && length <= 1 })
}

/// Whether a field lists links, of which one has the relation `next`.
fn has_next_link(body: &Value, field: &str) -> bool {
    let is_next = |link: Value| {
        ["rel", "relation"].iter().any(|it| link.get_attr(it).is_ok_and(|rel| rel.as_str() == Some("next")))
    };
    let links = body.get_attr(field).ok().filter(|links| links.kind() == ValueKind::Seq);
    links.and_then(|links| links.try_iter().ok()).is_some_and(|mut links| links.any(is_next))
}

/// The field or header by which a response with a list would announce further pages, although it may have none yet.
pub(super) fn sign_of_paging(headers: &Value, body: &Value) -> Option<String> {
    let (mut all, mut longest) = (Vec::new(), None);
    collect(body, "body".to_owned(), &mut all, &mut longest);
    longest?;
    collect(headers, "headers".to_owned(), &mut all, &mut None);
    let is_sign = |name: &str| {
        let is_total = TOTALS.contains(&name) && name != "count";
        is_total
            || is_cursor(name)
            || [&FLAGS[..], &LAST_FLAGS, &PAGE_COUNTS, &PAGE_SIZES].iter().any(|it| it.contains(&name))
    };
    all.into_iter().find(|(name, ..)| is_sign(name)).map(|(_, path, _)| path)
}

fn is_cursor(name: &str) -> bool {
    CURSORS.iter().any(|it| name.contains(it)) && !name.contains("prev")
}

/// The fields outside of lists, each with its plain name and its path, and the length of the longest list.
fn collect(value: &Value, path: String, all: &mut Vec<(String, String, Value)>, longest: &mut Option<usize>) {
    const DEEPEST: usize = 4;
    match value.kind() {
        ValueKind::Seq => *longest = (*longest).max(value.len()),
        ValueKind::Map if path.matches(['.', '[']).count() < DEEPEST => {
            for key in value.try_iter().into_iter().flatten() {
                let (Some(name), Ok(field)) = (key.as_str(), value.get_item(&key)) else { continue };
                let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
                let path = if is_word { format!("{path}.{name}") } else { format!("{path}['{name}']") };
                let plain = name.replace(|c: char| !c.is_ascii_alphanumeric(), "").to_lowercase();
                // As in `total: {value: 25}` and `next: {href: …}`.
                let inner = ["value", "href"].into_iter().find_map(|inner| {
                    Some((
                        format!("{path}.{inner}"),
                        field.get_attr(inner).ok().filter(|it| !it.is_undefined())?,
                    ))
                });
                let (shown, inner) = inner.unwrap_or((path.clone(), field.clone()));
                all.extend((field.kind() != ValueKind::Seq).then_some((plain, shown, inner)));
                collect(&field, path, all, longest);
            }
        }
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::{super::template::known, *};
    use proptest::prelude::*;
    use serde_json::json;

    fn pages(text: &str) -> Vec<Page> {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn only_a_shift_is_joined() {
        for (read, joined) in [
            ("[[5,4],[4,3],[2,1]]", Some(json!([5, 4, 3, 2, 1]))),
            ("[[4,3],[4,3],[2,1]]", Some(json!([4, 3, 2, 1]))),
            ("[[4,4],[3,2],[2,1]]", Some(json!([4, 4, 3, 2, 1]))),
            ("[[1,2],[1,4]]", None),
            ("[[1,2,3],[3,2,4]]", None),
        ] {
            assert!(overlap(&pages(read)), "{read}");
            assert_eq!(join_shifted(&pages(read)).map(Json::from), joined, "{read}");
        }
        assert!(!overlap(&pages("[[1,1],[2]]")));
    }

    proptest! {
        /// The oracle is the list itself, into which entries are inserted between the pages.
        #[test]
        fn insertions_cause_neither_losses_nor_duplicates(
            length in 0..20_usize,
            size in 1..6_usize,
            insertions in prop::collection::vec(prop::collection::vec(0..30_usize, 0..4), 0..8),
        ) {
            let (mut list, mut read) = (Vec::from_iter((0..length).map(Json::from)), Vec::new());
            while read.len() * size < list.len() {
                read.push(Vec::from_iter(list.iter().skip(read.len() * size).take(size).cloned()));
                for place in insertions.get(read.len()).into_iter().flatten() {
                    list.insert(list.len().min(*place), list.len().into());
                }
            }
            if let Some(joined) = if overlap(&read) { join_shifted(&read) } else { Some(read.concat()) } {
                let distinct = HashSet::<&Json>::from_iter(&joined);
                prop_assert_eq!(distinct.len(), joined.len());
                prop_assert!(!is_reordered(&read, &Vec::from_iter(list.chunks(size).map(<[Json]>::to_vec))));
                prop_assert!((0..length).all(|entry| distinct.contains(&Json::from(entry))));
            }
        }
    }

    #[test]
    fn a_short_list_may_show_that_longer_ones_have_pages() {
        for (headers, body, expected) in [
            (json!({}), json!({"results": [1], "count": 1, "next": null}), Some("body.next")),
            (json!({}), json!({"hits": [], "limit": 20}), Some("body.limit")),
            (json!({"x-total-count": "1"}), json!([1]), Some("headers['x-total-count']")),
            (json!({}), json!({"items": [1], "count": 1}), None),
            (json!({}), json!({"value": 1, "next": null}), None),
        ] {
            assert_eq!(sign_of_paging(&known(headers), &known(body)).as_deref(), expected);
        }
    }

    #[test]
    fn the_next_link_is_taken_from_a_header() {
        for (text, expected) in [
            (
                r#"</a?p=1>; rel="prev", <http://h/a?p=3,4>; rel="next",</a?p=9>; rel="last""#,
                Some("http://h/a?p=3,4"),
            ),
            ("<?p=2>;title=x;REL=next", Some("?p=2")),
            (r#"</a>; rel="last next""#, Some("/a")),
            (r#"</next>; rel="first""#, None),
            ("/a?p=2", Some("/a?p=2")),
        ] {
            assert_eq!(next_reference(text), expected, "{text}");
        }
    }

    #[test]
    fn a_response_announces_more_by_a_link_a_cursor_or_a_total() {
        let sign =
            |headers, body, trusts| announced(&known(headers), &known(body), "", trusts).map(|it| it.sign);
        for (headers, body, expected) in [
            (json!({"link": "</a?p=2>; rel=next"}), json!([1]), Some("its `Link` header")),
            (json!({"x-total-count": "2"}), json!([1]), Some("`headers['x-total-count']`")),
            (json!({"content-range": "0-0/9"}), json!([1]), Some("`headers['content-range']`")),
            (json!({}), json!({"data": [1], "meta": {"nextCursor": "a"}}), Some("`body.meta.nextCursor`")),
            (json!({}), json!({"data": [1], "has_more": true}), Some("`body.has_more`")),
            (json!({}), json!({"docs": [1], "bookmark": "g1A"}), Some("`body.bookmark`")),
            (json!({}), json!({"data": [1], "end_cursor": "a", "has_more": false}), None),
            (
                json!({}),
                json!({"hits": {"hits": [1], "total": {"value": 3}}}),
                Some("`body.hits.total.value`"),
            ),
            (json!({}), json!({"results": [1, 2], "count": 2, "next": null, "has_more": false}), None),
            (json!({"link": "</a>; rel=first"}), json!([{"next": 1, "total": 9}]), None),
            (json!({}), json!({"value": 1, "count": 9}), None),
            (json!({}), json!({"items": [1], "links": [{"rel": "next", "href": "/"}]}), Some("`body.links`")),
            (json!({}), json!({"items": [1], "links": [{"rel": "self", "href": "/"}]}), None),
            (json!({}), json!({"content": [1], "last": false}), Some("`body.last`")),
            (json!({}), json!({"records": [1], "offset": "itr1"}), Some("`body.offset`")),
            (json!({}), json!({"records": [1], "offset": 20, "cursor": "0"}), None),
        ] {
            assert_eq!(sign(headers, body.clone(), true).as_deref(), expected, "{body}");
        }
        assert_eq!(sign(json!({}), json!({"results": [1], "count": 9}), false), None);
    }
}
