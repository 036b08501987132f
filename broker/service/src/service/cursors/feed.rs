//! Waits for a topic's new records on behalf of all of its streams on this node, with one long poll
//! for each leader, and keeps one copy of them.
//!
//! The feed runs as a task, so no client can leave a response unread on the connection to a leader.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;

use super::CursorService;
use super::cursor::LogPosition;
use super::heads::{Heads, slice_bytes};
use super::lanes::Route;
use super::read::{
    LEADER_BACKOFF, PartitionSlice, ReadOutcome, RequestBounds, is_transient, leader_of,
};
use crate::budget::UNRESERVED_BYTES_MAX;
use crate::cluster::{NodeId, SharedView, TopicView};
use crate::metrics::GaugeGuard;
use crate::service::consume::decode::{memory_bytes, payload_bytes, payloads};

/// The memory of all topics' shared records, including those that only a stalled client still holds.
const SHARED_BYTES_MAX: usize = 128 << 20;
/// The size of a topic's cache: this much for each stream, within the bounds.
const CACHED_BYTES_PER_STREAM: usize = 256 << 10;
const CACHED_BYTES_MIN: usize = 2 << 20;
const CACHED_BYTES_MAX: usize = 16 << 20;
/// How long records stay in the cache, and how often that is checked.
const CACHED_TIME_MAX: Duration = Duration::from_secs(30);
const EVICTION_INTERVAL: Duration = Duration::from_secs(5);

/// The size of a stream's own read: its share of this much, within the bounds.
const OWN_READS_BYTES: usize = 8 << 20;
const OWN_READ_BYTES_MIN: usize = 16 << 10;
const OWN_READ_BYTES_MAX: usize = 256 << 10;
/// The streams' own reads in flight on one route. Nodes share one connection for all calls.
const OWN_READS_MAX: usize = 32;

const POLL: RequestBounds =
    RequestBounds { bytes_max: 1 << 20, records_max: u32::MAX, wait: Duration::from_secs(10) };
/// A poll lasts at least this long before it is replaced by one with more partitions.
const REPLACE_INTERVAL: Duration = Duration::from_millis(10);
/// A poll costs time for each of its partitions, so the next one waits 1 ms for this many.
const PARTITIONS_PER_MS: usize = 1_000;

/// The feeds of the topics that have streams on this node.
pub(super) struct Feeds {
    by_topic_id: Mutex<HashMap<String, Weak<RunningFeed>>>,
    memory: Arc<Semaphore>,
}

impl Feeds {
    pub(super) fn new() -> Self {
        Self { by_topic_id: Mutex::default(), memory: Arc::new(Semaphore::new(SHARED_BYTES_MAX)) }
    }
}

/// What the streams of one topic share.
pub(super) struct Feed {
    service: Arc<CursorService>,
    topic: String,
    topic_id: String,
    pub(super) heads: Mutex<Heads>,
    /// The number of changes of the heads, for which the streams wait.
    pub(super) changed: watch::Sender<u64>,
    /// Wakes the polls after a partition has become active.
    pub(super) resumed: watch::Sender<()>,
    streams: AtomicUsize,
    own_reads: Mutex<BTreeMap<Route, Arc<Semaphore>>>,
}

struct RunningFeed {
    feed: Arc<Feed>,
    _task: AbortOnDropHandle<()>,
}

/// A stream's use of a feed. The feed stops when the last one is dropped.
pub(super) struct FeedHandle(Arc<RunningFeed>);

impl FeedHandle {
    pub(super) fn feed(&self) -> &Arc<Feed> {
        &self.0.feed
    }
}

impl Drop for FeedHandle {
    fn drop(&mut self) {
        self.0.feed.streams.fetch_sub(1, Ordering::Relaxed);
    }
}

impl CursorService {
    /// Joins a topic's feed, and starts it if necessary.
    pub(super) fn join_feed(self: &Arc<Self>, topic: &TopicView) -> FeedHandle {
        let mut feeds = self.feeds.by_topic_id.lock();
        let running = feeds.get(&topic.id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let feed = Arc::new(Feed {
                service: Arc::clone(self),
                topic: topic.name.clone(),
                topic_id: topic.id.clone(),
                heads: Mutex::default(),
                changed: watch::Sender::new(0),
                resumed: watch::Sender::new(()),
                streams: AtomicUsize::new(0),
                own_reads: Mutex::default(),
            });
            let task = AbortOnDropHandle::new(self.tasks.spawn(Arc::clone(&feed).run()));
            let running = Arc::new(RunningFeed { feed, _task: task });
            feeds.retain(|_, feed| feed.strong_count() > 0);
            feeds.insert(topic.id.clone(), Arc::downgrade(&running));
            running
        });
        running.feed.streams.fetch_add(1, Ordering::Relaxed);
        FeedHandle(running)
    }
}

impl Feed {
    fn streams(&self) -> usize {
        self.streams.load(Ordering::Relaxed).max(1)
    }

    /// The size of a stream's own read. It is smaller with many streams, to bound their memory.
    pub(super) fn own_read_bytes(&self) -> usize {
        (OWN_READS_BYTES / self.streams()).clamp(OWN_READ_BYTES_MIN, OWN_READ_BYTES_MAX)
    }

    /// Waits until a stream may read on `route`.
    pub(super) async fn own_read_slot(&self, route: Route) -> Option<OwnedSemaphorePermit> {
        let new_slots = || Arc::new(Semaphore::new(OWN_READS_MAX));
        let slots = Arc::clone(self.own_reads.lock().entry(route).or_insert_with(new_slots));
        slots.acquire_owned().await.ok()
    }

    /// Shares what a stream has read for itself, where it is ahead of all others.
    pub(super) fn offer_own(&self, outcomes: &[(u32, ReadOutcome)]) {
        for (_, outcome) in outcomes {
            if let ReadOutcome::Slice(slice @ PartitionSlice { is_gap: false, .. }) = outcome {
                self.offer(slice, self.streams() > 1);
            }
        }
        self.wake_streams();
    }

    fn offer(&self, slice: &PartitionSlice, is_worth_caching: bool) {
        let is_new = slice.from < slice.next.offset
            && self.heads.lock().is_behind(slice.partition, slice.next);
        let copy = if is_new && is_worth_caching { self.shared_copy(slice) } else { None };
        let bytes_max = self.streams().saturating_mul(CACHED_BYTES_PER_STREAM);
        let mut heads = self.heads.lock();
        heads.set_cached_bytes_max(bytes_max.clamp(CACHED_BYTES_MIN, CACHED_BYTES_MAX));
        heads.offer(slice, copy, self.service.clock.monotonic());
    }

    fn wake_streams(&self) {
        let count = self.heads.lock().change_count();
        self.changed.send_if_modified(|known| {
            let is_new = *known < count;
            *known = count.max(*known);
            is_new
        });
    }

    /// Copies a slice's payloads into one buffer, which stays counted until its last reader drops
    /// it. Returns `None` if there is no memory for it.
    fn shared_copy(&self, slice: &PartitionSlice) -> Option<PartitionSlice> {
        // Each stream would copy a long list of headers, without a reservation.
        if slice
            .records
            .iter()
            .any(|it| memory_bytes(it) - payload_bytes(it) > UNRESERVED_BYTES_MAX)
        {
            return None;
        }
        let bytes = slice_bytes(slice);
        let memory = Arc::clone(&self.service.feeds.memory);
        let permit = memory.try_acquire_many_owned(u32::try_from(bytes).ok()?).ok()?;
        let mut records = slice.records.clone();
        let mut buffer: Vec<u8> = Vec::with_capacity(records.iter().map(payload_bytes).sum());
        for payload in records.iter_mut().flat_map(payloads) {
            buffer.extend_from_slice(payload);
        }
        let gauge = self.service.metrics.reader_memory_reserved(bytes);
        let shared = Bytes::from_owner(SharedBuffer { buffer, _memory: (permit, gauge) });
        let mut start = 0;
        for payload in records.iter_mut().flat_map(payloads) {
            *payload = shared.slice(start..start + payload.len());
            start += payload.len();
        }
        Some(PartitionSlice { records, is_counted: false, memory: None, ..*slice })
    }

    /// Polls every node that leads a partition, and expires cached records.
    async fn run(self: Arc<Self>) {
        let mut views = self.service.node.watch_shared_view();
        let (mut nodes, mut polls) = (BTreeSet::new(), FuturesUnordered::new());
        let mut evictions = tokio::time::interval(EVICTION_INTERVAL);
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            for node in view.nodes.keys() {
                if nodes.insert(*node) {
                    polls.push(self.poll_forever(*node));
                }
            }
            drop(view);
            tokio::select! {
                Some(()) = polls.next() => {}
                Ok(()) = views.changed() => {}
                _ = evictions.tick() => {
                    let expired = self.service.clock.monotonic().checked_sub(CACHED_TIME_MAX);
                    self.heads.lock().evict(expired);
                }
            }
        }
    }

    async fn poll_forever(&self, leader: NodeId) {
        let mut wakeups = Wakeups {
            views: self.service.node.watch_shared_view(),
            resumed: self.resumed.subscribe(),
        };
        let (mut backoff, mut last_read) = (LEADER_BACKOFF, 0);
        loop {
            let Some((topic, mut positions)) = self.polled_at(leader, &mut wakeups) else {
                wakeups.wait().await;
                continue;
            };
            let partitions: Vec<u32> = positions.iter().map(|(partition, _)| *partition).collect();
            // Busy partitions must not fill every response.
            positions.rotate_left(partitions.partition_point(|it| *it <= last_read));
            let response = tokio::select! {
                biased;
                response = self.service.read_at_leader(&topic, leader, &positions, POLL) => response,
                () = self.wait_for_others(leader, &partitions, &mut wakeups) => continue,
            };
            let mut pause = Duration::from_millis((partitions.len() / PARTITIONS_PER_MS) as u64);
            match response {
                Ok(outcomes) => {
                    backoff = LEADER_BACKOFF;
                    last_read = outcomes.last().map_or(last_read, |(partition, _)| *partition);
                    for (partition, outcome) in outcomes {
                        match outcome {
                            ReadOutcome::Slice(slice) if !slice.is_gap => self.offer(&slice, true),
                            _ => self.heads.lock().interrupt(partition),
                        }
                    }
                }
                Err(error) => {
                    // The streams get the error from their own reads.
                    if !is_transient(&error) {
                        let mut heads = self.heads.lock();
                        partitions.iter().for_each(|partition| heads.interrupt(*partition));
                    }
                    pause = backoff.next_delay();
                }
            }
            self.wake_streams();
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
        }
    }

    /// Returns the active partitions that `leader` leads, in order, if there are any.
    fn polled_at(&self, leader: NodeId, wakeups: &mut Wakeups) -> Option<PolledPartitions> {
        wakeups.resumed.mark_unchanged();
        let view = Arc::clone(&wakeups.views.borrow_and_update());
        let topic = view.topics.get(&self.topic).filter(|topic| topic.id == self.topic_id)?;
        let mut positions = self.heads.lock().polled();
        positions.retain(|(partition, _)| leader_of(&view, topic, *partition) == Some(leader));
        (!positions.is_empty()).then(|| (Arc::clone(topic), positions))
    }

    /// Waits until `leader` has an active partition besides those that are `polled`.
    async fn wait_for_others(&self, leader: NodeId, polled: &[u32], wakeups: &mut Wakeups) {
        loop {
            tokio::time::sleep(REPLACE_INTERVAL).await;
            wakeups.wait().await;
            let Some((_, positions)) = self.polled_at(leader, wakeups) else { continue };
            if positions.iter().any(|(partition, _)| polled.binary_search(partition).is_err()) {
                return;
            }
        }
    }
}

type PolledPartitions = (Arc<TopicView>, Vec<(u32, LogPosition)>);

/// The changes that may give a leader's poll other partitions.
struct Wakeups {
    views: watch::Receiver<Arc<SharedView>>,
    resumed: watch::Receiver<()>,
}

impl Wakeups {
    async fn wait(&mut self) {
        tokio::select! {
            Ok(()) = self.views.changed() => {}
            Ok(()) = self.resumed.changed() => {}
            else => std::future::pending().await,
        }
    }
}

struct SharedBuffer {
    buffer: Vec<u8>,
    _memory: (OwnedSemaphorePermit, GaugeGuard),
}

impl AsRef<[u8]> for SharedBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.buffer
    }
}
