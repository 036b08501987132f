//! The schema registry's REST API, which is compatible with Confluent's.
//!
//! The handlers only translate requests into calls of [`service`](crate::service). Unlike the API
//! under `/v1`, this one ignores unknown parameters and fields, because clients send those of the
//! newest server that they know.

mod errors;
mod ids;
mod lists;
mod media_types;
mod request;
mod settings;
mod subjects;
mod views;

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{Method, Uri};
use axum::routing::MethodFilter;
use axum::{Json, Router, middleware};
use serde_json::{Value, json};

use super::caller::Caller;
use super::route::{boxed, get, on, post};
use super::{Web, guard, http_error};
pub(super) use errors::render_error;

pub(super) fn router(web: Arc<Web>) -> Router {
    let routes = routes()
        .fallback(boxed(http_error::unknown_path))
        .method_not_allowed_fallback(boxed(http_error::unknown_method))
        .with_state(Arc::clone(&web));
    // A router's own layers run after routing, which is too late to change the path.
    Router::new()
        .fallback_service(routes)
        .layer(middleware::from_fn(media_types::negotiate))
        .layer(middleware::from_fn_with_state(web, guard::guard))
        .layer(middleware::map_request(trim_slashes))
}

fn routes() -> Router<Arc<Web>> {
    let config = get(settings::config)
        .merge(on(MethodFilter::PUT, settings::set_config))
        .merge(on(MethodFilter::DELETE, settings::delete_config));
    let mode = get(settings::mode)
        .merge(on(MethodFilter::PUT, settings::set_mode))
        .merge(on(MethodFilter::DELETE, settings::delete_mode));
    let subject = post(subjects::lookup).merge(on(MethodFilter::DELETE, subjects::delete));
    let version = get(subjects::version).merge(on(MethodFilter::DELETE, subjects::delete_version));
    let versions = get(lists::version_numbers).merge(post(subjects::register));
    Router::new()
        .route("/", get(root))
        .route("/subjects", get(lists::subjects))
        .route("/subjects/{subject}", subject)
        .route("/subjects/{subject}/metadata", get(subjects::latest_with_metadata))
        .route("/subjects/{subject}/versions", versions)
        .route("/subjects/{subject}/versions/{version}", version)
        .route("/subjects/{subject}/versions/{version}/schema", get(subjects::text))
        .route("/subjects/{subject}/versions/{version}/referencedby", get(lists::referring_ids))
        .route("/compatibility/subjects/{subject}/versions", post(subjects::check))
        .route("/compatibility/subjects/{subject}/versions/{version}", post(subjects::check))
        .route("/schemas", get(lists::schemas))
        .route("/schemas/types", get(types))
        .route("/schemas/ids/{id}", get(ids::schema))
        .route("/schemas/ids/{id}/schema", get(ids::text))
        .route("/schemas/ids/{id}/subjects", get(lists::subjects_with_id))
        .route("/schemas/ids/{id}/versions", get(lists::versions_with_id))
        .route("/schemas/guids/{guid}", get(ids::schema))
        .route("/schemas/guids/{guid}/ids", get(ids::ids_of_guid))
        .route("/config", config.clone())
        .route("/config/{subject}", config)
        .route("/mode", mode.clone())
        .route("/mode/{subject}", mode)
        .route("/contexts", get(contexts))
        .route("/contexts/{*path}", axum::routing::any(boxed(in_context)))
        .route("/associations/{*path}", get(associations))
        .route("/v1/metadata/id", get(cluster_id))
        .route("/v1/metadata/version", get(server_version))
}

/// Returns the request's metric label. Lookups and checks are reads, although they use POST.
pub(super) fn metric_label(method: &Method, path: &str) -> &'static str {
    let is_registration = path.starts_with("/subjects/") && path.split('/').count() > 3;
    match method.is_safe() || (method == Method::POST && !is_registration) {
        true => "http/schemas/read",
        false => "http/schemas/write",
    }
}

/// Accepts `/subjects/`, and the `//subjects` of a client whose base URL ends with a slash.
async fn trim_slashes(mut request: Request) -> Request {
    let uri = request.uri();
    let path = uri.path().trim_matches('/');
    if path.len() + 1 < uri.path().len() {
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = format!("/{path}?{}", uri.query().unwrap_or_default()).parse().ok();
        if let Ok(trimmed) = Uri::from_parts(parts) {
            *request.uri_mut() = trimmed;
        }
    }
    request
}

/// Serves health checks, and so needs no credentials.
async fn root() -> Json<Value> {
    Json(json!({}))
}

async fn types(_: Caller) -> Json<Value> {
    Json(json!(["AVRO", "JSON", "PROTOBUF"]))
}

async fn contexts(_: Caller) -> Json<Value> {
    Json(json!([request::DEFAULT_CONTEXT]))
}

async fn in_context(uri: Uri) -> http_error::HttpError {
    request::unsupported_context(uri.path())
}

/// Reports that no subject is associated with a topic. Serializers then derive the subject from the
/// topic's name.
async fn associations(_: Caller) -> Json<Value> {
    Json(json!([]))
}

async fn cluster_id(State(web): State<Arc<Web>>, _: Caller) -> Json<Value> {
    let id = web.service.cluster().cluster_id();
    let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
    Json(json!({"scope": {"path": [], "clusters": clusters}}))
}

async fn server_version(State(web): State<Arc<Web>>, _: Caller) -> Json<Value> {
    Json(json!({"version": env!("CARGO_PKG_VERSION"), "commitId": web.service.config.build.commit}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_and_checks_count_as_reads() {
        for (method, path, label) in [
            (Method::GET, "/subjects/a/versions", "read"),
            (Method::POST, "/subjects/versions", "read"),
            (Method::POST, "/compatibility/subjects/a/versions", "read"),
            (Method::POST, "/subjects/a%2Fb/versions", "write"),
            (Method::DELETE, "/subjects/a", "write"),
            (Method::PUT, "/config", "write"),
        ] {
            assert_eq!(metric_label(&method, path), format!("http/schemas/{label}"), "{path}");
        }
    }
}
