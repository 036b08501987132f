//! The APIs of `kafka-transactions`: describing, listing and aborting.

use highwater_proto::v1::SettleAction;
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};

use super::reader::*;
use super::*;
use crate::queues::client::{DEAD_LETTERS, Queue};

const INVALID_REGULAR_EXPRESSION: i16 = 128;

pub(super) fn producers_request(partition: i32) -> DescribeProducersRequest {
    let topic = TopicRequest::default().with_name(topic_name(TOPIC));
    DescribeProducersRequest::default()
        .with_topics(vec![topic.with_partition_indexes(vec![partition])])
}

/// Builds a marker for partition 0.
pub(super) fn marker_request(producer: &Producer, is_commit: bool) -> WriteTxnMarkersRequest {
    let topic = WritableTxnMarkerTopic::default().with_name(topic_name(TOPIC));
    let marker = WritableTxnMarker::default()
        .with_producer_id(producer.id)
        .with_producer_epoch(producer.epoch)
        .with_transaction_result(is_commit)
        .with_topics(vec![topic.with_partition_indexes(vec![0])]);
    WriteTxnMarkersRequest::default().with_markers(vec![marker])
}

/// Returns the listed IDs in ascending order.
pub(super) async fn list(
    client: &KafkaClient,
    version: i16,
    request: ListTransactionsRequest,
) -> Vec<String> {
    let listed = client.expect(version, &request, OK).await.transaction_states;
    let mut names: Vec<String> = listed.iter().map(|it| it.transactional_id.to_string()).collect();
    names.sort();
    names
}

#[tokio::test(flavor = "multi_thread")]
async fn description_follows_the_transaction() {
    let (_broker, client) = start_node().await;
    let mut producer = Producer::init(&client, "shop", Protocol::Tv2).await;
    let empty = producer.describe().await;
    assert_eq!((empty.producer_id, empty.producer_epoch), (producer.id, 0));
    assert_eq!((empty.transaction_timeout_ms, empty.transaction_start_time_ms), (HOUR_MS, -1));
    producer.write(2, "a").await;
    producer.write(0, "b").await;
    producer.write_offset(1).await;
    let open = producer.describe().await;
    assert!(open.transaction_state.as_str() == "Ongoing" && open.transaction_start_time_ms > 0);
    let topics = open.topics.iter();
    let mut participants: Vec<(&str, i32)> =
        topics.flat_map(|it| it.partitions.iter().map(|at| (it.topic.as_str(), *at))).collect();
    participants.sort_unstable();
    assert_eq!(participants, [("__consumer_offsets", 0), (TOPIC, 0), (TOPIC, 2)]);
    producer.end(COMMIT).await;
    let complete = producer.describe().await;
    assert_eq!((complete.producer_epoch, complete.topics.len()), (1, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_reports_its_producers_and_their_open_transactions() {
    let (_broker, client) = start_node().await;
    let mut done = Producer::init(&client, "done", Protocol::Tv1).await;
    done.write(0, "a").await;
    done.end(COMMIT).await;
    let mut open = Producer::init(&client, "open", Protocol::Tv2).await;
    let first_offset = open.write(0, "b").await;
    open.write(0, "c").await;
    let response = client.expect(0, &producers_request(0), OK).await;
    let producers = &response.topics[0].partitions[0].active_producers;
    let state = |producer: &Producer| {
        let it = producers.iter().find(|it| it.producer_id == producer.id).unwrap();
        (
            it.producer_epoch,
            it.last_sequence,
            it.current_txn_start_offset,
            it.coordinator_epoch >= 0,
        )
    };
    assert_eq!(producers.len(), 2);
    assert_eq!([state(&done), state(&open)], [(0, 0, -1, true), (0, 1, first_offset, false)]);
    client.expect(0, &producers_request(9), UNKNOWN_TOPIC_OR_PARTITION).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_applies_every_filter() {
    let (_broker, client) = start_node_with(|config| config.transactions.partitions = 3).await;
    let idle = Producer::init(&client, "idle", Protocol::Tv2).await;
    let mut open = Producer::init(&client, "sink-1", Protocol::Tv2).await;
    let mut done = Producer::init(&client, "sink-2", Protocol::Tv2).await;
    open.write(0, "open").await;
    done.write(0, "done").await;
    done.end(COMMIT).await;
    let all = ListTransactionsRequest::default;
    let states =
        |names: &[&str]| all().with_state_filters(names.iter().map(|it| text(it)).collect());
    let pattern = |pattern: &str| all().with_transactional_id_pattern(Some(text(pattern)));
    for version in 0..=2 {
        assert_eq!(list(&client, version, all()).await, ["idle", "sink-1", "sink-2"]);
    }
    assert_eq!(list(&client, 0, states(&["Empty", "CompleteCommit"])).await, ["idle", "sink-2"]);
    let ids = vec![idle.id, open.id];
    assert_eq!(
        list(&client, 0, all().with_producer_id_filters(ids.clone())).await,
        ["idle", "sink-1"]
    );
    assert_eq!(
        list(&client, 0, states(&["Ongoing"]).with_producer_id_filters(ids)).await,
        ["sink-1"]
    );
    let unknown = client.expect(0, &states(&["Sleeping"]), OK).await;
    assert_eq!(
        (unknown.unknown_state_filters, unknown.transaction_states),
        (vec![text("Sleeping")], vec![])
    );
    until("the open transaction being 1 ms old", || async {
        list(&client, 1, all().with_duration_filter(1)).await == ["sink-1"]
    })
    .await;
    assert_eq!(list(&client, 1, all().with_duration_filter(HOUR_MS.into())).await, NO_VALUES);
    assert_eq!(list(&client, 2, pattern("sink-[0-9]")).await, ["sink-1", "sink-2"]);
    assert_eq!(list(&client, 2, pattern("sink")).await, NO_VALUES, "the whole ID must match");
    client.expect(2, &pattern("sink-["), INVALID_REGULAR_EXPRESSION).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn abort_marker_for_one_partition_aborts_the_whole_transaction() {
    for protocol in Protocol::BOTH {
        let (_broker, client) = start_node().await;
        let stale = Producer::init(&client, "shop", protocol).await;
        let mut producer = Producer::init(&client, "shop", protocol).await;
        producer.write(0, "stuck").await;
        producer.write(1, "stuck").await;
        assert_ne!(client.code(1, &marker_request(&producer, COMMIT)).await, OK);
        client.expect(1, &marker_request(&stale, ABORT), INVALID_PRODUCER_EPOCH).await;
        assert_eq!(producer.describe().await.transaction_state.as_str(), "Ongoing");
        client.expect(1, &marker_request(&producer, ABORT), OK).await;
        producer.wait_for("CompleteAbort").await;
        assert_eq!(producer.try_end(COMMIT).await, PRODUCER_FENCED);
        for partition in [0, 1] {
            assert_eq!(client.ends(partition).await, (2, 2));
            assert_eq!(client.committed(partition).await, NO_VALUES);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_topic_forgets_the_producers_of_deleted_queues() {
    let (broker, client) = start_node().await;
    broker.clients().publish(TOPIC, 0, &["job"]).await;
    let (queue, mut request) = (Queue::new(&broker.clients()), producers_request(0));
    request.topics[0].name = topic_name(DEAD_LETTERS);
    for _ in 0..2 {
        queue.create(&[]).await.unwrap();
        queue.settle(SettleAction::Reject, &queue.take(1).await).await;
        queue.until_counts(|counts| counts.dead_lettered == 1).await;
        let described = client.expect(0, &request, OK).await;
        assert_eq!(described.topics[0].partitions[0].active_producers.len(), 1);
        queue.delete().await.unwrap();
    }
}
