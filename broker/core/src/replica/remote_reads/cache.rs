//! A node's cache of downloaded ranges.
//!
//! A range is *pinned* in memory until its first read, so that readers make progress however many
//! there are. It then joins the *recent* ranges. When it is evicted from those, it moves to a *file*,
//! unless its only reader has finished it: a single replay writes nothing to the disk that
//! publishers are syncing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_remote::format::FormatError;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::LogId;
use super::files::{CacheDirectory, CacheFile};
use super::offset_lru::OffsetLru;
use super::range::{ObjectRange, RANGE_BYTES, ReadRequest};
use crate::replica::state::visibility::Visible;

/// Maximum memory of the recent ranges.
const RECENT_BYTES_MAX: u64 = 64 << 20;
/// A read of less than this fraction of a range is copied, so that it does not keep the range alive.
const COPIED_FRACTION: usize = 8;
/// The fewest passes to remember, which bounds the readers whose pace is known.
const PASSES_MIN: u64 = 4_096;
/// Read-ahead covers what a reader consumes in this time, at its latest pace.
const READ_AHEAD_TIME: Duration = Duration::from_secs(2);
/// The ranges to read ahead for a reader whose pace is unknown.
const READ_AHEAD_FIRST: u64 = 2;
/// More than a node downloads at once, so that a slow range does not leave the other slots idle.
const READ_AHEAD_MAX: u64 = 20;

/// A verified range in memory.
pub(super) struct LoadedRange {
    range: Arc<ObjectRange>,
    bytes: Bytes,
    pub(super) was_read: Notify,
    /// Whether it was read to its end, for the first time.
    is_spent: AtomicBool,
}

/// A read that the cache has served.
pub(super) struct Hit {
    pub(super) read: Visible,
    /// The number of ranges to download from the read's next offset on.
    pub(super) read_ahead: u64,
}

/// The ranges in memory and in files. No file is touched or dropped under its lock.
pub(super) struct RangeCache {
    tiers: Mutex<Tiers>,
    pub(super) directory: Arc<CacheDirectory>,
    file_bytes_max: u64,
}

struct Tiers {
    /// Bounded by the memory that downloads reserve.
    pinned: OffsetLru<Arc<LoadedRange>>,
    recent: OffsetLru<Arc<LoadedRange>>,
    files: OffsetLru<Arc<CacheFile>>,
    /// When each range was last read to its end. This outlasts the range.
    passes: OffsetLru<Duration>,
}

impl Tiers {
    fn in_memory(&mut self, log: LogId, offset: u64) -> Option<Arc<LoadedRange>> {
        self.pinned.get(log, offset).or_else(|| self.recent.get(log, offset))
    }

    fn pin(&mut self, loaded: &Arc<LoadedRange>) {
        self.pinned.insert(loaded.range.log, loaded.range.offsets.clone(), Arc::clone(loaded), 0);
    }
}

impl RangeCache {
    /// Creates a cache whose files take at most `bytes_max`. A small cache also uses less memory.
    pub(super) fn new(directory: CacheDirectory, bytes_max: u64) -> Self {
        let tiers = Tiers {
            pinned: OffsetLru::new(u64::MAX),
            recent: OffsetLru::new(RECENT_BYTES_MAX.min(bytes_max.max(2 * RANGE_BYTES))),
            files: OffsetLru::new(bytes_max),
            passes: OffsetLru::new(PASSES_MIN.max(bytes_max / RANGE_BYTES)),
        };
        Self { tiers: Mutex::new(tiers), directory: Arc::new(directory), file_bytes_max: bytes_max }
    }

    pub(super) fn contains(&self, log: LogId, offset: u64) -> bool {
        let mut tiers = self.tiers.lock();
        tiers.in_memory(log, offset).is_some() || tiers.files.get(log, offset).is_some()
    }

    pub(super) fn file_bytes(&self) -> u64 {
        self.tiers.lock().files.weight()
    }

    /// Reads up to the end of a range, if it is cached. May wait for the disk.
    pub(super) fn read(
        &self,
        log: LogId,
        request: ReadRequest<'_>,
        now: Duration,
    ) -> Result<Option<Hit>, FormatError> {
        let Some(loaded) = self.tiers.lock().in_memory(log, request.from) else {
            return Ok(self.read_file(log, request, now));
        };
        let LoadedRange { range, bytes, was_read, .. } = &*loaded;
        let mut read = request.read(&range.index, range.offsets.end, |block| {
            block.batches(block.slice(bytes, range.bytes.start)?)
        })?;
        let read_bytes: usize = read.entries.iter().map(|entry| entry.payload.len()).sum();
        if read_bytes < bytes.len() / COPIED_FRACTION {
            for entry in &mut read.entries {
                entry.payload = Bytes::copy_from_slice(&entry.payload);
            }
        }
        was_read.notify_one();
        Ok(Some(self.record_hit(range, read, now)))
    }

    fn read_file(&self, log: LogId, request: ReadRequest<'_>, now: Duration) -> Option<Hit> {
        let file = self.tiers.lock().files.get(log, request.from)?;
        match file.read(request) {
            Ok(read) => Some(self.record_hit(&file.range, read, now)),
            Err(error) => {
                tracing::debug!(%error, "cannot read a file of the remote cache; discarding it");
                self.discard(&file);
                None
            }
        }
    }

    fn record_hit(&self, range: &ObjectRange, read: Visible, now: Duration) -> Hit {
        let (log, offsets) = (range.log, range.offsets.clone());
        if read.next_offset < offsets.end {
            return Hit { read, read_ahead: 0 };
        }
        let mut tiers = self.tiers.lock();
        let is_first_pass = tiers.passes.get(log, offsets.start).is_none();
        if let Some(loaded) = tiers.in_memory(log, offsets.start) {
            loaded.is_spent.store(is_first_pass, Ordering::Relaxed);
        }
        let entered_at = offsets.start.checked_sub(1).and_then(|it| tiers.passes.get(log, it));
        tiers.passes.insert(log, offsets, now, 1);
        let read_ahead = entered_at.map_or(READ_AHEAD_FIRST, |at| {
            let ranges = READ_AHEAD_TIME.as_millis() / now.saturating_sub(at).as_millis().max(1);
            u64::try_from(ranges).unwrap_or(u64::MAX).clamp(1, READ_AHEAD_MAX)
        });
        Hit { read, read_ahead }
    }

    /// Adds a verified range, which stays in memory until [`Self::unpin`].
    pub(super) fn pin(&self, range: ObjectRange, bytes: Bytes) -> Arc<LoadedRange> {
        let (range, is_spent) = (Arc::new(range), AtomicBool::new(false));
        let loaded = Arc::new(LoadedRange { range, bytes, was_read: Notify::new(), is_spent });
        self.tiers.lock().pin(&loaded);
        loaded
    }

    /// Makes a range evictable. Returns the ranges to pass to [`Self::spill`], which are pinned
    /// until then.
    pub(super) fn unpin(&self, loaded: Arc<LoadedRange>) -> Vec<Arc<LoadedRange>> {
        let range = Arc::clone(&loaded.range);
        let mut tiers = self.tiers.lock();
        tiers.pinned.remove(range.log, range.offsets.start);
        let evicted = tiers.recent.insert(range.log, range.offsets.clone(), loaded, range.weight());
        let deserves_file = |it: &&Arc<LoadedRange>| {
            !it.is_spent.load(Ordering::Relaxed) && it.range.weight() <= self.file_bytes_max
        };
        let spilled: Vec<_> = evicted.iter().filter(deserves_file).cloned().collect();
        spilled.iter().for_each(|it| tiers.pin(it));
        // Free the other ranges without the lock.
        drop(tiers);
        spilled
    }

    /// Moves a range from memory to a file, or drops it if that is impossible. Blocks on the disk.
    pub(super) fn spill(&self, LoadedRange { range, bytes, .. }: &LoadedRange) {
        if self.directory.has_room() {
            let file = Arc::new(CacheFile::new(Arc::clone(&self.directory), Arc::clone(range)));
            let (offsets, weight) = (range.offsets.clone(), range.weight());
            let evicted =
                self.tiers.lock().files.insert(range.log, offsets, Arc::clone(&file), weight);
            drop(evicted);
            if let Err(error) = file.write(bytes) {
                tracing::debug!(%error, "cannot write a file of the remote cache");
                self.discard(&file);
            }
        }
        self.tiers.lock().pinned.remove(range.log, range.offsets.start);
    }

    fn discard(&self, file: &CacheFile) {
        let removed = self.tiers.lock().files.remove(file.range.log, file.range.offsets.start);
        drop(removed);
    }

    /// Removes deleted records, and all files if the disk is nearly full. Blocks on the disk.
    pub(super) fn prune(&self) {
        let must_yield = self.file_bytes() > 0 && self.directory.must_yield_space();
        let mut tiers = self.tiers.lock();
        let recent = tiers.recent.remove_if(|it| it.range.is_obsolete());
        let files = tiers.files.remove_if(|it| must_yield || it.range.is_obsolete());
        drop(tiers);
        drop((recent, files));
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use highwater_remote::format::{Name, Object, ObjectBuilder};
    use highwater_storage::{Disk, SimDisk, SimOp};
    use highwater_wire::batch::{self, BatchHeader, HEADER_BYTES};
    use tokio::sync::watch;

    use super::*;
    use crate::replica::{ReplicaView, Visibility};

    const DIR: &str = "/data/remote-cache";
    /// Two batches make a range, whose weight is then its size.
    const BATCH_BYTES: i32 = 32 << 10;
    const WEIGHT: u64 = 64 << 10;

    /// A cache with room for one recent range and three files. Range `n` has two offsets from `2n`.
    struct Fixture {
        cache: RangeCache,
        disk: Arc<SimDisk>,
        view: watch::Sender<ReplicaView>,
    }

    fn batch_at(offset: u64) -> Vec<u8> {
        let header = BatchHeader {
            base_offset: offset.cast_signed(),
            batch_length: BATCH_BYTES - 12,
            ..BatchHeader::read(&batch::gap(1)).unwrap()
        };
        let mut batch = vec![0; header.total_bytes()];
        batch[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
        batch
    }

    impl Fixture {
        fn new() -> Self {
            let disk = Arc::new(SimDisk::new(1));
            let directory = CacheDirectory::new(disk.clone(), "/data".into());
            let cache = RangeCache::new(directory, 3 * WEIGHT);
            cache.tiers.lock().recent = OffsetLru::new(WEIGHT);
            let view = ReplicaView { high_watermark: 100, ..ReplicaView::default() };
            Self { cache, disk, view: watch::Sender::new(view) }
        }

        fn pin(&self, number: u64) -> Arc<LoadedRange> {
            let mut builder = ObjectBuilder::default();
            for offset in [2 * number, 2 * number + 1] {
                builder.push(&batch_at(offset), 1, 0).unwrap();
            }
            let (listed, bytes) = builder.finish(Name::default()).unwrap();
            let index = Object::decode(&listed, &bytes).unwrap().index;
            let range = ObjectRange::new(0, self.view.subscribe(), &index, &index.blocks, u64::MAX);
            self.cache.pin(range, bytes)
        }

        fn load(&self, numbers: std::ops::Range<u64>) {
            for evicted in numbers.flat_map(|number| self.cache.unpin(self.pin(number))) {
                self.cache.spill(&evicted);
            }
        }

        /// Reads and checks one batch. Returns the read-ahead, unless the batch is not cached.
        fn read_at(&self, from: u64, now_ms: u64) -> Option<u64> {
            let (view, visibility) = (*self.view.borrow(), Visibility::Uncommitted);
            let request = ReadRequest { from, bytes_max: 1, visibility, view: &view };
            let hit = self.cache.read(0, request, Duration::from_millis(now_ms)).unwrap()?;
            assert!(hit.read.entries[0].payload == batch_at(from));
            Some(hit.read_ahead)
        }

        fn readable(&self) -> Vec<u64> {
            (0..20).filter(|number| self.read_at(2 * number, 0).is_some()).collect()
        }

        fn files(&self) -> Vec<PathBuf> {
            let names = self.disk.list(Path::new(DIR)).unwrap();
            names.iter().map(|name| Path::new(DIR).join(name)).collect()
        }
    }

    #[test]
    fn pinned_range_outlasts_any_number_of_others_and_files_are_bounded() {
        let it = Fixture::new();
        it.pin(0);
        it.load(1..10);
        assert_eq!((it.readable(), it.files().len()), (vec![0, 6, 7, 8, 9], 3));
    }

    #[test]
    fn only_a_repeated_replay_writes_files() {
        let it = Fixture::new();
        for files in [0, 2] {
            for number in 0..3 {
                it.load(number..number + 1);
                it.read_at(2 * number + 1, 0).unwrap();
            }
            assert_eq!(it.files().len(), files);
        }
    }

    #[test]
    fn deleted_truncated_and_corrupt_files_are_misses() {
        let it = Fixture::new();
        it.load(0..4);
        let files = it.files();
        it.disk.flip(&files[0], 100, 1).unwrap();
        it.disk.remove_file(&files[1]).unwrap();
        it.disk.remove_file(&files[2]).unwrap();
        it.disk.create(&files[2], 0).unwrap();
        assert_eq!((it.readable(), it.files().len(), it.cache.file_bytes()), (vec![3], 0, 0));
        it.disk.remove_dir_all(Path::new(DIR)).unwrap();
        it.load(0..1);
        assert_eq!(it.readable(), [0, 3]);
    }

    #[test]
    fn full_disk_gets_no_files_and_regains_their_space() {
        let it = Fixture::new();
        it.disk.fail_next(SimOp::Write, std::io::ErrorKind::StorageFull);
        it.load(0..3);
        assert_eq!((it.readable(), it.files().len()), (vec![1, 2], 1));
        it.disk.set_capacity(Some(100 << 20));
        it.cache.prune();
        it.load(3..5);
        assert_eq!((it.readable(), it.files().len()), (vec![4], 0));
    }

    #[test]
    fn deleted_records_and_closed_replicas_leave_the_cache() {
        let mut it = Fixture::new();
        it.load(0..4);
        it.view.send_modify(|view| view.log_start_offset = 3);
        it.cache.prune();
        assert_eq!(it.readable(), [1, 2, 3]);
        it.view.send_modify(|view| view.trimmed_to = 3);
        it.cache.prune();
        assert_eq!(it.readable(), [2, 3]);
        it.view = watch::Sender::default();
        it.cache.prune();
        assert!(it.readable().is_empty() && it.files().is_empty());
    }

    #[test]
    fn read_ahead_follows_the_pace_of_the_reader() {
        let it = Fixture::new();
        it.load(0..4);
        let reads = [(0, 0), (1, 0), (3, 10), (5, 510), (7, 60_000)];
        assert_eq!(reads.map(|(from, now_ms)| it.read_at(from, now_ms).unwrap()), [0, 2, 20, 4, 1]);
    }
}
