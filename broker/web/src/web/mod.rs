//! The HTTP/1.1 front end: the web console, the API under `/v1`, and the schema registry's REST API.
//!
//! It translates between HTTP and [`service`](crate::service), which implements the broker's rules
//! and checks the caller's permissions.

mod api;
mod ask;
mod batch;
mod body;
mod caller;
mod cloud_event_view;
mod cloud_events;
mod console;
mod content_coding;
mod cors;
mod forwarded;
mod guard;
mod http_error;
mod json;
mod parameters;
mod positions;
mod reconnect;
mod route;
mod schemas;
mod serve;
mod streams;
mod views;

use std::sync::Arc;

use axum::{Router, middleware};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, watch};

use crate::config::{SCHEMA_LISTENER, WEB_LISTENER};
use crate::net::{ByteBudget, Certificates, ConnectionLimits, accept_clients, serve_each};
use crate::service::Service;
pub use guard::Hosts;
use route::boxed;
pub use route::get;
pub use serve::{HTTP1, serve_http1};

/// The limit on open event streams per node.
const STREAMS_MAX: usize = 1_000;
/// The memory budget for large request bodies. Requests wait when it is used up.
const BODIES_BYTES_MAX: u64 = 64 << 20;

/// What an HTTP listener serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Site {
    /// The console and the API under `/v1`.
    Console,
    /// The schema registry's REST API.
    Registry,
}

impl Site {
    /// Returns the name of the site's listener.
    pub fn listener(self) -> &'static str {
        match self {
            Self::Console => WEB_LISTENER,
            Self::Registry => SCHEMA_LISTENER,
        }
    }
}

/// The state shared by all handlers of one listener.
struct Web {
    site: Site,
    service: Arc<Service>,
    hosts: Hosts,
    streams: Arc<Semaphore>,
    bodies: ByteBudget,
    closing: watch::Receiver<bool>,
    downloads: console::Downloads,
    /// Whether other machines can reach the listener without a client certificate.
    is_exposed: bool,
}

/// Serves a site. It accepts connections until `disconnecting` is set, which `closing` implies.
pub async fn serve(
    service: Arc<Service>,
    site: Site,
    socket: TcpListener,
    limits: Arc<ConnectionLimits>,
    certificates: Certificates,
    disconnecting: watch::Receiver<bool>,
    closing: watch::Receiver<bool>,
) {
    let tls = certificates.clients.filter(|_| !service.config.is_plain(site.listener()));
    let hosts = match site {
        Site::Console => Hosts::new(service.config.web_hosts()),
        Site::Registry => Hosts::new(service.config.schema_hosts()).with_any_address(),
    };
    let web = Arc::new(Web {
        site,
        hosts,
        streams: Arc::new(Semaphore::new(STREAMS_MAX)),
        bodies: ByteBudget::new(BODIES_BYTES_MAX),
        closing: closing.clone(),
        downloads: console::Downloads::default(),
        is_exposed: service.config.is_web_exposed(),
        service,
    });
    let sockets = accept_clients(socket, limits, tls, HTTP1);
    let router = match site {
        Site::Console => router(web),
        Site::Registry => schemas::router(web),
    };
    let serve = |(connection, socket)| {
        serve_http1(
            socket,
            Some(connection),
            router.clone(),
            disconnecting.clone(),
            closing.clone(),
        )
    };
    serve_each(sockets, disconnecting.clone(), serve).await;
}

fn router(web: Arc<Web>) -> Router {
    Router::new()
        .merge(api::routes())
        .merge(console::routes(&web))
        .fallback(boxed(http_error::unknown_path))
        .method_not_allowed_fallback(boxed(http_error::unknown_method))
        .layer(middleware::from_fn_with_state(Arc::clone(&web), guard::guard))
        .layer(middleware::from_fn(console::add_prefix))
        .with_state(web)
}
