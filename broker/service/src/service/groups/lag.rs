//! Computes the lag of the consumer groups that this node coordinates, for `/metrics` and charts.
//!
//! The values are computed on demand and cached. Nothing is estimated: the age of the oldest
//! uncommitted record is read from the log.
//!
//! Without a committed offset, a group may have started anywhere, so its lag is unknown. But
//! wherever it started, it must process the records that arrive after it was first observed. Those
//! records count as lag, so that a group that is stuck before its first commit still raises an
//! alert.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Range;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use highwater_wire::v1;

use super::GroupService;
use crate::cluster::{GroupId, PartitionView, SharedView};
use crate::groups::IDLE_AFTER;
use crate::groups::ObservedGroup;
use crate::metrics::GroupLag;
use crate::service::Isolation;
use crate::service::partitions::backlog::{PartitionOffset, Unread};

/// How long the computed lag is cached.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for the coordinators, and then for the log reads. Completed reads are kept for the next
/// refresh.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Concurrent log reads.
const READ_CONCURRENCY: usize = 16;

/// The state that is kept between refreshes.
#[derive(Debug, Default)]
pub(in crate::service) struct LagCache {
    refreshed_at: Option<Duration>,
    /// Log start offset and high watermark of each partition whose leader responded to the last
    /// refresh.
    bounds: HashMap<GroupId, (i64, i64)>,
    /// What follows each lagging position, as its leader counted it.
    counts: HashMap<PartitionOffset, Unread>,
    /// The timestamps of the records that groups will consume next.
    timestamps: HashMap<PartitionOffset, i64>,
    /// For each consumer group and partition without a committed offset, the high watermark when
    /// that was first observed.
    first_observed_ends: HashMap<(String, GroupId), i64>,
    by_group_and_topic: BTreeMap<(String, String), TopicLag>,
    /// The groups and topics whose lag could not be measured.
    incomplete: BTreeSet<(String, String)>,
    /// The groups that have been empty for so long that their lag is no news.
    idle: BTreeSet<String>,
}

/// A group's lag in one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TopicLag {
    records: u64,
    held_back: u64,
    oldest_ms: Option<i64>,
    /// Partitions with older records that `records` does not cover.
    partitions_without_offset: u64,
}

/// A group's committed offset in one partition.
#[derive(Debug)]
struct Position<'a> {
    group: String,
    topic: String,
    partition: u32,
    placement: &'a PartitionView,
    committed: Option<i64>,
}

/// A group's lag in one partition.
struct PartitionLag {
    /// The first offset that `records` covers.
    next: PartitionOffset,
    records: u64,
    /// Whether the group may also have older records to process.
    is_lower_bound: bool,
}

/// Returns a group's next offset and its lag in offsets, in a partition that holds `offsets`.
/// Without a committed offset, they are known only if the partition is empty.
pub(in crate::service) fn next_and_lag(
    committed: Option<i64>,
    offsets: &Range<i64>,
) -> Option<(i64, u64)> {
    let next = committed.or(offsets.is_empty().then_some(offsets.start))?.max(offsets.start);
    Some((next, u64::try_from(offsets.end - next).unwrap_or(0)))
}

impl Position<'_> {
    fn key(&self) -> (String, GroupId) {
        (self.group.clone(), self.placement.group)
    }
}

/// The positions in partitions that exist.
fn positions(view: &SharedView, observed: Vec<ObservedGroup>) -> Vec<Position<'_>> {
    let mut positions = Vec::new();
    for (group, described) in observed {
        for it in described.partitions {
            let (topic, partition) = it.topic_partition;
            if let Some(placement) = view.placement(&topic, partition) {
                let committed = it.committed.map(|progress| progress.offset);
                positions.push(Position {
                    group: group.clone(),
                    topic,
                    partition,
                    placement,
                    committed,
                });
            }
        }
    }
    positions
}

impl LagCache {
    /// Records the high watermarks of the positions that are new and have no committed offset, and
    /// forgets those that have one by now.
    fn observe_ends(&mut self, positions: &[Position<'_>]) {
        let ends = positions.iter().filter(|it| it.committed.is_none()).filter_map(|position| {
            let key = position.key();
            let end = self.bounds.get(&position.placement.group).map(|(_, end)| end);
            // A recovery may have truncated the log since.
            let first = self.first_observed_ends.get(&key).into_iter().chain(end).min()?;
            Some((key, *first))
        });
        self.first_observed_ends = ends.collect();
    }

    /// Returns `None` if the partition's leader did not respond.
    fn partition_lag(&self, position: &Position<'_>) -> Option<PartitionLag> {
        let raft_group = position.placement.group;
        let (start, end) = *self.bounds.get(&raft_group)?;
        let first_observed = || self.first_observed_ends.get(&position.key()).copied();
        let from = position.committed.or_else(first_observed);
        let (next, offsets) = next_and_lag(from, &(start..end))?;
        let records = self.counts.get(&(raft_group, next)).map_or(offsets, |it| it.records);
        let is_lower_bound = position.committed.is_none() && next > start;
        Some(PartitionLag { next: (raft_group, next), records, is_lower_bound })
    }

    /// Sums the lag per group and topic. A sum is omitted if the leader of one of its partitions
    /// did not respond, because it would be too low.
    fn sum_up(&mut self, positions: &[Position<'_>]) {
        self.by_group_and_topic.clear();
        self.incomplete.clear();
        for position in positions {
            let name = (position.group.clone(), position.topic.clone());
            let Some(PartitionLag { next, records, is_lower_bound }) = self.partition_lag(position)
            else {
                self.incomplete.insert(name);
                continue;
            };
            let topic_lag = self.by_group_and_topic.entry(name).or_default();
            topic_lag.records += records;
            topic_lag.partitions_without_offset += u64::from(is_lower_bound);
            let unread = self.counts.get(&next).copied().unwrap_or_default();
            topic_lag.held_back += unread.held_back;
            let next_ms = match records {
                0 => unread.held_since_ms,
                _ => self.timestamps.get(&next).copied(),
            };
            topic_lag.oldest_ms = topic_lag.oldest_ms.into_iter().chain(next_ms).min();
        }
        self.by_group_and_topic.retain(|name, _| !self.incomplete.contains(name));
    }

    /// Returns each group and topic with its lag, if that is known, and what is held back.
    pub(in crate::service) fn counts(
        &self,
    ) -> impl Iterator<Item = (&(String, String), Option<u64>, u64)> {
        let measured = self.by_group_and_topic.iter().map(|(name, it)| {
            let is_known = it.records > 0 || it.partitions_without_offset == 0;
            (name, is_known.then_some(it.records), it.held_back)
        });
        measured.chain(self.incomplete.iter().map(|name| (name, None, 0)))
    }

    fn partitions_without_offset(&self) -> impl Iterator<Item = ((String, String), u64)> {
        let all = self.by_group_and_topic.iter();
        let unknown = all.filter(|(_, lag)| lag.partitions_without_offset > 0);
        unknown.map(|(name, lag)| (name.clone(), lag.partitions_without_offset))
    }

    /// Returns the lags. Omits a lag of 0 that is only a lower bound, because the group would
    /// appear to be caught up.
    fn lags(&self, now_ms: i64) -> Vec<GroupLag> {
        let lag = |((group, topic), topic_lag): (&(String, String), &TopicLag)| {
            let age_ms = topic_lag.oldest_ms.map(|oldest| now_ms.saturating_sub(oldest).max(0));
            let is_done = topic_lag.records == 0;
            let seconds = age_ms.or(is_done.then_some(0)).map(|ms| ms as f64 / 1_000.0);
            let (group, topic) = (group.clone(), topic.clone());
            GroupLag { group, topic, records: topic_lag.records, seconds }
        };
        let all = self.by_group_and_topic.iter();
        all.filter(|(_, it)| it.records > 0 || it.partitions_without_offset == 0).map(lag).collect()
    }
}

impl GroupService {
    /// Returns the lag of the groups that this node coordinates.
    pub(in crate::service) async fn group_lags(&self) -> Vec<GroupLag> {
        let mut cache = self.lags.lock().await;
        let now = self.clock.monotonic();
        if cache.refreshed_at.is_none_or(|at| now.saturating_sub(at) >= REFRESH_INTERVAL) {
            self.refresh_lags(&mut cache).await;
            self.metrics.set_partitions_without_offset(cache.partitions_without_offset());
            let held = cache.counts().filter(|(.., held_back)| *held_back > 0);
            self.metrics.set_held_back_records(held.map(|(name, _, it)| (name.clone(), it)));
            cache.refreshed_at = Some(self.clock.monotonic());
        }
        let mut lags = cache.lags(self.clock.wall_ms());
        // The alert is on the lag in time.
        lags.iter_mut()
            .filter(|lag| cache.idle.contains(&lag.group))
            .for_each(|lag| lag.seconds = None);
        lags
    }

    /// Refreshes the counts in `cache`, without the reads that the lag in time needs.
    pub(in crate::service) async fn count_lags(&self, cache: &mut LagCache) {
        // Like the figure beside a chart, count nothing in a partition without a committed offset.
        cache.first_observed_ends.clear();
        self.measure_positions(&self.node.shared_view(), cache).await;
    }

    /// Returns the positions that it has measured, or `None` if the coordinators do not respond.
    async fn measure_positions<'a>(
        &self,
        view: &'a SharedView,
        cache: &mut LagCache,
    ) -> Option<Vec<Position<'a>>> {
        let observed = tokio::time::timeout(RESPONSE_TIMEOUT, self.groups.observe(|_| true)).await;
        let Ok(Ok(observed)) = observed else {
            cache.incomplete.extend(std::mem::take(&mut cache.by_group_and_topic).into_keys());
            return None;
        };
        let idle = observed.iter().filter(|(_, group)| group.idle_for >= IDLE_AFTER);
        cache.idle = idle.map(|(name, _)| name.clone()).collect();
        let positions = positions(view, observed);
        let placements: BTreeMap<GroupId, &PartitionView> =
            positions.iter().map(|it| (it.placement.group, it.placement)).collect();
        cache.bounds = self
            .partitions
            .offset_bounds(view, &placements.values().copied().collect::<Vec<_>>())
            .await;
        cache.observe_ends(&positions);
        cache.counts.clear();
        let lags = positions.iter().filter_map(|it| cache.partition_lag(it));
        let lagging = lags.filter(|lag| lag.records > 0);
        let ranges = lagging.filter_map(|lag| Some((lag.next, cache.bounds.get(&lag.next.0)?.1)));
        let ranges = ranges.collect();
        cache.counts = self.partitions.count_records(ranges).await;
        cache.sum_up(&positions);
        Some(positions)
    }

    async fn refresh_lags(&self, cache: &mut LagCache) {
        let view = self.node.shared_view();
        let Some(positions) = self.measure_positions(&view, cache).await else { return };
        let next = positions.iter().filter_map(|it| Some((it, cache.partition_lag(it)?)));
        let next: HashMap<PartitionOffset, &Position<'_>> = next
            .filter(|(_, lag)| lag.records > 0)
            .map(|(position, lag)| (lag.next, position))
            .collect();
        // Keep the timestamps of positions that have not moved, to avoid reading them again.
        cache.timestamps.retain(|at, _| next.contains_key(at));
        let unread = next.into_iter().filter(|(at, _)| !cache.timestamps.contains_key(at));
        let unread = unread.map(|(at, it)| (at, (&*it.topic, it.partition))).collect();
        cache.timestamps.extend(self.read_timestamps(unread, RESPONSE_TIMEOUT).await);
        cache.sum_up(&positions);
    }

    /// Reads the timestamps of records, each given with its topic and partition number. Returns
    /// those that were read within `timeout`.
    pub(in crate::service) async fn read_timestamps(
        &self,
        records: HashMap<PartitionOffset, (&str, u32)>,
        timeout: Duration,
    ) -> Vec<(PartitionOffset, i64)> {
        let mut reads = Vec::new();
        for (at, (topic, partition)) in records {
            reads.push(async move { (at, self.record_timestamp_ms(topic, partition, at.1).await) });
        }
        let mut reads = stream::iter(reads).buffer_unordered(READ_CONCURRENCY);
        let mut timestamps = Vec::new();
        let read_all = async {
            while let Some((at, timestamp_ms)) = reads.next().await {
                timestamps.extend(timestamp_ms.map(|timestamp_ms| (at, timestamp_ms)));
            }
        };
        let _ = tokio::time::timeout(timeout, read_all).await;
        timestamps
    }

    /// Returns the timestamp of the first record at or after `offset`.
    pub(super) async fn record_timestamp_ms(
        &self,
        topic: &str,
        partition: u32,
        offset: i64,
    ) -> Option<i64> {
        let request = v1::FetchRequest {
            topic: topic.to_owned(),
            partition,
            position: Some(v1::Position { at: Some(v1::position::At::Offset(offset)) }),
            format: v1::FetchFormat::Records.into(),
            records_max: 1,
            bytes_max: 1,
            ..Default::default()
        };
        // Retention may have deleted the record, which only leaves its age unknown.
        let (fetched, _) =
            self.consume.fetch_at_leader(&request, Isolation::Committed).await.ok()?;
        fetched.records.first().map(|record| record.timestamp_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_lag_is_the_maximum_and_an_unknown_partition_omits_the_series() {
        let placements: Vec<PartitionView> =
            (1..=4).map(|group| PartitionView { group, ..Default::default() }).collect();
        let position = |at: usize, committed| Position {
            group: "billing".into(),
            topic: "orders".into(),
            partition: 0,
            placement: &placements[at],
            committed,
        };
        // Retention has passed the second position, and the third has no committed offset.
        let positions = [position(0, Some(7)), position(1, Some(1)), position(2, None)];
        let mut cache = LagCache {
            bounds: [(1, (0, 9)), (2, (5, 6)), (3, (2, 2))].into(),
            timestamps: [((1, 7), 4_000), ((2, 5), 3_000)].into(),
            ..LagCache::default()
        };
        cache.observe_ends(&positions);
        cache.sum_up(&positions);
        let lag = |records, seconds| GroupLag {
            group: "billing".into(),
            topic: "orders".into(),
            records,
            seconds,
        };
        assert_eq!(cache.lags(5_000), [lag(3, Some(2.0))]);
        cache.timestamps.clear();
        cache.sum_up(&positions);
        assert_eq!(cache.lags(5_000), [lag(3, None)], "an unread age is not estimated");
        cache.sum_up(&[position(2, None)]);
        assert_eq!(cache.lags(5_000), [lag(0, Some(0.0))]);
        cache.sum_up(&[position(3, Some(1)), position(2, None)]);
        assert_eq!(cache.lags(5_000), [], "the leader of the fourth partition did not respond");
        assert_eq!(cache.counts().next().unwrap().1, None);
        cache
            .counts
            .insert((1, 7), Unread { records: 0, held_back: 2, held_since_ms: Some(1_000) });
        cache.sum_up(&[position(0, Some(7))]);
        assert_eq!(cache.lags(5_000), [lag(0, Some(4.0))], "it waits at an open transaction");
        assert_eq!(cache.counts().next().unwrap().2, 2);
    }

    #[test]
    fn without_a_committed_offset_only_later_records_count_as_lag() {
        let placement = PartitionView { group: 1, ..Default::default() };
        let mut cache = LagCache::default();
        let mut refresh = |committed, bounds: Option<(i64, i64)>| {
            let (group, topic) = ("billing".into(), "orders".into());
            let positions =
                [Position { group, topic, partition: 0, placement: &placement, committed }];
            cache.bounds = bounds.map(|bounds| (1, bounds)).into_iter().collect();
            cache.observe_ends(&positions);
            cache.sum_up(&positions);
            let unknown: u64 = cache.partitions_without_offset().map(|(_, count)| count).sum();
            (cache.lags(0).first().map(|lag| lag.records), unknown)
        };
        assert_eq!(refresh(None, Some((0, 1_000))), (None, 1));
        assert_eq!(refresh(None, Some((0, 1_003))), (Some(3), 1));
        assert_eq!(refresh(None, None), (None, 0), "the leader did not respond");
        assert_eq!(refresh(None, Some((0, 1_005))), (Some(5), 1));
        assert_eq!(refresh(None, Some((1_001, 1_005))), (Some(4), 0), "the older ones are deleted");
        assert_eq!(refresh(Some(1_005), Some((1_001, 1_005))), (Some(0), 0));
    }
}
