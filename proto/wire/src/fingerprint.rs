//! Hashes the contents of a publish request, to distinguish a retry from another use of its
//! idempotency key (ADR 48). Fingerprints are stored, so their input must never change.

use bytes::Buf;
use ring::digest::{Context, SHA256};

use crate::v1;
use crate::v1::new_schedule::Time;

/// Headers that differ between the attempts of one request.
pub const TRACE_HEADERS: [&str; 5] =
    ["traceparent", "tracestate", "baggage", "ce_traceparent", "ce_tracestate"];

/// The highest fingerprint. Up to it, each is a valid sequence number for a batch of any size.
pub const FINGERPRINT_MAX: u32 = 1 << 30;

/// A hash of the contents that were added.
pub struct Fingerprint(Context);

impl Fingerprint {
    fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    /// Hashes records before the broker assigns their timestamps.
    pub fn of_records(records: &[(Option<u32>, v1::Record)]) -> Self {
        let mut fingerprint = Self::new();
        records.iter().for_each(|(_, record)| fingerprint.add_record(record));
        fingerprint
    }

    /// Adds the partition of each record, so that equal fingerprints mean equal batches.
    pub fn in_partitions(mut self, partitions: &[u32]) -> u32 {
        partitions.iter().for_each(|partition| self.add_number(Some(i64::from(*partition))));
        self.finish()
    }

    /// Hashes schedules as they were requested: a delay is not converted to a time.
    pub fn of_schedules(schedules: &[v1::NewSchedule]) -> u32 {
        let mut fingerprint = Self::new();
        for v1::NewSchedule { id, time, partition, record } in schedules {
            let (at_ms, delay_ms) = match *time {
                Some(Time::AtMs(at_ms)) => (Some(at_ms), None),
                Some(Time::DelayMs(delay_ms)) => (None, Some(delay_ms.cast_signed())),
                None => (None, None),
            };
            fingerprint.add_bytes(Some(id.as_bytes()));
            for number in [at_ms, delay_ms, partition.map(i64::from)] {
                fingerprint.add_number(number);
            }
            record.iter().for_each(|record| fingerprint.add_record(record));
        }
        fingerprint.finish()
    }

    /// Returns a number from 1 to [`FINGERPRINT_MAX`]. Stored data uses 0 for a missing fingerprint.
    pub fn finish(self) -> u32 {
        (self.0.finish().as_ref().get_u32() >> 2) + 1
    }

    fn add_record(&mut self, record: &v1::Record) {
        let mut headers: Vec<&v1::Header> = record.headers.iter().collect();
        headers.retain(|header| !TRACE_HEADERS.contains(&header.key.as_str()));
        // Applications often take headers from a map whose order differs between processes.
        headers.sort_by(|a, b| a.key.cmp(&b.key));
        self.add_bytes(record.key.as_deref());
        self.add_bytes(record.value.as_deref());
        for header in headers {
            self.add_bytes(Some(header.key.as_bytes()));
            self.add_bytes(header.value.as_deref());
        }
        self.add_bytes(None);
        self.add_number(record.timestamp_ms);
    }

    fn add_number(&mut self, number: Option<i64>) {
        self.add_bytes(number.map(i64::to_be_bytes).as_ref().map(|bytes| &bytes[..]));
    }

    fn add_bytes(&mut self, bytes: Option<&[u8]>) {
        self.0.update(&bytes.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
        self.0.update(bytes.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(headers: &[(&str, &'static str)]) -> u32 {
        let headers = headers
            .iter()
            .map(|&(key, value)| v1::Header { key: key.into(), value: Some(value.into()) });
        let record = v1::Record {
            value: Some("v".into()),
            headers: headers.collect(),
            ..Default::default()
        };
        Fingerprint::of_records(&[(None, record)]).finish()
    }

    #[test]
    fn stored_format_is_stable() {
        assert_eq!(of(&[]), 756_162_100);
    }

    #[test]
    fn header_order_and_trace_context_are_ignored() {
        let original = of(&[("a", "1"), ("b", "2")]);
        assert_eq!(of(&[("b", "2"), ("a", "1"), ("traceparent", "p")]), original);
        assert_ne!(of(&[("a1", ""), ("b", "2")]), original);
    }
}
