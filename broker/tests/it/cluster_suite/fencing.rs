//! After `cluster recover`, no id is reused, and returning nodes cannot cause a split brain.

use std::path::Path;

use highwater_proto::v1;
use tonic::Status;

use super::nodes::Nodes;
use super::processes::Processes;
use crate::harness::*;

/// The topic name that selects the metadata group in a `Recover` request.
const METADATA: &str = "";

async fn try_recover(clients: &Clients, topic: &str, from_node_id: u64) -> Result<(), Status> {
    let request = v1::RecoverRequest { topic: topic.into(), partition: 0, from_node_id };
    clients.cluster().recover(request).await.map(drop)
}

/// Retries the recovery until it succeeds. It is rejected until the old leader notices that it has
/// no majority.
async fn recover(clients: &Clients, topic: &str, from: u64) {
    until("the recovery", || async { try_recover(clients, topic, from).await.is_ok() }).await;
}

async fn wait_healthy(clients: &Clients) {
    until("a healthy cluster", || async {
        let check = clients.cluster().check_health(v1::CheckHealthRequest::default()).await;
        check.is_ok_and(|check| check.get_ref().is_safe)
    })
    .await;
}

/// Creates a topic of one partition, and moves it to these nodes.
async fn create_on(nodes: &Nodes, name: &str, node_ids: &[u64]) -> u64 {
    let replication_factor = u32::try_from(node_ids.len()).unwrap();
    let create = v1::TopicServiceCreateRequest {
        name: name.into(),
        partitions: 1,
        replication_factor,
        ..Default::default()
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    move_to(nodes, name, node_ids).await;
    nodes.groups(name)[0]
}

async fn move_to(nodes: &Nodes, topic: &str, node_ids: &[u64]) {
    let request = v1::ReassignPartitionRequest {
        topic: topic.into(),
        node_ids: node_ids.to_vec(),
        ..Default::default()
    };
    nodes.clients(0).cluster().reassign_partition(request).await.unwrap();
    let is_moved = || {
        nodes.broker(0).node().shared_view().topics.get(topic).unwrap().partitions[0]
            .target
            .is_empty()
    };
    until("the move", || async { is_moved() }).await;
}

async fn try_publish(clients: &Clients, topic: &str, value: &str, acks: v1::Acks) -> bool {
    let request = v1::ProduceRequest {
        topic: topic.into(),
        partition: Some(0),
        records: vec![record(value)],
        acks: acks.into(),
        timeout_ms: 1_000,
        ..Default::default()
    };
    clients.producer().produce(request).await.is_ok()
}

/// Publishes through `clients` until one event is acknowledged, and returns its value.
async fn publish_one(clients: &Clients, topic: &str, prefix: &str, acks: v1::Acks) -> String {
    let attempts = async {
        for attempt in 0.. {
            let value = format!("{prefix}-{attempt}");
            if try_publish(clients, topic, &value, acks).await {
                return value;
            }
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
        unreachable!("the range has no end")
    };
    soon("an acknowledgement", attempts).await
}

async fn assert_holds(clients: &Clients, topic: &str, expected: &[String]) {
    until(format!("{topic} holding {expected:?}"), || async {
        let Ok(page) = clients.fetch(topic, 0, start()).await else { return false };
        let found = values(&page.records);
        expected.iter().all(|value| found.contains(value))
    })
    .await;
}

/// Waits until the `set-aside` directory holds a replica of the Raft group with `value` in its log.
async fn assert_set_aside(data_dir: &Path, raft_group: u64, value: &str) {
    let entries = |dir: &Path| std::fs::read_dir(dir).into_iter().flatten().flatten();
    let contains =
        |bytes: Vec<u8>| bytes.windows(value.len()).any(|window| window == value.as_bytes());
    until(format!("{value} being set aside in {}", data_dir.display()), || async {
        entries(&data_dir.join("set-aside"))
            .filter(|dir| dir.file_name().to_string_lossy().starts_with(&format!("{raft_group}-")))
            .flat_map(|dir| entries(&dir.path()))
            .any(|file| std::fs::read(file.path()).is_ok_and(contains))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_old_majority_loses_no_write_acknowledged_after_recovery() {
    let mut nodes = Nodes::start(|_| {}).await;
    let orders = create_on(&nodes, "orders", &[1, 2, 3]).await;
    create_on(&nodes, "untouched", &[1, 2, 3]).await;
    wait_healthy(&nodes.clients(0)).await;
    nodes.stop(2).await;
    let abandoned =
        publish_one(&nodes.clients(0), "orders", "given-up", v1::Acks::QuorumFsync).await;
    let kept = publish_one(&nodes.clients(0), "untouched", "kept", v1::Acks::QuorumFsync).await;
    nodes.stop_all().await;
    nodes.run(2).await;
    recover(&nodes.clients(2), METADATA, 3).await;
    recover(&nodes.clients(2), "orders", 3).await;
    // Restart the recovered node, so that it must load the fences from its disk.
    nodes.stop(2).await;
    nodes.run(2).await;

    nodes.run(0).await;
    nodes.run(1).await;
    let publishers = [(0, v1::Acks::Leader), (1, v1::Acks::QuorumFsync)].map(|(index, acks)| {
        let clients = nodes.clients(index);
        async move { publish_one(&clients, "orders", &format!("through-{index}"), acks).await }
    });
    let acknowledged = futures::future::join_all(publishers).await;
    nodes.all_ready().await;
    wait_healthy(&nodes.clients(0)).await;
    assert_holds(&nodes.clients(2), "orders", &acknowledged).await;
    assert_holds(&nodes.clients(2), "untouched", &[kept]).await;
    for index in [0, 1] {
        assert_set_aside(&nodes.config(index).node.data_dir, orders, &abandoned).await;
    }
    nodes.stop_all().await;
    nodes.run_all().await;
    wait_healthy(&nodes.clients(1)).await;
    assert_holds(&nodes.clients(1), "orders", &acknowledged).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn old_majority_that_was_cut_off_is_fenced_without_a_restart() {
    let cluster = Processes::start(&[]).await;
    let clients =
        |index: usize| Clients::connect(cluster.nodes[index].client_address.parse().unwrap());
    clients(0).create_topic("orders", 1).await;
    let before = publish_one(&clients(0), "orders", "before", v1::Acks::QuorumFsync).await;
    wait_healthy(&clients(0)).await;
    cluster.nodes[..2].iter().for_each(|node| node.pause());
    recover(&clients(2), METADATA, 3).await;
    recover(&clients(2), "orders", 3).await;
    let during = publish_one(&clients(2), "orders", "during", v1::Acks::QuorumFsync).await;

    cluster.nodes[..2].iter().for_each(|node| node.resume());
    for node in &cluster.nodes[..2] {
        assert_set_aside(&node.data_dir, 1, &before).await;
    }
    let after = publish_one(&clients(0), "orders", "after", v1::Acks::QuorumFsync).await;
    wait_healthy(&clients(0)).await;
    assert_holds(&clients(1), "orders", &[during, after]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_recovered_without_the_metadata_fences_its_old_replicas() {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.join_extra_node().await;
    nodes.join_extra_node().await;
    let orders = create_on(&nodes, "orders", &[3, 4, 5]).await;
    let before = publish_one(&nodes.clients(0), "orders", "before", v1::Acks::QuorumFsync).await;
    let has_record = |index| nodes.replica(index, orders).high_watermark() > 0;
    until("all replicas having the event", || async { (2..5).all(has_record) }).await;
    wait_healthy(&nodes.clients(0)).await;
    nodes.stop(3).await;
    nodes.stop(4).await;
    let is_alive = |node| nodes.broker(0).node().is_alive(node);
    until("the two nodes being marked dead", || async { !is_alive(4) && !is_alive(5) }).await;
    recover(&nodes.clients(0), "orders", 3).await;
    // After this wait the metadata lists the old replicas as removed. Their nodes would normally
    // delete them, but must set them aside instead.
    let partition =
        || nodes.broker(0).node().shared_view().topics.get("orders").unwrap().partitions[0].clone();
    until("the new replicas", || async { partition().target.is_empty() }).await;

    nodes.run(3).await;
    nodes.run(4).await;
    let after = publish_one(&nodes.clients(3), "orders", "after", v1::Acks::Leader).await;
    for index in [3, 4] {
        assert_set_aside(&nodes.config(index).node.data_dir, orders, &before).await;
    }
    assert_holds(&nodes.clients(2), "orders", &[before, after]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_from_older_metadata_reuses_no_id() {
    let mut nodes = Nodes::start(|_| {}).await;
    let moved = create_on(&nodes, "moved", &[1]).await;
    wait_healthy(&nodes.clients(0)).await;
    nodes.stop(2).await;
    until("node 3 being marked dead", || async { !nodes.broker(0).node().is_alive(3) }).await;
    let salaries = create_on(&nodes, "salaries", &[1]).await;
    let salary = publish_one(&nodes.clients(0), "salaries", "salary", v1::Acks::QuorumFsync).await;
    move_to(&nodes, "moved", &[2]).await;
    until("the old replica being deleted", || async {
        !nodes.group_dir(0, moved).try_exists().unwrap()
    })
    .await;
    let unknown = nodes.join_extra_node().await;
    let producer_id = nodes.broker(0).node().allocate_producer_id().await.unwrap();
    let lost = nodes.broker(0).node().shared_view();
    nodes.stop_all().await;

    nodes.run(2).await;
    recover(&nodes.clients(2), METADATA, 3).await;
    nodes.run(0).await;
    nodes.run(1).await;
    nodes.all_ready().await;
    assert_set_aside(&nodes.config(0).node.data_dir, salaries, &salary).await;
    let news = create_on(&nodes, "news", &[1, 2]).await;
    assert!(
        !nodes.group_dir(0, moved).try_exists().unwrap(),
        "the moved partition has a second, empty log"
    );

    let view = nodes.broker(0).node().shared_view();
    let replica_id = |view: &highwater_broker::cluster::SharedView, topic: &str| {
        view.topics.get(topic).unwrap().partitions[0].replicas[0].0
    };
    assert!(news > salaries && view.metadata_index > lost.metadata_index);
    assert!(replica_id(&view, "news") > replica_id(&lost, "moved"));
    assert!(nodes.broker(2).node().allocate_producer_id().await.unwrap() > producer_id);
    let joining = nodes.prepare_extra_node();
    nodes.run(joining).await;
    nodes.all_ready().await;
    assert!(nodes.broker(joining).node().id() > unknown as u64 + 1);

    nodes.run(unknown).await;
    let why = soon("the unknown node exiting", nodes.broker(unknown).wait_fatal()).await;
    assert!(why.contains("node 4 is not in the cluster"), "{why}");
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_starts_while_a_node_does_not_respond() {
    let mut cluster = Processes::start(&[]).await;
    let clients = Clients::connect(cluster.nodes[0].client_address.parse().unwrap());
    clients.create_topic("orders", 1).await;
    cluster.nodes[2].pause();
    for node in &mut cluster.nodes[..2] {
        node.kill();
        node.run();
    }
    for node in &cluster.nodes[..2] {
        node.ready().await;
    }
    publish_one(&clients, "orders", "after", v1::Acks::QuorumFsync).await;
}
