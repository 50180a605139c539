//! Runs the commands of the README that the default test leaves out, exactly as they are printed: those that build the
//! project, the one whose finding it quotes, and those in its prose. Needs etcd too.

use super::{execute, find, follow, pages};
use std::{fs, os::unix::fs::symlink, path::Path};

/// The files of the checkout that git knows, as in a fresh clone.
fn clone_into(directory: &Path) {
    let copy = format!("git ls-files -z | xargs -0 cp -P --parents -t '{}'", directory.display());
    execute(&copy, 0, pages::root(), directory).unwrap();
}

#[test]
fn the_first_commands_of_the_readme_work_in_a_fresh_clone() {
    let [clone, home] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    clone_into(clone.path());
    let blocks = pages::read(&pages::root().join("README.md")).1;
    // Neither the flags of this build nor the user's own installation take part.
    let reader = format!(
        "unset RUSTFLAGS RUSTC_WRAPPER RUSTC_WORKSPACE_WRAPPER ${{!CARGO_PROFILE_@}} CARGO_TARGET_DIR ${{!NEXTEST@}}; \
         export CARGO_INSTALL_ROOT='{}'",
        home.path().display()
    );
    let bin = home.path().join("bin");
    for command in blocks[0].commands() {
        execute(&format!("{reader}; {command}"), 0, clone.path(), &bin).unwrap_or_else(|why| panic!("{why}"));
    }
    assert!(bin.join("tribunal").is_file(), "nothing was installed");
}

#[test]
fn the_commands_in_the_prose_of_the_readme_work_and_its_finding_is_found() {
    let [directory, bin] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    symlink(env!("CARGO_BIN_EXE_tribunal"), bin.path().join("tribunal")).unwrap();
    let run = |command: &str, expected| {
        execute(command, expected, directory.path(), bin.path()).unwrap_or_else(|why| panic!("{why}"))
    };
    let (prose, blocks) = pages::read(&pages::root().join("README.md"));
    let mut pages_drawn = 0;
    for command in prose.split('`').skip(1).step_by(2).filter(|span| span.starts_with("tribunal ")) {
        run(command, 0);
        let files = fs::read_dir(directory.path().join("store/latest")).unwrap().flatten();
        let is_page = |file: &fs::DirEntry| file.path().extension().is_some_and(|it| it == "html");
        assert!(files.into_iter().any(|file| is_page(&file)), "`{command}` left no page");
        fs::remove_dir_all(directory.path().join("store")).unwrap();
        pages_drawn += 1;
    }
    assert!(pages_drawn > 0, "no command was found");
    let quoted = blocks.iter().filter(|block| block.language == "text");
    let (command, output) =
        quoted.filter_map(|it| it.text.strip_prefix("$ ")?.split_once('\n')).next().unwrap();
    // The operations and their times differ from run to run.
    find(output.lines().next().unwrap(), &run(command, 1)).unwrap();
}

#[test]
fn the_guide_leads_from_a_test_file_to_a_fixed_finding() {
    let bin = tempfile::tempdir().unwrap();
    symlink(env!("CARGO_BIN_EXE_tribunal"), bin.path().join("tribunal")).unwrap();
    let page = pages::root().join("docs/guides/your-system.md");
    let commands = pages::read(&page).1.iter().flat_map(pages::Block::commands).count();
    assert_eq!(follow(&page, bin.path(), Some("nightly")), Ok(commands));
}
