//! A drop guard that notifies a driver when a stream's task ends, however it ends.

use tokio::sync::mpsc;

use crate::error::Refusal;

/// Sends the stream's final `Lost` event when dropped.
pub(crate) struct StreamEndGuard<H> {
    id: u64,
    pub(crate) inbound: mpsc::UnboundedSender<(u64, H)>,
    lost: fn(Refusal) -> H,
    why: Refusal,
}

impl<H> StreamEndGuard<H> {
    /// Creates the guard. `what` describes the stream in the error that is sent if the task dies.
    pub(crate) fn new(
        id: u64,
        inbound: mpsc::UnboundedSender<(u64, H)>,
        lost: fn(Refusal) -> H,
        what: &str,
    ) -> Self {
        Self { id, inbound, lost, why: Refusal::stopped(what) }
    }

    /// Reports that the stream ended with this error.
    pub(crate) fn finish(mut self, why: Refusal) {
        self.why = why;
    }
}

impl<H> Drop for StreamEndGuard<H> {
    fn drop(&mut self) {
        // The driver may already be gone.
        _ = self.inbound.send((self.id, (self.lost)(self.why.clone())));
    }
}
