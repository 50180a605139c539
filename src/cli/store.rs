//! Writes `junit.xml` at the top of a store. `--store` may name a directory of the user's, whose files must stay.

use crate::exit::Refused;
use anyhow::{Context, Result};
use std::{
    fs::{self, File},
    io::Read,
    path::Path,
};

const JUNIT: &str = "junit.xml";
/// Every release has written this at the top of the file.
const JUNIT_ROOT: &str = r#"<testsuites name="tribunal""#;

/// Whether a file has content, and lacks `mark` in its first bytes.
pub(super) fn is_foreign(file: &Path, mark: &str) -> bool {
    let mut head = Vec::new();
    let mut read = || File::open(file)?.take(256).read_to_end(&mut head);
    file.is_file() && read().ok() != Some(0) && !String::from_utf8_lossy(&head).contains(mark)
}

/// Refuses a store in which the command's `junit.xml` would replace another program's. Call it before anything runs.
pub(super) fn admit(store: &Path) -> Result<(), Refused> {
    let file = store.join(JUNIT);
    match is_foreign(&file, JUNIT_ROOT) {
        true => Err(Refused(format!(
            "{} was not written by Tribunal, and would be replaced: move it, or choose another directory with --store",
            file.display()
        ))),
        false => Ok(()),
    }
}

pub(super) fn write_junit(store: &Path, xml: &str) -> Result<()> {
    admit(store)?;
    let file = store.join(JUNIT);
    let written =
        fs::create_dir_all(store).and_then(|()| fs::write(&file, &*hosts::secrets::mask_credentials(xml)));
    written.with_context(|| format!("cannot write {}", file.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_report_of_tribunal_is_replaced() {
        let store = tempfile::tempdir().unwrap();
        let (file, new) = (store.path().join(JUNIT), crate::report::junit::render(&[]));
        let of_pytest =
            r#"<?xml version="1.0"?><testsuites name="pytest tests"><testsuite name="tribunal"/>"#;
        let of_release = r#"<?xml version="1.0" encoding="UTF-8"?><testsuites name="tribunal"></testsuites>"#;
        for (old, is_replaced) in
            [(of_pytest, false), ("notes", false), (of_release, true), (&new, true), ("", true)]
        {
            fs::write(&file, old).unwrap();
            assert_eq!(write_junit(store.path(), &new).is_ok(), is_replaced, "{old}");
            assert_eq!(fs::read_to_string(&file).unwrap(), if is_replaced { &new } else { old });
        }
    }
}
