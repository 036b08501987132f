//! Kafka requests about consumer groups, sent as one user. All use partition 0 of their topics.

use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Encodable;

use super::User;
use crate::kafka::text;

/// Sends a request, and returns the response of the same API.
macro_rules! call {
    ($user:expr, $api:ident, $version:expr, $request:expr) => {
        match $user.kafka.send_request(ApiKey::$api, $version, RequestKind::$api($request)).await {
            ResponseKind::$api(response) => response,
            other => panic!("{other:?}"),
        }
    };
}

fn group_id(name: &str) -> GroupId {
    GroupId(text(name))
}

fn topic_name(name: &str) -> TopicName {
    TopicName(text(name))
}

/// Encodes version 0 of a consumer protocol message: a subscription or an assignment.
fn encode(message: &impl Encodable) -> Bytes {
    let mut encoded = BytesMut::new();
    encoded.put_i16(0);
    message.encode(&mut encoded, 0).unwrap();
    encoded.freeze()
}

/// Returns user data that contains the topic names, like that of Kafka's sticky assignor.
fn user_data(topics: &[&str], is_present: bool) -> Option<Bytes> {
    is_present.then(|| topics.join(",").into())
}

pub(super) fn subscription(topics: &[&str], has_user_data: bool) -> Bytes {
    let message = ConsumerProtocolSubscription::default()
        .with_topics(topics.iter().map(|topic| text(topic)).collect())
        .with_user_data(user_data(topics, has_user_data));
    encode(&message)
}

pub(super) fn assignment(topics: &[&str], has_user_data: bool) -> Bytes {
    let partition = |topic: &&str| {
        consumer_protocol_assignment::TopicPartition::default()
            .with_topic(topic_name(topic))
            .with_partitions(vec![0])
    };
    let message = ConsumerProtocolAssignment::default()
        .with_assigned_partitions(topics.iter().map(partition).collect())
        .with_user_data(user_data(topics, has_user_data));
    encode(&message)
}

impl User {
    pub(super) async fn find_coordinator(&mut self, group: &str) -> i16 {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        call!(self, FindCoordinator, 3, request).error_code
    }

    pub(super) async fn kafka_list(&mut self) -> Vec<String> {
        let response = call!(self, ListGroups, 5, ListGroupsRequest::default());
        assert_eq!(response.error_code, 0);
        response.groups.iter().map(|group| group.group_id.to_string()).collect()
    }

    pub(super) async fn kafka_describe(&mut self, group: &str, operations: bool) -> DescribedGroup {
        let request = DescribeGroupsRequest::default()
            .with_groups(vec![group_id(group)])
            .with_include_authorized_operations(operations);
        call!(self, DescribeGroups, 6, request).groups.remove(0)
    }

    pub(super) async fn kafka_delete_groups(&mut self, groups: &[&str]) -> Vec<i16> {
        let request = DeleteGroupsRequest::default()
            .with_groups_names(groups.iter().map(|group| group_id(group)).collect());
        call!(self, DeleteGroups, 2, request)
            .results
            .iter()
            .map(|result| result.error_code)
            .collect()
    }

    /// Commits from outside the group, and returns each topic's error code.
    pub(super) async fn kafka_commit(&mut self, group: &str, topics: &[&str], to: i64) -> Vec<i16> {
        let topic = |name: &&str| {
            let partition = OffsetCommitRequestPartition::default().with_committed_offset(to);
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![partition])
        };
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(-1)
            .with_topics(topics.iter().map(topic).collect());
        let response = call!(self, OffsetCommit, 9, request);
        response.topics.iter().map(|topic| topic.partitions[0].error_code).collect()
    }

    /// Sends OffsetFetch. Returns the group's error code, and each topic's name, offset and error
    /// code.
    pub(super) async fn kafka_fetch(
        &mut self,
        version: i16,
        group: &str,
        topics: Option<&[&str]>,
    ) -> (i16, Vec<(String, i64, i16)>) {
        if version < 8 {
            let topic = |name: &&str| {
                OffsetFetchRequestTopic::default()
                    .with_name(topic_name(name))
                    .with_partition_indexes(vec![0])
            };
            let request = OffsetFetchRequest::default()
                .with_group_id(group_id(group))
                .with_topics(topics.map(|topics| topics.iter().map(topic).collect()));
            let response = call!(self, OffsetFetch, version, request);
            let rows = response.topics.iter().map(|topic| {
                let partition = &topic.partitions[0];
                (topic.name.to_string(), partition.committed_offset, partition.error_code)
            });
            return (response.error_code, rows.collect());
        }
        let topic = |name: &&str| {
            OffsetFetchRequestTopics::default()
                .with_name(topic_name(name))
                .with_partition_indexes(vec![0])
        };
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(group_id(group))
            .with_topics(topics.map(|topics| topics.iter().map(topic).collect()));
        let request = OffsetFetchRequest::default().with_groups(vec![group]);
        let response = call!(self, OffsetFetch, version, request).groups.remove(0);
        let rows = response.topics.iter().map(|topic| {
            let partition = &topic.partitions[0];
            (topic.name.to_string(), partition.committed_offset, partition.error_code)
        });
        (response.error_code, rows.collect())
    }

    /// Sends OffsetDelete. Returns each topic's error code, or the group's if the whole request
    /// fails.
    pub(super) async fn kafka_delete_offsets(
        &mut self,
        group: &str,
        topics: &[&str],
    ) -> Result<Vec<i16>, i16> {
        let topic = |name: &&str| {
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(vec![OffsetDeleteRequestPartition::default()])
        };
        let request = OffsetDeleteRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics.iter().map(topic).collect());
        let response = call!(self, OffsetDelete, 0, request);
        match response.error_code {
            0 => Ok(response.topics.iter().map(|topic| topic.partitions[0].error_code).collect()),
            code => Err(code),
        }
    }

    /// Joins with version 3, the last one that admits a new member in a single request.
    pub(super) async fn join_classic(
        &mut self,
        group: &str,
        member_id: &str,
        topics: &[&str],
    ) -> JoinGroupResponse {
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text("sticky"))
            .with_metadata(subscription(topics, true));
        let request = JoinGroupRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(text(member_id))
            .with_session_timeout_ms(300_000)
            .with_rebalance_timeout_ms(300_000)
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        call!(self, JoinGroup, 3, request)
    }

    /// Syncs as `member`, assigning it `topics` if it leads. Returns its assignment.
    pub(super) async fn sync_classic(
        &mut self,
        group: &str,
        member: &JoinGroupResponse,
        topics: &[&str],
    ) -> Bytes {
        let own = SyncGroupRequestAssignment::default()
            .with_member_id(member.member_id.clone())
            .with_assignment(assignment(topics, true));
        let request = SyncGroupRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id(member.generation_id)
            .with_member_id(member.member_id.clone())
            .with_assignments(vec![own]);
        let response = call!(self, SyncGroup, 3, request);
        assert_eq!(response.error_code, 0);
        response.assignment
    }

    /// Becomes the only member of a stable classic group.
    pub(super) async fn lead_classic(&mut self, group: &str, topics: &[&str]) {
        let joined = self.join_classic(group, "", topics).await;
        assert_eq!(joined.error_code, 0);
        self.sync_classic(group, &joined, topics).await;
    }

    pub(super) async fn consumer_heartbeat(
        &mut self,
        group: &str,
        member_id: &str,
        epoch: i32,
        topics: Option<&[&str]>,
    ) -> ConsumerGroupHeartbeatResponse {
        let topics = topics.map(|topics| topics.iter().map(|name| topic_name(name)).collect());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(text(member_id))
            .with_member_epoch(epoch)
            .with_subscribed_topic_names(topics);
        call!(self, ConsumerGroupHeartbeat, 1, request)
    }

    /// Sends every kind of member request with a member ID that the group never issued. Returns the
    /// error codes.
    pub(super) async fn requests_of_an_unknown_member(
        &mut self,
        group: &str,
    ) -> [(&'static str, i16); 5] {
        let (id, member) = (group_id(group), text("unknown"));
        let sync =
            SyncGroupRequest::default().with_group_id(id.clone()).with_member_id(member.clone());
        let heartbeat =
            HeartbeatRequest::default().with_group_id(id.clone()).with_member_id(member.clone());
        let leave = LeaveGroupRequest::default().with_group_id(id).with_member_id(member);
        let consumer = self.consumer_heartbeat(group, "unknown", 1, None).await;
        [
            ("JoinGroup", self.join_classic(group, "unknown", &[]).await.error_code),
            ("SyncGroup", call!(self, SyncGroup, 3, sync).error_code),
            ("Heartbeat", call!(self, Heartbeat, 3, heartbeat).error_code),
            ("LeaveGroup", call!(self, LeaveGroup, 2, leave).error_code),
            ("ConsumerGroupHeartbeat", consumer.error_code),
        ]
    }
}
