//! A *link* carries one stream of Raft traffic, and small forwarded publishes, on a connection of its
//! own, without HTTP/2 (ADR 77).
//!
//! It uses the internal port, with the same TLS and routes as gRPC. Each frame is a Protobuf message
//! with gRPC's five-byte header.
//!
//! | step | the dialing node sends | the listening node sends |
//! | --- | --- | --- |
//! | 1 | [`PREFACE`] and a `PeerHello` | a [`HelloResponse`] |
//! | 2 | a [`Request`] for each batch or publish | a [`Response`] for each publish |
//! | keepalive | a ping, regularly | a pong for each, and an empty frame while it receives data |
//! | end | closes the link once it has all responses | announces that it is stopping |

mod framed;
mod inbound;
mod outbound;
mod round_trips;

use std::time::Duration;

use highwater_wire::internal::{
    ForwardBatchesRequest, ForwardBatchesResponse, PeerBatch, PeerHello,
};

pub(super) use self::inbound::{Call, Listener, serve};
pub(super) use self::outbound::{Link, PendingResponse};

/// Distinguishes a link from HTTP/2.
pub(super) const PREFACE: &[u8; 16] = b"HIGHWATER LINK/1";

/// The handshake timeout.
pub(super) const HELLO_TIMEOUT: Duration = Duration::from_secs(2);

/// The size limit of a frame during the handshake.
const HELLO_BYTES_MAX: usize = 64 << 10;

/// The limit on a link's publishes without a response.
const CALLS_MAX: usize = 64;

#[derive(Clone, PartialEq, prost::Message)]
struct HelloResponse {
    /// The listening node's identity, if it accepts the link.
    #[prost(message, optional, tag = "1")]
    hello: Option<PeerHello>,
    /// Otherwise, the reason.
    #[prost(string, tag = "2")]
    rejection: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Request {
    #[prost(message, optional, tag = "1")]
    batch: Option<PeerBatch>,
    /// Identifies `publish`.
    #[prost(uint64, tag = "2")]
    call_id: u64,
    #[prost(message, optional, tag = "3")]
    publish: Option<ForwardBatchesRequest>,
    /// How long the caller waits for `publish`. The listening node then cancels it.
    #[prost(uint64, tag = "4")]
    timeout_ms: u64,
    #[prost(bool, tag = "5")]
    is_ping: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Response {
    #[prost(uint64, tag = "1")]
    call_id: u64,
    /// Absent if the call was cancelled.
    #[prost(message, optional, tag = "2")]
    published: Option<ForwardBatchesResponse>,
    /// The listening node is stopping, and wants no more publishes.
    #[prost(bool, tag = "3")]
    is_closing: bool,
    #[prost(bool, tag = "4")]
    is_pong: bool,
}

#[cfg(test)]
mod tests;
