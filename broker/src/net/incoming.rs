//! Accepting connections: TCP_NODELAY, TLS, the bound on how many, and what every connection carries along.
//!
//! Owns: the sockets until they close. Never: what is said on them.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{Stream, StreamExt};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_rustls::{TlsAcceptor, TlsStream};

use super::in_flight::{ByteBudget, InFlight};
use super::seats::Seat;
use super::seldom::Seldom;
use super::tls::{ClientTls, NodeTls};
use super::wire::PlainOrTls;
use crate::access::password_cache::Fingerprint;
use crate::cluster::NodeId;
use crate::metrics::{GaugeGuard, Metrics};

/// Pause after a failed accept (no file descriptors left, for example), so that it does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// TLS handshakes of one listener that go on at the same time; further connections wait to be accepted.
const HANDSHAKES_MAX: usize = 1_024;

/// Longest TLS handshake.
const HANDSHAKE_MAX: Duration = Duration::from_secs(5);

/// How long a connection may take to say what every client says first.
const GREETING_MAX: Duration = Duration::from_secs(5);

/// How connections of a door begin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Opening {
    /// What is spoken above TLS, for clients that ask (ALPN).
    pub(crate) protocol: &'static [u8],
    /// Bytes that every client sends before anything else: one that does not is let go.
    pub(crate) greeting_bytes: usize,
    /// What a client is told in plain text that cannot be served, so that its error says why.
    pub(crate) farewell: fn() -> Vec<u8>,
}

/// What connections of one node share.
#[derive(Debug)]
pub(crate) struct ConnectionLimits {
    /// One permit for each connection that may be open.
    pub(crate) connections: Arc<Semaphore>,
    /// Produce bytes in flight on one connection.
    pub(crate) connection_bytes_max: u64,
    /// Produce bytes in flight on the node.
    pub(crate) node_bytes: Arc<ByteBudget>,
    /// Where connections are counted.
    pub(crate) metrics: Arc<Metrics>,
    /// Says that there are too many.
    pub(crate) full: Seldom,
    /// Says who does not get in.
    pub(crate) refused: Seldom,
}

/// What a request finds out about its connection, in its extensions.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    /// The bounds on its produce bytes.
    pub(crate) in_flight: Arc<InFlight>,
    /// Its place among those of its user.
    pub(crate) seat: Arc<Seat>,
    /// The address at its other end, for people.
    pub(crate) host: Arc<str>,
    /// The user that the certificate at the other end names.
    pub(crate) user: Option<Arc<str>>,
    /// It came through the socket in the data directory, which only administrators can open.
    pub(crate) is_socket: bool,
    /// Nobody on the way can read what is said: it is encrypted, or does not leave the machine.
    pub(crate) is_private: bool,
    /// The password that its last request with one has proven.
    pub(crate) password: Arc<Mutex<Option<Fingerprint>>>,
}

impl Connection {
    /// A connection to the admin socket of this or another node. It has every permission.
    pub(crate) fn of_admin_socket(in_flight: Arc<InFlight>) -> Self {
        let (seat, password, host) = (Arc::default(), Arc::default(), "local".into());
        Self { in_flight, seat, host, user: None, is_socket: true, is_private: true, password }
    }
}

/// Connections as they come in, each with what its requests find out about it. Boxed: all that serves them is compiled once for each type.
pub(crate) type Accepted<I> = BoxStream<'static, (I, Socket)>;

/// An accepted connection; what counts it is dropped with it.
#[derive(Debug)]
pub(crate) struct Socket {
    wire: PlainOrTls,
    greeting: Option<Greeting>,
    _counted: Option<Counted>,
}

impl Socket {
    /// Waits for the first bytes of a connection in plain text, and says whether these are among them. They stay there to be read.
    pub(crate) async fn begins_with<const N: usize>(&self, start: &[u8; N]) -> bool {
        let PlainOrTls::Plain(stream) = &self.wire else { return false };
        let mut first = [0; N];
        stream.peek(&mut first).await.is_ok_and(|count| first[..count] == *start)
    }
}

/// What a connection still has to say, and until when: a silent one must not keep its place for ever.
#[derive(Debug)]
struct Greeting {
    bytes_left: usize,
    deadline: Pin<Box<tokio::time::Sleep>>,
}

impl Greeting {
    fn awaited(bytes_left: usize) -> Option<Self> {
        let deadline = Box::pin(tokio::time::sleep(GREETING_MAX));
        (bytes_left > 0).then_some(Self { bytes_left, deadline })
    }
}

/// Counts a connection for as long as it is open.
type Counted = (OwnedSemaphorePermit, GaugeGuard);

/// What a call between nodes finds out about its connection, in its extensions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Caller {
    /// The node that the certificate at the other end names; `None` in plain text.
    pub(crate) node: Option<NodeId>,
}

/// Clients as they come in. Never ends and never fails: what fails is logged and the next one is waited for. A connection that
/// takes its time over the TLS handshake does not keep others waiting.
pub(crate) fn from_clients(
    listener: TcpListener,
    limits: Arc<ConnectionLimits>,
    tls: Option<Arc<ClientTls>>,
    opening: Opening,
) -> Accepted<Connection> {
    let shared = Arc::clone(&limits);
    let is_plain = tls.is_none();
    let admitted = accepted(listener)
        .filter_map(move |stream| std::future::ready(admit(stream, &limits, is_plain, opening)))
        .map(move |(stream, info, counted)| {
            let acceptor = tls.as_ref().map(|tls| tls.acceptor(opening.protocol));
            let limits = Arc::clone(&shared);
            async move {
                match shake_hands(stream, acceptor).await {
                    Ok(wire) => {
                        let (user, is_private) = (wire.user(), info.is_private || !is_plain);
                        let greeting = Greeting::awaited(opening.greeting_bytes);
                        let socket = Socket { wire, greeting, _counted: Some(counted) };
                        Some((Connection { user, is_private, ..info }, socket))
                    }
                    Err(why) => {
                        limits.metrics.handshake_failed();
                        limits.refused.say(|times| {
                            tracing::info!(why, times, "clients did not get in");
                        });
                        None
                    }
                }
            }
        });
    admitted.buffer_unordered(HANDSHAKES_MAX).filter_map(std::future::ready).boxed()
}

/// Administrators as they come in through the socket in the data directory. The file's mode lets nobody in but the broker's user and root, and the
/// kernel says who it is.
pub(crate) fn from_administrators(
    listener: UnixListener,
    limits: Arc<ConnectionLimits>,
) -> Accepted<Connection> {
    let accepted = futures::stream::unfold(listener, move |listener| {
        let limits = Arc::clone(&limits);
        async move {
            loop {
                let stream = match listener.accept().await {
                    Ok((stream, _)) => stream,
                    Err(error) => {
                        tracing::warn!(%error, "a connection to the administrators' socket failed");
                        tokio::time::sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                };
                let own = rustix::process::geteuid().as_raw();
                if !stream.peer_cred().is_ok_and(|peer| [0, own].contains(&peer.uid())) {
                    tracing::warn!("somebody else opened the administrators' socket");
                    continue;
                }
                let in_flight = InFlight::new(
                    limits.connection_bytes_max,
                    Arc::clone(&limits.node_bytes),
                    Arc::clone(&limits.metrics),
                );
                let info = Connection::of_admin_socket(Arc::new(in_flight));
                let wire = PlainOrTls::Unix(stream);
                let socket = Socket { wire, greeting: None, _counted: None };
                return Some(((info, socket), listener));
            }
        }
    });
    accepted.boxed()
}

/// Other nodes as they come in, in the same way.
pub(crate) fn from_nodes(
    listener: TcpListener,
    metrics: Arc<Metrics>,
    tls: Option<Arc<NodeTls>>,
    opening: Opening,
) -> Accepted<Caller> {
    let begun = accepted(listener).map(move |stream| {
        let acceptor = tls.as_ref().map(|tls| tls.acceptor());
        let metrics = Arc::clone(&metrics);
        async move {
            let identified = shake_hands(stream, acceptor).await.and_then(|wire| {
                let node = wire.node()?;
                let greeting = Greeting::awaited(opening.greeting_bytes);
                Ok((Caller { node }, Socket { wire, greeting, _counted: None }))
            });
            match identified {
                Ok(socket) => Some(socket),
                Err(why) => {
                    metrics.handshake_failed();
                    tracing::debug!(why, "a connection to the internal port was refused");
                    None
                }
            }
        }
    });
    begun.buffer_unordered(HANDSHAKES_MAX).filter_map(std::future::ready).boxed()
}

/// Who asks for health and metrics, in plain text and without a bound.
pub(crate) fn from_probes(listener: TcpListener) -> Accepted<()> {
    let open = |stream| Socket { wire: PlainOrTls::Plain(stream), greeting: None, _counted: None };
    accepted(listener).map(move |stream| ((), open(stream))).boxed()
}

fn accepted(listener: TcpListener) -> impl Stream<Item = TcpStream> {
    futures::stream::unfold(listener, |listener| async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => return Some((stream, listener)),
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    })
}

/// The connection ready for use. The error is for people.
async fn shake_hands(
    stream: TcpStream,
    acceptor: Option<TlsAcceptor>,
) -> Result<PlainOrTls, String> {
    if let Err(error) = stream.set_nodelay(true) {
        // The connection may be gone already; reading from it will say so.
        tracing::debug!(%error, "TCP_NODELAY could not be set");
    }
    let Some(acceptor) = acceptor else { return Ok(PlainOrTls::Plain(stream)) };
    let peer = stream.peer_addr().map_or_else(|_| "a peer".to_owned(), |peer| peer.to_string());
    match tokio::time::timeout(HANDSHAKE_MAX, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => Ok(PlainOrTls::Tls(Box::new(TlsStream::Server(stream)))),
        Ok(Err(error)) => Err(format!("{peer}: {error}")),
        Err(_) => Err(format!("{peer}: no TLS handshake within {HANDSHAKE_MAX:?}")),
    }
}

/// Counts a connection in, or closes it when there are too many.
fn admit(
    stream: TcpStream,
    limits: &ConnectionLimits,
    is_plain: bool,
    opening: Opening,
) -> Option<(TcpStream, Connection, Counted)> {
    let Ok(permit) = Arc::clone(&limits.connections).try_acquire_owned() else {
        limits.metrics.connection_refused();
        limits.full.say(|refused| {
            tracing::warn!(
                refused,
                "connections are closed at once: limits.connections is reached; raise it, or find out who opens so many"
            );
        });
        if is_plain && let Ok(mut stream) = stream.into_std() {
            // A courtesy: the few bytes fit into the socket, or are not sent.
            let _ = io::Write::write(&mut stream, &(opening.farewell)());
        }
        return None;
    };
    let in_flight = InFlight::new(
        limits.connection_bytes_max,
        Arc::clone(&limits.node_bytes),
        Arc::clone(&limits.metrics),
    );
    let peer = stream.peer_addr().ok().map(|peer| peer.ip().to_canonical());
    let host = peer.map_or_else(|| "unknown".to_owned(), |peer| peer.to_string());
    let connection = Connection {
        in_flight: Arc::new(in_flight),
        seat: Arc::default(),
        host: host.into(),
        user: None,
        is_socket: false,
        password: Arc::default(),
        is_private: peer.is_some_and(|peer| peer.is_loopback()),
    };
    Some((stream, connection, (permit, limits.metrics.connection_opened())))
}

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { wire, greeting, .. } = &mut *self;
        let before = buffer.filled().len();
        let read = Pin::new(wire).poll_read(context, buffer);
        if let Some(awaited) = greeting {
            let more = buffer.filled().len() - before;
            awaited.bytes_left = awaited.bytes_left.saturating_sub(more);
            if awaited.bytes_left == 0 {
                *greeting = None;
            } else if read.is_pending() && awaited.deadline.as_mut().poll(context).is_ready() {
                let why = format!("it said nothing within {GREETING_MAX:?}");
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
