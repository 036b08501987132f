//! `remote check`: tests the store from every node, compares the nodes' stores, and scrubs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::internal::{CallRemoteRequest, CallRemoteResponse, RemoteCall};
use highwater_wire::v1;

use super::{RESPONSE_TIMEOUT, RemoteService, SCRUB_TIMEOUT};
use crate::access::Principal;
use crate::cluster::NodeId;
use crate::error::BrokerError;
use crate::service::millis;
use crate::tiering::{CHECK_TIMEOUT, SAME_STORE_STEP};

/// The limit on all steps. Clients wait for 20 seconds.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(18);
/// The limit on reading the other nodes' probes.
const PROBES_TIMEOUT: Duration = Duration::from_secs(4);
/// The most partitions that a node's error describes.
const PARTITIONS_NAMED_MAX: usize = 3;

/// The results so far.
#[derive(Default)]
struct Report {
    nodes: BTreeMap<NodeId, v1::RemoteNodeCheck>,
    warnings: Vec<v1::RemoteNodeProblem>,
}

impl Report {
    fn add_step(&mut self, node_id: NodeId, name: &str, error: Option<String>) {
        let step = v1::RemoteCheckStep { name: name.to_owned(), error: error.unwrap_or_default() };
        let unnamed = || v1::RemoteNodeCheck { node_id, ..Default::default() };
        self.nodes.entry(node_id).or_insert_with(unnamed).steps.push(step);
    }

    fn warn(&mut self, node_id: NodeId, message: impl Into<String>) {
        self.warnings.push(v1::RemoteNodeProblem { node_id, message: message.into() });
    }
}

impl RemoteService {
    /// Tests the store from every node. That writes to it, so it requires `admin cluster`.
    pub async fn check(
        &self,
        principal: &Principal,
    ) -> Result<v1::RemoteScrubServiceCheckResponse, BrokerError> {
        self.authorizer.authorize_on_cluster(principal).await?;
        self.node.shared_member_view()?;
        let deadline = self.clock.monotonic() + TOTAL_TIMEOUT;
        let (check_id, mut report) = (crate::env::random_seed().max(1), Report::default());
        let writers = self.test_nodes(check_id, &mut report).await;
        let is_one_store = self.compare_stores(check_id, &writers, &mut report).await;

        let left = deadline.saturating_sub(self.clock.monotonic());
        let call = RemoteCall::DeleteProbe.into();
        let delete = CallRemoteRequest { call, check_id, ..Default::default() };
        // In the wrong store, a scrub would report every partition as lost.
        let scrubbers = if is_one_store { writers.as_slice() } else { &[] };
        let limit = left.saturating_sub(RESPONSE_TIMEOUT).min(SCRUB_TIMEOUT);
        // The step `delete` has reported it already if a probe cannot be deleted.
        futures::join!(
            self.call_each(&writers, &delete, limit + RESPONSE_TIMEOUT),
            self.scrub_nodes(scrubbers, limit, &mut report)
        );
        Ok(v1::RemoteScrubServiceCheckResponse {
            nodes: report.nodes.into_values().collect(),
            warnings: report.warnings,
        })
    }

    /// Makes each node test its store. Returns those that have left a probe there.
    async fn test_nodes(&self, check_id: u64, report: &mut Report) -> Vec<NodeId> {
        let request = CallRemoteRequest { check: true, check_id, ..Default::default() };
        let mut writers = Vec::new();
        for (node, response) in self.call_all(&request, CHECK_TIMEOUT + RESPONSE_TIMEOUT).await {
            let CallRemoteResponse { check, has_probe, warnings, .. } = match response {
                Ok(response) => response,
                Err(error) => {
                    report.add_step(node, "node", Some(error));
                    continue;
                }
            };
            let check = check.unwrap_or_default();
            if has_probe {
                writers.push(node);
            } else if check.steps.iter().all(|step| step.error.is_empty()) {
                report.warn(node, "its version can neither compare stores nor scrub; upgrade it");
            }
            warnings.into_iter().for_each(|warning| report.warn(node, warning));
            report.nodes.insert(node, check);
        }
        writers
    }

    /// Makes each of `writers` read all of their probes. Returns whether all of them could.
    async fn compare_stores(&self, check_id: u64, writers: &[NodeId], report: &mut Report) -> bool {
        if writers.len() < 2 {
            return true;
        }
        let request = CallRemoteRequest {
            call: RemoteCall::FindProbes.into(),
            check_id,
            probe_node_ids: writers.to_vec(),
            wait_ms: millis(PROBES_TIMEOUT),
            ..Default::default()
        };
        let mut found = BTreeMap::new();
        for (node, response) in self.call_each(writers, &request, PROBES_TIMEOUT).await {
            match response {
                Ok(response) => {
                    _ = found.insert(node, BTreeSet::from_iter(response.found_node_ids))
                }
                Err(error) => {
                    report.add_step(node, SAME_STORE_STEP, Some(format!("unknown: {error}")))
                }
            }
        }
        let mut is_one_store = found.len() == writers.len();
        for node in found.keys().copied() {
            let error = difference(node, &found);
            is_one_store &= error.is_none();
            report.add_step(node, SAME_STORE_STEP, error);
        }
        is_one_store
    }

    async fn scrub_nodes(&self, nodes: &[NodeId], limit: Duration, report: &mut Report) {
        let request = CallRemoteRequest {
            call: RemoteCall::ScrubWithChecksums.into(),
            wait_ms: millis(limit),
            ..Default::default()
        };
        for (node, response) in self.call_each(nodes, &request, limit + RESPONSE_TIMEOUT).await {
            let CallRemoteResponse { scrubs, unfinished_scrubs, .. } = match response {
                Ok(response) => response,
                Err(error) => {
                    report.add_step(node, "objects", Some(format!("unknown: {error}")));
                    continue;
                }
            };
            let error = scrub_error(&scrubs);
            if unfinished_scrubs > 0 {
                let message = format!(
                    "{unfinished_scrubs} of its partitions were not scrubbed in time; the next \
                     check begins with them"
                );
                report.warn(node, message);
            }
            if error.is_some() || unfinished_scrubs == 0 {
                report.add_step(node, "objects", error);
            }
        }
    }
}

/// Describes how `node` differs, given the probes that each node has found. Only a group that is
/// larger than every other passes, since nothing else suggests which store is the right one.
fn difference(node: NodeId, found: &BTreeMap<NodeId, BTreeSet<NodeId>>) -> Option<String> {
    let finds = |reader: NodeId, writer: NodeId| found[&reader].contains(&writer);
    let shares = |a: NodeId, b: NodeId| a == b || (finds(a, b) && finds(b, a));
    let group_size = |member: NodeId| found.keys().filter(|other| shares(member, **other)).count();
    let others: Vec<NodeId> = found.keys().copied().filter(|other| !shares(node, *other)).collect();
    if others.iter().all(|other| group_size(*other) < group_size(node)) {
        return None;
    }
    let names: Vec<String> = others.iter().map(NodeId::to_string).collect();
    Some(format!(
        "node {node} uses another store than {} {}: they cannot read each other's objects; give \
         all nodes the same remote.url, remote.endpoint and remote.region",
        if others.len() == 1 { "node" } else { "nodes" },
        names.join(", ")
    ))
}

/// Describes the damage in a node's partitions, or else why one could not be scrubbed.
fn scrub_error(scrubs: &[v1::PartitionScrub]) -> Option<String> {
    let name = |scrub: &v1::PartitionScrub| format!("{}/{}", scrub.topic, scrub.partition);
    let mut damaged: Vec<String> = scrubs
        .iter()
        .filter_map(|scrub| Some(format!("{}: {}", name(scrub), scrub.describe_damage()?)))
        .collect();
    if damaged.is_empty() {
        let failed = scrubs.iter().find(|scrub| !scrub.error.is_empty())?;
        return Some(format!("unknown: cannot scrub {}: {}", name(failed), failed.error));
    }
    if damaged.len() > PARTITIONS_NAMED_MAX {
        let total = damaged.len();
        damaged.truncate(PARTITIONS_NAMED_MAX);
        damaged.push(format!("'broker-cli remote status' lists all {total} partitions"));
    }
    Some(damaged.join(". "))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the nodes that fail if node 1 finds the first list of probes, and so on.
    fn failing(found: &[&[NodeId]]) -> Vec<NodeId> {
        let found: BTreeMap<NodeId, BTreeSet<NodeId>> =
            (1..).zip(found.iter().map(|probes| probes.iter().copied().collect())).collect();
        found.keys().copied().filter(|node| difference(*node, &found).is_some()).collect()
    }

    #[test]
    fn nodes_outside_the_largest_group_fail() {
        assert!(failing(&[&[1, 2], &[1, 2]]).is_empty());
        assert_eq!(failing(&[&[1, 2], &[1, 2], &[3]]), [3]);
        assert_eq!(failing(&[&[1], &[2, 3], &[2, 3], &[4]]), [1, 4]);
        assert_eq!(failing(&[&[1], &[2]]), [1, 2], "a tie names no winner");
        assert_eq!(failing(&[&[1, 2], &[1, 2], &[1, 2, 3]]), [3], "a replica of the bucket");
    }
}
