//! Reaches a coordinator on any node, and retries while it moves.

use std::time::Duration;

use highwater_wire::internal;
use highwater_wire::internal::call_transaction_coordinator_request::Request as PeerRequest;
use highwater_wire::internal::call_transaction_coordinator_response::Response as PeerResponse;
use highwater_wire::transaction::TIMEOUT_MS_DEFAULT;

use super::machine::Request;
use super::wire::{self, required_producer};
use super::{Enlist, Protocol, TRANSACTIONS_TOPIC, Transactions};
use crate::cluster::forwarding::{ATTEMPT_TIMEOUT, RetryMode, response_lost};
use crate::coordinator::Location;
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::Outcome;

const COORDINATOR: &str = "the transaction coordinator";

impl Transactions {
    /// Returns a handle for a caller with this timeout.
    pub fn within(&self, timeout: Option<Duration>) -> Self {
        Self { caller_timeout: timeout, ..self.clone() }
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
        let mode = if is_commit { RetryMode::IdempotentWrite } else { RetryMode::Read };
        let node = &self.deps.node;
        let mut retries = node.retries(mode(COORDINATOR), Some(node.deadline(self.caller_timeout)));
        let result = retries.run_with_timeout(ATTEMPT_TIMEOUT, || self.attempt(&call, is_commit));
        let result = result.await;
        result.map_err(|error| match error {
            // A client takes this error to mean "not committed", unless it has repeated the request
            // itself.
            _ if retries.may_have_written() && is_taken_over(&error) => response_lost(),
            BrokerError::NotReady { why } => unavailable(partition, &why),
            _ => error,
        })
    }

    async fn attempt(
        &self,
        call: &internal::CallTransactionCoordinatorRequest,
        is_commit: bool,
    ) -> Result<PeerResponse, BrokerError> {
        let location = self.coordinators.locate(call.partition);
        let result = match location.map_err(|error| unavailable(call.partition, &error))? {
            Location::Local => self.serve(call.clone()).await,
            Location::Remote(address) => {
                let sent = self.deps.calls.call_transaction_coordinator(&address, call.clone());
                match sent.await.map(|it| it.response) {
                    Ok(Some(PeerResponse::Failure(failure))) => Err(wire::decode_failure(failure)),
                    Ok(response) => response.ok_or_else(|| wire::unexpected(&"nothing")),
                    Err(error) => Err(unavailable(call.partition, &error)),
                }
            }
        };
        result.map_err(|error| match error {
            _ if !error.is_retriable() => error,
            // Even a coordinator that responds may have stored the commit, and wait for markers.
            _ if is_commit => response_lost(),
            BrokerError::Transaction { .. } => error,
            _ => unavailable(call.partition, &error),
        })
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
