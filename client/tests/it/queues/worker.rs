//! Tests workers of queues: outcomes, order, the circuit breaker and shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_client::event::Event;
use highwater_client::worker::{
    BreakerPolicy, BreakerState, Context, DEAD_LETTER_REASON, MemoryInbox, Outcome, Worker,
    WorkerBuilder, WorkerError,
};
use highwater_client::{RetryPolicy, reason};
use highwater_testing::{soon, until};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Fixture, HOUR, QUEUE, TOPIC, next, subscribe};

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "order")]
struct Placed {
    order: String,
    number: u32,
}

#[derive(Default)]
struct State {
    /// The order, the number and the attempt of each call.
    calls: Mutex<Vec<(String, u32, u32)>>,
    is_up: AtomicBool,
}

impl State {
    fn calls_of(&self, order: &str) -> Vec<(u32, u32)> {
        let calls = self.calls.lock();
        calls.iter().filter(|call| call.0 == order).map(|call| (call.1, call.2)).collect()
    }
}

/// The order's name selects the outcome.
async fn handle(Placed { order, number }: Placed, context: Context<State>) -> Outcome {
    let is_first = context.state.calls_of(&order).is_empty();
    context.state.calls.lock().push((order.clone(), number, context.attempt));
    match order.split('-').next().unwrap() {
        "skip" => Outcome::Skip,
        "later" if is_first => Outcome::RetryAfter(Duration::from_millis(1)),
        "panic" if is_first => panic!("a bug"),
        "poison" if number == 0 => Outcome::Retry("poison".into()),
        "invalid" => Outcome::DeadLetter("invalid".into()),
        "fatal" => Outcome::Fatal("fatal".into()),
        "hang" => std::future::pending().await,
        "outage" if !context.state.is_up.load(Ordering::SeqCst) => Outcome::Retry("down".into()),
        _ => Outcome::Done,
    }
}

impl Fixture {
    async fn place(&self, topic: &str, events: &[(&str, u32)]) {
        let producer = self.client.producer(topic).build();
        for (order, number) in events {
            let placed = Placed { order: (*order).to_owned(), number: *number };
            drop(soon("publishing", producer.publish(&placed)).await.unwrap());
        }
        soon("publishing", producer.flush()).await.unwrap();
    }

    fn worker(&self, state: &Arc<State>) -> WorkerBuilder<State> {
        self.client.worker("payments", Arc::clone(state)).queue(QUEUE).on(handle)
    }
}

async fn start(builder: WorkerBuilder<State>) -> Worker {
    soon("starting a worker", builder.start()).await.unwrap()
}

#[tokio::test]
async fn outcomes_settle_their_messages() {
    let fixture = Fixture::start(1, 2, &[("max_deliveries", "3")]).await;
    let orders = ["done", "skip", "later", "panic", "poison", "invalid"];
    fixture.place(TOPIC, &orders.map(|order| (order, 0))).await;
    fixture.publish(0..1).await;
    let state = Arc::default();
    let worker = start(fixture.worker(&state).without_breaker()).await;
    fixture.cluster.expect_queue_finished(QUEUE).await;

    let attempts = |order| state.calls_of(order).iter().map(|call| call.1).collect::<Vec<_>>();
    assert_eq!(orders.map(attempts), [&[1][..], &[1], &[1, 1], &[1, 2], &[1, 2, 3], &[1]]);
    let letters = fixture.cluster.dead_letters(QUEUE).await;
    let mut reasons: Vec<_> = letters.iter().map(|it| it.header_str(DEAD_LETTER_REASON)).collect();
    reasons.sort();
    let unhandled = "the worker has no handler for an event without ce_type";
    assert_eq!(reasons, ["invalid", "poison", unhandled].map(Some));
    let stats = worker.stats();
    assert_eq!((stats.done, stats.skipped, stats.retried, stats.dead_lettered), (3, 1, 6, 3));
    soon("the shutdown", worker.shutdown(HOUR)).await.unwrap();
}

#[tokio::test]
async fn failing_event_holds_back_only_its_own_key() {
    let fixture = Fixture::start(1, 1, &[("order", "key")]).await;
    fixture.place(TOPIC, &[("poison", 0), ("poison", 1), ("good", 0), ("good", 1)]).await;
    let state = Arc::default();
    let slow = RetryPolicy { backoff_first: HOUR, backoff_max: HOUR };
    let worker = start(fixture.worker(&state).retry(slow)).await;
    fixture.cluster.expect_queue(QUEUE, |it| (it.acknowledged, it.delayed) == (2, 1)).await;
    assert_eq!(state.calls_of("good"), [(0, 1), (1, 1)]);
    assert_eq!(state.calls_of("poison"), [(0, 1)]);
    soon("the shutdown", worker.shutdown(HOUR)).await.unwrap();

    fixture.cluster.deliver_again(QUEUE).await;
    let _worker = start(fixture.worker(&state).failures_max(1)).await;
    assert_eq!(fixture.cluster.expect_queue_finished(QUEUE).await.dead_lettered, 1);
    assert_eq!(state.calls_of("poison"), [(0, 1), (0, 1), (1, 1)]);
}

#[tokio::test]
async fn inbox_skips_messages_that_are_delivered_again() {
    let fixture = Fixture::start(1, 1, &[]).await;
    fixture.place(TOPIC, &[("a", 0), ("b", 0)]).await;
    let state = Arc::default();
    let worker = start(fixture.worker(&state).topic(TOPIC).inbox(MemoryInbox::new(10))).await;
    fixture.cluster.expect_queue_finished(QUEUE).await;
    fixture.cluster.deliver_again(QUEUE).await;
    until("the duplicates", async || worker.stats().duplicates == 2).await;
    assert_eq!(state.calls.lock().len(), 2);
}

#[tokio::test]
async fn open_breaker_leaves_messages_in_the_queue_and_closes_after_the_outage() {
    let fixture = Fixture::start(1, 1, &[("max_deliveries", "10000"), ("backoff", "100ms")]).await;
    let orders: Vec<String> = (0..20).map(|number| format!("outage-{number}")).collect();
    fixture.place(TOPIC, &orders.iter().map(|order| (&**order, 0)).collect::<Vec<_>>()).await;
    let state = Arc::default();
    let policy = BreakerPolicy { window: HOUR, calls_min: 2, open_for: HOUR, ..Default::default() };
    let paused = start(fixture.worker(&state).concurrency(1).breaker(policy)).await;
    let mut states = paused.breaker().unwrap();
    soon("the breaker", states.wait_for(|state| *state == BreakerState::Open)).await.unwrap();
    let calls = state.calls.lock().len();
    // Only a message that was already on its way waits for the breaker.
    let mut other = subscribe(fixture.consumer().limit(19).in_flight_max(19)).await;
    let mut held = Vec::new();
    while held.len() < 19 {
        held.push(next(&mut other).await);
    }
    assert_eq!(state.calls.lock().len(), calls);
    soon("closing", other.close()).await.unwrap();
    soon("the shutdown", paused.shutdown(Duration::ZERO)).await.unwrap();

    fixture.cluster.deliver_again(QUEUE).await;
    let policy = BreakerPolicy { open_for: Duration::from_millis(10), ..policy };
    let worker = start(fixture.worker(&state).breaker(policy)).await;
    let mut states = worker.breaker().unwrap();
    soon("the breaker", states.wait_for(|state| *state != BreakerState::Closed)).await.unwrap();
    state.is_up.store(true, Ordering::SeqCst);
    assert_eq!(fixture.cluster.expect_queue_finished(QUEUE).await.dead_lettered, 0);
}

#[tokio::test]
async fn stopped_worker_releases_its_messages_without_a_failure() {
    for (order, is_fatal) in [("hang", false), ("fatal", true)] {
        let fixture = Fixture::start(1, 1, &[("lock", "1h")]).await;
        fixture.place(TOPIC, &[(order, 0)]).await;
        let state: Arc<State> = Arc::default();
        let worker = start(fixture.worker(&state)).await;
        until("the handler", async || !state.calls_of(order).is_empty()).await;
        let stopped = soon("the shutdown", worker.shutdown(Duration::ZERO)).await;
        assert_eq!(matches!(stopped, Err(WorkerError::Fatal { .. })), is_fatal, "{stopped:?}");
        let mut messages = subscribe(fixture.consumer()).await;
        assert_eq!(next(&mut messages).await.delivery_count(), 1);
    }
}

#[tokio::test]
async fn hung_handlers_do_not_stop_the_free_slots() {
    let fixture = Fixture::start(1, 1, &[("lock", "1s"), ("lock_max", "1s")]).await;
    fixture.place(TOPIC, &[("hang", 0)]).await;
    let state: Arc<State> = Arc::default();
    let worker = start(fixture.worker(&state).concurrency(20)).await;
    // After two expired locks, the job needs an idle worker.
    until("the job to run alone", async || state.calls_of("hang").len() >= 3).await;
    fixture.place(TOPIC, &[("done", 0), ("done", 1)]).await;
    until("the other jobs", async || worker.stats().done == 2).await;
}

#[tokio::test]
async fn worker_consumes_several_queues_and_stops_when_one_is_deleted() {
    let fixture = Fixture::start(1, 1, &[]).await;
    fixture.cluster.create_topic("bulk", 1).await;
    fixture.cluster.create_queue("bulk", "bulk").await;
    fixture.place(TOPIC, &[("urgent", 0)]).await;
    fixture.place("bulk", &[("bulk", 0), ("bulk", 1)]).await;
    let worker = start(fixture.worker(&Arc::default()).queue("bulk").concurrency(1)).await;
    until("all events", async || worker.stats().done == 3).await;
    fixture.client.admin().delete_queue("bulk").await.unwrap();
    soon("the failure", worker.failed()).await;
    let error = soon("the shutdown", worker.shutdown(HOUR)).await.unwrap_err();
    assert!(matches!(&error, WorkerError::Queue(it) if it.reason() == reason::UNKNOWN_QUEUE));
}

#[tokio::test]
async fn settings_of_consumer_groups_are_rejected() {
    let fixture = Fixture::start(1, 1, &[]).await;
    let worker = || fixture.worker(&Arc::default());
    for (builder, method) in [
        (worker().exactly_once(), ".exactly_once"),
        (worker().dead_letter("failed"), ".dead_letter"),
        (worker().membership(|member| member), ".membership"),
        (worker().topic("other"), ".topic"),
    ] {
        let error = builder.start().await.unwrap_err();
        assert!(matches!(&error, WorkerError::Misconfigured { why } if why.contains(method)));
    }
}
