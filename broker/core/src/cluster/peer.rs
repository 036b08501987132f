//! Transport-independent traits for traffic between nodes, which `rpc` implements and tests
//! replace.

mod calls;

use async_trait::async_trait;
use highwater_wire::{internal, v1};

use super::NodeId;
use crate::error::{BrokerError, Reason};

/// Who a node is, and what it knows of its cluster's members, fences and deletions.
pub(crate) type PeerState = internal::GetFoundingStateResponse;

/// A call to another node that failed.
#[derive(Debug, thiserror::Error)]
pub enum PeerError {
    /// The node is unreachable or did not respond in time.
    #[error("{address} cannot be reached: {why}")]
    Unreachable {
        /// The node's address.
        address: String,
        /// The transport's error.
        why: String,
    },
    /// The node returned an error.
    #[error("{address} refused: {message} ({reason})")]
    Refused {
        /// The node's address.
        address: String,
        /// The machine-readable reason code.
        reason: Reason,
        /// The human-readable message.
        message: String,
        /// Details that accompany the reason.
        metadata: std::collections::BTreeMap<String, String>,
    },
}

macro_rules! define_trait {
    ($($name:ident($request:ty) -> $response:ty = $path:literal $(, $_client:expr)+;)*) => {
        /// Unary calls to another node's internal address. Each has a deadline of a few seconds, in
        /// addition to any wait that its request specifies.
        #[async_trait]
        pub trait PeerCalls: Send + Sync + 'static {
            $(
                #[doc = concat!("Calls `", $path, "`.")]
                async fn $name(&self, address: &str, request: $request)
                    -> Result<$response, PeerError>;
            )*
        }
    };
}
crate::with_peer_calls!(define_trait);

/// Returns which of `streams` streams to a peer carries a Raft group's messages.
pub fn stream_of(group: u64, streams: usize) -> usize {
    crate::replica::engine::worker_of(group, streams)
}

/// Raft traffic to other nodes, over streams with bounded queues.
pub trait PeerStreams: Send + Sync + 'static {
    /// Queues a batch for a node without blocking. If the queue is full or the stream is broken,
    /// drops the batch and returns false; the caller then reports the node as unreachable to its
    /// Raft groups.
    fn send(&self, to: NodeId, batch: internal::PeerBatch) -> bool;
    /// Requests `count` streams to each peer, so that workers need not share one. A Raft group uses
    /// only its worker's stream, which keeps its messages in order. Called before `set_peers`.
    fn set_streams_per_peer(&self, _count: usize) {}
    /// Sets the peers to keep streams to, by id and internal address. Called whenever they change.
    fn set_peers(&self, peers: Vec<(NodeId, String)>);
    /// Returns the peers that this node reaches only through another node, sorted by id.
    fn relayed_peers(&self) -> Vec<NodeId> {
        Vec::new()
    }
    /// Returns the peers whose responses usually take longer than `round_trip_max`, sorted by id.
    fn slow_peers(&self, _round_trip_max: std::time::Duration) -> Vec<NodeId> {
        Vec::new()
    }
    /// Closes all streams.
    fn close(&self);
}

/// Callbacks from the transport to the node.
pub trait PeerEvents: Send + Sync + 'static {
    /// Validates a peer's handshake and returns this node's. An error rejects the stream.
    fn hello(&self, from: &internal::PeerHello) -> Result<internal::PeerHello, BrokerError>;
    /// Builds this node's handshake for a peer.
    fn own_hello(&self, to: NodeId) -> internal::PeerHello;
    /// Validates a peer's response to this node's handshake, as `hello` does. On error the stream
    /// is closed and retried later.
    fn hello_answered(&self, response: &internal::PeerHello) -> Result<(), BrokerError>;
    /// Delivers a batch from a peer that has completed the handshake. Blocks only that stream's
    /// task while inboxes are full.
    fn deliver(&self, from: NodeId, batch: internal::PeerBatch);
    /// Reports that the stream to a peer broke or could not be opened.
    fn unreachable(&self, node: NodeId);
    /// Reports that the peer disconnected: an established stream closed, which usually means that
    /// the peer's process exited.
    fn broke(&self, node: NodeId);
}
