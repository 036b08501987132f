//! What operators do with a queue's messages: list, search, retry, skip and purge them.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::Uri;
use axum::response::{IntoResponse, Response};
use highwater_wire::v1;
use highwater_wire::views::queue::{BrowsedMessageView, ChangedCountView, StuckMessageView};
use serde::{Deserialize, Serialize};

use super::consent::{DELETE_RECORDS, require_consent};
use super::listing::page_size;
use super::query;
use crate::service::Action;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::views::HoldView;

/// Either `offsets` or `all_stuck`.
#[derive(Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub(super) struct MessageSelection {
    /// Required with offsets, unless the topic has one partition.
    partition: Option<u32>,
    #[cfg_attr(test, schemars(length(max = 10_000), inner(range(min = 0))))]
    offsets: Vec<i64>,
    all_stuck: bool,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct StuckListView {
    messages: Vec<StuckMessageView>,
    /// The partitions whose leader did not respond.
    partitions_missing: Vec<u32>,
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct BrowsedListView<'a> {
    messages: Vec<BrowsedMessageView>,
    /// The value of `from` for the next page.
    next: Option<String>,
    /// On the last page: the open transactions, whose later events are not listed.
    held_by: Vec<HoldView<'a>>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct PurgeOutcomeView {
    count: u64,
    /// Where the purge ends: PARTITION:OFFSET,...
    before: String,
}

fn parse_position(text: &str) -> Option<v1::QueueOffset> {
    let (partition, offset) = text.split_once(':')?;
    Some(v1::QueueOffset { partition: partition.parse().ok()?, offset: offset.parse().ok()? })
}

fn read_from(parameters: &Parameters) -> Result<Option<v1::QueueOffset>, HttpError> {
    let invalid = || HttpError::invalid("from", "must be the 'next' of the previous page");
    parameters.non_empty("from").map(|it| parse_position(it).ok_or_else(invalid)).transpose()
}

/// Lists the messages that were delivered but are not finished.
pub(super) async fn stuck(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<StuckListView>, HttpError> {
    let parameters = Parameters::read(query(&uri), &["from", "max"])?;
    let request = v1::QueueServiceListStuckRequest {
        queue,
        after: read_from(&parameters)?,
        count_max: u32::try_from(page_size(&parameters)?).unwrap_or(u32::MAX),
        ..Default::default()
    };
    let page = web.service.queues().list_stuck(&caller.principal, request).await?;
    let last = page.messages.last().filter(|_| page.has_more);
    Ok(Json(StuckListView {
        next: last.map(|it| format!("{}:{}", it.partition, it.offset)),
        messages: page.messages.into_iter().map(Into::into).collect(),
        partitions_missing: page.partitions_missing,
    }))
}

/// Lists all unfinished messages, with the beginnings of their values.
pub(super) async fn browse(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    uri: Uri,
) -> Result<Response, HttpError> {
    let parameters = Parameters::read(query(&uri), &["filter", "from", "max"])?;
    let request = v1::BrowseQueueRequest {
        queue: queue.clone(),
        filter: parameters.non_empty("filter").unwrap_or_default().to_owned(),
        from: read_from(&parameters)?,
        count_max: u32::try_from(page_size(&parameters)?).unwrap_or(u32::MAX),
    };
    let page = web.service.queues().browse(&caller.principal, request).await?;
    let topic = web.service.queues().committed_topic(&caller.principal, &queue);
    let holds = match topic.filter(|_| page.next.is_none()) {
        Some(topic) => web.service.groups().holds(&caller.principal, &topic, None).await?,
        None => Vec::new(),
    };
    let view = BrowsedListView {
        messages: page.messages.into_iter().map(Into::into).collect(),
        next: page.next.map(|it| format!("{}:{}", it.partition, it.offset)),
        held_by: holds.iter().map(HoldView::from).collect(),
    };
    Ok(Json(view).into_response())
}

async fn read_selection(
    web: &Web,
    request: Request,
    known: &[&str],
) -> Result<(v1::QueueSelection, Parameters), HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), known)?;
    let MessageSelection { partition, offsets, all_stuck } =
        web.read_json(&head.headers, body).await?;
    Ok((v1::QueueSelection { partition, offsets, all_stuck }, parameters))
}

pub(super) async fn retry(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Json<ChangedCountView>, HttpError> {
    let selection = Some(read_selection(&web, request, &[]).await?.0);
    let request = v1::QueueServiceRetryRequest { queue, selection };
    let count = web.service.queues().retry(&caller.principal, request).await?.count;
    Ok(Json(ChangedCountView { count }))
}

pub(super) async fn skip(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Json<ChangedCountView>, HttpError> {
    let (selection, parameters) = read_selection(&web, request, &[DELETE_RECORDS]).await?;
    if selection.all_stuck {
        require_consent(
            &parameters,
            web.may(&caller, Action::ChangeQueue(&queue)),
            "discards every stuck event",
        )?;
    }
    let request = v1::QueueServiceSkipRequest { queue, selection: Some(selection) };
    let count = web.service.queues().skip(&caller.principal, request).await?.count;
    Ok(Json(ChangedCountView { count }))
}

pub(super) async fn purge(
    State(web): State<Arc<Web>>,
    PathParams(queue): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Json<PurgeOutcomeView>, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &["dry_run", "before", DELETE_RECORDS])?;
    // Ignoring `{"dry_run": true}` would purge the queue.
    if !matches!(web.read_body(body).await?.bytes.trim_ascii(), b"" | b"{}") {
        return Err(HttpError::invalid(
            "body",
            "must be empty; dry_run and before are query parameters",
        ));
    }
    let validate_only = parameters.dry_run()?;
    let mut request = v1::PurgeQueueRequest { queue, validate_only, ..Default::default() };
    for end in parameters.text("before").into_iter().flat_map(|it| it.split(',')) {
        let invalid = || HttpError::invalid("before", "must be PARTITION:OFFSET,...");
        let end = parse_position(end).ok_or_else(invalid)?;
        request.end_offsets.insert(end.partition, end.offset);
    }
    if !validate_only {
        let is_allowed = web.may(&caller, Action::ChangeQueue(&request.queue));
        require_consent(&parameters, is_allowed, "discards the queue's waiting events")?;
    }
    let purged = web.service.queues().purge(&caller.principal, request).await?;
    let ends = purged.end_offsets.iter().map(|(partition, offset)| format!("{partition}:{offset}"));
    Ok(Json(PurgeOutcomeView { count: purged.count, before: Vec::from_iter(ends).join(",") }))
}
