//! Runs the real coordinator on a simulated node that leads the partition.

use std::sync::Arc;

use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{CallSchemaRegistryResponse, SchemaRecord};
use tokio::sync::oneshot;

use super::{Bug, Context, Message};
use crate::coordinator::simulation::{
    CommitBoundaries, SimulatedDriver, decode_records, run_actions,
};
use crate::coordinator::{Layout, Output, StateMachine, StoredRecord};
use crate::error::BrokerError;
use crate::replica::simulation::{Address, Cluster};
use crate::schemas::compatibility::Comparison;
use crate::schemas::leader::read_records;
use crate::schemas::local::LocalCopy;
use crate::schemas::records::Change;
use crate::schemas::registry::LogIdentity;
use crate::schemas::shard::Shard;

type Response = oneshot::Receiver<Result<CallSchemaRegistryResponse, BrokerError>>;

/// The leader during one leader epoch.
pub(super) struct Leader {
    node: u64,
    driver: SimulatedDriver,
    local: Arc<LocalCopy>,
    /// `None` until the partition is loaded.
    shard: Option<Shard>,
    calls: Vec<(Address, u64, Request)>,
    writes: Vec<(Address, u64, Response)>,
    /// The iteration that is being committed, which also confirms leadership for `follows`.
    committing: Option<Output<Shard>>,
    follows: Vec<(Address, u64, u64)>,
}

impl Leader {
    /// Starts a coordinator if `node` leads `group`.
    pub(super) fn start(
        cluster: &mut Cluster<'_>,
        node: u64,
        group: u64,
        local: Arc<LocalCopy>,
    ) -> Option<Self> {
        let driver = SimulatedDriver::start(cluster, node, group, Shard::leadership_record())?;
        let (shard, calls, writes, committing, follows) = Default::default();
        Some(Self { node, driver, local, shard, calls, writes, committing, follows })
    }

    pub(super) fn enqueue(&mut self, from: Address, id: u64, request: Request) {
        self.calls.push((from, id, request));
    }

    /// Takes the next steps. After an error, the leader must be dropped.
    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        let is_writing = self.committing.as_ref().is_some_and(|it| !it.records.is_empty());
        if !self.driver.may_continue(cluster, is_writing.then_some(CommitBoundaries::CHANGE))? {
            return Ok(());
        }
        let mut shard = self.shard.take().map_or_else(|| self.load(cluster, context), Ok)?;
        if let Some(output) = self.committing.take() {
            run_actions(output, &mut shard);
            if is_writing {
                self.local.registry.read().check_invariants();
            }
            self.respond(cluster, context)?;
        }
        if !self.calls.is_empty() || shard.next_deadline().is_some() {
            self.iterate(cluster, context, &mut shard)?;
        }
        self.shard = Some(shard);
        Ok(())
    }

    fn load(&self, cluster: &mut Cluster<'_>, context: &Context) -> Result<Shard, BrokerError> {
        let mut shard = Shard::new(Arc::clone(&self.local), LogIdentity::default());
        for batch in self.driver.stored_batches()? {
            for mut record in decode_records(batch.payload).into_iter().map(SchemaRecord::from) {
                corrupt(&mut record, context.bug);
                let SchemaRecord { key, value, offset } = record;
                shard.restore(StoredRecord { offset, key: Some(key), value: Some(value) })?;
            }
        }
        cluster.count("coordinators loaded");
        Ok(shard)
    }

    fn iterate(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &Context,
        shard: &mut Shard,
    ) -> Result<(), BrokerError> {
        for (from, id, mut request) in self.calls.drain(..) {
            match &mut request {
                Request::Follow(follow) => {
                    self.follows.push((from, id, follow.offset));
                    continue;
                }
                Request::Register(checked) if context.bug == Some(Bug::PreconditionIgnored) => {
                    let registry = self.local.registry.read();
                    let current = Comparison::for_registration(&registry, &checked.subject);
                    checked.precondition = current.precondition(&[]).to_bytes();
                }
                _ => {}
            }
            let (caller, response) = oneshot::channel();
            shard.handle((request, caller));
            self.writes.push((from, id, response));
        }
        shard.tick();
        let mut output = shard.take_output();
        output.failure.take().map_or(Ok(()), Err)?;
        // With a batch for each record, a crash can keep any prefix of the write.
        self.driver.layout = Layout { batch_bytes: 1, ..output.layout };
        self.driver.commit(cluster, output.records.clone(), Vec::new())?;
        self.committing = Some(output);
        Ok(())
    }

    fn respond(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
    ) -> Result<(), BrokerError> {
        let partition = cluster.partition(self.node, context.group).expect("the node is running");
        let mut results = Vec::new();
        for (to, id, offset) in self.follows.drain(..) {
            let records = read_records(&partition, offset, partition.high_watermark())?;
            results.push((to, id, Ok(records)));
        }
        self.writes.retain_mut(|(to, id, response)| {
            response.try_recv().map(|result| results.push((*to, *id, result))).is_err()
        });
        for (to, id, result) in results {
            let result = result.map(Box::new).map_err(|error| error.reason().as_str());
            let response = Message::Response { id, result };
            context.rpcs.send(cluster, Address::Node(self.node), to, response);
        }
        Ok(())
    }
}

/// Applies an injected bug to a record that is being loaded.
pub(super) fn corrupt(record: &mut SchemaRecord, bug: Option<Bug>) {
    if bug == Some(Bug::HighestIdNotRestored)
        && let Ok(Some(Change::HighestId(_))) = Change::decode(&record.key, &record.value)
    {
        record.key = "ignored".into();
    }
}
