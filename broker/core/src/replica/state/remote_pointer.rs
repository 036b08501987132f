//! The pointer from a tiered partition's log to its manifest in the remote store.

use highwater_remote::format::{Manifest, Name};
use highwater_wire::internal::{RemoteEntry, RemotePointerImage};
use parking_lot::Mutex;
use prost::Message as _;

use crate::locks::RankedLock;

/// A replica's pointer as readers see it. The core updates it before it drops any segment.
pub(crate) type SharedPointer = RankedLock<Mutex<Option<RemotePointer>>>;

/// Names a partition's manifest, and summarizes its objects. Times are Unix milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemotePointer {
    /// The manifest's name.
    pub manifest: Name,
    /// The first offset of the first object.
    pub start_offset: u64,
    /// The offset after the remote records. After a recovery, the manifest may list later ones,
    /// which no longer belong to the partition.
    pub end_offset: u64,
    /// The size of all objects.
    pub bytes: u64,
    /// The last append time of the first object.
    pub oldest_time_ms: i64,
    /// The last append time of the last object.
    pub newest_time_ms: i64,
    /// Replicas may drop the records below this offset.
    pub local_start_offset: u64,
}

impl RemotePointer {
    /// Returns the pointer to `manifest`, which is stored as `name`.
    pub fn for_manifest(name: Name, manifest: &Manifest, local_start_offset: u64) -> Self {
        let (first, log_start) = (manifest.objects.first(), manifest.log_start_offset);
        let times = || manifest.objects.iter().map(|object| object.last_append_time_ms);
        Self {
            manifest: name,
            start_offset: first.map_or(log_start, |object| object.base_offset),
            end_offset: manifest.end_offset().unwrap_or(log_start),
            bytes: manifest.bytes(),
            oldest_time_ms: times().min().unwrap_or(0),
            newest_time_ms: times().max().unwrap_or(0),
            local_start_offset,
        }
    }

    pub(crate) fn from_proto(image: RemotePointerImage) -> Self {
        Self {
            manifest: Name { generation: image.generation, random: image.random },
            start_offset: image.start_offset,
            end_offset: image.end_offset,
            bytes: image.bytes,
            oldest_time_ms: image.oldest_time_ms,
            newest_time_ms: image.newest_time_ms,
            local_start_offset: image.local_start_offset,
        }
    }

    pub(crate) fn to_proto(self) -> RemotePointerImage {
        RemotePointerImage {
            generation: self.manifest.generation,
            random: self.manifest.random,
            start_offset: self.start_offset,
            end_offset: self.end_offset,
            bytes: self.bytes,
            oldest_time_ms: self.oldest_time_ms,
            newest_time_ms: self.newest_time_ms,
            local_start_offset: self.local_start_offset,
        }
    }
}

/// Decodes the payload of a `Remote` entry.
pub(crate) fn decode_remote(payload: &[u8]) -> Result<RemoteEntry, String> {
    RemoteEntry::decode(payload)
        .map_err(|error| format!("the remote pointer cannot be decoded: {error}"))
}
