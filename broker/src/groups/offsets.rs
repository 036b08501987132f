//! A group's committed offsets.
//!
//! An offset only increases unless it is reset. Partitions created after the group start at their
//! first event. The engine decides which member may commit.

use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;

use super::engine::{Topic, TopicPartition};

/// The committed offset of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CommittedOffset {
    /// The next offset to read.
    pub(crate) offset: i64,
    /// The id of the topic that the offset belongs to. Empty marks a deleted topic, whose successor
    /// of the same name is read from the start; such a marker is not reported as a committed
    /// offset.
    pub(crate) topic_id: String,
    /// Opaque metadata from the client.
    pub(crate) metadata: String,
    /// When it was committed, in milliseconds since the Unix epoch.
    pub(crate) committed_at_ms: i64,
    /// The leader epoch of the last record read, if the client sent it. Kafka clients use it to
    /// detect truncation.
    pub(crate) leader_epoch: Option<i32>,
    /// The leader epoch of the partition's last recovery that the offset accounts for; 0 if none.
    pub(crate) recovery_epoch: u64,
}

impl CommittedOffset {
    /// Returns the position before the first event.
    fn none(topic_id: &str, now_ms: i64) -> Self {
        let (topic_id, metadata) = (topic_id.to_owned(), String::new());
        Self {
            offset: 0,
            topic_id,
            metadata,
            committed_at_ms: now_ms,
            leader_epoch: None,
            recovery_epoch: 0,
        }
    }

    fn is_somewhere(&self) -> bool {
        !self.topic_id.is_empty()
    }
}

/// An offset to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewOffset {
    pub(crate) topic: String,
    /// The expected topic id; empty matches any.
    pub(crate) topic_id: String,
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    pub(crate) metadata: String,
    pub(crate) leader_epoch: Option<i32>,
}

/// All committed offsets of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    by_place: BTreeMap<TopicPartition, CommittedOffset>,
}

impl Offsets {
    /// Stores an offset unless it is lower than the current one, or identical to it. Returns
    /// whether anything changed.
    pub(super) fn advance(&mut self, place: TopicPartition, progress: CommittedOffset) -> bool {
        let known = self.by_place.get(&place);
        let known = known.filter(|known| known.topic_id == progress.topic_id);
        if known.is_some_and(|known| {
            known.offset > progress.offset
                || (known.offset == progress.offset && known.metadata == progress.metadata)
        }) {
            return false;
        }
        self.by_place.insert(place, progress);
        true
    }

    /// Stores an offset unconditionally.
    pub(super) fn set(&mut self, place: TopicPartition, progress: CommittedOffset) {
        self.by_place.insert(place, progress);
    }

    /// Updates the offsets of a topic that changed from `known` to `now`. New partitions start at
    /// their first event. Returns the offsets to store, with `None` for deleted ones.
    pub(super) fn follow(
        &mut self,
        name: &str,
        known: Option<&Topic>,
        now: Option<&Topic>,
        now_ms: i64,
    ) -> Vec<(TopicPartition, Option<CommittedOffset>)> {
        let id = now.map_or("", |now| &now.id);
        let of_topic = (name.to_owned(), 0)..=(name.to_owned(), u32::MAX);
        let stale = self.by_place.range(of_topic).filter(|(_, progress)| progress.topic_id != id);
        let stale: Vec<TopicPartition> = stale.map(|(place, _)| place.clone()).collect();
        let known = known.filter(|known| known.id == id).map_or(0, |known| known.partitions);
        let young = match now {
            Some(now) => known..now.partitions,
            // If the deleted topic had offsets, keep one marker in partition 0.
            None => 0..u32::from(!stale.is_empty()),
        };
        let mut changes = LiteMap::new_vec();
        for place in stale {
            self.by_place.remove(&place);
            changes.insert(place, None);
        }
        for place in young.map(|partition| (name.to_owned(), partition)) {
            if !self.by_place.contains_key(&place) {
                let progress = CommittedOffset::none(id, now_ms);
                self.by_place.insert(place.clone(), progress.clone());
                changes.insert(place, Some(progress));
            }
        }
        changes.into_tuple_vec()
    }

    /// Returns the names and ids of the topics with offsets or deletion markers.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.by_place.iter().map(|(place, it)| (&*place.0, &*it.topic_id));
        all.collect::<BTreeSet<_>>().into_iter()
    }

    pub(super) fn get(&self, place: &TopicPartition) -> Option<&CommittedOffset> {
        self.by_place.get(place).filter(|progress| progress.is_somewhere())
    }

    pub(super) fn remove(&mut self, place: &TopicPartition) {
        self.by_place.remove(place);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &CommittedOffset)> {
        self.by_place.iter().filter(|(_, progress)| progress.is_somewhere())
    }

    /// Returns every partition with a stored record, including deletion markers.
    pub(super) fn places(&self) -> impl Iterator<Item = &TopicPartition> {
        self.by_place.keys()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_place.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(offset: i64, topic_id: &str) -> CommittedOffset {
        let (topic_id, metadata) = (topic_id.to_owned(), String::new());
        CommittedOffset {
            offset,
            topic_id,
            metadata,
            committed_at_ms: 0,
            leader_epoch: None,
            recovery_epoch: 0,
        }
    }

    #[test]
    fn offset_only_increases_until_topic_is_recreated() {
        let place = || ("orders".to_owned(), 0);
        let mut offsets = Offsets::default();
        assert!(offsets.advance(place(), progress(5, "a")));
        assert!(!offsets.advance(place(), progress(4, "a")));
        assert!(!offsets.advance(place(), progress(5, "a")));
        assert!(offsets.advance(place(), progress(2, "b")));
        assert_eq!(offsets.get(&place()).unwrap().offset, 2);
        offsets.set(place(), progress(1, "b"));
        assert_eq!(offsets.get(&place()).unwrap().offset, 1);
        assert!(!offsets.is_empty());
    }

    #[test]
    fn partition_newer_than_group_starts_at_first_event() {
        let place = |partition| ("orders".to_owned(), partition);
        let topic = |id: &str, partitions| Topic { id: id.to_owned(), partitions };
        let begun = |id: &str| progress(0, id);
        let mut offsets = Offsets::default();
        offsets.set(place(0), progress(5, "a"));
        let (two, four) = (topic("a", 2), topic("a", 4));
        assert_eq!(offsets.follow("orders", Some(&two), Some(&two), 0), []);
        // Partition 1 existed from the start, so it gets no offset.
        let grown = offsets.follow("orders", Some(&two), Some(&four), 0);
        assert_eq!(grown, [(place(2), Some(begun("a"))), (place(3), Some(begun("a")))]);
        let gone = offsets.follow("orders", Some(&four), None, 0);
        assert_eq!(gone, [(place(0), Some(begun(""))), (place(2), None), (place(3), None)]);
        assert_eq!((offsets.iter().count(), offsets.get(&place(0))), (0, None));
        assert_eq!(offsets.follow("orders", None, None, 0), [], "it is known already");
        let again = topic("b", 2);
        let made_again = offsets.follow("orders", None, Some(&again), 0);
        assert_eq!(made_again, [(place(0), Some(begun("b"))), (place(1), Some(begun("b")))]);
        // Recreated so quickly that the deletion was never observed.
        let next = topic("c", 1);
        let replaced = offsets.follow("orders", Some(&again), Some(&next), 0);
        assert_eq!(replaced, [(place(0), Some(begun("c"))), (place(1), None)]);
    }
}
