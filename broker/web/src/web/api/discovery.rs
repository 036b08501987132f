//! Listing the cluster's nodes, and the registered instances of services.

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::views::service::InstanceView;
use serde::Serialize;

use super::query;
use crate::config::WEB_LISTENER;
use crate::web::Web;
use crate::web::caller::Caller;
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct ClusterNodeListView {
    nodes: Vec<ClusterNodeView>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ClusterNodeView {
    id: u64,
    #[cfg_attr(test, schemars(extend("enum" = ["active", "removing"])))]
    state: &'static str,
    alive: bool,
    /// The address of this API on the node. Null if the node has no web listener.
    web_address: Option<String>,
    /// The number of partitions that it leads.
    leaders: u32,
    replicas: u32,
    version: String,
    rack: String,
    /// Whether it votes in the metadata group. Null without permission to see the cluster.
    voter: Option<bool>,
    /// Null if that is not known.
    disk_free_bytes: Option<u64>,
    disk_capacity_bytes: Option<u64>,
    /// When its drain ends. Null if it is not drained.
    drained_until_ms: Option<i64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct InstanceListView {
    instances: Vec<InstanceView>,
}

impl ClusterNodeView {
    fn new(node: v1::Node, conditions: &[v1::NodeCondition]) -> Self {
        let condition = conditions.iter().find(|it| it.node_id == node.id);
        let state = match node.state() {
            v1::NodeState::Draining => "removing",
            v1::NodeState::Active | v1::NodeState::Unspecified => "active",
        };
        let v1::Node { id, address, alive, leaders, replicas, version, rack, .. } = node;
        let web_address = Some(address).filter(|address| !address.is_empty());
        Self {
            id,
            state,
            alive,
            web_address,
            leaders,
            replicas,
            version,
            rack,
            voter: condition.map(|it| it.is_voter),
            disk_free_bytes: condition.and_then(|it| it.disk_free_bytes),
            disk_capacity_bytes: condition.and_then(|it| it.disk_capacity_bytes),
            drained_until_ms: condition.and_then(|it| it.drained_until_ms),
        }
    }
}

pub(super) async fn list_nodes(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let nodes = web.service.cluster().list_nodes(&caller.principal, &|node| {
        node.listeners.get(WEB_LISTENER).cloned().unwrap_or_default()
    })?;
    let conditions = web.service.cluster().node_conditions(&caller.principal).await;
    let conditions = conditions.unwrap_or_default();
    let nodes = nodes.into_iter().map(|node| ClusterNodeView::new(node, &conditions)).collect();
    Ok(Json(ClusterNodeListView { nodes }).into_response())
}

pub(super) async fn list_instances(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["service"])?;
    let name = parameters.text("service").unwrap_or_default();
    let listed = web.service.requests().list_instances(&caller.principal, name)?;
    let instances = listed.instances.into_iter().map(Into::into).collect();
    Ok(Json(InstanceListView { instances }).into_response())
}
