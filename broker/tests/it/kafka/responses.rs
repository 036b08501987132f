//! Details of responses that clients rely on. These are regression tests for differences from
//! Apache Kafka that `scripts/kafka/diff` found.

use kafka_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsTopic,
};
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    BrokerId, CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest,
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListOffsetsRequest,
    OffsetDeleteRequest,
};

use super::*;

impl KafkaConnection {
    /// Sends ListOffsets for a timestamp or sentinel. Returns the offset or the error code.
    async fn offset(&mut self, version: i16, time: i64) -> Result<i64, i16> {
        let partition = ListOffsetsPartition::default().with_timestamp(time);
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default().with_topics(vec![topic]);
        let response =
            self.send_request(ApiKey::ListOffsets, version, RequestKind::ListOffsets(request));
        let ResponseKind::ListOffsets(response) = response.await else { unreachable!() };
        let found = &response.topics[0].partitions[0];
        if found.error_code == 0 { Ok(found.offset) } else { Err(found.error_code) }
    }

    /// Deletes the records before `offset`. Returns the new log start offset or the error code.
    async fn delete_before(&mut self, offset: i64) -> Result<i64, i16> {
        let partition = DeleteRecordsPartition::default().with_offset(offset);
        let topic = DeleteRecordsTopic::default()
            .with_name(topic_name("orders"))
            .with_partitions(vec![partition]);
        let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
        let response =
            self.send_request(ApiKey::DeleteRecords, 1, RequestKind::DeleteRecords(request));
        let ResponseKind::DeleteRecords(response) = response.await else { unreachable!() };
        let done = &response.topics[0].partitions[0];
        if done.error_code == 0 { Ok(done.low_watermark) } else { Err(done.error_code) }
    }

    /// Creates topics. Returns each one's error code and partition count, in response order.
    async fn create(&mut self, topics: Vec<CreatableTopic>, is_dry: bool) -> Vec<(i16, i32)> {
        let request = CreateTopicsRequest::default().with_topics(topics).with_validate_only(is_dry);
        let response =
            self.send_request(ApiKey::CreateTopics, 7, RequestKind::CreateTopics(request)).await;
        let ResponseKind::CreateTopics(response) = response else { unreachable!() };
        response.topics.iter().map(|topic| (topic.error_code, topic.num_partitions)).collect()
    }

    /// Returns the value, type and source of a topic's setting.
    async fn setting(&mut self, topic: &str, key: &str) -> (String, i8, i8) {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_configuration_keys(Some(vec![text(key)]));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let response =
            self.send_request(ApiKey::DescribeConfigs, 4, RequestKind::DescribeConfigs(request));
        let ResponseKind::DescribeConfigs(response) = response.await else { unreachable!() };
        let found = &response.results[0].configs[0];
        (found.value.clone().unwrap().to_string(), found.config_type, found.config_source)
    }

    /// Sets (0), deletes (1), appends to (2) or subtracts from (3) a setting.
    async fn change(&mut self, topic: &str, key: &str, operation: i8, value: &str) -> i16 {
        let config = AlterableConfig::default()
            .with_name(text(key))
            .with_config_operation(operation)
            .with_value(Some(text(value)));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let request = RequestKind::IncrementalAlterConfigs(request);
        match self.send_request(ApiKey::IncrementalAlterConfigs, 1, request).await {
            ResponseKind::IncrementalAlterConfigs(response) => response.responses[0].error_code,
            _ => unreachable!(),
        }
    }
}

fn topic(name: &str, partitions: i32, replicas: i16) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas)
}

fn with_config(topic: CreatableTopic, key: &str, value: &str) -> CreatableTopic {
    let config = CreatableTopicConfig::default().with_name(text(key)).with_value(Some(text(value)));
    topic.with_configs(vec![config])
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_records_are_not_found_by_timestamp_and_deletion_is_idempotent() {
    let broker = start().await;
    broker.clients().create_topic("orders", 1).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    // One batch, which stays on disk until its last record is deleted.
    conn.produce("orders", -1, batch(&["a", "b", "c"])).await;
    assert_eq!((conn.offset(7, 1_000).await, conn.delete_before(2).await), (Ok(0), Ok(2)));
    assert_eq!((conn.offset(7, 1_000).await, conn.delete_before(1).await), (Ok(2), Ok(2)));
    assert_eq!((conn.delete_before(-1).await, conn.offset(7, 1_000).await), (Ok(3), Ok(-1)));
    assert_eq!(conn.delete_before(4).await, Err(1));
    // MAX_TIMESTAMP (-3) requires version 7.
    assert_eq!((conn.offset(6, -3).await, conn.offset(7, -3).await), (Err(35), Ok(-1)));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_record_is_not_retriable_and_is_identified() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let compacted = with_config(topic("keyed", 1, 1), "cleanup.policy", "compact");
    assert_eq!(conn.create(vec![compacted], false).await, [(0, 1)]);
    // These get INVALID_RECORD (87), because clients would retry CORRUPT_MESSAGE (2).
    assert_eq!(conn.produce("keyed", -1, Bytes::new()).await.0, 87);
    let request = produce("keyed", -1, batch(&["without a key"]));
    let ResponseKind::Produce(response) = conn.send_request(ApiKey::Produce, 9, request).await
    else {
        unreachable!()
    };
    let outcome = &response.responses[0].partition_responses[0];
    assert_eq!((outcome.error_code, outcome.record_errors[0].batch_index), (87, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_topics_get_the_same_error_codes_as_in_kafka() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let placed = |name: &str, replicas: &[(i32, i32)]| {
        let entry = |(index, node): &(i32, i32)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(*index)
                .with_broker_ids(vec![BrokerId(*node)])
        };
        topic(name, -1, -1).with_assignments(replicas.iter().map(entry).collect())
    };
    let wanted = vec![
        topic("none", 0, 1),
        topic("many", 1, 3),
        topic("default", -1, -1),
        placed("placed", &[(1, 1), (0, 1)]),
        placed("gap", &[(0, 1), (2, 1)]),
        placed("nobody", &[(0, 77)]),
    ];
    let dry_run = conn.create(wanted, true).await;
    assert_eq!(dry_run, [(37, -1), (38, -1), (0, 1), (0, 2), (39, -1), (39, -1)]);
    let twice = vec![topic("twice", 1, 1), topic("once", 1, 1), topic("twice", 2, 1)];
    assert_eq!(
        conn.create(twice, false).await,
        [(42, -1), (0, 1)],
        "a duplicate name is ambiguous"
    );
    let grow = |nodes: &[i32]| {
        let entry = |node: &i32| {
            CreatePartitionsAssignment::default().with_broker_ids(vec![BrokerId(*node)])
        };
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name("once"))
            .with_count(3)
            .with_assignments(Some(nodes.iter().map(entry).collect()));
        let request = CreatePartitionsRequest::default().with_topics(vec![topic]);
        RequestKind::CreatePartitions(request)
    };
    for (nodes, code) in [(&[1][..], 39), (&[1, 77], 39), (&[1, 1], 0)] {
        let response = conn.send_request(ApiKey::CreatePartitions, 1, grow(nodes)).await;
        let ResponseKind::CreatePartitions(response) = response else { unreachable!() };
        assert_eq!(response.results[0].error_code, code, "{nodes:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn validating_new_partitions_checks_the_partition_limit() {
    let broker = TestBroker::start_with(|config| {
        config.kafka.listen = Some("127.0.0.1:0".into());
        config.limits.partitions = 100;
    })
    .await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    assert_eq!(conn.create(vec![topic("small", 1, 1)], false).await, [(0, 1)]);
    let mut codes = Vec::new();
    for (count, validate_only) in [(2, true), (101, true), (101, false)] {
        let topic = CreatePartitionsTopic::default()
            .with_name(topic_name("small"))
            .with_count(count)
            .with_assignments(None);
        let request = CreatePartitionsRequest::default()
            .with_topics(vec![topic])
            .with_validate_only(validate_only);
        let request = RequestKind::CreatePartitions(request);
        let response = conn.send_request(ApiKey::CreatePartitions, 1, request).await;
        let ResponseKind::CreatePartitions(response) = response else { unreachable!() };
        codes.push(response.results[0].error_code);
    }
    assert!(codes[0] == 0 && codes[1] != 0 && codes[1] == codes[2], "{codes:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_only_settings_are_stored_and_lists_support_append_and_subtract() {
    let broker = start().await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let windowed = with_config(topic("windowed", 1, 1), "cleanup.policy", "compact,delete");
    assert_eq!(conn.create(vec![windowed], false).await, [(0, 1)], "as Kafka Streams does");
    let ratio = "min.cleanable.dirty.ratio";
    assert_eq!(conn.setting("windowed", ratio).await, ("0.5".into(), 6, 5));
    assert_eq!(conn.change("windowed", ratio, 0, "0.2").await, 0);
    assert_eq!(conn.setting("windowed", ratio).await, ("0.2".into(), 6, 1));
    assert_eq!(conn.change("windowed", ratio, 1, "").await, 0);
    assert_eq!(conn.setting("windowed", ratio).await, ("0.5".into(), 6, 5));
    assert_eq!(conn.change("windowed", "cleanup.policy", 3, "delete").await, 0);
    assert_eq!(conn.setting("windowed", "cleanup.policy").await, ("compact".into(), 7, 1));
    assert_eq!(conn.change("windowed", "cleanup.policy", 2, "delete").await, 0);
    assert_eq!(conn.setting("windowed", "cleanup.policy").await.0, "compact,delete");
    assert_eq!(
        conn.change("windowed", "retention.ms", 2, "5").await,
        40,
        "the setting is not a list"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_commit_metadata_and_deleting_subscribed_offsets_are_rejected() {
    let broker = start().await;
    broker.clients().create_topic("orders", 2).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let member = conn.join("billing", "").await.member_id;
    let generation = conn.join("billing", &member).await.generation_id;
    let sync = SyncGroupRequest::default()
        .with_group_id(GroupId(text("billing")))
        .with_generation_id(generation)
        .with_member_id(member.clone());
    conn.send_request(ApiKey::SyncGroup, 3, RequestKind::SyncGroup(sync)).await;
    let entry = |index: i32, metadata: usize| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(3)
            .with_committed_metadata(Some(text(&"x".repeat(metadata))))
    };
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![entry(0, 4_096), entry(1, 4_097)]);
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("billing")))
        .with_generation_id_or_member_epoch(generation)
        .with_member_id(member)
        .with_topics(vec![topic]);
    let response =
        conn.send_request(ApiKey::OffsetCommit, 7, RequestKind::OffsetCommit(request)).await;
    let ResponseKind::OffsetCommit(response) = response else { unreachable!() };
    let codes: Vec<i16> =
        response.topics[0].partitions.iter().map(|partition| partition.error_code).collect();
    assert_eq!(codes, [0, 12]);
    // The member's subscription cannot be decoded, so it might include this topic.
    let topic = OffsetDeleteRequestTopic::default()
        .with_name(topic_name("orders"))
        .with_partitions(vec![OffsetDeleteRequestPartition::default()]);
    let request = OffsetDeleteRequest::default()
        .with_group_id(GroupId(text("billing")))
        .with_topics(vec![topic]);
    let response =
        conn.send_request(ApiKey::OffsetDelete, 0, RequestKind::OffsetDelete(request)).await;
    let ResponseKind::OffsetDelete(response) = response else { unreachable!() };
    assert_eq!(response.topics[0].partitions[0].error_code, 86);
}
