//! Configuration as Kafka's tools read and change it: by resource, with Kafka's own keys.

mod broker;
mod cluster;
mod group;
mod rates;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::v1;

pub use self::rates::RateSetting;
use super::authorizer::Authorizer;
use super::authorizer::checks::decide;
use super::cluster::ClusterService;
use super::partitions::PartitionService;
use super::queues::QueueService;
use super::shared::Shared;
use super::topic_config::{self, Setting, ValueKind};
use super::topics::TopicService;
use super::{TopicView, replication_factor};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::Node;
use crate::config::Config;
use crate::error::{Argument, BrokerError};

const NOT_CONFIGURABLE: &str = "loggers cannot be configured at run time";

/// A resource that has a configuration in Kafka.
#[derive(Clone, Copy, Debug)]
pub enum ConfigResource<'a> {
    Topic(&'a str),
    /// A node by its ID, or the defaults of all nodes if empty.
    Broker(&'a str),
    Group(&'a str),
    /// A client metrics subscription.
    ClientMetrics(&'a str),
    Logger,
}

impl<'a> ConfigResource<'a> {
    fn resource(self) -> Resource<'a> {
        match self {
            Self::Topic(name) => Resource::Topic(name),
            Self::Group(name) => Resource::Group(name),
            Self::Broker(_) | Self::ClientMetrics(_) | Self::Logger => Resource::Cluster,
        }
    }
}

/// The type of a [`ConfigResource`].
#[derive(Clone, Copy, Debug)]
pub enum ConfigKind {
    Topic,
    Broker,
    Group,
    ClientMetrics,
    Logger,
}

/// A change of a configuration.
#[derive(Debug, Default)]
pub struct ConfigChange {
    pub set: BTreeMap<String, String>,
    pub unset: Vec<String>,
    pub list_changes: Vec<ListChange>,
    /// Whether `set` is the whole configuration. `unset` then has all other keys of a topic.
    is_replacement: bool,
}

/// Items to add to the list that a key holds, or to remove from it.
#[derive(Debug)]
pub struct ListChange {
    pub key: String,
    pub is_append: bool,
    /// Separated by commas.
    pub items: String,
}

impl ConfigChange {
    /// Sets these keys and resets all others. The change does not depend on the current
    /// configuration, so it also resets a key that is set concurrently.
    pub fn replacing(set: BTreeMap<String, String>) -> Self {
        let others = topic_config::key_names().filter(|key| !set.contains_key(*key));
        Self {
            unset: others.map(str::to_owned).collect(),
            set,
            list_changes: Vec::new(),
            is_replacement: true,
        }
    }

    /// Removes and returns the part that sets or resets `keys`.
    fn split_off(&mut self, keys: &[&str]) -> Self {
        Self {
            set: self.set.extract_if(.., |key, _| keys.contains(&key.as_str())).collect(),
            unset: self.unset.extract_if(.., |key| keys.contains(&key.as_str())).collect(),
            list_changes: Vec::new(),
            is_replacement: self.is_replacement,
        }
    }

    fn is_empty(&self) -> bool {
        let has_keys = !(self.set.is_empty() && self.unset.is_empty());
        !has_keys && self.list_changes.is_empty() && !self.is_replacement
    }
}

/// Describes and alters the settings of topics, groups and nodes.
pub struct ConfigService {
    node: Node,
    config: Arc<Config>,
    authorizer: Arc<Authorizer>,
    partitions: Arc<PartitionService>,
    cluster: Arc<ClusterService>,
    topics: Arc<TopicService>,
    queue_service: Arc<QueueService>,
}

impl ConfigService {
    pub(super) fn new(
        shared: &Shared,
        partitions: &Arc<PartitionService>,
        cluster: &Arc<ClusterService>,
        topics: &Arc<TopicService>,
        queue_service: &Arc<QueueService>,
    ) -> Arc<Self> {
        Arc::new(Self {
            node: shared.node.clone(),
            config: Arc::clone(&shared.config),
            authorizer: Arc::clone(&shared.authorizer),
            partitions: Arc::clone(partitions),
            cluster: Arc::clone(cluster),
            topics: Arc::clone(topics),
            queue_service: Arc::clone(queue_service),
        })
    }

    /// Returns the names of the visible resources of one kind. A group is listed if a key is set for
    /// it, whether or not it exists. Requires DESCRIBE_CONFIGS or `see` on the cluster.
    pub fn list_resources(
        &self,
        principal: &Principal,
        kind: ConfigKind,
    ) -> Result<Vec<String>, BrokerError> {
        let operation = self.config_operation(principal, Right::See, Resource::Cluster);
        self.authorizer.authorize_operation(principal, operation, Resource::Cluster, Right::See)?;
        let cluster = self.cluster.current_cluster(principal)?;
        let view = self.node.shared_view();
        let is_visible =
            |group: &&String| self.authorizer.may_see(principal, Resource::Group(group));
        Ok(match kind {
            ConfigKind::Topic => cluster.topics().map(|topic| topic.name.clone()).collect(),
            ConfigKind::Broker => cluster.nodes().map(|node| node.id.to_string()).collect(),
            ConfigKind::Group => view.configured_groups().filter(is_visible).cloned().collect(),
            ConfigKind::ClientMetrics => {
                self.node.cluster_config().subscriptions().cloned().collect()
            }
            ConfigKind::Logger => Vec::new(),
        })
    }

    pub fn describe(
        &self,
        principal: &Principal,
        target: ConfigResource<'_>,
    ) -> Result<Vec<Setting>, BrokerError> {
        let resource = target.resource();
        let operation = match target {
            ConfigResource::Group(_) => self.config_operation(principal, Right::See, resource),
            _ => Operation::DESCRIBE_CONFIGS,
        };
        self.authorizer.authorize_operation(principal, operation, resource, Right::See)?;
        match target {
            ConfigResource::Topic(name) => Ok(topic_settings(&*self.partitions.known_topic(name)?)),
            ConfigResource::Broker(id) => self.broker_settings(id),
            ConfigResource::Group(name) => self.group_settings(name),
            ConfigResource::ClientMetrics(name) => {
                cluster::check_subscription_name(name).map(|()| self.cluster_settings(name))
            }
            ConfigResource::Logger => Err(invalid_resource(NOT_CONFIGURABLE.to_owned())),
        }
    }

    pub async fn alter(
        &self,
        principal: &Principal,
        target: ConfigResource<'_>,
        change: ConfigChange,
        validate_only: bool,
    ) -> Result<(), BrokerError> {
        if let ConfigResource::Broker(id) = target {
            return self.alter_broker(principal, id, change, validate_only).await;
        }
        if let ConfigResource::ClientMetrics(name) = target {
            return self.alter_subscription(principal, name, change, validate_only).await;
        }
        if let ConfigResource::Group(name) = target {
            return self.alter_group_config(principal, name, change, validate_only).await.map(drop);
        }
        let ConfigResource::Topic(name) = target else {
            let operation = Operation::ALTER_CONFIGS;
            self.authorizer.authorize_operation(
                principal,
                operation,
                target.resource(),
                Right::Admin,
            )?;
            return Err(invalid_resource(NOT_CONFIGURABLE.to_owned()));
        };
        let node = self
            .authorizer
            .authorize_on_topic(principal, &[Operation::ALTER_CONFIGS], name)
            .await?;
        let ConfigChange { mut set, unset, list_changes, .. } = change;
        if !list_changes.is_empty() {
            // The list may just have been changed through another node.
            node.confirm_metadata().await?;
        }
        let topic = self.partitions.known_topic(name)?;
        for change in list_changes {
            let value = change.applied_to(&topic)?;
            set.insert(change.key, value);
        }
        let name = name.to_owned();
        let mut request = v1::TopicServiceUpdateRequest { name, set, unset, partitions: 0 };
        match validate_only {
            true => self.topics.check_update(&mut request).map(drop),
            false => {
                self.topics.apply_update(principal, &node, request, Vec::new()).await.map(drop)
            }
        }
    }

    /// Returns the operation to check for reading (`see`) or changing (`admin`) a configuration.
    ///
    /// Except on topics, these permissions are not stored with Kafka's operations on configurations.
    /// The permission therefore stands in, unless a rule decides Kafka's operation.
    fn config_operation(
        &self,
        principal: &Principal,
        right: Right,
        resource: Resource<'_>,
    ) -> Operation {
        let of_kafka = match right {
            Right::Admin => Operation::ALTER_CONFIGS,
            _ => Operation::DESCRIBE_CONFIGS,
        };
        let (access, of_right) = (self.authorizer.access(), right.required_operation());
        let decision = |operation| decide(&access, principal, operation, resource);
        match (decision(of_kafka), decision(of_right)) {
            (Err(None), Ok(())) => of_right,
            _ => of_kafka,
        }
    }
}

impl ListChange {
    /// The new value of the list.
    fn applied_to(&self, topic: &TopicView) -> Result<String, BrokerError> {
        let settings = topic_settings(topic);
        let list = settings.iter().find(|it| it.name == self.key && it.kind == ValueKind::List);
        let list = list.ok_or_else(|| self.not_a_list())?;
        Ok(changed_list(&list.value, self.is_append, &self.items))
    }

    fn not_a_list(&self) -> BrokerError {
        Argument::TopicConfig
            .error_for(&self.key, "is not a list, so items cannot be appended or subtracted")
    }
}

fn topic_settings(topic: &TopicView) -> Vec<Setting> {
    topic_config::settings(&topic.config, replication_factor(topic))
}

fn changed_list(list: &str, is_append: bool, items: &str) -> String {
    let split = |text: &str| -> Vec<String> {
        let items = text.split(',').map(|item| item.trim().to_owned());
        items.filter(|item| !item.is_empty()).collect()
    };
    let (mut list, items) = (split(list), split(items));
    for item in items {
        if !is_append {
            list.retain(|kept| *kept != item);
        } else if !list.contains(&item) {
            list.push(item);
        }
    }
    list.join(",")
}

fn invalid_resource(why: String) -> BrokerError {
    BrokerError::InvalidArgument { field: "resource".to_owned(), why }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn list_items_are_appended_and_subtracted() {
        assert_eq!(changed_list("compact", true, "delete"), "compact,delete");
        assert_eq!(changed_list("delete, compact", true, "delete"), "delete,compact");
        assert_eq!(changed_list("compact,delete", false, "delete,other"), "compact");
        assert_eq!(changed_list("", true, "0:1,1:2"), "0:1,1:2");
    }
}
