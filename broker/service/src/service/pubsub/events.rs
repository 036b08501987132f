//! Converts between events and records.
//!
//! An event's `type` is stored as a CloudEvent in binary mode. The attributes that this needs are
//! one run of headers, from [`SOURCE`] to `ce_type`, which a delivery leaves out again. A subscriber
//! thus receives exactly the headers that were published, through whichever protocol.

use bytes::Bytes;
use highwater_wire::cloud_event::{SPEC_VERSION, conform};
use highwater_wire::pubsub::v1::{Delivery, Event, Header, Position};
use highwater_wire::timestamp::rfc3339;
use highwater_wire::v1;
use uuid::Uuid;

use crate::error::BrokerError;
use crate::service::error::invalid;

const TYPE_HEADER: &str = "ce_type";
const SOURCE_HEADER: &str = "ce_source";
const SPEC_VERSION_HEADER: &str = "ce_specversion";
const ID_HEADER: &str = "ce_id";
const TIME_HEADER: &str = "ce_time";

/// The source of an event that has none of its own. It is stored, so it must never change.
const SOURCE: &str = "/highwater/pubsub";

/// Converts the event at `index` of a request. Also returns whether its type has become the last
/// header, in which case it needs [`Attributes::add_to`].
pub(super) fn to_record(event: Event, index: usize) -> Result<(v1::Record, bool), BrokerError> {
    let Event { key, value, headers: given, r#type: event_type, .. } = event;
    let reject = |field: &str, why: &str| Err(invalid(&format!("events[{index}].{field}"), why));
    let mut headers = Vec::with_capacity(given.len() + if event_type.is_empty() { 0 } else { 5 });
    for Header { name, value, null_value, .. } in given {
        if null_value && !value.is_empty() {
            return reject("headers", "a header has both a value and null_value");
        }
        headers.push(v1::Header { key: name, value: (!null_value).then_some(value) });
    }
    let is_typed = match headers.iter().find(|header| header.key == TYPE_HEADER) {
        _ if event_type.is_empty() => false,
        // An event that was received from another protocol is stored as it was.
        Some(header) if header.value.as_deref() == Some(event_type.as_bytes()) => false,
        Some(_) => return reject("type", "differs from the header ce_type; remove the header"),
        None if conform("type", &event_type).as_deref() == Some(event_type.as_str()) => true,
        None => return reject("type", "must not be blank, or contain control characters"),
    };
    if is_typed {
        headers.push(v1::Header { key: TYPE_HEADER.to_owned(), value: Some(event_type.into()) });
    }
    Ok((v1::Record { key, value, headers, timestamp_ms: None }, is_typed))
}

/// The CloudEvents attributes that the broker supplies for the typed events of one request.
pub(super) struct Attributes {
    time: Bytes,
    first_id: u128,
}

impl Attributes {
    pub(super) fn new(now_ms: i64) -> Self {
        Self { time: rfc3339(now_ms).into(), first_id: Uuid::new_v4().as_u128() }
    }

    /// Inserts the attributes that the record at `index` lacks before its type.
    pub(super) fn add_to(&self, record: &mut v1::Record, index: usize) {
        let event_type = record.headers.pop();
        debug_assert!(event_type.as_ref().is_some_and(|header| header.key == TYPE_HEADER));
        // The low bits of a UUID are random, so this is one too.
        let id = Uuid::from_u128(self.first_id ^ index as u128);
        for (name, value) in [
            (SOURCE_HEADER, Bytes::from_static(SOURCE.as_bytes())),
            (SPEC_VERSION_HEADER, Bytes::from_static(SPEC_VERSION.as_bytes())),
            (ID_HEADER, id.to_string().into()),
            (TIME_HEADER, self.time.clone()),
        ] {
            if !record.headers.iter().any(|header| header.key == name) {
                record.headers.push(v1::Header { key: name.to_owned(), value: Some(value) });
            }
        }
        record.headers.extend(event_type);
    }
}

/// Converts a record to a first delivery without a receipt.
pub(super) fn delivery(partition: u32, record: v1::FetchedRecord) -> Delivery {
    let v1::FetchedRecord { offset, timestamp_ms, key, value, mut headers } = record;
    let event_type = headers.iter().find(|header| header.key == TYPE_HEADER);
    let event_type = event_type.and_then(|header| str::from_utf8(header.value.as_ref()?).ok());
    let mut event = Event::default();
    (event.key, event.value) = (key, value);
    event.r#type = event_type.unwrap_or_default().to_owned();
    if !event.r#type.is_empty() {
        remove_attributes(&mut headers);
    }
    event.headers = headers.into_iter().map(to_header).collect();
    let mut delivery = Delivery::default();
    delivery.event = Some(event);
    delivery.position = Some(Position::new(partition, offset));
    delivery.timestamp_ms = timestamp_ms;
    delivery.attempt = 1;
    delivery
}

fn to_header(stored: v1::Header) -> Header {
    let is_null = stored.value.is_none();
    let mut header = Header::new(stored.key, stored.value.unwrap_or_default());
    header.null_value = is_null;
    header
}

/// Removes the headers that stand for an event's `type`, if the broker added them.
fn remove_attributes(headers: &mut Vec<v1::Header>) {
    let is_marker = |header: &v1::Header| {
        header.key == SOURCE_HEADER && header.value.as_deref() == Some(SOURCE.as_bytes())
    };
    let Some(first) = headers.iter().position(is_marker) else { return };
    let is_supplied = |header: &&v1::Header| {
        matches!(header.key.as_str(), SPEC_VERSION_HEADER | ID_HEADER | TIME_HEADER)
    };
    let last = first + 1 + headers[first + 1..].iter().take_while(is_supplied).count();
    if headers.get(last).is_some_and(|header| header.key == TYPE_HEADER) {
        headers.drain(first..=last);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(event_type: &str, headers: &[(&str, Option<&'static str>)]) -> Event {
        let stored = |&(name, value): &(&str, Option<&'static str>)| v1::Header {
            key: name.to_owned(),
            value: value.map(Bytes::from),
        };
        let mut event = Event::default();
        event.r#type = event_type.to_owned();
        event.headers = headers.iter().map(stored).map(to_header).collect();
        event
    }

    fn store(event: Event) -> v1::FetchedRecord {
        let (mut record, is_typed) = to_record(event, 0).unwrap();
        if is_typed {
            Attributes::new(0).add_to(&mut record, 0);
        }
        let v1::Record { key, value, headers, .. } = record;
        v1::FetchedRecord { key, value, headers, ..Default::default() }
    }

    fn names(record: &v1::FetchedRecord) -> Vec<&str> {
        record.headers.iter().map(|header| header.key.as_str()).collect()
    }

    #[test]
    fn delivered_event_equals_the_published_one() {
        for published in [
            event("", &[]),
            event("t.v1", &[]),
            event("t.v1", &[("a", None), ("a", Some("")), ("", Some("x"))]),
            event("t.v1", &[("ce_id", Some("mine")), ("ce_time", Some("then"))]),
            event("t.v1", &[("ce_type", Some("t.v1")), ("ce_type", Some("other"))]),
            event("a\nb", &[("ce_type", Some("a\nb"))]),
            event("", &[("ce_type", None)]),
        ] {
            assert_eq!(delivery(0, store(published.clone())).event, Some(published));
        }
    }

    #[test]
    fn typed_event_is_stored_as_a_cloud_event() {
        let stored = store(event("t.v1", &[("ce_id", Some("mine"))]));
        assert_eq!(names(&stored), ["ce_id", "ce_source", "ce_specversion", "ce_time", "ce_type"]);
        assert!(store(event("", &[])).headers.is_empty());
    }

    #[test]
    fn event_with_its_own_source_is_delivered_with_all_attributes() {
        let stored = store(event("t.v1", &[("ce_source", Some("/shop"))]));
        let delivered = delivery(0, stored.clone()).event.unwrap();
        assert_eq!((delivered.r#type.as_str(), delivered.headers.len()), ("t.v1", 5));
        assert_eq!(store(delivered), stored);
    }

    #[test]
    fn headers_that_were_added_later_are_delivered() {
        let mut stored = store(event("t.v1", &[]));
        stored.headers.push(v1::Header { key: "reason".to_owned(), value: Some("x".into()) });
        assert_eq!(delivery(0, stored).event, Some(event("t.v1", &[("reason", Some("x"))])));
    }

    #[test]
    fn contradictory_events_are_rejected() {
        let mut both = event("", &[("a", Some("x"))]);
        both.headers[0].null_value = true;
        let other_header = event("t.v1", &[("ce_type", Some("t.v2"))]);
        for rejected in [both, other_header, event(" ", &[]), event("a\nb", &[])] {
            let error = to_record(rejected, 3).unwrap_err();
            assert!(error.to_string().contains("events[3]"), "{error}");
        }
    }
}
