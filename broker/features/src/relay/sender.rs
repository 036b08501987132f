//! Appends a relay's batch to its target, on this node or on the target's leader.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::BatchView;
use highwater_wire::internal::{AppendRelayedRequest, AppendRelayedResponse};
use highwater_wire::v1::Acks;

use super::Outcome;
use crate::cluster::peer::{PeerCalls, PeerError};
use crate::cluster::topic_config::TimestampPolicy;
use crate::cluster::{GroupId, Node};
use crate::error::{BrokerError, Reason};
use crate::metrics::Metrics;
use crate::replica::{Conditions, MaySync, PartitionHandle, RelayOwner};

/// How long to wait for a leader, which may have stalled and been replaced.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends the batches of this node's relays, and appends those of all nodes. Cheap to clone.
#[derive(Clone)]
pub struct RelaySender {
    node: Node,
    calls: Arc<dyn PeerCalls>,
    metrics: Arc<Metrics>,
}

impl RelaySender {
    pub fn new(node: Node, calls: Arc<dyn PeerCalls>, metrics: Arc<Metrics>) -> Self {
        Self { node, calls, metrics }
    }

    /// Makes one attempt to append `batch` to the partition with the Raft group `target`.
    pub async fn send(&self, target: GroupId, batch: Bytes) -> Outcome {
        let request = AppendRelayedRequest { raft_group: target, batch };
        match tokio::time::timeout(ATTEMPT_TIMEOUT, self.append(request)).await {
            Ok(Ok(response)) => match response.expected_sequence {
                None => Outcome::Committed,
                Some(expected) => Outcome::SequenceLost { expected },
            },
            Ok(Err(error)) => {
                tracing::debug!(group = target, %error, "cannot relay a batch; will retry");
                match error {
                    BrokerError::Overloaded { .. } => Outcome::Overloaded,
                    _ => Outcome::Unavailable,
                }
            }
            Err(_elapsed) => Outcome::Unavailable,
        }
    }

    async fn append(
        &self,
        request: AppendRelayedRequest,
    ) -> Result<AppendRelayedResponse, BrokerError> {
        let address = match self.append_here(request.clone()).await {
            Ok(response) => return Ok(response),
            Err(error) => self.node.forwarding_address(error)?,
        };
        let forwarded = self.calls.append_relayed(&address, request).await;
        forwarded.map_err(|error| match error {
            PeerError::Refused { reason: Reason::Overloaded, message, .. } => {
                BrokerError::Overloaded { what: "the relay's target", limit: message }
            }
            error => BrokerError::NotReady { why: error.to_string() },
        })
    }

    /// Appends a batch to a partition that this node leads.
    ///
    /// The topic's limits are not applied. They may have changed since an earlier attempt, whose
    /// success a rejection would hide from the source.
    pub async fn append_here(
        &self,
        AppendRelayedRequest { raft_group, batch }: AppendRelayedRequest,
    ) -> Result<AppendRelayedResponse, BrokerError> {
        let view = self.node.shared_view();
        let (topic, partition, _) =
            view.topics.locate(raft_group).ok_or(BrokerError::NotLeader { leader: None })?;
        let (topic, handle) = self.node.route(&topic.name, &topic.id, partition)?;
        let header = *BatchView::parse(batch.clone())?.header();
        let (bytes, leader_epoch) = (batch.len() as u64, handle.leader_epoch());
        if header.base_sequence == 0
            && let Some(owner) = RelayOwner::of_producer(header.producer_id, header.producer_epoch)
        {
            self.admit_queue_relay(&handle, owner).await?;
        }
        let conditions = Conditions {
            leader_epoch: Some(leader_epoch),
            stamps_append_time: TimestampPolicy::read(&topic.config)
                == TimestampPolicy::LogAppendTime,
            ..Conditions::default()
        };
        let ticket =
            handle.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::No)?;
        let expected = match ticket.await {
            Ok(appended) => {
                if !appended.duplicate {
                    self.metrics.produced(header.offset_span().into(), bytes);
                    handle.traffic(|| self.metrics.topic(&topic.name)).produced(bytes);
                }
                return Ok(AppendRelayedResponse { expected_sequence: None });
            }
            Err(error) => expected_sequence(&error).ok_or(error)?,
        };
        // A deposed leader lacks the relay's latest batches, and would make it reuse their numbers.
        handle.read_index().await?;
        match handle.leader_epoch() == leader_epoch {
            true => Ok(AppendRelayedResponse { expected_sequence: Some(expected) }),
            false => Err(BrokerError::NotLeader { leader: None }),
        }
    }

    /// Prepares a partition for the first batch of a queue's relay, by retiring the relays of
    /// deleted queues. Fails for one of those, whose repeated batch would otherwise seem new.
    async fn admit_queue_relay(
        &self,
        target: &PartitionHandle,
        owner: RelayOwner,
    ) -> Result<(), BrokerError> {
        let mut retired = target.relay_owners().await?;
        // Their queues were created before this point, so a missing one has been deleted.
        self.node.confirm_metadata().await?;
        let live = self.live_owners();
        retired.retain(|owner| !live.contains(owner));
        if !retired.is_empty() {
            target.retire_relays(retired).await?;
        }
        match self.live_owners().contains(&owner) {
            true => Ok(()),
            false => Err(BrokerError::NotReady { why: "the relay's queue was deleted".to_owned() }),
        }
    }

    fn live_owners(&self) -> BTreeSet<RelayOwner> {
        let view = self.node.shared_view();
        let live = view.queues.values().filter(|queue| view.topic_of(queue).is_some());
        live.map(|queue| RelayOwner::of_queue(queue.id)).collect()
    }
}

/// Returns the sequence number that a partition expects, if that is why it rejected a batch.
pub(crate) fn expected_sequence(error: &BrokerError) -> Option<i32> {
    match error {
        BrokerError::OutOfOrderSequence { expected, .. } => Some(*expected),
        BrokerError::UnknownProducer { .. } => Some(0),
        _ => None,
    }
}
