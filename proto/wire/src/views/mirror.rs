//! Mirrors and their progress.

use serde::Serialize;

use super::non_empty;
use crate::v1;

/// A mirror and its progress.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct Mirror {
    /// Its name, which is that of its source under `mirrors.sources`.
    pub name: String,
    /// `catching-up` until there is a recovery point, `mirroring`, `degraded` while a problem needs
    /// attention, or `stopped`.
    pub state: &'static str,
    /// The topics to copy: topic names, or prefixes followed by `*`.
    #[cfg_attr(feature = "json-schema", schemars(length(min = 1)))]
    pub patterns: Vec<String>,
    /// The source's cluster ID; `None` until the source has responded.
    pub source_cluster_id: Option<String>,
    /// Whether matching topics that appear in the source are added.
    #[serde(rename = "discovering")]
    pub is_discovering: bool,
    /// Whether schemas are copied.
    pub copies_schemas: bool,
    /// Everything that the source committed before this Unix time is here.
    pub recovery_point_ms: Option<i64>,
    /// The recovery point's age by the cluster's clock.
    pub recovery_point_age_ms: Option<u64>,
    /// The offsets still to copy; `None` if that is unknown for any read-only topic.
    pub lag: Option<u64>,
    /// The share of the read-only topics' offsets that is here, if the lag is known.
    pub copied_percent: Option<u8>,
    /// The estimated time until the lag is 0, if it is shrinking.
    pub remaining_ms: Option<u64>,
    /// Sorted by name.
    pub topics: Vec<MirroredTopic>,
    /// Everything that is not being copied.
    pub problems: Vec<MirrorProblem>,
    /// What the selected topics lack. Only in the output of a promotion or a failover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub verification: Option<MirrorVerification>,
}

/// How a mirror's selected topics differ from the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MirrorVerification {
    /// The mirror's name.
    pub name: String,
    /// `incomplete` if something is missing, `unknown` if it may be, or else `complete`.
    pub result: &'static str,
    /// Whether no finding is blocking.
    pub can_promote: bool,
    /// Whether the source has just been read. Otherwise counts are lower bounds.
    #[serde(rename = "current")]
    pub is_current: bool,
    /// When the source was last read, as a Unix time.
    pub compared_ms: Option<i64>,
    /// The topics have everything that the source committed before this Unix time, apart from the
    /// findings.
    pub recovery_point_ms: Option<i64>,
    /// At most 500, the most important first.
    pub findings: Vec<MirrorFinding>,
}

/// One difference from the source, or something that could not be checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MirrorFinding {
    /// What it reports, such as `topic_not_copied`. Later versions may add kinds.
    pub kind: String,
    /// `missing` if the source has something that this cluster lacks, `unknown` if it may, or `note`.
    pub severity: String,
    /// Whether it prevents a promotion.
    #[serde(rename = "blocking")]
    pub is_blocking: bool,
    /// `source`, `topic`, `setting`, `group`, `queue` or `schema`.
    pub resource: String,
    /// The resource's name. For a setting it is the topic's name, and for the source it is empty.
    pub name: String,
    /// The topics that it concerns. Empty means any.
    pub topics: Vec<String>,
    /// The number of offsets, dead letters or schedules, if there is one and it is known.
    pub count: Option<u64>,
    /// A description for people.
    pub text: String,
}

/// One topic of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MirroredTopic {
    /// Its name in both clusters.
    pub name: String,
    /// `mirroring`, `failed`, `stopping`, `stopped`, or `unknown` for a later version's state.
    pub state: &'static str,
    /// The offsets still to copy; `None` if that is unknown, or nothing is being copied.
    pub lag: Option<u64>,
    /// The offsets that are here, in the partitions whose leaders responded.
    pub copied_offsets: u64,
    /// The offsets that the source deleted before they were copied.
    pub skipped_offsets: u64,
    /// The offsets that only the source has after the stop; `None` if unknown.
    pub unmirrored_offsets: Option<u64>,
    /// Empty in a list of mirrors.
    pub partitions: Vec<MirroredPartition>,
}

/// One partition of a mirrored topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MirroredPartition {
    /// Its index.
    pub partition: u32,
    /// The offset after the last copied one, if the leader responded.
    pub end_offset: Option<i64>,
    /// The source's high watermark, if that is known.
    pub source_end_offset: Option<i64>,
}

/// Something that a mirror does not copy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
#[non_exhaustive]
pub struct MirrorProblem {
    /// `source`, `topic`, `setting`, `group`, `queue` or `schema`.
    pub resource: String,
    /// The resource's name. For a setting it is the topic's name, and for the source it is empty.
    pub name: String,
    /// A description for people.
    pub text: String,
    /// Whether it needs attention. An unsupported setting or a local commit does not.
    #[serde(rename = "blocking")]
    pub is_blocking: bool,
}

impl Mirror {
    /// Whether every topic has stopped, and no more will be added.
    pub fn is_stopped(&self) -> bool {
        !self.is_discovering && self.topics.iter().all(MirroredTopic::is_stopped)
    }
}

impl MirroredTopic {
    /// Whether it has become an ordinary topic, which accepts writes.
    pub fn is_stopped(&self) -> bool {
        self.state == v1::MirroredTopicState::Stopped.name()
    }
}

#[doc(hidden)]
impl From<v1::Mirror> for Mirror {
    fn from(wire: v1::Mirror) -> Self {
        let problem = |v1::MirrorProblem { resource, name, text, is_blocking }| MirrorProblem {
            resource,
            name,
            text,
            is_blocking,
        };
        Self {
            state: wire.state_name(),
            lag: wire.lag(),
            copied_percent: wire.copied_percent(),
            name: wire.name,
            patterns: wire.patterns,
            source_cluster_id: non_empty(wire.source_cluster_id),
            is_discovering: wire.is_discovering,
            copies_schemas: wire.copies_schemas,
            recovery_point_ms: wire.recovery_point_ms,
            recovery_point_age_ms: wire.recovery_point_age_ms,
            remaining_ms: wire.remaining_ms,
            topics: wire.topics.into_iter().map(topic).collect(),
            problems: wire.problems.into_iter().map(problem).collect(),
            verification: None,
        }
    }
}

#[doc(hidden)]
impl From<v1::MirrorVerification> for MirrorVerification {
    fn from(wire: v1::MirrorVerification) -> Self {
        let finding = |wire: v1::MirrorFinding| MirrorFinding {
            kind: wire.kind,
            severity: wire.severity,
            is_blocking: wire.is_blocking,
            resource: wire.resource,
            name: wire.name,
            topics: wire.topics,
            count: wire.count,
            text: wire.text,
        };
        Self {
            result: wire.result_name(),
            name: wire.name,
            can_promote: wire.can_promote,
            is_current: wire.is_current,
            compared_ms: wire.compared_ms,
            recovery_point_ms: wire.recovery_point_ms,
            findings: wire.findings.into_iter().map(finding).collect(),
        }
    }
}

fn topic(wire: v1::MirroredTopic) -> MirroredTopic {
    let partition = |v1::MirroredPartition { partition, end_offset, source_end_offset }| {
        MirroredPartition { partition, end_offset, source_end_offset }
    };
    MirroredTopic {
        state: wire.state().name(),
        name: wire.name,
        lag: wire.lag,
        copied_offsets: wire.copied_offsets,
        skipped_offsets: wire.skipped_offsets,
        unmirrored_offsets: wire.unmirrored_offsets,
        partitions: wire.partitions.into_iter().map(partition).collect(),
    }
}
