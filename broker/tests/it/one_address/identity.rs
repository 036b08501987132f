//! A forwarded call runs as its caller, within the caller's limits, whatever headers it carries.

use std::time::Duration;

use futures::StreamExt;
use highwater_broker::config::NamedListener;
use highwater_client::{
    Acl, AclOperation, AclResourceType, Auth, Client, ClientBuilder, Quota, Right, Start, reason,
};
use highwater_proto::admin_socket::TARGET_NODE_KEY;
use highwater_proto::responder::{EXPECTED_CLUSTER_HEADER, FORWARDER_HEADER};
use highwater_proto::v1;
use highwater_testing::direct::{Nodes, publish_to_each_partition};
use highwater_testing::{free_address, soon, until};
use rcgen::SanType;
use tonic::client::Grpc;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_prost::ProstCodec;

use crate::access::PASSWORD;
use crate::certs::{self, TestCa};
use crate::harness::Clients;

const GET_CLUSTER: &str = "/highwater.v1.ClusterService/GetCluster";
const LIST_USERS: &str = "/highwater.v1.AccessService/ListUsers";

/// A cluster with authorization on. Its certificate covers only `localhost`, which no node
/// advertises. The listener `plain` has no TLS.
struct Secured {
    nodes: Nodes,
    ca: TestCa,
    dir: tempfile::TempDir,
    plain: Vec<String>,
    local: Client,
    /// The partition of `orders` on each node.
    partitions: Vec<u32>,
}

impl Secured {
    /// The user `shop` may use `orders`, and `ada` is an administrator.
    async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ca = TestCa::new(dir.path(), "ca");
        let name = SanType::DnsName("localhost".try_into().unwrap());
        let server = ca.issue(dir.path(), "server", &[name]);
        let plain: Vec<String> = (0..3).map(|_| free_address()).collect();
        let nodes = Nodes::start(3, |index, config| {
            let id = index as u64 + 1;
            let own = ca.issue(dir.path(), &format!("node-{id}"), &certs::node(id));
            config.internal_tls.cert_file = Some(own.certificate);
            config.internal_tls.key_file = Some(own.key);
            config.internal_tls.ca_file = Some(ca.file.clone());
            config.tls.cert_file = Some(server.certificate.clone());
            config.tls.key_file = Some(server.key.clone());
            config.tls.client_ca_file = Some(ca.file.clone());
            let listener =
                NamedListener { bind: plain[index].clone(), advertise: None, is_plain: true };
            config.listeners.insert("plain".into(), listener);
        })
        .await;
        let partitions = nodes.create_topic("orders").await;
        let local = nodes.local().await;
        for (user, permissions) in [
            ("ada", &["admin cluster"][..]),
            ("shop", &["publish topic orders", "consume topic orders"][..]),
        ] {
            let rights: Vec<Right> = permissions.iter().map(|it| it.parse().unwrap()).collect();
            local.admin().add_user(user, Some(PASSWORD), &rights).await.unwrap();
        }
        until("auth on", || async { local.admin().set_auth(Auth::On).await.is_ok() }).await;
        Self { nodes, ca, dir, plain, local, partitions }
    }

    /// Returns a builder for the first node, with a certificate that names `user`, if any.
    fn builder(&self, user: Option<&str>) -> ClientBuilder {
        let uri = |user| SanType::URI(format!("highwater://user/{user}").try_into().unwrap());
        let names: Vec<SanType> = user.map(uri).into_iter().chain(certs::local()).collect();
        let own = self.ca.issue(self.dir.path(), user.unwrap_or("nameless"), &names);
        Client::builder()
            .servers(format!("localhost:{}", self.nodes.addresses()[0].port()))
            .tls_ca_file(&self.ca.file)
            .tls_identity_files(own.certificate, own.key)
    }

    /// Opens a connection to the first node's plaintext listener.
    fn channel(&self) -> Channel {
        Clients::connect(self.plain[0].parse().unwrap()).channel()
    }
}

/// Sends an empty request for node 2. The response is only meaningful for [`GET_CLUSTER`].
async fn call(
    channel: &Channel,
    path: &'static str,
    headers: &[(&'static str, &str)],
) -> Result<Response<v1::GetClusterResponse>, Status> {
    let mut request = Request::new(());
    for (name, value) in [(TARGET_NODE_KEY, "2")].iter().chain(headers) {
        request.metadata_mut().append(*name, value.parse().unwrap());
    }
    let mut grpc = Grpc::new(channel.clone());
    grpc.ready().await.unwrap();
    grpc.unary(request, path.parse().unwrap(), ProstCodec::default()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn every_credential_keeps_its_permissions_and_host_until_it_is_revoked() {
    let secured = Secured::start().await;
    let admin = secured.local.admin();
    let key = admin.create_key("shop", None).await.unwrap();
    let with_key = secured.builder(None).api_key(&key.key).connect().await.unwrap();
    let with_password = secured.builder(None).user("shop", PASSWORD).connect().await.unwrap();
    let with_certificate = secured.builder(Some("shop")).connect().await.unwrap();
    let clients = [&with_key, &with_password, &with_certificate];
    let members = with_key.admin().cluster_info().await.unwrap().nodes;
    for node in &members {
        until("the key on each node", || async { with_key.admin().ping_node(node).await.is_ok() })
            .await;
    }
    futures::future::join_all(clients.map(|it| publish_to_each_partition(it, "orders"))).await;

    let remote = secured.partitions[1];
    let consumer = with_key.consumer("orders").partitions([remote]).start(Start::Earliest);
    let mut events = consumer.subscribe().await.unwrap();
    soon("an event", events.next()).await.unwrap().unwrap();

    let rule = Acl::deny("User:shop", AclOperation::Write, AclResourceType::Topic, "orders");
    admin.create_acls(&[rule.host("127.0.0.1")]).await.unwrap();
    for client in clients {
        let is_denied = || async {
            let producer = client.producer("orders").build();
            let sent = async { producer.send_to_partition(remote, "denied").await?.await };
            sent.await.is_err_and(|error| error.reason() == reason::NOT_ALLOWED)
        };
        until("the rule for the client's host", is_denied).await;
    }

    admin.revoke_key("shop", &key.id).await.unwrap();
    let revoked = async {
        while !events
            .next()
            .await
            .unwrap()
            .is_err_and(|it| it.reason() == reason::NOT_AUTHENTICATED)
        {}
    };
    soon("the end of the stream", revoked).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_gain_a_client_nothing_and_its_connection_counts_only_at_the_target() {
    let secured = Secured::start().await;
    let admin = secured.local.admin();
    let mut quota = Quota::new("shop");
    quota.connections = Some(1);
    admin.set_quota(&quota).await.unwrap();
    let bearer = format!("Bearer {}", admin.create_key("shop", None).await.unwrap().key);
    let (channel, shop) = (secured.channel(), ("authorization", bearer.as_str()));
    until("the key on both nodes", || async { call(&channel, GET_CLUSTER, &[shop]).await.is_ok() })
        .await;

    let response = call(&channel, GET_CLUSTER, &[shop]).await.unwrap();
    assert_eq!(response.metadata().get(FORWARDER_HEADER).unwrap(), "1");
    let cluster = response.into_inner();
    assert_eq!(cluster.broker.unwrap().node_id, 2);
    let addresses: Vec<String> = cluster.nodes.into_iter().map(|node| node.address).collect();
    assert_eq!(addresses, secured.plain);

    let ada =
        r#"{"target":2,"listener":"plain","user":"ada","host":"","credential":"certificate"}"#;
    let forged =
        [("highwater-forwarded-client", ada), ("highwater-node-id", "3"), (TARGET_NODE_KEY, "2")];
    let code = async |path: &'static str, headers: &[(&'static str, &str)]| {
        call(&channel, path, headers).await.unwrap_err().code()
    };
    assert_eq!(code(LIST_USERS, &forged).await, Code::Unauthenticated);
    assert_eq!(code("/grpc.health.v1.Health/Check", &[]).await, Code::Unauthenticated);
    assert_eq!(code(LIST_USERS, &[&forged[..], &[shop]].concat()).await, Code::PermissionDenied);
    let elsewhere = (EXPECTED_CLUSTER_HEADER, "2@another");
    assert_eq!(code(GET_CLUSTER, &[shop, elsewhere]).await, Code::Unavailable);

    // The first node has not charged `channel`, so another connection gets its only slot.
    let builder = Client::builder().servers(secured.plain[0].as_str()).user("shop", PASSWORD);
    let direct = builder.connect_timeout(Duration::from_secs(60)).connect().await.unwrap();
    let second = call(&secured.channel(), GET_CLUSTER, &[shop]).await.unwrap_err();
    assert_eq!(crate::harness::reason(&second), reason::OVERLOADED, "{second}");
    drop(direct);

    // Neither an internal method nor the internal form of a client's is forwarded.
    let bearer = format!("Bearer {}", admin.create_key("ada", None).await.unwrap().key);
    for path in [
        "/highwater.internal.v1.NodeService/GetFoundingState",
        "/forwarded/highwater.v1.AccessService/ListUsers",
    ] {
        let error = call(&channel, path, &[("authorization", &bearer)]).await.unwrap_err();
        assert_eq!(error.code(), Code::Unimplemented, "{path}");
        assert!(!error.metadata().contains_key(FORWARDER_HEADER), "{path}");
    }
}
