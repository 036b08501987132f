//! The state shared by a listener's gRPC services. The listener's name selects the addresses in
//! responses, so that its clients can reach them.

use std::convert::identity;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, stream};
use highwater_wire::deletion::WARNING_KEY;
use highwater_wire::v1;
use http::HeaderMap;
use tokio_stream::StreamExt;
use tonic::{Response, Status};

use super::calls::ResponseStream;
use super::status;
use crate::access::Principal;
use crate::config::DEFAULT_LISTENER;
use crate::error::BrokerError;
use crate::net::wait_until_set;
use crate::service::{CallError, NodeId, NodeView, Service};

/// The listener name for admin socket clients that specify a target node in each call.
pub(super) const FORWARDING_LISTENER: &str = "unix:";

/// The most warnings in one response, because clients limit the size of its headers.
const WARNINGS_MAX: usize = 8;

/// One listener's view of [`Service`]. Cheap to clone.
#[derive(Clone)]
pub(super) struct ListenerContext {
    pub(super) service: Arc<Service>,
    listener: Arc<str>,
}

impl ListenerContext {
    pub(super) fn new(service: Arc<Service>, listener: &str) -> Self {
        Self { service, listener: Arc::from(listener) }
    }

    /// Replaces the admin socket, at which nodes have no addresses, with the default listener.
    pub(super) fn with_network_addresses(self) -> Self {
        if self.listener.starts_with("unix:") {
            Self::new(self.service, DEFAULT_LISTENER)
        } else {
            self
        }
    }

    /// Returns a node's address on the listener of the same name, or else on its default listener.
    pub(super) fn node_address(&self, node: &NodeView) -> String {
        if &*self.listener == FORWARDING_LISTENER {
            return highwater_wire::admin_socket::node_address(node.id);
        }
        if self.listener.starts_with("unix:") {
            // Admin socket clients stay on this node, which forwards requests to the others.
            return self.listener.to_string();
        }
        let own = node.listeners.get(&*self.listener);
        own.or_else(|| node.listeners.get(DEFAULT_LISTENER)).cloned().unwrap_or_default()
    }

    /// Like [`Self::node_address`], by id; `None` if the node or its address is unknown.
    pub(super) fn address_of(&self, node: NodeId) -> Option<String> {
        let cluster = self.service.cluster();
        cluster.node_view(node).map(|node| self.node_address(&node)).filter(|text| !text.is_empty())
    }

    /// The status of a failed call.
    pub(super) fn status(&self, error: &CallError) -> Status {
        status::call_status(error, &|node| self.address_of(node))
    }

    /// Converts a result to a gRPC response or status.
    pub(super) fn respond<T>(
        &self,
        outcome: Result<T, impl Into<CallError>>,
    ) -> Result<Response<T>, Status> {
        outcome.map(Response::new).map_err(|error| self.status(&error.into()))
    }

    /// Like [`Self::respond`], with a header for each warning about what a change has destroyed.
    pub(super) fn respond_with_warnings<T>(
        &self,
        outcome: Result<(T, Vec<String>), impl Into<CallError>>,
    ) -> Result<Response<T>, Status> {
        let (message, warnings) = outcome.map_err(|error| self.status(&error.into()))?;
        let mut response = Response::new(message);
        for warning in warnings.iter().take(WARNINGS_MAX) {
            let is_valid = |character: char| matches!(character, ' '..='~');
            let text = warning.replace(|character: char| !is_valid(character), "?");
            let value = text.parse().expect("printable ASCII is valid metadata");
            response.metadata_mut().append(WARNING_KEY, value);
        }
        Ok(response)
    }

    /// Streams the `changes` of the metadata until the node stops, the deadline passes, or the
    /// caller's credential is no longer valid. The stream fails if the node is cut off.
    pub(super) fn watch_response<T: Send + 'static>(
        self,
        caller: Principal,
        deadline: Option<Duration>,
        changes: impl Stream<Item = T> + Send + 'static,
    ) -> Response<ResponseStream<T>> {
        let ended = async move {
            let cluster = self.service.cluster();
            let mut stopping = cluster.watch_stopping();
            let failure = tokio::select! {
                () = wait_until_set(&mut stopping) => None,
                () = expired(deadline) => None,
                () = self.service.authorizer().access_revoked(&caller) => None,
                error = cluster.wait_until_cut_off() => Some(Err(self.status(&error.into()))),
            };
            stream::iter([failure, None])
        };
        let changes = changes.map(|change| Some(Ok(change))).chain(stream::iter([None]));
        Response::new(Box::pin(changes.merge(ended.flatten_stream()).map_while(identity)))
    }

    /// Like [`Self::detail`], for an error that may come from another node.
    pub(super) fn call_detail(&self, error: &CallError) -> v1::ErrorDetail {
        match error {
            CallError::Local(error) => self.detail(error),
            CallError::Remote { reason, message, metadata } => {
                status::remote_detail(*reason, message, metadata.clone())
            }
        }
    }

    /// Converts the error of a single item in a stream.
    pub(super) fn detail(&self, error: &BrokerError) -> v1::ErrorDetail {
        status::detail(error, &|node| self.address_of(node))
    }
}

/// Parses `grpc-timeout`. [`super::serve`] enforces it for unary calls; streams enforce it
/// themselves.
pub(super) fn deadline(headers: &HeaderMap) -> Option<Duration> {
    let text = headers.get("grpc-timeout")?.to_str().ok()?;
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    // The protocol allows eight digits.
    let amount = digits.parse::<u64>().ok().filter(|_| digits.len() <= 8)?;
    match unit {
        "H" => Some(Duration::from_secs(amount.saturating_mul(3_600))),
        "M" => Some(Duration::from_secs(amount.saturating_mul(60))),
        "S" => Some(Duration::from_secs(amount)),
        "m" => Some(Duration::from_millis(amount)),
        "u" => Some(Duration::from_micros(amount)),
        "n" => Some(Duration::from_nanos(amount)),
        _ => None,
    }
}

/// The status that ends a stream whose caller lost a permission or credential. It is retriable: the
/// new call is authorized afresh.
pub(super) fn permissions_changed() -> Status {
    Status::unavailable("the caller's credentials or permissions have changed; retry the call")
}

/// Completes when the deadline has passed; never without one.
pub(super) async fn expired(deadline: Option<Duration>) {
    match deadline {
        Some(deadline) => tokio::time::sleep(deadline).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deadline_parses_every_unit_and_ignores_invalid_values() {
        let name = http::HeaderName::from_static("grpc-timeout");
        let read = |text: &'static str| {
            deadline(&HeaderMap::from_iter([(name.clone(), text.parse().unwrap())]))
        };
        assert_eq!(read("2H"), Some(Duration::from_secs(7_200)));
        assert_eq!(read("3M"), Some(Duration::from_secs(180)));
        assert_eq!(read("4S"), Some(Duration::from_secs(4)));
        assert_eq!(read("5m"), Some(Duration::from_millis(5)));
        assert_eq!(read("6u"), Some(Duration::from_micros(6)));
        assert_eq!(read("7n"), Some(Duration::from_nanos(7)));
        for nonsense in ["", "S", "5", "123456789S", "-1S", "5x"] {
            assert_eq!(read(nonsense), None, "{nonsense}");
        }
        assert_eq!(deadline(&HeaderMap::new()), None);
    }
}
