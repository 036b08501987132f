//! Idle Raft groups quiesce and wake on demand.

use highwater_client::{Client, NewTopic};

use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "quiet";
const PARTITIONS: u32 = 6;

async fn until_all_quiesced(nodes: &[Process]) {
    until("all replicas quiescing", || async {
        for node in nodes.iter().filter(|node| node.is_running()) {
            // The count excludes the metadata group, which never quiesces.
            if node.metric("highwater_replicas_asleep").await != Some(f64::from(PARTITIONS)) {
                return false;
            }
        }
        true
    })
    .await;
}

async fn publish(client: &Client, events: u32) {
    publish_in_turn(client, TOPIC, (0..events).map(|it| (format!("key-{it}"), "event"))).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quiesced_groups_wake_on_publish_and_on_leader_failure() {
    // Without node-level heartbeats, followers would sleep for 60 election timeouts, 72 seconds
    // here.
    let mut cluster =
        Processes::start(&["--set=raft.tick_ms=60", "--set=raft.election_ticks=20"]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(PARTITIONS)).await.unwrap();
    until_all_quiesced(&cluster.nodes).await;
    publish(&client, 50).await;
    until_all_quiesced(&cluster.nodes).await;

    // The paused leader's connections stay open, but it sends nothing.
    let paused = cluster.leader(&client, TOPIC, 0).await;
    cluster.nodes[paused].pause();
    publish(&client, 50).await;
    cluster.nodes[paused].resume();
    until_all_quiesced(&cluster.nodes).await;

    // The remaining replicas quiesce without the dead node, which catches up when it returns.
    let killed = cluster.leader(&client, TOPIC, 1).await;
    cluster.nodes[killed].kill();
    publish(&client, 50).await;
    until_all_quiesced(&cluster.nodes).await;
    cluster.run_all().await;
    publish(&client, 50).await;
    until_all_quiesced(&cluster.nodes).await;

    let found = read_all(&client, TOPIC).await;
    assert_eq!(found.iter().map(Vec::len).sum::<usize>(), 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn describing_a_topic_wakes_its_partitions_but_a_health_check_does_not() {
    // A node that a busy machine stalls for an election timeout would wake the groups.
    let cluster =
        Processes::start(&["--set=raft.tick_ms=60", "--set=raft.election_ticks=40"]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(PARTITIONS)).await.unwrap();
    publish(&client, 50).await;
    until_all_quiesced(&cluster.nodes).await;
    for _ in 0..20 {
        assert!(client.admin().health().await.unwrap().healthy);
        for node in &cluster.nodes {
            let asleep = node.metric("highwater_replicas_asleep").await;
            assert_eq!(asleep, Some(f64::from(PARTITIONS)));
        }
    }
    let topic = client.admin().get_topic(TOPIC).await.unwrap();
    assert_eq!(topic.partitions.iter().map(|partition| partition.high_watermark).sum::<i64>(), 50);
    until_all_quiesced(&cluster.nodes).await;
}
