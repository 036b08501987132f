//! `PubSubService.Publish`: bounds and decodes the request, and reads the call's metadata.

use bytes::Bytes;
use highwater_wire::batch::LARGE_MESSAGE_BYTES_MAX;
use highwater_wire::pubsub::v1::{PublishRequest, PublishResponse};
use highwater_wire::v1;
use prost::Message;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};

use super::status::{publish_status, status};
use crate::error::BrokerError;
use crate::net::Connection;
use crate::rpc::listener_context::{ListenerContext, deadline};
use crate::rpc::{caller_of, connection_of};
use crate::service::error::invalid;

/// The most events in a request, as over HTTP.
const EVENTS_MAX: usize = 100_000;
/// The most headers in all events of a request.
const HEADERS_MAX: usize = 1_000_000;
/// The field number of `PublishRequest.events`.
const EVENTS_FIELD: u32 = 2;
/// The field number of `Event.headers`.
const HEADERS_FIELD: u32 = 3;
/// The encoded size of an empty event or header.
const FIELD_BYTES_MIN: usize = 2;

pub(super) async fn publish(
    context: ListenerContext,
    request: Request<Bytes>,
) -> Result<Response<PublishResponse>, Status> {
    let Connection { in_flight, .. } = connection_of(&request)?;
    let caller = caller_of(&request)?;
    let time_left = deadline(request.metadata().as_ref());
    let trace_context = trace_context(request.metadata());
    let request = decode(request.into_inner()).map_err(|error| status(&error.into()))?;
    let has_key = !request.idempotency_key.is_empty();
    let pubsub = context.service.pubsub();
    match pubsub.publish(&caller, &in_flight, request, &trace_context, time_left).await {
        Ok(response) => Ok(Response::new(response)),
        Err(error) => Err(publish_status(&error, has_key)),
    }
}

/// Returns the status of a request that is too large to be read.
pub(super) fn too_large() -> Status {
    let why = format!("exceeds the request size limit of {} MiB", LARGE_MESSAGE_BYTES_MAX >> 20);
    status(&invalid("events", why).into())
}

/// Returns the call's W3C trace context as record headers.
fn trace_context(metadata: &MetadataMap) -> Vec<v1::Header> {
    let header = |name: &'static str| {
        let value = Bytes::copy_from_slice(metadata.get(name)?.as_encoded_bytes());
        Some(v1::Header { key: name.to_owned(), value: Some(value) })
    };
    match header("traceparent") {
        Some(parent) => [parent].into_iter().chain(header("tracestate")).collect(),
        None => Vec::new(),
    }
}

/// Decodes a request. Its events and headers are counted first, because an empty one takes fifty
/// times as much memory as it does on the wire.
fn decode(message: Bytes) -> Result<PublishRequest, BrokerError> {
    if message.len() > FIELD_BYTES_MIN * EVENTS_MAX {
        let mut headers = 0;
        for (index, event) in fields(&message, EVENTS_FIELD).enumerate() {
            headers += fields(event, HEADERS_FIELD).count();
            if index >= EVENTS_MAX {
                let why = format!("exceeds the limit of {EVENTS_MAX} events per request");
                return Err(invalid("events", why));
            }
            if headers > HEADERS_MAX {
                let why = format!("exceeds the limit of {HEADERS_MAX} headers per request");
                return Err(invalid("events", why));
            }
        }
    }
    PublishRequest::decode(message).map_err(|error| invalid("request", error.to_string()))
}

/// Returns the values of a length-delimited field, up to where `message` is malformed.
fn fields(mut message: &[u8], number: u32) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        while !message.is_empty() {
            let (found, wire_type) = decode_key(&mut message).ok()?;
            if found == number && wire_type == WireType::LengthDelimited {
                let bytes = usize::try_from(decode_varint(&mut message).ok()?).ok()?;
                let (value, rest) = message.split_at_checked(bytes)?;
                message = rest;
                return Some(value);
            }
            skip_field(wire_type, found, &mut message, DecodeContext::default()).ok()?;
        }
        None
    })
}

#[cfg(test)]
mod tests {
    use highwater_wire::pubsub::v1::{Event, Header};

    use super::*;

    /// Encodes a request by repetition, since concatenated messages are merged.
    fn request(events: usize, headers_each: usize) -> Bytes {
        let mut event = Event::default();
        event.headers = vec![Header::default(); headers_each];
        let mut request = PublishRequest::default();
        request.topic = "t".to_owned();
        request.events.push(event);
        request.encode_to_vec().repeat(events).into()
    }

    #[test]
    fn events_and_headers_are_limited_before_they_are_decoded() {
        assert_eq!(decode(request(EVENTS_MAX, 0)).unwrap().events.len(), EVENTS_MAX);
        for (events, headers_each, limit) in
            [(EVENTS_MAX + 1, 0, "100000 events"), (1_001, 1_000, "1000000 headers")]
        {
            let error = decode(request(events, headers_each)).unwrap_err();
            assert!(error.to_string().contains(limit), "{error}");
        }
    }

    #[test]
    fn truncated_request_is_invalid() {
        let whole = request(1, FIELD_BYTES_MIN * EVENTS_MAX);
        let error = decode(whole.slice(..whole.len() - 1)).unwrap_err();
        assert_eq!(error.reason().as_str(), "INVALID_ARGUMENT");
    }
}
