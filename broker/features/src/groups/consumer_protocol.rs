//! Kafka's consumer group protocol (KIP-848), whose members send heartbeat requests instead of
//! holding a stream.
//!
//! The engine stores these members and assigns their partitions. A member's epoch is the group's
//! epoch at its last response, so heartbeats change nothing that is stored, and a new coordinator
//! can tell from a member's epoch which of its partitions it has received.

use std::collections::BTreeSet;
use std::time::Duration;

use super::engine::{Assignor, Group, TopicPartition};
use crate::error::BrokerError;

/// Special member epochs: join, leave, and leave temporarily as a static member.
pub(super) const JOIN_EPOCH: i32 = 0;
pub(super) const LEAVE_EPOCH: i32 = -1;
pub(super) const STATIC_LEAVE_EPOCH: i32 = -2;

/// Decides whether the sender of a heartbeat may see a topic.
pub(crate) type TopicFilter = Box<dyn FnMut(&str) -> bool + Send>;

/// A member's heartbeat. A `None` field is unchanged since its previous one.
#[derive(Clone, Debug, Default)]
pub struct HeartbeatRequest {
    pub group: String,
    pub member_id: String,
    /// The last member epoch that it received, or one of the three special epochs.
    pub epoch: i32,
    pub static_id: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub rack: Option<String>,
    /// How long the member may take to release a revoked partition.
    pub rebalance_timeout: Option<Duration>,
    pub topics: Option<BTreeSet<String>>,
    /// A regular expression for topic names; empty to remove it.
    pub pattern: Option<String>,
    pub assignor: Option<Assignor>,
    /// The partitions that it owns, by topic id.
    pub owned: Option<BTreeSet<TopicPartition>>,
}

impl HeartbeatRequest {
    /// Whether the heartbeat carries topics or a pattern.
    pub(super) fn has_subscription(&self) -> bool {
        self.topics.is_some() || self.pattern.is_some()
    }
}

/// The response to a heartbeat.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct HeartbeatResponse {
    pub epoch: i32,
    /// The heartbeat interval.
    pub interval: Duration,
    /// The member's assignment, by topic id; `None` if unchanged.
    pub assignment: Option<BTreeSet<TopicPartition>>,
}

/// Why a heartbeat or commit failed.
#[derive(Debug, thiserror::Error)]
pub enum MemberError {
    #[error("the member is not in the group, and must rejoin")]
    Unknown,
    #[error("another member has taken over this group.instance.id")]
    Replaced,
    #[error("another member with this group.instance.id has not left the group yet")]
    InstanceInUse,
    #[error("the member's epoch is not valid, so it must give up its partitions and rejoin")]
    Fenced,
    #[error("the member's epoch is out of date")]
    StaleEpoch,
    #[error("a member must subscribe to topics or a pattern when it joins")]
    NoSubscription,
    #[error("the member subscribes to a topic that the caller may not describe")]
    HiddenTopic,
    #[error("the subscription is not a valid regular expression: {0}")]
    InvalidPattern(String),
    #[error(transparent)]
    Rejected(#[from] JoinRejection),
    #[error(transparent)]
    Broker(#[from] BrokerError),
}

/// Why a group cannot take a member.
#[derive(Debug, thiserror::Error)]
pub enum JoinRejection {
    /// Its members cannot share partitions with this one, for the given reason.
    #[error("the group {0}")]
    Incompatible(&'static str),
    #[error(transparent)]
    Full(BrokerError),
}

/// Converts a group or ownership epoch to a member epoch. Beyond `i32::MAX` epochs no longer tell
/// requests apart, but assignment and revocation still work.
pub fn member_epoch(epoch: u64) -> i32 {
    i32::try_from(epoch).unwrap_or(i32::MAX).max(1)
}

/// What this coordinator has exchanged with one member. Partitions are identified by topic id.
#[derive(Debug, Default)]
pub(super) struct Session {
    /// The highest epoch in a request. A lower one belongs to a delayed request.
    received_epoch: i32,
    sent_epoch: i32,
    /// The assignment that the member has been sent; `None` if it must be sent again.
    sent: Option<BTreeSet<TopicPartition>>,
    /// The partitions that the member may be reading. Only others can be reassigned.
    held: BTreeSet<TopicPartition>,
    /// The metadata index at which the member's pattern was last matched.
    pub(super) matched_at: Option<u64>,
}

impl Session {
    /// Whether a heartbeat with this epoch can come from the live member.
    pub(super) fn accepts(&self, epoch: i32, group: &Group) -> bool {
        (self.received_epoch..=member_epoch(group.epoch)).contains(&epoch)
    }

    /// Whether a member may commit these partitions at `epoch`. As in Kafka, its current epoch is
    /// valid for any partition. An earlier one is valid for those that it has owned ever since
    /// (KIP-1251), so that a rebalance does not fail the commits in flight.
    pub(super) fn may_commit(
        &self,
        group: &Group,
        member_id: &str,
        epoch: i32,
        mut partitions: impl Iterator<Item = TopicPartition>,
    ) -> bool {
        let has_owned = |partition| {
            group.owners.get(&partition).is_some_and(|owner| {
                owner.member_id == member_id && member_epoch(owner.epoch) <= epoch
            })
        };
        let group_epoch = member_epoch(group.epoch);
        // A new coordinator does not know what its predecessor has sent.
        let current = if self.sent_epoch == JOIN_EPOCH { group_epoch } else { self.sent_epoch };
        (1..=group_epoch).contains(&epoch) && (epoch >= current || partitions.all(has_owned))
    }

    pub(super) fn holds(&self, topic_id: &str, partition: u32) -> bool {
        self.held.contains(&(topic_id.to_owned(), partition))
    }

    /// Updates what the member holds from its heartbeat.
    pub(super) fn receive(&mut self, group: &Group, request: &HeartbeatRequest) {
        let assigned = group.owned_by(&request.member_id).filter_map(|((topic, number), owner)| {
            Some(((group.topics().get(topic)?.id.clone(), *number), member_epoch(owner.epoch)))
        });
        // The last response was lost, or came from another coordinator.
        let is_out_of_sync = request.epoch != self.sent_epoch;
        if is_out_of_sync {
            self.sent = None;
        }
        if let Some(owned) = &request.owned {
            // A member reports a new partition only after it has run its callbacks.
            let is_held = |it: &_| {
                owned.contains(it) || self.sent.as_ref().is_some_and(|sent| sent.contains(it))
            };
            self.held = assigned.map(|(partition, _)| partition).filter(is_held).collect();
        } else if is_out_of_sync {
            let received = assigned.filter(|(_, epoch)| *epoch <= request.epoch);
            self.held = received.map(|(partition, _)| partition).collect();
        }
        self.received_epoch = request.epoch;
        if request.has_subscription() {
            // Clients send their subscription again after an error.
            self.sent = None;
        }
    }

    /// Builds the response, with the member's partitions in the topics that `is_visible` accepts.
    pub(super) fn respond(
        &mut self,
        group: &Group,
        member_id: &str,
        interval: Duration,
        mut is_visible: TopicFilter,
    ) -> HeartbeatResponse {
        let assigned = group.owned_by(member_id).filter_map(|((topic, number), owner)| {
            let id = &group.topics().get(topic)?.id;
            (!owner.is_revoking && is_visible(topic)).then(|| (id.clone(), *number))
        });
        let assigned: BTreeSet<TopicPartition> = assigned.collect();
        let assignment = (self.sent.as_ref() != Some(&assigned)).then(|| assigned.clone());
        self.held.extend(assignment.iter().flatten().cloned());
        self.sent = Some(assigned);
        self.sent_epoch = member_epoch(group.epoch);
        HeartbeatResponse { epoch: self.sent_epoch, interval, assignment }
    }
}
