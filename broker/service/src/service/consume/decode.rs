//! Decoding stored batches into structured records, or into batches of those that match a filter,
//! within the node's memory budgets.

use bytes::Bytes;
use highwater_filter::DeliveryFilter;
use highwater_wire::batch::{
    BatchError, BatchHeader, BatchSubset, BatchView, Compression, HEADER_BYTES, RecordView,
    Records, is_loss,
};
use highwater_wire::v1;
use prost::Message;

use super::fetch::{Chunk, OVERHEAD_BYTES, RESPONSE_BYTES_MAX, ReadBounds};
use crate::budget::{BatchKey, Decompressor, MemoryBudget, PART_BYTES_MAX, Parts, Reservation};
use crate::error::BrokerError;
use crate::service::wire_offset;

/// A read that has decompressed this much ends, even if no record has matched its filter.
const FILTERED_BYTES_MAX: usize = 8 << 20;
/// The most that a batch needs for a record besides its payload, and for each of its headers.
const RECORD_FRAMING_BYTES: usize = 36;
const HEADER_FRAMING_BYTES: usize = 10;

/// The result of a read that does not wait.
#[derive(Debug)]
pub(super) enum Attempt {
    Done(Chunk),
    /// The first batch has to wait for a decompression slot.
    NeedsParts(BatchKey, Bytes, Reservation),
    /// The first record needs a reservation of this many bytes.
    NeedsMemory(usize),
}

/// The resources that a reader acquired after an earlier [`Attempt`] lacked them.
#[derive(Default)]
pub(super) struct AcquiredResources {
    pub(super) parts: Option<(BatchKey, Parts)>,
    pub(super) memory: Reservation,
}

/// Decodes the batches of one partition.
pub(super) struct Decoder<'a> {
    pub(super) decompressor: &'a Decompressor,
    pub(super) budget: &'a MemoryBudget,
    pub(super) topic: &'a str,
    pub(super) raft_group: u64,
    pub(super) from: u64,
    pub(super) bounds: ReadBounds,
    pub(super) filter: Option<&'a DeliveryFilter>,
    pub(super) format: v1::FetchFormat,
}

/// A chunk under construction.
#[derive(Default)]
struct Output {
    chunk: Chunk,
    encoded_bytes: u64,
    /// The memory of the decompressed records in `chunk`.
    memory_bytes: usize,
    decompressed_bytes: usize,
    /// If the format is batches: the records taken from the current one.
    subset: Option<BatchSubset>,
}

/// Why decoding stopped inside a batch.
enum StopReason {
    Full,
    NeedsParts(BatchKey),
    NeedsMemory(usize),
    Failed(BrokerError),
}

impl Decoder<'_> {
    /// Decodes the records from `self.from` on. `stored` yields each batch with its offset range.
    pub(super) fn decode(
        &self,
        stored: impl Iterator<Item = (u64, u64, Bytes)>,
        AcquiredResources { parts, memory }: AcquiredResources,
    ) -> Result<Attempt, BrokerError> {
        let chunk = Chunk { next_offset: self.from, memory, ..Chunk::default() };
        let mut out = Output { chunk, ..Output::default() };
        for (base_offset, end, batch) in stored {
            if out.chunk.record_count >= self.bounds.records_max.max(1) {
                break;
            }
            out.chunk.has_gaps |= base_offset > out.chunk.next_offset;
            if is_loss(&batch) {
                // It is sent in every format, so that a reader can report its offsets.
                out.chunk.batches.push(batch.clone());
            }
            let pushed = self.push_batch(&mut out, base_offset, &batch, parts.as_ref());
            out.chunk.batches.extend(out.subset.take().and_then(BatchSubset::finish));
            let has_advanced = out.chunk.record_count + out.chunk.filtered > 0;
            match pushed {
                // Compaction may have removed the last records of the batch.
                Ok(()) => out.chunk.next_offset = end,
                Err(StopReason::Failed(error)) => return Err(error),
                Err(StopReason::NeedsParts(key)) if !has_advanced => {
                    return Ok(Attempt::NeedsParts(key, batch, out.chunk.memory));
                }
                Err(StopReason::NeedsMemory(bytes)) if !has_advanced => {
                    return Ok(Attempt::NeedsMemory(bytes));
                }
                Err(_) => break,
            }
        }
        out.chunk.has_gaps |= out.chunk.filtered > 0;
        if self.format == v1::FetchFormat::Batches {
            out.chunk.bytes = out.chunk.batches.iter().map(|batch| batch.len() as u64).sum();
            // A subset ends with its last record, even if compaction has left offsets after that.
            out.chunk.has_gaps = true;
        }
        Ok(Attempt::Done(out.chunk))
    }

    fn push_batch(
        &self,
        out: &mut Output,
        base_offset: u64,
        batch: &Bytes,
        acquired: Option<&(BatchKey, Parts)>,
    ) -> Result<(), StopReason> {
        let corrupt_batch = |error| corrupt_batch(base_offset, &error);
        let header = BatchHeader::read(batch).map_err(corrupt_batch)?;
        out.subset = (self.format == v1::FetchFormat::Batches).then(|| BatchSubset::new(&header));
        if header.compression().map_err(corrupt_batch)? == Compression::None {
            let records = BatchView::parse(batch.clone()).and_then(|view| view.records());
            return self.push_records(out, base_offset, records.map_err(corrupt_batch)?, false);
        }
        let key = BatchKey::new(self.raft_group, &header);
        let parts = match acquired.filter(|(acquired, _)| *acquired == key) {
            Some((_, parts)) => Some(Parts::clone(parts)),
            None => {
                self.decompressor.try_parts(self.topic, key, batch).map_err(StopReason::Failed)?
            }
        };
        let parts = parts.ok_or(StopReason::NeedsParts(key))?;
        let first = parts.partition_point(|part| part.last_offset() < wire_offset(self.from));
        for part in &parts[first..] {
            if out.chunk.filtered > 0 && out.decompressed_bytes >= FILTERED_BYTES_MAX {
                return Err(StopReason::Full);
            }
            out.decompressed_bytes += part.decompressed_bytes();
            if part.decompressed_bytes() > PART_BYTES_MAX {
                // One large record: do not decompress it unless it can be kept.
                if self.is_full(out, 0) {
                    return Err(StopReason::Full);
                }
                self.reserve_memory(out, part.decompressed_bytes())?;
            }
            self.push_records(out, base_offset, part.records().map_err(corrupt_batch)?, true)?;
        }
        Ok(())
    }

    fn push_records(
        &self,
        out: &mut Output,
        base_offset: u64,
        mut records: Records,
        is_decompressed: bool,
    ) -> Result<(), StopReason> {
        while let Some(record) = self.next_match(&mut out.chunk, &mut records) {
            let record = record.map_err(|error| corrupt_batch(base_offset, &error))?;
            let (offset, bytes) = (record.offset.cast_unsigned(), record.payload_bytes());
            if out.subset.is_some() {
                let framing = RECORD_FRAMING_BYTES + HEADER_FRAMING_BYTES * record.headers.len();
                let encoded_bytes = HEADER_BYTES + framing + bytes;
                self.make_room(out, bytes, encoded_bytes, encoded_bytes)?;
                out.subset.iter_mut().for_each(|subset| subset.push(&record));
            } else {
                let mut record = v1::FetchedRecord::from(record);
                let memory_bytes = if is_decompressed { memory_bytes(&record) } else { 0 };
                self.make_room(out, bytes, record.encoded_len(), memory_bytes)?;
                if is_decompressed {
                    detach(&mut record);
                }
                out.chunk.records.push(record);
            }
            out.chunk.bytes += bytes as u64;
            out.chunk.record_count += 1;
            out.chunk.next_offset = offset + 1;
        }
        Ok(())
    }

    /// Returns the next record to send, and moves `chunk` past those that the filter rejects.
    fn next_match(
        &self,
        chunk: &mut Chunk,
        records: &mut Records,
    ) -> Option<Result<RecordView, BatchError>> {
        records.next_where(|record| {
            let Some(offset) = u64::try_from(record.offset).ok().filter(|it| *it >= self.from)
            else {
                return false;
            };
            let is_match = self.filter.is_none_or(|it| it.matches(record.key, record.headers()));
            if !is_match {
                chunk.filtered += 1;
                chunk.next_offset = offset + 1;
            }
            is_match
        })
    }

    /// Checks the bounds for one more record, and reserves the memory of its copy.
    fn make_room(
        &self,
        out: &mut Output,
        payload_bytes: usize,
        encoded_bytes: usize,
        memory_bytes: usize,
    ) -> Result<(), StopReason> {
        out.encoded_bytes += encoded_bytes as u64 + OVERHEAD_BYTES;
        if self.is_full(out, payload_bytes as u64) {
            return Err(StopReason::Full);
        }
        if memory_bytes > 0 {
            self.reserve_memory(out, memory_bytes)?;
            out.memory_bytes += memory_bytes;
        }
        Ok(())
    }

    /// Whether a record with this much payload exceeds the bounds. The first record never does.
    fn is_full(&self, out: &Output, payload_bytes: u64) -> bool {
        let is_over = out.chunk.record_count >= self.bounds.records_max
            || out.chunk.bytes.saturating_add(payload_bytes) > self.bounds.bytes_max
            || out.encoded_bytes > RESPONSE_BYTES_MAX;
        is_over && out.chunk.record_count > 0
    }

    fn reserve_memory(&self, out: &mut Output, more_bytes: usize) -> Result<(), StopReason> {
        let bytes = out.memory_bytes + more_bytes;
        match self.budget.try_grow(self.topic, &mut out.chunk.memory, bytes) {
            true => Ok(()),
            false => Err(StopReason::NeedsMemory(bytes)),
        }
    }
}

fn corrupt_batch(base_offset: u64, error: &BatchError) -> StopReason {
    let message = format!("stored batch at offset {base_offset} cannot be read: {error}");
    StopReason::Failed(BrokerError::Internal(message))
}

/// The size of a record's key, value and headers.
pub(in crate::service) fn payload_bytes(record: &v1::FetchedRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let header = |it: &v1::Header| it.key.len() + length(&it.value);
    length(&record.key) + length(&record.value) + record.headers.iter().map(header).sum::<usize>()
}

/// The memory that a record occupies if it owns its payload.
pub fn memory_bytes(record: &v1::FetchedRecord) -> usize {
    size_of::<v1::FetchedRecord>()
        + record.headers.len() * size_of::<v1::Header>()
        + payload_bytes(record)
}

/// Returns the fields of a record that may share the buffer it was decoded from.
pub(in crate::service) fn payloads(
    record: &mut v1::FetchedRecord,
) -> impl Iterator<Item = &mut Bytes> {
    let headers = record.headers.iter_mut().map(|header| &mut header.value);
    [&mut record.key, &mut record.value].into_iter().chain(headers).flatten()
}

/// Copies a record's payload, so that it does not keep the buffer it was decoded from alive.
pub(in crate::service) fn detach(record: &mut v1::FetchedRecord) {
    for bytes in payloads(record) {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

/// Returns how many of the first records fit into `bytes_max` of memory, and their memory. The
/// very first always counts.
pub(in crate::service) fn fitting(
    records: &[v1::FetchedRecord],
    bytes_max: usize,
) -> (usize, usize) {
    let mut bytes = 0;
    for (count, record) in records.iter().enumerate() {
        let with_record = bytes + memory_bytes(record);
        if with_record > bytes_max && count > 0 {
            return (count, bytes);
        }
        bytes = with_record;
    }
    (records.len(), bytes)
}

/// Shortens a response to the records that fit into `bytes_max` of memory, and at least one.
pub(in crate::service) fn truncate(response: &mut v1::FetchResponse, bytes_max: usize) {
    let (count, _) = fitting(&response.records, bytes_max);
    if let Some(first_dropped) = response.records.get(count) {
        response.next_offset = first_dropped.offset;
        response.records.truncate(count);
        response.records.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_wire::batch::{BatchBuilder, stamped_prefix};

    use super::*;
    use crate::budget::UNRESERVED_BYTES_MAX;

    const UNBOUNDED: ReadBounds = ReadBounds { bytes_max: u64::MAX, records_max: u64::MAX };

    type StoredBatch = (u64, u64, Bytes);

    fn stored_as(codec: Compression, base_offset: u64, records: u64, value: &[u8]) -> StoredBatch {
        let mut builder = BatchBuilder::new(codec);
        for _ in 0..records {
            builder.push(0, None, Some(value), &[]).unwrap();
        }
        let batch = builder.build().unwrap();
        let mut bytes = batch.to_vec();
        bytes[..16].copy_from_slice(&stamped_prefix(&batch, wire_offset(base_offset), 1));
        (base_offset, base_offset + records, Bytes::from(bytes))
    }

    /// A stored batch of ten-byte records at an offset.
    fn stored(base_offset: u64, records: u64) -> StoredBatch {
        stored_as(Compression::Lz4, base_offset, records, b"0123456789")
    }

    fn budget(bytes_max: u32) -> MemoryBudget {
        MemoryBudget::new("test memory", bytes_max, &Arc::default())
    }

    fn attempt(
        budget: &MemoryBudget,
        from: u64,
        stored: impl IntoIterator<Item = StoredBatch>,
        bounds: ReadBounds,
        memory: Reservation,
    ) -> Result<Attempt, BrokerError> {
        let decompressor = &Decompressor::new(Arc::default());
        let decoder = Decoder {
            decompressor,
            budget,
            topic: "t",
            raft_group: 1,
            from,
            bounds,
            filter: None,
            format: v1::FetchFormat::Records,
        };
        decoder.decode(stored.into_iter(), AcquiredResources { parts: None, memory })
    }

    fn done(attempt: Result<Attempt, BrokerError>) -> Chunk {
        match attempt {
            Ok(Attempt::Done(chunk)) => chunk,
            other => panic!("{other:?}"),
        }
    }

    fn decode(
        from: u64,
        stored: impl IntoIterator<Item = StoredBatch>,
        bounds: ReadBounds,
    ) -> Chunk {
        done(attempt(&budget(256 << 20), from, stored, bounds, Reservation::default()))
    }

    fn offsets(chunk: &Chunk) -> Vec<i64> {
        chunk.records.iter().map(|record| record.offset).collect()
    }

    #[test]
    fn records_before_the_position_are_skipped() {
        let chunk = decode(12, [stored(10, 4)], UNBOUNDED);
        assert_eq!(offsets(&chunk), [12, 13]);
        assert_eq!((chunk.next_offset, chunk.record_count, chunk.bytes), (14, 2, 20));
    }

    #[test]
    fn read_limited_within_a_batch_resumes_there() {
        let chunk = decode(0, [stored(0, 4)], ReadBounds { bytes_max: 25, ..UNBOUNDED });
        assert_eq!((offsets(&chunk), chunk.next_offset), (vec![0, 1], 2));
        let bounds = ReadBounds { records_max: 3, ..UNBOUNDED };
        let chunk = decode(2, [stored(0, 4), stored(4, 4)], bounds);
        assert_eq!((offsets(&chunk), chunk.next_offset), (vec![2, 3, 4], 5));
    }

    #[test]
    fn one_record_is_sent_however_small_the_bound() {
        let chunk = decode(0, [stored(0, 2)], ReadBounds { bytes_max: 1, records_max: 1 });
        assert_eq!((offsets(&chunk), chunk.next_offset), (vec![0], 1));
    }

    #[test]
    fn a_response_stays_within_the_default_grpc_message_size() {
        let bounds = ReadBounds { bytes_max: 8 << 20, records_max: u64::MAX };
        let all = (0..10).map(|n| stored_as(Compression::None, n * 50_000, 50_000, b"0123456789"));
        let records = decode(0, all, bounds).records;
        let bytes = v1::FetchResponse { records, ..Default::default() }.encoded_len();
        assert!((3 << 20..4 << 20).contains(&bytes), "{bytes}");
    }

    #[test]
    fn corrupt_stored_batch_is_an_error_not_a_panic() {
        let junk = (0, 1, Bytes::from_static(b"junk"));
        let outcome = attempt(&budget(4), 0, [junk], UNBOUNDED, Reservation::default());
        assert_eq!(outcome.unwrap_err().reason().as_str(), "INTERNAL");
    }

    #[test]
    fn without_spare_memory_a_read_is_shorter_even_if_its_records_are_empty() {
        let batch = stored_as(Compression::Zstd, 0, 50_000, b"");
        let chunk = done(attempt(&budget(4), 0, [batch], UNBOUNDED, Reservation::default()));
        let bytes: usize = chunk.records.iter().map(memory_bytes).sum();
        assert!((UNRESERVED_BYTES_MAX / 2..=UNRESERVED_BYTES_MAX).contains(&bytes), "{bytes}");
        assert_eq!(chunk.next_offset, chunk.record_count);
    }

    #[tokio::test]
    async fn a_large_record_is_decoded_only_with_a_reservation() {
        let (budget, batch) = (budget(4), stored_as(Compression::Zstd, 0, 2, &[0; 500_000]));
        let first = attempt(&budget, 0, [batch.clone()], UNBOUNDED, Reservation::default());
        let Ok(Attempt::NeedsMemory(bytes)) = first else { panic!("{first:?}") };
        let memory = budget.reserve("t", bytes).await.unwrap();
        assert_eq!(offsets(&done(attempt(&budget, 0, [batch], UNBOUNDED, memory))), [0]);
    }

    #[test]
    fn a_truncated_response_continues_at_the_first_dropped_record() {
        let record = |offset| v1::FetchedRecord { offset, ..Default::default() };
        let records = [3, 5, 8].map(record).into();
        let mut response = v1::FetchResponse { records, next_offset: 10, ..Default::default() };
        for (fitting, count, next_offset) in [(3, 3, 10), (2, 2, 8), (0, 1, 5)] {
            truncate(&mut response, fitting * size_of::<v1::FetchedRecord>());
            assert_eq!((response.records.len(), response.next_offset), (count, next_offset));
        }
    }
}
