//! Tests of stored locks and reservations.

use super::*;
use crate::queues::machine::Settlement;
use crate::queues::machine::reservation::{BUSY_SETTLEMENTS, RESERVATION};
use crate::time::TOLERANCE_MS;

/// The default setting.
const LOCK: Duration = Duration::from_secs(30);
const TOLERANCE: Duration = Duration::from_millis(TOLERANCE_MS);

fn curl() -> Worker {
    Worker::request("curl")
}

impl TestPartition {
    /// Receives as a request does, and returns whether that took a commit.
    fn receive(&mut self, count: usize) -> (Vec<Delivery>, bool) {
        let deliveries = self.acquire(&curl(), count);
        let waits = deliveries.iter().any(|it| self.queue().is_storing_lock(it.receipt.offset));
        assert_eq!(self.commit_all(), usize::from(waits));
        (deliveries, waits)
    }

    fn post(&mut self, action: Action, deliveries: &[Delivery]) -> Vec<Outcome> {
        let receipts = deliveries.iter().map(|delivery| delivery.receipt).collect();
        let outcomes = self.queue().settle(&curl(), &[Settlement { action, receipts }]);
        self.commit_all();
        outcomes
    }

    /// Receives and acknowledges, and returns whether receiving took a commit.
    fn cycle(&mut self, count: usize) -> bool {
        let (deliveries, waits) = self.receive(count);
        assert_eq!(self.post(Action::Acknowledge, &deliveries), vec![Outcome::Done; count]);
        waits
    }

    /// Checks that nothing is delivered for exactly `time`, and returns the next delivery count.
    #[track_caller]
    fn count_after(&mut self, time: Duration) -> u32 {
        self.wait(time - MOMENT);
        assert_eq!(offsets(&self.take(2)), NONE);
        self.wait(2 * MOMENT);
        self.take(2)[0].count
    }
}

/// Returns a partition whose last two messages are reserved.
fn with_reservation() -> TestPartition {
    let mut partition = with_messages(2 * BUSY_SETTLEMENTS as usize + 2, |_| {});
    assert!((0..BUSY_SETTLEMENTS).all(|_| partition.cycle(2)));
    assert_eq!(partition.state().locks.iter().count(), 2);
    partition
}

#[test]
fn an_extended_lock_keeps_its_time_count_and_key_through_any_leader_changes() {
    let events: [(fn(&mut TestPartition), _); 2] =
        [(TestPartition::fail_over, TOLERANCE), (TestPartition::transfer, Duration::ZERO)];
    for (change_leader, margin) in events {
        let mut partition = TestPartition::new(|settings| settings.order = QueueOrder::Key);
        partition.publish(["a", "a"]);
        let (held, _) = partition.receive(2);
        partition.wait(LOCK / 2);
        change_leader(&mut partition);
        change_leader(&mut partition);
        partition.alter(|settings| settings.lock = SECOND);
        assert_eq!(partition.post(Action::Extend, &held), [Outcome::Done]);
        for _ in 0..2 {
            partition.wait(LOCK / 3);
            change_leader(&mut partition);
        }
        assert_eq!(partition.queue().workers()[0].name, "curl");
        assert_eq!(partition.count_after(LOCK / 3 + margin), 2);
    }
}

#[test]
fn every_settlement_works_on_a_new_leader_and_removes_the_stored_lock() {
    for action in
        [Action::Acknowledge, retry(), reject(), Action::Release { delay: Duration::ZERO }]
    {
        let mut partition = with_messages(1, |_| {});
        let (held, _) = partition.receive(1);
        partition.fail_over();
        assert_eq!(partition.post(action, &held), [Outcome::Done]);
        assert_eq!(partition.state().locks.iter().count(), 0);
    }
}

#[test]
fn a_cancelled_delivery_is_repeated_after_the_commit_and_is_not_counted() {
    let mut partition = with_messages(1, |_| {});
    let receipt = partition.acquire(&curl(), 1)[0].receipt;
    partition.begin_write();
    partition.queue().cancel(&[receipt]);
    partition.finish_write();
    assert_eq!(offsets(&partition.take(2)), NONE);
    partition.commit_all();
    assert_eq!(partition.take(2)[0].count, 1);
}

#[test]
fn a_slow_commit_does_not_shorten_a_lock() {
    let mut partition = with_messages(1, |settings| settings.lock = SECOND);
    partition.acquire(&curl(), 1);
    partition.begin_write();
    partition.now += 2 * SECOND;
    partition.observe().tick();
    assert_eq!(partition.count_after(SECOND), 2);
}

#[test]
fn a_wrong_clock_neither_ends_a_lock_early_nor_adds_more_than_its_duration() {
    let cases = [(2_000, false, LOCK / 2), (-3_600_000, false, LOCK), (3_600_000, true, LOCK)];
    for (error_ms, is_disputed, remaining) in cases {
        let mut partition = with_messages(1, |_| {});
        partition.receive(1);
        partition.wait(LOCK / 2);
        (partition.clock_error_ms, partition.is_time_disputed) = (error_ms, is_disputed);
        partition.fail_over();
        assert_eq!(partition.count_after(remaining), 2);
    }
}

#[test]
fn a_lock_that_ran_out_during_an_outage_ends_with_the_grace_period() {
    let mut partition = with_messages(1, |_| {});
    partition.receive(1);
    partition.now += 10 * LOCK;
    partition.fail_over();
    assert_eq!(partition.count_after(GRACE_PERIOD), 2);
}

#[test]
fn a_stream_stores_its_locks_only_once_it_is_silent() {
    let mut partition = with_messages(1, |_| {});
    let held = partition.take(1)[0];
    partition.settle(&worker(1), Action::Extend, held.receipt);
    assert_eq!(partition.commit_all(), 0);
    partition.queue().disconnect(&worker(1), Disconnect::Silent);
    partition.commit_all();
    partition.fail_over();
    assert_eq!(partition.count_after(LOCK), 2);
}

#[test]
fn a_busy_worker_waits_for_one_commit_in_each_cycle() {
    for (order, count) in [(QueueOrder::None, 3), (QueueOrder::Key, 3), (QueueOrder::Partition, 1)]
    {
        let mut partition = TestPartition::new(|settings| settings.order = order);
        partition.publish(["a", "a", "b", "c"].repeat(50));
        assert!((0..BUSY_SETTLEMENTS).all(|_| partition.cycle(count)));
        assert!((0..20).all(|_| !partition.cycle(count)), "{order:?}");
    }
}

#[test]
fn a_reservation_protects_its_deliveries_and_counts_no_failure() {
    let mut partition = with_reservation();
    let ((released, _), (finished, _)) = (partition.receive(1), partition.receive(1));
    partition.publish([""]);
    partition.post(Action::Release { delay: Duration::ZERO }, &released);
    partition.post(Action::Acknowledge, &finished);
    let (held, waits) = partition.receive(1);
    assert_eq!((offsets(&held), waits), (offsets(&released), false));
    partition.fail_over();
    assert_eq!(partition.post(Action::Acknowledge, &released), [Outcome::Stale]);
    assert_eq!(partition.post(Action::Acknowledge, &held), [Outcome::Done]);
    assert_eq!(partition.count_after(LOCK + RESERVATION), 1);
}

#[test]
fn a_pause_a_transfer_and_a_shutdown_leave_only_the_delivered_messages_locked() {
    let events: [fn(&mut TestPartition); 3] =
        [|it| it.wait(RESERVATION), TestPartition::transfer, |it| it.observe().prepare_to_stop()];
    for event in events {
        let mut partition = with_reservation();
        let (held, _) = partition.receive(1);
        event(&mut partition);
        partition.commit_all();
        let stored = partition.state().locks.iter().map(|(offset, it)| (offset, it.is_reserved));
        assert_eq!(stored.collect::<Vec<_>>(), [(held[0].receipt.offset, false)]);
    }
}

#[test]
fn a_reservation_does_not_cover_a_longer_lock() {
    let mut partition = with_reservation();
    partition.alter(|settings| settings.lock = 2 * LOCK);
    assert!(partition.cycle(1));
}
