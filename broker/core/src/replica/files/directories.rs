//! Inspects, sets aside and removes replica directories and their records in the hard-state
//! journal.
//!
//! This module never decides that data may be deleted. Callers act on committed metadata.

use std::path::PathBuf;
use std::sync::Arc;

use highwater_storage::{SavedState, StorageError};
use highwater_wire::internal::ReplicaState;

use super::checkpoint::{ReplicaFiles, STATE_FILE};
use super::staging::io;
use crate::replica::core::{joined_key, journal_key};
use crate::replica::engine::{Engine, NewReplica, ReplicaError};

/// The directory for replicas that are no longer used but whose deletion was not authorized.
pub(crate) const SET_ASIDE: &str = "set-aside";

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
            None => Ok(self.inner.journal.lock().get(joined_key(assigned)).is_none()),
        }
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
        let disk = self.disk();
        let parent = self.inner.config.dir.join(SET_ASIDE);
        let mut to = parent.join(format!("{group}-{replica}"));
        let mut copies = 1;
        while disk.try_exists(&to).map_err(io("look up", &to))? {
            copies += 1;
            to = parent.join(format!("{group}-{replica}-{copies}"));
        }
        let failed = |source| StorageError::Io {
            operation: "move a directory to",
            path: to.clone(),
            source,
        };
        if !self.lacks_directory(group) {
            disk.create_dir_all(&parent).map_err(failed)?;
            disk.rename(&self.group_dir(group), &to).map_err(failed)?;
            for dir in [&parent, &self.groups_dir(), &self.inner.config.dir] {
                disk.sync_dir(dir).map_err(failed)?;
            }
        }
        self.remove_journal_record(group, state.as_ref())?;
        Ok(to)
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

    /// Returns the journal record of the group's on-disk replica.
    pub(crate) fn journal_record(&self, group: u64) -> Result<SavedState, StorageError> {
        let key = self.state_of(group)?.map_or(group, |state| journal_key(&state));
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
            let missing = match self.lacks_directory(new.group) {
                true => format!("its directory {}", dir.display()),
                false => format!("its file {}", dir.join(STATE_FILE).display()),
            };
            return Err(ReplicaError::State(format!(
                "replica {} was in service here and {missing} is gone; restore it, or have the cluster replace the replica \
                 ('broker-cli cluster replace-replica')",
                new.replica,
            )));
        }
        if was_initial_member {
            // The record belongs to the replica that this one replaces.
            journal.remove(new.group)?;
        }
        Ok(())
    }

    fn state_of(&self, group: u64) -> Result<Option<ReplicaState>, StorageError> {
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
