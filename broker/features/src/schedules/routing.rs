//! Reaches a coordinator on any node, and retries while it moves. Every request is safe to repeat.

use std::time::Duration;

use highwater_wire::internal::call_schedule_coordinator_request::Request;
use highwater_wire::internal::{CallScheduleCoordinatorRequest, CallScheduleCoordinatorResponse};

use super::shard::Command;
use super::validation::invalid;
use super::{SCHEDULES_TOPIC, Schedules};
use crate::cluster::call_error::CallError;
use crate::cluster::forwarding::{ATTEMPT_TIMEOUT, Deadline, RetryMode};
use crate::coordinator::{self, Location};
use crate::error::BrokerError;

impl Schedules {
    /// Returns a deadline that lets a caller with this timeout still receive the error.
    pub fn deadline(&self, timeout: Option<Duration>) -> Deadline {
        self.context.node.deadline(timeout)
    }

    pub(super) async fn call(
        &self,
        partition: u32,
        request: Request,
        deadline: Deadline,
    ) -> Result<CallScheduleCoordinatorResponse, CallError> {
        let is_write = match &request {
            Request::Create(_) | Request::Cancel(_) => true,
            Request::Declare(declare) => {
                declare.request.as_ref().is_some_and(|it| !it.validate_only)
            }
            Request::Get(_) | Request::Read(_) | Request::List(_) | Request::CountPending(_) => {
                false
            }
        };
        let call = CallScheduleCoordinatorRequest { partition, request: Some(request) };
        let mode = if is_write { RetryMode::IdempotentWrite } else { RetryMode::Read };
        let mode = mode("the schedule coordinator");
        let mut retries = self.context.node.retries(mode, Some(deadline));
        retries.run_with_timeout(ATTEMPT_TIMEOUT, || self.attempt(mode, call.clone())).await
    }

    async fn attempt(
        &self,
        mode: RetryMode,
        call: CallScheduleCoordinatorRequest,
    ) -> Result<CallScheduleCoordinatorResponse, CallError> {
        let partition = call.partition;
        match self.coordinators.locate(partition).map_err(|error| unavailable(partition, &error))? {
            Location::Local => Ok(self.serve(call).await?),
            Location::Remote(address) => {
                let sent = self.context.calls.call_schedule_coordinator(&address, call);
                sent.await.map_err(|error| mode.error(error))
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
        coordinator::call(&queue, |reply_to| Command::Call(Box::new(request), reply_to)).await
    }
}

fn unavailable(partition: u32, cause: &impl std::fmt::Display) -> BrokerError {
    let why = format!(
        "the schedule coordinator (partition {partition} of {SCHEDULES_TOPIC}) is not available: \
         {cause}"
    );
    BrokerError::NotReady { why }
}
