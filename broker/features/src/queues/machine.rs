//! The leader's state machine for the queues of one partition, during one leader epoch. It uses no
//! clock, runtime or I/O: the caller passes in the time and the log's bounds, and stores the
//! entries that it takes out.
//!
//! The machine holds the *committed* log state. A change first collects in the queue's pending
//! changes, and takes effect when its entry commits. Until then the message is neither locked nor
//! ready. So a failure is stored before the redelivery, and a key's next message waits until the
//! acknowledgement is durable. One entry is written at a time.

mod advance;
mod changes;
mod dead_letters;
mod deliver;
mod describe;
mod disconnect;
mod exclude;
mod hand_off;
#[cfg(test)]
mod invariants;
mod isolate;
mod keys;
mod letter_index;
mod losses;
mod messages;
mod mirrored;
#[cfg(test)]
mod model_tests;
mod operator;
mod progress;
mod purge;
mod queue;
mod reservation;
mod reserve;
mod settle;
mod stamp;
mod stored_locks;
mod survey;
mod suspects;
#[cfg(test)]
pub(super) mod testing;
#[cfg(test)]
mod tests;
mod waiting;

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_wire::feature_level;
use highwater_wire::internal::QueuesEntry;

pub(super) use self::dead_letters::{Intent, Letter, RelayResult, RelayStep};
pub(super) use self::deliver::{Delivery, Next};
pub(super) use self::exclude::SurveyRequest;
use self::hand_off::HandOff;
pub(super) use self::letter_index::LetterIndex;
pub use self::losses::Loss;
pub use self::messages::{
    Action, Availability, Disconnect, Holding, Outcome, Receipt, Selection, Settlement, Worker,
};
pub(super) use self::operator::Reopening;
pub use self::progress::Stall;
pub(super) use self::purge::Purged;
pub(super) use self::queue::Queue;
pub(super) use self::survey::{Exclusion, Exclusions, Missing};
pub(super) use self::waiting::Waiting;
use crate::cluster::{KeptRanges, QueueId, QueueOrder, QueueSettings};
use crate::coordinator::Now;
use crate::replica::queue_limits::{LOOK_AHEAD_MAX, REASONS_BYTES_MAX};
use crate::replica::{QueueStates, ReplicaView, Visibility};

/// For how long after a majority has responded the leader may grant and confirm locks.
const LEADER_LEASE: Duration = Duration::from_secs(1);
/// For how long a worker may rely on a lock after it requested the last confirmation.
pub(super) const LOCK_RELIANCE: Duration = Duration::from_secs(1);
/// For how long messages wait that a worker may still hold.
const GRACE_PERIOD: Duration = LEADER_LEASE.saturating_add(LOCK_RELIANCE);
/// The interval between ticks during a grace period.
const GRACE_TICK: Duration = Duration::from_millis(100);
/// A longer pause between two readings of the clock is a stall, during which no worker could have
/// reported a lock. Grace periods advance by at most this much.
const STALL: Duration = Duration::from_millis(250);

/// What the metadata says about a queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Definition {
    pub(super) name: String,
    pub(super) settings: QueueSettings,
    /// The earlier filters that still apply in this partition.
    pub(super) kept: KeptRanges,
    /// The share group that created the queue. Its members cannot report locks.
    pub(super) share_group: Option<String>,
}

/// The queues of a topic as of one index of the metadata.
#[derive(Clone, Debug, Default)]
pub(super) struct Definitions {
    pub(super) metadata_index: u64,
    pub(super) feature_level: u32,
    pub(super) by_id: BTreeMap<QueueId, Definition>,
}

/// The committed part of the partition's log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LogBounds {
    pub(super) start_offset: u64,
    pub(super) stable_offset: u64,
    pub(super) high_watermark: u64,
    /// No transaction marker, and no gap of a stopped mirror, is at or after this offset.
    pub(super) markers_end_offset: u64,
}

impl From<&ReplicaView> for LogBounds {
    fn from(view: &ReplicaView) -> Self {
        Self {
            start_offset: view.log_start_offset,
            stable_offset: view.stable_offset,
            high_watermark: view.high_watermark,
            // Until a mirror stops, its queues follow the source's and pass over nothing themselves.
            markers_end_offset: match view.is_mirroring {
                true => view.markers_end_offset,
                false => view.markers_end_offset.max(view.mirrored_end_offset),
            },
        }
    }
}

/// Where a leader's epoch begins.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Takeover {
    pub(super) raft_group: u64,
    pub(super) leader_epoch: u64,
    /// The last earlier epoch that has an entry in the log.
    pub(super) previous_epoch: u64,
    /// The end of the records that earlier leaders may have delivered.
    pub(super) offset: u64,
    /// Whether the nodes' clocks disagree, so that a stored time cannot be compared with the present.
    pub(super) is_time_disputed: bool,
}

/// What a queue needs to know about its partition. The machine refreshes it before each call.
#[derive(Clone, Copy, Debug, Default)]
struct Context {
    takeover: Takeover,
    now: Now,
    /// The time for which this leader has run without stalls.
    running: Duration,
    log: LogBounds,
    lease_until: Duration,
    /// Whether a hand-off forbids granting locks.
    is_handed_off: bool,
    /// Whether the node is shutting down.
    is_stopping: bool,
    /// Whether the cluster has reached `feature_level::SAFE_QUEUES`.
    reports_losses: bool,
    /// How much of the shared limit on unfinished messages the other queues use.
    unacked_elsewhere: u64,
    /// This queue's part of [`LOOK_AHEAD_MAX`], if it has order by key.
    look_ahead: u64,
    /// How many more bytes of reasons the partition may store.
    reason_room: usize,
}

impl Context {
    fn configure(&mut self, definitions: &Definitions) {
        self.reports_losses = definitions.feature_level >= feature_level::SAFE_QUEUES;
    }

    fn has_lease(&self) -> bool {
        self.now.monotonic < self.lease_until
    }
}

/// Returns which records a queue delivers.
pub(super) fn visibility(settings: &QueueSettings) -> Visibility {
    if settings.is_uncommitted { Visibility::Uncommitted } else { Visibility::Committed }
}

/// The queues of one partition on its leader.
#[derive(Debug)]
pub(super) struct Machine {
    context: Context,
    queues: BTreeMap<QueueId, Queue>,
    metadata_index: u64,
    /// Deleted queues whose state is still in the log.
    deleted: Vec<QueueId>,
    hand_off: HandOff,
    /// The numbers of entries that were taken, and of those that have committed.
    entries_taken: u64,
    entries_committed: u64,
}

impl Machine {
    /// Takes over the committed state. `definitions` must be at least as recent as `stored`, and
    /// the leader must have committed an entry in its epoch.
    pub(super) fn new(
        stored: QueueStates,
        definitions: &Definitions,
        takeover: Takeover,
        now: Now,
        log: LogBounds,
    ) -> Self {
        let hand_off = HandOff::after_takeover(stored.hand_off.is_some());
        let mut context = Context { takeover, now, log, ..Context::default() };
        context.configure(definitions);
        let (mut queues, mut deleted) = (BTreeMap::new(), Vec::new());
        for (id, state) in stored.by_id {
            let Some(definition) = definitions.by_id.get(&id) else {
                deleted.push(id);
                continue;
            };
            let queue = Queue::load(id, definition, state, stored.hand_off.as_ref(), context);
            queues.insert(id, queue);
        }
        Self {
            context,
            queues,
            metadata_index: definitions.metadata_index,
            deleted,
            hand_off,
            entries_taken: 0,
            entries_committed: 0,
        }
    }

    /// Applies newer metadata. `start_offsets` has an entry for each queue that is new here.
    pub(super) fn configure(
        &mut self,
        definitions: &Definitions,
        start_offsets: &BTreeMap<QueueId, u64>,
    ) {
        self.metadata_index = definitions.metadata_index;
        self.context.configure(definitions);
        let deleted = self.queues.extract_if(.., |id, _| !definitions.by_id.contains_key(id));
        self.deleted.extend(deleted.map(|(id, _)| id));
        for (id, definition) in &definitions.by_id {
            match (self.queues.get_mut(id), start_offsets.get(id)) {
                (Some(queue), _) => queue.configure(definition),
                (None, Some(start)) => {
                    self.queues.insert(*id, Queue::create(*id, definition, *start, self.context));
                }
                (None, None) => {}
            }
        }
    }

    pub(super) fn metadata_index(&self) -> u64 {
        self.metadata_index
    }

    pub(super) fn queue_ids(&self) -> Vec<QueueId> {
        self.queues.keys().copied().collect()
    }

    /// Returns whether the partition has no queue, and its log agrees.
    pub(super) fn is_empty(&self) -> bool {
        self.queues.is_empty() && self.awaited_entry() == self.entries_committed
    }

    /// Sets the time and the log's bounds for the calls that follow.
    pub(super) fn observe(&mut self, now: Now, log: LogBounds) {
        let context = &mut self.context;
        debug_assert!(now.monotonic >= context.now.monotonic, "the time goes backwards");
        debug_assert!(log.high_watermark >= context.log.high_watermark, "the log shrinks");
        context.running += now.monotonic.saturating_sub(context.now.monotonic).min(STALL);
        (context.now, context.log) = (now, log);
    }

    /// Records that a majority has accepted this leader since `started`.
    pub(super) fn confirm_leadership(&mut self, started: Duration) {
        self.context.lease_until = self.context.lease_until.max(started + LEADER_LEASE);
    }

    /// Returns whether the leader may grant and confirm locks.
    pub(super) fn has_lease(&self) -> bool {
        self.context.has_lease()
    }

    pub(super) fn queue(&mut self, id: QueueId) -> Option<&mut Queue> {
        let others = self.queues.iter().filter(|(other, _)| **other != id);
        let used = others.map(|(_, queue)| queue.unacked_or_reserved());
        let keyed = self.queues.values().filter(|queue| queue.order() == QueueOrder::Key).count();
        let reason_bytes = self.queues.values().map(Queue::reason_bytes).sum();
        let context = Context {
            is_handed_off: self.hand_off.forbids_locks(),
            unacked_elsewhere: used.fold(0, u64::saturating_add),
            look_ahead: LOOK_AHEAD_MAX / keyed.max(1) as u64,
            reason_room: REASONS_BYTES_MAX.saturating_sub(reason_bytes),
            ..self.context
        };
        let queue = self.queues.get_mut(&id)?;
        queue.context = context;
        Some(queue)
    }

    /// Stops granting stored locks, and ends the reservations. Once that is committed, a shutdown
    /// leaves no message locked that no worker has received. From now on no lock expires, and no
    /// worker counts as lost, because the node itself disconnects them.
    pub(super) fn prepare_to_stop(&mut self) {
        self.context.is_stopping = true;
        self.queues.values_mut().for_each(Queue::end_reservation);
    }

    /// Processes timeouts, and the messages that retention has deleted.
    pub(super) fn tick(&mut self) {
        self.hand_off.tick(self.context.now.monotonic);
        for id in self.queue_ids() {
            if let Some(queue) = self.queue(id) {
                queue.tick();
            }
        }
    }

    /// Returns the monotonic time by which [`Self::tick`] must be called.
    pub(super) fn next_deadline(&self) -> Option<Duration> {
        let queues = self.queues.values().filter_map(Queue::next_deadline);
        queues.chain(self.hand_off.deadline()).min()
    }

    fn has_changes(&self) -> bool {
        self.hand_off.needs_entry()
            || !self.deleted.is_empty()
            || self.queues.values().any(|queue| !queue.pending.is_empty())
    }

    /// Returns whether [`Self::take_entry`] would return an entry.
    pub(super) fn has_entry(&self) -> bool {
        self.entries_taken == self.entries_committed
            && self.hand_off.allows_entries()
            && self.has_changes()
    }

    /// Returns the value of [`Self::entries_committed`] at which all changes so far are committed.
    pub(super) fn awaited_entry(&self) -> u64 {
        self.entries_taken + u64::from(self.has_changes())
    }

    pub(super) fn entries_committed(&self) -> u64 {
        self.entries_committed
    }

    /// Returns the next entry, unless one is being written. The caller must retry it until it
    /// commits, or drop the machine.
    pub(super) fn take_entry(&mut self) -> Option<QueuesEntry> {
        if !self.has_entry() {
            return None;
        }
        self.entries_taken += 1;
        let mut entry = QueuesEntry {
            deleted: std::mem::take(&mut self.deleted),
            hand_off: self.hand_off.take(&self.queues, self.context.now.monotonic),
            ..QueuesEntry::default()
        };
        for id in self.queue_ids() {
            if let Some(queue) = self.queue(id).filter(|queue| !queue.pending.is_empty()) {
                entry.changes.insert(id, queue.take_change());
            }
        }
        if !entry.deleted.is_empty() || entry.changes.values().any(|it| it.retention.is_some()) {
            entry.metadata_index = self.metadata_index;
        }
        Some(entry)
    }

    /// Applies the entry that was taken last, now that it is committed.
    pub(super) fn committed(&mut self, entry: &QueuesEntry, append_time_ms: i64) {
        // A wrong count would confirm changes that are not durable.
        assert_eq!(self.entries_taken, self.entries_committed + 1, "no entry is being written");
        self.entries_committed += 1;
        self.hand_off.committed(self.context.now.monotonic);
        for (id, change) in &entry.changes {
            if let Some(queue) = self.queue(*id) {
                queue.committed(change, append_time_ms);
            }
        }
    }
}
