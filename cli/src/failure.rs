//! The CLI's error type: a message, an optional hint and an exit code.
//!
//! Also maps the reason codes of broker errors to exit codes and default hints.

use std::io;

use highwater_client::ask::AskError;
use highwater_client::queue::QueueError;
use highwater_client::{
    AdminError, ConnectError, ConsumeError, Refusal, SendError, TransactionError, reason,
};

use crate::output::notice;

/// Exit codes. Scripts depend on these values.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// Any failure without a more specific code.
    Error = 1,
    /// The command line or an argument is invalid.
    Usage = 2,
    /// The topic, partition or profile does not exist.
    NotFound = 3,
    /// Authentication or authorization failed.
    NotAllowed = 4,
    /// The cluster did not respond in time.
    TimedOut = 5,
    /// `apply --dry-run` found changes to make.
    Pending = 6,
    /// A schema breaks its subject's compatibility level.
    Incompatible = 7,
    /// The cluster is unhealthy.
    Unhealthy = 10,
}

/// Why a command failed.
#[derive(Debug)]
pub(crate) struct Failure {
    exit: Exit,
    message: String,
    /// The reason code from the broker or the client library; empty for the CLI's own errors.
    reason: String,
    hint: Option<String>,
    /// Whether a broker may still act on a request that it has not answered.
    is_unanswered: bool,
}

impl Failure {
    /// Creates a failure with the given exit code.
    pub(crate) fn new(exit: Exit, message: impl Into<String>) -> Self {
        let (message, reason) = (message.into(), String::new());
        Self { exit, message, reason, hint: None, is_unanswered: false }
    }

    /// Creates a failure with [`Exit::Error`].
    pub(crate) fn error(message: impl Into<String>) -> Self {
        Self::new(Exit::Error, message)
    }

    /// Creates a failure with [`Exit::Usage`].
    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Exit::Usage, message)
    }

    /// Sets the hint, which suggests a fix.
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Whether the failure has this reason code.
    pub(crate) fn has_reason(&self, reason: &str) -> bool {
        self.reason == reason
    }

    /// Whether a node that is down could have caused the failure.
    pub(crate) fn suggests_outage(&self) -> bool {
        matches!(self.exit, Exit::TimedOut) && !self.has_reason(reason::REMOTE_UNAVAILABLE)
    }

    /// Sets the hint if the failure has this reason code.
    pub(crate) fn hint_if(self, reason: &str, hint: &str) -> Self {
        if self.has_reason(reason) { self.hint(hint) } else { self }
    }

    /// Appends to the hint.
    pub(crate) fn and_hint(self, hint: impl Into<String>) -> Self {
        let hint = hint.into();
        let both = self.hint.as_ref().map(|first| format!("{first}; {hint}"));
        self.hint(both.unwrap_or(hint))
    }

    /// Records that a broker may still act on a request that it has not answered.
    pub(crate) fn unanswered(self) -> Self {
        Self { is_unanswered: true, ..self }
    }

    /// Adds the hint for a command that changes something, if a request got no response.
    pub(crate) fn of_change(self) -> Self {
        match self.is_unanswered {
            true => self.and_hint("if you requested a change, it may still take effect"),
            false => self,
        }
    }

    /// Replaces the message, and keeps the reason and the exit code.
    pub(crate) fn with_message(self, message: String) -> Self {
        Self { message, ..self }
    }

    /// Appends a cause to the message.
    pub(crate) fn with_cause(mut self, cause: &str) -> Self {
        self.message = format!("{}: {cause}", self.message);
        self
    }

    /// Prefixes the message with the operation that failed.
    pub(crate) fn context(mut self, context: &str) -> Self {
        self.message = format!("{context}: {}", self.message);
        self
    }

    /// Returns the message, without the hint.
    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Returns the process exit code.
    pub(crate) fn exit_code(&self) -> u8 {
        self.exit as u8
    }

    /// Prints the message and the hint to standard error. An empty message is not printed.
    pub(crate) fn report(&self) {
        if !self.message.is_empty() {
            notice(&format!("error: {}", self.message));
        }
        if let Some(hint) = &self.hint {
            notice(&format!("  hint: {hint}"));
        }
    }

    pub(crate) fn from_reason(reason: &str, message: String) -> Self {
        let (exit, hint) = exit_and_hint(reason);
        let (reason, hint) = (reason.to_owned(), hint.map(str::to_owned));
        Self { reason, hint, ..Self::new(exit, message) }
    }

    /// Creates a failure from a broker error. For an unknown topic it omits the broker's advice to
    /// create the topic, which does not suit a command such as `topic delete`.
    fn from_broker_error(reason: &str, message: String, refusal: Option<&Refusal>) -> Self {
        let topic = refusal.and_then(|refusal| refusal.metadata.get("topic"));
        match topic.filter(|_| reason == reason::UNKNOWN_TOPIC) {
            Some(topic) => Self::from_reason(reason, format!("topic '{topic}' does not exist")),
            None => Self::from_reason(reason, message),
        }
    }
}

/// Returns the exit code and default hint for a reason code.
fn exit_and_hint(reason_code: &str) -> (Exit, Option<&'static str>) {
    match reason_code {
        reason::UNKNOWN_TOPIC => (Exit::NotFound, Some("'broker-cli topic list' shows the topics")),
        reason::UNKNOWN_PARTITION => {
            (Exit::NotFound, Some("'broker-cli topic describe TOPIC' shows the partitions"))
        }
        reason::UNKNOWN_GROUP => (Exit::NotFound, Some("'broker-cli group list' shows the groups")),
        reason::UNKNOWN_QUEUE => (Exit::NotFound, Some("'broker-cli queue list' shows the queues")),
        reason::QUEUE_TOPIC_DELETED => {
            (Exit::NotFound, Some("delete the queue, and create it again on an existing topic"))
        }
        reason::QUEUE_EXISTS => {
            (Exit::Error, Some("choose another name, or change the queue with 'queue alter'"))
        }
        reason::UNKNOWN_MIRROR => {
            (Exit::NotFound, Some("'broker-cli mirror list' shows the mirrors"))
        }
        reason::MIRROR_EXISTS => (Exit::Error, Some("change its topics with 'mirror alter'")),
        reason::PROMOTE_REFUSED => (
            Exit::Error,
            Some(
                "'mirror describe' shows the lag and the problems; a longer --timeout allows more time to catch up",
            ),
        ),
        reason::REMOTE_UNAVAILABLE => {
            (Exit::TimedOut, Some("'broker-cli remote check' tests the object store"))
        }
        reason::UNKNOWN_TRANSACTION => {
            (Exit::NotFound, Some("'broker-cli transaction list' shows the names in use"))
        }
        reason::UNKNOWN_SCHEDULE => {
            (Exit::NotFound, Some("'broker-cli schedule list' shows the pending schedules"))
        }
        reason::UNKNOWN_SUBJECT | reason::UNKNOWN_SCHEMA => {
            (Exit::NotFound, Some("'broker-cli schema list --deleted' shows the subjects"))
        }
        reason::UNKNOWN_SCHEMA_VERSION => {
            (Exit::NotFound, Some("'broker-cli schema list SUBJECT --deleted' shows the versions"))
        }
        reason::INCOMPATIBLE_SCHEMA => (Exit::Incompatible, None),
        reason::INVALID_SCHEMA
        | reason::INVALID_SCHEMA_VERSION
        | reason::INVALID_SUBJECT
        | reason::SCHEMA_TOO_LARGE => (Exit::Usage, None),
        "NOT_FOUND" => (Exit::NotFound, None),
        reason::NO_RESPONDERS => {
            (Exit::NotFound, Some("'broker-cli service list' shows the registered services"))
        }
        reason::BUSY | reason::RESPONDER_LOST => (Exit::TimedOut, None),
        reason::NOT_AUTHENTICATED => (
            Exit::NotAllowed,
            Some(
                "pass --api-key-file (or HIGHWATER_API_KEY), --user with --password-file, or --cert-file with --key-file",
            ),
        ),
        // The broker's message already has the missing permission and the command that grants it.
        reason::NOT_ALLOWED => (Exit::NotAllowed, None),
        "PERMISSION_DENIED" | "UNAUTHENTICATED" => {
            (Exit::NotAllowed, Some("ask the cluster's administrator for access"))
        }
        reason::INVALID_ARGUMENT | reason::INVALID_TRANSACTION_TIMEOUT | reason::BEYOND_HORIZON => {
            (Exit::Usage, None)
        }
        reason::CONNECTION | reason::CIRCUIT_OPEN => (
            Exit::TimedOut,
            Some("a node is unreachable or slow: check 'broker-cli cluster health'"),
        ),
        reason::TIMEOUT
        | "DEADLINE_EXCEEDED"
        | reason::NOT_LEADER
        | reason::NOT_COORDINATOR
        | reason::NOT_READY => {
            (Exit::TimedOut, Some("check 'broker-cli cluster health', or try a longer --timeout"))
        }
        reason::OUTCOME_UNKNOWN => (
            Exit::TimedOut,
            Some("the event or change may have been written: check before you repeat the command"),
        ),
        reason::TOPIC_EXISTS => {
            (Exit::Error, Some("choose another name, or change the topic with 'topic alter'"))
        }
        reason::GROUP_NOT_EMPTY => {
            (Exit::Error, Some("stop its members, which 'broker-cli group describe' shows"))
        }
        reason::TOO_LARGE => {
            (Exit::Error, Some("'topic describe' shows the topic's max.message.bytes"))
        }
        reason::OFFSET_OUT_OF_RANGE => (Exit::Error, None),
        "UNIMPLEMENTED" => (Exit::Error, Some("the broker is older than this command: upgrade it")),
        reason::DISK_FULL => (Exit::Error, Some("free space on the brokers or lower retention")),
        reason::OVERLOADED => (
            Exit::Error,
            Some(
                "try again when there is less load, or raise the limit in the brokers' configuration",
            ),
        ),
        _ => (Exit::Error, None),
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let failure = Self::from_broker_error(error.reason(), error.to_string(), error.refusal());
        // The hint for OUTCOME_UNKNOWN says this already.
        let is_unanswered = error.may_have_been_written()
            && failure.suggests_outage()
            && !failure.has_reason(reason::OUTCOME_UNKNOWN);
        if is_unanswered { failure.unanswered() } else { failure }
    }
}

impl From<AskError> for Failure {
    fn from(error: AskError) -> Self {
        match error {
            // A service defines its own reason codes, so they must not be interpreted as the
            // broker's.
            AskError::Service(_) => Self::error(error.to_string()),
            _ => Self::from_reason(error.reason(), error.to_string()),
        }
    }
}

impl From<ConsumeError> for Failure {
    fn from(error: ConsumeError) -> Self {
        let refusal = match &error {
            ConsumeError::PartitionEnded { refusal, .. }
            | ConsumeError::CannotSubscribe { refusal, .. } => Some(refusal),
            _ => None,
        };
        Self::from_broker_error(error.reason(), error.to_string(), refusal)
    }
}

impl From<QueueError> for Failure {
    fn from(error: QueueError) -> Self {
        Self::from_broker_error(error.reason(), error.to_string(), Some(error.refusal()))
    }
}

impl From<SendError> for Failure {
    fn from(error: SendError) -> Self {
        Self::from_broker_error(error.reason(), error.to_string(), error.refusal())
    }
}

impl From<TransactionError> for Failure {
    fn from(error: TransactionError) -> Self {
        Self::from_reason(error.reason(), error.to_string())
    }
}

impl From<ConnectError> for Failure {
    fn from(error: ConnectError) -> Self {
        let hint = match &error {
            ConnectError::Unreachable { attempts, .. }
                if attempts.iter().any(|(_, why)| why.reason() == reason::NOT_READY) =>
            {
                "a broker is running, but is not ready: try again, or list more nodes in --server"
            }
            _ => {
                "check --server (or HIGHWATER_SERVERS, or the profile) and that a broker is running there; a broker with TLS requires https://"
            }
        };
        Self::from_reason(error.reason(), error.to_string()).hint_if(reason::CONNECTION, hint)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::error(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::v1::ErrorDetail;

    use super::*;

    #[test]
    fn reasons_become_the_documented_exit_codes() {
        for (reason_code, code) in [
            (reason::UNKNOWN_TOPIC, 3),
            (reason::UNKNOWN_PARTITION, 3),
            ("PERMISSION_DENIED", 4),
            (reason::NOT_ALLOWED, 4),
            (reason::NOT_AUTHENTICATED, 4),
            (reason::TIMEOUT, 5),
            (reason::NO_RESPONDERS, 3),
            (reason::BUSY, 5),
            (reason::RESPONDER_LOST, 5),
            (reason::DEADLINE_EXCEEDED, 5),
            (reason::CONNECTION, 5),
            (reason::CIRCUIT_OPEN, 5),
            (reason::INVALID_ARGUMENT, 2),
            (reason::TOPIC_EXISTS, 1),
            ("SOMETHING_NEW", 1),
        ] {
            assert_eq!(
                Failure::from_reason(reason_code, String::new()).exit_code(),
                code,
                "{reason_code}"
            );
        }
        assert_eq!(Failure::new(Exit::Unhealthy, "").exit_code(), 10);
    }

    #[test]
    fn unknown_topic_error_omits_the_advice_to_create_it() {
        let mut refusal = Refusal::from_detail(&Default::default());
        refusal.reason = reason::UNKNOWN_TOPIC.to_owned();
        refusal.message = "no such topic; create it".to_owned();
        refusal.metadata.insert("topic".to_owned(), "x".to_owned());
        let failure = Failure::from(AdminError::Refused(refusal));
        assert_eq!(failure.message, "topic 'x' does not exist");
    }

    #[test]
    fn node_lost_after_connecting_points_to_cluster_health() {
        for reason_code in [reason::CONNECTION, reason::CIRCUIT_OPEN] {
            let hint = Failure::from_reason(reason_code, String::new()).hint.unwrap();
            assert!(hint.contains("cluster health"), "{hint}");
        }
    }

    #[test]
    fn lost_response_warns_that_a_change_may_take_effect() {
        for may_have_been_written in [true, false] {
            let detail = ErrorDetail { may_have_been_written, ..Default::default() };
            let mut refusal = Refusal::from_detail(&detail);
            refusal.reason = reason::CONNECTION.to_owned();
            let hint = Failure::from(AdminError::Refused(refusal)).of_change().hint.unwrap();
            assert_eq!(hint.contains("may still take effect"), may_have_been_written, "{hint}");
        }
    }

    #[test]
    fn hint_if_applies_only_to_the_given_reason() {
        let failure = || Failure::from_reason(reason::OFFSET_OUT_OF_RANGE, String::new());
        let matching = failure().hint_if(reason::OFFSET_OUT_OF_RANGE, "this one");
        assert_eq!(matching.hint.as_deref(), Some("this one"));
        assert_eq!(failure().hint_if(reason::TIMEOUT, "another one").hint, None);
    }
}
