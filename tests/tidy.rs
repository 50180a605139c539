//! The invariants of the architecture, phrased as absences, checked on the source itself. See
//! `docs/development/architecture.md`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
};

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

/// Every Rust file below a folder, with its path from the root and its text.
fn sources(folder: &str) -> Vec<(String, String)> {
    fn walk(at: &Path, out: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(at).unwrap_or_else(|e| panic!("{}: {e}", at.display())) {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, out);
            } else if path.extension().is_some_and(|e| e == "rs") {
                out.push(path);
            }
        }
    }
    let mut paths = Vec::new();
    walk(&root().join(folder), &mut paths);
    paths.sort();
    let read = |p: PathBuf| {
        let name = p.strip_prefix(root()).unwrap().to_string_lossy().into_owned();
        (name, fs::read_to_string(p).unwrap())
    };
    let all: Vec<_> = paths.into_iter().map(read).collect();
    assert!(!all.is_empty(), "no Rust files in {folder}: this test would check nothing");
    all
}

const FOLDERS: [&str; 10] = [
    "src",
    "hosts/src",
    "workloads/src",
    "nemesis/src",
    "checkers/src",
    "reference-impl/src",
    "reference-impl/sorted/src",
    "tests",
    "examples",
    "benches",
];

fn everything() -> Vec<(String, String)> {
    FOLDERS.iter().flat_map(|f| sources(f)).collect()
}

/// A file without the items that only tests compile. It relies on rustfmt: an item ends with its first
/// line that is at the attribute's indentation and ends in `;`, `,` or `}`.
fn code(text: &str) -> String {
    let (mut kept, mut skipping) = (String::new(), None);
    for line in text.lines() {
        let indent = line.len() - line.trim_start().len();
        if skipping.is_none()
            && ["#[cfg(test)]", "#[cfg(all(test,"].iter().any(|it| line[indent..].starts_with(it))
        {
            skipping = Some(indent);
        } else if skipping.is_none() {
            kept.extend([line, "\n"]);
        } else if skipping == Some(indent)
            && line.ends_with([';', ',', '}'])
            && !line[indent..].starts_with("//")
        {
            skipping = None;
        }
    }
    kept
}

#[test]
fn code_after_a_test_item_is_checked_too() {
    let text = "#[cfg(test)]\nmod tests;\nimpl A {\n    #[cfg(test)]\n    fn example(\n        a: u8,\n    ) {\n        \
        hidden();\n    }\n    fn shown() {}\n}\n#[cfg(test)]\nmod more {\n    fn hidden() {}\n}\nfn last() {}\n";
    assert_eq!(code(text), "impl A {\n    fn shown() {}\n}\nfn last() {}\n");
}

/// Whether a whole file is unit tests.
fn is_tests(path: &str) -> bool {
    path.ends_with("/tests.rs")
}

fn dependencies(manifest: &str) -> String {
    let text = fs::read_to_string(root().join(manifest)).unwrap();
    let start = text.find("[dependencies]").expect("a manifest has dependencies");
    let rest = &text[start..];
    rest[..rest[1..].find("\n[").map_or(rest.len(), |i| i + 1)].to_owned()
}

#[test]
fn every_file_says_what_it_is() {
    let silent: Vec<_> =
        everything().into_iter().filter(|(_, t)| !t.starts_with("//!")).map(|f| f.0).collect();
    assert!(silent.is_empty(), "files that do not open with `//!`: {silent:?}");
}

#[test]
fn nothing_is_left_undone() {
    // Written in two parts so that this file does not find itself.
    let words =
        [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("TO", "DO"), concat!("FIX", "ME")];
    let words: Vec<&str> = words.into_iter().chain([concat!("#[ign", "ore")]).collect();
    for (name, text) in everything() {
        for word in &words {
            assert!(!text.contains(word), "{name} contains {word}");
        }
    }
}

#[test]
fn checkers_are_pure() {
    let deps = dependencies("checkers/Cargo.toml");
    for banned in ["tokio", "async", "rand", "tonic", "reqwest", "nemesis", "workloads", "paxos"] {
        assert!(!deps.contains(banned), "checkers depends on {banned}");
    }
    for (name, text) in sources("checkers/src") {
        for banned in
            ["std::fs", "std::net", "std::process", "Instant::now", "SystemTime", "async fn", "println!"]
        {
            assert!(!code(&text).contains(banned), "{name} uses {banned}");
        }
    }
}

#[test]
fn the_nemesis_knows_no_operations() {
    let deps = dependencies("nemesis/Cargo.toml");
    for banned in ["checkers", "workloads", "paxos"] {
        assert!(!deps.contains(banned), "nemesis depends on {banned}");
    }
}

#[test]
fn hosts_know_no_operations_and_only_they_know_the_operating_system() {
    let deps = dependencies("hosts/Cargo.toml");
    for banned in ["checkers", "workloads", "paxos", "tribunal"] {
        assert!(!deps.contains(banned), "hosts depends on {banned}");
    }
    let deps = dependencies("Cargo.toml");
    for banned in ["rustix", "libc", "fuser"] {
        assert!(
            !deps[..deps.find("[build-dependencies]").unwrap_or(deps.len())].contains(banned),
            "src calls {banned}"
        );
    }
}

#[test]
fn the_bundled_cluster_knows_no_tester() {
    let deps = dependencies("reference-impl/Cargo.toml");
    for banned in ["checkers", "workloads", "nemesis", "tribunal"] {
        assert!(!deps.contains(banned), "paxos-kv depends on {banned}");
    }
}

#[test]
fn the_tester_reaches_the_bundled_cluster_by_its_protocol_only() {
    let allowed = [
        "src/trial/helper.rs",
        "src/sim/bugs.rs",
        "src/systems.rs",
        "src/systems/paxos_kv/settings.rs",
        "src/scenario/system_spec.rs",
        "src/sim/cluster.rs",
    ];
    for (name, text) in sources("src") {
        // The crate, not the module `systems::paxos_kv`.
        let names_crate = |l: &str| l.contains("use paxos_kv::") && !l.contains("paxos_kv::proto::");
        let imports = code(&text).lines().any(names_crate);
        assert!(!imports || allowed.contains(&name.as_str()), "{name} imports paxos_kv");
    }
}

#[test]
fn runner_analysis_and_reports_know_systems_by_their_interface_only() {
    let all = ["src/runner", "src/analysis", "src/report"].into_iter().flat_map(sources);
    for (name, text) in all.filter(|(name, _)| !is_tests(name)) {
        for banned in ["systems::", "is_bundled", "BUNDLED", ".declared()", "system.protocol"] {
            assert!(!code(&text).contains(banned), "{name} uses {banned}");
        }
    }
}

/// The parts of the bundled cluster that are told everything, and do nothing by themselves.
fn is_core(path: &str) -> bool {
    ["/core", "/eventual", "/groups"].iter().any(|part| path.contains(part))
}

#[test]
fn the_consensus_core_is_sans_io() {
    let core: Vec<_> = sources("reference-impl/src").into_iter().filter(|f| is_core(&f.0)).collect();
    assert!(core.len() > 3, "the core was not found");
    for (name, text) in core {
        for banned in [
            "std::time::Instant",
            "SystemTime",
            "std::fs",
            "std::net",
            "std::thread",
            "tokio",
            "async fn",
            "HashMap",
            "HashSet",
            "rand::rng",
        ] {
            assert!(!code(&text).contains(banned), "{name} uses {banned}");
        }
    }
}

/// The core reads like the paper: planted bugs leave it alone but for one question a function.
#[test]
fn a_function_of_the_core_asks_about_one_planted_bug_at_most() {
    let mut asked = 0;
    for (name, text) in sources("reference-impl/src").into_iter().filter(|f| is_core(&f.0)) {
        for function in code(&text).split("fn ").skip(1) {
            let questions = function.matches("hooks.").count();
            assert!(questions <= 1, "{name}: {}", function.lines().next().unwrap_or_default());
            asked += questions;
        }
    }
    assert!(asked > 20, "the questions were not found");
}

/// The modules of the crate that a text imports: `a` and `b` of `crate::{a::x, b::{y, z}}`.
fn imports(text: &str) -> BTreeSet<String> {
    // A hidden re-export only keeps a released path alive.
    let text = text.replace("#[doc(hidden)]\npub use crate::", "");
    let text: String = text.lines().filter(|line| !line.trim_start().starts_with("//")).collect();
    let mut found = BTreeSet::new();
    for rest in text.split("crate::").skip(1) {
        let (mut depth, mut at_name) = (0, true);
        for part in rest.split_inclusive(|c: char| !c.is_alphanumeric() && c != '_') {
            let name = part.trim_end_matches(|c: char| !c.is_alphanumeric() && c != '_');
            if at_name && !name.is_empty() {
                found.insert(name.to_owned());
                at_name = false;
            }
            match part.chars().last() {
                Some('{') => depth += 1,
                Some('}') => depth -= 1,
                Some(',') if depth == 1 => at_name = true,
                _ => {}
            }
            if depth == 0 {
                break;
            }
        }
    }
    found
}

#[test]
fn modules_of_the_controller_do_not_import_in_circles() {
    assert_eq!(
        imports("use crate::{a::{x, y}, b};\nuse crate::c::d;"),
        ["a", "b", "c"].map(str::to_owned).into()
    );
    let module = |path: &str| path.split(['/', '.']).nth(1).unwrap_or_default().to_owned();
    let mut left: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (name, text) in sources("src").into_iter().filter(|(name, _)| name != "src/lib.rs" && !is_tests(name))
    {
        left.entry(module(&name)).or_default().extend(imports(&code(&text)));
    }
    assert!(left["trial"].contains("runner"), "the imports were not found");
    // Takes away modules that import none of those left, until there is no such module.
    while let Some(lowest) =
        left.iter().find(|(name, imports)| !imports.iter().any(|i| i != *name && left.contains_key(i)))
    {
        let lowest = lowest.0.clone();
        left.remove(&lowest);
    }
    assert!(left.is_empty(), "these import each other in a circle, or stand above one: {:?}", left.keys());
}

/// What carries out a run takes its time from `src/time.rs`, so that it runs in virtual time, too.
#[test]
fn a_run_knows_no_time_but_its_own() {
    let parts =
        ["run/aftermath", "run/keys", "run/warm_up", "run/watchers", "worker/arrivals", "worker/final_reads"];
    for name in ["clock", "journal", "node_watch", "progress", "run", "worker"].into_iter().chain(parts) {
        let text = fs::read_to_string(root().join(format!("src/runner/{name}.rs"))).unwrap();
        let text = code(&text);
        for other in ["tokio::time", "spawn_blocking", "SystemTime"] {
            assert!(!text.contains(other), "src/runner/{name}.rs names {other}");
        }
        // The order in which its branches are looked at would be random.
        assert_eq!(
            text.matches("select! {").count(),
            text.matches("biased;").count(),
            "src/runner/{name}.rs"
        );
    }
}

#[test]
fn one_clock_makes_events() {
    // Who may look at a clock at all: the run's time, the timer behind it, links, and what
    // measures itself.
    let allowed = [
        "src/time.rs",
        "src/cli/demo/paths/measure.rs",
        "src/cli/demo/bugs.rs",
        "src/cli/sim.rs",
        "hosts/src/timer.rs",
        "hosts/src/proxy.rs",
        // These bound how long they wait for processes to end.
        "hosts/src/clean.rs",
        "hosts/src/children.rs",
        "hosts/src/ssh/processes.rs",
        // A connection deadline, which never becomes the time of an event.
        "src/systems/postgres.rs",
    ];
    // Agents make no events: they time what they do to a machine.
    let all = sources("src").into_iter().chain(sources("hosts/src"));
    for (name, text) in all.filter(|(name, _)| !name.starts_with("hosts/src/agent/")) {
        assert!(
            !code(&text).contains("Instant::now") || allowed.contains(&name.as_str()),
            "{name} reads a clock"
        );
    }
    for folder in ["nemesis/src", "workloads/src"] {
        for (name, text) in sources(folder) {
            assert!(!code(&text).contains("Instant::now"), "{name} reads a clock");
        }
    }
}

#[test]
fn only_the_journal_makes_numbered_events() {
    for (name, text) in sources("src").into_iter().filter(|(name, _)| !is_tests(name)) {
        let makes = code(&text).contains("Event {");
        assert!(!makes || name == "src/runner/journal.rs", "{name} makes events");
    }
}

#[test]
fn help_and_listings_use_standard_terms() {
    let private = regex::bytes::RegexBuilder::new(concat!(
        r"\s(judg\w+|trials?|planted|folders?|speaks?|liars?|ships|mend|agree\s+later",
        r"|virtual\s+time|(stood|stands?)\s+still|length\s+of\s+time)[\s.,;:]",
    ))
    .unicode(false)
    .case_insensitive(true)
    .build()
    .unwrap();
    let mut pending = ["list", "list bugs", "schema", "help", "help node"].map(str::to_owned).to_vec();
    let mut checked = 0;
    while let Some(line) = pending.pop() {
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_tribunal"))
            .args(line.split(' '))
            .output()
            .unwrap();
        assert!(output.status.success(), "tribunal {line}");
        let text = String::from_utf8(output.stdout).unwrap();
        assert_eq!(private.find(text.as_bytes()).map(|term| &text[term.range()]), None, "tribunal {line}");
        let commands = text.lines().skip_while(|row| *row != "Commands:").take_while(|row| !row.is_empty());
        let names = commands.filter_map(|row| row.strip_prefix("  ")?.split(' ').next());
        pending
            .extend(names.filter(|name| !["", "help"].contains(name)).map(|name| format!("{line} {name}")));
        checked += 1;
    }
    assert!(checked > 20, "the subcommands were not found");
}
