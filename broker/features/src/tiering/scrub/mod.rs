//! Finds missing and damaged objects before a reader needs them, and repairs those whose records
//! are still local. docs/adr/0103-scrubbing-the-object-store.md explains the design.
//!
//! [`inspection`] examines one partition. This module decides when, and keeps the results.

mod inspection;
mod record;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{self, StreamExt};
use highwater_remote::format::{ListedObject, partition_directory};
use highwater_wire::epochs::may_span_recovery;
use highwater_wire::v1;
use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::Semaphore;

use self::inspection::{Cause, Checksums, Damage, Inspection, Leader};
pub(super) use self::record::ScrubRecord;
use super::directory::Directory;
use super::driver::Driver;
use super::uploader::eviction::rebuild;
use super::{Shared, Tiering, TieringError, generations};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, RemotePointer};

/// The pause after each page of a listing. It bounds a node's requests, whatever the interval.
const PAGE_PAUSE: Duration = Duration::from_secs(1);
/// The keys in a page of S3's listings.
const PAGE_KEYS: usize = 1_000;
/// The longest wait before a damaged or failed partition is scrubbed again.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);
/// The most partitions whose manifest and listing a node's scrubs hold in memory.
const SCRUBS_MAX: usize = 4;
/// The rotating reads that a node's partitions share in `remote check`.
const CHECK_READS: usize = 32;
/// The most objects that one scrub uploads again.
const REPAIRS_MAX: usize = 16;

/// Bounds the concurrent scrubs on a node.
pub(super) struct ScrubSlots(Semaphore);

impl Default for ScrubSlots {
    fn default() -> Self {
        Self(Semaphore::new(SCRUBS_MAX))
    }
}

/// One scrub of a partition that this node leads.
struct Scrub<'a> {
    shared: &'a Shared,
    handle: PartitionHandle,
    leader_epoch: u64,
    topic: String,
    partition: u32,
    record: Arc<Mutex<ScrubRecord>>,
    /// The monotonic time after which no rotating read and no repair begins.
    optional_work_until: Duration,
}

impl Tiering {
    /// Returns the last scrubs of the partitions that this node leads of `topics`, or of all topics
    /// if that is empty. It sends no request to the store.
    pub fn scrubs(&self, topics: &[String]) -> Vec<v1::PartitionScrub> {
        let Some(shared) = &self.shared else { return Vec::new() };
        let (now, drivers) = (shared.clock.monotonic(), shared.drivers.lock());
        let selected = drivers.values().filter(|driver| is_selected(driver, topics));
        selected.map(|driver| describe(driver, now)).collect()
    }

    /// Scrubs the same partitions, and returns how many were not finished within `limit`. It begins
    /// with the damaged ones and the oldest results, so that a second call continues the first.
    pub async fn scrub(&self, topics: &[String], reads_checksums: bool, limit: Duration) -> usize {
        let Some(shared) = &self.shared else { return 0 };
        let until = shared.clock.monotonic() + limit / 2;
        let mut scrubs = shared.select_scrubs(until, |driver| is_selected(driver, topics));
        scrubs.sort_by_cached_key(|scrub| {
            let record = scrub.record.lock();
            (!record.is_damaged(), record.attempted_at())
        });
        let mut unfinished = scrubs.len();
        let reads = if reads_checksums { CHECK_READS.div_ceil(unfinished.max(1)) } else { 0 };
        let runs: Vec<_> = scrubs.iter().map(|scrub| scrub.run(reads)).collect();
        let mut runs = stream::iter(runs).buffer_unordered(SCRUBS_MAX);
        let finish_all = async {
            while runs.next().await.is_some() {
                unfinished -= 1;
            }
        };
        _ = tokio::time::timeout(limit, finish_all).await;
        unfinished
    }
}

fn is_selected(driver: &Driver, topics: &[String]) -> bool {
    topics.is_empty() || topics.contains(&driver.policy.borrow().topic)
}

/// Describes a partition's last scrub at the monotonic time `now`.
pub(super) fn describe(driver: &Driver, now: Duration) -> v1::PartitionScrub {
    let (pointer, offsets) = uploaded(&driver.handle);
    let mut described = match driver.handle.store_conflict() {
        // The pointer is outdated, so what it names was replaced and not lost.
        Some(_) => v1::PartitionScrub::default(),
        None => driver.scrub.lock().describe(pointer.manifest, offsets, now),
    };
    described.topic.clone_from(&driver.policy.borrow().topic);
    described.partition = driver.partition;
    described.local_start_offset = driver.handle.local_start_offset().cast_signed();
    described
}

fn uploaded(handle: &PartitionHandle) -> (RemotePointer, Range<u64>) {
    let pointer = handle.remote_pointer().unwrap_or_default();
    (pointer, pointer.start_offset.max(handle.log_start_offset())..pointer.end_offset)
}

/// Scrubs each partition that this node leads, one at a time. Never returns.
pub(super) async fn run(shared: &Shared) {
    let Some(interval) = shared.options.scrub_interval else { return std::future::pending().await };
    let mut pages = 1;
    loop {
        tokio::time::sleep(PAGE_PAUSE.saturating_mul(pages)).await;
        let now = shared.clock.monotonic();
        let due = shared.select_scrubs(Duration::MAX, |driver| {
            let retry = interval.min(RETRY_INTERVAL);
            let has_reader_failed = driver.handle.remote_damaged_offset().is_some();
            driver.scrub.lock().is_due(now, if has_reader_failed { retry } else { interval }, retry)
        });
        let keys = match due.into_iter().min_by_key(|scrub| scrub.record.lock().attempted_at()) {
            Some(scrub) => scrub.run(1).await,
            None => 0,
        };
        pages = u32::try_from(keys / PAGE_KEYS + 1).unwrap_or(u32::MAX);
    }
}

impl Shared {
    /// Prepares a scrub of each wanted partition that has records in the store.
    fn select_scrubs(
        &self,
        optional_work_until: Duration,
        is_wanted: impl Fn(&Driver) -> bool,
    ) -> Vec<Scrub<'_>> {
        let drivers = self.drivers.lock();
        let wanted =
            drivers.values().filter(|it| is_wanted(it) && !uploaded(&it.handle).1.is_empty());
        let scrubs = wanted.map(|driver| Scrub {
            shared: self,
            handle: driver.handle.clone(),
            leader_epoch: driver.handle.leader_epoch(),
            topic: driver.policy.borrow().topic.clone(),
            partition: driver.partition,
            record: Arc::clone(&driver.scrub),
            optional_work_until,
        });
        scrubs.collect()
    }
}

impl Scrub<'_> {
    /// Scrubs the partition and records the result. Returns the number of listed keys.
    async fn run(&self, reads: usize) -> usize {
        let Self { shared, topic, partition, .. } = self;
        let _slot = shared.scrub_slots.0.acquire().await;
        let started_at = shared.clock.monotonic();
        let known = self.record.lock().checksums();
        // A random start keeps frequent elections from confining the reads to the oldest objects.
        let mut checksums = known.unwrap_or_else(|| Checksums {
            cursor: shared.random.lock().random(),
            ..Checksums::default()
        });
        checksums.suspect = self.handle.remote_damaged_offset();
        match self.inspect_and_repair(&mut checksums, reads).await {
            Ok((directory, damage, keys)) => {
                if matches!(&damage, Damage::Objects(objects) if objects.is_empty())
                    && let Some(offset) = checksums.suspect
                {
                    self.handle.forget_remote_damage(offset);
                }
                if self.record.lock().complete(started_at, &directory, damage, checksums) {
                    tracing::error!(
                        topic,
                        partition,
                        "the object store has lost or damaged events; see 'broker-cli remote status'"
                    );
                }
                keys
            }
            Err(error) => {
                tracing::debug!(topic, partition, %error, "a scrub failed");
                shared.metrics.tiering_failed();
                self.record.lock().fail(started_at, error.to_string());
                0
            }
        }
    }

    async fn inspect_and_repair(
        &self,
        checksums: &mut Checksums,
        reads: usize,
    ) -> Result<(Directory, Damage, usize), TieringError> {
        let shared = self.shared;
        shared.check_url()?;
        let directory = self.directory()?;
        let inspection = Inspection { directory: &directory, leader: self, tasks: &shared.tasks };
        let (mut damage, keys) = inspection.run(checksums, reads).await?;
        match &mut damage {
            Damage::Objects(objects) => self.repair(&directory, objects).await,
            // For a copy of the cluster, or in another store, the manifest is not lost.
            Damage::Manifest { .. } => shared.check_owner().await?,
        }
        Ok((directory, damage, keys))
    }

    /// Fails if the topic was deleted, even if another one has its name.
    fn directory(&self) -> Result<Directory, TieringError> {
        let topic = self.shared.node.topic(&self.topic, "")?;
        let partition = topic.partitions.get(self.partition as usize);
        if partition.is_none_or(|partition| partition.group != self.handle.group()) {
            return Err(BrokerError::UnknownTopic { topic: self.topic.clone() }.into());
        }
        let cluster_id = &self.shared.node.shared_view().cluster_id;
        Ok(self.shared.directory(partition_directory(cluster_id, &topic.id, self.partition)))
    }

    /// Uploads objects again whose records are local, and removes them from `damaged`.
    async fn repair(&self, directory: &Directory, damaged: &mut Vec<(ListedObject, Cause)>) {
        let local_start = self.handle.local_start_offset();
        let mut at = damaged.partition_point(|(object, _)| object.base_offset < local_start);
        for _ in 0..REPAIRS_MAX {
            let Some((object, _)) = damaged.get(at).copied().filter(|_| self.has_time()) else {
                return;
            };
            match self.upload_again(directory, object).await {
                Ok(()) => _ = damaged.remove(at),
                Err(error) => {
                    let (topic, partition) = (&self.topic, self.partition);
                    self.shared.report_failure(&format!("{topic}/{partition}: {error}"));
                    at += 1;
                }
            }
        }
    }

    async fn upload_again(
        &self,
        directory: &Directory,
        object: ListedObject,
    ) -> Result<(), TieringError> {
        let (shared, handle) = (self.shared, self.handle.clone());
        let _slot = shared.slots.reserve_upload().await;
        let rebuilt = shared.tasks.run_blocking(move || rebuild(&handle, &object)).await;
        let failed = |_| BrokerError::Internal("a background task failed".into());
        let bytes = rebuilt.map_err(failed)??;
        shared.check_owner().await?;
        directory.put_again(&object, bytes).await
    }
}

impl Leader for Scrub<'_> {
    fn uploaded(&self) -> (RemotePointer, Range<u64>) {
        uploaded(&self.handle)
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), TieringError>> {
        Box::pin(async move {
            self.shared.node.confirm_metadata().await?;
            self.directory()?;
            if self.handle.read_index().await?.term != self.leader_epoch {
                return Err(BrokerError::NotLeader { leader: None }.into());
            }
            let written_in = generations::leader_epoch(self.uploaded().0.manifest);
            if may_span_recovery(written_in, self.leader_epoch) {
                // The abandoned replicas may have swept what this pointer refers to.
                let why = "the partition was recovered, and has not adopted its objects yet";
                return Err(BrokerError::NotReady { why: why.into() }.into());
            }
            Ok(())
        })
    }

    fn has_time(&self) -> bool {
        self.shared.clock.monotonic() < self.optional_work_until
    }
}
