//! Tells `src/version.rs` which commit is being built, and at which optimisation level.

use std::{env, fs, path::Path, process::Command};

fn main() {
    watch(Path::new("build.rs"));
    let level = env::var("OPT_LEVEL").expect("cargo sets it");
    println!("cargo::rustc-env=TRIBUNAL_BUILD_OPT_LEVEL={level}");
    let commit = packaged_commit().or_else(checked_out_commit).unwrap_or_default();
    println!("cargo::rustc-env=TRIBUNAL_BUILD_COMMIT={commit}");
    let version = env!("CARGO_PKG_VERSION");
    match commit.get(..12) {
        Some(short) => println!("cargo::rustc-env=TRIBUNAL_BUILD_VERSION={version} ({short})"),
        None => println!("cargo::rustc-env=TRIBUNAL_BUILD_VERSION={version}"),
    }
}

/// The commit that `cargo package` recorded.
fn packaged_commit() -> Option<String> {
    let record = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let mut strings = record.split('"').skip_while(|part| *part != "sha1");
    strings.nth(2).map(str::to_owned)
}

/// The commit of this directory's own repository.
fn checked_out_commit() -> Option<String> {
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD", "reftable/tables.list"].into_iter().chain(branch.as_deref()) {
        let file = git(&["rev-parse", "--git-path", name])?;
        let mut places = Path::new(&file).ancestors();
        // A packed branch has no file until the next commit creates one in its directory.
        let place = if name.starts_with("refs/") { places.find(|path| path.exists()) } else { places.next() };
        watch(place?);
    }
    git(&["rev-parse", "--verify", "--quiet", "HEAD"])
}

/// With `--git-dir`, git does not search for a repository that merely encloses these sources.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir=.git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// Runs this script again when `path` changes. A missing path would do so in every build.
fn watch(path: &Path) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
