//! Property tests of the engine: members join, leave, crash, freeze and respond late, and topics
//! grow.
//!
//! The simulated members behave like the client. They follow their assignment, eventually release
//! revoked partitions, and stop reading after a session timeout without a response.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use proptest::prelude::*;

use super::{Group, JoinSpec, OwnedPartition, Topic, TopicPartition};

const SESSION: Duration = Duration::from_secs(10);
const TOPIC: &str = "orders";

/// A member's client-side state.
#[derive(Default)]
struct Client {
    /// The partitions that it reads, with epochs.
    reads: BTreeMap<TopicPartition, u64>,
    revoked: BTreeSet<TopicPartition>,
    /// Released partitions, with epochs. An assignment that still lists them is stale.
    released: BTreeMap<TopicPartition, u64>,
    /// Assignments that it has not processed yet.
    inbox: VecDeque<Vec<(OwnedPartition, bool)>>,
    /// The time at which it stops reading unless it receives another response.
    lease_deadline: Duration,
    is_frozen: bool,
}

struct World {
    now: Duration,
    group: Group,
    clients: BTreeMap<String, Client>,
    partitions: u32,
    /// Number of times that the topic was deleted and recreated.
    incarnation: u32,
    /// The group's epoch at each recreation of the topic.
    created_at: Vec<u64>,
}

impl World {
    fn new() -> Self {
        let (now, group) = (Duration::ZERO, Group::new(0));
        Self {
            now,
            group,
            clients: BTreeMap::new(),
            partitions: 7,
            incarnation: 0,
            created_at: vec![],
        }
    }

    /// Delivers the group's effects to the members.
    fn deliver_effects(&mut self) {
        let effects = self.group.take_effects();
        for (id, _) in effects.removed {
            // The member may never be notified, so safety must rest on its lease.
            if let Some(client) = self.clients.get_mut(&id) {
                client.inbox.clear();
            }
        }
        for id in effects.notify {
            let owned = self.group.owned_by(&id).map(|(topic_partition, owner)| {
                let (topic, partition) = topic_partition.clone();
                (OwnedPartition { topic, partition, epoch: owner.epoch }, owner.is_revoking)
            });
            let owned = owned.collect();
            if let Some(client) = self.clients.get_mut(&id) {
                client.inbox.push_back(owned);
            }
        }
        let partitions = self.partitions;
        let id = self.incarnation.to_string();
        let topic_of = |name: &str| (name == TOPIC).then(|| Topic { id: id.clone(), partitions });
        self.group.set_topics(topic_of, usize::MAX);
        self.group.balance();
        let again = self.group.effects.clone();
        if again != super::Effects::default() {
            self.deliver_effects();
        }
    }

    fn join(&mut self, id: &str) {
        let spec = JoinSpec {
            member_id: id.to_owned(),
            static_id: String::new(),
            client_id: String::new(),
            topics: BTreeSet::from([TOPIC.to_owned()]),
            session_timeout: SESSION,
            progress_timeout: Duration::from_secs(1_000_000),
            ..JoinSpec::default()
        };
        let client = self.clients.entry(id.to_owned()).or_default();
        client.is_frozen = false;
        // Messages on an earlier stream are lost.
        client.inbox.clear();
        if client.lease_deadline <= self.now {
            client.reads.clear();
            client.revoked.clear();
        }
        client.lease_deadline = self.now + SESSION;
        self.group.join(self.now, spec);
        self.deliver_effects();
    }

    fn heartbeat(&mut self, id: &str) {
        let Some(client) = self.clients.get_mut(id) else { return };
        if client.is_frozen || client.lease_deadline <= self.now {
            return;
        }
        if self.group.renew_deadlines(self.now, id, true, Duration::ZERO) {
            client.lease_deadline = self.now + SESSION;
        }
    }

    /// Makes a member process its next assignment.
    fn process_assignment(&mut self, id: &str) {
        let Some(client) = self.clients.get_mut(id) else { return };
        if client.is_frozen || client.lease_deadline <= self.now {
            return;
        }
        if let Some(owned) = client.inbox.pop_front() {
            let topic_partition = |owned: &OwnedPartition| (owned.topic.clone(), owned.partition);
            let is_current = |(it, _): &&(OwnedPartition, bool)| {
                client
                    .released
                    .get(&topic_partition(it))
                    .is_none_or(|released| it.epoch > *released)
            };
            let (owned, already_released): (Vec<_>, Vec<_>) =
                owned.iter().cloned().partition(|it| is_current(&it));
            client.revoked = owned
                .iter()
                .filter(|(_, is_revoked)| *is_revoked)
                .map(|(it, _)| topic_partition(it))
                .collect();
            client.reads = owned.iter().map(|(it, _)| (topic_partition(it), it.epoch)).collect();
            if !already_released.is_empty() {
                let already_released: Vec<OwnedPartition> =
                    already_released.into_iter().map(|(it, _)| it).collect();
                self.group.release(id, &already_released);
                self.deliver_effects();
            }
        }
    }

    /// Makes a member release one revoked partition. If `is_stored` is false, the coordinator dies
    /// before storing the release.
    fn release(&mut self, id: &str, is_stored: bool) {
        let Some(client) = self.clients.get_mut(id) else { return };
        if client.is_frozen || client.lease_deadline <= self.now {
            return;
        }
        let Some(topic_partition) = client.revoked.pop_first() else { return };
        let Some(epoch) = client.reads.remove(&topic_partition) else { return };
        client.released.insert(topic_partition.clone(), epoch);
        if !is_stored {
            return self.fail_over();
        }
        let owned =
            OwnedPartition { topic: topic_partition.0, partition: topic_partition.1, epoch };
        self.group.release(id, &[owned]);
        self.deliver_effects();
    }

    /// Restores the group on a new coordinator, and reconnects the live members.
    fn fail_over(&mut self) {
        let group = &self.group;
        let members = group.members.values().map(|member| {
            let owned = group.owned_by(&member.spec.member_id).map(|(topic_partition, owner)| {
                let (topic, partition) = topic_partition.clone();
                OwnedPartition { topic, partition, epoch: owner.epoch }
            });
            (member.spec.clone(), owned.collect())
        });
        let members = members.collect::<Vec<_>>();
        self.group = Group::restore(self.now, group.epoch, group.topics().clone(), members);
        self.deliver_effects();
        let (now, members) = (self.now, self.group.members.keys().cloned().collect::<Vec<_>>());
        for id in members {
            let is_live = |client: &Client| !client.is_frozen && client.lease_deadline > now;
            if self.clients.get(&id).is_some_and(is_live) {
                self.join(&id);
            }
        }
    }

    fn advance_time(&mut self, time: Duration) {
        self.now += time;
        self.group.tick(self.now);
        self.deliver_effects();
    }

    /// Checks that no two members read the same partition of the same topic.
    fn check(&self) {
        let mut readers: BTreeMap<(&TopicPartition, usize), &str> = BTreeMap::new();
        for (id, client) in &self.clients {
            if client.is_frozen || client.lease_deadline <= self.now {
                continue;
            }
            for (topic_partition, epoch) in &client.reads {
                let incarnation = self.created_at.partition_point(|created| created < epoch);
                let other = readers.insert((topic_partition, incarnation), id);
                assert!(other.is_none(), "{topic_partition:?} is read by {id} and {other:?}");
            }
        }
        for (topic_partition, owner) in &self.group.owners {
            assert!(
                self.group.members.contains_key(&owner.member_id),
                "{topic_partition:?}: {owner:?}"
            );
        }
    }

    /// Runs all live members until nothing changes.
    fn converge(&mut self) {
        let ids: Vec<String> = self.clients.keys().cloned().collect();
        self.run_until_idle(&ids);
        // Long enough for the sessions of frozen members to expire.
        for _ in 0..3 {
            self.advance_time(SESSION / 2);
            for id in &ids {
                self.heartbeat(id);
            }
        }
        self.run_until_idle(&ids);
    }

    fn run_until_idle(&mut self, ids: &[String]) {
        let has_work = |client: &Client| !client.inbox.is_empty() || !client.revoked.is_empty();
        let now = self.now;
        let is_live = |client: &Client| !client.is_frozen && client.lease_deadline > now;
        while self.clients.values().any(|client| is_live(client) && has_work(client)) {
            for id in ids {
                self.heartbeat(id);
                self.process_assignment(id);
                self.release(id, true);
            }
            self.check();
        }
    }

    fn step(&mut self, action: u8, member_number: u8, amount: u8) {
        let id = format!("m{}", member_number % 5);
        match action % 9 {
            0 => self.join(&id),
            1 => {
                if self.clients.remove(&id).is_some() {
                    self.group.leave(&id);
                    self.deliver_effects();
                }
            }
            // It crashes, and may return later with the same id.
            2 => self.clients.entry(id).or_default().is_frozen = true,
            3 => self.heartbeat(&id),
            4 | 5 => self.process_assignment(&id),
            6 => self.release(&id, amount < 128),
            7 => self.advance_time(Duration::from_millis(u64::from(amount) * 20)),
            _ if amount > 250 => {
                self.incarnation += 1;
                self.created_at.push(self.group.epoch);
                self.deliver_effects();
            }
            _ => {
                self.partitions = (self.partitions + u32::from(amount % 3)).min(40);
                self.deliver_effects();
            }
        }
        self.check();
    }
}

#[test]
fn release_lost_in_failover_is_resent() {
    let mut world = World::new();
    world.join("a");
    world.join("b");
    while world.clients["a"].revoked.is_empty() {
        world.process_assignment("a");
    }
    world.release("a", false);
    world.converge();
    assert_eq!(world.group.owned_by("b").count(), 3);
    assert_eq!(world.clients["a"].reads.len(), 4);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn ownership_is_exclusive_and_eventually_complete_and_balanced(
        steps in prop::collection::vec((any::<u8>(), any::<u8>(), any::<u8>()), 1..200),
    ) {
        let mut world = World::new();
        for (action, member_number, amount) in steps {
            world.step(action, member_number, amount);
        }
        world.converge();
        let group = &world.group;
        if group.members.is_empty() {
            prop_assert!(group.owners.is_empty());
            return Ok(());
        }
        prop_assert_eq!(group.owners.len(), world.partitions as usize);
        prop_assert!(group.is_stable());
        let counts = group.members.keys().map(|id| group.owned_by(id).count());
        let (least, most) = (counts.clone().min().unwrap(), counts.max().unwrap());
        prop_assert!(most - least <= 1, "{} to {}", least, most);
        for (id, client) in world.clients.iter().filter(|(id, _)| group.members.contains_key(*id)) {
            let owned: BTreeMap<TopicPartition, u64> =
                group.owned_by(id).map(|(topic_partition, owner)| (topic_partition.clone(), owner.epoch)).collect();
            prop_assert_eq!(&client.reads, &owned);
        }
    }

    #[test]
    fn join_or_leave_moves_at_most_one_members_share(
        members in 1_usize..12, partitions in 0_u32..100,
    ) {
        let mut world = World { partitions, ..World::new() };
        for member in 0..members {
            world.join(&format!("m{member:02}"));
        }
        world.converge();
        let owners = |world: &World| -> BTreeMap<TopicPartition, String> {
            let owners = world.group.owners.iter();
            owners.map(|(topic_partition, owner)| (topic_partition.clone(), owner.member_id.clone())).collect()
        };
        let before = owners(&world);
        world.join("newcomer");
        world.converge();
        let with = owners(&world);
        let moved = before.iter().filter(|(topic_partition, owner)| with[*topic_partition] != **owner);
        let share = partitions as usize / (members + 1);
        prop_assert_eq!(moved.clone().count(), share);
        prop_assert!(moved.clone().all(|(topic_partition, _)| with[topic_partition] == "newcomer"));
        world.clients.remove("newcomer");
        world.group.leave("newcomer");
        world.deliver_effects();
        world.converge();
        let after = owners(&world);
        let moved = with.iter().filter(|(topic_partition, owner)| after[*topic_partition] != **owner).count();
        prop_assert_eq!(moved, share);
    }
}
