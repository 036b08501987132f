//! The state of a Subscribe stream: reads many partitions in turn while the client has credit.
//!
//! The protocol layer awaits [`Subscription::due`] alongside its client's requests, passes the
//! result to [`Subscription::advance`], and sends every [`Subscription::next_event`] before it does
//! anything else. A client that does not read therefore holds at most one batch here.
//!
//! A subscription waits for the high watermark without polling. It is independent of consumer
//! groups, and none of its state outlives the stream.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable, Aborted, BoxFuture};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use highwater_proto::v1;
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::task::AbortOnDropHandle;

use super::accounts::Limit;
use super::credit::Credits;
use super::decode::{Acquired, Attempt};
use super::fetch::{self, Chunk, Read, ReadBounds};
use super::nearest::{LOOK_PAUSE, MISSES_MAX};
use super::throttle::Credit;
use super::{FaultPoint, Service, wire_offset};
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::cluster::{GroupId, NodeId, SharedView, TopicView};
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source};

/// The approximate size limit of one message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Partitions whose positions are resolved concurrently when a stream starts.
const OPENED_AT_ONCE: usize = 64;

/// A stream that sent nothing during this interval sends a heartbeat, so silence lasts less than
/// two intervals. A consumer needs slightly longer than that to detect a stalled leader.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// After this many consecutive reads that did not reach the end, a cursor may be reading from disk
/// rather than from the page cache.
const READS_BEHIND: u32 = 4;

/// Identifies a cursor within its stream. Every seek assigns a new ID.
type Turn = u64;

/// Whether the client can be redirected to a node. Only the protocol layer knows the addresses.
type CanReach = Box<dyn Fn(NodeId) -> bool + Send>;

/// A message for the client.
pub(crate) enum Event {
    /// Reading of a partition has started. The protocol layer fills in `broker`.
    Assigned(v1::Assigned),
    /// Records, and the reservation to keep until they are sent.
    Batch(v1::FetchedBatch, Reservation),
    Heartbeat,
    /// This stream no longer reads a partition.
    Ended {
        topic: String,
        partition: u32,
        why: End,
    },
}

/// Why a stream stopped reading a partition.
pub(crate) enum End {
    /// The client should continue at the leader, which is given if known.
    ToLeader(Option<NodeId>),
    /// A replica in the client's rack is in sync.
    ToReplica(NodeId),
    /// The client asked to drain the stream.
    Drained,
    Failed(BrokerError),
}

impl From<BrokerError> for End {
    fn from(error: BrokerError) -> Self {
        match error {
            BrokerError::NotLeader { leader } => Self::ToLeader(leader),
            other => Self::Failed(other),
        }
    }
}

/// A partition whose position has been looked up, for [`Subscription::begin`].
pub(crate) struct Opened {
    wanted: v1::SubscribePartition,
    cursor: Result<Cursor, BrokerError>,
}

/// The next piece of work, for [`Subscription::advance`].
pub(crate) enum Due {
    /// A partition has something to read, and there is credit for it.
    Read,
    /// Only queued events, if any, need to be sent.
    Events,
}

/// One partition of a stream.
struct Cursor {
    topic: Arc<TopicView>,
    partition: u32,
    handle: PartitionHandle,
    source: Source,
    /// The client's rack, or empty.
    rack: String,
    /// Consecutive checks in which this replica was not in sync.
    misses: u32,
    next_offset: u64,
    /// Consecutive reads that did not reach the high watermark.
    reads_behind: u32,
    /// Cancels this cursor's wait.
    wait: Option<AbortHandle>,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        if let Some(wait) = &self.wait {
            wait.abort();
        }
    }
}

/// A finished wait: the cursor, and whether it has data to read.
type Waited = (Turn, Result<Result<(), BrokerError>, Aborted>);

/// A read that runs as a task, and the cursor that it is for.
type PendingRead = (Turn, AbortOnDropHandle<Result<Chunk, BrokerError>>);

/// The cursors, credit and pending events of one Subscribe stream.
///
/// Invariant: every cursor is in `ready` once, has one wait in `waiting`, or is the one in
/// `reading`. IDs of removed cursors may remain in any of them, and are skipped.
pub(crate) struct Subscription {
    service: Arc<Service>,
    caller: Principal,
    can_reach: CanReach,
    events: VecDeque<Event>,
    views: watch::Receiver<Arc<SharedView>>,
    heartbeats: Interval,
    looks: Interval,
    format: v1::FetchFormat,
    credits: Credits,
    cursors: HashMap<Turn, Cursor>,
    turns: HashMap<(String, u32), Turn>,
    next_turn: Turn,
    ready: VecDeque<Turn>,
    waiting: FuturesUnordered<BoxFuture<'static, Waited>>,
    /// A read of structured records that may wait for decompression or memory. As a task, it
    /// delays no heartbeat, and holds no slot while the client does not read.
    reading: Option<PendingRead>,
    /// Whether a cursor was given a rack, so that there may be a better replica to read from.
    may_move: bool,
    /// The pending check of whether the followers read here are in sync.
    looking: Option<BoxFuture<'static, Look>>,
    has_sent: bool,
    /// The wait for the caller's quota. Heartbeats continue meanwhile.
    awaiting_quota: Option<BoxFuture<'static, Option<Credit>>>,
    /// The part of the quota that the next read, or the one in `reading`, may use.
    quota: Option<Credit>,
}

/// The Raft groups that were checked, and those whose local replica is in sync.
struct Look {
    asked: BTreeSet<GroupId>,
    in_sync: BTreeSet<GroupId>,
}

impl Subscription {
    /// Validates a client's first message. Its partitions are read only after they have passed
    /// through [`Self::open`] and [`Self::begin`].
    pub(crate) fn new(
        service: Arc<Service>,
        caller: Principal,
        init: &v1::SubscribeInit,
        can_reach: CanReach,
    ) -> Result<Self, BrokerError> {
        if !init.group.is_empty() {
            let field = "group".to_owned();
            let why =
                "must be empty: group members receive their assignments from GroupService.Join"
                    .to_owned();
            return Err(BrokerError::InvalidArgument { field, why });
        }
        let partitions_max = service.config.limits.subscribe_partitions;
        let count = init.partitions.len();
        if count == 0 || u32::try_from(count).map_or(true, |count| count > partitions_max) {
            return Err(BrokerError::InvalidArgument {
                field: "partitions".to_owned(),
                why: format!("{count} given; a stream accepts 1 to {partitions_max}"),
            });
        }
        let mut credits = Credits::default();
        credits.add(&init.credit.unwrap_or_default());
        Ok(Self {
            views: service.node.watch_shared_view(),
            service,
            caller,
            can_reach,
            events: VecDeque::new(),
            heartbeats: every(HEARTBEAT),
            looks: every(LOOK_PAUSE),
            format: fetch::format(init.format)?,
            credits,
            cursors: HashMap::new(),
            turns: HashMap::new(),
            next_turn: 0,
            ready: VecDeque::new(),
            waiting: FuturesUnordered::new(),
            reading: None,
            may_move: false,
            looking: None,
            has_sent: true,
            awaiting_quota: None,
            quota: None,
        })
    }

    /// Resolves positions concurrently, because finding a partition's end takes a round trip to a
    /// quorum.
    pub(crate) fn open(
        &self,
        partitions: Vec<v1::SubscribePartition>,
    ) -> BoxStream<'static, Opened> {
        let (service, caller) = (Arc::clone(&self.service), self.caller.clone());
        let open_one = move |wanted| {
            let (service, caller) = (Arc::clone(&service), caller.clone());
            async move { Opened { cursor: open(&service, &caller, &wanted).await, wanted } }
        };
        futures::stream::iter(partitions).map(open_one).buffered(OPENED_AT_ONCE).boxed()
    }

    /// Starts reading a partition, or seeks in it. An error in one partition does not end the
    /// stream.
    pub(crate) fn begin(&mut self, Opened { wanted, cursor }: Opened) {
        self.stop(wanted.topic.clone(), wanted.partition);
        let cursor = match cursor {
            Ok(cursor) => cursor,
            Err(error) => {
                let (topic, partition) = (wanted.topic, wanted.partition);
                return self.send(Event::Ended { topic, partition, why: error.into() });
            }
        };
        let assigned = v1::Assigned {
            broker: None,
            topic: wanted.topic.clone(),
            topic_id: cursor.topic.id.clone(),
            partition: wanted.partition,
            offset: wire_offset(cursor.next_offset),
            high_watermark: wire_offset(cursor.handle.high_watermark()),
            log_start_offset: wire_offset(cursor.handle.log_start_offset()),
        };
        self.send(Event::Assigned(assigned));
        let turn = self.next_turn;
        self.next_turn += 1;
        self.turns.insert((wanted.topic, wanted.partition), turn);
        self.may_move |= cursor.source == Source::Replica || !cursor.rack.is_empty();
        self.cursors.insert(turn, cursor);
        if self.send_nearer(turn) {
            return;
        }
        // Wait even if data is available: the wait also checks that the offset is in range.
        self.wait(turn);
    }

    /// Fails if adding this partition would exceed the stream's limit.
    pub(crate) fn check_room(&self, wanted: &v1::SubscribePartition) -> Result<(), BrokerError> {
        let is_new = !self.turns.contains_key(&(wanted.topic.clone(), wanted.partition));
        let partitions_max = self.service.config.limits.subscribe_partitions as usize;
        if is_new && self.turns.len() >= partitions_max {
            let what = "partitions of one stream";
            return Err(BrokerError::Overloaded { what, limit: partitions_max.to_string() });
        }
        Ok(())
    }

    pub(crate) fn add_credit(&mut self, credit: &v1::Credit) {
        self.credits.add(credit);
    }

    /// Stops reading a partition, without an event.
    pub(crate) fn stop(&mut self, topic: String, partition: u32) {
        if let Some(turn) = self.turns.remove(&(topic, partition)) {
            self.cursors.remove(&turn);
        }
    }

    /// Ends every partition at the client's request.
    pub(crate) fn drain(&mut self) {
        self.end_all(|| End::Drained);
    }

    /// Ends every partition because the node is shutting down. Clients find the new leaders by
    /// refreshing their metadata.
    pub(crate) fn say_goodbye(&mut self) {
        self.end_all(|| End::ToLeader(None));
    }

    /// Waits until there is work to do. Cancel safe.
    pub(crate) async fn due(&mut self) -> Due {
        let may_send = self.credits.allows()
            && !self.ready.is_empty()
            && self.awaiting_quota.is_none()
            && self.reading.is_none();
        if !may_send && self.reading.is_none() {
            self.quota = None;
        }
        tokio::select! {
            biased;
            _ = self.heartbeats.tick() => self.beat(),
            _ = self.looks.tick(), if self.may_move => self.look(),
            look = answer(&mut self.looking) => self.looked(look),
            Ok(()) = self.views.changed() => {
                let view = self.views.borrow_and_update().clone();
                self.drop_deleted(&view);
            }
            Some((turn, outcome)) = self.waiting.next(), if !self.waiting.is_empty() => {
                self.waited(turn, outcome);
            }
            (turn, outcome) = finished(&mut self.reading) => {
                self.reading = None;
                self.read_done(turn, outcome);
            }
            quota = answer(&mut self.awaiting_quota) => {
                (self.awaiting_quota, self.quota) = (None, quota);
            }
            () = std::future::ready(()), if may_send => return Due::Read,
        }
        Due::Events
    }

    /// Performs the due work, which may wait for the disk. Not cancel safe: the partition would
    /// never be read again.
    pub(crate) async fn advance(&mut self, due: Due) {
        match due {
            Due::Read => self.push_next().await,
            Due::Events => {}
        }
    }

    /// Returns the oldest unsent event.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn send(&mut self, event: Event) {
        self.has_sent = true;
        self.events.push_back(event);
    }

    fn beat(&mut self) {
        if !self.has_sent {
            self.send(Event::Heartbeat);
        }
        self.has_sent = false;
    }

    /// Waits until a cursor has something to read.
    fn wait(&mut self, turn: Turn) {
        let Some(cursor) = self.cursors.get_mut(&turn) else { return };
        let (handle, offset) = (cursor.handle.clone(), cursor.next_offset);
        let (abort, registration) = AbortHandle::new_pair();
        cursor.wait = Some(abort);
        let source = cursor.source;
        let readable = async move { handle.wait_readable(offset, source).await };
        let wait = Abortable::new(readable, registration).map(move |outcome| (turn, outcome));
        self.waiting.push(wait.boxed());
    }

    fn waited(&mut self, turn: Turn, outcome: Result<Result<(), BrokerError>, Aborted>) {
        match outcome {
            Ok(Ok(())) if self.cursors.contains_key(&turn) => self.ready.push_back(turn),
            Ok(Err(error)) => self.end(turn, error.into()),
            Ok(Ok(())) | Err(Aborted) => {}
        }
    }

    /// Sends one message for the first ready cursor, which then moves to the back of the queue.
    async fn push_next(&mut self) {
        let bytes_max = self.credits.bytes_to_read(MESSAGE_BYTES_MAX);
        if self.quota.is_none() && self.service.rate(&self.caller, Limit::ConsumeBytes).is_some() {
            let (service, caller) = (Arc::clone(&self.service), self.caller.clone());
            // It fails only after a revocation, which also ends the stream.
            let credit = async move { service.read_credit(&caller, bytes_max).await.ok() };
            self.awaiting_quota = Some(credit.boxed());
            return;
        }
        let Some(turn) = self.ready.pop_front() else { return };
        let Some(cursor) = self.cursors.get(&turn) else { return };
        let bounds = ReadBounds {
            bytes_max: self.quota.as_ref().map_or(bytes_max, |quota| quota.cap(bytes_max)),
            records_max: self.credits.records_to_read(),
        };
        let name = &cursor.topic.name;
        let allowed = self.service.authorize(&self.caller, Right::Consume, Resource::Topic(name));
        if let Err(error) = allowed.and_then(|()| self.service.check(FaultPoint::Read, name)) {
            return self.end(turn, error.into());
        }
        let read = Read {
            limits: Arc::clone(&self.service.read_limits),
            topic: Arc::clone(&cursor.topic),
            handle: cursor.handle.clone(),
            source: cursor.source,
            from: cursor.next_offset,
            format: self.format,
            bounds,
        };
        // Recent data is in memory, so it is read on this thread.
        if cursor.reads_behind < READS_BEHIND {
            match read.attempt(Acquired::default()) {
                Ok(Attempt::Done(chunk)) => return self.read_done(turn, Ok(chunk)),
                Err(error) => return self.read_done(turn, Err(error)),
                Ok(Attempt::NeedsParts(..) | Attempt::NeedsMemory(_)) => {}
            }
        }
        if self.format == v1::FetchFormat::Batches {
            let outcome = read.run(&self.service.tasks).await;
            return self.read_done(turn, outcome);
        }
        let tasks = self.service.tasks.clone();
        let task = self.service.tasks.spawn(async move { read.run(&tasks).await });
        self.reading = Some((turn, AbortOnDropHandle::new(task)));
    }

    /// Sends what a cursor has read, and queues the cursor again.
    fn read_done(&mut self, turn: Turn, outcome: Result<Chunk, BrokerError>) {
        let quota = self.quota.take();
        let Some(cursor) = self.cursors.get(&turn) else { return };
        let mut chunk = match outcome {
            Ok(chunk) => chunk,
            // No memory became free. The stream's other partitions get a turn before the retry.
            Err(BrokerError::Overloaded { .. }) => return self.ready.push_back(turn),
            Err(error) => return self.end(turn, error.into()),
        };
        if let Some(quota) = quota {
            if let Some(bytes_max) = quota.amount() {
                chunk.cut_to(cursor.next_offset, bytes_max);
            }
            let throttle = self.service.settle(quota, || chunk.bytes);
            if !throttle.hold_time().is_zero() && chunk.memory.is_empty() {
                let task = self.service.tasks.spawn(throttle.hold().map(|_| Ok(chunk)));
                self.reading = Some((turn, AbortOnDropHandle::new(task)));
                return;
            }
        }
        let high_watermark = cursor.handle.high_watermark();
        if chunk.next_offset > cursor.next_offset {
            self.push_chunk(turn, chunk, high_watermark);
        }
        let Some(cursor) = self.cursors.get_mut(&turn) else { return };
        let has_more = cursor.next_offset < high_watermark;
        cursor.reads_behind = if has_more { cursor.reads_behind.saturating_add(1) } else { 0 };
        if has_more {
            self.ready.push_back(turn);
        } else {
            self.wait(turn);
        }
    }

    fn push_chunk(&mut self, turn: Turn, chunk: Chunk, high_watermark: u64) {
        let Some(cursor) = self.cursors.get_mut(&turn) else { return };
        cursor.next_offset = chunk.next_offset;
        let batch = v1::FetchedBatch {
            topic: cursor.topic.name.clone(),
            partition: cursor.partition,
            records: chunk.records,
            batches: chunk.batches,
            next_offset: wire_offset(chunk.next_offset),
            high_watermark: wire_offset(high_watermark),
            record_count: u32::try_from(chunk.record_count).unwrap_or(u32::MAX),
            has_gaps: chunk.has_gaps,
        };
        self.credits.spend(chunk.bytes, chunk.record_count);
        self.service.count_fetched(
            &cursor.topic.name,
            &cursor.handle,
            chunk.record_count,
            chunk.bytes,
        );
        self.send(Event::Batch(batch, chunk.memory));
    }

    /// Redirects the client to an eligible replica in its rack. Returns whether it did.
    fn send_nearer(&mut self, turn: Turn) -> bool {
        let Some(cursor) = self.cursors.get(&turn) else { return false };
        let nearest = self.service.nearest_node(&cursor.handle, cursor.partition, &cursor.rack);
        let Some(node) = nearest.filter(|node| (self.can_reach)(*node)) else { return false };
        self.end(turn, End::ToReplica(node));
        true
    }

    /// Redirects to nearer replicas, and starts a check that the local replicas are still in sync.
    fn look(&mut self) {
        let is_far = |cursor: &Cursor| cursor.source == Source::Leader && !cursor.rack.is_empty();
        let far = self.cursors.iter().filter(|(_, cursor)| is_far(cursor)).map(|(turn, _)| *turn);
        for turn in far.collect::<Vec<Turn>>() {
            self.send_nearer(turn);
        }
        let here = self.cursors.values().filter(|cursor| cursor.source == Source::Replica);
        let asked: BTreeSet<GroupId> = here.map(|cursor| cursor.handle.group()).collect();
        if asked.is_empty() {
            return;
        }
        // Clients give up on a silent follower sooner than on a leader, because they can read
        // elsewhere.
        self.send(Event::Heartbeat);
        if self.looking.is_none() {
            let service = Arc::clone(&self.service);
            let look = async move {
                let in_sync = service.in_sync_here(asked.clone()).await;
                Look { asked, in_sync }
            };
            self.looking = Some(look.boxed());
        }
    }

    /// Redirects cursors to the leader if their replica has fallen out of sync.
    fn looked(&mut self, look: Look) {
        self.looking = None;
        let mut behind = Vec::new();
        for (turn, cursor) in &mut self.cursors {
            let group = cursor.handle.group();
            if cursor.source != Source::Replica || !look.asked.contains(&group) {
                continue;
            }
            cursor.misses = if look.in_sync.contains(&group) { 0 } else { cursor.misses + 1 };
            if cursor.misses >= MISSES_MAX {
                behind.push((*turn, self.service.node.leader_of(group)));
            }
        }
        for (turn, leader) in behind {
            self.end(turn, End::ToLeader(leader));
        }
    }

    /// Ends the cursors of deleted topics, whose replicas will never have new data.
    fn drop_deleted(&mut self, view: &SharedView) {
        if !self.service.node.is_caught_up() {
            // A node that is catching up does not know what was deleted.
            return;
        }
        let is_gone = |cursor: &Cursor| {
            view.topics.get(&cursor.topic.name).is_none_or(|topic| topic.id != cursor.topic.id)
        };
        let gone: Vec<(Turn, String)> = self
            .cursors
            .iter()
            .filter(|(_, cursor)| is_gone(cursor))
            .map(|(turn, cursor)| (*turn, cursor.topic.name.clone()))
            .collect();
        for (turn, topic) in gone {
            self.end(turn, End::Failed(BrokerError::UnknownTopic { topic }));
        }
    }

    /// Removes a cursor and notifies the client.
    fn end(&mut self, turn: Turn, why: End) {
        let Some(cursor) = self.cursors.remove(&turn) else { return };
        let place = (cursor.topic.name.clone(), cursor.partition);
        self.turns.remove(&place);
        self.send(Event::Ended { topic: place.0, partition: place.1, why });
    }

    fn end_all(&mut self, why: fn() -> End) {
        for turn in std::mem::take(&mut self.turns).into_values() {
            self.end(turn, why());
        }
    }
}

/// Returns an interval that does not make up for missed ticks.
fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Opens a cursor at the requested position.
async fn open(
    service: &Service,
    caller: &Principal,
    wanted: &v1::SubscribePartition,
) -> Result<Cursor, BrokerError> {
    service.authorize(caller, Right::Consume, Resource::Topic(&wanted.topic))?;
    service.check(FaultPoint::Read, &wanted.topic)?;
    service.topic(&wanted.topic, &wanted.topic_id, false).await?;
    let (topic, topic_id, partition) = (&wanted.topic, &wanted.topic_id, wanted.partition);
    let start = fetch::start();
    let position = wanted.position.as_ref().unwrap_or(&start);
    let (topic, handle, source, next_offset) = if wanted.from_replica {
        let (topic, handle) = service.node.route_to_replica(topic, topic_id, partition)?;
        let next_offset = handle.resolve_here(position)?;
        (topic, handle, Source::Replica, next_offset)
    } else {
        let (topic, handle) = service.node.route(topic, topic_id, partition)?;
        let next_offset = handle.resolve(position).await?;
        (topic, handle, Source::Leader, next_offset)
    };
    Ok(Cursor {
        topic,
        partition,
        handle,
        source,
        rack: wanted.rack.clone(),
        misses: 0,
        next_offset,
        reads_behind: 0,
        wait: None,
    })
}

/// Waits for the pending read; forever if there is none.
async fn finished(reading: &mut Option<PendingRead>) -> (Turn, Result<Chunk, BrokerError>) {
    let Some((turn, task)) = reading else { return std::future::pending().await };
    let failed = |error| Err(BrokerError::Internal(format!("reading a partition failed: {error}")));
    (*turn, task.await.unwrap_or_else(failed))
}

/// Awaits the future, or waits forever if there is none.
async fn answer<T>(asked: &mut Option<BoxFuture<'static, T>>) -> T {
    match asked {
        Some(asked) => asked.await,
        None => std::future::pending().await,
    }
}
