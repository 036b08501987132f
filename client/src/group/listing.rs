//! Lists the groups of the whole cluster, and establishes whether the list is complete.
//!
//! Each partition of the offsets topic holds some of the groups, and its leader coordinates them.
//! While a partition is electing a leader, no node lists its groups, so responses from all live
//! nodes do not prove that the list is complete. Each node therefore reports its coverage: the
//! partitions whose groups it has listed.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use highwater_wire::coverage::{COVERAGE_KEY, Coverage, SCOPE_KEY};
use highwater_wire::v1;
use tonic::Code;

use super::types::GroupListing;
use crate::admin::Admin;
use crate::connections::{group_service, share_group_service};
use crate::error::{AdminError, Refusal, reason};
use crate::metadata::with_timeout;
use crate::types::{ClusterInfo, NodeDescription, format_numbers};

const OFFSETS_TOPIC: &str = "__consumer_offsets";

/// The groups that could be listed, and the coordinators that did not respond.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupList {
    /// The groups whose coordinators responded, by name.
    pub groups: Vec<GroupListing>,
    /// Partitions of `__consumer_offsets` for which no coordinator responded.
    pub missing_partitions: Vec<u32>,
    /// Nodes that did not respond, each with the reason. Empty if the list is complete.
    pub unavailable_nodes: BTreeMap<u64, String>,
    is_complete: bool,
}

impl GroupList {
    /// Whether `groups` holds every group that the caller is allowed to see.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Returns the groups, or a retriable `NOT_COORDINATOR` error that names what is missing.
    pub fn into_complete(self) -> Result<Vec<GroupListing>, AdminError> {
        if self.is_complete {
            return Ok(self.groups);
        }
        let partitions = (!self.missing_partitions.is_empty()).then(|| {
            let partitions = format_numbers("partition", &self.missing_partitions);
            format!("no coordinator responded for {partitions} of {OFFSETS_TOPIC}")
        });
        let nodes = self.unavailable_nodes.iter().map(|(id, why)| format!("node {id}: {why}"));
        let causes: Vec<String> = partitions.into_iter().chain(nodes).collect();
        let message = format!("the list of groups is incomplete: {}", causes.join("; "));
        let refusal = Refusal::local(reason::NOT_COORDINATOR, Code::Unavailable, message);
        Err(AdminError::Refused(refusal))
    }
}

/// One node's response.
type NodeListing = (Vec<v1::GroupListing>, Coverage);

#[derive(Clone, Copy)]
enum GroupKind {
    Consumer,
    Share,
}

/// Asks only for the node's own groups, so that another node's failure leaves a partial list.
fn of_one_node<T>(message: T) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    request.metadata_mut().insert(SCOPE_KEY, tonic::metadata::MetadataValue::from_static("node"));
    request
}

impl Admin {
    /// Lists all consumer groups by name.
    ///
    /// Waits up to the request timeout for coordinators that are being elected, then fails with
    /// `NOT_COORDINATOR` rather than leave their groups out.
    pub async fn list_groups(&self) -> Result<Vec<GroupListing>, AdminError> {
        self.list_available_groups().await?.into_complete()
    }

    /// Lists consumer groups like [`Admin::list_groups`], but returns an incomplete list, marked as
    /// such, if a coordinator is still unavailable after the request timeout.
    pub async fn list_available_groups(&self) -> Result<GroupList, AdminError> {
        let list = || self.list_groups_once(GroupKind::Consumer);
        self.retry_until_complete(list, GroupList::is_complete).await
    }

    /// Lists Kafka's share groups (KIP-932) like [`Admin::list_available_groups`]. Their progress
    /// is in their queues, and [`Admin::delete_group`] deletes them.
    pub async fn list_available_share_groups(&self) -> Result<GroupList, AdminError> {
        let list = || self.list_groups_once(GroupKind::Share);
        self.retry_until_complete(list, GroupList::is_complete).await
    }

    async fn list_groups_once(&self, kind: GroupKind) -> Result<GroupList, AdminError> {
        let ClusterInfo { nodes, metadata_leader, .. } = self.cluster_info().await?;
        // Use half the timeout, so that if a node stalls there is time to try again after its
        // partitions have new leaders.
        let timeout = self.client.shared.config.request_timeout / 2;
        let mut responses: FuturesUnordered<_> =
            nodes.iter().map(|node| self.list_groups_on(node, kind, timeout)).collect();
        let mut groups = BTreeMap::new();
        let mut coverage = Coverage::default();
        let mut unavailable_nodes = BTreeMap::new();
        while let Some((node, response)) = responses.next().await {
            match response {
                Ok((listings, covered)) => {
                    groups.extend(
                        listings.into_iter().map(|listing| (listing.group.clone(), listing.into())),
                    );
                    coverage.merge(&covered);
                }
                Err(refusal) if refusal.is_retriable() => {
                    unavailable_nodes.insert(node, refusal.message);
                }
                Err(refusal) => return Err(AdminError::Refused(refusal)),
            }
            if !coverage.is_empty() && coverage.missing().is_empty() {
                break;
            }
        }
        // No coverage means that there is no offsets topic, and so no groups. That conclusion
        // requires responses from a majority, because a minority may have missed the topic's
        // creation.
        let mut is_complete = !coverage.is_empty() || unavailable_nodes.len() * 2 < nodes.len();
        // A response from the metadata leader is also enough, since it cannot have missed the
        // creation. After a recovery, it may be the only node left.
        is_complete |= metadata_leader.is_some_and(|id| !unavailable_nodes.contains_key(&id));
        let missing_partitions = coverage.missing();
        is_complete &= missing_partitions.is_empty();
        if is_complete {
            unavailable_nodes.clear();
        }
        let groups = groups.into_values().collect();
        Ok(GroupList { groups, missing_partitions, unavailable_nodes, is_complete })
    }

    async fn list_groups_on(
        &self,
        node: &NodeDescription,
        kind: GroupKind,
        timeout: Duration,
    ) -> (u64, Result<NodeListing, Refusal>) {
        if !node.alive {
            return (node.id, Err(Refusal::connection("the node is down")));
        }
        let list = |channel| {
            with_timeout(timeout, async move {
                let response = match kind {
                    GroupKind::Consumer => {
                        let request = of_one_node(v1::GroupServiceListRequest {});
                        group_service(channel).list(request).await?.map(|it| it.listings)
                    }
                    GroupKind::Share => {
                        let request = of_one_node(v1::ShareGroupServiceListRequest {});
                        share_group_service(channel).list(request).await?.map(|it| it.listings)
                    }
                };
                let coverage = response.metadata().get(COVERAGE_KEY);
                let coverage = coverage.and_then(|value| Coverage::parse(value.to_str().ok()?));
                Ok(response.map(|listings| (listings, coverage.unwrap_or_default())))
            })
        };
        (node.id, self.client.shared.connections.call_node(node, timeout, list).await)
    }
}
