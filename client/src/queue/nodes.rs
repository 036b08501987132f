//! A consumer's streams to the nodes that lead its partitions: which to open, which one serves a
//! partition, and where to pull next.
//!
//! Metadata only decides where streams are opened. A stream serves a partition once its node has
//! reported that it leads it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1;
use highwater_wire::v1::work_request::Message as Request;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::stream::{StreamEvent, StreamId, WorkStream};
use crate::client::Client;
use crate::config::Backoff;
use crate::error::Refusal;
use crate::metadata::TopicView;

/// How long a response may take before its node is suspected of hanging. Another node has probably
/// taken over then, and waits only 2 s for this consumer's locks.
pub(super) const SLOW_RESPONSE: Duration = Duration::from_millis(750);
/// How long a stream may be silent before its node is suspected, and before it is abandoned. A
/// broker sends a heartbeat after one idle second.
const SILENCE_SUSPECT: Duration = Duration::from_millis(1_500);
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// Caps the backoff between connections, so that a restarted leader is reached within its grace
/// period.
const RECONNECT_DELAY_MAX: Duration = Duration::from_millis(250);
/// How long a node must keep returning a permanent error before the consumer stops. Its metadata
/// may be behind, or the consumer's token may just have been renewed.
const REJECTION_GRACE: Duration = Duration::from_secs(1);
/// The size limit of one delivery: the most that brokers allow.
const DELIVERY_BYTES_MAX: u32 = 2 << 20;
/// How long a pull may wait for the next message. A lock is valid from when its pull was sent, so
/// this is a fraction of the shortest lock.
const PULL_WAIT_MS: u32 = 25;

/// A pull that awaits its delivery.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pull {
    pub(super) count: usize,
    pub(super) sent_at: Instant,
    /// Whether the consumer held nothing, so that it may receive a message that must run alone.
    is_idle: bool,
}

/// An open stream.
#[derive(Debug)]
pub(super) struct Link {
    stream: WorkStream,
    node_id: u64,
    last_response_at: Instant,
    /// The partitions that the node leads, each with the time since which it has reported that.
    partitions: BTreeMap<u32, Instant>,
    /// Whether a pull would probably return messages.
    pub(super) is_ready: bool,
    /// Whether the last delivery had messages, and the consumer waits for more.
    pub(super) is_flowing: bool,
    pub(super) pull: Option<Pull>,
    /// The ready node with the lowest number gets the next pull.
    pub(super) turn: u64,
}

/// A node that the metadata names as a leader.
#[derive(Debug)]
struct Leader {
    address: Arc<str>,
    backoff: Backoff,
    connect_at: Option<Instant>,
    /// Since when every stream to the node has failed with a permanent error.
    rejected_since: Option<Instant>,
}

/// The streams of one consumer.
#[derive(Debug)]
pub(super) struct Nodes {
    client: Client,
    open: v1::WorkOpen,
    inbound: mpsc::UnboundedSender<(StreamId, StreamEvent)>,
    leaders: BTreeMap<u64, Leader>,
    links: BTreeMap<StreamId, Link>,
    last_stream: StreamId,
    last_turn: u64,
}

impl Nodes {
    pub(super) fn new(
        client: Client,
        open: v1::WorkOpen,
        inbound: mpsc::UnboundedSender<(StreamId, StreamEvent)>,
    ) -> Self {
        let (leaders, links) = Default::default();
        Self { client, open, inbound, leaders, links, last_stream: 0, last_turn: 0 }
    }

    pub(super) fn set_leaders(&mut self, view: &TopicView) {
        let leaders = view.leaders.iter().flatten();
        let addresses: BTreeMap<_, _> = leaders.map(|it| (it.node_id, &it.address)).collect();
        self.leaders.retain(|id, leader| addresses.get(id) == Some(&&leader.address));
        for (id, address) in addresses {
            self.leaders.entry(id).or_insert_with(|| Leader {
                address: Arc::clone(address),
                backoff: Backoff::default(),
                connect_at: None,
                rejected_since: None,
            });
        }
    }

    /// Opens a stream to each leader that has none, unless its backoff is running.
    pub(super) fn connect(&mut self, now: Instant) {
        for (&node_id, leader) in &self.leaders {
            let is_linked = self.links.values().any(|link| link.node_id == node_id);
            if is_linked || leader.connect_at > Some(now) {
                continue;
            }
            self.last_stream += 1;
            let (address, open) = (Arc::clone(&leader.address), self.open.clone());
            let (id, inbound) = (self.last_stream, self.inbound.clone());
            let link = Link {
                stream: WorkStream::open(&self.client, node_id, address, open, id, inbound),
                node_id,
                last_response_at: now,
                partitions: BTreeMap::new(),
                is_ready: false,
                is_flowing: false,
                pull: None,
                turn: 0,
            };
            self.links.insert(id, link);
        }
    }

    /// Returns the streams to abandon: those that are silent, or lead to a node with nothing to do.
    pub(super) fn useless_streams(&self, now: Instant) -> Vec<StreamId> {
        let is_useless = |link: &Link| {
            let is_needed = !link.partitions.is_empty() || self.leaders.contains_key(&link.node_id);
            !is_needed || now >= link.last_response_at + SILENCE_MAX
        };
        self.links.iter().filter(|(_, link)| is_useless(link)).map(|(id, _)| *id).collect()
    }

    /// Returns whether a node may be hanging.
    pub(super) fn has_suspect(&self, now: Instant) -> bool {
        self.links.values().any(|link| now >= link.last_response_at + SILENCE_SUSPECT)
    }

    /// Removes a stream. Returns true if its node keeps rejecting the consumer.
    pub(super) fn remove(&mut self, stream: StreamId, cause: &Refusal, now: Instant) -> bool {
        let link = self.links.remove(&stream);
        let Some(leader) = link.and_then(|link| self.leaders.get_mut(&link.node_id)) else {
            return false;
        };
        let shared = &self.client.shared;
        let next = leader.backoff.record_failure(&shared.config.retry, &shared.env);
        leader.connect_at = Some(next.min(now + RECONNECT_DELAY_MAX));
        let since = leader.rejected_since.unwrap_or(now);
        leader.rejected_since = (!cause.is_retriable()).then_some(since);
        leader.rejected_since.is_some_and(|since| now >= since + REJECTION_GRACE)
    }

    /// Records that a stream has responded, and returns it unless it was removed.
    pub(super) fn on_response(&mut self, stream: StreamId, now: Instant) -> Option<&mut Link> {
        let link = self.links.get_mut(&stream)?;
        link.last_response_at = now;
        Some(link)
    }

    /// Records the partitions that a stream's node leads.
    pub(super) fn assign(&mut self, stream: StreamId, partitions: &[u32], now: Instant) {
        let Some(link) = self.links.get_mut(&stream) else { return };
        let since = |number: &u32| (*number, link.partitions.get(number).copied().unwrap_or(now));
        link.partitions = partitions.iter().map(since).collect();
        link.is_ready = !partitions.is_empty();
        if let Some(leader) = self.leaders.get_mut(&link.node_id) {
            leader.backoff.reset();
            leader.rejected_since = None;
        }
    }

    /// Returns the stream that serves a partition. A deposed leader may not know it yet, so the
    /// latest claim wins.
    pub(super) fn route(&self, partition: u32) -> Option<StreamId> {
        let links = self.links.iter();
        let claims = links.filter_map(|(id, link)| Some((link.partitions.get(&partition)?, *id)));
        claims.max().map(|(_, id)| id)
    }

    pub(super) fn send(&self, stream: StreamId, request: Request) {
        if let Some(link) = self.links.get(&stream) {
            link.stream.send(request);
        }
    }

    /// Divides `capacity`, less the pulls in flight, among the nodes that are ready. While a
    /// single node delivers steadily, a pull waits there, which saves the round trip of an
    /// announcement. With several nodes, that would tie up capacity while another has messages.
    pub(super) fn pull(&mut self, capacity: usize, holds_messages: bool, now: Instant) {
        let (mut spare, mut is_idle) = (capacity, !holds_messages);
        // A hanging node must not hold back the others.
        let pulls = self.links.values().filter_map(|link| link.pull);
        for pull in pulls.filter(|pull| now < pull.sent_at + SLOW_RESPONSE) {
            spare = if pull.is_idle { 0 } else { spare.saturating_sub(pull.count) };
            is_idle = false;
        }
        if spare == 0 {
            return;
        }
        let waits = self.links.len() == 1 && self.links.values().all(|link| link.is_flowing);
        let links = self.links.values_mut().filter(|link| link.pull.is_none());
        let mut ready: Vec<_> = links.filter(|link| link.is_ready || waits).collect();
        ready.sort_by_key(|link| link.turn);
        let share = spare.div_ceil(ready.len().max(1)).min(RECEIPTS_MAX);
        for link in ready {
            let count = share.min(spare);
            link.stream.send(Request::Pull(v1::WorkPull {
                count_max: u32::try_from(count).unwrap_or(u32::MAX),
                bytes_max: DELIVERY_BYTES_MAX,
                wait_ms_max: if waits { PULL_WAIT_MS } else { 0 },
                is_busy_elsewhere: !is_idle,
                job_ms_max: 0,
            }));
            self.last_turn += 1;
            link.pull = Some(Pull { count, sent_at: now, is_idle });
            (link.is_ready, link.turn) = (false, self.last_turn);
            spare -= count;
            if is_idle || spare == 0 {
                break;
            }
        }
    }

    /// Ends the pulls that may be waiting. Each node then sends one more, empty delivery, so no
    /// pull may follow.
    pub(super) fn cancel_pulls(&self) {
        for link in self.links.values().filter(|link| link.is_flowing && link.pull.is_some()) {
            link.stream.send(Request::Pull(v1::WorkPull::default()));
        }
    }

    /// Returns whether no node has announced messages since its last, empty delivery.
    pub(super) fn are_exhausted(&self) -> bool {
        self.links.values().all(|link| !link.is_ready && link.pull.is_none())
    }

    /// Returns whether a pull awaits its delivery.
    pub(super) fn is_pulling(&self) -> bool {
        self.links.values().any(|link| link.pull.is_some())
    }

    /// Closes the streams that serve partitions, and returns them.
    pub(super) fn close(&mut self) -> Vec<StreamId> {
        self.links.retain(|_, link| !link.partitions.is_empty());
        self.links.values().for_each(|link| link.stream.send(Request::Close(v1::WorkClose {})));
        self.links.keys().copied().collect()
    }
}
