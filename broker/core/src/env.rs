//! The broker's only access to clocks, randomness, threads and tasks, so that the simulator can
//! replace them and several brokers can share a process.
#![expect(clippy::disallowed_methods, reason = "this file is the seam that the lint protects")]

use std::any::Any;
use std::fmt::Debug;
use std::future::Future;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures::future::BoxFuture;
use highwater_platform::process::time_since_boot;
use highwater_transport::tasks::RepollOnce;
use rand::Rng;
use rand::rngs::SmallRng;
use tokio::task::JoinError;
use tokio_util::task::TaskTracker;

/// Reads time. Durations and timeouts use [`Clock::monotonic`]; only record timestamps use
/// [`Clock::wall_ms`].
pub trait Clock: Send + Sync + Debug {
    /// Returns the time since an arbitrary start. It never decreases.
    fn monotonic(&self) -> Duration;
    /// Milliseconds since the Unix epoch; may jump.
    fn wall_ms(&self) -> i64;
    /// Nanoseconds since the Unix epoch, at the clock's precision.
    fn wall_ns(&self) -> i64 {
        self.wall_ms().saturating_mul(1_000_000)
    }
}

/// The machine's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Duration,
}

impl SystemClock {
    /// Creates a clock whose monotonic time starts at zero.
    pub fn new() -> Self {
        Self { start: time_since_boot() }
    }
}

impl Default for SystemClock {
    fn default() -> Self {
        Self::new()
    }
}

impl Clock for SystemClock {
    fn monotonic(&self) -> Duration {
        time_since_boot().saturating_sub(self.start)
    }

    fn wall_ms(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
    }

    fn wall_ns(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX)
    }
}

/// A clock whose monotonic time a test sets. Its wall time is always zero.
#[cfg(any(test, feature = "test-util"))]
#[derive(Debug, Default)]
pub struct ManualClock(pub parking_lot::Mutex<Duration>);

#[cfg(any(test, feature = "test-util"))]
impl Clock for ManualClock {
    fn monotonic(&self) -> Duration {
        *self.0.lock()
    }

    fn wall_ms(&self) -> i64 {
        0
    }
}

/// Spawns tasks on a broker's runtime, and tracks them so that shutdown can wait for
/// them.
#[derive(Clone, Debug)]
pub struct Tasks {
    runtime: tokio::runtime::Handle,
    tracker: TaskTracker,
}

impl Tasks {
    /// Creates a spawner for this runtime.
    pub fn new(runtime: tokio::runtime::Handle) -> Self {
        Self { runtime, tracker: TaskTracker::new() }
    }

    /// Returns the number of the runtime's worker threads.
    pub fn threads(&self) -> usize {
        self.runtime.metrics().num_workers()
    }

    /// Starts a task.
    pub fn spawn<F>(&self, future: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        // The runtime's task code is instantiated per future type. Boxing reduces that to once per
        // output type.
        let future: BoxFuture<'static, F::Output> = Box::pin(future);
        self.tracker.spawn_on(future, &self.runtime)
    }

    /// Runs blocking work, such as file access, on the runtime's blocking pool.
    pub fn spawn_blocking<F, T>(&self, work: F) -> tokio::task::JoinHandle<T>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        self.tracker.spawn_blocking_on(work, &self.runtime)
    }

    /// Like [`Self::spawn_blocking`], but type-erased, so that the task code is compiled only once.
    /// The work starts immediately, and continues if the future is dropped.
    pub fn run_blocking<F, T>(&self, work: F) -> BoxFuture<'static, Result<T, JoinError>>
    where
        F: FnOnce() -> T + Send + 'static,
        T: Send + 'static,
    {
        let work: Box<dyn FnOnce() -> Erased + Send> = Box::new(|| Box::new(work()));
        Box::pin(downcast_result(self.spawn_blocking(work)))
    }

    /// Waits until every task started so far has finished.
    pub async fn finished(&self) {
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// The type-erased result of blocking work.
type Erased = Box<dyn Any + Send>;

async fn downcast_result<T: 'static>(
    task: tokio::task::JoinHandle<Erased>,
) -> Result<T, JoinError> {
    Ok(*task.await?.downcast().expect("the task returns what its work does"))
}

/// Spawns HTTP/2 tasks untracked, because some last as long as the broker and would block shutdown.
impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Tasks {
    fn execute(&self, future: F) {
        self.runtime.spawn(RepollOnce::new(future));
    }
}

/// Starts a named thread.
pub fn spawn_thread(
    name: &str,
    body: impl FnOnce() + Send + 'static,
) -> std::io::Result<std::thread::JoinHandle<()>> {
    std::thread::Builder::new().name(name.to_owned()).spawn(body)
}

/// Returns the smaller of the cgroup memory limit and the machine's memory, if either is known.
pub fn memory_bytes() -> Option<u64> {
    highwater_platform::platform().memory_bytes()
}

/// Returns a random seed from the operating system.
pub fn random_seed() -> u64 {
    rand::make_rng::<SmallRng>().next_u64()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use hyper::rt::Executor;

    use super::*;

    #[tokio::test]
    async fn http2_tasks_do_not_block_shutdown() {
        let tasks = Tasks::new(tokio::runtime::Handle::current());
        tasks.execute(std::future::pending());
        assert!(tasks.finished().now_or_never().is_some());
    }
}
