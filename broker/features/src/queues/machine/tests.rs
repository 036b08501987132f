//! Tests of the rules of a queue, one at a time.

mod disconnect;
mod filters;
mod losses;
mod purge;
mod stored_locks;
mod suspects;

use std::time::Duration;

use highwater_wire::v1::{QueueCounts, QueuePartitionState as State};
use prost::Message as _;

use super::testing::{QUEUE, Slot, TestPartition, survey};
use super::{
    Action, Availability, Delivery, Disconnect, Exclusion, GRACE_PERIOD, Intent, LOCK_RELIANCE,
    Outcome, Receipt, RelayResult, RelayStep, Reopening, Selection, Worker,
};
use crate::cluster::{OnFailure, QueueOrder, QueueRetention, QueueSettings};
use crate::error::BrokerError;
use crate::relay;
use crate::replica::queue_limits::{
    LOOK_AHEAD_MAX, REASONS_BYTES_MAX, REOPENED_EXTRA, UNACKED_GUARANTEED, UNACKED_SHARED_MAX,
};

const SECOND: Duration = Duration::from_secs(1);
const MOMENT: Duration = Duration::from_millis(20);
const NONE: [u64; 0] = [];

fn worker(id: u64) -> Worker {
    Worker::stream(id, &format!("worker {id}"))
}

fn retry() -> Action {
    Action::Retry { delay: None, reason: "busy".into() }
}

fn reject() -> Action {
    Action::Reject { reason: "invalid".into() }
}

fn offsets(deliveries: &[Delivery]) -> Vec<u64> {
    deliveries.iter().map(|delivery| delivery.receipt.offset).collect()
}

fn with_messages(count: usize, configure: impl FnOnce(&mut QueueSettings)) -> TestPartition {
    let mut partition = TestPartition::new(configure);
    partition.publish(vec![""; count]);
    partition
}

impl TestPartition {
    fn take(&mut self, worker_id: u64) -> Vec<Delivery> {
        self.acquire(&worker(worker_id), 100_000)
    }

    fn act(&mut self, action: Action, delivery: Delivery) -> Outcome {
        let outcome = self.settle(&worker(1), action, delivery.receipt);
        self.commit_all();
        outcome
    }

    fn counts(&mut self) -> QueueCounts {
        self.queue().describe(true).counts.unwrap()
    }

    fn explanation(&mut self) -> (State, Option<i64>) {
        let described = self.queue().describe(true);
        (described.state(), described.blocking_offset)
    }
}

#[test]
fn acknowledgements_share_an_entry_and_take_a_few_bytes() {
    let mut partition = with_messages(2_000, |_| {});
    for delivery in partition.take(1).into_iter().step_by(2) {
        partition.settle(&worker(1), Action::Acknowledge, delivery.receipt);
    }
    partition.begin_write();
    assert!(partition.writing.as_ref().unwrap().encoded_len() < 3 * 1_000);
    assert_eq!(partition.commit_all(), 0);
    assert_eq!((partition.state().ack_floor(), partition.counts().acknowledged), (1, 1_000));
}

#[test]
fn a_backlog_takes_no_memory_and_an_idle_queue_needs_no_tick() {
    let mut partition = with_messages(1_000_000, |settings| settings.order = QueueOrder::Key);
    assert_eq!((partition.commit_all(), partition.machine.next_deadline()), (0, None));
    assert_eq!(offsets(&partition.acquire(&worker(1), 3)), [0, 1, 2]);
    assert_eq!((partition.queue().frontier, partition.counts().ready), (3, 999_997));
}

#[test]
fn backoff_doubles_to_its_limit_and_the_last_failure_is_final() {
    let mut partition = with_messages(1, |settings| {
        (settings.max_deliveries, settings.backoff_max) = (4, 3 * SECOND);
        settings.on_failure = OnFailure::Keep;
    });
    for (count, backoff) in [(1, 1), (2, 2), (3, 3)] {
        let delivery = partition.take(1)[0];
        assert_eq!((delivery.count, partition.act(retry(), delivery)), (count, Outcome::Done));
        partition.wait(backoff * SECOND - MOMENT);
        assert_eq!(partition.explanation().0, State::Delayed);
        assert_eq!(offsets(&partition.take(1)), NONE);
        partition.wait(2 * MOMENT);
    }
    let last = partition.take(1)[0];
    partition.act(retry(), last);
    let stuck = &partition.queue().unfinished(&[], 0, 10)[0];
    assert_eq!((stuck.delivery_count, &*stuck.reason), (4, "busy"));
    assert_eq!(partition.counts().stuck, 1);
    assert_eq!(partition.queue().retry(&Selection::AllStuck).unwrap(), 1);
    assert_eq!(partition.queue().skip(&Selection::AllStuck).unwrap(), 0);
    partition.commit_all();
    assert_eq!(partition.take(1)[0].count, 1);
}

#[test]
fn a_new_leader_waits_only_for_the_rest_of_a_backoff() {
    let mut partition = with_messages(1, |settings| settings.backoff = 10 * SECOND);
    let delivery = partition.take(1)[0];
    partition.act(retry(), delivery);
    partition.wait(6 * SECOND);
    partition.fail_over();
    partition.wait(4 * SECOND - MOMENT);
    assert_eq!(offsets(&partition.take(1)), NONE);
    partition.wait(2 * MOMENT);
    assert_eq!(partition.take(1)[0].count, 2);
}

#[test]
fn a_lock_can_be_extended_only_up_to_lock_max() {
    let mut partition = with_messages(1, |it| (it.lock, it.lock_max) = (2 * SECOND, 5 * SECOND));
    let first = partition.take(1)[0];
    for expected in [Outcome::Done, Outcome::Done, Outcome::Stale] {
        partition.wait(3 * SECOND / 2);
        assert_eq!(partition.act(Action::Extend, first), expected);
        assert_eq!(offsets(&partition.take(2)), NONE);
    }
    partition.wait(SECOND);
    assert_eq!(partition.take(2)[0].count, 2);
}

#[test]
fn a_shorter_lock_setting_does_not_end_a_lock_on_which_its_worker_relies() {
    let events: [fn(&mut TestPartition); 3] =
        [|_| (), TestPartition::transfer, TestPartition::fail_over];
    for event in events {
        let mut partition = with_messages(1, |settings| settings.lock = SECOND);
        let held = partition.take(1)[0];
        partition.alter(|settings| settings.lock = SECOND / 10);
        event(&mut partition);
        for _ in 0..4 {
            assert_eq!(partition.act(Action::Extend, held), Outcome::Done);
            partition.wait(LOCK_RELIANCE - MOMENT);
            assert_eq!(offsets(&partition.take(2)), NONE);
        }
        partition.wait(MOMENT);
        assert_eq!(partition.take(2)[0].count, 2);
        partition.wait(SECOND / 10);
        assert_eq!(partition.take(3)[0].count, 3, "a new lock follows the new setting");
    }
}

#[test]
fn a_stale_acknowledgement_succeeds_unless_another_worker_holds_the_message() {
    let mut partition = with_messages(2, |_| {});
    let stale = partition.take(1);
    partition.wait(31 * SECOND);
    assert_eq!(offsets(&partition.acquire(&worker(2), 1)), [0]);
    assert_eq!(partition.act(Action::Acknowledge, stale[0]), Outcome::Stale);
    for action in [retry(), reject(), Action::Extend] {
        assert_eq!(partition.act(action, stale[1]), Outcome::Stale);
    }
    for _duplicate in 0..2 {
        assert_eq!(partition.act(Action::Acknowledge, stale[1]), Outcome::Done);
    }
    assert_eq!(partition.counts().acknowledged, 1);
}

#[test]
fn altered_receipts_and_those_from_before_a_seek_change_nothing() {
    let mut partition = with_messages(3, |_| {});
    let delivery = partition.acquire(&worker(1), 1)[0];
    let receipt = delivery.receipt;
    for receipt in [
        Receipt { offset: 1, ..receipt },
        Receipt { offset: u64::MAX, ..receipt },
        Receipt { delivery_id: 0, ..receipt },
        Receipt { generation: 1, ..receipt },
    ] {
        assert_eq!(partition.settle(&worker(1), Action::Acknowledge, receipt), Outcome::Stale);
    }
    partition.queue().seek(0).unwrap();
    partition.commit_all();
    assert_eq!(partition.act(Action::Acknowledge, delivery), Outcome::Stale);
    // The first worker may rely on its lock for a while longer.
    assert_eq!(offsets(&partition.take(2)), [1, 2]);
    partition.wait(GRACE_PERIOD + MOMENT);
    assert_eq!(offsets(&partition.take(2)), [0]);
}

#[test]
fn a_failing_message_holds_back_only_its_own_key() {
    let mut partition = TestPartition::new(|settings| settings.order = QueueOrder::Key);
    partition.publish(["a", "b", "a", "b", "", ""]);
    let first = partition.take(1);
    assert_eq!(offsets(&first), [0, 1, 4, 5]);
    partition.act(retry(), first[0]);
    partition.settle(&worker(1), Action::Acknowledge, first[1].receipt);
    assert_eq!(offsets(&partition.take(1)), NONE, "the acknowledgement is not committed");
    partition.commit_all();
    assert_eq!(offsets(&partition.take(1)), [3]);
    assert_eq!(partition.explanation(), (State::BlockedByKeys, Some(0)));
}

#[test]
fn the_backlog_of_one_key_blocks_neither_other_keys_nor_reopening() {
    let mut partition = TestPartition::new(|settings| settings.order = QueueOrder::Key);
    partition.publish([vec!["hot"; 12_000], vec!["other"], vec!["hot"; 12_000]].concat());
    let held = partition.take(1);
    assert_eq!(offsets(&held), [0, 12_000]);
    let queue = partition.queue();
    assert_eq!((queue.unacked(), queue.reopen_room()), (LOOK_AHEAD_MAX, REOPENED_EXTRA));
    partition.fail_over();
    assert_eq!(partition.act(Action::Extend, held[1]), Outcome::Done);
}

#[test]
fn messages_that_wait_for_their_key_do_not_raise_the_limit_of_those_in_flight() {
    let mut partition = TestPartition::new(|it| (it.order, it.unacked_max) = (QueueOrder::Key, 2));
    partition.publish(["a", "a", "a", "b", "c"]);
    assert_eq!(offsets(&partition.take(1)), [0, 3]);
    assert!(!partition.queue().is_ready());
}

#[test]
fn compacted_messages_count_as_expired_even_if_they_were_reopened() {
    for order in [QueueOrder::None, QueueOrder::Key] {
        let mut partition =
            with_messages(3, |it| (it.order, it.retention) = (order, QueueRetention::Topic));
        let drain = |partition: &mut TestPartition| {
            partition.commit_all();
            for delivery in partition.take(1) {
                partition.act(Action::Acknowledge, delivery);
            }
            partition.commit_all();
            (partition.counts().acknowledged, partition.counts().expired)
        };
        partition.log[1] = Slot::Compacted;
        assert_eq!(drain(&mut partition), (2, 1));
        partition.queue().retry(&Selection::Offsets(vec![0])).unwrap();
        partition.log[0] = Slot::Compacted;
        assert_eq!(drain(&mut partition), (1, 2));
        partition.queue().seek(0).unwrap();
        assert_eq!(drain(&mut partition), (1, 2));
    }
}

#[test]
fn the_limit_of_unacknowledged_messages_stops_new_deliveries() {
    let mut partition = with_messages(10, |settings| settings.unacked_max = 3);
    let held = partition.take(1);
    assert_eq!(offsets(&held), [0, 1, 2]);
    assert_eq!(partition.explanation(), (State::TooManyUnacknowledged, Some(0)));
    assert!(!partition.queue().is_ready());
    partition.act(Action::Acknowledge, held[1]);
    assert_eq!(offsets(&partition.take(1)), [3]);
    let far = partition.queue().skip(&Selection::Offsets(vec![9]));
    let reopened = partition.queue().retry(&Selection::Offsets(vec![1]));
    for result in [far, reopened] {
        assert!(matches!(result, Err(BrokerError::Overloaded { .. })), "{result:?}");
    }
}

#[test]
fn a_request_learns_that_an_uncommitted_gap_holds_back_a_message() {
    let mut partition = with_messages(3, |settings| settings.order = QueueOrder::Partition);
    (partition.log[0], partition.log[2]) = (Slot::Gap, Slot::Gap);
    assert!(partition.take(1).is_empty() && partition.queue().awaits_gaps());
    partition.commit_all();
    let delivery = partition.take(1)[0];
    partition.act(Action::Acknowledge, delivery);
    assert!(partition.take(1).is_empty() && !partition.queue().awaits_gaps());
}

#[test]
fn queues_share_a_limit_but_none_is_starved() {
    let mut partition = with_messages(10_000, |_| {});
    let mut taken = Vec::new();
    for id in QUEUE + 1..QUEUE + 5 {
        partition.add_queue(id, |_| {});
        taken.push(partition.acquire_from(id, &worker(1), 10_000).0.len() as u64);
    }
    assert_eq!(taken, [10_000, 10_000, UNACKED_SHARED_MAX - 20_000, UNACKED_GUARANTEED]);
}

#[test]
fn stored_reasons_are_bounded_and_the_leader_remembers_the_rest() {
    let mut partition = with_messages(1_000, |settings| settings.on_failure = OnFailure::Keep);
    for delivery in partition.take(1) {
        partition.settle(
            &worker(1),
            Action::Reject { reason: "é".repeat(9_999) },
            delivery.receipt,
        );
    }
    partition.commit_all();
    assert!(partition.state().reason_bytes() <= REASONS_BYTES_MAX);
    assert_eq!(partition.queue().unfinished(&[], 999, 1)[0].reason, "é".repeat(512));
}

#[test]
fn a_broken_stream_keeps_its_locks_for_the_grace_period() {
    let mut partition = with_messages(3, |_| {});
    let held = partition.acquire(&worker(1), 2);
    partition.acquire(&worker(3), 1);
    partition.queue().disconnect(&worker(3), Disconnect::Clean);
    partition.queue().disconnect(&worker(1), Disconnect::Broken);
    partition.wait(GRACE_PERIOD / 2);
    let released = partition.take(2);
    assert_eq!((offsets(&released), released[0].count), (vec![2], 1));
    assert_eq!(partition.act(Action::Extend, held[0]), Outcome::Done);
    partition.wait(GRACE_PERIOD);
    let lost = partition.take(2);
    assert_eq!((offsets(&lost), lost[0].count), (vec![1], 2));
}

#[test]
fn a_broken_stream_does_not_end_the_locks_that_a_newer_one_has_extended() {
    let mut partition = with_messages(2, |_| {});
    let (old, new) = (worker(1).on_stream(1), worker(1).on_stream(2));
    let held = partition.acquire(&old, 2);
    assert_eq!(partition.settle(&new, Action::Extend, held[0].receipt), Outcome::Done);
    partition.queue().disconnect(&old, Disconnect::Broken);
    partition.wait(2 * GRACE_PERIOD);
    assert_eq!(offsets(&partition.take(2)), [1]);
}

#[test]
fn after_two_lost_workers_a_message_is_delivered_alone() {
    let mut partition = with_messages(2, |_| {});
    for id in 1..=2 {
        assert_eq!(offsets(&partition.take(id)), [0, 1]);
        if id == 2 {
            partition.publish(["", ""]);
            assert_eq!(offsets(&partition.acquire(&worker(3), 1)), [2]);
        }
        partition.queue().disconnect(&worker(id), Disconnect::Lost);
        partition.commit_all();
    }
    let mut request = |id| {
        let (deliveries, runs_alone) = partition.acquire_from(QUEUE, &worker(id), 10);
        (offsets(&deliveries), runs_alone)
    };
    assert_eq!(request(3), (vec![3], false), "a busy worker gets the other messages");
    assert_eq!(request(4), (vec![0], true));
    assert_eq!(request(4), (vec![], false));
    assert_eq!(request(5), (vec![1], true));
}

#[test]
fn after_two_expired_requests_a_message_is_delivered_alone() {
    let lock = Duration::from_secs(1);
    let mut partition = with_messages(2, |settings| settings.lock = lock);
    let worker = Worker::request("w");
    for _ in 0..2 {
        assert_eq!(offsets(&partition.acquire(&worker, 10)), [0, 1]);
        partition.wait(lock);
    }
    assert_eq!(offsets(&partition.acquire(&worker, 10)), [0]);
}

#[test]
fn an_open_transaction_is_named_once_the_messages_before_it_are_finished() {
    let mut partition = with_messages(3, |_| {});
    partition.open_transaction = Some(1);
    let delivered = partition.take(1);
    assert_eq!(offsets(&delivered), [0]);
    partition.act(Action::Acknowledge, delivered[0]);
    assert_eq!(partition.explanation(), (State::BlockedByTransaction, Some(1)));
    partition.open_transaction = None;
    assert_eq!(offsets(&partition.take(1)), [1, 2]);
}

#[test]
fn a_queue_with_only_stuck_messages_is_not_caught_up() {
    let mut partition = with_messages(2, |settings| settings.on_failure = OnFailure::Keep);
    let delivered = partition.take(1);
    partition.act(reject(), delivered[0]);
    assert_eq!(partition.explanation(), (State::AllInFlight, None));
    partition.act(Action::Acknowledge, delivered[1]);
    assert_eq!(partition.explanation(), (State::Stuck, None));
}

#[test]
fn a_new_leader_delivers_new_messages_at_once_and_old_ones_after_the_grace_period() {
    let mut partition = with_messages(2, |_| {});
    let held = partition.take(1);
    partition.fail_over();
    partition.publish([""]);
    assert_eq!(offsets(&partition.take(2)), [2]);
    assert_eq!(partition.explanation().0, State::WorkersReconnecting);
    // A stalled leader has received no reports.
    partition.now += 10 * SECOND;
    assert_eq!(offsets(&partition.take(2)), NONE);
    assert_eq!(partition.act(Action::Extend, held[0]), Outcome::Done);
    partition.wait(GRACE_PERIOD);
    let redelivered = partition.take(2);
    assert_eq!((offsets(&redelivered), redelivered[0].count), (vec![1], 1));
}

#[test]
fn withheld_backlogs_leave_room_for_the_locks_of_other_queues() {
    let mut partition = with_messages(20_000, |_| {});
    let others = QUEUE + 1..QUEUE + 4;
    others.clone().for_each(|id| partition.add_queue(id, |_| {}));
    let held = partition.acquire(&worker(1), 100);
    partition.fail_over();
    for id in others {
        assert_eq!(offsets(&partition.acquire_from(id, &worker(2), 1).0), NONE);
    }
    assert_eq!(partition.act(Action::Extend, held[99]), Outcome::Done);
}

#[test]
fn an_old_claim_is_not_confirmed_while_a_newer_one_may_exist() {
    let mut partition = with_messages(1, |_| {});
    let old = partition.take(1)[0].receipt;
    partition.fail_over();
    partition.wait(GRACE_PERIOD + MOMENT);
    let new = partition.take(2)[0].receipt;
    partition.fail_over();
    assert_eq!(partition.settle(&worker(1), Action::Extend, old), Outcome::Unconfirmed);
    assert_eq!(partition.settle(&worker(2), Action::Extend, new), Outcome::Done);
    assert_eq!(partition.settle(&worker(1), Action::Extend, old), Outcome::Stale);
}

#[test]
fn a_hand_off_keeps_the_locks_and_needs_no_grace_period() {
    let mut partition = with_messages(3, |_| {});
    let streamed = partition.acquire(&worker(1), 1)[0];
    let requested = partition.acquire(&Worker::request("curl"), 1)[0];
    partition.transfer();
    assert_eq!(offsets(&partition.take(2)), [2]);
    assert_eq!(partition.act(Action::Extend, streamed), Outcome::Done);
    partition.wait(2 * GRACE_PERIOD);
    assert_eq!(offsets(&partition.take(2)), NONE);
    assert_eq!(partition.act(retry(), requested), Outcome::Done);
}

#[test]
fn a_failed_transfer_revokes_its_hand_off_before_delivering_again() {
    let mut partition = with_messages(1, |_| {});
    partition.observe().begin_hand_off();
    partition.commit_all();
    assert!(partition.stored.hand_off.is_some());
    partition.now += 2 * SECOND;
    assert_eq!(offsets(&partition.take(1)), NONE);
    partition.commit_all();
    assert_eq!(offsets(&partition.take(1)), [0]);
    partition.fail_over();
    assert_eq!(offsets(&partition.take(2)), NONE);
}

#[test]
fn a_leader_without_a_lease_grants_no_lock() {
    let mut partition = with_messages(1, |_| {});
    let (mut now, log) = (partition.queue().context.now, partition.queue().context.log);
    now.monotonic += SECOND;
    partition.machine.observe(now, log);
    let queue = partition.machine.queue(QUEUE).unwrap();
    queue.next(&worker(1), Availability::IDLE, None, 1);
    assert_eq!(offsets(&queue.deliver(&worker(1), &[0], false)), NONE);
}

#[test]
fn retention_expires_waiting_messages_but_not_those_in_flight() {
    let mut partition = with_messages(6, |_| {});
    partition.log[5] = Slot::Gap;
    let held = partition.acquire(&worker(1), 2);
    partition.log_start = 4;
    partition.commit_all();
    assert_eq!((partition.queue().ack_floor(), partition.counts().expired), (4, 2));
    assert_eq!(partition.act(Action::Acknowledge, held[0]), Outcome::Done);
    assert_eq!(partition.act(retry(), held[1]), Outcome::Done);
    assert_eq!(offsets(&partition.take(1)), [4]);
    partition.commit_all();
    let expected = QueueCounts { in_flight: 1, acknowledged: 2, expired: 3, ..Default::default() };
    assert_eq!(partition.counts(), expected);
}

#[test]
fn a_member_settles_all_of_its_ranges_or_none() {
    let mut partition = with_messages(6, |settings| settings.on_failure = OnFailure::Drop);
    let (member, other) = (Worker::member("a"), Worker::member("b"));
    partition.acquire(&member, 4);
    partition.acquire(&other, 1);
    let accept = |range| (range, Action::Acknowledge);
    for wrong in [accept(3..5), accept(5..u64::MAX), accept(1..3)] {
        assert!(!partition.queue().settle_ranges(&member, &[accept(0..2), wrong]));
    }
    assert_eq!(partition.commit_all(), 0);
    assert!(partition.queue().settle_ranges(&member, &[accept(0..2), (2..3, reject())]));
    partition.commit_all();
    assert!(partition.queue().settle_ranges(&member, &[accept(0..4)]));
    partition.commit_all();
    assert_eq!((partition.counts().acknowledged, partition.counts().dropped), (4, 1));
}

#[test]
fn a_new_leader_sends_the_stored_intent_again() {
    let mut partition = with_messages(2, |_| {});
    for delivery in partition.take(1) {
        partition.act(reject(), delivery);
    }
    assert!(
        matches!(partition.queue().take_relay_step(), Some(RelayStep::Prepare(it)) if it == [0, 1])
    );
    let intent = Some(Intent { target: 9, metadata_index: 1, producer_id: 5, offsets: vec![0] });
    let rejected = vec![(1, "too large".to_owned())];
    partition.queue().finish_relay_step(RelayResult::Prepared { intent, rejected });
    assert!(partition.queue().take_relay_step().is_none(), "the intent is not committed");
    partition.commit_all();
    for _leader in 0..2 {
        partition.fail_over();
        let Some(RelayStep::Send { route, letters, .. }) = partition.queue().take_relay_step()
        else {
            panic!("nothing is sent");
        };
        assert_eq!((route.producer_id, route.first_sequence), (5, 0));
        assert_eq!((letters.len(), &*letters[0].reason), (1, "invalid"));
        assert_eq!(partition.queue().reopen(0), Reopening::Busy);
        partition.queue().finish_relay_step(RelayResult::Sent(relay::Outcome::Committed));
    }
    partition.commit_all();
    let expected =
        QueueCounts { stuck: 1, acknowledged: 1, dead_lettered: 1, ..Default::default() };
    assert_eq!(partition.counts(), expected);
    assert_eq!(partition.queue().reason(1), "invalid (not dead-lettered: too large)");

    assert_eq!(partition.queue().reopen(0), Reopening::Open);
    partition.wait(GRACE_PERIOD + MOMENT);
    assert_eq!((offsets(&partition.take(1)), partition.state().ack_floor()), (vec![0], 1));
}

#[test]
fn a_dead_letter_shows_as_stuck_while_its_relay_is_stalled() {
    let mut partition = with_messages(1, |_| {});
    let delivery = partition.take(1)[0];
    partition.act(reject(), delivery);
    let intent = Some(Intent { target: 9, metadata_index: 1, producer_id: 5, offsets: vec![0] });
    let steps = [
        (RelayResult::Prepared { intent, rejected: Vec::new() }, (1, 0, 0)),
        (RelayResult::Sent(relay::Outcome::Unavailable), (0, 1, 0)),
        (RelayResult::Sent(relay::Outcome::Committed), (0, 0, 1)),
    ];
    for (result, expected) in steps {
        partition.queue().take_relay_step().unwrap();
        partition.queue().finish_relay_step(result);
        partition.wait(10 * SECOND);
        let counts = partition.counts();
        assert_eq!((counts.dead_lettering, counts.stuck, counts.dead_lettered), expected);
    }
}

#[test]
fn a_deleted_queue_leaves_no_state() {
    let mut partition = with_messages(1, |_| {});
    partition.definitions.by_id.clear();
    partition.definitions.metadata_index += 1;
    partition.fail_over();
    assert_eq!(partition.commit_all(), 1);
    assert!(partition.machine.is_empty() && partition.stored.by_id.is_empty());
    assert_eq!(partition.stored.metadata_index, QUEUE + 1);
}

#[test]
fn a_stall_lasts_from_the_backlog_or_the_last_progress() {
    let mut partition = with_messages(0, |_| {});
    partition.wait(20 * SECOND);
    partition.publish(["", ""]);
    partition.wait(SECOND);
    assert_eq!(partition.queue().stall().duration(), SECOND);
    let held = partition.acquire(&worker(1), 1)[0];
    partition.wait(2 * SECOND);
    partition.act(Action::Extend, held);
    assert_eq!(partition.queue().stall().duration(), 2 * SECOND);
    partition.act(Action::Acknowledge, held);
    assert_eq!(partition.queue().stall().duration(), Duration::ZERO);
}

#[test]
fn releasing_the_same_message_again_and_again_is_a_stall() {
    let mut partition = with_messages(2, |_| {});
    for _ in 0..3 {
        let held = partition.acquire(&worker(1), 1)[0];
        partition.act(Action::Release { delay: Duration::ZERO }, held);
        partition.wait(SECOND);
    }
    assert!(partition.queue().stall().duration() >= 2 * SECOND);
}
