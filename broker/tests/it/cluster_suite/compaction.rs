//! Compaction on three nodes. A follower that needs entries removed by compaction fetches the
//! compacted segments and ends up with the same live records as the leader.

use std::collections::BTreeMap;

use highwater_client::recovery::Lost;
use highwater_client::recovery::UploadsChoice::Unspecified;
use highwater_proto::v1;

use super::nodes::*;
use super::publisher::Publisher;
use crate::harness::*;

const TOPIC: &str = "profiles";
const VALUE_BYTES: usize = 60 << 10;

/// The last value of each key, with its offset.
type Live = BTreeMap<String, (i64, Vec<u8>)>;

async fn start() -> Nodes {
    start_with(&[("cleanup.policy", "compact")]).await
}

async fn start_with(config: &[(&str, &str)]) -> Nodes {
    let nodes = Nodes::start(|config| config.topics.retention_check_ms = 50).await;
    let config = config.iter().chain(&[("segment.bytes", "1048576")]);
    let create = v1::TopicServiceCreateRequest {
        name: TOPIC.into(),
        partitions: 1,
        config: config.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
        ..Default::default()
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    nodes.wait_for_replicas(TOPIC).await;
    nodes
}

/// Publishes one batch per number, cycling through 30 keys.
async fn publish(nodes: &Nodes, live: &mut Live, numbers: std::ops::Range<u32>) {
    publish_keys(nodes, live, 30, numbers).await;
}

async fn publish_keys(nodes: &Nodes, live: &mut Live, keys: u32, numbers: std::ops::Range<u32>) {
    let mut publisher = Publisher::new(nodes, TOPIC).await;
    for number in numbers {
        let key = format!("key-{}", number % keys);
        let value = format!("{number:08}").repeat(VALUE_BYTES / 8);
        let offset = publisher.send(nodes, Some(&key), &value).await;
        live.insert(key, (offset, value.into_bytes()));
    }
}

/// Asserts that the node has each key's last value at its offset, in order, and fewer than
/// `published` records.
async fn assert_live_records(nodes: &Nodes, index: usize, live: &Live, published: usize) {
    nodes.transfer(TOPIC, 0, index).await;
    let records = nodes.fetch_all(index, TOPIC).await;
    assert!(records.is_sorted_by_key(|record| record.offset));
    assert!(records.len() < published, "{} of {published} records are left", records.len());
    let mut found = Live::new();
    for record in records {
        let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
        found.insert(key, (record.offset, record.value.unwrap().to_vec()));
    }
    assert!(found == *live, "node {} has the last value of every key", index + 1);
}

/// Returns a replica's first log index, from the file name of its first segment.
fn first_index(nodes: &Nodes, node_index: usize, group: u64) -> u64 {
    let names = std::fs::read_dir(nodes.group_dir(node_index, group)).unwrap();
    let names = names.filter_map(|entry| entry.unwrap().file_name().into_string().ok());
    let index = |name: String| name.strip_suffix(".log")?.split_once('-')?.1.parse::<u64>().ok();
    names.filter_map(index).min().expect("a segment")
}

async fn until_caught_up(nodes: &Nodes, index: usize, with: usize, group: u64) {
    until("catching up", || async {
        let (ours, theirs) = (nodes.status(index, group), nodes.status(with, group));
        assert_eq!(ours.quarantined, None);
        ours.log_end_offset == theirs.log_end_offset
            && ours.high_watermark == theirs.high_watermark
            && ours.leader_epoch == theirs.leader_epoch
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_that_missed_a_compaction_gets_the_same_live_records() {
    let mut nodes = start().await;
    let group = nodes.groups(TOPIC)[0];
    let leader = nodes.leader(group).await;
    let behind = (leader + 1) % 3;
    let third = 3 - leader - behind;
    let mut live = Live::new();
    publish(&nodes, &mut live, 0..5).await;
    until_caught_up(&nodes, behind, leader, group).await;
    nodes.stop(behind).await;
    // About nine segments, with each key written five times.
    publish(&nodes, &mut live, 5..155).await;
    until("compaction passing the follower's end", || async {
        [leader, third].iter().all(|index| first_index(&nodes, *index, group) > 100)
    })
    .await;
    nodes.run(behind).await;
    until_caught_up(&nodes, behind, leader, group).await;
    assert!(first_index(&nodes, behind, group) > 100, "the replica caught up from a snapshot");
    assert!(
        nodes.group_dir(behind, group).join("compacted").join("manifest").try_exists().unwrap()
    );
    publish(&nodes, &mut live, 155..160).await;
    for index in [behind, third, leader] {
        until_caught_up(&nodes, index, leader, group).await;
        assert_live_records(&nodes, index, &live, 160).await;
    }
    nodes.stop_all().await;
    nodes.run_all().await;
    assert_live_records(&nodes, behind, &live, 160).await;
}

/// Publishes 60 events, of which the first few keys remain only in the compacted part.
async fn publish_and_compact(nodes: &Nodes, group: u64) -> Live {
    let mut live = Live::new();
    publish(nodes, &mut live, 0..5).await;
    publish_keys(nodes, &mut live, 1, 5..60).await;
    until("compaction", || async {
        (0..3).all(|index| {
            first_index(nodes, index, group) > 30 && nodes.status(index, group).high_watermark == 60
        })
    })
    .await;
    live
}

/// Removes the files of a replica whose paths start with `prefix`.
fn remove_files(nodes: &Nodes, index: usize, group: u64, prefix: &str) {
    let prefix = nodes.group_dir(index, group).join(prefix);
    for entry in std::fs::read_dir(prefix.parent().unwrap()).unwrap() {
        let path = entry.unwrap().path();
        if path.to_str().unwrap().starts_with(prefix.to_str().unwrap()) {
            std::fs::remove_file(path).unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_uses_the_only_replica_that_has_its_manifest() {
    recover_after_two_replicas_lose("compacted/manifest").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_uses_the_only_replica_that_has_its_state() {
    recover_after_two_replicas_lose("replica").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn recovery_uses_the_only_replica_that_has_its_checkpoint() {
    recover_after_two_replicas_lose("checkpoint").await;
}

async fn recover_after_two_replicas_lose(file: &str) {
    let mut nodes = start().await;
    let group = nodes.groups(TOPIC)[0];
    let live = publish_and_compact(&nodes, group).await;
    nodes.stop_all().await;
    remove_files(&nodes, 0, group, file);
    remove_files(&nodes, 1, group, file);
    nodes.run_all().await;

    let client = nodes.client(2).await;
    let (admin, lost) = (client.admin(), Lost::Partition(TOPIC, 0));
    until("a list of all copies", || async {
        admin
            .copies(lost, Unspecified)
            .await
            .is_ok_and(|found| found.replicas.unwrap_or_default().copies.len() == 3)
    })
    .await;
    for copy in admin.copies(lost, Unspecified).await.unwrap().replicas.unwrap().copies {
        assert_eq!(copy.damage.contains(file), copy.node_id != 3, "{copy:?}");
    }
    until("the recovery", || async { admin.recover(lost, 3, Unspecified).await.is_ok() }).await;
    for index in [2, 0, 1] {
        until("a rebuilt replica", || async {
            nodes.broker(index).node().replica(group).is_some_and(|it| it.high_watermark() == 60)
        })
        .await;
        assert_live_records(&nodes, index, &live, 60).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_that_lost_its_manifest_is_rebuilt_from_the_others() {
    let mut nodes = start().await;
    let group = nodes.groups(TOPIC)[0];
    let live = publish_and_compact(&nodes, group).await;
    let damaged = (nodes.leader(group).await + 1) % 3;
    let old = nodes.replica(damaged, group).replica_id();
    nodes.stop(damaged).await;
    remove_files(&nodes, damaged, group, "compacted/manifest");
    nodes.run(damaged).await;

    until("a new replica catching up", || async {
        let replica = nodes.broker(damaged).node().replica(group);
        replica.is_some_and(|new| new.replica_id() > old && new.high_watermark() == 60)
    })
    .await;
    assert_live_records(&nodes, damaged, &live, 60).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_segment_transfer_restarts_and_leaves_no_partial_log() {
    let mut nodes = start().await;
    let group = nodes.groups(TOPIC)[0];
    let leader = nodes.leader(group).await;
    let behind = (leader + 1) % 3;
    let third = 3 - leader - behind;
    let mut live = Live::new();
    publish(&nodes, &mut live, 0..5).await;
    nodes.stop(behind).await;
    publish(&nodes, &mut live, 5..155).await;
    until("the others compacting", || async {
        [leader, third].iter().all(|index| first_index(&nodes, *index, group) > 100)
    })
    .await;
    // Interrupt the catch-up at arbitrary points. Each restart must find a complete log, old or
    // new.
    for _ in 0..4 {
        nodes.run(behind).await;
        until("the segment transfer starting", || async {
            let dir = nodes.group_dir(behind, group).join("compacted");
            std::fs::read_dir(dir).is_ok_and(|mut files| files.next().is_some())
        })
        .await;
        nodes.stop(behind).await;
    }
    nodes.run(behind).await;
    let leader = nodes.leader(group).await;
    until_caught_up(&nodes, behind, leader, group).await;
    assert_live_records(&nodes, behind, &live, 155).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_replica_that_is_replaced_gets_the_compacted_segments() {
    let mut nodes = start().await;
    let group = nodes.groups(TOPIC)[0];
    let leader = nodes.leader(group).await;
    let wiped = (leader + 1) % 3;
    let mut live = Live::new();
    publish(&nodes, &mut live, 0..155).await;
    until("all replicas compacting", || async {
        (0..3).all(|index| first_index(&nodes, index, group) > 100)
    })
    .await;
    nodes.stop(wiped).await;
    std::fs::remove_dir_all(nodes.group_dir(wiped, group)).unwrap();
    nodes.run(wiped).await;
    until("the lost replica being detected", || async { nodes.checks(wiped).contains("is gone") })
        .await;
    let leader = nodes.leader(group).await;
    let request = v1::ReassignPartitionRequest {
        topic: TOPIC.into(),
        partition: 0,
        node_ids: vec![],
        replace_node_ids: vec![wiped as u64 + 1],
    };
    let reassigning = async { nodes.clients(leader).cluster().reassign_partition(request).await };
    soon("the reassignment", reassigning).await.unwrap();
    until("the new replica", || async { nodes.broker(wiped).node().replica(group).is_some() })
        .await;
    publish(&nodes, &mut live, 155..160).await;
    until_caught_up(&nodes, wiped, leader, group).await;
    assert!(first_index(&nodes, wiped, group) > 100, "the replica caught up from a snapshot");
    assert_live_records(&nodes, wiped, &live, 160).await;
    nodes.stop_all().await;
    nodes.run_all().await;
    assert_live_records(&nodes, wiped, &live, 160).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn compact_and_delete_policy_bounds_the_size_and_survives_a_restart() {
    // Each key is written twice, so compaction alone leaves 5 MiB.
    let settings = [
        ("cleanup.policy", "compact,delete"),
        ("retention.ms", "-1"),
        ("retention.bytes", "2097152"),
    ];
    let mut nodes = start_with(&settings).await;
    let group = nodes.groups(TOPIC)[0];
    let mut live = Live::new();
    publish_keys(&nodes, &mut live, 80, 0..160).await;
    until("the deletion of old records and their segments", || async {
        (0..3).all(|index| {
            let status = nodes.status(index, group);
            status.log_start_offset > 80 && status.size_bytes < 5 << 20
        })
    })
    .await;
    for _ in 0..2 {
        let leader = nodes.leader(group).await;
        let start = nodes.status(leader, group).log_start_offset;
        let records = nodes.fetch_all(leader, TOPIC).await;
        assert!(records.len() < 60, "{}", records.len());
        let stored_records =
            records.iter().map(|record| (record.offset, record.value.clone().unwrap().to_vec()));
        let expected = live.values().filter(|(offset, _)| offset.cast_unsigned() >= start);
        let mut expected: Vec<_> = expected.cloned().collect();
        expected.sort_unstable();
        assert!(stored_records.eq(expected), "every last record from {start} on");
        nodes.stop_all().await;
        nodes.run_all().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn fences_and_idempotency_keys_outlive_compacted_entries() {
    let nodes = start().await;
    let client = nodes.client(0).await;
    let (old, new) = (client.producer(TOPIC).build(), client.producer(TOPIC).build());
    let keyed = || old.fence("writer").idempotency_key("first").send(("key-0", "superseded"));
    keyed().await.unwrap();
    new.claim_fence("writer", 0).await.unwrap();
    let mut live = Live::new();
    publish_keys(&nodes, &mut live, 2, 0..60).await;
    until("the removal of the keyed batch", || async {
        nodes.fetch_all(0, TOPIC).await[0].offset > 0
    })
    .await;
    let repeated = keyed().await.unwrap();
    assert_eq!((repeated.offset, repeated.duplicate), (0, true));
    let error = old.fence("writer").send(("key-0", "zombie")).await.unwrap_err();
    assert_eq!(error.reason(), "WRITER_FENCED");
    assert_live_records(&nodes, 0, &live, 60).await;
}
