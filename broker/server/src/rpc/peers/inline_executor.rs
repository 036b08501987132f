//! Runs the futures of one HTTP/2 connection as a single task, which a sender can also poll itself.
//!
//! A message normally passes through the task of its stream and that of its connection. Waking
//! threads for them costs more than encoding and writing a small message does.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use futures::{FutureExt, StreamExt};
use hyper::rt::Executor;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use crate::env::Tasks;

/// A thread has the right to poll, and checks [`WOKEN`] when it gives that right up.
const CLAIMED: u8 = 1;
/// The futures must be polled.
const WOKEN: u8 = 2;
/// All futures have finished, and no more can be added.
const FINISHED: u8 = 4;

/// The number of consecutive polls after which the remaining work is left to the runtime.
const POLLS_MAX: usize = 4;

/// The executor of one connection. Its task ends once all clones are dropped and all futures have
/// finished.
#[derive(Clone)]
pub(super) struct InlineExecutor {
    /// A connection with one stream adds a fixed number of futures.
    added: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
    shared: Arc<Shared>,
}

struct Shared {
    state: AtomicU8,
    /// Drives all futures. `None` once it has finished, or the runtime has shut down.
    combined: Mutex<Option<BoxFuture<'static, ()>>>,
    task: AtomicWaker,
    runtime: Handle,
}

impl InlineExecutor {
    /// Starts the task. Must be called on the runtime of `tasks`.
    pub(super) fn start(tasks: &Tasks) -> Self {
        let (added, futures) = mpsc::unbounded::<BoxFuture<'static, ()>>();
        let combined = futures.for_each_concurrent(None, std::convert::identity);
        // The sender's task may have used up its budget. Flow control bounds the work instead.
        let combined = tokio::task::coop::unconstrained(combined).boxed();
        let shared = Arc::new(Shared {
            state: AtomicU8::new(WOKEN),
            combined: Mutex::new(Some(combined)),
            task: AtomicWaker::new(),
            runtime: Handle::current(),
        });
        let task = Task(Arc::clone(&shared));
        tasks.execute(poll_fn(move |context| task.poll(context)));
        Self { added, shared }
    }

    /// Calls `send`, and polls the futures that it wakes on this thread. If the connection already
    /// has work to do, they are left to the thread that does that work.
    pub(super) fn run_inline<T>(&self, send: impl FnOnce() -> T) -> T {
        let state = &self.shared.state;
        let claim = state.compare_exchange(0, CLAIMED, Ordering::AcqRel, Ordering::Acquire);
        let outcome = send();
        if claim.is_ok() {
            let _runtime = self.shared.runtime.enter();
            self.shared.poll_and_release();
        }
        outcome
    }
}

impl Executor<BoxFuture<'static, ()>> for InlineExecutor {
    fn execute(&self, future: BoxFuture<'static, ()>) {
        // This fails only after the runtime has shut down, which drops every future.
        let _ = self.added.unbounded_send(future);
    }
}

impl Shared {
    /// Polls the woken futures. The caller must have set [`CLAIMED`].
    fn poll_and_release(self: &Arc<Self>) {
        let waker = Waker::from(Arc::clone(self));
        let mut combined = self.combined.lock();
        for _ in 0..POLLS_MAX {
            let is_woken = self.state.fetch_and(!WOKEN, Ordering::AcqRel) & WOKEN != 0;
            let Some(future) = combined.as_mut().filter(|_| is_woken) else { break };
            if future.poll_unpin(&mut Context::from_waker(&waker)).is_ready() {
                *combined = None;
                self.state.fetch_or(FINISHED, Ordering::AcqRel);
            }
        }
        drop(combined);
        if self.state.fetch_and(!CLAIMED, Ordering::AcqRel) != CLAIMED {
            self.task.wake();
        }
    }
}

impl Wake for Shared {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, Ordering::AcqRel) & CLAIMED == 0 {
            self.task.wake();
        }
    }
}

/// Polls the futures on the runtime when no sender does.
struct Task(Arc<Shared>);

impl Task {
    fn poll(&self, context: &Context<'_>) -> Poll<()> {
        self.0.task.register(context.waker());
        let state = self.0.state.fetch_or(CLAIMED, Ordering::AcqRel);
        if state & FINISHED != 0 {
            return Poll::Ready(());
        }
        if state & CLAIMED == 0 {
            self.0.poll_and_release();
        }
        Poll::Pending
    }
}

impl Drop for Task {
    /// Drops the futures, which refer to their executor, and whose timers need the runtime.
    fn drop(&mut self) {
        *self.0.combined.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::env::spawn_thread;

    /// Starts an executor with one future, which passes numbers from the sender to the receiver.
    fn relay() -> (InlineExecutor, mpsc::UnboundedSender<u32>, mpsc::UnboundedReceiver<u32>) {
        let executor = InlineExecutor::start(&Tasks::new(Handle::current()));
        let ((sender, input), (output, receiver)) = (mpsc::unbounded(), mpsc::unbounded());
        executor.execute(input.map(Ok).forward(output).map(drop).boxed());
        (executor, sender, receiver)
    }

    #[tokio::test]
    async fn sender_does_the_work_only_if_the_connection_is_idle() {
        let (executor, sender, mut receiver) = relay();
        executor.run_inline(|| sender.unbounded_send(1)).unwrap();
        assert_eq!(receiver.next().now_or_never(), None, "the task was already woken");
        assert_eq!(receiver.next().await, Some(1));
        executor.run_inline(|| sender.unbounded_send(2)).unwrap();
        assert_eq!(receiver.next().now_or_never(), Some(Some(2)));
    }

    #[tokio::test]
    async fn futures_outlive_the_executor_and_then_the_task_ends() {
        let (executor, sender, receiver) = relay();
        let shared = Arc::downgrade(&executor.shared);
        sender.unbounded_send(1).unwrap();
        drop((executor, sender));
        assert_eq!(receiver.collect::<Vec<_>>().await, [1]);
        while shared.strong_count() > 0 {
            tokio::task::yield_now().await;
        }
    }

    /// A lost wake hangs the test.
    #[tokio::test]
    async fn concurrent_senders_lose_no_wake() {
        let (executor, sender, receiver) = relay();
        for _ in 0..3 {
            let (executor, sender) = (executor.clone(), sender.clone());
            let send = move |number| executor.run_inline(|| sender.unbounded_send(number)).unwrap();
            spawn_thread("sender", move || (0..5_000).for_each(send)).unwrap();
        }
        assert_eq!(receiver.take(15_000).count().await, 15_000);
    }
}
