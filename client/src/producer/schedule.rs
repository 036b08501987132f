//! Scheduled publishing: a [`Producer`] hands events to the brokers, which publish them later.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_wire::partitioner::partition_for_key;
use highwater_wire::schedule::generated_id;
use highwater_wire::v1;
use highwater_wire::v1::new_schedule::Time;
use tonic::Code;

use super::{Producer, encode};
use crate::error::{AdminError, Refusal, SendError, reason};
use crate::event;
use crate::record::{Header, Record};
use crate::schedule::{NewSchedule, PublishTime, Recurrence, Schedule};
use crate::schema::Framing;
use crate::unary::{CallOptions, Unary};

/// The longest that a request is retried. Brokers recognise a retry for 5 minutes.
const RETRY_MAX: Duration = Duration::from_secs(120);

/// An event to schedule, from [`Producer::publish_at`] or [`Producer::send_at`]. Awaiting it sends
/// the request, and resolves once the schedule is durable.
#[derive(Debug)]
#[must_use = "nothing is scheduled unless it is awaited"]
pub struct PendingSchedule<'a> {
    producer: &'a Producer,
    new: Result<NewSchedule, SendError>,
    /// Set for an event with a schema, whose ID may take a request to find.
    framing: Option<Framing>,
}

impl PendingSchedule<'_> {
    /// Sets the schedule's ID: 1 to 256 bytes, unique in the cluster. A pending schedule with this
    /// ID is replaced. Default: a generated ID.
    pub fn id(self, id: impl Into<String>) -> Self {
        Self { new: self.new.map(|new| new.id(id)), ..self }
    }
}

impl<'a> IntoFuture for PendingSchedule<'a> {
    type Output = Result<Schedule, SendError>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let (producer, mut new) = (self.producer, self.new?);
            if let Some(framing) = self.framing {
                framing
                    .apply(producer.handle.0.client(), producer.topic(), &mut new.record)
                    .await?;
            }
            let mut stored = producer.schedule_all(vec![new]).await?;
            stored.pop().ok_or_else(|| malformed("the response has no schedule".to_owned()))
        })
    }
}

impl Producer {
    /// Schedules a typed event, with the attributes that [`Producer::publish`] sets. The brokers
    /// publish it exactly once, and not before `time`.
    ///
    /// ```no_run
    /// # use highwater_client::{Producer, event::Event};
    /// # async fn run(producer: Producer, reminder: impl Event) -> Result<(), Box<dyn std::error::Error>> {
    /// let in_an_hour = std::time::Duration::from_secs(3_600);
    /// let schedule = producer.publish_at(in_an_hour, &reminder).id("order-7").await?;
    /// schedule.cancel().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// A schedule is always stored with `quorum-fsync`. It is not part of an exactly-once worker's
    /// transaction: derive its ID from the input, so that a repeated handler replaces it.
    pub fn publish_at<E: event::Event>(
        &self,
        time: impl Into<PublishTime>,
        event: &E,
    ) -> PendingSchedule<'_> {
        let record = encode(self.handle.0.client(), self.handle.0.settings(), event);
        let new = record.map(|it| NewSchedule::new(time, it));
        PendingSchedule { producer: self, new, framing: Framing::of::<E>() }
    }

    /// Schedules a record, like [`Producer::publish_at`].
    pub fn send_at(
        &self,
        time: impl Into<PublishTime>,
        record: impl Into<Record>,
    ) -> PendingSchedule<'_> {
        PendingSchedule { producer: self, new: Ok(NewSchedule::new(time, record)), framing: None }
    }

    /// Declares a schedule that publishes a typed event repeatedly, until it is cancelled. Each
    /// occurrence is published once, with its own CloudEvents ID and time.
    ///
    /// Declaring the same schedule again changes nothing, so every instance of a service can do it
    /// when it starts. Another event or rule replaces the schedule with this `id`.
    pub fn publish_recurring<E: event::Event>(
        &self,
        id: impl Into<String>,
        recurrence: Recurrence,
        event: &E,
    ) -> PendingSchedule<'_> {
        let record = encode(self.handle.0.client(), self.handle.0.settings(), event);
        let new = record.map(|it| NewSchedule::recurring(id, recurrence, it));
        PendingSchedule { producer: self, new, framing: Framing::of::<E>() }
    }

    /// Declares a recurring schedule for a record, like [`Producer::publish_recurring`].
    pub fn send_recurring(
        &self,
        id: impl Into<String>,
        recurrence: Recurrence,
        record: impl Into<Record>,
    ) -> PendingSchedule<'_> {
        let new = Ok(NewSchedule::recurring(id, recurrence, record));
        PendingSchedule { producer: self, new, framing: None }
    }

    /// Validates a [recurring](NewSchedule::recurring) schedule without storing it. Returns what
    /// would be stored, or `None` if the same schedule exists.
    pub async fn plan_recurring(&self, new: NewSchedule) -> Result<Option<Schedule>, SendError> {
        let (schedule, is_changed) = self.declare(new, true).await?;
        Ok(is_changed.then_some(schedule))
    }

    /// Schedules up to 10,000 events, of at most 4 MiB together, in one request. Those with
    /// generated IDs are published in the order of their times, and then of `schedules`.
    ///
    /// Each recurring schedule takes a further request, so after an error some may be stored.
    pub async fn schedule_all(
        &self,
        schedules: Vec<NewSchedule>,
    ) -> Result<Vec<Schedule>, SendError> {
        if self.handle.0.is_closed() {
            return Err(SendError::Closed);
        }
        let (recurring, single): (Vec<_>, Vec<_>) =
            schedules.into_iter().enumerate().partition(|(_, new)| new.recurrence.is_some());
        let mut stored =
            self.create_schedules(single.into_iter().map(|(_, new)| new).collect()).await?;
        for (position, new) in recurring {
            match self.declare(new, false).await {
                Ok((schedule, _)) => stored.insert(position.min(stored.len()), schedule),
                Err(SendError::Refused { refusal, .. }) if !stored.is_empty() => {
                    return Err(SendError::Refused { refusal, may_have_been_written: true });
                }
                Err(error) => return Err(error),
            }
        }
        Ok(stored)
    }

    /// Returns the declared schedule, and whether it differs from what existed.
    async fn declare(
        &self,
        new: NewSchedule,
        validate_only: bool,
    ) -> Result<(Schedule, bool), SendError> {
        let (client, settings) = (self.handle.0.client(), self.handle.0.settings());
        let admin = client.admin();
        let request = v1::DeclareScheduleRequest {
            topic: settings.topic.clone(),
            id: new.id.unwrap_or_default(),
            recurrence: new.recurrence.map(|it| it.0),
            partition: new.record.partition.or(settings.partition),
            record: Some(record_to_wire(new.record)),
            request_id: admin.new_request_id(),
            start_at_ms: match new.time.into() {
                Time::AtMs(at_ms) => Some(at_ms),
                Time::DelayMs(0) => None,
                Time::DelayMs(ms) => Some(client.shared.env.wall_ms().saturating_add_unsigned(ms)),
            },
            validate_only,
        };
        let v1::DeclareScheduleResponse { schedule, recurring, changed } =
            self.call_scheduler(request).await?;
        let schedule =
            schedule.ok_or_else(|| malformed("the response has no schedule".to_owned()))?;
        Ok((Schedule::new(&admin, schedule).with_status(recurring), changed))
    }

    async fn create_schedules(
        &self,
        schedules: Vec<NewSchedule>,
    ) -> Result<Vec<Schedule>, SendError> {
        if schedules.is_empty() {
            return Ok(Vec::new());
        }
        let (admin, settings) = (self.handle.0.client().admin(), self.handle.0.settings());
        let request = v1::ScheduleServiceCreateRequest {
            topic: settings.topic.clone(),
            schedules: self.to_wire(schedules)?,
            request_id: admin.new_request_id(),
        };
        let response = self.call_scheduler(request).await?;
        Ok(response.schedules.into_iter().map(|it| Schedule::new(&admin, it)).collect())
    }

    async fn call_scheduler<R: Unary>(&self, request: R) -> Result<R::Response, SendError> {
        let (admin, settings) = (self.handle.0.client().admin(), self.handle.0.settings());
        let attempts = AtomicU32::new(0);
        let options = CallOptions {
            timeout: Some(settings.delivery_timeout.min(RETRY_MAX)),
            attempts: Some(&attempts),
            final_reason: (!settings.retries_disk_full).then_some(reason::DISK_FULL),
            ..CallOptions::default()
        };
        match admin.call_with(options, request).await {
            Ok(response) => Ok(response.into_inner()),
            Err(AdminError::Refused(refusal)) => {
                // The last error does not show whether an earlier attempt was stored.
                let may_have_been_written =
                    refusal.may_have_been_written() || attempts.load(Ordering::Relaxed) > 1;
                Err(SendError::Refused { refusal, may_have_been_written })
            }
            Err(error) => Err(malformed(error.to_string())),
        }
    }

    /// Generates the missing IDs before the first attempt, so that a retry creates no duplicate.
    fn to_wire(&self, schedules: Vec<NewSchedule>) -> Result<Vec<v1::NewSchedule>, SendError> {
        let first_unique = self.handle.0.client().shared.env.random_id();
        let series = schedules.first().map_or(0, |first| series_for(first, first_unique));
        let convert = |(NewSchedule { id, time, record, .. }, position): (NewSchedule, u128)| {
            let id =
                id.unwrap_or_else(|| generated_id(series, first_unique.wrapping_add(position)));
            if id.is_empty() {
                let message = "id: must not be empty";
                let refusal =
                    Refusal::local(reason::INVALID_ARGUMENT, Code::InvalidArgument, message);
                return Err(SendError::Refused { refusal, may_have_been_written: false });
            }
            Ok(v1::NewSchedule {
                id,
                time: Some(time.into()),
                partition: record.partition.or(self.handle.0.settings().partition),
                record: Some(record_to_wire(record)),
            })
        };
        schedules.into_iter().zip(0..).map(convert).collect()
    }
}

pub(crate) fn record_to_wire(
    Record { key, value, headers, timestamp_ms, .. }: Record,
) -> v1::Record {
    let headers = headers.into_iter().map(|Header { key, value }| v1::Header { key, value });
    v1::Record { key, value, headers: headers.collect(), timestamp_ms }
}

/// Chooses the series of a request's generated IDs. Events with the same key, or without a key and
/// with the same time, share a series and so keep their order. Others spread over the coordinators.
fn series_for(first: &NewSchedule, random: u128) -> u16 {
    let hash = |bytes: &[u8]| partition_for_key(bytes, 1 << 16).try_into().unwrap_or(0);
    match (&first.record.key, first.time.into()) {
        (Some(key), _) => hash(key),
        (None, Time::AtMs(at_ms)) => hash(&at_ms.to_be_bytes()),
        (None, Time::DelayMs(_)) => hash(&random.to_be_bytes()),
    }
}

fn malformed(message: String) -> SendError {
    let refusal = Refusal::local(reason::INTERNAL, Code::Internal, message);
    SendError::Refused { refusal, may_have_been_written: true }
}
