//! Asks every node how it is.
//!
//! A node that has just died is still considered alive for two election timeouts, so health checks
//! send every node a request instead of relying on liveness. The responses carry the nodes'
//! statuses, which tell a dead node from a broken link (ADR 116).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{GetMembersRequest, GetMembersResponse};
use highwater_wire::v1::{self, RemedyAction};

use super::own::stalled_disk;
use crate::cluster::NodeId;
use crate::cluster::node::Node;
use crate::cluster::peers::statuses::{Connectivity, is_most};
use crate::findings::{Finding, Kind, Severity, Step, THIS_NODE, format_list};

/// How long a node has to respond to a health check.
pub(super) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a node that is not expected to respond.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A new leader samples its commit index after one tick, and publishes its followers' progress
/// within four more.
const SETTLING_TICKS: u32 = 6;
const SETTLING_TIME_MAX: Duration = Duration::from_secs(1);

/// The data directory of a broker that runs at a member's address, but is not that member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongDirectory {
    Empty,
    OtherCluster,
}

/// What runs at the addresses of the members from which no messages arrive.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct AddressProbes {
    /// The members that responded themselves.
    pub running: Vec<NodeId>,
    /// Those of them that have no metadata, and so are part of no majority.
    pub without_metadata: Vec<NodeId>,
    /// The members that have restarted without their data.
    pub wrong_directories: Vec<(NodeId, WrongDirectory)>,
}

/// The nodes' responses to a health check.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct NodeReports {
    /// What each node has found about itself, sorted by node.
    pub(crate) findings: Vec<(NodeId, v1::HealthFinding)>,
    /// Nodes that did not respond, and from which no node receives messages.
    pub dead: Vec<NodeId>,
    /// Nodes that did not respond, although they are running.
    pub unresponsive: Vec<NodeId>,
    /// Nodes that are shutting down.
    pub stopping: Vec<NodeId>,
    /// Running nodes whose disks have stalled.
    pub stalled: Vec<NodeId>,
    pub(crate) own: NodeId,
    pub(crate) connectivity: Connectivity,
}

impl NodeReports {
    /// Whether this node exchanges messages with a majority of the members.
    pub fn has_majority(&self) -> bool {
        self.connectivity.has_majority
    }

    /// Whether messages between two running nodes are lost.
    pub fn is_severed(&self, a: NodeId, b: NodeId) -> bool {
        self.connectivity.is_severed(a, b)
    }

    /// Whether a node does not respond in time, or its disk can store nothing.
    pub fn has_failed(&self, node: NodeId) -> bool {
        [&self.dead, &self.unresponsive, &self.stalled].iter().any(|nodes| nodes.contains(&node))
            || self.starved().any(|starved| starved == node)
    }

    /// Returns the nodes that have responded, but keep being paused.
    pub(super) fn starved(&self) -> impl Iterator<Item = NodeId> {
        let findings = self.findings.iter();
        findings.filter(|(_, finding)| Kind::NodeStarved.matches(finding)).map(|(node, _)| *node)
    }

    /// Whether two running nodes would still exchange messages in time without the `stopped` ones.
    pub(super) fn stays_linked(&self, a: NodeId, b: NodeId, stopped: &[NodeId]) -> bool {
        self.connectivity.stays_linked(a, b, stopped)
    }

    /// Reports the broken and slow links, and the unresponsive nodes that nothing else explains.
    pub(super) fn network_findings(&self) -> Vec<Finding> {
        let own = self.own;
        let is_explained =
            |node: &NodeId| self.is_severed(own, *node) || self.stalled.contains(node);
        let late = Vec::from_iter(self.unresponsive.iter().copied().filter(|it| !is_explained(it)));
        // A missing response does not show which end is slow, unless most are missing.
        let finding = |suspect, cause: String, others: &[NodeId]| {
            let ends = [suspect].into_iter().chain(others.iter().copied());
            let finding = Kind::NodeUnresponsive.of_node(suspect, cause);
            finding.advise("check their load and network").remedy(ends.map(Step::RepairNetwork))
        };
        // A node's pauses explain why its links seem slow.
        let mut connectivity = self.connectivity.clone();
        connectivity.slow_links.retain(|(a, b)| self.starved().all(|it| it != *a && it != *b));
        let mut findings = connectivity.findings();
        if is_most(late.len(), self.connectivity.running.len()) {
            let nodes = format_list(&late);
            let cause = format!(
                "node {own} got no response in time from nodes {nodes}, so it is probably slow itself"
            );
            findings.push(finding(own, cause, &late));
        } else {
            findings.extend(late.iter().map(|&node| {
                let cause = format!("node {node} is running, but did not respond to node {own}");
                finding(node, cause, &[own])
            }));
        }
        findings
    }

    /// Returns the nodes' own findings, each with its node as the subject.
    pub(super) fn named_findings(&self) -> impl Iterator<Item = v1::HealthFinding> {
        self.findings.iter().cloned().map(|(node, mut finding)| {
            (finding.resource, finding.name) = ("node".to_owned(), node.to_string());
            finding.cause.insert_str(0, &format!("node {node}: "));
            let steps = finding.remedies.iter_mut().flat_map(|remedy| &mut remedy.steps);
            for step in
                steps.filter(|it| it.node_id == THIS_NODE && it.action() != RemedyAction::Run)
            {
                step.node_id = node;
            }
            finding
        })
    }
}

/// For how long no message has arrived from a node.
#[derive(Clone, Copy, Debug)]
pub struct Silence {
    pub duration: Duration,
    /// Whether none has arrived since this node started, resumed from a pause, or learned of it.
    pub(crate) is_since_start: bool,
}

impl Node {
    pub fn silence_of(&self, node: NodeId) -> Silence {
        let peers = &self.inner.peers;
        let listened = self.inner.deps.clock.monotonic().saturating_sub(peers.listening_since());
        // A peer may have been running at any time during a pause of this process.
        let silence = peers.silence(node).filter(|it| *it <= listened);
        let duration = silence.unwrap_or_else(|| listened.min(peers.awaited_for(node)));
        Silence { duration, is_since_start: silence.is_none() }
    }

    pub fn is_stopping(&self) -> bool {
        *self.inner.stopping.borrow()
    }

    /// Makes the node report that it is stopping, to probes and to other nodes, while it still
    /// serves everything. Returns false if it already does.
    pub fn announce_stop(&self) -> bool {
        let is_first = !self.inner.readiness.is_stop_announced.swap(true, Ordering::SeqCst);
        // The other nodes would otherwise take a quick stop for a crash.
        self.broadcast_status(self.own_status());
        is_first
    }

    /// Whether the node is stopping, or about to.
    pub(crate) fn is_stop_announced(&self) -> bool {
        self.inner.readiness.is_stop_announced.load(Ordering::SeqCst)
    }

    /// Returns the problems of each node that responds.
    pub async fn nodes_problems(&self) -> Vec<(NodeId, String)> {
        let findings = self.node_reports().await.findings.into_iter();
        let problems = findings.filter(|(_, it)| it.severity() == Severity::Problem);
        problems.map(|(node, it)| (node, it.text())).collect()
    }

    /// Requests a health report from every node.
    pub async fn node_reports(&self) -> NodeReports {
        self.request_node_reports(&[]).await
    }

    /// The nodes that are `to_stop` first check that they could start again.
    pub(super) async fn request_node_reports(&self, to_stop: &[NodeId]) -> NodeReports {
        let (view, own, clock) = (self.shared_view(), self.id(), &self.inner.deps.clock);
        // This node's status is the oldest one, so any silence in it shows in the others too.
        let (mut statuses, started_at) = (self.node_statuses(), clock.monotonic());
        let requests = view.nodes.values().map(|node| {
            let timeout = if statuses.reaches(node.id) { RESPONSE_TIMEOUT } else { PROBE_TIMEOUT };
            async move {
                let wants_start_check = to_stop.contains(&node.id);
                let request = GetMembersRequest { wants_start_check, ..Default::default() };
                let response = self.fetch_node_health(node.id, &node.internal_address, request);
                (node.id, tokio::time::timeout(timeout, response).await.ok().flatten())
            }
        });
        let responses = join_all(requests).await;
        let elapsed = clock.monotonic().saturating_sub(started_at);
        // A node that has fallen silent meanwhile is dead only if the others miss it too.
        let are_statuses_outdated = elapsed >= RESPONSE_TIMEOUT;
        if are_statuses_outdated {
            statuses = self.node_statuses();
        }
        let (mut reports, mut silent) = (NodeReports { own, ..NodeReports::default() }, Vec::new());
        for (node, response) in responses {
            match response {
                Some(response) => {
                    reports.stopping.extend(response.is_stopping.then_some(node));
                    reports.findings.extend(response.findings.into_iter().map(|it| (node, it)));
                    if node == own {
                        continue;
                    }
                    // A node without metadata knows no members, so it lists none as silent.
                    match response.status.filter(|_| response.metadata_index > 0) {
                        Some(_) if are_statuses_outdated => None,
                        Some(status) => statuses.by_node.insert(node, Arc::new(status)),
                        None => statuses.by_node.remove(&node),
                    };
                }
                None if statuses.is_silent_to(own, node) => silent.push(node),
                None if statuses.is_silent_to(node, own)
                    || self.inner.peers.was_seen_within(node, elapsed) =>
                {
                    reports.unresponsive.push(node);
                }
                // It has died too recently for any node to report its silence.
                None => {
                    statuses.by_node.remove(&node);
                    reports.dead.push(node);
                }
            }
        }
        reports.connectivity = statuses.connectivity(&Vec::from_iter(view.nodes.keys().copied()));
        for node in silent {
            match reports.connectivity.down.contains(&node) {
                true => reports.dead.push(node),
                false => reports.unresponsive.push(node),
            }
        }
        reports.stalled = statuses.stalled().collect();
        for node in reports.stalled.iter().filter(|node| reports.unresponsive.contains(node)) {
            reports.findings.push((*node, stalled_disk(*node).message));
        }
        reports.findings.sort_by_key(|(node, _)| *node);
        reports.dead.sort_unstable();
        reports.unresponsive.sort_unstable();
        reports
    }

    /// Calls the addresses of the members from which no messages arrive.
    pub async fn probe_silent_addresses(&self) -> AddressProbes {
        let metadata = self.metadata();
        let silent = metadata.nodes.values().filter(|node| !self.is_alive(node.id));
        let requests = silent.map(|node| async move {
            let state = self.identify_peer(&node.internal_address);
            Some((node, tokio::time::timeout(PROBE_TIMEOUT, state).await.ok()?.ok()?))
        });
        let mut probes = AddressProbes::default();
        for (node, state) in join_all(requests).await.into_iter().flatten() {
            let Some(member) = state.member.filter(|it| it.node_id == node.id) else { continue };
            if member.incarnation == node.incarnation {
                probes.running.push(node.id);
                probes.without_metadata.extend((state.metadata_index == 0).then_some(node.id));
            } else if state.cluster_id.is_empty() {
                probes.wrong_directories.push((node.id, WrongDirectory::Empty));
            } else if state.cluster_id != metadata.cluster_id {
                probes.wrong_directories.push((node.id, WrongDirectory::OtherCluster));
            }
        }
        probes
    }

    /// Returns the time after which a new leader has confirmed its followers' progress. A partition
    /// whose problem does not last that long was only changing its leader or its members.
    pub fn leader_settling_time(&self) -> Duration {
        (Duration::from_millis(self.inner.config.tick_ms) * SETTLING_TICKS).min(SETTLING_TIME_MAX)
    }

    /// Whether a node responds, is ready and has disk space.
    pub async fn accepts_leadership(&self, node: NodeId) -> bool {
        let view = self.shared_view();
        let Some(found) = view.nodes.get(&node) else { return false };
        let response = self.fetch_node_health(node, &found.internal_address, Default::default());
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten();
        response.is_some_and(|response| !response.declines_leadership)
    }

    async fn fetch_node_health(
        &self,
        node: NodeId,
        address: &str,
        request: GetMembersRequest,
    ) -> Option<GetMembersResponse> {
        let calls = &self.inner.deps.calls;
        if node == self.id() {
            Some(self.members().led_group_members(&request).await)
        } else if !self.is_alive(node) {
            None
        } else {
            calls.get_members(address, request).await.ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_that_misses_most_responses_suspects_itself() {
        let suspects = |unresponsive: &[NodeId]| {
            let connectivity = Connectivity { running: vec![1, 2, 3], ..Connectivity::default() };
            let unresponsive = unresponsive.to_vec();
            let reports = NodeReports { own: 3, unresponsive, connectivity, ..Default::default() };
            Vec::from_iter(reports.network_findings().into_iter().map(|it| it.message.name))
        };
        assert_eq!(suspects(&[1]), ["1"]);
        assert_eq!(suspects(&[1, 2]), ["3"]);
    }
}
