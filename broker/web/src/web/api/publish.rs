//! Publishing: one event, CloudEvents, or a batch of plain events.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::HeaderMap;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_schemas::selector::Selector;
use highwater_wire::deletion::WARNING_KEY;
use highwater_wire::event_json::ChosenSchemas;
use highwater_wire::v1;
use prost::Message;
use serde::Serialize;

use super::conditions::{self, EXPECTED_OFFSET, REPLAYED};
use super::query;
use super::schedules::Deferral;
use crate::budget::Reservation;
use crate::error::BrokerError;
use crate::service::{PublishPermit, Published, RecordPart, SchemaChoice};
use crate::web::Web;
use crate::web::batch::{Batch, DecodedParts, Framing};
use crate::web::body::EncodedBody;
use crate::web::caller::{Caller, PathParams};
use crate::web::cloud_events::{self, Records};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::PublishedView;

const PARAMETERS: [&str; 14] = [
    "key",
    "partition",
    EXPECTED_OFFSET,
    "at",
    "delay",
    "every",
    "cron",
    "time_zone",
    "catch_up",
    "id",
    "key_schema",
    "key_message",
    "value_schema",
    "value_message",
];
const BATCH_PARAMETERS: [&str; 15] = [
    "key",
    "partition",
    "envelope",
    EXPECTED_OFFSET,
    "at",
    "delay",
    "every",
    "cron",
    "time_zone",
    "catch_up",
    "id",
    "key_schema",
    "key_message",
    "value_schema",
    "value_message",
];
/// The most that a request's key and trace context may add when they are copied into each event.
const COPIED_BYTES_MAX: usize = 16 << 20;

/// Publishes the body as one event, or the CloudEvents in it, and responds once they are durable.
pub(super) async fn publish(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, body) = request.into_parts();
    let body = EncodedBody::new(&head.headers, body)?;
    let permit =
        web.service.produce().begin_publish(&caller.principal, &topic, body.bytes()).await?;
    let parameters = Parameters::read(query(&head.uri), &PARAMETERS)?;
    let partition = parameters.number("partition")?;
    let choices = schema_choices(&parameters)?;
    let conditions = conditions::read(&head.headers, &parameters)?;
    let deferral =
        Deferral::read(&topic, &parameters, conditions.as_ref(), web.service.clock.wall_ms())?;
    let body = web.decode_body(body, Some(&permit)).await?;
    let mut records =
        cloud_events::read(&head.headers, body.bytes.clone(), parameters.text("key"))?;
    if let Records::Several(records) = &records {
        check_copies(records.iter(), body.bytes.len())?;
    }
    let _memory = encode(&web, &caller, &topic, &choices, &mut records).await?;
    if let Some(deferral) = deferral {
        return deferral.schedule(permit, partition, records).await;
    }
    let response = match records {
        Records::One(record) => {
            let records = vec![(partition, record)];
            let published = permit.publish_if(&caller.in_flight, records, conditions).await;
            let Published { positions, is_duplicate } = published.map_err(|it| it.error)?;
            created(positions.into_iter().next().map(PublishedView::from), is_duplicate)
        }
        Records::Several(records) => {
            let records = records.into_iter().map(|record| (partition, record));
            publish_each(permit, &caller, records.collect(), conditions).await?
        }
    };
    Ok(response.into_response())
}

/// Publishes events in their JSON form, or bare values. The parameters `key` and `partition`
/// apply to events that have none.
pub(super) async fn publish_batch(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, body) = request.into_parts();
    let body = EncodedBody::new(&head.headers, body)?;
    // The quota is charged for the records, whose size does not follow from the body's.
    let permit = web.service.produce().begin_publish(&caller.principal, &topic, None).await?;
    let parameters = Parameters::read(query(&head.uri), &BATCH_PARAMETERS)?;
    let default_partition = parameters.number("partition")?;
    let choices = schema_choices(&parameters)?;
    let mut warning = HeaderMap::new();
    let conditions = conditions::read(&head.headers, &parameters)?;
    let deferral =
        Deferral::read(&topic, &parameters, conditions.as_ref(), web.service.clock.wall_ms())?;
    let default_key = parameters.text("key").map(|key| Bytes::from(key.to_owned()));
    let is_bare = parameters.non_empty("envelope").is_some() && !parameters.boolean("envelope")?;
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let framing = Framing::of(content_type.unwrap_or_default())?;
    let trace_context = cloud_events::trace_context(&head.headers)?;
    let body = web.decode_body(body, Some(&permit)).await?;
    let has_schema = |part: RecordPart| choices.iter().any(|choice| choice.part == part);
    let chosen =
        ChosenSchemas { key: has_schema(RecordPart::Key), value: has_schema(RecordPart::Value) };
    let Batch { mut records, decoded, warnings } = if is_bare {
        Batch::of_values(framing, &body.bytes)?
    } else {
        Batch::of_events(framing, &body.bytes, chosen)?
    };
    for text in warnings.iter().filter_map(|it| HeaderValue::try_from(it.to_string()).ok()) {
        warning.append(WARNING_KEY, text);
    }
    for (partition, record) in &mut records {
        *partition = partition.or(default_partition);
        record.key = record.key.take().or_else(|| default_key.clone());
        if !record.headers.iter().any(|header| header.key == "traceparent") {
            record.headers.extend_from_slice(&trace_context);
        }
    }
    check_copies(records.iter().map(|(_, record)| record), body.bytes.len())?;
    let all = records.iter_mut().map(|(_, record)| record).collect();
    let _memory =
        web.service.schemas().encode_records(&caller.principal, &topic, &choices, all).await?;
    let _decoded_memory = encode_decoded(&web, &caller, &topic, decoded, &mut records).await?;
    let response = match deferral {
        Some(deferral) => deferral.schedule_each(permit, records).await?,
        None => publish_each(permit, &caller, records, conditions).await?,
    };
    Ok((warning, response).into_response())
}

/// Encodes the output of `consume --decode` with the schemas that it names.
async fn encode_decoded(
    web: &Web,
    caller: &Caller,
    topic: &str,
    decoded: Vec<DecodedParts>,
    records: &mut [(Option<u32>, v1::Record)],
) -> Result<Vec<Reservation>, HttpError> {
    let mut memory = Vec::new();
    for DecodedParts { part, schema, indexes } in decoded {
        let choices =
            [SchemaChoice { part, selector: Selector::Id(schema.id), message: schema.message }];
        let mut selected = Vec::new();
        for (index, (_, record)) in records.iter_mut().enumerate() {
            if indexes.get(selected.len()) == Some(&index) {
                selected.push(record);
            }
        }
        let schemas = web.service.schemas();
        let encoded = schemas.encode_records(&caller.principal, topic, &choices, selected).await;
        memory.push(encoded.map_err(|failed| {
            HttpError::from(failed.error).in_event(indexes[failed.index.unwrap_or(0)])
        })?);
    }
    Ok(memory)
}

/// Reads the parameters `key_schema`, `key_message`, `value_schema` and `value_message`.
fn schema_choices(parameters: &Parameters) -> Result<Vec<SchemaChoice>, HttpError> {
    let mut choices = Vec::new();
    for (part, schema_name, message_name) in [
        (RecordPart::Key, "key_schema", "key_message"),
        (RecordPart::Value, "value_schema", "value_message"),
    ] {
        let message = parameters.text(message_name).map(str::to_owned);
        if let Some(text) = parameters.text(schema_name) {
            let selector = text.parse().map_err(|why| HttpError::invalid(schema_name, why))?;
            choices.push(SchemaChoice { part, selector, message });
        } else if message.is_some() {
            return Err(HttpError::invalid(message_name, format!("needs {schema_name}")));
        }
    }
    Ok(choices)
}

/// Encodes the events of a request to `/events` with the schemas that it has chosen.
async fn encode(
    web: &Web,
    caller: &Caller,
    topic: &str,
    choices: &[SchemaChoice],
    records: &mut Records,
) -> Result<Reservation, HttpError> {
    if choices.is_empty() {
        return Ok(Reservation::default());
    }
    let (mut all, is_single) = match records {
        Records::One(record) => (vec![record], true),
        Records::Several(records) => (records.iter_mut().collect(), false),
    };
    if choices.iter().any(|it| it.part == RecordPart::Value) {
        // The content type describes the JSON, which is not what is stored.
        for record in &mut all {
            record.headers.retain(|header| header.key != "content-type");
        }
    }
    let encoded =
        web.service.schemas().encode_records(&caller.principal, topic, choices, all).await;
    encoded.map_err(|it| if is_single { it.error.into() } else { it.into() })
}

/// Enforces [`COPIED_BYTES_MAX`], while the records still share what is copied.
fn check_copies<'a>(
    records: impl Iterator<Item = &'a v1::Record>,
    body_bytes: usize,
) -> Result<(), HttpError> {
    let bytes = records.map(|record| record.encoded_len() as u64).sum();
    let bytes_max = (body_bytes + COPIED_BYTES_MAX) as u64;
    if bytes > bytes_max {
        let what = "request, with its key and trace context in each event,";
        return Err(BrokerError::TooLarge { what, bytes, bytes_max, setting: "fixed" }.into());
    }
    Ok(())
}

async fn publish_each(
    permit: PublishPermit<'_>,
    caller: &Caller,
    records: Vec<(Option<u32>, v1::Record)>,
    conditions: Option<v1::PublishConditions>,
) -> Result<Response, HttpError> {
    let published = permit.publish_if(&caller.in_flight, records, conditions).await?;
    let positions: Vec<_> = published.positions.into_iter().map(PublishedView::from).collect();
    Ok(created(positions, published.is_duplicate))
}

/// Builds the response. That of a duplicate equals the original's, apart from one header.
fn created(positions: impl Serialize, is_duplicate: bool) -> Response {
    let mut response = (StatusCode::CREATED, Json(positions)).into_response();
    if is_duplicate {
        response.headers_mut().insert(REPLAYED, HeaderValue::from_static("true"));
    }
    response
}
