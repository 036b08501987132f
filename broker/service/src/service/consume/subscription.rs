//! The state of a Subscribe stream: reads many partitions round-robin while the client has credit.
//!
//! The protocol layer awaits [`Subscription::due`] alongside its client's requests, passes the
//! result to [`Subscription::advance`], and sends every [`Subscription::next_event`] before it does
//! anything else. A client that does not read therefore holds at most one batch here.
//!
//! A subscription waits for new records without polling. It is independent of consumer
//! groups, and none of its state outlives the stream.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{AbortHandle, Abortable, Aborted, BoxFuture};
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use highwater_filter::DeliveryFilter;
use highwater_wire::v1;
use tokio::sync::watch;
use tokio::time::{Interval, MissedTickBehavior};
use tokio_util::task::AbortOnDropHandle;

use super::ConsumeService;
use super::credit::CreditBalance;
use super::decode::{AcquiredResources, Attempt};
use super::fetch::{self, Chunk, Read, ReadBounds};
use super::nearest::{IN_SYNC_FAILURES_MAX, REPLICA_CHECK_INTERVAL};
use crate::access::{Principal, Resource, Right};
use crate::budget::Reservation;
use crate::cluster::{GroupId, NodeId, SharedView, TopicView};
use crate::error::{BrokerError, CapacityLimit};
use crate::replica::{PartitionHandle, ReadySet, Source, Visibility, Watch};
use crate::service::isolation::{self, Isolation};
use crate::service::quotas::buckets::Limit;
use crate::service::quotas::throttle::PrepaidQuota;
use crate::service::{FaultPoint, wire_offset};

/// The approximate size limit of one message.
const MESSAGE_BYTES_MAX: u64 = 1 << 20;

/// Partitions whose positions are resolved concurrently when a stream starts.
const OPEN_CONCURRENCY: usize = 64;

/// The heartbeat interval. A stream that sent nothing during one interval sends a heartbeat, so it
/// is never idle for two. A consumer therefore detects a stalled leader after slightly more than
/// two intervals.
const HEARTBEAT: Duration = Duration::from_secs(1);

/// After this many consecutive reads that did not reach the end, a cursor may be reading from disk
/// rather than from the page cache.
const COLD_READS_MIN: u32 = 4;

/// Identifies a cursor within its stream. Every seek assigns a new ID.
type CursorId = usize;

/// Whether the client can be redirected to a node. Only the protocol layer knows the addresses.
type CanReach = Box<dyn Fn(NodeId) -> bool + Send>;

/// A message for the client.
pub enum Event {
    /// Reading of a partition has started. The protocol layer fills in `broker`.
    Assigned(v1::Assigned),
    /// Records, and the memory reservation to hold until they are sent.
    Batch(v1::FetchedBatch, Reservation),
    Heartbeat,
    /// This stream no longer reads a partition.
    Ended {
        topic: String,
        partition: u32,
        why: EndReason,
    },
}

/// Why a stream stopped reading a partition.
pub enum EndReason {
    /// The client should continue at the leader, which is given if known.
    ToLeader(Option<NodeId>),
    /// A replica in the client's rack is in sync.
    ToReplica(NodeId),
    /// The client asked to drain the stream.
    Drained,
    Failed(BrokerError),
}

impl From<BrokerError> for EndReason {
    fn from(error: BrokerError) -> Self {
        match error {
            BrokerError::NotLeader { leader } => Self::ToLeader(leader),
            other => Self::Failed(other),
        }
    }
}

/// A partition whose position has been looked up, for [`Subscription::begin`].
pub struct ResolvedPartition {
    wanted: v1::SubscribePartition,
    cursor: Result<Cursor, BrokerError>,
}

/// The next piece of work, for [`Subscription::advance`].
pub enum DueWork {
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
    sync_check_failures: u32,
    next_offset: u64,
    /// Consecutive reads that did not reach the end.
    reads_behind: u32,
    watch: Watch,
    /// Whether the cursor has nothing to read until `watch` fires.
    is_idle: bool,
    /// Cancels this cursor's wait in [`Subscription::waiting`].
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
type WaitOutcome = (CursorId, Result<Result<(), BrokerError>, Aborted>);

/// A read that runs as a task, and the cursor that it is for.
type PendingRead = (CursorId, AbortOnDropHandle<Result<Chunk, BrokerError>>);

/// The cursors, credit and pending events of one Subscribe stream.
///
/// Invariant: every cursor is idle, is in `ready` once, has one wait in `waiting`, or is the one
/// in `reading`. IDs of removed cursors may remain in any of them, and are skipped.
pub struct Subscription {
    service: Arc<ConsumeService>,
    caller: Principal,
    can_reach: CanReach,
    events: VecDeque<Event>,
    views: watch::Receiver<Arc<SharedView>>,
    heartbeats: Interval,
    replica_checks: Interval,
    format: v1::FetchFormat,
    visibility: Visibility,
    filter: Option<DeliveryFilter>,
    credits: CreditBalance,
    cursors: HashMap<CursorId, Cursor>,
    cursor_ids: HashMap<(String, u32), CursorId>,
    next_cursor_id: CursorId,
    ready: VecDeque<CursorId>,
    /// The cursors whose watches have fired.
    changed: Arc<ReadySet>,
    /// The waits of cursors for a download, and of those beyond the high watermark, whose range
    /// check may need a quorum.
    waiting: FuturesUnordered<BoxFuture<'static, WaitOutcome>>,
    /// A read of structured records that may wait for decompression or memory. It runs as a task,
    /// so it delays no heartbeat and holds no decompression slot while the client is not reading.
    reading: Option<PendingRead>,
    /// Whether a cursor was given a rack, so that there may be a better replica to read from.
    may_redirect: bool,
    /// The pending check of whether the local follower replicas are in sync.
    sync_check: Option<BoxFuture<'static, SyncCheck>>,
    has_sent: bool,
    /// The wait for the caller's quota. Heartbeats continue meanwhile.
    awaiting_quota: Option<BoxFuture<'static, Option<PrepaidQuota>>>,
    /// The part of the quota that the next read, or the one in `reading`, may use.
    quota: Option<PrepaidQuota>,
}

/// The Raft groups that were checked, and those whose local replica is in sync.
struct SyncCheck {
    groups: BTreeSet<GroupId>,
    in_sync: BTreeSet<GroupId>,
}

impl Subscription {
    /// Validates a client's first message. Its partitions are read only after they have passed
    /// through [`Self::open`] and [`Self::begin`].
    pub fn new(
        service: Arc<ConsumeService>,
        caller: Principal,
        init: &v1::SubscribeInit,
        isolation: Isolation,
        filter: &str,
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
                why: format!("a stream accepts 1 to {partitions_max} partitions, not {count}"),
            });
        }
        let mut credits = CreditBalance::default();
        credits.add(&init.credit.unwrap_or_default());
        Ok(Self {
            filter: service.parse_filter(filter)?,
            views: service.node.watch_shared_view(),
            service,
            caller,
            can_reach,
            events: VecDeque::new(),
            heartbeats: delayed_interval(HEARTBEAT),
            replica_checks: delayed_interval(REPLICA_CHECK_INTERVAL),
            format: fetch::format(init.format)?,
            visibility: isolation::filtered(isolation),
            credits,
            cursors: HashMap::new(),
            cursor_ids: HashMap::new(),
            next_cursor_id: 0,
            ready: VecDeque::new(),
            changed: Arc::default(),
            waiting: FuturesUnordered::new(),
            reading: None,
            may_redirect: false,
            sync_check: None,
            has_sent: true,
            awaiting_quota: None,
            quota: None,
        })
    }

    /// Resolves positions concurrently, because finding a partition's end takes a round trip to a
    /// quorum.
    pub fn open(
        &self,
        partitions: Vec<v1::SubscribePartition>,
    ) -> BoxStream<'static, ResolvedPartition> {
        let (service, caller) = (Arc::clone(&self.service), self.caller.clone());
        let visibility = self.visibility;
        let open_one = move |wanted| {
            let (service, caller) = (Arc::clone(&service), caller.clone());
            async move {
                let cursor = open(&service, &caller, &wanted, visibility).await;
                ResolvedPartition { wanted, cursor }
            }
        };
        futures::stream::iter(partitions).map(open_one).buffered(OPEN_CONCURRENCY).boxed()
    }

    /// Starts reading a partition, or seeks in it. An error in one partition does not end the
    /// stream.
    pub fn begin(&mut self, ResolvedPartition { wanted, cursor }: ResolvedPartition) {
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
            high_watermark: wire_offset(cursor.handle.readable_end_offset(self.visibility)),
            log_start_offset: wire_offset(cursor.handle.log_start_offset()),
        };
        self.send(Event::Assigned(assigned));
        let cursor_id = self.next_cursor_id;
        self.next_cursor_id += 1;
        self.cursor_ids.insert((wanted.topic, wanted.partition), cursor_id);
        self.may_redirect |= cursor.source == Source::Replica || !cursor.rack.is_empty();
        self.cursors.insert(cursor_id, cursor);
        if self.redirect_to_nearest(cursor_id) {
            return;
        }
        // Wait even if data is available: the wait also checks that the offset is in range.
        self.wait(cursor_id);
    }

    /// Fails if adding this partition would exceed the stream's limit.
    pub fn check_partition_limit(
        &self,
        wanted: &v1::SubscribePartition,
    ) -> Result<(), BrokerError> {
        let is_new = !self.cursor_ids.contains_key(&(wanted.topic.clone(), wanted.partition));
        let partitions_max = self.service.config.limits.subscribe_partitions as usize;
        if is_new && self.cursor_ids.len() >= partitions_max {
            return Err(CapacityLimit::StreamPartitions.exceeded(partitions_max.to_string()));
        }
        Ok(())
    }

    pub fn add_credit(&mut self, credit: &v1::Credit) {
        self.credits.add(credit);
    }

    /// Stops reading a partition, without an event.
    pub fn stop(&mut self, topic: String, partition: u32) {
        if let Some(cursor_id) = self.cursor_ids.remove(&(topic, partition)) {
            self.cursors.remove(&cursor_id);
        }
    }

    /// Ends every partition at the client's request.
    pub fn drain(&mut self) {
        self.end_all(|| EndReason::Drained);
    }

    /// Ends every partition because the node is shutting down. Clients find the new leaders by
    /// refreshing their metadata.
    pub fn end_for_shutdown(&mut self) {
        self.end_all(|| EndReason::ToLeader(None));
    }

    /// Waits until there is work to do. Cancel safe.
    pub async fn due(&mut self) -> DueWork {
        let may_send = self.credits.allows()
            && !self.ready.is_empty()
            && self.awaiting_quota.is_none()
            && self.reading.is_none();
        if !may_send && self.reading.is_none() {
            self.quota = None;
        }
        tokio::select! {
            biased;
            _ = self.heartbeats.tick() => self.send_heartbeat_if_idle(),
            _ = self.replica_checks.tick(), if self.may_redirect => self.check_replicas(),
            check = wait_if_some(&mut self.sync_check) => self.finish_sync_check(check),
            Ok(()) = self.views.changed() => {
                let view = self.views.borrow_and_update().clone();
                self.drop_deleted(&view);
            }
            () = self.changed.wait() => self.check_changed(),
            Some((cursor_id, outcome)) = self.waiting.next(), if !self.waiting.is_empty() => {
                self.on_wait_finished(cursor_id, outcome);
            }
            (cursor_id, outcome) = wait_for_read(&mut self.reading) => {
                self.reading = None;
                self.read_done(cursor_id, outcome);
            }
            quota = wait_if_some(&mut self.awaiting_quota) => {
                (self.awaiting_quota, self.quota) = (None, quota);
            }
            () = std::future::ready(()), if may_send => return DueWork::Read,
        }
        DueWork::Events
    }

    /// Performs the due work, which may wait for the disk. Not cancel safe: the partition would
    /// never be read again.
    pub async fn advance(&mut self, due: DueWork) {
        match due {
            DueWork::Read => self.push_next().await,
            DueWork::Events => {}
        }
    }

    /// Returns the oldest unsent event.
    pub fn next_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    fn send(&mut self, event: Event) {
        self.has_sent = true;
        self.events.push_back(event);
    }

    fn send_heartbeat_if_idle(&mut self) {
        if !self.has_sent {
            self.send(Event::Heartbeat);
        }
        self.has_sent = false;
    }

    /// Waits until a cursor has something to read.
    fn wait(&mut self, cursor_id: CursorId) {
        let Some(cursor) = self.cursors.get_mut(&cursor_id) else { return };
        let (offset, source, visibility) = (cursor.next_offset, cursor.source, self.visibility);
        if offset <= cursor.handle.high_watermark() {
            cursor.handle.arm_watch(&mut cursor.watch, &self.changed, cursor_id);
            let outcome = cursor.handle.wait_visible(offset, source, visibility).now_or_never();
            match outcome {
                Some(outcome) => self.on_wait_finished(cursor_id, Ok(outcome)),
                None => cursor.is_idle = true,
            }
            return;
        }
        let handle = cursor.handle.clone();
        let readable = async move { handle.wait_visible(offset, source, visibility).await };
        self.wait_for(cursor_id, readable.boxed());
    }

    fn wait_for(
        &mut self,
        cursor_id: CursorId,
        readable: BoxFuture<'static, Result<(), BrokerError>>,
    ) {
        let Some(cursor) = self.cursors.get_mut(&cursor_id) else { return };
        let (abort, registration) = AbortHandle::new_pair();
        cursor.wait = Some(abort);
        let wait = Abortable::new(readable, registration).map(move |outcome| (cursor_id, outcome));
        self.waiting.push(wait.boxed());
    }

    /// Checks the idle cursors whose replicas have changed.
    fn check_changed(&mut self) {
        for cursor_id in self.changed.take() {
            let cursor = self.cursors.get_mut(&cursor_id);
            if cursor.is_some_and(|cursor| std::mem::take(&mut cursor.is_idle)) {
                self.wait(cursor_id);
            }
        }
    }

    fn on_wait_finished(
        &mut self,
        cursor_id: CursorId,
        outcome: Result<Result<(), BrokerError>, Aborted>,
    ) {
        match outcome {
            Ok(Ok(())) if self.cursors.contains_key(&cursor_id) => self.ready.push_back(cursor_id),
            Ok(Err(error)) => self.end(cursor_id, error.into()),
            Ok(Ok(())) | Err(Aborted) => {}
        }
    }

    /// Sends one message for the first ready cursor, which then moves to the back of the queue.
    async fn push_next(&mut self) {
        let bytes_max = self.credits.bytes_to_read(MESSAGE_BYTES_MAX);
        if self.quota.is_none()
            && self.service.quotas.rate(&self.caller, Limit::ConsumeBytes).is_some()
        {
            let (service, caller) = (Arc::clone(&self.service), self.caller.clone());
            // Ignore the error: `prepay_read` fails only after a revocation, which also ends the
            // stream.
            let prepaid = async move { service.quotas.prepay_read(&caller, bytes_max).await.ok() };
            self.awaiting_quota = Some(prepaid.boxed());
            return;
        }
        let Some(cursor_id) = self.ready.pop_front() else { return };
        let Some(cursor) = self.cursors.get(&cursor_id) else { return };
        let bounds = ReadBounds {
            bytes_max: self.quota.as_ref().map_or(bytes_max, |quota| quota.cap(bytes_max)),
            records_max: self.credits.records_to_read(),
        };
        let name = &cursor.topic.name;
        let allowed =
            self.service.authorizer.authorize(&self.caller, Right::Consume, Resource::Topic(name));
        if let Err(error) = allowed.and_then(|()| self.service.faults.check(FaultPoint::Read, name))
        {
            return self.end(cursor_id, error.into());
        }
        let read = Read {
            limits: Arc::clone(&self.service.read_limits),
            topic: Arc::clone(&cursor.topic),
            handle: cursor.handle.clone(),
            source: cursor.source,
            from: cursor.next_offset,
            format: self.format,
            visibility: self.visibility,
            filter: self.filter.clone(),
            bounds,
        };
        // Recent data is in memory, so it is read on this thread.
        if cursor.reads_behind < COLD_READS_MIN {
            match read.attempt(AcquiredResources::default()) {
                Ok(Attempt::Done(chunk)) => return self.read_done(cursor_id, Ok(chunk)),
                Err(error) => return self.read_done(cursor_id, Err(error)),
                Ok(Attempt::NeedsParts(..) | Attempt::NeedsMemory(_)) => {}
            }
        }
        if !read.decodes() {
            let outcome = read.run(&self.service.tasks).await;
            return self.read_done(cursor_id, outcome);
        }
        let tasks = self.service.tasks.clone();
        let task = self.service.tasks.spawn(async move { read.run(&tasks).await });
        self.reading = Some((cursor_id, AbortOnDropHandle::new(task)));
    }

    /// Sends the chunk that a cursor has read, and queues the cursor again.
    fn read_done(&mut self, cursor_id: CursorId, outcome: Result<Chunk, BrokerError>) {
        let quota = self.quota.take();
        let Some(cursor) = self.cursors.get(&cursor_id) else { return };
        let mut chunk = match outcome {
            Ok(chunk) => chunk,
            // No memory became free. The stream's other partitions are read before the retry.
            Err(BrokerError::Overloaded { .. }) => return self.ready.push_back(cursor_id),
            Err(BrokerError::NotCached { offset }) => {
                let download = cursor.handle.download(offset);
                return self.wait_for(cursor_id, download);
            }
            Err(error) => return self.end(cursor_id, error.into()),
        };
        if let Some(quota) = quota {
            if let Some(bytes_max) = quota.amount().filter(|_| self.filter.is_none()) {
                chunk.cut_to(cursor.next_offset, bytes_max);
            }
            let throttle = self.service.quotas.reconcile(quota, || chunk.bytes);
            if !throttle.debt_delay().is_zero() && chunk.memory.is_empty() {
                let task = self.service.tasks.spawn(throttle.delay_for_debt().map(|_| Ok(chunk)));
                self.reading = Some((cursor_id, AbortOnDropHandle::new(task)));
                return;
            }
        }
        let end_offset = chunk.end_offset;
        if chunk.next_offset > cursor.next_offset {
            self.push_chunk(cursor_id, chunk);
        }
        let Some(cursor) = self.cursors.get_mut(&cursor_id) else { return };
        let has_more = cursor.next_offset < end_offset;
        cursor.reads_behind = if has_more { cursor.reads_behind.saturating_add(1) } else { 0 };
        if has_more {
            self.ready.push_back(cursor_id);
        } else {
            self.wait(cursor_id);
        }
    }

    fn push_chunk(&mut self, cursor_id: CursorId, chunk: Chunk) {
        let Some(cursor) = self.cursors.get_mut(&cursor_id) else { return };
        cursor.next_offset = chunk.next_offset;
        let batch = v1::FetchedBatch {
            topic: cursor.topic.name.clone(),
            partition: cursor.partition,
            records: chunk.records,
            batches: chunk.batches,
            next_offset: wire_offset(chunk.next_offset),
            high_watermark: wire_offset(chunk.end_offset),
            record_count: u32::try_from(chunk.record_count).unwrap_or(u32::MAX),
            has_gaps: chunk.has_gaps,
        };
        self.credits.spend(chunk.bytes, chunk.record_count);
        self.service.metrics.filtered_out(chunk.filtered);
        self.service.count_fetched(
            &cursor.topic.name,
            &cursor.handle,
            chunk.record_count,
            chunk.bytes,
        );
        self.send(Event::Batch(batch, chunk.memory));
    }

    /// Redirects the client to an eligible replica in its rack. Returns whether it did.
    fn redirect_to_nearest(&mut self, cursor_id: CursorId) -> bool {
        let Some(cursor) = self.cursors.get(&cursor_id) else { return false };
        let Cursor { handle, partition, next_offset, rack, .. } = cursor;
        let nearest = self.service.nearest_node(handle, *partition, *next_offset, rack);
        let Some(node) = nearest.filter(|node| (self.can_reach)(*node)) else { return false };
        self.end(cursor_id, EndReason::ToReplica(node));
        true
    }

    /// Redirects to nearer replicas, and starts a check that the local replicas are still in sync.
    fn check_replicas(&mut self) {
        let is_far = |cursor: &Cursor| cursor.source == Source::Leader && !cursor.rack.is_empty();
        let far = self
            .cursors
            .iter()
            .filter(|(_, cursor)| is_far(cursor))
            .map(|(cursor_id, _)| *cursor_id);
        for cursor_id in far.collect::<Vec<CursorId>>() {
            self.redirect_to_nearest(cursor_id);
        }
        let here = self.cursors.values().filter(|cursor| cursor.source == Source::Replica);
        let groups: BTreeSet<GroupId> = here.map(|cursor| cursor.handle.group()).collect();
        if groups.is_empty() {
            return;
        }
        // Send a heartbeat with each check. Clients give up on a silent follower sooner than on a
        // silent leader, because they can fall back to the leader.
        self.send(Event::Heartbeat);
        if self.sync_check.is_none() {
            let service = Arc::clone(&self.service);
            let check = async move {
                let in_sync = service.in_sync_here(groups.clone()).await;
                SyncCheck { groups, in_sync }
            };
            self.sync_check = Some(check.boxed());
        }
    }

    /// Redirects cursors to the leader if their replica has fallen out of sync.
    fn finish_sync_check(&mut self, check: SyncCheck) {
        self.sync_check = None;
        let mut behind = Vec::new();
        for (cursor_id, cursor) in &mut self.cursors {
            let group = cursor.handle.group();
            if cursor.source != Source::Replica || !check.groups.contains(&group) {
                continue;
            }
            cursor.sync_check_failures =
                if check.in_sync.contains(&group) { 0 } else { cursor.sync_check_failures + 1 };
            if cursor.sync_check_failures >= IN_SYNC_FAILURES_MAX {
                behind.push((*cursor_id, self.service.node.leader_of(group)));
            }
        }
        for (cursor_id, leader) in behind {
            self.end(cursor_id, EndReason::ToLeader(leader));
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
        let gone: Vec<(CursorId, String)> = self
            .cursors
            .iter()
            .filter(|(_, cursor)| is_gone(cursor))
            .map(|(cursor_id, cursor)| (*cursor_id, cursor.topic.name.clone()))
            .collect();
        for (cursor_id, topic) in gone {
            self.end(cursor_id, EndReason::Failed(BrokerError::UnknownTopic { topic }));
        }
    }

    /// Removes a cursor and notifies the client.
    fn end(&mut self, cursor_id: CursorId, why: EndReason) {
        let Some(cursor) = self.cursors.remove(&cursor_id) else { return };
        let key = (cursor.topic.name.clone(), cursor.partition);
        self.cursor_ids.remove(&key);
        self.send(Event::Ended { topic: key.0, partition: key.1, why });
    }

    fn end_all(&mut self, why: fn() -> EndReason) {
        for cursor_id in std::mem::take(&mut self.cursor_ids).into_values() {
            self.end(cursor_id, why());
        }
    }
}

/// Returns an interval that does not make up for missed ticks.
fn delayed_interval(period: Duration) -> Interval {
    let mut interval = tokio::time::interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Opens a cursor at the requested position.
async fn open(
    service: &ConsumeService,
    caller: &Principal,
    wanted: &v1::SubscribePartition,
    visibility: Visibility,
) -> Result<Cursor, BrokerError> {
    service.authorizer.authorize(caller, Right::Consume, Resource::Topic(&wanted.topic))?;
    service.faults.check(FaultPoint::Read, &wanted.topic)?;
    service.partitions.topic(&wanted.topic, &wanted.topic_id, false).await?;
    let (topic, topic_id, partition) = (&wanted.topic, &wanted.topic_id, wanted.partition);
    let start = fetch::start();
    let position = wanted.position.as_ref().unwrap_or(&start);
    let (topic, handle, source, next_offset) = if wanted.from_replica {
        let (topic, handle) = service.node.route_to_replica(topic, topic_id, partition)?;
        let next_offset = handle.resolve_here(position)?;
        (topic, handle, Source::Replica, next_offset)
    } else {
        let (topic, handle) = service.node.route(topic, topic_id, partition)?;
        let next_offset = handle.resolve_visible(position, visibility).await?;
        (topic, handle, Source::Leader, next_offset)
    };
    Ok(Cursor {
        topic,
        partition,
        handle,
        source,
        rack: wanted.rack.clone(),
        sync_check_failures: 0,
        next_offset,
        reads_behind: 0,
        watch: Watch::default(),
        is_idle: false,
        wait: None,
    })
}

/// Waits for the pending read; forever if there is none.
async fn wait_for_read(
    reading: &mut Option<PendingRead>,
) -> (CursorId, Result<Chunk, BrokerError>) {
    let Some((cursor_id, task)) = reading else { return std::future::pending().await };
    let failed = |error| Err(BrokerError::Internal(format!("reading a partition failed: {error}")));
    (*cursor_id, task.await.unwrap_or_else(failed))
}

/// Awaits the future, or waits forever if there is none.
async fn wait_if_some<T>(pending: &mut Option<BoxFuture<'static, T>>) -> T {
    match pending {
        Some(pending) => pending.await,
        None => std::future::pending().await,
    }
}
