//! Reports a queue's state, and explains why it is or is not delivering.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_wire::internal::FailedMessageState;
use highwater_wire::internal::QueueRetentionMode;
use highwater_wire::v1::{self, QueueMessageState, QueuePartitionState};

use super::queue::Queue;
use crate::cluster::QueueOrder;

/// A worker without a stream counts as connected for this long after a request.
const REQUEST_MEMORY: Duration = Duration::from_secs(10);

fn wire(offset: u64) -> i64 {
    i64::try_from(offset).unwrap_or(i64::MAX)
}

impl Queue {
    pub(in crate::queues) fn ack_floor(&self) -> u64 {
        // Messages in flight may remain below the log start, but none can be delivered from there.
        self.state.ack_floor().max(self.log_start())
    }

    /// Describes the queue. `has_streams` is whether any worker waits for messages on this node.
    pub(in crate::queues) fn describe(&self, has_streams: bool) -> v1::QueuePartition {
        let (counts, _) = self.counts();
        let high_watermark = self.context.log.high_watermark;
        let first_unfinished = self.state.first_unfinished();
        let is_full = self.room() == 0 && self.frontier < self.visible_end();
        let blocking_offset = match self.order() {
            QueueOrder::Key => self.keys.first_blocking(),
            QueueOrder::Partition if counts.ready > 0 && !self.is_ready() => Some(first_unfinished),
            QueueOrder::Partition | QueueOrder::None => None,
        };
        let open_transaction = Some(self.visible_end()).filter(|end| *end < high_watermark);
        let has_workers = has_streams
            || !self.locks.is_empty()
            || self.requested_at.is_some_and(|at| self.now() < at + REQUEST_MEMORY);
        let state = match () {
            () if self.definition.settings.is_paused => QueuePartitionState::Paused,
            () if !self.grace.offsets.is_empty() => QueuePartitionState::WorkersReconnecting,
            () if self.is_ready() && has_workers => QueuePartitionState::Flowing,
            () if self.is_ready() => QueuePartitionState::NoWorkers,
            () if blocking_offset.is_some() => QueuePartitionState::BlockedByKeys,
            () if is_full => QueuePartitionState::TooManyUnacknowledged,
            () if counts.in_flight > 0 => QueuePartitionState::AllInFlight,
            () if counts.delayed > 0 => QueuePartitionState::Delayed,
            () if open_transaction.is_some() && counts.ready > 0 => {
                QueuePartitionState::BlockedByTransaction
            }
            () if counts.stuck > 0 => QueuePartitionState::Stuck,
            () => QueuePartitionState::CaughtUp,
        };
        let blocking_offset = match state {
            QueuePartitionState::BlockedByTransaction => open_transaction,
            _ => blocking_offset.or(is_full.then_some(first_unfinished)),
        };
        v1::QueuePartition {
            state: state.into(),
            counts: Some(counts),
            start_offset: wire(self.state.start_offset),
            ack_floor: wire(self.ack_floor()),
            high_watermark: wire(high_watermark),
            blocking_offset: blocking_offset.map(wire),
            delayed_until_ms: self.backoffs.values().min().map(|at| self.wall_ms(*at)),
            first_unfinished_offset: wire(first_unfinished.min(high_watermark)),
            ..v1::QueuePartition::default()
        }
    }

    /// Counts the committed states, and separately the filtered events. A message stays in flight
    /// until its outcome is committed, but an excluded offset counts as soon as it is surveyed.
    fn counts(&self) -> (v1::QueueCounts, u64) {
        let state = &self.state;
        let count =
            |wanted| state.failed().values().filter(|it| it.state() == wanted).count() as u64;
        let in_flight = self.locks.len() as u64 + self.pending.unlocked + self.writing.unlocked;
        let delayed = self.backoffs.len() as u64;
        let mut dead_lettering = count(FailedMessageState::DeadLettering);
        let mut stuck = count(FailedMessageState::Stuck);
        if self.relay_stall().is_some() {
            stuck += std::mem::take(&mut dead_lettering);
        }
        let unfinished = self.context.log.high_watermark.saturating_sub(state.finished_count());
        let finished = state.finished_since_start();
        // An operator can retry a compacted offset, which is then counted again.
        let expired = state.expired + state.compacted.min(finished.saturating_sub(state.expired));
        let filtered = state.filtered.min(finished.saturating_sub(expired));
        let excluded = self.unfinished_excluded();
        let not_ready = in_flight + delayed + dead_lettering + stuck + excluded.total();
        let counts = v1::QueueCounts {
            ready: unfinished.saturating_sub(not_ready),
            in_flight,
            delayed,
            dead_lettering,
            stuck,
            acknowledged: finished.saturating_sub(expired + filtered) + excluded.gaps,
            expired: expired + excluded.removed(),
            dead_lettered: state.dead_lettered,
            dropped: state.dropped,
        };
        (counts, filtered + excluded.filtered)
    }

    /// Counts the committed outcomes. Letters that have expired unnoticed still count as waiting.
    pub(in crate::queues) fn outcomes(&self) -> v1::QueueOutcomes {
        let state = &self.state;
        let closed = state.redriven.as_ref().map_or(Some(0), |it| it.closed_count);
        let (counts, filtered) = self.counts();
        let unhandled = state.unhandled.saturating_add(self.unfinished_excluded().gaps);
        v1::QueueOutcomes {
            succeeded: counts.acknowledged.saturating_sub(unhandled),
            filtered,
            unexamined: self.unexamined().min(counts.ready),
            purged: state.purged,
            waiting_letters: closed.map(|it| state.dead_lettered.saturating_sub_signed(it)),
        }
    }

    /// Returns the first offset that the queue keeps from retention, if it keeps any.
    pub(in crate::queues) fn held_from(&self) -> Option<u64> {
        (self.state.retention != QueueRetentionMode::Topic).then(|| self.state.first_unfinished())
    }

    pub(in crate::queues) fn handled(&self) -> u64 {
        self.handled
    }

    /// Returns why dead letters have long failed to arrive. Their messages then show as stuck.
    fn relay_stall(&self) -> Option<&'static str> {
        self.dead_letters.relay.stall_reason(self.now())
    }

    fn wall_ms(&self, monotonic: Duration) -> i64 {
        let remaining_ms = monotonic.saturating_sub(self.now()).as_millis();
        self.context.now.wall_ms.saturating_add(i64::try_from(remaining_ms).unwrap_or(i64::MAX))
    }

    /// Returns the workers that hold locks, by name.
    pub(in crate::queues) fn workers(&self) -> Vec<v1::QueueWorker> {
        let mut held = BTreeMap::<&str, u64>::new();
        for lock in self.locks.values() {
            *held.entry(&lock.worker.name).or_default() += 1;
        }
        let worker =
            |(name, in_flight): (&str, u64)| v1::QueueWorker { name: name.into(), in_flight };
        held.into_iter().map(worker).collect()
    }

    /// Returns which messages are finished, in the form that a backup stores.
    pub(in crate::queues) fn progress(&self) -> v1::QueueProgress {
        let end_offset = self.state.end_offset();
        let mut unfinished = self.state.unfinished(self.log_start().min(end_offset)..end_offset);
        // A restore reopens what is listed, which would exempt it from the filter.
        let excluded = self.survey.excluded().within(0..end_offset).flatten();
        for offset in excluded.filter(|it| !self.locks.contains_key(it)) {
            unfinished.remove(offset..offset + 1);
        }
        let passing = self.pending.passed.ranges().chain(self.writing.passed.ranges());
        passing.for_each(|range| unfinished.remove(range));
        v1::QueueProgress {
            end_offset: wire(end_offset),
            unfinished: unfinished.ranges().flatten().map(wire).collect(),
            unreported: self.losses_of_copy().unreported,
        }
    }

    /// Lists the messages from offset `from` on that are locked or have failed, without the fields
    /// that only their records have. If `states` is not empty, it selects among them.
    pub(in crate::queues) fn unfinished(
        &self,
        states: &[QueueMessageState],
        from: u64,
        count_max: usize,
    ) -> Vec<v1::UnfinishedMessage> {
        let locked = self.locks.range(from..).map(|(offset, _)| *offset);
        let failed = self.state.failed().range(from..).map(|(offset, _)| *offset);
        let offsets: BTreeSet<u64> = locked.chain(failed).collect();
        let messages = offsets.into_iter().map(|offset| self.describe_message(offset));
        messages
            .filter(|it| states.is_empty() || states.contains(&it.state()))
            .take(count_max)
            .collect()
    }

    fn describe_message(&self, offset: u64) -> v1::UnfinishedMessage {
        let (lock, backoff) = (self.locks.get(&offset), self.backoffs.get(&offset).copied());
        let state = match self.failure(offset).map(|failed| failed.state()) {
            _ if lock.is_some() => QueueMessageState::InFlight,
            _ if backoff.is_some() => QueueMessageState::Delayed,
            Some(FailedMessageState::DeadLettering) => QueueMessageState::DeadLettering,
            Some(FailedMessageState::Stuck) => QueueMessageState::Stuck,
            Some(FailedMessageState::Delayed) | None => QueueMessageState::Ready,
        };
        let reason = self.reason(offset);
        let (state, reason) = match (state, self.relay_stall()) {
            (QueueMessageState::DeadLettering, Some(why)) => {
                (QueueMessageState::Stuck, format!("{reason} (not dead-lettered yet: {why})"))
            }
            _ => (state, reason.to_owned()),
        };
        v1::UnfinishedMessage {
            offset: wire(offset),
            state: state.into(),
            delivery_count: self.failures(offset) + u32::from(lock.is_some()),
            reason,
            worker: lock.map(|lock| lock.worker.name.to_string()).unwrap_or_default(),
            until_ms: lock.map(|lock| lock.expires_at).or(backoff).map(|at| self.wall_ms(at)),
            ..v1::UnfinishedMessage::default()
        }
    }
}
