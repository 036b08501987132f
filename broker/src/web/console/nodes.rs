//! The nodes of the cluster, and whether one of them may be stopped. Owns: that page. Never: stops one.

use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_proto::v1;
use maud::{Markup, html};

use super::Column::{Number, Text};
use super::text::number;
use super::{Shown, command, head, table};
use crate::access::{Resource, Right};
use crate::config::WEB_LISTENER;
use crate::service::SharedView;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::parameters::Parameters;

pub(super) async fn show(State(web): State<Arc<Web>>, caller: Caller, request: Request) -> Shown {
    caller.may(Right::See, Resource::Cluster)?;
    let query = request.uri().query().unwrap_or_default();
    let without = Parameters::read(query.as_bytes(), &["without"])?.number("without")?;
    let check: Option<(u64, v1::CheckHealthResponse)> = match without {
        Some(node) => Some((node, web.service.health_without(node).await?.into())),
        None => None,
    };
    let main = html! {
        h1 { "Nodes" }
        @if let Some((node, check)) = &check {
            section.verdict .good[check.is_safe] .bad[!check.is_safe] role="status" {
                @if check.is_safe { p { "Node " (node) " may be stopped." } } @else {
                    p { "Node " (node) " may not be stopped now:" }
                    ul { @for problem in &check.problems { li { (problem.text) } } }
                }
            }
            (command(&format!("broker-cli cluster health --without {node}")))
        }
        (nodes(&web, &web.service.node.shared_view()))
    };
    Ok(web.page("/nodes", "Nodes", main))
}

/// All nodes in a table.
pub(super) fn nodes(web: &Web, view: &SharedView) -> Markup {
    let scheme = if web.service.config.tls.cert_file.is_some() { "https" } else { "http" };
    let rows = html! {
        table {
            (head(&[
                Text("Node"), Text("State"), Number("Leads"), Number("Replicas"), Text("Version"),
                Text("Rack"), Text("Address"), Text("Console"), Text("Maintenance"),
            ]))
            tbody {
                @for node in view.nodes.values() {
                    @let is_alive = web.service.node.is_alive(node.id);
                    tr {
                        th scope="row" { (node.id) @if node.id == web.service.node.id() { " (this one)" } }
                        td .bad[!is_alive] {
                            @match (is_alive, node.is_draining) {
                                (false, _) => "unreachable",
                                (true, true) => "leaving",
                                (true, false) => "alive",
                            }
                        }
                        td.number { (number(view.led_by(node.id))) }
                        td.number { (number(view.topics.share_of(node.id).replicas)) }
                        td { (node.version) }
                        td { @if node.rack.is_empty() { "-" } @else { (node.rack) } }
                        td { (node.internal_address) }
                        td {
                            @if let Some(address) = node.listeners.get(WEB_LISTENER) {
                                a href={ (scheme) "://" (address) "/" } { (address) }
                            } @else { "-" }
                        }
                        td { a href={ "/nodes?without=" (node.id) } { "May it be stopped?" } }
                    }
                }
            }
        }
    };
    table("Nodes", rows)
}
