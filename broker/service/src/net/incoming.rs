//! Accepts connections: TCP_NODELAY, TLS handshakes, the connection limit and per-connection state.

use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::clients::ClientListing;
use super::connection_limiter::{ConnectionKind, ConnectionLimiter, ConnectionPermit, Eviction};
use super::connection_slots::ConnectionSlot;
use super::in_flight::{ByteBudget, InFlight};
use super::large_requests::{LargeRequests, RequestGate};
use super::tls::{ClientTls, NodeTls, TLS_HANDSHAKE_RECORD};
use super::wire::PlainOrTls;
use crate::access::password_cache::Fingerprint;
use crate::cluster::NodeId;
use crate::config::InternalTlsMode;
use crate::log_throttle::LogThrottle;
use crate::metrics::{GaugeGuard, Metrics};

/// Backoff after a failed accept, for example when file descriptors run out.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Concurrent TLS handshakes per listener. Further connections wait in the accept queue.
const HANDSHAKES_MAX: usize = 1_024;

/// Timeout of a TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a client has to send its protocol's first bytes.
const GREETING_TIMEOUT: Duration = Duration::from_secs(5);

/// The protocol-specific settings for the start of a connection.
#[derive(Clone, Copy, Debug)]
pub struct ProtocolStart {
    /// The ALPN protocol ID.
    pub protocol: &'static [u8],
    /// The number of bytes that a client must send within [`GREETING_TIMEOUT`], or be disconnected.
    pub greeting_bytes: usize,
    /// Encodes the cause of a rejection for a plaintext client, so that it can report it.
    pub rejection: Rejection,
}

type Rejection = fn(&str) -> Vec<u8>;

/// The limits that all connections of a node share.
#[derive(Debug)]
pub struct ConnectionLimits {
    /// Limits the number of connections.
    pub connections: Arc<ConnectionLimiter>,
    /// Produce bytes in flight on one connection.
    pub connection_bytes_max: u64,
    /// Produce bytes in flight on the node.
    pub node_bytes: Arc<ByteBudget>,
    /// Large requests on the node that are not in flight yet.
    pub large_requests: Arc<LargeRequests>,
    /// The node's metrics.
    pub metrics: Arc<Metrics>,
    /// Throttles the log line about failed handshakes.
    pub handshake_log: LogThrottle,
}

/// The state of a client connection, available in each request's extensions.
#[derive(Clone, Debug)]
pub struct Connection {
    /// The limits on the connection's in-flight produce bytes.
    pub in_flight: Arc<InFlight>,
    /// The limit on large requests, which does not apply to the admin socket.
    pub gate: Option<Arc<RequestGate>>,
    /// The connection's slot in the user's connection quota.
    pub slot: Arc<ConnectionSlot>,
    /// The connection's entry in the list of connected clients.
    pub listing: Arc<ClientListing>,
    /// The peer's IP address, as text.
    pub host: Arc<str>,
    /// The user named in the client certificate.
    pub user: Option<Arc<str>>,
    /// Whether the client connected through the admin socket in the data directory.
    pub is_admin_socket: bool,
    /// Whether the connection is safe from eavesdropping: encrypted, or local to the machine.
    pub(crate) is_private: bool,
    /// Whether the client is on another machine, and has presented no certificate.
    pub is_stranger: bool,
    /// The password that was last verified on this connection.
    pub password: Arc<Mutex<Option<Fingerprint>>>,
}

impl Connection {
    /// A connection from a client at `host` that has presented no certificate.
    pub(super) fn for_client(host: &str, is_private: bool, limits: &ConnectionLimits) -> Self {
        let in_flight = InFlight::new(
            limits.connection_bytes_max,
            Arc::clone(&limits.node_bytes),
            Arc::clone(&limits.metrics),
        );
        Self {
            in_flight: Arc::new(in_flight),
            gate: Some(Arc::new(RequestGate::new(Arc::clone(&limits.large_requests)))),
            slot: Arc::default(),
            listing: Arc::default(),
            host: host.into(),
            user: None,
            is_admin_socket: false,
            password: Arc::default(),
            is_private,
            is_stranger: false,
        }
    }

    /// A connection to the admin socket of this or another node. It has every permission.
    pub fn for_admin_socket(in_flight: Arc<InFlight>) -> Self {
        let (slot, password, host) = (Arc::default(), Arc::default(), "local".into());
        Self {
            in_flight,
            gate: None,
            slot,
            listing: Arc::default(),
            host,
            user: None,
            is_admin_socket: true,
            is_private: true,
            password,
            is_stranger: false,
        }
    }
}

/// A stream of accepted connections with their state. Boxed, because the code that serves them is
/// compiled once per stream type.
pub type ConnectionStream<I> = BoxStream<'static, (I, Socket)>;

/// An accepted connection. Dropping it releases its share of the connection limit.
#[derive(Debug)]
pub struct Socket {
    wire: PlainOrTls,
    /// Input that has been inspected, but not read.
    peeked: Bytes,
    greeting: Option<Greeting>,
    permit: ConnectionPermit,
    /// Counts a client in the metrics.
    _gauge: Option<GaugeGuard>,
}

impl Socket {
    pub(super) fn eviction(&self) -> Eviction {
        self.permit.eviction()
    }

    fn new(wire: PlainOrTls, greeting: Option<Greeting>, permit: ConnectionPermit) -> Self {
        Self { wire, peeked: Bytes::new(), greeting, permit, _gauge: None }
    }

    /// Returns whether the connection's first bytes equal `start`, and leaves them to the next read.
    pub async fn begins_with(&mut self, start: &[u8]) -> bool {
        let mut first = Vec::with_capacity(start.len());
        while first.len() < start.len()
            && start.starts_with(&first)
            && matches!(self.read_buf(&mut first).await, Ok(1..))
        {}
        self.peeked = first.into();
        self.peeked.starts_with(start)
    }
}

/// The number of bytes that a new connection must still send, and the deadline for them. This keeps
/// an idle client from holding a connection forever.
#[derive(Debug)]
struct Greeting {
    bytes_left: usize,
    deadline: Pin<Box<tokio::time::Sleep>>,
}

impl Greeting {
    fn expect_bytes(bytes_left: usize) -> Option<Self> {
        let deadline = Box::pin(tokio::time::sleep(GREETING_TIMEOUT));
        (bytes_left > 0).then_some(Self { bytes_left, deadline })
    }
}

/// The peer of a connection between nodes, available in each request's extensions.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    /// The node named in the peer's certificate; `None` without TLS.
    pub node: Option<NodeId>,
}

/// Accepts client connections. The stream never ends, and logs and skips failures. A slow TLS
/// handshake does not delay other connections.
pub fn accept_clients(
    listener: TcpListener,
    limits: Arc<ConnectionLimits>,
    tls: Option<Arc<ClientTls>>,
    protocol_start: ProtocolStart,
) -> ConnectionStream<Connection> {
    let is_plain = tls.is_none();
    let rejection = is_plain.then_some(protocol_start.rejection);
    let limiter = Arc::clone(&limits.connections);
    let admitted = accept_loop(listener, limiter, ConnectionKind::Client, rejection);
    let handshakes = admitted.map(move |(stream, permit)| {
        let acceptor = tls.as_ref().map(|tls| tls.acceptor(protocol_start.protocol));
        let (info, gauge) = (client_state(&stream, &limits), limits.metrics.connection_opened());
        let limits = Arc::clone(&limits);
        async move {
            let wire = unless_evicted(&permit, handshake(stream, acceptor)).await?;
            match wire {
                Ok(wire) => {
                    let is_stranger = !info.is_private && !wire.has_certificate();
                    let (user, is_private) = (wire.user(), info.is_private || !is_plain);
                    let greeting = Greeting::expect_bytes(protocol_start.greeting_bytes);
                    let socket =
                        Socket { _gauge: Some(gauge), ..Socket::new(wire, greeting, permit) };
                    Some((Connection { user, is_private, is_stranger, ..info }, socket))
                }
                Err(why) => {
                    limits.metrics.handshake_failed();
                    limits.handshake_log.log(|times| {
                        tracing::info!(why, times, "TLS handshake with a client failed");
                    });
                    None
                }
            }
        }
    });
    handshakes.buffer_unordered(HANDSHAKES_MAX).filter_map(std::future::ready).boxed()
}

/// Accepts connections on the admin socket. The file mode and a check of the peer's UID admit only
/// root and the broker's user.
pub fn accept_admin_socket(
    listener: UnixListener,
    limits: Arc<ConnectionLimits>,
    protocol_start: ProtocolStart,
) -> ConnectionStream<Connection> {
    let connections = futures::stream::unfold(listener, move |listener| {
        let limits = Arc::clone(&limits);
        async move {
            loop {
                let stream = match listener.accept().await {
                    Ok((stream, _)) => stream,
                    Err(error) => {
                        tracing::warn!(%error, "cannot accept a connection on the admin socket");
                        tokio::time::sleep(ACCEPT_BACKOFF).await;
                        continue;
                    }
                };
                let own_uid = rustix::process::geteuid().as_raw();
                if !stream.peer_cred().is_ok_and(|peer| [0, own_uid].contains(&peer.uid())) {
                    tracing::warn!("rejected an admin socket connection from another OS user");
                    continue;
                }
                let (kind, rejection) = (ConnectionKind::Admin, Some(protocol_start.rejection));
                let Some(permit) = admit(&stream, &limits.connections, kind, rejection) else {
                    continue;
                };
                let in_flight = InFlight::new(
                    limits.connection_bytes_max,
                    Arc::clone(&limits.node_bytes),
                    Arc::clone(&limits.metrics),
                );
                let info = Connection::for_admin_socket(Arc::new(in_flight));
                let wire = PlainOrTls::Unix(stream);
                let socket = Socket::new(wire, None, permit);
                return Some(((info, socket), listener));
            }
        }
    });
    connections.boxed()
}

/// Accepts connections from other nodes. Like [`accept_clients`], it skips failures.
pub fn accept_nodes(
    listener: TcpListener,
    limits: Arc<ConnectionLimits>,
    tls: Option<Arc<NodeTls>>,
    protocol_start: ProtocolStart,
) -> ConnectionStream<Caller> {
    let rejection = tls.is_none().then_some(protocol_start.rejection);
    let limiter = Arc::clone(&limits.connections);
    let admitted = accept_loop(listener, limiter, ConnectionKind::Peer, rejection);
    let handshakes = admitted.map(move |(stream, permit)| {
        let (tls, metrics) = (tls.clone(), Arc::clone(&limits.metrics));
        async move {
            let wire = unless_evicted(&permit, node_handshake(stream, tls)).await?;
            let identified = wire.and_then(|wire| {
                let node = wire.node()?;
                let greeting = Greeting::expect_bytes(protocol_start.greeting_bytes);
                Ok((Caller { node }, Socket::new(wire, greeting, permit)))
            });
            match identified {
                Ok(socket) => Some(socket),
                Err(why) => {
                    metrics.handshake_failed();
                    tracing::debug!(why, "rejected a connection to the internal port");
                    None
                }
            }
        }
    });
    handshakes.buffer_unordered(HANDSHAKES_MAX).filter_map(std::future::ready).boxed()
}

/// Performs the TLS handshake with a node, unless it starts in plaintext and the mode allows that.
async fn node_handshake(
    stream: TcpStream,
    tls: Option<Arc<NodeTls>>,
) -> Result<PlainOrTls, String> {
    let Some(tls) = tls else { return handshake(stream, None).await };
    let is_tls = tls.mode() == InternalTlsMode::Require
        || starts_with_tls(&stream).await.map_err(|error| error.to_string())?;
    handshake(stream, is_tls.then(|| tls.acceptor())).await
}

async fn starts_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    tokio::time::timeout(GREETING_TIMEOUT, stream.peek(&mut first)).await??;
    Ok(first == [TLS_HANDSHAKE_RECORD])
}

/// Accepts connections for probes and metrics, without TLS.
pub fn accept_probes(
    listener: TcpListener,
    limiter: Arc<ConnectionLimiter>,
    protocol_start: ProtocolStart,
) -> ConnectionStream<()> {
    let open = |(stream, permit)| ((), Socket::new(PlainOrTls::Plain(stream), None, permit));
    let rejection = Some(protocol_start.rejection);
    accept_loop(listener, limiter, ConnectionKind::Probe, rejection).map(open).boxed()
}

/// Yields the connections that the limiter admits. Each of the others is closed before the next is
/// accepted.
fn accept_loop(
    listener: TcpListener,
    limiter: Arc<ConnectionLimiter>,
    kind: ConnectionKind,
    rejection: Option<Rejection>,
) -> impl Stream<Item = (TcpStream, ConnectionPermit)> {
    futures::stream::unfold((listener, limiter), move |(listener, limiter)| async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    if let Some(permit) = admit(&stream, &limiter, kind, rejection) {
                        return Some(((stream, permit), (listener, limiter)));
                    }
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection");
                    limiter.record_failure(format!("it cannot accept connections: {error}"));
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                }
            }
        }
    })
}

/// Counts a connection against the limits, or sends it the cause of its rejection.
fn admit(
    stream: &impl AsFd,
    limiter: &Arc<ConnectionLimiter>,
    kind: ConnectionKind,
    rejection: Option<Rejection>,
) -> Option<ConnectionPermit> {
    let admitted = limiter.admit(kind, stream.as_fd().as_raw_fd());
    if let (Err(limit), Some(rejection)) = (&admitted, rejection) {
        // Best effort: the write does not block.
        let _ = rustix::io::write(stream, &rejection(&limit.to_string()));
    }
    admitted.ok()
}

/// Runs a handshake. Returns `None` if the limiter closes the connection first.
async fn unless_evicted<T>(
    permit: &ConnectionPermit,
    handshake: impl Future<Output = T>,
) -> Option<T> {
    let (handshake, handle) = futures::future::abortable(handshake);
    permit.eviction().close_with(move || handle.abort());
    handshake.await.ok()
}

/// Sets TCP_NODELAY and performs the TLS handshake, if any. The error is human-readable.
async fn handshake(stream: TcpStream, acceptor: Option<TlsAcceptor>) -> Result<PlainOrTls, String> {
    if let Err(error) = stream.set_nodelay(true) {
        // The connection may be closed already; the first read will report that.
        tracing::debug!(%error, "cannot set TCP_NODELAY");
    }
    let Some(acceptor) = acceptor else { return Ok(PlainOrTls::Plain(stream)) };
    let peer = stream.peer_addr().map_or_else(|_| "a peer".to_owned(), |peer| peer.to_string());
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => Ok(PlainOrTls::Tls(Box::new(TlsStream::Server(stream)))),
        Ok(Err(error)) => Err(format!("{peer}: {error}")),
        Err(_) => Err(format!("{peer}: no TLS handshake within {HANDSHAKE_TIMEOUT:?}")),
    }
}

/// Returns the state of a new client connection, before its TLS handshake.
fn client_state(stream: &TcpStream, limits: &ConnectionLimits) -> Connection {
    let peer = stream.peer_addr().ok().map(|peer| peer.ip().to_canonical());
    let host = peer.map_or_else(|| "unknown".to_owned(), |peer| peer.to_string());
    Connection::for_client(&host, peer.is_some_and(|peer| peer.is_loopback()), limits)
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { wire, peeked, greeting, .. } = &mut *self;
        if !peeked.is_empty() {
            buffer.put_slice(&peeked.split_to(peeked.len().min(buffer.remaining())));
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        let read = Pin::new(wire).poll_read(context, buffer);
        if let Some(pending) = greeting {
            let more = buffer.filled().len() - before;
            pending.bytes_left = pending.bytes_left.saturating_sub(more);
            if pending.bytes_left == 0 {
                *greeting = None;
            } else if read.is_pending() && pending.deadline.as_mut().poll(context).is_ready() {
                let why =
                    format!("the peer did not start its protocol within {GREETING_TIMEOUT:?}");
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, why)));
            }
        }
        read
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.wire).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.wire.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.wire).poll_shutdown(context)
    }
}
