//! Accepts proposals: deduplicates them, reserves disk space, assigns offsets and registers
//! waiters.
//!
//! Proposals that arrive together become a single raft step. `ready.rs` appends them to the log.

mod control;
mod mirror;

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, stamp_append_time};
use highwater_wire::v1::Acks;
use raft::eraftpb::{Entry, EntryType, Message, MessageType};

use super::conditions::DeferredError;
use super::ready::AppendKind;
use super::waiters::Waiter;
use super::{
    Appended, Conditions, Core, CoreResponse, EARLY_ACK_BYTES_MAX, Effects, Expectations,
    FirstSequence, Proposal, ProposalBody, Quarantine, UNCOMMITTED_BYTES_MAX,
};
use crate::error::{BrokerError, TransactionErrorKind};
use crate::findings::Kind;
use crate::replica::envelope::{EntryKind, Envelope};
use crate::replica::state::keyed_batches::is_keyed;
use crate::replica::state::marker::Marker;
use crate::replica::state::marker_entry::MARKER_ENTRY_BYTES_MAX;
use crate::replica::state::mirror::MirrorStatus;
use crate::replica::state::producers::RememberedBatch;
use crate::replica::state::transactions::{EntryPosition, MarkerAction};
use crate::time::JUMP_MS_MIN;

impl Core {
    /// Proposes entries in order. Each gets a response once it reaches the requested durability.
    /// `now_ms` is the wall-clock time.
    pub(crate) fn propose(
        &mut self,
        proposals: impl IntoIterator<Item = Proposal>,
        now_ms: i64,
        effects: &mut Effects,
    ) {
        if let Some(admission_error) = self.admission_error() {
            for proposal in proposals {
                effects.responses.push((proposal.token, Err(admission_error())));
            }
            return;
        }
        self.wake(effects);
        debug_assert_eq!(self.raw.raft.raft_log.last_index(), self.log.last_index());
        let mut proposals = proposals.into_iter().peekable();
        let (count, _) = proposals.size_hint();
        let mut draft = Draft {
            entries: Vec::with_capacity(count),
            waiters: Vec::with_capacity(count),
            errors: Vec::new(),
            next_index: self.tail().last_index() + 1,
            next_offset: self.log.next_offset(),
            append_time_ms: now_ms.max(self.derived.append_time_ms),
            now_ms,
            bytes: 0,
            has_ordinary_batches: false,
            has_later_proposals: false,
            mirror: self.derived.mirror,
        };
        // Each draft must fit in one segment, so that its space can be reserved before raft accepts
        // it. A batch above this size starts a draft, because it may need a segment of its own.
        let draft_bytes_max = self.log.segment_bytes() / 2;
        while let Some(proposal) = proposals.next() {
            let token = proposal.token;
            draft.has_later_proposals = proposals.peek().is_some();
            if let Err(error) = self.draft(proposal, &mut draft, effects) {
                effects.responses.push((token, Err(error)));
            }
            let next_bytes = proposals.peek().map_or(0, |next| next.body.batch_bytes());
            if draft.bytes >= draft_bytes_max || next_bytes >= draft_bytes_max {
                let full = draft.split();
                if let Err(rejection) = self.propose_draft(full, effects) {
                    // The remaining proposals may duplicate or follow the rejected ones.
                    for proposal in proposals {
                        effects
                            .responses
                            .push((proposal.token, Err(self.rejection_error(rejection))));
                    }
                    break;
                }
            }
        }
        // After a rejection, the remaining draft is empty.
        let _ = self.propose_draft(draft, effects);
        self.derived.producers.unstage();
        self.derived.transactions.unstage();
        self.derived.fences.unstage();
        self.derived.keyed_batches.unstage();
    }

    /// Returns a constructor for the error if proposals cannot be accepted right now.
    fn admission_error(&self) -> Option<Box<dyn Fn() -> BrokerError + '_>> {
        if let Some(Quarantine { why, .. }) = &self.quarantined {
            return Some(Box::new(move || BrokerError::Quarantined { why: why.clone() }));
        }
        if !self.is_leader() || self.raw.raft.lead_transferee.is_some() {
            return Some(Box::new(|| BrokerError::NotLeader { leader: self.leader_node() }));
        }
        None
    }

    /// Adds a proposal to the draft, or responds directly if nothing needs to be appended.
    fn draft(
        &mut self,
        proposal: Proposal,
        draft: &mut Draft,
        effects: &mut Effects,
    ) -> Result<(), BrokerError> {
        self.check_proposal(&proposal.body, draft)?;
        let token = proposal.token;
        match proposal.body {
            ProposalBody::Batch { batch: bytes, ref header, acks, ref conditions } => {
                let batch = ClientBatch { bytes, header, acks, conditions, expected: None };
                self.draft_client_batch(token, batch, draft, effects)
            }
            ProposalBody::Conditional {
                batch: bytes,
                ref header,
                ref conditions,
                ref expected,
            } => {
                let acks = Acks::QuorumFsync;
                let batch =
                    ClientBatch { bytes, header, acks, conditions, expected: Some(expected) };
                self.draft_client_batch(token, batch, draft, effects)
            }
            ProposalBody::Marker { marker, orphan_at, .. } => {
                self.draft_marker(token, marker, orphan_at, draft, effects)
            }
            ProposalBody::ClaimFence(name) => self.draft_claim(token, name, draft),
            ProposalBody::Queues { entry, .. } => self.draft_queues(token, entry, draft),
            ProposalBody::RetireRelays(owners) => self.draft_retired_relays(token, &owners, draft),
            ProposalBody::Command(command) => self.draft_command(token, command, draft),
            ProposalBody::MirrorAppend(append) => self.draft_mirrored(token, &append, draft),
            ProposalBody::MirrorStop => self.draft_mirror_stop(token, draft),
            ProposalBody::MirrorTrim(offset) => self.draft_mirror_trim(token, offset, draft),
            ProposalBody::Remote(change) => self.draft_remote(token, &change, draft, effects),
            ProposalBody::AdvanceLogStart(offset) => self.draft_log_start(token, offset, draft),
            ProposalBody::Trim(offset) => self.draft_trim(token, offset, draft),
            ProposalBody::Members(change) => self.draft_members(token, &change, draft),
        }
    }

    /// Makes the checks that several kinds of proposals share.
    #[inline]
    fn check_proposal(&self, body: &ProposalBody, draft: &Draft) -> Result<(), BrokerError> {
        // Writing an earlier proposal may have failed.
        if self.quarantined.is_some() {
            return Err(BrokerError::OutcomeUnknown {
                why: "the replica was quarantined while earlier batches were appended",
            });
        }
        if draft.is_mirroring() && body.is_client_write() {
            return Err(mirror::read_only());
        }
        if body.required_leader_epoch().is_some_and(|epoch| epoch != self.raw.raft.term) {
            return Err(BrokerError::NotLeader { leader: self.leader_node() });
        }
        Ok(())
    }

    /// Appends a client's batch, or responds to it as a duplicate or with a deferred error.
    #[inline]
    fn draft_client_batch(
        &mut self,
        token: u64,
        batch: ClientBatch<'_>,
        draft: &mut Draft,
        effects: &mut Effects,
    ) -> Result<(), BrokerError> {
        let acks = batch.required_acks();
        match self.decide_batch(&batch, draft.next_offset)? {
            BatchAction::Append => {
                self.draft_batch(token, batch.bytes, batch.header, acks, batch.conditions, draft)?;
            }
            BatchAction::Duplicate(original) => {
                self.respond_as_duplicate(token, original, acks, draft, effects);
            }
            BatchAction::DeferError(error) => draft.defer_error(token, error),
        }
        Ok(())
    }

    /// Decides what to do with a batch that would be appended at `next_offset`. An error is sent to
    /// the client immediately.
    #[inline]
    fn decide_batch(
        &self,
        batch: &ClientBatch<'_>,
        next_offset: u64,
    ) -> Result<BatchAction, BrokerError> {
        let ClientBatch { header, conditions, expected, .. } = *batch;
        if expected.is_none()
            && let Some(at) = conditions.base_offset
            && at != next_offset
        {
            let why = format!(
                "the partition ends at offset {next_offset}, not at {at}: another client has written to it"
            );
            return Err(BrokerError::InvalidArgument { field: "from".to_owned(), why });
        }
        if conditions.is_retry_only {
            return Ok(match self.require_original(header, conditions) {
                Ok(original) => BatchAction::Duplicate(original),
                Err(error) => BatchAction::DeferError(error),
            });
        }
        if let Some(expected) = expected {
            return Ok(match self.check_expectations(header, conditions, expected, next_offset) {
                Ok(None) => BatchAction::Append,
                Ok(Some(original)) => BatchAction::Duplicate(original),
                Err(error) => BatchAction::DeferError(error),
            });
        }
        Ok(match self.check_producer(header, conditions)? {
            None => BatchAction::Append,
            Some(original) => BatchAction::Duplicate(original),
        })
    }

    /// Adds a batch that has passed its checks to the draft, if there is capacity for it.
    #[inline]
    fn draft_batch(
        &mut self,
        token: u64,
        batch: Bytes,
        header: &BatchHeader,
        acks: Acks,
        conditions: &Conditions,
        draft: &mut Draft,
    ) -> Result<(), BrokerError> {
        let may_draw = || conditions.may_use_reserve && self.reserve.draw(batch.len() as u64);
        if !self.reserve.is_intact() && !may_draw() {
            return Err(BrokerError::DiskFull);
        }
        let uncommitted = self.tail().unapplied_bytes();
        draft.check_uncommitted_limit(batch.len() as u64, uncommitted)?;
        let is_too_far_ahead = uncommitted + draft.bytes > EARLY_ACK_BYTES_MAX;
        let acks = if is_too_far_ahead { Acks::QuorumFsync } else { acks };
        // Stamp the batch here, with the entry's append time. The acknowledgement reports
        // the same time, even for a retried batch, and timestamps stay in offset order.
        let append_time_ms = draft.reported_time_ms(draft.append_time_ms);
        let batch = match conditions.stamps_append_time {
            true => stamp_append_time(&batch, header, append_time_ms),
            false => batch,
        };
        if draft.has_later_proposals {
            self.stage(header, draft);
        }
        draft.has_ordinary_batches |= !conditions.may_use_reserve;
        draft.push(EntryKind::Batch, batch, header.offset_span());
        let waiter = Waiter {
            token,
            index: draft.next_index - 1,
            acks,
            appended: Appended {
                base_offset: draft.next_offset - u64::from(header.offset_span()),
                leader_epoch: self.raw.raft.term,
                duplicate: false,
                append_time_ms,
            },
            awaits_apply: false,
        };
        draft.waiters.push(waiter);
        Ok(())
    }

    /// Adds a marker to the draft, unless it is a duplicate. Markers are accepted on a full disk,
    /// because an open transaction holds back the retention that would free space.
    fn draft_marker(
        &mut self,
        token: u64,
        marker: Marker,
        orphan_at: Option<u64>,
        draft: &mut Draft,
        effects: &mut Effects,
    ) -> Result<(), BrokerError> {
        self.check_is_partition()?;
        if marker.producer.id < 0 || marker.producer.epoch < 0 {
            let why = "a marker needs a producer ID and an epoch that are not negative".to_owned();
            return Err(BrokerError::InvalidArgument { field: "producer".to_owned(), why });
        }
        let action = match orphan_at {
            None => self.derived.transactions.check_marker(marker)?,
            Some(first_offset) => self.derived.transactions.check_orphan(marker, first_offset)?,
        };
        let acks = Acks::QuorumFsync;
        let marker = match action {
            MarkerAction::Append(marker) => marker,
            MarkerAction::Duplicate(original) => {
                self.respond_as_duplicate(token, original, acks, draft, effects);
                return Ok(());
            }
        };
        let uncommitted = self.tail().unapplied_bytes();
        draft.check_uncommitted_limit(MARKER_ENTRY_BYTES_MAX, uncommitted)?;
        let at = draft.next_position(self.raw.raft.term);
        let entry = self.derived.transactions.stage_marker(marker, at);
        draft.push(EntryKind::Marker, entry.encode(at.append_time_ms), 1);
        let appended = Appended {
            base_offset: at.offset,
            leader_epoch: at.term,
            duplicate: false,
            append_time_ms: at.append_time_ms,
        };
        draft.waiters.push(Waiter { token, index: at.index, acks, appended, awaits_apply: false });
        Ok(())
    }

    fn check_is_partition(&self) -> Result<(), BrokerError> {
        match self.machine {
            None => Ok(()),
            Some(_) => {
                Err(BrokerError::Internal("this group does not accept record batches".into()))
            }
        }
    }

    /// Checks a batch against its producer's epoch, transaction and sequence. Returns the original
    /// if it duplicates a batch in the log or this draft.
    pub(super) fn check_producer(
        &self,
        header: &BatchHeader,
        conditions: &Conditions,
    ) -> Result<Option<EntryPosition>, BrokerError> {
        self.check_is_partition()?;
        if !header.is_idempotent() {
            return Ok(None);
        }
        let transactions = &self.derived.transactions;
        let has_transactions = header.is_transactional() || !transactions.is_empty();
        if has_transactions {
            transactions.check_epoch(header)?;
        }
        let sequence_error = match self.derived.producers.check(header) {
            Ok(Some(_)) | Err(BrokerError::OutOfOrderSequence { .. })
                if self.reuses_sequence(header) =>
            {
                Some(TransactionErrorKind::SequenceReused.error(format!(
                    "producer {} used sequence number {} in an earlier transaction; it needs a new epoch",
                    header.producer_id, header.base_sequence
                )))
            }
            Ok(Some(RememberedBatch {
                base_offset: offset, index, term, append_time_ms, ..
            })) => {
                return Ok(Some(EntryPosition { offset, index, term, append_time_ms }));
            }
            Ok(None) => self.derived.producers.check_room(header).err(),
            Err(error @ BrokerError::ProducerFenced { .. }) => return Err(error),
            Err(error) => Some(error),
        };
        // A late batch is reported as such, whatever its sequence number.
        if has_transactions {
            transactions.check_batch(header, conditions.verification)?;
        }
        match sequence_error {
            Some(BrokerError::UnknownProducer { producer_id })
                if transactions.get(producer_id).restarts_sequence(header.producer_epoch) =>
            {
                let found = header.base_sequence;
                Err(BrokerError::OutOfOrderSequence { producer_id, expected: 0, found })
            }
            Some(BrokerError::UnknownProducer { producer_id })
                if self.may_resume(producer_id, conditions.first_sequence) =>
            {
                Ok(None)
            }
            Some(error) => Err(error),
            None => Ok(None),
        }
    }

    /// Whether a transactional batch starts at a sequence number that precedes its producer's last
    /// marker.
    ///
    /// When librdkafka aborts, it reuses the numbers of batches whose responses it has not received.
    /// Acknowledging the next transaction's batch as a duplicate would commit without its records.
    fn reuses_sequence(&self, header: &BatchHeader) -> bool {
        let last_marker = self.derived.transactions.get(header.producer_id).last_marker;
        last_marker.filter(|_| header.is_transactional()).is_some_and(|marker| {
            self.derived.producers.has_used_sequence_before(header, marker.position.offset)
        })
    }

    /// Whether an unknown producer may start at a sequence number other than 0.
    fn may_resume(&self, producer_id: i64, first_sequence: FirstSequence) -> bool {
        match first_sequence {
            FirstSequence::Zero => false,
            FirstSequence::AnyIfEvicted => self.derived.producers.may_have_evicted(producer_id),
            FirstSequence::Any => true,
        }
    }

    fn stage(&mut self, header: &BatchHeader, draft: &Draft) {
        let at = draft.next_position(self.raw.raft.term);
        if is_keyed(header) {
            self.derived.keyed_batches.stage(header, at);
            return;
        }
        let produced =
            RememberedBatch::new(header, at.index, at.term, at.offset, at.append_time_ms);
        self.derived.producers.stage(header, produced);
        if header.is_transactional() {
            self.derived.transactions.stage_batch(header, at);
        }
    }

    /// Gives a duplicate the outcome of its original, now or once that is known.
    fn respond_as_duplicate(
        &mut self,
        token: u64,
        original: EntryPosition,
        acks: Acks,
        draft: &mut Draft,
        effects: &mut Effects,
    ) {
        let appended = Appended {
            base_offset: original.offset,
            leader_epoch: original.term,
            duplicate: true,
            append_time_ms: draft.reported_time_ms(original.append_time_ms),
        };
        // An entry from an earlier term cannot be counted towards a quorum in this one, so wait for
        // its commit.
        let acks = if original.term == self.raw.raft.term { acks } else { Acks::QuorumFsync };
        let index = original.index;
        let waiter = Waiter { token, index, acks, appended, awaits_apply: false };
        if index > self.log.last_index() {
            // The original is in this draft, so both succeed or fail together.
            draft.waiters.push(waiter);
        } else if index <= self.committed {
            effects.responses.push((token, Ok(CoreResponse::Appended(appended))));
        } else if acks == Acks::Leader {
            self.acknowledge_appended(waiter, effects);
        } else {
            self.waiters.insert(waiter);
        }
    }

    /// Proposes the draft's entries, and defers its errors.
    fn propose_draft(&mut self, mut draft: Draft, effects: &mut Effects) -> Result<(), Rejection> {
        let errors = std::mem::take(&mut draft.errors);
        let proposed = self.propose_entries(draft, effects);
        match proposed {
            Ok(()) if errors.is_empty() => {}
            Ok(()) => self.defer_errors(errors, effects),
            // The errors may describe entries that will never be in the log.
            Err(why) => effects
                .responses
                .extend(errors.iter().map(|it| (it.token, Err(self.rejection_error(why))))),
        }
        proposed
    }

    /// Proposes the draft's entries to raft in one step.
    fn propose_entries(&mut self, draft: Draft, effects: &mut Effects) -> Result<(), Rejection> {
        if draft.entries.is_empty() {
            return Ok(());
        }
        let (bytes, entries) = (draft.bytes, draft.entries.len());
        if let Err(error) = self.reserve_space(bytes, entries, draft.append_kind(), effects) {
            if !error.is_disk_full() {
                effects.fail(Kind::WritesFailing, self.group, "cannot reserve log space", &error);
                return Err(self.reject(draft.waiters, Rejection::ReservationFailed, effects));
            }
            // Once the reserve is released, further batches are rejected individually, while
            // entries that free space (a new log start) still get through.
            self.reserve.release();
            return Err(self.reject(draft.waiters, Rejection::DiskFull, effects));
        }
        let last_index = draft.next_index - 1;
        debug_assert!(draft.waiters.iter().all(|waiter| waiter.index <= last_index));
        let mut message = Message { from: self.replica, ..Message::default() };
        message.set_msg_type(MessageType::MsgPropose);
        message.set_entries(draft.entries.into_iter().collect());
        if let Err(error) = self.raw.step(message) {
            tracing::warn!(group = self.group, %error, "proposals dropped");
            return Err(self.reject(draft.waiters, Rejection::NotLeader, effects));
        }
        assert_eq!(
            self.raw.raft.raft_log.last_index(),
            last_index,
            "raft must assign the drafted indexes"
        );
        let acknowledges_early = draft.waiters.iter().any(|it| it.acks != Acks::QuorumFsync);
        let mut at_append = draft.waiters;
        for waiter in at_append.extract_if(.., |it| it.acks != Acks::Leader || it.awaits_apply) {
            self.waiters.insert(waiter);
        }
        self.advance(effects);
        if acknowledges_early {
            self.acknowledged_end_offset = self.log.next_offset();
        }
        // The entries are in the log only now, so `acks=leader` cannot be acknowledged earlier.
        for waiter in at_append {
            self.acknowledge_appended(waiter, effects);
        }
        self.acknowledge_quorum(effects);
        Ok(())
    }

    fn reject(&self, waiters: Vec<Waiter>, why: Rejection, effects: &mut Effects) -> Rejection {
        for waiter in waiters {
            effects.responses.push((waiter.token, Err(self.rejection_error(why))));
        }
        why
    }

    fn rejection_error(&self, why: Rejection) -> BrokerError {
        match why {
            Rejection::DiskFull => BrokerError::DiskFull,
            Rejection::ReservationFailed => BrokerError::NotReady {
                why: "no space could be reserved in the partition's log; see the node's log for the cause"
                    .into(),
            },
            Rejection::NotLeader => BrokerError::NotLeader { leader: self.leader_node() },
        }
    }
}

/// A client's validated batch, and the terms on which it is appended.
struct ClientBatch<'a> {
    bytes: Bytes,
    header: &'a BatchHeader,
    acks: Acks,
    conditions: &'a Conditions,
    /// Set for a conditional batch.
    expected: Option<&'a Expectations>,
}

impl ClientBatch<'_> {
    fn required_acks(&self) -> Acks {
        // A transaction must not commit with a batch that was acknowledged and then lost.
        if self.header.is_transactional() || self.conditions.is_retry_only {
            return Acks::QuorumFsync;
        }
        self.acks
    }
}

/// What to do with a client's batch.
enum BatchAction {
    Append,
    /// The batch is in the log or the draft already, and shares the outcome of this original.
    Duplicate(EntryPosition),
    /// A condition has failed. The error describes the log, so it waits until that is committed.
    DeferError(BrokerError),
}

/// Why a draft was rejected.
#[derive(Clone, Copy, Debug)]
enum Rejection {
    DiskFull,
    /// Reserving space failed although the disk is not full.
    ReservationFailed,
    NotLeader,
}

/// Entries that are being collected for a single raft step.
struct Draft {
    entries: Vec<Entry>,
    waiters: Vec<Waiter>,
    /// The failed conditions, which were checked against the entries drafted before them.
    errors: Vec<DeferredError>,
    next_index: u64,
    next_offset: u64,
    append_time_ms: i64,
    now_ms: i64,
    bytes: u64,
    /// Whether it has a batch or claim that must not use the disk reserve.
    has_ordinary_batches: bool,
    /// Whether proposals follow the current one. Only their checks need it to be staged.
    has_later_proposals: bool,
    /// The mirror's status after the drafted entries.
    mirror: Option<MirrorStatus>,
}

impl Draft {
    /// Returns an append time as clients see it. Those of entries never decrease, so they stay in
    /// the future after one append under a fast clock.
    fn reported_time_ms(&self, append_time_ms: i64) -> i64 {
        let is_future = append_time_ms >= self.now_ms.saturating_add_unsigned(JUMP_MS_MIN);
        if is_future { self.now_ms } else { append_time_ms }
    }

    /// Takes the entries drafted so far. Later entries continue at the next index and offset.
    fn split(&mut self) -> Self {
        let rest = Self {
            entries: Vec::new(),
            waiters: Vec::new(),
            errors: Vec::new(),
            bytes: 0,
            has_ordinary_batches: false,
            ..*self
        };
        std::mem::replace(self, rest)
    }

    fn next_position(&self, term: u64) -> EntryPosition {
        let Self { next_offset: offset, next_index: index, append_time_ms, .. } = *self;
        EntryPosition { offset, index, term, append_time_ms }
    }

    fn defer_error(&mut self, token: u64, error: BrokerError) {
        self.errors.push(DeferredError { token, index: self.next_index - 1, error });
    }

    fn append_kind(&self) -> AppendKind {
        if self.has_ordinary_batches { AppendKind::OwnBatches } else { AppendKind::Control }
    }

    fn check_uncommitted_limit(&self, bytes: u64, uncommitted: u64) -> Result<(), BrokerError> {
        let waiting = uncommitted + self.bytes;
        if waiting > 0 && waiting + bytes > UNCOMMITTED_BYTES_MAX {
            return Err(BrokerError::Overloaded {
                what: "uncommitted bytes of the partition",
                limit: format!("{} MiB", UNCOMMITTED_BYTES_MAX >> 20),
            });
        }
        Ok(())
    }

    fn push(&mut self, kind: EntryKind, data: Bytes, span: u32) {
        let envelope =
            Envelope { kind, append_time_ms: self.append_time_ms, base_offset: self.next_offset };
        self.bytes += data.len() as u64;
        let entry_type = match kind {
            EntryKind::Members => EntryType::EntryConfChangeV2,
            _ => EntryType::EntryNormal,
        };
        let context = envelope.encode();
        self.entries.push(Entry { entry_type, data, context, ..Entry::default() });
        self.next_index += 1;
        self.next_offset += u64::from(span);
    }
}
