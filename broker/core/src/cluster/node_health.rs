//! Node-level health checks, as opposed to those of replicas.
//!
//! A node that has just died is still considered alive for two election timeouts, so health checks
//! send every node a request instead of relying on liveness. The responses carry the nodes'
//! statuses, which tell a dead node from a broken link (ADR 116).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use highwater_wire::internal::{GetFoundingStateRequest, GetMembersRequest, GetMembersResponse};

use super::NodeId;
use super::membership::majority::GET_MEMBERS_LEVEL;
use super::node::Node;
use super::peers::statuses::Connectivity;

/// How long a node has to respond to a health check.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for a node that is not expected to respond.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);
/// A new leader samples its commit index after one tick, and publishes its followers' progress
/// within four more.
const SETTLING_TICKS: u32 = 6;
const SETTLING_TIME_MAX: Duration = Duration::from_secs(1);

const STALLED_DISK: &str =
    "its disk has stalled: a sync has not returned for over 10 s, so its replicas are not in sync";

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
    /// The members that have restarted without their data.
    pub wrong_directories: Vec<(NodeId, WrongDirectory)>,
}

/// The nodes' responses to a health check.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct NodeReports {
    /// Human-readable problems, sorted by node.
    pub problems: Vec<(NodeId, String)>,
    /// Nodes that did not respond, and from which no node receives messages.
    pub dead: Vec<NodeId>,
    /// Nodes that did not respond, although they are running.
    pub unresponsive: Vec<NodeId>,
    /// Nodes that are shutting down.
    pub stopping: Vec<NodeId>,
    /// Running nodes whose disks have stalled.
    pub stalled: Vec<NodeId>,
    own: NodeId,
    connectivity: Connectivity,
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

    /// Whether a node did not respond, or its disk can store nothing.
    pub fn has_failed(&self, node: NodeId) -> bool {
        [&self.dead, &self.unresponsive, &self.stalled].iter().any(|nodes| nodes.contains(&node))
    }

    /// Describes the broken links, and the unresponsive nodes that nothing else explains.
    pub fn network_problems(&self) -> Vec<String> {
        let own = self.own;
        let is_explained =
            |node: &NodeId| self.is_severed(own, *node) || self.stalled.contains(node);
        let unexplained = self.unresponsive.iter().filter(|node| !is_explained(node));
        let unexplained = unexplained
            .map(|node| format!("node {node} is running, but did not respond to node {own}"));
        self.connectivity.problems().into_iter().chain(unexplained).collect()
    }
}

/// For how long no message has arrived from a node.
#[derive(Clone, Copy, Debug)]
pub struct Silence {
    pub duration: Duration,
    /// Whether none has arrived since this node started.
    pub is_since_start: bool,
}

impl Node {
    #[doc(hidden)]
    pub fn silence_of(&self, node: NodeId) -> Silence {
        let (peers, silence) = (&self.inner.peers, self.inner.peers.silence(node));
        Silence { duration: silence.unwrap_or(peers.uptime()), is_since_start: silence.is_none() }
    }

    #[doc(hidden)]
    pub fn is_stopping(&self) -> bool {
        *self.inner.stopping.borrow()
    }

    /// Makes the node report that it is stopping, to probes and to other nodes, while it still
    /// serves everything. Returns false if it already does.
    #[doc(hidden)]
    pub fn announce_stop(&self) -> bool {
        !self.inner.readiness.is_stop_announced.swap(true, Ordering::SeqCst)
    }

    /// Whether the node is stopping, or about to.
    pub(super) fn is_stop_announced(&self) -> bool {
        self.inner.readiness.is_stop_announced.load(Ordering::SeqCst)
    }

    /// Returns why this node is not ready for clients.
    fn readiness_problems(&self) -> impl Iterator<Item = String> {
        let is_starting = !self.is_caught_up() || self.replicas_behind() != Some(0);
        let problems = [
            self.is_stop_announced().then_some("it is shutting down"),
            is_starting.then_some("it is not ready yet: it is catching up with the other nodes"),
        ];
        problems.into_iter().flatten().map(str::to_owned).chain(self.unconfirmed_reason())
    }

    /// Whether clients could not use a partition that this node leads. A load balancer does not
    /// route to a node that is not ready, even if some of its replicas are in sync.
    pub(crate) fn declines_leadership(&self) -> bool {
        self.readiness_problems().next().is_some()
            || self.engine().is_disk_nearly_full()
            || self.cannot_lead().is_some()
    }

    /// Returns this node's problems, apart from those of its replicas.
    pub(crate) fn own_problems(&self) -> Vec<String> {
        let disk = "its disk is full: publishing to it is refused until space is freed";
        let disk = self.is_disk_full().then(|| disk.to_owned());
        let clock = self.inner.cluster_clock.problem().map(|problem| problem.to_string());
        let stall = self.is_disk_stalled(self.id()).then(|| STALLED_DISK.to_owned());
        disk.into_iter().chain(stall).chain(self.readiness_problems()).chain(clock).collect()
    }

    /// Returns the problems of each node that responds.
    pub async fn nodes_problems(&self) -> Vec<(NodeId, String)> {
        self.node_reports().await.problems
    }

    /// Requests a health report from every node.
    #[doc(hidden)]
    pub async fn node_reports(&self) -> NodeReports {
        let (view, own, clock) = (self.shared_view(), self.id(), &self.inner.deps.clock);
        // This node's status is the oldest one, so any silence in it shows in the others too.
        let (mut statuses, started_at) = (self.node_statuses(), clock.monotonic());
        let requests = view.nodes.values().map(|node| {
            let timeout = if statuses.reaches(node.id) { RESPONSE_TIMEOUT } else { PROBE_TIMEOUT };
            async move {
                let response = self.fetch_node_health(node.id, &node.internal_address);
                (node.id, tokio::time::timeout(timeout, response).await.ok().flatten())
            }
        });
        let responses = join_all(requests).await;
        let elapsed = clock.monotonic().saturating_sub(started_at);
        let (mut reports, mut silent) = (NodeReports { own, ..NodeReports::default() }, Vec::new());
        for (node, response) in responses {
            match response {
                Some(response) => {
                    reports.stopping.extend(response.is_stopping.then_some(node));
                    reports.problems.extend(response.problems.into_iter().map(|it| (node, it)));
                    if node == own {
                        continue;
                    }
                    // A node without metadata knows no members, so it lists none as silent.
                    match response.status.filter(|_| response.metadata_index > 0) {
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
            reports.problems.push((*node, STALLED_DISK.to_owned()));
        }
        reports.problems.sort_by_key(|(node, _)| *node);
        reports.dead.sort_unstable();
        reports.unresponsive.sort_unstable();
        reports
    }

    /// Calls the addresses of the members from which no messages arrive.
    #[doc(hidden)]
    pub async fn probe_silent_addresses(&self) -> AddressProbes {
        let metadata = self.metadata();
        let silent = metadata.nodes.values().filter(|node| !self.is_alive(node.id));
        let requests = silent.map(|node| async move {
            let request = GetFoundingStateRequest::default();
            let state = self.inner.deps.calls.get_founding_state(&node.internal_address, request);
            Some((node, tokio::time::timeout(PROBE_TIMEOUT, state).await.ok()?.ok()?))
        });
        let mut probes = AddressProbes::default();
        for (node, state) in join_all(requests).await.into_iter().flatten() {
            let Some(member) = state.member.filter(|it| it.node_id == node.id) else { continue };
            if member.incarnation == node.incarnation {
                probes.running.push(node.id);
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
    #[doc(hidden)]
    pub fn leader_settling_time(&self) -> Duration {
        (Duration::from_millis(self.inner.config.tick_ms) * SETTLING_TICKS).min(SETTLING_TIME_MAX)
    }

    /// Whether a node responds, is ready and has disk space.
    #[doc(hidden)]
    pub async fn accepts_leadership(&self, node: NodeId) -> bool {
        let view = self.shared_view();
        let Some(found) = view.nodes.get(&node) else { return false };
        let response = self.fetch_node_health(node, &found.internal_address);
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten();
        response.is_some_and(|response| !response.declines_leadership)
    }

    async fn fetch_node_health(&self, node: NodeId, address: &str) -> Option<GetMembersResponse> {
        let (calls, request) = (&self.inner.deps.calls, GetMembersRequest::default());
        if node == self.id() {
            Some(self.led_group_members(&request).await)
        } else if !self.is_alive(node) {
            None
        } else if self.inner.peers.level(node) < GET_MEMBERS_LEVEL {
            // This node is too old to report problems, but any response shows that it is running.
            let response = calls.get_founding_state(address, GetFoundingStateRequest::default());
            response.await.ok().map(|_| GetMembersResponse::default())
        } else {
            calls.get_members(address, request).await.ok()
        }
    }
}
