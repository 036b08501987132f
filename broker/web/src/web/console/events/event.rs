//! The page of one event, whose details the list also shows in place, and publishing a copy.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_filter::{Filter, Part};
use highwater_schemas::{SchemaType, Unions};
use highwater_wire::shell;
use highwater_wire::v1;
use maud::{Html, html};
use prost::Message;

use super::decoded;
use super::held_back;
use super::lookup::{Found, find, find_reserved};
use super::payload::{self, TEXT_BYTES_MAX, highlight};
use super::publish::draft::edit_link;
use crate::budget::Reservation;
use crate::service::{Action, DecodedRecord, Hold, is_internal};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::Text;
use crate::web::console::queues::dead_letters::{self, LetterState, Origin};
use crate::web::console::queues::requeue;
use crate::web::console::ui::arguments::read_search;
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{excerpt, timestamp, url_encode};
use crate::web::console::{PageResult, command, head, redirect, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The success messages, by the `done` parameter of the redirect.
const SUCCESS_MESSAGES: [(&str, &str); 3] = [
    ("published", "Event published."),
    ("again", "Published again: this is the copy."),
    ("returned", "Redriven: the group that dead-lettered this event will receive it again."),
];

/// Publishes copies of records in order, and returns the offset of the first.
///
/// The partition is explicit because clients hash keys in different ways. Partitioning a copy by
/// its key could separate it from the key's other events.
async fn copy(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    records: Vec<v1::FetchedRecord>,
) -> Result<i64, HttpError> {
    let bytes = records.iter().map(|record| record.encoded_len() as u64).sum();
    let records = records.into_iter().map(|record| {
        let v1::FetchedRecord { timestamp_ms, key, value, headers, .. } = record;
        v1::Record { key, value, headers, timestamp_ms: Some(timestamp_ms) }
    });
    let permit = web.service.produce().begin_publish(&caller.principal, topic, Some(bytes)).await?;
    let published = permit.publish(&caller.in_flight, Some(partition), records.collect()).await?;
    Ok(published.first().map_or(0, |(_, offset)| *offset))
}

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let parameters = Parameters::read(query.as_bytes(), &["done", "search", "unions"])?;
    let unions = parameters.unions()?;
    let (_, filter) = read_search(&parameters)?;
    let done = parameters
        .non_empty("done")
        .and_then(|done| SUCCESS_MESSAGES.iter().find(|(known, _)| *known == done));
    let returned = dead_letters::look_up(&web, &caller, &topic).await;
    let state = returned.map(|returned| LetterState::of(&returned, partition, offset));
    let title = format!("{topic} {partition}:{offset}");
    let heading = html! {
        p.crumbs { a href=(paths::topic(&topic, "")) { (topic) } }
        h1 { "Event " (partition) ":" (offset) }
        @if let Some((_, text)) = done { p.notice.good role="status" { (text) } }
    };
    let (event, _memory, hold) = match load(&web, &caller, &topic, partition, offset, unions).await
    {
        Ok(loaded) => loaded,
        // An error page after a successful write would invite a second one.
        Err(error) if done.is_some() => {
            let main = html! { (heading) p.none { "It cannot be shown here: " (error.detail) } };
            return Ok(web.page(&caller, "/topics", &title, main));
        }
        Err(error) => return Err(error),
    };
    let (record, key, value) = (&event.stored, event.key.as_deref(), event.value.as_deref());
    let path = paths::event(&topic, partition, offset);
    let origin = Origin::from_headers(record);
    let is_of_queue = origin.as_ref().is_some_and(|it| it.is_queue(&web, &caller, &topic));
    // A returned copy keeps the header, but has the original's timestamp again.
    let original_ms = origin.as_ref().filter(|it| it.topic != topic).and_then(|it| it.timestamp_ms);
    let main = html! {
        (heading)
        @if let Some(hold) = hold {
            p.notice.busy {
                "This event is stored, but consumers cannot read it yet. "
                (held_back::explanation(&hold.transaction))
                " If a transaction aborts, only its own events are discarded."
            }
        }
        dl.facts {
            div { dt { "Partition" } dd { (partition) } }
            div { dt { "Offset" } dd { (offset) } }
            div { dt { @if original_ms.is_some() { "Failed" } @else { "Time" } } dd { (timestamp(record.timestamp_ms)) } }
            @if let Some(ms @ 0..) = original_ms { div { dt { "Original time" } dd { (timestamp(ms)) } } }
        }
        div.event-details {
            @if let Some(origin) = &origin {
                div.notice {
                    h2 {
                        @if origin.topic == topic { "Redriven dead letter" } @else { "Dead letter" }
                        @if dead_letters::is_topic(&topic) && !is_of_queue { " " (dead_letters::badge(state)) }
                    }
                    p { (origin.reason) }
                    p {
                        @if is_of_queue { "Queue: " a href=(paths::queue(&origin.group, "")) { (origin.group) } }
                        @else { "Group: " (origin.group) }
                        ". Deliveries: " (origin.attempts) ". Original event: " (origin.link()) "."
                    }
                    @if origin.may_return(&web, &caller, &topic) {
                        div.actions { (requeue::link(&topic, partition, offset, state)) }
                    }
                }
            }
            h2 { "Value" }
            (decoded::details("value", value))
            (payload::render(&format!("value-{partition}-{offset}"), Part::Value, record.value.as_ref(), decoded::json(value), &filter))
            @if record.value.is_some() {
                p.actions {
                    a href={ (path) "/value" } download { "Download the value" }
                    @if decoded::json(value).is_some() { a href={ (path) "/value.json" } download { "Download it as JSON" } }
                    (unions_link(&path, &event, unions))
                }
            }
            h2 { "Key" }
            (decoded::details("key", key))
            (payload::render(&format!("key-{partition}-{offset}"), Part::Key, record.key.as_ref(), decoded::json(key), &filter))
            h2 { "Headers" }
            @if record.headers.is_empty() { p.none { "none" } } @else { (headers(partition, record, &filter)) }
        }
        @if origin.is_none_or(|origin| origin.topic == topic) && !is_internal(&topic) && web.may(&caller, Action::Publish(&topic)) {
            (publish_again_form(&topic, partition, offset, edit_link(&topic, partition, &event)))
        }
    };
    Ok(web.page(&caller, "/topics", &title, main))
}

/// Renders the link that shows or hides the branches of an Avro event's unions.
fn unions_link(path: &str, event: &DecodedRecord, shown: Unions) -> Html {
    let mut schemas = event.key.iter().chain(&event.value).filter_map(|it| it.schema.as_ref());
    html! {
        @if shown == Unions::Named {
            a href=(path) { "Hide union branches" }
        } @else if schemas.any(|it| it.schema_type == SchemaType::Avro) {
            a href={ (path) "?unions=named" } { "Show union branches" }
        }
    }
}

/// Fetches and decodes an event, and finds the open transaction that hides it from consumers.
async fn load(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    offset: i64,
    unions: Unions,
) -> Result<(DecodedRecord, Reservation, Option<Hold>), HttpError> {
    let Found { record, is_held_back, .. } =
        find_reserved(web, caller, topic, partition, offset).await?;
    let mut holds = match is_held_back {
        true => web.service.groups().holds(&caller.principal, topic, Some(partition)).await?,
        false => Vec::new(),
    };
    let (event, memory) =
        web.service.schemas().decode_record_with(&caller.principal, topic, record, unions).await?;
    Ok((event, memory, holds.pop().filter(|it| it.transaction.stable_offset <= offset)))
}

fn headers(partition: u32, record: &v1::FetchedRecord, filter: &Filter) -> Html {
    let chars_max = TEXT_BYTES_MAX / record.headers.len().max(1);
    let rows = html! {
        table {
            (head(&[Text("Name"), Text("Value")]))
            tbody {
                @for header in &record.headers {
                    tr {
                        th scope="row" { (excerpt(&header.key, chars_max)) }
                        td { @match header.value.as_deref() {
                            None => span.none { "none" },
                            Some(value) => {
                                @let text = excerpt(&String::from_utf8_lossy(value), chars_max);
                                code { (highlight(&text, 0..text.len(), &filter.marks(Part::Header(&header.key), &text))) }
                            }
                        } }
                    }
                }
            }
        }
    };
    table(&format!("Headers of {partition}:{}", record.offset), rows)
}

fn publish_again_form(topic: &str, partition: u32, offset: i64, edit: Html) -> Html {
    let read = format!(" -p {partition} -o {offset} -n 1 -o json");
    let consume = shell::command("broker-cli consume", topic, &read);
    let produce =
        shell::command("broker-cli produce", topic, &format!(" --input json -p {partition}"));
    html! {
        section {
            h2 { "Publish it again" }
            p {
                "A copy with the same key, value and headers goes to the end of partition " (partition) ". "
                "Every consumer of the topic receives it."
            }
            form method="post" action={ (paths::event(topic, partition, offset)) "/again" } {
                div.actions { button { "Publish again" } (edit) }
            }
            (command(&format!("{consume} | {produce}")))
        }
    }
}

/// Serves the value as it is stored.
pub(in crate::web) async fn download(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
) -> Result<Response, HttpError> {
    let Found { record, memory, .. } =
        find_reserved(&web, &caller, &topic, partition, offset).await?;
    let name = format!("{topic}-{partition}-{offset}");
    Ok(attachment(&name, record.value.unwrap_or_default(), memory))
}

/// Serves the JSON that the value decodes to.
pub(in crate::web) async fn download_decoded(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
) -> Result<Response, HttpError> {
    let Found { record, memory: _stored, .. } =
        find_reserved(&web, &caller, &topic, partition, offset).await?;
    let (event, memory) =
        web.service.schemas().decode_record(&caller.principal, &topic, record).await?;
    let json = event.value.map_or_else(|| Err("has no registered schema".to_owned()), |it| it.json);
    let json = json.map_err(|why| HttpError::invalid("value", why))?;
    Ok(attachment(&format!("{topic}-{partition}-{offset}.json"), json.into(), memory))
}

/// Responds with a file. Browsers must not render it, because it may be HTML.
fn attachment(name: &str, content: Bytes, memory: Reservation) -> Response {
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{}\"", url_encode(name))),
    ];
    (headers, Arc::new(memory).attach(content)).into_response()
}

pub(in crate::web) async fn publish_again(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
    _: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let record = find(&web, &caller, &topic, partition, offset).await?;
    let offset = copy(&web, &caller, &topic, partition, vec![record]).await?;
    Ok(redirect(&format!("{}?done=again", paths::event(&topic, partition, offset))))
}
