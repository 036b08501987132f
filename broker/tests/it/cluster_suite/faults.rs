//! Processes are killed and stopped under load. No acknowledged event is lost or duplicated, and
//! each key keeps its order.

use std::collections::BTreeMap;

use highwater_client::{Ack, Client, NewTopic, Producer, SendError, Ticket};

use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "orders";
const KEYS: u32 = 16;

/// Publishes numbered events and keeps their tickets.
struct Publisher {
    producer: Producer,
    next: u32,
    tickets: Vec<(u32, Ticket)>,
}

impl Publisher {
    fn new(client: &Client) -> Self {
        Self { producer: client.producer(TOPIC).build(), next: 0, tickets: Vec::new() }
    }

    /// Queues `events` events, yielding after every tenth so that some are in flight during a
    /// fault.
    async fn publish(&mut self, events: u32) {
        for _ in 0..events {
            let (number, key) = (self.next, format!("key-{}", self.next % KEYS));
            self.next += 1;
            let ticket = soon(
                "room in the producer's buffer",
                self.producer.send((key, number.to_string())),
            );
            self.tickets.push((number, ticket.await.unwrap()));
            if number.is_multiple_of(10) {
                tokio::task::yield_now().await;
            }
        }
    }

    /// Closes the producer and returns the outcome of each event.
    async fn outcomes(self) -> BTreeMap<u32, Result<Ack, SendError>> {
        let _ = soon("the producer closing", self.producer.close()).await;
        let mut outcomes = BTreeMap::new();
        for (number, ticket) in self.tickets {
            outcomes.insert(number, soon("a response", ticket).await);
        }
        outcomes
    }

    /// Returns the outcome of each event, after asserting that all were acknowledged and can be
    /// read.
    async fn assert_all_acknowledged(
        self,
        client: &Client,
    ) -> BTreeMap<u32, Result<Ack, SendError>> {
        let outcomes = self.outcomes().await;
        let failed: Vec<_> = outcomes.iter().filter(|(_, outcome)| outcome.is_err()).collect();
        assert!(failed.is_empty(), "every event is acknowledged in the end: {failed:?}");
        assert_log_matches(client, &outcomes).await;
        outcomes
    }
}

async fn create_topic(client: &Client) {
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(3)).await.unwrap();
}

/// Asserts that the topic's content matches the outcomes.
async fn assert_log_matches(client: &Client, outcomes: &BTreeMap<u32, Result<Ack, SendError>>) {
    let partitions = read_all(client, TOPIC).await;
    let mut found = BTreeMap::new();
    for (partition, records) in (0_u32..).zip(&partitions) {
        let mut last_of_key: BTreeMap<&str, u32> = BTreeMap::new();
        for (position, (offset, key, value)) in records.iter().enumerate() {
            assert_eq!(*offset, position as i64, "offsets are dense");
            let number: u32 = value.parse().unwrap();
            assert_eq!(*key, format!("key-{}", number % KEYS));
            let before = last_of_key.insert(key, number);
            assert!(before.is_none_or(|before| before < number), "{number} after {before:?}");
            let twice = found.insert(number, (partition, *offset));
            assert_eq!(twice, None, "event {number} is stored twice");
        }
    }
    for (number, outcome) in outcomes {
        match outcome {
            Ok(ack) => {
                assert_eq!(found.get(number), Some(&(ack.partition, ack.offset)), "event {number}");
            }
            Err(error) if !error.may_have_been_written() => {
                assert_eq!(found.get(number), None, "event {number}: {error}");
            }
            Err(_) => {}
        }
    }
    assert!(
        found.keys().all(|number| outcomes.contains_key(number)),
        "the topic holds only published events"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn killing_a_leader_under_load_loses_nothing() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_topic(&client).await;
    let mut publisher = Publisher::new(&client);
    publisher.publish(500).await;
    for partition in 0..2 {
        let leader = cluster.leader(&client, TOPIC, partition).await;
        publisher.publish(300).await;
        cluster.nodes[leader].kill();
        publisher.publish(500).await;
        until("another leader", || async {
            cluster.leader(&client, TOPIC, partition).await != leader
        })
        .await;
        publisher.publish(300).await;
        cluster.run_all().await;
    }
    let outcomes = publisher.assert_all_acknowledged(&client).await;
    let duplicates = outcomes.values().flatten().filter(|ack| ack.duplicate).count();
    println!("{} events, {duplicates} of them deduplicated", outcomes.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn stopping_node_transfers_leadership_and_exits_with_0() {
    // Without a leadership transfer, no election would start for over a minute and the producer
    // would time out.
    let mut cluster =
        Processes::start(&["--set=raft.tick_ms=200", "--set=raft.election_ticks=400"]).await;
    let client = cluster.client().await;
    create_topic(&client).await;
    let leader = cluster.leader(&client, TOPIC, 0).await;
    let mut publisher = Publisher::new(&client);
    publisher.publish(300).await;
    cluster.nodes[leader].terminate();
    publisher.publish(300).await;
    assert_eq!(cluster.nodes[leader].wait_exit().await.code(), Some(0));
    publisher.publish(300).await;
    publisher.assert_all_acknowledged(&client).await;
    let logged = cluster.nodes[leader].log_output();
    assert!(!logged.contains("before all leaderships were transferred"), "{logged}");
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_events_survive_killing_and_stopping_all_nodes() {
    let mut cluster = Processes::start(&["--set=node.shutdown_ms_max=1000"]).await;
    let client = cluster.client().await;
    create_topic(&client).await;
    let mut publisher = Publisher::new(&client);
    publisher.publish(600).await;
    publisher.producer.flush().await.unwrap();
    // Some of these are in flight when all nodes die. The client retries until they are back.
    publisher.publish(600).await;
    for node in &mut cluster.nodes {
        node.kill();
    }
    cluster.run_all().await;
    publisher.publish(100).await;
    let outcomes = publisher.outcomes().await;
    let acknowledged = outcomes.values().filter(|outcome| outcome.is_ok()).count();
    assert!(acknowledged >= 600);
    assert_log_matches(&client, &outcomes).await;
    let before = read_all(&client, TOPIC).await;
    for node in &cluster.nodes {
        node.terminate();
    }
    for node in &mut cluster.nodes {
        assert_eq!(node.wait_exit().await.code(), Some(0));
    }
    cluster.run_all().await;
    assert_eq!(read_all(&client, TOPIC).await, before, "the records are unchanged");
    assert_log_matches(&client, &outcomes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_joins_and_another_leaves_while_coordinator_and_leader_are_killed() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_topic(&client).await;
    let mut publisher = Publisher::new(&client);
    publisher.publish(500).await;
    cluster.join_extra_node().await;
    let leaves = cluster.leader(&client, TOPIC, 0).await;
    let id = leaves as u64 + 1;
    client.admin().remove_node(id).await.unwrap();
    for round in 0..4 {
        let info = client.admin().cluster_info().await;
        let coordinator = info.ok().and_then(|info| info.metadata_leader);
        let index = match (round % 2, coordinator) {
            (0, Some(coordinator)) => usize::try_from(coordinator - 1).unwrap(),
            _ => cluster.leader(&client, TOPIC, 1).await,
        };
        // The node being removed may already have exited.
        if index == leaves {
            continue;
        }
        cluster.nodes[index].kill();
        publisher.publish(200).await;
        cluster.nodes[index].run();
        cluster.nodes[index].ready().await;
        publisher.publish(100).await;
    }
    until("the node having left", || async {
        let info = client.admin().cluster_info().await;
        info.is_ok_and(|info| info.removed_nodes == [id])
    })
    .await;
    let status = cluster.nodes[leaves].wait_exit().await;
    assert_eq!(status.code(), Some(2));
    assert!(cluster.nodes[leaves].log_output().contains("was removed from the cluster"));
    publisher.publish(300).await;
    publisher.assert_all_acknowledged(&client).await;
    let topic = client.admin().get_topic(TOPIC).await.unwrap();
    for partition in topic.partitions {
        assert!(partition.replicas.len() == 3 && !partition.replicas.contains(&id));
    }
    // If restarted, the removed node exits without triggering an election.
    let epochs = async || {
        let topic = client.admin().get_topic(TOPIC).await.unwrap();
        topic.partitions.iter().map(|partition| partition.epoch).collect::<Vec<_>>()
    };
    let before = epochs().await;
    cluster.nodes[leaves].run();
    assert_eq!(cluster.nodes[leaves].wait_exit().await.code(), Some(2));
    assert_eq!(epochs().await, before, "the removed node must not cause an election");
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_restart_under_load_causes_no_loss_or_error() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_topic(&client).await;
    let mut publisher = Publisher::new(&client);
    for index in [0, 1, 2, 0] {
        publisher.publish(300).await;
        cluster.nodes[index].terminate();
        publisher.publish(300).await;
        assert_eq!(cluster.nodes[index].wait_exit().await.code(), Some(0));
        publisher.publish(300).await;
        cluster.run_all().await;
    }
    publisher.assert_all_acknowledged(&client).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn health_reports_each_dead_node_in_one_line() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    healthy(&client).await;
    let expect_problem = async |dead_nodes: usize, impact: &str| {
        until(impact, || async {
            let health = client.admin().health().await;
            health.is_ok_and(|health| {
                let is_line = |it: &String| it.contains("unreachable since") && it.contains(impact);
                health.problems.len() == dead_nodes && health.problems.iter().all(is_line)
            })
        })
        .await;
    };
    cluster.nodes[2].kill();
    expect_problem(1, "still work on all partitions").await;
    cluster.nodes[1].kill();
    expect_problem(2, "No partition is available, and topics and users cannot be changed").await;
    cluster.run_all().await;
    healthy(&client).await;
}
