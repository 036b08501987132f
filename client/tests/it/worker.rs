//! Tests workers against a real broker: outcomes, ordering and shutdown.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use highwater_client::event::{Attributes, Event};
use highwater_client::worker::{
    BreakerPolicy, BreakerState, Context, DEAD_LETTER_ATTEMPTS, DEAD_LETTER_GROUP,
    DEAD_LETTER_OFFSET, DEAD_LETTER_REASON, DEAD_LETTER_TIMESTAMP, DEAD_LETTER_TOPIC, MemoryInbox,
    Outcome, Worker, WorkerBuilder, WorkerError,
};
use highwater_client::{Client, Record, RetryPolicy};
use highwater_testing::{Broker, soon, until};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tower::ServiceBuilder;
use tower::timeout::TimeoutLayer;

const TOPIC: &str = "orders";
const DEAD_LETTERS: &str = "billing.dead-letter";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "order")]
struct OrderPlaced {
    order: String,
    number: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize, Event)]
#[event(name = "order.billed", key = "order")]
struct OrderBilled {
    order: String,
}

/// The event numbers that handlers saw for each order.
#[derive(Default)]
struct HandlerState {
    seen: Mutex<BTreeMap<String, Vec<u32>>>,
    is_down: AtomicBool,
    calls: AtomicU32,
}

impl HandlerState {
    fn note(&self, event: &OrderPlaced) {
        self.seen.lock().entry(event.order.clone()).or_default().push(event.number);
    }

    fn count(&self) -> usize {
        self.seen.lock().values().map(Vec::len).sum()
    }

    fn numbers_of(&self, order: &str) -> Vec<u32> {
        self.seen.lock().get(order).cloned().unwrap_or_default()
    }
}

struct Fixture {
    broker: Broker,
    client: Client,
    state: Arc<HandlerState>,
}

impl Fixture {
    async fn start() -> Self {
        let broker = Broker::start().await;
        broker.create_topic(TOPIC, 3).await;
        let client = broker.client().await;
        Self { broker, client, state: Arc::default() }
    }

    /// Publishes an event for each number and order, interleaving the orders.
    async fn publish(&self, orders: &[&str], numbers: std::ops::Range<u32>) {
        let producer = self.client.producer(TOPIC).build();
        for number in numbers {
            for order in orders {
                let placed = OrderPlaced { order: (*order).to_owned(), number };
                drop(soon("publishing", producer.publish(&placed)).await.unwrap());
            }
        }
        soon("publishing", producer.flush()).await.unwrap();
    }

    fn builder(&self) -> WorkerBuilder<HandlerState> {
        self.client.worker("billing", Arc::clone(&self.state)).topic(TOPIC).retry(RetryPolicy {
            backoff_first: Duration::from_millis(1),
            backoff_max: Duration::from_millis(10),
        })
    }

    async fn wait_until_handled(&self, count: usize) {
        until(format_args!("{count} events handled"), async || self.state.count() >= count).await;
    }

    async fn lag(&self) -> i64 {
        let group = self.client.admin().describe_group("billing").await.unwrap();
        group.partitions.iter().map(|partition| partition.lag).sum()
    }
}

async fn start(builder: WorkerBuilder<HandlerState>) -> Worker {
    soon("starting a worker", builder.start()).await.unwrap()
}

async fn note(event: OrderPlaced, context: Context<HandlerState>) {
    context.state.note(&event);
}

#[tokio::test]
async fn events_with_the_same_key_are_handled_in_order_despite_retries() {
    let case = Fixture::start().await;
    let orders = ["a", "b", "c", "d", "e", "f", "g"];
    case.publish(&orders, 0..30).await;
    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        // Odd events are faster, so without per-key ordering they would overtake earlier ones.
        let pause = if event.number.is_multiple_of(2) { 3 } else { 0 };
        tokio::time::sleep(Duration::from_millis(pause)).await;
        // Some first attempts fail; the order's later events must still wait.
        if event.number % 7 == 3 && context.attempt == 1 {
            return Err("not yet");
        }
        context.state.note(&event);
        Ok(())
    };
    let worker = start(case.builder().on(handler)).await;
    case.wait_until_handled(orders.len() * 30).await;
    for order in orders {
        assert_eq!(case.state.numbers_of(order), (0..30).collect::<Vec<_>>(), "{order}");
    }
    let retried = worker.stats().retried;
    assert_eq!(retried, 4 * 7, "events 3, 10, 17 and 24 of each key are retried");
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
    assert_eq!(case.lag().await, 0);
}

#[tokio::test]
async fn handlers_stay_within_the_concurrency_limit() {
    let case = Fixture::start().await;
    let orders: Vec<String> = (0..60).map(|number| format!("o-{number}")).collect();
    let orders: Vec<&str> = orders.iter().map(String::as_str).collect();
    case.publish(&orders, 0..1).await;
    let (running, peak) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(0)));
    let handler_peak = Arc::clone(&peak);
    let handler = move |event: OrderPlaced, context: Context<HandlerState>| {
        let (running, peak) = (Arc::clone(&running), Arc::clone(&handler_peak));
        async move {
            peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(5)).await;
            running.fetch_sub(1, Ordering::SeqCst);
            context.state.note(&event);
        }
    };
    let worker = start(case.builder().concurrency(4).on(handler)).await;
    case.wait_until_handled(60).await;
    assert!((2..=4).contains(&peak.load(Ordering::SeqCst)), "{peak:?}");
    assert!(worker.stats().in_progress() <= 8);
}

#[tokio::test]
async fn failed_events_are_dead_lettered_with_the_reason() {
    let case = Fixture::start().await;
    case.publish(&["refused", "failing", "fine", "panicking", "foreign"], 7..8).await;
    // One event with no handler, and one whose payload does not match its declared type.
    let producer = case.client.producer(TOPIC).build();
    let billed = OrderBilled { order: "x".into() };
    let mut record = Record::of(&billed, &Attributes::new("1", "/t")).unwrap();
    soon("publishing", producer.send(record.clone())).await.unwrap().await.unwrap();
    for header in &mut record.headers {
        if header.key == "ce_type" {
            header.value = Some("order.placed.v1".into());
        }
    }
    soon("publishing", producer.send(record)).await.unwrap().await.unwrap();

    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        match event.order.as_str() {
            "refused" => return Outcome::DeadLetter("no such customer".into()),
            "failing" => return Outcome::Retry(format!("try {}", context.attempt)),
            "foreign" => return Outcome::Skip,
            "panicking" if context.attempt == 1 => panic!("out of luck"),
            _ if context.attempt == 2 => return Outcome::RetryAfter(Duration::from_millis(1)),
            _ => {}
        }
        context.state.note(&event);
        Outcome::Done
    };
    let builder = case
        .builder()
        .on(handler)
        .unhandled(highwater_client::worker::Unhandled::Skip)
        .failures_max(3)
        .without_breaker();
    let worker = start(builder).await;
    until("everything handled", async || {
        worker.stats().done == 2 && worker.stats().dead_lettered == 3
    })
    .await;
    let stats = worker.stats();
    assert_eq!((stats.skipped, stats.duplicates), (2, 0));
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
    assert_eq!(case.lag().await, 0);

    let dead = case.broker.records(DEAD_LETTERS).await;
    let find = |key: &str| dead.iter().find(|event| event.key_str() == Some(key)).unwrap();
    let refused = find("refused");
    assert_eq!(refused.header_str(DEAD_LETTER_REASON), Some("no such customer"));
    assert_eq!(refused.header_str(DEAD_LETTER_ATTEMPTS), Some("1"));
    assert_eq!(refused.header_str(DEAD_LETTER_GROUP), Some("billing"));
    assert_eq!(refused.header_str(DEAD_LETTER_TOPIC), Some(TOPIC));
    assert_eq!(refused.decode::<OrderPlaced>().unwrap().number, 7, "the event itself is unchanged");
    let origin: i64 = refused.header_str(DEAD_LETTER_OFFSET).unwrap().parse().unwrap();
    let original_ms: i64 = refused.header_str(DEAD_LETTER_TIMESTAMP).unwrap().parse().unwrap();
    let is_origin = |event: &highwater_client::Event| {
        (event.offset, event.timestamp_ms) == (origin, original_ms)
            && event.key_str() == Some("refused")
    };
    assert!(case.broker.records(TOPIC).await.iter().any(is_origin));
    assert_eq!(find("failing").header_str(DEAD_LETTER_REASON), Some("try 3"));
    assert_eq!(find("failing").header_str(DEAD_LETTER_ATTEMPTS), Some("3"));
    let reason = find("x").header_str(DEAD_LETTER_REASON).unwrap().to_owned();
    assert!(
        reason.starts_with("orders:") && reason.contains("is not a valid order.placed.v1"),
        "{reason}"
    );
}

#[tokio::test]
async fn republished_dead_letter_is_handled_only_by_its_original_group() {
    let case = Fixture::start().await;
    let placed = OrderPlaced { order: "a".into(), number: 7 };
    let record = Record::of(&placed, &Attributes::new("1", "/t")).unwrap();
    let record =
        record.with_header(DEAD_LETTER_TOPIC, TOPIC).with_header(DEAD_LETTER_GROUP, "billing");
    let producer = case.client.producer(TOPIC).build();
    soon("publishing", producer.send(record)).await.unwrap().await.unwrap();
    let others = Arc::new(HandlerState::default());
    let shipping = case.client.worker("shipping", Arc::clone(&others)).topic(TOPIC);
    let (billing, shipping) =
        (start(case.builder().on(note)).await, start(shipping.on(note)).await);
    case.wait_until_handled(1).await;
    until("the other group skipping the event", async || shipping.stats().skipped == 1).await;
    assert_eq!((others.count(), billing.stats().skipped), (0, 0));
}

#[tokio::test]
async fn fatal_outcome_stops_the_worker_and_the_event_is_redelivered() {
    let case = Fixture::start().await;
    case.publish(&["a"], 0..3).await;
    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        if event.number == 1 {
            return Outcome::Fatal("the licence has expired".into());
        }
        context.state.note(&event);
        Outcome::Done
    };
    let worker = start(case.builder().on(handler)).await;
    let never = std::future::pending();
    let error = soon("failing", worker.run_until(never, DRAIN_TIMEOUT)).await.unwrap_err();
    assert!(matches!(&error, WorkerError::Fatal { why, .. } if why == "the licence has expired"));
    assert!(!error.is_retriable());

    let worker = start(case.builder().on(note)).await;
    case.wait_until_handled(3).await;
    assert_eq!(case.state.numbers_of("a"), [0, 1, 2], "completed events must not be redelivered");
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
}

#[tokio::test]
async fn duplicates_are_not_handled_again_with_an_inbox() {
    let case = Fixture::start().await;
    case.publish(&["a", "b", "c"], 0..5).await;
    case.broker.publish_again(TOPIC).await;
    let worker = start(case.builder().inbox(MemoryInbox::new(1_000)).on(note)).await;
    until("everything handled", async || worker.stats().done + worker.stats().duplicates == 30)
        .await;
    assert_eq!(worker.stats().duplicates, 15);
    for order in ["a", "b", "c"] {
        assert_eq!(case.state.numbers_of(order), [0, 1, 2, 3, 4]);
    }
}

#[tokio::test]
async fn layers_wrap_each_attempt() {
    let case = Fixture::start().await;
    case.publish(&["slow", "quick"], 0..1).await;
    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        if event.order == "slow" && context.attempt == 1 {
            std::future::pending::<()>().await;
        }
        context.state.note(&event);
    };
    let limited = ServiceBuilder::new().buffer(16).rate_limit(1_000, Duration::from_millis(1));
    let builder = case
        .builder()
        .on(handler)
        .layer(TimeoutLayer::new(Duration::from_millis(50)))
        .layer(limited.into_inner());
    let worker = start(builder).await;
    case.wait_until_handled(2).await;
    until("both events counted as done", async || worker.stats().done == 2).await;
    assert_eq!(worker.stats().retried, 1, "the attempt that took too long");
}

#[tokio::test]
async fn worker_shutdown_finishes_events_in_progress_and_leaves_the_rest() {
    let case = Fixture::start().await;
    case.publish(&["a", "b", "c", "d"], 0..100).await;
    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        tokio::time::sleep(Duration::from_millis(2)).await;
        context.state.note(&event);
    };
    let worker = start(case.builder().on(handler)).await;
    case.wait_until_handled(20).await;
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
    let first = case.state.count();
    assert!(first < 400, "the remaining events are left for the next worker");
    let worker = start(case.builder().on(handler)).await;
    case.wait_until_handled(400).await;
    for order in ["a", "b", "c", "d"] {
        assert_eq!(
            case.state.numbers_of(order),
            (0..100).collect::<Vec<_>>(),
            "nothing twice, nothing lost"
        );
    }
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
}

#[tokio::test]
async fn hung_handler_is_cancelled_at_shutdown_and_its_event_redelivered() {
    let case = Fixture::start().await;
    case.publish(&["stuck", "fine"], 0..1).await;
    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        if event.order == "stuck" {
            std::future::pending::<()>().await;
        }
        context.state.note(&event);
    };
    let worker = start(case.builder().on(handler)).await;
    case.wait_until_handled(1).await;
    soon("shutting down", worker.shutdown(Duration::from_millis(50))).await.unwrap();
    let worker = start(case.builder().on(note)).await;
    case.wait_until_handled(2).await;
    assert_eq!((case.state.numbers_of("stuck"), case.state.numbers_of("fine")), (vec![0], vec![0]));
    drop(worker);
}

#[tokio::test]
async fn database_outage_loses_no_events() {
    let case = Fixture::start().await;
    case.state.is_down.store(true, Ordering::SeqCst);
    case.publish(&["a", "b", "c", "d", "e"], 0..20).await;
    let handler = |event: OrderPlaced, context: Context<HandlerState>| async move {
        context.state.calls.fetch_add(1, Ordering::SeqCst);
        if context.state.is_down.load(Ordering::SeqCst) {
            return Err("connection refused");
        }
        context.state.note(&event);
        Ok(())
    };
    let policy = BreakerPolicy {
        calls_min: 3,
        open_for: Duration::from_millis(20),
        ..BreakerPolicy::default()
    };
    // `failures_max` is so low that, without the breaker, every event would be dead-lettered
    // immediately.
    let worker = start(case.builder().on(handler).breaker(policy).failures_max(4)).await;
    let mut states = worker.breaker().unwrap();
    soon("opening", states.wait_for(|state| *state == BreakerState::Open)).await.unwrap();
    // Let the breaker cycle between open and half-open several times.
    until("more calls", async || case.state.calls.load(Ordering::SeqCst) > 20).await;
    assert_eq!((case.state.count(), worker.stats().dead_lettered), (0, 0));
    case.state.is_down.store(false, Ordering::SeqCst);
    case.wait_until_handled(100).await;
    soon("closing", states.wait_for(|state| *state == BreakerState::Closed)).await.unwrap();
    for order in ["a", "b", "c", "d", "e"] {
        assert_eq!(case.state.numbers_of(order), (0..20).collect::<Vec<_>>());
    }
    soon("shutting down", worker.shutdown(DRAIN_TIMEOUT)).await.unwrap();
    assert_eq!(case.broker.records(DEAD_LETTERS).await.len(), 0);
}

#[tokio::test]
async fn trace_propagates_to_events_that_a_handler_publishes() {
    let case = Fixture::start().await;
    case.broker.create_topic("bills", 1).await;
    let mut attributes = Attributes::new("e-1", "/shop");
    let text = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    attributes.trace = text.parse().ok();
    let placed = OrderPlaced { order: "a".into(), number: 0 };
    let record = Record::of(&placed, &attributes).unwrap();
    let producer = case.client.producer(TOPIC).build();
    soon("publishing", producer.send(record)).await.unwrap().await.unwrap();
    let bills = case.client.producer("bills").build();
    let handler = move |event: OrderPlaced, _: Context<HandlerState>| {
        let bills = bills.clone();
        async move {
            bills.publish(&OrderBilled { order: event.order }).await?.await?;
            Ok::<(), highwater_client::SendError>(())
        }
    };
    let _worker = start(case.builder().on(handler)).await;
    let billed: OrderBilled = case.broker.expect_published().await;
    assert_eq!(billed.order, "a");
    let trace = case.broker.records("bills").await[0].trace().unwrap();
    assert_eq!(trace.trace_id(), attributes.trace.unwrap().trace_id());
    assert_eq!(trace.parent_id(), attributes.trace.unwrap().parent_id(), "the publisher's span");
    assert!(trace.is_sampled());
}

#[tokio::test]
async fn invalid_worker_configuration_is_rejected() {
    let case = Fixture::start().await;
    let misconfigured = async |builder: WorkerBuilder<HandlerState>| {
        let error = soon("refusing", builder.start()).await.unwrap_err();
        assert!(matches!(error, WorkerError::Misconfigured { .. }), "{error}");
        error.to_string()
    };
    let worker = || case.client.worker("billing", Arc::clone(&case.state));
    assert!(misconfigured(worker().on(note)).await.contains("no topic"));
    assert!(misconfigured(worker().topic(TOPIC)).await.contains("no handler"));
    let twice = misconfigured(case.builder().on(note).on(note)).await;
    assert!(twice.contains("order.placed.v1 has two handlers"), "{twice}");
    let early = misconfigured(case.builder().on(note).failures_max(5)).await;
    assert!(early.contains("before the breaker can open"), "{early}");
}
