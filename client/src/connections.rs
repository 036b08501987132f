//! The connection pool: HTTP/2 and TLS settings, a circuit breaker for each address, and the gRPC
//! stubs.
//!
//! Nothing is retried here; a channel reconnects on its next call.
//!
//! The streams of a connection share its flow-control window and its stream limit. Produce streams
//! therefore use separate connections: a broker reads batches only as fast as its disk accepts
//! them, and heartbeats must not queue after them. The number of streams on a connection is also
//! capped, because a stream over the peer's limit would wait for another to end.

mod admin_socket;
mod guarded;
mod notice;
mod routes;
mod search;

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_transport::grpc;
use highwater_wire::admin_socket::parse_node_address;
use highwater_wire::plaintext;
use highwater_wire::v1;
use highwater_wire::v1::ask_service_client::AskServiceClient;
use highwater_wire::v1::cluster_service_client::ClusterServiceClient;
use highwater_wire::v1::group_service_client::GroupServiceClient;
use highwater_wire::v1::registry_service_client::RegistryServiceClient;
use highwater_wire::v1::share_group_service_client::ShareGroupServiceClient;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{ClientTlsConfig, Endpoint};
use tonic::{Code, Streaming};

use crate::breaker::{BreakerPolicy, BreakerState, CircuitBreaker};
use crate::config::{ClientConfig, SOCKET_PREFIX};
use crate::credentials::AuthHeader;
use crate::env::Env;
use crate::error::{Refusal, reason};
use crate::types::NodeDescription;
use admin_socket::AdminSocket;
pub(crate) use guarded::{BrokerWait, GuardedChannel, MayWaitForPeers};
pub use notice::RoutingNotice;
pub(crate) use routes::{Routes, parse_forwarded};
use search::Search;

/// The HTTP/2 receive window of one stream.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The HTTP/2 receive window of one connection.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// The largest message in either direction.
pub(crate) const MESSAGE_BYTES_MAX: usize = highwater_wire::batch::LARGE_MESSAGE_BYTES_MAX;
/// The largest HTTP/2 frame accepted. A typical batch fits in one and needs no reassembly.
const FRAME_BYTES_MAX: u32 = 2 << 20;
/// Caps the TCP connect timeout, to leave time for other addresses.
const TCP_CONNECT_MAX: Duration = Duration::from_secs(5);
/// HTTP/2 keepalive settings. While a call is open, a dead peer is detected after the interval plus
/// the timeout. Idle connections are not pinged, because strict servers would respond by closing
/// the connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of unanswered TCP keepalive probes before a connection is dropped. This also covers
/// idle connections and the TLS handshake.
const TCP_KEEPALIVE_RETRIES: u32 = 3;
/// The most long-lived streams on one connection. Brokers allow 1,024 and proxies often 100, and
/// unary calls count towards that limit too.
const STREAMS_MAX: usize = 64;

/// The client's name and version, as sent to brokers.
pub(crate) const CLIENT_VERSION: &str = concat!("highwater-client/", env!("CARGO_PKG_VERSION"));
/// The highest feature level the client understands.
pub(crate) const FEATURE_LEVEL: u32 = 6;

/// The circuit breaker state of one broker address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionState {
    /// The broker's address, as `host:port`, or as `node 2 via host:port` if calls are forwarded.
    pub address: String,
    /// Normally closed. While the breaker is open, calls to this address fail immediately.
    pub state: BreakerState,
}

/// The class of a stream. The two classes never share a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Produce streams.
    Publishing,
    /// Everything else.
    Other,
}

/// One connection, and the long-lived streams on it.
#[derive(Debug)]
struct Connection {
    channel: GuardedChannel,
    /// Cloned by each [`StreamSlot`], so the reference count gives the number of streams.
    slots: Arc<()>,
}

impl Connection {
    fn streams(&self) -> usize {
        Arc::strong_count(&self.slots) - 1
    }
}

/// A long-lived stream's slot on a connection, released on drop.
#[derive(Debug)]
pub(crate) struct StreamSlot {
    pub(crate) channel: GuardedChannel,
    _slot_ref: Arc<()>,
}

/// The connections to one address.
#[derive(Debug)]
struct Pool {
    breaker: Arc<CircuitBreaker>,
    publishing: Vec<Connection>,
    other: Vec<Connection>,
}

/// The connections by address, and the generation of the runtime that drives them.
#[derive(Debug, Default)]
struct Table {
    pools: BTreeMap<Arc<str>, Pool>,
    runtime_generation: u64,
}

/// A client's connections to all brokers.
#[derive(Debug)]
pub(crate) struct Connections {
    client_id: String,
    connect_timeout: Duration,
    tls: Option<ClientTlsConfig>,
    authorization: Option<AuthHeader>,
    has_plain_secret: bool,
    /// The admin socket, if configured. Every connection then goes through it.
    socket: Option<AdminSocket>,
    pub(crate) routes: Arc<Routes>,
    env: Env,
    policy: BreakerPolicy,
    table: Mutex<Table>,
    /// The latest search for a route to each node.
    searches: Mutex<BTreeMap<u64, Search>>,
    /// For the searches' tasks, which must not keep a dropped client's connections open.
    this: Weak<Self>,
}

impl ClientConfig {
    /// Whether the client has credentials, and connects over TCP without TLS.
    pub(crate) fn has_plain_secret(&self) -> bool {
        self.authorization.is_some()
            && self.tls.is_none()
            && AdminSocket::from_config(self).is_none()
    }
}

impl Connections {
    pub(crate) fn new(config: &ClientConfig, env: Env) -> Arc<Self> {
        let client_id = config.client_id.clone();
        let connect_timeout = config.connect_timeout.min(TCP_CONNECT_MAX);
        Arc::new_cyclic(|this| Self {
            client_id,
            connect_timeout,
            tls: config.tls.clone(),
            authorization: config.authorization.clone(),
            has_plain_secret: config.has_plain_secret(),
            socket: AdminSocket::from_config(config),
            routes: Arc::new(Routes::new(&config.bootstrap, config.on_routing_notice)),
            env,
            policy: config.breaker,
            table: Mutex::default(),
            searches: Mutex::default(),
            this: this.clone(),
        })
    }

    /// Returns the timeout for establishing a connection.
    pub(crate) fn connect_timeout(&self) -> Duration {
        self.connect_timeout
    }

    /// Returns the identification that the client sends at the start of every stream.
    pub(crate) fn client_info(&self) -> v1::ClientInfo {
        v1::ClientInfo {
            client_id: self.client_id.clone(),
            version: CLIENT_VERSION.to_owned(),
            feature_level: FEATURE_LEVEL,
        }
    }

    /// Returns the breaker state of each address.
    pub(crate) fn states(&self) -> Vec<ConnectionState> {
        let table = self.table.lock();
        let state = |(address, pool): (&Arc<str>, &Pool)| ConnectionState {
            address: address.to_string(),
            state: pool.breaker.state(),
        };
        table.pools.iter().map(state).collect()
    }

    /// Returns the channel for short calls to the node at an address. The first use of an advertised
    /// address waits for a probe, at most until `deadline`.
    pub(crate) async fn channel(
        &self,
        address: &Arc<str>,
        deadline: Instant,
    ) -> Result<GuardedChannel, Refusal> {
        let replacement = self.prepare(address, deadline).await?;
        self.pooled_channel(replacement.as_ref().unwrap_or(address))
    }

    /// Returns the channel for short calls to exactly this address. It connects on first use.
    fn pooled_channel(&self, address: &Arc<str>) -> Result<GuardedChannel, Refusal> {
        self.with_pool(address, |pool| {
            pool.other.retain(|connection| !connection.channel.is_closed());
            if pool.other.is_empty() {
                pool.other.push(self.connect(address, &pool.breaker)?);
            }
            Ok(pool.other[0].channel.clone())
        })
    }

    /// Makes a call whose result depends on the node that serves it. Repeats it at the node's next
    /// address if it fails or reaches another node, so it must be idempotent. `timeout` limits the
    /// wait for a route.
    pub(crate) async fn call_node<T, F: Future<Output = Result<T, Refusal>>>(
        &self,
        node: &NodeDescription,
        timeout: Duration,
        call: impl Fn(GuardedChannel) -> F,
    ) -> Result<T, Refusal> {
        let mut tried = Vec::new();
        let mut address = self.routes.address(node.id, &node.address);
        loop {
            let result = match self.prepare_exactly(&address, timeout).await {
                Ok(()) => call(self.pooled_channel(&address)?.with_expected_node(node.id)).await,
                Err(refusal) => Err(refusal),
            };
            let next = self.routes.address(node.id, &node.address);
            if next == address {
                return result;
            }
            if tried.contains(&next) {
                let text = format!("node {} cannot be reached at {address} or {next}", node.id);
                return result.and(Err(Refusal::connection(text)));
            }
            tried.push(std::mem::replace(&mut address, next));
        }
    }

    /// Reserves a slot for a long-lived stream, adding a connection if all are full. The first use of
    /// an advertised address waits for a probe.
    pub(crate) async fn slot(
        &self,
        address: &Arc<str>,
        traffic: Traffic,
    ) -> Result<StreamSlot, Refusal> {
        self.prepare_exactly(address, self.connect_timeout).await?;
        self.with_pool(address, |pool| {
            let breaker = Arc::clone(&pool.breaker);
            let connections = match traffic {
                Traffic::Publishing => &mut pool.publishing,
                Traffic::Other => &mut pool.other,
            };
            connections.retain(|connection| !connection.channel.is_closed());
            // Keep the first connection, and drop the others once they have no streams.
            let mut index = 0;
            connections.retain(|connection| {
                index += 1;
                index == 1 || connection.streams() > 0
            });
            let free = connections.iter().position(|connection| connection.streams() < STREAMS_MAX);
            let free = match free {
                Some(free) => free,
                None => {
                    connections.push(self.connect(address, &breaker)?);
                    connections.len() - 1
                }
            };
            let connection = &connections[free];
            Ok(StreamSlot {
                channel: connection.channel.clone(),
                _slot_ref: Arc::clone(&connection.slots),
            })
        })
    }

    fn with_pool<T>(
        &self,
        address: &Arc<str>,
        action: impl FnOnce(&mut Pool) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (_, generation) = self.env.runtime();
        let mut table = self.table.lock();
        if table.runtime_generation != generation {
            // The connections' tasks ended with the previous runtime.
            *table = Table { runtime_generation: generation, ..Table::default() };
        }
        let pool = table.pools.entry(address.clone()).or_insert_with(|| Pool {
            breaker: Arc::new(CircuitBreaker::new(self.policy, self.env.now())),
            publishing: Vec::new(),
            other: Vec::new(),
        });
        let outcome = action(pool);
        if pool.other.is_empty() && pool.publishing.is_empty() {
            // The address is invalid.
            table.pools.remove(address);
        }
        outcome
    }

    fn connect(
        &self,
        address: &Arc<str>,
        breaker: &Arc<CircuitBreaker>,
    ) -> Result<Connection, Refusal> {
        let socket = self.socket.as_ref().map(AdminSocket::address).transpose()?;
        let forwarded = parse_forwarded(address);
        let entry = socket.as_deref().or(forwarded.map(|(_, entry)| entry));
        if self.has_plain_secret {
            // A node may advertise another address than the one that the user gave.
            plaintext::check_secret(entry.unwrap_or(address)).map_err(|why| {
                Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, why)
            })?;
        }
        let endpoint = self.endpoint(entry.unwrap_or(address)).map_err(|error| {
            let text = format!("'{address}' is not a valid address: {error}");
            Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, text)
        })?;
        // Enter the client's runtime, because creating the channel spawns a task.
        let (runtime, _) = self.env.runtime();
        let _runtime_guard = runtime.enter();
        let channel = endpoint.connect_lazy();
        let channel = GuardedChannel::new(address, channel, Arc::clone(breaker), self.env.clone());
        let target = socket.map(|_| parse_node_address(address).unwrap_or_default());
        let target = target.or(forwarded.map(|(node, _)| node));
        let channel = channel
            .with_routes(self.socket.is_none().then(|| Arc::clone(&self.routes)))
            .with_authorization(self.authorization.clone())
            .with_client_id(&self.client_id)
            .with_target_node(target);
        Ok(Connection { channel, slots: Arc::default() })
    }

    /// Opens a zero-copy stream of batches at `path`. The slot must outlive the stream.
    pub(crate) async fn open<Req, Resp>(
        &self,
        slot: &StreamSlot,
        path: &'static str,
        requests: mpsc::UnboundedReceiver<Req>,
    ) -> Result<Streaming<Resp>, Refusal>
    where
        Req: Message + 'static,
        Resp: Message + Default + 'static,
    {
        let requests = UnboundedReceiverStream::new(requests);
        let responses = grpc::open(slot.channel.clone(), path, requests, MESSAGE_BYTES_MAX).await;
        responses.map_err(|status| Refusal::from_status(&status))
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint, tonic::transport::Error> {
        let endpoint = match &self.tls {
            _ if address.starts_with(SOCKET_PREFIX) => Endpoint::from_shared(address.to_owned())?,
            None => Endpoint::from_shared(format!("http://{address}"))?,
            Some(tls) => {
                // Without its own timeout, the handshake would wait forever for an unresponsive
                // peer.
                let tls = tls.clone().timeout(self.connect_timeout);
                Endpoint::from_shared(format!("https://{address}"))?.tls_config(tls)?
            }
        };
        Ok(endpoint
            .executor(self.env.clone())
            .user_agent(CLIENT_VERSION)?
            .connect_timeout(self.connect_timeout)
            .tcp_nodelay(true)
            .tcp_keepalive(Some(KEEPALIVE_INTERVAL))
            .tcp_keepalive_interval(Some(KEEPALIVE_TIMEOUT))
            .tcp_keepalive_retries(Some(TCP_KEEPALIVE_RETRIES))
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .http2_adaptive_window(false)
            .max_frame_size(FRAME_BYTES_MAX)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT)
            .keep_alive_while_idle(false))
    }
}

pub(crate) fn share_group_service(
    channel: GuardedChannel,
) -> ShareGroupServiceClient<GuardedChannel> {
    ShareGroupServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn group_service(channel: GuardedChannel) -> GroupServiceClient<GuardedChannel> {
    GroupServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn registry_service(channel: GuardedChannel) -> RegistryServiceClient<GuardedChannel> {
    RegistryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn ask_service(channel: GuardedChannel) -> AskServiceClient<GuardedChannel> {
    AskServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

pub(crate) fn cluster_service(channel: GuardedChannel) -> ClusterServiceClient<GuardedChannel> {
    ClusterServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::config::RetryPolicy;

    fn config(tls: Option<ClientTlsConfig>) -> ClientConfig {
        ClientConfig {
            bootstrap: Vec::new(),
            client_id: String::new(),
            connect_timeout: Duration::from_millis(200),
            request_timeout: Duration::from_secs(10),
            metadata_age_max: Duration::from_secs(30),
            retry: RetryPolicy::default(),
            breaker: BreakerPolicy::for_connections(),
            seed: Some(1),
            tls,
            authorization: None,
            registers_schemas: true,
            on_routing_notice: None,
            on_lost_events: None,
        }
    }

    fn connections(tls: Option<ClientTlsConfig>) -> Arc<Connections> {
        let env = Env::new(tokio::runtime::Handle::current(), Some(1));
        Connections::new(&config(tls), env)
    }

    /// A hung peer must not block the channel from reconnecting.
    #[tokio::test]
    async fn stalled_tls_handshake_times_out() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Arc::from(listener.local_addr().unwrap().to_string());
        let connections = connections(Some(ClientTlsConfig::new()));
        for _ in 0..2 {
            let mut service = cluster_service(connections.pooled_channel(&address).unwrap());
            let call = service.get_cluster(v1::GetClusterRequest::default());
            let response = tokio::time::timeout(Duration::from_secs(60), call).await;
            let refusal =
                Refusal::from_status(&response.expect("the call must time out").unwrap_err());
            assert!(refusal.is_retriable() && !refusal.may_have_been_written(), "{refusal}");
            // The client did connect.
            listener.accept().await.unwrap();
        }
    }

    #[tokio::test]
    async fn streams_share_a_connection_up_to_the_limit_and_produce_streams_are_separate() {
        let connections = connections(None);
        let address = Arc::from("127.0.0.1:9");
        let count = || {
            let table = connections.table.lock();
            let pool = &table.pools[&address];
            (pool.publishing.len(), pool.other.len())
        };
        let take = |traffic| connections.slot(&address, traffic).now_or_never().unwrap().unwrap();
        let reading: Vec<_> = (0..=STREAMS_MAX).map(|_| take(Traffic::Other)).collect();
        let publishing = take(Traffic::Publishing);
        connections.pooled_channel(&address).unwrap();
        assert_eq!(count(), (1, 2));
        drop((reading, publishing));
        let _one = take(Traffic::Other);
        assert_eq!(count(), (1, 1), "the second connection closed with its last stream");
        assert_eq!(connections.states().len(), 1);
    }
}
