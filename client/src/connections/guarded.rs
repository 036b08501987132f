//! A gRPC channel guarded by a circuit breaker.
//!
//! A call counts as finished when its response headers arrive, which for a stream is when it opens.
//! An error from a broker does not count as a connection failure, but a non-gRPC response does.
//! Such a response comes from a proxy, and its body must not be decoded as a message.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::future::BoxFuture;
use highwater_wire::admin_socket::TARGET_NODE_KEY;
use highwater_wire::isolation::{self, Isolation};
use highwater_wire::responder::{EXPECTED_CLUSTER_HEADER, FORWARDER_HEADER};
use highwater_wire::{client_id, transaction};
use tonic::Code;
use tonic::body::Body;
use tonic::codegen::{Service, StdError, http};
use tonic::transport::Channel;
use tonic_types::{ErrorDetails, StatusExt};

use super::routes::{Routes, responder_of};
use crate::breaker::{BreakerState, CallOutcome, CircuitBreaker, Permit};
use crate::credentials::AuthHeader;
use crate::env::Env;
use crate::error::{Refusal, reason};

/// A request extension with the time that the broker may deliberately wait before it responds, as
/// in a long poll. This time does not count towards a slow call.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BrokerWait(pub(crate) Duration);

/// A request extension for a call that the broker may hold while it waits for another node, such as
/// a partition's missing leader. If it is slow, it says nothing about the broker.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MayWaitForPeers;

/// A call that only tests a route. It bypasses the circuit breaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Probe {
    /// It carries no credentials, because the address may lead to another cluster.
    Anonymous,
    Authenticated,
}

/// A channel that checks a circuit breaker before each call, and adds the credentials.
#[derive(Clone, Debug)]
pub(crate) struct GuardedChannel {
    address: Arc<str>,
    channel: Channel,
    breaker: Arc<CircuitBreaker>,
    env: Env,
    /// The credentials sent with each call.
    authorization: Option<AuthHeader>,
    /// The client ID sent with each call.
    client_id: Option<http::HeaderValue>,
    /// The name of the transaction in which the channel's produce stream publishes.
    transaction: Option<http::HeaderValue>,
    isolation: Isolation,
    /// The node that each call is forwarded to, by the admin socket or at a forwarded address.
    target_node: Option<u64>,
    /// Fails the calls that another node has served.
    expected_node: Option<u64>,
    probe: Option<Probe>,
    /// Whether calls neither wait for the breaker nor count towards it.
    bypasses_breaker: bool,
    /// Learns from each call's outcome. `None` on the admin socket, which reaches every node.
    routes: Option<Arc<Routes>>,
    /// Set when the pool must replace the connection: its background task has ended, or it leads to
    /// a node that cannot forward its calls.
    is_closed: Arc<AtomicBool>,
}

/// A call in flight. If it is cancelled, it counts as a failure only if it was already slow.
struct Call {
    /// `None` if the call bypasses the breaker.
    permit: Option<Permit>,
    is_finished: bool,
    guarded: GuardedChannel,
    started: tokio::time::Instant,
    wait: Duration,
    may_wait_for_peers: bool,
}

impl GuardedChannel {
    pub(crate) fn new(
        address: &Arc<str>,
        channel: Channel,
        breaker: Arc<CircuitBreaker>,
        env: Env,
    ) -> Self {
        let (address, is_closed) = (Arc::clone(address), Arc::default());
        Self {
            address,
            channel,
            breaker,
            env,
            authorization: None,
            client_id: None,
            transaction: None,
            isolation: Isolation::default(),
            target_node: None,
            expected_node: None,
            probe: None,
            bypasses_breaker: false,
            routes: None,
            is_closed,
        }
    }

    /// Sets the credentials sent with each call.
    pub(crate) fn with_authorization(self, authorization: Option<AuthHeader>) -> Self {
        Self { authorization, ..self }
    }

    /// Sets the client ID sent with each call. An empty one is not sent.
    pub(crate) fn with_client_id(self, id: &str) -> Self {
        let value = http::HeaderValue::try_from(client_id::encode(id)).ok();
        Self { client_id: value.filter(|value| !value.is_empty()), ..self }
    }

    /// Sets the transaction's name that is sent with each call.
    pub(crate) fn with_transaction(self, name: &str) -> Self {
        Self { transaction: http::HeaderValue::try_from(transaction::encode(name)).ok(), ..self }
    }

    /// Sets the isolation level of reads.
    pub(crate) fn with_isolation(self, isolation: Isolation) -> Self {
        Self { isolation, ..self }
    }

    /// Makes calls fail if another node serves them, as can happen behind a load balancer.
    pub(crate) fn with_expected_node(self, node: u64) -> Self {
        Self { expected_node: Some(node), ..self }
    }

    pub(super) fn into_probe(self, probe: Probe) -> Self {
        let authorization = self.authorization.filter(|_| probe == Probe::Authenticated);
        Self { probe: Some(probe), authorization, bypasses_breaker: true, ..self }
    }

    /// For a call that tests whether the broker responds, whatever became of earlier calls.
    pub(crate) fn bypassing_breaker(self) -> Self {
        Self { bypasses_breaker: true, ..self }
    }

    /// Sets the node that calls are forwarded to.
    pub(crate) fn with_target_node(self, target_node: Option<u64>) -> Self {
        Self { target_node, ..self }
    }

    /// Sets the routes that learn which node responds at this address.
    pub(crate) fn with_routes(self, routes: Option<Arc<Routes>>) -> Self {
        Self { routes, ..self }
    }

    pub(crate) fn state(&self) -> BreakerState {
        self.breaker.state()
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    fn expected_cluster(&self) -> Option<http::HeaderValue> {
        let routes = self.routes.as_ref()?;
        match self.probe {
            Some(Probe::Anonymous) => routes.cluster(),
            Some(Probe::Authenticated) => {
                routes.expected_cluster(&self.address).or_else(|| routes.cluster())
            }
            None => routes.expected_cluster(&self.address),
        }
    }

    /// Returns the error for a response at a forwarded address that shows that the route does not
    /// work. Other errors of the entry, such as those for credentials, are the caller's.
    fn forwarding_failure(&self, headers: &http::HeaderMap) -> Option<StdError> {
        let node = self.target_node.filter(|_| self.routes.is_some())?;
        if responder_of(headers).is_some_and(|(responder, _)| responder == node) {
            return None;
        }
        let cannot_forward = format!(
            "cannot reach {}: the broker there does not forward calls; upgrade it, or use an address of node {node}",
            self.address
        );
        let error: StdError = match tonic::Status::from_header_map(headers) {
            // It has served the call itself.
            None => tonic::Status::unavailable(cannot_forward).into(),
            Some(status) if Refusal::from_status(&status).reason() == reason::NOT_READY => {
                let text = match headers.contains_key(FORWARDER_HEADER) {
                    true => format!("cannot reach {}: {}", self.address, status.message()),
                    false => cannot_forward,
                };
                // This type marks a call that had no effect.
                Box::new(tonic::ConnectError(text.into()))
            }
            Some(_) => return None,
        };
        // A load balancer may give the next connection to another node.
        self.is_closed.store(true, Ordering::Release);
        Some(error)
    }

    /// Learns from a broker's response. Fails if it came from another node than the expected one.
    fn observe(&self, headers: &http::HeaderMap, has_asked: bool) -> Result<(), StdError> {
        let Some(routes) = &self.routes else { return Ok(()) };
        routes.record_response(&self.address, headers, has_asked);
        let Some((responder, _)) = responder_of(headers) else { return Ok(()) };
        if self.target_node.is_some()
            && self.probe.is_none()
            && headers.contains_key(FORWARDER_HEADER)
        {
            routes.report_forwarding(&self.address);
        }
        match self.expected_node.filter(|node| *node != responder) {
            Some(node) => {
                let text =
                    format!("{} leads to node {responder}, not to node {node}", self.address);
                Err(tonic::Status::unavailable(text).into())
            }
            None => Ok(()),
        }
    }

    /// Builds the error for a call that the breaker blocks.
    fn circuit_open_status(&self) -> tonic::Status {
        let text = format!(
            "calls to {} are suspended after repeated failures: its circuit breaker is {}",
            self.address,
            self.state()
        );
        let details = ErrorDetails::with_error_info(reason::CIRCUIT_OPEN, "client", []);
        tonic::Status::with_error_details(Code::Unavailable, text, details)
    }
}

impl Call {
    /// Returns the elapsed time, excluding the wait that the request asked for.
    fn elapsed(&self, now: tokio::time::Instant) -> Duration {
        now.saturating_duration_since(self.started).saturating_sub(self.wait)
    }

    fn finish(&mut self, failed: bool) {
        if std::mem::replace(&mut self.is_finished, true) {
            return;
        }
        if failed && let Some(routes) = &self.guarded.routes {
            routes.record_failure(&self.guarded.address);
        }
        let Some(permit) = self.permit.take() else { return };
        let now = self.guarded.env.now();
        if self.may_wait_for_peers && self.guarded.breaker.is_slow(self.elapsed(now)) {
            return;
        }
        let before = self.guarded.state();
        let call_outcome = if failed { CallOutcome::Failure } else { CallOutcome::Success };
        permit.finish(call_outcome, self.elapsed(now), now);
        let (address, after) = (&self.guarded.address, self.guarded.state());
        if before != after {
            match after {
                BreakerState::Open => {
                    tracing::warn!(%address, "calls keep failing: circuit breaker open")
                }
                _ => tracing::info!(%address, state = %after, "circuit breaker changed state"),
            }
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let elapsed = self.elapsed(self.guarded.env.now());
        if self.guarded.breaker.is_slow(elapsed) {
            self.finish(true);
        }
    }
}

/// Returns whether the status reports an unreachable service, without the error details that a
/// broker would attach.
fn is_transport_failure(headers: &http::HeaderMap) -> bool {
    let code = headers.get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
    matches!(code, Some(Code::Unavailable | Code::Unknown | Code::Cancelled))
        && !headers.contains_key("grpc-status-details-bin")
}

/// Maps a non-gRPC response to a status, following gRPC's `http-grpc-status-mapping.md`. Returns
/// `None` for a gRPC response.
fn from_proxy(address: &str, response: &http::Response<Body>) -> Option<tonic::Status> {
    let (status, headers) = (response.status(), response.headers());
    let content_type = headers.get(http::header::CONTENT_TYPE).map(http::HeaderValue::as_bytes);
    let is_grpc = content_type.is_some_and(|value| value.starts_with(b"application/grpc"));
    if headers.contains_key("grpc-status") || (status == http::StatusCode::OK && is_grpc) {
        return None;
    }
    let code = match status.as_u16() {
        400 => Code::Internal,
        401 => Code::Unauthenticated,
        403 => Code::PermissionDenied,
        404 => Code::Unimplemented,
        429 | 502 | 503 | 504 => Code::Unavailable,
        _ => Code::Unknown,
    };
    let content_type = String::from_utf8_lossy(content_type.unwrap_or(b"(none)")).into_owned();
    let text = format!(
        "{address} returned HTTP {status} with content type {content_type} instead of gRPC; check for a proxy or another service at this address"
    );
    Some(tonic::Status::new(code, text))
}

impl Service<http::Request<Body>> for GuardedChannel {
    type Response = http::Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Self::Response, Self::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        // An error here means that the task has ended. Connection failures surface in calls
        // instead.
        let ended = |error: tonic::transport::Error| {
            self.is_closed.store(true, Ordering::Release);
            error.into()
        };
        self.channel.poll_ready(context).map_err(ended)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let started = self.env.now();
        let permit = (!self.bypasses_breaker).then(|| self.breaker.try_permit(started));
        let Ok(permit) = permit.transpose() else {
            let status = self.circuit_open_status();
            return Box::pin(async move { Err(status.into()) });
        };
        let wait = request.extensions().get().map_or(Duration::ZERO, |BrokerWait(wait)| *wait);
        let may_wait_for_peers = request.extensions().get::<MayWaitForPeers>().is_some();
        let guarded = self.clone();
        let mut call =
            Call { permit, is_finished: false, guarded, started, wait, may_wait_for_peers };
        if let Some(authorization) = &self.authorization {
            request
                .headers_mut()
                .insert(http::header::AUTHORIZATION, authorization.header(started));
        }
        if let Some(id) = &self.client_id {
            request.headers_mut().insert(client_id::HEADER, id.clone());
        }
        if let Some(name) = &self.transaction {
            request.headers_mut().insert(transaction::HEADER, name.clone());
        }
        if self.isolation != Isolation::default() {
            let value = http::HeaderValue::from_static(self.isolation.header_value());
            request.headers_mut().insert(isolation::HEADER, value);
        }
        if let Some(node) = self.target_node {
            request.headers_mut().insert(TARGET_NODE_KEY, node.into());
        }
        let expected_cluster = self.expected_cluster();
        // Older brokers do not identify themselves to an anonymous probe.
        let has_asked = expected_cluster.is_some() && self.probe != Some(Probe::Anonymous);
        if let Some(cluster) = expected_cluster {
            request.headers_mut().insert(EXPECTED_CLUSTER_HEADER, cluster);
        }
        let response = self.channel.call(request);
        // If the channel's task ended after `poll_ready`, the request could sit in an undrained
        // queue until it times out, so check again. If the task ends after this check, the response
        // future reports it.
        let mut now = Context::from_waker(Waker::noop());
        if let Poll::Ready(Err(ended)) = self.poll_ready(&mut now) {
            call.finish(true);
            return Box::pin(async move { Err(ended) });
        }
        Box::pin(async move {
            let response = response.await.inspect_err(|_| call.finish(true))?;
            let proxy = from_proxy(&call.guarded.address, &response).map(StdError::from);
            if let Some(error) =
                proxy.or_else(|| call.guarded.forwarding_failure(response.headers()))
            {
                call.finish(true);
                return Err(error);
            }
            let failed = is_transport_failure(response.headers());
            call.finish(failed);
            if !failed {
                call.guarded.observe(response.headers(), has_asked)?;
            }
            Ok(response)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::runtime::Handle;
    use tonic::transport::Endpoint;

    use super::*;
    use crate::breaker::BreakerPolicy;
    use crate::tasks::Task;

    #[tokio::test(start_paused = true)]
    async fn slow_calls_open_the_breaker_unless_they_may_wait_for_another_node() {
        for (may_wait_for_peers, expected) in
            [(true, BreakerState::Closed), (false, BreakerState::Open)]
        {
            let (env, policy) =
                (Env::new(Handle::current(), Some(1)), BreakerPolicy::for_connections());
            let breaker = Arc::new(CircuitBreaker::new(policy, env.now()));
            let channel = Endpoint::from_static("http://127.0.0.1:1").connect_lazy();
            let guarded = GuardedChannel::new(&"127.0.0.1:1".into(), channel, breaker, env.clone());
            let start = |_| Call {
                permit: guarded.breaker.try_permit(env.now()).ok(),
                is_finished: false,
                guarded: guarded.clone(),
                started: env.now(),
                wait: Duration::ZERO,
                may_wait_for_peers,
            };
            let calls = Vec::from_iter((0..3).map(start));
            tokio::time::advance(Duration::from_secs(2)).await;
            drop(calls);
            assert_eq!(guarded.state(), expected);
        }
    }

    #[tokio::test]
    async fn call_fails_immediately_if_the_channel_task_ended_after_poll_ready() {
        let env = Env::new(Handle::current(), Some(1));
        let endpoint = Endpoint::from_static("http://127.0.0.1:1").executor(env.clone());
        let breaker = Arc::new(CircuitBreaker::new(BreakerPolicy::default(), env.now()));
        let channel = endpoint.connect_lazy();
        let mut guarded = GuardedChannel::new(&"127.0.0.1:1".into(), channel, breaker, env.clone());
        poll_fn(|context| guarded.poll_ready(context)).await.unwrap();
        while env.kill(Task::Connection) > 0 {
            tokio::task::yield_now().await;
        }
        let response = guarded.call(http::Request::new(Body::empty()));
        let response = tokio::time::timeout(Duration::from_secs(10), response).await;
        assert!(response.expect("the call must not hang").is_err());
        assert!(guarded.is_closed());
    }

    #[test]
    fn broker_error_is_not_a_connection_failure() {
        let mut headers = http::HeaderMap::new();
        assert!(!is_transport_failure(&headers), "no status in the headers");
        headers.insert("grpc-status", http::HeaderValue::from_static("5"));
        assert!(!is_transport_failure(&headers));
        headers.insert("grpc-status", http::HeaderValue::from_static("14"));
        assert!(is_transport_failure(&headers), "from a proxy, for example");
        headers.insert("grpc-status-details-bin", http::HeaderValue::from_static("AA"));
        assert!(!is_transport_failure(&headers), "a broker's error, such as NOT_READY");
    }
}
