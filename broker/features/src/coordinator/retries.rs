//! Paces the attempts of a request while its coordinator moves or loads.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::Node;
use crate::env::Clock;

/// The first and the longest backoff between attempts.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
const BACKOFF_MAX: Duration = Duration::from_millis(100);

/// The retries of one request.
pub(crate) struct Retries {
    node: Node,
    clock: Arc<dyn Clock>,
    /// The monotonic time after which there is no further attempt.
    deadline: Duration,
    backoff: Duration,
}

impl Retries {
    pub(super) fn new(node: Node, clock: Arc<dyn Clock>, deadline: Duration) -> Self {
        Self { node, clock, deadline, backoff: BACKOFF_MIN }
    }

    pub(crate) fn remaining(&self) -> Duration {
        self.deadline.saturating_sub(self.clock.monotonic())
    }

    /// Waits before the next attempt. Returns `false` at once if there is no time for one, or if the
    /// node is stopping.
    pub(crate) async fn back_off(&mut self) -> bool {
        if self.remaining() <= self.backoff || self.node.is_stopping() {
            return false;
        }
        tokio::time::sleep(self.backoff).await;
        self.backoff = BACKOFF_MAX.min(self.backoff * 2);
        true
    }
}
