//! Round trips, corruption and limits of the formats.

use bytes::Bytes;
use highwater_wire::batch::{self, BatchHeader, HEADER_BYTES, MarkerBatch};

use super::*;

const NAME: Name = Name { generation: (3 << 32) + 1, random: 0xabc };

/// Returns a batch of one offset. The formats never look past its header.
fn batch_at(base_offset: i64, bytes: i32, transaction: Option<i64>) -> Vec<u8> {
    let header = BatchHeader {
        base_offset,
        batch_length: bytes - 12,
        max_timestamp_ms: 1_000 - base_offset,
        producer_id: transaction.unwrap_or(-1),
        ..BatchHeader::read(&batch::gap(1)).unwrap()
    };
    let mut batch = vec![7; header.total_bytes()];
    let header = header.with_transactional(transaction.is_some());
    batch[..HEADER_BYTES].copy_from_slice(&header.to_bytes());
    batch
}

/// Offsets 10 to 15. Producer 1 aborts a transaction that began earlier and then commits one, and
/// producer 2 aborts one that ends later.
fn sample(batch_bytes: i32) -> (ListedObject, Bytes) {
    let marker =
        MarkerBatch { producer_id: 1, producer_epoch: 0, is_commit: false, coordinator_epoch: 0 };
    let mut marker = marker.encode(5_000).to_vec();
    marker[..8].copy_from_slice(&12_i64.to_be_bytes());
    let batch = |offset, transaction| batch_at(offset, batch_bytes, transaction);
    let batches =
        [batch(10, Some(1)), batch(11, None), marker, batch(13, Some(1)), batch(14, Some(2))];
    let mut builder = ObjectBuilder::default();
    for (batch, epoch) in batches.iter().zip([2, 2, 2, 5, 5]) {
        assert_eq!(builder.push(batch, epoch, 77), Ok(true));
    }
    for (producer_id, first_offset, marker_offset) in
        [(2, 14, 20), (1, 3, 12), (1, 3, 12), (3, 15, 16), (4, 1, 9)]
    {
        builder.add_aborted(Aborted { first_offset, marker_offset, producer_id });
    }
    builder.finish(NAME).unwrap()
}

fn manifest(objects: Vec<ListedObject>) -> Manifest {
    Manifest {
        topic: "orders".into(),
        partitions: 3,
        config: [("retention.ms".into(), "-1".into())].into(),
        log_start_offset: 11,
        sweep_after_ms: 9,
        objects,
    }
}

/// Every truncation of `bytes`, and a flipped bit in every byte.
fn damaged(bytes: &Bytes) -> impl Iterator<Item = Bytes> {
    (0..bytes.len()).flat_map(move |at| {
        let mut flipped = bytes.to_vec();
        flipped[at] ^= 1 << (at % 8);
        [flipped.into(), bytes.slice(..at)]
    })
}

#[test]
fn object_indexes_offsets_times_epochs_and_overlapping_transactions() {
    let (listed, bytes) = sample(60_000);
    assert_eq!((listed.base_offset, listed.end_offset, listed.last_epoch), (10, 15, 5));
    assert_eq!((listed.max_timestamp_ms, listed.last_append_time_ms), (990, 77));
    let object = Object::decode(&listed, &bytes).unwrap();
    let index = &object.index;
    let blocks = index.blocks.iter().map(|it| (it.offsets.clone(), it.max_timestamp_ms));
    assert_eq!(blocks.collect::<Vec<_>>(), [(10..13, 990), (13..15, 987)]);
    assert_eq!([12, 13].map(|offset| index.epoch_at(offset)), [2, 5]);
    assert_eq!(index.aborted.iter().map(|it| it.producer_id).collect::<Vec<_>>(), [1, 2]);
    let committed: Vec<_> = object.into_committed().into_iter().map(|it| it.bytes).collect();
    assert_eq!(committed, [batch_at(11, 60_000, None), batch_at(13, 60_000, Some(1))]);
}

#[test]
fn any_damage_is_detected() {
    let (listed, object) = sample(70);
    assert!(damaged(&object).all(|bytes| Object::decode(&listed, &bytes).is_err()));
    let encoded = manifest(vec![listed]).encode().unwrap();
    assert_eq!(Manifest::decode(&encoded), Ok(manifest(vec![listed])));
    assert!(damaged(&encoded).all(|bytes| Manifest::decode(&bytes).is_err()));
}

#[test]
fn later_version_and_false_length_are_rejected_despite_a_valid_checksum() {
    let with_byte = |at: usize, value| {
        let mut bytes = Manifest::default().encode().unwrap().to_vec();
        bytes.truncate(bytes.len() - 4);
        bytes[at] = value;
        bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
        Manifest::decode(&bytes)
    };
    assert_eq!(with_byte(4, 2), Err(FormatError::Version(2)));
    // The lengths of the topic's name, its settings and its objects.
    for at in [5, 17, 41] {
        assert!(matches!(with_byte(at, 0x7f), Err(FormatError::Malformed(_))), "{at}");
    }
}

#[test]
fn builder_rejects_gaps_and_stops_at_the_size_limit() {
    let mut builder = ObjectBuilder::default();
    for offset in 0..4 {
        assert_eq!(builder.push(&batch_at(offset, 20 << 20, None), 1, 0), Ok(offset < 3));
    }
    assert!(builder.push(&batch_at(4, 70, None), 1, 0).is_err());
    assert_eq!(builder.end_offset(), Some(3));
    assert_eq!(ObjectBuilder::default().finish(NAME), None);
}

#[test]
fn manifest_holds_contiguous_objects_up_to_the_limit() {
    let (listed, _) = sample(70);
    let object = |base_offset| ListedObject { base_offset, end_offset: base_offset + 1, ..listed };
    let mut full = manifest((0..OBJECTS_MAX as u64).map(object).collect());
    assert!(Manifest::decode(&full.encode().unwrap()).unwrap() == full);
    full.objects.push(object(OBJECTS_MAX as u64));
    assert!(full.encode().is_err());
    assert!(manifest(vec![object(0), object(2)]).encode().is_err());
}

#[test]
fn only_generated_keys_are_parsed() {
    let key = NAME.key(&partition_directory("cluster", "topic", 7), Kind::Object);
    assert_eq!(key, "cluster/topic/7/0000000300000001-0000000000000abc.events");
    assert_eq!(Name::parse(&key), Some((NAME, Kind::Object)));
    assert_eq!(Name::parse(&NAME.key("a.b", Kind::Manifest)), Some((NAME, Kind::Manifest)));
    for other in ["", "1-2.events", &format!("{key}.copy"), &key.replace("abc", "ABC")] {
        assert_eq!(Name::parse(other), None, "{other}");
    }
}
