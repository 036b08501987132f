//! Creates, opens, configures and removes local replicas to match the metadata.
//!
//! Data is never deleted merely because the metadata does not mention it. Only the recorded
//! deletion of a topic or removal of a replica authorizes that.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use super::local_replicas::DirectoryLock;
use super::metadata::Metadata;
use super::node::Node;
use super::settings::partition_settings::partition_settings;
use super::view::{PartitionView, TopicView};
use super::{GroupId, METADATA_GROUP, ReplicaId};
use crate::backoff::Backoff;
use crate::open_files;
use crate::replica::{NewReplica, PartitionSettings, ReplicaError};

/// Interval between checks of whether a group can spare a superseded replica.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum interval between attempts to delete data.
const DELETION_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// The outcome of the previous pass. The next one visits only what has changed or was left
/// unfinished, so that a change of one partition costs little however many others there are.
#[derive(Default)]
struct LastPass {
    metadata: Option<Arc<Metadata>>,
    /// The groups whose local replicas do not match the metadata yet.
    unfinished: BTreeSet<GroupId>,
    /// Some data that should be deleted is still on disk.
    has_pending_deletions: bool,
    /// The metadata's id floor when the replicas on disk were last listed for `unchecked`.
    listed_at: Option<u64>,
    /// The groups whose replicas a recovery may have abandoned.
    unchecked: BTreeSet<GroupId>,
}

/// The partitions of one topic that a pass visits.
struct Visit {
    topic: Arc<TopicView>,
    numbers: BTreeSet<u32>,
}

impl Visit {
    fn partitions(&self) -> impl Iterator<Item = (u32, &PartitionView)> {
        self.numbers.iter().map(|number| (*number, &self.topic.partitions[*number as usize]))
    }
}

fn partitions(visits: &[Visit]) -> impl Iterator<Item = &PartitionView> {
    visits.iter().flat_map(Visit::partitions).map(|(_, partition)| partition)
}

impl LastPass {
    /// Returns the unfinished partitions, and those whose assignment or settings have changed.
    fn take_visits(&mut self, metadata: &Metadata) -> Vec<Visit> {
        let before = self.metadata.as_deref();
        let changed = match before {
            Some(before) => metadata.topics.changed_since(&before.topics),
            None => metadata.topics.values().cloned().collect(),
        };
        let mut groups = std::mem::take(&mut self.unfinished);
        for topic in changed {
            let earlier = before.and_then(|before| {
                let earlier = before.topics.get(&topic.name)?;
                let is_same = earlier.config == topic.config
                    && partition_settings(before, earlier) == partition_settings(metadata, &topic)
                    && before.mirrors.is_read_only(&topic.name)
                        == metadata.mirrors.is_read_only(&topic.name);
                is_same.then_some(&earlier.partitions[..])
            });
            let earlier = earlier.unwrap_or_default();
            let partitions = topic.partitions.iter().enumerate();
            let changed = partitions.filter(|(at, partition)| earlier.get(*at) != Some(partition));
            groups.extend(changed.map(|(_, partition)| partition.group));
        }
        let mut visits = BTreeMap::new();
        for (topic, number, _) in groups.iter().filter_map(|group| metadata.topics.locate(*group)) {
            let Some(topic) = metadata.topics.get(&topic.name) else { continue };
            let visit = || Visit { topic: Arc::clone(topic), numbers: BTreeSet::new() };
            visits.entry(&topic.name).or_insert_with(visit).numbers.insert(number);
        }
        visits.into_values().collect()
    }

    /// Whether data of deleted topics may still be on disk.
    fn has_deletions(&self, metadata: &Metadata) -> bool {
        let Some(before) = &self.metadata else { return true };
        let ids = metadata.deleted_topic_ids.difference(&before.deleted_topic_ids, |_, _| true);
        self.has_pending_deletions || !ids.is_empty()
    }
}

impl Node {
    /// Reconciles after each metadata change until the node stops. Retries while an old replica
    /// cannot be moved aside or deleted yet.
    pub(super) async fn reconcile_loop(self) {
        let mut changes = self.inner.metadata.applied.subscribe();
        let mut last = LastPass::default();
        let mut deletion_backoff = Backoff::new(RETRY_INTERVAL, DELETION_BACKOFF_MAX);
        loop {
            let metadata = changes.borrow_and_update().clone();
            let is_done = self.reconcile(metadata, &mut last).await;
            if !last.has_pending_deletions {
                deletion_backoff.reset();
            }
            tokio::select! {
                changed = changes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RETRY_INTERVAL), if !is_done => {}
                () = tokio::time::sleep(deletion_backoff.peek()), if last.has_pending_deletions => {
                    deletion_backoff.next_delay();
                }
                () = self.inner.replicas.has_revisits.notified() => {}
                () = self.inner.cancel.cancelled() => return,
            }
        }
    }

    /// Runs one pass. Returns false if it must be retried even without a metadata change.
    async fn reconcile(&self, metadata: Arc<Metadata>, last: &mut LastPass) -> bool {
        let revisits = self.inner.replicas.take_revisits();
        if revisits.contains(&METADATA_GROUP) {
            *last = LastPass::default();
        }
        last.unchecked.extend(&revisits);
        last.unfinished.extend(revisits);
        let all_set_aside = self.set_aside_abandoned(&metadata, last).await;
        last.unfinished.extend(self.engine().take_removed());
        let visits = Arc::new(last.take_visits(&metadata));
        let has_deletions = last.has_deletions(&metadata);
        last.metadata = Some(Arc::clone(&metadata));
        last.unfinished = self.remove_superseded_replicas(&visits).await;
        let all_removed = last.unfinished.is_empty();
        let (node, to_open, now) = (self.clone(), Arc::clone(&visits), Arc::clone(&metadata));
        let open = move || node.open_assigned_replicas(&to_open, &now);
        // Opening files blocks.
        match self.inner.deps.tasks.run_blocking(open).await {
            Ok(()) => {
                let unopened = partitions(&visits).filter(|partition| !self.has_opened(partition));
                last.unfinished.extend(unopened.map(|partition| partition.group));
                self.inner.replicas.configured_index.send_replace(metadata.applied_index);
            }
            Err(_) => {
                tracing::error!("reconciling replicas failed; please report this bug");
                last.metadata = None;
            }
        }
        last.has_pending_deletions = false;
        let mut to_delete = self.removed_local_replicas(&metadata, &visits, last);
        if has_deletions {
            let groups = self.local_groups_of_deleted_topics(&metadata, last);
            last.has_pending_deletions |= !self.spare_late_events(groups, &mut to_delete).await;
            last.has_pending_deletions |= !self.delete_copies_of_deleted_topics().await;
        }
        for group in to_delete {
            tracing::info!(group, "deleting the data of a deleted topic or a removed replica");
            // Clients may still ask this node for the leader of a partition that has moved away.
            if metadata.topics.partition(group).is_none() || self.leader_of(group).is_none() {
                self.inner.leadership.forget(group);
            }
            self.inner.replicas.clear_out_of_service(group);
            let removed = match metadata.topics.partition(group) {
                Some(_) => self.engine().retire(group).await,
                None => self.engine().remove(group).await,
            };
            if let Err(error) = removed {
                tracing::warn!(group, %error, "cannot remove data; will retry");
                last.has_pending_deletions = true;
                last.unfinished.insert(group);
            }
            self.inner.replicas.clear_out_of_service(group);
        }
        if !last.has_pending_deletions {
            self.inner.replicas.set_clean_index(metadata.applied_index);
        }
        // Replicas that are out of service need their descriptors when they return.
        self.reserve_files_for(self.inner.replicas.count());
        all_removed && all_set_aside
    }

    /// Sets aside the replicas that a recovery has abandoned. Returns whether none is left.
    async fn set_aside_abandoned(&self, metadata: &Metadata, last: &mut LastPass) -> bool {
        if last.listed_at != Some(metadata.id_floor) {
            let engine = self.engine().clone();
            let Ok(on_disk) = self.run_blocking(move || engine.groups_on_disk()).await else {
                return false;
            };
            last.unchecked.extend(on_disk);
            last.listed_at = Some(metadata.id_floor);
        }
        last.unchecked.remove(&METADATA_GROUP);
        for group in std::mem::take(&mut last.unchecked) {
            if !self.fencing().set_aside_if_abandoned(metadata, group).await {
                last.unchecked.insert(group);
            }
        }
        last.unchecked.is_empty()
    }

    /// Puts this node's replicas of `visits`, which are from `metadata`, into service. Blocks.
    fn open_assigned_replicas(&self, visits: &[Visit], metadata: &Metadata) {
        let (mut missing, mut locks) = (Vec::new(), Vec::new());
        for visit in visits {
            let topic = &visit.topic;
            let settings = LazyCell::new(|| partition_settings(metadata, topic));
            for (number, partition) in visit.partitions() {
                if self.inner.cancel.is_cancelled() {
                    return;
                }
                if let Some((new, lock)) =
                    self.open_assigned_replica(topic, number, partition, &settings)
                {
                    missing.push((new, metadata.epoch_floors.initial_epoch(&topic.name)));
                    locks.push(lock);
                }
            }
        }
        missing.retain(|(new, _)| may_create(self, new));
        self.create(missing);
        drop(locks);
        for visit in visits {
            let groups = visit.partitions().map(|(_, partition)| partition.group);
            self.configure_replicas(metadata, &visit.topic, groups);
        }
    }

    /// Whether the replica that a partition assigns to this node, if any, is in service or retired.
    fn has_opened(&self, partition: &PartitionView) -> bool {
        let Some(assigned) = partition.assigned_to(self.id()) else { return true };
        // A superseded replica does not count.
        self.engine().get(partition.group).is_some_and(|replica| replica.replica_id() >= assigned)
            || self.inner.fences.is_retired(partition.group, assigned)
    }

    /// Moves aside local replicas that newer ones supersede. Returns the groups of those that are left.
    async fn remove_superseded_replicas(&self, visits: &[Visit]) -> BTreeSet<GroupId> {
        let mut left = BTreeSet::new();
        // Only a partition that has been reassigned can have a superseded replica.
        for partition in Vec::from_iter(partitions(visits).filter(|it| it.joined_from != 0)) {
            let group = partition.group;
            let Some(assigned) = partition.assigned_to(self.id()) else { continue };
            if partition.is_founding(assigned) {
                continue;
            }
            let engine = self.engine().clone();
            let is_superseded = self.run_blocking(move || engine.is_superseded(group, assigned));
            let Ok(is_superseded) = is_superseded.await else {
                left.insert(group);
                continue;
            };
            if is_superseded {
                if !self.remove_superseded_replica(partition).await {
                    left.insert(group);
                }
            } else if self.engine().get(group).is_none()
                && !self.engine().has_been_in_service(assigned)
                && self.engine().lacks_directory(group)
            {
                // The directory is gone, so the old replica's failure does not apply to the new
                // one.
                self.inner.replicas.clear_out_of_service(group);
            }
        }
        left
    }

    async fn remove_superseded_replica(&self, partition: &PartitionView) -> bool {
        let group = partition.group;
        let _lock = self.inner.replicas.lock(group).await;
        // The directory may hold the assigned replica by now.
        let Some(assigned) = partition.assigned_to(self.id()) else { return true };
        let engine = self.engine().clone();
        match self.run_blocking(move || engine.is_superseded(group, assigned)).await {
            Ok(true) => {}
            Ok(false) => return true,
            Err(_) => return false,
        }
        if !matches!(self.fencing().has_fenced_replica(group), Ok(false)) {
            // A fenced replica must not be deleted. The next pass sets it aside.
            return false;
        }
        // A replica whose ID is unknown is set aside, not deleted.
        let older = self.engine().replica_of(group);
        let was_removed = matches!(older, Ok(Some(older)) if partition.removed.contains(&older));
        // Check the quorum again: another node may have died since the replacement was accepted.
        if !was_removed && let Err(why) = self.members().check_quorum_without(group, &[]).await {
            tracing::debug!(group, %why, "keeping the superseded replica until the group has a quorum without it");
            return false;
        }
        self.inner.leadership.forget(group);
        let outcome = if was_removed {
            self.engine().retire(group).await
        } else {
            self.engine().set_aside(group).await.map(|to| {
                tracing::warn!(group, to = %to.display(), "replaced a replica and set its data aside");
            })
        };
        match outcome {
            Ok(()) => {
                self.inner.replicas.clear_out_of_service(group);
                true
            }
            Err(error) => {
                tracing::error!(group, %error, "cannot move a superseded replica aside");
                false
            }
        }
    }

    /// Opens and configures a partition's local replica. If it is missing, returns the replica to
    /// create, and the lock to hold until then.
    fn open_assigned_replica(
        &self,
        topic: &TopicView,
        number: u32,
        partition: &PartitionView,
        settings: &impl Deref<Target = PartitionSettings>,
    ) -> Option<(NewReplica, DirectoryLock<'_>)> {
        let replica = partition.assigned_to(self.id())?;
        let (group, settings) = (partition.group, **settings);
        if let Some(open) = self.engine().get(group) {
            // A start opens every replica before it knows the topics.
            if let Err(error) = self.engine().check_topic(group, &open.shared.topic_id, &topic.id) {
                open.report_corruption(error.to_string());
            }
            self.engine().configure(group, settings);
            return None;
        }
        let replicas = &self.inner.replicas;
        let lock = replicas.lock_or_reconcile_later(group)?;
        // The previous holder may have opened it.
        if replicas.is_out_of_service(group) || self.engine().get(group).is_some() {
            return None;
        }
        let missing = self.open_or_missing(topic, number, partition, replica, settings);
        missing.inspect_err(|error| replicas.mark_failed(group, error)).ok()?.zip(Some(lock))
    }

    /// Opens a replica that is on disk, or returns the one to create.
    fn open_or_missing(
        &self,
        topic: &TopicView,
        number: u32,
        partition: &PartitionView,
        replica: u64,
        settings: PartitionSettings,
    ) -> Result<Option<NewReplica>, ReplicaError> {
        let group = partition.group;
        let new = || NewReplica {
            group,
            replica,
            topic_id: topic.id.clone(),
            partition: number,
            // After a reassignment, the Raft configuration arrives with a snapshot.
            voters: match partition.joined_from {
                0 => partition.replicas.iter().copied().collect(),
                _ => Default::default(),
            },
            learners: Default::default(),
            image: Default::default(),
            preferred: partition.replicas.first().is_some_and(|(_, on)| *on == self.id()),
            is_founding: partition.is_founding(replica),
            settings,
        };
        if let Some(stored) = self.engine().topic_of(group)? {
            self.engine().check_topic(group, &stored, &topic.id)?;
        }
        let is_missing = self.engine().open(group, settings, None)?.is_none();
        Ok((is_missing && !self.inner.fences.is_retired(group, replica)).then(new))
    }

    fn create(&self, missing: Vec<(NewReplica, u64)>) {
        if missing.is_empty() {
            return;
        }
        let replicas = self.engine().count() + missing.len();
        open_files::check(replicas);
        self.reserve_files_for(replicas);
        for (group, error) in self.engine().create_partitions(missing) {
            self.record_creation_failure(&error);
            self.inner.replicas.mark_failed(group, &error);
        }
    }

    /// Puts a replica back into service.
    pub(super) fn reopen(&self, group: GroupId) -> Result<(), ReplicaError> {
        let opened = self.open_or_create(group);
        // Failed attempts can be frequent, and change nothing that needs reconciling.
        if opened.is_ok() {
            // It may have been opened under stale metadata.
            self.inner.replicas.revisit([group]);
        }
        opened
    }

    fn open_or_create(&self, group: GroupId) -> Result<(), ReplicaError> {
        if group == METADATA_GROUP {
            return self.open_metadata();
        }
        let metadata = self.metadata();
        let Some((topic, number, partition)) = metadata.topics.locate(group) else {
            return self.engine().open(group, PartitionSettings::default(), None).map(drop);
        };
        let Some(replica) = partition.assigned_to(self.id()) else { return Ok(()) };
        let settings = partition_settings(&metadata, topic);
        match self.open_or_missing(topic, number, partition, replica, settings)? {
            Some(new) if may_create(self, &new) => self
                .engine()
                .create_partition(new, metadata.epoch_floors.initial_epoch(&topic.name)),
            _ => Ok(()),
        }
    }

    /// Opens every replica on disk before any metadata is known, so that partitions are available
    /// even without the metadata group.
    pub(super) fn open_all(&self) -> Result<(), highwater_storage::StorageError> {
        let groups = self.engine().groups_on_disk()?;
        open_files::check(groups.len());
        self.reserve_files_for(groups.len());
        let synced_tree = self.engine().sync_replica_dirs()?;
        for group in groups {
            if group == METADATA_GROUP {
                continue;
            }
            // The real settings arrive with the metadata. The defaults delete nothing.
            match self.engine().open_synced(group, PartitionSettings::default(), &synced_tree) {
                Ok(_) => {}
                Err(error) => self.inner.replicas.mark_failed(group, &error),
            }
        }
        Ok(())
    }

    /// Returns the groups that have local data and whose topics were deleted.
    fn local_groups_of_deleted_topics(
        &self,
        metadata: &Metadata,
        last: &mut LastPass,
    ) -> Vec<GroupId> {
        let on_disk = self.engine().groups_on_disk();
        last.has_pending_deletions |= on_disk.is_err();
        let on_disk = on_disk.unwrap_or_default();
        let unknown_groups = on_disk
            .into_iter()
            .filter(|g| *g != METADATA_GROUP && metadata.topics.partition(*g).is_none());
        unknown_groups
            .filter(|group| match self.engine().topic_of(*group) {
                // Without a topic id, the replica's creation was interrupted, and it never
                // acknowledged anything.
                Ok(topic_id) => may_delete(metadata, None, topic_id.as_deref(), None),
                Err(_) => {
                    last.has_pending_deletions = true;
                    false
                }
            })
            .collect()
    }

    /// Returns the groups of `visits` whose local replica was removed by a committed change.
    fn removed_local_replicas(
        &self,
        metadata: &Metadata,
        visits: &[Visit],
        last: &mut LastPass,
    ) -> Vec<GroupId> {
        let with_removals = partitions(visits).filter(|partition| !partition.removed.is_empty());
        let is_removed = |partition: &PartitionView| {
            let here = self.engine().replica_of(partition.group)?;
            // Keep fenced replicas: they may hold acknowledged events that the recovery discarded.
            Ok::<_, highwater_storage::StorageError>(
                may_delete(metadata, Some(partition), None, here)
                    && !self.fencing().has_fenced_replica(partition.group)?,
            )
        };
        let mut removed = Vec::new();
        for partition in with_removals {
            match is_removed(partition) {
                Ok(true) => removed.push(partition.group),
                Ok(false) => {}
                Err(error) => {
                    last.unfinished.insert(partition.group);
                    last.has_pending_deletions |= !error.is_corrupt();
                }
            }
        }
        removed
    }
}

/// Whether current metadata assigns this replica to the node. Earlier metadata can name one that has
/// voted from a lost directory, or one of a deleted topic whose tombstone has expired.
fn may_create(node: &Node, new: &NewReplica) -> bool {
    // In this order, because the node may catch up in between.
    node.is_caught_up()
        && node.metadata().topics.partition(new.group).and_then(|it| it.assigned_to(node.id()))
            == Some(new.replica)
}

/// Whether a replica's data may be deleted. If its partition exists, this exact replica must have
/// been removed. Otherwise its topic must have a tombstone. Absence from the metadata is not
/// enough: the metadata may be stale, or another cluster's.
fn may_delete(
    metadata: &Metadata,
    partition: Option<&PartitionView>,
    topic_id: Option<&str>,
    replica: Option<ReplicaId>,
) -> bool {
    match partition {
        Some(partition) => replica.is_some_and(|replica| partition.removed.contains(&replica)),
        None => topic_id.is_some_and(|id| metadata.deleted_topic_ids.contains_key(id)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic(name: &str, groups: &[GroupId]) -> TopicView {
        let partition = |group: &GroupId| PartitionView { group: *group, ..Default::default() };
        let partitions = groups.iter().map(partition).collect();
        TopicView { name: name.into(), id: name.into(), partitions, config: [].into() }
    }

    #[test]
    fn pass_visits_only_changed_and_unfinished_partitions() {
        let mut moved = topic("moved", &[3, 4]);
        let topics = [topic("altered", &[1, 2]), moved.clone(), topic("same", &[5, 6])];
        let before = Metadata { topics: topics.into_iter().collect(), ..Metadata::default() };
        let mut now = before.clone();
        now.topics.config_mut("altered").unwrap().insert("retention.ms".into(), "1".into());
        moved.partitions[1].target = vec![(9, 1)];
        now.topics.remove("moved");
        now.topics.insert(moved);
        now.topics.insert(topic("new", &[7]));
        let visited = |mut last: LastPass| {
            Vec::from_iter(partitions(&last.take_visits(&now)).map(|partition| partition.group))
        };
        assert_eq!(visited(LastPass::default()), [1, 2, 3, 4, 7, 5, 6]);
        let (metadata, unfinished) = (Some(Arc::new(before)), [6, 99].into());
        assert_eq!(
            visited(LastPass { metadata, unfinished, ..LastPass::default() }),
            [1, 2, 4, 7, 6]
        );
    }

    #[test]
    fn the_disk_is_searched_for_deleted_topics_at_first_and_after_each_deletion() {
        let deleted = |ids: &[&str]| {
            let deleted_topic_ids = ids.iter().map(|id| (id.to_string(), None)).collect();
            Metadata { deleted_topic_ids, ..Metadata::default() }
        };
        assert!(LastPass::default().has_deletions(&deleted(&[])));
        let last = LastPass { metadata: Some(Arc::new(deleted(&["a"]))), ..LastPass::default() };
        assert!(!last.has_deletions(&deleted(&["a"])));
        assert!(
            last.has_deletions(&deleted(&["b"])),
            "one tombstone expired and another was added"
        );
        assert!(LastPass { has_pending_deletions: true, ..last }.has_deletions(&deleted(&["a"])));
    }

    #[test]
    fn only_recorded_deletions_and_removals_delete_data() {
        let deleted_topic_ids = [("gone".to_owned(), None)].into_iter().collect();
        let metadata = Metadata { deleted_topic_ids, ..Metadata::default() };
        let may_delete =
            |partition, topic, replica| may_delete(&metadata, partition, topic, replica);
        assert!(may_delete(None, Some("gone"), None));
        assert!(!may_delete(None, Some("unknown"), None));
        assert!(!may_delete(None, None, Some(7)));
        let partition = PartitionView { removed: vec![7], ..PartitionView::default() };
        assert!(may_delete(Some(&partition), None, Some(7)));
        assert!(
            !may_delete(Some(&partition), Some("gone"), Some(8)),
            "it is a member, or was never one"
        );
        assert!(!may_delete(Some(&partition), None, None));
    }
}
