//! Tests exactly-once workers against real brokers, with handlers that also suit any other worker.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_client::event::Event;
use highwater_client::worker::{
    Context, DEAD_LETTER_REASON, MemoryInbox, Outcome, Worker, WorkerBuilder, WorkerError,
};
use highwater_client::{Client, NewTopic, Producer, Record, RetryPolicy, SendError, reason};
use highwater_testing::{Broker, Cluster, CommitFault, FaultPoint, InjectedError, soon, until};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

const DEAD_LETTERS: &str = "billing.dead-letter";
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "customer")]
struct Placed {
    customer: u32,
    number: u32,
}

#[derive(Serialize, Deserialize, Event)]
#[event(name = "order.billed", key = "customer")]
struct Billed {
    customer: u32,
    number: u32,
}

async fn bill(order: Placed, context: Context<Producer>) -> Result<(), SendError> {
    let billed = Billed { customer: order.customer, number: order.number };
    context.state.publish(&billed).await?.await?;
    Ok(())
}

fn worker(client: &Client) -> WorkerBuilder<Producer> {
    let backoff = Duration::from_millis(1);
    let worker = client.worker("billing", client.producer("bills").build()).topic("orders");
    worker
        .retry(RetryPolicy { backoff_first: backoff, backoff_max: backoff })
        .without_breaker()
        .exactly_once()
}

async fn start(worker: WorkerBuilder<Producer>) -> Worker {
    soon("starting a worker", worker.start()).await.unwrap()
}

/// Publishes the orders with these numbers, for seven customers.
async fn place(client: &Client, numbers: std::ops::Range<u32>) {
    let orders = client.producer("orders").build();
    for number in numbers {
        drop(orders.publish(&Placed { customer: number % 7, number }).await.unwrap());
    }
    soon("placing the orders", orders.flush()).await.unwrap();
}

/// Starts a broker with one partition of `orders` and one of `bills`.
async fn broker_with_orders(count: u32) -> (Broker, Client) {
    let broker = Broker::start().await;
    broker.create_topic("orders", 1).await;
    broker.create_topic("bills", 1).await;
    let client = broker.client().await;
    place(&client, 0..count).await;
    (broker, client)
}

/// Returns the numbers in a topic of bills or orders.
async fn numbers(cluster: &Cluster, topic: &str) -> Vec<u32> {
    let number = |event: &highwater_client::Event| {
        serde_json::from_slice::<Billed>(event.value.as_ref().unwrap()).unwrap().number
    };
    cluster.records(topic).await.iter().map(number).collect()
}

async fn committed_offsets(client: &Client) -> i64 {
    let offsets = client.admin().group_offsets("billing").await.unwrap_or_default();
    offsets.iter().map(|committed| committed.offset).sum()
}

#[tokio::test(flavor = "multi_thread")]
async fn output_of_an_unsuccessful_attempt_is_never_visible() {
    let (broker, client) = broker_with_orders(7).await;
    let handler = async |order: Placed, context: Context<Producer>| {
        let (number, attempt) = (order.number, context.attempt);
        bill(order, context).await.unwrap();
        match (number, attempt) {
            (1, 1) => Outcome::Retry("it failed".into()),
            (2, 1) => panic!("the handler fails"),
            (3, 1) => std::future::pending().await,
            (4, 1) => Outcome::RetryAfter(Duration::ZERO),
            (5, _) => Outcome::DeadLetter("it is invalid".into()),
            _ => Outcome::Done,
        }
    };
    let handling_max = Duration::from_millis(500);
    let worker =
        start(worker(&client).on(handler).handling_max(handling_max).failures_max(100)).await;
    until("the commits", async || worker.stats().done == 6).await;
    assert_eq!(numbers(&broker, "bills").await, [0, 1, 2, 3, 4, 6]);
    assert_eq!(numbers(&broker, DEAD_LETTERS).await, [5]);
    assert_eq!(committed_offsets(&client).await, 7);
    worker.shutdown(DRAIN_TIMEOUT).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn every_way_to_publish_from_a_handler_joins_its_attempt() {
    let (broker, client) = broker_with_orders(1).await;
    let of_other_client = Arc::new(broker.client().await.producer("bills").build());
    let kept = Arc::new(parking_lot::Mutex::new(None));
    let keep = Arc::clone(&kept);
    let handler = move |_: Placed, context: Context<Producer>| {
        let (of_other_client, keep) = (Arc::clone(&of_other_client), Arc::clone(&keep));
        async move {
            let own = context.client.producer("bills").build();
            *keep.lock() = Some(own.clone());
            of_other_client.send("other client").await?.await?;
            drop(context.state.try_send("without waiting")?);
            let mut tasks = tokio::task::JoinSet::new();
            tasks.spawn(async move { own.send("spawned").await?.await });
            assert_eq!(tasks.join_next().await.unwrap().unwrap()?.offset, -1);
            let error = context.state.send(vec![0; 30 << 20]).await.unwrap_err();
            assert_eq!(error.reason(), reason::TOO_LARGE);
            let retry = Outcome::Retry("the first attempt fails".into());
            Ok::<_, SendError>(if context.attempt == 1 { retry } else { Outcome::Done })
        }
    };
    let worker = start(worker(&client).on(handler)).await;
    until("the commit", async || worker.stats().done == 1).await;
    let late = kept.lock().take().unwrap();
    assert!(matches!(late.send("late").await, Err(SendError::NotInTransaction(_))));
    let records = broker.records("bills").await;
    let values: Vec<_> = records.iter().filter_map(|event| event.value_str()).collect();
    assert_eq!(values, ["other client", "without waiting", "spawned"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_commits_the_events_before_the_first_unfinished_one() {
    let (broker, client) = broker_with_orders(5).await;
    let last_handled = Arc::new(Notify::new());
    let notify = Arc::clone(&last_handled);
    let handler = move |order: Placed, context: Context<Producer>| {
        let (number, notify) = (order.number, Arc::clone(&notify));
        async move {
            bill(order, context).await.unwrap();
            match number {
                2 => std::future::pending().await,
                4 => notify.notify_one(),
                _ => {}
            }
        }
    };
    let first = start(worker(&client).on(handler)).await;
    soon("the last event", last_handled.notified()).await;
    until("the commits", async || first.stats().done == 2).await;
    first.shutdown(Duration::ZERO).await.unwrap();
    assert_eq!(numbers(&broker, "bills").await, [0, 1]);

    // No commit succeeds until the shutdown has begun.
    broker.fail_commits(u32::MAX, CommitFault::Abort);
    let handled = Arc::new(tokio::sync::Semaphore::new(0));
    let count = Arc::clone(&handled);
    let handler = move |order: Placed, context: Context<Producer>| {
        count.add_permits(1);
        bill(order, context)
    };
    let second = start(worker(&client).on(handler)).await;
    soon("the remaining events", handled.acquire_many(3)).await.unwrap().forget();
    let (stopped, ()) =
        tokio::join!(biased; second.shutdown(DRAIN_TIMEOUT), async { broker.clear_errors() });
    stopped.unwrap();
    assert_eq!(numbers(&broker, "bills").await, [0, 1, 2, 3, 4]);
}

#[tokio::test(flavor = "multi_thread")]
async fn event_whose_output_the_broker_rejects_is_dead_lettered() {
    let (broker, client) = broker_with_orders(8).await;
    broker.create(NewTopic::new("latest").partitions(1).config("cleanup.policy", "compact")).await;
    let handler = async |order: Placed, context: Context<Producer>| {
        if order.number == 3 {
            context.client.producer("latest").build().send(Record::new("no key")).await?.await?;
        }
        bill(order, context).await
    };
    let worker = start(worker(&client).on(handler)).await;
    until("the commits", async || worker.stats().done == 7).await;
    assert_eq!(numbers(&broker, "bills").await, [0, 1, 2, 4, 5, 6, 7]);
    let letters = broker.records(DEAD_LETTERS).await;
    let [letter] = &letters[..] else { panic!("{letters:?}") };
    assert!(letter.header_str(DEAD_LETTER_REASON).unwrap().contains("'latest'"), "{letter:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_reports_invalid_settings_and_commits_that_keep_failing() {
    let (broker, client) = broker_with_orders(1).await;
    let plain = client.worker("billing", client.producer("bills").build()).topic("orders");
    for invalid in
        [worker(&client).inbox(MemoryInbox::new(1)), plain.transaction_timeout(DRAIN_TIMEOUT)]
    {
        let error = invalid.on(bill).start().await.unwrap_err();
        assert!(matches!(error, WorkerError::Misconfigured { .. }), "{error}");
    }
    let error =
        worker(&client).on(bill).transaction_timeout(Duration::MAX).start().await.unwrap_err();
    assert!(matches!(error, WorkerError::Transaction(_)), "{error}");

    broker.inject_error(FaultPoint::Publish, "bills", InjectedError::Internal);
    let worker = start(worker(&client).on(bill)).await;
    let error = soon("the failure", worker.run_until(std::future::pending(), DRAIN_TIMEOUT)).await;
    assert!(matches!(error, Err(WorkerError::Transaction(_))), "{error:?}");
    assert_eq!(committed_offsets(&client).await, 0);
}

/// The faults of the schedule. Each seed applies all of them, in its own order.
#[derive(Clone, Copy, Debug)]
enum Fault {
    AbortCommits,
    LoseResponses,
    FailPublishes,
    FailOffsets,
    AbortOpen,
    Fence,
    CutConnections,
    MoveLeader,
    KillBroker,
    RestartWorker,
    DropWorker,
}

const FAULTS: [Fault; 11] = [
    Fault::AbortCommits,
    Fault::LoseResponses,
    Fault::FailPublishes,
    Fault::FailOffsets,
    Fault::AbortOpen,
    Fault::Fence,
    Fault::CutConnections,
    Fault::MoveLeader,
    Fault::KillBroker,
    Fault::RestartWorker,
    Fault::DropWorker,
];
const ORDERS_PER_FAULT: u32 = 60;

fn is_invalid(number: u32) -> bool {
    number % 50 == 7
}

async fn start_unreliable_worker(cluster: &Cluster) -> Worker {
    let handler = async |order: Placed, context: Context<Producer>| {
        let (number, attempt) = (order.number, context.attempt);
        bill(order, context).await?;
        tokio::time::sleep(Duration::from_millis((number % 5).into())).await;
        Ok::<_, SendError>(match number % 10 {
            _ if is_invalid(number) => Outcome::DeadLetter("it is invalid".into()),
            3 if attempt == 1 => Outcome::Retry("the first attempt fails".into()),
            _ => Outcome::Done,
        })
    };
    let worker = worker(&cluster.client().await).on(handler).failures_max(u32::MAX);
    start(worker.membership(|member| member.session_timeout(Duration::from_secs(3)))).await
}

async fn inject(cluster: &Cluster, workers: &mut Vec<Worker>, fault: Fault, random: &mut SmallRng) {
    let node = random.random_range(0..3);
    match fault {
        Fault::AbortCommits => cluster.fail_commits(2, CommitFault::Abort),
        Fault::LoseResponses => cluster.fail_commits(4, CommitFault::LoseResponse),
        Fault::FailPublishes => {
            cluster.inject_errors(2, FaultPoint::Publish, "bills", InjectedError::Internal);
        }
        Fault::FailOffsets => {
            cluster.inject_errors(2, FaultPoint::Commit, "orders", InjectedError::OutcomeUnknown);
        }
        Fault::AbortOpen => _ = cluster.abort_transactions("billing.").await,
        Fault::Fence => _ = cluster.fence_transactions("billing.").await,
        Fault::CutConnections => (0..3).for_each(|node| cluster.faults_of(node).cut()),
        Fault::MoveLeader => _ = cluster.move_leader("bills", random.random_range(0..2)).await,
        Fault::KillBroker => {
            cluster.kill(node).await;
            cluster.start_node(node).await;
        }
        Fault::RestartWorker | Fault::DropWorker => {
            let old = workers.swap_remove(random.random_range(0..workers.len()));
            match fault {
                Fault::RestartWorker => old.shutdown(DRAIN_TIMEOUT).await.unwrap(),
                _ => drop(old),
            }
            workers.push(start_unreliable_worker(cluster).await);
        }
    }
}

/// `HIGHWATER_EXACTLY_ONCE_SEED` selects another schedule.
#[tokio::test(flavor = "multi_thread")]
async fn each_input_has_one_committed_output_despite_faults() {
    let seed = std::env::var("HIGHWATER_EXACTLY_ONCE_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut random = SmallRng::seed_from_u64(seed);
    let mut faults = FAULTS;
    rand::seq::SliceRandom::shuffle(&mut faults[..], &mut random);
    println!("seed {seed}: {faults:?}");
    let cluster = Cluster::start(3).await;
    cluster.create_topic("orders", 3).await;
    cluster.create_topic("bills", 2).await;
    let client = cluster.client().await;
    let mut workers = vec![start_unreliable_worker(&cluster).await];
    workers.push(start_unreliable_worker(&cluster).await);
    let mut placed = 0;
    for fault in faults {
        let before = placed;
        placed += ORDERS_PER_FAULT;
        place(&client, before..placed).await;
        inject(&cluster, &mut workers, fault, &mut random).await;
        // The next fault then finds some of these orders still in progress.
        until(format_args!("progress after {fault:?}"), async || {
            committed_offsets(&client).await > i64::from(before)
        })
        .await;
    }
    until("the last commit", async || committed_offsets(&client).await == i64::from(placed)).await;
    for worker in workers {
        worker.shutdown(DRAIN_TIMEOUT).await.unwrap();
    }

    let by_customer = |numbers: Vec<u32>| {
        let mut by_customer: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
        numbers
            .into_iter()
            .for_each(|number| by_customer.entry(number % 7).or_default().push(number));
        by_customer
    };
    let (invalid, valid): (Vec<u32>, Vec<u32>) =
        (0..placed).partition(|number| is_invalid(*number));
    for (topic, expected) in [("bills", valid), (DEAD_LETTERS, invalid)] {
        // A marker, or the timeout of a fenced or dropped worker's transaction, may be outstanding.
        until(format_args!("the records of '{topic}'"), async || {
            numbers(&cluster, topic).await.len() >= expected.len()
        })
        .await;
        assert_eq!(by_customer(numbers(&cluster, topic).await), by_customer(expected), "{topic}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn atomic_batch_joins_the_transaction_and_a_condition_stops_the_worker() {
    let (broker, client) = broker_with_orders(2).await;
    let handler = async |Placed { customer, number }, context: Context<Producer>| {
        let bills = [number, number + 10].map(|number| Billed { customer, number });
        let batch = if number < 2 { context.state.batch() } else { context.state.fence("a") };
        assert_eq!(batch.publish_together(&bills).await?.len(), 2);
        let is_first = context.attempt == 1;
        Ok::<_, SendError>(if is_first { Outcome::Retry("again".into()) } else { Outcome::Done })
    };
    let worker = start(worker(&client).on(handler)).await;
    until("the commits", async || worker.stats().done == 2).await;
    assert_eq!(numbers(&broker, "bills").await, [0, 10, 1, 11]);
    place(&client, 2..3).await;
    let stopped = soon("the error", worker.run_until(std::future::pending(), DRAIN_TIMEOUT)).await;
    assert!(matches!(stopped, Err(WorkerError::Fatal { why, .. }) if why.contains("a fence")));
}
