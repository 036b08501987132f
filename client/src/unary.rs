//! Unary calls that any node can serve, with failover and retries.
//!
//! A request's type selects its method. The messages' types are then erased, so that the retry loop
//! and tonic's call machinery are compiled once.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_transport::any_message::{AnyMessage, RawCodec};
pub(crate) use highwater_wire::Unary;
use highwater_wire::deletion::WARNING_KEY;
use highwater_wire::isolation::Isolation;
use prost::Message;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::AsciiMetadataValue;
use tonic::{Request, Response, Status};

use crate::admin::Admin;
use crate::config::Backoff;
use crate::connections::{BrokerWait, GuardedChannel, MESSAGE_BYTES_MAX, MayWaitForPeers};
use crate::error::{AdminError, Refusal};
use crate::metadata::{NodeOrder, with_timeout};

/// Whether a call may be retried when its outcome is unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RetryMode {
    /// The call is read-only or idempotent.
    #[default]
    Always,
    /// The call is retried only if it certainly had no effect.
    IfNotApplied,
}

/// How a call is sent and retried.
#[derive(Default)]
pub(crate) struct CallOptions<'a> {
    pub(crate) retry_mode: RetryMode,
    /// The limit for all attempts together, instead of the client's request timeout.
    pub(crate) timeout: Option<Duration>,
    /// A longer limit for an attempt that has begun within `timeout`.
    pub(crate) attempt_timeout: Option<Duration>,
    /// Whether one attempt may take all of that time, even though the call can be retried.
    pub(crate) is_slow: bool,
    /// Whether to start with the second node, because the first is being asked already.
    pub(crate) is_hedge: bool,
    pub(crate) isolation: Isolation,
    /// How long the request asks the broker to wait.
    pub(crate) wait_max: Duration,
    pub(crate) header: Option<(&'static str, AsciiMetadataValue)>,
    /// Counts each attempt before it is sent.
    pub(crate) attempts: Option<&'a AtomicU32>,
    /// A retriable reason that ends this call.
    pub(crate) final_reason: Option<&'static str>,
}

impl CallOptions<'_> {
    /// Returns the options of a call on which one node may spend all of `timeout`.
    pub(crate) fn waiting(timeout: Duration) -> Self {
        let retry_mode = RetryMode::IfNotApplied;
        Self { retry_mode, timeout: Some(timeout), wait_max: timeout, ..Self::default() }
    }
}

impl Admin {
    /// Calls the gRPC method of this request, within the client's request timeout.
    #[doc(hidden)]
    pub async fn call<R: Unary>(
        &self,
        retry_mode: RetryMode,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let options = CallOptions { retry_mode, ..CallOptions::default() };
        Ok(self.call_with(options, request).await?.into_inner())
    }

    /// Makes an idempotent call within `timeout`.
    pub(crate) async fn call_with_timeout<R: Unary>(
        &self,
        timeout: Duration,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let options = CallOptions { timeout: Some(timeout), ..CallOptions::default() };
        Ok(self.call_with(options, request).await?.into_inner())
    }

    /// Makes a call on which one node may spend the whole request timeout.
    pub(crate) async fn call_waiting<R: Unary>(
        &self,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let options = CallOptions::waiting(self.client.shared.config.request_timeout);
        Ok(self.call_with(options, request).await?.into_inner())
    }

    /// Makes a read-only call that takes long if any node is slow. One node may spend the whole
    /// request timeout on it, but after a quarter of that, a second one is asked too.
    pub(crate) async fn call_hedged<R: Unary>(
        &self,
        request: R,
    ) -> Result<R::Response, AdminError> {
        let timeout = self.client.shared.config.request_timeout;
        let call = |timeout, is_hedge| {
            let timeout = Some(timeout);
            let options = CallOptions { timeout, is_slow: true, is_hedge, ..Default::default() };
            self.call_with(options, request.clone())
        };
        let hedge = async {
            tokio::time::sleep(timeout / 4).await;
            call(timeout - timeout / 4, true).await
        };
        tokio::select! {
            response = call(timeout, false) => response.map(Response::into_inner),
            Ok(response) = hedge => Ok(response.into_inner()),
        }
    }

    /// Makes a call, and returns the response with its headers.
    pub(crate) async fn call_with<R: Unary>(
        &self,
        options: CallOptions<'_>,
        request: R,
    ) -> Result<Response<R::Response>, AdminError> {
        let message = || AnyMessage::new(request.clone());
        decode(self.call_any_node(options, R::PATH, &message).await?)
    }

    /// Tries a call on each node in turn, with backoff between rounds, until it succeeds, cannot be
    /// retried or times out.
    async fn call_any_node(
        &self,
        options: CallOptions<'_>,
        path: &'static str,
        message: &(dyn Fn() -> AnyMessage + Sync),
    ) -> Result<Response<Bytes>, AdminError> {
        let shared = &self.client.shared;
        let call_timeout = options.timeout.unwrap_or(shared.config.request_timeout);
        let deadline = shared.env.now() + call_timeout;
        let mut backoff = Backoff::default();
        let mut last_error = None;
        loop {
            let mut candidates = shared.metadata.candidates(NodeOrder::Sticky);
            if options.is_hedge && !candidates.is_empty() {
                candidates.rotate_left(1);
            }
            let node_count = u32::try_from(candidates.len()).unwrap_or(u32::MAX).max(1);
            for address in candidates {
                let remaining = deadline.saturating_duration_since(shared.env.now());
                // If the call can be retried, limit this attempt so that an unresponsive node
                // leaves time to try the others.
                let attempt_timeout = match options.retry_mode {
                    RetryMode::Always if !options.is_slow => remaining / node_count.min(2),
                    RetryMode::Always | RetryMode::IfNotApplied => remaining,
                };
                let mut request = Request::new(message());
                request.extensions_mut().insert(BrokerWait(options.wait_max));
                if let Some((name, value)) = &options.header {
                    request.metadata_mut().insert(*name, value.clone());
                }
                let attempt = async {
                    let deadline = shared.env.now() + attempt_timeout;
                    let channel = shared.connections.channel(&address, deadline).await?;
                    if let Some(attempts) = options.attempts {
                        attempts.fetch_add(1, Ordering::Relaxed);
                    }
                    let deadline =
                        options.attempt_timeout.map_or(deadline, |it| shared.env.now() + it);
                    let timeout = deadline.saturating_duration_since(shared.env.now());
                    let channel = channel.with_isolation(options.isolation);
                    send(channel, path, request, timeout).await.map_err(|mut refusal| {
                        if !refusal.is_broker_response() && shared.env.now() >= deadline {
                            // Report the caller's timeout, not the part that this attempt had left.
                            refusal.message = format!("no response within {call_timeout:?}");
                        }
                        refusal
                    })
                };
                let refusal = match attempt.await {
                    Ok(response) => {
                        shared.metadata.record_reachability(&address, true);
                        log_warnings(path, &response);
                        return Ok(response);
                    }
                    Err(refusal) => refusal,
                };
                shared.metadata.record_reachability(&address, refusal.is_broker_response());
                let is_final = options.final_reason == Some(refusal.reason());
                if is_final || !should_retry(&refusal, options.retry_mode) {
                    return Err(AdminError::Refused(refusal));
                }
                last_error = Some(refusal.explained_by(last_error));
                if shared.env.now() >= deadline {
                    break;
                }
            }
            let next = backoff.record_failure(&shared.config.retry, &shared.env);
            if next >= deadline {
                let no_address = || Refusal::connection("no broker address is known");
                return Err(AdminError::Refused(last_error.unwrap_or_else(no_address)));
            }
            tokio::time::sleep_until(next).await;
        }
    }
}

/// Logs what the broker reports that a change has destroyed.
fn log_warnings(method: &str, response: &Response<Bytes>) {
    let warnings = response.metadata().get_all(WARNING_KEY);
    for warning in warnings.iter().filter_map(|value| value.to_str().ok()) {
        tracing::warn!(method, "{warning}");
    }
}

fn should_retry(refusal: &Refusal, retry_mode: RetryMode) -> bool {
    refusal.is_retriable() && (retry_mode == RetryMode::Always || !refusal.may_have_been_written())
}

/// Makes one attempt. The broker also receives the timeout.
pub(crate) async fn send(
    channel: GuardedChannel,
    path: &'static str,
    mut request: Request<AnyMessage>,
    timeout: Duration,
) -> Result<Response<Bytes>, Refusal> {
    request.set_timeout(timeout);
    request.extensions_mut().insert(MayWaitForPeers);
    let mut grpc = Grpc::new(channel).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let call = async {
        let ready = grpc.ready().await;
        ready.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
        // Wrapped, because `with_timeout` drops the headers.
        grpc.unary(request, PathAndQuery::from_static(path), RawCodec).await.map(Response::new)
    };
    with_timeout(timeout, call).await
}

pub(crate) fn decode<M: Message + Default>(
    mut response: Response<Bytes>,
) -> Result<Response<M>, AdminError> {
    match M::decode(std::mem::take(response.get_mut())) {
        Ok(message) => Ok(response.map(|_| message)),
        Err(error) => {
            Err(AdminError::Refused(Refusal::from_status(&Status::internal(error.to_string()))))
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;
    use crate::error::reason;

    #[test]
    fn change_with_an_unknown_outcome_is_not_retried() {
        let unknown = Refusal::connection("broken");
        let certain = Refusal::local(reason::NOT_READY, Code::Unavailable, "starting");
        let never = Refusal::local(reason::TOPIC_EXISTS, Code::AlreadyExists, "there");
        assert!(should_retry(&unknown, RetryMode::Always));
        assert!(!should_retry(&unknown, RetryMode::IfNotApplied));
        assert!(should_retry(&certain, RetryMode::IfNotApplied));
        assert!(!should_retry(&never, RetryMode::Always));
    }
}
