//! Queues and their partition's log: compression, compaction, retention, restarts, and dead letters
//! whose topic or original is gone.

use highwater_proto::v1::{self, SettleAction, position};

use super::client::*;
use crate::harness::*;

/// Starts a broker that checks retention often, with the topic `orders` and its queue `charges`.
async fn start(topic: &[(&str, &str)], settings: &[(&str, &str)]) -> (TestBroker, Clients, Queue) {
    let broker = TestBroker::start_with(|config| config.topics.retention_check_ms = 50).await;
    let clients = broker.clients();
    let create = v1::TopicServiceCreateRequest {
        name: TOPIC.into(),
        partitions: 1,
        config: map(topic),
        ..Default::default()
    };
    clients.topics().create(create).await.unwrap();
    let queue = Queue::new(&clients);
    queue.create(settings).await.unwrap();
    (broker, clients, queue)
}

/// Publishes one compressed batch of keys and values.
async fn publish(clients: &Clients, records: impl IntoIterator<Item = (String, String)>) {
    let keyed =
        |(key, value): (String, String)| v1::Record { key: Some(key.into()), ..record(&value) };
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(0),
        records: records.into_iter().map(keyed).collect(),
        compression: v1::Compression::Zstd.into(),
        ..Default::default()
    };
    clients.producer().produce(request).await.unwrap();
}

async fn trim(clients: &Clients, offset: i64) {
    let to = position(position::At::Offset(offset));
    let request = v1::TopicServiceTrimRequest { name: TOPIC.into(), partition: 0, to };
    clients.topics().trim(request).await.unwrap();
}

async fn first_page(clients: &Clients, topic: &str) -> v1::FetchResponse {
    soon("a page", async {
        loop {
            // Retention may overtake the request.
            if let Ok(page) = clients.fetch(topic, 0, crate::harness::start()).await {
                return page;
            }
        }
    })
    .await
}

async fn acknowledge(queue: &Queue, messages: &[v1::QueueMessage]) {
    assert!(queue.settle(SettleAction::Acknowledge, messages).await.is_empty());
}

async fn is_reported_stuck(clients: &Clients) -> bool {
    let mut client = v1::inspection_service_client::InspectionServiceClient::new(clients.channel());
    let report = client.get_attention(v1::GetAttentionRequest {}).await.unwrap();
    report.get_ref().findings.iter().any(|it| it.kind == "queue_stuck" && it.name == QUEUE)
}

fn offsets(messages: &[v1::QueueMessage]) -> Vec<i64> {
    messages.iter().map(|message| message.receipt.unwrap().offset).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_stay_in_order_within_a_large_compressed_batch() {
    let (_broker, clients, queue) = start(&[], &[("order", "key")]).await;
    let records = (0..1_500).map(|offset| ((offset % 500).to_string(), format!("{offset:0500}")));
    publish(&clients, records).await;
    for round in 0..3 {
        let messages = queue.take(500).await;
        assert!(offsets(&messages).into_iter().eq(round * 500..(round + 1) * 500));
        assert_eq!(delivered(&messages)[499], format!("{:0500} 1", round * 500 + 499));
        assert_eq!(queue.receive(1, 0).await.unwrap(), []);
        acknowledge(&queue, &messages).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_messages_expire_under_the_topics_retention() {
    let topic =
        [("cleanup.policy", "compact"), ("segment.ms", "1"), ("min.cleanable.dirty.ratio", "0")];
    let (_broker, clients, queue) = start(&topic, &[("retention", "topic")]).await;
    for keys in [["a", "b", "c"], ["a", "c", "a"]] {
        publish(&clients, keys.map(|key| (key.to_owned(), "value".to_owned()))).await;
    }
    until("the compaction", || async {
        first_page(&clients, TOPIC).await.records.iter().map(|it| it.offset).eq([1, 4, 5])
    })
    .await;
    let messages = queue.take(3).await;
    assert_eq!(offsets(&messages), [1, 4, 5]);
    acknowledge(&queue, &messages).await;
    queue
        .until_counts(|counts| (counts.acknowledged, counts.expired, counts.ready) == (3, 3, 0))
        .await;
}

async fn configure(clients: &Clients, set: &[(&str, &str)]) {
    let update =
        v1::TopicServiceUpdateRequest { name: TOPIC.into(), set: map(set), ..Default::default() };
    clients.topics().update(update).await.unwrap();
}

/// Publishes records with one key, each too large to share a segment of 1 MiB.
async fn fill_segments(clients: &Clients, count: usize) {
    let records = vec![v1::Record { key: Some("k".into()), ..record(&"x".repeat(600 << 10)) }];
    let request = v1::ProduceRequest { topic: TOPIC.into(), records, ..Default::default() };
    for _ in 0..count {
        clients.producer().produce(request.clone()).await.unwrap();
    }
}

async fn until_first_offset(clients: &Clients, offset: i64) {
    until("the removal of older records", || async {
        first_page(clients, TOPIC).await.records.first().is_some_and(|it| it.offset == offset)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compaction_stops_before_the_stuck_locked_and_waiting_messages_of_a_holding_queue() {
    let settings = [("retention", "hold"), ("on_failure", "keep")];
    let (_broker, clients, queue) = start(&[("segment.bytes", "1048576")], &settings).await;
    fill_segments(&clients, 7).await;
    let messages = queue.take(4).await;
    acknowledge(&queue, &messages[..2]).await;
    assert!(queue.settle(SettleAction::Reject, &messages[2..3]).await.is_empty());
    configure(&clients, &[("cleanup.policy", "compact"), ("min.cleanable.dirty.ratio", "0")]).await;
    // Each pass keeps the last finished record, and all that follow.
    until_first_offset(&clients, 1).await;
    queue.skip(v1::QueueSelection { all_stuck: true, ..Default::default() }).await.unwrap();
    until_first_offset(&clients, 2).await;
    acknowledge(&queue, &messages[3..]).await;
    until_first_offset(&clients, 3).await;
    assert_eq!(offsets(&queue.take(3).await), [4, 5, 6]);
    queue.delete().await.unwrap();
    until_first_offset(&clients, 5).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unacknowledged_messages_outlast_retention_and_compaction() {
    let topic = [("segment.bytes", "1048576"), ("cleanup.policy", "compact,delete")];
    let (_broker, clients, queue) = start(&topic, &[("retention", "acknowledged")]).await;
    fill_segments(&clients, 4).await;
    let first = queue.take(1).await;
    configure(&clients, &[("retention.ms", "1"), ("retention.bytes", "1")]).await;
    acknowledge(&queue, &first).await;
    until_first_offset(&clients, 1).await;
    assert_eq!(offsets(&queue.take(3).await), [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_messages_expire_unless_they_are_in_flight() {
    let (_broker, clients, queue) = start(&[], &[]).await;
    clients.publish(TOPIC, 0, &["held", "lost", "lost", "kept"]).await;
    let held = queue.take(1).await;
    trim(&clients, 3).await;
    queue.until_counts(|it| (it.in_flight, it.expired, it.ready) == (1, 2, 1)).await;
    assert_eq!(queue.get().await.unwrap().partitions[0].ack_floor, 3);
    acknowledge(&queue, &held).await;
    assert_eq!(delivered(&queue.take(1).await), ["kept 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_survives_a_restart_after_acknowledged_segments_were_deleted() {
    let settings = [("retention", "acknowledged"), ("backoff", "0s"), ("on_failure", "keep")];
    let (TestBroker { broker, dir }, clients, queue) =
        start(&[("segment.ms", "1")], &settings).await;
    clients.publish(TOPIC, 0, &["first"]).await;
    acknowledge(&queue, &queue.take(1).await).await;
    until("the deletion", || async { first_page(&clients, TOPIC).await.log_start_offset == 1 })
        .await;
    clients.publish(TOPIC, 0, &["retried", "done", "stuck", "held"]).await;
    let messages = queue.take(4).await;
    let actions = [SettleAction::Retry, SettleAction::Acknowledge, SettleAction::Reject];
    for (action, message) in actions.into_iter().zip(messages.chunks(1)) {
        assert!(queue.settle(action, message).await.is_empty());
    }
    soon("stopping", broker.stop()).await;
    drop(broker);

    let broker = highwater_broker::Broker::start(quick_config(&dir)).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    let queue = Queue::new(&Clients::connect(broker.client_addr()));
    queue
        .until_counts(|it| (it.acknowledged, it.stuck, it.ready, it.in_flight) == (2, 1, 1, 1))
        .await;
    acknowledge(&queue, &messages[3..]).await;
    assert_eq!(delivered(&queue.take(1).await), ["retried 2"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_has_its_failure_time_and_a_republished_copy_the_original_time() {
    let (_broker, clients, queue) = start(&[], &[]).await;
    let records = vec![v1::Record { timestamp_ms: Some(1_000), ..record("old") }];
    let request = v1::ProduceRequest { topic: TOPIC.into(), records, ..Default::default() };
    clients.producer().produce(request).await.unwrap();
    assert!(queue.settle(SettleAction::Reject, &queue.take(1).await).await.is_empty());
    queue.until_counts(|counts| counts.dead_lettered == 1).await;
    let later = position::At::TimestampMs(2_000);
    let letters = clients.fetch(DEAD_LETTERS, 0, later).await.unwrap().records;
    assert_eq!(values(&letters), ["old"]);

    trim(&clients, 1).await;
    let request =
        v1::QueueServiceRedriveRequest { queue: QUEUE.into(), republish: true, count_max: 0 };
    assert_eq!(queue.grpc().redrive(request).await.unwrap().into_inner().republished, 1);
    assert_eq!(first_page(&clients, TOPIC).await.records[0].timestamp_ms, 1_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_letter_without_its_original_waits_to_be_republished() {
    let (_broker, clients, queue) = start(&[], &[]).await;
    clients.publish(TOPIC, 0, &["lost", "deleted", "kept"]).await;
    let messages = queue.take(3).await;
    assert!(queue.settle(SettleAction::Reject, &messages[1..]).await.is_empty());
    queue.until_counts(|counts| counts.dead_lettered == 2).await;
    trim(&clients, 2).await;
    assert!(queue.settle(SettleAction::Reject, &messages[..1]).await.is_empty());
    queue.until_counts(|counts| counts.dead_lettered == 3).await;
    let letters = first_page(&clients, DEAD_LETTERS).await.records;
    assert_eq!(values(&letters), ["deleted", "kept", ""]);
    assert!(letters[2].headers.iter().any(|header| header.key == "dead-letter-lost"));

    // Reopened, republished, missing and lost.
    for (republish, expected) in [(false, [1, 0, 1, 1]), (true, [0, 1, 0, 0]), (true, [0; 4])] {
        let request =
            v1::QueueServiceRedriveRequest { queue: QUEUE.into(), republish, count_max: 0 };
        let response = queue.grpc().redrive(request).await.unwrap().into_inner();
        assert_eq!(
            [response.reopened, response.republished, response.missing, response.lost],
            expected
        );
    }
    assert_eq!(delivered(&queue.take(2).await), ["kept 1", "deleted 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_is_stuck_while_no_topic_accepts_its_dead_letter() {
    let (_broker, clients, queue) = start(&[], &[]).await;
    clients.publish(TOPIC, 0, &["before", "after"]).await;
    queue.settle(SettleAction::Reject, &queue.take(1).await).await;
    queue.until_counts(|counts| counts.dead_lettered == 1).await;
    let delete = v1::TopicServiceDeleteRequest { name: DEAD_LETTERS.into() };
    clients.topics().delete(delete).await.unwrap();
    queue.settle(SettleAction::Reject, &queue.take(1).await).await;
    queue.until_counts(|counts| counts.stuck == 1).await;
    let stuck = queue.list_stuck(None, 0).await.unwrap().messages.remove(0);
    assert!(stuck.reason.starts_with(FAILURE) && stuck.reason.contains(DEAD_LETTERS), "{stuck:?}");
    until("the finding", || is_reported_stuck(&clients)).await;

    clients.create_topic(DEAD_LETTERS, 1).await;
    queue.retry(v1::QueueSelection { all_stuck: true, ..Default::default() }).await.unwrap();
    queue.settle(SettleAction::Reject, &queue.take(1).await).await;
    queue.until_counts(|counts| counts.dead_lettered == 2).await;
    assert_eq!(values(&first_page(&clients, DEAD_LETTERS).await.records), ["after"]);
    until("the end of the finding", || async { !is_reported_stuck(&clients).await }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn a_million_waiting_events_are_counted_and_delivered_from_either_end() {
    const BATCH_EVENTS: usize = 10_000;
    const EVENTS: u32 = 1_000_000;
    let (_broker, clients, queue) = start(&[], &[("order", "key")]).await;
    let request = v1::ProduceRequest {
        topic: TOPIC.into(),
        partition: Some(0),
        records: vec![record(""); BATCH_EVENTS],
        ..Default::default()
    };
    for _ in (0..EVENTS).step_by(BATCH_EVENTS) {
        clients.producer().produce(request.clone()).await.unwrap();
    }
    let events = u64::from(EVENTS);
    queue.until_counts(|counts| counts.ready == events).await;

    let finish_three_from = async |first: i64| {
        let messages = queue.take(3).await;
        let offsets = messages.iter().map(|message| message.receipt.unwrap().offset);
        assert_eq!(Vec::from_iter(offsets), [first, first + 1, first + 2]);
        assert!(queue.settle(SettleAction::Acknowledge, &messages).await.is_empty());
    };
    finish_three_from(0).await;
    queue.until_counts(|counts| (counts.ready, counts.acknowledged) == (events - 3, 3)).await;
    let last_three = i64::from(EVENTS) - 3;
    let to = position(position::At::Offset(last_three));
    let seek = v1::QueueServiceSeekRequest {
        queue: QUEUE.into(),
        partition: Some(0),
        position: to,
        unreported: 0,
    };
    let excessive = v1::QueueServiceSeekRequest { unreported: u64::MAX, ..seek.clone() };
    assert_eq!(
        queue.grpc().seek(excessive).await.unwrap_err().code(),
        tonic::Code::InvalidArgument
    );
    queue.grpc().seek(seek).await.unwrap();
    finish_three_from(last_three).await;
    queue.until_counts(|counts| (counts.ready, counts.in_flight) == (0, 0)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_messages_leave_neither_an_active_segment_nor_spares() {
    let (broker, clients, queue) =
        start(&[("segment.bytes", "2097152")], &[("retention", "acknowledged")]).await;
    let value = "x".repeat(512 << 10);
    for _ in 0..9 {
        clients.publish(TOPIC, 0, &[&value]).await;
    }
    for _ in 0..8 {
        acknowledge(&queue, &queue.take(1).await).await;
    }
    until("the deletion", || async { first_page(&clients, TOPIC).await.log_start_offset == 8 })
        .await;
    acknowledge(&queue, &queue.take(1).await).await;
    let raft_group =
        broker.broker.node().shared_view().topics.get(TOPIC).unwrap().partitions[0].group;
    let dir = broker.dir.path().join(format!("groups/{raft_group}"));
    until("the space", || async {
        let files = std::fs::read_dir(&dir).unwrap().filter_map(|it| it.ok()?.metadata().ok());
        files.map(|it| it.len()).sum::<u64>() < 512 << 10
    })
    .await;
}
