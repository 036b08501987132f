//! Looks up offsets, by position or by time, in partitions that this node leads.

use highwater_wire::epochs::may_span_recovery;

use super::PartitionService;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::replica::PartitionHandle;
use crate::service::isolation::{self, Isolation};
use crate::service::wire_offset;

/// The offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuery {
    /// The log start offset.
    Start,
    /// The first retained offset that can be read without the remote store.
    LocalStart,
    /// The last retained offset that is in the remote store.
    LastUploaded,
    /// The first offset that cannot be read yet.
    End,
    /// The first record with at least this timestamp, in milliseconds since the Unix epoch.
    Time(i64),
    /// The record with the highest timestamp.
    Newest,
}

/// The result of an offset lookup.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: u64,
    /// The record's timestamp, for a lookup by time.
    pub timestamp_ms: Option<i64>,
    pub leader_epoch: u64,
}

/// Fails if the client knows a newer leader epoch than this node. An older epoch is accepted: the
/// client may have it from a node that has not learned of the last election.
pub(in crate::service) fn check_epoch(
    handle: &PartitionHandle,
    known_epoch: i32,
) -> Result<(), BrokerError> {
    match u64::try_from(known_epoch).is_ok_and(|known| known > handle.leader_epoch()) {
        true => Err(BrokerError::NotLeader { leader: None }),
        false => Ok(()),
    }
}

/// Rejects a client that has not learned of a recovery yet. The client then refreshes its metadata
/// and validates its position (KIP-320). Kafka rejects every older epoch; that is unnecessary here,
/// because ordinary elections lose no records.
pub(in crate::service) fn fence_recovered(
    handle: &PartitionHandle,
    known_epoch: i32,
) -> Result<(), BrokerError> {
    let current = handle.leader_epoch();
    match u64::try_from(known_epoch) {
        // No partition ever has epoch 0, so such a client does not track epochs.
        Ok(known @ 1..) if may_span_recovery(known, current) => {
            Err(BrokerError::FencedLeaderEpoch { known, current })
        }
        _ => Ok(()),
    }
}

impl PartitionService {
    /// The log start offset, if this node leads the partition and `principal` may publish to it.
    pub fn log_start_for_producer(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
    ) -> Option<i64> {
        if !self.authorizer.is_allowed(
            principal,
            Right::Publish.required_operation(),
            Resource::Topic(topic),
        ) {
            return None;
        }
        let (_, handle) = self.node.route(topic, "", partition).ok()?;
        Some(wire_offset(handle.log_start_offset()))
    }

    /// Bytes on this node's disk, by topic and partition.
    pub(in crate::service) fn local_replica_sizes(&self) -> Vec<(String, Vec<(i32, i64)>)> {
        let view = self.node.shared_view();
        let topics = view.topics.values().map(|topic| {
            let sizes = topic.partitions.iter().zip(0_i32..).filter_map(|(placement, index)| {
                let replica = self.node.replica(placement.group)?;
                Some((index, i64::try_from(replica.status().size_bytes).unwrap_or(i64::MAX)))
            });
            let sizes = sizes.collect();
            (topic.name.clone(), sizes)
        });
        topics.collect()
    }

    /// Looks up an offset, and returns `None` if no record matches. `known_epoch` is the leader
    /// epoch that the client knows, or negative.
    pub async fn find_offset(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
        query: OffsetQuery,
        isolation: Isolation,
        known_epoch: i32,
    ) -> Result<Option<FoundOffset>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(topic))?;
        let (_, handle) = self.node.route(topic, "", partition)?;
        check_epoch(&handle, known_epoch)?;
        let leader_epoch = handle.leader_epoch();
        let at = |offset| Some(FoundOffset { offset, timestamp_ms: None, leader_epoch });
        let with_timestamp =
            |(offset, time)| FoundOffset { offset, timestamp_ms: Some(time), leader_epoch };
        let visibility = isolation::unfiltered(isolation);
        match query {
            OffsetQuery::Start => Ok(at(handle.log_start_offset())),
            OffsetQuery::LocalStart => Ok(at(handle.local_start_offset())),
            OffsetQuery::LastUploaded => {
                let start = handle.log_start_offset();
                let pointer =
                    handle.remote_pointer().filter(|it| it.end_offset > start.max(it.start_offset));
                Ok(pointer.and_then(|it| at(it.end_offset - 1)))
            }
            OffsetQuery::End => Ok(at(handle.visible_end_offset(visibility).await?)),
            OffsetQuery::Time(timestamp_ms) => {
                Ok(handle.record_at(timestamp_ms, visibility).await?.map(with_timestamp))
            }
            OffsetQuery::Newest => Ok(handle.newest_record(visibility).await?.map(with_timestamp)),
        }
    }
}
