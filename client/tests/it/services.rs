//! Tests that the client reports every loss and never hangs when brokers, topics or runtimes go
//! away.
//!
//! `groups` covers consumer groups, and `workers` covers workers.

mod groups;
mod progress;
mod workers;

use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use highwater_client::{
    BreakerPolicy, Client, Event, NewTopic, Producer, RetryPolicy, SendError, Start, reason,
};
use highwater_testing::{Broker, FaultPoint, Refusal, soon, until};

const TOPIC: &str = "orders";

/// Sends one event and waits until it is durable.
async fn send(producer: &Producer, value: &str) -> Result<i64, SendError> {
    let sent = async { producer.send(value).await?.await };
    soon("publishing", sent).await.map(|ack| ack.offset)
}

async fn one_broker(partitions: u32) -> (Broker, Client) {
    let broker = Broker::start().await;
    broker.create_topic(TOPIC, partitions).await;
    let client = broker.client().await;
    (broker, client)
}

/// Deletes the topic and creates it again.
async fn recreate(broker: &Broker, client: &Client, partitions: u32) {
    soon("deleting", client.admin().delete_topic(TOPIC)).await.unwrap();
    broker.create_topic(TOPIC, partitions).await;
}

fn texts(events: &[Event]) -> Vec<&str> {
    events.iter().filter_map(Event::value_str).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn flush_reports_failures_to_every_task() {
    let (broker, client) = one_broker(2).await;
    let producer = client.producer(TOPIC).delivery_timeout(Duration::from_secs(2)).build();
    send(&producer, "there is room").await.unwrap();
    broker.inject_error(FaultPoint::Publish, TOPIC, Refusal::DiskFull);
    let all_sent = tokio::sync::Barrier::new(3);
    let task = async |key: &'static str| {
        let producer = producer.clone();
        for number in 0..3 {
            drop(producer.send((key, number.to_string())).await.unwrap());
        }
        // Wait for all tasks. Otherwise a task's second flush could report failures of events that
        // another task sent after the first flush.
        all_sent.wait().await;
        // Two tasks flush while their events are in flight, and one after all have failed.
        if key == "late" {
            until("all failed", async || producer.unacked_bytes() == 0).await;
        }
        let first = soon("flushing", producer.flush()).await;
        (first, soon("flushing again", producer.flush()).await)
    };
    let outcomes = join_all(["a", "b", "late"].map(task)).await;
    for (first, second) in outcomes {
        let error = first.unwrap_err();
        // `may_have_been_written` depends on whether an attempt was in flight at the timeout.
        assert!(error.to_string().contains("DISK_FULL"), "{error}");
        second.unwrap();
    }
    // Concurrent flushes of the same handle both report the failure.
    drop(producer.send("d").await.unwrap());
    let (one, two) = futures::join!(producer.flush(), producer.flush());
    assert!(one.is_err() && two.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_fails_immediately_without_wait_for_room() {
    let (broker, client) = one_broker(1).await;
    let producer = client.producer(TOPIC).delivery_timeout(Duration::MAX).retry_on_disk_full(false);
    let producer = producer.build();
    broker.inject_error(FaultPoint::Publish, TOPIC, Refusal::DiskFull);
    let tickets = join_all(["a", "b"].map(|value| producer.send(value))).await;
    for ticket in tickets {
        let error = soon("an error", ticket.unwrap()).await.unwrap_err();
        assert_eq!(error.reason(), reason::DISK_FULL, "{error}");
        assert!(!error.may_have_been_written());
    }
    // The producer recovers once there is space.
    broker.clear_errors();
    send(&producer, "there is room").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn new_producer_writes_to_the_recreated_topic() {
    let (broker, client) = one_broker(1).await;
    let prepared = client.producer(TOPIC).build();
    send(&client.producer(TOPIC).build(), "old").await.unwrap();
    for partitions in 2..4 {
        recreate(&broker, &client, partitions).await;
        assert_eq!(send(&client.producer(TOPIC).build(), "new").await.unwrap(), 0);
        let mut events = soon("reading", client.consumer(TOPIC).subscribe()).await.unwrap();
        let first = soon("the first event", events.next()).await.unwrap().unwrap();
        assert_eq!((first.offset, first.value_str()), (0, Some("new")));
    }
    send(&prepared, "first").await.unwrap();
    assert_eq!(broker.records(TOPIC).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn existing_producer_reports_a_recreated_topic_once_and_continues() {
    let (broker, client) = one_broker(1).await;
    let producer = client.producer(TOPIC).build();
    send(&producer, "old").await.unwrap();
    recreate(&broker, &client, 3).await;
    let error = send(&producer, "rejected").await.unwrap_err();
    assert_eq!(error.reason(), "TOPIC_ID_MISMATCH");
    assert!(!error.may_have_been_written(), "{error}");
    for _ in 0..3 {
        send(&producer, "new").await.unwrap();
    }
    assert_eq!(texts(&broker.records(TOPIC).await), ["new"; 3]);
    soon("deleting", client.admin().delete_topic(TOPIC)).await.unwrap();
    assert_eq!(send(&producer, "nowhere").await.unwrap_err().reason(), "UNKNOWN_TOPIC");
    assert_eq!(send(&producer, "nowhere").await.unwrap_err().reason(), "UNKNOWN_TOPIC");
    broker.create_topic(TOPIC, 1).await;
    until("writing again", async || send(&producer, "again").await.is_ok()).await;
    soon("closing", producer.close()).await.unwrap_err();
    assert!(matches!(send(&producer, "late").await, Err(SendError::Closed)));
}

#[tokio::test(flavor = "multi_thread")]
async fn consumer_reports_a_recreated_topic_and_reads_it_after_a_seek() {
    let (broker, client) = one_broker(1).await;
    let producer = client.producer(TOPIC).build();
    send(&producer, "old").await.unwrap();
    let mut events = soon("reading", client.consumer(TOPIC).subscribe()).await.unwrap();
    soon("the old event", events.next()).await.unwrap().unwrap();
    broker.start_empty().await;
    broker.create_topic(TOPIC, 1).await;
    let error = soon("an error", events.next()).await.unwrap().unwrap_err();
    assert!(["TOPIC_ID_MISMATCH", "UNKNOWN_TOPIC"].contains(&error.reason()), "{error}");
    assert!(soon("the end", events.next()).await.is_none());
    send(&client.producer(TOPIC).build(), "new").await.unwrap();
    events.seek(0, Start::Earliest).unwrap();
    let event = soon("the new event", events.next()).await.unwrap().unwrap();
    assert_eq!(event.value_str(), Some("new"));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs more time"]
async fn thousands_of_producers_and_consumers_do_not_block_other_calls() {
    const MANY: usize = 1_100;
    // Opening all streams at once would exceed their timeout on a busy machine.
    const OPENING_MAX: usize = 100;
    let (_broker, client) = one_broker(1).await;
    send(&client.producer(TOPIC).build(), "one for all").await.unwrap();
    let producers: Vec<_> = (0..MANY).map(|_| client.producer(TOPIC).build()).collect();
    let sending = producers.iter().map(|producer| send(producer, "one of many"));
    let sent: Vec<_> = futures::stream::iter(sending).buffered(OPENING_MAX).collect().await;
    assert!(sent.iter().all(Result::is_ok), "{:?}", sent.iter().find(|result| result.is_err()));
    let reading = (0..MANY).map(async |_| {
        let mut events = soon("reading", client.consumer(TOPIC).subscribe()).await.unwrap();
        // On a busy machine, opening this many streams is slow and consumers report retriable
        // errors.
        while let Err(error) = soon("the first event", events.next()).await.unwrap() {
            assert!(error.is_retriable(), "{error}");
        }
        events
    });
    let readers: Vec<_> = futures::stream::iter(reading).buffered(OPENING_MAX).collect().await;
    soon("a call", client.admin().get_topic(TOPIC)).await.unwrap();
    let member = client.consumer(TOPIC).group("billing").subscribe();
    soon("an event", soon("joining", member).await.unwrap().next()).await.unwrap().unwrap();
    assert_eq!((readers.len(), client.connections().len()), (MANY, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn duration_max_disables_timeouts() {
    let (broker, _) = one_broker(1).await;
    const NEVER: Duration = Duration::MAX;
    let breaker = BreakerPolicy { open_for: NEVER, window: NEVER, ..BreakerPolicy::default() };
    let builder = Client::builder().servers(format!("127.0.0.1:9,{}", broker.servers()));
    let builder = builder.connect_timeout(NEVER).request_timeout(NEVER).metadata_age_max(NEVER);
    let retry = RetryPolicy { backoff_max: NEVER, ..RetryPolicy::default() };
    let builder = builder.retry_policy(retry).connection_breaker(breaker);
    let client = soon("connecting", builder.connect()).await.unwrap();
    soon("a call", client.admin().get_topic(TOPIC)).await.unwrap();

    let without_timeouts = client.producer(TOPIC).delivery_timeout(NEVER).request_timeout(NEVER);
    send(&without_timeouts.build(), "0").await.unwrap();
    let producer = client.producer(TOPIC).linger(NEVER).build();
    drop(producer.send("1").await.unwrap());
    soon("flushing", producer.flush()).await.unwrap();

    let consumer = client.consumer(TOPIC).stall_timeout(NEVER).heartbeat_timeout(NEVER);
    let mut events = soon("reading", consumer.clone().subscribe()).await.unwrap();
    soon("an event", events.next()).await.unwrap().unwrap();
    let member = consumer.topic_wait(NEVER).group("billing").session_timeout(NEVER);
    let member = member.progress_timeout(NEVER).commit_interval(NEVER);
    let mut events = soon("joining", member.subscribe()).await.unwrap();
    events.extend(NEVER);
    soon("an event", events.next()).await.unwrap().unwrap();
    soon("committing", events.commit()).await.unwrap();
    soon("leaving", events.close()).await;
    let offsets = soon("committed offsets", client.admin().group_offsets("billing")).await.unwrap();
    assert_eq!(offsets[0].offset, 1);
}

fn runtime() -> tokio::runtime::Runtime {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(1).enable_all().build().unwrap()
}

/// This happens, for example, when several `#[tokio::test]` functions share a client in a `static`.
#[test]
fn client_outlives_the_runtime_that_created_it() {
    let (brokers, first, second) = (runtime(), runtime(), runtime());
    let broker = brokers.block_on(async {
        let broker = Broker::start().await;
        broker.create_topic(TOPIC, 1).await;
        broker
    });
    let (client, producer, mut plain, mut member, mut pricing) = first.block_on(async {
        let client = broker.client().await;
        let producer = client.producer(TOPIC).build();
        send(&producer, "1").await.unwrap();
        let plain = client.consumer(TOPIC).start(Start::Latest).subscribe().await.unwrap();
        let member = client.consumer(TOPIC).group("a").start(Start::Latest).subscribe();
        let member = member.await.unwrap();
        let pricing = client.registry().watch("pricing").await.unwrap();
        (client, producer, plain, member, pricing)
    });
    drop(first);
    second.block_on(async {
        // Streams created on the old runtime return an error and end.
        let error = soon("an error", plain.next()).await.unwrap().unwrap_err();
        assert_eq!(error.reason(), "STOPPED", "{error}");
        assert!(soon("the end", plain.next()).await.is_none());
        let error = soon("an error", member.next()).await.unwrap().unwrap_err();
        assert_eq!(error.reason(), "STOPPED", "{error}");
        assert!(soon("the remaining events", member.collect::<Vec<_>>()).await.len() <= 1);
        // New calls work.
        send(&producer, "2").await.unwrap();
        send(&client.producer(TOPIC).build(), "3").await.unwrap();
        soon("a call", client.admin().get_topic(TOPIC)).await.unwrap();
        let mut events = soon("reading", client.consumer(TOPIC).subscribe()).await.unwrap();
        let group = client.consumer(TOPIC).group("b").subscribe();
        let mut group = soon("joining", group).await.unwrap();
        for text in ["1", "2", "3"] {
            let event = soon("an event", events.next()).await.unwrap().unwrap();
            assert_eq!(event.value_str(), Some(text));
            let event = soon("an event", group.next()).await.unwrap().unwrap();
            assert_eq!(event.value_str(), Some(text));
        }
        let instance = highwater_client::NewInstance::at("here:1");
        let _announced = client.registry().announce("pricing", instance).await.unwrap();
        let found = soon("an instance", pricing.wait_for_any()).await.unwrap();
        assert_eq!(found.address, "here:1");
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn producer_works_with_only_try_send() {
    let (broker, client) = one_broker(3).await;
    let producer = client.producer(TOPIC).build();
    until("sending", async || match producer.try_send("x") {
        Ok(ticket) => ticket.await.is_ok(),
        Err(error) => {
            assert!(matches!(error, SendError::Full), "{error}");
            false
        }
    })
    .await;
    assert_eq!(broker.records(TOPIC).await.len(), 1);
    let nowhere = client.producer("nowhere").build();
    until("an error", async || match nowhere.try_send("x").unwrap_err() {
        SendError::Full => false,
        error => error.reason() == "UNKNOWN_TOPIC",
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn topic_wait_lets_clients_start_before_the_topic_exists() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let wait = Duration::from_secs(60);
    let producer = client.producer(TOPIC).topic_wait(wait).build();
    let consumer = client.consumer(TOPIC).topic_wait(wait);
    let group = client.consumer(TOPIC).group("billing").topic_wait(wait);
    let later = async {
        // Longer than a new topic takes to propagate to all nodes.
        tokio::time::sleep(Duration::from_millis(800)).await;
        broker.create(NewTopic::new(TOPIC)).await;
    };
    let (sent, events, member, ()) =
        futures::join!(send(&producer, "first"), consumer.subscribe(), group.subscribe(), later);
    assert_eq!(sent.unwrap(), 0);
    soon("reading", events.unwrap().next()).await.unwrap().unwrap();
    soon("reading", member.unwrap().next()).await.unwrap().unwrap();
    let nowhere = soon("an error", client.consumer("nowhere").subscribe()).await.unwrap_err();
    assert_eq!(nowhere.reason(), "UNKNOWN_TOPIC");
}
