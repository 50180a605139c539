//! The command of a node, from what a test file says.
//!
//! ```text
//! data folder empty?  write files, run `before`        then: exec the program, or run several side by side
//! ```

use super::template::Template;
use crate::shell::quoted;
use serde::{Deserialize, Serialize, de};
use serde_json::Value as Json;
use std::{path::Path, process::Command};

/// One command, or several.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(untagged)]
pub(super) enum Commands {
    /// None.
    #[default]
    None,
    /// One.
    One(Vec<Template>),
    /// Several.
    Several(Vec<Vec<Template>>),
}

impl Commands {
    pub(super) fn is_empty(&self) -> bool {
        self.all().iter().all(|words| words.is_empty())
    }

    pub(super) fn words_mut(&mut self) -> impl Iterator<Item = &mut Template> {
        let commands = match self {
            Commands::None => &mut [],
            Commands::One(words) => std::slice::from_mut(words),
            Commands::Several(all) => &mut all[..],
        };
        commands.iter_mut().flatten()
    }

    pub(super) fn all(&self) -> Vec<&[Template]> {
        match self {
            Commands::None => vec![],
            Commands::One(words) => vec![words],
            Commands::Several(all) => all.iter().map(Vec::as_slice).collect(),
        }
    }
}

impl<'de> Deserialize<'de> for Commands {
    fn deserialize<D: de::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let wrong = || "a command is a list of arguments; several are a list of such lists".to_owned();
        let words = |json: &Json| -> Result<Vec<Template>, String> {
            let word = |word: &Json| match word {
                Json::String(text) => Template::text(text),
                Json::Number(number) => Template::text(&number.to_string()),
                _ => Err(wrong()),
            };
            json.as_array().ok_or_else(wrong)?.iter().map(word).collect()
        };
        let json = Json::deserialize(d)?;
        let several = json.as_array().is_some_and(|list| list.iter().any(Json::is_array));
        let commands = match several {
            true => json
                .as_array()
                .into_iter()
                .flatten()
                .map(words)
                .collect::<Result<_, _>>()
                .map(Commands::Several),
            false => words(&json).map(Commands::One),
        };
        commands.map_err(de::Error::custom)
    }
}

/// The command that starts a node, by a shell if there is more to do than to run one program.
/// `changed` are those of the `files` that a restart has given new contents.
pub(super) fn command(
    start: &[Vec<String>],
    before: &[Vec<String>],
    files: &[(&str, String)],
    changed: &[(&str, String)],
    data: &Path,
    user: Option<&str>,
) -> Option<Command> {
    let run = |words: &[String]| words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
    let (program, arguments) = start.first()?.split_first()?;
    if start.len() == 1 && before.is_empty() && files.is_empty() && user.is_none() {
        let mut command = Command::new(program);
        command.args(arguments);
        return Some(command);
    }
    let twin =
        data.file_name().and_then(|name| name.to_str()).filter(|name| name.ends_with(hosts::TWIN_SUFFIX));
    let data = quoted(&data.to_string_lossy());
    let made = format!("{data}/{}", hosts::SET_UP_MARKER);
    let mut script = format!("set -e\nif [ ! -e {made} ]; then\nmkdir -p {data}\n");
    let write = |(name, text): &(&str, String)| {
        let file = format!("{data}/{}", quoted(name));
        format!("mkdir -p \"$(dirname {file})\"\nprintf %s {} > {file}\n", quoted(text))
    };
    script.extend(files.iter().map(write));
    before.iter().for_each(|words| script += &format!("{}\n", run(words)));
    let names: String = files.iter().map(|(name, _)| format!("{name}\n")).collect();
    script += &format!("printf %s {} > {made}.new\n", quoted(&names));
    // A power failure must not undo the set-up. It exists only on our FUSE file system, which never
    // sees sync(2): `sync FILE` calls fsync.
    let on_fuse = |command: String| {
        format!("if [ \"$(stat -f -c %t {data} 2>/dev/null)\" = {FUSE_MAGIC} ]; then {command}; fi\n")
    };
    script += &on_fuse(format!("find {data} \\( -type f -o -type d \\) -exec sync {{}} +"));
    script += &format!("mv {made}.new {made}\n{}fi\n", on_fuse(format!("sync {data}")));
    if let Some(twin) = twin {
        // The copied files still name the first process's data directory.
        script.extend(files.iter().filter(|(_, text)| text.contains(twin)).map(write));
    }
    script.extend(changed.iter().map(write));
    script += END_WITH_US;
    match start {
        [one] => script += &format!("exec {}\n", run(one)),
        several => {
            let job = |words: &Vec<String>| format!("(trap : TERM; {} >&3 3>&-; echo $?) &\n", run(words));
            let jobs: String = several.iter().map(job).collect();
            script += &format!("set +e\nexec 3>&1\n{{\n{jobs}}} | {FIRST_EXIT_CODE}");
        }
    }
    if let Some(user) = user {
        let (user, inner) = (quoted(user), quoted(&script));
        script = format!(
            "[ \"$(id -u)\" = 0 ] || exec /bin/sh -c {inner}\nmkdir -p {data} && chown {user} {data} && exec setpriv \
             --reuid {user} --regid \"$(id -g {user})\" --init-groups /bin/sh -c {inner}\n"
        );
    }
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &script]);
    Some(command)
}

/// `FUSE_SUPER_MAGIC` of statfs(2), in hexadecimal.
const FUSE_MAGIC: &str = "65735546";

/// Reads the exit codes of commands that run side by side, and exits with the first; the host then
/// kills the other commands. After SIGTERM it waits for all and exits with the highest. A container
/// engine signals only process 1, which has to pass the signal on.
const FIRST_EXIT_CODE: &str = r#"{ trap 'exit $(sort -n | tail -n 1)' TERM; read -r code; exit $code; } &
trap 'trap "" TERM; [ $$ != 1 ] || kill 0; wait $!; exit $?' TERM
wait $!
"#;

/// Kills the node's processes when the tester is gone. The kernel does that for a single process
/// only, and not if that changes its user. The tester holds the other end of standard input.
///
/// The watchdog forks twice: a server may treat the death of an unknown child as a crash. It ignores
/// the SIGHUP that a paused process group gets when it is orphaned. It kills the group's descendants
/// first, and then the group with itself.
const END_WITH_US: &str = r#"tribunal_outside_group() {
for pid in $(grep -ls "^$1:.$2\$" /proc/[0-9]*/status | cut -d/ -f3); do
grep -qs "^NSpgid:.$$\$" "/proc/$pid/status" || echo "$pid"
tribunal_outside_group PPid "$pid"
done
}
if [ -p /dev/stdin ]; then
( (set +e; trap '' HUP; cat <&3 >/dev/null && kill -9 $(tribunal_outside_group NSpgid $$) 0) & ) 3<&0
fi
"#;

#[cfg(test)]
mod tests {
    use super::*;
    use hosts::{
        children::{Children, Place},
        processes::Processes,
    };
    use nemesis::NodeState;

    #[test]
    fn files_and_commands_before_are_made_once() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("it's data");
        let words = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>();
        let log = data.join("log").display().to_string();
        let start = [words(&[
            "sh",
            "-c",
            "cat \"$0\" >> \"$1\"",
            &data.join("a/b.conf").display().to_string(),
            &log,
        ])];
        let before = [words(&["sh", "-c", "echo before >> \"$0\"", &log])];
        for _ in 0..2 {
            let files = [("a/b.conf", "port 'x'\n".to_owned())];
            assert!(command(&start, &before, &files, &[], &data, None).unwrap().status().unwrap().success());
        }
        assert_eq!(std::fs::read_to_string(&log).unwrap(), "before\nport 'x'\nport 'x'\n");
    }

    /// Starts shell scripts side by side as one node, in `directory`.
    async fn side_by_side(scripts: [&str; 2], directory: &Path) -> Children {
        let start = scripts.map(|script| ["sh", "-c", script].map(str::to_owned).to_vec());
        let mut command = command(&start, &[], &[], &[], directory, None).unwrap();
        command.current_dir(directory);
        let place = Place { name: "n1".into(), log: directory.join("log"), prefix: vec![], detours: None };
        let node = Children::new("test", vec![place]);
        node.start(0, Some(command)).await.unwrap();
        node
    }

    #[tokio::test]
    async fn the_first_command_to_exit_ends_the_node_with_its_exit_code() {
        for scripts in [["sleep 60", "exit 7"], ["exit 7", "trap '' TERM; sleep 60"]] {
            let directory = tempfile::tempdir().unwrap();
            let node = side_by_side(scripts, directory.path()).await;
            node.reap(0).await.unwrap();
            assert_eq!(node.state(0).await, NodeState::Dead("exit code 7".to_owned()));
        }
    }

    #[tokio::test]
    async fn stop_lets_every_command_shut_down() {
        let directory = tempfile::tempdir().unwrap();
        let script =
            |delay| format!("trap 'sleep {delay}; echo down; exit 0' TERM; sleep 60 & echo up; wait");
        let node = side_by_side([&script("0"), &script("0.3")], directory.path()).await;
        let count =
            |line| std::fs::read_to_string(directory.path().join("log")).unwrap().matches(line).count();
        while count("up") < 2 {
            assert_eq!(node.state(0).await, NodeState::Running);
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        node.stop(0).await.unwrap();
        assert_eq!(count("down"), 2);
    }

    #[test]
    fn a_node_ends_with_the_tester() {
        let folder = tempfile::tempdir().unwrap();
        let sleep = || ["sleep", "1000"].map(str::to_owned).to_vec();
        let mut command = command(&[sleep(), sleep()], &[], &[], &[], folder.path(), None).unwrap();
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut node = command.stdin(std::process::Stdio::piped()).spawn().unwrap();
        // As the kernel does it when the tester is killed.
        drop(node.stdin.take());
        assert!(!node.wait().unwrap().success());
    }
}
