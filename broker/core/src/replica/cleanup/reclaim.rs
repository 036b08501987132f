//! Frees the disk space that retention and compaction leave behind once a partition goes quiet
//! (docs/adr/0061-reclaiming-disk-space.md).
//!
//! Both work only on sealed segments, and recycle files for appends that may never come. The
//! compactor's thread therefore also *sweeps* all replicas: it seals active segments with obsolete
//! contents, compacts internal topics by how much that would free, and removes unneeded spares.
//! Sweeps also bound how long a deleted event stays on the disk (ADR 135).

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_storage::SegmentInfo;
use tokio::sync::oneshot;

use super::compaction_policy::{CompactionTriggers, GainMin, receive};
use super::compactor::Compactor;
use super::pass::PassError;
use crate::replica::handle::PartitionHandle;
use crate::replica::runtime::input::{Input, Queue};

/// Retention checks per sweep, unless the disk is nearly full.
const CHECKS_PER_SWEEP: u64 = 3;
/// The least space that is worth a new segment and its syncs.
const GAIN_BYTES_MIN: u64 = 64 << 10;
/// Unless the disk is nearly full, a pass must free at least a quarter of the partition.
const GAIN_DIVISOR: u64 = 4;
/// A log that grows by less between two sweeps needs no spare files.
const BUSY_BYTES_MIN: u64 = 1 << 20;
/// Measuring reads whole partitions, so it pauses for this multiple of the time that it took.
const MEASURE_PAUSE_FACTOR: u32 = 10;

/// What the previous sweep found in a replica.
#[derive(Clone, Copy, Default)]
struct Observation {
    active: Option<SegmentInfo>,
    trimmed_to: u64,
    /// A stable offset, and the bytes that compaction up to it would free.
    measured: Option<(u64, u64)>,
}

/// The state that a node keeps between sweeps.
#[derive(Default)]
pub(crate) struct Sweeper {
    checks: u64,
    /// By Raft group.
    observations: HashMap<u64, Observation>,
    /// The monotonic time at which the pause between measurements ends.
    measure_from: Duration,
}

impl Sweeper {
    /// Counts a retention check, and sweeps if that is due.
    pub(crate) fn check(&mut self, compactor: &mut Compactor<'_>, replicas: &[PartitionHandle]) {
        let config = compactor.config;
        let is_urgent = config.disk.is_nearly_full();
        // The first check sweeps, so that frequent restarts cannot postpone an erasure.
        let is_due = is_urgent || self.checks.is_multiple_of(CHECKS_PER_SWEEP);
        self.checks += 1;
        if !is_due {
            return;
        }
        let may_measure = is_urgent || config.clock.monotonic() >= self.measure_from;
        let mut sweep = Sweep { compactor, is_urgent, measuring: Duration::ZERO };
        let previous = std::mem::take(&mut self.observations);
        for replica in replicas.iter().filter(|replica| replica.quarantined().is_none()) {
            let group = replica.shared.group;
            let mut seen = previous.get(&group).copied().unwrap_or_else(|| Observation {
                trimmed_to: replica.shared.view.borrow().trimmed_to,
                ..Observation::default()
            });
            sweep.free_log(replica, seen.active);
            let gain_min =
                replica.shared.compaction_triggers.lock().gain_min.filter(|_| may_measure);
            let outcome = sweep.erase_trimmed(replica, seen.trimmed_to).and_then(|()| {
                gain_min.map_or(Ok(()), |gain_min| sweep.compact(replica, gain_min, &mut seen))
            });
            match outcome {
                Ok(()) => {}
                Err(PassError::Stopped) => return,
                Err(error) => tracing::warn!(group, %error, "compaction failed; will retry"),
            }
            seen.trimmed_to = replica.shared.view.borrow().trimmed_to;
            seen.active = replica.shared.reader.log.active_segment();
            self.observations.insert(group, seen);
        }
        if may_measure {
            self.measure_from = config.clock.monotonic() + sweep.measuring * MEASURE_PAUSE_FACTOR;
        }
    }
}

/// One round over all replicas.
struct Sweep<'a, 'b> {
    compactor: &'a mut Compactor<'b>,
    is_urgent: bool,
    /// The time spent measuring so far.
    measuring: Duration,
}

impl Sweep<'_, '_> {
    /// Removes spares, and seals an active segment that holds deleted records or only queue state.
    /// A log that has rolled since the `previous` sweep needs neither.
    fn free_log(&self, replica: &PartitionHandle, previous: Option<SegmentInfo>) {
        let log = &replica.shared.reader.log;
        let Some(active) = log.active_segment() else { return };
        let previous = previous.filter(|it| it.first_index == active.first_index);
        let is_quiet = previous.is_some_and(|it| active.bytes < it.bytes + BUSY_BYTES_MIN);
        if self.is_urgent || is_quiet {
            log.remove_spares();
        }
        let start = replica.local_start_offset();
        let has_obsolete = start > active.base_offset || (start > 0 && start == active.end_offset);
        let is_deleted = active.base_offset < active.end_offset && active.end_offset <= start;
        let frees_space = is_deleted || (has_obsolete && active.bytes >= GAIN_BYTES_MIN);
        // No appends will overwrite the expired records in a quiet log's recycled file.
        let keeps_expired = is_quiet && log.is_active_recycled();
        if keeps_expired || (frees_space && (self.is_urgent || previous.is_some())) {
            self.seal(replica);
        }
    }

    /// Rewrites the segment that still holds records from below `trimmed_to`, which the previous sweep
    /// saw, if there was one. By then, further trims of a busy partition have usually dropped that
    /// segment whole.
    fn erase_trimmed(
        &mut self,
        replica: &PartitionHandle,
        trimmed_to: u64,
    ) -> Result<(), PassError> {
        let reader = &replica.shared.reader;
        if trimmed_to <= replica.shared.erased_to.load(Ordering::Relaxed) {
            return Ok(());
        }
        let compacted =
            reader.compacted.manifest().and_then(|it| Some(it.segments.first()?.base_offset));
        let stored_from = compacted.or_else(|| Some(reader.log.segments().first()?.base_offset));
        if stored_from.is_none_or(|offset| offset >= trimmed_to) {
            replica.shared.erased_to.fetch_max(trimmed_to, Ordering::Relaxed);
            return Ok(());
        }
        if reader.log.active_segment().is_some_and(|it| it.base_offset < trimmed_to) {
            self.seal(replica);
        }
        self.compactor.compact_if_due(
            replica,
            CompactionTriggers { erases: true, ..CompactionTriggers::default() },
        )
    }

    /// Compacts a whole partition if that frees enough. The dirty ratio cannot tell: a few small
    /// records, such as cancellations, can supersede all others.
    fn compact(
        &mut self,
        replica: &PartitionHandle,
        gain_min: GainMin,
        seen: &mut Observation,
    ) -> Result<(), PassError> {
        let size_bytes = replica.shared.reader.size_bytes();
        let gain_bytes_min = match gain_min {
            GainMin::AnyRecord => 1,
            GainMin::Worthwhile if self.is_urgent => GAIN_BYTES_MIN,
            GainMin::Worthwhile => GAIN_BYTES_MIN.max(size_bytes / GAIN_DIVISOR),
        };
        if size_bytes < gain_bytes_min {
            return Ok(());
        }
        let view = *replica.shared.view.borrow();
        let gain_bytes = match seen.measured.take() {
            Some((offset, gain_bytes)) if offset == view.stable_offset => gain_bytes,
            _ => {
                let started = self.compactor.config.clock.monotonic();
                let gain_bytes = self.compactor.measure_gain(replica, view)?;
                self.measuring += self.compactor.config.clock.monotonic().saturating_sub(started);
                gain_bytes
            }
        };
        if gain_bytes < gain_bytes_min {
            seen.measured = Some((view.stable_offset, gain_bytes));
            return Ok(());
        }
        let active = replica.shared.reader.log.active_segment();
        if active.is_some_and(|active| active.base_offset < view.stable_offset) {
            self.seal(replica);
        }
        let always = CompactionTriggers {
            dirty_ratio_min: 0.0,
            gain_min: Some(gain_min),
            ..CompactionTriggers::default()
        };
        self.compactor.compact_if_due(replica, always)
    }

    /// Has the worker seal the active segment. Waits for it, so that a sweep over thousands of
    /// replicas does not stall the worker.
    fn seal(&self, replica: &PartitionHandle) {
        // Otherwise the new segment would occupy a full-size spare.
        replica.shared.reader.log.remove_spares();
        let (done, sealed) = oneshot::channel();
        replica.inbox.push(Input::Seal { group: replica.shared.group, done });
        receive(sealed, self.compactor.stopping);
    }
}
