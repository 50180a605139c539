//! How far throughput fell under each fault, and when it returned.

use super::{columns::Table, content::Part};
use crate::analysis::{
    judge::Results,
    throughput::{self, Dip, Return},
};

fn seconds(ns: u64) -> String {
    format!("{:.1} s", ns as f64 / 1e9)
}

/// Any summary mentions a throughput that has stayed low for so many nanoseconds.
const LASTING: u64 = 5_000_000_000;

/// One line on the worst of the faults, if the run is about performance or the effect has lasted.
pub(super) fn summary(r: &Results) -> Option<String> {
    let dips = throughput::stored(&r.checkers);
    let drop = dips.iter().filter_map(|dip| dip.drop).reduce(f64::max)?;
    let slowest = dips.iter().filter_map(|dip| dip.returned_after_ns).max();
    let open = dips.iter().filter(|dip| dip.outcome == Return::NotReturned).map(|dip| dip.window_ns).max();
    let has_surge = r.record.custom_faults.iter().any(|fault| fault.kind.name() == nemesis::Surge::NAME);
    let end = match open.max(slowest) {
        Some(ns) if open > slowest => format!(", and was not back {} after a fault", seconds(ns)),
        Some(ns) => format!(", and took up to {} to return", seconds(ns)),
        None => String::new(),
    };
    (r.missed() || has_surge || open >= Some(LASTING)).then(|| {
        if drop < 0.005 {
            "throughput did not fall".to_owned()
        } else {
            format!("throughput fell by up to {:.0} %{end}", 100.0 * drop)
        }
    })
}

pub(super) fn section(r: &Results) -> Vec<Part<'static>> {
    let dips = throughput::stored(&r.checkers);
    let Some(first) = dips.first() else { return vec![] };
    let Some(baseline) = first.baseline_per_second else {
        return vec![Part::Words("Too little load preceded the first fault to measure recovery.".to_owned())];
    };
    let row = |dip: &Dip| {
        let back = match (dip.returned_after_ns, dip.outcome) {
            (Some(ns), _) => seconds(ns),
            (None, Return::NotReturned) => format!("not in {}", seconds(dip.window_ns)),
            (None, Return::Overlapped) => "overlapped".to_owned(),
            (None, _) => "not measured".to_owned(),
        };
        let (lowest, drop) =
            (dip.lowest_per_second.unwrap_or_default(), 100.0 * dip.drop.unwrap_or_default());
        vec![
            dip.fault.clone(),
            seconds(dip.healed_ns),
            format!("{lowest:.0}/s"),
            format!("{drop:.0} %"),
            back,
        ]
    };
    let header = vec!["fault", "ended at", "lowest rate", "drop", "back after"];
    vec![
        Part::Words(format!("Before the first fault, {baseline:.0} operations succeeded each second.")),
        Part::Table(Table { header, rows: dips.iter().map(row).collect(), numbers: 4 }),
    ]
}
