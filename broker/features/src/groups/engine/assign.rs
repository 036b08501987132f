//! The assignors, which compute a group's target assignment.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;

use super::{JoinSpec, Topic, TopicPartition};

/// The most topics that are compared for one move, which bounds its cost for a pattern's subscribers.
const COMPARED_TOPICS_MAX: usize = 64;

/// A strategy for assigning partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assignor {
    /// See [`uniform`].
    Uniform,
    /// See [`range`].
    Range,
}

impl Assignor {
    /// Returns Kafka's name for the assignor.
    pub fn name(self) -> &'static str {
        match self {
            Self::Uniform => "uniform",
            Self::Range => "range",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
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

/// The partitions of one member.
#[derive(Default)]
struct Assigned<'p> {
    by_topic: BTreeMap<&'p str, BTreeSet<&'p TopicPartition>>,
    count: usize,
}

impl<'p> Assigned<'p> {
    fn insert(&mut self, partition: &'p TopicPartition) {
        self.count += usize::from(self.by_topic.entry(&partition.0).or_default().insert(partition));
    }

    fn remove(&mut self, partition: &'p TopicPartition) {
        let of_topic = self.by_topic.get_mut(&*partition.0);
        self.count -= usize::from(of_topic.is_some_and(|it| it.remove(partition)));
    }

    fn count_in(&self, topic: &str) -> usize {
        self.by_topic.get(topic).map_or(0, BTreeSet::len)
    }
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
    let mut assigned: LiteMap<&str, Assigned<'_>> =
        members.keys().map(|id| (*id, Assigned::default())).collect();
    let mut unowned = Vec::new();
    for partition in partitions {
        match owner_of(partition).and_then(|id| assigned.get_mut(id)) {
            Some(owned_partitions) => owned_partitions.insert(partition),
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
            candidates.min_by_key(|(_, owned_partitions)| owned_partitions.count)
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
            owned_partitions
                .by_topic
                .into_values()
                .flatten()
                .map(move |partition| (partition.clone(), id.to_owned()))
        })
        .collect()
}

/// Finds the move from the most to the least loaded member, among pairs between which a partition
/// can move.
fn next_move<'a, 'p>(
    assigned: &LiteMap<&'a str, Assigned<'p>>,
    subscribes: &impl Fn(&str, &TopicPartition) -> bool,
) -> Option<(&'a str, &'p TopicPartition, &'a str)> {
    let mut by_count: Vec<(&&str, &Assigned<'p>)> = assigned.iter().collect();
    by_count.sort_by_key(|(id, owned_partitions)| (owned_partitions.count, **id));
    for (from, owned_partitions) in by_count.iter().rev() {
        for (to, recipient_partitions) in &by_count {
            if recipient_partitions.count + 2 > owned_partitions.count {
                break;
            }
            // Take from the topic that is shared least evenly, since topics differ in load. Take
            // its last partition, so that members keep contiguous ranges, which are easier to read.
            let last = owned_partitions.by_topic.values().rev().filter_map(|it| it.last().copied());
            let movable = last.filter(|it| subscribes(to, it)).take(COMPARED_TOPICS_MAX);
            let surplus = |(topic, _): &&TopicPartition| {
                owned_partitions
                    .count_in(topic)
                    .saturating_sub(recipient_partitions.count_in(topic))
            };
            if let Some(partition) = movable.min_by_key(|it| Reverse(surplus(it))) {
                return Some((from, partition, to));
            }
        }
    }
    None
}
