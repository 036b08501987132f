//! Rebuilds a lost manifest from its partition's objects, which describe themselves (ADR 102).
//!
//! Nothing says which objects the manifest listed. So only an operator asks for this, and it fails
//! if the objects allow more than one result.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use crate::format::{FormatError, Kind, ListedObject, Manifest, Name};
use crate::{ErrorKind, Store, StoreError, inventory};

/// What to rebuild.
#[derive(Clone, Debug)]
pub struct Request<'a> {
    /// The lost manifest's key, or its partition's directory.
    pub key: &'a str,
    /// The objects that end at or before this offset are left out.
    pub start_offset: u64,
    /// The Unix time in milliseconds. Objects do not say when they were appended, so their
    /// retention starts again.
    pub now_ms: i64,
}

/// A manifest that has not been stored yet.
#[derive(Clone, Debug)]
pub struct Rebuilt {
    /// The key at which to store it.
    pub key: String,
    /// The manifest. It lists at least one object.
    pub manifest: Manifest,
    /// The keys of the objects that fail their checksums, and were left out.
    pub corrupt: Vec<String>,
}

/// Why a manifest cannot be rebuilt.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// The store has failed.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// Nothing is lost.
    #[error("{0} is intact")]
    Intact(String),
    /// The directory has no intact object.
    #[error("{0} has no intact object")]
    Empty(String),
    /// Two objects belong to different histories.
    #[error("{} and {} have different events at offset {offset}", keys[0], keys[1])]
    Conflict {
        /// Their keys.
        keys: [String; 2],
        /// The last offset that both have.
        offset: u64,
    },
    /// No intact object has these offsets, although objects have earlier and later ones.
    #[error("no intact object has the offsets {} to {}", .0.start, .0.end - 1)]
    Gap(Range<u64>),
}

/// Downloads and verifies a partition's objects, and returns the manifest that lists them.
pub async fn rebuild(store: &dyn Store, request: &Request<'_>) -> Result<Rebuilt, RebuildError> {
    let key = request.key.trim_end_matches('/');
    let (directory, lost) = match (key.rsplit_once('/'), Name::parse(key)) {
        (Some((directory, _)), Some((name, Kind::Manifest))) => (directory, Some(name)),
        _ => (key, None),
    };
    let mut names = list(store, directory).await?;
    let newest = names.last().copied().ok_or_else(|| RebuildError::Empty(directory.to_owned()))?;
    // Without a name, the manifest to replace is whatever follows the newest object.
    let name = lost.unwrap_or(match newest {
        (name, Kind::Manifest) => name,
        (name, Kind::Object) => Name { generation: name.generation + 1, ..name },
    });
    let key = name.key(directory, Kind::Manifest);
    if read_manifest(store, &key).await?.is_some() {
        return Err(RebuildError::Intact(key));
    }

    names.retain(|(object, kind)| *kind == Kind::Object && object.generation <= name.generation);
    let (mut objects, mut corrupt) = (Vec::new(), Vec::new());
    for (object, _) in names {
        let key = object.key(directory, Kind::Object);
        match ListedObject::describe(object, &store.get(&key).await?, request.now_ms) {
            Ok(object) => objects.push(object),
            Err(_) => corrupt.push(key),
        }
    }
    objects.retain(|object| object.end_offset > request.start_offset);
    let listed = chain(&objects);
    let start =
        listed.first().ok_or_else(|| RebuildError::Empty(directory.to_owned()))?.base_offset;
    let mut manifest = Manifest { objects: listed, ..settings(store, directory).await? };
    manifest.log_start_offset = manifest.log_start_offset.max(start).max(request.start_offset);
    check_others(store, directory, &manifest, &objects).await?;
    Ok(Rebuilt { key, manifest, corrupt })
}

/// Lists a directory by generation, without the empty objects with which uploaders test the store.
async fn list(store: &dyn Store, directory: &str) -> Result<Vec<(Name, Kind)>, StoreError> {
    let entries = store.list(directory).await?.into_iter();
    let names = entries.filter_map(|entry| {
        let (name, kind) = Name::parse(&entry.key)?;
        let is_wanted = entry.size > 0 || kind == Kind::Manifest;
        (is_wanted && name.key(directory, kind) == entry.key).then_some((name, kind))
    });
    let mut names: Vec<_> = names.collect();
    names.sort_by_key(|(name, _)| *name);
    Ok(names)
}

/// Returns `None` if the manifest is missing or corrupt.
async fn read_manifest(store: &dyn Store, key: &str) -> Result<Option<Manifest>, StoreError> {
    match store.get(key).await.map(|bytes| Manifest::decode(&bytes)) {
        Ok(Err(error @ FormatError::Version(_))) => {
            Err(StoreError::config(format!("cannot use '{key}': {error}")))
        }
        Ok(decoded) => Ok(decoded.ok()),
        Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Corrupt) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns the objects that lead up to the newest one without a gap. Of two that end at the same
/// offset, the older one is an earlier leader's orphan. `objects` is sorted by name.
fn chain(objects: &[ListedObject]) -> Vec<ListedObject> {
    let by_end: BTreeMap<u64, &ListedObject> =
        objects.iter().map(|it| (it.end_offset, it)).collect();
    let previous = |object: &&ListedObject| by_end.get(&object.base_offset).copied();
    let mut chain: Vec<_> = std::iter::successors(objects.last(), previous).copied().collect();
    chain.reverse();
    chain
}

/// Fails unless the objects that `manifest` leaves out have only records that it has, or later ones.
async fn check_others(
    store: &dyn Store,
    directory: &str,
    manifest: &Manifest,
    objects: &[ListedObject],
) -> Result<(), RebuildError> {
    let (start, end) = (manifest.log_start_offset, manifest.end_offset().unwrap_or(0));
    let earlier = objects.iter().map(|it| it.end_offset).filter(|earlier| *earlier < start).max();
    if let Some(gap) = earlier.filter(|_| manifest.objects[0].base_offset == start) {
        return Err(RebuildError::Gap(gap..start));
    }
    for other in objects {
        let offset = other.end_offset.min(end) - 1;
        let listed = manifest.objects_from(offset).first();
        let overlaps = |it: &&ListedObject| it.base_offset.max(other.base_offset) <= offset;
        let Some(listed) = listed.filter(overlaps).filter(|it| it.name != other.name) else {
            continue;
        };
        let batch = |object| inventory::batch_at(store, directory, object, offset);
        if batch(listed).await? != batch(other).await? {
            let keys = [other, listed].map(|object| object.name.key(directory, Kind::Object));
            return Err(RebuildError::Conflict { keys, offset });
        }
    }
    Ok(())
}

/// Returns an empty manifest with the topic's settings, if any of its partitions still has them.
async fn settings(store: &dyn Store, directory: &str) -> Result<Manifest, StoreError> {
    let topic = directory.rsplit_once('/').map_or("", |(topic, _)| topic);
    let partitions = inventory::partitions(store, topic).await?;
    let others = partitions.iter().map(|partition| format!("{topic}/{partition}"));
    for other in [directory.to_owned()].into_iter().chain(others.filter(|it| it != directory)) {
        for (name, _) in list(store, &other).await?.iter().rev().filter(|it| it.1 == Kind::Manifest)
        {
            if let Some(found) = read_manifest(store, &name.key(&other, Kind::Manifest)).await? {
                let log_start_offset = if other == directory { found.log_start_offset } else { 0 };
                return Ok(Manifest {
                    log_start_offset,
                    sweep_after_ms: 0,
                    objects: Vec::new(),
                    ..found
                });
            }
        }
    }
    Ok(Manifest { partitions: partitions.last().map_or(1, |last| last + 1), ..Manifest::default() })
}
