//! The metadata's record of logs that lost events: deleted topics and recovered partitions.
//!
//! Clients keep their state across a deletion or recovery. A producer continues its sequence
//! numbers in a log that has no state for it, and a consumer group holds committed offsets that now
//! refer to other events.

use std::collections::BTreeMap;

use highwater_wire::internal::{LogHistoryImage, RecordRecovery};
use highwater_wire::v1::LostOffsets;

use crate::cluster::GroupId;

/// Maximum number of per-topic producer id floors. On overflow, the lowest is removed and applied
/// to all topics.
const FLOORS_MAX: usize = 1_024;
/// Maximum number of recoveries kept per partition. On overflow, the two oldest are merged.
const RECOVERIES_MAX: usize = 8;

/// Deletions and recoveries, in bounded space. Part of the metadata state machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LogHistory {
    recoveries: BTreeMap<GroupId, Vec<Recovery>>,
    /// Producer id floors by topic name: the next producer id at the last deletion or recovery.
    /// Producers with lower ids may have lost their state.
    floors: BTreeMap<String, i64>,
    global_floor: i64,
    /// The offset after the last gap that a restore or a mirror has copied into a partition.
    copied_gap_ends: BTreeMap<GroupId, i64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Recovery {
    leader_epoch: u64,
    end_offset: u64,
    gaps: Vec<LostOffsets>,
    /// False if it predates feature level 9, or an older one with gaps was merged into it.
    has_all_gaps: bool,
}

impl LogHistory {
    /// Whether a partition of `topic` may have lost the state of this producer.
    pub(crate) fn may_have_lost(&self, topic: &str, producer_id: i64) -> bool {
        producer_id < self.global_floor
            || self.floors.get(topic).is_some_and(|floor| producer_id < *floor)
    }

    /// Returns the highest floor of any topic. No producer with this id or a higher one has lost
    /// its state.
    pub(crate) fn highest_floor(&self) -> i64 {
        self.floors.values().copied().fold(self.global_floor, i64::max)
    }

    /// Returns the leader epoch of a partition's last recovery; 0 if it had none.
    pub fn recovery_epoch(&self, raft_group: GroupId) -> u64 {
        let last = self.recoveries.get(&raft_group).and_then(|all| all.last());
        last.map_or(0, |recovery| recovery.leader_epoch)
    }

    /// Whether the record at `offset` was written before the partition's last recovery.
    pub fn predates_recovery(&self, raft_group: GroupId, offset: u64) -> bool {
        let last = self.recoveries.get(&raft_group).and_then(|all| all.last());
        last.is_some_and(|recovery| offset < recovery.end_offset)
    }

    /// Returns the lowest offset to which any recovery after `recovery_epoch` truncated a
    /// partition.
    pub fn truncated_since(&self, raft_group: GroupId, recovery_epoch: u64) -> Option<u64> {
        let all = self.recoveries.get(&raft_group)?.iter();
        all.filter(|recovery| recovery.leader_epoch > recovery_epoch)
            .map(|recovery| recovery.end_offset)
            .min()
    }

    /// Returns the gaps that any recovery after `recovery_epoch` has left in a partition, and whether
    /// those are all.
    pub fn gaps_since(&self, raft_group: GroupId, recovery_epoch: u64) -> (Vec<LostOffsets>, bool) {
        let all = self.recoveries.get(&raft_group).into_iter().flatten();
        let mut later = all.filter(|recovery| recovery.leader_epoch > recovery_epoch);
        let gaps = later.clone().flat_map(|recovery| &recovery.gaps).copied().collect();
        (gaps, later.all(|recovery| recovery.has_all_gaps))
    }

    /// Returns the offset after a partition's last gap, whichever cluster's salvage has left it.
    pub fn gap_end(&self, raft_group: GroupId) -> Option<i64> {
        let own = self.gaps_since(raft_group, 0).0.into_iter().map(|gap| gap.end);
        own.chain(self.copied_gap_ends.get(&raft_group).copied()).max()
    }

    pub(crate) fn gap_copied(&mut self, raft_group: GroupId, end_offset: i64) {
        let end = self.copied_gap_ends.entry(raft_group).or_default();
        *end = end_offset.max(*end);
    }

    /// Whether both histories contain the same recoveries.
    pub fn has_same_recoveries(&self, other: &Self) -> bool {
        self.recoveries == other.recoveries
    }

    /// Starts the history of an upgraded cluster, where any topic may have been deleted before.
    pub(crate) fn begin(&mut self, next_producer_id: i64) {
        self.global_floor = next_producer_id;
    }

    pub(crate) fn topic_deleted(
        &mut self,
        topic: &str,
        raft_groups: impl Iterator<Item = GroupId>,
        next_producer_id: i64,
    ) {
        for raft_group in raft_groups {
            self.recoveries.remove(&raft_group);
            self.copied_gap_ends.remove(&raft_group);
        }
        self.raise_floor(topic, next_producer_id);
    }

    pub(crate) fn recovered(
        &mut self,
        topic: &str,
        record: &RecordRecovery,
        next_producer_id: i64,
    ) {
        let RecordRecovery { group_id, leader_epoch, end_offset, ref gaps, has_all_gaps } = *record;
        let all = self.recoveries.entry(group_id).or_default();
        // Ignore a retried command.
        if all.iter().any(|recovery| {
            recovery.leader_epoch >= leader_epoch && recovery.end_offset <= end_offset
        }) {
            return;
        }
        // Two operators may recover concurrently from different copies, and choose the same epoch.
        let after_last = all.last().map_or(0, |last| last.leader_epoch.saturating_add(1));
        let (leader_epoch, gaps) = (leader_epoch.max(after_last), gaps.clone());
        all.push(Recovery { leader_epoch, end_offset, gaps, has_all_gaps });
        if all.len() > RECOVERIES_MAX {
            let oldest = all.remove(0);
            all[0].end_offset = all[0].end_offset.min(oldest.end_offset);
            all[0].has_all_gaps &= oldest.has_all_gaps && oldest.gaps.is_empty();
        }
        self.raise_floor(topic, next_producer_id);
    }

    fn raise_floor(&mut self, topic: &str, floor: i64) {
        self.floors.insert(topic.to_owned(), floor);
        if self.floors.len() > FLOORS_MAX {
            let lowest = self.floors.values().copied().min().unwrap_or(floor);
            self.global_floor = self.global_floor.max(lowest);
            self.floors.retain(|_, floor| *floor > lowest);
        }
    }

    /// Returns the snapshot form; `None` while empty, so that snapshots match those of older nodes.
    pub(crate) fn to_image(&self) -> Option<LogHistoryImage> {
        let recoveries = self.recoveries.iter().flat_map(|(group_id, all)| {
            all.iter().map(|&Recovery { leader_epoch, end_offset, ref gaps, has_all_gaps }| {
                RecordRecovery {
                    group_id: *group_id,
                    leader_epoch,
                    end_offset,
                    gaps: gaps.clone(),
                    has_all_gaps,
                }
            })
        });
        (*self != Self::default()).then(|| LogHistoryImage {
            recoveries: recoveries.collect(),
            producer_id_floors: self.floors.clone(),
            producer_id_floor: self.global_floor,
            copied_gap_ends: self.copied_gap_ends.clone(),
        })
    }

    pub(crate) fn from_image(image: LogHistoryImage) -> Self {
        let mut recoveries: BTreeMap<GroupId, Vec<Recovery>> = BTreeMap::new();
        for RecordRecovery { group_id, leader_epoch, end_offset, gaps, has_all_gaps } in
            image.recoveries
        {
            recoveries.entry(group_id).or_default().push(Recovery {
                leader_epoch,
                end_offset,
                gaps,
                has_all_gaps,
            });
        }
        Self {
            recoveries,
            floors: image.producer_id_floors,
            global_floor: image.producer_id_floor,
            copied_gap_ends: image.copied_gap_ends,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recover(history: &mut LogHistory, leader_epoch: u64, end_offset: u64) {
        let record = RecordRecovery { group_id: 7, leader_epoch, end_offset, ..Default::default() };
        history.recovered("orders", &record, 50);
    }

    #[test]
    fn topic_deletion_affects_only_older_producers_of_that_topic() {
        let mut history = LogHistory::default();
        history.topic_deleted("orders", [7].into_iter(), 1_001);
        assert!(history.may_have_lost("orders", 1_000));
        assert!(!history.may_have_lost("orders", 1_001));
        assert!(!history.may_have_lost("bills", 1_000));
    }

    #[test]
    fn deletion_still_applies_after_its_name_is_evicted() {
        let mut history = LogHistory::default();
        for number in 0..=i64::try_from(FLOORS_MAX).unwrap() {
            history.topic_deleted(&format!("t{number}"), [].into_iter(), 10 + number);
        }
        assert_eq!(history.floors.len(), FLOORS_MAX);
        assert!(history.may_have_lost("t0", 9) && !history.may_have_lost("t0", 10));
    }

    #[test]
    fn gaps_that_were_never_recorded_or_were_dropped_are_unknown() {
        let mut history = LogHistory::default();
        recover(&mut history, 1, 10);
        assert!(!history.gaps_since(7, 0).1);
        for leader_epoch in 2..=10 {
            let gaps = vec![LostOffsets::default()];
            let record = RecordRecovery {
                group_id: 7,
                leader_epoch,
                end_offset: 10,
                gaps,
                has_all_gaps: true,
            };
            history.recovered("orders", &record, 50);
            if leader_epoch == 8 {
                assert_eq!(history.gaps_since(7, 1), (vec![LostOffsets::default(); 7], true));
            }
        }
        assert!(!history.gaps_since(7, 1).1 && history.gaps_since(7, 3).1);
    }

    #[test]
    fn truncation_point_is_lowest_end_offset_of_later_recoveries() {
        let mut history = LogHistory::default();
        recover(&mut history, 1_000, 30);
        recover(&mut history, 2_000, 80);
        let once = history.clone();
        recover(&mut history, 2_000, 80);
        assert_eq!(history, once);
        assert_eq!(history.truncated_since(7, 0), Some(30));
        assert_eq!(history.truncated_since(7, 1_000), Some(80));
        assert_eq!(history.truncated_since(7, history.recovery_epoch(7)), None);
        // A second attempt from a shorter copy is a new recovery.
        recover(&mut history, 2_000, 60);
        assert_eq!(history.truncated_since(7, 2_000), Some(60));
        for number in 3..20 {
            recover(&mut history, number * 1_000, number * 100);
        }
        assert_eq!(history.recoveries[&7].len(), RECOVERIES_MAX);
        assert_eq!(history.truncated_since(7, 0), Some(30));
        assert_eq!(LogHistory::from_image(history.to_image().unwrap()), history);
        history.topic_deleted("orders", [7].into_iter(), 50);
        assert_eq!(history.truncated_since(7, 0), None);
    }
}
