//! A subscription's background task: keeps one stream to each leader, grants credit and retries.
//!
//! `cursor` checks continuity, and `events` decodes records on the application's task.

mod credit;
mod metadata;
mod validation;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use highwater_wire::v1;
use highwater_wire::v1::subscribe_request::Message as Request;
use highwater_wire::v1::subscribe_response::Message as Response;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::Code;

use self::validation::{Trigger, Validations};
use crate::alarm::Alarm;
use crate::client::Client;
use crate::config::Backoff;
use crate::connections::MESSAGE_BYTES_MAX;
use crate::consumer::Settings;
use crate::consumer::cursor::Cursor;
use crate::consumer::queue::{ByteBudget, Chunk, Command, Item, ReadState, ReadStates, Seek};
use crate::consumer::stream::{Stream, StreamEvent};
use crate::error::{ConsumeError, Refusal, reason};
use crate::lost_events;
use crate::lost_events::LostEvents;
use crate::metadata::{Leader, TopicView};
use crate::refresher::{Refresher, earliest};
use crate::types::Start;

/// A record credit that is never exhausted: subscriptions are limited by bytes only.
const RECORDS_UNBOUNDED: u64 = 1 << 50;
/// How far a broker may exceed its credit before its stream is dropped: one message.
const OVERDRAFT_BYTES_MAX: u64 = MESSAGE_BYTES_MAX as u64;
/// The most stream events handled in one iteration.
const EVENTS_PER_TICK_MAX: usize = 64;
/// How long a stream may be silent (more than two broker heartbeats) before metadata is refreshed
/// to check for a new leader.
const SILENCE_REFRESH_AFTER: Duration = Duration::from_millis(2_500);
/// The interval between further refreshes while the silence lasts.
const SILENCE_REFRESH_INTERVAL: Duration = Duration::from_millis(500);

/// A stream to one broker, and its state.
struct BrokerStream {
    stream: Stream,
    address: Arc<str>,
    is_open: bool,
    last_received: Instant,
    /// When the silence last triggered a metadata refresh.
    last_refresh_at: Option<Instant>,
    /// The bytes that the broker may still send. Negative after a message that exceeded the credit.
    credit: i64,
}

impl BrokerStream {
    /// Returns the bytes by which the broker has exceeded its credit.
    fn overdraft(&self) -> u64 {
        self.credit.min(0).unsigned_abs()
    }

    /// Asks the broker to stop sending a partition.
    fn stop(&self, topic: &str, partition: u32) {
        let topic = topic.to_owned();
        self.stream.send(Request::Stop(v1::StopPartition { topic, partition }));
    }
}

/// Returns the address to read a partition from: its rack-local replica, or else its leader.
fn source_address<'a>(
    leaders: &'a [Option<Leader>],
    number: u32,
    cursor: &'a Cursor,
) -> Option<&'a Arc<str>> {
    let leader = leaders.get(number as usize).and_then(Option::as_ref);
    cursor.rack_replica.as_ref().or(leader.map(|leader| &leader.address))
}

/// Builds the request to read a partition from its cursor's position.
fn partition_request(
    settings: &Settings,
    topic_id: &str,
    number: u32,
    cursor: &Cursor,
) -> v1::SubscribePartition {
    let wants_rack_replica = cursor.rack_replica.is_none() && cursor.rack_retry_at.is_none();
    v1::SubscribePartition {
        topic: settings.topic.clone(),
        topic_id: topic_id.to_owned(),
        partition: number,
        position: Some(cursor.next.into()),
        from_replica: cursor.rack_replica.is_some(),
        rack: if wants_rack_replica { settings.rack.clone() } else { String::new() },
    }
}

/// Whether the broker rejected the position because the log ends before it.
fn is_beyond_end(position: Start, refusal: &Refusal) -> bool {
    let end = refusal.metadata.get("high_watermark").and_then(|end| end.parse::<i64>().ok());
    refusal.reason() == reason::OFFSET_OUT_OF_RANGE
        && matches!((position, end), (Start::Offset(position), Some(end)) if position > end)
}

/// The state of a subscription's background task.
pub(crate) struct Driver {
    client: Client,
    settings: Settings,
    topic_id: String,
    /// Ended partitions that a seek has restarted, until metadata shows whether the topic was
    /// re-created.
    restarted: BTreeSet<u32>,
    cursors: BTreeMap<u32, Cursor>,
    /// Whether a cursor may lack a stream or have a deadline. While it is false, a batch costs the
    /// same for any number of partitions.
    must_scan_cursors: bool,
    leaders: Vec<Option<Leader>>,
    streams: HashMap<u64, BrokerStream>,
    by_address: HashMap<Arc<str>, u64>,
    next_stream: u64,
    /// The backoff and next retry time of each address whose stream failed.
    address_backoffs: HashMap<Arc<str>, (Backoff, Instant)>,
    refresher: Refresher,
    validations: Validations,
    budget: Arc<ByteBudget>,
    read_states: ReadStates,
    items: mpsc::UnboundedSender<Item>,
    commands: mpsc::UnboundedReceiver<Command>,
    /// Notified when every partition's start position is resolved.
    resolved: Option<oneshot::Sender<()>>,
    inbound_tx: mpsc::UnboundedSender<(u64, StreamEvent)>,
    inbound: mpsc::UnboundedReceiver<(u64, StreamEvent)>,
}

/// The number of consecutive authentication or authorization errors (about a second) after which
/// they are reported to the application.
const AUTH_FAILURES_MAX: u32 = 6;

/// The driver's side of a subscription's channels and shared state.
pub(crate) struct DriverChannels {
    pub(crate) budget: Arc<ByteBudget>,
    pub(crate) read_states: ReadStates,
    pub(crate) items: mpsc::UnboundedSender<Item>,
    pub(crate) commands: mpsc::UnboundedReceiver<Command>,
    pub(crate) resolved: oneshot::Sender<()>,
}

impl Driver {
    /// Creates the driver. `settings.partitions` must have been checked against `view`.
    pub(crate) fn new(
        client: Client,
        settings: Settings,
        view: &TopicView,
        channels: DriverChannels,
    ) -> Self {
        let now = client.shared.env.now();
        let refresher = Refresher::new(client.clone(), settings.topic.clone());
        let (inbound_tx, inbound) = mpsc::unbounded_channel();
        let numbers: Vec<u32> = match &settings.partitions {
            Some(partitions) => partitions.clone(),
            None => (0..view.partitions()).collect(),
        };
        let start = |number| settings.starts.get(&number).copied().unwrap_or(settings.start);
        let cursors: BTreeMap<u32, Cursor> =
            numbers.into_iter().map(|number| (number, Cursor::new(start(number), now))).collect();
        let mut driver = Self {
            topic_id: view.id.clone(),
            restarted: BTreeSet::new(),
            cursors,
            must_scan_cursors: true,
            leaders: Vec::new(),
            streams: HashMap::new(),
            by_address: HashMap::new(),
            next_stream: 0,
            address_backoffs: HashMap::new(),
            refresher,
            validations: Validations::default(),
            budget: channels.budget,
            read_states: channels.read_states,
            items: channels.items,
            commands: channels.commands,
            resolved: Some(channels.resolved),
            inbound_tx,
            inbound,
            client,
            settings,
        };
        driver.apply_metadata(view);
        driver
    }

    /// Runs until the application drops the subscription.
    pub(crate) async fn run(mut self) {
        let mut events = Vec::with_capacity(EVENTS_PER_TICK_MAX);
        let mut alarm = Alarm::default();
        loop {
            let wake = self.tick();
            let budget = self.budget.clone();
            tokio::select! {
                _count = self.inbound.recv_many(&mut events, EVENTS_PER_TICK_MAX) => {
                    for (stream, event) in events.drain(..) {
                        self.on_stream_event(stream, event);
                    }
                    continue;
                }
                command = self.commands.recv() => match command {
                    Some(Command::Seek(seek)) => self.on_seek(&seek),
                    Some(Command::RemovePartition(partition)) => self.remove_partition(partition),
                    // The application has dropped the subscription.
                    None => return,
                },
                result = self.refresher.next_result() => self.on_metadata(result),
                Some(validated) = self.validations.in_flight.next() => self.on_validated(validated),
                () = budget.wake.notified() => continue,
                () = alarm.until(wake) => {}
            }
            self.must_scan_cursors = true;
        }
    }

    /// Attaches partitions to streams, grants credit and detects silent brokers. Returns the next
    /// deadline.
    fn tick(&mut self) -> Option<Instant> {
        let now = self.client.shared.env.now();
        let mut wake = self.drop_unresponsive_streams(now);
        if self.must_scan_cursors {
            let mut deadline = self.retry_rack_replicas(now);
            deadline = earliest(deadline, self.attach(now));
            deadline = earliest(deadline, self.report_stalled(now));
            let lacks_stream = |cursor: &Cursor| cursor.is_readable() && cursor.stream.is_none();
            self.must_scan_cursors = deadline.is_some() || self.cursors.values().any(lacks_stream);
            wake = earliest(wake, deadline);
        }
        self.grant_credit();
        if self.resolved.is_some()
            && self.cursors.values().all(Cursor::is_resolved)
            && let Some(resolved) = self.resolved.take()
        {
            // The receiver may be gone.
            _ = resolved.send(());
        }
        earliest(wake, self.refresher.tick(now))
    }

    /// Drops streams that have been silent for too long. Returns the next deadline.
    fn drop_unresponsive_streams(&mut self, now: Instant) -> Option<Instant> {
        let heartbeat_timeout = self.settings.heartbeat_timeout;
        let suspect_after = SILENCE_REFRESH_AFTER.min(heartbeat_timeout / 2);
        let mut wake = None;
        let (mut timed_out, mut suspected) = (Vec::new(), Vec::new());
        // A stream that is still opening has its own timeout.
        for (id, broker) in self.streams.iter_mut().filter(|(_, broker)| broker.is_open) {
            let until = broker.last_received + heartbeat_timeout;
            if until <= now {
                timed_out.push(*id);
                continue;
            }
            let mut check_at = match broker.last_refresh_at {
                Some(before) => before + SILENCE_REFRESH_INTERVAL,
                None => broker.last_received + suspect_after,
            };
            if check_at <= now {
                // The node may be down or unreachable, with a new leader elected.
                self.refresher.request_refresh();
                suspected.push(*id);
                broker.last_refresh_at = Some(now);
                check_at = now + SILENCE_REFRESH_INTERVAL;
            }
            wake = earliest(wake, Some(until.min(check_at)));
        }
        for id in suspected {
            self.fall_back_to_leaders(id, now);
        }
        for id in timed_out {
            self.drop_stream(
                id,
                &Refusal::connection(format!(
                    "no heartbeat from the broker for {heartbeat_timeout:?}"
                )),
            );
        }
        wake
    }

    /// Falls back to the leaders for the partitions that a silent stream reads from rack-local
    /// replicas.
    fn fall_back_to_leaders(&mut self, stream: u64, now: Instant) {
        self.must_scan_cursors = true;
        let until = now + self.client.shared.config.metadata_age_max;
        let Some(broker) = self.streams.get(&stream) else { return };
        for (number, cursor) in &mut self.cursors {
            if cursor.stream == Some(stream) && cursor.fall_back_to_leader(until) {
                cursor.detach(now, None);
                // The replica may only be slow, so ask it to stop.
                broker.stop(&self.settings.topic, *number);
            }
        }
    }

    /// Asks the leader for a rack-local replica again, for each partition whose fallback period has
    /// ended.
    fn retry_rack_replicas(&mut self, now: Instant) -> Option<Instant> {
        let mut wake = None;
        for (number, cursor) in &mut self.cursors {
            let Some(at) = cursor.rack_retry_at else { continue };
            if at > now {
                wake = earliest(wake, Some(at));
                continue;
            }
            cursor.rack_retry_at = None;
            if let Some(broker) = cursor.stream.and_then(|stream| self.streams.get(&stream)) {
                // Seek to the same position, this time with the rack.
                cursor.pending_assignments += 1;
                let partition_request =
                    partition_request(&self.settings, &self.topic_id, *number, cursor);
                broker.stream.send(Request::Seek(partition_request));
            }
        }
        wake
    }

    /// Opens streams for partitions that have none. One stream carries all of a broker's
    /// partitions, so it is reopened when one is added.
    fn attach(&mut self, now: Instant) -> Option<Instant> {
        let mut wake = None;
        let mut to_open: BTreeSet<Arc<str>> = BTreeSet::new();
        for (number, cursor) in &self.cursors {
            if !cursor.is_readable() || cursor.stream.is_some() {
                continue;
            }
            if let Some(retry_at) = cursor.retry_at.filter(|at| *at > now) {
                wake = earliest(wake, Some(retry_at));
                continue;
            }
            let Some(address) = source_address(&self.leaders, *number, cursor) else {
                self.refresher.request_refresh();
                continue;
            };
            match self.address_backoffs.get(address) {
                Some((_, retry_at)) if *retry_at > now => {
                    self.refresher.request_refresh();
                    wake = earliest(wake, Some(*retry_at));
                }
                _ => _ = to_open.insert(address.clone()),
            }
        }
        // Count the streams about to open, so that the first does not take all the credit.
        let reopened =
            to_open.iter().filter(|address| self.by_address.contains_key(*address)).count();
        let share = self.credit_share(self.streams.len() + to_open.len() - reopened);
        for address in to_open {
            self.open(address, share, now);
        }
        wake
    }

    fn open(&mut self, address: Arc<str>, share: u64, now: Instant) {
        if let Some(old) = self.by_address.remove(&address) {
            self.streams.remove(&old);
        }
        self.next_stream += 1;
        let id = self.next_stream;
        let mut partitions = Vec::new();
        for (number, cursor) in &mut self.cursors {
            let is_source = source_address(&self.leaders, *number, cursor) == Some(&address);
            let is_unattached =
                cursor.stream.is_none_or(|stream| !self.streams.contains_key(&stream));
            let is_backing_off = cursor.retry_at.is_some_and(|at| at > now);
            if !cursor.is_readable() || !is_source || !is_unattached || is_backing_off {
                continue;
            }
            cursor.stream = Some(id);
            cursor.pending_assignments = 1;
            cursor.retry_at = None;
            partitions.push(partition_request(&self.settings, &self.topic_id, *number, cursor));
        }
        let bytes = share.min(self.free_credit(share));
        let init = v1::SubscribeInit {
            client: Some(self.client.shared.connections.client_info()),
            group: String::new(),
            partitions,
            format: v1::FetchFormat::Batches.into(),
            credit: Some(v1::Credit { bytes, records: RECORDS_UNBOUNDED }),
        };
        let (settings, inbound) = (&self.settings, self.inbound_tx.clone());
        let stream = Stream::open(&self.client, address.clone(), init, settings, id, inbound);
        self.by_address.insert(address.clone(), id);
        let credit = i64::try_from(bytes).unwrap_or(i64::MAX);
        self.streams.insert(
            id,
            BrokerStream {
                stream,
                address,
                is_open: false,
                last_received: now,
                last_refresh_at: None,
                credit,
            },
        );
    }

    /// Reports partitions that have not been served for the stall timeout. Returns the next
    /// deadline.
    fn report_stalled(&mut self, now: Instant) -> Option<Instant> {
        let timeout = self.settings.stall_timeout;
        let mut wake = None;
        for (number, cursor) in &mut self.cursors {
            let Some(since) = cursor.unserved_since.filter(|_| !cursor.has_ended) else { continue };
            if since + timeout > now {
                wake = earliest(wake, Some(since + timeout));
                continue;
            }
            cursor.unserved_since = Some(now);
            wake = earliest(wake, Some(now + timeout));
            let last = cursor.last_error.clone();
            let error = ConsumeError::Stalled {
                topic: self.settings.topic.clone(),
                partition: *number,
                silent: timeout,
                last: last.unwrap_or_else(|| Refusal::connection("no leader is known")),
            };
            let generation = cursor.generation;
            let item = Item::Error { partition: *number, generation, is_final: false, error };
            _ = self.items.send(item);
        }
        wake
    }

    fn on_stream_event(&mut self, stream: u64, event: StreamEvent) {
        let now = self.client.shared.env.now();
        // Ignore events from a dropped stream: its partitions are read elsewhere.
        let Some(broker) = self.streams.get_mut(&stream) else { return };
        broker.last_received = now;
        broker.last_refresh_at = None;
        self.must_scan_cursors |= !matches!(event, StreamEvent::Message(Response::Batch(_)));
        match event {
            StreamEvent::Opened => broker.is_open = true,
            StreamEvent::Message(Response::Assigned(assigned)) => {
                self.on_assigned(stream, &assigned)
            }
            StreamEvent::Message(Response::Batch(batch)) => self.on_batch(stream, batch),
            StreamEvent::Message(Response::Revoked(revoked)) => {
                self.on_revoked(stream, revoked, now)
            }
            StreamEvent::Message(Response::Heartbeat(_)) => {
                _ = self.address_backoffs.remove(&broker.address)
            }
            StreamEvent::Message(Response::Redirect(redirect)) => {
                self.on_redirect(stream, redirect, now)
            }
            StreamEvent::Lost(refusal) => self.drop_stream(stream, &refusal),
        }
    }

    /// Returns a partition's cursor, if `stream` is the one that reads it.
    fn cursor(&mut self, stream: u64, partition: u32) -> Option<&mut Cursor> {
        self.cursors.get_mut(&partition).filter(|cursor| cursor.stream == Some(stream))
    }

    fn on_assigned(&mut self, stream: u64, assigned: &v1::Assigned) {
        let number = assigned.partition;
        let leader = self.leaders.get(number as usize).and_then(Option::as_ref);
        // Epoch 0 means that the leader is known only from a hint.
        let leader_epoch = leader.map(|leader| leader.epoch).filter(|epoch| *epoch > 0);
        let Some(cursor) = self.cursor(stream, number) else { return };
        let generation = cursor.generation;
        match cursor.on_assigned(assigned) {
            Ok(true) => {
                cursor.leader_epoch = cursor.leader_epoch.or(leader_epoch);
                let next = cursor.next;
                self.update_read_state(number, generation, |read_state| {
                    read_state.high_watermark = Some(assigned.high_watermark);
                    if let (None, Start::Offset(offset)) = (read_state.position, next) {
                        read_state.position = Some(offset);
                        _ = self.items.send(Item::Resolved);
                    }
                });
            }
            Ok(false) => {}
            Err(gap) => {
                let text = format!(
                    "offset {} is no longer in the log, which starts at {}",
                    gap.expected, gap.found
                );
                let mut refusal =
                    Refusal::local(reason::OFFSET_OUT_OF_RANGE, Code::OutOfRange, text);
                refusal.metadata.insert("log_start_offset".to_owned(), gap.found.to_string());
                self.end_partition(number, refusal);
            }
        }
    }

    fn on_batch(&mut self, stream: u64, batch: v1::FetchedBatch) {
        let number = batch.partition;
        let bytes: u64 = batch.batches.iter().map(|batch| batch.len() as u64).sum();
        let buffered = self.budget.charge(bytes);
        let Some(broker) = self.streams.get_mut(&stream) else { return };
        broker.credit = broker.credit.saturating_sub_unsigned(bytes);
        if broker.overdraft() > OVERDRAFT_BYTES_MAX {
            self.drop_stream(
                stream,
                &Refusal::connection("the broker exceeded its flow-control credit"),
            );
            return;
        }
        let Some(cursor) = self.cursor(stream, number) else { return };
        if cursor.pending_assignments > 0 {
            return;
        }
        if let Some(epoch) = cursor.suspect_epoch(&batch) {
            self.must_scan_cursors = true;
            self.validate(number, Trigger::Epoch(epoch));
            return;
        }
        let generation = cursor.generation;
        match cursor.on_batches(&batch) {
            Ok(from) => {
                if let Some(broker) = self.streams.get(&stream) {
                    self.address_backoffs.remove(&broker.address);
                }
                let v1::FetchedBatch { batches, next_offset, high_watermark, .. } = batch;
                self.update_read_state(number, generation, |read_state| {
                    read_state.high_watermark = Some(high_watermark);
                    if batches.is_empty()
                        && next_offset > from
                        && read_state.add_gap(from, next_offset)
                    {
                        _ = self.items.send(Item::Gap(number));
                    }
                });
                if batches.is_empty() {
                    return;
                }
                let (config, partition) = (&self.client.shared.config, number);
                let unreported = lost_events::report(
                    config.on_lost_events,
                    &self.settings.topic,
                    partition,
                    from,
                    &batches,
                );
                let chunk = Chunk { partition, generation, from, next_offset, batches, buffered };
                // The application may have dropped the subscription.
                _ = self.items.send(Item::Chunk(chunk));
                // After the chunk, so that a reader that stops at the error commits past the gap.
                for LostEvents { topic, partition, offsets } in unreported {
                    let error = ConsumeError::Missed { topic, partition, offsets };
                    _ = self.items.send(Item::Error {
                        partition,
                        generation,
                        is_final: false,
                        error,
                    });
                }
            }
            Err(gap) => {
                tracing::warn!(
                    partition = number,
                    ?gap,
                    "the broker skipped offsets; reconnecting"
                );
                let text = format!(
                    "partition {number}: expected offset {}, got {}",
                    gap.expected, gap.found
                );
                self.drop_stream(stream, &Refusal::connection(text));
            }
        }
    }

    fn on_revoked(&mut self, stream: u64, revoked: v1::Revoked, now: Instant) {
        let number = revoked.partition;
        let refusal = Refusal::from_detail(&revoked.error.unwrap_or_default());
        let shared = self.client.shared.clone();
        let should_retry = refusal.is_retriable() || self.is_handled_by_coordinator(&refusal);
        let Some(cursor) = self.cursor(stream, number) else { return };
        // An error from a follower is not final: retry on the leader.
        let should_retry =
            cursor.fall_back_to_leader(now + shared.config.metadata_age_max) || should_retry;
        if cursor.pending_assignments > 1 {
            // The error refers to the position before a pending seek. The broker may have ignored
            // that seek, so resubscribe.
            cursor.detach(now, None);
            return;
        }
        if should_retry {
            let hint = refusal.leader_hint();
            cursor.detach(now, Some(refusal));
            cursor.retry_at =
                Some(cursor.backoff.record_failure(&shared.config.retry, &shared.env));
            if let Some(hint) = hint {
                self.apply_leader_hint(number, hint.node_id, hint.address);
            }
            self.refresher.request_refresh();
        } else if is_beyond_end(cursor.next, &refusal) {
            self.validate(number, Trigger::BeyondEnd(refusal));
        } else {
            self.end_partition(number, refusal);
        }
    }

    fn on_redirect(&mut self, stream: u64, redirect: v1::Redirect, now: Instant) {
        let number = redirect.partition;
        let shared = self.client.shared.clone();
        let Some(cursor) = self.cursor(stream, number) else { return };
        if redirect.to_replica {
            self.switch_to_rack_replica(
                number,
                redirect.leader_node_id,
                redirect.leader_address,
                now,
            );
            return;
        }
        cursor.fall_back_to_leader(now + shared.config.metadata_age_max);
        let text = "the partition has a new leader";
        cursor.detach(now, Some(Refusal::local(reason::NOT_LEADER, Code::Unavailable, text)));
        let is_first_hint = cursor.backoff.failures() == 0;
        let retry_at = cursor.backoff.record_failure(&shared.config.retry, &shared.env);
        let is_hint_applied = redirect.leader_node_id != 0
            && self.apply_leader_hint(number, redirect.leader_node_id, redirect.leader_address);
        if let Some(cursor) = self.cursors.get_mut(&number) {
            // Follow the first hint immediately. Back off for later ones, which may be a redirect
            // loop.
            cursor.retry_at = (!(is_first_hint && is_hint_applied)).then_some(retry_at);
        }
        if !(is_first_hint && is_hint_applied) {
            self.refresher.request_refresh();
        }
    }

    /// Handles the leader's redirect of a partition to a replica in the client's rack.
    fn switch_to_rack_replica(&mut self, number: u32, node_id: u64, address: String, now: Instant) {
        let address = self.client.shared.metadata.address_of(node_id, &address);
        let is_avoided = |address: &Arc<str>| {
            self.address_backoffs.get(address).is_some_and(|(_, retry_at)| *retry_at > now)
        };
        let rack_replica = address.filter(|address| !is_avoided(address));
        let Some(cursor) = self.cursors.get_mut(&number) else { return };
        cursor.detach(now, None);
        let Some(rack_replica) = rack_replica else {
            cursor.rack_retry_at = Some(now + self.client.shared.config.metadata_age_max);
            return;
        };
        let stream = self.by_address.get(&rack_replica).copied();
        cursor.rack_replica = Some(rack_replica);
        if let Some((stream, broker)) = stream.and_then(|id| Some((id, self.streams.get(&id)?))) {
            cursor.stream = Some(stream);
            cursor.pending_assignments = 1;
            let partition_request =
                partition_request(&self.settings, &self.topic_id, number, cursor);
            broker.stream.send(Request::Seek(partition_request));
        }
    }

    /// Applies a leader hint. Returns false if the leader's address is unknown.
    fn apply_leader_hint(&mut self, number: u32, node_id: u64, address: String) -> bool {
        let address = self.client.shared.metadata.address_of(node_id, &address);
        let (Some(address), Some(slot)) = (address, self.leaders.get_mut(number as usize)) else {
            return false;
        };
        let epoch = slot.as_ref().map_or(0, |leader| leader.epoch);
        *slot = Some(Leader { node_id, epoch, address });
        true
    }

    /// Stops a partition until the next seek, and reports the error.
    fn end_partition(&mut self, number: u32, refusal: Refusal) {
        let Some(cursor) = self.cursors.get_mut(&number) else { return };
        cursor.has_ended = true;
        cursor.validation = None;
        cursor.stream = None;
        let generation = cursor.generation;
        let topic = self.settings.topic.clone();
        let error = ConsumeError::PartitionEnded { topic, partition: number, refusal };
        _ = self.items.send(Item::Error { partition: number, generation, is_final: true, error });
    }

    /// Drops a stream. Its partitions resume from their positions on another.
    fn drop_stream(&mut self, stream: u64, refusal: &Refusal) {
        self.must_scan_cursors = true;
        let Some(broker) = self.streams.remove(&stream) else { return };
        tracing::debug!(address = %broker.address, %refusal, "subscribe stream lost");
        if self.by_address.get(&broker.address) == Some(&stream) {
            self.by_address.remove(&broker.address);
        }
        let shared = self.client.shared.clone();
        let now = shared.env.now();
        let mut detached = Vec::new();
        for (number, cursor) in &mut self.cursors {
            if cursor.stream == Some(stream) {
                cursor.fall_back_to_leader(now + shared.config.metadata_age_max);
                cursor.detach(now, Some(refusal.clone()));
                detached.push(*number);
            }
        }
        let entry = self.address_backoffs.entry(broker.address.clone());
        let (backoff, retry_at) = entry.or_insert_with(|| (Backoff::default(), now));
        *retry_at = backoff.record_failure(&shared.config.retry, &shared.env);
        // Retried a few times first: a new key or permission may not have reached the node yet.
        if refusal.is_auth_error() && backoff.failures() >= AUTH_FAILURES_MAX {
            detached.into_iter().for_each(|number| self.end_partition(number, refusal.clone()));
        }
        self.refresher.request_refresh();
    }

    /// Removes a partition from the subscription.
    fn remove_partition(&mut self, partition: u32) {
        let Some(cursor) = self.cursors.remove(&partition) else { return };
        if let Some(broker) = cursor.stream.and_then(|stream| self.streams.get(&stream)) {
            broker.stop(&self.settings.topic, partition);
        }
    }

    /// Adds a partition for a group member, on the existing stream to its leader if there is one.
    fn add_partition(&mut self, partition: u32, now: Instant) {
        let mut cursor = Cursor::new(Start::Earliest, now);
        let leader = self.leaders.get(partition as usize).and_then(Option::as_ref);
        cursor.stream = leader.and_then(|leader| self.by_address.get(&leader.address).copied());
        self.cursors.insert(partition, cursor);
    }

    /// Switches a group member to a re-created topic. The old topic's partitions have already been
    /// revoked.
    fn change_topic(&mut self, topic_id: &str) {
        topic_id.clone_into(&mut self.topic_id);
        self.leaders.clear();
        self.refresher.request_refresh();
    }

    /// Returns whether this is a group member and the topic was deleted or re-created. The
    /// coordinator handles that: it revokes the partitions and assigns those of the new topic.
    fn is_handled_by_coordinator(&self, refusal: &Refusal) -> bool {
        let gone = [reason::TOPIC_ID_MISMATCH, reason::UNKNOWN_TOPIC];
        self.settings.group.is_some() && gone.contains(&refusal.reason())
    }

    fn on_seek(&mut self, seek: &Seek) {
        let now = self.client.shared.env.now();
        if let Some(topic_id) = seek.topic_id.as_ref().filter(|id| ***id != *self.topic_id) {
            self.change_topic(topic_id);
        }
        if self.settings.group.is_some() && !self.cursors.contains_key(&seek.partition) {
            self.add_partition(seek.partition, now);
        }
        let Some(cursor) = self.cursors.get_mut(&seek.partition) else { return };
        cursor.generation = seek.generation;
        (cursor.next, cursor.leader_epoch, cursor.validation) = (seek.to, None, None);
        if std::mem::take(&mut cursor.has_ended) {
            cursor.detach(now, None);
            if self.settings.group.is_none() {
                // The partition may have ended because the topic was deleted, so wait for fresh
                // metadata before reading.
                self.restarted.insert(seek.partition);
                self.leaders.clear();
                self.refresher.request_refresh();
            }
        }
        let broker = cursor.stream.and_then(|stream| self.streams.get(&stream));
        if let (Some(_), Some(broker)) = (cursor.rack_replica.take(), broker) {
            // Switch back to the leader, because a follower cannot resolve every kind of position.
            broker.stop(&self.settings.topic, seek.partition);
            cursor.detach(now, None);
        }
        let broker = cursor.stream.and_then(|stream| self.streams.get(&stream));
        match broker {
            Some(broker) => {
                cursor.pending_assignments += 1;
                let partition_request =
                    partition_request(&self.settings, &self.topic_id, seek.partition, cursor);
                broker.stream.send(Request::Seek(partition_request));
            }
            None => cursor.detach(now, None),
        }
    }

    fn update_read_state(&self, number: u32, generation: u64, update: impl FnOnce(&mut ReadState)) {
        let mut read_states = self.read_states.lock();
        let read_state =
            read_states.get_mut(&number).filter(|read_state| read_state.generation == generation);
        if let Some(read_state) = read_state {
            update(read_state);
        }
    }
}
