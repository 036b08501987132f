//! Operator commands never remove a Raft group's live, up-to-date majority, and a lost majority can
//! be recovered.

use highwater_proto::v1;

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;

/// Requests a move or a replacement of replicas. Returns the error message on failure.
async fn reassign(nodes: &Nodes, at: usize, to: &[u64], replace: &[u64]) -> Result<(), String> {
    let request = v1::ReassignPartitionRequest {
        topic: "orders".into(),
        partition: 0,
        node_ids: to.to_vec(),
        replace_node_ids: replace.to_vec(),
    };
    let decided = nodes.clients(at).cluster().reassign_partition(request).await;
    decided.map(drop).map_err(|status| status.message().to_owned())
}

/// Lists the copies of the partition through node 1, and recovers it unless `from_node_id` is 0.
async fn recover(nodes: &Nodes, from_node_id: u64) -> Result<v1::RecoverResponse, tonic::Status> {
    let request = v1::RecoverRequest { topic: "orders".into(), partition: 0, from_node_id };
    nodes.clients(0).cluster().recover(request).await.map(tonic::Response::into_inner)
}

async fn check(nodes: &Nodes, at: usize, without_node_id: u64) -> v1::CheckHealthResponse {
    let request = v1::CheckHealthRequest { without_node_id };
    nodes.clients(at).cluster().check_health(request).await.unwrap().into_inner()
}

async fn until_safe(nodes: &Nodes, at: usize) {
    until("the next step being safe", || async { check(nodes, at, 0).await.is_safe }).await;
}

async fn publish(nodes: &Nodes, values: std::ops::Range<u32>) {
    publish_each(nodes, numbers(values)).await;
}

async fn read(nodes: &Nodes, group: u64) -> Vec<String> {
    let leader = nodes.leader(group).await;
    values(&nodes.fetch_all(leader, "orders").await)
}

fn numbers(values: std::ops::Range<u32>) -> Vec<String> {
    values.map(|value| value.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copy_of_a_partition_cannot_be_replaced() {
    let nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 1).await;
    publish(&nodes, 0..5).await;
    let holder = nodes.leader(group).await;
    let why = reassign(&nodes, holder, &[], &[holder as u64 + 1]).await.unwrap_err();
    assert!(
        why.contains("still needs its replica") && why.contains("Nothing was changed"),
        "{why}"
    );
    assert_eq!(read(&nodes, group).await, numbers(0..5));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_has_just_died_does_not_count_towards_a_replacement() {
    let nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 3).await;
    publish(&nodes, 0..5).await;
    let leader = nodes.leader(group).await;
    until("the next step being safe", || async { check(&nodes, leader, 0).await.is_safe }).await;
    nodes.broker((leader + 1) % 3).abandon();
    let why = reassign(&nodes, leader, &[], &[leader as u64 + 1]).await.unwrap_err();
    assert!(why.contains("still needs its replica"), "{why}");
    publish(&nodes, 5..6).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_replaced_one_at_a_time_without_data_loss() {
    let nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 3).await;
    publish(&nodes, 0..5).await;
    // Request all replacements concurrently, as a careless script might. Rejected ones change
    // nothing.
    let nodes_ref = &nodes;
    let all = (1..=3).map(|node| async move { reassign(nodes_ref, 0, &[], &[node]).await });
    let responses = futures::future::join_all(all).await;
    assert!(responses.iter().any(Result::is_ok), "{responses:?}");
    until_safe(&nodes, 0).await;
    assert_eq!(read(&nodes, group).await, numbers(0..5));
    // One at a time, all succeed.
    for node in 1..=3 {
        reassign(&nodes, 0, &[], &[node]).await.unwrap();
        until_safe(&nodes, 0).await;
    }
    assert_eq!(read(&nodes, group).await, numbers(0..5));
}

#[tokio::test(flavor = "multi_thread")]
async fn reassignment_to_a_dead_node_is_rejected() {
    let mut nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 3).await;
    publish(&nodes, 0..5).await;
    nodes.stop(2).await;
    until("the node being marked dead", || async { !nodes.broker(0).node().is_alive(3) }).await;
    let why = reassign(&nodes, 0, &[1, 3], &[]).await.unwrap_err();
    assert!(why.contains("node 3 is unreachable"), "{why}");
    let fourth = nodes.join_extra_node().await;
    until("node 1 seeing the new node", || async {
        let node = nodes.broker(0).node();
        node.shared_view().nodes.contains_key(&4) && node.is_alive(4)
    })
    .await;
    reassign(&nodes, 0, &[1, 2, fourth as u64 + 1], &[]).await.unwrap();
    until("the new replica catching up", || async {
        let replica = nodes.broker(fourth).node().replica(group);
        replica.is_some_and(|replica| replica.high_watermark() == 5)
    })
    .await;
    publish(&nodes, 5..7).await;
    assert_eq!(read(&nodes, group).await, numbers(0..7));
}

#[tokio::test(flavor = "multi_thread")]
async fn health_check_is_safe_only_after_a_wiped_node_has_caught_up() {
    let mut nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 3).await;
    publish(&nodes, 0..20).await;
    for index in 0..3 {
        let (id, other) = (index as u64 + 1, (index + 1) % 3);
        nodes.stop(index).await;
        nodes.wipe(index);
        nodes.run(index).await;
        let add = || async {
            let request = v1::AddNodeRequest { node_id: id };
            nodes.clients(other).cluster().add_node(request).await.is_ok()
        };
        until("the node being admitted again", add).await;
        // As soon as the check reports safe, the next node can be wiped.
        until_safe(&nodes, other).await;
        let replica = nodes.replica(index, group);
        assert_eq!(
            replica.high_watermark(),
            20,
            "the check reports safe before node {id} has the events"
        );
    }
    assert_eq!(read(&nodes, group).await, numbers(0..20));
}

#[tokio::test(flavor = "multi_thread")]
async fn add_node_is_rejected_for_a_live_node() {
    let nodes = Nodes::start(|_| {}).await;
    let request = v1::AddNodeRequest { node_id: 2 };
    let refused = nodes.clients(0).cluster().add_node(request).await.unwrap_err();
    assert!(refused.message().contains("node 2 is alive and has its data"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_unsafe_to_stop_while_another_is_down() {
    let mut nodes = Nodes::start(|_| {}).await;
    create_in_small_segments(&nodes, 3).await;
    until_safe(&nodes, 0).await;
    until("node 2 being safe to stop", || async { check(&nodes, 0, 2).await.is_safe }).await;
    nodes.stop(2).await;
    // While the partition elects a leader, the check reports that instead.
    until("the partition needing node 2", || async {
        let health = check(&nodes, 0, 2).await;
        let mut texts = health.problems.iter().map(|problem| &problem.text);
        !health.is_safe && texts.any(|text| text.starts_with("orders/0 needs node 2"))
    })
    .await;
    let request = v1::CheckHealthRequest { without_node_id: 9 };
    let unknown = nodes.clients(0).cluster().check_health(request).await.unwrap_err();
    assert!(unknown.message().contains("there is no node 9"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_is_rejected_right_after_an_election() {
    // A new leader reports its followers' progress only after a few ticks. Long ticks put the
    // request inside that interval.
    let nodes = Nodes::start(|config| config.raft.tick_ms = 200).await;
    create_in_small_segments(&nodes, 3).await;
    let refused = recover(&nodes, 1).await.unwrap_err();
    assert!(refused.message().contains("the group has a leader"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn partition_without_a_majority_is_recovered_from_the_last_replica() {
    let mut nodes = Nodes::start(|_| {}).await;
    let group = create_in_small_segments(&nodes, 3).await;
    publish(&nodes, 0..5).await;
    let level = |nodes: &Nodes, index| nodes.replica(index, group).high_watermark() == 5;
    until("all replicas catching up", || async { (0..3).all(|index| level(&nodes, index)) }).await;
    let refused = recover(&nodes, 1).await.unwrap_err();
    assert!(refused.message().contains("majority of its replicas"), "{refused}");
    // Two of three replicas lose their directories, but their nodes stay in the cluster.
    for index in [1, 2] {
        nodes.stop(index).await;
        std::fs::remove_dir_all(nodes.group_dir(index, group)).unwrap();
    }
    for index in [1, 2] {
        nodes.run(index).await;
    }
    until("the remaining replica being found", || async {
        let found = recover(&nodes, 0).await;
        found.is_ok_and(|found| found.copies.iter().any(|copy| copy.end_offset == 5))
    })
    .await;
    until("the partition being recovered", || async { recover(&nodes, 1).await.is_ok() }).await;
    until_safe(&nodes, 0).await;
    assert_eq!(read(&nodes, group).await, numbers(0..5));
    publish(&nodes, 5..8).await;
    nodes.stop_all().await;
    nodes.run_all().await;
    assert_eq!(read(&nodes, group).await, numbers(0..8));
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_group_is_recovered_from_one_node() {
    let mut nodes = Nodes::start(|_| {}).await;
    create_in_small_segments(&nodes, 3).await;
    publish(&nodes, 0..5).await;
    for index in [1, 2] {
        nodes.stop(index).await;
        nodes.wipe(index);
    }
    let recover = || async {
        let request = v1::RecoverRequest { from_node_id: 1, ..Default::default() };
        nodes.clients(0).cluster().recover(request).await.is_ok()
    };
    until("the metadata being recovered", recover).await;
    until("a leader of the metadata group", || async {
        nodes.broker(0).node().metadata_leader() == 1
    })
    .await;
}
