//! `tribunal compare BASE NEW`: has the system become faster or slower?
//!
//! ```text
//!   p50 in ms of            interval          verdict       base   new  change
//!   read, nearest node      +14 % to +27 %    slower        2.10  2.54   +21 %
//!   write, nearest node     -6 % to +5 %      cannot tell   2.31  2.29    -1 %
//! ```
//! Runs are compared, not operations: the operations of one run share their machine's mood. The
//! interval is that of Hodges and Lehmann (1963) for the ratio of two runs. A run that stalled
//! therefore counts as one run, and does not shift a mean.

use super::{Failure, OrArguments};
use crate::{bench, exit, report::columns::table};
use anyhow::{Context, Result, bail};
use serde_json::Value as Json;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// Two runs, or two folders of runs.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The baseline: a run directory, a directory of runs, or the directory of a benchmark
    base: PathBuf,
    /// The candidate, in the same form
    new: PathBuf,
}

/// The chance that any line of a comparison of equals says that they differ.
const ERROR: f64 = 0.01;
/// Less is no difference, however certain: two equal programs are not laid out equally in memory.
const MARGIN: f64 = 0.05;
/// More runs of one side say nothing new.
const MOST: usize = 50;
/// The line for operations a second.
const RATE: &str = "throughput, ops/s";

/// The figures of one side: by test, and by what was measured.
type Figures = BTreeMap<(String, String), Vec<f64>>;

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    let (text, slower) = compare(&args.base, &args.new).or_arguments()?;
    out!("{text}");
    Ok(if slower { exit::MISSED } else { exit::VALID })
}

/// The comparison as a table, and whether anything is slower.
pub(super) fn compare(base: &Path, new: &Path) -> Result<(String, bool)> {
    match [base, new].map(bench::compare::file) {
        [Some(base), Some(new)] => return bench::compare::files(&base, &new),
        [None, None] => {}
        _ => {
            bail!("only one of the two is the result of `bench`: compare two benchmarks, or two sets of runs")
        }
    }
    let sides = [figures(base)?, figures(new)?];
    let [old, new] = &sides;
    let names: BTreeSet<&(String, String)> = old.keys().chain(new.keys()).collect();
    let tests: BTreeSet<&String> = names.iter().map(|(test, _)| test).collect();
    let both = names.iter().filter(|name| old.contains_key(*name) && new.contains_key(*name)).count();
    if both == 0 {
        bail!("these are runs of different tests: nothing can be compared");
    }
    let mut rows = Vec::new();
    let mut slower = false;
    for name in &names {
        let (test, what) = name;
        let shown = if tests.len() > 1 { format!("{test}: {what}") } else { what.clone() };
        let (old, new) = (old.get(*name), new.get(*name));
        let (Some(old), Some(new)) = (old, new) else {
            // A path that is gone may be why others are slower.
            let only = if new.is_some() { "new only" } else { "base only" };
            let figure =
                |side: Option<&Vec<f64>>| side.map_or("-".to_owned(), |v| format!("{:.2}", median(v)));
            rows.push(vec![shown, String::new(), only.to_owned(), figure(old), figure(new), String::new()]);
            continue;
        };
        let change = Change::of(old, new, ERROR / both as f64);
        // More operations a second are better, more milliseconds are worse.
        let verdict = match (change.differs(), what == RATE) {
            (None, _) => "inconclusive",
            (Some(more), rate) if more != rate => "slower",
            _ => "faster",
        };
        slower |= verdict == "slower";
        let percent = |ratio: f64| format!("{:+.0} %", (ratio - 1.0) * 100.0);
        let interval = change.interval.map(|(low, high)| format!("{} to {}", percent(low), percent(high)));
        rows.push(vec![
            shown,
            interval.unwrap_or_else(|| "too few runs".to_owned()),
            verdict.to_owned(),
            format!("{:.2}", median(old)),
            format!("{:.2}", median(new)),
            percent(change.ratio),
        ]);
    }
    let counts = sides.each_ref().map(|side| side.values().map(Vec::len).max().unwrap_or(0));
    let mut text = table(&["p50 in ms of", "interval", "verdict", "base", "new", "change"], &rows, 3);
    text += &format!("\n  Valid runs of each test, at most: {} against {}.", counts[0], counts[1]);
    if counts.iter().any(|count| *count < 10) {
        text += " Ten of each show a difference of 20 %.";
    }
    text.push('\n');
    Ok((text, slower))
}

/// Of each test, operation and path the medians of the valid runs in a folder.
fn figures(folder: &Path) -> Result<Figures> {
    let mut files = Vec::new();
    results(folder, 3, &mut files);
    files.sort();
    let mut figures = Figures::new();
    let mut runs: BTreeMap<String, usize> = BTreeMap::new();
    for file in &files {
        let text = std::fs::read(file).with_context(|| format!("cannot read {}", file.display()))?;
        let run: Json = serde_json::from_slice(&text).with_context(|| format!("in {}", file.display()))?;
        let test = run["test"].as_str().unwrap_or_default().to_owned();
        let count = runs.entry(test.clone()).or_default();
        // What a broken or unserved cluster took says nothing.
        if run["valid"] != true || *count == MOST {
            continue;
        }
        *count += 1;
        let performance = &run["performance"];
        let mut add = |what: String, figure: Option<f64>| {
            if let Some(figure) = figure.filter(|figure| *figure > 0.0) {
                figures.entry((test.clone(), what)).or_default().push(figure);
            }
        };
        for series in ["by_f", "by_f_path"].iter().flat_map(|field| performance[field].as_array()).flatten() {
            let words: Vec<&str> =
                [&series["f"], &series["path"]].into_iter().filter_map(Json::as_str).collect();
            // Which node leads, and is near to its clients, differs from run to run.
            let medians = series["by_node"].as_array().into_iter().flatten();
            let medians = medians.filter_map(|node| Some(node["p50_ns"].as_f64()? / 1e6));
            if let [first, .., last] = &*sorted(medians.collect()) {
                add(format!("{}, nearest node", words[0]), Some(*first));
                add(format!("{}, farthest node", words[0]), Some(*last));
            }
            // In `by_f_path` those without a path are a part of those in `by_f`.
            if words.len() == 2 || series.get("over_time").is_some() {
                add(words.join(" "), series["response"]["p50_ns"].as_f64().map(|ns| ns / 1e6));
            }
        }
        add(RATE.to_owned(), performance["total"]["ok_per_second"].as_f64());
    }
    // A path that was taken now and then is no common case.
    figures.retain(|(test, _), values| values.len() * 2 > runs[test]);
    if figures.is_empty() {
        bail!("{} holds no valid run (of {} that were checked)", folder.display(), files.len());
    }
    Ok(figures)
}

/// The results of all runs in a folder; links are not followed.
fn results(folder: &Path, depth: usize, found: &mut Vec<PathBuf>) {
    let own = folder.join("results.json");
    if own.is_file() {
        return found.push(own);
    }
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        if depth > 0 && entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            results(&entry.path(), depth - 1, found);
        }
    }
}

fn sorted(mut values: Vec<f64>) -> Vec<f64> {
    values.sort_by(f64::total_cmp);
    values
}

fn median(values: &[f64]) -> f64 {
    let sorted = sorted(values.to_vec());
    let middle = sorted.len() / 2;
    if sorted.len().is_multiple_of(2) { (sorted[middle - 1] + sorted[middle]) / 2.0 } else { sorted[middle] }
}

/// How much larger the new values are.
struct Change {
    /// The median ratio of a new value to an old one.
    ratio: f64,
    /// In which it lies, but for the error that is allowed; `None` with too few runs.
    interval: Option<(f64, f64)>,
}

impl Change {
    fn of(old: &[f64], new: &[f64], error: f64) -> Change {
        let ratios = sorted(new.iter().flat_map(|new| old.iter().map(move |old| new / old)).collect());
        let cut = rank(old.len(), new.len(), error / 2.0);
        let interval = cut.map(|cut| (ratios[cut], ratios[ratios.len() - 1 - cut]));
        Change { ratio: median(&ratios), interval }
    }

    /// Whether the new values are larger, if they certainly differ.
    fn differs(&self) -> Option<bool> {
        let (low, high) = self.interval?;
        if low > 1.0 + MARGIN {
            return Some(true);
        }
        (high < 1.0 - MARGIN).then_some(false)
    }
}

/// How many ratios may be cut off at each end: the largest rank that Mann and Whitney's U (1947)
/// stays below with at most this chance, if both sides are alike.
fn rank(old: usize, new: usize, chance: f64) -> Option<usize> {
    // ways[j][u]: orders of the old values so far and j new ones with U = u. Either the largest is
    // new, or it is old and above all j.
    let most = old * new;
    let mut ways = vec![vec![0.0_f64; most + 1]; new + 1];
    ways.iter_mut().for_each(|ways| ways[0] = 1.0);
    for _ in 0..old {
        for j in 1..=new {
            // `u` runs downwards, so that `ways[j][u - j]` is still the value before this old one.
            for u in (0..=most).rev() {
                let before = if u >= j { ways[j][u - j] } else { 0.0 };
                ways[j][u] = before + ways[j - 1][u];
            }
        }
    }
    let all: f64 = ways[new].iter().sum();
    let mut seen = 0.0;
    let below = ways[new].iter().take_while(|ways| {
        seen += **ways;
        seen / all <= chance
    });
    below.count().checked_sub(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::{RngExt, SeedableRng};
    use rand_chacha::ChaCha8Rng;

    #[test]
    fn ranks_are_those_of_the_tables() {
        // Mann and Whitney, two-sided 5 %: U is 23 for 10 and 10, and 2 for 5 and 5.
        assert_eq!(rank(10, 10, 0.025), Some(23));
        assert_eq!(rank(5, 5, 0.025), Some(2));
        assert_eq!(rank(3, 3, 0.025), None);
    }

    #[test]
    fn equals_do_not_differ_and_a_fifth_more_is_found() {
        let rng = &mut ChaCha8Rng::seed_from_u64(1);
        // Noise of some percent, and now and then a run that stalled.
        let mut run = |ms: f64| {
            let noise: f64 = (0..4).map(|_| rng.random_range(-0.04..0.04)).sum();
            ms * (1.0 + noise) * if rng.random_ratio(1, 100) { 3.0 } else { 1.0 }
        };
        let mut sample = |ms: f64| (0..10).map(|_| run(ms)).collect::<Vec<f64>>();
        let (mut alarms, mut found) = (0, 0);
        for _ in 0..1000 {
            let old = sample(2.0);
            alarms += u32::from(Change::of(&old, &sample(2.0), ERROR / 6.0).differs().is_some());
            found += u32::from(Change::of(&old, &sample(2.4), ERROR / 6.0).differs() == Some(true));
        }
        assert!(alarms == 0 && found > 900, "{alarms} false alarms, {found} of 1000 found");
    }
}
