//! Broken and slow links: two nodes connect through a third, a node without any link loses no event,
//! and health tells the truth.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt, stream};
use highwater_proto::internal::relay_service_client::RelayServiceClient;
use highwater_proto::internal::{TunnelRequest, TunnelResponse};
use highwater_proto::v1;
use highwater_proto::v1::health_service_client::HealthServiceClient;
use highwater_testing::free_address;
use highwater_testing::proxy::{Proxy, connect};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tonic::{Code, Request, Status, Streaming};

use super::nodes::{Nodes, RETRY_BACKOFF, index_of};
use super::processes::{Process, partition_dir};
use super::repair::corrupt;
use super::tls::TestPki;
use crate::certs::CertificateFiles;
use crate::harness::*;
use crate::pubsub;

const RELAYED: &str = "the direct link to a peer is broken";
const RESTORED: &str = "the direct link to a peer works again";

/// Nodes behind proxies, each of which can drop the traffic of other nodes. They are processes,
/// because only its owner tells a direct connection from that of a tunnel.
struct Network {
    nodes: Vec<Process>,
    /// For each node, what its proxy does wrong.
    faults: Vec<watch::Sender<Faults>>,
    _proxies: Vec<Proxy<()>>,
    _dir: TempDir,
}

#[derive(Default)]
struct Faults {
    /// The processes whose connections are dropped.
    blocked: Vec<u32>,
    /// The time that each 8 KiB, or less, take in each direction.
    delay: Duration,
}

impl Network {
    async fn start(count: u64, pki: Option<&TestPki>) -> Self {
        Self::start_with(count, pki, Passes::Anything).await
    }

    async fn start_with(count: u64, pki: Option<&TestPki>, passes: Passes) -> Self {
        let (dir, mut proxies) = (tempfile::tempdir().unwrap(), Vec::new());
        let (mut seeds, mut internal, mut faults) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..count {
            let (upstream, fault) = (free_address(), watch::Sender::default());
            let (to, current) = (upstream.clone(), fault.subscribe());
            let proxy = Proxy::start((), move |from, _, ()| {
                pass(from, to.clone(), passes, current.clone())
            })
            .await;
            seeds.push(proxy.address.to_string());
            proxies.push(proxy);
            internal.push(upstream);
            faults.push(fault);
        }
        let mut nodes = Vec::new();
        for id in 1..=count {
            let mut flags = vec![
                format!("--seeds={}", seeds.join(",")),
                format!("--internal-advertise={}", seeds[index_of(id)]),
            ];
            if let Some(pki) = pki {
                let CertificateFiles { certificate, key, .. } = pki.node(id);
                let files = [("cert", certificate), ("key", key), ("ca", pki.ca_file())];
                flags.extend(files.map(|(name, path)| {
                    format!("--set=internal_tls.{name}_file={}", path.display())
                }));
            }
            let data_dir = dir.path().join(format!("node-{id}"));
            let mut node = Process::prepare(data_dir, &internal[index_of(id)], &flags);
            node.run();
            nodes.push(node);
        }
        for node in &nodes {
            node.ready().await;
        }
        Self { nodes, faults, _proxies: proxies, _dir: dir }
    }

    fn node(&mut self, id: u64) -> &mut Process {
        &mut self.nodes[index_of(id)]
    }

    fn clients(&self, id: u64) -> Clients {
        Clients::connect(self.nodes[index_of(id)].client_address.parse().unwrap())
    }

    async fn metadata_leader(&self) -> u64 {
        let client = highwater_client::Client::connect(&self.nodes[0].client_address).await;
        let admin = client.unwrap().admin();
        soon("a metadata leader", async {
            loop {
                if let Some(leader) = admin.cluster_info().await.unwrap().metadata_leader {
                    return leader;
                }
            }
        })
        .await
    }

    /// Drops the bytes of the connections that `from` has opened, or will open, to `to`.
    fn block(&self, from: u64, to: u64) {
        let pid = self.nodes[index_of(from)].pid();
        self.faults[index_of(to)].send_modify(|faults| faults.blocked.push(pid));
    }

    fn repair(&self) {
        for faults in &self.faults {
            faults.send_replace(Faults::default());
        }
    }

    /// Waits until a node's health report has a finding of this kind whose cause contains `text`.
    async fn reported(&self, id: u64, kind: &str, text: &str) {
        until(format!("{kind}: {text}"), || async {
            let mut service = HealthServiceClient::new(self.clients(id).channel());
            service.survey(v1::SurveyHealthRequest::default()).await.is_ok_and(|report| {
                let findings = &report.get_ref().findings;
                findings.iter().any(|it| it.kind == kind && it.cause.contains(text))
            })
        })
        .await;
    }

    /// Waits until a node has logged `message` about `peer` this many times. Returns the last line.
    async fn logged(&self, id: u64, message: &str, peer: u64, times: usize) -> Value {
        let line = || {
            let log = self.nodes[index_of(id)].log_output();
            let lines = log.lines().filter(|line| line.contains(message));
            let lines = lines.filter_map(|line| serde_json::from_str::<Value>(line).ok());
            lines.filter(|line| line["node"] == peer).nth(times - 1)
        };
        until(format!("node {id} logging '{message}'"), || async { line().is_some() }).await;
        line().unwrap()
    }

    /// Creates a topic whose only replica is on `leader`, with requests to the node `through`.
    async fn create_topic(&self, through: u64, leader: u64) {
        let clients = self.clients(through);
        let create = v1::TopicServiceCreateRequest {
            name: "orders".into(),
            partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        until("the topic being created", || async {
            let created = clients.topics().create(create.clone()).await;
            created.err().is_none_or(|status| status.code() == Code::AlreadyExists)
        })
        .await;
        let (topic, node_ids) = ("orders".to_owned(), vec![leader]);
        let reassign = v1::ReassignPartitionRequest { topic, node_ids, ..Default::default() };
        until("the move being accepted", || async {
            clients.cluster().reassign_partition(reassign.clone()).await.is_ok()
        })
        .await;
        until("the replica moving", || async {
            let request = v1::TopicServiceGetRequest { name: "orders".into() };
            let topic =
                clients.topics().get(request).await.ok().and_then(|it| it.into_inner().topic);
            let partition = topic.and_then(|mut topic| topic.partitions.pop());
            partition.is_some_and(|it| it.leader == leader && it.replicas == [leader])
        })
        .await;
    }

    /// Publishes a value through a node that forwards it, and reads it back there.
    async fn round_trip(&self, through: u64, value: &str) {
        let clients = self.clients(through);
        let offset = clients.publish("orders", 0, &[value]).await.base_offset;
        until("the value being read", || async {
            let at = v1::position::At::Offset(offset);
            let fetched = clients.fetch("orders", 0, at).await;
            fetched.is_ok_and(|fetched| values(&fetched.records) == [value])
        })
        .await;
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Passes {
    Anything,
    OnlyHttp2,
}

async fn pass(
    mut from: TcpStream,
    upstream: String,
    passes: Passes,
    mut faults: watch::Receiver<Faults>,
) -> io::Result<()> {
    let (caller, own, delay) = (from.peer_addr()?, from.local_addr()?, faults.clone());
    let mut first = [0];
    if passes == Passes::OnlyHttp2 && from.peek(&mut first).await.is_ok() && first != *b"P" {
        return Ok(());
    }
    let mut to = connect(upstream).await?;
    let is_blocked = |it: &Faults| it.blocked.iter().any(|pid| owns(*pid, caller, own));
    let (from, to) = (from.split(), to.split());
    let both = async { tokio::try_join!(copy(from.0, to.1, &delay), copy(to.0, from.1, &delay)) };
    tokio::select! {
        biased;
        _ = faults.wait_for(is_blocked) => {}
        copied = both => return copied.map(drop),
    }
    // Both sockets stay open, so that neither node gets an error.
    _ = faults.wait_for(|it| it.blocked.is_empty()).await;
    Ok(())
}

async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    faults: &watch::Receiver<Faults>,
) -> io::Result<()> {
    let mut buffer = vec![0; 8 << 10];
    while let count @ 1.. = from.read(&mut buffer).await? {
        let delay = faults.borrow().delay;
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        to.write_all(&buffer[..count]).await?;
    }
    to.shutdown().await
}

/// Whether a process has opened the connection between these loopback addresses.
fn owns(pid: u32, from: SocketAddr, to: SocketAddr) -> bool {
    let ends = format!(":{:04X} 0100007F:{:04X} ", from.port(), to.port());
    let find_socket = |_| {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let row = table[table.find(&ends)?..].lines().next()?;
        Some(PathBuf::from(format!("socket:[{}]", row.split_whitespace().nth(8)?)))
    };
    // The table omits rows while it changes. If the socket has been closed, the result is moot.
    let Some(socket) = (0..5).find_map(find_socket) else { return true };
    let files = std::fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    files.filter_map(|file| std::fs::read_link(file.path()).ok()).any(|target| target == socket)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn node_without_a_link_to_the_metadata_leader_serves_clients() {
    let pki = TestPki::new();
    let mut network = Network::start(3, Some(&pki)).await;
    let leader = network.metadata_leader().await;
    let (cut_off, relay) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    network.block(cut_off, leader);
    network.block(leader, cut_off);
    network.logged(cut_off, RELAYED, leader, 1).await;
    network.logged(leader, RELAYED, cut_off, 1).await;

    network.create_topic(cut_off, leader).await;
    // This takes many messages of a tunnel.
    network.round_trip(cut_off, &"relayed ".repeat(100_000)).await;

    let request = v1::CheckHealthRequest { without_node_id: relay };
    let check = network.clients(leader).cluster().check_health(request).await.unwrap().into_inner();
    assert!(!check.is_safe, "node {relay} is the only relay");

    network.repair();
    network.logged(cut_off, RESTORED, leader, 1).await;
    network.logged(leader, RESTORED, cut_off, 1).await;
    network.node(relay).kill();
    network.round_trip(cut_off, "direct").await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn link_moves_to_another_relay_if_its_relay_dies() {
    let mut network = Network::start(4, None).await;
    network.create_topic(1, 2).await;
    network.round_trip(1, "direct").await;
    // Node 1 still receives from node 2, so it learns of the fault from that node's status.
    network.block(1, 2);
    let line = network.logged(1, RELAYED, 2, 1).await;
    network.round_trip(1, "relayed").await;

    let (first, second) = if line["relay"] == 3 { (3, 4) } else { (4, 3) };
    network.node(first).kill();
    let line = network.logged(1, RELAYED, 2, 2).await;
    assert_eq!(line["relay"], second);
    network.round_trip(1, "relayed again").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_reports_a_slow_network_until_it_is_repaired() {
    let network = Network::start(3, None).await;
    network.create_topic(1, 3).await;
    network.round_trip(1, "fast").await;
    network.faults[index_of(3)].send_modify(|faults| faults.delay = Duration::from_millis(300));
    let request = v1::ProduceRequest {
        topic: "orders".into(),
        records: vec![record(&"slow ".repeat(200_000))],
        ..Default::default()
    };
    let publish = async {
        loop {
            _ = network.clients(1).producer().produce(request.clone()).await;
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    };
    let check = async {
        network.reported(2, "link_slow", "nodes 2 and 3").await;
        let request = v1::CheckHealthRequest { without_node_id: 1 };
        let check = network.clients(2).cluster().check_health(request).await.unwrap();
        assert!(!check.get_ref().is_safe, "nodes 2 and 3 could not keep a leader");
        network.reported(2, "forwarding_stalled", "from node 3").await;
    };
    tokio::select! {
        () = publish => {}
        () = check => {}
    }
    network.repair();
    until("a healthy cluster", || async {
        let health = network.clients(2).cluster().get_health(v1::GetHealthRequest {}).await;
        health.is_ok_and(|health| health.get_ref().healthy)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_responds_within_the_timeout_of_a_client_although_a_node_is_slow() {
    let mut network = Network::start(3, None).await;
    network.create_topic(1, 3).await;
    let client = highwater_client::Client::builder().servers(&*network.node(1).client_address);
    let client = client.request_timeout(Duration::from_secs(5)).connect().await.unwrap();
    network.faults[index_of(3)].send_modify(|faults| faults.delay = Duration::from_millis(1_500));
    let admin = client.admin();
    // If node 3 responds first, it reports its links, because its own calls are not delayed.
    let names_node = |it: &v1::HealthFinding| match it.kind.as_str() {
        "link_slow" => it.cause.contains("nodes 1 and 3"),
        _ => it.resource == "node" && it.name == "3",
    };
    until("a report that names node 3", || async {
        admin.survey_health(true).await.is_ok_and(|report| report.findings.iter().any(names_node))
    })
    .await;
    until("a verdict", || async { admin.check_health(Some(1)).await.is_ok_and(|it| !it.is_safe) })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_keeps_being_paused_is_named_and_no_majority_may_depend_on_it() {
    let network = Network::start(3, None).await;
    let throttle = async {
        loop {
            network.nodes[2].pause();
            tokio::time::sleep(Duration::from_millis(700)).await;
            network.nodes[2].resume();
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    let check = async {
        network.reported(1, "node_starved", "node 3").await;
        let request = v1::CheckHealthRequest { without_node_id: 2 };
        let check = network.clients(1).cluster().check_health(request).await.unwrap();
        assert!(!check.get_ref().is_safe);
    };
    tokio::select! {
        () = throttle => {}
        () = check => {}
    }
    network.nodes[2].resume();
    until("a healthy cluster", || async {
        let health = network.clients(1).cluster().get_health(v1::GetHealthRequest {}).await;
        health.is_ok_and(|health| health.get_ref().healthy)
    })
    .await;
}

async fn subscribe(network: &mut Network, through: u64) -> pubsub::Subscriber {
    let mut stub = pubsub::stub(&network.node(through).client_address).await;
    let mut open = pubsub::open("orders", "billing", "");
    open.max_deliveries = 2;
    pubsub::Subscriber::open(&mut stub, open).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn health_reports_a_subscription_that_waits_for_its_leader() {
    let mut network = Network::start(3, None).await;
    network.create_topic(1, 3).await;
    let mut subscriber = subscribe(&mut network, 1).await;
    network.faults[index_of(3)].send_modify(|faults| faults.delay = Duration::from_millis(300));
    network.clients(3).publish("orders", 0, &[&"slow ".repeat(200_000)]).await;
    network.reported(1, "forwarding_stalled", "from node 3").await;
    network.repair();
    assert_eq!(subscriber.receive(1).await[0].event.as_ref().unwrap().value().len(), 1_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn frozen_node_of_a_subscription_makes_no_event_a_suspect() {
    let mut network = Network::start(3, None).await;
    network.create_topic(1, 3).await;
    network.clients(3).publish("orders", 0, &["event"; 5]).await;
    let mut first = subscribe(&mut network, 1).await;
    first.receive(5).await;
    let mut second = subscribe(&mut network, 3).await;
    network.node(1).pause();
    // A suspect with one delivery left would come alone, and the next only after its settlement.
    let again = second.receive(5).await;
    assert!(again.iter().all(|delivery| delivery.attempt == 2), "{again:?}");
    let is_logged = || async { network.nodes[2].log_output().contains("has delivered nothing") };
    until("a warning of the silent connection", is_logged).await;
}

/// Asks node 1 for a tunnel to `peer`, and starts HTTP/2 in it.
async fn open_tunnel(
    nodes: &Nodes,
    cluster_id: &str,
    sender: Option<u64>,
    peer: u64,
) -> Result<Streaming<TunnelResponse>, Status> {
    let preface = Bytes::from_static(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
    let messages = [(peer, Bytes::new()), (0, preface)];
    let messages = messages.map(|(node_id, data)| TunnelRequest { node_id, data });
    let mut request = Request::new(stream::iter(messages).chain(stream::pending()));
    request.metadata_mut().insert("highwater-cluster-id", cluster_id.parse().unwrap());
    if let Some(sender) = sender {
        request.metadata_mut().insert("highwater-node-id", sender.into());
    }
    let channel = Clients::connect(nodes.broker(0).internal_addr()).channel();
    let opened = soon("a response", RelayServiceClient::new(channel).tunnel(request)).await;
    opened.map(tonic::Response::into_inner)
}

#[tokio::test(flavor = "multi_thread")]
async fn tunnel_leads_only_from_a_member_to_another_member() {
    let mut nodes = Nodes::start(|_| {}).await;
    let cluster = nodes.cluster_id(0);
    for (cluster_id, sender, peer, why) in [
        ("another", Some(2), 3, "belongs to cluster another"),
        (&*cluster, None, 3, "only from other nodes"),
        (&*cluster, Some(9), 3, "node 9 is not in this node's metadata"),
        (&*cluster, Some(2), 9, "node 9 is not in this node's metadata"),
        (&*cluster, Some(2), 1, "must lead to another node"),
    ] {
        let status = open_tunnel(&nodes, cluster_id, sender, peer).await.unwrap_err();
        assert!(status.message().contains(why), "{status}");
    }

    let mut responses = open_tunnel(&nodes, &cluster, Some(2), 3).await.unwrap();
    let settings = soon("the peer's settings", responses.message()).await.unwrap().unwrap();
    assert!(!settings.data.is_empty());
    nodes.stop(2).await;
    soon("the tunnel closing", responses.count()).await;
    let status = open_tunnel(&nodes, &cluster, Some(2), 3).await.unwrap_err();
    assert!(status.message().contains("cannot connect to node 3"), "{status}");
}

/// Publishes "deleted" to a topic on one node, cuts that node off, creates the topic again, and
/// publishes "late" to the old one. Returns the network, that node, and a client.
async fn publish_to_a_deleted_topic() -> (Network, u64, highwater_client::Admin) {
    let mut network = Network::start(3, None).await;
    let leader = network.metadata_leader().await;
    let (cut_off, other) = (leader % 3 + 1, (leader + 1) % 3 + 1);
    let client = highwater_client::Client::connect(&network.node(leader).client_address).await;
    let admin = client.unwrap().admin();
    network.create_topic(cut_off, cut_off).await;
    network.round_trip(cut_off, "deleted").await;
    for node in [leader, other] {
        network.block(cut_off, node);
        network.block(node, cut_off);
    }
    // `admin` might ask the node that is cut off.
    let clients = network.clients(leader);
    until("the node being missed", || async {
        let cluster = clients.cluster().get_cluster(v1::GetClusterRequest::default()).await;
        let nodes = cluster.map(|it| it.into_inner().nodes).unwrap_or_default();
        nodes.iter().any(|node| node.id == cut_off && !node.alive)
    })
    .await;
    // On a busy machine, the other two may be electing a leader.
    until("the deletion", || async {
        let delete = v1::TopicServiceDeleteRequest { name: "orders".into() };
        let deleted = clients.topics().delete(delete).await;
        deleted.err().is_none_or(|status| status.code() == tonic::Code::NotFound)
    })
    .await;
    network.create_topic(leader, leader).await;
    network.round_trip(cut_off, "late").await;
    (network, cut_off, admin)
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn cut_off_node_sets_aside_the_events_for_a_topic_that_was_created_again() {
    let (mut network, cut_off, admin) = publish_to_a_deleted_topic().await;
    network.repair();

    let copies = || async { admin.set_aside_copies("orders").await.unwrap().copies };
    until("the copy", || async { !copies().await.is_empty() }).await;
    // A start makes the node check its copies again.
    network.node(cut_off).kill();
    network.node(cut_off).run();
    network.node(cut_off).ready().await;
    until("the copy, after a restart", || async { !copies().await.is_empty() }).await;
    let copy = copies().await.remove(0);
    assert_eq!((&*copy.topic, copy.lost_offset), ("orders", Some(1)));
    let batches = admin.read_set_aside(&copy, 0).await.unwrap().batches;
    assert_eq!(Vec::from_iter(batches.iter().map(|it| it.first_offset())), [1]);

    admin.delete_topic("orders").await.unwrap();
    until("its deletion with the new topic", || async { copies().await.is_empty() }).await;
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "needs /proc")]
async fn copy_is_kept_if_its_only_event_for_the_new_topic_is_damaged() {
    let (mut network, cut_off, admin) = publish_to_a_deleted_topic().await;
    let node = network.node(cut_off);
    node.terminate();
    node.wait_exit().await;
    let files = std::fs::read_dir(partition_dir(node)).unwrap();
    let mut files = files.map(|entry| entry.unwrap().path());
    let segment = files.find(|path| path.extension().is_some_and(|it| it == "log")).unwrap();
    let at = std::fs::read(&segment).unwrap().windows(4).position(|it| it == b"late").unwrap();
    corrupt(&segment, at as u64);
    node.run();
    network.repair();

    let copies = || async { admin.set_aside_copies("orders").await.unwrap().copies };
    let is_kept = || async { copies().await.iter().any(|it| it.lost_offset == Some(1)) };
    until("the copy being kept from the damaged offset", is_kept).await;
    let copy = copies().await.remove(0);
    let batches = admin.read_set_aside(&copy, 0).await.unwrap().batches;
    assert!(batches.is_empty(), "the deleted topic's events stay hidden");
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_use_links_unless_a_proxy_passes_on_only_http2() {
    for passes in [Passes::Anything, Passes::OnlyHttp2] {
        let network = Network::start_with(2, None, passes).await;
        network.create_topic(1, 2).await;
        network.round_trip(1, "forwarded").await;
        let uses_grpc = network.nodes[0].log_output().contains("cannot open a link to a peer");
        assert_eq!(uses_grpc, passes == Passes::OnlyHttp2);
    }
}
