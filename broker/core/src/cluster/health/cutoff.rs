//! Fits a health check into its caller's deadline.
//!
//! A check is slowest when a node is, which is when its result matters most. So the steps that only
//! refine a result are left out if they take too long.

use std::time::Duration;

use tokio::time::{Instant, timeout_at};

/// The least time that the metadata leader has to respond.
const METADATA_WAIT_MIN: Duration = Duration::from_secs(1);

/// The time at which a check responds with what it has found. The default is never.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cutoff(Option<(Instant, Duration)>);

impl Cutoff {
    /// Returns the cutoff for a caller that waits for `time_left`. A tenth remains for the response.
    pub fn within(time_left: Option<Duration>) -> Self {
        #[expect(clippy::disallowed_methods, reason = "deadlines follow Tokio's clock")]
        let now = Instant::now();
        Self(time_left.and_then(|left| Some((now.checked_add(left - left / 10)?, left))))
    }

    /// Runs a step that is not essential. Returns `None` at the cutoff.
    pub async fn limit<T>(self, step: impl Future<Output = T>) -> Option<T> {
        match self.0 {
            Some((cutoff, _)) => timeout_at(cutoff, step).await.ok(),
            None => Some(step.await),
        }
    }

    /// Awaits the metadata leader for a third of the time, so that the nodes can still be asked.
    pub async fn limit_metadata<T>(
        self,
        request: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        let Some((_, total)) = self.0 else { return request.await };
        let response = tokio::time::timeout(METADATA_WAIT_MIN.max(total / 3), request).await;
        response.unwrap_or_else(|_| Err("it did not respond in time".to_owned()))
    }
}
