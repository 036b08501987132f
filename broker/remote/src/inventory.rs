//! Finds out what tiered storage holds from the store alone, without a cluster's pointers (ADR 102).
//!
//! Only committed records are uploaded, so every manifest is true, even one that was never
//! committed. But a recovery or a copied cluster can put other records at the same offsets. A
//! partition's manifests therefore form one or more *histories*.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use bytes::Bytes;
use highwater_wire::epochs::may_span_recovery;

use crate::format::{FormatError, Kind, ListedObject, Manifest, Name, ObjectIndex};
use crate::{ErrorKind, Store, StoreError};

/// How often a partition is listed while a running cluster keeps replacing its manifest.
const LISTINGS_MAX: usize = 5;
/// How many of the manifests that follow an object are searched for it. A writer lists an object in
/// its next manifest, so this only has to cover other writers' manifests in between.
const MANIFESTS_PER_OBJECT: usize = 8;

/// Lists the IDs of a cluster's topics.
pub async fn topic_ids(store: &dyn Store, cluster_id: &str) -> Result<Vec<String>, StoreError> {
    let mut ids = store.list_directories(cluster_id).await?;
    ids.retain(|id| !id.starts_with('.'));
    Ok(ids)
}

/// Lists the partitions in a topic's directory, in ascending order.
pub async fn partitions(store: &dyn Store, topic: &str) -> Result<Vec<u32>, StoreError> {
    let children = store.list_directories(topic).await?;
    let mut numbers: Vec<u32> = children.iter().filter_map(|child| child.parse().ok()).collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// The contents of a partition's directory.
#[derive(Clone, Debug, Default)]
pub struct StoredPartition {
    /// The directory.
    pub directory: String,
    /// The most recently written one first.
    pub histories: Vec<History>,
    /// The manifests that were needed, but cannot be decoded.
    pub corrupt_manifests: Vec<(Name, FormatError)>,
    /// The sizes of the objects that no readable manifest lists.
    pub unlisted: BTreeMap<Name, u64>,
    /// The highest leader epoch that has written a key; 0 without keys.
    pub highest_epoch: u64,
    /// The generation of the newest readable manifest.
    newest_generation: u64,
}

/// Manifests whose records agree wherever they overlap.
#[derive(Clone, Debug)]
pub struct History {
    /// The name of the manifest that reaches furthest.
    pub name: Name,
    /// That manifest, with the settings and the log start offset of the newest one.
    pub manifest: Manifest,
    /// Its objects that are not in the store, or have another size.
    pub missing: Vec<ListedObject>,
    /// The objects before the manifest's, which retention or a trim has deleted from the log, but
    /// which have not been swept yet. Oldest first.
    pub deleted: Vec<ListedObject>,
    /// The objects of all its manifests that were read.
    listed: BTreeSet<Name>,
}

/// The sizes of the objects in a directory.
type Sizes = BTreeMap<Name, u64>;

fn is_stored(sizes: &Sizes, object: &ListedObject) -> bool {
    sizes.get(&object.name) == Some(&object.bytes)
}

fn offsets_of(manifest: &Manifest) -> Range<u64> {
    let first = manifest.objects.first().map_or(0, |object| object.base_offset);
    let start = manifest.log_start_offset.max(first);
    start..manifest.end_offset().unwrap_or(0).max(start)
}

/// Returns the object that contains `offset`.
fn object_at(manifest: &Manifest, offset: u64) -> Option<&ListedObject> {
    manifest.objects_from(offset).first().filter(|object| object.base_offset <= offset)
}

impl History {
    /// Returns the offsets of the records that have not been deleted.
    pub fn offsets(&self) -> Range<u64> {
        offsets_of(&self.manifest)
    }

    /// Returns the objects with those offsets.
    pub fn objects(&self) -> &[ListedObject] {
        self.manifest.objects_from(self.offsets().start)
    }

    /// Returns the size of those objects.
    pub fn bytes(&self) -> u64 {
        self.objects().iter().map(|object| object.bytes).sum()
    }

    /// Returns the leader epoch of the last record or, if there is none, of the manifest's writer.
    pub fn last_epoch(&self) -> u64 {
        self.manifest.objects.last().map_or(self.name.leader_epoch(), |object| object.last_epoch)
    }

    /// Adds an older manifest of the same records.
    fn absorb(&mut self, name: Name, mut older: Manifest, sizes: &Sizes) {
        self.listed.extend(older.objects.iter().map(|object| object.name));
        // A deposed leader may have uploaded more than its successor has so far.
        if older.objects_from(self.offsets().end).iter().any(|object| is_stored(sizes, object)) {
            std::mem::swap(&mut self.manifest.objects, &mut older.objects);
            self.name = name;
            let start = &mut self.manifest.log_start_offset;
            *start = older.log_start_offset.max(*start);
        }
        let first = self.deleted.first().or(self.manifest.objects.first());
        let end = first.map_or(self.manifest.log_start_offset, |object| object.base_offset);
        older.objects.retain(|object| object.end_offset <= end && is_stored(sizes, object));
        self.deleted.splice(..0, older.objects);
    }
}

impl StoredPartition {
    /// Lists a directory, and reads the manifests that can add to the result: normally only the
    /// newest. Fails if the store does, or if a later version has written a manifest.
    pub async fn read(store: &dyn Store, directory: &str) -> Result<Self, StoreError> {
        for _ in 1..LISTINGS_MAX {
            match Self::list_and_read(store, directory).await {
                Err(error) if error.kind == ErrorKind::NotFound => {}
                result => return result,
            }
        }
        Self::list_and_read(store, directory).await
    }

    async fn list_and_read(store: &dyn Store, directory: &str) -> Result<Self, StoreError> {
        let (mut manifests, mut sizes) = (Vec::new(), Sizes::new());
        for entry in store.list(directory).await? {
            match Name::parse(&entry.key) {
                Some((name, Kind::Manifest)) => manifests.push(name),
                // An empty object is an uploader's test of the store.
                Some((name, Kind::Object)) if entry.size > 0 => _ = sizes.insert(name, entry.size),
                _ => {}
            }
        }
        manifests.sort_unstable();
        let epochs = manifests.iter().chain(sizes.keys()).map(|name| name.leader_epoch());
        let mut found = Self {
            directory: directory.to_owned(),
            highest_epoch: epochs.max().unwrap_or(0),
            unlisted: sizes.clone(),
            ..Self::default()
        };
        for (position, &name) in manifests.iter().enumerate().rev() {
            let earlier = position.checked_sub(MANIFESTS_PER_OBJECT).map(|at| manifests[at]);
            let may_list = earlier.unwrap_or_default()..=name;
            if !found.histories.is_empty() && found.unlisted.range(may_list).next().is_none() {
                continue;
            }
            let key = name.key(directory, Kind::Manifest);
            match Manifest::decode(&store.get(&key).await?) {
                Ok(manifest) => found.add(store, name, manifest, &sizes).await?,
                Err(error @ FormatError::Version(_)) => {
                    return Err(StoreError::config(format!("cannot use '{key}': {error}")));
                }
                Err(error) => found.corrupt_manifests.push((name, error)),
            }
        }
        for history in &mut found.histories {
            let missing = history.objects().iter().filter(|object| !is_stored(&sizes, object));
            history.missing = missing.copied().collect();
        }
        Ok(found)
    }

    /// Adds a manifest that is older than all that were added before.
    async fn add(
        &mut self,
        store: &dyn Store,
        name: Name,
        manifest: Manifest,
        sizes: &Sizes,
    ) -> Result<(), StoreError> {
        self.newest_generation = self.newest_generation.max(name.generation);
        let unlisted_before = self.unlisted.len();
        for object in &manifest.objects {
            self.unlisted.remove(&object.name);
        }
        if !self.histories.is_empty() && self.unlisted.len() == unlisted_before {
            return Ok(());
        }
        for position in 0..self.histories.len() {
            if self.belongs_to(store, &self.histories[position], name, &manifest).await? {
                self.histories[position].absorb(name, manifest, sizes);
                return Ok(());
            }
        }
        let listed = manifest.objects.iter().map(|object| object.name).collect();
        let (missing, deleted) = (Vec::new(), Vec::new());
        self.histories.push(History { name, manifest, missing, deleted, listed });
        Ok(())
    }

    /// Whether an `older` manifest has the records of `history`. As in Raft, two logs that agree at
    /// one offset agree at all earlier ones.
    async fn belongs_to(
        &self,
        store: &dyn Store,
        history: &History,
        name: Name,
        older: &Manifest,
    ) -> Result<bool, StoreError> {
        if older.objects.last().is_some_and(|last| history.listed.contains(&last.name)) {
            return Ok(true);
        }
        let offset = offsets_of(older).end.min(history.offsets().end).saturating_sub(1);
        if let Some(ours) = object_at(&history.manifest, offset)
            && let Some(theirs) = object_at(older, offset)
        {
            if ours.name == theirs.name {
                return Ok(true);
            }
            let ours = batch_at(store, &self.directory, ours, offset).await?;
            if let Some((ours, theirs)) =
                ours.zip(batch_at(store, &self.directory, theirs, offset).await?)
            {
                return Ok(ours == theirs);
            }
        }
        Ok(!may_span_recovery(name.leader_epoch(), history.name.leader_epoch()))
    }

    /// Returns the leader epoch of the record at `offset`, unless `history` lacks it or its object
    /// is damaged.
    pub async fn epoch_at(
        &self,
        store: &dyn Store,
        history: &History,
        offset: u64,
    ) -> Result<Option<u64>, StoreError> {
        match object_at(&history.manifest, offset) {
            None => Ok(None),
            Some(object) if object.end_offset == offset + 1 => Ok(Some(object.last_epoch)),
            Some(object) => {
                Ok(index(store, &self.directory, object).await?.map(|it| it.epoch_at(offset)))
            }
        }
    }

    /// Returns the sizes of the objects that were uploaded after every readable manifest, and after
    /// the generation `known`.
    pub fn later_objects(&self, known: u64) -> Vec<u64> {
        let newest = self.newest_generation.max(known);
        let later = self.unlisted.iter().filter(|(name, _)| name.generation > newest);
        later.map(|(_, bytes)| *bytes).collect()
    }

    /// Whether the [`Self::later_objects`] lack their manifest for another reason than an upload
    /// that was interrupted, which leaves one object after an intact manifest.
    pub fn has_lost_manifest(&self, known: u64) -> bool {
        match self.later_objects(known).len() {
            0 => false,
            1 => self.histories.is_empty() || self.is_newest_manifest_corrupt(),
            _ => true,
        }
    }

    /// Whether a recovery, or the re-creation of a topic, may lie between `epoch` and the last write.
    pub fn is_far_after(&self, epoch: u64) -> bool {
        may_span_recovery(epoch, self.highest_epoch)
    }

    /// Whether a corrupt manifest is newer than all readable ones.
    pub fn is_newest_manifest_corrupt(&self) -> bool {
        self.corrupt_manifests.iter().any(|(name, _)| name.generation >= self.newest_generation)
    }
}

/// Returns the batch that contains `offset` and its leader epoch, unless the object is damaged.
pub async fn batch_at(
    store: &dyn Store,
    directory: &str,
    object: &ListedObject,
    offset: u64,
) -> Result<Option<(Bytes, u64)>, StoreError> {
    let Some(index) = index(store, directory, object).await? else { return Ok(None) };
    let Some(block) = index.blocks.iter().find(|it| it.offsets.contains(&offset)) else {
        return Ok(None);
    };
    let bytes = get_range(store, directory, object, block.bytes.clone()).await?;
    let bytes = bytes.filter(|bytes| block.verify(bytes).is_ok());
    let batches = bytes.and_then(|bytes| block.batches(bytes).ok()).unwrap_or_default();
    let batch = batches.into_iter().find(|batch| batch.offsets().contains(&offset));
    Ok(batch.map(|batch| (batch.bytes, index.epoch_at(offset))))
}

async fn index(
    store: &dyn Store,
    directory: &str,
    object: &ListedObject,
) -> Result<Option<ObjectIndex>, StoreError> {
    let bytes = get_range(store, directory, object, object.index_range()).await?;
    Ok(bytes.and_then(|bytes| ObjectIndex::decode(object, &bytes).ok()))
}

/// Returns `None` if the object is missing or truncated.
async fn get_range(
    store: &dyn Store,
    directory: &str,
    object: &ListedObject,
    range: Range<u64>,
) -> Result<Option<Bytes>, StoreError> {
    match store.get_range(&object.name.key(directory, Kind::Object), range).await {
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => Ok(None),
        result => result.map(Some),
    }
}
