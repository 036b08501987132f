//! Runs the coordinator of one partition, during one leader epoch.
//!
//! A single task loads the partition and then loops. Each iteration processes a batch of commands,
//! writes the resulting records, and responds once they are committed, while further commands queue
//! up. A write that fails, or whose outcome is unknown, stops the task and discards its state. The
//! next coordinator reloads the log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::batch::{BatchHeader, BatchView, MarkerBatch};
use highwater_wire::v1::Acks;
use tokio::sync::mpsc;

use super::write::encode_batches;
use super::{
    EncodedRecord, Layout, Now, Output, QueuedWrite, StateMachine, StoredRecord,
    TransactionalWrite, WriteOutcome,
};
use crate::cluster::Node;
use crate::env::Clock;
use crate::error::BrokerError;
use crate::replica::{
    AppendTicket, Conditions, MaySync, Outcome, PartitionHandle, ProducerEpoch, Source,
    Verification, Visibility,
};

/// Maximum number of commands per iteration.
const COMMANDS_PER_ITERATION_MAX: usize = 256;
/// Size of each read while loading.
const LOAD_BYTES: u64 = 1 << 20;
/// Interval between checks for lost leadership and changed topics.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Poll interval while waiting for the metadata to catch up.
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Connects a state machine to its partition.
pub(super) struct Driver<M> {
    machine: M,
    node: Node,
    clock: Arc<dyn Clock>,
    handle: PartitionHandle,
    /// The leader epoch in which the log was loaded. The state is valid only in this epoch.
    leader_epoch: u64,
    /// When the last committed write or leadership check was started. No other coordinator had
    /// taken over by then.
    leadership_confirmed_at: Duration,
}

impl<M: StateMachine> Driver<M> {
    pub(super) fn new(
        machine: M,
        node: Node,
        clock: Arc<dyn Clock>,
        handle: PartitionHandle,
        leader_epoch: u64,
    ) -> Self {
        Self { machine, node, clock, handle, leader_epoch, leadership_confirmed_at: Duration::ZERO }
    }

    /// Runs until this node stops leading the partition in this leader epoch, or a write fails.
    pub(super) async fn run(
        mut self,
        mut commands: mpsc::Receiver<M::Command>,
    ) -> Result<(), BrokerError> {
        self.load().await?;
        let mut command_batch = Vec::with_capacity(COMMANDS_PER_ITERATION_MAX);
        while self.is_leader() {
            let wait = self.time_until_next_deadline();
            let received = commands.recv_many(&mut command_batch, COMMANDS_PER_ITERATION_MAX);
            // A timeout or a command starts an iteration. Zero commands means that the channel is
            // closed.
            if tokio::time::timeout(wait, received).await == Ok(0) || self.node.is_stopping() {
                break;
            }
            self.machine.begin_iteration(self.now(), self.node.shared_view());
            for command in command_batch.drain(..) {
                self.machine.handle(command);
            }
            self.machine.tick();
            self.flush().await?;
        }
        Ok(())
    }

    fn is_leader(&self) -> bool {
        self.handle.is_leader() && self.handle.leader_epoch() == self.leader_epoch
    }

    fn now(&self) -> Now {
        Now { monotonic: self.clock.monotonic(), wall_ms: self.clock.wall_ms() }
    }

    fn time_until_next_deadline(&self) -> Duration {
        let due = self.machine.next_deadline();
        let wait = due.map_or(POLL_INTERVAL, |due| due.saturating_sub(self.clock.monotonic()));
        // A timer may fire early. Wait at least a millisecond, and accept an idle iteration rather
        // than a late one.
        wait.clamp(Duration::from_millis(1), POLL_INTERVAL)
    }

    /// Loads everything committed before this leader epoch, up to a record that it writes first.
    async fn load(&mut self) -> Result<(), BrokerError> {
        let started = self.now();
        let mut end = 0;
        for append in
            self.append_records([M::leadership_record()], started, None, Layout::default())?
        {
            end = append.await?.base_offset + 1;
        }
        self.leadership_confirmed_at = started.monotonic;
        // The machine needs the records of open transactions too, and the markers.
        let visibility = Visibility::KafkaUncommitted;
        let mut from = self.handle.log_start_offset();
        while from < end {
            self.handle.wait_visible(from, Source::Leader, visibility).await?;
            let stored = self.handle.read_visible(from, LOAD_BYTES, Source::Leader, visibility)?;
            if stored.entries.is_empty() && stored.next_offset <= from {
                break;
            }
            for entry in stored.entries {
                self.restore(entry.payload)?;
            }
            from = stored.next_offset;
            // Let other tasks run.
            tokio::task::yield_now().await;
        }
        self.wait_for_metadata().await?;
        // Only this coordinator can have written after its first record, so the state is complete.
        self.machine.start(self.now(), end);
        Ok(())
    }

    fn restore(&mut self, batch: Bytes) -> Result<(), BrokerError> {
        let header = BatchHeader::read(&batch)?;
        if header.is_control() {
            let MarkerBatch { producer_id, is_commit, .. } = MarkerBatch::parse(&batch)?;
            self.machine.restore_marker(producer_id, Outcome::from_is_commit(is_commit));
            return Ok(());
        }
        let producer = ProducerEpoch { id: header.producer_id, epoch: header.producer_epoch };
        for record in BatchView::parse(batch)?.records()? {
            let record = StoredRecord::from(record?);
            match header.is_transactional() {
                true => self.machine.restore_transactional(producer, record),
                false => self.machine.restore(record)?,
            }
        }
        Ok(())
    }

    /// Waits until this node's metadata is as recent as that of earlier coordinators.
    async fn wait_for_metadata(&mut self) -> Result<(), BrokerError> {
        let required = self.machine.required_metadata_index();
        while !self.node.is_caught_up() || self.node.shared_view().metadata_index < required {
            if !self.is_leader() || self.node.is_stopping() {
                return Err(BrokerError::NotCoordinator { leader: None });
            }
            tokio::time::sleep(METADATA_POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Commits this iteration's records and writes, then reports their outcomes and runs its actions.
    async fn flush(&mut self) -> Result<(), BrokerError> {
        let Output { records, layout, writes, actions, must_confirm_leadership, failure } =
            self.machine.take_output();
        if let Some(error) = failure {
            return Err(error);
        }
        let started = self.now();
        let (mut appends, mut in_flight) = (Vec::new(), Vec::new());
        let (mut records, mut position) = (records.into_iter(), 0);
        for QueuedWrite { records_before, write, on_outcome } in writes {
            let preceding = records.by_ref().take(records_before - position);
            appends.extend(self.append_records(preceding, started, None, layout)?);
            position = records_before;
            in_flight.push((self.append_transactional(write, started)?, on_outcome));
        }
        appends.extend(self.append_records(records, started, None, layout)?);

        let mut has_committed = !appends.is_empty();
        for append in appends {
            append.await?;
        }
        let mut outcomes = Vec::with_capacity(in_flight.len());
        for (appends, on_outcome) in in_flight {
            let outcome = outcome_of(appends).await?;
            has_committed |= matches!(outcome, WriteOutcome::Committed);
            outcomes.push((outcome, on_outcome));
        }
        if has_committed {
            self.leadership_confirmed_at = started.monotonic;
        } else if !outcomes.is_empty() || !actions.is_empty() {
            let lease = if must_confirm_leadership { Duration::ZERO } else { M::LEADERSHIP_LEASE };
            self.renew_lease(lease).await?;
        }

        for (outcome, on_outcome) in outcomes {
            on_outcome(&mut self.machine, outcome);
        }
        for action in actions {
            action(&mut self.machine);
        }
        Ok(())
    }

    /// Queues records for this leader epoch only, because another leader may have written since.
    fn append_records(
        &self,
        records: impl IntoIterator<Item = EncodedRecord>,
        now: Now,
        transaction: Option<(ProducerEpoch, Verification)>,
        layout: Layout,
    ) -> Result<Vec<AppendTicket>, BrokerError> {
        let (producer, verification) = transaction.unzip();
        let batches = encode_batches(records, now.wall_ms, producer, layout)
            .map_err(BrokerError::InvalidBatch)?;
        let conditions = Conditions {
            leader_epoch: Some(self.leader_epoch),
            verification,
            may_use_reserve: M::MAY_USE_DISK_RESERVE,
            ..Conditions::default()
        };
        let append = |(batch, header, base_offset)| {
            let conditions = Conditions { base_offset, ..conditions };
            self.handle.append_with(batch, &header, Acks::QuorumFsync, conditions, MaySync::Yes)
        };
        batches.into_iter().map(append).collect()
    }

    fn append_transactional(
        &self,
        write: TransactionalWrite,
        now: Now,
    ) -> Result<Vec<AppendTicket>, BrokerError> {
        let marker = match write {
            TransactionalWrite::Records { producer, verification, records } => {
                return self.append_records(
                    records,
                    now,
                    Some((producer, verification)),
                    Layout::default(),
                );
            }
            TransactionalWrite::Marker(marker) => {
                self.handle.append_marker_in_epoch(marker, self.leader_epoch)
            }
            TransactionalWrite::AbortOrphan(open) => {
                self.handle.abort_orphan_in_epoch(open, self.leader_epoch)
            }
        };
        Ok(vec![marker?])
    }

    /// Confirms leadership if half of `lease` has passed, since this node may have been deposed.
    /// ReadIndex writes nothing, so requests that change nothing do not grow the log.
    async fn renew_lease(&mut self, lease: Duration) -> Result<(), BrokerError> {
        let started = self.clock.monotonic();
        if started.saturating_sub(self.leadership_confirmed_at) < lease / 2 {
            return Ok(());
        }
        self.handle.read_index().await?;
        if !self.is_leader() {
            return Err(BrokerError::NotCoordinator { leader: None });
        }
        self.leadership_confirmed_at = started;
        Ok(())
    }
}

/// Waits for the appends of one transactional write. Fails unless the partition took all of them or
/// none.
pub(super) async fn outcome_of(appends: Vec<AppendTicket>) -> Result<WriteOutcome, BrokerError> {
    let (mut has_appended, mut rejection) = (false, None);
    for append in appends {
        match append.await {
            Ok(appended) => has_appended |= !appended.duplicate,
            Err(error @ (BrokerError::Transaction { .. } | BrokerError::ProducerFenced { .. })) => {
                rejection = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    match (has_appended, rejection) {
        (true, None) => Ok(WriteOutcome::Committed),
        (false, None) => Ok(WriteOutcome::Duplicate),
        (false, Some(error)) => Ok(WriteOutcome::Rejected(error)),
        (true, Some(error)) => Err(error),
    }
}
