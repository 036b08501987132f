//! Membership in Kafka's two group protocols, with the permissions that Kafka requires.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::GroupService;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::groups::classic::consumer::{self, CONSUMER};
use crate::groups::classic::{ClassicError, JoinRequest, JoinResponse, Reply};
use crate::groups::{HeartbeatRequest, HeartbeatResponse, MemberError, MemberName};
use crate::service::authorizer::groups::memoize;
use crate::service::{NodeId, NodeView};

/// The longest session and rebalance timeouts of a classic member.
const TIMEOUT_MAX: Duration = Duration::from_secs(1_800);

/// Why a classic member did not join.
#[derive(Debug)]
pub enum JoinError {
    InvalidSessionTimeout,
    /// The member became the group leader, and would have to assign a topic that it may not see.
    HiddenTopic,
    Group(BrokerError),
}

impl From<BrokerError> for JoinError {
    fn from(error: BrokerError) -> Self {
        Self::Group(error)
    }
}

/// Why a heartbeat of the consumer protocol (KIP-848) failed.
#[derive(Debug)]
pub enum HeartbeatError {
    /// The subscription names a topic that the caller may not see.
    HiddenTopic,
    Member(MemberError),
}

impl GroupService {
    /// Returns a group's coordinator, and its addresses if they are known. Requires `see`.
    pub async fn find_coordinator(
        &self,
        principal: &Principal,
        group: &str,
    ) -> Result<(NodeId, Option<NodeView>), BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        let coordinator = self.groups.find(group).await?;
        Ok((coordinator, self.node.shared_view().nodes.get(&coordinator).cloned()))
    }

    /// Adds a classic member, and returns when the rebalance has completed.
    pub async fn join_classic(
        &self,
        principal: &Principal,
        group: &str,
        mut request: JoinRequest,
    ) -> Result<Reply, JoinError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        if request.session_timeout.is_zero() || request.session_timeout > TIMEOUT_MAX {
            return Err(JoinError::InvalidSessionTimeout);
        }
        request.rebalance_timeout = request.rebalance_timeout.min(TIMEOUT_MAX);
        let reply = self.groups.join_classic(group, request).await?;
        if let Reply::Joined(joined) = &reply
            && !self.may_assign(principal, joined)
        {
            // Given filtered subscriptions, this leader would silently leave the hidden topics
            // unassigned. Remove it, so that the other members elect another leader.
            self.groups.leave_classic(group, vec![(joined.member_id.clone(), None)]).await?;
            return Err(JoinError::HiddenTopic);
        }
        Ok(reply)
    }

    /// Whether `principal` may see the topics that only other members subscribe to. Only the group
    /// leader receives other members' subscriptions.
    fn may_assign(&self, principal: &Principal, joined: &JoinResponse) -> bool {
        if joined.protocol_type != CONSUMER {
            return true;
        }
        let (mut own, mut others) = (BTreeSet::new(), BTreeSet::new());
        for (member_id, _, subscription) in &joined.members {
            let topics = if *member_id == joined.member_id { &mut own } else { &mut others };
            topics.extend(consumer::topics_mentioned(subscription));
        }
        // The error names the topic, so it goes only to the audit log.
        others.difference(&own).all(|topic| {
            self.authorizer.authorize(principal, Right::See, Resource::Topic(topic)).is_ok()
        })
    }

    /// Returns a classic member's assignment without hidden topics. The group leader passes the
    /// assignments of all members in `assignments`.
    pub async fn sync_classic(
        &self,
        principal: &Principal,
        group: &str,
        member: MemberName,
        generation: i32,
        protocol: Option<(String, String)>,
        assignments: Vec<(String, Bytes)>,
    ) -> Result<Reply, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        let mut reply =
            self.groups.sync_classic(group, member, generation, protocol, assignments).await?;
        // Member IDs are not secret, so this may be another user's assignment.
        if let Reply::Synced(synced) = &mut reply
            && synced.protocol_type == CONSUMER
        {
            let mut is_visible = self.authorizer.topic_filter(principal);
            let assigned = consumer::assigned_partitions(&synced.assignment);
            if !assigned.iter().all(|(topic, _)| is_visible(topic)) {
                synced.assignment = consumer::filter_assignment(&synced.assignment, is_visible);
            }
        }
        Ok(reply)
    }

    /// Extends a classic member's session.
    pub async fn heartbeat_classic(
        &self,
        principal: &Principal,
        group: &str,
        member: MemberName,
        generation: i32,
    ) -> Result<Result<(), ClassicError>, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        self.groups.heartbeat_classic(group, member, generation).await
    }

    /// Removes classic members, and returns one result for each.
    pub async fn leave_classic(
        &self,
        principal: &Principal,
        group: &str,
        members: Vec<MemberName>,
    ) -> Result<Vec<Result<(), ClassicError>>, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))?;
        self.groups.leave_classic(group, members).await
    }

    /// Handles a heartbeat of the consumer protocol. Requires `consume` on the group, and `see` on
    /// the subscribed topics; Fetch and OffsetCommit check `consume` on those. A pattern matches
    /// only topics that the caller may see.
    pub async fn consumer_heartbeat(
        self: &Arc<Self>,
        principal: &Principal,
        request: HeartbeatRequest,
    ) -> Result<HeartbeatResponse, HeartbeatError> {
        self.authorizer
            .authorize(principal, Right::Consume, Resource::Group(&request.group))
            .map_err(|error| HeartbeatError::Member(error.into()))?;
        for topic in request.topics.iter().flatten() {
            self.authorizer
                .authorize(principal, Right::See, Resource::Topic(topic))
                .map_err(|_| HeartbeatError::HiddenTopic)?;
        }
        let (service, principal) = (Arc::clone(self), principal.clone());
        let is_visible =
            memoize(move |topic| service.authorizer.may_see(&principal, Resource::Topic(topic)));
        let response = self.groups.consumer_heartbeat(request, Box::new(is_visible)).await;
        response.map_err(HeartbeatError::Member)
    }
}
