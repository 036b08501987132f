//! Simulation tests of transactions, and the injected bugs that each invariant must detect.

use super::oracle::Invariant;
use super::{Bug, Simulation};
use crate::replica::simulation::{Runs, Workload};

/// The fewest events per simulated hour, several times below the usual rates. An event with a
/// minimum of 1 must occur at all.
const EXPECTED: &[(&str, u64)] = &[
    ("transactions committed: TV1", 200),
    ("transactions committed: TV2", 200),
    ("transactions committed: native", 200),
    ("transactions aborted by their producer", 400),
    ("transactions timed out", 60),
    ("transactions resumed after loading", 200),
    ("producers fenced", 150),
    ("producers crashed", 1),
    ("producers stalled", 1),
    ("late requests to end a transaction", 50),
    ("batches rejected by the coordinator", 400),
    ("batches rejected: old epoch", 1),
    ("batches rejected: transaction ended", 1),
    ("duplicate markers", 200),
    ("markers without a batch", 300),
    ("offset fetches rejected: pending", 200),
    ("offsets rejected: not the owner", 100),
    ("coordinators loaded", 150),
    ("group coordinators loaded", 100),
    ("reads from leaders", 10_000),
    ("reads from followers", 10_000),
    ("aborted transactions listed by reads", 3_000),
    ("index files saved", 1_000),
    ("log start offset advances", 500),
    ("power losses", 100),
    ("power losses of all machines", 1),
    ("faults: while a coordinator stores a change", 1),
    ("faults: while a coordinator stores an outcome", 1),
    ("faults: after a coordinator stored a change", 1),
    ("faults: after a coordinator stored an outcome", 1),
    ("faults: between two markers", 1),
    ("faults: after the last marker", 1),
    ("faults: after a verification", 1),
    ("faults: while a batch is replicated", 1),
    ("faults: before a batch is acknowledged", 1),
    ("faults: while a marker is replicated", 1),
    ("faults: before a marker is acknowledged", 1),
    ("faults: while a group coordinator writes", 1),
    ("faults: after a group coordinator wrote", 1),
];

const TRANSACTIONS: Runs = Runs {
    group: "transactions",
    workload: || Workload::Feature(Box::<Simulation>::default()),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    TRANSACTIONS.check_traces(5);
}

#[test]
fn without_faults_no_request_fails() {
    let count = TRANSACTIONS.run_without_faults(5);
    for protocol in ["TV1", "TV2", "native"] {
        assert!(count(&format!("transactions committed: {protocol}")) > 3, "{protocol}");
    }
    assert_eq!(count("requests of producers failed"), 0);
    assert_eq!(count("transactions timed out"), 0);
}

#[test]
fn transactions_are_atomic_under_any_fault() {
    TRANSACTIONS.check_seeds();
}

/// Checks that `invariant` alone detects `bug`.
fn assert_detects(invariant: Invariant, bug: Bug) {
    let workload = || Workload::Feature(Box::new(Simulation::with_bug(bug, invariant)));
    let violation = format!("{invariant:?} is violated");
    Runs::assert_fails(&format!("{bug:?}"), &violation, 20, workload);
}

#[test]
fn t1_detects_aborted_reads_after_a_restart() {
    assert_detects(Invariant::T1, Bug::AbortedRangesNotRestored);
}

#[test]
fn t1_detects_the_late_end_txn_of_tv1() {
    assert_detects(Invariant::T1, Bug::LateTv1End);
}

#[test]
fn t2_detects_a_wrong_stable_offset_after_a_restart() {
    assert_detects(Invariant::T2, Bug::OpenTransactionsNotRestored);
}

#[test]
fn t2_detects_a_timeout_that_restarts_at_a_failover() {
    assert_detects(Invariant::T2, Bug::TimeoutRestarts);
}

#[test]
fn t2_detects_markers_that_are_never_sent() {
    assert_detects(Invariant::T2, Bug::MarkersNotResent);
}

#[test]
fn t3_detects_an_outcome_that_a_new_coordinator_forgets() {
    assert_detects(Invariant::T3, Bug::DecisionNotRestored);
}

#[test]
fn t3_detects_markers_that_precede_the_stored_outcome() {
    assert_detects(Invariant::T3, Bug::MarkersBeforeDecision);
}

#[test]
fn t4_detects_a_fetch_that_ignores_pending_offsets() {
    assert_detects(Invariant::T4, Bug::UnstableOffsetFetch);
}

#[test]
fn t5_detects_a_batch_after_the_marker_of_its_epoch() {
    assert_detects(Invariant::T5, Bug::MarkersForgotten);
}

#[test]
fn t5_detects_a_batch_with_a_stale_verification() {
    assert_detects(Invariant::T5, Bug::StaleVerification);
}
