//! Read-only health and metrics endpoints, over HTTP/1.1 and HTTP/2.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::IntoResponse;
use axum::response::Response;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::env::Tasks;
use crate::metrics::{Metrics, PLAIN_TYPE, ScrapeFigures, plain};
use crate::net::{ConnectionLimiter, Socket, accept_probes, serve_each, wait_until_set};
use crate::rpc::{HTTP2_PREFACE, serve_http2};
use crate::service::Service;
use crate::web::Hosts;
use crate::web::{HTTP1, get, serve_http1};

/// How long a new connection may take to reveal its HTTP version.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(30);
/// Content type of OpenMetrics text.
const METRICS_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The response to every other path, since users mistake this port for the HTTP API.
const INDEX: &str = "This port serves only /livez, /readyz, /healthz and /metrics.\n\
    The console and the HTTP API are at web.listen, port 7424 by default.\n";

/// The `?verbose` line during recovery.
const RECOVERING: &str = "waiting process: the data directory is being read\n";

/// The `?verbose` line while the wall clock is not trusted.
const CLOCK_UNTRUSTED: &str =
    "ok clock: disagrees with the cluster time; 'broker-cli cluster health' has the details\n";

/// The service, which is set once the node has recovered. Recovery can take minutes, during which
/// liveness probes must succeed.
pub(crate) type ServiceSlot = Arc<OnceLock<Arc<Service>>>;

#[derive(Clone)]
struct ProbeState {
    service_slot: ServiceSlot,
    metrics: Arc<Metrics>,
}

/// Serves the endpoints until `closing` is set or its sender is dropped.
pub(crate) async fn serve(
    socket: TcpListener,
    hosts: Hosts,
    limiter: Arc<ConnectionLimiter>,
    service_slot: ServiceSlot,
    metrics: Arc<Metrics>,
    tasks: Tasks,
    closing: watch::Receiver<bool>,
) {
    let router = Router::new()
        .route("/livez", get(|| async { "alive\n" }))
        .route("/readyz", get(readyz))
        .route("/healthz", get(readyz))
        .route("/metrics", get(serve_metrics))
        .route("/", get(|| async { INDEX }))
        .fallback(|| async { (StatusCode::NOT_FOUND, INDEX) })
        .with_state(ProbeState { service_slot, metrics });
    // A web page can reach a loopback port under its own name, through DNS rebinding.
    let is_loopback = socket.local_addr().is_ok_and(|address| address.ip().is_loopback());
    let router =
        if is_loopback { router.layer(from_fn_with_state(hosts, check_host)) } else { router };
    let serve =
        |((), socket)| serve_connection(socket, router.clone(), tasks.clone(), closing.clone());
    serve_each(accept_probes(socket, limiter, HTTP1), closing.clone(), serve).await;
}

async fn check_host(State(hosts): State<Hosts>, request: Request, next: Next) -> Response {
    let header = request.headers().get(header::HOST).map(|it| it.to_str().unwrap_or_default());
    let target = request.uri().authority().map(|it| it.as_str());
    if header.into_iter().chain(target).all(|name| hosts.accepts(name)) {
        return next.run(request).await;
    }
    let why = "unknown host name; to allow it, add it to web.hosts in this node's configuration\n";
    (StatusCode::MISDIRECTED_REQUEST, why).into_response()
}

/// Serves one connection, as HTTP/2 if it starts with the preface: proxies may use prior knowledge.
async fn serve_connection(
    mut socket: Socket,
    router: Router,
    tasks: Tasks,
    mut closing: watch::Receiver<bool>,
) {
    let is_http2 = tokio::select! {
        is_http2 = socket.begins_with(HTTP2_PREFACE) => is_http2,
        () = tokio::time::sleep(PREFACE_TIMEOUT) => return,
        () = wait_until_set(&mut closing) => return,
    };
    match is_http2 {
        true => serve_http2(socket, router, tasks, closing).await,
        false => serve_http1(socket, None, router, closing.clone(), closing).await,
    }
}

/// Responds with 200 while the node is ready, and 503 otherwise. `?verbose` adds one line per
/// check.
async fn readyz(State(probe): State<ProbeState>, RawQuery(query): RawQuery) -> impl IntoResponse {
    let state = probe.service_slot.get().map(|service| service.cluster().ready_state());
    let (code, verdict) = match state.as_ref().is_some_and(|state| state.ready) {
        true => (StatusCode::OK, "ready"),
        false => (StatusCode::SERVICE_UNAVAILABLE, "not ready"),
    };
    let is_verbose = query.is_some_and(|query| query.split('&').any(is_verbose_parameter));
    let mut text = String::new();
    if is_verbose {
        match &state {
            Some(state) => state.checks.iter().for_each(|check| text.extend([check, "\n"])),
            None => text.push_str(RECOVERING),
        }
        if probe.metrics.is_clock_untrusted() {
            text.push_str(CLOCK_UNTRUSTED);
        }
    }
    text.push_str(verdict);
    text.push('\n');
    (code, text)
}

fn is_verbose_parameter(parameter: &str) -> bool {
    parameter.split('=').next() == Some("verbose")
}

async fn serve_metrics(State(probe): State<ProbeState>, headers: HeaderMap) -> impl IntoResponse {
    let figures = match probe.service_slot.get() {
        Some(service) => service.monitoring().scrape_metrics().await,
        None => ScrapeFigures::default(),
    };
    let text = probe.metrics.render(&figures);
    let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    match accept.is_some_and(wants_plain) {
        true => ([(header::CONTENT_TYPE, PLAIN_TYPE)], plain(&text)),
        false => ([(header::CONTENT_TYPE, METRICS_TYPE)], text),
    }
}

/// Returns whether the scraper accepts Prometheus' text format but not OpenMetrics.
fn wants_plain(accept: &str) -> bool {
    let mut types = accept.split(',').map(|item| item.split(';').next().unwrap_or_default().trim());
    types.clone().any(|media_type| media_type == "text/plain")
        && types.all(|media_type| media_type != "application/openmetrics-text")
}

#[cfg(test)]
mod tests {
    use super::wants_plain;

    #[test]
    fn plain_format_is_used_only_without_openmetrics() {
        let prometheus = "application/openmetrics-text;version=1.0.0;q=0.5,text/plain;version=0.0.4;q=0.2,*/*;q=0.1";
        assert!(!wants_plain(prometheus) && !wants_plain("*/*"));
        assert!(wants_plain("text/plain") && wants_plain("text/plain; version=0.0.4, */*;q=0.1"));
    }
}
