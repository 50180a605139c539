//! Which program the nodes of a system run, and its version.

use super::{Declared, template};
use crate::adapter::Program;
use serde_json::json;
use std::{
    ffi::OsString,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

/// Each built-in system's server. All but ZooKeeper, a jar, support `--version`.
const SERVERS: [(&str, &str); 6] = [
    ("etcd", "etcd"),
    ("redis", "redis-server"),
    ("postgres", "postgres"),
    ("mysql", MYSQLD[0]),
    ("nats", "nats-server"),
    (ZOOKEEPER, ZOOKEEPER),
];
/// The names of the server of MySQL and of MariaDB.
const MYSQLD: [&str; 2] = ["mysqld", "mariadbd"];
const ZOOKEEPER: &str = "zookeeper";
/// Programs that only run another one, by name without a version suffix.
const LAUNCHERS: [&str; 10] =
    ["sh", "bash", "env", "exec", "sleep", "python", "node", "ruby", "perl", "java"];

impl Declared {
    /// `PATH` for the system's commands, if it has a directory of its own.
    pub(super) fn path_variable(&self) -> Option<(&'static str, OsString)> {
        let mut path = std::path::absolute(self.path.as_ref()?).ok()?.into_os_string();
        path.push(":");
        path.push(std::env::var_os("PATH").unwrap_or_default());
        Some(("PATH", path))
    }

    /// Says so if `path` lacks the program, so that an installed one would be tested in its place.
    pub(super) fn wrong_path(&self) -> Option<String> {
        let path = self.path.as_ref()?;
        if !path.is_dir() {
            return Some(format!("`{}` is not a directory of programs", path.display()));
        }
        let words = self.command_words();
        let (found, wanted) = match self.server() {
            Some(ZOOKEEPER) => {
                (zookeeper_jar(&path.join("../lib")).is_some(), "../lib/zookeeper-VERSION.jar")
            }
            Some("mysqld") => (mysqld(path).is_some(), "mysqld or mariadbd"),
            Some(server) => (is_executable(&path.join(server)), server),
            // A script of the user's may run any program.
            None if self
                .own_program()
                .is_some_and(|program| !words.iter().any(|w| self.on_path(w).as_ref() == Some(&program))) =>
            {
                (entries(path).any(|entry| is_executable(&entry)), "any program")
            }
            None => (
                words.iter().any(|w| !w.contains('/') && is_executable(&path.join(w))),
                "a program that the system runs",
            ),
        };
        (!found).then(|| format!("`{}` does not contain {wanted}", path.display()))
    }

    /// The user's own program, if neither it nor a command names any other program in `path`.
    pub(crate) fn program_despite_path(&self) -> Option<PathBuf> {
        let path = self.path.as_ref().filter(|_| self.server().is_none() && self.wrong_path().is_none())?;
        let (program, words) = (self.own_program()?, self.command_words());
        // An interpreter takes its script from the working directory, and not from the PATH.
        let is_script = |pair: &&[String]| {
            program.ends_with(&pair[1]) && !["exec", "env", "-c"].contains(&pair[0].as_str())
        };
        let local = words.windows(2).find(is_script).map(|pair| PathBuf::from(&pair[1]));
        let program = local.filter(|file| file.is_file()).unwrap_or(program);
        let called = words_of_script(&program);
        let is_used = |entry: PathBuf| {
            let name = entry.file_name().unwrap_or_default().to_string_lossy();
            match entry.file_name() == program.file_name() {
                true => entry.canonicalize().ok() == program.canonicalize().ok(),
                false => words.iter().chain(&called).any(|word| *word == name),
            }
        };
        let is_any_used = entries(path).filter(|entry| is_executable(entry)).any(is_used);
        (!is_any_used).then_some(program)
    }

    /// Says so if `path` has the program of `start`, but the test names another build of it by its location.
    pub(super) fn other_build(&self) -> Option<String> {
        let path = self.path.as_ref().filter(|_| self.server().is_none())?;
        let program = self.own_program()?;
        let called = words_of_script(&program);
        // A script that takes its server from `path` may take its tools from anywhere.
        let is_unused = self.program_despite_path().is_some();
        let located = called.iter().filter(|word| is_unused && word.contains('/')).map(Path::new);
        let other = located.chain([program.as_path()]).find(|other| {
            let Some(name) = other.file_name() else { return false };
            let wanted = path.join(name);
            // A wrapper may have the name of the program that it takes from the PATH.
            let is_also_searched = called.iter().any(|word| name == word.as_str());
            is_executable(other)
                && is_executable(&wanted)
                && !is_launcher(other)
                && !is_also_searched
                && wanted.canonicalize().ok() != other.canonicalize().ok()
        })?;
        Some(format!(
            "`--bin` and `path` only extend the PATH, so the test would still run {} and not the build in `{}`; name \
             the program without a directory",
            other.display(),
            path.display()
        ))
    }

    /// A file that its commands take from the working directory, although `directory` has another of that name.
    pub(crate) fn shadowed_file(&self, directory: &Path) -> Option<String> {
        self.command_words().into_iter().find(|word| {
            let [here, there] =
                [PathBuf::from(word), directory.join(word)].map(|path| path.canonicalize().ok());
            here.zip(there).is_some_and(|(here, there)| here != there && here.is_file())
        })
    }

    /// The program that the nodes run on this machine. A user's program is asked for its version only
    /// through `version`: given an option that it does not know, it might start serving.
    pub(crate) fn program(&self) -> Result<Option<Program>, String> {
        let server = self.server();
        let path = match server {
            _ if !self.at.is_empty() => Some(self.addresses().join(", ").into()),
            Some(ZOOKEEPER) => {
                let first = std::env::split_paths(&self.search_path()).next().unwrap_or_default();
                zookeeper_jar(&first.join("../lib")).or_else(|| zookeeper_jar("/usr/share/java".as_ref()))
            }
            Some("postgres") => self.on_path("postgres").or_else(debian_postgres),
            Some("mysqld") => std::env::split_paths(&self.search_path())
                .chain(["/usr/sbin".into()])
                .find_map(|it| mysqld(&it)),
            Some(server) => self.on_path(server),
            None => self.own_program(),
        };
        let Some(path) = path else { return Ok(None) };
        let asked = template::command(&self.version, &self.scope(&self.sample(1), "run", json!({})))?;
        let version = match (asked.split_first(), server) {
            (Some((program, arguments)), _) => {
                let mut command = Command::new(self.on_path(program).unwrap_or(program.into()));
                Some(
                    first_line(command.args(arguments))
                        .map_err(|why| format!("the command `version` failed: {why}"))?,
                )
            }
            (None, Some(ZOOKEEPER)) => path.file_stem().map(|stem| stem.to_string_lossy().into_owned()),
            (None, Some(_)) => first_line(Command::new(&path).arg("--version")).ok(),
            (None, None) => None,
        };
        let crc32 = std::fs::read(&path).ok().map(|bytes| format!("{:08x}", crc32fast::hash(&bytes)));
        let path = hosts::secrets::mask(&path.to_string_lossy()).into_owned();
        Ok(Some(Program { path, version, crc32 }))
    }

    /// The server of a built-in system, unless the test starts something else.
    fn server(&self) -> Option<&'static str> {
        let (_, server) = SERVERS.iter().find(|(system, _)| *system == self.name)?;
        let named = |word: &String| word == server || *server == ZOOKEEPER && word.contains(ZOOKEEPER);
        (self.built_in()?.start == self.start || self.command_words().iter().any(named)).then_some(server)
    }

    /// The words of the system's commands, with those inside shell scripts.
    fn command_words(&self) -> Vec<String> {
        let scope = self.scope(&self.sample(3), "run", json!({}));
        let bin = self.settings.get("bin").and_then(|bin| bin.as_str()).map(str::to_owned);
        let commands = self
            .start
            .all()
            .into_iter()
            .chain(self.embedded.as_deref())
            .chain(self.before.all())
            .chain([&self.client[..]]);
        let words =
            bin.into_iter().chain(commands.flat_map(|c| template::command(c, &scope).unwrap_or_default()));
        let split = |word: String| match Path::new(&word).is_file() {
            true => vec![word],
            false => {
                // A script usually prepares first, and ends with the server.
                let commands = word.rsplit(['\n', ';', '&']);
                commands
                    .flat_map(|c| c.split([' ', '\'', '"']))
                    .filter(|w| !w.is_empty())
                    .map(str::to_owned)
                    .collect()
            }
        };
        words.flat_map(split).collect()
    }

    /// The files that the words of its commands name.
    pub(super) fn named_files(&self) -> Vec<PathBuf> {
        let file = |word: &String| {
            self.on_path(word).or_else(|| std::path::absolute(word).ok().filter(|p| p.is_file()))
        };
        self.command_words().iter().filter_map(file).collect()
    }

    /// The files that any of its commands name once their templates are filled in. Stored campaigns have a hash of
    /// these in order, so those that are whole words stay in front.
    pub(super) fn files_of_commands(&self) -> Vec<PathBuf> {
        let (parts, templates) = (self.parts(), self.command_templates());
        let mut all: Vec<PathBuf> = parts.iter().flat_map(Declared::named_files).collect();
        for part in parts.iter().filter(|_| !self.runs_only_built_in_commands()) {
            let scope = part.scope(&part.sample(3), "run", json!({}));
            let words =
                templates.iter().flat_map(|it| template::command(std::slice::from_ref(it), &scope)).flatten();
            for file in words.flat_map(|word| crate::file_names::files_in(&word)) {
                all.extend((!all.contains(&file)).then_some(file));
            }
        }
        all
    }

    /// Whether it is a built-in server, with no command and no server flag of the user's.
    pub(super) fn runs_only_built_in_commands(&self) -> bool {
        let is_as_shipped = |it: Declared| {
            (&it.start, &it.before, &it.env, &it.files, &it.client)
                == (&self.start, &self.before, &self.env, &self.files, &self.client)
                && (&it.roles, &it.init, &it.faults) == (&self.roles, &self.init, &self.faults)
                && (&it.ready, &it.leader, &it.promote, &it.settled)
                    == (&self.ready, &self.leader, &self.promote, &self.settled)
                && self.agreement.is_none()
                && it.settings.get("flags") == self.settings.get("flags")
        };
        self.server().is_some() && self.built_in().is_some_and(is_as_shipped)
    }

    /// The first program or script of `start` that is not a launcher, or else the launcher.
    fn own_program(&self) -> Option<PathBuf> {
        let files = self.named_files();
        files.iter().find(|path| !is_launcher(path)).or(files.first()).cloned()
    }

    fn search_path(&self) -> OsString {
        self.path_variable().map_or_else(hosts::program::path, |(_, path)| path)
    }

    fn on_path(&self, name: &str) -> Option<PathBuf> {
        let found =
            std::env::split_paths(&self.search_path()).map(|dir| dir.join(name)).find(|p| is_executable(p));
        found.filter(|_| !name.contains('/'))
    }
}

fn is_launcher(program: &Path) -> bool {
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    LAUNCHERS.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.'))
}

/// The words outside its comments that may name programs. A native program has none.
fn words_of_script(program: &Path) -> Vec<String> {
    let script = std::fs::read_to_string(program).unwrap_or_default();
    let code = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words = code.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && !"/._-+".contains(c)));
    words.map(str::to_owned).collect()
}

fn is_executable(path: &Path) -> bool {
    path.metadata().is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o111 != 0)
}

fn entries(directory: &Path) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn zookeeper_jar(directory: &Path) -> Option<PathBuf> {
    entries(&directory.canonicalize().ok()?).find(|path| {
        let version =
            path.file_name().and_then(|name| name.to_str()?.strip_prefix("zookeeper-")?.strip_suffix(".jar"));
        version.is_some_and(|version| version.starts_with(|c: char| c.is_ascii_digit()))
    })
}

fn mysqld(directory: &Path) -> Option<PathBuf> {
    MYSQLD.into_iter().map(|name| directory.join(name)).find(|path| is_executable(path))
}

/// The newest of Debian's servers, which are not on the `PATH`.
fn debian_postgres() -> Option<PathBuf> {
    let servers = entries("/usr/lib/postgresql".as_ref()).filter_map(|directory| {
        let major: u32 = directory.file_name()?.to_str()?.parse().ok()?;
        Some((major, directory.join("bin/postgres"))).filter(|(_, server)| is_executable(server))
    });
    servers.max().map(|(_, server)| server)
}

fn first_line(command: &mut Command) -> Result<String, String> {
    let output = hosts::program::output(command, Duration::from_secs(10))?;
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    let text = hosts::secrets::mask_output(&text);
    let line: String = text.trim().lines().next().unwrap_or_default().chars().take(200).collect();
    if output.status.success() {
        Ok(line)
    } else {
        Err(format!("{}: {line}", hosts::program::ended(output.status)))
    }
}
