//! Simulation tests of a partition's Raft group.

use super::plan::{EXPECTED_FOR_PARTITIONS, FaultEvent, InjectedBug};
use super::runs::{Runs, Workload};

const PARTITION: Runs = Runs {
    group: "partition",
    workload: || Workload::Partition,
    expected: EXPECTED_FOR_PARTITIONS,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    PARTITION.check_traces(30);
}

#[test]
fn without_faults_one_leader_acknowledges_everything() {
    let count = PARTITION.run_without_faults(30);
    assert!(count("acknowledged: synced by a majority") > 100);
    assert_eq!(count("leaders elected"), 1);
}

#[test]
fn nothing_acknowledged_is_lost_under_any_fault() {
    PARTITION.check_seeds();
}

fn assert_detected(injected_bug: InjectedBug, seeds: u64) {
    PARTITION.assert_detects_replication_bug(injected_bug, None, seeds);
}

#[test]
fn skipped_sync_is_detected() {
    assert_detected(InjectedBug::SkipSync, 20);
}

#[test]
fn skipped_journal_replay_is_detected() {
    PARTITION.assert_detects_replication_bug(InjectedBug::SkipReplay, Some(FaultEvent::Crash), 20);
}

#[test]
fn acknowledgement_at_append_is_detected() {
    assert_detected(InjectedBug::AckAtAppend, 20);
}

#[test]
fn offset_reuse_after_truncation_is_detected() {
    assert_detected(InjectedBug::ReuseOffset, 40);
}

#[test]
fn group_that_stays_asleep_without_a_leader_is_detected() {
    // Other faults would wake the Raft group.
    PARTITION.assert_detects_replication_bug(InjectedBug::NeverWake, Some(FaultEvent::Idle), 20);
}

#[test]
fn stale_end_offset_from_a_deposed_leader_is_detected() {
    // The paused leader resumes after a new election, and gets a request before it learns that it
    // was deposed.
    PARTITION.assert_detects_replication_bug(
        InjectedBug::UnconfirmedRead,
        Some(FaultEvent::Pause),
        20,
    );
}

#[test]
fn serving_uncommitted_entries_is_detected() {
    assert_detected(InjectedBug::ReadAhead, 20);
}

#[test]
fn replacing_a_needed_replica_is_detected() {
    PARTITION.assert_detects_replication_bug(
        InjectedBug::UncheckedReplacement,
        Some(FaultEvent::Operators),
        20,
    );
}

#[test]
fn move_to_dead_machines_is_detected() {
    PARTITION.assert_detects_replication_bug(
        InjectedBug::MoveToDeadNodes,
        Some(FaultEvent::Operators),
        20,
    );
}

#[test]
fn second_vote_in_a_term_is_detected() {
    assert_detected(InjectedBug::VoteTwice, 40);
}
