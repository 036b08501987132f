//! Tests group members when a broker loses its data, a topic is recreated, or the application
//! commits manually.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use highwater_client::{Client, GroupEvents};
use highwater_testing::{soon, until};
use parking_lot::Mutex;

use super::{TOPIC, one_broker, recreate, send};

async fn join(client: &Client) -> GroupEvents {
    let member = client.consumer(TOPIC).group("billing").commit_interval(Duration::from_millis(20));
    soon("joining", member.subscribe()).await.unwrap()
}

/// Returns the group's committed offset for partition 0.
async fn committed(client: &Client) -> Option<i64> {
    let offsets = soon("committed offsets", client.admin().group_offsets("billing")).await.unwrap();
    offsets.iter().find(|entry| entry.partition == 0).map(|entry| entry.offset)
}

async fn publish(client: &Client, prefix: &str, count: usize) {
    let producer = client.producer(TOPIC).build();
    for number in 0..count {
        send(&producer, &format!("{prefix} {number}")).await.unwrap();
    }
}

/// Consumes in a background task. Returns the task and the set of values received so far.
fn spawn_reader(
    mut events: GroupEvents,
) -> (tokio::task::JoinHandle<()>, Arc<Mutex<BTreeSet<String>>>) {
    let seen = Arc::new(Mutex::new(BTreeSet::new()));
    let recorded = Arc::clone(&seen);
    #[expect(clippy::disallowed_methods, reason = "the service under test is a task")]
    let task = tokio::spawn(async move {
        while let Some(event) = events.next().await {
            // Ignore errors; the consumer retries.
            if let Ok(event) = event {
                recorded.lock().insert(event.value_str().unwrap().to_owned());
            }
        }
    });
    (task, seen)
}

#[tokio::test(flavor = "multi_thread")]
async fn running_member_starts_over_when_the_broker_loses_its_data() {
    let (broker, client) = one_broker(1).await;
    publish(&client, "old", 50).await;
    let (task, seen) = spawn_reader(join(&client).await);
    until("the old events", async || seen.lock().len() == 50).await;
    until("committed offsets", async || committed(&client).await == Some(50)).await;
    broker.start_empty().await;
    broker.create_topic(TOPIC, 1).await;
    let fresh = broker.client().await;
    publish(&fresh, "new", 80).await;
    let count = || seen.lock().iter().filter(|value| value.starts_with("new")).count();
    until("the new events", async || count() == 80).await;
    until("committed offsets", async || committed(&fresh).await == Some(80)).await;
    task.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn running_member_reads_a_recreated_topic_from_its_start() {
    let (broker, client) = one_broker(1).await;
    publish(&client, "old", 50).await;
    let (task, seen) = spawn_reader(join(&client).await);
    until("the old events", async || seen.lock().len() == 50).await;
    recreate(&broker, &client, 1).await;
    publish(&client, "new", 20).await;
    until("the new events", async || seen.lock().len() == 70).await;
    task.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn commit_includes_the_event_that_was_just_handled() {
    let (_broker, client) = one_broker(1).await;
    publish(&client, "event", 10).await;
    let mut events = join(&client).await;
    for done in 1..=5 {
        soon("an event", events.next()).await.unwrap().unwrap();
        soon("committing", events.commit()).await.unwrap();
        assert_eq!(committed(&client).await, Some(done));
    }
    // Simulate a crash. Every event delivered so far is committed.
    drop(events);
    let mut events = join(&client).await;
    assert_eq!(soon("an event", events.next()).await.unwrap().unwrap().offset, 5);
    let batch = soon("a batch", events.next_batch()).await.unwrap().unwrap();
    let end = batch.events().last().unwrap().offset + 1;
    soon("committing", events.commit()).await.unwrap();
    assert_eq!(committed(&client).await, Some(end));
}
