//! What this machine can do for each kind of cluster, and how to get the rest.
//!
//! ```text
//!                                        process  netns  docker  ssh
//! kill, pause, restart                   yes      yes    yes     yes
//! delay, jitter                          yes      no 1   no 1    the host's
//! ```
//! The same answers, in the same words, refuse a plan that asks for more.

#[doc(hidden)]
pub use crate::compat::functions::machine_refusal as refusal;
use crate::{
    scenario::{
        ClusterSection, Environment, Test,
        faults::applicable::{NO_LIMITS, NO_PACKETS, lacking},
        triggers,
        untrapped::DirectLinks,
    },
    sim,
};
use hosts::{docker::compose::DATA_IS_ITS_OWN, kubernetes, machine, processes::NO_TWINS, trap};
use nemesis::{AnyFault, AnyKind, Capability, Plan, Planned, Trigger};
use sorted::Set;
use std::{cell::RefCell, collections::BTreeMap, fmt::Write};

/// Whether something can be done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It can.
    Yes,
    /// It was not tried, and why: a run finds out.
    Untried(String),
    /// It cannot, and why, and what to do.
    No(String),
    /// That depends on hosts that this machine does not know.
    Theirs,
}

impl From<Result<(), String>> for Answer {
    fn from(tried: Result<(), String>) -> Self {
        tried.map_or_else(Answer::No, |()| Answer::Yes)
    }
}

/// One kind of cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kind {
    /// As for `--on`.
    pub name: String,
    /// In the order of [`Capability::ALL`].
    pub answers: Vec<Answer>,
}

/// Looks at this machine, trying what has to be tried.
pub fn examine() -> Vec<Kind> {
    let here = Here::default();
    let kind = |on: Environment| Kind {
        name: on.to_string(),
        answers: Capability::ALL.iter().map(|(capability, _)| here.answer(on, *capability)).collect(),
    };
    [Environment::Process, Environment::Netns, Environment::Docker, Environment::Ssh].map(kind).into()
}

/// What a cluster can do here, as far as that is known before anything is made.
pub(crate) fn abilities(on: Environment) -> Set<Capability> {
    Here::default().abilities(on)
}

/// [`abilities`] for the cluster of a test.
pub(crate) fn test_abilities(test: &Test) -> Set<Capability> {
    if test.kubernetes().is_none() {
        return Here::for_cluster(&test.cluster).abilities(test.cluster.on);
    }
    let all = Capability::ALL.iter().map(|(capability, _)| *capability);
    all.filter(|capability| kubernetes::unsupported(*capability, test.is_attached()).is_none()).collect()
}

/// [`cluster_refusal`] for the cluster of a test.
pub(crate) fn test_refusal(test: &Test, needs: &Set<Capability>) -> Option<String> {
    match test.kubernetes() {
        Some(_) => super::kubernetes::refusal(test, needs),
        None => {
            cluster_refusal(&test.cluster, needs).or_else(|| DirectLinks::of(test)?.refusal_of_needs(needs))
        }
    }
}

/// Whether faults can be triggered by file system calls here, and if not, why.
pub(crate) fn traps_files(on: Environment) -> Result<(), String> {
    triggers::unsupported(&Trigger::CrashPoint, on, false)
        .map_or_else(trap::possible_for_files, |why| Err(why.to_owned()))
}

/// Why this machine cannot carry out a test, if that is known before anything is made.
pub(crate) fn cluster_refusal(cluster: &ClusterSection, needs: &Set<Capability>) -> Option<String> {
    let (here, on) = (Here::for_cluster(cluster), cluster.on);
    if let Answer::No(why) = here.answer(on, Capability::Processes) {
        return Some(format!("`--on {on}` cannot be used here: {why}"));
    }
    needs.iter().find_map(|need| {
        let data = matches!(need, Capability::Disk | Capability::PowerFailure | Capability::Damage);
        let why = match here.answer(on, *need) {
            _ if data && cluster.compose.is_some() => DATA_IS_ITS_OWN.to_owned(),
            Answer::No(why) => why,
            _ => return None,
        };
        Some(cannot(*need, on, &why))
    })
}

/// The fault that a plan cannot have beside its power failures, if those come from tracing the nodes instead of FUSE.
pub(crate) fn conflict_with_tracing(plan: &Plan<AnyFault>) -> Option<AnyKind> {
    use Capability::{Clock, Damage, Members, PowerFailure, Twin};
    // These need to be the tracer themselves, or change the data from outside.
    let conflicts = |fault: &&AnyFault| {
        let needs = fault.built_in().map(nemesis::Fault::needs).unwrap_or_default();
        [Clock, Damage, Members, Twin].iter().any(|it| needs.contains(it))
            || fault.io_error().is_some()
            || fault.trigger().is_some_and(Trigger::traps_reads)
    };
    plan.faults().find(conflicts).filter(|_| plan.needs().contains(&PowerFailure)).map(Planned::kind)
}

/// Why this machine cannot carry out the faults of a plan together, if so.
pub(crate) fn conflict_refusal(plan: &Plan<AnyFault>) -> Option<String> {
    let (kind, why) = (conflict_with_tracing(plan)?, machine::fuse().err()?);
    Some(format!("a plan with both power failures and `{kind}` needs FUSE, which cannot be used here: {why}"))
}

/// Why no machine can carry out a test, if so.
pub(crate) fn refusal_anywhere(on: Environment, needs: &Set<Capability>) -> Option<String> {
    needs.iter().find_map(|need| {
        let why = match on {
            Environment::Sim => sim::supports(*need).err()?,
            // Kubernetes has a check of its own, which a dry run makes too.
            _ => lacking(on, *need)?.to_owned(),
        };
        Some(cannot(*need, on, &why))
    })
}

fn cannot(need: Capability, on: Environment, why: &str) -> String {
    let what = Capability::ALL.iter().find(|(c, _)| *c == need).map_or("promotion", |(_, what)| what);
    format!(
        "the plan needs `{what}`, which a cluster `--on {on}` cannot do here: {why}; `tribunal doctor` shows what can be done"
    )
}

/// This machine. What it can do is tried when it is first asked for.
#[derive(Default)]
struct Here(RefCell<BTreeMap<&'static str, Result<(), String>>>);

impl Here {
    fn for_cluster(cluster: &ClusterSection) -> Here {
        let here = Here::default();
        // Clients can reach a Compose project through a relay, so any engine will do.
        if cluster.compose.is_some() && cluster.relay != Some(false) {
            let _ = here.tried("docker", machine::docker);
        }
        here
    }

    fn abilities(&self, on: Environment) -> Set<Capability> {
        let can = |capability: &Capability| !matches!(self.answer(on, *capability), Answer::No(_));
        Capability::ALL.iter().map(|(capability, _)| *capability).filter(can).collect()
    }

    fn tried(&self, what: &'static str, attempt: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
        let known = self.0.borrow().get(what).cloned();
        known.unwrap_or_else(|| {
            let tried = attempt();
            self.0.borrow_mut().insert(what, tried.clone());
            tried
        })
    }

    fn answer(&self, on: Environment, capability: Capability) -> Answer {
        let limits = || Answer::No(NO_LIMITS.to_owned());
        if capability == Capability::Twin && !matches!(on, Environment::Process | Environment::Sim) {
            return Answer::No(NO_TWINS.to_owned());
        }
        match on {
            Environment::Process => match capability {
                // Members are stored with one address each, so all nodes must use the same.
                Capability::Twin | Capability::Members => trap::possible().into(),
                Capability::Loss | Capability::Scramble => Answer::No(NO_PACKETS.to_owned()),
                Capability::Cpu | Capability::Memory => limits(),
                Capability::PowerFailure => {
                    self.data(capability).or_else(|why| trap::possible_for_files().or(Err(why))).into()
                }
                _ => self.data(capability).into(),
            },
            Environment::Netns => match (self.tried("netns", machine::namespaces), capability) {
                (Err(why), _) => Answer::No(why),
                (Ok(()), Capability::Cpu | Capability::Memory) => limits(),
                (Ok(()), _) => self.packets_or_data(capability),
            },
            Environment::Docker => match (self.tried("docker", machine::docker_nodes), capability) {
                (Err(why), _) => Answer::No(why),
                // Clocks are set from a container that may trace, so that the tester need not be
                // root.
                (Ok(()), Capability::Clock) => machine::clocks_are_known().into(),
                (Ok(()), _) => self.packets_or_data(capability),
            },
            Environment::Ssh => match machine::ssh() {
                Err(why) => Answer::No(why),
                Ok(()) => match capability {
                    Capability::Processes => Answer::Yes,
                    Capability::Cpu | Capability::Memory => limits(),
                    _ => Answer::Theirs,
                },
            },
            Environment::Kubernetes => kubernetes::unsupported(capability, false)
                .map_or(Answer::Theirs, |why| Answer::No(why.to_owned())),
            Environment::Sim => sim::supports(capability).into(),
        }
    }

    /// What is done to data folders and clocks on this machine.
    fn data(&self, capability: Capability) -> Result<(), String> {
        match capability {
            Capability::Disk | Capability::PowerFailure => self.tried("fuse", machine::fuse),
            Capability::Clock => self.tried("clocks", machine::clocks),
            _ => Ok(()),
        }
    }

    fn packets_or_data(&self, capability: Capability) -> Answer {
        let packets = match capability {
            Capability::Loss => machine::losing,
            Capability::Reset => machine::resetting,
            Capability::Rate => || machine::scheduler("htb"),
            Capability::Delay => || machine::scheduler("htb").and_then(|()| machine::scheduler("netem")),
            Capability::Scramble => || {
                let delayed = machine::scheduler("htb").and_then(|()| machine::scheduler("netem"));
                delayed.and_then(|()| machine::copying())
            },
            _ => return self.data(capability).into(),
        };
        // Without a namespace of our own to try it in, only the run that needs it will find out.
        if let Err(why) = self.tried("netns", machine::namespaces) {
            return Answer::Untried(format!("not tried ({why}); a run that needs it finds out"));
        }
        packets().into()
    }
}

/// The table, and below it the reasons and what to do.
pub fn table(kinds: &[Kind]) -> String {
    let mut out = String::new();
    let mut reasons: Vec<String> = Vec::new();
    let width = Capability::ALL.iter().map(|(_, what)| what.len()).max().unwrap_or(0) + 2;
    let mut line = format!("{:width$}", "");
    for kind in kinds {
        let _ = write!(line, "{:14}", kind.name);
    }
    let _ = writeln!(out, "{}", line.trim_end());
    for (row, (_, what)) in Capability::ALL.iter().enumerate() {
        let mut line = format!("{what:width$}");
        for kind in kinds {
            let mut numbered = |word: &str, why: &String| {
                let at = reasons.iter().position(|r| r == why).unwrap_or_else(|| {
                    reasons.push(why.clone());
                    reasons.len() - 1
                });
                format!("{word} ({})", at + 1)
            };
            let cell = match &kind.answers[row] {
                Answer::Yes => "yes".to_owned(),
                Answer::Theirs => "per host".to_owned(),
                Answer::Untried(why) => numbered("perhaps", why),
                Answer::No(why) => numbered("no", why),
            };
            let _ = write!(line, "{cell:14}");
        }
        let _ = writeln!(out, "{}", line.trim_end());
    }
    if !reasons.is_empty() {
        out.push('\n');
    }
    for (i, why) in reasons.iter().enumerate() {
        let _ = writeln!(out, "({}) {why}", i + 1);
    }
    if kinds.iter().any(|k| k.answers.contains(&Answer::Theirs)) {
        out.push_str("per host: run `tribunal doctor` on each ssh host to see what it supports\n");
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_are_said_once_and_numbered() {
        let kernel = "this kernel has no `sch_netem`: load the module".to_owned();
        let answers = |delay: &Answer| {
            let of = |c: Capability| match c {
                Capability::Delay | Capability::Scramble => delay.clone(),
                Capability::Cpu => Answer::No("CPU limits are the engine's".to_owned()),
                Capability::Disk => Answer::Theirs,
                _ => Answer::Yes,
            };
            Capability::ALL.iter().map(|(c, _)| of(*c)).collect()
        };
        let kinds = [
            Kind { name: "netns".to_owned(), answers: answers(&Answer::No(kernel.clone())) },
            Kind { name: "ssh".to_owned(), answers: answers(&Answer::Untried(kernel)) },
        ];
        insta::assert_snapshot!(table(&kinds));
    }

    #[test]
    fn what_a_kind_never_can_is_refused_with_a_reason() {
        let cluster = ClusterSection::default();
        assert_eq!(cluster_refusal(&cluster, &[Capability::Cut].into()), None);
        let why = cluster_refusal(&cluster, &[Capability::Cut, Capability::Loss].into()).unwrap();
        assert!(why.contains("packet loss") && why.contains("TCP proxies"), "{why}");
    }

    #[test]
    fn every_kind_answers_for_everything() {
        for kind in examine() {
            assert_eq!(kind.answers.len(), Capability::ALL.len(), "{}", kind.name);
        }
    }
}
