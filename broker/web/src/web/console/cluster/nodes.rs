//! The page that shows the cluster's nodes and their balance, and checks whether one is safe to
//! stop.

use std::sync::Arc;

use axum::extract::{Request, State};
use highwater_wire::v1;
use maud::html;

use super::{balance, health, node_tables};
use crate::service::{Cutoff, NodeId};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::{PageResult, command, done_notice, pages, select_page};
use crate::web::parameters::Parameters;

const NODES_PER_PAGE: usize = 50;

/// The outcomes of the changes that return to this page.
const DONE: &[(&str, &str)] = &[
    ("on", "Balancing is on."),
    ("off", "Balancing is off. The moves in progress will finish."),
    ("started", "The rebalance has started."),
    ("cancelled", "The cancelled moves are returning to their nodes."),
    (
        "cancelled-on",
        "The cancelled moves are returning to their nodes. Balancing is on, and will plan again.",
    ),
    ("uncancelled", "No move could be cancelled. Repairs and the removal of a node continue."),
    ("drained", "The maintenance has begun. Wait until the node leads nothing."),
    ("undrained", "The maintenance has ended."),
];

pub(in crate::web) async fn show(
    State(web): State<Arc<Web>>,
    caller: Caller,
    request: Request,
) -> PageResult {
    let query = request.uri().query().unwrap_or_default();
    let query = Parameters::read(query.as_bytes(), &["without", "page", "done"])?;
    let members = node_tables::members(&web, &caller).await?;
    let (page, page_count) = select_page(&query, members.len(), NODES_PER_PAGE)?;
    let shown = members.chunks(NODES_PER_PAGE).nth(page - 1).unwrap_or_default();
    let check: Option<(u64, v1::CheckHealthResponse)> = match query.number("without")? {
        Some(node) => Some((
            node,
            (&web
                .service
                .monitoring()
                .health_without(&caller.principal, node, Cutoff::default())
                .await?
                .to_report())
                .into(),
        )),
        None => None,
    };
    let (health, statistics, balance) = futures::join!(
        web.service.monitoring().recent_health(&caller.principal),
        web.service.monitoring().statistics(&caller.principal),
        web.service.cluster().balance(&caller.principal)
    );
    let health = health?;
    let main = html! {
        h1 { "Nodes" }
        (done_notice(&query, DONE))
        @if let Some((node, check)) = &check {
            section.verdict .good[check.is_safe] .bad[!check.is_safe] role="status" {
                @if check.is_safe { p { "Node " (node) " is safe to stop." } } @else {
                    p { "Node " (node) " is not safe to stop now:" }
                    (health::lines("", check.problems.iter().map(|problem| &problem.text).collect()))
                }
            }
            (command(&format!("broker-cli cluster health --without {node}")))
        }
        // The check contacts every partition, so it is not repeated.
        div id="outage" data-refresh[check.is_none()] {
            @if !health.dead_nodes.is_empty() {
                @let is_degraded = health::Verdict::of(&health) == health::Verdict::Degraded;
                section.verdict .busy[is_degraded] .bad[!is_degraded] { (health::dead_nodes(&health)) }
            }
        }
        div id="balance" data-refresh[check.is_none()] { (balance::section(&web, &caller, balance)) }
        div id="nodes" data-refresh[check.is_none()] {
            h2 { "Load" }
            (node_tables::load(&web, shown, &statistics))
            h2 { "Roles and addresses" }
            (node_tables::roles(&web, &caller, shown))
            (pages(page, page_count, |page| format!("/nodes?page={page}")))
        }
    };
    Ok(web.page(&caller, "/nodes", "Nodes", main))
}

/// Formats `[2]` as `node 2`, and `[2, 3]` as `nodes 2, 3`.
pub(in crate::web) fn names(nodes: &[NodeId]) -> String {
    format!("{} {}", if nodes.len() == 1 { "node" } else { "nodes" }, ids(nodes))
}

pub(super) fn ids(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
