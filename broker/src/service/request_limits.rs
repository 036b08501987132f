//! Limits the service requests that wait for a reply on this node.

use std::sync::Arc;

use highwater_proto::v1;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::BrokerError;
use crate::net::ByteBudget;

/// Maximum number of pending requests.
const ASKERS_MAX: usize = 10_000;
/// Maximum total size of their payloads.
const ASKED_BYTES_MAX: u64 = 64 << 20;

/// The limits on pending requests.
#[derive(Debug)]
pub(super) struct RequestLimits {
    places: Arc<Semaphore>,
    bytes: ByteBudget,
}

impl Default for RequestLimits {
    fn default() -> Self {
        Self {
            places: Arc::new(Semaphore::new(ASKERS_MAX)),
            bytes: ByteBudget::new(ASKED_BYTES_MAX),
        }
    }
}

impl RequestLimits {
    /// Takes a slot for a request, or fails with `BUSY`.
    pub(super) fn try_take_slot(&self, service: &str) -> Result<OwnedSemaphorePermit, BrokerError> {
        let place = Arc::clone(&self.places).try_acquire_owned();
        place.map_err(|_| BrokerError::Busy { service: service.to_owned() })
    }

    /// Takes a slot, then waits until the payload fits into the byte limit.
    pub(super) async fn take(
        &self,
        question: &v1::AskRequest,
    ) -> Result<RequestPermit, BrokerError> {
        let place = self.try_take_slot(&question.service)?;
        Ok(RequestPermit { _place: place, _bytes: self.bytes.acquire(question.value.len()).await })
    }
}

/// Counts a request as pending until it is dropped.
pub(super) struct RequestPermit {
    _place: OwnedSemaphorePermit,
    _bytes: Option<OwnedSemaphorePermit>,
}
