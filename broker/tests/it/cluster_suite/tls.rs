//! Mutual TLS between nodes: the cluster works as usual and rejects all other peers.

mod modes;

use std::path::PathBuf;
use std::sync::Arc;

use highwater_broker::StartError;
use highwater_broker::cluster::FEATURE_LEVEL;
use highwater_broker::config::Config;
use highwater_proto::internal;
use highwater_proto::internal::exchange_request::Message;
use highwater_proto::internal::node_service_client::NodeServiceClient;
use highwater_proto::internal::raft_transport_service_client::RaftTransportServiceClient;
use highwater_storage::{Identity, RealDisk};
use highwater_transport::http1::crypto_provider;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::rustls::{ClientConfig, RootCertStore};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

use super::nodes::*;
use crate::certs::{self, CertificateFiles, TestCa};
use crate::harness::*;

/// A CA and a directory for the certificates that it issues.
pub(super) struct TestPki {
    authority: TestCa,
    dir: TempDir,
}

impl TestPki {
    pub(super) fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { authority: TestCa::new(dir.path(), "authority"), dir }
    }

    /// Issues the certificate of a node.
    pub(super) fn node(&self, id: u64) -> CertificateFiles {
        self.authority.issue(self.dir.path(), &format!("node-{id}"), &certs::node(id))
    }

    pub(super) fn ca_file(&self) -> PathBuf {
        self.authority.file.clone()
    }

    pub(super) fn configure(&self, config: &mut Config, issued: &CertificateFiles) {
        config.internal_tls.cert_file = Some(issued.certificate.clone());
        config.internal_tls.key_file = Some(issued.key.clone());
        config.internal_tls.ca_file = Some(self.authority.file.clone());
    }

    /// Starts three nodes with certificates from this CA.
    pub(super) async fn start_three_nodes(&self) -> Nodes {
        let mut nodes = Nodes::prepare(|_| {});
        for index in 0..3 {
            let issued = self.node(index as u64 + 1);
            self.configure(nodes.config(index), &issued);
        }
        nodes.run_all().await;
        nodes
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_forms_and_grows_with_mutual_tls() {
    let pki = TestPki::new();
    let mut nodes = pki.start_three_nodes().await;
    nodes.clients(0).create_topic("orders", 3).await;
    for index in 0..3 {
        // Every node forwards the request to the leader.
        for partition in 0..3 {
            nodes.clients(index).publish("orders", partition, &["x"]).await;
        }
    }
    nodes.stop(2).await;
    for partition in 0..3 {
        nodes.clients(0).publish("orders", partition, &["y"]).await;
    }
    nodes.run_all().await;
    let fourth = nodes.prepare_extra_node();
    let issued = pki.node(4);
    pki.configure(nodes.config(fourth), &issued);
    nodes.run(fourth).await;
    soon("joining", nodes.broker(fourth).wait_ready()).await;
    assert_eq!(nodes.broker(fourth).node().id(), 4, "the id comes from the certificate");
    nodes.clients(fourth).publish("orders", 0, &["z"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_without_a_certificate_cannot_join() {
    let pki = TestPki::new();
    let mut nodes = pki.start_three_nodes().await;
    let fourth = nodes.prepare_extra_node();
    nodes.config(fourth).internal_tls = Default::default();
    nodes.run(fourth).await;
    nodes.wait_until_blocked_by(fourth, &["waiting cluster"]).await;
    until("rejected handshakes", || async {
        let text = http_get(nodes.broker(0).http_addr(), "/metrics").await.1;
        let failed = text.lines().find_map(|line| {
            line.strip_prefix("highwater_tls_handshakes_failed_total ")?.parse::<u64>().ok()
        });
        failed.unwrap() > 0
    })
    .await;
    assert_eq!(nodes.broker(0).node().shared_view().nodes.len(), 3);
}

/// Both halves of a stream, which must stay open until the sent messages arrive.
type OpenStream = (mpsc::Sender<internal::ExchangeRequest>, Streaming<internal::ExchangeResponse>);

/// A client that impersonates a node.
struct Intruder {
    address: String,
    tls: Option<ClientTlsConfig>,
}

impl Intruder {
    fn new(address: &str, authority: &TestCa, issued: Option<&CertificateFiles>) -> Self {
        let read = |path| std::fs::read(path).unwrap();
        let ca = Certificate::from_pem(read(&authority.file));
        let mut tls = ClientTlsConfig::new().ca_certificate(ca);
        if let Some(issued) = issued {
            let identity =
                tonic::transport::Identity::from_pem(read(&issued.certificate), read(&issued.key));
            tls = tls.identity(identity);
        }
        Self { address: address.to_owned(), tls: Some(tls) }
    }

    async fn connect(&self) -> Result<Channel, String> {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        let mut endpoint = Endpoint::from_shared(format!("{scheme}://{}", self.address)).unwrap();
        if let Some(tls) = &self.tls {
            endpoint = endpoint.tls_config(tls.clone()).unwrap();
        }
        soon("connecting", endpoint.connect()).await.map_err(|error| format!("{error:?}"))
    }

    /// Sends `hello` and then `batch`. Returns the stream if the node accepts the hello.
    async fn exchange_as(
        &self,
        hello: internal::PeerHello,
        batch: internal::PeerBatch,
    ) -> Result<OpenStream, String> {
        let mut client = RaftTransportServiceClient::new(self.connect().await?);
        let (sender, receiver) = mpsc::channel(8);
        for message in [Message::Hello(hello), Message::Batch(batch)] {
            sender.send(internal::ExchangeRequest { message: Some(message) }).await.unwrap();
        }
        let answered = soon("a response", client.exchange(ReceiverStream::new(receiver))).await;
        let mut responses = answered.map_err(|status| format!("{status:?}"))?.into_inner();
        let response =
            soon("hello", responses.message()).await.map_err(|status| format!("{status:?}"))?;
        response.and_then(|response| response.hello).ok_or("no hello")?;
        Ok((sender, responses))
    }
}

/// Opens a link with a node's certificate, and returns the response to a hello that it rejects.
async fn link_rejection(
    address: &str,
    authority: &TestCa,
    issued: &CertificateFiles,
    hello: internal::PeerHello,
) -> String {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&authority.file).unwrap()).unwrap();
    let chain = vec![CertificateDer::from_pem_file(&issued.certificate).unwrap()];
    let config = ClientConfig::builder_with_provider(crypto_provider());
    let config = config.with_safe_default_protocol_versions().unwrap();
    let key = PrivateKeyDer::from_pem_file(&issued.key).unwrap();
    let config = config.with_root_certificates(roots).with_client_auth_cert(chain, key).unwrap();
    let socket = TcpStream::connect(address).await.unwrap();
    let name = socket.peer_addr().unwrap().ip().into();
    let mut link = TlsConnector::from(Arc::new(config)).connect(name, socket).await.unwrap();
    let hello = prost::Message::encode_to_vec(&hello);
    let length = u32::try_from(hello.len()).unwrap().to_be_bytes();
    link.write_all(&[&b"HIGHWATER LINK/1\0"[..], &length, &hello].concat()).await.unwrap();
    let mut response = Vec::new();
    // The node closes the socket without a TLS alert.
    _ = soon("the end of the link", link.read_to_end(&mut response)).await;
    String::from_utf8_lossy(&response).into_owned()
}

/// Builds a vote request between two nodes' metadata replicas. It poses as a leadership transfer to
/// bypass the leader lease.
fn vote(nodes: &Nodes, from: u64, to: u64, term: u64) -> internal::PeerBatch {
    let members = nodes.replica(0, 0).members();
    let on = |node: u64| *members.nodes.iter().find(|(_, at)| **at == node).unwrap().0;
    let message = internal::RaftMessage {
        msg_type: 5,
        from: on(from),
        to: on(to),
        term,
        context: b"CampaignTransfer".to_vec().into(),
        ..Default::default()
    };
    let message =
        internal::GroupMessage { group_id: 0, message: Some(message), wants_appended: false };
    internal::PeerBatch { messages: vec![message], ..Default::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn raft_messages_that_impersonate_a_node_are_rejected() {
    let pki = TestPki::new();
    let foreign = TestPki::new();
    let mut nodes = pki.start_three_nodes().await;
    let dir = nodes.config(2).node.data_dir.clone();
    let second_dir = nodes.config(1).node.data_dir.clone();
    let address = nodes.config(0).listen.internal.clone();
    // Stop the impersonated node, so that only the intruder sends in its name.
    nodes.stop(2).await;
    let identity = Identity::load(&RealDisk::new(), &dir).unwrap().unwrap();
    let hello = |node_id: u64| internal::PeerHello {
        cluster_id: identity.cluster_id.clone(),
        node_id,
        incarnation: identity.incarnation.clone(),
        boot_counter: identity.boot_counter + 1,
        version: "0.1.0".into(),
        feature_level: FEATURE_LEVEL,
        to_node_id: 1,
        ..Default::default()
    };
    let intruder =
        |issued: Option<&CertificateFiles>| Intruder::new(&address, &pki.authority, issued);
    let evil = || vote(&nodes, 3, 1, 2_000);

    let plain = Intruder { address: address.clone(), tls: None };
    plain.exchange_as(hello(3), evil()).await.expect_err("plain text");
    intruder(None).exchange_as(hello(3), evil()).await.expect_err("no certificate");
    let refused = intruder(Some(&foreign.node(3))).exchange_as(hello(3), evil()).await;
    refused.expect_err("a certificate from another CA");
    let nameless = pki.authority.issue(pki.dir.path(), "nameless", &certs::local());
    let refused = intruder(Some(&nameless)).exchange_as(hello(3), evil()).await;
    refused.expect_err("a certificate that names no node");
    let second = pki.node(2);
    let why = intruder(Some(&second)).exchange_as(hello(3), evil()).await.unwrap_err();
    assert!(why.contains("its certificate is node 2's"), "{why}");
    let why = link_rejection(&address, &pki.authority, &second, hello(3)).await;
    assert!(why.contains("its certificate is node 2's"), "{why}");

    // A real member must not send messages for another node's replica.
    let own = Identity::load(&RealDisk::new(), &second_dir).unwrap().unwrap();
    let own = internal::PeerHello {
        node_id: 2,
        incarnation: own.incarnation,
        boot_counter: own.boot_counter,
        ..hello(2)
    };
    let _stream = intruder(Some(&second))
        .exchange_as(own, evil())
        .await
        .expect("a cluster member may open a stream");

    // Calls that claim to come from another node or another cluster are rejected.
    let channel = intruder(Some(&second)).connect().await.unwrap();
    let mut calls = NodeServiceClient::new(channel);
    for (cluster, node, is_accepted) in [
        (identity.cluster_id.as_str(), 2, true),
        (identity.cluster_id.as_str(), 3, false),
        ("another", 2, false),
    ] {
        let mut request = tonic::Request::new(internal::GetPartitionsRequest::default());
        request.metadata_mut().insert("highwater-cluster-id", cluster.parse().unwrap());
        request.metadata_mut().insert("highwater-node-id", node.into());
        let outcome = soon("the call", calls.get_partitions(request)).await;
        assert_eq!(outcome.is_ok(), is_accepted, "{cluster} {node}: {outcome:?}");
    }
    let unknown = async {
        let mut calls = NodeServiceClient::new(intruder(None).connect().await?);
        let request = internal::GetFoundingStateRequest::default();
        calls.get_founding_state(request).await.map_err(|status| status.to_string())
    };
    soon("the call", unknown).await.expect_err("even the bootstrap state needs a certificate");

    // Control: the node's own certificate works, so the failures above were due to the
    // certificates. Only this vote's term takes effect.
    let third = pki.node(3);
    let batch = vote(&nodes, 3, 1, 1_000);
    let _stream = intruder(Some(&third))
        .exchange_as(hello(3), batch)
        .await
        .expect("the certificate matches the claimed node");
    until("the Raft term increasing", || async { nodes.status(0, 0).leader_epoch > 1_000 }).await;
    assert!(nodes.status(0, 0).leader_epoch < 2_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_node_certificate_is_reported_at_startup() {
    let pki = TestPki::new();
    let foreign = TestPki::new();
    let issued = pki.node(1);
    let nameless = pki.authority.issue(pki.dir.path(), "nameless", &certs::local());
    let start_error = async |issued: &CertificateFiles, change: &dyn Fn(&mut Config)| {
        let dir = tempfile::tempdir().unwrap();
        let mut config = quick_config(&dir);
        pki.configure(&mut config, issued);
        change(&mut config);
        match TestBroker::start_error(config).await {
            error @ StartError::Config { .. } => error.to_string(),
            error => panic!("expected a configuration error: {error}"),
        }
    };
    let unchanged = |_: &mut Config| {};
    let cases = [
        (start_error(&nameless, &unchanged).await, "URI:highwater://node/ID"),
        (start_error(&foreign.node(1), &unchanged).await, "would be rejected by other nodes"),
        (start_error(&issued, &|config| config.node.id = Some(2)).await, "belongs to node 1"),
        (
            start_error(&issued, &|config| config.internal_tls.ca_file = None).await,
            "internal_tls.ca_file",
        ),
    ];
    for (error, why) in cases {
        assert!(error.contains(why), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_ca_is_rotated_without_downtime() {
    let (pki, successor) = (TestPki::new(), TestPki::new());
    let mut nodes = Nodes::prepare(|_| {});
    for index in 0..3 {
        let issued = pki.node(index as u64 + 1);
        pki.configure(nodes.config(index), &issued);
        nodes.config(index).tls.reload_ms = 20;
    }
    nodes.run_all().await;
    nodes.clients(0).create_topic("orders", 3).await;
    let (old, new) = (&pki.authority.file, &successor.authority.file);
    let both = [std::fs::read(old).unwrap(), std::fs::read(new).unwrap()].concat();
    std::fs::write(old, &both).unwrap();
    let address = nodes.config(0).listen.internal.clone();
    let third = successor.node(3);
    // Once the node has reloaded the CA file, it accepts certificates from both CAs.
    let is_accepted = async |authority: &TestCa, issued: &CertificateFiles| {
        let Ok(channel) = Intruder::new(&address, authority, Some(issued)).connect().await else {
            return false;
        };
        let request = internal::GetFoundingStateRequest::default();
        NodeServiceClient::new(channel).get_founding_state(request).await.is_ok()
    };
    until("the second CA being trusted", || is_accepted(&pki.authority, &third)).await;
    // A certificate for another node id is not loaded.
    let other_node = successor.node(7);
    let own = pki.dir.path().join("node-1-cert.pem");
    std::fs::copy(&other_node.certificate, &own).unwrap();
    std::fs::copy(&other_node.key, pki.dir.path().join("node-1-key.pem")).unwrap();
    until("the invalid TLS files being rejected", || async {
        let (_, text) = http_get(nodes.broker(0).http_addr(), "/metrics").await;
        text.contains("\nhighwater_tls_files_refused 1\n")
    })
    .await;
    assert!(
        !is_accepted(&successor.authority, &third).await,
        "the node still presents its old certificate"
    );
    for id in 1..=3 {
        successor.authority.issue(pki.dir.path(), &format!("node-{id}"), &certs::node(id));
    }
    until("the new certificate", || is_accepted(&successor.authority, &third)).await;
    std::fs::write(old, std::fs::read(new).unwrap()).unwrap();
    let former = TestPki { authority: pki.authority, dir: tempfile::tempdir().unwrap() };
    let former = former.authority.issue(former.dir.path(), "node-3", &certs::node(3));
    until("the first CA no longer being trusted", || async {
        !is_accepted(&successor.authority, &former).await
    })
    .await;
    for partition in 0..3 {
        nodes.clients(0).publish("orders", partition, &["x"]).await;
    }
    // A restart makes all of the node's connections use the new certificates.
    nodes.stop(1).await;
    nodes.run_all().await;
    for partition in 0..3 {
        nodes.clients(1).publish("orders", partition, &["y"]).await;
    }
}
