//! The interface between a coordinator's driver and the state machine that it runs.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::RecordView;

use super::{Layout, QueuedWrite, ResponseSender, WeakQueue};
use crate::cluster::SharedView;
use crate::error::BrokerError;
use crate::replica::{Outcome, PartitionHandle, ProducerEpoch};

/// A record to write: its key, and its value or `None` for a tombstone.
pub(crate) type EncodedRecord = (Bytes, Option<Bytes>);

/// A record read from the coordinator's partition.
#[derive(Clone, Debug)]
pub(crate) struct StoredRecord {
    pub(crate) offset: u64,
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
}

impl From<RecordView> for StoredRecord {
    fn from(RecordView { offset, key, value, .. }: RecordView) -> Self {
        Self { offset: offset.unsigned_abs(), key, value }
    }
}

/// One reading of both clocks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Now {
    pub(crate) monotonic: Duration,
    /// Milliseconds since the Unix epoch.
    pub(crate) wall_ms: i64,
}

/// What a new state machine knows about the coordinator that runs it.
pub(crate) struct Startup<C> {
    /// The machine's state is valid only in this leader epoch.
    pub(crate) leader_epoch: u64,
    pub(crate) handle: PartitionHandle,
    /// The machine's own command queue, for the tasks that it starts.
    pub(crate) queue: WeakQueue<C>,
}

/// The state of one partition of an internal topic, during one leader epoch.
///
/// The driver calls `restore` for each stored record, and then `start`. Each iteration after that
/// calls `begin_iteration`, `handle` for each queued command, `tick` and `take_output`. The machine
/// changes its state at once, before the records are committed: if a write fails, the driver drops
/// the machine, and its successor reloads the log.
pub(crate) trait StateMachine: Send + Sized + 'static {
    type Command: Send + 'static;

    /// For how long after it last confirmed its leadership the coordinator may act without writing.
    /// With zero, every iteration that has actions but no records confirms it.
    const LEADERSHIP_LEASE: Duration;

    /// Whether the machine's records are written on a full disk too (ADR 7). It must then accept no
    /// request that starts new work.
    const MAY_USE_DISK_RESERVE: bool = false;

    /// Returns the record that is committed before loading, to find the end of the earlier leaders'
    /// writes. It is passed to `restore` too.
    fn leadership_record() -> EncodedRecord;

    /// Applies one stored record. Records arrive in log order. An error stops the coordinator.
    fn restore(&mut self, record: StoredRecord) -> Result<(), BrokerError>;

    /// Applies a record of a transaction, whose outcome follows. Only a machine that makes
    /// transactional writes has any.
    fn restore_transactional(&mut self, _producer: ProducerEpoch, _record: StoredRecord) {}

    /// Applies the marker that ends a producer's transaction.
    fn restore_marker(&mut self, _producer_id: i64, _outcome: Outcome) {}

    /// Returns the highest metadata index that the restored records depend on. The machine starts
    /// once this node has applied it; newer topics would otherwise appear deleted.
    fn required_metadata_index(&self) -> u64;

    /// Completes loading. `log_end` is the offset after the last restored record.
    fn start(&mut self, now: Now, log_end: u64);

    /// Sets the time and the cluster view for one iteration.
    fn begin_iteration(&mut self, now: Now, view: Arc<SharedView>);

    fn handle(&mut self, command: Self::Command);

    /// Processes timeouts, and completes the iteration's commands.
    fn tick(&mut self);

    /// Returns the monotonic time by which the next iteration must begin.
    fn next_deadline(&self) -> Option<Duration>;

    fn take_output(&mut self) -> Output<Self>;
}

/// Work that must wait until an iteration's records are committed.
type Action<M> = Box<dyn FnOnce(&mut M) + Send>;

/// The output of one iteration: records to commit, then actions to run in order.
pub(crate) struct Output<M> {
    pub(crate) records: Vec<EncodedRecord>,
    /// Only a machine without `writes` may change the default.
    pub(crate) layout: Layout,
    /// In log order.
    pub(crate) writes: Vec<QueuedWrite<M>>,
    pub(super) actions: Vec<Action<M>>,
    /// Whether the actions need leadership to be confirmed even while the lease is valid.
    pub(crate) must_confirm_leadership: bool,
    /// Stops the coordinator without writing anything, because its state is no longer valid.
    pub(crate) failure: Option<BrokerError>,
}

impl<M> Default for Output<M> {
    fn default() -> Self {
        Self {
            records: Vec::new(),
            layout: Layout::default(),
            writes: Vec::new(),
            actions: Vec::new(),
            must_confirm_leadership: false,
            failure: None,
        }
    }
}

impl<M> Output<M> {
    /// Queues an action. It is dropped if the records are not committed.
    pub(crate) fn after_commit(&mut self, action: impl FnOnce(&mut M) + Send + 'static) {
        self.actions.push(Box::new(action));
    }

    /// Queues a response until the records are committed.
    pub(crate) fn respond<T: Send + 'static>(
        &mut self,
        reply_to: ResponseSender<T>,
        value: Result<T, BrokerError>,
    ) {
        // The caller may have stopped waiting.
        self.after_commit(move |_| _ = reply_to.send(value));
    }
}
