//! Creates many replicas with a few shared syncs, since a topic may have thousands of partitions.
//!
//! The directories have staging names, and no replica enters service, until all of them are
//! durable.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::{Disk, StorageError, SyncedTree, UnsyncedDisk};

use super::staging::{STAGING_PREFIX, clear, io};
use crate::replica::core::{Core, CoreConfig, NewCore};
use crate::replica::engine::Engine;
use crate::replica::options::{NewReplica, ReplicaError};

/// Minimum number of replicas to create as a batch.
const BATCH_MIN: usize = 4;
/// Maximum batch size, so that the first replicas are in service while the rest are created.
const BATCH_MAX: usize = 1_000;

/// A replica to create, and the leader epoch above which its group starts.
type NewPartition = (NewReplica, u64);

impl Engine {
    /// Creates partition replicas and puts them into service. Returns the groups that failed, with
    /// their errors.
    pub fn create_many(&self, replicas: Vec<NewReplica>) -> Vec<(u64, ReplicaError)> {
        self.create_partitions(replicas.into_iter().map(|new| (new, 0)).collect())
    }

    /// Creates partition replicas with their epoch floors. Returns the groups that failed.
    pub fn create_partitions(&self, replicas: Vec<NewPartition>) -> Vec<(u64, ReplicaError)> {
        let mut failures = Vec::new();
        let mut replicas = replicas.into_iter().peekable();
        while replicas.peek().is_some() {
            let batch: Vec<NewPartition> = replicas.by_ref().take(BATCH_MAX).collect();
            let outcome = match batch.len() < BATCH_MIN {
                true => Ok(batch),
                false => self.create_together(batch, &mut failures),
            };
            match outcome {
                Ok(one_by_one) => {
                    failures.extend(one_by_one.into_iter().filter_map(|(new, floor)| {
                        let group = new.group;
                        self.create_partition(new, floor).err().map(|error| (group, error))
                    }))
                }
                Err((groups, error)) => {
                    failures.extend(groups.into_iter().map(|group| (group, copy(&error))));
                }
            }
        }
        failures
    }

    /// Fails unless a replica's directory and a file in it can be created. Blocks.
    pub(crate) fn probe_creation(&self) -> std::io::Result<()> {
        let dir = self.groups_dir().join("probe");
        self.disk().create_dir_all(&dir)?;
        let created = self.disk().create(&dir.join("probe"), 0).map(drop);
        self.disk().remove_dir_all(&dir).and(created)
    }

    /// Creates one partition replica, whose group starts above the leader epoch `floor`.
    pub(crate) fn create_partition(&self, new: NewReplica, floor: u64) -> Result<(), ReplicaError> {
        self.write_replica(self.disk(), &self.group_dir(new.group), &new, floor)?;
        let config = self.core_config(new.group, &new.settings, None);
        self.add(Core::open_new(config, new.preferred)?, new.settings);
        Ok(())
    }

    /// Creates a batch of replicas. If the disk cannot sync a directory tree, returns them to be
    /// created individually.
    fn create_together(
        &self,
        replicas: Vec<NewPartition>,
        failures: &mut Vec<(u64, ReplicaError)>,
    ) -> Result<Vec<NewPartition>, (Vec<u64>, StorageError)> {
        let groups = self.groups_dir();
        let disk = self.disk();
        let unsynced: Arc<dyn Disk> = Arc::new(UnsyncedDisk::new(Arc::clone(disk)));
        let staging = |group: u64| groups.join(format!("{STAGING_PREFIX}{group}"));
        let mut staged = Vec::new();
        for (new, floor) in replicas {
            let dir = staging(new.group);
            match self.write_replica(&unsynced, &dir, &new, floor) {
                Ok(()) => staged.push((new, floor)),
                Err(error) => {
                    let _ = disk.remove_dir_all(&dir);
                    failures.push((new.group, error));
                }
            }
        }
        let ids = |staged: &[NewPartition]| staged.iter().map(|(new, _)| new.group).collect();
        // The directories must be durable before they get their final names.
        let synced_tree =
            SyncedTree::below(&**disk, &groups).map_err(|error| (ids(&staged), error))?;
        if !synced_tree.covers(&groups) {
            for (new, _) in &staged {
                let _ = disk.remove_dir_all(&staging(new.group));
            }
            return Ok(staged);
        }
        staged.retain(|(new, _)| {
            let (from, to) = (staging(new.group), self.group_dir(new.group));
            let renamed = clear(&**disk, &to)
                .and_then(|()| disk.rename(&from, &to).map_err(io("rename", &from)));
            renamed.map_err(|error| failures.push((new.group, error.into()))).is_ok()
        });
        disk.sync_dir(&groups).map_err(|error| (ids(&staged), io("sync", &groups)(error)))?;
        let synced_tree = Arc::new(synced_tree);
        for (new, _) in staged {
            let config = self.core_config(new.group, &new.settings, None);
            let config = CoreConfig { synced_tree: Some(Arc::clone(&synced_tree)), ..config };
            match Core::open_new(config, new.preferred) {
                Ok(core) => drop(self.add(core, new.settings)),
                Err(error) => failures.push((new.group, error.into())),
            }
        }
        Ok(Vec::new())
    }

    fn write_replica(
        &self,
        disk: &Arc<dyn Disk>,
        dir: &Path,
        new: &NewReplica,
        floor: u64,
    ) -> Result<(), ReplicaError> {
        self.check_is_new(new)?;
        let config = self.core_config(new.group, &new.settings, None);
        let config = CoreConfig { disk: Arc::clone(disk), dir: dir.to_owned(), ..config };
        Ok(Core::write_files(&config, NewCore::from(new.clone()), floor)?)
    }
}

/// Copies the error of a batch for one of its replicas. An I/O error stays one, so that it is retried.
fn copy(error: &StorageError) -> ReplicaError {
    match error {
        StorageError::Io { operation, path, source } => {
            io(operation, path)(std::io::Error::new(source.kind(), source.to_string())).into()
        }
        error => ReplicaError::State(error.to_string()),
    }
}
