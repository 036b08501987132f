//! Lists and describes the consumer groups of the whole cluster by querying every coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::future::join_all;
use highwater_wire::internal::forwarded_request::Call;
use highwater_wire::{internal, v1};

use super::GroupService;
use crate::cluster::peer::PeerError;
use crate::cluster::{NodeId, SharedView};
use crate::error::BrokerError;
use crate::groups::{Activity, DescribedGroup, GroupStatus, GroupType, OFFSETS_TOPIC};
use crate::service::forwarding::forward_call;

/// The most groups that a node describes in response to a query by topic.
pub(in crate::service) const DESCRIBED_MAX: usize = 100;

/// The kinds of groups, which are listed separately except through Kafka's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Consumer,
    Share,
}

/// The results from all nodes.
#[derive(Debug)]
pub struct GatheredResults<T> {
    pub items: Vec<T>,
    /// Why results may be missing: nodes and coordinators that did not respond. Empty if complete.
    pub failures: Vec<String>,
}

impl GroupService {
    /// The groups of one kind that this node coordinates, by name.
    pub async fn listings_here(
        &self,
        kind: GroupKind,
    ) -> Result<Vec<v1::GroupListing>, BrokerError> {
        let mut listed = self.groups.list().await?;
        listed.retain(|it| (it.group_type == GroupType::Share) == (kind == GroupKind::Share));
        let listings = listed.into_iter().map(|listed| v1::GroupListing {
            idle_ms: u64::try_from(listed.idle_for.as_millis()).unwrap_or(u64::MAX),
            group: listed.group,
            state: state(listed.status).into(),
            members: count(listed.members),
            coordinator_node_id: self.node.id(),
        });
        Ok(listings.collect())
    }

    /// The consumer groups that this node coordinates, by name.
    pub async fn groups_here(&self) -> Result<v1::GroupServiceListResponse, BrokerError> {
        let listings = self.listings_here(GroupKind::Consumer).await?;
        let groups = listings.iter().map(|listing| listing.group.clone()).collect();
        Ok(v1::GroupServiceListResponse { groups, listings })
    }

    /// A group that this node coordinates, with its members and partitions.
    pub async fn describe_group_here(
        &self,
        group: String,
    ) -> Result<v1::GroupServiceDescribeResponse, BrokerError> {
        let described = self.groups.describe(&group).await?;
        Ok(describe(group, self.node.id(), described))
    }

    /// Describes the groups on this node that the request lists or that use its topic.
    pub async fn describe_groups_here(
        &self,
        request: &internal::DescribeGroupsRequest,
    ) -> Result<internal::DescribeGroupsResponse, BrokerError> {
        let internal::DescribeGroupsRequest { groups, topic } = request;
        let named: Arc<BTreeSet<String>> = Arc::new(groups.iter().cloned().collect());
        let (wanted, is_by_topic) = (Arc::clone(&named), !topic.is_empty());
        let mut observed =
            self.groups.observe(move |group| is_by_topic || wanted.contains(group)).await?;
        observed.sort_by(|a, b| a.0.cmp(&b.0));
        let found = observed
            .into_iter()
            .map(|(group, described)| describe(group, self.node.id(), described))
            .filter(|it| named.contains(&it.group) || uses_topic(it, topic))
            .take(DESCRIBED_MAX.max(groups.len()))
            .collect();
        Ok(internal::DescribeGroupsResponse { groups: found })
    }

    /// All groups, by name.
    pub(in crate::service) async fn gather_listings(
        &self,
    ) -> Result<GatheredResults<v1::GroupListing>, BrokerError> {
        let view = self.node.shared_view();
        let here = self.groups_here().await?.listings;
        let query = |address: String| async move {
            let response = self.calls.list_groups(&address, v1::GroupServiceListRequest {}).await;
            response.map(|response| response.listings)
        };
        Ok(self.gather(&view, here, query, |listing| &listing.group).await)
    }

    /// All share groups, by name.
    pub(super) async fn gather_share_listings(
        &self,
    ) -> Result<GatheredResults<v1::GroupListing>, BrokerError> {
        let view = self.node.shared_view();
        let here = self.listings_here(GroupKind::Share).await?;
        let query = |address: String| async move {
            let call = Call::ListShareGroups(v1::GroupServiceListRequest {});
            let response = forward_call(&*self.calls, address, call).await;
            response.map(|response: v1::ShareGroupServiceListResponse| response.listings)
        };
        Ok(self.gather(&view, here, query, |listing| &listing.group).await)
    }

    /// Describes the named groups, or all groups that use `topic`, with members and partitions.
    pub(super) async fn describe_groups(
        &self,
        groups: Vec<String>,
        topic: &str,
    ) -> Result<GatheredResults<v1::GroupServiceDescribeResponse>, BrokerError> {
        let request = internal::DescribeGroupsRequest { groups, topic: topic.to_owned() };
        let view = self.node.shared_view();
        let here = self.describe_groups_here(&request).await?.groups;
        let query = |address: String| {
            let request = request.clone();
            async move {
                let response = self.calls.describe_groups(&address, request).await;
                response.map(|response| response.groups)
            }
        };
        Ok(self.gather(&view, here, query, |described| &described.group).await)
    }

    /// Adds the results of the other live nodes to this node's results, `here`. `view` must have
    /// been taken before `here`.
    async fn gather<T, F>(
        &self,
        view: &SharedView,
        here: Vec<T>,
        query: impl Fn(String) -> F,
        name: impl Fn(&T) -> &String,
    ) -> GatheredResults<T>
    where
        T: Send,
        F: Future<Output = Result<Vec<T>, PeerError>> + Send,
    {
        let others = view.nodes.keys().copied().filter(|node| *node != self.node.id());
        let requests = others.map(|node| {
            let response = self.node.internal_address_of(node).map(&query);
            async move {
                let found = match (self.node.is_alive(node), response) {
                    (true, Ok(response)) => {
                        response.await.map_err(|error| describe_failure(node, &error))
                    }
                    _ => Err(format!("node {node} is unreachable")),
                };
                (node, found)
            }
        });
        let mut by_name: BTreeMap<String, T> =
            here.into_iter().map(|it| (name(&it).clone(), it)).collect();
        let mut failures = Vec::new();
        let mut responded = BTreeSet::from([self.node.id()]);
        for (node, response) in join_all(requests).await {
            match response {
                Ok(found) => {
                    responded.insert(node);
                    by_name.extend(found.into_iter().map(|it| (name(&it).clone(), it)));
                }
                Err(why) => failures.push(why),
            }
        }
        let uncovered = self.uncovered_since(view, &responded).await.len();
        if uncovered > 0 {
            failures.push(format!(
                "no coordinator responded for {uncovered} of the partitions of {OFFSETS_TOPIC}"
            ));
        } else if view.topics.get(OFFSETS_TOPIC).is_some() {
            // Every coordinator responded, so the other nodes have no groups.
            failures.clear();
        }
        GatheredResults { items: by_name.into_values().collect(), failures }
    }
}

fn describe_failure(node: NodeId, error: &PeerError) -> String {
    match error {
        PeerError::Refused { message, .. } => format!("node {node} returned an error: {message}"),
        PeerError::Unreachable { why, .. } => format!("node {node} did not respond: {why}"),
    }
}

fn uses_topic(group: &v1::GroupServiceDescribeResponse, topic: &str) -> bool {
    group.partitions.iter().any(|partition| partition.topic == topic)
        || group.members.iter().any(|member| member.topics.iter().any(|it| it == topic))
}

pub(in crate::service) fn state(status: GroupStatus) -> v1::GroupState {
    match status {
        GroupStatus::Empty => v1::GroupState::Empty,
        GroupStatus::Rebalancing => v1::GroupState::Rebalancing,
        GroupStatus::Stable => v1::GroupState::Stable,
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}

fn describe(
    group: String,
    node_id: u64,
    described: DescribedGroup,
) -> v1::GroupServiceDescribeResponse {
    let millis = |time: std::time::Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let members = described.members.into_iter().map(|member| v1::GroupMember {
        member_id: member.member_id,
        static_id: member.static_id,
        client_id: member.client_id,
        is_connected: member.is_connected,
        topics: member.topics,
        partitions: count(member.partitions),
        session_ends_in_ms: millis(member.session_ends_in),
        progress_due_in_ms: millis(member.progress_due_in),
    });
    let partitions = described.partitions.into_iter().map(|partition| {
        let (topic, number) = partition.topic_partition;
        let Activity(activity) = partition.activity;
        let progress = partition.committed;
        v1::GroupPartition {
            topic,
            partition: number,
            member_id: partition.member_id,
            epoch: partition.epoch,
            committed_offset: progress.as_ref().map(|progress| progress.offset),
            committed_at_ms: progress.as_ref().map_or(0, |progress| progress.committed_at_ms),
            is_moving: partition.is_moving,
            activity,
            metadata: progress.map(|progress| progress.metadata).unwrap_or_default(),
        }
    });
    v1::GroupServiceDescribeResponse {
        group,
        state: state(described.status).into(),
        epoch: described.epoch,
        coordinator_node_id: node_id,
        members: members.collect(),
        partitions: partitions.collect(),
    }
}
