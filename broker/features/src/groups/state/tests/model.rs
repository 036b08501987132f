//! A model test of groups whose members use any mix of protocols, while coordinators fail.
//!
//! Members join, leave, crash and change their subscriptions, and run in random order. A coordinator
//! may fail before or after it has committed its records. The test checks that:
//!
//! - no two members ever read the same partition;
//! - a member can commit the partitions that it reads;
//! - the group converges, and then every subscribed partition is read;
//! - a stable group writes nothing, and none of its members notices a new coordinator.

use std::collections::BTreeSet;
use std::time::Duration;

use proptest::prelude::*;
use tokio::sync::oneshot;

use super::super::{GroupState, PendingOutput};
use super::clients::{Classic, Client, Consumer, Native, Partitions, Protocol};
use crate::coordinator::EncodedRecord;
use crate::error::BrokerError;
use crate::groups::commands::GroupStatus;
use crate::groups::consumer_protocol::{
    HeartbeatRequest, HeartbeatResponse, MemberError, TopicFilter,
};
use crate::groups::context::{Catalog, Context};
use crate::groups::engine::{Assignor, Topic};
use crate::groups::loader::Loader;
use crate::groups::options::GroupOptions;
use crate::groups::records;

pub(super) const GROUP: &str = "billing";
pub(super) const SESSION: Duration = Duration::from_secs(45);
pub(super) const TOPICS: [(&str, u32); 2] = [("orders", 5), ("payments", 5)];
/// Enough one-second rounds for a crashed member to expire, even if a rebalance extends its session.
const ROUNDS_TO_CONVERGE: usize = 130;

/// Values of a join's `protocol`. Those between them are KIP-848, and higher ones classic too.
const NATIVE: u8 = 0;
const CLASSIC: u8 = 3;

struct FixedTopics;

impl Catalog for FixedTopics {
    fn topic(&self, name: &str) -> Option<Topic> {
        let (id, partitions) = TOPICS.into_iter().find(|(topic, _)| *topic == name)?;
        Some(Topic { id: id.into(), partitions })
    }

    fn topic_names(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        Box::new(TOPICS.into_iter().map(|(name, _)| name))
    }

    fn metadata_index(&self) -> u64 {
        1
    }
}

/// A coordinator of one group, with its log.
#[derive(Default)]
pub(super) struct Coordinator {
    pub(super) state: GroupState,
    pub(super) now: Duration,
    output: PendingOutput,
    log: Vec<EncodedRecord>,
}

impl Coordinator {
    pub(super) fn run<T>(
        &mut self,
        command: impl FnOnce(&mut GroupState, Context<'_>, &GroupOptions, &mut PendingOutput) -> T,
    ) -> T {
        let options = GroupOptions {
            offsets_partitions: 1,
            offsets_replication_factor: 1,
            offsets_retention: Duration::MAX,
            session_timeout: SESSION,
            consumer_session_timeout: SESSION,
            progress_timeout: SESSION,
            initial_delay: Duration::ZERO,
            groups_max: 1,
            members_max: 1_000,
        };
        let context = Context { name: GROUP, now: self.now, catalog: &FixedTopics };
        command(&mut self.state, context, &options, &mut self.output)
    }

    pub(super) fn heartbeat(
        &mut self,
        request: HeartbeatRequest,
    ) -> oneshot::Receiver<Result<Result<HeartbeatResponse, MemberError>, BrokerError>> {
        let (reply_to, response) = oneshot::channel();
        self.run(|state, context, options, output| {
            let mut is_visible: TopicFilter = Box::new(|_| true);
            match state
                .consumer_heartbeat(context, &request, &mut is_visible, options, output)
                .transpose()
            {
                Some(response) => output.respond(reply_to, Ok(response)),
                None => state.queue_heartbeat(request.member_id, is_visible, reply_to),
            }
        });
        response
    }

    /// Ends an iteration: commits its records, and returns what is left to send.
    fn commit(&mut self) -> PendingOutput {
        self.run(|state, context, _, output| state.tick(context, output));
        self.log.append(&mut self.output.records);
        std::mem::take(&mut self.output)
    }

    fn flush(&mut self) {
        let PendingOutput { messages, responses, .. } = self.commit();
        for message in messages {
            // The member may have left or crashed.
            let _ = message.outbox.try_send(message.body);
        }
        responses.into_iter().for_each(|send| send());
    }

    /// Replaces the coordinator with one that has only the log.
    fn fail_over(&mut self) {
        let mut loader = Loader::default();
        for (key, value) in self.log.iter().cloned() {
            loader.apply(records::read(Some(key), value));
        }
        self.output = PendingOutput::default();
        self.state = loader.finish(self.now, 1).remove(GROUP).unwrap_or_default();
        self.run(|state, context, _, output| {
            state.apply_topic_changes(context, &FixedTopics, 0, output);
            state.apply_effects(context, output);
        });
    }
}

#[derive(Clone, Debug)]
enum Step {
    Join {
        protocol: u8,
        topics: u8,
    },
    Leave(usize),
    Crash(usize),
    Subscribe(usize, u8),
    Run(usize),
    /// Runs every member this many times.
    RunAll(usize),
    Flush,
    FailOver {
        has_committed: bool,
    },
}

fn step() -> impl Strategy<Value = Step> {
    let member = || 0..8usize;
    prop_oneof![
        3 => (0..6u8, 1..8u8).prop_map(|(protocol, topics)| Step::Join { protocol, topics }),
        1 => member().prop_map(Step::Leave),
        1 => member().prop_map(Step::Crash),
        1 => (member(), 1..8u8).prop_map(|(member, topics)| Step::Subscribe(member, topics)),
        12 => member().prop_map(Step::Run),
        8 => Just(Step::RunAll(1)),
        4 => (2..12usize).prop_map(Step::RunAll),
        6 => Just(Step::Flush),
        2 => any::<bool>().prop_map(|has_committed| Step::FailOver { has_committed }),
    ]
}

/// Selects topics by the bits of `mask`. The third does not exist.
fn subscription(mask: u8) -> BTreeSet<String> {
    let names = ["orders", "payments", "missing"].into_iter().enumerate();
    names.filter(|(bit, _)| mask & (1 << bit) != 0).map(|(_, name)| name.to_owned()).collect()
}

#[derive(Default)]
struct World {
    coordinator: Coordinator,
    members: Vec<(Client, Protocol)>,
    is_cooperative: bool,
    next_id: usize,
}

impl World {
    fn apply(&mut self, step: &Step) {
        let count = self.members.len();
        match *step {
            Step::Join { protocol, topics } => self.join(protocol, topics),
            Step::Flush => self.coordinator.flush(),
            Step::RunAll(rounds) => (0..rounds).for_each(|_| self.run_all()),
            Step::FailOver { has_committed } => {
                if has_committed {
                    drop(self.coordinator.commit());
                }
                self.coordinator.fail_over();
            }
            _ if count == 0 => {}
            Step::Leave(index) => {
                let (client, protocol) = self.members.remove(index % count);
                protocol.leave(&client, &mut self.coordinator);
            }
            Step::Crash(index) => drop(self.members.remove(index % count)),
            Step::Subscribe(index, topics) => match &mut self.members[index % count] {
                (_, Protocol::Native(_)) => {}
                (client, _) => client.topics = subscription(topics),
            },
            Step::Run(index) => self.run(index % count),
        }
    }

    fn join(&mut self, protocol: u8, topics: u8) {
        let protocol = match protocol {
            NATIVE => Protocol::Native(Native::default()),
            1 | 2 => {
                let mut consumer = Consumer::default();
                consumer.uses_pattern = protocol == 1;
                consumer.assignor = (self.next_id.is_multiple_of(3)).then_some(Assignor::Range);
                Protocol::Consumer(consumer)
            }
            _ => {
                let mut classic = Classic::default();
                classic.is_cooperative = self.is_cooperative;
                Protocol::Classic(classic)
            }
        };
        self.next_id += 1;
        let (id, topics) = (format!("member-{}", self.next_id), subscription(topics));
        self.members.push((Client { id, topics, ..Client::default() }, protocol));
    }

    fn run(&mut self, index: usize) {
        let (client, protocol) = &mut self.members[index];
        protocol.step(client, &mut self.coordinator);
        let commits_through_kafka = match protocol {
            Protocol::Native(_) => false,
            Protocol::Consumer(_) => !client.reads.is_empty(),
            Protocol::Classic(classic) => classic.is_stable(),
        };
        if commits_through_kafka {
            let Coordinator { state, now, .. } = &mut self.coordinator;
            let partitions = client.reads.iter().cloned();
            state
                .check_kafka_commit(*now, client.identity(), client.generation, partitions)
                .unwrap();
        }
        let mut read = Partitions::new();
        for partition in self.members.iter().flat_map(|(client, _)| &client.reads) {
            assert!(
                read.insert(partition.clone()),
                "{partition:?} has two readers: {:#?}",
                self.members
            );
        }
    }

    fn run_all(&mut self) {
        (0..self.members.len()).for_each(|index| self.run(index));
        self.coordinator.flush();
    }

    fn run_for(&mut self, seconds: usize) {
        for _ in 0..seconds {
            self.coordinator.now += Duration::from_secs(1);
            self.run_all();
        }
    }

    fn observed(&self) -> Vec<(Partitions, usize)> {
        self.members.iter().map(|(client, _)| (client.reads.clone(), client.disruptions)).collect()
    }
}

#[test]
fn follower_that_synced_after_the_leader_is_told_to_rejoin_by_the_next_coordinator() {
    let mut world = World::default();
    world.join(CLASSIC, 1);
    world.join(CLASSIC, 1);
    for step in [Step::RunAll(1), Step::Run(0), Step::Flush, Step::RunAll(4)] {
        world.apply(&step);
    }
    world.coordinator.fail_over();
    world.join(NATIVE, 1);
    world.run_for(20);
    assert!(world.members.iter().all(|(client, _)| !client.reads.is_empty()));
    assert_eq!(world.coordinator.state.summary(GROUP, Duration::ZERO).status, GroupStatus::Stable);
}

#[test]
fn topic_that_a_classic_member_is_leaving_waits_for_its_release() {
    use Step::{Crash, Join, Run, RunAll, Subscribe};
    let mut world = World { is_cooperative: true, ..World::default() };
    let [classic, native] =
        [CLASSIC, NATIVE].map(|protocol| move |topics| Join { protocol, topics });
    let share = [classic(1), RunAll(2), classic(1), RunAll(1), Run(0), Run(0), RunAll(1)];
    let leave = [Subscribe(0, 2), RunAll(2), native(2), Subscribe(1, 2)];
    let take_over = [native(3), RunAll(1), Crash(1)];
    share.iter().chain(&leave).chain(&take_over).for_each(|step| world.apply(step));
    world.run_for(ROUNDS_TO_CONVERGE);
    let (last, _) = world.members.last().unwrap();
    assert_eq!(last.reads.iter().filter(|it| it.0 == "orders").count(), 5);
}

proptest! {
    #[test]
    fn mixed_group_has_one_reader_per_partition_and_survives_its_coordinator(
        steps in prop::collection::vec(step(), 1..150),
        is_cooperative: bool,
    ) {
        let mut world = World { is_cooperative, ..World::default() };
        steps.iter().for_each(|step| world.apply(step));
        world.run_for(ROUNDS_TO_CONVERGE);

        for (topic, partitions) in TOPICS {
            let clients = || world.members.iter().map(|(client, _)| client);
            let subscribers = || clients().filter(|client| client.topics.contains(topic));
            let count = |client: &Client| client.reads.iter().filter(|it| it.0 == topic).count();
            let expected = if subscribers().next().is_some() { partitions as usize } else { 0 };
            prop_assert_eq!(subscribers().map(count).sum::<usize>(), expected, "{:#?}", world.members);
            prop_assert_eq!(clients().map(count).sum::<usize>(), expected, "{:#?}", world.members);
        }
        let summary = world.coordinator.state.summary(GROUP, Duration::ZERO);
        prop_assert_eq!(summary.members, world.members.len());
        prop_assert_ne!(summary.status, GroupStatus::Rebalancing);

        let (before, records) = (world.observed(), world.coordinator.log.len());
        world.run_for(5);
        prop_assert_eq!(world.coordinator.log.len(), records, "a stable group wrote to the log");
        world.coordinator.fail_over();
        prop_assert_eq!(world.coordinator.state.members(), world.members.len());
        world.run_for(60);
        prop_assert_eq!(world.observed(), before);
    }
}
