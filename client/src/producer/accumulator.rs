//! Accumulates events into batches, in one [`BatchQueue`] for each partition, and decides when
//! a batch is ready to send.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::batch::{BATCH_BYTES_MAX, BatchBuilder, BatchError, BatchLimits, Compression};
use tokio::time::Instant;

use crate::producer::completion::{Completion, Ticket};
use crate::producer::terms::BatchTerms;
use crate::record::Record;

/// The approximate encoding overhead of a record. It is the minimum that a record counts towards
/// `unacked_bytes_max`.
pub(crate) const RECORD_OVERHEAD_BYTES: usize = 24;
/// The most headers that are encoded without an allocation. Those of a typed event fit.
const INLINE_HEADERS_MAX: usize = 12;

/// A batch under construction or waiting to be sent.
#[derive(Debug)]
pub(crate) struct QueuedBatch {
    /// The batch's key in the producer's map of unresolved batches.
    pub(crate) id: u64,
    pub(crate) builder: BatchBuilder,
    pub(crate) completion: Arc<Completion>,
    /// The bytes that its events count towards `unacked_bytes_max`.
    pub(crate) cost: usize,
    /// When its first event was admitted.
    pub(crate) since: Instant,
    /// Set for an atomic batch.
    pub(crate) terms: Option<Box<BatchTerms>>,
}

impl QueuedBatch {
    /// Appends an event. The batch is unchanged after an error.
    #[inline]
    pub(crate) fn push(
        &mut self,
        record: &Record,
        timestamp_ms: i64,
        cost: usize,
    ) -> Result<Ticket, BatchError> {
        let index = self.builder.record_count();
        encode_record(&mut self.builder, record, timestamp_ms)?;
        self.cost += cost;
        Ok(Ticket::new(Arc::clone(&self.completion), index))
    }

    /// Appends events until one fails, and returns their number. The caller adds their cost.
    pub(crate) fn push_while_valid(&mut self, records: &[Record], now_ms: i64) -> usize {
        let push = |record: &&Record| {
            encode_record(&mut self.builder, record, record.timestamp_ms.unwrap_or(now_ms)).is_ok()
        };
        records.iter().take_while(push).count()
    }

    /// Returns a ticket for the last event.
    pub(crate) fn last_ticket(&self) -> Ticket {
        Ticket::new(Arc::clone(&self.completion), self.builder.record_count() - 1)
    }
}

/// The batches of one partition that have not been sent, oldest first: `sealed`, then `open`.
#[derive(Debug, Default)]
pub(crate) struct BatchQueue {
    open: Option<QueuedBatch>,
    sealed: VecDeque<QueuedBatch>,
    /// A builder to reuse.
    spare: Option<BatchBuilder>,
    /// The capacity of the next batch: slightly more than the last one's size, because growing a
    /// buffer copies it.
    capacity_bytes: usize,
}

/// The result of appending an event.
#[derive(Debug)]
pub(crate) struct PushResult {
    pub(crate) ticket: Ticket,
    /// Set if the event started a new batch, which the caller must register.
    pub(crate) opened: Option<Arc<Completion>>,
    /// Whether the driver must be woken.
    pub(crate) wake: bool,
}

/// The result of [`BatchQueue::take`].
#[derive(Debug)]
pub(crate) enum NextBatch {
    /// A batch that is ready to send.
    Batch(QueuedBatch),
    /// A batch is lingering until this time.
    NotBefore(Instant),
    /// A batch will be ready when the partition has nothing in flight.
    WhenIdle,
    /// The queue is empty.
    Nothing,
}

/// The settings that apply to new batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) compression: Compression,
    pub(crate) batch_bytes_max: usize,
    pub(crate) record_bytes_max: usize,
}

impl BatchQueue {
    /// Appends an event. `new_batch` supplies the id and the time if it starts a new batch.
    pub(crate) fn push(
        &mut self,
        record: &Record,
        timestamp_ms: i64,
        cost: usize,
        limits: &Limits,
        new_batch: impl FnOnce() -> (u64, Instant),
    ) -> Result<PushResult, BatchError> {
        if let Some((open, room)) = self.open_and_room(limits.batch_bytes_max)
            && cost <= room
        {
            match open.push(record, timestamp_ms, cost) {
                Ok(ticket) => return Ok(PushResult { ticket, opened: None, wake: false }),
                Err(error) if !fits_a_new_batch(&error) => return Err(error),
                Err(_full) => {}
            }
        }
        let mut wake = self.seal();
        let fresh_builder = || BatchBuilder::with_capacity(limits.compression, self.capacity_bytes);
        let mut builder = self.spare.take().unwrap_or_else(fresh_builder);
        builder.set_topic_limits(BatchLimits::for_records(limits.record_bytes_max));
        if let Err(error) = encode_record(&mut builder, record, timestamp_ms) {
            self.spare = Some(builder);
            return Err(error);
        }
        let (id, since) = new_batch();
        let completion = Arc::new(Completion::default());
        let ticket = Ticket::new(completion.clone(), 0);
        wake |= self.sealed.is_empty();
        let opened = Some(completion.clone());
        self.open = Some(QueuedBatch { id, builder, completion, cost, since, terms: None });
        Ok(PushResult { ticket, opened, wake })
    }

    /// Returns the open batch, and the cost that it can take without exceeding `bytes_max`.
    pub(crate) fn open_and_room(&mut self, bytes_max: usize) -> Option<(&mut QueuedBatch, usize)> {
        let open = self.open.as_mut()?;
        let room = bytes_max.saturating_sub(open.builder.estimated_bytes());
        Some((open, room))
    }

    /// Appends a batch that no event may join.
    pub(crate) fn push_whole(&mut self, batch: QueuedBatch) {
        self.seal();
        self.sealed.push_back(batch);
    }

    /// Seals the open batch. Returns whether there was one.
    pub(crate) fn seal(&mut self) -> bool {
        let Some(open) = self.open.take() else { return false };
        let bytes = open.builder.estimated_bytes();
        if bytes <= BATCH_BYTES_MAX {
            self.capacity_bytes = bytes + bytes / 8;
        }
        self.sealed.push_back(open);
        true
    }

    /// Takes the next batch if it is ready. `idle` means that the partition has nothing in flight.
    pub(crate) fn take(&mut self, now: Instant, linger: Duration, idle: bool) -> NextBatch {
        if let Some(batch) = self.sealed.pop_front() {
            return NextBatch::Batch(batch);
        }
        let Some(open) = &self.open else { return NextBatch::Nothing };
        let due = open.since + linger;
        if linger.is_zero() && !idle {
            return NextBatch::WhenIdle;
        }
        if now < due {
            return NextBatch::NotBefore(due);
        }
        self.seal();
        self.sealed.pop_front().map_or(NextBatch::Nothing, NextBatch::Batch)
    }

    /// Removes the batches whose first event was admitted at or before `latest`.
    pub(crate) fn take_older(&mut self, latest: Instant) -> Vec<QueuedBatch> {
        let mut old = Vec::new();
        while self.sealed.front().is_some_and(|batch| batch.since <= latest) {
            old.extend(self.sealed.pop_front());
        }
        if self.sealed.is_empty() && self.open.as_ref().is_some_and(|open| open.since <= latest) {
            old.extend(self.open.take());
        }
        old
    }

    /// Removes all batches.
    pub(crate) fn take_all(&mut self) -> Vec<QueuedBatch> {
        self.sealed.drain(..).chain(self.open.take()).collect()
    }

    /// Returns when the oldest queued event was admitted.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.sealed.front().or(self.open.as_ref()).map(|batch| batch.since)
    }

    /// Keeps a builder for reuse.
    pub(crate) fn recycle(&mut self, builder: BatchBuilder) {
        self.spare = Some(builder);
    }
}

/// Appends a record to a builder.
#[inline]
pub(crate) fn encode_record(
    builder: &mut BatchBuilder,
    record: &Record,
    timestamp_ms: i64,
) -> Result<(), BatchError> {
    let (key, value) = (record.key.as_deref(), record.value.as_deref());
    let headers = record.headers.iter().map(|it| (it.key.as_str(), it.value.as_deref()));
    match headers.len() {
        0 => builder.push(timestamp_ms, key, value, &[]),
        count @ 1..=INLINE_HEADERS_MAX => {
            let mut inline = [("", None); INLINE_HEADERS_MAX];
            inline.iter_mut().zip(headers).for_each(|(slot, header)| *slot = header);
            builder.push(timestamp_ms, key, value, &inline[..count])
        }
        _ => builder.push(timestamp_ms, key, value, &headers.collect::<Vec<_>>()),
    }
}

/// Returns whether a record that this batch rejected could fit in an empty one.
fn fits_a_new_batch(error: &BatchError) -> bool {
    matches!(
        error,
        // The topic's limit may have been raised since the batch was opened.
        BatchError::RecordTooLarge { .. }
            | BatchError::BatchTooLarge { .. }
            | BatchError::TooManyRecords { .. }
            | BatchError::TimestampOutOfRange { .. }
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::Env;

    const LIMITS: Limits =
        Limits { compression: Compression::None, batch_bytes_max: 400, record_bytes_max: 1000 };

    fn push(queue: &mut BatchQueue, now: Instant, value: &str) -> Result<PushResult, BatchError> {
        let record = Record::from(value);
        queue.push(&record, 5, value.len() + RECORD_OVERHEAD_BYTES, &LIMITS, || (1, now))
    }

    fn start() -> Instant {
        Env::new(tokio::runtime::Handle::current(), Some(1)).now()
    }

    #[tokio::test]
    async fn a_full_batch_is_sealed_and_the_next_record_opens_another() {
        let mut queue = BatchQueue::default();
        let now = start();
        let first = push(&mut queue, now, &"a".repeat(200)).unwrap();
        assert!(first.wake && first.opened.is_some());
        let second = push(&mut queue, now, &"b".repeat(200)).unwrap();
        assert!(second.wake && second.opened.is_some(), "sealing wakes the sender");
        let third = push(&mut queue, now, "c").unwrap();
        assert!(!third.wake && third.opened.is_none(), "appending to an open batch does not");
        let NextBatch::Batch(batch) = queue.take(now, Duration::ZERO, false) else { panic!() };
        assert_eq!(batch.builder.record_count(), 1);
        assert!(matches!(queue.take(now, Duration::ZERO, false), NextBatch::WhenIdle));
        let NextBatch::Batch(batch) = queue.take(now, Duration::ZERO, true) else { panic!() };
        assert_eq!(batch.builder.record_count(), 2);
        assert_eq!(batch.cost, 201 + 2 * RECORD_OVERHEAD_BYTES);
        assert!(matches!(queue.take(now, Duration::ZERO, true), NextBatch::Nothing));
    }

    #[test]
    fn any_number_of_headers_is_encoded_in_order() {
        for count in [0, 1, INLINE_HEADERS_MAX, INLINE_HEADERS_MAX + 1] {
            let keys: Vec<_> = (0..count).map(|number| number.to_string()).collect();
            let record = keys.iter().fold(Record::new("v"), |it, key| it.with_header(key, "h"));
            let headers: Vec<_> = keys.iter().map(|key| (key.as_str(), Some(&b"h"[..]))).collect();
            let [mut actual, mut expected] = [Compression::None; 2].map(BatchBuilder::new);
            encode_record(&mut actual, &record, 5).unwrap();
            expected.push(5, None, Some(b"v"), &headers).unwrap();
            assert_eq!(actual.build().unwrap(), expected.build().unwrap());
        }
    }

    #[tokio::test]
    async fn lingering_batch_is_ready_when_due_or_sealed() {
        let mut queue = BatchQueue::default();
        let now = start();
        let linger = Duration::from_millis(5);
        push(&mut queue, now, "a").unwrap().ticket.try_result();
        let NextBatch::NotBefore(due) = queue.take(now, linger, true) else { panic!() };
        assert_eq!(due, now + linger);
        assert!(matches!(queue.take(due, linger, false), NextBatch::Batch(_)));
        push(&mut queue, now, "b").unwrap().ticket.try_result();
        assert!(queue.seal());
        assert!(matches!(queue.take(now, linger, false), NextBatch::Batch(_)));
    }

    #[tokio::test]
    async fn oversized_record_is_rejected_without_changing_the_queue() {
        let mut queue = BatchQueue::default();
        let now = start();
        let error = push(&mut queue, now, &"x".repeat(1001)).unwrap_err();
        assert!(matches!(error, BatchError::RecordTooLarge { .. }));
        assert_eq!(queue.oldest(), None);
        push(&mut queue, now, "a").unwrap().ticket.try_result();
        assert!(push(&mut queue, now, &"x".repeat(1001)).is_err());
        assert_eq!(queue.take_all().len(), 1);
    }

    #[tokio::test]
    async fn record_above_the_batch_limit_gets_its_own_batch() {
        let mut queue = BatchQueue::default();
        let now = start();
        push(&mut queue, now, &"x".repeat(900)).unwrap().ticket.try_result();
        assert!(matches!(queue.take(now, Duration::ZERO, true), NextBatch::Batch(_)));
    }
}
