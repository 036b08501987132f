//! Tests of error decoding and classification.

use super::*;
use tonic_types::ErrorDetails;

#[test]
fn reason_and_leader_hint_are_decoded_from_error_info() {
    let metadata = [("leader_node_id", "3"), ("leader_address", "h3:7420")];
    let metadata = metadata.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let mut details = ErrorDetails::new();
    details.set_error_info("NOT_LEADER", "highwater", std::collections::HashMap::from(metadata));
    let status = tonic::Status::with_error_details(Code::Unavailable, "not here", details);
    let refusal = Refusal::from_status(&status);
    assert_eq!(refusal.reason(), reason::NOT_LEADER);
    assert!(refusal.is_retriable() && !refusal.may_have_been_written());
    let hint = LeaderHint { node_id: 3, address: "h3:7420".to_owned() };
    assert_eq!(refusal.leader_hint(), Some(hint));
}

#[test]
fn every_status_code_without_a_reason_is_classified() {
    // Code, retriable, may have been written, reason.
    let table = [
        (Code::Cancelled, true, true, "CONNECTION"),
        (Code::Unknown, true, true, "CONNECTION"),
        (Code::Unavailable, true, true, "CONNECTION"),
        (Code::DeadlineExceeded, true, true, "DEADLINE_EXCEEDED"),
        (Code::ResourceExhausted, true, true, "RESOURCE_EXHAUSTED"),
        (Code::Aborted, true, true, "ABORTED"),
        (Code::Internal, false, true, "INTERNAL"),
        (Code::OutOfRange, false, true, "OUT_OF_RANGE"),
        (Code::DataLoss, false, true, "DATA_LOSS"),
        (Code::InvalidArgument, false, false, "INVALID_ARGUMENT"),
        (Code::NotFound, false, false, "NOT_FOUND"),
        (Code::AlreadyExists, false, false, "ALREADY_EXISTS"),
        (Code::PermissionDenied, false, false, "PERMISSION_DENIED"),
        (Code::Unauthenticated, false, false, "UNAUTHENTICATED"),
        (Code::FailedPrecondition, false, false, "FAILED_PRECONDITION"),
        (Code::Unimplemented, false, false, "UNIMPLEMENTED"),
    ];
    for (code, retriable, may_have_been_written, reason) in table {
        let refusal = Refusal::from_status(&tonic::Status::new(code, "no reason"));
        let read = (refusal.is_retriable(), refusal.may_have_been_written(), refusal.reason());
        assert_eq!(read, (retriable, may_have_been_written, reason));
    }
}

#[test]
fn leader_hint_requires_a_valid_node_id() {
    let mut detail = v1::ErrorDetail { reason: "NOT_LEADER".into(), ..Default::default() };
    assert_eq!(Refusal::from_detail(&detail).leader_hint(), None);
    detail.metadata.insert("leader_node_id".into(), "0".into());
    assert_eq!(Refusal::from_detail(&detail).leader_hint(), None);
    detail.metadata.insert("leader_node_id".into(), "x".into());
    assert_eq!(Refusal::from_detail(&detail).leader_hint(), None);
}

#[test]
fn timeout_reason_depends_on_whether_the_event_may_have_been_written() {
    let certain = SendError::TimedOut {
        after: Duration::from_secs(1),
        may_have_been_written: false,
        last: None,
    };
    assert_eq!((certain.reason(), certain.is_retriable()), (reason::TIMEOUT, true));
    assert!(certain.to_string().contains("was not written"));
    let unknown = SendError::TimedOut {
        after: Duration::from_secs(1),
        may_have_been_written: true,
        last: Some(Refusal::connection("broken")),
    };
    assert_eq!(unknown.reason(), reason::OUTCOME_UNKNOWN);
    assert!(unknown.may_have_been_written());
    assert!(unknown.to_string().contains("broken"));
}
