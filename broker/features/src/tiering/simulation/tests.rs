//! Simulation tests of tiered storage, and the injected bugs that each invariant must detect.

use super::{Bug, Simulation};
use crate::replica::simulation::{Runs, Workload};

/// The fewest events per simulated hour, several times below the usual rates.
const EXPECTED: &[(&str, u64)] = &[
    ("manifests committed", 200),
    ("local start advances", 100),
    ("failed steps", 200),
    ("faults: after uploading an object", 1),
    ("faults: after writing a manifest", 1),
];

const TIERING: Runs = Runs {
    group: "tiering",
    workload: || Workload::Feature(Box::<Simulation>::default()),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    TIERING.check_traces(5);
}

#[test]
fn tiering_loses_no_record_under_any_fault() {
    TIERING.check_seeds();
}

fn assert_detects(invariant: &str, bug: Bug) {
    let workload =
        || Workload::Feature(Box::new(Simulation { bug: Some(bug), ..Simulation::default() }));
    Runs::assert_fails(&format!("{bug:?}"), &format!("{invariant} is violated"), 20, workload);
}

#[test]
fn ts1_detects_a_failed_upload_that_is_committed() {
    assert_detects("TS1", Bug::FailedUploadCountsAsStored);
}

#[test]
fn ts2_detects_a_sweep_that_ignores_generations() {
    assert_detects("TS2", Bug::SweepIgnoresGenerations);
}

#[test]
fn ts3_detects_an_object_without_its_aborted_transactions() {
    assert_detects("TS3", Bug::AbortedTransactionsNotStored);
}

#[test]
fn ts4_detects_a_store_failure_that_moves_the_log_start() {
    assert_detects("TS4", Bug::OutageMovesLogStart);
}

const COPIES: Runs = Runs {
    group: "copies",
    workload: || Workload::Feature(Box::new(Simulation::with_copies(None))),
    expected: &[
        ("manifests committed", 50),
        ("copies started", 20),
        ("checks that stopped a copy", 20),
    ],
};

#[test]
fn only_the_owner_changes_the_store_under_any_fault() {
    COPIES.check_seeds();
}

fn assert_copies_detect(invariant: &str, bug: Bug) {
    let workload = || Workload::Feature(Box::new(Simulation::with_copies(Some(bug))));
    Runs::assert_fails(&format!("{bug:?}"), &format!("{invariant} is violated"), 20, workload);
}

#[test]
fn ts5_detects_an_uploader_that_does_not_check_the_owner() {
    assert_copies_detect("TS5", Bug::UploaderIgnoresOwner);
}

#[test]
fn ts5_detects_a_process_that_trusts_an_inherited_claim() {
    assert_copies_detect("TS5", Bug::InheritedClaimIsTrusted);
}

#[test]
fn ts6_detects_a_sweep_that_deletes_inherited_garbage_at_once() {
    assert_copies_detect("TS6", Bug::SweepIgnoresGrace);
}
