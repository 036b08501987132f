//! The metadata group in simulation: its real state machine, the commands that operators, nodes and publishers give it, and every accident.
//!
//! Owns: who asks for what, and what must hold of the metadata beside that all replicas agree: ids are never used again, nothing that
//! was deleted comes back, and a command that is sent again because its answer was lost does no more than it did. Never: the accidents,
//! or who holds the group; `replica::simulation` has those.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_proto::internal::{
    AddPartitions, AdmitNode, CreateTopic, DeleteTopic, DrainNode, EndLeases, EndedLease,
    FinishReassignment, ForgetTopics, FoundingMember, GrantLease, JoinNode, LeaseProducerIds,
    NodeStarted, PartitionPlacement, RaiseFeatureLevel, ReassignPartition, ReplaceMetadataReplica,
    RetireNode, UpdateTopic,
};
use highwater_proto::v1::ServiceInstance;
use rand::Rng;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::*;
use crate::cluster::{FEATURE_LEVEL, METADATA_GROUP, command};
use crate::replica::simulation::{Runs, Subject};

/// Nodes that the cluster is founded with, and the most it grows to.
const FOUNDERS: u64 = 5;
const NODES: usize = 9;
/// So few that users get in each other's way.
const TOPICS: u32 = 8;
const INSTANCES: u32 = 6;
/// Answers after which everybody has asked for something else.
const ASKED_AGAIN_WITHIN: u64 = 200;

/// What must not be rare, with how often it must happen in an hour of simulated time.
const EXPECTED: &[(&str, u64)] = &[
    ("commands applied", 5_000),
    ("refused by the state machine", 500),
    ("topics created", 400),
    ("topics changed", 300),
    ("topics deleted", 400),
    ("deleted topics forgotten", 150),
    ("topics given more partitions", 200),
    ("partitions reassigned", 400),
    ("reassignments finished", 250),
    ("producer ids leased", 500),
    ("nodes started", 150),
    ("nodes joined", 80),
    ("nodes told to leave", 100),
    ("nodes retired", 40),
    ("nodes admitted", 60),
    ("replicas of the metadata replaced", 60),
    ("services announced", 150),
    ("services ended", 100),
    ("feature levels raised", 60),
];

/// Everybody who changes the metadata, and what they have been told.
struct Users {
    /// Takes from an image what a machine forgets when it restores one: a planted bug.
    forget: fn(&mut MetadataImage),
    /// Deleted topics are forgotten while somebody may still ask for them: another one.
    forgets_early: bool,
    /// After the last committed command.
    state: Metadata,
    /// Whose an id is, of all that were ever given to groups and replicas.
    groups: BTreeMap<GroupId, String>,
    replicas: BTreeMap<ReplicaId, (GroupId, NodeId)>,
    /// Leases of producer ids that somebody was told of: first id and end.
    producer_ids: BTreeMap<i64, i64>,
    /// Commands that were answered.
    answers: u64,
    /// Which of them have created topics. Whoever had the answer may have lost it, and ask again before it goes on.
    created: BTreeMap<String, u64>,
    /// All that were ever deleted.
    deleted: BTreeSet<String>,
}

impl Users {
    fn new(forget: fn(&mut MetadataImage)) -> Self {
        Self {
            forget,
            forgets_early: false,
            state: Metadata::founded(&founding()),
            groups: BTreeMap::new(),
            replicas: BTreeMap::new(),
            producer_ids: BTreeMap::new(),
            answers: 0,
            created: BTreeMap::new(),
            deleted: BTreeSet::new(),
        }
    }

    fn draw(&self, random: &mut SmallRng) -> Command {
        if self.forgets_early {
            return self.undo_new_topic().unwrap_or_else(|| self.create_topic(random));
        }
        let state = &self.state;
        let topics: Vec<&Arc<TopicView>> = state.topics.values().collect();
        let leases: Vec<_> = state.registry.leases().collect();
        let nodes: Vec<&NodeImage> = state.nodes.values().collect();
        let node = nodes.choose(random).expect("a cluster has nodes");
        let node_id = node.id;
        let drawn = match random.random_range(0..100) {
            0..20 => Some(self.create_topic(random)),
            20..28 => topics.choose(random).map(|topic| {
                let key = ["retention.ms", "segment.ms"].choose(random).expect("two").to_string();
                let value = random.random_range(1_000..9_000u32).to_string();
                let (set, unset) = match random.random_range(0..3) {
                    0 => (BTreeMap::new(), vec![key]),
                    _ => (BTreeMap::from([(key, value)]), Vec::new()),
                };
                Command::UpdateTopic(UpdateTopic {
                    name: topic.name.clone(),
                    set,
                    unset,
                    id: topic.id.clone(),
                })
            }),
            28..38 => topics.choose(random).map(|topic| {
                let (name, id) = (topic.name.clone(), topic.id.clone());
                Command::DeleteTopic(DeleteTopic { name, id })
            }),
            38..44 => topics.choose(random).map(|topic| {
                Command::AddPartitions(AddPartitions {
                    name: topic.name.clone(),
                    id: topic.id.clone(),
                    partitions: topic.partitions.len().try_into().expect("few partitions"),
                    placements: self.placements(random),
                })
            }),
            44..56 => self.reassign(random),
            56..66 => {
                let moving: Vec<_> =
                    state.topics.partitions().filter(|p| !p.target.is_empty()).collect();
                moving.choose(random).map(|partition| {
                    let (group_id, reassignments) = (partition.group, partition.reassignments);
                    Command::FinishReassignment(FinishReassignment { group_id, reassignments })
                })
            }
            66..70 => Some(Command::NodeStarted(NodeStarted {
                node_id,
                incarnation: node.incarnation.clone(),
                boot_counter: node.boot_counter + random.random_range(0..3),
                internal_address: node.internal_address.clone(),
                version: "1".into(),
                feature_level: FEATURE_LEVEL,
                ..NodeStarted::default()
            })),
            70..73 if nodes.len() < NODES => {
                // Under an id of its own, or in the place of one that lost its directory.
                let awaited = nodes.iter().find(|node| node.awaits_directory);
                let node = member(awaited.map_or(0, |node| node.id), random.random());
                Some(Command::JoinNode(JoinNode { node: Some(node) }))
            }
            73..76 if nodes.len() > 3 => Some(Command::DrainNode(DrainNode { node_id })),
            76..80 => {
                let leaving = nodes.iter().filter(|node| node.is_draining);
                let (held, free): (Vec<&&NodeImage>, Vec<_>) =
                    leaving.partition(|node| state.holds_anything(node.id));
                let retired = free.first().or(held.first());
                retired.map(|node| Command::RetireNode(RetireNode { node_id: node.id }))
            }
            80..82 => Some(Command::AdmitNode(AdmitNode { node_id })),
            82..84 => Some(Command::ReplaceMetadataReplica(ReplaceMetadataReplica {
                node_id,
                incarnation: node.incarnation.clone(),
                replica_id: node.metadata_replica_id,
            })),
            84..89 => {
                let instance = ServiceInstance {
                    service: format!("service-{}", random.random_range(0..3)),
                    id: random.random_range(0..INSTANCES).to_string(),
                    // Some commands are larger than a segment.
                    address: "x".repeat([5, 50, 500, 20_000][random.random_range(0..4)]),
                    ..ServiceInstance::default()
                };
                Some(Command::GrantLease(GrantLease { instance: Some(instance) }))
            }
            89..93 => leases.choose(random).map(|lease| {
                let (service, id) = (lease.instance.service.clone(), lease.instance.id.clone());
                let ended = EndedLease { service, id, granted_index: lease.granted_index };
                Command::EndLeases(EndLeases { leases: vec![ended] })
            }),
            93..95 => {
                let node_ids = state.nodes.keys().copied().collect();
                let to = random.random_range(1..=FEATURE_LEVEL);
                Some(Command::RaiseFeatureLevel(RaiseFeatureLevel { to, node_ids }))
            }
            95..98 => {
                let deleted = state.deleted_topic_ids.keys();
                let topic_ids = deleted.filter(|id| !self.may_ask_again(id)).cloned().collect();
                Some(Command::ForgetTopics(ForgetTopics { topic_ids }))
            }
            98 => state.topics.partitions().next().map(|partition| {
                Command::RecordRecovery(highwater_proto::internal::RecordRecovery {
                    group_id: partition.group,
                    leader_epoch: random.random_range(1_000..5_000),
                    end_offset: random.random_range(0..100),
                })
            }),
            _ => None,
        };
        drawn.unwrap_or_else(|| {
            let count = random.random_range(1..1_000);
            Command::LeaseProducerIds(LeaseProducerIds { node_id, count })
        })
    }

    /// Whether a topic was created so lately that somebody may want it once more.
    fn may_ask_again(&self, id: &str) -> bool {
        self.created.get(id).is_none_or(|answer| answer + ASKED_AGAIN_WITHIN > self.answers)
    }

    /// Deletes a topic, and then has it forgotten, while whoever created it may ask again.
    fn undo_new_topic(&self) -> Option<Command> {
        let is_new = |id: &str| self.may_ask_again(id);
        if let Some(id) = self.state.deleted_topic_ids.keys().find(|id| is_new(id)) {
            return Some(Command::ForgetTopics(ForgetTopics { topic_ids: vec![id.clone()] }));
        }
        let topic = self.state.topics.values().find(|topic| is_new(&topic.id))?;
        let (name, id) = (topic.name.clone(), topic.id.clone());
        Some(Command::DeleteTopic(DeleteTopic { name, id }))
    }

    fn create_topic(&self, random: &mut SmallRng) -> Command {
        Command::CreateTopic(CreateTopic {
            name: format!("topic-{}", random.random_range(0..TOPICS)),
            id: format!("{:032x}", random.random::<u128>()),
            placements: self.placements(random),
            config: BTreeMap::from([("retention.ms".into(), "60000".into())]),
        })
    }

    fn placements(&self, random: &mut SmallRng) -> Vec<PartitionPlacement> {
        let partitions =
            if random.random_range(0..50) == 0 { 40 } else { random.random_range(1..4) };
        (0..partitions).map(|_| PartitionPlacement { nodes: self.some_nodes(random) }).collect()
    }

    fn some_nodes(&self, random: &mut SmallRng) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.state.staying_nodes().map(|node| node.id).collect();
        nodes.shuffle(random);
        nodes.truncate(random.random_range(1..4));
        nodes
    }

    /// Whoever leaves is relieved first, as the steward does it.
    fn reassign(&self, random: &mut SmallRng) -> Option<Command> {
        let leaves = |node: NodeId| self.state.nodes.get(&node).is_some_and(|n| n.is_draining);
        let all: Vec<&PartitionView> = self.state.topics.partitions().collect();
        let urgent = all.iter().find(|partition| partition.destined().any(leaves));
        let partition = urgent.or_else(|| all.choose(random))?;
        let node_ids = self.some_nodes(random);
        let replace = random.random_range(0..4) == 0;
        Some(Command::ReassignPartition(ReassignPartition {
            group_id: partition.group,
            replace_node_ids: node_ids.iter().copied().filter(|_| replace).take(1).collect(),
            node_ids,
            reassignments: partition.reassignments,
        }))
    }

    /// No id is given twice, and nothing that is gone is there.
    fn check_ids(&mut self, state: &Metadata) {
        self.deleted.extend(state.deleted_topic_ids.keys().cloned());
        let mut replicas: Vec<(ReplicaId, (GroupId, NodeId))> = state
            .nodes
            .values()
            .map(|node| (node.metadata_replica_id, (METADATA_GROUP, node.id)))
            .collect();
        for topic in state.topics.values() {
            let id = &topic.id;
            assert!(!self.deleted.contains(id), "topic {id} was deleted, and is there");
            for partition in &topic.partitions {
                let group = partition.group;
                assert!(group < state.next_group_id, "group {group} will be given out again");
                let owner = self.groups.entry(group).or_insert_with(|| id.clone());
                assert_eq!(owner, id, "group {group} was another topic's");
                let PartitionView { replicas: there, target, leaving, removed, .. } = partition;
                for (replica, node) in there.iter().chain(target).chain(leaving) {
                    assert!(!removed.contains(replica), "replica {replica} was removed");
                    assert!(
                        state.nodes.contains_key(node),
                        "group {group} is on {node}, which is gone"
                    );
                    replicas.push((*replica, (group, *node)));
                }
            }
        }
        for (replica, place) in replicas {
            assert!(replica < state.next_replica_id, "replica {replica} will be given out again");
            let before = *self.replicas.entry(replica).or_insert(place);
            assert_eq!(before, place, "replica {replica} was another one");
        }
        assert!(state.nodes.keys().all(|node| !state.removed_nodes.contains(node)));
    }
}

impl Subject for Users {
    fn machine(&self) -> Box<dyn StateMachine> {
        let machine = MetadataMachine::new(watch::Sender::new(Arc::default()));
        Box::new(Forgetful { machine, forget: self.forget })
    }

    fn founding_image(&self) -> Bytes {
        Metadata::founded(&founding()).to_image().encode_to_vec().into()
    }

    fn next_command(&mut self, random: &mut SmallRng) -> Bytes {
        command(self.draw(random)).encode_to_vec().into()
    }

    fn committed(&mut self, index: u64, command: &Bytes, outcome: &Bytes, image: &Bytes) {
        let command = MetadataCommand::decode(command.clone()).expect("our own command");
        let outcome = MetadataOutcome::decode(outcome.clone()).expect("an outcome");
        let image = MetadataImage::decode(image.clone()).expect("an image");
        let state = Metadata::from_image(image);
        // What is derived from an image decides as well what comes of the next command.
        self.state.apply(index, &command);
        let derived =
            |state: &Metadata| (state.topics.moving().collect::<Vec<_>>(), state.registry.len());
        assert_eq!(derived(&self.state), derived(&state), "an image restores something else");
        self.state.topics.assert_in_step();
        state.topics.assert_in_step();
        self.check_ids(&state);
        if outcome.reason.is_empty() {
            check_again(&state, index, &command);
        }
        self.state = state;
    }

    fn answered(&mut self, command: &Bytes, outcome: &Bytes) -> &'static str {
        let command = MetadataCommand::decode(command.clone()).expect("our own command");
        let outcome = MetadataOutcome::decode(outcome.clone()).expect("an outcome");
        self.answers += 1;
        if let Some(Command::CreateTopic(create)) = &command.command {
            self.created.insert(create.id.clone(), self.answers);
        }
        if !outcome.reason.is_empty() {
            return "refused by the state machine";
        }
        match command.command.expect("our own command") {
            Command::LeaseProducerIds(lease) => {
                let first = outcome.first_producer_id;
                let end = first + i64::from(lease.count);
                let before = self.producer_ids.range(..end).next_back();
                assert!(
                    before.is_none_or(|(_, end)| *end <= first),
                    "producer ids {first} to {end} were given to others: {before:?}"
                );
                self.producer_ids.insert(first, end);
                "producer ids leased"
            }
            Command::CreateTopic(_) => "topics created",
            Command::UpdateTopic(_) => "topics changed",
            Command::DeleteTopic(_) => "topics deleted",
            Command::AddPartitions(_) => "topics given more partitions",
            Command::ReassignPartition(_) => "partitions reassigned",
            Command::FinishReassignment(_) => "reassignments finished",
            Command::NodeStarted(_) => "nodes started",
            Command::JoinNode(_) => "nodes joined",
            Command::DrainNode(_) => "nodes told to leave",
            Command::RetireNode(_) => "nodes retired",
            Command::AdmitNode(_) => "nodes admitted",
            Command::ReplaceMetadataReplica(_) => "replicas of the metadata replaced",
            Command::GrantLease(_) => "services announced",
            Command::EndLeases(_) => "services ended",
            Command::RaiseFeatureLevel(_) => "feature levels raised",
            Command::RecoverMetadata(_) => "recoveries of the metadata",
            Command::ChangeAccess(_) | Command::EditAccess(_) => "users or rights changed",
            Command::ForgetTopics(_) => "deleted topics forgotten",
            Command::RecordRecovery(_) => "recoveries recorded",
        }
    }
}

/// A command whose answer was lost is sent again: that is no mistake, and changes nothing.
fn check_again(state: &Metadata, index: u64, command: &MetadataCommand) {
    let mut again = state.clone();
    let outcome = again.apply(index, command);
    match &command.command {
        // Ids that nobody heard of are lost; there are enough.
        Some(Command::LeaseProducerIds(_)) => again.next_producer_id = state.next_producer_id,
        // Keeps a node that was to leave, and the second time lets it come back without its directory. An operator sees that.
        Some(Command::AdmitNode(_)) => return,
        // May be told to look again, since nothing shows which replica was replaced by whom.
        Some(Command::ReassignPartition(reassign)) if !reassign.replace_node_ids.is_empty() => {}
        _ => assert_eq!(outcome.reason, "", "sent again it is refused: {command:?}"),
    }
    assert_eq!(again.to_image(), state.to_image(), "sent again it does more: {command:?}");
}

/// The real machine, but for what it forgets when it restores an image.
struct Forgetful {
    machine: MetadataMachine,
    forget: fn(&mut MetadataImage),
}

impl StateMachine for Forgetful {
    fn apply(&mut self, index: u64, command: &Bytes) -> Bytes {
        self.machine.apply(index, command)
    }

    fn restore(&mut self, index: u64, image: &Bytes) -> Result<(), String> {
        let mut image = MetadataImage::decode(image.clone()).map_err(|error| error.to_string())?;
        (self.forget)(&mut image);
        self.machine.restore(index, &image.encode_to_vec().into())
    }

    fn image(&self) -> Bytes {
        self.machine.image()
    }
}

fn member(node_id: NodeId, directory: u64) -> FoundingMember {
    FoundingMember {
        node_id,
        incarnation: format!("{directory:016x}"),
        internal_address: format!("host-{directory:x}:7421"),
        feature_level: FEATURE_LEVEL,
        ..FoundingMember::default()
    }
}

fn founding() -> Founding {
    Founding {
        cluster_id: "simulated".into(),
        members: (1..=FOUNDERS).map(|node| member(node, node)).collect(),
        seeds: Vec::new(),
        feature_level: 1,
        auth_is_on: false,
    }
}

const METADATA: Runs =
    Runs { group: "metadata", subject: || Some(Box::new(Users::new(|_| {}))), expected: EXPECTED };

#[test]
fn the_same_seed_gives_the_same_trace() {
    METADATA.check_traces();
}

#[test]
fn nothing_acknowledged_is_lost_by_the_metadata_group() {
    METADATA.check_seeds();
}

#[test]
fn an_id_counter_that_is_not_in_the_image_is_found() {
    // By those who are given ids that others have.
    let forgetful = Runs {
        subject: || Some(Box::new(Users::new(|image| image.next_producer_id = 1))),
        ..METADATA
    };
    forgetful.finds("a forgotten id counter", "were given to others", 20, false);
}

#[test]
fn deletions_that_are_forgotten_are_found() {
    // Users see nothing of them; nodes would keep the data of deleted topics.
    let forgetful = Runs {
        subject: || Some(Box::new(Users::new(|image| image.deleted_topic_ids.clear()))),
        ..METADATA
    };
    forgetful.finds("forgotten deletions", "has another state", 20, true);
}

#[test]
fn deletions_that_are_forgotten_too_early_are_found() {
    // By a topic that comes back, because whoever created it had no answer and asked again.
    let hasty = Runs {
        subject: || Some(Box::new(Users { forgets_early: true, ..Users::new(|_| {}) })),
        ..METADATA
    };
    hasty.finds("early forgetting", "was deleted, and is there", 20, true);
}
