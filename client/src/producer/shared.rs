//! The state that a producer's handles share with its driver, and the admission of events.
//!
//! Admitting an event charges it to the budget of unacknowledged bytes, appends it to its
//! partition's queue and wakes the driver.

pub(super) mod whole_batches;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_wire::batch::BatchBuilder;
use highwater_wire::partitioner::partition_for_key;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, TryAcquireError};
use tokio::time::Instant;
use tonic::Code;

use crate::client::Client;
use crate::error::{Refusal, SendError, reason};
use crate::metadata::TopicView;
use crate::producer::accumulator::{
    BatchQueue, Limits, NextBatch, QueuedBatch, RECORD_OVERHEAD_BYTES,
};
use crate::producer::completion::{Completion, Outcome, Ticket};
use crate::producer::failures::Failures;
use crate::producer::queue_table::QueueTable;
use crate::producer::settings::Settings;
use crate::record::Record;
use crate::topic;

/// The shared state of one incarnation of a producer.
///
/// Invariants: every unresolved batch is in `unresolved`; the permits taken from `budget` equal the
/// cost of those batches; once `closed` or `poisoned` is set and a queue has then been locked,
/// nothing enters that queue.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) client: Client,
    pub(crate) settings: Settings,
    pub(crate) wake: Notify,
    queues: QueueTable,
    /// Distinguishes the topic from a later one with the same name.
    topic_id: Mutex<Option<String>>,
    /// Set by `try_send` to make the driver look the topic up.
    is_lookup_requested: AtomicBool,
    record_bytes_max: AtomicUsize,
    batch_bytes_max: AtomicUsize,
    budget: Semaphore,
    unresolved: Mutex<BTreeMap<u64, Arc<Completion>>>,
    next_id: AtomicU64,
    /// Partitions with new batches to send.
    dirty: Mutex<Vec<u32>>,
    /// The current partition for records without a key.
    keyless: AtomicU32,
    closed: AtomicBool,
    /// The fatal error, if any.
    poisoned: OnceLock<Refusal>,
    /// Whether the fatal error has been reported to the application.
    is_error_reported: AtomicBool,
    failures: Arc<Failures>,
    /// Timeouts are suspended until this time, because the broker is throttling the producer to
    /// enforce the user's quota.
    throttled_until: Mutex<Option<Instant>>,
}

impl Shared {
    pub(crate) fn new(client: Client, settings: Settings, failures: Arc<Failures>) -> Self {
        let budget = settings.unacked_bytes_max.clamp(1, Semaphore::MAX_PERMITS);
        let batch_bytes_max = settings.batch_bytes_max;
        let keyless = client.shared.env.random_below(u32::MAX);
        Self {
            client,
            wake: Notify::new(),
            throttled_until: Mutex::default(),
            queues: QueueTable::default(),
            topic_id: Mutex::default(),
            is_lookup_requested: AtomicBool::new(false),
            record_bytes_max: AtomicUsize::new(0),
            batch_bytes_max: AtomicUsize::new(batch_bytes_max),
            budget: Semaphore::new(budget),
            unresolved: Mutex::default(),
            next_id: AtomicU64::new(0),
            dirty: Mutex::default(),
            keyless: AtomicU32::new(keyless),
            closed: AtomicBool::new(false),
            poisoned: OnceLock::new(),
            is_error_reported: AtomicBool::new(false),
            failures,
            settings,
        }
    }

    /// Returns the topic's id, or an empty string until it is known.
    pub(crate) fn topic_id(&self) -> String {
        self.topic_id.lock().clone().unwrap_or_default()
    }

    /// Applies the topic's metadata. Returns false if the topic was re-created.
    pub(crate) fn apply_metadata(&self, view: &TopicView) -> bool {
        if self.topic_id.lock().get_or_insert_with(|| view.id.clone()) != &view.id {
            return false;
        }
        self.is_lookup_requested.store(false, Ordering::Release);
        self.record_bytes_max.store(view.record_bytes_max, Ordering::Relaxed);
        self.queues.grow_to(view.partitions());
        true
    }

    /// Switches to a re-created topic if it has as many partitions, so that keys map the same way.
    /// Returns whether it did.
    pub(crate) fn change_topic(&self, view: &TopicView) -> bool {
        let fits = self.queues.len() == view.partitions();
        if fits {
            *self.topic_id.lock() = Some(view.id.clone());
        }
        fits
    }

    /// Returns whether `try_send` has requested the topic's metadata.
    pub(crate) fn is_lookup_requested(&self) -> bool {
        self.is_lookup_requested.load(Ordering::Acquire)
    }

    /// Lowers the batch size limit to what a broker accepts.
    pub(crate) fn limit_batches(&self, bytes: usize) {
        if bytes > 0 {
            self.batch_bytes_max.fetch_min(bytes, Ordering::Relaxed);
        }
    }

    fn is_ready(&self) -> bool {
        self.queues.len() > 0
    }

    /// Looks the topic up, unless it is already known.
    async fn ensure_metadata(&self) -> Result<(), SendError> {
        if self.is_ready() {
            return Ok(());
        }
        self.check_open()?;
        let shared = &self.client.shared;
        let deadline = shared.env.now() + self.settings.delivery_timeout;
        let topic = &self.settings.topic;
        let topic_wait = self.settings.topic_wait;
        let view = topic::find(&self.client, topic, topic_wait, deadline).await;
        let view = view.map_err(|refusal| SendError::Unroutable(refusal.into_not_written()))?;
        self.apply_metadata(&view);
        if view.leaders.is_empty() {
            let text = format!("topic '{topic}' has no partitions yet");
            let refusal = Refusal::local(reason::NOT_READY, Code::Unavailable, text);
            return Err(SendError::Unroutable(refusal));
        }
        Ok(())
    }

    /// Looks the topic up again if a record names a partition that this producer does not know.
    async fn ensure_partitions(&self, records: &[Record]) -> Result<(), SendError> {
        let known = self.queues.len() as usize;
        if let Some(view) =
            find_added_partition(&self.client, &self.settings, known, records).await?
        {
            self.apply_metadata(&view);
        }
        Ok(())
    }

    /// Returns an event's cost in bytes. It is capped at the whole budget, so that a larger event
    /// can still be admitted alone.
    pub(crate) fn cost_of(&self, record: &Record) -> usize {
        self.cost_of_payload(record.payload_bytes())
    }

    fn cost_of_payload(&self, bytes: usize) -> usize {
        let cost = bytes + RECORD_OVERHEAD_BYTES;
        cost.min(self.settings.unacked_bytes_max.max(1)).min(u32::MAX as usize)
    }

    /// Returns the time until which timeouts are suspended, if that is after `now`.
    pub(crate) fn throttled_until(&self, now: Instant) -> Option<Instant> {
        self.throttled_until.lock().filter(|until| *until > now)
    }

    pub(crate) fn set_throttled_until(&self, until: Instant) {
        *self.throttled_until.lock() = Some(until);
    }

    pub(crate) fn is_throttled(&self) -> bool {
        self.throttled_until(self.client.shared.env.now()).is_some()
    }

    /// Takes `cost` from the budget, waiting up to the delivery timeout.
    async fn reserve(&self, cost: usize) -> Result<(), SendError> {
        match self.try_reserve(cost) {
            Err(SendError::Full) => {}
            done => return done,
        }
        let after = self.settings.delivery_timeout;
        let permits = u32::try_from(cost).unwrap_or(u32::MAX);
        let mut acquire = std::pin::pin!(self.budget.acquire_many(permits));
        let acquired = loop {
            match tokio::time::timeout(after, &mut acquire).await {
                Err(_elapsed) if self.is_throttled() => {}
                acquired => break acquired,
            }
        };
        match acquired {
            Ok(Ok(permit)) => {
                permit.forget();
                Ok(())
            }
            Ok(Err(_closed)) => Err(self.closed_error()),
            Err(_elapsed) => {
                Err(SendError::TimedOut { after, may_have_been_written: false, last: None })
            }
        }
    }

    /// Takes `cost` from the budget without waiting.
    pub(crate) fn try_reserve(&self, cost: usize) -> Result<(), SendError> {
        let permits = u32::try_from(cost).unwrap_or(u32::MAX);
        match self.budget.try_acquire_many(permits) {
            Ok(permit) => {
                permit.forget();
                Ok(())
            }
            Err(TryAcquireError::Closed) => Err(self.closed_error()),
            Err(TryAcquireError::NoPermits) => Err(SendError::Full),
        }
    }

    /// Adds the first of `records` to its partition's open batch, and with it as many of the next
    /// as go there and fit. This is what happens to most events under load. Returns the last one's
    /// ticket, and their number. In every other case, including all errors, it changes nothing.
    #[inline]
    pub(crate) fn join_open_batch(&self, records: &[Record]) -> Option<(Ticket, usize)> {
        let partitions = self.queues.len();
        let partition = self.partition_of(records.first().filter(|_| partitions > 0)?, partitions);
        let record_bytes_max = self.record_bytes_max.load(Ordering::Relaxed);
        let now_ms = self.client.shared.env.wall_ms();
        let mut queue = self.queues.get(partition)?.lock();
        let (batch, room) = queue.open_and_room(self.batch_bytes_max.load(Ordering::Relaxed))?;
        // Checked under the queue's lock, as in `try_admit`.
        if !self.is_open() {
            return None;
        }
        let room = room.min(self.budget.available_permits());
        let (mut fitting, mut cost) = (0, 0);
        for record in records {
            let bytes = record.payload_bytes();
            let total = cost + self.cost_of_payload(bytes);
            let is_elsewhere = fitting > 0 && self.partition_of(record, partitions) != partition;
            if bytes > record_bytes_max || total > room || is_elsewhere {
                break;
            }
            (fitting, cost) = (fitting + 1, total);
        }
        let mut permit = self.budget.try_acquire_many(u32::try_from(cost).ok()?).ok()?;
        let count = batch.push_while_valid(&records[..fitting], now_ms);
        cost -= records[count..fitting].iter().map(|record| self.cost_of(record)).sum::<usize>();
        permit.split(cost)?.forget();
        batch.cost += cost;
        (count > 0).then(|| (batch.last_ticket(), count))
    }

    /// Admits an event unless that needs metadata, or room in the budget.
    pub(crate) fn admit_if_ready(&self, record: &Record) -> Option<Result<Ticket, SendError>> {
        // The limit is 0 until the topic is known.
        if record.payload_bytes() >= self.record_bytes_max.load(Ordering::Relaxed) {
            return None;
        }
        let cost = self.cost_of(record);
        match self.try_reserve(cost).and_then(|()| self.admit(record, cost)) {
            Err(SendError::Full) => None,
            Err(error) if error.reason() == reason::UNKNOWN_PARTITION => None,
            admitted => Some(admitted),
        }
    }

    /// Waits for the topic's metadata and for room in the budget, and admits an event.
    pub(crate) async fn admit_when_ready(&self, record: &Record) -> Result<Ticket, SendError> {
        self.ensure_metadata().await?;
        self.ensure_partitions(std::slice::from_ref(record)).await?;
        if record.payload_bytes() > self.record_bytes_max.load(Ordering::Relaxed) {
            self.refresh_size_limit().await;
        }
        let cost = self.cost_of(record);
        self.reserve(cost).await?;
        self.admit(record, cost)
    }

    /// Appends an event whose `cost` is reserved to its queue. Releases the reservation on failure.
    pub(crate) fn admit(&self, record: &Record, cost: usize) -> Result<Ticket, SendError> {
        let admitted = self.try_admit(record, cost);
        if admitted.is_err() {
            self.budget.add_permits(cost);
        }
        admitted
    }

    fn try_admit(&self, record: &Record, cost: usize) -> Result<Ticket, SendError> {
        let count = self.queues.len();
        if count == 0 {
            self.check_open()?;
            self.request_lookup();
            return Err(SendError::Full);
        }
        let partition = self.partition_of(record, count);
        let Some(queue) = self.queues.get(partition) else {
            // The partition may have been added, and an idle producer would never find it.
            self.request_lookup();
            return Err(no_such_partition(&self.settings.topic, partition, count));
        };
        let record_bytes_max = self.record_bytes_max.load(Ordering::Relaxed);
        let bytes = record.payload_bytes();
        if bytes > record_bytes_max {
            // The limit may have been raised, and an idle producer does not refresh it.
            self.request_lookup();
            return Err(SendError::TooLarge { bytes, bytes_max: record_bytes_max });
        }
        let env = &self.client.shared.env;
        let timestamp_ms = record.timestamp_ms.unwrap_or_else(|| env.wall_ms());
        let limits = Limits {
            compression: self.settings.compression,
            batch_bytes_max: self.batch_bytes_max.load(Ordering::Relaxed),
            record_bytes_max,
        };
        let mut queue = queue.lock();
        // Checked under the queue's lock, because closing locks each queue after setting the flag.
        self.check_open()?;
        let mut id = 0;
        let new_batch = || {
            id = self.next_id.fetch_add(1, Ordering::Relaxed);
            (id, env.now())
        };
        let pushed = queue
            .push(record, timestamp_ms, cost, &limits, new_batch)
            .map_err(|error| SendError::InvalidRecord { source: Arc::new(error) })?;
        if let Some(completion) = pushed.opened {
            self.unresolved.lock().insert(id, completion);
        }
        drop(queue);
        if pushed.wake {
            self.dirty.lock().push(partition);
            self.wake.notify_one();
        }
        Ok(pushed.ticket)
    }

    /// Makes the driver look the topic up.
    pub(crate) fn request_lookup(&self) {
        if !self.is_lookup_requested.swap(true, Ordering::AcqRel) {
            self.wake.notify_one();
        }
    }

    /// Looks up the topic's `max.message.bytes` again. Keeps the known value if that fails.
    async fn refresh_size_limit(&self) {
        let deadline = self.client.shared.env.now() + self.settings.request_timeout;
        let found = topic::find(&self.client, &self.settings.topic, Duration::ZERO, deadline).await;
        if let Ok(view) = found {
            self.record_bytes_max.store(view.record_bytes_max, Ordering::Relaxed);
        }
    }

    /// Returns the error for an event that is sent after closing.
    fn closed_error(&self) -> SendError {
        self.check_open().err().unwrap_or(SendError::Closed)
    }

    fn is_open(&self) -> bool {
        !self.closed.load(Ordering::Acquire) && self.poisoned.get().is_none()
    }

    fn check_open(&self) -> Result<(), SendError> {
        if let Some(refusal) = self.poisoned.get() {
            self.is_error_reported.store(true, Ordering::Release);
            return Err(SendError::Unroutable(refusal.clone()));
        }
        if self.closed.load(Ordering::Acquire) { Err(SendError::Closed) } else { Ok(()) }
    }

    fn partition_of(&self, record: &Record, count: u32) -> u32 {
        match (record.partition.or(self.settings.partition), &record.key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => partition_for_key(key, count),
            (None, None) => self.keyless.load(Ordering::Relaxed) % count,
        }
    }

    /// Returns whether records without a key currently go to this partition.
    pub(crate) fn is_keyless_partition(&self, partition: u32) -> bool {
        let count = self.queues.len().max(1);
        self.keyless.load(Ordering::Relaxed) % count == partition
    }

    /// Advances the partition for keyless records if it is currently `partition`, and returns
    /// whether it did. Only the driver calls this.
    pub(crate) fn rotate_keyless(&self, partition: u32) -> bool {
        let moves = self.is_keyless_partition(partition);
        if moves {
            self.keyless.store(partition + 1, Ordering::Relaxed);
        }
        moves
    }

    /// Calls [`BatchQueue::take`] for a partition.
    pub(crate) fn take(&self, partition: u32, now: Instant, idle: bool) -> NextBatch {
        let Some(queue) = self.queues.get(partition) else { return NextBatch::Nothing };
        queue.lock().take(now, self.settings.linger, idle)
    }

    /// Runs `action` with a partition's queue locked.
    pub(crate) fn with_queue<T>(
        &self,
        partition: u32,
        action: impl FnOnce(&mut BatchQueue) -> T,
    ) -> Option<T> {
        self.queues.get(partition).map(|queue| action(&mut queue.lock()))
    }

    /// Returns a builder to its queue for reuse.
    pub(crate) fn recycle(&self, partition: u32, builder: BatchBuilder) {
        self.with_queue(partition, |queue| queue.recycle(builder));
    }

    /// Returns the partitions that have received new batches since the last call.
    pub(crate) fn take_dirty(&self) -> Vec<u32> {
        std::mem::take(&mut *self.dirty.lock())
    }

    /// Resolves a batch's tickets and releases its bytes.
    pub(crate) fn resolve(&self, id: u64, completion: &Completion, cost: usize, outcome: Outcome) {
        if let Err(error) = &outcome {
            self.failures.record(error);
        }
        // Release the bytes before waking the tickets, and wake them before unregistering the
        // batch.
        self.budget.add_permits(cost);
        completion.complete(outcome);
        self.unresolved.lock().remove(&id);
    }

    /// Fails batches that were never sent.
    pub(crate) fn fail_queued(&self, batches: Vec<QueuedBatch>, error: &SendError) {
        for QueuedBatch { id, completion, cost, .. } in batches {
            self.resolve(id, &completion, cost, Err(error.clone()));
        }
    }

    /// Records a fatal error: stops accepting events and fails the queued ones.
    pub(crate) fn poison(&self, refusal: &Refusal) {
        _ = self.poisoned.set(refusal.clone());
        if !self.unresolved.lock().is_empty() {
            // The pending tickets report the error.
            self.is_error_reported.store(true, Ordering::Release);
        }
        for partition in 0..self.queues.synchronized_len() {
            let batches = self.with_queue(partition, BatchQueue::take_all).unwrap_or_default();
            self.fail_queued(batches, &SendError::Unroutable(refusal.clone()));
        }
    }

    /// Stops accepting events because the driver is exiting. Must run before any ticket fails,
    /// since its holder may resend immediately.
    pub(crate) fn stop(&self) {
        let stopped = Refusal::stopped("the producer").into_not_written();
        if !self.closed.swap(true, Ordering::AcqRel) && self.poisoned.set(stopped).is_ok() {
            // Pending tickets report the error. If there are none, nothing was lost and no report
            // is needed.
            self.is_error_reported.store(true, Ordering::Release);
        }
        self.budget.close();
    }

    /// Fails every remaining batch after [`Shared::stop`], since no driver is left to resolve them.
    pub(crate) fn fail_remaining(&self) {
        let stopped = Refusal::stopped("the producer");
        for partition in 0..self.queues.synchronized_len() {
            let batches = self.with_queue(partition, BatchQueue::take_all).unwrap_or_default();
            self.fail_queued(batches, &self.closed_error());
        }
        let left = std::mem::take(&mut *self.unresolved.lock());
        for completion in left.into_values() {
            let refusal = stopped.clone();
            let error = SendError::Refused { refusal, may_have_been_written: true };
            self.failures.record(&error);
            completion.complete(Err(error));
        }
    }

    /// Stops accepting events, and sends the queued ones without lingering.
    pub(crate) fn close(&self) {
        self.closed.store(true, Ordering::Release);
        self.budget.close();
        self.seal_all();
        self.wake.notify_one();
    }

    /// Returns whether this incarnation has failed and the error has been reported.
    pub(crate) fn needs_restart(&self) -> bool {
        self.is_error_reported.load(Ordering::Acquire)
    }

    /// Returns whether no more events are accepted and every batch is resolved.
    pub(crate) fn is_finished(&self) -> bool {
        !self.is_open() && self.unresolved.lock().is_empty()
    }

    /// Returns whether events are accepted and none is awaiting its outcome.
    pub(crate) fn is_idle(&self) -> bool {
        self.is_open() && self.unresolved.lock().values().all(|completion| completion.is_complete())
    }

    fn seal_all(&self) {
        for partition in 0..self.queues.synchronized_len() {
            if self.with_queue(partition, BatchQueue::seal) == Some(true) {
                self.dirty.lock().push(partition);
            }
        }
        self.wake.notify_one();
    }

    /// Waits for the batches that are unresolved now, and returns the first failure among them.
    pub(crate) async fn flush(&self) -> Result<(), SendError> {
        self.seal_all();
        // Skip completed batches that are still registered. Their failures are already in
        // `failures`, and would be reported twice.
        let admitted: Vec<_> = {
            let unresolved = self.unresolved.lock();
            unresolved.values().filter(|completion| !completion.is_complete()).cloned().collect()
        };
        let mut outcome = Ok(());
        for completion in admitted {
            outcome = outcome.and(completion.wait().await.map(drop));
        }
        outcome
    }

    /// Returns the bytes admitted and not yet resolved.
    pub(crate) fn unacked_bytes(&self) -> usize {
        let budget = self.settings.unacked_bytes_max.clamp(1, Semaphore::MAX_PERMITS);
        budget.saturating_sub(self.budget.available_permits())
    }
}

/// Returns the topic's current metadata if a record names a partition beyond the `known` ones.
pub(super) async fn find_added_partition(
    client: &Client,
    settings: &Settings,
    known: usize,
    records: &[Record],
) -> Result<Option<Arc<TopicView>>, SendError> {
    let highest = records.iter().filter_map(|it| it.partition.or(settings.partition)).max();
    let Some(partition) = highest.filter(|it| *it as usize >= known) else { return Ok(None) };
    let (shared, topic) = (&client.shared, &settings.topic);
    let seen = match shared.metadata.cached(topic) {
        Some(view) if partition < view.partitions() => return Ok(Some(view)),
        cached => cached.map_or(0, |view| view.generation),
    };
    let deadline = shared.env.now() + settings.delivery_timeout;
    let found =
        shared.metadata.refresh_until(&shared.connections, &shared.config, topic, seen, deadline);
    found.await.map(Some).map_err(|refusal| SendError::Unroutable(refusal.into_not_written()))
}

/// Returns the error for an event whose partition is not among the topic's `count` partitions.
pub(super) fn no_such_partition(topic: &str, partition: u32, count: u32) -> SendError {
    let text =
        format!("topic '{topic}' has no partition {partition}: it has {count}, numbered from 0");
    SendError::Unroutable(Refusal::local(reason::UNKNOWN_PARTITION, Code::NotFound, text))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use highwater_testing::{Broker, soon};

    use super::*;

    #[tokio::test]
    async fn failure_is_reported_once_while_its_batch_is_still_registered() {
        let broker = Broker::start().await;
        let client = soon("connecting", Client::connect(&broker.servers())).await.unwrap();
        let producer = client.producer("orders").build();
        let completion = Arc::new(Completion::default());
        let shared = producer.handle.0.current();
        shared.unresolved.lock().insert(u64::MAX, Arc::clone(&completion));
        shared.failures.record(&SendError::Closed);
        completion.complete(Err(SendError::Closed));
        soon("flushing", producer.flush()).await.unwrap_err();
        // `boxed` also checks that the future is `Send`.
        soon("flushing again", producer.flush().boxed()).await.unwrap();
    }
}
