//! Tests of keeping messages that fail apart from the others.

use super::*;
use crate::queues::machine::Next;

/// A way in which a worker fails all that it holds.
type Failure = fn(&mut TestPartition, &Worker, &[Delivery]);

fn without_backoff(count: usize, max_deliveries: u32) -> TestPartition {
    with_messages(count, |it| {
        (it.max_deliveries, it.on_failure) = (max_deliveries, OnFailure::Keep);
        (it.lock, it.backoff) = (SECOND, Duration::ZERO);
    })
}

impl TestPartition {
    fn settle_all(&mut self, worker: &Worker, action: &Action, batch: &[Delivery]) {
        for delivery in batch {
            self.settle(worker, action.clone(), delivery.receipt);
        }
        self.commit_all();
    }

    /// Applies `action` to the next response, and returns its offsets.
    fn handle(&mut self, action: &Action) -> Vec<u64> {
        let batch = self.take(1);
        self.settle_all(&worker(1), action, &batch);
        offsets(&batch)
    }
}

#[test]
fn only_the_bad_message_of_a_failing_batch_is_exhausted() {
    let retries: Failure = |it, worker, batch| it.settle_all(worker, &retry(), batch);
    let hangs: Failure = |_, _, _| ();
    let closes: Failure = |it, worker, _| it.queue().disconnect(worker, Disconnect::Lost);
    let breaks: Failure = |it, worker, _| it.queue().disconnect(worker, Disconnect::Broken);
    let workers = [worker(1), Worker::request("curl"), Worker::member("a")];
    let cases = workers
        .iter()
        .flat_map(|it| [(it, retries), (it, hangs)])
        .chain([(&workers[0], breaks), (&workers[2], closes)]);
    for (worker, fail) in cases {
        for (limit, changes_leader) in [(2, true), (3, false), (5, false), (5, true), (10, false)] {
            let mut partition = without_backoff(20, limit);
            for _ in 0..40 {
                let batch = partition.acquire(worker, 20);
                if offsets(&batch).contains(&7) {
                    fail(&mut partition, worker, &batch);
                    partition.wait(SECOND);
                    if changes_leader {
                        partition.fail_over();
                    }
                    partition.wait(GRACE_PERIOD + MOMENT);
                } else {
                    partition.settle_all(worker, &Action::Acknowledge, &batch);
                }
            }
            let counts = partition.counts();
            assert_eq!((counts.acknowledged, counts.stuck), (19, 1), "{worker:?}, limit {limit}");
        }
    }
}

#[test]
fn responses_double_in_size_after_an_outage() {
    let mut partition = without_backoff(63, 10);
    assert_eq!([(); 3].map(|()| partition.handle(&retry()).len()), [63; 3]);
    let sizes = [(); 6].map(|()| partition.handle(&Action::Acknowledge).len());
    assert_eq!(sizes, [1, 2, 4, 8, 16, 32]);
}

#[test]
fn suspects_that_keep_failing_take_turns_with_other_messages() {
    let mut partition = without_backoff(2, 1_000);
    (0..3).for_each(|_| _ = partition.handle(&retry()));
    partition.publish([""]);
    assert_eq!([(); 6].map(|()| partition.handle(&retry())), [[0], [1], [2], [0], [1], [2]]);
}

#[test]
fn retries_do_not_cost_a_stream_its_concurrency() {
    let mut partition = without_backoff(2, 10);
    partition.handle(&retry());
    partition.alter(|settings| settings.max_deliveries = 2);
    for offset in 0..2 {
        let (deliveries, must_drain) = partition.acquire_from(QUEUE, &worker(1), 10);
        assert_eq!((offsets(&deliveries), must_drain), (vec![offset], false));
    }
}

#[test]
fn a_last_delivery_waits_for_an_empty_response_and_for_its_turn() {
    let mut partition = without_backoff(1, 2);
    partition.handle(&retry());
    let mut next = |worker, availability| partition.queue().next(&worker, availability, None, 10);
    assert_eq!(next(Worker::request("curl"), Availability::SERVED), Next::Respond);
    let out_of_turn = Availability { accepts_last_delivery: false, ..Availability::IDLE };
    assert_eq!(next(Worker::member("a"), out_of_turn), Next::Nothing);
    assert_eq!(next(Worker::member("a"), Availability::SERVED), Next::Drain);
    assert_eq!(next(Worker::member("a"), Availability::IDLE), Next::ReadAlone(0));
}

#[test]
fn after_closed_sessions_suspects_come_in_growing_groups_between_other_messages() {
    let (mut partition, member) = (without_backoff(7, 5), Worker::member("a"));
    for _ in 0..2 {
        partition.acquire(&member, 10);
        partition.queue().disconnect(&member, Disconnect::Lost);
        partition.commit_all();
    }
    partition.publish([""]);
    for expected in [0..1, 7..8, 1..3, 3..7] {
        let batch = partition.acquire(&member, 10);
        assert_eq!(offsets(&batch), expected.collect::<Vec<u64>>());
        partition.settle_all(&member, &Action::Acknowledge, &batch);
    }
}

/// Returns a partition whose `count` messages have all lost two workers.
fn after_two_lost_workers(count: usize) -> TestPartition {
    let mut partition = without_backoff(count, 10);
    for id in 8..10 {
        partition.acquire(&worker(id), count);
        partition.queue().disconnect(&worker(id), Disconnect::Lost);
        partition.commit_all();
    }
    partition
}

#[test]
fn innocent_messages_of_lost_workers_get_one_chance_together() {
    let mut partition = after_two_lost_workers(20);
    assert_eq!([(); 3].map(|()| partition.handle(&Action::Acknowledge).len()), [1, 1, 3]);
    assert_eq!(partition.take(1).len(), 6);
    partition.queue().disconnect(&worker(1), Disconnect::Lost);
    partition.commit_all();
    let mut sizes = std::collections::BTreeMap::new();
    for _ in 0..15 {
        let batch = partition.handle(&Action::Acknowledge);
        sizes.extend(batch.iter().map(|offset| (*offset, batch.len())));
    }
    assert_eq!(sizes.len(), 15);
    assert!((5..11).all(|offset| sizes[&offset] == 1), "{sizes:?}");
}

#[test]
fn a_hung_message_keeps_others_from_its_worker_for_one_lock() {
    let mut partition = after_two_lost_workers(1);
    let hung = partition.take(1)[0];
    partition.publish([""]);
    for _ in 0..2 {
        assert!(partition.take(1).is_empty());
        partition.wait(SECOND / 2);
        assert_eq!(partition.settle(&worker(1), Action::Extend, hung.receipt), Outcome::Done);
    }
    assert_eq!(offsets(&partition.take(1)), [1]);
}

#[test]
fn a_worker_that_cannot_drain_gets_the_other_messages() {
    let mut partition = after_two_lost_workers(1);
    let busy = Availability { is_idle: false, may_drain: false, ..Availability::IDLE };
    assert_eq!(partition.queue().next(&worker(1), busy, None, 10), Next::Nothing);
    partition.publish([""]);
    assert_eq!(partition.queue().next(&worker(1), busy, None, 10), Next::Read(vec![1]));
}
