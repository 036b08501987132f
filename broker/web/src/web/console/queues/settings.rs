//! The forms that create a queue and change its settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::shell;
use highwater_wire::v1;
use highwater_wire::v1::loss_service_preview_request::Change;
use maud::{Html, html};

use super::frame::{self, QUEUE_ID};
use super::settings_losses::{self, DISCARD};
use crate::error::Reason;
use crate::service::QueueSettings;
use crate::web::api::query;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::ui::form::{CONFIRMED, Form, INITIAL};
use crate::web::console::ui::form::{SHOWN, is_outdated};
use crate::web::console::ui::{parts, paths};
use crate::web::console::{command, done, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

type Choices = &'static [(&'static str, &'static str)];
/// A setting's key, label and hint, and its values if it has only a few.
type Setting = (&'static str, &'static str, &'static str, Choices);

const STARTS: Choices = &[("start", "the oldest event"), ("end", "the next new event")];
const ORDERS: Choices = &[
    ("none", "none"),
    ("key", "one event of a key at a time"),
    ("partition", "one event of a partition at a time"),
];
const FAILURE_ACTIONS: Choices = &[
    ("dead-letter", "write a dead letter"),
    ("keep", "keep the event as stuck"),
    ("drop", "drop the event"),
    ("drop-rejected", "drop a rejected event, and keep any other as stuck"),
];
const RETENTIONS: Choices = &[
    ("hold", "keep unfinished events"),
    ("topic", "let unfinished events expire"),
    ("acknowledged", "delete finished events"),
];
const ISOLATIONS: Choices =
    &[("committed", "only once committed"), ("uncommitted", "at once, even if aborted")];

/// The settings that can be changed, by section. A button changes `paused`.
const SECTIONS: [(&str, &[Setting]); 3] = [
    (
        "Delivery",
        &[
            ("lock", "Lock", "How long a worker holds an event without extending it.", &[]),
            ("lock_max", "Longest lock", "The limit with all extensions.", &[]),
            ("unacked_max", "Unfinished events", "The most delivered ones in each partition.", &[]),
        ],
    ),
    (
        "Failures",
        &[
            (
                "max_deliveries",
                "Deliveries",
                "How often an event is delivered before it has failed.",
                &[],
            ),
            ("backoff", "First backoff", "It doubles with each further failure.", &[]),
            ("backoff_max", "Longest backoff", "", &[]),
            ("on_failure", "After the last failure", "", FAILURE_ACTIONS),
            (
                "dead_letter_topic",
                "Dead-letter topic",
                "Changing it leaves waiting letters behind.",
                &[],
            ),
        ],
    ),
    (
        "Events",
        &[
            (
                "filter",
                "Filter",
                "Only events that match, such as type=order.placed header.region=eu OR key~vip.",
                &[],
            ),
            (
                "retention",
                "Retention",
                "Deleting finished events removes them for consumer groups too.",
                RETENTIONS,
            ),
            ("isolation", "Deliver events of transactions", "", ISOLATIONS),
        ],
    ),
];

fn settings() -> impl Iterator<Item = &'static Setting> {
    SECTIONS.iter().flat_map(|(_, settings)| *settings)
}

fn known_fields(others: &[&'static str]) -> Vec<&'static str> {
    settings().map(|it| it.0).chain(others.iter().copied()).collect()
}

/// Renders the settings. A text field is empty if it has its default.
fn sections(form: &Form<'_>, queue: &str, overrides: &BTreeMap<String, String>) -> Html {
    let defaults = QueueSettings::defaults(queue).to_map();
    let default = |key: &str| defaults.get(key).map_or("", String::as_str);
    let value = |&(key, _, _, choices): &Setting| match overrides.get(key) {
        Some(value) => value.as_str(),
        None if choices.is_empty() => "",
        None => default(key),
    };
    html! {
        (form.initial(settings().map(|it| (it.0, value(it).to_owned()))))
        @for (legend, settings) in SECTIONS {
            fieldset.card {
                legend { (legend) }
                @for setting in settings {
                    @let (key, label, hint, choices) = *setting;
                    @let field = if choices.is_empty() { form.text(key, label) } else { form.select(key, label, choices) };
                    (field.value(value(setting)).placeholder(default(key)).hint(hint).argument(&format!("setting '{key}'")))
                }
            }
        }
        (form.alert())
    }
}

/// Returns the settings that the user has edited, so that a concurrent change to another one stays.
fn edits(fields: &Parameters) -> Result<v1::QueueServiceUpdateRequest, HttpError> {
    let initial = fields.text(INITIAL).unwrap_or_default();
    let initial = Parameters::read(initial.as_bytes(), &known_fields(&[]))?;
    let mut update = v1::QueueServiceUpdateRequest::default();
    for &(key, ..) in settings() {
        match fields.text(key).map(str::trim).filter(|typed| initial.text(key) != Some(typed)) {
            None => {}
            Some("") => update.unset.push(key.to_owned()),
            Some(typed) => _ = update.set.insert(key.to_owned(), typed.to_owned()),
        }
    }
    Ok(update)
}

pub(super) async fn show_new(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let parameters = Parameters::read(query(&uri), &["topic"])?;
    Ok(render_new(&web, &caller, &Form::submitted(&parameters, None), ""))
}

fn render_new(web: &Web, caller: &Caller, form: &Form<'_>, name: &str) -> Response {
    let main = html! {
        p.crumbs { a href="/queues" { "Queues" } }
        h1 { "New queue" }
        form.settings method="post" action="/queues" {
            fieldset.card {
                legend { "Queue" }
                (form.text("name", "Name").required().argument(&format!("queue name '{name}'")).hint("Letters, digits, '.', '_' and '-'."))
                (form.text("topic", "Topic").required().hint("The queue delivers each of its events that matches the filter."))
                (form.select("from", "Start at", STARTS))
                (form.select("order", "Order", ORDERS).hint("It cannot be changed later."))
            }
            (sections(form, "NAME", &BTreeMap::new()))
            button { "Create" }
        }
        (command("broker-cli queue create NAME --topic TOPIC"))
    };
    form.respond(web.page(caller, "/queues", "New queue", main))
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known = known_fields(&["name", "topic", "from", "order", INITIAL, CONFIRMED, SHOWN]);
    let fields = web.read_form(request, &known).await?;
    let name = fields.non_empty("name").unwrap_or_default();
    let mut settings = edits(&fields)?.set;
    let order = fields.non_empty("order").filter(|order| *order != "none");
    settings.extend(order.map(|order| ("order".to_owned(), order.to_owned())));
    let request = v1::QueueServiceCreateRequest {
        name: name.to_owned(),
        topic: fields.non_empty("topic").unwrap_or_default().to_owned(),
        settings,
        start: Some(match fields.non_empty("from") {
            None | Some("start") => positions::start(),
            Some("end") => positions::end(),
            Some(_) => return Err(HttpError::invalid("from", "must be start or end")),
        }),
        ..Default::default()
    };
    let created = async {
        let change = Change::CreateQueue(request.clone());
        let preview =
            web.service.inspection().preview_consumer_loss(&caller.principal, change).await?;
        if (fields.text(CONFIRMED).is_none() || is_outdated(&fields, &preview))
            && let Some(question) =
                settings_losses::ask(&preview, &fields, &known, "/queues", "/queues")
        {
            let main = html! { h1 { "Create " (name) "?" } (question) };
            return Ok(web.page(&caller, "/queues", "New queue", main).into_response());
        }
        web.service.queues().create(&caller.principal, request).await?;
        Ok::<_, HttpError>(redirect(&paths::queue(name, "?done=created")))
    };
    let error = match created.await {
        Ok(response) => return Ok(response),
        Err(error) if error.reason == Reason::QueueExists => {
            error.with_field("field", "name".into())
        }
        Err(error) if error.reason == Reason::UnknownTopic => {
            error.with_field("field", "topic".into())
        }
        Err(error) => error,
    };
    Ok(render_new(&web, &caller, &Form::submitted(&fields, Some(&error)), name))
}

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let outcome = done(&uri, &[("saved", "The settings were saved.")])?;
    let queue = frame::definition(&web, &caller, &name).await?;
    Ok(render(&web, &caller, &queue, &Form::default(), outcome))
}

fn render(
    web: &Web,
    caller: &Caller,
    queue: &v1::Queue,
    form: &Form<'_>,
    outcome: Html,
) -> Response {
    let content = html! {
        (outcome)
        @if frame::may_change(web, caller, queue) {
            form.settings method="post" action=(paths::queue(&queue.name, "/settings")) {
                input type="hidden" name=(QUEUE_ID) value=(queue.id);
                p.none { "An empty field has its default. Locks and backoffs that have begun keep their duration." }
                (sections(form, &queue.name, &queue.overrides))
                button { "Save settings" }
            }
            (command(&shell::command("broker-cli queue alter", &queue.name, " --lock 1m --unset backoff")))
        } @else {
            (form.alert())
            (parts::properties(&Vec::from_iter(settings().map(|it| (it.1, html! { (frame::setting(queue, it.0)) })))))
        }
    };
    form.respond(frame::tab(web, caller, queue, "Settings", content))
}

pub(super) async fn save(
    State(web): State<Arc<Web>>,
    PathParams(name): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known = known_fields(&[QUEUE_ID, INITIAL, CONFIRMED, SHOWN]);
    let fields = web.read_form(request, &known).await?;
    let queue = frame::submitted_queue(&web, &caller, &name, &fields).await?;
    let request = v1::QueueServiceUpdateRequest { name, ..edits(&fields)? };
    match ask_or_save(&web, &caller, request, &fields, &known).await {
        Ok(response) => Ok(response),
        Err(error) => {
            Ok(render(&web, &caller, &queue, &Form::submitted(&fields, Some(&error)), html! {}))
        }
    }
}

/// Saves the settings, unless they destroy something that the user has not confirmed yet.
async fn ask_or_save(
    web: &Web,
    caller: &Caller,
    request: v1::QueueServiceUpdateRequest,
    fields: &Parameters,
    known: &[&str],
) -> Result<Response, HttpError> {
    let (principal, page) = (&caller.principal, paths::queue(&request.name, "/settings"));
    let choice = fields.text(CONFIRMED);
    let change = Change::UpdateQueue(request.clone());
    let preview = web.service.inspection().preview_consumer_loss(principal, change).await?;
    if (choice.is_none() || is_outdated(fields, &preview))
        && let Some(question) = settings_losses::ask(&preview, fields, known, &page, &page)
    {
        let task = frame::task(web, caller, &request.name, "Save the settings?", question);
        return Ok(task.into_response());
    }
    let update = v1::QueueFilterServiceUpdateRequest {
        update: Some(request),
        discard_waiting: choice == Some(DISCARD),
    };
    web.service.queues().update_filter(principal, update).await?;
    Ok(redirect(&format!("{page}?done=saved")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_setting_has_a_control_with_valid_choices() {
        let mut keys = known_fields(&["order", "paused"]);
        keys.sort_unstable();
        assert_eq!(Vec::from_iter(QueueSettings::defaults("q").to_map().into_keys()), keys);
        for (key, _, _, choices) in settings() {
            for (value, _) in *choices {
                QueueSettings::parse("q", "t", &[((*key).into(), (*value).into())].into()).unwrap();
            }
        }
    }
}
