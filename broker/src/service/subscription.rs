//! A subscription: what to read next of many partitions, as long as there is credit.
//!
//! A door waits for [`Subscription::due`] beside its client's requests, hands the result to [`Subscription::advance`], and sends all of
//! [`Subscription::next_event`] before it does anything else: so a client that does not read holds one batch here, and no more.
//!
//! Owns: the cursors of one stream and the turns they take. Waits for the high watermark without polling. Never: groups, or any state that
//! outlives the stream.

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

/// About how many bytes go into one message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Partitions whose positions are looked up at once when a stream begins.
const OPENED_AT_ONCE: usize = 64;

/// A stream that sent nothing for this long sends a heartbeat, so that a gap is less than twice this. What a consumer takes to
/// notice that its leader stands still is a little more than that.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// After so many reads in a row that did not come to the end a cursor may be far behind it, where pages have to come from the disk.
const READS_BEHIND: u32 = 4;

/// The place of a cursor in its stream; given out anew with every seek.
type Turn = u64;

/// Whether the client can be sent to a node: only its door knows the addresses.
type CanReach = Box<dyn Fn(NodeId) -> bool + Send>;

/// What the client is to be told.
pub(crate) enum Event {
    /// A partition is read from here on. The door adds what it says of the broker.
    Assigned(v1::Assigned),
    /// Records, and the reservation to keep until they are sent.
    Batch(v1::FetchedBatch, Reservation),
    Heartbeat,
    /// A partition is not read here any more.
    Ended {
        topic: String,
        partition: u32,
        why: End,
    },
}

/// Why a partition is not read here any more.
pub(crate) enum End {
    /// It is read at its leader, if one is known.
    ToLeader(Option<NodeId>),
    /// A replica in the client's rack is in sync.
    ToReplica(NodeId),
    /// The client asked for no more.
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

/// What there is to do, for [`Subscription::advance`].
pub(crate) enum Due {
    /// A partition has something to read, and there is credit for it.
    Read,
    /// Nothing but events to send, if any.
    Events,
}

/// One partition of a stream.
struct Cursor {
    topic: Arc<TopicView>,
    partition: u32,
    handle: PartitionHandle,
    source: Source,
    /// Where the client stands, if it wants to read from there.
    rack: String,
    /// Looks in a row at which this replica was not in sync.
    misses: u32,
    next_offset: u64,
    /// Reads in a row that did not come to the end.
    reads_behind: u32,
    /// Ends the wait of this cursor.
    wait: Option<AbortHandle>,
}

impl Drop for Cursor {
    fn drop(&mut self) {
        if let Some(wait) = &self.wait {
            wait.abort();
        }
    }
}

/// The end of a wait: whose, and whether there is something to read.
type Waited = (Turn, Result<Result<(), BrokerError>, Aborted>);

/// A read that runs as a task, and the cursor that it is for.
type PendingRead = (Turn, AbortOnDropHandle<Result<Chunk, BrokerError>>);

/// Invariant: every cursor is in `ready` once, has one wait in `waiting`, or is the one in
/// `reading`. Turns of cursors that are gone may still be in any of them; they are skipped.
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
    /// The question whether replicas here that do not lead are in sync, while it is on its way.
    looking: Option<BoxFuture<'static, Look>>,
    has_sent: bool,
    /// The wait for the caller's quota. Heartbeats continue meanwhile.
    awaiting_quota: Option<BoxFuture<'static, Option<Credit>>>,
    /// The part of the quota that the next read, or the one in `reading`, may use.
    quota: Option<Credit>,
}

/// Groups that were looked at, and those of them whose replica here is in sync.
struct Look {
    asked: BTreeSet<GroupId>,
    in_sync: BTreeSet<GroupId>,
}

impl Subscription {
    /// Checks what a client begins with. Its partitions are not read before they have gone through [`Self::open`] and [`Self::begin`].
    pub(crate) fn new(
        service: Arc<Service>,
        caller: Principal,
        init: &v1::SubscribeInit,
        can_reach: CanReach,
    ) -> Result<Self, BrokerError> {
        if !init.group.is_empty() {
            let field = "group".to_owned();
            let why =
                "members have a stream of their own (GroupService.Join), which says what to read"
                    .to_owned();
            return Err(BrokerError::InvalidArgument { field, why });
        }
        let partitions_max = service.config.limits.subscribe_partitions;
        let count = init.partitions.len();
        if count == 0 || u32::try_from(count).map_or(true, |count| count > partitions_max) {
            return Err(BrokerError::InvalidArgument {
                field: "partitions".to_owned(),
                why: format!("{count} given; a stream takes from 1 to {partitions_max}"),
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

    /// Looks up positions, several at once: where a partition ends has to be asked of a majority of its replicas.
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

    /// Begins to read a partition, or goes on elsewhere in it. What is wrong with one partition does not end the stream.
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
        // Also when there is something to read: the wait finds out whether the offset is in range at all.
        self.wait(turn);
    }

    /// Refuses a partition that would be one too many for a stream.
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

    /// The client wants no more: every partition ends.
    pub(crate) fn drain(&mut self) {
        self.end_all(|| End::Drained);
    }

    /// The node stops: leaders are moving, and clients find the new ones by asking for metadata.
    pub(crate) fn say_goodbye(&mut self) {
        self.end_all(|| End::ToLeader(None));
    }

    /// Waits until there is something to do. Nothing is lost if the future is dropped.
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

    /// Does what is due. This may wait for the disk, and must run to its end: the partition would lose its turn for good.
    pub(crate) async fn advance(&mut self, due: Due) {
        match due {
            Due::Read => self.push_next().await,
            Due::Events => {}
        }
    }

    /// The oldest event that the client has not been told.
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

    /// Sends one message of the cursor whose turn it is, which then queues behind all others.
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
        // What was written lately is in memory.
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

    /// Sends the client to a replica in its rack, if one is fit to be read.
    fn send_nearer(&mut self, turn: Turn) -> bool {
        let Some(cursor) = self.cursors.get(&turn) else { return false };
        let nearest = self.service.nearest_node(&cursor.handle, cursor.partition, &cursor.rack);
        let Some(node) = nearest.filter(|node| (self.can_reach)(*node)) else { return false };
        self.end(turn, End::ToReplica(node));
        true
    }

    /// Looks for nearer replicas, and asks whether those here are still in sync.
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
        // Clients leave a replica that says nothing sooner than a leader: they can read elsewhere.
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

    /// Sends those back to their leaders who read what is not in sync any more.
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

    /// Ends the cursors whose topics are gone: their replicas will never have anything to read again.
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

    /// A cursor does not go on here.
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

/// Ticks that are not made up for after a wait.
fn every(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// A cursor where the client wants to begin.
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

/// Waits for an answer; for ever if nothing was asked.
async fn answer<T>(asked: &mut Option<BoxFuture<'static, T>>) -> T {
    match asked {
        Some(asked) => asked.await,
        None => std::future::pending().await,
    }
}
