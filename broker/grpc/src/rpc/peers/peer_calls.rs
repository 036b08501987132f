//! Unary calls to other nodes, with one channel per address and a deadline per call. Retries are
//! left to the caller, which knows whether they are safe.

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_transport::any_message::{AnyMessage, RawCodec};
use highwater_wire::{internal, v1};
use http::uri::PathAndQuery;
use parking_lot::Mutex;
use prost::Message;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::dial::Dialer;
use super::failures::{peer_error, was_not_sent};
use super::peer_streams::GrpcPeerStreams;
use super::routes::Route;
use super::{node_methods, sender};
use crate::cluster::forwarding::{STALLED_AFTER, stalled};
use crate::cluster::peer::{PeerCalls, PeerError};
use crate::error::BrokerError;
use crate::metrics::Metrics;
use crate::rpc::INTERNAL_MESSAGE_BYTES_MAX;
use crate::rpc::status::status as status_of;
use crate::service::{TIMEOUT_MS_DEFAULT, produce_timeout};

/// The timeout of a call, in addition to any wait that the request specifies.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// A step of a recovery may read or rewrite a whole replica, so in effect it has no deadline. The call
/// fails if the peer stops responding to pings.
const RECOVERY_MAX: Duration = Duration::from_hours(24);

/// The additional time allowed for a new leader to load a partition's queues.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The additional time allowed for a coordinator's commits to finish before it pauses.
const PAUSE_WAIT_MAX: Duration = Duration::from_secs(5);

/// The additional time allowed for a test of the object store.
const REMOTE_CHECK_MAX: Duration = Duration::from_secs(10);

/// The limit on cached channels. A node takes up to two, and its address may change.
const CHANNELS_MAX: usize = 1_024;

/// [`PeerCalls`] over gRPC.
pub struct GrpcPeerCalls {
    dialer: Dialer,
    /// Provides this node's identity and the peers' addresses.
    streams: Arc<GrpcPeerStreams>,
    metrics: Arc<Metrics>,
    channels: Mutex<HashMap<(String, ExpectedPeer), (Route, Channel)>>,
}

/// The node whose certificate the peer must present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum ExpectedPeer {
    /// The node that the cluster metadata lists at the address, if any.
    Known,
    /// Any node, for calls that discover which one is there.
    Any,
}

impl GrpcPeerCalls {
    /// Creates the client. Its calls use separate connections from the Raft streams.
    pub fn new(dialer: Dialer, streams: Arc<GrpcPeerStreams>, metrics: Arc<Metrics>) -> Self {
        Self { dialer, streams, metrics, channels: Mutex::default() }
    }

    fn channel(&self, address: &str, expected: ExpectedPeer) -> Result<Channel, PeerError> {
        let mut channels = self.channels.lock();
        let key = (address.to_owned(), expected);
        if let Some((route, channel)) = channels.get(&key)
            && !route.is_replaced()
        {
            return Ok(channel.clone());
        }
        if channels.len() >= CHANNELS_MAX {
            channels.clear();
        }
        let streams = Arc::clone(&self.streams);
        let nodes_at = Box::new(move |address: &str| match expected {
            ExpectedPeer::Known => streams.nodes_at(address),
            ExpectedPeer::Any => Vec::new(),
        });
        let channel = self.dialer.channel(address, nodes_at).map_err(|error| {
            PeerError::Unreachable { address: address.to_owned(), why: error.to_string() }
        })?;
        channels.insert(key, (self.dialer.routes().to(address), channel.clone()));
        Ok(channel)
    }

    /// Makes a call whose timeout is extended by `wait`.
    async fn call<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
    ) -> Result<Resp, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Known)?;
        let response = self.exchange(channel, method, AnyMessage::new(request), wait).await;
        decode(address, response)
    }

    /// Calls a leader. One that accepts no connection counts as no leader, so that the request
    /// waits for its successor.
    async fn call_leader<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
    ) -> Result<Resp, PeerError> {
        let unsent = BrokerError::NotLeader { leader: None };
        self.call_or_unsent(address, method, request, wait, unsent).await
    }

    /// Calls the node of a service's instance. One that accepts no connection has no responder.
    async fn call_responder(
        &self,
        address: &str,
        method: &'static str,
        request: internal::ForwardAskRequest,
        wait: Duration,
    ) -> Result<v1::AskResponse, PeerError> {
        let service = request.question.as_ref().map(|it| it.service.clone()).unwrap_or_default();
        let unsent = BrokerError::NoResponders { service };
        self.call_or_unsent(address, method, request, wait, unsent).await
    }

    /// Calls a leader on a link, if one can take the request now.
    async fn call_on_link(
        &self,
        address: &str,
        method: &'static str,
        request: internal::ForwardBatchesRequest,
        wait: Duration,
    ) -> Result<internal::ForwardBatchesResponse, PeerError> {
        let deadline = CALL_TIMEOUT.saturating_add(wait);
        let Some(response) = self.streams.try_publish(address, &request, deadline) else {
            return self.watch(address, self.call_leader(address, method, request, wait)).await;
        };
        let why = match tokio::time::timeout(deadline, response).await {
            Ok(Ok(response)) => return Ok(response),
            Ok(Err(_)) => "the link has ended".to_owned(),
            Err(_) => format!("no response within {deadline:?}"),
        };
        Err(PeerError::Unreachable { address: address.to_owned(), why })
    }

    /// Calls whichever node is at the address.
    async fn call_any_peer<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
    ) -> Result<Resp, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Any)?;
        let response = self.exchange(channel, method, AnyMessage::new(request), wait).await;
        // A node that bootstraps or joins has no Raft streams yet that would report a mismatch.
        if let Err(status) = &response
            && let Some(peer) = self.dialer.diagnose(address, status).await
            && let Some(why) = self.dialer.stage().mismatch("this node", peer, "that node")
        {
            return Err(PeerError::Unreachable { address: address.to_owned(), why });
        }
        decode(address, response)
    }

    /// Makes a call that fails with `unsent` if no connection could be opened, so that the caller
    /// can tell this from a lost response.
    async fn call_or_unsent<Resp: Message + Default>(
        &self,
        address: &str,
        method: &'static str,
        request: impl Message + 'static,
        wait: Duration,
        unsent: BrokerError,
    ) -> Result<Resp, PeerError> {
        let channel = self.channel(address, ExpectedPeer::Known)?;
        let response = self.exchange(channel, method, AnyMessage::new(request), wait).await;
        let response = response.map_err(|status| match was_not_sent(&status) {
            true => status_of(&unsent, &|_| None),
            false => status,
        });
        decode(address, response)
    }

    /// Awaits a call that should not take long, and tells health for as long as it does.
    async fn watch<T>(&self, address: &str, call: impl Future<Output = T>) -> T {
        let mut call = pin!(call);
        loop {
            if let Ok(outcome) = tokio::time::timeout(STALLED_AFTER, &mut call).await {
                return outcome;
            }
            for node in self.streams.nodes_at(address) {
                self.metrics.findings().record_failure(stalled(node));
            }
        }
    }

    /// Makes one call with a deadline, which is also sent to the peer.
    async fn exchange(
        &self,
        channel: Channel,
        method: &'static str,
        message: AnyMessage,
        wait: Duration,
    ) -> Result<Bytes, Status> {
        let deadline = CALL_TIMEOUT.saturating_add(wait);
        let mut request = Request::new(message);
        request.set_timeout(deadline);
        if let Some((cluster_id, node)) = self.streams.own_identity() {
            sender::insert_identity(request.metadata_mut(), &cluster_id, node);
        }
        let mut grpc = Grpc::new(channel)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        let call = async {
            let ready = grpc.ready().await;
            ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
            grpc.unary(request, PathAndQuery::from_static(method), RawCodec).await
        };
        match tokio::time::timeout(deadline, call).await {
            Ok(response) => Ok(response?.into_inner()),
            Err(_) => Err(Status::deadline_exceeded(format!("no response within {deadline:?}"))),
        }
    }
}

fn decode<Resp: Message + Default>(
    address: &str,
    response: Result<Bytes, Status>,
) -> Result<Resp, PeerError> {
    let decoded = |bytes| Resp::decode(bytes).map_err(|error| Status::internal(error.to_string()));
    response.and_then(decoded).map_err(|status| peer_error(address, &status))
}

fn millis(count: u32) -> Duration {
    Duration::from_millis(count.into())
}

fn forwarded_call_wait(request: &internal::ForwardedRequest) -> Duration {
    match request.call {
        Some(internal::forwarded_request::Call::PauseCommits(_)) => PAUSE_WAIT_MAX,
        _ => Duration::ZERO,
    }
}

/// Gives a closure of the table its argument's type.
fn apply<T>(wait: fn(&T) -> Duration, request: &T) -> Duration {
    wait(request)
}

macro_rules! implement_calls {
    ($($name:ident($request:ty) -> $response:ty = $_path:literal, $send:ident $(, $wait:expr)?;)*) => {
        #[async_trait]
        impl PeerCalls for GrpcPeerCalls {$(
            async fn $name(&self, address: &str, request: $request) -> Result<$response, PeerError> {
                let wait = Duration::ZERO $(+ apply($wait, &request))?;
                self.$send(address, node_methods::$name().path, request, wait).await
            }
        )*}
    };
}
highwater_broker_core::with_peer_calls!(implement_calls);

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;
    use crate::env::Tasks;

    #[tokio::test]
    async fn write_that_cannot_connect_has_had_no_effect() {
        // Bound, so that no other test takes the port, but not listening.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        let dialer = Dialer::new(None, tasks.clone());
        let streams = Arc::new(GrpcPeerStreams::new(tasks, dialer.clone()));
        let calls = GrpcPeerCalls::new(dialer, streams, Arc::new(Metrics::new()));

        for error in [
            calls.propose_metadata(&address, Default::default()).await.unwrap_err(),
            calls.forward_claim_fence(&address, Default::default()).await.unwrap_err(),
            calls.forward_commit_offsets(&address, Default::default()).await.unwrap_err(),
            calls.call_queue(&address, Default::default()).await.unwrap_err(),
        ] {
            assert!(
                matches!(&error, PeerError::Refused { reason, .. } if reason.as_str() == "NOT_LEADER"),
                "{error}"
            );
        }
    }
}
