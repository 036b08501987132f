//! Limits the service requests that wait for a reply on this node.

use std::sync::Arc;

use highwater_wire::v1;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::BrokerError;
use crate::net::ByteBudget;

/// Maximum number of pending requests.
const PENDING_MAX: usize = 10_000;
/// Maximum total size of their payloads.
const PENDING_BYTES_MAX: u64 = 64 << 20;

/// The limits on pending requests.
#[derive(Debug)]
pub(super) struct RequestLimits {
    slots: Arc<Semaphore>,
    bytes: ByteBudget,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            slots: Arc::new(Semaphore::new(PENDING_MAX)),
            bytes: ByteBudget::new(PENDING_BYTES_MAX),
        }
    }
}

impl RequestLimits {
    /// Takes a slot for a request, or fails with `BUSY`.
    pub(super) fn try_take_slot(&self, service: &str) -> Result<OwnedSemaphorePermit, BrokerError> {
        let slot = Arc::clone(&self.slots).try_acquire_owned();
        slot.map_err(|_| BrokerError::Busy { service: service.to_owned() })
    }

    /// Takes a slot, then waits until the payload fits into the byte limit.
    pub(super) async fn take(
        &self,
        request: &v1::AskRequest,
    ) -> Result<RequestPermit, BrokerError> {
        let slot = self.try_take_slot(&request.service)?;
        Ok(RequestPermit { _slot: slot, _bytes: self.bytes.acquire(request.value.len()).await })
    }
}

/// Counts a request as pending until it is dropped.
pub(super) struct RequestPermit {
    _slot: OwnedSemaphorePermit,
    _bytes: Option<OwnedSemaphorePermit>,
}
