//! Runs the state machine for one partition of `__scheduled`, and sends its batches.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::internal::CallScheduleCoordinatorResponse;
use highwater_wire::internal::call_schedule_coordinator_request::Request;

use super::Context;
use super::machine::{Limits, Machine};
use super::store::LEADERSHIP_KEY;
use crate::cluster::{GroupId, SharedView};
use crate::coordinator::{
    EncodedRecord, Layout, Now, Output, ResponseSender, Startup, StateMachine, StoredRecord,
    WeakQueue,
};
use crate::error::BrokerError;
use crate::relay::{self, Outcome};

/// Batches are small, because reading one schedule verifies and decodes its whole batch.
const BATCH_BYTES: usize = 8 << 10;
/// The backoff between attempts to allocate the relay's producer ID.
const ALLOCATION_BACKOFF: Duration = Duration::from_millis(200);

pub(super) enum Command {
    Call(Box<Request>, ResponseSender<CallScheduleCoordinatorResponse>),
    ProducerIdAllocated(i64),
    Attempted { target: GroupId, outcome: Outcome },
}

pub(super) struct Shard {
    context: Arc<Context>,
    machine: Machine,
    /// The partition's Raft group and leader epoch, which identify this coordinator's metrics.
    id: (GroupId, u64),
    queue: WeakQueue<Command>,
    output: Output<Self>,
}

impl Shard {
    pub(super) fn new(context: Arc<Context>, startup: Startup<Command>, is_paused: bool) -> Self {
        let Startup { leader_epoch, handle, queue } = startup;
        let group = handle.group();
        let recovery_epoch = context.node.shared_view().log_history.recovery_epoch(group);
        let mut machine = Machine::new(Limits::default(), Box::new(handle), recovery_epoch);
        machine.is_paused = is_paused;
        Self { context, machine, id: (group, leader_epoch), queue, output: Output::default() }
    }

    /// Runs `work` in a task that ends with this coordinator, and queues its result.
    fn spawn(&self, work: impl Future<Output = Command> + Send + 'static) {
        let queue = self.queue.clone();
        self.context.tasks.spawn(async move {
            tokio::select! {
                command = work => queue.send(command).await,
                () = queue.stopped() => {}
            }
        });
    }

    /// Sends the batches that are due. All of the machine's records must be committed.
    fn send_batches(&mut self) {
        let (now, is_suspended) = self.context.read_clock();
        let batches = self.machine.take_batches(now, is_suspended);
        for (target, batch) in self.stop_on_error(batches) {
            let sender = self.context.sender.clone();
            self.spawn(async move {
                Command::Attempted { target, outcome: sender.send(target, batch).await }
            });
        }
    }

    fn stop_on_error<T: Default>(&mut self, result: Result<T, BrokerError>) -> T {
        result.unwrap_or_else(|error| {
            self.output.failure.get_or_insert(error);
            T::default()
        })
    }
}

impl Drop for Shard {
    fn drop(&mut self) {
        self.context.metrics.set_schedule_figures(self.id, None);
    }
}

impl StateMachine for Shard {
    type Command = Command;

    /// A deposed coordinator can only repeat a stored intent, so only responses need a check.
    const LEADERSHIP_LEASE: Duration = Duration::MAX;

    /// Schedules must still be cancellable on a full disk, and reach targets on other disks.
    const MAY_USE_DISK_RESERVE: bool = true;

    fn leadership_record() -> EncodedRecord {
        (Bytes::from_static(&[LEADERSHIP_KEY]), Some(Bytes::new()))
    }

    fn restore(&mut self, record: StoredRecord) -> Result<(), BrokerError> {
        self.machine.restore(record)
    }

    fn required_metadata_index(&self) -> u64 {
        self.machine.required_metadata_index()
    }

    fn start(&mut self, now: Now, log_end: u64) {
        self.machine.start(log_end);
        self.machine.begin_iteration(now, self.context.node.shared_view(), false);
        if self.machine.needs_producer_id() {
            let node = self.context.node.clone();
            self.spawn(async move {
                loop {
                    match relay::allocate_producer_id(&node).await {
                        Ok(id) => return Command::ProducerIdAllocated(id),
                        Err(error) => tracing::debug!(%error, "cannot allocate a producer ID"),
                    }
                    tokio::time::sleep(ALLOCATION_BACKOFF).await;
                }
            });
        }
    }

    fn begin_iteration(&mut self, _now: Now, view: Arc<SharedView>) {
        let (now, is_suspended) = self.context.read_clock();
        self.machine.begin_iteration(now, view, is_suspended);
        self.machine.is_disk_full = self.context.node.is_disk_full();
        // Batches that are due need not wait for this iteration's write.
        self.send_batches();
    }

    fn handle(&mut self, command: Command) {
        match command {
            Command::Call(request, reply_to) => {
                self.output.must_confirm_leadership = true;
                self.output.respond(reply_to, self.machine.serve(*request));
            }
            Command::ProducerIdAllocated(id) => self.machine.set_producer_id(id),
            Command::Attempted { target, outcome } => {
                let finished = self.machine.finish_attempt(target, outcome);
                self.stop_on_error(finished);
            }
        }
    }

    fn tick(&mut self) {
        let ticked = self.machine.tick();
        self.stop_on_error(ticked);
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.machine.next_deadline()
    }

    fn take_output(&mut self) -> Output<Self> {
        self.context.metrics.set_schedule_figures(self.id, Some(self.machine.figures()));
        let changes = self.machine.take_output();
        let mut output = std::mem::take(&mut self.output);
        if !changes.records.is_empty() {
            output.records = changes.records;
            output.layout =
                Layout { base_offset: Some(changes.base_offset), batch_bytes: BATCH_BYTES };
            output.after_commit(move |shard| {
                shard.send_batches();
                shard.context.metrics.count_schedules(&changes.counts);
                if let Some((topic, why)) = changes.failure {
                    let count = changes.counts.failed;
                    tracing::warn!(topic, why, count, "scheduled events cannot be published");
                }
            });
        }
        output
    }
}
