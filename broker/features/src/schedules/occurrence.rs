//! Turns the record of a recurring schedule into the record of one occurrence.

use highwater_wire::cloud_event::conform;
use highwater_wire::fingerprint::TRACE_HEADERS;
use highwater_wire::schedule::{ID_HEADER, MISSED_SINCE_HEADER, TIME_HEADER};
use highwater_wire::timestamp::rfc3339;
use highwater_wire::v1;

const EVENT_ID: &str = "ce_id";
const EVENT_TIME: &str = "ce_time";

fn is_cloud_event(record: &v1::Record) -> bool {
    record.headers.iter().any(|it| matches!(&*it.key, "ce_specversion" | "ce_type"))
}

/// Removes the headers that identify a single event, and so differ between two declarations.
pub(super) fn remove_identity(record: &mut v1::Record) {
    let is_cloud_event = is_cloud_event(record);
    record.headers.retain(|header| match &*header.key {
        EVENT_ID | EVENT_TIME => !is_cloud_event,
        ID_HEADER | TIME_HEADER | MISSED_SINCE_HEADER => false,
        key => !TRACE_HEADERS.contains(&key),
    });
}

/// Adds the headers of the occurrence at `at_ms`. They are the same on every node, and after a
/// restore.
pub(super) fn with_identity(
    mut record: v1::Record,
    id: &str,
    at_ms: i64,
    missed_since_ms: Option<i64>,
) -> v1::Record {
    let header = |key: &str, value: &str| v1::Header {
        key: key.to_owned(),
        value: Some(value.to_owned().into()),
    };
    let time = rfc3339(at_ms);
    if is_cloud_event(&record) {
        record
            .headers
            .extend(conform("id", &format!("{id}@{time}")).map(|it| header(EVENT_ID, &it)));
        record.headers.push(header(EVENT_TIME, &time));
    }
    record.headers.extend([header(ID_HEADER, id), header(TIME_HEADER, &time)]);
    record.headers.extend(missed_since_ms.map(|it| header(MISSED_SINCE_HEADER, &rfc3339(it))));
    record
}
