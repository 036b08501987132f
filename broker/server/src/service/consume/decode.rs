//! Decoding stored batches into structured records, within the node's memory budgets.

use bytes::Bytes;
use highwater_proto::batch::{BatchError, BatchHeader, BatchView, Compression, Records};
use highwater_proto::v1;
use prost::Message;

use super::fetch::{Chunk, OVERHEAD_BYTES, RESPONSE_BYTES_MAX, ReadBounds};
use crate::budget::{BatchKey, Decompressor, MemoryBudget, PART_BYTES_MAX, Parts, Reservation};
use crate::error::BrokerError;
use crate::service::wire_offset;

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
}

/// A chunk under construction.
#[derive(Default)]
struct Output {
    chunk: Chunk,
    encoded_bytes: u64,
    /// The memory of the decompressed records in `chunk`.
    memory_bytes: usize,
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
            match self.push_batch(&mut out, base_offset, &batch, parts.as_ref()) {
                // Compaction may have removed the last records of the batch.
                Ok(()) => out.chunk.next_offset = end,
                Err(StopReason::Failed(error)) => return Err(error),
                Err(StopReason::NeedsParts(key)) if out.chunk.records.is_empty() => {
                    return Ok(Attempt::NeedsParts(key, batch, out.chunk.memory));
                }
                Err(StopReason::NeedsMemory(bytes)) if out.chunk.records.is_empty() => {
                    return Ok(Attempt::NeedsMemory(bytes));
                }
                Err(_) => break,
            }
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
        records: Records,
        is_decompressed: bool,
    ) -> Result<(), StopReason> {
        for record in records {
            let record = record.map_err(|error| corrupt_batch(base_offset, &error))?;
            let Some(offset) = u64::try_from(record.offset).ok().filter(|it| *it >= self.from)
            else {
                continue;
            };
            let bytes = record.payload_bytes() as u64;
            let mut record = v1::FetchedRecord::from(record);
            out.encoded_bytes += record.encoded_len() as u64 + OVERHEAD_BYTES;
            if self.is_full(out, bytes) {
                return Err(StopReason::Full);
            }
            if is_decompressed {
                let memory_bytes = memory_bytes(&record);
                self.reserve_memory(out, memory_bytes)?;
                out.memory_bytes += memory_bytes;
                detach(&mut record);
            }
            out.chunk.bytes += bytes;
            out.chunk.record_count += 1;
            out.chunk.next_offset = offset + 1;
            out.chunk.records.push(record);
        }
        Ok(())
    }

    /// Whether a record with this much payload exceeds the bounds. The first record never does.
    fn is_full(&self, out: &Output, payload_bytes: u64) -> bool {
        let is_over = out.chunk.record_count >= self.bounds.records_max
            || out.chunk.bytes.saturating_add(payload_bytes) > self.bounds.bytes_max
            || out.encoded_bytes > RESPONSE_BYTES_MAX;
        is_over && !out.chunk.records.is_empty()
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

/// The memory that a record occupies if it owns its payload.
pub(crate) fn memory_bytes(record: &v1::FetchedRecord) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let header = |it: &v1::Header| size_of::<v1::Header>() + it.key.len() + length(&it.value);
    size_of::<v1::FetchedRecord>()
        + length(&record.key)
        + length(&record.value)
        + record.headers.iter().map(header).sum::<usize>()
}

/// Copies a record's payload, so that it does not keep the buffer it was decoded from alive.
pub(super) fn detach(record: &mut v1::FetchedRecord) {
    let headers = record.headers.iter_mut().map(|header| &mut header.value);
    for bytes in [&mut record.key, &mut record.value].into_iter().chain(headers).flatten() {
        *bytes = Bytes::copy_from_slice(bytes);
    }
}

/// Shortens a response to the records that fit into `bytes_max` of memory, and at least one.
pub(in crate::service) fn truncate(response: &mut v1::FetchResponse, bytes_max: usize) {
    let mut bytes = 0;
    let exceeds = |record| {
        bytes += memory_bytes(record);
        bytes > bytes_max
    };
    let Some(count) = response.records.iter().position(exceeds) else { return };
    let count = count.max(1);
    if let Some(first_dropped) = response.records.get(count) {
        response.next_offset = first_dropped.offset;
        response.records.truncate(count);
        response.records.shrink_to_fit();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_proto::batch::{BatchBuilder, stamped_prefix};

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
        let decoder = Decoder { decompressor, budget, topic: "t", raft_group: 1, from, bounds };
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
        assert_eq!(outcome.unwrap_err().reason(), "INTERNAL");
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
