//! Follows the README, the tutorial and the guides as a reader would, each from an empty directory.
//! Needs root, Docker, python3 and jq. Comments directly above a code block say what to expect:
//!
//! | comment | meaning |
//! |---|---|
//! | `<!-- file: NAME -->` | the block is saved under this name |
//! | `<!-- exit: 1 -->` | the exit code of each `$` command; 0 by default |
//! | `<!-- prints: TEXT -->` | the block's last command prints this |
//! | `<!-- output: excerpt -->` | the previous command printed the block, except where it has `…` |
//! | `<!-- skip: REASON -->` | why the commands cannot run here |
//! | `<!-- stage: nightly -->` | the commands take minutes, so only the nightly test runs them |
//! | `<!-- in: compose-project -->` | the commands run beside a Compose file, which stands for the reader's |
//!
//! `cargo run --example NAME --` runs the example as it was last built. The nightly test also runs the README's other commands.

mod nightly;
mod pages;

use crate::application::image;
use std::{env, fs, os::unix::fs::symlink, path::Path, process::Command, time::Instant};

/// Runs a command line, and returns its standard output if it exits as expected.
fn execute(command: &str, expected: i32, directory: &Path, bin: &Path) -> Result<String, String> {
    let started = Instant::now();
    let output = Command::new("bash")
        .args(["-o", "pipefail", "-c", command])
        .env("PATH", format!("{}:{}", bin.display(), env::var("PATH").unwrap()))
        .current_dir(directory)
        .output()
        .unwrap();
    println!("{:5.1} s  {command}", started.elapsed().as_secs_f64());
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.code() == Some(expected) {
        Ok(stdout.into_owned())
    } else {
        Err(format!("`{command}`: {}, expected {expected}\n{stdout}{stderr}", output.status))
    }
}

/// Whether the output has the quoted text, however it is wrapped.
fn find(quote: &str, output: &str) -> Result<(), String> {
    let unwrapped = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    match quote.split('…').find(|part| !unwrapped(output).contains(&unwrapped(part))) {
        Some(part) => Err(format!("the page quotes\n{part}\nbut the output is\n{output}")),
        None => Ok(()),
    }
}

/// A Compose project of the starter service, whose API the requests of `init compose` fit.
fn compose_project() -> (tempfile::TempDir, image::Image) {
    let (directory, image) = (tempfile::tempdir().unwrap(), image::Image::of("seats"));
    let project = serde_json::json!({"services": {"api": {
        "image": image.0,
        "command": ["python3", "/service.py", "0.0.0.0:8000", "/tmp"],
        "ports": ["8000:8000"],
        "volumes": ["./service.py:/service.py:ro"],
    }}});
    fs::write(directory.path().join("compose.yaml"), serde_yaml::to_string(&project).unwrap()).unwrap();
    fs::write(directory.path().join("service.py"), include_str!("../src/cli/init/starter_service.py"))
        .unwrap();
    (directory, image)
}

/// The command with the built program in place of `cargo run --example NAME --`.
fn with_built_example(command: &str) -> String {
    let Some((variables, rest)) = command.split_once("cargo run --example ") else {
        return command.to_owned();
    };
    let (name, arguments) = rest.split_once(" -- ").unwrap();
    let program = Path::new(env!("CARGO_BIN_EXE_tribunal")).with_file_name("examples").join(name);
    assert!(program.exists(), "run `cargo build --examples` first");
    format!("{variables}'{}' {arguments}", program.display())
}

/// Returns how many commands ran. `stage` adds the blocks that are marked with it.
fn follow(page: &Path, bin: &Path, stage: Option<&str>) -> Result<usize, String> {
    let directory = tempfile::tempdir().unwrap();
    let (mut output, mut count) = (String::new(), 0);
    for block in pages::read(page).1 {
        if let Some(reason) = block.marks.get("skip") {
            block.commands().for_each(|command| println!("skipped  {command} ({reason})"));
            continue;
        }
        if block.marks.get("stage").is_some_and(|it| Some(it.as_str()) != stage) {
            continue;
        }
        if let Some(name) = block.marks.get("file") {
            fs::write(directory.path().join(name), &block.text).unwrap();
        }
        let expected = block.marks.get("exit").map_or(0, |code| code.parse().unwrap());
        let project = block.marks.get("in").map(|place| {
            assert_eq!(place, "compose-project");
            compose_project()
        });
        let directory = project.as_ref().map_or(&directory, |(directory, _)| directory);
        for command in block.commands() {
            output = execute(&with_built_example(command), expected, directory.path(), bin)?;
            count += 1;
        }
        if let Some(text) = block.marks.get("prints") {
            find(text, &output)?;
        }
        if block.marks.contains_key("output") {
            find(&block.text, &output)?;
        }
    }
    Ok(count)
}

/// One page at a time, so that clusters do not compete for the CPU. `TRIBUNAL_PAGE` selects pages by name.
#[test]
fn the_commands_of_the_manual_do_what_it_says() {
    let bin = tempfile::tempdir().unwrap();
    symlink(env!("CARGO_BIN_EXE_tribunal"), bin.path().join("tribunal")).unwrap();
    let first = ["README.md", "docs/tutorial.md"].map(|page| pages::root().join(page));
    let selected = env::var("TRIBUNAL_PAGE").unwrap_or_default();
    let (mut failures, mut count) = (Vec::new(), 0);
    let all = first.into_iter().chain(pages::below("docs/guides"));
    for page in all.filter(|page| page.to_string_lossy().contains(&selected)) {
        match follow(&page, bin.path(), None) {
            Ok(commands) => count += commands,
            Err(why) => failures.push(format!("{}: {why}", page.display())),
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
    assert!(count > 0, "no command was found");
}
