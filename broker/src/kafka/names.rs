//! Topics by name or by id: newer versions of the protocol say the one, older ones the other.
//!
//! Owns: which is which. A topic that was deleted and made again has another id: who asks by the old one is told so. Never: what is done with a
//! topic.

use std::collections::HashMap;

use parking_lot::RwLock;
use uuid::Uuid;

use super::wire::{Malformed, Reader, Writer};
use super::{Kafka, errors};
use crate::service::SharedView;

/// Names that were looked for by id. The id decides: a name only says where to look first.
#[derive(Debug, Default)]
pub(super) struct KnownNames(RwLock<HashMap<Uuid, String>>);

/// A topic as a request calls it, and as it is to be called in the answer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Named {
    /// Empty if nothing has its id.
    pub(super) name: String,
    pub(super) id: Option<Uuid>,
}

impl Named {
    pub(super) fn write(&self, out: &mut Writer) {
        match self.id {
            Some(id) => out.uuid(id),
            None => out.string(&self.name),
        }
    }

    /// The code for what goes wrong with it: that its id is nobody's is another thing to a client than a name that is.
    pub(super) fn code(&self, code: i16) -> i16 {
        match self.id {
            Some(_) if self.name.is_empty() => errors::UNKNOWN_TOPIC_ID,
            _ => code,
        }
    }
}

impl KnownNames {
    fn of(&self, view: &SharedView, id: Uuid) -> Option<String> {
        let text = id.to_string();
        let has_it = |name: &String| view.topics.get(name).is_some_and(|topic| topic.id == text);
        if let Some(name) = self.0.read().get(&id).filter(|name| has_it(name)) {
            return Some(name.clone());
        }
        let found = view.topics.values().find(|topic| topic.id == text)?.name.clone();
        let mut known = self.0.write();
        if known.len() > 2 * view.topics.len() {
            // Most of them are of topics that are gone.
            known.clear();
        }
        known.insert(id, found.clone());
        Some(found)
    }
}

impl Kafka {
    /// The name of the topic with this id.
    pub(super) fn name_of(&self, id: Uuid) -> Option<String> {
        self.names.of(&self.service.node.shared_view(), id)
    }

    /// Reads what a request calls a topic.
    pub(super) fn named(&self, by_id: bool, body: &mut Reader) -> Result<Named, Malformed> {
        if !by_id {
            return Ok(Named { name: body.string()?, id: None });
        }
        let id = body.uuid()?;
        Ok(Named { name: self.name_of(id).unwrap_or_default(), id: Some(id) })
    }

    /// What an answer calls a topic of which only the name is known.
    pub(super) fn renamed(&self, by_id: bool, name: String) -> Named {
        let view = self.service.node.shared_view();
        let id = view.topics.get(&name).and_then(|topic| Uuid::parse_str(&topic.id).ok());
        Named { name, id: by_id.then(|| id.unwrap_or_default()) }
    }
}
