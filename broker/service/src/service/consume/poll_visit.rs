//! Prepares the due partitions of a poll for reading: authorizes them, finds and watches their
//! replicas, and validates the client's positions.

use std::sync::Arc;

use futures::future::join_all;
use highwater_wire::v1;

use super::ConsumeService;
use super::nearest::REPLICA_CHECK_INTERVAL;
use super::poll::Poll;
use super::poll_response::{PartitionRead, PollError, PolledPartition};
use super::poll_set::{ClientRack, FetchTarget, PollConditions, TopicRef};
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source};
use crate::service::partitions::positions::{check_epoch, fence_recovered};
use crate::service::{FaultPoint, TopicIdError};

/// A topic that a poll has looked up.
pub(super) struct PolledTopic {
    name: Result<String, TopicIdError>,
    /// Empty if the client sent the name.
    id: String,
    is_authorized: bool,
}

impl ConsumeService {
    /// Adds the due partitions to the response's pending ones.
    pub(super) async fn visit_due(&self, principal: &Principal, poll: &mut Poll<'_>) {
        let Poll { set, response, topics, visited, bounds, can_reach, started } = poll;
        let rack = match bounds.rack {
            "" => ClientRack::Unknown,
            rack if rack == self.config.node.rack => ClientRack::Same,
            rack => ClientRack::Other {
                rack_hash: crc32c::crc32c(rack.as_bytes()),
                period: started.as_secs() / REPLICA_CHECK_INTERVAL.as_secs(),
            },
        };
        let view_version = self.node.shared_view().version;
        if set.set_conditions(PollConditions { view_version, mode: bounds.mode, rack }) {
            topics.clear();
        }
        let (due, ready, first_new) = (set.take_due(), Arc::clone(&set.ready), visited.len());
        self.metrics.fetch_visited(due.len());
        response.partitions.reserve(due.len());
        let mut new_targets = Vec::with_capacity(due.len());
        for key in due {
            let Some(slot) = set.slot(key) else { continue };
            let target = slot.target;
            let topic = topics.entry(slot.topic.clone());
            let topic = topic.or_insert_with_key(|topic| self.look_up_topic(principal, topic));
            let opened = self.authorize_topic(principal, topic).and_then(|(name, id)| {
                let (topic, handle) = self.node.route_to_replica(name, id, target.partition)?;
                handle.arm_watch(&mut slot.watch, &ready, key);
                let (source, next_offset) = check_target(&handle, &target, rack)?;
                let mut polled = PolledPartition::default();
                if source == Source::Leader && matches!(rack, ClientRack::Other { .. }) {
                    let nearest = self.redirect_target(&handle, &target, bounds.rack);
                    polled.preferred_replica = nearest.filter(|node| can_reach(*node));
                }
                let (visibility, bytes_left) = (bounds.mode.visibility(), target.bytes_max);
                Ok(PartitionRead {
                    topic,
                    handle,
                    source,
                    visibility,
                    next_offset,
                    bytes_left,
                    is_downloading: false,
                    polled,
                })
            });
            let index = *slot.read_index.get_or_insert(visited.len());
            response.pending.push(index);
            match response.partitions.get_mut(index) {
                Some(earlier) => resume(earlier, opened),
                None => {
                    visited.push(key);
                    new_targets.push(target);
                    response.partitions.push(opened);
                }
            }
        }
        let mut validations = Vec::new();
        for (reading, target) in response.partitions[first_new..].iter_mut().zip(&new_targets) {
            if reading.as_ref().is_ok_and(|reading| target.needs_validation(&reading.handle)) {
                validations.push(async move {
                    if let Ok(open) = reading
                        && let Err(error) = self.validate(open, target).await
                    {
                        *reading = Err(error.into());
                    }
                });
            }
        }
        join_all(validations).await;
    }

    fn look_up_topic(&self, principal: &Principal, topic: &TopicRef) -> PolledTopic {
        let (name, id) = match topic {
            TopicRef::Name(name) => (Ok(name.to_string()), String::new()),
            TopicRef::Id(id) => (self.partitions.topic_name_by_id(principal, *id), id.to_string()),
        };
        PolledTopic { name, id, is_authorized: false }
    }

    /// Returns the name and ID of a topic that `principal` may read.
    fn authorize_topic<'a>(
        &self,
        principal: &Principal,
        topic: &'a mut PolledTopic,
    ) -> Result<(&'a str, &'a str), PollError> {
        let name = topic.name.as_deref().map_err(|error| PollError::TopicId(*error))?;
        if !topic.is_authorized {
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(name))?;
            self.faults.check(FaultPoint::Read, name)?;
            topic.is_authorized = true;
        }
        Ok((name, &topic.id))
    }

    /// Checks a position before any data is read, so that data in other partitions cannot end the
    /// request first. The log could otherwise grow past an invalid position unnoticed.
    async fn validate(
        &self,
        reading: &mut PartitionRead,
        target: &FetchTarget,
    ) -> Result<(), BrokerError> {
        let (handle, from) = (&reading.handle, reading.next_offset);
        if target.last_fetched_epoch >= 0 && from >= handle.log_start_offset() {
            let end = self.partitions.reached_epoch_end(handle, target.last_fetched_epoch).await?;
            let last_fetched = u64::from(target.last_fetched_epoch.unsigned_abs());
            match end {
                Some(end) if end.leader_epoch == last_fetched && end.end_offset >= from => {}
                // This follower may just be lagging, so let the leader decide.
                _ if reading.source == Source::Replica => {
                    return Err(BrokerError::NotLeader { leader: None });
                }
                Some(end) => {
                    reading.polled.diverging = Some(end);
                    return Ok(());
                }
                None => {
                    return Err(BrokerError::OffsetOutOfRange {
                        offset: target.from,
                        log_start_offset: handle.log_start_offset(),
                        high_watermark: handle.high_watermark(),
                    });
                }
            }
        }
        let position = v1::Position { at: Some(v1::position::At::Offset(target.from)) };
        match reading.source {
            Source::Leader => {
                handle.wait_until_established().await;
                // Until its first commit, a leader cannot declare a position out of range.
                if !handle.is_established_leader() && from > handle.log_end_offset() {
                    return Err(BrokerError::NotLeader { leader: None });
                }
                handle.resolve(&position).await.map(drop)
            }
            Source::Replica if from > handle.log_end_offset() => {
                Err(BrokerError::NotLeader { leader: None })
            }
            Source::Replica => handle.resolve_here(&position).map(drop),
        }
    }
}

/// Continues a read that this poll began earlier, unless the replica is now unusable or another one.
fn resume(
    earlier: &mut Result<PartitionRead, PollError>,
    opened: Result<PartitionRead, PollError>,
) {
    let identity = |it: &PartitionRead| Arc::as_ptr(&it.handle.shared);
    match opened {
        Ok(opened) if earlier.as_ref().is_ok_and(|it| identity(it) != identity(&opened)) => {
            *earlier = Err(BrokerError::NotLeader { leader: None }.into());
        }
        Ok(_) => {}
        Err(error) => *earlier = Err(error),
    }
}

/// Checks that the replica may serve the client. Returns its role and the first offset to read.
///
/// A follower serves a client in its rack, or one that knows the current leader epoch. Any other
/// client needs the error to look up the leader. Kafka's followers serve the latter too, and
/// librdkafka depends on that: if leadership moves away and back quickly, it can stay on the
/// follower, whatever the metadata reports.
fn check_target(
    handle: &PartitionHandle,
    target: &FetchTarget,
    rack: ClientRack,
) -> Result<(Source, u64), BrokerError> {
    let knows_epoch = || u64::try_from(target.known_epoch) == Ok(handle.leader_epoch());
    let source = match handle.is_leader() {
        true => Source::Leader,
        // A replica that is cut off from the leader would fall further and further behind.
        false if (rack == ClientRack::Same || knows_epoch()) && handle.knows_leader() => {
            Source::Replica
        }
        false => return Err(BrokerError::NotLeader { leader: None }),
    };
    check_epoch(handle, target.known_epoch)?;
    fence_recovered(handle, target.known_epoch)?;
    let next_offset = u64::try_from(target.from).map_err(|_| BrokerError::OffsetOutOfRange {
        offset: target.from,
        log_start_offset: handle.log_start_offset(),
        high_watermark: handle.high_watermark(),
    })?;
    Ok((source, next_offset))
}
