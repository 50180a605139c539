//! What earlier releases made public, and the crate no longer uses: moved modules, and the released
//! description of a test.

pub(crate) mod functions;
pub(crate) mod plan;
pub mod run;
pub(crate) mod scenario;
pub(crate) mod sections;

pub use hosts::{agent, clean, owner, store};

/// Now the root of `hosts`.
pub mod cluster {
    pub use hosts::{Blueprint as Surroundings, TestedCluster as Defendant, *};

    /// Now `hosts::blueprint`.
    pub mod surroundings {
        pub use hosts::Blueprint as Surroundings;
    }

    /// Now `hosts::firewall`.
    pub mod firewall {
        pub use hosts::firewall::{AgentOpener as Doors, LinkEnd as Spot, *};
    }
}

/// Now `hosts::machine` and `hosts::program`.
pub mod machine {
    pub use hosts::{
        machine::*,
        program::{find as program, path, quiet},
    };
}

/// Functions of `judge` whose work `tribunal check` now does.
pub(crate) mod judge {
    use crate::{cli::check::input::Input, runner::progress};
    use checkers::{
        History,
        formats::{Format, Options},
    };
    use indicatif::ProgressBar;
    use std::{
        fs::File,
        io::Read,
        path::{Path, PathBuf},
    };

    pub use super::functions::{bounded, checker, judge};
    pub use crate::cli::check::input::note_torn;

    /// Reads a history in any format, and says which it was.
    pub fn read_any(path: &Path, options: &Options) -> anyhow::Result<(History, Format)> {
        Input::locate(path)?.load(options).map(|loaded| (loaded.history, loaded.format))
    }

    /// A progress bar for reading a file.
    pub fn reading(path: &Path, file: File) -> (ProgressBar, impl Read) {
        let bar = progress::of_work(
            &format!("reading {}", path.display()),
            file.metadata().ok().map(|file| file.len()),
        );
        (bar.clone(), bar.wrap_read(file))
    }

    /// The file itself, or the history in a run's directory.
    pub fn history_file(path: &Path) -> PathBuf {
        if path.is_dir() { path.join("history.jsonl") } else { path.to_owned() }
    }

    /// Says on standard error that a history is truncated, if it is.
    pub fn note_cut(path: &Path, history: &History) {
        note_torn(path, history.cut.as_ref());
    }
}
