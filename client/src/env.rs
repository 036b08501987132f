//! The client's only access to clocks, randomness and task spawning.
#![expect(clippy::disallowed_methods, reason = "this file is the seam that the lint protects")]

use std::future::Future;
use std::mem::DropGuard;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use highwater_transport::tasks::RepollOnce;
use parking_lot::{Mutex, RwLock};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::tasks::Task;

/// Stands in for an infinite duration: longer than any process lives, yet safe to add to an
/// `Instant`.
pub(crate) const NEVER: Duration = Duration::from_secs(30 * 365 * 86_400);

/// Clamps a configured duration to [`NEVER`], so that `Duration::MAX` cannot overflow a deadline.
pub(crate) fn clamp_duration(time: Duration) -> Duration {
    time.min(NEVER)
}

/// The clock, random number generator and runtime of a client. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Env {
    slot: Arc<RwLock<RuntimeSlot>>,
    random: Arc<Mutex<SmallRng>>,
    /// The running tasks, so that tests can abort them.
    #[cfg(test)]
    running: Arc<Mutex<Vec<(Task, tokio::task::AbortHandle)>>>,
}

/// The runtime on which the client's tasks run. A client that outlives its runtime moves to the one
/// from which it is next used.
#[derive(Debug)]
struct RuntimeSlot {
    runtime: Handle,
    /// Incremented each time the client moves to another runtime.
    generation: u64,
    has_ended: Arc<AtomicBool>,
    /// Dropping this ends the task that watches the runtime.
    _watch: oneshot::Sender<()>,
}

impl RuntimeSlot {
    fn new(runtime: Handle, generation: u64) -> Self {
        let has_ended = Arc::new(AtomicBool::new(false));
        let flag =
            DropGuard::new(Arc::clone(&has_ended), |flag| flag.store(true, Ordering::Release));
        let (watch, dropped) = oneshot::channel::<()>();
        // The only sign of a runtime's shutdown is that it drops its tasks.
        runtime.spawn(async move {
            let _flag = flag;
            _ = dropped.await;
        });
        Self { runtime, generation, has_ended, _watch: watch }
    }

    fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Acquire)
    }
}

impl Env {
    /// Creates an environment on `runtime`. Without a seed, the operating system supplies one.
    pub(crate) fn new(runtime: Handle, seed: Option<u64>) -> Self {
        let random = seed.map_or_else(rand::make_rng, SmallRng::seed_from_u64);
        Self {
            slot: Arc::new(RwLock::new(RuntimeSlot::new(runtime, 0))),
            random: Arc::new(Mutex::new(random)),
            #[cfg(test)]
            running: Arc::default(),
        }
    }

    /// Returns the monotonic time.
    pub(crate) fn now(&self) -> Instant {
        Instant::now()
    }

    /// Returns the milliseconds since the Unix epoch.
    pub(crate) fn wall_ms(&self) -> i64 {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
    }

    /// Starts a task on the client's runtime.
    pub(crate) fn spawn<F>(&self, task: Task, future: F) -> tokio::task::JoinHandle<F::Output>
    where
        F: Future + Send + 'static,
        F::Output: Send + 'static,
    {
        // A runtime that has shut down drops the future immediately, and its drop guards notify any
        // waiters.
        let (runtime, _) = self.runtime();
        let handle = runtime.spawn(future);
        self.register_task(task, &handle);
        handle
    }

    /// Returns the client's runtime and its generation, first moving to the current runtime if the
    /// previous one has shut down.
    pub(crate) fn runtime(&self) -> (Handle, u64) {
        let slot = self.slot.read();
        if !slot.has_ended() {
            return (slot.runtime.clone(), slot.generation);
        }
        drop(slot);
        let current = Handle::try_current();
        let mut slot = self.slot.write();
        if let (true, Ok(current)) = (slot.has_ended(), current) {
            tracing::info!("the client's runtime has shut down; continuing on the current runtime");
            *slot = RuntimeSlot::new(current, slot.generation + 1);
        }
        (slot.runtime.clone(), slot.generation)
    }

    #[cfg(not(test))]
    fn register_task<T>(&self, _task: Task, _handle: &tokio::task::JoinHandle<T>) {}

    #[cfg(test)]
    fn register_task<T>(&self, task: Task, handle: &tokio::task::JoinHandle<T>) {
        let mut running = self.running.lock();
        running.retain(|(_, handle)| !handle.is_finished());
        running.push((task, handle.abort_handle()));
    }

    /// Aborts all tasks of one kind, and returns how many there were.
    #[cfg(test)]
    pub(crate) fn kill(&self, task: Task) -> usize {
        let running = self.running.lock();
        let found = running.iter().filter(|(kind, handle)| *kind == task && !handle.is_finished());
        found.map(|(_, handle)| handle.abort()).count()
    }

    /// Returns a random duration between half of `duration` and all of it, so that clients do not
    /// retry in lockstep.
    pub(crate) fn jittered(&self, duration: Duration) -> Duration {
        duration.mul_f64(self.random.lock().random_range(0.5..=1.0))
    }

    /// Returns a random number below `end`, or 0 if `end` is 0.
    pub(crate) fn random_below(&self, end: u32) -> u32 {
        if end == 0 { 0 } else { self.random.lock().random_range(0..end) }
    }

    /// Returns 128 random bits, for use as a unique id.
    pub(crate) fn random_id(&self) -> u128 {
        self.random.lock().random()
    }
}

/// Spawns the HTTP/2 connection tasks.
impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Env {
    fn execute(&self, future: F) {
        self.spawn(Task::Connection, RepollOnce::new(future));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn runtime() -> tokio::runtime::Runtime {
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).build().unwrap()
    }

    #[test]
    fn tasks_move_to_the_current_runtime_after_the_original_shuts_down() {
        let (one, two) = (runtime(), runtime());
        let env = Env::new(one.handle().clone(), Some(1));
        let run = |env: &Env| {
            let task = env.spawn(Task::MetadataRefresh, async { 7 });
            two.block_on(task).ok()
        };
        assert_eq!((run(&env), env.runtime().1), (Some(7), 0));
        drop(one);
        assert_eq!(run(&env), None, "there is no current runtime");
        let _used_in = two.enter();
        let task = env.spawn(Task::MetadataRefresh, async { 8 });
        assert_eq!(two.block_on(task).ok(), Some(8));
        assert_eq!(env.runtime().1, 1);
    }

    #[test]
    fn bounded_duration_can_be_added_to_an_instant() {
        let (one, _) = (runtime(), ());
        let now = Env::new(one.handle().clone(), Some(1)).now();
        assert!(now.checked_add(clamp_duration(Duration::MAX) * 3).is_some());
        assert_eq!(clamp_duration(Duration::from_secs(5)), Duration::from_secs(5));
    }
}
