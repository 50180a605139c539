//! Quick checks of the manual: the README's main command, links and test files.
//! `tests/manual.rs` executes the other commands.

#[path = "manual/pages.rs"]
mod pages;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

fn manual() -> impl Iterator<Item = PathBuf> {
    ["README.md", "CHANGELOG.md"].map(|page| pages::root().join(page)).into_iter().chain(pages::below("docs"))
}

/// The exit code and the output of `tribunal`.
fn tribunal(directory: &Path, args: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tribunal"));
    // The variable that an example names in `password-env`.
    command.env("API_TOKEN", "example");
    let output = command.args(args.split_whitespace()).current_dir(directory).output().unwrap();
    (output.status.code(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

#[test]
fn the_main_commands_of_the_readme_work() {
    let (_, blocks) = pages::read(&pages::root().join("README.md"));
    let commands: Vec<_> = blocks.iter().flat_map(pages::Block::commands).collect();
    assert_eq!(commands[..2], ["cargo run -- run", "cargo test --workspace"]);
    let directory = tempfile::tempdir().unwrap();
    // Simulated, to be quick; `main_job` does it on real processes.
    let (code, output) = tribunal(directory.path(), "run --on sim --seed 1");
    assert_eq!(code, Some(0), "{output}");
    let tutorial = pages::read(&pages::root().join("docs/tutorial.md")).1;
    let with_bug =
        tutorial.iter().flat_map(pages::Block::commands).find(|command| command.contains("--bug")).unwrap();
    let (code, output) = tribunal(directory.path(), with_bug.strip_prefix("tribunal ").unwrap());
    assert_eq!(code, Some(1), "{output}");
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(page: &Path) -> Vec<String> {
    let (prose, _) = pages::read(page);
    let headings = prose.lines().filter(|line| line.starts_with('#'));
    let dropped = |c: char| !c.is_alphanumeric() && !" -_".contains(c);
    headings.map(|line| line.replace(dropped, "").trim().to_lowercase().replace(' ', "-")).collect()
}

#[test]
fn relative_links_and_anchors_resolve() {
    let (mut broken, mut count) = (Vec::new(), 0);
    let folders = "benches checkers examples hosts nemesis reference-impl src workloads";
    for page in manual().chain(folders.split(' ').flat_map(pages::below)) {
        let (prose, _) = pages::read(&page);
        let links = prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        for link in links.filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
            if !(target.exists() && (anchor.is_empty() || anchors(&target).iter().any(|a| a == anchor))) {
                broken.push(format!("{}: {link}", page.display()));
            }
            count += 1;
        }
    }
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    assert!(count > 100, "only {count} links were found");
}

#[test]
fn the_rust_guide_quotes_the_files_of_the_example() {
    let blocks = pages::read(&pages::root().join("docs/guides/rust-library.md")).1;
    let adapter = include_str!("../examples/raft-store/adapter/main.rs");
    for (text, file) in [
        ("#[test]", include_str!("../examples/raft-store/tests/faults.rs")),
        ("[[test]]", include_str!("../examples/raft-store/adapter/manifest.toml")),
        ("impl Adapter", adapter),
        ("impl Looker", adapter),
    ] {
        let shown = blocks.iter().find(|block| block.text.contains(text)).expect(text);
        assert!(file.contains(&shown.text), "the guide differs from the example:\n{}", shown.text);
    }
}

#[test]
fn yaml_blocks_are_valid_test_files() {
    let (mut refused, mut count) = (Vec::new(), 0);
    let directory = tempfile::tempdir().unwrap();
    for page in manual() {
        let blocks = pages::read(&page).1.into_iter();
        for block in blocks.filter(|block| block.language == "yaml" && !block.marks.contains_key("skip")) {
            fs::write(directory.path().join("test.yaml"), &block.text).unwrap();
            let (code, output) = tribunal(directory.path(), "run test.yaml --dry-run");
            if code != Some(0) {
                refused.push(format!("{}: {output}", page.display()));
            }
            count += 1;
        }
    }
    assert!(refused.is_empty(), "{}", refused.join("\n"));
    assert!(count > 10, "only {count} test files were found");
}
