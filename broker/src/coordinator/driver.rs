//! Runs the coordinator of one partition, during one leader epoch.
//!
//! A single task loads the partition and then loops. Each iteration processes a batch of commands,
//! writes the resulting records, and responds once they are committed, while further commands queue
//! up. Any write failure stops the task and discards its state. The next coordinator reloads the
//! log.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_proto::batch::{BatchBuilder, BatchError, BatchView, Compression};
use tokio::sync::mpsc;

use super::{EncodedRecord, Now, Output, StateMachine, StoredRecord};
use crate::cluster::Node;
use crate::env::Clock;
use crate::error::BrokerError;
use crate::replica::{PartitionHandle, Source};

/// Maximum number of commands per iteration.
const COMMANDS_PER_ITERATION_MAX: usize = 256;
/// Approximate size of one record batch.
const BATCH_BYTES: usize = 512 << 10;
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
        let end = self.write(vec![M::leadership_record()]).await?;
        let mut from = self.handle.log_start_offset();
        while from < end {
            self.handle.wait_readable(from, Source::Leader).await?;
            let stored = self.handle.read(from, LOAD_BYTES, Source::Leader)?;
            if stored.entries.is_empty() && stored.next_offset <= from {
                break;
            }
            for entry in stored.entries {
                self.restore(entry.payload).map_err(|error| {
                    BrokerError::Internal(format!("cannot decode a stored batch: {error}"))
                })?;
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

    fn restore(&mut self, batch: Bytes) -> Result<(), BatchError> {
        for record in BatchView::parse(batch)?.records()? {
            let record = record?;
            self.machine.restore(StoredRecord { key: record.key, value: record.value });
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

    /// Commits this iteration's records, then runs its actions.
    async fn flush(&mut self) -> Result<(), BrokerError> {
        let Output { records, actions } = self.machine.take_output();
        if !records.is_empty() {
            self.write(records).await?;
        } else if !actions.is_empty() {
            self.renew_lease().await?;
        }
        for action in actions {
            action(&mut self.machine);
        }
        Ok(())
    }

    /// Writes records, waits until they are committed, and returns the offset after the last one.
    async fn write(&mut self, records: Vec<EncodedRecord>) -> Result<u64, BrokerError> {
        let invalid = BrokerError::InvalidBatch;
        let started = self.now();
        let mut appends = Vec::new();
        let mut records = records.into_iter().peekable();
        while records.peek().is_some() {
            let mut builder = BatchBuilder::new(Compression::None);
            let mut bytes = 0;
            while bytes < BATCH_BYTES
                && let Some((key, value)) = records.next()
            {
                bytes += key.len() + value.as_ref().map_or(0, Bytes::len);
                builder
                    .push(started.wall_ms, Some(&key), value.as_deref(), &[])
                    .map_err(invalid)?;
            }
            let batch = builder.build().map_err(invalid)?;
            let header = *BatchView::parse(batch.clone()).map_err(invalid)?.header();
            appends.push((self.handle.append_in_epoch(batch, &header, self.leader_epoch)?, header));
        }
        let mut end = 0;
        for (append, header) in appends {
            let appended = append.await?;
            end = appended.base_offset + u64::from(header.offset_span());
        }
        self.leadership_confirmed_at = started.monotonic;
        Ok(end)
    }

    /// Confirms leadership if half of the lease has passed, since this node may have been deposed.
    /// ReadIndex writes nothing, so requests that change nothing do not grow the log.
    async fn renew_lease(&mut self) -> Result<(), BrokerError> {
        let started = self.clock.monotonic();
        if started.saturating_sub(self.leadership_confirmed_at) < M::LEADERSHIP_LEASE / 2 {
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
