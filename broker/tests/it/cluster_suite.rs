//! Several nodes that fail, move or disagree. `cargo test-cluster` runs these.

mod addresses;
mod any_node;
mod bad_disk;
mod balancing;
mod behind_retention;
mod bootstrap;
mod clocks;
mod compaction;
mod conditions;
mod console;
mod dedup;
mod directories;
mod durability;
mod empty_disks;
mod faults;
mod fencing;
mod findings;
mod fixed_space;
mod follower_fetch;
mod formats;
mod full_disk;
mod group_faults;
mod groups;
mod health;
mod jepsen;
mod kafka_transactions;
mod large_events;
mod leader_balance;
mod leader_epochs;
mod load_balancer;
mod logging;
mod lost_journals;
mod malformed_http2;
mod membership;
mod merged_health;
mod migration;
mod mirrors;
pub(crate) mod nodes;
mod open_files;
mod operator_commands;
mod ops_integration;
mod permissions;
mod process_faults;
pub(crate) mod processes;
mod publisher;
mod queues;
mod quiesce;
mod quorum;
mod reassignment;
mod recovery_from_store;
mod relay;
mod remote_reads;
mod remote_scrub;
mod repair;
mod replication;
mod restore;
mod restored_directories;
mod revocation;
mod rolling_replacement;
mod schema_validation;
mod services;
mod share_groups;
mod stale_end_offset;
mod stalling_disk;
mod startup_messages;
mod subject_permissions;
mod subscription_model;
mod tiering;
mod tls;
mod topic_lifecycle;
mod topic_settings;
mod truncation;
mod upgrade;

use std::collections::BTreeSet;

use highwater_proto::v1;
use v1::subscribe_response::Message as Response;

use self::nodes::{Nodes, index_of, stable_leaders};
use crate::harness::*;

/// Returns the leader of the first partition of "orders", as the first node reports it.
async fn reported_leader(nodes: &Nodes) -> u64 {
    let request = v1::TopicServiceGetRequest { name: "orders".into() };
    let topic = nodes.clients(0).topics().get(request).await.unwrap().into_inner().topic;
    topic.unwrap().partitions[0].leader
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_produce_fetch_trim_and_describe() {
    let nodes = Nodes::start(stable_leaders).await;
    let created = nodes.clients(0).create_topic("orders", 3).await;
    assert_eq!(created.replication_factor, 3);
    for partition in &created.partitions {
        assert_ne!(partition.state(), v1::PartitionState::UnderReplicated, "{created:?}");
    }
    let leaders: BTreeSet<u64> =
        created.partitions.iter().map(|partition| partition.leader).collect();
    assert_eq!(leaders.len(), 3, "leaders are spread: {created:?}");
    for index in 0..3 {
        let clients = nodes.clients(index);
        for partition in 0..3 {
            let ack = clients.publish("orders", partition, &["x"]).await;
            assert_eq!(ack.base_offset, i64::try_from(index).unwrap());
        }
    }
    for index in 0..3 {
        let clients = nodes.clients(index);
        for partition in 0..3 {
            let fetched = clients.fetch("orders", partition, start()).await.unwrap();
            assert_eq!(fetched.records.len(), 3);
        }
        // The description omits the offsets of a leader that responds too slowly.
        until("the description having all offsets", || async {
            let request = v1::TopicServiceGetRequest { name: "orders".into() };
            let topic = clients.topics().get(request).await.unwrap().into_inner().topic.unwrap();
            topic.partitions.iter().all(|partition| partition.high_watermark == 3)
        })
        .await;
    }
    for partition in 0..3 {
        let trim = v1::TopicServiceTrimRequest {
            name: "orders".into(),
            partition,
            to: position(v1::position::At::Offset(1)),
        };
        let trimmed = nodes.clients(0).topics().trim(trim).await.unwrap().into_inner();
        assert_eq!(trimmed.log_start_offset, 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_to_the_wrong_node_learn_the_leaders_address() {
    let nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let leader = reported_leader(&nodes).await;
    let index = index_of(leader);
    let address = nodes.broker(index).client_addr().to_string();
    let clients = nodes.clients((index + 1) % 3);
    let mut stream = clients.produce_stream(v1::ProduceInit::default()).await;
    stream.initialized().await;
    let message = v1::ProduceBatch {
        request_id: 1,
        topic: "orders".into(),
        batch: batch(&["x"]),
        ..Default::default()
    };
    stream.send_batch(message).await;
    let error = stream.failure(1).await;
    assert_eq!((error.reason.as_str(), error.retriable), ("NOT_LEADER", true));
    assert_eq!(error.metadata["leader_node_id"], leader.to_string());
    assert_eq!(error.metadata["leader_address"], address);
    let wanted = v1::SubscribePartition { topic: "orders".into(), ..Default::default() };
    let init = v1::SubscribeInit { partitions: vec![wanted], ..Default::default() };
    let mut subscription = clients.subscribe(init).await;
    match subscription.next().await.unwrap().unwrap() {
        Response::Redirect(redirect) => {
            assert_eq!((redirect.leader_node_id, redirect.leader_address), (leader, address));
        }
        other => panic!("expected a redirect, got {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_redirects_subscribers() {
    let nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let leader = reported_leader(&nodes).await;
    let index = index_of(leader);
    let wanted = v1::SubscribePartition { topic: "orders".into(), ..Default::default() };
    let init = v1::SubscribeInit { partitions: vec![wanted], ..Default::default() };
    let mut subscription = nodes.clients(index).subscribe(init).await;
    subscription.assigned().await;
    // One follower receives the request to transfer leadership to the other follower.
    let other = nodes.broker((index + 1) % 3).node().id();
    let transfer =
        v1::TransferLeadershipRequest { topic: "orders".into(), partition: 0, to_node_id: other };
    let moved = nodes.clients((index + 2) % 3).cluster().transfer_leadership(transfer).await;
    assert_eq!(moved.unwrap().into_inner().leader, other);
    match subscription.next().await.unwrap().unwrap() {
        Response::Redirect(_) => {}
        unexpected => panic!("expected a redirect, got {unexpected:?}"),
    }
    until("the new leader being known", || async { reported_leader(&nodes).await == other }).await;
    nodes.clients(index).publish("orders", 0, &["after"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_node_is_reported_while_the_others_serve() {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic("orders", 3).await;
    nodes.clients(0).publish("orders", 0, &["before"]).await;
    until("health", || async {
        let request = v1::GetHealthRequest {};
        nodes.clients(0).cluster().get_health(request).await.unwrap().into_inner().healthy
    })
    .await;
    let gone = nodes.broker(2).node().id();
    nodes.stop(2).await;
    until("health reporting the stopped node", || async {
        let request = v1::GetHealthRequest {};
        let health = nodes.clients(0).cluster().get_health(request).await.unwrap().into_inner();
        !health.healthy
            && health.dead_nodes == [gone]
            && health.leaderless_partitions == 0
            && health.under_replicated_partitions == 3
    })
    .await;
    for partition in 0..3 {
        nodes.clients(1).publish("orders", partition, &["after"]).await;
    }
}
