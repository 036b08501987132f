//! Finds the records that compaction must leave alone, because a queue has not finished them.

use std::time::Duration;

use tokio::sync::oneshot;

use super::compaction_policy::receive;
use crate::replica::core::QueueFloors;
use crate::replica::handle::PartitionHandle;
use crate::replica::runtime::background::StopSignal;
use crate::replica::runtime::input::{Input, Queue};

/// How often, and how many times, the compactor checks whether an entry has been committed.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(10);
const COMMIT_POLLS_MAX: u32 = 100;

/// Blocks to find the first offset that one of `queues` needs. Returns `None` if that is unknown.
pub(crate) fn held_from(
    replica: &PartitionHandle,
    queues: &[u64],
    stopping: &StopSignal,
) -> Option<u64> {
    if queues.is_empty() {
        return Some(u64::MAX);
    }
    let (response, floors) = oneshot::channel();
    replica.inbox.push(Input::QueueFloors { group: replica.shared.group, response });
    let QueueFloors { index, term, first_unfinished } = receive(floors, stopping)?;
    // A queue that is not in this replica's log yet may start anywhere.
    let first = queues.iter().map(|id| first_unfinished.get(id).copied().unwrap_or(0)).min()?;
    // An acknowledgement counts only once no new leader can truncate it.
    for _ in 0..COMMIT_POLLS_MAX {
        let view = replica.replica_view();
        if view.committed_index >= index {
            let is_same_entry = replica.shared.reader.log.term(index) == term;
            return is_same_entry.then_some(first.max(view.log_start_offset));
        }
        if view.leader == 0 || stopping.wait(COMMIT_POLL_INTERVAL) {
            break;
        }
    }
    None
}
