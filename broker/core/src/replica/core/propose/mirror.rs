//! Accepts a mirror's writes, and keeps them apart from those of clients.
//!
//! A mirror's first write claims an empty log. Only the mirror can then write, until an entry stops
//! it for good. The leader checks this against its log rather than the metadata, so no mirrored
//! batch follows a client's batch even if a node's metadata is stale.

use highwater_wire::v1::Acks;
use prost::Message as _;

use super::Draft;
use crate::error::{BrokerError, MirrorErrorKind};
use crate::replica::core::waiters::Waiter;
use crate::replica::core::{Appended, Conditions, Core, MirrorAppend};
use crate::replica::envelope::EntryKind;
use crate::replica::state::mirror::MirrorStatus;

/// Returns the error for a client's write to a mirrored partition.
#[cold]
pub(super) fn read_only() -> BrokerError {
    MirrorErrorKind::ReadOnlyTopic
        .error("the partition is read-only until its mirror is promoted or fails over")
}

/// Returns the error for a mirror's write to a partition that it does not own.
#[cold]
fn not_mirrored() -> BrokerError {
    let why = "the partition is not being mirrored".to_owned();
    BrokerError::InvalidArgument { field: "mirror".to_owned(), why }
}

impl Core {
    /// Drafts a mirror's batch, after an entry with its progress if that has changed.
    #[inline(never)]
    pub(super) fn draft_mirrored(
        &mut self,
        token: u64,
        append: &MirrorAppend,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        let end = draft.next_offset;
        if !draft.mirror.map_or(end == 0, MirrorStatus::is_mirroring) {
            return Err(not_mirrored());
        }
        if append.base_offset != end {
            let why = format!("the partition ends at offset {end}, not at {}", append.base_offset);
            return Err(BrokerError::InvalidArgument { field: "from".to_owned(), why });
        }
        let status = MirrorStatus { progress: append.progress, stopped_at: None };
        let Some((batch, header)) = &append.batch else {
            self.draft_status(token, status, draft);
            return Ok(());
        };
        if draft.mirror != Some(status) {
            draft.push_mirror(status);
        }
        let conditions = Conditions::default();
        self.draft_batch(token, batch.clone(), header, Acks::QuorumFsync, &conditions, draft)
    }

    /// Drafts the entry that stops the mirror. It is accepted on a full disk, because retention
    /// waits for it.
    #[cold]
    pub(super) fn draft_mirror_stop(
        &self,
        token: u64,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        let mut status = draft.mirror.unwrap_or_default();
        status.stopped_at = status.stopped_at.or(Some(draft.next_offset));
        self.draft_status(token, status, draft);
        Ok(())
    }

    /// Drafts a new log start offset, unless the mirror has stopped.
    pub(super) fn draft_mirror_trim(
        &self,
        token: u64,
        offset: u64,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        if !draft.is_mirroring() {
            return Err(not_mirrored());
        }
        // The source does not say whether a trim or retention has deleted the records.
        self.draft_trim(token, offset, draft)
    }

    /// Drafts a `Mirror` entry whose response has the offset after the mirror's records.
    fn draft_status(&self, token: u64, status: MirrorStatus, draft: &mut Draft) {
        let appended = Appended {
            base_offset: status.stopped_at.unwrap_or(draft.next_offset),
            leader_epoch: self.raw.raft.term,
            duplicate: false,
            append_time_ms: draft.append_time_ms,
        };
        let (index, acks) = (draft.next_index, Acks::QuorumFsync);
        draft.waiters.push(Waiter { token, index, acks, appended, awaits_apply: false });
        draft.push_mirror(status);
    }
}

impl Draft {
    pub(super) fn is_mirroring(&self) -> bool {
        self.mirror.is_some_and(MirrorStatus::is_mirroring)
    }

    fn push_mirror(&mut self, status: MirrorStatus) {
        self.push(EntryKind::Mirror, status.to_proto().encode_to_vec().into(), 0);
        self.mirror = Some(status);
    }
}
