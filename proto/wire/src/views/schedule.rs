//! Schedules, with their rules and events.

use serde::Serialize;

use super::non_empty;
use super::record::{HeaderView, Text};
use crate::schedule::{describe_recurrence, state_name};
use crate::v1::{self, recurrence::Rule};

#[cfg(feature = "json-schema")]
const STATE_NAMES: [&str; 5] = ["scheduled", "publishing", "failed", "published", "cancelled"];

#[cfg(feature = "json-schema")]
#[derive(schemars::JsonSchema)]
pub struct ScheduleId(#[schemars(length(min = 1, max = crate::schedule::ID_BYTES_MAX))] pub String);

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct ScheduleView {
    #[cfg_attr(feature = "json-schema", schemars(with = "ScheduleId"))]
    pub id: String,
    pub topic: String,
    /// Null if it is chosen when the event is due.
    pub partition: Option<u32>,
    /// When the event is due, in milliseconds since 1970.
    pub at_ms: i64,
    #[cfg_attr(feature = "json-schema", schemars(extend("enum" = STATE_NAMES)))]
    pub state: &'static str,
    /// Why the schedule has failed.
    pub error: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurring: Option<RecurringView>,
}

impl ScheduleView {
    pub fn new(schedule: &v1::Schedule, recurring: Option<v1::RecurrenceStatus>) -> Self {
        Self {
            id: schedule.id.clone(),
            topic: schedule.topic.clone(),
            partition: schedule.partition,
            at_ms: schedule.at_ms,
            state: state_name(schedule.state()),
            error: non_empty(schedule.error.clone()),
            recurring: recurring.map(Into::into),
        }
    }
}

/// The rule and the progress of a recurring schedule. Times are in milliseconds since 1970.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct RecurringView {
    /// The rule, for tables.
    #[serde(skip)]
    pub rule: String,
    every_ms: Option<u64>,
    cron: Option<String>,
    time_zone: Option<String>,
    #[cfg_attr(feature = "json-schema", schemars(with = "u64"))]
    pub catch_up_ms: Option<u64>,
    /// The next three occurrences; none if the schedule has ended.
    pub next_at_ms: Vec<i64>,
    /// The last occurrence that was published.
    pub last_at_ms: Option<i64>,
}

impl From<v1::RecurrenceStatus> for RecurringView {
    fn from(status: v1::RecurrenceStatus) -> Self {
        let recurrence = status.recurrence.unwrap_or_default();
        let rule = describe_recurrence(&recurrence);
        let (every_ms, cron) = match recurrence.rule {
            Some(Rule::EveryMs(ms)) => (Some(ms), None),
            Some(Rule::Cron(cron)) => (None, Some(cron)),
            None => (None, None),
        };
        Self {
            rule,
            every_ms,
            cron,
            time_zone: non_empty(recurrence.time_zone),
            catch_up_ms: recurrence.catch_up_ms,
            next_at_ms: status.next_at_ms,
            last_at_ms: status.last_at_ms,
        }
    }
}

// `Json` is the type in which the output format embeds JSON.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct ScheduleDetailView<'a, Json> {
    #[serde(flatten)]
    pub schedule: ScheduleView,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub event: Option<ScheduledEventView<'a, Json>>,
}

#[derive(Debug, Serialize)]
#[cfg_attr(feature = "json-schema", derive(schemars::JsonSchema))]
pub struct ScheduledEventView<'a, Json> {
    /// A string if the bytes are UTF-8, otherwise an object with `base64`; null if absent.
    key: Option<Text<'a>>,
    /// A string if the bytes are UTF-8, otherwise an object with `base64`; null if absent.
    value: Option<Text<'a>>,
    headers: Vec<HeaderView<'a>>,
    /// The value as JSON, if it has a schema and decodes to at most 512 KiB.
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded_value: Option<Json>,
}

impl<'a, Json> ScheduledEventView<'a, Json> {
    pub fn new(record: &'a v1::Record, decoded_value: Option<Json>) -> Self {
        let header = |header: &'a v1::Header| HeaderView::new(&header.key, header.value.as_ref());
        Self {
            key: record.key.as_ref().map(Text::from),
            value: record.value.as_ref().map(Text::from),
            headers: record.headers.iter().map(header).collect(),
            decoded_value,
        }
    }
}
