//! Creates and replaces recurring schedules. Declaring an existing one writes nothing, so that it
//! succeeds even while its partition is unavailable, the disk is full or the clock is not trusted.

use highwater_wire::internal::{
    CallScheduleCoordinatorResponse as Response, DeclareSchedule, RecurrenceRecord,
};
use highwater_wire::v1::{self, ScheduleState};
use prost::Message;

use super::Machine;
use super::requests::{Found, check_same_topic, remember, untrusted_clock};
use crate::error::{BrokerError, CapacityLimit, ConditionError};
use crate::schedules::index::Timer;
use crate::schedules::store::Entry;
use crate::schedules::timetable;

/// A last occurrence that lies further ahead was published by a wrong clock.
const CLOCK_ERROR_MS_MAX: i64 = 60_000;

impl Machine {
    pub(super) fn declare(&mut self, declare: DeclareSchedule) -> Result<Response, BrokerError> {
        let DeclareSchedule { request, topic_id, metadata_index, user } = declare;
        let v1::DeclareScheduleRequest {
            topic,
            id,
            recurrence,
            partition,
            record,
            request_id,
            start_at_ms,
            validate_only,
        } = request.unwrap_or_default();
        self.check_ready_to_store(metadata_index)?;
        let ((found, is_qualified), state) =
            (self.find(&id, &topic)?, ScheduleState::Scheduled.into());
        let mut schedule =
            v1::Schedule { id, topic, partition, state, record, ..Default::default() };
        let contents = contents_of(&schedule, recurrence.clone());
        let fingerprint = crc32c::crc32c(&contents);

        let previous = found.as_ref().filter(|it| it.entry.topic_id == topic_id);
        if let Some(previous @ Found { entry, .. }) = previous {
            if entry.request_ids.contains(&request_id) {
                if entry.fingerprints.get(&request_id) != Some(&fingerprint) {
                    return Err(ConditionError::ContentsDiffer.into());
                }
                return Ok(Response { changed: true, ..self.respond_with(previous, None) });
            }
            if running_rule(entry)
                .is_some_and(|it| contents_of(&entry.schedule, Some(it.clone())) == contents)
            {
                return Ok(self.respond_with(previous, None));
            }
        }

        let listed = found.as_ref().filter(|it| {
            matches!(it.entry.schedule.state(), ScheduleState::Scheduled | ScheduleState::Failed)
        });
        self.check_may_take_id(listed, &schedule.topic)?;
        let recurring;
        (schedule.at_ms, recurring) = self.first_occurrence(
            recurrence.unwrap_or_default(),
            start_at_ms,
            previous.map(|it| &it.entry),
        )?;
        let (request_ids, mut fingerprints) = found
            .as_ref()
            .map(|it| (it.entry.request_ids.clone(), it.entry.fingerprints.clone()))
            .unwrap_or_default();
        fingerprints.insert(request_id, fingerprint);
        let (request_ids, recurring) = (remember(request_ids, request_id), Some(recurring));
        let entry =
            Entry { schedule, topic_id, request_ids, fingerprints, user, recurring, is_qualified };
        let timer =
            if validate_only { Timer::MIN } else { self.replace(found.as_ref(), entry.clone())? };
        Ok(Response { changed: true, ..self.respond_with(&Found { timer, entry }, None) })
    }

    /// Fails unless a recurring schedule of `topic` may be added, or replace the `listed` one.
    fn check_may_take_id(&self, listed: Option<&Found>, topic: &str) -> Result<(), BrokerError> {
        match listed {
            Some(listed) => check_same_topic(listed, topic)?,
            None => self.check_capacity(1)?,
        }
        let recurring_max = self.limits.recurring_max;
        if listed.is_none_or(|it| it.entry.recurring.is_none())
            && self.store.index.recurring.len() >= recurring_max
        {
            return Err(CapacityLimit::Schedules.exceeded(format!("{recurring_max} that recur")));
        }
        Ok(())
    }

    /// Returns the time and the progress with which a declared schedule starts.
    fn first_occurrence(
        &self,
        mut recurrence: v1::Recurrence,
        start_at_ms: Option<i64>,
        previous: Option<&Entry>,
    ) -> Result<(i64, RecurrenceRecord), BrokerError> {
        let progress = previous.and_then(|it| it.recurring.clone()).unwrap_or_default();
        let has_same_times = |it: &v1::Recurrence| {
            it.rule == recurrence.rule && it.time_zone == recurrence.time_zone
        };
        if let Some(previous) = previous.filter(|it| running_rule(it).is_some_and(has_same_times)) {
            return Ok((
                previous.schedule.at_ms,
                RecurrenceRecord { recurrence: Some(recurrence), ..progress },
            ));
        }
        if self.is_suspended {
            return Err(untrusted_clock("the first occurrence cannot be determined"));
        }
        // The previous leader's clock may have been a little ahead of this one.
        let last_at_ms = progress
            .last_at_ms
            .filter(|it| *it <= self.now.wall_ms.saturating_add(CLOCK_ERROR_MS_MAX));
        let after_ms = start_at_ms.map_or(self.now.wall_ms, |it| it.saturating_sub(1));
        let after_ms = after_ms.max(last_at_ms.unwrap_or(after_ms));
        // The node that validated the rule may know a time zone that this one does not.
        let timetable = timetable::normalize(&mut recurrence)?;
        timetable::check_new(&recurrence)?;
        let at_ms = timetable.first_after(after_ms)?;
        let (recurrence, utc_offset_s) = (Some(recurrence), timetable.utc_offset_s(at_ms));
        Ok((
            at_ms,
            RecurrenceRecord { recurrence, last_at_ms, missed_since_ms: None, utc_offset_s },
        ))
    }

    fn replace(&mut self, found: Option<&Found>, entry: Entry) -> Result<Timer, BrokerError> {
        if self.is_disk_full {
            return Err(BrokerError::DiskFull);
        }
        if let Some(&Found { timer, .. }) = found {
            if self.publishing.contains(&timer) {
                return Err(self.wait_for_occurrence(timer, &entry.schedule.id));
            }
            self.unroute(timer);
        }
        self.orphans.watch(&entry.topic_id, &entry.schedule.topic);
        self.output.counts.created += 1;
        let timer = self.put(entry.clone());
        self.route_if_passed(timer, entry);
        Ok(timer)
    }
}

/// Returns the rule of a recurring schedule that has neither failed nor been cancelled.
fn running_rule(entry: &Entry) -> Option<&v1::Recurrence> {
    let is_pending = entry.schedule.state() == ScheduleState::Scheduled;
    entry.recurring.as_ref().filter(|_| is_pending)?.recurrence.as_ref()
}

/// Encodes what two declarations must share to be the same.
fn contents_of(schedule: &v1::Schedule, recurrence: Option<v1::Recurrence>) -> Vec<u8> {
    let mut record = schedule.record.clone().unwrap_or_default();
    // Applications often take headers from a map whose order differs between processes.
    record.headers.sort_by(|a, b| a.key.cmp(&b.key));
    let (partition, record) = (schedule.partition, Some(record));
    v1::DeclareScheduleRequest { recurrence, partition, record, ..Default::default() }
        .encode_to_vec()
}
