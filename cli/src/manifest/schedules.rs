//! The entries of `schedules`, which declare recurring schedules.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_client::{Header, NewSchedule, Record, Recurrence, Schedule};
use serde::{Deserialize, Serialize};

use crate::output::{human_duration_ms, parse_duration};

#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default, rename_all = "kebab-case")]
pub(crate) struct ScheduleEntry {
    pub(crate) topic: String,
    /// Defaults to the entry's name. If it is set, that name begins with the topic and a slash.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    every: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cron: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    time_zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    catch_up: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<Data>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<Data>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<String, HeaderValues>,
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(untagged, deny_unknown_fields)]
enum Data {
    Text(String),
    Binary { base64: String },
}

#[derive(Debug, Deserialize, Serialize)]
#[serde(untagged)]
enum HeaderValues {
    Repeated(Vec<Option<Data>>),
    Single(Option<Data>),
}

impl Data {
    fn new(bytes: Bytes) -> Self {
        match String::from_utf8(bytes.into()) {
            Ok(text) => Self::Text(text),
            Err(error) => Self::Binary { base64: STANDARD.encode(error.as_bytes()) },
        }
    }

    fn to_bytes(&self) -> Result<Bytes, String> {
        match self {
            Self::Text(text) => Ok(text.clone().into()),
            Self::Binary { base64 } => STANDARD
                .decode(base64)
                .map(Into::into)
                .map_err(|it| format!("invalid base64: {it}")),
        }
    }
}

impl ScheduleEntry {
    /// Returns the entry of a recurring schedule that was listed with its event.
    pub(crate) fn of(schedule: &Schedule) -> Option<Self> {
        let (rule, record) = (schedule.recurrence()?, schedule.record()?);
        let mut headers = BTreeMap::<_, Vec<_>>::new();
        for Header { key, value } in record.headers {
            headers.entry(key).or_default().push(value.map(Data::new));
        }
        let headers = headers.into_iter().map(|(key, values)| match <[_; 1]>::try_from(values) {
            // Without the brackets, `a:b` would be taken for a header with a missing space.
            Ok([None]) if key.contains([':', '=']) => (key, HeaderValues::Repeated(vec![None])),
            Ok([value]) => (key, HeaderValues::Single(value)),
            Err(values) => (key, HeaderValues::Repeated(values)),
        });
        Some(Self {
            topic: schedule.topic().to_owned(),
            id: None,
            every: rule.every_ms().map(human_duration_ms),
            cron: crate::cron::redeclarable(rule.clone()).cron_expression().map(str::to_owned),
            time_zone: rule.time_zone_name().map(str::to_owned),
            catch_up: rule.catch_up_ms().map(human_duration_ms),
            partition: record.partition,
            key: record.key.map(Data::new),
            value: record.value.map(Data::new),
            headers: headers.collect(),
        })
    }

    /// Converts the entry. The error is a message for users.
    pub(crate) fn to_schedule(&self, id: &str) -> Result<NewSchedule, String> {
        let rule = match (&self.every, &self.cron) {
            (Some(every), None) => Recurrence::every(parse_duration(every)?),
            (None, Some(cron)) => Recurrence::cron(cron),
            _ => return Err("it needs either 'every' or 'cron'".to_owned()),
        };
        let catch_up = self.catch_up.as_deref().map(parse_duration).transpose()?;
        let rule = catch_up.into_iter().fold(rule, Recurrence::catch_up);
        let rule = self.time_zone.iter().fold(rule, Recurrence::time_zone);

        let bytes = |data: &Option<Data>| data.as_ref().map(Data::to_bytes).transpose();
        let mut headers = Vec::new();
        for (key, values) in &self.headers {
            let values = match values {
                HeaderValues::Repeated(values) => values.as_slice(),
                HeaderValues::Single(value) => std::slice::from_ref(value),
            };
            for value in values {
                headers.push(Header { key: key.clone(), value: bytes(value)? });
            }
        }
        let (key, value, partition) = (bytes(&self.key)?, bytes(&self.value)?, self.partition);
        let record = Record { key, value, headers, partition, timestamp_ms: None };
        Ok(NewSchedule::recurring(id, rule, record))
    }
}
