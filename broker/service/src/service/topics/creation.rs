//! Creates topics, on request or on first use.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_wire::v1;

use super::TopicService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster::check_topic_name;
use crate::error::BrokerError;
use crate::service::authorizer::topics::Grant;
use crate::service::{NodeId, TopicView, count, is_internal, reject_internal_topic, topic_config};

/// The settings of a topic to create. Zero selects the cluster's default.
#[derive(Clone, Debug, Default)]
pub struct NewTopic {
    pub partitions: u32,
    pub replication_factor: u32,
    /// The first nodes of each partition. If it is empty, the cluster chooses all of them.
    pub assignment: Vec<Vec<NodeId>>,
    pub config: BTreeMap<String, String>,
}

/// Permission to create one topic. A protocol obtains it before it validates its own fields,
/// because a denial takes precedence over other errors.
pub struct TopicCreation<'a> {
    service: &'a TopicService,
    principal: &'a Principal,
    name: &'a str,
    grant: Grant,
}

impl TopicCreation<'_> {
    /// Whether the principal may read the new topic's configuration in Kafka's terms (KIP-525).
    pub fn may_describe_configs(&self) -> bool {
        let topic = Resource::Topic(self.name);
        self.service.authorizer.is_allowed(self.principal, Operation::DESCRIBE_CONFIGS, topic)
    }

    /// Validates the topic without creating it, and returns its summary. The ID is empty.
    pub fn plan(&self, topic: NewTopic) -> Result<v1::TopicSummary, BrokerError> {
        let follows_default_replicas = topic.replication_factor == 0;
        let (NewTopic { partitions, config, .. }, replication_factor) = self.validated(topic)?;
        let (name, id) = (self.name.to_owned(), String::new());
        Ok(v1::TopicSummary {
            name,
            id,
            partitions,
            replication_factor,
            config,
            follows_default_replicas,
        })
    }

    /// Returns the summary of the topic that was created.
    pub fn summary(&self, topic: &TopicView) -> v1::TopicSummary {
        super::update::summary(&self.service.node.shared_view(), topic)
    }

    pub async fn create(&self, topic: NewTopic) -> Result<Arc<TopicView>, BrokerError> {
        let created = async {
            let (NewTopic { partitions, replication_factor, assignment, config }, _) =
                self.validated(topic)?;
            self.grant
                .node
                .create_assigned_topic(
                    self.name,
                    partitions,
                    replication_factor,
                    assignment,
                    config,
                )
                .await
        };
        let created = created.await;
        match &created {
            Ok(_) => self.audit_created(),
            // Without a metadata majority, the rejection cannot be recorded either.
            Err(
                BrokerError::TopicExists { .. }
                | BrokerError::NotReady { .. }
                | BrokerError::OutcomeUnknown { .. },
            ) => {}
            Err(error) => self.reject(&error.to_string()).await,
        }
        created
    }

    /// Records that the request was rejected, so that no node creates the topic on first use.
    /// Frameworks log the error and then publish, and the defaults could delete their records.
    pub async fn reject(&self, why: &str) {
        let topic = self.name;
        if is_internal(topic) || check_topic_name(topic).is_err() {
            return;
        }
        match self.grant.node.reject_topic(topic).await {
            Ok(()) => tracing::warn!(
                topic,
                why,
                "a request to create a topic was rejected; it will not be created automatically"
            ),
            Err(error) => {
                tracing::warn!(topic, why, %error, "a request to create a topic was rejected, but it may still be created automatically")
            }
        }
    }

    fn audit_created(&self) {
        if self.grant.is_cluster_wide {
            let topic = Resource::Topic(self.name).to_string();
            self.service.authorizer.audit_change(self.principal, topic, "created".to_owned());
        }
    }

    /// Returns the topic with its settings in stored form and its partition count filled in, and
    /// the number of replicas that it gets.
    fn validated(&self, mut topic: NewTopic) -> Result<(NewTopic, u32), BrokerError> {
        let node = &self.grant.node;
        reject_internal_topic(self.name)?;
        if topic.partitions == 0 {
            topic.partitions = self.service.config.topics.default_partitions;
        }
        // As in Kafka, an existing topic is reported before invalid settings. Applications that
        // create their topics at every start rely on that error.
        let replicas =
            node.check_new_topic(self.name, topic.partitions, topic.replication_factor)?;
        topic_config::check_and_normalize(&mut topic.config)?;
        topic_config::check_combination(&topic.config)?;
        topic_config::check_replicas(&topic.config, count(replicas))?;
        topic_config::check_level(&topic.config, node.feature_level())?;
        let has_store = self.service.config.remote.is_configured();
        topic_config::check_tiering(self.name, &topic.config, has_store)?;
        Ok((topic, count(replicas)))
    }
}

impl TopicService {
    /// Requires CREATE on the topic or on the cluster.
    pub async fn begin_creation<'a>(
        &'a self,
        principal: &'a Principal,
        name: &'a str,
    ) -> Result<TopicCreation<'a>, BrokerError> {
        let grant = self
            .authorizer
            .authorize_on_topic_or_cluster(principal, &[Operation::CREATE], name)
            .await?;
        Ok(TopicCreation { service: self, principal, name, grant })
    }

    pub async fn create(
        &self,
        principal: &Principal,
        request: v1::TopicServiceCreateRequest,
    ) -> Result<v1::Topic, BrokerError> {
        let (name, topic) = split(request);
        let created = self.begin_creation(principal, &name).await?.create(topic).await?;
        Ok(self.partitions.describe_started(principal, &created).await)
    }

    /// Returns a topic that `principal` may see. A missing one is created with the defaults, which
    /// takes the same permission as creating it explicitly.
    pub async fn get_or_create(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<Arc<TopicView>, BrokerError> {
        match self.partitions.topic_for(principal, name) {
            Err(BrokerError::UnknownTopic { .. }) => {}
            found => return found,
        }
        let creation = self.begin_creation(principal, name).await?;
        let topic = self.partitions.create_with_defaults(&creation.grant.node, name).await?;
        creation.audit_created();
        Ok(topic)
    }
}

/// The name and the settings in a native request.
pub(super) fn split(request: v1::TopicServiceCreateRequest) -> (String, NewTopic) {
    let v1::TopicServiceCreateRequest { name, partitions, replication_factor, config } = request;
    (name, NewTopic { partitions, replication_factor, assignment: Vec::new(), config })
}
