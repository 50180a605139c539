//! Where operations come from.
//!
//! Not a scheduler: when an operation is due is the business of [`crate::pace`].

use crate::Keys;
use checkers::{Op, Ret};
use rand::Rng;

/// Who asks an operation, and when.
#[derive(Clone, Copy, Debug)]
pub struct Asker<'a> {
    /// The process. After an operation of unknown outcome its client goes on as another one.
    pub process: u64,
    /// The node that is asked first.
    pub node: &'a str,
    /// When the operation is due, in nanoseconds since the load began; 0 before and after the load.
    pub due_ns: u64,
}

/// A stream of operations that may learn from what came back.
pub trait Generator: Send {
    /// The next operation.
    fn next(&mut self, asker: &Asker<'_>, rng: &mut dyn Rng) -> Op;
    /// An operation of this process was completed with `Ok`.
    fn completed(&mut self, _process: u64, _op: &Op, _ret: &Ret) {}
    /// An operation ended with an unknown outcome: it may or may not take effect.
    fn indeterminate(&mut self, _op: &Op) {}
    /// What a process still does before it goes: it gives back what it holds.
    fn parting(&mut self, _process: u64) -> Option<Op> {
        None
    }
    /// What is to be asked through every node once the cluster is healed: reads of all that was
    /// ever touched.
    fn final_ops(&self) -> Vec<Op>;
    /// Whether the response to one of [`Generator::final_ops`] lacks a write that must be there. The
    /// system may only be lagging, so the read is repeated until the final reads stop changing.
    fn lags(&self, _op: &Op, _ret: &Ret) -> bool {
        false
    }
    /// Reads of all that a replica holds, if replicas are to be watched: asked of every node, again
    /// and again, through the run and, instead of [`Generator::final_ops`], after it.
    fn samples(&self) -> Vec<Op> {
        vec![]
    }
    /// The keys that it picks from. A test can give them a `distribution` only if it has any.
    fn keys(&mut self) -> Option<&mut Keys> {
        None
    }
}
