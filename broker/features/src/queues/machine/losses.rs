//! Tells one worker of the messages that were deleted or lost before they were finished.
//!
//! A report is committed once its worker shows that it is alive, so a crash or a new leader can only
//! repeat it.

use highwater_wire::internal::QueueChange;

use super::messages::{Disconnect, Worker};
use super::queue::Queue;

/// Lost messages that a worker must be told of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    pub count: u64,
    /// The first unfinished offset.
    pub next_offset: u64,
}

impl Queue {
    fn unreported(&self) -> u64 {
        let sent = self.report.as_ref().map_or(0, |(_, count)| *count);
        let reported = sent + self.pending.reported + self.writing.reported;
        debug_assert!(self.is_moving() || reported <= self.state.unreported);
        self.state.unreported.saturating_sub(reported)
    }

    /// Whether [`Self::report_loss`] has one. Kafka's protocol cannot tell a share group's members.
    pub(in crate::queues) fn has_loss(&self) -> bool {
        self.unreported() > 0 && self.is_delivering() && self.definition.share_group.is_none()
    }

    pub(in crate::queues) fn report_loss(&mut self, worker: &Worker) -> Option<Loss> {
        let count = self.has_loss().then(|| self.unreported())?;
        if worker.has_stream() {
            let sent = self.report.take().map_or(0, |(_, count)| count);
            self.report = Some((worker.clone(), sent + count));
        } else {
            // Requests have no common identity, so no later one could confirm it.
            self.pending.reported += count;
        }
        Some(Loss { count, next_offset: self.state.first_unfinished() })
    }

    /// Returns [`QueueChange::reported`] for the change that is being written.
    pub(super) fn reported_with(&self, change: &QueueChange) -> Option<u64> {
        let has_losses = !change.expired.is_empty() || change.compacted > 0;
        if self.writing.reported == 0 && !(has_losses && self.context.reports_losses) {
            return None;
        }
        // Unless the queue holds compaction back, its gaps are routine, and may predate the queue.
        let is_routine = self.context.is_compacted && !self.has_always_held();
        Some(self.writing.reported + if is_routine { change.compacted } else { 0 })
    }

    /// Commits the report that `worker` got, if any.
    pub(super) fn confirm_report(&mut self, worker: &Worker) {
        self.pending.reported += self.take_report(worker);
    }

    pub(super) fn end_report(&mut self, worker: &Worker, how: Disconnect) {
        match how {
            Disconnect::Clean => self.confirm_report(worker),
            _ => _ = self.take_report(worker),
        }
    }

    fn take_report(&mut self, worker: &Worker) -> u64 {
        self.report.take_if(|(told, _)| told.is(worker)).map_or(0, |(_, count)| count)
    }
}
