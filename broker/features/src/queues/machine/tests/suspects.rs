//! Tests of keeping messages that fail apart from the others.

use super::*;
use crate::queues::machine::Next;
use crate::queues::machine::isolate::SHARED_CRASHES_MAX;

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
        let (deliveries, runs_alone) = partition.acquire_from(QUEUE, &worker(1), 10);
        assert_eq!((offsets(&deliveries), runs_alone), (vec![offset], false));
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
    assert_eq!(next(Worker::member("a"), Availability::SERVED), Next::Nothing);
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

/// Gives a worker the next suspect beside a message of another partition, and crashes it.
fn crash_busy_worker(partition: &mut TestPartition, id: u64) -> Option<u32> {
    let busy = Availability { is_idle: false, ..Availability::IDLE };
    partition.wait(SECOND);
    let (Next::Read(offsets) | Next::ReadSuspects(offsets)) =
        partition.queue().next(&worker(id), busy, None, 10)
    else {
        return None;
    };
    let count = partition.queue().deliver(&worker(id), &offsets, false)[0].count;
    partition.queue().disconnect(&worker(id), Disconnect::Lost);
    partition.commit_all();
    Some(count)
}

#[test]
fn suspects_wait_for_an_idle_worker_only_briefly_and_one_after_another() {
    let mut partition = after_two_lost_workers(2);
    partition.publish([""]);
    let busy = Availability { is_idle: false, ..Availability::IDLE };
    assert_eq!(partition.queue().next(&worker(2), busy, None, 10), Next::Read(vec![2]));
    partition.wait(SECOND);
    assert_eq!(partition.queue().next(&worker(2), busy, None, 10), Next::ReadSuspects(vec![0]));
    partition.queue().deliver(&worker(2), &[0], false);
    assert_eq!(partition.queue().next(&worker(2), busy, None, 10), Next::Read(vec![2]));
}

#[test]
fn a_crash_does_not_prolong_the_wait_for_an_idle_worker() {
    let mut partition = after_two_lost_workers(1);
    partition.publish([""]);
    let busy = Availability { is_idle: false, ..Availability::IDLE };
    partition.queue().deliver(&worker(2), &[1], false);
    partition.wait(SECOND / 2);
    partition.queue().disconnect(&worker(2), Disconnect::Lost);
    partition.commit_all();
    partition.wait(SECOND / 2);
    assert_eq!(partition.queue().next(&worker(3), busy, None, 10), Next::ReadSuspects(vec![0]));
}

#[test]
fn a_shared_crash_exhausts_a_message_only_at_the_ceiling() {
    for (limit, expected) in [(1, 1), (3, 3 + SHARED_CRASHES_MAX)] {
        let mut partition = without_backoff(1, limit);
        let last = (1..).map_while(|id| crash_busy_worker(&mut partition, id)).last();
        assert_eq!((last, partition.counts().stuck), (Some(expected), 1));
    }
}

#[test]
fn an_innocent_suspect_survives_the_crash_of_a_busy_worker() {
    let mut partition = without_backoff(1, 3);
    assert_eq!([1, 2, 3].map(|id| crash_busy_worker(&mut partition, id)), [1, 2, 3].map(Some));
    assert_eq!(partition.handle(&Action::Acknowledge), [0]);
}

#[test]
fn a_message_that_reaches_lock_max_alone_is_exhausted_at_its_limit() {
    let mut partition = with_messages(1, |it| {
        (it.max_deliveries, it.on_failure) = (3, OnFailure::Keep);
        (it.lock, it.lock_max) = (SECOND, 4 * SECOND);
    });
    for count in 1..=3 {
        let delivery = partition.take(1)[0];
        assert_eq!(delivery.count, count);
        while partition.act(Action::Extend, delivery) == Outcome::Done {
            partition.wait(SECOND / 2);
        }
        partition.wait(SECOND);
        partition.wait(2 * SECOND);
    }
    assert_eq!(offsets(&partition.take(1)), NONE);
}

#[test]
fn the_suspect_that_preceded_a_crash_most_closely_returns_first() {
    let mut partition = after_two_lost_workers(2);
    let long = partition.take(1)[0];
    for _ in 0..3 {
        partition.wait(SECOND / 2);
        partition.settle(&worker(1), Action::Extend, long.receipt);
    }
    assert_eq!(offsets(&partition.take(1)), [1]);
    partition.queue().disconnect(&worker(1), Disconnect::Lost);
    partition.commit_all();
    assert_eq!(offsets(&partition.take(2)), [1]);
}

#[test]
fn a_worker_of_last_resort_gets_only_what_no_other_requests() {
    let mut partition = without_backoff(3, 10);
    let last_resort = Availability { is_last_resort: true, ..Availability::IDLE };
    for _ in 0..2 {
        partition.acquire(&worker(2), 1);
        assert_eq!(partition.queue().next(&worker(1), last_resort, None, 1), Next::Nothing);
        partition.wait(SECOND * 2 / 5);
    }
    partition.wait(SECOND / 10);
    assert_eq!(partition.queue().next(&worker(1), last_resort, None, 1), Next::Read(vec![2]));
}

#[test]
fn the_crash_of_a_worker_of_last_resort_exhausts_nothing() {
    let mut partition = without_backoff(1, 3);
    assert_eq!([1, 2].map(|id| crash_busy_worker(&mut partition, id)), [1, 2].map(Some));
    let last_resort = Availability { is_last_resort: true, ..Availability::IDLE };
    assert_eq!(partition.queue().next(&worker(3), last_resort, None, 1), Next::Nothing);
    partition.wait(SECOND);
    assert_eq!(partition.queue().next(&worker(3), last_resort, None, 1), Next::ReadAlone(0));
    partition.queue().deliver(&worker(3), &[0], true);
    partition.queue().disconnect(&worker(3), Disconnect::Lost);
    partition.commit_all();
    assert_eq!(partition.handle(&Action::Acknowledge), [0]);
}

#[test]
fn a_worker_of_last_resort_gets_a_message_that_has_not_failed_first() {
    let mut partition = after_two_lost_workers(2);
    partition.publish([""]);
    let last_resort = Availability { is_last_resort: true, ..Availability::IDLE };
    assert_eq!(partition.queue().next(&worker(1), last_resort, None, 1), Next::Nothing);
    partition.wait(SECOND);
    assert_eq!(partition.queue().next(&worker(1), last_resort, None, 1), Next::Read(vec![2]));
}
