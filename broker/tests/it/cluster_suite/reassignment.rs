//! Replica reassignment: moves under load, and replacement of replicas that lost their data.

use std::sync::atomic::{AtomicBool, Ordering};

use highwater_proto::v1;

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;

async fn reassign(nodes: &Nodes, index: usize, node_ids: &[u64], replace_node_ids: &[u64]) {
    let request = v1::ReassignPartitionRequest {
        topic: "orders".into(),
        partition: 0,
        node_ids: node_ids.to_vec(),
        replace_node_ids: replace_node_ids.to_vec(),
    };
    nodes.clients(index).cluster().reassign_partition(request).await.unwrap();
}

/// Waits until the reassignment is complete. Returns the ids of the nodes with replicas.
async fn wait_reassigned(nodes: &Nodes, index: usize) -> Vec<u64> {
    let partition = || {
        nodes.broker(index).node().shared_view().topics.get("orders").unwrap().partitions[0].clone()
    };
    until("the move being finished", || async {
        partition().target.is_empty() && partition().joined_from != 0
    })
    .await;
    partition().replica_nodes().collect()
}

/// Publishes to the leader until `done` is set. Returns the acknowledged values in order.
async fn publish_until(nodes: &Nodes, group: u64, done: &AtomicBool) -> Vec<String> {
    let mut acknowledged = Vec::new();
    let mut number = 0;
    while !done.load(Ordering::Acquire) {
        number += 1;
        // Never reuse a value: an attempt with an unknown outcome may be in the log.
        let value = format!("{number}:{}", "x".repeat(20_000));
        let leader = nodes.leader(group).await;
        if nodes.produce(leader, "orders", v1::Acks::QuorumFsync, &value, 5_000).await.is_ok() {
            acknowledged.push(value);
        }
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_moves_away_from_its_leader_under_load() {
    let nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 2).await;
    let leader = nodes.leader(group).await;
    let before = moved_from(&nodes);
    let free = (0..3).find(|index| !before.contains(&(*index as u64 + 1))).unwrap();
    let other = (0..3).find(|index| *index != leader && *index != free).unwrap();
    let (from, to) = (leader as u64 + 1, [free as u64 + 1, other as u64 + 1]);
    let done = AtomicBool::new(false);
    let moving = async {
        reassign(&nodes, leader, &to, &[]).await;
        let replicas = wait_reassigned(&nodes, leader).await;
        done.store(true, Ordering::Release);
        replicas
    };
    let (acknowledged, replicas) = tokio::join!(publish_until(&nodes, group, &done), moving);
    assert_eq!(replicas, to);
    assert!(!acknowledged.is_empty());
    until("the deletion of the old replica", || async {
        nodes.broker(leader).node().replica(group).is_none()
            && !nodes.group_dir(leader, group).try_exists().unwrap()
    })
    .await;
    let leads = nodes.leader(group).await;
    assert_ne!(leads as u64 + 1, from);
    for index in [free, other] {
        nodes.transfer("orders", 0, index).await;
        let found = values(&nodes.fetch_all(index, "orders").await);
        let found: Vec<&String> = found.iter().filter(|v| acknowledged.contains(v)).collect();
        assert_eq!(found, acknowledged.iter().collect::<Vec<_>>(), "once each, in order");
    }
    let mut nodes = nodes;
    nodes.stop_all().await;
    nodes.run_all().await;
    nodes.leader(group).await;
}

fn moved_from(nodes: &Nodes) -> Vec<u64> {
    let view = nodes.broker(0).node().shared_view();
    view.topics.get("orders").unwrap().partitions[0].replica_nodes().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_whose_directory_is_gone_is_replaced_on_the_same_node() {
    let mut nodes = Nodes::start(stable_leaders).await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    publish_each(&nodes, (0..12).map(|number| format!("{number}:{}", "x".repeat(300_000)))).await;
    let before = values(&nodes.fetch_all(leader, "orders").await);
    let victim = (leader + 1) % 3;
    nodes.stop(victim).await;
    std::fs::remove_dir_all(nodes.group_dir(victim, group)).unwrap();
    nodes.run(victim).await;
    until("the lost replica being detected", || async { nodes.checks(victim).contains("is gone") })
        .await;
    assert!(
        nodes.broker(victim).node().replica(group).is_none(),
        "the lost replica must not be recreated automatically"
    );
    reassign(&nodes, leader, &[], &[victim as u64 + 1]).await;
    wait_reassigned(&nodes, victim).await;
    until("the new replica catching up", || async {
        let replica = nodes.broker(victim).node().replica(group);
        replica.is_some_and(|replica| replica.high_watermark() == 12)
    })
    .await;
    nodes.transfer("orders", 0, victim).await;
    assert_eq!(values(&nodes.fetch_all(victim, "orders").await), before);
    // The new replica survives a full restart.
    nodes.stop_all().await;
    nodes.run_all().await;
    nodes.leader(group).await;
    nodes.transfer("orders", 0, victim).await;
    assert_eq!(values(&nodes.fetch_all(victim, "orders").await), before);
    let health = nodes.clients(victim).cluster();
    until("a healthy cluster", || async {
        let mut health = health.clone();
        health.get_health(v1::GetHealthRequest {}).await.unwrap().into_inner().healthy
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_in_service_is_set_aside_when_it_is_replaced() {
    let nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    publish_each(&nodes, ["first".to_owned()]).await;
    let victim = (leader + 1) % 3;
    until("the victim catching up", || async {
        let replica = nodes.broker(victim).node().replica(group);
        replica.is_some_and(|replica| replica.high_watermark() == 1)
    })
    .await;
    let old = nodes.replica(victim, group).replica_id();
    let set_aside =
        nodes.group_dir(victim, group).join("../../set-aside").join(format!("{group}-{old}"));
    reassign(&nodes, victim, &[], &[victim as u64 + 1]).await;
    wait_reassigned(&nodes, victim).await;
    until("the new replica catching up", || async {
        let replica = nodes.broker(victim).node().replica(group);
        replica.is_some_and(|r| r.replica_id() > old && r.high_watermark() == 1)
    })
    .await;
    assert!(set_aside.join("replica").try_exists().unwrap(), "{}", set_aside.display());
    let leader = nodes.leader(group).await;
    assert_eq!(nodes.replica(leader, group).members().voters.len(), 3);
    assert!(!nodes.replica(leader, group).members().voters.contains(&old));
}
