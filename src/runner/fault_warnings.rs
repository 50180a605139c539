//! Warnings about faults that were not quite what the plan asked for.

use nemesis::{AnyKind, Deviation, Nemesis, Receipt};

/// The warnings to show next to the verdict.
pub(crate) fn of(nemesis: &Nemesis, nodes: usize) -> impl Iterator<Item = String> + use<> {
    let warning = |kind: Deviation, text: &str| {
        let count = nemesis.deviations(kind);
        (count > 0).then(|| format!("{count} fault{} {text}", if count == 1 { "" } else { "s" }))
    };
    let random = warning(
        Deviation::RandomTarget,
        "hit a random target, because no node was known to have the planned role, such as leader, at that moment",
    );
    let udp = warning(
        Deviation::TcpOnly,
        "affected only TCP: the nodes also listen for UDP, which `--on process` cannot cut \
         (`--on netns` and `--on docker` can)",
    );
    random.filter(|_| nodes > 1).into_iter().chain(udp)
}

/// A warning for each action of which only some attempts succeeded. One that never did trips a guard instead.
pub(crate) fn of_actions(actions: &[String], faults: &[Receipt<AnyKind>]) -> Vec<String> {
    let warning = |name: &String| {
        let attempts = || faults.iter().filter(|it| it.kind.name() == name && !it.targets.is_empty());
        let failed = attempts().find(|it| !it.effect.seen).filter(|_| attempts().any(|it| it.effect.seen))?;
        Some(format!("some attempts of the action `{name}` failed: {}", failed.effect.what))
    };
    actions.iter().filter_map(warning).collect()
}
