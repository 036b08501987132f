//! A randomized fault test of producers, consumer groups and workers.
//!
//! Several tasks publish, and three groups consume: sequentially, with explicit acknowledgements,
//! and through a worker. Their tasks panic, are cancelled, commit, close and restart. Meanwhile the
//! broker is killed, restarted, disconnected, slowed down or out of disk space, its clock jumps,
//! the topic gains partitions or is recreated, and the broker loses its data.
//!
//! The invariants:
//! - Each group handles every acknowledged event at least once, unless its topic was deleted.
//! - No group commits past an event that it has not handled.
//! - Every call returns.
//!
//! `HIGHWATER_SERVICES_SECONDS` sets the total duration (default 8) and `HIGHWATER_SERVICES_SEED`
//! the first round's seed (default 1). A seed reproduces the random choices, not the thread
//! schedule.
#![expect(clippy::disallowed_methods, reason = "the simulated services use real tasks and time")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::future::join_all;
use highwater_client::event::Event;
use highwater_client::worker::Context;
use highwater_client::{Client, Delivery, NewTopic, Producer, RetryPolicy};
use highwater_testing::{Broker, FaultPoint, InjectedError};
use serde::{Deserialize, Serialize};
use tokio::sync::RwLock;

const TOPIC: &str = "orders";
const GROUPS: [&str; 3] = ["one", "many", "worker"];
/// How long one round injects faults before clearing them and checking the results.
const ROUND: Duration = Duration::from_secs(20);
/// The time limit for any client call. The client's longest deadline is 30 s.
const CALL_MAX: Duration = Duration::from_secs(90);
/// How long the broker may still report the committed offsets of a deleted topic.
const STALE_OFFSETS_MAX: Duration = Duration::from_secs(3);

#[derive(Clone, Debug, Serialize, Deserialize, Event)]
#[event(name = "order.placed", key = "order")]
struct Placed {
    order: String,
    number: u64,
}

/// A seeded random number generator (splitmix64).
#[derive(Clone)]
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % end
    }

    /// Returns true with probability 1/`times`.
    fn one_in(&mut self, times: u64) -> bool {
        self.below(times) == 0
    }

    async fn sleep(&mut self, ms_max: u64) {
        tokio::time::sleep(Duration::from_millis(self.below(ms_max) + 1)).await;
    }

    /// Returns an independent generator, seeded from this one.
    fn fork(&mut self) -> Self {
        Self(self.below(u64::MAX))
    }
}

/// The events acknowledged and handled. Event numbers stay unique when the topic is recreated.
#[derive(Default)]
struct Ledger {
    /// The current topic's acknowledged events, by partition and offset.
    acked: parking::Mutex<BTreeMap<(u32, i64), u64>>,
    handled: [parking::Mutex<BTreeSet<u64>>; 3],
}

/// A mutex that ignores poisoning.
mod parking {
    #[derive(Default)]
    pub(crate) struct Mutex<T>(std::sync::Mutex<T>);

    impl<T> Mutex<T> {
        pub(crate) fn lock(&self) -> std::sync::MutexGuard<'_, T> {
            self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
        }
    }
}

struct World {
    broker: Broker,
    client: Client,
    ledger: Ledger,
    /// Publishers hold the read lock and topic deletion takes the write lock, so that each event
    /// belongs to a known incarnation of the topic.
    topic_lock: RwLock<()>,
    numbers: AtomicU64,
    is_finished: AtomicBool,
    counts: parking::Mutex<BTreeMap<String, u64>>,
}

/// Awaits a call and panics if it exceeds `CALL_MAX`.
async fn with_timeout<F: Future>(what: impl Display, call: F) -> F::Output {
    match tokio::time::timeout(CALL_MAX, call).await {
        Ok(output) => output,
        Err(_elapsed) => panic!("{what} did not return within {CALL_MAX:?}"),
    }
}

impl World {
    fn is_finished(&self) -> bool {
        self.is_finished.load(Ordering::SeqCst)
    }

    fn count(&self, what: impl Display) {
        *self.counts.lock().entry(what.to_string()).or_default() += 1;
    }

    /// Retries a call that injected faults may fail for a while.
    async fn retry_until_ok<T, E: Display, F>(&self, what: &str, call: impl Fn() -> F) -> T
    where
        F: Future<Output = Result<T, E>>,
    {
        let started = Instant::now();
        loop {
            match with_timeout(what, call()).await {
                Ok(value) => return value,
                Err(error) => assert!(started.elapsed() < CALL_MAX, "{what}: {error}"),
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Returns either a new client or the shared one.
    async fn client(&self, rng: &mut Rng) -> Client {
        match rng.one_in(3) {
            true => {
                let servers = self.broker.servers();
                self.retry_until_ok("connecting", || Client::connect(&servers)).await
            }
            false => self.client.clone(),
        }
    }

    async fn publish(self: Arc<Self>, producer: Producer, mut rng: Rng) {
        let mut producer = producer;
        while !self.is_finished() {
            let open = self.topic_lock.read().await;
            let mut tickets = Vec::new();
            for _ in 0..=rng.below(20) {
                let number = self.numbers.fetch_add(1, Ordering::SeqCst);
                let event = Placed { order: format!("o-{}", rng.below(40)), number };
                match with_timeout("publishing", producer.publish(&event)).await {
                    Ok(ticket) => tickets.push((number, ticket)),
                    Err(error) => self.count(format_args!("not admitted: {}", error.reason())),
                }
            }
            if rng.one_in(4) {
                _ = with_timeout("flushing", producer.flush()).await;
            }
            for (number, ticket) in tickets {
                match with_timeout("an acknowledgement", ticket).await {
                    Ok(ack) => {
                        let before =
                            self.ledger.acked.lock().insert((ack.partition, ack.offset), number);
                        assert!(
                            before.is_none(),
                            "{ack:?} acknowledges both {before:?} and {number}"
                        );
                    }
                    Err(error) => self.count(format_args!("not written: {}", error.reason())),
                }
            }
            drop(open);
            if rng.one_in(30) {
                // Simulate a new process, and a caller that cancels a publish.
                let builder = self.client(&mut rng).await.producer(TOPIC);
                producer = builder.delivery_timeout(Duration::from_secs(4)).build();
                let event = Placed { order: "given up".to_owned(), number: u64::MAX };
                _ = tokio::time::timeout(Duration::from_micros(50), producer.publish(&event)).await;
            }
            rng.sleep(20).await;
        }
        _ = with_timeout("closing", producer.close()).await;
    }

    fn handled(&self, group: usize, event: &highwater_client::Event) {
        let placed: Placed = event.decode().expect("nothing else is published");
        self.ledger.handled[group].lock().insert(placed.number);
    }

    /// Consumes sequentially: polling for the next event acknowledges the previous one.
    async fn read_one_by_one(self: Arc<Self>, client: Client, mut rng: Rng) {
        let member = client.consumer(TOPIC).group(GROUPS[0]).topic_wait(CALL_MAX / 2);
        let member = member.commit_interval(Duration::from_millis(20));
        let Ok(mut events) = with_timeout("joining", member.subscribe()).await else { return };
        for _ in 0..rng.below(3_000) {
            let mut timer = rng.fork();
            let next = tokio::select! {
                next = events.next() => next,
                () = timer.sleep(50) => {
                    if self.is_finished() {
                        break;
                    }
                    continue;
                }
            };
            let Some(event) = next else { return self.count("the stream of a member ended") };
            let Ok(event) = event else { continue };
            if rng.one_in(500) {
                panic!("a handler's bug");
            }
            if rng.one_in(100) {
                rng.sleep(20).await;
            }
            self.handled(0, &event);
            if rng.one_in(100) {
                _ = with_timeout("committing", events.commit()).await;
            }
        }
        if rng.one_in(2) {
            with_timeout("leaving", events.close()).await;
        }
    }

    /// Consumes many events at a time, acknowledging them in random order and dropping some.
    async fn read_many(self: Arc<Self>, client: Client, mut rng: Rng) {
        let member = client.consumer(TOPIC).group(GROUPS[1]).topic_wait(CALL_MAX / 2);
        let member = member.commit_interval(Duration::from_millis(20)).explicit_acks();
        let Ok(mut events) =
            with_timeout("joining", member.unacked_events_max(200).subscribe()).await
        else {
            return;
        };
        let mut unacked: Vec<Delivery> = Vec::new();
        let started = Instant::now();
        let lifetime = Duration::from_millis(rng.below(4_000));
        while started.elapsed() < lifetime && !self.is_finished() {
            match tokio::time::timeout(Duration::from_millis(20), events.next()).await {
                Ok(Some(Ok(event))) => unacked.push(event),
                Ok(None) => return self.count("the stream of a member ended"),
                Ok(Some(Err(_))) | Err(_) => {}
            }
            while unacked.len() > 20 || (!unacked.is_empty() && rng.one_in(3)) {
                let chosen =
                    usize::try_from(rng.below(unacked.len() as u64)).expect("the value fits");
                let event = unacked.swap_remove(chosen);
                if rng.one_in(1_000) {
                    // Never acknowledged: it is redelivered after this member leaves.
                    continue;
                }
                self.handled(1, &event);
                event.ack();
            }
        }
        if rng.one_in(2) {
            with_timeout("leaving", events.close()).await;
        }
    }

    async fn work(self: Arc<Self>, client: Client, mut rng: Rng) {
        let seed = rng.below(1 << 32);
        let handler = move |placed: Placed, context: Context<Self>| async move {
            let mut rng = Rng(seed ^ placed.number);
            if context.attempt <= 2 && rng.one_in(40) {
                panic!("a handler's bug");
            }
            if context.attempt <= 3 && rng.one_in(20) {
                return Err("not now");
            }
            if rng.one_in(50) {
                rng.sleep(100).await;
            }
            context.state.handled(2, &context.event);
            Ok(())
        };
        let retry = RetryPolicy {
            backoff_first: Duration::from_millis(2),
            backoff_max: Duration::from_millis(50),
        };
        let worker = client.worker(GROUPS[2], Arc::clone(&self)).topic(TOPIC).on(handler);
        let Ok(worker) = with_timeout("starting a worker", worker.retry(retry).start()).await
        else {
            return;
        };
        let lifetime = Duration::from_millis(rng.below(6_000));
        let end = async {
            let started = Instant::now();
            while started.elapsed() < lifetime && !self.is_finished() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        if rng.one_in(3) {
            end.await;
            return drop(worker);
        }
        let drain = Duration::from_millis(rng.below(1_000));
        if let Err(error) =
            with_timeout("the worker's shutdown", worker.run_until(end, drain)).await
        {
            self.count(format_args!("a worker failed: {error}"));
        }
    }

    /// Restarts a service whenever it exits, like a process supervisor.
    async fn supervise<F: Future<Output = ()> + Send + 'static>(
        self: Arc<Self>,
        mut rng: Rng,
        service: impl Fn(Arc<Self>, Client, Rng) -> F,
    ) {
        while !self.is_finished() {
            let client = self.client(&mut rng).await;
            let task = tokio::spawn(service(Arc::clone(&self), client, rng.fork())).await;
            if let Err(error) = task {
                let panic = error.into_panic();
                let is_injected = panic.downcast_ref::<&str>() == Some(&"a handler's bug");
                if !is_injected {
                    std::panic::resume_unwind(panic);
                }
                self.count("a service panicked");
            }
        }
    }

    async fn create(&self, rng: &mut Rng) {
        let partitions = u32::try_from(rng.below(5) + 1).expect("the value fits");
        let admin = self.broker.client().await.admin();
        self.retry_until_ok("creating the topic", || async {
            match admin.create_topic(NewTopic::new(TOPIC).partitions(partitions)).await {
                Err(error) if error.reason() != "TOPIC_EXISTS" => Err(error),
                _ => Ok(()),
            }
        })
        .await;
    }

    /// Injects a random fault, then clears it.
    async fn inject_fault(&self, rng: &mut Rng) {
        let (broker, faults) = (&self.broker, self.broker.faults());
        let fault = rng.below(14);
        match fault {
            0 => faults.cut(),
            1 => faults.delay(Duration::from_millis(rng.below(100))),
            2 => faults.refuse(),
            3 => faults.stall(),
            4 => faults.drop_responses(),
            5..=7 => {
                let call = match fault {
                    5 => FaultPoint::Publish,
                    6 => FaultPoint::Commit,
                    _ => FaultPoint::Read,
                };
                let errors = [
                    InjectedError::DiskFull,
                    InjectedError::Overloaded,
                    InjectedError::OutcomeUnknown,
                ];
                let error = errors[usize::try_from(rng.below(3)).expect("the value fits")];
                broker.inject_error(call, TOPIC, error);
            }
            8 => broker.restart().await,
            9 => {
                broker.kill(0).await;
                rng.sleep(1_500).await;
                broker.start_node(0).await;
            }
            10 => broker.advance(Duration::from_secs(rng.below(30))),
            11 => {
                let admin = self.client.admin();
                let partitions = u32::try_from(rng.below(6) + 2).expect("the value fits");
                // Fails if the topic already has that many partitions.
                _ = with_timeout("adding partitions", admin.add_partitions(TOPIC, partitions))
                    .await;
            }
            _ => {
                let _publishers_paused = self.topic_lock.write().await;
                if fault == 12 {
                    let admin = broker.client().await.admin();
                    self.retry_until_ok("deleting the topic", || async {
                        match admin.delete_topic(TOPIC).await {
                            Err(error) if error.reason() != "UNKNOWN_TOPIC" => Err(error),
                            _ => Ok(()),
                        }
                    })
                    .await;
                } else {
                    broker.start_empty().await;
                }
                self.ledger.acked.lock().clear();
                rng.sleep(500).await;
                self.create(rng).await;
            }
        }
        const NAMES: [&str; 14] = [
            "connections cut",
            "slow network",
            "unreachable",
            "broker hangs",
            "responses lost",
            "publishing rejected",
            "commits rejected",
            "reading rejected",
            "restart",
            "kill",
            "clock jumps",
            "partitions added",
            "topic recreated",
            "broker lost its data",
        ];
        self.count(NAMES[usize::try_from(fault).expect("the value fits")]);
        rng.sleep(1_000).await;
        faults.clear();
        broker.clear_errors();
    }

    /// Checks that each group has handled everything it committed. The caller must hold
    /// `topic_lock`.
    async fn check_committed_offsets(&self) {
        for (group, name) in GROUPS.iter().enumerate() {
            let mut suspected = None;
            while let Some(beyond) = self.unhandled_committed_event(group, name).await {
                let since = suspected.get_or_insert_with(Instant::now);
                let may_be_stale = since.elapsed() < STALE_OFFSETS_MAX;
                assert!(may_be_stale, "{name} committed past the unhandled event {beyond}");
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
        }
    }

    /// Returns an unhandled event below the group's committed offset, if there is one.
    async fn unhandled_committed_event(&self, group: usize, name: &str) -> Option<String> {
        // Read the offsets first, so that every event committed by then is already in `handled`.
        let admin = self.client.admin();
        let offsets = with_timeout("committed offsets", admin.group_offsets(name)).await.ok()?;
        let handled = self.ledger.handled[group].lock().clone();
        let acked = self.ledger.acked.lock();
        for committed in offsets.iter().filter(|committed| committed.topic == TOPIC) {
            let mut before =
                acked.range((committed.partition, 0)..(committed.partition, committed.offset));
            if let Some((position, _)) = before.find(|(_, number)| !handled.contains(number)) {
                return Some(format!("{position:?} of {committed:?}"));
            }
        }
        None
    }

    /// Waits, with all faults cleared, until every group has handled every acknowledged event.
    async fn wait_until_all_handled(&self) -> usize {
        let acked: BTreeSet<u64> = self.ledger.acked.lock().values().copied().collect();
        for (group, name) in GROUPS.iter().enumerate() {
            let started = Instant::now();
            loop {
                let handled = self.ledger.handled[group].lock().clone();
                let missing: Vec<&u64> = acked.difference(&handled).collect();
                if missing.is_empty() {
                    break;
                }
                if started.elapsed() > CALL_MAX {
                    let described = self.client.admin().describe_group(name).await;
                    let positions = self.ledger.acked.lock().clone();
                    let positions: Vec<_> = positions
                        .iter()
                        .filter(|(_, number)| missing.contains(number))
                        .take(5)
                        .collect();
                    panic!(
                        "{name} never handled {} of {} events, for example {positions:?}; {described:#?}",
                        missing.len(),
                        acked.len()
                    );
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        acked.len()
    }
}

async fn round(seed: u64, time: Duration) -> (usize, BTreeMap<String, u64>) {
    let mut rng = Rng(seed);
    let broker = Broker::start().await;
    let client = broker.client().await;
    let world = Arc::new(World {
        broker,
        client,
        ledger: Ledger::default(),
        topic_lock: RwLock::default(),
        numbers: AtomicU64::new(0),
        is_finished: AtomicBool::new(false),
        counts: parking::Mutex::default(),
    });
    world.create(&mut rng).await;
    let producer = world.client.producer(TOPIC).delivery_timeout(Duration::from_secs(4)).build();
    let mut tasks = Vec::new();
    for _ in 0..3 {
        let publishing = Arc::clone(&world).publish(producer.clone(), rng.fork());
        tasks.push(tokio::spawn(publishing));
    }
    drop(producer);
    for _ in 0..2 {
        let world = || Arc::clone(&world);
        tasks.push(tokio::spawn(world().supervise(rng.fork(), World::read_one_by_one)));
        tasks.push(tokio::spawn(world().supervise(rng.fork(), World::read_many)));
        tasks.push(tokio::spawn(world().supervise(rng.fork(), World::work)));
    }
    let started = Instant::now();
    let checking = async {
        while started.elapsed() < time {
            let same_topic = world.topic_lock.read().await;
            world.check_committed_offsets().await;
            drop(same_topic);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let injecting = async {
        while started.elapsed() < time {
            rng.sleep(800).await;
            world.inject_fault(&mut rng).await;
        }
    };
    futures::join!(checking, injecting);
    // Stop publishing, and let the consumers catch up.
    let publishers: Vec<_> = tasks.drain(..3).collect();
    let closed = world.topic_lock.write().await;
    let count = world.wait_until_all_handled().await;
    world.check_committed_offsets().await;
    world.is_finished.store(true, Ordering::SeqCst);
    drop(closed);
    for task in join_all(publishers.into_iter().chain(tasks)).await {
        task.expect("a service must not panic unexpectedly");
    }
    let counts = world.counts.lock().clone();
    (count, counts)
}

fn setting(name: &str, default: u64) -> u64 {
    let text = std::env::var(name).ok();
    text.map_or(default, |text| text.parse().unwrap_or_else(|_| panic!("{name} must be a number")))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn services_lose_nothing_and_never_hang_under_random_faults() {
    let time = Duration::from_secs(setting("HIGHWATER_SERVICES_SECONDS", 8));
    let first = setting("HIGHWATER_SERVICES_SEED", 1);
    let started = Instant::now();
    let (mut all, mut rounds) = (BTreeMap::<String, u64>::new(), 0);
    let mut events = 0;
    for seed in first.. {
        let left = time.saturating_sub(started.elapsed());
        if left.is_zero() {
            break;
        }
        println!("seed {seed}");
        let (count, counts) = round(seed, left.min(ROUND)).await;
        (rounds, events) = (rounds + 1, events + count);
        for (what, times) in counts {
            *all.entry(what).or_default() += times;
        }
        println!("{rounds} rounds, {events} events handled by every group; {all:?}");
    }
    assert!(events > 0, "nothing was published");
}
