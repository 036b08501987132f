//! The summary of a replica's state that readers and request routing work from.

use std::collections::BTreeMap;

use super::Core;
use crate::replica::state::aborted_index::AbortedSpan;
use crate::replica::state::mirror::MirrorStatus;
use crate::replica::state::queue_relays::RelayOwner;
use crate::replica::state::queues::QueueStates;

/// The state of a replica that is published to readers and request routing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaView {
    pub is_leader: bool,
    /// The replica is in service, so committed records can be read from it.
    pub(crate) is_in_service: bool,
    /// The leader has committed an entry in its own term, so its high watermark is at least that of
    /// any earlier leader.
    pub is_established_leader: bool,
    /// On the leader: a membership change is in the log but not yet applied.
    pub(crate) is_changing_members: bool,
    /// Replica id of the leader; 0 if none is known.
    pub leader: u64,
    pub term: u64,
    pub log_start_offset: u64,
    /// The first offset that is read from the local log. Those from `log_start_offset` up to it are
    /// in the remote store.
    pub local_start_offset: u64,
    /// A user has deleted the records below this offset.
    pub(crate) trimmed_to: u64,
    /// The first offset of the oldest transaction without a committed marker, or else the high
    /// watermark. Never below `log_start_offset`.
    pub stable_offset: u64,
    pub high_watermark: u64,
    pub log_end_offset: u64,
    /// The end of the batches that may have been acknowledged before they were committed.
    pub(crate) acknowledged_end_offset: u64,
    /// The last entry known to be committed.
    pub committed_index: u64,
    pub aborted: AbortedSpan,
    /// The offset after the last appended marker.
    pub markers_end_offset: u64,
    /// The offset after the batches of a mirror, which stores its source's markers as gaps.
    pub mirrored_end_offset: u64,
    /// A mirror is the only writer.
    pub is_mirroring: bool,
    /// The log state includes at least one queue.
    pub has_queues: bool,
}

/// The progress of a partition's queues after one entry, which may not be committed yet.
#[derive(Debug)]
pub struct QueueFloors {
    pub index: u64,
    pub term: Option<u64>,
    /// By queue ID.
    pub first_unfinished: BTreeMap<u64, u64>,
}

/// Where a mirror continues, after an entry that may not be committed yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorPosition {
    /// The leader epoch in which the position is valid.
    pub leader_epoch: u64,
    /// The next offset to copy.
    pub log_end_offset: u64,
    /// `None` if no mirror has written to the partition.
    pub status: Option<MirrorStatus>,
}

impl Core {
    pub(crate) fn view(&self) -> ReplicaView {
        let is_leader = self.is_leader() && self.quarantined.is_none();
        let log_end_offset = self.log.next_offset();
        ReplicaView {
            is_leader,
            is_in_service: is_leader
                || (self.quarantined.is_none() && !self.agreement.is_in_dispute()),
            is_established_leader: is_leader && self.raw.raft.commit_to_current_term(),
            is_changing_members: is_leader && self.is_changing_members(),
            leader: self.raw.raft.leader_id,
            term: self.raw.raft.term,
            log_start_offset: self.state.log_start_offset,
            local_start_offset: match self.state.remote {
                None => self.state.log_start_offset,
                Some(_) => self.local_start_offset().min(self.high_watermark),
            },
            // A snapshot or a recovery can move the log start back.
            trimmed_to: self.state.trimmed_to.min(self.state.log_start_offset),
            stable_offset: self.stable_offset(),
            high_watermark: self.high_watermark,
            log_end_offset,
            // Another leader may have truncated the log since.
            acknowledged_end_offset: self.acknowledged_end_offset.min(log_end_offset),
            committed_index: self.committed,
            aborted: self.derived.transactions.aborted_span(),
            markers_end_offset: self.derived.transactions.markers_end_offset(),
            mirrored_end_offset: (self.derived.mirror)
                .map_or(0, |status| status.stopped_at.unwrap_or(log_end_offset)),
            is_mirroring: self.derived.mirror.is_some_and(MirrorStatus::is_mirroring),
            has_queues: !self.derived.queues.by_id.is_empty(),
        }
    }

    /// Returns the state of the partition's queues after the last appended entry.
    pub fn queue_states(&self) -> &QueueStates {
        &self.derived.queues
    }

    pub fn mirror_position(&self) -> MirrorPosition {
        MirrorPosition {
            leader_epoch: self.raw.raft.term,
            log_end_offset: self.log.next_offset(),
            status: self.derived.mirror,
        }
    }

    /// Whether a mirror is the partition's only writer.
    pub(crate) fn is_mirroring(&self) -> bool {
        self.derived.mirror.is_some_and(MirrorStatus::is_mirroring)
    }

    pub fn relay_owners(&self) -> Vec<RelayOwner> {
        self.derived.producers.relay_owners()
    }

    pub(crate) fn queue_floors(&self) -> QueueFloors {
        let (index, queues) = (self.reader().last_index(), self.queue_states().by_id.iter());
        let first_unfinished = queues.map(|(id, queue)| (*id, queue.first_unfinished())).collect();
        QueueFloors { index, term: self.reader().term(index), first_unfinished }
    }
}
