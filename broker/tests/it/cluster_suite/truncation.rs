//! Recovery from a replica that lacks the last events. New events then reuse the lost offsets, and
//! no reader may skip them.

mod http;
mod transactions;

use futures::StreamExt;
use highwater_client::{Client, ConsumeError, Events};
use highwater_proto::v1;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestPartition;
use tokio::runtime::Runtime;

use super::nodes::*;
use super::publisher::publish_each;
use crate::harness::*;
use crate::kafka::KafkaConnection;
use crate::kafka::fetching::at;
use crate::kafka::offset_retention::commit_without_joining;

/// Three nodes with ten events in "orders", of which the first node has only five.
struct Scenario {
    nodes: Nodes,
    raft_group: u64,
}

impl Scenario {
    async fn start() -> Self {
        let mut nodes = Nodes::start(|config| {
            config.kafka.listen = Some("127.0.0.1:0".into());
            config.web.listen = Some("127.0.0.1:0".into());
            config.groups.offsets_partitions = 1;
        })
        .await;
        let raft_group = create_in_small_segments(&nodes, 3).await;
        // Creates the offsets topic while all nodes are up.
        let request = v1::FetchOffsetsRequest { group: "billing".into() };
        _ = nodes.clients(0).groups().fetch_offsets(request).await;
        publish(&nodes, "kept", 0..5).await;
        until("the first node having the records", || async {
            nodes.replica(0, raft_group).high_watermark() == 5
        })
        .await;
        nodes.stop(0).await;
        publish(&nodes, "lost", 5..10).await;
        Self { nodes, raft_group }
    }

    /// Destroys the two complete replicas, and recovers from the first node.
    async fn recover(&mut self) {
        let Self { nodes, raft_group } = self;
        nodes.stop_all().await;
        for index in [1, 2] {
            std::fs::remove_dir_all(nodes.group_dir(index, *raft_group)).unwrap();
        }
        for index in 0..3 {
            nodes.run(index).await;
        }
        until("the partition being recovered", || async {
            let request =
                v1::RecoverRequest { topic: "orders".into(), partition: 0, from_node_id: 1 };
            nodes.clients(0).cluster().recover(request).await.is_ok()
        })
        .await;
        until("the recovery being complete", || async {
            let health =
                nodes.clients(0).cluster().check_health(v1::CheckHealthRequest::default()).await;
            health.is_ok_and(|health| health.get_ref().is_safe)
        })
        .await;
    }

    async fn publish_new(&self) {
        publish(&self.nodes, "new", 5..12).await;
    }

    fn servers(&mut self) -> String {
        [1, 2, 0].map(|index| self.nodes.config(index).listen.client.clone()).join(",")
    }

    async fn connect_to_leader(&self) -> (KafkaConnection, i32) {
        let leader = self.nodes.leader(self.raft_group).await;
        let epoch = self.nodes.replica(leader, self.raft_group).leader_epoch();
        let conn = KafkaConnection::connect(self.nodes.broker(leader).kafka_addr().unwrap()).await;
        (conn, epoch.try_into().unwrap())
    }
}

async fn publish(nodes: &Nodes, name: &str, offsets: std::ops::Range<i64>) {
    let values = offsets.clone().map(|offset| format!("{name} {offset}"));
    assert_eq!(publish_each(nodes, values).await, Vec::from_iter(offsets));
}

fn new_values() -> Vec<String> {
    (5..12).map(|offset| format!("new {offset}")).collect()
}

async fn subscribe_and_read_ten(servers: String) -> Events {
    let client = Client::builder().servers(servers).connect().await.unwrap();
    let mut events = client.consumer("orders").subscribe().await.unwrap();
    assert_eq!(take(&mut events, 10).await[9], "lost 9");
    events
}

async fn take(events: &mut Events, count: usize) -> Vec<String> {
    let values = events.take(count).map(|event| event.unwrap().value_str().unwrap().to_owned());
    soon("events", values.collect()).await
}

async fn expect_truncation(events: &mut Events) {
    loop {
        match soon("the truncation", events.next()).await.unwrap() {
            Err(ConsumeError::Stalled { .. }) => {}
            Err(ConsumeError::Truncated { position: 10, truncated_to: 5, .. }) => break,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(events.position(0), Some(5));
}

#[tokio::test(flavor = "multi_thread")]
async fn subscription_beyond_the_new_end_resumes_at_the_truncation_point() {
    let mut scenario = Scenario::start().await;
    let mut events = subscribe_and_read_ten(scenario.servers()).await;
    scenario.recover().await;
    expect_truncation(&mut events).await;
    scenario.publish_new().await;
    assert_eq!(take(&mut events, 7).await, new_values());
}

#[test]
fn subscription_that_returns_after_the_log_has_grown_past_it_rereads_those_offsets() {
    let cluster = Runtime::new().unwrap();
    // This runtime runs only within `block_on`, so the consumer is suspended during the recovery.
    let consumer = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let mut scenario = cluster.block_on(Scenario::start());
    let mut events = consumer.block_on(subscribe_and_read_ten(scenario.servers()));
    cluster.block_on(scenario.recover());
    cluster.block_on(scenario.publish_new());
    consumer.block_on(expect_truncation(&mut events));
    assert_eq!(consumer.block_on(take(&mut events, 7)), new_values());
    cluster.block_on(scenario.nodes.stop_all());
}

#[tokio::test(flavor = "multi_thread")]
async fn committed_offsets_beyond_the_truncation_are_rewound_once() {
    let mut scenario = Scenario::start().await;
    let client = Client::builder().servers(scenario.servers()).connect().await.unwrap();
    let read = async |group: &str, count: usize| {
        let mut events = client.consumer("orders").group(group).subscribe().await.unwrap();
        let values = events.by_ref().take(count);
        let values = values.map(|event| event.unwrap().value_str().unwrap().to_owned());
        let values: Vec<String> = soon("events", values.collect()).await;
        events.commit().await.unwrap();
        events.close().await;
        values
    };
    read("ahead", 10).await;
    read("behind", 4).await;
    scenario.recover().await;
    scenario.publish_new().await;
    assert_eq!(read("behind", 1).await, ["kept 4"]);
    assert_eq!(read("ahead", 3).await, new_values()[..3]);
    // A new coordinator must not apply the recovery again.
    scenario.nodes.stop_all().await;
    scenario.nodes.run_all().await;
    assert_eq!(read("ahead", 4).await, new_values()[3..]);
}

#[tokio::test(flavor = "multi_thread")]
async fn running_group_member_receives_new_events_at_reused_offsets() {
    let mut scenario = Scenario::start().await;
    let client = Client::builder().servers(scenario.servers()).connect().await.unwrap();
    let mut events = client.consumer("orders").group("billing").subscribe().await.unwrap();
    soon("the old events", events.by_ref().take(10).count()).await;
    events.commit().await.unwrap();
    scenario.recover().await;
    scenario.publish_new().await;
    let mut values = std::collections::BTreeMap::new();
    while !values.contains_key(&11) {
        match soon("the new events", events.next()).await.unwrap() {
            Ok(event) => _ = values.insert(event.offset, event.value_str().unwrap().to_owned()),
            Err(error) => assert!(error.is_retriable(), "{error}"),
        }
    }
    assert_eq!(values.into_values().collect::<Vec<_>>(), new_values());
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_client_is_fenced_and_finds_where_its_epoch_ends() {
    let mut scenario = Scenario::start().await;
    let (mut conn, old) = scenario.connect_to_leader().await;
    let producer = conn.producer_id().await;
    assert_eq!(conn.produce_as(producer, 0).await, (0, 10));
    assert_eq!(conn.epoch_end(4, old, old).await, (0, old, 11));
    scenario.recover().await;
    scenario.publish_new().await;
    let (mut conn, new) = scenario.connect_to_leader().await;
    let mut fetch = async |partition| conn.fetch_with(1, 1 << 20, vec![partition]).await.remove(0);
    assert_eq!(fetch(at(0, 10).with_current_leader_epoch(old)).await.error_code, 74);
    let diverged = fetch(at(0, 10).with_last_fetched_epoch(old)).await;
    assert_eq!((diverged.error_code, diverged.diverging_epoch.end_offset), (0, 5));
    assert!(diverged.records.unwrap().is_empty());
    let kept = diverged.diverging_epoch.epoch;
    let valid = fetch(at(0, 5).with_current_leader_epoch(new).with_last_fetched_epoch(kept)).await;
    assert!(valid.diverging_epoch.end_offset == -1 && !valid.records.unwrap().is_empty());
    assert_eq!(conn.epoch_end(4, new, old).await, (0, kept, 5));
    assert_eq!(conn.epoch_end(2, new, old).await, (0, kept, 5), "as librdkafka requests it");
    assert_eq!(conn.epoch_end(4, new, new).await, (0, new, 12));
    assert_eq!(conn.epoch_end(4, new, new + 1).await, (0, -1, -1));
    assert_eq!(conn.epoch_end(4, new + 1, old).await.0, 6, "this node may be deposed");
    assert_eq!(conn.produce_as(producer, 1).await, (0, 12), "the recovery lost this producer");
    // The equivalent gRPC request works at any node, which forwards it to the leader.
    for index in 0..3 {
        let servers = scenario.nodes.config(index).listen.client.clone();
        let admin = Client::builder().servers(servers).connect().await.unwrap().admin();
        let old = old.try_into().unwrap();
        assert_eq!(admin.truncated_to("orders", 0, 10, old).await.unwrap(), Some(5));
        assert_eq!(admin.truncated_to("orders", 0, 5, old).await.unwrap(), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn late_commit_of_a_truncated_offset_is_clamped_to_the_truncation_point() {
    let mut scenario = Scenario::start().await;
    let (_, old) = scenario.connect_to_leader().await;
    scenario.recover().await;
    scenario.publish_new().await;
    let (_, new) = scenario.connect_to_leader().await;
    let admin = Client::builder().servers(scenario.servers()).connect().await.unwrap().admin();
    let nodes = &scenario.nodes;
    for (offset, epoch, stored) in [(10, old, 5), (3, old, 3), (10, new, 10), (11, -1, 11)] {
        until("the commit", || async {
            let coordinator = nodes.leader(nodes.groups("__consumer_offsets")[0]).await;
            let mut conn =
                KafkaConnection::connect(nodes.broker(coordinator).kafka_addr().unwrap()).await;
            let partition = OffsetCommitRequestPartition::default()
                .with_committed_offset(offset)
                .with_committed_leader_epoch(epoch);
            commit_without_joining(&mut conn, "billing", partition).await == 0
        })
        .await;
        assert_eq!(admin.group_offsets("billing").await.unwrap()[0].offset, stored, "{epoch}");
    }
}
