//! Clients of a bucket on a simulated clock. They poll only when their timer fires or their waker
//! is woken, so a lost wake-up shows as a rate below the limit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;

use proptest::prelude::*;

use super::*;

const TICK: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const WINDOW: Duration = Duration::from_secs(20);

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A client that always has another request.
#[derive(Clone, Debug)]
struct Behavior {
    /// The size of a batch, in thousandths of the rate.
    batch_ms: u64,
    /// A reader takes as many batches as fit into its grant, and at least one.
    is_reader: bool,
    /// The time from a grant until the client reports its usage.
    work_ms: u32,
    /// It cancels a request after this long, and sends another.
    timeout_ms: Option<u32>,
}

enum State {
    Waiting { ticket: Ticket, since: Duration },
    Working(Grant),
}

struct Client {
    behavior: Behavior,
    state: State,
    due_at: Duration,
    woken: Arc<Woken>,
    used: u64,
}

#[derive(Default)]
struct Simulation {
    bucket: TokenBucket,
    rate: u64,
    now: Duration,
    tickets: Ticket,
    clients: Vec<Client>,
}

impl Simulation {
    fn new(rate: u64, behaviors: &[Behavior]) -> Self {
        let client = |(behavior, ticket): (&Behavior, Ticket)| Client {
            behavior: behavior.clone(),
            state: State::Waiting { ticket, since: Duration::ZERO },
            due_at: Duration::ZERO,
            woken: Arc::default(),
            used: 0,
        };
        let clients = behaviors.iter().zip(0..).map(client).collect();
        Self { rate, clients, tickets: behaviors.len() as u64, ..Self::default() }
    }

    /// Runs for `time`, and returns the amount used, divided by the rate.
    fn run(&mut self, time: Duration) -> f64 {
        let used = |it: &Self| it.clients.iter().map(|client| client.used).sum::<u64>();
        let (before, end) = (used(self), self.now + time);
        while self.now < end {
            (0..self.clients.len()).for_each(|index| self.step(index));
            self.now += TICK;
        }
        (used(self) - before) as f64 / self.rate as f64
    }

    /// Changes the rate. Batch sizes depend on it, so publishers withdraw their queued requests.
    /// Their timers are unchanged.
    fn change_rate(&mut self, rate: u64) {
        self.rate = rate;
        for client in self.clients.iter().filter(|client| !client.behavior.is_reader) {
            if let State::Waiting { ticket, .. } = client.state {
                self.bucket.waiting.remove(&ticket);
            }
        }
    }

    fn step(&mut self, index: usize) {
        let Self { bucket, rate, now, tickets, clients } = self;
        let (client, now) = (&mut clients[index], *now);
        let Behavior { batch_ms, is_reader, work_ms, timeout_ms } = client.behavior;
        let batch = (*rate * batch_ms / 1_000).max(1);
        *tickets += 1;
        let next = State::Waiting { ticket: *tickets, since: now };
        client.state = match std::mem::replace(&mut client.state, State::Working(grant(0))) {
            State::Working(grant) if now >= client.due_at => {
                let used =
                    if is_reader { (grant.amount / batch).max(1) * batch } else { grant.amount };
                bucket.reconcile(now, grant, used);
                client.used += used;
                next
            }
            State::Waiting { ticket, since }
                if timeout_ms.is_some_and(|ms| now >= since + TICK * ms) =>
            {
                bucket.cancel(ticket);
                client.due_at = now;
                next
            }
            State::Waiting { ticket, since }
                if client.woken.0.swap(false, Ordering::Relaxed) || now >= client.due_at =>
            {
                let demand =
                    if is_reader { Demand::UpTo(u64::MAX) } else { Demand::Exactly(batch) };
                bucket.set_rate(now, *rate);
                match bucket.poll(now, ticket, demand, &Arc::clone(&client.woken).into()) {
                    Ok(grant) => {
                        client.due_at = now + TICK * work_ms;
                        State::Working(grant)
                    }
                    Err(wait) => {
                        client.due_at = now + wait;
                        State::Waiting { ticket, since }
                    }
                }
            }
            unchanged => unchanged,
        };
    }
}

fn grant(amount: u64) -> Grant {
    Grant { amount, generation: 0 }
}

fn behaviors() -> impl Strategy<Value = Vec<Behavior>> {
    let batch_ms = prop_oneof![10..50_u64, 50..2_000_u64];
    let behavior = (batch_ms, any::<bool>(), 0..5_u32, prop::option::of(100..3_000_u32)).prop_map(
        |(batch_ms, is_reader, work_ms, timeout_ms)| Behavior {
            batch_ms,
            is_reader,
            work_ms,
            timeout_ms,
        },
    );
    prop::collection::vec(behavior, 1..20)
}

fn rates() -> impl Strategy<Value = u64> {
    prop_oneof![1..1_000_u64, 1_000..1_000_000_u64, 1_000_000..10_000_000_000_u64]
}

fn is_near_the_limit(seconds: f64) -> bool {
    (16.0..=24.0).contains(&seconds)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn usage_is_within_a_fifth_of_the_rate(rate in rates(), behaviors in behaviors()) {
        let mut simulation = Simulation::new(rate, &behaviors);
        for _ in 0..2 {
            let seconds = simulation.run(WINDOW);
            prop_assert!(is_near_the_limit(seconds), "{seconds}");
        }
    }

    #[test]
    fn equal_clients_get_equal_shares(rate in rates(), count in 2..20_usize, batch_ms in 10..500_u64) {
        let behavior = Behavior { batch_ms, is_reader: false, work_ms: 1, timeout_ms: None };
        let mut simulation = Simulation::new(rate, &vec![behavior; count]);
        simulation.run(WINDOW);
        let used = || simulation.clients.iter().map(|client| client.used);
        let batch = (rate * batch_ms / 1_000).max(1);
        prop_assert!(used().max().unwrap() - used().min().unwrap() <= 2 * batch);
    }

    #[test]
    fn new_rate_takes_effect_within_five_seconds(old in rates(), new in rates(), behaviors in behaviors()) {
        prop_assume!(old != new);
        let mut simulation = Simulation::new(old, &behaviors);
        simulation.bucket.set_rate(Duration::ZERO, old);
        simulation.bucket.overdraw(Duration::ZERO, 3_600 * old);
        simulation.run(SECOND);
        simulation.change_rate(new);
        prop_assert!(simulation.run(RECHECK_INTERVAL + 10 * TICK) > 0.0, "the debt is forgiven");
        simulation.run(4 * SECOND);
        let seconds = simulation.run(WINDOW);
        prop_assert!(is_near_the_limit(seconds), "{seconds}");
    }

    /// The model is the virtual scheduling form of GCRA (ITU-T I.371).
    #[test]
    fn grants_match_a_reference_model(
        requests in prop::collection::vec((0..2_000_u64, 0..3_000_u64), 1..100),
    ) {
        // One unit per millisecond, so that the model needs no fractions.
        let mut bucket = TokenBucket::default();
        let (mut now_ms, mut paid_until_ms) = (0, 0_u64);
        for ((gap_ms, amount), ticket) in requests.into_iter().zip(0..) {
            now_ms += gap_ms;
            let expected_ms = now_ms.max(paid_until_ms.saturating_sub(1_000));
            paid_until_ms = paid_until_ms.max(expected_ms) + amount;
            let mut now = Duration::from_millis(now_ms);
            bucket.set_rate(now, 1_000);
            while let Err(wait) = bucket.poll(now, ticket, Demand::Exactly(amount), Waker::noop()) {
                now += wait;
            }
            prop_assert_eq!(now, Duration::from_millis(expected_ms));
            now_ms = expected_ms;
        }
    }
}

fn indebted(seconds: u64) -> TokenBucket {
    let mut bucket = TokenBucket::default();
    bucket.set_rate(Duration::ZERO, 100);
    bucket.overdraw(Duration::ZERO, 100 * (seconds + 1));
    bucket
}

fn poll(bucket: &mut TokenBucket, seconds: u32, ticket: Ticket, amount: u64) -> bool {
    bucket.poll(SECOND * seconds, ticket, Demand::Exactly(amount), Waker::noop()).is_ok()
}

#[test]
fn a_request_that_is_not_polled_blocks_no_other() {
    let mut bucket = indebted(1);
    assert!(!poll(&mut bucket, 0, 1, 100) && !poll(&mut bucket, 0, 2, 100));
    assert!(!poll(&mut bucket, 1, 2, 100), "the first one is charged");
    assert!(poll(&mut bucket, 2, 2, 100));
    assert!(poll(&mut bucket, 2, 1, 100), "it has kept its grant");
}

#[test]
fn cancelled_request_leaves_the_balance_unchanged() {
    let mut bucket = indebted(2);
    assert!(!poll(&mut bucket, 0, 1, 1_000_000) && !poll(&mut bucket, 0, 2, 1));
    bucket.cancel(1);
    assert!(!poll(&mut bucket, 1, 2, 1));
    assert!(poll(&mut bucket, 2, 2, 1));
}

#[test]
fn a_request_that_returns_with_its_ticket_keeps_its_position() {
    let mut bucket = indebted(1);
    assert!(!poll(&mut bucket, 0, 1, 100) && !poll(&mut bucket, 0, 2, 100));
    bucket.cancel(1);
    assert!(poll(&mut bucket, 1, 1, 100));
    assert!(!poll(&mut bucket, 1, 2, 100));
}

#[test]
fn a_grant_from_before_a_change_is_not_charged_to_the_new_rate() {
    let mut bucket = TokenBucket::default();
    bucket.set_rate(Duration::ZERO, 1 << 30);
    let grant = bucket.poll(Duration::ZERO, 1, Demand::UpTo(1), Waker::noop()).unwrap();
    bucket.set_rate(Duration::ZERO, 100);
    assert_eq!(bucket.reconcile(Duration::ZERO, grant, 50 << 20), Duration::ZERO);
}

#[test]
fn extreme_values_do_not_overflow() {
    for rate in [1, u64::MAX] {
        let mut bucket = TokenBucket::default();
        bucket.set_rate(Duration::ZERO, rate);
        let grant = bucket.poll(Duration::ZERO, 1, Demand::UpTo(u64::MAX), Waker::noop()).unwrap();
        bucket.reconcile(Duration::ZERO, grant, u64::MAX);
        assert!(bucket.overdraw(Duration::ZERO, u64::MAX) >= SECOND);
        assert_eq!(bucket.is_idle(Duration::from_secs(1 << 40)), rate == u64::MAX);
    }
}
