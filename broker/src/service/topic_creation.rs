//! Creates topics, on request or on first use.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_proto::v1;

use super::describe::DescribeFor;
use super::topic_permissions::Grant;
use super::visible_cluster::count;
use super::{Service, TopicView, reject_internal_topic, topic_config};
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::{Node, check_topic_name};
use crate::error::BrokerError;

/// The settings of a topic to create. Zero selects the cluster's default.
#[derive(Clone, Debug, Default)]
pub(crate) struct NewTopic {
    pub(crate) partitions: u32,
    pub(crate) replication_factor: u32,
    pub(crate) config: BTreeMap<String, String>,
}

/// Permission to create one topic. A protocol obtains it before it validates its own fields,
/// because a denial takes precedence over other errors.
pub(crate) struct TopicCreation<'a> {
    service: &'a Service,
    principal: &'a Principal,
    name: &'a str,
    grant: Grant,
}

impl TopicCreation<'_> {
    /// Whether the principal may read the new topic's configuration in Kafka's terms (KIP-525).
    pub(crate) fn may_describe_configs(&self) -> bool {
        let topic = Resource::Topic(self.name);
        self.service.is_allowed(self.principal, Operation::DESCRIBE_CONFIGS, topic)
    }

    /// Validates the topic without creating it, and returns its summary. The ID is empty.
    pub(crate) fn plan(&self, topic: NewTopic) -> Result<v1::TopicSummary, BrokerError> {
        let NewTopic { partitions, replication_factor, config } = self.normalized(topic)?;
        let replicas =
            self.grant.node.check_new_topic(self.name, partitions, replication_factor)?;
        let (name, id) = (self.name.to_owned(), String::new());
        Ok(v1::TopicSummary { name, id, partitions, replication_factor: count(replicas), config })
    }

    pub(crate) async fn create(&self, topic: NewTopic) -> Result<Arc<TopicView>, BrokerError> {
        let NewTopic { partitions, replication_factor, config } = self.normalized(topic)?;
        let node = &self.grant.node;
        let created = node.create_topic(self.name, partitions, replication_factor, config).await?;
        self.audit_created();
        Ok(created)
    }

    fn audit_created(&self) {
        if self.grant.is_cluster_wide {
            let topic = Resource::Topic(self.name).to_string();
            self.service.audit_change(self.principal, topic, "created".to_owned());
        }
    }

    /// Validates the name and the configuration, and fills in the default partition count.
    fn normalized(&self, mut topic: NewTopic) -> Result<NewTopic, BrokerError> {
        reject_internal_topic(self.name)?;
        topic_config::check_and_normalize(&mut topic.config)?;
        if topic.partitions == 0 {
            topic.partitions = self.service.config.topics.default_partitions;
        }
        Ok(topic)
    }
}

impl Service {
    /// Requires CREATE on the topic or on the cluster.
    pub(crate) async fn begin_topic_creation<'a>(
        &'a self,
        principal: &'a Principal,
        name: &'a str,
    ) -> Result<TopicCreation<'a>, BrokerError> {
        let grant =
            self.authorize_on_topic_or_cluster(principal, &[Operation::CREATE], name).await?;
        Ok(TopicCreation { service: self, principal, name, grant })
    }

    pub(crate) async fn create_topic(
        &self,
        principal: &Principal,
        request: v1::TopicServiceCreateRequest,
    ) -> Result<v1::Topic, BrokerError> {
        let (name, topic) = split(request);
        let created = self.begin_topic_creation(principal, &name).await?.create(topic).await?;
        Ok(self.describe_permitted(principal, &created, DescribeFor::Health).await)
    }

    /// Returns a topic that `principal` may see. A missing one is created with the defaults, which
    /// takes the same permission as creating it explicitly.
    pub(crate) async fn topic_or_create(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Arc<TopicView>, BrokerError> {
        match self.topic_for(principal, name) {
            Err(BrokerError::UnknownTopic { .. }) => {}
            found => return found,
        }
        let creation = self.begin_topic_creation(principal, name).await?;
        let topic = self.create_with_defaults(&creation.grant.node, name).await?;
        creation.audit_created();
        Ok(topic)
    }

    /// Creates a topic on first use, or returns the one that a concurrent request has created.
    pub(super) async fn create_with_defaults(
        &self,
        node: &Node,
        name: &str,
    ) -> Result<Arc<TopicView>, BrokerError> {
        reject_internal_topic(name)?;
        check_topic_name(name)?;
        let partitions = self.config.topics.default_partitions;
        match node.create_topic(name, partitions, 0, BTreeMap::new()).await {
            Err(BrokerError::TopicExists { .. }) => {
                let topic = node.shared_view().topics.get(name).cloned();
                topic.ok_or_else(|| node.unknown_topic(name))
            }
            created => created,
        }
    }
}

/// The name and the settings in a native request.
pub(super) fn split(request: v1::TopicServiceCreateRequest) -> (String, NewTopic) {
    let v1::TopicServiceCreateRequest { name, partitions, replication_factor, config } = request;
    (name, NewTopic { partitions, replication_factor, config })
}
