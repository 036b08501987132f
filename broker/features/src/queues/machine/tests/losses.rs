//! Reports of lost messages.

use highwater_wire::feature_level;

use super::*;
use crate::queues::Loss;

fn partition(count: usize, configure: impl FnOnce(&mut QueueSettings)) -> TestPartition {
    let mut partition = with_messages(count, configure);
    partition.definitions.feature_level = feature_level::SAFE_QUEUES;
    partition.alter(|_| {});
    partition
}

impl TestPartition {
    fn report(&mut self, worker: &Worker) -> Option<Loss> {
        self.commit_all();
        self.queue().report_loss(worker)
    }
}

#[test]
fn report_is_repeated_until_a_worker_acknowledges_it() {
    let mut partition = partition(5, |settings| settings.lock = 10 * SECOND);
    let request = Worker::request("http");
    partition.log_start = 2;
    let loss = partition.report(&request).unwrap();
    assert_eq!((loss.count, loss.next_offset), (2, 2));

    // Settling the messages after the gap says nothing about the report.
    let delivery = partition.take(1)[0];
    partition.act(Action::Acknowledge, delivery);
    partition.wait(10 * SECOND - MOMENT);
    assert_eq!(partition.report(&request), None);
    partition.wait(2 * MOMENT);
    assert_eq!(partition.report(&worker(1)).unwrap().receipt, loss.receipt);
    partition.queue().disconnect(&worker(1), Disconnect::Clean);
    assert!(partition.report(&worker(2)).is_some());
    partition.settle(&worker(2), Action::Release { delay: Duration::ZERO }, loss.receipt);
    assert!(partition.report(&worker(2)).is_some());
    partition.fail_over();
    assert!(partition.report(&worker(2)).is_some());

    partition.fail_over();
    assert_eq!(partition.settle(&request, Action::Acknowledge, loss.receipt), Outcome::Done);
    partition.commit_all();
    partition.fail_over();
    assert_eq!((partition.report(&request), partition.counts().acknowledged), (None, 1));
}

#[test]
fn acknowledgement_covers_only_the_losses_of_its_report() {
    let mut partition = partition(5, |_| {});
    partition.log_start = 1;
    let first = partition.report(&worker(1)).unwrap();
    partition.log_start = 4;
    assert_eq!(partition.report(&worker(2)), None);
    for _ in 0..2 {
        partition.settle(&worker(1), Action::Acknowledge, first.receipt);
    }
    let second = partition.report(&worker(2)).unwrap();
    assert_eq!((first.count, second.count, second.next_offset), (1, 3, 4));
}

#[test]
fn salvaged_gap_is_reported_and_compaction_is_not() {
    for order in [QueueOrder::None, QueueOrder::Key] {
        for is_surveyed in [false, true] {
            let mut partition =
                partition(4, |it| (it.order, it.retention) = (order, QueueRetention::Topic));
            (partition.log[0], partition.log[1]) = (Slot::Compacted, Slot::Lost);
            if is_surveyed {
                partition.markers_end_offset = 4;
                let request = partition.queue().survey_request().unwrap();
                let causes = [Some(Exclusion::Compacted), Some(Exclusion::Lost), None, None];
                survey(partition.queue(), &request, |it| causes[usize::try_from(it).unwrap()]);
            }
            assert_eq!(offsets(&partition.take(1)), [2, 3]);
            assert_eq!(partition.report(&worker(1)).unwrap().count, 1);
            assert_eq!(partition.counts().expired, 2);
        }
    }
}

#[test]
fn copy_follows_the_unreported_losses_of_its_original() {
    let mut partition = partition(0, |_| {});
    for count in [3, 5, 0, 2] {
        partition.queue().set_unreported(count);
        partition.commit_all();
        partition.fail_over();
        assert_eq!(partition.report(&worker(1)).map_or(0, |loss| loss.count), count);
    }
}

#[test]
fn deleted_message_is_lost_to_a_copy_while_it_is_in_flight() {
    let mut partition = partition(5, |_| {});
    let delivery = partition.take(1)[0];
    let in_flight = partition.counts().in_flight;
    partition.log_start = 5;
    assert_eq!(partition.queue().progress().unreported, 5);
    assert_eq!(partition.report(&worker(2)).map_or(0, |loss| loss.count), 5 - in_flight);
    partition.act(Action::Acknowledge, delivery);
    partition.commit_all();
    let losses = partition.queue().losses_of_copy();
    assert_eq!((losses.expired, losses.unreported), (4, 4));
}
