//! The kinds of difference between a copy and its source, and what each means for a switch.

use std::fmt::Display;

use highwater_wire::typed::excerpt;
use highwater_wire::v1::{MirrorFinding, MirrorProblem};

use super::source::SourceError;
use super::target::TargetError;

/// The most findings in a result.
const FINDINGS_MAX: usize = 500;
/// A group with offsets in more topics than this concerns any topic.
const GROUP_TOPICS_MAX: usize = 16;

pub(super) const SOURCE: &str = "source";
pub(super) const TOPIC: &str = "topic";
pub(super) const SETTING: &str = "setting";
pub(super) const GROUP: &str = "group";
pub(super) const QUEUE: &str = "queue";

const MISSING: &str = "missing";
const UNKNOWN: &str = "unknown";
const NOTE: &str = "note";

/// An error that ends one attempt to synchronize.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interruption {
    #[error("the source cannot be read: {0}")]
    Source(#[from] SourceError),
    #[error("this cluster cannot apply the source's changes: {0}")]
    Target(String),
}

impl From<TargetError> for Interruption {
    fn from(error: TargetError) -> Self {
        Self::Target(error.message)
    }
}

/// What a finding reports, in the order in which findings are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    TopicFailed,
    TopicNotCopied,
    TopicRecreated,
    StartMissing,
    SourceUnreadable,
    TopicUnreadable,
    CopyInterrupted,
    SettingNotCopied,
    SchemaNotCopied,
    PositionNotCopied,
    DeadLetters,
    FailedOver,
    RetentionSuspended,
    PendingSchedules,
    RecentWrites,
    LocalOffsets,
    Unchecked,
    LeaderUnavailable,
    CopyIncomplete,
    UnmirroredOffsets,
    SkippedOffsets,
    OffsetsBehind,
    NotCompared,
    ActiveConsumers,
    SettingDiffers,
    Note,
}

/// Each kind with its name, its severity, and whether it prevents a promotion.
const KINDS: [(Kind, &str, &str, bool); 26] = [
    (Kind::TopicFailed, "topic_failed", UNKNOWN, true),
    (Kind::TopicNotCopied, "topic_not_copied", MISSING, true),
    (Kind::TopicRecreated, "topic_recreated", MISSING, false),
    (Kind::StartMissing, "start_missing", MISSING, true),
    (Kind::SourceUnreadable, "source_unreadable", UNKNOWN, true),
    (Kind::TopicUnreadable, "topic_unreadable", UNKNOWN, true),
    (Kind::CopyInterrupted, "copy_interrupted", UNKNOWN, true),
    (Kind::SettingNotCopied, "setting_not_copied", MISSING, true),
    (Kind::SchemaNotCopied, "schema_not_copied", MISSING, true),
    (Kind::PositionNotCopied, "position_not_copied", MISSING, true),
    (Kind::DeadLetters, "dead_letters", MISSING, true),
    (Kind::FailedOver, "failed_over", UNKNOWN, false),
    (Kind::RetentionSuspended, "retention_suspended", NOTE, false),
    (Kind::PendingSchedules, "pending_schedules", MISSING, true),
    (Kind::RecentWrites, "recent_writes", UNKNOWN, false),
    (Kind::LocalOffsets, "local_offsets", NOTE, false),
    (Kind::Unchecked, "unchecked", UNKNOWN, false),
    (Kind::LeaderUnavailable, "leader_unavailable", UNKNOWN, true),
    (Kind::CopyIncomplete, "copy_incomplete", UNKNOWN, true),
    (Kind::UnmirroredOffsets, "unmirrored_offsets", MISSING, false),
    (Kind::SkippedOffsets, "skipped_offsets", MISSING, false),
    (Kind::OffsetsBehind, "offsets_behind", MISSING, true),
    (Kind::NotCompared, "not_compared", UNKNOWN, true),
    (Kind::ActiveConsumers, "active_consumers", NOTE, false),
    (Kind::SettingDiffers, "setting_differs", NOTE, false),
    (Kind::Note, "note", NOTE, false),
];

impl Kind {
    /// Returns a finding's kind. One from a later version is a note.
    pub fn of(finding: &MirrorFinding) -> Self {
        let found = KINDS.iter().find(|(_, name, ..)| *name == finding.kind);
        found.map_or(Self::Note, |(kind, ..)| *kind)
    }

    /// Whether a topic with such a finding lacks events of the source, once it has stopped.
    pub fn lacks_events(self) -> bool {
        matches!(
            self,
            Self::TopicFailed
                | Self::TopicNotCopied
                | Self::TopicRecreated
                | Self::StartMissing
                | Self::UnmirroredOffsets
        )
    }

    /// Returns a finding about the whole mirror.
    pub(super) fn general(self, text: impl Display) -> MirrorFinding {
        let (kind, name, severity, is_blocking) = KINDS[self as usize];
        debug_assert_eq!(kind, self, "the table is in the order of the kinds");
        MirrorFinding {
            kind: name.to_owned(),
            severity: severity.to_owned(),
            resource: SOURCE.to_owned(),
            text: text.to_string(),
            is_blocking,
            ..Default::default()
        }
    }

    /// Returns a finding whose text is the resource, followed by `predicate`.
    pub(super) fn about(
        self,
        resource: &str,
        name: &str,
        predicate: impl Display,
    ) -> MirrorFinding {
        let is_topic = [TOPIC, SETTING].contains(&resource);
        let (noun, name) = (if is_topic { TOPIC } else { resource }, printable(name));
        let mut finding = self.general(format_args!("{noun} '{name}' {predicate}"));
        finding.topics.extend(is_topic.then(|| name.clone()));
        (finding.resource, finding.name) = (resource.to_owned(), name);
        finding
    }

    /// Like [`Self::about`], for a group or a queue that reads `topics`.
    pub(super) fn about_reader<'a>(
        self,
        resource: &str,
        name: &str,
        topics: impl IntoIterator<Item = &'a String>,
        predicate: impl Display,
    ) -> MirrorFinding {
        let mut finding = self.about(resource, name, predicate);
        finding.topics = topics.into_iter().take(GROUP_TOPICS_MAX + 1).cloned().collect();
        if finding.topics.len() > GROUP_TOPICS_MAX {
            finding.topics.clear();
        }
        finding
    }

    /// Returns the finding for a problem of the schema importer, or of an earlier version.
    pub(super) fn for_problem(self, problem: MirrorProblem) -> MirrorFinding {
        let kind = if problem.is_blocking { self } else { Self::Note };
        let mut finding = kind.about(&problem.resource, &problem.name, "");
        (finding.text, finding.is_blocking) = (problem.text, problem.is_blocking);
        finding
    }
}

/// Shortens and escapes a name from the source that is not valid.
pub(super) fn printable(name: &str) -> String {
    /// The longest valid name of a topic or a group.
    const NAME_BYTES_MAX: usize = 249;
    let is_plain = name.len() <= NAME_BYTES_MAX && !name.contains(char::is_control);
    if is_plain { name.to_owned() } else { excerpt(name) }
}

pub(super) fn with_count(mut finding: MirrorFinding, count: Option<u64>) -> MirrorFinding {
    finding.count = count;
    finding
}

pub(super) fn blocking_if(is_blocking: bool, mut finding: MirrorFinding) -> MirrorFinding {
    finding.is_blocking = is_blocking;
    finding
}

/// Identifies what a finding is about, whatever its details and its count.
pub(super) fn subject(finding: &MirrorFinding) -> (&str, &str, &str, &[String]) {
    let name = if Kind::of(finding) == Kind::Unchecked { &finding.text } else { &finding.name };
    (&finding.kind, &finding.resource, name, &finding.topics)
}

/// Returns a finding as a description lists it, or `None` if a description shows it as progress.
pub(super) fn to_problem(finding: &MirrorFinding) -> Option<MirrorProblem> {
    let is_blocking = match Kind::of(finding) {
        Kind::OffsetsBehind | Kind::SkippedOffsets | Kind::NotCompared => return None,
        // These pass without an operator.
        Kind::LeaderUnavailable | Kind::CopyIncomplete => false,
        _ => finding.is_blocking,
    };
    let (resource, name) = (finding.resource.clone(), finding.name.clone());
    Some(MirrorProblem { resource, name, text: finding.text.clone(), is_blocking })
}

/// Puts the most important findings first, and bounds the list.
pub(super) fn prioritize(findings: &mut Vec<MirrorFinding>) {
    findings.sort_by_cached_key(Kind::of);
    if findings.len() > FINDINGS_MAX {
        let omitted = findings.drain(FINDINGS_MAX - 1..).len();
        let text = format!("{omitted} more findings are not listed");
        findings.push(Kind::Unchecked.general(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_is_found_by_its_name() {
        for (kind, ..) in KINDS {
            assert_eq!(Kind::of(&kind.general("")), kind);
        }
    }

    #[test]
    fn long_list_keeps_its_worst_findings() {
        let mut findings = vec![Kind::OffsetsBehind.about(TOPIC, "a", "lags"); 2 * FINDINGS_MAX];
        findings.push(Kind::TopicNotCopied.about(TOPIC, "b", "is not copied"));
        prioritize(&mut findings);
        assert_eq!((findings.len(), findings[0].name.as_str()), (FINDINGS_MAX, "b"));
        assert_eq!(findings[FINDINGS_MAX - 1].text, "502 more findings are not listed");
    }
}
