//! Checks the rules of `docs/development/architecture.md` on the source, and each rule on a violation.

mod source;

use source::Source;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::Path,
    sync::LazyLock,
};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

static SOURCES: LazyLock<Vec<Source>> = LazyLock::new(|| {
    let mut all = Vec::new();
    source::read_all(ROOT.as_ref(), ROOT.as_ref(), &mut all);
    source::parse(all.iter().map(|(path, text)| (&**path, &**text)))
});

/// Code that some files must not contain. Patterns are written as in [`Source::code`].
struct Ban {
    rule: &'static str,
    /// Directories, modules or files.
    within: &'static [&'static str],
    except: &'static [&'static str],
    banned: &'static [&'static str],
    /// Longer patterns that are allowed all the same.
    allowed: &'static [&'static str],
}

/// The parts of the bundled cluster that do no I/O.
const CORE: &[&str] =
    &["reference-impl/src/core", "reference-impl/src/eventual", "reference-impl/src/groups"];

const BANS: &[Ban] = &[
    Ban {
        rule: "checkers are pure",
        within: &["checkers/src"],
        except: &[],
        banned: &[
            "std::fs",
            "std::net",
            "std::process",
            "Instant::now",
            "SystemTime",
            "async fn",
            "println!",
        ],
        allowed: &[],
    },
    Ban {
        rule: "the tester reaches the bundled cluster by its protocol only",
        within: &["src"],
        except: &[
            "src/scenario.rs",
            "src/sim/bugs.rs",
            "src/sim/cluster.rs",
            "src/systems.rs",
            "src/systems/paxos_kv/section.rs",
            "src/systems/paxos_kv/settings.rs",
            "src/trial/helper.rs",
        ],
        banned: &["use paxos_kv::"],
        allowed: &["use paxos_kv::proto::"],
    },
    Ban {
        rule: "systems are known by their traits only",
        within: &["src/runner", "src/analysis", "src/report"],
        except: &[],
        banned: &["systems::", "is_bundled", "BUNDLED", "Bundled"],
        allowed: &[],
    },
    Ban {
        rule: "a test is described without the implementations of systems",
        within: &["src/scenario"],
        except: &[],
        banned: &["crate::systems", "crate::installed"],
        allowed: &["hidden use crate::systems"],
    },
    Ban {
        // A method that another module adds is a dependency that no import shows.
        rule: "only `scenario` has methods of its types",
        within: &["src"],
        except: &["src/scenario"],
        banned: &["impl Test{", "impl TestFile{", "impl SystemSection{", "impl RunPlan{", "impl Registry{"],
        allowed: &[],
    },
    Ban {
        rule: "the released description of a test is converted at the boundary",
        within: &["src"],
        except: &["src/builder.rs", "src/compat", "src/lib.rs", "src/user_system.rs"],
        banned: &["Scenario", "TestPlan", "SystemSpec", "ClusterSpec", "NemesisSpec"],
        allowed: &[
            "compat::scenario::Scenario;",
            "compat::plan::TestPlan;",
            "compat::sections::SystemSpec;",
            "compat::sections::ClusterSpec;",
            "compat::sections::NemesisSpec;",
        ],
    },
    Ban {
        rule: "the consensus core is sans-IO and deterministic",
        within: CORE,
        except: &[],
        banned: &[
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
        ],
        allowed: &[],
    },
    Ban {
        rule: "a run takes its time from src/time.rs and has no random choices, so that it can be simulated",
        within: &["src/runner"],
        except: &[],
        banned: &["tokio::time", "spawn_blocking", "SystemTime", "select!"],
        allowed: &["select!{biased;"],
    },
    Ban {
        rule: "one clock makes events",
        within: &["src", "hosts/src", "nemesis/src", "workloads/src"],
        except: &[
            // The run's time, the timer behind it, and links.
            "src/time.rs",
            "hosts/src/timer.rs",
            "hosts/src/proxy/connection.rs",
            // These measure their own speed.
            "src/cli/demo/paths/measure.rs",
            "src/cli/demo/bugs.rs",
            "src/cli/sim.rs",
            // These only bound how long they wait.
            "hosts/src/agent",
            "hosts/src/children.rs",
            "hosts/src/clean.rs",
            "hosts/src/images/live.rs",
            "hosts/src/images/obstacles.rs",
            "hosts/src/images/tracer.rs",
            "hosts/src/ssh/processes.rs",
            "src/systems/postgres.rs",
        ],
        banned: &["Instant::now"],
        allowed: &[],
    },
    Ban {
        rule: "every doubt of a run has a cause",
        within: &["src/runner", "src/trial"],
        except: &[],
        banned: &["record.troubles"],
        allowed: &[],
    },
    Ban {
        rule: "every warning of a run has a kind",
        within: &["src/runner", "src/trial", "src/analysis"],
        except: &["src/analysis/judge.rs"],
        banned: &["record.warnings"],
        allowed: &[],
    },
    Ban {
        rule: "only the journal makes numbered events",
        within: &["src"],
        except: &["src/runner/journal.rs"],
        banned: &["Event{"],
        allowed: &[],
    },
];

impl Ban {
    fn violations(&self, sources: &[Source]) -> Vec<String> {
        let is_in = |file: &Source, places: &[&str]| places.iter().any(|place| file.is_in(place));
        let mut all = Vec::new();
        for file in sources.iter().filter(|file| is_in(file, self.within) && !is_in(file, self.except)) {
            let code =
                self.allowed.iter().fold(file.code.clone(), |code, allowed| code.replace(allowed, " "));
            let found = self.banned.iter().filter(|banned| code.contains(**banned));
            all.extend(found.map(|banned| format!("{} has `{banned}`, but {}", file.path, self.rule)));
        }
        all
    }
}

#[test]
fn no_file_has_what_is_banned_there() {
    let found: Vec<String> = BANS.iter().flat_map(|ban| ban.violations(&SOURCES)).collect();
    assert!(found.is_empty(), "{found:#?}");
    for place in BANS.iter().flat_map(|ban| ban.within.iter().chain(ban.except)) {
        assert!(SOURCES.iter().any(|file| file.is_in(place)), "there is no {place}");
    }
}

#[test]
fn each_ban_finds_a_violation_in_a_new_file_and_after_a_test_item() {
    for ban in BANS {
        for (place, banned) in
            ban.within.iter().flat_map(|place| ban.banned.iter().map(move |it| (place, it)))
        {
            let close = if banned.ends_with('{') { "}" } else { "" };
            let found = |attribute: &str| {
                let text = format!("#[cfg(test)]\nmod tests;\n{attribute} fn f() {{ m!({banned}{close}) }}");
                ban.violations(&[Source::new(&format!("{place}/new.rs"), &text)]).len()
            };
            assert_eq!((found(""), found("#[cfg(test)]")), (1, 0), "{banned} in {place}");
        }
    }
    assert_eq!(BANS[0].violations(&[Source::new("checkers/src/a.rs", "use std::{fmt, fs};")]).len(), 1);
}

/// The files that lack their opening comment, leave something undone, or ignore a test without a reason.
fn unfinished(sources: &[Source]) -> Vec<&str> {
    // In two parts, so that this file does not find itself.
    let words = [["todo", "!("], ["unimplemented", "!("], ["TO", "DO"], ["FIX", "ME"], ["#[ign", "ore]"]];
    let is_unfinished =
        |text: &str| !text.starts_with("//!") || words.iter().any(|word| text.contains(&word.concat()));
    sources.iter().filter(|file| is_unfinished(&file.text)).map(|file| &*file.path).collect()
}

#[test]
fn every_file_says_what_it_is_and_leaves_nothing_undone() {
    let undone = concat!("//! B.\n// FIX", "ME");
    assert_eq!(
        unfinished(&source::parse([("a.rs", ""), ("b.rs", undone), ("c.rs", "//! C.")])),
        ["a.rs", "b.rs"]
    );
    assert_eq!(unfinished(&SOURCES), [""; 0]);
}

/// Cargo does not look for test programs in these packages, so a suite that no program declares would never run.
#[test]
fn every_suite_is_a_module_of_a_test_program() {
    for directory in ["tests", "checkers/tests", "reference-impl/tests"] {
        let directory = Path::new(ROOT).join(directory);
        let programs = ["quick.rs", "slow.rs"].map(|name| fs::read_to_string(directory.join(name)).unwrap());
        for entry in fs::read_dir(&directory).unwrap() {
            let path = entry.unwrap().path();
            let name = path.file_stem().unwrap().to_str().unwrap();
            let is_suite = path.extension().is_some_and(|extension| extension == "rs")
                || path.join("mod.rs").exists()
                || path.join("main.rs").exists();
            let is_declared = programs.iter().any(|text| text.contains(&format!("\nmod {name};")));
            let is_program = ["quick", "slow", "clock"].contains(&name);
            assert!(!is_suite || is_declared || is_program, "{} is in no test program", path.display());
        }
    }
}

/// The dependencies of a manifest, for any target, whose names contain a banned word.
fn banned_dependencies<'a>(manifest: &'a str, banned: &[&str]) -> Vec<&'a str> {
    let is_normal =
        |section: &&str| section.starts_with("dependencies]") || section.contains("'.dependencies]");
    let lines = manifest.split("\n[").filter(is_normal).flat_map(|section| section.lines().skip(1));
    let names = lines.filter(|line| !line.starts_with('#')).filter_map(|line| line.split(['.', ' ']).next());
    names.filter(|name| banned.iter().any(|word| name.contains(word))).collect()
}

#[test]
fn crates_depend_on_lower_layers_only() {
    let sample = "\n[dependencies]\na1 = 1\n[dev-dependencies]\na2 = 1\n[target.'x'.dependencies]\na3.b = 1";
    assert_eq!(banned_dependencies(sample, &["a"]), ["a1", "a3"]);
    for (directory, banned) in [
        ("checkers", &["tokio", "async", "rand", "tonic", "reqwest", "nemesis", "workloads", "paxos"][..]),
        ("nemesis", &["checkers", "workloads", "paxos"]),
        ("hosts", &["checkers", "workloads", "paxos", "tribunal"]),
        ("reference-impl", &["checkers", "workloads", "nemesis", "tribunal"]),
        // Only `hosts` calls the operating system.
        (".", &["rustix", "libc", "fuser"]),
    ] {
        let manifest = fs::read_to_string(Path::new(ROOT).join(directory).join("Cargo.toml")).unwrap();
        assert_eq!(banned_dependencies(&manifest, banned), [""; 0], "{directory}");
        assert_eq!(banned_dependencies(&manifest, &["serde_json"]).len(), 1, "{directory}");
    }
}

/// The most injected-bug hooks in one function of a file.
fn most_hooks(file: &Source) -> usize {
    file.code.split("fn ").map(|function| function.matches("hooks.").count()).max().unwrap_or(0)
}

/// This keeps the core as readable as the paper.
#[test]
fn a_function_of_the_core_has_at_most_one_injected_bug() {
    assert_eq!(most_hooks(&Source::new("a.rs", "fn a() { hooks.x(); hooks\n.y() } fn b() { hooks.z() }")), 2);
    let core = || SOURCES.iter().filter(|file| CORE.iter().any(|place| file.is_in(place)));
    assert_eq!(core().find(|file| most_hooks(file) > 1).map(|file| &file.path), None);
    assert!(core().map(most_hooks).sum::<usize>() > 5, "the hooks were not found");
}

/// The top-level modules of `src` that each one imports.
fn imports(sources: &[Source]) -> BTreeMap<&str, BTreeSet<String>> {
    let mut all: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for file in sources.iter().filter(|file| file.is_in("src") && file.path != "src/lib.rs") {
        // These re-exports only keep released paths alive.
        let code = file.code.replace("hidden use crate::", "").replace("use crate::compat::functions::", "");
        let names = code.split("crate::").skip(1);
        let names = names.filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next());
        all.entry(file.path.split(['/', '.']).nth(1).unwrap()).or_default().extend(names.map(str::to_owned));
    }
    all
}

/// The modules that import each other in a cycle, or stand above one.
fn cyclic(sources: &[Source]) -> Vec<&str> {
    let mut left = imports(sources);
    while let Some((&lowest, _)) =
        left.iter().find(|(name, imports)| !imports.iter().any(|it| it != *name && left.contains_key(&**it)))
    {
        left.remove(lowest);
    }
    left.into_keys().collect()
}

#[test]
fn modules_have_no_import_cycles() {
    let sample = [
        ("src/a.rs", "use crate::{c::{x, y}, b};"),
        ("src/b/d.rs", "fn f() { crate::a::g() }"),
        ("src/c.rs", ""),
    ];
    assert_eq!(cyclic(&source::parse(sample)), ["a", "b"]);
    assert!(imports(&SOURCES)["trial"].contains("runner"), "the imports were not found");
    assert_eq!(cyclic(&SOURCES), [""; 0]);
}

#[test]
fn each_part_of_explore_imports_only_those_below_it() {
    let parts = ["scope", "record", "conclude", "report", "choose", "execute"];
    for (at, part) in parts.iter().enumerate() {
        let files = Vec::from_iter(SOURCES.iter().filter(|file| file.is_in(&format!("src/explore/{part}"))));
        assert!(files.len() > 1, "{part} was not found");
        for (file, above) in files.iter().flat_map(|file| parts[at + 1..].iter().map(move |it| (file, it))) {
            let paths = ["explore", "super"].map(|root| format!("{root}::{above}::"));
            assert!(!paths.iter().any(|path| file.code.contains(path)), "{} imports {above}", file.path);
        }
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
