//! Tasks, clocks and waiting with a timeout.
//!
//! This is the only module of the crate that spawns tasks or reads a clock. It also provides the
//! brokers' clock.
#![expect(clippy::disallowed_methods, reason = "the only module that may call these methods")]

use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use highwater_broker::env::{Clock, SystemClock};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Timeout of every wait, after which the test fails. Generous, because test machines are busy.
pub(crate) const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
/// The interval between two checks of a condition.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The interval during a long wait. A check may be as costly as a scrape of all metrics.
const POLL_INTERVAL_MAX: Duration = Duration::from_millis(200);

/// Awaits `future` with a timeout. `what` describes it in the panic message.
///
/// # Panics
///
/// If it does not complete within a minute.
pub async fn soon<F: Future>(what: impl Display, future: F) -> F::Output {
    match tokio::time::timeout(WAIT_TIMEOUT, future).await {
        Ok(output) => output,
        Err(_elapsed) => panic!("{what} did not happen within {WAIT_TIMEOUT:?}"),
    }
}

/// Polls `condition` until it is true. `what` describes it in the panic message.
///
/// # Panics
///
/// If it is not true within a minute.
pub async fn until<F: Future<Output = bool>>(what: impl Display, mut condition: impl FnMut() -> F) {
    let started = now();
    soon(what, async {
        while !condition().await {
            // Backing off makes a wait at most a twentieth longer.
            let interval = ((now() - started) / 20).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX);
            tokio::time::sleep(interval).await;
        }
    })
    .await;
}

pub(crate) fn now() -> Instant {
    Instant::now()
}

pub(crate) fn spawn(
    on: &tokio::runtime::Handle,
    task: impl Future<Output = ()> + Send + 'static,
) -> tokio::task::JoinHandle<()> {
    on.spawn(task)
}

/// The system clock plus an offset that the test controls.
#[derive(Debug, Default)]
pub(crate) struct TestClock {
    system: SystemClock,
    offset: Mutex<Duration>,
}

impl TestClock {
    pub(crate) fn advance(&self, time: Duration) {
        *self.offset.lock() += time;
    }
}

impl Clock for TestClock {
    fn monotonic(&self) -> Duration {
        self.system.monotonic() + *self.offset.lock()
    }

    fn wall_ms(&self) -> i64 {
        let offset_ms = i64::try_from(self.offset.lock().as_millis()).unwrap_or(i64::MAX);
        self.system.wall_ms().saturating_add(offset_ms)
    }
}
