//! Nodes that start without their journals, with an unreadable or moved replica, or on an old copy
//! of their files. None of them serves a log as if it were complete.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use highwater_client::recovery::Lost;
use highwater_client::recovery::UploadsChoice::Unspecified;
use highwater_client::{Client, NewTopic};
use highwater_testing::free_address;

use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "orders";
const EVENTS: usize = 30;
const APPENDS: [&str; 2] = ["appends-a.journal", "appends-b.journal"];
const HARD_STATES: [&str; 2] = ["hard-state-a.journal", "hard-state-b.journal"];

async fn publish(client: &Client) {
    publish_in_turn(client, TOPIC, (0..EVENTS).map(|it| ("key", it.to_string()))).await;
}

async fn create_and_publish(client: &Client) {
    client.admin().create_topic(NewTopic::new(TOPIC).partitions(1)).await.unwrap();
    publish(client).await;
}

async fn events(client: &Client) -> usize {
    read_all(client, TOPIC).await[0].len()
}

fn move_files(names: &[&str], from: &Path, to: &Path) {
    names.iter().for_each(|name| std::fs::rename(from.join(name), to.join(name)).unwrap());
}

async fn until_status_contains(node: &Process, text: &str) {
    until(text, async || node.http_response("/readyz?verbose").await.contains(text)).await;
}

/// Recovers the metadata and the topic from their best copies.
async fn recover(client: &Client) {
    for lost in [Lost::Metadata, Lost::Partition(TOPIC, 0)] {
        until("a recovery", async || {
            let Ok(found) = client.admin().copies(lost, Unspecified).await else { return false };
            let found = found.replicas.unwrap_or_default();
            assert!(found.copies.iter().all(|copy| copy.is_set_aside), "{found:?}");
            found.silent_node_ids.is_empty()
                && client.admin().recover(lost, found.copies[0].node_id, Unspecified).await.is_ok()
        })
        .await;
    }
}

async fn single_node(dir: &Path) -> (Process, Client) {
    let mut node = Process::prepare(dir.join("data"), &free_address(), &[]);
    node.run();
    node.ready().await;
    let builder = Client::builder().servers(node.client_address.clone());
    let client = builder.request_timeout(Duration::from_secs(30)).connect().await.unwrap();
    create_and_publish(&client).await;
    (node, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_replaces_the_replicas_of_a_node_that_lost_a_journal() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_and_publish(&client).await;
    for (index, lost) in [(0, &APPENDS[..1]), (1, &HARD_STATES[..])] {
        let node = &mut cluster.nodes[index];
        node.kill();
        lost.iter().for_each(|name| std::fs::remove_file(node.data_dir.join(name)).unwrap());
        node.run();
        let set_aside = node.data_dir.join("set-aside");
        until("both replicas being replaced", async || {
            std::fs::read_dir(&set_aside).is_ok_and(|copies| copies.count() == 2)
        })
        .await;
        assert!(node.log_output().contains("a journal is missing"));
        healthy(&client).await;
        cluster.make_leader(&client, TOPIC, index).await;
        assert_eq!(events(&client).await, EVENTS);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_lost_all_journals_waits_for_a_recovery() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_and_publish(&client).await;
    cluster.nodes.iter().for_each(Process::terminate);
    for node in &mut cluster.nodes {
        node.wait_exit().await;
        APPENDS.iter().for_each(|name| std::fs::remove_file(node.data_dir.join(name)).unwrap());
    }
    cluster.nodes.iter_mut().for_each(Process::run);
    for node in &cluster.nodes {
        until_status_contains(node, "without a journal").await;
    }
    recover(&client).await;
    healthy(&client).await;
    assert_eq!(events(&client).await, EVENTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_waits_for_a_recovery_and_loses_nothing_if_its_journal_returns() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, client) = single_node(dir.path()).await;
    node.kill();
    move_files(&APPENDS, &node.data_dir, dir.path());
    // The second start finds the journal that the first one created.
    for _ in 0..2 {
        node.run();
        until_status_contains(&node, "without a journal").await;
        assert!(node.http_response("/readyz").await.starts_with("HTTP/1.1 503"));
        node.kill();
    }
    move_files(&APPENDS, dir.path(), &node.data_dir);
    node.run();
    recover(&client).await;
    healthy(&client).await;
    publish(&client).await;
    assert_eq!(events(&client).await, 2 * EVENTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn single_node_loses_nothing_to_a_moved_replica_and_notices_an_old_journal() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, client) = single_node(dir.path()).await;
    node.kill();
    for name in APPENDS {
        std::fs::copy(node.data_dir.join(name), dir.path().join(name)).unwrap();
    }
    let (replica, away) = (partition_dir(&node), dir.path().join("away"));
    std::fs::rename(&replica, &away).unwrap();
    node.run();
    until_status_contains(&node, "is gone").await;
    node.kill();
    std::fs::rename(&away, &replica).unwrap();
    node.run();
    healthy(&client).await;
    assert_eq!(events(&client).await, EVENTS);

    node.kill();
    move_files(&APPENDS, dir.path(), &node.data_dir);
    node.run();
    until_status_contains(&node, "an old copy").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_cannot_be_opened_returns_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (mut node, client) = single_node(dir.path()).await;
    node.kill();
    // A link to itself cannot be opened, even by root.
    let replica = partition_dir(&node);
    move_files(&["replica"], &replica, dir.path());
    std::os::unix::fs::symlink("replica", replica.join("replica")).unwrap();
    node.run();
    until_status_contains(&node, "retrying to open it").await;
    move_files(&["replica"], dir.path(), &replica);
    healthy(&client).await;
    assert_eq!(events(&client).await, EVENTS);
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_from_a_snapshot_of_a_running_node_is_replaced() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    create_and_publish(&client).await;
    healthy(&client).await;
    cluster.make_leader(&client, TOPIC, 0).await;
    let data_dir = cluster.nodes[2].data_dir.clone();
    let copy = data_dir.with_extension("copy");
    cluster.nodes[2].pause();
    assert!(Command::new("cp").arg("-a").arg(&data_dir).arg(&copy).status().unwrap().success());
    cluster.nodes[2].resume();
    // The leader keeps its term, and so knows what the third node has acknowledged.
    publish(&client).await;
    healthy(&client).await;
    cluster.nodes[2].kill();
    std::fs::remove_dir_all(&data_dir).unwrap();
    std::fs::rename(&copy, &data_dir).unwrap();
    cluster.run_all().await;
    healthy(&client).await;
    cluster.make_leader(&client, TOPIC, 2).await;
    assert_eq!(events(&client).await, 2 * EVENTS);
}
