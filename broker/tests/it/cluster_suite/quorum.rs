//! Kafka's DescribeQuorum reports the metadata leader's knowledge through every node, and
//! DescribeCluster reports fenced nodes.

use highwater_broker::Broker;
use kafka_protocol::messages::describe_quorum_response::{PartitionData, ReplicaState};
use kafka_protocol::messages::{ApiKey, DescribeClusterRequest, MetadataRequest, ResponseKind};

use super::nodes::{Nodes, index_of};
use crate::harness::*;
use crate::kafka::KafkaConnection;
use crate::kafka::quorum::describe;

/// Describes the quorum through `broker` until `is_expected` holds.
async fn quorum(broker: &Broker, is_expected: impl Fn(&PartitionData) -> bool) -> PartitionData {
    let mut conn = KafkaConnection::connect(broker.kafka_addr().unwrap()).await;
    let described = async {
        loop {
            let mut response = describe(&mut conn, "__cluster_metadata").await;
            let partition = response.topics.pop().and_then(|mut topic| topic.partitions.pop());
            if let Some(partition) = partition.filter(&is_expected) {
                assert_eq!(response.nodes.len(), 3);
                return partition;
            }
        }
    };
    soon("the expected quorum", described).await
}

fn voter(quorum: &PartitionData, node: u64) -> &ReplicaState {
    quorum.current_voters.iter().find(|it| is_node(*it.replica_id, node)).unwrap()
}

fn is_node(wire_id: i32, node: u64) -> bool {
    u64::try_from(wire_id) == Ok(node)
}

fn is_caught_up(quorum: &PartitionData) -> bool {
    quorum.current_voters.iter().all(|it| it.log_end_offset == quorum.high_watermark)
}

/// Returns whether each node is fenced, and the number of brokers in Metadata.
async fn listed_brokers(broker: &Broker) -> (Vec<bool>, usize) {
    let mut conn = KafkaConnection::connect(broker.kafka_addr().unwrap()).await;
    let request = DescribeClusterRequest::default().with_include_fenced_brokers(true);
    let cluster = conn.send_request(ApiKey::DescribeCluster, 2, request.into()).await;
    let metadata = conn.send_request(ApiKey::Metadata, 9, MetadataRequest::default().into()).await;
    let (ResponseKind::DescribeCluster(cluster), ResponseKind::Metadata(metadata)) =
        (cluster, metadata)
    else {
        unreachable!()
    };
    (cluster.brokers.iter().map(|it| it.is_fenced).collect(), metadata.brokers.len())
}

async fn start() -> Nodes {
    Nodes::start(|config| config.kafka.listen = Some("127.0.0.1:0".into())).await
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_follower_keeps_its_position_while_the_high_watermark_advances() {
    let nodes = start().await;
    let mut before = PartitionData::default();
    for broker in nodes.running() {
        before = quorum(broker, |it| {
            is_caught_up(it) && is_node(*it.leader_id, broker.node().metadata_leader())
        })
        .await;
        assert_eq!((before.current_voters.len(), before.observers.len()), (3, 0));
    }
    let leader = index_of(u64::try_from(*before.leader_id).unwrap());
    let (stopped, other) = (nodes.broker((leader + 1) % 3), nodes.broker((leader + 2) % 3));
    stopped.stop().await;
    let address = nodes.broker(leader).client_addr().to_string();
    let admin = highwater_client::Client::connect(&address).await.unwrap().admin();
    for user in ["a", "b", "c"] {
        admin.add_user(user, None, &[]).await.unwrap();
    }
    let after = quorum(other, |it| {
        voter(it, other.node().id()).log_end_offset == it.high_watermark
            && voter(it, other.node().id()).last_caught_up_timestamp
                > voter(it, stopped.node().id()).last_caught_up_timestamp
    })
    .await;
    let behind = voter(&after, stopped.node().id());
    assert!(behind.log_end_offset + 3 <= after.high_watermark, "{after:?}");
    // A new leader would know nothing about the stopped node.
    if after.leader_epoch == before.leader_epoch {
        assert!(behind.log_end_offset >= before.high_watermark, "{after:?}");
        assert!((1..=behind.last_fetch_timestamp).contains(&behind.last_caught_up_timestamp));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_has_a_higher_epoch_and_a_minority_reports_an_error() {
    let nodes = start().await;
    let before = quorum(nodes.broker(0), is_caught_up).await;
    let leader = index_of(u64::try_from(*before.leader_id).unwrap());
    let (second, last) = (nodes.broker((leader + 1) % 3), nodes.broker((leader + 2) % 3));
    nodes.broker(leader).stop().await;
    let after = quorum(last, |it| it.leader_id != before.leader_id).await;
    assert!(after.leader_epoch > before.leader_epoch, "{after:?}");
    assert!(after.high_watermark > before.high_watermark, "{after:?}");

    second.stop().await;
    let mut conn = KafkaConnection::connect(last.kafka_addr().unwrap()).await;
    let response = describe(&mut conn, "__cluster_metadata").await;
    assert!(response.error_code != 0 && response.topics.is_empty(), "{response:?}");
    until("the node to be dead", || async { !last.node().is_alive(second.node().id()) }).await;
    until("a minority to list all nodes", || async { listed_brokers(last).await.1 == 3 }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn stopped_node_is_fenced_only_while_there_is_a_majority() {
    let nodes = start().await;
    for (index, expected) in [(2, (vec![false, false, true], 2)), (1, (vec![false; 3], 3))] {
        nodes.broker(index).stop().await;
        until("the list to change", || async { listed_brokers(nodes.broker(0)).await == expected })
            .await;
    }
    let (survivor, choice) = (nodes.broker(0), highwater_wire::v1::UploadsChoice::default());
    until("the recovery", || async {
        survivor.node().recovery().run("", 0, 1, choice).await.is_ok()
    })
    .await;
    until("the lost nodes to be fenced", || async { listed_brokers(survivor).await.1 == 1 }).await;
}
