//! Receiving a queue's messages, and settling them by their receipts.

use std::collections::{HashMap, HashSet, VecDeque};
use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_wire::duration;
use highwater_wire::queue::RECEIPTS_MAX;
use highwater_wire::v1::{self, SettleAction};
use serde::{Deserialize, Serialize};

use super::listing::page_size;
use super::{duration_parameter, query, schema_decoder};
use crate::service::{check_settle_delay, millis};
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::RecordView;
use crate::web::{Web, json};

const RECEIVE_PARAMETERS: [&str; 6] = ["max", "wait", "format", "decode", "unions", "worker"];
/// A response ends with the message whose decoded JSON brings it to this size.
const DECODED_BYTES_MAX: usize = 8 << 20;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct DeliveryView<'a> {
    messages: Vec<MessageView<'a>>,
    lock_ms: u64,
    /// Events that were deleted or lost before a worker finished them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reset: Vec<QueueResetView>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct QueueResetView {
    partition: u32,
    /// The number of events.
    count: u64,
    /// The offset at which the queue continues.
    to: i64,
    /// Acknowledge it like a message's, or the report is delivered again when its lock ends.
    receipt: String,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct MessageView<'a> {
    /// Identifies this delivery. Treat it as opaque.
    receipt: String,
    /// 1, plus 1 for each failed delivery.
    delivery_count: u32,
    #[serde(flatten)]
    record: RecordView<'a>,
}

/// Each item is a receipt as a string, or an object with `receipt` and optionally `reason` (for
/// retry and reject: the error that operators see) and `delay` (for retry and release: the time
/// until the next delivery, such as 30s; at most 12h).
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(super) struct Settlements {
    /// Finished messages.
    acknowledge: Vec<Item>,
    /// Failed messages, to be delivered again after a backoff.
    retry: Vec<Item>,
    /// Messages that can never be handled.
    reject: Vec<Item>,
    /// Messages whose lock starts again.
    extend: Vec<Item>,
    /// Messages to deliver again without counting a failure.
    release: Vec<Item>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline, with = "serde_json::Value"))]
#[serde(untagged, expecting = "expected a receipt, or an object with receipt, reason and delay")]
enum Item {
    Receipt(String),
    Detailed(DetailedItem),
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields)]
struct DetailedItem {
    receipt: String,
    reason: Option<String>,
    delay: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct OutcomesView<'a> {
    /// In the order acknowledge, retry, reject, extend, release.
    outcomes: Vec<OutcomeView<'a>>,
}

/// Unless `ok`, it also has the fields of a Problem.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct OutcomeView<'a> {
    receipt: &'a str,
    #[cfg_attr(test, schemars(extend("enum" = ["acknowledge", "retry", "reject", "extend", "release"])))]
    action: &'static str,
    ok: bool,
    #[serde(flatten)]
    #[cfg_attr(test, schemars(with = "super::schemas::OutcomeError"))]
    error: Option<&'a HttpError>,
}

fn format_receipt(receipt: &v1::QueueReceipt) -> String {
    let v1::QueueReceipt { partition, offset, delivery_id, generation } = receipt;
    format!("{partition}-{offset}-{generation:x}-{delivery_id:x}")
}

fn parse_receipt(text: &str) -> Option<v1::QueueReceipt> {
    let mut parts = text.splitn(4, '-');
    let receipt = v1::QueueReceipt {
        partition: parts.next()?.parse().ok()?,
        offset: parts.next()?.parse().ok()?,
        generation: u64::from_str_radix(parts.next()?, 16).ok()?,
        delivery_id: u64::from_str_radix(parts.next()?, 16).ok()?,
    };
    // One spelling for each receipt, so that repeats can be found by their text.
    (format_receipt(&receipt) == text).then_some(receipt)
}

pub(super) async fn receive(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &RECEIVE_PARAMETERS)?;
    let count_max = parameters.non_empty("max").map_or(Ok(1), |_| page_size(&parameters))?;
    let wait = duration_parameter(&parameters, "wait")?.unwrap_or_default();
    let embeds_json = match parameters.non_empty("format") {
        None | Some("text") => false,
        Some("json") => true,
        Some(_) => return Err(HttpError::invalid("format", "must be text or json")),
    };
    let decoder = schema_decoder(&parameters)?;
    let request = v1::QueueServiceReceiveRequest {
        queue: queue.clone(),
        count_max: u32::try_from(count_max).unwrap_or(u32::MAX),
        wait_ms_max: millis(wait),
        worker: parameters.text("worker").unwrap_or_default().to_owned(),
        ..Default::default()
    };
    let (received, memory) =
        web.service.queues().receive(&caller.principal, request, false).await?;
    let v1::QueueServiceReceiveResponse { topic, messages, lock_ms, resets, .. } =
        received.response;
    let (mut deliveries, mut records): (Vec<_>, VecDeque<_>) = messages
        .into_iter()
        .filter_map(|it| Some(((it.receipt?, it.delivery_count), it.record?)))
        .unzip();
    let schemas = web.service.schemas();
    let chunk = schemas
        .decode_chunk(&caller.principal, &decoder, &topic, &mut records, DECODED_BYTES_MAX)
        .await;
    let unsent = deliveries.split_off(chunk.as_ref().map_or(0, |chunk| chunk.records.len()));
    release(&web, &caller, queue, unsent.into_iter().map(|(receipt, _)| receipt).collect()).await;
    let chunk = chunk?;
    let messages = deliveries.iter().zip(&chunk.records).map(|((receipt, count), record)| {
        let view = RecordView::new(&topic, receipt.partition, record);
        MessageView {
            receipt: format_receipt(receipt),
            delivery_count: *count,
            record: if embeds_json { view.with_json_value(&record.stored) } else { view },
        }
    });
    let reset = resets.into_iter().filter_map(
        |v1::QueueReset { partition, count, next_offset, receipt }| {
            Some(QueueResetView {
                partition,
                count,
                to: next_offset,
                receipt: format_receipt(&receipt?),
            })
        },
    );
    let view = DeliveryView { messages: messages.collect(), lock_ms, reset: reset.collect() };
    // As for a page of events, the records' reservation usually covers their text.
    let (budget, covered_bytes) = (&web.service.read_limits.json, 2 * memory.bytes_max());
    let (text, reserved) = json::render(budget, &topic, &view, covered_bytes).await?;
    let memory = if reserved.is_empty() { memory } else { reserved };
    let body = Arc::new(memory).attach(Bytes::from(text));
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

/// Unlocks the messages that do not fit into a response, without counting their delivery.
async fn release(web: &Web, caller: &Caller, queue: String, receipts: Vec<v1::QueueReceipt>) {
    if receipts.is_empty() {
        return;
    }
    let action = SettleAction::Release.into();
    let settlements = vec![v1::Settlement { action, receipts, ..Default::default() }];
    let request = v1::QueueServiceAcknowledgeRequest { queue, queue_id: 0, settlements };
    // If this fails, the messages are delivered again when their locks expire.
    let _ = web.service.queues().acknowledge(&caller.principal, request).await;
}

/// A receipt of a request, and what to do with it.
struct Requested {
    action: SettleAction,
    list: &'static str,
    item: DetailedItem,
}

impl Settlements {
    fn flatten(self) -> Vec<Requested> {
        let lists = [
            (SettleAction::Acknowledge, "acknowledge", self.acknowledge),
            (SettleAction::Retry, "retry", self.retry),
            (SettleAction::Reject, "reject", self.reject),
            (SettleAction::Extend, "extend", self.extend),
            (SettleAction::Release, "release", self.release),
        ];
        let mut requested = Vec::new();
        for (action, list, items) in lists {
            requested.extend(items.into_iter().map(|item| {
                let item = match item {
                    Item::Receipt(receipt) => DetailedItem { receipt, ..DetailedItem::default() },
                    Item::Detailed(item) => item,
                };
                Requested { action, list, item }
            }));
        }
        requested
    }
}

impl Requested {
    /// Returns the settlement of this one receipt. An error fails no other receipt.
    fn parse(&self) -> Result<v1::Settlement, HttpError> {
        let DetailedItem { receipt, reason, delay } = &self.item;
        let receipt = parse_receipt(receipt).ok_or_else(|| {
            HttpError::invalid("receipt", "is not a receipt that 'receive' returned")
        })?;
        if reason.is_some() && !matches!(self.action, SettleAction::Retry | SettleAction::Reject) {
            return Err(HttpError::invalid("reason", "applies only to a retry or a reject"));
        }
        let delay_ms = delay.as_deref().map(|text| self.parse_delay_ms(text)).transpose()?;
        let (action, reason) = (self.action.into(), reason.clone().unwrap_or_default());
        Ok(v1::Settlement { action, receipts: vec![receipt], reason, delay_ms })
    }

    fn parse_delay_ms(&self, text: &str) -> Result<u64, HttpError> {
        let delay = duration::parse(text)
            .map_err(|error| HttpError::invalid("delay", error.to_string()))?;
        check_settle_delay("delay", self.action, delay)?;
        Ok(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX))
    }
}

/// Rejects a request that is too large, or that has different actions for one receipt.
fn check_request(requested: &[Requested]) -> Result<(), HttpError> {
    if requested.len() > RECEIPTS_MAX {
        let why = format!("may have at most {RECEIPTS_MAX} receipts");
        return Err(HttpError::invalid("body", why));
    }
    let mut lists = HashMap::new();
    for Requested { list, item: DetailedItem { receipt, .. }, .. } in requested {
        let first = *lists.entry(receipt).or_insert(list);
        if first != list && parse_receipt(receipt).is_some() {
            return Err(HttpError::invalid(
                list,
                format!("receipt {receipt} is also in '{first}'"),
            ));
        }
    }
    Ok(())
}

pub(super) async fn acknowledge(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, body) = request.into_parts();
    Parameters::read(query(&head.uri), &[])?;
    let requested = web.read_json::<Settlements>(&head.headers, body).await?.flatten();
    check_request(&requested)?;
    let parsed: Vec<_> = requested.iter().map(Requested::parse).collect();
    // A repeated receipt shares the outcome of its first settlement.
    let mut seen = HashSet::new();
    let settlements = parsed.iter().flatten().filter(|it| seen.insert(it.receipts[0]));
    let settlements = settlements.cloned().collect();
    let request = v1::QueueServiceAcknowledgeRequest { queue, queue_id: 0, settlements };
    let failures = web.service.queues().acknowledge(&caller.principal, request).await?;
    let failures: Vec<(Vec<v1::QueueReceipt>, HttpError)> =
        failures.into_iter().map(|failure| (failure.receipts, failure.error.into())).collect();
    let mut errors: HashMap<v1::QueueReceipt, &HttpError> = HashMap::new();
    for (receipts, error) in &failures {
        errors.extend(receipts.iter().map(|receipt| (*receipt, error)));
    }
    let outcomes = requested.iter().zip(&parsed).map(|(Requested { list, item, .. }, parsed)| {
        let error = match parsed {
            Ok(settlement) => errors.get(&settlement.receipts[0]).copied(),
            Err(invalid) => Some(invalid),
        };
        OutcomeView { receipt: &item.receipt, action: list, ok: error.is_none(), error }
    });
    Ok(Json(OutcomesView { outcomes: outcomes.collect() }).into_response())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn receipts_round_trip(partition: u32, offset in 0..=i64::MAX, delivery_id: u64, generation: u64) {
            let receipt = v1::QueueReceipt { partition, offset, delivery_id, generation };
            prop_assert_eq!(parse_receipt(&format_receipt(&receipt)), Some(receipt));
        }
    }

    #[test]
    fn other_spellings_of_a_receipt_are_rejected() {
        for text in ["", "0-1-2", "0-1-2-3-4", "0--1-2-3", "+0-1-2-3", "0-01-2-3", "0-1-2-A"] {
            assert_eq!(parse_receipt(text), None, "{text}");
        }
    }
}
