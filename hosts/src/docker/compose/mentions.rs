//! Finds the container names, host paths and host ports that a test's own commands use.
//!
//! Those commands run on the user's machine, where such a name may lead to the user's stack instead of the run's.

use super::host::real_path;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// Their arguments are paths, even if those do not exist yet.
const FILE_TOOLS: &str = "chmod chown cp dd fallocate ln mkdir mv rm rmdir shred tee touch truncate unlink";
/// A plain word after one of these names a user or a database, even if a container or a directory has that name too.
const DATABASE_CLIENTS: &str = "etcdctl mariadb mongosh mysql pg_isready psql redis-cli";
/// A plain word after one of these is no path either.
const OTHER_TOOLS: &str = "curl docker echo nc podman printf wget";
/// Commands run such files and do not change them.
const PROGRAM_EXTENSIONS: &str = "bash cjs exs go jar java js lua mjs php pl proto py rb sh sql ts";
const LONGEST_SCRIPT: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Mentions {
    /// The words that may be names of containers or labels, or addresses.
    pub(super) names: BTreeSet<String>,
    /// What each word would be as a path, and whether it is certainly meant as one.
    pub(super) paths: BTreeMap<PathBuf, bool>,
    /// The ports that are used on this machine.
    pub(super) local_ports: BTreeSet<u16>,
    pub(super) runs_compose: bool,
    scripts: BTreeSet<PathBuf>,
}

/// The parts of a text that can be a host name or an address.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)).filter(|word| !word.is_empty())
}

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

impl Mentions {
    /// Reads commands that run in `directory`, and the scripts that they name.
    pub(super) fn of(commands: &[Vec<String>], directory: &Path) -> Mentions {
        let mut all = Mentions::default();
        for command in commands {
            all.read_shell(&command.join(" "), directory);
            for word in command.iter().filter(|word| word.contains(' ') && directory.join(word).exists()) {
                all.read_path(word, false, directory);
            }
        }
        all
    }

    fn read_shell(&mut self, script: &str, directory: &Path) {
        let script = ["${PWD}", "$PWD", "$(pwd)"]
            .iter()
            .fold(script.replace("\\\n", " "), |text, it| text.replace(it, "."));
        let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
        for command in lines.flat_map(|line| line.split([';', '&', '|'])) {
            let is_query =
                words(command).take(1).any(|it| has(DATABASE_CLIENTS, it)) && !command.contains("docker");
            self.read_addresses(command, !is_query);
            let (mut takes_files, mut takes_names, mut previous) = (false, false, "");
            let spaced = command.replace('>', " > ");
            for word in spaced
                .split(|c: char| c.is_whitespace() || "\"'`=,:<@()[]".contains(c))
                .filter(|it| !it.is_empty())
            {
                let is_written = previous == ">" || takes_files && !takes_names;
                let program = word.rsplit('/').next().unwrap_or(word);
                if word != ">"
                    && !word.starts_with(['-', '$'])
                    && (is_written || !takes_names || word.contains(['/', '.']))
                {
                    self.read_path(word, is_written && word.contains(char::is_alphabetic), directory);
                }
                takes_files |= has(FILE_TOOLS, program);
                takes_names |= has(DATABASE_CLIENTS, program) || has(OTHER_TOOLS, program);
                previous = word;
            }
        }
    }

    /// In a language other than the shell's, only a string with a slash or an extension is taken for a path.
    fn read_program(&mut self, source: &str, directory: &Path) {
        let uses_engine = words(source).any(|word| has("docker docker-compose podman", word));
        for line in source
            .lines()
            .filter(|line| !["#", "//", "--"].iter().any(|it| line.trim_start().starts_with(it)))
        {
            self.read_addresses(line, uses_engine && line.contains(['"', '\'', '`']));
            let strings = line.split(['"', '\'', '`']).skip(1).step_by(2).flat_map(str::split_whitespace);
            for word in strings.filter(|word| word.contains(['/', '.']) && word.contains(char::is_alphabetic))
            {
                self.read_path(word, false, directory);
            }
        }
    }

    fn read_addresses(&mut self, line: &str, may_use_engine: bool) {
        let words = Vec::from_iter(words(line));
        let has_any = |list: &str| words.iter().any(|word| has(list, word));
        if may_use_engine {
            self.names.extend(words.iter().map(|word| (*word).to_owned()));
            self.runs_compose |=
                has_any("docker-compose") || words.windows(2).any(|pair| pair == ["docker", "compose"]);
        }
        let has_only_port = has_any("-p -P --port") && !has_any("-h --host");
        if !has_any("docker podman")
            && (has_any("localhost 127.0.0.1 0.0.0.0") || line.contains("[::1]") || has_only_port)
        {
            self.local_ports.extend(words.iter().filter_map(|word| word.parse::<u16>().ok()));
        }
    }

    fn read_path(&mut self, word: &str, is_written: bool, directory: &Path) {
        let path = real_path(directory, word);
        let extension = path.extension().and_then(|it| it.to_str()).unwrap_or_default().to_owned();
        let file = path.metadata().ok().filter(|file| file.is_file() && !is_written);
        let is_program = |file: &fs::Metadata| {
            has(PROGRAM_EXTENSIONS, &extension)
                || extension.is_empty() && file.permissions().mode() & 0o111 != 0
        };
        if let Some(file) = file.filter(is_program) {
            let is_installed =
                ["/bin", "/usr"].iter().any(|it| path.starts_with(it)) && !path.starts_with(directory);
            if file.len() <= LONGEST_SCRIPT && !is_installed && self.scripts.insert(path.clone()) {
                let source = fs::read_to_string(&path).unwrap_or_default();
                let is_shell = has("bash sh", &extension)
                    || source.starts_with("#!")
                        && source.lines().take(1).flat_map(words).any(|it| it.ends_with("sh"));
                if is_shell {
                    self.read_shell(&source, directory)
                } else {
                    self.read_program(&source, directory)
                }
            }
            return;
        }
        let is_in_directory = word.contains('/') && path.parent().is_some_and(Path::is_dir);
        let is_certain = is_written || path != directory && (path.is_file() || is_in_directory);
        *self.paths.entry(path).or_default() |= is_certain;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_files_count_as_paths_and_programs_are_read() {
        let directory = tempfile::tempdir().unwrap();
        let here = directory.path().canonicalize().unwrap();
        fs::create_dir(here.join("db")).unwrap();
        fs::write(here.join("client.py"), "import db\nget('a/b', 'db')\nconnect('localhost', 5432)").unwrap();
        fs::write(here.join("wipe.sh"), "# docker compose up\ndocker kill shop-db\nrm -f \"$PWD/db/wal\"")
            .unwrap();
        let of = |command: &str| Mentions::of(&[shlex::split(command).unwrap()], &here);
        for (command, expected) in [
            ("python3 client.py", None),
            ("psql -U db -c 'select 1'", None),
            ("docker exec db rm flag", None),
            ("sh wipe.sh", Some("db/wal")),
            ("touch flag", Some("flag")),
            ("sh -c 'echo 1 >client.py'", Some("client.py")),
            ("check --file=./db/../db/log", Some("db/log")),
        ] {
            let certain = Vec::from_iter(of(command).paths.into_iter().filter(|it| it.1).map(|it| it.0));
            assert_eq!(certain, Vec::from_iter(expected.map(|path| here.join(path))), "{command}");
        }
        assert!(of("sh wipe.sh").names.contains("shop-db") && !of("python3 client.py").names.contains("db"));
        assert!(of("docker compose kill db").runs_compose && !of("sh wipe.sh").runs_compose);
        assert_eq!(of("python3 client.py").local_ports, [5432].into());
        assert_eq!(of("redis-cli -h node -p 6379").local_ports, [].into());
    }
}
