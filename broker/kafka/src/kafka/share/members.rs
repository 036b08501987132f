//! ShareGroupHeartbeat and ShareGroupDescribe.

use std::collections::{BTreeSet, HashSet};

use uuid::Uuid;

use super::super::group_admin::{client_host, consumer_state};
use super::super::metadata::OPERATIONS_OMITTED;
use super::super::topic_key::read_topic_name;
use super::super::wire::{ProtocolError, Reader, THROTTLE_TIME_MS, Writer};
use super::super::{Kafka, errors};
use super::{ErrorField, wire_millis};
use crate::groups::{DescribedShareGroup, DescribedShareMember, ShareAssignment, ShareHeartbeat};

/// The name of Kafka's only assignor for share groups.
const ASSIGNOR_NAME: &str = "simple";
/// The byte that precedes a nullable structure.
const NULL_STRUCT: i8 = -1;
const PRESENT_STRUCT: i8 = 1;

struct HeartbeatRequest {
    group_id: String,
    member_id: String,
    member_epoch: i32,
    rack_id: Option<String>,
    subscribed_topic_names: Option<Vec<String>>,
}

impl HeartbeatRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self {
            group_id: body.string()?,
            member_id: body.string()?,
            member_epoch: body.i32()?,
            rack_id: body.nullable_string()?,
            subscribed_topic_names: body.nullable_list(read_topic_name)?,
        })
    }
}

#[derive(Default)]
struct HeartbeatResponse {
    error: ErrorField,
    member_id: Option<String>,
    member_epoch: i32,
    heartbeat_interval_ms: i32,
    /// `None` if it is unchanged.
    assignment: Option<ShareAssignment>,
}

impl HeartbeatResponse {
    fn write(&self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        self.error.write(out);
        out.nullable_string(self.member_id.as_deref());
        out.i32(self.member_epoch);
        out.i32(self.heartbeat_interval_ms);
        let Some(assignment) = &self.assignment else { return out.i8(NULL_STRUCT) };
        out.i8(PRESENT_STRUCT);
        let with_names = false;
        write_assignment(assignment, with_names, out);
    }
}

fn write_assignment(assignment: &ShareAssignment, with_names: bool, out: &mut Writer) {
    out.list(assignment, |out, (name, topic)| {
        out.uuid(Uuid::parse_str(&topic.id).unwrap_or_default());
        if with_names {
            out.string(name);
        }
        out.list(0..i32::try_from(topic.partitions).unwrap_or(i32::MAX), Writer::i32);
        out.tags();
    });
    out.tags();
}

struct DescribeRequest {
    group_ids: Vec<String>,
    include_authorized_operations: bool,
}

impl DescribeRequest {
    fn read(body: &mut Reader) -> Result<Self, ProtocolError> {
        Ok(Self {
            group_ids: body.list(Reader::string)?,
            include_authorized_operations: body.boolean()?,
        })
    }
}

struct DescribeResponse {
    groups: Vec<GroupDescription>,
}

#[derive(Default)]
struct GroupDescription {
    error: ErrorField,
    group_id: String,
    group_state: &'static str,
    group_epoch: i32,
    assignment_epoch: i32,
    assignor_name: &'static str,
    members: Vec<DescribedShareMember>,
    authorized_operations: i32,
}

impl From<DescribedShareGroup> for GroupDescription {
    fn from(group: DescribedShareGroup) -> Self {
        Self {
            group_state: consumer_state(group.status),
            group_epoch: group.epoch,
            assignment_epoch: group.epoch,
            assignor_name: ASSIGNOR_NAME,
            members: group.members,
            ..Self::default()
        }
    }
}

impl DescribeResponse {
    fn write(&self, out: &mut Writer) {
        out.i32(THROTTLE_TIME_MS);
        out.list(&self.groups, |out, group| {
            group.error.write(out);
            out.string(&group.group_id);
            out.string(group.group_state);
            out.i32(group.group_epoch);
            out.i32(group.assignment_epoch);
            out.string(group.assignor_name);
            out.list(&group.members, write_member);
            out.i32(group.authorized_operations);
            out.tags();
        });
    }
}

fn write_member(out: &mut Writer, member: &DescribedShareMember) {
    out.string(&member.member_id);
    out.nullable_string(Some(member.rack.as_str()).filter(|rack| !rack.is_empty()));
    out.i32(member.epoch);
    out.string(&member.client_id);
    out.string(&client_host(&member.client_host));
    out.list(&member.topics, |out, topic| out.string(topic));
    let with_names = true;
    write_assignment(&member.assignment, with_names, out);
    out.tags();
}

impl Kafka {
    pub(in crate::kafka) async fn share_group_heartbeat(
        &self,
        client_id: &str,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = HeartbeatRequest::read(body)?;
        let heartbeat = ShareHeartbeat {
            group: request.group_id,
            member_id: request.member_id.clone(),
            epoch: request.member_epoch,
            client_id: client_id.to_owned(),
            client_host: self.caller.host().to_owned(),
            rack: request.rack_id,
            topics: request.subscribed_topic_names.map(BTreeSet::from_iter),
        };
        let response = match self.service.share().heartbeat(&self.caller, heartbeat).await {
            Ok(accepted) => HeartbeatResponse {
                error: ErrorField::default(),
                member_id: Some(request.member_id),
                member_epoch: accepted.epoch,
                heartbeat_interval_ms: wire_millis(accepted.interval),
                assignment: accepted.is_new.then_some(accepted.assignment),
            },
            Err(error) => HeartbeatResponse {
                error: ErrorField::new(errors::code_for_member(&error), &error),
                ..HeartbeatResponse::default()
            },
        };
        response.write(out);
        Ok(())
    }

    pub(in crate::kafka) async fn describe_share_groups(
        &self,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let mut request = DescribeRequest::read(body)?;
        let mut seen = HashSet::new();
        request.group_ids.retain(|group_id| seen.insert(group_id.clone()));
        let mut groups = Vec::with_capacity(request.group_ids.len());
        for group_id in request.group_ids {
            let described = self.service.share().describe_group(&self.caller, &group_id).await;
            let authorized_operations =
                match request.include_authorized_operations && described.is_ok() {
                    true => self.service.groups().group_operations(&self.caller, &group_id),
                    false => OPERATIONS_OMITTED,
                };
            let description = described.map(GroupDescription::from).unwrap_or_else(|error| {
                let error = ErrorField::new(errors::code_for_group(&error), &error);
                GroupDescription { error, ..GroupDescription::default() }
            });
            groups.push(GroupDescription { group_id, authorized_operations, ..description });
        }
        DescribeResponse { groups }.write(out);
        Ok(())
    }
}
