//! Simulation tests of queues, and the injected bugs that each invariant must detect.

use super::oracle::Invariant;
use super::{Bug, Simulation};
use crate::replica::simulation::{Runs, Workload};

/// The fewest events per simulated hour, several times below the usual rates. An event with a
/// minimum of 1 must occur at all.
const EXPECTED: &[(&str, u64)] = &[
    ("messages delivered", 5_000),
    ("acknowledgements confirmed", 3_000),
    ("messages expired", 1),
    ("messages retried", 1),
    ("stuck messages skipped", 1),
    ("purges", 1),
    ("events filtered", 1),
    ("filters changed", 1),
    ("filters changed, keeping", 1),
    ("dead letters appended", 200),
    ("dead letters repeated", 1),
    ("dead letters redriven", 1),
    ("locks lost", 1),
    ("locks restored", 100),
    ("streams broken", 100),
    ("workers crashed", 1),
    ("workers stalled", 1),
    ("leaders loaded with a hand-off", 1),
    ("leaders loaded without a hand-off", 100),
    ("faults: while changes are replicated", 1),
    ("faults: before changes are confirmed", 1),
    ("faults: while dead letters are sent", 1),
];

const QUEUES: Runs = Runs {
    group: "queues",
    workload: || Workload::Feature(Box::<Simulation>::default()),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    QUEUES.check_traces(5);
}

#[test]
fn queues_keep_their_invariants_under_any_fault() {
    QUEUES.check_seeds();
}

/// Checks that `invariant` alone detects `bug`.
fn assert_detects(invariant: Invariant, bug: Bug) {
    let workload = || Workload::Feature(Box::new(Simulation::with_bug(bug, invariant)));
    let violation = format!("{invariant:?} is violated");
    Runs::assert_fails(&format!("{bug:?}"), &violation, 20, workload);
}

#[test]
fn q1_detects_a_confirmation_that_precedes_the_commit() {
    assert_detects(Invariant::Q1, Bug::EarlyConfirmation);
}

#[test]
fn q2_detects_locks_that_never_expire() {
    assert_detects(Invariant::Q2, Bug::NoTimers);
}

#[test]
fn q3_detects_a_missing_grace_period() {
    assert_detects(Invariant::Q3, Bug::NoGracePeriod);
}

#[test]
fn q3_detects_stored_locks_that_a_new_leader_ignores() {
    assert_detects(Invariant::Q3, Bug::LocksNotRestored);
}

#[test]
fn q3_detects_a_reservation_that_is_not_stored() {
    assert_detects(Invariant::Q3, Bug::ReservationNotStored);
}

#[test]
fn q4_detects_keys_that_a_new_leader_forgets() {
    assert_detects(Invariant::Q4, Bug::KeysNotRestored);
}

#[test]
fn q5_detects_a_count_that_a_new_leader_forgets() {
    assert_detects(Invariant::Q5, Bug::ExpiredNotRestored);
}

#[test]
fn q6_detects_an_intent_that_is_repeated_with_a_new_producer() {
    assert_detects(Invariant::Q6, Bug::NewRelayProducer);
}

#[test]
fn q7_detects_a_queue_that_starts_again() {
    assert_detects(Invariant::Q7, Bug::QueuesNotRestored);
}

#[test]
fn q8_detects_compacted_messages_that_count_as_acknowledged() {
    assert_detects(Invariant::Q8, Bug::CompactedAsMarker);
}

#[test]
fn q9_detects_closed_letters_that_a_new_leader_forgets() {
    assert_detects(Invariant::Q9, Bug::ClosedLettersNotRestored);
}

#[test]
fn q9_detects_a_retry_that_leaves_its_letter_waiting() {
    assert_detects(Invariant::Q9, Bug::RetryLeavesLetter);
}

#[test]
fn q10_detects_a_backlog_that_a_new_leader_does_not_filter() {
    assert_detects(Invariant::Q10, Bug::BacklogNotFiltered);
}

#[test]
fn q10_detects_a_backlog_that_a_new_leader_passes_over() {
    assert_detects(Invariant::Q10, Bug::BacklogPassedOver);
}

#[test]
fn q10_detects_a_kept_message_that_is_passed_over() {
    assert_detects(Invariant::Q10, Bug::KeptFiltersIgnored);
}
