//! `tribunal list [SECTION]`: everything that has a name. The injected bugs are listed only on request.

use super::Failure;
use crate::{
    exit,
    fault::{delete_pod::DELETE_POD, of_pods, rollout::ROLLOUT},
    installed,
    scenario::{
        ANY, TESTS,
        registry::{Entry, Parts, Registry},
        system::{Definition, RunContext},
        zoo::ZOO,
    },
    sim::bugs,
};
use clap::ValueEnum;
use nemesis::{AnyFault, Plan, Shape};

/// Fault plans that bugs need, and users too.
const FOR_ALL: [&str; 7] = ["chaos", "none", "kill", "kill-all", "partition", "wipe", "storm"];

#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// Only this section [default: all but `bugs`]
    #[arg(value_name = "SECTION")]
    section: Option<Section>,
}

#[derive(Clone, Copy, Debug, PartialEq, clap::ValueEnum)]
enum Section {
    Tests,
    Workloads,
    Systems,
    #[value(alias = "zoo")]
    Violations,
    #[value(alias = "fault-plans")]
    Plans,
    Faults,
    Shapes,
    Checkers,
    Models,
    Bugs,
}

pub(super) fn main(args: Args) -> Result<u8, Failure> {
    out!("{}", render(args.section));
    Ok(exit::VALID)
}

/// Sections of names with a line each.
#[derive(Default)]
struct Listing(String);

impl Listing {
    fn section<'a>(&mut self, title: &str, rows: impl IntoIterator<Item = (&'a str, String)>) {
        let rows: Vec<_> = rows.into_iter().collect();
        let width = rows.iter().map(|row| row.0.len()).max().unwrap_or(0);
        self.0 += &format!("{title}\n");
        for (name, doc) in rows {
            self.0 += &format!("  {name:width$}  {doc}\n");
        }
        self.0 += "\n";
    }

    fn done(self) -> String {
        self.0.trim_end().to_owned() + "\n"
    }
}

/// Whether a test or a plan only serves to find planted bugs.
fn hunts(name: &str) -> bool {
    let of_bug = bugs::catalogue().iter().any(|bug| bug.plan == name);
    name.starts_with("hunt") || of_bug && !FOR_ALL.contains(&name)
}

pub(super) fn tests(hunting: bool) -> impl Iterator<Item = (&'static str, String)> {
    let names = TESTS.iter().map(|test| test.0).filter(move |name| hunts(name) == hunting);
    names.map(|name| (name, installed::load(name).map(|scenario| scenario.doc).unwrap_or_default()))
}

pub(super) fn plans(hunting: bool) -> impl Iterator<Item = (&'static str, String)> {
    let plans = nemesis::all_plans().filter(move |(name, _)| hunts(name) == hunting);
    plans.map(|(name, text)| {
        (*name, serde_yaml::from_str::<Plan<AnyFault>>(text).map(|plan| plan.doc).unwrap_or_default())
    })
}

/// The workloads for which a system has the operations, and which it does not refuse.
pub(super) fn workloads_of(system: &dyn Definition) -> Vec<&'static str> {
    let adapter = system.adapter(&RunContext::default());
    let spoken = installed::registry().workloads.iter().map(|entry| &entry.part).filter(|workload| {
        let spec = workloads::WorkloadSpec { name: workload.name().to_owned(), ..Default::default() };
        workload.operations(&spec).iter().all(|op| adapter.operations().contains(op))
            && (!workload.checkers().contains(&"convergence") || adapter.shows_replicas())
    });
    // A program's own system or workload may need settings, without which every test is refused.
    let is_built_in = |workload: &str| {
        let registry = installed::registry();
        registry.systems.get(system.name()).is_some_and(|entry| entry.built_in)
            && registry.workloads.get(workload).is_some_and(|entry| entry.built_in)
    };
    let settings = if system.settings().get::<String>("bin").is_ok() { "bin: sh" } else { "" };
    let is_accepted = |workload: &str| {
        let test =
            format!("workload: {workload}\nsystem: {{name: {}, settings: {{{settings}}}}}", system.name());
        installed::parse("test", &test).is_ok()
    };
    spoken.map(|workload| workload.name()).filter(|name| !is_built_in(name) || is_accepted(name)).collect()
}

fn system(system: &dyn Definition) -> (&str, String) {
    (system.name(), format!("{} [{}]", system.doc(), workloads_of(system).join(", ")))
}

fn workload(Entry { name, doc, part, .. }: &Entry<workloads::SharedWorkload>) -> (&str, String) {
    let options: String =
        part.options().iter().map(|(name, value)| format!(" [--option {name}={value}]")).collect();
    (name, format!("{doc}{options}"))
}

pub(super) fn described<T>(parts: &Parts<T>) -> impl Iterator<Item = (&str, String)> {
    parts.iter().map(|entry| (entry.name.as_str(), entry.doc.clone()))
}

fn render(only: Option<Section>) -> String {
    let mut out = Listing::default();
    let registry = installed::registry();
    let is_wanted = |section: &&Section| only.map_or(**section != Section::Bugs, |only| only == **section);
    for section in Section::value_variants().iter().filter(is_wanted) {
        match section {
            Section::Tests => {
                let any = "a randomised (swarm) test: the seed chooses settings, load and faults";
                out.section("Tests (tribunal run NAME)", tests(false).chain([(ANY, any.to_owned())]));
            }
            Section::Workloads => out.section(
                "Workloads (tribunal run NAME --system SYSTEM)",
                registry.workloads.iter().map(workload),
            ),
            Section::Systems => out.section(
                "Systems, with the workloads that each supports",
                registry.systems.iter().map(|entry| system(&*entry.part)),
            ),
            Section::Violations => {
                let doc = |name| installed::load(name).map(|scenario| scenario.doc).unwrap_or_default();
                let rows = ZOO.iter().map(|exhibit| (exhibit.name, doc(exhibit.name)));
                out.section("Known violations of real systems (tribunal run NAME)", rows);
            }
            Section::Plans => {
                let mut plans: Vec<(&str, String)> = plans(false).collect();
                plans.extend(registry.faults.own().map(|fault| (fault.name.as_str(), fault.doc.clone())));
                out.section("Fault plans (--nemesis NAME)", plans);
            }
            Section::Faults => out.section("Faults (--nemesis NAME, or in a plan)", faults(registry)),
            Section::Shapes => out.section("Partition shapes", [("shape", Shape::names())]),
            Section::Checkers => out.section("Checkers", described(&registry.checkers)),
            Section::Models => out.section("Models", described(&registry.models)),
            Section::Bugs => {
                let line = |b: &bugs::BugInfo| format!("{} [{}; {}]", b.breaks, b.family, b.plan);
                let rows = bugs::catalogue().iter().map(|bug| (bug.name, line(bug)));
                out.section("Injected bugs (--bug NAME)", rows);
                out.section("Tests that reveal them", tests(true));
                out.section("Fault plans that reveal them", plans(true));
            }
        }
    }
    out.done()
}

/// The registered faults, those on messages, and those that a test has only when it attaches to pods.
pub(super) fn faults(registry: &Registry) -> impl Iterator<Item = (&str, String)> {
    let docs = of_pods(None, &[]).map(|fault| format!("{}; needs --attach", fault.doc()));
    let attached = [DELETE_POD, ROLLOUT].into_iter().zip(docs);
    let on_messages = nemesis::MessageKind::ALL.iter().map(|kind| (kind.name(), kind.doc().to_owned()));
    let at_calls = [
        (nemesis::IoError::ShortWrite, "one write stores only a part of its bytes (when: {call: write})"),
        (
            nemesis::IoError::SyncError,
            "one sync fails, and a retry succeeds without saving the data; only for `explore --faults`",
        ),
        (
            nemesis::IoError::DiskStaysFull,
            "from one call on, whatever needs space is cut short or fails (when: {call: write})",
        ),
        (nemesis::IoError::ReadError, "one read of a file fails with EIO (when: {call: read})"),
    ];
    described(&registry.faults).chain(
        at_calls
            .map(|(error, doc)| (error.name(), doc.to_owned()))
            .into_iter()
            .chain(on_messages)
            .chain([(nemesis::Surge::NAME, nemesis::Surge::DOC.to_owned())])
            .chain(attached)
            .chain(actions(registry))
            .filter(|(name, _)| registry.faults.get(name).is_none()),
    )
}

/// The actions of the built-in systems, each with those that have it.
pub(super) fn actions(registry: &Registry) -> impl Iterator<Item = (&str, String)> {
    let mut systems = std::collections::BTreeMap::<&str, Vec<&str>>::new();
    for system in registry.systems.iter() {
        for action in system.part.life_cycle().actions {
            systems.entry(action.name()).or_default().push(&system.name);
        }
    }
    systems
        .into_iter()
        .map(|(name, of)| (name, format!("an action of {}; it must change no result", of.join(" and "))))
}

#[cfg(test)]
mod tests {
    #[test]
    fn everything_with_a_name_is_listed() {
        insta::assert_snapshot!(super::render(None));
        insta::assert_snapshot!(super::render(Some(super::Section::Bugs)));
    }
}
