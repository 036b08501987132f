//! Typed events: Rust types with a name, a version, a key and a serialization format.
//!
//! An event type is not tied to a topic, and may be published to several.
//!
//! ```
//! use highwater_client::event::{Attributes, Event};
//! use highwater_client::Record;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize, Event)]
//! #[event(name = "order.placed", version = 2, key = "order_id")]
//! struct OrderPlaced {
//!     order_id: String,
//!     amount_cents: u64,
//! }
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let event = OrderPlaced { order_id: "o-1".into(), amount_cents: 1250 };
//! let record = Record::of(&event, &Attributes::new("e-1", "/shop/orders"))?;
//! assert_eq!(record.key.as_deref(), Some(&b"o-1"[..]));
//! assert_eq!(OrderPlaced::event_type(), "order.placed.v2");
//! # Ok(()) }
//! ```
//!
//! The key field must implement `ToString`, and the format must be able to serialize the type.
//! Neither of these compiles:
//!
//! ```compile_fail
//! # use highwater_client::event::Event;
//! #[derive(serde::Serialize, serde::Deserialize, Event)]
//! #[event(name = "order.placed", key = "lines")]
//! struct OrderPlaced {
//!     lines: Vec<u8>,
//! }
//! ```
//!
//! ```compile_fail
//! # use highwater_client::event::Event;
//! #[derive(Event)]
//! #[event(name = "order.placed")]
//! struct OrderPlaced;
//! ```
//!
//! [`Producer::publish`](crate::Producer::publish) builds the record with a random id and the
//! current time, and sends it. [`crate::Event::decode`] converts a consumed record back.
//!
//! # Wire format
//!
//! Events are [CloudEvents 1.0](https://github.com/cloudevents/spec) in the binary mode of the
//! Kafka protocol binding, so any CloudEvents library can read them. The payload is the record's
//! value, the attributes are headers, and the partition key is the record's key.
//!
//! | header | value |
//! | --- | --- |
//! | `ce_specversion` | `1.0` |
//! | `ce_id` | unique within the source; an [`Inbox`](crate::worker::Inbox) deduplicates by it |
//! | `ce_source` | the publisher, as a URI reference |
//! | `ce_type` | [`Event::event_type`]: `order.placed.v2` |
//! | `ce_time` | the time of the event, in RFC 3339 format |
//! | `ce_subject` | [`Attributes::subject`], if set |
//! | `ce_partitionkey` | the key, if there is one and it is UTF-8 |
//! | `content-type` | `application/json` or `application/protobuf` |
//! | `traceparent`, `tracestate` | [W3C trace context](https://www.w3.org/TR/trace-context/), if any |

mod cloud;
mod structured;
mod trace;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::schema::{EventSchema, SchemaType};

pub use cloud::{Attributes, ID, SOURCE, SUBJECT, TIME, TRACEPARENT, TRACESTATE, TYPE};
use structured::Mode;
#[cfg(feature = "opentelemetry")]
pub(crate) use trace::current as current_trace;
pub(crate) use trace::{
    CurrentTrace, headers as trace_headers, trace_context_of, trace_from_headers,
    within as within_trace,
};
pub use trace::{InvalidTrace, TraceContext};

/// Derives [`Event`](trait@Event): `#[event(name = "order.placed", version = 2, key =
/// "order_id")]`.
///
/// - `name`: [`Event::NAME`]. Required.
/// - `version`: [`Event::VERSION`]. Default: 1.
/// - `key`: the field whose `to_string()` is the key. Without it, events have no key and are
///   unordered.
/// - `format`: `"json"` (the default; requires serde's `Serialize` and `Deserialize`) or
///   `"protobuf"` (requires `prost::Message`).
/// - `schema`: the path of an [`EventSchema`] constant, for [`Event::SCHEMA`].
///
/// ```
/// use highwater_client::event::Event;
///
/// #[derive(Clone, PartialEq, prost::Message, Event)]
/// #[event(name = "stock.reserved", key = "order_id", format = "protobuf")]
/// struct StockReserved {
///     #[prost(string, tag = "1")]
///     order_id: String,
/// }
/// assert_eq!(StockReserved::event_type(), "stock.reserved.v1");
/// ```
pub use highwater_derive::Event;

/// A type that can be published and handled as an event. Usually derived with [`macro@Event`].
pub trait Event: Sized + Send + 'static {
    /// The event's name, as dot-separated words: `order.placed`.
    const NAME: &'static str;
    /// The schema version. Increment it when existing consumers could not read the new schema.
    const VERSION: u32;
    /// The serialization format.
    type Format: Format<Self>;
    /// The schema in the [registry](crate::schema), if any. `publish` then puts its ID before each
    /// value, and a worker also recognizes the type by it.
    const SCHEMA: Option<EventSchema> = None;

    /// Returns the partition key. Events with the same key go to one partition and are handled in
    /// order. `None` allows any partition.
    fn key(&self) -> Option<Key>;

    /// Returns the CloudEvents type, which combines name and version: `order.placed.v2`.
    fn event_type() -> String {
        format!("{}.v{}", Self::NAME, Self::VERSION)
    }
}

/// An event's partition key: arbitrary bytes, usually text.
pub type Key = Bytes;

/// A boxed error from a format, an inbox or a layer.
pub type Cause = Box<dyn std::error::Error + Send + Sync>;

/// A serialization format for events of type `E`.
#[diagnostic::on_unimplemented(
    message = "`{E}` cannot be serialized as `{Self}`",
    note = "JSON needs `#[derive(serde::Serialize, serde::Deserialize)]`",
    note = "Protocol Buffers need `#[derive(prost::Message)]`"
)]
pub trait Format<E> {
    /// The value of the `content-type` header.
    const CONTENT_TYPE: &'static str;
    /// The language of the format's schemas. If it is set, a schema ID before a value is removed
    /// before [`decode`](Self::decode).
    const SCHEMA_TYPE: Option<SchemaType> = None;
    /// Serializes an event.
    fn encode(event: &E) -> Result<Bytes, Cause>;
    /// Deserializes an event.
    fn decode(bytes: &Bytes) -> Result<E, Cause>;
}

/// The JSON format, implemented with serde.
#[derive(Clone, Copy, Debug)]
pub struct Json;

#[diagnostic::do_not_recommend]
impl<E: Serialize + DeserializeOwned> Format<E> for Json {
    const CONTENT_TYPE: &'static str = "application/json";
    const SCHEMA_TYPE: Option<SchemaType> = Some(SchemaType::Json);

    fn encode(event: &E) -> Result<Bytes, Cause> {
        Ok(serde_json::to_vec(event)?.into())
    }

    fn decode(bytes: &Bytes) -> Result<E, Cause> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

/// The Protocol Buffers format, implemented with prost.
#[derive(Clone, Copy, Debug)]
pub struct Protobuf;

#[diagnostic::do_not_recommend]
impl<E: prost::Message + Default> Format<E> for Protobuf {
    const CONTENT_TYPE: &'static str = "application/protobuf";
    const SCHEMA_TYPE: Option<SchemaType> = Some(SchemaType::Protobuf);

    fn encode(event: &E) -> Result<Bytes, Cause> {
        Ok(event.encode_to_vec().into())
    }

    fn decode(bytes: &Bytes) -> Result<E, Cause> {
        Ok(E::decode(bytes.clone())?)
    }
}

/// The error of serializing an event.
#[derive(Clone, Debug, thiserror::Error)]
#[error("an event of type {event_type} cannot be encoded: {cause}")]
pub struct EncodeError {
    /// The event's type.
    pub event_type: String,
    /// The format's error.
    pub cause: Arc<dyn std::error::Error + Send + Sync>,
}

/// The error of decoding a record as an event of a given type. Retrying does not help.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{topic}:{partition}@{offset} is not a valid {expected}: {why}")]
pub struct DecodeError {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: u32,
    /// The record's offset.
    pub offset: i64,
    /// The expected event type.
    pub expected: String,
    /// The type that the record declares, if any.
    pub found: Option<String>,
    /// A description of the problem.
    pub why: String,
}

impl crate::Record {
    /// Encodes a typed event as a record, with its attributes as headers.
    ///
    /// The value has no schema ID. For a type with a [schema](Event::SCHEMA), use
    /// [`Schemas::record_of`](crate::schema::Schemas::record_of).
    pub fn of<E: Event>(event: &E, attributes: &Attributes) -> Result<Self, EncodeError> {
        let encoded = E::Format::encode(event).map_err(|cause| EncodeError {
            event_type: E::event_type(),
            cause: Arc::from(cause),
        })?;
        let (key, content_type) = (event.key(), E::Format::CONTENT_TYPE);
        let headers = attributes.headers(&E::event_type(), content_type, key.as_deref());
        Ok(Self { key, value: Some(encoded), headers, ..Self::default() })
    }
}

impl crate::Event {
    /// Returns the value of the first header with this name.
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        let found = self.headers.iter().find(|header| header.key == name)?;
        found.value.as_deref()
    }

    /// Returns the value of the first header with this name, if it is UTF-8.
    pub fn header_str(&self, name: &str) -> Option<&str> {
        self.header(name).and_then(|value| std::str::from_utf8(value).ok())
    }

    /// Returns a CloudEvents attribute by its header name. In structured mode it is read from the
    /// envelope.
    pub(crate) fn attribute(&self, header: &str) -> Option<Cow<'_, str>> {
        match structured::mode(self) {
            Mode::Binary => self.header_str(header).map(Cow::Borrowed),
            Mode::Json => structured::attribute(self.value.as_ref()?, header.strip_prefix("ce_")?),
            Mode::Other(_) => None,
        }
    }

    /// Returns an error message if this is a structured CloudEvent whose type cannot be determined.
    pub(crate) fn envelope_error(&self) -> Option<String> {
        match structured::mode(self) {
            Mode::Other(format) => Some(format!(
                "it is a CloudEvent in the unsupported format {format}; use application/cloudevents+json or binary mode"
            )),
            Mode::Json if self.attribute(TYPE).is_none() => {
                Some("its CloudEvents envelope has no type".to_owned())
            }
            Mode::Binary | Mode::Json => None,
        }
    }

    /// Returns the declared type: the `ce_type` header, or `type` in the envelope of a
    /// structured-mode JSON CloudEvent.
    pub fn event_type(&self) -> Option<&str> {
        if structured::mode(self) == Mode::Binary {
            return self.header_str(TYPE);
        }
        match self.attribute(TYPE)? {
            Cow::Borrowed(name) => Some(name),
            // A type name with JSON escapes cannot be borrowed. Type names should never need
            // escapes, but `is` and `decode` handle them.
            Cow::Owned(_) => None,
        }
    }

    /// Returns the publisher's trace context.
    pub fn trace(&self) -> Option<TraceContext> {
        // Also accept the CloudEvents spelling of the header.
        self.trace_header(TRACEPARENT, "ce_traceparent")?.parse().ok()
    }

    /// Returns the publisher's trace context together with its `tracestate`.
    pub(crate) fn trace_context(&self) -> Option<CurrentTrace> {
        let state = self.trace_header(TRACESTATE, "ce_tracestate").map(Arc::from);
        self.trace().map(|trace| CurrentTrace { trace, state })
    }

    fn trace_header(&self, name: &str, attribute: &str) -> Option<Cow<'_, str>> {
        self.header_str(name).map(Cow::Borrowed).or_else(|| self.attribute(attribute))
    }

    /// Returns whether the record declares the type `E`.
    pub fn is<E: Event>(&self) -> bool {
        self.attribute(TYPE).is_some_and(|name| name == E::event_type())
    }

    /// Decodes the record as an event of type `E`. A record that declares no type is assumed to be
    /// an `E`. JSON and Protobuf values may be in the [registry's](crate::schema) wire format.
    pub fn decode<E: Event>(&self) -> Result<E, DecodeError> {
        let found = self.attribute(TYPE);
        let error = |why: String| DecodeError {
            topic: self.topic.clone(),
            partition: self.partition,
            offset: self.offset,
            expected: E::event_type(),
            found: found.as_ref().map(ToString::to_string),
            why,
        };
        if let Some(found) = found.as_ref().filter(|found| ***found != *E::event_type()) {
            return Err(error(match structured::mode(self) {
                Mode::Binary => format!("its {TYPE} header is {found}"),
                _ => format!("its envelope has type {found}"),
            }));
        }
        if let Some(why) = self.envelope_error() {
            return Err(error(why));
        }
        let data = match &self.value {
            Some(envelope) if structured::mode(self) == Mode::Json => {
                structured::data(envelope).map_err(&error)?
            }
            value => match E::Format::SCHEMA_TYPE {
                Some(schema_type) => self.unframed_value(schema_type).map_err(&error)?,
                None => value.clone(),
            },
        };
        let Some(data) = data else { return Err(error("it has no value".to_owned())) };
        E::Format::decode(&data).map_err(|cause| error(cause.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;
    use crate::record::Header;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Placed {
        order: String,
    }

    impl Event for Placed {
        const NAME: &'static str = "order.placed";
        const VERSION: u32 = 2;
        type Format = Json;

        fn key(&self) -> Option<Bytes> {
            Some(self.order.clone().into())
        }
    }

    #[derive(Clone, PartialEq, prost::Message)]
    struct Reserved {
        #[prost(uint32, tag = "1")]
        pieces: u32,
    }

    impl Event for Reserved {
        const NAME: &'static str = "stock.reserved";
        const VERSION: u32 = 1;
        type Format = Protobuf;

        fn key(&self) -> Option<Bytes> {
            None
        }
    }

    fn read(record: crate::Record) -> crate::Event {
        crate::Event {
            topic: "orders".into(),
            partition: 3,
            offset: 42,
            timestamp_ms: 0,
            key: record.key,
            value: record.value,
            headers: record.headers,
        }
    }

    const TRACE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn attributes() -> Attributes {
        Attributes::new("e-1", "/shop")
    }

    #[test]
    fn event_round_trips_in_both_formats() {
        let placed = Placed { order: "o-1".into() };
        let event = read(crate::Record::of(&placed, &attributes()).unwrap());
        assert_eq!(event.decode::<Placed>().unwrap(), placed);
        assert!(event.is::<Placed>() && !event.is::<Reserved>());
        let reserved = Reserved { pieces: 7 };
        let event = read(crate::Record::of(&reserved, &attributes()).unwrap());
        assert_eq!(event.decode::<Reserved>().unwrap(), reserved);
        assert_eq!(event.header_str("content-type"), Some("application/protobuf"));
    }

    /// Uses the structured-mode example from section 3.3 of the CloudEvents Kafka binding, and the
    /// same event in binary mode (section 3.2).
    #[test]
    fn structured_and_binary_mode_decode_to_the_same_event() {
        let mut binary =
            read(crate::Record::of(&Placed { order: "o-1".into() }, &attributes()).unwrap());
        binary.headers.push(Header::new("ce_traceparent", TRACE));
        let envelope = format!(
            r#"{{"specversion":"1.0","type":"order.placed.v2","source":"/shop","id":"e-1",
                "traceparent":"{TRACE}","datacontenttype":"application/json","data":{{"order":"o-1"}}}}"#
        );
        let mut structured = read(crate::Record::new(envelope));
        let content_type = "application/cloudevents+json; charset=UTF-8";
        structured.headers.push(Header::new("content-type", content_type));
        for event in [&binary, &structured] {
            assert_eq!(event.event_type(), Some("order.placed.v2"));
            assert!(event.is::<Placed>() && !event.is::<Reserved>());
            assert_eq!(event.decode::<Placed>().unwrap().order, "o-1");
            assert_eq!(event.trace().map(|trace| trace.to_string()).as_deref(), Some(TRACE));
            assert_eq!(event.attribute(ID).as_deref(), Some("e-1"));
        }
        let error = structured.decode::<Reserved>().unwrap_err().to_string();
        assert!(error.ends_with("its envelope has type order.placed.v2"), "{error}");
        structured.headers[0] = Header::new("content-type", "application/cloudevents+avro");
        let error = structured.decode::<Placed>().unwrap_err().to_string();
        assert!(error.contains("unsupported format application/cloudevents+avro"), "{error}");
        structured.headers[0] = Header::new("content-type", content_type);
        structured.value = Some("{}".into());
        let error = structured.decode::<Placed>().unwrap_err().to_string();
        assert!(error.ends_with("has no type"), "{error}");
    }

    #[test]
    fn decode_error_reports_the_location_and_the_type() {
        let placed = Placed { order: "o-1".into() };
        let mut event = read(crate::Record::of(&placed, &attributes()).unwrap());
        let error = event.decode::<Reserved>().unwrap_err();
        assert_eq!(
            error.to_string(),
            "orders:3@42 is not a valid stock.reserved.v1: its ce_type header is order.placed.v2"
        );
        assert_eq!(error.found.as_deref(), Some("order.placed.v2"));
        event.value = Some("{".into());
        let error = event.decode::<Placed>().unwrap_err().to_string();
        assert!(error.starts_with("orders:3@42 is not a valid order.placed.v2: EOF"), "{error}");
        event.value = None;
        let error = event.decode::<Placed>().unwrap_err().to_string();
        assert!(error.ends_with("it has no value"), "{error}");
    }

    #[test]
    fn untyped_record_decodes_as_the_requested_type() {
        let mut event = read(crate::Record::new(r#"{"order":"o-1"}"#));
        assert_eq!(event.decode::<Placed>().unwrap().order, "o-1");
        assert!(!event.is::<Placed>());
        event.headers.push(Header::new(TYPE, "other"));
        assert!(event.decode::<Placed>().is_err());
    }
}
