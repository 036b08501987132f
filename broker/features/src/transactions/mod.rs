//! Transactions: the coordinators, the markers that they send, and the partitions' requests to
//! them. docs/adr/0045-transactions.md explains the design.
//!
//! [`machine`] holds the rules, and [`shard`] runs them on the leader of each partition of
//! `__transactions`. [`Transactions`] is the handle through which `service/` reaches a coordinator
//! on any node. A partition's share of the state is in `replica/`.

mod append_queue;
mod listing;
pub mod machine;
mod markers;
mod orphans;
mod pauses;
mod routing;
mod shard;
#[cfg(test)]
mod simulation;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use highwater_wire::internal::call_transaction_coordinator_request::Request as PeerRequest;
use highwater_wire::internal::call_transaction_coordinator_response::Response as PeerResponse;
use highwater_wire::transaction::NAME_BYTES_MAX;
use highwater_wire::{internal, v1};
use tokio::sync::mpsc;

use self::append_queue::AppendQueues;
pub use self::append_queue::{QueuedAppend, TransactionalWrite};
pub use self::listing::PAGE_MAX;
use self::machine::{Call, Request, Response};
pub use self::machine::{Enlist, Limits, Protocol, UNFINISHED_STATES};
use self::markers::MarkerWriter;
use self::shard::{Command, Shard};
pub use self::wire::{required_producer, unexpected};
use crate::cluster::peer::PeerCalls;
use crate::cluster::{GroupId, Node, NodeId};
use crate::coordinator::{Coordinators, InternalTopic};
use crate::env::{Clock, Tasks};
use crate::error::BrokerError;
use crate::groups::{AbortRequest, Groups};
use crate::metrics::Metrics;
use crate::replica::{Outcome, PartitionHandle, ProducerEpoch, Verification};

/// The internal topic that stores transactional IDs.
pub(crate) const TRANSACTIONS_TOPIC: &str = "__transactions";

/// The configuration of a node's coordinators.
#[derive(Clone, Copy, Debug)]
pub struct TransactionOptions {
    pub partitions: u32,
    pub replication_factor: u32,
    pub limits: Limits,
}

/// What the coordinators need from their node.
#[derive(Clone)]
pub struct Dependencies {
    pub node: Node,
    pub calls: Arc<dyn PeerCalls>,
    pub groups: Groups,
    pub clock: Arc<dyn Clock>,
    pub tasks: Tasks,
    pub metrics: Arc<Metrics>,
}

/// The transactions of this node. Cheap to clone.
#[derive(Clone)]
pub struct Transactions {
    deps: Arc<Dependencies>,
    coordinators: Arc<Coordinators<Shard>>,
    append_queues: Arc<AppendQueues>,
    limits: Limits,
    caller_timeout: Option<Duration>,
}

impl Transactions {
    pub fn start(deps: Dependencies, options: TransactionOptions) -> Self {
        let TransactionOptions { partitions, replication_factor, limits } = options;
        let topic = InternalTopic { name: TRANSACTIONS_TOPIC, partitions, replication_factor };
        let Dependencies { node, clock, tasks, .. } = deps.clone();
        node.set_transaction_wait_ms(limits.timeout_ms_max);
        let deps = Arc::new(deps);
        let shard_deps = Arc::clone(&deps);
        let new_shard = move |startup| Shard::new(Arc::clone(&shard_deps), limits, startup);
        let coordinators = Coordinators::start(topic, node, clock, tasks.clone(), new_shard);
        let transactions = Self {
            deps,
            coordinators,
            append_queues: Arc::default(),
            limits,
            caller_timeout: None,
        };
        if let Some(requests) = transactions.deps.groups.take_abort_requests() {
            tasks.spawn(transactions.clone().abort_for_groups(requests));
        }
        tasks.spawn(transactions.clone().abort_orphans_periodically());
        transactions
    }

    /// Fails unless `name` is valid and this node has caught up with the metadata.
    pub fn check_usable(&self, name: &str) -> Result<(), BrokerError> {
        if !(1..=NAME_BYTES_MAX).contains(&name.len()) || name.chars().any(char::is_control) {
            let why = format!("must have 1 to {NAME_BYTES_MAX} bytes, and no control characters");
            return Err(BrokerError::InvalidArgument { field: "transaction name".into(), why });
        }
        self.deps.node.shared_member_view().map(drop)
    }

    /// Returns the node that coordinates `name`.
    pub async fn find(&self, name: &str) -> Result<NodeId, BrokerError> {
        self.check_usable(name)?;
        self.coordinators.find(name).await
    }

    /// Calls the coordinator of `name`, which must run on this node.
    pub async fn call_here(&self, name: &str, request: Request) -> Result<Response, BrokerError> {
        self.check_usable(name)?;
        let starts_work = matches!(
            request,
            Request::Initialize { .. } | Request::Enlist { mode: Enlist::Add, .. }
        );
        if starts_work && self.deps.node.is_disk_full() {
            return Err(BrokerError::DiskFull);
        }
        let mut needs_producer_id = matches!(request, Request::Initialize { .. });
        loop {
            let spare_producer_id = match needs_producer_id {
                true => Some(self.deps.node.allocate_producer_id().await?),
                false => None,
            };
            let call = Call { name: name.to_owned(), request: request.clone(), spare_producer_id };
            match self.coordinators.call(name, |reply_to| Command::Call(call, reply_to)).await? {
                Response::NeedsProducerId if !needs_producer_id => needs_producer_id = true,
                response => return Ok(response),
            }
        }
    }

    /// Adds partitions to a transaction whose coordinator runs on this node.
    pub async fn add_here(
        &self,
        name: &str,
        producer: ProducerEpoch,
        participants: Vec<GroupId>,
    ) -> Result<(), BrokerError> {
        let metadata_index = self.deps.node.shared_view().metadata_index;
        let request = Request::Enlist { producer, participants, mode: Enlist::Add, metadata_index };
        self.call_here(name, request).await.map(drop)
    }

    /// Takes over a name for a native producer.
    pub async fn begin(
        &self,
        request: v1::TransactionServiceBeginRequest,
    ) -> Result<v1::TransactionProducer, BrokerError> {
        match self.call(&request.name.clone(), PeerRequest::Initialize(request)).await? {
            PeerResponse::Producer(producer) => Ok(producer),
            other => Err(unexpected(&other)),
        }
    }

    /// Ends a native producer's transaction, and waits for its markers.
    pub async fn end(
        &self,
        name: &str,
        producer: ProducerEpoch,
        outcome: Outcome,
    ) -> Result<v1::TransactionProducer, BrokerError> {
        let (producer, commit) = (Some(producer.into()), outcome == Outcome::Commit);
        let request = PeerRequest::End(internal::EndTransaction { producer, commit });
        match self.call(name, request).await? {
            PeerResponse::Producer(producer) => Ok(producer),
            other => Err(unexpected(&other)),
        }
    }

    /// Aborts the ongoing transaction if it has this producer and start time, where given. Returns
    /// whether it did.
    pub async fn abort(
        &self,
        name: &str,
        producer: Option<ProducerEpoch>,
        started_at_ms: Option<i64>,
    ) -> Result<bool, BrokerError> {
        let request =
            internal::AbortTransaction { producer: producer.map(Into::into), started_at_ms };
        match self.call(name, PeerRequest::Abort(request)).await? {
            PeerResponse::WasOpen(was_open) => Ok(was_open),
            other => Err(unexpected(&other)),
        }
    }

    /// Has the coordinator confirm that `partition` takes part in the producer's transaction.
    pub async fn verify(
        &self,
        name: &str,
        producer: ProducerEpoch,
        partition: &PartitionHandle,
        enlist: Enlist,
    ) -> Result<Verification, BrokerError> {
        let requested_at_offset = partition.high_watermark();
        let request = internal::EnlistPartitions {
            producer: Some(producer.into()),
            participants: vec![partition.group()],
            verify_only: enlist == Enlist::VerifyOnly,
            metadata_index: self.deps.node.shared_view().metadata_index,
        };
        match self.call(name, PeerRequest::Enlist(request)).await? {
            PeerResponse::TransactionNumber(transaction_number) => {
                Ok(Verification { transaction_number, requested_at_offset })
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Appends another node's marker to the partitions that this node leads.
    pub async fn write_markers_for_node(
        &self,
        request: internal::WriteMarkersRequest,
    ) -> Result<internal::WriteMarkersResponse, BrokerError> {
        let marker = wire::marker_of(&request)?;
        let written = MarkerWriter(&self.deps).write_here(marker, request.participants).await;
        Ok(internal::WriteMarkersResponse { written })
    }

    /// Aborts the transactions of consumers that have left their groups. A group repeats its request
    /// until the marker arrives, so a failure needs no retry here.
    async fn abort_for_groups(self, mut requests: mpsc::Receiver<AbortRequest>) {
        let mut stopping = self.deps.node.watch_stopping();
        loop {
            let request = tokio::select! {
                request = requests.recv() => request,
                _ = stopping.wait_for(|it| *it) => None,
            };
            let Some(AbortRequest { name, producer }) = request else { return };
            if let Err(error) = self.abort(&name, Some(producer), None).await {
                tracing::debug!(name, %error, "cannot abort the transaction of a former group member");
            }
        }
    }
}
