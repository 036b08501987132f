//! What all of a node's remote reads share: the store, the caches, and the limits on downloads and
//! their memory.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use highwater_remote::format::{FormatError, Kind, Manifest, Name, ObjectIndex};
use highwater_remote::{ErrorKind, Store, StoreError};
use highwater_storage::Disk;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

use super::LogId;
use super::cache::{LoadedRange, RangeCache};
use super::files::CacheDirectory;
use super::flights::{Flights, unavailable};
use super::offset_lru::OffsetLru;
use crate::env::{Clock, Tasks};
use crate::findings;
use crate::log_throttle::LogThrottle;
use crate::metrics::Metrics;

/// Maximum concurrent requests to the store.
const DOWNLOADS_MAX: usize = 16;
/// Memory for the ranges that readers are waiting for, from the request until their first read. No
/// range is larger.
const DEMANDED_BYTES_MAX: usize = 64 << 20;
/// The same for read-ahead. It is separate, so that read-ahead takes none from a waiting reader.
const READ_AHEAD_BYTES_MAX: usize = 96 << 20;
const MANIFEST_BYTES_MAX: u64 = 32 << 20;
const INDEX_BYTES_MAX: u64 = 16 << 20;
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);
/// The shortest interval between warnings about failed downloads.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// What a [`Downloader`] needs from its node.
pub(crate) struct DownloaderConfig {
    pub(crate) store: Arc<dyn Store>,
    /// Returns the directory of a Raft group in the store, unless its topic is unknown.
    pub(crate) directory_of: Box<dyn Fn(u64) -> Option<String> + Send + Sync>,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) data_dir: PathBuf,
    /// Maximum size of the cache's files.
    pub(crate) cache_bytes: u64,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) tasks: Tasks,
    /// Ends all downloads.
    pub(crate) stopped: CancellationToken,
}

/// Downloads and caches for all replicas of a node.
pub(crate) struct Downloader {
    pub(super) config: DownloaderConfig,
    pub(super) next_log: AtomicU64,
    pub(super) ranges: RangeCache,
    /// Any generation that lists an offset will do, so an upload invalidates nothing.
    pub(super) manifests: Mutex<OffsetLru<Arc<Manifest>>>,
    pub(super) indexes: Mutex<OffsetLru<(Name, Arc<ObjectIndex>)>>,
    /// By the offset that a reader waits for.
    pub(super) demands: Flights<(LogId, u64), ()>,
    /// By first offset.
    pub(super) range_flights: Flights<(LogId, u64), ()>,
    pub(super) index_flights: Flights<(LogId, Name), Arc<ObjectIndex>>,
    pub(super) manifest_flights: Flights<(LogId, Name), Arc<Manifest>>,
    pub(super) demanded_bytes: Arc<Semaphore>,
    pub(super) read_ahead_bytes: Arc<Semaphore>,
    requests: Semaphore,
    warnings: LogThrottle,
}

impl Downloader {
    /// Starts with an empty cache. It contacts the store only for a reader.
    pub(crate) fn start(config: DownloaderConfig) -> Arc<Self> {
        let directory = CacheDirectory::new(Arc::clone(&config.disk), config.data_dir.clone());
        let downloader = Arc::new(Self {
            ranges: RangeCache::new(directory, config.cache_bytes),
            warnings: LogThrottle::with_interval(Arc::clone(&config.clock), WARNING_INTERVAL),
            config,
            next_log: AtomicU64::new(0),
            manifests: Mutex::new(OffsetLru::new(MANIFEST_BYTES_MAX)),
            indexes: Mutex::new(OffsetLru::new(INDEX_BYTES_MAX)),
            demands: Flights::new(),
            range_flights: Flights::new(),
            index_flights: Flights::new(),
            manifest_flights: Flights::new(),
            demanded_bytes: Arc::new(Semaphore::new(DEMANDED_BYTES_MAX)),
            read_ahead_bytes: Arc::new(Semaphore::new(READ_AHEAD_BYTES_MAX)),
            requests: Semaphore::new(DOWNLOADS_MAX),
        });
        downloader.spawn(Arc::clone(&downloader).maintain());
        downloader
    }

    pub(crate) fn store(&self) -> Arc<dyn Store> {
        Arc::clone(&self.config.store)
    }

    async fn maintain(self: Arc<Self>) {
        self.on_disk(|cache| cache.directory.clear()).await;
        loop {
            tokio::time::sleep(PRUNE_INTERVAL).await;
            self.on_disk(RangeCache::prune).await;
            self.config.metrics.set_remote_cache_bytes(self.ranges.file_bytes());
        }
    }

    /// Runs a task until it ends or the node stops.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let stopped = self.config.stopped.clone();
        self.config.tasks.spawn(async move {
            stopped.run_until_cancelled(task).await;
        });
    }

    async fn on_disk(self: &Arc<Self>, work: impl FnOnce(&RangeCache) + Send + 'static) {
        let this = Arc::clone(self);
        _ = self.config.tasks.run_blocking(move || work(&this.ranges)).await;
    }

    /// Unpins a range at its first read or after `time_max`, and waits until its memory is free
    /// for another download.
    pub(super) async fn release(self: &Arc<Self>, loaded: Arc<LoadedRange>, time_max: Duration) {
        _ = tokio::time::timeout(time_max, loaded.was_read.notified()).await;
        for evicted in self.ranges.unpin(loaded) {
            self.on_disk(move |cache| cache.spill(&evicted)).await;
        }
    }

    /// Downloads and decodes `part` of an object, or a manifest if there is no `part`.
    pub(super) async fn get<T>(
        &self,
        group: u64,
        name: Name,
        part: Option<Range<u64>>,
        decode: impl FnOnce(Bytes) -> Result<T, FormatError>,
    ) -> Result<T, StoreError> {
        let DownloaderConfig { store, directory_of, metrics, .. } = &self.config;
        let directory = directory_of(group).ok_or_else(|| unavailable("the topic is unknown"))?;
        let key = name.key(&directory, if part.is_some() { Kind::Object } else { Kind::Manifest });
        let _request = self.requests.acquire().await;
        let bytes = match part {
            Some(part) => store.get_range(&key, part).await?,
            None => store.get(&key).await?,
        };
        metrics.remote_downloaded(bytes.len());
        decode(bytes).map_err(|error| {
            StoreError::new(ErrorKind::Corrupt, format!("cannot use '{key}': {error}"))
        })
    }

    /// Counts and logs a failure that affects a reader.
    pub(super) fn record_failure(&self, group: u64, error: &StoreError) {
        self.config.metrics.remote_download_failed();
        let cause = format!("cannot read from the object store: {error}");
        self.config
            .metrics
            .findings()
            .record_failure(findings::Kind::RemoteReadsFailing.of_cluster(cause));
        self.warnings.log(|times| {
            tracing::warn!(group, %error, times, "cannot read from remote storage; will retry");
        });
    }
}
