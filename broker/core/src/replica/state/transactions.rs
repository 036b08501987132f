//! Tracks a partition's open transactions and each producer's last marker, and decides which
//! transactional batches and markers may be appended.
//!
//! The state depends only on the log: replicas with the same entries have the same state. The
//! aborted transactions are too many to keep here, and are listed by `aborted_index.rs`.

use std::collections::BTreeMap;

use highwater_storage::EntryMeta;
use highwater_wire::batch::BatchHeader;
use highwater_wire::internal::{LastMarkerImage, OpenTransactionImage, TransactionsImage};

use super::aborted_index::AbortedSpan;
use super::marker::{Marker, OpenTransaction, ProducerEpoch, Verification};
use super::marker_entry::MarkerEntry;
use crate::error::{BrokerError, TransactionErrorKind};

/// Maximum open transactions per partition.
pub(crate) const OPEN_TRANSACTIONS_MAX: usize = 1_000;
/// Maximum producers whose last marker is remembered. The oldest marker is evicted first.
pub(crate) const MARKERS_MAX: usize = 10_000;

// Eviction skips the producers with an open transaction, and must find another.
const _: () = assert!(OPEN_TRANSACTIONS_MAX < MARKERS_MAX);

/// The transaction state of a partition. Empty until its first transactional entry.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Transactions {
    by_id: BTreeMap<i64, ProducerTransactions>,
    /// States that include proposed entries not yet in the log. Empty between calls to
    /// `Core::propose`.
    staged: BTreeMap<i64, ProducerTransactions>,
    /// The open transactions of `by_id`, by first offset.
    open: BTreeMap<u64, OpenTransaction>,
    /// The producers of `by_id` by the offset of their last marker, for eviction.
    by_marker_offset: BTreeMap<u64, i64>,
    /// The offset after the newest evicted marker.
    forgotten_end_offset: u64,
    aborted: AbortedSpan,
}

/// What a partition knows about one producer's transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ProducerTransactions {
    pub open: Option<OpenTransaction>,
    pub(crate) last_marker: Option<LastMarker>,
}

/// A producer's last marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastMarker {
    /// The highest epoch of the producer's markers.
    pub(crate) epoch: i16,
    pub(crate) coordinator_epoch: u64,
    pub(crate) transaction_number: u64,
    /// The producer is known to have written nothing in `epoch` before this marker.
    restarts_sequence: bool,
    pub(crate) position: EntryPosition,
}

/// Where and when an entry is appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryPosition {
    pub(crate) offset: u64,
    pub(crate) index: u64,
    pub(crate) term: u64,
    pub(crate) append_time_ms: i64,
}

impl EntryPosition {
    pub(crate) fn new(meta: &EntryMeta, offset: u64) -> Self {
        Self { offset, index: meta.index, term: meta.term, append_time_ms: meta.append_time_ms }
    }
}

/// What to do with a proposed marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MarkerAction {
    Append(Marker),
    /// The transaction ended at or before this entry.
    Duplicate(EntryPosition),
}

impl ProducerTransactions {
    /// Rejects a batch or marker from an epoch that has ended.
    fn check_epoch(&self, producer: ProducerEpoch) -> Result<(), BrokerError> {
        match self.epoch() {
            Some(current) if producer.epoch < current => Err(BrokerError::ProducerFenced {
                producer_id: producer.id,
                epoch: producer.epoch,
                current,
            }),
            _ => Ok(()),
        }
    }

    /// Returns the producer's highest epoch.
    pub fn epoch(&self) -> Option<i16> {
        self.open.map(|open| open.producer.epoch).max(self.last_marker.map(|last| last.epoch))
    }

    /// Whether the producer's first batch in `epoch` is known to be still to come, so that its
    /// sequence must start at 0.
    pub(crate) fn restarts_sequence(&self, epoch: i16) -> bool {
        let restarts = |last: LastMarker| epoch > last.epoch || last.restarts_sequence;
        self.open.is_none() && self.last_marker.is_some_and(restarts)
    }

    fn after_batch(self, header: &BatchHeader, at: EntryPosition) -> Self {
        let opened = OpenTransaction {
            producer: producer_of(header),
            first_offset: at.offset,
            started_at_ms: at.append_time_ms,
        };
        Self { open: self.open.or(Some(opened)), ..self }
    }

    fn after_marker(self, marker: &Marker, position: EntryPosition) -> Self {
        let epoch = marker.producer.epoch.max(self.epoch().unwrap_or(0));
        let last = LastMarker {
            epoch,
            coordinator_epoch: marker.coordinator_epoch,
            transaction_number: marker.transaction_number,
            restarts_sequence: match self.open {
                Some(open) => epoch > open.producer.epoch,
                None => self.restarts_sequence(epoch),
            },
            position,
        };
        Self { open: None, last_marker: Some(last) }
    }
}

impl Transactions {
    /// Returns a producer's state, including its staged entries.
    pub fn get(&self, producer_id: i64) -> ProducerTransactions {
        let known = self.staged.get(&producer_id).or_else(|| self.by_id.get(&producer_id));
        known.copied().unwrap_or_default()
    }

    /// Whether no transactional entry has been appended or staged.
    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty() && self.staged.is_empty()
    }

    pub(crate) fn producer_ids(&self) -> impl Iterator<Item = i64> {
        self.by_id.keys().copied()
    }

    /// Returns the transactions without a marker in the log, oldest first.
    pub fn open(&self) -> impl Iterator<Item = OpenTransaction> {
        self.open.values().copied()
    }

    /// Whether the log has a marker at or after `offset`.
    pub(crate) fn has_marker_from(&self, offset: u64) -> bool {
        self.by_marker_offset.range(offset..).next().is_some()
    }

    /// Returns the offset after the last marker, or 0 if there has been none.
    pub fn markers_end_offset(&self) -> u64 {
        let last = self.by_marker_offset.last_key_value();
        last.map_or(self.forgotten_end_offset, |(offset, _)| offset + 1)
    }

    pub(crate) fn aborted_span(&self) -> AbortedSpan {
        self.aborted
    }

    /// Rejects a batch whose epoch has been ended by a marker or a later transaction.
    pub fn check_epoch(&self, header: &BatchHeader) -> Result<(), BrokerError> {
        self.get(header.producer_id).check_epoch(producer_of(header))
    }

    /// Checks that a batch which is not a duplicate continues its producer's open transaction, or
    /// may open one, or is outside of any.
    pub(crate) fn check_batch(
        &self,
        header: &BatchHeader,
        verification: Option<Verification>,
    ) -> Result<(), BrokerError> {
        let id = header.producer_id;
        let known = self.get(id);
        let invalid = |why: String| Err(TransactionErrorKind::InvalidState.error(why));
        if !header.is_transactional() {
            return match known.open {
                None => Ok(()),
                Some(_) => invalid(format!(
                    "producer {id} has an open transaction, so its batches must be transactional"
                )),
            };
        }
        if let (Some(verification), Some(last)) = (verification, known.last_marker)
            && verification.transaction_number <= last.transaction_number
        {
            return invalid(format!("the transaction of producer {id} has already ended"));
        }
        match (known.open, verification) {
            (Some(open), _) if open.producer.epoch == header.producer_epoch => Ok(()),
            (Some(open), _) => invalid(format!(
                "producer {id} still has a transaction of epoch {} open in this partition",
                open.producer.epoch
            )),
            (None, None) => invalid(format!("producer {id} has no transaction in this partition")),
            (None, Some(verification)) => self.check_may_open(verification),
        }
    }

    fn check_may_open(&self, verification: Verification) -> Result<(), BrokerError> {
        if verification.requested_at_offset < self.forgotten_end_offset {
            // One of the forgotten markers may have ended this very transaction.
            let why = "the coordinator's confirmation of the transaction is too old; send it again";
            return Err(TransactionErrorKind::CoordinatorUnavailable.error(why));
        }
        // Staged markers are not subtracted: the count only has to stay within the limit.
        let opening = self.staged.values().filter_map(|staged| staged.open);
        let opening = opening.filter(|open| !self.open.contains_key(&open.first_offset)).count();
        if self.open.len() + opening >= OPEN_TRANSACTIONS_MAX {
            return Err(TransactionErrorKind::TooManyOpen.error(format!(
                "the partition has {OPEN_TRANSACTIONS_MAX} open transactions, which is the limit"
            )));
        }
        Ok(())
    }

    /// Checks a coordinator's marker.
    pub(crate) fn check_marker(&self, marker: Marker) -> Result<MarkerAction, BrokerError> {
        let known = self.get(marker.producer.id);
        if let Some(last) = known.last_marker {
            if marker.coordinator_epoch < last.coordinator_epoch {
                return Err(TransactionErrorKind::CoordinatorFenced.error(format!(
                    "the marker is from coordinator epoch {}, but the partition has seen {}",
                    marker.coordinator_epoch, last.coordinator_epoch
                )));
            }
            if marker.transaction_number <= last.transaction_number {
                return Ok(MarkerAction::Duplicate(last.position));
            }
        }
        // A marker of an older epoch belongs to an earlier transaction than the open one.
        if known.open.is_some() {
            known.check_epoch(marker.producer)?;
        }
        Ok(MarkerAction::Append(marker))
    }

    /// Checks a marker that aborts the transaction at `first_offset` without a coordinator. The
    /// marker to append keeps the producer's numbers, so it affects no later transaction.
    pub(crate) fn check_orphan(
        &self,
        marker: Marker,
        first_offset: u64,
    ) -> Result<MarkerAction, BrokerError> {
        let ProducerTransactions { open, last_marker } = self.get(marker.producer.id);
        match (open, last_marker) {
            (Some(open), last) if open.first_offset == first_offset => {
                Ok(MarkerAction::Append(Marker {
                    producer: open.producer,
                    coordinator_epoch: last.map_or(0, |last| last.coordinator_epoch),
                    transaction_number: last.map_or(0, |last| last.transaction_number),
                    ..marker
                }))
            }
            (_, Some(last)) if last.position.offset > first_offset => {
                Ok(MarkerAction::Duplicate(last.position))
            }
            _ => Err(TransactionErrorKind::InvalidState.error(format!(
                "producer {} has no open transaction at offset {first_offset}",
                marker.producer.id
            ))),
        }
    }

    /// Includes a proposed transactional batch in later checks, until [`Self::unstage`].
    pub(crate) fn stage_batch(&mut self, header: &BatchHeader, at: EntryPosition) {
        let id = header.producer_id;
        self.staged.insert(id, self.get(id).after_batch(header, at));
    }

    /// Includes a proposed marker in later checks, until [`Self::unstage`]. Returns its entry.
    pub(crate) fn stage_marker(&mut self, marker: Marker, at: EntryPosition) -> MarkerEntry {
        let before = self.get(marker.producer.id);
        self.staged.insert(marker.producer.id, before.after_marker(&marker, at));
        let unchanged = self.open().find(|open| !self.staged.contains_key(&open.producer.id));
        let still_open = self.staged.values().filter_map(|staged| staged.open).chain(unchanged);
        MarkerEntry {
            marker,
            first_offset: before.open.map(|open| open.first_offset),
            stable_offset: still_open.map(|open| open.first_offset).fold(at.offset + 1, u64::min),
            delete_horizon_ms: None,
        }
    }

    /// Clears the staged entries, which by now have been either recorded or dropped.
    pub(crate) fn unstage(&mut self) {
        if !self.staged.is_empty() {
            self.staged.clear();
        }
    }

    /// Records a transactional batch that is in the log. Returns whether it opens a transaction.
    pub(crate) fn record_batch(&mut self, header: &BatchHeader, at: EntryPosition) -> bool {
        let known = self.by_id.entry(header.producer_id).or_default();
        let opens = known.open.is_none();
        *known = known.after_batch(header, at);
        self.open.extend(known.open.filter(|_| opens).map(|open| (open.first_offset, open)));
        opens
    }

    /// Whether a producer has an open transaction in the log.
    pub(crate) fn is_open(&self, producer_id: i64) -> bool {
        self.by_id.get(&producer_id).is_some_and(|known| known.open.is_some())
    }

    /// Records a marker that is in the log, and returns the transaction that it ends. Fails if the
    /// marker names another one.
    pub(crate) fn record_marker(
        &mut self,
        entry: &MarkerEntry,
        at: EntryPosition,
    ) -> Result<Option<OpenTransaction>, String> {
        let id = entry.marker.producer.id;
        let before = self.by_id.get(&id).copied().unwrap_or_default();
        let first_offset = before.open.map(|open| open.first_offset);
        if first_offset != entry.first_offset {
            return Err(format!(
                "the marker ends a transaction at offset {:?}, but producer {id} has one at {first_offset:?}",
                entry.first_offset
            ));
        }
        if let Some(first_offset) = first_offset {
            self.open.remove(&first_offset);
        }
        if let Some(first_offset) = entry.aborted_from() {
            self.aborted.include(first_offset, at.offset);
        }
        if let Some(last) = before.last_marker {
            self.by_marker_offset.remove(&last.position.offset);
        }
        self.by_id.insert(id, before.after_marker(&entry.marker, at));
        self.by_marker_offset.insert(at.offset, id);
        if self.by_marker_offset.len() > MARKERS_MAX {
            self.evict_oldest_marker();
        }
        Ok(before.open)
    }

    fn evict_oldest_marker(&mut self) {
        let oldest = self.by_marker_offset.iter().find(|(_, id)| !self.is_open(**id));
        if let Some((&offset, &id)) = oldest {
            self.by_marker_offset.remove(&offset);
            self.by_id.remove(&id);
            self.forgotten_end_offset = self.forgotten_end_offset.max(offset + 1);
        }
    }

    /// Panics unless this can be the state of a log that ends at `last_index`, with nothing staged.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) fn check_invariants(&self, last_index: u64) {
        assert!(self.staged.is_empty());
        let mut open_count = 0;
        let mut marker_count = 0;
        for (id, known) in &self.by_id {
            if let Some(open) = known.open {
                assert_eq!(self.open.get(&open.first_offset), Some(&open));
                open_count += 1;
            }
            if let Some(LastMarker { position, .. }) = known.last_marker {
                assert_eq!(self.by_marker_offset.get(&position.offset), Some(id));
                assert!(position.index <= last_index, "producer {id}");
                assert!(known.open.is_none_or(|open| open.first_offset > position.offset));
                marker_count += 1;
            }
        }
        assert_eq!((self.open.len(), self.by_marker_offset.len()), (open_count, marker_count));
        assert!(open_count <= OPEN_TRANSACTIONS_MAX && marker_count <= MARKERS_MAX);
    }

    /// Exports the state for a checkpoint or snapshot, unless it is empty.
    pub fn to_proto(&self) -> Option<TransactionsImage> {
        let open = self.by_id.values().filter_map(|known| known.open);
        let open = open.map(|open| OpenTransactionImage {
            producer_id: open.producer.id,
            epoch: open.producer.epoch.into(),
            first_offset: open.first_offset,
            started_at_ms: open.started_at_ms,
        });
        let markers = self.by_id.iter().filter_map(|(id, known)| Some((*id, known.last_marker?)));
        let markers = markers.map(|(producer_id, last)| LastMarkerImage {
            producer_id,
            epoch: last.epoch.into(),
            coordinator_epoch: last.coordinator_epoch,
            transaction_number: last.transaction_number,
            offset: last.position.offset,
            index: last.position.index,
            term: last.position.term,
            append_time_ms: last.position.append_time_ms,
            restarts_sequence: last.restarts_sequence,
        });
        (!self.by_id.is_empty() || self.forgotten_end_offset > 0).then(|| TransactionsImage {
            open: open.collect(),
            markers: markers.collect(),
            forgotten_end_offset: self.forgotten_end_offset,
            aborted_start_offset: self.aborted.start,
            aborted_end_offset: self.aborted.end,
        })
    }

    /// Restores the state from a checkpoint or snapshot.
    pub(crate) fn from_proto(image: &TransactionsImage) -> Self {
        let epoch = |saved: i32| i16::try_from(saved).unwrap_or(i16::MAX);
        let mut state = Self {
            forgotten_end_offset: image.forgotten_end_offset,
            aborted: AbortedSpan {
                start: image.aborted_start_offset,
                end: image.aborted_end_offset,
            },
            ..Self::default()
        };
        for saved in &image.open {
            let open = OpenTransaction {
                producer: ProducerEpoch { id: saved.producer_id, epoch: epoch(saved.epoch) },
                first_offset: saved.first_offset,
                started_at_ms: saved.started_at_ms,
            };
            state.by_id.entry(saved.producer_id).or_default().open = Some(open);
            state.open.insert(open.first_offset, open);
        }
        for saved in &image.markers {
            let LastMarkerImage { offset, index, term, append_time_ms, .. } = *saved;
            state.by_id.entry(saved.producer_id).or_default().last_marker = Some(LastMarker {
                epoch: epoch(saved.epoch),
                coordinator_epoch: saved.coordinator_epoch,
                transaction_number: saved.transaction_number,
                restarts_sequence: saved.restarts_sequence,
                position: EntryPosition { offset, index, term, append_time_ms },
            });
            state.by_marker_offset.insert(offset, saved.producer_id);
        }
        state
    }
}

fn producer_of(header: &BatchHeader) -> ProducerEpoch {
    ProducerEpoch { id: header.producer_id, epoch: header.producer_epoch }
}
