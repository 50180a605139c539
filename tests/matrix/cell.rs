//! What a column must make of a defect.

use crate::matrix::store::Flaw;
use std::fmt::Display;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Cell {
    Invalid,
    /// The run must not pass. The text says why it need not be invalid.
    NoPass(&'static str),
    /// The test must be refused. The text says why the defect looks like a mistake in the test.
    Refused(&'static str),
    /// The store keeps its claim, for this reason, and must pass.
    Valid(&'static str),
    /// It keeps its claim, but leaves too little evidence for a pass.
    Unknown(&'static str),
    /// It keeps its claim, but may have left too little evidence for a pass.
    NoViolation(&'static str),
    /// Any verdict is right. The text says why the defect may go unseen.
    MayPass(&'static str),
}

pub(crate) const CORRECT: Cell = Cell::Valid("the store is correct");

impl Cell {
    /// What is wrong with this exit code, if anything.
    pub(crate) fn objection(self, column: impl Display, flaw: Flaw, code: i32) -> Option<String> {
        let accepted: &[i32] = match self {
            Cell::Invalid => &[1],
            Cell::NoPass(_) => &[1, 2, 254, 255],
            Cell::Refused(_) => &[254],
            Cell::Valid(_) => &[0],
            Cell::Unknown(_) => &[2],
            Cell::NoViolation(_) => &[0, 2],
            Cell::MayPass(_) => &[0, 1, 2],
        };
        (!accepted.contains(&code))
            .then(|| format!("{column}, {flaw:?}: exit code {code}, expected {self:?}"))
    }
}
