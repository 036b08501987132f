//! Tests of the choice between a replica's copy and the object store.

use futures::executor::block_on;
use highwater_remote::MemoryStore;
use highwater_remote::format::{Kind, Manifest, Name, ObjectBuilder};
use highwater_wire::batch::{BatchBuilder, Compression};

use super::*;

const DIRECTORY: &str = "cluster/topic/0";

/// Stores what the leader of `writer` has uploaded: an object of ten records for each of `epochs`.
fn upload(store: &MemoryStore, writer: u64, epochs: &[u64]) -> Manifest {
    let name = |counter| Name { generation: (writer << 32) + counter, random: 0 };
    let mut manifest = Manifest::default();
    for (number, epoch) in (0_u64..).zip(epochs) {
        let mut builder = ObjectBuilder::default();
        for offset in 10 * number..10 * (number + 1) {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(0, None, Some(b"event"), &[]).unwrap();
            let stored = [&offset.to_be_bytes()[..], &batch.build().unwrap()[8..]].concat();
            builder.push(&stored, *epoch, 0).unwrap();
        }
        let (listed, bytes) = builder.finish(name(number + 1)).unwrap();
        store.insert(&listed.name.key(DIRECTORY, Kind::Object), bytes);
        manifest.objects.push(listed);
    }
    store.insert(&name(99).key(DIRECTORY, Kind::Manifest), manifest.encode().unwrap());
    manifest
}

/// Returns a copy whose leader epochs start at the given offsets.
fn copy(epoch_starts: &[(u64, u64)], end_offset: u64) -> SurvivingCopy {
    SurvivingCopy {
        leader_epoch: epoch_starts.last().map_or(0, |(epoch, _)| *epoch),
        end_offset,
        history: CopyHistory {
            epoch_starts: epoch_starts.iter().copied().collect(),
            ..CopyHistory::default()
        },
    }
}

fn out_of_service(leader_epoch: u64, end_offset: u64) -> SurvivingCopy {
    SurvivingCopy { leader_epoch, end_offset, ..SurvivingCopy::default() }
}

/// An earlier recovery has truncated the partition to `truncated`, if that is given.
fn plan(
    store: &MemoryStore,
    copy: &SurvivingCopy,
    truncated: Option<u64>,
    choice: UploadsChoice,
) -> RecoveryPlan {
    let stored = block_on(StoredPartition::read(store, DIRECTORY)).unwrap();
    block_on(RecoveryPlan::new(store, &stored, copy, &|_| truncated, choice)).unwrap()
}

/// Returns the end offset and whether the store is used, or the obstacle.
fn outcome(plan: RecoveryPlan) -> Result<(u64, bool), String> {
    plan.obstacle.map_or(Ok((plan.end_offset, plan.continuation.is_some())), Err)
}

#[test]
fn store_is_used_wherever_it_has_more_committed_records() {
    let store = MemoryStore::new();
    upload(&store, 8, &[6, 6, 8]);
    for (copy, expected) in [
        (copy(&[], 0), (30, true)),
        (copy(&[(6, 0)], 15), (30, true)),
        (out_of_service(6, 15), (30, true)),
        // These end in records that the leader of epoch 8 has replaced.
        (copy(&[(6, 0)], 25), (30, true)),
        (copy(&[(6, 0), (7, 20)], 50), (30, true)),
        (out_of_service(7, 50), (30, true)),
        (copy(&[(6, 0), (8, 20)], 30), (30, false)),
        (copy(&[(6, 0), (8, 20), (9, 30)], 50), (50, false)),
        (out_of_service(8, 50), (50, false)),
    ] {
        let plan = plan(&store, &copy, None, UploadsChoice::Unspecified);
        assert_eq!(plan.warnings, [""; 0], "{copy:?}");
        assert_eq!(outcome(plan), Ok(expected), "{copy:?}");
    }
}

#[test]
fn histories_that_a_recovery_has_separated_need_a_choice() {
    // In the first two, the copy descends from the recovery. In the others, the store does.
    for (writer, epochs, copy) in [
        (6, [6, 6, 6], copy(&[(6, 0), (1_007, 10)], 15)),
        (6, [6, 6, 6], out_of_service(1_007, 15)),
        (1_007, [6, 1_007, 1_007], copy(&[(6, 0)], 15)),
        (1_007, [6, 1_007, 1_007], out_of_service(6, 15)),
    ] {
        let store = MemoryStore::new();
        upload(&store, writer, &epochs);
        let with = |choice| plan(&store, &copy, (writer == 6).then_some(10), choice);
        let obstacle = outcome(with(UploadsChoice::Unspecified)).unwrap_err();
        assert!(obstacle.contains("20 events (offsets 10 to 29)"), "{obstacle}");
        assert_eq!(outcome(with(UploadsChoice::Abandon)), Ok((15, false)));
        let preferred = with(UploadsChoice::Prefer);
        assert_eq!((preferred.end_offset, preferred.unchanged_to), (30, 10));
        assert!(!preferred.continuation.unwrap().shares_history);
    }
}

#[test]
fn second_recovery_continues_the_newest_history_that_fits() {
    let store = MemoryStore::new();
    upload(&store, 6, &[6, 6, 6]);
    upload(&store, 1_007, &[1_007]);
    let from_empty = plan(&store, &copy(&[], 0), None, UploadsChoice::Unspecified);
    assert!(from_empty.warnings[0].contains("offsets 0 to 29"), "{from_empty:?}");
    assert_eq!(outcome(from_empty), Ok((10, true)));
    let old = copy(&[(6, 0)], 15);
    outcome(plan(&store, &old, None, UploadsChoice::Unspecified)).unwrap_err();
    assert_eq!(outcome(plan(&store, &old, None, UploadsChoice::Abandon)), Ok((30, true)));
}

#[test]
fn missing_object_blocks_only_if_the_copy_has_its_records() {
    let store = MemoryStore::new();
    let lost = upload(&store, 6, &[6, 6, 6]).objects[1];
    store.remove(&lost.name.key(DIRECTORY, Kind::Object));
    let shorter = plan(&store, &copy(&[(6, 0)], 10), None, UploadsChoice::Unspecified);
    assert!(shorter.warnings[0].contains("offsets 10 to 19"), "{shorter:?}");
    assert_eq!(outcome(shorter), Ok((30, true)));
    let with = |choice| outcome(plan(&store, &copy(&[(6, 0)], 15), None, choice));
    with(UploadsChoice::Unspecified).unwrap_err();
    assert_eq!(with(UploadsChoice::Abandon), Ok((15, false)));
    assert_eq!(with(UploadsChoice::Prefer), Ok((30, true)));
}

#[test]
fn objects_without_a_manifest_are_counted_before_they_are_abandoned() {
    let store = MemoryStore::new();
    upload(&store, 6, &[6, 6]);
    store.insert(&store.keys().pop().unwrap(), "corrupt".into());
    let with = |choice| outcome(plan(&store, &copy(&[], 0), None, choice));
    assert!(with(UploadsChoice::Unspecified).unwrap_err().contains("2 uploaded objects"));
    assert_eq!(with(UploadsChoice::Abandon), Ok((0, false)));
}

#[test]
fn offsets_that_retention_has_deleted_are_not_reused() {
    let store = MemoryStore::new();
    let manifest = Manifest { log_start_offset: 40, ..Manifest::default() };
    let key = Name { generation: 6 << 32, random: 0 }.key(DIRECTORY, Kind::Manifest);
    store.insert(&key, manifest.encode().unwrap());
    let plan = plan(&store, &copy(&[(6, 0)], 15), None, UploadsChoice::Unspecified);
    assert_eq!((plan.end_offset, plan.continuation.unwrap().log_start_offset), (40, 40));
}
