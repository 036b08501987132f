//! Finishes a queue's backlog without delivering it (ADR 51).

use super::queue::Queue;
use crate::error::BrokerError;

/// The extent of a purge in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Purged {
    pub count: u64,
    /// No message from this offset on is affected.
    pub end_offset: u64,
}

impl Queue {
    /// Returns what [`Self::purge`] would do.
    pub(in crate::queues) fn plan_purge(&mut self, end: u64) -> Result<Purged, BrokerError> {
        // In a grace period, the leader does not know which messages are in flight.
        if self.is_moving() || !self.grace.offsets.is_empty() {
            let why = "the queue is waiting for workers to report their locks".to_owned();
            return Err(BrokerError::NotReady { why });
        }
        self.expire_deleted();
        let end_offset = end.min(self.visible_end());
        let offsets = self.unclaimed(0..end_offset);
        Ok(Purged { count: offsets.len() - self.survey.tally(&offsets).total(), end_offset })
    }

    /// Finishes the ready, delayed and stuck messages before `end`.
    pub(in crate::queues) fn purge(&mut self, end: u64) -> Result<Purged, BrokerError> {
        let purged = self.plan_purge(end)?;
        let offsets = self.unclaimed(0..purged.end_offset);
        for range in offsets.ranges() {
            self.withdraw(range.clone());
            self.unscanned.remove(range);
        }
        self.finish_unread(&offsets);
        self.frontier = self.frontier.max(purged.end_offset);
        self.pending.purged += purged.count;
        Ok(purged)
    }

    /// Returns whether a purge is uncommitted. A failover can still undo it, and the keys of its
    /// messages were never read, so no later message may overtake them yet.
    pub(super) fn is_purging(&self) -> bool {
        self.pending.purged > 0 || self.writing.purged > 0
    }
}
