//! Routes leadership transfers and elections to a partition's current leader.
//!
//! The leader's replica decides whether the target is eligible. A call succeeds only once the
//! leadership has moved.

use std::time::Duration;

use futures::{StreamExt, stream};
use highwater_wire::{internal, v1};

use super::ClusterService;
use crate::access::Principal;
use crate::cluster::{GroupId, NodeId, PartitionView, ReplicaStates, SharedView, TopicView};
use crate::error::{BrokerError, Reason};
use crate::service::error::{CallError, from_peer};

/// How long the target of a transfer has to win its election.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum number of concurrent transfers of one request.
const CONCURRENT_TRANSFERS_MAX: usize = 64;

/// The outcome of an election for one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Election {
    Elected,
    NotNeeded,
    /// The preferred leader is unreachable, not ready, out of space or not in sync, or did
    /// not take over.
    PreferredUnavailable,
    /// An unclean election was requested, but a replica that lacks acknowledged records is never
    /// elected.
    NoEligibleLeader,
}

/// Outcomes by topic and partition.
type Elections = Vec<(String, Vec<(i32, Result<Election, CallError>)>)>;

impl ClusterService {
    /// Transfers the leadership of a partition, and returns the new leader.
    pub async fn transfer_leadership(
        &self,
        principal: &Principal,
        request: &v1::TransferLeadershipRequest,
    ) -> Result<NodeId, CallError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        self.node.retry_at_leader(|| self.transfer(request)).await
    }

    /// Hands the `wanted` partitions to their preferred leaders. `None` selects all, and then the
    /// result omits those that needed no election, as in Kafka.
    pub async fn elect_leaders(
        &self,
        principal: &Principal,
        wanted: Option<&[(String, Vec<i32>)]>,
        is_unclean: bool,
    ) -> Result<Elections, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        let (view, states) = (self.node.shared_member_view()?, self.node.replica_states());
        let all = || {
            let indexes = |count| (0..).take(count).collect();
            view.topics.values().map(|it| (it.name.clone(), indexes(it.partitions.len()))).collect()
        };
        let topics: Vec<(String, Vec<i32>)> = wanted.map_or_else(all, <[_]>::to_vec);
        let mut elections = Vec::new();
        for (topic, indexes) in &topics {
            let numbers = indexes.iter().map(|index| u32::try_from(*index).unwrap_or(u32::MAX));
            elections.extend(numbers.map(|number| self.elect(topic, number, is_unclean, &states)));
        }
        let outcomes: Vec<_> =
            stream::iter(elections).buffered(CONCURRENT_TRANSFERS_MAX).collect().await;
        let mut outcomes = outcomes.into_iter();
        let by_topic = topics.into_iter().map(|(topic, indexes)| {
            let results = indexes.into_iter().zip(outcomes.by_ref());
            let results = results
                .filter(|(_, it)| wanted.is_some() || !matches!(it, Ok(Election::NotNeeded)));
            (topic, results.collect())
        });
        Ok(by_topic.collect())
    }

    async fn elect(
        &self,
        name: &str,
        partition: u32,
        is_unclean: bool,
        states: &ReplicaStates,
    ) -> Result<Election, CallError> {
        let topic = self.partitions.known_topic(name)?;
        let found = find_partition(&topic, partition)?;
        let leader = self.node.shared_view().leaders.get(&found.group).map(|(leader, _)| *leader);
        let leader = leader.filter(|leader| self.node.is_connected(*leader));
        let preferred = match (leader, found.target_nodes().next()) {
            (Some(leader), preferred) if is_unclean || preferred == Some(leader) => {
                return Ok(Election::NotNeeded);
            }
            (None, _) if is_unclean => return Ok(Election::NoEligibleLeader),
            (Some(_), Some(preferred)) if states.is_in_sync(found, preferred) => preferred,
            _ => return Ok(Election::PreferredUnavailable),
        };
        if !self.node.accepts_leadership(preferred).await {
            return Ok(Election::PreferredUnavailable);
        }
        let topic = name.to_owned();
        let request = v1::TransferLeadershipRequest { topic, partition, to_node_id: preferred };
        match self.node.retry_at_leader(|| self.transfer(&request)).await {
            Ok(_) => Ok(Election::Elected),
            // The replica has just become unreachable, or does not vote yet.
            Err(error) if [Reason::Timeout, Reason::InvalidArgument].contains(&error.reason()) => {
                Ok(Election::PreferredUnavailable)
            }
            Err(error) => Err(error),
        }
    }

    /// Transfers leadership, forwarding the request to the current leader if necessary.
    async fn transfer(&self, request: &v1::TransferLeadershipRequest) -> Result<NodeId, CallError> {
        let topic = self.partitions.topic(&request.topic, "", false).await?;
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
        if to_node_id != 0 && !self.node.is_connected(to_node_id) {
            let why = format!("node {to_node_id} is unreachable; start it, or choose another node");
            return Err(BrokerError::InvalidArgument { field: "to_node_id".to_owned(), why }.into());
        }
        let group_id = placement.group;
        let leader = self.node.shared_view().leaders.get(&group_id).map(|&(leader, _)| leader);
        let leader = leader.ok_or(BrokerError::NotLeader { leader: None })?;
        let target = if leader == self.node.id() {
            self.transfer_here(group_id, to_node_id).await?
        } else {
            let address = self.node.internal_address_of(leader)?;
            let transfer = internal::TransferGroupRequest { group_id, to_node_id };
            self.calls.transfer_group(&address, transfer).await.map_err(from_peer)?.to_node_id
        };
        let is_wanted = |node| node == target || (to_node_id == 0 && node != leader);
        let timeout = || BrokerError::Timeout {
            what: format!("node {target} did not become the leader; it may still be catching up"),
        };
        Ok(self.wait_for_leader(group_id, is_wanted).await.ok_or_else(timeout)?)
    }

    /// Waits until a wanted node leads a Raft group, and returns that node.
    async fn wait_for_leader(
        &self,
        group: GroupId,
        is_wanted: impl Fn(NodeId) -> bool,
    ) -> Option<NodeId> {
        let find = |view: &SharedView| {
            view.leaders.get(&group).map(|(leader, _)| *leader).filter(|it| is_wanted(*it))
        };
        let mut views = self.node.watch_shared_view();
        let elected = views.wait_for(|view| find(view).is_some());
        let view = tokio::time::timeout(TRANSFER_TIMEOUT, elected).await.ok()?.ok()?;
        find(&view)
    }

    /// Transfers the leadership of a Raft group that this node leads.
    pub async fn transfer_here(&self, group: u64, to: NodeId) -> Result<NodeId, BrokerError> {
        let handle = self.node.replica(group).ok_or(BrokerError::NotLeader { leader: None })?;
        handle.transfer_leadership(to).await
    }
}

pub(super) fn find_partition(
    topic: &TopicView,
    partition: u32,
) -> Result<&PartitionView, BrokerError> {
    topic.partitions.get(partition as usize).ok_or_else(|| BrokerError::UnknownPartition {
        topic: topic.name.clone(),
        partition,
        partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
    })
}
