//! The state machine of one consumer group: its members and partition ownership.
//!
//! It serves every client protocol and uses no clock, randomness or I/O. Time is an argument, and
//! what to store and send is returned as [`Effects`].
//!
//! Rebalancing is incremental. [`assign`] computes the target. An unowned partition is assigned
//! immediately. An owned one is revoked, and reassigned once its owner has released it or left the
//! group. Partitions that do not move are not paused.

mod assign;
mod member;
#[cfg(test)]
mod properties;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use litemap::LiteMap;

pub use self::assign::Assignor;
pub(crate) use self::member::{ConsumerSpec, Member};
pub use self::member::{JoinSpec, MemberProtocol};

/// A topic name and partition number.
pub type TopicPartition = (String, u32);

/// A topic that exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Topic {
    /// The topic's id, which changes if it is deleted and recreated.
    pub id: String,
    pub partitions: u32,
}

/// A partition with the epoch at which it was assigned. Members include the epoch in every request
/// about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnedPartition {
    pub topic: String,
    pub partition: u32,
    pub epoch: u64,
}

/// A partition's current owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Ownership {
    pub(crate) member_id: String,
    /// The group's epoch when the partition was assigned.
    pub(crate) epoch: u64,
    /// Whether the owner has been asked to release the partition.
    pub(crate) is_revoking: bool,
}

/// Which members may not become a partition's owner while a transaction may still move its
/// committed offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    FromNativeMembers,
    FromAllMembers,
}

impl Hold {
    fn applies_to(self, spec: &JoinSpec) -> bool {
        self == Self::FromAllMembers || spec.protocol == MemberProtocol::Native
    }
}

/// Why a member was removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    /// It left.
    Left,
    /// Its session expired.
    SessionExpired,
    /// Its progress timeout expired.
    ProgressTimedOut,
    /// Another process joined with its static id.
    Replaced,
}

/// The accumulated effects of changes to a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Effects {
    /// Members or ownership changed, so the group must be stored before any member is notified.
    pub(crate) must_store: bool,
    /// Members whose partitions changed.
    pub(crate) notify: BTreeSet<String>,
    /// Members that were removed.
    pub(crate) removed: Vec<(String, RemovalReason)>,
}

/// A consumer group whose partitions the coordinator assigns.
///
/// Invariants: a partition has at most one owner, which is a member. Unless the partition is being
/// revoked, the owner subscribes to its topic. A partition's epoch increases with every assignment,
/// even to a previous owner. Owned partitions belong to the topic id that the group has recorded.
#[derive(Clone, Debug, Default)]
pub(crate) struct Group {
    /// Increases whenever a partition gets a new owner.
    pub(crate) epoch: u64,
    pub(crate) members: LiteMap<String, Member>,
    pub(crate) owners: BTreeMap<TopicPartition, Ownership>,
    /// The subscribed or owned topics that exist, by name.
    topics: LiteMap<String, Topic>,
    /// Whether `set_topics` has been called. Until then a restored group keeps its assignment.
    has_topics: bool,
    /// Number of subscribed partitions excluded by the size limit.
    unassigned_over_limit: usize,
    /// The partitions that must not get a new owner yet.
    holds: BTreeMap<TopicPartition, Hold>,
    effects: Effects,
    /// Whether the epoch has increased since effects were last taken.
    has_new_epoch: bool,
    /// Whether the assignment must be recomputed.
    needs_rebalance: bool,
}

impl Group {
    /// Creates an empty group. `epoch` must be one that no earlier group of this name has reached.
    pub(crate) fn new(epoch: u64) -> Self {
        Self { epoch, ..Self::default() }
    }

    /// Takes the effects since the last call. Any number of changes causes one rebalance, and
    /// raises the epoch by at most one.
    pub(crate) fn take_effects(&mut self) -> Effects {
        self.balance();
        self.has_new_epoch = false;
        if cfg!(debug_assertions) && self.effects.must_store {
            self.check_invariants();
        }
        std::mem::take(&mut self.effects)
    }

    /// Panics if the group must not be stored as it is.
    fn check_invariants(&self) {
        for (topic_partition, owner) in &self.owners {
            let is_valid = self.members.contains_key(&owner.member_id) && owner.epoch <= self.epoch;
            assert!(is_valid, "{topic_partition:?} has {owner:?} in epoch {}", self.epoch);
        }
        let mut static_ids = BTreeSet::new();
        for (id, Member { spec, .. }) in self.members.iter() {
            assert_eq!(*id, spec.member_id);
            assert!(spec.static_id.is_empty() || static_ids.insert(&spec.static_id), "{spec:?}");
        }
    }

    /// Returns the epoch for partitions assigned now.
    fn new_epoch(&mut self) -> u64 {
        self.epoch += u64::from(!std::mem::replace(&mut self.has_new_epoch, true));
        self.epoch
    }

    /// Adds a new or returning member. It is always sent its assignment.
    pub(crate) fn join(&mut self, now: Duration, spec: JoinSpec) {
        let id = spec.member_id.clone();
        if !spec.static_id.is_empty() {
            self.replace_static(&spec);
        }
        let member = Member {
            session_deadline: now + spec.session_timeout,
            progress_deadline: now + spec.progress_timeout,
            spec,
        };
        let known = self.members.get(&id).is_some_and(|known| known.spec == member.spec);
        self.effects.must_store |= !known;
        self.members.insert(id.clone(), member);
        // It may have been removed since effects were last taken.
        self.effects.removed.retain(|(removed, _)| *removed != id);
        self.effects.notify.insert(id);
        self.needs_rebalance = true;
    }

    /// Whether another member has taken a returning member's static id.
    pub(crate) fn was_replaced(&self, spec: &JoinSpec) -> bool {
        !self.members.contains_key(&spec.member_id) && self.static_member(&spec.static_id).is_some()
    }

    /// Returns the member with this static id.
    pub(crate) fn static_member(&self, static_id: &str) -> Option<&JoinSpec> {
        let mut specs = self.members.values().map(|member| &member.spec);
        specs.find(|spec| !static_id.is_empty() && spec.static_id == static_id)
    }

    /// Removes the previous holder of this static id. Its partitions pass to the new member at a
    /// new epoch, which fences the old process. Held ones are assigned later.
    fn replace_static(&mut self, spec: &JoinSpec) {
        let same = |member: &&Member| {
            member.spec.static_id == spec.static_id && member.spec.member_id != spec.member_id
        };
        let Some(old) = self.members.values().find(same).map(|old| old.spec.member_id.clone())
        else {
            return;
        };
        self.members.remove(&old);
        self.effects.removed.push((old.clone(), RemovalReason::Replaced));
        self.effects.must_store = true;
        self.owners.retain(|topic_partition, owner| {
            owner.member_id != old
                || !self.holds.get(topic_partition).is_some_and(|hold| hold.applies_to(spec))
        });
        let epoch = self.new_epoch();
        for owner in self.owners.values_mut().filter(|owner| owner.member_id == old) {
            owner.member_id.clone_from(&spec.member_id);
            owner.epoch = epoch;
        }
    }

    /// Renews a member's deadlines after a request. Returns false if it is not a member.
    pub(crate) fn renew_deadlines(
        &mut self,
        now: Duration,
        member_id: &str,
        has_progressed: bool,
        extend: Duration,
    ) -> bool {
        let Some(member) = self.members.get_mut(member_id) else { return false };
        member.session_deadline = now + member.spec.session_timeout;
        if has_progressed {
            member.progress_deadline =
                member.progress_deadline.max(now + member.spec.progress_timeout);
        }
        member.progress_deadline = member.progress_deadline.max(now + extend);
        true
    }

    /// Releases a member's partitions. Ignores those that it does not own at the given epoch, since
    /// the message may be stale.
    pub(crate) fn release(&mut self, member_id: &str, partitions: &[OwnedPartition]) {
        let before = self.owners.len();
        for owned in partitions {
            if self.owns(member_id, owned) {
                self.owners.remove(&(owned.topic.clone(), owned.partition));
                self.effects.must_store = true;
                self.effects.notify.insert(member_id.to_owned());
            }
        }
        self.needs_rebalance |= self.owners.len() != before;
    }

    /// Records that a member already reads a partition, which a classic group leader assigned to
    /// it. Ignores a partition that is owned or does not exist.
    pub(crate) fn adopt(&mut self, member_id: &str, topic_partition: TopicPartition) {
        if self.contains(&topic_partition) && !self.owners.contains_key(&topic_partition) {
            self.assign(topic_partition, member_id.to_owned());
            self.needs_rebalance = true;
        }
    }

    fn assign(&mut self, topic_partition: TopicPartition, member_id: String) {
        let epoch = self.new_epoch();
        self.effects.must_store = true;
        self.effects.notify.insert(member_id.clone());
        self.owners.insert(topic_partition, Ownership { member_id, epoch, is_revoking: false });
    }

    /// Releases the partitions being revoked for which `is_released` returns true, given the
    /// owner, the topic's id and the partition.
    pub(crate) fn release_revoked(
        &mut self,
        mut is_released: impl FnMut(&JoinSpec, &str, &TopicPartition) -> bool,
    ) {
        let before = self.owners.len();
        let Self { owners, members, topics, effects, .. } = self;
        owners.retain(|topic_partition, owner| {
            let is_free = owner.is_revoking
                && members.get(&owner.member_id).zip(topics.get(&topic_partition.0)).is_some_and(
                    |(member, topic)| is_released(&member.spec, &topic.id, topic_partition),
                );
            if is_free {
                effects.must_store = true;
                effects.notify.insert(owner.member_id.clone());
            }
            !is_free
        });
        self.needs_rebalance |= self.owners.len() != before;
    }

    /// Reassigns a partition to its current owner at a new epoch. The owner restarts at the
    /// committed offset, and its commits in flight are fenced.
    pub(crate) fn renew_ownership(&mut self, topic_partition: &TopicPartition) {
        let Some(owner) = self.owners.remove(topic_partition) else { return };
        let member = self.members.get(&owner.member_id);
        // Only a native member stops reading a partition that it loses without a revocation.
        let is_native = member.is_some_and(|it| it.spec.protocol == MemberProtocol::Native);
        if is_native && self.holds.contains_key(topic_partition) {
            self.needs_rebalance = true;
        } else {
            let renewed = Ownership { epoch: self.new_epoch(), ..owner.clone() };
            self.owners.insert(topic_partition.clone(), renewed);
        }
        self.effects.must_store = true;
        self.effects.notify.insert(owner.member_id);
    }

    /// Replaces the holds. A hold does not affect the partition's current owner.
    pub(crate) fn set_holds(&mut self, holds: BTreeMap<TopicPartition, Hold>) {
        let is_changed = self.withheld().any(|it| holds.get(it) != self.holds.get(it));
        self.needs_rebalance |= is_changed;
        self.holds = holds;
    }

    /// Returns the held partitions that await an owner.
    fn withheld(&self) -> impl Iterator<Item = &TopicPartition> {
        self.holds.keys().filter(|it| self.contains(it) && !self.owners.contains_key(*it))
    }

    /// Whether a member owns a partition at this epoch. If not, its requests for it are fenced.
    pub(crate) fn owns(&self, member_id: &str, owned: &OwnedPartition) -> bool {
        let owner = self.owners.get(&(owned.topic.clone(), owned.partition));
        owner.is_some_and(|owner| owner.member_id == member_id && owner.epoch == owned.epoch)
    }

    /// Removes a member at its own request.
    pub(crate) fn leave(&mut self, member_id: &str) {
        self.remove(member_id, RemovalReason::Left);
        self.needs_rebalance = true;
    }

    fn remove(&mut self, member_id: &str, why: RemovalReason) {
        if self.members.remove(member_id).is_none() {
            return;
        }
        self.owners.retain(|_, owner| owner.member_id != member_id);
        self.effects.must_store = true;
        self.effects.notify.remove(member_id);
        self.effects.removed.push((member_id.to_owned(), why));
    }

    /// Removes members whose deadlines have passed. A member that owns nothing need not report
    /// progress.
    pub(crate) fn tick(&mut self, now: Duration) {
        let deadlines = self.deadlines().filter(|(_, deadline, _)| *deadline <= now);
        let expired: Vec<(String, RemovalReason)> =
            deadlines.map(|(id, _, why)| (id.to_owned(), why)).collect();
        if expired.is_empty() {
            return;
        }
        for (id, why) in expired {
            self.remove(&id, why);
        }
        self.needs_rebalance = true;
    }

    /// Returns when and why each member would be removed. The classic protocol expires its own
    /// members.
    fn deadlines(&self) -> impl Iterator<Item = (&str, Duration, RemovalReason)> {
        let members = self.members.iter().filter(|(_, member)| !member.spec.is_classic());
        members.map(|(id, member)| {
            match member.progress_deadline < member.session_deadline && self.owns_any(id) {
                true => (id.as_str(), member.progress_deadline, RemovalReason::ProgressTimedOut),
                false => (id.as_str(), member.session_deadline, RemovalReason::SessionExpired),
            }
        })
    }

    fn owns_any(&self, member_id: &str) -> bool {
        self.owners.values().any(|owner| owner.member_id == member_id)
    }

    /// Returns the next time at which [`Group::tick`] has work.
    pub(crate) fn next_deadline(&self) -> Option<Duration> {
        self.deadlines().map(|(_, deadline, _)| deadline).min()
    }

    /// Updates the subscribed topics from `topic_of`, which returns `None` for a missing one. New
    /// partitions are added only up to a total of `partitions_max`, so that the group still fits in
    /// its record.
    pub(crate) fn set_topics(
        &mut self,
        topic_of: impl Fn(&str) -> Option<Topic>,
        partitions_max: usize,
    ) {
        let mut topics: LiteMap<String, Topic> = self
            .topics_in_use()
            .into_iter()
            .filter_map(|name| topic_of(name).map(|topic| (name.to_owned(), topic)))
            .collect();
        let known = |name: &str, topic: &Topic| {
            let known = self.topics.get(name).filter(|known| known.id == topic.id);
            known.map_or(0, |known| known.partitions)
        };
        let kept = topics.iter().map(|(name, topic)| known(name, topic) as usize).sum();
        let mut capacity = partitions_max.saturating_sub(kept);
        let mut unassigned_over_limit = 0;
        for (name, topic) in &mut topics {
            let added = topic.partitions.saturating_sub(known(name, topic));
            let accepted = added.min(u32::try_from(capacity).unwrap_or(u32::MAX));
            capacity -= accepted as usize;
            topic.partitions -= added - accepted;
            unassigned_over_limit += (added - accepted) as usize;
        }
        self.unassigned_over_limit = unassigned_over_limit;
        if self.has_topics && self.topics == topics {
            return;
        }
        let Self { owners, effects, .. } = self;
        owners.retain(|(name, _), owner| {
            let is_same = topics.get(name).map(|topic| &topic.id)
                == self.topics.get(name).map(|topic| &topic.id);
            if !is_same {
                effects.must_store = true;
                effects.notify.insert(owner.member_id.clone());
            }
            is_same
        });
        self.effects.must_store |= self.topics != topics;
        self.topics = topics;
        self.has_topics = true;
        self.needs_rebalance = true;
    }

    /// Returns the subscribed or owned topics that exist, by name.
    pub(crate) fn topics(&self) -> &LiteMap<String, Topic> {
        &self.topics
    }

    /// Returns the number of partitions left unassigned because of the size limit.
    pub(crate) fn unassigned_over_limit(&self) -> usize {
        self.unassigned_over_limit
    }

    /// Returns the subscribed topics.
    pub(crate) fn subscribed_topics(&self) -> BTreeSet<&str> {
        let topics = self.members.values().flat_map(|member| &member.spec.topics);
        topics.map(String::as_str).collect()
    }

    /// Returns the subscribed topics, and those whose partitions are still being revoked from a
    /// member that has unsubscribed.
    pub(crate) fn topics_in_use(&self) -> BTreeSet<&str> {
        let mut topics = self.subscribed_topics();
        topics.extend(self.owners.keys().map(|(topic, _)| topic.as_str()));
        topics
    }

    /// Returns the assignor that most members prefer. `Range` wins a tie, because it is the one
    /// with a guarantee that applications depend on.
    pub(crate) fn assignor(&self) -> Assignor {
        let votes = |assignor| {
            self.members.values().filter(|member| member.spec.assignor == Some(assignor)).count()
        };
        match votes(Assignor::Range) >= votes(Assignor::Uniform).max(1) {
            true => Assignor::Range,
            false => Assignor::Uniform,
        }
    }

    /// Returns the member that should own each subscribed partition.
    pub(crate) fn target(&self) -> BTreeMap<TopicPartition, String> {
        let specs = self.members.values().map(|member| &member.spec);
        if self.assignor() == Assignor::Range {
            return assign::range(&self.topics, specs.collect());
        }
        let members: LiteMap<&str, &BTreeSet<String>> =
            specs.map(|spec| (spec.member_id.as_str(), &spec.topics)).collect();
        let owner_of = |topic_partition: &TopicPartition| {
            let id = self.owners.get(topic_partition)?.member_id.as_str();
            members.get(id)?.contains(&topic_partition.0).then_some(id)
        };
        assign::uniform(&self.partitions().collect(), &members, owner_of)
    }

    /// Whether a partition is one of [`Self::partitions`].
    pub(crate) fn contains(&self, (topic, partition): &TopicPartition) -> bool {
        self.topics.get(topic).is_some_and(|topic| *partition < topic.partitions)
    }

    /// Returns every partition to assign.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = TopicPartition> + '_ {
        let partitions_of = |(name, topic): (&String, &Topic)| {
            let name = name.clone();
            (0..topic.partitions).map(move |partition| (name.clone(), partition))
        };
        self.topics.iter().flat_map(partitions_of)
    }

    /// Moves ownership towards the target: assigns unowned partitions, and revokes those that must
    /// move.
    pub(crate) fn balance(&mut self) {
        if !std::mem::take(&mut self.needs_rebalance) || !self.has_topics {
            return;
        }
        let before = self.owners.len();
        self.owners.retain(|(topic, partition), owner| {
            // A native member changes its topics only by starting again, so it has nothing to
            // release. A Kafka member keeps reading until the partition is revoked.
            let may_hold = |member: &Member| {
                member.spec.protocol != MemberProtocol::Native || member.spec.topics.contains(topic)
            };
            let stays = self.topics.get(topic).is_some_and(|topic| *partition < topic.partitions)
                && self.members.get(&owner.member_id).is_some_and(may_hold);
            if !stays {
                self.effects.notify.insert(owner.member_id.clone());
            }
            stays
        });
        self.effects.must_store |= self.owners.len() != before;
        let mut target = self.target();
        for (topic_partition, owner) in &mut self.owners {
            let is_revoking = target.remove(topic_partition).is_none_or(|to| to != owner.member_id);
            if owner.is_revoking != is_revoking {
                owner.is_revoking = is_revoking;
                self.effects.notify.insert(owner.member_id.clone());
            }
        }
        for (topic_partition, to) in target {
            let held = self.holds.get(&topic_partition).zip(self.members.get(&to));
            if !held.is_some_and(|(hold, member)| hold.applies_to(&member.spec)) {
                self.assign(topic_partition, to);
            }
        }
        self.effects.notify.retain(|id| self.members.contains_key(id));
    }

    /// Whether no partition is being revoked or withheld.
    pub(crate) fn is_stable(&self) -> bool {
        !self.owners.values().any(|owner| owner.is_revoking) && self.withheld().next().is_none()
    }

    /// Returns a member's partitions.
    pub(crate) fn owned_by(
        &self,
        member_id: &str,
    ) -> impl Iterator<Item = (&TopicPartition, &Ownership)> {
        self.owners.iter().filter(move |(_, owner)| owner.member_id == member_id)
    }

    /// Restores a stored group. Its members get a full session timeout from `now` to reconnect.
    pub(crate) fn restore(
        now: Duration,
        epoch: u64,
        topics: LiteMap<String, Topic>,
        members: impl IntoIterator<Item = (JoinSpec, Vec<OwnedPartition>)>,
    ) -> Self {
        let mut group = Self { epoch, topics, ..Self::default() };
        for (spec, owned) in members {
            let id = spec.member_id.clone();
            for OwnedPartition { topic, partition, epoch } in owned {
                let owner = Ownership { member_id: id.clone(), epoch, is_revoking: false };
                group.epoch = group.epoch.max(epoch);
                group.owners.insert((topic, partition), owner);
            }
            let session_deadline = now + spec.session_timeout;
            let progress_deadline = now + spec.progress_timeout;
            group.members.insert(id, Member { spec, session_deadline, progress_deadline });
        }
        group
    }
}
