//! Routing helpers that erase the types of handlers.
//!
//! axum instantiates about a hundred functions per handler type. With 35 types, that added seconds
//! to every build of the broker.

use std::sync::Arc;

use axum::extract::Request;
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{self, MethodFilter, MethodRouter};
use futures::future::BoxFuture;

/// The future type of axum's handlers.
type ResponseFuture = BoxFuture<'static, Response>;

/// A type-erased handler.
#[derive(Clone)]
pub(super) struct Boxed<S>(Arc<dyn Fn(Request, S) -> ResponseFuture + Send + Sync>);

impl<S: Clone + 'static> Handler<(), S> for Boxed<S> {
    type Future = ResponseFuture;

    fn call(self, request: Request, state: S) -> ResponseFuture {
        (self.0)(request, state)
    }
}

/// Erases the type of `handler`.
pub(super) fn boxed<H, T, S>(handler: H) -> Boxed<S>
where
    H: Handler<T, S, Future = ResponseFuture>,
{
    Boxed(Arc::new(move |request, state| handler.clone().call(request, state)))
}

/// Routes GET and HEAD requests to `handler`.
pub fn get<H, T, S>(handler: H) -> MethodRouter<S>
where
    H: Handler<T, S, Future = ResponseFuture>,
    S: Clone + Send + Sync + 'static,
{
    routing::get(boxed(handler))
}

/// Routes POST requests to `handler`.
pub(super) fn post<H, T, S>(handler: H) -> MethodRouter<S>
where
    H: Handler<T, S, Future = ResponseFuture>,
    S: Clone + Send + Sync + 'static,
{
    routing::post(boxed(handler))
}

/// Routes the requests that `methods` selects to `handler`.
pub(super) fn on<H, T, S>(methods: MethodFilter, handler: H) -> MethodRouter<S>
where
    H: Handler<T, S, Future = ResponseFuture>,
    S: Clone + Send + Sync + 'static,
{
    routing::on(methods, boxed(handler))
}
