//! The records of `__schemas`.
//!
//! A removal is a value, not a tombstone: compaction drops tombstones after a day, and a node that
//! was cut off for longer would then miss the removal.

use bytes::Bytes;
use highwater_wire::internal::{StoredHighestSchemaId, StoredSchema, StoredSchemaVersion};
use highwater_wire::v1::SchemaSettings;
use prost::Message;

use crate::error::BrokerError;

/// The key of the record that each leader writes before it loads the partition.
pub(super) const LEADERSHIP_KEY: &str = "leader";
const HIGHEST_ID_KEY: &str = "highest-id";

/// One record.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Change {
    HighestId(StoredHighestSchemaId),
    Schema {
        id: i32,
        stored: StoredSchema,
    },
    Version {
        subject: String,
        version: i32,
        stored: StoredSchemaVersion,
    },
    /// An empty subject means the whole registry.
    Settings {
        subject: String,
        settings: SchemaSettings,
    },
}

impl Change {
    /// Returns the record's key and value.
    pub(super) fn encode(&self) -> (Bytes, Bytes) {
        let (key, value) = match self {
            Self::HighestId(stored) => (HIGHEST_ID_KEY.to_owned(), stored.encode_to_vec()),
            Self::Schema { id, stored } => (format!("schema/{id}"), stored.encode_to_vec()),
            Self::Version { subject, version, stored } => {
                (format!("version/{version}/{subject}"), stored.encode_to_vec())
            }
            Self::Settings { subject, settings } => {
                (format!("settings/{subject}"), settings.encode_to_vec())
            }
        };
        (key.into(), value.into())
    }

    /// Returns `None` for a record that changes nothing, or whose kind a later version added.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Result<Option<Self>, BrokerError> {
        let key = String::from_utf8_lossy(key);
        let decoded = match key.split_once('/').unwrap_or((&key, "")) {
            (HIGHEST_ID_KEY, _) => Message::decode(value).ok().map(Self::HighestId),
            ("schema", id) => (id.parse().ok().zip(Message::decode(value).ok()))
                .map(|(id, stored)| Self::Schema { id, stored }),
            ("version", rest) => rest.split_once('/').and_then(|(version, subject)| {
                let (version, stored) = (version.parse().ok()?, Message::decode(value).ok()?);
                Some(Self::Version { subject: subject.to_owned(), version, stored })
            }),
            ("settings", subject) => (Message::decode(value).ok())
                .map(|settings| Self::Settings { subject: subject.to_owned(), settings }),
            _ => return Ok(None),
        };
        let invalid = || BrokerError::Internal(format!("the schema record {key:?} is invalid"));
        decoded.map(Some).ok_or_else(invalid)
    }
}
