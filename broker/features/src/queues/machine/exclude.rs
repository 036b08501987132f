//! Keeps the offsets that are not messages out of a queue's deliveries and counts: events that do
//! not match its filter, transaction markers and aborted records. An event that matches a
//! kept filter is a message too (ADR 99).
//!
//! The machine cannot read the log, so [`Queue::survey_request`] names what to read, and
//! [`Queue::surveyed`] takes the result. The queue *passes over* an excluded offset by finishing it.
//!
//! With a filter, a message is delivered only once it is surveyed, and the passing of all earlier
//! offsets is committed. So a new leader finds a worker's messages within `unacked_max` of the stored
//! state, and no later filter can bring back an event that a message has overtaken.

use std::ops::Range;
use std::time::Duration;

use highwater_filter::DeliveryFilter;

use super::queue::Queue;
use super::survey::{Exclusions, Tally};
use crate::cluster::KeptRanges;
use crate::replica::{OffsetSet, Visibility};

/// The shortest interval between entries that pass over offsets while no worker waits for that.
const IDLE_PASS_INTERVAL: Duration = Duration::from_millis(100);
/// A queue without a filter needs the survey only for its counts, so it leaves this many offsets to
/// the next report. Workers that keep up then cause no second read.
const UNFILTERED_LAG_MAX: u64 = 10_000;
/// It does so only for this long after a request, because retention may then delete the markers
/// before any worker passes them.
const UNFILTERED_LAG_TIME: Duration = Duration::from_secs(1);
/// A survey is far ahead of the deliveries beyond this many offsets.
const FAR_AHEAD_OFFSETS: u64 = 100_000;

/// A part of the log to examine, from its start for as far as one read reaches.
#[derive(Clone, Debug)]
pub(in crate::queues) struct SurveyRequest {
    pub(in crate::queues) offsets: Range<u64>,
    pub(in crate::queues) filter: Option<DeliveryFilter>,
    pub(in crate::queues) kept: KeptRanges,
    pub(in crate::queues) visibility: Visibility,
    /// See [`QueueState::has_always_held`](crate::replica::QueueState::has_always_held).
    pub(in crate::queues) has_always_held: bool,
}

impl SurveyRequest {
    /// Returns whether the event at `offset` is a message. `matches` applies a filter to it.
    pub(in crate::queues) fn is_message(
        &self,
        offset: u64,
        matches: impl Fn(&DeliveryFilter) -> bool,
    ) -> bool {
        self.kept.is_message(self.filter.as_ref(), offset, matches)
    }
}

impl Queue {
    pub(in crate::queues) fn has_filter(&self) -> bool {
        self.definition.kept.filters(self.definition.settings.filter.as_ref())
    }

    /// Returns the end of the readable offsets that may be excluded.
    fn survey_end(&self) -> u64 {
        match self.has_filter() {
            true => self.visible_end(),
            false => self.visible_end().min(self.context.log.markers_end_offset),
        }
    }

    /// Returns the first offset from `offset` on that is retained, and was never finished.
    fn next_open(&self, offset: u64) -> u64 {
        self.state.next_unpassed(offset.max(self.log_start()))
    }

    /// Returns whether the list may grow. Below the frontier, `unacked_max` limits it.
    fn may_list(&self) -> bool {
        !self.survey.is_full() || self.survey.listed_end() <= self.frontier
    }

    /// Returns the number of readable offsets that the survey has not counted.
    pub(in crate::queues) fn survey_lag(&self) -> u64 {
        self.survey_end().saturating_sub(self.next_open(self.survey.counted_end()))
    }

    /// Returns the number of offsets that count as ready, but may turn out to be excluded.
    pub(super) fn unexamined(&self) -> u64 {
        let unreadable = self.context.log.high_watermark.saturating_sub(self.visible_end());
        self.survey_lag() + if self.has_filter() { unreadable } else { 0 }
    }

    /// Returns whether the filter has been applied to everything that [`Self::progress`] lists.
    pub(in crate::queues) fn is_progress_surveyed(&self) -> bool {
        !self.has_filter() || self.next_open(self.survey.listed_end()) >= self.state.end_offset()
    }

    /// Returns what to read next, if anything.
    pub(in crate::queues) fn survey_request(&mut self) -> Option<SurveyRequest> {
        if self.is_moving() || self.survey.listed_end() >= self.survey_end() {
            return None;
        }
        // Expiry needs the counts of the deleted offsets, which the skip discards.
        self.expire_deleted();
        self.survey.skip_to(self.next_open(self.survey.listed_end()));
        let start =
            if self.may_list() { self.survey.listed_end() } else { self.survey.counted_end() };
        (start < self.survey_end()).then(|| self.request_for(start..self.survey_end()))
    }

    pub(super) fn request_for(&self, offsets: Range<u64>) -> SurveyRequest {
        SurveyRequest {
            offsets,
            filter: self.definition.settings.filter.clone(),
            kept: self.definition.kept.clone(),
            visibility: self.visibility(),
            has_always_held: self.state.has_always_held,
        }
    }

    /// Returns whether the survey should continue although no request waits for it.
    pub(in crate::queues) fn wants_survey(&mut self) -> bool {
        let lag_max = if self.workers_survey_until().is_some() { UNFILTERED_LAG_MAX } else { 0 };
        (self.has_filter() || self.survey_lag() > lag_max) && self.survey_request().is_some()
    }

    /// Returns when the survey stops leaving its lag to the workers, if it still does.
    fn workers_survey_until(&self) -> Option<Duration> {
        Some(self.requested_at? + UNFILTERED_LAG_TIME).filter(|at| *at > self.now())
    }

    pub(super) fn next_survey_at(&self) -> Option<Duration> {
        self.workers_survey_until().filter(|_| self.survey_lag() > 0)
    }

    /// Returns whether the survey continues within `offsets`, where no delivery needs it yet.
    pub(in crate::queues) fn is_survey_far_ahead_in(&mut self, offsets: &Range<u64>) -> bool {
        let far = self.next_open(self.frontier).saturating_add(FAR_AHEAD_OFFSETS)..offsets.end;
        !far.is_empty()
            && (!self.has_filter() || self.is_ready())
            && self.survey_request().is_some_and(|request| far.contains(&request.offsets.start))
    }

    /// Takes the excluded offsets from the start of `request` to `end`, unless it is out of date.
    pub(in crate::queues) fn surveyed(
        &mut self,
        request: &SurveyRequest,
        end: u64,
        found: Exclusions,
    ) {
        let start = request.offsets.start;
        let is_current = request.filter == self.definition.settings.filter
            && request.kept == self.definition.kept
            && request.visibility == self.visibility();
        if !is_current || self.is_moving() || end <= start {
            return;
        }
        if start == self.survey.listed_end() && self.may_list() {
            let mut open = self.state.unfinished(start..end);
            // A message that has failed or was reopened stays one, whatever the filter is now.
            self.state.failed().range(start..end).for_each(|(it, _)| open.remove(*it..it + 1));
            self.pending.remove_from(&mut open);
            self.writing.remove_from(&mut open);
            self.survey.list(end, found, &open);
            debug_assert!(self.spares_kept_messages(), "a kept message is filtered out (Q10)");
        } else if start == self.survey.counted_end() {
            self.survey.count(end, &found);
        }
        self.pass_when_due();
    }

    /// Returns whether no event is listed as filtered that was waiting when the queue got its first
    /// filter. For other kept filters, only a reader of the log can check that.
    pub(super) fn spares_kept_messages(&self) -> bool {
        self.definition.kept.unfiltered().all(|offsets| self.survey.listed_filtered(offsets) == 0)
    }

    /// Returns the offset from which the filter holds messages back.
    pub(super) fn cleared_end(&self) -> u64 {
        let surveyed = self.has_filter().then(|| self.next_open(self.survey.listed_end()));
        self.first_passing().into_iter().chain(surveyed).min().unwrap_or(u64::MAX)
    }

    /// Returns whether the filter lets a ready message be delivered.
    pub(super) fn is_cleared(&self, offset: u64) -> bool {
        offset < self.cleared_end() && !self.survey.excluded().contains(offset)
    }

    /// Returns the first offset whose passing is not committed yet.
    pub(super) fn first_passing(&self) -> Option<u64> {
        self.pending.passed.first().into_iter().chain(self.writing.passed.first()).min()
    }

    /// Returns whether a worker that the leader does not know may hold an offset after the frontier.
    pub(super) fn is_frontier_withheld(&self) -> bool {
        self.grace.offsets.end() > self.frontier
    }

    /// Passes over the excluded offsets that precede the first message after the frontier.
    pub(in crate::queues) fn pass_excluded(&mut self) {
        self.pass_admitted();
        self.admit_listed(0, u64::MAX);
    }

    /// Does so at a limited rate, so that a queue without workers does not hold back retention.
    pub(super) fn pass_when_due(&mut self) {
        self.pass_admitted();
        let is_urgent = self.survey.is_full() || self.survey.has_lost();
        if self.next_pass_at().is_some_and(|at| at <= self.now() || is_urgent) {
            self.admit_listed(0, u64::MAX);
            self.pass_at = self.now() + IDLE_PASS_INTERVAL;
        }
    }

    pub(super) fn next_pass_at(&self) -> Option<Duration> {
        let is_wanted = self.survey.excluded().contains(self.frontier)
            && !self.is_frontier_withheld()
            && !self.context.is_handed_off
            && !self.context.is_stopping;
        is_wanted.then_some(self.pass_at)
    }

    /// Passes over the excluded offsets below the frontier, as after a change of the filter. Those
    /// that a worker may hold stay listed.
    pub(super) fn pass_admitted(&mut self) {
        let excluded: Vec<_> = self.survey.excluded().within(0..self.frontier).collect();
        for range in excluded {
            let mut free = self.unclaimed(range.clone());
            self.grace.offsets.within(range).for_each(|it| free.remove(it));
            free.ranges().for_each(|it| self.pass(it));
        }
    }

    /// Moves the frontier past up to `count` messages before `end`, and passes over the excluded
    /// offsets around them. Returns whether it moved.
    pub(super) fn admit_listed(&mut self, mut count: u64, end: u64) -> bool {
        let (start, end) = (self.frontier, end.min(self.survey.listed_end()));
        while self.frontier < end && !self.is_frontier_withheld() {
            let next = self.survey.excluded().within(self.frontier..end).next().unwrap_or(end..end);
            let admitted = count.min(next.start - self.frontier);
            count -= admitted;
            self.advance_frontier(self.frontier + admitted);
            if self.frontier < next.start || next.is_empty() {
                break;
            }
            self.pass(next);
        }
        self.frontier > start
    }

    /// Moves the frontier to `end` if there is room for the messages before it, however many
    /// excluded offsets lie between them.
    pub(super) fn admit_all_listed(&mut self, end: u64) {
        let ahead = OffsetSet::from(self.frontier..end);
        if ahead.len() - self.survey.tally(&ahead).total() <= self.room() {
            self.admit_listed(self.room(), end);
        }
    }

    fn pass(&mut self, offsets: Range<u64>) {
        let passed = self.abandon(offsets);
        self.finish_unread(&passed);
        self.pending.has_gaps |= !self.has_filter();
    }

    /// Finishes unclaimed offsets, and counts those that are excluded.
    pub(super) fn finish_unread(&mut self, offsets: &OffsetSet) {
        debug_assert!(!self.has_lock_on(offsets), "a locked message is finished unread");
        self.count_excluded(self.survey.tally(offsets));
        for range in offsets.ranges() {
            self.survey.forget(range.clone());
            if self.has_filter() {
                self.pending.passed.insert(range.clone());
            }
            self.pending.acknowledged.insert(range);
        }
    }

    /// Expires unclaimed offsets. The excluded ones are no loss, and keep their own counts.
    pub(super) fn expire(&mut self, offsets: &OffsetSet) {
        debug_assert!(!self.has_lock_on(offsets), "a locked message expires");
        debug_assert!(offsets.end() <= self.log_start(), "a retained message expires");
        let tally = Tally { compacted: 0, lost: 0, ..self.survey.tally(offsets) };
        self.pending.expired_excluded += self.count_excluded(tally);
        self.count_lost(offsets.len() - tally.total());
        for range in offsets.ranges() {
            self.survey.forget(range.clone());
            self.pending.expired.insert(range);
        }
    }

    fn has_lock_on(&self, offsets: &OffsetSet) -> bool {
        offsets.ranges().any(|range| self.locks.range(range).next().is_some())
    }

    /// Adds to the next entry's counts, and returns by how much.
    fn count_excluded(&mut self, tally: Tally) -> u64 {
        self.pending.excluded = self.pending.excluded + tally;
        self.count_lost(tally.lost);
        tally.total()
    }

    /// Counts the excluded offsets that the committed state has as unfinished.
    pub(super) fn unfinished_excluded(&self) -> Tally {
        let finishing = self.pending.excluded + self.writing.excluded;
        match self.survey.is_empty() {
            true => finishing,
            false => finishing + self.survey.tally(&self.unclaimed(0..self.survey.counted_end())),
        }
    }
}
