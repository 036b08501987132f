//! The list of pending and failed schedules.

use std::sync::Arc;

use axum::extract::State;
use axum::http::Uri;
use axum::response::Response;
use highwater_wire::schedule::listed_state;
use highwater_wire::v1;
use maud::{Html, html};

use super::schedule::{cancel_link, due, later_times, rule, state_badge};
use crate::service::{Action, is_internal};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::Column::Text;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::url_encode;
use crate::web::console::ui::{parts, paths};
use crate::web::console::{head, table};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const SCHEDULES_PER_PAGE: u32 = 50;
const STATES: [(&str, &str); 4] =
    [("", "any"), ("scheduled", "scheduled"), ("publishing", "publishing"), ("failed", "failed")];
const KINDS: [(&str, &str); 2] = [("", "any"), ("recurring", "recurring")];

/// The schedules that a list selects. An empty field selects all.
#[derive(Clone, Copy, Default)]
struct Selection<'a> {
    topic: &'a str,
    prefix: &'a str,
    state: &'a str,
    kind: &'a str,
    from: &'a str,
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let known = ["topic", "prefix", "state", "kind", "from", "done"];
    let parameters = Parameters::read(query(&uri), &known)?;
    let [topic, prefix, state, kind, from, done] =
        known.map(|it| parameters.non_empty(it).unwrap_or_default());
    let list = list(&web, &caller, Selection { topic, prefix, state, kind, from }).await;
    let form = Form::submitted(&parameters, list.as_ref().err());
    let main = html! {
        div.title {
            h1 { "Schedules" }
            @if web.may(&caller, Action::PublishToSomeTopic) {
                a.button.primary href={ "/new-schedule?topic=" (url_encode(topic)) } { "Schedule an event" }
            }
        }
        @if done == "scheduled" { p.notice.good role="status" { "The event was scheduled." } }
        @if done == "cancelled" { p.notice.good role="status" { "The schedule was cancelled." } }
        form.filter method="get" action="/schedules" role="search" {
            (form.text("prefix", "ID begins with").search())
            (form.text("topic", "Topic"))
            (form.select("state", "State", &STATES))
            (form.select("kind", "Kind", &KINDS))
            button { "Show" }
        }
        (form.alert())
        @if let Ok(list) = &list { (list) }
    };
    Ok(form.respond(web.page(&caller, "/schedules", "Schedules", main)))
}

/// Renders the next schedules of a topic.
pub(in crate::web) async fn of_topic(
    web: &Web,
    caller: &Caller,
    topic: &str,
) -> Result<Html, HttpError> {
    let list = list(web, caller, Selection { topic, ..Selection::default() }).await?;
    Ok(html! {
        @if web.may(caller, Action::Publish(topic)) && !is_internal(topic) {
            p { a.button href=(paths::topic(topic, "/schedule")) { "Schedule an event" } }
        }
        (list)
    })
}

async fn list(web: &Web, caller: &Caller, selection: Selection<'_>) -> Result<Html, HttpError> {
    let Selection { topic, prefix, state, kind, from } = selection;
    if KINDS.iter().all(|(known, _)| *known != kind) {
        return Err(HttpError::invalid("kind", "must be recurring, or empty"));
    }
    let filter = v1::ScheduleServiceListRequest {
        topic: topic.to_owned(),
        prefix: prefix.to_owned(),
        state: listed_state(state).map_err(|why| HttpError::invalid("state", why))?.into(),
        limit: SCHEDULES_PER_PAGE,
        page_token: from.to_owned(),
        include_records: false,
    };
    let request = v1::ListSchedulesRequest {
        filter: Some(filter),
        user: None,
        only_recurring: !kind.is_empty(),
    };
    let page = web.service.schedules().list(&caller.principal, request, None).await?;
    let first = format!(
        "/schedules?topic={}&prefix={}&state={state}&kind={kind}",
        url_encode(topic),
        url_encode(prefix)
    );
    let has_more = !page.next_page_token.is_empty();
    let schedules =
        page.schedules.iter().filter_map(|it| Some((it.schedule.as_ref()?, it.recurring.as_ref())));
    let rows = html! {
        table.stack {
            (head(&[Text("Schedule"), Text("Topic"), Text("Repeats"), Text("Due"), Text("State"), Text("")]))
            tbody {
                @for (it, recurring) in schedules {
                    tr {
                        th scope="row" { a href=(paths::schedule(&it.id, &it.topic, "")) { (it.id) } }
                        td data-label="Topic" { a href=(paths::topic(&it.topic, "")) { (it.topic) } }
                        td data-label="Repeats" { (rule(recurring)) }
                        td data-label="Due" { div { (due(web, it)) (later_times(recurring)) } }
                        td data-label="State" { (state_badge(it)) " " (it.error) }
                        td { (cancel_link(web, caller, it, recurring.is_some())) }
                    }
                }
            }
        }
    };
    Ok(html! {
        section id="schedules" data-refresh {
            @if page.schedules.is_empty() {
                (parts::empty("No schedules found", html! {
                    @if has_more { "More remain to be searched." }
                    @else { "A schedule publishes an event later: " code { "broker-cli produce TOPIC --delay 1h" } ", or repeatedly with " code { "--every" } " or " code { "--cron" } }
                }))
            } @else {
                (table("Schedules", rows))
            }
            @if has_more || !from.is_empty() {
                nav.pages aria-label="Pages of schedules" {
                    @if !from.is_empty() { a href=(first) { "First" } }
                    @if has_more { a rel="next" href={ (first) "&from=" (url_encode(&page.next_page_token)) } { "Next" } }
                }
            }
        }
    })
}
