//! Nodes that stop with a shutdown delay, as behind a TCP load balancer that polls `/readyz`.

use std::collections::BTreeSet;
use std::error::Error;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use highwater_proto::pubsub::v1::pub_sub_service_client::PubSubServiceClient;
use highwater_proto::pubsub::v1::{Event, PublishRequest};
use highwater_testing::free_address;
use highwater_testing::proxy::{Proxy, forward};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::nodes::{Nodes, stable_leaders};
use super::processes::{Processes, read_all};
use crate::harness::*;

/// The interval between a balancer's checks, and between a publisher's requests.
const INTERVAL: Duration = Duration::from_millis(20);

/// Whether the balancer's last check found each node ready.
type Readiness = Arc<[AtomicBool; 3]>;

async fn poll_readiness(readiness: Readiness, index: usize, address: String) {
    loop {
        let response = async {
            let mut stream = TcpStream::connect(&address).await.ok()?;
            stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: localhost\r\n\r\n").await.ok()?;
            BufReader::new(stream).lines().next_line().await.ok()?
        };
        let is_ready = response.await.is_some_and(|line| line.starts_with("HTTP/1.1 200"));
        readiness[index].store(is_ready, Ordering::SeqCst);
        tokio::time::sleep(INTERVAL).await;
    }
}

/// Connects each client to the first ready node, so that restarts move the publishers. It
/// leaves open connections alone.
async fn balance(readiness: &Readiness, nodes: [String; 3]) -> Proxy<Readiness> {
    let serve = move |client, _, readiness: Readiness| {
        let nodes = nodes.clone();
        async move {
            loop {
                match readiness.iter().position(|it| it.load(Ordering::SeqCst)) {
                    Some(index) => return forward(client, &nodes[index]).await,
                    None => tokio::time::sleep(INTERVAL).await,
                }
            }
        }
    };
    Proxy::start(Arc::clone(readiness), serve).await
}

/// What the publishers share with the test.
#[derive(Default)]
struct Progress {
    /// The events that the gRPC and the HTTP publisher have published.
    counts: [AtomicUsize; 2],
    is_done: AtomicBool,
}

impl Progress {
    /// Returns the value of a publisher's next event, or `None` at the end of the test.
    async fn next_value(&self, publisher: usize) -> Option<String> {
        tokio::time::sleep(INTERVAL).await;
        let count = self.counts[publisher].load(Ordering::SeqCst);
        (!self.is_done.load(Ordering::SeqCst)).then(|| format!("{publisher}-{count}"))
    }

    fn counts(&self) -> [usize; 2] {
        self.counts.each_ref().map(|count| count.load(Ordering::SeqCst))
    }

    async fn wait_for_more(&self) {
        let before = self.counts();
        until("both publishers continuing", || async {
            self.counts().iter().zip(before).all(|(now, before)| *now > before + 3)
        })
        .await;
    }
}

/// Whether a graceful GOAWAY kept a call from reaching the node. Other gRPC libraries send such a
/// call on a new connection, even without a retry policy.
fn was_not_sent(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |&cause| cause.source());
    let is_graceful = |it: &h2::Error| it.is_go_away() && it.reason() == Some(h2::Reason::NO_ERROR);
    let is_cancelled = status.code() == Code::Cancelled && status.source().is_some();
    is_cancelled || causes.any(|cause| cause.downcast_ref().is_some_and(is_graceful))
}

async fn publish_over_grpc(address: std::net::SocketAddr, progress: Arc<Progress>) {
    let mut stub = PubSubServiceClient::new(Clients::connect(address).channel());
    while let Some(value) = progress.next_value(0).await {
        let mut event = Event::default();
        event.key = Some(value.clone().into());
        event.value = Some(value.into());
        let mut request = PublishRequest::default();
        request.topic = "orders".into();
        request.events = vec![event];
        match stub.publish(request).await {
            Ok(_) => _ = progress.counts[0].fetch_add(1, Ordering::SeqCst),
            Err(status) => assert!(was_not_sent(&status), "{status:?}"),
        }
    }
}

/// Publishes on one connection until a response has `Connection: close`, and then on the next.
async fn publish_over_http(address: std::net::SocketAddr, progress: Arc<Progress>) {
    let mut connection = None;
    while let Some(value) = progress.next_value(1).await {
        let mut stream = match connection.take() {
            Some(stream) => stream,
            None => BufReader::new(TcpStream::connect(address).await.unwrap()),
        };
        let request = format!(
            "POST /v1/topics/orders/events?key={value} HTTP/1.1\r\nhost: localhost\r\n\
             content-type: application/octet-stream\r\ncontent-length: {}\r\n\r\n{value}",
            value.len()
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0, "closed without notice");
        }
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        stream.read_exact(&mut body).await.unwrap();
        assert!(head.starts_with("HTTP/1.1 20"), "{head}{}", String::from_utf8_lossy(&body));
        progress.counts[1].fetch_add(1, Ordering::SeqCst);
        connection = (!head.contains("connection: close")).then_some(stream);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_fails_no_publish() {
    let web = [(); 3].map(|()| free_address());
    // A second signal ends the delay, so the test does not depend on how fast the balancer is. An
    // election that a busy machine causes would fail publishes, so the timeout is long.
    let flags = ["--shutdown-delay=10m", "--set=raft.election_ticks=50", "--kafka-listen=off"];
    let own_flags = |index: usize| vec![format!("--web-listen={}", web[index])];
    let mut cluster = Processes::start_each(&flags, own_flags).await;
    let grpc = [0, 1, 2].map(|index| cluster.nodes[index].client_address.clone());
    Clients::connect(grpc[0].parse().unwrap()).create_topic("orders", 3).await;

    let (readiness, progress) = (Readiness::default(), Arc::new(Progress::default()));
    let (mut balancer, mut publishers) = (JoinSet::new(), JoinSet::new());
    for (index, node) in cluster.nodes.iter().enumerate() {
        balancer.spawn(poll_readiness(Arc::clone(&readiness), index, node.http_address.clone()));
    }
    let proxies = [balance(&readiness, grpc.clone()).await, balance(&readiness, web).await];
    publishers.spawn(publish_over_grpc(proxies[0].address, Arc::clone(&progress)));
    publishers.spawn(publish_over_http(proxies[1].address, Arc::clone(&progress)));

    for (index, node) in cluster.nodes.iter_mut().enumerate() {
        let is_chosen = || std::future::ready(readiness[index].load(Ordering::SeqCst));
        until("the balancer choosing the node", is_chosen).await;
        progress.wait_for_more().await;
        node.terminate();
        until("the balancer noticing", || async { !is_chosen().await }).await;
        assert!(node.http_response("/readyz?verbose").await.contains("the node is stopping"));
        assert!(node.http_response("/livez").await.starts_with("HTTP/1.1 200"));
        let health = HealthClient::new(Clients::connect(grpc[index].parse().unwrap()).channel());
        until("gRPC's health check failing", || async {
            let checked = health.clone().check(HealthCheckRequest::default()).await;
            checked.unwrap().get_ref().status() == ServingStatus::NotServing
        })
        .await;
        progress.wait_for_more().await;
        node.terminate();
        assert!(node.wait_exit().await.success());
        assert!(node.log_output().contains("node.shutdown_delay_ms"));
        node.run();
        node.ready().await;
    }
    progress.wait_for_more().await;
    progress.is_done.store(true, Ordering::SeqCst);
    soon("the publishers finishing", publishers.join_all()).await;

    let stored = read_all(&cluster.client().await, "orders").await.concat();
    let values: BTreeSet<&String> = stored.iter().map(|(_, _, value)| value).collect();
    let published: usize = progress.counts().iter().sum();
    assert_eq!((stored.len(), values.len()), (published, published));
}

/// Whether a web listener responds, and leaves the connection open.
async fn keeps_connections(address: std::net::SocketAddr) -> bool {
    let head = async {
        let mut stream = BufReader::new(TcpStream::connect(address).await.ok()?);
        stream.write_all(b"GET /v1/topics HTTP/1.1\r\nhost: localhost\r\n\r\n").await.ok()?;
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            stream.read_line(&mut head).await.ok().filter(|bytes| *bytes > 0)?;
        }
        Some(head)
    };
    head.await.is_some_and(|head| !head.contains("connection: close"))
}

#[tokio::test(flavor = "multi_thread")]
async fn node_transfers_its_leaderships_before_it_disconnects_its_clients() {
    let nodes = Nodes::start(|config| {
        stable_leaders(config);
        config.web.listen = Some("127.0.0.1:0".into());
        config.node_shutdown_delay_ms = 1;
        // The node must not give up on a slow transfer.
        config.node.shutdown_ms_max = 600_000;
    })
    .await;
    nodes.clients(0).create_topic("orders", 1).await;
    nodes.wait_for_replicas("orders").await;
    let group = nodes.groups("orders")[0];
    let leader = nodes.leader(group).await;
    let (broker, replica) = (nodes.broker(leader), nodes.replica(leader, group));
    let web = broker.web_addr().unwrap();
    broker.announce_stop().await;

    // The shutdown advances only when it is polled, so it cannot disconnect during a check.
    let mut stopping = pin!(broker.stop());
    let mut advance = || assert!(stopping.as_mut().now_or_never().is_none());
    soon("the transfer", async {
        advance();
        loop {
            assert!(keeps_connections(web).await, "the node disconnects clients while it leads");
            tokio::time::sleep(INTERVAL).await;
            advance();
            if !replica.is_leader() {
                break;
            }
        }
    })
    .await;
    soon("stopping", stopping).await;
}
