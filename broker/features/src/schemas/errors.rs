//! The errors that several operations share, and the check of a subject's name.

use highwater_schemas::subject_problem;
use highwater_wire::schema::{LATEST_VERSION, SchemaKey};
use highwater_wire::typed::excerpt;

use crate::error::{BrokerError, SchemaErrorKind};

pub(super) fn check_subject(subject: &str) -> Result<(), BrokerError> {
    let Some(problem) = subject_problem(subject) else { return Ok(()) };
    let why = format!("'{}' is not a valid subject: {problem}", excerpt(subject));
    Err(SchemaErrorKind::InvalidSubject.error(why))
}

pub(super) fn check_version(version: i32) -> Result<(), BrokerError> {
    if version > 0 || version == LATEST_VERSION {
        return Ok(());
    }
    let why =
        format!("{version} is not a valid version: use a number from 1, or -1 for the latest");
    Err(SchemaErrorKind::InvalidVersion.error(why))
}

pub(super) fn unknown_subject(subject: &str) -> BrokerError {
    SchemaErrorKind::UnknownSubject.error(format!("subject '{}' not found", excerpt(subject)))
}

pub(super) fn unknown_version(subject: &str, version: i32) -> BrokerError {
    let why = format!("version {version} not found in subject '{}'", excerpt(subject));
    SchemaErrorKind::UnknownVersion.error(why)
}

pub(super) fn unknown_schema(key: SchemaKey) -> BrokerError {
    SchemaErrorKind::UnknownSchema.error(format!("schema {key} not found"))
}

pub(super) fn invalid_schema(why: impl std::fmt::Display) -> BrokerError {
    SchemaErrorKind::InvalidSchema.error(format!("invalid schema: {why}"))
}

pub(super) fn not_permitted(why: impl Into<String>) -> BrokerError {
    SchemaErrorKind::NotPermitted.error(why)
}
