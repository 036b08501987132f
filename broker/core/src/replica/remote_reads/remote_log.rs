//! The remote part of one replica's log: finds an offset through the manifest and an object's index,
//! downloads its range, and reads ahead.

use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use highwater_remote::format::{Block, ListedObject, Manifest, Name, ObjectIndex};
use highwater_remote::{ErrorKind, StoreError};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::LogId;
use super::cache::Hit;
use super::downloader::Downloader;
use super::flights::{Flight, Reporter, unavailable};
use super::range::{ObjectRange, RANGE_BYTES, ReadRequest, ranges_from};
use crate::backoff::Backoff;
use crate::error::BrokerError;
use crate::replica::RemotePointer;
use crate::replica::core::ReplicaView;
use crate::replica::runtime::published::SharedState;
use crate::replica::state::visibility::Visible;

/// The longest that a reader waits for the store, which is less than a forwarded request may take.
/// The download continues.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// The limit for a lookup in manifests and indexes. Each retry waits afresh, so it must fail before
/// a client abandons the attempt, which `broker-cli` does after 2.5 s.
pub(super) const LOOKUP_WAIT_MAX: Duration = Duration::from_secs(2);
/// For how long a failed download is retried. Meanwhile its readers get the error without waiting,
/// so they do not hold up their other partitions.
const RETRY_TIME: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// The longest that a range stays pinned for a reader that is waiting, or is yet to reach it.
const DEMAND_PIN_TIME: Duration = Duration::from_secs(1);
const READ_AHEAD_PIN_TIME: Duration = Duration::from_secs(5);
/// The memory of a cached manifest or index besides its lists.
const OVERHEAD_BYTES: u64 = 1 << 10;

/// One replica's access to the store. Cheap to clone, and it keeps none of the replica's files open.
#[derive(Clone)]
pub(crate) struct RemoteLog {
    downloader: Arc<Downloader>,
    id: LogId,
    group: u64,
    replica: watch::Receiver<ReplicaView>,
    shared: Weak<SharedState>,
    /// The last offset whose object a reader found missing or corrupt, and the error.
    damage: Arc<Mutex<Option<(u64, String)>>>,
}

impl std::fmt::Debug for RemoteLog {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("RemoteLog").field("group", &self.group).finish_non_exhaustive()
    }
}

impl RemoteLog {
    pub(super) fn new(downloader: Arc<Downloader>, shared: &Arc<SharedState>) -> Self {
        let id = downloader.next_log.fetch_add(1, Ordering::Relaxed);
        let (group, replica) = (shared.group, shared.view.subscribe());
        Self {
            downloader,
            id,
            group,
            replica,
            shared: Arc::downgrade(shared),
            damage: Arc::default(),
        }
    }

    /// Returns the committed pointer. After a recovery, its manifest may list records beyond its end
    /// offset. Those offsets will get other records, so nothing may be cached for them.
    fn pointer(&self) -> Result<RemotePointer, StoreError> {
        let pointer = self.shared.upgrade().and_then(|shared| *shared.remote_pointer.lock());
        pointer.ok_or_else(|| unavailable("the replica was closed, or is no longer tiered"))
    }

    fn now(&self) -> Duration {
        self.downloader.config.clock.monotonic()
    }

    /// Reads from the cache.
    pub(super) fn read(&self, request: ReadRequest<'_>) -> Result<Visible, BrokerError> {
        let offset = request.from;
        let hit = self.downloader.ranges.read(self.id, request, self.now()).map_err(|error| {
            let why = format!("cannot use the object with offset {offset}: {error}");
            BrokerError::RemoteUnavailable { why }
        })?;
        let Hit { read, read_ahead } = hit.ok_or(BrokerError::NotCached { offset })?;
        // A limit of one byte marks the lookup of a single batch.
        if read_ahead > 0 && request.bytes_max > 1 && request.view.is_remote(read.next_offset) {
            let (this, from) = (self.clone(), read.next_offset);
            // After a failure, the reader's own download reports the error.
            self.downloader.spawn(async move { _ = this.read_ahead(from, read_ahead).await });
        }
        Ok(read)
    }

    /// Starts to download the range with `offset`.
    pub(super) fn demand(&self, offset: u64) -> Flight<()> {
        self.downloader.demands.join((self.id, offset), |reporter| {
            self.downloader.spawn(self.clone().serve_demand(offset, reporter));
        })
    }

    async fn serve_demand(self, offset: u64, reporter: Reporter<(LogId, u64), ()>) {
        let give_up_at = self.now() + RETRY_TIME;
        let mut backoff = BACKOFF;
        while let Err(error) = self.within(WAIT_MAX, self.load(offset)).await {
            reporter.report(Err(error));
            if self.now() >= give_up_at {
                return;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
        reporter.report(Ok(()));
    }

    /// Waits for the store on behalf of a reader.
    pub(super) async fn within<T>(
        &self,
        limit: Duration,
        work: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        let outcome = tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
            Err(unavailable(format!("a download did not finish within {limit:?}")))
        });
        if let Err(error) = &outcome {
            self.downloader.record_failure(self.group, error);
            if error.kind == ErrorKind::NotFound {
                // After a recovery, the current manifest may list other objects than a cached one.
                self.downloader.manifests.lock().remove_overlapping(self.id, 0..u64::MAX);
            }
        }
        outcome
    }

    async fn load(&self, offset: u64) -> Result<(), StoreError> {
        if self.downloader.ranges.contains(self.id, offset) {
            return Ok(());
        }
        let download = async {
            let end_offset = self.pointer()?.end_offset.max(offset + 1);
            let object = self.manifest(offset).await?.objects_from(offset)[0];
            let explain = |error| self.record_damage(&object, offset, error);
            let index = self.index(object).outcome().await.map_err(explain)?;
            let range = self.range(&index, ranges_from(&index, offset)[0], end_offset);
            drop(index);
            self.download_range(object.name, range, None).outcome().await.map_err(explain)
        };
        match download.await {
            // Retention has deleted the object, which the reader's next read reports.
            Err(_) if offset < self.replica.borrow().log_start_offset => Ok(()),
            outcome => outcome,
        }
    }

    /// If no retry will fix `error`, adds the remedies to it and remembers it.
    fn record_damage(&self, object: &ListedObject, offset: u64, error: StoreError) -> StoreError {
        if !matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) {
            return error;
        }
        let ListedObject { base_offset, end_offset, .. } = *object;
        let message = format!(
            "{error}; restore that object, which has offsets {base_offset} to {}, or trim the \
             partition to offset {end_offset}, which also deletes all earlier events",
            end_offset - 1
        );
        *self.damage.lock() = Some((offset, message.clone()));
        StoreError::new(error.kind, message)
    }

    pub(super) fn damage(&self) -> Option<String> {
        let (offset, message) = self.damage.lock().clone()?;
        (offset >= self.replica.borrow().log_start_offset).then_some(message)
    }

    pub(super) fn damaged_offset(&self) -> Option<u64> {
        self.damage.lock().as_ref().map(|(offset, _)| *offset)
    }

    pub(super) fn forget_damage(&self, offset: u64) {
        self.damage.lock().take_if(|(damaged, _)| *damaged == offset);
    }

    /// Starts to download about `ranges` ranges from `from` on, as far as memory is free.
    async fn read_ahead(&self, from: u64, ranges: u64) -> Result<(), StoreError> {
        let pointer = self.pointer()?;
        let (manifest, until) =
            (self.manifest(from).await?, pointer.local_start_offset.min(pointer.end_offset));
        // Request all indexes at once, and twice as far ahead, so that downloads do not pause for
        // one at each object. The reader may be at the last range of the first object.
        let (mut indexes, mut covered) = (Vec::new(), 0);
        for object in manifest.objects_from(from) {
            if covered >= 2 * ranges || object.base_offset >= until {
                break;
            }
            let is_begun = object.base_offset < from;
            covered += if is_begun { 1 } else { object.batch_bytes.div_ceil(RANGE_BYTES) };
            indexes.push((object.name, self.index(*object)));
        }
        drop(manifest);
        let mut left = ranges;
        for (name, index) in indexes {
            let index = index.outcome().await?;
            for blocks in ranges_from(&index, from) {
                let offset = blocks[0].offsets.start;
                if left == 0 || offset >= until {
                    return Ok(());
                }
                left -= 1;
                if self.downloader.ranges.contains(self.id, offset) {
                    continue;
                }
                let range = self.range(&index, blocks, pointer.end_offset);
                let budget = Arc::clone(&self.downloader.read_ahead_bytes);
                let Ok(memory) = budget.try_acquire_many_owned(permits(&range)) else {
                    return Ok(());
                };
                self.download_range(name, range, Some(memory));
            }
        }
        Ok(())
    }

    fn range(&self, index: &ObjectIndex, blocks: &[Block], end_offset_max: u64) -> ObjectRange {
        ObjectRange::new(self.id, self.replica.clone(), index, blocks, end_offset_max)
    }

    /// Starts to download a range. Read-ahead brings its own `memory`; a demand waits for some.
    fn download_range(
        &self,
        name: Name,
        range: ObjectRange,
        memory: Option<OwnedSemaphorePermit>,
    ) -> Flight<()> {
        self.downloader.range_flights.join((self.id, range.offsets.start), |reporter| {
            self.downloader.spawn(self.clone().serve_range(name, range, memory, reporter));
        })
    }

    async fn serve_range(
        self,
        name: Name,
        range: ObjectRange,
        memory: Option<OwnedSemaphorePermit>,
        reporter: Reporter<(LogId, u64), ()>,
    ) {
        let downloader = &self.downloader;
        if downloader.ranges.contains(self.id, range.offsets.start)
            && downloader.ranges.contains(self.id, range.offsets.end - 1)
        {
            return reporter.report(Ok(()));
        }
        let (_memory, pin_time) = match memory {
            Some(memory) => (Ok(memory), READ_AHEAD_PIN_TIME),
            None => {
                let budget = Arc::clone(&downloader.demanded_bytes);
                (budget.acquire_many_owned(permits(&range)).await, DEMAND_PIN_TIME)
            }
        };
        let verify = |bytes: Bytes| range.verify(&bytes).map(|()| bytes);
        let outcome = downloader.get(self.group, name, Some(range.bytes.clone()), verify).await;
        let bytes = match outcome {
            Ok(bytes) => bytes,
            Err(error) => return reporter.report(Err(error)),
        };
        self.damage.lock().take_if(|(offset, _)| range.offsets.contains(&*offset));
        let loaded = downloader.ranges.pin(range, bytes);
        reporter.report(Ok(()));
        drop(reporter);
        downloader.release(loaded, pin_time).await;
    }

    /// Returns an object's index from the cache, or starts to download it.
    pub(super) fn index(&self, object: ListedObject) -> Flight<Arc<ObjectIndex>> {
        let cached = self.downloader.indexes.lock().get(self.id, object.base_offset);
        if let Some((_, index)) = cached.filter(|(name, _)| *name == object.name) {
            return Flight::finished(Ok(index));
        }
        self.downloader.index_flights.join((self.id, object.name), |reporter| {
            let this = self.clone();
            self.downloader.spawn(async move { reporter.report(this.get_index(object).await) });
        })
    }

    async fn get_index(&self, object: ListedObject) -> Result<Arc<ObjectIndex>, StoreError> {
        let decode = |bytes: Bytes| ObjectIndex::decode(&object, &bytes).map(Arc::new);
        let index =
            self.downloader.get(self.group, object.name, Some(object.index_range()), decode);
        let index = index.await?;
        let (offsets, cached) =
            (object.base_offset..object.end_offset, (object.name, Arc::clone(&index)));
        let weight = object.bytes - object.batch_bytes + OVERHEAD_BYTES;
        self.downloader.indexes.lock().insert(self.id, offsets, cached, weight);
        Ok(index)
    }

    /// Returns a manifest with an object that contains `offset`.
    async fn manifest(&self, offset: u64) -> Result<Arc<Manifest>, StoreError> {
        let cached = self.downloader.manifests.lock().get(self.id, offset);
        if let Some(manifest) = cached {
            return Ok(manifest);
        }
        let manifest = self.current_manifest().await?;
        match listed_offsets(&manifest).contains(&offset) {
            true => Ok(manifest),
            false => Err(unavailable(format!("the manifest has no object with offset {offset}"))),
        }
    }

    pub(super) async fn current_manifest(&self) -> Result<Arc<Manifest>, StoreError> {
        loop {
            let pointer = self.pointer()?;
            let key = (self.id, pointer.manifest);
            let flight = self.downloader.manifest_flights.join(key, |reporter| {
                let this = self.clone();
                self.downloader
                    .spawn(async move { reporter.report(this.get_manifest(pointer).await) });
            });
            match flight.outcome().await {
                // The sweep deletes a manifest once the next one is committed.
                Err(StoreError { kind: ErrorKind::NotFound, .. })
                    if self.pointer()?.manifest != pointer.manifest => {}
                outcome => return outcome,
            }
        }
    }

    async fn get_manifest(&self, pointer: RemotePointer) -> Result<Arc<Manifest>, StoreError> {
        let decode = |bytes: Bytes| Manifest::decode(&bytes).map(Arc::new);
        let manifest = self.downloader.get(self.group, pointer.manifest, None, decode).await?;
        let offsets = listed_offsets(&manifest);
        if !offsets.is_empty() && offsets.end <= pointer.end_offset {
            let weight = size_of_val(manifest.objects.as_slice()) as u64 + OVERHEAD_BYTES;
            self.downloader.manifests.lock().insert(
                self.id,
                offsets,
                Arc::clone(&manifest),
                weight,
            );
        }
        Ok(manifest)
    }

    /// Returns the first object with any of `offsets` that `is_wanted` accepts.
    pub(super) async fn find_object(
        &self,
        mut offsets: Range<u64>,
        mut is_wanted: impl FnMut(ListedObject) -> bool,
    ) -> Result<Option<ListedObject>, StoreError> {
        // A cached manifest may end early. The next round then loads the current one.
        while !offsets.is_empty() {
            let manifest = self.manifest(offsets.start).await?;
            for object in manifest.objects_from(offsets.start) {
                if object.base_offset < offsets.end && is_wanted(*object) {
                    return Ok(Some(*object));
                }
                offsets.start = object.end_offset;
            }
        }
        Ok(None)
    }
}

fn listed_offsets(manifest: &Manifest) -> Range<u64> {
    manifest.objects.first().map_or(0, |it| it.base_offset)..manifest.end_offset().unwrap_or(0)
}

fn permits(range: &ObjectRange) -> u32 {
    u32::try_from(range.weight()).expect("a range is no larger than an object")
}
