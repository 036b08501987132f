//! The tab that lists and searches a queue's waiting dead letters.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use highwater_wire::v1::{
    self, DeadLetterServiceProcessRequest as Request, DeadLetterServiceProcessResponse as Outcome,
};
use maud::{Html, html};

use super::frame::{self, amount};
use super::messages::{age, key_cell, next_link, search_form, search_hints, value_cell};
use super::requeue::{SELECTION_FORM, checkbox};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::{UNKNOWN, excerpt, number, timestamp, url_encode};
use crate::web::console::ui::{parts, paths};
use crate::web::console::{head, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(super) const LETTERS_PER_PAGE: u32 = 50;
/// After this time, a search leaves the remaining letters to the next page.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(3);
const REASON_CHARS_MAX: usize = 200;

/// The parameters that report a change, and what each says about its number of letters.
const RESULTS: [(&str, &str); 5] = [
    ("returned", "redriven."),
    ("dismissed", "dismissed."),
    (
        "missing",
        "not redriven, because the original was deleted. The confirmation offers to publish copies.",
    ),
    ("lost", "closed, because the original was deleted before it could be copied."),
    ("expired", "had expired while waiting."),
];

/// Returns the URL of the tab with a report of `done`.
pub(super) fn result_url(queue: &str, done: &Outcome) -> String {
    let counts =
        [done.reopened + done.republished, done.dismissed, done.missing, done.lost, done.expired];
    let results = RESULTS.iter().zip(counts).filter(|(_, count)| *count > 0);
    let results = results.map(|((name, _), count)| format!("&{name}={count}"));
    let state = if done.cursor.is_empty() { "all" } else { "some" };
    paths::queue(queue, &format!("/dead-letters?done={state}{}", String::from_iter(results)))
}

fn report(parameters: &Parameters) -> Result<Html, HttpError> {
    let Some(done) = parameters.text("done") else { return Ok(html! {}) };
    let mut sentences = Vec::new();
    for (name, text) in RESULTS {
        sentences.extend(
            parameters.number(name)?.map(|it| format!("{} {text}", amount(it, "dead letter"))),
        );
    }
    let is_good = done == "all" && RESULTS[2..].iter().all(|it| parameters.text(it.0).is_none());
    Ok(html! {
        p.notice .good[is_good] .busy[!is_good] role="status" {
            (sentences.join(" "))
            @if done != "all" { " More are waiting: repeat the action for the rest." }
            @else if sentences.is_empty() { "None of those letters was waiting any more." }
        }
    })
}

pub(super) fn list_request(queue: &str, search: &str) -> Request {
    Request {
        action: v1::DeadLetterAction::List.into(),
        queue: queue.to_owned(),
        count_max: LETTERS_PER_PAGE,
        filter: search.to_owned(),
        with_values: true,
        ..Default::default()
    }
}

/// Repeats the steps of a list until they have found a page of letters.
async fn find_page(web: &Web, caller: &Caller, mut request: Request) -> Result<Outcome, HttpError> {
    let ends_at = web.service.clock.monotonic() + SEARCH_TIME_MAX;
    let step = |it| web.service.dead_letters().process(&caller.principal, &caller.in_flight, it);
    let mut page = step(request.clone()).await?;
    while !page.cursor.is_empty()
        && page.letters.len() < LETTERS_PER_PAGE as usize
        && web.service.clock.monotonic() < ends_at
    {
        request.cursor = page.cursor;
        let next = step(request.clone()).await?;
        page.letters.extend(next.letters);
        page.cursor = next.cursor;
    }
    Ok(page)
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let known = [&["search", "from", "done"][..], &RESULTS.map(|it| it.0)].concat();
    let parameters = Parameters::read(query(&uri), &known)?;
    let [search, from] = ["search", "from"].map(|it| parameters.non_empty(it).unwrap_or_default());
    let queue = frame::definition(&web, &caller, &name).await?;
    let request = Request { cursor: from.to_owned(), ..list_request(&name, search) };
    let page = find_page(&web, &caller, request).await;
    let (path, may_change) =
        (paths::queue(&name, "/dead-letters"), frame::may_change(&web, &caller, &queue));
    let form = Form::submitted(&parameters, page.as_ref().err());
    let content = html! {
        (report(&parameters)?)
        (search_form(&form, &path))
        @if let Ok(page) = &page {
            @if from.is_empty() {
                p { strong { "Waiting dead letters: " (page.waiting.map_or_else(|| UNKNOWN.to_owned(), number)) } }
            }
            @if page.expired > 0 { p.notice.busy { "Letters that expired while waiting: " (number(page.expired)) "." } }
            @if page.letters.is_empty() {
                (parts::empty("No dead letters found", html! {
                    @if page.cursor.is_empty() { "A letter waits here from its event's last failure until it is redriven or dismissed." }
                    @else { "More remain to be searched." }
                    (search_hints(search))
                }))
            } @else {
                @if may_change { (selection_form(&path, search)) }
                (letter_table(&web, &queue, &page.letters, may_change))
            }
            @if !page.cursor.is_empty() { (next_link(&path, search, &page.cursor)) }
        }
    };
    Ok(form.respond(frame::tab(&web, &caller, &queue, "Dead letters", content)))
}

fn selection_form(path: &str, search: &str) -> Html {
    html! {
        form.letter-actions id=(SELECTION_FORM) method="get" action={ (path) "/confirm" } {
            label.check hidden { input type="checkbox"; "Select this page" }
            button name="action" value="redrive" { "Redrive selected" }
            button.button name="action" value="dismiss" { "Dismiss selected" }
            @for (action, verb) in [("redrive", "Redrive"), ("dismiss", "Dismiss")] {
                a.button href={ (path) "/confirm?action=" (action) "&all=true&search=" (url_encode(search)) } {
                    (verb) @if search.is_empty() { " all…" } @else { " all matches…" }
                }
            }
        }
    }
}

pub(super) fn letter_table(
    web: &Web,
    queue: &v1::Queue,
    letters: &[v1::DeadLetter],
    has_actions: bool,
) -> Html {
    let (topic, now_ms) = (frame::setting(queue, "dead_letter_topic"), web.service.clock.wall_ms());
    let confirm = paths::queue(&queue.name, "/dead-letters/confirm");
    let rows = html! {
        table.stack {
            (head(&[
                Text("Letter"), Text("Key"), Text("Value"), Text("Last error"), Number("Deliveries"),
                Text("Failed"), Text(""),
            ]))
            tbody {
                @for it in letters {
                    @let (partition, offset) = (it.partition, it.offset);
                    tr {
                        th scope="row" {
                            @if has_actions { (checkbox(partition, offset)) " " }
                            a href=(paths::event(topic, partition, offset)) { (partition) ":" (offset) }
                        }
                        (key_cell(it.key.as_deref()))
                        (value_cell(it.value.as_ref()))
                        td data-label="Last error" { (excerpt(&it.reason, REASON_CHARS_MAX)) }
                        td.number data-label="Deliveries" { (it.attempts) }
                        td data-label="Failed" {
                            (timestamp(it.timestamp_ms - it.timestamp_ms % 1_000)) br;
                            small { (age(Some(it.timestamp_ms), now_ms)) " ago" }
                        }
                        td { @if has_actions { div.actions {
                            @for (action, label) in [("redrive", "Redrive…"), ("dismiss", "Dismiss…")] {
                                a.button href={ (confirm) "?action=" (action) "&letter=" (partition) ":" (offset) } { (label) }
                            }
                        } } }
                    }
                }
            }
        }
    };
    table("Waiting dead letters", rows)
}
