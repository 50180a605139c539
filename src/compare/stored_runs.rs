//! Reads the figures of a comparison from the `results.json` of any release.

use super::{
    SIDES,
    figure::Kind,
    sample::{cpu_per_operation, is_node},
    stored::{Measurements, read_json},
    summary::Comparison,
};
use anyhow::{Result, bail};
use serde_json::Value as Json;
use std::{collections::BTreeSet, path::PathBuf};

pub(super) fn read(files: &[Vec<PathBuf>; 2], comparison: &mut Comparison) -> Result<Measurements> {
    let mut runs = [Vec::new(), Vec::new()];
    for (side, files) in files.iter().enumerate() {
        for file in files {
            runs[side].extend(
                Some(read_json::<Json>(file, "the results of a run")?).filter(|run| run["valid"] == true),
            );
        }
        let (all, valid) = (files.len(), runs[side].len());
        if valid == 0 {
            bail!("{} holds no valid run (of {all} that were checked)", comparison.sides[side].label);
        }
        if valid < all {
            comparison.warnings.push(format!(
                "{} of the {all} {} runs are left out as invalid or unknown.",
                all - valid,
                SIDES[side]
            ));
        }
    }
    let [base, new] = runs.each_ref().map(|side| BTreeSet::from_iter(side.iter().map(test_of)));
    if base.is_disjoint(&new) {
        bail!("these are runs of different tests: nothing can be compared");
    }
    let tests = Vec::from_iter(base.union(&new).copied());
    let mut all = Measurements::default();
    for test in &tests {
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
