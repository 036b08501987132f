//! Which of a queue's dead letters are waiting, and the rules that close them (ADR 67).
//!
//! The log state holds only the closed offsets of the dead-letter partition. Whatever makes a
//! dead-lettered message deliverable closes its letters in the same entry, so a waiting letter
//! always stands for a job that has not run since.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use highwater_wire::internal::RedrivenLetters;

use super::operator::Reopening;
use super::queue::Queue;
use crate::cluster::GroupId;
use crate::error::BrokerError;
use crate::replica::OffsetSet;
use crate::replica::queue_limits::REDRIVEN_RANGES_MAX;

/// A leader's index of one queue's waiting letters, which is filled on demand. A *letter* is an
/// offset in the dead-letter partition, and a *job* the offset of its original.
#[derive(Debug, Default)]
pub(in crate::queues) struct LetterIndex {
    group: GroupId,
    /// The leader epoch of that partition's last recovery.
    recovery_epoch: u64,
    /// Includes other queues' letters next to closed ones, to keep the ranges few.
    closed: OffsetSet,
    read_to: u64,
    /// Each job, by its latest letter.
    waiting: BTreeMap<u64, u64>,
    /// Each job with each of its letters. Older versions and backups may have left several.
    by_job: BTreeSet<(u64, u64)>,
    /// The number of letters that are accounted for, but not yet in the stored `closed_count`.
    uncounted: u64,
    expired: u64,
    /// The number of requests that have used the index.
    pub(in crate::queues) uses: u64,
}

impl LetterIndex {
    /// Drops what was read before the dead-letter partition's last recovery.
    pub(in crate::queues) fn follow_recovery(&mut self, recovery_epoch: u64) {
        if self.recovery_epoch != recovery_epoch {
            *self = Self { recovery_epoch, uses: self.uses, ..Self::default() };
        }
    }

    /// Prepares for reading the dead-letter partition `group`, which retains the offsets `log`.
    pub(in crate::queues) fn follow(&mut self, queue: &Queue, group: GroupId, log: Range<u64>) {
        let stored = queue.redriven().filter(|it| it.group == group);
        let closed = stored.map(|it| OffsetSet::decode(&it.offsets).collect()).unwrap_or_default();
        if self.group != group || self.closed != closed {
            let Self { recovery_epoch, uses, .. } = *self;
            *self = Self { group, recovery_epoch, closed, uses, ..Self::default() };
        }
        self.read_to = self.read_to.max(log.start);
        self.expire(0..log.start);
    }

    pub(in crate::queues) fn next_unread(&self) -> u64 {
        self.closed.next_absent(self.read_to)
    }

    /// Adds the queue's letters, with their jobs, from [`Self::next_unread`] up to `end`.
    pub(in crate::queues) fn read(
        &mut self,
        letters: impl IntoIterator<Item = (u64, u64)>,
        end: u64,
    ) {
        debug_assert!(end >= self.read_to, "the letters from {end} on would be read twice");
        for (letter, job) in letters {
            if self.closed.contains(letter) {
                continue;
            }
            let earlier = self.letters_of(job).next_back();
            self.uncounted += u64::from(earlier.and_then(|it| self.waiting.remove(&it)).is_some());
            self.waiting.insert(letter, job);
            self.by_job.insert((job, letter));
        }
        self.read_to = end;
    }

    /// Counts the expired letters, once all of the first `written` letters should have been read.
    pub(in crate::queues) fn count_expired(&mut self, queue: &mut Queue, written: u64) {
        let found = (self.waiting.len() as u64 + self.uncounted).cast_signed();
        if let Some(stored) = queue.redriven().filter(|it| it.closed_count.is_none()).cloned() {
            let sent = queue.letters_written() + queue.letters_in_flight().len() as u64;
            let closed_count = Some(sent.cast_signed() - found);
            queue.set_redriven(RedrivenLetters { closed_count, ..stored });
        }
        let expected = written.cast_signed() - queue.closed_count().unwrap_or(0);
        self.expired = u64::try_from(expected - found).unwrap_or(0);
    }

    /// Forgets letters that are no longer in their partition.
    pub(in crate::queues) fn expire(&mut self, letters: Range<u64>) {
        let jobs: Vec<u64> = self.waiting.range(letters).map(|(_, job)| *job).collect();
        self.expired += self.remove(&jobs);
    }

    pub(in crate::queues) fn expired(&self) -> u64 {
        self.expired
    }

    /// Returns the number of expired letters, and stores that they were reported.
    pub(in crate::queues) fn take_expired(
        &mut self,
        queue: &mut Queue,
    ) -> Result<u64, BrokerError> {
        let closed = self.closed_with(queue, &[])?;
        self.uncounted += self.expired;
        self.store(queue, closed, &[]);
        Ok(std::mem::take(&mut self.expired))
    }

    /// Returns the jobs of the waiting letters, by letter.
    pub(in crate::queues) fn waiting(&self) -> &BTreeMap<u64, u64> {
        &self.waiting
    }

    /// Reopens a job, and closes its letters if that succeeds.
    pub(in crate::queues) fn redrive(
        &mut self,
        queue: &mut Queue,
        job: u64,
    ) -> Result<Reopening, BrokerError> {
        let closed = self.closed_with(queue, &[job])?;
        let reopening = queue.reopen(job);
        if reopening == Reopening::Open {
            self.store(queue, closed, &[job]);
        }
        Ok(reopening)
    }

    /// Applies `change` and closes the letters of `jobs`, or does neither.
    pub(in crate::queues) fn close<T>(
        &mut self,
        queue: &mut Queue,
        jobs: &[u64],
        change: impl FnOnce(&mut Queue) -> Result<T, BrokerError>,
    ) -> Result<T, BrokerError> {
        let closed = self.closed_with(queue, jobs)?;
        change(queue).inspect(|_| self.store(queue, closed, jobs))
    }

    /// Returns the closed offsets with the letters of `jobs`, if they can be stored.
    pub(in crate::queues) fn closed_with(
        &self,
        queue: &Queue,
        jobs: &[u64],
    ) -> Result<OffsetSet, BrokerError> {
        if queue.letter_group().unwrap_or(0) != self.group {
            return Err(BrokerError::NotReady { why: "the dead-letter topic has changed".into() });
        }
        let next_waiting =
            |from| self.waiting.range(from..).next().map_or(self.read_to, |it| *it.0);
        let mut closed = self.closed.clone();
        closed.insert(0..next_waiting(0));
        let ranges_max = closed.range_count().max(REDRIVEN_RANGES_MAX);
        for letter in jobs.iter().flat_map(|job| self.letters_of(*job)) {
            let start = self.waiting.range(..letter).next_back().map_or(0, |it| it.0 + 1);
            closed.insert(start..next_waiting(letter + 1));
        }
        // The first range is free, so that the oldest letter can always be closed.
        if closed.range_count() - usize::from(closed.contains(0)) < ranges_max {
            return Ok(closed);
        }
        let why = format!(
            "a partition's waiting dead letters may form at most {REDRIVEN_RANGES_MAX} separate \
             runs: redrive or dismiss the older ones first"
        );
        Err(BrokerError::InvalidArgument { field: "letters".to_owned(), why })
    }

    fn store(&mut self, queue: &mut Queue, closed: OffsetSet, jobs: &[u64]) {
        let count = self.remove(jobs) + std::mem::take(&mut self.uncounted);
        let closed_count = queue.closed_count().map(|it| it.saturating_add_unsigned(count));
        let (group, offsets) = (self.group, closed.encode());
        queue.set_redriven(RedrivenLetters { group, offsets, closed_count });
        self.closed = closed;
    }

    fn letters_of(&self, job: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.by_job.range((job, 0)..=(job, u64::MAX)).map(|(_, letter)| *letter)
    }

    /// Removes jobs, and returns how many were waiting.
    fn remove(&mut self, jobs: &[u64]) -> u64 {
        let before = self.waiting.len();
        for &job in jobs {
            for (_, letter) in self.by_job.extract_if((job, 0)..=(job, u64::MAX), |_| true) {
                self.waiting.remove(&letter);
            }
        }
        (before - self.waiting.len()) as u64
    }

    /// Panics unless exactly the latest letter of each job is waiting, and none of those is closed.
    #[cfg(test)]
    pub(in crate::queues) fn check_invariants(&self) {
        for (&letter, &job) in &self.waiting {
            assert_eq!(self.letters_of(job).next_back(), Some(letter));
            assert!(letter < self.read_to && !self.closed.contains(letter));
        }
        let jobs: BTreeSet<u64> = self.by_job.iter().map(|(job, _)| *job).collect();
        assert_eq!(jobs.len(), self.waiting.len());
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::testing::TestPartition;
    use super::*;

    const GROUP: GroupId = 9;

    /// Returns a new leader's index of `log`, in which `None` is another queue's letter.
    fn index(partition: &mut TestPartition, log: &[Option<u64>], start: u64) -> LetterIndex {
        partition.queue().begin_letters(GROUP, None);
        partition.commit_all();
        partition.fail_over();
        let (mut index, end) = (LetterIndex::default(), log.len() as u64);
        index.follow(partition.queue(), GROUP, start..end);
        let own = (0..).zip(log).filter_map(|(letter, job)| Some((letter, (*job)?)));
        index.read(own.filter(|(letter, _)| *letter >= start), end);
        index.count_expired(partition.queue(), 0);
        index
    }

    proptest! {
        #[test]
        fn each_job_waits_once_until_it_is_closed(
            log in prop::collection::vec(prop::option::of(0..12_u64), 0..30),
            steps in prop::collection::vec(prop::collection::vec(0..12_u64, 0..3), 0..8),
        ) {
            let mut partition = TestPartition::new(|_| {});
            let mut model: BTreeSet<u64> = log.iter().flatten().copied().collect();
            for jobs in steps {
                let mut before = index(&mut partition, &log, 0);
                before.close(partition.queue(), &jobs, |_| Ok(())).unwrap();
                before.check_invariants();
                model.retain(|job| !jobs.contains(job));
                let after = index(&mut partition, &log, 0);
                prop_assert_eq!(&before.waiting, &after.waiting);
                prop_assert_eq!(&BTreeSet::from_iter(after.waiting.values().copied()), &model);
                prop_assert_eq!((after.waiting.len(), after.expired), (model.len(), 0));
            }
        }
    }

    #[test]
    fn only_waiting_letters_expire_and_are_reported_once() {
        let (mut partition, log) = (TestPartition::new(|_| {}), [Some(0), None, Some(1), Some(2)]);
        index(&mut partition, &log, 0).close(partition.queue(), &[1], |_| Ok(())).unwrap();
        for expected in [1, 0] {
            let mut index = index(&mut partition, &log, 3);
            assert_eq!(index.take_expired(partition.queue()).unwrap(), expected);
        }
    }

    #[test]
    fn at_the_limit_of_runs_the_oldest_letters_can_still_be_closed() {
        let jobs = 0..4 * REDRIVEN_RANGES_MAX as u64;
        let mut partition = TestPartition::new(|_| {});
        let mut index = index(&mut partition, &Vec::from_iter(jobs.clone().map(Some)), 0);
        let mut close = |job: &u64| index.close(partition.queue(), &[*job], |_| Ok(())).is_ok();
        let scattered = jobs.clone().skip(2).step_by(2);
        assert_eq!(scattered.filter(&mut close).count(), REDRIVEN_RANGES_MAX - 1);
        assert!(jobs.into_iter().all(|job| close(&job)));
    }
}
