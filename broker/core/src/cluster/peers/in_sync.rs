//! Announces this node's leaderships with their in-sync replicas, so that every node can report
//! them without a request to the leader (ADR 34).
//!
//! All led partitions are checked at each periodic announcement, and when a node connects or
//! disconnects. In between, only those with a replica that is catching up are checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::{InSyncReplicas, LeaderStatus, OfflineReplicas, PeerBatch};
use parking_lot::Mutex;

use super::leadership::{InSyncSet, InSyncSets};
use crate::cluster::metadata::Metadata;
use crate::cluster::node::Node;
use crate::cluster::view::PartitionView;
use crate::cluster::{GroupId, METADATA_GROUP, NodeId};
use crate::replica::Follower;

/// The Raft groups whose replicas are out of service, by node.
type OfflineGroups = BTreeMap<NodeId, Arc<BTreeSet<GroupId>>>;

/// The state of this node's announcements, and what other nodes announced about themselves.
#[derive(Default)]
pub(crate) struct Announcements {
    /// Held until an announcement is queued, so that a newer one never precedes an older one.
    announcer: Mutex<Announcer>,
    offline: Mutex<OfflineGroups>,
}

#[derive(Default)]
struct Announcer {
    /// The connected nodes, with the monotonic time since which they have been.
    connected_since: BTreeMap<NodeId, Duration>,
    /// The led groups with a connected replica that is not in sync.
    catching_up: BTreeSet<GroupId>,
    /// The nodes that have connected since the last check, and may have missed announcements.
    uninformed: BTreeSet<NodeId>,
}

/// The leader's connection to a follower's node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Down,
    /// Newer than the commit index that followers are compared with. A follower may have reached
    /// that index, and still lack what was committed while it was away.
    Recent,
    Established,
}

/// Decides whether a follower is in sync. One that was stays so until there is evidence against it,
/// so that an election does not shrink the set. Any other must prove that it has caught up.
fn is_in_sync(was_in_sync: bool, link: Link, follower: Option<&Follower>) -> bool {
    match link {
        Link::Down => false,
        _ if was_in_sync => follower.is_none_or(|it| it.in_sync),
        Link::Recent => follower.is_some_and(|it| it.caught_up && it.lag_entries == 0),
        Link::Established => follower.is_some_and(|it| it.caught_up),
    }
}

/// The state of all replicas at one moment, as far as this node knows.
pub struct ReplicaStates {
    metadata: Arc<Metadata>,
    in_sync: InSyncSets,
    connected: BTreeSet<NodeId>,
    offline: OfflineGroups,
}

impl ReplicaStates {
    /// Whether the replica on `node` holds all but the last moments of the committed log.
    pub fn is_in_sync(&self, partition: &PartitionView, node: NodeId) -> bool {
        let Some(replica) = partition.assigned_to(node) else { return false };
        self.in_sync.get(&partition.group).is_some_and(|set| set.contains(Some(partition), replica))
            && self.connected.contains(&node)
            && !self.is_out_of_service(partition, node)
            && self.metadata.nodes.get(&node).is_some_and(|known| !known.awaits_directory)
    }

    /// Whether `node` has reported its replica as quarantined or failed.
    pub fn is_out_of_service(&self, partition: &PartitionView, node: NodeId) -> bool {
        self.offline.get(&node).is_some_and(|groups| groups.contains(&partition.group))
    }
}

impl Node {
    pub fn replica_states(&self) -> ReplicaStates {
        ReplicaStates {
            metadata: self.metadata(),
            in_sync: self.inner.leadership.in_sync_sets(),
            connected: self.replicating_nodes(),
            offline: self.inner.announcements.offline.lock().clone(),
        }
    }

    /// Whether the leaders of all partitions of a topic have announced their in-sync replicas.
    pub(crate) fn has_in_sync_sets(&self, topic: &str) -> bool {
        let (metadata, sets) = (self.metadata(), self.inner.leadership.in_sync_sets());
        let mut partitions = metadata.topics.get(topic).into_iter().flat_map(|it| &it.partitions);
        partitions.all(|partition| sets.contains_key(&partition.group))
    }

    /// Whether a node is alive, and its stream has not broken. This detects a stopped process at
    /// once, whereas [`Node::is_alive`] waits for a timeout.
    pub fn is_connected(&self, node: NodeId) -> bool {
        self.is_alive(node) && !self.inner.peers.is_disconnected(node)
    }

    /// Whether a majority of the metadata's voters has been connected for `time`. After a recovery,
    /// those can be a minority of the nodes.
    pub fn has_reached_majority_for(&self, time: Duration) -> bool {
        let Some(members) = self.replica(METADATA_GROUP).map(|it| it.members()) else {
            return false;
        };
        let now = self.inner.deps.clock.monotonic();
        let since = &self.inner.announcements.announcer.lock().connected_since;
        let voters = members.voters.iter().filter_map(|voter| since.get(members.nodes.get(voter)?));
        voters.filter(|since| **since + time <= now).count() > members.voters.len() / 2
    }

    fn connected_nodes(&self) -> BTreeSet<NodeId> {
        self.shared_view().nodes.keys().copied().filter(|node| self.is_connected(*node)).collect()
    }

    /// Returns the nodes that can receive and store new entries.
    fn replicating_nodes(&self) -> BTreeSet<NodeId> {
        self.connected_nodes().into_iter().filter(|node| !self.is_disk_stalled(*node)).collect()
    }

    /// Records the announcements in a batch from another node.
    pub(crate) fn learn_announcements(&self, from: NodeId, batch: &PeerBatch) {
        let leadership = &self.inner.leadership;
        let partial: BTreeMap<GroupId, InSyncSet> = batch
            .in_sync
            .iter()
            .map(|set| (set.group_id, InSyncSet::Only(set.replica_ids.as_slice().into())))
            .collect();
        for &LeaderStatus { group_id, term } in &batch.leaders {
            leadership.learn(group_id, from, term);
            let in_sync = partial.get(&group_id).cloned().unwrap_or(InSyncSet::All);
            leadership.set_in_sync(group_id, (from, term), in_sync);
        }
        if let Some(offline) = &batch.offline {
            let groups = Arc::new(offline.group_ids.iter().copied().collect());
            self.inner.announcements.offline.lock().insert(from, groups);
        }
    }

    /// Announces the elections that this node has won since the last call.
    pub(crate) fn announce_elections(&self) {
        let won = self.inner.leadership.take_won_elections();
        if !won.is_empty() {
            let mut announcer = self.inner.announcements.announcer.lock();
            self.update_in_sync(&mut announcer, &won);
            self.broadcast(&self.announcement(won));
        }
    }

    /// Announces the in-sync sets that have changed, and everything to newly connected nodes.
    pub(crate) fn announce_changes(&self) {
        let mut announcer = self.inner.announcements.announcer.lock();
        let leadership = &self.inner.leadership;
        let to_check = if self.track_connections(&mut announcer) {
            leadership.led_groups()
        } else {
            let mut groups = std::mem::take(&mut announcer.catching_up);
            groups.extend(self.metadata().topics.moving());
            leadership.led_among(groups)
        };
        let changed = self.update_in_sync(&mut announcer, &to_check);
        if !changed.is_empty() {
            self.broadcast(&self.announcement(changed));
        }
        for node in std::mem::take(&mut announcer.uninformed) {
            let (led, offline) = (leadership.led_groups(), Some(self.update_offline()));
            let status = Some(Box::new(self.own_status()));
            self.inner
                .deps
                .streams
                .send(node, PeerBatch { offline, status, ..self.announcement(led) });
        }
    }

    /// Announces all of this node's leaderships, its replicas that are out of service, and its status.
    pub(crate) fn announce_all(&self) {
        let mut announcer = self.inner.announcements.announcer.lock();
        self.track_connections(&mut announcer);
        let led = self.inner.leadership.led_groups();
        self.update_in_sync(&mut announcer, &led);
        let (offline, status) = (Some(self.update_offline()), Some(Box::new(self.own_status())));
        self.broadcast(&PeerBatch { offline, status, ..self.announcement(led) });
    }

    /// Schedules a full announcement to a node whose handshake is completing. Its stream does not
    /// accept batches yet.
    pub(crate) fn schedule_announcement(&self, node: NodeId) {
        self.inner.announcements.announcer.lock().uninformed.insert(node);
    }

    /// Builds an announcement. It omits groups that have no in-sync set yet, which are announced as
    /// soon as they have one.
    fn announcement(&self, led: Vec<LeaderStatus>) -> PeerBatch {
        let sets = self.inner.leadership.in_sync_sets();
        let mut batch = PeerBatch::default();
        for status in led {
            let Some(set) = sets.get(&status.group_id) else { continue };
            batch.leaders.push(status);
            if let InSyncSet::Only(replicas) = set {
                let replica_ids = replicas.to_vec();
                batch.in_sync.push(InSyncReplicas { group_id: status.group_id, replica_ids });
            }
        }
        batch
    }

    fn update_offline(&self) -> OfflineReplicas {
        let unusable = self.inner.replicas.unusable().into_iter();
        let group_ids: Vec<GroupId> = unusable.map(|(group, ..)| group).collect();
        let groups = Arc::new(group_ids.iter().copied().collect());
        self.inner.announcements.offline.lock().insert(self.id(), groups);
        OfflineReplicas { group_ids }
    }

    /// Updates the connected nodes, and returns whether they have changed.
    fn track_connections(&self, announcer: &mut Announcer) -> bool {
        let (connected, known) = (self.connected_nodes(), &mut announcer.connected_since);
        if known.keys().eq(&connected) {
            return false;
        }
        let now = self.inner.deps.clock.monotonic();
        let since = |node| (node, known.get(&node).copied().unwrap_or(now));
        *known = connected.into_iter().map(since).collect();
        true
    }

    /// Recomputes the in-sync sets of led groups, and returns the groups whose sets have changed.
    fn update_in_sync(&self, announcer: &mut Announcer, led: &[LeaderStatus]) -> Vec<LeaderStatus> {
        if led.is_empty() {
            return Vec::new();
        }
        let (links, leadership) = (self.links(announcer), &self.inner.leadership);
        let (metadata, before) = (self.metadata(), leadership.in_sync_sets());
        let mut changed = Vec::new();
        for status in led {
            let group = status.group_id;
            let before = before.get(&group);
            let found = self.find_in_sync(group, metadata.topics.partition(group), before, &links);
            if found.as_ref().is_some_and(|(_, is_complete)| *is_complete) {
                announcer.catching_up.remove(&group);
            } else {
                announcer.catching_up.insert(group);
            }
            if let Some((in_sync, _)) = found.filter(|(in_sync, _)| before != Some(in_sync)) {
                leadership.set_in_sync(group, (self.id(), status.term), in_sync);
                changed.push(*status);
            }
        }
        changed
    }

    /// Returns the links to the nodes that can store new entries.
    fn links(&self, announcer: &Announcer) -> BTreeMap<NodeId, Link> {
        let config = &self.inner.config;
        // The leader compares followers with a commit index that is at most this old.
        let sample_age_max = config.election_timeout() * 2;
        let now = self.inner.deps.clock.monotonic();
        let link = |node: NodeId| match announcer.connected_since.get(&node) {
            Some(since) if now.saturating_sub(*since) > sample_age_max => (node, Link::Established),
            _ => (node, Link::Recent),
        };
        self.replicating_nodes().into_iter().map(link).collect()
    }

    /// Returns a group's in-sync replicas, and whether they include all connected ones. `None` if
    /// the local replica does not lead.
    fn find_in_sync(
        &self,
        group: GroupId,
        partition: Option<&PartitionView>,
        before: Option<&InSyncSet>,
        links: &BTreeMap<NodeId, Link>,
    ) -> Option<(InSyncSet, bool)> {
        let leader = self.engine().get(group)?;
        let (members, followers) = (leader.members(), leader.followers());
        let (mut in_sync, mut is_complete) = (Vec::new(), true);
        for (&replica, node) in &members.nodes {
            let link = links.get(node).copied().unwrap_or(Link::Down);
            // No replica of a new partition lacks a record.
            let was_in_sync = before.map_or_else(
                || leader.log_end_offset() == 0,
                |set| set.contains(partition, replica),
            );
            let follower = followers.iter().find(|follower| follower.replica == replica);
            let is_leader = replica == leader.replica_id() && link != Link::Down;
            if is_leader || is_in_sync(was_in_sync, link, follower) {
                in_sync.push(replica);
            } else {
                is_complete &= link == Link::Down;
            }
        }
        let is_all = partition.is_some_and(|PartitionView { replicas, target, .. }| {
            target.is_empty()
                && replicas.len() == in_sync.len()
                && replicas.iter().all(|(id, _)| in_sync.contains(id))
        });
        let set = if is_all { InSyncSet::All } else { InSyncSet::Only(in_sync.into()) };
        leader.is_leader().then_some((set, is_complete))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn follower(in_sync: bool, caught_up: bool, lag_entries: u64) -> Follower {
        Follower { replica: 2, lag_entries, in_sync, caught_up, is_active: true }
    }

    /// The leader is new, and has no evidence yet.
    const UNPROVEN: Follower = follower(true, false, 9);
    const BEHIND: Follower = follower(false, false, 9);
    const CLOSE: Follower = follower(true, true, 9);
    const EQUAL: Follower = follower(true, true, 0);

    #[test]
    fn election_neither_adds_nor_removes_a_replica() {
        for follower in [None, Some(&UNPROVEN)] {
            assert!(is_in_sync(true, Link::Established, follower));
            assert!(!is_in_sync(false, Link::Established, follower));
        }
    }

    #[test]
    fn replica_leaves_when_it_falls_behind_or_disconnects() {
        assert!(is_in_sync(true, Link::Established, Some(&CLOSE)));
        assert!(!is_in_sync(true, Link::Established, Some(&BEHIND)));
        assert!(!is_in_sync(true, Link::Down, Some(&EQUAL)));
    }

    #[test]
    fn returning_replica_must_have_what_was_committed_while_it_was_away() {
        assert!(!is_in_sync(false, Link::Recent, Some(&CLOSE)));
        assert!(is_in_sync(false, Link::Recent, Some(&EQUAL)));
        assert!(is_in_sync(false, Link::Established, Some(&CLOSE)));
        assert!(!is_in_sync(false, Link::Established, Some(&BEHIND)));
    }
}
