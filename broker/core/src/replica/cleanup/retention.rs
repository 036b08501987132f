//! Retention rules: when records expire by age or size, and when segments are rolled by age.
//!
//! The leader proposes a new log start offset. Each replica removes its segments after applying it.

use std::collections::HashMap;
use std::time::Duration;

use highwater_storage::SegmentInfo;
use highwater_wire::internal::QueueRetentionMode;

use super::deletion::{self, Demands, RetentionSegment};
use crate::findings::Kind;
use crate::replica::RemotePointer;
use crate::replica::core::{Core, Effects};
use crate::replica::options::PartitionSettings;
use crate::replica::partition_reader::PartitionReader;
use crate::replica::state::queues::QueueState;

/// An append time that is further ahead than this was taken from a wrong clock.
const CLOCK_SKEW_MAX_MS: i64 = 3_600_000;

/// The size of a segment that holds only its header.
pub(super) const EMPTY_SEGMENT_BYTES: u64 = 128;

/// The time of a retention check.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CheckTime {
    /// `None` if the wall clock is not trusted, in which case nothing expires by age.
    pub(crate) wall_ms: Option<i64>,
    pub(crate) monotonic: Duration,
}

/// Tracks segments with timestamps far in the future, written while a clock was wrong. They age
/// from when they were first seen in their current state (active or sealed). Otherwise they would
/// be kept until the clock catches up.
///
/// The key is `(end offset, true)` for a sealed segment, and `(first index, false)` for the active.
#[derive(Debug, Default)]
pub(crate) struct FutureSegments(HashMap<(u64, bool), Duration>);

impl FutureSegments {
    /// Returns whether `time_ms`, a timestamp in `segment`, is more than `age_ms` ago.
    fn has_expired(
        &mut self,
        segment: (u64, bool),
        time_ms: i64,
        age_ms: i64,
        now: CheckTime,
    ) -> bool {
        let Some(now_ms) = now.wall_ms else { return false };
        if time_ms.saturating_sub(now_ms) <= CLOCK_SKEW_MAX_MS {
            self.0.remove(&segment);
            return now_ms.saturating_sub(time_ms) > age_ms;
        }
        let since = *self.0.entry(segment).or_insert(now.monotonic);
        now.monotonic.saturating_sub(since).as_millis() > u128::from(age_ms.unsigned_abs())
    }
}

/// Rolls an old active segment and discards the segments below the local start. On the leader,
/// returns a new log start offset to propose, if any. It waits for an open transaction for at most
/// `transaction_wait_ms`.
pub(crate) fn check(
    core: &mut Core,
    settings: &PartitionSettings,
    transaction_wait_ms: u32,
    now: CheckTime,
    future_segments: &mut FutureSegments,
    effects: &mut Effects,
) -> Option<u64> {
    if core.quarantined().is_some() || core.has_state_machine() {
        return None;
    }
    if let Some(now_ms) = now.wall_ms {
        core.recent_keys.expire(now_ms);
    }
    if should_roll(core, settings, now, future_segments)
        && let Err(error) = core.roll(effects)
    {
        // Continue: on a full disk, the following steps may free the space that the roll needs.
        effects.fail(
            Kind::LogMaintenanceFailing,
            core.group(),
            "a segment could not be rolled",
            &error,
        );
    }
    core.begin_discard(effects);
    let view = core.view();
    if !view.is_established_leader {
        return None;
    }
    let segments = segments(core, view.log_start_offset);
    let is_too_old = |segment: &RetentionSegment| {
        let key = (segment.end_offset, true);
        let has_expired = |(time_ms, age)| future_segments.has_expired(key, time_ms, age, now);
        segment.time_ms.zip(settings.retention_ms).is_some_and(has_expired)
    };
    let demands = demands(core, transaction_wait_ms, now.wall_ms);
    let start = deletion::deletable_to(&segments, settings.retention_bytes, is_too_old, &demands);
    let active = core.log_mut().active_first_index();
    future_segments.0.retain(|(key, is_sealed), _| match is_sealed {
        true => segments.binary_search_by_key(key, |segment| segment.end_offset).is_ok(),
        false => *key == active,
    });
    (start > view.log_start_offset).then_some(start)
}

/// What the retention of a tiered partition depends on, besides its settings and its manifest.
#[derive(Debug)]
pub struct RetentionInputs {
    /// Everything that needs the records.
    pub demands: Demands,
    /// The segments that follow the remote records, ending with the active one.
    pub local: Vec<RetentionSegment>,
}

impl Core {
    /// Returns the inputs for the retention of remote objects. `now_ms` is `None` if the wall clock
    /// is not trusted.
    pub fn retention_inputs(
        &self,
        transaction_wait_ms: u32,
        now_ms: Option<i64>,
    ) -> RetentionInputs {
        let uploaded_to = self.remote_pointer().map(|pointer| pointer.end_offset);
        let log_start = self.view().log_start_offset;
        let local = local_segments(&self.partition_reader(), log_start, uploaded_to);
        RetentionInputs { demands: demands(self, transaction_wait_ms, now_ms), local }
    }
}

fn demands(core: &Core, transaction_wait_ms: u32, now_ms: Option<i64>) -> Demands {
    let queues = core.queue_states().by_id.values();
    let keeping = queues.filter(|queue| queue.retention == QueueRetentionMode::Acknowledged);
    Demands {
        high_watermark: core.view().high_watermark,
        transactions: core.unstable_transactions(),
        transaction_wait_ms,
        now_ms,
        is_mirroring: core.is_mirroring(),
        queues: core.queue_states().demands(),
        unacknowledged_from: keeping.map(QueueState::first_unfinished).min(),
        waiting_letters_from: core.waiting_letters_from,
    }
}

/// Paces the deletion of acknowledged records within a segment. If the log start offset followed
/// the queues closely, it would overtake other readers, such as a backup.
#[derive(Debug, Default)]
pub(crate) struct AcknowledgedTrim {
    /// An offset that all queues had passed, and the monotonic time at which that was seen.
    pending: Option<(u64, Duration)>,
}

impl AcknowledgedTrim {
    /// On the leader, returns a log start offset that all queues passed at least `delay` ago, at
    /// most once per `delay`.
    pub(crate) fn check(
        &mut self,
        core: &mut Core,
        transaction_wait_ms: u32,
        now: CheckTime,
        delay: Duration,
    ) -> Option<u64> {
        let view = core.view();
        let start = view.log_start_offset;
        let is_leader = view.is_established_leader && core.quarantined().is_none();
        if !is_leader || core.queue_states().demands().passed_to.is_none_or(|to| to <= start) {
            self.pending = None;
            return None;
        }
        let demands = demands(core, transaction_wait_ms, now.wall_ms);
        let passed_to = deletion::acknowledged_to(&segments(core, start), start, &demands);
        self.advance(passed_to, now.monotonic, delay).filter(|to| *to > start)
    }

    fn advance(&mut self, passed_to: u64, now: Duration, delay: Duration) -> Option<u64> {
        let (offset, since) = *self.pending.get_or_insert((passed_to, now));
        if now.saturating_sub(since) < delay {
            return None;
        }
        self.pending = Some((passed_to, now));
        // A queue may have been moved back since.
        Some(if delay.is_zero() { passed_to } else { offset.min(passed_to) })
    }
}

/// Returns the retained segments in order. All remote records count as the first one, so that
/// retention continues while the store is down. The uploader deletes single objects.
fn segments(core: &Core, log_start: u64) -> Vec<RetentionSegment> {
    retained_segments(&core.partition_reader(), core.remote_pointer(), log_start)
}

pub(super) fn retained_segments(
    reader: &PartitionReader,
    pointer: Option<RemotePointer>,
    log_start: u64,
) -> Vec<RetentionSegment> {
    let pointer = pointer.filter(|pointer| pointer.end_offset > log_start);
    let remote = pointer.map(|pointer| RetentionSegment {
        end_offset: pointer.end_offset,
        bytes: pointer.bytes,
        time_ms: Some(pointer.newest_time_ms),
    });
    let uploaded_to = pointer.map(|pointer| pointer.end_offset);
    let local = local_segments(reader, log_start, uploaded_to);
    remote.into_iter().chain(local).collect()
}

/// Returns the segments that follow any remote records: those of the compacted part, then those of
/// the log, ending with the active one.
pub(super) fn local_segments(
    reader: &PartitionReader,
    log_start: u64,
    uploaded_to: Option<u64>,
) -> Vec<RetentionSegment> {
    let compacted = reader.compacted.manifest();
    let compacted_to = compacted.as_ref().map_or(0, |manifest| manifest.end.first_index);
    let compacted = compacted.into_iter().flat_map(|manifest| manifest.segments);
    let compacted = compacted.filter(|segment| segment.end_offset > log_start);
    let mut log = reader.log.segments();
    // Skip segments that are already compacted and about to leave the log. The active one may be empty.
    let active = log.pop();
    log.retain(|segment| segment.end_index > compacted_to);
    log.extend(active);
    let compacted = compacted.map(|segment| RetentionSegment {
        end_offset: segment.end_offset,
        bytes: segment.bytes,
        time_ms: reader.compacted.last_append_time_ms(&segment),
    });
    let from_log = |segment: &SegmentInfo| RetentionSegment {
        end_offset: segment.end_offset,
        bytes: segment.bytes,
        time_ms: Some(segment.last_append_time_ms),
    };
    let segments = compacted.chain(log.iter().map(from_log)).collect();
    let Some(uploaded_to) = uploaded_to else { return segments };
    deletion::not_uploaded(segments, log.first().map_or(0, |first| first.base_offset), uploaded_to)
}

/// Returns whether the active segment's first record is older than `segment_ms` or `retention_ms`,
/// has passed its local retention, or no bytes may be retained. Records cannot be deleted while
/// their segment is active.
fn should_roll(
    core: &mut Core,
    settings: &PartitionSettings,
    now: CheckTime,
    future_segments: &mut FutureSegments,
) -> bool {
    let age = settings.segment_ms.into_iter().chain(settings.retention_ms).min();
    let is_evicted = core.remote_pointer().is_some_and(|pointer| {
        let active = core.reader().active_segment();
        active.is_some_and(|active| active.base_offset < pointer.local_start_offset)
    });
    let log = core.log_mut();
    let Some(since_ms) = log.active_since_ms() else { return false };
    let segment = (log.active_first_index(), false);
    is_evicted
        || settings.retention_bytes.is_some_and(|limit| limit <= EMPTY_SEGMENT_BYTES)
        || age.is_some_and(|age| future_segments.has_expired(segment, since_ms, age, now))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;
    use std::sync::Arc;

    use highwater_storage::{Disk, DiskReserve, HardState, LogOptions, SimDisk};
    use highwater_wire::batch::{BatchBuilder, BatchView, Compression};
    use highwater_wire::v1::Acks;

    use super::*;
    use crate::replica::core::{
        Conditions, CoreConfig, NewCore, PersistRequest, Proposal, ProposalBody,
    };

    const DIR: &str = "/data/groups/7";

    pub(crate) fn config(disk: &Arc<dyn Disk>) -> CoreConfig {
        CoreConfig {
            disk: Arc::clone(disk),
            dir: DIR.into(),
            log: LogOptions::default(),
            synced_tree: None,
            reserve: Arc::new(DiskReserve::open(Arc::clone(disk), Path::new("/data"), 0).unwrap()),
            heartbeat_ticks: 2,
            election_ticks: 10,
            sleep_after_ticks: 0,
            seed: 1,
            machine: None,
            logger: slog::Logger::root(slog::Discard, slog::o!()),
        }
    }

    /// A replica without peers that has appended its first entry, which is not durable yet.
    fn new_leader(disk: &Arc<dyn Disk>) -> (Core, HardState, PersistRequest) {
        disk.create_dir_all(Path::new("/data/groups")).unwrap();
        let mut core = Core::create(config(disk), NewCore::single_replica()).unwrap();
        for _ in 0..100 {
            let mut effects = Effects::default();
            core.tick(&BTreeSet::new(), &mut effects);
            let Some(persist) = effects.persist else { continue };
            let hard_state = persist.hard_state.unwrap_or_default();
            if core.reader().last_index() >= core.reader().first_index() {
                return (core, hard_state, persist);
            }
            persist.point.sync().unwrap();
            core.persisted(persist.number, &persist.point, &mut Effects::default());
        }
        panic!("no leader");
    }

    fn check_at(
        core: &mut Core,
        settings: &PartitionSettings,
        wall_ms: Option<i64>,
        monotonic: Duration,
    ) -> Option<u64> {
        let now = CheckTime { wall_ms, monotonic };
        check(core, settings, 0, now, &mut FutureSegments::default(), &mut Effects::default())
    }

    #[test]
    fn acknowledged_records_are_deleted_late_and_once_per_delay() {
        let mut trim = AcknowledgedTrim::default();
        let mut advance =
            |to, now, delay| trim.advance(to, Duration::from_secs(now), Duration::from_secs(delay));
        assert_eq!([advance(10, 0, 90), advance(20, 89, 90)], [None, None]);
        assert_eq!([advance(30, 90, 90), advance(40, 100, 90)], [Some(10), None]);
        assert_eq!(advance(15, 180, 90), Some(15), "the queue was moved back");
        assert_eq!(advance(50, 181, 0), Some(50));
    }

    #[test]
    fn a_new_partition_without_records_is_not_rolled() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let (mut core, _, persist) = new_leader(&disk);
        persist.point.sync().unwrap();
        core.persisted(persist.number, &persist.point, &mut Effects::default());
        let settings = PartitionSettings { segment_ms: Some(1), ..PartitionSettings::default() };
        let start = check_at(&mut core, &settings, Some(1_700_000_000_000), Duration::ZERO);
        assert_eq!((start, core.reader().first_index(), core.reader().last_index()), (None, 6, 6));
    }

    /// A leader that has committed its first entry.
    fn established_leader(disk: &Arc<dyn Disk>) -> Core {
        let (mut core, _, persist) = new_leader(disk);
        persist.point.sync().unwrap();
        core.persisted(persist.number, &persist.point, &mut Effects::default());
        core
    }

    fn publish(core: &mut Core, now_ms: i64) {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(now_ms, None, Some(b"event"), &[]).unwrap();
        let batch = builder.build().unwrap();
        let header = *BatchView::parse(batch.clone()).unwrap().header();
        let body = ProposalBody::Batch {
            batch,
            header,
            acks: Acks::QuorumFsync,
            conditions: Conditions::default(),
        };
        let mut effects = Effects::default();
        core.propose(vec![Proposal { token: 1, body }], now_ms, &mut effects);
        let persist = effects.persist.take().unwrap();
        persist.point.sync().unwrap();
        core.persisted(persist.number, &persist.point, &mut effects);
    }

    const START_MS: i64 = 1_700_000_000_000;
    const DAY_MS: i64 = 24 * 3_600_000;

    fn settings(retention_ms: i64, segment_ms: i64) -> PartitionSettings {
        let (retention_ms, segment_ms) = (Some(retention_ms), Some(segment_ms));
        PartitionSettings { retention_ms, segment_ms, ..PartitionSettings::default() }
    }

    #[test]
    fn old_records_expire_under_continuous_writes() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let mut core = established_leader(&disk);
        let mut start = 0;
        for step in 0..100 {
            let now_ms = START_MS + step * 200;
            publish(&mut core, now_ms);
            let found = check_at(&mut core, &settings(2_000, 1_000), Some(now_ms), Duration::ZERO);
            start = found.unwrap_or(start);
        }
        // About 15 events are at most two seconds old, or share a segment with one that is.
        assert!((80..90).contains(&start), "{start}");
    }

    #[test]
    fn idle_topic_expires_records_regardless_of_segment_ms() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let mut core = established_leader(&disk);
        publish(&mut core, START_MS);
        let settings = settings(60_000, 7 * DAY_MS);
        let mut at =
            |age: i64| check_at(&mut core, &settings, Some(START_MS + age), Duration::ZERO);
        assert_eq!((at(60_000), at(60_001)), (None, Some(1)));
    }

    #[test]
    fn clock_jump_of_a_year_neither_deletes_early_nor_delays_retention() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let mut core = established_leader(&disk);
        let settings = settings(7 * DAY_MS, DAY_MS);
        let mut future_segments = FutureSegments::default();
        let mut at = |core: &mut Core, days: u32, wall_ms: Option<i64>| {
            let now = CheckTime { wall_ms, monotonic: Duration::from_secs(24 * 3_600) * days };
            check(core, &settings, 0, now, &mut future_segments, &mut Effects::default())
        };
        let day = |days: u32| Some(START_MS + i64::from(days) * DAY_MS);
        publish(&mut core, START_MS);
        assert_eq!(at(&mut core, 0, day(0)), None);
        // The wrong clock is not trusted, but records published in the meantime still get its
        // timestamps.
        publish(&mut core, START_MS + 365 * DAY_MS);
        assert_eq!(at(&mut core, 0, None), None);
        publish(&mut core, START_MS);
        for days in 1..=8 {
            assert_eq!(at(&mut core, days, day(days)), None, "day {days}");
        }
        // The segment was sealed on day 2, so it has expired by day 10.
        assert_eq!(at(&mut core, 10, day(10)), Some(3));
    }

    #[test]
    fn log_reopens_if_its_first_segment_was_deleted_before_any_state_was_saved() {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new(1));
        let (mut core, mut hard_state, persist) = new_leader(&disk);
        // Roll between append and commit, so that the checkpoint records nothing as applied.
        let mut effects = Effects::default();
        core.roll(&mut effects).unwrap();
        for checkpoint in &effects.checkpoints {
            core.files().store_checkpoint(checkpoint).unwrap();
        }
        persist.point.sync().unwrap();
        core.persisted(persist.number, &persist.point, &mut Effects::default());
        hard_state.commit = core.committed();
        core.drop_prefix();
        assert_eq!((hard_state.commit, core.reader().first_index()), (6, 7));
        drop(core);
        let core = Core::open(config(&disk), Some(hard_state)).unwrap().unwrap();
        assert_eq!((core.committed(), core.reader().first_index()), (6, 7));
    }
}
