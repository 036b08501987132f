//! The guarantees of each acks level while nodes are down, and across restarts.

use highwater_broker::Broker;
use highwater_proto::v1;
use v1::Acks;

use super::nodes::*;
use crate::harness::*;

#[tokio::test(flavor = "multi_thread")]
async fn every_acks_level_succeeds_with_one_node_down() {
    let mut nodes = Nodes::start(stable_leaders).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let group = nodes.groups("orders")[0];
    let leader = nodes.leader(group).await;
    nodes.stop((leader + 1) % 3).await;
    for (offset, acks) in (0..).zip([Acks::QuorumFsync, Acks::Quorum, Acks::Leader]) {
        let ack = nodes.produce(leader, "orders", acks, "x", 30_000).await.unwrap();
        assert_eq!((ack.base_offset, ack.reached()), (offset, acks));
        assert_eq!(ack.leader_epoch, nodes.status(leader, group).leader_epoch);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn quorum_acks_fail_with_two_nodes_down_and_acknowledged_events_survive() {
    // A leader without followers steps down after an election timeout. Make that long enough to
    // send requests while it still leads.
    let mut nodes = Nodes::start(|config| config.raft.tick_ms = 100).await;
    nodes.clients(0).create_topic("orders", 1).await;
    let group = nodes.groups("orders")[0];
    let leader = nodes.leader(group).await;
    let others = [(leader + 1) % 3, (leader + 2) % 3];
    let ack = nodes.produce(leader, "orders", Acks::QuorumFsync, "kept", 30_000).await.unwrap();
    assert_eq!(ack.base_offset, 0);
    for index in others {
        nodes.stop(index).await;
    }
    let mut rejected = Vec::new();
    for (acks, value) in [(Acks::Quorum, "quorum"), (Acks::QuorumFsync, "fsync")] {
        let refused = nodes.produce(leader, "orders", acks, value, 500).await.unwrap_err();
        let reason = refused.reason.as_str();
        assert!(["OUTCOME_UNKNOWN", "NOT_LEADER"].contains(&reason), "{refused:?}");
        // Only a batch rejected before the append is known not to be written.
        assert_eq!(refused.may_have_been_written, reason == "OUTCOME_UNKNOWN", "{refused:?}");
        assert!(refused.retriable);
        if reason == "NOT_LEADER" {
            rejected.push(value);
        }
    }
    match nodes.produce(leader, "orders", Acks::Leader, "leader", 500).await {
        Ok(ack) => assert_eq!(ack.reached(), Acks::Leader),
        Err(refused) => {
            assert_eq!(refused.reason, "NOT_LEADER");
            rejected.push("leader");
        }
    }
    assert_eq!(nodes.status(leader, group).high_watermark, 1, "nothing else is committed");
    until("stepping down", || async { !nodes.replica(leader, group).is_leader() }).await;
    let refused = nodes.produce(leader, "orders", Acks::Leader, "late", 500).await.unwrap_err();
    assert_eq!(refused.reason, "NOT_LEADER");
    rejected.push("late");
    nodes.run_all().await;
    let again = nodes.leader(group).await;
    let ack = nodes.produce(again, "orders", Acks::QuorumFsync, "after", 30_000).await.unwrap();
    let fetched = nodes.clients(again).fetch("orders", 0, start()).await.unwrap();
    let found = values(&fetched.records);
    assert_eq!(found.first().map(String::as_str), Some("kept"));
    assert_eq!(found.last().map(String::as_str), Some("after"));
    assert_eq!(found.len() as i64, ack.base_offset + 1);
    for value in ["quorum", "fsync", "leader", "late"] {
        let times = found.iter().filter(|found| *found == value).count();
        assert!(times <= 1, "{value} is stored {times} times: {found:?}");
        assert!(
            times == 0 || !rejected.contains(&value),
            "{value} was rejected but is stored: {found:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn events_survive_restarts_with_other_numbers_of_workers() {
    const PARTITIONS: u32 = 8;
    let dir = tempfile::tempdir().unwrap();
    let mut published = Vec::new();
    for workers in [2, 8, 1] {
        let mut config = quick_config(&dir);
        config.node_workers = Some(workers);
        let broker = Broker::start(config).await.unwrap();
        soon("readiness", broker.wait_ready()).await;
        let clients = Clients::connect(broker.client_addr());
        if published.is_empty() {
            clients.create_topic("orders", PARTITIONS).await;
        }
        let value = workers.to_string();
        published.push(record(&value).value);
        for partition in 0..PARTITIONS {
            clients.publish("orders", partition, &[&value]).await;
            let records = clients.fetch("orders", partition, start()).await.unwrap().records;
            let values: Vec<_> = records.into_iter().map(|it| it.value).collect();
            assert_eq!(values, published);
        }
        let (_, metrics) = http_get(broker.http_addr(), "/metrics").await;
        assert!(metrics.contains(&format!("highwater_replica_workers {workers}\n")));
        for stage in ["inbox", "append", "sync_wait", "sync", "respond"] {
            let name = format!("highwater_write_stage_seconds_count{{stage=\"{stage}\"}} ");
            assert_ne!(metrics.lines().find_map(|it| it.strip_prefix(&name)).unwrap(), "0");
        }
        soon("stopping", broker.stop()).await;
    }
}
