//! Middleware for every request: browser security checks, security headers, error rendering,
//! metrics and traces.
//!
//! It stops a page on another site from changing state here (cross-site request forgery), and from
//! reading through a host name of its own that resolves to this address (DNS rebinding).
//! Authentication and authorization happen in the handlers.

use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::header::{self, HeaderName};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use super::cors::{self, CrossOrigin};
use super::http_error::HttpError;
use super::reconnect::StreamRequest;
use super::{Site, Web, schemas};
use crate::net::Connection;

/// The security headers on every response. Pages load resources and scripts only from this origin.
const HEADERS: [(HeaderName, &str); 7] = [
    (
        header::CONTENT_SECURITY_POLICY,
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'",
    ),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    (header::X_FRAME_OPTIONS, "DENY"),
    // With `no-referrer`, browsers would send `Origin: null` for our own forms.
    (header::REFERRER_POLICY, "same-origin"),
    (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (header::CACHE_CONTROL, "no-store"),
];

/// The host names that this node accepts in requests.
#[derive(Clone)]
pub struct Hosts {
    names: Vec<String>,
    accepts_any_address: bool,
}

impl Hosts {
    /// Accepts `names`, which must be lowercase, and the loopback names and addresses.
    pub fn new(names: Vec<String>) -> Self {
        Self { names, accepts_any_address: false }
    }

    /// Also accepts every IP address. DNS rebinding needs a name, so it remains impossible.
    pub(super) fn with_any_address(self) -> Self {
        Self { accepts_any_address: true, ..self }
    }

    /// Whether a request for `authority` is meant for this node.
    pub fn accepts(&self, authority: &str) -> bool {
        let Ok(authority) = authority.parse::<Authority>() else { return false };
        let host = authority.host().trim_start_matches('[').trim_end_matches([']', '.']);
        let host = host.to_ascii_lowercase();
        let is_implicit = match host.parse::<IpAddr>() {
            Ok(address) => self.accepts_any_address || address.is_loopback(),
            Err(_) => host == "localhost" || host.ends_with(".localhost"),
        };
        is_implicit || self.names.contains(&host)
    }

    /// Rejects a request for an unknown host name.
    fn check(&self, headers: &HeaderMap, uri: &Uri) -> Result<(), HttpError> {
        let host_header = text(headers, &header::HOST).unwrap_or_default();
        // The request line may contain a host too, so check both.
        let is_ours = |name: &str| self.accepts(name);
        if is_ours(host_header) && uri.authority().is_none_or(|it| is_ours(it.as_str())) {
            return Ok(());
        }
        let detail = format!(
            "unknown host name '{host_header}'; to allow it, add it to web.hosts in this node's configuration"
        );
        Err(HttpError::new(StatusCode::MISDIRECTED_REQUEST, "UNKNOWN_HOST", detail))
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    // A value that is not ASCII must not count as absent, so replace it with `?`, which matches no
    // accepted value.
    headers.get(name).map(|value| value.to_str().unwrap_or("?"))
}

/// Rejects cross-site requests that change state. Clients other than browsers send neither `Origin`
/// nor `Sec-Fetch-Site`, and pass.
fn check_site(method: &Method, headers: &HeaderMap) -> Result<(), HttpError> {
    if method.is_safe() {
        return Ok(());
    }
    let host = text(headers, &header::HOST).unwrap_or_default();
    let is_own = |origin: &str| {
        origin.split_once("://").is_some_and(|(_, authority)| authority.eq_ignore_ascii_case(host))
    };
    let is_own_origin = text(headers, &header::ORIGIN).is_none_or(is_own);
    let is_allowed = match text(headers, &HeaderName::from_static("sec-fetch-site")) {
        // Pages cannot set this header, and it stays valid behind a proxy that rewrites `Host`.
        Some("same-origin") => true,
        Some("none") | None => is_own_origin,
        Some(_) => false,
    };
    if is_allowed {
        return Ok(());
    }
    Err(foreign_origin())
}

fn foreign_origin() -> HttpError {
    let detail = "cross-site requests are not allowed. To let a site call the API under /v1, add \
                  it to web.origins; behind a proxy, forward the Host header with its port";
    HttpError::new(StatusCode::FORBIDDEN, "FOREIGN_ORIGIN", detail)
}

/// Checks a request, runs its handler, renders any error and adds the security headers.
pub(super) async fn guard(State(web): State<Arc<Web>>, request: Request, next: Next) -> Response {
    let started = web.service.clock.monotonic();
    let name = match web.site {
        Site::Console => metric_label(request.method(), request.uri().path()),
        Site::Registry => schemas::metric_label(request.method(), request.uri().path()),
    };
    let is_api = web.site == Site::Console && name != CONSOLE;
    let (method, headers) = (request.method(), request.headers());
    let cross_origin = CrossOrigin::of(&web.service.config, headers).filter(|_| is_api);
    let is_preflight = is_api && cors::is_preflight(method, headers);
    let allowed = web.hosts.check(headers, request.uri()).and_then(|()| match cross_origin {
        Some(_) => Ok(()),
        None if is_preflight => Err(foreign_origin()),
        None => check_site(method, headers),
    });
    let stream_request = StreamRequest::of(method, headers).filter(|_| web.site == Site::Console);
    let traced = web.service.traces.start_span(headers);
    let connection = request.extensions().get::<Connection>();
    let accepts_secrets =
        connection.is_some_and(|it| web.service.authentication().accepts_secrets(it));
    let mut response = match (allowed, &traced) {
        (Ok(()), _) if is_preflight => cors::preflight(request.headers()),
        (Ok(()), None) => next.run(request).await,
        (Ok(()), Some(call)) => call.instrument(next.run(request)).await,
        (Err(error), _) => error.into_response(),
    };
    let mut status = response.status();
    if let Some(error) = response.extensions_mut().remove::<HttpError>() {
        let rendered = match web.site {
            Site::Registry => schemas::render_error(&error),
            Site::Console if is_api => error.as_problem(),
            Site::Console => web.error_page(&error),
        };
        let (head, _) = response.into_parts();
        // Metrics and traces record the error, even if it is sent in a stream.
        status = rendered.status();
        response = stream_request.and_then(|it| it.retry_later(&error)).unwrap_or(rendered);
        // A challenge would make a browser send a password, also without encryption.
        let challenge = accepts_secrets.then_some(header::WWW_AUTHENTICATE);
        for name in [header::ALLOW, header::RETRY_AFTER].into_iter().chain(challenge) {
            if let Some(value) = head.headers.get(&name) {
                response.headers_mut().insert(name, value.clone());
            }
        }
    }
    for (name, value) in HEADERS {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    if let Some(access) = cross_origin {
        access.add_headers(response.headers_mut());
    }
    let is_stream = text(response.headers(), &header::CONTENT_TYPE) == Some("text/event-stream");
    let elapsed = web.service.clock.monotonic().saturating_sub(started).as_secs_f64();
    let seconds = (!is_stream).then_some(elapsed);
    web.service.metrics.request_done(name, code(status), seconds);
    if let Some(call) = traced {
        web.service.traces.end_span(call, name, code(status));
    }
    response
}

/// The metric label for every request outside the API.
const CONSOLE: &str = "http/console";

/// Returns the request's metric label. The set of labels is fixed, whatever paths clients request.
fn metric_label(method: &Method, path: &str) -> &'static str {
    let Some(path) = path.strip_prefix("/v1/") else { return CONSOLE };
    let mut segments = path.split('/');
    match (segments.next(), segments.nth(1), method.is_safe()) {
        _ if method == Method::OPTIONS => "http/preflight",
        (Some("groups"), ..) => "http/groups",
        (Some("queues"), Some("receive"), _) => "http/receive",
        (Some("queues"), Some("acknowledge"), _) => "http/acknowledge",
        (Some("queues"), ..) => "http/queues",
        (Some("topics"), None | Some("trim" | "losses"), _) => "http/topics",
        (Some("transactions"), ..) => "http/transactions",
        (Some("users" | "quotas"), ..) => "http/access",
        (Some("nodes" | "attention" | "services"), None, _) => "http/cluster",
        (.., true) => "http/read",
        (Some("services"), ..) => "http/ask",
        (_, Some("progress"), _) => "http/commit",
        _ => "http/publish",
    }
}

/// Maps an HTTP status to the gRPC code name that the request metrics use for all protocols.
fn code(status: StatusCode) -> &'static str {
    match status.as_u16() {
        401 => "UNAUTHENTICATED",
        403 => "PERMISSION_DENIED",
        404 => "NOT_FOUND",
        409 => "FAILED_PRECONDITION",
        429 | 507 => "RESOURCE_EXHAUSTED",
        501 => "UNIMPLEMENTED",
        503 => "UNAVAILABLE",
        504 => "DEADLINE_EXCEEDED",
        _ if status.is_client_error() => "INVALID_ARGUMENT",
        _ if status.is_server_error() => "INTERNAL",
        _ => "OK",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_hosts_are_accepted() {
        let hosts = Hosts::new(vec!["console.example.org".to_owned(), "fd00::1".to_owned()]);
        for ours in [
            "localhost",
            "LOCALHOST:7424",
            "shop.localhost:1",
            "127.0.0.1:7424",
            "127.8.8.8",
            "[::1]:7424",
            "Console.Example.org.",
            "[fd00::1]:443",
        ] {
            assert!(hosts.accepts(ours), "{ours}");
        }
        for other in
            ["", "example.org", "localhost.example.org", "10.0.0.1", "a b", "evillocalhost"]
        {
            assert!(!hosts.accepts(other), "{other}");
        }
        let hosts = hosts.with_any_address();
        assert!(hosts.accepts("10.0.0.1:8081") && hosts.accepts("[fd00::2]"));
        assert!(!hosts.accepts("10.0.0.1.example.org"));
    }

    #[test]
    fn cross_site_changes_are_rejected() {
        let headers = |pairs: &[(&'static str, &'static str)]| -> HeaderMap {
            let host = [("host", "localhost:7424")];
            let all = host.iter().chain(pairs);
            all.map(|&(name, value)| {
                (HeaderName::from_static(name), HeaderValue::from_static(value))
            })
            .collect()
        };
        let is_allowed = |pairs: &[(&'static str, &'static str)]| {
            check_site(&Method::POST, &headers(pairs)).is_ok()
        };
        assert!(is_allowed(&[]), "not a browser");
        assert!(is_allowed(&[
            ("origin", "http://localhost:7424"),
            ("sec-fetch-site", "same-origin")
        ]));
        let proxied = [("origin", "https://example.org"), ("sec-fetch-site", "same-origin")];
        assert!(is_allowed(&proxied), "a proxy has rewritten Host");
        for foreign in [
            ("origin", "http://localhost:8080"),
            ("origin", "https://example.org"),
            ("origin", "null"),
            ("sec-fetch-site", "cross-site"),
            ("sec-fetch-site", "same-site"),
        ] {
            assert!(!is_allowed(&[foreign]), "{foreign:?}");
            assert!(check_site(&Method::GET, &headers(&[foreign])).is_ok(), "{foreign:?}");
        }
    }
}
