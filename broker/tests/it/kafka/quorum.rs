//! DescribeQuorum on one node. `cluster/membership/quorum.rs` covers followers.

use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::{DescribeQuorumRequest, DescribeQuorumResponse};

use super::*;

pub(super) fn request(topic: &str) -> RequestKind {
    let topic = TopicData::default().with_topic_name(topic_name(topic));
    let topics = vec![topic.with_partitions(vec![PartitionData::default()])];
    RequestKind::DescribeQuorum(DescribeQuorumRequest::default().with_topics(topics))
}

pub(crate) async fn describe(conn: &mut KafkaConnection, topic: &str) -> DescribeQuorumResponse {
    let response = conn.send_request(ApiKey::DescribeQuorum, 2, request(topic)).await;
    let ResponseKind::DescribeQuorum(response) = response else { unreachable!() };
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_metadata_partition_has_a_quorum() {
    let broker = start().await;
    broker.clients().create_topic("orders", 1).await;
    let mut conn = KafkaConnection::connect_to(&broker).await;
    let response = describe(&mut conn, "orders").await;
    assert_eq!((response.error_code, response.topics[0].partitions[0].error_code), (0, 3));
    assert!(response.nodes.is_empty());
    let response = describe(&mut conn, "__cluster_metadata").await;
    let partition = &response.topics[0].partitions[0];
    let [voter] = &partition.current_voters[..] else { panic!("{partition:?}") };
    assert_eq!(voter.replica_id, partition.leader_id);
    assert!(partition.high_watermark > 0 && voter.log_end_offset >= partition.high_watermark);
    assert!(!voter.replica_directory_id.is_nil());
}
