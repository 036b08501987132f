//! Tracks the sequence numbers and epochs of a partition's idempotent producers, so that a retried
//! batch is written once.
//!
//! The state depends only on the log: replicas with the same entries have the same state.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use highwater_wire::batch::{BatchHeader, sequence_add};
use highwater_wire::internal::{ProducedBatch, ProducerImage};

use super::queue_relays::{QUEUE_RELAYS_MAX, RelayOwner};
use crate::error::BrokerError;

/// Batches remembered per producer, which is also how many it may have in flight.
pub(crate) const BATCHES_REMEMBERED: usize = 5;
/// Maximum producers per partition. The least recently active one is evicted first, unless it has
/// an open transaction or is a relay.
pub(crate) const PRODUCERS_MAX: usize = 10_000;
/// The producer IDs of the broker's relays, which may repeat a batch after any length of time.
pub const RELAY_PRODUCER_IDS: Range<i64> = (1 << 61)..(1 << 62);
/// The epoch of every relay. No client can fence it, and one that has made up a large producer ID
/// remains an ordinary producer.
pub const RELAY_EPOCH: i16 = i16::MAX;
/// Maximum relays without an owner per partition, which leaves room for other producers.
const RELAYS_MAX: usize = PRODUCERS_MAX / 2;
/// Further places for schedules, in a table that a release before 0.4.0 has filled with the relays of queues.
const RELAYS_RESERVED: usize = 2_000;

/// Whether a producer is one of the broker's relays.
#[inline]
pub fn is_relay(producer_id: i64, epoch: i16) -> bool {
    epoch == RELAY_EPOCH && RELAY_PRODUCER_IDS.contains(&producer_id)
}

/// Producers by id.
///
/// Invariants: each producer's remembered batches follow one another in sequence, index and offset;
/// there is at least one.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Producers {
    by_id: BTreeMap<i64, Producer>,
    /// The relays that have a [`RelayOwner`], each with only its last batch: a relay repeats no
    /// other. They do not count towards [`PRODUCERS_MAX`].
    queue_relays: BTreeMap<i64, Producer>,
    /// Producer states that include proposed batches not yet in the log. Empty between calls to
    /// `Core::propose`.
    staged: BTreeMap<i64, Producer>,
    /// Producers by the index of their last batch, for eviction.
    by_last_index: BTreeMap<u64, i64>,
    /// The highest evicted ID. IDs are issued in roughly ascending order, so a new producer's is
    /// higher.
    evicted_id_max: Option<i64>,
}

#[derive(Clone, Debug, PartialEq)]
struct Producer {
    epoch: i16,
    batches: VecDeque<RememberedBatch>,
}

/// A remembered batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RememberedBatch {
    pub first_sequence: i32,
    pub last_sequence: i32,
    pub base_offset: u64,
    pub index: u64,
    pub term: u64,
    pub append_time_ms: i64,
}

impl Producers {
    /// Validates a batch's epoch and sequence. Returns the original if it is a duplicate, or `None`
    /// if it should be appended.
    pub fn check(&self, header: &BatchHeader) -> Result<Option<RememberedBatch>, BrokerError> {
        if !has_sequence(header) {
            return Ok(None);
        }
        let producer_id = header.producer_id;
        let known = self.staged.get(&producer_id).or_else(|| self.recorded(header));
        let Some(known) = known else {
            return match header.base_sequence {
                0 => Ok(None),
                _ => Err(BrokerError::UnknownProducer { producer_id }),
            };
        };
        if header.producer_epoch < known.epoch {
            return Err(BrokerError::ProducerFenced {
                producer_id,
                epoch: header.producer_epoch,
                current: known.epoch,
            });
        }
        let last_sequence = header.last_sequence();
        if header.producer_epoch == known.epoch {
            let original = known.batches.iter().find(|batch| {
                batch.first_sequence == header.base_sequence && batch.last_sequence == last_sequence
            });
            if let Some(original) = original {
                return Ok(Some(*original));
            }
        }
        let expected = match known.batches.back() {
            Some(last) if header.producer_epoch == known.epoch => {
                sequence_add(last.last_sequence, 1)
            }
            _ => 0,
        };
        if header.base_sequence != expected {
            return Err(BrokerError::OutOfOrderSequence {
                producer_id,
                expected,
                found: header.base_sequence,
            });
        }
        Ok(None)
    }

    fn recorded(&self, header: &BatchHeader) -> Option<&Producer> {
        let table = if has_owner(header) { &self.queue_relays } else { &self.by_id };
        table.get(&header.producer_id)
    }

    /// Fails if the batch would add a relay to a full table.
    #[inline]
    pub fn check_room(&self, header: &BatchHeader) -> Result<(), BrokerError> {
        if !is_relay(header.producer_id, header.producer_epoch) || self.recorded(header).is_some() {
            return Ok(());
        }
        let (relays, limit) = match has_owner(header) {
            true => (self.queue_relays.len(), QUEUE_RELAYS_MAX),
            false => (self.relays(), RELAYS_MAX + RELAYS_RESERVED),
        };
        if relays + self.staged.range(RELAY_PRODUCER_IDS).count() < limit {
            return Ok(());
        }
        Err(BrokerError::Overloaded { what: "relays of the partition", limit: limit.to_string() })
    }

    /// Whether a remembered batch before `offset` contains the first sequence number of this one.
    pub(crate) fn has_used_sequence_before(&self, header: &BatchHeader, offset: u64) -> bool {
        let id = header.producer_id;
        let known = self.staged.get(&id).or_else(|| self.by_id.get(&id));
        known.filter(|known| known.epoch == header.producer_epoch).is_some_and(|known| {
            let mut earlier = known.batches.iter().filter(|batch| batch.base_offset < offset);
            earlier.any(|batch| batch.contains(header.base_sequence))
        })
    }

    /// Includes a proposed batch in the checks of later ones, until [`Producers::unstage`].
    pub fn stage(&mut self, header: &BatchHeader, produced: RememberedBatch) {
        if has_sequence(header) {
            let id = header.producer_id;
            let known = self.staged.remove(&id).or_else(|| self.recorded(header).cloned());
            let mut producer = known.unwrap_or_else(|| Producer::new(header.producer_epoch));
            producer.push(header.producer_epoch, produced);
            self.staged.insert(id, producer);
        }
    }

    /// Clears the staged batches, which by now have been either recorded or dropped.
    pub(crate) fn unstage(&mut self) {
        self.staged.clear();
    }

    /// Records a batch that is in the log. Ignores batches without a sequence number. Producers for
    /// which `is_pinned` returns true are not evicted.
    pub fn record(
        &mut self,
        header: &BatchHeader,
        produced: RememberedBatch,
        is_pinned: impl Fn(i64) -> bool,
    ) {
        if !has_sequence(header) {
            return;
        }
        let id = header.producer_id;
        if has_owner(header) {
            self.queue_relays
                .insert(id, Producer { epoch: RELAY_EPOCH, batches: [produced].into() });
            return;
        }
        let producer = self.by_id.entry(id).or_insert_with(|| Producer::new(header.producer_epoch));
        if let Some(last) = producer.batches.back() {
            self.by_last_index.remove(&last.index);
        }
        producer.push(header.producer_epoch, produced);
        self.by_last_index.insert(produced.index, id);
        if self.by_id.len() >= PRODUCERS_MAX {
            // Set `evicted_id_max` as soon as the table is full, even before an eviction. A
            // checkpoint with a full table and no such ID is taken to be from an older release.
            self.evicted_id_max.get_or_insert(-1);
        }
        while self.by_id.len() > PRODUCERS_MAX {
            let is_evictable = |id: i64| {
                !self.by_id.get(&id).is_some_and(|it| is_relay(id, it.epoch)) && !is_pinned(id)
            };
            let oldest = self.by_last_index.iter().find(|(_, id)| is_evictable(**id));
            let Some((&index, &evicted)) = oldest else { break };
            self.by_last_index.remove(&index);
            self.by_id.remove(&evicted);
            self.evicted_id_max = self.evicted_id_max.max(Some(evicted));
        }
    }

    fn relays(&self) -> usize {
        self.by_id.range(RELAY_PRODUCER_IDS).filter(|(id, it)| is_relay(**id, it.epoch)).count()
    }

    pub fn relay_owners(&self) -> Vec<RelayOwner> {
        let first_from = |id: i64| {
            let (id, relay) = self.queue_relays.range(id..).next()?;
            RelayOwner::of_producer(*id, relay.epoch)
        };
        std::iter::successors(first_from(0), |owner| first_from(owner.producer_ids().end)).collect()
    }

    /// Applies a `RetireRelays` entry that is in the log.
    pub fn retire_relays(&mut self, owners: &[RelayOwner]) {
        for owner in owners {
            self.queue_relays.extract_if(owner.producer_ids(), |_, _| true).for_each(drop);
        }
    }

    pub fn ids(&self) -> impl Iterator<Item = i64> {
        self.by_id.keys().chain(self.queue_relays.keys()).copied()
    }

    /// Returns a producer's epoch and last batch.
    pub(crate) fn last_batch(&self, producer_id: i64) -> Option<(i16, RememberedBatch)> {
        let producer =
            self.by_id.get(&producer_id).or_else(|| self.queue_relays.get(&producer_id))?;
        Some((producer.epoch, *producer.batches.back()?))
    }

    /// Returns whether this producer may have been evicted from the table.
    pub(crate) fn may_have_evicted(&self, producer_id: i64) -> bool {
        Some(producer_id) <= self.evicted_id_max
    }

    /// The highest evicted id, for a checkpoint or snapshot.
    pub(crate) fn evicted_id_max(&self) -> Option<i64> {
        self.evicted_id_max
    }

    /// Panics unless this can be the state of a log that ends at `last_index`, with nothing staged.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self, last_index: u64) {
        assert!(self.staged.is_empty());
        assert_eq!(self.by_last_index.len(), self.by_id.len());
        for (index, id) in &self.by_last_index {
            assert_eq!(self.last_batch(*id).map(|(_, last)| last.index), Some(*index));
        }
        let follows = |a: &&RememberedBatch, b: &&RememberedBatch| {
            sequence_add(a.last_sequence, 1) == b.first_sequence
                && a.index < b.index
                && a.base_offset < b.base_offset
        };
        for (id, Producer { batches, .. }) in self.by_id.iter().chain(&self.queue_relays) {
            assert!((1..=BATCHES_REMEMBERED).contains(&batches.len()), "producer {id}");
            assert!(batches.iter().is_sorted_by(follows), "producer {id}: {batches:?}");
            assert!(batches.iter().all(|batch| batch.index <= last_index), "producer {id}");
        }
    }

    /// Exports the producer states for a checkpoint or snapshot.
    pub fn to_proto(&self) -> Vec<ProducerImage> {
        self.by_id
            .iter()
            .chain(&self.queue_relays)
            .map(|(id, producer)| ProducerImage {
                producer_id: *id,
                epoch: i32::from(producer.epoch),
                batches: producer.batches.iter().copied().map(RememberedBatch::to_proto).collect(),
            })
            .collect()
    }

    /// Restores the producer states from a checkpoint or snapshot.
    pub(crate) fn from_proto(states: &[ProducerImage], evicted_id_max: Option<i64>) -> Self {
        let mut producers = Self::default();
        for saved in states {
            let batches: VecDeque<_> =
                saved.batches.iter().map(RememberedBatch::from_proto).collect();
            let Some(last) = batches.back() else { continue };
            let epoch = i16::try_from(saved.epoch).unwrap_or(i16::MAX);
            if RelayOwner::of_producer(saved.producer_id, epoch).is_some() {
                producers.queue_relays.insert(saved.producer_id, Producer { epoch, batches });
                continue;
            }
            producers.by_last_index.insert(last.index, saved.producer_id);
            producers.by_id.insert(saved.producer_id, Producer { epoch, batches });
        }
        // Older releases did not record evictions, but only a full table can have had any.
        let is_full = producers.by_id.len() >= PRODUCERS_MAX;
        let highest = producers.by_id.keys().next_back().copied().filter(|_| is_full);
        producers.evicted_id_max = evicted_id_max.or(highest);
        producers
    }
}

/// Whether a batch is deduplicated. The offsets that a group coordinator writes for a transaction
/// have a producer ID, but no sequence number.
fn has_sequence(header: &BatchHeader) -> bool {
    header.is_idempotent() && header.base_sequence >= 0
}

#[inline]
fn has_owner(header: &BatchHeader) -> bool {
    RelayOwner::of_producer(header.producer_id, header.producer_epoch).is_some()
}

impl Producer {
    fn new(epoch: i16) -> Self {
        Self { epoch, batches: VecDeque::new() }
    }

    fn push(&mut self, epoch: i16, produced: RememberedBatch) {
        // A salvage may have lost the batches in between.
        let follows =
            |last: &RememberedBatch| sequence_add(last.last_sequence, 1) == produced.first_sequence;
        if self.epoch != epoch || !self.batches.back().is_none_or(follows) {
            self.epoch = epoch;
            self.batches.clear();
        }
        if self.batches.len() == BATCHES_REMEMBERED {
            self.batches.pop_front();
        }
        self.batches.push_back(produced);
    }
}

impl RememberedBatch {
    pub fn new(
        header: &BatchHeader,
        index: u64,
        term: u64,
        base_offset: u64,
        append_time_ms: i64,
    ) -> Self {
        Self {
            first_sequence: header.base_sequence,
            last_sequence: header.last_sequence(),
            base_offset,
            index,
            term,
            append_time_ms,
        }
    }

    fn contains(self, sequence: i32) -> bool {
        // Sequence numbers wrap from `i32::MAX` to 0.
        let distance = |to: i32| to.wrapping_sub(self.first_sequence) & i32::MAX;
        distance(sequence) <= distance(self.last_sequence)
    }

    fn to_proto(self) -> ProducedBatch {
        ProducedBatch {
            first_sequence: self.first_sequence,
            last_sequence: self.last_sequence,
            base_offset: self.base_offset,
            index: self.index,
            term: self.term,
            append_time_ms: self.append_time_ms,
        }
    }

    fn from_proto(saved: &ProducedBatch) -> Self {
        Self {
            first_sequence: saved.first_sequence,
            last_sequence: saved.last_sequence,
            base_offset: saved.base_offset,
            index: saved.index,
            term: saved.term,
            append_time_ms: saved.append_time_ms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(producer_id: i64, epoch: i16, base_sequence: i32, count: i32) -> BatchHeader {
        let mut builder =
            highwater_wire::batch::BatchBuilder::new(highwater_wire::batch::Compression::None);
        builder.set_producer(producer_id, epoch, base_sequence);
        for _ in 0..count {
            builder.push(0, None, Some(b"v"), &[]).unwrap();
        }
        BatchHeader::read(&builder.build().unwrap()).unwrap()
    }

    fn record(
        producers: &mut Producers,
        header: &BatchHeader,
        (index, term, offset, time): (u64, u64, u64, i64),
    ) {
        producers
            .record(header, RememberedBatch::new(header, index, term, offset, time), |_| false);
    }

    #[test]
    fn staged_batches_affect_later_checks_until_unstaged() {
        let mut producers = Producers::default();
        let first = header(7, 0, 0, 1);
        producers.stage(&first, RememberedBatch::new(&first, 10, 2, 0, 5));
        assert!(producers.check(&header(7, 0, 1, 1)).unwrap().is_none());
        producers.unstage();
        assert_eq!(
            producers.check(&header(7, 0, 1, 1)).unwrap_err().reason().as_str(),
            "UNKNOWN_PRODUCER"
        );
    }

    #[test]
    fn a_batch_sent_twice_is_a_duplicate_of_the_first() {
        let mut producers = Producers::default();
        record(&mut producers, &header(7, 0, 0, 3), (10, 2, 100, 5));
        let original = producers.check(&header(7, 0, 0, 3)).unwrap().unwrap();
        assert_eq!((original.base_offset, original.index), (100, 10));
    }

    #[test]
    fn only_the_last_five_batches_are_recognised() {
        let mut producers = Producers::default();
        for n in 0..6u64 {
            let sequence = i32::try_from(n).unwrap();
            record(&mut producers, &header(7, 0, sequence, 1), (10 + n, 2, n, 5));
        }
        assert!(producers.check(&header(7, 0, 1, 1)).unwrap().is_some());
        let error = producers.check(&header(7, 0, 0, 1)).unwrap_err();
        assert_eq!(error.reason().as_str(), "OUT_OF_ORDER_SEQUENCE");
    }

    #[test]
    fn a_gap_is_out_of_order_and_an_unknown_producer_must_start_at_zero() {
        let mut producers = Producers::default();
        assert_eq!(
            producers.check(&header(7, 0, 4, 1)).unwrap_err().reason().as_str(),
            "UNKNOWN_PRODUCER"
        );
        record(&mut producers, &header(7, 0, 0, 2), (10, 2, 0, 5));
        assert!(producers.check(&header(7, 0, 2, 1)).unwrap().is_none());
        assert_eq!(
            producers.check(&header(7, 0, 3, 1)).unwrap_err().reason().as_str(),
            "OUT_OF_ORDER_SEQUENCE"
        );
    }

    #[test]
    fn a_newer_epoch_fences_the_older_and_starts_at_zero() {
        let mut producers = Producers::default();
        record(&mut producers, &header(7, 0, 0, 2), (10, 2, 0, 5));
        assert!(producers.check(&header(7, 1, 0, 1)).unwrap().is_none());
        record(&mut producers, &header(7, 1, 0, 1), (11, 2, 2, 5));
        assert_eq!(
            producers.check(&header(7, 0, 2, 1)).unwrap_err().reason().as_str(),
            "PRODUCER_FENCED"
        );
    }

    #[test]
    fn a_relay_is_never_evicted() {
        let mut producers = Producers::default();
        let relayed = header(RELAY_PRODUCER_IDS.start + 7, RELAY_EPOCH, 0, 1);
        let made_up = header(RELAY_PRODUCER_IDS.start + 8, 0, 0, 1);
        record(&mut producers, &relayed, (1, 2, 0, 5));
        record(&mut producers, &made_up, (2, 2, 0, 5));
        for n in 0..PRODUCERS_MAX as u64 {
            record(&mut producers, &header(n.cast_signed(), 0, 0, 1), (10 + n, 2, 1 + n, 5));
        }
        assert!(producers.check(&made_up).unwrap().is_none());
        assert!(producers.check(&relayed).unwrap().is_some());
    }

    #[test]
    fn sequences_wrap_to_zero() {
        let mut producers = Producers::default();
        record(&mut producers, &header(7, 0, 0, 1), (9, 2, 0, 5));
        let id = 7;
        producers.by_id.get_mut(&id).unwrap().batches[0].last_sequence = i32::MAX;
        assert!(producers.check(&header(7, 0, 0, 1)).unwrap().is_none());
    }

    #[test]
    fn snapshots_round_trip_and_the_least_recently_active_producer_is_evicted() {
        let mut producers = Producers::default();
        for n in 0..=PRODUCERS_MAX {
            let id = i64::try_from(n).unwrap();
            record(&mut producers, &header(id, 0, 0, 1), (10 + n as u64, 2, n as u64, 5));
        }
        assert_eq!(producers.by_id.len(), PRODUCERS_MAX);
        assert!(!producers.by_id.contains_key(&0));
        let new = i64::try_from(PRODUCERS_MAX).unwrap() + 1;
        assert!(producers.may_have_evicted(0) && !producers.may_have_evicted(1));
        let states = producers.to_proto();
        assert_eq!(Producers::from_proto(&states, producers.evicted_id_max()), producers);
        let upgraded = Producers::from_proto(&states, None);
        assert!(upgraded.may_have_evicted(0) && !upgraded.may_have_evicted(new));
        assert!(!Producers::from_proto(&states[1..], None).may_have_evicted(0));
    }

    #[test]
    fn retiring_a_queues_relays_makes_room_and_keeps_all_others() {
        let (mut producers, template) = (Producers::default(), header(0, RELAY_EPOCH, 0, 1));
        let [kept, deleted, new] = [7, 8, u64::MAX].map(RelayOwner::of_queue);
        let batch = |owner: RelayOwner, serial: u64| BatchHeader {
            producer_id: owner.producer_id(serial.cast_signed()),
            ..template
        };
        for serial in 0..QUEUE_RELAYS_MAX as u64 {
            let owner = if serial == 0 { kept } else { deleted };
            record(&mut producers, &batch(owner, serial), (serial, 1, serial, 0));
        }
        assert!(Producers::from_proto(&producers.to_proto(), None) == producers);
        assert_eq!(producers.relay_owners(), [kept, deleted]);
        let newcomer = batch(new, 1 << 52);
        assert!(producers.check_room(&newcomer).is_err());
        assert!(producers.check_room(&batch(kept, 0)).is_ok());
        producers.retire_relays(&[deleted]);
        assert!(producers.check_room(&newcomer).is_ok());
        assert_eq!(producers.relay_owners(), [kept]);
        assert!(producers.check(&batch(kept, 0)).unwrap().is_some());
    }

    #[test]
    fn table_that_an_older_release_filled_with_relays_has_room_after_the_upgrade() {
        let (mut producers, template) = (Producers::default(), header(0, RELAY_EPOCH, 0, 1));
        let mut batches =
            RELAY_PRODUCER_IDS.map(|producer_id| BatchHeader { producer_id, ..template });
        for (batch, index) in batches.by_ref().take(RELAYS_MAX).zip(1..) {
            record(&mut producers, &batch, (index, 1, index, 0));
        }
        let waiting = batches.next().unwrap();
        assert!(producers.check_room(&waiting).is_ok());
    }
}
