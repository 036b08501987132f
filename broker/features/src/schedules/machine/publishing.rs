//! Moves due schedules into their topics, in three steps.
//!
//! 1. *Routing* reads a schedule's record shortly before its time, and queues it for its target.
//!    An unavailable target therefore delays no other.
//! 2. Once the target's route is idle, the first queued schedules become its *intent*.
//! 3. The intent's batch is sent when its last schedule is due.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::Compression;
use highwater_wire::internal::{ScheduleProducerRecord, ScheduleRouteRecord};
use highwater_wire::partitioner::partition_for_key;
use highwater_wire::schedule::series_of;
use prost::Message;

use super::Machine;
use super::orphans::TOPIC_DELETED;
use super::recurring::skip_missed;
use crate::cluster::GroupId;
use crate::cluster::topic_config::TopicConfig;
use crate::coordinator::Now;
use crate::error::BrokerError;
use crate::relay::{INTENT_BYTES_MAX, INTENT_RECORDS_MAX, Outcome, Progress, Route};
use crate::schedules::index::Timer;
use crate::schedules::store::Entry;
use crate::schedules::validation::TopicRules;

/// How long before its time a schedule may enter an intent, so that only the target's commit
/// remains to be done when it is due.
const LEAD_MS: i64 = 500;
/// The most by which an intent's first schedule is delayed, so that later ones share its batch.
const LINGER_MS: i64 = 5;
/// At most this many schedules are routed in each window, which bounds the rate after an outage.
const ROUTED_PER_WINDOW_MAX: usize = 1_000;
const ROUTING_WINDOW: Duration = Duration::from_millis(50);
/// No further batch is sent while this many bytes are in flight.
const IN_FLIGHT_BYTES_MAX: usize = 16 << 20;

impl Machine {
    /// Whether [`Self::set_producer_id`] must be called before anything can be published.
    pub(in crate::schedules) fn needs_producer_id(&self) -> bool {
        self.producer_id().is_none()
    }

    pub(in crate::schedules) fn set_producer_id(&mut self, producer_id: i64) {
        let producer = ScheduleProducerRecord { producer_id, recovery_epoch: self.recovery_epoch };
        self.store.put_producer(producer);
        self.producer = Some(producer);
    }

    fn producer_id(&self) -> Option<i64> {
        let current = self.producer.filter(|it| it.recovery_epoch >= self.recovery_epoch);
        current.map(|it| it.producer_id)
    }

    fn is_near(&self, timer: Timer) -> bool {
        timer.time_ms <= self.now.wall_ms.saturating_add(LEAD_MS)
    }

    fn next_to_route(&self) -> Option<Timer> {
        self.store.index.pending.iter_from(self.routed_until).next().filter(|_| !self.is_paused)
    }

    pub(super) fn route_due(&mut self) -> Result<(), BrokerError> {
        if self.now.monotonic >= self.routing_window.0 {
            self.routing_window = (self.now.monotonic + ROUTING_WINDOW, ROUTED_PER_WINDOW_MAX);
        }
        while self.routing_window.1 > 0
            && self.may_read()
            && let Some(timer) = self.next_to_route().filter(|it| self.is_near(*it))
        {
            self.routing_window.1 -= 1;
            self.routed_until = Timer { offset: timer.offset + 1, ..timer };
            if !self.publishing.contains(&timer) {
                let entry = self.store.read(timer)?;
                self.route(timer, entry);
            }
        }
        Ok(())
    }

    /// Queues a schedule for its target. The partition is chosen only now, so that a key's records
    /// stay together after partitions were added.
    pub(super) fn route(&mut self, timer: Timer, entry: Entry) {
        if self.held.contains(&timer) || (self.is_disk_full && entry.recurring.is_some()) {
            return self.hold(timer);
        }
        let schedule = &entry.schedule;
        let target = self.topic_of(&entry).and_then(|topic| {
            let key = schedule.record.as_ref().and_then(|record| record.key.as_deref());
            let key = key.unwrap_or(series_of(&schedule.id).as_bytes());
            let partitions = u32::try_from(topic.partitions.len()).ok()?;
            let partition =
                schedule.partition.unwrap_or_else(|| partition_for_key(key, partitions));
            topic.partitions.get(partition as usize).map(|it| it.group)
        });
        match target {
            Some(target) => self.waiting.entry(target).or_default().insert(timer),
            None => self.fail(entry, TOPIC_DELETED.to_owned()),
        }
    }

    /// Routes a new timer if [`Self::route_due`] has already passed it.
    pub(super) fn route_if_passed(&mut self, timer: Timer, entry: Entry) {
        if timer < self.routed_until {
            self.route(timer, entry);
        }
    }

    /// Removes a schedule from its target's queue, if it is in one.
    pub(super) fn unroute(&mut self, timer: Timer) {
        self.held.remove(&timer);
        if timer < self.routed_until {
            self.waiting.retain(|_, timers| !timers.remove(timer) || timers.len() > 0);
        }
    }

    /// Returns the first queued schedule of each target whose route is idle.
    fn next_for_idle_targets(&self) -> impl Iterator<Item = (Timer, GroupId)> {
        let idle = self.waiting.iter().filter(|(target, _)| self.relay.is_idle(**target));
        idle.filter_map(|(target, timers)| Some((timers.first()?, *target)))
    }

    pub(super) fn begin_intents(&mut self) -> Result<(), BrokerError> {
        let Some(producer_id) = self.producer_id() else { return Ok(()) };
        let mut ready: Vec<_> =
            self.next_for_idle_targets().filter(|(first, _)| self.is_near(*first)).collect();
        ready.sort_unstable();
        for (first, target) in ready {
            let until_ms = first.time_ms.saturating_add(LINGER_MS).max(self.now.wall_ms);
            let intent = self.take_waiting(target, until_ms)?;
            if !intent.is_empty() {
                self.publishing.extend(&intent);
                self.relay.begin(target, producer_id, intent);
                self.put_route(target);
            }
        }
        Ok(())
    }

    /// Takes one batch of a target's schedules that are due by `until_ms`, and fails those that the
    /// topic no longer accepts.
    fn take_waiting(&mut self, target: GroupId, until_ms: i64) -> Result<Vec<Timer>, BrokerError> {
        let Some(mut timers) = self.waiting.remove(&target) else { return Ok(Vec::new()) };
        let rules = self.view.topics.locate(target).map(|(topic, ..)| TopicRules::new(topic));
        let (mut intent, mut bytes) = (Vec::new(), 0);
        for _ in 0..INTENT_RECORDS_MAX {
            let due = timers.first().filter(|it| it.time_ms <= until_ms && self.may_read());
            let Some(timer) = due else { break };
            let mut entry = self.store.read(timer)?;
            let has_skipped = skip_missed(&mut entry, self.now.wall_ms);
            let record = entry.due_record();
            let record = record.as_deref();
            bytes += record.map_or(0, Message::encoded_len);
            if bytes > INTENT_BYTES_MAX && !intent.is_empty() {
                break;
            }
            timers.remove(timer);
            match rules.as_ref().map(|rules| rules.check(record, timer.time_ms)) {
                Some(Ok(())) if has_skipped => {
                    self.output.counts.skips += 1;
                    intent.push(self.put(entry));
                }
                Some(Ok(())) => intent.push(timer),
                Some(Err(error)) => self.fail(entry, error.to_string()),
                None => self.fail(entry, TOPIC_DELETED.to_owned()),
            }
        }
        if timers.len() > 0 {
            self.waiting.insert(target, timers);
        }
        // Skipping moves a schedule to a later time.
        intent.sort_unstable();
        Ok(intent)
    }

    fn put_route(&mut self, target: GroupId) {
        let route = self.relay.route(target).map(|route| ScheduleRouteRecord {
            producer_id: route.producer_id,
            first_sequence: route.first_sequence,
            intent: route.intent.iter().copied().map(Into::into).collect(),
            metadata_index: self.view.metadata_index,
        });
        self.store.put_route(target, route);
    }

    /// Whether an earlier leader stored only part of this intent's completion. Nothing else
    /// replaces the records of an intent.
    fn is_partly_completed(&self, route: &Route<Timer>) -> bool {
        route.intent.first().is_some_and(|first| !self.store.index.pending.contains(*first))
    }

    /// Ends the intents that need no further attempt, and forgets deleted targets.
    pub(super) fn resolve_routes(&mut self) -> Result<(), BrokerError> {
        let view = Arc::clone(&self.view);
        if view.metadata_index != self.routes_checked_at {
            self.routes_checked_at = view.metadata_index;
            let targets = self.relay.routes().map(|(target, _)| target);
            let deleted: Vec<_> = targets.filter(|it| view.topics.locate(*it).is_none()).collect();
            for target in deleted {
                for timer in self.relay.remove(target) {
                    if let Some(entry) = self.take_publishing(timer)? {
                        self.fail(entry, TOPIC_DELETED.to_owned());
                    }
                }
                self.put_route(target);
            }
        }
        let completed = self.relay.unsent().filter(|(_, route, _)| self.is_partly_completed(route));
        for target in completed.map(|(target, ..)| target).collect::<Vec<_>>() {
            self.finish_attempt(target, Outcome::Committed)?;
        }
        Ok(())
    }

    /// Returns the record of a schedule whose intent has ended, unless that is already stored.
    fn take_publishing(&mut self, timer: Timer) -> Result<Option<Entry>, BrokerError> {
        self.publishing.remove(&timer);
        self.contended.remove(&timer);
        self.store.index.pending.contains(timer).then(|| self.store.read(timer)).transpose()
    }

    /// Returns when the intents that are not in flight can be sent, on the monotonic clock.
    fn send_times(&self) -> impl Iterator<Item = (Duration, GroupId)> {
        let has_room = self.in_flight.values().sum::<usize>() < IN_FLIGHT_BYTES_MAX;
        let unsent = self.relay.unsent().filter(move |_| has_room);
        unsent.filter_map(|(target, route, backoff_end)| {
            Some((self.monotonic_at(route.intent.last()?.time_ms).max(backoff_end), target))
        })
    }

    /// Returns the batches to send now. Each must get a call of [`Self::finish_attempt`]. Call it
    /// only while all records of the machine are committed.
    pub(in crate::schedules) fn take_batches(
        &mut self,
        now: Now,
        is_suspended: bool,
    ) -> Result<Vec<(GroupId, Bytes)>, BrokerError> {
        (self.now, self.is_suspended) = (now, is_suspended);
        let is_due = |(at, _): &(Duration, GroupId)| *at <= now.monotonic && !is_suspended;
        let due: Vec<_> = self.send_times().filter(is_due).collect();
        let (mut batches, mut bytes) = (Vec::new(), self.in_flight.values().sum::<usize>());
        for (_, target) in due {
            let route = self.relay.route(target).filter(|it| !self.is_partly_completed(it));
            let Some(route) = route.filter(|_| bytes < IN_FLIGHT_BYTES_MAX) else { continue };
            let topic = self.view.topics.locate(target);
            let codec = topic.and_then(|(topic, ..)| TopicConfig::read(&topic.config).compression);
            let mut builder = route.batch_builder(codec.unwrap_or(Compression::None));
            for timer in &route.intent {
                let entry = self.store.read(*timer)?;
                entry.due_record().unwrap_or_default().push_to(&mut builder, now.wall_ms)?;
            }
            let batch = builder.build()?;
            bytes += batch.len();
            self.in_flight.insert(target, batch.len());
            self.relay.start_attempt(target);
            batches.push((target, batch));
        }
        Ok(batches)
    }

    pub(in crate::schedules) fn finish_attempt(
        &mut self,
        target: GroupId,
        outcome: Outcome,
    ) -> Result<(), BrokerError> {
        self.in_flight.remove(&target);
        match self.relay.finish_attempt(self.now.monotonic, target, outcome) {
            Progress::Delivered(intent) => {
                // The route follows these records, so that no prefix of the write forgets one.
                for timer in intent {
                    let is_contended = self.contended.contains(&timer);
                    if let Some(entry) = self.take_publishing(timer)? {
                        self.complete(entry, is_contended);
                        let late_ms = self.now.wall_ms.saturating_sub(timer.time_ms);
                        let late = Duration::from_millis(late_ms.try_into().unwrap_or(0));
                        self.output.counts.published_late_by.push(late);
                    }
                }
                self.put_route(target);
            }
            Progress::Renumbered => self.put_route(target),
            Progress::Unchanged => {}
        }
        Ok(())
    }

    /// Returns when the next of the three steps is due, on the monotonic clock.
    pub(super) fn publishing_deadline(&self) -> Option<Duration> {
        let near_at = |timer: Timer| self.monotonic_at(timer.time_ms.saturating_sub(LEAD_MS));
        let routing = self.next_to_route().map(|timer| match self.routing_window {
            (end, 0) => near_at(timer).max(end),
            _ => near_at(timer),
        });
        let intents = self.next_for_idle_targets().filter(|_| !self.needs_producer_id());
        let sends = self.send_times().map(|(at, _)| at);
        intents.map(|(first, _)| near_at(first)).chain(sends).chain(routing).min()
    }
}
