//! Describes a group for listings, tools and metrics.

use std::collections::BTreeMap;
use std::time::Duration;

use super::super::classic::consumer::{self, CONSUMER};
use super::super::classic::{ClassicDescription, Phase};
use super::super::commands::{
    DescribedGroup, DescribedMember, DescribedPartition, DescribedPending, GroupStatus,
    GroupSummary, GroupType,
};
use super::super::engine::{MemberProtocol, TopicPartition};
use super::GroupState;

/// The partitions of a description.
#[derive(Default)]
struct Partitions(BTreeMap<TopicPartition, DescribedPartition>);

impl Partitions {
    fn entry(&mut self, partition: &TopicPartition) -> &mut DescribedPartition {
        let unassigned = || DescribedPartition::unassigned(partition.clone());
        self.0.entry(partition.clone()).or_insert_with(unassigned)
    }
}

impl GroupState {
    /// Whether the group's members, or its last members, all use the classic protocol.
    fn is_classic_only(&self) -> bool {
        self.group_type == GroupType::Classic
            && !self.classic.is_managed()
            && !self.classic.protocol_type().is_empty()
    }

    fn status(&self) -> GroupStatus {
        match self.classic.phase() {
            _ if self.members() == 0 => GroupStatus::Empty,
            Phase::Empty | Phase::Stable if self.group.is_stable() => GroupStatus::Stable,
            _ => GroupStatus::Rebalancing,
        }
    }

    pub(in crate::groups) fn summary(&self, name: &str, now: Duration) -> GroupSummary {
        let classic = || (self.classic.phase(), self.classic.protocol_type().to_owned());
        GroupSummary {
            group: name.to_owned(),
            status: self.status(),
            members: self.members(),
            group_type: self.group_type,
            classic: self.is_classic_only().then(classic),
            idle_for: self.empty_for(now),
        }
    }

    pub(in crate::groups) fn describe(&self, now: Duration) -> DescribedGroup {
        let mut partitions = self.describe_partitions();
        let classic = self.is_classic_only().then(|| self.classic.describe());
        let members = match &classic {
            Some(classic) => describe_classic_members(classic, &mut partitions),
            None => self.describe_members(now),
        };
        DescribedGroup {
            status: self.status(),
            epoch: self.group.epoch,
            members,
            partitions: partitions.0.into_values().collect(),
            group_type: self.group_type,
            assignor: self.group.assignor(),
            idle_for: self.empty_for(now),
            classic,
        }
    }

    fn describe_members(&self, now: Duration) -> Vec<DescribedMember> {
        let members = self.group.members.iter().map(|(id, member)| DescribedMember {
            member_id: id.clone(),
            static_id: member.spec.static_id.clone(),
            client_id: member.spec.client_id.clone(),
            client_host: member.spec.client_host.clone(),
            protocol: member.spec.protocol.clone(),
            is_connected: match &member.spec.protocol {
                MemberProtocol::Native => self.connections.contains_key(id),
                MemberProtocol::Consumer(consumer) => !consumer.is_suspended,
                MemberProtocol::Classic => true,
            },
            topics: member.spec.topics.iter().cloned().collect(),
            partitions: self.group.owned_by(id).count(),
            session_ends_in: member.session_deadline.saturating_sub(now),
            progress_due_in: member.progress_deadline.saturating_sub(now),
        });
        members.collect()
    }

    fn describe_partitions(&self) -> Partitions {
        let mut partitions = Partitions::default();
        for partition in self.group.partitions() {
            let topic = self.group.topics().get(&partition.0);
            partitions.entry(&partition).topic_id =
                topic.map(|it| it.id.clone()).unwrap_or_default();
        }
        let mut target = (!self.group.is_stable()).then(|| self.group.target());
        for (partition, owner) in &self.group.owners {
            let described = partitions.entry(partition);
            described.member_id.clone_from(&owner.member_id);
            described.target_member_id = match &mut target {
                Some(target) => target.remove(partition).unwrap_or_default(),
                None => owner.member_id.clone(),
            };
            described.epoch = owner.epoch;
            described.is_moving = owner.is_revoking;
            described.activity = self.activity.get(partition).copied().unwrap_or_default();
        }
        for (partition, committed) in self.offsets.iter() {
            partitions.entry(partition).committed = Some(committed.clone());
        }
        for (partition, pending) in self.offsets.pending.effective() {
            partitions.entry(partition).pending.get_or_insert_with(|| DescribedPending {
                transaction: pending.transaction.clone(),
                sent_at_ms: pending.offset.committed_at_ms,
            });
        }
        partitions
    }
}

/// Describes the members of a classic group, and enters them as the owners of their partitions.
fn describe_classic_members(
    classic: &ClassicDescription,
    partitions: &mut Partitions,
) -> Vec<DescribedMember> {
    let members = classic.members.iter().map(|member| {
        let assigned = match classic.protocol_type == CONSUMER {
            true => consumer::assigned_partitions(&member.assignment),
            false => Vec::new(),
        };
        for partition in &assigned {
            partitions.entry(partition).member_id.clone_from(&member.member_id);
        }
        DescribedMember {
            member_id: member.member_id.clone(),
            static_id: member.instance_id.clone().unwrap_or_default(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            protocol: MemberProtocol::Classic,
            is_connected: true,
            topics: consumer::subscribed_topics(&member.metadata),
            partitions: assigned.len(),
            session_ends_in: Duration::ZERO,
            progress_due_in: Duration::ZERO,
        }
    });
    members.collect()
}
