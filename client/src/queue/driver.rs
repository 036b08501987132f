//! The background task of a queue consumer: pulls messages while the application has capacity,
//! sends settlements and extensions, and follows the partitions' leaders.

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::queue::isolation_window;
use highwater_wire::v1;
use highwater_wire::v1::work_request::Message as Request;
use highwater_wire::v1::work_response::Message as Response;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::Code;

use super::error::{QueueError, topic_deleted};
use super::locks::{Action, LockId, Locks, Reply, Validity};
use super::nodes::{Nodes, SLOW_RESPONSE};
use super::stream::{StreamEvent, StreamId};
use super::types::Queue;
use crate::alarm::Alarm;
use crate::client::Client;
use crate::error::{Refusal, reason};
use crate::metadata::TopicView;
use crate::record::Event;
use crate::refresher::{MetadataUpdate, Refresher, earliest};

/// The interval between checks of the locks and streams, and that of a consumer that is connected
/// and holds nothing.
const TICK: Duration = Duration::from_millis(25);
const IDLE_TICK: Duration = Duration::from_millis(500);
/// While this many settle requests await their commit, further settlements collect until a response
/// or the next tick. A fast consumer would otherwise send one request for each message.
const PIPELINED_REQUESTS_MAX: usize = 16;
/// Up to this many acknowledgements that nothing waits for are sent with the next tick. Each request
/// costs the leader a sync, which delays the partition's publishers.
const DEFERRED_ACKS_MAX: usize = 64;
/// With a lower `unacked_max`, deferred acknowledgements could hold deliveries back.
const UNACKED_MAX_TO_DEFER: u32 = 1_000;
/// How long to wait for the brokers to end the streams, once everything is settled.
const STREAM_END_TIMEOUT: Duration = Duration::from_secs(1);

/// A consumer's settings.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) in_flight_max: usize,
    /// The number of messages left to receive, if that is limited.
    pub(super) remaining: Option<u64>,
    pub(super) stops_when_empty: bool,
    pub(super) stall_timeout: Duration,
    pub(super) on_deleted_events: Option<fn(&str, u32, i64)>,
}

/// A request from the application.
#[derive(Debug)]
pub(super) enum Command {
    Settle(LockId, Action, Option<Reply>),
    SetInFlightMax(usize),
    /// Stops pulling. The driver exits once every message is settled.
    Stop,
    /// Also releases every message, and replies when the driver exits.
    Close(Reply),
}

/// A message that the application's stream has not yielded yet.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) event: Event,
    pub(super) delivery_count: u32,
    pub(super) lock: LockId,
    pub(super) validity: Validity,
}

/// The next item of the application's stream.
#[derive(Debug)]
pub(super) enum Item {
    Message(Received),
    /// A report of lost messages, with its lock.
    Missed(QueueError, LockId),
    Error(QueueError),
    End,
}

/// The state of a consumer's task.
pub(super) struct Driver {
    client: Client,
    queue: String,
    topic: Arc<str>,
    partitions: u32,
    settings: Settings,
    locks: Locks,
    nodes: Nodes,
    refresher: Refresher,
    inbound: mpsc::UnboundedReceiver<(StreamId, StreamEvent)>,
    /// `None` once the application's stream has ended.
    items: Option<mpsc::UnboundedSender<Item>>,
    /// Notified when the first node accepts or finally rejects the consumer.
    accepted: Option<Reply>,
    /// The deadline and the caller of `close`.
    closing: Option<(Instant, Reply)>,
    /// Until when pulls pause for a message that two lost workers held. It runs alone, so that it
    /// cannot use up the deliveries of others. The pause has a deadline, because it can hang.
    alone_until: Option<Instant>,
    /// Since when a partition has had no stream, or since that was last reported.
    unserved_since: Option<Instant>,
    last_error: Option<Refusal>,
    next_tick: Instant,
    /// Whether no delivery depends on an acknowledgement, by the queue's settings at the start.
    may_defer_acks: bool,
    /// How many of the unsent actions can wait for the next tick.
    deferred_acks: usize,
}

impl Driver {
    pub(super) fn new(
        client: &Client,
        queue: &Queue,
        open: v1::WorkOpen,
        settings: Settings,
        items: mpsc::UnboundedSender<Item>,
        accepted: Reply,
    ) -> Self {
        // Every response but a heartbeat follows a request, which bounds the channel.
        let (inbound_tx, inbound) = mpsc::unbounded_channel();
        let unacked_max = queue.settings.get("unacked_max").and_then(|it| it.parse::<u32>().ok());
        let is_unordered = queue.settings.get("order").is_some_and(|order| order == "none");
        Self {
            may_defer_acks: is_unordered && unacked_max >= Some(UNACKED_MAX_TO_DEFER),
            deferred_acks: 0,
            client: client.clone(),
            queue: queue.name.clone(),
            topic: queue.topic.as_str().into(),
            partitions: queue.partitions,
            settings,
            locks: Locks::default(),
            nodes: Nodes::new(client.clone(), open, inbound_tx),
            refresher: Refresher::new(client.clone(), queue.topic.clone()),
            inbound,
            items: Some(items),
            accepted: Some(accepted),
            closing: None,
            alone_until: None,
            unserved_since: None,
            last_error: None,
            next_tick: client.shared.env.now(),
        }
    }

    pub(super) async fn run(mut self, mut commands: mpsc::UnboundedReceiver<Command>) {
        let env = self.client.shared.env.clone();
        let mut alarm = Alarm::default();
        let mut has_senders = true;
        loop {
            let now = env.now();
            if now >= self.next_tick {
                self.tick(now);
                self.send_actions(now);
            } else if self.locks.requests_in_flight() < PIPELINED_REQUESTS_MAX && !self.can_defer()
            {
                self.send_actions(now);
            }
            self.pull(now);
            let is_overdue = self.closing.as_ref().is_some_and(|(deadline, _)| now >= *deadline);
            if is_overdue || self.has_no_work() {
                break;
            }
            let wake_at = earliest(self.refresher.tick(now), Some(self.next_tick));
            let outcome = tokio::select! {
                command = commands.recv(), if has_senders => {
                    has_senders = command.is_some();
                    self.on_command(command.unwrap_or(Command::Stop), env.now());
                    Ok(())
                }
                Some((stream, event)) = self.inbound.recv() => self.on_stream(stream, event, env.now()),
                result = self.refresher.next_result() => self.on_metadata(result),
                () = alarm.until(wake_at) => Ok(()),
            };
            // Settlements that arrived meanwhile share a request.
            let now = env.now();
            while let Ok(command) = commands.try_recv() {
                self.on_command(command, now);
            }
            if let Err(refusal) = outcome {
                return self.fail(refusal);
            }
        }
        self.shut_down().await;
    }

    fn has_no_work(&self) -> bool {
        self.items.is_none() && self.locks.is_empty() && !self.nodes.is_pulling()
    }

    fn on_command(&mut self, command: Command, now: Instant) {
        match command {
            Command::Settle(lock, action, reply) => {
                let is_awaited = reply.as_ref().is_some_and(|reply| !reply.is_closed());
                self.deferred_acks += usize::from(!is_awaited && action == Action::ACKNOWLEDGE);
                self.locks.settle(lock, action, reply, now);
            }
            Command::SetInFlightMax(messages) => self.settings.in_flight_max = messages,
            Command::Stop => self.end_stream(),
            Command::Close(reply) => {
                self.end_stream();
                self.locks.release_all(now);
                self.closing = Some((now + self.client.shared.config.request_timeout, reply));
            }
        }
    }

    fn end_stream(&mut self) {
        self.emit(Item::End);
        if self.items.take().is_some() {
            self.nodes.cancel_pulls();
        }
    }

    /// Passes an item to the application. Returns false if its stream has ended or was dropped.
    fn emit(&self, item: Item) -> bool {
        self.items.as_ref().is_some_and(|items| items.send(item).is_ok())
    }

    fn on_metadata(&mut self, result: Result<Arc<TopicView>, Refusal>) -> Result<(), Refusal> {
        match self.refresher.classify(result) {
            // If the topic was created again, its leaders report that the queue's is deleted.
            MetadataUpdate::View(view) => {
                self.nodes.set_leaders(&view);
                self.nodes.connect(self.client.shared.env.now());
            }
            MetadataUpdate::Failed(refusal) => self.last_error = Some(refusal),
            MetadataUpdate::Gone(_) => return Err(topic_deleted(&self.topic)),
        }
        Ok(())
    }

    fn on_stream(
        &mut self,
        stream: StreamId,
        event: StreamEvent,
        now: Instant,
    ) -> Result<(), Refusal> {
        let Some(link) = self.nodes.on_response(stream, now) else { return Ok(()) };
        match event {
            Ok(Response::Heartbeat(_)) => {}
            Ok(Response::Ready(_)) => link.is_ready = true,
            Ok(Response::Assignment(assignment)) => {
                let partitions = assignment.queue.map_or(0, |queue| queue.partition_count);
                self.partitions = self.partitions.max(partitions);
                self.nodes.assign(stream, &assignment.partitions, now);
                _ = self.accepted.take().map(|accepted| accepted.send(Ok(())));
                // Report the locks of partitions that have moved here.
                self.next_tick = now;
            }
            Ok(Response::Delivery(delivery)) => {
                let Some(pull) = link.pull.take() else { return Ok(()) };
                let count = delivery.messages.len();
                link.is_ready |= count >= pull.count || delivery.must_drain;
                link.is_ready |= count > 0 && self.settings.stops_when_empty;
                link.is_flowing = count > 0 && !self.settings.stops_when_empty;
                self.on_delivery(stream, delivery, pull.sent_at, now);
            }
            Ok(Response::Settled(settled)) => {
                // An acknowledgement may have unblocked the next message with its key.
                link.is_ready |= self.settings.stops_when_empty;
                if let Some(refusal) = self.locks.on_settled(settled, now) {
                    self.last_error = Some(refusal);
                    self.refresher.request_refresh();
                }
                self.end_isolation(now);
            }
            Err(refusal) => return self.on_stream_ended(stream, refusal, now),
        }
        Ok(())
    }

    fn on_stream_ended(
        &mut self,
        stream: StreamId,
        refusal: Refusal,
        now: Instant,
    ) -> Result<(), Refusal> {
        tracing::debug!(queue = self.queue, %refusal, "a work stream has ended");
        self.locks.on_stream_ended(stream);
        if self.nodes.remove(stream, &refusal, now) {
            return Err(refusal);
        }
        self.last_error = Some(refusal);
        self.next_tick = now;
        Ok(())
    }

    fn on_delivery(
        &mut self,
        stream: StreamId,
        delivery: v1::WorkDelivery,
        pulled_at: Instant,
        now: Instant,
    ) {
        let duration = Duration::from_millis(delivery.lock_ms);
        for reset in &delivery.resets {
            let Some(receipt) = reset.receipt else { continue };
            let (lock, _) = self.locks.insert(receipt, duration, stream, pulled_at);
            self.report_loss(reset, lock, now);
        }
        for v1::QueueMessage { receipt, record, delivery_count } in delivery.messages {
            let Some((receipt, record)) = receipt.zip(record) else { continue };
            // The capacity may have shrunk, or gone to another node, since the pull was sent.
            let is_wanted = self.capacity() > 0;
            let (lock, validity) = self.locks.insert(receipt, duration, stream, pulled_at);
            let event = Event::fetched(&self.topic, receipt.partition, record);
            let received = Received { event, delivery_count, lock, validity };
            if !(is_wanted && self.emit(Item::Message(received))) {
                self.locks.settle(lock, Action::RELEASE, None, now);
            } else if let Some(remaining) = &mut self.settings.remaining {
                *remaining -= 1;
            }
        }
        if delivery.must_drain {
            self.alone_until = self.alone_until.max(Some(now + isolation_window(duration)));
        }
        self.next_tick = self.next_tick.min(now + TICK);
    }

    fn report_loss(&mut self, reset: &v1::QueueReset, lock: LockId, now: Instant) {
        let &v1::QueueReset { partition, count, next_offset, .. } = reset;
        if let Some(report) = self.settings.on_deleted_events {
            report(&self.topic, partition, next_offset);
            return self.locks.settle(lock, Action::ACKNOWLEDGE, None, now);
        }
        let refusal = Refusal::local(reason::EVENTS_MISSED, Code::DataLoss, "events are gone");
        let queue = self.queue.clone();
        let error = QueueError::Missed { queue, partition, count, next_offset, refusal };
        if !self.emit(Item::Missed(error, lock)) {
            self.locks.settle(lock, Action::RELEASE, None, now);
        }
    }

    /// Returns how many more messages the application can take now.
    fn capacity(&self) -> usize {
        let Settings { in_flight_max, remaining, .. } = self.settings;
        if self.items.is_none() || self.alone_until.is_some() {
            return 0;
        }
        let remaining = remaining.and_then(|count| usize::try_from(count).ok());
        in_flight_max.saturating_sub(self.locks.held()).min(remaining.unwrap_or(usize::MAX))
    }

    fn end_isolation(&mut self, now: Instant) {
        self.alone_until.take_if(|until| *until <= now || self.locks.are_all_lost());
    }

    /// Returns whether all unsent actions can wait for the next tick.
    fn can_defer(&self) -> bool {
        let is_running = self.items.is_some() && !self.settings.stops_when_empty;
        self.may_defer_acks
            && is_running
            && self.alone_until.is_none()
            && (self.locks.unsent()..DEFERRED_ACKS_MAX).contains(&self.deferred_acks)
    }

    fn send_actions(&mut self, now: Instant) {
        self.deferred_acks = 0;
        let nodes = &self.nodes;
        for (stream, settle) in self.locks.take_requests(now, |partition| nodes.route(partition)) {
            nodes.send(stream, Request::Settle(settle));
        }
    }

    /// Requests messages for the spare capacity, or ends the stream if it has reached its limit.
    fn pull(&mut self, now: Instant) {
        let is_empty = self.settings.stops_when_empty
            && self.locks.is_empty()
            && self.nodes.are_exhausted()
            && self.unserved_partition().is_none();
        if is_empty || self.settings.remaining == Some(0) {
            self.end_stream();
        }
        if self.alone_until.is_none() {
            self.nodes.pull(self.capacity(), self.locks.holds_valid(), now);
        }
    }

    fn unserved_partition(&self) -> Option<u32> {
        (0..self.partitions).find(|partition| self.nodes.route(*partition).is_none())
    }

    /// Checks the streams and locks, and looks for new leaders if anything is amiss.
    fn tick(&mut self, now: Instant) {
        for stream in self.nodes.useless_streams(now) {
            let silence = Refusal::connection("the leader does not respond");
            // Only an error that is not retriable stops the consumer.
            _ = self.on_stream_ended(stream, silence, now);
        }
        self.nodes.connect(now);
        let nodes = &self.nodes;
        self.locks.tick(now, |partition| nodes.route(partition));
        self.end_isolation(now);
        let unserved = self.unserved_partition();
        self.report_stall(unserved, now);
        let is_slow = self.locks.oldest_request().is_some_and(|at| now >= at + SLOW_RESPONSE);
        let is_amiss = unserved.is_some() || is_slow || self.nodes.has_suspect(now);
        if is_amiss {
            self.refresher.request_refresh();
        } else {
            self.refresher.reset_backoff();
        }
        self.next_tick = now + if is_amiss || !self.locks.is_empty() { TICK } else { IDLE_TICK };
    }

    fn report_stall(&mut self, unserved: Option<u32>, now: Instant) {
        let Some(partition) = unserved else {
            (self.unserved_since, self.last_error) = (None, None);
            return;
        };
        let silent = self.settings.stall_timeout;
        if now < *self.unserved_since.get_or_insert(now) + silent.max(IDLE_TICK) {
            return;
        }
        self.unserved_since = Some(now);
        let last = self.last_error.clone().unwrap_or_else(|| {
            Refusal::local(reason::NOT_LEADER, Code::Unavailable, "it has no leader")
        });
        let queue = self.queue.clone();
        self.emit(Item::Error(QueueError::Stalled { queue, partition, silent, last }));
    }

    /// Stops after a permanent error.
    fn fail(mut self, refusal: Refusal) {
        let was_pending = self.locks.fail_all(&refusal);
        _ = self.accepted.take().map(|accepted| accepted.send(Err(refusal.clone())));
        if let Some((_, reply)) = self.closing.take() {
            _ = reply.send(if was_pending { Err(refusal.clone()) } else { Ok(()) });
        }
        self.emit(Item::Error(QueueError::Stopped { queue: self.queue.clone(), refusal }));
        self.end_stream();
    }

    /// Ends the streams cleanly, so that the brokers release anything that is still locked.
    async fn shut_down(mut self) {
        let timeout = Refusal::connection("no leader confirmed it before the consumer closed");
        let was_pending = self.locks.fail_all(&timeout);
        let mut open = self.nodes.close();
        let ended = async {
            while !open.is_empty()
                && let Some((stream, event)) = self.inbound.recv().await
            {
                open.retain(|it| *it != stream || event.is_ok());
            }
        };
        _ = tokio::time::timeout(STREAM_END_TIMEOUT, ended).await;
        if let Some((_, reply)) = self.closing {
            _ = reply.send(if was_pending { Err(timeout) } else { Ok(()) });
        }
    }
}
