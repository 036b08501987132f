//! Log compaction: keeps only the last record of each key, and tombstones until they expire.
//!
//! One thread per node reads sealed, committed and durable segments, writes new ones next to the
//! log, and passes them to the replica's worker to install. The thread itself never changes what
//! readers see.
//!
//! A pass collects the keys from `cleaned_to` onwards until the key map is full, then copies all
//! records that those keys do not supersede. Batches that keep all their records are copied byte
//! for byte, and large files that keep all their batches stay as they are.
//!
//! A pass stops at the stable offset and drops all aborted batches, so the compacted part holds only
//! committed records. The same thread saves the index of aborted transactions of every replica.
//!
//! A pass also stops before the first message that a queue holds (`queue_holds.rs`).
//!
//! No pass replaces files while another replica is fetching them, or a transfer that takes longer
//! than the interval between passes would never end. Only an erasure may interrupt a transfer.
//!
//! If the disk has no room for a whole copy, the pass installs its result one segment at a time.
//!
//! A partition keeps its compacted part when compaction is turned off. Passes then only drop what
//! lies below the log start offset, because no other code can shorten that part. A trim within a
//! segment starts such a pass in any topic, to erase the records that share a file with others.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_storage::{LogStart, SegmentInfo, StagedCompaction, StorageError, StoredEntry};
use highwater_wire::batch::{BatchView, CompactRecord};
use tokio::sync::oneshot;

use super::cleaner::{Cleaner, offset_of};
use super::compaction_policy::{CompactionTriggers, GainMin, SettingsSource, receive};
use super::copier::{Copier, STEP_BYTES, for_each_entry, log_replaced, throttle_if_compressed};
use super::key_map::KeyMap;
use super::pass::{PassError, PassStats};
use super::queue_holds::held_from;
use super::reclaim::Sweeper;
use crate::env::Clock;
use crate::findings::Kind;
use crate::metrics::Metrics;
use crate::replica::core::ReplicaView;
use crate::replica::files::full_disk::DiskMonitor;
use crate::replica::handle::PartitionHandle;
use crate::replica::options::PartitionSettings;
use crate::replica::partition_reader::PartitionReader;
use crate::replica::runtime::background::StopSignal;
use crate::replica::runtime::input::{Input, Queue};
use crate::replica::state::marker_entry::is_marker;
use crate::replica::state::visibility::Visibility;
use crate::time::ClusterClock;

/// Minimum working time between sleeps. Shorter sleeps would mostly be timer slack.
const WORK_MIN: Duration = Duration::from_millis(2);

/// Free space that a pass leaves for Raft's own writes.
const FREE_BYTES_FLOOR: u64 = 2 << 20;
/// How often, and how many times, a pass checks whether the files that it replaced are gone.
const REMOVAL_POLL_INTERVAL: Duration = Duration::from_millis(20);
const REMOVAL_POLLS_MAX: u32 = 50;
/// The size of the files that a pass writes during a transfer. The next pass then replaces only a
/// small part of what the receiver has.
const TRANSFERRED_FILE_BYTES: u64 = 1 << 20;
/// The space that an entry takes in addition to its payload.
const FRAME_HEADER_BYTES: u64 = 80;

/// The configuration of a node's compactor.
#[derive(Clone, Debug)]
pub(crate) struct CompactorConfig {
    /// Interval between checks for partitions to compact.
    pub(crate) check_interval: Duration,
    /// Memory for the keys of one pass, in bytes.
    pub(crate) map_bytes_max: u64,
    pub(crate) seed: u64,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) cluster_clock: Arc<ClusterClock>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) disk: Arc<DiskMonitor>,
    pub(crate) settings_source: SettingsSource,
}

impl PartitionHandle {
    /// Returns the offset below which records may have replaced older ones in this leader epoch.
    /// During a stepwise pass, or after an interrupted one, it lies beyond the compacted part.
    pub fn superseding_end_offset(&self) -> u64 {
        let compacted_to = self.shared.reader.compacted.end_offset();
        compacted_to.max(self.shared.superseding_end.load(Ordering::Acquire))
    }

    pub(crate) fn set_compaction_triggers(&self, triggers: CompactionTriggers) {
        *self.shared.compaction_triggers.lock() = triggers;
    }
}

/// Runs the compactor thread. `replicas` returns the replicas in service, or `None` once the engine
/// is gone.
pub(crate) fn run<I: Iterator<Item = PartitionHandle>>(
    config: &CompactorConfig,
    replicas: impl Fn() -> Option<I>,
    stopping: &StopSignal,
) {
    let mut compactor = Compactor { config, stopping, passes: 0 };
    let mut sweeper = Sweeper::default();
    while !stopping.wait(config.check_interval) {
        let Some(round) = replicas() else { return };
        for replica in round {
            save_aborted_index(&replica, stopping);
            let triggers = *replica.shared.compaction_triggers.lock();
            match compactor.compact_if_due(&replica, triggers) {
                Ok(()) => {}
                Err(PassError::Stopped) => return,
                Err(error) => {
                    let group = replica.shared.group;
                    tracing::warn!(group, %error, "compaction failed; will retry");
                    let cause = format!("compaction fails: {error}");
                    config
                        .metrics
                        .findings()
                        .record_failure(Kind::LogMaintenanceFailing.of_cluster(cause));
                }
            }
        }
        sweeper.check(&mut compactor, &Vec::from_iter(replicas().into_iter().flatten()));
    }
}

/// Saves the index files of a replica's newly sealed segments, so that no reader has to scan them.
fn save_aborted_index(replica: &PartitionHandle, stopping: &StopSignal) {
    let view = *replica.shared.view.borrow();
    if !view.is_in_service {
        return;
    }
    loop {
        match replica.shared.reader.aborted.save_next(view.aborted, view.committed_index) {
            Ok(true) if !stopping.wait(Duration::ZERO) => {}
            Ok(_) | Err(StorageError::Compacted { .. }) => return,
            Err(error) => {
                let (group, error) = (replica.shared.group, replica.read_error(error));
                tracing::warn!(group, %error, "cannot save the index of aborted transactions; will retry");
                return;
            }
        }
    }
}

/// Runs passes on the compactor's thread.
pub(crate) struct Compactor<'a> {
    pub(crate) config: &'a CompactorConfig,
    pub(crate) stopping: &'a StopSignal,
    passes: u64,
}

impl Compactor<'_> {
    /// Compacts a replica if it is due, and has its worker install the result.
    pub(crate) fn compact_if_due(
        &mut self,
        replica: &PartitionHandle,
        triggers: CompactionTriggers,
    ) -> Result<(), PassError> {
        let config = self.config;
        let settings = *replica.shared.settings.lock();
        let reader = &replica.shared.reader;
        let was_compacted = reader.compacted.end_offset() > 0;
        if !(settings.compact || was_compacted || triggers.erases)
            || replica.quarantined().is_some()
            || self.yields_to_transfer(replica, triggers)
        {
            return Ok(());
        }
        if settings.retention_ms.is_some() {
            // Retention runs on the replica's worker, which must not wait for the disk.
            reader.compacted.load_append_times()?;
        }
        // Read this index before listing the segments. Entries up to it can no longer be truncated,
        // so the list stays valid that far.
        let durable_applied = replica.shared.durable_applied_index();
        let log = reader.log.segments();
        let sealed = &log[..log.len().saturating_sub(1)];
        let sealed = &sealed[..sealed.partition_point(|it| it.end_index <= durable_applied + 1)];
        // A snapshot may replace the log concurrently, in which case the staged result is dropped.
        // Tombstones expire by age, so skip compaction while the clock is not trusted.
        let Some(now_ms) = config.cluster_clock.retention_ms() else { return Ok(()) };
        let view = *replica.shared.view.borrow();
        let if_due =
            |sealed| CompactionPlan::if_due(reader, sealed, &settings, triggers, view, now_ms);
        // Finding the limit takes a round trip, so check without it first.
        let limit = if_due(sealed)?.and_then(|plan| self.confirmed_limit(replica, &plan));
        let Some(limit) = limit else { return Ok(()) };
        // The log could not drop what a pass covers beyond this, and would send no snapshot meanwhile.
        let limit = limit.min(replica.shared.recent_keys_from.load(Ordering::Relaxed));
        let plan = if_due(&sealed[..sealed.partition_point(|it| it.end_offset <= limit)])?;
        let Some(mut plan) = plan.filter(|it| it.last_offset() <= limit) else { return Ok(()) };
        // `now_ms` lags after a step of the clock, which must not shorten a tombstone's life.
        plan.tombstones_from_ms = config.cluster_clock.wall_ms();
        if replica.shared.transfer.lock().is_running(config.clock.monotonic()) {
            plan.file_bytes = plan.file_bytes.min(TRANSFERRED_FILE_BYTES.max(plan.file_bytes / 64));
        }
        let outcome = match config.disk.is_nearly_full() {
            true => config.disk.reserve.lend(|| self.run_pass(replica, &plan)),
            false => self.run_pass(replica, &plan),
        };
        match outcome {
            Err(PassError::Outdated) => Ok(()),
            outcome => outcome,
        }
    }

    fn yields_to_transfer(&self, replica: &PartitionHandle, triggers: CompactionTriggers) -> bool {
        let (transfer, now) = (replica.shared.transfer.lock(), self.config.clock.monotonic());
        // A trim replaces only the first file, but cancelled schedules may be in all of them.
        let is_urgent = triggers.erases
            || (triggers.gain_min == Some(GainMin::AnyRecord) && transfer.has_outpaced_passes(now))
            || self.config.disk.is_nearly_full();
        transfer.is_running(now) && !is_urgent
    }

    /// Returns the offset at which a pass must stop, or `None` if that is unknown or its settings are
    /// outdated.
    fn confirmed_limit(&self, replica: &PartitionHandle, plan: &CompactionPlan<'_>) -> Option<u64> {
        let settings = plan.settings;
        if !plan.compacts {
            return Some(u64::MAX);
        }
        let source = &self.config.settings_source;
        let queues = source.confirm(replica.shared.group, settings, self.stopping)?;
        let letters = replica.shared.held_letters(settings).unwrap_or(u64::MAX);
        Some(held_from(replica, &queues, self.stopping)?.min(letters))
    }

    fn run_pass(
        &mut self,
        replica: &PartitionHandle,
        plan: &CompactionPlan<'_>,
    ) -> Result<(), PassError> {
        let (config, reader, secret) = (self.config, &replica.shared.reader, self.next_secret());
        let free_bytes = config.disk.free_bytes().unwrap_or(u64::MAX);
        let mut throttle = self.throttle();
        let (staged, report) = if reader.size_bytes() < free_bytes / 2 {
            plan.execute(reader, config.map_bytes_max, secret, &mut || throttle.sleep())?
        } else {
            let floor = FREE_BYTES_FLOOR.min(free_bytes / 2);
            let mut pause = || match config.disk.free_bytes() {
                Some(free) if free < floor => Err(PassError::NoRoom),
                _ => throttle.sleep(),
            };
            let step_bytes = plan.settings.segment_bytes.saturating_add(FREE_BYTES_FLOOR);
            let mut install = |prefix: StagedCompaction| {
                let end = prefix.manifest().end;
                replica.shared.superseding_end.fetch_max(plan.last_offset(), Ordering::AcqRel);
                self.install(replica, plan, prefix)?;
                self.wait_for_removal(reader, end, step_bytes.min(free_bytes - floor))
            };
            plan.execute_in_steps(
                reader,
                config.map_bytes_max,
                secret,
                &mut pause,
                Some(&mut install),
            )?
        };
        let cleaned_to = staged.manifest().cleaned_to;
        // Before the installation, so that no reader misses a tombstone unnoticed.
        let (from, to) = (plan.end_offset, staged.manifest().end.next_offset);
        replica.shared.removed_tombstones.lock().record_pass(
            from,
            to,
            report.removed_tombstones_end,
        );
        self.install(replica, plan, staged)?;
        replica.shared.transfer.lock().record_pass(config.clock.monotonic());
        let erased_to = plan.view.local_start_offset.min(to);
        replica.shared.erased_to.fetch_max(erased_to, Ordering::Relaxed);
        tracing::debug!(group = replica.shared.group, cleaned_to, ?report, "compacted");
        config.metrics.compacted(report.bytes_read, report.bytes_written, report.records_dropped);
        Ok(())
    }

    fn install(
        &self,
        replica: &PartitionHandle,
        plan: &CompactionPlan<'_>,
        staged: StagedCompaction,
    ) -> Result<(), PassError> {
        // A pass can take minutes. New settings, a new queue or a seek may need what it dropped.
        let is_held = replica.replica_view().has_queues
            && self.confirmed_limit(replica, plan).is_none_or(|it| it < plan.last_offset());
        if is_held
            || self.yields_to_transfer(replica, plan.triggers)
            || *replica.shared.settings.lock() != *plan.settings
        {
            return Err(PassError::Outdated);
        }
        let (done, installed) = oneshot::channel();
        replica.inbox.push(Input::Compacted { group: replica.shared.group, staged, done });
        match receive(installed, self.stopping) {
            Some(true) => Ok(()),
            _ => Err(PassError::Outdated),
        }
    }

    /// Gives the file threads some time to remove the log before `end`, until `bytes` are free.
    fn wait_for_removal(
        &self,
        reader: &PartitionReader,
        end: LogStart,
        bytes: u64,
    ) -> Result<(), PassError> {
        for _ in 0..REMOVAL_POLLS_MAX {
            if self.stopping.wait(REMOVAL_POLL_INTERVAL) {
                return Err(PassError::Stopped);
            }
            reader.log.remove_spares();
            let has_room = self.config.disk.free_bytes().is_none_or(|free| free >= bytes);
            if has_room && reader.log.first_index() >= end.first_index {
                break;
            }
        }
        Ok(())
    }

    /// Returns the bytes of the superseded records below the stable offset, including those in the
    /// active segment. Writes nothing.
    pub(crate) fn measure_gain(
        &mut self,
        replica: &PartitionHandle,
        view: ReplicaView,
    ) -> Result<u64, PassError> {
        let (reader, to) = (&replica.shared.reader, view.stable_offset);
        let cleaned_to = reader.compacted.manifest().map_or(0, |manifest| manifest.cleaned_to);
        if to <= cleaned_to || to < reader.compacted.end_offset() {
            return Ok(0);
        }
        let mut map = KeyMap::new(to - cleaned_to, self.config.map_bytes_max, self.next_secret());
        let (mut throttle, mut report) = (self.throttle(), PassStats::default());
        let pause = &mut || throttle.sleep();
        if build_key_map(reader, &view, &mut map, cleaned_to..to, &mut report, pause)? < to {
            // There are too many new keys to tell, and only a pass reduces their number.
            return Ok(u64::MAX);
        }
        let mut cleaner = Cleaner {
            map: &map,
            start_offset: 0,
            cleaned_to: to,
            end_offset: to,
            // Expired tombstones start a pass by themselves.
            now_ms: 0,
            delete_horizon_ms: self.config.clock.wall_ms(),
            next_horizon_ms: i64::MAX,
            awaiting_marker: BTreeSet::new(),
            removed_tombstones_end: 0,
        };
        let size = |entry: &StoredEntry| FRAME_HEADER_BYTES + entry.payload.len() as u64;
        let mut gain_bytes = 0;
        for_each_entry(reader, &view, view.local_start_offset..to, pause, |entry| {
            let before = size(&entry);
            let kept = cleaner.clean(entry, &mut report.records_dropped)?;
            gain_bytes += before.saturating_sub(kept.as_ref().map_or(0, size));
            Ok(true)
        })?;
        Ok(gain_bytes)
    }

    fn next_secret(&mut self) -> [u64; 2] {
        self.passes += 1;
        [self.config.seed ^ self.passes.rotate_left(32), self.config.seed.rotate_left(17)]
    }

    fn throttle(&self) -> Throttle<'_> {
        Throttle {
            config: self.config,
            stopping: self.stopping,
            since: self.config.clock.monotonic(),
        }
    }
}

/// Limits compaction to half of one thread's time by sleeping as long as it has worked.
struct Throttle<'a> {
    config: &'a CompactorConfig,
    stopping: &'a StopSignal,
    since: Duration,
}

impl Throttle<'_> {
    fn sleep(&mut self) -> Result<(), PassError> {
        let worked = self.config.clock.monotonic().saturating_sub(self.since);
        if worked < WORK_MIN {
            return Ok(());
        }
        if self.stopping.wait(worked) {
            return Err(PassError::Stopped);
        }
        self.since = self.config.clock.monotonic();
        Ok(())
    }
}

/// A pass that is due.
#[derive(Debug)]
pub(crate) struct CompactionPlan<'a> {
    /// Segments of the log that may be compacted.
    sealed: &'a [SegmentInfo],
    settings: &'a PartitionSettings,
    triggers: CompactionTriggers,
    /// Whether the pass drops superseded records, and not only deleted ones.
    compacts: bool,
    /// The current end of the compacted part.
    end_offset: u64,
    cleaned_to: u64,
    next_horizon_ms: i64,
    /// Records below its log start offset are dropped.
    view: ReplicaView,
    now_ms: i64,
    /// The time from which the tombstones that this pass sees first are retained.
    tombstones_from_ms: i64,
    /// The size of the files that it writes.
    file_bytes: u64,
}

impl<'a> CompactionPlan<'a> {
    /// Plans a pass over the compacted part and `sealed`. Returns `None` unless one of `triggers`
    /// fires, tombstones have expired, or at least half of the bytes are below the log start offset.
    pub(crate) fn if_due(
        reader: &PartitionReader,
        sealed: &'a [SegmentInfo],
        settings: &'a PartitionSettings,
        triggers: CompactionTriggers,
        view: ReplicaView,
        now_ms: i64,
    ) -> Result<Option<Self>, StorageError> {
        let manifest = reader.compacted.manifest();
        if manifest.is_none() && !settings.compact && !triggers.erases {
            return Ok(None);
        }
        let end_offset = manifest.as_ref().map_or(0, |manifest| manifest.end.next_offset);
        let cleaned_to = manifest.as_ref().map_or(0, |manifest| manifest.cleaned_to);
        let next_horizon_ms = manifest.as_ref().map_or(i64::MAX, |it| it.next_horizon_ms);
        // After a restart, the markers for the compacted part may not be known to be committed.
        if view.stable_offset < end_offset {
            return Ok(None);
        }
        let (local_start, compacts) =
            (view.local_start_offset, settings.compact && !triggers.erases);
        let is_eligible = |segment: &&SegmentInfo| {
            let lag_ms = settings.min_compaction_lag_ms;
            let is_old_enough =
                lag_ms == 0 || now_ms.saturating_sub(segment.last_append_time_ms) >= lag_ms;
            let is_stable = segment.end_offset <= view.stable_offset;
            let is_wanted = if triggers.erases {
                segment.base_offset < local_start
            } else {
                compacts && is_old_enough
            };
            segment.end_offset <= local_start || (is_wanted && is_stable)
        };
        // Skip segments that are already compacted and about to leave the log.
        let sealed = &sealed[sealed.partition_point(|segment| segment.end_offset <= end_offset)..];
        let sealed = &sealed[..sealed.iter().take_while(is_eligible).count()];
        let plan = Self {
            sealed,
            settings,
            triggers,
            compacts,
            end_offset,
            cleaned_to,
            next_horizon_ms,
            view,
            now_ms,
            tombstones_from_ms: now_ms,
            file_bytes: settings.segment_bytes,
        };

        if triggers.erases {
            // Whole segments need no pass, unless a compacted part precedes them.
            let is_needed = plan.last_offset() > local_start || manifest.is_some();
            return Ok((is_needed && plan.last_offset() >= view.trimmed_to).then_some(plan));
        }
        let compacted = manifest.iter().flat_map(|manifest| &manifest.segments);
        let segments = compacted
            .map(|segment| (segment.end_offset, segment.bytes))
            .chain(sealed.iter().map(|segment| (segment.end_offset, segment.bytes)));
        let bytes_after = |offset: u64| -> u64 {
            segments.clone().filter(|(end, _)| *end > offset).map(|(_, bytes)| bytes).sum()
        };
        let (total, retained, dirty) =
            (bytes_after(0), bytes_after(local_start), bytes_after(cleaned_to));
        let is_mostly_deleted = total > retained && total - retained >= retained;
        if is_mostly_deleted || !settings.compact {
            return Ok(is_mostly_deleted.then_some(plan));
        }
        let has_new = plan.last_offset() > cleaned_to;
        let is_dirty = has_new && dirty as f64 >= triggers.dirty_ratio_min * total as f64;
        let is_due = is_dirty
            || next_horizon_ms <= now_ms
            || plan.is_overdue(reader, triggers.lag_ms_max)?;
        Ok(is_due.then_some(plan))
    }

    /// Returns the offset up to which the pass may read.
    fn last_offset(&self) -> u64 {
        self.sealed.last().map_or(self.end_offset, |segment| segment.end_offset)
    }

    /// Whether the oldest record that no pass has seen is at least `lag_ms_max` old.
    fn is_overdue(
        &self,
        reader: &PartitionReader,
        lag_ms_max: Option<i64>,
    ) -> Result<bool, StorageError> {
        let (from, to) = (self.cleaned_to.max(self.view.local_start_offset), self.last_offset());
        let Some(lag_ms_max) = lag_ms_max.filter(|_| from < to) else { return Ok(false) };
        let read = reader.read_offsets(from, 0, Visibility::KafkaUncommitted, &self.view)?;
        let oldest = read.entries.into_iter().find(|entry| entry.end_offset() <= to);
        Ok(oldest
            .is_some_and(|it| self.now_ms.saturating_sub(it.meta.append_time_ms) >= lag_ms_max))
    }

    /// Stages the new compacted part, calling `throttle` between steps.
    pub(crate) fn execute(
        &self,
        reader: &PartitionReader,
        map_bytes_max: u64,
        secret: [u64; 2],
        throttle: &mut dyn FnMut() -> Result<(), PassError>,
    ) -> Result<(StagedCompaction, PassStats), PassError> {
        self.execute_in_steps(reader, map_bytes_max, secret, throttle, None)
    }

    /// Like [`Self::execute`], but passes the result so far to `install_prefix` after each segment,
    /// so that the pass needs space for only one. Tombstones stay safe if it is interrupted, because
    /// older records are always dropped first.
    pub(crate) fn execute_in_steps(
        &self,
        reader: &PartitionReader,
        map_bytes_max: u64,
        secret: [u64; 2],
        throttle: &mut dyn FnMut() -> Result<(), PassError>,
        install_prefix: Option<&mut dyn FnMut(StagedCompaction) -> Result<(), PassError>>,
    ) -> Result<(StagedCompaction, PassStats), PassError> {
        let settings = self.settings;
        // Create the writer first, so that installation detects any replacement from now on.
        let mut writer = reader.compacted.writer(self.file_bytes);
        let mut report = PassStats::default();
        // With compaction off, collect no keys of retained records. They stay after `cleaned_to`,
        // so a pass reads them if compaction is turned on again.
        let last = match self.compacts {
            true => self.last_offset(),
            false => self.cleaned_to.max(self.view.local_start_offset.min(self.last_offset())),
        };
        let keys_max = last.saturating_sub(self.cleaned_to.max(self.view.local_start_offset));
        let mut map = KeyMap::new(keys_max, map_bytes_max, secret);
        let cleaned_to = build_key_map(
            reader,
            &self.view,
            &mut map,
            self.cleaned_to..last,
            &mut report,
            throttle,
        )?;
        // Include only the segments whose keys were at least partly collected.
        let included = self.sealed.partition_point(|segment| segment.base_offset < cleaned_to);
        let end = match included.checked_sub(1).and_then(|at| self.sealed.get(at)) {
            Some(segment) => segment_end(reader, segment)?,
            None => reader.compacted.manifest().map(|manifest| manifest.end),
        };
        let Some(end) = end else { return Err(log_replaced(reader)) };
        let mut cleaner = Cleaner {
            map: &map,
            start_offset: self.view.local_start_offset,
            cleaned_to: if self.compacts { cleaned_to } else { 0 },
            end_offset: end.next_offset,
            now_ms: self.now_ms,
            delete_horizon_ms: self.tombstones_from_ms.saturating_add(settings.delete_retention_ms),
            next_horizon_ms: if self.compacts { i64::MAX } else { self.next_horizon_ms },
            awaiting_marker: BTreeSet::new(),
            removed_tombstones_end: 0,
        };
        let mut from = self.view.local_start_offset;
        // Small files are copied, so that they merge.
        let mut large = reader.compacted.manifest().map(|it| it.segments).unwrap_or_default();
        large.retain(|segment| segment.bytes >= self.file_bytes / 2);
        let mut copier = Copier { reader, view: &self.view, large, throttle, report: &mut report };
        if let Some(install) = install_prefix {
            for (offset, log_start) in self.segment_ends(reader)? {
                if from < offset && offset < end.next_offset {
                    copier.copy(from..offset, &mut writer, &mut cleaner)?;
                    let prefix = writer.stage_prefix(offset, log_start, cleaner.next_horizon_ms)?;
                    install(prefix.ok_or(PassError::Outdated)?)?;
                    from = offset;
                }
            }
        }
        copier.copy(from..end.next_offset, &mut writer, &mut cleaner)?;
        report.removed_tombstones_end = cleaner.removed_tombstones_end;
        let cleaned_to = cleaned_to.min(end.next_offset);
        Ok((writer.finish(end, cleaned_to, cleaner.next_horizon_ms)?, report))
    }

    /// Returns each segment's end offset, and where the log starts once the pass has come that far.
    fn segment_ends(&self, reader: &PartitionReader) -> Result<Vec<(u64, LogStart)>, PassError> {
        let mut ends = Vec::new();
        if let Some(manifest) = reader.compacted.manifest() {
            ends.extend(manifest.segments.iter().map(|it| (it.end_offset, manifest.end)));
        }
        for segment in self.sealed {
            ends.extend(segment_end(reader, segment)?.map(|end| (segment.end_offset, end)));
        }
        Ok(ends)
    }
}

/// Collects the keys in `offsets`, or until the map is full. Returns the offset reached.
fn build_key_map(
    reader: &PartitionReader,
    view: &ReplicaView,
    map: &mut KeyMap,
    offsets: Range<u64>,
    report: &mut PassStats,
    throttle: &mut dyn FnMut() -> Result<(), PassError>,
) -> Result<u64, PassError> {
    let Range { start: cleaned_to, end: to } = offsets;
    let mut from = cleaned_to.max(view.local_start_offset);
    while from < to {
        let stored = reader.read_for_compaction(from..to, STEP_BYTES, view)?;
        if stored.next_offset == from {
            return Err(log_replaced(reader));
        }
        for entry in stored.entries.iter().filter(|entry| !is_marker(&entry.meta)) {
            throttle_if_compressed(entry, throttle)?;
            report.bytes_read += entry.payload.len() as u64;
            let mut full_at = None;
            visit(entry, |offset, record| {
                let is_cleaned = offset < cleaned_to;
                let fits = |key| map.insert(key, offset);
                if !is_cleaned && !record.key.is_none_or(fits) {
                    full_at = Some(offset);
                }
                full_at.is_none()
            })?;
            if let Some(full_at) = full_at {
                return Ok(full_at);
            }
        }
        from = stored.next_offset;
        throttle()?;
    }
    Ok(to)
}

/// Returns where the log would start if everything up to and including `segment` were dropped.
fn segment_end(
    reader: &PartitionReader,
    segment: &SegmentInfo,
) -> Result<Option<LogStart>, StorageError> {
    let prev_term = reader.log.term(segment.end_index - 1);
    Ok(prev_term.map(|prev_term| LogStart {
        first_index: segment.end_index,
        prev_term,
        next_offset: segment.end_offset,
    }))
}

fn visit(
    entry: &StoredEntry,
    mut visit: impl FnMut(u64, CompactRecord<'_>) -> bool,
) -> Result<(), PassError> {
    let failed = |source| PassError::Batch { base_offset: entry.base_offset, source };
    let batch = BatchView::parse(entry.payload.clone()).map_err(failed)?;
    batch.visit(|record| visit(offset_of(entry, record), record)).map_err(failed)
}
