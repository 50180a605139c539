//! Copies this program with its loader and libraries to a volume, so that it runs in any image.

use anyhow::{Context, Result};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

/// The name of the copy of the dynamic loader.
pub(crate) const LOADER: &str = "loader";
/// The name of the copy of this program.
pub(crate) const PROGRAM: &str = "tribunal";

/// Afterwards `DIRECTORY/loader --library-path DIRECTORY DIRECTORY/tribunal` runs this program.
///
/// # Errors
/// If a file cannot be copied, or this system has no dynamic loader.
pub fn install(directory: &Path) -> Result<()> {
    let program = std::env::current_exe()?;
    let listed = Command::new(&program).arg("--version").env("LD_TRACE_LOADED_OBJECTS", "1").output()?;
    let mut files = linked(&String::from_utf8_lossy(&listed.stdout));
    if files.iter().all(|(name, _)| name != LOADER) {
        // A static program. A loader starts those too.
        files.push((LOADER.to_owned(), any_loader().context("this image has no dynamic loader")?));
    }
    files.push((PROGRAM.to_owned(), program));
    for (name, path) in files {
        fs::copy(&path, directory.join(name)).with_context(|| format!("cannot copy {}", path.display()))?;
    }
    Ok(())
}

/// Reads the output of ldd(1): each file with the name under which it is looked up.
fn linked(listing: &str) -> Vec<(String, PathBuf)> {
    let file = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
        [name, "=>", path, _] if !name.starts_with('/') => Some((name.to_owned(), path.into())),
        [path, .., _] if path.starts_with('/') => Some((LOADER.to_owned(), path.into())),
        _ => None,
    };
    listing.lines().filter_map(file).collect()
}

fn any_loader() -> Option<PathBuf> {
    let mut files = ["/lib64", "/lib"].into_iter().flat_map(fs::read_dir).flatten().flatten();
    files.find(|file| file.file_name().to_string_lossy().starts_with("ld-")).map(|file| file.path())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libraries_keep_their_names_and_the_loader_gets_a_fixed_one() {
        let listing = "\tlinux-vdso.so.1 (0x7ffd)\n\tlibc.so.6 => /lib/libc-2.31.so (0x7f01)\n\t/lib64/ld.so.2 (0x7f02)\n";
        let expected = [("libc.so.6", "/lib/libc-2.31.so"), (LOADER, "/lib64/ld.so.2")];
        assert_eq!(linked(listing), expected.map(|(name, path)| (name.to_owned(), path.into())));
        assert_eq!(linked("tribunal 0.1.0\n"), []);
    }
}
