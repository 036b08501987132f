//! Partitions in simulation.

use super::World;
use super::plan::{FaultEvent, Faults, InjectedBug, OF_PARTITIONS};
use super::runs::{Runs, run};

const PARTITION: Runs = Runs { group: "partition", subject: || None, expected: OF_PARTITIONS };

#[test]
fn the_same_seed_gives_the_same_trace() {
    PARTITION.check_traces();
}

#[test]
fn without_faults_one_leader_acknowledges_everything() {
    let world = World::new(1, None, |_| Faults::NONE);
    let world = run(world, 30).unwrap_or_else(|why| panic!("{why}"));
    assert!(world.tally.get("acknowledged: synced by a majority") > 100, "{}", world.tally);
    assert_eq!(world.tally.get("leaders elected"), 1, "{}", world.tally);
}

#[test]
fn nothing_acknowledged_is_lost_under_any_fault() {
    PARTITION.check_seeds();
}

fn is_found(plant: InjectedBug, seeds: u64) {
    PARTITION.finds_planted(plant, None, seeds);
}

#[test]
fn a_skipped_sync_is_found() {
    is_found(InjectedBug::SkipSync, 20);
}

#[test]
fn an_acknowledgement_at_append_is_found() {
    is_found(InjectedBug::AckAtAppend, 20);
}

#[test]
fn an_offset_given_out_twice_after_a_truncation_is_found() {
    is_found(InjectedBug::ReuseOffset, 40);
}

#[test]
fn a_group_that_sleeps_on_without_its_leader_is_found() {
    // Other faults would wake the group.
    PARTITION.finds_planted(InjectedBug::SleepOn, Some(FaultEvent::Quiet), 20);
}

#[test]
fn stale_end_offset_from_a_deposed_leader_is_found() {
    // The paused leader resumes after a new election, and gets a request before it learns of that.
    PARTITION.finds_planted(InjectedBug::UnconfirmedRead, Some(FaultEvent::Pause), 20);
}

#[test]
fn a_replica_that_serves_what_is_not_committed_is_found() {
    is_found(InjectedBug::ReadAhead, 20);
}

#[test]
fn a_replica_replaced_though_the_group_needs_it_is_found() {
    PARTITION.finds_planted(InjectedBug::UncheckedReplacement, Some(FaultEvent::Operators), 20);
}

#[test]
fn a_move_to_machines_that_are_dead_is_found() {
    PARTITION.finds_planted(InjectedBug::MoveToTheDead, Some(FaultEvent::Operators), 20);
}

#[test]
fn a_second_vote_in_a_term_is_found() {
    is_found(InjectedBug::VoteTwice, 40);
}
