//! Error responses: an `error_code`, whose first three digits are the HTTP status, and a `message`.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::json;

use super::media_types::DEFAULT_TYPE;
use crate::error::{Reason, SchemaErrorKind};
use crate::web::http_error::HttpError;

/// An error that only the REST API has.
#[derive(Clone, Copy)]
pub(super) enum RestError {
    NoSubjectLevel,
    NoSubjectMode,
    InvalidLevel,
    InvalidMode,
}

impl RestError {
    const ALL: [Self; 4] =
        [Self::NoSubjectLevel, Self::NoSubjectMode, Self::InvalidLevel, Self::InvalidMode];

    pub(super) fn error(self, message: impl Into<String>) -> HttpError {
        let (reason, code) = self.reason_and_code();
        HttpError::new(status(code), reason, message)
    }

    fn reason_and_code(self) -> (&'static str, u16) {
        match self {
            Self::NoSubjectLevel => ("NO_SUBJECT_LEVEL", 40408),
            Self::NoSubjectMode => ("NO_SUBJECT_MODE", 40409),
            Self::InvalidLevel => ("INVALID_LEVEL", 42203),
            Self::InvalidMode => ("INVALID_MODE", 42204),
        }
    }
}

fn code_of_kind(kind: SchemaErrorKind) -> u16 {
    match kind {
        SchemaErrorKind::UnknownSubject => 40401,
        SchemaErrorKind::UnknownVersion => 40402,
        SchemaErrorKind::UnknownSchema => 40403,
        SchemaErrorKind::SubjectDeleted => 40404,
        SchemaErrorKind::SubjectNotDeleted => 40405,
        SchemaErrorKind::VersionDeleted => 40406,
        SchemaErrorKind::VersionNotDeleted => 40407,
        SchemaErrorKind::Incompatible => 409,
        SchemaErrorKind::InvalidSchema => 42201,
        SchemaErrorKind::InvalidVersion => 42202,
        SchemaErrorKind::NotPermitted => 42205,
        SchemaErrorKind::Referenced => 42206,
        SchemaErrorKind::InvalidSubject => 42208,
        SchemaErrorKind::TooLarge => 42209,
    }
}

fn code(error: &HttpError) -> u16 {
    let reason = error.reason.as_str();
    if let Some(kind) = SchemaErrorKind::from_reason(Reason::from_wire(reason)) {
        return code_of_kind(kind);
    }
    let mut rest_errors = RestError::ALL.into_iter().map(RestError::reason_and_code);
    if let Some((_, code)) = rest_errors.find(|(known, _)| *known == reason) {
        return code;
    }
    match (Reason::from_wire(reason), error.status().as_u16()) {
        (Reason::NotAllowed, _) => 40301,
        (Reason::TooLarge, _) => code_of_kind(SchemaErrorKind::TooLarge),
        (_, status) if reason == "UNKNOWN_PATH" => status,
        // This concerns the registry's own topic. Clients would take a 404 or 409 as a verdict on
        // their schema, and would not retry.
        (_, 404 | 409) => 503,
        (_, status) => status,
    }
}

fn status(code: u16) -> StatusCode {
    let status = if code >= 1_000 { code / 100 } else { code };
    StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Renders an error in the registry's format.
pub(in crate::web) fn render_error(error: &HttpError) -> Response {
    let code = code(error);
    let mut message = error.detail.clone();
    // Some clients match "Subject ... not found". A 400 starts with the name of a parameter.
    if let Some(initial) = message.get_mut(..1).filter(|_| code != 400) {
        initial.make_ascii_uppercase();
    }
    let body = json!({"error_code": code, "message": message}).to_string();
    (status(code), [(header::CONTENT_TYPE, DEFAULT_TYPE)], body).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::CallError;

    #[test]
    fn only_registry_verdicts_have_the_statuses_that_clients_never_retry() {
        for (reason, expected) in [
            ("UNKNOWN_SUBJECT", (40401, 404)),
            ("INCOMPATIBLE_SCHEMA", (409, 409)),
            ("UNKNOWN_TOPIC", (503, 503)),
            ("TOPIC_ID_MISMATCH", (503, 503)),
            ("NOT_READY", (503, 503)),
            ("NOT_LEADER", (503, 503)),
            ("TIMEOUT", (504, 504)),
            ("OVERLOADED", (429, 429)),
        ] {
            let (message, metadata) = Default::default();
            let error: HttpError =
                CallError::Remote { reason: reason.parse().unwrap(), message, metadata }.into();
            assert_eq!(
                (code(&error), render_error(&error).status().as_u16()),
                expected,
                "{reason}"
            );
        }
    }
}
