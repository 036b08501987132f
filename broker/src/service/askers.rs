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
pub(super) struct Askers {
    places: Arc<Semaphore>,
    bytes: ByteBudget,
}

impl Default for Askers {
    fn default() -> Self {
        Self {
            places: Arc::new(Semaphore::new(ASKERS_MAX)),
            bytes: ByteBudget::new(ASKED_BYTES_MAX),
        }
    }
}

impl Askers {
    /// Takes a slot for a request, or fails with `BUSY`.
    pub(super) fn place(&self, service: &str) -> Result<OwnedSemaphorePermit, BrokerError> {
        let place = Arc::clone(&self.places).try_acquire_owned();
        place.map_err(|_| BrokerError::Busy { service: service.to_owned() })
    }

    /// Takes a slot, then waits until the payload fits into the byte limit.
    pub(super) async fn take(&self, question: &v1::AskRequest) -> Result<Asker, BrokerError> {
        let place = self.place(&question.service)?;
        Ok(Asker { _place: place, _bytes: self.bytes.acquire(question.value.len()).await })
    }
}

/// Counts a request as pending until it is dropped.
pub(super) struct Asker {
    _place: OwnedSemaphorePermit,
    _bytes: Option<OwnedSemaphorePermit>,
}
