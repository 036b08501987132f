//! Topic settings on three nodes: changes on a live topic, and creations that were rejected.

use highwater_broker::config::Config;
use highwater_proto::v1;

use super::nodes::*;
use crate::harness::*;
use crate::kafka::KafkaConnection;
use crate::kafka::topic_settings::new_topic;

const TOPIC: &str = "profiles";
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_CONFIG: i16 = 40;

fn configure(config: &mut Config) {
    config.kafka.listen = Some("127.0.0.1:0".into());
    config.topics.auto_create = true;
    config.topics.retention_check_ms = 50;
}

async fn connect(nodes: &Nodes, index: usize) -> KafkaConnection {
    KafkaConnection::connect(nodes.broker(index).kafka_addr().unwrap()).await
}

async fn set(nodes: &Nodes, config: &[(&str, &str)]) -> Result<(), tonic::Status> {
    let set = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    let request = v1::TopicServiceUpdateRequest { name: TOPIC.into(), set, ..Default::default() };
    nodes.clients(0).topics().update(request).await.map(drop)
}

async fn publish(nodes: &Nodes, topic: &str, keys: &[&'static str]) -> Result<(), tonic::Status> {
    let record = |key: &&'static str| v1::Record {
        key: Some((*key).into()),
        value: Some(vec![7; 10_000].into()),
        ..Default::default()
    };
    let records = keys.iter().map(record).collect();
    let request = v1::ProduceRequest { topic: topic.into(), records, ..Default::default() };
    nodes.clients(1).producer().produce(request).await.map(drop)
}

async fn offsets(nodes: &Nodes) -> Vec<i64> {
    nodes.fetch_all(0, TOPIC).await.iter().map(|record| record.offset).collect()
}

/// Waits until every replica has less than `bytes` on disk.
async fn until_smaller_than(nodes: &Nodes, bytes: u64) {
    let group = nodes.groups(TOPIC)[0];
    let is_smaller = |index| nodes.status(index, group).size_bytes < bytes;
    until("the removal of records on every node", || async { (0..3).all(is_smaller) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_topic_is_not_auto_created_by_any_node_or_protocol() {
    let mut nodes = Nodes::start(configure).await;
    let mut conn = connect(&nodes, 0).await;
    let unclean = [("unclean.leader.election.enable", "true")];
    let rejected = [
        new_topic("setting", &unclean),
        new_topic("replicas", &[]).with_replication_factor(5),
        new_topic("partitions", &[]).with_num_partitions(0),
    ];
    for topic in rejected {
        assert_ne!(conn.create_one(topic, false).await, 0);
    }
    assert_eq!(conn.create_one(new_topic("validated", &unclean), true).await, INVALID_CONFIG);
    for _ in 0..2 {
        for name in ["setting", "replicas", "partitions"] {
            for index in [2, 1, 0] {
                let code = connect(&nodes, index).await.look_up_or_create(name).await;
                assert_eq!(code, UNKNOWN_TOPIC_OR_PARTITION, "{name} on node {index}");
            }
            assert_eq!(reason(&publish(&nodes, name, &["a"]).await.unwrap_err()), "UNKNOWN_TOPIC");
        }
        nodes.stop_all().await;
        nodes.run_all().await;
    }
    let mut conn = connect(&nodes, 1).await;
    assert_eq!(conn.look_up_or_create("validated").await, 0, "validation changes nothing");
    assert_eq!(conn.create_one(new_topic("setting", &[]), false).await, 0);
    publish(&nodes, "setting", &["a"]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn cleanup_policy_changes_in_both_directions_on_a_live_topic() {
    let nodes = Nodes::start(configure).await;
    let config = [("message.timestamp.type", "LogAppendTime")];
    assert_eq!(connect(&nodes, 1).await.create_one(new_topic(TOPIC, &config), false).await, 0);
    publish(&nodes, TOPIC, &["a", "b", "c", "d", "a", "b", "c", "d"]).await.unwrap();

    // Only the deadline seals the segment. The second time, only the deadline starts the pass.
    set(&nodes, &[("cleanup.policy", "compact"), ("max.compaction.lag.ms", "100")]).await.unwrap();
    until_smaller_than(&nodes, 45_000).await;
    publish(&nodes, TOPIC, &["a"]).await.unwrap();
    until("the second pass", || async { offsets(&nodes).await == [5, 6, 7, 8] }).await;

    set(&nodes, &[("cleanup.policy", "delete"), ("segment.ms", "1")]).await.unwrap();
    publish(&nodes, TOPIC, &["a", "a", "b"]).await.unwrap();
    until("the new records", || async { offsets(&nodes).await == [5, 6, 7, 8, 9, 10, 11] }).await;
    set(&nodes, &[("retention.ms", "0")]).await.unwrap();
    until_smaller_than(&nodes, 5_000).await;
    // The log that follows the compacted part is freed from now on too.
    publish(&nodes, TOPIC, &["a"]).await.unwrap();
    until("the next deletion", || async {
        nodes.status(0, nodes.groups(TOPIC)[0]).log_start_offset == 13
    })
    .await;
    until_smaller_than(&nodes, 5_000).await;
}
