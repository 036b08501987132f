//! Starting and ending a node's maintenance, as `broker-cli cluster drain` does.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::Response;
use highwater_wire::quantity::Quantity;
use maud::{Html, html};

use super::node_tables::Member;
use crate::service::{Action, NodeId};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::console::ui::form::Form;
use crate::web::console::ui::text::timestamp;
use crate::web::console::ui::units;
use crate::web::console::{command, redirect};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const DURATION: &str = "duration";

/// Renders a node's maintenance, and the ways to change it.
pub(super) fn controls(web: &Web, caller: &Caller, member: &Member) -> Html {
    let (id, until_ms) = (member.node.id, member.drained_until_ms());
    html! {
        div.actions {
            @if let Some(until_ms) = until_ms { span { "Drained until " (timestamp(until_ms)) } }
            a href={ "/nodes?without=" (id) } { "Safe to stop?" }
            @if web.may(caller, Action::AlterCluster) {
                @if until_ms.is_some() {
                    form method="post" action={ "/nodes/" (id) "/undrain" } { button { "Undo" } }
                } @else {
                    a.button href={ "/nodes/" (id) "/drain" } { "Drain" }
                }
            }
        }
    }
}

pub(in crate::web) async fn ask(
    State(web): State<Arc<Web>>,
    PathParams(node): PathParams<NodeId>,
    caller: Caller,
) -> Response {
    render(&web, &caller, node, &Form::default())
}

pub(in crate::web) async fn drain(
    State(web): State<Arc<Web>>,
    PathParams(node): PathParams<NodeId>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let fields = web.read_form(request, &[DURATION]).await?;
    Ok(match start(&web, &caller, node, &fields).await {
        Ok(()) => redirect("/nodes?done=drained"),
        Err(error) => render(&web, &caller, node, &Form::submitted(&fields, Some(&error))),
    })
}

async fn start(
    web: &Web,
    caller: &Caller,
    node: NodeId,
    fields: &Parameters,
) -> Result<(), HttpError> {
    let duration_ms = units::parse(Quantity::Duration, fields.text(DURATION).unwrap_or_default())
        .map_err(|why| HttpError::invalid(DURATION, why))?;
    if duration_ms == 0 {
        return Err(HttpError::invalid(DURATION, "must be longer than 0"));
    }
    web.service.cluster().drain_node(&caller.principal, node, duration_ms).await?;
    Ok(())
}

pub(in crate::web) async fn undo(
    State(web): State<Arc<Web>>,
    PathParams(node): PathParams<NodeId>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.read_form(request, &[]).await?;
    web.service.cluster().drain_node(&caller.principal, node, 0).await?;
    Ok(redirect("/nodes?done=undrained"))
}

fn render(web: &Web, caller: &Caller, node: NodeId, form: &Form<'_>) -> Response {
    let title = format!("Drain node {node}");
    let main = html! {
        p.crumbs { a href="/nodes" { "Nodes" } }
        h1 { (title) }
        p {
            "The node hands over its leaderships, and keeps its replicas. Until the time is up, it is not replaced "
            "if it stops, and balancing starts no moves."
        }
        form method="post" action={ "/nodes/" (node) "/drain" } {
            (form.text(DURATION, "Duration").value("1h").hint("At most 30 days.").argument("duration_ms").required())
            (form.alert())
            div.actions {
                @if web.may(caller, Action::AlterCluster) { button { "Drain node" } }
                a.button href="/nodes" { "Go back" }
            }
        }
        (command(&format!("broker-cli cluster drain {node} --for 1h")))
    };
    form.respond(web.page(caller, "/nodes", &title, main))
}
