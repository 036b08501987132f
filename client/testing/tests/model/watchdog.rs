//! Polling with a deadline that only a stalled worker reaches.

use std::time::Duration;

use crate::Result;

const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(25);
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(500);

/// The result of checking a condition.
pub(crate) enum Check<T = ()> {
    Ready(T),
    /// Describes what is still missing.
    Pending(String),
}

/// Polls until `check` is ready or fails. A timeout reports what was missing last.
pub(crate) async fn until<T>(mut check: impl AsyncFnMut() -> Result<Check<T>>) -> Result<T> {
    let mut missing = "the broker did not respond".to_owned();
    let polling = async {
        let mut interval = POLL_INTERVAL_MIN;
        loop {
            match check().await? {
                Check::Ready(value) => return Ok(value),
                Check::Pending(what) => missing = what,
            }
            tokio::time::sleep(interval).await;
            interval = (interval * 2).min(POLL_INTERVAL_MAX);
        }
    };
    let outcome = tokio::time::timeout(TIMEOUT, polling).await;
    outcome.map_err(|_| format!("stalled: {missing}"))?
}

/// Awaits a call that must not hang.
pub(crate) async fn soon<T>(call: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::time::timeout(TIMEOUT, call).await.map_err(|_| "stalled: the call did not return")?
}
