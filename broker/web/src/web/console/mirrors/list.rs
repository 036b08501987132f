//! The list of mirrors, and the form that creates one.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::Response;
use highwater_wire::v1;
use maud::{Html, html};

use super::mirror::{figures, state_badge};
use super::patterns;
use crate::service::Action;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::{parts, paths};
use crate::web::console::{command, done, head, redirect, table};
use crate::web::http_error::HttpError;

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let notice = done(&uri, &[("deleted", "The mirror was deleted. Its topics stay.")])?;
    let listed = web.service.mirrors().list(&caller.principal).await?;
    Ok(render(&web, &caller, &listed, notice, &Form::default()))
}

pub(super) async fn create(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &["name", patterns::FIELD]).await?;
    let (name, patterns) = (fields.text("name").unwrap_or_default(), patterns::read(&fields));
    let error = match web.service.mirrors().create(&caller.principal, name, patterns).await {
        Ok(_) => return Ok(redirect(&paths::mirror(name, ""))),
        Err(error) => HttpError::from(error),
    };
    let listed = web.service.mirrors().list(&caller.principal).await?;
    Ok(render(&web, &caller, &listed, html! {}, &Form::submitted(&fields, Some(&error))))
}

fn render(
    web: &Web,
    caller: &Caller,
    listed: &v1::ListMirrorsResponse,
    notice: Html,
    form: &Form<'_>,
) -> Response {
    let sources: Vec<_> =
        listed.unused_sources.iter().map(|it| (it.as_str(), it.as_str())).collect();
    let main = html! {
        h1 { "Mirrors" }
        (notice)
        div id="mirrors" data-refresh[!form.is_rejected()] {
            @if listed.mirrors.is_empty() {
                (parts::empty("No mirrors", html! {
                    "A mirror copies topics from Kafka or another Highwater cluster at the same offsets, for a migration or as a standby."
                }))
            } @else {
                (table("Mirrors", rows(&listed.mirrors)))
            }
        }
        @if web.may(caller, Action::AlterCluster) {
            h2 { "New mirror" }
            @if sources.is_empty() {
                p.none { "First set " code { "mirrors.sources.NAME.servers" } " on every node. Each source has one mirror." }
            } @else {
                form.card method="post" action="/mirrors" {
                    (form.select("name", "Source", &sources))
                    (patterns::field(form).required().placeholder("shop.*"))
                    (form.alert())
                    button { "Create mirror" }
                }
                (command("broker-cli mirror create SOURCE --topics 'shop.*'"))
            }
        }
        (form.alert())
    };
    form.respond(web.page(caller, "/mirrors", "Mirrors", main))
}

fn rows(mirrors: &[v1::Mirror]) -> Html {
    html! {
        table.stack {
            (head(&[
                Text("Name"), Text("State"), Number("Topics"), Number("Copied"), Number("Lag"),
                Number("Time left"), Number("Recovery point"),
            ]))
            tbody { @for it in mirrors { tr {
                th scope="row" { a href=(paths::mirror(&it.name, "")) { (it.name) } }
                td data-label="State" { (state_badge(it.state_name())) }
                @for (label, value) in figures(it) { td.number data-label=(label) { (value) } }
            } } }
        }
    }
}
