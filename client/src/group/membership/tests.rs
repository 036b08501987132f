//! Tests of a member's state, without a coordinator.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

fn membership() -> Membership {
    let (orders, _) = mpsc::unbounded_channel();
    let account = Arc::new(Account::new());
    Membership::new("orders".into(), Start::Earliest, 3, orders, Places::default(), account)
}

fn assigned(epoch: u64, is_wanted_back: bool) -> v1::AssignedPartition {
    let (topic, committed_offset) = ("orders".to_owned(), None);
    let topic_id = "1".to_owned();
    v1::AssignedPartition { topic, topic_id, partition: 0, epoch, committed_offset, is_wanted_back }
}

#[test]
fn a_release_that_the_coordinator_did_not_hear_is_said_again() {
    let membership = membership();
    let released = [membership.owned(0, 7)];
    membership.assigned(&[assigned(7, false)]);
    membership.assigned(&[assigned(7, true)]);
    assert_eq!(membership.take_released(), released);
    // The coordinator died before storing the release, so its successor assigns the partition
    // again.
    membership.assigned(&[assigned(7, false)]);
    assert_eq!(membership.partitions(), [0; 0], "it was released at this epoch");
    assert!(membership.can_release());
    assert_eq!(membership.take_released(), released);
    assert!(!membership.can_release());
    membership.assigned(&[assigned(8, false)]);
    assert!(!membership.can_release());
    assert_eq!(membership.partitions(), [0], "assigned again");
}

fn hand_out(membership: &Membership, offset: i64) -> Option<HandedOut> {
    let (partition, generation, first, last) = (0, 1, offset, offset);
    membership.hand_out(Arrived { partition, generation, first, last, events: 1 }, false)
}

fn has_room(membership: &Membership, waker: &Waker) -> bool {
    match membership.next(None, waker) {
        Next::Event => true,
        Next::Later => false,
        other => panic!("{other:?}"),
    }
}

#[test]
fn no_more_is_handed_out_than_may_be_undone() {
    let membership = membership();
    let (waker, woken) = counting_waker();
    let of = |first| HandedOut { partition: 0, held: 1, first };
    membership.assigned(&[assigned(1, false)]);
    for offset in 0..3 {
        assert!(has_room(&membership, &waker));
        assert!(hand_out(&membership, offset).is_some());
    }
    assert!(!has_room(&membership, &waker));
    membership.done(of(1));
    assert!(!has_room(&membership, &waker), "it waits for the one before");
    assert_eq!(woken.0.load(Ordering::Relaxed), 0);
    membership.done(of(0));
    assert_eq!(woken.0.load(Ordering::Relaxed), 1);
    assert!(has_room(&membership, &waker));
    for offset in 3..5 {
        assert!(hand_out(&membership, offset).is_some());
    }
    assert!(!has_room(&membership, &waker));
    membership.lost();
    assert_eq!(woken.0.load(Ordering::Relaxed), 2, "lost partitions free their room");
    assert!(has_room(&membership, &waker));
}

/// Returns whether the session was notified since the last call.
fn is_told(membership: &Membership) -> bool {
    use futures::FutureExt;
    membership.changed.notified().now_or_never().is_some()
}

#[test]
fn the_session_is_told_of_the_first_news_and_of_what_is_free() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.assigned(&[assigned(1, false)]);
    assert!(is_told(&membership), "what it owns changed");
    let first = hand_out(&membership, 0);
    let next = |done| _ = membership.next(done, &waker);
    next(first);
    assert!(is_told(&membership), "there is something to commit");
    let second = hand_out(&membership, 1);
    next(second);
    assert!(!is_told(&membership), "a commit is already scheduled");
    assert_eq!(membership.take_commit().first().map(|it| it.offset), Some(2));
    let third = hand_out(&membership, 2);
    next(third);
    assert!(is_told(&membership), "the session has committed since");
    let last = hand_out(&membership, 3);
    membership.assigned(&[assigned(1, true)]);
    assert!(is_told(&membership));
    membership.done(last.unwrap());
    assert!(is_told(&membership), "the partition is free to release");
    membership.forget_sent();
    assert!(is_told(&membership), "what was sent has to be sent again");
}

#[test]
fn partitions_are_reported_as_paused_while_the_breaker_is_open() {
    let membership = membership();
    membership.assigned(&[assigned(1, false)]);
    let said = || membership.reports().first().map(v1::PartitionReport::activity);
    assert_eq!(said(), Some(v1::MemberActivity::NoLeader));
    let (state, watched) = watch::channel(BreakerState::Closed);
    membership.pauses_with(watched);
    assert_eq!(said(), Some(v1::MemberActivity::NoLeader));
    state.send_replace(BreakerState::Open);
    assert_eq!(said(), Some(v1::MemberActivity::Paused));
    state.send_replace(BreakerState::Closed);
    assert_eq!(said(), Some(v1::MemberActivity::NoLeader));
}

fn begin_run(membership: &Membership, offset: i64) -> Option<HandedOut> {
    let (partition, generation, first, last) = (0, 1, offset, offset);
    membership.hand_out(Arrived { partition, generation, first, last, events: 1 }, true)
}

/// Returns the offset that would now be committed for the only partition.
fn committed(membership: &Membership) -> Option<i64> {
    membership.take_commit().first().map(|it| it.offset)
}

#[test]
fn of_a_run_all_but_the_last_given_is_done() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.assigned(&[assigned(1, false)]);
    assert!(!membership.goes_on(), "nothing was delivered yet");
    let run = begin_run(&membership, 10);
    assert!(membership.goes_on());
    assert_eq!(committed(&membership), Some(10));
    membership.gave(11);
    membership.gave(15);
    let (progress, _) = membership.progress();
    assert_eq!(committed(&membership), Some(15), "it is still being handled");
    assert!(is_told(&membership));
    membership.gave(16);
    assert!(is_told(&membership), "the session has committed since");
    membership.next(run, &waker);
    assert!(!membership.goes_on());
    assert!(membership.progress().0 > progress);
    assert_eq!(committed(&membership), Some(17));
}

#[test]
fn what_the_service_says_is_done_is_committed_before_it_asks_for_more() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.assigned(&[assigned(1, false)]);
    let run = begin_run(&membership, 10).unwrap();
    membership.settle(run);
    assert_eq!(committed(&membership), Some(11));
    membership.gave(11);
    assert_eq!(committed(&membership), None, "the next one is being handled");
    membership.settle(run);
    assert_eq!(committed(&membership), Some(12));
    membership.next(Some(run), &waker);
    let single = hand_out(&membership, 12).unwrap();
    membership.settle(single);
    assert_eq!(committed(&membership), Some(13));
    membership.next(Some(single), &waker);
    assert_eq!(committed(&membership), None);
}

#[test]
fn a_partition_of_another_topic_is_another_one_even_at_the_same_epoch() {
    let membership = membership();
    let (waker, _) = counting_waker();
    membership.assigned(&[assigned(1, false)]);
    let of_old = hand_out(&membership, 0);
    let mut new = assigned(1, false);
    new.topic_id = "2".into();
    membership.assigned(&[new.clone()]);
    assert_eq!(committed(&membership), None, "progress of the old one does not count");
    let arrived = Arrived { partition: 0, generation: 2, first: 0, last: 0, events: 1 };
    assert!(membership.hand_out(arrived, false).is_some());
    membership.next(of_old, &waker);
    assert_eq!(
        committed(&membership),
        Some(0),
        "finishing the old event does not finish the new one"
    );
    // The same topic and epoch in another cluster.
    membership.assigned(&[v1::AssignedPartition { is_wanted_back: true, ..new.clone() }]);
    membership.dropped(HandedOut { partition: 0, held: 2, first: 0 });
    assert_eq!(membership.take_released().len(), 1);
    membership.begin_elsewhere();
    membership.assigned(&[new]);
    assert_eq!(membership.partitions(), [0], "it was not released there");
}

#[test]
fn a_run_ends_when_its_partition_is_asked_back_and_goes_on_behind_it() {
    let (orders, mut ordered) = mpsc::unbounded_channel();
    let (places, account) = (Places::default(), Arc::new(Account::new()));
    let membership = Membership::new("orders".into(), Start::Earliest, 3, orders, places, account);
    let (waker, _) = counting_waker();
    membership.assigned(&[assigned(1, false)]);
    let run = begin_run(&membership, 0);
    membership.gave(1);
    membership.assigned(&[assigned(1, true)]);
    assert!(!membership.goes_on());
    assert!(!membership.can_release(), "an event is being handled");
    membership.assigned(&[assigned(1, false)]);
    let mut begun = None;
    while let Ok(order) = ordered.try_recv() {
        if let Order::Seek(seek) = order {
            begun = Some(seek.to);
        }
    }
    assert_eq!(begun, Some(Start::Offset(2)), "delivered events are not repeated");
    membership.next(run, &waker);
    assert_eq!(committed(&membership), Some(2));
    membership.assigned(&[assigned(1, true)]);
    assert!(membership.can_release());
    let run = begin_run(&membership, 2);
    assert!(run.is_none() && !membership.goes_on(), "it is being revoked");
}

#[test]
fn whatever_a_service_has_to_be_told_ends_a_run() {
    type Happens = fn(&Membership);
    let cases: [Happens; 3] = [Membership::end, Membership::shut, Membership::lost];
    for happens in cases {
        let membership = membership();
        membership.assigned(&[assigned(1, false)]);
        assert!(begin_run(&membership, 0).is_some());
        happens(&membership);
        assert!(!membership.goes_on());
    }
}

struct Woken(AtomicUsize);

impl std::task::Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.fetch_add(1, Ordering::Relaxed);
    }
}

fn counting_waker() -> (Waker, Arc<Woken>) {
    let woken = Arc::new(Woken(AtomicUsize::new(0)));
    (Waker::from(Arc::clone(&woken)), woken)
}
