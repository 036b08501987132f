//! A drop guard that notifies a driver when a stream's task ends, however it ends.

use tokio::sync::mpsc;

use crate::error::Refusal;

/// Sends the stream's final `Lost` event when dropped.
pub(crate) struct LastWord<H> {
    id: u64,
    pub(crate) heard: mpsc::UnboundedSender<(u64, H)>,
    lost: fn(Refusal) -> H,
    why: Refusal,
}

impl<H> LastWord<H> {
    /// `what` names the stream in the error that is sent if the task dies.
    pub(crate) fn new(
        id: u64,
        heard: mpsc::UnboundedSender<(u64, H)>,
        lost: fn(Refusal) -> H,
        what: &str,
    ) -> Self {
        Self { id, heard, lost, why: Refusal::stopped(what) }
    }

    /// Reports that the stream ended with this error.
    pub(crate) fn say(mut self, why: Refusal) {
        self.why = why;
    }
}

impl<H> Drop for LastWord<H> {
    fn drop(&mut self) {
        // The driver may already be gone.
        _ = self.heard.send((self.id, (self.lost)(self.why.clone())));
    }
}
