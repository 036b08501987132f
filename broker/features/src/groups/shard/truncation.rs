//! Rewinds committed offsets after `cluster recover` has truncated a partition.
//!
//! New events reuse the truncated offsets, so a group that continued at its old committed offset
//! would skip them. Each committed offset therefore stores the epoch of the last recovery that it
//! accounts for.

use super::super::commands::FetchedOffsets;
use super::super::context::Context;
use super::super::engine::TopicPartition;
use super::super::offsets::{CommittedOffset, NewOffset};
use super::super::returned;
use super::super::state::{GroupState, PendingOutput};
use super::Shard;
use crate::cluster::{GroupId, SharedView};

impl Shard {
    /// Applies the recoveries in the current view. It must run before any commit under that view.
    /// Otherwise the commit would store a stale offset with the new recovery epoch.
    pub(super) fn rewind_truncated(&mut self) {
        let (view, now) = (&*self.view, self.now());
        for (name, state) in &mut self.groups {
            rewind_group(view, name, state, &mut self.output);
            state.apply_effects(Context { name, now, catalog: view }, &mut self.output);
        }
    }
}

/// Rewinds a group's committed offsets. A partition whose offset a transaction may still move is
/// rewound after the marker, because a record written now would take precedence over that offset.
pub(super) fn rewind_group(
    view: &SharedView,
    name: &str,
    state: &mut GroupState,
    output: &mut PendingOutput,
) {
    let stale = state.offsets.iter().filter_map(|(topic_partition, committed)| {
        Some((
            topic_partition.clone(),
            committed.offset,
            rewound(view, topic_partition, committed)?,
        ))
    });
    for (topic_partition, from, committed) in stale.collect::<Vec<_>>() {
        // The owner may have read further than it committed.
        state.group.renew_ownership(&topic_partition);
        if state.offsets.pending.may_move(&topic_partition) {
            continue;
        }
        if committed.offset < from {
            tracing::warn!(
                group = name,
                topic = topic_partition.0,
                partition = topic_partition.1,
                from,
                to = committed.offset,
                "a recovery truncated the partition; the committed offset was rewound"
            );
        }
        state.reset(name, topic_partition, committed, output);
    }
}

/// Applies the rewinds that await a transaction's marker to a response.
pub(super) fn rewind_fetched(view: &SharedView, fetched: &mut FetchedOffsets) {
    for (topic_partition, committed) in &mut fetched.committed {
        if fetched.pending.contains(topic_partition)
            && let Some(capped) = rewound(view, topic_partition, committed)
        {
            *committed = capped;
        }
    }
}

/// Returns the offset to store for a commit that arrives now.
///
/// A Kafka client sends the epoch of the last record that it read. If a recovery has since
/// truncated that record, the commit is capped at the truncation point.
pub(super) fn to_committed_offset(
    view: &SharedView,
    new: NewOffset,
    now_ms: i64,
) -> (TopicPartition, CommittedOffset) {
    let NewOffset { topic, topic_id, partition, offset, metadata, leader_epoch } = new;
    let raft_group = raft_group(view, &topic, partition);
    let latest = raft_group.map_or(0, |it| view.log_history.recovery_epoch(it));
    // No record has epoch 0, which some clients send instead of -1.
    let record_epoch =
        leader_epoch.and_then(|it| u64::try_from(it).ok()).filter(|epoch| *epoch > 0);
    let recovery_epoch = record_epoch.map_or(latest, |epoch| epoch.min(latest));
    let committed = CommittedOffset {
        offset,
        topic_id,
        metadata,
        committed_at_ms: now_ms,
        leader_epoch,
        recovery_epoch,
        mirror_round: None,
    };
    let topic_partition = (topic, partition);
    let committed = rewound(view, &topic_partition, &committed).unwrap_or(committed);
    (topic_partition, committed)
}

/// Returns the committed offset, capped by the recoveries that it does not account for yet; `None`
/// if there are none.
fn rewound(
    view: &SharedView,
    topic_partition: &TopicPartition,
    committed: &CommittedOffset,
) -> Option<CommittedOffset> {
    let raft_group = raft_group(view, &topic_partition.0, topic_partition.1)?;
    let end = view.log_history.truncated_since(raft_group, committed.recovery_epoch)?;
    let end = i64::try_from(end).unwrap_or(i64::MAX);
    let mut truncated = committed.clone();
    returned::truncate(&mut truncated, end);
    let offset = truncated.offset.min(end);
    Some(CommittedOffset {
        offset,
        leader_epoch: committed.leader_epoch.filter(|_| offset == committed.offset),
        recovery_epoch: view.log_history.recovery_epoch(raft_group),
        ..truncated
    })
}

fn raft_group(view: &SharedView, topic: &str, partition: u32) -> Option<GroupId> {
    Some(view.topics.get(topic)?.partitions.get(partition as usize)?.group)
}
