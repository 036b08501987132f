//! Routes leadership transfers and elections to a partition's current leader.
//!
//! The leader's replica decides whether the target is eligible.

use highwater_proto::{internal, v1};

use super::Service;
use super::error::{CallError, from_peer};
use crate::access::Principal;
use crate::cluster::{NodeId, PartitionView, TopicView};
use crate::error::BrokerError;

/// The outcome of an election for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Election {
    Elected,
    NotNeeded,
    /// An unclean election was requested, but a replica that lacks acknowledged records is never
    /// elected.
    NoEligibleLeader,
}

/// Outcomes by topic and partition.
type Elections = Vec<(String, Vec<(i32, Result<Election, CallError>)>)>;

impl Service {
    /// Transfers the leadership of a partition, and returns the new leader.
    pub(crate) async fn transfer_leadership(
        &self,
        principal: &Principal,
        request: &v1::TransferLeadershipRequest,
    ) -> Result<NodeId, CallError> {
        self.authorize_on_cluster(principal).await?;
        self.retry_until_leader(|| self.transfer(request)).await
    }

    /// Hands the `wanted` partitions, or all, to their preferred leaders.
    pub(crate) async fn elect_leaders(
        &self,
        principal: &Principal,
        wanted: Option<&[(String, Vec<i32>)]>,
        is_unclean: bool,
    ) -> Result<Elections, BrokerError> {
        self.authorize_on_cluster(principal).await?;
        let all = || {
            let view = self.node.shared_view();
            let indexes = |count| (0..).take(count).collect();
            view.topics.values().map(|it| (it.name.clone(), indexes(it.partitions.len()))).collect()
        };
        let mut elections = Vec::new();
        for (topic, partitions) in wanted.map_or_else(all, <[_]>::to_vec) {
            let mut outcomes = Vec::with_capacity(partitions.len());
            for index in partitions {
                let partition = u32::try_from(index).unwrap_or(u32::MAX);
                outcomes.push((index, self.elect(&topic, partition, is_unclean).await));
            }
            elections.push((topic, outcomes));
        }
        Ok(elections)
    }

    async fn elect(
        &self,
        name: &str,
        partition: u32,
        is_unclean: bool,
    ) -> Result<Election, CallError> {
        let topic = self.known_topic(name)?;
        let found = find_partition(&topic, partition)?;
        let Some(&(_, preferred)) = found.replicas.first() else {
            return Ok(Election::NoEligibleLeader);
        };
        let leader = self.node.shared_view().leaders.get(&found.group).map(|(leader, _)| *leader);
        if leader == Some(preferred) || (is_unclean && leader.is_some()) {
            return Ok(Election::NotNeeded);
        }
        if is_unclean {
            return Ok(Election::NoEligibleLeader);
        }
        let topic = name.to_owned();
        let request = v1::TransferLeadershipRequest { topic, partition, to_node_id: preferred };
        self.transfer(&request).await.map(|_| Election::Elected)
    }

    /// Transfers leadership, forwarding the request to the current leader if necessary.
    async fn transfer(&self, request: &v1::TransferLeadershipRequest) -> Result<NodeId, CallError> {
        let topic = self.topic(&request.topic, "", false).await?;
        let placement = find_partition(&topic, request.partition)?;
        let to_node_id = request.to_node_id;
        if to_node_id != 0 && !placement.replicas.iter().any(|&(_, node)| node == to_node_id) {
            let nodes: Vec<String> =
                placement.replicas.iter().map(|(_, node)| node.to_string()).collect();
            return Err(BrokerError::InvalidArgument {
                field: "to_node_id".to_owned(),
                why: format!(
                    "node {to_node_id} has no replica; the replicas are on nodes {}",
                    nodes.join(", ")
                ),
            }
            .into());
        }
        let leader =
            self.node.shared_view().leaders.get(&placement.group).map(|&(leader, _)| leader);
        match leader {
            None => Err(BrokerError::NotLeader { leader: None }.into()),
            Some(leader) if leader == self.node.id() => {
                Ok(self.transfer_here(placement.group, to_node_id).await?)
            }
            Some(leader) => {
                let address = self.internal_address_of(leader)?;
                let transfer =
                    internal::TransferGroupRequest { group_id: placement.group, to_node_id };
                let response = self.calls.transfer_group(&address, transfer).await;
                Ok(response.map_err(from_peer)?.to_node_id)
            }
        }
    }

    /// Transfers the leadership of a Raft group that this node leads.
    pub(crate) async fn transfer_here(
        &self,
        group: u64,
        to: NodeId,
    ) -> Result<NodeId, BrokerError> {
        let handle = self.node.replica(group).ok_or(BrokerError::NotLeader { leader: None })?;
        handle.transfer_leadership(to).await
    }
}

fn find_partition(topic: &TopicView, partition: u32) -> Result<&PartitionView, BrokerError> {
    topic.partitions.get(partition as usize).ok_or_else(|| BrokerError::UnknownPartition {
        topic: topic.name.clone(),
        partition,
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
    })
}
