//! What may become of a topic. Owns: the checks before anything is proposed. Never: placement, or the metadata group's rules.

use std::sync::Arc;

use highwater_proto::deletion::Deletion;
use highwater_proto::v1::topic_service_plan_request::Change;
use highwater_proto::{internal, v1};

use super::error::{CallError, from_peer};
use super::{DescribeFor, Service, reject_internal_topic, replication_factor, wire_offset};
use crate::access::{Principal, Resource};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{self, TopicView, topic_config};
use crate::error::BrokerError;

/// A topic as lists show it.
pub(crate) fn summary(topic: &TopicView) -> v1::TopicSummary {
    v1::TopicSummary {
        name: topic.name.clone(),
        id: topic.id.clone(),
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
        replication_factor: replication_factor(topic),
        config: topic.config.clone(),
    }
}

impl Service {
    pub(crate) async fn create_topic(
        &self,
        mut request: v1::TopicServiceCreateRequest,
    ) -> Result<v1::Topic, CallError> {
        reject_internal_topic(&request.name)?;
        topic_config::check_and_settle(&mut request.config)?;
        let partitions = match request.partitions {
            0 => self.config.topics.default_partitions,
            partitions => partitions,
        };
        let replicas = request.replication_factor;
        let created =
            self.node.create_topic(&request.name, partitions, replicas, request.config).await?;
        Ok(self.describe_topic(&created, DescribeFor::Health).await)
    }

    /// Whether a topic could be created, as far as that can be known before; answers with what it would be.
    pub(crate) fn check_new_topic(
        &self,
        mut request: v1::TopicServiceCreateRequest,
    ) -> Result<v1::TopicServiceCreateRequest, CallError> {
        reject_internal_topic(&request.name)?;
        topic_config::check_and_settle(&mut request.config)?;
        if request.partitions == 0 {
            request.partitions = self.config.topics.default_partitions;
        }
        let v1::TopicServiceCreateRequest { name, partitions, replication_factor, .. } = &request;
        let replicas = self.node.check_new_topic(name, *partitions, *replication_factor)?;
        request.replication_factor = u32::try_from(replicas).unwrap_or(u32::MAX);
        Ok(request)
    }

    /// Whether a topic could be changed like this; answers with the topic as it is. Values are written as they will be kept.
    pub(crate) fn check_update(
        &self,
        request: &mut v1::TopicServiceUpdateRequest,
    ) -> Result<Arc<TopicView>, BrokerError> {
        let v1::TopicServiceUpdateRequest { name, set, unset, partitions } = request;
        reject_internal_topic(name)?;
        let topic = self.node.topic(name, "")?;
        topic_config::check_and_settle(set)?;
        topic_config::check_names(unset)?;
        if let Some(both) = unset.iter().find(|key| set.contains_key(*key)) {
            return Err(BrokerError::InvalidArgument {
                field: format!("config '{both}'"),
                why: "cannot be set and unset in the same request".to_owned(),
            });
        }
        topic_config::check_change(&topic.config, set, unset)?;
        if *partitions > 0 {
            cluster::check_partitions(&topic, *partitions)?;
        }
        Ok(topic)
    }

    /// Validates a change, and returns the resulting topic and the records that it would delete.
    pub(crate) async fn plan_topic(
        &self,
        change: Change,
    ) -> Result<(v1::TopicSummary, Deletion), CallError> {
        match change {
            Change::Create(request) => {
                let new = self.check_new_topic(request)?;
                let v1::TopicServiceCreateRequest { name, partitions, replication_factor, config } =
                    new;
                let id = String::new();
                let planned = v1::TopicSummary { name, id, partitions, replication_factor, config };
                Ok((planned, Deletion::default()))
            }
            Change::Update(mut request) => {
                let topic = self.check_update(&mut request)?;
                let mut planned = summary(&topic);
                planned.partitions = planned.partitions.max(request.partitions);
                planned.config.retain(|key, _| !request.unset.contains(key));
                planned.config.extend(request.set);
                let deletion = self.preview_deletion(&topic, &planned.config).await;
                Ok((planned, deletion))
            }
        }
    }

    pub(crate) async fn update_topic(
        &self,
        caller: &Principal,
        mut request: v1::TopicServiceUpdateRequest,
    ) -> Result<v1::Topic, CallError> {
        // What cannot be is refused before anything is changed.
        let before = self.check_update(&mut request)?;
        let change = change_in_words(&before, &request);
        let v1::TopicServiceUpdateRequest { name, set, unset, partitions } = request;
        let update =
            internal::UpdateTopic { name: name.clone(), set, unset, id: before.id.clone() };
        self.propose(internal::metadata_command::Command::UpdateTopic(update)).await?;
        if partitions > 0 {
            self.node.add_partitions(&name, partitions).await?;
        }
        self.note_change(caller, Resource::Topic(&name).to_string(), change);
        let topic = self.topic(&name, "", false).await?;
        Ok(self.describe_topic(&topic, DescribeFor::Health).await)
    }

    /// Answers with the id the topic had.
    pub(crate) async fn delete_topic(&self, name: String) -> Result<String, CallError> {
        reject_internal_topic(&name)?;
        let topic = self.topic(&name, "", false).await?;
        let delete = internal::DeleteTopic { name, id: topic.id.clone() };
        self.propose(internal::metadata_command::Command::DeleteTopic(delete)).await?;
        Ok(topic.id.clone())
    }

    async fn propose(
        &self,
        command: internal::metadata_command::Command,
    ) -> Result<internal::MetadataOutcome, BrokerError> {
        self.node.propose_metadata(cluster::command(command)).await
    }

    pub(crate) async fn trim_at_leader(
        &self,
        request: &v1::TopicServiceTrimRequest,
    ) -> Result<v1::TopicServiceTrimResponse, CallError> {
        reject_internal_topic(&request.name)?;
        let leader = match self.trim_here(request).await {
            Err(BrokerError::NotLeader { leader: Some(leader) }) if leader != self.node.id() => {
                leader
            }
            outcome => return Ok(outcome?),
        };
        let address = self.internal_address_of(leader)?;
        self.calls.forward_trim(&address, request.clone()).await.map_err(from_peer)
    }

    /// Trims a partition that this node leads; what other nodes pass on ends here.
    pub(crate) async fn trim_here(
        &self,
        request: &v1::TopicServiceTrimRequest,
    ) -> Result<v1::TopicServiceTrimResponse, BrokerError> {
        let position = request.to.as_ref().filter(|position| position.at.is_some());
        let position = position.ok_or_else(|| BrokerError::InvalidArgument {
            field: "to".to_owned(),
            why: "say which record is the first to keep".to_owned(),
        })?;
        self.topic(&request.name, "", false).await?;
        let (topic, handle) = self.node.route(&request.name, "", request.partition)?;
        if !TopicConfig::read(&topic.config).delete {
            return Err(BrokerError::InvalidArgument {
                field: "name".to_owned(),
                why: format!(
                    "'{}' is compacted and keeps the last record of each key; publish tombstones (keys without a value) instead",
                    request.name
                ),
            });
        }
        let to_offset = handle.resolve(position).await?;
        let log_start_offset = wire_offset(handle.trim(to_offset).await?);
        Ok(v1::TopicServiceTrimResponse { log_start_offset })
    }
}

/// What a change does to a topic: each value as it was and as it is.
fn change_in_words(before: &TopicView, request: &v1::TopicServiceUpdateRequest) -> String {
    let was = |key: &String| before.config.get(key).map_or("default", String::as_str);
    let set = request.set.iter().map(|(key, value)| format!("{key} {} -> {value}", was(key)));
    let unset = request.unset.iter().map(|key| format!("{key} {} -> default", was(key)));
    let (count, asked) = (before.partitions.len(), request.partitions);
    let grown = (asked > 0).then(|| format!("partitions {count} -> {asked}"));
    set.chain(unset).chain(grown).collect::<Vec<_>>().join(", ")
}
