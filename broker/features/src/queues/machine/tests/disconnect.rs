//! Tests of what broken streams, shutdowns and transfers cost a message.

use super::*;

fn with_limit(count: usize, max_deliveries: u32) -> TestPartition {
    with_messages(count, |it| {
        (it.max_deliveries, it.on_failure) = (max_deliveries, OnFailure::Keep);
        it.backoff = Duration::ZERO;
    })
}

fn counts_of(deliveries: &[Delivery]) -> Vec<u32> {
    deliveries.iter().map(|delivery| delivery.count).collect()
}

impl TestPartition {
    /// Breaks the workers' streams one after another, and waits until their locks have ended.
    fn break_streams(&mut self, ids: &[u64]) {
        for id in ids {
            self.queue().disconnect(&worker(*id), Disconnect::Broken);
            self.wait(MOMENT);
        }
        self.wait(GRACE_PERIOD + SECOND);
    }
}

#[test]
fn after_an_outage_messages_return_together_whatever_their_limit() {
    for limit in [2, 3, 10] {
        let mut partition = with_limit(300, limit);
        (1..=3).for_each(|id| _ = partition.acquire(&worker(id), 100));
        partition.break_streams(&[1, 2, 3]);
        partition.transfer();
        assert_eq!(counts_of(&partition.take(4)), [2; 300], "limit {limit}");
    }
}

#[test]
fn failures_of_nodes_exhaust_a_message_only_if_it_may_not_be_delivered_twice() {
    for limit in [1, 2] {
        let mut partition = with_limit(1, limit);
        for count in 1..=if limit == 1 { 1 } else { 20 } {
            assert_eq!(counts_of(&partition.take(count.into())), [count]);
            partition.queue().disconnect(&worker(count.into()), Disconnect::NodeFailure);
            partition.wait(GRACE_PERIOD + SECOND);
        }
        assert_eq!(partition.counts().stuck, u64::from(limit == 1));
        assert!(partition.state().failed()[&0].reason.contains("a node or the network"));
    }
}

#[test]
fn an_outage_does_not_add_to_an_earlier_lost_worker() {
    let mut partition = with_limit(4, 10);
    partition.take(1);
    partition.break_streams(&[1]);
    partition.take(2);
    // The other worker may hold the messages of another partition.
    partition.break_streams(&[3, 2]);
    assert_eq!(counts_of(&partition.take(4)), [3; 4]);
}

#[test]
fn an_outage_exhausts_a_message_only_if_it_may_not_be_delivered_twice() {
    for (limit, stuck) in [(1, 1), (2, 0), (10, 0)] {
        let mut partition = with_limit(1, limit);
        for _ in 1..limit {
            let delivery = partition.take(1)[0];
            partition.act(retry(), delivery);
        }
        assert_eq!(counts_of(&partition.take(1)), [limit]);
        partition.break_streams(&[1, 2]);
        assert_eq!(partition.counts().stuck, stuck, "limit {limit}");
    }
}

#[test]
fn a_message_that_crashes_its_process_is_exhausted_without_the_others() {
    // A process with several streams looks like an outage, but only once.
    let cases = [(1, 2, 2), (1, 3, 3), (1, 10, 10), (2, 2, 3), (2, 3, 3), (2, 10, 10)];
    for (streams, limit, expected) in cases {
        let (mut partition, mut crashes) = (with_limit(20, limit), 0);
        for _ in 0..40 {
            let ids: Vec<u64> = (1..=streams).map(|stream| 10 * crashes + stream).collect();
            let batch = partition.take(ids[0]);
            if offsets(&batch).contains(&7) {
                crashes += 1;
                partition.break_streams(&ids);
            } else {
                batch.iter().for_each(|it| _ = partition.act(Action::Acknowledge, *it));
            }
        }
        let QueueCounts { acknowledged, stuck, .. } = partition.counts();
        assert_eq!((acknowledged, stuck, crashes), (19, 1, expected), "{streams}, limit {limit}");
    }
}

#[test]
fn a_lock_that_is_not_reported_after_a_transfer_costs_no_delivery() {
    let mut partition = with_limit(2, 1);
    let old = partition.take(1);
    partition.transfer();
    assert_eq!(offsets(&partition.take(2)), NONE);
    partition.wait(GRACE_PERIOD + SECOND);
    assert_eq!(counts_of(&partition.take(2)), [1, 1]);
    assert_eq!(partition.act(Action::Extend, old[0]), Outcome::Stale);
}

#[test]
fn a_slow_shutdown_costs_no_delivery() {
    let ends: [fn(&mut TestPartition); 2] = [TestPartition::transfer, TestPartition::fail_over];
    for end in ends {
        let (mut partition, member) = (with_limit(3, 1), Worker::member("a"));
        partition.alter(|settings| settings.lock = SECOND);
        for holder in [&worker(1), &worker(2), &member] {
            partition.acquire(holder, 1);
        }
        partition.observe().prepare_to_stop();
        partition.queue().disconnect(&member, Disconnect::Lost);
        partition.break_streams(&[1]);
        end(&mut partition);
        partition.wait(GRACE_PERIOD + SECOND);
        assert_eq!(counts_of(&partition.take(3)), [1, 1, 1]);
    }
}

#[test]
fn a_suspended_lock_outlasts_its_stream_and_its_leader_and_costs_no_delivery() {
    let ends: [fn(&mut TestPartition); 3] =
        [|_| {}, TestPartition::transfer, TestPartition::fail_over];
    for end in ends {
        let mut partition = with_limit(2, 10);
        partition.alter(|settings| settings.lock = 10 * SECOND);
        let held = partition.take(1);
        held.iter().for_each(|it| _ = partition.act(Action::Suspend, *it));
        partition.queue().disconnect(&worker(1), Disconnect::Clean);
        end(&mut partition);
        partition.wait(9 * SECOND);
        assert_eq!(offsets(&partition.take(2)), NONE);
        assert_eq!(partition.settle(&worker(3), retry(), held[0].receipt), Outcome::Done);
        partition.wait(3 * SECOND);
        assert_eq!(counts_of(&partition.take(2)), [2, 1]);
    }
}

#[test]
fn a_stream_has_no_say_about_a_lock_that_has_moved_to_another() {
    let mut partition = with_messages(1, |_| {});
    let receipt = partition.acquire(&worker(1), 1)[0].receipt;
    assert_eq!(partition.settle(&worker(2), Action::Extend, receipt), Outcome::Done);
    for action in [Action::Extend, retry()] {
        assert_eq!(partition.settle(&worker(1), action, receipt), Outcome::Stale);
    }
    partition.queue().disconnect(&worker(1), Disconnect::Lost);
    assert_eq!(partition.settle(&worker(2), Action::Extend, receipt), Outcome::Done);
}
