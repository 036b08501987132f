//! Nodes that start on an old copy of their data directory (ADR 129).

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use highwater_client::{Client, NewTopic};
use highwater_storage::{HardStateJournal, RealDisk, Runs};

use super::nodes::*;
use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "orders";

fn copy_dir(from: &Path, to: &Path) {
    assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
}

/// Returns the runs in the journal of a node, which may be running.
fn stored_runs(data_dir: &Path) -> Runs {
    let copy = tempfile::tempdir().unwrap();
    for name in ["hard-state-a.journal", "hard-state-b.journal"] {
        std::fs::copy(data_dir.join(name), copy.path().join(name)).unwrap();
    }
    let opened = HardStateJournal::open(Arc::new(RealDisk::new()), copy.path());
    opened.map(|(journal, _)| journal.runs()).unwrap_or_default()
}

/// Publishes to `topic` until `peer` has stored that the node of `snapshot` is past it.
async fn publish_past(snapshot: &Path, client: &Client, topic: &str, peer: &Process) {
    let point = stored_runs(snapshot).own.pop().unwrap();
    let producer = client.producer(topic).build();
    until("a peer storing later progress", async || {
        producer.send(("key", "value")).await.unwrap().await.unwrap();
        let mut known = stored_runs(&peer.data_dir).peers.into_values().flatten();
        known.any(|run| run.id == point.id && run.progress > point.progress)
    })
    .await;
}

/// Copies a running node's directory, as a disk snapshot does.
async fn take_snapshot(node: &Process) -> PathBuf {
    until("the run being stored", async || !stored_runs(&node.data_dir).own.is_empty()).await;
    let snapshot = node.data_dir.with_extension("snapshot");
    node.pause();
    copy_dir(&node.data_dir, &snapshot);
    node.resume();
    snapshot
}

fn restore(node: &Process, snapshot: &Path) {
    std::fs::remove_dir_all(&node.data_dir).unwrap();
    std::fs::rename(snapshot, &node.data_dir).unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_of_the_current_run_forms_no_majority_and_is_rebuilt() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    healthy(&client).await;
    let snapshot = take_snapshot(&cluster.nodes[0]).await;
    // The snapshot has no replica of this topic.
    client.admin().create_topic(NewTopic::new("later").partitions(1)).await.unwrap();
    publish_past(&snapshot, &client, "later", &cluster.nodes[1]).await;
    cluster.nodes[1].kill();
    // Only the first and the third node have these events.
    publish_large(&client, TOPIC, 2).await;
    let acknowledged = [read_all(&client, TOPIC).await, read_all(&client, "later").await];
    cluster.nodes[0].kill();
    cluster.nodes[2].kill();

    restore(&cluster.nodes[0], &snapshot);
    cluster.nodes[0].run();
    cluster.nodes[1].run();
    until("the node reporting its directory", async || {
        cluster.nodes[0].http_response("/readyz?verbose").await.contains("old copy")
    })
    .await;
    cluster.nodes[2].run();
    healthy(&client).await;
    for (topic, events) in [TOPIC, "later"].into_iter().zip(acknowledged) {
        cluster.make_leader(&client, topic, 0).await;
        assert_eq!(read_all(&client, topic).await, events);
    }
}

/// Returns a cluster in which the second node is stopped, and has last run on a copy of its
/// directory. Only that copy and the first node have the topic's event.
async fn cluster_after_a_copy_has_run(parent: &Path) -> (Nodes, PathBuf) {
    let mut nodes = Nodes::start(|_| {}).await;
    nodes.clients(0).create_topic(TOPIC, 1).await;
    nodes.wait_for_replicas(TOPIC).await;
    nodes.stop_all().await;
    let original = nodes.config(1).node.data_dir.clone();
    let copy = parent.join("data");
    copy_dir(&original, &copy);
    nodes.config(1).node.data_dir = copy.clone();
    nodes.run(0).await;
    nodes.run_until_ready(1).await;
    nodes.clients(0).publish(TOPIC, 0, &["x"]).await;
    nodes.stop(1).await;
    nodes.config(1).node.data_dir = original;
    nodes.run(2).await;
    (nodes, copy)
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_whose_copy_has_run_is_rebuilt_and_so_is_the_copy_when_it_returns() {
    let parent = tempfile::tempdir().unwrap();
    let (mut nodes, copy) = cluster_after_a_copy_has_run(parent.path()).await;
    let group = nodes.groups(TOPIC)[0];
    let mut replaced = nodes.replica(0, group).replica_id();
    for data_dir in [nodes.config(1).node.data_dir.clone(), copy] {
        nodes.config(1).node.data_dir = data_dir.clone();
        nodes.run_all().await;
        nodes.wait_for_replicas(TOPIC).await;
        nodes.transfer(TOPIC, 0, 1).await;
        assert!(data_dir.join("set-aside/0-2").try_exists().unwrap());
        // This directory has never had that replica, so it would have lacked its votes.
        assert!(!data_dir.join(format!("set-aside/{group}-{replaced}")).try_exists().unwrap());
        let replica = nodes.replica(1, group).replica_id();
        assert!(std::mem::replace(&mut replaced, replica) < replica);
        assert_eq!(nodes.fetch_all(1, TOPIC).await.len(), 1);
        nodes.stop(1).await;
    }
}
