//! Raft traffic to other nodes: a stream with a bounded queue for each peer and worker. Each stream
//! is a [link](super::link) if the peer and the network allow that, and otherwise a gRPC call.
//!
//! The streams to one peer are established together, and all reconnect if one breaks. The node's
//! heartbeats on the first therefore do not hide the loss of another.
//!
//! A queue exists only while its stream is established. Nothing is buffered for an unreachable
//! peer, because Raft retransmits.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{BoxFuture, try_join_all};
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt, TryFutureExt, TryStreamExt, stream};
use highwater_transport::grpc;
use highwater_wire::internal;
use highwater_wire::internal::exchange_request::Message;
use parking_lot::RwLock;
use tokio::sync::{oneshot, watch};
use tokio::task::AbortHandle;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::batches::{by_stream, split};
use super::dial::Dialer;
use super::failures::format_with_causes;
use super::keepalive::warn_of_silence;
use super::link::{HELLO_TIMEOUT, Link, PendingResponse};
use super::probe::{PeerReport, ProbeError};
use super::queue::Queue;
use crate::backoff::Backoff;
use crate::cluster::NodeId;
use crate::cluster::peer::{PeerEvents, PeerStreams, stream_of};
use crate::env::Tasks;
use crate::net::PeerStages;
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;

/// The reconnect backoff.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// A peer that has never been connected is taken to be starting, until its backoffs add up to this.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

type Events = watch::Receiver<Option<Arc<dyn PeerEvents>>>;

/// [`PeerStreams`] over the internal port.
pub struct GrpcPeerStreams {
    tasks: Tasks,
    dialer: Dialer,
    stages: Arc<PeerStages>,
    streams_per_peer: AtomicUsize,
    peers: RwLock<HashMap<NodeId, Peer>>,
    events: watch::Sender<Option<Arc<dyn PeerEvents>>>,
}

/// One peer: its address, its task and, while connected, its queues.
struct Peer {
    address: String,
    slot: QueueSlot,
    task: AbortHandle,
}

impl Drop for Peer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Holds a peer's queues while its streams are established.
type QueueSlot = Arc<RwLock<Option<Arc<[StreamSender]>>>>;

/// The sending side of an established stream.
struct StreamSender {
    queue: Queue,
    link: Option<Arc<Link>>,
}

impl StreamSender {
    fn send(&self, batch: internal::PeerBatch) -> bool {
        let unsent = match &self.link {
            Some(link) => link.try_send(batch),
            None => Some(batch),
        };
        // Stop at the first dropped part, because the receiver would reject the later ones.
        unsent.is_none_or(|batch| split(batch).into_iter().all(|part| self.queue.push(part)))
    }
}

/// A stream whose peer has responded to the handshake.
struct OpenedStream {
    sender: StreamSender,
    hello: internal::PeerHello,
    /// Runs the stream until it ends.
    run: BoxFuture<'static, Result<(), String>>,
}

impl GrpcPeerStreams {
    /// Creates the transport. Streams start once peers and an event handler are set.
    pub fn new(tasks: Tasks, dialer: Dialer) -> Self {
        Self {
            tasks,
            stages: Arc::default(),
            dialer,
            streams_per_peer: AtomicUsize::new(1),
            peers: RwLock::new(HashMap::new()),
            events: watch::Sender::new(None),
        }
    }

    /// Returns the peers' TLS stages, which every connection attempt updates.
    pub fn stages(&self) -> Arc<PeerStages> {
        Arc::clone(&self.stages)
    }

    /// Returns the peers at this address.
    pub(super) fn nodes_at(&self, address: &str) -> Vec<NodeId> {
        let peers = self.peers.read();
        peers.iter().filter(|(_, peer)| peer.address == address).map(|(node, _)| *node).collect()
    }

    /// Forwards a publish on a link to this address, if one can take it now.
    pub(super) fn try_publish(
        &self,
        address: &str,
        request: &internal::ForwardBatchesRequest,
        timeout: Duration,
    ) -> Option<PendingResponse> {
        let peers = self.peers.read();
        let senders = peers
            .values()
            .filter(|peer| peer.address == address)
            .find_map(|peer| peer.slot.read().clone())?;
        drop(peers);
        senders.iter().find_map(|sender| sender.link.as_ref()?.try_publish(request, timeout))
    }

    /// Returns this node's cluster id and node id; `None` during startup.
    pub(super) fn own_identity(&self) -> Option<(String, NodeId)> {
        let events = self.events.borrow().clone()?;
        let hello = events.own_hello(0);
        Some((hello.cluster_id, hello.node_id))
    }

    /// Sets the event handler. The node is built after these streams, because it needs them.
    pub fn set_events(&self, events: Arc<dyn PeerEvents>) {
        self.events.send_replace(Some(events));
    }

    fn start(&self, node: NodeId, address: String) -> Peer {
        let slot = QueueSlot::default();
        let connection = Connection {
            tasks: self.tasks.clone(),
            dialer: self.dialer.clone(),
            stages: self.stages(),
            node,
            streams: self.streams_per_peer.load(Ordering::Relaxed),
            address: address.clone(),
            slot: Arc::clone(&slot),
            events: self.events.subscribe(),
        };
        let task = self.tasks.spawn(connection.run()).abort_handle();
        Peer { address, slot, task }
    }
}

impl PeerStreams for GrpcPeerStreams {
    fn send(&self, to: NodeId, batch: internal::PeerBatch) -> bool {
        let senders = self.peers.read().get(&to).and_then(|peer| peer.slot.read().clone());
        let Some(senders) = senders else { return false };
        by_stream(batch, |group| stream_of(group, senders.len()))
            .all(|(stream, part)| senders[stream].send(part))
    }

    fn set_streams_per_peer(&self, count: usize) {
        self.streams_per_peer.store(count, Ordering::Relaxed);
    }

    fn set_peers(&self, peers: Vec<(NodeId, String)>) {
        let mut current = self.peers.write();
        let mut next = HashMap::new();
        for (node, address) in peers {
            let kept = current.remove(&node).filter(|peer| peer.address == address);
            next.insert(node, kept.unwrap_or_else(|| self.start(node, address)));
        }
        self.stages.retain(|node| next.contains_key(node));
        *current = next;
    }

    fn relayed_peers(&self) -> Vec<NodeId> {
        self.dialer.routes().relayed_peers()
    }

    fn slow_peers(&self, round_trip_max: Duration) -> Vec<NodeId> {
        let is_slow = |peer: &Peer| {
            let senders = peer.slot.read().clone().unwrap_or_default();
            senders.iter().flat_map(|it| &it.link).any(|link| link.round_trip() > round_trip_max)
        };
        let peers = self.peers.read();
        let mut slow = Vec::from_iter(peers.iter().filter(|it| is_slow(it.1)).map(|it| *it.0));
        slow.sort_unstable();
        slow
    }

    fn close(&self) {
        self.peers.write().clear();
        self.events.send_replace(None);
    }
}

/// The task that maintains the streams to one peer.
struct Connection {
    tasks: Tasks,
    dialer: Dialer,
    stages: Arc<PeerStages>,
    node: NodeId,
    streams: usize,
    address: String,
    slot: QueueSlot,
    events: Events,
}

impl Connection {
    /// Reconnects until the task is aborted or the transport is dropped.
    async fn run(mut self) {
        let Ok(events) = self.events.wait_for(Option::is_some).await.map(|events| events.clone())
        else {
            return;
        };
        let Some(events) = events else { return };
        let mut backoff = BACKOFF;
        let mut logged_error = None;
        let mut grace = STARTUP_GRACE;
        loop {
            let route = self.dialer.routes().to(&self.address);
            let outcome = tokio::select! {
                outcome = self.exchange(events.as_ref(), &mut backoff, &mut logged_error) => outcome,
                () = route.replaced() => Err("its route has changed".to_owned()),
            };
            let was_connected = self.slot.write().take().is_some();
            events.unreachable(self.node);
            // A change of route is no sign that the peer has exited.
            if was_connected && !route.is_replaced() {
                events.broke(self.node);
            }
            let why = outcome.map_or_else(|why| why, |()| "the peer is stopping".to_owned());
            if was_connected {
                grace = Duration::ZERO;
            }
            if !grace.is_zero() {
                tracing::debug!(node = self.node, why, "waiting for a peer to start");
            } else if logged_error.as_ref() != Some(&why) {
                // Log once per distinct error, not once per attempt.
                tracing::info!(
                    node = self.node,
                    address = self.address,
                    why,
                    "the Raft stream to a peer is down; reconnecting"
                );
                logged_error = Some(why);
            }
            let delay = backoff.next_delay();
            grace = grace.saturating_sub(delay);
            tokio::time::sleep(delay).await;
        }
    }

    /// Connects, and records the peer's TLS stage. Fails if either node cannot dial the other:
    /// Raft needs both directions, and one alone would make the peer appear alive.
    async fn connect(&self) -> Result<(Channel, PeerReport), String> {
        let probed = self.dialer.probe(&self.address, Some(self.node)).await;
        let stage =
            probed.as_ref().map_or_else(ProbeError::stage, |(_, report)| Some(report.stage));
        let needs_authorization =
            probed.as_ref().is_ok_and(|(_, report)| report.needs_authorization);
        self.stages.record(self.node, stage, needs_authorization);
        match stage.and_then(|peer| self.dialer.stage().mismatch("this node", peer, "the peer")) {
            Some(why) => Err(why),
            None => probed.map_err(|error| error.to_string()),
        }
    }

    async fn open(
        &self,
        channel: Channel,
        report: &PeerReport,
        own_hello: internal::PeerHello,
        queued_bytes: &Arc<AtomicU64>,
    ) -> Result<OpenedStream, String> {
        if report.accepts_links
            && let Some(stream) = self.open_link(&own_hello, queued_bytes).await?
        {
            return Ok(stream);
        }
        open_call(channel, own_hello, queued_bytes).await
    }

    /// Opens a stream as a link, on a new connection. Returns `None` if the response is not a node's,
    /// as when a proxy passes on only HTTP/2.
    async fn open_link(
        &self,
        own_hello: &internal::PeerHello,
        queued_bytes: &Arc<AtomicU64>,
    ) -> Result<Option<OpenedStream>, String> {
        let (queue, queued) = Queue::new(Arc::clone(queued_bytes));
        let wire = self.dialer.open_guarded(&self.address, &[self.node]).await;
        let wire = wire.map_err(|error| format_with_causes(&error))?;
        let (link, hello) = match handshake(Link::open(wire, own_hello, queued)).await? {
            Ok(opened) => opened,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                return Err(error.to_string());
            }
            Err(error) => {
                tracing::info!(node = self.node, %error, "cannot open a link to a peer; using gRPC");
                return Ok(None);
            }
        };
        let link = Arc::new(link);
        let sender = StreamSender { queue, link: Some(Arc::clone(&link)) };
        // The task outlives the stream, so that the publishes in flight get their responses when
        // this node stops or changes its route.
        let (in_use, closing) = oneshot::channel::<()>();
        let task = self.tasks.spawn(async move { link.run(closing).await });
        let run = async move {
            let _in_use = in_use;
            task.await?
        };
        let address = self.address.clone();
        let run = run.map_err(move |error: io::Error| {
            if error.kind() == io::ErrorKind::TimedOut {
                warn_of_silence(&address);
            }
            error.to_string()
        });
        let run = run.boxed();
        Ok(Some(OpenedStream { sender, hello, run }))
    }

    /// Opens all streams, and runs them until one fails or all end. Success is logged only after
    /// a logged error.
    async fn exchange(
        &self,
        events: &dyn PeerEvents,
        backoff: &mut Backoff,
        logged_error: &mut Option<String>,
    ) -> Result<(), String> {
        let queued_bytes = Arc::default();
        let (channel, report) = self.connect().await?;
        let mut streams = Vec::new();
        for channel in std::iter::repeat_n(channel, self.streams) {
            streams.push(self.open(channel, &report, events.own_hello(self.node), &queued_bytes));
        }
        let (mut senders, ends) = (Vec::new(), FuturesUnordered::new());
        for OpenedStream { sender, hello, run } in try_join_all(streams).await? {
            if hello.node_id != self.node {
                let other = hello.node_id;
                return Err(format!("a different node ({other}) responded at this address"));
            }
            events.hello_answered(&hello).map_err(|error| error.to_string())?;
            senders.push(sender);
            ends.push(run);
        }
        *self.slot.write() = Some(senders.into());
        if logged_error.take().is_some() {
            tracing::info!(
                node = self.node,
                address = self.address,
                "stream to a peer established"
            );
        }
        backoff.reset();
        ends.try_collect().await
    }
}

/// Opens a stream as a gRPC call.
async fn open_call(
    channel: Channel,
    own_hello: internal::PeerHello,
    queued_bytes: &Arc<AtomicU64>,
) -> Result<OpenedStream, String> {
    let (queue, queued) = Queue::new(Arc::clone(queued_bytes));
    let messages = stream::iter([Message::Hello(own_hello)]).chain(queued.map(Message::Batch));
    let requests = messages.map(|message| internal::ExchangeRequest { message: Some(message) });
    let open = async {
        let inbound =
            grpc::open(channel, grpc::EXCHANGE, requests.boxed(), INTERNAL_MESSAGE_BYTES_MAX);
        let mut inbound: Streaming<internal::ExchangeResponse> = inbound.boxed().await?;
        let hello = inbound.message().await?.and_then(|response| response.hello);
        let hello =
            hello.ok_or_else(|| Status::unavailable("the peer sent no handshake response"))?;
        Ok((hello, inbound))
    };
    let describe = |status: Status| status.message().to_owned();
    let (hello, mut inbound) = handshake(open).await?.map_err(describe)?;
    let run = async move {
        while inbound.message().await.map_err(describe)?.is_some() {}
        Err("the peer closed the stream".to_owned())
    };
    Ok(OpenedStream { sender: StreamSender { queue, link: None }, hello, run: run.boxed() })
}

async fn handshake<T>(exchange: impl Future<Output = T>) -> Result<T, String> {
    let outcome = tokio::time::timeout(HELLO_TIMEOUT, exchange).await;
    outcome.map_err(|_| "the handshake timed out".to_owned())
}
