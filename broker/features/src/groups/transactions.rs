//! The part that consumer groups play in transactions: a partition of the offsets topic is a
//! participant, whose batches and markers all pass through its coordinator.

use super::commands::{Command, KafkaCommitResult, MemberName, MemberOffset, VerifiedTransaction};
use super::coordinator::{Groups, check_group_name, check_partition_count};
use super::offsets::NewOffset;
use super::options::OFFSETS_TOPIC;
use crate::cluster::GroupId;
use crate::coordinator::call;
use crate::error::BrokerError;
use crate::replica::{Marker, OpenTransaction, PartitionHandle, ProducerEpoch};

/// Asks for a transaction to be aborted, because the member whose offsets it holds has lost its
/// partitions. It is repeated for as long as they stay pending.
#[derive(Debug)]
pub(crate) struct AbortRequest {
    pub(crate) name: String,
    pub(crate) producer: ProducerEpoch,
}

impl Groups {
    /// Returns the Raft group of the partition that stores a consumer group's offsets.
    pub async fn offsets_partition(&self, group: &str) -> Result<GroupId, BrokerError> {
        check_group_name(group)?;
        let partition = self.coordinators().partition_for(group).await?;
        let placement =
            self.node().shared_view().placement(OFFSETS_TOPIC, partition).map(|it| it.group);
        placement.ok_or_else(|| BrokerError::NotReady {
            why: "the consumer offsets topic is being created".to_owned(),
        })
    }

    /// Returns the replica that stores a group's offsets, if this node coordinates the group.
    pub async fn offsets_replica(&self, group: &str) -> Result<PartitionHandle, BrokerError> {
        check_group_name(group)?;
        self.coordinators().leader_replica(self.coordinators().partition_for(group).await?)
    }

    /// Adds offsets to a Kafka producer's transaction. `member` and `generation` identify the
    /// consumer that read the records.
    pub async fn commit_in_kafka_transaction(
        &self,
        group: &str,
        verified: VerifiedTransaction,
        member: MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
    ) -> Result<KafkaCommitResult, BrokerError> {
        check_partition_count(offsets.len())?;
        let command = |reply_to| Command::KafkaTransactionalCommit {
            group: group.to_owned(),
            verified,
            member,
            generation,
            offsets,
            reply_to,
        };
        self.coordinators().call(group, command).await
    }

    /// Adds offsets to a native producer's transaction, all or none. `member_id` must own their
    /// partitions, or be empty if the group has no members.
    pub async fn commit_in_native_transaction(
        &self,
        group: &str,
        verified: VerifiedTransaction,
        member_id: String,
        offsets: Vec<MemberOffset>,
    ) -> Result<(), BrokerError> {
        check_partition_count(offsets.len())?;
        let command = |reply_to| Command::NativeTransactionalCommit {
            group: group.to_owned(),
            verified,
            member_id,
            offsets,
            reply_to,
        };
        self.coordinators().call(group, command).await
    }

    /// Appends a marker to a partition of the offsets topic that this node leads. Returns once it
    /// is committed, and the groups have applied it.
    pub(crate) async fn write_marker(
        &self,
        partition: u32,
        marker: Marker,
    ) -> Result<(), BrokerError> {
        let queue = self.coordinators().queue(partition)?;
        call(&queue, |reply_to| Command::WriteMarker { marker, reply_to }).await
    }

    /// Like [`Self::write_marker`], to abort a transaction that no transaction coordinator knows.
    pub(crate) async fn abort_orphan(
        &self,
        partition: u32,
        open: OpenTransaction,
    ) -> Result<(), BrokerError> {
        let queue = self.coordinators().queue(partition)?;
        call(&queue, |reply_to| Command::AbortOrphan { open, reply_to }).await
    }
}
