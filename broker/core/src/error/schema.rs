//! The ways in which a request to the schema registry fails.

use highwater_schemas::SchemaError;

use super::BrokerError;

/// Why a request to the schema registry failed. Retrying does not help with any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemaErrorKind {
    /// The subject has no versions.
    UnknownSubject,
    /// The subject does not have this version.
    UnknownVersion,
    /// No schema has this ID, or the subject does not have this schema.
    UnknownSchema,
    /// The subject is already soft-deleted.
    SubjectDeleted,
    /// The subject must be soft-deleted first.
    SubjectNotDeleted,
    /// The version is already soft-deleted.
    VersionDeleted,
    /// The version must be soft-deleted first.
    VersionNotDeleted,
    /// The schema breaks the subject's compatibility level.
    Incompatible,
    /// The schema is malformed, or one of its references does not exist.
    InvalidSchema,
    /// The version is neither positive nor -1.
    InvalidVersion,
    /// The subject's name is not allowed.
    InvalidSubject,
    /// The mode, or a limit of the registry, does not allow the operation.
    NotPermitted,
    /// Another schema refers to the version.
    Referenced,
    /// The schema exceeds a size limit.
    TooLarge,
}

impl SchemaErrorKind {
    const ALL: [Self; 14] = [
        Self::UnknownSubject,
        Self::UnknownVersion,
        Self::UnknownSchema,
        Self::SubjectDeleted,
        Self::SubjectNotDeleted,
        Self::VersionDeleted,
        Self::VersionNotDeleted,
        Self::Incompatible,
        Self::InvalidSchema,
        Self::InvalidVersion,
        Self::InvalidSubject,
        Self::NotPermitted,
        Self::Referenced,
        Self::TooLarge,
    ];

    /// Returns an error of this kind. `why` is the whole message.
    pub fn error(self, why: impl Into<String>) -> BrokerError {
        BrokerError::Schema { kind: self, why: why.into() }
    }

    /// Returns the kind of a local or forwarded error.
    pub fn from_reason(reason: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.reason() == reason)
    }

    pub fn reason(self) -> &'static str {
        match self {
            Self::UnknownSubject => "UNKNOWN_SUBJECT",
            Self::UnknownVersion => "UNKNOWN_SCHEMA_VERSION",
            Self::UnknownSchema => "UNKNOWN_SCHEMA",
            Self::SubjectDeleted => "SUBJECT_DELETED",
            Self::SubjectNotDeleted => "SUBJECT_NOT_DELETED",
            Self::VersionDeleted => "SCHEMA_VERSION_DELETED",
            Self::VersionNotDeleted => "SCHEMA_VERSION_NOT_DELETED",
            Self::Incompatible => "INCOMPATIBLE_SCHEMA",
            Self::InvalidSchema => "INVALID_SCHEMA",
            Self::InvalidVersion => "INVALID_SCHEMA_VERSION",
            Self::InvalidSubject => "INVALID_SUBJECT",
            Self::NotPermitted => "SCHEMA_OPERATION_NOT_PERMITTED",
            Self::Referenced => "SCHEMA_REFERENCED",
            Self::TooLarge => "SCHEMA_TOO_LARGE",
        }
    }
}

impl From<SchemaError> for BrokerError {
    fn from(error: SchemaError) -> Self {
        match error {
            SchemaError::TooLarge(why) => SchemaErrorKind::TooLarge.error(why),
            SchemaError::Unsupported => SchemaErrorKind::NotPermitted.error(error.to_string()),
            _ => SchemaErrorKind::InvalidSchema.error(format!("invalid schema: {error}")),
        }
    }
}
