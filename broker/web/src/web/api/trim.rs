//! Deleting the oldest events of a topic.

use std::sync::Arc;

use axum::Json;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use futures::{FutureExt, StreamExt, stream};
use highwater_wire::v1::{self, position::At};
use serde::{Deserialize, Serialize};

use super::consent::{DELETE_RECORDS, require_consent};
use super::query;
use crate::service::Action;
use crate::service::CallError;
use crate::web::caller::{Caller, PathParams};
use crate::web::http_error::HttpError;
use crate::web::parameters::Parameters;
use crate::web::{Web, positions};

/// How many partitions are trimmed at once.
const CONCURRENCY: usize = 16;

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub(super) struct TopicTrim {
    /// The first event to keep: an offset, @TIME, or end to delete all.
    before: String,
    /// Default: all. Required with an offset, unless there is only one.
    partition: Option<u32>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub(super) struct TrimOutcomeView {
    partitions: Vec<TrimmedPartitionView>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct TrimmedPartitionView {
    partition: u32,
    log_start_offset: i64,
}

pub(super) async fn trim(
    State(web): State<Arc<Web>>,
    PathParams(topic): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    web.check_writable()?;
    let (head, body) = request.into_parts();
    let parameters = Parameters::read(query(&head.uri), &[DELETE_RECORDS])?;
    let TopicTrim { before, partition } = web.read_json(&head.headers, body).await?;
    let (service, principal) = (&web.service, &caller.principal);
    let now_ms = service.clock.wall_ms();
    let to = positions::parse_position("before", &before, now_ms)?
        .ok_or_else(|| HttpError::invalid("before", "must be end, an offset or @TIME"))?;
    if matches!(to.at, Some(At::TimestampMs(ms)) if ms > now_ms) {
        return Err(HttpError::invalid("before", "is in the future; use end to delete all events"));
    }
    let selected: Vec<u32> = match partition {
        Some(partition) => vec![partition],
        None => (0..)
            .take(service.partitions().topic_for(principal, &topic)?.partitions.len())
            .collect(),
    };
    let count = selected.len();
    if count > 1 && matches!(to.at, Some(At::Offset(_))) {
        return Err(HttpError::invalid("partition", "is required with an offset"));
    }
    require_consent(&parameters, web.may(&caller, Action::TrimTopic(&topic)), "deletes events")?;
    let trims = stream::iter(selected).map(|partition| {
        let request = v1::TopicServiceTrimRequest { name: topic.clone(), partition, to: Some(to) };
        async move {
            let log_start_offset =
                service.topics().trim(principal, &request).await?.log_start_offset;
            Ok::<_, CallError>(TrimmedPartitionView { partition, log_start_offset })
        }
    });
    let outcomes: Vec<_> = trims.buffered(CONCURRENCY).collect().boxed().await;
    let trimmed = outcomes.iter().flatten().count();
    match outcomes.into_iter().collect::<Result<_, _>>().map_err(HttpError::from) {
        Ok(partitions) => Ok(Json(TrimOutcomeView { partitions }).into_response()),
        Err(error) if trimmed == 0 => Err(error),
        Err(error) => {
            Err(error.after(&format!("only {trimmed} of {count} partitions were trimmed")))
        }
    }
}
