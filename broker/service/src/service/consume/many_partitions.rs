//! The leader's side of cursors: resolves or reads many partitions of a topic in one request.
//!
//! A read covers only the common cases. A partition that needs a download, memory or a check of its
//! position, or that has lost events there, is left to a fetch of its own, so that it delays no
//! other partition.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::stream::{self, StreamExt};
use highwater_wire::epochs::may_span_recovery;
use highwater_wire::internal::{
    CursorPosition, CursorRead, CursorReadOutcome, ReadPartitionsRequest, ReadPartitionsResponse,
    ResolvePartitionsRequest, ResolvePartitionsResponse,
};
use highwater_wire::v1;

use super::ConsumeService;
use super::decode::{AcquiredResources, Attempt, fitting, memory_bytes};
use super::fetch::{Read, ReadBounds, start};
use crate::budget::{MemoryBudget, ReadLimits, Reservation};
use crate::cluster::{NodeId, TopicView};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, ReadySet, Source, Visibility, Watch};
use crate::service::{FaultPoint, wire_offset};

/// The most memory of one partition's records in a response, unless a single record is larger.
pub(in crate::service) const SLICE_BYTES_MAX: usize = 256 << 10;
/// Partitions that are resolved concurrently. Finding an end takes a round trip to a quorum.
const RESOLVE_CONCURRENCY: usize = 64;
/// After this time, a leader responds with the positions that it has resolved so far.
const RESOLVE_TIME_MAX: Duration = Duration::from_secs(3);
/// The longest wait of a read that names a partition without a local replica to watch.
const UNWATCHED_WAIT_MAX: Duration = Duration::from_millis(500);

/// What a leader has at a position.
enum Readiness {
    Readable(PartitionHandle),
    AtEnd { leader_epoch: u64 },
    Deleted { log_start_offset: u64, leader_epoch: u64 },
    NeedsFetch,
    NotLeader,
}

impl Readiness {
    fn of(handle: PartitionHandle, position: &CursorPosition) -> Self {
        let view = handle.replica_view();
        let Ok(offset) = u64::try_from(position.offset) else { return Self::NeedsFetch };
        if !view.is_leader {
            Self::NotLeader
        } else if may_be_truncated(position, view.term) || offset > view.log_end_offset {
            Self::NeedsFetch
        } else if offset < view.log_start_offset {
            Self::Deleted { log_start_offset: view.log_start_offset, leader_epoch: view.term }
        } else if offset < view.stable_offset {
            Self::Readable(handle)
        } else if view.is_established_leader {
            Self::AtEnd { leader_epoch: view.term }
        } else {
            // Until its first commit, a leader does not know where the partition ends.
            Self::NotLeader
        }
    }

    fn ends_wait(&self) -> bool {
        !matches!(self, Self::AtEnd { .. } | Self::NotLeader)
    }
}

fn may_be_truncated(position: &CursorPosition, leader_epoch: u64) -> bool {
    position.leader_epoch.is_some_and(|epoch| may_span_recovery(epoch, leader_epoch))
}

impl ConsumeService {
    /// Resolves a position in partitions that this node leads. Fails only if it resolves none.
    pub async fn resolve_partitions_here(
        &self,
        request: &ResolvePartitionsRequest,
    ) -> Result<ResolvePartitionsResponse, BrokerError> {
        let topic = &self.node.topic(&request.topic, &request.topic_id)?;
        let position = &request.position.unwrap_or(start());
        let visibility =
            if request.is_uncommitted { Visibility::Uncommitted } else { Visibility::Committed };
        let resolve = |partition: u32| async move {
            let handle = self.node.route_partition(topic, &request.topic_id, partition)?;
            let offset = wire_offset(handle.resolve_visible(position, visibility).await?);
            let leader_epoch = Some(handle.leader_epoch());
            let removed_tombstones_end = wire_offset(handle.removed_tombstones_end());
            Ok::<_, BrokerError>(CursorPosition {
                partition,
                offset,
                leader_epoch,
                removed_tombstones_end,
            })
        };
        let mut lookups = stream::iter(request.partitions.clone())
            .map(resolve)
            .buffer_unordered(RESOLVE_CONCURRENCY)
            .boxed();
        let mut time_is_up = std::pin::pin!(tokio::time::sleep(RESOLVE_TIME_MAX));
        let (mut positions, mut cause) = (Vec::new(), BrokerError::NotLeader { leader: None });
        loop {
            let lookup = tokio::select! {
                lookup = lookups.next() => lookup,
                () = &mut time_is_up, if !positions.is_empty() => None,
            };
            match lookup {
                Some(Ok(position)) => positions.push(position),
                Some(Err(BrokerError::NotLeader { .. })) => {}
                Some(Err(error)) => cause = error,
                None if positions.is_empty() => return Err(cause),
                None => return Ok(ResolvePartitionsResponse { positions }),
            }
        }
    }

    /// Reads partitions that this node leads. Hold the reservation until the records are sent.
    pub async fn read_partitions_here(
        &self,
        request: &ReadPartitionsRequest,
    ) -> Result<(ReadPartitionsResponse, Reservation), BrokerError> {
        self.faults.check(FaultPoint::Read, &request.topic)?;
        let topic = self.node.topic(&request.topic, &request.topic_id)?;
        let found: Vec<(CursorPosition, Readiness)> = if request.wait_ms_max == 0 {
            let examine = |position: &CursorPosition| {
                let leader =
                    self.node.route_partition(&topic, &request.topic_id, position.partition);
                (*position, leader.map_or(Readiness::NotLeader, |it| Readiness::of(it, position)))
            };
            request.positions.iter().map(examine).collect()
        } else {
            self.wait_for_any(request).await
        };
        let reads_log = found.iter().any(|(_, it)| matches!(it, Readiness::Readable(_)));
        let reader = ResponseReader {
            limits: Arc::clone(&self.read_limits),
            topic,
            requester: request.node_id,
            records_max: request.records_max.into(),
            bytes_max: request.bytes_max as usize,
            is_full: false,
            memory: ResponseMemory::default(),
        };
        if !reads_log {
            return Ok(reader.read_all(found));
        }
        self.read_limits.threads.run(&self.tasks, &request.topic, || reader.read_all(found)).await
    }

    /// Waits until some positions have something to report, and returns those in request order.
    async fn wait_for_any(
        &self,
        request: &ReadPartitionsRequest,
    ) -> Vec<(CursorPosition, Readiness)> {
        let ReadPartitionsRequest { topic, topic_id, positions, .. } = request;
        let started_at = self.clock.monotonic();
        let mut wait = Duration::from_millis(request.wait_ms_max.into());
        let changed = Arc::new(ReadySet::default());
        let mut watches: Vec<Watch> = positions.iter().map(|_| Watch::default()).collect();
        let mut due: Vec<usize> = (0..positions.len()).collect();
        loop {
            let mut found = Vec::new();
            for index in due {
                let position = positions[index];
                // A follower is watched too, because it may be about to become the leader.
                let Ok((_, handle)) =
                    self.node.route_to_replica(topic, topic_id, position.partition)
                else {
                    wait = wait.min(UNWATCHED_WAIT_MAX);
                    continue;
                };
                handle.arm_watch(&mut watches[index], &changed, index);
                let readiness = Readiness::of(handle, &position);
                if readiness.ends_wait() {
                    found.push((position, readiness));
                }
            }
            let left = (started_at + wait).saturating_sub(self.clock.monotonic());
            if !found.is_empty() || tokio::time::timeout(left, changed.wait()).await.is_err() {
                return found;
            }
            due = changed.take();
            due.sort_unstable();
            due.dedup();
        }
    }
}

/// Fills one response.
struct ResponseReader {
    limits: Arc<ReadLimits>,
    topic: Arc<TopicView>,
    requester: NodeId,
    records_max: u64,
    bytes_max: usize,
    is_full: bool,
    memory: ResponseMemory,
}

impl ResponseReader {
    /// May wait for the disk, but not for any of the node's limits.
    fn read_all(
        mut self,
        found: Vec<(CursorPosition, Readiness)>,
    ) -> (ReadPartitionsResponse, Reservation) {
        let mut reads = Vec::with_capacity(found.len());
        for (position, readiness) in found {
            let partition = position.partition;
            reads.extend(match readiness {
                Readiness::Readable(_) if self.is_full => None,
                Readiness::Readable(handle) => self.read(&position, handle),
                Readiness::AtEnd { leader_epoch } => Some(CursorRead {
                    next_offset: position.offset,
                    leader_epoch,
                    ..without_records(partition, CursorReadOutcome::Records)
                }),
                Readiness::Deleted { log_start_offset, leader_epoch } => Some(CursorRead {
                    next_offset: wire_offset(log_start_offset),
                    leader_epoch,
                    ..without_records(partition, CursorReadOutcome::Deleted)
                }),
                Readiness::NeedsFetch => Some(needs_fetch(partition)),
                Readiness::NotLeader => {
                    Some(without_records(partition, CursorReadOutcome::NotLeader))
                }
            });
        }
        (ReadPartitionsResponse { reads }, self.memory.reservation)
    }

    /// Returns `None` if the partition's first record does not fit.
    fn read(&mut self, position: &CursorPosition, handle: PartitionHandle) -> Option<CursorRead> {
        let (partition, is_first) = (position.partition, self.memory.bytes == 0);
        let room = self.bytes_max.saturating_sub(self.memory.bytes).min(SLICE_BYTES_MAX);
        let records_max = self.records_max.min((room / size_of::<v1::FetchedRecord>()) as u64);
        let read = Read {
            limits: Arc::clone(&self.limits),
            topic: Arc::clone(&self.topic),
            handle,
            source: Source::Leader,
            from: position.offset.cast_unsigned(),
            format: v1::FetchFormat::Records,
            visibility: Visibility::Committed,
            filter: None,
            bounds: ReadBounds { bytes_max: room.max(1) as u64, records_max: records_max.max(1) },
        };
        let attempt = read.attempt(AcquiredResources::default());
        // Read after the records, so that a recovery between the two cannot go unnoticed.
        let leader_epoch = read.handle.leader_epoch();
        let mut result = match attempt {
            Ok(Attempt::Done(chunk))
                if chunk.batches.is_empty() && !may_be_truncated(position, leader_epoch) =>
            {
                CursorRead {
                    records: chunk.records,
                    next_offset: wire_offset(chunk.next_offset),
                    leader_epoch,
                    ..without_records(partition, CursorReadOutcome::Records)
                }
            }
            _ => return Some(needs_fetch(partition)),
        };
        let fits = truncate(&mut result, room) <= room || is_first;
        if !(fits && self.memory.admit(&self.limits.records, &self.topic.name, &mut result)) {
            self.is_full = !is_first;
            return is_first.then(|| needs_fetch(partition));
        }
        self.is_full = self.memory.bytes >= self.bytes_max;
        // The requester counts what its readers receive, but needs a replica to do so.
        let placement = self.topic.partitions.get(partition as usize);
        if placement.is_some_and(|it| it.assigned_to(self.requester).is_none()) {
            read.handle.records_sent().fetch_add(result.records.len() as u64, Ordering::Relaxed);
        }
        Some(result)
    }
}

/// The memory of the records in one response.
#[derive(Default)]
pub(in crate::service) struct ResponseMemory {
    pub(in crate::service) reservation: Reservation,
    pub(in crate::service) bytes: usize,
}

impl ResponseMemory {
    /// Adds a partition's records, or as many as `budget` can spare without a wait. Returns false
    /// if not even the first one fits.
    pub(in crate::service) fn admit(
        &mut self,
        budget: &MemoryBudget,
        topic: &str,
        read: &mut CursorRead,
    ) -> bool {
        let mut bytes = read.records.iter().map(memory_bytes).sum::<usize>();
        if !budget.try_grow(topic, &mut self.reservation, self.bytes + bytes) {
            bytes = truncate(read, self.reservation.bytes_max() - self.bytes);
        }
        let fits = self.bytes + bytes <= self.reservation.bytes_max();
        if fits {
            self.bytes += bytes;
        }
        fits
    }
}

/// Keeps the records that fit into `bytes_max` of memory, and at least one. Returns their memory.
fn truncate(read: &mut CursorRead, bytes_max: usize) -> usize {
    let (count, bytes) = fitting(&read.records, bytes_max);
    if let Some(first_dropped) = read.records.get(count) {
        read.next_offset = first_dropped.offset;
        read.records.truncate(count);
        read.records.shrink_to_fit();
    }
    bytes
}

fn without_records(partition: u32, outcome: CursorReadOutcome) -> CursorRead {
    CursorRead { partition, outcome: outcome.into(), ..CursorRead::default() }
}

pub(in crate::service) fn needs_fetch(partition: u32) -> CursorRead {
    without_records(partition, CursorReadOutcome::Unspecified)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget::UNRESERVED_BYTES_MAX;

    fn read_of(sizes: &[usize]) -> CursorRead {
        let record = |(offset, bytes): (i64, &usize)| v1::FetchedRecord {
            offset,
            value: Some(vec![0; *bytes].into()),
            ..Default::default()
        };
        let records: Vec<_> = (0..).zip(sizes).map(record).collect();
        CursorRead { records, next_offset: 10, ..CursorRead::default() }
    }

    #[test]
    fn without_spare_memory_a_response_ends_at_the_unreserved_size() {
        let budget = MemoryBudget::new("test memory", 4, &Arc::default());
        let (mut memory, third) = (ResponseMemory::default(), UNRESERVED_BYTES_MAX / 3);
        assert!(!memory.admit(&budget, "t", &mut read_of(&[UNRESERVED_BYTES_MAX])));
        assert!(memory.admit(&budget, "t", &mut read_of(&[third])));
        let mut read = read_of(&[third, third, 1]);
        assert!(memory.admit(&budget, "t", &mut read));
        assert_eq!((read.records.len(), read.next_offset), (1, 1));
        assert!(!memory.admit(&budget, "t", &mut read_of(&[third])));
    }
}
