//! Simulation tests of conditional publishing, with an injected bug for each invariant.

use super::oracle::Invariant;
use super::{Bug, Simulation};
use crate::replica::simulation::{Runs, Workload};

/// The fewest events per simulated hour, several times below the usual rates. An event with a
/// minimum of 1 must occur at all.
const EXPECTED: &[(&str, u64)] = &[
    ("batches at their expected offset", 500),
    ("fences claimed", 300),
    ("duplicates: by key", 100),
    ("duplicates: by sequence", 1),
    ("WRONG_OFFSET", 1_000),
    ("WRITER_FENCED", 300),
    ("ID_REUSED", 100),
    ("faults: while a conditional request waits", 1),
    ("faults: before a conditional response", 1),
];

const CONDITIONS: Runs = Runs {
    group: "conditions",
    workload: || Workload::Feature(Box::<Simulation>::default()),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    CONDITIONS.check_traces(5);
}

#[test]
fn conditions_hold_under_any_fault() {
    CONDITIONS.check_seeds();
}

/// Checks that `invariant` alone detects `bug`.
fn assert_detects(invariant: Invariant, bug: Bug) {
    let workload = || Workload::Feature(Box::new(Simulation::with_bug(bug, invariant)));
    let violation = format!("{invariant:?} is violated");
    Runs::assert_fails(&format!("{bug:?}"), &violation, 20, workload);
}

#[test]
fn c1_detects_an_offset_that_is_checked_on_arrival() {
    assert_detects(Invariant::C1, Bug::OffsetCheckedOnArrival);
}

#[test]
fn c2_detects_a_cached_claim() {
    assert_detects(Invariant::C2, Bug::ClaimCached);
}

#[test]
fn c3_detects_an_error_from_the_uncommitted_log() {
    assert_detects(Invariant::C3, Bug::ErrorNotDeferred);
}

#[test]
fn c4_detects_a_split_batch() {
    assert_detects(Invariant::C4, Bug::BatchSplit);
}
