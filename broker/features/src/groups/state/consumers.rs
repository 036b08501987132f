//! Applies KIP-848 heartbeats to a group.

use std::collections::BTreeSet;
use std::time::Duration;

use super::super::commands::ResponseSender;
use super::super::consumer_protocol::{
    HeartbeatRequest, HeartbeatResponse, JOIN_EPOCH, LEAVE_EPOCH, MemberError, STATIC_LEAVE_EPOCH,
    Session, TopicFilter,
};
use super::super::context::Context;
use super::super::engine::{ConsumerSpec, JoinSpec, MemberProtocol, RemovalReason};
use super::super::options::{GroupOptions, PROGRESS_TIMEOUT_MAX};
use super::super::pattern;
use super::{GroupState, PendingOutput};
use crate::internal_topics::is_internal;

/// An accepted heartbeat. Its response waits for the rebalance at the end of the iteration.
pub(super) struct PendingHeartbeat {
    member_id: String,
    is_visible: TopicFilter,
    reply_to: ResponseSender<Result<HeartbeatResponse, MemberError>>,
}

impl GroupState {
    /// Returns a KIP-848 member. Earlier versions stored those like native members, so any member
    /// without a stream qualifies.
    pub(super) fn consumer_spec(&self, member_id: &str) -> Option<&JoinSpec> {
        let spec = &self.group.members.get(member_id)?.spec;
        (!spec.is_classic() && !self.connections.contains_key(member_id)).then_some(spec)
    }

    /// Handles a heartbeat. On success the caller must pass it to [`Self::queue_heartbeat`], unless
    /// the member has left, in which case this returns the response.
    pub(in crate::groups) fn consumer_heartbeat(
        &mut self,
        context: Context<'_>,
        request: &HeartbeatRequest,
        is_visible: &mut TopicFilter,
        options: &GroupOptions,
        output: &mut PendingOutput,
    ) -> Result<Option<HeartbeatResponse>, MemberError> {
        let id = &request.member_id;
        let current = self.identify(request)?.cloned();
        if let (Some(spec), LEAVE_EPOCH | STATIC_LEAVE_EPOCH) = (&current, request.epoch) {
            self.leave_consumer(context.now, spec.clone(), request.epoch);
            return Ok(Some(HeartbeatResponse { epoch: request.epoch, ..Default::default() }));
        }
        let new_session = Session::default();
        let session = current.as_ref().and_then(|_| self.sessions.get(id)).unwrap_or(&new_session);
        let is_suspended =
            current.as_ref().and_then(JoinSpec::consumer).is_some_and(|it| it.is_suspended);
        if is_suspended || !session.accepts(request.epoch, &self.group) {
            return Err(MemberError::Fenced);
        }
        let metadata_index = context.catalog.metadata_index();
        let is_matched = session.matched_at == Some(metadata_index);
        let spec =
            updated_spec(context, current.as_ref(), request, is_matched, is_visible, options)?;
        if current.as_ref() != Some(&spec) {
            match self.add_member(context, spec, options.members_max) {
                // The error would be fatal to a member that has changed nothing.
                Err(error) if !request.has_subscription() => {
                    tracing::warn!(
                        group = context.name,
                        %error,
                        "a member's pattern matches new topics that its group cannot take; spread its topics over several groups"
                    )
                }
                added => added?,
            }
        }
        if request.epoch == JOIN_EPOCH {
            self.close_stream(id, RemovalReason::Replaced, output);
            self.sessions.remove(id);
        }
        self.group.renew_deadlines(context.now, id, false, Duration::ZERO);
        let session = self.sessions.entry(id.clone()).or_default();
        session.matched_at = Some(metadata_index);
        session.receive(&self.group, request);
        Ok(None)
    }

    /// Returns the member that sent a heartbeat; `None` if it is joining.
    fn identify(&self, request: &HeartbeatRequest) -> Result<Option<&JoinSpec>, MemberError> {
        let static_id = request.static_id.as_deref().unwrap_or_default();
        let rival =
            self.group.static_member(static_id).filter(|it| it.member_id != request.member_id);
        if request.epoch != JOIN_EPOCH {
            let missing =
                if rival.is_some() { MemberError::Replaced } else { MemberError::Unknown };
            return self.consumer_spec(&request.member_id).map(Some).ok_or(missing);
        }
        if !request.has_subscription() {
            return Err(MemberError::NoSubscription);
        }
        match rival.and_then(JoinSpec::consumer).is_some_and(|it| !it.is_suspended) {
            true => Err(MemberError::InstanceInUse),
            false => Ok(None),
        }
    }

    fn leave_consumer(&mut self, now: Duration, mut spec: JoinSpec, epoch: i32) {
        if epoch == LEAVE_EPOCH || spec.static_id.is_empty() {
            return self.group.leave(&spec.member_id);
        }
        let consumer = spec.consumer().cloned().unwrap_or_default();
        spec.protocol = MemberProtocol::Consumer(ConsumerSpec { is_suspended: true, ..consumer });
        self.group.join(now, spec);
    }

    pub(in crate::groups) fn queue_heartbeat(
        &mut self,
        member_id: String,
        is_visible: TopicFilter,
        reply_to: ResponseSender<Result<HeartbeatResponse, MemberError>>,
    ) {
        self.pending_heartbeats.push(PendingHeartbeat { member_id, is_visible, reply_to });
    }

    pub(super) fn respond_to_heartbeats(
        &mut self,
        context: Context<'_>,
        output: &mut PendingOutput,
    ) {
        let Context { name, now, catalog } = context;
        for PendingHeartbeat { member_id, is_visible, reply_to } in
            self.pending_heartbeats.drain(..)
        {
            let found = self.sessions.get_mut(&member_id).zip(self.group.members.get(&member_id));
            let response = found.map(|(session, member)| {
                let interval =
                    catalog.config_of(name).consumer_interval(member.spec.session_timeout);
                session.respond(&self.group, &member_id, interval, is_visible)
            });
            // The progress timeout is the member's rebalance timeout, which runs only while it
            // keeps a revoked partition.
            let has_released = self.group.owned_by(&member_id).all(|(_, owner)| !owner.is_revoking);
            self.group.renew_deadlines(now, &member_id, has_released, Duration::ZERO);
            output.respond(reply_to, Ok(response.ok_or(MemberError::Unknown)));
        }
    }
}

/// Applies the fields that a heartbeat carries to a member's parameters. Matches its pattern again
/// unless `is_matched`, that is, unless the metadata is unchanged.
fn updated_spec(
    context: Context<'_>,
    current: Option<&JoinSpec>,
    request: &HeartbeatRequest,
    is_matched: bool,
    is_visible: &mut TopicFilter,
    options: &GroupOptions,
) -> Result<JoinSpec, MemberError> {
    let mut spec = current.cloned().unwrap_or_else(|| JoinSpec {
        member_id: request.member_id.clone(),
        static_id: request.static_id.clone().unwrap_or_default(),
        client_id: request.client_id.clone(),
        progress_timeout: options.progress_timeout,
        ..JoinSpec::default()
    });
    let mut consumer = spec.consumer().cloned().unwrap_or_default();
    spec.client_host.clone_from(&request.client_host);
    spec.session_timeout =
        context.catalog.config_of(context.name).consumer_timeout(options.consumer_session_timeout);
    let rebalance_timeout = request.rebalance_timeout.unwrap_or(spec.progress_timeout);
    spec.progress_timeout = rebalance_timeout.min(PROGRESS_TIMEOUT_MAX).max(spec.session_timeout);
    spec.assignor = request.assignor.or(spec.assignor);
    consumer.rack = request.rack.clone().unwrap_or(consumer.rack);
    if request.has_subscription() || (!is_matched && !consumer.pattern.is_empty()) {
        spec.topics = request.topics.as_ref().unwrap_or(spec.named_topics()).clone();
        consumer.pattern = request.pattern.clone().unwrap_or(consumer.pattern);
        consumer.named_topics = BTreeSet::new();
        if !consumer.pattern.is_empty() {
            let regex = pattern::compile(&consumer.pattern).map_err(MemberError::InvalidPattern)?;
            let matched = context
                .catalog
                .topic_names()
                .filter(|name| !is_internal(name) && regex.is_match(name) && is_visible(name));
            consumer.named_topics.clone_from(&spec.topics);
            spec.topics.extend(matched.map(str::to_owned));
        }
    }
    spec.protocol = MemberProtocol::Consumer(consumer);
    // The member may have lost a permission. If its session continued, it would keep partitions that
    // nobody reads.
    match spec.named_topics().iter().all(|topic| is_visible(topic)) {
        true => Ok(spec),
        false => Err(MemberError::HiddenTopic),
    }
}
