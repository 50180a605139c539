//! Uses each package by its old name, and mixes their types with those that `tribunal` re-exports.

#[macro_use]
extern crate hosts;

fn main() {
    let validity: tribunal::Validity = checkers::Validity::Valid;
    let span: tribunal::Span = nemesis::Span(std::time::Duration::ZERO);
    let mut counts = sorted::Map::new();
    counts.insert("workloads", workloads::WORKLOADS.len());
    counts.insert("bugs", paxos_kv::bugs::catalogue().len());
    outln!("{validity} {span}");
    hosts::errln!("{counts:?}");
}
