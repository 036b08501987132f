//! A test fixture that writes a partition's objects and manifests as its leaders would.

use std::ops::Range;

use highwater_wire::batch::{BatchBuilder, Compression};

use crate::MemoryStore;
use crate::format::{Kind, ListedObject, Manifest, Name, ObjectBuilder};

pub(crate) const DIRECTORY: &str = "cluster/topic/0";

/// One leader's uploads.
#[derive(Clone)]
pub(crate) struct Writer {
    store: MemoryStore,
    pub(crate) generation: u64,
    pub(crate) manifest: Manifest,
}

impl Writer {
    pub(crate) fn new(store: &MemoryStore, epoch: u64) -> Self {
        Self { store: store.clone(), generation: epoch << 32, manifest: Manifest::default() }
    }

    pub(crate) fn successor(&self, epoch: u64) -> Self {
        Self { generation: epoch << 32, ..self.clone() }
    }

    pub(crate) fn next_name(&mut self) -> Name {
        self.generation += 1;
        Name { generation: self.generation, random: 0 }
    }

    pub(crate) fn put_object(&mut self, offsets: Range<u64>, value: &str) -> ListedObject {
        let mut builder = ObjectBuilder::default();
        for offset in offsets {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(0, None, Some(value.as_bytes()), &[]).unwrap();
            let stored = [&offset.to_be_bytes()[..], &batch.build().unwrap()[8..]].concat();
            builder.push(&stored, 6, 0).unwrap();
        }
        let (listed, bytes) = builder.finish(self.next_name()).unwrap();
        self.store.insert(&listed.name.key(DIRECTORY, Kind::Object), bytes);
        listed
    }

    /// Returns the manifest's key.
    pub(crate) fn upload(&mut self, offsets: Range<u64>, value: &str) -> String {
        let listed = self.put_object(offsets, value);
        self.manifest.objects.push(listed);
        self.put_manifest()
    }

    pub(crate) fn put_manifest(&mut self) -> String {
        let key = self.next_name().key(DIRECTORY, Kind::Manifest);
        self.store.insert(&key, self.manifest.encode().unwrap());
        key
    }
}
