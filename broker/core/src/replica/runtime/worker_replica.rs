//! A replica's Raft [`Core`], together with the state that its worker thread keeps for it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::published::SharedState;
use crate::locks::{Rank, RankedLock};
use crate::replica::cleanup::deletion::TRANSACTION_WAIT_MS_DEFAULT;
use crate::replica::cleanup::retention::{AcknowledgedTrim, FutureSegments};
use crate::replica::core::{Core, Effects, Proposal, WakeTimer};
use crate::replica::options::PartitionSettings;
use crate::replica::watch::Watchers;

/// The most items for which an awake replica keeps each of its buffers between iterations.
const BUFFER_ITEMS_MAX: usize = 4;

/// A replica as its worker thread holds it.
pub struct Replica {
    pub(crate) core: Core,
    pub shared: Arc<SharedState>,
    pub settings: PartitionSettings,
    pub effects: Effects,
    pub(crate) proposals: Vec<Proposal>,
    /// Tokens of this iteration's ReadIndex requests, which share one round.
    pub(crate) read_index_tokens: Vec<u64>,
    pub dirty: bool,
    /// Whether the replica is among those that its worker ticks.
    pub(crate) is_ticking: bool,
    /// The log has advanced since its progress was last recorded in the journal.
    pub has_progress: bool,
    pub(crate) wake_timer: WakeTimer,
    /// The files of a snapshot are being fetched.
    pub(crate) is_fetching_segments: bool,
    pub(crate) elections_counted: u64,
    /// The active segment's first index at the last retention check. A change means that a new
    /// segment has started, so the size limit may be exceeded.
    pub(crate) retention_checked_at: u64,
    /// Segments with timestamps in the future.
    pub(crate) future_segments: FutureSegments,
    pub(crate) acknowledged_trim: AcknowledgedTrim,
}

impl Replica {
    /// Wraps a core and creates the state that is shared with its handles.
    pub(crate) fn new(core: Core, settings: PartitionSettings, node: u64) -> Self {
        let shared = Arc::new(SharedState {
            group: core.group(),
            replica: core.replica(),
            node,
            topic_id: core.topic_id().into(),
            members: RankedLock::new(Rank::Leaf, RwLock::new(Arc::new(core.members()))),
            reader: core.partition_reader(),
            remote_pointer: Arc::clone(&core.shared_pointer),
            is_writable: AtomicBool::new(false),
            settings: RankedLock::new(Rank::Leaf, Mutex::new(settings)),
            compaction_triggers: RankedLock::new(Rank::Leaf, Mutex::default()),
            superseding_end: AtomicU64::new(0),
            transfer: Mutex::default(),
            erased_to: AtomicU64::new(0),
            waiting_letters_from: AtomicU64::new(0),
            recent_keys_from: AtomicU64::new(u64::MAX),
            removed_tombstones: RankedLock::new(Rank::Leaf, Mutex::default()),
            transaction_wait_ms: AtomicU32::new(TRANSACTION_WAIT_MS_DEFAULT),
            durable_applied: AtomicU64::new(core.durable_applied_index()),
            view: watch::Sender::new(core.view()),
            watchers: Watchers::default(),
            followers: RankedLock::new(Rank::Leaf, Mutex::default()),
            transactions: RankedLock::new(Rank::Leaf, Mutex::new(core.unstable_transactions())),
            transfer_notices: RankedLock::new(Rank::Leaf, Mutex::default()),
            quarantined: OnceLock::new(),
            conflict: OnceLock::new(),
            store_conflict: RankedLock::new(Rank::Leaf, Mutex::default()),
            traffic: OnceLock::new(),
            remote_log: OnceLock::new(),
            records_sent: AtomicU64::new(0),
        });
        Self {
            core,
            shared,
            settings,
            effects: Effects::default(),
            proposals: Vec::new(),
            read_index_tokens: Vec::new(),
            dirty: false,
            is_ticking: false,
            has_progress: false,
            wake_timer: WakeTimer::default(),
            is_fetching_segments: false,
            elections_counted: 0,
            retention_checked_at: 0,
            future_segments: FutureSegments::default(),
            acknowledged_trim: AcknowledgedTrim::default(),
        }
    }

    /// Ticks the core, and returns whether there is anything to flush. Most ticks only count.
    pub(crate) fn tick(&mut self, live: &BTreeSet<u64>) -> bool {
        let role = |core: &Core| (core.is_leader(), core.elections());
        let before = role(&self.core);
        self.core.tick(live, &mut self.effects);
        let has_changed = self.dirty
            || role(&self.core) != before
            || self.core.is_asleep()
            || self.core.quarantined().is_some()
            || self.has_effects();
        debug_assert!(
            has_changed || self.core.view() == *self.shared.view.borrow(),
            "a tick without effects changed the view"
        );
        has_changed
    }

    /// Whether this leader's log still shows a mirror that has stopped according to the metadata.
    pub(crate) fn lacks_mirror_stop(&self) -> bool {
        self.core.is_mirroring()
            && self.core.is_leader()
            && self.shared.is_writable.load(Ordering::Relaxed)
    }

    fn has_effects(&self) -> bool {
        let Effects {
            persist,
            checkpoints,
            discard,
            discarded,
            messages,
            appended,
            quiesces,
            responses,
            failure,
            // These imply `persist`.
            appended_bytes: _,
            appended_entries: _,
        } = &self.effects;
        let file_tasks = checkpoints.len() + discarded.len();
        let outputs = messages.len() + appended.len() + quiesces.len() + responses.len();
        persist.is_some() || discard.is_some() || failure.is_some() || file_tasks + outputs > 0
    }

    /// Frees the drained buffers that have grown large, and all of a sleeping replica's.
    pub(crate) fn trim_buffers(&mut self) {
        fn trim<T>(buffer: &mut Vec<T>, items_max: usize) {
            if buffer.capacity() > items_max {
                buffer.shrink_to_fit();
            }
        }
        let items_max = if self.is_ticking { BUFFER_ITEMS_MAX } else { 0 };
        trim(&mut self.proposals, items_max);
        trim(&mut self.effects.messages, items_max);
        trim(&mut self.effects.appended, items_max);
        trim(&mut self.effects.responses, items_max);
    }
}

impl std::fmt::Debug for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Replica").field("group", &self.shared.group).finish_non_exhaustive()
    }
}
