//! A sort for code outside hot paths that is compiled once. The standard library's costs 3,000
//! lines per closure type.

use std::cmp::Ordering;

/// Sorts by a key; items with equal keys keep their order. Each key is taken once, so it may come
/// from a value that other threads change.
pub(crate) fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    let keys: Vec<K> = items.iter().map(key).collect();
    sort_with(keys.len(), &|a, b| keys[a].cmp(&keys[b]), &mut |a, b| items.swap(a, b));
}

/// `compare` takes the items' original indices; `swap` takes their current ones.
fn sort_with(
    count: usize,
    compare: &dyn Fn(usize, usize) -> Ordering,
    swap: &mut dyn FnMut(usize, usize),
) {
    let mut sources: Vec<usize> = (0..count).collect();
    sources.sort_by(|a, b| compare(*a, *b));
    // A permutation consists of cycles. Each is walked once, and a place that is filled becomes its
    // own source.
    for start in 0..count {
        let mut place = start;
        loop {
            let source = std::mem::replace(&mut sources[place], place);
            if source == start {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::cmp::Reverse;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_order_is_that_of_a_stable_sort(keys in prop::collection::vec(0_u8..20, 0..100)) {
            let mut items: Vec<(usize, u8)> = keys.into_iter().enumerate().collect();
            let mut expected = items.clone();
            expected.sort_by_key(|(_, key)| *key);
            sort_by_key(&mut items, |(_, key)| *key);
            prop_assert_eq!(items, expected);
        }
    }

    #[test]
    fn a_key_that_keeps_changing_is_taken_once() {
        let calls = Cell::new(0);
        let mut items: Vec<u32> = (0..50).collect();
        sort_by_key(&mut items, |_| Reverse(calls.replace(calls.get() + 1)));
        assert_eq!(calls.get(), 50);
        assert!(items.into_iter().eq((0..50).rev()));
    }
}
