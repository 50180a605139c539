//! The echo workload: the first that a new node is tried with.
//!
//! Operations: `echo text`. Nodes in typed languages expect a string, as Maelstrom sends it.
//!
//! Judged by `echo`.

use crate::{Asker, Generator, Workload, WorkloadSpec};
use checkers::{Op, Ret};
use rand::Rng;

/// The echo workload.
#[derive(Debug)]
pub struct Echo;

impl Workload for Echo {
    fn name(&self) -> &'static str {
        "echo"
    }

    fn doc(&self) -> &'static str {
        "each response must repeat its request's payload (Maelstrom)"
    }

    fn checkers(&self) -> &'static [&'static str] {
        &["echo"]
    }

    fn operations(&self, _: &WorkloadSpec) -> Vec<&'static str> {
        vec!["echo"]
    }

    fn generator(&self, _: &WorkloadSpec) -> Box<dyn Generator> {
        Box::new(Numbers(0))
    }
}

struct Numbers(u64);

impl Generator for Numbers {
    fn next(&mut self, _: &Asker<'_>, _: &mut dyn Rng) -> Op {
        self.0 += 1;
        Op::Custom { f: "echo".into(), key: None, value: format!("Please echo {}", self.0).into() }
    }

    fn completed(&mut self, _: u64, _: &Op, _: &Ret) {}

    fn final_ops(&self) -> Vec<Op> {
        vec![]
    }
}
