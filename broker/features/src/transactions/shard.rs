//! Runs the coordinator's state machine for one partition of `__transactions`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Dependencies;
use super::machine::{Call, Ending, Limits, Machine, MarkerOrder, Response};
use super::markers::MarkerWriter;
use crate::cluster::SharedView;
use crate::coordinator::{
    EncodedRecord, Now, Output, ResponseSender, Startup, StateMachine, StoredRecord, WeakQueue,
};
use crate::error::BrokerError;

/// The key of the record with which each leader epoch starts. The machine ignores it.
const LEADERSHIP_KEY: &[u8] = &[0];

pub(super) type Coordinator = Machine<ResponseSender<Response>>;

/// Reads the coordinator, and queues a response.
pub(super) type Query = Box<dyn FnOnce(&Coordinator, Now, &mut Output<Shard>) + Send>;

pub(super) enum Command {
    Call(Call, ResponseSender<Response>),
    Query(Query),
    /// Starts the pause with this ID. Responds with the commit version, or with `None` while commit
    /// markers are in flight.
    PauseCommits(u64, ResponseSender<Option<u64>>),
    /// Ends the pause with this ID, and responds with the commit version before that.
    ResumeCommits(u64, ResponseSender<u64>),
    MarkersWritten {
        name: String,
        transaction_number: u64,
    },
}

pub(super) struct Shard {
    deps: Arc<Dependencies>,
    machine: Coordinator,
    queue: WeakQueue<Command>,
    /// The log end offset when this coordinator started.
    start_offset: u64,
    now: Now,
    output: Output<Self>,
}

impl Shard {
    pub(super) fn new(deps: Arc<Dependencies>, limits: Limits, startup: Startup<Command>) -> Self {
        let recovery_epoch =
            deps.node.shared_view().log_history.recovery_epoch(startup.handle.group());
        // Without a trusted time, the time since a record was written must count as zero.
        let wall_ms = deps.node.trusted_time_ms().unwrap_or(i64::MIN);
        Self {
            machine: Machine::new(limits, startup.leader_epoch, recovery_epoch),
            queue: startup.queue,
            start_offset: 0,
            now: Now { monotonic: deps.clock.monotonic(), wall_ms },
            output: Output::default(),
            deps,
        }
    }

    /// Delivers markers in a task of their own, which ends with this coordinator.
    fn send_markers(&self, order: MarkerOrder) {
        let (deps, queue) = (Arc::clone(&self.deps), self.queue.clone());
        self.deps.tasks.spawn(async move {
            tokio::select! {
                () = MarkerWriter(&deps).deliver(&order) => {}
                () = queue.stopped() => return,
            }
            let (name, transaction_number) = (order.name, order.marker.transaction_number);
            queue.send(Command::MarkersWritten { name, transaction_number }).await;
        });
    }

    /// Returns a number that grows with every commit. Each commit writes a record, so a later
    /// coordinator never starts below it.
    fn commit_version(&self) -> u64 {
        self.start_offset + self.machine.commits()
    }

    fn report(&self, name: &str, ending: Ending) {
        self.deps.metrics.transaction_ended(match ending {
            Ending::Committed => "committed",
            Ending::Aborted => "aborted",
            Ending::TimedOut => "timed_out",
        });
        if ending == Ending::TimedOut {
            tracing::warn!(transaction = name, "aborted a transaction that exceeded its timeout");
        }
    }
}

impl StateMachine for Shard {
    type Command = Command;

    /// A deposed coordinator's error, such as "not open" for a transaction that has committed, would
    /// be final for the client.
    const LEADERSHIP_LEASE: Duration = Duration::ZERO;

    /// An open transaction holds back readers and retention, so it must be able to end.
    const MAY_USE_DISK_RESERVE: bool = true;

    fn leadership_record() -> EncodedRecord {
        (Bytes::from_static(LEADERSHIP_KEY), Some(Bytes::new()))
    }

    fn restore(&mut self, record: StoredRecord) -> Result<(), BrokerError> {
        let key = record.key.unwrap_or_default();
        self.machine.restore(self.now, &key, record.value.as_deref())
    }

    /// Each transaction stores its own index, which only its markers wait for.
    fn required_metadata_index(&self) -> u64 {
        0
    }

    fn start(&mut self, _now: Now, log_end: u64) {
        self.start_offset = log_end;
        self.machine.start();
    }

    fn begin_iteration(&mut self, now: Now, _view: Arc<SharedView>) {
        self.now = now;
    }

    fn handle(&mut self, command: Command) {
        match command {
            Command::Call(call, reply_to) => self.machine.handle(self.now, reply_to, call),
            Command::Query(query) => query(&self.machine, self.now, &mut self.output),
            Command::PauseCommits(id, reply_to) => {
                let paused = self.machine.pause_commits(self.now, id);
                let version = (!self.machine.is_committing()).then(|| self.commit_version());
                self.output.respond(reply_to, paused.map(|()| version));
            }
            Command::ResumeCommits(id, reply_to) => {
                let version = self.commit_version();
                self.machine.resume_commits(self.now, id);
                self.output.respond(reply_to, Ok(version));
            }
            Command::MarkersWritten { name, transaction_number } => {
                self.machine.markers_written(self.now, &name, transaction_number);
            }
        }
    }

    fn tick(&mut self) {
        self.machine.tick(self.now);
    }

    fn next_deadline(&self) -> Option<Duration> {
        Some(self.machine.next_deadline())
    }

    fn take_output(&mut self) -> Output<Self> {
        let changes = self.machine.take_output(self.now);
        let mut output = std::mem::take(&mut self.output);
        output.records = changes.records;
        for order in changes.markers {
            output.after_commit(|shard| shard.send_markers(order));
        }
        for (name, ending) in changes.endings {
            output.after_commit(move |shard| shard.report(&name, ending));
        }
        for (reply_to, response) in changes.responses {
            output.respond(reply_to, response);
        }
        output
    }
}
