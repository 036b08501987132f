//! The parts of a record that can have a schema, and the subjects that serializers use for them.

use bytes::Bytes;
use highwater_wire::schema::{Framed, KEY_SCHEMA_HEADER, VALUE_SCHEMA_HEADER};
use highwater_wire::v1;

/// The part of a record that a schema describes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Part {
    Key,
    Value,
}

impl Part {
    pub const BOTH: [Self; 2] = [Self::Key, Self::Value];

    pub(super) fn data(self, record: &v1::FetchedRecord) -> Option<&Bytes> {
        match self {
            Self::Key => record.key.as_ref(),
            Self::Value => record.value.as_ref(),
        }
    }

    pub(super) fn data_mut(self, record: &mut v1::Record) -> &mut Option<Bytes> {
        match self {
            Self::Key => &mut record.key,
            Self::Value => &mut record.value,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Key => "key",
            Self::Value => "value",
        }
    }

    /// Returns the header that can identify the schema instead of a prefix.
    pub fn header_name(self) -> &'static str {
        match self {
            Self::Key => KEY_SCHEMA_HEADER,
            Self::Value => VALUE_SCHEMA_HEADER,
        }
    }

    pub(super) fn header(self, record: &v1::FetchedRecord) -> Option<&[u8]> {
        record.headers.iter().rfind(|header| header.key == self.header_name())?.value.as_deref()
    }

    pub fn framed(self, record: &v1::FetchedRecord) -> Option<Framed<'_>> {
        Framed::parse(self.header(record), self.data(record)?)
    }

    /// Returns the subject that serializers use by default.
    pub(super) fn subject(self, topic: &str) -> String {
        [topic, "-", self.name()].concat()
    }
}

/// Whether a subject is `TOPIC-key`, `TOPIC-value` or `TOPIC-RECORD`. A record's name has no
/// hyphen, so `orders-eu-value` belongs to the topic `orders-eu`.
pub fn is_subject_of_topic(subject: &str, topic: &str) -> bool {
    subject.rsplit_once('-').is_some_and(|(prefix, _)| prefix == topic)
}
