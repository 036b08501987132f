//! Listing, redriving and dismissing the dead letters of a queue, or of a group's topic.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::http::Uri;
use highwater_wire::dead_letter::parse_range;
use highwater_wire::v1::{self, DeadLetterAction};
use highwater_wire::views::queue::DeadLetterView;
use serde::{Deserialize, Serialize};

use super::consent::{DELETE_RECORDS, require_consent};
use super::listing::page_size;
use super::query;
use crate::service;
use crate::web::Web;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;

/// The parameter of either route.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Source {
    queue: String,
    topic: String,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "lowercase")]
enum Action {
    Redrive,
    Dismiss,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct DeadLetterChange {
    action: Action,
    /// PARTITION:OFFSET or PARTITION:FIRST-LAST in the dead-letter topic. Default: all.
    #[cfg_attr(test, schemars(length(min = 1, max = 1_000)))]
    letters: Option<Vec<String>>,
    #[cfg_attr(test, schemars(range(max = 10_000)))]
    max: Option<std::num::NonZeroU32>,
    /// Publishes a queue's letter to its topic if the original is gone, or a group's to a compacted
    /// topic, where it replaces a newer value.
    #[serde(default)]
    republish: bool,
    /// Redrives `letters` even if they are not waiting.
    #[serde(default)]
    again: bool,
    /// The `next` of the previous step.
    from: Option<String>,
    /// Only letters that match.
    #[cfg_attr(test, schemars(length(min = 1)))]
    filter: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct DeadLetterListView {
    letters: Vec<DeadLetterView>,
    /// On the first page: the number of all waiting letters, if it is known.
    waiting: Option<u64>,
    /// On the first page: letters that were deleted while they were waiting.
    expired: u64,
    next: Option<String>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct DeadLetterOutcomeView {
    reopened: u64,
    republished: u64,
    dismissed: u64,
    /// Still waiting, because they need `republish`.
    missing: u64,
    /// Closed, because they hold no copy of their deleted original.
    lost: u64,
    /// Deleted while they were waiting.
    expired: u64,
    /// Still waiting, because they cannot be published.
    rejected: u64,
    /// Why the last of those was rejected.
    rejection: Option<String>,
    next: Option<String>,
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|it| !it.is_empty())
}

pub(super) async fn list(
    State(web): State<Arc<Web>>,
    PathParams(Source { queue, topic }): PathParams<Source>,
    caller: Caller,
    uri: Uri,
) -> Result<Json<DeadLetterListView>, HttpError> {
    let parameters = Parameters::read(query(&uri), &["from", "max", "filter"])?;
    let request = v1::DeadLetterServiceProcessRequest {
        action: DeadLetterAction::List.into(),
        queue,
        topic,
        count_max: u32::try_from(page_size(&parameters)?).unwrap_or(u32::MAX),
        cursor: parameters.text("from").unwrap_or_default().to_owned(),
        filter: parameters.non_empty("filter").unwrap_or_default().to_owned(),
        with_values: true,
        ..Default::default()
    };
    let page =
        web.service.dead_letters().process(&caller.principal, &caller.in_flight, request).await?;
    Ok(Json(DeadLetterListView {
        letters: page.letters.into_iter().map(Into::into).collect(),
        waiting: page.waiting,
        expired: page.expired,
        next: non_empty(page.cursor),
    }))
}

pub(super) async fn change(
    State(web): State<Arc<Web>>,
    PathParams(Source { queue, topic }): PathParams<Source>,
    caller: Caller,
    request: Request,
) -> Result<Json<DeadLetterOutcomeView>, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &[DELETE_RECORDS])?;
    let DeadLetterChange { action, letters, filter, max, republish, again, from } =
        web.read_json(&head.headers, body).await?;
    if filter.as_ref().is_some_and(|it| it.trim().is_empty()) {
        return Err(HttpError::invalid("filter", "is empty; omit it to select every letter"));
    }
    let ranges: Option<Vec<_>> = letters.iter().flatten().map(|it| parse_range(it)).collect();
    // An empty list must not select every letter.
    let ranges = ranges.filter(|it| letters.is_none() || !it.is_empty()).ok_or_else(|| {
        HttpError::invalid(
            "letters",
            "must list at least one PARTITION:OFFSET or PARTITION:FIRST-LAST",
        )
    })?;
    if matches!(action, Action::Dismiss) && letters.is_none() {
        let is_allowed = queue.is_empty() || web.may(&caller, service::Action::ChangeQueue(&queue));
        require_consent(&parameters, is_allowed, "gives up on the selected dead letters")?;
    }
    let request = v1::DeadLetterServiceProcessRequest {
        action: match action {
            Action::Redrive => DeadLetterAction::Redrive.into(),
            Action::Dismiss => DeadLetterAction::Dismiss.into(),
        },
        queue,
        topic,
        group: String::new(),
        ranges,
        count_max: max.map_or(0, u32::from),
        republish,
        again,
        filter: filter.unwrap_or_default(),
        with_values: false,
        cursor: from.unwrap_or_default(),
    };
    let step =
        web.service.dead_letters().process(&caller.principal, &caller.in_flight, request).await?;
    Ok(Json(DeadLetterOutcomeView {
        reopened: step.reopened,
        republished: step.republished,
        dismissed: step.dismissed,
        missing: step.missing,
        lost: step.lost,
        expired: step.expired,
        rejected: step.rejected,
        rejection: non_empty(step.rejection),
        next: non_empty(step.cursor),
    }))
}
