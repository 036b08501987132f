//! Transactions, tiering, compaction, permissions, quotas and metrics, on both kinds of stream.

use futures::{StreamExt, stream};
use highwater_client::queue::NewQueue;
use highwater_client::{Auth, Client, NewTopic, Quota, Record};
use highwater_proto::pubsub::v1::SubscribeRequest;
use tonic::Code;

use super::{Stub, Subscriber, event, open, publish};
use crate::access::SecuredBroker;
use crate::data_access::{new_key, with_key};
use crate::harness::{TestBroker, http_get, soon, start, until};
use crate::queues::client::{QUEUE, TOPIC};
use crate::remote_reads::TieredBroker;

/// The subscriptions of an unnamed and of a named stream.
const SUBSCRIPTIONS: [&str; 2] = ["", QUEUE];

fn stub_of(broker: &TestBroker) -> Stub {
    Stub::new(broker.clients().channel())
}

async fn client_of(broker: &TestBroker) -> Client {
    Client::connect(&broker.broker.client_addr().to_string()).await.unwrap()
}

async fn subscribe(broker: &TestBroker, subscription: &str) -> Subscriber {
    Subscriber::open(&mut stub_of(broker), open(TOPIC, subscription, "start")).await.unwrap()
}

async fn publish_values(broker: &TestBroker, values: &[&str]) {
    let events = values.iter().map(|value| event(None, value)).collect();
    publish(&mut stub_of(broker), TOPIC, events).await;
}

/// Asserts that the next responses deliver exactly these values, in order.
async fn assert_receives(subscriber: &mut Subscriber, expected: &[&str]) {
    let deliveries = subscriber.receive(expected.len()).await;
    let values: Vec<_> =
        deliveries.into_iter().map(|delivery| delivery.event.unwrap().value.unwrap()).collect();
    assert_eq!(values, expected);
}

/// Returns the value of a series, or 0 if it does not exist yet.
async fn metric(broker: &TestBroker, series: &str) -> f64 {
    let (_, page) = http_get(broker.broker.http_addr(), "/metrics").await;
    let prefix = format!("highwater_{series} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&prefix));
    value.map_or(0.0, |value| value.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_is_delivered_only_after_its_commit() {
    let broker = TestBroker::start().await;
    broker.clients().create_topic(TOPIC, 1).await;
    let client = client_of(&broker).await;
    let begin = async |value: &'static str| {
        let transaction = soon("beginning", client.transaction(value).begin()).await.unwrap();
        transaction.send(TOPIC, Record::new(value)).await.unwrap().await.unwrap();
        transaction
    };
    begin("aborted").await.abort().await.unwrap();
    publish_values(&broker, &["before"]).await;
    // A stream that read past an open transaction would also deliver the one that aborts later.
    let (committing, aborting) = (begin("committed").await, begin("aborted-later").await);
    publish_values(&broker, &["after"]).await;

    let mut subscribers = Vec::new();
    for subscription in SUBSCRIPTIONS {
        let mut subscriber = subscribe(&broker, subscription).await;
        assert_receives(&mut subscriber, &["before"]).await;
        subscribers.push(subscriber);
    }
    committing.commit().await.unwrap();
    for subscriber in &mut subscribers {
        assert_receives(subscriber, &["committed"]).await;
    }
    aborting.abort().await.unwrap();
    for subscriber in &mut subscribers {
        assert_receives(subscriber, &["after"]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_are_only_in_the_object_store_are_delivered_in_order() {
    // A broker for each stream, so that neither reads what the other has cached.
    for subscription in SUBSCRIPTIONS {
        let tiered = TieredBroker::start(|_| {}).await;
        let broker = &tiered.broker;
        broker.clients().create_topic(TOPIC, 1).await;
        for values in [["a", "b"], ["c", "d"]] {
            publish_values(broker, &values).await;
            tiered.offload(TOPIC).await;
        }
        let mut subscriber = subscribe(broker, subscription).await;
        publish_values(broker, &["new"]).await;
        assert_receives(&mut subscriber, &["a", "b", "c", "d", "new"]).await;
        assert!(metric(broker, "remote_downloaded_bytes_total").await > 0.0, "{subscription:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn compacted_topic_is_delivered_across_its_gaps() {
    let broker = TestBroker::start_with(|config| config.topics.retention_check_ms = 50).await;
    let topic = NewTopic::new(TOPIC)
        .partitions(1)
        .config("cleanup.policy", "compact")
        .config("segment.ms", "1")
        .config("min.cleanable.dirty.ratio", "0");
    client_of(&broker).await.admin().create_topic(topic).await.unwrap();
    let (clients, mut stub) = (broker.clients(), stub_of(&broker));
    // A value is its key and its offset. Compaction removes the second batch entirely.
    for values in [&["a0", "b1", "c2"][..], &["a3"], &["c4", "a5", "a6"]] {
        let events = values.iter().map(|value| event(Some(&value[..1]), value)).collect();
        publish(&mut stub, TOPIC, events).await;
    }
    until("the compaction", async || {
        let page = clients.fetch(TOPIC, 0, start()).await;
        page.is_ok_and(|page| page.records.iter().map(|record| record.offset).eq([1, 4, 6]))
    })
    .await;
    for subscription in SUBSCRIPTIONS {
        let deliveries = subscribe(&broker, subscription).await.receive(3).await;
        let offsets = deliveries.iter().map(|delivery| delivery.position.unwrap().offset);
        assert_eq!(offsets.collect::<Vec<_>>(), [1, 4, 6], "{subscription:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn revoking_consume_ends_a_live_stream() {
    let secured = SecuredBroker::start().await;
    let admin = secured.local.admin();
    admin.create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    admin.create_queue(NewQueue::new(QUEUE, TOPIC)).await.unwrap();
    let check = async |user: &str, subscription: &str, revoked: &str| {
        secured.user(user, &["consume topic orders", "consume queue charges"]).await;
        let key = new_key(&secured, user).await;
        let open_stream = async || {
            let mut first = SubscribeRequest::default();
            first.open = Some(open(TOPIC, subscription, ""));
            let requests = with_key(&key, stream::iter([first]).chain(stream::pending()));
            let mut responses = stub_of(&secured.broker).subscribe(requests).await?.into_inner();
            responses.message().await.map(|_confirmation| responses)
        };
        let mut responses = soon("the confirmation", open_stream()).await.unwrap();
        admin.withdraw(user, &revoked.parse().unwrap()).await.unwrap();
        let ending = async {
            loop {
                match responses.message().await {
                    Ok(response) => assert!(response.is_some(), "{user}'s stream ended with OK"),
                    Err(status) => return status,
                }
            }
        };
        // Any lost permission ends a stream with UNAVAILABLE, unless a read is denied first.
        let status = soon("the stream's end", ending).await;
        assert!(matches!(status.code(), Code::Unavailable | Code::PermissionDenied), "{status}");
        let status = soon("the denial", open_stream()).await.unwrap_err();
        assert_eq!(status.code(), Code::PermissionDenied, "{user}: {status}");
    };
    // Concurrently, because a node checks its streams' permissions only at intervals.
    tokio::join!(
        check("reader", "", "consume topic orders"),
        check("worker", QUEUE, "consume topic orders"),
        check("colleague", QUEUE, "consume queue charges"),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn delivery_is_charged_once_to_the_consume_quota() {
    let value = "x".repeat(10_000);
    for subscription in SUBSCRIPTIONS {
        let SecuredBroker { broker, local } = &SecuredBroker::start().await;
        local.admin().set_auth(Auth::Open).await.unwrap();
        broker.clients().create_topic(TOPIC, 1).await;
        publish_values(broker, &[&value]).await;
        let mut quota = Quota::new("*");
        quota.consume_bytes_per_s = Some(1);
        local.admin().set_quota(&quota).await.unwrap();

        assert_receives(&mut subscribe(broker, subscription).await, &[&value]).await;
        // The metric counts a delay when it is imposed, which here is one second for each byte.
        let charged = metric(broker, "throttled_seconds_total").await;
        assert!((9_000.0..11_000.0).contains(&charged), "{subscription:?}: {charged}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filtered_events_are_neither_charged_nor_counted_as_sent() {
    let (other, wanted) = ("x".repeat(5_000), "y".repeat(1_000));
    for (subscription, filtered) in [("", 2.0), (QUEUE, 0.0)] {
        let SecuredBroker { broker, local } = &SecuredBroker::start().await;
        local.admin().set_auth(Auth::Open).await.unwrap();
        broker.clients().create_topic(TOPIC, 1).await;
        let events = [("a", &other), ("b", &other), ("c", &wanted)];
        let events = events.map(|(key, value)| event(Some(key), value));
        publish(&mut stub_of(broker), TOPIC, events.into()).await;
        // At this rate, a charge for one filtered event would stall the stream for eight minutes.
        let mut quota = Quota::new("*");
        quota.consume_bytes_per_s = Some(10);
        local.admin().set_quota(&quota).await.unwrap();

        let mut request = open(TOPIC, subscription, "start");
        request.filter = "key=c".to_owned();
        let mut subscriber = Subscriber::open(&mut stub_of(broker), request).await.unwrap();
        assert_receives(&mut subscriber, &[&wanted]).await;
        assert!(metric(broker, "throttled_seconds_total").await > 90.0, "{subscription:?}");
        assert_eq!(metric(broker, "fetch_records_total").await, 1.0, "{subscription:?}");
        assert_eq!(metric(broker, "fetch_filtered_records_total").await, filtered);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_published_and_delivered_events() {
    const VALUES: [&str; 3] = ["a", "bb", "ccc"];
    for (subscription, queue_deliveries) in [("", 0.0), (QUEUE, 3.0)] {
        let broker = TestBroker::start().await;
        broker.clients().create_topic(TOPIC, 1).await;
        publish_values(&broker, &VALUES).await;
        let mut subscriber = subscribe(&broker, subscription).await;
        assert_receives(&mut subscriber, &VALUES).await;
        for (series, expected) in [
            ("produce_records_total", 3.0),
            ("fetch_records_total", 3.0),
            ("topic_fetch_bytes_total{topic=\"orders\"}", 6.0),
            ("queue_deliveries_total", queue_deliveries),
            ("streams{kind=\"pubsub\"}", 1.0),
        ] {
            assert_eq!(metric(&broker, series).await, expected, "{subscription:?}: {series}");
        }
    }
}
