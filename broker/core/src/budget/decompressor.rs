//! Decompression of record batches within fixed memory.
//!
//! No codec reliably states the decompressed size, so a batch is tried with increasing limits:
//! small, medium, large. Medium and large attempts need one of a few slots. Readers, publishers and
//! restores have separate slots for each size, so none of them queues behind another.

use std::sync::Arc;

use bytes::Bytes;
use highwater_wire::batch::{
    BatchError, BatchHeader, BatchPart, BatchView, Compression, DECOMPRESSED_BYTES_MAX,
};
use parking_lot::Mutex;

use super::cache::LruCache;
use super::cores;
use super::fair_limit::FairLimit;
use crate::env::Tasks;
use crate::error::BrokerError;
use crate::metrics::Metrics;

/// The maximum decompressed size of a small batch, which needs no slot and is decompressed on the
/// calling thread.
const SMALL_BYTES_MAX: usize = 256 << 10;
/// The maximum decompressed size in a medium slot. Clients' default batch sizes stay below this.
const MEDIUM_BYTES_MAX: usize = 2 << 20;
/// A batch whose compressed size exceeds this skips the attempt with the small limit.
const SMALL_COMPRESSED_BYTES_MAX: usize = 16 << 10;

/// The largest part of a split batch, unless it is a single record.
pub const PART_BYTES_MAX: usize = 64 << 10;

const MEDIUM_CACHE_BYTES_MAX: usize = 32 << 20;
const LARGE_CACHE_BYTES_MAX: usize = 128 << 20;

/// A stored batch, split into parts that can be read independently.
pub type Parts = Arc<[BatchPart]>;

/// Identifies a stored batch. Truncation changes the leader epoch at an offset, and compaction
/// changes the checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct BatchKey {
    raft_group: u64,
    base_offset: i64,
    leader_epoch: i32,
    record_count: i32,
    crc: u32,
}

impl BatchKey {
    pub fn new(raft_group: u64, header: &BatchHeader) -> Self {
        let BatchHeader { base_offset, leader_epoch, record_count, crc, .. } = *header;
        Self { raft_group, base_offset, leader_epoch, record_count, crc }
    }
}

/// An entry of the cache for medium batches.
#[derive(Clone, Debug)]
enum MediumCacheEntry {
    Parts(Parts),
    /// The batch decompresses to more than [`MEDIUM_BYTES_MAX`].
    Large,
}

#[derive(Debug)]
struct Slots {
    medium: FairLimit,
    large: FairLimit,
}

impl Slots {
    fn new() -> Self {
        // Large batches get at most half of the cores.
        let (medium, large) = ((2 * cores()).min(16), (cores() / 2).clamp(1, 4));
        Self { medium: FairLimit::new(medium, medium), large: FairLimit::new(large, large) }
    }
}

/// The decompression slots of a node, and its cache of split batches.
#[derive(Debug)]
pub struct Decompressor {
    readers: Slots,
    publishers: Slots,
    restores: FairLimit,
    /// Separate from `large_cache`, so that ordinary traffic does not evict large batches, which
    /// are costly to split again.
    medium_cache: Mutex<LruCache<BatchKey, MediumCacheEntry>>,
    /// Holds its parts compressed, so the batches that expand the most take the least memory.
    large_cache: Mutex<LruCache<BatchKey, Parts>>,
    metrics: Arc<Metrics>,
}

impl Decompressor {
    pub fn new(metrics: Arc<Metrics>) -> Self {
        let restores = cores().clamp(2, 4);
        Self {
            readers: Slots::new(),
            publishers: Slots::new(),
            restores: FairLimit::new(restores, restores),
            medium_cache: Mutex::new(LruCache::new(MEDIUM_CACHE_BYTES_MAX)),
            large_cache: Mutex::new(LruCache::new(LARGE_CACHE_BYTES_MAX)),
            metrics,
        }
    }

    /// Runs `check` on a batch from a publisher. It is called with increasing limits on the
    /// decompressed size until it no longer fails with [`BatchError::DecompressedTooLarge`].
    pub async fn check_published<T: Send + 'static>(
        &self,
        tasks: &Tasks,
        topic: &str,
        batch_bytes: usize,
        check: impl Fn(usize) -> Result<T, BrokerError> + Clone + Send + 'static,
    ) -> Result<T, BrokerError> {
        let exceeds_limit = |outcome: &Result<T, BrokerError>| {
            matches!(
                outcome,
                Err(BrokerError::InvalidBatch(BatchError::DecompressedTooLarge { .. }))
            )
        };
        if batch_bytes <= SMALL_COMPRESSED_BYTES_MAX {
            let outcome = check(SMALL_BYTES_MAX);
            if !exceeds_limit(&outcome) {
                return outcome;
            }
        }
        let Slots { medium, large } = &self.publishers;
        if batch_bytes <= MEDIUM_BYTES_MAX {
            let first = check.clone();
            let outcome = medium.run(tasks, topic, move || first(MEDIUM_BYTES_MAX)).await?;
            if !exceeds_limit(&outcome) {
                return outcome;
            }
        }
        large.run(tasks, topic, move || check(DECOMPRESSED_BYTES_MAX)).await?
    }

    /// Runs `check`, which decompresses the batches of a restore one at a time.
    pub async fn check_restored<T: Send + 'static>(
        &self,
        tasks: &Tasks,
        topic: &str,
        check: impl FnOnce() -> Result<T, BrokerError> + Send + 'static,
    ) -> Result<T, BrokerError> {
        self.restores.run(tasks, topic, check).await?
    }

    /// The parts of a stored batch, or `None` if the caller has to wait for [`Self::parts`].
    pub fn try_parts(
        &self,
        topic: &str,
        key: BatchKey,
        batch: &Bytes,
    ) -> Result<Option<Parts>, BrokerError> {
        if let Some(parts) = self.large_cache.lock().get(&key) {
            return Ok(Some(parts));
        }
        match self.medium_cache.lock().get(&key) {
            Some(MediumCacheEntry::Parts(parts)) => return Ok(Some(parts)),
            Some(MediumCacheEntry::Large) => return Ok(None),
            None => {}
        }
        let is_plain = BatchHeader::read(batch)
            .is_ok_and(|header| matches!(header.compression(), Ok(Compression::None)));
        if is_plain || batch.len() <= SMALL_COMPRESSED_BYTES_MAX {
            match split(batch, SMALL_BYTES_MAX) {
                Err(BatchError::DecompressedTooLarge { .. }) => {}
                outcome => {
                    return Ok(Some(
                        outcome.map_err(|it| unreadable_batch_error(key, &it))?.into(),
                    ));
                }
            }
        }
        match self.readers.medium.try_acquire_spare(topic, 1) {
            Some(_slot) => self.split_medium(key, batch),
            None => Ok(None),
        }
    }

    /// The parts of a stored batch, after waiting for a slot if necessary.
    pub async fn parts(
        self: &Arc<Self>,
        tasks: &Tasks,
        topic: &str,
        key: BatchKey,
        batch: Bytes,
    ) -> Result<Parts, BrokerError> {
        let (this, stored) = (Arc::clone(self), batch.clone());
        let medium = self.readers.medium.run(tasks, topic, move || this.split_medium(key, &stored));
        if let Some(parts) = medium.await?? {
            return Ok(parts);
        }
        let this = Arc::clone(self);
        self.readers.large.run(tasks, topic, move || this.split_large(key, &batch)).await?
    }

    /// Splits a medium batch, or returns `None` for a large one. The caller must hold a medium
    /// slot.
    fn split_medium(&self, key: BatchKey, batch: &Bytes) -> Result<Option<Parts>, BrokerError> {
        // Another reader may have split the batch while this one waited.
        let cached = self.medium_cache.lock().get(&key);
        let cached = match cached {
            Some(cached) => cached,
            None => {
                let (cached, bytes) = match split(batch, MEDIUM_BYTES_MAX) {
                    Ok(parts) => {
                        let bytes = self.record_miss(&parts);
                        (MediumCacheEntry::Parts(parts.into()), bytes)
                    }
                    Err(BatchError::DecompressedTooLarge { .. }) => (MediumCacheEntry::Large, 0),
                    Err(error) => return Err(unreadable_batch_error(key, &error)),
                };
                self.medium_cache.lock().insert(key, cached.clone(), bytes);
                cached
            }
        };
        Ok(match cached {
            MediumCacheEntry::Parts(parts) => Some(parts),
            MediumCacheEntry::Large => None,
        })
    }

    /// Splits a large batch. The caller must hold a large slot.
    fn split_large(&self, key: BatchKey, batch: &Bytes) -> Result<Parts, BrokerError> {
        if let Some(parts) = self.large_cache.lock().get(&key) {
            return Ok(parts);
        }
        let parts =
            split(batch, DECOMPRESSED_BYTES_MAX).map_err(|it| unreadable_batch_error(key, &it))?;
        let parts: Parts = parts.into_iter().map(BatchPart::compressed).collect();
        let bytes = self.record_miss(&parts);
        self.large_cache.lock().insert(key, Arc::clone(&parts), bytes);
        Ok(parts)
    }

    /// Counts a cache miss, and returns the memory that its parts occupy.
    fn record_miss(&self, parts: &[BatchPart]) -> usize {
        self.metrics.batch_decompressed(parts.iter().map(BatchPart::decompressed_bytes).sum());
        parts.iter().map(BatchPart::memory_bytes).sum()
    }
}

fn split(batch: &Bytes, bytes_max: usize) -> Result<Vec<BatchPart>, BatchError> {
    BatchView::parse(batch.clone())?.split(PART_BYTES_MAX, bytes_max)
}

fn unreadable_batch_error(key: BatchKey, error: &BatchError) -> BrokerError {
    let offset = key.base_offset;
    BrokerError::Internal(format!("stored batch at offset {offset} cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use highwater_wire::batch::{BatchBuilder, BatchLimits, ValidateDepth, validate};

    use super::*;

    /// A batch that decompresses to about `kib` KiB.
    fn batch(kib: usize) -> (BatchKey, Bytes) {
        let mut builder = BatchBuilder::new(Compression::Zstd);
        for _ in 0..kib {
            builder.push(0, None, Some(&[b'x'; 1_000]), &[]).unwrap();
        }
        let batch = builder.build().unwrap();
        (BatchKey::new(1, &BatchHeader::read(&batch).unwrap()), batch)
    }

    fn decompressor() -> (Arc<Decompressor>, Tasks) {
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        (Arc::new(Decompressor::new(Arc::default())), tasks)
    }

    #[tokio::test]
    async fn only_large_reads_wait_while_large_reads_occupy_every_slot() {
        let (decompressor, tasks) = decompressor();
        let occupied = decompressor.readers.large.acquire("logs", u32::MAX).await;
        let (large_key, large) = batch(3_000);
        assert!(decompressor.try_parts("logs", large_key, &large).unwrap().is_none());
        let mut waiting = decompressor.parts(&tasks, "logs", large_key, large.clone()).boxed();
        assert!(waiting.as_mut().now_or_never().is_none());

        for (key, batch) in [batch(10), batch(1_000)] {
            assert!(decompressor.try_parts("logs", key, &batch).unwrap().is_some());
        }
        let published = large.clone();
        let check = move |decompressed_bytes_max| {
            let limits = BatchLimits { decompressed_bytes_max, ..BatchLimits::default() };
            Ok(validate(&published, ValidateDepth::Structure, &limits)?)
        };
        let header = decompressor.check_published(&tasks, "logs", large.len(), check).await;
        assert_eq!(header.unwrap().record_count, 3_000);

        drop(occupied);
        let parts = waiting.await.unwrap();
        let cached = decompressor.try_parts("logs", large_key, &large).unwrap().unwrap();
        assert!(Arc::ptr_eq(&parts, &cached));
        assert!(parts.iter().map(BatchPart::memory_bytes).sum::<usize>() < 300_000);
    }
}
