//! The form that schedules an event, once or repeatedly.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use maud::html;

use super::schedule::is_cancellable;
use crate::error::Reason;
use crate::service::PublishPermit;
use crate::web::Web;
use crate::web::api::query;
use crate::web::api::schedules::Deferral;
use crate::web::body::declared_bytes;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::events::publish::check_allowed;
use crate::web::console::events::publish::fields::{EVENT_FIELDS, EventFields, attribute};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::layout::Document;
use crate::web::console::ui::text::{rfc3339, url_encode};
use crate::web::console::ui::{paths, typed_time};
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The fields that mean the same as the HTTP API's parameters.
const TIMING_FIELDS: [&str; 5] = ["delay", "every", "cron", "time_zone", "id"];

/// Asks for the topic, which determines the schemas that the form offers.
pub(super) async fn choose_topic(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let parameters = Parameters::read(query(&uri), &["topic"])?;
    let mut error = None;
    if let Some(topic) = parameters.non_empty("topic") {
        match check_allowed(&web, &caller, topic) {
            Ok(()) => return Ok(redirect(&paths::topic(topic, "/schedule"))),
            Err(rejected) => error = Some(rejected.with_field("field", "topic".to_owned())),
        }
    }
    let form = Form::submitted(&parameters, error.as_ref());
    let main = html! {
        p.crumbs { a href="/schedules" { "Schedules" } }
        h1 { "Schedule an event" }
        form method="get" action="/new-schedule" {
            (form.text("topic", "Topic").required())
            button { "Continue" }
        }
    };
    Ok(form.respond(web.page(&caller, "/schedules", "Schedule an event", main)))
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    check_allowed(&web, &caller, &topic)?;
    let fields = Parameters::read(query(&uri), &[])?;
    let event = EventFields::load(&web, &caller, &topic, &fields).await?;
    Ok(page(&web, &caller, &event, &Form::default()))
}

fn page(web: &Web, caller: &Caller, event: &EventFields<'_>, form: &Form<'_>) -> Document {
    let main = html! {
        form method="post" action=(paths::topic(event.topic, "/schedule")) {
            fieldset.card {
                legend { "Once" }
                (form.text("delay", "After a delay").hint("Such as 30m or 2 days."))
                (form.text("at", "Or at a time").time().placeholder("YYYY-MM-DD HH:MM").hint("In the time zone that the menu shows."))
            }
            fieldset.card {
                legend { "Or repeatedly" }
                (form.text("every", "At an interval").hint("Such as 15m or 1 day."))
                (form.text("cron", "Or by a cron expression").hint("Such as 0 9 * * MON-FRI."))
                (form.text("time_zone", "Time zone for cron").hint("Such as Europe/Berlin. The default is UTC."))
            }
            (form.text("id", "Schedule ID").hint("A name to find or cancel it by. Required if it repeats."))
            (event.render(form))
            (form.alert())
            button { "Schedule" }
        }
        (command(&format!("{} --delay 30m", event.command())))
    };
    web.topic_task(caller, event.topic, "Schedule an event", main)
}

pub(super) async fn submit(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let bytes = declared_bytes(request.body());
    let permit = web.service.produce().begin_publish(&caller.principal, &topic, bytes).await?;
    let body = web.read_events_body(request.into_body(), &permit).await?;
    let known = [&EVENT_FIELDS[..], &TIMING_FIELDS[..], &["at", "zone"][..]].concat();
    let fields = Parameters::read(&body.bytes, &known)?;
    let event = EventFields::load(&web, &caller, &topic, &fields).await?;
    let error = match schedule(&web, permit, &caller, &event).await {
        Ok(()) => {
            return Ok(redirect(&format!(
                "/schedules?topic={}&done=scheduled",
                url_encode(&topic)
            )));
        }
        Err(error) => attribute(error),
    };
    let form = Form::submitted(&fields, Some(&error));
    Ok(form.respond(page(&web, &caller, &event, &form)))
}

async fn schedule(
    web: &Web,
    permit: PublishPermit<'_>,
    caller: &Caller,
    event: &EventFields<'_>,
) -> Result<(), HttpError> {
    let deferral = read_timing(event.topic, event.values, web.service.clock.wall_ms())?;
    if let Some(id) = event.values.non_empty("id") {
        check_unused(web, caller, id, event.topic).await?;
    }
    let partition = event.values.number("partition")?;
    let (record, _memory) = event.record(web, caller).await?;
    deferral.store(permit, vec![(partition, record)]).await.map_err(|rejected| rejected.error)?;
    Ok(())
}

fn read_timing(topic: &str, fields: &Parameters, now_ms: i64) -> Result<Deferral, HttpError> {
    let filled = |name: &'static str| Some((name, fields.non_empty(name)?.to_owned()));
    let mut timing: Vec<_> = TIMING_FIELDS.into_iter().filter_map(filled).collect();
    if fields.non_empty("at").is_some() {
        let at_ms = typed_time::read(fields, "at", now_ms)?;
        // A mistyped date would publish the event at once, which cannot be undone.
        if at_ms < now_ms {
            return Err(HttpError::invalid("at", format!("{} is in the past", rfc3339(at_ms))));
        }
        timing.push(("at", rfc3339(at_ms)));
    }
    let why = "enter a delay, a time, an interval or a cron expression";
    Deferral::read(topic, &Parameters::from_pairs(timing), None, now_ms)?
        .ok_or_else(|| HttpError::invalid("delay", why))
}

/// Guards against reusing an ID by mistake, which would replace that schedule's event.
async fn check_unused(web: &Web, caller: &Caller, id: &str, topic: &str) -> Result<(), HttpError> {
    match web
        .service
        .schedules()
        .get(&caller.principal, id, topic, None)
        .await
        .map_err(HttpError::from)
    {
        Ok(found) if is_cancellable(&found.schedule, found.recurring.is_some()) => Err(
            HttpError::invalid("id", "is in use; choose another, or cancel that schedule first"),
        ),
        Err(error) if error.reason != Reason::UnknownSchedule => Err(error),
        _ => Ok(()),
    }
}
