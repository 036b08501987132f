//! The batches in flight for one partition: sequence numbers, responses and recovery from failures.
//!
//! This state machine does no I/O and takes the time as an argument. Its rules keep events in order
//! and written once. A batch is "in doubt" if an earlier attempt may have written it.
//!
//! 1. A batch gets its sequence when it is first sent, and every retry is identical. The broker
//!    remembers a producer's last five batches and at most five are in flight, so it detects every
//!    duplicate.
//! 2. After any failure, nothing is sent until every request in flight has a response or has lost
//!    its stream ("recovering"). Then all unresolved batches are resent, in order, to the current
//!    leader.
//! 3. Batches resolve from the front, so tickets resolve in order.
//! 4. A batch that fails permanently leaves a gap in the sequence. The partition then continues
//!    from sequence 0 in the next producer epoch, which also fences delayed requests of the old
//!    one. Only batches that were certainly not written are carried over. Those in doubt fail, with
//!    an error that they may have been written.
//! 5. OUT_OF_ORDER_SEQUENCE or UNKNOWN_PRODUCER for the first unresolved batch means that the
//!    leader lost acknowledged batches (possible with acks below quorum-fsync), forgot the
//!    producer, or has been deposed. If no batch is in doubt, rule 4 applies immediately; otherwise
//!    it applies after a few retries.
//! 6. Without idempotence, only one batch is in flight, and it fails instead of being retried if
//!    its outcome is unknown.
//! 7. In a transaction, only the coordinator changes the epoch. Where rule 4 would apply, the
//!    producer fails instead, and the transaction can only abort.
//! 8. A batch that expects the offset at which its predecessor ends is not carried over if that one
//!    fails.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::{BatchError, restamp_producer, sequence_add};
use tokio::time::Instant;
use tonic::Code;

use crate::config::Backoff;
use crate::error::{Refusal, SendError, reason};
use crate::producer::completion::{BatchAck, Completion, Outcome};
use crate::producer::terms::BatchTerms;

/// The most batches in flight for an idempotent producer: as many as the broker can deduplicate.
const IN_FLIGHT_MAX: usize = 5;
/// How many times batches in doubt are retried after the broker rejects their sequence.
const SEQUENCE_TRIES_MAX: u32 = 5;

/// A batch that has its sequence and is not resolved yet.
#[derive(Debug)]
pub(crate) struct PendingBatch {
    /// The batch's key in the producer's map of unresolved batches.
    pub(crate) id: u64,
    pub(crate) completion: Arc<Completion>,
    pub(crate) cost: usize,
    pub(crate) deadline: Instant,
    /// The sequence numbers that it consumes: none if it has an idempotency key.
    pub(crate) record_count: u32,
    pub(crate) batch: Bytes,
    /// Set for an atomic batch.
    pub(crate) terms: Option<Box<BatchTerms>>,
    /// The attempt in flight, if any.
    pub(crate) sent: Option<Attempt>,
    /// Whether an earlier attempt may have been written.
    pub(crate) is_in_doubt: bool,
    /// Whether the last attempt was rejected for its sequence.
    pub(crate) is_sequence_rejected: bool,
    /// The outcome, held until all earlier batches are resolved.
    pub(crate) outcome: Option<Outcome>,
    /// The last error.
    pub(crate) last_error: Option<Refusal>,
}

/// One attempt to send a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attempt {
    pub(crate) stream: u64,
    pub(crate) request_id: u64,
    pub(crate) at: Instant,
}

/// A batch whose outcome is final.
#[derive(Debug)]
pub(crate) struct ResolvedBatch {
    pub(crate) id: u64,
    pub(crate) completion: Arc<Completion>,
    pub(crate) cost: usize,
    pub(crate) outcome: Outcome,
}

/// The producer id and epoch that batches are stamped with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ProducerIdentity {
    pub(crate) producer_id: i64,
    pub(crate) epoch: i16,
}

/// The send state of one partition.
///
/// Invariants: the sequences in `pending` are consecutive under `identity`; `pending` is within the
/// in-flight limit; its front has no outcome; nothing is sent while `recovering`.
#[derive(Debug)]
pub(crate) struct Partition {
    idempotent: bool,
    /// Whether `DISK_FULL` is retried.
    retries_disk_full: bool,
    identity: Option<ProducerIdentity>,
    /// Whether `identity` belongs to a transaction.
    is_transactional: bool,
    next_sequence: i32,
    pending: VecDeque<PendingBatch>,
    recovering: bool,
    /// Whether a failed batch has left a gap in the sequence, so that rule 4 must be applied.
    has_gap: bool,
    sequence_tries: u32,
    /// Whether any batch may have been written.
    may_have_written: bool,
    /// Set permanently once a newer instance has fenced this producer.
    pub(crate) fenced: Option<Refusal>,
    pub(crate) backoff: Backoff,
    /// The earliest time of the next retry.
    pub(crate) retry_at: Option<Instant>,
    /// The partition's last error.
    pub(crate) last_error: Option<Refusal>,
    resolved: Vec<ResolvedBatch>,
}

impl Partition {
    pub(crate) fn new(idempotent: bool, retries_disk_full: bool) -> Self {
        Self {
            idempotent,
            retries_disk_full,
            identity: None,
            is_transactional: false,
            next_sequence: 0,
            pending: VecDeque::new(),
            recovering: false,
            has_gap: false,
            sequence_tries: 0,
            may_have_written: false,
            fenced: None,
            backoff: Backoff::default(),
            retry_at: None,
            last_error: None,
            resolved: Vec::new(),
        }
    }

    /// Makes the next batch part of the transaction that has this identity. The sequence restarts
    /// with each transaction.
    pub(crate) fn join_transaction(&mut self, identity: ProducerIdentity) {
        self.is_transactional = true;
        if self.identity.replace(identity) != Some(identity) {
            debug_assert!(self.is_idle(), "the previous transaction's batches must be resolved");
            self.next_sequence = 0;
        }
    }

    /// Returns the identity and sequence for the next batch.
    pub(crate) fn stamp(&mut self, producer_identity: ProducerIdentity) -> (ProducerIdentity, i32) {
        (*self.identity.get_or_insert(producer_identity), self.next_sequence)
    }

    /// Returns whether any batch may have been written.
    pub(crate) fn may_have_written(&self) -> bool {
        self.may_have_written
    }

    /// Switches to a re-created topic. Call it only if nothing was written to the old one. The
    /// pending batches are sent once [`Partition::assign_identity`] has restamped them.
    pub(crate) fn change_topic(&mut self) {
        self.collect_resolved();
        self.identity = None;
        self.next_sequence = 0;
        (self.recovering, self.has_gap, self.sequence_tries) = (false, false, 0);
        (self.retry_at, self.last_error) = (None, None);
        for pending in &mut self.pending {
            (pending.sent, pending.is_sequence_rejected) = (None, false);
        }
    }

    /// Stamps the batches left by [`Partition::change_topic`] with a new identity.
    ///
    /// # Errors
    /// If a batch cannot be restamped, which means that memory was corrupted.
    pub(crate) fn assign_identity(
        &mut self,
        producer_identity: ProducerIdentity,
    ) -> Result<(), BatchError> {
        if self.identity.is_none() && !self.pending.is_empty() {
            self.identity = Some(producer_identity);
            self.restamp()?;
        }
        Ok(())
    }

    /// Returns whether a new batch may be sent now.
    pub(crate) fn can_send_new_batch(&self) -> bool {
        let limit = if self.idempotent { IN_FLIGHT_MAX } else { 1 };
        !self.recovering && !self.has_gap && self.fenced.is_none() && self.pending.len() < limit
    }

    /// Returns whether no batch is pending.
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns whether responses are outstanding, which recovery must wait for.
    pub(crate) fn has_outstanding_responses(&self) -> bool {
        self.pending.iter().any(|pending| pending.sent.is_some())
    }

    /// Returns whether sending is suspended after a failure.
    pub(crate) fn is_recovering(&self) -> bool {
        self.recovering
    }

    /// Adds a new batch, stamped with the values from [`Partition::stamp`].
    pub(crate) fn add(&mut self, pending: PendingBatch) {
        self.next_sequence = sequence_add(self.next_sequence, pending.record_count);
        self.pending.push_back(pending);
    }

    /// Returns the next pending batch to send.
    pub(crate) fn next_unsent(&mut self) -> Option<&mut PendingBatch> {
        let has_gap = self.has_gap;
        self.pending
            .iter_mut()
            .take_while(|pending| !(has_gap && matches!(pending.outcome, Some(Err(_)))))
            .find(|pending| pending.sent.is_none() && pending.outcome.is_none())
    }

    /// Handles an acknowledgement. Returns false if it matches no attempt in flight.
    pub(crate) fn on_ack(&mut self, request_id: u64, ack: BatchAck) -> bool {
        let Some(pending) = self.by_request(request_id) else { return false };
        pending.sent = None;
        pending.outcome = Some(Ok(ack));
        self.may_have_written = true;
        self.backoff.reset();
        self.last_error = None;
        self.sequence_tries = 0;
        self.collect_resolved();
        if self.has_gap && !self.has_batches_before_gap() {
            self.begin_recovery();
        }
        true
    }

    /// Handles a failed attempt. Returns true if this starts a recovery.
    pub(crate) fn on_failure(&mut self, request_id: u64, refusal: Refusal) -> bool {
        let idempotent = self.idempotent;
        self.may_have_written |= refusal.may_have_been_written();
        let is_final = refusal.reason() == reason::DISK_FULL && !self.retries_disk_full;
        let Some(pending) = self.by_request(request_id) else { return false };
        pending.sent = None;
        pending.is_in_doubt |= refusal.may_have_been_written();
        let is_sequence_error =
            matches!(refusal.reason(), reason::OUT_OF_ORDER_SEQUENCE | reason::UNKNOWN_PRODUCER);
        let should_retry = if is_final {
            false
        } else if idempotent {
            refusal.is_retriable() || is_sequence_error
        } else {
            refusal.is_retriable() && !refusal.may_have_been_written()
        };
        pending.is_sequence_rejected = is_sequence_error;
        pending.last_error = Some(refusal.clone());
        if !should_retry {
            let may_have_been_written = pending.is_in_doubt;
            let refusal = refusal.clone();
            pending.outcome = Some(Err(SendError::Refused { refusal, may_have_been_written }));
            self.has_gap |= idempotent;
        }
        if refusal.reason() == reason::PRODUCER_FENCED {
            self.fenced = Some(refusal.clone());
        }
        self.last_error = Some(refusal);
        self.collect_resolved();
        self.begin_recovery()
    }

    /// Handles a lost stream, whose batches may have been written. Returns true if this starts a
    /// recovery.
    pub(crate) fn on_stream_lost(&mut self, stream: u64, refusal: &Refusal) -> bool {
        let mut is_affected = false;
        for pending in &mut self.pending {
            if pending.sent.is_none_or(|sent| sent.stream != stream) {
                continue;
            }
            is_affected = true;
            pending.sent = None;
            pending.is_in_doubt = true;
            pending.last_error = Some(refusal.clone());
            if !self.idempotent {
                let refusal = refusal.clone();
                pending.outcome =
                    Some(Err(SendError::Refused { refusal, may_have_been_written: true }));
            }
        }
        if !is_affected {
            return false;
        }
        self.may_have_written = true;
        self.last_error = Some(refusal.clone());
        self.collect_resolved();
        self.begin_recovery()
    }

    /// Fails the batches whose delivery timeout has expired. Returns whether there were any.
    pub(crate) fn expire(&mut self, now: Instant, after: Duration) -> bool {
        let mut has_expired = false;
        for pending in &mut self.pending {
            if pending.outcome.is_some() || pending.deadline > now {
                continue;
            }
            has_expired = true;
            let may_have_been_written = pending.is_in_doubt || pending.sent.is_some();
            self.may_have_written |= may_have_been_written;
            pending.sent = None;
            let last = pending.last_error.take().or_else(|| self.last_error.clone());
            pending.outcome = Some(Err(SendError::TimedOut { after, may_have_been_written, last }));
        }
        if has_expired {
            self.has_gap |= self.idempotent;
            self.collect_resolved();
            self.begin_recovery();
        }
        has_expired
    }

    /// Fails every pending batch permanently.
    pub(crate) fn fail_all(&mut self, refusal: &Refusal) {
        for pending in &mut self.pending {
            let may_have_been_written = pending.is_in_doubt || pending.sent.is_some();
            pending.sent = None;
            let refusal = refusal.clone();
            pending
                .outcome
                .get_or_insert(Err(SendError::Refused { refusal, may_have_been_written }));
        }
        self.has_gap |= self.idempotent;
        self.collect_resolved();
        self.begin_recovery();
    }

    /// Permanently fails the batches that are not in flight. The others await their responses,
    /// which show whether they were written.
    pub(crate) fn fail_unsent(&mut self, refusal: &Refusal) {
        for pending in self.pending.iter_mut().filter(|pending| pending.sent.is_none()) {
            let (refusal, may_have_been_written) = (refusal.clone(), pending.is_in_doubt);
            let error = SendError::Refused { refusal, may_have_been_written };
            pending.outcome.get_or_insert(Err(error));
        }
        self.has_gap |= self.idempotent;
        self.collect_resolved();
        self.begin_recovery();
    }

    /// Applies rule 8 to the first batch, whose predecessor's tickets must have been resolved.
    /// Returns whether it failed.
    pub(crate) fn fail_if_predecessor_failed(&mut self) -> bool {
        let Some(front) = self.pending.front_mut().filter(|front| front.sent.is_none()) else {
            return false;
        };
        let error = front.terms.as_ref().and_then(|terms| terms.inherited_error(front.is_in_doubt));
        let Some(error) = error else { return false };
        front.outcome = Some(Err(error));
        self.has_gap = true;
        self.collect_resolved();
        self.begin_recovery();
        true
    }

    /// Ends the recovery, after which [`Partition::next_unsent`] returns the batches to resend.
    /// Call it only when no response is outstanding and the backoff has elapsed.
    ///
    /// # Errors
    /// If a transaction's sequence is broken, the producer epochs are exhausted, or a batch cannot
    /// be restamped because memory was corrupted.
    pub(crate) fn end_recovery(&mut self) -> Result<(), Refusal> {
        debug_assert!(
            !self.has_outstanding_responses(),
            "recovery must wait for outstanding responses"
        );
        let mut is_sequence_broken = false;
        if self.pending.front().is_some_and(|front| front.is_sequence_rejected) {
            let in_doubt = self.pending.iter().any(|pending| pending.is_in_doubt);
            self.sequence_tries += 1;
            is_sequence_broken = !in_doubt || self.sequence_tries > SEQUENCE_TRIES_MAX;
        }
        // Batches before the gap are unaffected, and are first retried in the old epoch.
        if is_sequence_broken || (self.has_gap && !self.has_batches_before_gap()) {
            if self.is_transactional {
                let last = self.last_error.clone();
                return Err(last.unwrap_or_else(|| Refusal::connection("an earlier batch failed")));
            }
            self.bump_epoch().map_err(|error| {
                Refusal::local(reason::INTERNAL, Code::Internal, error.to_string())
            })?;
        }
        for pending in &mut self.pending {
            pending.is_sequence_rejected = false;
        }
        self.recovering = false;
        self.retry_at = None;
        Ok(())
    }

    /// Applies rule 4: fails the batches in doubt and moves the rest to the next epoch.
    fn bump_epoch(&mut self) -> Result<(), BatchError> {
        // Resending a batch that precedes an acknowledged one would reorder them.
        let acked = self.pending.iter().rposition(|pending| matches!(pending.outcome, Some(Ok(_))));
        for (at, pending) in self.pending.iter_mut().enumerate() {
            if pending.is_in_doubt || acked.is_some_and(|acked| at < acked) {
                let last = pending.last_error.take();
                let refusal =
                    last.unwrap_or_else(|| Refusal::connection("an earlier batch failed"));
                pending.outcome.get_or_insert(Err(SendError::SequenceBroken { refusal }));
            }
        }
        self.collect_resolved();
        self.has_gap = false;
        self.sequence_tries = 0;
        self.next_sequence = 0;
        let Some(identity) = &mut self.identity else { return Ok(()) };
        identity.epoch = identity.epoch.checked_add(1).ok_or(BatchError::InvalidField {
            field: "producer epoch",
            value: i64::from(identity.epoch),
            problem: "this producer's epochs are exhausted; create a new producer",
        })?;
        self.restamp()
    }

    /// Renumbers the remaining batches from sequence 0, with the current identity.
    fn restamp(&mut self) -> Result<(), BatchError> {
        let Some(ProducerIdentity { producer_id, epoch }) = self.identity else { return Ok(()) };
        self.next_sequence = 0;
        for pending in self.pending.iter_mut().filter(|pending| pending.outcome.is_none()) {
            let sequence = self.next_sequence;
            pending.batch = restamp_producer(&pending.batch, producer_id, epoch, sequence)?;
            self.next_sequence = sequence_add(sequence, pending.record_count);
        }
        Ok(())
    }

    /// Returns the earliest time at which a delivery or an attempt times out.
    pub(crate) fn next_deadline(&self, attempt_timeout: Duration) -> Option<Instant> {
        let deadline_of = |pending: &PendingBatch| match pending.sent {
            Some(sent) => pending.deadline.min(sent.at + attempt_timeout),
            None => pending.deadline,
        };
        self.pending.iter().filter(|pending| pending.outcome.is_none()).map(deadline_of).min()
    }

    /// Returns the oldest attempt in flight.
    pub(crate) fn oldest_sent(&self) -> Option<Attempt> {
        self.pending.iter().filter_map(|pending| pending.sent).min_by_key(|sent| sent.at)
    }

    /// Returns a stream on which an attempt has timed out.
    pub(crate) fn stalled_stream(&self, now: Instant, attempt_timeout: Duration) -> Option<u64> {
        let sent = self.pending.iter().filter_map(|pending| pending.sent);
        sent.filter(|sent| sent.at + attempt_timeout <= now).map(|sent| sent.stream).next()
    }

    /// Returns the batches resolved since the last call, in order.
    pub(crate) fn take_resolved(&mut self) -> Vec<ResolvedBatch> {
        std::mem::take(&mut self.resolved)
    }

    fn begin_recovery(&mut self) -> bool {
        !std::mem::replace(&mut self.recovering, true)
    }

    fn by_request(&mut self, request_id: u64) -> Option<&mut PendingBatch> {
        let is_match = |pending: &&mut PendingBatch| {
            pending.sent.is_some_and(|sent| sent.request_id == request_id)
        };
        self.pending.iter_mut().find(is_match)
    }

    /// Returns whether a batch has failed permanently while an earlier one is still unresolved.
    fn has_batches_before_gap(&self) -> bool {
        self.pending.iter().any(|pending| matches!(pending.outcome, Some(Err(_))))
    }

    /// Moves the batches at the front that have an outcome to `resolved`.
    fn collect_resolved(&mut self) {
        while self.pending.front().is_some_and(|front| front.outcome.is_some()) {
            let front = self.pending.pop_front();
            if let Some(PendingBatch { id, completion, cost, outcome: Some(outcome), .. }) = front {
                self.resolved.push(ResolvedBatch { id, completion, cost, outcome });
            }
        }
    }
}

#[cfg(test)]
mod tests;
