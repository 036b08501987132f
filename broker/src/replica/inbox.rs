//! A worker's input queue. It bounds the queued Raft traffic and decides which thread runs the
//! worker.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::input::{INLINE_BYTES_MAX, Input, MaySync, Queue};
use super::worker::{IterationResult, Worker};
use crate::locks::{Rank, RankedLock};

/// Maximum payload bytes of queued Raft messages. Further messages are dropped, and raft resends
/// them.
const MESSAGE_BYTES_MAX: usize = 128 << 20;
/// Maximum number of inputs that the submitting thread processes inline.
const INLINE_INPUTS_MAX: usize = 64;

#[derive(Debug, Default)]
struct QueueState {
    inputs: Vec<Input>,
    /// Payload bytes of all queued inputs.
    bytes: usize,
    /// Payload bytes of the queued peer messages.
    message_bytes: usize,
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
pub(crate) struct Inbox {
    queue: RankedLock<Mutex<QueueState>>,
    arrived: Condvar,
    /// Locked by the thread that runs the worker. `None` before the start and after shutdown.
    worker: RankedLock<Mutex<Option<Worker>>>,
}

impl Default for Inbox {
    fn default() -> Self {
        Self {
            queue: RankedLock::new(Rank::Leaf, Mutex::default()),
            arrived: Condvar::new(),
            worker: RankedLock::new(Rank::Worker, Mutex::default()),
        }
    }
}

impl std::fmt::Debug for Inbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inbox").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl Inbox {
    /// Attaches the worker to the queue.
    pub(crate) fn attach(&self, worker: Worker) {
        *self.worker.lock() = Some(worker);
    }

    /// Queues a peer's messages up to the size limit, and processes them inline if possible.
    /// Returns the number dropped.
    pub(crate) fn push_messages(&self, inputs: impl IntoIterator<Item = Input>) -> usize {
        let mut dropped = 0;
        let mut queue = self.queue.lock();
        if queue.closed {
            return 0;
        }
        let was_empty = queue.inputs.is_empty();
        for input in inputs {
            if matches!(input, Input::Step { .. })
                && queue.message_bytes + input.bytes() > MESSAGE_BYTES_MAX
            {
                dropped += 1;
                continue;
            }
            queue.add(input);
        }
        let added = queue.push_result(was_empty);
        drop(queue);
        self.run_or_wake(added, MaySync::Yes);
        dropped
    }

    fn add(&self, input: Input) -> PushResult {
        let mut queue = self.queue.lock();
        if queue.closed {
            return PushResult::default();
        }
        let was_empty = queue.inputs.is_empty();
        queue.add(input);
        queue.push_result(was_empty)
    }

    /// Runs the worker inline or wakes its thread. Does nothing if the queue was not empty, because
    /// an earlier caller has then already triggered an iteration that will drain it.
    fn run_or_wake(&self, added: PushResult, may_sync: MaySync) {
        if !added.is_first {
            return;
        }
        match self.worker.try_lock() {
            Some(mut worker) if added.is_small => {
                let result = self.run_once(&mut worker, may_sync, false);
                drop(worker);
                if let IterationResult::SyncInline(permit, points) = result
                    && permit.sync(&points)
                {
                    self.push_and_run(Input::Synced(points), MaySync::No);
                }
            }
            _ => {
                self.arrived.notify_one();
            }
        }
    }

    /// Runs the worker's thread until shutdown. It ticks, and processes the inputs that were not
    /// handled inline.
    pub(crate) fn run(&self) {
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
        if queue.inputs.is_empty() && !queue.closed && !queue.woken {
            queue.wait_for(&self.arrived, timeout);
        }
        queue.woken = false;
    }
}

impl Queue for Inbox {
    fn push(&self, input: Input) {
        if self.add(input).is_first {
            self.arrived.notify_one();
        }
    }

    fn push_and_run(&self, input: Input, may_sync: MaySync) {
        let added = self.add(input);
        self.run_or_wake(added, may_sync);
    }

    fn take(&self, into: &mut Vec<Input>) {
        let mut queue = self.queue.lock();
        (queue.bytes, queue.message_bytes) = (0, 0);
        std::mem::swap(&mut queue.inputs, into);
    }

    fn wake(&self) {
        self.queue.lock().woken = true;
        self.arrived.notify_one();
    }

    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.queue.lock().inputs.is_empty()
    }
}

/// The state of the queue when an input was added.
#[derive(Clone, Copy, Debug, Default)]
struct PushResult {
    /// The queue was empty.
    is_first: bool,
    /// Processing the queue takes less time than waking a thread.
    is_small: bool,
}

impl QueueState {
    fn add(&mut self, input: Input) {
        let bytes = input.bytes();
        self.bytes += bytes;
        if matches!(input, Input::Step { .. }) {
            self.message_bytes += bytes;
        }
        self.inputs.push(input);
    }

    fn push_result(&self, was_empty: bool) -> PushResult {
        PushResult {
            is_first: was_empty && !self.inputs.is_empty(),
            is_small: self.bytes <= INLINE_BYTES_MAX && self.inputs.len() <= INLINE_INPUTS_MAX,
        }
    }
}
