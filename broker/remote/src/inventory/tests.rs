//! Tests of how a partition's manifests are grouped into histories.

use futures::executor::block_on;

use super::*;
use crate::test_writer::{DIRECTORY, Writer};
use crate::{Fault, MemoryStore, Operation};

fn read(store: &MemoryStore) -> StoredPartition {
    block_on(StoredPartition::read(store, DIRECTORY)).unwrap()
}

fn histories(store: &MemoryStore) -> Vec<(u64, u64)> {
    read(store).histories.iter().map(|it| (it.offsets().start, it.offsets().end)).collect()
}

#[test]
fn superseded_manifests_are_not_read() {
    let store = MemoryStore::new();
    let mut writer = Writer::new(&store, 6);
    (0..30).for_each(|offset| _ = writer.upload(offset..offset + 1, "a"));
    assert_eq!(histories(&store), [(0, 30)]);
    assert_eq!(store.requests(Operation::Get), 1);
}

#[test]
fn uncommitted_manifest_that_reaches_further_extends_the_history() {
    for successor_epoch in [7, 1_007] {
        let store = MemoryStore::new();
        let mut deposed = Writer::new(&store, 6);
        deposed.upload(0..2, "a");
        let mut successor = deposed.successor(successor_epoch);
        deposed.upload(2..9, "a");
        successor.upload(2..4, "a");
        assert_eq!(histories(&store), [(0, 9)]);
    }
}

#[test]
fn other_records_at_the_same_offsets_are_another_history() {
    // A copied cluster, and a recovery.
    for epoch in [7, 1_007] {
        let store = MemoryStore::new();
        let mut first = Writer::new(&store, 6);
        first.upload(0..2, "a");
        let mut second = first.successor(epoch);
        first.upload(2..9, "a");
        (2..22).for_each(|offset| _ = second.upload(offset..offset + 1, "b"));
        assert_eq!(histories(&store), [(0, 22), (0, 9)]);
    }
}

#[test]
fn trimmed_objects_are_deleted_events_of_the_same_history() {
    let store = MemoryStore::new();
    let mut writer = Writer::new(&store, 6);
    writer.upload(0..2, "a");
    writer.upload(2..4, "a");
    let trimmed = std::mem::take(&mut writer.manifest.objects);
    writer.manifest.log_start_offset = 4;
    writer.upload(4..5, "a");
    assert_eq!(histories(&store), [(4, 5)]);
    assert_eq!(read(&store).histories[0].deleted, trimmed);
}

#[test]
fn interrupted_upload_is_distinguished_from_a_lost_manifest() {
    let store = MemoryStore::new();
    let mut writer = Writer::new(&store, 6);
    let first = writer.upload(0..2, "a");
    let second = writer.upload(2..4, "a");
    store.insert(&second, "corrupt".into());
    assert!(read(&store).has_lost_manifest(0));
    assert!(!read(&store).has_lost_manifest(writer.generation));
    store.remove(&second);
    assert_eq!((read(&store).has_lost_manifest(0), histories(&store)), (false, vec![(0, 2)]));
    store.remove(&first);
    assert!(read(&store).has_lost_manifest(0));
}

#[test]
fn missing_object_is_reported_and_an_outage_is_an_error() {
    let store = MemoryStore::new();
    let mut writer = Writer::new(&store, 6);
    writer.upload(0..2, "a");
    let lost = writer.manifest.objects[0];
    store.remove(&lost.name.key(DIRECTORY, Kind::Object));
    assert_eq!(read(&store).histories[0].missing, [lost]);
    store.set_faults(|operation, _| (operation == Operation::Get).then_some(Fault::Unavailable));
    block_on(StoredPartition::read(&store, DIRECTORY)).unwrap_err();
}
