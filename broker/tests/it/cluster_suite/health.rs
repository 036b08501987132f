//! Health checks and readiness reflect the current state, so that an operator's script can act on
//! them immediately.

use std::sync::Arc;

use highwater_broker::{Broker, BrokerOptions};
use highwater_proto::v1;
use highwater_storage::{Disk, SimDisk};

use super::nodes::{Nodes, create_in_small_segments};
use super::processes::Processes;
use super::publisher::Publisher;
use crate::harness::*;

async fn check(clients: &Clients, without_node_id: u64) -> v1::CheckHealthResponse {
    let request = v1::CheckHealthRequest { without_node_id };
    clients.cluster().check_health(request).await.unwrap().into_inner()
}

async fn until_safe(clients: &Clients) {
    until("a healthy cluster", || async { check(clients, 0).await.is_safe }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_has_just_died_or_frozen_is_reported_by_the_next_check() {
    let mut cluster = Processes::start(&[]).await;
    let clients = Clients::connect(cluster.nodes[0].client_address.parse().unwrap());
    clients.create_topic("orders", 1).await;

    until_safe(&clients).await;
    cluster.nodes[2].kill();
    let (whole, without) = tokio::join!(check(&clients, 0), check(&clients, 2));
    assert!(whole.problems.iter().any(|problem| problem.text.starts_with("node 3 ")), "{whole:?}");
    assert!(!whole.is_safe && !without.is_safe, "{without:?}");

    cluster.run_all().await;
    until_safe(&clients).await;
    cluster.nodes[2].pause();
    let health = clients.cluster().get_health(v1::GetHealthRequest {}).await.unwrap().into_inner();
    assert!(!health.healthy && health.dead_nodes.contains(&3), "{health:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn disk_full_error_makes_the_cluster_unhealthy_until_space_is_freed() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), SimDisk::new(1));
    let mut config = quick_config(&dir);
    config.storage.reserve_bytes = 8 << 20;
    let options = BrokerOptions { disk: Arc::new(disk.clone()), ..BrokerOptions::default() };
    let broker = Broker::start_with(config, options).await.unwrap();
    soon("readiness", broker.wait_ready()).await;
    let clients = Clients::connect(broker.client_addr());
    clients.create_topic("orders", 1).await;
    until_safe(&clients).await;

    disk.set_capacity(Some(disk.used_bytes() + (256 << 10)));
    let request = v1::ProduceRequest {
        topic: "orders".into(),
        records: vec![record(&"x".repeat(900 << 10))],
        ..Default::default()
    };
    assert_eq!(reason(&clients.producer().produce(request).await.unwrap_err()), "DISK_FULL");
    until("the reserve being refilled", || async {
        disk.try_exists(&dir.path().join("reserve")).unwrap()
    })
    .await;
    let full = check(&clients, 0).await;
    assert!(
        full.problems.iter().any(|problem| problem.text.contains("its disk is full")),
        "{full:?}"
    );

    disk.set_capacity(None);
    until_safe(&clients).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_node_is_ready_only_once_it_has_caught_up() {
    const EVENTS: u64 = 40;
    // A node waits ten election timeouts for a leader, which must suffice on a busy machine.
    let mut nodes = Nodes::start(|config| config.raft.tick_ms = 150).await;
    let raft_group = create_in_small_segments(&nodes, 3).await;
    until_safe(&nodes.clients(0)).await;
    nodes.stop(2).await;
    let value = "x".repeat(500_000);
    let mut publisher = Publisher::new(&nodes, "orders").await;
    publisher.acks = v1::Acks::Quorum;
    for _ in 0..EVENTS {
        publisher.send(&nodes, None, &value).await;
    }
    until_committed(&nodes, raft_group, EVENTS).await;
    // A leader compares followers with its commit index of up to two election timeouts ago, but a
    // new leader starts with the current one.
    nodes.transfer("orders", 0, 1 - nodes.leader(raft_group).await).await;
    nodes.run_all().await;
    assert_eq!(nodes.status(2, raft_group).log_end_offset, EVENTS);
    nodes.stop_all().await;
    nodes.run_all().await;
}

async fn until_committed(nodes: &Nodes, raft_group: u64, end_offset: u64) {
    let is_committed = |index| nodes.status(index, raft_group).high_watermark == end_offset;
    until("the commit", || async { is_committed(0) && is_committed(1) }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_without_a_majority_does_not_keep_a_node_unready() {
    let mut nodes = Nodes::start(|_| {}).await;
    let create = v1::TopicServiceCreateRequest {
        name: "pairs".into(),
        partitions: 3,
        replication_factor: 2,
        ..Default::default()
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    let raft_group = create_in_small_segments(&nodes, 3).await;
    until_safe(&nodes.clients(0)).await;
    nodes.stop_all().await;
    // `orders` has no majority: node 3 stays down, and node 2 runs but has lost its replica. Two
    // partitions of `pairs` also need node 3.
    std::fs::remove_dir_all(nodes.group_dir(1, raft_group)).unwrap();
    nodes.run(0).await;
    nodes.run(1).await;
    nodes.all_ready().await;
    assert!(!nodes.replica(0, raft_group).is_leader());
}

#[tokio::test(flavor = "multi_thread")]
async fn shared_kafka_address_is_reported_until_the_nodes_have_their_own() {
    let mut nodes = Nodes::prepare(|config| {
        config.kafka.listen = Some("127.0.0.1:0".to_owned());
        config.kafka.advertise = Some("localhost:19092".to_owned());
    });
    nodes.config(1).kafka.advertise = None;
    nodes.run_all().await;
    let address = nodes.broker(0).client_addr().to_string();
    let admin = highwater_client::Client::connect(&address).await.unwrap().admin();
    let reported = || async {
        let findings = admin.attention().await.unwrap().findings;
        findings.into_iter().find(|it| it.kind == "shared_kafka_address").map(|it| it.text)
    };
    let expected = "nodes 1, 3 share the Kafka address localhost:19092";
    until("the finding", || async { reported().await.is_some_and(|it| it.starts_with(expected)) })
        .await;
    nodes.stop(2).await;
    nodes.config(2).kafka.advertise = None;
    nodes.run(2).await;
    until("the finding disappearing", || async { reported().await.is_none() }).await;
}
