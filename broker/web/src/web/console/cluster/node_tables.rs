//! The tables of nodes, with what `broker-cli cluster members` shows.

use std::collections::HashMap;

use highwater_wire::v1;
use maud::{Html, html};

use super::{configuration, maintenance};
use crate::config::WEB_LISTENER;
use crate::error::BrokerError;
use crate::service::{Action, NodeStatistics, Statistics};
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::console::Column::{Number, Text};
use crate::web::console::ui::parts::{Tone, badge};
use crate::web::console::ui::text::{UNKNOWN, number, size};
use crate::web::console::{head, table};

/// A node of the cluster.
pub(super) struct Member {
    /// Its `address` is that of its console, and empty if it has no web listener.
    pub(super) node: v1::Node,
    /// `None` while the responding node is catching up with the metadata.
    condition: Option<v1::NodeCondition>,
}

impl Member {
    pub(super) fn drained_until_ms(&self) -> Option<i64> {
        self.condition.as_ref()?.drained_until_ms
    }

    /// Returns whatever distinguishes it from a node that is simply alive.
    pub(super) fn exceptions(&self) -> impl Iterator<Item = (Tone, &'static str)> {
        let is_stalled = self.condition.as_ref().is_some_and(|it| it.is_disk_stalled);
        let all = [
            (!self.node.alive, Tone::Bad, "unreachable"),
            (is_stalled, Tone::Bad, "disk stalled"),
            (self.node.state() == v1::NodeState::Draining, Tone::Busy, "leaving"),
            (self.drained_until_ms().is_some(), Tone::Busy, "drained"),
        ];
        all.into_iter().filter_map(|(applies, tone, label)| applies.then_some((tone, label)))
    }

    /// Returns the free and the total bytes of its disk. An older version reports no condition.
    fn disk(&self, load: Option<&NodeStatistics>) -> Option<(u64, u64)> {
        let condition = self.condition.as_ref();
        let reported = condition.and_then(|it| it.disk_free_bytes.zip(it.disk_capacity_bytes));
        reported.or_else(|| load?.disk)
    }
}

/// Returns all nodes, sorted by ID.
pub(super) async fn members(web: &Web, caller: &Caller) -> Result<Vec<Member>, BrokerError> {
    let cluster = web.service.cluster();
    let nodes = cluster.list_nodes(&caller.principal, &|node| {
        node.listeners.get(WEB_LISTENER).cloned().unwrap_or_default()
    })?;
    let conditions = cluster.node_conditions(&caller.principal).await.unwrap_or_default();
    let mut conditions: HashMap<_, _> = conditions.into_iter().map(|it| (it.node_id, it)).collect();
    let member = |node: v1::Node| Member { condition: conditions.remove(&node.id), node };
    Ok(nodes.into_iter().map(member).collect())
}

pub(super) fn load(web: &Web, members: &[Member], statistics: &Statistics) -> Html {
    let unknown = || UNKNOWN.to_owned();
    let rows = html! {
        table.stack {
            (head(&[
                Text("Node"), Text("State"), Number("Leads"), Number("Replicas"), Number("Clients"),
                Number("Data"), Text("Disk"),
            ]))
            tbody {
                @for member in members {
                    @let node = &member.node;
                    @let load = statistics.nodes.iter().flatten().find(|it| it.id == node.id);
                    tr {
                        (row_heading(web, node))
                        td data-label="State" {
                            @if member.exceptions().next().is_none() { (badge(Tone::Good, "alive")) }
                            @for (tone, label) in member.exceptions() { (badge(tone, label)) " " }
                        }
                        td.number data-label="Leads" { @if node.alive { (number(node.leaders)) } @else { (UNKNOWN) } }
                        td.number data-label="Replicas" { (number(node.replicas)) }
                        td.number data-label="Clients" { (load.map_or_else(unknown, |it| number(it.clients))) }
                        td.number data-label="Data" { (load.map_or_else(unknown, |it| size(it.replica_bytes))) }
                        td.disk data-label="Disk" { (disk(member.disk(load))) }
                    }
                }
            }
        }
    };
    table("Load of the nodes", rows)
}

fn disk(space: Option<(u64, u64)>) -> Html {
    let Some((free, total)) = space.filter(|(_, total)| *total > 0) else {
        return html! { (UNKNOWN) };
    };
    let percent = u128::from(total.saturating_sub(free)) * 100 / u128::from(total);
    html! {
        meter value=(percent) max="100" low="80" high="90" optimum="0" aria-label="Disk use" {}
        span { (percent) " % used," } " " span { (size(free)) " free" }
    }
}

pub(super) fn roles(web: &Web, caller: &Caller, members: &[Member]) -> Html {
    let scheme = if web.service.config.tls.cert_file.is_some() { "https" } else { "http" };
    let vote = |condition: &v1::NodeCondition| if condition.is_voter { "voter" } else { "learner" };
    let rows = html! {
        table.stack {
            (head(&[
                Text("Node"), Text("Rack"), Text("Vote"), Text("Version"), Text("Address"),
                Text("Console"), Text(""), Text("Maintenance"),
            ]))
            tbody {
                @for member in members {
                    @let node = &member.node;
                    tr {
                        (row_heading(web, node))
                        td data-label="Rack" { @if node.rack.is_empty() { "-" } @else { (node.rack) } }
                        td data-label="Vote" { (member.condition.as_ref().map_or(UNKNOWN, vote)) }
                        td data-label="Version" { (node.version) }
                        td data-label="Address" { (node.internal_address) }
                        td data-label="Console" {
                            @if node.address.is_empty() { "-" } @else {
                                a href={ (scheme) "://" (node.address) "/" } { (node.address) }
                            }
                        }
                        td { @if web.may(caller, Action::SeeConfiguration) {
                            a href=(configuration::path(node.id)) { "Configuration" }
                        } }
                        td { (maintenance::controls(web, caller, member)) }
                    }
                }
            }
        }
    };
    table("Roles and addresses", rows)
}

fn row_heading(web: &Web, node: &v1::Node) -> Html {
    html! {
        th scope="row" {
            "Node " (node.id)
            @if node.id == web.service.cluster().node_id() { " " small { "(this one)" } }
        }
    }
}
