//! Which faults excuse a node that exits, cannot start or no longer serves. Pure.

use crate::scenario::{Test, life_cycle::is_upgrade};
use nemesis::{AnyFault, AnyKind, FaultKind, Notice, Planned, Receipt, Step};
use std::collections::BTreeMap;

/// When a node first served an operation after a step, by the step and the node.
pub(crate) type Returns = BTreeMap<(usize, String), u64>;

/// How long after a fault is healed a node may still exit because of it, in nanoseconds.
pub(super) const AFTERMATH: u64 = 10_000_000_000;

/// What a system may do after a fault, without being wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leeway {
    /// Nothing: the fault is tolerated.
    None,
    /// Its targets may exit on purpose for a while. They must start and serve again.
    Stop,
    /// The same for any node, and in any way.
    StopAny,
    /// Its targets may fail in any way until they have served an operation.
    UntilServed,
    /// Its targets may fail in any way, for good.
    Targets,
    /// Any node may, because replication carries the effects everywhere.
    Everybody,
}

/// The leeway that the steps of one run give.
pub(super) struct Excuses(Vec<Leeway>, Returns);

impl Excuses {
    pub(super) fn new(test: &Test, steps: &[Step<AnyFault>]) -> Self {
        let (listed, actions) = (test.listed_faults(), test.actions());
        let of = |fault: &AnyFault| match fault.kind().to_string() {
            name if actions.contains(&name) => Leeway::None,
            name => leeway(fault, !test.has_drawn_plan(), listed.contains(&name)),
        };
        Excuses(steps.iter().map(|step| of(&step.fault)).collect(), Returns::new())
    }

    pub(super) fn with_returns(self, returns: &Returns) -> Self {
        Excuses(self.0, returns.clone())
    }

    /// Whether an operation that begins from now on can end the excuse of a step. A removed member may still forward
    /// requests, so it must have been added again.
    pub(super) fn awaits_return(&self, notice: &Notice<AnyKind>) -> bool {
        let phase = if notice.kind == FaultKind::RemoveMember { "stopped" } else { "started" };
        (self.0.get(notice.step) == Some(&Leeway::UntilServed) || is_damage(&notice.kind))
            && notice.phase == phase
    }

    /// When a node was back from a fault. It must also have been ready, since its client may have turned to another.
    fn returned(&self, node: &str, fault: &Receipt<AnyKind>) -> Option<u64> {
        self.1.get(&(fault.step, node.to_owned())).copied().filter(|_| fault.healed.seen)
    }

    fn is_away(&self, node: &str, ns: u64, fault: &Receipt<AnyKind>) -> bool {
        self.of(fault) == Leeway::UntilServed
            && hit(fault, node)
            && self.returned(node, fault).is_none_or(|at| ns < at)
    }

    /// Whether a node was back at some time from a fault that had not ended yet.
    pub(super) fn was_back_early(&self, node: &str, ns: u64, faults: &[Receipt<AnyKind>]) -> bool {
        faults.iter().any(|it| {
            hit(it, node) && self.returned(node, it).is_some_and(|at| (at..=it.end_ns).contains(&ns))
        })
    }

    /// Whether an exit is a refusal to start on damaged data, without data, or with a new version.
    pub(super) fn is_refusal(&self, exit: &hosts::Exit, ns: u64, faults: &[Receipt<AnyKind>]) -> bool {
        let node = &*exit.node;
        faults.iter().filter(|it| hit(it, node) && it.start_ns <= ns).any(|it| match is_damage(&it.kind) {
            true => ns <= it.end_ns && self.returned(node, it).is_none_or(|at| ns < at),
            false => self.is_away(node, ns, it) && (exit.is_excused || ns <= it.end_ns || !it.healed.seen),
        })
    }

    /// The upgrade, wipe or removal from which a node had not yet returned.
    pub(super) fn absence<'a>(
        &self,
        node: &str,
        ns: u64,
        faults: &'a [Receipt<AnyKind>],
    ) -> Option<&'a AnyKind> {
        let open = faults.iter().filter(|it| it.start_ns <= ns && self.is_away(node, ns, it));
        open.max_by_key(|it| it.start_ns).map(|it| &it.kind)
    }

    /// Whether no step could excuse any exit.
    pub(super) fn has_none(&self) -> bool {
        self.0.iter().all(|leeway| *leeway == Leeway::None)
    }

    fn of(&self, fault: &Receipt<AnyKind>) -> Leeway {
        match self.0.get(fault.step) {
            // A member that cannot join again may be the result of a crash elsewhere, and must not excuse that.
            Some(Leeway::UntilServed) => Leeway::UntilServed,
            _ if fault.unhealed => Leeway::Everybody,
            Some(Leeway::StopAny) if fault.error.is_some() => Leeway::Everybody,
            // It was skipped.
            _ if fault.targets.is_empty() && fault.links.is_empty() => Leeway::None,
            known => known.copied().unwrap_or(Leeway::Everybody),
        }
    }

    /// Whether the whole system must serve again once these faults are healed.
    pub(super) fn are_tolerated(&self, faults: &[Receipt<AnyKind>]) -> bool {
        faults.iter().all(|fault| {
            !matches!(self.of(fault), Leeway::Targets | Leeway::Everybody)
                && !fault.targets.iter().any(|node| self.is_away(node, u64::MAX, fault))
        })
    }

    /// Whether a fault may have left this node unable to run.
    pub(super) fn may_have_broken(&self, node: &str, fault: &Receipt<AnyKind>) -> bool {
        self.of(fault) == Leeway::Everybody
            || self.of(fault) == Leeway::Targets && hit(fault, node)
            || self.is_away(node, u64::MAX, fault)
    }

    /// The most leeway that a node had at some time.
    pub(super) fn at(&self, node: &str, ns: u64, faults: &[Receipt<AnyKind>]) -> Leeway {
        let begun = || faults.iter().filter(|fault| fault.start_ns <= ns);
        let recent = || begun().filter(|fault| ns <= fault.end_ns + AFTERMATH);
        match () {
            () if begun().any(|fault| self.may_have_broken(node, fault) || self.is_away(node, ns, fault)) => {
                Leeway::Everybody
            }
            () if recent().any(|fault| self.of(fault) == Leeway::StopAny) => Leeway::StopAny,
            () if recent().any(|fault| self.of(fault) == Leeway::Stop && hit(fault, node)) => Leeway::Stop,
            () => Leeway::None,
        }
    }
}

fn is_damage(kind: &AnyKind) -> bool {
    matches!(kind.built_in(), Some(FaultKind::BitFlip | FaultKind::Truncate))
}

pub(super) fn hit(fault: &Receipt<AnyKind>, node: &str) -> bool {
    fault.targets.iter().any(|target| target == node)
}

/// `is_asked` says that the user chose the plan, and `is_listed` that `tolerates` names the kind.
fn leeway(fault: &AnyFault, is_asked: bool, is_listed: bool) -> Leeway {
    use FaultKind::*;
    match fault.built_in().map(|fault| fault.fault) {
        _ if matches!(fault.untriggered(), AnyFault::Message(_) | AnyFault::Call(_)) => Leeway::Stop,
        _ if fault.surge().is_some() => Leeway::None,
        _ if is_upgrade(fault) => Leeway::UntilServed,
        Some(Wipe | RemoveMember) if is_listed => Leeway::UntilServed,
        Some(Kill | PowerFailure | Pause | Restart | Stop | SlowDisk | CpuLimit) => Leeway::None,
        Some(Partition | Slow | Loss | Duplicate | Reorder | Corrupt) => Leeway::None,
        Some(TornWrite) if is_asked => Leeway::None,
        Some(DiskFull | DiskError) if is_asked => Leeway::Stop,
        Some(TornWrite | DiskFull | DiskError | MemoryLimit) => Leeway::Targets,
        Some(ClockBump | ClockStrobe | ClockDrift) | None if is_listed => Leeway::StopAny,
        Some(BitFlip | Truncate | Wipe | ClockBump | ClockStrobe | ClockDrift) => Leeway::Everybody,
        Some(RemoveMember | Promote | Twin) | None => Leeway::Everybody,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use nemesis::{Effect, Schedule, Span};

    pub(in crate::runner) const SECOND: u64 = 1_000_000_000;

    /// Faults of a second each, 100 s apart. Each has one target, and says whether that answered again.
    pub(in crate::runner) fn run(
        faults: &[(&str, &str, bool)],
    ) -> (Schedule<AnyFault>, Excuses, Vec<Receipt<AnyKind>>) {
        let step = |(id, (fault, ..)): (usize, &(&str, &str, bool))| {
            let fault: AnyFault = serde_yaml::from_str(&format!("{{fault: {fault}}}")).unwrap();
            Step { id, at: Span::ms(0), until: Span::ms(0), fault, choice: 0 }
        };
        let schedule =
            Schedule { steps: faults.iter().enumerate().map(step).collect(), one_at_a_time: false };
        let receipt = |(step, (_, target, seen)): (&Step<AnyFault>, &(&str, &str, bool))| Receipt {
            step: step.id,
            kind: step.fault.kind(),
            fault: step.fault.describe(),
            targets: vec![(*target).to_owned()],
            links: vec![],
            on: (*target).to_owned(),
            start_ns: (100 * step.id as u64 + 1) * SECOND,
            end_ns: (100 * step.id as u64 + 2) * SECOND,
            effect: Effect::seen(""),
            healed: Effect { seen: *seen, what: String::new() },
            majority: true,
            error: None,
            unhealed: false,
        };
        let receipts = schedule.steps.iter().zip(faults).map(receipt).collect();
        let excuses = Excuses(
            schedule.steps.iter().map(|step| leeway(&step.fault, true, false)).collect(),
            Returns::new(),
        );
        (schedule, excuses, receipts)
    }

    #[test]
    fn a_disk_fault_is_tolerated_if_the_user_asked_for_it() {
        let (schedule, excuses, faults) = run(&[("disk-error", "n1", true)]);
        assert!(excuses.are_tolerated(&faults));
        let at = |node, seconds| excuses.at(node, seconds * SECOND, &faults);
        assert_eq!(
            [at("n1", 0), at("n1", 5), at("n2", 5), at("n1", 50)].map(|it| it == Leeway::Stop),
            [false, true, false, false]
        );
        assert_eq!(leeway(&schedule.steps[0].fault, false, false), Leeway::Targets);
    }

    #[test]
    fn an_upgrade_excuses_only_its_node_and_only_until_that_has_served() {
        let (_, excuses, faults) = run(&[("restart, set: {bin: v2}", "n2", true)]);
        let is_excused = |of: &Excuses, node, seconds| of.at(node, seconds * SECOND, &faults) != Leeway::None;
        assert!(
            is_excused(&excuses, "n2", 50)
                && !is_excused(&excuses, "n1", 3)
                && !excuses.are_tolerated(&faults)
        );
        let back = excuses.with_returns(&[((0, "n2".to_owned()), 4 * SECOND)].into());
        assert!(is_excused(&back, "n2", 3) && !is_excused(&back, "n2", 5) && back.are_tolerated(&faults));
    }

    #[test]
    fn nothing_is_demanded_after_a_fault_that_lasts() {
        for fault in ["wipe", "clock-bump", "promote", "my-own"] {
            let (_, excuses, faults) = run(&[(fault, "n2", true)]);
            assert!(!excuses.are_tolerated(&faults), "{fault}");
            assert_eq!(excuses.at("n1", 500 * SECOND, &faults), Leeway::Everybody);
        }
    }
}
