//! Admits members, and keeps the engine and the classic group consistent while a group has members
//! of several protocols.

use std::collections::HashSet;
use std::time::Duration;

use super::super::classic::{ClassicError, JoinRequest, MemberIdentity, Reply};
use super::super::commands::{CommitRejection, GroupType, ResponseSender};
use super::super::consumer_protocol::{JoinRejection, MemberError, Session};
use super::super::context::Context;
use super::super::engine::{JoinSpec, MemberProtocol, TopicPartition};
use super::super::options::{GROUP_BYTES_MAX, GroupOptions};
use super::super::records;
use super::{GroupState, PendingOutput};
use crate::error::{BrokerError, CapacityLimit};

const CUSTOM_ASSIGNOR: &str = "has classic members that are not consumers or use a custom assignor; stop them first, or use another group";
const MEMBER_ID_TAKEN: &str = "has a classic member with this member id";

fn too_many_members(members_max: usize) -> BrokerError {
    let (what, limit) = ("members of one group (groups.members)", members_max.to_string());
    BrokerError::Overloaded { what, limit }
}

impl GroupState {
    pub(super) fn non_classic_members(&self) -> impl Iterator<Item = &JoinSpec> {
        self.group.members.values().map(|member| &member.spec).filter(|spec| !spec.is_classic())
    }

    /// Adds a native or KIP-848 member to the engine, or updates it.
    pub(super) fn add_member(
        &mut self,
        context: Context<'_>,
        spec: JoinSpec,
        members_max: usize,
    ) -> Result<(), JoinRejection> {
        if !self.classic.can_be_managed() {
            return Err(JoinRejection::Incompatible(CUSTOM_ASSIGNOR));
        }
        if self.classic.contains(&spec.member_id) {
            return Err(JoinRejection::Incompatible(MEMBER_ID_TAKEN));
        }
        self.check_capacity(context, &spec, members_max).map_err(JoinRejection::Full)?;
        if !spec.static_id.is_empty() {
            // Remove the classic member that this instance may have been before it restarted. An
            // error only means that there was none.
            let instance = MemberIdentity { member_id: "", instance_id: Some(&spec.static_id) };
            let _ = self.classic.leave(context.now, instance);
        }
        self.group.join(context.now, spec);
        self.sync_classic_members(context);
        self.set_topics(context);
        Ok(())
    }

    /// Tries a join on a copy, so that the group never grows too large to store.
    fn check_capacity(
        &self,
        context: Context<'_>,
        spec: &JoinSpec,
        members_max: usize,
    ) -> Result<(), BrokerError> {
        let mut grown = self.group.clone();
        for spec in self.classic.specs() {
            grown.join(context.now, spec);
        }
        let members_before = grown.members.len();
        grown.join(context.now, spec.clone());
        if grown.members.len() > members_before.max(members_max) {
            return Err(too_many_members(members_max));
        }
        let partitions_max = records::partitions_max(&grown);
        grown.set_topics(|name| context.catalog.topic(name), partitions_max.unwrap_or(0));
        // A new member is rejected if not all of its partitions fit. An existing one stays when its
        // topics grow, and the surplus is left unassigned.
        let is_new = !self.group.members.contains_key(&spec.member_id);
        if partitions_max.is_none_or(|max| max < grown.partitions().count())
            || (is_new && grown.unassigned_over_limit() > 0)
        {
            let limit = format!("{GROUP_BYTES_MAX} bytes of members and partitions");
            return Err(CapacityLimit::GroupBytes.exceeded(limit));
        }
        Ok(())
    }

    /// Handles a classic `JoinGroup` request, and responds to it. Also fails with
    /// `Overloaded` if a limit rejected the member.
    pub(in crate::groups) fn join_classic(
        &mut self,
        context: Context<'_>,
        request: JoinRequest,
        options: &GroupOptions,
        reply_to: ResponseSender<Reply>,
        output: &mut PendingOutput,
    ) -> Result<(), BrokerError> {
        self.sync_classic_members(context);
        let sender = MemberIdentity {
            member_id: &request.member_id,
            instance_id: request.instance_id.as_deref(),
        };
        if let Err(error) = self.check_not_replaced(sender) {
            output.respond(reply_to, Ok(Reply::Error(error)));
            return Ok(());
        }
        let members_max = options.members_max;
        if self.classic.is_managed() {
            if !request.can_be_managed() {
                output.respond(reply_to, Ok(Reply::Error(ClassicError::InconsistentProtocol)));
                return Ok(());
            }
            let id = if request.member_id.is_empty() {
                &request.generated_id
            } else {
                &request.member_id
            };
            if let Err(limit) = self.check_capacity(context, &request.to_spec(id), members_max) {
                output.respond(reply_to, Ok(Reply::Error(ClassicError::GroupFull)));
                return Err(limit);
            }
        }
        match self.classic.join(context.now, request, options.initial_delay, members_max, reply_to)
        {
            true => Ok(()),
            false => Err(too_many_members(members_max)),
        }
    }

    /// Fences a classic member whose static id has passed to a member of another protocol. Given
    /// `UnknownMember` instead, it would join again and replace its successor.
    pub(in crate::groups) fn check_not_replaced(
        &self,
        sender: MemberIdentity<'_>,
    ) -> Result<(), ClassicError> {
        let holder = sender.instance_id.and_then(|id| self.group.static_member(id));
        match !sender.member_id.is_empty() && holder.is_some_and(|it| !it.is_classic()) {
            true => Err(ClassicError::FencedInstance),
            false => Ok(()),
        }
    }

    /// Handles `LeaveGroup`, with which administrators also remove KIP-848 members.
    pub(in crate::groups) fn leave_classic(
        &mut self,
        now: Duration,
        member: MemberIdentity<'_>,
    ) -> Result<(), ClassicError> {
        let spec = match member.instance_id {
            Some(instance_id) => self.group.static_member(instance_id),
            None => self.group.members.get(member.member_id).map(|member| &member.spec),
        };
        let Some(id) = spec.filter(|it| it.consumer().is_some()).map(|it| it.member_id.clone())
        else {
            return self.classic.leave(now, member);
        };
        if !member.member_id.is_empty() && member.member_id != id {
            return Err(ClassicError::FencedInstance);
        }
        self.group.leave(&id);
        Ok(())
    }

    /// Checks whether the sender of a Kafka `OffsetCommit` request may commit `partitions`.
    pub(in crate::groups) fn check_kafka_commit(
        &mut self,
        now: Duration,
        sender: MemberIdentity<'_>,
        generation: i32,
        partitions: impl Iterator<Item = TopicPartition>,
    ) -> Result<(), CommitRejection> {
        if self.consumer_spec(sender.member_id).is_some() {
            let new_session = Session::default();
            let session = self.sessions.get(sender.member_id).unwrap_or(&new_session);
            return match session.may_commit(&self.group, sender.member_id, generation, partitions) {
                true => Ok(()),
                false => Err(CommitRejection::Consumer(MemberError::StaleEpoch)),
            };
        }
        self.check_not_replaced(sender).map_err(CommitRejection::Classic)?;
        if !self.classic.contains(sender.member_id) && self.non_classic_members().next().is_some() {
            return Err(CommitRejection::Classic(ClassicError::UnknownMember));
        }
        self.classic.check_commit(now, sender, generation).map_err(CommitRejection::Classic)
    }

    /// Mirrors the classic members into the engine while the group also has non-classic members.
    /// Otherwise removes their entries.
    pub(super) fn sync_classic_members(&mut self, context: Context<'_>) {
        if self.non_classic_members().next().is_some() {
            self.classic.start_managing(context.now);
            let is_current = |spec: &JoinSpec| {
                self.group.members.get(&spec.member_id).is_some_and(|member| member.spec == *spec)
            };
            let changed: Vec<JoinSpec> =
                self.classic.specs().filter(|it| !is_current(it)).collect();
            if !changed.is_empty() {
                self.add_classic_entries(context, changed);
            }
        }
        // Check again: a classic member may just have replaced the last non-classic one.
        if self.non_classic_members().next().is_none() {
            self.classic.stop_managing(context.now);
        }
        let is_stale = |spec: &&JoinSpec| {
            spec.is_classic()
                && !(self.classic.is_managed() && self.classic.contains(&spec.member_id))
        };
        let stale = self.group.members.values().map(|member| &member.spec).filter(is_stale);
        for id in stale.map(|spec| spec.member_id.clone()).collect::<Vec<_>>() {
            self.group.leave(&id);
        }
    }

    /// Adds or updates the engine's entries. A new entry owns what its member already reads.
    fn add_classic_entries(&mut self, context: Context<'_>, specs: Vec<JoinSpec>) {
        let ids = specs.iter().map(|spec| spec.member_id.clone());
        let new: HashSet<String> = ids.filter(|id| !self.group.members.contains_key(id)).collect();
        for spec in specs {
            self.group.join(context.now, spec);
        }
        self.set_topics(context);
        for (id, partition) in self.classic.held_partitions(&self.group) {
            if new.contains(id) {
                self.group.adopt(id, partition);
            }
        }
    }

    /// Releases the revoked partitions that Kafka members no longer read. Unlike native members,
    /// they report what they hold, not what they release.
    pub(super) fn release_for_kafka_members(&mut self) {
        if self.group.is_stable() {
            return;
        }
        let held_by_classic: HashSet<_> =
            self.classic.held_partitions(&self.group).into_iter().collect();
        let sessions = &self.sessions;
        self.group.release_revoked(|spec, topic_id, partition| match &spec.protocol {
            MemberProtocol::Native => false,
            MemberProtocol::Classic => {
                !held_by_classic.contains(&(spec.member_id.as_str(), partition.clone()))
            }
            MemberProtocol::Consumer(consumer) => {
                consumer.is_suspended
                    || sessions
                        .get(&spec.member_id)
                        .is_some_and(|it| !it.holds(topic_id, partition.1))
            }
        });
    }

    /// Updates the group's type, which an empty group keeps. Returns whether it changed.
    pub(super) fn update_type(&mut self) -> bool {
        let has_kip848_members = self.non_classic_members().any(|spec| spec.consumer().is_some());
        let group_type = match has_kip848_members {
            true => GroupType::Consumer,
            false if self.is_empty() => return false,
            false => GroupType::Classic,
        };
        std::mem::replace(&mut self.group_type, group_type) != group_type
    }
}
