//! Forwards a request about a group or a backup to the one node that can serve it.
//!
//! If that fails, the caller gets the redirect to that node. Clients follow it, so they also work
//! when that node runs an older version, or when only they can reach it.

use std::time::Duration;

use highwater_wire::internal::ForwardedRequest;
use highwater_wire::internal::forwarded_request::Call;
use prost::Message;

use super::error::{CallError, from_leader};
use crate::cluster::Node;
use crate::cluster::forwarding::RetryMode;
use crate::cluster::peer::{PeerCalls, PeerError};
use crate::error::BrokerError;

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
        calls: &dyn PeerCalls,
        call: Call,
        local: impl Fn() -> Local,
    ) -> Result<T, CallError>
    where
        T: Message + Default,
        E: Into<CallError>,
        Local: Future<Output = Result<T, E>>,
    {
        let forward = |address| forward_call(calls, address, call.clone());
        self.run(local, forward).await
    }

    /// Runs `local`. If that redirects to another node, calls `forward` with the node's address.
    pub(super) async fn run<T, E, Local, Forwarded>(
        self,
        local: impl Fn() -> Local,
        forward: impl Fn(String) -> Forwarded,
    ) -> Result<T, CallError>
    where
        E: Into<CallError>,
        Local: Future<Output = Result<T, E>>,
        Forwarded: Future<Output = Result<T, PeerError>>,
    {
        let Self { node, mode, timeout } = self;
        let mut retries = node.retries(mode, Some(node.deadline(Some(timeout))));
        loop {
            let (leader, redirect) = match local().await.map_err(Into::<CallError>::into) {
                Err(
                    redirect @ CallError::Local(
                        BrokerError::NotLeader { leader } | BrokerError::NotCoordinator { leader },
                    ),
                ) => (leader, redirect),
                outcome => return outcome,
            };
            let failure = match leader.filter(|leader| *leader != node.id()) {
                None => BrokerError::NotCoordinator { leader: None }.into(),
                Some(leader) => {
                    match forward(node.internal_address_of(leader)?).await.map_err(from_leader) {
                        Err(error) if is_undecided(&error) => error,
                        outcome => return outcome,
                    }
                }
            };
            match retries.back_off(failure).await {
                Ok(()) => {}
                Err(error) if error.reason() == "OUTCOME_UNKNOWN" => return Err(error),
                Err(_) => return Err(redirect),
            }
        }
    }
}

/// Whether a forwarded request missed the leader, or its response was lost.
fn is_undecided(error: &CallError) -> bool {
    matches!(error.reason(), "NOT_LEADER" | "NOT_COORDINATOR" | "OUTCOME_UNKNOWN")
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
