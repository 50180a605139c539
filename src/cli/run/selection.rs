//! The flags of `run` that choose and configure a system, for commands that make their own plans.

use super::{Args, Cell, resolve};
use crate::{
    cli::{heading, settings::Settings},
    diagnostic::Diagnostic,
    installed,
    scenario::{ANY, Environment, TestFile},
    systems::Protocol,
};
use clap::{Args as _, FromArgMatches};
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Selection {
    /// A test file or a built-in test [default: the bundled cluster]
    #[arg(value_name = "FILE|NAME")]
    pub(in crate::cli) test: Option<String>,
    /// The system under test: a name (see `tribunal list`), or a file that declares one
    #[arg(long, value_name = "FILE|NAME", help_heading = heading::SYSTEM)]
    system: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Where the nodes run
    #[arg(long, help_heading = heading::SYSTEM)]
    on: Option<Environment>,
    /// Test the services of this Compose file
    #[arg(long, value_name = "FILE", help_heading = heading::SYSTEM)]
    compose: Option<PathBuf>,
    /// The Compose services that clients talk to, unless the system has roles
    #[arg(long, value_name = "NAME,…", requires = "compose", value_delimiter = ',', help_heading = heading::SYSTEM)]
    service: Vec<String>,
    /// Number of nodes [default: the test's; `explore` mostly takes 3]
    #[arg(long, value_parser = crate::cli::maelstrom::node_count, help_heading = heading::SYSTEM)]
    nodes: Option<u32>,
    /// The consistency model to check, in place of the system's default
    #[arg(long, value_name = "MODEL", value_delimiter = ',', help_heading = heading::CHECKING)]
    claims: Vec<String>,
    /// The replication protocol
    #[arg(long, help_heading = heading::BUNDLED)]
    protocol: Option<Protocol>,
    /// Inject a bug (see `tribunal list bugs`), without the test and the plan that reveal it
    #[arg(long, value_name = "NAME", help_heading = heading::BUNDLED)]
    bug: Option<String>,
    #[command(flatten)]
    pub(in crate::cli) kubernetes: crate::cli::kubernetes::Flags,
}

impl Selection {
    /// The test with the flags applied, for its own workload or for another.
    pub(in crate::cli) fn load(&self, workload: Option<&str>) -> Result<TestFile, Diagnostic> {
        resolve::configure(&self.args(workload)?, 0)
    }

    /// The same for each cell of the test's matrix, with the cell's name. Without a matrix that is empty.
    pub(in crate::cli) fn cells(
        &self,
        workload: Option<&str>,
    ) -> Result<Vec<(String, TestFile)>, Diagnostic> {
        let args = self.args(workload)?;
        let matrix = resolve::load(&args, installed::default_test)?.scenario.matrix;
        let load = |cell: Cell| {
            Ok((cell.suffix.trim_start_matches('-').to_owned(), resolve::configure(&cell.args, 0)?))
        };
        Cell::all(&args, &matrix)?.into_iter().map(load).collect()
    }

    fn args(&self, workload: Option<&str>) -> Result<Args, Diagnostic> {
        if self.test.as_deref() == Some(ANY) {
            return Err(Diagnostic::plain(
                "the test `any` draws a system's settings; name a system or a test file",
            ));
        }
        let no_flags = Args::augment_args(clap::Command::new("run")).get_matches_from(["run"]);
        let mut args = Args {
            test: self.test.clone(),
            system: self.system.clone(),
            workload: workload.map(str::to_owned),
            settings: self.settings.clone(),
            on: self.on,
            kubernetes: self.kubernetes.clone(),
            compose: self.compose.clone(),
            service: self.service.clone(),
            nodes: self.nodes,
            claims: self.claims.clone(),
            protocol: self.protocol,
            ..Args::from_arg_matches(&no_flags).map_err(|error| Diagnostic::plain(error.to_string()))?
        };
        // As a setting, since `run --bug` would also choose the test that reveals it.
        args.settings.set.extend(self.bug.iter().map(|bug| ("bug".to_owned(), bug.as_str().into())));
        Ok(args)
    }
}
