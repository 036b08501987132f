//! Leadership returns to a restarted node only once the whole node is ready.

use super::nodes::{Nodes, create_in_small_segments, stable_leaders};
use super::publisher::Publisher;
use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn node_that_is_catching_up_on_one_topic_leads_no_other() {
    let mut nodes = Nodes::start(|config| {
        stable_leaders(config);
        config.cluster.leader_balance_ms = 10;
    })
    .await;
    create_in_small_segments(&nodes, 3).await;
    nodes.clients(0).create_topic("idle", 3).await;
    nodes.wait_for_replicas("idle").await;
    let idle = nodes.groups("idle");
    nodes.stop(2).await;
    let (mut publisher, value) = (Publisher::new(&nodes, "orders").await, "x".repeat(500_000));
    for _ in 0..40 {
        publisher.send(&nodes, None, &value).await;
    }
    nodes.run(2).await;
    let node = nodes.broker(2).node();
    let leads =
        |group: &u64| node.shared_view().leaders.get(group).is_some_and(|it| it.0 == node.id());
    until("the preferred leader", || async { idle.iter().any(leads) }).await;
    assert!(nodes.checks(2).contains("ok sync"), "{}", nodes.checks(2));
}
