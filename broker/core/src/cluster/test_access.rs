//! Shows a node's internals to the tests that need a whole broker.

use std::time::Duration;

use highwater_storage::StorageError;

use super::proposals::tombstones;
use super::{GroupId, Node};

impl Node {
    pub const TOMBSTONE_AGE_MIN: Duration = tombstones::TOMBSTONE_AGE_MIN;
    pub const TOMBSTONE_POLL_INTERVAL: Duration = tombstones::TOMBSTONE_POLL_INTERVAL;

    pub fn tombstone_count(&self) -> usize {
        self.metadata().deleted_topic_ids.len()
    }

    pub fn raft_groups_on_disk(&self) -> Result<Vec<GroupId>, StorageError> {
        self.engine().groups_on_disk()
    }
}
