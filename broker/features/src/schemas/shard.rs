//! Runs the state machine on the leader of `__schemas`, and keeps that node's copy complete.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{CallSchemaRegistryResponse, SchemaRecord};

use super::local::LocalCopy;
use super::machine::{Decisions, Machine};
use super::records::LEADERSHIP_KEY;
use super::registry::LogIdentity;
use crate::cluster::SharedView;
use crate::coordinator::{
    EncodedRecord, Layout, Now, Output, ResponseSender, StateMachine, StoredRecord,
};
use crate::error::BrokerError;

type Caller = ResponseSender<CallSchemaRegistryResponse>;

pub(super) struct Shard {
    local: Arc<LocalCopy>,
    log: LogIdentity,
    /// The offset after the last record that this coordinator has loaded or committed.
    log_end: u64,
    machine: Machine<Caller>,
    output: Output<Self>,
}

impl Shard {
    pub(super) fn new(local: Arc<LocalCopy>, log: LogIdentity) -> Self {
        local.registry.write().switch_to(log);
        Self { local, log, log_end: 0, machine: Machine::default(), output: Output::default() }
    }

    fn apply(&mut self, records: &[SchemaRecord]) -> Result<(), BrokerError> {
        self.local.apply(self.log, self.log_end, records)?;
        self.log_end = records.last().map_or(self.log_end, |last| last.offset + 1);
        Ok(())
    }
}

impl From<StoredRecord> for SchemaRecord {
    fn from(StoredRecord { offset, key, value }: StoredRecord) -> Self {
        Self { key: key.unwrap_or_default(), value: value.unwrap_or_default(), offset }
    }
}

impl StateMachine for Shard {
    type Command = (Request, Caller);

    /// A deposed leader must not report that a schema is already registered, or not yet.
    const LEADERSHIP_LEASE: Duration = Duration::ZERO;

    /// Deletions must work on a full disk. Registrations are rejected before they get here.
    const MAY_USE_DISK_RESERVE: bool = true;

    fn leadership_record() -> EncodedRecord {
        (LEADERSHIP_KEY.into(), Some(Bytes::new()))
    }

    fn restore(&mut self, record: StoredRecord) -> Result<(), BrokerError> {
        self.apply(&[record.into()])
    }

    fn required_metadata_index(&self) -> u64 {
        0
    }

    fn start(&mut self, _now: Now, _log_end: u64) {}

    fn begin_iteration(&mut self, _now: Now, _view: Arc<SharedView>) {}

    fn handle(&mut self, (request, caller): Self::Command) {
        if let Err((caller, error)) = self.machine.enqueue(request, caller) {
            _ = caller.send(Err(error));
        }
    }

    fn tick(&mut self) {
        let registry = self.local.registry.read();
        // The copy has followed a later leader, or was discarded after a recovery.
        if (registry.log, registry.next_offset) != (self.log, self.log_end) {
            self.output.failure = Some(BrokerError::NotCoordinator { leader: None });
            return;
        }
        let Decisions { records, responses } = self.machine.decide(&registry);
        if !records.is_empty() {
            let encoded = records.iter().map(|it| (it.key.clone(), Some(it.value.clone())));
            self.output.records = encoded.collect();
            self.output.layout = Layout { base_offset: Some(self.log_end), ..Layout::default() };
            self.output
                .after_commit(move |shard| shard.output.failure = shard.apply(&records).err());
        }
        for (caller, result) in responses {
            self.output.respond(caller, result);
        }
    }

    fn next_deadline(&self) -> Option<Duration> {
        self.machine.has_waiting().then_some(Duration::ZERO)
    }

    fn take_output(&mut self) -> Output<Self> {
        std::mem::take(&mut self.output)
    }
}
