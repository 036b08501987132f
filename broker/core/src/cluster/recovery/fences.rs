//! Stores fences, which exclude the replicas that predate a forced recovery of their Raft group.
//!
//! Replica ids only grow, so a fence is one minimum id per Raft group, and two fences merge by
//! taking the higher one. Fences are kept outside the metadata, because a node needs them to decide
//! whether its metadata is still valid. `fencing` spreads and enforces them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use highwater_storage::{Disk, StorageError};
use highwater_wire::internal::{Fence, PeerBatch, SavedFences};
use parking_lot::{Mutex, RwLock};
use tokio::sync::Notify;

use crate::cluster::saved_message::SavedMessage;
use crate::cluster::{GroupId, METADATA_GROUP, ReplicaId};

const MAGIC: [u8; 8] = *b"HWFENCES";
const FILE_NAME: &str = "fences";

/// The highest fence of each Raft group that has been recovered.
#[derive(Debug, Default)]
struct FenceSet(BTreeMap<GroupId, Fence>);

impl FenceSet {
    /// Merges `fences` into the set, and returns the groups whose fences have risen.
    fn merge(&mut self, fences: &[Fence]) -> Vec<GroupId> {
        let mut raised = Vec::new();
        for fence in fences {
            let known = self.get(fence.group_id);
            let merged = Fence {
                group_id: fence.group_id,
                first_replica_id: known.first_replica_id.max(fence.first_replica_id),
                leader_epoch: known.leader_epoch.max(fence.leader_epoch),
            };
            if merged != known {
                self.0.insert(fence.group_id, merged);
                raised.push(fence.group_id);
            }
        }
        raised
    }

    fn get(&self, group_id: GroupId) -> Fence {
        self.0.get(&group_id).copied().unwrap_or(Fence { group_id, ..Fence::default() })
    }

    /// Removes everything that a fenced replica sent, or that is addressed to one.
    fn filter(&self, batch: &mut PeerBatch) {
        let allows = |raft_group, from: ReplicaId, to: ReplicaId| {
            from.min(to) >= self.get(raft_group).first_replica_id
        };
        let PeerBatch { messages, appended, quiesces, .. } = batch;
        messages.retain(|it| it.message.iter().all(|raft| allows(it.group_id, raft.from, raft.to)));
        appended.retain(|it| allows(it.group_id, it.from_replica, it.to_replica));
        quiesces.retain(|it| allows(it.group_id, it.from_replica, it.to_replica));
    }
}

/// This node's fences, in memory and in the file `fences`.
pub(crate) struct Fences {
    set: RwLock<FenceSet>,
    /// Number of changes to `set`. The count is 0 while the set is empty, so hot paths can skip the
    /// lock.
    version: AtomicU64,
    /// Replicas whose removal was recorded in metadata that a recovery discarded. The recovered
    /// metadata may still assign them.
    removed_replicas: Mutex<BTreeSet<ReplicaId>>,
    /// Whether the other nodes have been queried for their fences since startup.
    is_checked: AtomicBool,
    file: SavedMessage<SavedFences>,
    /// Serializes saves, so that an older state cannot overwrite a newer one.
    saving: Mutex<()>,
    pub(crate) changed: Notify,
}

impl Fences {
    /// Loads the fences. A node that belongs to no cluster yet cannot have missed a recovery.
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        data_dir: &Path,
        is_member: bool,
    ) -> Result<Self, StorageError> {
        let file = SavedMessage::<SavedFences>::open(disk, data_dir.join(FILE_NAME), MAGIC)?;
        let saved = file.get().unwrap_or_default();
        let mut set = FenceSet::default();
        let version = u64::from(!set.merge(&saved.fences).is_empty());
        Ok(Self {
            set: RwLock::new(set),
            version: AtomicU64::new(version),
            removed_replicas: Mutex::new(saved.removed_replica_ids.into_iter().collect()),
            is_checked: AtomicBool::new(!is_member),
            file,
            saving: Mutex::default(),
            changed: Notify::new(),
        })
    }

    /// Adds fences in memory, effective immediately. Returns the groups of the new ones.
    pub(crate) fn merge(&self, fences: &[Fence]) -> Vec<GroupId> {
        let raised = if fences.is_empty() { Vec::new() } else { self.set.write().merge(fences) };
        if !raised.is_empty() {
            self.version.fetch_add(1, Ordering::AcqRel);
            self.changed.notify_one();
        }
        raised
    }

    /// Makes the current state durable. Blocks.
    pub(crate) fn save(&self) -> Result<(), StorageError> {
        let _saving = self.saving.lock();
        let removed_replica_ids = self.removed_replicas.lock().iter().copied().collect();
        self.file.save(SavedFences { fences: self.all(), removed_replica_ids })
    }

    pub(crate) fn version(&self) -> u64 {
        self.version.load(Ordering::Acquire)
    }

    pub(crate) fn all(&self) -> Vec<Fence> {
        self.set.read().0.values().copied().collect()
    }

    /// Returns the fence of a Raft group; all zero if the group was never recovered.
    pub(crate) fn get(&self, group_id: GroupId) -> Fence {
        match self.version() {
            0 => Fence { group_id, ..Fence::default() },
            _ => self.set.read().get(group_id),
        }
    }

    pub(crate) fn is_fenced(&self, raft_group: GroupId, replica: ReplicaId) -> bool {
        replica < self.get(raft_group).first_replica_id
    }

    /// Whether metadata at this index predates a recovery. The fence's replica id serves as the
    /// threshold, because a recovery raises the metadata index and all ids to the same floor.
    pub(crate) fn is_abandoned(&self, metadata_index: u64) -> bool {
        metadata_index < self.get(METADATA_GROUP).first_replica_id
    }

    /// Whether a replica must not be created, although the metadata assigns it to this node.
    pub(crate) fn is_retired(&self, raft_group: GroupId, replica: ReplicaId) -> bool {
        self.is_fenced(raft_group, replica)
            || (self.version() > 0 && self.removed_replicas.lock().contains(&replica))
    }

    pub(crate) fn record_removed(&self, replicas: impl Iterator<Item = ReplicaId>) {
        self.removed_replicas.lock().extend(replicas);
    }

    pub(crate) fn is_checked(&self) -> bool {
        self.is_checked.load(Ordering::Acquire)
    }

    pub(crate) fn set_checked(&self) {
        self.is_checked.store(true, Ordering::Release);
    }

    /// Drops Raft traffic from or to fenced replicas, and all Raft traffic until the startup check
    /// for fences has finished. Raft treats these messages as lost.
    pub(crate) fn filter(&self, batch: &mut PeerBatch) {
        if !self.is_checked() {
            batch.messages.clear();
            batch.appended.clear();
            batch.quiesces.clear();
        } else if self.version() > 0 {
            self.set.read().filter(batch);
        }
    }
}

#[cfg(test)]
mod tests {
    use highwater_storage::SimDisk;
    use highwater_wire::internal::{AppendedAck, GroupMessage, Quiesce, RaftMessage};

    use super::*;

    fn fence(group_id: GroupId, first_replica_id: ReplicaId, leader_epoch: u64) -> Fence {
        Fence { group_id, first_replica_id, leader_epoch }
    }

    fn open(disk: &SimDisk, is_member: bool) -> Fences {
        disk.create_dir_all(Path::new("data")).unwrap();
        Fences::open(Arc::new(disk.clone()), Path::new("data"), is_member).unwrap()
    }

    /// Returns how many of the three kinds of traffic between two replicas are delivered.
    fn delivered(fences: &Fences, group_id: GroupId, from: ReplicaId, to: ReplicaId) -> usize {
        let message = Some(RaftMessage { from, to, ..RaftMessage::default() });
        let (from_replica, to_replica) = (from, to);
        let mut batch = PeerBatch {
            messages: vec![GroupMessage { group_id, message, wants_appended: false }],
            appended: vec![AppendedAck { group_id, from_replica, to_replica, term: 1, index: 1 }],
            quiesces: vec![Quiesce { group_id, from_replica, to_replica, ..Quiesce::default() }],
            ..PeerBatch::default()
        };
        fences.filter(&mut batch);
        batch.messages.len() + batch.appended.len() + batch.quiesces.len()
    }

    #[test]
    fn merging_never_lowers_a_fence() {
        let fences = open(&SimDisk::new(1), false);
        assert_eq!(fences.merge(&[fence(7, 20, 1_005)]), [7]);
        assert!(fences.merge(&[fence(7, 20, 1_005), fence(7, 10, 900), fence(8, 0, 0)]).is_empty());
        assert_eq!(fences.merge(&[fence(7, 30, 1_001)]), [7]);
        assert_eq!(fences.all(), [fence(7, 30, 1_005)]);
    }

    #[test]
    fn fenced_replica_neither_sends_nor_receives() {
        let fences = open(&SimDisk::new(1), false);
        fences.merge(&[fence(7, 20, 1_005)]);
        for (raft_group, from, to, expected) in
            [(7, 20, 21, 3), (7, 19, 20, 0), (7, 20, 19, 0), (7, 4, 5, 0), (8, 4, 5, 3)]
        {
            assert_eq!(delivered(&fences, raft_group, from, to), expected, "{from} to {to}");
        }
    }

    #[test]
    fn restarted_node_receives_nothing_until_it_has_fetched_fences() {
        let fences = open(&SimDisk::new(1), true);
        assert_eq!(delivered(&fences, 7, 4, 5), 0);
        fences.set_checked();
        assert_eq!(delivered(&fences, 7, 4, 5), 3);
    }

    #[test]
    fn saved_fences_survive_a_restart() {
        let disk = SimDisk::new(1);
        let fences = open(&disk, false);
        fences.merge(&[fence(METADATA_GROUP, 500, 1_005), fence(7, 20, 1_005)]);
        fences.record_removed([31].into_iter());
        fences.save().unwrap();
        let fences = open(&disk, true);
        assert!(fences.is_abandoned(499) && !fences.is_abandoned(500));
        assert!(fences.is_retired(7, 19) && !fences.is_retired(7, 20));
        assert!(fences.is_retired(8, 31) && !fences.is_retired(8, 30));
    }
}
