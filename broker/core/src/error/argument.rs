//! The invalid arguments for which Kafka has a specific error code.

use std::fmt::Display;

use super::BrokerError;

/// What a [`BrokerError::Argument`] rejects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Argument {
    TopicName,
    TopicConfig,
    Partitions,
    ReplicationFactor,
    Group,
    /// The name belongs to a group of another type.
    GroupType,
    /// The metadata stored with a committed offset.
    OffsetMetadata,
    /// A SCRAM credential that does not exist.
    MissingCredential,
    /// A SCRAM credential that cannot be stored.
    InvalidCredential,
}

impl Argument {
    pub const ALL: [Self; 9] = [
        Self::TopicName,
        Self::TopicConfig,
        Self::Partitions,
        Self::ReplicationFactor,
        Self::Group,
        Self::GroupType,
        Self::OffsetMetadata,
        Self::MissingCredential,
        Self::InvalidCredential,
    ];

    /// The identifier that nodes exchange. It cannot change.
    pub fn code(self) -> &'static str {
        match self {
            Self::TopicName => "INVALID_TOPIC_NAME",
            Self::TopicConfig => "INVALID_CONFIG",
            Self::Partitions => "INVALID_PARTITIONS",
            Self::ReplicationFactor => "INVALID_REPLICATION_FACTOR",
            Self::Group => "INVALID_GROUP",
            Self::GroupType => "INVALID_GROUP_TYPE",
            Self::OffsetMetadata => "INVALID_OFFSET_METADATA",
            Self::MissingCredential => "MISSING_CREDENTIAL",
            Self::InvalidCredential => "INVALID_CREDENTIAL",
        }
    }

    /// The error's `field`.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopicName => "topic name",
            Self::TopicConfig => "config",
            Self::Partitions => "partitions",
            Self::ReplicationFactor => "replication_factor",
            Self::Group => "group",
            Self::GroupType => "group type",
            Self::OffsetMetadata => "metadata",
            Self::MissingCredential => "credential",
            Self::InvalidCredential => "scram",
        }
    }

    /// The `field` of an error about one topic name or one config key.
    pub fn with_value(self, value: impl Display) -> String {
        format!("{} '{value}'", self.name())
    }

    /// Returns an error of this kind.
    pub fn error(self, why: impl Into<String>) -> BrokerError {
        BrokerError::Argument { kind: self, field: self.name().to_owned(), why: why.into() }
    }

    /// Returns an error about one topic name or one config key.
    pub fn error_for(self, value: impl Display, why: impl Into<String>) -> BrokerError {
        BrokerError::Argument { kind: self, field: self.with_value(value), why: why.into() }
    }

    pub fn from_error(error: &BrokerError) -> Option<Self> {
        match error {
            BrokerError::Argument { kind, .. } => Some(*kind),
            _ => None,
        }
    }

    pub fn from_code(code: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.code() == code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_distinct() {
        for kind in Argument::ALL {
            assert_eq!(Argument::from_code(kind.code()), Some(kind));
        }
    }
}
