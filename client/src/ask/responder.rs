//! Serves requests to a service.
//!
//! One task keeps a stream open to any node and reconnects when it breaks. Each request runs its
//! handler in a separate task.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_wire::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;
use v1::answer::Outcome;
use v1::serve_request::Message as Outgoing;
use v1::serve_response::Message as Incoming;

use super::{Payload, Service, ServiceError};
use crate::client::Client;
use crate::config::Backoff;
use crate::connections::{StreamSlot, Traffic, ask_service};
use crate::error::{AdminError, Refusal, reason};
use crate::event::{trace_from_headers, within_trace};
use crate::opening::{open_on_any_node, open_with_retries};
use crate::record::Header;
use crate::tasks::Task;

/// The action named in errors: "ADDRESS did not ...".
const REGISTER_ACTION: &str = "register the instance";
/// The broker reports a timeout and cancels the handler. The handler's own timer wins that race
/// only if the broker stalls, and then gives the same reason.
const CANCEL_GRACE: Duration = Duration::from_secs(1);

/// A type-erased request handler.
type Handler =
    Arc<dyn Fn(Payload) -> BoxFuture<'static, Result<Payload, ServiceError>> + Send + Sync>;

/// Notifies the caller of `close` that the responder has stopped.
type CloseReply = oneshot::Sender<()>;

/// A running instance of a service, created by [`Service::answer`].
///
/// If its connection is lost, it reconnects through any node. Dropping it stops it immediately, and
/// requests in progress fail with `RESPONDER_LOST`. [`Responder::close`] finishes them first.
#[derive(Debug)]
pub struct Responder {
    id: String,
    is_connected: Arc<AtomicBool>,
    /// Sending on this channel, or dropping it, stops the background task.
    close_tx: oneshot::Sender<CloseReply>,
}

impl Responder {
    /// Returns the instance's id in the registry.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Returns whether requests can reach this instance. False while it is reconnecting.
    pub fn is_answering(&self) -> bool {
        self.is_connected.load(Ordering::Relaxed)
    }

    /// Stops accepting requests and waits until those in progress have finished.
    pub async fn close(self) -> Result<(), AdminError> {
        let (reply, done) = oneshot::channel();
        _ = self.close_tx.send(reply);
        // This fails only if the task has already died, usually with its runtime.
        done.await.map_err(|_| AdminError::Refused(Refusal::stopped("the responder")))
    }
}

impl Service {
    /// Registers this process as an instance of the service, and serves JSON requests with
    /// `handler`. Returns once the cluster has registered the instance.
    pub async fn answer<Q, A, E, F, Fut>(&self, handler: F) -> Result<Responder, AdminError>
    where
        Q: DeserializeOwned + Send + 'static,
        A: Serialize + Send + 'static,
        E: Into<ServiceError>,
        F: Fn(Q) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<A, E>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        self.answer_raw(move |request| {
            let handler = Arc::clone(&handler);
            async move {
                let invalid = |error: serde_json::Error| {
                    ServiceError::new(
                        "INVALID_QUESTION",
                        format!("cannot decode the request: {error}"),
                    )
                };
                let request = serde_json::from_slice(&request.value).map_err(invalid)?;
                let response = handler(request).await.map_err(Into::into)?;
                Payload::json(&response).map_err(|error| {
                    ServiceError::new(
                        "FAILED",
                        format!("cannot serialize the response as JSON: {error}"),
                    )
                })
            }
        })
        .await
    }

    /// Serves raw requests with `handler`; otherwise like [`Service::answer`].
    pub async fn answer_raw<F, Fut>(&self, handler: F) -> Result<Responder, AdminError>
    where
        F: Fn(Payload) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Payload, ServiceError>> + Send + 'static,
    {
        let shared = &self.client.shared;
        let id = format!("{:032x}", shared.env.random_id());
        let is_connected = Arc::new(AtomicBool::new(true));
        let task = ResponderTask {
            client: self.client.clone(),
            instance: v1::ServiceInstance {
                service: self.name.clone(),
                id: id.clone(),
                ..Default::default()
            },
            requests_max: self.concurrency,
            handler: Arc::new(move |request| Box::pin(handler(request))),
            is_connected: Arc::clone(&is_connected),
        };
        let opening = open_with_retries(shared, REGISTER_ACTION, |address| task.open_at(address));
        let stream = opening.await.map_err(AdminError::Refused)?;
        let (close_tx, close_rx) = oneshot::channel();
        shared.env.spawn(Task::Responder, task.run(stream, close_rx));
        Ok(Responder { id, is_connected, close_tx })
    }
}

/// The state of a responder's background task.
struct ResponderTask {
    client: Client,
    instance: v1::ServiceInstance,
    requests_max: u32,
    handler: Handler,
    is_connected: Arc<AtomicBool>,
}

/// A stream on which a node delivers requests.
struct ServeStream {
    /// The queue of responses, at most one for each request in progress. This is the only strong
    /// sender, so it keeps the stream open. It must be dropped before `handlers`, so that handlers
    /// aborted at the end of the stream cannot respond.
    outgoing: mpsc::UnboundedSender<v1::ServeRequest>,
    incoming: Streaming<v1::ServeResponse>,
    handlers: RunningHandlers,
    _slot: StreamSlot,
}

/// The running handlers. They are aborted when the stream ends, since their responses could not be
/// delivered.
#[derive(Default)]
struct RunningHandlers(HashMap<u64, AbortHandle>);

impl Drop for RunningHandlers {
    fn drop(&mut self) {
        self.0.values().for_each(AbortHandle::abort);
    }
}

/// Sends a response when dropped, even if the handler panicked or was aborted. Otherwise the
/// request would occupy one of the instance's concurrency slots forever.
struct ResponseGuard {
    request_id: u64,
    outgoing: mpsc::WeakUnboundedSender<v1::ServeRequest>,
    outcome: Option<Outcome>,
}

impl ResponseGuard {
    fn respond(mut self, outcome: Outcome) {
        self.outcome = Some(outcome);
    }
}

impl Drop for ResponseGuard {
    fn drop(&mut self) {
        // If the stream has ended, the node itself reports the instance as lost.
        let Some(outgoing) = self.outgoing.upgrade() else { return };
        let stopped = || {
            let why = "the handler panicked or was cancelled";
            Outcome::Error(ServiceError::new("FAILED", why).into())
        };
        let outcome = Some(self.outcome.take().unwrap_or_else(stopped));
        let answer = Some(v1::Answer { outcome });
        _ = outgoing.send(serve_request(Outgoing::Answer(v1::ServeAnswer {
            question_id: self.request_id,
            answer,
        })));
    }
}

fn serve_request(message: Outgoing) -> v1::ServeRequest {
    v1::ServeRequest { message: Some(message) }
}

impl ResponderTask {
    async fn run(self, mut stream: ServeStream, mut close_rx: oneshot::Receiver<CloseReply>) {
        let shared = &self.client.shared;
        loop {
            let error = tokio::select! {
                error = self.serve_stream(&mut stream) => error,
                reply = &mut close_rx => {
                    if let Ok(reply) = reply {
                        // Finish the requests in progress. If the stream breaks meanwhile, do not
                        // reconnect.
                        _ = stream.outgoing.send(serve_request(Outgoing::Leave(v1::ServeLeave {})));
                        self.serve_stream(&mut stream).await;
                        _ = reply.send(());
                    }
                    return;
                }
            };
            self.is_connected.store(false, Ordering::Relaxed);
            drop(stream);
            let service = &self.instance.service;
            tracing::info!(service, %error, "request stream lost; reconnecting");
            let mut backoff = Backoff::default();
            stream = loop {
                let opened = tokio::select! {
                    opened = self.open() => opened,
                    reply = &mut close_rx => {
                        _ = reply.map(|reply| reply.send(()));
                        return;
                    }
                };
                match opened {
                    Ok(stream) => break stream,
                    Err(refusal) => {
                        if backoff.failures() == 0 {
                            tracing::warn!(service, %refusal, "cannot register the responder on any node; retrying");
                        }
                        let next = backoff.record_failure(&shared.config.retry, &shared.env);
                        tokio::time::sleep_until(next).await;
                    }
                }
            };
            self.is_connected.store(true, Ordering::Relaxed);
        }
    }

    /// Serves requests until the stream ends, and returns why it ended.
    async fn serve_stream(&self, stream: &mut ServeStream) -> Refusal {
        loop {
            match stream.incoming.message().await {
                Ok(Some(v1::ServeResponse { message })) => match message {
                    Some(Incoming::Question(question)) => self.spawn_handler(stream, question),
                    Some(Incoming::Withdrawn(v1::Withdrawn { question_id })) => {
                        if let Some(handler) = stream.handlers.0.remove(&question_id) {
                            handler.abort();
                        }
                    }
                    // `None` is a message type from a later version.
                    Some(Incoming::Serving(_)) | None => {}
                },
                Ok(None) => return Refusal::connection("the node closed the stream"),
                Err(status) => return Refusal::from_status(&status),
            }
        }
    }

    fn spawn_handler(&self, stream: &mut ServeStream, request: v1::Question) {
        let v1::Question { id, value, headers, timeout_ms } = request;
        let guard =
            ResponseGuard { request_id: id, outgoing: stream.outgoing.downgrade(), outcome: None };
        let headers: Vec<Header> = headers.into_iter().map(Into::into).collect();
        let trace = trace_from_headers(&headers);
        let handling = (self.handler)(Payload { value, headers });
        let timeout = Duration::from_millis(timeout_ms.into()) + CANCEL_GRACE;
        let task = async move {
            let result = tokio::time::timeout(timeout, within_trace(trace, handling)).await;
            guard.respond(match result {
                Ok(Ok(Payload { value, headers })) => {
                    let headers = headers.into_iter().map(Into::into).collect();
                    Outcome::Reply(v1::Reply { value, headers })
                }
                Ok(Err(error)) => Outcome::Error(error.into()),
                Err(_elapsed) => {
                    let why = "the handler did not finish before the request timed out";
                    Outcome::Error(ServiceError::new(reason::DEADLINE_EXCEEDED, why).into())
                }
            });
        };
        let task = self.client.shared.env.spawn(Task::RequestHandler, task);
        let handlers = &mut stream.handlers.0;
        if handlers.len() >= usize::try_from(self.requests_max).unwrap_or(usize::MAX) {
            handlers.retain(|_, handler| !handler.is_finished());
        }
        handlers.insert(id, task.abort_handle());
    }

    /// Opens a stream to the first node that registers the instance.
    async fn open(&self) -> Result<ServeStream, Refusal> {
        open_on_any_node(&self.client.shared, REGISTER_ACTION, |address| self.open_at(address))
            .await
    }

    async fn open_at(&self, address: Arc<str>) -> Result<ServeStream, Refusal> {
        let connections = &self.client.shared.connections;
        let slot = connections.slot(&address, Traffic::Other).await?;
        let (outgoing, receiver) = mpsc::unbounded_channel();
        let init = v1::ServeInit {
            client: Some(connections.client_info()),
            instance: Some(self.instance.clone()),
            questions_max: self.requests_max,
        };
        _ = outgoing.send(serve_request(Outgoing::Init(init)));
        let requests = UnboundedReceiverStream::new(receiver);
        let response = ask_service(slot.channel.clone()).serve(requests).await;
        let mut incoming = response.map_err(|status| Refusal::from_status(&status))?.into_inner();
        match incoming.message().await.map_err(|status| Refusal::from_status(&status))? {
            Some(v1::ServeResponse { message: Some(Incoming::Serving(_)) }) => {}
            _ => {
                return Err(Refusal::connection(format!(
                    "{address} did not register the instance"
                )));
            }
        }
        Ok(ServeStream { outgoing, incoming, handlers: RunningHandlers::default(), _slot: slot })
    }
}
