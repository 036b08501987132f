//! Health merges what the nodes report about their links and disks, and adds racks and balance.

use std::sync::Arc;

use highwater_broker::{Broker, BrokerOptions};
use highwater_proto::v1;
use highwater_proto::v1::balance_service_client::BalanceServiceClient;
use tonic::Code;

use super::nodes::{Nodes, create_in_small_segments, stable_leaders};
use super::revocation::test_cluster::TestCluster;
use super::stalling_disk::StallingDisk;
use crate::harness::*;

async fn check(clients: &Clients, without_node_id: u64) -> v1::CheckHealthResponse {
    let request = v1::CheckHealthRequest { without_node_id };
    clients.cluster().check_health(request).await.unwrap().into_inner()
}

async fn until_safe(clients: &Clients) {
    until("a healthy cluster", || async { check(clients, 0).await.is_safe }).await;
}

/// Waits until the only problem contains `text`, and the counts satisfy `has_counts`.
async fn until_only_problem(
    clients: &Clients,
    text: &str,
    has_counts: impl Fn(&v1::GetHealthResponse) -> bool,
) {
    until(text, || async {
        let health = clients.cluster().get_health(v1::GetHealthRequest {}).await;
        let health = health.unwrap().into_inner();
        let is_only = matches!(&health.problems[..], [only] if only.contains(text));
        is_only && !health.healthy && !health.problems[0].contains("recover") && has_counts(&health)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_receives_nothing_is_cut_off_and_not_dead() {
    let rig = TestCluster::start(|_| {}).await;
    let clients = [0, 1, 2].map(|index| rig.nodes.clients(index));
    clients[0].create_topic("orders", 3).await;
    until_safe(&clients[0]).await;

    rig.set_reachable(2, false);
    let is_up =
        |it: &v1::GetHealthResponse| it.dead_nodes.is_empty() && it.leaderless_partitions == 0;
    until_only_problem(&clients[2], "node 3, which responded, is cut off", is_up).await;
    for majority in &clients[..2] {
        let has_counts = |it: &_| is_up(it) && it.under_replicated_partitions == 3;
        until_only_problem(
            majority,
            "node 3 is running, but is cut off from nodes 1, 2",
            has_counts,
        )
        .await;
    }
    assert!(!check(&clients[0], 2).await.is_safe);

    (0..2).for_each(|index| rig.set_reachable(index, false));
    let has_counts = |it: &v1::GetHealthResponse| it.dead_nodes == [1, 2];
    until_only_problem(&clients[2], "either it is cut off, or", has_counts).await;

    (0..3).for_each(|index| rig.set_reachable(index, true));
    until_safe(&clients[2]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stalled_disk_is_one_problem_and_its_replicas_are_not_in_sync() {
    let (mut nodes, disk) = (Nodes::prepare(stable_leaders), Arc::<StallingDisk>::default());
    nodes.run(0).await;
    nodes.run(1).await;
    let options = BrokerOptions { disk: disk.clone(), ..BrokerOptions::default() };
    let third = Broker::start_with(nodes.config(2).clone(), options).await.unwrap();
    soon("readiness", third.wait_ready()).await;
    nodes.all_ready().await;
    let clients = nodes.clients(0);
    let created = clients.create_topic("orders", 3).await;
    until_safe(&clients).await;

    let stall = disk.stall();
    // Only a partition that node 3 follows is certain to acknowledge this.
    let followed = created.partitions.iter().find(|it| it.leader != 3).unwrap();
    clients.publish("orders", followed.partition, &["unsynced"]).await;
    let has_counts = |it: &v1::GetHealthResponse| it.under_replicated_partitions == 3;
    until_only_problem(&clients, "node 3: its disk has stalled", has_counts).await;
    until("the description omitting node 3", || async {
        let request = v1::TopicServiceGetRequest { name: "orders".into() };
        let topic = clients.topics().get(request).await.unwrap().into_inner().topic.unwrap();
        topic.partitions.iter().all(|it| it.in_sync == [1, 2])
    })
    .await;
    let node = nodes.broker(0).node();
    let (view, for_kafka) = (node.shared_view(), node.replica_states());
    assert!(
        !view.topics.get("orders").unwrap().partitions.iter().any(|it| for_kafka.is_in_sync(it, 3))
    );
    assert!(!check(&clients, 2).await.is_safe);
    until("node 3 being safe to stop", || async { check(&clients, 3).await.is_safe }).await;

    drop(stall);
    until_safe(&clients).await;
    third.abandon();
}

#[tokio::test(flavor = "multi_thread")]
async fn rack_with_most_of_a_partition_is_a_notice_and_cannot_be_stopped() {
    let mut nodes = Nodes::prepare(|config| config.cluster_replace_after_ms = 1_000);
    nodes.prepare_extra_node();
    for (index, rack) in ["a", "b", "c", "a"].into_iter().enumerate() {
        nodes.config(index).node.rack = rack.to_owned();
    }
    for index in 0..3 {
        nodes.run(index).await;
    }
    nodes.all_ready().await;
    nodes.run_until_ready(3).await;
    create_in_small_segments(&nodes, 3).await;
    let clients = nodes.clients(0);
    let without_rack = async |rack: &str| {
        let request = v1::CheckRackRequest { rack: rack.to_owned() };
        let checked = BalanceServiceClient::new(clients.channel()).check_rack(request).await;
        checked.map(tonic::Response::into_inner)
    };
    let unknown = without_rack("d\n").await.unwrap_err();
    assert_eq!(unknown.code(), Code::InvalidArgument);
    let expected = r"there is no rack 'd\n'; the cluster has racks 'a', 'b', 'c'";
    assert!(unknown.message().contains(expected), "{unknown}");
    until("rack a being safe to stop", || async { without_rack("a").await.unwrap().is_safe }).await;

    let topic = "orders".to_owned();
    let request =
        v1::ReassignPartitionRequest { topic, node_ids: vec![1, 2, 4], ..Default::default() };
    clients.cluster().reassign_partition(request).await.unwrap();
    until("the notice", || async {
        let health = check(&clients, 0).await;
        let is_notice = |it: &String| it.contains("in one rack") && it.contains("(topics: orders)");
        health.is_safe && health.notices.iter().any(is_notice)
    })
    .await;
    until("the partition needing rack a", || async {
        let problems = without_rack("a").await.unwrap().problems;
        problems.iter().any(|it| it.text.starts_with("orders/0 needs rack 'a'"))
    })
    .await;

    nodes.stop(1).await;
    until("a problem for the operator", || async {
        let problems = check(&clients, 0).await.problems;
        problems.iter().any(|it| it.needs_operator && it.text.contains("all of rack 'b' is down"))
    })
    .await;
}
