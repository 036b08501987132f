//! The page that lists the cluster's nodes and checks whether one is safe to stop.

use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_proto::v1;
use maud::{Markup, html};

use super::Column::{Number, Text};
use super::text::number;
use super::{PageResult, command, head, table};
use crate::config::WEB_LISTENER;
use crate::error::BrokerError;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::parameters::Parameters;

pub(super) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let nodes = list(&web, &caller)?;
    let query = request.uri().query().unwrap_or_default();
    let without = Parameters::read(query.as_bytes(), &["without"])?.number("without")?;
    let check: Option<(u64, v1::CheckHealthResponse)> = match without {
        Some(node) => {
            Some((node, web.service.health_without(&caller.principal, node).await?.into()))
        }
        None => None,
    };
    let main = html! {
        h1 { "Nodes" }
        @if let Some((node, check)) = &check {
            section.verdict .good[check.is_safe] .bad[!check.is_safe] role="status" {
                @if check.is_safe { p { "Node " (node) " is safe to stop." } } @else {
                    p { "Node " (node) " is not safe to stop now:" }
                    ul { @for problem in &check.problems { li { (problem.text) } } }
                }
            }
            (command(&format!("broker-cli cluster health --without {node}")))
        }
        (node_table(&web, &nodes))
    };
    Ok(web.page(&caller, "/nodes", "Nodes", main))
}

/// Returns all nodes, each with its console address, which is empty if it has no web listener.
pub(super) fn list(web: &Web, caller: &Caller) -> Result<Vec<v1::Node>, BrokerError> {
    web.service.list_nodes(&caller.principal, &|node| {
        node.listeners.get(WEB_LISTENER).cloned().unwrap_or_default()
    })
}

pub(super) fn node_table(web: &Web, nodes: &[v1::Node]) -> Markup {
    let scheme = if web.service.config.tls.cert_file.is_some() { "https" } else { "http" };
    let rows = html! {
        table {
            (head(&[
                Text("Node"), Text("State"), Number("Leads"), Number("Replicas"), Text("Version"),
                Text("Rack"), Text("Address"), Text("Console"), Text("Maintenance"),
            ]))
            tbody {
                @for node in nodes {
                    tr {
                        th scope="row" { (node.id) @if node.id == web.service.node_id() { " (this one)" } }
                        td .bad[!node.alive] {
                            @match (node.alive, node.state() == v1::NodeState::Draining) {
                                (false, _) => "unreachable",
                                (true, true) => "leaving",
                                (true, false) => "alive",
                            }
                        }
                        td.number { (number(node.leaders)) }
                        td.number { (number(node.replicas)) }
                        td { (node.version) }
                        td { @if node.rack.is_empty() { "-" } @else { (node.rack) } }
                        td { (node.internal_address) }
                        td {
                            @if node.address.is_empty() { "-" } @else {
                                a href={ (scheme) "://" (node.address) "/" } { (node.address) }
                            }
                        }
                        td { a href={ "/nodes?without=" (node.id) } { "Safe to stop?" } }
                    }
                }
            }
        }
    };
    table("Nodes", rows)
}
