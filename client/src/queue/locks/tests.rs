//! Drives the locks with a clock and responses that the test controls.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::*;
use crate::env::Env;
use crate::error::reason;

const LOCK: Duration = Duration::from_secs(30);
const STEP: Duration = Duration::from_millis(25);

type Outcome = oneshot::Receiver<Result<(), Refusal>>;

struct Fixture {
    locks: Locks,
    now: Instant,
    /// The stream that serves every partition.
    route: Option<StreamId>,
}

impl Fixture {
    fn new() -> Self {
        let now = Env::new(tokio::runtime::Handle::current(), Some(1)).now();
        Self { locks: Locks::default(), now, route: Some(1) }
    }

    fn receive(&mut self, offset: i64, duration: Duration) -> (LockId, Validity) {
        let receipt = v1::QueueReceipt { offset, ..Default::default() };
        self.locks.insert(receipt, duration, self.route.unwrap(), self.now)
    }

    fn settle(&mut self, id: LockId, action: Action) -> Outcome {
        let (reply, outcome) = oneshot::channel();
        self.locks.settle(id, action, Some(reply), self.now);
        outcome
    }

    /// Advances the clock, and returns the requests that are due.
    fn after(&mut self, time: Duration) -> Vec<v1::WorkSettle> {
        self.now += time;
        let route = self.route;
        self.locks.tick(self.now, |_| route);
        let requests = self.locks.take_requests(self.now, |_| route);
        assert!(requests.iter().all(|(stream, _)| Some(*stream) == route));
        requests.into_iter().map(|(_, request)| request).collect()
    }

    /// Responds to a request. With a `failure`, all of its receipts fail with that reason.
    fn respond(&mut self, request: &v1::WorkSettle, failure: Option<&str>) {
        let failures = failure.map(|name| v1::SettlementFailure {
            receipts: request.settlements.iter().flat_map(|it| it.receipts.clone()).collect(),
            error: Some(v1::ErrorDetail {
                reason: name.to_owned(),
                retriable: name != reason::STALE_RECEIPT,
                ..Default::default()
            }),
        });
        let settled = v1::WorkSettled { id: request.id, failures: failures.into_iter().collect() };
        self.locks.on_settled(settled, self.now);
    }

    fn reconnect(&mut self) {
        let old = self.route.unwrap();
        self.locks.on_stream_ended(old);
        self.route = Some(old + 1);
    }
}

fn actions(requests: &[v1::WorkSettle]) -> Vec<(SettleAction, i64)> {
    let settlements = requests.iter().flat_map(|request| &request.settlements);
    settlements
        .flat_map(|it| it.receipts.iter().map(|receipt| (it.action(), receipt.offset)))
        .collect()
}

#[tokio::test]
async fn lock_stays_valid_while_its_extensions_are_confirmed() {
    for duration in [Duration::from_millis(100), LOCK] {
        let mut fixture = Fixture::new();
        let (_, validity) = fixture.receive(7, duration);
        for _ in 0..200 {
            let requests = fixture.after(STEP);
            assert!(validity.covers(fixture.now));
            requests.iter().for_each(|request| fixture.respond(request, None));
        }
        assert!(!validity.covers(fixture.now + duration.min(CONFIRMATION_VALIDITY)));
    }
}

#[tokio::test]
async fn confirmation_counts_from_when_its_request_was_sent() {
    let mut fixture = Fixture::new();
    let (_, validity) = fixture.receive(7, LOCK);
    let requests = fixture.after(CONFIRMATION_VALIDITY / 2);
    assert!(fixture.after(CONFIRMATION_VALIDITY).is_empty(), "one extension is in flight");
    fixture.respond(&requests[0], None);
    assert!(!validity.covers(fixture.now) && !validity.has_ended());
}

#[tokio::test]
async fn new_stream_gets_the_held_locks_and_the_unconfirmed_settlements_at_once() {
    let mut fixture = Fixture::new();
    let (done, _) = fixture.receive(1, LOCK);
    fixture.receive(2, LOCK);
    let mut outcome = fixture.settle(done, Action::ACKNOWLEDGE);
    assert_eq!(actions(&fixture.after(Duration::ZERO)), [(SettleAction::Acknowledge, 1)]);
    fixture.reconnect();
    let requests = fixture.after(Duration::ZERO);
    assert_eq!(actions(&requests), [(SettleAction::Acknowledge, 1), (SettleAction::Extend, 2)]);
    assert!(outcome.try_recv().is_err());
    fixture.respond(&requests[0], None);
    assert_eq!((outcome.try_recv(), fixture.locks.held()), (Ok(Ok(())), 1));
}

#[tokio::test]
async fn slow_commit_does_not_delay_extensions() {
    let mut fixture = Fixture::new();
    let (done, _) = fixture.receive(1, LOCK);
    let (_, validity) = fixture.receive(2, LOCK);
    fixture.settle(done, Action::ACKNOWLEDGE);
    for _ in 0..4 {
        let requests = fixture.after(CONFIRMATION_VALIDITY / 2);
        let extension = &requests[requests.len() - 1..];
        assert_eq!(actions(extension), [(SettleAction::Extend, 2)]);
        assert!(validity.covers(fixture.now));
        fixture.respond(&extension[0], None);
    }
}

#[tokio::test]
async fn lost_lock_is_not_extended_but_can_be_acknowledged() {
    let mut fixture = Fixture::new();
    let (id, validity) = fixture.receive(7, LOCK);
    let requests = fixture.after(CONFIRMATION_VALIDITY / 2);
    fixture.respond(&requests[0], Some(reason::STALE_RECEIPT));
    assert!(validity.has_ended() && fixture.after(LOCK).is_empty());
    fixture.settle(id, Action::ACKNOWLEDGE);
    assert_eq!(actions(&fixture.after(Duration::ZERO)), [(SettleAction::Acknowledge, 7)]);
}

#[tokio::test]
async fn settlement_without_a_leader_fails_at_its_timeout() {
    let mut fixture = Fixture::new();
    let (id, _) = fixture.receive(7, LOCK);
    fixture.route = None;
    let mut outcome = fixture.settle(id, Action::ACKNOWLEDGE);
    assert!(fixture.after(SETTLE_TIMEOUT - STEP).is_empty() && outcome.try_recv().is_err());
    fixture.after(STEP);
    assert!(outcome.try_recv().unwrap().unwrap_err().may_have_been_written());
    assert!(fixture.locks.is_empty());
}

#[tokio::test]
async fn requests_stay_within_their_limits() {
    let mut fixture = Fixture::new();
    let failed = ACTIONS_MAX + 1;
    for offset in 0..RECEIPTS_MAX + 2 * failed {
        let (id, _) = fixture.receive(offset.try_into().unwrap(), LOCK);
        let reason = || format!("{offset} {}", "é".repeat(REASON_BYTES_MAX));
        let retry = || Action::new(SettleAction::Retry, reason(), Some(Duration::MAX));
        fixture.settle(id, if offset < failed { retry() } else { Action::ACKNOWLEDGE });
    }
    let requests = fixture.after(Duration::ZERO);
    let sizes: Vec<_> = requests.chunks(1).map(|request| actions(request).len()).collect();
    assert_eq!(sizes, [ACTIONS_MAX, RECEIPTS_MAX, failed + 1]);
    for settlement in &requests[0].settlements {
        assert!(settlement.reason.len() <= REASON_BYTES_MAX);
        assert_eq!(settlement.delay_ms.map(Duration::from_millis), Some(DELAY_MAX));
    }
}

/// Responses are delayed, reordered and failed, and streams break.
#[tokio::test]
async fn acknowledgement_is_confirmed_exactly_when_a_broker_has_accepted_it() {
    for seed in 0..100 {
        let (mut random, mut fixture) = (SmallRng::seed_from_u64(seed), Fixture::new());
        let (mut held, mut settling) = (Vec::new(), Vec::new());
        let (mut in_flight, mut accepted) = (Vec::new(), BTreeSet::new());
        for step in 0..500 {
            let is_healthy = step >= 300;
            match random.random_range(0..10) {
                0..3 if !is_healthy => held.push((step, fixture.receive(step, LOCK).0)),
                3..6 if !held.is_empty() && !is_healthy => {
                    let (offset, id) = held.swap_remove(random.random_range(0..held.len()));
                    settling.push((offset, fixture.settle(id, Action::ACKNOWLEDGE)));
                }
                6 if !is_healthy => {
                    fixture.reconnect();
                    in_flight.clear();
                }
                _ if !in_flight.is_empty() => {
                    let request = in_flight.swap_remove(random.random_range(0..in_flight.len()));
                    let fails = !is_healthy && random.random_bool(0.3);
                    fixture.respond(&request, fails.then_some(reason::NOT_LEADER));
                    accepted.extend(actions(&[request]).into_iter().filter(|_| !fails));
                }
                _ => {}
            }
            in_flight.extend(fixture.after(STEP));
            settling.retain_mut(|(offset, outcome)| {
                let is_accepted = accepted.contains(&(SettleAction::Acknowledge, *offset));
                assert_eq!(outcome.try_recv().ok(), is_accepted.then_some(Ok(())), "seed {seed}");
                !is_accepted
            });
            assert_eq!(fixture.locks.held(), held.len(), "seed {seed}");
        }
        assert!(settling.is_empty(), "seed {seed}");
    }
}
