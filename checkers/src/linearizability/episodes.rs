//! Groups of operations that take the state to a value and back, so that a counterexample can do
//! without them. [`prune`](super::prune) cuts a history only at a blind write, which a lock or a
//! booking does not have.
//!
//! ```text
//! |- nil->5 -|  |- r -> 5 -|  |- 5->nil -|      all there is about 5
//! ```

use std::collections::BTreeMap;

use super::prune::Item;
use crate::model::Effect;

/// Groups `D`, by their places, such that a linearizable history stays so without `D`.
///
/// `D` is everything that leaves or looks at a value `v` which is not the initial one, and nothing
/// is opaque. Either nothing leaves `v` and no operation of `D` returned, so that none had an effect.
/// Or one `Swap` from `a` leaves `v`, every `Swap` from `v` leaves `a`, and no operation that is
/// possible in `v` without naming it overlaps the time from the call of the first to the earliest
/// return of the others. In a linearization the state is then `v` for one stretch, which starts in
/// `a`, ends in `a` or with the history, and holds only `D` and swaps of unknown outcome that did
/// nothing. The stretch can be struck out.
///
/// `changes_initial` tells whether the operation at a place changes the initial state.
pub(super) fn episodes<V: Copy + Ord>(
    items: &[Item<V>],
    changes_initial: impl Fn(usize) -> bool,
) -> Vec<Vec<usize>> {
    let (mut about, mut blind) = (BTreeMap::<V, Vec<usize>>::new(), Vec::new());
    for (at, item) in items.iter().enumerate() {
        let values = match item.effect {
            // Blind writes are the business of `prune`.
            Effect::Opaque | Effect::Set { .. } => return Vec::new(),
            Effect::Observe(None) => {
                blind.push(item);
                continue;
            }
            Effect::Observe(Some(value)) => vec![value],
            Effect::Swap { from, to } => vec![from, to],
        };
        values.into_iter().for_each(|value| about.entry(value).or_default().push(at));
    }
    let is_episode = |v: V, group: &[usize]| {
        let swaps = group.iter().filter_map(|&at| match items[at].effect {
            Effect::Swap { from, to } => Some((at, from, to)),
            _ => None,
        });
        let (exits, entries): (Vec<_>, Vec<_>) = swaps.partition(|(_, from, _)| *from == v);
        if exits.is_empty() || exits.iter().any(|&(at, _, to)| to == v || changes_initial(at)) {
            return false;
        }
        match entries[..] {
            [] => group.iter().all(|&at| items[at].ret.is_none()),
            [(entry, a, _)] => {
                let end = exits.iter().filter_map(|&(at, ..)| items[at].ret).min().unwrap_or(u64::MAX);
                let overlaps =
                    |item: &&Item<V>| item.call <= end && item.ret.is_none_or(|ret| ret >= items[entry].call);
                exits.iter().all(|&(.., to)| to == a) && !blind.iter().any(overlaps)
            }
            _ => false,
        }
    };
    about.into_iter().filter(|(v, group)| is_episode(*v, group)).map(|(_, group)| group).collect()
}
