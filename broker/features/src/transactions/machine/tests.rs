//! Tests of the coordinator's rules: each row of the protocol, and random histories with failovers.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::error::TransactionErrorKind as Kind;
use crate::replica::Outcome::{Abort, Commit};

const NAME: &str = "billing";
const TIMEOUT_MS: u32 = 10_000;
const LIMITS: Limits =
    Limits { timeout_ms_max: 60_000, name_retention: Duration::from_secs(3_600) };

type Reply = Result<Response, Kind>;

/// A coordinator with its log and clocks. Its markers are written only on request.
struct Harness {
    machine: Machine<()>,
    log: Vec<(Bytes, Option<Bytes>)>,
    now: Now,
    next_producer_id: i64,
    markers: Vec<MarkerOrder>,
}

impl Harness {
    fn new() -> Self {
        let now = Now { monotonic: Duration::ZERO, wall_ms: 1_700_000_000_000 };
        let machine = Machine::new(LIMITS, 1, 0);
        Self { machine, log: Vec::new(), now, next_producer_id: 7, markers: Vec::new() }
    }

    /// Returns a coordinator with an ongoing transaction, and its producer.
    fn ongoing() -> (Self, ProducerEpoch) {
        let mut harness = Self::new();
        let producer = harness.initialize(None).unwrap();
        harness.enlist(producer, &[1, 2], Enlist::Add).unwrap().unwrap();
        (harness, producer)
    }

    fn flush(&mut self) -> Option<Reply> {
        self.machine.check_invariants();
        let Output { records, mut responses, markers, .. } = self.machine.take_output(self.now);
        self.log.extend(records);
        self.markers.extend(markers);
        let kind = |error| Kind::from_error(&error).unwrap();
        responses.pop().map(|((), response)| response.map_err(kind))
    }

    /// Returns `None` if the request waits.
    fn call(&mut self, request: Request) -> Option<Reply> {
        let mut call = Call { name: NAME.to_owned(), request, spare_producer_id: None };
        self.machine.handle(self.now, (), call.clone());
        let records = self.log.len();
        let reply = self.flush();
        if reply != Some(Ok(Response::NeedsProducerId)) {
            return reply;
        }
        assert_eq!(self.log.len(), records, "a request that needs a producer ID changes nothing");
        self.next_producer_id += 1;
        call.spare_producer_id = Some(self.next_producer_id);
        self.machine.handle(self.now, (), call);
        self.flush()
    }

    fn initialize(&mut self, current: Option<ProducerEpoch>) -> Result<ProducerEpoch, Kind> {
        producer_of(self.call(Request::Initialize { timeout_ms: TIMEOUT_MS, current }))
    }

    fn enlist(&mut self, producer: ProducerEpoch, groups: &[u64], mode: Enlist) -> Option<Reply> {
        let participants = groups.to_vec();
        self.call(Request::Enlist { producer, participants, mode, metadata_index: 3 })
    }

    fn end(
        &mut self,
        producer: ProducerEpoch,
        outcome: Outcome,
        protocol: Protocol,
    ) -> Option<Reply> {
        self.call(Request::End { producer, outcome, protocol })
    }

    /// Completes the decided transaction, and returns the last response that waited for it.
    fn write_markers(&mut self) -> Option<Reply> {
        for order in std::mem::take(&mut self.markers) {
            self.machine.markers_written(self.now, &order.name, order.marker.transaction_number);
        }
        self.flush()
    }

    fn advance(&mut self, millis: u32) -> Option<Reply> {
        self.now.monotonic += Duration::from_millis(millis.into());
        self.now.wall_ms += i64::from(millis);
        self.machine.tick(self.now);
        self.flush()
    }

    /// Replaces the coordinator with one on a node that has just started.
    fn fail_over(&mut self, recovery_epoch: u64) {
        self.now.monotonic = Duration::ZERO;
        self.markers.clear();
        let epoch = self.machine.coordinator_epoch.max(recovery_epoch) + 1;
        self.machine = Machine::new(LIMITS, epoch, recovery_epoch);
        for (key, value) in &self.log {
            self.machine.restore(self.now, key, value.as_deref()).unwrap();
        }
        self.machine.start();
        self.flush();
    }

    fn marker(&self) -> Option<(ProducerEpoch, Outcome)> {
        self.markers.last().map(|order| (order.marker.producer, order.marker.outcome))
    }
}

fn producer_of(reply: Option<Reply>) -> Result<ProducerEpoch, Kind> {
    match reply.expect("the request does not wait")? {
        Response::Producer(producer) => Ok(producer),
        other => panic!("{other:?} has no producer"),
    }
}

fn bumped(producer: ProducerEpoch, by: i16) -> ProducerEpoch {
    ProducerEpoch { epoch: producer.epoch + by, ..producer }
}

#[test]
fn commit_waits_until_the_last_pause_ends() {
    let (mut harness, producer) = Harness::ongoing();
    for id in [1, 2] {
        harness.machine.pause_commits(harness.now, id).unwrap();
    }
    assert_eq!(harness.end(producer, Commit, Protocol::Tv1), None);
    harness.machine.resume_commits(harness.now, 1);
    assert_eq!((harness.flush(), harness.machine.commits()), (None, 0));
    harness.machine.resume_commits(harness.now, 2);
    assert_eq!((producer_of(harness.flush()), harness.machine.commits()), (Ok(producer), 1));
    assert!(harness.machine.is_committing());
    harness.write_markers();
    assert!(!harness.machine.is_committing());
}

#[test]
fn abandoned_pause_expires() {
    let (mut harness, producer) = Harness::ongoing();
    harness.machine.pause_commits(harness.now, 1).unwrap();
    assert_eq!(harness.end(producer, Commit, Protocol::Tv1), None);
    assert_eq!(harness.advance(4_999), Some(Err(Kind::Concurrent)));
    assert_eq!(harness.end(producer, Commit, Protocol::Tv1), None);
    assert_eq!(harness.machine.next_deadline(), PAUSE_MAX);
    assert_eq!(producer_of(harness.advance(1)), Ok(producer));
}

#[test]
fn tv1_keeps_the_epoch_and_recognizes_a_retry_by_its_outcome() {
    let (mut it, producer) = Harness::ongoing();
    assert_eq!(it.enlist(producer, &[3], Enlist::VerifyOnly), Some(Err(Kind::InvalidState)));
    assert_eq!(producer_of(it.end(producer, Commit, Protocol::Tv1)), Ok(producer));
    assert_eq!(it.marker(), Some((producer, Commit)));
    assert_eq!(it.enlist(producer, &[1], Enlist::VerifyOnly), Some(Err(Kind::InvalidState)));
    assert_eq!(it.end(producer, Abort, Protocol::Tv1), Some(Err(Kind::InvalidState)));
    assert_eq!(it.end(producer, Commit, Protocol::Tv1), None);
    assert_eq!(producer_of(it.write_markers()), Ok(producer));
    assert_eq!(it.end(producer, Abort, Protocol::Tv1), Some(Err(Kind::InvalidState)));
}

#[test]
fn tv2_gives_each_transaction_an_epoch() {
    let (mut it, first) = Harness::ongoing();
    let second = producer_of(it.end(first, Commit, Protocol::Tv2)).unwrap();
    assert_eq!((second, it.marker()), (bumped(first, 1), Some((second, Commit))));
    it.write_markers();
    for protocol in [Protocol::Tv1, Protocol::Tv2] {
        assert_eq!(producer_of(it.end(first, Commit, protocol)), Ok(second));
        assert_eq!(it.end(first, Abort, protocol), Some(Err(Kind::InvalidState)));
    }
    assert_eq!(it.enlist(first, &[1], Enlist::Add), Some(Err(Kind::Fenced)));
    assert_eq!(it.end(second, Commit, Protocol::Tv2), Some(Err(Kind::InvalidState)));
    let third = producer_of(it.end(second, Abort, Protocol::Tv2)).unwrap();
    assert_eq!((third, it.marker()), (bumped(first, 2), None));
    it.enlist(third, &[1], Enlist::Add);
    assert_eq!(it.end(second, Abort, Protocol::Tv2), Some(Err(Kind::Fenced)));
}

#[test]
fn next_transaction_waits_for_the_markers_but_not_for_ever() {
    let (mut it, first) = Harness::ongoing();
    let second = producer_of(it.end(first, Commit, Protocol::Tv2)).unwrap();
    assert_eq!(it.enlist(second, &[1], Enlist::Add), None);
    assert_eq!(it.machine.next_deadline().max(MARKER_WAIT_MAX), MARKER_WAIT_MAX);
    assert_eq!(it.advance(999), None);
    assert_eq!(it.advance(1), Some(Err(Kind::Concurrent)));
    assert_eq!(it.enlist(second, &[1], Enlist::Add), None);
    let records = it.log.len();
    assert_eq!(it.write_markers(), Some(Ok(Response::Enlisted { transaction_number: 2 })));
    assert_eq!(it.log.len(), records + 1, "completing and starting share a record");
}

#[test]
fn native_commit_waits_for_its_markers_and_is_remembered_after_a_takeover() {
    let (mut it, producer) = Harness::ongoing();
    assert_eq!(it.end(producer, Commit, Protocol::Native), None);
    assert_eq!(producer_of(it.write_markers()), Ok(bumped(producer, 1)));
    assert_eq!(it.initialize(None), Ok(bumped(producer, 2)));
    it.fail_over(0);
    assert_eq!(producer_of(it.end(producer, Commit, Protocol::Native)), Ok(bumped(producer, 1)));
    assert_eq!(it.enlist(bumped(producer, 1), &[1], Enlist::Add), Some(Err(Kind::Fenced)));
}

#[test]
fn takeover_aborts_and_the_old_producer_cannot_return() {
    let (mut it, old) = Harness::ongoing();
    assert_eq!(it.initialize(None), Err(Kind::Concurrent));
    assert_eq!(it.marker(), Some((bumped(old, 1), Abort)));
    it.write_markers();
    assert_eq!(it.initialize(Some(old)), Err(Kind::Fenced));
    let new = it.initialize(None).unwrap();
    it.enlist(new, &[1], Enlist::Add);
    assert_eq!(it.initialize(Some(old)), Err(Kind::Fenced));
    assert_eq!(it.end(old, Abort, Protocol::Tv2), Some(Err(Kind::Fenced)));
    assert_eq!(it.marker(), None, "the new producer's transaction is still open");
}

#[test]
fn timeout_survives_failovers_and_clock_jumps_and_its_producer_recovers() {
    let (mut it, producer) = Harness::ongoing();
    it.advance(3_000);
    it.now.wall_ms += 86_400_000;
    it.advance(1_000);
    it.enlist(producer, &[3], Enlist::Add);
    it.advance(1_000);
    it.fail_over(0);
    it.advance(TIMEOUT_MS - 5_001);
    assert_eq!(it.marker(), None);
    it.advance(1);
    assert_eq!(it.marker(), Some((bumped(producer, 1), Abort)));
    it.write_markers();
    assert_eq!(it.end(producer, Commit, Protocol::Native), Some(Err(Kind::Aborted)));
    assert_eq!(producer_of(it.end(producer, Abort, Protocol::Tv2)), Ok(bumped(producer, 1)));
    assert_eq!(it.initialize(Some(producer)), Ok(bumped(producer, 1)));
}

#[test]
fn successor_with_a_slow_clock_waits_no_longer_than_the_timeout() {
    let (mut it, _) = Harness::ongoing();
    it.now.wall_ms -= 86_400_000;
    it.fail_over(0);
    it.advance(TIMEOUT_MS);
    assert!(it.marker().is_some());
}

#[test]
fn timeout_must_be_within_the_limit() {
    let mut it = Harness::new();
    for timeout_ms in [0, LIMITS.timeout_ms_max + 1] {
        let reply = it.call(Request::Initialize { timeout_ms, current: None });
        assert_eq!(reply, Some(Err(Kind::InvalidTimeout)));
    }
    assert!(it.log.is_empty());
}

#[test]
fn transaction_with_too_many_partitions_can_only_abort() {
    let (mut it, producer) = Harness::ongoing();
    let all: Vec<u64> = (1..).take(PARTICIPANTS_MAX).collect();
    assert!(it.enlist(producer, &all, Enlist::Add).unwrap().is_ok());
    assert_eq!(it.enlist(producer, &[0], Enlist::Add), Some(Err(Kind::TooManyPartitions)));
    it.fail_over(0);
    assert_eq!(it.end(producer, Commit, Protocol::Tv1), Some(Err(Kind::TooManyPartitions)));
    assert_eq!(producer_of(it.end(producer, Abort, Protocol::Tv1)), Ok(producer));
    assert_eq!(it.markers[0].participants, all);
}

#[test]
fn last_epoch_is_followed_by_a_new_producer_id() {
    for times_out in [false, true] {
        let mut it = Harness::new();
        let first = it.initialize(None).unwrap();
        let last = ProducerEpoch { epoch: i16::MAX - 1, ..first };
        it.machine.identities.get_mut(NAME).unwrap().producer = last;
        it.enlist(last, &[1], Enlist::Add);
        let outcome = if times_out { Abort } else { Commit };
        _ = if times_out { it.advance(TIMEOUT_MS) } else { it.end(last, Commit, Protocol::Tv2) };
        it.fail_over(0);
        assert_eq!(it.marker(), Some((bumped(last, 1), outcome)));
        it.write_markers();
        let next = producer_of(it.end(last, outcome, Protocol::Tv2)).unwrap();
        assert!(next.id != first.id && next.epoch == 0, "{next:?}");
        assert_eq!(it.initialize(Some(last)), Ok(next));
    }
}

#[test]
fn request_that_waits_again_keeps_a_deadline_that_it_shared() {
    let (mut harness, producer) = Harness::ongoing();
    harness.end(producer, Commit, Protocol::Tv1);
    // After the markers, these begin a transaction, wait for its markers, and are fenced.
    assert_eq!(harness.enlist(producer, &[1], Enlist::Add), None);
    assert_eq!(harness.end(producer, Commit, Protocol::Native), None);
    assert_eq!(harness.enlist(producer, &[2], Enlist::Add), None);
    assert_eq!(harness.write_markers(), Some(Err(Kind::Fenced)));
    let wait_ms = MARKER_WAIT_MAX.as_millis().try_into().unwrap();
    assert_eq!(harness.advance(wait_ms), Some(Err(Kind::Concurrent)));
}

#[test]
fn forced_abort_spares_a_later_transaction() {
    let (mut it, producer) = Harness::ongoing();
    let abort =
        |started_at_ms| Request::Abort { producer: None, started_at_ms: Some(started_at_ms) };
    let first = it.now.wall_ms;
    it.end(producer, Commit, Protocol::Tv1);
    assert_eq!(it.call(abort(first)), Some(Ok(Response::Aborted { was_open: false })));
    it.write_markers();
    it.advance(5);
    it.enlist(producer, &[1], Enlist::Add);
    assert_eq!(it.call(abort(first)), Some(Ok(Response::Aborted { was_open: false })));
    assert_eq!(it.call(abort(first + 5)), Some(Ok(Response::Aborted { was_open: true })));
    assert_eq!(it.end(producer, Commit, Protocol::Tv1), Some(Err(Kind::Aborted)));
}

#[test]
fn idle_name_expires_but_an_unfinished_one_does_not() {
    let (mut it, producer) = Harness::ongoing();
    it.advance(TIMEOUT_MS);
    it.advance(3_600_000);
    assert!(it.machine.describe(it.now, NAME).is_some());
    it.write_markers();
    it.advance(1_800_000);
    it.fail_over(0);
    it.advance(1_800_000);
    it.fail_over(0);
    assert_eq!(it.enlist(producer, &[1], Enlist::Add), Some(Err(Kind::Unknown)));
}

#[test]
fn recovery_of_the_coordinator_aborts_and_retires_the_producer_id() {
    let (mut it, old) = Harness::ongoing();
    it.fail_over(1_000);
    assert_eq!(it.end(old, Commit, Protocol::Tv2), Some(Err(Kind::Fenced)));
    assert_eq!(it.marker(), Some((ProducerEpoch { epoch: i16::MAX, ..old }, Abort)));
    it.write_markers();
    let new = it.initialize(None).unwrap();
    it.fail_over(1_000);
    assert!(new.id != old.id && it.enlist(new, &[1], Enlist::Add).unwrap().is_ok());
}

#[test]
fn malformed_record_is_not_skipped() {
    let mut it = Harness::new();
    assert!(it.machine.restore(it.now, b"\x01billing", Some(b"\xff")).is_err());
}

proptest! {
    /// Any request from any producer that has existed, against two coordinators of which one keeps
    /// failing over.
    #[test]
    fn failovers_change_no_response_and_no_outcome(
        steps in prop::collection::vec((0..9_u8, 0..3_usize, 0..3_usize, any::<bool>(), any::<bool>()), 1..80)
    ) {
        let (mut steady, mut failing) = (Harness::new(), Harness::new());
        let mut producers = vec![steady.initialize(None).unwrap()];
        failing.initialize(None).unwrap();
        let mut outcomes = BTreeMap::new();
        for (action, age, variant, flag, fails_over) in steps {
            let producer = producers[producers.len().saturating_sub(1 + age)];
            let protocol = [Protocol::Tv1, Protocol::Tv2, Protocol::Native][variant];
            let mode = if flag { Enlist::Add } else { Enlist::VerifyOnly };
            let run = |it: &mut Harness| {
                let reply = match action {
                    0 => it.call(Request::Initialize { timeout_ms: TIMEOUT_MS, current: flag.then_some(producer) }),
                    1..=3 => it.enlist(producer, &[variant as u64], mode),
                    4 | 5 => it.end(producer, Outcome::from_is_commit(flag), protocol),
                    6 => it.call(Request::Abort { producer: flag.then_some(producer), started_at_ms: None }),
                    7 => return it.advance(TIMEOUT_MS / 2),
                    _ => return it.write_markers(),
                };
                reply.or_else(|| it.write_markers())
            };
            if fails_over {
                failing.fail_over(0);
            }
            let reply = run(&mut steady);
            prop_assert_eq!(run(&mut failing), reply);
            prop_assert_eq!(failing.marker(), steady.marker());
            for Marker { transaction_number, outcome, .. } in failing.markers.iter().map(|it| it.marker) {
                prop_assert_eq!(*outcomes.entry(transaction_number).or_insert(outcome), outcome);
            }
            if let Some(Ok(Response::Producer(new))) = reply && !producers.contains(&new) {
                producers.push(new);
            }
        }
    }
}
