//! A replica that is left alone after its group has lost its majority: what makes it the only member.
//!
//! Owns: how its files say so. Never: decides that the others are gone for good; an operator has.

use std::sync::Arc;

use highwater_proto::internal::ReplicaState;
use highwater_storage::{Log, StorageError};
use raft::eraftpb::ConfState;

use super::open::start_checkpoint;
use super::{Core, CoreConfig, OpenError};
use crate::maps::IntoMap;
use crate::replica::checkpoint::SmallFiles;
use crate::replica::convert;

impl Core {
    /// Makes the replica in this directory, which is out of service, the only member of its group, under another id: whoever was a
    /// member before never speaks for the group again. All that is in its log counts as committed from now on.
    pub(crate) fn make_sole_member(
        config: &CoreConfig,
        floor: u64,
        replica: u64,
        node: u64,
    ) -> Result<(), OpenError> {
        let files = SmallFiles::new(Arc::clone(&config.disk), &config.dir);
        let Some(mut state) = files.load_state()? else {
            let path = config.dir.clone();
            let detail = "there is no replica in this directory".to_owned();
            return Err(StorageError::Corrupt { path, index: 0, detail }.into());
        };
        let (log, _) = Log::open(Arc::clone(&config.disk), &config.dir, config.log.clone(), floor)?;
        // Finishes a snapshot that was being installed: its members must not come back with the next start.
        start_checkpoint(&files, &log, &mut state)?;
        alone(&mut state, log.last_index(), replica, node);
        files.store_state(&state)?;
        Ok(())
    }
}

fn alone(state: &mut ReplicaState, last_index: u64, replica: u64, node: u64) {
    let members = ConfState { voters: vec![replica], ..ConfState::default() };
    state.replica_id = replica;
    state.members = Some(convert::members_to_wire(&members));
    state.nodes = [(replica, node)].into_map();
    // Changes of members that are in the log and were not applied are about a group that is no more.
    state.members_index = state.members_index.max(last_index);
    state.highest_replica_id = state.highest_replica_id.max(replica);
    state.joined = true;
}
