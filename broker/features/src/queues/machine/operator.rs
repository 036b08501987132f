//! What operators do to a queue: seek, retry, skip and redrive.

use std::collections::BTreeSet;

use highwater_wire::internal::{FailedMessage, FailedMessageState, RedrivenLetters};

use super::changes::Changes;
use super::messages::{Action, Receipt, Selection, Settlement, WorkerKind};
use super::queue::Queue;
use crate::error::BrokerError;

/// The result of reopening the original of a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queues) enum Reopening {
    /// The message is unfinished, or will be once the changes so far are committed.
    Open,
    /// The message's state is changing, so try again shortly.
    Busy,
    /// It is no longer in the queue's part of the log.
    Gone,
    /// The queue has too many unfinished messages.
    Full,
}

impl Queue {
    /// Finishes the messages before `offset`, and makes all others ready.
    pub(in crate::queues) fn seek(&mut self, offset: u64) -> Result<(), BrokerError> {
        if !(self.log_start()..=self.context.log.high_watermark).contains(&offset) {
            return Err(self.out_of_range(offset, self.log_start()));
        }
        // These workers learn of the seek only when they next confirm their locks.
        let held = self.locks.iter().filter(|it| it.1.worker.kind == WorkerKind::Stream);
        self.start_grace_period(held.map(|(offset, _)| *offset..offset + 1).collect());
        self.clear();
        self.pending = Changes {
            seek_offset: Some(offset),
            failed: Default::default(),
            acknowledged: Default::default(),
            expired: Default::default(),
            purged: 0,
            unlocked: 0,
            reopened: 0,
            reason_bytes: 0,
            ..std::mem::take(&mut self.pending)
        };
        Ok(())
    }

    /// Gives stuck, failed or finished messages a new set of deliveries, and returns their number.
    pub(in crate::queues) fn retry(&mut self, selection: &Selection) -> Result<u64, BrokerError> {
        let mut offsets = self.select(selection)?;
        offsets.retain(|offset| {
            let has_failed = self.failure(*offset).is_some_and(|failed| {
                (failed.failures > 0 || self.backoffs.contains_key(offset))
                    && failed.state() != FailedMessageState::DeadLettering
            });
            (has_failed || self.state.is_finished(*offset))
                && !self.locks.contains_key(offset)
                && !self.is_changing(*offset)
        });
        let finished = offsets.iter().filter(|offset| self.state.is_finished(**offset));
        if finished.count() as u64 > self.reopen_room() {
            return Err(self.too_many_unacknowledged());
        }
        offsets.iter().for_each(|offset| self.reset(*offset));
        Ok(offsets.len() as u64)
    }

    fn reset(&mut self, offset: u64) {
        self.pending.reopened += u64::from(self.state.is_finished(offset));
        self.store_failure(FailedMessage { offset, ..FailedMessage::default() }, "");
    }

    /// Acknowledges unfinished messages, and returns their number.
    pub(in crate::queues) fn skip(&mut self, selection: &Selection) -> Result<u64, BrokerError> {
        let mut offsets = self.select(selection)?;
        if let Some(last) = offsets.last() {
            self.admit_all_listed(last + 1);
        }
        offsets.retain(|offset| !self.is_finishing(*offset));
        if offsets.last().is_some_and(|last| !self.admit(*last)) {
            return Err(self.too_many_unacknowledged());
        }
        offsets.iter().for_each(|offset| self.acknowledge(*offset));
        Ok(offsets.len() as u64)
    }

    fn select(&self, selection: &Selection) -> Result<BTreeSet<u64>, BrokerError> {
        if self.is_moving() {
            return Err(BrokerError::NotReady { why: "a seek is moving the queue".into() });
        }
        let Selection::Offsets(offsets) = selection else {
            let failed = self.state.failed().values();
            let stuck = failed.filter(|failed| failed.state() == FailedMessageState::Stuck);
            // A message whose retry is being written is no longer stuck.
            return Ok(stuck.map(|it| it.offset).filter(|it| !self.is_changing(*it)).collect());
        };
        let retained = self.first_retained()..self.context.log.high_watermark;
        match offsets.iter().find(|offset| !retained.contains(offset)) {
            Some(offset) => Err(self.out_of_range(*offset, retained.start)),
            None => Ok(offsets.iter().copied().collect()),
        }
    }

    fn first_retained(&self) -> u64 {
        self.log_start().max(self.state.start_offset)
    }

    fn out_of_range(&self, offset: u64, log_start_offset: u64) -> BrokerError {
        BrokerError::OffsetOutOfRange {
            offset: i64::try_from(offset).unwrap_or(i64::MAX),
            log_start_offset,
            high_watermark: self.context.log.high_watermark,
        }
    }

    pub(in crate::queues) fn too_many_unacknowledged(&self) -> BrokerError {
        BrokerError::Overloaded {
            what: "the number of unacknowledged events in the partition",
            limit: format!(
                "{} (unacked_max); let workers finish some, or skip them",
                self.definition.settings.unacked_max
            ),
        }
    }

    /// Reopens the original of a dead letter.
    pub(in crate::queues) fn reopen(&mut self, offset: u64) -> Reopening {
        if !(self.first_retained()..self.context.log.high_watermark).contains(&offset) {
            return Reopening::Gone;
        }
        // A letter is readable before the relay has stored its completion.
        if self.is_moving()
            || self.is_changing(offset)
            || self.dead_letters.waiting.contains(&offset)
        {
            return Reopening::Busy;
        }
        if self.state.is_finished(offset) && self.reopen_room() == 0 {
            return Reopening::Full;
        }
        if self.state.is_finished(offset) || self.is_exhausted(offset) {
            self.reset(offset);
        }
        Reopening::Open
    }

    /// Returns the acknowledgements of messages that may have a dead letter. Each is an index among
    /// all receipts, and an offset.
    pub(in crate::queues) fn late_acknowledgements(
        &self,
        settlements: &[Settlement],
    ) -> Vec<(usize, u64)> {
        if self.letter_group().is_none() {
            return Vec::new();
        }
        let receipts = settlements.iter().flat_map(|settlement| {
            settlement.receipts.iter().map(|receipt| (&settlement.action, *receipt))
        });
        let late =
            receipts.enumerate().filter(|&(_, (action, receipt @ Receipt { offset, .. }))| {
                matches!(action, Action::Acknowledge)
                    && !self.locks.contains_key(&offset)
                    && (self.is_finishing(offset) || self.letters_in_flight().contains(&offset))
                    && !self.is_report(receipt)
            });
        late.map(|(index, (_, receipt))| (index, receipt.offset)).collect()
    }

    /// Returns whether the message at `offset` precedes the queue's start.
    pub(in crate::queues) fn predates(&self, offset: u64) -> bool {
        offset < self.state.start_offset
    }

    /// Returns the closed dead letters, including uncommitted changes.
    pub(in crate::queues) fn redriven(&self) -> Option<&RedrivenLetters> {
        [&self.pending.redriven, &self.writing.redriven, &self.state.redriven]
            .into_iter()
            .flatten()
            .next()
    }

    pub(in crate::queues) fn set_redriven(&mut self, redriven: RedrivenLetters) {
        if self.redriven() != Some(&redriven) {
            self.pending.redriven = Some(redriven);
        }
    }
}
