//! Tests that a mirror and clients never write to the same part of a log.

use highwater_wire::v1::Acks;
use raft::eraftpb::MessageType;

use super::ProposalBody::{self, ClaimFence, MirrorStop, MirrorTrim};
use super::test_group::{Group, batch_proposal};
use super::{Effects, MirrorAppend};
use crate::replica::{MirrorProgress, MirrorStatus, PartitionSettings};

const READ_ONLY: &str = "READ_ONLY_TOPIC";
const INVALID: &str = "INVALID_ARGUMENT";

fn client() -> ProposalBody {
    batch_proposal(Acks::QuorumFsync, 3_000)
}

fn progress(source_epoch: i32) -> MirrorProgress {
    MirrorProgress { source_epoch, skipped_offsets: 2, skipped_to_offset: 3, caught_up_ms: 4 }
}

fn mirrored(leader_epoch: u64, base_offset: u64, source_epoch: i32) -> ProposalBody {
    let ProposalBody::Batch { batch, header, .. } = client() else { unreachable!() };
    let (progress, batch) = (progress(source_epoch), Some((batch, header)));
    ProposalBody::MirrorAppend(Box::new(MirrorAppend {
        leader_epoch,
        base_offset,
        progress,
        batch,
    }))
}

/// Lets replica 1 copy the first `count` records.
fn copy(group: &mut Group, count: u64) {
    let term = group.core(1).view().term;
    group.outcomes(1, (0..count).map(|offset| mirrored(term, offset, 9)).collect());
    assert_eq!(group.core(1).view().high_watermark, count);
}

#[test]
fn stop_separates_the_mirror_from_clients_within_one_call() {
    let mut group = Group::new();
    let term = group.core(1).view().term;
    let (bodies, expected): (Vec<_>, Vec<_>) = [
        (mirrored(term, 0, 9), "at 0"),
        (client(), READ_ONLY),
        (ClaimFence("writer".to_owned()), READ_ONLY),
        (mirrored(term - 1, 1, 9), "NOT_LEADER"),
        (mirrored(term, 0, 9), INVALID),
        (mirrored(term, 2, 9), INVALID),
        (MirrorTrim(5), "LogStart(1)"),
        (MirrorStop, "at 1"),
        (mirrored(term, 1, 9), INVALID),
        (client(), "at 1"),
        (MirrorTrim(2), INVALID),
        (MirrorStop, "at 1"),
    ]
    .into_iter()
    .unzip();
    assert_eq!(group.outcomes(1, bodies), expected);
}

#[test]
fn mirror_cannot_claim_a_log_with_records() {
    let mut group = Group::new();
    let bodies = vec![client(), mirrored(group.core(1).view().term, 1, 9), client()];
    assert_eq!(group.outcomes(1, bodies), ["at 0", INVALID, "at 1"]);
}

#[test]
fn progress_takes_an_entry_only_when_it_changes() {
    let mut group = Group::new();
    let (term, before) = (group.core(1).view().term, group.core(1).committed());
    group.outcomes(1, (0..).zip([3, 3, 3, 4]).map(|(at, it)| mirrored(term, at, it)).collect());
    assert_eq!(group.core(1).committed() - before, 4 + 2);
    assert_eq!(group.core(2).mirror_position().status.unwrap().progress, progress(4));
}

#[test]
fn truncated_stop_leaves_the_partition_read_only() {
    let mut group = Group::new();
    copy(&mut group, 1);
    group.cut.insert(1);
    assert_eq!(group.outcomes(1, vec![MirrorStop, client()]), ["pending", "pending"]);
    group.run(|group| group.leader().is_some());
    group.cut.clear();
    group.run(|group| group.core(1).view().log_end_offset == 1);
    assert!(group.core(1).is_mirroring());
}

#[test]
fn status_outlives_its_entry_in_checkpoints_snapshots_and_recoveries() {
    let mut group = Group::new();
    group.cut.insert(3);
    copy(&mut group, 30);
    assert_eq!(group.outcomes(1, vec![MirrorTrim(30)]), ["LogStart(30)"]);
    group.cut.clear();
    group.run(|group| group.core(3).view().high_watermark == 30);
    assert!(group.sent.contains(&MessageType::MsgSnapshot));
    group.crash(2);
    let expected = MirrorStatus { progress: progress(9), stopped_at: None };
    assert_eq!(group.core(2).mirror_position().status, Some(expected));
    group.recover(3, 9);
    assert_eq!(group.core(9).mirror_position().status, Some(expected));
    let outcomes = group.outcomes(9, vec![client(), MirrorStop, client()]);
    assert_eq!(outcomes, [READ_ONLY, "at 30", "at 30"]);
}

#[test]
fn retention_waits_for_the_stop() {
    let mut group = Group::new();
    copy(&mut group, 5);
    group.core_mut(1).roll(&mut Effects::default()).unwrap();
    let settings = PartitionSettings { retention_ms: Some(0), ..PartitionSettings::default() };
    assert_eq!(group.check_retention(1, &settings, 1_000), None);
    group.outcomes(1, vec![MirrorStop]);
    assert_eq!(group.check_retention(1, &settings, 1_000), Some(5));
}
