//! The partitions that one client polls, and which of them the next poll has to visit.
//!
//! A partition is *idle* if a read from the client's position found nothing, and its watch has not
//! fired since. Every other partition is *due*.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use uuid::Uuid;

use super::poll_response::{PartitionOffsets, PolledPartition};
use crate::replica::{PartitionHandle, ReadySet, Visibility, Watch};
use crate::service::isolation::{self, Isolation};

/// The cache slots that a topic's name and index count for. A partition counts for one.
const TOPIC_SLOTS: usize = 3;

/// What a client can do with transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PollMode {
    /// It receives every batch, and drops markers and aborted records itself.
    Batches(Isolation),
    /// It predates transactions. As in Kafka, it reads uncommitted records, but no markers.
    MessageSets,
}

impl PollMode {
    pub(super) fn visibility(self) -> Visibility {
        match self {
            Self::Batches(isolation) => isolation::unfiltered(isolation),
            Self::MessageSets => Visibility::Uncommitted,
        }
    }
}

/// A topic, as the client identifies it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum TopicRef {
    Name(Arc<str>),
    Id(Uuid),
}

/// The position and size limit for reading one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchTarget {
    pub partition: u32,
    pub from: i64,
    /// The partition's leader epoch as far as the client knows; negative if it does not.
    pub known_epoch: i32,
    /// The epoch of the record before `from`; negative if the client does not send it.
    pub last_fetched_epoch: i32,
    /// Soft limit: the first batch is returned whatever its size.
    pub bytes_max: u64,
}

impl FetchTarget {
    /// Whether the position is outside the readable range or from an earlier leader epoch.
    pub(super) fn needs_validation(&self, handle: &PartitionHandle) -> bool {
        let view = *handle.shared.view.borrow();
        let readable = view.log_start_offset..=view.high_watermark;
        !u64::try_from(self.from).is_ok_and(|from| readable.contains(&from))
            || u64::try_from(self.last_fetched_epoch).is_ok_and(|epoch| epoch != view.term)
    }
}

/// What the result of a read depends on, besides the replica and the position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PollConditions {
    /// The version of the cluster's metadata, which includes topics and permissions.
    pub(super) view_version: u64,
    pub(super) mode: PollMode,
    pub(super) rack: ClientRack,
}

/// The client's rack, relative to this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClientRack {
    Unknown,
    Same,
    /// No watch fires when a replica in that rack catches up, so each period has another check.
    Other {
        rack_hash: u32,
        period: u64,
    },
}

/// One partition of a set.
#[derive(Debug)]
pub(super) struct Slot {
    pub(super) topic: TopicRef,
    pub(super) target: FetchTarget,
    pub(super) watch: Watch,
    /// The partition's index in the response under construction.
    pub(super) read_index: Option<usize>,
    /// The offsets that the client received last; `None` at first and after an error.
    pub(super) reported: Option<PartitionOffsets>,
    /// The position at which the partition is idle.
    idle_at: Option<FetchTarget>,
    /// Partitions are read in ascending order of this number.
    order: u64,
}

impl Slot {
    fn is_idle(&self) -> bool {
        self.idle_at == Some(self.target)
    }
}

/// A client's partitions. A partition's *key* is its index in `slots`.
///
/// Invariant: between polls, the key of every due partition is in `due` or `ready`. Both may also
/// have duplicates and other keys.
#[derive(Debug, Default)]
pub(super) struct PollSet {
    pub(super) ready: Arc<ReadySet>,
    slots: Vec<Option<Slot>>,
    free_keys: Vec<usize>,
    keys: HashMap<TopicRef, BTreeMap<u32, usize>>,
    due: Vec<usize>,
    next_order: u64,
    conditions: Option<PollConditions>,
}

impl PollSet {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The set's size for the cache limits. Free slots count, because their memory stays allocated.
    pub(super) fn cache_slots(&self) -> usize {
        self.slots.len() + TOPIC_SLOTS * self.keys.len()
    }

    pub(super) fn slot(&mut self, key: usize) -> Option<&mut Slot> {
        self.slots.get_mut(key)?.as_mut()
    }

    /// Replaces the partitions and their order. Of duplicates, the last one counts.
    pub(super) fn replace(&mut self, topics: &[(TopicRef, Vec<FetchTarget>)]) {
        let first_order = self.next_order;
        self.insert(topics, true);
        for key in 0..self.slots.len() {
            if let Some(slot) = self.slots[key].take_if(|slot| slot.order < first_order) {
                self.forget(&slot.topic, &[slot.target.partition]);
            }
        }
    }

    /// Changes the positions of partitions, and adds the new ones after all others.
    pub(super) fn update(&mut self, topics: &[(TopicRef, Vec<FetchTarget>)]) {
        self.insert(topics, false);
    }

    fn insert(&mut self, topics: &[(TopicRef, Vec<FetchTarget>)], reorders: bool) {
        for (topic, targets) in topics.iter().filter(|(_, targets)| !targets.is_empty()) {
            let entry = self.keys.entry(topic.clone());
            // All slots share one copy of the name.
            let topic = entry.key().clone();
            let keys = entry.or_default();
            for &target in targets {
                let key = *keys.entry(target.partition).or_insert_with(|| {
                    self.free_keys.pop().unwrap_or_else(|| {
                        self.slots.push(None);
                        self.slots.len() - 1
                    })
                });
                let slot = self.slots[key].get_or_insert_with(|| Slot {
                    topic: topic.clone(),
                    target,
                    watch: Watch::default(),
                    read_index: None,
                    reported: None,
                    idle_at: None,
                    order: self.next_order,
                });
                slot.target = target;
                if reorders {
                    slot.order = self.next_order;
                }
                self.next_order += 1;
                if !slot.is_idle() {
                    self.due.push(key);
                }
            }
        }
    }

    /// Removes partitions. Those that are not in the set are ignored.
    pub(super) fn forget(&mut self, topic: &TopicRef, partitions: &[u32]) {
        let Some(keys) = self.keys.get_mut(topic) else { return };
        for key in partitions.iter().filter_map(|partition| keys.remove(partition)) {
            self.slots[key] = None;
            self.free_keys.push(key);
        }
        if keys.is_empty() {
            self.keys.remove(topic);
        }
    }

    /// Makes every partition due if the conditions have changed, and returns whether they have.
    pub(super) fn set_conditions(&mut self, conditions: PollConditions) -> bool {
        let has_changed = self.conditions.replace(conditions) != Some(conditions);
        if has_changed {
            self.mark_due(self.all_keys());
        }
        has_changed
    }

    fn mark_due(&mut self, keys: Vec<usize>) {
        for key in keys {
            if let Some(slot) = self.slot(key) {
                slot.idle_at = None;
                self.due.push(key);
            }
        }
    }

    /// Returns the keys of the due partitions, in order. Before the poll ends, the caller must pass
    /// each to [`Self::record`].
    pub(super) fn take_due(&mut self) -> Vec<usize> {
        self.mark_due(self.ready.take());
        let mut due = std::mem::take(&mut self.due);
        due.retain(|key| self.slots[*key].as_ref().is_some_and(|slot| !slot.is_idle()));
        self.in_order(due)
    }

    /// Returns the keys of all partitions, in order.
    pub(super) fn all_keys(&self) -> Vec<usize> {
        self.in_order((0..self.slots.len()).filter(|key| self.slots[*key].is_some()).collect())
    }

    /// Sorts keys into the order of reading, and removes duplicates.
    pub(super) fn in_order(&self, mut keys: Vec<usize>) -> Vec<usize> {
        keys.sort_by_key(|key| self.slots[*key].as_ref().map(|slot| slot.order));
        keys.dedup();
        keys
    }

    /// Records a partition's result, which is `None` for an error. Returns whether an incremental
    /// response must include it.
    pub(super) fn record(&mut self, key: usize, polled: Option<&PolledPartition>) -> bool {
        let Some(slot) = &mut self.slots[key] else { return false };
        let polled = polled.filter(|polled| !polled.is_redirected());
        let end = polled.and_then(|polled| i64::try_from(polled.reached_end?).ok());
        // A client that moves to the end needs no visit there, unless its epoch must be validated.
        let end = end.filter(|end| *end == slot.target.from || slot.target.last_fetched_epoch < 0);
        slot.idle_at = end.map(|from| FetchTarget { from, ..slot.target });
        if !slot.is_idle() {
            self.due.push(key);
        }
        let has_batches = polled.is_some_and(|polled| !polled.batches.is_empty());
        if has_batches {
            // Otherwise this partition could fill every response and starve the others.
            slot.order = self.next_order;
            self.next_order += 1;
        }
        let offsets = polled.map(|polled| polled.offsets);
        let previous = std::mem::replace(&mut slot.reported, offsets);
        has_batches || offsets.is_none() || offsets != previous
    }
}
