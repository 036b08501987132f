//! Three nodes in one process: request forwarding, redirects and leadership transfers.

mod addresses;
mod bad_disk;
mod behind_retention;
mod bootstrap;
mod clocks;
mod compaction;
mod conditions;
mod console;
mod dedup;
mod directories;
mod durability;
mod faults;
mod fencing;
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
mod logging;
mod malformed_http2;
mod membership;
mod nodes;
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
mod repair;
mod replication;
mod restore;
mod revocation;
mod rolling_replacement;
mod schema_validation;
mod services;
mod share_groups;
mod stale_end_offset;
mod startup_messages;
mod subject_permissions;
mod tls;
mod topic_lifecycle;
mod topic_settings;
mod truncation;
mod upgrade;

use std::collections::BTreeSet;

use highwater_broker::Broker;
use highwater_broker::config::Config;
use highwater_proto::v1;
use highwater_testing::free_address;
use tempfile::TempDir;
use v1::subscribe_response::Message as Response;

use crate::harness::*;

struct ThreeNodes {
    brokers: Vec<Broker>,
    _dirs: Vec<TempDir>,
}

impl ThreeNodes {
    async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    async fn start_with(change: impl Fn(&mut Config)) -> Self {
        // Seed addresses must be known before any node binds them.
        let seeds: Vec<String> = (0..3).map(|_| free_address()).collect();
        let dirs: Vec<TempDir> = (0..3).map(|_| tempfile::tempdir().unwrap()).collect();
        let mut brokers = Vec::new();
        for (dir, seed) in dirs.iter().zip(&seeds) {
            let mut config = quick_config(dir);
            config.raft.tick_ms = 30;
            config.node.seeds = seeds.clone();
            config.listen.internal = seed.clone();
            change(&mut config);
            brokers.push(Broker::start(config).await.unwrap());
        }
        for broker in &brokers {
            soon("readiness", broker.wait_ready()).await;
        }
        Self { brokers, _dirs: dirs }
    }

    fn clients(&self, index: usize) -> Clients {
        Clients::connect(self.brokers[index].client_addr())
    }

    /// Returns a node's index in `brokers`.
    fn index_of(&self, node: u64) -> usize {
        self.brokers.iter().position(|broker| broker.node().id() == node).unwrap()
    }

    async fn leader_of(&self, topic: &str, partition: usize) -> u64 {
        let request = v1::TopicServiceGetRequest { name: topic.to_owned() };
        let topic = self.clients(0).topics().get(request).await.unwrap().into_inner().topic;
        topic.unwrap().partitions[partition].leader
    }

    async fn stop(self) {
        let stopping = self.brokers.iter().map(Broker::stop);
        soon("stopping", futures::future::join_all(stopping)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn any_node_serves_produce_fetch_trim_and_describe() {
    let three = ThreeNodes::start_with(nodes::stable_leaders).await;
    let created = three.clients(0).create_topic("orders", 3).await;
    assert_eq!(created.replication_factor, 3);
    let leaders: BTreeSet<u64> =
        created.partitions.iter().map(|partition| partition.leader).collect();
    assert_eq!(leaders.len(), 3, "leaders are spread: {created:?}");
    for index in 0..3 {
        let clients = three.clients(index);
        for partition in 0..3 {
            let ack = clients.publish("orders", partition, &["x"]).await;
            assert_eq!(ack.base_offset, i64::try_from(index).unwrap());
        }
    }
    for index in 0..3 {
        let clients = three.clients(index);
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
        let trimmed = three.clients(0).topics().trim(trim).await.unwrap().into_inner();
        assert_eq!(trimmed.log_start_offset, 1);
    }
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn streams_to_the_wrong_node_learn_the_leaders_address() {
    let three = ThreeNodes::start().await;
    three.clients(0).create_topic("orders", 1).await;
    let leader = three.leader_of("orders", 0).await;
    let index = three.index_of(leader);
    let address = three.brokers[index].client_addr().to_string();
    let clients = three.clients((index + 1) % 3);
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
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_transfer_redirects_subscribers() {
    let three = ThreeNodes::start().await;
    three.clients(0).create_topic("orders", 1).await;
    let leader = three.leader_of("orders", 0).await;
    let index = three.index_of(leader);
    let wanted = v1::SubscribePartition { topic: "orders".into(), ..Default::default() };
    let init = v1::SubscribeInit { partitions: vec![wanted], ..Default::default() };
    let mut subscription = three.clients(index).subscribe(init).await;
    subscription.assigned().await;
    // One follower receives the request to transfer leadership to the other follower.
    let other = three.brokers[(index + 1) % 3].node().id();
    let transfer =
        v1::TransferLeadershipRequest { topic: "orders".into(), partition: 0, to_node_id: other };
    let moved = three.clients((index + 2) % 3).cluster().transfer_leadership(transfer).await;
    assert_eq!(moved.unwrap().into_inner().leader, other);
    match subscription.next().await.unwrap().unwrap() {
        Response::Redirect(_) => {}
        unexpected => panic!("expected a redirect, got {unexpected:?}"),
    }
    until("the new leader being known", || async { three.leader_of("orders", 0).await == other })
        .await;
    three.clients(index).publish("orders", 0, &["after"]).await;
    three.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_node_is_reported_while_the_others_serve() {
    let mut three = ThreeNodes::start().await;
    three.clients(0).create_topic("orders", 3).await;
    three.clients(0).publish("orders", 0, &["before"]).await;
    until("health", || async {
        let request = v1::GetHealthRequest {};
        three.clients(0).cluster().get_health(request).await.unwrap().into_inner().healthy
    })
    .await;
    let stopped = three.brokers.remove(2);
    let gone = stopped.node().id();
    soon("stopping", stopped.stop()).await;
    drop(stopped);
    until("health reporting the stopped node", || async {
        let request = v1::GetHealthRequest {};
        let health = three.clients(0).cluster().get_health(request).await.unwrap().into_inner();
        !health.healthy
            && health.dead_nodes == [gone]
            && health.leaderless_partitions == 0
            && health.under_replicated_partitions == 3
    })
    .await;
    for partition in 0..3 {
        three.clients(1).publish("orders", partition, &["after"]).await;
    }
    three.stop().await;
}
