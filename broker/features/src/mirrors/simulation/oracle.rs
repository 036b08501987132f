//! Compares what the partitions commit, and what the controller applies, with the source's history.

use std::collections::BTreeMap;

use highwater_storage::StoredEntry;
use highwater_wire::internal::{MirrorPartitionReport, MirroredOffset};

use super::World;
use super::source::{GROUP, LOCAL_GROUP, Log};
use crate::cluster::{GroupId, MirrorState, MirrorStop, MirroredTopic};
use crate::coordinator::simulation::{Checks, decode_records};
use crate::mirrors::source::LogBound;

/// The value of the records that clients publish in the target.
pub(super) const CLIENT_VALUE: u64 = u64::MAX;

/// How old the information behind a lag of zero may be.
const LAG_AGE_MS_MAX: i64 = 5_000;

/// The invariants in the documentation of `mirrors`, and those of its reports and retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Invariant {
    M1,
    M2,
    M3,
    M4,
    M5,
    /// A partition without lag has all but the source's latest records.
    Lag,
    /// A copier uses the leaders of its latest metadata.
    Routes,
    /// A switch reports every topic that lacks records from before its recovery point.
    Report,
}

/// What a partition has committed.
#[derive(Debug, Default)]
struct CopiedLog {
    /// The mirrored values by offset.
    values: BTreeMap<u64, u64>,
    end: u64,
    has_client_batch: bool,
}

impl CopiedLog {
    /// Ignores the copy's values below `from`.
    fn is_prefix_of(&self, log: &Log, from: u64) -> bool {
        let mut retained = log.committed.range(log.start..).take_while(|(at, _)| **at < self.end);
        self.end <= log.bound(LogBound::Stable)
            && retained.all(|(at, _)| self.values.contains_key(at))
            && self
                .values
                .range(from..)
                .all(|(at, value)| log.committed.get(at).is_some_and(|it| it.0 == *value))
    }
}

#[derive(Debug)]
pub(super) struct Oracle {
    pub(super) checks: Checks<Invariant>,
    copies: BTreeMap<GroupId, CopiedLog>,
    pub(super) has_local_commit: bool,
}

impl Oracle {
    pub(super) fn new(checks: Checks<Invariant>) -> Self {
        Self { checks, copies: BTreeMap::new(), has_local_commit: false }
    }

    pub(super) fn end_of(&self, raft_group: GroupId) -> u64 {
        self.copies.get(&raft_group).map_or(0, |copy| copy.end)
    }

    pub(super) fn has_client_batch(&self, raft_group: GroupId) -> bool {
        self.copies.get(&raft_group).is_some_and(|copy| copy.has_client_batch)
    }
}

fn commit_time_ms(metadata: &str) -> i64 {
    metadata.parse().expect("an offset keeps its metadata")
}

impl World {
    /// Returns the source's partition as it is, and as it was before each truncation.
    pub(super) fn histories(&self, raft_group: GroupId) -> impl Iterator<Item = &Log> {
        let (id, index) = self.target.origin(raft_group).expect("the partition is mirrored");
        let topics = self.source.topics.values().chain(&self.source.former);
        topics.filter(move |topic| topic.id == id).map(move |topic| &topic.logs[index])
    }

    fn rolled_back_ms(&self, raft_group: GroupId) -> Option<i64> {
        self.source.rolled_back_ms.get(&self.target.origin(raft_group)?.0).copied()
    }

    /// Retention can delete the records in which a rolled-back log differs before they are compared.
    /// The copy then deletes them too.
    fn is_copy_within(&self, raft_group: GroupId, log: &Log) -> bool {
        let from = if self.rolled_back_ms(raft_group).is_some() { log.start } else { 0 };
        self.oracle.copies.get(&raft_group).is_none_or(|copy| copy.is_prefix_of(log, from))
    }

    pub(super) fn check_lag(&self, raft_group: GroupId, report: &MirrorPartitionReport) {
        let Some(end) = report.source_end_offset else { return };
        if self.target.origin(raft_group).is_none() {
            return;
        }
        let is_true_of = |log: &Log| {
            let next = log.committed.range(end..).next().filter(|_| end <= report.end_offset);
            end <= log.bound(LogBound::HighWatermark)
                && next.is_none_or(|(_, (_, at_ms))| self.now_ms - at_ms <= LAG_AGE_MS_MAX)
        };
        self.oracle.checks.require(
            Invariant::Lag,
            self.histories(raft_group).any(is_true_of),
            format_args!("group {raft_group} reports {report:?}"),
        );
    }

    pub(super) fn check_batch(&mut self, raft_group: GroupId, batch: StoredEntry) {
        let (base, end) = (batch.base_offset, batch.end_offset());
        let values = decode_records(batch.payload).into_iter().map(|record| {
            let value = record.value.expect("every record has a value");
            u64::from_be_bytes(value[..].try_into().expect("a value is a number"))
        });
        let values: Vec<u64> = values.collect();
        let copy = self.oracle.copies.entry(raft_group).or_default();
        if values == [CLIENT_VALUE] {
            copy.has_client_batch = true;
            return;
        }
        copy.values.extend((base..).zip(values));
        copy.end = end;
        self.events.push("batches copied");
        let (checks, copy) = (&self.oracle.checks, &self.oracle.copies[&raft_group]);
        checks.require(
            Invariant::M2,
            !copy.has_client_batch,
            format_args!("group {raft_group} has a mirrored batch at {base}, after a client's"),
        );
        checks.require(
            Invariant::M1,
            self.histories(raft_group).any(|log| self.is_copy_within(raft_group, log)),
            format_args!("group {raft_group} differs from its source with offsets {base}..{end}"),
        );
    }

    pub(super) fn check_trim(&self, raft_group: GroupId, offset: u64) {
        self.oracle.checks.require(
            Invariant::M1,
            self.histories(raft_group).any(|log| offset <= log.start),
            format_args!("group {raft_group} is trimmed to {offset}, beyond the source's start"),
        );
    }

    pub(super) fn check_failure(&self, topic: &MirroredTopic, why: &str) {
        let has_cause = self.source.former.iter().any(|former| former.id == topic.source_id);
        assert!(has_cause, "topic '{}' failed although its source is intact: {why}", topic.name);
    }

    /// Requires the retained records that the source committed before `time_ms`, in the selected
    /// topics. One that the mirror has overlooked has no copy.
    pub(super) fn require_records(
        &self,
        invariant: Invariant,
        time_ms: i64,
        is_selected: impl Fn(&str, Option<&MirroredTopic>) -> bool,
    ) {
        for (name, original) in &self.source.topics {
            let topic = self.target.local.topics.get(*name);
            if !is_selected(name, topic.map(|it| &*it.mirrored)) {
                continue;
            }
            for (index, log) in original.logs.iter().enumerate() {
                let partition = topic.and_then(|it| it.view.partitions.get(index));
                // Until its leader reconnects, only a promotion's comparison can reveal a rollback.
                let is_undone = |raft_group| {
                    self.rolled_back_ms(raft_group).is_some()
                        && !self.is_copy_within(raft_group, log)
                };
                if invariant != Invariant::M4 && partition.is_some_and(|it| is_undone(it.group)) {
                    continue;
                }
                let copy = partition.and_then(|it| self.oracle.copies.get(&it.group));
                let missing = log.committed.range(log.start..).find(|&(at, (value, at_ms))| {
                    *at_ms < time_ms && copy.and_then(|it| it.values.get(at)) != Some(value)
                });
                self.oracle.checks.require(
                    invariant,
                    missing.is_none(),
                    format_args!("{name}/{index} lacks {missing:?} from before {time_ms}"),
                );
            }
        }
    }

    pub(super) fn check_recovery_point(&self, point_ms: i64) {
        self.require_records(Invariant::M3, point_ms, |_, copy| {
            copy.is_none_or(|it| it.state == MirrorState::Mirroring)
        });
    }

    pub(super) fn check_within_copy(&self, raft_group: GroupId, offset: u64) {
        let end = self.oracle.end_of(raft_group);
        self.oracle.checks.require(
            Invariant::M3,
            offset <= end,
            format_args!("position {offset} is applied to a copy that ends at {end}"),
        );
    }

    /// Checks an offset that a coordinator is about to store.
    pub(super) fn check_offset(&self, group: &str, offset: &MirroredOffset) {
        self.check_within_copy(offset.raft_group, offset.offset);
        self.check_recovery_point(commit_time_ms(&offset.metadata));
        self.oracle.checks.require(
            Invariant::M5,
            group != LOCAL_GROUP || !self.oracle.has_local_commit,
            format_args!("{offset:?} replaces a local commit"),
        );
    }

    pub(super) fn check_promotion(&self, stop: &MirrorStop, requested_ms: i64) {
        self.require_records(Invariant::M4, requested_ms, |_, copy| {
            copy.is_none_or(|it| stop.topic_ids.contains(&it.topic_id))
        });
        for topic in stop.topic_ids.iter().map(|id| &self.target.local.topics[id]) {
            for (index, raft_group) in topic.partitions() {
                let log = self.source.log(topic.mirrored.source_id, index as usize);
                let is_undone = self.rolled_back_ms(raft_group).is_some_and(|it| it < requested_ms)
                    && log.is_ok_and(|log| !self.is_copy_within(raft_group, log));
                self.oracle.checks.require(
                    Invariant::M4,
                    !is_undone,
                    format_args!("group {raft_group} is promoted with records that were undone"),
                );
            }
        }
        let last_ms =
            self.source.commits.range(..requested_ms).next_back().map(|(at_ms, _)| *at_ms);
        let stored_ms = self.target.offsets.get(GROUP).map(|it| commit_time_ms(&it.metadata));
        self.oracle.checks.require(
            Invariant::M4,
            stored_ms >= last_ms,
            format_args!("the group has its offset of {stored_ms:?}, but committed at {last_ms:?}"),
        );
    }
}
