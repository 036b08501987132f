//! The ways in which a request to the schema registry fails.

use highwater_schemas::SchemaError;

use super::{BrokerError, Reason};

/// Why a request to the schema registry failed. Retrying does not help with any of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    pub fn from_reason(reason: Reason) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.reason() == reason)
    }

    pub fn reason(self) -> Reason {
        match self {
            Self::UnknownSubject => Reason::UnknownSubject,
            Self::UnknownVersion => Reason::UnknownSchemaVersion,
            Self::UnknownSchema => Reason::UnknownSchema,
            Self::SubjectDeleted => Reason::SubjectDeleted,
            Self::SubjectNotDeleted => Reason::SubjectNotDeleted,
            Self::VersionDeleted => Reason::SchemaVersionDeleted,
            Self::VersionNotDeleted => Reason::SchemaVersionNotDeleted,
            Self::Incompatible => Reason::IncompatibleSchema,
            Self::InvalidSchema => Reason::InvalidSchema,
            Self::InvalidVersion => Reason::InvalidSchemaVersion,
            Self::InvalidSubject => Reason::InvalidSubject,
            Self::NotPermitted => Reason::SchemaOperationNotPermitted,
            Self::Referenced => Reason::SchemaReferenced,
            Self::TooLarge => Reason::SchemaTooLarge,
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
