//! Fails the pending schedules of deleted topics, which would otherwise count as pending for up to
//! a year, and erases the events of their failed ones. Timers have no topics, so finding them takes
//! a paced sweep over all pending and failed records.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::v1::ScheduleState;

use super::Machine;
use crate::cluster::SharedView;
use crate::error::BrokerError;
use crate::schedules::index::{Index, Timer};
use crate::schedules::store::Entry;

/// The error of a schedule that has lost its topic.
pub(super) const TOPIC_DELETED: &str = "the topic was deleted";

/// A sweep reads at most this many records in each interval.
const SWEPT_MAX: usize = 200;
const SWEEP_INTERVAL: Duration = Duration::from_millis(50);

/// Decides when to sweep.
#[derive(Default)]
pub(super) struct OrphanSweep {
    /// The names of the topics that may have pending or failed schedules, by ID.
    topics: BTreeMap<String, String>,
    /// The metadata index at which all of them were known to exist.
    checked_at: Option<u64>,
    /// Where a running sweep continues, and at which monotonic time.
    next: Option<(Timer, Duration)>,
}

impl OrphanSweep {
    pub(super) fn watch(&mut self, topic_id: &str, name: &str) {
        if !self.topics.contains_key(topic_id) {
            self.topics.insert(topic_id.to_owned(), name.to_owned());
            self.checked_at = None;
        }
    }

    /// Starts a sweep if a watched topic was deleted.
    pub(super) fn check(&mut self, view: &SharedView) {
        if self.checked_at.replace(view.metadata_index) == Some(view.metadata_index) {
            return;
        }
        let watched = self.topics.len();
        self.topics
            .retain(|id, name| view.topics.get(name.as_str()).is_some_and(|it| it.id == *id));
        if self.topics.len() < watched {
            self.next = Some((Timer::MIN, Duration::ZERO));
        }
    }

    /// Returns the monotonic time of the next step, if a sweep is running.
    pub(super) fn deadline(&self) -> Option<Duration> {
        self.next.map(|(_, at)| at)
    }
}

impl Machine {
    /// Whether a schedule has lost its topic, but is not stored as failed yet.
    pub(super) fn is_orphan(&self, entry: &Entry) -> bool {
        entry.schedule.state() == ScheduleState::Scheduled && self.topic_of(entry).is_none()
    }

    pub(super) fn sweep_orphans(&mut self) -> Result<(), BrokerError> {
        let now = self.now.monotonic;
        let Some((mut from, _)) = self.orphans.next.take_if(|(_, at)| *at <= now) else {
            return Ok(());
        };
        for _ in 0..SWEPT_MAX {
            let Index { pending, failed, .. } = &self.store.index;
            let next = [pending, failed].map(|timers| timers.iter_from(from).next());
            let Some(timer) = next.into_iter().flatten().min() else { return Ok(()) };
            if !self.may_read() {
                break;
            }
            from = Timer { offset: timer.offset + 1, ..timer };
            let mut entry = self.store.read(timer)?;
            if self.is_orphan(&entry) && !self.publishing.contains(&timer) {
                self.unroute(timer);
                self.fail(entry, TOPIC_DELETED.to_owned());
            } else if entry.schedule.state() == ScheduleState::Failed
                && self.topic_of(&entry).is_none()
                && entry.schedule.record.take().is_some()
            {
                self.put(entry);
            }
        }
        self.orphans.next = Some((from, now + SWEEP_INTERVAL));
        Ok(())
    }
}
