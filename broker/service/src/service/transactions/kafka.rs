//! Transactions for Kafka clients, which send their requests to the coordinator or the partition's
//! leader themselves.

use highwater_wire::v1;

use super::TransactionService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::cluster::GroupId;
use crate::error::{BrokerError, TransactionErrorKind};
use crate::replica::{Outcome, ProducerDescription, ProducerEpoch};
use crate::service::{AFTER_TRANSACTION_COMMIT, FaultPoint, NodeId, NodeView, is_internal};
use crate::transactions::machine::{Request, Response};
use crate::transactions::{Protocol, unexpected};

/// Why no partition was added to a transaction.
#[derive(Debug)]
pub enum AddPartitionsError {
    /// The error of the whole request.
    Transaction(BrokerError),
    /// For each requested partition, its own error if it has one.
    Partitions(Vec<Option<BrokerError>>),
}

impl TransactionService {
    pub async fn find_coordinator(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<(NodeId, Option<NodeView>), BrokerError> {
        // DESCRIBE suffices, but this is a producer's first request: suggest what it needs next.
        let resource = Resource::Transaction(name);
        self.authorizer.authorize_operation(
            principal,
            Operation::DESCRIBE,
            resource,
            Right::Publish,
        )?;
        let coordinator = self.transactions.find(name).await?;
        Ok((coordinator, self.cluster.node_view(coordinator)))
    }

    /// Takes over a transactional ID, or gives its `current` producer a new epoch.
    pub async fn initialize_transactional_id(
        &self,
        principal: &Principal,
        name: &str,
        timeout_ms: u32,
        current: Option<ProducerEpoch>,
    ) -> Result<ProducerEpoch, BrokerError> {
        self.authorize_transaction(principal, name)?;
        let producer =
            self.next_producer(name, Request::Initialize { timeout_ms, current }).await?;
        if current.is_none() {
            self.audit_takeover(principal, name, producer);
        }
        Ok(producer)
    }

    /// Adds all of the partitions to a transaction, or none.
    pub async fn add_partitions(
        &self,
        principal: &Principal,
        name: &str,
        producer: ProducerEpoch,
        partitions: &[(&str, u32)],
    ) -> Result<(), AddPartitionsError> {
        self.authorize_transaction(principal, name).map_err(AddPartitionsError::Transaction)?;
        let mut found = Vec::with_capacity(partitions.len());
        for &(topic, partition) in partitions {
            found.push(self.participant(principal, topic, partition).await);
        }
        if found.iter().any(Result::is_err) {
            return Err(AddPartitionsError::Partitions(
                found.into_iter().map(Result::err).collect(),
            ));
        }
        let added =
            self.transactions.add_here(name, producer, found.into_iter().flatten().collect());
        added.await.map_err(AddPartitionsError::Transaction)
    }

    async fn participant(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
    ) -> Result<GroupId, BrokerError> {
        self.authorizer.authorize(principal, Right::Publish, Resource::Topic(topic))?;
        if is_internal(topic) {
            let why = format!("topic '{topic}' is internal and read-only");
            return Err(BrokerError::NotAllowed { why });
        }
        let found = self.node.topic(topic, "")?;
        // Even a transaction without records would append a marker.
        self.node.confirm_writable(topic).await?;
        let placement = found.partitions.get(partition as usize);
        placement.map(|it| it.group).ok_or_else(|| BrokerError::UnknownPartition {
            topic: topic.to_owned(),
            partition,
            partitions: u32::try_from(found.partitions.len()).unwrap_or(u32::MAX),
        })
    }

    /// Adds the partition that stores a group's offsets to a transaction. The outer error concerns
    /// the transaction, and the inner one the group.
    pub async fn add_offsets(
        &self,
        principal: &Principal,
        name: &str,
        producer: ProducerEpoch,
        group: &str,
    ) -> Result<Result<(), BrokerError>, BrokerError> {
        self.authorize_transaction(principal, name)?;
        if let Err(denied) =
            self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))
        {
            return Ok(Err(denied));
        }
        match self.groups.offsets_partition(group).await {
            Ok(offsets) => self.transactions.add_here(name, producer, vec![offsets]).await.map(Ok),
            Err(error) => Ok(Err(error)),
        }
    }

    /// Stores a transaction's outcome, and returns the producer for the next one.
    pub async fn end_kafka_transaction(
        &self,
        principal: &Principal,
        name: &str,
        producer: ProducerEpoch,
        outcome: Outcome,
        protocol: Protocol,
    ) -> Result<ProducerEpoch, BrokerError> {
        self.authorize_transaction(principal, name)?;
        let is_commit = outcome == Outcome::Commit;
        if is_commit && self.faults.injected_abort()?.is_some() {
            // The commit then fails as it does after a timeout.
            self.transactions.abort(name, Some(producer), None).await?;
        }
        let next = self.next_producer(name, Request::End { producer, outcome, protocol }).await?;
        if is_commit {
            self.faults.check(FaultPoint::Commit, AFTER_TRANSACTION_COMMIT)?;
        }
        Ok(next)
    }

    async fn next_producer(
        &self,
        name: &str,
        request: Request,
    ) -> Result<ProducerEpoch, BrokerError> {
        match self.transactions.call_here(name, request).await? {
            Response::Producer(producer) => Ok(producer),
            other => Err(unexpected(&other)),
        }
    }

    /// Describes an ID that this node coordinates.
    pub async fn describe_transaction_here(
        &self,
        principal: &Principal,
        name: &str,
    ) -> Result<v1::TransactionDescription, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Transaction(name))?;
        Ok(self.with_visible_partitions(principal, self.transactions.describe_here(name).await?))
    }

    /// Lists the IDs that this node coordinates.
    pub async fn list_transactions_here(
        &self,
        principal: &Principal,
        filter: &v1::TransactionServiceListRequest,
    ) -> Result<Vec<v1::TransactionDescription>, BrokerError> {
        self.authorizer.check_authenticated(principal)?;
        let mut listed = self.transactions.list_here(filter).await?;
        listed.retain(|it| self.authorizer.may_see(principal, Resource::Transaction(&it.name)));
        Ok(listed)
    }

    /// Describes the producers in this node's replica of a partition. `kafka-transactions
    /// find-hanging` asks followers too.
    pub async fn describe_producers(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
    ) -> Result<Vec<ProducerDescription>, BrokerError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
        let (_, handle) = self.node.route_to_replica(topic, "", partition)?;
        handle.producers().await
    }

    /// Aborts the whole transaction that a producer has open in a partition that this node leads.
    pub async fn abort_in_partition(
        &self,
        principal: &Principal,
        topic: &str,
        partition: u32,
        producer: ProducerEpoch,
    ) -> Result<(), BrokerError> {
        let cluster = Resource::Cluster;
        let operation =
            match self.authorizer.has_permission(principal, Operation::CLUSTER_ACTION, cluster) {
                true => Operation::CLUSTER_ACTION,
                false => Operation::ALTER,
            };
        self.authorizer.authorize_admin(principal, operation, cluster).await?;
        let (_, handle) = self.node.route(topic, "", partition)?;
        // A new leader may not know yet that the transaction's first batch is committed.
        handle.end_offset().await?;
        let open = handle.open_transactions().into_iter().find(|it| it.producer.id == producer.id);
        let Some(open) = open else { return Ok(()) };
        if open.producer != producer {
            let (producer_id, current) = (producer.id, open.producer.epoch);
            return Err(BrokerError::ProducerFenced {
                producer_id,
                epoch: producer.epoch,
                current,
            });
        }
        if self.transactions.abort_in_partition(handle.group(), open).await? {
            return Ok(());
        }
        let why = "the transaction has been committed, or has ended meanwhile";
        Err(TransactionErrorKind::InvalidState.error(why))
    }
}
