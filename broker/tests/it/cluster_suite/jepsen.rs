//! One regression test for each transaction bug that Jepsen has reported in Redpanda 21.10,
//! Bufstream 0.1 and Kafka.

use kafka_protocol::messages::ProduceRequest;

use super::kafka_transactions::{COORDINATOR, Cluster};
use crate::harness::*;
use crate::kafka::transactions::client::*;
use crate::kafka::transactions::producer::*;
use crate::kafka::transactions::reader::*;
use crate::kafka::transactions::start_node;

#[tokio::test(flavor = "multi_thread")]
async fn redpanda_batch_retried_at_a_new_leader_is_not_duplicated() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&client, "shop", protocol).await;
        let mut retrying = producer.clone();
        let offsets = [producer.write(0, "a").await, producer.write(0, "b").await];
        cluster.move_leader(TOPIC).await;
        assert_eq!([retrying.write(0, "a").await, retrying.write(0, "b").await], offsets);
        producer.end(COMMIT).await;
    }
    assert_eq!(client.committed(0).await, ["a", "b", "a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn redpanda_offset_of_an_uncommitted_entry_is_never_returned() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    producer.write(0, "replicated").await;
    let leader = cluster.leader(TOPIC, 0).await;
    cluster.stop_others(leader).await;
    let mut conn = cluster.connect(leader).await;
    let batch = producer.next_batch(0, "without a majority");
    // The second attempt is a duplicate of an entry that is not committed.
    for _ in 0..2 {
        conn.start_call(12, &batch.clone().with_timeout_ms(100)).await;
        let (code, offset) = produced(&conn.finish_call::<ProduceRequest>(12).await);
        assert!(PARTITION_RETRIES.contains(&code) && offset == -1, "{code}, {offset}");
    }
    cluster.nodes.run_all().await;
    assert_eq!(produced(&client.call(12, &batch).await), (OK, 1));
    producer.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["replicated", "without a majority"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn redpanda_aborted_records_are_not_read_from_any_leader() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    let mut aborting = Producer::init(&client, "aborting", Protocol::Tv1).await;
    let mut committing = Producer::init(&client, "committing", Protocol::Tv2).await;
    aborting.write(0, "aborted").await;
    committing.write(0, "interleaved").await;
    cluster.move_leader(TOPIC).await;
    aborting.write(0, "aborted").await;
    committing.end(COMMIT).await;
    aborting.end(ABORT).await;
    aborting.write(0, "next").await;
    aborting.end(COMMIT).await;
    for _ in 0..3 {
        cluster.move_leader(TOPIC).await;
        assert_eq!(client.committed(0).await, ["interleaved", "next"]);
        assert_eq!(client.committed_from(0, 2, 1 << 20).await, ["next"]);
        assert_eq!(values(&cluster.nodes.fetch_all(0, TOPIC).await), ["interleaved", "next"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn redpanda_commit_is_not_lost_if_all_nodes_stop_before_its_markers() {
    let mut cluster = Cluster::start(1).await;
    let client = cluster.client.clone();
    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    for partition in 0..3 {
        producer.write(partition, "committed").await;
    }
    producer.write_offset(4).await;
    cluster.stop_participant().await;
    assert_eq!(producer.try_end(COMMIT).await, OK);
    cluster.nodes.stop_all().await;
    cluster.nodes.run_all().await;
    // A successor must complete the commit, not abort it.
    Producer::init(&client, "shop", Protocol::Tv2).await;
    for partition in 0..3 {
        assert_eq!(client.committed(partition).await, ["committed"]);
        assert_eq!(client.ends(partition).await, (2, 2), "a resent marker is not appended again");
    }
    assert_eq!(client.group_offset(true).await, (OK, 4));
}

#[tokio::test(flavor = "multi_thread")]
async fn redpanda_commit_retried_at_a_new_coordinator_succeeds() {
    let cluster = Cluster::start(3).await;
    for protocol in Protocol::BOTH {
        let mut producer = Producer::init(&cluster.client, "shop", protocol).await;
        producer.write(0, "committed").await;
        let mut retrying = producer.clone();
        assert_eq!(producer.try_end(COMMIT).await, OK);
        cluster.move_leader(COORDINATOR).await;
        retrying.end(COMMIT).await;
        assert_eq!(retrying.epoch, producer.epoch);
    }
    assert_eq!(cluster.client.committed(0).await, ["committed"; 2]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bufstream_stable_offset_is_current_after_a_restart() {
    let mut cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    let mut producer = Producer::init(&client, "shop", Protocol::Tv1).await;
    producer.write(0, "committed").await;
    producer.write(1, "committed").await;
    producer.end(COMMIT).await;
    producer.write(1, "open").await;
    cluster.nodes.stop_all().await;
    cluster.nodes.run_all().await;
    // No write follows the restart that could refresh a cached offset.
    assert_eq!([client.ends(0).await, client.ends(1).await], [(2, 2), (2, 3)]);
    for partition in [0, 1] {
        assert_eq!(client.committed(partition).await, ["committed"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bufstream_failed_produce_never_returns_offset_zero() {
    let (_broker, client) = start_node().await;
    let mut fenced = Producer::init(&client, "shop", Protocol::Tv2).await;
    let mut current = Producer::init(&client, "shop", Protocol::Tv2).await;
    let mut idle = Producer::init(&client, "idle", Protocol::Tv1).await;
    let mut unknown = Producer::unknown(&client, "unknown", Protocol::Tv2);
    current.write(0, "stored at offset 0").await;
    current.next_batch(0, "skipped");
    for (version, request, code) in [
        (12, fenced.next_batch(0, "fenced"), INVALID_PRODUCER_EPOCH),
        (12, current.next_batch(0, "after a gap"), OUT_OF_ORDER_SEQUENCE_NUMBER),
        (12, current.next_batch(9, "no such partition"), UNKNOWN_TOPIC_OR_PARTITION),
        (12, unknown.next_batch(0, "unknown"), INVALID_PRODUCER_ID_MAPPING),
        (3, idle.next_batch(0, "not added"), INVALID_TXN_STATE),
        (11, idle.next_batch(1, "not added"), TRANSACTION_ABORTABLE),
    ] {
        assert_eq!(produced(&client.call(version, &request).await), (code, -1));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn bufstream_commit_is_not_confused_with_that_of_another_epoch() {
    let (_broker, client) = start_node().await;
    let mut expected = Vec::new();
    // Every producer has the same producer ID, and starts at the same sequence number.
    for (number, protocol) in Protocol::BOTH.repeat(2).into_iter().enumerate() {
        let mut fenced = Producer::init(&client, "shop", protocol).await;
        fenced.write(0, "fenced").await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        for value in [format!("{number}a"), format!("{number}b")] {
            producer.write(0, &value).await;
            assert_eq!(fenced.try_end(ABORT).await, PRODUCER_FENCED);
            producer.end(COMMIT).await;
            expected.push(value);
        }
    }
    assert_eq!(client.committed(0).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn bufstream_fetch_that_is_trimmed_to_size_loses_no_record() {
    let (_broker, client) = start_node().await;
    let mut producers = [
        Producer::init(&client, "old", Protocol::Tv1).await,
        Producer::init(&client, "new", Protocol::Tv2).await,
    ];
    let mut expected = Vec::new();
    for round in 0..3 {
        let outcomes = [round != 1, round != 0];
        for index in [0, 1, 0, 1] {
            let value = format!("{round}-{index}-{}", expected.len());
            let offset = producers[index].write(0, &value).await;
            expected.extend(outcomes[index].then_some((offset, value)));
        }
        for (producer, outcome) in producers.iter_mut().zip(outcomes) {
            producer.end(outcome).await;
        }
    }
    for bytes in [1, 250] {
        for from in 0..client.end_offset(READ_COMMITTED, 0).await {
            let rest = expected.iter().filter(|(offset, _)| *offset >= from);
            let rest: Vec<&str> = rest.map(|(_, value)| value.as_str()).collect();
            assert_eq!(client.committed_from(0, from, bytes).await, rest, "{bytes} from {from}");
        }
    }
}

/// KAFKA-17754. A TV1 request does not identify its transaction, so no broker can reject it.
#[tokio::test(flavor = "multi_thread")]
async fn kafka_late_end_affects_the_next_transaction_only_in_tv1() {
    for (protocol, code, state) in
        [(Protocol::Tv1, OK, "CompleteCommit"), (Protocol::Tv2, PRODUCER_FENCED, "Ongoing")]
    {
        let (_broker, client) = start_node().await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        producer.write(0, "first").await;
        let mut late = producer.clone();
        producer.end(COMMIT).await;
        producer.write(0, "second").await;
        assert_eq!(late.try_end(COMMIT).await, code);
        producer.wait_for(state).await;
        if protocol == Protocol::Tv2 {
            producer.end(ABORT).await;
            assert_eq!(client.committed(0).await, ["first"]);
        }
    }
}
