//! Tests workers whose handlers are slow, hang, panic or always fail, and failures to write dead
//! letters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use highwater_client::event::{Attributes, Event, TraceContext};
use highwater_client::worker::{
    BreakerPolicy, BreakerState, Context, DEAD_LETTER_OFFSET, EventId, Inbox, Outcome, Worker,
    WorkerBuilder, WorkerError,
};
use highwater_client::{Client, Header, NewTopic, Record, RetryPolicy};
use highwater_testing::{Broker, soon, until};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use super::{TOPIC, one_broker, recreate};

const DEAD_LETTERS: &str = "billing.dead-letter";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest record that a topic accepts by default.
const RECORD_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Debug, Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "order")]
struct OrderPlaced {
    order: String,
    text: String,
}

fn placed(order: &str) -> OrderPlaced {
    OrderPlaced { order: order.to_owned(), text: String::new() }
}

/// State shared by the handlers.
struct Shop {
    /// The number of handler calls so far.
    calls: AtomicU32,
    /// Orders handled successfully.
    done: Mutex<Vec<String>>,
    /// Slow handlers wait for a permit.
    gate: Semaphore,
}

impl Shop {
    fn new() -> Arc<Self> {
        let (calls, done) = Default::default();
        Arc::new(Self { calls, done, gate: Semaphore::new(0) })
    }

    fn calls(&self) -> u32 {
        self.calls.load(Ordering::SeqCst)
    }
}

fn builder(client: &Client, shop: &Arc<Shop>) -> WorkerBuilder<Shop> {
    let (backoff_first, backoff_max) = (Duration::from_millis(5), Duration::from_millis(50));
    let builder = client.worker("billing", Arc::clone(shop)).topic(TOPIC);
    builder.retry(RetryPolicy { backoff_first, backoff_max })
}

async fn start(builder: WorkerBuilder<Shop>) -> Worker {
    soon("starting a worker", builder.start()).await.unwrap()
}

async fn publish(client: &Client, event: &OrderPlaced) {
    let producer = client.producer(TOPIC).build();
    soon("publishing", producer.publish(event)).await.unwrap().await.unwrap();
}

async fn committed(client: &Client) -> i64 {
    let offsets = soon("committed offsets", client.admin().group_offsets("billing")).await.unwrap();
    offsets.iter().filter(|entry| entry.topic == TOPIC).map(|entry| entry.offset).sum()
}

/// Blocks until the test adds a permit to `gate`.
async fn slow_handler(event: OrderPlaced, context: Context<Shop>) {
    context.state.calls.fetch_add(1, Ordering::SeqCst);
    context.state.gate.acquire().await.unwrap().forget();
    context.state.done.lock().push(event.order);
}

/// Dead-letters the order "bad", always retries "failing" orders, and completes the rest.
async fn handle_order(event: OrderPlaced, context: Context<Shop>) -> Outcome {
    context.state.calls.fetch_add(1, Ordering::SeqCst);
    match event.order.as_str() {
        "bad" => Outcome::DeadLetter("no".into()),
        order if order.starts_with("failing") => Outcome::Retry("always".into()),
        _ => {
            context.state.done.lock().push(event.order);
            Outcome::Done
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn handler_that_outlasts_the_progress_timeout_runs_once() {
    let (_broker, client) = one_broker(2).await;
    publish(&client, &placed("job")).await;
    let shop = Shop::new();
    let timeout = Duration::from_secs(1);
    let mut workers = Vec::new();
    for _ in 0..2 {
        let builder = builder(&client, &shop).on(slow_handler);
        workers.push(
            start(builder.membership(move |options| options.progress_timeout(timeout))).await,
        );
    }
    until("the handler", async || shop.calls() == 1).await;
    tokio::time::sleep(timeout * 4).await;
    shop.gate.add_permits(1);
    until("the end", async || workers.iter().map(|worker| worker.stats().done).sum::<u64>() == 1)
        .await;
    until("committed offsets", async || committed(&client).await == 1).await;
    assert_eq!(shop.calls(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn event_redelivered_while_being_handled_is_not_handled_twice() {
    let (broker, client) = one_broker(1).await;
    publish(&client, &placed("job")).await;
    let shop = Shop::new();
    let _worker = start(builder(&client, &shop).on(slow_handler)).await;
    until("the handler", async || shop.calls() == 1).await;
    for _ in 0..2 {
        // The coordinator expires the member's session, and the member rejoins.
        let epoch =
            async || client.admin().describe_group("billing").await.map(|group| group.epoch);
        let before = epoch().await.unwrap();
        broker.advance(Duration::from_secs(3_600));
        until("another epoch", async || epoch().await.is_ok_and(|now| now > before)).await;
    }
    publish(&client, &placed("next")).await;
    until("both events", async || shop.calls() == 2).await;
    shop.gate.add_permits(2);
    until("committed offsets", async || committed(&client).await == 2).await;
    // The two handlers resume concurrently and may finish in either order.
    shop.done.lock().sort();
    assert_eq!((shop.calls(), shop.done.lock().clone()), (2, vec!["job".into(), "next".into()]));
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_events_are_dropped_when_their_partition_is_revoked() {
    let (broker, client) = one_broker(1).await;
    for order in ["one", "two", "three"] {
        publish(&client, &placed(order)).await;
    }
    let shop = Shop::new();
    let worker = start(
        builder(&client, &shop)
            .concurrency(2)
            .unhandled(highwater_client::worker::Unhandled::Skip)
            .on(slow_handler),
    )
    .await;
    until("two handlers", async || shop.calls() == 2 && worker.stats().in_progress() == 3).await;
    recreate(&broker, &client, 1).await;
    // This event has no handler and needs no free slot. Once it is skipped, the worker is reading
    // the new topic.
    let producer = client.producer(TOPIC).build();
    soon("publishing", producer.send("of no type")).await.unwrap().await.unwrap();
    until("the new topic", async || worker.stats().skipped == 1).await;
    publish(&client, &placed("new")).await;
    shop.gate.add_permits(4);
    until("committed offsets", async || committed(&client).await == 2).await;
    // Only the two events of the old topic whose handlers had started were completed.
    let done = shop.done.lock().clone();
    assert!(done.len() == 3 && done.contains(&"new".to_owned()), "{done:?}");
    assert_eq!(shop.calls(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_handler_is_cancelled_after_handling_max() {
    let (_broker, client) = one_broker(1).await;
    publish(&client, &placed("stuck")).await;
    let shop = Shop::new();
    let builder = builder(&client, &shop).on(slow_handler).handling_max(Duration::from_millis(20));
    let worker = start(builder.without_breaker().failures_max(2)).await;
    until("the dead letter", async || worker.stats().dead_lettered == 1).await;
    assert_eq!(shop.calls(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn single_failing_event_is_dead_lettered_without_opening_the_breaker() {
    let (broker, client) = one_broker(1).await;
    let shop = Shop::new();
    publish(&client, &placed("failing")).await;
    let worker = start(builder(&client, &shop).on(handle_order)).await;
    let breaker = worker.breaker().unwrap();
    until("the dead letter", async || worker.stats().dead_lettered == 1).await;
    assert_eq!(shop.calls(), 10, "the default of failures_max");
    for order in ["a", "failing", "b", "c"] {
        publish(&client, &placed(order)).await;
    }
    until("the valid events being handled", async || shop.done.lock().len() == 3).await;
    until("the failing event being dead-lettered", async || worker.stats().dead_lettered == 2)
        .await;
    assert!(!breaker.has_changed().unwrap(), "the circuit breaker must stay closed");
    assert_eq!(*breaker.borrow(), BreakerState::Closed);
    assert_eq!(broker.records(DEAD_LETTERS).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_fail_together_are_dead_lettered_only_after_another_succeeds() {
    let (_broker, client) = one_broker(1).await;
    let shop = Shop::new();
    for order in ["failing 1", "failing 2", "failing 3"] {
        publish(&client, &placed(order)).await;
    }
    let policy = BreakerPolicy { open_for: Duration::from_millis(20), ..BreakerPolicy::default() };
    let worker = start(builder(&client, &shop).on(handle_order).breaker(policy)).await;
    until("more than 40 attempts", async || shop.calls() > 40).await;
    assert_eq!(
        worker.stats().dead_lettered,
        0,
        "nothing is dead-lettered during a possible outage"
    );
    publish(&client, &placed("good")).await;
    until("the valid event being handled", async || shop.done.lock().len() == 1).await;
    until("the failing events being dead-lettered", async || worker.stats().dead_lettered == 3)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_lettering_survives_deletion_of_its_topic() {
    let (broker, client) = one_broker(1).await;
    let shop = Shop::new();
    let worker = start(builder(&client, &shop).on(handle_order)).await;
    publish(&client, &placed("bad")).await;
    until("the first event", async || worker.stats().dead_lettered == 1).await;
    soon("deleting", client.admin().delete_topic(DEAD_LETTERS)).await.unwrap();
    broker.create_topic(DEAD_LETTERS, 2).await;
    publish(&client, &placed("bad")).await;
    publish(&client, &placed("good")).await;
    until("the second event", async || worker.stats().dead_lettered == 2).await;
    // This time the worker must recreate the topic itself.
    soon("deleting", client.admin().delete_topic(DEAD_LETTERS)).await.unwrap();
    publish(&client, &placed("bad")).await;
    until("the third event", async || worker.stats().dead_lettered == 3).await;
    until("committed offsets", async || committed(&client).await == 4).await;
    assert_eq!(broker.records(DEAD_LETTERS).await.len(), 1);
}

/// Returns a record that is `room` bytes below the size limit.
fn large(order: &str, headroom: usize) -> Record {
    let record = |text: usize| {
        let event = OrderPlaced { order: order.to_owned(), text: "x".repeat(text) };
        Record::of(&event, &Attributes::new("id-1", "/shop")).unwrap()
    };
    let bytes = |record: &Record| {
        let header = |header: &Header| {
            header.key.len() + header.value.as_ref().map_or(0, |value| value.len())
        };
        let headers: usize = record.headers.iter().map(header).sum();
        headers + record.key.as_ref().unwrap().len() + record.value.as_ref().unwrap().len()
    };
    record(RECORD_BYTES_MAX - headroom - bytes(&record(0)))
}

#[tokio::test(flavor = "multi_thread")]
async fn event_near_the_size_limit_is_dead_lettered_with_fewer_headers() {
    let (broker, client) = one_broker(1).await;
    let headrooms = [0, 60, 100, 200, 4_400];
    let producer = client.producer(TOPIC).build();
    for headroom in headrooms {
        soon("publishing", producer.send(large("bad", headroom))).await.unwrap().await.unwrap();
    }
    publish(&client, &placed("good")).await;
    let shop = Shop::new();
    let worker = start(builder(&client, &shop).on(handle_order)).await;
    until("all", async || worker.stats().dead_lettered == headrooms.len() as u64).await;
    until("committed offsets", async || committed(&client).await == headrooms.len() as i64 + 1)
        .await;
    let dead = broker.records(DEAD_LETTERS).await;
    assert_eq!(dead[0].header_str(DEAD_LETTER_OFFSET), None, "there is room for the event only");
    assert_eq!(dead[4].header_str(DEAD_LETTER_OFFSET), Some("4"));
    assert!(dead.iter().all(|event| event.decode::<OrderPlaced>().unwrap().order == "bad"));
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_fails_if_a_dead_letter_can_never_be_written() {
    let (broker, client) = one_broker(1).await;
    broker.create(NewTopic::new(DEAD_LETTERS).config("max.message.bytes", "2000")).await;
    let producer = client.producer(TOPIC).build();
    soon("publishing", producer.send(large("bad", 0))).await.unwrap().await.unwrap();
    let worker = start(builder(&client, &Shop::new()).on(handle_order)).await;
    let never = std::future::pending();
    let error = soon("failing", worker.run_until(never, DRAIN_TIMEOUT)).await.unwrap_err();
    assert!(matches!(error, WorkerError::NotBuried { .. }), "{error}");
    assert!(error.to_string().contains("max.message.bytes"), "{error}");
    assert_eq!(committed(&client).await, 0, "the event must not be committed");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_letter_that_schema_validation_rejects_is_not_lost() {
    let (broker, client) = one_broker(1).await;
    broker.create(NewTopic::new(DEAD_LETTERS).config("schema.validation", "id")).await;
    publish(&client, &placed("bad")).await;
    let worker = start(builder(&client, &Shop::new()).on(handle_order)).await;
    let never = std::future::pending();
    let error = soon("failing", worker.run_until(never, DRAIN_TIMEOUT)).await.unwrap_err();
    assert!(matches!(error, WorkerError::NotBuried { .. }), "{error}");
    assert!(error.to_string().contains("schema.validation=none"), "{error}");
    assert_eq!(committed(&client).await, 0, "the event must not be committed");

    let off = [("schema.validation".to_owned(), "none".to_owned())];
    client.admin().update_topic(DEAD_LETTERS, off, []).await.unwrap();
    let _worker = start(builder(&client, &Shop::new()).on(handle_order)).await;
    until("the commit", async || committed(&client).await == 1).await;
    assert_eq!(broker.records(DEAD_LETTERS).await.len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_event_raises_the_default_limit_of_the_dead_letter_topic() {
    let broker = Broker::start().await;
    broker.create(NewTopic::new(TOPIC).config("max.message.bytes", "11MiB")).await;
    let client = broker.client().await;
    for order in ["bad", "good"] {
        publish(&client, &OrderPlaced { text: "x".repeat(10 << 20), ..placed(order) }).await;
    }
    let shop = Shop::new();
    let _worker = start(builder(&client, &shop).on(handle_order)).await;
    until("committed offsets", async || committed(&client).await == 2).await;
    assert_eq!(*shop.done.lock(), ["good"]);
    let dead = broker.records(DEAD_LETTERS).await;
    assert_eq!(dead[0].header_str(DEAD_LETTER_OFFSET), Some("0"));
    assert_eq!(dead[0].decode::<OrderPlaced>().unwrap().text.len(), 10 << 20);
}

/// An inbox whose first calls panic.
struct PanickingInbox(AtomicU32);

impl Inbox for PanickingInbox {
    fn contains<'a>(
        &'a self,
        _: &'a EventId,
    ) -> futures::future::BoxFuture<'a, Result<bool, highwater_client::event::Cause>> {
        assert!(self.0.fetch_add(1, Ordering::SeqCst) > 1, "injected inbox panic");
        Box::pin(std::future::ready(Ok(false)))
    }

    fn remember<'a>(
        &'a self,
        _: &'a EventId,
    ) -> futures::future::BoxFuture<'a, Result<(), highwater_client::event::Cause>> {
        assert!(self.0.fetch_add(1, Ordering::SeqCst) > 5, "injected inbox panic");
        Box::pin(std::future::ready(Ok(())))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn panicking_inbox_does_not_block_any_key() {
    let (_broker, client) = one_broker(1).await;
    for _ in 0..3 {
        publish(&client, &placed("a")).await;
    }
    let shop = Shop::new();
    let worker =
        start(builder(&client, &shop).on(handle_order).inbox(PanickingInbox(AtomicU32::new(0))))
            .await;
    until("all", async || worker.stats().done == 3).await;
    assert_eq!(shop.done.lock().len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_waits_for_its_topic_and_survives_its_deletion() {
    let broker = Broker::start().await;
    let client = broker.client().await;
    let shop = Shop::new();
    let later = async {
        tokio::time::sleep(Duration::from_millis(800)).await;
        broker.create_topic(TOPIC, 1).await;
    };
    let (worker, ()) = futures::join!(start(builder(&client, &shop).on(handle_order)), later);
    publish(&client, &placed("a")).await;
    until("the first event", async || worker.stats().done == 1).await;
    recreate(&broker, &client, 2).await;
    publish(&client, &placed("b")).await;
    until("the second event", async || worker.stats().done == 2).await;
    broker.start_empty().await;
    broker.create_topic(TOPIC, 1).await;
    let fresh = broker.client().await;
    publish(&fresh, &placed("c")).await;
    publish(&fresh, &placed("bad")).await;
    until("the third event", async || worker.stats().done == 3).await;
    until("the dead letter", async || worker.stats().dead_lettered == 1).await;
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
}

const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

#[tokio::test(flavor = "multi_thread")]
async fn trace_context_propagates_through_a_chain_of_handlers() {
    let (broker, client) = one_broker(1).await;
    for topic in ["second", "third"] {
        broker.create_topic(topic, 1).await;
    }
    let mut attributes = Attributes::new("e-1", "/shop");
    attributes.trace = TRACE.parse().ok();
    let mut record = Record::of(&placed("a"), &attributes).unwrap();
    record.headers.push(Header::new("tracestate", "vendor=1,other=2"));
    let producer = client.producer(TOPIC).build();
    soon("publishing", producer.send(record)).await.unwrap().await.unwrap();
    let mut workers = Vec::new();
    for (from, to, records_span) in [(TOPIC, "second", false), ("second", "third", true)] {
        let next = client.producer(to).build();
        let handler = move |event: OrderPlaced, _: Context<()>| {
            let next = next.clone();
            async move {
                let publish = async { next.publish(&event).await?.await };
                let step = TraceContext::current().and_then(|trace| trace.with_parent(7));
                match step.filter(|_| records_span) {
                    Some(step) => step.scope(publish).await,
                    None => publish.await,
                }
                .map(drop)
            }
        };
        let worker = client.worker(format!("to-{to}"), ()).topic(from).on(handler).start();
        workers.push(soon("starting", worker).await.unwrap());
    }
    let last = broker.expect_record("third", |_| true).await;
    let middle = broker.records("second").await;
    // The first handler recorded no span, so its event keeps the trace context that it received.
    assert_eq!(middle[0].trace().map(|trace| trace.to_string()).as_deref(), Some(TRACE));
    assert_eq!(last.trace().map(|trace| (trace.trace_id(), trace.parent_id())), {
        let trace: TraceContext = TRACE.parse().unwrap();
        Some((trace.trace_id(), 7))
    });
    for event in [&middle[0], &last] {
        assert_eq!(event.header_str("tracestate"), Some("vendor=1,other=2"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn structured_cloudevents_are_handled_and_unsupported_formats_dead_lettered() {
    let (broker, client) = one_broker(1).await;
    let producer = client.producer(TOPIC).build();
    let envelope = r#"{"specversion":"1.0","type":"order.placed.v1","source":"/other","id":"1",
        "data":{"order":"theirs","text":""}}"#;
    for format in ["json", "avro"] {
        let record = Record::new(envelope);
        let record =
            record.with_header("content-type", format!("application/cloudevents+{format}"));
        soon("publishing", producer.send(record)).await.unwrap().await.unwrap();
    }
    let shop = Shop::new();
    let worker = start(builder(&client, &shop).on(handle_order)).await;
    until("both", async || worker.stats().done + worker.stats().dead_lettered == 2).await;
    assert_eq!(shop.done.lock().clone(), ["theirs"]);
    let dead = broker.records(DEAD_LETTERS).await;
    let why = dead[0].header_str(highwater_client::worker::DEAD_LETTER_REASON).unwrap();
    assert!(why.contains("application/cloudevents+avro"), "{why}");
}
