//! A recovery that loses a transaction's marker.

use super::Scenario;
use crate::cluster_suite::nodes::*;
use crate::harness::*;
use crate::kafka::transactions::client::*;
use crate::kafka::transactions::configure;
use crate::kafka::transactions::producer::*;

/// Recovers "orders" from a replica that has an aborted record, but not its marker.
async fn lose_abort_marker() -> (Scenario, KafkaClient, Producer) {
    let mut nodes = Nodes::start(configure).await;
    let raft_group = create_in_small_segments(&nodes, 3).await;
    let addresses = (0..3).map(|index| nodes.broker(index).kafka_addr().unwrap()).collect();
    let client = KafkaClient::new(addresses);
    let mut producer = Producer::init(&client, "billing", Protocol::Tv1).await;
    producer.write(0, "aborted").await;
    until("the first node having the record", || async {
        nodes.replica(0, raft_group).high_watermark() == 1
    })
    .await;
    nodes.stop(0).await;
    producer.end(ABORT).await;
    let mut scenario = Scenario { nodes, raft_group };
    scenario.recover().await;
    (scenario, client, producer)
}

#[tokio::test(flavor = "multi_thread")]
async fn next_transaction_of_the_same_epoch_does_not_commit_aborted_records() {
    let (_scenario, client, mut producer) = lose_abort_marker().await;
    assert_eq!(producer.try_add(0).await, OK);
    // The write succeeds only if the leader has already aborted the orphan.
    match producer.produce(0, "next").await {
        (OK, _) => producer.end(COMMIT).await,
        _ => producer.wait_for("CompleteAbort").await,
    }
    assert!(!client.committed(0).await.iter().any(|value| value == "aborted"));
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_that_no_coordinator_will_end_is_aborted() {
    let (_scenario, client, _) = lose_abort_marker().await;
    let mut other = Producer::init(&client, "shipping", Protocol::Tv2).await;
    other.write(0, "later").await;
    other.end(COMMIT).await;
    until("the orphan being aborted", || async { !client.committed(0).await.is_empty() }).await;
    assert_eq!(client.committed(0).await, ["later"]);
}
