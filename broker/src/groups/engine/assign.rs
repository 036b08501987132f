//! The assignors, which compute a group's target assignment.

use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;

use super::{JoinSpec, Topic, TopicPartition};

/// A strategy for assigning partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Assignor {
    /// See [`uniform`].
    Uniform,
    /// See [`range`].
    Range,
}

impl Assignor {
    /// Returns Kafka's name for the assignor.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        [Self::Uniform, Self::Range].into_iter().find(|assignor| assignor.name() == name)
    }
}

/// Splits each topic into contiguous ranges, one for each subscriber. Topics with the same
/// subscribers and partition count are split alike, which joins between them rely on.
pub(super) fn range(
    topics: &LiteMap<String, Topic>,
    mut members: Vec<&JoinSpec>,
) -> BTreeMap<TopicPartition, String> {
    // A static member keeps its range when it restarts under a new member id.
    members.sort_by_key(|&spec| (spec.static_id.is_empty(), &spec.static_id, &spec.member_id));
    let mut target = BTreeMap::new();
    for (name, topic) in topics {
        let subscribers: Vec<&JoinSpec> =
            members.iter().copied().filter(|spec| spec.topics.contains(name)).collect();
        let mut unassigned = 0..topic.partitions;
        for (index, spec) in subscribers.iter().enumerate() {
            let share = unassigned.len().div_ceil(subscribers.len() - index);
            for partition in unassigned.by_ref().take(share) {
                target.insert((name.clone(), partition), spec.member_id.clone());
            }
        }
    }
    target
}

/// Balances the partitions with the fewest moves. `owner_of` returns the current owner, which must
/// subscribe to the topic.
///
/// Each unowned partition goes to the least loaded subscriber. Then partitions move from the most
/// to the least loaded member, as long as the difference is at least two and the recipient
/// subscribes to the topic. If all members subscribe to the same topics, the final counts differ by
/// at most one. The number of moves is then minimal, because each move reduces a surplus, a
/// deficit, or both when both exist.
pub(super) fn uniform<'a>(
    partitions: &BTreeSet<TopicPartition>,
    members: &LiteMap<&'a str, &'a BTreeSet<String>>,
    owner_of: impl Fn(&TopicPartition) -> Option<&'a str>,
) -> BTreeMap<TopicPartition, String> {
    let mut assigned: LiteMap<&str, BTreeSet<&TopicPartition>> =
        members.keys().map(|id| (*id, BTreeSet::new())).collect();
    let mut unowned = Vec::new();
    for partition in partitions {
        match owner_of(partition).and_then(|id| assigned.get_mut(id)) {
            Some(owned_partitions) => _ = owned_partitions.insert(partition),
            None => unowned.push(partition),
        }
    }
    let subscribes = |id: &str, partition: &TopicPartition| {
        members.get(id).is_some_and(|it| it.contains(&partition.0))
    };
    for partition in unowned {
        let candidates = assigned.iter_mut().filter(|(id, _)| subscribes(id, partition));
        // Ties go to the first member, so the result is deterministic.
        if let Some((_, owned_partitions)) =
            candidates.min_by_key(|(_, owned_partitions)| owned_partitions.len())
        {
            owned_partitions.insert(partition);
        }
    }
    while let Some((from, partition, to)) = next_move(&assigned, &subscribes) {
        if let Some(owned_partitions) = assigned.get_mut(from) {
            owned_partitions.remove(partition);
        }
        if let Some(owned_partitions) = assigned.get_mut(to) {
            owned_partitions.insert(partition);
        }
    }
    assigned
        .into_iter()
        .flat_map(|(id, owned_partitions)| {
            owned_partitions.into_iter().map(move |partition| (partition.clone(), id.to_owned()))
        })
        .collect()
}

/// Finds the move from the most to the least loaded member, among pairs between which a partition
/// can move.
fn next_move<'a, 'p>(
    assigned: &LiteMap<&'a str, BTreeSet<&'p TopicPartition>>,
    subscribes: &impl Fn(&str, &TopicPartition) -> bool,
) -> Option<(&'a str, &'p TopicPartition, &'a str)> {
    let mut by_count: Vec<(&&str, &BTreeSet<&TopicPartition>)> = assigned.iter().collect();
    by_count.sort_by_key(|(id, owned_partitions)| (owned_partitions.len(), **id));
    for (from, owned_partitions) in by_count.iter().rev() {
        for (to, recipient_partitions) in &by_count {
            if recipient_partitions.len() + 2 > owned_partitions.len() {
                break;
            }
            // Move the last partition, so that members keep contiguous ranges, which are easier for
            // operators to read.
            if let Some(partition) =
                owned_partitions.iter().rev().find(|partition| subscribes(to, partition))
            {
                return Some((from, partition, to));
            }
        }
    }
    None
}
