//! Computes the lag of the consumer groups that this node coordinates, for `/metrics`.
//!
//! The values match `broker-cli group lag`. They are computed on demand and cached. Nothing is
//! estimated: the age of the oldest uncommitted record is read from the log.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures::stream::{self, StreamExt};
use highwater_proto::v1;

use super::Service;
use crate::cluster::{GroupId, PartitionView, SharedView};
use crate::groups::GroupOffsets;
use crate::metrics::GroupLag;

/// How long the computed lag is cached.
const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for the coordinators, and then for the log reads. Completed reads are kept for the next
/// refresh.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// Concurrent log reads.
const READ_CONCURRENCY: usize = 16;

/// An offset in a partition. The Raft group identifies the partition even if the topic's name is
/// reused.
type PartitionOffset = (GroupId, i64);

/// The state that is kept between refreshes.
#[derive(Debug, Default)]
pub(super) struct LagCache {
    refreshed_at: Option<Duration>,
    /// Log start offset and high watermark of each partition whose leader responded to the last
    /// refresh.
    bounds: HashMap<GroupId, (i64, i64)>,
    /// The timestamps of the records that groups will consume next.
    timestamps: HashMap<PartitionOffset, i64>,
    by_group_and_topic: BTreeMap<(String, String), TopicLag>,
}

/// A group's lag in one topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct TopicLag {
    records: u64,
    oldest_ms: Option<i64>,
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

/// Returns a group's next offset and its lag, in a partition that holds `start..end`.
pub(super) fn next_and_lag(committed: Option<i64>, start: i64, end: i64) -> (i64, u64) {
    let next = committed.unwrap_or(start).max(start);
    (next, u64::try_from(end - next).unwrap_or(0))
}

impl Position<'_> {
    /// Returns the next offset and the lag, or `None` if the partition's offsets are unknown.
    fn next_and_lag(
        &self,
        bounds: &HashMap<GroupId, (i64, i64)>,
    ) -> Option<(PartitionOffset, u64)> {
        let (start, end) = *bounds.get(&self.placement.group)?;
        let (next, records) = next_and_lag(self.committed, start, end);
        Some(((self.placement.group, next), records))
    }
}

/// The positions in partitions that exist.
fn positions(view: &SharedView, observed: Vec<GroupOffsets>) -> Vec<Position<'_>> {
    let mut positions = Vec::new();
    for (group, partitions) in observed {
        for it in partitions {
            let (topic, partition) = it.topic_partition;
            let placements = view.topics.get(&topic).map(|topic| &topic.partitions);
            let at = usize::try_from(partition).unwrap_or(usize::MAX);
            if let Some(placement) = placements.and_then(|placements| placements.get(at)) {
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
    /// Sums the lag per group and topic. A sum that lacks a partition is omitted, because it would
    /// be too low.
    fn sum_up(&mut self, positions: &[Position<'_>]) {
        self.by_group_and_topic.clear();
        let mut incomplete = Vec::new();
        for position in positions {
            let name = (position.group.clone(), position.topic.clone());
            let Some((at, records)) = position.next_and_lag(&self.bounds) else {
                incomplete.push(name);
                continue;
            };
            let topic_lag = self.by_group_and_topic.entry(name).or_default();
            topic_lag.records += records;
            if let Some(timestamp_ms) = self.timestamps.get(&at).filter(|_| records > 0) {
                let oldest =
                    topic_lag.oldest_ms.map_or(*timestamp_ms, |oldest| oldest.min(*timestamp_ms));
                topic_lag.oldest_ms = Some(oldest);
            }
        }
        for name in incomplete {
            self.by_group_and_topic.remove(&name);
        }
    }

    fn lags(&self, now_ms: i64) -> Vec<GroupLag> {
        let lag = |((group, topic), topic_lag): (&(String, String), &TopicLag)| {
            let age_ms = topic_lag.oldest_ms.map(|oldest| now_ms.saturating_sub(oldest).max(0));
            let is_done = topic_lag.records == 0;
            let seconds = age_ms.or(is_done.then_some(0)).map(|ms| ms as f64 / 1_000.0);
            let (group, topic) = (group.clone(), topic.clone());
            GroupLag { group, topic, records: topic_lag.records, seconds }
        };
        self.by_group_and_topic.iter().map(lag).collect()
    }
}

impl Service {
    /// Returns the lag of the groups that this node coordinates.
    pub(super) async fn group_lags(&self) -> Vec<GroupLag> {
        let mut cache = self.lags.lock().await;
        let now = self.clock.monotonic();
        if cache.refreshed_at.is_none_or(|at| now.saturating_sub(at) >= REFRESH_INTERVAL) {
            self.refresh_lags(&mut cache).await;
            cache.refreshed_at = Some(self.clock.monotonic());
        }
        cache.lags(self.clock.wall_ms())
    }

    async fn refresh_lags(&self, cache: &mut LagCache) {
        let observed = tokio::time::timeout(RESPONSE_TIMEOUT, self.groups.observe()).await;
        let view = self.node.shared_view();
        // On an error or timeout, report no groups.
        let positions = positions(&view, observed.ok().and_then(Result::ok).unwrap_or_default());
        let placements: BTreeMap<GroupId, &PartitionView> =
            positions.iter().map(|it| (it.placement.group, it.placement)).collect();
        cache.bounds =
            self.offset_bounds(&view, &placements.values().copied().collect::<Vec<_>>()).await;
        let next = positions.iter().filter_map(|it| Some((it, it.next_and_lag(&cache.bounds)?)));
        let next: HashMap<PartitionOffset, &Position<'_>> = next
            .filter(|(_, (_, records))| *records > 0)
            .map(|(position, (at, _))| (at, position))
            .collect();
        // Keep the timestamps of positions that have not moved, to avoid reading them again.
        cache.timestamps.retain(|at, _| next.contains_key(at));
        let unread = next.into_iter().filter(|(at, _)| !cache.timestamps.contains_key(at));
        let reads = unread.map(|(at, it)| async move {
            (at, self.record_timestamp_ms(&it.topic, it.partition, at.1).await)
        });
        let mut reads = stream::iter(reads.collect::<Vec<_>>()).buffer_unordered(READ_CONCURRENCY);
        let read_all = async {
            while let Some((at, timestamp_ms)) = reads.next().await {
                cache.timestamps.extend(timestamp_ms.map(|timestamp_ms| (at, timestamp_ms)));
            }
        };
        let _ = tokio::time::timeout(RESPONSE_TIMEOUT, read_all).await;
        drop(reads);
        cache.sum_up(&positions);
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
        let (fetched, _) = self.fetch_at_leader(&request).await.ok()?;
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
    }
}
