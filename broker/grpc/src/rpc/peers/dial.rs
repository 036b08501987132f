//! Opens connections to other nodes on their current routes, and verifies that the peer's
//! certificate is for the intended node.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::{IpAddr, Ipv4Addr, ServerName};
use tonic::ConnectError;
use tonic::transport::{Channel, Endpoint, Error};
use tower::ServiceExt;
use tower::util::ServiceFn;

use super::copy_guard::CopyGuard;
use super::failures::tls_error;
use super::http2_keepalive::{PING_INTERVAL, with_http2_keepalive};
use super::routes::{Route, RouteTable, Wire};
use super::tunnels;
use crate::cluster::NodeId;
use crate::config::{InternalTlsMode, TlsStage};
use crate::env::Tasks;
use crate::net::{CachingResolver, NodeTls, TLS_ALERT_RECORD, certified_node};
use crate::rpc::{CONNECTION_WINDOW_BYTES, FRAME_BYTES_MAX, HTTP2_PREFACE, STREAM_WINDOW_BYTES};

/// The timeout for connecting, and again for the TLS handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// A ping may wait long behind data, so only silence ends a connection. hyper requires a timeout.
const PING_TIMEOUT: Duration = Duration::from_secs(3_600);

/// Looks up the nodes that are expected at an address.
pub(super) type NodesAt = Box<dyn Fn(&str) -> Vec<NodeId> + Send + Sync>;

/// The only connector type, because tonic compiles a separate HTTP/2 client for each such type. The
/// connector is passed to `Channel` directly, since `Endpoint` would wrap it in two more types.
type Connector = ServiceFn<Box<dyn FnMut(Uri) -> Connecting + Send + Sync>>;
type Connecting = BoxFuture<'static, Result<TokioIo<Box<dyn Wire>>, ConnectError>>;

/// Opens connections to other nodes.
#[derive(Clone)]
pub struct Dialer {
    tls: Option<Arc<NodeTls>>,
    stage: TlsStage,
    tasks: Tasks,
    sockets: HttpConnector<CachingResolver>,
    guard: Option<Arc<CopyGuard>>,
    routes: Arc<RouteTable>,
    /// Used instead of `routes`.
    route: Option<Route>,
    stream_window_bytes: u32,
    connection_window_bytes: u32,
}

impl Dialer {
    /// Creates a dialer that uses mutual TLS, or plaintext if `tls` is `None` or in mode `accept`.
    pub fn new(tls: Option<Arc<NodeTls>>, tasks: Tasks) -> Self {
        let stage = tls.as_ref().map_or(TlsStage::Off, |tls| TlsStage::On(tls.mode()));
        let sockets = CachingResolver::default().connector(CONNECT_TIMEOUT);
        Self {
            tls,
            stage,
            tasks,
            sockets,
            guard: None,
            routes: Arc::default(),
            route: None,
            stream_window_bytes: STREAM_WINDOW_BYTES,
            connection_window_bytes: CONNECTION_WINDOW_BYTES,
        }
    }

    /// Returns a dialer with these HTTP/2 receive windows instead of the largest.
    pub(super) fn with_windows(self, stream_bytes: u32, connection_bytes: u32) -> Self {
        Self {
            stream_window_bytes: stream_bytes,
            connection_window_bytes: connection_bytes,
            ..self
        }
    }

    /// Returns a dialer whose connections `guard` must allow. A running node uses only those.
    pub fn guarded_by(self, guard: Arc<CopyGuard>) -> Self {
        Self { guard: Some(guard), ..self }
    }

    /// Returns a dialer in another mode. Without a certificate it still dials plaintext.
    pub(super) fn with_mode(&self, mode: InternalTlsMode) -> Self {
        let stage = self.tls.as_ref().map_or(TlsStage::Off, |_| TlsStage::On(mode));
        Self { stage, ..self.clone() }
    }

    /// Returns a dialer that ignores the route table, and takes this route.
    pub(super) fn with_route(&self, route: Route) -> Self {
        Self { route: Some(route), ..self.clone() }
    }

    /// Returns the route table, which the dialer shares with its clones.
    pub(super) fn routes(&self) -> &RouteTable {
        &self.routes
    }

    pub(super) fn stage(&self) -> TlsStage {
        self.stage
    }

    /// Connects to `node`, or to any node of the cluster.
    pub(super) async fn connect(
        &self,
        address: &str,
        node: Option<NodeId>,
    ) -> Result<Channel, Error> {
        let connector = self.connector(address, Box::new(move |_| Vec::from_iter(node)));
        Channel::connect(connector, self.endpoint(address)?).await
    }

    /// Returns a channel that connects lazily and reconnects. `nodes_at` returns the nodes expected
    /// at the address; if there are none, any node of the cluster is accepted.
    pub(super) fn channel(&self, address: &str, nodes_at: NodesAt) -> Result<Channel, Error> {
        let connector = self.connector(address, nodes_at);
        Ok(Channel::new(connector, self.endpoint(address)?))
    }

    fn connector(&self, address: &str, nodes_at: NodesAt) -> Connector {
        let (dialer, to) = (self.clone(), address.to_owned());
        let connect = move |_| {
            let (dialer, to, nodes) = (dialer.clone(), to.clone(), nodes_at(&to));
            // This error type lets callers recognize that nothing was sent.
            let not_sent = |error: io::Error| ConnectError(error.into());
            async move {
                let wire = dialer.open_guarded(&to, &nodes).await.map_err(not_sent)?;
                Ok(TokioIo::new(with_http2_keepalive(wire, Some(to))))
            }
            .boxed()
        };
        tower::service_fn(Box::new(connect))
    }

    /// Opens a connection to one of `nodes`, for any protocol.
    pub(super) async fn open_guarded(
        &self,
        address: &str,
        nodes: &[NodeId],
    ) -> io::Result<Box<dyn Wire>> {
        let route = self.route_to(address);
        // First, so that a dead address costs one timeout.
        let connection = self.open_on(&route, address, nodes).await?;
        self.check_guard(route, address).await?;
        Ok(connection)
    }

    /// Opens a direct TCP connection for a tunnel of another node.
    pub(super) async fn open_guarded_socket(&self, address: &str) -> io::Result<TcpStream> {
        let socket = self.open_socket(address).await?;
        self.check_guard(Route::direct(), address).await?;
        Ok(socket)
    }

    async fn check_guard(&self, route: Route, address: &str) -> io::Result<()> {
        let Some(guard) = &self.guard else { return Ok(()) };
        let relay = route.relay_id();
        let unguarded = Self { guard: None, ..self.with_route(route) };
        guard.check(&unguarded, address, relay).await
    }

    fn route_to(&self, address: &str) -> Route {
        self.route.clone().unwrap_or_else(|| self.routes.to(address))
    }

    async fn open(&self, address: &str, nodes: &[NodeId]) -> io::Result<Box<dyn Wire>> {
        self.open_on(&self.route_to(address), address, nodes).await
    }

    /// Opens a connection. Name resolution, connecting and the TLS handshake each have a timeout.
    async fn open_on(
        &self,
        route: &Route,
        address: &str,
        nodes: &[NodeId],
    ) -> io::Result<Box<dyn Wire>> {
        let stream = match route.relay() {
            None => route.attach(self.open_socket(address).await?),
            Some(relay) => {
                let direct = self.with_route(Route::direct());
                let connected = direct.connect(&relay.address, Some(relay.id)).await;
                route.attach(tunnels::open(connected, relay, &self.tasks).await?)
            }
        };
        let Some(tls) = self.tls.as_ref().filter(|_| self.stage.dials_tls()) else {
            return Ok(stream);
        };
        // The server name is neither sent nor verified: the node id in the certificate is checked
        // instead.
        let name = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([0, 0, 0, 0])));
        let handshake = tls.connector().connect(name, stream);
        let stream = tokio::time::timeout(CONNECT_TIMEOUT, handshake).await??;
        let found = certified_node(stream.get_ref().1).map_err(io::Error::other)?;
        if !nodes.is_empty() && !nodes.contains(&found) {
            return Err(io::Error::other(format!(
                "the certificate at {address} is node {found}'s, but node {nodes:?} was expected"
            )));
        }
        Ok(Box::new(stream))
    }

    pub(super) async fn open_socket(&self, address: &str) -> io::Result<TcpStream> {
        let to = format!("http://{address}").parse::<Uri>().map_err(io::Error::other)?;
        Ok(self.sockets.clone().oneshot(to).await.map_err(io::Error::other)?.into_inner())
    }

    /// Whether the listener at `address` responds to plaintext with a TLS alert. An HTTP/2 client
    /// reports that only as a broken connection.
    pub(super) async fn requires_tls(&self, address: &str) -> bool {
        let first_byte = async {
            let mut stream = self.open_socket(address).await?;
            stream.write_all(HTTP2_PREFACE).await?;
            stream.read_u8().await
        };
        matches!(tokio::time::timeout(CONNECT_TIMEOUT, first_byte).await, Ok(Ok(TLS_ALERT_RECORD)))
    }

    /// Whether the listener at `address` follows the TLS handshake with an alert.
    pub(super) async fn is_certificate_rejected(&self, address: &str) -> bool {
        let first_byte = async {
            let mut wire = self.open(address, &[]).await?;
            // A listener that accepts the certificate is silent until it knows the protocol. One that
            // rejects it may have closed the connection, which leaves its alert to be read.
            _ = wire.write_all(HTTP2_PREFACE).await;
            wire.read_u8().await
        };
        let outcome = tokio::time::timeout(CONNECT_TIMEOUT, first_byte).await;
        matches!(outcome, Ok(Err(error)) if tls_error(&error).is_some())
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint, Error> {
        Ok(Endpoint::from_shared(format!("http://{address}"))?
            .executor(self.tasks.clone())
            .initial_stream_window_size(self.stream_window_bytes)
            .initial_connection_window_size(self.connection_window_bytes)
            .http2_adaptive_window(false)
            // Each frame is one write, and a payload that spans frames is copied.
            .max_frame_size(FRAME_BYTES_MAX)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true))
    }
}

#[cfg(test)]
#[path = "../../../../tests/it/certs.rs"]
mod certs;

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::config::Config;
    use crate::rpc::peers::failures::was_not_sent;

    fn load(authority: &certs::TestCa, issued: &certs::CertificateFiles) -> Arc<NodeTls> {
        let mut config = Config::default();
        config.internal_tls.cert_file = Some(issued.certificate.clone());
        config.internal_tls.key_file = Some(issued.key.clone());
        config.internal_tls.ca_file = Some(authority.file.clone());
        NodeTls::load(&config).unwrap().unwrap()
    }

    #[tokio::test]
    async fn connect_failure_is_classified_as_not_sent() {
        // Bound but not listening: connections are refused, and no other test gets the port.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let dialer = Dialer::new(None, Tasks::new(tokio::runtime::Handle::current()));
        let channel = dialer.channel(&address, Box::new(|_| Vec::new())).unwrap();
        let error = channel.oneshot(http::Request::default()).await.unwrap_err();
        let status = tonic::Status::from_error(error.into());
        assert!(was_not_sent(&status), "{status:?}");
    }

    #[tokio::test]
    async fn peer_certificate_must_match_the_expected_node() {
        let dir = tempfile::tempdir().unwrap();
        let authority = certs::TestCa::new(dir.path(), "authority");
        let node = |id: u64| authority.issue(dir.path(), &format!("node-{id}"), &certs::node(id));
        let node_9 = load(&authority, &node(9));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let server = async {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                // The dialer may hang up first.
                let _ = node_9.acceptor().accept(stream).await;
            }
        };
        let client = async {
            let tasks = Tasks::new(tokio::runtime::Handle::current());
            let dialer = Dialer::new(Some(load(&authority, &node(1))), tasks);
            for accepted in [&[9][..], &[3, 9], &[]] {
                dialer.open(&address, accepted).await.unwrap();
            }
            let why = dialer.open(&address, &[3]).await.map(drop).unwrap_err().to_string();
            assert!(why.contains("is node 9's"), "{why}");
        };
        tokio::select! {
            () = server => {}
            () = client => {}
        }
    }
}
