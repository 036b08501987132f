//! With default settings, time alone loses nothing that a named reader still needs.

#![cfg(test)]

use std::time::Duration;

use futures::StreamExt;
use highwater_client::dead_letters::Letters;
use highwater_client::queue::{NewQueue, QueueError};
use highwater_client::worker::{Outcome, Unhandled};
use highwater_client::{Client, NewTopic, Record, reason};
use highwater_testing::{Broker, soon, until};

const MONTH: Duration = Duration::from_hours(30 * 24);

async fn start() -> (Broker, Client) {
    let broker = Broker::start_with(|config| config.topics.retention_check_ms = 10).await;
    let client = broker.client().await;
    (broker, client)
}

async fn publish(client: &Client, topic: &str, count: usize) {
    let producer = client.producer(topic).build();
    for number in 0..count {
        let record = Record::new(number.to_string()).with_key("key");
        producer.send(record).await.unwrap().await.unwrap();
    }
}

async fn log_start(client: &Client, topic: &str) -> i64 {
    client.admin().get_topic(topic).await.unwrap().partitions[0].log_start_offset
}

/// Advances the clock by a month, and waits until retention has seen that.
async fn pass_a_month(broker: &Broker, client: &Client) {
    broker.create_topic("control", 1).await;
    publish(client, "control", 1).await;
    broker.advance(MONTH);
    until("retention", async || log_start(client, "control").await == 1).await;
}

async fn acknowledge(client: &Client, queue: &str, count: u64) {
    let mut messages = client.queue(queue).limit(count).subscribe().await.unwrap();
    for _ in 0..count {
        soon("a message", messages.next()).await.unwrap().unwrap().ack().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_keeps_its_backlog_and_is_reported_until_it_is_finished() {
    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    broker.create_queue("billing", "orders").await;
    publish(&client, "orders", 3).await;
    pass_a_month(&broker, &client).await;
    until("the finding", async || {
        let report = client.admin().attention().await.unwrap();
        report.findings.iter().any(|it| it.kind == "queue_holds_events" && it.name == "billing")
    })
    .await;
    acknowledge(&client, "billing", 3).await;
    until("the deletion", async || log_start(&client, "orders").await == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letters_are_kept_only_while_they_wait() {
    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    let named = NewQueue::new("billing", "orders").setting("dead_letter_topic", "failures");
    broker.create_queue_with(named).await;
    publish(&client, "orders", 1).await;
    let mut messages = client.queue("billing").limit(1).subscribe().await.unwrap();
    messages.next().await.unwrap().unwrap().reject("no card").await.unwrap();
    broker.expect_queue_finished("billing").await;
    broker.create_topic("mail.dead-letter", 1).await;
    publish(&client, "mail.dead-letter", 1).await;
    pass_a_month(&broker, &client).await;
    let admin = client.admin();
    for (topic, letters) in [
        ("failures", Letters::of_queue("billing")),
        ("mail.dead-letter", Letters::of_group("mail")),
    ] {
        assert_eq!(log_start(&client, topic).await, 0, "{topic}");
        assert_eq!(admin.dismiss(letters).await.unwrap().dismissed, 1, "{topic}");
        until("the deletion", async || log_start(&client, topic).await == 1).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn letter_of_a_group_waits_in_a_topic_that_a_queue_shares() {
    const LETTERS: &str = "mail.dead-letter";
    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    broker.create_topic(LETTERS, 1).await;
    let shared = NewQueue::new("billing", "orders").setting("dead_letter_topic", LETTERS);
    broker.create_queue_with(shared).await;
    publish(&client, "orders", 1).await;
    let mut messages = client.queue("billing").limit(1).subscribe().await.unwrap();
    messages.next().await.unwrap().unwrap().reject("no card").await.unwrap();
    broker.expect_queue_finished("billing").await;
    let admin = client.admin();
    assert_eq!(admin.dismiss(Letters::of_queue("billing")).await.unwrap().dismissed, 1);
    let until_reported = async |expected: &[&str]| {
        until("the findings", async || {
            let findings = admin.attention().await.unwrap().findings;
            findings.iter().filter(|it| it.name == LETTERS).map(|it| &it.kind).eq(expected)
        })
        .await;
    };
    until_reported(&[]).await;

    publish(&client, LETTERS, 1).await;
    pass_a_month(&broker, &client).await;
    until_reported(&["group_dead_letters"]).await;
    assert_eq!(admin.dismiss(Letters::of_group("mail")).await.unwrap().dismissed, 1);
    until("the deletion", async || log_start(&client, LETTERS).await == 2).await;
    until_reported(&[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_queue_of_a_compacted_topic_has_lost_nothing() {
    let (broker, client) = start().await;
    let topic = NewTopic::new("prices").partitions(1).config("cleanup.policy", "compact");
    broker.create(topic).await;
    publish(&client, "prices", 5).await;
    broker.advance(MONTH);
    until("compaction", async || broker.records("prices").await.len() == 1).await;
    broker.create_queue("search", "prices").await;
    acknowledge(&client, "search", 1).await;
    let counts = broker.expect_queue("search", |it| it.ready + it.in_flight == 0).await;
    assert_eq!(counts.expired, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_group_keeps_its_offsets_and_is_told_what_it_has_missed() {
    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    let join = async || client.consumer("orders").group("audit").subscribe().await.unwrap();
    publish(&client, "orders", 1).await;
    let mut events = join().await;
    soon("an event", events.next()).await.unwrap().unwrap();
    events.commit().await.unwrap();
    events.close().await;
    publish(&client, "orders", 2).await;
    pass_a_month(&broker, &client).await;
    until("the deletion", async || log_start(&client, "orders").await == 3).await;
    assert_eq!(client.admin().group_offsets("audit").await.unwrap().len(), 1);

    publish(&client, "orders", 1).await;
    let mut events = join().await;
    let missed = soon("the error", events.next()).await.unwrap().unwrap_err();
    assert_eq!(missed.reason(), reason::EVENTS_MISSED);
    assert_eq!(soon("an event", events.next()).await.unwrap().unwrap().offset, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_is_told_once_what_it_has_missed() {
    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    broker.create_queue_with(NewQueue::new("mail", "orders").setting("retention", "topic")).await;
    publish(&client, "orders", 2).await;
    pass_a_month(&broker, &client).await;
    until("the deletion", async || log_start(&client, "orders").await == 2).await;
    broker.kill(0).await;
    broker.start_node(0).await;

    // A consumer that never reads the report does not use it up.
    let unread = client.queue("mail").subscribe().await.unwrap();
    client.admin().describe_queue("mail").await.unwrap();
    unread.close().await.unwrap();

    let mut messages = client.queue("mail").subscribe().await.unwrap();
    let missed = soon("the error", messages.next()).await.unwrap().unwrap_err();
    assert!(matches!(missed, QueueError::Missed { count: 2, next_offset: 2, .. }), "{missed}");
    assert_eq!(missed.reason(), reason::EVENTS_MISSED);
    messages.close().await.unwrap();

    publish(&client, "orders", 1).await;
    let mut messages = client.queue("mail").subscribe().await.unwrap();
    assert_eq!(soon("an event", messages.next()).await.unwrap().unwrap().offset, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_that_follows_compaction_is_told_of_no_loss() {
    let (broker, client) = start().await;
    broker.create(NewTopic::new("prices").partitions(1).config("cleanup.policy", "compact")).await;
    until("compaction", async || {
        publish(&client, "prices", 2).await;
        broker.advance(MONTH);
        broker.records("prices").await[0].offset > 0
    })
    .await;
    broker.create_queue_with(NewQueue::new("cache", "prices").setting("retention", "topic")).await;
    for _ in 0..2 {
        let mut messages = client.queue("cache").until_empty().subscribe().await.unwrap();
        while let Some(message) = messages.next().await {
            message.unwrap().ack().await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn group_and_queue_of_one_name_keep_their_own_letters() {
    #[derive(serde::Serialize, serde::Deserialize, highwater_client::event::Event)]
    #[event(name = "order.shipped")]
    struct Shipped {}

    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    broker.create_queue_with(NewQueue::new("mail", "orders")).await;
    publish(&client, "orders", 2).await;
    let mut messages = client.queue("mail").limit(2).subscribe().await.unwrap();
    messages.next().await.unwrap().unwrap().reject("no mailbox").await.unwrap();
    messages.next().await.unwrap().unwrap().ack().await.unwrap();
    broker.expect_queue_finished("mail").await;
    let worker = client.worker::<()>("mail", ()).topic("orders").unhandled(Unhandled::DeadLetter);
    let _worker = worker.on(async |_: Shipped, _| Outcome::Done).start().await.unwrap();
    let admin = client.admin();
    until("the group's commit", async || {
        admin.group_offsets("mail").await.unwrap().iter().any(|it| it.offset == 2)
    })
    .await;

    assert_eq!(admin.dismiss(Letters::of_group("mail")).await.unwrap().dismissed, 2);
    assert_eq!(admin.dismiss(Letters::of_queue("mail")).await.unwrap().dismissed, 1);
    pass_a_month(&broker, &client).await;
    until("the deletion", async || log_start(&client, "mail.dead-letter").await == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn group_is_told_once_that_a_tombstone_has_expired() {
    let (broker, client) = start().await;
    broker.create(NewTopic::new("prices").partitions(1).config("cleanup.policy", "compact")).await;
    let join = async || client.consumer("prices").group("cache").subscribe().await.unwrap();
    let producer = client.producer("prices").build();
    producer.send(Record::new("1").with_key("deleted")).await.unwrap().await.unwrap();
    let mut events = join().await;
    soon("an event", events.next()).await.unwrap().unwrap();
    events.commit().await.unwrap();
    events.close().await;
    producer.send(Record::tombstone("deleted")).await.unwrap().await.unwrap();
    until("the tombstone's expiry", async || {
        publish(&client, "prices", 1).await;
        broker.advance(MONTH);
        broker.records("prices").await.iter().all(|it| it.key_str() == Some("key"))
    })
    .await;

    let mut events = join().await;
    let missed = soon("the error", events.next()).await.unwrap().unwrap_err();
    assert_eq!(missed.reason(), reason::EVENTS_MISSED);
    events.close().await;
    soon("an event", join().await.next()).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn idempotency_key_with_other_contents_fails_unless_the_first_wins() {
    let (broker, client) = start().await;
    broker.create_topic("orders", 1).await;
    let producer = client.producer("orders").build();
    let keyed = || producer.idempotency_key("order-17");
    assert!(!keyed().send("placed").await.unwrap().duplicate);
    assert!(keyed().send("placed").await.unwrap().duplicate);
    assert_eq!(keyed().send("cancelled").await.unwrap_err().reason(), reason::ID_REUSED);
    assert!(keyed().first_wins().send("cancelled").await.unwrap().duplicate);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_group_that_retention_has_overtaken_makes_room_for_another() {
    let broker = Broker::start_with(|config| {
        config.topics.retention_check_ms = 10;
        (config.groups.offsets_partitions, config.groups.groups) = (1, 2);
    })
    .await;
    let client = broker.client().await;
    let join = async |group| client.consumer("orders").group(group).subscribe().await;
    let read = async |group, count| {
        let mut events = join(group).await.unwrap();
        for _ in 0..count {
            soon("an event", events.next()).await.unwrap().unwrap();
        }
        events.commit().await.unwrap();
        events.close().await;
    };
    broker.create_topic("orders", 1).await;
    publish(&client, "orders", 2).await;
    read("behind", 1).await;
    read("current", 2).await;
    until("the finding", async || {
        let health = client.admin().check_health(None).await.unwrap();
        health.notices.iter().any(|it| it.contains("stores 2 consumer groups"))
    })
    .await;
    let is_stored =
        async |group| client.admin().group_offsets(group).await.is_ok_and(|it| !it.is_empty());
    assert!(is_stored("behind").await);
    pass_a_month(&broker, &client).await;
    until("the deletion", async || !is_stored("behind").await).await;
    assert!(is_stored("current").await);
    join("new").await.unwrap();
}
