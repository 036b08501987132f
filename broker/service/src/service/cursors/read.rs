//! Reads a cursor's partitions at their leaders: many in one request, or one that needs a fetch.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_wire::batch::BatchHeader;
use highwater_wire::epochs::may_span_recovery;
use highwater_wire::internal::{
    CursorPosition, CursorRead, CursorReadOutcome, ReadPartitionsRequest,
};
use highwater_wire::v1;

use super::CursorService;
use super::cursor::LogPosition;
use crate::backoff::Backoff;
use crate::budget::Reservation;
use crate::cluster::{NodeId, SharedView, TopicView};
use crate::error::{BrokerError, Reason};
use crate::service::consume::decode;
use crate::service::consume::many_partitions::{ResponseMemory, SLICE_BYTES_MAX, needs_fetch};
use crate::service::error::{CallError, from_peer};
use crate::service::{Isolation, millis};

/// Maximum record count and memory of one fetch. Its payload limit does not bound empty records
/// and headers.
const FETCH_RECORDS_MAX: u32 = 4_096;
const FETCH_MEMORY_BYTES_MAX: usize = 768 << 10;

/// How long a request waits for a partition to get a leader.
pub(super) const ELECTION_WAIT_MAX: Duration = Duration::from_secs(5);
/// The backoff after a transient error.
pub(super) const LEADER_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// How often a request checks that its leader is still alive.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(200);
/// A node counts as alive for this long after its last message, even with faster elections.
const SILENCE_MAX: Duration = Duration::from_secs(1);

/// Consecutive records of a partition, or a gap.
#[derive(Clone, Debug, Default)]
pub struct PartitionSlice {
    pub partition: u32,
    pub from: i64,
    pub records: Vec<v1::FetchedRecord>,
    /// The position at which to continue. Its epoch is also valid for the position after each
    /// record.
    pub next: LogPosition,
    /// The records between `from` and `next` are gone: deleted by retention or lost to damage if
    /// `next` is higher, truncated by a recovery if it is lower.
    pub is_gap: bool,
    /// Where the gap begins, if it is due to damage, so that records may precede it.
    pub(super) loss_start: Option<i64>,
    /// Whether the leader has counted the records in its metrics.
    pub(super) is_counted: bool,
    /// The reservation of the response in which the records arrived, if it needed one.
    pub memory: Option<Arc<Reservation>>,
}

impl PartitionSlice {
    pub(super) fn gap(partition: u32, from: i64, next: LogPosition) -> Self {
        Self { partition, from, next, is_gap: true, ..Self::default() }
    }

    /// Returns the records from `position` on that fit into `bytes_max`, and at least one.
    pub(super) fn excerpt(&self, position: LogPosition, bytes_max: usize) -> Self {
        assert!(!self.is_gap && (self.from..=self.next.offset).contains(&position.offset));
        let rest = &self.records[self.records.partition_point(|it| it.offset < position.offset)..];
        let (count, _) = decode::fitting(rest, bytes_max);
        let offset = rest.get(count).map_or(self.next.offset, |record| record.offset);
        Self {
            from: position.offset,
            records: rest[..count].to_vec(),
            next: LogPosition { offset, epoch: self.next.epoch.max(position.epoch) },
            memory: self.memory.clone(),
            ..*self
        }
    }
}

/// The result of reading one of several partitions.
#[derive(Debug)]
pub(super) enum ReadOutcome {
    Slice(PartitionSlice),
    /// Only [`CursorService::fetch_slice`] can read at this position.
    NeedsFetch,
    NotLeader,
}

/// The limits of one request to a leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestBounds {
    /// For all partitions together.
    pub(super) bytes_max: usize,
    /// For each partition.
    pub(super) records_max: u32,
    /// How long to wait for something to read. Unless it is zero, idle partitions have no outcome.
    pub(super) wait: Duration,
}

impl CursorService {
    /// Reads partitions that one node leads. Those for which there was no room have no outcome.
    pub(super) async fn read_at_leader(
        &self,
        topic: &TopicView,
        leader: NodeId,
        positions: &[(u32, LogPosition)],
        bounds: RequestBounds,
    ) -> Result<Vec<(u32, ReadOutcome)>, CallError> {
        let to_wire = |&(partition, LogPosition { offset, epoch }): &(u32, LogPosition)| {
            CursorPosition { partition, offset, leader_epoch: epoch, ..Default::default() }
        };
        let request = ReadPartitionsRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            positions: positions.iter().map(to_wire).collect(),
            bytes_max: u32::try_from(bounds.bytes_max).unwrap_or(u32::MAX),
            records_max: bounds.records_max,
            wait_ms_max: millis(bounds.wait),
            node_id: self.node.id(),
        };
        let (reads, memory) = if leader == self.node.id() {
            let (response, memory) = self.consume.read_partitions_here(&request).await?;
            (response.reads, memory)
        } else {
            let address = self.node.internal_address_of(leader)?;
            let call = async { Ok(self.calls.read_partitions(&address, request).await) };
            let response = self.while_alive(leader, call).await?.map_err(from_peer)?;
            self.admit_forwarded(&topic.name, response.reads)
        };
        let memory = (!memory.is_empty()).then(|| Arc::new(memory));
        // A response keeps the order of its request.
        let mut positions = positions.iter();
        let outcomes = reads.into_iter().filter_map(|read| {
            let &(partition, position) = positions.find(|(it, _)| *it == read.partition)?;
            Some((partition, self.outcome(position, read, memory.as_ref())))
        });
        Ok(outcomes.collect())
    }

    fn outcome(
        &self,
        position: LogPosition,
        read: CursorRead,
        memory: Option<&Arc<Reservation>>,
    ) -> ReadOutcome {
        let (partition, from, offset) = (read.partition, position.offset, read.next_offset);
        let epoch = position.epoch.max(Some(read.leader_epoch));
        let next = LogPosition { offset, epoch };
        match read.outcome() {
            CursorReadOutcome::Records if from <= offset => ReadOutcome::Slice(PartitionSlice {
                partition,
                from,
                next,
                memory: memory.filter(|_| !read.records.is_empty()).cloned(),
                records: read.records,
                ..PartitionSlice::default()
            }),
            CursorReadOutcome::Deleted => {
                ReadOutcome::Slice(PartitionSlice::gap(partition, from, next))
            }
            CursorReadOutcome::NotLeader => ReadOutcome::NotLeader,
            CursorReadOutcome::Records | CursorReadOutcome::Unspecified => ReadOutcome::NeedsFetch,
        }
    }

    /// Keeps as many of another node's records as this node's budget can spare.
    fn admit_forwarded(
        &self,
        topic: &str,
        mut reads: Vec<CursorRead>,
    ) -> (Vec<CursorRead>, Reservation) {
        let count = |reads: &[CursorRead]| reads.iter().map(|it| it.records.len()).sum::<usize>();
        let (received, mut memory) = (count(&reads), ResponseMemory::default());
        reads.retain_mut(|read| {
            if memory.admit(&self.read_limits.forwarded, topic, read) {
                return true;
            }
            *read = needs_fetch(read.partition);
            memory.bytes == 0
        });
        if count(&reads) < received {
            reads.iter_mut().flat_map(|read| &mut read.records).for_each(decode::detach);
        }
        (reads, memory.reservation)
    }

    /// Reads the records or the gap at a position, without waiting for new records or for a leader.
    /// It does wait for downloads and for memory.
    pub(super) async fn fetch_slice(
        &self,
        topic: &TopicView,
        partition: u32,
        position: LogPosition,
        records_max: u32,
        bytes_max: usize,
    ) -> Result<PartitionSlice, CallError> {
        let from = position.offset;
        let request = v1::FetchRequest {
            topic: topic.name.clone(),
            topic_id: topic.id.clone(),
            partition,
            position: Some(v1::Position { at: Some(v1::position::At::Offset(from)) }),
            bytes_max: u32::try_from(bytes_max.clamp(1, SLICE_BYTES_MAX)).unwrap_or(u32::MAX),
            records_max: records_max.min(FETCH_RECORDS_MAX),
            ..Default::default()
        };
        let outcome = self.consume.fetch_at_leader(&request, Isolation::Committed).await;
        // Checked after the read, so that a recovery between the two cannot go unnoticed.
        let may_be_truncated = position.epoch.is_some_and(|epoch| match &outcome {
            Ok((fetched, _)) => may_span_recovery(epoch, fetched.leader_epoch),
            Err(error) => error.reason() == Reason::OffsetOutOfRange,
        });
        if may_be_truncated
            && let Some(next) = self.divergence(&topic.name, &topic.id, partition, position).await?
        {
            return Ok(PartitionSlice::gap(partition, from, next));
        }
        let (mut fetched, memory) = match outcome {
            Ok(fetched) => fetched,
            Err(error) => {
                let offset = error.log_start_above(from).ok_or(error)?;
                let next = LogPosition { offset, epoch: None };
                return Ok(PartitionSlice::gap(partition, from, next));
            }
        };
        decode::truncate(&mut fetched, FETCH_MEMORY_BYTES_MAX);
        let v1::FetchResponse { mut records, batches, mut next_offset, leader_epoch, .. } = fetched;
        let epoch = position.epoch.max(Some(leader_epoch));
        if let Some(loss) = batches.first().and_then(|batch| BatchHeader::read(batch).ok()) {
            if loss.base_offset <= from {
                let next = LogPosition { offset: loss.last_offset() + 1, epoch };
                let gap = PartitionSlice::gap(partition, from, next);
                return Ok(PartitionSlice { loss_start: Some(loss.base_offset), ..gap });
            }
            records.retain(|record| record.offset < loss.base_offset);
            next_offset = next_offset.min(loss.base_offset);
        }
        Ok(PartitionSlice {
            partition,
            from,
            records,
            next: LogPosition { offset: next_offset.max(from), epoch },
            is_gap: false,
            loss_start: None,
            is_counted: true,
            memory: (!memory.is_empty()).then(|| Arc::new(memory)),
        })
    }

    /// Updates the metrics for a slice that a reader receives.
    pub(super) fn count_delivered(&self, topic: &TopicView, slice: &PartitionSlice) {
        if !slice.is_counted && !slice.records.is_empty() {
            self.count_records(topic, slice.partition, &slice.records);
        }
    }

    /// Updates the metrics for records that their leader has not counted.
    pub(super) fn count_records(
        &self,
        topic: &TopicView,
        partition: u32,
        records: &[v1::FetchedRecord],
    ) {
        let bytes = records.iter().map(decode::payload_bytes).sum::<usize>() as u64;
        let records = records.len() as u64;
        self.metrics.fetched(records, bytes);
        let placement = topic.partitions.get(partition as usize);
        match placement.and_then(|it| self.node.replica(it.group)) {
            Some(replica) => {
                replica.traffic(|| self.metrics.topic(&topic.name)).fetched(bytes);
                replica.records_sent().fetch_add(records, Ordering::Relaxed);
            }
            None => self.metrics.topic(&topic.name).fetched(bytes),
        }
    }

    /// Awaits a request to `leader`, and abandons it if that node stops sending heartbeats. A
    /// frozen node keeps its connections open, and its partitions soon have other leaders.
    pub(super) async fn while_alive<T>(
        &self,
        leader: NodeId,
        request: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let mut request = std::pin::pin!(request);
        loop {
            if let Ok(outcome) = tokio::time::timeout(LIVENESS_INTERVAL, &mut request).await {
                return outcome;
            }
            if !self.node.was_alive_within(leader, SILENCE_MAX) {
                return Err(no_response(leader).into());
            }
        }
    }

    /// Whether enough of a partition's replicas are alive to elect a leader.
    pub(super) fn has_majority(&self, topic: &TopicView, partition: u32) -> bool {
        topic.partitions.get(partition as usize).is_some_and(|placement| {
            let nodes = placement.replica_nodes();
            let alive = nodes.filter(|node| self.node.was_alive_within(*node, SILENCE_MAX));
            2 * alive.count() > placement.replicas.len()
        })
    }
}

pub(in crate::service) fn leader_of(
    view: &SharedView,
    topic: &TopicView,
    partition: u32,
) -> Option<NodeId> {
    let (leader, _) = view.with_leader(topic.partitions.get(partition as usize)?.group)?;
    Some(leader)
}

pub(super) fn no_response(leader: NodeId) -> BrokerError {
    BrokerError::NotReady { why: format!("node {leader} does not respond") }
}

/// Returns the error for partitions whose leaders are missing or did not respond.
pub(super) fn unavailable(topic: &str, partitions: &[u32], cause: Option<CallError>) -> CallError {
    let which = match partitions {
        [] => "a partition".to_owned(),
        [only] => format!("partition {only}"),
        [first, others @ ..] => format!("partition {first} and {} more", others.len()),
    };
    let cause = cause.map_or_else(|| "there is no leader".to_owned(), |error| error.to_string());
    BrokerError::NotReady { why: format!("cannot read {which} of '{topic}': {cause}") }.into()
}

/// Whether the error means that a partition has no leader, or that its leader does not respond.
pub fn is_leader_unavailable(error: &CallError) -> bool {
    matches!(
        error.reason(),
        Reason::NotLeader | Reason::NotReady | Reason::Timeout | Reason::Quarantined
    )
}

/// Whether the error is transient: an election, a repair, a lack of memory, or a store outage.
pub(super) fn is_transient(error: &CallError) -> bool {
    is_leader_unavailable(error)
        || matches!(error.reason(), Reason::Overloaded | Reason::RemoteUnavailable)
}
