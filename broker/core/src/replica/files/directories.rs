//! Inspects, sets aside and removes replica directories and their records in the hard-state
//! journal.
//!
//! This module never decides that data may be deleted. Callers act on committed metadata.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_storage::{Disk, SavedState, StorageError};
use highwater_wire::internal::ReplicaState;

use super::checkpoint::{ReplicaFiles, STATE_FILE};
use super::staging::io;
use crate::replica::core::{joined_key, journal_key};
use crate::replica::engine::{Engine, NewReplica, ReplicaError};

/// The directory for replicas that are no longer used but whose deletion was not authorized.
pub(crate) const SET_ASIDE: &str = "set-aside";

/// Loads the `replica` file in `dir`, unless it is missing or damaged.
pub(crate) fn intact_state(
    disk: &Arc<dyn Disk>,
    dir: &Path,
) -> Result<Option<ReplicaState>, StorageError> {
    unless_corrupt(ReplicaFiles::new(Arc::clone(disk), dir).load_state())
}

impl Engine {
    /// Returns the topic ID of a group that is stored on this node.
    pub fn topic_of(&self, group: u64) -> Result<Option<String>, StorageError> {
        Ok(self.state_of(group)?.map(|state| state.topic_id))
    }

    /// Returns the nodes that hold a group's replicas, according to its local directory.
    pub(crate) fn nodes_of(&self, group: u64) -> Result<Vec<u64>, StorageError> {
        let state = self.state_of(group)?;
        Ok(state.map(|state| state.nodes.into_values().collect()).unwrap_or_default())
    }

    /// Returns the ID of a group's local replica, whether in service or only on disk.
    pub(crate) fn replica_of(&self, group: u64) -> Result<Option<u64>, StorageError> {
        if let Some(handle) = self.get(group) {
            return Ok(Some(handle.replica_id()));
        }
        Ok(self.state_of(group)?.map(|state| state.replica_id))
    }

    /// Returns whether a group's directory holds an older replica than the assigned one.
    pub(crate) fn is_superseded(&self, group: u64, assigned: u64) -> Result<bool, StorageError> {
        match unless_corrupt(self.replica_of(group))? {
            Some(replica) => Ok(replica < assigned),
            None if self.lacks_directory(group) => Ok(false),
            // The replica ID is lost. The directory can belong to the assigned replica only if the
            // journal shows that replica to have been in service.
            None => Ok(!self.has_been_in_service(assigned)),
        }
    }

    /// Returns whether a replica that joined its group has ever run on this node.
    pub(crate) fn has_been_in_service(&self, replica: u64) -> bool {
        self.inner.journal.lock().get(joined_key(replica)).is_some()
    }

    /// Returns whether a group is known to have no directory on this node.
    pub(crate) fn lacks_directory(&self, group: u64) -> bool {
        matches!(self.disk().try_exists(&self.group_dir(group)), Ok(false))
    }

    /// Takes a replica out of service and moves its directory to `set-aside/GROUP-REPLICA`. Its
    /// hard state is deleted, because the replica will never run again.
    pub(crate) async fn set_aside(&self, group: u64) -> Result<PathBuf, StorageError> {
        self.take_out_of_service(group).await;
        let state = unless_corrupt(self.state_of(group))?;
        let replica = match &state {
            Some(state) => state.replica_id.to_string(),
            None => "unknown".to_owned(),
        };
        let to = self.move_aside(&self.group_dir(group), &format!("{group}-{replica}"))?;
        self.remove_journal_record(group, state.as_ref())?;
        Ok(to)
    }

    /// Moves a directory of `groups/`, if it exists, to `set-aside/NAME`. It adds a number to a name
    /// that is taken.
    pub(crate) fn move_aside(&self, from: &Path, name: &str) -> Result<PathBuf, StorageError> {
        let disk = self.disk();
        let parent = self.inner.config.dir.join(SET_ASIDE);
        let mut to = parent.join(name);
        let mut copies = 1;
        while disk.try_exists(&to).map_err(io("look up", &to))? {
            copies += 1;
            to = parent.join(format!("{name}-{copies}"));
        }
        let failed = |source| StorageError::Io {
            operation: "move a directory to",
            path: to.clone(),
            source,
        };
        if !matches!(disk.try_exists(from), Ok(false)) {
            disk.create_dir_all(&parent).map_err(failed)?;
            disk.rename(from, &to).map_err(failed)?;
            for dir in [&parent, &self.groups_dir(), &self.inner.config.dir] {
                disk.sync_dir(dir).map_err(failed)?;
            }
        }
        Ok(to)
    }

    /// Disposes of a replica that its group has removed. It is set aside instead of deleted if it
    /// may have acknowledged entries that the rest of the group never had.
    pub(crate) async fn retire(&self, group: u64) -> Result<(), StorageError> {
        let stored_conflict =
            unless_corrupt(self.state_of(group))?.and_then(|state| state.conflict);
        let is_incomplete = self.journal_record(group).is_ok_and(|saved| saved.is_incomplete());
        if !is_incomplete && stored_conflict.or(self.conflict_of(group)).is_none() {
            return self.remove(group).await;
        }
        let to = self.set_aside(group).await?;
        tracing::warn!(group, to = %to.display(), "set aside a removed replica that may have other events");
        Ok(())
    }

    /// Fails if the replica of `group` has stored another topic's ID than the `expected` one.
    pub(crate) fn check_topic(
        &self,
        group: u64,
        stored: &str,
        expected: &str,
    ) -> Result<(), StorageError> {
        if stored == expected {
            return Ok(());
        }
        let (path, detail) =
            (self.group_dir(group).join(STATE_FILE), "it belongs to another topic".into());
        Err(StorageError::Corrupt { path, index: 0, detail })
    }

    /// Fails if the directory of `group` was copied from another node or another group.
    fn check_owner(&self, group: u64, state: &ReplicaState) -> Result<(), StorageError> {
        let owner = state.nodes.get(&state.replica_id).copied().filter(|_| self.node() != 0);
        let detail = match owner.filter(|owner| *owner != self.node()) {
            Some(owner) => format!("it belongs to the replica on node {owner}"),
            None if state.group_id != group => format!("it belongs to group {}", state.group_id),
            None => return Ok(()),
        };
        Err(StorageError::Corrupt {
            path: self.group_dir(group).join(STATE_FILE),
            index: 0,
            detail,
        })
    }

    /// Takes a replica out of service and deletes its data. Call this only after a committed
    /// command has deleted its topic or removed it from the group.
    pub async fn remove(&self, group: u64) -> Result<(), StorageError> {
        self.take_out_of_service(group).await;
        let state = unless_corrupt(self.state_of(group))?;
        self.remove_journal_record(group, state.as_ref())?;
        ReplicaFiles::new(Arc::clone(self.disk()), &self.group_dir(group)).remove_all()
    }

    fn remove_journal_record(
        &self,
        group: u64,
        state: Option<&ReplicaState>,
    ) -> Result<(), StorageError> {
        self.inner.journal.lock().remove(state.map_or(group, journal_key))
    }

    /// Returns the journal record of the group's on-disk replica, which must be this node's.
    pub(crate) fn journal_record(&self, group: u64) -> Result<SavedState, StorageError> {
        let state = self.state_of(group)?;
        state.iter().try_for_each(|state| self.check_owner(group, state))?;
        let key = state.map_or(group, |state| journal_key(&state));
        Ok(self.inner.journal.lock().saved(key))
    }

    /// Rejects recreating a replica that the journal shows to have been in service. It would forget
    /// its votes and acknowledgements.
    pub(crate) fn check_is_new(&self, new: &NewReplica) -> Result<(), ReplicaError> {
        let mut journal = self.inner.journal.lock();
        let was_initial_member = journal.get(new.group).is_some();
        let was_in_service = match new.is_founding {
            true => was_initial_member,
            false => journal.get(joined_key(new.replica)).is_some(),
        };
        if was_in_service {
            let dir = self.group_dir(new.group);
            if !self.lacks_directory(new.group) {
                let (path, detail) = (dir.join(STATE_FILE), "the file is missing".to_owned());
                return Err(StorageError::Corrupt { path, index: 0, detail }.into());
            }
            return Err(ReplicaError::State(format!(
                "replica {} was in service here and its directory {} is gone",
                new.replica,
                dir.display()
            )));
        }
        if was_initial_member {
            // The record belongs to the replica that this one replaces.
            journal.remove(new.group)?;
        }
        Ok(())
    }

    pub(crate) fn state_of(&self, group: u64) -> Result<Option<ReplicaState>, StorageError> {
        let files = ReplicaFiles::new(Arc::clone(self.disk()), &self.group_dir(group));
        files.load_state()
    }
}

/// Treats a corrupt `replica` file as a missing one, since no retry can read it.
pub(crate) fn unless_corrupt<T>(
    read: Result<Option<T>, StorageError>,
) -> Result<Option<T>, StorageError> {
    read.or_else(|error| if error.is_corrupt() { Ok(None) } else { Err(error) })
}
