//! Schedules, and the [`Admin`] calls that inspect and cancel them. A producer creates them.

mod recurrence;

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use highwater_wire::batch::BatchView;
use highwater_wire::v1;
use highwater_wire::v1::new_schedule::Time;
use highwater_wire::views::schedule::{ScheduleDetailView, ScheduleView, ScheduledEventView};
use prost::Message;

pub use self::recurrence::Recurrence;
use crate::admin::Admin;
use crate::error::AdminError;
use crate::record::{Header, Record};
use crate::stored::StoredBatch;
use crate::types::required;
use crate::unary::RetryMode;

/// When a scheduled event is due: a [`SystemTime`] or a [`Duration`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PublishTime {
    /// At this time by the brokers' clocks. A time in the past means now.
    At(SystemTime),
    /// This long after the broker receives the request. The client's clock plays no part.
    After(Duration),
}

impl From<SystemTime> for PublishTime {
    fn from(time: SystemTime) -> Self {
        Self::At(time)
    }
}

impl From<Duration> for PublishTime {
    fn from(delay: Duration) -> Self {
        Self::After(delay)
    }
}

impl From<PublishTime> for Time {
    /// Rounds up, so that the event is never early.
    fn from(time: PublishTime) -> Self {
        let ms = |time: Duration| time.as_nanos().div_ceil(1_000_000);
        match time {
            PublishTime::At(time) => {
                let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
                Self::AtMs(ms(since_epoch).try_into().unwrap_or(i64::MAX))
            }
            PublishTime::After(delay) => Self::DelayMs(ms(delay).try_into().unwrap_or(u64::MAX)),
        }
    }
}

/// An event to schedule with [`Producer::schedule_all`](crate::Producer::schedule_all).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct NewSchedule {
    /// The schedule's ID; `None` generates one.
    pub id: Option<String>,
    /// When the event is due. A new recurring schedule starts with the first occurrence from then on.
    pub time: PublishTime,
    /// The event.
    pub record: Record,
    /// The rule, if the schedule recurs. It then needs an ID.
    pub recurrence: Option<Recurrence>,
}

impl NewSchedule {
    /// Creates a schedule with a generated ID.
    pub fn new(time: impl Into<PublishTime>, record: impl Into<Record>) -> Self {
        Self { id: None, time: time.into(), record: record.into(), recurrence: None }
    }

    /// Creates a recurring schedule that starts now.
    pub fn recurring(
        id: impl Into<String>,
        recurrence: Recurrence,
        record: impl Into<Record>,
    ) -> Self {
        Self { recurrence: Some(recurrence), ..Self::new(Duration::ZERO, record).id(id) }
    }

    /// Sets the ID, as [`PendingSchedule::id`](crate::PendingSchedule::id) does.
    #[must_use]
    pub fn id(self, id: impl Into<String>) -> Self {
        Self { id: Some(id.into()), ..self }
    }
}

/// The stages of a schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ScheduleState {
    /// It waits for its time, and can be cancelled or replaced.
    Scheduled,
    /// It is due within 500 ms, or waits for its partition. It can no longer be changed.
    Publishing,
    /// Its topic was deleted or no longer accepts the event. It is listed for a day.
    Failed,
    /// The event is in its topic.
    Published,
    /// It was cancelled.
    Cancelled,
    /// A state that this version of the client does not know.
    Unknown,
}

impl ScheduleState {
    /// The states in which a schedule is listed.
    pub const LISTED: &[Self] = &[Self::Scheduled, Self::Publishing, Self::Failed];

    /// The name that `Display` prints, such as `scheduled`.
    pub fn as_str(self) -> &'static str {
        highwater_wire::schedule::state_name(self.to_wire())
    }

    fn to_wire(self) -> v1::ScheduleState {
        match self {
            Self::Scheduled => v1::ScheduleState::Scheduled,
            Self::Publishing => v1::ScheduleState::Publishing,
            Self::Failed => v1::ScheduleState::Failed,
            Self::Published => v1::ScheduleState::Published,
            Self::Cancelled => v1::ScheduleState::Cancelled,
            Self::Unknown => v1::ScheduleState::Unspecified,
        }
    }

    fn from_wire(wire: v1::ScheduleState) -> Self {
        let mut known = Self::LISTED.iter().chain(&[Self::Published, Self::Cancelled]).copied();
        known.find(|state| state.to_wire() == wire).unwrap_or(Self::Unknown)
    }
}

impl fmt::Display for ScheduleState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

/// A schedule, as the brokers last reported it. Dropping it does not cancel it.
#[derive(Clone)]
pub struct Schedule {
    wire: v1::Schedule,
    recurring: Option<Box<v1::RecurrenceStatus>>,
    decoded_value: Option<String>,
    admin: Admin,
}

impl Schedule {
    pub(crate) fn new(admin: &Admin, wire: v1::Schedule) -> Self {
        Self { wire, recurring: None, decoded_value: None, admin: admin.clone() }
    }

    pub(crate) fn with_status(self, recurring: Option<v1::RecurrenceStatus>) -> Self {
        Self { recurring: recurring.map(Box::new), ..self }
    }

    /// Returns the ID, with which any client can [cancel](Admin::cancel_schedule) it.
    pub fn id(&self) -> &str {
        &self.wire.id
    }

    /// Returns the topic's name.
    pub fn topic(&self) -> &str {
        &self.wire.topic
    }

    /// Returns the partition, unless it is chosen when the event is due.
    pub fn partition(&self) -> Option<u32> {
        self.wire.partition
    }

    /// Returns when the event is due.
    pub fn at(&self) -> SystemTime {
        system_time(self.wire.at_ms)
    }

    /// Returns when the event is due, in milliseconds since the Unix epoch.
    pub fn at_ms(&self) -> i64 {
        self.wire.at_ms
    }

    /// Returns the rule, if the schedule recurs. [`Self::at`] is then its next occurrence.
    pub fn recurrence(&self) -> Option<Recurrence> {
        self.recurring.as_ref()?.recurrence.clone().map(Recurrence)
    }

    /// Returns the next three occurrences of a recurring schedule, in milliseconds since the Unix
    /// epoch.
    pub fn next_at_ms(&self) -> &[i64] {
        self.recurring.as_ref().map_or(&[], |it| &it.next_at_ms)
    }

    /// Returns the last occurrence that was published, in milliseconds since the Unix epoch.
    pub fn last_at_ms(&self) -> Option<i64> {
        self.recurring.as_ref()?.last_at_ms
    }

    /// Returns the schedule's stage.
    pub fn state(&self) -> ScheduleState {
        ScheduleState::from_wire(self.wire.state())
    }

    /// Returns why the schedule has [failed](ScheduleState::Failed), if it has.
    pub fn error(&self) -> Option<&str> {
        Some(&*self.wire.error).filter(|error| !error.is_empty())
    }

    /// Returns the event, if the schedule was listed [with it](ScheduleFilter::with_records), or
    /// comes from [`Admin::get_schedule`].
    pub fn record(&self) -> Option<Record> {
        record_of(self.wire.clone())
    }

    /// Returns the event's value as JSON, if [`Admin::get_schedule`] found a schema for it.
    pub fn decoded_value(&self) -> Option<&str> {
        self.decoded_value.as_deref()
    }

    /// Returns the JSON view that `broker-cli` lists.
    #[doc(hidden)]
    pub fn view(&self) -> ScheduleView {
        ScheduleView::new(&self.wire, self.recurring.as_deref().cloned())
    }

    /// Returns the JSON view with the event, whose decoded value `embed` converts.
    #[doc(hidden)]
    pub fn detail_view<J>(&self, embed: impl FnOnce(&str) -> J) -> ScheduleDetailView<'_, J> {
        let record = self.wire.record.as_ref();
        let event = |record| ScheduledEventView::new(record, self.decoded_value().map(embed));
        ScheduleDetailView { schedule: self.view(), event: record.map(event) }
    }

    /// Cancels the schedule, like [`Admin::cancel_schedule`].
    pub async fn cancel(&self) -> Result<(), AdminError> {
        self.admin.cancel_schedule_in(self.id(), self.topic()).await.map(drop)
    }
}

impl fmt::Debug for Schedule {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.wire.fmt(formatter)
    }
}

fn system_time(ms: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(ms.try_into().unwrap_or(0))
}

fn record_of(schedule: v1::Schedule) -> Option<Record> {
    let v1::Record { key, value, headers, timestamp_ms } = schedule.record?;
    let headers = headers.into_iter().map(|v1::Header { key, value }| Header { key, value });
    let (headers, partition) = (headers.collect(), schedule.partition);
    Some(Record { key, value, headers, timestamp_ms, partition })
}

/// Selects the schedules that [`Admin::list_schedules`] returns. The default selects all.
#[derive(Clone, Debug, Default)]
pub struct ScheduleFilter {
    request: v1::ScheduleServiceListRequest,
    user: Option<String>,
    only_recurring: bool,
}

impl ScheduleFilter {
    /// Selects only this topic's schedules.
    #[must_use]
    pub fn topic(mut self, topic: impl Into<String>) -> Self {
        self.request.topic = topic.into();
        self
    }

    /// Selects only IDs that begin with `prefix`.
    #[must_use]
    pub fn prefix(mut self, prefix: impl Into<String>) -> Self {
        self.request.prefix = prefix.into();
        self
    }

    /// Selects only the schedules that this user, who need not exist any more, created or last
    /// replaced. Naming another user than the caller needs `admin` on the cluster.
    #[must_use]
    pub fn user(self, user: impl Into<String>) -> Self {
        Self { user: Some(user.into()), ..self }
    }

    /// Selects only schedules in this state, which must be one of [`ScheduleState::LISTED`].
    #[must_use]
    pub fn state(mut self, state: ScheduleState) -> Self {
        self.request.set_state(state.to_wire());
        self
    }

    /// Selects only recurring schedules, each once and in no particular order. In a list by time, an
    /// occurrence can move one to a later page, where it appears again.
    #[must_use]
    pub fn recurring(self) -> Self {
        Self { only_recurring: true, ..self }
    }

    /// Also returns the events, and so only the schedules of topics that the caller may consume.
    /// The list is then not in the order of time.
    #[must_use]
    pub fn with_records(mut self) -> Self {
        self.request.include_records = true;
        self
    }

    /// Sets the maximum size of a page, up to 1,000. Default: 100.
    #[must_use]
    pub fn page_size(mut self, schedules: u32) -> Self {
        self.request.limit = schedules;
        self
    }
}

/// One page of [`Admin::list_schedules`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct SchedulePage {
    /// The schedules, in the order of their times. A page may be empty although more follow.
    pub schedules: Vec<Schedule>,
    /// The filter for the next page, or `None` if this is the last.
    pub next: Option<ScheduleFilter>,
}

impl Admin {
    /// Returns a page of the pending and failed schedules of the topics that the caller may see.
    ///
    /// ```no_run
    /// # async fn run(admin: highwater_client::Admin) -> Result<(), highwater_client::AdminError> {
    /// let mut next = Some(highwater_client::ScheduleFilter::default().topic("reminders"));
    /// while let Some(filter) = next {
    ///     let page = admin.list_schedules(filter).await?;
    ///     page.schedules.iter().for_each(|it| println!("{}: {:?}", it.id(), it.at()));
    ///     next = page.next;
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn list_schedules(
        &self,
        ScheduleFilter { request, user, only_recurring }: ScheduleFilter,
    ) -> Result<SchedulePage, AdminError> {
        let list = v1::ListSchedulesRequest {
            filter: Some(request.clone()),
            user: user.clone(),
            only_recurring,
        };
        let response = self.call(RetryMode::Always, list).await?;
        let page_token = Some(response.next_page_token).filter(|token| !token.is_empty());
        let next = page_token.map(|page_token| ScheduleFilter {
            request: v1::ScheduleServiceListRequest { page_token, ..request },
            user,
            only_recurring,
        });
        let schedules = response.schedules.into_iter().map(|it| {
            Ok(Schedule::new(self, required(it.schedule, "schedule")?).with_status(it.recurring))
        });
        Ok(SchedulePage { schedules: schedules.collect::<Result<_, AdminError>>()?, next })
    }

    /// Returns a schedule, until 5 minutes after it was published or cancelled. It has its event if
    /// that is still stored, and the caller may consume the topic.
    pub async fn get_schedule(&self, id: &str) -> Result<Schedule, AdminError> {
        self.get_schedule_in(id, "").await
    }

    /// Like [`Self::get_schedule`], for an ID that several topics may have. An empty `topic` means any.
    pub async fn get_schedule_in(&self, id: &str, topic: &str) -> Result<Schedule, AdminError> {
        let request = v1::GetScheduleRequest { id: id.to_owned(), topic: topic.to_owned() };
        let v1::GetScheduleResponse { schedule, decoded_value, recurring } =
            self.call(RetryMode::Always, request).await?;
        let schedule = Schedule::new(self, required(schedule, "schedule")?).with_status(recurring);
        Ok(Schedule { decoded_value, ..schedule })
    }

    /// Cancels a schedule. After a success, its event is never published.
    ///
    /// Fails with [`TOO_LATE`](crate::reason::TOO_LATE) from 500 ms before its time until 5 minutes
    /// after its publication, and with [`UNKNOWN_SCHEDULE`](crate::reason::UNKNOWN_SCHEDULE) after
    /// that, or if it is already cancelled. It is never too late for a recurring schedule: the call
    /// waits for an occurrence that is being published.
    pub async fn cancel_schedule(&self, id: &str) -> Result<Schedule, AdminError> {
        self.cancel_schedule_in(id, "").await
    }

    /// Like [`Self::cancel_schedule`], for an ID that several topics may have. An empty `topic` means any.
    pub async fn cancel_schedule_in(&self, id: &str, topic: &str) -> Result<Schedule, AdminError> {
        let (id, topic, request_id) = (id.to_owned(), topic.to_owned(), self.new_request_id());
        let request = v1::ScheduleServiceCancelRequest { id, topic, request_id };
        let response = self.call(RetryMode::Always, request).await?;
        Ok(Schedule::new(self, required(response.schedule, "schedule")?))
    }

    /// Returns the number by which the brokers recognise the retries of a request.
    pub(crate) fn new_request_id(&self) -> u64 {
        (self.client.shared.env.random_id() >> 64) as u64
    }
}

/// A recurring schedule in a backup. It shares no field number with the `v1::Schedule` that stores
/// any other, so that an older program rejects it instead of restoring a single event.
#[derive(Message)]
struct SavedRecurring {
    #[prost(message, optional, tag = "100")]
    schedule: Option<v1::Schedule>,
    #[prost(message, optional, tag = "101")]
    recurrence: Option<v1::Recurrence>,
}

impl StoredBatch {
    /// Encodes schedules that were listed [with their events](ScheduleFilter::with_records), for a
    /// backup. The error is a human-readable message.
    pub fn from_schedules(first_offset: i64, schedules: &[Schedule]) -> Result<Self, String> {
        let value = |it: &Schedule| match it.recurrence() {
            Some(Recurrence(rule)) => {
                let saved =
                    SavedRecurring { schedule: Some(it.wire.clone()), recurrence: Some(rule) };
                (it.at_ms(), saved.encode_to_vec())
            }
            None => (it.at_ms(), it.wire.encode_to_vec()),
        };
        Self::from_values(first_offset, schedules.iter().map(value))
    }

    /// Decodes a batch from [`StoredBatch::from_schedules`]. The error is a human-readable message.
    pub fn to_schedules(&self) -> Result<Vec<NewSchedule>, String> {
        let decode = |value: Option<Bytes>| {
            let SavedRecurring { schedule, recurrence } = Message::decode(value.clone()?).ok()?;
            let schedule = schedule.or_else(|| v1::Schedule::decode(value?).ok())?;
            let (id, time) = (schedule.id.clone(), system_time(schedule.at_ms));
            let new = NewSchedule::new(time, record_of(schedule)?).id(id);
            Some(NewSchedule { recurrence: recurrence.map(Recurrence), ..new })
        };
        let records = BatchView::parse(self.bytes().clone()).and_then(|batch| batch.records());
        let records = records.map_err(|error| error.to_string())?;
        let schedules: Option<_> = records.map(|record| decode(record.ok()?.value)).collect();
        schedules.ok_or_else(|| "the batch holds a record that is not a schedule".to_owned())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_rounded_up_to_milliseconds() {
        let wire = |time: PublishTime| Time::from(time);
        assert_eq!(wire(Duration::from_micros(1_001).into()), Time::DelayMs(2));
        assert_eq!(wire(Duration::MAX.into()), Time::DelayMs(u64::MAX));
        assert_eq!(wire((UNIX_EPOCH + Duration::from_millis(7)).into()), Time::AtMs(7));
        assert_eq!(wire((UNIX_EPOCH - Duration::from_secs(1)).into()), Time::AtMs(0));
    }
}
