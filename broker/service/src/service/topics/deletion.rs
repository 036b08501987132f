//! Deletes topics, and records at the start of a partition.

use futures::StreamExt;
use highwater_wire::internal::metadata_command::Command;
use highwater_wire::{internal, v1};
use uuid::Uuid;

use super::TopicService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource};
use crate::cluster;
use crate::cluster::forwarding::RetryMode;
use crate::error::BrokerError;
use crate::replica::Visibility;
use crate::service::authorizer::topics::Grant;
use crate::service::error::CallError;
use crate::service::topic_config::TopicConfig;
use crate::service::{reject_internal_topic, wire_offset, with_deferred_inputs};

/// The partitions of one request that are trimmed together, so that they share a sync.
const TRIM_CONCURRENCY: usize = 64;

/// The outcome of deleting a topic by its ID.
pub struct DeletionById {
    /// The topic's name, if the principal may know it.
    pub name: Option<String>,
    pub outcome: Result<(), BrokerError>,
}

impl TopicService {
    /// Deletes a topic and returns the ID that it had. As in Kafka, this requires DELETE on the
    /// cluster, or DELETE and DESCRIBE on the topic.
    pub async fn delete(&self, principal: &Principal, name: &str) -> Result<String, BrokerError> {
        let operations = [Operation::DELETE, Operation::DESCRIBE];
        let grant =
            self.authorizer.authorize_on_topic_or_cluster(principal, &operations, name).await?;
        reject_internal_topic(name)?;
        let id = self.node.topic(name, "")?.id.clone();
        self.propose_deletion(principal, &grant, name, id.clone()).await?;
        Ok(id)
    }

    /// Deletes the topic with this ID; `None` if there is none. DESCRIBE is not required.
    pub async fn delete_by_id(&self, principal: &Principal, id: Uuid) -> Option<DeletionById> {
        let name = self.topic_names.find(&self.node.shared_view(), id)?;
        let operations = [Operation::DELETE];
        Some(
            match self.authorizer.authorize_on_topic_or_cluster(principal, &operations, &name).await
            {
                Ok(grant) => {
                    let outcome =
                        self.propose_deletion(principal, &grant, &name, id.to_string()).await;
                    DeletionById { name: Some(name), outcome }
                }
                Err(error) if self.authorizer.may_see(principal, Resource::Topic(&name)) => {
                    DeletionById { name: Some(name), outcome: Err(error) }
                }
                // The usual message would name the topic.
                Err(BrokerError::NotAllowed { .. }) => {
                    let why = format!("{principal} may not delete the topic with ID {id}");
                    DeletionById { name: None, outcome: Err(BrokerError::NotAllowed { why }) }
                }
                Err(error) => DeletionById { name: None, outcome: Err(error) },
            },
        )
    }

    async fn propose_deletion(
        &self,
        principal: &Principal,
        grant: &Grant,
        name: &str,
        id: String,
    ) -> Result<(), BrokerError> {
        reject_internal_topic(name)?;
        let delete = internal::DeleteTopic { name: name.to_owned(), id };
        grant.node.propose_command(cluster::command(Command::DeleteTopic(delete))).await?;
        if grant.is_cluster_wide {
            self.authorizer.audit_change(
                principal,
                Resource::Topic(name).to_string(),
                "deleted".to_owned(),
            );
        }
        Ok(())
    }

    /// Deletes the records before a position, wherever the partition's leader is.
    pub async fn trim(
        &self,
        principal: &Principal,
        request: &v1::TopicServiceTrimRequest,
    ) -> Result<v1::TopicServiceTrimResponse, CallError> {
        self.authorize_trim(principal, &request.name).await?;
        let local = || self.trim_here(request);
        self.node
            .call_leader(RetryMode::AtMostOnce, None, local, |calls, to| {
                calls.forward_trim(to, request.clone())
            })
            .await
    }

    /// Trims partitions that this node leads, and returns the new start of each.
    pub async fn trim_led_partitions(
        &self,
        principal: &Principal,
        name: &str,
        positions: Vec<(u32, v1::Position)>,
    ) -> Result<Vec<Result<i64, BrokerError>>, BrokerError> {
        self.authorize_trim(principal, name).await?;
        let trim = |(partition, to)| async move {
            let request =
                v1::TopicServiceTrimRequest { name: name.to_owned(), partition, to: Some(to) };
            self.trim_here(&request).await.map(|trimmed| trimmed.log_start_offset)
        };
        let starts = futures::stream::iter(positions).map(trim).buffered(TRIM_CONCURRENCY);
        Ok(with_deferred_inputs(starts.collect()).await)
    }

    /// Unlike deleting a topic, deleting records is not covered by DELETE on the cluster.
    async fn authorize_trim(&self, principal: &Principal, name: &str) -> Result<(), BrokerError> {
        self.authorizer.authorize_on_topic(principal, &[Operation::DELETE], name).await?;
        reject_internal_topic(name)
    }

    /// Trims a partition that this node leads; a forwarded request ends here.
    pub async fn trim_here(
        &self,
        request: &v1::TopicServiceTrimRequest,
    ) -> Result<v1::TopicServiceTrimResponse, BrokerError> {
        let position = request.to.as_ref().filter(|position| position.at.is_some());
        let position = position.ok_or_else(|| BrokerError::InvalidArgument {
            field: "to".to_owned(),
            why: "specify the first event to keep".to_owned(),
        })?;
        let (topic, handle) = self.node.route(&request.name, "", request.partition)?;
        self.node.confirm_writable(&topic.name).await?;
        check_trimmable(&topic)?;
        // An open transaction hides later records from readers, but must not keep them from deletion.
        let to_offset = handle.resolve_visible(position, Visibility::Uncommitted).await?;
        let log_start_offset = wire_offset(handle.trim_and_erase(to_offset).await?);
        Ok(v1::TopicServiceTrimResponse { log_start_offset })
    }
}

/// Fails for a topic that only compaction may shrink.
pub(in crate::service) fn check_trimmable(topic: &cluster::TopicView) -> Result<(), BrokerError> {
    let config = TopicConfig::read(&topic.config);
    if config.compact && !config.delete {
        return Err(BrokerError::InvalidArgument {
            field: "name".to_owned(),
            why: format!(
                "'{}' is compacted and keeps the last event of each key; publish tombstones (keys without a value) instead",
                topic.name
            ),
        });
    }
    Ok(())
}
