//! The events that an exactly-once worker has received and not yet committed, with their output.
//!
//! Events finish in any order, but a committed offset covers all earlier events. An event's output
//! is therefore ready only when every earlier event of its partition is finished too.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use tokio::sync::watch;

use super::WorkerStats;
use crate::group::{Claim, Delivery, OwnershipKey};
use crate::producer::HeldRecord;
use crate::record::Event;

/// The size of the finished events and their output at which the worker stops reading.
const HELD_BYTES_MAX: usize = 64 << 20;
/// Roughly the memory that a finished event takes beside its output.
const ENTRY_BYTES: usize = 256;
/// The size at which a transaction takes no further event.
const TRANSACTION_BYTES_MAX: usize = 8 << 20;

/// How an event ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Disposition {
    Done,
    Skipped,
    Duplicate,
    DeadLettered,
}

impl Disposition {
    pub(super) fn count(self, stats: &mut WorkerStats) {
        match self {
            Self::Done => stats.done += 1,
            Self::Skipped => stats.skipped += 1,
            Self::Duplicate => stats.duplicates += 1,
            Self::DeadLettered => stats.dead_lettered += 1,
        }
    }
}

/// The result of a finished event.
#[derive(Debug)]
pub(super) struct Finished {
    pub(super) disposition: Disposition,
    /// The event, if it has output. It is dead-lettered if the brokers reject that output.
    pub(super) event: Option<Arc<Event>>,
    pub(super) attempts: u32,
    pub(super) output: Vec<HeldRecord>,
    bytes: usize,
}

impl Finished {
    pub(super) fn new(
        disposition: Disposition,
        event: &Arc<Event>,
        attempts: u32,
        output: Vec<HeldRecord>,
    ) -> Self {
        if output.is_empty() {
            return Self::without_output(disposition);
        }
        let event_bytes = event.value.as_ref().map_or(0, |value| value.len());
        let bytes = ENTRY_BYTES + event_bytes + output.iter().map(HeldRecord::bytes).sum::<usize>();
        Self { disposition, event: Some(Arc::clone(event)), attempts, output, bytes }
    }

    pub(super) fn without_output(disposition: Disposition) -> Self {
        Self { disposition, event: None, attempts: 0, output: Vec::new(), bytes: ENTRY_BYTES }
    }
}

/// An event that a transaction can commit.
pub(super) struct ReadyEvent {
    pub(super) claim: Arc<Claim>,
    pub(super) finished: Arc<Finished>,
}

struct Entry {
    claim: Arc<Claim>,
    /// `None` while the event is in progress, or if it was given up.
    finished: Option<Arc<Finished>>,
    /// Whether the event is left to the partition's next owner.
    is_given_up: bool,
}

impl Entry {
    fn bytes(&self) -> usize {
        self.finished.as_ref().map_or(0, |finished| finished.bytes)
    }
}

/// Invariants: no queue is empty, each is in offset order, and `bytes` is the sum over all entries.
#[derive(Default)]
struct State {
    queues: BTreeMap<OwnershipKey, VecDeque<Entry>>,
    bytes: usize,
    /// Whether the committer has stopped.
    is_closed: bool,
}

impl State {
    /// Returns an event's entry, and its place in its queue.
    fn find(&mut self, claim: &Claim) -> Option<(usize, &mut Entry)> {
        let queue = self.queues.get_mut(&claim.ownership())?;
        let index = queue.binary_search_by_key(&claim.offset(), |it| it.claim.offset()).ok()?;
        Some((index, &mut queue[index]))
    }

    fn has_ready(&self) -> bool {
        self.queues.values().filter_map(VecDeque::front).any(|entry| entry.finished.is_some())
    }
}

/// The uncommitted events of each partition.
#[derive(Default)]
pub(super) struct Ledger(watch::Sender<State>);

impl Ledger {
    /// Adds an event. The events of a partition must be added in the order of their delivery.
    pub(super) fn register(&self, delivery: &Delivery) {
        let Some(claim) = delivery.claim() else { return };
        self.0.send_if_modified(|state| {
            let entry = Entry { claim: Arc::clone(claim), finished: None, is_given_up: false };
            state.queues.entry(claim.ownership()).or_default().push_back(entry);
            // Nothing waits for an unfinished event.
            false
        });
    }

    /// Sets or replaces an event's result, unless its partition was lost.
    pub(super) fn finish(&self, claim: &Claim, finished: &Arc<Finished>) {
        self.0.send_if_modified(|state| {
            let Some((index, entry)) = state.find(claim) else { return false };
            let replaced = entry.bytes();
            entry.finished = Some(Arc::clone(finished));
            state.bytes = state.bytes - replaced + finished.bytes;
            index == 0
        });
    }

    /// Records that this worker will not finish an event.
    pub(super) fn give_up(&self, claim: &Claim) {
        self.0.send_if_modified(|state| {
            if let Some((_, entry)) = state.find(claim) {
                entry.is_given_up = true;
            }
            false
        });
    }

    /// Removes the committed events, which it passes to `count`, and those that can no longer be
    /// committed.
    pub(super) fn sweep(&self, mut count: impl FnMut(Disposition)) {
        self.0.send_modify(|State { queues, bytes, .. }| {
            queues.retain(|_, queue| {
                let committed = queue.iter().take_while(|entry| entry.claim.is_done()).count();
                for finished in queue.drain(..committed).filter_map(|entry| entry.finished) {
                    *bytes -= finished.bytes;
                    count(finished.disposition);
                }
                // Dropping a claim lets the partition move, so its handlers must have returned.
                let has_ended = |entry: &Entry| entry.is_given_up || entry.finished.is_some();
                let is_kept = queue.front().is_some_and(|first| {
                    first.claim.is_owned() && !(first.is_given_up && queue.iter().all(has_ended))
                });
                if !is_kept {
                    *bytes -= queue.iter().map(Entry::bytes).sum::<usize>();
                }
                is_kept
            });
        });
    }

    /// Returns the events for the next transaction. The partitions take turns, starting with the
    /// one that `rotation` selects, so that the limits starve none of them.
    pub(super) fn ready(&self, events_max: usize, rotation: usize) -> Vec<ReadyEvent> {
        let state = self.0.borrow();
        let mut turns: VecDeque<_> = state.queues.values().map(VecDeque::iter).collect();
        turns.rotate_left(rotation % turns.len().max(1));
        let (mut ready, mut bytes) = (Vec::new(), 0);
        while ready.len() < events_max
            && bytes < TRANSACTION_BYTES_MAX
            && let Some(mut entries) = turns.pop_front()
        {
            if let Some(Entry { claim, finished: Some(finished), .. }) = entries.next() {
                bytes += finished.bytes;
                ready.push(ReadyEvent { claim: Arc::clone(claim), finished: Arc::clone(finished) });
                turns.push_back(entries);
            }
        }
        ready
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.borrow().queues.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.0.borrow().bytes >= HELD_BYTES_MAX
    }

    /// Records that nothing more will be committed.
    pub(super) fn close(&self) {
        self.0.send_modify(|state| state.is_closed = true);
    }

    /// Waits until the worker may read another event.
    pub(super) async fn wait_for_room(&self) {
        self.wait_for(|state| state.bytes < HELD_BYTES_MAX).await;
    }

    /// Waits until there is room for an event's output. The first event of a partition never waits,
    /// because the others cannot be committed without it.
    pub(super) async fn wait_for_room_for(&self, claim: &Claim) {
        self.wait_for(|state| {
            let first = || state.queues.get(&claim.ownership())?.front();
            state.bytes < HELD_BYTES_MAX
                || first().is_none_or(|it| it.claim.offset() == claim.offset())
        })
        .await;
    }

    /// Waits until an event is ready to commit.
    pub(super) async fn wait_for_ready(&self) {
        self.wait_for(State::has_ready).await;
    }

    /// Waits until every ready event is committed, or never will be.
    pub(super) async fn wait_for_commits(&self) {
        self.wait_for(|state| state.is_closed || !state.has_ready()).await;
    }

    async fn wait_for(&self, condition: impl Fn(&State) -> bool) {
        // The sender lives as long as `self`.
        _ = self.0.subscribe().wait_for(condition).await;
    }
}
