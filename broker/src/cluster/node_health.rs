//! Problems of nodes themselves, as opposed to those of their replicas.
//!
//! A node that has just died still counts as alive for two election timeouts, so health checks
//! send every node a request instead of relying on that.

use std::time::Duration;

use highwater_proto::internal::{GetFoundingStateRequest, GetMembersRequest, GetMembersResponse};
use parking_lot::Mutex;

use super::NodeId;
use super::majority::MEMBERS_TOLD_FROM;
use super::node::Node;
use crate::together::join_all;

/// How long a node has to respond to a health check.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a disk counts as full after a write failed, whatever it reports as free: a quota does
/// not show there.
const FULL_DISK_HOLD: Duration = Duration::from_secs(5);
/// Free space at which a disk that was full has room again: the largest batch, and the largest
/// step by which a segment grows.
const ROOM_BYTES_MIN: u64 = 8 << 20;

/// What the nodes reported about themselves.
#[derive(Debug, Default)]
pub(crate) struct NodeReports {
    /// Sorted by node.
    pub(crate) problems: Vec<(NodeId, String)>,
    /// Nodes that do not count as alive, or did not respond.
    pub(crate) unreachable: Vec<NodeId>,
    /// Nodes that are shutting down.
    pub(crate) stopping: Vec<NodeId>,
}

/// Whether the disk has had room since a write last failed for lack of it.
///
/// The reserve cannot tell: it takes its space back moments after giving it up, although the
/// next write would fail again.
#[derive(Default)]
pub(super) struct FullDisk(Mutex<FullDiskState>);

#[derive(Default)]
struct FullDiskState {
    failed_writes: u64,
    /// When the last failure was noticed; `None` once there is room again.
    failed_at: Option<Duration>,
}

impl FullDisk {
    /// Takes the number of failed writes so far, and returns whether the disk counts as full.
    fn update(
        &self,
        failed_writes: u64,
        now: Duration,
        free_bytes: impl FnOnce() -> Option<u64>,
    ) -> bool {
        let mut state = self.0.lock();
        if failed_writes > state.failed_writes {
            *state = FullDiskState { failed_writes, failed_at: Some(now) };
        }
        let Some(failed_at) = state.failed_at else { return false };
        let has_room = now.saturating_sub(failed_at) >= FULL_DISK_HOLD
            && free_bytes().is_none_or(|free| free >= ROOM_BYTES_MIN);
        if has_room {
            state.failed_at = None;
        }
        !has_room
    }
}

impl Node {
    /// Whether writes fail for lack of space. Also called periodically, to date each failure.
    pub(super) fn check_disk_full(&self) -> bool {
        let now = self.inner.deps.clock.monotonic();
        let free_bytes = || self.disk().0.map(|space| space.free_bytes);
        self.inner.full_disk.update(self.inner.reserve.requests(), now, free_bytes)
            || self.engine().lacks_room()
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.inner.stopping.borrow()
    }

    /// What is wrong with this node, apart from its replicas.
    pub(super) fn own_problems(&self) -> Vec<String> {
        let is_starting = !self.is_caught_up() || !self.inner.startup_sync.is_done();
        let checks = [
            (
                self.check_disk_full(),
                "its disk is full: publishing to it is refused until there is room again",
            ),
            (self.is_stopping(), "it is shutting down"),
            (is_starting, "it is not ready yet: it is catching up with the other nodes"),
        ];
        checks.into_iter().filter(|(applies, _)| *applies).map(|(_, text)| text.into()).collect()
    }

    /// What is wrong with each node that responds.
    pub async fn nodes_problems(&self) -> Vec<(NodeId, String)> {
        self.node_reports().await.problems
    }

    /// Asks every node about itself.
    pub(crate) async fn node_reports(&self) -> NodeReports {
        let view = self.shared_view();
        let requests = view.nodes.values().map(|node| async move {
            let response = self.ask_about_itself(node.id, &node.internal_address);
            (node.id, tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok().flatten())
        });
        let mut reports = NodeReports::default();
        for (node, response) in join_all(requests).await {
            match response {
                Some(response) => {
                    reports.stopping.extend(response.is_stopping.then_some(node));
                    reports.problems.extend(response.problems.into_iter().map(|it| (node, it)));
                }
                None => reports.unreachable.push(node),
            }
        }
        reports
    }

    async fn ask_about_itself(&self, node: NodeId, address: &str) -> Option<GetMembersResponse> {
        let (calls, request) = (&self.inner.deps.calls, GetMembersRequest::default());
        if node == self.id() {
            Some(self.members_of_led(&request).await)
        } else if !self.is_alive(node) {
            None
        } else if self.inner.peers.level(node) < MEMBERS_TOLD_FROM {
            // Such a node reports no problems, but any response shows that it runs.
            let response = calls.get_founding_state(address, GetFoundingStateRequest::default());
            response.await.ok().map(|_| GetMembersResponse::default())
        } else {
            calls.get_members(address, request).await.ok()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LITTLE: Option<u64> = Some(ROOM_BYTES_MIN - 1);
    const PLENTY: Option<u64> = Some(ROOM_BYTES_MIN);

    #[test]
    fn disk_is_full_from_a_failed_write_until_it_has_room() {
        let disk = FullDisk::default();
        assert!(!disk.update(0, Duration::ZERO, || LITTLE), "no write has failed");
        assert!(disk.update(1, Duration::ZERO, || LITTLE));
        assert!(disk.update(1, 100 * FULL_DISK_HOLD, || LITTLE));
        assert!(!disk.update(1, 100 * FULL_DISK_HOLD, || PLENTY));
        assert!(!disk.update(1, 101 * FULL_DISK_HOLD, || LITTLE), "no write has failed since");
    }

    #[test]
    fn recent_failure_counts_whatever_the_disk_reports() {
        for free_bytes in [PLENTY, None] {
            let disk = FullDisk::default();
            assert!(disk.update(1, Duration::ZERO, || free_bytes));
            assert!(disk.update(2, FULL_DISK_HOLD, || free_bytes));
            assert!(!disk.update(2, 2 * FULL_DISK_HOLD, || free_bytes));
        }
    }
}
