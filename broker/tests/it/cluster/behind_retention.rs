//! A follower that needs entries deleted by retention catches up from a snapshot.

use highwater_proto::v1;

use super::nodes::*;
use crate::harness::*;

/// Four values of this size exceed one segment.
const VALUE_BYTES: usize = 300 << 10;

struct Publisher {
    stamp: ProducerSequence,
    stream: ProduceStream,
}

impl Publisher {
    async fn new(nodes: &Nodes, leader: usize) -> Self {
        let init = v1::ProduceInit { idempotent: true, ..Default::default() };
        let mut stream = nodes.clients(leader).produce_stream(init).await;
        let id = stream.initialized().await.producer_id;
        Self { stamp: ProducerSequence { id, epoch: 0, sequence: 0 }, stream }
    }

    async fn send(&mut self, batches: i32) {
        for _ in 0..batches {
            let message = batch_message(self.stamp);
            self.stream.send_batch(message).await;
            let ack = self.stream.outcome().await.unwrap();
            assert_eq!(ack.base_offset, i64::from(self.stamp.sequence));
            self.stamp.sequence += 1;
        }
    }
}

/// Builds a batch whose content identifies its sequence number.
fn batch_message(stamp: ProducerSequence) -> v1::ProduceBatch {
    let value = format!("{:08}", stamp.sequence).repeat(VALUE_BYTES / 8);
    v1::ProduceBatch {
        request_id: 1,
        topic: "orders".into(),
        batch: idempotent_batch(stamp, value.as_bytes()),
        ..Default::default()
    }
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
    let create = v1::TopicServiceCreateRequest {
        name: "orders".into(),
        partitions: 1,
        config: [("segment.bytes".into(), "1048576".into())].into(),
        ..Default::default()
    };
    nodes.clients(0).topics().create(create).await.unwrap();
    let group = nodes.groups("orders")[0];
    let leader = nodes.leader(group).await;
    let behind = (leader + 1) % 3;
    let mut publisher = Publisher::new(&nodes, leader).await;
    publisher.send(3).await;
    until("the follower catching up", || async { nodes.status(behind, group).log_end_offset == 3 })
        .await;
    nodes.stop(behind).await;
    let first_index_before = first_index_on_disk(&nodes, behind, group);
    publisher.send(12).await;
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
    let id = publisher.stamp.id;
    let init = v1::ProduceInit { producer_id: id, idempotent: true, ..Default::default() };
    let mut stream = nodes.clients(behind).produce_stream(init).await;
    stream.initialized().await;
    for sequence in [14, 11, 13] {
        stream.send_batch(batch_message(ProducerSequence { sequence, ..publisher.stamp })).await;
        let ack = stream.outcome().await.unwrap();
        assert_eq!((ack.base_offset, ack.duplicate), (i64::from(sequence), true));
    }
    stream.send_batch(batch_message(ProducerSequence { sequence: 16, ..publisher.stamp })).await;
    assert_eq!(stream.outcome().await.unwrap_err().reason, "OUT_OF_ORDER_SEQUENCE");
    stream.send_batch(batch_message(publisher.stamp)).await;
    let ack = stream.outcome().await.unwrap();
    assert_eq!((ack.base_offset, ack.duplicate), (15, false));
    // The producer state also survives reopening the rebuilt replica.
    nodes.stop_all().await;
    nodes.run_all().await;
    nodes.transfer("orders", 0, behind).await;
    let init = v1::ProduceInit { producer_id: id, idempotent: true, ..Default::default() };
    let mut stream = nodes.clients(behind).produce_stream(init).await;
    stream.initialized().await;
    stream.send_batch(batch_message(publisher.stamp)).await;
    let ack = stream.outcome().await.unwrap();
    assert_eq!((ack.base_offset, ack.duplicate), (15, true));
    nodes.stop_all().await;
}
