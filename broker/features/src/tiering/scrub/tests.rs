//! Inspections of a directory that is damaged, or that a sweep changes meanwhile.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, ready};
use highwater_remote::format::{Kind, Manifest, Name, ObjectBuilder};
use highwater_remote::{Fault, MemoryStore, Operation};
use parking_lot::Mutex;

use super::ScrubRecord;
use super::inspection::{Cause, Checksums, Damage, Inspection, Leader};
use crate::env::Tasks;
use crate::replica::RemotePointer;
use crate::tiering::TieringError;
use crate::tiering::directory::Directory;

const PATH: &str = "cluster/topic/0";
const END_OFFSET: u64 = 4;

/// A partition with one object for each offset. Its leader learns of commits only by confirming.
#[derive(Clone, Default)]
struct Partition {
    store: MemoryStore,
    committed_start: Arc<Mutex<u64>>,
    applied_start: Arc<Mutex<u64>>,
}

fn name(generation: u64) -> Name {
    Name { generation, random: 0 }
}

fn object_key(offset: u64) -> String {
    name(offset).key(PATH, Kind::Object)
}

fn manifest_key(start: u64) -> String {
    name(start).key(PATH, Kind::Manifest)
}

impl Partition {
    fn new() -> Self {
        let partition = Self::default();
        partition.retain_from(0);
        partition
    }

    /// Commits a manifest without the offsets before `start`, and sweeps.
    fn retain_from(&self, start: u64) {
        self.store.keys().iter().for_each(|key| self.store.remove(key));
        let mut manifest = Manifest::default();
        for offset in start..END_OFFSET {
            let mut builder = ObjectBuilder::default();
            builder.push(&batch(offset), 1, 0).unwrap();
            let (listed, bytes) = builder.finish(name(offset)).unwrap();
            self.store.insert(&object_key(offset), bytes);
            manifest.objects.push(listed);
        }
        self.store.insert(&manifest_key(start), manifest.encode().unwrap());
        *self.committed_start.lock() = start;
    }

    fn change(&self, key: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.store.object(key).unwrap().to_vec();
        change(&mut bytes);
        self.store.insert(key, bytes.into());
    }

    fn directory(&self) -> Directory {
        let store = Arc::new(self.store.clone());
        Directory { store, path: PATH.to_owned(), metrics: Arc::default() }
    }

    async fn inspect(
        &self,
        checksums: &mut Checksums,
        reads: usize,
    ) -> Result<Damage, TieringError> {
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        let inspection = Inspection { directory: &self.directory(), leader: self, tasks: &tasks };
        Ok(inspection.run(checksums, reads).await?.0)
    }

    async fn damaged(&self, checksums: &mut Checksums, reads: usize) -> Vec<(u64, Cause)> {
        match self.inspect(checksums, reads).await.unwrap() {
            Damage::Objects(objects) => {
                objects.iter().map(|(object, cause)| (object.base_offset, *cause)).collect()
            }
            manifest => panic!("{manifest:?}"),
        }
    }
}

fn batch(offset: u64) -> Vec<u8> {
    let mut batch = highwater_wire::batch::gap(1).to_vec();
    batch[..8].copy_from_slice(&offset.to_be_bytes());
    batch
}

impl Leader for Partition {
    fn uploaded(&self) -> (RemotePointer, Range<u64>) {
        let start = *self.applied_start.lock();
        (RemotePointer { manifest: name(start), ..RemotePointer::default() }, start..END_OFFSET)
    }

    fn confirm(&self) -> BoxFuture<'_, Result<(), TieringError>> {
        *self.applied_start.lock() = *self.committed_start.lock();
        Box::pin(ready(Ok(())))
    }

    fn has_time(&self) -> bool {
        true
    }
}

#[tokio::test]
async fn listing_finds_missing_and_truncated_objects_in_two_requests() {
    let (partition, mut checksums) = (Partition::new(), Checksums::default());
    assert_eq!(partition.damaged(&mut checksums, 0).await, []);
    assert_eq!([Operation::Get, Operation::List].map(|it| partition.store.requests(it)), [1, 1]);

    partition.store.remove(&object_key(1));
    partition.change(&object_key(3), |bytes| bytes.truncate(9));
    let found = partition.damaged(&mut checksums, 0).await;
    assert_eq!(found, [(1, Cause::Missing), (3, Cause::Truncated)]);
}

#[tokio::test]
async fn missing_or_corrupt_manifest_affects_all_offsets() {
    let partition = Partition::new();
    let inspect = async || partition.inspect(&mut Checksums::default(), 0).await.unwrap();
    let lost = |cause| Damage::Manifest { name: name(0), offsets: 0..END_OFFSET, cause };
    partition.change(&manifest_key(0), |bytes| bytes[9] ^= 1);
    assert_eq!(inspect().await, lost(Cause::Corrupt));
    partition.store.remove(&manifest_key(0));
    assert_eq!(inspect().await, lost(Cause::Missing));
}

#[tokio::test]
async fn rotating_read_reaches_a_corrupt_block_and_reports_it_until_it_is_restored() {
    let (partition, mut checksums) = (Partition::new(), Checksums::default());
    let intact = partition.store.object(&object_key(1)).unwrap();
    partition.change(&object_key(1), |bytes| bytes[30] ^= 1);
    assert_eq!(partition.damaged(&mut checksums, 1).await, []);
    for _ in 0..END_OFFSET {
        assert_eq!(partition.damaged(&mut checksums, 1).await, [(1, Cause::Corrupt)]);
    }
    let mut of_reader = Checksums { suspect: Some(1), ..Checksums::default() };
    assert_eq!(partition.damaged(&mut of_reader, 0).await, [(1, Cause::Corrupt)]);
    partition.store.insert(&object_key(1), intact);
    assert_eq!(partition.damaged(&mut checksums, 0).await, []);
}

/// Applies `event` before each request in turn, and expects no damage.
async fn assert_harmless_at_every_request(event: fn(&Partition) -> Option<Fault>) {
    for at in 0..10 {
        let partition = Partition::new();
        let (changed, mut requests) = (partition.clone(), 0);
        partition.store.set_faults(move |_, _| {
            requests += 1;
            if requests == at + 1 { event(&changed) } else { None }
        });
        assert_eq!(partition.damaged(&mut Checksums::default(), 4).await, [], "request {at}");
    }
}

#[tokio::test]
async fn sweep_by_another_leader_is_not_damage() {
    assert_harmless_at_every_request(|partition| {
        partition.retain_from(END_OFFSET - 1);
        None
    })
    .await;
}

#[tokio::test]
async fn one_corrupt_transfer_is_not_damage() {
    assert_harmless_at_every_request(|_| Some(Fault::Corrupt)).await;
}

#[tokio::test]
async fn failing_store_proves_nothing() {
    for failing in [Operation::Get, Operation::List] {
        for fault in [Fault::Unavailable, Fault::Denied] {
            let partition = Partition::new();
            partition.store.set_faults(move |operation, _| (operation == failing).then_some(fault));
            partition.inspect(&mut Checksums::default(), 1).await.unwrap_err();
        }
    }
}

#[tokio::test]
async fn damage_outlasts_a_failed_scrub_and_ends_with_a_trim() {
    let (partition, at) = (Partition::new(), Duration::from_secs);
    let mut record = ScrubRecord::default();
    let describe = |record: &ScrubRecord, start| record.describe(name(0), start..END_OFFSET, at(9));
    assert_eq!(describe(&record, 0).state_name(), "unchecked");

    (1..3).for_each(|offset| partition.store.remove(&object_key(offset)));
    let damage = partition.inspect(&mut Checksums::default(), 0).await.unwrap();
    assert!(record.complete(at(2), &partition.directory(), damage, Checksums::default()));
    let overtaken = Damage::Objects(Vec::new());
    record.complete(at(1), &partition.directory(), overtaken, Checksums::default());
    record.fail(at(3), "refused".to_owned());
    let described = describe(&record, 0);
    let ranges: Vec<_> =
        described.damage.iter().map(|it| (it.start_offset, it.end_offset)).collect();
    assert_eq!((ranges, described.damaged_objects), (vec![(1, 3)], 2));
    assert_eq!(describe(&record, 3).state_name(), "unknown");
}
