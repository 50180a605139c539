//! Reads the figures of a comparison from the `results.json` of any release.

use super::{
    SIDES,
    figure::Kind,
    sample::{cpu_per_operation, is_node},
    stored::{Measurements, read_json},
    summary::Comparison,
};
use crate::{analysis::guards::GuardKind, campaign::RunSummary, exit};
use anyhow::{Result, bail};
use serde_json::Value as Json;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

pub(super) fn read(files: &[Vec<PathBuf>; 2], comparison: &mut Comparison) -> Result<Measurements> {
    let (mut runs, mut all) = ([Vec::new(), Vec::new()], Measurements::default());
    for (side, files) in files.iter().enumerate() {
        for file in files {
            let run: Json = read_json(file, "the results of a run")?;
            match run["valid"] == true {
                true => runs[side].push(run),
                // The new build may be the fix for a base that fails.
                false => all.obstacles.extend(obstacle(&run, file).filter(|_| side == 1)),
            }
        }
        let (stored, valid) = (files.len(), runs[side].len());
        if (1..stored).contains(&valid) {
            comparison.warnings.push(format!(
                "{} of the {stored} {} runs are left out as invalid or unknown.",
                stored - valid,
                SIDES[side]
            ));
        }
    }
    if let Some(side) = runs.iter().position(Vec::is_empty) {
        if all.obstacles.iter().any(|(code, _)| *code == exit::INVALID) {
            return Ok(all);
        }
        let (label, stored) = (&comparison.sides[side].label, files[side].len());
        bail!("{label} holds no valid run (of {stored} that were checked)");
    }
    let [base, new] = runs.each_ref().map(|side| BTreeSet::from_iter(side.iter().map(test_of)));
    if base.is_disjoint(&new) {
        bail!("these are runs of different tests: nothing can be compared");
    }
    let tests = Vec::from_iter(base.union(&new).copied());
    let lacking =
        base.difference(&new).map(|test| format!("The new side has no valid run of the test {test}."));
    all.obstacles.extend(lacking.map(|why| (exit::UNKNOWN, why)));
    for test in &tests {
        // Equal builds pass, even if neither meets the objectives.
        if runs.each_ref().map(|side| mostly_miss(side, test)) == [false, true] {
            all.obstacles
                .push((exit::MISSED, format!("Most new runs of the test {test} miss its objectives.")));
        }
        let prefix = if tests.len() > 1 { format!("{test}: ") } else { String::new() };
        let (first, mut counts) = (all.figures.len(), [0; 2]);
        for (side, runs) in runs.iter().enumerate() {
            for run in runs.iter().filter(|run| test_of(run) == *test) {
                add_run(&mut all, &prefix, side, run);
                counts[side] += 1;
            }
        }
        // A path that few runs took is not typical of either side.
        let mut own = all.figures.split_off(first);
        own.retain(|figure| {
            figure.operation.is_some() || (0..2).any(|side| 2 * figure.values[side].len() > counts[side])
        });
        all.figures.extend(own);
    }
    if let [test] = tests[..] {
        test.clone_into(&mut comparison.name);
    }
    comparison.conditions = format!("{} against {} valid stored runs", runs[0].len(), runs[1].len());
    Ok(all)
}

/// The exit code and the reason for a new run that is not valid. A stall of the tester says nothing about the build.
fn obstacle(run: &Json, file: &Path) -> Option<(u8, String)> {
    let directory = file.parent().unwrap_or(file);
    let has_only_stalled = |run: RunSummary| {
        run.lack.is_none()
            && !run.guards.is_empty()
            && run.guards.iter().all(|it| it.kind == GuardKind::TesterStalled)
    };
    let (code, word) = match run["valid"] == false {
        true => (exit::INVALID, "invalid"),
        false if RunSummary::read(run, directory.to_owned()).is_ok_and(has_only_stalled) => return None,
        false => (exit::UNKNOWN, "unknown"),
    };
    Some((code, format!("The new run in {} is {word}.", directory.display())))
}

fn mostly_miss(runs: &[Json], test: &str) -> bool {
    let own = || runs.iter().filter(|run| test_of(run) == test);
    let misses = |run: &&Json| items(&run["missed_objectives"]).next().is_some();
    2 * own().filter(misses).count() > own().count()
}

fn test_of(run: &Json) -> &str {
    run["test"].as_str().unwrap_or_default()
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

fn ms(ns: &Json) -> Option<f64> {
    ns.as_f64().filter(|ns| *ns > 0.0).map(|ns| ns / 1e6)
}

fn add_run(all: &mut Measurements, prefix: &str, side: usize, run: &Json) {
    let performance = &run["performance"];
    let mut add = |subject: &str, kind: Kind, value: Option<f64>, series: &Json| {
        let Some(value) = value else { return };
        let requests = series["ok"].as_u64().unwrap_or(0);
        all.add(format!("{prefix}{}", kind.label(subject)), kind, side, (value, requests)).operation =
            (series["f"] == subject).then(|| subject.to_owned());
    };
    let operations =
        || items(&performance["by_f"]).filter_map(|series| Some((series["f"].as_str()?, series)));
    for (operation, series) in operations() {
        let [ok, fail, info] = ["ok", "fail", "info"].map(|outcome| series[outcome].as_f64().unwrap_or(0.0));
        add(operation, Kind::P50, ms(&series["response"]["p50_ns"]), series);
        add(operation, Kind::P99, ms(&series["response"]["p99_ns"]), series);
        add(
            operation,
            Kind::Errors,
            Some((fail + info) / (ok + fail + info)).filter(|share| share.is_finite()),
            series,
        );
        // Which node leads differs from run to run, so nodes are matched by their rank.
        let medians = || items(&series["by_node"]).filter_map(|node| ms(&node["p50_ns"]));
        if medians().count() > 1 {
            add(&format!("{operation}, nearest node"), Kind::P50, medians().reduce(f64::min), series);
            add(&format!("{operation}, farthest node"), Kind::P50, medians().reduce(f64::max), series);
        }
        for part in items(&performance["by_f_path"]).filter(|part| part["f"] == operation) {
            if let Some(path) = part["path"].as_str() {
                add(&format!("{operation} {path}"), Kind::P50, ms(&part["response"]["p50_ns"]), part);
            }
        }
    }
    let total = &performance["total"];
    let throughput = total["ok_per_second"].as_f64().filter(|rate| *rate > 0.0);
    add("", Kind::Throughput, throughput, total);
    add("", Kind::Cpu, throughput.and_then(|rate| cpu_per_operation(cores_of_nodes(run), rate)), total);
    for (operation, series) in operations() {
        for point in items(&series["response"]["curve"]) {
            if let (Some(quantile @ 0.1..=0.999), Some(ms)) = (point["quantile"].as_f64(), ms(&point["ns"])) {
                all.add_quantile(&format!("{prefix}{operation}"), side, quantile, ms);
            }
        }
    }
}

fn cores_of_nodes(run: &Json) -> f64 {
    let nodes =
        items(&run["resources"]["processes"]).filter(|usage| usage["name"].as_str().is_some_and(is_node));
    let mean = |usage: &Json| {
        let samples = || items(&usage["cpu"]).filter_map(Json::as_f64);
        samples().sum::<f64>() / samples().count().max(1) as f64
    };
    nodes.map(mean).sum()
}

#[cfg(test)]
mod tests {
    use crate::compare::{Margins, stored};
    use serde_json::{Value as Json, json};

    /// Each run is the name of its test and its verdict, or the objectives that it has missed.
    fn exit_code(sides: [&[(&str, Json)]; 2]) -> u8 {
        let directories = sides.map(|runs| {
            let store = tempfile::tempdir().unwrap();
            for (at, (test, valid)) in runs.iter().enumerate() {
                let series = json!({"f": "read", "ok": 100, "response": {"p50_ns": 1_000}});
                let mut run = json!({"test": test, "valid": valid, "performance": {"by_f": [series]}});
                if valid.is_array() {
                    (run["valid"], run["missed_objectives"]) = (true.into(), valid.clone());
                }
                let directory = store.path().join(at.to_string());
                std::fs::create_dir(&directory).unwrap();
                std::fs::write(directory.join("results.json"), run.to_string()).unwrap();
            }
            store
        });
        stored::compare(directories.each_ref().map(|it| it.path()), &Margins::default()).unwrap().exit_code
    }

    #[test]
    fn objectives_that_only_the_new_build_misses_prevent_a_pass() {
        let [met, missed] = [json!(true), json!(["latency"])].map(|it| [("a", it)]);
        let pairs: [[&[_]; 2]; 3] = [[&met, &missed], [&missed, &missed], [&missed, &met]];
        assert_eq!(pairs.map(exit_code), [3, 0, 0]);
    }

    #[test]
    fn a_new_run_that_failed_or_is_missing_prevents_a_pass() {
        let [valid, invalid, unknown] = [json!(true), json!(false), json!("unknown")].map(|it| ("a", it));
        let (base, other) = ([valid.clone()], ("b", json!(true)));
        assert_eq!(exit_code([&base, &[valid.clone(), unknown.clone(), invalid.clone()]]), 1);
        assert_eq!(exit_code([&base, std::slice::from_ref(&invalid)]), 1);
        assert_eq!(exit_code([&base, &[valid.clone(), unknown.clone()]]), 2);
        assert_eq!(exit_code([&[valid.clone(), other.clone()], &base]), 2);
        assert_eq!(exit_code([&[valid.clone(), invalid, unknown], &[valid, other]]), 0);
    }
}
