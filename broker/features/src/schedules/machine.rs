//! The state machine of one partition's schedules. It has no clock, runtime or node, and reads
//! records through [`Log`].
//!
//! [`requests`] creates, cancels and lists schedules, and [`publishing`] hands them to the relay.
//! [`declaring`] stores recurring ones, and [`recurring`] moves them to their next occurrence.
//!
//! An iteration is [`Machine::begin_iteration`], any requests and outcomes, [`Machine::tick`] and
//! [`Machine::take_output`]. Its records must be committed before its responses are sent, and
//! before the next call. After an error from anything but a request, the machine must be dropped.

mod declaring;
mod orphans;
mod publishing;
mod recurring;
mod requests;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::{ScheduleProducerRecord, ScheduleRouteRecord};
use highwater_wire::v1::ScheduleState;

use self::orphans::OrphanSweep;
use super::index::{Index, Timer};
use super::sorted_set::SortedSet;
use super::store::{Decoded, Entry, Log, Store};
use crate::cluster::{GroupId, SharedView, TopicView};
use crate::coordinator::{EncodedRecord, Now, StoredRecord};
use crate::error::BrokerError;
use crate::metrics::{ScheduleCounts, ScheduleFigures};
use crate::relay::{Relay, Route};

/// An iteration starts no further work once it has read this much, so that requests get their turn.
const ITERATION_READ_BYTES: usize = 8 << 20;
/// Tombstones wait this long for each other, so that they share a write.
const EXPIRY_DELAY_MS: i64 = 1_000;
/// The most schedules of each kind that expire in one iteration.
const EXPIRIES_MAX: usize = 1_000;

/// The limits of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The most pending and failed schedules. As many finished ones are remembered.
    pub(super) schedules_max: usize,
    /// The most of those that recur.
    pub(super) recurring_max: usize,
    /// How long a failed schedule is listed.
    pub(super) failed_retention_ms: i64,
    /// How long a published or cancelled schedule is remembered, to recognise retries.
    pub(super) finished_retention_ms: i64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            schedules_max: 1_000_000,
            recurring_max: 10_000,
            failed_retention_ms: 24 * 3_600_000,
            finished_retention_ms: 5 * 60_000,
        }
    }
}

/// The result of one iteration.
#[derive(Debug, Default)]
pub(super) struct Output {
    pub(super) records: Vec<EncodedRecord>,
    /// The offset that the first record must get.
    pub(super) base_offset: u64,
    pub(super) counts: ScheduleCounts,
    /// The topic and the cause of one of the iteration's failed schedules.
    pub(super) failure: Option<(String, String)>,
}

/// Invariant: every pending timer below `routed_until` is in `waiting`, `publishing` or `held`.
pub(super) struct Machine {
    limits: Limits,
    /// Whether no schedule is routed. Intents that are already stored are still published.
    pub(super) is_paused: bool,
    /// Whether recurring schedules wait, because they would use up the disk's reserve.
    pub(super) is_disk_full: bool,
    store: Store,
    relay: Relay<Timer>,
    producer: Option<ScheduleProducerRecord>,
    /// The leader epoch of the partition's last recovery. A recovery may rewind the routes, so
    /// their sequence numbers need a new producer ID.
    recovery_epoch: u64,
    required_metadata_index: u64,

    routed_until: Timer,
    /// The monotonic time at which the routing window ends, and how many more timers it admits.
    routing_window: (Duration, usize),
    /// The schedules that are nearly due, by target. No set is empty.
    waiting: BTreeMap<GroupId, SortedSet<Timer>>,
    /// The schedules in the relay's intents.
    publishing: BTreeSet<Timer>,
    /// Those of them that recur, and that a request waits to change.
    contended: BTreeSet<Timer>,
    /// The occurrences that are not routed before `held_until`, on the monotonic clock.
    held: BTreeSet<Timer>,
    held_until: Duration,
    /// The size of the batch in flight to each target.
    in_flight: BTreeMap<GroupId, usize>,
    /// The metadata index at which all routes' targets were last known to exist.
    routes_checked_at: u64,
    orphans: OrphanSweep,

    now: Now,
    view: Arc<SharedView>,
    /// Whether the wall clock has jumped recently.
    is_suspended: bool,
    output: Output,
}

impl Machine {
    pub(super) fn new(limits: Limits, log: Box<dyn Log>, recovery_epoch: u64) -> Self {
        Self {
            limits,
            is_paused: false,
            is_disk_full: false,
            store: Store::new(log),
            relay: Relay::default(),
            producer: None,
            recovery_epoch,
            required_metadata_index: 0,
            routed_until: Timer::MIN,
            routing_window: (Duration::ZERO, 0),
            waiting: BTreeMap::new(),
            publishing: BTreeSet::new(),
            contended: BTreeSet::new(),
            held: BTreeSet::new(),
            held_until: Duration::ZERO,
            in_flight: BTreeMap::new(),
            routes_checked_at: 0,
            orphans: OrphanSweep::default(),
            now: Now::default(),
            view: Arc::default(),
            is_suspended: false,
            output: Output::default(),
        }
    }

    /// Applies a stored record. Records arrive in log order.
    pub(super) fn restore(&mut self, record: StoredRecord) -> Result<(), BrokerError> {
        let offset = record.offset;
        match Decoded::new(record)? {
            Decoded::Leadership => {}
            Decoded::Schedule(id, Some(record)) => {
                self.require_metadata(record.metadata_index);
                if let Some(schedule) = record.schedule.as_ref().filter(|it| it.record.is_some()) {
                    self.orphans.watch(&record.topic_id, &schedule.topic);
                }
                self.store.index.insert(&id, offset, &record);
            }
            Decoded::Schedule(id, None) => self.store.index.remove(&id),
            Decoded::Producer(producer) => self.producer = producer,
            Decoded::Route(target, Some(route)) => {
                let ScheduleRouteRecord { producer_id, first_sequence, intent, metadata_index } =
                    route;
                self.require_metadata(metadata_index);
                let intent = intent.into_iter().map(Timer::from).collect();
                self.relay.restore(target, Route { producer_id, first_sequence, intent });
            }
            Decoded::Route(target, None) => _ = self.relay.remove(target),
        }
        Ok(())
    }

    fn require_metadata(&mut self, index: u64) {
        self.required_metadata_index = self.required_metadata_index.max(index);
    }

    /// Returns the metadata index below which the restored schedules' topics may seem deleted.
    pub(super) fn required_metadata_index(&self) -> u64 {
        self.required_metadata_index
    }

    /// Completes loading. `log_end` is the offset after the last restored record.
    pub(super) fn start(&mut self, log_end: u64) {
        self.store.start(log_end);
        let intents = self.relay.routes().flat_map(|(_, route)| &route.intent);
        self.publishing = intents.copied().collect();
    }

    /// Sets the time and the cluster view for one iteration.
    pub(super) fn begin_iteration(&mut self, now: Now, view: Arc<SharedView>, is_suspended: bool) {
        self.orphans.check(&view);
        (self.now, self.view, self.is_suspended) = (now, view, is_suspended);
    }

    /// Does the work that is due.
    pub(super) fn tick(&mut self) -> Result<(), BrokerError> {
        self.resolve_routes()?;
        if !self.is_suspended {
            self.release_held()?;
            self.route_due()?;
            self.begin_intents()?;
            self.sweep_orphans()?;
            self.expire(|index| &index.finished, self.limits.finished_retention_ms)?;
            self.expire(|index| &index.failed, self.limits.failed_retention_ms)?;
        }
        Ok(())
    }

    /// Returns the monotonic time by which the next iteration must begin, if any.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let Limits { failed_retention_ms, finished_retention_ms, .. } = self.limits;
        let index = &self.store.index;
        let ended =
            [(&index.finished, finished_retention_ms), (&index.failed, failed_retention_ms)];
        let expiries = ended.into_iter().filter_map(|(timers, retention_ms)| {
            let ended_at_ms = timers.first()?.time_ms;
            Some(self.monotonic_at(ended_at_ms.saturating_add(retention_ms + EXPIRY_DELAY_MS)))
        });
        let deadlines = expiries.chain(self.publishing_deadline()).chain(self.orphans.deadline());
        deadlines.chain(self.release_deadline()).min().filter(|_| !self.is_suspended)
    }

    pub(super) fn take_output(&mut self) -> Output {
        let (base_offset, records) = self.store.take_records();
        Output { records, base_offset, ..std::mem::take(&mut self.output) }
    }

    pub(super) fn figures(&self) -> ScheduleFigures {
        let Index { pending, failed, .. } = &self.store.index;
        let overdue_ms =
            pending.first().map_or(0, |it| self.now.wall_ms.saturating_sub(it.time_ms));
        ScheduleFigures {
            pending: pending.len() as u64,
            failed: failed.len() as u64,
            overdue: Duration::from_millis(overdue_ms.try_into().unwrap_or(0)),
        }
    }

    /// Returns the index, and the offset up to which it covers the log.
    #[cfg(test)]
    pub(super) fn index(&self) -> (&Index, u64) {
        (&self.store.index, self.store.next_offset())
    }

    /// Panics if the machine violates an invariant after an iteration.
    #[cfg(test)]
    pub(super) fn check_invariants(&self) {
        self.store.index.check_invariants();
        let intents = self.relay.routes().flat_map(|(_, route)| &route.intent);
        assert_eq!(self.publishing, intents.copied().collect());
        assert!(self.contended.is_subset(&self.publishing));
        assert!(self.waiting.values().all(|timers| timers.len() > 0));

        let pending = &self.store.index.pending;
        let mut routed = self.publishing.clone();
        let waiting = self.waiting.values().flat_map(|timers| timers.iter_from(Timer::MIN));
        for timer in waiting.chain(self.held.iter().copied()) {
            assert!(pending.contains(timer), "{timer:?} is routed, but not pending");
            assert!(routed.insert(timer), "{timer:?} is routed twice");
        }
        for timer in pending.iter_from(Timer::MIN).take_while(|timer| *timer < self.routed_until) {
            assert!(routed.contains(&timer), "{timer:?} would never be published");
        }
    }

    /// Converts a wall time to the monotonic clock. A time in the past becomes now.
    fn monotonic_at(&self, wall_ms: i64) -> Duration {
        let remaining_ms = wall_ms.saturating_sub(self.now.wall_ms).try_into().unwrap_or(0);
        self.now.monotonic.saturating_add(Duration::from_millis(remaining_ms))
    }

    /// Returns a schedule's topic, unless that was deleted.
    fn topic_of(&self, entry: &Entry) -> Option<&Arc<TopicView>> {
        self.view.topics.get(&entry.schedule.topic).filter(|topic| topic.id == entry.topic_id)
    }

    fn may_read(&self) -> bool {
        self.store.bytes_read < ITERATION_READ_BYTES
    }

    fn put(&mut self, entry: Entry) -> Timer {
        self.store.put(entry, self.view.metadata_index, self.now.wall_ms)
    }

    /// Stores a schedule as published or cancelled, without its record.
    fn finish(&mut self, mut entry: Entry, state: ScheduleState) {
        entry.schedule.set_state(state);
        entry.schedule.record = None;
        self.put(entry);
    }

    /// Stores a schedule as failed. It keeps its record, so that a user can still retrieve it, unless
    /// the user has deleted its topic.
    fn fail(&mut self, mut entry: Entry, why: String) {
        if self.topic_of(&entry).is_none() {
            entry.schedule.record = None;
        }
        self.output.counts.failed += 1;
        self.output.failure = Some((entry.schedule.topic.clone(), why.clone()));
        entry.schedule.set_state(ScheduleState::Failed);
        entry.schedule.error = why;
        self.put(entry);
    }

    /// Deletes the schedules that ended more than `retention_ms` ago, or exceed the limit.
    fn expire(
        &mut self,
        timers: fn(&Index) -> &SortedSet<Timer>,
        retention_ms: i64,
    ) -> Result<(), BrokerError> {
        let mut ended_by_ms = self.now.wall_ms.saturating_sub(retention_ms + EXPIRY_DELAY_MS);
        for _ in 0..EXPIRIES_MAX {
            let timers = timers(&self.store.index);
            let is_full = timers.len() > self.limits.schedules_max;
            let expired = timers.first().filter(|it| is_full || it.time_ms <= ended_by_ms);
            let Some(timer) = expired.filter(|_| self.may_read()) else { break };
            let entry = self.store.read(timer)?;
            self.store.delete(&entry);
            ended_by_ms = self.now.wall_ms.saturating_sub(retention_ms);
        }
        Ok(())
    }
}
