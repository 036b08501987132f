//! Topics by name or by ID: newer versions of the protocol send the ID, older ones the name.
//!
//! A topic that was deleted and created again has another ID, so the old one is unknown.

use uuid::Uuid;

use super::wire::{ProtocolError, Reader, Writer};
use super::{Kafka, errors};
use crate::service::TopicIdError;
pub(super) use crate::service::partition_number;

/// The longest topic name that is read. It exceeds every valid name, so that a mistake still gets
/// an error code.
const TOPIC_NAME_READ_BYTES_MAX: usize = 512;

/// A topic's name or ID in a request. The response must use the same form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct TopicKey {
    /// Empty if the ID was not resolved.
    pub(super) name: String,
    pub(super) id: Option<Uuid>,
    unresolved: Option<TopicIdError>,
}

/// Reads a topic's name and a list of its partitions.
pub(super) fn read_topic_partitions(
    body: &mut Reader,
) -> Result<(String, Vec<i32>), ProtocolError> {
    let topic = (read_topic_name(body)?, body.list(Reader::i32)?);
    body.tags().map(|()| topic)
}

impl TopicKey {
    pub(super) fn write(&self, out: &mut Writer) {
        match self.id {
            Some(id) => out.uuid(id),
            None => out.string(&self.name),
        }
    }

    /// The error code for this topic: `code`, unless its ID was not resolved.
    pub(super) fn code(&self, code: i16) -> i16 {
        self.unresolved.map_or(code, code_of)
    }

    /// The error message for this topic: `message`, unless its ID was not resolved.
    pub(super) fn message(&self, message: String) -> String {
        match self.id.zip(self.unresolved) {
            Some((id, TopicIdError::Unknown)) => {
                format!("no topic has the ID {id}; it may have been deleted or recreated")
            }
            Some((id, TopicIdError::Hidden)) => format!("permission denied for topic ID {id}"),
            None => message,
        }
    }
}

pub(super) fn code_of(error: TopicIdError) -> i16 {
    match error {
        TopicIdError::Unknown => errors::UNKNOWN_TOPIC_ID,
        TopicIdError::Hidden => errors::TOPIC_AUTHORIZATION_FAILED,
    }
}

/// Reads a topic's name. Its length is limited, because each partition's offset or error copies it.
pub(super) fn read_topic_name(body: &mut Reader) -> Result<String, ProtocolError> {
    let name = body.string()?;
    if name.len() > TOPIC_NAME_READ_BYTES_MAX {
        return Err(ProtocolError("a topic's name is too long"));
    }
    Ok(name)
}

impl Kafka {
    /// Reads a topic's name or ID.
    pub(super) fn read_topic_key(
        &self,
        by_id: bool,
        body: &mut Reader,
    ) -> Result<TopicKey, ProtocolError> {
        if !by_id {
            return Ok(TopicKey { name: read_topic_name(body)?, ..TopicKey::default() });
        }
        let id = body.uuid()?;
        Ok(match self.service.partitions().topic_name_by_id(&self.caller, id) {
            Ok(name) => TopicKey { name, id: Some(id), unresolved: None },
            Err(error) => TopicKey { name: String::new(), id: Some(id), unresolved: Some(error) },
        })
    }

    /// Returns the ID of a topic that exists and that the caller may see.
    pub(super) fn topic_id(&self, name: &str) -> Option<Uuid> {
        Uuid::parse_str(&self.service.partitions().visible_topic(&self.caller, name)?.id).ok()
    }

    /// Builds the key of a topic for a response, looking up its ID if `by_id` is set.
    pub(super) fn topic_key(&self, by_id: bool, name: String) -> TopicKey {
        let id = by_id.then(|| self.topic_id(&name).unwrap_or_default());
        TopicKey { name, id, unresolved: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_the_id_of_a_topic_whose_name_is_unknown() {
        let id = Uuid::from_u128(7);
        let key = |unresolved| TopicKey { name: String::new(), id: Some(id), unresolved };
        assert_eq!(key(None).message("too large".into()), "too large");
        for error in [TopicIdError::Unknown, TopicIdError::Hidden] {
            assert!(key(Some(error)).message("topic ''".into()).contains(&id.to_string()));
        }
    }
}
