//! Connections to brokers, as many for each address as its streams need, and the generated stubs on top of them.
//!
//! Owns: HTTP/2 settings, TLS, message limits, what shares a connection, and a circuit breaker for each address. Never: retries; a channel
//! reconnects by itself with the next call.
//!
//! Streams of one connection share its window and its limit on streams. So batches travel on connections of their own: a broker reads them
//! only as fast as its disk takes them, and heartbeats must not wait behind them. And a connection that carries many streams gets no more of
//! them: one more would wait for another to end.

mod admin_socket;
mod guarded;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_proto::admin_socket::parse_node_address;
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_proto::v1::acl_service_client::AclServiceClient;
use highwater_proto::v1::ask_service_client::AskServiceClient;
use highwater_proto::v1::cluster_service_client::ClusterServiceClient;
use highwater_proto::v1::consumer_service_client::ConsumerServiceClient;
use highwater_proto::v1::group_service_client::GroupServiceClient;
use highwater_proto::v1::registry_service_client::RegistryServiceClient;
use highwater_proto::v1::topic_service_client::TopicServiceClient;
use highwater_transport::grpc;
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{ClientTlsConfig, Endpoint};
use tonic::{Code, Streaming};

use crate::breaker::{BreakerPolicy, BreakerState, CircuitBreaker};
use crate::config::{ClientConfig, SOCKET};
use crate::env::Env;
use crate::error::{Refusal, reason};
use crate::proof::Shown;
use admin_socket::AdminSocket;
pub(crate) use guarded::{Guarded, Waits};

/// Unread bytes of one stream that a broker may send ahead.
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
/// The same for all streams of a connection together.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Largest message in either direction: a batch of 4 MiB with room around it.
const MESSAGE_BYTES_MAX: usize = 8 << 20;
/// Largest HTTP/2 frame accepted: one that holds a batch of the usual size is not put together again.
const FRAME_BYTES_MAX: u32 = 2 << 20;
/// The longest a TCP connection may take to come up, so that another address gets its turn.
const TCP_CONNECT_MAX: Duration = Duration::from_secs(5);
/// A peer that is gone without a word is noticed after these two together, while a call is open. Without one there are no pings: servers
/// that are strict about them close the connection.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);
/// The system asks a silent peer so often before the connection is given up; also when no call is open, and during TLS's handshake.
const TCP_KEEPALIVE_RETRIES: u32 = 3;
/// Long-lived streams on one connection. Brokers take 1,024 and proxies often 100; calls need room beside them.
const STREAMS_MAX: usize = 64;

/// What the client says it is.
pub(crate) const CLIENT_VERSION: &str = concat!("highwater-client/", env!("CARGO_PKG_VERSION"));
/// The highest feature level the client understands.
pub(crate) const FEATURE_LEVEL: u32 = 1;

/// A connection to a broker, as its circuit breaker sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionState {
    /// Where the broker is: `host:port`.
    pub address: String,
    /// Closed is well; while it is open, calls to this address fail at once.
    pub state: BreakerState,
}

/// What a stream carries, see the module.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Traffic {
    /// Batches to a broker.
    Publishing,
    /// Everything else.
    Rest,
}

/// One connection, and the long-lived streams on it.
#[derive(Debug)]
struct Line {
    channel: Guarded,
    /// Shared by the places that are taken.
    places: Arc<()>,
}

impl Line {
    fn streams(&self) -> usize {
        Arc::strong_count(&self.places) - 1
    }
}

/// A long-lived stream's place on a connection, taken for as long as this lives.
#[derive(Debug)]
pub(crate) struct Place {
    pub(crate) channel: Guarded,
    _taken: Arc<()>,
}

/// The connections to one address.
#[derive(Debug)]
struct Lines {
    breaker: Arc<CircuitBreaker>,
    publishing: Vec<Line>,
    rest: Vec<Line>,
}

/// Connections by address, and the runtime that they live on.
#[derive(Debug, Default)]
struct Table {
    lines: BTreeMap<Arc<str>, Lines>,
    home: u64,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Connections {
    client_id: String,
    connect_timeout: Duration,
    tls: Option<ClientTlsConfig>,
    authorization: Option<Shown>,
    /// If set, every connection goes through it.
    socket: Option<AdminSocket>,
    env: Env,
    policy: BreakerPolicy,
    table: Mutex<Table>,
}

impl Connections {
    pub(crate) fn new(config: &ClientConfig, env: Env) -> Self {
        let client_id = config.client_id.clone();
        let connect_timeout = config.connect_timeout.min(TCP_CONNECT_MAX);
        Self {
            client_id,
            connect_timeout,
            tls: config.tls.clone(),
            authorization: config.authorization.clone(),
            socket: AdminSocket::of(config),
            env,
            policy: config.breaker,
            table: Mutex::default(),
        }
    }

    /// The longest a connection may take to come up.
    pub(crate) fn connect_timeout(&self) -> Duration {
        self.connect_timeout
    }

    /// What the client says of itself at the start of every stream.
    pub(crate) fn client_info(&self) -> v1::ClientInfo {
        v1::ClientInfo {
            client_id: self.client_id.clone(),
            version: CLIENT_VERSION.to_owned(),
            feature_level: FEATURE_LEVEL,
        }
    }

    /// The connections there are, by address.
    pub(crate) fn states(&self) -> Vec<ConnectionState> {
        let table = self.table.lock();
        let state = |(address, lines): (&Arc<str>, &Lines)| ConnectionState {
            address: address.to_string(),
            state: lines.breaker.state(),
        };
        table.lines.iter().map(state).collect()
    }

    /// The channel to an address, for calls that end soon; connects with its first call.
    pub(crate) fn channel(&self, address: &Arc<str>) -> Result<Guarded, Refusal> {
        self.with_lines(address, |lines| {
            lines.rest.retain(|line| !line.channel.has_ended());
            if lines.rest.is_empty() {
                lines.rest.push(self.connect(address, &lines.breaker)?);
            }
            Ok(lines.rest[0].channel.clone())
        })
    }

    /// A place for a stream that stays.
    pub(crate) fn place(&self, address: &Arc<str>, traffic: Traffic) -> Result<Place, Refusal> {
        self.with_lines(address, |lines| {
            let breaker = Arc::clone(&lines.breaker);
            let all = match traffic {
                Traffic::Publishing => &mut lines.publishing,
                Traffic::Rest => &mut lines.rest,
            };
            all.retain(|line| !line.channel.has_ended());
            // The first one stays; others go with their last stream.
            let mut index = 0;
            all.retain(|line| {
                index += 1;
                index == 1 || line.streams() > 0
            });
            let free = all.iter().position(|line| line.streams() < STREAMS_MAX);
            let free = match free {
                Some(free) => free,
                None => {
                    all.push(self.connect(address, &breaker)?);
                    all.len() - 1
                }
            };
            let line = &all[free];
            Ok(Place { channel: line.channel.clone(), _taken: Arc::clone(&line.places) })
        })
    }

    fn with_lines<T>(
        &self,
        address: &Arc<str>,
        act: impl FnOnce(&mut Lines) -> Result<T, Refusal>,
    ) -> Result<T, Refusal> {
        let (_, home) = self.env.home();
        let mut table = self.table.lock();
        if table.home != home {
            // What served them ended with the runtime.
            *table = Table { home, ..Table::default() };
        }
        let lines = table.lines.entry(address.clone()).or_insert_with(|| Lines {
            breaker: Arc::new(CircuitBreaker::new(self.policy, self.env.now())),
            publishing: Vec::new(),
            rest: Vec::new(),
        });
        let outcome = act(lines);
        if lines.rest.is_empty() && lines.publishing.is_empty() {
            // It is no address.
            table.lines.remove(address);
        }
        outcome
    }

    fn connect(&self, address: &Arc<str>, breaker: &Arc<CircuitBreaker>) -> Result<Line, Refusal> {
        let socket = self.socket.as_ref().map(AdminSocket::address).transpose()?;
        let endpoint = self.endpoint(socket.as_deref().unwrap_or(address)).map_err(|error| {
            let text = format!("'{address}' is not an address: {error}");
            Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, text)
        })?;
        // The channel starts a task of its own.
        let (runtime, _) = self.env.home();
        let _here = runtime.enter();
        let channel = endpoint.connect_lazy();
        let channel = Guarded::new(address, channel, Arc::clone(breaker), self.env.clone());
        let target = socket.map(|_| parse_node_address(address).unwrap_or_default());
        let channel = channel.showing(self.authorization.clone()).targeting(target);
        Ok(Line { channel, places: Arc::default() })
    }

    /// Opens a stream of batches at `path`, by the way that copies none of them. The place must live as long as the stream.
    pub(crate) async fn open<Q, A>(
        &self,
        place: &Place,
        path: &'static str,
        requests: mpsc::UnboundedReceiver<Q>,
    ) -> Result<Streaming<A>, Refusal>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let requests = UnboundedReceiverStream::new(requests);
        let answers = grpc::open(place.channel.clone(), path, requests, MESSAGE_BYTES_MAX).await;
        answers.map_err(|status| Refusal::from_status(&status))
    }

    fn endpoint(&self, address: &str) -> Result<Endpoint, tonic::transport::Error> {
        let endpoint = match &self.tls {
            _ if address.starts_with(SOCKET) => Endpoint::from_shared(address.to_owned())?,
            None => Endpoint::from_shared(format!("http://{address}"))?,
            Some(tls) => {
                // Without a limit of its own the handshake would wait for as long as the peer says nothing.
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

/// The consumer service over a channel.
pub(crate) fn consumer_service(channel: Guarded) -> ConsumerServiceClient<Guarded> {
    ConsumerServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// The topic service over a channel.
pub(crate) fn topic_service(channel: Guarded) -> TopicServiceClient<Guarded> {
    TopicServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The group service over a channel.
pub(crate) fn group_service(channel: Guarded) -> GroupServiceClient<Guarded> {
    GroupServiceClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX)
}

/// The registry of services over a channel.
pub(crate) fn registry_service(channel: Guarded) -> RegistryServiceClient<Guarded> {
    RegistryServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The service of questions over a channel.
pub(crate) fn ask_service(channel: Guarded) -> AskServiceClient<Guarded> {
    AskServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The service of users and rights over a channel.
pub(crate) fn access_service(channel: Guarded) -> AccessServiceClient<Guarded> {
    AccessServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The ACL service over a channel.
pub(crate) fn acl_service(channel: Guarded) -> AclServiceClient<Guarded> {
    AclServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

/// The cluster service over a channel.
pub(crate) fn cluster_service(channel: Guarded) -> ClusterServiceClient<Guarded> {
    ClusterServiceClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX)
}

#[cfg(test)]
mod tests {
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
        }
    }

    fn connections(tls: Option<ClientTlsConfig>) -> Connections {
        let env = Env::new(tokio::runtime::Handle::current(), Some(1));
        Connections::new(&config(tls), env)
    }

    /// A peer that hangs must not keep a channel from trying again for ever.
    #[tokio::test]
    async fn a_peer_that_never_answers_in_the_tls_handshake_is_given_up() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Arc::from(listener.local_addr().unwrap().to_string());
        let connections = connections(Some(ClientTlsConfig::new()));
        for _ in 0..2 {
            let mut service = cluster_service(connections.channel(&address).unwrap());
            let call = service.get_cluster(v1::GetClusterRequest::default());
            let answer = tokio::time::timeout(Duration::from_secs(60), call).await;
            let refusal = Refusal::from_status(&answer.expect("it ends").unwrap_err());
            assert!(refusal.is_retriable() && !refusal.may_have_been_written(), "{refusal}");
            // It did try.
            listener.accept().await.unwrap();
        }
    }

    #[tokio::test]
    async fn streams_share_a_connection_up_to_a_number_and_batches_have_their_own() {
        let connections = connections(None);
        let address = Arc::from("127.0.0.1:9");
        let count = || {
            let table = connections.table.lock();
            let lines = &table.lines[&address];
            (lines.publishing.len(), lines.rest.len())
        };
        let take = |traffic| connections.place(&address, traffic).unwrap();
        let reading: Vec<_> = (0..=STREAMS_MAX).map(|_| take(Traffic::Rest)).collect();
        let publishing = take(Traffic::Publishing);
        connections.channel(&address).unwrap();
        assert_eq!(count(), (1, 2));
        drop((reading, publishing));
        let _one = take(Traffic::Rest);
        assert_eq!(count(), (1, 1), "the second went with its streams");
        assert_eq!(connections.states().len(), 1);
    }
}
