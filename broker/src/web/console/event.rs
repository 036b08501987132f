//! The page of one event, and the forms that publish a new event or a copy.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use highwater_proto::v1;
use maud::{Markup, html};
use prost::Message;

use super::Column::Text;
use super::dead_letters::{self, Origin};
use super::text::{excerpt, pretty_json, shell_quote, size, timestamp, url_encode};
use super::{PageResult, command, events, field, head, redirect, table};
use crate::budget::Reservation;
use crate::web::body::declared_bytes;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// How much of a payload is displayed. The full value is available as a download.
const DISPLAY_BYTES_MAX: usize = 64 << 10;

/// The success messages, by the `done` parameter of the redirect.
const SUCCESS_MESSAGES: [(&str, &str); 3] = [
    ("published", "Event published."),
    ("again", "Published again: this is the copy."),
    ("returned", "Requeued: the group that dead-lettered this event will receive it again."),
];

/// Fetches the record at `offset`.
pub(super) async fn find(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    offset: i64,
) -> Result<v1::FetchedRecord, HttpError> {
    Ok(find_reserved(web, caller, topic, partition, offset).await?.0)
}

/// Fetches the record at `offset`, with the reservation to keep until it is sent.
async fn find_reserved(
    web: &Web,
    caller: &Caller,
    topic: &str,
    partition: u32,
    offset: i64,
) -> Result<(v1::FetchedRecord, Reservation), HttpError> {
    let fetch = v1::FetchRequest {
        topic: topic.to_owned(),
        partition,
        position: Some(positions::offset(offset)),
        records_max: 1,
        bytes_max: 1,
        ..Default::default()
    };
    let (fetched, memory) = web.service.fetch(&caller.principal, fetch).await?;
    let found = fetched.records.into_iter().next().filter(|record| record.offset == offset);
    found.map(|record| (record, memory)).ok_or_else(|| {
        HttpError::invalid(
            "offset",
            format!("event {partition}:{offset} does not exist or was deleted"),
        )
    })
}

/// Publishes a copy of a record, and returns its partition and offset.
pub(super) async fn copy(
    web: &Web,
    caller: &Caller,
    topic: &str,
    record: v1::FetchedRecord,
) -> Result<(u32, i64), HttpError> {
    let published = copy_all(web, caller, topic, vec![record]).await?;
    Ok(published.first().copied().unwrap_or_default())
}

/// Publishes copies of records in order, and returns their partitions and offsets.
pub(super) async fn copy_all(
    web: &Web,
    caller: &Caller,
    topic: &str,
    records: Vec<v1::FetchedRecord>,
) -> Result<Vec<(u32, i64)>, HttpError> {
    let bytes = records.iter().map(|record| record.encoded_len() as u64).sum();
    let records = records.into_iter().map(|record| {
        let v1::FetchedRecord { timestamp_ms, key, value, headers, .. } = record;
        v1::Record { key, value, headers, timestamp_ms: Some(timestamp_ms) }
    });
    let permit = web.service.begin_publish(&caller.principal, topic, Some(bytes)).await?;
    Ok(permit.publish(&caller.in_flight, None, records.collect()).await?)
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let parameters = Parameters::read(query.as_bytes(), &["done"])?;
    let done = parameters
        .non_empty("done")
        .and_then(|done| SUCCESS_MESSAGES.iter().find(|(known, _)| *known == done));
    let record = find(&web, &caller, &topic, partition, offset).await?;
    let path = events::path(&topic, partition, offset);
    let main = html! {
        p.crumbs { a href={ "/topics/" (url_encode(&topic)) } { (topic) } }
        h1 { "Event " (partition) ":" (offset) }
        @if let Some((_, text)) = done { p.notice.good role="status" { (text) } }
        dl.facts {
            div { dt { "Partition" } dd { (partition) } }
            div { dt { "Offset" } dd { (offset) } }
            div { dt { "Time (UTC)" } dd { (timestamp(record.timestamp_ms)) } }
        }
        @if let Some(origin) = Origin::from_headers(&record) { (dead_letter_notice(&topic, &origin)) }
        h2 { "Key" }
        (payload(record.key.as_ref()))
        h2 { "Value" }
        (payload(record.value.as_ref()))
        @if record.value.is_some() { p { a href={ (path) "/value" } download { "Download the value" } } }
        h2 { "Headers" }
        @if record.headers.is_empty() { p.none { "none" } } @else { (headers(&record)) }
        (actions(&web, &topic, partition, &record))
    };
    Ok(web.page(&caller, "/topics", &format!("{topic} {partition}:{offset}"), main))
}

fn dead_letter_notice(topic: &str, origin: &Origin) -> Markup {
    html! {
        section.notice {
            h2 { @if dead_letters::is_topic(topic) { "Dead letter" } @else { "Requeued dead letter" } }
            p { "Group " (origin.group) " tried " (origin.attempts) " times: " (origin.reason) }
            p { "Original event: " a href=(events::path(&origin.topic, origin.partition, origin.offset)) {
                (origin.topic) " " (origin.partition) ":" (origin.offset)
            } "." }
        }
    }
}

fn payload(bytes: Option<&Bytes>) -> Markup {
    let Some(bytes) = bytes else { return html! { p.none { "none" } } };
    let length = size(bytes.len() as u64);
    let prefix = bytes.slice(..bytes.len().min(DISPLAY_BYTES_MAX));
    let is_truncated = prefix.len() < bytes.len();
    // Truncation may split a UTF-8 character.
    let text = match std::str::from_utf8(&prefix) {
        Ok(text) => text,
        Err(error) if is_truncated && error.error_len().is_none() => {
            std::str::from_utf8(&prefix[..error.valid_up_to()]).unwrap_or_default()
        }
        Err(_) => return html! { p.none { (length) " of binary data" } },
    };
    html! {
        pre tabindex="0" { code { (pretty_json(text)) } }
        @if is_truncated { p { "Truncated. The full size is " (length) "." } }
    }
}

fn headers(record: &v1::FetchedRecord) -> Markup {
    let chars_max = DISPLAY_BYTES_MAX / record.headers.len().max(1);
    let rows = html! {
        table {
            (head(&[Text("Name"), Text("Value")]))
            tbody {
                @for header in &record.headers {
                    tr {
                        th scope="row" { (excerpt(&header.key, chars_max)) }
                        td { @match header.value.as_deref() {
                            None => span.none { "none" },
                            Some(value) => code { (excerpt(&String::from_utf8_lossy(value), chars_max)) },
                        } }
                    }
                }
            }
        }
    };
    table("Headers", rows)
}

fn actions(web: &Web, topic: &str, partition: u32, record: &v1::FetchedRecord) -> Markup {
    let offset = record.offset;
    let name = shell_quote(topic);
    let copy_command = |to: &str| {
        format!(
            "broker-cli consume {name} -p {partition} -o {offset} -n 1 -o json | broker-cli produce {to} --input json"
        )
    };
    html! {
        @if !web.is_read_only() {
            section {
                h2 { "Publish it again" }
                @if let Some(origin) = Origin::from_headers(record).filter(|_| dead_letters::is_topic(topic)) {
                    p {
                        "Requeue it to its original topic, and group " (origin.group) " processes it again. "
                        "Workers of other groups skip it."
                    }
                    (dead_letters::button(topic, partition, offset, &origin))
                    (command(&copy_command(&shell_quote(&origin.topic))))
                } @else {
                    p {
                        "A copy with the same key, value and headers goes to the end of " (topic) ". "
                        "Every consumer of the topic receives it."
                    }
                    form method="post" action={ (events::path(topic, partition, offset)) "/again" } {
                        button { "Publish again" }
                    }
                    (command(&copy_command(&name)))
                }
            }
        }
    }
}

/// Serves the value as an attachment. Browsers must not render it, because it may be HTML.
pub(super) async fn download(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
) -> Result<Response, HttpError> {
    let (record, memory) = find_reserved(&web, &caller, &topic, partition, offset).await?;
    // Topic names contain no characters that need escaping.
    let name = format!("attachment; filename=\"{}-{partition}-{offset}\"", url_encode(&topic));
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_DISPOSITION, name),
    ];
    Ok((headers, Arc::new(memory).attach(record.value.unwrap_or_default())).into_response())
}

pub(super) async fn publish_again(
    State(web): State<Arc<Web>>,
    PathParams((topic, partition, offset)): PathParams<(String, u32, i64)>,
    caller: Caller,
    _: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let record = find(&web, &caller, &topic, partition, offset).await?;
    let (partition, offset) = copy(&web, &caller, &topic, record).await?;
    Ok(redirect(&format!("{}?done=again", events::path(&topic, partition, offset))))
}

/// Renders the publish form of the topic page.
pub(super) fn form(topic: &str) -> Markup {
    let name = shell_quote(topic);
    html! {
        form method="post" action={ "/topics/" (url_encode(topic)) "/publish" } {
            (field(
                "Key",
                html! { input name="key" autocomplete="off"; },
                "Events with the same key keep their order.",
            ))
            (field("Value", html! { textarea name="value" rows="5" spellcheck="false" {} }, ""))
            (field("Headers", html! {
                textarea name="headers" rows="2" spellcheck="false" placeholder="name: value" {}
            }, "One per line."))
            (field("Partition", html! {
                input name="partition" inputmode="numeric" pattern="[0-9]*" autocomplete="off";
            }, "Leave empty to partition by key."))
            button { "Publish" }
        }
        (command(&format!("echo VALUE | broker-cli produce {name} -k KEY -H NAME=VALUE")))
    }
}

pub(super) async fn publish(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let bytes = declared_bytes(request.body());
    let permit = web.service.begin_publish(&caller.principal, &topic, bytes).await?;
    let body = web.read_events_body(request.into_body(), &permit).await?;
    let fields = Parameters::read(&body.bytes, &["key", "value", "headers", "partition"])?;
    let mut headers = Vec::new();
    for line in
        fields.text("headers").unwrap_or_default().lines().filter(|line| !line.trim().is_empty())
    {
        let (name, value) = line.split_once(':').ok_or_else(|| {
            HttpError::invalid("headers", format!("'{line}' must have the form NAME: VALUE"))
        })?;
        let value = Some(value.trim().to_owned().into());
        headers.push(v1::Header { key: name.trim().to_owned(), value });
    }
    // Browsers submit line breaks as CRLF.
    let value = fields.text("value").unwrap_or_default().replace("\r\n", "\n");
    let record = v1::Record {
        key: fields.non_empty("key").map(|key| key.to_owned().into()),
        value: Some(value.into()),
        headers,
        timestamp_ms: None,
    };
    let partition = fields.number("partition")?;
    let published = permit.publish(&caller.in_flight, partition, vec![record]).await?;
    let (partition, offset) = published.first().copied().unwrap_or_default();
    Ok(redirect(&format!("{}?done=published", events::path(&topic, partition, offset))))
}
