//! Tests of what `topic restore` and `remote list` find in a store.

use futures::executor::block_on;
use highwater_client::StoredBatch;
use highwater_remote::MemoryStore;
use highwater_remote::format::{Name, ObjectBuilder};

use super::*;

/// Stores a generation of partition 1 of 2, with one object for each offset from 1 to `end`.
fn upload(store: &MemoryStore, topic: &str, id: &str, end: u64) -> String {
    upload_in_epoch(store, topic, id, 1..end, 0)
}

fn upload_in_epoch(
    store: &MemoryStore,
    topic: &str,
    id: &str,
    offsets: Range<u64>,
    epoch: u64,
) -> String {
    let directory = format!("cluster/{id}/1");
    let name = |counter| Name { generation: (epoch << Name::COUNTER_BITS) + counter, random: 0 };
    let mut manifest = Manifest { topic: topic.to_owned(), partitions: 2, ..Manifest::default() };
    for offset in offsets.clone() {
        let batch = StoredBatch::from_values(offset.cast_signed(), [(0, vec![1])]).unwrap();
        let mut builder = ObjectBuilder::default();
        builder.push(batch.bytes(), epoch, 0).unwrap();
        let (listed, bytes) = builder.finish(name(offset)).unwrap();
        store.insert(&listed.name.key(&directory, Kind::Object), bytes);
        manifest.objects.push(listed);
    }
    let key = name(offsets.end).key(&directory, Kind::Manifest);
    store.insert(&key, manifest.encode().unwrap());
    key
}

fn orders() -> Selection<'static> {
    Selection { name: "orders", ..Selection::default() }
}

fn find_in(store: &MemoryStore, selection: Selection<'_>) -> Result<Found, Failure> {
    block_on(find(Remote::in_memory(store), selection))
}

fn failure(store: &MemoryStore, selection: Selection<'_>) -> String {
    find_in(store, selection).err().expect("a failure").message().to_owned()
}

/// Returns the restored offsets of partition 1, and the reasons for what is left out.
fn outcome(found: &Found) -> (Range<i64>, Vec<&'static str>) {
    let copy = &found.copy.partitions[1];
    (copy.first_offset..copy.next_offset, found.left_out.iter().map(|it| it.reason).collect())
}

#[test]
fn newest_manifest_is_used_and_never_replaced_by_an_older_one() {
    let store = MemoryStore::new();
    upload(&store, "payments", "a", 9);
    upload(&store, "orders", "b", 2);
    let newest = upload(&store, "orders", "b", 4);
    let Found { copy, files, .. } = find_in(&store, orders()).unwrap();
    let bounds: Vec<_> = copy.partitions.iter().map(|it| it.first_offset..it.next_offset).collect();
    assert_eq!(bounds, [0..0, 1..4]);

    let file = &copy.partitions[1].files[2];
    assert_eq!(block_on(data::scan(&files, file, 0)).unwrap().unwrap().records, 1);
    store.insert(&file.path, store.object(&copy.partitions[1].files[1].path).unwrap());
    block_on(data::scan(&files, file, 0)).unwrap().unwrap_err();

    store.insert(&newest, "damaged".into());
    assert!(failure(&store, orders()).contains(&newest));
}

#[test]
fn damage_is_skipped_only_on_request() {
    let store = MemoryStore::new();
    upload(&store, "orders", "a", 4);
    let unlisted = Name { generation: 1, random: 0 }.key("cluster/a/0", Kind::Object);
    store.insert(&unlisted, "unlisted".into());
    assert!(failure(&store, orders()).contains("no manifest"));
    let mut found = find_in(&store, Selection { skips_damaged: true, ..orders() }).unwrap();
    store.remove(&found.copy.partitions[1].files[1].path);
    block_on(drop_damaged(&mut found)).unwrap();
    assert!(found.copy.partitions[1].files.iter().map(|file| file.next_offset).eq([2, 4]));
    assert_eq!(outcome(&found).1, ["unlisted", "damaged"]);
}

#[test]
fn reused_name_requires_an_id() {
    let store = MemoryStore::new();
    upload(&store, "orders", "a", 2);
    upload(&store, "orders", "b", 3);
    assert!(
        failure(&store, orders()).contains("several topics named 'orders': a (cluster cluster")
    );
    let chosen = find_in(&store, Selection { id: Some("a"), ..orders() }).unwrap();
    assert_eq!(outcome(&chosen).0, 1..2);
    let resumed = find_in(&store, Selection { target_id: Some("a"), ..orders() });
    assert_eq!(resumed.unwrap().copy.id, "b");
}

#[test]
fn several_histories_require_a_choice_and_are_all_listed() {
    let store = MemoryStore::new();
    upload_in_epoch(&store, "orders", "a", 0..9, 6);
    upload_in_epoch(&store, "orders", "a", 0..1, 1_007);
    assert!(failure(&store, orders()).contains("2 (offsets 0 to 8"));
    for (history, offsets) in [(1, 0..1), (2, 0..9)] {
        let found = find_in(&store, Selection { history: Some(history), ..orders() }).unwrap();
        assert_eq!(outcome(&found), (offsets, vec!["other_history"]));
    }
    assert!(failure(&store, Selection { history: Some(3), ..orders() }).contains("only 2"));
    let listed = block_on(listing::list(&Remote::in_memory(&store), None, "")).unwrap();
    let topic = &listed.topics[0];
    assert!(topic.partitions.iter().map(|it| (it.history, it.end_offset)).eq([(1, 1), (2, 9)]));
    assert!(topic.restore_commands[1].contains("orders --from s3://test --id a --history 2"));
}

#[test]
fn deleted_events_are_named_and_restored_only_on_request() {
    let store = MemoryStore::new();
    upload(&store, "orders", "a", 4);
    upload_in_epoch(&store, "orders", "a", 3..6, 0);
    assert_eq!(outcome(&find_in(&store, orders()).unwrap()), (3..6, vec!["deleted"]));
    let all = find_in(&store, Selection { includes_deleted: true, ..orders() }).unwrap();
    assert_eq!((outcome(&all), all.copy.partitions[1].files.len()), ((1..6, vec![]), 5));
}

#[test]
fn topic_with_only_corrupt_manifests_is_not_passed_over() {
    let store = MemoryStore::new();
    let corrupt = upload_in_epoch(&store, "orders", "new", 0..2, 1_007);
    store.insert(&corrupt, "corrupt".into());
    let skipping = Selection { skips_damaged: true, ..orders() };
    assert!(failure(&store, skipping).contains("no readable manifest"));
    upload_in_epoch(&store, "orders", "old", 0..2, 6);
    assert!(failure(&store, skipping).contains("no readable manifest"));
    find_in(&store, Selection { id: Some("old"), ..orders() }).unwrap();
    // The corrupt topic cannot have taken over this one's name.
    upload_in_epoch(&store, "payments", "other", 0..2, 1_007);
    find_in(&store, Selection { name: "payments", ..orders() }).unwrap();
    let listed = block_on(listing::list(&Remote::in_memory(&store), None, "")).unwrap();
    let nameless = &listed.topics[0];
    assert!(nameless.name.is_none() && nameless.restore_commands.is_empty());
    assert!(nameless.problems[0].contains(&corrupt));
}
