//! Delivers a transaction's marker to its partitions, with one request per node.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;

use super::machine::MarkerOrder;
use super::{Dependencies, wire};
use crate::backoff::Backoff;
use crate::cluster::{GroupId, NodeId, SharedView, fan_out};
use crate::error::BrokerError;
use crate::groups::OFFSETS_TOPIC;
use crate::replica::{Marker, OpenTransaction, PartitionHandle, with_deferred_inputs};

/// How long to wait for one node. It may have stalled and lost its partitions; repeating a marker
/// is harmless.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(1);
/// The backoff between attempts.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));

/// Writes markers on behalf of a node.
#[derive(Clone, Copy)]
pub(super) struct MarkerWriter<'a>(pub(super) &'a Dependencies);

impl MarkerWriter<'_> {
    /// Returns once every participant has committed the marker or has been deleted. It never gives
    /// up, because a missing marker blocks a partition's readers.
    pub(super) async fn deliver(self, order: &MarkerOrder) {
        let mut remaining: BTreeSet<GroupId> = order.participants.iter().copied().collect();
        let mut backoff = BACKOFF;
        loop {
            let view = self.0.node.shared_view();
            if view.metadata_index >= order.metadata_index && self.0.node.is_caught_up() {
                remaining.retain(|group| view.topics.locate(*group).is_some());
            }
            let routed = remaining.iter().filter_map(|group| view.with_leader(*group));
            let responses = fan_out(routed, |leader, participants| {
                let attempt = self.write_on(&view, leader, order.marker, participants);
                async move { tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await.ok() }
            });
            for written in responses.await.into_iter().flatten() {
                remaining.remove(&written);
            }
            if remaining.is_empty() {
                return;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// Returns the participants whose marker the node has committed.
    async fn write_on(
        self,
        view: &SharedView,
        node: NodeId,
        marker: Marker,
        participants: Vec<GroupId>,
    ) -> Vec<GroupId> {
        if node == self.0.node.id() {
            return self.write_here(marker, participants).await;
        }
        let Some(node) = view.nodes.get(&node) else { return Vec::new() };
        let request = wire::markers_request(marker, participants);
        match self.0.calls.write_markers(&node.internal_address, request).await {
            Ok(response) => response.written,
            Err(error) => {
                tracing::debug!(%error, "cannot send transaction markers");
                Vec::new()
            }
        }
    }

    /// Appends the marker to the participants that this node leads, and returns those that have
    /// committed it.
    pub(super) async fn write_here(
        self,
        marker: Marker,
        participants: Vec<GroupId>,
    ) -> Vec<GroupId> {
        let writes = participants.into_iter().map(|group| async move {
            let written = self.write_one(marker, group).await;
            let failed = |error: &BrokerError| tracing::debug!(group, %error, "marker not written");
            written.inspect_err(failed).ok().map(|()| group)
        });
        // The markers share one sync.
        with_deferred_inputs(join_all(writes)).await.into_iter().flatten().collect()
    }

    async fn write_one(self, marker: Marker, group: GroupId) -> Result<(), BrokerError> {
        let written = match self.locate(group)? {
            Participant::Offsets(partition) => self.0.groups.write_marker(partition, marker).await,
            Participant::Records(handle) => handle.append_marker(marker)?.await.map(drop),
        };
        match written {
            // The partition is ahead of the coordinator, which a recovery must have rewound.
            Err(BrokerError::ProducerFenced { .. }) => Ok(()),
            written => written,
        }
    }

    /// Aborts a transaction in one partition that this node leads, unless it has ended meanwhile.
    pub(super) async fn abort_orphan(
        self,
        group: GroupId,
        open: OpenTransaction,
    ) -> Result<(), BrokerError> {
        match self.locate(group)? {
            Participant::Offsets(partition) => self.0.groups.abort_orphan(partition, open).await,
            Participant::Records(handle) => handle.abort_orphan(open)?.await.map(drop),
        }
    }

    fn locate(self, group: GroupId) -> Result<Participant, BrokerError> {
        let view = self.0.node.shared_view();
        let (topic, partition, _) =
            view.topics.locate(group).ok_or(BrokerError::NotLeader { leader: None })?;
        if topic.name == OFFSETS_TOPIC {
            return Ok(Participant::Offsets(partition));
        }
        let (_, handle) = self.0.node.route(&topic.name, &topic.id, partition)?;
        Ok(Participant::Records(handle))
    }
}

enum Participant {
    /// A partition of the offsets topic. Its group coordinator appends the marker, because it must
    /// apply it in log order.
    Offsets(u32),
    Records(PartitionHandle),
}
