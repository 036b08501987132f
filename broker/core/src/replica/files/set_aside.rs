//! Measures and deletes the copies in `set-aside/`.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_storage::{Disk, StorageError};
use highwater_wire::internal::ReplicaState;

use super::directories::{SET_ASIDE, intact_state};
use super::staging::io;
use crate::ids::METADATA_GROUP;
use crate::replica::Engine;

/// The size of each partition's copy, by the name of its directory; `None` if it cannot be read.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetAsideSizes(BTreeMap<String, Option<u64>>);

impl SetAsideSizes {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn bytes(&self) -> Option<u64> {
        self.0.values().copied().sum()
    }
}

fn size_of_tree(disk: &dyn Disk, path: &Path) -> Option<u64> {
    match disk.list(path) {
        Ok(names) => names.iter().map(|name| size_of_tree(disk, &path.join(name))).sum(),
        Err(_) => disk.open(path, 0).ok().map(|file| file.len()),
    }
}

/// Returns the Raft group of the copy with this name in [`SET_ASIDE`].
pub(crate) fn group_of_copy(name: &str) -> Option<u64> {
    name.split_once('-')?.0.parse().ok()
}

impl Engine {
    /// Returns the copies' directories, relative to the data directory, and their Raft groups.
    pub(crate) fn set_aside_directories(&self) -> Result<Vec<(u64, String)>, StorageError> {
        let path = self.inner.config.dir.join(SET_ASIDE);
        let names = self.disk().list(&path).map_err(io("list", &path))?;
        let copy = |name: &String| Some((group_of_copy(name)?, format!("{SET_ASIDE}/{name}")));
        Ok(names.iter().filter_map(copy).collect())
    }

    /// Measures the copies that are not among the `known` ones, since a copy never changes. Those of
    /// the metadata are small, and have no events. Blocks.
    pub(crate) fn measure_set_aside(&self, known: &SetAsideSizes) -> SetAsideSizes {
        let Ok(copies) = self.set_aside_directories().map(Vec::into_iter) else {
            return SetAsideSizes([(SET_ASIDE.to_owned(), None)].into());
        };
        let sizes = copies.filter(|(group, _)| *group != METADATA_GROUP).map(|(_, directory)| {
            let measure = || size_of_tree(&**self.disk(), &self.inner.config.dir.join(&directory));
            let bytes = known.0.get(&directory).copied().flatten().or_else(measure);
            (directory, bytes)
        });
        SetAsideSizes(sizes.collect())
    }

    /// Deletes a directory that [`Self::set_aside_directories`] has returned. Blocks.
    pub(crate) fn delete_set_aside(&self, directory: &str) -> Result<(), StorageError> {
        let path = self.inner.config.dir.join(directory);
        tracing::info!(directory, "deleting a copy that was set aside");
        self.disk().remove_dir_all(&path).map_err(io("remove", &path))
    }

    /// Deletes the copies whose directory and state make them `is_obsolete`. Returns the first error,
    /// after it has tried them all. Blocks.
    pub(crate) fn delete_set_aside_if(
        &self,
        is_obsolete: impl Fn(&Path, &ReplicaState) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let delete = |directory: &str| {
            let dir = self.inner.config.dir.join(directory);
            match intact_state(self.disk(), &dir)? {
                Some(state) if is_obsolete(&dir, &state)? => self.delete_set_aside(directory),
                _ => Ok(()),
            }
        };
        let mut result = Ok(());
        for (_, directory) in self.set_aside_directories()? {
            result = result.and(delete(&directory));
        }
        result
    }
}
