//! The routes of the HTTP API under `/v1`.
//!
//! `openapi/paths.json` describes them and their parameters. `api/schemas.rs` derives the schemas
//! of their bodies from the handlers' types, whose doc comments are therefore published. The
//! handlers only translate requests into calls of [`service`](crate::service).

mod conditions;
mod consent;
mod dead_letters;
#[cfg(test)]
mod description;
mod discovery;
mod group_changes;
mod groups;
mod inspection;
mod listing;
mod messages;
mod mirrors;
mod publish;
mod queue_messages;
mod queues;
mod quotas;
mod read;
pub(super) mod schedules;
#[cfg(test)]
pub(super) mod schemas;
mod topics;
mod transactions;
mod trim;
mod users;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodFilter;
use highwater_wire::duration;

use super::ask::{ASK_PATH, ask};
use super::http_error::HttpError;
use super::parameters::Parameters;
use super::route::{get, on, post};
use super::{Web, forwarded};
use crate::service::SchemaDecoder;

const ATTENTION_PATH: &str = "/v1/attention";
const GROUP_LOSSES_PATH: &str = "/v1/groups/{group}/losses";
const QUEUE_LOSSES_PATH: &str = "/v1/queues/{queue}/losses";
const TOPIC_LOSSES_PATH: &str = "/v1/topics/{topic}/losses";
const GROUPS_PATH: &str = "/v1/groups";
const GROUP_PATH: &str = "/v1/groups/{group}";
const QUEUES_PATH: &str = "/v1/queues";
const QUEUE_PATH: &str = "/v1/queues/{queue}";
const QUEUE_LETTERS_PATH: &str = "/v1/queues/{queue}/dead-letters";
const TOPIC_LETTERS_PATH: &str = "/v1/topics/{topic}/dead-letters";
const STUCK_PATH: &str = "/v1/queues/{queue}/stuck";
const MESSAGES_PATH: &str = "/v1/queues/{queue}/messages";
const PURGE_PATH: &str = "/v1/queues/{queue}/purge";
const RETRY_PATH: &str = "/v1/queues/{queue}/retry";
const SKIP_PATH: &str = "/v1/queues/{queue}/skip";
const RECEIVE_PATH: &str = "/v1/queues/{queue}/receive";
const ACKNOWLEDGE_PATH: &str = "/v1/queues/{queue}/acknowledge";
const SCHEDULES_PATH: &str = "/v1/schedules";
const SCHEDULE_PATH: &str = "/v1/schedules/{id}";
const TOPICS_PATH: &str = "/v1/topics";
const TOPIC_PATH: &str = "/v1/topics/{topic}";
const EVENTS_PATH: &str = "/v1/topics/{topic}/events";
const PAGE_PATH: &str = "/v1/topics/{topic}/page";
const TRIM_PATH: &str = "/v1/topics/{topic}/trim";
const RESET_PATH: &str = "/v1/groups/{group}/reset";
const TRANSACTIONS_PATH: &str = "/v1/transactions";
const TRANSACTION_PATH: &str = "/v1/transactions/{transaction}";
const ABORT_PATH: &str = "/v1/transactions/{transaction}/abort";
const MIRRORS_PATH: &str = "/v1/mirrors";
const MIRROR_PATH: &str = "/v1/mirrors/{mirror}";
const PROMOTE_PATH: &str = "/v1/mirrors/{mirror}/promote";
const VERIFICATION_PATH: &str = "/v1/mirrors/{mirror}/verification";
const FAILOVER_PATH: &str = "/v1/mirrors/{mirror}/failover";
const HEALTH_PATH: &str = "/v1/health";
const NODES_PATH: &str = "/v1/nodes";
const SERVICES_PATH: &str = "/v1/services";
const USERS_PATH: &str = "/v1/users";
const USER_PATH: &str = "/v1/users/{user}";
const PERMISSIONS_PATH: &str = "/v1/users/{user}/rights";
const KEYS_PATH: &str = "/v1/users/{user}/keys";
const KEY_PATH: &str = "/v1/users/{user}/keys/{id}";
const QUOTAS_PATH: &str = "/v1/quotas";
/// Many plain events. They need their own path, because at [`EVENTS_PATH`] any body is one event.
const BATCH_PATH: &str = "/v1/topics/{topic}/batch";
/// A group's committed offsets in a topic.
const COMMIT_PATH: &str = "/v1/topics/{topic}/progress";
/// The OpenAPI document.
const OPENAPI_PATH: &str = "/v1/openapi.json";

/// The upper bound for the `wait` and `timeout` parameters.
const WAIT_MAX: Duration = Duration::from_secs(60);

pub(super) fn routes() -> Router<Arc<Web>> {
    let topic = get(topics::describe)
        .merge(on(MethodFilter::PATCH, topics::change))
        .merge(on(MethodFilter::DELETE, topics::delete));
    let user = get(users::describe)
        .merge(on(MethodFilter::PATCH, users::change))
        .merge(on(MethodFilter::DELETE, users::delete));
    let group = get(groups::describe).merge(on(MethodFilter::DELETE, group_changes::delete));
    let queue = get(queues::describe)
        .merge(on(MethodFilter::PATCH, queues::change))
        .merge(on(MethodFilter::DELETE, queues::delete));
    let mirror = get(mirrors::describe)
        .merge(on(MethodFilter::PATCH, mirrors::change))
        .merge(on(MethodFilter::DELETE, mirrors::delete));
    let letters = || get(dead_letters::list).merge(post(dead_letters::change));
    Router::new()
        .route(ATTENTION_PATH, get(inspection::attention))
        .route(GROUP_LOSSES_PATH, get(inspection::group_losses))
        .route(QUEUE_LOSSES_PATH, get(inspection::queue_losses))
        .route(TOPIC_LOSSES_PATH, get(inspection::topic_losses))
        .route(TOPICS_PATH, get(topics::list).merge(post(topics::create)))
        .route(TOPIC_PATH, topic)
        .route(EVENTS_PATH, get(read::read).merge(post(publish::publish)))
        .route(BATCH_PATH, post(publish::publish_batch))
        .route(COMMIT_PATH, post(read::commit))
        .route(PAGE_PATH, get(read::read_page))
        .route(TRIM_PATH, post(trim::trim))
        .route(TRANSACTIONS_PATH, get(transactions::list))
        .route(TRANSACTION_PATH, get(transactions::describe))
        .route(ABORT_PATH, post(transactions::abort))
        .route(MIRRORS_PATH, get(mirrors::list).merge(post(mirrors::create)))
        .route(MIRROR_PATH, mirror)
        .route(VERIFICATION_PATH, get(mirrors::verify))
        .route(PROMOTE_PATH, post(mirrors::promote))
        .route(FAILOVER_PATH, post(mirrors::failover))
        .route(HEALTH_PATH, get(inspection::health))
        .route(NODES_PATH, get(discovery::list_nodes))
        .route(SERVICES_PATH, get(discovery::list_instances))
        .route(USERS_PATH, get(users::list).merge(post(users::create)))
        .route(USER_PATH, user)
        .route(PERMISSIONS_PATH, post(users::change_permission))
        .route(KEYS_PATH, post(users::create_key))
        .route(KEY_PATH, on(MethodFilter::DELETE, users::revoke_key))
        .route(QUOTAS_PATH, get(quotas::list).merge(post(quotas::replace)))
        .route(GROUPS_PATH, get(groups::list))
        .route(GROUP_PATH, group)
        .route(RESET_PATH, post(group_changes::reset))
        .route(QUEUES_PATH, get(queues::list).merge(post(queues::create)))
        .route(QUEUE_PATH, queue)
        .route(QUEUE_LETTERS_PATH, letters())
        .route(TOPIC_LETTERS_PATH, letters())
        .route(STUCK_PATH, get(queue_messages::stuck))
        .route(MESSAGES_PATH, get(queue_messages::browse))
        .route(PURGE_PATH, post(queue_messages::purge))
        .route(RETRY_PATH, post(queue_messages::retry))
        .route(SKIP_PATH, post(queue_messages::skip))
        .route(RECEIVE_PATH, post(messages::receive))
        .route(ACKNOWLEDGE_PATH, post(messages::acknowledge))
        .route(SCHEDULES_PATH, get(schedules::list))
        .route(
            SCHEDULE_PATH,
            get(schedules::describe).merge(on(MethodFilter::DELETE, schedules::cancel)),
        )
        .route(ASK_PATH, post(ask))
        .route(OPENAPI_PATH, get(openapi_document))
}

/// Joins the hand-written and the derived part of the OpenAPI document.
fn openapi_text() -> String {
    let schemas = concat!(r#""schemas": "#, include_str!("openapi/generated/schemas.json"));
    include_str!("openapi/paths.json").replacen(r#""schemas": {}"#, schemas.trim_end(), 1)
}

/// Serves the OpenAPI document, with the sub-path of a proxy as the server's URL.
async fn openapi_document(headers: HeaderMap) -> Response {
    let prefix = Some(forwarded::prefix(&headers)).filter(|prefix| !prefix.is_empty());
    let server = format!(r#""url": {}"#, serde_json::Value::from(prefix.unwrap_or("/")));
    let document = openapi_text().replacen(r#""url": "/""#, &server, 1);
    ([(header::CONTENT_TYPE, "application/json")], document).into_response()
}

pub(super) fn query(uri: &Uri) -> &[u8] {
    uri.query().unwrap_or_default().as_bytes()
}

/// Parses an optional duration parameter, which must have a unit and be at most `WAIT_MAX`.
pub(super) fn duration_parameter(
    parameters: &Parameters,
    name: &str,
) -> Result<Option<Duration>, HttpError> {
    let Some(text) = parameters.text(name) else { return Ok(None) };
    let time =
        duration::parse(text).map_err(|error| HttpError::invalid(name, error.to_string()))?;
    if time > WAIT_MAX {
        return Err(HttpError::invalid(
            name,
            format!("must be a duration of at most {WAIT_MAX:?}"),
        ));
    }
    Ok(Some(time))
}

/// Returns the decoder that the parameters `decode` and `unions` select. Decoding is the default.
fn schema_decoder(parameters: &Parameters) -> Result<SchemaDecoder, HttpError> {
    let is_enabled = parameters.non_empty("decode").is_none() || parameters.boolean("decode")?;
    match (is_enabled, parameters.unions()?) {
        (true, unions) => Ok(SchemaDecoder::with_unions(unions)),
        (false, _) => Ok(SchemaDecoder::disabled()),
    }
}
