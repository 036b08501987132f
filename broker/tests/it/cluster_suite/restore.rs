//! Restored records keep their original offsets, including gaps, on every replica.

use bytes::Bytes;
use highwater_client::{AdminError, NewTopic, StoredBatch};
use highwater_proto::batch::{BatchBuilder, BatchView, Compacted, Compression, stamped_prefix};

use super::processes::*;
use crate::harness::*;

const TOPIC: &str = "orders";
/// An offset gap larger than one batch can span.
const LARGE_GAP: i64 = 5_000_000_000;

/// Builds a stored batch, compacted to the records at the relative offsets in `kept`.
fn stored_batch(base_offset: i64, records: usize, kept: &[i64]) -> StoredBatch {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(1, 0, 0);
    for number in base_offset..base_offset + i64::try_from(records).unwrap() {
        let text = number.to_string();
        builder.push(7_000 + number % 1_000, Some(text.as_bytes()), Some(b"v"), &[]).unwrap();
    }
    let whole = BatchView::parse(builder.build().unwrap()).unwrap();
    let batch = match whole.compact(|record| kept.contains(&record.offset), None).unwrap() {
        Compacted::Rebuilt(batch) => batch,
        Compacted::Unchanged => whole.bytes().clone(),
        Compacted::Empty => panic!("a test needs records"),
    };
    let mut bytes = stamped_prefix(&batch, base_offset, 3).to_vec();
    bytes.extend_from_slice(&batch[16..]);
    StoredBatch::parse(Bytes::from(bytes)).unwrap()
}

fn offsets(partition: &[(i64, String, String)]) -> Vec<i64> {
    partition
        .iter()
        .map(|(offset, key, _)| {
            assert_eq!(*key, offset.to_string());
            *offset
        })
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_records_keep_their_offsets_on_every_replica() {
    let mut cluster = Processes::start(&["--set=raft.tick_ms=30"]).await;
    let client = cluster.client().await;
    let admin = client.admin();
    let topic = NewTopic::new(TOPIC).partitions(1).replication_factor(3);
    admin.create_topic(topic).await.unwrap();
    let first = [stored_batch(500, 4, &[1, 2]), stored_batch(510, 1, &[0])];
    until("every node supporting restores", || async {
        admin.restore_batches(TOPIC, 0, 0, &first, 600).await.is_ok()
    })
    .await;
    let second = [stored_batch(LARGE_GAP, 2, &[0, 1])];
    admin.restore_batches(TOPIC, 0, 600, &second, LARGE_GAP + 10).await.unwrap();

    // Duplicate or misplaced batches are rejected and write nothing.
    let refused = |from, batch, to| {
        let (admin, batches) = (admin.clone(), [batch]);
        async move {
            let error = admin.restore_batches(TOPIC, 0, from, &batches, to).await.unwrap_err();
            let AdminError::Refused(rejection) = error else { panic!("{error}") };
            rejection.to_string()
        }
    };
    let far = LARGE_GAP + 10;
    assert!(
        refused(600, stored_batch(600, 1, &[0]), 601).await.contains(&format!("at offset {far}"))
    );
    assert!(
        refused(far, stored_batch(LARGE_GAP, 1, &[0]), far + 1)
            .await
            .contains("overlaps the preceding")
    );
    assert!(refused(far, stored_batch(far, 3, &[0, 1, 2]), far + 1).await.contains(", after "));
    assert!(refused(-1, stored_batch(far, 1, &[0]), far + 1).await.contains("not a valid offset"));

    let mut expected = vec![501, 502, 510, LARGE_GAP, LARGE_GAP + 1];
    assert_eq!(offsets(&read_all(&client, TOPIC).await[0]), expected);
    // Every leader appends after the restored range.
    for index in 0..3 {
        cluster.make_leader(&client, TOPIC, index).await;
        let next = LARGE_GAP + 10 + i64::try_from(index).unwrap();
        let producer = client.producer(TOPIC).build();
        let ack = producer.send((next.to_string(), "v")).await.unwrap().await.unwrap();
        assert_eq!(ack.offset, next);
        producer.close().await.unwrap();
        expected.push(next);
        assert_eq!(offsets(&read_all(&client, TOPIC).await[0]), expected);
    }
    cluster.nodes.iter_mut().for_each(Process::kill);
    cluster.run_all().await;
    let client = cluster.client().await;
    healthy(&client).await;
    assert_eq!(offsets(&read_all(&client, TOPIC).await[0]), expected);
}
