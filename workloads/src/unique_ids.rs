//! The unique-ids workload: no id is given twice.
//!
//! Operations: `generate k`.
//!
//! Judged by `unique-ids`.

use crate::{Asker, Generator, Workload, WorkloadSpec};
use checkers::{Key, Op, Ret};
use rand::Rng;

/// The unique-ids workload.
#[derive(Debug)]
pub struct UniqueIds;

impl Workload for UniqueIds {
    fn name(&self) -> &'static str {
        "unique-ids"
    }

    fn doc(&self) -> &'static str {
        "id generation; all ids must be unique"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["unique-ids"]
    }

    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["generate"]
    }

    fn generator(&self, _: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Ids)
    }
}

struct Ids;

impl Generator for Ids {
    fn next(&mut self, _: &Asker<'_>, _: &mut dyn Rng) -> Op {
        Op::Generate { key: Key::Int(0) }
    }

    fn completed(&mut self, _: u64, _: &Op, _: &Ret) {}

    fn final_ops(&self) -> Vec<Op> {
        vec![Op::Generate { key: Key::Int(0) }]
    }
}
