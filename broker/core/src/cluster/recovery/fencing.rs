//! Spreads fences between nodes, and sets aside the replicas that they exclude (ADR 26).
//!
//! Fences are sent in every stream handshake, and in a batch when they change. A node also polls
//! for them. At startup it polls all nodes before it takes part in Raft. Afterwards it polls the
//! unresponsive nodes: they may be rejecting its streams, so no handshake would deliver their
//! fences.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use highwater_storage::StorageError;
use highwater_wire::internal::{Fence, PeerBatch};

use super::Fencing;
use crate::cluster::metadata::Metadata;
use crate::cluster::peer::PeerState;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};
use crate::replica::unless_corrupt;

/// Timeout for a state request. A peer that drops packets delays this node's startup by this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval at which unresponsive nodes are polled, and failed sends and saves are retried.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

impl Fencing<'_> {
    /// Adopts fences from another node of this cluster.
    pub(crate) fn learn_fences(self, fences: &[Fence]) {
        let raised = self.node.inner.fences.merge(fences);
        if !raised.is_empty() {
            tracing::warn!("a recovery has fenced the replicas that predate it");
            self.node.inner.replicas.revisit(raised);
        }
    }

    /// Applies and persists a new fence, and queues it for every connected node.
    pub(crate) async fn raise_fence(self, fence: Fence) -> Result<(), StorageError> {
        self.learn_fences(&[fence]);
        self.save_fences().await?;
        self.send_fences(&mut HashMap::new());
        Ok(())
    }

    pub(crate) async fn save_fences(self) -> Result<(), StorageError> {
        let node = self.node.clone();
        self.node.run_blocking(move || node.inner.fences.save()).await
    }

    /// Queries every node after a restart, and adopts its fences and its records of the nodes.
    pub(crate) async fn query_all_nodes(self) {
        // The tail of the metadata log may add nodes that are missing from its checkpoint.
        if let Some(replica) = self.node.replica(METADATA_GROUP) {
            let _ = tokio::time::timeout(RESPONSE_TIMEOUT, replica.wait_until_replayed()).await;
        }
        let mut queried = BTreeSet::new();
        loop {
            // Responses may reveal more nodes and newer addresses.
            let (members, seeds) = (self.node.other_nodes(), self.node.inner.config.seeds.clone());
            let known = members.into_values().chain(seeds);
            let new = Vec::from_iter(known.filter(|address| queried.insert(address.clone())));
            if new.is_empty() {
                break;
            }
            self.fetch_peer_states(new).await;
        }
    }

    /// Queries nodes for their state and adopts their fences. Returns the responses from this
    /// cluster.
    pub(crate) async fn fetch_peer_states(
        self,
        addresses: impl IntoIterator<Item = String>,
    ) -> Vec<PeerState> {
        let own = &self.node.inner.config.internal_advertise;
        let others = addresses.into_iter().filter(|address| address != own);
        let requests: Vec<_> = others.map(|address| self.fetch_peer_state(address)).collect();
        join_all(requests).await.into_iter().flatten().collect()
    }

    async fn fetch_peer_state(self, address: String) -> Option<PeerState> {
        let response =
            self.node.inner.deps.calls.get_founding_state(&address, self.node.state_request());
        let response = tokio::time::timeout(RESPONSE_TIMEOUT, response).await.ok()?.ok()?;
        self.node.merge_peer_state(&response);
        (response.cluster_id == self.node.inner.membership.cluster_id()).then_some(response)
    }

    /// Spreads fences and polls for them until the node stops.
    pub(crate) async fn fence_loop(self) {
        let work = async { futures::join!(self.spread_fences(), self.poll_unresponsive_nodes()) };
        self.node.inner.cancel.run_until_cancelled(work).await;
    }

    async fn spread_fences(self) {
        let (mut saved, mut sent) = (self.node.inner.fences.version(), HashMap::new());
        loop {
            self.send_fences(&mut sent);
            let version = self.node.inner.fences.version();
            if version > saved {
                match self.save_fences().await {
                    Ok(()) => saved = version,
                    Err(error) => tracing::warn!(%error, "cannot save the fences; retrying"),
                }
            }
            let _ = tokio::time::timeout(POLL_INTERVAL, self.node.inner.fences.changed.notified())
                .await;
        }
    }

    /// Sends the fences to each node for which `sent` holds an older version.
    fn send_fences(self, sent: &mut HashMap<NodeId, u64>) {
        let version = self.node.inner.fences.version();
        for node in self.node.shared_view().nodes.keys().filter(|node| **node != self.node.id()) {
            let sent = sent.entry(*node).or_default();
            // A node that connects later gets them in the handshake.
            if *sent < version && self.node.is_alive(*node) {
                let batch =
                    PeerBatch { fences: self.node.inner.fences.all(), ..PeerBatch::default() };
                if self.node.inner.deps.streams.send(*node, batch) {
                    *sent = version;
                }
            }
        }
    }

    async fn poll_unresponsive_nodes(self) {
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let mut unresponsive = self.node.other_nodes();
            unresponsive.retain(|node, _| !self.node.is_alive(*node));
            self.fetch_peer_states(unresponsive.into_values()).await;
        }
    }

    /// Whether the partition replica on this node's disk predates a recovery of its partition.
    pub(crate) fn has_fenced_replica(self, raft_group: GroupId) -> Result<bool, StorageError> {
        let first = self.node.inner.fences.get(raft_group).first_replica_id;
        if first == 0 {
            return Ok(false);
        }
        Ok(unless_corrupt(self.node.engine().replica_of(raft_group))?.is_some_and(|id| id < first))
    }

    /// Sets a partition replica aside if it is abandoned. Returns false if that must be retried.
    pub(crate) async fn set_aside_if_abandoned(
        self,
        metadata: &Metadata,
        raft_group: GroupId,
    ) -> bool {
        let is_abandoned = || self.has_abandoned_replica(metadata, raft_group);
        if matches!(is_abandoned(), Ok(false)) || self.node.engine().lacks_directory(raft_group) {
            return true;
        }
        // A running repair will abort because of the fence, and a running recovery installs its own
        // replica.
        let Some(_lock) = self.node.inner.replicas.try_lock(raft_group) else { return false };
        let outcome = match is_abandoned() {
            Ok(true) => self.set_aside(raft_group).await,
            other => other.map(drop),
        };
        let log = |error: &_| tracing::error!(raft_group, %error, "cannot set aside an abandoned replica");
        outcome.inspect_err(log).is_ok()
    }

    pub(crate) async fn set_aside(self, raft_group: GroupId) -> Result<(), StorageError> {
        let to = self.node.engine().set_aside(raft_group).await?;
        self.node.inner.leadership.forget(raft_group);
        self.node.inner.replicas.clear_out_of_service(raft_group);
        tracing::warn!(raft_group, to = %to.display(), "set aside an abandoned replica");
        Ok(())
    }

    /// Whether the local replica is fenced, or existed only in metadata that a recovery discarded,
    /// or belongs to a topic whose tombstone expired while this node was replaced.
    /// After a conflict, the kept metadata may have issued the same IDs for something else.
    pub(crate) fn has_abandoned_replica(
        self,
        metadata: &Metadata,
        raft_group: GroupId,
    ) -> Result<bool, StorageError> {
        if self.has_fenced_replica(raft_group)? {
            return Ok(true);
        }
        let is_forgotten = raft_group < metadata.next_group_id
            && metadata.topics.partition(raft_group).is_none()
            && self.node.is_caught_up();
        if raft_group >= metadata.id_floor && !is_forgotten {
            return Ok(false);
        }
        if let Some((topic, number, partition)) = metadata.topics.locate(raft_group) {
            let Some(state) = unless_corrupt(self.node.engine().state_of(raft_group))? else {
                return Ok(false);
            };
            // A later replica may be unknown only because its reassignment was discarded.
            let is_known = state.joined || partition.knows(state.replica_id, self.node.id());
            return Ok(!is_known || (&state.topic_id, state.partition) != (&topic.id, number));
        }
        let topic_id = unless_corrupt(self.node.engine().topic_of(raft_group))?;
        Ok(!topic_id.is_some_and(|id| metadata.deleted_topic_ids.contains_key(&id)))
    }
}
