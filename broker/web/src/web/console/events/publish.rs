//! The form that publishes an event.

pub(super) mod draft;
pub(in crate::web) mod fields;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use maud::html;

use self::fields::{EVENT_FIELDS, EventFields, attribute};
use crate::service::PublishPermit;
use crate::web::Web;
use crate::web::api::query;
use crate::web::body::declared_bytes;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::layout::Document;
use crate::web::console::ui::paths;
use crate::web::console::{PageResult, command, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// Shows the form, with a copy of the event that the parameters select, if any.
pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> PageResult {
    check_allowed(&web, &caller, &topic)?;
    let parameters = Parameters::read(query(&uri), &["partition", "offset"])?;
    let fields = match (parameters.number("partition")?, parameters.number("offset")?) {
        (Some(partition), Some(offset)) => {
            draft::load(&web, &caller, &topic, partition, offset).await?
        }
        (None, Some(_)) => return Err(HttpError::invalid("offset", "needs partition")),
        (_, None) => parameters,
    };
    let event = EventFields::load(&web, &caller, &topic, &fields).await?;
    Ok(page(&web, &caller, &event, &Form::submitted(&fields, None)))
}

/// Fails unless the caller may publish to `topic` through this listener.
pub(in crate::web) fn check_allowed(
    web: &Web,
    caller: &Caller,
    topic: &str,
) -> Result<(), HttpError> {
    web.check_writable()?;
    web.service.offsets().check_may_publish(&caller.principal, [topic.to_owned()].iter())?;
    web.service.partitions().topic_for(&caller.principal, topic)?;
    Ok(())
}

fn page(web: &Web, caller: &Caller, event: &EventFields<'_>, form: &Form<'_>) -> Document {
    let main = html! {
        p { "To publish it later or repeatedly, " a href=(paths::topic(event.topic, "/schedule")) { "schedule an event" } "." }
        form method="post" action=(paths::topic(event.topic, "/publish")) {
            (event.render(form))
            (form.alert())
            button { "Publish" }
        }
        (command(&event.command()))
    };
    web.topic_task(caller, event.topic, "Publish an event", main)
}

pub(in crate::web) async fn submit(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let bytes = declared_bytes(request.body());
    let permit = web.service.produce().begin_publish(&caller.principal, &topic, bytes).await?;
    let body = web.read_events_body(request.into_body(), &permit).await?;
    let fields = Parameters::read(&body.bytes, &EVENT_FIELDS)?;
    let event = EventFields::load(&web, &caller, &topic, &fields).await?;
    let error = match publish(&web, permit, &caller, &event).await {
        Ok((partition, offset)) => {
            let path = paths::event(&topic, partition, offset);
            return Ok(redirect(&format!("{path}?done=published")));
        }
        Err(error) => attribute(error),
    };
    let form = Form::submitted(&fields, Some(&error));
    Ok(form.respond(page(&web, &caller, &event, &form)))
}

/// Publishes the form's event, and returns its partition and offset.
async fn publish(
    web: &Web,
    permit: PublishPermit<'_>,
    caller: &Caller,
    event: &EventFields<'_>,
) -> Result<(u32, i64), HttpError> {
    let partition = event.values.number("partition")?;
    let (record, _memory) = event.record(web, caller).await?;
    let published = permit.publish(&caller.in_flight, partition, vec![record]).await?;
    Ok(published.first().copied().unwrap_or_default())
}
