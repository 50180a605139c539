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
/// Beside one of these programs or functions, the plain name of a directory means that directory.
const DIRECTORY_USERS: &str =
    "Path cd chdir du find glob join listdir ls open remove rename rmSync rm_rf rmtree rsync tar unlink walk";
/// With their usual ports. A plain word after one names a user or a database, even if a container has that name too.
const DATABASE_CLIENTS: [(&str, u16); 8] = [
    ("etcdctl", 2379),
    ("mariadb", 3306),
    ("mongosh", 27017),
    ("mysql", 3306),
    ("pg_isready", 5432),
    ("psql", 5432),
    ("redis-cli", 6379),
    ("valkey-cli", 6379),
];
/// Commands run or read such files, and do not change them.
const PROGRAM_EXTENSIONS: &str =
    "bash cjs crt env exs go jar java js key lua mjs pem php pl proto py rb sh sql ts";
const SHELLS: &str = "ash bash dash sh zsh";
const ENGINES: &str = "docker docker-compose podman";
const LONGEST_SCRIPT: u64 = 1 << 20;

#[derive(Debug, Default)]
pub(super) struct Mentions {
    /// The words that may be names of containers or labels, or addresses.
    pub(super) names: BTreeSet<String>,
    /// What each word would be as a path, and whether it is certainly meant as one.
    pub(super) paths: BTreeMap<PathBuf, bool>,
    /// For each of those, itself or the nearest directory that exists.
    pub(super) existing: BTreeSet<PathBuf>,
    /// The ports that are used on this machine.
    pub(super) local_ports: BTreeSet<u16>,
    pub(super) runs_compose: bool,
    /// Whether containers are looked up in a way that does not tell the run's from the user's.
    pub(super) lists_containers: bool,
    directory: PathBuf,
    scripts: BTreeSet<PathBuf>,
}

/// The parts of a text that can be a host name or an address.
pub(super) fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c)).filter(|word| !word.is_empty())
}

fn has(list: &str, word: &str) -> bool {
    list.split(' ').any(|known| known == word)
}

fn mentions(text: &str, list: &str) -> bool {
    words(text).any(|word| has(list, word))
}

fn is_loopback(text: &str) -> bool {
    mentions(text, "localhost 127.0.0.1 0.0.0.0") || text.contains("[::1]")
}

/// The simple commands of a shell script, as words. The operators `<` and `>` are words of their own.
fn simple_commands(script: &str) -> Vec<Vec<String>> {
    let (mut all, mut command, mut quote) = (Vec::new(), String::new(), None);
    let mut characters = script.chars().chain(['\n']);
    while let Some(c) = characters.next() {
        match (quote, c) {
            (None | Some('"'), '\\') => command.extend([c].into_iter().chain(characters.next())),
            (None, '#') if !command.ends_with(|c: char| !c.is_whitespace()) => {
                characters.find(|c| *c == '\n');
                all.push(std::mem::take(&mut command));
            }
            (None, '\n' | ';' | '&' | '|' | '(' | ')' | '`') => all.push(std::mem::take(&mut command)),
            (None, '<' | '>') => command.extend([' ', c, ' ']),
            _ => {
                quote =
                    if quote == Some(c) { None } else { quote.or(Some(c).filter(|c| "\"'".contains(*c))) };
                command.push(c);
            }
        }
    }
    // Something is left after an unpaired quote, as a here-document may have.
    let split = |text: &str| {
        shlex::split(text).unwrap_or_else(|| text.split_whitespace().map(str::to_owned).collect())
    };
    all.iter().map(String::as_str).chain(command.lines()).map(split).collect()
}

impl Mentions {
    /// Reads commands that run in `directory`, and the scripts that they name.
    pub(super) fn of(commands: &[Vec<String>], directory: &Path) -> Mentions {
        let mut all = Mentions { directory: directory.to_owned(), ..Mentions::default() };
        commands.iter().for_each(|command| all.read_command(command));
        all.existing = all
            .paths
            .keys()
            .filter_map(|path| path.ancestors().find(|it| it.exists()))
            .map(Path::to_owned)
            .collect();
        all
    }

    fn read_shell(&mut self, script: &str) {
        let here = ["${PWD}", "$PWD", "$(pwd)", "$(dirname \"$0\")", "$(dirname $0)"];
        let script = here.iter().fold(script.to_owned(), |text, it| text.replace(it, "."));
        self.read_port_variables(&script);
        simple_commands(&script).iter().for_each(|command| self.read_command(command));
    }

    fn read_command(&mut self, command: &[String]) {
        let runs = |list: &str| {
            command.iter().position(|word| word.rsplit('/').next().is_some_and(|name| has(list, name)))
        };
        let (line, engine) = (command.join(" "), runs(ENGINES));
        let client = DATABASE_CLIENTS.iter().find(|(name, _)| engine.is_none() && runs(name).is_some());
        let script = command
            .windows(2)
            .position(|it| has("-c -e -ec -euc -lc -xc", &it[0]) && !it[1].starts_with('-'));
        let script = script.filter(|_| {
            engine.is_none() && (runs(SHELLS).is_some() || runs("node perl python python3 ruby").is_some())
        });
        if let Some(at) = script {
            if runs(SHELLS).is_some() {
                self.read_shell(&command[at + 1])
            } else {
                self.read_program(&command[at + 1])
            }
            return self.read_command(&[&command[..at], &command[at + 2..]].concat());
        }
        if client.is_none() {
            self.names.extend(words(&line).map(str::to_owned));
        }
        match engine {
            Some(_) => self.read_engine_command(&line),
            None => self.read_ports(&line, client.map(|(_, port)| *port)),
        }
        let edits = runs("sed").filter(|_| command.iter().any(|word| word.starts_with("-i")));
        let (writes_from, takes_names) =
            (runs(FILE_TOOLS), client.is_some() || runs("curl nc wget").is_some());
        // The arguments of `docker exec` are paths in a container.
        let has_paths = runs("echo printf").is_none()
            && engine.is_none_or(|at| command.get(at + 1).is_some_and(|it| has("cp run", it)));
        for (at, word) in
            command.iter().enumerate().filter(|(_, word)| !has("< >", word) && !word.contains("://"))
        {
            let (previous, is_argument) =
                (&command[at.saturating_sub(1)], writes_from.is_some_and(|tool| at > tool));
            let path = word.rsplit(['=', '@']).next().and_then(|it| it.split(':').next()).unwrap_or(word);
            if let Some((_, inner)) = word.split_once("$(") {
                self.read_shell(inner);
            } else if path.starts_with(['-', '$']) || !path.contains(char::is_alphabetic) {
                continue;
            } else if previous == ">"
                || engine.is_none() && is_argument
                || edits.is_some() && at + 1 == command.len()
            {
                self.paths.insert(real_path(&self.directory, path), true);
            } else if previous == "-m" {
                self.read_script(&real_path(&self.directory, &format!("{}.py", path.replace('.', "/"))));
            } else if previous == "<"
                || has_paths && (path.contains(['/', '.']) || at > 0 && !takes_names && engine.is_none())
            {
                self.read_path(path, runs(DIRECTORY_USERS).is_some());
            }
        }
    }

    /// Reads the strings of a program in a language other than the shell's.
    fn read_program(&mut self, source: &str) {
        let without_docstrings = String::from_iter(source.split("\"\"\"").step_by(2));
        let is_code =
            |line: &&str| !["#", "//", "--", "* "].iter().any(|it| line.trim_start().starts_with(it));
        let (lines, mut strings) = (Vec::from_iter(without_docstrings.lines().filter(is_code)), Vec::new());
        for line in &lines {
            let uses_files = mentions(&line.replace('.', " "), DIRECTORY_USERS);
            let own = Vec::from_iter(
                line.split(['"', '\'', '`']).skip(1).step_by(2).flat_map(str::split_whitespace),
            );
            for word in own
                .iter()
                .filter(|it| (uses_files || it.contains(['/', '.'])) && it.contains(char::is_alphabetic))
            {
                self.read_path(word, uses_files);
            }
            strings.extend(own);
            self.read_ports(line, None);
        }
        let (code, strings) = (lines.join("\n"), strings.join(" "));
        self.read_port_variables(&code);
        if mentions(&code, ENGINES) {
            self.names.extend(words(&strings).map(str::to_owned));
            self.read_engine_command(&strings);
        }
    }

    fn read_engine_command(&mut self, line: &str) {
        let words = Vec::from_iter(words(line));
        let has_pair = |pair: [&str; 2]| words.windows(2).any(|it| it == pair);
        // Such a command picks the run's project or containers by their name or label.
        if !line.contains("tribunal") {
            self.runs_compose |= words.contains(&"docker-compose") || has_pair(["docker", "compose"]);
            self.lists_containers |= has_pair(["docker", "ps"]) || has_pair(["container", "ls"]);
        }
    }

    /// `usual` is the port to which the command's program connects by default.
    fn read_ports(&mut self, line: &str, usual: Option<u16>) {
        let (has_port, has_host) = (
            mentions(line, "-p -P --port"),
            mentions(line, "-h --host --endpoints") || line.contains(['$', '/']),
        );
        if !mentions(line, ENGINES)
            && (is_loopback(line) || !has_host && (has_port || mentions(line, "redis-cli valkey-cli")))
        {
            let numbers = words(line).filter_map(|word| word.parse::<u16>().ok());
            self.local_ports.extend(numbers.chain(usual.filter(|_| !has_port)));
        }
    }

    /// A script may have `HOST = "localhost"` and `PORT = 5432` on lines of their own.
    fn read_port_variables(&mut self, script: &str) {
        if is_loopback(script) {
            let lines = script.lines().filter(|line| {
                words(line).any(|it| it == "port" || it.ends_with("PORT") || it.ends_with("_port"))
            });
            self.local_ports.extend(lines.flat_map(words).filter_map(|word| word.parse::<u16>().ok()));
        }
    }

    fn read_path(&mut self, word: &str, may_be_directory: bool) {
        let path = real_path(&self.directory, word);
        if !self.read_script(&path) {
            let is_in_directory =
                word.trim_end_matches('/').contains('/') && path.parent().is_some_and(Path::is_dir);
            let exists = path.is_file() || (may_be_directory || word.ends_with('/')) && path.is_dir();
            let is_certain = path != self.directory && (exists || is_in_directory);
            *self.paths.entry(path).or_default() |= is_certain;
        }
    }

    /// Returns whether the path is a program or the like.
    fn read_script(&mut self, path: &Path) -> bool {
        let Some(file) = path.metadata().ok().filter(|file| file.is_file()) else { return false };
        let extension =
            path.file_name().and_then(|name| name.to_str()?.rsplit_once('.')).map_or("", |(_, end)| end);
        let is_program = has(PROGRAM_EXTENSIONS, extension)
            || !extension.contains(char::is_alphabetic) && file.permissions().mode() & 0o111 != 0;
        let is_installed =
            ["/bin", "/usr"].iter().any(|it| path.starts_with(it)) && !path.starts_with(&self.directory);
        let is_code = is_program && !has("crt key pem proto sql", extension);
        if is_code && file.len() <= LONGEST_SCRIPT && !is_installed && self.scripts.insert(path.to_owned()) {
            let source = fs::read_to_string(path).unwrap_or_default();
            match has(SHELLS, extension)
                || source.starts_with("#!") && source.lines().take(1).any(|it| mentions(it, SHELLS))
            {
                true => self.read_shell(&source),
                false => self.read_program(&source),
            }
        }
        is_program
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
            ("docker exec db sh -c 'cd /data && rm dump.rdb'", None),
            ("curl http://node:7010/", None),
            ("sh -c 'psql -c \"select a > b\" 2>&1 # rm db'", None),
            ("find db -delete", Some("db")),
            ("python3 -c 'shutil.rmtree(\"db\")'", Some("db")),
            ("touch flag", Some("flag")),
            ("sh -c 'echo 1 >client.py'", Some("client.py")),
            ("check --file=./db/../db/log", Some("db/log")),
        ] {
            let certain = Vec::from_iter(of(command).paths.into_iter().filter(|it| it.1).map(|it| it.0));
            assert_eq!(certain, Vec::from_iter(expected.map(|path| here.join(path))), "{command}");
        }
        assert!(of("sh wipe.sh").names.contains("shop-db") && !of("python3 client.py").names.contains("db"));
        assert!(of("docker compose kill db").runs_compose && !of("sh wipe.sh").runs_compose);
        assert!(of("sh -c 'docker kill \"$(docker ps -qf name=db)\"'").lists_containers);
        assert_eq!(of("redis-cli flushall").local_ports, [6379].into());
        assert_eq!(of("python3 -m client").local_ports, [5432].into());
        assert_eq!(of("redis-cli -h node -p 6379").local_ports, [].into());
    }
}
