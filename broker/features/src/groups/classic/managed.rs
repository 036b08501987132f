//! Lets classic members share a group with KIP-848 and native members.
//!
//! While the group has such members it is *managed*: the engine assigns the partitions, and has an
//! entry for each classic member. There is no leader, and the generation does not change. A member
//! whose assignment is outdated gets `REBALANCE_IN_PROGRESS`, and fetches the new one with
//! `JoinGroup` and `SyncGroup` while the others keep reading. Kafka's online migration (KIP-848)
//! looks the same to clients.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use super::super::engine::{Assignor, Group, JoinSpec, MemberProtocol, TopicPartition};
use super::consumer::{self, CONSUMER};
use super::{Admission, ClassicError, ClassicGroup, JoinRequest, Member, Phase, Reply};

/// The assignment protocol of Kafka Streams, whose assignments only its own leader can compute.
const STREAMS_PROTOCOL: &str = "stream";
/// The protocols under which Sarama and librdkafka put user data into assignments, but do not need it.
const STICKY_PROTOCOLS: [&str; 2] = ["sticky", "cooperative-sticky"];

impl JoinRequest {
    /// Whether the member is a consumer that can use the engine's assignments.
    pub(crate) fn can_be_managed(&self) -> bool {
        self.protocol_type == CONSUMER
            && self.protocols.iter().all(|(name, metadata)| {
                name != STREAMS_PROTOCOL && consumer::decode_topics(metadata).is_some()
            })
    }

    /// Returns the engine's entry for the member.
    pub(crate) fn to_spec(&self, member_id: &str) -> JoinSpec {
        let (preferred, subscription) = self.protocols.first().cloned().unwrap_or_default();
        JoinSpec {
            member_id: member_id.to_owned(),
            static_id: self.instance_id.clone().unwrap_or_default(),
            client_id: self.client_id.clone(),
            client_host: self.client_host.clone(),
            topics: consumer::subscribed_topics(&subscription).into_iter().collect(),
            session_timeout: self.session_timeout,
            progress_timeout: self.rebalance_timeout,
            // A service that joins co-partitioned topics must keep working during a migration.
            assignor: Assignor::from_name(&preferred),
            protocol: MemberProtocol::Classic,
        }
    }
}

impl<W> Member<W> {
    /// Returns the partitions that the member reported as owned when it joined. A cooperative
    /// member may read them until it joins again.
    fn reported_partitions(&self, selected: &str) -> Vec<TopicPartition> {
        consumer::owned_partitions(&self.metadata(selected))
    }
}

impl<W> ClassicGroup<W> {
    pub(crate) fn is_managed(&self) -> bool {
        self.is_managed
    }

    /// Whether all members can use the engine's assignments. A custom assignor that sends user data
    /// to its members rules that out.
    pub(crate) fn can_be_managed(&self) -> bool {
        self.members.values().all(|member| {
            member.request.can_be_managed()
                && (STICKY_PROTOCOLS.contains(&self.protocol.as_str())
                    || !consumer::has_user_data(&member.assignment))
        })
    }

    /// Returns the engine's entries for all members.
    pub(crate) fn specs(&self) -> impl Iterator<Item = JoinSpec> {
        self.members.iter().map(|(id, member)| member.request.to_spec(id))
    }

    /// Hands assignment over to the engine, and ends a rebalance in progress.
    pub(crate) fn start_managing(&mut self, now: Duration) {
        if std::mem::replace(&mut self.is_managed, true) {
            return;
        }
        self.must_store |= !self.members.is_empty();
        self.phase = Phase::Stable;
        self.generation = self.generation.max(1);
        self.leader_id.clear();
        self.initial_delay_limit = None;
        let joining = self.members.iter_mut().filter_map(|(id, member)| {
            let waiter = member.pending_join.take()?;
            *member = Member::new(now, std::mem::take(&mut member.request));
            Some((id.clone(), waiter))
        });
        for (id, waiter) in joining.collect::<Vec<_>>() {
            self.replies.push((waiter, Reply::Joined(self.join_response(&id))));
        }
    }

    /// Hands assignment back to the members, which elect a leader in a rebalance.
    pub(crate) fn stop_managing(&mut self, now: Duration) {
        if !std::mem::take(&mut self.is_managed) {
            return;
        }
        for (_, member) in &mut self.members {
            member.rejoin_deadline = None;
        }
        match self.members.is_empty() {
            true => self.phase = Phase::Empty,
            false => self.rebalance(now),
        }
    }

    /// Completes a join immediately, since the response does not depend on other members.
    pub(super) fn join_managed(
        &mut self,
        now: Duration,
        admission: Admission,
        request: JoinRequest,
        waiter: W,
    ) {
        let (old, id, error) = match admission {
            Admission::New(id) | Admission::Rejoin(id) => {
                (id.clone(), id, ClassicError::RebalanceInProgress)
            }
            Admission::Replaces(old) => {
                (old, request.generated_id.clone(), ClassicError::FencedInstance)
            }
        };
        if let Some(mut previous) = self.members.remove(&old) {
            previous.fail_pending(&error, &mut self.replies);
        }
        self.protocol_type.clone_from(&request.protocol_type);
        self.members.insert(id.clone(), Member::new(now, request));
        self.must_store = true;
        self.replies.push((waiter, Reply::Joined(self.join_response(&id))));
    }

    /// Returns the engine's partitions that members may be reading, each with the member's id.
    /// Assignments come first, because a report can be older than another member's assignment.
    pub(crate) fn held_partitions(&self, engine: &Group) -> Vec<(&str, TopicPartition)> {
        let members = || self.members.iter().map(|(id, member)| (id.as_str(), member));
        let assigned =
            members().map(|(id, it)| (id, consumer::assigned_partitions(&it.assignment)));
        let reported = members().map(|(id, it)| (id, it.reported_partitions(&self.protocol)));
        let mut held = Vec::new();
        for (id, partitions) in assigned.chain(reported) {
            held.extend(partitions.into_iter().filter(|it| engine.contains(it)).map(|it| (id, it)));
        }
        held
    }

    /// Responds to pending `SyncGroup` requests with the engine's assignment, and marks the members
    /// whose assignment is outdated.
    pub(crate) fn deliver_assignments(&mut self, now: Duration, engine: &Group) {
        if !self.is_managed || self.members.is_empty() {
            return;
        }
        let mut kept: HashMap<&str, BTreeSet<TopicPartition>> = HashMap::new();
        let mut revoking = BTreeSet::new();
        for (topic_partition, owner) in &engine.owners {
            match owner.is_revoking {
                true => revoking.insert(owner.member_id.as_str()),
                false => kept.entry(&owner.member_id).or_default().insert(topic_partition.clone()),
            };
        }
        for (id, member) in &mut self.members {
            let kept = kept.remove(id.as_str()).unwrap_or_default();
            if member.pending_sync.is_some() {
                member.assignment = consumer::encode_assignment(kept.iter());
                member.complete_sync(now, &self.protocol, &mut self.replies);
                self.must_store = true;
            }
            let assigned = BTreeSet::from_iter(consumer::assigned_partitions(&member.assignment));
            let is_current =
                member.has_synced && assigned == kept && !revoking.contains(id.as_str());
            let timeout = member.request.rebalance_timeout.max(member.request.session_timeout);
            member.rejoin_deadline =
                (!is_current).then(|| member.rejoin_deadline.unwrap_or(now + timeout));
        }
    }
}
