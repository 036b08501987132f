//! Reads from a partition's log what a switch must know: what retention would delete, and when the
//! source was last written.

use std::time::Duration;

use highwater_storage::StoredEntry;
use highwater_wire::internal::MirrorInspection;
use highwater_wire::v1::{self, position::At};
use tokio::time::timeout;

use super::MirrorService;
use crate::cluster::TopicView;
use crate::cluster::topic_config::TopicConfig;
use crate::mirrors::target::{WRITE_PAUSE_MS_MAX, WRITE_SAMPLES_MAX, WRITE_SPACING_MS};
use crate::replica::{PartitionHandle, Source};
use crate::service::run_blocking;

/// How long an inspection waits for the object store.
const STORE_WAIT_MAX: Duration = Duration::from_secs(1);
/// The most gaps to pass on the way back to a batch with records.
const GAPS_MAX: usize = 16;

impl MirrorService {
    /// Inspects the copied records, which end at the offset `end`.
    pub(super) async fn inspect(
        &self,
        topic: &TopicView,
        handle: &PartitionHandle,
        end: u64,
    ) -> MirrorInspection {
        let start = handle.log_start_offset();
        let before = |offset: u64| offset.min(end).saturating_sub(start);
        let mut inspection = MirrorInspection {
            remote_offsets: before(handle.local_start_offset()),
            ..MirrorInspection::default()
        };
        let retained = match start < end {
            true => self.first_retained(topic, handle).await,
            false => Some((start, start)),
        };
        inspection.expired_offsets = retained.map(|(by_age, _)| before(by_age));
        inspection.excess_offsets = retained.map(|(_, by_size)| before(by_size));
        let sample = sample_writes(handle, end, self.clock.wall_ms(), &mut inspection);
        _ = timeout(STORE_WAIT_MAX, sample).await;
        inspection
    }

    /// Returns the first offsets that the topic's limits keep, by age and by size.
    async fn first_retained(
        &self,
        topic: &TopicView,
        handle: &PartitionHandle,
    ) -> Option<(u64, u64)> {
        let (config, now_ms) = (TopicConfig::read(&topic.config), self.clock.wall_ms());
        let cutoff_ms = config.retention_ms.map(|age_ms| now_ms.saturating_sub_unsigned(age_ms));
        let manifest = timeout(STORE_WAIT_MAX, handle.manifest()).await.ok()?.ok()?;
        let handle = handle.clone();
        let find = move || {
            let objects = manifest.as_ref().map(|it| it.objects.as_slice()).unwrap_or_default();
            let by_age = handle.first_retained_offset(now_ms, cutoff_ms, None, objects)?;
            let by_size =
                handle.first_retained_offset(now_ms, None, config.retention_bytes, objects)?;
            Ok((by_age, by_size))
        };
        run_blocking(&self.tasks, "previewing retention", find).await.ok()
    }
}

/// Records the times of the last separate writes before the offset `end`, as far as they are recent.
async fn sample_writes(
    handle: &PartitionHandle,
    mut end: u64,
    now_ms: i64,
    inspection: &mut MirrorInspection,
) {
    let is_recent = |time_ms: i64| now_ms.saturating_sub(time_ms) <= 4 * WRITE_PAUSE_MS_MAX;
    for _ in 0..WRITE_SAMPLES_MAX {
        let Some(StoredEntry { meta, base_offset, .. }) = batch_before(handle, end) else { return };
        if !is_recent(meta.max_timestamp_ms.max(meta.append_time_ms)) {
            return;
        }
        inspection.timestamps_ms.push(meta.max_timestamp_ms);
        inspection.append_times_ms.push(meta.append_time_ms);
        end = base_offset;
        // One write may consist of many batches.
        if is_recent(meta.max_timestamp_ms) {
            let at = Some(At::TimestampMs(meta.max_timestamp_ms - WRITE_SPACING_MS));
            end = end.min(handle.resolve(&v1::Position { at }).await.unwrap_or(end));
        }
    }
}

/// Returns the last local batch with records before the offset `end`.
fn batch_before(handle: &PartitionHandle, mut end: u64) -> Option<StoredEntry> {
    let start = handle.log_start_offset().max(handle.local_start_offset());
    for _ in 0..GAPS_MAX {
        let last = end.checked_sub(1).filter(|last| *last >= start)?;
        let entries = handle.read(last, 1, Source::Leader).ok()?.entries;
        match entries.into_iter().next().filter(|entry| entry.base_offset < end) {
            Some(entry) if entry.meta.max_timestamp_ms >= 0 => return Some(entry),
            Some(gap) => end = gap.base_offset,
            None => end = last,
        }
    }
    None
}
