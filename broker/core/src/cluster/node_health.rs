//! Node-level health checks, as opposed to those of replicas.
//!
//! A node that has just died is still considered alive for two election timeouts, so health checks
//! send every node a request instead of relying on liveness.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;
use highwater_proto::internal::{GetFoundingStateRequest, GetMembersRequest, GetMembersResponse};

use super::NodeId;
use super::membership::majority::GET_MEMBERS_LEVEL;
use super::node::Node;

/// How long a node has to respond to a health check.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long to wait for whatever listens at a dead node's address. Usually nothing does.
const PROBE_TIMEOUT: Duration = Duration::from_millis(500);

/// The data directory of a broker that runs at a member's address, but is not that member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrongDirectory {
    Empty,
    OtherCluster,
}

/// The nodes' responses to a health check.
#[derive(Debug, Default)]
pub struct NodeReports {
    /// Human-readable problems, sorted by node.
    pub problems: Vec<(NodeId, String)>,
    /// Nodes that are considered dead, or did not respond.
    pub unreachable: Vec<NodeId>,
    /// Nodes that are shutting down.
    pub stopping: Vec<NodeId>,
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
        self.readiness_problems().next().is_some() || self.engine().is_disk_nearly_full()
    }

    /// Returns this node's problems, apart from those of its replicas.
    pub(crate) fn own_problems(&self) -> Vec<String> {
        let disk = "its disk is full: publishing to it is refused until space is freed";
        let disk = self.is_disk_full().then(|| disk.to_owned());
        let clock = self.inner.cluster_clock.problem().map(|problem| problem.to_string());
        disk.into_iter().chain(self.readiness_problems()).chain(clock).collect()
    }

    /// Returns the problems of each node that responds.
    pub async fn nodes_problems(&self) -> Vec<(NodeId, String)> {
        self.node_reports().await.problems
    }

    /// Requests a health report from every node.
    #[doc(hidden)]
    pub async fn node_reports(&self) -> NodeReports {
        let view = self.shared_view();
        let requests = view.nodes.values().map(|node| async move {
            let response = self.fetch_node_health(node.id, &node.internal_address);
            (node.id, tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten())
        });
        let mut reports = NodeReports::default();
        for (node, response) in join_all(requests).await {
            match response {
                Some(response) => {
                    reports.stopping.extend(response.is_stopping.then_some(node));
                    reports
                        .problems
                        .extend(response.problems.into_iter().map(|problem| (node, problem)));
                }
                None => reports.unreachable.push(node),
            }
        }
        reports
    }

    /// Finds the dead nodes that have restarted without their data.
    #[doc(hidden)]
    pub async fn wrong_directories(&self) -> Vec<(NodeId, WrongDirectory)> {
        let metadata = &self.metadata();
        let dead = metadata.nodes.values().filter(|node| !self.is_alive(node.id));
        let probes = dead.map(|node| async move {
            let request = GetFoundingStateRequest::default();
            let state = self.inner.deps.calls.get_founding_state(&node.internal_address, request);
            let state = tokio::time::timeout(PROBE_TIMEOUT, state).await.ok()?.ok()?;
            state
                .member
                .filter(|it| it.node_id == node.id && it.incarnation != node.incarnation)?;
            match state.cluster_id.as_str() {
                "" => Some((node.id, WrongDirectory::Empty)),
                id => {
                    (id != metadata.cluster_id).then_some((node.id, WrongDirectory::OtherCluster))
                }
            }
        });
        join_all(probes).await.into_iter().flatten().collect()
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
