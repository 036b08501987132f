//! HTTP error responses as problem details (RFC 9457), and the mapping from the broker's reason
//! codes to HTTP statuses.

use std::collections::BTreeMap;

use axum::http::{HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use crate::error::{BrokerError, Reason};
use crate::service::{CallError, PublishError, error_details, is_transient_error};

/// An error as sent to the client. Programs branch on `reason`; `detail` is human-readable.
#[derive(Clone, Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Problem"))]
pub(super) struct HttpError {
    title: &'static str,
    status: u16,
    pub(super) detail: String,
    /// The same as in gRPC: UNKNOWN_TOPIC, TOO_LARGE, NOT_ALLOWED, ...
    pub(super) reason: String,
    /// Whether a retry of the same request may succeed.
    retriable: bool,
    pub(super) may_have_been_written: bool,
    /// The position of the rejected event in a batch, from 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u32>,
    // Additional fields that depend on the reason.
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "super::api::schemas::ProblemExtensions"))]
    extensions: BTreeMap<String, String>,
}

fn status(reason: Reason) -> StatusCode {
    match reason {
        Reason::UnknownTopic
        | Reason::UnknownPartition
        | Reason::UnknownGroup
        | Reason::UnknownInstance
        | Reason::UnknownSchedule
        | Reason::UnknownQueue
        | Reason::UnknownMirror
        | Reason::UnknownSchema
        | Reason::UnknownSchemaVersion
        | Reason::UnknownSubject
        | Reason::UnknownTransaction => StatusCode::NOT_FOUND,
        Reason::BeyondHorizon
        | Reason::InvalidBatch
        | Reason::InvalidArgument
        | Reason::InvalidSchema
        | Reason::InvalidSchemaVersion
        | Reason::InvalidSubject
        | Reason::InvalidTransactionTimeout
        | Reason::OffsetOutOfRange
        | Reason::SeveralPartitions => StatusCode::BAD_REQUEST,
        Reason::NotAuthenticated => StatusCode::UNAUTHORIZED,
        Reason::NotAllowed => StatusCode::FORBIDDEN,
        Reason::TooLarge | Reason::SchemaTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Reason::TopicExists
        | Reason::TopicIdMismatch
        | Reason::TooLate
        | Reason::QueueExists
        | Reason::QueueTopicDeleted
        | Reason::QueueMismatch
        | Reason::StaleReceipt
        | Reason::ReadOnlyTopic
        | Reason::PromoteRefused
        | Reason::MirrorActive
        | Reason::MirrorExists
        | Reason::GroupNotEmpty
        | Reason::InvalidTransactionState
        | Reason::IncompatibleSchema
        | Reason::SchemaOperationNotPermitted
        | Reason::SchemaReferenced
        | Reason::SchemaVersionDeleted
        | Reason::SchemaVersionNotDeleted
        | Reason::SubjectDeleted
        | Reason::SubjectNotDeleted
        | Reason::MemberFenced
        | Reason::OutOfOrderSequence
        | Reason::ProducerFenced
        | Reason::UnknownProducer
        | Reason::FencedLeaderEpoch
        | Reason::TransactionAborted
        | Reason::UnknownFence
        | Reason::WriterFenced
        | Reason::WrongOffset => StatusCode::CONFLICT,
        Reason::IdReused => StatusCode::UNPROCESSABLE_ENTITY,
        Reason::Overloaded => StatusCode::TOO_MANY_REQUESTS,
        Reason::DiskFull => StatusCode::INSUFFICIENT_STORAGE,
        // Proxies and libraries retry a 503 automatically, so use it only when nothing was written.
        Reason::NotLeader
        | Reason::NotCoordinator
        | Reason::NotReady
        | Reason::Quarantined
        | Reason::NoResponders
        | Reason::Busy
        | Reason::RemoteUnavailable => StatusCode::SERVICE_UNAVAILABLE,
        Reason::ResponderLost => StatusCode::BAD_GATEWAY,
        Reason::Timeout | Reason::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Reason::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Reason::OutcomeUnknown | Reason::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

impl HttpError {
    /// Creates an error that is specific to HTTP and has no [`BrokerError`] variant.
    pub(super) fn new(
        status: StatusCode,
        reason: impl Into<&'static str>,
        detail: impl Into<String>,
    ) -> Self {
        Self {
            title: status.canonical_reason().unwrap_or("Error"),
            status: status.as_u16(),
            detail: detail.into(),
            reason: reason.into().to_owned(),
            retriable: false,
            may_have_been_written: false,
            index: None,
            extensions: BTreeMap::new(),
        }
    }

    /// Adds a field to the problem details.
    pub(super) fn with_field(mut self, name: &str, value: String) -> Self {
        self.extensions.insert(name.to_owned(), value);
        self
    }

    /// Creates an `INVALID_ARGUMENT` error for `field`.
    pub(super) fn invalid(field: &str, why: impl Into<String>) -> Self {
        BrokerError::InvalidArgument { field: field.to_owned(), why: why.into() }.into()
    }

    /// The argument that was rejected, if the error names one.
    pub(super) fn field(&self) -> Option<&str> {
        self.extensions.get("field").map(String::as_str)
    }

    pub(super) fn unsupported_media_type(detail: impl Into<String>) -> Self {
        Self::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "UNSUPPORTED_MEDIA_TYPE", detail)
    }

    /// Creates a `TOO_LARGE` error for a request with more than `events_max` events.
    pub(super) fn too_many_events(events_max: usize) -> Self {
        let detail = format!("a request may have at most {events_max} events");
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, Reason::TooLarge, detail)
    }

    /// Attributes the error to the request's event at `index`, counted from 0.
    pub(super) fn in_event(self, index: usize) -> Self {
        let detail = format!("event {index}: {}", self.detail);
        Self { detail, index: u32::try_from(index).ok(), ..self }
    }

    /// Marks the error as one of a request that partly took effect, as `effect` describes.
    pub(super) fn after(self, effect: &str) -> Self {
        Self { detail: format!("{effect}: {}", self.detail), may_have_been_written: true, ..self }
    }

    pub(super) fn is_retriable(&self) -> bool {
        self.retriable
    }

    pub(super) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// Renders the error as `application/problem+json`.
    pub(super) fn as_problem(&self) -> Response {
        let json = serde_json::to_string(self).unwrap_or_default();
        let mut response = (self.status(), json).into_response();
        let headers = response.headers_mut();
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/problem+json"));
        response
    }
}

impl From<BrokerError> for HttpError {
    fn from(error: BrokerError) -> Self {
        // HTTP clients need no leader addresses, because every node forwards requests.
        let extensions = error_details(&error, &|_| None);
        let is_over_limit = matches!(&error, BrokerError::InvalidBatch(why) if why.is_over_limit());
        let status = match is_over_limit {
            true => StatusCode::PAYLOAD_TOO_LARGE,
            false => status(error.reason()),
        };
        Self {
            retriable: is_transient_error(&error),
            may_have_been_written: error.may_have_been_written(),
            extensions,
            ..Self::new(status, error.reason(), error.to_string())
        }
    }
}

impl From<CallError> for HttpError {
    fn from(error: CallError) -> Self {
        match error {
            CallError::Local(error) => error.into(),
            CallError::Remote { reason, message, metadata: mut extensions } => {
                let mut take_flag =
                    |name| extensions.remove(name).is_some_and(|value| value == "true");
                let (retriable, may_have_been_written) =
                    (take_flag("retriable"), take_flag("may_have_been_written"));
                let error = Self::new(status(reason), reason, message);
                Self { retriable, may_have_been_written, extensions, ..error }
            }
        }
    }
}

impl From<PublishError> for HttpError {
    fn from(PublishError { index, error }: PublishError) -> Self {
        match index {
            Some(index) => Self::from(error).in_event(index),
            None => Self::from(error),
        }
    }
}

impl IntoResponse for HttpError {
    /// Returns an empty response with the error in its extensions. The `guard` middleware renders
    /// it as JSON or HTML.
    fn into_response(self) -> Response {
        let mut response = self.status().into_response();
        if self.status == 401 {
            // Some clients send credentials only after this challenge.
            let challenge =
                HeaderValue::from_static("Basic realm=\"Highwater\", charset=\"UTF-8\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        if self.retriable {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response.extensions_mut().insert(self);
        response
    }
}

/// Unwraps a message field that the service always sets, although Protobuf makes it optional. A
/// default would reach the client as a successful response, such as a schema with ID 0.
pub(super) fn required<T>(field: Option<T>, name: &str) -> Result<T, BrokerError> {
    field.ok_or_else(|| BrokerError::Internal(format!("the response has no '{name}'")))
}

pub(super) async fn unknown_path(uri: Uri) -> HttpError {
    let detail = format!("there is nothing at {}", uri.path());
    HttpError::new(StatusCode::NOT_FOUND, "UNKNOWN_PATH", detail)
}

pub(super) async fn unknown_method(method: Method, uri: Uri) -> HttpError {
    let detail = format!(
        "{} does not support {method}; the Allow header lists the supported methods",
        uri.path()
    );
    HttpError::new(StatusCode::METHOD_NOT_ALLOWED, "METHOD_NOT_ALLOWED", detail)
}
