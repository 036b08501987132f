//! Tests the testing crate: real brokers, injected faults and the controllable clock.

use std::time::Duration;

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use highwater_client::event::Event;
use highwater_client::{Client, FetchOptions, NewTopic, Record, RetryPolicy, SendError, reason};
use highwater_testing::{Broker, Cluster, FaultPoint, InjectedError, soon, until};
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "order.placed", version = 2, key = "order_id")]
struct OrderPlaced {
    order_id: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, Event)]
#[event(name = "order.paid", key = "order_id")]
struct OrderPaid {
    order_id: String,
}

const TOPIC: &str = "orders";

async fn publish(client: &Client, value: &str) -> Result<i64, SendError> {
    let producer = client.producer(TOPIC).build();
    let sent = async { producer.send(("key", value.to_owned())).await?.await };
    soon("publishing", sent).await.map(|ack| ack.offset)
}

async fn values(cluster: &Cluster) -> Vec<String> {
    let text = |event: &highwater_client::Event| event.value_str().unwrap_or("?").to_owned();
    cluster.records(TOPIC).await.iter().map(text).collect()
}

#[tokio::test]
async fn a_restarted_broker_keeps_its_port_and_its_events() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 3).await;
    let client = broker.client().await;
    publish(&client, "a").await.unwrap();
    broker.restart().await;
    publish(&client, "b").await.unwrap();
    assert_eq!(values(&broker).await, ["a", "b"]);
    broker.stop().await;
}

#[tokio::test]
async fn killed_broker_is_unreachable_until_restarted() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    publish(&client, "a").await.unwrap();
    broker.kill(0).await;
    let timeout = Duration::from_millis(200);
    let producer = client.producer(TOPIC).delivery_timeout(timeout).build();
    let error = async { producer.send("lost").await?.await };
    assert!(soon("the delivery timeout", error).await.is_err());
    broker.start_node(0).await;
    publish(&client, "b").await.unwrap();
    assert_eq!(values(&broker).await, ["a", "b"]);
}

#[tokio::test]
async fn lost_response_is_reported_as_possibly_written() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    let producer = client.producer(TOPIC).delivery_timeout(Duration::from_secs(2)).build();
    soon("publishing", async { producer.send("a").await?.await }).await.unwrap();
    broker.faults().drop_responses();
    let error =
        soon("the delivery timeout", async { producer.send("b").await?.await }).await.unwrap_err();
    assert!(error.may_have_been_written(), "{error}");
    broker.faults().clear();
    assert_eq!(values(&broker).await, ["a", "b"]);
}

#[tokio::test]
async fn producer_survives_dropped_connections() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    let producer = client.producer(TOPIC).build();
    for number in 0..20 {
        if number % 5 == 0 {
            broker.faults().cut();
        }
        let sent = async { producer.send(number.to_string()).await?.await };
        soon("publishing", sent).await.unwrap();
    }
    let expected: Vec<String> = (0..20).map(|number| number.to_string()).collect();
    assert_eq!(values(&broker).await, expected);
}

#[tokio::test]
async fn connections_succeed_after_the_refuse_fault_is_cleared() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    broker.faults().refuse();
    let short_timeout = client.producer(TOPIC).delivery_timeout(Duration::from_millis(200)).build();
    let refused =
        soon("the delivery timeout", async { short_timeout.send("a").await?.await }).await;
    assert!(refused.is_err());
    broker.faults().clear();
    publish(&client, "b").await.unwrap();
}

#[tokio::test]
async fn republished_events_equal_the_originals() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 2).await;
    let producer = broker.client().await.producer(TOPIC).build();
    let record = Record::new("placed").with_key("k").with_header("ce_id", "1");
    soon("publishing", async { producer.send(record).await?.await }).await.unwrap();
    broker.publish_again(TOPIC).await;
    let records = broker.records(TOPIC).await;
    assert_eq!(records.len(), 2);
    let (first, again) = (&records[0], &records[1]);
    assert_ne!(first.offset, again.offset);
    assert_eq!(
        (&first.key, &first.value, &first.headers, first.timestamp_ms),
        (&again.key, &again.value, &again.headers, again.timestamp_ms)
    );
}

#[tokio::test]
async fn advancing_the_clock_triggers_retention() {
    let broker = Broker::start_with(|config| config.topics.retention_check_ms = 10).await;
    let topic = NewTopic::new(TOPIC).partitions(1).config("retention.ms", "3600000");
    broker.create(topic.config("segment.bytes", "1048576")).await;
    let client = broker.client().await;
    let large = "x".repeat(400_000);
    for _ in 0..8 {
        publish(&client, &large).await.unwrap();
    }
    let first = async || client.admin().get_topic(TOPIC).await.unwrap().partitions[0].clone();
    assert_eq!(first().await.log_start_offset, 0);
    broker.advance(Duration::from_secs(2 * 3600));
    until("the deletion of expired segments", async || first().await.log_start_offset > 0).await;
}

#[tokio::test]
async fn consumer_survives_leader_changes_and_failures() {
    let cluster = Cluster::start(3).await;
    cluster.create_topic(TOPIC, 1).await;
    let client = cluster.client().await;
    let mut events = client.consumer(TOPIC).subscribe().await.unwrap();
    publish(&client, "a").await.unwrap();
    let leader = cluster.move_leader(TOPIC, 0).await;
    publish(&client, "b").await.unwrap();
    cluster.kill(leader).await;
    publish(&client, "c").await.unwrap();
    cluster.start_node(leader).await;
    let mut read = Vec::new();
    while read.len() < 3 {
        match soon("reading", events.next()).await.unwrap() {
            Ok(event) => read.push(event.value_str().unwrap().to_owned()),
            Err(error) => assert!(error.is_retriable(), "{error}"),
        }
    }
    assert_eq!(read, ["a", "b", "c"]);
}

#[tokio::test]
async fn expect_published_returns_each_event_once_from_any_topic() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 3).await;
    broker.create_topic("payments", 1).await;
    let client = broker.client().await;
    let (orders, payments) = (client.producer(TOPIC).build(), client.producer("payments").build());
    for number in 1..=2 {
        let order_id = format!("o-{number}");
        let sent = async { orders.publish(&OrderPlaced { order_id }).await?.await };
        soon("publishing", sent).await.unwrap();
    }
    let late = {
        let paid = OrderPaid { order_id: "o-1".into() };
        tokio::join!(broker.expect_published::<OrderPaid>(), async {
            payments.publish(&paid).await.unwrap().await.unwrap();
        })
        .0
    };
    assert_eq!(late.order_id, "o-1");
    let mut placed = [
        broker.expect_published::<OrderPlaced>().await.order_id,
        broker.expect_published::<OrderPlaced>().await.order_id,
    ];
    placed.sort();
    assert_eq!(placed, ["o-1", "o-2"]);
    assert_eq!(broker.published::<OrderPlaced>().await.len(), 2);

    let record = &broker.records(TOPIC).await[0];
    assert_eq!(record.event_type(), Some("order.placed.v2"));
    assert_eq!(record.header_str("ce_source"), Some("/test"));
    assert_eq!(record.header_str("ce_specversion"), Some("1.0"));
    assert_eq!(record.header_str("ce_id").map(str::len), Some(32));
    assert_eq!(record.header_str("ce_partitionkey"), record.key_str());
}

#[tokio::test]
async fn publish_succeeds_after_retriable_errors() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    for injected in
        [InjectedError::Overloaded, InjectedError::DiskFull, InjectedError::OutcomeUnknown]
    {
        broker.inject_error(FaultPoint::Publish, TOPIC, injected);
        let short_timeout =
            client.producer(TOPIC).delivery_timeout(Duration::from_millis(300)).build();
        let is_unknown = injected == InjectedError::OutcomeUnknown;
        // If the timeout expires while an attempt is in flight, the outcome is unknown whatever the
        // injected error. Retry until it expires between attempts.
        until("a timeout between attempts", || async {
            let error = short_timeout.send("lost").await.unwrap().await.unwrap_err();
            error.may_have_been_written() == is_unknown
        })
        .await;

        broker.inject_errors(3, FaultPoint::Publish, TOPIC, injected);
        publish(&client, &format!("{injected:?}")).await.unwrap();
    }
    assert_eq!(values(&broker).await, ["Overloaded", "DiskFull", "OutcomeUnknown"]);
}

#[tokio::test]
async fn permanent_error_is_returned_immediately() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    for (injected, may_be_written) in
        [(InjectedError::TooLarge, false), (InjectedError::Internal, true)]
    {
        broker.inject_error(FaultPoint::Publish, TOPIC, injected);
        let error = publish(&client, "lost").await.unwrap_err();
        assert!(!error.is_retriable(), "{injected:?}: {error}");
        assert_eq!(error.may_have_been_written(), may_be_written, "{injected:?}: {error}");
    }
    broker.clear_errors();
    publish(&client, "a").await.unwrap();
    assert_eq!(values(&broker).await, ["a"]);
}

#[tokio::test]
async fn consumer_resumes_at_its_position_after_read_errors() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    let mut events = client.consumer(TOPIC).subscribe().await.unwrap();
    publish(&client, "a").await.unwrap();
    let first = soon("reading", events.next()).await.unwrap().unwrap();
    assert_eq!(first.value_str(), Some("a"));

    broker.inject_error(FaultPoint::Read, TOPIC, InjectedError::Overloaded);
    publish(&client, "b").await.unwrap();
    let admin = client.admin();
    let fetched = admin.fetch(TOPIC, 0, FetchOptions::default());
    let error = soon("the injected error", fetched).await.unwrap_err();
    assert_eq!(error.reason(), reason::OVERLOADED);
    broker.clear_errors();
    let next = async {
        loop {
            match events.next().await.unwrap() {
                Ok(event) => return event,
                Err(error) => assert!(error.is_retriable(), "{error}"),
            }
        }
    };
    assert_eq!(soon("the next event", next).await.value_str(), Some("b"));
}

#[tokio::test]
async fn call_that_times_out_during_a_retry_returns_the_brokers_error() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    // Without a backoff, the timeout expires during an attempt rather than between two.
    let retry = RetryPolicy { backoff_first: Duration::ZERO, backoff_max: Duration::ZERO };
    let client = Client::builder().servers(broker.servers()).retry_policy(retry);
    let client = client.request_timeout(Duration::from_secs(5)).connect().await.unwrap();
    broker.inject_error(FaultPoint::Read, TOPIC, InjectedError::Overloaded);
    broker.faults().delay(Duration::from_millis(100));
    let error = client.admin().fetch(TOPIC, 0, FetchOptions::default()).await.unwrap_err();
    assert_eq!(error.reason(), reason::OVERLOADED);
}

#[tokio::test]
async fn rejected_commit_is_stored_once_the_error_clears() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let client = broker.client().await;
    for value in ["a", "b"] {
        publish(&client, value).await.unwrap();
    }
    let mut events = client.consumer(TOPIC).group("billing").subscribe().await.unwrap();
    soon("reading", events.next()).await.unwrap().unwrap();
    let second = soon("reading", events.next()).await.unwrap().unwrap();
    assert_eq!(second.value_str(), Some("b"));

    broker.inject_error(FaultPoint::Commit, TOPIC, InjectedError::DiskFull);
    let error = soon("the injected error", events.commit()).await.unwrap_err();
    assert_eq!(error.reason(), reason::DISK_FULL);
    let admin = client.admin();
    let stored = soon("fetching offsets", admin.group_offsets("billing")).await.unwrap();
    assert!(stored.iter().all(|it| it.offset == 0), "{stored:?}");

    broker.clear_errors();
    soon("closing", events.close()).await;
    let stored = soon("fetching offsets", admin.group_offsets("billing")).await.unwrap();
    assert_eq!(stored.iter().map(|committed| committed.offset).collect::<Vec<_>>(), [2]);
}

#[tokio::test]
async fn stalled_broker_delays_events_but_loses_none() {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, 1).await;
    let producer = broker.client().await.producer(TOPIC).build();
    soon("publishing", async { producer.send("a").await?.await }).await.unwrap();
    broker.faults().stall();
    let mut sent = Box::pin(async { producer.send("b").await?.await });
    assert!(tokio::time::timeout(Duration::from_millis(300), &mut sent).await.is_err());
    broker.faults().clear();
    soon("publishing", sent).await.unwrap();
    assert_eq!(values(&broker).await, ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_members_joining_concurrently_get_one_partition_each() {
    const MEMBERS: usize = 200;
    // Long enough that no request or session times out on a loaded machine. The test fails instead
    // when one of its steps makes no progress for a minute.
    const TIMEOUT: Duration = Duration::from_secs(1_200);

    let broker = Broker::start().await;
    let builder = Client::builder().servers(broker.servers());
    let builder = builder.connect_timeout(TIMEOUT).request_timeout(TIMEOUT);
    let client = soon("connecting", builder.connect()).await.unwrap();
    let admin = client.admin();

    let topic = NewTopic::new(TOPIC).partitions(u32::try_from(MEMBERS).unwrap());
    until("creating the topic", async || match admin.create_topic(topic.clone()).await {
        Ok(_) => true,
        // An earlier attempt created it, but timed out in the broker.
        Err(error) if error.reason() == reason::TOPIC_EXISTS => true,
        Err(error) if error.is_retriable() => false,
        Err(error) => panic!("cannot create the topic: {error}"),
    })
    .await;
    until("a leader for every partition", async || admin.get_complete_topic(TOPIC).await.is_ok())
        .await;

    let member = client.consumer(TOPIC).group("billing").session_timeout(TIMEOUT);
    let mut joins: FuturesUnordered<_> = (0..MEMBERS).map(|_| member.clone().subscribe()).collect();
    let mut members = Vec::new();
    while let Some(joined) = soon("the next join", joins.next()).await {
        members.push(joined.expect("every member joins"));
    }
    assert_eq!(members.len(), MEMBERS);

    for balanced_min in (20..=MEMBERS).step_by(20) {
        until(format!("one partition each for {balanced_min} members"), async || {
            let group = match admin.describe_group("billing").await {
                Ok(group) => group,
                Err(error) if error.is_retriable() => return false,
                Err(error) => panic!("cannot describe the group: {error}"),
            };
            let balanced = group.members.iter().filter(|member| member.partitions == 1).count();
            group.members.len() == MEMBERS && balanced >= balanced_min
        })
        .await;
    }
}
