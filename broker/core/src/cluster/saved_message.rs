//! Persists one protobuf message in a small file in the data directory.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{Disk, StorageError, read_small_file, write_small_file};
use parking_lot::Mutex;
use prost::Message;

const VERSION: u32 = 1;

/// An optional message, stored in a file and cached in memory.
pub(crate) struct SavedMessage<M> {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    magic: [u8; 8],
    cached: Mutex<Option<M>>,
}

impl<M: Message + Default + Clone + PartialEq> SavedMessage<M> {
    pub(crate) fn open(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        magic: [u8; 8],
    ) -> Result<Self, StorageError> {
        let cached = match read_small_file(&*disk, &path, magic, VERSION)? {
            None => None,
            Some((_, body)) => Some(M::decode(Bytes::clone(&body)).map_err(|error| {
                let detail = format!("cannot decode the file's content: {error}");
                StorageError::Corrupt { path: path.clone(), index: 0, detail }
            })?),
        };
        Ok(Self { disk, path, magic, cached: Mutex::new(cached) })
    }

    pub(crate) fn get(&self) -> Option<M> {
        self.cached.lock().clone()
    }

    /// Durably replaces the message.
    pub(crate) fn save(&self, message: M) -> Result<(), StorageError> {
        let mut cached = self.cached.lock();
        if cached.as_ref() != Some(&message) {
            write_small_file(
                &*self.disk,
                &self.path,
                self.magic,
                VERSION,
                &message.encode_to_vec(),
            )?;
            *cached = Some(message);
        }
        Ok(())
    }
}
