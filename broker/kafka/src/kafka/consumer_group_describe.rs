//! ConsumerGroupDescribe, which describes the groups of type `consumer` (KIP-848).

use litemap::LiteMap;
use uuid::Uuid;

use super::group_admin::{client_host, consumer_state};
use super::metadata::OPERATIONS_OMITTED;
use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::groups::{
    DescribedGroup, DescribedMember, DescribedPartition, GroupType, MemberProtocol, member_epoch,
};

/// The values of a member's `MemberType` field.
const UNKNOWN_MEMBER_TYPE: i8 = -1;
const CLASSIC_MEMBER_TYPE: i8 = 0;
const CONSUMER_MEMBER_TYPE: i8 = 1;
/// The epoch shown for a static member that has left.
const SUSPENDED_EPOCH: i32 = -2;

struct DescribeRequest {
    groups: Vec<String>,
    include_authorized_operations: bool,
}

/// One group of the response.
struct GroupResult {
    name: String,
    /// The group, or an error code and message.
    described: Result<DescribedGroup, (i16, Option<String>)>,
    authorized_operations: i32,
}

impl Kafka {
    pub(super) async fn describe_consumer_groups(
        &self,
        version: i16,
        body: &mut Reader,
        out: &mut Writer,
    ) -> Result<(), ProtocolError> {
        let request = DescribeRequest {
            groups: body.list(Reader::string)?,
            include_authorized_operations: body.boolean()?,
        };
        let mut results = Vec::with_capacity(request.groups.len());
        for name in request.groups {
            let described =
                match self.service.groups().describe_kafka_group(&self.caller, &name).await {
                    Ok(group) if group.group_type == GroupType::Consumer => Ok(group),
                    // Clients then try DescribeGroups.
                    Ok(_) => Err((
                        errors::GROUP_ID_NOT_FOUND,
                        Some(format!("group '{name}' is a classic group")),
                    )),
                    Err(error) => Err((errors::code_for_group(&error), Some(error.to_string()))),
                };
            let authorized_operations =
                match request.include_authorized_operations && described.is_ok() {
                    true => self.service.groups().group_operations(&self.caller, &name),
                    false => OPERATIONS_OMITTED,
                };
            results.push(GroupResult { name, described, authorized_operations });
        }
        let throttle_time_ms = 0;
        out.i32(throttle_time_ms);
        out.list(&results, |out, result| write_group(version, result, out));
        Ok(())
    }
}

fn write_group(version: i16, result: &GroupResult, out: &mut Writer) {
    let (group, error) = (result.described.as_ref().ok(), result.described.as_ref().err());
    out.i16(error.map_or(errors::NONE, |(code, _)| *code));
    out.nullable_string(error.and_then(|(_, message)| message.as_deref()));
    out.string(&result.name);
    out.string(group.map_or("", |group| consumer_state(group.status)));
    // The coordinator computes the target assignment in the epoch that changes the group.
    let group_epoch = group.map_or(0, |group| member_epoch(group.epoch));
    let assignment_epoch = group_epoch;
    out.i32(group_epoch);
    out.i32(assignment_epoch);
    out.string(group.map_or("", |group| group.assignor.name()));
    let partitions = group.map_or(&[][..], |group| &group.partitions);
    out.list(group.map_or(&[][..], |group| &group.members), |out, member| {
        write_member(version, member, group_epoch, partitions, out);
    });
    out.i32(result.authorized_operations);
    out.tags();
}

fn write_member(
    version: i16,
    member: &DescribedMember,
    group_epoch: i32,
    partitions: &[DescribedPartition],
    out: &mut Writer,
) {
    let (consumer, member_type) = match &member.protocol {
        MemberProtocol::Consumer(consumer) => (Some(consumer), CONSUMER_MEMBER_TYPE),
        MemberProtocol::Classic => (None, CLASSIC_MEMBER_TYPE),
        MemberProtocol::Native => (None, UNKNOWN_MEMBER_TYPE),
    };
    let with_pattern = consumer.filter(|it| !it.pattern.is_empty());
    let named_topics: Vec<&String> = match with_pattern {
        Some(consumer) => consumer.named_topics.iter().collect(),
        None => member.topics.iter().collect(),
    };
    out.string(&member.member_id);
    out.nullable_string(Some(member.static_id.as_str()).filter(|id| !id.is_empty()));
    out.nullable_string(consumer.map(|it| it.rack.as_str()).filter(|rack| !rack.is_empty()));
    out.i32(if consumer.is_some_and(|it| it.is_suspended) { SUSPENDED_EPOCH } else { group_epoch });
    out.string(&member.client_id);
    out.string(&client_host(&member.client_host));
    out.list(named_topics, |out, topic| out.string(topic));
    out.nullable_string(with_pattern.map(|it| it.pattern.as_str()));
    write_assignment(partitions.iter().filter(|it| it.member_id == member.member_id), out);
    write_assignment(partitions.iter().filter(|it| it.target_member_id == member.member_id), out);
    if version >= 1 {
        out.i8(member_type);
    }
    out.tags();
}

fn write_assignment<'a>(
    partitions: impl Iterator<Item = &'a DescribedPartition>,
    out: &mut Writer,
) {
    let mut topics: LiteMap<(&str, &str), Vec<i32>> = LiteMap::new();
    for DescribedPartition { topic_partition: (topic, number), topic_id, .. } in partitions {
        let number = i32::try_from(*number).unwrap_or(i32::MAX);
        topics.entry((topic, topic_id)).or_default().push(number);
    }
    out.list(topics, |out, ((topic, topic_id), numbers)| {
        out.uuid(Uuid::parse_str(topic_id).unwrap_or_default());
        out.string(topic);
        out.list(numbers, |out, number| out.i32(number));
        out.tags();
    });
    out.tags();
}
