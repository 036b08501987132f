//! Reaches a coordinator on any node, and retries while it moves.

use std::time::Duration;

use highwater_proto::internal;
use highwater_proto::internal::call_transaction_coordinator_request::Request as PeerRequest;
use highwater_proto::internal::call_transaction_coordinator_response::Response as PeerResponse;
use highwater_proto::transaction::TIMEOUT_MS_DEFAULT;

use super::machine::{MARKER_WAIT_MAX, Request};
use super::wire::{self, required_producer};
use super::{Enlist, Protocol, TRANSACTIONS_TOPIC, Transactions};
use crate::coordinator::Location;
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::Outcome;

/// How long a request is retried before the client gets a retriable error.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(5);
/// Retries use at most this fraction of a caller's timeout. The rest is for the last attempt, which
/// may wait for markers.
const RETRY_SHARE_DIVISOR: u32 = 4;
/// How long to wait for another node, which may have stalled and been replaced.
const FORWARD_TIMEOUT: Duration = MARKER_WAIT_MAX.saturating_mul(3);

impl Transactions {
    /// Returns a handle that stops retrying early enough for a caller with this timeout to receive
    /// the error. Otherwise the caller could not tell an unavailable coordinator from a dead node.
    pub fn within(&self, timeout: Option<Duration>) -> Self {
        let retry_for = timeout.map_or(RETRY_MAX, |it| RETRY_MAX.min(it / RETRY_SHARE_DIVISOR));
        Self { retry_for, ..self.clone() }
    }

    /// Calls the coordinator of `name`. Every request is safe to repeat.
    pub(super) async fn call(
        &self,
        name: &str,
        request: PeerRequest,
    ) -> Result<PeerResponse, BrokerError> {
        self.check_usable(name)?;
        let partition = self.coordinators.partition_for(name).await?;
        self.call_partition(partition, name, request).await
    }

    pub(super) async fn call_partition(
        &self,
        partition: u32,
        name: &str,
        request: PeerRequest,
    ) -> Result<PeerResponse, BrokerError> {
        let is_commit = matches!(&request, PeerRequest::End(end) if end.commit);
        let (name, request) = (name.to_owned(), Some(request));
        let call = internal::CallTransactionCoordinatorRequest { partition, name, request };
        let mut retries = self.coordinators.retries(self.deps.clock.monotonic() + self.retry_for);
        let mut may_have_committed = false;
        loop {
            let error = match self.attempt(&call).await {
                Err(error) if error.is_retriable() => error,
                // A client takes this error to mean "not committed", unless it has repeated the
                // request itself.
                Err(error) if may_have_committed && is_taken_over(&error) => {
                    return Err(unavailable(
                        partition,
                        &"the outcome of an earlier attempt is unknown",
                    ));
                }
                done => return done,
            };
            may_have_committed = is_commit;
            if !retries.back_off().await {
                return Err(match error {
                    BrokerError::Transaction { .. } => error,
                    _ => unavailable(partition, &error),
                });
            }
        }
    }

    async fn attempt(
        &self,
        call: &internal::CallTransactionCoordinatorRequest,
    ) -> Result<PeerResponse, BrokerError> {
        let address = match self.coordinators.locate(call.partition) {
            Ok(Location::Local) => return self.serve(call.clone()).await,
            Ok(Location::Remote(address)) => address,
            Err(error) => return Err(unavailable(call.partition, &error)),
        };
        let forwarded = self.deps.calls.call_transaction_coordinator(&address, call.clone());
        let response = tokio::time::timeout(FORWARD_TIMEOUT, forwarded).await;
        let response =
            response.map_err(|_| unavailable(call.partition, &"it did not respond in time"))?;
        match response.map_err(|error| unavailable(call.partition, &error))?.response {
            Some(PeerResponse::Failure(failure)) => Err(wire::decode_failure(failure)),
            response => response.ok_or_else(|| wire::unexpected(&"nothing")),
        }
    }

    /// Serves a request that another node has authorized and forwarded.
    pub async fn serve_for_node(
        &self,
        call: internal::CallTransactionCoordinatorRequest,
    ) -> Result<internal::CallTransactionCoordinatorResponse, BrokerError> {
        let response = self.serve(call).await.or_else(wire::encode_failure)?;
        Ok(internal::CallTransactionCoordinatorResponse { response: Some(response) })
    }

    async fn serve(
        &self,
        call: internal::CallTransactionCoordinatorRequest,
    ) -> Result<PeerResponse, BrokerError> {
        let described = |transactions| {
            PeerResponse::Described(internal::DescribedTransactions { transactions })
        };
        let request = match call.request {
            Some(PeerRequest::Initialize(begin)) => Request::Initialize {
                timeout_ms: match begin.timeout_ms {
                    0 => TIMEOUT_MS_DEFAULT.min(self.limits.timeout_ms_max),
                    requested => requested,
                },
                current: begin.current.map(TryInto::try_into).transpose()?,
            },
            Some(PeerRequest::Enlist(enlist)) => Request::Enlist {
                producer: required_producer(enlist.producer)?,
                participants: enlist.participants,
                mode: if enlist.verify_only { Enlist::VerifyOnly } else { Enlist::Add },
                metadata_index: enlist.metadata_index,
            },
            Some(PeerRequest::End(end)) => Request::End {
                producer: required_producer(end.producer)?,
                outcome: Outcome::from_is_commit(end.commit),
                protocol: Protocol::Native,
            },
            Some(PeerRequest::Abort(abort)) => Request::Abort {
                producer: abort.producer.map(TryInto::try_into).transpose()?,
                started_at_ms: abort.started_at_ms,
            },
            Some(PeerRequest::Describe(_)) => {
                return Ok(described(vec![self.describe_here(&call.name).await?]));
            }
            Some(PeerRequest::List(list)) => {
                return Ok(described(self.list_partition_here(call.partition, list).await?));
            }
            None => {
                let why = "is missing, or its type is unknown to this broker version".to_owned();
                return Err(BrokerError::InvalidArgument { field: "request".to_owned(), why });
            }
        };
        wire::peer_response(self.call_here(&call.name, request).await?)
    }
}

/// Whether the name belongs to another producer now, whose commits replace the stored outcome.
fn is_taken_over(error: &BrokerError) -> bool {
    let kind = TransactionErrorKind::from_error(error);
    matches!(kind, Some(TransactionErrorKind::Fenced | TransactionErrorKind::Unknown))
}

fn unavailable(partition: u32, cause: &impl std::fmt::Display) -> BrokerError {
    let why = format!(
        "the transaction coordinator (partition {partition} of {TRANSACTIONS_TOPIC}) is not \
         available: {cause}"
    );
    TransactionErrorKind::CoordinatorUnavailable.error(why)
}
