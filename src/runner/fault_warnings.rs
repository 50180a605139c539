//! Warnings about faults that were not quite what the plan asked for.

use nemesis::{Deviation, Nemesis};

/// The warnings to show next to the verdict.
pub(crate) fn of(nemesis: &Nemesis) -> impl Iterator<Item = String> + use<> {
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
    random.into_iter().chain(udp)
}
