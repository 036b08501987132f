//! Remembers a partition's latest batches with an idempotency key, so that a repeat from any
//! process is written once.
//!
//! A hash of the key takes the place of the batch's producer ID, and a fingerprint of the request
//! that of its sequence number, so replicas derive this state from batch headers alone. It is
//! separate from the producer table, which keys would otherwise flush.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_wire::batch::{BatchError, BatchHeader, restamp_producer};
use ring::digest::{SHA256, digest};

use super::transactions::EntryPosition;
use crate::error::ConditionError;

/// Maximum keys in the table, which is part of every checkpoint. `recent_keys` has the evicted ones
/// while they are young.
pub(crate) const KEYS_MAX: usize = 50_000;
/// The size of one key in a checkpoint, without its fingerprint.
pub(crate) const ENCODED_KEY_BYTES: usize = 44;

/// Set in the producer ID of a keyed batch. Allocated IDs count up from 0 and never reach it.
const KEYED_ID_BIT: i64 = 1 << 62;
/// The producer epoch of a keyed batch. With it, a client that has made up a large producer ID
/// remains an ordinary producer.
const KEYED_EPOCH: i16 = i16::MAX;

/// Returns the producer ID and epoch that stand for `key`. The ID has the first 62 bits of its
/// SHA-256.
pub fn keyed_producer(key: &str) -> (i64, i16) {
    let hash = digest(&SHA256, key.as_bytes()).as_ref().get_u64();
    (KEYED_ID_BIT | (hash >> 2).cast_signed(), KEYED_EPOCH)
}

/// Returns a copy of a valid batch whose producer is [`keyed_producer`].
pub fn stamp_idempotency_key(batch: &[u8], key: &str) -> Result<(Bytes, BatchHeader), BatchError> {
    stamp_fingerprint(batch, key, 0)
}

/// Stamps a batch with `key`, and with a fingerprint that a repeat must match unless either is 0.
pub fn stamp_fingerprint(
    batch: &[u8],
    key: &str,
    fingerprint: u32,
) -> Result<(Bytes, BatchHeader), BatchError> {
    let (id, epoch) = keyed_producer(key);
    let batch = restamp_producer(batch, id, epoch, fingerprint.cast_signed())?;
    let header = BatchHeader::read(&batch)?;
    Ok((batch, header))
}

/// Returns the fingerprint of a batch that has been stamped.
pub fn stamped_fingerprint(header: &BatchHeader) -> Option<u32> {
    is_keyed(header).then_some(header.base_sequence.cast_unsigned())
}

/// Whether a batch carries an idempotency key instead of a producer.
#[inline]
pub(crate) fn is_keyed(header: &BatchHeader) -> bool {
    header.producer_id >= KEYED_ID_BIT
        && header.producer_epoch == KEYED_EPOCH
        && header.base_sequence >= 0
        && !header.is_transactional()
}

/// Keyed batches by producer ID. Invariant: `order` holds the IDs in `by_id`, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct KeyedBatches {
    by_id: BTreeMap<i64, KeyedBatch>,
    order: VecDeque<i64>,
    /// Proposed batches that are not in the log yet. Empty between calls to `Core::propose`.
    staged: BTreeMap<i64, KeyedBatch>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct KeyedBatch {
    pub(crate) at: EntryPosition,
    records: u32,
    /// 0 if the batch has none.
    fingerprint: u32,
}

impl KeyedBatch {
    fn new(header: &BatchHeader, at: EntryPosition) -> Self {
        Self {
            at,
            records: header.offset_span(),
            fingerprint: header.base_sequence.cast_unsigned(),
        }
    }

    /// Returns this batch's position, if `header` with the same key repeats it.
    pub(crate) fn repeated_by(
        &self,
        header: &BatchHeader,
    ) -> Result<EntryPosition, ConditionError> {
        let records = header.offset_span();
        if self.records != records {
            return Err(ConditionError::IdReused { records, original_records: self.records });
        }
        if self.contradicts(header) {
            return Err(ConditionError::ContentsDiffer);
        }
        Ok(self.at)
    }

    fn contradicts(&self, header: &BatchHeader) -> bool {
        let other = header.base_sequence.cast_unsigned();
        self.fingerprint != other && self.fingerprint != 0 && other != 0
    }
}

impl KeyedBatches {
    /// Returns the original if a keyed batch is a duplicate, or `None` if it should be appended.
    pub(crate) fn check(
        &self,
        header: &BatchHeader,
    ) -> Result<Option<EntryPosition>, ConditionError> {
        let id = header.producer_id;
        let original = self.staged.get(&id).or_else(|| self.by_id.get(&id));
        original.map(|original| original.repeated_by(header)).transpose()
    }

    /// Returns the ID that the next new key evicts, if the table is full.
    #[inline]
    pub(crate) fn next_evicted(&self) -> Option<i64> {
        self.order.front().copied().filter(|_| self.order.len() >= KEYS_MAX)
    }

    pub(crate) fn get(&self, id: i64) -> Option<KeyedBatch> {
        self.by_id.get(&id).copied()
    }

    /// Includes a proposed batch in the checks of later ones, until [`KeyedBatches::unstage`].
    pub(crate) fn stage(&mut self, header: &BatchHeader, at: EntryPosition) {
        self.staged.insert(header.producer_id, KeyedBatch::new(header, at));
    }

    /// Clears the staged batches, which by now have been either recorded or dropped.
    #[inline]
    pub(crate) fn unstage(&mut self) {
        if !self.staged.is_empty() {
            self.staged.clear();
        }
    }

    /// Records a keyed batch that is in the log.
    pub(crate) fn record(&mut self, header: &BatchHeader, at: EntryPosition) {
        self.insert(header.producer_id, KeyedBatch::new(header, at));
    }

    fn insert(&mut self, id: i64, batch: KeyedBatch) {
        // Only a client that imitates a keyed batch can get a known key into the log again.
        let Entry::Vacant(slot) = self.by_id.entry(id) else { return };
        slot.insert(batch);
        self.order.push_back(id);
        if self.order.len() > KEYS_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.by_id.remove(&oldest);
        }
        debug_assert_eq!(self.order.len(), self.by_id.len());
    }

    /// Panics unless this can be the state of a log that ends at `last_index`, with nothing staged.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self, last_index: u64) {
        assert!(self.staged.is_empty() && self.order.len() <= KEYS_MAX);
        assert_eq!(self.order.len(), self.by_id.len());
        let indexes = self.order.iter().map(|id| self.by_id[id].at.index);
        assert!(indexes.chain([last_index + 1]).is_sorted_by(|a, b| a < b));
    }

    /// Encodes the table as `ReplicaCheckpoint.keyed_batches`.
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(self.order.len() * ENCODED_KEY_BYTES);
        for id in &self.order {
            let KeyedBatch { at, records, .. } = self.by_id[id];
            out.put_i64(*id);
            out.put_u64(at.offset);
            out.put_u64(at.index);
            out.put_u64(at.term);
            out.put_i64(at.append_time_ms);
            out.put_u32(records);
        }
        out.freeze()
    }

    /// Returns `ReplicaCheckpoint.keyed_fingerprints`.
    pub(crate) fn fingerprints(&self) -> Vec<u32> {
        self.order.iter().map(|id| self.by_id[id].fingerprint).collect()
    }

    pub(crate) fn decode(encoded: &[u8], fingerprints: &[u32]) -> Self {
        let mut fingerprints = fingerprints.iter().copied();
        let mut table = Self::default();
        for row in encoded.as_chunks::<ENCODED_KEY_BYTES>().0 {
            let mut row = row.as_slice();
            let id = row.get_i64();
            let at = EntryPosition {
                offset: row.get_u64(),
                index: row.get_u64(),
                term: row.get_u64(),
                append_time_ms: row.get_i64(),
            };
            let fingerprint = fingerprints.next().unwrap_or(0);
            table.insert(id, KeyedBatch { at, records: row.get_u32(), fingerprint });
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use highwater_wire::batch::{BatchBuilder, Compression};

    use super::*;

    fn keyed(key: &str) -> BatchHeader {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(0, None, Some(b"v"), &[]).unwrap();
        stamp_idempotency_key(&builder.build().unwrap(), key).unwrap().1
    }

    /// The hash is part of the stored format. SHA-256("abc") is from FIPS 180-2, appendix B.1.
    #[test]
    fn producer_id_is_the_start_of_the_hash() {
        let header = keyed("abc");
        assert_eq!(header.producer_id.cast_unsigned(), (1 << 62) | (0xba78_16bf_8f01_cfea >> 2));
        assert!(is_keyed(&header));
        assert!(!is_keyed(&BatchHeader { producer_epoch: 0, ..header }));
    }

    #[test]
    fn oldest_key_is_evicted_also_after_a_checkpoint() {
        let template = keyed("a");
        let header = |number: u64| BatchHeader {
            producer_id: KEYED_ID_BIT | (1_000_000 - number).cast_signed(),
            ..template
        };
        let at = |index| EntryPosition { offset: index * 2, index, term: 3, append_time_ms: 4 };
        let (mut table, full) = (KeyedBatches::default(), KEYS_MAX as u64);
        (0..full).for_each(|number| table.record(&header(number), at(number)));
        let mut restored = KeyedBatches::decode(&table.encode(), &table.fingerprints());
        assert!(restored == table);
        assert_eq!(restored.check(&header(0)), Ok(Some(at(0))));
        restored.record(&header(full), at(full));
        assert_eq!(restored.check(&header(0)), Ok(None));
        assert_eq!(restored.check(&header(1)), Ok(Some(at(1))));
    }

    #[test]
    fn fingerprints_are_compared_if_both_batches_have_one() {
        let header = |base_sequence| BatchHeader { base_sequence, ..keyed("a") };
        let at = EntryPosition { offset: 1, index: 2, term: 3, append_time_ms: 4 };
        let mut table = KeyedBatches::default();
        table.record(&header(7), at);
        let restored = KeyedBatches::decode(&table.encode(), &table.fingerprints());
        let expected = [Ok(Some(at)), Ok(Some(at)), Err(ConditionError::ContentsDiffer)];
        assert_eq!([0, 7, 8].map(|it| restored.check(&header(it))), expected);
        let from_older_release = KeyedBatches::decode(&table.encode(), &[]);
        assert_eq!(from_older_release.check(&header(8)), Ok(Some(at)));
    }
}
