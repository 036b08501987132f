//! Hashes the contents of a request, to distinguish a retry from another use of its idempotency key
//! (ADR 68). Fingerprints are stored, so their input must never change.

use bytes::{Buf, Bytes};
use highwater_proto::batch::{BatchError, BatchView};
use highwater_proto::v1;
use highwater_proto::v1::new_schedule::Time;
use ring::digest::{Context, SHA256};

/// Headers that depend on the attempt or on the protocol.
const TRANSPORT_HEADERS: [&[u8]; 6] = [
    b"traceparent",
    b"tracestate",
    b"baggage",
    b"ce_traceparent",
    b"ce_tracestate",
    b"content-type",
];
/// Headers that the Rust client generates for each call or process.
const GENERATED_HEADERS: [&[u8]; 3] = [b"ce_id", b"ce_time", b"ce_source"];
/// The header with a CloudEvent's type.
const TYPE_HEADER: &[u8] = b"ce_type";

/// A hash of the contents that were added.
pub(crate) struct Fingerprint(Context);

impl Fingerprint {
    pub(crate) fn new() -> Self {
        Self(Context::new(&SHA256))
    }

    /// Hashes a batch that a client has encoded. Timestamps and generated headers are omitted,
    /// because nothing shows whether the application or its library chose them.
    ///
    /// So is the value of a typed event. The client serialises it again for a retry, and a map's
    /// order or a schema's ID can change the bytes of an equal event.
    pub(crate) fn of_batch(batch: Bytes) -> Result<u32, BatchError> {
        let mut fingerprint = Self::new();
        for record in BatchView::parse(batch)?.records()? {
            let record = record?;
            let headers = record.headers.iter().map(|(key, value)| (&key[..], value.as_deref()));
            let headers = headers.filter(|(key, _)| !GENERATED_HEADERS.contains(key));
            let is_typed = record.headers.iter().any(|(key, _)| &key[..] == TYPE_HEADER);
            let value = record.value.as_deref().filter(|_| !is_typed);
            fingerprint.add_contents(record.key.as_deref(), value, headers);
            fingerprint.add_number(None);
        }
        Ok(fingerprint.finish())
    }

    /// Hashes schedules as they were requested: a delay is not converted to a time.
    pub(crate) fn of_schedules(schedules: &[v1::NewSchedule]) -> u32 {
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

    /// Adds a record before the broker assigns its timestamp.
    pub(crate) fn add_record(&mut self, record: &v1::Record) {
        let headers = record.headers.iter().map(|it| (it.key.as_bytes(), it.value.as_deref()));
        self.add_contents(record.key.as_deref(), record.value.as_deref(), headers);
        self.add_number(record.timestamp_ms);
    }

    pub(crate) fn add_number(&mut self, number: Option<i64>) {
        self.add_bytes(number.map(i64::to_be_bytes).as_ref().map(|bytes| &bytes[..]));
    }

    /// Returns a number from 1 to 2^30, which is a valid sequence number for a batch of any size.
    /// Stored data uses 0 for a missing fingerprint.
    pub(crate) fn finish(self) -> u32 {
        (self.0.finish().as_ref().get_u32() >> 2) + 1
    }

    fn add_contents<'a>(
        &mut self,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)>,
    ) {
        let mut headers: Vec<_> =
            headers.filter(|(key, _)| !TRANSPORT_HEADERS.contains(key)).collect();
        // Applications often take headers from a map whose order differs between processes.
        headers.sort_by_key(|(key, _)| *key);
        let headers = headers.into_iter().flat_map(|(key, value)| [Some(key), value]);
        [key, value].into_iter().for_each(|field| self.add_bytes(field));
        headers.chain([None]).for_each(|field| self.add_bytes(field));
    }

    fn add_bytes(&mut self, bytes: Option<&[u8]>) {
        self.0.update(&bytes.map_or(u64::MAX, |it| it.len() as u64).to_be_bytes());
        self.0.update(bytes.unwrap_or_default());
    }
}

#[cfg(test)]
mod tests {
    use highwater_proto::batch::{BatchBuilder, Compression};

    use super::*;

    fn of(codec: Compression, timestamp_ms: i64, headers: &[(&str, &str)]) -> u32 {
        let headers: Vec<_> = headers.iter().map(|(key, it)| (*key, Some(it.as_bytes()))).collect();
        let mut builder = BatchBuilder::new(codec);
        builder.push(timestamp_ms, None, Some(b"v"), &headers).unwrap();
        Fingerprint::of_batch(builder.build().unwrap()).unwrap()
    }

    #[test]
    fn stored_format_is_stable() {
        assert_eq!(of(Compression::None, 0, &[]), 756_162_100);
    }

    #[test]
    fn batch_keeps_its_fingerprint_when_another_process_encodes_it() {
        let original = of(Compression::None, 1, &[("a", "1"), ("b", "2"), ("ce_id", "x")]);
        let retry =
            [("b", "2"), ("a", "1"), ("ce_id", "y"), ("ce_time", "t"), ("traceparent", "p")];
        assert_eq!(of(Compression::Zstd, 2, &retry), original);
        assert_ne!(of(Compression::None, 1, &[("a1", ""), ("b", "2")]), original);
    }

    #[test]
    fn typed_event_is_compared_by_its_type_and_not_by_its_serialisation() {
        let typed = |event_type: &str, value: &str| {
            let mut builder = BatchBuilder::new(Compression::None);
            let headers = [("ce_type", Some(event_type.as_bytes()))];
            builder.push(0, None, Some(value.as_bytes()), &headers).unwrap();
            Fingerprint::of_batch(builder.build().unwrap()).unwrap()
        };
        assert_eq!(typed("placed", r#"{"a":1,"b":2}"#), typed("placed", r#"{"b":2,"a":1}"#));
        assert_ne!(typed("placed", "{}"), typed("refunded", "{}"));
    }
}
