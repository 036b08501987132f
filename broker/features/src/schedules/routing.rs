//! Reaches a coordinator on any node, and retries while it moves. Every request is safe to repeat.

use std::time::Duration;

use highwater_proto::internal::call_schedule_coordinator_request::Request;
use highwater_proto::internal::{CallScheduleCoordinatorRequest, CallScheduleCoordinatorResponse};

use super::shard::Command;
use super::validation::invalid;
use super::{SCHEDULES_TOPIC, Schedules};
use crate::cluster::peer::PeerError;
use crate::coordinator::{self, Location};
use crate::error::BrokerError;

/// How long a request is retried before the client gets a retriable error.
const RETRY_MAX: Duration = Duration::from_secs(10);
/// How long to wait for one coordinator, which may have stalled and been replaced.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(3);

/// An error from this node, or from the coordinator's.
#[derive(Debug, thiserror::Error)]
pub enum ScheduleError {
    #[error(transparent)]
    Local(#[from] BrokerError),
    #[error(transparent)]
    Remote(#[from] PeerError),
}

impl ScheduleError {
    /// Whether the coordinator went away, possibly after it had stored the request.
    fn is_interruption(&self) -> bool {
        match self {
            Self::Local(error) => {
                matches!(error, BrokerError::NotCoordinator { .. } | BrokerError::Timeout { .. })
            }
            Self::Remote(PeerError::Refused { reason, .. }) => reason == "NOT_COORDINATOR",
            Self::Remote(PeerError::Unreachable { .. }) => true,
        }
    }

    fn is_not_ready(&self) -> bool {
        match self {
            Self::Local(error) => matches!(error, BrokerError::NotReady { .. }),
            Self::Remote(PeerError::Refused { reason, .. }) => reason == "NOT_READY",
            Self::Remote(PeerError::Unreachable { .. }) => false,
        }
    }
}

/// The monotonic time at which a request is no longer retried.
#[derive(Clone, Copy, Debug)]
pub struct Deadline(Duration);

impl Schedules {
    /// Returns a deadline that lets a caller with this timeout still receive the error.
    pub fn deadline(&self, timeout: Option<Duration>) -> Deadline {
        let retry_for = timeout.map_or(RETRY_MAX, |it| RETRY_MAX.min(it - it / 4));
        Deadline(self.context.clock.monotonic() + retry_for)
    }

    pub(super) async fn call(
        &self,
        partition: u32,
        request: Request,
        Deadline(deadline): Deadline,
    ) -> Result<CallScheduleCoordinatorResponse, ScheduleError> {
        let is_write = matches!(request, Request::Create(_) | Request::Cancel(_));
        let call = CallScheduleCoordinatorRequest { partition, request: Some(request) };
        let (mut retries, mut may_be_stored) = (self.coordinators.retries(deadline), false);
        loop {
            let timed_out = || BrokerError::Timeout { what: "waiting for its response".to_owned() };
            let timeout = ATTEMPT_TIMEOUT.min(retries.remaining());
            let result = tokio::time::timeout(timeout, self.attempt(call.clone())).await;
            let error = match result.unwrap_or_else(|_| Err(timed_out().into())) {
                Err(error) if error.is_interruption() || error.is_not_ready() => error,
                done => return done,
            };
            may_be_stored |= is_write && error.is_interruption();
            if !retries.back_off().await {
                let why = "the schedule coordinator did not confirm the request in time";
                return Err(match error.is_interruption() {
                    _ if may_be_stored => BrokerError::OutcomeUnknown { why }.into(),
                    true => unavailable(partition, &error).into(),
                    false => error,
                });
            }
        }
    }

    async fn attempt(
        &self,
        call: CallScheduleCoordinatorRequest,
    ) -> Result<CallScheduleCoordinatorResponse, ScheduleError> {
        let partition = call.partition;
        match self.coordinators.locate(partition).map_err(|error| unavailable(partition, &error))? {
            Location::Local => Ok(self.serve(call).await?),
            Location::Remote(address) => {
                Ok(self.context.calls.call_schedule_coordinator(&address, call).await?)
            }
        }
    }

    /// Serves an authorized request whose coordinator runs on this node.
    pub async fn serve(
        &self,
        call: CallScheduleCoordinatorRequest,
    ) -> Result<CallScheduleCoordinatorResponse, BrokerError> {
        let unknown = || invalid("request", "is missing, or unknown to this broker version");
        let request = call.request.ok_or_else(unknown)?;
        let queue = self.coordinators.queue(call.partition);
        let queue = queue.map_err(|error| unavailable(call.partition, &error))?;
        if matches!(request, Request::Create(_)) && self.context.node.is_disk_full() {
            return Err(BrokerError::DiskFull);
        }
        coordinator::call(&queue, |reply_to| Command::Call(request, reply_to)).await
    }
}

fn unavailable(partition: u32, cause: &impl std::fmt::Display) -> BrokerError {
    let why = format!(
        "the schedule coordinator (partition {partition} of {SCHEDULES_TOPIC}) is not available: \
         {cause}"
    );
    BrokerError::NotReady { why }
}
