//! Warnings about faults that were not quite what the plan asked for.

use nemesis::{AnyKind, Receipt};

/// The warnings to show next to the verdict.
pub(crate) fn of(faults: &[Receipt<AnyKind>]) -> impl Iterator<Item = String> + use<> {
    let warning = |applies: fn(&Receipt<AnyKind>) -> bool, text: &str| {
        let count = faults.iter().filter(|fault| applies(fault)).count();
        (count > 0).then(|| format!("{count} fault{} {text}", if count == 1 { "" } else { "s" }))
    };
    let random = warning(
        Receipt::has_random_target,
        "hit a random target, because no node was known to have the planned role at that moment",
    );
    let udp = warning(
        Receipt::missed_udp,
        "affected only TCP: the nodes also listen for UDP, which `--on process` cannot cut \
         (`--on netns` and `--on docker` can)",
    );
    random.into_iter().chain(udp)
}
