//! A node whose wall clock is wrong works with the cluster time instead.

use std::time::Duration;

use highwater_broker::env::{Clock, SystemClock};
use highwater_client::{Client, NewTopic};

use super::kafka_transactions::{COORDINATOR, Cluster};
use super::nodes::*;
use crate::harness::*;
use crate::kafka::transactions::producer::*;

const HOUR_MS: i64 = 3_600_000;
const STAMPED: &str = "stamped";

async fn create_stamped_topic(nodes: &Nodes) -> Client {
    let client = nodes.client(0).await;
    let topic = NewTopic::new(STAMPED).config("message.timestamp.type", "LogAppendTime");
    client.admin().create_topic(topic).await.unwrap();
    nodes.wait_for_replicas(STAMPED).await;
    client
}

/// Returns by how many whole hours a time is ahead of the true time.
fn hours_ahead(time_ms: i64) -> i64 {
    (time_ms - SystemClock::new().wall_ms() + HOUR_MS / 2).div_euclid(HOUR_MS)
}

async fn stamps_in_hours_ahead(nodes: &Nodes) -> Vec<i64> {
    let records = nodes.fetch_all(0, STAMPED).await;
    records.iter().map(|it| hours_ahead(it.timestamp_ms)).collect()
}

async fn wait_for_clock_problems(nodes: &Nodes, expected: &[(u64, &str)]) {
    until(format!("the problems {expected:?}"), || async {
        let found = nodes.broker(0).node().nodes_problems().await;
        found.len() == expected.len()
            && found.iter().zip(expected).all(|(it, (id, text))| it.0 == *id && it.1.contains(text))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_clock_is_reported_and_does_not_age_new_events() {
    let nodes = Nodes::start(stable_leaders).await;
    nodes.clock(2).set_error_ms(-2 * HOUR_MS);
    let client = create_stamped_topic(&nodes).await;
    nodes.transfer(STAMPED, 0, 2).await;
    client.producer(STAMPED).build().send("fresh").await.unwrap().await.unwrap();
    assert_eq!(stamps_in_hours_ahead(&nodes).await, [0]);

    wait_for_clock_problems(&nodes, &[(3, "2 hours behind")]).await;
    for (index, value) in [0, 0, 1].into_iter().enumerate() {
        let (_, metrics) = http_get(nodes.broker(index).http_addr(), "/metrics").await;
        assert!(metrics.contains(&format!("\nhighwater_clock_doubted {value}\n")), "{index}");
    }
    nodes.clock(2).set_error_ms(0);
    wait_for_clock_problems(&nodes, &[]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_starts_with_a_fast_clock_publishes_no_schedule_early() {
    let mut nodes = Nodes::start(|config| config.schedules.partitions = 1).await;
    let producer = create_stamped_topic(&nodes).await.producer(STAMPED).build();
    producer.send_at(Duration::from_secs(24 * 3_600), "tomorrow").await.unwrap();
    nodes.stop(2).await;
    nodes.clock(2).set_error_ms(30 * 24 * HOUR_MS);
    nodes.run_all().await;
    nodes.transfer("__scheduled", 0, 2).await;
    // Schedules are published in the order of their times.
    producer.send_at(Duration::ZERO, "now").await.unwrap();
    until("an event", || async { !nodes.fetch_all(0, STAMPED).await.is_empty() }).await;
    assert_eq!(values(&nodes.fetch_all(0, STAMPED).await), ["now"]);
    wait_for_clock_problems(&nodes, &[(3, "30 days ahead")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_survives_a_coordinator_with_a_fast_clock() {
    let cluster = Cluster::start(3).await;
    let client = cluster.client.clone();
    let mut producer = Producer::init(&client, "billing", Protocol::Tv2).await;
    producer.write(0, "bill").await;
    let next = (cluster.leader(COORDINATOR, 0).await + 1) % 3;
    cluster.nodes.clock(next).set_error_ms(2 * HOUR_MS);
    cluster.nodes.transfer(COORDINATOR, 0, next).await;
    producer.end(COMMIT).await;
    assert_eq!(client.committed(0).await, ["bill"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn append_time_stamps_recover_after_a_single_node_had_a_fast_clock() {
    let mut nodes = Nodes::prepare(|config| config.node.seeds.clear());
    nodes.clock(0).set_error_ms(48 * HOUR_MS);
    nodes.run(0).await;
    nodes.all_ready().await;
    let producer = create_stamped_topic(&nodes).await.producer(STAMPED).build();
    producer.send("under the wrong clock").await.unwrap().await.unwrap();
    nodes.stop(0).await;
    nodes.clock(0).set_error_ms(0);
    nodes.run(0).await;
    producer.send("after the correction").await.unwrap().await.unwrap();
    assert_eq!(stamps_in_hours_ahead(&nodes).await, [48, 0]);
}
