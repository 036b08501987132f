//! Finds the partitions that need a recovery, and the events that one has given up.

mod compare;

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_wire::v1;

use super::authorizer::Authorizer;
use super::consume::ConsumeService;
use super::partitions::PartitionService;
use super::partitions::describe::{DescribeFor, offset_range};
use super::remote::RemoteService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::Node;
use crate::error::BrokerError;

pub struct RecoveryService {
    pub(super) node: Node,
    pub(super) authorizer: Arc<Authorizer>,
    pub(super) partitions: Arc<PartitionService>,
    pub(super) consume: Arc<ConsumeService>,
    pub(super) remote: Arc<RemoteService>,
}

impl RecoveryService {
    /// Lists the partitions of `topic`, or of all topics, that may need a recovery.
    pub async fn candidates(
        &self,
        principal: &Principal,
        topic: &str,
    ) -> Result<v1::ListRecoveryCandidatesResponse, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Cluster)?;
        // A conflict with the object store makes uploads fail.
        let uploads = self.remote.status(principal, topic).await?.partitions;
        let failing = uploads.iter().filter(|it| !it.error.is_empty());
        let failing = BTreeSet::from_iter(failing.map(|it| (&it.topic, it.partition)));
        let view = self.node.shared_view();
        let topics = view.topics.values().filter(|it| topic.is_empty() || it.name == topic);
        let topics = Vec::from_iter(topics.cloned());
        let (partitions, misassigned) = futures::join!(
            self.partitions.partitions_of(&topics, DescribeFor::EndOffsets),
            self.node.recovery().misassigned()
        );
        let groups = topics.iter().flat_map(|it| it.partitions.iter()).map(|it| it.group);
        let mut response = v1::ListRecoveryCandidatesResponse::default();
        for ((topic, state), group) in partitions.into_iter().zip(groups) {
            let is_lost =
                state.leader == 0 || offset_range(&state).is_none() || misassigned.contains(&group);
            let (partition, needs_conflict) = (state.partition, !is_lost);
            if self.authorizer.reported_name(principal, &topic) != topic {
                response.hidden_partitions += u32::from(is_lost);
            } else if is_lost
                || !state.quarantined.is_empty()
                || failing.contains(&(&topic, partition))
            {
                response.candidates.push(v1::RecoveryCandidate {
                    topic,
                    partition,
                    needs_conflict,
                });
            }
        }
        Ok(response)
    }

    /// Compares a copy that was set aside with its partition.
    pub async fn compare(
        &self,
        principal: &Principal,
        request: v1::CompareSetAsideRequest,
    ) -> Result<v1::CompareSetAsideResponse, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        self.authorizer.authorize(principal, Right::Admin, Resource::Cluster)?;
        let mut copy = request.copy.unwrap_or_default();
        if let Err(error) = self.find_losses(&mut copy, request.reads_all).await {
            copy.error = format!("it cannot be compared with its partition: {error}");
        }
        Ok(v1::CompareSetAsideResponse { copy: Some(copy) })
    }
}
