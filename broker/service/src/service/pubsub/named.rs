//! One stream of a named subscription, which delivers a queue's events from all of its leaders.
//!
//! The stream's node is a worker of the queue, with a *link* to a work session on each leader. The
//! decisions are in `machine.rs`, and ADR 110 explains the design.

mod machine;
mod receipts;
mod running_time;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, OptionFuture};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use highwater_wire::internal::link_request::Message as Request;
use highwater_wire::internal::{LinkRequest, SubscriberState};
use highwater_wire::pubsub::v1::{Open, Outcome, Position, Settlement, SubscribeResponse};
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1;
use highwater_wire::v1::work_response::Message as Response;
use tokio::sync::{mpsc, watch};
use tokio_stream::StreamMap;

pub use self::machine::Ending;
use self::machine::{Machine, Output, Pulled, QueueTraits};
use self::running_time::RunningTime;
use super::definition::applied_settings;
use super::{PubSubService, events};
use crate::access::Principal;
use crate::budget::{Reservation, UNRESERVED_BYTES_MAX};
use crate::cluster::forwarding::{STALLED_AFTER, stalled};
use crate::cluster::{NodeId, QueueOrder, QueueView, SharedView};
use crate::env::random_seed;
use crate::error::BrokerError;
use crate::net::wait_until_set;
use crate::queues::Worker;
use crate::service::error::{invalid, node_is_stopping};
use crate::service::leader_watch::{LeaderWatch, check_reachable};
use crate::service::queues::{check_max, held_bytes, payload_bytes, worker_name};
use crate::service::quotas::buckets::Limit;
use crate::service::{CallError, count, millis};

const IN_FLIGHT_DEFAULT: usize = 100;
const ACK_DEADLINES_MS: RangeInclusive<u32> = 100..=12 * 60 * 60 * 1_000;
/// The size limit of a pull, and that of one for which no memory is reserved.
const PULL_BYTES_MAX: usize = 1 << 20;
const UNRESERVED_PULL_BYTES_MAX: usize = UNRESERVED_BYTES_MAX / 2;
/// With a quota, a pull gets at most this fraction of a second's bytes.
const PULLS_PER_QUOTA_SECOND: u64 = 8;
/// With a lower `unacked_max`, deferred acknowledgements could hold deliveries back.
const UNACKED_MAX_TO_DEFER: u32 = 1_000;
/// The interval between checks of the links, and that while a partition has none. A leader waits 2 s
/// for the locks of a link that broke.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const RECONNECT_INTERVAL: Duration = Duration::from_millis(200);
/// The link to a node that is down or leads nothing is dropped after this much silence. A leader
/// sends a heartbeat after one idle second.
const LINK_SILENCE_MAX: Duration = Duration::from_secs(5);
/// How long a stream that has ended waits for the leaders to close its links.
const CLOSE_WAIT_MAX: Duration = Duration::from_millis(400);

/// What a leader sends on a link, each message with the memory that this node has reserved for it.
pub type LinkResponses = BoxStream<'static, Result<(v1::WorkResponse, Reservation), CallError>>;

/// Opens Work streams to the nodes of the cluster, including this one. `rpc` implements it.
pub trait WorkLinks: Send + Sync {
    /// Opens a link. Dropping its responses breaks it.
    fn open(
        self: Arc<Self>,
        node: NodeId,
        open: v1::WorkOpen,
        requests: mpsc::UnboundedReceiver<LinkRequest>,
    ) -> LinkResponses;
}

struct Link {
    /// The machine limits the requests that await a response, which bounds this channel.
    requests: mpsc::UnboundedSender<LinkRequest>,
    last_response_at: Duration,
    /// The size limit of the latest pull, and the memory for its delivery.
    pull_bytes_max: usize,
    memory: Reservation,
}

/// A stream of a named subscription. It never waits for its client: the protocol takes responses
/// when the connection has room, and calls [`NamedStream::advance`] meanwhile.
pub struct NamedStream {
    service: Arc<PubSubService>,
    principal: Principal,
    queue: Arc<QueueView>,
    work_open: v1::WorkOpen,
    opener: Arc<dyn WorkLinks>,
    machine: Machine,
    time: RunningTime,
    /// These two have the same keys.
    links: BTreeMap<NodeId, Link>,
    responses: StreamMap<NodeId, LinkResponses>,
    views: watch::Receiver<Arc<SharedView>>,
    refresh_at: Duration,
    leaders: LeaderWatch,
    /// Completes when the node stops. `None` after that.
    stopping: Option<BoxFuture<'static, ()>>,
    /// Delays the node's shutdown until the stream is dropped.
    _shutdown_guard: watch::Receiver<bool>,
    /// When the user's quota allows the next pull.
    throttled_until: Duration,
    /// Set while pulls wait for the memory of a large event, which was released meanwhile.
    awaited_memory: Option<BoxFuture<'static, Result<Reservation, BrokerError>>>,
    /// That memory and the time of its grant, until the event arrives again.
    granted_memory: Option<(Reservation, Duration)>,
    /// Why the node ends the stream.
    error: Option<CallError>,
}

impl PubSubService {
    /// Opens or creates the subscription that `open` names, and starts a stream of it. Also returns
    /// the stream's first response.
    pub async fn open_named(
        self: Arc<Self>,
        principal: Principal,
        open: &Open,
        opener: Arc<dyn WorkLinks>,
    ) -> Result<(NamedStream, SubscribeResponse), CallError> {
        let requested = open.in_flight_max as usize;
        check_max("in_flight_max", requested, RECEIPTS_MAX)?;
        let in_flight_max = if requested == 0 { IN_FLIGHT_DEFAULT } else { requested };
        let ack_deadline = parse_ack_deadline(open.ack_deadline_ms)?;
        let (queue, is_new) = self.open_subscription(&principal, open).await?;
        check_reachable(&self.node, &*self.queues.queue_topic(&queue)?).await?;
        let shutdown_guard = self.queues.watch_subscriptions_end();
        let mut signals = [shutdown_guard.clone(), self.node.watch_stopping()];
        if signals.iter().any(|signal| *signal.borrow()) {
            return Err(node_is_stopping().into());
        }
        let stopping = async move {
            let [before_stopping, stopping] = &mut signals;
            tokio::select! {
                () = wait_until_set(before_stopping) => {}
                () = wait_until_set(stopping) => {}
            }
        };
        let client_id = Worker::listed_name(worker_name(&principal, &open.client_name)).to_owned();
        let mut applied = applied_settings(&queue);
        (applied.in_flight_max, applied.ack_deadline_ms) =
            (count(in_flight_max), open.ack_deadline_ms);
        applied.client_name.clone_from(&client_id);
        let mut confirmation = SubscribeResponse::default();
        (confirmation.open, confirmation.created) = (Some(applied), is_new);
        let work_open = v1::WorkOpen {
            client: Some(v1::ClientInfo { client_id, ..Default::default() }),
            queue: queue.name.clone(),
            queue_id: queue.id,
            worker_id: random_seed().max(1),
        };
        let mut time = RunningTime::new(Arc::clone(&self.clock));
        let now = time.now();
        let mut stream = NamedStream {
            time,
            machine: Machine::new(queue.id, in_flight_max, ack_deadline),
            links: BTreeMap::new(),
            responses: StreamMap::new(),
            views: self.node.watch_shared_view(),
            refresh_at: now,
            leaders: LeaderWatch::default(),
            stopping: Some(stopping.boxed()),
            _shutdown_guard: shutdown_guard,
            // Opening another stream must not cancel the user's debt.
            throttled_until: now + self.quotas.overdraw(&principal, Limit::ConsumeBytes, 0),
            awaited_memory: None,
            granted_memory: None,
            error: None,
            service: self,
            principal,
            queue,
            work_open,
            opener,
        };
        stream.refresh(now)?;
        Ok((stream, confirmation))
    }
}

fn parse_ack_deadline(deadline_ms: u32) -> Result<Option<Duration>, BrokerError> {
    if deadline_ms != 0 && !ACK_DEADLINES_MS.contains(&deadline_ms) {
        let why = format!("{deadline_ms} ms is not between 100 ms and 12 hours");
        return Err(invalid("ack_deadline_ms", why));
    }
    Ok((deadline_ms != 0).then(|| Duration::from_millis(deadline_ms.into())))
}

impl NamedStream {
    /// Whether to read another request of the client.
    pub fn accepts_settlements(&self) -> bool {
        self.machine.accepts_settlements()
    }

    /// Takes the settlements of one request, or none of them if one is invalid.
    pub fn take_settlements(&mut self, mut sent: Vec<Settlement>) -> Result<(), BrokerError> {
        let now = self.time.now();
        // A client that holds nothing has no other way to show that it is leaving cleanly.
        let postpones_nothing =
            |it: &mut Settlement| it.receipt.is_empty() && it.outcome() == Outcome::Postpone;
        if sent.pop_if(postpones_nothing).is_some() {
            self.machine.on_postponement(now);
        }
        self.machine.settle(now, receipts::validate(sent)?);
        Ok(())
    }

    pub fn has_response(&mut self) -> bool {
        self.machine.has_output(self.time.now())
    }

    /// Returns the next response. Hold the reservation until it is sent.
    pub fn next_response(&mut self) -> Option<(SubscribeResponse, Reservation)> {
        let now = self.time.now();
        let Output { messages, settled, lost, resets, memory } = self.machine.take_output(now)?;
        if !messages.is_empty() {
            let bytes = payload_bytes(&messages) as u64;
            let debt = self.service.quotas.overdraw(&self.principal, Limit::ConsumeBytes, bytes);
            self.throttled_until = now + debt;
        }
        let to_delivery = |message: v1::QueueMessage| {
            let receipt = message.receipt.unwrap_or_default();
            let record = message.record.unwrap_or_default();
            let mut delivery = events::delivery(receipt.partition, record);
            delivery.receipt = receipts::encode(self.queue.id, &receipt);
            delivery.attempt = message.delivery_count;
            delivery
        };
        let mut response = SubscribeResponse::default();
        response.deliveries.extend(messages.into_iter().map(to_delivery));
        (response.settled, response.lost) = (settled, lost);
        response.resets.extend(resets.iter().map(|it| Position::new(it.partition, it.next_offset)));
        let to_text = |receipt| receipts::encode(self.queue.id, &receipt);
        response.reset_receipts.extend(resets.iter().filter_map(|it| it.receipt).map(to_text));
        Some((response, memory))
    }

    /// Begins to end the stream. Continue to call [`Self::advance`] until it has ended.
    pub fn begin_ending(&mut self, ending: Ending) {
        self.machine.end(self.time.now(), ending);
    }

    pub fn has_ended(&self) -> bool {
        self.machine.has_ended()
    }

    /// Closes the links of a stream that has ended. Fails if the node ended it.
    pub async fn close_links(mut self) -> Result<(), CallError> {
        debug_assert!(self.has_ended(), "locks would be left behind");
        let last = match self.machine.has_ended_cleanly() {
            true => LinkRequest { message: Some(Request::Close(v1::WorkClose {})), subscriber: 0 },
            false => report(SubscriberState::Lost),
        };
        std::mem::take(&mut self.links).into_values().for_each(|link| link.send(last.clone()));
        let closed = async { while self.responses.next().await.is_some() {} };
        _ = tokio::time::timeout(CLOSE_WAIT_MAX, closed).await;
        self.error.map_or(Ok(()), Err)
    }

    /// Sends what is due, and then waits for one input from the leaders or the node. Safe to cancel.
    pub async fn advance(&mut self) {
        let now = self.time.now();
        if now >= self.refresh_at
            && let Err(error) = self.refresh(now)
        {
            // No leader can settle anything for this stream.
            self.error.get_or_insert(error.into());
            return self.machine.abort(now);
        }
        let had_output = self.machine.has_output(now);
        self.send_requests(now);
        if self.machine.has_ended() || (self.machine.has_output(now) && !had_output) {
            return;
        }
        let throttled_until = Some(self.throttled_until).filter(|until| *until > now);
        let deadlines = [self.machine.next_deadline(now), throttled_until].into_iter().flatten();
        let wake_at = deadlines.fold(self.refresh_at, Duration::min);
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(self.stopping.as_mut()) => {
                self.stopping = None;
                self.fail(Ending::Stopping, node_is_stopping().into());
            }
            Ok(()) = self.views.changed() => self.refresh_at = Duration::ZERO,
            Some(granted) = OptionFuture::from(self.awaited_memory.as_mut()) => {
                self.awaited_memory = None;
                match granted {
                    Ok(memory) => self.granted_memory = Some((memory, self.time.now())),
                    Err(error) => self.fail(Ending::Interrupted, error.into()),
                }
            }
            Some((node, response)) = self.responses.next() => match response {
                Ok((response, memory)) => self.on_response(node, response, memory),
                Err(error) => self.on_link_failed(node, error),
            },
            () = tokio::time::sleep(wake_at.saturating_sub(now)) => {}
        }
    }

    fn fail(&mut self, ending: Ending, error: CallError) {
        self.error.get_or_insert(error);
        self.begin_ending(ending);
    }

    fn send_requests(&mut self, now: Duration) {
        let may_pull = now >= self.throttled_until && self.awaited_memory.is_none();
        let service = &self.service;
        for (node, mut request) in self.machine.advance(now, may_pull) {
            let Some(link) = self.links.get_mut(&node) else { continue };
            if let Some(Request::Pull(pull)) = &mut request.message
                && pull.count_max > 0
            {
                // A waiting pull must not hold memory. A session on this node reserves its own.
                let budget = &service.read_limits.forwarded;
                let is_covered = node == service.node.id()
                    || (pull.wait_ms_max == 0
                        && budget.try_grow(&self.queue.topic, &mut link.memory, PULL_BYTES_MAX));
                let rate = service.quotas.rate(&self.principal, Limit::ConsumeBytes);
                let allowed = rate.map_or(u64::MAX, |rate| rate.div_ceil(PULLS_PER_QUOTA_SECOND));
                let covered = if is_covered { PULL_BYTES_MAX } else { UNRESERVED_PULL_BYTES_MAX };
                link.pull_bytes_max =
                    usize::try_from(allowed).unwrap_or(usize::MAX).clamp(1, covered);
                pull.bytes_max = count(link.pull_bytes_max);
            }
            link.send(request);
        }
    }

    fn on_response(&mut self, node: NodeId, response: v1::WorkResponse, memory: Reservation) {
        let now = self.time.now();
        let Some(link) = self.links.get_mut(&node) else { return };
        link.last_response_at = now;
        match response.message {
            Some(Response::Assignment(assignment)) => {
                self.machine.on_assignment(now, node, assignment.partitions);
            }
            Some(Response::Ready(_)) => self.machine.on_ready(node),
            Some(Response::Delivery(delivery)) => {
                let bytes = held_bytes(&delivery.messages);
                // Leaders count sizes a little differently, and stop before the event that is too much.
                let fills_bytes = bytes > link.pull_bytes_max / 2;
                let reserved = std::mem::take(&mut link.memory);
                let memory = self.cover(if memory.is_empty() { reserved } else { memory }, bytes);
                self.machine.on_delivery(now, node, Pulled { delivery, fills_bytes, memory });
            }
            Some(Response::Settled(settled)) => self.machine.on_settled(now, node, settled),
            Some(Response::Heartbeat(_)) | None => {}
        }
    }

    /// Returns a reservation for `bytes` that have arrived. If memory is scarce, it begins to wait
    /// for some and returns `None`, because the links must be read meanwhile.
    fn cover(&mut self, mut memory: Reservation, bytes: usize) -> Option<Reservation> {
        if bytes <= UNRESERVED_BYTES_MAX {
            return Some(Reservation::default());
        }
        if self.service.read_limits.forwarded.try_grow(&self.queue.topic, &mut memory, bytes) {
            return Some(memory);
        }
        let granted = self.granted_memory.take().filter(|(it, _)| it.bytes_max() >= bytes);
        if granted.is_none() && self.awaited_memory.is_none() {
            let (limits, queue) = (Arc::clone(&self.service.read_limits), Arc::clone(&self.queue));
            let reserve = async move { limits.forwarded.reserve(&queue.topic, bytes).await };
            self.awaited_memory = Some(reserve.boxed());
        }
        granted.map(|(memory, _)| memory)
    }

    fn on_link_failed(&mut self, node: NodeId, error: CallError) {
        tracing::debug!(queue = self.queue.name, node, %error, "a subscription's link has ended");
        self.drop_link(node);
        self.refresh_at = self.refresh_at.min(self.time.now() + RECONNECT_INTERVAL);
        if !error.is_transient() {
            self.fail(Ending::Interrupted, error);
        }
    }

    fn drop_link(&mut self, node: NodeId) {
        self.links.remove(&node);
        self.responses.remove(&node);
        self.machine.on_link_ended(node);
    }

    /// Follows the queue's settings and leaders. Fails if the queue or its topic was deleted, or if
    /// this node is cut off.
    fn refresh(&mut self, now: Duration) -> Result<(), BrokerError> {
        let queues = &self.service.queues;
        self.queue = queues.queue(&self.queue.name, self.queue.id)?;
        let topic = queues.queue_topic(&self.queue)?;
        self.leaders.check(&self.service.node, &topic, now)?;
        let leaders = queues.live_leaders(&topic);
        let settings = &self.queue.settings;
        self.machine.queue = QueueTraits {
            partitions: count(topic.partitions.len()),
            may_defer_acks: settings.order == QueueOrder::None
                && settings.unacked_max >= UNACKED_MAX_TO_DEFER,
            lock_ms: millis(settings.lock),
            max_deliveries: settings.max_deliveries,
        };
        let useless = self.links.iter().filter(|(node, link)| {
            let silence = now.saturating_sub(link.last_response_at);
            if leaders.contains(*node) {
                if silence >= STALLED_AFTER {
                    self.service.metrics.findings().record_failure(stalled(**node));
                }
                // A large event may be in transfer. The connection itself fails if no bytes arrive.
                return false;
            }
            !self.machine.has_partitions(**node) || silence >= LINK_SILENCE_MAX
        });
        let useless: Vec<NodeId> = useless.map(|(node, _)| *node).collect();
        useless.into_iter().for_each(|node| self.drop_link(node));
        for node in leaders {
            if !self.links.contains_key(&node) {
                self.open_link(now, node);
            }
        }
        // Another stream may have got the event that the memory was for.
        self.granted_memory.take_if(|(_, granted_at)| now >= *granted_at + REFRESH_INTERVAL);
        let lacks_a_leader = self.machine.lacks_a_leader();
        self.refresh_at = now + if lacks_a_leader { RECONNECT_INTERVAL } else { REFRESH_INTERVAL };
        Ok(())
    }

    fn open_link(&mut self, now: Duration, node: NodeId) {
        let (requests, receiver) = mpsc::unbounded_channel();
        let responses = Arc::clone(&self.opener).open(node, self.work_open.clone(), receiver);
        let why = format!("node {node} has ended the stream");
        let end = futures::stream::iter([Err(BrokerError::NotReady { why }.into())]);
        self.responses.insert(node, responses.chain(end).boxed());
        let memory = Reservation::default();
        let link = Link { requests, last_response_at: now, pull_bytes_max: 0, memory };
        link.send(report(SubscriberState::Connected));
        self.links.insert(node, link);
    }
}

/// Returns the request that tells a leader what the end of its link will mean. Older ones ignore it.
fn report(state: SubscriberState) -> LinkRequest {
    LinkRequest { message: None, subscriber: state.into() }
}

impl Link {
    fn send(&self, request: LinkRequest) {
        // If the link has ended, its responses report that.
        _ = self.requests.send(request);
    }
}
