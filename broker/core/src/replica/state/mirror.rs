//! What a partition's log records about its mirror. Each `Mirror` entry replaces the whole status.

use highwater_wire::internal::MirrorEntry;
use prost::Message as _;

/// What the next leader needs, besides the log end offset, to continue copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorProgress {
    /// The source's leader epoch of the batches that follow; -1 if it is unknown.
    pub source_epoch: i32,
    /// The number of offsets that the source deleted before they were copied.
    pub skipped_offsets: u64,
    /// The offset up to which `skipped_offsets` counts. The log may not have reached it yet.
    pub skipped_to_offset: u64,
    /// A recent time at which the copy was complete, in Unix milliseconds.
    pub caught_up_ms: i64,
}

impl Default for MirrorProgress {
    fn default() -> Self {
        Self { source_epoch: -1, skipped_offsets: 0, skipped_to_offset: 0, caught_up_ms: 0 }
    }
}

/// The status of a partition that is or was mirrored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MirrorStatus {
    /// The progress as of the mirror's last write.
    pub progress: MirrorProgress,
    /// Once the mirror has stopped: the offset after its records, where those of clients begin.
    pub stopped_at: Option<u64>,
}

impl MirrorStatus {
    /// Whether the mirror is still the partition's only writer.
    pub(crate) fn is_mirroring(self) -> bool {
        self.stopped_at.is_none()
    }

    /// Decodes the payload of a `Mirror` entry.
    pub(crate) fn decode(payload: &[u8]) -> Result<Self, String> {
        MirrorEntry::decode(payload)
            .map(Self::from_proto)
            .map_err(|error| format!("the mirror's status cannot be decoded: {error}"))
    }

    pub(crate) fn from_proto(entry: MirrorEntry) -> Self {
        let progress = MirrorProgress {
            source_epoch: entry.source_epoch,
            skipped_offsets: entry.skipped_offsets,
            skipped_to_offset: entry.skipped_to_offset,
            caught_up_ms: entry.caught_up_ms,
        };
        Self { progress, stopped_at: entry.stopped_at }
    }

    pub(crate) fn to_proto(self) -> MirrorEntry {
        MirrorEntry {
            source_epoch: self.progress.source_epoch,
            skipped_offsets: self.progress.skipped_offsets,
            skipped_to_offset: self.progress.skipped_to_offset,
            caught_up_ms: self.progress.caught_up_ms,
            stopped_at: self.stopped_at,
        }
    }
}
