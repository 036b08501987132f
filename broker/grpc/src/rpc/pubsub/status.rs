//! Chooses the status codes of the publish/subscribe API, so that gRPC's retry policy can act on
//! the code alone. See ADR 109.
//!
//! A status is `UNAVAILABLE` exactly if repeating the call, at any node, is safe and may help.

use std::collections::BTreeMap;

use tonic::{Code, Status};

use crate::error::Reason;
use crate::rpc::status::{code, with_code};
use crate::service::error::error_metadata;
use crate::service::{CallError, PublishError};

/// Returns the status of a call that is safe to repeat.
pub(super) fn status(error: &CallError) -> Status {
    build(error, metadata(error), true)
}

/// Returns the status of a failed publish, which only an idempotency key makes safe to repeat once
/// it may have stored an event.
pub(super) fn publish_status(rejected: &PublishError, has_key: bool) -> Status {
    let PublishError { index, error } = rejected;
    let mut metadata = metadata(error);
    metadata.extend(index.map(|index| ("event_index".to_owned(), index.to_string())));
    build(error, metadata, has_key || !error.may_have_been_written())
}

/// Returns an error's details without a redirect.
fn metadata(error: &CallError) -> BTreeMap<String, String> {
    let mut metadata = match error {
        CallError::Local(error) => error_metadata(error, &|_| None),
        CallError::Remote { metadata, .. } => metadata.clone(),
    };
    metadata.retain(|name, _| !name.starts_with("leader_"));
    metadata
}

fn build(error: &CallError, metadata: BTreeMap<String, String>, is_safe_to_repeat: bool) -> Status {
    let reason = error.reason();
    // Every node would fail in the same way, until an operator or retention frees space.
    let may_help = error.is_transient() && reason != Reason::DiskFull;
    let (code, message) = match (may_help, is_safe_to_repeat, reason) {
        (false, _, _) => (code(reason), error.to_string()),
        (true, true, Reason::NotLeader | Reason::NotCoordinator) => {
            let message = "a partition has no leader that this node can reach; retry the call";
            (Code::Unavailable, message.to_owned())
        }
        (true, true, _) => (Code::Unavailable, error.to_string()),
        (true, false, _) => {
            (Code::Unknown, format!("{error}; set idempotency_key to make a retry safe"))
        }
    };
    with_code(code, reason, &message, metadata)
}

#[cfg(test)]
mod tests {
    use tonic_types::StatusExt;

    use super::*;
    use crate::error::{BrokerError, CapacityLimit, ConditionError};

    #[test]
    fn only_a_safe_and_useful_retry_is_unavailable() {
        use Code::*;
        let text = || "x".to_owned();
        for (error, with_key, without_key) in [
            (BrokerError::NotLeader { leader: Some(2) }, Unavailable, Unavailable),
            (BrokerError::Timeout { what: text() }, Unavailable, Unavailable),
            (BrokerError::Overloaded { what: "x", limit: text() }, Unavailable, Unavailable),
            (BrokerError::OutcomeUnknown { why: "x" }, Unavailable, Unknown),
            (BrokerError::DiskFull, ResourceExhausted, ResourceExhausted),
            (CapacityLimit::Topics.exceeded(text()), ResourceExhausted, ResourceExhausted),
            (BrokerError::UnknownTopic { topic: text() }, NotFound, NotFound),
            (ConditionError::ContentsDiffer.into(), AlreadyExists, AlreadyExists),
            (BrokerError::Internal(text()), Internal, Internal),
        ] {
            let local = CallError::from(error);
            for error in [local.duplicate(), local] {
                let rejected = PublishError::from(error);
                let codes = [true, false].map(|has_key| publish_status(&rejected, has_key).code());
                assert_eq!(codes, [with_key, without_key], "{}", rejected.error);
                assert_eq!(status(&rejected.error).code(), with_key, "{}", rejected.error);
            }
        }
    }

    #[test]
    fn status_is_never_a_redirect() {
        let status = status(&BrokerError::NotLeader { leader: Some(2) }.into());
        let metadata = status.get_details_error_info().unwrap().metadata;
        assert!(!metadata.contains_key("leader_node_id") && !status.message().contains('2'));
    }
}
