//! The JSON view of a schedule.

use highwater_client::Schedule;
use serde::Serialize;

#[derive(Debug, Serialize)]
pub(crate) struct ScheduleView {
    pub(crate) id: String,
    pub(crate) topic: String,
    /// `None` if it is chosen when the record is due.
    pub(crate) partition: Option<u32>,
    pub(crate) at_ms: i64,
    pub(crate) state: &'static str,
    /// Why it failed.
    pub(crate) error: Option<String>,
}

impl From<&Schedule> for ScheduleView {
    fn from(schedule: &Schedule) -> Self {
        Self {
            id: schedule.id().to_owned(),
            topic: schedule.topic().to_owned(),
            partition: schedule.partition(),
            at_ms: schedule.at_ms(),
            state: schedule.state().as_str(),
            error: schedule.error().map(ToOwned::to_owned),
        }
    }
}
