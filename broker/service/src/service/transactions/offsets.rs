//! Adds consumer offsets to a transaction, for native and Kafka clients.

use std::collections::BTreeSet;

use highwater_wire::{internal, v1};

use super::TransactionService;
use crate::access::{Principal, Resource, Right};
use crate::cluster::forwarding::RetryMode;
use crate::error::BrokerError;
use crate::groups::{
    MemberName, MemberOffset, NewOffset, OwnedPartition, TransactionId, VerifiedTransaction,
};
use crate::replica::ProducerEpoch;
use crate::service::FaultPoint;
use crate::service::error::CallError;
use crate::service::offsets::kafka::{CommitError, CommitOutcome};
use crate::transactions::Enlist;

/// The offsets that a Kafka producer adds to its transaction.
#[derive(Debug)]
pub struct KafkaTransactionOffsets {
    pub name: String,
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// Whether the group joins the transaction with this request (TV2), and not through
    /// `AddOffsetsToTxn`.
    pub adds_group: bool,
    pub group: String,
    /// The consumer that read the records, and its generation or member epoch.
    pub member: MemberName,
    pub generation: i32,
    pub offsets: Vec<NewOffset>,
}

impl TransactionService {
    /// Adds a group's offsets to a native producer's transaction, all or none, wherever the group's
    /// coordinator is. Requires `consume` on the group and on every topic. The caller has
    /// authorized the transaction.
    pub(crate) async fn commit_offsets_in_transaction(
        &self,
        principal: &Principal,
        name: &str,
        producer: ProducerEpoch,
        offsets: v1::TransactionOffsets,
    ) -> Result<(), CallError> {
        self.authorizer.authorize(principal, Right::Consume, Resource::Group(&offsets.group))?;
        let partitions = offsets.offsets.iter().filter_map(|it| it.partition.as_ref());
        for topic in partitions.map(|it| it.topic.as_str()).collect::<BTreeSet<_>>() {
            self.authorizer.authorize(principal, Right::Consume, Resource::Topic(topic))?;
            self.faults.check(FaultPoint::Commit, topic)?;
        }
        if offsets.offsets.is_empty() {
            return Ok(());
        }
        let request = internal::ForwardTransactionOffsetsRequest {
            name: name.to_owned(),
            producer: Some(producer.into()),
            offsets: Some(offsets),
        };
        let local = || self.commit_transaction_offsets_here(request.clone());
        let stored = self.node.call_leader(RetryMode::ReadOnce, None, local, |calls, to| {
            calls.forward_transaction_offsets(to, request.clone())
        });
        stored.await.map(drop)
    }

    /// Like [`Self::commit_offsets_in_transaction`], for a group that this node coordinates.
    pub async fn commit_transaction_offsets_here(
        &self,
        request: internal::ForwardTransactionOffsetsRequest,
    ) -> Result<internal::ForwardTransactionOffsetsResponse, BrokerError> {
        let producer = request.producer.unwrap_or_default().try_into()?;
        let v1::TransactionOffsets { group, member_id, offsets } =
            request.offsets.unwrap_or_default();
        let offsets = offsets.into_iter().map(member_offset).collect::<Result<_, _>>()?;
        let verified = self.enlist_group(&request.name, producer, &group, Enlist::Add).await?;
        self.groups.commit_in_native_transaction(&group, verified, member_id, offsets).await?;
        Ok(internal::ForwardTransactionOffsetsResponse {})
    }

    /// Adds offsets of a group that this node coordinates to a Kafka producer's transaction.
    /// Requires WRITE on the transaction and `consume` on the group, and rejects the partitions of
    /// topics without `consume`.
    pub async fn commit_partitions_in_transaction(
        &self,
        principal: &Principal,
        mut request: KafkaTransactionOffsets,
    ) -> CommitOutcome {
        let offsets = std::mem::take(&mut request.offsets);
        let KafkaTransactionOffsets { name, group, member, generation, .. } = &request;
        if let Err(error) = self.authorize_transaction(principal, name) {
            return CommitOutcome::failed(CommitError::Transaction(error));
        }
        let producer = ProducerEpoch { id: request.producer_id, epoch: request.producer_epoch };
        let enlist = if request.adds_group { Enlist::Add } else { Enlist::VerifyOnly };
        let store = |offsets: Vec<NewOffset>| async move {
            for topic in offsets.iter().map(|it| it.topic.as_str()).collect::<BTreeSet<_>>() {
                self.faults.check(FaultPoint::Commit, topic)?;
            }
            let verified = self.enlist_group(name, producer, group, enlist).await?;
            let (groups, member) = (&self.groups, member.clone());
            groups.commit_in_kafka_transaction(group, verified, member, *generation, offsets).await
        };
        self.offsets.commit_permitted(principal, group, offsets, store).await
    }

    /// Has the transaction coordinator confirm that the group's partition of the offsets topic
    /// takes part in the transaction.
    async fn enlist_group(
        &self,
        name: &str,
        producer: ProducerEpoch,
        group: &str,
        enlist: Enlist,
    ) -> Result<VerifiedTransaction, BrokerError> {
        let replica = self.groups.offsets_replica(group).await?;
        let verification = self.transactions.verify(name, producer, &replica, enlist).await?;
        let transaction = TransactionId { name: name.into(), producer };
        Ok(VerifiedTransaction { transaction, verification })
    }
}

fn member_offset(offset: v1::OwnedOffset) -> Result<MemberOffset, BrokerError> {
    let v1::OwnedOffset { partition, offset, metadata } = offset;
    let v1::OwnedPartition { topic, partition, epoch } =
        partition.ok_or_else(|| BrokerError::InvalidArgument {
            field: "offsets".to_owned(),
            why: "each offset must name its partition".to_owned(),
        })?;
    let owned = OwnedPartition { topic, partition, epoch };
    Ok(MemberOffset { owned, offset, metadata, leader_epoch: None })
}
