//! Downloads the events that a query selects, as NDJSON or CSV.
//!
//! The file is complete in memory before it is sent, so that its name and the response's headers
//! can say whether it was cut. A line in the file that said so would break the tools that read it.
//!
//! Each partition's events are in log order even if the list is newest first, so that publishing
//! the file repeats each key's history.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use highwater_filter::FieldPath;
use highwater_wire::{escape, v1};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::query::{EventQuery, PARAMETERS};
use crate::error::BrokerError;
use crate::service::{DecodedRecord, Hold, ScanDirection};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::ui::text::{rfc3339, url_encode};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::RecordView;

/// A file is cut after the page that reaches one of these limits.
pub(super) const EVENTS_MAX: u32 = 10_000;
pub(super) const BYTES_MAX: usize = 8 << 20;
const TIME_MAX: Duration = Duration::from_secs(10);
const EVENTS_PER_READ: u32 = 1_000;
/// The files that a node holds in memory at once.
const FILES_MAX: usize = 4;

/// Limits the downloads in progress.
pub(in crate::web) struct Downloads(Arc<Semaphore>);

impl Default for Downloads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(FILES_MAX)))
    }
}

/// A file, which counts against [`FILES_MAX`] until it is sent.
struct File {
    content: Vec<u8>,
    _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for File {
    fn as_ref(&self) -> &[u8] {
        &self.content
    }
}

pub(in crate::web) async fn download(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known = [&PARAMETERS[..], &["format", "part"]].concat();
    let parameters =
        Parameters::read(request.uri().query().unwrap_or_default().as_bytes(), &known)?;
    let format = parameters.non_empty("format").unwrap_or("ndjson");
    let content_type = match format {
        "ndjson" => "application/x-ndjson",
        "csv" => "text/csv; charset=utf-8",
        _ => return Err(HttpError::invalid("format", "must be ndjson or csv")),
    };
    let part = parameters.number::<u32>("part")?.unwrap_or(1);
    let described = web.service.partitions().get_topic(&caller.principal, &topic).await?;
    let query = EventQuery::read(&described, &parameters, web.service.clock.wall_ms())?;
    // Before the reads, so that a transaction that ends during them is not missed.
    let partition = parameters.number("partition")?;
    let holds = web.service.groups().holds(&caller.principal, &topic, partition).await?;
    let mut cursor = query.cursor(&web, &caller).await?;
    let returned = match query.state {
        Some(_) => {
            Some(web.service.dead_letters().returned_letters(&caller.principal, &topic).await?)
        }
        None => None,
    };
    let permit = Arc::clone(&web.downloads.0).try_acquire_owned().map_err(|_| {
        BrokerError::Overloaded { what: "number of downloads", limit: FILES_MAX.to_string() }
    })?;
    let mut content = if format == "csv" { csv_header(&query.columns) } else { Vec::new() };
    let header_bytes = content.len();
    let (mut events, give_up_at) = (0_u32, web.service.clock.monotonic() + TIME_MAX);
    let is_backward = query.direction() == ScanDirection::Backward;
    let mut first_gap = None;
    let is_complete = loop {
        let wanted = EVENTS_PER_READ.min(EVENTS_MAX - events);
        let page = query.page(&web, &caller, &cursor, wanted, returned.as_ref()).await?;
        for (partition, record) in &page.records {
            let start = content.len();
            match format {
                "csv" => write_csv(&mut content, *partition, record, &query.columns),
                _ => write_json(&mut content, &RecordView::new(&topic, *partition, record))?,
            }
            if is_backward {
                content[start..].reverse();
            }
            events += 1;
        }
        first_gap = first_gap.or(page.lost.first().copied());
        cursor = page.cursor;
        let is_full = events == EVENTS_MAX || content.len() >= BYTES_MAX;
        if page.is_exhausted || is_full || web.service.clock.monotonic() >= give_up_at {
            break page.is_exhausted;
        }
    };
    if is_backward {
        // Reversing each line and then all of them turns their order around without a second copy.
        content[header_bytes..].reverse();
    }
    let is_complete = is_complete || {
        let rest = query.page(&web, &caller, &cursor, 1, returned.as_ref()).await?;
        rest.is_exhausted && rest.records.is_empty() && rest.lost.is_empty()
    };
    let is_partial = !is_complete || !holds.is_empty() || first_gap.is_some();
    let name = format!("{}.{format}", file_stem(&topic, part, query.direction(), is_partial));
    let headers = [
        (header::CONTENT_TYPE, content_type.to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    let mut response =
        (headers, Bytes::from_owner(File { content, _permit: permit })).into_response();
    response.headers_mut().insert("highwater-events", events.into());
    let (next_part, rest) = (part.saturating_add(1), query.continued_at(&cursor));
    let next = format!("<?format={format}&part={next_part}&{rest}>; rel=\"next\"");
    if !is_complete && let Ok(next) = HeaderValue::try_from(next) {
        response.headers_mut().insert(header::LINK, next);
    }
    let oldest = holds.iter().min_by_key(|it| it.transaction.started_at_ms);
    if let Some(Ok(hold)) = oldest.map(|it| HeaderValue::try_from(describe_hold(it))) {
        response.headers_mut().insert("highwater-held-by", hold);
    }
    if let Some((partition, from, to)) = first_gap
        && let Ok(gap) = HeaderValue::try_from(format!("partition={partition}&from={from}&to={to}"))
    {
        response.headers_mut().insert("highwater-gap", gap);
    }
    Ok(response)
}

/// Names a file so that no part of a download can pass for the whole.
fn file_stem(topic: &str, part: u32, direction: ScanDirection, is_partial: bool) -> String {
    let part = match direction {
        _ if part <= 1 => String::new(),
        ScanDirection::Forward => format!("-{part}-newer"),
        ScanDirection::Backward => format!("-{part}-older"),
    };
    format!("{}{part}{}", url_encode(topic), if is_partial { "-partial" } else { "" })
}

/// Describes a hold in the form of a query string. The name is empty if the user may not see it.
fn describe_hold(Hold { partition, transaction }: &Hold) -> String {
    let (offset, name) = (transaction.stable_offset, url_encode(&transaction.name));
    format!("partition={partition}&offset={offset}&transaction={name}")
}

fn write_json(file: &mut Vec<u8>, record: &RecordView<'_>) -> Result<(), BrokerError> {
    serde_json::to_writer(&mut *file, record)
        .map_err(|error| BrokerError::Internal(format!("rendering JSON failed: {error}")))?;
    file.push(b'\n');
    Ok(())
}

/// Returns the first line. Without the byte order mark, Excel assumes a legacy encoding.
fn csv_header(columns: &[FieldPath]) -> Vec<u8> {
    let mut line = Vec::from("\u{feff}partition,offset,time,key");
    if columns.is_empty() {
        line.extend(b",value");
    }
    for column in columns {
        let name = column.to_string();
        let is_taken = matches!(&*name, "partition" | "offset" | "time" | "key" | "headers");
        let name = if is_taken { format!("json.{name}") } else { name };
        write_cell(&mut line, Some(&name));
    }
    line.extend(b",headers\r\n");
    line
}

/// Writes a record as in RFC 4180, with its key and value decoded. Any `columns` replace the value.
fn write_csv(file: &mut Vec<u8>, partition: u32, record: &DecodedRecord, columns: &[FieldPath]) {
    let (key, value, record) = (record.readable_key(), record.readable_value(), &record.stored);
    let time = rfc3339(record.timestamp_ms);
    file.extend(format!("{partition},{},{time}", record.offset).bytes());
    write_cell(file, Some(&as_text(key.as_deref())));
    if columns.is_empty() {
        write_cell(file, value.as_deref().map(|value| as_text(Some(value))).as_deref());
    }
    for column in columns {
        write_cell(file, value.as_deref().and_then(|json| column.join(json, ", ")).as_deref());
    }
    let header = |it: &v1::Header| format!("{}: {}", it.key, as_text(it.value.as_deref()));
    write_cell(file, Some(&record.headers.iter().map(header).collect::<Vec<_>>().join("\n")));
    file.extend(b"\r\n");
}

/// Appends a cell to a row. Only an absent one has no quotes, which is how PostgreSQL's CSV tells
/// null from an empty string.
fn write_cell(file: &mut Vec<u8>, text: Option<&str>) {
    file.push(b',');
    let Some(text) = text else { return };
    // A leading apostrophe keeps a spreadsheet from running the text as a formula.
    let is_formula =
        text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@']);
    let is_negative_number = text.starts_with('-') && text.parse().is_ok_and(f64::is_finite);
    let guard = if is_formula && !is_negative_number { "'" } else { "" };
    let text = escape::keeping_layout(text);
    file.extend(format!("\"{guard}{}\"", text.replace('"', "\"\"")).bytes());
}

fn as_text(bytes: Option<&[u8]>) -> Cow<'_, str> {
    let bytes = bytes.unwrap_or_default();
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => format!("base64:{}", STANDARD.encode(bytes)).into(),
    }
}
