//! No command prints a part of a password, however malformed the URL or the command line is.

use crate::common::{run, tribunal};
use rand::{RngExt, SeedableRng, seq::IndexedRandom};
use rand_chacha::ChaCha8Rng;
use std::{fs, ops::Range};

/// Every part of a password has this, and nothing else does.
const MARK: &str = "zq";
const SEPARATORS: [&str; 16] =
    ["@", "?", "#", "/", "&", ";", ":", "=", ",", " ", "%", "'", "\\", "://", "-", ""];

/// `PW` stands for the password.
const STRINGS: [&str; 13] = [
    "postgres://app:PW@127.0.0.1:1/shop",
    "mysql://app:PW@127.0.0.1:1/shop?charset=utf8",
    "postgresql://127.0.0.1:1/shop?user=app&password=PW",
    "postgresql://app@127.0.0.1:1/shop?password=PW&sslmode=require",
    "jdbc:mysql://127.0.0.1:1/shop;user=app;password=PW",
    "jdbc:postgresql://127.0.0.1:1/shop?user=app;password=PW",
    "postgres:/app:PW@127.0.0.1:1/shop",
    "postgre://app:PW@127.0.0.1:1/shop",
    "DATABASE_URL=postgres://app:PW@127.0.0.1:1/shop",
    "app:PW@tcp(127.0.0.1:1)/shop",
    "host=127.0.0.1 port=1 password=PW dbname=shop",
    "Server=127.0.0.1;Port=1;Pwd=PW",
    "'postgres://app:PW@127.0.0.1:1/shop'",
];

/// `URL` stands for one of [`STRINGS`]. None of these reaches a server.
const COMMANDS: [&str; 22] = [
    "isolation URL --dry-run",
    "isolation URL --dry-run --json",
    "isolation --dry-run -- URL",
    "isolation stray URL --dry-run",
    "isolation --dry-run --levels URL",
    "isolation --dry-run --claims=URL",
    "isolation --dry-run --url URL",
    "URL",
    "run URL --dry-run",
    "run --dry-run --system URL",
    "run --dry-run --system=URL --json",
    "run --dry-run --nemesis URL",
    "run --dry-run --claims URL",
    "run --dry-run --set URL",
    "run --dry-run --rate URL",
    "explore URL --dry-run",
    "bench --dry-run --system URL",
    "try URL",
    "check URL",
    "check -- URL",
    "list URL",
    "help URL",
];

fn check(seeds: Range<u64>) {
    let directory = tempfile::tempdir().unwrap();
    let mut leaks = Vec::new();
    for seed in seeds {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let mut password = if rng.random_bool(0.2) { "12".to_owned() } else { format!("{MARK}a") };
        for part in 0..rng.random_range(1..4) {
            password += &format!("{}{MARK}{part}", SEPARATORS.choose(&mut rng).unwrap());
        }
        let string = STRINGS.choose(&mut rng).unwrap().replace("PW", &password);
        // Without quotes, a shell splits it at its spaces.
        let is_quoted = rng.random_bool(0.7);
        let words =
            COMMANDS[seed as usize % COMMANDS.len()].split(' ').map(|word| word.replace("URL", &string));
        let pieces = |word: String| Vec::from_iter(word.split(|c| c == ' ' && !is_quoted).map(str::to_owned));
        let words = Vec::from_iter(words.flat_map(pieces));
        let (code, stdout, stderr) = run(tribunal(directory.path()).args(&words));
        let output = (stdout + &stderr).to_lowercase();
        if output.contains(MARK) || code == 101 {
            leaks.push(format!("seed {seed}: {words:?}: exit {code}: {output}"));
        }
    }
    assert!(leaks.is_empty(), "{}", leaks.join("\n"));
}

#[test]
fn no_part_of_a_password_is_printed() {
    check(0..176);
}

#[test]
fn a_misplaced_url_leads_to_the_command_that_takes_it() {
    let directory = tempfile::tempdir().unwrap();
    let (code, _, stderr) = run(tribunal(directory.path()).args(["run", "--system", "mysql://a:zq@db/x"]));
    assert!(code == 254 && stderr.contains("isolation URL") && stderr.contains("`at`"), "{stderr}");
}

#[test]
fn a_url_without_a_password_stays_in_its_error() {
    let directory = tempfile::tempdir().unwrap();
    let url = "postgres://app@127.0.0.1:1/shop";
    let (code, _, stderr) = run(tribunal(directory.path()).args(["isolation", url]));
    assert!(code == 255 && stderr.contains(&format!("error: {url}: cannot connect")), "{stderr}");
}

#[test]
fn a_mistake_in_a_test_file_is_quoted_without_its_password() {
    let directory = tempfile::tempdir().unwrap();
    for (keys, expected) in [
        ("at: ['postgres://app:zq@db/shop']", "HOST:PORT"),
        ("at: ['db:1'], settings: {password: zq1, sslmode: require}", "use `tls`"),
        ("at: ['db:1'], settings: {isolation-level: a, password: 'zq1'}", "did you mean `isolation`"),
    ] {
        let text = format!("system: {{name: x, sql: {{dialect: postgres}}, {keys}}}");
        fs::write(directory.path().join("t.yaml"), text).unwrap();
        let (code, _, stderr) = run(tribunal(directory.path()).args(["run", "t.yaml", "--dry-run"]));
        assert!(code == 254 && stderr.contains(expected) && !stderr.contains(MARK), "{stderr}");
    }
}

mod nightly {
    #[test]
    fn no_part_of_many_passwords_is_printed() {
        super::check(176..2_200);
    }
}
