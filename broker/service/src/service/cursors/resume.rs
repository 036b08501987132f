//! Finds out whether a topic has changed behind a cursor while its reader was away.
//!
//! Offsets and leader epochs reveal retention and recoveries. They do not reveal a tombstone that has
//! expired unread, or that a single node's disk was restored and its offsets were used again. For
//! those, a cursor carries the time at which it last moved.

use highwater_wire::feature_level;
use highwater_wire::v1;
use highwater_wire::v1::position::{At, Start};

use super::CursorService;
use super::cursor::{Cursor, LogPosition};
use super::read::{PartitionSlice, leader_of, unavailable};
use crate::cluster::topic_config::TopicConfig;
use crate::cluster::{TopicView, fan_out};
use crate::service::{CallError, Isolation, run_blocking, wire_offset};

impl CursorService {
    /// Returns the time to put into a cursor of `topic` that has just moved, if it needs one.
    pub(super) fn issue_time(&self, topic: &TopicView) -> Option<i64> {
        let view = self.node.shared_view();
        let can_change = view.nodes.len() == 1 || TopicConfig::read(&topic.config).compact;
        (can_change && view.feature_level >= feature_level::CURSOR_TIMES)
            .then(|| self.clock.wall_ms())
    }

    /// Returns a gap for each partition in which a reader cannot continue at `cursor`.
    pub(super) async fn find_resets(
        &self,
        topic: &TopicView,
        cursor: &Cursor,
    ) -> Result<Vec<PartitionSlice>, CallError> {
        let Some(issued_ms) = cursor.issued_ms else { return Ok(Vec::new()) };

        let mut resets = self.missed_tombstones(topic, cursor).await?;
        if issued_ms < self.started_ms && self.node.shared_view().nodes.len() == 1 {
            for (&partition, &from) in &cursor.next {
                if !resets.iter().any(|reset| reset.partition == partition) {
                    resets.extend(self.rewritten(topic, partition, from, issued_ms).await?);
                }
            }
        }
        Ok(resets)
    }

    /// Moves a reader to the start of each partition in which it has missed a deletion.
    pub(in crate::service) async fn missed_tombstones(
        &self,
        topic: &TopicView,
        cursor: &Cursor,
    ) -> Result<Vec<PartitionSlice>, CallError> {
        // A tombstone stays this long after compaction has removed its key's last value.
        let config = TopicConfig::read(&topic.config);
        let is_old =
            |issued_ms| self.clock.wall_ms().abs_diff(issued_ms) > config.delete_retention_ms;
        if !(config.compact && cursor.issued_ms.is_some_and(is_old)) {
            return Ok(Vec::new());
        }
        let (view, start) =
            (self.node.shared_view(), v1::Position { at: Some(At::Start(Start {})) });
        let begun = cursor.next.iter().filter(|(_, offset)| **offset > 0);
        let mut unchecked = Vec::from_iter(begun.map(|(partition, _)| *partition));
        let routed = Vec::from_iter(
            unchecked.iter().filter_map(|it| Some((leader_of(&view, topic, *it)?, *it))),
        );
        let responses = fan_out(routed, |leader, partitions| async move {
            self.resolve_at(topic, leader, partitions, start, Isolation::Committed).await.ok()
        });
        let mut resets = Vec::new();
        for log in responses.await.into_iter().flatten() {
            unchecked.retain(|partition| *partition != log.partition);
            let from = cursor.position(log.partition).offset;
            if from < log.removed_tombstones_end {
                let next = LogPosition { offset: log.offset, epoch: None };
                resets.push(PartitionSlice::gap(log.partition, from, next));
            }
        }
        match unchecked.is_empty() {
            true => Ok(resets),
            false => Err(unavailable(&topic.name, &unchecked, None)),
        }
    }

    /// Moves a reader back if the events before `from` are not those that it has read.
    async fn rewritten(
        &self,
        topic: &TopicView,
        partition: u32,
        from: i64,
        issued_ms: i64,
    ) -> Result<Option<PartitionSlice>, CallError> {
        let handle = self.node.route_partition(topic, &topic.id, partition)?;
        let find = move || handle.rewritten_from(from.cast_unsigned(), issued_ms);
        let offset = run_blocking(&self.tasks, "checking a cursor", find).await?;
        let next = offset.map(|offset| LogPosition { offset: wire_offset(offset), epoch: None });
        Ok(next.map(|next| PartitionSlice::gap(partition, from, next)))
    }
}
