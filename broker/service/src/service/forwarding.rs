//! Forwards a request about a group or a backup to the one node that can serve it.
//!
//! If that fails, the caller gets the redirect to that node. Clients follow it, so they also work
//! when only they can reach it.

use std::time::Duration;

use futures::FutureExt;
use highwater_wire::internal::ForwardedRequest;
use highwater_wire::internal::forwarded_request::Call;
use prost::Message;

use super::error::CallError;
use crate::cluster::Node;
use crate::cluster::forwarding::{Forward, RetryMode};
use crate::cluster::peer::{PeerCalls, PeerError};
use crate::error::Reason;

/// How long a request waits for an election. After that, its caller decides whether to retry.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(5);

/// How one request is forwarded.
pub(super) struct Forwarding<'a> {
    node: &'a Node,
    mode: RetryMode,
    timeout: Duration,
}

impl<'a> Forwarding<'a> {
    /// Forwards a request that is harmless to repeat, for a caller with this timeout.
    pub(super) fn repeatable(node: &'a Node, timeout: Option<Duration>) -> Self {
        let timeout = timeout.map_or(ELECTION_WAIT_MAX, |it| it.min(ELECTION_WAIT_MAX));
        Self { node, mode: RetryMode::Read("the leader"), timeout }
    }

    /// Forwards a request whose repetition would have another result.
    pub(super) fn at_most_once(node: &'a Node) -> Self {
        Self { mode: RetryMode::AtMostOnce, ..Self::repeatable(node, None) }
    }

    /// Like [`Self::run`], for a request of `ForwardingService`.
    pub(super) async fn call<T, E, Local>(
        self,
        call: Call,
        local: impl Fn() -> Local,
    ) -> Result<T, CallError>
    where
        T: Message + Default + 'static,
        E: Into<CallError>,
        Local: Future<Output = Result<T, E>>,
    {
        self.run(local, |calls, to| forward_call(calls, to.to_owned(), call.clone()).boxed()).await
    }

    /// Like [`Node::call_leader`], but returns the redirect if the leader cannot be reached.
    pub(super) async fn run<T, E: Into<CallError>, Local: Future<Output = Result<T, E>>>(
        self,
        local: impl Fn() -> Local,
        forward: impl Forward<T>,
    ) -> Result<T, CallError> {
        let Self { node, mode, timeout } = self;
        match node.call_leader(mode, Some(node.deadline(Some(timeout))), &local, forward).await {
            Err(error) if has_missed_leader(&error) => {}
            outcome => return outcome,
        }
        local().await.map_err(Into::into)
    }
}

fn has_missed_leader(error: &CallError) -> bool {
    matches!(error.reason(), Reason::NotLeader | Reason::NotCoordinator | Reason::NotReady)
}

/// Makes one call of `ForwardingService`, and decodes its response.
pub(super) async fn forward_call<T: Message + Default>(
    calls: &dyn PeerCalls,
    address: String,
    call: Call,
) -> Result<T, PeerError> {
    let response = calls.forward_call(&address, ForwardedRequest { call: Some(call) }).await?;
    T::decode(&response.message[..])
        .map_err(|error| PeerError::Unreachable { address, why: error.to_string() })
}
