//! How a queue's dead letters are reported to a mirror, and followed in a copy (ADR 105).

use highwater_wire::internal::RedrivenLetters;

use super::queue::Queue;

impl Queue {
    /// Returns the partition that holds the queue's letters, with the committed closed offsets.
    pub(in crate::queues) fn committed_letters(&self) -> Option<RedrivenLetters> {
        let group = self.letter_group()?;
        let stored = self.state.redriven.clone().filter(|stored| stored.group == group);
        Some(stored.unwrap_or(RedrivenLetters { group, ..RedrivenLetters::default() }))
    }

    /// Whether `letters` are committed, and no change of them is pending.
    pub(in crate::queues) fn has_letters(&self, letters: &RedrivenLetters) -> bool {
        self.state.redriven.as_ref() == Some(letters) && self.redriven() == Some(letters)
    }

    /// Returns the log start and the first unfinished offset, if the queue began after the former.
    pub(in crate::queues) fn late_start(&self) -> Option<(u64, u64)> {
        let start = self.log_start();
        self.predates(start).then(|| (start, self.state.first_unfinished().max(start)))
    }
}
