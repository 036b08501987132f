//! Tests of filters, and of the counts of offsets that are not messages.

use highwater_filter::DeliveryFilter;
use proptest::prelude::*;

use super::super::survey::LISTED_RANGES_MAX;
use super::*;
use crate::cluster::KeptFilters;

const ORDERS: [QueueOrder; 3] = [QueueOrder::None, QueueOrder::Key, QueueOrder::Partition];

/// Returns a partition whose queue takes the keys that contain `job`.
fn filtered(configure: impl FnOnce(&mut QueueSettings)) -> TestPartition {
    let mut partition = TestPartition::new(configure);
    partition.set_filter("key~job");
    partition
}

impl TestPartition {
    fn set_filter(&mut self, text: &str) {
        self.alter(|settings| settings.filter = DeliveryFilter::parse(text).unwrap());
    }

    /// Changes the filter and keeps the waiting messages, as the service and the metadata do.
    fn set_filter_keeping(&mut self, kept: &mut KeptFilters, text: &str) {
        let waiting = [(0, self.queue().waiting().unwrap().offsets)].into();
        let definition = self.definitions.by_id.get_mut(&QUEUE).unwrap();
        let (old, new) = (&definition.settings.filter, DeliveryFilter::parse(text).unwrap());
        *kept = kept.after_change(old.as_ref(), new.as_ref(), &waiting).unwrap();
        definition.kept = kept.in_partition(0);
        self.set_filter(text);
    }

    /// Publishes `jobs` matching events, each after `others` that do not match.
    fn publish_sparse(&mut self, jobs: usize, others: usize) {
        self.publish([vec!["other"; others], vec!["job"]].concat().repeat(jobs));
    }

    /// Surveys the whole backlog, in small steps.
    fn survey(&mut self) {
        while let Some(request) = self.queue().survey_request() {
            let classify = |offset| match &self.log[usize::try_from(offset).unwrap()] {
                Slot::Gap => Some(Exclusion::Gap),
                Slot::Compacted => Some(Exclusion::Compacted),
                Slot::Lost => Some(Exclusion::Lost),
                Slot::Message { key } => {
                    let matches =
                        |it: &DeliveryFilter| it.matches(key.as_deref(), std::iter::empty());
                    (!request.is_message(offset, matches)).then_some(Exclusion::Filtered)
                }
            };
            survey(self.machine.queue(QUEUE).unwrap(), &request, classify);
        }
    }

    /// Takes messages as a request does, which waits for the survey and for a commit.
    fn receive_matching(&mut self) -> Vec<Delivery> {
        self.survey();
        let mut taken = self.take(1);
        self.commit_all();
        taken.extend(self.take(1));
        taken
    }

    /// Acknowledges every message, and returns their offsets.
    fn drain_all(&mut self) -> Vec<u64> {
        let mut all = Vec::new();
        loop {
            let taken = self.receive_matching();
            if taken.is_empty() {
                return all;
            }
            all.extend(offsets(&taken));
            for delivery in taken {
                self.settle(&worker(1), Action::Acknowledge, delivery.receipt);
            }
            self.commit_all();
        }
    }

    /// Returns the numbers of ready, succeeded, filtered and expired events.
    fn figures(&mut self) -> [u64; 4] {
        self.survey();
        self.commit_all();
        let (counts, outcomes) =
            (self.queue().describe(false).counts.unwrap(), self.queue().outcomes());
        [counts.ready, outcomes.succeeded, outcomes.filtered, counts.expired]
    }
}

#[test]
fn queue_without_workers_passes_over_events_but_admits_no_message() {
    let mut partition = filtered(|_| {});
    partition.publish(["other"; 100]);
    assert_eq!(partition.queue().outcomes().unexamined, 100);
    partition.survey();
    assert_eq!(partition.queue().describe(false).state(), State::CaughtUp);
    partition.publish_sparse(5, 9);
    assert_eq!(partition.figures(), [5, 0, 145, 0]);
    partition.wait(SECOND);
    assert_eq!((partition.state().ack_floor(), partition.queue().unacked()), (109, 0));
    assert_eq!(partition.machine.next_deadline(), None);
}

#[test]
fn backlog_beyond_the_list_is_counted_exactly_in_bounded_memory() {
    let mut partition = filtered(|_| {});
    partition.publish_sparse(12_000, 2);
    assert_eq!(partition.figures(), [12_000, 0, 24_000, 0]);
    assert!(partition.queue().survey.excluded().range_count() < LISTED_RANGES_MAX + 100);
    assert_eq!(partition.queue().plan_purge(u64::MAX).unwrap().count, 12_000);
    let held = partition.receive_matching().len() as u64;
    assert_eq!(partition.figures(), [12_000 - held, 0, 24_000, 0]);
    partition.drain_all();
    assert_eq!(partition.figures(), [0, 12_000 - held, 24_000, 0]);
}

#[test]
fn message_waits_until_a_new_leader_would_accept_its_lock() {
    let mut partition = filtered(|settings| settings.unacked_max = 2);
    partition.publish_sparse(3, 50);
    partition.survey();
    assert_eq!(offsets(&partition.take(1)), NONE);
    assert!(partition.queue().awaits_gaps());
    let held = partition.receive_matching();
    assert_eq!(offsets(&held), [50, 101]);
    partition.fail_over();
    assert_eq!(partition.act(Action::Extend, held[1]), Outcome::Done);
}

#[test]
fn changed_filter_spares_messages_that_were_delivered_or_reopened() {
    let mut partition = filtered(|_| {});
    partition.publish(["other", "job", "job", "job", "job"]);
    let held = partition.receive_matching();
    partition.publish(["job", "other"]);
    partition.set_filter("key=other");
    partition.fail_over();
    partition.survey();
    assert_eq!(partition.act(Action::Acknowledge, held[0]), Outcome::Done);
    assert_eq!(partition.act(retry(), held[1]), Outcome::Done);
    assert_eq!(partition.act(Action::Release { delay: Duration::ZERO }, held[2]), Outcome::Done);
    partition.wait(GRACE_PERIOD + SECOND);
    assert_eq!(partition.drain_all(), [2, 6]);
    assert_eq!(partition.figures(), [0, 3, 4, 0]);
    assert_eq!(partition.queue().reopen(1), Reopening::Open);
    assert_eq!(partition.drain_all(), [1]);
    partition.queue().seek(0).unwrap();
    partition.commit_all();
    assert_eq!(partition.drain_all(), [0, 6]);
    assert_eq!(partition.figures(), [0, 2, 5, 0]);
}

#[test]
fn kept_messages_survive_further_changes_a_failover_and_a_seek() {
    for order in ORDERS {
        let (mut partition, mut kept) =
            (TestPartition::new(|it| it.order = order), KeptFilters::default());
        partition.publish(["other", "job"]);
        partition.set_filter_keeping(&mut kept, "key=job");
        partition.publish(["other", "job"]);
        assert_ne!(offsets(&partition.receive_matching()), NONE);
        partition.set_filter_keeping(&mut kept, "key=typo");
        assert_eq!(partition.figures()[1], 0);
        partition.set_filter_keeping(&mut kept, "key=new");
        partition.publish(["job", "new"]);
        partition.fail_over();
        partition.wait(GRACE_PERIOD + SECOND);
        for _ in ["after the failover", "after the seek"] {
            let mut delivered = partition.drain_all();
            delivered.sort_unstable();
            assert_eq!(delivered, [0, 1, 3, 5], "{order:?}");
            partition.queue().seek(0).unwrap();
            partition.commit_all();
        }
    }
}

#[test]
fn read_under_the_previous_filter_is_discarded() {
    let mut partition = filtered(|_| {});
    partition.publish(["other"]);
    let request = partition.queue().survey_request().unwrap();
    partition.set_filter("key=other");
    survey(partition.queue(), &request, |_| Some(Exclusion::Filtered));
    assert_eq!(partition.drain_all(), [0]);
}

#[test]
fn operator_skips_a_message_beyond_many_filtered_events() {
    let mut partition = filtered(|settings| settings.unacked_max = 2);
    partition.publish_sparse(2, 50);
    partition.survey();
    assert_eq!(partition.queue().skip(&Selection::Offsets(vec![60, 101])).unwrap(), 1);
    assert_eq!(partition.drain_all(), [50]);
}

proptest! {
    #[test]
    fn only_messages_are_counted_expired_purged_and_delivered(
        kinds in prop::collection::vec(prop::sample::select(&["job 1", "job 2", "other", "marker"][..]), 60),
        order in prop::sample::select(&ORDERS[..]),
        has_filter: bool,
        deleted in 0..20_u64,
        purged in 20..40_u64,
    ) {
        let mut partition = filtered(|settings| settings.order = order);
        if !has_filter {
            partition.set_filter("");
        }
        let (mut jobs, mut others) = (Vec::new(), 0);
        for (offset, kind) in (0..).zip(kinds) {
            let slot = Slot::Message { key: Some(kind.into()) };
            partition.log.push(if kind == "marker" { Slot::Gap } else { slot });
            match kind {
                "marker" => partition.markers_end_offset = offset + 1,
                "other" if has_filter => others += 1,
                _ => jobs.push(offset),
            }
        }
        let before = |end| jobs.partition_point(|it| *it < end);
        let [lost, gone, all] = [deleted, purged, 60].map(|end| before(end) as u64);
        prop_assert_eq!(partition.figures(), [all, 0, others, 0]);
        partition.log_start = deleted;
        prop_assert_eq!(partition.figures(), [all - lost, 0, others, lost]);
        prop_assert_eq!(partition.queue().purge(purged).unwrap().count, gone - lost);
        partition.transfer();
        prop_assert_eq!(partition.figures(), [all - gone, 0, others, lost]);
        let mut delivered = partition.drain_all();
        delivered.sort_unstable();
        prop_assert_eq!(&delivered[..], &jobs[before(purged)..]);
        prop_assert_eq!(partition.figures(), [0, all - gone, others, lost]);
    }
}
