//! The settings that a topic's uploaders follow.

use std::collections::BTreeMap;

use highwater_remote::format::OBJECT_BYTES_MAX;

use crate::cluster::topic_config::{TieringConfig, TopicConfig};
use crate::cluster::{SharedView, TopicView};

/// A topic's tiering and retention settings, and what its manifests record about it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Policy {
    pub(super) topic: String,
    pub(super) partitions: u32,
    pub(super) config: BTreeMap<String, String>,
    pub(super) mode: Mode,
    /// Whether only the source's log start offset may delete records.
    pub(super) is_mirrored: bool,
    /// The size at which an object is uploaded without further delay.
    pub(super) object_bytes: u64,
    pub(super) local: Retention,
    /// Covers both tiers.
    pub(super) total: Retention,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Upload,
    /// Nothing moves to the store. Uploaded records stay until the total retention deletes them.
    Keep,
    /// The remote part is deleted.
    Delete,
}

/// Limits beyond which records are deleted. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Retention {
    pub(super) ms: Option<u64>,
    pub(super) bytes: Option<u64>,
}

impl Policy {
    pub(super) fn new(topic: &TopicView, view: &SharedView) -> Self {
        let config = TopicConfig::read(&topic.config);
        let tiering = TieringConfig::read(&topic.config);
        let mode = match tiering {
            TieringConfig { is_enabled: true, is_copy_disabled: false, .. } => Mode::Upload,
            TieringConfig { is_enabled: false, deletes_on_disable: true, .. } => Mode::Delete,
            _ => Mode::Keep,
        };
        // A mirrored topic follows its source's log start offset instead.
        let is_mirrored = view.mirrors.is_read_only(&topic.name);
        let total = match config.delete && !is_mirrored {
            true => Retention { ms: config.retention_ms, bytes: config.retention_bytes },
            false => Retention::default(),
        };
        Self {
            topic: topic.name.clone(),
            partitions: u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX),
            config: topic.config.clone(),
            mode,
            is_mirrored,
            object_bytes: config.segment_bytes.min(OBJECT_BYTES_MAX),
            local: Retention {
                ms: tiering.local_retention_ms,
                bytes: tiering.local_retention_bytes,
            },
            total,
        }
    }
}
