//! Finds topics by name or ID, and creates them on first use.
//!
//! Permission is checked before existence, so the result for a hidden topic does not depend on
//! whether it exists.

use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::RwLock;
use uuid::Uuid;

use super::PartitionService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::{Node, SharedView, check_topic_name};
use crate::error::BrokerError;
use crate::service::{TopicView, reject_internal_topic};

/// Operations that Kafka allows by topic ID even where DESCRIBE is denied.
const OPERATIONS_BY_ID: [Operation; 2] = [Operation::READ, Operation::WRITE];

/// Caches the names of topics that were looked up by ID. Each hit is verified against the view.
#[derive(Debug, Default)]
pub(in crate::service) struct TopicNames(RwLock<HashMap<Uuid, String>>);

impl TopicNames {
    pub(in crate::service) fn find(&self, view: &SharedView, id: Uuid) -> Option<String> {
        let text = id.to_string();
        let has_id = |name: &String| view.topics.get(name).is_some_and(|topic| topic.id == text);
        if let Some(name) = self.0.read().get(&id).filter(|name| has_id(name)) {
            return Some(name.clone());
        }
        let found = view.topics.values().find(|topic| topic.id == text)?.name.clone();
        let mut known = self.0.write();
        if known.len() > 2 * view.topics.len() {
            // Most entries belong to deleted topics.
            known.clear();
        }
        known.insert(id, found.clone());
        Some(found)
    }
}

/// Why a topic ID was not resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicIdError {
    Unknown,
    /// The principal may not learn the name. IDs themselves are not secret, as in Kafka.
    Hidden,
}

impl PartitionService {
    /// Returns a topic that `principal` may see. A denial is an error, and is audited.
    pub fn topic_for(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Arc<TopicView>, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Topic(name))?;
        self.known_topic(name)
    }

    /// Returns a topic if it exists and `principal` may see it. Nothing is audited.
    pub fn visible_topic(&self, principal: &Principal, name: &str) -> Option<Arc<TopicView>> {
        let topic = self.node.shared_view().topics.get(name).cloned();
        topic.filter(|_| self.authorizer.may_see(principal, Resource::Topic(name)))
    }

    /// Returns the name of a topic that `principal` may see, read or write.
    pub fn topic_name_by_id(
        &self,
        principal: &Principal,
        id: Uuid,
    ) -> Result<String, TopicIdError> {
        let name = self.topic_names.find(&self.node.shared_view(), id);
        let name = name.ok_or(TopicIdError::Unknown)?;
        let topic = Resource::Topic(&name);
        let allows = |operation| self.authorizer.is_allowed(principal, operation, topic);
        if !self.authorizer.may_see(principal, topic) && !OPERATIONS_BY_ID.into_iter().any(allows) {
            // The denial is audited under the name; its message must not reach the client.
            self.authorizer
                .authorize(principal, Right::See, topic)
                .map_err(|_| TopicIdError::Hidden)?;
        }
        Ok(name)
    }

    /// Returns a topic without authorization. An invalid name is reported as such.
    pub(in crate::service) fn known_topic(
        &self,
        name: &str,
    ) -> Result<Arc<TopicView>, BrokerError> {
        self.node.topic(name, "").map_err(|error| match error {
            BrokerError::UnknownTopic { .. } => check_topic_name(name).err().unwrap_or(error),
            error => error,
        })
    }

    /// Returns a topic, creating a missing one if `may_create` and `topics.auto_create` are set.
    /// `id` is the topic ID that the caller expects, or empty for any.
    pub(in crate::service) async fn topic(
        &self,
        name: &str,
        id: &str,
        may_create: bool,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let found = self.node.topic(name, id);
        let is_missing = matches!(found, Err(BrokerError::UnknownTopic { .. }));
        if !(is_missing && may_create && self.config.topics.auto_create) {
            return found;
        }
        self.create_with_defaults(&self.node, name).await
    }

    /// Creates a topic on first use, or returns the one that a concurrent request has created. A
    /// topic whose explicit creation was rejected stays unknown.
    pub(in crate::service) async fn create_with_defaults(
        &self,
        node: &Node,
        name: &str,
    ) -> Result<Arc<TopicView>, BrokerError> {
        reject_internal_topic(name)?;
        check_topic_name(name)?;
        let partitions = self.config.topics.default_partitions;
        match node.auto_create_topic(name, partitions).await {
            Err(BrokerError::TopicExists { .. }) => {
                let topic = node.shared_view().topics.get(name).cloned();
                topic.ok_or_else(|| node.unknown_topic(name))
            }
            created => created,
        }
    }
}
