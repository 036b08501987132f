//! Simulation tests of mirrors, and the injected bug that each invariant must detect.

use std::sync::Arc;
use std::time::Duration;

use super::oracle::Invariant;
use super::source::INPUT;
use super::{Bug, Handle, Simulation};
use crate::env::Clock;
use crate::mirrors::{Controller, Promotion, Verdict};
use crate::replica::simulation::{Runs, Workload, poll_now};

/// The fewest events per simulated hour, several times below the usual rates. An event with a
/// minimum of 1 must occur at all.
const EXPECTED: &[(&str, u64)] = &[
    ("batches copied", 1_000),
    ("epochs checked", 100),
    ("fetches on a stale route", 100),
    ("fetches out of range", 1),
    ("source logs rolled back", 1),
    ("reports checked", 100),
    ("offsets stored", 30),
    ("offsets delayed", 1),
    ("controllers started", 50),
    ("faults: after a controller's change", 1),
];

const MIRRORS: Runs = Runs {
    group: "mirrors",
    workload: || Workload::Feature(Box::new(Simulation::new(None))),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    MIRRORS.check_traces(5);
}

#[test]
fn mirrors_keep_their_invariants_under_any_fault() {
    MIRRORS.check_seeds();
}

/// Runs a controller without faults or partition leaders, from its first round on.
fn run_controller(scenario: impl AsyncFnOnce(&Handle, &mut Controller)) {
    let world = Arc::new(Simulation::new(None).world);
    world.lock().is_faulty = false;
    world.lock().target.unused_raft_groups = vec![1, 2];
    world.lock().source.commits.insert(0, 0);
    let mut controller =
        Controller::new(world.clone(), world.clone(), world.clone(), Duration::MAX);
    let mut running = std::pin::pin!(async {
        controller.synchronize().await;
        scenario(&world, &mut controller).await;
    });
    while poll_now(&mut running).is_none() {
        world.advance_to(world.wall_ms() + 1);
    }
}

#[test]
fn promotion_is_refused_once_the_source_receives_a_record() {
    run_controller(async |world, controller| {
        let mut promotion = Promotion::new(None, Duration::ZERO);
        assert!(matches!(promotion.step(controller).await, Verdict::Continue(_)));
        world.lock().source.publish(INPUT, 0, false, 0);
        let verdict = promotion.step(controller).await;
        assert!(
            matches!(&verdict, Verdict::Refuse(why) if why.contains("still receives")),
            "{verdict:?}"
        );
    });
}

#[test]
fn unlisted_groups_are_read_until_they_have_no_offsets() {
    run_controller(async |world, controller| {
        world.lock().source.omits_groups = true;
        for expected in [3, 0] {
            controller.round = None;
            controller.synchronize().await;
            assert_eq!(controller.round.as_ref().unwrap().groups.len(), expected);
            world.lock().source.commits.clear();
        }
    });
}

/// Checks that `invariant` alone detects `bug`.
fn assert_detects(invariant: Invariant, bug: Bug) {
    let workload = || Workload::Feature(Box::new(Simulation::new(Some((bug, invariant)))));
    let violation = format!("{invariant:?} is violated");
    Runs::assert_fails(&format!("{bug:?}"), &violation, 20, workload);
}

#[test]
fn m1_detects_a_copied_aborted_transaction() {
    assert_detects(Invariant::M1, Bug::AbortedCopied);
}

#[test]
fn m1_detects_a_copy_that_continues_after_a_rollback() {
    assert_detects(Invariant::M1, Bug::RollbackUnchecked);
}

#[test]
fn unknown_lag_that_is_reported_as_zero_is_detected() {
    assert_detects(Invariant::Lag, Bug::UnknownLagIsZero);
}

#[test]
fn route_that_outlives_its_metadata_is_detected() {
    assert_detects(Invariant::Routes, Bug::OldRouteKept);
}

#[test]
fn failover_that_hides_a_failed_topic_is_detected() {
    assert_detects(Invariant::Report, Bug::FailedTopicUnreported);
}

#[test]
fn m2_detects_a_log_that_only_the_metadata_protects() {
    assert_detects(Invariant::M2, Bug::UnfencedAppends);
}

#[test]
fn m3_detects_offsets_that_are_applied_before_their_records() {
    assert_detects(Invariant::M3, Bug::FetchedCountsAsDurable);
}

#[test]
fn m4_detects_a_promotion_that_leaves_records_behind_an_open_transaction() {
    assert_detects(Invariant::M4, Bug::StableOffsetAsWatermark);
}

#[test]
fn m5_detects_an_overwritten_local_commit() {
    assert_detects(Invariant::M5, Bug::LocalCommitUnmarked);
}
