//! Tests of a member's state, without a coordinator.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn membership() -> Membership {
    let (commands, _) = mpsc::unbounded_channel();
    let budget = Arc::new(ByteBudget::new());
    Membership::new("orders".into(), Start::Earliest, 3, commands, ReadStates::default(), budget)
}

fn membership_as(role: Role) -> Membership {
    membership().in_session(role, None, Arc::default())
}

fn assigned(epoch: u64, is_wanted_back: bool) -> v1::AssignedPartition {
    let (topic, committed_offset) = ("orders".to_owned(), None);
    let topic_id = "1".to_owned();
    v1::AssignedPartition {
        topic,
        topic_id,
        partition: 0,
        epoch,
        committed_offset,
        is_wanted_back,
        ..Default::default()
    }
}

#[test]
fn lost_release_is_sent_again() {
    let membership = membership();
    let released = [membership.owned_partition(0, 7)];
    membership.apply_assignment(&[assigned(7, false)]);
    membership.apply_assignment(&[assigned(7, true)]);
    assert_eq!(membership.take_released(), released);
    // The coordinator died before storing the release, so its successor assigns the partition
    // again.
    membership.apply_assignment(&[assigned(7, false)]);
    assert_eq!(membership.partitions(), [0; 0], "it was released at this epoch");
    assert!(membership.can_release());
    assert_eq!(membership.take_released(), released);
    assert!(!membership.can_release());
    membership.apply_assignment(&[assigned(8, false)]);
    assert!(!membership.can_release());
    assert_eq!(membership.partitions(), [0], "assigned again");
}

fn deliver(membership: &Membership, offset: i64) -> Option<DeliveryId> {
    let (partition, generation, first, last) = (0, 1, offset, offset);
    membership.deliver(ReceivedRange { partition, generation, first, last, events: 1 }, false)
}

fn can_deliver(membership: &Membership, waker: &Waker) -> bool {
    match membership.next(None, waker) {
        Next::Event => true,
        Next::Wait => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn delivery_stops_at_unacked_events_max() {
    let membership = membership();
    let (waker, woken) = counting_waker();
    let delivery_at = |first| DeliveryId { partition: 0, ownership_id: 1, first };
    membership.apply_assignment(&[assigned(1, false)]);
    for offset in 0..3 {
        assert!(can_deliver(&membership, &waker));
        assert!(deliver(&membership, offset).is_some());
    }
    assert!(!can_deliver(&membership, &waker));
    membership.done(delivery_at(1));
    assert!(!can_deliver(&membership, &waker), "an earlier event is not done");
    assert_eq!(woken.0.load(Ordering::Relaxed), 0);
    membership.done(delivery_at(0));
    assert_eq!(woken.0.load(Ordering::Relaxed), 1);
    assert!(can_deliver(&membership, &waker));
    for offset in 3..5 {
        assert!(deliver(&membership, offset).is_some());
    }
    assert!(!can_deliver(&membership, &waker));
    membership.drop_all_partitions();
    assert_eq!(woken.0.load(Ordering::Relaxed), 2, "events of lost partitions no longer count");
    assert!(can_deliver(&membership, &waker));
}

/// Returns whether the session was notified since the last call.
fn is_session_notified(membership: &Membership) -> bool {
    use futures::FutureExt;
    membership.changed.notified().now_or_never().is_some()
}

#[test]
fn session_is_notified_of_the_first_change_and_of_releasable_partitions() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.apply_assignment(&[assigned(1, false)]);
    assert!(is_session_notified(&membership), "the assignment changed");
    let first = deliver(&membership, 0);
    let next = |done| _ = membership.next(done, &waker);
    next(first);
    assert!(is_session_notified(&membership), "there is something to commit");
    let second = deliver(&membership, 1);
    next(second);
    assert!(!is_session_notified(&membership), "a commit is already scheduled");
    assert_eq!(membership.take_commit().first().map(|commit| commit.offset), Some(2));
    let third = deliver(&membership, 2);
    next(third);
    assert!(is_session_notified(&membership), "the session has committed since");
    let last = deliver(&membership, 3);
    membership.apply_assignment(&[assigned(1, true)]);
    assert!(is_session_notified(&membership));
    membership.done(last.unwrap());
    assert!(is_session_notified(&membership), "the partition is free to release");
    membership.mark_unsent();
    assert!(is_session_notified(&membership), "the offsets must be sent again");
}

#[test]
fn partitions_are_reported_as_paused_while_the_breaker_is_open() {
    let membership = membership();
    membership.apply_assignment(&[assigned(1, false)]);
    let activity = || membership.reports().first().map(v1::PartitionReport::activity);
    assert_eq!(activity(), Some(v1::MemberActivity::NoLeader));
    let (state, watched) = watch::channel(BreakerState::Closed);
    membership.report_pauses_from(watched);
    assert_eq!(activity(), Some(v1::MemberActivity::NoLeader));
    state.send_replace(BreakerState::Open);
    assert_eq!(activity(), Some(v1::MemberActivity::Paused));
    state.send_replace(BreakerState::Closed);
    assert_eq!(activity(), Some(v1::MemberActivity::NoLeader));
}

fn begin_run(membership: &Membership, offset: i64) -> Option<DeliveryId> {
    let (partition, generation, first, last) = (0, 1, offset, offset);
    membership.deliver(ReceivedRange { partition, generation, first, last, events: 1 }, true)
}

/// Returns the offset that would now be committed for the only partition.
fn committed(membership: &Membership) -> Option<i64> {
    membership.take_commit().first().map(|commit| commit.offset)
}

#[test]
fn all_but_the_last_event_of_a_run_are_done() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.apply_assignment(&[assigned(1, false)]);
    assert!(!membership.can_extend_run(), "nothing was delivered yet");
    let run = begin_run(&membership, 10);
    assert!(membership.can_extend_run());
    assert_eq!(committed(&membership), Some(10));
    membership.extend_run(11);
    membership.extend_run(15);
    let (progress, _) = membership.progress();
    assert_eq!(committed(&membership), Some(15), "it is still being handled");
    assert!(is_session_notified(&membership));
    membership.extend_run(16);
    assert!(is_session_notified(&membership), "the session has committed since");
    membership.next(run, &waker);
    assert!(!membership.can_extend_run());
    assert!(membership.progress().0 > progress);
    assert_eq!(committed(&membership), Some(17));
}

#[test]
fn event_marked_done_is_committed_before_the_next_is_requested() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.apply_assignment(&[assigned(1, false)]);
    let run = begin_run(&membership, 10).unwrap();
    membership.mark_last_done(run);
    assert_eq!(committed(&membership), Some(11));
    membership.extend_run(11);
    assert_eq!(committed(&membership), None, "the next one is being handled");
    membership.mark_last_done(run);
    assert_eq!(committed(&membership), Some(12));
    membership.next(Some(run), &waker);
    let single = deliver(&membership, 12).unwrap();
    membership.mark_last_done(single);
    assert_eq!(committed(&membership), Some(13));
    membership.next(Some(single), &waker);
    assert_eq!(committed(&membership), None);
}

#[test]
fn partition_of_a_recreated_topic_is_distinct_even_at_the_same_epoch() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.apply_assignment(&[assigned(1, false)]);
    let old_delivery = deliver(&membership, 0);
    let mut new = assigned(1, false);
    new.topic_id = "2".into();
    membership.apply_assignment(&[new.clone()]);
    assert_eq!(committed(&membership), None, "offsets of the old topic are not committed");
    let range = ReceivedRange { partition: 0, generation: 2, first: 0, last: 0, events: 1 };
    assert!(membership.deliver(range, false).is_some());
    membership.next(old_delivery, &waker);
    assert_eq!(
        committed(&membership),
        Some(0),
        "finishing the old event does not finish the new one"
    );
    // Release the partition, then assign the same topic and epoch from another cluster.
    membership.apply_assignment(&[v1::AssignedPartition { is_wanted_back: true, ..new.clone() }]);
    membership.dropped(DeliveryId { partition: 0, ownership_id: 2, first: 0 });
    assert_eq!(membership.take_released().len(), 1);
    membership.reset_for_new_cluster();
    membership.apply_assignment(&[new]);
    assert_eq!(membership.partitions(), [0], "it was not released in the new cluster");
}

#[test]
fn revocation_ends_a_run_and_reading_resumes_after_it() {
    let (commands, mut received) = mpsc::unbounded_channel();
    let (read_states, budget) = (ReadStates::default(), Arc::new(ByteBudget::new()));
    let membership =
        Membership::new("orders".into(), Start::Earliest, 3, commands, read_states, budget);
    let (waker, _) = counting_waker();
    membership.apply_assignment(&[assigned(1, false)]);
    let run = begin_run(&membership, 0);
    membership.extend_run(1);
    membership.apply_assignment(&[assigned(1, true)]);
    assert!(!membership.can_extend_run());
    assert!(!membership.can_release(), "an event is being handled");
    membership.apply_assignment(&[assigned(1, false)]);
    let mut start = None;
    while let Ok(command) = received.try_recv() {
        if let Command::Seek(seek) = command {
            start = Some(seek.to);
        }
    }
    assert_eq!(start, Some(Start::Offset(2)), "delivered events are not repeated");
    membership.next(run, &waker);
    assert_eq!(committed(&membership), Some(2));
    membership.apply_assignment(&[assigned(1, true)]);
    assert!(membership.can_release());
    let run = begin_run(&membership, 2);
    assert!(run.is_none() && !membership.can_extend_run(), "it is being revoked");
}

#[test]
fn ending_stopping_or_losing_the_membership_ends_a_run() {
    type Action = fn(&Membership);
    let cases: [Action; 3] =
        [Membership::end, Membership::stop_delivery, Membership::drop_all_partitions];
    for action in cases {
        let membership = membership();
        membership.apply_assignment(&[assigned(1, false)]);
        assert!(begin_run(&membership, 0).is_some());
        action(&membership);
        assert!(!membership.can_extend_run());
    }
}

struct WakeCounter(AtomicUsize);

impl std::task::Wake for WakeCounter {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn counting_waker() -> (Waker, Arc<WakeCounter>) {
    let woken = Arc::new(WakeCounter(AtomicUsize::new(0)));
    (Waker::from(Arc::clone(&woken)), woken)
}

#[test]
fn transactional_member_releases_once_its_events_are_done() {
    let membership = membership_as(Role { is_transactional: true, is_worker: false });
    membership.apply_assignment(&[assigned(7, false)]);
    let events = [4, 6].map(|offset| deliver(&membership, offset).unwrap());
    membership.apply_assignment(&[assigned(7, true)]);
    assert_eq!(membership.begin_commit(events[1], &[6]), Err(OffsetError::Skips(4)));
    let prepared = membership.begin_commit(events[1], &[4, 6]).unwrap();
    assert_eq!(membership.begin_commit(events[0], &[4]), Err(OffsetError::Busy));
    assert_eq!((prepared.offset, membership.take_released().len()), (7, 0));
    events.into_iter().for_each(|event| membership.done(event));
    membership.end_commit(&prepared, true);
    assert_eq!((membership.take_commit().len(), membership.take_released().len()), (0, 1));
}

#[test]
fn transactional_member_commits_skipped_events_but_never_past_an_open_one() {
    let membership = membership_as(Role { is_transactional: true, is_worker: false });
    membership.apply_assignment(&[assigned(7, false)]);
    let events = [0, 1, 2].map(|offset| deliver(&membership, offset).unwrap());
    membership.done(events[0]);
    membership.done(events[2]);
    let prepared = membership.begin_commit(events[1], &[1]).unwrap();
    assert_eq!(committed(&membership), None);
    membership.end_commit(&prepared, false);
    membership.redeliver(events[1]);
    assert_eq!(committed(&membership), Some(1));
}

#[test]
fn worker_releases_a_partition_whose_revocation_was_cancelled() {
    let membership = membership_as(Role { is_transactional: false, is_worker: true });
    membership.apply_assignment(&[assigned(7, false)]);
    let event = deliver(&membership, 0).unwrap();
    membership.apply_assignment(&[assigned(7, true)]);
    membership.apply_assignment(&[assigned(7, false)]);
    assert!(membership.is_revoked(event));
    membership.dropped(event);
    assert_eq!((committed(&membership), membership.take_released().len()), (Some(0), 1));
}

/// The coordinator would accept the same events a second time, because the epoch is unchanged.
#[test]
fn partition_that_is_regained_around_a_commit_continues_after_that_commit() {
    for is_regained_first in [true, false] {
        let membership = membership_as(Role { is_transactional: true, is_worker: false });
        let assignment =
            [v1::AssignedPartition { committed_offset: Some(4), ..assigned(7, false) }];
        membership.apply_assignment(&assignment);
        let event = deliver(&membership, 4).unwrap();
        let prepared = membership.begin_commit(event, &[4]).unwrap();
        membership.drop_all_partitions();
        if is_regained_first {
            membership.apply_assignment(&assignment);
        }
        membership.end_commit(&prepared, true);
        membership.apply_assignment(&assignment);
        assert_eq!(membership.read_states.lock()[&0].position, Some(5));
        assert_eq!(membership.begin_commit(event, &[4]), Err(OffsetError::Stale));
    }
}
