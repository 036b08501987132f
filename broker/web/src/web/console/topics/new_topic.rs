//! The form that creates a topic.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use maud::html;

use super::settings::{self, POLICIES, SHORT_NAMES};
use crate::error::{Argument, Reason};
use crate::service::NewTopic;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::ui::form::Form;
use crate::web::console::ui::paths;
use crate::web::console::{command, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    Ok(render(&web, &caller, &Form::default(), ""))
}

fn render(web: &Web, caller: &Caller, form: &Form<'_>, name: &str) -> Response {
    let main = html! {
        p.crumbs { a href="/topics" { "Topics" } }
        h1 { "New topic" }
        form.card method="post" action="/topics" {
            (form.text("name", "Name").required().argument(&Argument::TopicName.with_value(name))
                .hint("Letters, digits, '.', '_' and '-'."))
            (form.text("partitions", "Partitions").placeholder(&web.service.config.topics.default_partitions.to_string())
                .hint("The maximum number of consumers in a group that can share the topic."))
            (form.text("replication_factor", "Replicas of each partition").placeholder("the cluster's default"))
            (form.select("policy", "Old events", &POLICIES))
            (form.text("retention", "Keep events for").placeholder("7d").argument(&Argument::TopicConfig.with_value("retention.ms"))
                .hint("With a unit, such as 12h or 30d, or 'unlimited'."))
            (form.alert())
            button { "Create" }
        }
        (command("broker-cli topic create NAME --partitions 1 -c cleanup.policy=delete -c retention.ms=7d"))
    };
    form.respond(web.page(caller, "/topics", "New topic", main))
}

pub(in crate::web) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let known = ["name", "partitions", "replication_factor", "policy", "retention"];
    let fields = web.read_form(request, &known).await?;
    let name = fields.non_empty("name").unwrap_or_default();
    let error = match try_create(&web, &caller, name, &fields).await {
        Ok(()) => return Ok(redirect(&paths::topic(name, ""))),
        Err(error) if error.reason == Reason::TopicExists => {
            error.with_field("field", "name".to_owned())
        }
        Err(error) => error,
    };
    Ok(render(&web, &caller, &Form::submitted(&fields, Some(&error)), name))
}

async fn try_create(
    web: &Web,
    caller: &Caller,
    name: &str,
    fields: &Parameters,
) -> Result<(), HttpError> {
    let creation = web.service.topics().begin_creation(&caller.principal, name).await?;
    let mut topic = NewTopic {
        partitions: fields.number("partitions")?.unwrap_or(0),
        replication_factor: fields.number("replication_factor")?.unwrap_or(0),
        ..NewTopic::default()
    };
    for (field, key) in SHORT_NAMES {
        // The form always sends a policy; the default is not stored.
        if let Some(typed) =
            fields.non_empty(field).filter(|typed| (field, *typed) != ("policy", "delete"))
        {
            topic.config.insert(key.to_owned(), settings::stored(key, field, typed)?);
        }
    }
    creation.create(topic).await?;
    Ok(())
}
