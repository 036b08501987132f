//! Measures what a consumer can read in ranges of offsets, at the partitions' leaders (ADR 46).

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::{GroupRange, MeasureBacklogsRequest};
use highwater_wire::v1;

use super::PartitionService;
use super::record_counter::{DeferredBatch, END_READS_MAX, RecordCounter, count_with_deferred};
use crate::cluster::{GroupId, NodeId, fan_out};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Visibility};
use crate::service::isolation::Isolation;
use crate::service::wire_offset;

/// Maximum reads to count the records of one range.
const COUNT_READS_MAX: u32 = 8;
/// After this time, a leader only finds the last record of each remaining range of a request.
const COUNT_TIME_MAX: Duration = Duration::from_millis(300);
/// Maximum reads to find that record.
const LATE_END_READS_MAX: u32 = 4;
/// Timeout for a leader's response, and for the names of transactions.
pub(in crate::service) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Offsets of a partition, which its Raft group identifies.
pub(in crate::service) type OffsetRange = (GroupId, Range<i64>);

/// An offset in a partition. The Raft group identifies the partition even if the topic's name is
/// reused.
pub(in crate::service) type PartitionOffset = (GroupId, i64);

/// What a reader has left in a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::service) struct Unread {
    /// The records that it can read now.
    pub(in crate::service) records: u64,
    /// The offsets from the open transaction at which it will stop to the high watermark.
    pub(in crate::service) held_back: u64,
    /// When that transaction began.
    pub(in crate::service) held_since_ms: Option<i64>,
}

impl Unread {
    fn new(range: &Range<i64>, backlog: v1::PartitionBacklog) -> Self {
        // A reader that is already past the transaction reads uncommitted records.
        let held_by = backlog.held_by.filter(|it| range.contains(&it.stable_offset));
        Self {
            records: backlog.records,
            held_back: held_by.as_ref().map_or(0, |it| range.end.abs_diff(it.stable_offset)),
            held_since_ms: held_by.map(|it| it.started_at_ms),
        }
    }
}

impl PartitionService {
    /// Counts the committed records of ranges, by their start. Omits a range if its leader does not
    /// respond.
    pub(in crate::service) async fn count_records(
        &self,
        ranges: BTreeMap<PartitionOffset, i64>,
    ) -> HashMap<PartitionOffset, Unread> {
        let ranges: Vec<OffsetRange> =
            ranges.into_iter().map(|((group, start), end)| (group, start..end)).collect();
        let measured = self.measure(&ranges, Isolation::Committed).await;
        let counts = ranges.into_iter().zip(measured);
        counts
            .filter_map(|((group, range), it)| {
                Some(((group, range.start), Unread::new(&range, it?)))
            })
            .collect()
    }

    /// Returns the backlog in each range, or `None` if its leader does not respond. Idle Raft groups
    /// stay asleep.
    pub(in crate::service) async fn measure(
        &self,
        ranges: &[OffsetRange],
        isolation: Isolation,
    ) -> Vec<Option<v1::PartitionBacklog>> {
        let leader_of = |group| match self.node.replica(group) {
            Some(replica) if replica.is_leader() => Some(self.node.id()),
            _ => self.node.leader_of(group).filter(|node| self.node.is_alive(*node)),
        };
        let routed = ranges.iter().enumerate();
        let routed = routed.filter_map(|(index, (group, _))| Some((leader_of(*group)?, index)));
        let responses = fan_out(routed, |leader, indexes| async move {
            let to_wire = |index: &usize| {
                let (group_id, Range { start, end }) = ranges[*index];
                GroupRange { group_id, start, end }
            };
            let request = MeasureBacklogsRequest {
                ranges: indexes.iter().map(to_wire).collect(),
                is_uncommitted: isolation == Isolation::Uncommitted,
            };
            let measured = tokio::time::timeout(RESPONSE_TIMEOUT, self.measure_at(leader, request));
            Some((indexes, measured.await.ok()??))
        });
        let mut backlogs = vec![None; ranges.len()];
        for (indexes, measured) in responses.await {
            for (index, backlog) in indexes.into_iter().zip(measured) {
                backlogs[index] = backlog.is_known.then_some(backlog);
            }
        }
        backlogs
    }

    async fn measure_at(
        &self,
        leader: NodeId,
        request: MeasureBacklogsRequest,
    ) -> Option<Vec<v1::PartitionBacklog>> {
        if leader == self.node.id() {
            return self.measure_here(request).await.ok();
        }
        let address = self.node.internal_address_of(leader).ok()?;
        Some(self.calls.measure_backlogs(&address, request).await.ok()?.backlogs)
    }

    /// Measures ranges of the partitions that this node leads. The others are unknown.
    pub async fn measure_here(
        &self,
        request: MeasureBacklogsRequest,
    ) -> Result<Vec<v1::PartitionBacklog>, BrokerError> {
        let visibility =
            if request.is_uncommitted { Visibility::Uncommitted } else { Visibility::Committed };
        let route = |GroupRange { group_id, start, end }| {
            let handle = self.node.replica(group_id).filter(PartitionHandle::is_leader)?;
            Some((handle, u64::try_from(start).ok()?..u64::try_from(end).ok()?))
        };
        let needs_disk = request.ranges.iter().any(|range| range.start < range.end);
        let ranges: Arc<[_]> = request.ranges.into_iter().map(route).collect();
        let clock = Arc::clone(&self.clock);
        let measure_all = move || {
            let count_until = clock.monotonic() + COUNT_TIME_MAX;
            let mut deferred = Vec::new();
            let measure_one = |led: &Option<(PartitionHandle, Range<u64>)>| {
                let ((handle, range), has_time) = (led.as_ref()?, clock.monotonic() < count_until);
                measure_range(handle, range, visibility, has_time, &mut deferred).ok()
            };
            let backlogs: Vec<_> =
                ranges.iter().map(measure_one).map(Option::unwrap_or_default).collect();
            Ok::<_, BrokerError>((backlogs, deferred))
        };
        if !needs_disk {
            return Ok(measure_all()?.0);
        }
        count_with_deferred(&self.tasks, &*self.clock, measure_all).await
    }
}

fn measure_range(
    handle: &PartitionHandle,
    range: &Range<u64>,
    visibility: Visibility,
    has_time: bool,
    deferred: &mut Vec<DeferredBatch>,
) -> Result<v1::PartitionBacklog, BrokerError> {
    // Read first: if the transaction ends meanwhile, the records that it held back are counted.
    let held_by = blocking_transaction(handle);
    let start = range.start.max(handle.log_start_offset());
    let end = range.end.min(handle.readable_end_offset(visibility));
    let (end_reads, count_reads) =
        if has_time { (END_READS_MAX, COUNT_READS_MAX) } else { (LATE_END_READS_MAX, 0) };
    let deferred = has_time.then_some(deferred);
    let mut counter = RecordCounter { handle, visibility, reads_left: end_reads, deferred };
    let records_end = counter.records_end(start..end)?;
    counter.reads_left = count_reads;
    Ok(v1::PartitionBacklog {
        is_known: true,
        records: counter.count(start..records_end)?,
        end_offset: wire_offset(if records_end > start { records_end } else { range.start }),
        held_by,
        is_uncompacted: handle.superseding_end_offset() <= range.start,
        leader_epoch: handle.leader_epoch(),
    })
}

fn blocking_transaction(handle: &PartitionHandle) -> Option<v1::BlockingTransaction> {
    let oldest = handle.open_transactions().into_iter().next()?;
    Some(v1::BlockingTransaction {
        name: String::new(),
        producer_id: oldest.producer.id,
        stable_offset: wire_offset(oldest.first_offset.max(handle.log_start_offset())),
        started_at_ms: oldest.started_at_ms,
    })
}
