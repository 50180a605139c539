//! The section of a report on crash points.

use super::{columns::Table, content::Part, count};
use crate::runner::triggers::Triggers;

/// The most points that are listed.
const ROWS: usize = 60;

/// How many points were seen and how many fired, for the summary.
pub(super) fn summary(triggers: &Triggers) -> Option<String> {
    let (seen, fired) =
        (triggers.points.len(), triggers.points.iter().filter(|point| point.fired > 0).count());
    (seen > 0).then(|| format!("{seen} crash point{} seen, {fired} fired", if seen == 1 { "" } else { "s" }))
}

/// The points, those that fired first.
pub(super) fn section(triggers: &Triggers) -> Vec<Part<'static>> {
    let mut points: Vec<_> = triggers.points.iter().collect();
    points.sort_by_key(|point| point.fired == 0);
    let rows: Vec<_> = points
        .iter()
        .take(ROWS)
        .map(|point| vec![point.name.clone(), count(point.seen), count(point.fired)])
        .collect();
    let more =
        (points.len() > ROWS).then(|| Part::Words(format!("results.json has {} more.", points.len() - ROWS)));
    let table = Table { header: vec!["point", "seen", "fired"], rows, numbers: 2 };
    (!points.is_empty()).then_some(Part::Table(table)).into_iter().chain(more).collect()
}
