//! Handles raft's `Ready`: appends, requests an fsync, sends, commits and applies, in that order.
//!
//! The raft crate's asynchronous contract requires that entries are readable in the log before
//! `advance_append_async`. A leader's messages are sent immediately. Other replicas' messages wait
//! in `unpersisted` until [`Core::persisted`] reports that their `Ready` and all earlier ones are
//! durable.

use highwater_storage::{
    DiskReserve, HardState, LogStart, ReplicaProgress, StagedCompaction, StorageError,
};
use highwater_wire::batch::stamped_checksum;
use highwater_wire::internal::{AdvanceLogStart, ReplicaCheckpoint};
use prost::Message as _;
use raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use raft::{Ready, SnapshotStatus};

use super::remote::copy_start_from_checkpoint;
use super::state::PartitionState;
use super::transactions::EndingTransactions;
use super::{
    ClaimedFence, Core, CoreResponse, Effects, OutboundMessage, PersistRequest, Quarantine,
    UnpersistedReady, rebuild,
};
use crate::findings::Kind;
use crate::replica::envelope::{self, EntryKind, ParsedEntry};
use crate::replica::files::reserve::retry_with_reserve;
use crate::replica::raft_log::decode_snapshot;
use crate::replica::state::marker_entry::is_marker;

/// Commands applied between two checkpoints of a state machine.
const COMMANDS_PER_CHECKPOINT: u64 = if cfg!(test) { 64 } else { 1024 };
/// Upper bound on a frame's size beyond its payload.
const FRAME_OVERHEAD_BYTES: u64 = 128;
/// Space kept free in the active segment for entries that raft itself adds, so that a full disk
/// does not block an election.
const SLACK_BYTES: u64 = 8 << 10;

/// The kind of entries to append, which determines whether they may use the disk reserve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AppendKind {
    /// Control entries, which keep the group running.
    Control,
    /// Batches proposed on this leader, which the producer can retry.
    OwnBatches,
    /// Batches that are already in the leader's log. The entry that frees space (a new log start)
    /// may follow them, so a follower uses part of the reserve for them.
    ReplicatedBatches,
}

/// Whether a write failed for lack of a resource that may become available again.
fn is_shortage(error: &StorageError) -> bool {
    error.is_disk_full() || error.is_out_of_descriptors()
}

impl AsRef<DiskReserve> for Core {
    fn as_ref(&self) -> &DiskReserve {
        &self.reserve
    }
}

impl Core {
    /// Processes all pending `Ready`s. Called after every change, so that between calls the log
    /// holds every entry known to raft.
    pub(super) fn handle_ready(&mut self, effects: &mut Effects) {
        loop {
            while self.quarantined.is_none() && self.raw.has_ready() {
                let ready = self.raw.ready();
                if let Err(error) = self.process_ready(ready, effects) {
                    let why = format!("the log cannot be written: {error}");
                    // A repair reopens an intact log, once it has space and descriptors.
                    let is_damage = error.is_corrupt() || is_shortage(&error);
                    self.enter_quarantine(Quarantine { why, is_damage });
                    // Pending acknowledgements may depend on the failed write.
                    effects.messages.clear();
                }
                self.check_read_errors();
            }
            self.check_read_errors();
            self.advance_high_watermark(effects);
            let applied = self.raw.raft.raft_log.applied;
            self.raw.mut_store().tail.forget_through(applied);
            self.respond_to_reads(effects);
            if !self.start_read_round() && !self.resume_transfer() {
                return;
            }
        }
    }

    /// Whether a proposal awaits its commit. If the leader stepped down now, its outcome would be
    /// unknown.
    fn has_uncommitted_proposals(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.committed < log.last_index() && !self.waiters.is_empty()
    }

    /// Lets the target of a held transfer campaign, once every proposal has committed. The leader
    /// accepts none meanwhile. Returns whether raft has a message to send.
    fn resume_transfer(&mut self) -> bool {
        if !self.is_transfer_held || self.has_uncommitted_proposals() {
            return false;
        }
        self.is_transfer_held = false;
        let raft = &mut self.raw.raft;
        // Raft may have abandoned the transfer, or have chosen a target that is still behind.
        let has_log = |target: &u64| {
            raft.prs().get(*target).is_some_and(|it| it.matched == raft.raft_log.last_index())
        };
        let Some(target) = raft.lead_transferee.filter(has_log) else { return false };
        raft.send_timeout_now(target);
        true
    }

    fn process_ready(
        &mut self,
        mut ready: Ready,
        effects: &mut Effects,
    ) -> Result<(), StorageError> {
        let installed = match ready.snapshot().is_empty() {
            true => None,
            false => self.install(ready.snapshot())?,
        };
        self.reads.confirm_round(ready.read_states());
        let entries = ready.take_entries();
        if !entries.is_empty() {
            self.append(&entries, effects)?;
        }
        self.compare_appended();
        self.report_appended(effects)?;

        let wants_appended = self.waiters.has_quorum_waiters();
        let mut leader_messages = ready.take_messages();
        // A leader normally sends immediately, because its term was durable before it requested
        // votes. A sole voter becomes leader before its term is durable. After a power loss it may
        // lead the same term again with different entries, so learners must not have received the
        // original entries.
        let is_term_durable = self.durable_term >= self.raw.raft.term;
        if is_term_durable {
            self.send(std::mem::take(&mut leader_messages), wants_appended, effects);
        }
        let number = ready.number();
        let must_sync = ready.must_sync();
        let mut messages = ready.take_persisted_messages();
        let heartbeat_responses =
            messages.extract_if(.., |it| it.get_msg_type() == MessageType::MsgHeartbeatResponse);
        // A heartbeat response promises nothing about the log, and delaying it for a slow disk
        // would cost a healthy leader its quorum. The response may be sent before its term is
        // durable, because it is not a vote. It shows only that this replica followed the leader at
        // that moment, and that stays true after a power loss. Leader leases are not used.
        self.send(heartbeat_responses, false, effects);
        messages.append(&mut leader_messages);
        let committed = ready.take_committed_entries();
        // The raft node must not be modified between `ready()` and this call.
        self.raw.advance_append_async(ready);
        if let Some(index) = installed {
            // An installed snapshot is already durable. Notify raft immediately, because an
            // election scans the entries after `applied`, and those before the snapshot are gone.
            // This `Ready`'s messages still wait for its hard state.
            self.raw.on_persist_ready(number);
            self.raw.advance_apply_to(index);
        }
        if must_sync {
            self.unpersisted.push_back(UnpersistedReady {
                number,
                term: self.raw.raft.term,
                messages,
            });
            let hard_state = self.changed_hard_state();
            let merged = effects.persist.take().and_then(|earlier| earlier.hard_state);
            effects.persist = Some(PersistRequest {
                number,
                point: self.log.sync_point(),
                hard_state: hard_state.or(merged),
            });
        } else if let Some(earlier) = self.unpersisted.back_mut() {
            // This `Ready` needs no sync of its own, but a response in it may acknowledge entries
            // from an earlier one.
            earlier.messages.append(&mut messages);
        } else {
            self.raw.on_persist_ready(number);
            self.send(messages, false, effects);
        }
        self.report_snapshots(effects);
        self.apply(&committed, effects)
    }

    /// Returns the hard state if its term or vote differs from the journal's. A new commit index
    /// alone is not worth an fsync, because the next election recovers it.
    fn changed_hard_state(&mut self) -> Option<HardState> {
        let now = self.hard_state();
        let changed =
            (now.term, now.vote) != (self.saved_hard_state.term, self.saved_hard_state.vote);
        debug_assert!(now.term >= self.saved_hard_state.term, "a term never decreases");
        changed.then(|| {
            self.saved_hard_state = now;
            now
        })
    }

    /// Returns the hard state to save. Its commit index never exceeds the durable index.
    pub(crate) fn hard_state(&self) -> HardState {
        let raft = &self.raw.raft;
        HardState {
            term: raft.term,
            vote: raft.vote,
            commit: raft.raft_log.committed.min(self.log.durable_index()),
        }
    }

    /// Returns the progress to record in the journal, and whether its commit index covers the whole
    /// log. Recording a lost commit index makes a repair replace the replica instead of reopening it.
    pub(crate) fn log_progress(&self) -> (ReplicaProgress, bool) {
        let commit = self.hard_state().commit.max(self.lost_commit);
        (
            ReplicaProgress { commit, promised: self.log.durable_position() },
            commit == self.log.last_index(),
        )
    }

    pub(super) fn send(
        &mut self,
        messages: impl IntoIterator<Item = Message>,
        wants_appended: bool,
        effects: &mut Effects,
    ) {
        for mut message in messages {
            if self.agreement.ignores(message.to) {
                continue;
            }
            self.add_comparison(&mut message);
            self.add_trim(&mut message);
            debug_assert!(!self.has_unsynced_vote(&message), "{message:?} is sent before its sync");
            if message.get_msg_type() == MessageType::MsgTimeoutNow {
                // Raft waits only until the target has the entries, which is not yet a majority.
                self.is_transfer_held = self.has_uncommitted_proposals();
                if self.is_transfer_held {
                    continue;
                }
            }
            let wants = wants_appended && message.get_msg_type() == MessageType::MsgAppend;
            effects.messages.push(OutboundMessage { message, wants_appended: wants });
        }
    }

    /// Reports outgoing snapshots as delivered, because raft pauses replication to a peer until its
    /// snapshot is reported. Each snapshot is one Raft message. Reporting early only
    /// makes raft probe the peer next, which resends a lost snapshot.
    pub(super) fn report_snapshots(&mut self, effects: &Effects) {
        for outbound in &effects.messages {
            if outbound.message.get_msg_type() == MessageType::MsgSnapshot {
                self.raw.report_snapshot(outbound.message.to, SnapshotStatus::Finish);
            }
        }
    }

    /// Appends entries in order, first truncating any that they replace.
    fn append(&mut self, entries: &[Entry], effects: &mut Effects) -> Result<(), StorageError> {
        let first = entries[0].index;
        debug_assert!(first <= self.tail().last_index() + 1, "raft left a gap before {first}");
        if first <= self.tail().last_index() {
            self.truncate(first)?;
        }
        for entry in entries {
            let parsed = match envelope::parse(entry, self.derived.append_time_ms) {
                Ok(parsed) => parsed,
                Err(error) => {
                    self.quarantine(error.to_string());
                    return Ok(());
                }
            };
            let base_offset = self.log.next_offset();
            if parsed.envelope.is_some_and(|envelope| envelope.base_offset != base_offset) {
                self.found_offset_conflict(entry.index);
                return Ok(());
            }
            if self.log.will_roll(entry.data.len())
                && self.log.last_index() >= self.log.first_index()
            {
                effects.checkpoints.extend(self.partition_checkpoint());
            }
            self.append_one(entry, &parsed, base_offset)?;
            effects.appended_bytes += entry.data.len() as u64;
            effects.appended_entries += 1;
        }
        Ok(())
    }

    /// Seals the active segment and checkpoints the state at its end.
    pub(crate) fn roll(&mut self, effects: &mut Effects) -> Result<(), StorageError> {
        if self.log.last_index() >= self.log.first_index() {
            effects.checkpoints.extend(self.partition_checkpoint());
            self.log.roll()?;
        }
        Ok(())
    }

    /// Reserves log space before raft accepts entries, because accepted entries cannot be taken
    /// back. Rolls the segment first if they would not fit. The disk reserve is meant for control
    /// entries, so a leader rejects batches until the reserve is refilled.
    pub(super) fn reserve_space(
        &mut self,
        bytes: u64,
        entries: usize,
        append_kind: AppendKind,
        effects: &mut Effects,
    ) -> Result<(), StorageError> {
        let full = |core: &Self| {
            let source = std::io::Error::from(std::io::ErrorKind::StorageFull);
            let path = core.files.dir().to_owned();
            Err(StorageError::Io { operation: "append batches to", path, source })
        };
        match (append_kind, self.reserve.is_intact()) {
            (AppendKind::Control, _) => {
                self.retry_with_reserve(|core| core.try_reserve_space(bytes, entries, effects))
            }
            (AppendKind::OwnBatches, false) => full(self),
            (AppendKind::OwnBatches, true) => self.try_reserve_space(bytes, entries, effects),
            (AppendKind::ReplicatedBatches, false) if !self.reserve.draw(bytes) => full(self),
            (AppendKind::ReplicatedBatches, false) => {
                self.try_reserve_space(bytes, entries, effects)
            }
            (AppendKind::ReplicatedBatches, true) => {
                match self.try_reserve_space(bytes, entries, effects) {
                    Err(error) if error.is_disk_full() && self.reserve.draw(bytes) => {
                        self.reserve.release();
                        self.try_reserve_space(bytes, entries, effects)
                    }
                    outcome => outcome,
                }
            }
        }
    }

    /// Calls [`retry_with_reserve`] with this replica's reserve.
    pub(super) fn retry_with_reserve<T>(
        &mut self,
        write: impl FnMut(&mut Self) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        retry_with_reserve(self, write)
    }

    fn try_reserve_space(
        &mut self,
        bytes: u64,
        entries: usize,
        effects: &mut Effects,
    ) -> Result<(), StorageError> {
        let overhead =
            u64::try_from(entries).unwrap_or(u64::MAX).saturating_mul(FRAME_OVERHEAD_BYTES);
        // Always leave space for the small entries that raft itself adds.
        let bytes = bytes.saturating_add(SLACK_BYTES);
        let needed = usize::try_from(bytes.saturating_add(overhead)).unwrap_or(usize::MAX);
        if self.log.will_roll(needed) {
            self.roll(effects)?;
        }
        match self.reserve.is_intact() {
            true => self.log.reserve(bytes, entries),
            // The usual preallocation of a few logs would use up the whole reserve.
            false => self.log.reserve_exact(bytes, entries),
        }
    }

    fn append_one(
        &mut self,
        entry: &Entry,
        parsed: &ParsedEntry,
        base_offset: u64,
    ) -> Result<(), StorageError> {
        match parsed.header {
            Some(_) => {
                // The stamp (base offset and leader epoch) is not covered by the batch's checksum,
                // so the rest of the payload is written unchanged.
                let stamp = envelope::stamp(&entry.data, base_offset, entry.term);
                let parts: [&[u8]; 2] = [&stamp, &entry.data[stamp.len()..]];
                // Derive the frame's checksum from the batch's, which was verified on arrival. This
                // avoids reading the records again, and detects a bit flip in memory since that
                // check.
                let sum = stamped_checksum(&stamp, &entry.data);
                self.retry_with_reserve(|core| {
                    core.log.append_with_checksum(&parsed.meta, &parts, sum)
                })?
            }
            None if is_marker(&parsed.meta) => {
                let stamp = envelope::stamp(&entry.data, base_offset, entry.term);
                let parts: [&[u8]; 2] = [&stamp, &entry.data[stamp.len()..]];
                self.retry_with_reserve(|core| core.log.append(&parsed.meta, &parts))?
            }
            None => {
                self.retry_with_reserve(|core| core.log.append(&parsed.meta, &[&entry.data]))?
            }
        };
        self.raw.mut_store().tail.appended(&parsed.meta, base_offset, entry.data.len() as u64);
        let (at, time_ms) = ((parsed.meta.index, base_offset), parsed.meta.append_time_ms);
        self.recent_keys.before_append(&self.derived.keyed_batches, at, time_ms);
        let change = self.derived.apply(&parsed.meta, base_offset, &entry.data);
        self.ending.appended(base_offset, change.map_err(|error| error.in_log(self.files.dir()))?);
        Ok(())
    }

    /// Truncates an uncommitted suffix and rebuilds the derived state.
    fn truncate(&mut self, from: u64) -> Result<(), StorageError> {
        assert!(
            from > self.committed,
            "committed entries never change: {from} <= {}",
            self.committed
        );
        self.retry_with_reserve(|core| core.shorten_log(|log| log.truncate_suffix(from)))?;
        self.ending.truncated(self.log.next_offset());
        self.rebuild_derived()
    }

    /// Rebuilds the derived state as of the last entry.
    fn rebuild_derived(&mut self) -> Result<(), StorageError> {
        let (last, files, log) = (self.log.last_index(), &self.files, &self.log.reader());
        self.recent_keys.truncate(last);
        self.derived = if self.machine.is_some() {
            rebuild::state_from(&self.raw.store().snapshot, last, files, log)?
        } else {
            rebuild::state_after(last, files, log)?.state
        };
        Ok(())
    }

    /// Returns a checkpoint as of the last appended entry, or `None` for a state machine.
    fn partition_checkpoint(&self) -> Option<ReplicaCheckpoint> {
        if self.machine.is_some() {
            return None;
        }
        let index = self.log.last_index();
        // Do not record unsaved changes as applied, or raft would not replay them after a crash.
        let applied = match self.state_unsaved {
            true => self.stored_applied,
            false => self.raw.raft.raft_log.applied.min(index),
        };
        Some(self.derived.checkpoint(&self.log.reader(), index, applied))
    }

    /// Advances the high watermark to raft's commit index. It does not wait for the entries to be
    /// applied, which also requires the local fsync.
    pub(super) fn advance_high_watermark(&mut self, effects: &mut Effects) {
        let committed = self.raw.raft.raft_log.committed.min(self.tail().last_index());
        if committed <= self.committed {
            return;
        }
        let end = self.tail().end_offset(committed);
        // The tail lacks entries that were appended before this process started.
        if let Some(end) = end.or_else(|| self.log.reader().end_offset(committed)) {
            self.high_watermark = self.high_watermark.max(end);
        }
        self.committed = committed;
        self.ending.committed(self.high_watermark);
        self.waiters.acknowledge_committed(committed, effects);
    }

    fn apply(&mut self, committed: &[Entry], effects: &mut Effects) -> Result<(), StorageError> {
        let Some(last) = committed.last() else { return Ok(()) };
        debug_assert!(last.index <= self.raw.raft.raft_log.committed);
        for entry in committed {
            self.apply_one(entry, effects)?;
        }
        self.raw.advance_apply_to(last.index);
        if let Some(machine) = &self.machine
            && last.index >= self.raw.store().snapshot.index + COMMANDS_PER_CHECKPOINT
        {
            let snapshot = machine.image();
            match self.checkpoint_machine(snapshot, last.index, last.term) {
                Err(error) if is_shortage(&error) => {
                    tracing::warn!(group = self.group, %error, "cannot write a checkpoint; will retry");
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    fn apply_one(&mut self, entry: &Entry, effects: &mut Effects) -> Result<(), StorageError> {
        let kind = match envelope::parse(entry, 0) {
            Ok(parsed) => EntryKind::from_number(parsed.meta.kind),
            Err(error) => {
                self.quarantine(error.to_string());
                return Ok(());
            }
        };
        match (kind, &mut self.machine) {
            (Some(EntryKind::AdvanceLogStart), _) => {
                let advance = AdvanceLogStart::decode(entry.data.clone()).unwrap_or_default();
                self.advance_log_start(advance, entry.index, effects);
                let start = self.state.log_start_offset;
                self.waiters.respond_applied(entry.index, CoreResponse::LogStart(start), effects);
            }
            (Some(EntryKind::Command), Some(machine)) => {
                let outcome = machine.apply(entry.index, &entry.data);
                self.waiters.respond_applied(entry.index, CoreResponse::Applied(outcome), effects);
            }
            (Some(EntryKind::Fence), _) => {
                let end = self.log.reader().end_offset(entry.index);
                let next_offset = end.unwrap_or(self.high_watermark);
                let claimed = ClaimedFence { epoch: entry.index, next_offset };
                self.waiters.respond_applied(
                    entry.index,
                    CoreResponse::FenceClaimed(claimed),
                    effects,
                );
            }
            (Some(EntryKind::Remote), _) => self.apply_remote(entry, effects),
            (Some(EntryKind::Members), _) => self.apply_members(entry, effects)?,
            _ => {}
        }
        Ok(())
    }

    /// Applies a new log start offset. Segments below it are removed only after it is durable.
    pub(super) fn advance_log_start(
        &mut self,
        advance: AdvanceLogStart,
        index: u64,
        effects: &mut Effects,
    ) {
        let end = self.log.reader().end_offset(index).unwrap_or(self.high_watermark);
        let offset = advance.log_start_offset.min(end);
        self.state.log_start_offset = self.state.log_start_offset.max(offset);
        if advance.is_trim {
            self.state.trimmed_to = self.state.trimmed_to.max(offset);
        }
        self.state.applied_index = index;
        self.state_unsaved = true;
        // A failure is harmless: the entry is in the log, and the next retention check retries.
        self.begin_discard(effects);
    }

    /// Installs a new compacted part and starts dropping the segments that it covers. Returns false
    /// if it no longer matches the log or cannot be installed.
    pub(crate) fn install_compacted(
        &mut self,
        mut staged: StagedCompaction,
        effects: &mut Effects,
    ) -> bool {
        let end = staged.manifest().end;
        // Until there is a compacted part, the log drops whatever lies below the local start.
        // Such a discard may be under way, and must not pass the end of the new part.
        let is_retained =
            self.compacted.end().is_some() || end.next_offset > self.local_start_offset();
        let matches_log = self.quarantined.is_none()
            && is_retained
            && self.compacted.accepts(&staged)
            && self.log.first_index() <= end.first_index
            && self.log.reader().term(end.first_index - 1) == Some(end.prev_term)
            && self.log.reader().end_offset(end.first_index - 1) == Some(end.next_offset)
            && end.first_index <= self.durable_applied_index() + 1;
        if !matches_log {
            return false;
        }
        match self.retry_with_reserve(|core| core.compacted.install(&mut staged)) {
            Ok(()) => {
                self.begin_discard(effects);
                true
            }
            Err(error) if is_shortage(&error) => {
                effects.fail(
                    Kind::LogMaintenanceFailing,
                    self.group,
                    "cannot install compacted segments",
                    &error,
                );
                false
            }
            Err(error) => {
                self.quarantine(format!("compacted segments cannot be installed: {error}"));
                false
            }
        }
    }

    /// Checkpoints the state machine and drops the log up to `index`.
    fn checkpoint_machine(
        &mut self,
        snapshot: bytes::Bytes,
        index: u64,
        term: u64,
    ) -> Result<(), StorageError> {
        // Use the state after this entry, because later entries may still be truncated.
        let previous = &self.raw.store().snapshot;
        let derived = rebuild::state_from(previous, index, &self.files, &self.log.reader())?;
        let checkpoint = self.with_members(ReplicaCheckpoint {
            index,
            term,
            applied_index: index,
            state_machine: snapshot,
            ..derived.to_partial_checkpoint()
        });
        self.files.store_checkpoint(&checkpoint)?;
        self.raw.mut_store().snapshot = checkpoint;
        if self.log.last_index() >= self.log.first_index() {
            self.log.roll()?;
        }
        self.shorten_log(|log| log.truncate_prefix(index + 1))?;
        self.files.remove_checkpoints(|other| other < index)
    }

    /// Replaces the log and the derived state with a snapshot from the leader. Returns its index,
    /// or `None` if it is unusable and the replica was quarantined.
    ///
    /// The snapshot's checkpoint is durable before the log is reset, so `open` can complete an
    /// installation that a crash interrupts after that point.
    fn install(&mut self, snapshot: &Snapshot) -> Result<Option<u64>, StorageError> {
        let mut checkpoint = match decode_snapshot(snapshot) {
            Ok(checkpoint) => checkpoint,
            Err(why) => {
                self.quarantine(why);
                return Ok(None);
            }
        };
        tracing::info!(group = self.group, index = checkpoint.index, "installing a snapshot");
        // The compacted segments are installed before the log is reset. `open` also recovers from a
        // crash between the two.
        let compacted = checkpoint.compacted.take();
        self.retry_with_reserve(|core| core.files.store_checkpoint(&checkpoint))?;
        let start = LogStart {
            first_index: checkpoint.index + 1,
            prev_term: checkpoint.term,
            next_offset: checkpoint.next_offset,
        };
        match (compacted, self.received.take()) {
            (Some(_), Some(mut staged)) => {
                self.retry_with_reserve(|core| core.compacted.install(&mut staged))?;
            }
            // The snapshot has no compacted part, so empty this replica's. The leader never
            // compacted those records, and retention has since deleted them.
            (None, _) if self.compacted.end().is_some() => self.retry_with_reserve(|core| {
                let writer = core.compacted.reader().writer(core.log.segment_bytes());
                core.compacted.install(&mut writer.finish(start, start.next_offset, i64::MAX)?)
            })?,
            (None, _) => {}
            (Some(_), None) => {
                self.quarantine("a snapshot arrived without its compacted segments".into());
                return Ok(None);
            }
        }
        self.retry_with_reserve(|core| core.shorten_log(|log| log.reset(start)))?;
        let members = snapshot.get_metadata().get_conf_state();
        self.install_members(&checkpoint, members);
        copy_start_from_checkpoint(&checkpoint, &mut self.state);
        *self.shared_pointer.lock() = self.remote_pointer();
        self.state.applied_index = checkpoint.index;
        self.retry_with_reserve(|core| core.files.store_state(&core.state))?;
        self.files.remove_checkpoints(|index| index != checkpoint.index)?;
        self.files.sync_dir()?;
        self.derived = PartitionState::restore(&checkpoint);
        self.recent_keys = Default::default();
        self.ending = EndingTransactions::default();
        if let Some(machine) = &mut self.machine
            && let Err(why) = machine.restore(checkpoint.index, &checkpoint.state_machine)
        {
            self.quarantine(why);
            return Ok(None);
        }
        self.state_unsaved = false;
        self.stored_applied = checkpoint.index;
        self.committed = checkpoint.index;
        self.high_watermark = checkpoint.next_offset;
        let store = self.raw.mut_store();
        store.members = members.clone();
        store.snapshot = checkpoint;
        Ok(Some(self.committed))
    }
}
