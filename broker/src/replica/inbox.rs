//! The queue in front of a worker.
//!
//! Owns: the bound on Raft traffic that waits for it, and on whose thread it is done. Never: what is done.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use parking_lot::{Condvar, Mutex};

use super::input::{Input, LITTLE_BYTES, MaySync, Queue};
use super::worker::{BurstResult, Worker};
use crate::locks::{Ordered, Rank};

/// Payload bytes of Raft messages that may wait in an inbox. Beyond it messages are dropped: raft sends them again.
const MESSAGE_BYTES_MAX: usize = 128 << 20;
/// Up to so many inputs are worked off by whoever brings them.
const LITTLE_INPUTS: usize = 64;

#[derive(Debug, Default)]
struct Waiting {
    inputs: Vec<Input>,
    /// Payload of what waits.
    bytes: usize,
    /// The part of it that peers' messages carry.
    message_bytes: usize,
    /// The worker has ended: whoever asks is told so by the answer's sender being dropped.
    closed: bool,
    /// Something will be due sooner than the worker's thread thinks.
    woken: bool,
}

/// The queue in front of a worker, and the worker.
///
/// A worker has a thread, but waking a thread costs more than most of what it is asked to do. So whoever brings something small
/// and finds the worker at rest does the work on the spot. Everybody takes all that waits: the order of inputs is kept, whoever works.
pub(crate) struct Inbox {
    waiting: Ordered<Mutex<Waiting>>,
    arrived: Condvar,
    /// Held by whoever works; `None` before the start and after the end.
    worker: Ordered<Mutex<Option<Worker>>>,
}

impl Default for Inbox {
    fn default() -> Self {
        Self {
            waiting: Ordered::new(Rank::Leaf, Mutex::default()),
            arrived: Condvar::new(),
            worker: Ordered::new(Rank::Worker, Mutex::default()),
        }
    }
}

impl std::fmt::Debug for Inbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Inbox").field("waiting", &self.waiting).finish_non_exhaustive()
    }
}

impl Inbox {
    /// Puts the worker behind the queue.
    pub(crate) fn begin(&self, worker: Worker) {
        *self.worker.lock() = Some(worker);
    }

    /// Adds messages from a peer as far as they fit, and does the same; answers how many were dropped.
    pub(crate) fn push_messages(&self, inputs: impl IntoIterator<Item = Input>) -> usize {
        let mut dropped = 0;
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return 0;
        }
        let was_empty = waiting.inputs.is_empty();
        for input in inputs {
            if matches!(input, Input::Step { .. })
                && waiting.message_bytes + input.bytes() > MESSAGE_BYTES_MAX
            {
                dropped += 1;
                continue;
            }
            waiting.add(input);
        }
        let added = waiting.added(was_empty);
        drop(waiting);
        self.work_or_wake(added, MaySync::Yes);
        dropped
    }

    fn add(&self, input: Input) -> Added {
        let mut waiting = self.waiting.lock();
        if waiting.closed {
            return Added::default();
        }
        let was_empty = waiting.inputs.is_empty();
        waiting.add(input);
        waiting.added(was_empty)
    }

    /// Sees to it that somebody works. Who was not the first need not: the first has seen to it, and has not begun yet.
    fn work_or_wake(&self, added: Added, stay: MaySync) {
        if !added.is_first {
            return;
        }
        match self.worker.try_lock() {
            Some(mut worker) if added.is_little => {
                let left = self.burst(&mut worker, stay, false);
                drop(worker);
                if let BurstResult::ToSync(here, points) = left
                    && here.sync(&points)
                {
                    self.push_and_work(Input::Synced(points), MaySync::No);
                }
            }
            _ => {
                self.arrived.notify_one();
            }
        }
    }

    /// The worker's thread: ticks, and does what others left. Until told to stop.
    pub(crate) fn run(&self) {
        let mut timeout = Duration::ZERO;
        loop {
            self.wait(timeout);
            let mut worker = self.worker.lock();
            self.burst(&mut worker, MaySync::No, true);
            let Some(worker) = worker.as_ref() else { return };
            timeout = worker.until_due();
        }
    }

    fn burst(&self, slot: &mut Option<Worker>, stay: MaySync, ticks: bool) -> BurstResult {
        let Some(worker) = slot else { return BurstResult::Nothing };
        // What a panic leaves behind cannot be trusted, and half a node helps nobody.
        let outcome = catch_unwind(AssertUnwindSafe(|| worker.burst(stay, ticks)));
        let left = outcome.unwrap_or_else(|_| {
            (worker.fatal)("the replica worker panicked; please report this bug".to_owned());
            BurstResult::Ended
        });
        if matches!(left, BurstResult::Ended) {
            *slot = None;
            self.close();
        }
        left
    }

    /// Nobody takes anything any more.
    fn close(&self) {
        let mut waiting = self.waiting.lock();
        waiting.closed = true;
        waiting.inputs.clear();
        self.arrived.notify_one();
    }

    /// Waits until there is something to do, or for `timeout`.
    fn wait(&self, timeout: Duration) {
        let mut waiting = self.waiting.lock();
        if waiting.inputs.is_empty() && !waiting.closed && !waiting.woken {
            waiting.wait_for(&self.arrived, timeout);
        }
        waiting.woken = false;
    }
}

impl Queue for Inbox {
    fn push(&self, input: Input) {
        if self.add(input).is_first {
            self.arrived.notify_one();
        }
    }

    fn push_and_work(&self, input: Input, stay: MaySync) {
        let added = self.add(input);
        self.work_or_wake(added, stay);
    }

    fn take(&self, into: &mut Vec<Input>) {
        let mut waiting = self.waiting.lock();
        (waiting.bytes, waiting.message_bytes) = (0, 0);
        std::mem::swap(&mut waiting.inputs, into);
    }

    fn wake(&self) {
        self.waiting.lock().woken = true;
        self.arrived.notify_one();
    }

    #[cfg(test)]
    fn is_empty(&self) -> bool {
        self.waiting.lock().inputs.is_empty()
    }
}

/// What the queue was like when something was added.
#[derive(Clone, Copy, Debug, Default)]
struct Added {
    /// Nothing waited.
    is_first: bool,
    /// All of it is done in less time than it takes to wake a thread.
    is_little: bool,
}

impl Waiting {
    fn add(&mut self, input: Input) {
        let bytes = input.bytes();
        self.bytes += bytes;
        if matches!(input, Input::Step { .. }) {
            self.message_bytes += bytes;
        }
        self.inputs.push(input);
    }

    fn added(&self, was_empty: bool) -> Added {
        Added {
            is_first: was_empty && !self.inputs.is_empty(),
            is_little: self.bytes <= LITTLE_BYTES && self.inputs.len() <= LITTLE_INPUTS,
        }
    }
}
