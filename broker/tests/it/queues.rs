//! QueueService on one node: definitions, the life of a message, and operators' commands.

mod access;
pub(crate) mod client;
mod dead_letters;
mod log;
mod work;

use highwater_proto::v1::{self, QueueMessageState, QueuePartitionState, SettleAction, position};
use tonic::Code;

use self::client::*;
use crate::harness::*;

/// Starts a broker with the topic `orders` and its queue `charges`.
async fn start(partitions: u32, settings: &[(&str, &str)]) -> (TestBroker, Clients, Queue) {
    let broker = TestBroker::start().await;
    let clients = broker.clients();
    clients.create_topic(TOPIC, partitions).await;
    let queue = Queue::new(&clients);
    queue.create(settings).await.unwrap();
    (broker, clients, queue)
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_is_created_listed_changed_and_deleted() {
    let (_broker, clients, queue) = start(2, &[("lock", "120s")]).await;
    let first = queue.get().await.unwrap().queue.unwrap();
    assert_eq!((&first.overrides, first.partition_count), (&map(&[("lock", "2m")]), 2));
    assert_eq!(first.settings["max_deliveries"], "10");
    clients.fetch(DEAD_LETTERS, 0, crate::harness::start()).await.unwrap();

    let taken = queue.create(&[]).await.unwrap_err();
    assert_eq!((taken.code(), reason(&taken)), (Code::AlreadyExists, "QUEUE_EXISTS".into()));
    let create = async |request: v1::QueueServiceCreateRequest| {
        queue.grpc().create(request).await.unwrap().into_inner()
    };
    let found =
        create(v1::QueueServiceCreateRequest { if_not_exists: true, ..creation(&[]) }).await;
    assert_eq!((found.is_new, found.queue.as_ref()), (false, Some(&first)));
    for (name, validate_only) in [("mail", false), ("planned", true)] {
        let name = name.to_owned();
        create(v1::QueueServiceCreateRequest { name, validate_only, ..creation(&[]) }).await;
    }
    for (after, expected) in [("", (QUEUE, true)), (QUEUE, ("mail", false))] {
        let request =
            v1::QueueServiceListRequest { after: after.into(), count_max: 1, ..Default::default() };
        let page = queue.grpc().list(request).await.unwrap().into_inner();
        assert_eq!((page.queues[0].queue.as_ref().unwrap().name.as_str(), page.has_more), expected);
    }

    let changed = queue.update(&[("max_deliveries", "3")], &["lock"]).await.unwrap();
    assert_eq!(changed.overrides, map(&[("max_deliveries", "3")]));
    queue.delete().await.unwrap();
    assert_eq!(reason(&queue.get().await.unwrap_err()), "UNKNOWN_QUEUE");
    assert!(queue.create(&[]).await.unwrap().id > first.id);
    let stale = v1::QueueServiceDeleteRequest { name: QUEUE.into(), queue_id: first.id };
    assert_eq!(reason(&queue.grpc().delete(stale).await.unwrap_err()), "UNKNOWN_QUEUE");
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_name_their_field_and_change_nothing() {
    type Create = v1::QueueServiceCreateRequest;
    let (_broker, _, queue) = start(2, &[]).await;
    let new = |settings| Create { name: "new".into(), ..creation(settings) };
    let negative = position(position::At::Offset(-1));
    for (request, field) in [
        (Create { name: "a/b".into(), ..new(&[]) }, "queue name 'a/b'"),
        (Create { topic: "__audit".into(), ..new(&[]) }, "topic name"),
        (Create { start: negative, ..new(&[]) }, "start"),
        (new(&[("lock", "30")]), "setting 'lock'"),
        (new(&[("dead_letter_topic", TOPIC)]), "setting 'dead_letter_topic'"),
    ] {
        assert_invalid(queue.grpc().create(request).await, field);
    }
    let no_topic = queue.grpc().create(Create { topic: "other".into(), ..new(&[]) }).await;
    assert_eq!(reason(&no_topic.unwrap_err()), "UNKNOWN_TOPIC");
    assert_invalid(queue.update(&[("order", "key")], &[]).await, "setting 'order'");
    assert_invalid(queue.update(&[], &["nothing"]).await, "setting 'nothing'");
    assert_invalid(queue.receive(10_001, 0).await, "count_max");
    assert_invalid(queue.receive(1, 60_001).await, "wait_ms_max");
    assert_invalid(queue.seek(position::At::Offset(0)).await, "partition");
    assert_invalid(queue.retry(v1::QueueSelection::default()).await, "selection");
    let listed = queue.grpc().list(v1::QueueServiceListRequest::default()).await.unwrap();
    assert_eq!(listed.into_inner().queues.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn failing_message_is_dead_lettered_and_redriven() {
    let (_broker, clients, queue) = start(1, &[("max_deliveries", "2"), ("backoff", "0s")]).await;
    clients.publish(TOPIC, 0, &["good", "bad"]).await;
    let first = queue.take(2).await;
    assert_eq!(delivered(&first), ["good 1", "bad 1"]);
    assert!(queue.settle(SettleAction::Acknowledge, &first[..1]).await.is_empty());
    assert!(queue.settle(SettleAction::Retry, &first[1..]).await.is_empty());
    let second = queue.take(1).await;
    assert_eq!(delivered(&second), ["bad 2"]);
    for action in [SettleAction::Acknowledge, SettleAction::Reject, SettleAction::Extend] {
        assert_eq!(queue.settle(action, &first[1..]).await, ["STALE_RECEIPT"]);
    }
    assert!(queue.settle(SettleAction::Retry, &second).await.is_empty());
    queue.until_counts(|counts| counts.dead_lettered == 1 && counts.acknowledged == 2).await;
    let letters = clients.fetch(DEAD_LETTERS, 0, crate::harness::start()).await.unwrap().records;
    assert_eq!(values(&letters), ["bad"]);
    let why = letters[0].headers.iter().find(|header| header.key == "dead-letter-reason");
    assert_eq!(why.unwrap().value.as_deref(), Some(FAILURE.as_bytes()));

    assert_eq!(queue.redrive().await.unwrap().reopened, 1);
    assert_eq!(queue.redrive().await.unwrap().reopened, 0);
    assert_eq!(delivered(&queue.take(1).await), ["bad 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_messages_are_listed_in_pages_then_retried_or_skipped() {
    let (_broker, clients, queue) = start(2, &[("on_failure", "keep")]).await;
    for partition in 0..2 {
        clients.publish(TOPIC, partition, &["a", "b"]).await;
    }
    assert!(queue.settle(SettleAction::Reject, &queue.take(4).await).await.is_empty());
    let (mut listed, mut after) = (Vec::new(), None);
    for has_more in [true, false] {
        let page = queue.list_stuck(after, 3).await.unwrap();
        assert_eq!(page.has_more, has_more);
        listed.extend(page.messages);
        after =
            listed.last().map(|it| v1::QueueOffset { partition: it.partition, offset: it.offset });
    }
    let places: Vec<_> = listed.iter().map(|it| (it.partition, it.offset)).collect();
    assert_eq!(places, [(0, 0), (0, 1), (1, 0), (1, 1)]);
    assert_eq!((listed[0].state(), listed[0].reason.as_str()), (QueueMessageState::Stuck, FAILURE));

    let one = v1::QueueSelection { partition: Some(1), offsets: vec![0], all_stuck: false };
    assert_eq!(queue.skip(one).await.unwrap(), 1);
    let all = v1::QueueSelection { all_stuck: true, ..Default::default() };
    assert_eq!(queue.retry(all).await.unwrap(), 3);
    queue
        .until_counts(|counts| (counts.ready, counts.stuck, counts.acknowledged) == (3, 0, 1))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn seek_invalidates_receipts_and_pause_stops_deliveries() {
    let (_broker, clients, queue) = start(1, &[]).await;
    clients.publish(TOPIC, 0, &["a", "b"]).await;
    let before = queue.take(2).await;
    queue.update(&[("paused", "true")], &[]).await.unwrap();
    let is_paused = || async {
        queue.get().await.unwrap().partitions[0].state() == QueuePartitionState::Paused
    };
    until("the pause", is_paused).await;
    assert_eq!(queue.seek(position::At::Offset(1)).await.unwrap()[0].offset, 1);
    assert_eq!(queue.settle(SettleAction::Acknowledge, &before[1..]).await, ["STALE_RECEIPT"]);
    assert_eq!(queue.receive(1, 0).await.unwrap(), []);
    let beyond = queue.seek(position::At::Offset(3)).await.unwrap_err();
    assert_eq!(reason(&beyond), "OFFSET_OUT_OF_RANGE");
    queue.update(&[], &["paused"]).await.unwrap();
    assert_eq!(delivered(&queue.take(1).await), ["b 1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_follows_added_partitions_but_not_a_recreated_topic() {
    let (_broker, clients, queue) = start(1, &[]).await;
    queue.delete().await.unwrap();
    clients.publish(TOPIC, 0, &["old"]).await;
    let start = position(position::At::End(position::End {}));
    queue.grpc().create(v1::QueueServiceCreateRequest { start, ..creation(&[]) }).await.unwrap();
    clients.publish(TOPIC, 0, &["new"]).await;
    let grow =
        v1::TopicServiceUpdateRequest { name: TOPIC.into(), partitions: 2, ..Default::default() };
    clients.topics().update(grow).await.unwrap();
    clients.publish(TOPIC, 1, &["added"]).await;
    let mut messages = delivered(&queue.take(2).await);
    messages.sort();
    assert_eq!(messages, ["added 1", "new 1"]);

    let mut worker = queue.work(1).await.unwrap();
    clients.topics().delete(v1::TopicServiceDeleteRequest { name: TOPIC.into() }).await.unwrap();
    assert_eq!(reason(&worker.end().await.unwrap_err()), "QUEUE_TOPIC_DELETED");
    clients.create_topic(TOPIC, 1).await;
    assert_eq!(reason(&queue.receive(1, 0).await.unwrap_err()), "QUEUE_TOPIC_DELETED");
    assert!(queue.get().await.unwrap().queue.unwrap().is_topic_deleted);
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_report_backlog_and_outcomes() {
    let (broker, clients, queue) = start(1, &[("on_failure", "keep")]).await;
    clients.publish(TOPIC, 0, &["a", "b", "c"]).await;
    queue.settle(SettleAction::Reject, &queue.take(1).await).await;
    let expected = [
        r#"highwater_queue_messages{queue="charges",state="ready"} 2"#,
        r#"highwater_queue_messages{queue="charges",state="stuck"} 1"#,
        r#"highwater_queue_settlements_total{outcome="rejected"} 1"#,
        "highwater_queue_deliveries_total 1",
    ];
    until("the metrics", || async {
        let (_, page) = http_get(broker.broker.http_addr(), "/metrics").await;
        expected.iter().all(|line| page.lines().any(|it| it == *line))
    })
    .await;
}
