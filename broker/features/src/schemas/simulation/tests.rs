//! Simulation tests of the registry, and the injected bug that each invariant must detect.

use super::oracle::Invariant;
use super::{Bug, Simulation};
use crate::replica::simulation::{Runs, Workload};

/// The fewest events per simulated hour, several times below the usual rates. An event with a
/// minimum of 1 must occur at all.
const EXPECTED: &[(&str, u64)] = &[
    ("versions registered", 1_000),
    ("versions deleted", 300),
    ("versions removed", 50),
    ("registrations rejected", 200),
    ("registrations checked again", 30),
    ("IDs resolved", 1_000),
    ("coordinators loaded", 100),
    ("faults: while a coordinator stores a change", 1),
    ("faults: after a coordinator stored a change", 1),
];

const SCHEMAS: Runs = Runs {
    group: "schemas",
    workload: || Workload::Feature(Box::<Simulation>::default()),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    SCHEMAS.check_traces(5);
}

#[test]
fn ids_and_compatibility_hold_under_any_fault() {
    SCHEMAS.check_seeds();
}

/// Checks that `invariant` alone detects `bug`.
fn assert_detects(invariant: Invariant, bug: Bug) {
    let workload = || Workload::Feature(Box::new(Simulation::with_bug(bug, invariant)));
    let violation = format!("{invariant:?} is violated");
    Runs::assert_fails(&format!("{bug:?}"), &violation, 20, workload);
}

#[test]
fn r1_detects_a_new_leader_that_forgets_the_highest_id() {
    assert_detects(Invariant::R1, Bug::HighestIdNotRestored);
}

#[test]
fn r2_detects_a_registration_that_was_checked_against_an_older_version() {
    assert_detects(Invariant::R2, Bug::PreconditionIgnored);
}

#[test]
fn r3_detects_a_node_that_does_not_catch_up() {
    assert_detects(Invariant::R3, Bug::NoCatchUp);
}
