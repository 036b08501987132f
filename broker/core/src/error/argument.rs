//! The request fields for which Kafka has a specific error code.
//!
//! [`BrokerError::InvalidArgument`] carries its field as a string, which clients receive as the
//! `field` metadata. This module is the only place that writes and parses those strings.

use super::BrokerError;

/// A request field whose rejection a protocol may report with a specific error code.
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
}

impl Argument {
    const ALL: [Self; 7] = [
        Self::TopicName,
        Self::TopicConfig,
        Self::Partitions,
        Self::ReplicationFactor,
        Self::Group,
        Self::GroupType,
        Self::OffsetMetadata,
    ];

    /// The field's name on the wire. Released nodes send the same names, so they cannot change.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopicName => "topic name",
            Self::TopicConfig => "config",
            Self::Partitions => "partitions",
            Self::ReplicationFactor => "replication_factor",
            Self::Group => "group",
            Self::GroupType => "group type",
            Self::OffsetMetadata => "metadata",
        }
    }

    /// The `field` of an error about one topic name or one config key.
    pub fn with_value(self, value: impl std::fmt::Display) -> String {
        format!("{} '{value}'", self.name())
    }

    /// Returns the field that `error` rejects, if it is one of these.
    pub fn from_error(error: &BrokerError) -> Option<Self> {
        let BrokerError::InvalidArgument { field, .. } = error else { return None };
        let name = field.split_once(" '").map_or(field.as_str(), |(name, _)| name);
        Self::ALL.into_iter().find(|argument| match argument {
            Self::TopicName | Self::TopicConfig => argument.name() == name,
            // "group 'NAME'" reports the group's state, not an invalid name.
            _ => argument.name() == field,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(field: &str) -> Option<Argument> {
        Argument::from_error(&BrokerError::InvalidArgument {
            field: field.to_owned(),
            why: String::new(),
        })
    }

    #[test]
    fn fields_round_trip() {
        for argument in Argument::ALL {
            assert_eq!(parse(argument.name()), Some(argument));
        }
        for argument in [Argument::TopicName, Argument::TopicConfig] {
            assert_eq!(parse(&argument.with_value("it 's")), Some(argument));
        }
    }

    #[test]
    fn fields_of_released_nodes_are_recognised() {
        assert_eq!(parse("topic name 'a b'"), Some(Argument::TopicName));
        assert_eq!(parse("config 'retention.ms'"), Some(Argument::TopicConfig));
        assert_eq!(parse("replication_factor"), Some(Argument::ReplicationFactor));
        assert_eq!(parse("group 'billing'"), None);
    }
}
