//! Committed offsets with Kafka's semantics: a request succeeds or fails for each topic separately.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::OffsetService;
use crate::access::rights::Operation;
use crate::access::{Principal, Resource, Right};
use crate::error::BrokerError;
use crate::groups::classic::ClassicError;
use crate::groups::{
    CommitRejection, CommittedOffset, FetchedOffsets, KafkaCommitResult, MemberError, MemberName,
    NewOffset, OffsetRejection, TopicPartition,
};

/// Why one partition of a request was left out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionError {
    TopicDenied,
    UnknownPartition,
    MetadataTooLarge,
    /// The offset cannot be deleted while members subscribe to the topic.
    Subscribed,
}

impl From<OffsetRejection> for PartitionError {
    fn from(why: OffsetRejection) -> Self {
        match why {
            OffsetRejection::NoSuchPartition => Self::UnknownPartition,
            OffsetRejection::MetadataTooLarge => Self::MetadataTooLarge,
        }
    }
}

/// Why a commit stored nothing.
#[derive(Debug)]
pub enum CommitError {
    Group(BrokerError),
    /// The caller may not use the transaction that it named.
    Transaction(BrokerError),
    ClassicMember(ClassicError),
    ConsumerMember(MemberError),
}

/// The result of a commit.
#[derive(Debug)]
pub struct CommitOutcome {
    pub rejected: HashMap<TopicPartition, PartitionError>,
    /// The result for all partitions that are not in `rejected`.
    pub others: Result<(), CommitError>,
}

impl CommitOutcome {
    pub(in crate::service) fn failed(error: CommitError) -> Self {
        Self { rejected: HashMap::new(), others: Err(error) }
    }
}

/// The committed offsets that a caller may see.
#[derive(Debug, Default)]
pub struct VisibleOffsets {
    pub offsets: BTreeMap<TopicPartition, CommittedOffset>,
    /// The partitions with offsets in open transactions.
    pub pending: BTreeSet<TopicPartition>,
    /// Those of them whose offsets are from a native member that no longer owns them.
    pub abandoned: BTreeSet<TopicPartition>,
    /// The requested topics that the caller may not see, whether or not they exist.
    pub denied: BTreeSet<String>,
}

impl OffsetService {
    /// Commits offsets for a member of either Kafka protocol, or for a non-member if the group is
    /// empty. Requires `consume` on the group, and rejects the partitions of topics without
    /// `consume`.
    pub async fn commit_partitions(
        &self,
        principal: &Principal,
        group: &str,
        member: MemberName,
        generation: i32,
        offsets: Vec<NewOffset>,
    ) -> CommitOutcome {
        let store = |offsets| self.groups.commit_for_kafka(group, member, generation, offsets);
        self.commit_permitted(principal, group, offsets, store).await
    }

    /// Passes the offsets that `principal` may commit to `store`.
    pub(in crate::service) async fn commit_permitted<Stored>(
        &self,
        principal: &Principal,
        group: &str,
        mut offsets: Vec<NewOffset>,
        store: impl FnOnce(Vec<NewOffset>) -> Stored,
    ) -> CommitOutcome
    where
        Stored: Future<Output = Result<KafkaCommitResult, BrokerError>>,
    {
        if let Err(error) =
            self.authorizer.authorize(principal, Right::Consume, Resource::Group(group))
        {
            return CommitOutcome::failed(CommitError::Group(error));
        }
        let partitions = offsets.iter().map(|it| (it.topic.as_str(), it.partition));
        let mut rejected = self.reject_partitions(principal, partitions);
        if !rejected.is_empty() {
            offsets.retain(|it| !rejected.contains_key(&(it.topic.clone(), it.partition)));
        }
        if offsets.is_empty() {
            // Even an empty commit would create the group, or restart its retention period.
            return CommitOutcome { rejected, others: Ok(()) };
        }
        let stored = match store(offsets).await {
            Ok(Ok(not_stored)) => Ok(not_stored),
            Ok(Err(CommitRejection::Classic(error))) => Err(CommitError::ClassicMember(error)),
            Ok(Err(CommitRejection::Consumer(error))) => Err(CommitError::ConsumerMember(error)),
            Err(error) => Err(CommitError::Group(error)),
        };
        let others = stored.map(|not_stored| {
            rejected.extend(not_stored.into_iter().map(|(partition, why)| (partition, why.into())));
        });
        CommitOutcome { rejected, others }
    }

    /// Returns a group's offsets in the topics that `principal` may see. Requires `see` on the
    /// group. `requested` are the topics that the caller named, if any.
    pub async fn visible_offsets(
        &self,
        principal: &Principal,
        group: &str,
        requested: BTreeSet<&str>,
    ) -> Result<VisibleOffsets, BrokerError> {
        self.authorizer.authorize(principal, Right::See, Resource::Group(group))?;
        let is_denied = |topic: &&str| {
            self.authorizer.authorize(principal, Right::See, Resource::Topic(topic)).is_err()
        };
        let denied = requested.into_iter().filter(is_denied).map(str::to_owned).collect();
        let FetchedOffsets { committed, mut pending, mut abandoned } =
            self.groups.fetch(group).await?;
        let mut is_visible = self.authorizer.topic_filter(principal);
        let offsets = committed.into_iter().filter(|((topic, _), _)| is_visible(topic)).collect();
        pending.retain(|(topic, _)| is_visible(topic));
        abandoned.retain(|partition| pending.contains(partition));
        Ok(VisibleOffsets { offsets, pending, abandoned, denied })
    }

    /// Deletes committed offsets, and returns the partitions that were rejected. Requires DELETE on
    /// the group, and rejects the partitions of topics without `consume`.
    pub async fn delete(
        &self,
        principal: &Principal,
        group: &str,
        mut partitions: Vec<TopicPartition>,
    ) -> Result<HashMap<TopicPartition, PartitionError>, BrokerError> {
        self.authorizer
            .authorize_admin(principal, Operation::DELETE, Resource::Group(group))
            .await?;
        let requested = partitions.iter().map(|(topic, partition)| (topic.as_str(), *partition));
        let mut rejected = self.reject_partitions(principal, requested);
        partitions.retain(|partition| !rejected.contains_key(partition));
        let subscribed = self.groups.delete_offsets(group, partitions).await?;
        rejected.extend(
            subscribed.into_iter().map(|partition| (partition, PartitionError::Subscribed)),
        );
        Ok(rejected)
    }

    /// Returns the partitions that `principal` may not consume or that do not exist, checked in
    /// that order. An empty name stands for an unknown topic ID.
    fn reject_partitions<'a>(
        &self,
        principal: &Principal,
        partitions: impl Iterator<Item = (&'a str, u32)>,
    ) -> HashMap<TopicPartition, PartitionError> {
        let partition_count = |topic: &str| {
            if topic.is_empty() {
                return Err(PartitionError::UnknownPartition);
            }
            self.authorizer
                .authorize(principal, Right::Consume, Resource::Topic(topic))
                .map_err(|_| PartitionError::TopicDenied)?;
            match self.node.topic(topic, "") {
                Ok(topic) => Ok(Some(topic.partitions.len())),
                Err(BrokerError::UnknownTopic { .. }) => Err(PartitionError::UnknownPartition),
                // This node cannot look the topic up yet. The coordinator returns a retriable
                // error.
                Err(_) => Ok(None),
            }
        };
        let mut counts = HashMap::new();
        let mut rejected = HashMap::new();
        for (topic, partition) in partitions {
            let error = match *counts.entry(topic).or_insert_with(|| partition_count(topic)) {
                Ok(Some(count)) if partition as usize >= count => PartitionError::UnknownPartition,
                Ok(_) => continue,
                Err(error) => error,
            };
            rejected.insert((topic.to_owned(), partition), error);
        }
        rejected
    }
}
