//! A test harness: three nodes with internal TLS, each of which can be cut off from the others, and
//! clients for every protocol.

use std::net::SocketAddr;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::BytesMut;
use futures::future::OptionFuture;
use highwater_broker::config::Config;
use highwater_client::{Admin, Auth, Client};
use highwater_proto::v1;
use highwater_proto::v1::access_service_client::AccessServiceClient;
use highwater_testing::proxy::{Proxy, forward};
use kafka_protocol::messages::{
    ApiKey, DescribeUserScramCredentialsRequest, RequestHeader, RequestKind, ResponseHeader,
    ResponseKind, SaslAuthenticateRequest, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::cluster_suite::nodes::Nodes;
use crate::cluster_suite::tls::TestPki;
use crate::harness::*;
use crate::kafka::text;

/// The nodes' `auth.metadata_age_ms_max`: how long a node may serve with stale permissions.
pub(super) const DELAY: Duration = Duration::from_millis(1_500);
pub(super) const ADMIN: &str = "admin cluster";

/// A user name with a password, an API key or a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Credential {
    pub(super) user: String,
    pub(super) secret: String,
}

impl Credential {
    pub(super) fn is_token(&self) -> bool {
        self.secret.starts_with("eyJ")
    }

    fn header(&self) -> String {
        if self.is_token() {
            return format!("Bearer {}", self.secret);
        }
        format!("Basic {}", BASE64_STANDARD.encode(format!("{}:{}", self.user, self.secret)))
    }

    pub(super) fn sign<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert("authorization", self.header().parse().unwrap());
        request
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Protocol {
    Grpc,
    Kafka,
    Http,
}

pub(super) const PROTOCOLS: [Protocol; 3] = [Protocol::Grpc, Protocol::Kafka, Protocol::Http];

/// The outcome of a request that needs the `admin cluster` permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    /// An error that clients treat as final.
    Denied,
    /// An error that clients retry.
    Unavailable,
}

pub(crate) struct TestCluster {
    pub(crate) nodes: Nodes,
    /// For each node, the proxy through which the others reach it. Its mode is whether they can.
    links: Vec<Proxy<bool>>,
    _pki: TestPki,
}

impl TestCluster {
    /// Configures three nodes without starting them.
    pub(super) async fn prepare(change: impl Fn(&mut Config)) -> Self {
        let mut nodes = Nodes::prepare(|config| {
            config.kafka.listen = Some("127.0.0.1:0".into());
            config.web.listen = Some("127.0.0.1:0".into());
            config.auth_metadata_age_ms_max = DELAY.as_millis().try_into().unwrap();
            change(config);
        });
        let (pki, mut links, mut seeds) = (TestPki::new(), Vec::new(), Vec::new());
        for index in 0..3 {
            let config = nodes.config(index);
            pki.configure(config, &pki.node(index as u64 + 1));
            let upstream: SocketAddr = config.listen.internal.parse().unwrap();
            let serve = move |peer, _, is_up: bool| {
                OptionFuture::from(is_up.then(|| forward(peer, upstream)))
            };
            let link = Proxy::start(true, serve).await;
            seeds.push(link.address.to_string());
            config.listen.internal_advertise = seeds.last().cloned();
            links.push(link);
        }
        (0..3).for_each(|index| nodes.config(index).node.seeds.clone_from(&seeds));
        Self { nodes, links, _pki: pki }
    }

    /// Starts a cluster without users.
    pub(crate) async fn start(change: impl Fn(&mut Config)) -> Self {
        let mut rig = Self::prepare(change).await;
        rig.nodes.run_all().await;
        rig
    }

    /// Adds an administrator and turns authorization on.
    pub(super) async fn enable_auth(&mut self, user: &str) -> Credential {
        let admin = self.socket(0).await;
        admin.add_user(user, None, &[ADMIN.parse().unwrap()]).await.unwrap();
        let secret = admin.create_key(user, None).await.unwrap().key;
        admin.set_auth(Auth::On).await.unwrap();
        Credential { user: user.to_owned(), secret }
    }

    /// Cuts a node off from incoming Raft traffic, or reconnects it. Clients can still reach it.
    pub(crate) fn set_reachable(&self, index: usize, is_reachable: bool) {
        self.links[index].reset(is_reachable);
    }

    pub(super) async fn socket(&mut self, index: usize) -> Admin {
        let path = self.nodes.config(index).admin_socket();
        Client::connect(&format!("unix:{}", path.display())).await.unwrap().admin()
    }

    /// Returns a client for one node, without retries or failover.
    pub(super) fn access(&self, index: usize) -> AccessServiceClient<Channel> {
        AccessServiceClient::new(self.nodes.clients(index).channel())
    }

    /// Tests a credential by listing the users through one node and protocol.
    pub(super) async fn probe(
        &self,
        index: usize,
        protocol: Protocol,
        credential: &Credential,
    ) -> Outcome {
        let broker = self.nodes.broker(index);
        match protocol {
            Protocol::Grpc => {
                let listed =
                    self.access(index).list_users(credential.sign(v1::ListUsersRequest {})).await;
                match listed.map(drop).map_err(|status| status.code()) {
                    Ok(()) => Outcome::Accepted,
                    Err(Code::Unauthenticated | Code::PermissionDenied) => Outcome::Denied,
                    Err(Code::Unavailable | Code::ResourceExhausted) => Outcome::Unavailable,
                    Err(code) => panic!("gRPC status {code:?}"),
                }
            }
            Protocol::Http => {
                let head = format!("host: localhost\r\nauthorization: {}\r\n", credential.header());
                let address = broker.web_addr().unwrap();
                match crate::web::send_request(address, "GET", "/users", &head, "").await.code {
                    200 => Outcome::Accepted,
                    401 | 403 => Outcome::Denied,
                    429 | 503 => Outcome::Unavailable,
                    code => panic!("HTTP status {code}"),
                }
            }
            Protocol::Kafka => match kafka_probe(broker.kafka_addr().unwrap(), credential).await {
                Ok(0) => Outcome::Accepted,
                Ok(31) | Err(Outcome::Denied) => Outcome::Denied,
                Ok(6) | Err(_) => Outcome::Unavailable,
                Ok(code) => panic!("Kafka error code {code}"),
            },
        }
    }

    /// Waits until `probe` returns `expected` for every protocol of a node.
    pub(super) async fn until(&self, index: usize, credential: &Credential, expected: Outcome) {
        for protocol in PROTOCOLS {
            let what = format!("{expected:?} through {protocol:?} on node {}", index + 1);
            until(&what, || async { self.probe(index, protocol, credential).await == expected })
                .await;
        }
    }
}

async fn kafka_probe(address: SocketAddr, credential: &Credential) -> Result<i16, Outcome> {
    let mut stream = kafka_login(address, credential).await?;
    let request = DescribeUserScramCredentialsRequest::default();
    let request = RequestKind::DescribeUserScramCredentials(request);
    match kafka_call(&mut stream, ApiKey::DescribeUserScramCredentials, 0, request).await? {
        ResponseKind::DescribeUserScramCredentials(response) => Ok(response.error_code),
        other => panic!("{other:?}"),
    }
}

/// Connects and logs in with SASL PLAIN or OAUTHBEARER.
pub(super) async fn kafka_login(
    address: SocketAddr,
    credential: &Credential,
) -> Result<TcpStream, Outcome> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.set_nodelay(true).unwrap();
    let (mechanism, token) = if credential.is_token() {
        ("OAUTHBEARER", format!("n,,\u{1}auth={}\u{1}\u{1}", credential.header()))
    } else {
        ("PLAIN", format!("\0{}\0{}", credential.user, credential.secret))
    };
    let handshake = SaslHandshakeRequest::default().with_mechanism(text(mechanism));
    kafka_call(&mut stream, ApiKey::SaslHandshake, 1, RequestKind::SaslHandshake(handshake))
        .await?;
    let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
    let request = RequestKind::SaslAuthenticate(request);
    match kafka_call(&mut stream, ApiKey::SaslAuthenticate, 1, request).await? {
        ResponseKind::SaslAuthenticate(response) if response.error_code == 0 => Ok(stream),
        _ => Err(Outcome::Denied),
    }
}

/// Sends a Kafka request and returns the response, or `Unavailable` if the broker closes the
/// connection.
pub(super) async fn kafka_call(
    stream: &mut TcpStream,
    key: ApiKey,
    version: i16,
    request: RequestKind,
) -> Result<ResponseKind, Outcome> {
    let header =
        RequestHeader::default().with_request_api_key(key as i16).with_request_api_version(version);
    let mut frame = BytesMut::new();
    header.encode(&mut frame, key.request_header_version(version)).unwrap();
    request.encode(&mut frame, version).unwrap();
    let exchange = async {
        stream.write_u32(frame.len().try_into().unwrap()).await?;
        stream.write_all(&frame).await?;
        let mut response = BytesMut::zeroed(stream.read_u32().await? as usize);
        stream.read_exact(&mut response).await.map(|_| response.freeze())
    };
    let mut response = soon("a response", exchange).await.map_err(|_| Outcome::Unavailable)?;
    ResponseHeader::decode(&mut response, key.response_header_version(version)).unwrap();
    Ok(ResponseKind::decode(key, &mut response, version).unwrap())
}
