//! A queue's unfinished messages: their table, and the tab that searches them.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use highwater_filter::Filter;
use highwater_wire::queue::message_state_name;
use highwater_wire::v1::{self, QueueMessageState};
use maud::{Html, html};

use super::frame::{self, button};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::events::held_back;
use crate::web::console::ui::arguments::parse_position;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::parts::{self, Tone, badge};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{duration, excerpt, timestamp, url_encode};
use crate::web::console::{head, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const MESSAGES_PER_PAGE: u32 = 50;
const KEY_CHARS_MAX: usize = 60;
const VALUE_CHARS_MAX: usize = 160;

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["search", "from"])?;
    let queue = frame::definition(&web, &caller, &name).await?;
    let search = parameters.non_empty("search").unwrap_or_default();
    let from = parse_position(parameters.non_empty("from").unwrap_or("0:0"));
    let (partition, offset) =
        from.ok_or_else(|| HttpError::invalid("from", "must be PARTITION:OFFSET"))?;
    let request = v1::BrowseQueueRequest {
        queue: name.clone(),
        filter: search.to_owned(),
        from: Some(v1::QueueOffset { partition, offset }),
        count_max: MESSAGES_PER_PAGE,
    };
    let page = web.service.queues().browse(&caller.principal, request).await;
    let (page, path) = (page.map_err(HttpError::from), paths::queue(&name, "/messages"));
    let holds = match web.service.queues().committed_topic(&caller.principal, &name) {
        Some(topic) => web.service.groups().holds(&caller.principal, &topic, None).await.ok(),
        None => None,
    };
    let form = Form::submitted(&parameters, page.as_ref().err());
    let content = html! {
        (search_form(&form, &path))
        (held_back::render(&holds.unwrap_or_default()))
        @if let Ok(page) = &page {
            @if page.messages.is_empty() {
                (parts::empty("No events found", html! {
                    @if page.next.is_some() { "More remain to be searched." }
                    @else { "Finished events are not listed. They stay in "
                        a href={ (paths::topic(&queue.topic, "?search=")) (url_encode(search)) } { "the topic" } "." }
                    (search_hints(search))
                }))
            } @else {
                (message_table(&web, &caller, &queue, &page.messages))
                p.none { "Unfinished events, by partition and offset. Viewing them does not deliver them." }
            }
            @if let Some(next) = page.next {
                (next_link(&path, search, &format!("{}:{}", next.partition, next.offset)))
            }
        }
    };
    Ok(form.respond(frame::tab(&web, &caller, &queue, "Events", content)))
}

pub(super) fn search_form(form: &Form<'_>, path: &str) -> Html {
    html! {
        form.filter method="get" action=(path) role="search" {
            (form.text("search", "Search").search().argument("filter").placeholder("text, key=customer-7 or json.total>=100"))
            button { "Show" }
        }
        (form.alert())
    }
}

/// Explains why a search may have found nothing.
pub(super) fn search_hints(search: &str) -> Html {
    html! {
        @if let Ok(filter) = Filter::parse(search) {
            @for hint in filter.hints() { " " (hint) }
        }
    }
}

pub(super) fn next_link(path: &str, search: &str, from: &str) -> Html {
    html! {
        nav.pages aria-label="Pages" {
            a rel="next" href={ (path) "?search=" (url_encode(search)) "&from=" (from) } {
                @if search.is_empty() { "Next" } @else { "Continue searching" }
            }
        }
    }
}

pub(super) fn key_cell(key: Option<&[u8]>) -> Html {
    html! { td data-label="Key" { (excerpt(&String::from_utf8_lossy(key.unwrap_or_default()), KEY_CHARS_MAX)) } }
}

pub(super) fn value_cell(value: Option<&v1::ValuePreview>) -> Html {
    html! {
        td.value data-label="Value" { @match value.map(|it| std::str::from_utf8(&it.prefix)) {
            Some(Ok(text)) => code { (excerpt(text, VALUE_CHARS_MAX)) },
            Some(Err(_)) => span.none { "binary" },
            None => span.none { "none" },
        } }
    }
}

/// Formats the time since a timestamp, in whole seconds.
pub(super) fn age(timestamp_ms: Option<i64>, now_ms: i64) -> String {
    match timestamp_ms.map(|it| now_ms.saturating_sub(it) / 1_000) {
        None => "-".to_owned(),
        Some(..=0) => "<1s".to_owned(),
        Some(seconds) => duration(seconds * 1_000),
    }
}

pub(super) fn message_table(
    web: &Web,
    caller: &Caller,
    queue: &v1::Queue,
    messages: &[v1::BrowsedMessage],
) -> Html {
    let (may_change, now_ms) = (frame::may_change(web, caller, queue), web.service.clock.wall_ms());
    let has_values = messages.iter().any(|it| it.value.is_some());
    let mut columns = vec![Text("Event"), Text("Key")];
    columns.extend(has_values.then_some(Text("Value")));
    columns.extend([
        Text("State"),
        Number("Deliveries"),
        Text("Last error"),
        Number("Age"),
        Text(""),
    ]);
    let rows = html! {
        table.stack {
            (head(&columns))
            tbody {
                @for (it, value) in messages.iter().filter_map(|it| Some((it.message.as_ref()?, it.value.as_ref()))) {
                    @let (partition, offset) = (it.partition, it.offset);
                    @let has_failed = matches!(it.state(), QueueMessageState::Stuck | QueueMessageState::Delayed);
                    tr {
                        th scope="row" {
                            a href=(paths::event(&queue.topic, partition, offset)) { (partition) ":" (offset) }
                        }
                        (key_cell(it.key.as_deref()))
                        @if has_values { (value_cell(value)) }
                        td data-label="State" { (state(it)) }
                        td.number data-label="Deliveries" { (it.delivery_count) }
                        td data-label="Last error" { (it.reason) }
                        td.number.unbroken data-label="Age" { (age(it.timestamp_ms, now_ms)) }
                        td {
                            @if may_change && (has_failed || it.state() == QueueMessageState::Ready) {
                                div.actions {
                                    @if has_failed { (button(&queue.name, "retry", Some((partition, offset)), "Retry now")) }
                                    (button(&queue.name, "skip", Some((partition, offset)), "Skip…"))
                                }
                            }
                        }
                    }
                }
            }
        }
    };
    table("Unfinished events", rows)
}

fn state(message: &v1::UnfinishedMessage) -> Html {
    let tone = match message.state() {
        QueueMessageState::InFlight => Tone::Good,
        QueueMessageState::Delayed | QueueMessageState::DeadLettering => Tone::Busy,
        QueueMessageState::Stuck => Tone::Bad,
        QueueMessageState::Ready | QueueMessageState::Unspecified => Tone::Neutral,
    };
    html! {
        (badge(tone, message_state_name(message.state()).replace('_', " ")))
        @if !message.worker.is_empty() { " " small { "at " (message.worker) } }
        @if let Some(until_ms) = message.until_ms { " " small { "until " (timestamp(until_ms)) } }
    }
}
