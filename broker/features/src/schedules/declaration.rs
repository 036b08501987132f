//! Validates the declaration of a recurring schedule, and sends it to its coordinator.

use highwater_wire::internal::DeclareSchedule;
use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::schedule::{HORIZON_MS, series_of};
use highwater_wire::v1;
use prost::Message;

use super::validation::{TopicRules, check_id, check_partition, invalid};
use super::{Deadline, Schedules, occurrence, timetable};
use crate::cluster::TopicView;
use crate::cluster::call_error::CallError;
use crate::error::BrokerError;

/// Lower than for other schedules, because each occurrence stores the record again.
const RECORD_BYTES_MAX: u64 = 256 << 10;
/// How far ahead a schedule may start. The occurrences of a cron expression can be 40 years apart.
const START_HORIZON_MS: u64 = 50 * HORIZON_MS;

/// A request whose ID, rule and record are valid and normalized.
pub struct Declaration {
    pub(super) request: v1::DeclareScheduleRequest,
    /// Its first times, if it is new. Never empty.
    next_at_ms: Vec<i64>,
}

impl Declaration {
    /// Checks all that does not depend on the topic.
    pub fn new(mut request: v1::DeclareScheduleRequest, now_ms: i64) -> Result<Self, BrokerError> {
        check_id(&request.id)?;
        let latest_ms = now_ms.saturating_add_unsigned(START_HORIZON_MS);
        if request.start_at_ms.is_some_and(|it| !(0..=latest_ms).contains(&it)) {
            return Err(invalid("start_at_ms", "must be from 1970 to 50 years ahead"));
        }
        let timetable = timetable::normalize(request.recurrence.get_or_insert_default())?;
        let at_ms = timetable.first_after(request.start_at_ms.map_or(now_ms, |it| it - 1))?;
        let record = request.record.as_mut().ok_or_else(|| invalid("record", "is missing"))?;
        occurrence::remove_identity(record);
        check_record(record)?;
        Ok(Self { request, next_at_ms: timetable.upcoming(at_ms, timetable.utc_offset_s(at_ms)) })
    }

    pub fn request(&self) -> &v1::DeclareScheduleRequest {
        &self.request
    }

    /// Fails unless the topic accepts an occurrence with all of its headers.
    pub fn check_topic(&self, topic: &TopicView) -> Result<(), BrokerError> {
        let (request, at_ms) = (&self.request, self.next_at_ms[0]);
        check_partition(request.partition, topic)?;
        let record = request.record.clone().unwrap_or_default();
        let record = occurrence::with_identity(record, &request.id, at_ms, Some(at_ms));
        TopicRules::new(topic).check(Some(&record), at_ms)
    }

    /// Returns the response for a schedule that does not exist yet.
    fn preview(self) -> v1::DeclareScheduleResponse {
        let v1::DeclareScheduleRequest { id, topic, partition, recurrence, .. } = self.request;
        let (at_ms, state) = (self.next_at_ms[0], v1::ScheduleState::Scheduled.into());
        v1::DeclareScheduleResponse {
            schedule: Some(v1::Schedule {
                id,
                topic,
                partition,
                at_ms,
                state,
                ..Default::default()
            }),
            recurring: Some(v1::RecurrenceStatus {
                recurrence,
                next_at_ms: self.next_at_ms,
                last_at_ms: None,
            }),
            changed: true,
        }
    }
}

fn check_record(record: &v1::Record) -> Result<(), BrokerError> {
    let (bytes, bytes_max) = (record.encoded_len() as u64, RECORD_BYTES_MAX);
    if bytes > bytes_max {
        return Err(BrokerError::TooLarge {
            what: "recurring event",
            bytes,
            bytes_max,
            setting: "fixed",
        });
    }
    if record.timestamp_ms.is_some() {
        return Err(invalid("timestamp_ms", "must not be set: each occurrence gets its own"));
    }
    let headers = record.headers.iter().filter(|it| it.key.eq_ignore_ascii_case("content-type"));
    let mut types =
        headers.filter_map(|it| Some(it.value.as_ref()?.trim_ascii().to_ascii_lowercase()));
    if types.any(|it| it.starts_with(b"application/cloudevents")) {
        let why = "a structured CloudEvent would repeat its ID; put its attributes in ce_ headers";
        return Err(invalid("record", why));
    }
    Ok(())
}

impl Schedules {
    /// Stores a recurring schedule, unless the same one exists.
    pub async fn declare(
        &self,
        topic: &TopicView,
        user: Option<&str>,
        declaration: Declaration,
        deadline: Deadline,
    ) -> Result<v1::DeclareScheduleResponse, CallError> {
        declaration.check_topic(topic)?;
        // A validation must not create `__scheduled`.
        if declaration.request.validate_only && self.partitions().await? == 0 {
            declaration.request.recurrence.iter().try_for_each(timetable::check_new)?;
            return Ok(declaration.preview());
        }
        let mut request = declaration.request;
        request.request_id = self.request_id(request.request_id);
        let partition = self.coordinators.partition_for(series_of(&request.id)).await?;
        let declare = Request::Declare(DeclareSchedule {
            request: Some(request),
            topic_id: topic.id.clone(),
            metadata_index: self.context.node.shared_view().metadata_index,
            user: user.unwrap_or_default().to_owned(),
        });
        let mut response = self.call(partition, declare, deadline).await?;
        Ok(v1::DeclareScheduleResponse {
            schedule: response.schedules.pop(),
            recurring: response.recurring.into_values().next(),
            changed: response.changed,
        })
    }
}
