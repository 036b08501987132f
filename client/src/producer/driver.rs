//! A producer's background task: sends queued batches on streams to the leaders, retries, and
//! resolves tickets.
//!
//! `partition` has the ordering and sequence rules, and `shared` accepts events.
//!
//! Each iteration handles stream events, advances every active partition once
//! (`advance_partition`), then sleeps until the next event or deadline. Its cost grows with the
//! number of active partitions, not records.

mod keyless;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::v1;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Code;

use crate::alarm::Alarm;
use crate::config::Backoff;
use crate::error::{Refusal, SendError, reason};
use crate::metadata::{Leader, TopicView};
use crate::producer::accumulator::{BatchQueue, NextBatch, QueuedBatch};
use crate::producer::completion::BatchAck;
use crate::producer::partition::{Attempt, Partition, PendingBatch, ProducerIdentity};
use crate::producer::shared::Shared;
use crate::producer::stream::{Stream, StreamEvent};
use crate::refresher::{MetadataUpdate, Refresher, earliest};

/// How long a broker may exceed the request timeout before its stream is dropped.
const RESPONSE_GRACE: Duration = Duration::from_secs(1);
/// How long a batch may go unacknowledged before metadata is refreshed. A leader that is cut off
/// from its followers may still respond for other partitions.
const UNACKED_REFRESH_AFTER: Duration = Duration::from_secs(1);
/// How long a stream with batches in flight may be completely silent before metadata is refreshed.
/// The wait is shorter than an election, so it does not lengthen a failover, and longer than most
/// fsyncs on a busy disk.
const SILENT_REFRESH_AFTER: Duration = Duration::from_millis(300);
/// The idle time after which streams are closed, because a connection's streams are limited.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// The minimum interval between warnings about throttling.
const THROTTLE_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// The most stream events handled in one iteration.
const EVENTS_PER_TICK_MAX: usize = 256;

/// A stream to one broker, and its state.
struct BrokerStream {
    stream: Stream,
    address: Arc<str>,
    ready: bool,
    /// Whether the broker sent `Goodbye`. It still responds, but accepts no more batches.
    is_closing: bool,
    last_received: Instant,
}

/// The state of a producer's background task.
pub(crate) struct Driver {
    shared: Arc<Shared>,
    partitions: Vec<Partition>,
    leaders: Vec<Option<Leader>>,
    /// Partitions with batches queued or in flight.
    active: BTreeSet<u32>,
    /// The streams by id. Ids are never reused.
    streams: HashMap<u64, BrokerStream>,
    by_address: HashMap<Arc<str>, u64>,
    next_stream: u64,
    /// The backoff and next retry time of each address that could not be reached.
    address_backoffs: HashMap<Arc<str>, (Backoff, Instant)>,
    /// The partition and stream of each request in flight.
    requests: HashMap<u64, (u32, u64)>,
    next_request: u64,
    /// The bytes sent to the current partition for keyless records since it was chosen.
    keyless_bytes: usize,
    identity: Option<ProducerIdentity>,
    /// The fatal error, if any. Requests in flight still complete, but nothing more is sent.
    fatal_error: Option<Refusal>,
    /// The time at which the producer became idle.
    idle_since: Option<Instant>,
    /// When throttling was last logged.
    throttle_logged_at: Option<Instant>,
    refresher: Refresher,
    inbound_tx: mpsc::UnboundedSender<(u64, StreamEvent)>,
    inbound: mpsc::UnboundedReceiver<(u64, StreamEvent)>,
}

impl Drop for Driver {
    /// Fails all unresolved tickets. The runtime may drop the task at any time, and tickets must
    /// not wait forever.
    fn drop(&mut self) {
        self.shared.stop();
        for partition in &mut self.partitions {
            partition.fail_all(&Refusal::stopped("the producer"));
            for resolved in partition.take_resolved() {
                let (id, cost) = (resolved.id, resolved.cost);
                self.shared.resolve(id, &resolved.completion, cost, resolved.outcome);
            }
        }
        self.shared.fail_remaining();
    }
}

impl Driver {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        // The channel needs no bound: it holds one response for each request in flight.
        let (inbound_tx, inbound) = mpsc::unbounded_channel();
        let refresher = Refresher::new(shared.client.clone(), shared.settings.topic.clone());
        let identity = shared.settings.transaction.as_ref().map(|binding| binding.identity());
        Self {
            shared,
            partitions: Vec::new(),
            leaders: Vec::new(),
            active: BTreeSet::new(),
            streams: HashMap::new(),
            by_address: HashMap::new(),
            next_stream: 0,
            address_backoffs: HashMap::new(),
            requests: HashMap::new(),
            next_request: 0,
            keyless_bytes: 0,
            identity,
            fatal_error: None,
            idle_since: None,
            throttle_logged_at: None,
            refresher,
            inbound_tx,
            inbound,
        }
    }

    /// Runs until the producer is closed and everything is resolved.
    pub(crate) async fn run(mut self) {
        let mut events = Vec::with_capacity(EVENTS_PER_TICK_MAX);
        let mut alarm = Alarm::default();
        loop {
            let wake = self.tick();
            if self.shared.is_finished() {
                return;
            }
            tokio::select! {
                _count = self.inbound.recv_many(&mut events, EVENTS_PER_TICK_MAX) => {
                    let now = self.shared.client.shared.env.now();
                    for (stream, event) in events.drain(..) {
                        self.on_stream_event(stream, event, now);
                    }
                }
                result = self.refresher.next_result() => self.on_metadata(result),
                () = self.shared.wake.notified() => {}
                () = alarm.until(wake) => {}
            }
        }
    }

    /// Advances every active partition. Returns the next deadline.
    fn tick(&mut self) -> Option<Instant> {
        self.active.extend(self.shared.take_dirty());
        let now = self.shared.client.shared.env.now();
        // A sender's lookup may have found partitions that the driver does not know yet.
        let is_unknown = |number: &u32| *number as usize >= self.partitions.len();
        if self.partitions.is_empty() || self.active.last().is_some_and(is_unknown) {
            let metadata = &self.shared.client.shared.metadata;
            let cached = metadata.cached(&self.shared.settings.topic);
            match cached {
                Some(view) if !self.active.is_empty() => self.apply_metadata(&view),
                // This producer has not looked the topic up yet, and the cached view may be of a
                // deleted topic, so do not apply it.
                Some(view) => self.refresher.mark_seen(&view),
                None => {}
            }
        }
        let mut wake: Option<Instant> = None;
        let mut stalled = BTreeSet::new();
        for number in self.active.clone() {
            let next = self.advance_partition(number, now, &mut stalled);
            wake = earliest(wake, next);
            self.resolve_tickets(number);
        }
        for stream in stalled {
            let text = format!("no response within {:?}", self.attempt_timeout());
            self.drop_stream(stream, &Refusal::connection(text));
            // Run another iteration now, to schedule the retries after the backoff that
            // `drop_stream` set.
            wake = Some(now);
        }
        if self.active.is_empty() && self.shared.is_lookup_requested() {
            self.refresher.request_refresh();
            return self.refresher.tick(now);
        }
        if self.active.is_empty() {
            // An idle producer needs no metadata.
            return self.close_idle_streams(now);
        }
        self.idle_since = None;
        earliest(wake, self.refresher.tick(now))
    }

    /// Closes the streams after `IDLE_MAX`. Returns when that is due.
    fn close_idle_streams(&mut self, now: Instant) -> Option<Instant> {
        if self.streams.is_empty() {
            return None;
        }
        let until = *self.idle_since.get_or_insert(now) + IDLE_MAX;
        if now < until {
            return Some(until);
        }
        self.close_streams();
        None
    }

    fn close_streams(&mut self) {
        self.streams.clear();
        self.by_address.clear();
        self.requests.clear();
    }

    fn attempt_timeout(&self) -> Duration {
        self.shared.settings.request_timeout + RESPONSE_GRACE
    }

    /// Advances one partition as far as possible. Returns its next deadline.
    fn advance_partition(
        &mut self,
        number: u32,
        now: Instant,
        stalled: &mut BTreeSet<u64>,
    ) -> Option<Instant> {
        let after = self.shared.settings.delivery_timeout;
        let attempt_timeout = self.attempt_timeout();
        let Some(partition) = self.partitions.get_mut(number as usize) else {
            self.refresher.request_refresh();
            return None;
        };
        let throttled_until = self.shared.throttled_until(now);
        if throttled_until.is_none() {
            partition.expire(now, after);
        }
        if let Some(refusal) = &self.fatal_error {
            partition.fail_unsent(refusal);
        }
        if throttled_until.is_none() {
            self.expire_queued(number, now);
        }
        let queued = self.shared.with_queue(number, |queue| queue.oldest()).flatten();
        let reroute_at = queued.and_then(|since| self.reroute_stuck_keyless(number, since, now));
        let queued_until = queued.map(|since| since + after);
        let partition = self.partitions.get_mut(number as usize)?;
        if let Some(refusal) = partition.fenced.clone() {
            partition.fail_all(&refusal);
            self.fail_queued(number, &refusal);
            return None;
        }
        let is_done = !partition.is_recovering() || self.fatal_error.is_some();
        if partition.is_idle() && queued_until.is_none() && is_done {
            self.active.remove(&number);
            return None;
        }
        let mut deadline = throttled_until;
        if throttled_until.is_none() {
            stalled.extend(partition.stalled_stream(now, attempt_timeout));
            deadline = earliest(partition.next_deadline(attempt_timeout), queued_until);
        }
        deadline = earliest(deadline, reroute_at);
        if let Some(sent) = partition.oldest_sent() {
            let last_received =
                self.streams.get(&sent.stream).map_or(sent.at, |broker| broker.last_received);
            let suspect_at = (sent.at + UNACKED_REFRESH_AFTER)
                .min(sent.at.max(last_received) + SILENT_REFRESH_AFTER);
            if suspect_at <= now {
                self.refresher.request_refresh();
            } else {
                deadline = earliest(deadline, Some(suspect_at));
            }
        }
        if partition.is_recovering() {
            if partition.has_outstanding_responses() || self.fatal_error.is_some() {
                return deadline;
            }
            if let Some(retry_at) =
                partition.retry_at.filter(|at| *at > now && !partition.is_idle())
            {
                return earliest(deadline, Some(retry_at));
            }
            if let Err(refusal) = partition.end_recovery() {
                // Report the batches that caused the failure before those that it affects.
                self.resolve_tickets(number);
                self.poison(&refusal);
                return None;
            }
            // A batch that has just failed may take its successor with it.
            self.resolve_tickets(number);
            if self.partitions.get(number as usize)?.is_recovering() {
                return Some(now);
            }
        }
        match self.route_to_leader(number, now) {
            Route::Ready(stream) => earliest(deadline, self.send(number, stream, now)),
            Route::NotBefore(at) => earliest(deadline, Some(at)),
            Route::Waiting => deadline,
        }
    }

    /// Returns the stream to a partition's leader, and opens one if necessary.
    fn route_to_leader(&mut self, number: u32, now: Instant) -> Route {
        let Some(leader) = self.leaders.get(number as usize).cloned().flatten() else {
            self.refresher.request_refresh();
            return Route::Waiting;
        };
        if let Some(id) = self.by_address.get(&leader.address) {
            return match self.streams.get(id) {
                Some(broker) if broker.is_closing => {
                    self.refresher.request_refresh();
                    Route::Waiting
                }
                Some(broker) if broker.ready => Route::Ready(*id),
                _ => Route::Waiting,
            };
        }
        if let Some((_, retry_at)) = self.address_backoffs.get(&leader.address)
            && *retry_at > now
        {
            self.refresher.request_refresh();
            return Route::NotBefore(*retry_at);
        }
        // Open no further streams until the first is ready: it obtains the producer id that the
        // others must use.
        let needs_producer_id = self.shared.settings.idempotent && self.identity.is_none();
        if !(needs_producer_id && self.streams.values().any(|broker| !broker.ready)) {
            self.open(leader.address, now);
        }
        Route::Waiting
    }

    fn open(&mut self, address: Arc<str>, now: Instant) {
        let client = &self.shared.client;
        let init = v1::ProduceInit {
            client: Some(client.shared.connections.client_info()),
            producer_id: self.identity.map_or(0, |identity| identity.producer_id),
            idempotent: self.shared.settings.idempotent,
        };
        self.next_stream += 1;
        let id = self.next_stream;
        let (settings, inbound) = (&self.shared.settings, self.inbound_tx.clone());
        let stream = Stream::open(client, address.clone(), init, settings, id, inbound);
        self.by_address.insert(address.clone(), id);
        self.streams.insert(
            id,
            BrokerStream { stream, address, ready: false, is_closing: false, last_received: now },
        );
    }

    /// Sends a partition's retries and ready batches. Returns when a lingering batch is due.
    fn send(&mut self, number: u32, stream: u64, now: Instant) -> Option<Instant> {
        loop {
            let partition = self.partitions.get_mut(number as usize)?;
            if partition.next_unsent().is_none() {
                if !partition.can_send_new_batch() {
                    return None;
                }
                match self.shared.take(number, now, partition.is_idle()) {
                    NextBatch::Batch(queued) => {
                        self.spread_keyless(number, queued.builder.estimated_bytes());
                        self.add(number, queued);
                    }
                    NextBatch::NotBefore(at) => return Some(at),
                    NextBatch::WhenIdle | NextBatch::Nothing => return None,
                }
                continue;
            }
            let request_id = self.next_request;
            let pending = partition.next_unsent()?;
            pending.sent = Some(Attempt { stream, request_id, at: now });
            let settings = &self.shared.settings;
            let timeout_ms = settings.request_timeout.as_millis();
            let batch = v1::ProduceBatch {
                request_id,
                topic: settings.topic.clone(),
                topic_id: self.shared.topic_id(),
                partition: number,
                acks: v1::Acks::from(settings.acks).into(),
                batch: pending.batch.clone(),
                timeout_ms: u32::try_from(timeout_ms).unwrap_or(u32::MAX),
            };
            let conditions = pending.terms.as_ref().map(|terms| terms.conditions.clone());
            self.next_request += 1;
            self.requests.insert(request_id, (number, stream));
            if let Some(broker) = self.streams.get(&stream) {
                broker.stream.send(batch, conditions);
            }
        }
    }

    /// Encodes a queued batch and adds it to the partition's pending batches.
    fn add(&mut self, number: u32, mut queued: QueuedBatch) {
        if let Some(error) = queued.terms.as_ref().and_then(|terms| terms.inherited_error(false)) {
            return self.shared.fail_queued(vec![queued], &error);
        }
        let Some(partition) = self.partitions.get_mut(number as usize) else { return };
        if let Some(binding) = &self.shared.settings.transaction {
            partition.join_transaction(binding.identity());
            queued.builder.set_transactional(true);
        }
        if let Some(producer_identity) = self.identity {
            let (ProducerIdentity { producer_id, epoch }, sequence) =
                partition.stamp(producer_identity);
            queued.builder.set_producer(producer_id, epoch, sequence);
        }
        let is_keyed = queued.terms.as_ref().is_some_and(|terms| terms.is_keyed());
        let record_count = if is_keyed { 0 } else { queued.builder.record_count() };
        let batch = match queued.builder.build() {
            Ok(batch) => batch,
            Err(error) => {
                let error = SendError::InvalidRecord { source: Arc::new(error) };
                self.shared.fail_queued(vec![queued], &error);
                return;
            }
        };
        let QueuedBatch { id, builder, completion, cost, since, terms } = queued;
        partition.add(PendingBatch {
            id,
            completion,
            cost,
            deadline: since + self.shared.settings.delivery_timeout,
            record_count,
            batch,
            terms,
            sent: None,
            is_in_doubt: false,
            is_sequence_rejected: false,
            outcome: None,
            last_error: None,
        });
        self.shared.recycle(number, builder);
    }

    /// Fails the queued batches whose delivery timeout has expired.
    fn expire_queued(&mut self, number: u32, now: Instant) {
        let after = self.shared.settings.delivery_timeout;
        let Some(latest) = now.checked_sub(after) else { return };
        let old =
            self.shared.with_queue(number, |queue| queue.take_older(latest)).unwrap_or_default();
        if !old.is_empty() {
            let last =
                self.partitions.get(number as usize).and_then(|known| known.last_error.clone());
            let error = SendError::TimedOut { after, may_have_been_written: false, last };
            self.shared.fail_queued(old, &error);
        }
    }

    fn fail_queued(&mut self, number: u32, refusal: &Refusal) {
        let batches = self.shared.with_queue(number, BatchQueue::take_all).unwrap_or_default();
        let refusal = refusal.clone();
        let error = SendError::Refused { refusal, may_have_been_written: false };
        self.shared.fail_queued(batches, &error);
    }

    /// Passes a partition's resolved batches on to their tickets.
    fn resolve_tickets(&mut self, number: u32) {
        let Some(partition) = self.partitions.get_mut(number as usize) else { return };
        loop {
            for resolved in partition.take_resolved() {
                let (id, cost) = (resolved.id, resolved.cost);
                self.shared.resolve(id, &resolved.completion, cost, resolved.outcome);
            }
            if !partition.fail_if_predecessor_failed() {
                return;
            }
        }
    }

    fn on_stream_event(&mut self, stream: u64, event: StreamEvent, now: Instant) {
        let Some(broker) = self.streams.get_mut(&stream) else {
            // The stream was already dropped, and its batches are retried elsewhere.
            return;
        };
        broker.last_received = now;
        match event {
            StreamEvent::Opened(opened) => self.on_opened(stream, &opened),
            StreamEvent::Ack(ack) => self.on_ack(stream, &ack),
            StreamEvent::Failure(failure) => self.on_failure(failure),
            StreamEvent::Goodbye => {
                if let Some(broker) = self.streams.get_mut(&stream) {
                    broker.is_closing = true;
                }
                self.refresher.request_refresh();
            }
            StreamEvent::Lost(refusal) => {
                self.drop_stream(stream, &refusal);
                self.refresher.request_refresh();
            }
        }
    }

    fn on_opened(&mut self, stream: u64, opened: &v1::ProduceInitialized) {
        let Some(broker) = self.streams.get_mut(&stream) else { return };
        broker.ready = true;
        self.address_backoffs.remove(&broker.address);
        self.shared.limit_batches(opened.batch_bytes_max as usize);
        if self.shared.settings.idempotent && self.identity.is_none() {
            let epoch = i16::try_from(opened.producer_epoch).unwrap_or(i16::MAX);
            let identity = ProducerIdentity { producer_id: opened.producer_id, epoch };
            self.identity = Some(identity);
            let identified = self
                .partitions
                .iter_mut()
                .try_for_each(|partition| partition.assign_identity(identity));
            if let Err(error) = identified {
                self.poison(&Refusal::local(reason::INTERNAL, Code::Internal, error.to_string()));
            }
        }
    }

    fn log_throttled(&mut self, pause_ms: u32) {
        let now = self.shared.client.shared.env.now();
        if self.throttle_logged_at.is_none_or(|last| now >= last + THROTTLE_LOG_INTERVAL) {
            self.throttle_logged_at = Some(now);
            let topic = &self.shared.settings.topic;
            tracing::warn!(
                topic,
                pause_ms,
                "publishing is throttled: the user's quota is exceeded"
            );
        }
    }

    fn on_ack(&mut self, stream: u64, ack: &v1::ProduceAck) {
        let Some((number, _)) = self.requests.get(&ack.request_id).copied() else { return };
        if ack.partition != number || ack.base_offset < 0 {
            let text = format!("invalid acknowledgement: {ack:?}");
            self.drop_stream(stream, &Refusal::connection(text));
            return;
        }
        self.requests.remove(&ack.request_id);
        if ack.throttled_ms > 0 {
            self.log_throttled(ack.throttled_ms);
            let pause = Duration::from_millis(ack.throttled_ms.into());
            let until = self.shared.client.shared.env.now() + pause + self.attempt_timeout();
            self.shared.set_throttled_until(until);
        }
        let Some(partition) = self.partitions.get_mut(number as usize) else { return };
        partition.on_ack(
            ack.request_id,
            BatchAck {
                partition: number,
                base_offset: ack.base_offset,
                epoch: ack.leader_epoch,
                duplicate: ack.duplicate,
                reached: ack.reached().into(),
                append_time_ms: ack.append_time_ms,
            },
        );
        self.resolve_tickets(number);
    }

    fn on_failure(&mut self, failure: v1::ProduceFailure) {
        let Some((number, _)) = self.requests.remove(&failure.request_id) else { return };
        let mut refusal = Refusal::from_detail(&failure.error.unwrap_or_default());
        let hint = refusal.leader_hint();
        tracing::debug!(partition = number, %refusal, "batch not accepted");
        if refusal.is_topic_gone() && self.fatal_error.is_none() {
            if refusal.reason() == reason::TOPIC_ID_MISMATCH && self.may_have_written() {
                let refusal = self.topic_recreated_error();
                self.poison(&refusal);
            } else {
                // Retry: the node may be stale, and a producer that has written nothing can switch
                // to a re-created topic.
                refusal = refusal.into_retriable();
            }
        }
        let Some(partition) = self.partitions.get_mut(number as usize) else { return };
        let is_recovery_started = partition.on_failure(failure.request_id, refusal);
        let is_first_failure = is_recovery_started && partition.backoff.failures() == 0;
        if is_recovery_started {
            self.schedule_retry(number);
        }
        self.resolve_tickets(number);
        self.rotate_keyless(number);
        let metadata = &self.shared.client.shared.metadata;
        let address = hint.as_ref().and_then(|it| metadata.address_of(it.node_id, &it.address));
        if let (Some(hint), Some(address)) = (hint, address)
            && let Some(slot) = self.leaders.get_mut(number as usize)
        {
            let is_other_address = slot.as_ref().is_none_or(|leader| leader.address != address);
            let epoch = slot.as_ref().map_or(0, |leader| leader.epoch);
            *slot = Some(Leader { node_id: hint.node_id, epoch, address });
            // Follow the first hint immediately. Back off for later ones, which may be a redirect
            // loop.
            if is_first_failure
                && is_other_address
                && let Some(partition) = self.partitions.get_mut(number as usize)
            {
                partition.retry_at = None;
                return;
            }
        }
        self.refresher.request_refresh();
    }

    /// Schedules the retry of a partition that has started to recover.
    fn schedule_retry(&mut self, number: u32) {
        let shared = &self.shared.client.shared;
        if let Some(partition) = self.partitions.get_mut(number as usize) {
            partition.retry_at =
                Some(partition.backoff.record_failure(&shared.config.retry, &shared.env));
        }
    }

    /// Drops a stream. The batches in flight on it are now in doubt: they may have been written.
    fn drop_stream(&mut self, stream: u64, refusal: &Refusal) {
        let Some(broker) = self.streams.remove(&stream) else { return };
        tracing::debug!(address = %broker.address, %refusal, "produce stream lost");
        if self.by_address.get(&broker.address) == Some(&stream) {
            self.by_address.remove(&broker.address);
        }
        let shared = &self.shared.client.shared;
        if !broker.is_closing {
            let now = shared.env.now();
            let entry = self.address_backoffs.entry(broker.address.clone());
            let (backoff, retry_at) = entry.or_insert_with(|| (Backoff::default(), now));
            *retry_at = backoff.record_failure(&shared.config.retry, &shared.env);
        }
        self.requests.retain(|_, (_, request_stream)| *request_stream != stream);
        for number in self.active.clone() {
            let Some(partition) = self.partitions.get_mut(number as usize) else { continue };
            if partition.on_stream_lost(stream, refusal) {
                self.schedule_retry(number);
            }
            self.resolve_tickets(number);
        }
        // Record the error for partitions that were only waiting for the stream, so that their
        // timeouts can report it.
        for number in &self.active {
            let Some(partition) = self.partitions.get_mut(*number as usize) else { continue };
            let leader = self.leaders.get(*number as usize).and_then(Option::as_ref);
            if leader.is_some_and(|leader| leader.address == broker.address) {
                partition.last_error.get_or_insert_with(|| refusal.clone());
            }
        }
    }

    fn on_metadata(&mut self, result: Result<Arc<TopicView>, Refusal>) {
        match self.refresher.classify(result) {
            MetadataUpdate::View(view) => self.apply_metadata(&view),
            MetadataUpdate::Gone(refusal) => self.poison(&refusal),
            MetadataUpdate::Failed(refusal) => {
                for partition in &mut self.partitions {
                    partition.last_error.get_or_insert_with(|| refusal.clone());
                }
            }
        }
    }

    /// Applies the topic's current partitions and leaders.
    fn apply_metadata(&mut self, view: &TopicView) {
        self.refresher.mark_seen(view);
        if self.fatal_error.is_some()
            || !(self.shared.apply_metadata(view) || self.change_topic(view))
        {
            return;
        }
        while self.partitions.len() < view.leaders.len() {
            let settings = &self.shared.settings;
            self.partitions.push(Partition::new(settings.idempotent, settings.retries_disk_full));
        }
        let mut moved = Vec::new();
        self.leaders.resize(self.partitions.len(), None);
        for ((slot, new), number) in self.leaders.iter_mut().zip(&view.leaders).zip(0..) {
            let stale = match (&slot, new) {
                (Some(old), Some(new)) => old.epoch > new.epoch,
                _ => false,
            };
            if slot != new && !stale {
                let old = std::mem::replace(slot, new.clone());
                moved.push((number, old));
            }
        }
        for (number, old) in moved {
            self.refresher.reset_backoff();
            let moved_away = match (&old, &self.leaders[number as usize]) {
                (Some(old), Some(new)) => old.address != new.address,
                _ => false,
            };
            if let Some(old) = old.filter(|_| moved_away && self.shared.settings.idempotent) {
                self.abandon_attempts(number, &old.address);
            }
            if let Some(partition) = self.partitions.get_mut(number as usize) {
                // The backoff does not apply to a new leader.
                partition.retry_at = None;
            }
        }
    }

    /// Stops waiting for a former leader's responses, since it may be cut off. The new leader
    /// deduplicates whatever the former one wrote.
    fn abandon_attempts(&mut self, number: u32, address: &Arc<str>) {
        let Some(stream) = self.by_address.get(address).copied() else { return };
        self.requests.retain(|_, (partition, request_stream)| {
            !(*partition == number && *request_stream == stream)
        });
        let text = format!("{address} no longer leads the partition");
        let refusal = Refusal::local(reason::NOT_LEADER, Code::Unavailable, text);
        if let Some(partition) = self.partitions.get_mut(number as usize) {
            partition.on_stream_lost(stream, &refusal);
        }
        self.resolve_tickets(number);
    }

    /// Returns whether this producer may have written anything to the topic.
    fn may_have_written(&self) -> bool {
        self.partitions.iter().any(Partition::may_have_written)
    }

    fn topic_recreated_error(&self) -> Refusal {
        let topic = &self.shared.settings.topic;
        let text = format!(
            "topic '{topic}' was deleted and created again; later events go to the new one"
        );
        Refusal::local(reason::TOPIC_ID_MISMATCH, Code::FailedPrecondition, text)
    }

    /// Switches to a re-created topic if nothing has been written yet. Otherwise ends this
    /// incarnation of the producer (see `incarnations`) and returns false.
    ///
    /// Switching also discards the producer id: the topic may be in a new cluster, where another
    /// producer has that id. A transactional producer cannot do that, and never switches. Nor
    /// does one with conditions, which refer to the old topic's log.
    fn change_topic(&mut self, view: &TopicView) -> bool {
        let may_have_written = self.may_have_written();
        let settings = &self.shared.settings;
        let is_bound = settings.transaction.is_some() || settings.is_conditional;
        if may_have_written || is_bound || !self.shared.change_topic(view) {
            let refusal = self.topic_recreated_error();
            // If nothing was written, the error is retriable: events that are sent again go to the
            // new topic, and are partitioned by its count.
            self.poison(&if may_have_written { refusal } else { refusal.into_retriable() });
            return false;
        }
        self.close_streams();
        self.identity = None;
        self.leaders.clear();
        self.partitions.iter_mut().for_each(Partition::change_topic);
        self.shared.apply_metadata(view)
    }

    /// Ends this incarnation with a fatal error, which fails every unsent and future event.
    fn poison(&mut self, refusal: &Refusal) {
        self.fatal_error.get_or_insert_with(|| refusal.clone());
        self.shared.poison(refusal);
        for number in 0..self.partitions.len() {
            let Ok(number) = u32::try_from(number) else { break };
            if let Some(partition) = self.partitions.get_mut(number as usize) {
                partition.fail_unsent(refusal);
            }
            self.resolve_tickets(number);
        }
    }
}

/// The availability of a stream to a partition's leader.
enum Route {
    /// The stream with this id is ready.
    Ready(u64),
    /// The leader was unreachable, and is not tried again before this time.
    NotBefore(Instant),
    /// The partition must wait for metadata, or for a stream to open.
    Waiting,
}
