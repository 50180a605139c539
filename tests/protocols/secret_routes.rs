//! A secret that comes by any route is in no output and in no stored file of any command, even of a killed one.

use crate::common::{run, tribunal};
use std::{
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    thread::sleep,
    time::{Duration, Instant},
};

/// What every secret matches, and nothing else.
const SECRET: &str = "zq[A-Z][a-z]+-[0-9]";

const TEST: &str = r#"
workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
load: {clients: 2, rate: 40, time-limit: 2s, op-timeout: 5s}
nemesis: {steps: [{at: 1s, for: 200ms, do: {fault: kill, target: n1}}]}
system:
  name: talkative
  start: [python3, talkative.py, "{{ node.main|port }}", "{{ node.data }}", --admin-password, zqOption-1,
          "redis://:zqUrl-1234@cache", "{{ settings.api_token }}", "{{ settings.client_secret }}", "{{ settings.build }}"]
  env: {SHOP_SIGNING_KEY: zqVariable-1, SHOP_NAMED: "{{ env.NAMED }}"}
  settings: {api_token: none, client_secret: zqSetting-1, build: 1}
  http: {headers: {Authorization: Bearer zqHeader-1, X-Api-Key: zqKey-1234, Cookie: sid=zqCookie-1}}
  read: {get: "/{{ key }}?access_token=zqQuery-1", value: body.value}
  write: {put: "/{{ key }}", json: {value: "{{ value }}"}}
"#;
const VARIABLES: [(&str, &str); 3] = [
    ("SHOP_TOKEN", "zqInherited-1"),
    ("SHOP_DSN", "postgres://shop:zqLogin-1@db/shop"),
    ("NAMED", "zqNamed-1"),
];
const SETTING: &str = "--set api_token=zqFlag-1234";

struct Project(tempfile::TempDir);

impl Project {
    fn new() -> Project {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("tribunal.yaml"), TEST).unwrap();
        fs::write(directory.path().join("talkative.py"), include_str!("talkative.py")).unwrap();
        fs::write(directory.path().join(".env"), "MAIL_PASSWORD = zqDotenv-1\n").unwrap();
        Project(directory)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = tribunal(self.path());
        command
            .args(line.split(' '))
            .envs(VARIABLES)
            .env("GITHUB_STEP_SUMMARY", self.path().join("summary.md"));
        command
    }

    /// The lines with a secret in all that Tribunal has written.
    fn leaks(&self) -> String {
        let mut grep = Command::new("grep");
        grep.args(["-rEao", SECRET, "--exclude=tribunal.yaml", "--exclude=.env", "."])
            .current_dir(self.path());
        run(&mut grep).1
    }

    #[track_caller]
    fn expect(&self, command: &mut Command, codes: &[i32]) -> String {
        let (code, stdout, stderr) = run(command);
        let output = stdout + &stderr;
        assert!(codes.contains(&code), "{command:?}: exit code {code}\n{output}");
        fs::write(self.path().join("output"), &output).unwrap();
        assert_eq!(self.leaks(), "", "{command:?}\n{output}");
        output
    }
}

fn wait_until(what: &str, holds: impl Fn() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < Duration::from_secs(120), "{what}");
        sleep(Duration::from_millis(100));
    }
}

#[test]
fn no_command_prints_or_stores_a_secret() {
    let project = Project::new();
    for (line, codes) in [
        ("run --dry-run", &[0][..]),
        ("explore --dry-run --json", &[0]),
        ("try", &[0]),
        ("bench --rates 20 --warm-up 1s --step-time 1s --json", &[0, 2]),
        (
            "compare --base client_secret=zqBase-1 --new client_secret=zqNew-1234 --nemesis none --budget 6s",
            &[0, 2, 3],
        ),
        ("run --seeds 1..2 --shard 1/2 --store shard", &[1]),
        ("explore --findings findings --faults kill --phases probes --budget 2m --fail-fast", &[1]),
        ("explore --findings findings --phases findings --fail-fast", &[1]),
        ("run --verbose --seed 1", &[1]),
    ] {
        project.expect(&mut project.command(&format!("{line} {SETTING}")), codes);
    }
    let stored: PathBuf = project.path().join("store/latest").canonicalize().unwrap();
    let log = fs::read_to_string(stored.join("nodes/n1.log")).unwrap();
    assert!(log.contains("amqp://shop:***") && log.contains("Bearer ***"), "{log}");
    for (line, codes) in [
        ("check store/latest", &[1][..]),
        ("convert store/latest history.edn", &[0]),
        ("merge shard --store all", &[1, 2]),
    ] {
        project.expect(&mut project.command(line), codes);
    }
    let refusal = project.expect(&mut project.command("shrink store/latest"), &[254]);
    let mut shrink = project.command("shrink store/latest --budget 10s");
    let lost = Vec::from_iter(refusal.split_whitespace().filter(|word| word.starts_with("TRIBUNAL_SECRET_")));
    assert!(
        lost.contains(&"TRIBUNAL_SECRET_AUTHORIZATION") && lost.contains(&"TRIBUNAL_SECRET_API_TOKEN"),
        "{refusal}"
    );
    shrink.envs(lost.iter().zip(1..).map(|(name, number)| (name, format!("zqAgain-{number}-x"))));
    assert!(project.expect(&mut shrink, &[0, 2]).contains("# Secrets were left out"));
}

#[test]
fn a_killed_command_leaves_no_secret() {
    for line in ["run --nemesis none --time-limit 5m", "explore --faults pause --budget 5m"] {
        let project = Project::new();
        let mut command = project.command(&format!("{line} {SETTING}"));
        let mut tester = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let logs = |pattern: &str| {
            let mut grep = Command::new("grep");
            run(grep.args(["-rqE", "--include=n1.log", pattern, "store"]).current_dir(project.path())).0 == 0
        };
        // These are gone even if the watchdog is killed too.
        wait_until("the log is not masked while it grows", || {
            logs(r"Bearer \*") && !logs("zq(Inherited|Login|Named|Option|Flag|Dotenv)")
        });
        assert!(tester.try_wait().unwrap().is_none());
        tester.kill().unwrap();
        tester.wait().unwrap();
        wait_until(&format!("`{line}` has left secrets"), || project.leaks().is_empty());
    }
}
