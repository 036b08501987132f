//! Raft traffic to other nodes: a bounded queue and a connection for each peer and worker.
//!
//! The streams to one peer are established together, and all reconnect if one breaks. The node's
//! heartbeats on the first therefore do not hide the loss of another.
//!
//! A queue exists only while its stream is established. Nothing is buffered for an unreachable
//! peer, because Raft retransmits.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures::Stream;
use futures::future::{select_all, try_join_all};
use highwater_transport::grpc;
use highwater_wire::internal;
use highwater_wire::internal::exchange_request::Message;
use parking_lot::RwLock;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::batches::{batch_bytes, by_stream, split};
use super::dial::Dialer;
use super::inline_executor::InlineExecutor;
use super::probe::ProbeError;
use crate::backoff::Backoff;
use crate::cluster::NodeId;
use crate::cluster::peer::{PeerEvents, PeerStreams, stream_of};
use crate::env::Tasks;
use crate::net::PeerStages;
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;

/// The limit on batches queued for one stream.
const QUEUED_BATCHES_MAX: usize = 1_024;

/// The limit on bytes queued for all streams to one peer.
const QUEUED_BYTES_MAX: u64 = 64 << 20;

/// The sender itself writes a batch up to this size to an idle connection. A larger one is encoded
/// and written on the runtime, while its worker continues.
const INLINE_BYTES_MAX: u64 = 32 << 10;

/// The reconnect backoff.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The handshake timeout.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// A peer that has never been connected is taken to be starting, until its backoffs add up to this.
const STARTUP_GRACE: Duration = Duration::from_secs(10);

type Events = watch::Receiver<Option<Arc<dyn PeerEvents>>>;

/// [`PeerStreams`] over gRPC.
pub(crate) struct GrpcPeerStreams {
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
    executor: InlineExecutor,
}

impl StreamSender {
    fn send(&self, batch: internal::PeerBatch) -> bool {
        if batch_bytes(&batch) <= INLINE_BYTES_MAX {
            return self.executor.run_inline(|| self.queue.push(batch));
        }
        // Stop at the first dropped part, because the receiver would reject the later ones.
        split(batch).into_iter().all(|part| self.queue.push(part))
    }
}

/// A stream whose peer has responded to the handshake.
struct OpenedStream {
    sender: StreamSender,
    hello: internal::PeerHello,
    inbound: Streaming<internal::ExchangeResponse>,
}

/// The sending end of a queue.
struct Queue {
    batches: mpsc::Sender<(u64, internal::PeerBatch)>,
    bytes: Arc<AtomicU64>,
}

impl Queue {
    /// Creates a queue that counts its contents in `bytes`.
    fn new(bytes: Arc<AtomicU64>) -> (Self, mpsc::Receiver<(u64, internal::PeerBatch)>) {
        let (batches, receiver) = mpsc::channel(QUEUED_BATCHES_MAX);
        (Self { batches, bytes }, receiver)
    }

    /// Queues the batch, or returns false if the queue is full or closed.
    fn push(&self, batch: internal::PeerBatch) -> bool {
        let bytes = batch_bytes(&batch);
        // Concurrent pushes may each overshoot by one batch. That is acceptable for a memory bound.
        if self.bytes.load(Ordering::Relaxed) + bytes > QUEUED_BYTES_MAX {
            return false;
        }
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        let is_queued = self.batches.try_send((bytes, batch)).is_ok();
        if !is_queued {
            self.bytes.fetch_sub(bytes, Ordering::Relaxed);
        }
        is_queued
    }
}

impl GrpcPeerStreams {
    /// Creates the transport. Streams start once peers and an event handler are set.
    pub(crate) fn new(tasks: Tasks, dialer: Dialer) -> Self {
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
    pub(crate) fn stages(&self) -> Arc<PeerStages> {
        Arc::clone(&self.stages)
    }

    /// Returns the peers at this address.
    pub(super) fn nodes_at(&self, address: &str) -> Vec<NodeId> {
        let peers = self.peers.read();
        peers.iter().filter(|(_, peer)| peer.address == address).map(|(node, _)| *node).collect()
    }

    /// Returns this node's cluster id and node id; `None` during startup.
    pub(super) fn own_identity(&self) -> Option<(String, NodeId)> {
        let events = self.events.borrow().clone()?;
        let hello = events.own_hello(0);
        Some((hello.cluster_id, hello.node_id))
    }

    /// Sets the event handler. The node is built after these streams, because it needs them.
    pub(crate) fn set_events(&self, events: Arc<dyn PeerEvents>) {
        self.events.send_replace(Some(events));
    }

    fn start(&self, node: NodeId, address: String) -> Peer {
        let slot = QueueSlot::default();
        let connection = Connection {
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

    fn close(&self) {
        self.peers.write().clear();
        self.events.send_replace(None);
    }
}

/// The task that maintains the streams to one peer.
struct Connection {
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
            let why = outcome.map_or_else(|why| why, |()| "the peer closed the stream".to_owned());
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
    async fn connect(&self, dialer: &Dialer) -> Result<Channel, String> {
        let probed = dialer.probe(&self.address, Some(self.node)).await;
        let stage =
            probed.as_ref().map_or_else(ProbeError::stage, |(_, report)| Some(report.stage));
        self.stages.record(self.node, stage);
        match stage.and_then(|peer| self.dialer.stage().mismatch("this node", peer, "the peer")) {
            Some(why) => Err(why),
            None => probed.map(|(channel, _)| channel).map_err(|error| error.to_string()),
        }
    }

    /// Opens a stream on a new connection, and exchanges the handshake.
    async fn open(
        &self,
        events: &dyn PeerEvents,
        queued_bytes: &Arc<AtomicU64>,
    ) -> Result<OpenedStream, String> {
        let (dialer, executor) = self.dialer.with_inline_executor();
        let channel = self.connect(&dialer).await?;
        let (queue, batches) = Queue::new(Arc::clone(queued_bytes));
        let outbound = outbound(events.own_hello(self.node), batches, Arc::clone(&queue.bytes));
        let handshake = async {
            let inbound = grpc::open(channel, grpc::EXCHANGE, outbound, INTERNAL_MESSAGE_BYTES_MAX);
            let mut inbound: Streaming<internal::ExchangeResponse> = inbound.await?;
            let response = inbound.message().await?;
            let hello = response.and_then(|response| response.hello);
            let hello =
                hello.ok_or_else(|| Status::unavailable("the peer sent no handshake response"))?;
            Ok::<_, Status>((hello, inbound))
        };
        let result = tokio::time::timeout(HELLO_TIMEOUT, handshake).await;
        let result = result.map_err(|_| "the handshake timed out".to_owned())?;
        let (hello, inbound) = result.map_err(|status| status.message().to_owned())?;
        if hello.node_id != self.node {
            return Err(format!("a different node ({}) responded at this address", hello.node_id));
        }
        Ok(OpenedStream { sender: StreamSender { queue, executor }, hello, inbound })
    }

    /// Opens all streams, and runs them until one ends. Success is logged only after a logged error.
    async fn exchange(
        &self,
        events: &dyn PeerEvents,
        backoff: &mut Backoff,
        logged_error: &mut Option<String>,
    ) -> Result<(), String> {
        let queued_bytes = Arc::default();
        // One attempt is enough to find out that the peer is down.
        let first = self.open(events, &queued_bytes).await?;
        let others =
            try_join_all((1..self.streams).map(|_| self.open(events, &queued_bytes))).await?;
        let (mut senders, mut ends) = (Vec::new(), Vec::new());
        for OpenedStream { sender, hello, inbound } in std::iter::once(first).chain(others) {
            events.hello_answered(&hello).map_err(|error| error.to_string())?;
            senders.push(sender);
            ends.push(Box::pin(wait_for_end(inbound)));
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
        select_all(ends).await.0
    }
}

async fn wait_for_end(mut inbound: Streaming<internal::ExchangeResponse>) -> Result<(), String> {
    while inbound.message().await.map_err(|status| status.message().to_owned())?.is_some() {}
    Ok(())
}

/// Returns the outgoing stream: the hello, then the queued batches.
fn outbound(
    hello: internal::PeerHello,
    batches: mpsc::Receiver<(u64, internal::PeerBatch)>,
    bytes: Arc<AtomicU64>,
) -> impl Stream<Item = internal::ExchangeRequest> + Unpin {
    let state = (Some(hello), batches, bytes);
    let messages = futures::stream::unfold(state, |(hello, mut batches, bytes)| async move {
        let message = match hello {
            Some(hello) => Message::Hello(hello),
            None => {
                let (taken, batch) = batches.recv().await?;
                bytes.fetch_sub(taken, Ordering::Relaxed);
                Message::Batch(batch)
            }
        };
        let request = internal::ExchangeRequest { message: Some(message) };
        Some((request, (None, batches, bytes)))
    });
    Box::pin(messages)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc::peers::batches::tests::{batch, message};

    #[tokio::test]
    async fn full_queue_rejects_batches_until_drained() {
        let (queue, batches) = Queue::new(Arc::default());
        let mut pushed = 0_u64;
        while queue.push(batch(vec![message(1, 4 << 20)])) {
            pushed += 1;
        }
        assert_eq!(pushed, QUEUED_BYTES_MAX / (4 << 20) - 1);
        let stream = outbound(internal::PeerHello::default(), batches, Arc::clone(&queue.bytes));
        let mut stream = std::pin::pin!(stream);
        for _ in 0..2 {
            futures::StreamExt::next(&mut stream).await.unwrap();
        }
        assert!(queue.push(batch(vec![message(1, 4 << 20)])));
        assert!(!queue.push(batch(vec![message(1, 4 << 20)])));
    }

    #[test]
    fn many_small_batches_are_bounded_by_number() {
        let (queue, _batches) = Queue::new(Arc::default());
        let taken = (0..2 * QUEUED_BATCHES_MAX).filter(|_| queue.push(batch(Vec::new()))).count();
        assert_eq!(taken, QUEUED_BATCHES_MAX);
    }
}
