//! Routes events to handlers by type, as a tower service that layers can wrap.

use std::collections::{HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context as TaskContext, Poll};

use futures::future::BoxFuture;
use tower::Service;
use tower::util::BoxCloneSyncService;

use super::{Outcome, Unhandled};
use crate::client::Client;
use crate::event::{self, Cause, TYPE};
use crate::record::Event;
use crate::schema::SchemaRoutes;

/// The context that a handler receives with each event. Cheap to clone.
#[derive(Debug)]
#[non_exhaustive]
pub struct Context<S> {
    /// The state that all handlers of the worker share.
    pub state: Arc<S>,
    /// The raw event, with its topic, partition, offset and headers.
    pub event: Arc<Event>,
    /// The number of this attempt, starting at 1.
    pub attempt: u32,
    /// The worker's client. In an [exactly-once worker](super::WorkerBuilder::exactly_once), the
    /// producers that it creates publish as part of this attempt, even from another task.
    pub client: Client,
}

impl<S> Clone for Context<S> {
    fn clone(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            event: Arc::clone(&self.event),
            attempt: self.attempt,
            client: self.client.clone(),
        }
    }
}

impl<S> Context<S> {
    pub(super) fn new(state: Arc<S>, event: Arc<Event>, attempt: u32, client: Client) -> Self {
        Self { state, event, attempt, client }
    }
}

/// The handlers as a tower service, which [`WorkerBuilder::layer`](super::WorkerBuilder::layer)
/// wraps.
pub type HandlerService<S> = BoxCloneSyncService<Context<S>, Outcome, Cause>;

type Handler<S> = Box<dyn Fn(Context<S>) -> BoxFuture<'static, Outcome> + Send + Sync>;

/// Handlers by event type.
pub(super) struct Routes<S> {
    handlers: HashMap<String, Handler<S>>,
    schemas: SchemaRoutes,
    /// The types that are skipped without being decoded.
    pub(super) ignored: HashSet<String>,
    pub(super) unhandled: Unhandled,
}

impl<S> Default for Routes<S> {
    fn default() -> Self {
        let (handlers, schemas, ignored, unhandled) = Default::default();
        Self { handlers, schemas, ignored, unhandled }
    }
}

impl<S: Send + Sync + 'static> Routes<S> {
    /// Registers a handler. Returns false if the type already had one.
    pub(super) fn add<E, F, Fut>(&mut self, handler: F) -> bool
    where
        E: event::Event,
        F: Fn(E, Context<S>) -> Fut + Send + Sync + 'static,
        Fut: Future<Output: Into<Outcome>> + Send + 'static,
    {
        let handler: Handler<S> = Box::new(move |context: Context<S>| {
            match context.event.decode::<E>() {
                Ok(event) => {
                    let handling = handler(event, context);
                    Box::pin(async move { handling.await.into() })
                }
                // Retrying cannot fix a decoding error.
                Err(error) => Box::pin(std::future::ready(Outcome::DeadLetter(error.to_string()))),
            }
        });
        if let Some(schema) = E::SCHEMA {
            self.schemas.add(E::event_type(), schema);
        }
        self.handlers.insert(E::event_type(), handler).is_none()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.handlers.len() == self.ignored.len()
    }

    pub(super) fn ignores(&self, event: &Event) -> bool {
        !self.ignored.is_empty()
            && event.attribute(TYPE).is_some_and(|name| self.ignored.contains(&*name))
    }

    /// Returns whether the event is known to have no handler, which may take a schema lookup.
    pub(super) async fn lacks_handler(&self, client: &Client, event: &Event) -> bool {
        if event.attribute(TYPE).is_none() && self.schemas.may_match(event) {
            return Box::pin(self.schemas.event_type_of(client, event)).await == Ok(None);
        }
        !self.accepts(event)
    }

    /// Returns whether the event has a handler, may have one for its schema, or must be
    /// dead-lettered because its envelope is unreadable.
    pub(super) fn accepts(&self, event: &Event) -> bool {
        match event.attribute(TYPE) {
            Some(name) => self.handlers.contains_key(&*name),
            None => event.envelope_error().is_some() || self.schemas.may_match(event),
        }
    }
}

/// The innermost service.
pub(super) struct Router<S> {
    pub(super) routes: Arc<Routes<S>>,
}

impl<S> Clone for Router<S> {
    fn clone(&self) -> Self {
        Self { routes: Arc::clone(&self.routes) }
    }
}

impl<S: Send + Sync + 'static> Service<Context<S>> for Router<S> {
    type Response = Outcome;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Outcome, Infallible>>;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, context: Context<S>) -> Self::Future {
        let event = Arc::clone(&context.event);
        let name = event.attribute(TYPE);
        if name.is_none() && self.routes.schemas.may_match(&event) {
            let routes = Arc::clone(&self.routes);
            return Box::pin(async move {
                let found = routes.schemas.event_type_of(&context.client, &context.event).await;
                Ok(match found {
                    Ok(Some(event_type)) => routes.handlers[event_type](context).await,
                    Ok(None) => routes.unhandled.outcome(&context.event),
                    Err(outcome) => outcome,
                })
            });
        }
        match name.and_then(|name| self.routes.handlers.get(&*name)) {
            Some(handler) => {
                let handling = handler(context);
                Box::pin(async move { Ok(handling.await) })
            }
            None => {
                let unhandled = || self.routes.unhandled.outcome(&event);
                let outcome = event.envelope_error().map_or_else(unhandled, Outcome::DeadLetter);
                Box::pin(std::future::ready(Ok(outcome)))
            }
        }
    }
}
