//! Names the files of a recording.

pub(crate) use nemesis::names::{Names, common_pattern};

/// A path with secrets, numbers and generated parts replaced by `#`.
pub(crate) fn file_name(names: &Names, path: &str) -> String {
    // A secret would not be recognised once its digits are gone.
    names.mask(&hosts::secrets::replace(path, |_, _| Some("#".to_owned())))
}
