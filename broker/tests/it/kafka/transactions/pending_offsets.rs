//! What pending offsets mean for native members, for operators and for a new coordinator.

use highwater_broker::Broker;
use highwater_proto::internal::ForwardTransactionOffsetsRequest;
use highwater_proto::internal::node_service_client::NodeServiceClient;
use highwater_proto::v1;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{ApiVersionsRequest, OffsetFetchRequest};
use tonic::Status;

use super::*;

/// Stops the broker, and starts another on its data.
async fn restart(TestBroker { broker, dir }: TestBroker) -> (TestBroker, KafkaClient) {
    soon("stopping", broker.stop()).await;
    drop(broker);
    let mut config = quick_config(&dir);
    configure(&mut config);
    let broker = Broker::start(config).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    let client = KafkaClient::new(vec![broker.kafka_addr().unwrap()]);
    (TestBroker { broker, dir }, client)
}

/// Commits an offset of partition 0 outside any transaction.
async fn commit(broker: &TestBroker, offset: i64) {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic = OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC));
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(text(GROUP)))
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let mut conn = KafkaConnection::connect_to(broker).await;
    let response = conn.send_request(ApiKey::OffsetCommit, 8, request.into()).await;
    let ResponseKind::OffsetCommit(response) = response else { unreachable!() };
    assert_eq!(response.topics[0].partitions[0].error_code, OK);
}

/// Sends only the first step of a native commit, as a node does that fails before the second.
async fn forward_offset(
    broker: &TestBroker,
    producer: &Producer,
    member_id: &str,
    partition: &v1::AssignedPartition,
    offset: i64,
) -> Result<(), Status> {
    let offset =
        v1::OwnedOffset { partition: Some(owned(partition)), offset, ..Default::default() };
    let mut request = tonic::Request::new(ForwardTransactionOffsetsRequest {
        name: producer.name.to_string(),
        producer: Some(v1::TransactionProducer {
            id: producer.id.0,
            epoch: producer.epoch.try_into().unwrap(),
        }),
        offsets: Some(v1::TransactionOffsets {
            group: GROUP.to_owned(),
            member_id: member_id.to_owned(),
            offsets: vec![offset],
        }),
    });
    let cluster_id = broker.broker.node().shared_view().cluster_id.parse().unwrap();
    request.metadata_mut().insert("highwater-cluster-id", cluster_id);
    let channel = Clients::connect(broker.broker.internal_addr()).channel();
    NodeServiceClient::new(channel).forward_transaction_offsets(request).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn native_member_gets_a_partition_only_after_the_marker_even_from_a_new_coordinator() {
    let (broker, client) = start_node().await;
    let producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    producer.write_offset(5).await;
    let (broker, client) = restart(broker).await;

    let mut member = broker.clients().join(GROUP, "a", TOPIC).await;
    let partitions = member.assignment().await.into_iter().map(|it| it.partition);
    assert_eq!(partitions.collect::<Vec<_>>(), [1, 2]);
    let all = OffsetFetchRequest::default().with_group_id(GroupId(text(GROUP))).with_topics(None);
    client.expect(7, &all.with_require_stable(true), UNSTABLE_OFFSET_COMMIT).await;

    client.expect(5, &producer.end_request(COMMIT), OK).await;
    assert_eq!(member.assigned(3, 0).await[0].committed_offset, Some(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_of_a_member_that_lost_its_partition_is_aborted() {
    let (broker, client) = start_node().await;
    let mut a = broker.clients().join(GROUP, "a", TOPIC).await;
    let first = a.assigned(3, 0).await.remove(0);
    a.commit(&first, 2).await;
    let producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    forward_offset(&broker, &producer, "a", &first, 5).await.unwrap();
    let behind = a.commit(&first, 3).await;
    assert_eq!(behind.error.unwrap().reason, "NOT_READY");

    a.send(v1::join_request::Message::Leave(v1::LeaveGroup {})).await;
    assert!(a.wait_closed().await.is_none());
    let mut b = broker.clients().join(GROUP, "b", TOPIC).await;
    assert_eq!(b.assigned(3, 0).await[0].committed_offset, Some(2));
    producer.wait_for("CompleteAbort").await;

    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    let stale = forward_offset(&broker, &producer, "a", &first, 5).await.unwrap_err();
    assert_eq!(reason(&stale), "MEMBER_FENCED");
    assert_eq!(client.group_offset(true).await, (OK, 2), "nothing is pending");
    producer.end(ABORT).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn later_commit_or_deletion_overrides_a_pending_offset() {
    let (broker, client) = start_node().await;
    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    producer.write_offset(9).await;
    let delete = v1::GroupServiceDeleteRequest { group: GROUP.to_owned() };
    broker.clients().groups().delete(delete).await.unwrap();
    producer.end(COMMIT).await;
    assert_eq!(client.group_offset(true).await, (OK, -1));

    producer.write_offset(9).await;
    commit(&broker, 4).await;
    assert_eq!(client.group_offset(true).await, (UNSTABLE_OFFSET_COMMIT, -1));
    producer.end(COMMIT).await;
    assert_eq!(client.group_offset(true).await, (OK, 4));
    let (_broker, client) = restart(broker).await;
    assert_eq!(client.group_offset(true).await, (OK, 4));
}

#[tokio::test]
async fn librdkafka_is_told_to_fetch_an_unstable_offset_again() {
    let (broker, client) = start_node().await;
    Producer::init(&client, "billing", Protocol::Tv2).await.write_offset(7).await;
    for (name, version, offset) in [
        ("librdkafka", "2.16.2", -1_000),
        ("confluent-kafka-python", "2.16.2-rdkafka-2.16.2", -1_000),
        ("apache-kafka-java", "4.1.0", -1),
    ] {
        let mut conn = KafkaConnection::connect_to(&broker).await;
        let hello = ApiVersionsRequest::default()
            .with_client_software_name(text(name))
            .with_client_software_version(text(version));
        conn.send_request(ApiKey::ApiVersions, 3, hello.into()).await;
        let request = OffsetFetchRequest::default()
            .with_group_id(GroupId(text(GROUP)))
            .with_require_stable(true)
            .with_topics(None);
        let response = conn.send_request(ApiKey::OffsetFetch, 7, request.into()).await;
        let ResponseKind::OffsetFetch(response) = response else { unreachable!() };
        let partition = &response.topics[0].partitions[0];
        let found = (partition.error_code, partition.committed_offset);
        assert_eq!(found, (UNSTABLE_OFFSET_COMMIT, offset), "{name}");
    }
}
