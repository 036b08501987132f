//! Listing and describing consumer groups with their lag. The JSON keys match those of
//! `broker-cli group`.

use std::collections::HashMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::views::transaction::BlockingTransactionView;
use serde::Serialize;

use super::listing::Selection;
use super::query;
use crate::service::{GroupReport, PartitionReport};
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

const LIST_PARAMETERS: [&str; 3] = ["prefix", "from", "max"];

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupListView<'a> {
    groups: Vec<GroupSummaryView<'a>>,
    /// The value of `from` for the next page; null on the last.
    next: Option<String>,
    /// False if groups may be missing.
    complete: bool,
    /// Why the list is incomplete.
    errors: Vec<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupSummaryView<'a> {
    group: &'a str,
    #[cfg_attr(test, schemars(extend("enum" = ["empty", "rebalancing", "stable", "unknown"])))]
    state: &'static str,
    coordinator: u64,
    members: u32,
    #[serde(flatten)]
    lag: LagView,
}

// A group's total lag. The default stands for a group whose coordinator did not report it.
#[derive(Default, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct LagView {
    /// Events that the group has not committed; null if that is unknown for any partition.
    lag: Option<i64>,
    /// The lag in the partitions where it is known.
    lag_min: i64,
    /// An upper bound of the further events that open transactions hide; lag does not include them.
    held_back: u64,
    /// The age of the oldest uncommitted event that could be read.
    lag_ms: Option<i64>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct GroupView<'a> {
    group: &'a str,
    #[cfg_attr(test, schemars(extend("enum" = ["empty", "rebalancing", "stable", "unknown"])))]
    state: &'static str,
    coordinator: u64,
    #[serde(flatten)]
    lag: LagView,
    members: Vec<GroupMemberView<'a>>,
    partitions: Vec<GroupPartitionView<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupMemberView<'a> {
    member_id: &'a str,
    client_id: &'a str,
    connected: bool,
    topics: &'a [String],
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct GroupPartitionView<'a> {
    topic: &'a str,
    partition: u32,
    member_id: Option<&'a str>,
    committed_offset: Option<i64>,
    log_start_offset: Option<i64>,
    high_watermark: Option<i64>,
    /// Null if the leader did not respond, or the group has no committed offset.
    lag: Option<i64>,
    lag_ms: Option<i64>,
    /// Whether the group reads the partition, or why not.
    status: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    held_by: Option<BlockingTransactionView>,
}

impl From<&GroupReport> for LagView {
    fn from(report: &GroupReport) -> Self {
        let lag = report.lag();
        let total = (lag.unknown_partitions == 0).then_some(lag.known);
        Self {
            lag: total,
            lag_min: lag.known,
            held_back: report.held_back(),
            lag_ms: report.lag_ms(),
        }
    }
}

impl<'a> From<&'a v1::GroupMember> for GroupMemberView<'a> {
    fn from(member: &'a v1::GroupMember) -> Self {
        let v1::GroupMember { member_id, client_id, is_connected, topics, .. } = member;
        Self { member_id, client_id, connected: *is_connected, topics }
    }
}

impl<'a> From<&'a PartitionReport> for GroupPartitionView<'a> {
    fn from(report: &'a PartitionReport) -> Self {
        Self {
            topic: &report.topic,
            partition: report.partition,
            member_id: Some(report.member_id.as_str()).filter(|id| !id.is_empty()),
            committed_offset: report.committed_offset,
            log_start_offset: report.offsets.as_ref().map(|offsets| offsets.start),
            high_watermark: report.offsets.as_ref().map(|offsets| offsets.end),
            lag: report.lag,
            lag_ms: report.lag_ms,
            status: report.flow.to_string(),
            held_by: match &report.pending {
                Some(pending) => Some(pending.clone().into()),
                None => report.held_by.clone().map(Into::into),
            },
        }
    }
}

fn state_name(state: v1::GroupState) -> &'static str {
    match state {
        v1::GroupState::Empty => "empty",
        v1::GroupState::Rebalancing => "rebalancing",
        v1::GroupState::Stable => "stable",
        v1::GroupState::Unspecified => "unknown",
    }
}

/// Lists one page of groups. Lag is fetched only for the groups on that page.
pub(super) async fn list(
    State(web): State<Arc<Web>>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &LIST_PARAMETERS)?;
    let selection = Selection::read(&parameters)?;
    let listed = web.service.groups().list(&caller.principal).await?;
    let (listings, next) = selection.page(listed.items, |listing| &listing.group);
    let names = listings.iter().map(|listing| listing.group.clone()).collect();
    let reports = web.service.groups().reports(&caller.principal, names).await?;
    let by_name: HashMap<&str, &GroupReport> =
        reports.items.iter().map(|report| (report.group.as_str(), report)).collect();
    let groups = listings.iter().map(|listing| GroupSummaryView {
        group: &listing.group,
        state: state_name(listing.state()),
        coordinator: listing.coordinator_node_id,
        members: listing.members,
        lag: by_name.get(listing.group.as_str()).map(|it| LagView::from(*it)).unwrap_or_default(),
    });
    let errors = if listed.failures.is_empty() { reports.failures } else { listed.failures };
    let view =
        GroupListView { groups: groups.collect(), next, complete: errors.is_empty(), errors };
    Ok(Json(view).into_response())
}

pub(super) async fn describe(
    State(web): State<Arc<Web>>,
    PathParams(group): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    Parameters::read(query(&uri), &[])?;
    let report = web.service.groups().report(&caller.principal, &group).await?;
    let view = GroupView {
        group: &report.group,
        state: state_name(report.state),
        coordinator: report.coordinator,
        lag: LagView::from(&report),
        members: report.members.iter().map(GroupMemberView::from).collect(),
        partitions: report.partitions.iter().map(GroupPartitionView::from).collect(),
    };
    Ok(Json(view).into_response())
}
