//! Delta debugging (Zeller and Hildebrandt, 2002), for simulated and real runs alike.

/// Removes as much as possible: halves first, then ever smaller parts, each time from the front.
/// `holds` says whether the remainder still fails.
pub(crate) fn reduce<T: Clone>(mut items: Vec<T>, mut holds: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut part = items.len().div_ceil(2);
    while part > 0 && !items.is_empty() {
        let mut at = 0;
        while at < items.len() {
            let left: Vec<T> = items.iter().take(at).chain(items.iter().skip(at + part)).cloned().collect();
            if holds(&left) {
                items = left;
            } else {
                at += part;
            }
        }
        part = if part == 1 { 0 } else { part.div_ceil(2) };
    }
    items
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_does_not_matter_is_left_out() {
        let needs = |left: &[u32]| left.contains(&3) && left.contains(&40);
        assert_eq!(reduce((0..100).collect::<Vec<u32>>(), needs), [3, 40]);
        assert!(reduce((0..5).collect::<Vec<u32>>(), |_| true).is_empty());
        assert_eq!(reduce(vec![7], |left: &[u32]| !left.is_empty()), [7]);
    }
}
