//! The per-replica state that a worker publishes, which handles read without waiting for the
//! worker.

use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use highwater_wire::internal::Conflict;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{mpsc, oneshot, watch};

use crate::locks::RankedLock;
use crate::metrics::TopicTraffic;
use crate::replica::cleanup::compaction_policy::CompactionTriggers;
use crate::replica::cleanup::tombstones::RemovedTombstones;
use crate::replica::cleanup::transfer::Transfer;
use crate::replica::core::{Quarantine, ReplicaView, UnstableTransaction};
use crate::replica::members::{Follower, Members};
use crate::replica::options::PartitionSettings;
use crate::replica::partition_reader::PartitionReader;
use crate::replica::remote_reads::RemoteLog;
use crate::replica::state::remote_pointer::SharedPointer;
use crate::replica::watch::Watchers;

/// Announces a leadership transfer, which starts once the sender is used or dropped.
pub type TransferNotice = oneshot::Sender<()>;

/// The state shared between a replica's worker and its handles.
#[derive(Debug)]
pub struct SharedState {
    pub group: u64,
    pub replica: u64,
    pub node: u64,
    pub(crate) topic_id: Box<str>,
    /// The membership, which is replaced as a whole on every change.
    pub members: RankedLock<RwLock<Arc<Members>>>,
    pub reader: PartitionReader,
    pub(crate) remote_pointer: Arc<SharedPointer>,
    /// The metadata shows that the topic has no mirror, or that its mirror has stopped.
    pub(crate) is_writable: AtomicBool,
    pub settings: RankedLock<Mutex<PartitionSettings>>,
    pub(crate) compaction_triggers: RankedLock<Mutex<CompactionTriggers>>,
    /// The greatest offset up to which a stepwise compaction has read keys since the replica opened.
    pub(crate) superseding_end: AtomicU64,
    pub(crate) transfer: Mutex<Transfer>,
    /// No file holds a record below this offset, as far as this run knows.
    pub(crate) erased_to: AtomicU64,
    /// The first offset from which the log yields its recent idempotency keys, as of the last
    /// retention check.
    pub(crate) recent_keys_from: AtomicU64,
    pub(crate) removed_tombstones: RankedLock<Mutex<RemovedTombstones>>,
    /// In a dead-letter topic: no letter below this offset is waiting.
    pub(crate) waiting_letters_from: AtomicU64,
    /// The longest that retention waits for an open transaction.
    pub(crate) transaction_wait_ms: AtomicU32,
    /// The last entry that is applied and durable here.
    pub(crate) durable_applied: AtomicU64,
    pub view: watch::Sender<ReplicaView>,
    /// Fired while `view` is locked, so that no reader sees a change before its watch has fired.
    pub(crate) watchers: Watchers,
    /// The leader's view of its followers, refreshed a few times a second.
    pub followers: RankedLock<Mutex<Vec<Follower>>>,
    /// Oldest first. Updated before `view`.
    pub transactions: RankedLock<Mutex<Vec<UnstableTransaction>>>,
    /// Set once the partition's queues have had a leader on this node.
    pub(crate) transfer_notices: RankedLock<Mutex<Option<mpsc::Sender<TransferNotice>>>>,
    pub quarantined: OnceLock<Quarantine>,
    /// Set before `quarantined`, if a conflict is the reason.
    pub(crate) conflict: OnceLock<Conflict>,
    /// A leader epoch, and the offset from which its uploader has found other records in the store.
    pub(crate) store_conflict: RankedLock<Mutex<Option<(u64, u64)>>>,
    /// The topic's traffic counters, cached so that counting produce and fetch traffic takes no
    /// lock.
    pub traffic: OnceLock<Arc<TopicTraffic>>,
    /// Set if the node has a remote store.
    pub(crate) remote_log: OnceLock<RemoteLog>,
    pub(crate) records_sent: AtomicU64,
}

impl SharedState {
    /// Returns the last index that is both applied and durable. Raft never overwrites entries up to
    /// it.
    pub(crate) fn durable_applied_index(&self) -> u64 {
        self.durable_applied.load(Ordering::Acquire)
    }
}
