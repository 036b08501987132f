//! Computes a group's target assignment: balanced, with the fewest moves.
//!
//! Each unowned partition goes to the least loaded subscriber. Then partitions move from the most
//! to the least loaded member, as long as the difference is at least two and the recipient
//! subscribes to the topic. If all members subscribe to the same topics, the final counts differ by
//! at most one. The number of moves is then minimal, because each move reduces a surplus, a
//! deficit, or both when both exist.

use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;

use super::TopicPartition;

/// Returns the target owner of each subscribed partition. `owned` returns the current owner, which
/// must subscribe to its topic.
pub(super) fn target<'a>(
    partitions: &BTreeSet<TopicPartition>,
    members: &LiteMap<&'a str, &'a BTreeSet<String>>,
    owned: impl Fn(&TopicPartition) -> Option<&'a str>,
) -> BTreeMap<TopicPartition, String> {
    let mut held: LiteMap<&str, BTreeSet<&TopicPartition>> =
        members.keys().map(|id| (*id, BTreeSet::new())).collect();
    let mut free = Vec::new();
    for partition in partitions {
        match owned(partition).and_then(|id| held.get_mut(id)) {
            Some(has) => _ = has.insert(partition),
            None => free.push(partition),
        }
    }
    let reads = |id: &str, partition: &TopicPartition| {
        members.get(id).is_some_and(|it| it.contains(&partition.0))
    };
    for partition in free {
        let least = held.iter_mut().filter(|(id, _)| reads(id, partition));
        // Ties go to the first member, so the result is deterministic.
        if let Some((_, has)) = least.min_by_key(|(_, has)| has.len()) {
            has.insert(partition);
        }
    }
    while let Some((from, partition, to)) = next_move(&held, &reads) {
        if let Some(has) = held.get_mut(from) {
            has.remove(partition);
        }
        if let Some(has) = held.get_mut(to) {
            has.insert(partition);
        }
    }
    held.into_iter()
        .flat_map(|(id, has)| {
            has.into_iter().map(move |partition| (partition.clone(), id.to_owned()))
        })
        .collect()
}

/// Finds the move from the most to the least loaded member, among pairs between which a partition
/// can move.
fn next_move<'a, 'p>(
    held: &LiteMap<&'a str, BTreeSet<&'p TopicPartition>>,
    reads: &impl Fn(&str, &TopicPartition) -> bool,
) -> Option<(&'a str, &'p TopicPartition, &'a str)> {
    let mut by_count: Vec<(&&str, &BTreeSet<&TopicPartition>)> = held.iter().collect();
    by_count.sort_by_key(|(id, has)| (has.len(), **id));
    for (from, has) in by_count.iter().rev() {
        for (to, has_less) in &by_count {
            if has_less.len() + 2 > has.len() {
                break;
            }
            // Move the last partition, so that members keep contiguous ranges, which are easier for
            // operators to read.
            if let Some(partition) = has.iter().rev().find(|partition| reads(to, partition)) {
                return Some((from, partition, to));
            }
        }
    }
    None
}
