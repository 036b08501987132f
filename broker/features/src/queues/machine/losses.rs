//! Reports the messages that were deleted or lost before a worker finished them.
//!
//! A report is delivered like a message: it is locked for one worker, and is delivered again unless
//! that worker acknowledges it. Its receipt carries the queue's total of lost messages, so any leader
//! accepts it, however late.

use highwater_wire::internal::QueueLosses;
use highwater_wire::queue::UNREPORTED_MAX;

use super::messages::{Action, Outcome, Receipt, Worker};
use super::queue::{Queue, ReportLock};
use super::stamp::Stamp;

/// A report of lost messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Loss {
    pub count: u64,
    /// The first unfinished offset.
    pub next_offset: u64,
    pub receipt: Receipt,
}

impl Queue {
    /// Adds lost messages to the next entry.
    pub(super) fn count_lost(&mut self, count: u64) {
        if self.context.reports_losses {
            self.pending.lost += count;
        }
    }

    fn reported(&self) -> u64 {
        self.state.reported.max(self.writing.reported).max(self.pending.reported)
    }

    /// Counts the lost messages whose report is not acknowledged, including uncommitted ones.
    fn unreported(&self) -> u64 {
        (self.state.lost + self.writing.lost + self.pending.lost).saturating_sub(self.reported())
    }

    /// Gives a copy of a queue the count of its original's [`Self::losses_of_copy`].
    pub(in crate::queues) fn set_unreported(&mut self, count: u64) {
        let unreported = self.unreported();
        if count < unreported {
            self.pending.reported = self.reported() + unreported - count;
        } else {
            self.pending.lost += count - unreported;
        }
    }

    /// Returns the losses of a copy of this queue. They include the deleted messages that a worker
    /// here may still finish.
    pub(in crate::queues) fn losses_of_copy(&self) -> QueueLosses {
        let mut deleted = self.state.unfinished(0..self.log_start());
        for changes in [&self.pending, &self.writing] {
            let finished = changes.acknowledged.ranges().chain(changes.expired.ranges());
            finished.for_each(|range| deleted.remove(range));
        }
        let count = deleted.len() - self.survey.tally(&deleted).total();
        let unreported = self.unreported() + if self.context.reports_losses { count } else { 0 };
        QueueLosses { expired: self.state.expired + count, unreported }
    }

    /// Gives a mirrored queue its source's losses, and returns whether they differed. It trails the
    /// source's workers, so its own include messages that they have finished.
    pub(in crate::queues) fn follow_losses(&mut self, source: Option<QueueLosses>) -> bool {
        let own = QueueLosses { expired: self.state.expired, unreported: self.unreported() };
        let mut source = source.unwrap_or(QueueLosses { unreported: 0, ..own });
        // The copy may have started later.
        source.expired = source.expired.min(self.state.finished_since_start().max(own.expired));
        source.unreported = source.unreported.min(UNREPORTED_MAX);
        if source == own || !self.context.reports_losses {
            return false;
        }
        self.set_unreported(source.unreported);
        self.pending.expired_total = Some(source.expired);
        true
    }

    /// Returns whether [`Self::report_loss`] has a report, or will after the next commit.
    pub(in crate::queues) fn has_loss(&self) -> bool {
        self.unreported() > 0 && self.report.is_none() && self.is_delivering()
    }

    /// Locks a report of the committed losses for `worker`.
    pub(in crate::queues) fn report_loss(&mut self, worker: &Worker) -> Option<Loss> {
        if !self.has_loss() || self.state.lost <= self.reported() {
            return None;
        }
        let expires_at = self.now() + self.definition.settings.lock;
        self.report = Some(ReportLock { worker: worker.clone(), expires_at });
        Some(Loss {
            count: self.state.lost - self.reported(),
            next_offset: self.state.first_unfinished(),
            receipt: self.report_receipt(self.state.lost),
        })
    }

    fn report_receipt(&self, lost: u64) -> Receipt {
        // No message has this scope, and a seek does not change it.
        let scope = [self.context.takeover.raft_group, self.id, u64::MAX];
        Receipt { offset: lost, delivery_id: Stamp(1).delivery_id(scope, lost), generation: 0 }
    }

    pub(super) fn is_report(&self, receipt: Receipt) -> bool {
        receipt.offset <= self.state.lost && receipt == self.report_receipt(receipt.offset)
    }

    /// Applies an action to the report of the first `lost` losses.
    pub(super) fn settle_report(&mut self, action: &Action, lost: u64) -> Outcome {
        if lost <= self.reported() {
            return Outcome::Done;
        }
        let expires_at = self.now() + self.definition.settings.lock;
        match (action, &mut self.report) {
            (Action::Extend, Some(lock)) => lock.expires_at = expires_at,
            (Action::Extend, None) => return Outcome::Stale,
            (Action::Acknowledge, _) => (self.pending.reported, self.report) = (lost, None),
            _ => self.report = None,
        }
        Outcome::Done
    }
}
