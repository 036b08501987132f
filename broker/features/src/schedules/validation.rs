//! The rules for a request to create schedules, and for a record that enters a topic.

use std::collections::BTreeSet;

use highwater_wire::batch::{
    self, BatchBuilder, BatchLimits, Compression, ValidateDepth, check_timestamps,
};
use highwater_wire::schedule::{
    HORIZON_MS, ID_BYTES_MAX, RECORD_BYTES_MAX, REQUEST_BYTES_MAX, REQUEST_SCHEDULES_MAX,
};
use highwater_wire::v1;
use highwater_wire::v1::new_schedule::Time;
use prost::Message;

use crate::cluster::TopicView;
use crate::cluster::topic_config::{TimestampPolicy, TopicConfig};
use crate::error::BrokerError;

pub(super) fn invalid(field: &str, why: impl Into<String>) -> BrokerError {
    BrokerError::InvalidArgument { field: field.to_owned(), why: why.into() }
}

pub(super) fn check_id(id: &str) -> Result<(), BrokerError> {
    if (1..=ID_BYTES_MAX).contains(&id.len()) && !id.chars().any(char::is_control) {
        return Ok(());
    }
    Err(invalid("id", format!("must have 1 to {ID_BYTES_MAX} bytes, and no control characters")))
}

pub(super) fn check_partition(
    partition: Option<u32>,
    topic: &TopicView,
) -> Result<(), BrokerError> {
    let partitions = u32::try_from(topic.partitions.len()).unwrap_or(u32::MAX);
    match partition.filter(|it| *it >= partitions) {
        Some(partition) => {
            Err(BrokerError::UnknownPartition { topic: topic.name.clone(), partition, partitions })
        }
        None => Ok(()),
    }
}

/// Returns when a new schedule is due, which may be in the past.
pub(super) fn due_at_ms(time: Option<Time>, now_ms: i64) -> Result<i64, BrokerError> {
    let latest_ms = now_ms.saturating_add_unsigned(HORIZON_MS);
    let at_ms = match time.ok_or_else(|| invalid("time", "set at_ms or delay_ms"))? {
        Time::AtMs(at_ms) => at_ms,
        Time::DelayMs(delay_ms) => now_ms.saturating_add_unsigned(delay_ms),
    };
    if at_ms > latest_ms { Err(BrokerError::BeyondHorizon { latest_ms }) } else { Ok(at_ms) }
}

/// Checks a whole request. The error has the position of the schedule that causes it, if one does.
pub fn check_request(
    request: &v1::ScheduleServiceCreateRequest,
    topic: &TopicView,
    now_ms: i64,
) -> Result<(), (Option<usize>, BrokerError)> {
    if !(1..=REQUEST_SCHEDULES_MAX).contains(&request.schedules.len()) {
        let why = format!("a request must have 1 to {REQUEST_SCHEDULES_MAX}");
        return Err((None, invalid("schedules", why)));
    }
    let (bytes, bytes_max) = (request.encoded_len() as u64, REQUEST_BYTES_MAX as u64);
    if bytes > bytes_max {
        let what = "request";
        return Err((None, BrokerError::TooLarge { what, bytes, bytes_max, setting: "fixed" }));
    }
    let (rules, mut ids) = (TopicRules::new(topic), BTreeSet::new());
    for (index, new) in request.schedules.iter().enumerate() {
        let reject = |error| (Some(index), error);
        if !new.id.is_empty() {
            check_id(&new.id).map_err(reject)?;
            if !ids.insert(&new.id) {
                return Err(reject(invalid("id", format!("'{}' is given twice", new.id))));
            }
        }
        check_partition(new.partition, topic).map_err(reject)?;
        let at_ms = due_at_ms(new.time, now_ms).map_err(reject)?;
        rules.check(new.record.as_ref(), at_ms.max(now_ms)).map_err(reject)?;
    }
    Ok(())
}

/// What a topic demands of a scheduled record.
pub(super) struct TopicRules {
    limits: BatchLimits,
    timestamps: TimestampPolicy,
}

impl TopicRules {
    pub(super) fn new(topic: &TopicView) -> Self {
        let config = TopicConfig::read(&topic.config);
        let limits =
            BatchLimits::for_records(RECORD_BYTES_MAX.min(config.record_bytes_max as usize));
        Self {
            limits: BatchLimits { keys_required: config.compact, ..limits },
            timestamps: TimestampPolicy::read(&topic.config),
        }
    }

    /// Fails unless a producer could publish the record at `at_ms`.
    pub(super) fn check(&self, record: Option<&v1::Record>, at_ms: i64) -> Result<(), BrokerError> {
        let record = record.ok_or_else(|| invalid("record", "is missing"))?;
        // The timestamps of any two records must be able to share a batch.
        if record.timestamp_ms.is_some_and(|ms| ms < 0) {
            return Err(invalid("timestamp_ms", "must not be negative"));
        }
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_topic_limits(self.limits);
        record.push_to(&mut builder, at_ms)?;
        let batch = builder.build()?;
        batch::validate(&batch, ValidateDepth::Structure, &self.limits)?;
        match self.timestamps.allowed(|| at_ms) {
            Some(allowed) => Ok(check_timestamps(&batch, &allowed, &self.limits)?),
            None => Ok(()),
        }
    }
}
