//! Both ends of RelayService: a tunnel carries the bytes of one connection through a third node
//! (ADR 117).
//!
//! Each tunnel has its own connection to the relay, so that a stalled one holds up no other.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{FutureExt, Stream, StreamExt, stream};
use highwater_transport::grpc;
use highwater_wire::internal::{TunnelRequest, TunnelResponse};
use hyper::rt::Executor;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::transport::{Channel, Error};
use tonic::{Request, Response, Status, Streaming};
use tower::ServiceExt;

use super::failures::format_with_causes;
use super::node_methods;
use super::routes::RelayNode;
use super::sender::{self, Sender};
use crate::env::Tasks;
use crate::net::wait_until_set;
use crate::rpc::calls::{Calls, ResponseStream};
use crate::rpc::{INTERNAL_MESSAGE_BYTES_MAX, Servers, status};

/// The limit on the tunnels through one node. A relayed link takes one for each worker and about
/// two more, in each direction.
const TUNNELS_MAX: usize = 512;

/// The most bytes in one message.
const CHUNK_BYTES_MAX: usize = 64 << 10;

/// How long the relay may take to reach the peer, including its own timeout for connecting.
const OPEN_TIMEOUT: Duration = Duration::from_secs(3);

/// A tunnel that has stalled for this long is closed: the connection inside has failed by then.
const WRITE_TIMEOUT: Duration = Duration::from_secs(20);

/// Opens a tunnel. `connected` is the result of connecting directly to the relay.
pub(super) async fn open(
    connected: Result<Channel, Error>,
    relay: &RelayNode,
    tasks: &Tasks,
) -> io::Result<DuplexStream> {
    let failed =
        |why: &str| io::Error::other(format!("no tunnel through node {}: {why}", relay.id));
    let channel = connected.map_err(|error| failed(&format_with_causes(&error)))?;
    let mut identity = MetadataMap::new();
    sender::insert_identity(&mut identity, &relay.cluster_id, relay.own_id);
    let identity = identity.into_headers();
    let channel = channel.map_request(move |mut request: http::Request<Body>| {
        request.headers_mut().extend(identity.clone());
        request
    });

    let (near, far) = tokio::io::duplex(CHUNK_BYTES_MAX);
    let (outbound, inbound) = tokio::io::split(far);
    let first = TunnelRequest { node_id: relay.peer, data: Bytes::new() };
    let later = read_chunks(outbound).map(|data| TunnelRequest { node_id: 0, data });
    let requests = stream::iter([first]).chain(later).boxed();
    let call = grpc::open(channel, node_methods::TUNNEL, requests, INTERNAL_MESSAGE_BYTES_MAX);
    let opened = timeout(OPEN_TIMEOUT, call.boxed()).await;
    let opened = opened.map_err(|_| failed("it did not respond in time"))?;
    let responses: Streaming<TunnelResponse> = opened.map_err(|status| failed(status.message()))?;
    // Dropping `near` ends the requests, whereupon the relay ends the responses.
    tasks.execute(write_chunks(responses, |response| response.data, inbound));
    Ok(near)
}

/// RelayService of the internal listener.
pub(in crate::rpc) struct RelayService {
    servers: Servers,
    tunnels: Arc<Semaphore>,
}

impl RelayService {
    pub(in crate::rpc) fn new(servers: &Servers) -> Self {
        Self { servers: servers.clone(), tunnels: Arc::new(Semaphore::new(TUNNELS_MAX)) }
    }

    pub(in crate::rpc) fn register_methods(self, calls: &mut Calls) {
        calls.stream(node_methods::TUNNEL, &Arc::new(self), Self::tunnel);
    }

    async fn tunnel(
        self: Arc<Self>,
        request: Request<Streaming<TunnelRequest>>,
    ) -> Result<Response<ResponseStream<TunnelResponse>>, Status> {
        let Servers { service, limits, dialer, closing, .. } = &self.servers;
        let node = &service.internals_for_node().node;
        let to_status = |error| status::status(&error, &|_| None);
        let sender = Sender::from_request(&request);
        sender.check_member(&node.shared_view())?;
        let is_certified = sender.certificate_node.is_some();
        service.authentication().admit_forwarder(sender.node, is_certified).map_err(to_status)?;

        let mut requests = request.into_inner();
        let peer = requests.message().await?.map_or(0, |first| first.node_id);
        if peer == node.id() {
            return Err(Status::invalid_argument("a tunnel must lead to another node"));
        }
        let address = node.internal_address_of(peer).map_err(to_status)?;
        let slot = Arc::clone(&self.tunnels).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!("it has reached its limit of {TUNNELS_MAX} tunnels"))
        })?;
        let permit = limits.connections.admit_upstream().map_err(Status::resource_exhausted)?;
        let socket = dialer.open_guarded_socket(&address).await.map_err(|error| {
            let why = format_with_causes(&error);
            Status::unavailable(format!("it cannot connect to node {peer}: {why}"))
        })?;

        let (responses, receiver) = mpsc::channel(1);
        let mut closing = closing.clone();
        service.tasks.spawn(async move {
            let _held = (slot, permit);
            tokio::select! {
                () = pipe(socket, requests, responses) => {}
                () = wait_until_set(&mut closing) => {}
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver).map(Ok).boxed()))
    }
}

/// Copies bytes in both directions until either ends. A full one does not block the other.
async fn pipe(
    mut socket: TcpStream,
    requests: Streaming<TunnelRequest>,
    responses: mpsc::Sender<TunnelResponse>,
) {
    let (from_peer, to_peer) = socket.split();
    let respond = async {
        let mut chunks = pin!(read_chunks(from_peer));
        while let Some(data) = chunks.next().await
            && responses.send(TunnelResponse { data }).await.is_ok()
        {}
    };
    tokio::select! {
        () = write_chunks(requests, |request| request.data, to_peer) => {}
        () = respond => {}
        () = responses.closed() => {}
    }
}

/// Returns the bytes of `reader` until it ends or fails.
fn read_chunks(reader: impl AsyncRead + Unpin) -> impl Stream<Item = Bytes> {
    stream::unfold((reader, BytesMut::new()), |(mut reader, mut buffer)| async move {
        // Small chunks share one allocation.
        if buffer.capacity() == 0 {
            buffer.reserve(CHUNK_BYTES_MAX);
        }
        let count = reader.read_buf(&mut buffer).await.ok()?;
        (count > 0).then(|| (buffer.split().freeze(), (reader, buffer)))
    })
}

/// Writes the data of each message until either side ends or fails, and then closes `writer`. The
/// connection inside the tunnel reports the failure.
async fn write_chunks<M>(
    mut messages: Streaming<M>,
    data_of: fn(M) -> Bytes,
    mut writer: impl AsyncWrite + Unpin,
) {
    while let Some(data) = messages.message().await.ok().flatten().map(data_of)
        && matches!(timeout(WRITE_TIMEOUT, writer.write_all(&data)).await, Ok(Ok(())))
    {}
    _ = writer.shutdown().await;
}
