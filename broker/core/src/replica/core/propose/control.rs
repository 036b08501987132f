//! Drafts the entries that hold no records. Each is acknowledged once it is committed or applied.

use bytes::Bytes;
use highwater_wire::internal::{AdvanceLogStart, MembersChange};
use highwater_wire::v1::Acks;
use prost::Message as _;
use raft::eraftpb::EntryType;

use super::Draft;
use crate::error::BrokerError;
use crate::replica::core::waiters::Waiter;
use crate::replica::core::{
    Appended, COMMAND_BYTES_MAX, Core, CoreResponse, Effects, RemoteChange,
};
use crate::replica::envelope::EntryKind;
use crate::replica::state::queue_relays::{RelayOwner, encode_retired};

impl Core {
    pub(super) fn draft_claim(
        &mut self,
        token: u64,
        name: String,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        if !self.reserve.is_intact() {
            return Err(BrokerError::DiskFull);
        }
        let epoch = draft.next_index;
        self.draft_control(token, EntryKind::Fence, name.clone().into(), draft)?;
        // Only now: a claim that is not drafted must not fence anything.
        self.derived.fences.stage(name, epoch);
        draft.has_ordinary_batches = true;
        Ok(())
    }

    pub(super) fn draft_queues(
        &self,
        token: u64,
        entry: Bytes,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        // Acknowledgements may use the reserve, because they let retention free space.
        if !self.reserve.is_intact() && !self.reserve.draw(entry.len() as u64) {
            return Err(BrokerError::DiskFull);
        }
        self.draft_control(token, EntryKind::Queues, entry, draft)
    }

    pub(super) fn draft_retired_relays(
        &self,
        token: u64,
        owners: &[RelayOwner],
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        self.draft_control(token, EntryKind::RetireRelays, encode_retired(owners), draft)
    }

    pub(super) fn draft_command(
        &self,
        token: u64,
        command: Bytes,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        if command.len() > COMMAND_BYTES_MAX {
            return Err(BrokerError::TooLarge {
                what: "metadata command",
                bytes: command.len() as u64,
                bytes_max: COMMAND_BYTES_MAX as u64,
                setting: "fixed",
            });
        }
        self.draft_control(token, EntryKind::Command, command, draft)
    }

    /// Drafts a change of the remote pointer, or responds that its predecessor is not current.
    pub(super) fn draft_remote(
        &self,
        token: u64,
        change: &RemoteChange,
        draft: &mut Draft,
        effects: &mut Effects,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        let Some(entry) = self.remote_entry(change)? else {
            effects.responses.push((token, Ok(CoreResponse::RemoteChanged(false))));
            return Ok(());
        };
        self.draft_control(token, EntryKind::Remote, entry, draft)
    }

    pub(super) fn draft_log_start(
        &self,
        token: u64,
        log_start_offset: u64,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        let entry = AdvanceLogStart { log_start_offset, is_trim: false }.encode_to_vec();
        self.draft_control(token, EntryKind::AdvanceLogStart, entry.into(), draft)
    }

    pub(super) fn draft_trim(
        &self,
        token: u64,
        log_start_offset: u64,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        let is_trim = self.feature_level >= highwater_wire::feature_level::ERASING_TRIMS;
        let entry = AdvanceLogStart { log_start_offset, is_trim }.encode_to_vec();
        self.draft_control(token, EntryKind::AdvanceLogStart, entry.into(), draft)
    }

    pub(super) fn draft_members(
        &self,
        token: u64,
        change: &MembersChange,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        self.check_members_change(change)?;
        if draft.entries.iter().any(|entry| entry.entry_type != EntryType::EntryNormal) {
            return Err(BrokerError::NotReady {
                why: "another membership change of the partition is in progress".into(),
            });
        }
        self.draft_control(token, EntryKind::Members, change.encode_to_vec().into(), draft)
    }

    /// Adds an entry that spans no offsets to the draft, if there is capacity for it.
    fn draft_control(
        &self,
        token: u64,
        kind: EntryKind,
        data: Bytes,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        draft.check_uncommitted_limit(data.len() as u64, self.tail().unapplied_bytes())?;
        draft.waiters.push(Waiter {
            token,
            index: draft.next_index,
            acks: Acks::QuorumFsync,
            appended: Appended {
                base_offset: draft.next_offset,
                leader_epoch: self.raw.raft.term,
                duplicate: false,
                append_time_ms: draft.append_time_ms,
            },
            awaits_apply: !matches!(kind, EntryKind::Queues | EntryKind::RetireRelays),
        });
        draft.push(kind, data, 0);
        Ok(())
    }
}
