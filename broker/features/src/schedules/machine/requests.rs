//! Creates, cancels and lists schedules. A request that fails changes nothing.

use highwater_wire::feature_level::SCHEDULE_IDS_BY_TOPIC;
use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::internal::{
    CallScheduleCoordinatorResponse as Response, CreateSchedules, ListSchedules,
};
use highwater_wire::v1::new_schedule::Time;
use highwater_wire::v1::{self, ScheduleState};
use prost::Message;

use super::Machine;
use super::orphans::TOPIC_DELETED;
use super::recurring::status;
use crate::error::{BrokerError, CapacityLimit, ConditionError};
use crate::schedules::index::Timer;
use crate::schedules::store::Entry;
use crate::schedules::store::{QUALIFIER, qualified_name};
use crate::schedules::validation::{due_at_ms, invalid};

/// The number of requests remembered for each ID, whose late repetitions have no effect.
const REQUESTS_REMEMBERED: usize = 5;
/// An iteration accepts no further schedules once its records have this size.
const QUEUED_BYTES_MAX: usize = 64 << 20;
/// The most schedules that one request for a list examines, because timers wait meanwhile.
const EXAMINED_MAX: usize = 1_000;
/// The maximum size of the schedules in a list, unless it has only one.
const LIST_BYTES_MAX: usize = 3 << 20;

/// A schedule that exists.
pub(super) struct Found {
    pub(super) timer: Timer,
    pub(super) entry: Entry,
}

impl Machine {
    pub(in crate::schedules) fn serve(
        &mut self,
        request: Request,
    ) -> Result<Response, BrokerError> {
        let schedules = match request {
            Request::Create(create) => self.create(create)?,
            Request::Cancel(cancel) => vec![self.cancel(&cancel)?],
            Request::Read(name) => {
                let found = self.select(&name)?.swap_remove(0);
                return Ok(self.respond_with(&found, found.entry.schedule.record.clone()));
            }
            Request::Get(name) => {
                self.select(&name)?.iter().map(|found| self.describe(found)).collect()
            }
            Request::Declare(declare) => return self.declare(declare),
            Request::List(list) => return self.list(list),
            Request::CountPending(_) => {
                let pending = self.store.index.pending_by_topic.clone().into_iter().collect();
                return Ok(Response { pending, ..Response::default() });
            }
        };
        Ok(Response { schedules, ..Response::default() })
    }

    /// Returns the schedules that an ID or a qualified name selects: at least one.
    fn select(&mut self, name: &str) -> Result<Vec<Found>, BrokerError> {
        let (id, topic) =
            name.split_once(QUALIFIER).map_or((name, None), |(id, topic)| (id, Some(topic)));
        let mut selected = Vec::new();
        if let Some(topic) = topic {
            selected.extend(self.find(id, topic)?.0);
        } else {
            for timer in Vec::from_iter(self.store.index.candidates(id)) {
                let entry = self.store.read(timer)?;
                selected.extend((entry.schedule.id == id).then_some(Found { timer, entry }));
            }
        }
        if selected.is_empty() {
            Err(BrokerError::UnknownSchedule { id: id.to_owned() })
        } else {
            Ok(selected)
        }
    }

    /// Returns the schedule that an ID means for `topic`, and whether its key is, or must be, qualified.
    /// Below [`SCHEDULE_IDS_BY_TOPIC`], that can be the schedule of another topic.
    pub(super) fn find(
        &mut self,
        id: &str,
        topic: &str,
    ) -> Result<(Option<Found>, bool), BrokerError> {
        if self.store.index.candidates(id).next().is_none() {
            return Ok((None, false));
        }
        if let Some(found) = self.read_key(&qualified_name(id, topic), id)? {
            check_same_topic(&found, topic)?;
            return Ok((Some(found), true));
        }
        let found = self.read_key(id, id)?;
        let is_taken = found.as_ref().is_some_and(|it| it.entry.schedule.topic != topic);
        Ok(if is_taken && self.view.feature_level >= SCHEDULE_IDS_BY_TOPIC {
            (None, true)
        } else {
            (found, false)
        })
    }

    fn read_key(&mut self, key: &str, id: &str) -> Result<Option<Found>, BrokerError> {
        let Some(timer) = self.store.index.get(key.as_bytes()) else { return Ok(None) };
        let entry = self.store.read(timer)?;
        if entry.schedule.id != id {
            return Err(invalid("id", "has the same hash as another schedule's; choose another"));
        }
        Ok(Some(Found { timer, entry }))
    }

    fn state_of(&self, Found { timer, entry }: &Found) -> ScheduleState {
        match self.publishing.contains(timer) {
            true => ScheduleState::Publishing,
            false if self.is_orphan(entry) => ScheduleState::Failed,
            false => entry.schedule.state(),
        }
    }

    fn describe(&self, found: &Found) -> v1::Schedule {
        let state = self.state_of(found).into();
        let mut schedule = v1::Schedule { state, record: None, ..found.entry.schedule.clone() };
        if self.is_orphan(&found.entry) {
            TOPIC_DELETED.clone_into(&mut schedule.error);
        }
        schedule
    }

    pub(super) fn respond_with(&self, found: &Found, record: Option<v1::Record>) -> Response {
        let schedule = v1::Schedule { record, ..self.describe(found) };
        let recurring = status(&found.entry, schedule.state()).into_iter().collect();
        Response { schedules: vec![schedule], recurring, ..Response::default() }
    }

    pub(super) fn check_ready_to_store(&self, metadata_index: u64) -> Result<(), BrokerError> {
        // With older metadata, the topic would seem deleted.
        if self.view.metadata_index < metadata_index {
            let why = "the schedule coordinator's metadata is not current yet".to_owned();
            return Err(BrokerError::NotReady { why });
        }
        if self.store.bytes_queued > QUEUED_BYTES_MAX {
            let limit = format!("{} MiB", QUEUED_BYTES_MAX >> 20);
            return Err(BrokerError::Overloaded { what: "the size of unwritten schedules", limit });
        }
        Ok(())
    }

    pub(super) fn check_capacity(&self, added: usize) -> Result<(), BrokerError> {
        let (index, schedules_max) = (&self.store.index, self.limits.schedules_max);
        if added > 0 && index.pending.len() + index.failed.len() + added > schedules_max {
            return Err(CapacityLimit::Schedules.exceeded(schedules_max.to_string()));
        }
        Ok(())
    }

    fn create(&mut self, create: CreateSchedules) -> Result<Vec<v1::Schedule>, BrokerError> {
        let CreateSchedules { request, topic_id, metadata_index, user, fingerprint } = create;
        let v1::ScheduleServiceCreateRequest { topic, schedules, request_id } =
            request.unwrap_or_default();
        self.check_ready_to_store(metadata_index)?;
        let is_retry = |found: &Found| {
            found.entry.topic_id == topic_id && found.entry.request_ids.contains(&request_id)
        };
        let (mut checked, mut added) = (Vec::with_capacity(schedules.len()), 0);
        for new in schedules {
            let (found, is_qualified) = self.find(&new.id, &topic)?;
            let at_ms = match &found {
                Some(found) if is_retry(found) => {
                    let original = found.entry.fingerprints.get(&request_id);
                    if original.zip(fingerprint).is_some_and(|(original, new)| *original != new) {
                        return Err(ConditionError::ContentsDiffer.into());
                    }
                    found.entry.schedule.at_ms
                }
                _ => {
                    added += usize::from(!self.check_replaceable(found.as_ref(), &topic)?);
                    self.due_at_ms(new.time)?
                }
            };
            checked.push((new, at_ms, found, is_qualified));
        }
        self.check_capacity(added)?;

        self.orphans.watch(&topic_id, &topic);
        let mut created = Vec::with_capacity(checked.len());
        for (v1::NewSchedule { id, partition, record, .. }, at_ms, found, is_qualified) in checked {
            let (earlier_requests, mut fingerprints) = match found {
                Some(found) if is_retry(&found) => {
                    created.push(self.describe(&found));
                    continue;
                }
                Some(Found { timer, entry }) => {
                    self.unroute(timer);
                    (entry.request_ids, entry.fingerprints)
                }
                None => Default::default(),
            };
            fingerprints.extend(fingerprint.map(|it| (request_id, it)));
            let (topic, state) = (topic.clone(), ScheduleState::Scheduled.into());
            let schedule =
                v1::Schedule { id, topic, partition, at_ms, state, ..Default::default() };
            let entry = Entry {
                schedule: v1::Schedule { record, ..schedule.clone() },
                topic_id: topic_id.clone(),
                request_ids: remember(earlier_requests, request_id),
                fingerprints,
                user: user.clone(),
                recurring: None,
                is_qualified,
            };
            let timer = self.put(entry.clone());
            self.route_if_passed(timer, entry);
            self.output.counts.created += 1;
            created.push(schedule);
        }
        Ok(created)
    }

    /// Fails unless a schedule of `topic` may take the ID. Returns whether it then replaces one
    /// that counts towards the limit.
    fn check_replaceable(
        &mut self,
        found: Option<&Found>,
        topic: &str,
    ) -> Result<bool, BrokerError> {
        let Some(found) = found else { return Ok(false) };
        let id = &found.entry.schedule.id;
        match self.state_of(found) {
            ScheduleState::Published | ScheduleState::Cancelled => Ok(false),
            ScheduleState::Publishing if found.entry.recurring.is_some() => {
                check_same_topic(found, topic)?;
                Err(self.wait_for_occurrence(found.timer, id))
            }
            // A consumer may have received the record before its completion has arrived here. The
            // request is retried until the ID is free.
            ScheduleState::Publishing
                if found.timer.time_ms <= self.now.wall_ms || self.is_suspended =>
            {
                let why = format!("schedule '{id}' is being published");
                Err(BrokerError::NotReady { why })
            }
            ScheduleState::Publishing => {
                check_same_topic(found, topic)?;
                Err(BrokerError::TooLate { id: id.clone() })
            }
            _ => check_same_topic(found, topic).map(|()| true),
        }
    }

    fn due_at_ms(&self, time: Option<Time>) -> Result<i64, BrokerError> {
        let at_ms = due_at_ms(time, self.now.wall_ms)?;
        match time {
            _ if !self.is_suspended => Ok(at_ms.max(self.now.wall_ms)),
            Some(Time::AtMs(_)) => Ok(at_ms.max(0)),
            _ => Err(untrusted_clock("a delay cannot be converted to a time")),
        }
    }

    fn cancel(
        &mut self,
        request: &v1::ScheduleServiceCancelRequest,
    ) -> Result<v1::Schedule, BrokerError> {
        let unknown = || BrokerError::UnknownSchedule { id: request.id.clone() };
        let (found, _) = self.find(&request.id, &request.topic)?;
        let found = found.filter(|it| it.entry.schedule.topic == request.topic);
        let mut found = found.ok_or_else(unknown)?;
        // Inverted, in case the client has reused the ID of the request that created the schedule.
        let request_id = !request.request_id;
        let mut cancelled = self.describe(&found);
        cancelled.set_state(ScheduleState::Cancelled);
        match self.state_of(&found) {
            _ if found.entry.request_ids.contains(&request_id) => return Ok(cancelled),
            ScheduleState::Scheduled | ScheduleState::Failed => {}
            ScheduleState::Publishing if found.entry.recurring.is_some() => {
                return Err(self.wait_for_occurrence(found.timer, &request.id));
            }
            ScheduleState::Publishing | ScheduleState::Published => {
                return Err(BrokerError::TooLate { id: request.id.clone() });
            }
            ScheduleState::Cancelled | ScheduleState::Unspecified => return Err(unknown()),
        }
        self.unroute(found.timer);
        found.entry.request_ids = remember(found.entry.request_ids, request_id);
        self.finish(found.entry, ScheduleState::Cancelled);
        self.output.counts.cancelled += 1;
        Ok(cancelled)
    }

    /// Returns the next timers whose schedules may be in `state`.
    fn timers_from(&self, from: Timer, state: ScheduleState) -> Vec<Timer> {
        let (index, count) = (&self.store.index, EXAMINED_MAX + 1);
        let mut timers: Vec<Timer> = match state {
            // Until a sweep ends, some pending schedules count as failed.
            ScheduleState::Failed if self.orphans.deadline().is_none() => Vec::new(),
            ScheduleState::Publishing => {
                self.publishing.range(from..).take(count).copied().collect()
            }
            _ => index.pending.iter_from(from).take(count).collect(),
        };
        // The first iteration may not have ended a partly completed intent yet.
        timers.retain(|timer| index.pending.contains(*timer));
        if matches!(state, ScheduleState::Unspecified | ScheduleState::Failed) {
            timers.extend(index.failed.iter_from(from).take(count));
            timers.sort_unstable();
        }
        timers
    }

    fn list(&mut self, list: ListSchedules) -> Result<Response, BrokerError> {
        let filter = list.request.unwrap_or_default();
        let from = list.from.map_or(Timer::MIN, Timer::from);
        let candidates: Vec<_> = match list.only_recurring {
            true => self.store.index.recurring_from(from).take(EXAMINED_MAX + 1).collect(),
            false => {
                self.timers_from(from, filter.state()).into_iter().map(|it| (it, it)).collect()
            }
        };
        let (mut response, mut bytes) = (Response::default(), 0);
        for (examined, (position, timer)) in candidates.into_iter().enumerate() {
            response.next = Some(position.into());
            let is_full = response.schedules.len() >= filter.limit as usize;
            if is_full || examined == EXAMINED_MAX || (examined > 0 && !self.may_read()) {
                return Ok(response);
            }
            let found = Found { timer, entry: self.store.read(timer)? };
            let mut schedule = self.describe(&found);
            let is_selected = (filter.topic.is_empty() || schedule.topic == filter.topic)
                && (list.user.is_empty() || found.entry.user == list.user)
                && schedule.id.starts_with(&filter.prefix)
                && [ScheduleState::Unspecified, schedule.state()].contains(&filter.state());
            // A backup would save it for a later topic of the same name.
            let is_orphan =
                schedule.state() == ScheduleState::Publishing && self.is_orphan(&found.entry);
            if is_selected && !(is_orphan && filter.include_records) {
                let status = status(&found.entry, schedule.state());
                // The response finds a status by its ID, which two topics may share.
                if response.recurring.contains_key(&schedule.id)
                    || (status.is_some()
                        && response.schedules.iter().any(|it| it.id == schedule.id))
                {
                    return Ok(response);
                }
                schedule.record = found.entry.schedule.record.filter(|_| filter.include_records);
                bytes += schedule.encoded_len();
                if bytes > LIST_BYTES_MAX && !response.schedules.is_empty() {
                    return Ok(response);
                }
                response.schedules.push(schedule);
                response.recurring.extend(status);
                response.positions.push(position.into());
            }
        }
        Ok(Response { next: None, ..response })
    }
}

pub(super) fn remember(mut request_ids: Vec<u64>, request_id: u64) -> Vec<u64> {
    request_ids.push(request_id);
    request_ids.drain(..request_ids.len().saturating_sub(REQUESTS_REMEMBERED));
    request_ids
}

/// Fails if an ID is in use for another topic, which the caller's permission does not cover.
pub(super) fn check_same_topic(found: &Found, topic: &str) -> Result<(), BrokerError> {
    let schedule = &found.entry.schedule;
    if schedule.topic == topic {
        return Ok(());
    }
    Err(invalid("id", format!("'{}' belongs to a schedule of another topic", schedule.id)))
}

pub(super) fn untrusted_clock(consequence: &str) -> BrokerError {
    let cause = "the broker's clock has jumped or disagrees with other nodes' clocks";
    BrokerError::NotReady { why: format!("{consequence}, because {cause}") }
}
