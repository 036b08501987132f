//! Tests of which objects a rebuilt manifest lists, and of when a rebuild fails.

use futures::executor::block_on;

use super::*;
use crate::MemoryStore;
use crate::test_writer::{DIRECTORY, Writer};

fn rebuild_from(
    store: &MemoryStore,
    key: &str,
    start_offset: u64,
) -> Result<Rebuilt, RebuildError> {
    block_on(rebuild(store, &Request { key, start_offset, now_ms: 0 }))
}

/// Stores a manifest and loses it. Returns its key.
fn lose_manifest(store: &MemoryStore, writer: &mut Writer) -> String {
    let key = writer.put_manifest();
    block_on(store.delete(&key)).unwrap();
    key
}

fn list(writer: &mut Writer, offsets: Range<u64>, value: &str) -> String {
    let object = writer.put_object(offsets, value);
    writer.manifest.objects.push(object);
    object.name.key(DIRECTORY, Kind::Object)
}

#[test]
fn the_result_equals_the_lost_manifest_despite_orphans_and_later_uploads() {
    let store = MemoryStore::new();
    let mut first = Writer::new(&store, 6);
    list(&mut first, 0..3, "a");
    first.put_object(3..5, "a");
    let mut second = first.successor(7);
    list(&mut second, 3..8, "a");
    let key = lose_manifest(&store, &mut second);
    let lost = second.manifest.objects.clone();
    assert_eq!(rebuild_from(&store, DIRECTORY, 0).unwrap().manifest.objects, lost);

    second.put_object(8..9, "a");
    let rebuilt = rebuild_from(&store, &key, 0).unwrap();
    assert_eq!((rebuilt.key, rebuilt.manifest.objects), (key, lost));
}

#[test]
fn an_intact_manifest_is_not_replaced_but_a_corrupt_one_is() {
    let store = MemoryStore::new();
    let mut writer = Writer::new(&store, 6);
    writer.manifest.topic = "orders".into();
    writer.upload(0..3, "a");
    let key = writer.upload(3..5, "a");
    for target in [&key, DIRECTORY] {
        assert!(matches!(rebuild_from(&store, target, 0), Err(RebuildError::Intact(_))));
    }
    store.insert(&key, "garbage".into());
    let rebuilt = rebuild_from(&store, DIRECTORY, 0).unwrap();
    assert_eq!((rebuilt.key, rebuilt.manifest), (key, writer.manifest));
}

#[test]
fn objects_of_two_histories_are_rejected() {
    let store = MemoryStore::new();
    let mut first = Writer::new(&store, 6);
    list(&mut first, 0..3, "a");
    let mut second = first.successor(7);
    list(&mut first, 3..9, "a");
    list(&mut second, 3..5, "b");
    let key = lose_manifest(&store, &mut second);
    assert!(matches!(rebuild_from(&store, &key, 0), Err(RebuildError::Conflict { offset: 4, .. })));
}

#[test]
fn a_corrupt_object_is_a_gap_that_only_a_start_offset_passes() {
    let store = MemoryStore::new();
    let mut writer = Writer::new(&store, 6);
    let keys = [0..3, 3..5, 5..8].map(|offsets| list(&mut writer, offsets, "a"));
    let key = lose_manifest(&store, &mut writer);
    let mut bytes = block_on(store.get(&keys[1])).unwrap().to_vec();
    bytes[65] ^= 1;
    store.insert(&keys[1], bytes.into());
    assert!(matches!(
        rebuild_from(&store, &key, 0),
        Err(RebuildError::Gap(Range { start: 3, end: 5 }))
    ));
    let rebuilt = rebuild_from(&store, &key, 5).unwrap();
    assert_eq!(rebuilt.manifest.objects, writer.manifest.objects[2..]);
    assert_eq!(rebuilt.corrupt, keys[1..2]);
}
