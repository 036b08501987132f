//! A machine with fixed settings returns to its cluster with an empty disk.

use super::nodes::*;
use crate::harness::*;
use highwater_proto::v1;

#[tokio::test(flavor = "multi_thread")]
async fn only_seed_finds_its_cluster_among_its_peers() {
    let mut nodes = Nodes::prepare(|_| {});
    let addresses = nodes.seeds();
    for index in 0..3 {
        nodes.config(index).node.seeds.truncate(1);
        nodes.config(index).node_peers.clone_from(&addresses);
    }
    nodes.run_all().await;
    until("three voters", || async { nodes.broker(0).node().members().in_progress().is_empty() })
        .await;
    let cluster_id = nodes.cluster_id(0);
    nodes.stop(0).await;
    nodes.wipe(0);
    nodes.run(0).await;
    nodes.wait_until_blocked_by(0, &["cluster add-node 1"]).await;
    until("add-node", || async { nodes.broker(1).node().members().add_node(1).await.is_ok() })
        .await;
    nodes.all_ready().await;
    assert_eq!(nodes.cluster_id(0), cluster_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn removed_founder_joins_under_a_new_id() {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.join_extra_node().await;
    nodes.stop(1).await;
    let first = nodes.broker(0).node().clone();
    until("remove-node", || async { first.members().remove_node(2).await.is_ok() }).await;
    until("the removal", || async { !first.shared_view().nodes.contains_key(&2) }).await;
    nodes.wipe(1);
    nodes.run(1).await;
    soon("readiness", nodes.broker(1).wait_ready()).await;
    assert_eq!(nodes.broker(1).node().id(), 5);
}

#[tokio::test(flavor = "multi_thread")]
async fn grown_cluster_replicates_its_topics_and_stops_a_first_node_that_bootstraps_again() {
    let mut nodes = Nodes::prepare(|_| {});
    nodes.config(0).node.seeds.clear();
    nodes.run_until_ready(0).await;
    let first = nodes.broker(0).node().clone();
    for (name, factor) in [("following", 0), ("chosen", 1)] {
        first.create_assigned_topic(name, 2, factor, Vec::new(), Default::default()).await.unwrap();
    }
    for index in 1..3 {
        nodes.config(index).node.seeds.truncate(1);
        nodes.run_until_ready(index).await;
    }
    let replicas = |name| first.topic(name, "").unwrap().partitions[1].replicas.len();
    until("three replicas", || async {
        replicas("following") == 3 && first.members().in_progress().is_empty()
    })
    .await;
    assert_eq!(replicas("chosen"), 1);

    drop(first);
    nodes.stop(0).await;
    nodes.wipe(0);
    nodes.run(0).await;
    nodes.wait_until_blocked_by(0, &["has a member with its address and ID"]).await;
    let health = nodes.clients(0).cluster().check_health(v1::CheckHealthRequest::default()).await;
    assert!(format!("{:?}", health.unwrap().get_ref().problems).contains("add-node 1"));

    nodes.stop(0).await;
    nodes.config(0).node.seeds = nodes.config(1).node.seeds.clone();
    nodes.run(0).await;
    nodes.wait_until_blocked_by(0, &["has a member with its address and ID"]).await;
}
