//! A worker's input queue. It bounds the queued Raft traffic and decides which thread runs the
//! worker.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use highwater_wire::batch::LARGE_BATCH_BYTES_MAX;
use parking_lot::{Condvar, Mutex};

use super::deferral;
use super::input::{Arrivals, INLINE_BYTES_MAX, Input, MaySync, Queue};
use super::syncer::InlineSyncPermit;
use super::worker::{IterationResult, Worker};
use crate::env::Clock;
use crate::locks::{Rank, RankedLock};

/// Maximum payload bytes of a node's queued Raft messages, which its workers share. Further
/// messages are dropped, and raft resends them.
const MESSAGE_BYTES_MAX: usize = 128 << 20;
const _: () = assert!(LARGE_BATCH_BYTES_MAX <= MESSAGE_BYTES_MAX);
/// Maximum number of inputs that the submitting thread processes inline.
const INLINE_INPUTS_MAX: usize = 64;
/// Maximum number of consecutive iterations on a submitting thread, which has work of its own.
const INLINE_ITERATIONS_MAX: usize = 3;

#[derive(Debug, Default)]
struct QueueState {
    inputs: Vec<Input>,
    arrivals: Arrivals,
    /// Payload bytes of all queued inputs.
    bytes: usize,
    /// Payload bytes of the queued peer messages.
    message_bytes: usize,
    /// An iteration has been triggered that will drain the queue.
    is_triggered: bool,
    /// The worker has stopped. New inputs are dropped, which closes their response channels.
    closed: bool,
    /// The worker's thread must recompute its deadline.
    woken: bool,
}

/// A worker and its input queue.
///
/// The worker has a thread, but waking it costs more than most inputs do. So a thread that submits
/// a small input to an idle worker runs the worker inline. Every iteration drains the whole queue,
/// which preserves the order of inputs on any thread.
pub struct Inbox {
    queue: RankedLock<Mutex<QueueState>>,
    arrived: Condvar,
    clock: Arc<dyn Clock>,
    /// Payload bytes of the peer messages in all of the node's inboxes.
    node_message_bytes: Arc<AtomicUsize>,
    /// Locked by the thread that runs the worker. `None` before the start and after shutdown.
    worker: RankedLock<Mutex<Option<Worker>>>,
}

impl std::fmt::Debug for Inbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inbox").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl Inbox {
    pub(crate) fn new(clock: Arc<dyn Clock>, node_message_bytes: Arc<AtomicUsize>) -> Self {
        Self {
            queue: RankedLock::new(Rank::Leaf, Mutex::default()),
            arrived: Condvar::new(),
            clock,
            node_message_bytes,
            worker: RankedLock::new(Rank::Worker, Mutex::default()),
        }
    }

    /// Attaches the worker to the queue.
    pub fn attach(&self, worker: Worker) {
        *self.worker.lock() = Some(worker);
    }

    /// Queues a client's input, and processes it on this thread if possible: now, or at the end of
    /// the task's [deferral](deferral::with_deferred_inputs).
    pub fn submit(self: &Arc<Self>, input: Input, may_sync: MaySync) {
        self.submit_all([input], may_sync);
    }

    /// Like [`Self::submit`] for several inputs, which one iteration processes together.
    pub(crate) fn submit_all(
        self: &Arc<Self>,
        inputs: impl IntoIterator<Item = Input>,
        may_sync: MaySync,
    ) {
        let is_small = {
            let mut queue = self.queue.lock();
            inputs.into_iter().for_each(|input| queue.add(input, &*self.clock));
            queue.is_small()
        };
        self.defer_or_process(is_small, may_sync);
    }

    /// Like [`Self::submit`] for a peer's messages, which are dropped beyond the size limit.
    /// Returns the number dropped.
    pub(crate) fn submit_messages(self: &Arc<Self>, inputs: Vec<Input>) -> usize {
        let mut dropped = 0;
        let mut queue = self.queue.lock();
        let room =
            MESSAGE_BYTES_MAX.saturating_sub(self.node_message_bytes.load(Ordering::Relaxed));
        let mut added = 0;
        for input in inputs {
            let bytes = if matches!(input, Input::Step { .. }) { input.bytes() } else { 0 };
            if added + bytes > room {
                dropped += 1;
                continue;
            }
            added += bytes;
            queue.add(input, &*self.clock);
        }
        queue.message_bytes += added;
        self.node_message_bytes.fetch_add(added, Ordering::Relaxed);
        let is_small = queue.is_small();
        drop(queue);
        self.defer_or_process(is_small, MaySync::Yes);
        dropped
    }

    fn defer_or_process(self: &Arc<Self>, is_small: bool, may_sync: MaySync) {
        if !(is_small && deferral::try_defer(self, may_sync)) {
            self.process(may_sync);
        }
    }

    /// Wakes the worker's thread for the queued inputs, unless an iteration is already triggered.
    pub(crate) fn process_on_own_thread(&self) {
        if self.queue.lock().trigger() {
            self.arrived.notify_one();
        }
    }

    /// Runs the worker inline or wakes its thread, unless an iteration is already triggered.
    pub(crate) fn process(&self, may_sync: MaySync) {
        let is_small = {
            let mut queue = self.queue.lock();
            if !queue.trigger() {
                return;
            }
            queue.is_small()
        };
        if !is_small {
            self.arrived.notify_one();
            return;
        }
        if let Some(permit) = self.run_inline(may_sync)
            && let Some(points) = permit.sync()
        {
            self.push_and_run(Input::Synced(points));
        }
    }

    /// Runs the worker on this thread, unless another thread is running it.
    ///
    /// No trigger is lost in that case: every thread checks for one after it releases the worker,
    /// and then runs the worker again or wakes its thread.
    fn run_inline(&self, mut may_sync: MaySync) -> Option<InlineSyncPermit> {
        let mut permit = None;
        for _ in 0..INLINE_ITERATIONS_MAX {
            let Some(mut worker) = self.worker.try_lock() else { return permit };
            if let IterationResult::SyncInline(granted) =
                self.run_once(&mut worker, may_sync, false)
            {
                permit = Some(granted);
            }
            drop(worker);
            // The next inputs are those of other threads, which may have forbidden it.
            may_sync = MaySync::No;
            let queue = self.queue.lock();
            if !queue.is_triggered {
                return permit;
            }
            if !queue.is_small() {
                break;
            }
        }
        self.arrived.notify_one();
        permit
    }

    /// Runs the worker's thread until shutdown. It ticks, and processes the inputs that were not
    /// handled inline.
    pub fn run(&self) {
        let mut timeout = Duration::ZERO;
        loop {
            self.wait(timeout);
            let mut worker = self.worker.lock();
            self.run_once(&mut worker, MaySync::No, true);
            let Some(worker) = worker.as_ref() else { return };
            timeout = worker.until_due();
        }
    }

    fn run_once(
        &self,
        slot: &mut Option<Worker>,
        may_sync: MaySync,
        on_own_thread: bool,
    ) -> IterationResult {
        let Some(worker) = slot else { return IterationResult::Nothing };
        // The worker's state cannot be trusted after a panic, and the node cannot run without it.
        let outcome = catch_unwind(AssertUnwindSafe(|| worker.run_once(may_sync, on_own_thread)));
        let result = outcome.unwrap_or_else(|_| {
            (worker.fatal)("the replica worker panicked; please report this bug".to_owned());
            IterationResult::Stopped
        });
        if matches!(result, IterationResult::Stopped) {
            *slot = None;
            self.close();
        }
        result
    }

    /// Drops all queued and future inputs.
    fn close(&self) {
        let mut queue = self.queue.lock();
        queue.closed = true;
        queue.inputs.clear();
        self.arrived.notify_one();
    }

    /// Waits until there is something to do, or for `timeout`.
    fn wait(&self, timeout: Duration) {
        let mut queue = self.queue.lock();
        if !queue.is_triggered && !queue.closed && !queue.woken {
            queue.wait_for(&self.arrived, timeout);
        }
        queue.woken = false;
    }
}

impl Queue for Inbox {
    fn push(&self, input: Input) {
        let mut queue = self.queue.lock();
        queue.add(input, &*self.clock);
        if queue.trigger() {
            drop(queue);
            self.arrived.notify_one();
        }
    }

    fn push_and_run(&self, input: Input) {
        self.queue.lock().add(input, &*self.clock);
        self.process(MaySync::No);
    }

    fn take(&self, into: &mut Vec<Input>) -> Arrivals {
        let mut queue = self.queue.lock();
        self.node_message_bytes.fetch_sub(queue.message_bytes, Ordering::Relaxed);
        (queue.bytes, queue.message_bytes, queue.is_triggered) = (0, 0, false);
        std::mem::swap(&mut queue.inputs, into);
        std::mem::take(&mut queue.arrivals)
    }

    fn wake(&self) {
        self.queue.lock().woken = true;
        self.arrived.notify_one();
    }

    #[cfg(any(test, feature = "test-util"))]
    fn is_empty(&self) -> bool {
        self.queue.lock().inputs.is_empty()
    }
}

impl QueueState {
    fn add(&mut self, input: Input, clock: &dyn Clock) {
        if self.closed {
            return;
        }
        self.bytes += input.bytes();
        if input.sync_urgency().is_some() {
            self.arrivals.write.get_or_insert_with(|| clock.monotonic());
        } else if matches!(&input, Input::Synced(points) if !points.is_empty()) {
            self.arrivals.synced.get_or_insert_with(|| clock.monotonic());
        }
        self.inputs.push(input);
    }

    /// Returns whether the caller must trigger an iteration, and assumes that it does.
    fn trigger(&mut self) -> bool {
        !self.inputs.is_empty() && !std::mem::replace(&mut self.is_triggered, true)
    }

    /// Whether the queue is small enough to be processed on a runtime thread.
    fn is_small(&self) -> bool {
        self.bytes <= INLINE_BYTES_MAX && self.inputs.len() <= INLINE_INPUTS_MAX
    }
}
