//! Moves a recurring schedule from one occurrence to the next (ADR 50).
//!
//! It is an ordinary schedule whose completion stores it again with its next time. One record thus
//! ends an occurrence and creates the next, and no crash can separate the two.

use std::time::Duration;

use highwater_wire::v1::{self, ScheduleState};

use super::Machine;
use crate::error::BrokerError;
use crate::schedules::index::Timer;
use crate::schedules::store::Entry;
use crate::schedules::timetable::Timetable;

/// How long occurrences are held: several times the backoff of a request that is retried.
const HOLD: Duration = Duration::from_secs(1);

impl Machine {
    /// Stores that a schedule's record is in its topic.
    pub(super) fn complete(&mut self, mut entry: Entry, is_contended: bool) {
        let Some(recurring) = &mut entry.recurring else {
            return self.finish(entry, ScheduleState::Published);
        };
        let at_ms = entry.schedule.at_ms;
        (recurring.last_at_ms, recurring.missed_since_ms) = (Some(at_ms), None);
        let next = Timetable::of(recurring).and_then(|timetable| {
            let next_ms = timetable.successor(at_ms, recurring.utc_offset_s)?;
            Some((next_ms, timetable.utc_offset_s(next_ms)))
        });
        let Some(next) = next else {
            return self.fail(entry, "the rule has no further occurrence".to_owned());
        };
        (entry.schedule.at_ms, recurring.utc_offset_s) = next;
        let timer = self.put(entry.clone());
        // A schedule that is catching up would enter its next intent before the request is retried.
        if is_contended {
            self.hold(timer);
        }
        self.route_if_passed(timer, entry);
    }

    /// Returns the error with which a change is retried until an occurrence has been published.
    pub(super) fn wait_for_occurrence(&mut self, timer: Timer, id: &str) -> BrokerError {
        self.contended.insert(timer);
        BrokerError::NotReady {
            why: format!("an occurrence of schedule '{id}' is being published"),
        }
    }

    pub(super) fn hold(&mut self, timer: Timer) {
        if self.held.is_empty() {
            self.held_until = self.now.monotonic + HOLD;
        }
        self.held.insert(timer);
    }

    pub(super) fn release_deadline(&self) -> Option<Duration> {
        (!self.held.is_empty()).then_some(self.held_until)
    }

    pub(super) fn release_held(&mut self) -> Result<(), BrokerError> {
        if self.is_disk_full {
            self.held_until = self.now.monotonic + HOLD;
        }
        while self.held_until <= self.now.monotonic
            && self.may_read()
            && let Some(timer) = self.held.pop_first()
        {
            let entry = self.store.read(timer)?;
            self.route_if_passed(timer, entry);
        }
        Ok(())
    }
}

/// Moves a recurring schedule past the occurrences that are too late, except for the last one that
/// is due. Returns whether it has moved.
pub(super) fn skip_missed(entry: &mut Entry, now_ms: i64) -> bool {
    let (Some(recurring), at_ms) = (&mut entry.recurring, entry.schedule.at_ms) else {
        return false;
    };
    let catch_up_ms = recurring.recurrence.as_ref().map_or(0, v1::Recurrence::catch_up_ms);
    let oldest_ms = now_ms.saturating_sub_unsigned(catch_up_ms);
    let is_due = |ms: &i64| *ms <= now_ms;
    if at_ms < oldest_ms
        && let Some(timetable) = Timetable::of(recurring)
        && let Some(next_ms) = timetable.successor(at_ms, recurring.utc_offset_s).filter(is_due)
    {
        let recent_ms = timetable.next_after(oldest_ms.max(next_ms) - 1).filter(is_due);
        entry.schedule.at_ms = recent_ms.unwrap_or_else(|| timetable.last_until(next_ms, now_ms));
        recurring.utc_offset_s = timetable.utc_offset_s(entry.schedule.at_ms);
        recurring.missed_since_ms.get_or_insert(at_ms);
        return true;
    }
    false
}

/// Returns the ID and the status of a schedule in `state`, if it recurs.
pub(super) fn status(
    entry: &Entry,
    state: ScheduleState,
) -> Option<(String, v1::RecurrenceStatus)> {
    let recurring = entry.recurring.as_ref()?;
    let is_pending = matches!(state, ScheduleState::Scheduled | ScheduleState::Publishing);
    let timetable = Timetable::of(recurring).filter(|_| is_pending);
    let upcoming = timetable.map(|it| it.upcoming(entry.schedule.at_ms, recurring.utc_offset_s));
    let status = v1::RecurrenceStatus {
        recurrence: recurring.recurrence.clone(),
        next_at_ms: upcoming.unwrap_or_default(),
        last_at_ms: recurring.last_at_ms,
    };
    Some((entry.schedule.id.clone(), status))
}
