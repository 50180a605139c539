//! The time from the acknowledgement of a write to its effect, as a histogram.

use super::{
    columns::Table,
    content::Part,
    count, ms,
    replicas::{histogram, list},
};
use crate::analysis::judge::Results;
use checkers::properties::EffectTimes;
use maud::{Markup, html};
use serde_json::Value as Json;

/// The longest bar in the terminal.
const BAR: u64 = 40;

fn times(r: &Results) -> Option<&Json> {
    r.checkers.values().find_map(|verdict| verdict.stats.get(EffectTimes::STAT))
}

fn number(value: &Json) -> u64 {
    value.as_u64().unwrap_or(0)
}

pub(super) fn summary(r: &Results) -> Option<String> {
    let times = times(r)?;
    let [median, most] = ["p50", "max"].map(|at| ms(number(&times[at])));
    Some(format!("writes were first read after a median of {median} ms, and at most {most} ms"))
}

pub(super) fn section(r: &Results) -> Vec<Part<'static>> {
    let Some(times) = times(r) else { return vec![] };
    let [p50, p90, p99, max] = ["p50", "p90", "p99", "max"].map(|at| ms(number(&times[at])));
    let words = format!(
        "From the acknowledgement of a write to the first read that showed it, for {} writes: median {p50} ms, \
         p90 {p90} ms, p99 {p99} ms, maximum {max} ms. This includes the wait for a read of its key.",
        count(number(&times["count"]))
    );
    let buckets = list(times, "histogram");
    let most = buckets.iter().map(|bucket| number(&bucket["count"])).max().unwrap_or(0).max(1);
    let row = |bucket: &Json| {
        let writes = number(&bucket["count"]);
        vec!["#".repeat((writes * BAR).div_ceil(most) as usize), ms(number(&bucket["up_to"])), count(writes)]
    };
    let rows = buckets.iter().map(row).collect();
    vec![Part::Words(words), Part::Table(Table { header: vec!["", "up to, ms", "writes"], rows, numbers: 2 })]
}

/// For the page, in place of the table.
pub(super) fn bars(r: &Results) -> Markup {
    let Some(times) = times(r) else { return html! {} };
    html! { div.beside { (histogram(["Up to", "writes"], times, |up_to| format!("{} ms", ms(number(up_to))))) } }
}
