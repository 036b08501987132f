//! The entries of both reports, and counts that may be partly unknown.

use std::iter::Sum;

use highwater_wire::v1;

use crate::access::Resource;
use crate::service::Lag;
use crate::service::authorizer::checks::shell_quote;
use crate::service::queues::risks::MessageCount;

/// The kind of the finding that counts the waiting messages which a new filter does not match.
pub(crate) const UNMATCHED_MESSAGES: &str = "unmatched_messages";

/// What a finding reports. Each report's kinds are in the order in which it lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    NodeDown,
    ClusterProblem,
    SharedKafkaAddress,
    ObjectsDamaged,
    RemoteNotOwned,
    RemoteProblem,
    UploadsStalled,
    MirrorDegraded,
    SchemaMissing,
    QueueWithoutTopic,
    QueueStuck,
    GroupStuck,
    SchedulesLate,
    UnmirroredOffsets,
    SkippedOffsets,
    RetentionSuspended,
    MirrorBehind,
    TransactionOpen,
    GroupBlocked,
    QueueBlocked,
    QueueStalled,
    QueueWithoutWorkers,
    GroupStopped,
    GroupFallingBehind,
    QueueDeadLetters,
    GroupDeadLetters,
    MessagesExpired,
    SchedulesFailed,
    UnknownObjects,
    QueuePaused,

    UnfinishedMessages,
    UnmatchedMessages,
    FailingMessages,
    UnconsumedEvents,
    CommittedOffsets,
    WaitingDeadLetters,
    PendingSchedules,
    OpenTransactions,
    KeyOrder,

    Unchecked,
}

impl Kind {
    /// Returns the name and the severity that clients receive.
    pub(super) fn describe(self) -> (&'static str, &'static str) {
        match self {
            Self::NodeDown => ("node_down", "critical"),
            Self::ClusterProblem => ("cluster_problem", "critical"),
            Self::SharedKafkaAddress => ("shared_kafka_address", "critical"),
            Self::ObjectsDamaged => ("objects_damaged", "critical"),
            Self::RemoteNotOwned => ("remote_not_owned", "critical"),
            Self::RemoteProblem => ("remote_problem", "critical"),
            Self::UploadsStalled => ("uploads_stalled", "critical"),
            Self::MirrorDegraded => ("mirror_degraded", "critical"),
            Self::SchemaMissing => ("schema_missing", "critical"),
            Self::QueueWithoutTopic => ("queue_without_topic", "critical"),
            Self::QueueStuck => ("queue_stuck", "critical"),
            Self::GroupStuck => ("group_stuck", "critical"),
            Self::SchedulesLate => ("schedules_late", "critical"),
            Self::UnmirroredOffsets => ("unmirrored_offsets", "warning"),
            Self::SkippedOffsets => ("skipped_offsets", "warning"),
            Self::RetentionSuspended => ("retention_suspended", "warning"),
            Self::MirrorBehind => ("mirror_behind", "warning"),
            Self::TransactionOpen => ("transaction_open", "warning"),
            Self::GroupBlocked => ("group_blocked", "warning"),
            Self::QueueBlocked => ("queue_blocked", "warning"),
            Self::QueueStalled => ("queue_stalled", "warning"),
            Self::QueueWithoutWorkers => ("queue_without_workers", "warning"),
            Self::GroupStopped => ("group_stopped", "warning"),
            Self::GroupFallingBehind => ("group_falling_behind", "warning"),
            Self::QueueDeadLetters => ("queue_dead_letters", "warning"),
            Self::GroupDeadLetters => ("group_dead_letters", "warning"),
            Self::MessagesExpired => ("messages_expired", "warning"),
            Self::SchedulesFailed => ("schedules_failed", "warning"),
            Self::UnknownObjects => ("unknown_objects", "warning"),
            Self::QueuePaused => ("queue_paused", "warning"),
            Self::UnfinishedMessages => ("unfinished_messages", "warning"),
            Self::UnmatchedMessages => (UNMATCHED_MESSAGES, "warning"),
            Self::FailingMessages => ("failing_messages", "warning"),
            Self::UnconsumedEvents => ("unconsumed_events", "warning"),
            Self::CommittedOffsets => ("committed_offsets", "warning"),
            Self::WaitingDeadLetters => ("waiting_dead_letters", "warning"),
            Self::PendingSchedules => ("pending_schedules", "warning"),
            Self::OpenTransactions => ("open_transactions", "warning"),
            Self::KeyOrder => ("key_order", "warning"),
            Self::Unchecked => ("unchecked", "unknown"),
        }
    }
}

/// A number of items. The default is exactly zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) known: u64,
    /// Whether some part could not be counted.
    pub(super) is_partial: bool,
    /// Whether `known` may be too high for the parts that were counted.
    pub(super) is_estimate: bool,
}

impl Count {
    /// Counts a group's lag, and the offsets that open transactions hold back.
    pub(super) fn unconsumed(lag: Lag, held_back: u64) -> Self {
        let known = u64::try_from(lag.known).unwrap_or(0).saturating_add(held_back);
        Self { known, is_partial: lag.unknown_partitions > 0, is_estimate: held_back > 0 }
    }

    pub(super) const fn new(known: u64, is_partial: bool) -> Self {
        Self { known, is_partial, is_estimate: false }
    }

    pub(super) fn is_zero(self) -> bool {
        self.known == 0 && !self.is_partial
    }

    /// Returns the number, or `None` if nothing is known.
    pub(super) fn value(self) -> Option<u64> {
        (self.known > 0 || !self.is_partial).then_some(self.known)
    }

    /// Returns the number in words: `4`, `at least 4` or `an unknown number`.
    pub(super) fn number(self) -> String {
        match self.value() {
            None => "an unknown number".to_owned(),
            Some(known) if self.is_partial && self.is_estimate => format!("about {known} or more"),
            Some(known) if self.is_partial => format!("at least {known}"),
            Some(known @ 1..) if self.is_estimate => format!("up to {known}"),
            Some(known) => known.to_string(),
        }
    }

    /// Like [`Self::number`], followed by a noun whose plural ends in `s`.
    pub(super) fn of(self, noun: &str) -> String {
        match self.value() {
            None => format!("{} of {noun}s", self.number()),
            Some(1) => format!("{} {noun}", self.number()),
            Some(_) => format!("{} {noun}s", self.number()),
        }
    }
}

impl From<Option<u64>> for Count {
    fn from(count: Option<u64>) -> Self {
        Self::new(count.unwrap_or(0), count.is_none())
    }
}

impl From<MessageCount> for Count {
    fn from(count: MessageCount) -> Self {
        Self::new(count.known, count.is_partial)
    }
}

impl Sum for Count {
    fn sum<I: Iterator<Item = Self>>(parts: I) -> Self {
        parts.fold(Self::default(), |sum, part| Self {
            known: sum.known.saturating_add(part.known),
            is_partial: sum.is_partial || part.is_partial,
            is_estimate: sum.is_estimate || part.is_estimate,
        })
    }
}

/// One entry of a report.
#[derive(Debug)]
pub(super) struct Finding {
    pub(super) kind: Kind,
    pub(super) is_complete: bool,
    pub(super) message: v1::Finding,
}

impl Finding {
    pub(super) fn new(kind: Kind, resource: Resource<'_>, text: impl Into<String>) -> Self {
        let (resource, name) = match resource {
            Resource::Topic(name) => ("topic", name),
            Resource::Group(name) => ("group", name),
            Resource::Queue(name) => ("queue", name),
            Resource::Transaction(name) => ("transaction", name),
            _ => ("cluster", ""),
        };
        let (kind_name, severity) = kind.describe();
        let message = v1::Finding {
            kind: kind_name.to_owned(),
            severity: severity.to_owned(),
            resource: resource.to_owned(),
            name: name.to_owned(),
            text: text.into(),
            ..Default::default()
        };
        Self { kind, is_complete: kind != Kind::Unchecked, message }
    }

    /// Returns a finding whose text is the resource, followed by `predicate`.
    pub(super) fn about(kind: Kind, resource: Resource<'_>, predicate: &str) -> Self {
        Self::new(kind, resource, format!("{resource} {predicate}"))
    }

    /// Reports that `what` could not be checked.
    pub(super) fn unchecked(resource: Resource<'_>, what: &str) -> Self {
        Self::new(Kind::Unchecked, resource, format!("{what} could not be checked"))
    }

    /// Attributes the finding to something that has no permissions of its own, such as a node.
    pub(super) fn named(mut self, resource: &str, name: &str) -> Self {
        (self.message.resource, self.message.name) = (resource.to_owned(), name.to_owned());
        self
    }

    pub(super) fn count(mut self, count: Count) -> Self {
        self.is_complete &= !count.is_partial;
        (self.message.count, self.message.is_lower_bound) = (count.value(), count.is_partial);
        self
    }

    /// Suggests a subcommand of `broker-cli`, whose last argument is the resource's name.
    pub(super) fn command(mut self, subcommand: &str) -> Self {
        let name = &self.message.name;
        let separator = match (subcommand.ends_with('='), name.starts_with('-')) {
            (true, _) => "",
            (false, true) => " -- ",
            (false, false) => " ",
        };
        self.message.command = format!("broker-cli {subcommand}{separator}{}", shell_quote(name));
        self
    }
}

/// Sorts by kind, and then by descending count.
pub(super) fn sort(findings: &mut [Finding]) {
    findings.sort_by_key(|it| (it.kind, std::cmp::Reverse(it.message.count)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_part_is_never_counted_as_zero() {
        let sum = |parts: &[Option<u64>]| parts.iter().copied().map(Count::from).sum::<Count>();
        assert_eq!(sum(&[Some(0), Some(1)]).of("event"), "1 event");
        assert_eq!(sum(&[Some(2), None]).of("event"), "at least 2 events");
        let unknown = sum(&[Some(0), None]);
        assert_eq!(unknown.of("event"), "an unknown number of events");
        assert!(!unknown.is_zero());
        let finding = Finding::new(Kind::QueueStuck, Resource::Queue("jobs"), "").count(unknown);
        assert_eq!((finding.message.count, finding.is_complete), (None, false));
    }

    #[test]
    fn command_quotes_the_name() {
        let finding = Finding::new(Kind::GroupStuck, Resource::Group("-a $(b)"), "");
        let command = finding.command("group describe").message.command;
        assert_eq!(command, "broker-cli group describe -- '-a $(b)'");
    }
}
