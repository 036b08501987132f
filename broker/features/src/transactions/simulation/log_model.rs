//! A model of a participant's committed log. It is complete and never restarts, and shares no code
//! with the partition's own bookkeeping.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_storage::StoredEntry;
use highwater_wire::batch::{BatchHeader, MARKER_BATCH_BYTES, MarkerBatch};
use highwater_wire::internal::{MarkerDetails, OffsetValue};
use prost::Message;

use crate::coordinator::simulation::decode_records;
use crate::replica::{Marker, Outcome, ProducerEpoch};

/// The content of a transactional record: the key of an output, or the metadata of an offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Payload {
    /// The oracle's ID of the transaction that the client wrote it in.
    pub(super) transaction: usize,
    pub(super) consumer_group: usize,
    /// The input of an output record, or the next input in an offset record.
    pub(super) input: u64,
}

impl std::fmt::Display for Payload {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {} {}", self.transaction, self.consumer_group, self.input)
    }
}

impl Payload {
    fn parse(text: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(text).ok()?.split(' ');
        Some(Self {
            transaction: fields.next()?.parse().ok()?,
            consumer_group: fields.next()?.parse().ok()?,
            input: fields.next()?.parse().ok()?,
        })
    }

    /// Decodes a transactional batch of outputs or offsets.
    pub(super) fn decode_all(entry: &StoredEntry, has_offsets: bool) -> Vec<Self> {
        let records = decode_records(entry.payload.clone()).into_iter();
        let decoded = records.map(|record| match has_offsets {
            true => Self::parse(OffsetValue::decode(record.value?).ok()?.metadata.as_bytes()),
            false => Self::parse(&record.key?),
        });
        decoded.map(|payload| payload.expect("a simulated client wrote the record")).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    Plain,
    /// A transaction's batch, with the outcome of the marker that followed it.
    Transactional(Option<Outcome>),
    Marker(Outcome),
}

#[derive(Debug)]
pub(super) struct Batch {
    pub(super) base_offset: u64,
    pub(super) crc: u32,
    pub(super) content: Content,
    /// The stable offset of a replica whose high watermark is the end of this batch.
    stable_offset: u64,
}

/// A producer's batches since its last marker.
#[derive(Debug)]
pub(super) struct Open {
    first_offset: u64,
    /// When the first batch was committed.
    pub(super) since: Duration,
    pub(super) records: Vec<Payload>,
    end_offsets: Vec<u64>,
}

#[derive(Debug, Default)]
pub(super) struct LogModel {
    /// By end offset.
    batches: BTreeMap<u64, Batch>,
    /// By producer ID.
    pub(super) open: BTreeMap<i64, Open>,
    pub(super) last_markers: BTreeMap<i64, Marker>,
}

impl LogModel {
    /// Appends a batch, which is transactional if it has `records`.
    pub(super) fn append_batch(
        &mut self,
        entry: &StoredEntry,
        records: Vec<Payload>,
        now: Duration,
    ) {
        if records.is_empty() {
            return self.push(entry, Content::Plain);
        }
        let open = self.open.entry(header(entry).producer_id).or_insert_with(|| Open {
            first_offset: entry.base_offset,
            since: now,
            records: Vec::new(),
            end_offsets: Vec::new(),
        });
        open.records.extend(records);
        open.end_offsets.push(entry.end_offset());
        self.push(entry, Content::Transactional(None));
    }

    /// Appends a marker, and returns the records that it ends.
    pub(super) fn append_marker(&mut self, entry: &StoredEntry, marker: Marker) -> Vec<Payload> {
        let open = self.open.remove(&marker.producer.id);
        for end in open.iter().flat_map(|open| &open.end_offsets) {
            let batch = self.batches.get_mut(end).expect("the batch was appended");
            batch.content = Content::Transactional(Some(marker.outcome));
        }
        self.last_markers.insert(marker.producer.id, marker);
        self.push(entry, Content::Marker(marker.outcome));
        open.map(|open| open.records).unwrap_or_default()
    }

    fn push(&mut self, entry: &StoredEntry, content: Content) {
        let (base_offset, end) = (entry.base_offset, entry.end_offset());
        let stable_offset = self.open.values().map(|open| open.first_offset).fold(end, u64::min);
        self.batches
            .insert(end, Batch { base_offset, crc: header(entry).crc, content, stable_offset });
    }

    /// Returns the stable offset of a replica that has the whole log up to `high_watermark`.
    pub(super) fn stable_offset(&self, high_watermark: u64) -> u64 {
        match high_watermark {
            0 => 0,
            end => self.batches.get(&end).expect("a committed batch ends there").stable_offset,
        }
    }

    /// Returns the batches that have an offset in `from..to`.
    pub(super) fn batches(&self, from: u64, to: u64) -> impl Iterator<Item = &Batch> {
        let later = self.batches.range(from + 1..).map(|(_, batch)| batch);
        later.take_while(move |batch| from < to && batch.base_offset < to)
    }
}

pub(super) fn header(entry: &StoredEntry) -> BatchHeader {
    BatchHeader::read(&entry.payload).expect("a stored batch is valid")
}

/// Decodes an entry if it is a marker.
pub(super) fn decode_marker(entry: &StoredEntry) -> Option<Marker> {
    if !header(entry).is_control() {
        return None;
    }
    let (batch, details) = entry.payload.split_at(MARKER_BATCH_BYTES);
    let batch = MarkerBatch::parse(batch).expect("a stored marker is valid");
    let details = MarkerDetails::decode(details).expect("a stored marker is valid");
    Some(Marker {
        producer: ProducerEpoch { id: batch.producer_id, epoch: batch.producer_epoch },
        outcome: Outcome::from_is_commit(batch.is_commit),
        coordinator_epoch: details.coordinator_epoch,
        transaction_number: details.transaction_number,
    })
}
