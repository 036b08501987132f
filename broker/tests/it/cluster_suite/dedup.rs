//! Idempotent producers: every leader recognises retries, also after a restart, and rejects invalid
//! sequences.

use std::time::Duration;

use highwater_proto::v1;

use super::nodes::*;
use super::publisher::send_to_leader;
use crate::harness::*;

/// Sends a batch to the partition's leader on a new stream, reusing the producer id.
async fn send(
    nodes: &Nodes,
    stamp: ProducerSequence,
    value: &str,
) -> Result<v1::ProduceAck, v1::ErrorDetail> {
    let batch = idempotent_batch(stamp, value.as_bytes());
    send_to_leader(nodes, "orders", stamp.id, v1::Acks::QuorumFsync, &batch).await
}

async fn new_producer(nodes: &Nodes) -> i64 {
    let init = v1::ProduceInit { idempotent: true, ..Default::default() };
    let mut stream = nodes.clients(1).produce_stream(init).await;
    stream.initialized().await.producer_id
}

#[tokio::test(flavor = "multi_thread")]
async fn first_producer_of_a_node_gets_an_id_without_the_metadata_majority() {
    let mut nodes = Nodes::start(|_| {}).await;
    // A lease has 1,000 IDs. Those that the cluster has not issued, or has withdrawn, count as lost.
    let is_leased = |id: &i64| !nodes.broker(1).node().may_have_lost_producer("orders", *id);
    let leases = || (1_000..10_000).step_by(1_000).filter(is_leased).count();
    until("a lease for each node", || async { leases() >= 3 }).await;
    nodes.stop(0).await;
    nodes.stop(2).await;
    assert_ne!(new_producer(&nodes).await, new_producer(&nodes).await);
}

#[tokio::test(flavor = "multi_thread")]
async fn new_producer_learns_why_a_node_has_no_id_for_it() {
    let mut nodes = Nodes::start(|_| {}).await;
    let node = nodes.broker(0).node().clone();
    node.create_assigned_topic("orders", 1, 1, vec![vec![1]], [].into()).await.unwrap();
    let client = nodes.client(0).await;
    nodes.stop(1).await;
    nodes.stop(2).await;
    while node.allocate_producer_id().await.is_ok() {}
    let producer = client.producer("orders").delivery_timeout(Duration::from_secs(8)).build();
    let error = producer.send("a").await.unwrap().await.unwrap_err().to_string();
    assert!(error.contains("cannot obtain an ID for a new producer"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_is_deduplicated_by_a_new_leader_and_after_a_full_restart() {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let group = nodes.groups("orders")[0];
    let id = new_producer(&nodes).await;
    let first = ProducerSequence { id, epoch: 0, sequence: 0 };
    let second = ProducerSequence { sequence: 1, ..first };
    let written = send(&nodes, first, "a").await.unwrap();
    assert_eq!((written.base_offset, written.duplicate), (0, false));
    let assert_known = async |nodes: &Nodes, stamp: ProducerSequence, value: &str, offset: i64| {
        let again = send(nodes, stamp, value).await.unwrap();
        assert_eq!((again.base_offset, again.duplicate), (offset, true), "{stamp:?}");
    };
    assert_known(&nodes, first, "a", 0).await;

    let leader = nodes.leader(group).await;
    nodes.transfer("orders", 0, (leader + 1) % 3).await;
    assert_known(&nodes, first, "a", 0).await;
    assert_eq!(send(&nodes, second, "b").await.unwrap().base_offset, 1);

    nodes.stop_all().await;
    nodes.run_all().await;
    assert_known(&nodes, second, "b", 1).await;
    assert_known(&nodes, first, "a", 0).await;

    // Every replica recognises the retries, whether or not it has led before.
    for index in 0..3 {
        nodes.transfer("orders", 0, index).await;
        assert_known(&nodes, first, "a", 0).await;
        assert_known(&nodes, second, "b", 1).await;
    }
    let fetched = nodes.clients(0).fetch("orders", 0, start()).await.unwrap();
    assert_eq!(values(&fetched.records), ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_leader_rejects_gaps_unknown_producers_and_old_epochs() {
    let nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let group = nodes.groups("orders")[0];
    let id = new_producer(&nodes).await;
    let unknown_producer = new_producer(&nodes).await;
    assert_ne!(id, unknown_producer);
    let stamp = ProducerSequence { id, epoch: 0, sequence: 0 };
    send(&nodes, stamp, "a").await.unwrap();
    // A new epoch of the producer restarts at sequence 0 and fences the old epoch.
    let newer = ProducerSequence { epoch: 1, ..stamp };
    let written = send(&nodes, newer, "b").await.unwrap();
    assert_eq!((written.base_offset, written.duplicate), (1, false));
    for _ in 0..2 {
        for (refused, reason) in [
            (ProducerSequence { sequence: 2, ..newer }, "OUT_OF_ORDER_SEQUENCE"),
            (ProducerSequence { epoch: 2, sequence: 1, ..newer }, "OUT_OF_ORDER_SEQUENCE"),
            (ProducerSequence { sequence: 1, ..stamp }, "PRODUCER_FENCED"),
            (stamp, "PRODUCER_FENCED"),
            (ProducerSequence { id: unknown_producer, epoch: 0, sequence: 5 }, "UNKNOWN_PRODUCER"),
        ] {
            let error = send(&nodes, refused, "no").await.unwrap_err();
            assert_eq!(error.reason, reason, "{refused:?}");
            assert!(!error.retriable && !error.may_have_been_written, "{error:?}");
        }
        let leader = nodes.leader(group).await;
        nodes.transfer("orders", 0, (leader + 1) % 3).await;
    }
    let fetched = nodes.clients(0).fetch("orders", 0, start()).await.unwrap();
    assert_eq!(values(&fetched.records), ["a", "b"]);
}
