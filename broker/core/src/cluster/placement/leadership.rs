//! Moves leadership to the preferred leaders, and away from a node that cannot serve its partitions.
//!
//! It goes only to nodes that are ready and have disk space, and to the fittest of those.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use futures::{StreamExt, stream};

use super::ClusterState;
use super::Placement;
use crate::cluster::metadata::Metadata;
use crate::cluster::planner::Unfit;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};

/// Delay between leadership transfers, to spread out elections and client redirects.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between checks for the end of a maintenance, and the first delay after one.
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks whether this node can lead.
const ABDICATION_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum concurrent transfers away from a node that cannot. Each may wait for a queue's hand-off.
const ABDICATION_TRANSFERS_MAX: usize = 64;

/// Why a node gives up its leaderships.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Abdication {
    FullDisk,
    StalledDisk,
    /// It rejects clients, because its permissions may be stale, or are not enforced.
    RejectsClients,
    Maintenance,
    Removal,
    /// Some clients cannot use it. It keeps what no fitter replica can take.
    Unfit,
}

impl Abdication {
    /// Chooses among the able voters in turn. Returns `None` unless a majority can store entries: a
    /// new leader could then commit nothing, and producers would get timeouts instead of `DISK_FULL`.
    /// A voter that `only_follows` stores entries, but declines to lead.
    pub(crate) fn successor(
        self,
        voters: &[NodeId],
        is_able: impl Fn(NodeId) -> bool,
        only_follows: impl Fn(NodeId) -> bool,
        turn: usize,
    ) -> Option<NodeId> {
        let able: Vec<NodeId> = voters.iter().copied().filter(|node| is_able(*node)).collect();
        let needed = match self {
            Self::FullDisk | Self::StalledDisk => voters.len() / 2 + 1,
            Self::RejectsClients | Self::Maintenance | Self::Removal | Self::Unfit => 1,
        };
        let storing = voters.iter().filter(|node| able.contains(node) || only_follows(**node));
        (!able.is_empty() && storing.count() >= needed).then(|| able[turn % able.len()])
    }
}

impl ClusterState {
    /// Returns why a node should not lead a partition. Less is better.
    fn unfit_to_lead(&self, node: NodeId, group: GroupId) -> Option<Unfit> {
        self.node(node).map_or(Some(Unfit::Down), |it| it.unfit_to_lead(self.is_tiered(group)))
    }

    /// Returns a reason to abdicate if some clients cannot use a node.
    pub(crate) fn unfit_abdication(&self, node: NodeId) -> Option<Abdication> {
        let unfit = self.node(node)?.unfit_to_lead(true)?;
        unfit.keeps_clients_out().then_some(Abdication::Unfit)
    }

    /// Whether a partition loses nothing if `node` leads it instead of `leader`.
    pub(crate) fn is_as_fit_to_lead(&self, node: NodeId, leader: NodeId, group: GroupId) -> bool {
        self.unfit_to_lead(node, group) <= self.unfit_to_lead(leader, group)
    }

    /// Whether a move should end by passing leadership to `node`. An operator may have chosen one
    /// that has only just started.
    pub(super) fn may_lead_after_move(&self, node: NodeId, leader: NodeId, group: GroupId) -> bool {
        self.unfit_to_lead(node, group) == Some(Unfit::Starting)
            || self.is_as_fit_to_lead(node, leader, group)
    }

    /// Returns the fittest of the `able` nodes, if `leader` should hand a partition over to them.
    pub(crate) fn fittest(
        &self,
        able: impl Iterator<Item = NodeId>,
        (leader, reason): (NodeId, Abdication),
        group: GroupId,
    ) -> Vec<NodeId> {
        let rank = |node| self.unfit_to_lead(node, group);
        let is_better = |node: &NodeId| {
            rank(leader).is_some_and(Unfit::keeps_clients_out)
                && !rank(*node).is_some_and(Unfit::keeps_clients_out)
        };
        let mut able: Vec<NodeId> =
            able.filter(|it| reason != Abdication::Unfit || is_better(it)).collect();
        let best = able.iter().map(|it| rank(*it)).min();
        able.retain(|it| Some(rank(*it)) == best);
        able
    }
}

impl Placement<'_> {
    /// Returns why this node should lead nothing, if it should not.
    pub(crate) fn cannot_lead(self) -> Option<Abdication> {
        let metadata = self.node.metadata();
        if self.node.is_disk_stalled(self.node.id()) {
            Some(Abdication::StalledDisk)
        } else if self.node.is_disk_full() {
            Some(Abdication::FullDisk)
        } else if self.node.unconfirmed_reason().is_some() || self.node.exposure().is_some() {
            Some(Abdication::RejectsClients)
        } else if self.is_in_maintenance(self.node.id()) {
            Some(Abdication::Maintenance)
        } else {
            metadata
                .nodes
                .get(&self.node.id())
                .filter(|it| it.is_draining)
                .map(|_| Abdication::Removal)
        }
    }

    fn is_in_maintenance(self, node: NodeId) -> bool {
        let now_ms = self.node.inner.deps.clock.wall_ms();
        self.node.metadata().balance.maintenance_until_ms(node, now_ms).is_some()
    }

    /// Periodically transfers leadership to the preferred leaders, until the node stops.
    pub(crate) async fn leader_balance_loop(self) {
        let interval = match self.node.inner.config.leader_balance_ms {
            0 => return,
            ms => Duration::from_millis(ms),
        };
        let (mut delay, mut drained) = (interval, BTreeSet::new());
        loop {
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                // The node may still be starting or catching up, so the attempts back off.
                () = self.end_of_maintenance(&mut drained) => delay = MAINTENANCE_INTERVAL.min(interval),
                () = tokio::time::sleep(delay) => {
                    self.transfer_to_preferred_leaders().await;
                    delay = interval.min(2 * delay);
                }
            }
        }
    }

    /// Keeps `drained` current, and returns once a node has left it.
    async fn end_of_maintenance(self, drained: &mut BTreeSet<NodeId>) {
        loop {
            let metadata = self.node.metadata();
            let now = metadata.nodes.keys().copied().filter(|node| self.is_in_maintenance(*node));
            if !std::mem::replace(drained, now.collect()).is_subset(drained) {
                return;
            }
            tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        }
    }

    async fn transfer_to_preferred_leaders(self) {
        let (mut declining, state) = (BTreeSet::new(), self.node.cluster_state());
        for (group, preferred) in preferred_elsewhere(&self.node.metadata(), self.node.id()) {
            let Some(replica) = self.node.engine().get(group) else { continue };
            if !replica.is_leader()
                || declining.contains(&preferred)
                || !state.is_as_fit_to_lead(preferred, self.node.id(), group)
                || !replica.status().in_sync.contains(&preferred)
            {
                continue;
            }
            if !self.node.accepts_leadership(preferred).await {
                declining.insert(preferred);
                continue;
            }
            if let Err(error) = replica.transfer_leadership(preferred).await {
                tracing::debug!(group, %error, "cannot transfer leadership to the preferred leader");
            }
            tokio::select! {
                () = self.node.inner.cancel.cancelled() => return,
                () = tokio::time::sleep(TRANSFER_INTERVAL) => {}
            }
        }
    }

    /// Hands over this node's leaderships whenever it cannot lead, until the node stops.
    pub(crate) async fn abdication_loop(self) {
        let work = async {
            loop {
                tokio::time::sleep(ABDICATION_INTERVAL).await;
                let state = self.node.cluster_state();
                if let Some(reason) = self.cannot_lead().or(state.unfit_abdication(self.node.id()))
                {
                    self.abdicate(&state, reason).await;
                }
            }
        };
        tokio::select! {
            () = work => {}
            () = self.node.inner.cancel.cancelled() => {}
        }
    }

    async fn abdicate(self, state: &ClusterState, reason: Abdication) {
        let (mut led, own) = (self.node.engine().all(), (self.node.id(), reason));
        led.retain(|(group, replica)| {
            // No client needs to reach the metadata leader.
            replica.is_leader()
                && replica.has_peers()
                && !(reason == Abdication::Unfit && *group == METADATA_GROUP)
                && !state.fittest(replica.members().nodes.values().copied(), own, *group).is_empty()
        });
        if led.is_empty() {
            return;
        }
        let mut requests = Vec::new();
        for node in self.node.shared_view().nodes.values().map(|node| node.id) {
            requests.push(async move { self.node.accepts_leadership(node).await.then_some(node) });
        }
        let accepting: BTreeSet<NodeId> = join_all(requests).await.into_iter().flatten().collect();
        let others = state.nodes.iter().filter(|it| it.id != self.node.id());
        let following = others
            .filter(|it| (it.is_in_maintenance || it.is_leaving) && self.node.can_store(it.id));
        let following: BTreeSet<NodeId> = following.map(|it| it.id).collect();
        let mut transfers = Vec::new();
        for (turn, (group, replica)) in led.into_iter().enumerate() {
            let members = replica.members();
            let voters: Vec<NodeId> =
                members.voters.iter().filter_map(|id| members.nodes.get(id)).copied().collect();
            let in_sync = replica.status().in_sync;
            let is_able = |node: &NodeId| accepting.contains(node) && in_sync.contains(node);
            let fittest = state.fittest(voters.iter().copied().filter(is_able), own, group);
            let only_follows =
                |node| is_able(&node) || (following.contains(&node) && in_sync.contains(&node));
            let is_able = |node| fittest.contains(&node);
            let Some(to) = reason.successor(&voters, is_able, only_follows, turn) else { continue };
            transfers.push(async move {
                match replica.transfer_leadership(to).await {
                    Ok(_) => tracing::info!(group, to, ?reason, "moving leadership off this node"),
                    Err(error) => tracing::debug!(group, %error, "cannot transfer leadership"),
                }
            });
        }
        stream::iter(transfers).buffer_unordered(ABDICATION_TRANSFERS_MAX).count().await;
    }
}

/// Returns the Raft groups whose preferred leader is another node, with that node. Skips partitions
/// being reassigned, and draining nodes.
fn preferred_elsewhere(metadata: &Metadata, own: NodeId) -> Vec<(GroupId, NodeId)> {
    let is_active = |node| metadata.nodes.get(&node).is_some_and(|node| !node.is_draining);
    let partitions = metadata.topics.partitions();
    let not_moving = partitions.filter(|partition| partition.target.is_empty());
    let preferred =
        not_moving.filter_map(|partition| Some((partition.group, partition.replicas.first()?.1)));
    preferred.filter(|(_, node)| *node != own && is_active(*node)).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_wire::internal::NodeImage;

    use super::*;
    use crate::cluster::{PartitionView, TopicView};

    #[test]
    fn leadership_is_spread_over_able_voters_if_they_are_a_majority() {
        let successor = |voters: &[NodeId], is_able: fn(NodeId) -> bool, turn| {
            Abdication::FullDisk.successor(voters, is_able, |_| false, turn)
        };
        assert_eq!(
            Abdication::Maintenance.successor(&[1, 2, 3], |it| it == 3, |_| false, 0),
            Some(3)
        );
        let with_drained =
            Abdication::StalledDisk.successor(&[1, 2, 3], |it| it == 3, |it| it == 2, 1);
        assert_eq!(with_drained, Some(3));
        assert_eq!(
            [0, 1].map(|turn| successor(&[1, 2, 3], |it| it != 1, turn)),
            [Some(2), Some(3)]
        );
        assert_eq!(successor(&[1, 2, 3], |it| it == 3, 0), None);
        assert_eq!(successor(&[1, 2], |it| it == 2, 0), None);
    }

    #[test]
    fn leader_balancing_skips_draining_nodes_and_moving_partitions() {
        let partition = |group, preferred, target: &[(u64, NodeId)]| PartitionView {
            group,
            replicas: vec![(group * 10, preferred), (group * 10 + 1, 1)],
            target: target.to_vec(),
            ..PartitionView::default()
        };
        let partitions = vec![
            partition(1, 1, &[]),
            partition(2, 2, &[]),
            partition(3, 3, &[]),
            partition(4, 2, &[(50, 1)]),
            partition(5, 9, &[]),
        ];
        let topic =
            TopicView { name: "a".into(), id: "a".into(), partitions, config: BTreeMap::new() };
        let node = |id| NodeImage { id, is_draining: id == 3, ..NodeImage::default() };
        let metadata = Metadata {
            nodes: (1..=3).map(|id| (id, node(id))).collect(),
            topics: [topic].into_iter().collect(),
            ..Metadata::default()
        };
        assert_eq!(preferred_elsewhere(&metadata, 1), [(2, 2)]);
        assert_eq!(preferred_elsewhere(&metadata, 2), [(1, 1)]);
    }
}
