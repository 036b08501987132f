//! Checks TS1 to TS4 against its own copy of the committed log.

use std::collections::BTreeSet;

use bytes::Bytes;
use highwater_remote::MemoryStore;
use highwater_remote::format::{Aborted, Kind, ListedObject, Manifest, Name, ObjectBuilder};
use highwater_storage::StoredEntry;
use highwater_wire::batch::BatchHeader;

use super::clients::aborts;
use super::{Bug, DIRECTORY};
use crate::error::BrokerError;
use crate::replica::simulation::Cluster;
use crate::replica::{
    PartitionHandle, RemotePointer, ReplicaView, Source, Visibility, read_object,
};

/// How far the cluster time may be ahead of a correct clock.
const CLOCK_ERROR_MS: i64 = 1_000;

#[derive(Default)]
pub(super) struct Oracle {
    store: MemoryStore,
    retention_ms: Option<i64>,
    bug: Option<Bug>,
    /// Every committed batch and marker.
    log: Vec<(StoredEntry, BatchHeader)>,
    /// The newest pointer on any replica, and its manifest.
    pointer: RemotePointer,
    manifest: Manifest,
    pub(super) log_start_offset: u64,
    /// The offset up to which the operator has requested a deletion.
    deletable_to: u64,
    deleted_keys: BTreeSet<String>,
    has_clock_jumped: bool,
}

impl Oracle {
    pub(super) fn new(store: MemoryStore, retention_ms: Option<i64>, bug: Option<Bug>) -> Self {
        Self { store, retention_ms, bug, ..Self::default() }
    }

    pub(super) fn record(&mut self, committed: Vec<StoredEntry>) {
        for mut entry in committed.into_iter().filter(|entry| entry.meta.offset_span > 0) {
            let header = BatchHeader::read(&entry.payload).unwrap();
            entry.payload.truncate(header.total_bytes());
            self.log.push((entry, header));
        }
    }

    pub(super) fn end_offset(&self) -> u64 {
        self.log.last().map_or(0, |(entry, _)| entry.end_offset())
    }

    pub(super) fn uploaded_to(&self) -> u64 {
        self.pointer.end_offset
    }

    pub(super) fn observe_clocks(&mut self, cluster: &Cluster<'_>) {
        self.has_clock_jumped |= !cluster.are_clocks_right();
    }

    pub(super) fn allow_deleting(&mut self, to_offset: u64) {
        self.deletable_to = self.deletable_to.max(to_offset);
    }

    pub(super) fn allow_deleting_remote_part(&mut self) {
        self.allow_deleting(self.pointer.local_start_offset);
    }

    /// Checks a request to delete `key`, even one that failed.
    pub(super) fn deleted(&mut self, key: String) {
        assert!(!self.is_listed(&key), "TS2 is violated: {key} is deleted while it is listed");
        self.deleted_keys.insert(key);
    }

    fn is_listed(&self, key: &str) -> bool {
        match Name::parse(key) {
            Some((name, Kind::Manifest)) => name == self.pointer.manifest,
            Some((name, Kind::Object)) => self.manifest.objects.iter().any(|it| it.name == name),
            None => false,
        }
    }

    pub(super) fn manifest_name(&self) -> Name {
        self.pointer.manifest
    }

    /// Returns the keys of the committed manifest and its objects.
    pub(super) fn listed_keys(&self) -> Vec<String> {
        let objects = self.manifest.objects.iter().map(|it| it.name.key(DIRECTORY, Kind::Object));
        objects.chain([self.pointer.manifest.key(DIRECTORY, Kind::Manifest)]).collect()
    }

    pub(super) fn unlisted_keys(&self) -> Vec<String> {
        let keys = self.store.keys().into_iter();
        keys.filter(|key| Name::parse(key).is_some() && !self.is_listed(key)).collect()
    }

    /// Returns a key that an idle uploader should have deleted, if there is one.
    pub(super) fn leaked_key(&self) -> Option<String> {
        let expired =
            self.manifest.objects.first().filter(|it| it.end_offset <= self.log_start_offset);
        let committed = self.pointer.manifest.generation;
        let is_old = |key: &String| Name::parse(key).unwrap().0.generation <= committed;
        let orphan = self.unlisted_keys().into_iter().find(is_old);
        orphan.or(expired.map(|object| object.name.key(DIRECTORY, Kind::Object)))
    }

    pub(super) fn check_replica(
        &mut self,
        cluster: &mut Cluster<'_>,
        node: u64,
        handle: &PartitionHandle,
    ) {
        if handle.log_start_offset() > self.log_start_offset {
            self.log_start_offset = handle.log_start_offset();
            self.check_log_start(cluster.wall_ms(node));
            if self.log_start_offset > self.pointer.end_offset {
                cluster.count("uploads overtaken by the log start");
            }
        }
        let age = |it: &RemotePointer| (it.manifest, it.local_start_offset);
        if let Some(pointer) = handle.remote_pointer().filter(|it| age(it) > age(&self.pointer)) {
            cluster.log(format_args!("committed {pointer:?}"));
            cluster.count(match pointer.manifest == self.pointer.manifest {
                true => "local start advances",
                false => "manifests committed",
            });
            self.check_pointer(pointer);
            check_read_without_store(handle);
        }
        let first_local = handle.shared.reader.log.start().next_offset;
        assert!(
            first_local <= self.pointer.local_start_offset.max(self.log_start_offset),
            "TS1 is violated: the log on {node} starts at {first_local}, with {:?}",
            self.pointer
        );
    }

    fn check_log_start(&self, now_ms: i64) {
        let start = self.log_start_offset;
        let appended_ms = self.entries(start - 1, start)[0].0.meta.append_time_ms;
        let has_expired = |age_ms: i64| appended_ms + age_ms < now_ms + CLOCK_ERROR_MS;
        assert!(
            start <= self.deletable_to
                || self.retention_ms.is_some_and(|it| self.has_clock_jumped || has_expired(it)),
            "TS4 is violated: neither retention nor the operator moved the log start to {start}"
        );
    }

    fn check_pointer(&mut self, pointer: RemotePointer) {
        let previous = std::mem::replace(&mut self.pointer, pointer);
        self.manifest = Manifest::decode(&self.get(pointer.manifest, Kind::Manifest)).unwrap();
        let (start, objects) = (self.log_start_offset, &self.manifest.objects);
        let is_covered = objects.first().is_some_and(|first| first.base_offset <= start)
            && self.manifest.end_offset() >= Some(pointer.local_start_offset);
        assert!(
            is_covered || pointer.local_start_offset <= start,
            "TS1 is violated: the log starts at {start}, with {pointer:?}"
        );
        for object in objects {
            self.get(object.name, Kind::Object);
        }
        self.check_objects_after(previous.manifest.generation);
    }

    /// Reads what the committed pointer refers to.
    fn get(&self, name: Name, kind: Kind) -> Bytes {
        let key = name.key(DIRECTORY, kind);
        assert!(!self.deleted_keys.contains(&key), "TS2 is violated: the deleted {key} is listed");
        self.store.object(&key).unwrap_or_else(|| panic!("TS1 is violated: {key} is not stored"))
    }

    /// Reads each listed object of a later generation, from its start and from its last record.
    pub(super) fn check_objects_after(&self, generation: u64) {
        use Visibility::{Committed, KafkaCommitted, KafkaUncommitted, Uncommitted};
        for listed in self.manifest.objects.iter().filter(|it| it.name.generation > generation) {
            let object = match self.bug {
                Some(Bug::AbortedTransactionsNotStored) => self.without_aborted_list(listed),
                _ => (*listed, self.get(listed.name, Kind::Object)),
            };
            for visibility in [Committed, Uncommitted, KafkaCommitted, KafkaUncommitted] {
                self.check_read(&object, listed.base_offset, visibility);
                self.check_read(&object, listed.end_offset - 1, visibility);
            }
        }
    }

    fn without_aborted_list(&self, listed: &ListedObject) -> (ListedObject, Bytes) {
        let mut builder = ObjectBuilder::default();
        for (entry, _) in self.entries(listed.base_offset, listed.end_offset) {
            builder.push(&entry.payload, entry.meta.term, 0).unwrap();
        }
        builder.finish(listed.name).unwrap()
    }

    fn check_read(
        &self,
        (listed, bytes): &(ListedObject, Bytes),
        from: u64,
        visibility: Visibility,
    ) {
        let mut view = ReplicaView::default();
        (view.stable_offset, view.high_watermark) = (self.end_offset(), self.end_offset());
        let read = read_object(listed, bytes, from, 1 << 20, visibility, &view).unwrap();
        let mut remote = read.entries.iter().map(|it| (it.base_offset, it.meta.term, &it.payload));
        for (entry, header) in self.entries(from, listed.end_offset) {
            let (offset, id) = (entry.base_offset, header.producer_id);
            let is_aborted = header.is_transactional() && aborts(id);
            let is_visible = match visibility {
                Visibility::Committed => !header.is_control() && !is_aborted,
                Visibility::Uncommitted => !header.is_control(),
                Visibility::KafkaCommitted | Visibility::KafkaUncommitted => true,
            };
            let is_reported = read.aborted.iter().copied().map(Aborted::from).any(|it| {
                it.producer_id == id && (it.first_offset..=it.marker_offset).contains(&offset)
            });
            let needs_report = visibility == Visibility::KafkaCommitted && !header.is_control();
            assert!(
                (!is_visible || remote.next() == Some((offset, entry.meta.term, &entry.payload)))
                    && (!needs_report || is_reported == is_aborted),
                "TS3 is violated: a {visibility:?} read from {from} differs at offset {offset}"
            );
        }
        assert!(
            remote.next().is_none() && read.next_offset == listed.end_offset,
            "TS3 is violated: a {visibility:?} read from {from} has the wrong end"
        );
    }

    /// Returns the entries that overlap `from..to`.
    pub(super) fn entries(&self, from: u64, to: u64) -> &[(StoredEntry, BatchHeader)] {
        let first = self.log.partition_point(|(entry, _)| entry.end_offset() <= from);
        &self.log[first..self.log.partition_point(|(entry, _)| entry.base_offset < to)]
    }
}

/// Simulated replicas cannot download, as in an outage. That must not reset or advance a reader.
fn check_read_without_store(handle: &PartitionHandle) {
    let from = handle.log_start_offset();
    let is_unmoved =
        match handle.read_visible(from, 1, Source::Leader, Visibility::KafkaUncommitted) {
            Ok(read) => read.entries.first().map_or(read.next_offset, |it| it.base_offset) <= from,
            Err(error) => !matches!(error, BrokerError::OffsetOutOfRange { .. }),
        };
    assert!(is_unmoved, "TS4 is violated: a reader at offset {from} is moved");
}
