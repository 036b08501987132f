//! Request and response between services, addressed by name.
//!
//! The cluster routes each request to an instance of the service, so callers need no addresses.
//!
//! ```
//! # #[tokio::main]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! # let dir = tempfile::tempdir()?;
//! # let config = highwater_broker::config::Config::in_process(dir.path());
//! # let broker = highwater_broker::Broker::start(config).await?;
//! # broker.wait_ready().await;
//! # let client = highwater_client::Client::connect(&broker.client_addr().to_string()).await?;
//! use highwater_client::ask::ServiceError;
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Item { name: String }
//!
//! #[derive(Debug, PartialEq, Serialize, Deserialize)]
//! struct Price { cents: u64 }
//!
//! // The service:
//! let responder = client
//!     .service("pricing")
//!     .answer(|item: Item| async move {
//!         match item.name.as_str() {
//!             "tea" => Ok(Price { cents: 250 }),
//!             other => Err(ServiceError::new("UNKNOWN_ITEM", format!("there is no {other}"))),
//!         }
//!     })
//!     .await?;
//!
//! // The caller:
//! let price: Price = client.service("pricing").ask(&Item { name: "tea".into() }).await?;
//! assert_eq!(price, Price { cents: 250 });
//! # responder.close().await?;
//! # broker.stop().await;
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! - A request is handled at most once, unless the caller marks it as
//!   [idempotent](Service::idempotent).
//! - Every request completes within its timeout: with a response, with the handler's error, or with
//!   an error that reports whether the request may have been handled.
//! - If the service has no instances, the request fails immediately.
//! - Requests and responses are not stored. Use a topic for anything that must survive a crash.

mod answers;
mod error;
mod responder;

use std::time::Duration;

use bytes::Bytes;
use highwater_wire::v1;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tonic::Request;

use crate::client::Client;
use crate::config::Backoff;
use crate::connections::{BrokerWait, GuardedChannel, ask_service};
use crate::env::clamp_duration;
use crate::error::{Refusal, reason};
use crate::event::trace_headers;
use crate::metadata::{NodeOrder, with_timeout};
use crate::record::Header;

pub use answers::Answers;
pub use error::{AskError, ServiceError};
pub use responder::Responder;

/// The default timeout of a request.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);
/// The longest timeout that a broker accepts.
const TIMEOUT_MAX: Duration = Duration::from_secs(300);
/// The extra time after a request's timeout that the client waits for the broker's timeout error.
const GRACE: Duration = Duration::from_secs(1);
/// The default number of requests that an instance handles concurrently.
const CONCURRENCY_DEFAULT: u32 = 16;

/// A raw request or response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Payload {
    /// The body.
    pub value: Bytes,
    /// Headers, such as the content type.
    pub headers: Vec<Header>,
}

impl<T: Into<Bytes>> From<T> for Payload {
    fn from(value: T) -> Self {
        Self { value: value.into(), headers: Vec::new() }
    }
}

impl Payload {
    fn json(value: &(impl Serialize + ?Sized)) -> Result<Self, serde_json::Error> {
        let headers = vec![Header::new("content-type", "application/json")];
        Ok(Self { value: serde_json::to_vec(value)?.into(), headers })
    }
}

/// A handle for calling or serving a named service, created by [`Client::service`]. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Service {
    client: Client,
    name: String,
    timeout: Duration,
    is_idempotent: bool,
    concurrency: u32,
}

impl Client {
    /// Returns a handle for calling or serving the service with this name.
    pub fn service(&self, name: impl Into<String>) -> Service {
        Service {
            client: self.clone(),
            name: name.into(),
            timeout: TIMEOUT_DEFAULT,
            is_idempotent: false,
            concurrency: CONCURRENCY_DEFAULT,
        }
    }
}

impl Service {
    /// Sets how long to wait for a response, at most 5 minutes. Default: 5 s.
    pub fn timeout(mut self, time: Duration) -> Self {
        self.timeout = clamp_duration(time).min(TIMEOUT_MAX);
        self
    }

    /// Marks requests as safe to handle twice: if an instance is lost while handling one, the
    /// request is sent to another.
    pub fn idempotent(mut self) -> Self {
        self.is_idempotent = true;
        self
    }

    /// Sets how many requests this process handles concurrently, from 1 to 1,000. Default: 16.
    pub fn concurrency(mut self, requests: u32) -> Self {
        self.concurrency = requests.max(1);
        self
    }

    /// Sends a JSON request to one instance and returns its response.
    pub async fn ask<A: DeserializeOwned>(
        &self,
        request: &(impl Serialize + ?Sized),
    ) -> Result<A, AskError> {
        let request = Payload::json(request).map_err(AskError::not_encoded)?;
        self.decode(&self.ask_raw(request).await?)
    }

    /// Sends a raw request to one instance and returns its response.
    pub async fn ask_raw(&self, payload: impl Into<Payload>) -> Result<Payload, AskError> {
        let payload = payload.into();
        let response = self
            .call(|channel, remaining| {
                let mut request = Request::new(self.build_request(payload.clone(), remaining));
                request.set_timeout(remaining + GRACE);
                request.extensions_mut().insert(BrokerWait(remaining));
                async move { ask_service(channel).ask(request).await }
            })
            .await?;
        into_payload(response)
    }

    /// Sends a JSON request to every current instance and streams the responses. Instances that do
    /// not respond in time are left out.
    pub async fn ask_all<A: DeserializeOwned>(
        &self,
        request: &(impl Serialize + ?Sized),
    ) -> Result<Answers<A>, AskError> {
        let request = Payload::json(request).map_err(AskError::not_encoded)?;
        self.broadcast(request, |service, response| service.decode(&response)).await
    }

    /// Sends a raw request to every current instance and streams the responses.
    pub async fn ask_all_raw(
        &self,
        payload: impl Into<Payload>,
    ) -> Result<Answers<Payload>, AskError> {
        self.broadcast(payload.into(), |_, response| Ok(response)).await
    }

    async fn broadcast<A>(
        &self,
        payload: Payload,
        decode: fn(&Self, Payload) -> Result<A, AskError>,
    ) -> Result<Answers<A>, AskError> {
        let stream = self
            .call(|channel, remaining| {
                let question = Some(self.build_request(payload.clone(), remaining));
                let mut request = Request::new(v1::AskAllRequest { question, answers_max: 0 });
                request.set_timeout(remaining + GRACE);
                async move { ask_service(channel).ask_all(request).await }
            })
            .await?;
        Ok(Answers::new(self.clone(), stream, decode))
    }

    fn build_request(&self, payload: Payload, remaining: Duration) -> v1::AskRequest {
        let headers = payload.headers.into_iter().chain(trace_headers());
        v1::AskRequest {
            service: self.name.clone(),
            value: payload.value,
            headers: headers.map(Into::into).collect(),
            // 0 would mean the default.
            timeout_ms: u32::try_from(remaining.as_millis()).unwrap_or(u32::MAX).max(1),
            idempotent: self.is_idempotent,
        }
    }

    fn decode<A: DeserializeOwned>(&self, response: &Payload) -> Result<A, AskError> {
        serde_json::from_slice(&response.value).map_err(|error| AskError::NotDecoded {
            service: self.name.clone(),
            why: error.to_string(),
        })
    }

    /// Tries each node in turn, for as long as a retry is safe.
    ///
    /// `call` is not an `AsyncFn`, because the compiler cannot prove that the future of an async
    /// closure that borrows the request is `Send`. Requests could then not be made from spawned
    /// tasks.
    async fn call<T, F>(&self, call: impl Fn(GuardedChannel, Duration) -> F) -> Result<T, AskError>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let shared = &self.client.shared;
        let deadline = shared.env.now() + self.timeout;
        let mut backoff = Backoff::default();
        let mut last_error = None;
        loop {
            for address in shared.metadata.candidates(NodeOrder::Sticky) {
                let outcome = match shared.connections.channel(&address, deadline).await {
                    Ok(channel) => {
                        let remaining = deadline.saturating_duration_since(shared.env.now());
                        with_timeout(remaining + GRACE, call(channel, remaining)).await
                    }
                    Err(refusal) => Err(refusal),
                };
                let refusal = match outcome {
                    Ok(response) => {
                        shared.metadata.record_reachability(&address, true);
                        return Ok(response);
                    }
                    Err(refusal) => refusal,
                };
                shared.metadata.record_reachability(&address, refusal.is_broker_response());
                if !self.may_fail_over(&refusal) {
                    return Err(AskError::Refused(refusal));
                }
                last_error = Some(refusal.explained_by(last_error));
                if shared.env.now() >= deadline {
                    break;
                }
            }
            let next = backoff.record_failure(&shared.config.retry, &shared.env);
            if next >= deadline {
                let no_address =
                    || Refusal::connection("no broker address is known").into_not_written();
                return Err(AskError::Refused(last_error.unwrap_or_else(no_address)));
            }
            tokio::time::sleep_until(next).await;
        }
    }

    /// Returns whether the error is specific to the node, and retrying on another is safe.
    fn may_fail_over(&self, refusal: &Refusal) -> bool {
        let is_node_error = !refusal.is_broker_response() || refusal.reason() == reason::NOT_READY;
        is_node_error && (self.is_idempotent || !refusal.may_have_been_written())
    }
}

/// Converts an instance's response into its payload or error.
fn into_payload(response: v1::AskResponse) -> Result<Payload, AskError> {
    match response.answer.and_then(|answer| answer.outcome) {
        Some(v1::answer::Outcome::Reply(v1::Reply { value, headers })) => {
            Ok(Payload { value, headers: headers.into_iter().map(Into::into).collect() })
        }
        Some(v1::answer::Outcome::Error(error)) => Err(AskError::Service(error.into())),
        None => Err(AskError::Refused(Refusal::connection("the response is empty"))),
    }
}
