//! Tests that replicas drop only the records that a committed pointer covers, and that the log
//! start stays apart from the local start.

use std::ops::Range;

use highwater_wire::v1::Acks;
use raft::eraftpb::MessageType;

use super::test_group::Group;
use super::{ProposalBody, RemoteChange};
use crate::replica::{PartitionSettings, RemotePointer};

const APPLIED: &str = "RemoteChanged(true)";
const IGNORED: &str = "RemoteChanged(false)";
const INVALID: &str = "INVALID_ARGUMENT";

/// Returns a group with 30 records of 3,000 bytes, which the replicas in `cut` lack.
fn group_with_records(cut: &[u64]) -> Group {
    let mut group = Group::new();
    group.cut.extend(cut);
    (0..30).for_each(|_| _ = group.publish(1, Acks::QuorumFsync));
    group
}

fn pointer(offsets: Range<u64>, local_start_offset: u64) -> Option<RemotePointer> {
    Some(RemotePointer {
        start_offset: offsets.start,
        end_offset: offsets.end,
        bytes: 3_000 * (offsets.end - offsets.start),
        newest_time_ms: 1,
        local_start_offset,
        ..RemotePointer::default()
    })
}

/// Returns a proposal that replaces the current pointer of replica 1.
fn change(group: &Group, pointer: Option<RemotePointer>) -> ProposalBody {
    let (leader_epoch, predecessor) = (group.core(1).view().term, group.core(1).remote_pointer());
    ProposalBody::Remote(Box::new(RemoteChange { leader_epoch, predecessor, pointer }))
}

fn commit(group: &mut Group, pointer: Option<RemotePointer>) -> String {
    let body = change(group, pointer);
    group.outcomes(1, vec![body]).remove(0)
}

/// Returns a replica's log start and local start.
fn starts(group: &Group, replica: u64) -> (u64, u64) {
    let view = group.core(replica).view();
    (view.log_start_offset, view.local_start_offset)
}

fn stored_from(group: &Group, replica: u64) -> u64 {
    group.core(replica).log.start().next_offset
}

#[test]
fn only_one_change_replaces_a_pointer() {
    let mut group = group_with_records(&[]);
    let [first, second, late] = [10, 20, 30].map(|end| change(&group, pointer(0..end, end)));
    assert_eq!(group.outcomes(1, vec![first, second]), [APPLIED, IGNORED]);
    assert_eq!(group.outcomes(1, vec![late]), [IGNORED]);
    group.ticks(5);
    (1..=3).for_each(|it| assert_eq!(*group.core(it).shared_pointer.lock(), pointer(0..10, 10)));
}

#[test]
fn pointer_that_leaves_records_in_neither_tier_is_rejected() {
    let mut group = group_with_records(&[]);
    assert_eq!(commit(&mut group, pointer(0..20, 10)), APPLIED);
    for bad in [pointer(0..31, 10), pointer(0..20, 21), pointer(1..20, 10), pointer(0..20, 9), None]
    {
        assert_eq!(commit(&mut group, bad), INVALID, "{bad:?}");
    }
    group.propose(1, ProposalBody::AdvanceLogStart(10));
    assert_eq!(commit(&mut group, None), APPLIED);
    assert_eq!(starts(&group, 1), (10, 10));
}

#[test]
fn uncommitted_pointer_drops_nothing() {
    let mut group = group_with_records(&[]);
    group.cut.insert(1);
    assert_eq!(commit(&mut group, pointer(0..30, 30)), "pending");
    group.crash(1);
    group.core_mut(1).drop_prefix();
    assert_eq!((group.core(1).remote_pointer(), stored_from(&group, 1)), (None, 0));
}

/// KAFKA-15351: a restart moved the log start to the local start.
#[test]
fn restarts_and_snapshots_keep_the_log_start_below_the_local_start() {
    let mut group = group_with_records(&[3]);
    group.propose(1, ProposalBody::AdvanceLogStart(2));
    for next in [pointer(0..10, 10), pointer(0..25, 20), pointer(0..30, 20)] {
        assert_eq!(commit(&mut group, next), APPLIED);
    }
    group.cut.clear();
    group.run(|group| (2..=3).all(|it| group.core(it).applied() == group.core(1).applied()));
    for replica in 1..=3 {
        group.crash(replica);
        assert_eq!(group.core(replica).remote_pointer(), pointer(0..30, 20));
        assert_eq!(starts(&group, replica), (2, 20));
        assert!((15..=20).contains(&stored_from(&group, replica)), "replica {replica}");
    }
}

#[test]
fn recovery_limits_the_pointer_of_a_snapshot_to_the_log() {
    let mut group = group_with_records(&[3]);
    assert_eq!(commit(&mut group, pointer(0..30, 20)), APPLIED);
    group.cut.clear();
    group.lose = Some(MessageType::MsgAppend);
    group.core_mut(1).peer_unreachable(3);
    group.run(|group| group.core(3).remote_pointer().is_some());
    group.recover(3, 9);
    let (end, limited) = (stored_from(&group, 9), group.core(9).remote_pointer().unwrap());
    assert_eq!(group.core(9).view().log_end_offset, end);
    (0..20).for_each(|_| _ = group.publish(9, Acks::QuorumFsync));
    assert_eq!((limited.end_offset, starts(&group, 9)), (end, (0, end)));
}

#[test]
fn active_segment_is_dropped_once_its_records_need_not_be_local() {
    let mut group = group_with_records(&[]);
    assert_eq!(commit(&mut group, pointer(0..30, 30)), APPLIED);
    assert_eq!(group.check_retention(1, &PartitionSettings::default(), 1), None);
    assert_eq!((starts(&group, 1), stored_from(&group, 1)), ((0, 30), 30));
}

/// amazon-mq/rabbitmq-stream-s3#225: retention overtook uploads, which then stalled.
#[test]
fn retention_counts_each_byte_once_and_may_overtake_uploads() {
    let mut group = group_with_records(&[]);
    assert_eq!(commit(&mut group, pointer(0..20, 5)), APPLIED);
    let limit =
        |it| PartitionSettings { retention_bytes: Some(it), ..PartitionSettings::default() };
    // 25 records are local, but only 10 follow the remote ones.
    assert_eq!(group.check_retention(1, &limit(40_000), 1), None);
    let start = group.check_retention(1, &limit(10_000), 1).unwrap();
    assert!((21..28).contains(&start), "{start}");
    group.propose(1, ProposalBody::AdvanceLogStart(start));
    assert_eq!(starts(&group, 1), (start, start));
    assert_eq!(commit(&mut group, pointer(start..30, 30)), APPLIED);
}
