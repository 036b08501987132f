//! Request/reply over HTTP: forwards a request to a service and returns its reply.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::sse::Event;
use axum::response::{IntoResponse, Response};
use futures::StreamExt;
use highwater_wire::v1;
use v1::answer::Outcome;
use v1::ask_all_response::Message as AskAllMessage;

use super::Web;
use super::api::{duration_parameter, query};
use super::body::EncodedBody;
use super::caller::{Caller, PathParams};
use super::http_error::HttpError;
use super::parameters::Parameters;
use super::streams::with_json_data;
use super::views::{ReplyView, UnresponsiveInstancesView};
use crate::service::millis;

pub(super) const ASK_PATH: &str = "/v1/services/{service}/ask";

const PARAMETERS: [&str; 3] = ["timeout", "idempotent", "all"];
/// The HTTP headers that are forwarded to the service.
const FORWARDED_HEADERS: [&str; 3] = ["content-type", "traceparent", "tracestate"];
/// The response header that identifies the instance that replied.
const INSTANCE: HeaderName = HeaderName::from_static("highwater-instance");

/// Sends the body to one instance of a service, or to all, and responds with the replies.
pub(super) async fn ask(
    State(web): State<Arc<Web>>,
    PathParams(service): PathParams<String>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpError> {
    let (head, body) = request.into_parts();
    let body = EncodedBody::new(&head.headers, body)?;
    let permit =
        web.service.requests().begin_ask(&caller.principal, &service, body.bytes()).await?;
    let parameters = Parameters::read(query(&head.uri), &PARAMETERS)?;
    let timeout = duration_parameter(&parameters, "timeout")?;
    let body = web.decode_body(body, None).await?;
    let ask_request = v1::AskRequest {
        service,
        value: body.into_bytes(),
        headers: forwarded_headers(&head.headers),
        timeout_ms: timeout.map_or(0, |it| millis(it).max(1)),
        idempotent: parameters.boolean("idempotent")?,
    };
    if parameters.boolean("all")? {
        let replies = permit.ask_all(ask_request, 0).await?;
        return web.stream(&caller, replies.map(|message| event(&message)));
    }
    to_response(permit.ask(ask_request).await?)
}

fn forwarded_headers(headers: &HeaderMap) -> Vec<v1::Header> {
    let header = |name: &str| {
        let value = Some(headers.get(name)?.as_bytes().to_vec().into());
        Some(v1::Header { key: name.to_owned(), value })
    };
    FORWARDED_HEADERS.into_iter().filter_map(header).collect()
}

fn to_response(ask_response: v1::AskResponse) -> Result<Response, HttpError> {
    let reply = match ask_response.answer.and_then(|answer| answer.outcome) {
        Some(Outcome::Reply(reply)) => reply,
        error => {
            let v1::ServiceError { reason, message } = match error {
                Some(Outcome::Error(error)) => error,
                _ => v1::ServiceError::default(),
            };
            let error = HttpError::new(StatusCode::BAD_GATEWAY, "SERVICE_ERROR", message);
            return Err(error.with_field("service_reason", reason));
        }
    };
    let content_type = reply.headers.iter().find(|it| it.key.eq_ignore_ascii_case("content-type"));
    let content_type = content_type.and_then(|it| HeaderValue::from_bytes(it.value.as_ref()?).ok());
    let content_type = content_type.unwrap_or(HeaderValue::from_static("application/octet-stream"));
    let mut response = Body::from(reply.value).into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, content_type);
    // The service controls this content, so browsers must not render it under our origin.
    headers.insert(header::CONTENT_DISPOSITION, HeaderValue::from_static("attachment"));
    if let Ok(instance) = HeaderValue::from_str(&ask_response.instance_id) {
        headers.insert(INSTANCE, instance);
    }
    Ok(response)
}

/// Converts one instance's reply, or the end of the replies, to a server-sent event.
fn event(message: &AskAllMessage) -> Event {
    match message {
        AskAllMessage::Answer(ask_response) => {
            with_json_data(Event::default(), &ReplyView::new(ask_response))
        }
        AskAllMessage::End(v1::AskAllEnd { silent_ids }) => with_json_data(
            Event::default().event("end"),
            &UnresponsiveInstancesView { silent: silent_ids },
        ),
    }
}
