//! Measures and deletes the copies in `set-aside/`.

use std::collections::BTreeMap;
use std::path::Path;

use highwater_storage::{Disk, StorageError};

use super::directories::{SET_ASIDE, intact_state};
use crate::replica::Engine;

/// The size of each copy, by the name of its directory. A copy never changes.
#[derive(Clone, Debug, Default)]
pub(crate) struct SetAsideSizes(BTreeMap<String, u64>);

impl SetAsideSizes {
    pub(crate) fn bytes(&self) -> u64 {
        self.0.values().sum()
    }
}

/// Counts what it cannot read as empty.
fn size_of_tree(disk: &dyn Disk, path: &Path) -> u64 {
    match disk.list(path) {
        Ok(names) => names.iter().map(|name| size_of_tree(disk, &path.join(name))).sum(),
        Err(_) => disk.open(path, 0).map_or(0, |file| file.len()),
    }
}

impl Engine {
    /// Returns the copies' directories, relative to the data directory, and their Raft groups.
    pub(crate) fn set_aside_directories(&self) -> Result<Vec<(u64, String)>, StorageError> {
        let path = self.inner.config.dir.join(SET_ASIDE);
        let names = self.disk().list(&path);
        let names = names.map_err(|source| StorageError::Io { operation: "list", path, source })?;
        let copies = names.iter().filter_map(|name| {
            Some((name.split_once('-')?.0.parse().ok()?, format!("{SET_ASIDE}/{name}")))
        });
        Ok(copies.collect())
    }

    /// Measures the copies that are not among the `known` ones. Blocks.
    pub(crate) fn measure_set_aside(&self, known: &SetAsideSizes) -> SetAsideSizes {
        let sizes = self.set_aside_directories().into_iter().flatten().map(|(_, directory)| {
            let measure = || size_of_tree(&**self.disk(), &self.inner.config.dir.join(&directory));
            let bytes = known.0.get(&directory).copied().unwrap_or_else(measure);
            (directory, bytes)
        });
        SetAsideSizes(sizes.collect())
    }

    /// Deletes a directory that [`Self::set_aside_directories`] has returned. Blocks.
    pub(crate) fn delete_set_aside(&self, directory: &str) -> Result<(), StorageError> {
        let path = self.inner.config.dir.join(directory);
        tracing::info!(directory, "deleting a copy that was set aside");
        let removed = self.disk().remove_dir_all(&path);
        removed.map_err(|source| StorageError::Io { operation: "remove", path, source })
    }

    /// Deletes the copies of the topics whose ID `is_deleted`. Blocks.
    pub(crate) fn delete_set_aside_topics(
        &self,
        is_deleted: impl Fn(&str) -> bool,
    ) -> Result<(), StorageError> {
        for (_, directory) in self.set_aside_directories()? {
            let state = intact_state(self.disk(), &self.inner.config.dir.join(&directory))?;
            if state.is_some_and(|it| is_deleted(&it.topic_id)) {
                self.delete_set_aside(&directory)?;
            }
        }
        Ok(())
    }
}
