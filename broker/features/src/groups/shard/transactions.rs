//! Writes the offsets and markers of transactions.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::classic::ClassicError;
use super::super::commands::{
    CommitRejection, KafkaCommitResult, MemberName, MemberOffset, ResponseSender,
    VerifiedTransaction,
};
use super::super::context::Context;
use super::super::engine::TopicPartition;
use super::super::offsets::NewOffset;
use super::super::pending::{PendingOffset, TransactionId};
use super::Shard;
use super::commits::check_offset;
use super::kafka::{identity_of, resolve_offsets};
use super::truncation::{rewind_group, to_committed_offset};
use crate::coordinator::{QueuedWrite, TransactionalWrite, WriteOutcome};
use crate::error::BrokerError;
use crate::replica::{Marker, OpenTransaction, Outcome};

type NewPending = BTreeMap<TopicPartition, PendingOffset>;

impl Shard {
    /// Handles `TxnOffsetCommit`.
    pub(super) fn commit_in_kafka_transaction(
        &mut self,
        group: String,
        verified: VerifiedTransaction,
        (member, generation): (MemberName, i32),
        offsets: Vec<NewOffset>,
        reply_to: ResponseSender<KafkaCommitResult>,
    ) {
        let now = self.now();
        let partitions = offsets.iter().map(|new| (new.topic.clone(), new.partition));
        let checked = match self.groups.get_mut(&group) {
            Some(state) => {
                state.check_transactional_commit(now, identity_of(&member), generation, partitions)
            }
            None if generation < 0 => Ok(()),
            None => Err(CommitRejection::Classic(ClassicError::IllegalGeneration)),
        };
        if let Err(rejection) = checked {
            return self.respond(reply_to, Ok(Err(rejection)));
        }
        let (accepted, rejected) = resolve_offsets(&self.view, offsets, self.time.wall_ms);
        let pending = accepted.into_iter().map(|(partition, offset)| {
            let transaction = verified.transaction.clone();
            (partition, PendingOffset { transaction, offset, ownership_epoch: None })
        });
        let pending = pending.collect();
        self.write_pending(group, verified, pending, reply_to, Ok(rejected));
    }

    /// Adds a native client's offsets to its transaction, all or none. `member_id` is empty for a
    /// group without members.
    pub(super) fn commit_in_native_transaction(
        &mut self,
        group: String,
        verified: VerifiedTransaction,
        member_id: &str,
        offsets: Vec<MemberOffset>,
        reply_to: ResponseSender<()>,
    ) {
        let resolved = match member_id {
            "" => self.resolve_for_non_member(&group, offsets),
            _ => self.resolve_for_member(&group, member_id, offsets),
        };
        match resolved.and_then(|it| self.select_advancing(&group, &verified.transaction, it)) {
            Ok(pending) => self.write_pending(group, verified, pending, reply_to, ()),
            Err(error) => self.respond(reply_to, Err(error)),
        }
    }

    /// Returns the offsets with their topics' ids, and without ownership epochs.
    fn resolve_for_non_member(
        &self,
        group: &str,
        offsets: Vec<MemberOffset>,
    ) -> Result<Vec<(NewOffset, Option<u64>)>, BrokerError> {
        let topic_id = |name: &str| self.view.topics.get(name).map(|topic| topic.id.clone());
        let offsets = offsets.into_iter().map(|offset| {
            let topic_id = topic_id(&offset.owned.topic).unwrap_or_default();
            offset.into_new(topic_id)
        });
        let offsets: Vec<NewOffset> = offsets.collect();
        self.check_non_member_commit(group, &offsets)?;
        Ok(offsets.into_iter().map(|new| (new, None)).collect())
    }

    /// Returns the offsets with their topics' ids and ownership epochs, if the member owns them all.
    fn resolve_for_member(
        &mut self,
        group: &str,
        member_id: &str,
        offsets: Vec<MemberOffset>,
    ) -> Result<Vec<(NewOffset, Option<u64>)>, BrokerError> {
        let now = self.now();
        let state = self.groups.get_mut(group).ok_or_else(BrokerError::partition_reassigned)?;
        let mut resolved = Vec::with_capacity(offsets.len());
        for offset in offsets {
            check_offset(offset.offset, &offset.metadata)?;
            let epoch = offset.owned.epoch;
            let topic_id = state.owned_topic_id(member_id, &offset.owned);
            let topic_id = topic_id.ok_or_else(BrokerError::partition_reassigned)?.to_owned();
            resolved.push((offset.into_new(topic_id), Some(epoch)));
        }
        state.group.renew_deadlines(now, member_id, true, Duration::ZERO);
        Ok(resolved)
    }

    /// Keeps the offsets that move the group forward, as any native commit does.
    fn select_advancing(
        &self,
        group: &str,
        transaction: &TransactionId,
        offsets: Vec<(NewOffset, Option<u64>)>,
    ) -> Result<NewPending, BrokerError> {
        let known = self.groups.get(group).map(|state| &state.offsets);
        let mut selected = NewPending::new();
        for (new, ownership_epoch) in offsets {
            let (partition, offset) = to_committed_offset(&self.view, new, self.time.wall_ms);
            let advances = match known {
                Some(known) => known.check_advance(&partition, &offset, Some(transaction))?,
                None => true,
            };
            if advances
                && selected.get(&partition).is_none_or(|it| it.offset.offset <= offset.offset)
            {
                let transaction = transaction.clone();
                selected.insert(partition, PendingOffset { transaction, offset, ownership_epoch });
            }
        }
        Ok(selected)
    }

    /// Writes pending offsets, and responds with `success` once they are committed.
    fn write_pending<T: Send + 'static>(
        &mut self,
        group: String,
        VerifiedTransaction { transaction, verification }: VerifiedTransaction,
        offsets: NewPending,
        reply_to: ResponseSender<T>,
        success: T,
    ) {
        if offsets.is_empty() {
            return self.respond(reply_to, Ok(success));
        }
        self.last_write_id += 1;
        let id = self.last_write_id;
        let added = self.create_group(&group).and_then(|()| {
            let context = Context { name: &group, now: self.time.monotonic, catalog: &*self.view };
            let state = self.groups.entry(group.clone()).or_default();
            state.add_pending(context, id, offsets, &mut self.output)
        });
        let records = match added {
            Ok(records) => records,
            Err(error) => return self.respond(reply_to, Err(error)),
        };
        let producer = transaction.producer;
        let write = TransactionalWrite::Records { producer, verification, records };
        self.queue_write(write, move |shard, outcome| {
            let result = outcome.into_result();
            if let Some(state) = shard.groups.get_mut(&group) {
                match result {
                    Ok(()) => state.offsets.pending.confirm(id),
                    Err(_) => state.offsets.pending.discard(id),
                }
            }
            match result {
                Ok(()) => shard.deps.metrics.group_committed(),
                Err(_) => shard.pending_offsets_ended(&group),
            }
            // The caller may have stopped waiting.
            _ = reply_to.send(result.map(|()| success));
        });
    }

    pub(super) fn write_marker(&mut self, marker: Marker, reply_to: ResponseSender<()>) {
        let write = TransactionalWrite::Marker(marker);
        self.end_transaction(write, marker.producer.id, marker.outcome, reply_to);
    }

    pub(super) fn abort_orphan(&mut self, open: OpenTransaction, reply_to: ResponseSender<()>) {
        let write = TransactionalWrite::AbortOrphan(open);
        self.end_transaction(write, open.producer.id, Outcome::Abort, reply_to);
    }

    /// Writes a marker, and applies it once it is committed. A duplicate has been applied before,
    /// and must not end the producer's next transaction.
    fn end_transaction(
        &mut self,
        marker: TransactionalWrite,
        producer_id: i64,
        outcome: Outcome,
        reply_to: ResponseSender<()>,
    ) {
        self.queue_write(marker, move |shard, written| {
            if matches!(written, WriteOutcome::Committed) {
                shard.apply_marker(producer_id, outcome);
            }
            // The caller may have stopped waiting.
            _ = reply_to.send(written.into_result());
        });
    }

    fn apply_marker(&mut self, producer_id: i64, outcome: Outcome) {
        let mut affected = Vec::new();
        for (name, state) in &mut self.groups {
            if state.offsets.pending.has_producer(producer_id) {
                state.offsets.end_transaction(producer_id, outcome);
                affected.push(name.clone());
            }
        }
        affected.iter().for_each(|name| self.pending_offsets_ended(name));
    }

    /// Resumes what a group's pending offsets have held up: rewinds and assignments.
    fn pending_offsets_ended(&mut self, group: &str) {
        if let Some(state) = self.groups.get_mut(group) {
            rewind_group(&self.view, group, state, &mut self.output);
            state.due = Duration::ZERO;
        }
    }

    /// Queues a write after the records of the commands so far.
    fn queue_write(
        &mut self,
        write: TransactionalWrite,
        on_outcome: impl FnOnce(&mut Self, WriteOutcome) + Send + 'static,
    ) {
        // A crash may cut the log between two batches, so the index must not come last.
        if matches!(write, TransactionalWrite::Records { .. }) || !self.output.records.is_empty() {
            self.store_metadata_index();
        }
        self.writes.push(QueuedWrite::new(self.output.records.len(), write, on_outcome));
    }
}
