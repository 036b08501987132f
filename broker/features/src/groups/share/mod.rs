//! The membership of one share group (KIP-932), without clock or I/O.
//!
//! Every member is assigned all partitions of its topics, so nothing is ever revoked or balanced.
//! Which member gets a record is decided by the queues on the partitions' leaders.

mod calls;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::internal::{ShareGroupValue, ShareMemberValue};
use prost::Message;

pub(super) use self::calls::ShareCall;
use super::commands::{GroupStatus, GroupSummary, GroupType};
use super::consumer_protocol::{
    JOIN_EPOCH, JoinRejection, LEAVE_EPOCH, MemberError, TopicFilter, member_epoch,
};
use super::context::{Catalog, Context};
use super::engine::Topic;
use super::options::{GROUP_BYTES_MAX, LEADERSHIP_LEASE};
use super::records;
use crate::cluster::GroupConfig;
use crate::coordinator::EncodedRecord;
use crate::error::CapacityLimit;

/// A member's heartbeat. A `None` field is unchanged since its previous one.
#[derive(Clone, Debug, Default)]
pub struct ShareHeartbeat {
    pub group: String,
    pub member_id: String,
    /// The last member epoch that it received; 0 to join, or -1 to leave.
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    pub rack: Option<String>,
    pub topics: Option<BTreeSet<String>>,
}

/// Topics by name. A member may read all their partitions.
pub type ShareAssignment = BTreeMap<String, Topic>;

/// The response to a heartbeat.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ShareHeartbeatResponse {
    pub epoch: i32,
    pub interval: Duration,
    pub assignment: ShareAssignment,
    /// Whether the member does not have this assignment yet.
    pub is_new: bool,
}

/// The description of a share group.
#[derive(Debug)]
pub struct DescribedShareGroup {
    pub status: GroupStatus,
    pub epoch: i32,
    pub members: Vec<DescribedShareMember>,
}

/// The description of a member of a share group.
#[derive(Debug)]
pub struct DescribedShareMember {
    pub member_id: String,
    pub epoch: i32,
    pub client_id: String,
    pub client_host: String,
    /// Empty if it has none.
    pub rack: String,
    pub topics: Vec<String>,
    pub assignment: ShareAssignment,
}

/// The latest records of one share group.
#[derive(Debug, Default)]
pub(super) struct StoredShareGroup {
    pub(super) value: Option<ShareGroupValue>,
    pub(super) members: BTreeMap<String, ShareMemberValue>,
}

#[derive(Debug, Default)]
struct Member {
    stored: ShareMemberValue,
    last_heartbeat: Duration,
    /// The highest epoch in a request. A lower one belongs to a delayed request.
    received_epoch: i32,
    /// The epoch and assignment of this coordinator's last response.
    sent: Option<(i32, ShareAssignment)>,
}

impl Member {
    fn assignment(&self, catalog: &dyn Catalog) -> ShareAssignment {
        let existing = |name: &String| Some((name.clone(), catalog.topic(name)?));
        self.stored.topics.iter().filter_map(existing).collect()
    }
}

/// A share group. Its methods append the records that must be committed before the response.
#[derive(Debug, Default)]
pub(super) struct ShareGroup {
    /// No member has received a higher epoch.
    epoch: u64,
    members: BTreeMap<String, Member>,
    /// No session expires before this time.
    pub(super) due: Duration,
}

impl ShareGroup {
    /// Restores a stored group. Its members get a full session timeout to find this coordinator.
    pub(super) fn restore(now: Duration, stored: StoredShareGroup) -> Option<Self> {
        // The old coordinator may have kept renewing sessions for `LEADERSHIP_LEASE`.
        let last_heartbeat = now + LEADERSHIP_LEASE;
        let member = |(id, stored)| (id, Member { stored, last_heartbeat, ..Member::default() });
        let members = stored.members.into_iter().map(member).collect();
        Some(Self { epoch: stored.value?.epoch, members, due: Duration::ZERO })
    }

    pub(super) fn members(&self) -> usize {
        self.members.len()
    }

    pub(super) fn record(&self, name: &str) -> EncodedRecord {
        records::share_group(name, Some(&ShareGroupValue { epoch: self.epoch }))
    }

    /// Handles a heartbeat. The assignment covers only the topics that `is_visible` accepts.
    pub(super) fn heartbeat(
        &mut self,
        Context { name, now, catalog }: Context<'_>,
        request: ShareHeartbeat,
        mut is_visible: TopicFilter,
        (config, members_max): (&GroupConfig, usize),
        output: &mut Vec<EncodedRecord>,
    ) -> Result<ShareHeartbeatResponse, MemberError> {
        self.check_epoch(&request)?;
        let ShareHeartbeat { member_id, epoch, client_id, client_host, rack, topics, .. } = request;
        if epoch == LEAVE_EPOCH {
            self.remove(name, &member_id, output);
            return Ok(ShareHeartbeatResponse { epoch, ..Default::default() });
        }
        // Clients send their subscription again after an error.
        let is_full_request = topics.is_some();
        let mut stored =
            self.members.get(&member_id).map(|it| it.stored.clone()).unwrap_or_default();
        (stored.client_id, stored.client_host) = (client_id, client_host);
        stored.rack = rack.unwrap_or(stored.rack);
        stored.topics = topics.map_or(stored.topics, Vec::from_iter);
        let is_changed = self.members.get(&member_id).is_none_or(|it| it.stored != stored);
        if is_changed {
            self.check_capacity(&member_id, &stored, members_max)?;
        }
        let mut member = self.members.remove(&member_id).unwrap_or_default();
        (member.stored, member.last_heartbeat, member.received_epoch) = (stored, now, epoch);
        self.due = self.due.min(now + config.session_timeout());

        let mut assignment = member.assignment(catalog);
        assignment.retain(|topic, _| is_visible(topic));
        let is_reassigned = member.sent.as_ref().is_some_and(|(_, sent)| *sent != assignment);
        if is_changed || is_reassigned {
            self.advance_epoch(name, output);
        }
        if is_changed {
            output.push(records::share_member(name, &member_id, Some(&member.stored)));
        }
        // Otherwise the last response was lost, or came from another coordinator.
        let is_in_sync = member.sent.as_ref().is_some_and(|(sent, _)| *sent == epoch);
        let epoch = member_epoch(self.epoch);
        member.sent = Some((epoch, assignment.clone()));
        self.members.insert(member_id, member);
        let is_new = is_full_request || is_reassigned || !is_in_sync;
        Ok(ShareHeartbeatResponse {
            epoch,
            interval: config.heartbeat_interval(),
            assignment,
            is_new,
        })
    }

    fn check_epoch(&self, request: &ShareHeartbeat) -> Result<(), MemberError> {
        if request.epoch == JOIN_EPOCH {
            return Ok(());
        }
        let member = self.members.get(&request.member_id).ok_or(MemberError::Unknown)?;
        let valid = member.received_epoch..=member_epoch(self.epoch);
        match request.epoch == LEAVE_EPOCH || valid.contains(&request.epoch) {
            true => Ok(()),
            false => Err(MemberError::Fenced),
        }
    }

    fn check_capacity(
        &self,
        member_id: &str,
        stored: &ShareMemberValue,
        members_max: usize,
    ) -> Result<(), JoinRejection> {
        let others = || self.members.iter().filter(|(id, _)| *id != member_id);
        let bytes: usize = others().map(|(_, member)| member.stored.encoded_len()).sum();
        let limit = if !self.members.contains_key(member_id) && self.members() >= members_max {
            format!("{members_max} members (groups.members)")
        } else if bytes + stored.encoded_len() > GROUP_BYTES_MAX {
            format!("{GROUP_BYTES_MAX} bytes of members and subscriptions")
        } else {
            return Ok(());
        };
        Err(JoinRejection::Full(CapacityLimit::GroupBytes.exceeded(limit)))
    }

    fn advance_epoch(&mut self, name: &str, output: &mut Vec<EncodedRecord>) {
        self.epoch += 1;
        output.push(self.record(name));
    }

    fn remove(&mut self, name: &str, member_id: &str, output: &mut Vec<EncodedRecord>) {
        self.members.remove(member_id);
        self.advance_epoch(name, output);
        output.push(records::share_member(name, member_id, None));
    }

    /// Removes the members whose sessions have expired.
    pub(super) fn tick(
        &mut self,
        name: &str,
        now: Duration,
        session_timeout: Duration,
        output: &mut Vec<EncodedRecord>,
    ) {
        let deadline = |member: &Member| member.last_heartbeat + session_timeout;
        let expired = self.members.iter().filter(|(_, member)| deadline(member) <= now);
        for member_id in expired.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove(name, &member_id, output);
        }
        self.due = self.members.values().map(deadline).min().unwrap_or(Duration::MAX);
    }

    fn status(&self) -> GroupStatus {
        if self.members.is_empty() { GroupStatus::Empty } else { GroupStatus::Stable }
    }

    pub(super) fn summary(&self, name: &str) -> GroupSummary {
        GroupSummary {
            idle_for: Duration::ZERO,
            group: name.to_owned(),
            status: self.status(),
            members: self.members(),
            group_type: GroupType::Share,
            classic: None,
        }
    }

    pub(super) fn describe(&self, catalog: &dyn Catalog) -> DescribedShareGroup {
        let epoch = member_epoch(self.epoch);
        let members = self.members.iter().map(|(id, member)| {
            let ShareMemberValue { client_id, client_host, rack, topics } = member.stored.clone();
            DescribedShareMember {
                member_id: id.clone(),
                epoch: member.sent.as_ref().map_or(epoch, |(sent, _)| *sent),
                client_id,
                client_host,
                rack,
                topics,
                assignment: member.assignment(catalog),
            }
        });
        DescribedShareGroup { status: self.status(), epoch, members: members.collect() }
    }
}
