//! Publishes events through the same path as HTTP.

use std::time::Duration;

use highwater_wire::batch::BatchError;
use highwater_wire::conditions::check_name;
use highwater_wire::fingerprint::Fingerprint;
use highwater_wire::pubsub::v1::{Position, PublishRequest, PublishResponse};
use highwater_wire::v1;
use prost::Message;

use super::PubSubService;
use super::events::{Attributes, to_record};
use crate::access::Principal;
use crate::cluster::check_topic_name;
use crate::error::BrokerError;

use crate::net::InFlight;
use crate::service::error::{CallError, PublishError, invalid};

/// The most that a call's trace context may add when it is copied into each event.
const COPIED_BYTES_MAX: usize = 16 << 20;

impl PubSubService {
    /// Stores events, and returns their positions once they are durable. Those without a
    /// `traceparent` header get the headers in `trace_context`.
    pub async fn publish(
        &self,
        principal: &Principal,
        in_flight: &InFlight,
        request: PublishRequest,
        trace_context: &[v1::Header],
        time_left: Option<Duration>,
    ) -> Result<PublishResponse, PublishError> {
        check_request(&request, trace_context)?;
        let PublishRequest { topic, events, idempotency_key, .. } = request;
        let (mut records, mut typed) = (Vec::with_capacity(events.len()), Vec::new());
        for (index, event) in events.into_iter().enumerate() {
            let (record, is_typed) = to_record(event, index)
                .map_err(|error| PublishError { index: Some(index), error: error.into() })?;
            typed.extend(is_typed.then_some(index));
            records.push((None, record));
        }
        let bytes: usize = records.iter().map(|(_, record)| record.encoded_len()).sum();
        let permit = self.produce.begin_publish(principal, &topic, Some(bytes as u64)).await?;

        // What is added below differs between the attempts of a request, so it is not hashed.
        let idempotency_key = Some(idempotency_key).filter(|key| !key.is_empty());
        let contents = idempotency_key.is_some().then(|| Fingerprint::of_records(&records));
        if !typed.is_empty() {
            let attributes = Attributes::new(self.clock.wall_ms());
            for index in typed {
                attributes.add_to(&mut records[index].1, index);
            }
        }
        if !trace_context.is_empty() {
            for (_, record) in &mut records {
                if !record.headers.iter().any(|header| header.key == "traceparent") {
                    record.headers.extend_from_slice(trace_context);
                }
            }
        }

        let conditions = idempotency_key
            .map(|key| v1::PublishConditions { idempotency_key: Some(key), ..Default::default() });
        let published =
            permit.publish_hashed(in_flight, records, conditions, contents, time_left).await;
        let positions = published.map_err(name_size_limit)?.positions.into_iter();
        let mut response = PublishResponse::default();
        response.positions =
            positions.map(|(partition, offset)| Position::new(partition, offset)).collect();
        Ok(response)
    }
}

/// Rejects an invalid request before it waits for a quota or creates a topic.
fn check_request(
    request: &PublishRequest,
    trace_context: &[v1::Header],
) -> Result<(), BrokerError> {
    check_topic_name(&request.topic)?;
    if request.events.is_empty() {
        return Err(invalid("events", "there is nothing to publish"));
    }
    if !request.idempotency_key.is_empty() {
        check_name(&request.idempotency_key).map_err(|why| invalid("idempotency_key", why))?;
    }
    let context_bytes: usize = trace_context.iter().map(Message::encoded_len).sum();
    let bytes = context_bytes.saturating_mul(request.events.len());
    if bytes > COPIED_BYTES_MAX {
        return Err(BrokerError::TooLarge {
            what: "trace context, copied into each event,",
            bytes: bytes as u64,
            bytes_max: COPIED_BYTES_MAX as u64,
            setting: "fixed",
        });
    }
    Ok(())
}

/// Restates a size limit in the terms of this API, whose clients know no batches.
fn name_size_limit(mut rejected: PublishError) -> PublishError {
    let CallError::Local(BrokerError::InvalidBatch(error)) = &rejected.error else {
        return rejected;
    };
    let (what, bytes, bytes_max, setting) = match *error {
        BatchError::RecordTooLarge { bytes, bytes_max, .. } => {
            ("event", bytes, bytes_max, "max.message.bytes")
        }
        BatchError::BatchTooLarge { bytes, bytes_max } => {
            ("one partition's share of a request", bytes, bytes_max, "fixed")
        }
        _ => return rejected,
    };
    let (bytes, bytes_max) = (bytes as u64, bytes_max as u64);
    rejected.error = BrokerError::TooLarge { what, bytes, bytes_max, setting }.into();
    rejected
}
