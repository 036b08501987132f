//! A model of the committed log, against which entries, responses and reads are checked.

use std::collections::BTreeMap;
use std::fmt::Arguments;

use highwater_storage::StoredEntry;
use highwater_wire::batch::BatchHeader;

use super::{Batch, Identity, Reply, Request};
use crate::error::{BrokerError, ConditionError};
use crate::replica::envelope::EntryKind;
use crate::replica::{PartitionHandle, Source};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    /// Every acknowledged batch is in the log once, at the offset that it expected.
    C1,
    /// After a claim commits, no batch of an earlier holder is appended.
    C2,
    /// An error reports a state that was committed between request and response.
    C3,
    /// A reader sees all of a batch or none of it.
    C4,
}

/// The state of the partition after one committed entry.
#[derive(Clone, Debug, Default)]
struct State {
    next_offset: u64,
    epochs: BTreeMap<String, u64>,
}

#[derive(Debug)]
pub(super) struct Oracle {
    only: Option<Invariant>,
    /// Every state so far, starting with that of the empty log.
    history: Vec<State>,
    /// Every batch that a writer has created, by ID.
    batches: BTreeMap<i64, Batch>,
    /// The offset and record count of each committed batch, by [`deduplication_key`].
    committed: BTreeMap<String, (u64, u32)>,
    /// The next offset at each committed claim, by epoch.
    claims: BTreeMap<u64, u64>,
}

impl Default for Oracle {
    fn default() -> Self {
        Self {
            only: None,
            history: vec![State::default()],
            batches: BTreeMap::new(),
            committed: BTreeMap::new(),
            claims: BTreeMap::new(),
        }
    }
}

/// Returns a text that is equal for batches of which only one may be written.
fn deduplication_key(batch: &Batch) -> String {
    match &batch.identity {
        Identity::Key(key) => format!("key {key}"),
        Identity::Producer { .. } => format!("batch {}", batch.id),
    }
}

impl Oracle {
    pub(super) fn reporting_only(invariant: Invariant) -> Self {
        Self { only: Some(invariant), ..Self::default() }
    }

    fn require(&self, invariant: Invariant, holds: bool, why: Arguments<'_>) {
        let is_reported = self.only.is_none_or(|only| only == invariant);
        assert!(holds || !is_reported, "{invariant:?} is violated: {why}");
    }

    /// Returns the position of the current state in the history.
    pub(super) fn version(&self) -> usize {
        self.history.len() - 1
    }

    /// Gives a new batch its ID, and remembers it.
    pub(super) fn register(&mut self, mut batch: Batch) -> Batch {
        batch.id = self.batches.last_key_value().map_or(1, |(id, _)| id + 1);
        self.batches.insert(batch.id, batch.clone());
        batch
    }

    fn batch_in(&self, entry: &StoredEntry) -> &Batch {
        let header = BatchHeader::read(&entry.payload).expect("a stored batch");
        &self.batches[&header.max_timestamp_ms]
    }

    pub(super) fn follow_commits(&mut self, entries: Vec<StoredEntry>) {
        for entry in entries {
            let mut state = self.history[self.version()].clone();
            match EntryKind::from_number(entry.meta.kind) {
                Some(EntryKind::Fence) => {
                    let name = String::from_utf8(entry.payload.to_vec()).expect("a name");
                    state.epochs.insert(name, entry.meta.index);
                    self.claims.insert(entry.meta.index, state.next_offset);
                }
                Some(EntryKind::Batch) => {
                    self.check_committed_batch(&entry, &state);
                    state.next_offset = entry.end_offset();
                }
                _ => continue,
            }
            self.history.push(state);
        }
    }

    fn check_committed_batch(&mut self, entry: &StoredEntry, before: &State) {
        let (batch, offset) = (self.batch_in(entry).clone(), entry.base_offset);
        let earlier = self.committed.insert(deduplication_key(&batch), (offset, batch.records));
        self.require(
            Invariant::C1,
            earlier.is_none() && batch.expected.offset.is_none_or(|expected| expected == offset),
            format_args!("{batch:?} is at offset {offset}; earlier copy: {earlier:?}"),
        );
        if let Some(claim) = &batch.expected.fence {
            let newest = before.epochs.get(&claim.name);
            self.require(
                Invariant::C2,
                newest == Some(&claim.epoch),
                format_args!("{batch:?} follows the claim {newest:?}"),
            );
        }
    }

    /// Checks the response to a request that arrived at version `arrived_at`.
    pub(super) fn check_response(
        &self,
        request: &Request,
        arrived_at: usize,
        result: &Result<Reply, BrokerError>,
    ) {
        let states = &self.history[arrived_at..];
        let (invariant, holds) = match (request, result) {
            (Request::Claim(_), Ok(Reply::Claimed(claimed))) => {
                (Invariant::C2, self.claims.get(&claimed.epoch) == Some(&claimed.next_offset))
            }
            (Request::Append(batch), Ok(Reply::Appended(appended))) => {
                let original = self.committed.get(&deduplication_key(batch));
                (Invariant::C1, original == Some(&(appended.base_offset, batch.records)))
            }
            (Request::Append(batch), Err(BrokerError::Condition(error))) => {
                (Invariant::C3, self.was_committed(batch, error, states))
            }
            _ => return,
        };
        let why = format_args!("{request:?} got {result:?} during {states:?}");
        self.require(invariant, holds, why);
    }

    /// Whether one of `states` justifies an error. None does once it includes the batch itself.
    fn was_committed(&self, batch: &Batch, error: &ConditionError, states: &[State]) -> bool {
        let original = self.committed.get(&deduplication_key(batch));
        let mut without_batch =
            states.iter().filter(|it| original.is_none_or(|(offset, _)| it.next_offset <= *offset));
        match error {
            ConditionError::WrongOffset { expected, next_offset } => {
                expected != next_offset && without_batch.any(|it| it.next_offset == *next_offset)
            }
            ConditionError::WriterFenced { fence, epoch, newest } => {
                epoch < newest && without_batch.any(|it| it.epochs.get(fence) == Some(newest))
            }
            ConditionError::IdReused { records, original_records } => {
                records != original_records && original.is_some_and(|it| it.1 == *original_records)
            }
            // Writers use only committed claims, and too few fences for an eviction.
            _ => false,
        }
    }

    /// Checks that the last batch that a replica serves is whole.
    pub(super) fn check_last_batch(&self, replica: &PartitionHandle) {
        let end = replica.high_watermark();
        let Some(last) = end.checked_sub(1) else { return };
        // The replica may be out of service, or retention may have deleted the batch.
        let Ok(read) = replica.read(last, 1, Source::Replica) else { return };
        for entry in &read.entries {
            let (batch, offset) = (self.batch_in(entry), entry.base_offset);
            self.require(
                Invariant::C4,
                offset + u64::from(batch.records) == end,
                format_args!("offsets {offset} to {end} are readable of {batch:?}"),
            );
        }
    }
}
