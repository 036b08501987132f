//! Raft traffic to other nodes: one bounded queue and one stream per peer, reconnected with
//! backoff.
//!
//! A queue exists only while its stream is established. Nothing is buffered for an unreachable
//! peer, because Raft retransmits.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::Stream;
use highwater_proto::internal;
use highwater_proto::internal::exchange_request::Message;
use highwater_transport::grpc;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tonic::transport::Channel;
use tonic::{Status, Streaming};

use super::dial::Dialer;
use super::probe::ProbeError;
use crate::cluster::NodeId;
use crate::cluster::peer::{PeerEvents, PeerStreams};
use crate::env::Tasks;
use crate::net::PeerStages;
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;

/// The limit on batches queued for one peer.
const QUEUED_BATCHES_MAX: usize = 1_024;

/// The limit on bytes queued for one peer.
const QUEUED_BYTES_MAX: u64 = 64 << 20;

/// The approximate size of the parts that a batch is split into. A Raft message is never split.
const MESSAGE_BYTES_TARGET: u64 = 4 << 20;

/// The initial and maximum reconnect backoff.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(1));

/// The handshake timeout.
const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

// A full part plus one maximum-size entry must fit into a gRPC message, with room for overhead.
const _: () = assert!(
    MESSAGE_BYTES_TARGET + highwater_proto::batch::LARGE_BATCH_BYTES_MAX as u64 + (1 << 20)
        <= INTERNAL_MESSAGE_BYTES_MAX as u64
);

type Events = watch::Receiver<Option<Arc<dyn PeerEvents>>>;

/// [`PeerStreams`] over gRPC.
pub(crate) struct GrpcPeerStreams {
    tasks: Tasks,
    dialer: Dialer,
    stages: Arc<PeerStages>,
    peers: Mutex<HashMap<NodeId, Peer>>,
    events: watch::Sender<Option<Arc<dyn PeerEvents>>>,
}

/// One peer: its address, its task and, while connected, its queue.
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

/// Holds a peer's queue while its stream is established.
type QueueSlot = Arc<Mutex<Option<Queue>>>;

/// The sending end of a queue.
#[derive(Clone)]
struct Queue {
    batches: mpsc::Sender<(u64, internal::PeerBatch)>,
    bytes: Arc<AtomicU64>,
}

impl Queue {
    fn new() -> (Self, mpsc::Receiver<(u64, internal::PeerBatch)>) {
        let (batches, receiver) = mpsc::channel(QUEUED_BATCHES_MAX);
        (Self { batches, bytes: Arc::new(AtomicU64::new(0)) }, receiver)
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
            peers: Mutex::new(HashMap::new()),
            events: watch::Sender::new(None),
        }
    }

    /// Returns the peers' TLS stages, which every connection attempt updates.
    pub(crate) fn stages(&self) -> Arc<PeerStages> {
        Arc::clone(&self.stages)
    }

    /// Returns the peers at this address.
    pub(super) fn nodes_at(&self, address: &str) -> Vec<NodeId> {
        let peers = self.peers.lock();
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
        let queue = self.peers.lock().get(&to).and_then(|peer| peer.slot.lock().clone());
        let Some(queue) = queue else { return false };
        // Stop at the first dropped part, because the receiver would reject the later ones.
        split(batch).into_iter().all(|part| queue.push(part))
    }

    fn set_peers(&self, peers: Vec<(NodeId, String)>) {
        let mut current = self.peers.lock();
        let mut next = HashMap::new();
        for (node, address) in peers {
            let kept = current.remove(&node).filter(|peer| peer.address == address);
            next.insert(node, kept.unwrap_or_else(|| self.start(node, address)));
        }
        self.stages.retain(|node| next.contains_key(node));
        *current = next;
    }

    fn close(&self) {
        self.peers.lock().clear();
        self.events.send_replace(None);
    }
}

/// The task that maintains the stream to one peer.
struct Connection {
    dialer: Dialer,
    stages: Arc<PeerStages>,
    node: NodeId,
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
        let (first, longest) = BACKOFF;
        let mut backoff = first;
        let mut last_error = String::new();
        loop {
            let outcome = self.exchange(events.as_ref(), &mut backoff).await;
            let was_connected = self.slot.lock().take().is_some();
            events.unreachable(self.node);
            if was_connected {
                events.broke(self.node);
            }
            let why = outcome.map_or_else(|why| why, |()| "the peer closed the stream".to_owned());
            // Log once per distinct error, not once per attempt.
            if why != last_error {
                tracing::info!(
                    node = self.node,
                    address = self.address,
                    why,
                    "the Raft stream to a peer is down; reconnecting"
                );
                last_error = why;
            }
            tokio::time::sleep(backoff).await;
            backoff = (backoff * 2).min(longest);
        }
    }

    /// Connects, and records the peer's TLS stage. Fails if either node cannot dial the other:
    /// Raft needs both directions, and one alone would make the peer appear alive.
    async fn connect(&self) -> Result<Channel, String> {
        let probed = self.dialer.probe(&self.address, Some(self.node)).await;
        let stage =
            probed.as_ref().map_or_else(ProbeError::stage, |(_, report)| Some(report.stage));
        self.stages.record(self.node, stage);
        match stage.and_then(|peer| self.dialer.stage().mismatch("this node", peer, "the peer")) {
            Some(why) => Err(why),
            None => probed.map(|(channel, _)| channel).map_err(|error| error.to_string()),
        }
    }

    /// Connects, performs the handshake, and runs the stream until it ends.
    async fn exchange(
        &self,
        events: &dyn PeerEvents,
        backoff: &mut Duration,
    ) -> Result<(), String> {
        let channel = self.connect().await?;
        let (queue, batches) = Queue::new();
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
        let (hello, mut inbound) = result.map_err(|status| status.message().to_owned())?;
        if hello.node_id != self.node {
            return Err(format!("a different node ({}) responded at this address", hello.node_id));
        }
        events.hello_answered(&hello).map_err(|error| error.to_string())?;
        tracing::info!(node = self.node, address = self.address, "stream to a peer established");
        *backoff = BACKOFF.0;
        *self.slot.lock() = Some(queue);
        loop {
            match inbound.message().await {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(()),
                Err(status) => return Err(status.message().to_owned()),
            }
        }
    }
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

/// Estimates the encoded size of a Raft message.
fn message_bytes(message: &internal::GroupMessage) -> u64 {
    let inner = message.message.as_ref();
    let entries: usize = inner.map_or(0, |message| {
        let snapshot = message.snapshot.as_ref().map_or(0, |snapshot| snapshot.data.len());
        let entries =
            message.entries.iter().map(|entry| entry.data.len() + entry.context.len() + 32);
        entries.sum::<usize>() + message.context.len() + snapshot
    });
    64 + entries as u64
}

fn batch_bytes(batch: &internal::PeerBatch) -> u64 {
    let small =
        batch.appended.len() + batch.leaders.len() + batch.quiesces.len() + batch.fences.len();
    let small = small as u64 * 32;
    batch.messages.iter().map(message_bytes).sum::<u64>() + small
}

/// Splits a batch, in order, so that each part fits into one gRPC message.
fn split(mut batch: internal::PeerBatch) -> Vec<internal::PeerBatch> {
    if batch_bytes(&batch) <= MESSAGE_BYTES_TARGET {
        return vec![batch];
    }
    let messages = std::mem::take(&mut batch.messages);
    let mut parts = vec![batch];
    let mut bytes = 0;
    for message in messages {
        let size = message_bytes(&message);
        if bytes > 0 && bytes + size > MESSAGE_BYTES_TARGET {
            parts.push(internal::PeerBatch::default());
            bytes = 0;
        }
        bytes += size;
        if let Some(part) = parts.last_mut() {
            part.messages.push(message);
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(group_id: u64, bytes: usize) -> internal::GroupMessage {
        let entry = internal::RaftEntry { data: vec![0; bytes].into(), ..Default::default() };
        let raft = internal::RaftMessage { entries: vec![entry], ..Default::default() };
        internal::GroupMessage { group_id, message: Some(raft), wants_appended: false }
    }

    fn batch(messages: Vec<internal::GroupMessage>) -> internal::PeerBatch {
        internal::PeerBatch { messages, ..Default::default() }
    }

    #[test]
    fn large_batch_is_split_between_messages_in_order() {
        let mut whole = batch((0..10).map(|group| message(group, 1 << 20)).collect());
        whole.leaders.push(internal::LeaderStatus { group_id: 1, term: 2 });
        let parts = split(whole.clone());
        assert!(parts.len() > 1);
        assert!(parts.iter().all(|part| batch_bytes(part) <= MESSAGE_BYTES_TARGET + 32));
        let messages: Vec<_> = parts.iter().flat_map(|part| part.messages.clone()).collect();
        assert_eq!(messages, whole.messages);
        assert_eq!(parts[0].leaders, whole.leaders);
    }

    #[test]
    fn single_large_message_is_not_split() {
        let whole = batch(vec![message(1, 5 << 20)]);
        assert_eq!(split(whole.clone()), vec![whole]);
    }

    #[tokio::test]
    async fn full_queue_rejects_batches_until_drained() {
        let (queue, batches) = Queue::new();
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
        let (queue, _batches) = Queue::new();
        let taken = (0..2 * QUEUED_BATCHES_MAX).filter(|_| queue.push(batch(Vec::new()))).count();
        assert_eq!(taken, QUEUED_BATCHES_MAX);
    }
}
