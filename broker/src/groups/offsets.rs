//! A group's progress: how far it has come in each partition.
//!
//! Owns: the rule that progress only grows unless it is reset, and where a group begins in partitions that are younger than it. Never: who may
//! commit; the group's engine knows that.

use std::collections::BTreeMap;

use litemap::LiteMap;

use super::engine::{Place, Topic};
use crate::maps::IntoMap;

/// Progress in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The next offset to read.
    pub(crate) offset: i64,
    /// Of the topic it was made in: another topic of the same name is not it. Empty: that topic is gone, and a next one of its name will be
    /// read from its beginning. That is no progress to others.
    pub(crate) topic_id: String,
    /// What the committer keeps with it.
    pub(crate) metadata: String,
    /// When it was stored, in milliseconds since 1970.
    pub(crate) committed_at_ms: i64,
    /// The leader epoch of what was read last, where the committer says it; clients of Kafka find out by it whether a log was truncated.
    pub(crate) leader_epoch: Option<i32>,
    /// The leader epoch of the partition's last recovery that the offset accounts for; 0 if none.
    pub(crate) recovery_epoch: u64,
}

impl Progress {
    /// Before the first event.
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

/// Progress that somebody wants stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NewOffset {
    pub(crate) topic: String,
    /// Of the topic it was made in; empty if that does not matter.
    pub(crate) topic_id: String,
    pub(crate) partition: u32,
    pub(crate) offset: i64,
    pub(crate) metadata: String,
    pub(crate) leader_epoch: Option<i32>,
}

/// All progress of a group.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    by_place: BTreeMap<Place, Progress>,
}

impl Offsets {
    /// Stores progress unless there is as much already. True if something changed.
    pub(super) fn advance(&mut self, place: Place, progress: Progress) -> bool {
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

    /// Stores progress, whatever there was.
    pub(super) fn set(&mut self, place: Place, progress: Progress) {
        self.by_place.insert(place, progress);
    }

    /// Takes in what has become of a topic: what was known of it, and what there is. Partitions that came into being since then begin at their
    /// first event. Answers with what is stored anew, or forgotten.
    pub(super) fn follow(
        &mut self,
        name: &str,
        known: Option<&Topic>,
        now: Option<&Topic>,
        now_ms: i64,
    ) -> Vec<(Place, Option<Progress>)> {
        let id = now.map_or("", |now| &now.id);
        let of_topic = (name.to_owned(), 0)..=(name.to_owned(), u32::MAX);
        let stale = self.by_place.range(of_topic).filter(|(_, progress)| progress.topic_id != id);
        let stale: Vec<Place> = stale.map(|(place, _)| place.clone()).collect();
        let known = known.filter(|known| known.id == id).map_or(0, |known| known.partitions);
        let young = match now {
            Some(now) => known..now.partitions,
            // Remembered in one place, if there was anything.
            None => 0..u32::from(!stale.is_empty()),
        };
        let mut changes = LiteMap::new_vec();
        for place in stale {
            self.by_place.remove(&place);
            changes.insert(place, None);
        }
        for place in young.map(|partition| (name.to_owned(), partition)) {
            if !self.by_place.contains_key(&place) {
                let progress = Progress::none(id, now_ms);
                self.by_place.insert(place.clone(), progress.clone());
                changes.insert(place, Some(progress));
            }
        }
        changes.into_tuple_vec()
    }

    /// Topics in which there is progress or was some, with their ids.
    pub(super) fn topics(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.by_place.iter().map(|(place, it)| ((&*place.0, &*it.topic_id), ()));
        all.into_lite_map().into_iter().map(|(topic, ())| topic)
    }

    pub(super) fn get(&self, place: &Place) -> Option<&Progress> {
        self.by_place.get(place).filter(|progress| progress.is_somewhere())
    }

    pub(super) fn remove(&mut self, place: &Place) {
        self.by_place.remove(place);
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Place, &Progress)> {
        self.by_place.iter().filter(|(_, progress)| progress.is_somewhere())
    }

    /// Everything that is stored of it.
    pub(super) fn places(&self) -> impl Iterator<Item = &Place> {
        self.by_place.keys()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_place.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn progress(offset: i64, topic_id: &str) -> Progress {
        let (topic_id, metadata) = (topic_id.to_owned(), String::new());
        Progress {
            offset,
            topic_id,
            metadata,
            committed_at_ms: 0,
            leader_epoch: None,
            recovery_epoch: 0,
        }
    }

    #[test]
    fn progress_only_grows_within_a_topic_and_starts_anew_in_another_of_the_same_name() {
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
    fn what_is_younger_than_the_group_begins_at_its_first_event() {
        let place = |partition| ("orders".to_owned(), partition);
        let topic = |id: &str, partitions| Topic { id: id.to_owned(), partitions };
        let begun = |id: &str| progress(0, id);
        let mut offsets = Offsets::default();
        offsets.set(place(0), progress(5, "a"));
        let (two, four) = (topic("a", 2), topic("a", 4));
        assert_eq!(offsets.follow("orders", Some(&two), Some(&two), 0), []);
        // Nothing is known of the partition that was there from the start.
        let grown = offsets.follow("orders", Some(&two), Some(&four), 0);
        assert_eq!(grown, [(place(2), Some(begun("a"))), (place(3), Some(begun("a")))]);
        let gone = offsets.follow("orders", Some(&four), None, 0);
        assert_eq!(gone, [(place(0), Some(begun(""))), (place(2), None), (place(3), None)]);
        assert_eq!((offsets.iter().count(), offsets.get(&place(0))), (0, None));
        assert_eq!(offsets.follow("orders", None, None, 0), [], "it is known already");
        let again = topic("b", 2);
        let made_again = offsets.follow("orders", None, Some(&again), 0);
        assert_eq!(made_again, [(place(0), Some(begun("b"))), (place(1), Some(begun("b")))]);
        // As quickly as can be: nobody saw it gone.
        let next = topic("c", 1);
        let replaced = offsets.follow("orders", Some(&again), Some(&next), 0);
        assert_eq!(replaced, [(place(0), Some(begun("c"))), (place(1), None)]);
    }
}
