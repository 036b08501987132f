//! Corruption on one node is detected, never served, and repaired from the other replicas.

use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_client::NewTopic;
use highwater_proto::v1;

use super::nodes::*;
use super::processes::*;
use super::publisher::publish_each;
use crate::harness::*;

/// Four values of this size exceed one segment.
const VALUE_BYTES: usize = 300 << 10;

pub(super) fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "log"))
        .collect();
    files.sort();
    files
}

/// Flips one bit of the byte at `at`.
pub(super) fn corrupt(path: &Path, at: u64) {
    let file = std::fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at).unwrap();
    file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
}

pub(super) fn was_repaired(dir: &Path) -> bool {
    std::fs::read_dir(dir.join("damaged")).is_ok_and(|mut files| files.next().is_some())
}

async fn publish(nodes: &Nodes, batches: usize) {
    let value = |number| format!("{number:08}").repeat(VALUE_BYTES / 8);
    publish_each(nodes, (0..batches).map(value)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_found_at_startup_is_repaired_without_loss() {
    let mut nodes = Nodes::start(stable_leaders).await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    publish(&nodes, 12).await;
    let before = nodes.fetch_all(leader, "orders").await;
    let victim = (leader + 1) % 3;
    until("the victim catching up", || async { nodes.status(victim, group).high_watermark == 12 })
        .await;
    nodes.stop(victim).await;
    let dir = nodes.group_dir(victim, group);
    let files = segments(&dir);
    assert!(files.len() > 3);
    // Corrupt a payload in a sealed segment, the header of another segment, and the metadata log.
    // Without its index file, the sealed segment is scanned at startup.
    corrupt(&files[1], 128 + 200_000);
    std::fs::remove_file(files[1].with_extension("index")).unwrap();
    corrupt(&files[2], 20);
    corrupt(segments(&nodes.group_dir(victim, 0)).last().unwrap(), 128 + 84);
    nodes.run(victim).await;
    nodes.all_ready().await;
    until("the repair", || async {
        let repaired = was_repaired(&dir) && was_repaired(&nodes.group_dir(victim, 0));
        let reopened = nodes.broker(victim).node().replica(group);
        repaired && reopened.is_some_and(|replica| replica.status().high_watermark == 12)
    })
    .await;
    nodes.transfer("orders", 0, victim).await;
    assert_eq!(nodes.fetch_all(victim, "orders").await, before);
    let health = nodes.clients(victim).cluster();
    until("a healthy cluster", || async {
        let mut health = health.clone();
        health.get_health(v1::GetHealthRequest {}).await.unwrap().into_inner().healthy
    })
    .await;
}

/// How long the partition must stay leaderless: several election timeouts.
const LEADERLESS: Duration = Duration::from_secs(6);

#[tokio::test(flavor = "multi_thread")]
async fn damaged_replica_does_not_lead_though_its_log_is_the_longest() {
    let mut nodes = Nodes::start(stable_leaders).await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    let (victim, behind) = ((leader + 1) % 3, (leader + 2) % 3);
    publish(&nodes, 6).await;
    until("all replicas catching up", || async {
        [victim, behind].iter().all(|index| nodes.status(*index, group).high_watermark == 6)
    })
    .await;
    nodes.stop(behind).await;
    publish(&nodes, 6).await;
    until("the victim catching up", || async { nodes.status(victim, group).high_watermark == 12 })
        .await;
    let before = nodes.fetch_all(leader, "orders").await;
    nodes.stop(victim).await;
    nodes.stop(leader).await;
    // Corrupt entries that the lagging replica lacks, so that no running node can repair them.
    let dir = nodes.group_dir(victim, group);
    let files = segments(&dir);
    let corrupted = &files[files.len() - 2];
    // Startup does not verify committed payloads, so corrupt a frame's header.
    corrupt(corrupted, 128 + 16);
    std::fs::remove_file(corrupted.with_extension("index")).unwrap();
    // On a busy machine, the summary file `sealed` may already cover the segment. The log would
    // then open without scanning the segment, and only the scrubber would find the corruption.
    _ = std::fs::remove_file(dir.join("sealed"));
    nodes.run(victim).await;
    nodes.run(behind).await;
    until("the lagging replica opening", || async {
        nodes.broker(behind).node().replica(group).is_some()
    })
    .await;
    // The damaged replica's longer log would win an election, so check for a while that no leader
    // emerges.
    for _ in 0..30 {
        for index in [victim, behind] {
            let replica = nodes.broker(index).node().replica(group);
            assert!(replica.is_none_or(|replica| !replica.is_leader()), "node {index} leads");
        }
        tokio::time::sleep(LEADERLESS / 30).await;
    }
    assert!(
        nodes.broker(victim).node().replica(group).is_none(),
        "the damaged replica must be offline"
    );
    nodes.run(leader).await;
    nodes.all_ready().await;
    let found = nodes.leader(group).await;
    assert_eq!(nodes.fetch_all(found, "orders").await, before);
    until("the repair", || async {
        let reopened = nodes.broker(victim).node().replica(group);
        was_repaired(&dir) && reopened.is_some_and(|replica| replica.status().high_watermark == 12)
    })
    .await;
    nodes.transfer("orders", 0, victim).await;
    assert_eq!(nodes.fetch_all(victim, "orders").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn corruption_on_a_leader_is_found_by_the_scrubber_and_repaired() {
    let nodes = Nodes::start(|config| {
        stable_leaders(config);
        config.storage.scrub_bytes_per_s = 1 << 30;
    })
    .await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    publish(&nodes, 12).await;
    let before = nodes.fetch_all(leader, "orders").await;
    let dir = nodes.group_dir(leader, group);
    corrupt(&segments(&dir)[1], 128 + 200_000);
    until("the repair", || async {
        was_repaired(&dir) && nodes.broker(leader).node().replica(group).is_some()
    })
    .await;
    let found = nodes.leader(group).await;
    assert_eq!(
        nodes.fetch_all(found, "orders").await,
        before,
        "the current leader serves all records"
    );
    nodes.transfer("orders", 0, leader).await;
    assert_eq!(nodes.fetch_all(leader, "orders").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn unrepairable_replica_is_replaced_once_the_others_are_healthy() {
    let mut nodes = Nodes::start(stable_leaders).await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    publish(&nodes, 6).await;
    let before = nodes.fetch_all(leader, "orders").await;
    let victim = (leader + 1) % 3;
    let other = (leader + 2) % 3;
    until("the victim catching up", || async { nodes.status(victim, group).high_watermark == 6 })
        .await;
    let old = nodes.replica(victim, group).replica_id();
    nodes.stop(victim).await;
    // The replica's identity file cannot be repaired from log entries.
    corrupt(&nodes.group_dir(victim, group).join("replica"), 40);
    nodes.stop(other).await;
    nodes.run(victim).await;
    until("a report of the damage and of what blocks the replacement", || async {
        let request = v1::GetHealthRequest {};
        let health = nodes.clients(victim).cluster().get_health(request).await;
        health.is_ok_and(|health| {
            let problems = health.into_inner().problems.join("\n");
            let waits = ["are in sync, and 2 are needed", "has no leader"];
            problems.contains("not possible") && waits.iter().any(|text| problems.contains(text))
        })
    })
    .await;
    assert!(nodes.broker(victim).node().replica(group).is_none());
    nodes.run(other).await;
    until("a new replica catching up", || async {
        let replica = nodes.broker(victim).node().replica(group);
        replica.is_some_and(|r| r.replica_id() > old && r.high_watermark() == 6)
    })
    .await;
    until("a healthy cluster", || async {
        let request = v1::GetHealthRequest {};
        let health = nodes.clients(victim).cluster().get_health(request).await;
        health.is_ok_and(|health| health.into_inner().healthy)
    })
    .await;
    nodes.transfer("orders", 0, victim).await;
    assert_eq!(nodes.fetch_all(victim, "orders").await, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn unrepairable_corruption_is_reported_and_never_served_or_truncated() {
    let nodes = Nodes::start(|config| config.storage.scrub_bytes_per_s = 0).await;
    let group = create_in_small_segments(&nodes, 1).await;
    let index = nodes.leader(group).await;
    publish(&nodes, 12).await;
    let dir = nodes.group_dir(index, group);
    let files = segments(&dir);
    corrupt(&files[1], 128 + 200_000);
    // A read hits the corruption.
    let offset = v1::position::At::Offset(3);
    until("the corrupt read failing", || async {
        let fetched = nodes.clients(index).fetch("orders", 0, offset).await;
        !fetched.is_ok_and(|page| !page.records.is_empty())
    })
    .await;
    let observer = (index + 1) % 3;
    until("the quarantine being reported", || async {
        let request = v1::TopicServiceGetRequest { name: "orders".into() };
        let topic = nodes.clients(observer).topics().get(request).await.unwrap().into_inner();
        let partition = topic.topic.unwrap().partitions.remove(0);
        let mut replicas = partition.quarantined.iter();
        replicas.any(|replica| {
            replica.node == index as u64 + 1
                && replica.why.contains("corrupt at index")
                && replica.repair.contains("no other node")
        })
    })
    .await;
    let health = nodes.clients(observer).cluster().get_health(v1::GetHealthRequest {}).await;
    let problems = health.unwrap().into_inner().problems.join("\n");
    assert!(problems.contains("orders/0 is quarantined on node"), "{problems}");
    assert_eq!(segments(&dir), files, "nothing is truncated or removed");
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_of_the_metadata_group_that_cannot_be_repaired_is_replaced_and_votes() {
    let mut cluster = Processes::start(&[]).await;
    let client = cluster.client().await;
    client.admin().create_topic(NewTopic::new("before").partitions(3)).await.unwrap();
    let victim = 2;
    cluster.nodes[victim].kill();
    // The replica's identity file cannot be repaired from log entries.
    let dir = cluster.nodes[victim].data_dir.clone();
    corrupt(&dir.join("groups/0/replica"), 40);
    cluster.run_all().await;
    let set_aside = std::fs::read_dir(dir.join("set-aside")).unwrap();
    let set_aside: Vec<String> =
        set_aside.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert_eq!(set_aside, ["0-unknown"], "the old replica is set aside");
    healthy(&client).await;
    // With another node down, a majority needs the new replica's vote.
    cluster.nodes[0].kill();
    until("a topic created by the new majority", || async {
        // An attempt whose response was lost may have created the topic.
        let _ = client.admin().create_topic(NewTopic::new("after").partitions(1)).await;
        client.admin().get_topic("after").await.is_ok()
    })
    .await;
    // Both topics survive a full restart.
    for node in &mut cluster.nodes[1..] {
        node.kill();
    }
    cluster.run_all().await;
    until("both topics", || async {
        let admin = client.admin();
        admin.get_topic("before").await.is_ok() && admin.get_topic("after").await.is_ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_metadata_replica_waits_if_automatic_replacement_is_off() {
    let mut nodes = Nodes::start(|config| config.cluster.replace_damaged = false).await;
    nodes.stop(1).await;
    corrupt(&nodes.group_dir(1, 0).join("replica"), 40);
    nodes.run(1).await;
    nodes.wait_until_blocked_by(1, &["not possible", "cluster.replace_damaged is off"]).await;
    // With the setting on, the replica is replaced automatically.
    nodes.stop(1).await;
    nodes.config(1).cluster.replace_damaged = true;
    nodes.run(1).await;
    nodes.all_ready().await;
}
