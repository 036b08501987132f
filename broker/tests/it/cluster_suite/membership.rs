//! Membership changes: joining, removing a live or dead node, and readmitting a wiped one.

mod replica_counts;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_broker::config::Config;
use highwater_proto::v1;
use highwater_storage::DiskSpace;

use super::nodes::*;
use crate::harness::*;

pub(super) async fn create(nodes: &Nodes, partitions: u32, replication_factor: u32) {
    let create = v1::TopicServiceCreateRequest {
        name: "orders".into(),
        partitions,
        replication_factor,
        config: Default::default(),
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    nodes.wait_for_replicas("orders").await;
}

async fn remove(nodes: &Nodes, index: usize, node_id: u64) -> Result<(), tonic::Status> {
    let request = v1::RemoveNodeRequest { node_id };
    nodes.clients(index).cluster().remove_node(request).await.map(drop)
}

async fn add(nodes: &Nodes, index: usize, node_id: u64) -> Result<(), tonic::Status> {
    let request = v1::AddNodeRequest { node_id };
    nodes.clients(index).cluster().add_node(request).await.map(drop)
}

/// Waits until a node's metadata lists `node_id` as removed.
async fn wait_removed(nodes: &Nodes, index: usize, node_id: u64) {
    until("the node having left", || async {
        let view = nodes.broker(index).node().shared_view();
        view.removed_nodes.contains(&node_id) && !view.nodes.contains_key(&node_id)
    })
    .await;
}

async fn healthy(nodes: &Nodes, index: usize) {
    until("a healthy, idle cluster", || async {
        let request = v1::GetHealthRequest {};
        let health = nodes.clients(index).cluster().get_health(request).await;
        health.is_ok_and(|health| {
            let health = health.into_inner();
            health.healthy && health.in_progress.is_empty()
        })
    })
    .await;
}

fn replica_nodes(nodes: &Nodes, index: usize) -> Vec<Vec<u64>> {
    let view = nodes.broker(index).node().shared_view();
    let partitions = view.topics.get("orders").unwrap().partitions.iter();
    partitions.map(|p| p.replica_nodes().collect()).collect()
}

/// Waits until the preferred leader leads partition 0 and the replicas at `indexes` agree on its
/// epoch. Returns that epoch.
///
/// A reassignment transfers leadership to the preferred leader after it has finished, so a healthy,
/// idle cluster may still have that election ahead of it.
async fn stable_epoch(nodes: &Nodes, indexes: &[usize], group: u64) -> u64 {
    let preferred = replica_nodes(nodes, indexes[0])[0][0];
    let leader = usize::try_from(preferred - 1).unwrap();
    soon("all replicas following the preferred leader", async {
        loop {
            // The reassignment tries its transfer only once, so waiting alone is not enough.
            nodes.transfer("orders", 0, leader).await;
            let epoch = nodes.status(leader, group).leader_epoch;
            let mut statuses = indexes.iter().map(|index| nodes.status(*index, group));
            if statuses
                .all(|status| (status.leader_node, status.leader_epoch) == (preferred, epoch))
            {
                return epoch;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await
}

/// Publishes to the leader of partition 0 until `done` is set. Returns the acknowledged values in
/// order.
pub(super) async fn publish_until(
    nodes: &Nodes,
    indexes: &[usize],
    done: &AtomicBool,
) -> Vec<String> {
    let mut acknowledged = Vec::new();
    let mut number = 0;
    while !done.load(Ordering::Acquire) {
        number += 1;
        let value = format!("value {number}");
        for index in indexes {
            let outcome = nodes.produce(*index, "orders", v1::Acks::QuorumFsync, &value, 5_000);
            match outcome.await {
                Ok(_) => {
                    acknowledged.push(value);
                    break;
                }
                Err(error) if error.reason == "NOT_LEADER" => {}
                Err(_) => break,
            }
        }
        tokio::task::yield_now().await;
    }
    acknowledged
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_joins_through_its_seeds_as_a_full_member() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 2, 3).await;
    let fourth = nodes.join_extra_node().await;
    assert_eq!(nodes.cluster_id(fourth), nodes.cluster_id(0));
    let metadata = |index: usize| nodes.replica(index, 0).members();
    until("four voters of the metadata group", || async {
        let members = metadata(fourth);
        members.voters.len() == 4 && members.outgoing.is_empty() && members.learners.is_empty()
    })
    .await;
    // The new node hosts replicas and serves clients.
    let request = v1::ReassignPartitionRequest {
        topic: "orders".into(),
        partition: 0,
        node_ids: vec![4, 1, 2],
        replace_node_ids: Vec::new(),
    };
    nodes.clients(fourth).cluster().reassign_partition(request).await.unwrap();
    until("the move being finished", || async { replica_nodes(&nodes, fourth)[0] == [4, 1, 2] })
        .await;
    let group = nodes.groups("orders")[0];
    until("the preferred leader leading", || async { nodes.leader(group).await == fourth }).await;
    nodes.produce(fourth, "orders", v1::Acks::QuorumFsync, "hello", 10_000).await.unwrap();
    healthy(&nodes, fourth).await;
    // It remains a member after a full restart.
    nodes.stop_all().await;
    nodes.run_all().await;
    assert_eq!(nodes.broker(fourth).node().id(), 4);
    until("a leader after the restart", || async {
        nodes
            .clients(fourth)
            .fetch("orders", 0, start())
            .await
            .is_ok_and(|page| values(&page.records) == ["hello"])
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_removed_under_load_across_leader_changes_and_cannot_return() {
    let mut nodes = Nodes::start(stable_leaders).await;
    create(&nodes, 3, 3).await;
    nodes.join_extra_node().await;
    let leaves = nodes.leader(nodes.groups("orders")[0]).await;
    let id = leaves as u64 + 1;
    let stays: Vec<usize> = (0..4).filter(|index| *index != leaves).collect();
    let done = AtomicBool::new(false);
    let all: Vec<usize> = (0..4).collect();
    let leaving = async {
        remove(&nodes, stays[0], id).await.unwrap();
        // The metadata leader changes several times during the removal.
        for _ in 0..3 {
            let coordinator = nodes.leader(0).await;
            let _ = nodes.replica(coordinator, 0).transfer_leadership(0).await;
        }
        wait_removed(&nodes, stays[0], id).await;
        done.store(true, Ordering::Release);
    };
    let (acknowledged, ()) = tokio::join!(publish_until(&nodes, &all, &done), leaving);
    assert!(!acknowledged.is_empty());
    for nodes in replica_nodes(&nodes, stays[1]) {
        assert!(nodes.len() == 3 && !nodes.contains(&id), "{nodes:?}");
    }
    let why = soon("the node exiting", nodes.broker(leaves).wait_fatal()).await;
    assert!(why.contains(&format!("node {id} was removed from the cluster")), "{why}");
    let members = nodes.replica(stays[0], 0).members();
    assert!(!members.nodes.values().any(|node| *node == id));
    // If the removed node restarts, the others ignore its replicas.
    let group = nodes.groups("orders")[0];
    nodes.stop(leaves).await;
    healthy(&nodes, stays[0]).await;
    let before = stable_epoch(&nodes, &stays, group).await;
    // The removed node gets the short election timeout, so that it campaigns as early as it can.
    nodes.config(leaves).raft.election_ticks = Config::default().raft.election_ticks;
    nodes.run(leaves).await;
    let why = soon("the node exiting again", nodes.broker(leaves).wait_fatal()).await;
    assert!(why.contains("its id is never used again"), "{why}");
    let after = stays.iter().map(|at| nodes.status(*at, group).leader_epoch).max();
    assert_eq!(after, Some(before), "the removed node must not cause an election");
    nodes.stop(leaves).await;
    // Its old id cannot be reused, even with an empty directory.
    nodes.wipe(leaves);
    nodes.config(leaves).node.id = Some(id);
    nodes.run(leaves).await;
    nodes
        .wait_until_blocked_by(leaves, &["was removed from the cluster", "never used again"])
        .await;
    let page = values(&nodes.fetch_all(stays[0], "orders").await);
    let found: Vec<&String> = page.iter().filter(|value| acknowledged.contains(value)).collect();
    assert_eq!(found, acknowledged.iter().collect::<Vec<_>>(), "once each, in order");
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_replaced_by_a_fresh_one() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 3, 3).await;
    nodes.clients(0).publish("orders", 0, &["kept"]).await;
    nodes.stop(2).await;
    let refused = remove(&nodes, 0, 3).await.unwrap_err();
    assert_eq!(reason(&refused), "INVALID_ARGUMENT");
    assert!(refused.message().contains("let another node join first"), "{refused}");
    let fourth = nodes.join_extra_node().await;
    remove(&nodes, fourth, 3).await.unwrap();
    wait_removed(&nodes, fourth, 3).await;
    healthy(&nodes, fourth).await;
    for mut holders in replica_nodes(&nodes, fourth) {
        holders.sort_unstable();
        assert_eq!(holders, [1, 2, 4]);
    }
    nodes.transfer("orders", 0, fourth).await;
    assert_eq!(values(&nodes.fetch_all(fourth, "orders").await), ["kept"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_rejoins_by_itself_once_no_partition_needs_its_old_directory() {
    let mut nodes = Nodes::start(|config| config.cluster_replace_after_ms = 1).await;
    create(&nodes, 2, 3).await;
    nodes.clients(0).publish("orders", 0, &["kept"]).await;
    let single = v1::TopicServiceCreateRequest {
        name: "single".into(),
        partitions: 3,
        replication_factor: 1,
        config: Default::default(),
    };
    nodes.clients(0).topics().create(single).await.unwrap();
    nodes.wait_for_replicas("single").await;
    nodes.stop(2).await;
    nodes.wipe(2);
    nodes.run(2).await;
    nodes.wait_until_blocked_by(2, &["broker-cli cluster add-node 3"]).await;

    until("the deletion", async || {
        let delete = v1::TopicServiceDeleteRequest { name: "single".into() };
        nodes.clients(0).topics().delete(delete).await.is_ok()
    })
    .await;
    soon("being a member again", nodes.broker(2).wait_ready()).await;
    healthy(&nodes, 2).await;
    nodes.transfer("orders", 0, 2).await;
    assert_eq!(values(&nodes.fetch_all(2, "orders").await), ["kept"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_node_is_rejected_until_add_node() {
    let mut nodes = Nodes::start(|_| {}).await;
    create(&nodes, 2, 3).await;
    nodes.clients(0).publish("orders", 0, &["kept"]).await;
    let group = nodes.groups("orders")[0];
    let old = nodes.replica(2, group).replica_id();
    nodes.stop(2).await;
    nodes.wipe(2);
    nodes.run(2).await;
    nodes.wait_until_blocked_by(2, &["broker-cli cluster add-node 3"]).await;
    add(&nodes, 0, 3).await.unwrap();
    soon("being a member again", nodes.broker(2).wait_ready()).await;
    healthy(&nodes, 2).await;
    assert!(nodes.replica(2, group).replica_id() > old);
    let members = nodes.replica(2, 0).members();
    assert_eq!(members.voters.len(), 3, "{members:?}");
    nodes.transfer("orders", 0, 2).await;
    assert_eq!(values(&nodes.fetch_all(2, "orders").await), ["kept"]);
    nodes.stop_all().await;
    nodes.run_all().await;
    healthy(&nodes, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_count_can_increase_but_not_decrease() {
    let nodes = Nodes::start(|_| {}).await;
    create(&nodes, 1, 2).await;
    let mut watch = nodes.clients(1).cluster();
    let request = v1::WatchMetadataRequest { topics: vec!["orders".into()], client: None };
    let mut changes = watch.watch_metadata(request).await.unwrap().into_inner();
    let update = |partitions| v1::TopicServiceUpdateRequest {
        name: "orders".into(),
        partitions,
        ..Default::default()
    };
    let topic = nodes.clients(1).topics().update(update(4)).await.unwrap().into_inner().topic;
    let topic = topic.unwrap();
    assert_eq!(topic.partitions.len(), 4);
    assert!(topic.partitions.iter().all(|p| p.replicas.len() == 2 && p.leader != 0), "{topic:?}");
    soon("the metadata update", async {
        loop {
            let metadata = changes.message().await.unwrap().unwrap().metadata.unwrap();
            if metadata.topics.iter().any(|topic| topic.partitions.len() == 4) {
                return;
            }
        }
    })
    .await;
    let fewer = nodes.clients(0).topics().update(update(3)).await.unwrap_err();
    assert_eq!(reason(&fewer), "INVALID_ARGUMENT");
    let same = nodes.clients(0).topics().update(update(4)).await.unwrap().into_inner();
    assert_eq!(same.topic.unwrap().partitions.len(), 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalance_executes_its_plan_and_preferred_leaders_return() {
    let mut nodes = Nodes::prepare(|config| config.cluster.leader_balance_ms = 200);
    // Balance depends on the disks' use, which other programs on this machine change.
    let space = DiskSpace { free_bytes: 90 << 30, total_bytes: 100 << 30 };
    (0..3).for_each(|index| nodes.set_space(index, space));
    nodes.run_all().await;
    create(&nodes, 8, 2).await;
    let fourth = nodes.join_extra_node().await;
    let before = replica_nodes(&nodes, fourth);
    let rebalance = |execute| {
        let mut cluster = nodes.clients(fourth).cluster();
        async move {
            let request = v1::RebalanceRequest { execute };
            cluster.rebalance(request).await.unwrap().into_inner()
        }
    };
    // Even an election changes a partition's size, so two plans may reach balance in different ways.
    let balanced_by = |plan: &v1::RebalanceResponse| {
        let mut after = before.clone();
        for planned in &plan.moves {
            after[planned.partition as usize].clone_from(&planned.to_node_ids);
        }
        for node in 1..=4u64 {
            assert_eq!(after.iter().filter(|nodes| nodes.contains(&node)).count(), 4, "{after:?}");
            assert_eq!(after.iter().filter(|nodes| nodes[0] == node).count(), 2, "{after:?}");
        }
        after
    };
    let plan = rebalance(false).await;
    balanced_by(&plan);
    assert_eq!(plan.started, 0);
    assert_eq!(replica_nodes(&nodes, fourth), before, "planning moves nothing");
    let executed = rebalance(true).await;
    assert_eq!(executed.started as usize, executed.moves.len());
    healthy(&nodes, fourth).await;
    assert_eq!(replica_nodes(&nodes, fourth), balanced_by(&executed));
    assert_eq!(rebalance(false).await.moves, []);
    until("every preferred leader leading", || async {
        let view = nodes.broker(fourth).node().shared_view();
        let mut partitions = view.topics.get("orders").unwrap().partitions.iter();
        partitions.all(|partition| {
            let leader = view.leaders.get(&partition.group).map(|(node, _)| *node);
            leader == partition.replicas.first().map(|(_, node)| *node)
        })
    })
    .await;
    // Leadership returns to the preferred node after that node restarts.
    nodes.stop(fourth).await;
    nodes.run(fourth).await;
    until("leadership returning to the node", || async {
        nodes
            .broker(0)
            .node()
            .shared_view()
            .leaders
            .iter()
            .filter(|(_, (node, _))| *node == 4)
            .count()
            >= 2
    })
    .await;
}
