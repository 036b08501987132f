//! A follower that needs entries deleted by retention catches up from a snapshot.

use highwater_proto::v1;

use super::nodes::*;
use super::publisher::{Publisher, send_to_leader};
use crate::harness::*;

/// Four values of this size exceed one segment.
const VALUE_BYTES: usize = 300 << 10;

/// Returns a value that identifies its sequence number.
fn value(sequence: i32) -> String {
    format!("{sequence:08}").repeat(VALUE_BYTES / 8)
}

async fn publish(nodes: &Nodes, publisher: &mut Publisher, batches: i32) {
    for _ in 0..batches {
        let sequence = publisher.next.sequence;
        assert_eq!(publisher.send(nodes, None, &value(sequence)).await, i64::from(sequence));
    }
}

/// Sends the publisher's batch with this sequence number. Returns its offset and whether it is a
/// duplicate, or the error's reason.
async fn send(nodes: &Nodes, publisher: &Publisher, sequence: i32) -> Result<(i64, bool), String> {
    let stamp = ProducerSequence { sequence, ..publisher.next };
    let batch = idempotent_batch(stamp, value(sequence).as_bytes());
    let outcome = send_to_leader(nodes, "orders", stamp.id, publisher.acks, &batch).await;
    outcome.map(|ack| (ack.base_offset, ack.duplicate)).map_err(|error| error.reason)
}

/// Returns a replica's first log index, from the file name of its first segment.
fn first_index_on_disk(nodes: &Nodes, index: usize, group: u64) -> u64 {
    let names = std::fs::read_dir(nodes.group_dir(index, group)).unwrap();
    let first_index =
        |name: String| name.strip_suffix(".log")?.split_once('-')?.1.parse::<u64>().ok();
    let indexes =
        names.filter_map(|entry| first_index(entry.unwrap().file_name().into_string().ok()?));
    indexes.min().expect("a segment")
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_behind_retention_catches_up_by_snapshot() {
    let mut nodes = Nodes::start(|config| config.topics.retention_check_ms = 50).await;
    let group = create_in_small_segments(&nodes, 3).await;
    let leader = nodes.leader(group).await;
    let behind = (leader + 1) % 3;
    let mut publisher = Publisher::new(&nodes, "orders").await;
    publish(&nodes, &mut publisher, 3).await;
    until("the follower catching up", || async { nodes.status(behind, group).log_end_offset == 3 })
        .await;
    nodes.stop(behind).await;
    let first_index_before = first_index_on_disk(&nodes, behind, group);
    publish(&nodes, &mut publisher, 12).await;
    // Three segments are sealed by now; retention keeps about the last one.
    let update = v1::TopicServiceUpdateRequest {
        name: "orders".into(),
        set: [("retention.bytes".into(), "1048576".into())].into(),
        ..Default::default()
    };
    let clients = nodes.clients(leader);
    until("the retention being set", || async {
        clients.topics().update(update.clone()).await.is_ok()
    })
    .await;
    let third = 3 - leader - behind;
    until("retention passing the follower's end", || async {
        [leader, third].iter().all(|index| {
            nodes.status(*index, group).log_start_offset > 3
                && first_index_on_disk(&nodes, *index, group) > first_index_before + 4
        })
    })
    .await;
    nodes.run(behind).await;
    until("catching up", || async {
        let (ours, theirs) = (nodes.status(leader, group), nodes.status(behind, group));
        ours.log_start_offset == theirs.log_start_offset
            && ours.high_watermark == theirs.high_watermark
            && ours.log_end_offset == theirs.log_end_offset
            && ours.leader_epoch == theirs.leader_epoch
            && theirs.high_watermark == 15
    })
    .await;
    assert!(
        first_index_on_disk(&nodes, behind, group) > first_index_before + 4,
        "the follower's log starts after the deleted entries"
    );
    assert_eq!(nodes.status(behind, group).quarantined, None);
    let fetch = async |index: usize| {
        let page = nodes.clients(index).fetch("orders", 0, start()).await.unwrap();
        (nodes.fetch_all(index, "orders").await, page.log_start_offset)
    };
    let before = fetch(leader).await;
    nodes.transfer("orders", 0, behind).await;
    assert_eq!(fetch(behind).await, before, "it serves the same records at the same offsets");
    // The follower never received most of these batches, yet recognises retries of the last ones.
    for sequence in [14, 11, 13] {
        assert_eq!(send(&nodes, &publisher, sequence).await, Ok((i64::from(sequence), true)));
    }
    assert_eq!(send(&nodes, &publisher, 16).await.unwrap_err(), "OUT_OF_ORDER_SEQUENCE");
    assert_eq!(send(&nodes, &publisher, 15).await, Ok((15, false)));
    // The producer state also survives reopening the rebuilt replica.
    nodes.stop_all().await;
    nodes.run_all().await;
    nodes.transfer("orders", 0, behind).await;
    assert_eq!(send(&nodes, &publisher, 15).await, Ok((15, true)));
}
