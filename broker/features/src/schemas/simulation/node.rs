//! A simulated node: it serves clients from its real copy, and calls the leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::call_schema_registry_request::Request;
use highwater_wire::internal::{CallSchemaRegistryResponse, FollowSchemas};
use highwater_wire::schema::SchemaKey;
use highwater_wire::v1::CompatibilityLevel;

use super::leader::{Leader, corrupt};
use super::{Bug, Context, Message, Operation, Outcome, TIMEOUT};
use crate::coordinator::simulation::Actor;
use crate::error::BrokerError;
use crate::replica::simulation::{Address, Cluster};
use crate::schemas::ImportSource;
use crate::schemas::local::{LocalCopy, Prepared};
use crate::schemas::registry::LogIdentity;

/// A client's operation that waits for the leader.
struct Pending {
    client: Address,
    id: u64,
    operation: Operation,
    expires_at: Duration,
    /// The offset from which the node is catching up, or `None` during a write.
    following_from: Option<u64>,
}

/// The memory of one process.
pub(super) struct Node {
    id: u64,
    local: Arc<LocalCopy>,
    leader: Option<Leader>,
    /// By the ID of the call to the leader.
    pending: BTreeMap<u64, Pending>,
}

impl Node {
    pub(super) fn new(id: u64, level: CompatibilityLevel) -> Self {
        let local = Arc::new(LocalCopy::new(level));
        Self { id, local, leader: None, pending: BTreeMap::new() }
    }

    fn resume(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        pending: Pending,
        mut response: CallSchemaRegistryResponse,
    ) {
        if let Some(from) = pending.following_from {
            response.records.iter_mut().for_each(|record| corrupt(record, context.bug));
            let applied = self.local.apply(LogIdentity::default(), from, &response.records);
            applied.expect("the copy has everything before `from`");
            if !response.records.is_empty() {
                self.local.registry.read().check_invariants();
            }
            match response.next_offset >= response.end_offset {
                true => self.run(cluster, context, pending),
                false => self.catch_up(cluster, context, pending),
            }
        } else if response.is_stale {
            cluster.count("registrations checked again");
            self.catch_up(cluster, context, pending);
        } else {
            let version = response.registered.and_then(|it| it.version);
            self.finish(cluster, context, &pending, Ok(version));
        }
    }

    fn catch_up(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, pending: Pending) {
        let offset = self.local.registry.read().next_offset;
        let request = Request::Follow(FollowSchemas { offset, wait_ms: 0 });
        self.call(cluster, context, Pending { following_from: Some(offset), ..pending }, request);
    }

    /// Serves an operation from the copy, or sends its write to the leader.
    fn run(&mut self, cluster: &mut Cluster<'_>, context: &mut Context, pending: Pending) {
        let write = match &pending.operation {
            Operation::Resolve(id) => Err(self.resolve(*id)),
            Operation::Delete(request) => Ok(Request::Delete(request.clone())),
            Operation::Register(request) => {
                match self.local.prepare(request, ImportSource::Highwater) {
                    Ok(Prepared::New(registration)) => Ok(Request::Register(registration)),
                    Ok(Prepared::Existing(version)) => Err(Ok(Some(version))),
                    Err(error) => Err(Err(error.reason().as_str())),
                }
            }
        };
        match write {
            Ok(write) => {
                self.call(cluster, context, Pending { following_from: None, ..pending }, write);
            }
            Err(outcome) => self.finish(cluster, context, &pending, outcome),
        }
    }

    fn resolve(&self, id: i32) -> Outcome {
        let found = self.local.registry.read().version_with(SchemaKey::Id(id), &|_| true);
        found.map(Some).map_err(|error| error.reason().as_str())
    }

    fn call(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        pending: Pending,
        request: Request,
    ) {
        let Some(leader) = cluster.route(context.group) else { return };
        let id = context.next_id();
        self.pending.insert(id, pending);
        let call = Message::Call { id, request };
        context.rpcs.send(cluster, Address::Node(self.id), Address::Node(leader), call);
    }

    fn finish(
        &self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        pending: &Pending,
        outcome: Outcome,
    ) {
        let message = Message::Outcome { id: pending.id, outcome };
        context.rpcs.send(cluster, Address::Node(self.id), pending.client, message);
    }
}

impl Actor<Context, Message> for Node {
    fn receive(
        &mut self,
        cluster: &mut Cluster<'_>,
        context: &mut Context,
        from: Address,
        message: Message,
    ) {
        match message {
            Message::Operation { id, operation } => {
                let expires_at = cluster.now() + TIMEOUT;
                let may_skip = matches!(operation, Operation::Resolve(schema)
                    if context.bug == Some(Bug::NoCatchUp) || self.resolve(schema).is_ok());
                let pending =
                    Pending { client: from, id, operation, expires_at, following_from: None };
                match may_skip {
                    true => self.run(cluster, context, pending),
                    false => self.catch_up(cluster, context, pending),
                }
            }
            Message::Call { id, request } => {
                if let Some(leader) = &mut self.leader {
                    leader.enqueue(from, id, request);
                }
            }
            Message::Response { id, result } => {
                let Some(pending) = self.pending.remove(&id) else { return };
                match result {
                    Ok(response) => self.resume(cluster, context, pending, *response),
                    Err(reason) => self.finish(cluster, context, &pending, Err(reason)),
                }
            }
            Message::Outcome { .. } => panic!("a node received {message:?}"),
        }
    }

    fn step(&mut self, cluster: &mut Cluster<'_>, context: &mut Context) {
        if !cluster.is_running(self.id) {
            return;
        }
        self.pending.retain(|_, pending| cluster.now() < pending.expires_at);
        let existing = self.leader.take();
        let start = || Leader::start(cluster, self.id, context.group, Arc::clone(&self.local));
        let Some(mut leader) = existing.or_else(start) else { return };
        match leader.step(cluster, context) {
            Ok(()) => self.leader = Some(leader),
            Err(error) => assert!(!matches!(error, BrokerError::Internal(_)), "{error}"),
        }
    }
}
