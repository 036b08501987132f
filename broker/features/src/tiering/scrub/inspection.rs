//! Compares a partition's directory with its committed manifest.
//!
//! Retention and the sweep delete keys at any time, even on another node. But they delete only what
//! a committed manifest has unlisted, and nothing is listed again (TS2). So a key is damaged if the
//! store lacks it, and a pointer that is confirmed afterwards still refers to it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::future::BoxFuture;
use highwater_remote::ErrorKind;
use highwater_remote::format::{Kind, ListedObject, Manifest, Name, ObjectIndex};

use crate::env::Tasks;
use crate::error::BrokerError;
use crate::replica::RemotePointer;
use crate::tiering::TieringError;
use crate::tiering::directory::Directory;

/// The size of one read, unless a single block is larger.
const READ_BYTES: u64 = 1 << 20;
/// The most attempts to read a manifest that commits keep replacing.
const MANIFEST_READS_MAX: usize = 8;

/// The partition's leader.
pub(super) trait Leader: Sync {
    /// Returns the applied pointer, and the retained offsets that it covers.
    fn uploaded(&self) -> (RemotePointer, Range<u64>);
    /// Fails unless the topic still exists, and this replica has applied all earlier commits.
    fn confirm(&self) -> BoxFuture<'_, Result<(), TieringError>>;
    /// Whether optional reads may still begin.
    fn has_time(&self) -> bool;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    Missing,
    Truncated,
    Corrupt,
}

impl Cause {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Missing => "missing",
            Self::Truncated => "truncated",
            Self::Corrupt => "corrupt",
        }
    }

    /// Returns the damage that `error` proves, or the error if it proves none.
    fn from_error(error: TieringError) -> Result<Self, TieringError> {
        match &error {
            TieringError::Store(failed) if failed.kind == ErrorKind::NotFound => Ok(Self::Missing),
            TieringError::Store(failed) if failed.kind == ErrorKind::Corrupt => Ok(Self::Truncated),
            _ if error.is_data_loss() => Ok(Self::Corrupt),
            _ => Err(error),
        }
    }
}

/// What is wrong with a partition's directory.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Damage {
    Manifest {
        name: Name,
        offsets: Range<u64>,
        cause: Cause,
    },
    /// By offset. It is empty if nothing is wrong.
    Objects(Vec<(ListedObject, Cause)>),
}

/// Which checksums an inspection verifies. It carries over to the next inspection.
#[derive(Clone, Debug, Default)]
pub(super) struct Checksums {
    /// Where the rotating read continues. Outside the partition, it is mapped into it.
    pub(super) cursor: u64,
    /// Offsets at which an object was corrupt. A listing would not show that again.
    pub(super) corrupt: BTreeSet<u64>,
    /// An offset that a reader could not read. Its whole object is verified.
    pub(super) suspect: Option<u64>,
}

pub(super) struct Inspection<'a> {
    pub(super) directory: &'a Directory,
    pub(super) leader: &'a dyn Leader,
    pub(super) tasks: &'a Tasks,
}

impl Inspection<'_> {
    /// Lists the directory, and makes up to `reads` rotating reads. Returns the damage, and the
    /// number of listed keys.
    pub(super) async fn run(
        &self,
        checksums: &mut Checksums,
        reads: usize,
    ) -> Result<(Damage, usize), TieringError> {
        let objects = match self.retained_objects().await? {
            Ok(objects) => objects,
            Err(damage) => return Ok((damage, 0)),
        };
        let listing = self.directory.store.list(&self.directory.path).await?;
        let keys = listing.len();
        let compare = move || {
            let sizes = listing.iter().filter_map(|it| Some((Name::parse(&it.key)?, it.size)));
            let sizes = sizes.filter(|((_, kind), _)| *kind == Kind::Object);
            let sizes: BTreeMap<Name, u64> = sizes.map(|((name, _), size)| (name, size)).collect();
            (wrong_sizes(&objects, &sizes), objects)
        };
        let (mut damaged, objects) = self.blocking(compare).await?;
        self.verify_checksums(&objects, checksums, reads, &mut damaged).await?;
        if damaged.is_empty() {
            return Ok((Damage::Objects(Vec::new()), keys));
        }
        drop(objects);
        self.leader.confirm().await?;
        let damage = self.retained_objects().await?.map(|current| {
            let still_listed = current.into_iter();
            Damage::Objects(
                still_listed.filter_map(|it| Some((it, *damaged.get(&it.name)?))).collect(),
            )
        });
        Ok((damage.unwrap_or_else(|lost_manifest| lost_manifest), keys))
    }

    /// Returns the committed manifest's objects that hold retained records, or its damage.
    async fn retained_objects(&self) -> Result<Result<Vec<ListedObject>, Damage>, TieringError> {
        let mut unreadable = None;
        for _ in 0..MANIFEST_READS_MAX {
            let (pointer, offsets) = self.leader.uploaded();
            if offsets.is_empty() {
                return Ok(Ok(Vec::new()));
            }
            let name = pointer.manifest;
            let cause = match self.read_manifest(name).await {
                Ok(Manifest { mut objects, .. }) => {
                    objects
                        .retain(|it| it.end_offset > offsets.start && it.base_offset < offsets.end);
                    return Ok(Ok(objects));
                }
                Err(error) => Cause::from_error(error)?,
            };
            self.leader.confirm().await?;
            // A second read rules out a fault of the transfer.
            if unreadable.replace(name) == Some(name) && self.leader.uploaded().0.manifest == name {
                return Ok(Err(Damage::Manifest { name, offsets, cause }));
            }
        }
        Err(BrokerError::NotReady { why: "the manifest keeps being replaced".into() }.into())
    }

    async fn read_manifest(&self, name: Name) -> Result<Manifest, TieringError> {
        let key = self.directory.key(name, Kind::Manifest);
        let bytes = self.directory.store.get(&key).await?;
        let decoded = self.blocking(move || Manifest::decode(&bytes)).await?;
        decoded.map_err(|error| TieringError::Format(key, error))
    }

    /// Adds the objects whose checksums fail to `damaged`.
    async fn verify_checksums(
        &self,
        objects: &[ListedObject],
        checksums: &mut Checksums,
        reads: usize,
        damaged: &mut BTreeMap<Name, Cause>,
    ) -> Result<(), TieringError> {
        let (Some(first), Some(last)) = (objects.first(), objects.last()) else { return Ok(()) };
        let all = first.base_offset..last.end_offset;
        let object_at =
            |offset: u64| objects[objects.partition_point(|it| it.end_offset <= offset)];
        let known = std::mem::take(&mut checksums.corrupt);
        let corrupt = &mut checksums.corrupt;
        for offset in known.into_iter().filter(|offset| all.contains(offset)) {
            self.verify(object_at(offset), offset, damaged, corrupt).await?;
        }
        if let Some(object) = checksums.suspect.filter(|it| all.contains(it)).map(object_at) {
            let mut offset = object.base_offset;
            while offset < object.end_offset {
                offset = self.verify(object, offset, damaged, corrupt).await?;
            }
        }
        if !all.contains(&checksums.cursor) {
            let offset = all.start + checksums.cursor % (all.end - all.start);
            checksums.cursor = object_at(offset).base_offset;
        }
        let mut offsets_read = 0;
        for _ in 0..reads {
            if offsets_read >= all.end - all.start || !self.leader.has_time() {
                break;
            }
            let from = checksums.cursor;
            let next = self.verify(object_at(from), from, damaged, corrupt).await?;
            offsets_read += next - from;
            checksums.cursor = if next < all.end { next } else { all.start };
        }
        Ok(())
    }

    /// Verifies some of `object` from `offset` on, and returns the offset at which to continue.
    async fn verify(
        &self,
        object: ListedObject,
        offset: u64,
        damaged: &mut BTreeMap<Name, Cause>,
        corrupt: &mut BTreeSet<u64>,
    ) -> Result<u64, TieringError> {
        debug_assert!((object.base_offset..object.end_offset).contains(&offset));
        if damaged.contains_key(&object.name) {
            return Ok(object.end_offset);
        }
        let mut read = self.read_blocks(&object, offset).await;
        if read.as_ref().is_err_and(TieringError::is_data_loss) {
            // A second read rules out a fault of the transfer.
            read = self.read_blocks(&object, offset).await;
        }
        read.or_else(|error| {
            damaged.insert(object.name, Cause::from_error(error)?);
            corrupt.insert(offset);
            Ok(object.end_offset)
        })
    }

    /// Verifies the index and about [`READ_BYTES`] of blocks. Returns the offset after them.
    async fn read_blocks(&self, object: &ListedObject, offset: u64) -> Result<u64, TieringError> {
        let (store, key) = (&self.directory.store, self.directory.key(object.name, Kind::Object));
        let invalid = |error| TieringError::Format(key.clone(), error);
        let index = store.get_range(&key, object.index_range()).await?;
        let ObjectIndex { blocks, .. } = ObjectIndex::decode(object, &index).map_err(invalid)?;
        // The blocks cover the object's offsets, so this is not empty.
        let rest = &blocks[blocks.partition_point(|block| block.offsets.end <= offset)..];
        let start = rest[0].bytes.start;
        let count = rest.partition_point(|block| block.bytes.start < start + READ_BYTES);
        let last = &rest[count - 1];
        let bytes = store.get_range(&key, start..last.bytes.end).await?;
        for block in &rest[..count] {
            block.slice(&bytes, start).and_then(|part| block.verify(&part)).map_err(invalid)?;
        }
        Ok(last.offsets.end)
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TieringError> {
        let failed = |_| BrokerError::Internal("a background task failed".into());
        Ok(self.tasks.run_blocking(work).await.map_err(failed)?)
    }
}

/// Returns the objects that do not have their size in a listing.
fn wrong_sizes(objects: &[ListedObject], sizes: &BTreeMap<Name, u64>) -> BTreeMap<Name, Cause> {
    let cause = |object: &ListedObject| match sizes.get(&object.name) {
        None => Some(Cause::Missing),
        Some(size) if *size < object.bytes => Some(Cause::Truncated),
        Some(size) if *size > object.bytes => Some(Cause::Corrupt),
        Some(_) => None,
    };
    objects.iter().filter_map(|object| Some((object.name, cause(object)?))).collect()
}
