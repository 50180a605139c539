//! Random secrets are in no output and in no stored file, under any quoting, and a report's script still works.
//!
//! Each seed draws four secrets. `TRIBUNAL_SECRET_SEEDS` sets the number of seeds.

use super::{can, run, tribunal};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use std::{fs, path::Path, process::Command};

const VARIABLES: [&str; 4] = ["A", "B", "C", "D"];

const COMMON: &str = r#"
workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
load: {clients: 2, rate: 200, time-limit: 1s, op-timeout: 20s}
nemesis: none
system:
  name: indiscreet
  version: [python3, indiscreet.py, version]
  env: {KEY: "{{ env.A }}"}
  settings: {token: "{{ env.C }}", password-env: D}
"#;
const EMBEDDED: &str = r#"
  embedded: [python3, indiscreet.py, embedded, "{{ env.B }}", "{{ env.A|urlencode }}", "{{ ('me:' ~ env.B)|b64 }}"]
  operations: [read, write]
"#;
const HTTP: &str = r#"
  start: [python3, indiscreet.py, http, "{{ node.main|port }}", "{{ env.B }}"]
  files: {config: "{{ settings|json }}"}
  read: {get: "/{{ key }}?t={{ env.A }}", value: body.value}
  write: {put: "/{{ key }}", json: {value: "{{ value }}", token: "{{ settings.token }}"}}
"#;

/// From 8 to 32 printable characters, of which many need quoting.
fn secrets(seed: u64) -> [String; 4] {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let alphabet = Vec::from_iter((' '..='~').chain("'\"\\^$&%< é".repeat(2).chars()));
    [8..9, 8..16, 12..24, 24..33].map(|lengths| {
        (0..random.random_range(lengths)).map(|_| alphabet.choose(&mut random).unwrap()).collect()
    })
}

fn leaks(directory: &Path, secrets: &[String]) -> String {
    let (code, found, stderr) =
        run(Command::new("python3").args(["-c", include_str!("unquote.py")]).arg(directory).args(secrets));
    assert_eq!(code, 0, "{stderr}");
    found
}

/// Runs `test` for each seed in a directory of its own, with a function that runs a command line.
fn assert_nothing_leaks(test: impl Fn(&Path, &[String], &dyn Fn(&str) -> (i32, String))) {
    if !can("python3", Command::new("python3").arg("-V").output().map(drop).map_err(|e| e.to_string())) {
        return;
    }
    let seeds = std::env::var("TRIBUNAL_SECRET_SEEDS").map_or(1, |count| count.parse().unwrap());
    for seed in 0..seeds {
        let (directory, secrets) = (tempfile::tempdir().unwrap(), secrets(seed));
        let root = directory.path();
        let write = |name: &str, text: &str| fs::write(root.join(name), text).unwrap();
        write("indiscreet.py", include_str!("indiscreet.py"));
        for (name, rest) in
            [("embedded", EMBEDDED), ("http", HTTP), ("broken", &HTTP.replace("http,", "broken,"))]
        {
            write(&format!("{name}.yaml"), &format!("{COMMON}{rest}"));
        }
        test(root, &secrets, &|line| {
            let (code, stdout, stderr) =
                run(tribunal(root).envs(VARIABLES.iter().zip(&secrets)).args(line.split(' ')));
            let output = stdout + &stderr;
            write(&format!("output of {}", line.replace('/', " ")), &output);
            (code, output)
        });
        assert_eq!(leaks(root, &secrets), "", "seed {seed}: {secrets:?}");
    }
}

#[test]
fn the_search_for_leaks_finds_every_spelling_of_the_program() {
    assert_nothing_leaks(|root, secrets, _| {
        let mut program = Command::new("python3");
        program.arg(root.join("indiscreet.py")).arg("broken").envs(VARIABLES.iter().zip(secrets));
        let (log, files, spellings) =
            (run(&mut program).2, tempfile::tempdir().unwrap(), 7 * 7 * secrets.len());
        for (number, line) in log.lines().take(spellings).enumerate() {
            fs::write(files.path().join(number.to_string()), line).unwrap();
        }
        assert_eq!(leaks(files.path(), secrets).lines().count(), spellings, "{secrets:?}");
    });
}

#[test]
fn runs_and_their_errors_have_no_secret() {
    assert_nothing_leaks(|_, _, tribunal| {
        for (line, expected) in [
            ("run http.yaml --dry-run", "indiscreet"),
            ("run embedded.yaml --dry-run --json", "{{ env.C }}"),
            ("try http.yaml", "$A"),
            ("try embedded.yaml", "$B"),
            ("run broken.yaml", "cannot start with"),
            ("run embedded.yaml --seed 1 --verbose", "linearizable"),
        ] {
            let (_, output) = tribunal(line);
            assert!(output.contains(expected), "{line}: {output}");
        }
    });
}

#[cfg(target_os = "linux")]
#[test]
fn the_script_of_a_report_reads_its_secrets_from_the_environment() {
    assert_nothing_leaks(|root, secrets, tribunal| {
        let (code, output) = tribunal(
            "explore embedded.yaml --phases crash-images --faults power-failure --budget 2m --fail-fast --seed 1",
        );
        assert_eq!(code, 1, "{output}");
        let mut files =
            fs::read_dir(root.join("store/latest/findings")).unwrap().map(|it| it.unwrap().path());
        let report =
            fs::read_to_string(files.find(|it| it.extension() == Some("md".as_ref())).unwrap()).unwrap();
        let script = report.rsplit_once("```sh\n").unwrap().1.split_once("\n```").unwrap().0;
        assert!(report.contains("- `A`\n- `B`\n- `C`\n- `D`\n"), "{report}");
        // The program answers only if each secret has reached it unchanged.
        let (_, stdout, stderr) = run(Command::new("sh")
            .args(["-c", script])
            .current_dir(root.join("store/latest/findings"))
            .env("TMPDIR", root)
            .envs(VARIABLES.iter().zip(secrets)));
        assert!(script.contains("KEY=\"$A\"") && stdout.contains("hello"), "{script}\n{stderr}");
    });
}
