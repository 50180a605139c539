//! Expands the `matrix` of a test into the flags of each cell.

use super::TestFlags;
use crate::{
    diagnostic::Diagnostic,
    scenario::{MatrixSection, limits},
    systems::BUNDLED,
};
use std::path::Path;

impl TestFlags {
    /// These flags for each cell of a test's matrix. What a flag says does not vary.
    fn cells(&self, matrix: &MatrixSection) -> Vec<TestFlags> {
        fn vary<T: Clone>(
            all: Vec<TestFlags>,
            values: &[T],
            of: fn(&mut TestFlags) -> &mut Option<T>,
        ) -> Vec<TestFlags> {
            let each = |mut args: TestFlags| {
                if values.is_empty() || of(&mut args).is_some() {
                    return vec![args];
                }
                let with = |value: &T| {
                    let mut cell = args.clone();
                    *of(&mut cell) = Some(value.clone());
                    cell
                };
                values.iter().map(with).collect()
            };
            all.into_iter().flat_map(each).collect()
        }
        let all = vary(vec![self.clone()], &matrix.system, |args| &mut args.system.system);
        // Only the bundled cluster has a choice of protocols.
        let own = |args: &TestFlags| args.system.system.as_ref().is_none_or(|system| system == BUNDLED);
        let (own, others): (Vec<TestFlags>, Vec<TestFlags>) = all.into_iter().partition(own);
        let mut all = vary(own, &matrix.protocol, |args| &mut args.common.bundled.protocol);
        all.extend(others);
        let all = vary(all, &matrix.nemesis, |args| &mut args.faults.nemesis);
        vary(all, &matrix.nodes, |args| &mut args.common.cluster.nodes)
    }

    /// The flags that make this cell, for the command that runs it again.
    fn of_cell(&self, matrix: &MatrixSection) -> Vec<(&'static str, String)> {
        let system = self.system.system.clone().filter(|_| !matrix.system.is_empty());
        let protocol = self.common.bundled.protocol.filter(|_| !matrix.protocol.is_empty());
        let nemesis = self.faults.nemesis.clone().filter(|_| !matrix.nemesis.is_empty());
        let nodes = self.common.cluster.nodes.filter(|_| !matrix.nodes.is_empty());
        let all = [
            ("--system", system),
            ("--protocol", protocol.map(|protocol| protocol.to_string())),
            ("--nemesis", nemesis),
            ("--nodes", nodes.map(|nodes| nodes.to_string())),
        ];
        all.into_iter().filter_map(|(flag, value)| Some((flag, value?))).collect()
    }
}

/// A cell of the matrix.
pub(in crate::cli) struct Cell {
    pub(in crate::cli) args: TestFlags,
    /// What the test's name ends in here.
    pub(in crate::cli) suffix: String,
    /// What makes this cell, as flags.
    pub(in crate::cli) flags: Vec<(&'static str, String)>,
}

impl Cell {
    pub(in crate::cli) fn all(args: &TestFlags, matrix: &MatrixSection) -> Result<Vec<Cell>, Diagnostic> {
        let MatrixSection { system, protocol, nemesis, nodes } = matrix;
        if !protocol.is_empty() && !system.is_empty() && !system.iter().any(|name| name == BUNDLED) {
            return Err(Diagnostic::plain(format!(
                "`matrix.protocol` is for {BUNDLED}, which is not in `matrix.system`"
            )));
        }
        let sizes = [system.len(), protocol.len(), nemesis.len(), nodes.len()];
        if sizes.into_iter().fold(1, |cells: usize, n| cells.saturating_mul(n.max(1))) > limits::CELLS {
            return Err(Diagnostic::plain(format!(
                "`matrix` has more than the limit of {} cells",
                limits::CELLS
            )));
        }
        let mut cells: Vec<Cell> = Vec::new();
        for cell in args.cells(matrix) {
            let flags = cell.of_cell(matrix);
            let plain = |c: char| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' };
            let stem = |value: &String| {
                Path::new(value).file_stem().unwrap_or_default().to_string_lossy().into_owned()
            };
            let part = |(flag, value): &(&str, String)| match *flag {
                "--nodes" => format!("-{value}-nodes"),
                _ => format!("-{}", stem(value).chars().map(plain).collect::<String>()),
            };
            let mut suffix: String = flags.iter().map(part).collect();
            // Two files in different folders may have the same name.
            if cells.iter().any(|other| other.suffix == suffix) {
                suffix += &format!("-{}", cells.len() + 1);
            }
            cells.push(Cell { args: cell, suffix, flags });
        }
        Ok(cells)
    }
}
