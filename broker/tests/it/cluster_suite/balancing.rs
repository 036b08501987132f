//! A cluster spreads its replicas, votes and leaders by itself, and replaces dead nodes.
//!
//! The first node is never stopped for long, and receives all requests.

use highwater_broker::cluster::FEATURE_LEVEL;
use highwater_broker::config::Config;
use highwater_proto::v1::balance_service_client::BalanceServiceClient;
use highwater_proto::v1::{self, GetBalanceResponse, MoveReason};
use highwater_storage::DiskSpace;
use tonic::transport::Channel;

use super::nodes::*;
use crate::harness::*;

const PARTITIONS: u32 = 4;
const HOUR_MS: u64 = 3_600_000;

fn disk_with_use(percent: u64) -> DiskSpace {
    DiskSpace { free_bytes: (100 - percent) << 30, total_bytes: 100 << 30 }
}

/// Configures three nodes that check often, and replace a node as soon as they notice its death.
fn prepare(change: impl Fn(&mut Config)) -> Nodes {
    let mut nodes = Nodes::prepare(|config| {
        stable_leaders(config);
        config.node_workers = Some(1);
        config.cluster_balance_check_ms = 100;
        config.cluster_replace_after_ms = 1_000;
        change(config);
    });
    (0..3).for_each(|index| nodes.set_space(index, disk_with_use(10)));
    nodes
}

/// Starts a node in each of `racks`, and creates "orders" once all have joined.
async fn start_in_racks(racks: &[&str]) -> Nodes {
    let mut nodes = prepare(|_| {});
    for (index, rack) in racks.iter().enumerate() {
        if index >= 3 {
            nodes.prepare_extra_node();
        }
        nodes.config(index).node.rack = (*rack).to_owned();
    }
    for index in 0..3 {
        nodes.run(index).await;
    }
    nodes.all_ready().await;
    for index in 3..racks.len() {
        nodes.run_until_ready(index).await;
    }
    create_orders(&nodes).await;
    settle(&nodes).await;
    nodes
}

async fn start_without_racks(count: usize) -> Nodes {
    start_in_racks(&vec![""; count]).await
}

fn events_of(partition: u32) -> Vec<String> {
    (0..10).map(|number| format!("{partition}:{number}")).collect()
}

async fn create_orders(nodes: &Nodes) {
    nodes.clients(0).create_topic("orders", PARTITIONS).await;
    for partition in 0..PARTITIONS {
        let events = events_of(partition);
        let events: Vec<&str> = events.iter().map(String::as_str).collect();
        nodes.clients(0).publish("orders", partition, &events).await;
    }
}

/// Waits until every replica of "orders" has all events, and reads them.
async fn assert_all_events(nodes: &Nodes) {
    let placement = placement(nodes, "orders");
    for (partition, (group, holders)) in
        (0..).zip(nodes.groups("orders").into_iter().zip(placement))
    {
        let events = events_of(partition);
        let is_complete = |node: &u64| {
            let replica = nodes.broker(index_of(*node)).node().replica(group);
            replica.is_some_and(|it| usize::try_from(it.high_watermark()) == Ok(events.len()))
        };
        until("complete replicas", || async { holders.iter().all(is_complete) }).await;
        assert_eq!(values(&nodes.fetch_partition(0, "orders", partition).await), events);
    }
}

/// Returns the sorted nodes of each partition, without those that a move is adding.
fn placement(nodes: &Nodes, topic: &str) -> Vec<Vec<u64>> {
    let view = nodes.broker(0).node().shared_view();
    let holders = view.topics.get(topic).unwrap().partitions.iter().map(|partition| {
        let mut holders: Vec<u64> = partition.replica_nodes().collect();
        holders.sort_unstable();
        holders
    });
    holders.collect()
}

/// Waits until the nodes from 1 on have these numbers of replicas of "orders".
async fn wait_for_counts(nodes: &Nodes, counts: &[usize]) {
    until(format!("{counts:?} replicas"), || async {
        let replicas = placement(nodes, "orders").concat();
        let count_on = |node: u64| replicas.iter().filter(|on| **on == node).count();
        (1..).zip(counts).all(|(node, count)| count_on(node) == *count)
    })
    .await;
}

fn balance(nodes: &Nodes) -> BalanceServiceClient<Channel> {
    BalanceServiceClient::new(nodes.clients(0).channel())
}

/// Returns the first report that meets a condition.
async fn report_with(
    nodes: &Nodes,
    what: &str,
    condition: impl Fn(&GetBalanceResponse) -> bool,
) -> GetBalanceResponse {
    let polling = async {
        loop {
            match balance(nodes).get_balance(v1::GetBalanceRequest::default()).await {
                Ok(report) if condition(report.get_ref()) => return report.into_inner(),
                Ok(_) => {}
                Err(status) => assert!(is_failover(&reason(&status)), "{status:?}"),
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    };
    soon(what, polling).await
}

async fn report_with_obstacle(nodes: &Nodes, text: &str) -> GetBalanceResponse {
    report_with(nodes, text, |report| report.obstacles.iter().any(|it| it.contains(text))).await
}

/// Waits until nothing is moving or planned, and nothing keeps the cluster from planning.
async fn settle(nodes: &Nodes) {
    let is_settled = |it: &GetBalanceResponse| {
        it.totals.is_empty() && it.obstacles.iter().all(|it| it.contains("within the last hour"))
    };
    report_with(nodes, "a balanced cluster", is_settled).await;
}

/// Returns the numbers of moves in progress and of planned ones.
fn moves_for(report: &GetBalanceResponse, reason: MoveReason) -> (u32, u32) {
    let total = report.totals.iter().find(|it| it.reason() == reason);
    total.map_or((0, 0), |it| (it.moving, it.planned))
}

async fn try_set_balance(nodes: &Nodes, is_on: bool) -> Result<(), tonic::Status> {
    let request = v1::SetBalanceRequest { is_on };
    balance(nodes).set_balance(request).await.map(drop)
}

/// Repeats the request, because the metadata leader may be changing.
async fn set_balance(nodes: &Nodes, is_on: bool) {
    until("the new mode", || async { try_set_balance(nodes, is_on).await.is_ok() }).await;
}

async fn drain(nodes: &Nodes, node_id: u64, duration_ms: u64) {
    let request = v1::DrainNodeRequest { node_id, duration_ms };
    until("the drain", || async { balance(nodes).drain_node(request).await.is_ok() }).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn growing_cluster_spreads_a_topic_and_leaves_pinned_partitions() {
    let mut nodes = start_without_racks(3).await;
    nodes.clients(0).create_topic("pinned", 2).await;
    for partition in 0..2 {
        let request = v1::ReassignPartitionRequest {
            topic: "pinned".into(),
            partition,
            node_ids: vec![1, 2, 3],
            ..Default::default()
        };
        // Balancing may change the partition's leader at the same time.
        until("the assignment", || async {
            nodes.clients(0).cluster().reassign_partition(request.clone()).await.is_ok()
        })
        .await;
    }
    nodes.join_extra_node().await;
    wait_for_counts(&nodes, &[3, 3, 3, 3]).await;
    settle(&nodes).await;
    assert_eq!(placement(&nodes, "pinned"), [[1, 2, 3]; 2]);
    assert_all_events(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_replaced_and_gets_replicas_when_it_returns() {
    let mut nodes = start_without_racks(4).await;
    nodes.stop(3).await;
    wait_for_counts(&nodes, &[4, 4, 4, 0]).await;
    assert_all_events(&nodes).await;
    until("the end of its membership", || async {
        nodes.broker(0).node().shared_view().nodes.len() == 3
    })
    .await;
    nodes.run_until_ready(3).await;
    wait_for_counts(&nodes, &[3, 3, 3, 3]).await;
    settle(&nodes).await;
    assert_all_events(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_topic_avoids_a_node_that_is_shutting_down() {
    let nodes = start_without_racks(4).await;
    nodes.broker(3).node().announce_stop();
    let numbers = std::cell::Cell::new(0);
    until("a topic without node 4", || async {
        let topic = format!("topic-{}", numbers.replace(numbers.get() + 1));
        nodes.clients(0).create_topic(&topic, PARTITIONS).await;
        !placement(&nodes, &topic).concat().contains(&4)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_not_replaced_while_balancing_is_off_or_during_its_maintenance() {
    let mut nodes = start_without_racks(4).await;
    let before = placement(&nodes, "orders");
    set_balance(&nodes, false).await;
    nodes.stop(3).await;
    let is_due = |it: &GetBalanceResponse| moves_for(it, MoveReason::Replacement) != (0, 0);
    let report = report_with(&nodes, "a due replacement", is_due).await;
    assert_eq!(report.moves, []);
    assert!(report.obstacles.iter().any(|it| it.contains("balancing is off")), "{report:?}");

    drain(&nodes, 4, HOUR_MS).await;
    set_balance(&nodes, true).await;
    let report = report_with_obstacle(&nodes, "the maintenance of node 4").await;
    assert_eq!(report.totals, []);
    assert_eq!(placement(&nodes, "orders"), before);

    drain(&nodes, 4, 0).await;
    wait_for_counts(&nodes, &[4, 4, 4, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_not_replaced_while_its_whole_rack_is_down() {
    let mut nodes = start_in_racks(&["a", "b", "c", "a"]).await;
    let before = placement(&nodes, "orders");
    nodes.stop(2).await;
    let report = report_with_obstacle(&nodes, "all of rack 'c' is down").await;
    assert_eq!(report.totals, []);
    assert_eq!(placement(&nodes, "orders"), before);

    let successor = nodes.prepare_extra_node();
    nodes.config(successor).node.rack = "c".into();
    nodes.run_until_ready(successor).await;
    wait_for_counts(&nodes, &[2, 4, 0, 2, 4]).await;
    assert_all_events(&nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_not_replaced_on_a_nearly_full_disk() {
    let mut nodes = start_without_racks(3).await;
    let full = nodes.prepare_extra_node();
    nodes.set_space(full, DiskSpace { free_bytes: 600 << 20, total_bytes: 4 << 30 });
    nodes.run_until_ready(full).await;
    nodes.stop(2).await;
    let report = report_with_obstacle(&nodes, "the space to stay below 80 % of its disk").await;
    assert_eq!(moves_for(&report, MoveReason::Replacement), (0, 0), "{report:?}");
    wait_for_counts(&nodes, &[4, 4, 4, 0]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn dead_node_is_replaced_on_a_large_disk_that_other_programs_have_nearly_filled() {
    let mut nodes = start_without_racks(3).await;
    let shared = nodes.prepare_extra_node();
    nodes.set_space(shared, disk_with_use(90));
    nodes.run_until_ready(shared).await;
    nodes.stop(2).await;
    wait_for_counts(&nodes, &[4, 4, 0, 4]).await;
}

/// Returns the metadata group's voters, once they meet a condition.
async fn voters_with(nodes: &Nodes, condition: impl Fn(&[u64]) -> bool) -> Vec<u64> {
    let polling = async {
        loop {
            let states =
                balance(nodes).list_node_states(v1::ListNodeStatesRequest::default()).await;
            let states = states.unwrap().into_inner().nodes.into_iter();
            let voters: Vec<u64> = states.filter(|it| it.is_voter).map(|it| it.node_id).collect();
            if condition(&voters) {
                return voters;
            }
            tokio::time::sleep(RETRY_BACKOFF).await;
        }
    };
    soon("the expected voters", polling).await
}

#[tokio::test(flavor = "multi_thread")]
async fn votes_spread_over_racks_and_pass_on_from_a_dead_node() {
    let mut nodes = start_in_racks(&["a", "b", "b", "b", "c"]).await;
    let is_spread = |voters: &[u64]| matches!(voters, [1, 2..=4, 5]);
    let dead = voters_with(&nodes, is_spread).await[1];
    set_balance(&nodes, false).await;
    nodes.stop(index_of(dead)).await;
    voters_with(&nodes, |voters| is_spread(voters) && voters[1] != dead).await;
    until("the end of the joint configuration", || async {
        nodes.running().all(|broker| broker.node().members().in_progress().is_empty())
    })
    .await;
    // Without the new voter, the metadata group would now have no majority.
    nodes.stop(4).await;
    set_balance(&nodes, true).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn drained_node_leads_nothing_until_its_maintenance_ends() {
    let mut nodes = start_without_racks(3).await;
    let led_by_third = |nodes: &Nodes| {
        let view = nodes.broker(0).node().shared_view();
        let leads = |group: &u64| view.leaders.get(group).is_some_and(|(node, _)| *node == 3);
        nodes.groups("orders").into_iter().filter(leads).count()
    };
    until("a leadership", || async { led_by_third(&nodes) > 0 }).await;
    drain(&nodes, 3, HOUR_MS).await;
    until("no leadership", || async { led_by_third(&nodes) == 0 }).await;
    nodes.stop(2).await;
    until("the node being down", || async { !nodes.broker(0).node().is_alive(3) }).await;
    nodes.run_until_ready(2).await;
    until("a healthy cluster", || is_safe(&nodes)).await;
    assert_eq!(led_by_third(&nodes), 0);
    drain(&nodes, 3, 0).await;
    until("a leadership", || async { led_by_third(&nodes) > 0 }).await;
}

/// Whether `cluster health --wait` would return.
async fn is_safe(nodes: &Nodes) -> bool {
    let health = nodes.clients(0).cluster().check_health(v1::CheckHealthRequest::default()).await;
    health.is_ok_and(|it| it.get_ref().is_safe)
}

/// The size of each partition of [`start_throttled`]. A throttle lets the first mebibyte pass.
const LARGE_PARTITION_BYTES: usize = 3_000_000;

/// Starts three nodes with two partitions of "orders" that take half an hour to move.
async fn start_throttled() -> Nodes {
    let mut nodes = prepare(|_| {});
    nodes.run_all().await;
    // Only the nodes that join have the limit, so the senders must learn it from them.
    nodes.config(0).cluster_move_bytes_per_second = 1_000;
    nodes.clients(0).create_topic("orders", 2).await;
    let value = "x".repeat(LARGE_PARTITION_BYTES / 6);
    for partition in [0, 1].repeat(6) {
        nodes.clients(0).publish("orders", partition, &[&value]).await;
    }
    nodes
}

/// Returns the nodes that the moves of "orders" for this reason add.
fn destinations(report: &GetBalanceResponse, reason: MoveReason) -> Vec<u64> {
    let moves = report.moves.iter().filter(|it| it.reason() == reason);
    let moves = moves.filter_map(|it| it.planned.as_ref()).filter(|it| it.topic == "orders");
    let added =
        moves.flat_map(|it| it.to_node_ids.iter().filter(|to| !it.from_node_ids.contains(to)));
    added.copied().collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn throttled_move_shows_its_progress_leaves_the_cluster_healthy_and_can_be_cancelled() {
    let mut nodes = start_throttled().await;
    nodes.join_extra_node().await;
    let is_moving = |it: &GetBalanceResponse| destinations(it, MoveReason::TopicSpread) == [4];
    let report = report_with(&nodes, "a move", is_moving).await;
    let largest = report.moves.iter().map(|it| it.bytes_left).max().unwrap();
    assert!((1_000_000..3_100_000).contains(&largest), "{report:?}");
    assert!(report.bytes_left >= largest && report.time_left_ms >= Some(largest), "{report:?}");
    until("a healthy cluster", || is_safe(&nodes)).await;

    set_balance(&nodes, false).await;
    let cancelled = balance(&nodes).cancel_moves(v1::CancelMovesRequest::default()).await.unwrap();
    assert_ne!(cancelled.get_ref().cancelled, 0);
    report_with(&nodes, "the end of all moves", |it| it.moves.is_empty()).await;
    assert_eq!(placement(&nodes, "orders"), [[1, 2, 3]; 2]);
    until("the deletion of the partial copy", || async {
        let is_gone = |group: &u64| !nodes.group_dir(3, *group).try_exists().unwrap();
        nodes.groups("orders").iter().all(is_gone)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn move_is_redirected_when_its_destination_dies() {
    let mut nodes = start_throttled().await;
    set_balance(&nodes, false).await;
    nodes.join_extra_node().await;
    nodes.join_extra_node().await;
    nodes.clients(0).cluster().remove_node(v1::RemoveNodeRequest { node_id: 3 }).await.unwrap();
    let targets = |it: &GetBalanceResponse| destinations(it, MoveReason::Removal);
    report_with(&nodes, "a move to node 4", |it| targets(it).contains(&4)).await;
    nodes.stop(3).await;
    report_with(&nodes, "the redirection", |it| targets(it) == [5, 5]).await;
}

/// Restarts the first three nodes with a higher feature level, and waits until the cluster has it.
async fn upgrade_founders(nodes: &mut Nodes, level: u32) {
    nodes.stop_all().await;
    for index in 0..3 {
        nodes.set_level(index, level);
        nodes.run(index).await;
    }
    nodes.all_ready().await;
    until("the finalized upgrade", || async {
        nodes.running().all(|broker| broker.node().feature_level() == level)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replaced_node_does_not_hold_up_an_upgrade() {
    let mut nodes = start_without_racks(4).await;
    nodes.stop(3).await;
    wait_for_counts(&nodes, &[4, 4, 4, 0]).await;
    upgrade_founders(&mut nodes, FEATURE_LEVEL + 1).await;
    assert!(nodes.broker(0).node().shared_view().removed_nodes.is_empty(), "it may return");
}
