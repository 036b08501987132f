//! Publishing: one event, CloudEvents, or a batch of plain events.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_proto::v1;
use prost::Message;
use serde::Serialize;

use super::conditions::{self, EXPECTED_OFFSET, REPLAYED};
use super::query;
use super::schedules::Deferral;
use crate::error::BrokerError;
use crate::service::{PublishPermit, Published};
use crate::web::Web;
use crate::web::batch::{self, Framing};
use crate::web::body::EncodedBody;
use crate::web::caller::{Caller, PathParams};
use crate::web::cloud_events::{self, Records};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::PublishedView;

const PARAMETERS: [&str; 6] = ["key", "partition", EXPECTED_OFFSET, "at", "delay", "id"];
const BATCH_PARAMETERS: [&str; 7] =
    ["key", "partition", "envelope", EXPECTED_OFFSET, "at", "delay", "id"];
/// The most that a request's key and trace context may add when they are copied into each event.
const COPIED_BYTES_MAX: usize = 16 << 20;

/// Publishes the body as one event, or the CloudEvents in it, and responds once they are durable.
pub(super) async fn publish(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (mut head, body) = request.into_parts();
    let body = EncodedBody::new(&head.headers, body)?;
    let permit =
        web.service.produce().begin_publish(&caller.principal, &topic, body.bytes()).await?;
    let parameters = Parameters::read(query(&head.uri), &PARAMETERS)?;
    let partition = parameters.number("partition")?;
    let warning = conditions::remove_unsupported_key(&mut head.headers, &permit);
    let conditions = conditions::read(&head.headers, &parameters)?;
    let deferral =
        Deferral::read(&topic, &parameters, conditions.as_ref(), web.service.clock.wall_ms())?;
    let body = web.decode_body(body, Some(&permit)).await?;
    let records = cloud_events::read(&head.headers, body.bytes.clone(), parameters.text("key"))?;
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
            publish_each(permit, &caller, records.collect(), conditions, body.bytes.len()).await?
        }
    };
    Ok((warning, response).into_response())
}

/// Publishes the plain events in a JSON array or in NDJSON. The parameters `key` and `partition`
/// apply to events that have none.
pub(super) async fn publish_batch(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (mut head, body) = request.into_parts();
    let body = EncodedBody::new(&head.headers, body)?;
    // The quota is charged for the records, whose size does not follow from the body's.
    let permit = web.service.produce().begin_publish(&caller.principal, &topic, None).await?;
    let parameters = Parameters::read(query(&head.uri), &BATCH_PARAMETERS)?;
    let default_partition = parameters.number("partition")?;
    let warning = conditions::remove_unsupported_key(&mut head.headers, &permit);
    let conditions = conditions::read(&head.headers, &parameters)?;
    let deferral =
        Deferral::read(&topic, &parameters, conditions.as_ref(), web.service.clock.wall_ms())?;
    let default_key = parameters.text("key").map(|key| Bytes::from(key.to_owned()));
    let is_bare = parameters.non_empty("envelope").is_some() && !parameters.boolean("envelope")?;
    let content_type = head.headers.get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    let framing = Framing::of(content_type.unwrap_or_default())?;
    let trace_context = cloud_events::trace_context(&head.headers)?;
    let body = web.decode_body(body, Some(&permit)).await?;
    let records = framing.convert(&body.bytes, |item| {
        let (partition, mut record) =
            if is_bare { (None, batch::bare(item)) } else { batch::enveloped(item)? };
        record.key = record.key.or_else(|| default_key.clone());
        if !record.headers.iter().any(|header| header.key == "traceparent") {
            record.headers.extend_from_slice(&trace_context);
        }
        Ok((partition.or(default_partition), record))
    })?;
    if let Some(deferral) = deferral {
        return deferral.schedule_each(permit, records).await;
    }
    let response = publish_each(permit, &caller, records, conditions, body.bytes.len()).await?;
    Ok((warning, response).into_response())
}

async fn publish_each(
    permit: PublishPermit<'_>,
    caller: &Caller,
    records: Vec<(Option<u32>, v1::Record)>,
    conditions: Option<v1::PublishConditions>,
    body_bytes: usize,
) -> Result<Response, HttpError> {
    let bytes = records.iter().map(|(_, record)| record.encoded_len() as u64).sum();
    let bytes_max = (body_bytes + COPIED_BYTES_MAX) as u64;
    if bytes > bytes_max {
        let what = "request, with its key and trace context in each event,";
        return Err(BrokerError::TooLarge { what, bytes, bytes_max, setting: "fixed" }.into());
    }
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
