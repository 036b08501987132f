//! The page of one schedule with its event, and its cancellation.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::http::Uri;
use axum::response::Response;
use highwater_filter::{Filter, Part};
use highwater_wire::schedule::{describe_recurrence, state_name};
use highwater_wire::shell;
use highwater_wire::v1::{self, ScheduleState};
use maud::{Html, html};

use crate::service::{Action, DecodedRecord, ScheduleDetail};
use crate::web::Web;
use crate::web::api::query;
use crate::web::caller::Caller;
use crate::web::console::events::{decoded, payload};
use crate::web::console::ui::form::SHOWN;
use crate::web::console::ui::form::{Confirmation, confirm};
use crate::web::console::ui::parts::{self, Tone, badge};
use crate::web::console::ui::paths;
use crate::web::console::ui::text::{duration, excerpt, timestamp, url_encode};
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(super) fn state_badge(schedule: &v1::Schedule) -> Html {
    let tone = match schedule.state() {
        ScheduleState::Published => Tone::Good,
        ScheduleState::Publishing => Tone::Busy,
        ScheduleState::Failed => Tone::Bad,
        ScheduleState::Scheduled | ScheduleState::Cancelled | ScheduleState::Unspecified => {
            Tone::Neutral
        }
    };
    badge(tone, state_name(schedule.state()))
}

pub(super) fn due(web: &Web, schedule: &v1::Schedule) -> Html {
    let seconds = schedule.at_ms.saturating_sub(web.service.clock.wall_ms()) / 1_000;
    html! {
        (timestamp(schedule.at_ms))
        @if seconds > 0 && schedule.state() == ScheduleState::Scheduled { " " small { "in " (duration(seconds * 1_000)) } }
    }
}

pub(super) fn rule(recurring: Option<&v1::RecurrenceStatus>) -> Html {
    let rule = recurring.and_then(|it| it.recurrence.as_ref()).map(describe_recurrence);
    html! { @if let Some(rule) = rule { code { (rule) } } @else { "no" } }
}

/// Renders the occurrences that follow the next one.
pub(super) fn later_times(recurring: Option<&v1::RecurrenceStatus>) -> Html {
    let times = recurring.into_iter().flat_map(|it| it.next_at_ms.iter().skip(1));
    html! { @for at_ms in times { br; small { "then " (timestamp(*at_ms)) } } }
}

pub(super) fn is_cancellable(schedule: &v1::Schedule, recurs: bool) -> bool {
    matches!(schedule.state(), ScheduleState::Scheduled | ScheduleState::Failed)
        || (recurs && schedule.state() == ScheduleState::Publishing)
}

pub(super) fn cancel_link(
    web: &Web,
    caller: &Caller,
    schedule: &v1::Schedule,
    recurs: bool,
) -> Html {
    html! {
        @if is_cancellable(schedule, recurs) && web.may(caller, Action::Publish(&schedule.topic)) {
            div.actions { a.button.danger href=(paths::schedule(&schedule.id, &schedule.topic, "/cancel")) { "Cancel…" } }
        }
    }
}

async fn find(web: &Web, caller: &Caller, uri: &Uri) -> Result<ScheduleDetail, HttpError> {
    let parameters = Parameters::read(query(uri), &["id", "topic"])?;
    let [id, topic] = ["id", "topic"].map(|it| parameters.text(it).unwrap_or_default());
    Ok(web.service.schedules().get(&caller.principal, id, topic, None).await?)
}

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller, uri: Uri) -> PageResult {
    let detail = find(&web, &caller, &uri).await?;
    let (schedule, recurring) = (&detail.schedule, detail.recurring.as_ref());
    let partition = schedule.partition.map_or("chosen when due".to_owned(), |it| it.to_string());
    let mut properties = vec![
        ("Topic", html! { a href=(paths::topic(&schedule.topic, "")) { (schedule.topic) } }),
        ("Partition", html! { (partition) }),
        ("Due", html! { (due(&web, schedule)) (later_times(recurring)) }),
    ];
    if let Some(v1::RecurrenceStatus { recurrence: Some(recurrence), last_at_ms, .. }) = recurring {
        let last = html! { @if let Some(ms) = last_at_ms { (timestamp(*ms)) } @else { "none" } };
        let catch_up = html! { (duration(recurrence.catch_up_ms().cast_signed())) };
        properties.extend([
            ("Repeats", rule(recurring)),
            ("Last occurrence", last),
            ("Catch-up window", catch_up),
        ]);
    }
    let main = html! {
        p.crumbs { a href="/schedules" { "Schedules" } }
        div.title { h1 { (schedule.id) " " (state_badge(schedule)) } (cancel_link(&web, &caller, schedule, recurring.is_some())) }
        @if !schedule.error.is_empty() { p.notice.bad { "The event cannot be published: " (schedule.error) } }
        (parts::properties(&properties))
        @if let Some(event) = &detail.event { (contents(event)) }
        @else if web.may(&caller, Action::Consume(&schedule.topic)) { p.none { "The schedule no longer holds its event." } }
        @else { p.notice { "Reading the event needs the permission " code { "consume topic " (schedule.topic) } "." } }
        (command(&shell::command("broker-cli schedule describe", &schedule.id, "")))
    };
    Ok(web.page(&caller, "/schedules", &schedule.id, main))
}

fn contents(event: &DecodedRecord) -> Html {
    let record = &event.stored;
    let parts = [
        ("Value", "value", Part::Value, &record.value, event.value.as_deref()),
        ("Key", "key", Part::Key, &record.key, event.key.as_deref()),
    ];
    let chars_max = payload::TEXT_BYTES_MAX / record.headers.len().max(1);
    html! {
        div.event-details {
            @for (title, name, part, bytes, json) in parts {
                h2 { (title) }
                (decoded::details(name, json))
                (payload::render(name, part, bytes.as_ref(), decoded::json(json), &Filter::default()))
            }
            h2 { "Headers" }
            @if record.headers.is_empty() { p.none { "none" } } @else {
                dl.properties { @for header in &record.headers { div {
                    dt { (excerpt(&header.key, chars_max)) }
                    dd { code { (excerpt(&String::from_utf8_lossy(header.value.as_deref().unwrap_or_default()), chars_max)) } }
                } } }
            }
        }
    }
}

/// Tells a schedule from one that has replaced it under the same ID.
fn identity(schedule: &v1::Schedule, recurring: Option<&v1::RecurrenceStatus>) -> String {
    let rule = recurring.and_then(|it| it.recurrence.as_ref()).map(describe_recurrence);
    rule.unwrap_or_else(|| schedule.at_ms.to_string())
}

pub(super) async fn ask_to_cancel(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    web.check_writable()?;
    let ScheduleDetail { schedule, recurring, .. } = find(&web, &caller, &uri).await?;
    let page = paths::schedule(&schedule.id, &schedule.topic, "");
    let question = Confirmation {
        effect: html! { p {
            "This discards the event for " strong { (schedule.topic) } " that is due at " (timestamp(schedule.at_ms))
            @if recurring.is_some() { ", and every later occurrence of " (rule(recurring.as_ref())) "." }
            @else { ". It is never published." }
        } },
        is_destructive: true,
        action: "/schedule/cancel",
        fields: &[
            ("id", &schedule.id),
            ("topic", &schedule.topic),
            (SHOWN, &identity(&schedule, recurring.as_ref())),
        ],
        button: if recurring.is_some() { "End the schedule" } else { "Discard the event" },
        cancel: &page,
    };
    let main = html! {
        p.crumbs { a href=(page) { (schedule.id) } }
        h1 { "Cancel the schedule" }
        @if is_cancellable(&schedule, recurring.is_some()) { (confirm(&question)) }
        @else { p.notice { "The schedule is already " (state_name(schedule.state())) "." } }
        (command(&shell::command("broker-cli schedule cancel", &schedule.id, "")))
    };
    Ok(web.page(&caller, "/schedules", "Cancel the schedule", main))
}

pub(super) async fn cancel(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &["id", "topic", SHOWN]).await?;
    let [id, topic] = ["id", "topic"].map(|it| fields.text(it).unwrap_or_default().to_owned());
    let now = web.service.schedules().get(&caller.principal, &id, &topic, None).await?;
    if fields.text(SHOWN).is_some_and(|it| it != identity(&now.schedule, now.recurring.as_ref())) {
        let detail = "nothing was changed: the schedule has been replaced since you were asked";
        return Err(HttpError::new(StatusCode::CONFLICT, "SCHEDULE_REPLACED", detail));
    }
    let request = v1::ScheduleServiceCancelRequest { id, topic, request_id: 0 };
    let cancelled = web.service.schedules().cancel(&caller.principal, request, None).await?;
    Ok(redirect(&format!("/schedules?topic={}&done=cancelled", url_encode(&cancelled.topic))))
}
