//! A future wrapper that avoids rescheduling HTTP/2 stream tasks that wake themselves.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::task::AtomicWaker;

/// The future is not being polled, so a wake is forwarded to the runtime.
const IDLE: u8 = 0;
const POLLING: u8 = 1;
/// The future was woken during a poll.
const WOKEN: u8 = 2;

/// A future that is immediately polled once more if it was woken during a poll.
///
/// hyper's task for a stream body wakes itself for every message that it passes to HTTP/2. tokio
/// then moves the task to the back of its queue and wakes another thread, although no work is left.
/// That is an eighth of a broker's cost for a small batch. Polling again avoids it.
pub struct RepollOnce {
    future: Pin<Box<dyn Future<Output = ()> + Send>>,
    wakes: Arc<WakeState>,
    /// A waker backed by `wakes`.
    waker: Waker,
}

#[derive(Debug)]
struct WakeState {
    state: AtomicU8,
    runtime: AtomicWaker,
}

impl RepollOnce {
    /// Wraps a future that will be spawned as a task.
    pub fn new(future: impl Future<Output = ()> + Send + 'static) -> Self {
        let wakes = Arc::new(WakeState { state: AtomicU8::new(IDLE), runtime: AtomicWaker::new() });
        Self { future: Box::pin(future), waker: Waker::from(Arc::clone(&wakes)), wakes }
    }

    /// Polls the future. Returns `None` if it is pending and was woken during the poll.
    fn poll_once(&mut self) -> Option<Poll<()>> {
        let state = &self.wakes.state;
        state.store(POLLING, Ordering::Release);
        if self.future.as_mut().poll(&mut Context::from_waker(&self.waker)).is_ready() {
            return Some(Poll::Ready(()));
        }
        (state.swap(IDLE, Ordering::AcqRel) == POLLING).then_some(Poll::Pending)
    }
}

impl Future for RepollOnce {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.wakes.runtime.register(context.waker());
        self.poll_once().or_else(|| self.poll_once()).unwrap_or_else(|| {
            // It was woken twice, so yield to other tasks.
            context.waker().wake_by_ref();
            Poll::Pending
        })
    }
}

impl Wake for WakeState {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        // Write even if the state is already `WOKEN`, so that the poller also sees the writes that
        // preceded this wake.
        let woken = |state| (state != IDLE).then_some(WOKEN);
        if self.state.try_update(Ordering::AcqRel, Ordering::Acquire, woken) == Err(IDLE) {
            self.runtime.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::sync::atomic::{AtomicBool, AtomicUsize};

    use super::*;

    /// Counts the wakes that reach the runtime.
    #[derive(Default)]
    struct Runtime(AtomicUsize);

    impl Wake for Runtime {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Polls a task that wakes itself in its first `times` polls. Returns the number of polls and
    /// of runtime wakes.
    fn poll_self_waking_task(times: usize) -> (usize, usize) {
        let polls = Arc::new(AtomicUsize::new(0));
        let polled = Arc::clone(&polls);
        let mut task = RepollOnce::new(poll_fn(move |context| {
            if polled.fetch_add(1, Ordering::Relaxed) < times {
                context.waker().wake_by_ref();
            }
            Poll::Pending
        }));
        let runtime = Arc::new(Runtime::default());
        let waker = Waker::from(Arc::clone(&runtime));
        assert!(Pin::new(&mut task).poll(&mut Context::from_waker(&waker)).is_pending());
        (polls.load(Ordering::Relaxed), runtime.0.load(Ordering::Relaxed))
    }

    #[test]
    fn single_self_wake_repolls_without_waking_the_runtime() {
        assert_eq!(poll_self_waking_task(0), (1, 0));
        assert_eq!(poll_self_waking_task(1), (2, 0));
    }

    #[test]
    fn repeated_self_wake_yields_to_the_runtime() {
        assert_eq!(poll_self_waking_task(usize::MAX), (2, 1));
    }

    /// Each thread sets a flag, wakes the task, and waits for it to clear the flag. A lost wake
    /// hangs the test.
    #[test]
    fn concurrent_wakes_are_not_lost() {
        const ROUNDS: u32 = 200_000;
        let flags = Arc::new([const { AtomicBool::new(false) }; 2]);
        let task_flags = Arc::clone(&flags);
        let (waker_sender, waker) = std::sync::mpsc::channel();
        let mut left = ROUNDS * 2;
        let task = RepollOnce::new(poll_fn(move |context| {
            // The waker is the same for the task's whole life.
            let _ = waker_sender.send(context.waker().clone());
            for flag in task_flags.iter() {
                left -= u32::from(flag.swap(false, Ordering::Relaxed));
            }
            if left == 0 { Poll::Ready(()) } else { Poll::Pending }
        }));
        std::thread::scope(|scope| {
            scope.spawn(|| futures::executor::block_on(task));
            let waker = waker.recv().unwrap();
            for flag in flags.iter() {
                let waker = waker.clone();
                scope.spawn(move || {
                    for _ in 0..ROUNDS {
                        flag.store(true, Ordering::Relaxed);
                        waker.wake_by_ref();
                        while flag.load(Ordering::Relaxed) {
                            std::thread::yield_now();
                        }
                    }
                });
            }
        });
    }
}
