//! Simulates the metadata group: the real state machine under random commands and faults.
//!
//! Besides agreement between replicas, it checks that ids are never reused, deleted topics never
//! reappear, and retried commands are idempotent. `replica::simulation` injects the faults and
//! membership changes.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use highwater_wire::internal::{
    AddPartitions, AdmitNode, CreateTopic, DeleteTopic, DrainNode, EndLeases, EndedLease,
    FinishReassignment, ForgetTopics, FoundingMember, GrantLease, JoinNode, LeaseProducerIds,
    NodeStarted, PartitionPlacement, RaiseFeatureLevel, ReassignPartition, ReplaceMetadataReplica,
    RetireNode, UpdateTopic,
};
use highwater_wire::v1::{MoveReason, ServiceInstance};
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom, SliceRandom};

use super::*;
use crate::cluster::placement::moves::cause;
use crate::cluster::{FEATURE_LEVEL, METADATA_GROUP, command};
use crate::replica::simulation::{Runs, Subject, Workload};

/// Initial number of nodes. `NODES` is the maximum.
const INITIAL_NODES: u64 = 5;
const NODES: usize = 9;
/// Number of distinct topic names, kept small so that commands conflict.
const TOPICS: u32 = 8;
const INSTANCES: u32 = 6;
/// Number of responses after which no client still retries an earlier command.
const RETRY_WINDOW: u64 = 200;

/// Minimum number of occurrences of each event per simulated hour.
const EXPECTED: &[(&str, u64)] = &[
    ("commands applied", 5_000),
    ("commands rejected", 500),
    ("topics created", 400),
    ("topics changed", 300),
    ("topics deleted", 400),
    ("tombstones expired", 150),
    ("topics given more partitions", 200),
    ("partitions reassigned", 400),
    ("reassignments finished", 250),
    ("producer ids leased", 500),
    ("nodes started", 150),
    ("nodes joined", 80),
    ("nodes drained", 100),
    ("nodes retired", 40),
    ("nodes admitted", 60),
    ("metadata replicas replaced", 60),
    ("service instances registered", 150),
    ("service instances removed", 100),
    ("feature levels raised", 60),
];

/// The simulated clients, and a model of the responses they received.
struct Clients {
    /// Injected bug: removes data from a snapshot as it is restored.
    corrupt_snapshot: fn(&mut MetadataImage),
    /// Injected bug: expires tombstones while `CreateTopic` may still be retried.
    expires_tombstones_early: bool,
    /// The state after the last committed command.
    state: Metadata,
    /// The owner of every group id ever issued. `replicas` does the same for replica ids.
    groups: BTreeMap<GroupId, String>,
    replicas: BTreeMap<ReplicaId, (GroupId, NodeId)>,
    /// Acknowledged leases of producer ids: first id and end.
    producer_ids: BTreeMap<i64, i64>,
    /// Number of responses so far.
    responses: u64,
    /// The response number of each topic's creation. The client may have lost that response, and
    /// retry.
    created: BTreeMap<String, u64>,
    /// Ids of all topics ever deleted.
    deleted: BTreeSet<String>,
}

impl Clients {
    fn new(corrupt_snapshot: fn(&mut MetadataImage)) -> Self {
        Self {
            corrupt_snapshot,
            expires_tombstones_early: false,
            state: Metadata::bootstrapped(&founding()),
            groups: BTreeMap::new(),
            replicas: BTreeMap::new(),
            producer_ids: BTreeMap::new(),
            responses: 0,
            created: BTreeMap::new(),
            deleted: BTreeSet::new(),
        }
    }

    fn random_command(&self, random: &mut SmallRng) -> Command {
        if self.expires_tombstones_early {
            return self.undo_new_topic().unwrap_or_else(|| self.create_topic(random));
        }
        let state = &self.state;
        let topics: Vec<&Arc<TopicView>> = state.topics.values().collect();
        let leases: Vec<_> = state.registry.leases().collect();
        let nodes: Vec<&NodeImage> = state.nodes.values().collect();
        let node = nodes.choose(random).expect("a cluster has nodes");
        let node_id = node.id;
        let chosen = match random.random_range(0..100) {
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
                // With a new id, or replacing a node that lost its directory.
                let awaited = nodes.iter().find(|node| node.awaits_directory);
                let node = member(awaited.map_or(0, |node| node.id), random.random());
                Some(Command::JoinNode(JoinNode { node: Some(node) }))
            }
            73..76 if nodes.len() > 3 => Some(Command::DrainNode(DrainNode { node_id })),
            76..80 => {
                let leaving = nodes.iter().filter(|node| node.is_draining);
                let (held, free): (Vec<&&NodeImage>, Vec<_>) =
                    leaving.partition(|node| state.has_replicas_on(node.id));
                let retired = free.first().or(held.first());
                retired.map(|node| Command::RetireNode(RetireNode { node_id: node.id }))
            }
            80 => Some(Command::MarkReplaced(node_id)),
            81 => Some(Command::AdmitNode(AdmitNode { node_id })),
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
                let topic_ids = deleted.filter(|id| !self.may_be_retried(id)).cloned().collect();
                Some(Command::ForgetTopics(ForgetTopics { topic_ids }))
            }
            98 => state.topics.partitions().next().map(|partition| {
                Command::RecordRecovery(highwater_wire::internal::RecordRecovery {
                    group_id: partition.group,
                    leader_epoch: random.random_range(1_000..5_000),
                    end_offset: random.random_range(0..100),
                    ..Default::default()
                })
            }),
            99 => {
                Some(Command::SetReplicationRates(highwater_wire::internal::SetReplicationRates {
                    node_id,
                    set: [(crate::cluster::RATE_KEYS[0].to_owned(), random.random_range(0..1_000))]
                        .into(),
                    unset: Vec::new(),
                }))
            }
            _ => None,
        };
        chosen.unwrap_or_else(|| {
            let count = random.random_range(1..1_000);
            Command::LeaseProducerIds(LeaseProducerIds { node_id, count })
        })
    }

    /// Whether a topic's creation is recent enough to be retried.
    fn may_be_retried(&self, id: &str) -> bool {
        self.created.get(id).is_none_or(|created_at| created_at + RETRY_WINDOW > self.responses)
    }

    /// Deletes a topic, then expires its tombstone, while its creation may still be retried.
    fn undo_new_topic(&self) -> Option<Command> {
        let is_new = |id: &str| self.may_be_retried(id);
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
            ..Default::default()
        })
    }

    fn placements(&self, random: &mut SmallRng) -> Vec<PartitionPlacement> {
        let partitions =
            if random.random_range(0..50) == 0 { 40 } else { random.random_range(1..4) };
        (0..partitions)
            .map(|_| PartitionPlacement {
                nodes: self.some_nodes(random),
                is_pinned: random.random(),
            })
            .collect()
    }

    fn some_nodes(&self, random: &mut SmallRng) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.state.active_nodes().map(|node| node.id).collect();
        nodes.shuffle(random);
        nodes.truncate(random.random_range(1..4));
        nodes
    }

    /// Reassigns a partition, preferring those on draining nodes as the membership controller does.
    fn reassign(&self, random: &mut SmallRng) -> Option<Command> {
        let is_draining = |node: NodeId| self.state.nodes.get(&node).is_some_and(|n| n.is_draining);
        let all: Vec<&PartitionView> = self.state.topics.partitions().collect();
        let urgent = all.iter().find(|partition| partition.target_nodes().any(is_draining));
        let partition = urgent.or_else(|| all.choose(random))?;
        let node_ids = self.some_nodes(random);
        let replace = random.random_range(0..4) == 0;
        Some(Command::ReassignPartition(ReassignPartition {
            group_id: partition.group,
            replace_node_ids: node_ids.iter().copied().filter(|_| replace).take(1).collect(),
            node_ids,
            reassignments: partition.reassignments,
            desired_replicas: if replace { 3 } else { 0 },
            cause: [MoveReason::Assignment, MoveReason::Racks].choose(random).copied().map(cause),
        }))
    }

    /// Checks that no id is issued twice, and that nothing deleted or removed reappears.
    fn check_ids(&mut self, state: &Metadata) {
        self.deleted.extend(state.deleted_topic_ids.keys().cloned());
        let mut replicas: Vec<(ReplicaId, (GroupId, NodeId))> = state
            .nodes
            .values()
            .map(|node| (node.metadata_replica_id, (METADATA_GROUP, node.id)))
            .collect();
        for topic in state.topics.values() {
            let id = &topic.id;
            assert!(!self.deleted.contains(id), "topic {id} was deleted, but exists again");
            for partition in &topic.partitions {
                let group = partition.group;
                assert!(group < state.next_group_id, "group {group} would be allocated again");
                let owner = self.groups.entry(group).or_insert_with(|| id.clone());
                assert_eq!(owner, id, "group id {group} was reused for another topic");
                let PartitionView { replicas: current, target, leaving, removed, .. } = partition;
                for (replica, node) in current.iter().chain(target).chain(leaving) {
                    assert!(!removed.contains(replica), "replica {replica} was removed");
                    assert!(
                        state.nodes.contains_key(node),
                        "group {group} is on {node}, which has left the cluster"
                    );
                    replicas.push((*replica, (group, *node)));
                }
            }
        }
        for (replica, location) in replicas {
            assert!(replica < state.next_replica_id, "replica {replica} would be allocated again");
            let before = *self.replicas.entry(replica).or_insert(location);
            assert_eq!(before, location, "replica id {replica} was reused");
        }
        assert!(state.nodes.keys().all(|node| !state.removed_nodes.contains(node)));
    }
}

impl Subject for Clients {
    fn machine(&self) -> Box<dyn StateMachine> {
        let machine = MetadataMachine::new(watch::Sender::new(Arc::default()));
        Box::new(LossyRestore { machine, corrupt_snapshot: self.corrupt_snapshot })
    }

    fn bootstrap_snapshot(&self) -> Bytes {
        Metadata::bootstrapped(&founding()).to_image().encode_to_vec().into()
    }

    fn next_command(&mut self, random: &mut SmallRng) -> Bytes {
        command(self.random_command(random)).encode_to_vec().into()
    }

    fn check_committed(&mut self, index: u64, command: &Bytes, outcome: &Bytes, image: &Bytes) {
        let command =
            MetadataCommand::decode(command.clone()).expect("the simulator encoded this command");
        let outcome = MetadataOutcome::decode(outcome.clone()).expect("an outcome");
        let image = MetadataImage::decode(image.clone()).expect("a snapshot");
        let state = Metadata::from_image(image);
        // Compare derived state too: it is rebuilt from a snapshot, and affects the next command.
        self.state.apply(index, &command);
        let derived =
            |state: &Metadata| (state.topics.moving().collect::<Vec<_>>(), state.registry.len());
        assert_eq!(
            derived(&self.state),
            derived(&state),
            "the snapshot restores a different state"
        );
        self.state.topics.assert_consistent();
        state.topics.assert_consistent();
        self.check_ids(&state);
        if outcome.reason.is_empty() {
            check_retry(&state, index, &command);
        }
        self.state = state;
    }

    fn check_response(&mut self, command: &Bytes, outcome: &Bytes) -> &'static str {
        let command =
            MetadataCommand::decode(command.clone()).expect("the simulator encoded this command");
        let outcome = MetadataOutcome::decode(outcome.clone()).expect("an outcome");
        self.responses += 1;
        if let Some(Command::CreateTopic(create)) = &command.command {
            self.created.insert(create.id.clone(), self.responses);
        }
        if !outcome.reason.is_empty() {
            return "commands rejected";
        }
        match command.command.expect("the simulator encoded this command") {
            Command::LeaseProducerIds(lease) => {
                let first = outcome.first_producer_id;
                let end = first + i64::from(lease.count);
                let before = self.producer_ids.range(..end).next_back();
                assert!(
                    before.is_none_or(|(_, end)| *end <= first),
                    "producer ids {first} to {end} were already issued: {before:?}"
                );
                self.producer_ids.insert(first, end);
                "producer ids leased"
            }
            Command::CreateTopic(_) => "topics created",
            Command::RejectTopic(_) => "topics rejected",
            Command::ConfirmReplicas(_) => "replication factors confirmed",
            Command::CreateQueue(_) => "queues created",
            Command::UpdateQueue(_) => "queues changed",
            Command::DeleteQueue(_) => "queues deleted",
            Command::UpdateTopic(_) => "topics changed",
            Command::DeleteTopic(_) => "topics deleted",
            Command::AddPartitions(_) => "topics given more partitions",
            Command::ReassignPartition(_) | Command::ReassignPartitions(_) => {
                "partitions reassigned"
            }
            Command::SetBalancing(_) | Command::SetVoters(_) | Command::SetMaintenance(_) => {
                "balancing changed"
            }
            Command::FinishReassignment(_) => "reassignments finished",
            Command::NodeStarted(_) => "nodes started",
            Command::JoinNode(_) => "nodes joined",
            Command::DrainNode(_) => "nodes drained",
            Command::RetireNode(_) | Command::MarkReplaced(_) => "nodes retired",
            Command::AdmitNode(_) => "nodes admitted",
            Command::ReplaceMetadataReplica(_) => "metadata replicas replaced",
            Command::GrantLease(_) => "service instances registered",
            Command::EndLeases(_) => "service instances removed",
            Command::RaiseFeatureLevel(_) => "feature levels raised",
            Command::RecoverMetadata(_) => "metadata recoveries",
            Command::ChangeAccess(_) | Command::EditAccess(_) => "users or permissions changed",
            Command::SetGroupConfig(_) => "groups configured",
            Command::SetClusterConfig(_) => "cluster settings changed",
            Command::ForgetTopics(_) => "tombstones expired",
            Command::RecordRecovery(_) | Command::RecordCopiedGap(_) => "recoveries recorded",
            Command::SetReplicationRates(_) => "replication rates changed",
            Command::CreateMirror(_) | Command::ChangeMirror(_) | Command::FailMirroredTopic(_) => {
                "mirror changed"
            }
            Command::RecordRemoteUrl(_) | Command::ForgetRemoteTopic(_) => "tiering changed",
            Command::ChangeRemoteOwnership(_) => "claims changed",
        }
    }
}

/// Checks that retrying a command succeeds and changes nothing.
fn check_retry(state: &Metadata, index: u64, command: &MetadataCommand) {
    let mut again = state.clone();
    let outcome = again.apply(index, command);
    match &command.command {
        // A retry wastes a range of ids, which is harmless.
        Some(Command::LeaseProducerIds(_)) => again.next_producer_id = state.next_producer_id,
        // Not idempotent: the first command cancels a drain, and a retry then allows the node to
        // rejoin with an empty directory. That state is visible to the operator.
        Some(Command::AdmitNode(_)) => return,
        // May be rejected as stale, because the state does not show which command replaced a
        // replica.
        Some(Command::ReassignPartition(reassign)) if !reassign.replace_node_ids.is_empty() => {}
        _ => assert_eq!(outcome.reason, "", "a retry was rejected: {command:?}"),
    }
    assert_eq!(again.to_image(), state.to_image(), "a retry changed the state: {command:?}");
}

/// The real state machine, with an injected bug in restoring snapshots.
struct LossyRestore {
    machine: MetadataMachine,
    corrupt_snapshot: fn(&mut MetadataImage),
}

impl StateMachine for LossyRestore {
    fn apply(&mut self, index: u64, command: &Bytes) -> Bytes {
        self.machine.apply(index, command)
    }

    fn restore(&mut self, index: u64, image: &Bytes) -> Result<(), String> {
        let mut image = MetadataImage::decode(image.clone()).map_err(|error| error.to_string())?;
        (self.corrupt_snapshot)(&mut image);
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
        members: (1..=INITIAL_NODES).map(|node| member(node, node)).collect(),
        seeds: Vec::new(),
        feature_level: 1,
        auth_is_on: false,
    }
}

const METADATA: Runs = Runs {
    group: "metadata",
    workload: || Workload::Machine(Box::new(Clients::new(|_| {}))),
    expected: EXPECTED,
};

#[test]
fn the_same_seed_gives_the_same_trace() {
    METADATA.check_traces(30);
}

#[test]
fn metadata_group_loses_no_acknowledged_command() {
    METADATA.check_seeds();
}

#[test]
fn detects_id_counter_missing_from_snapshot() {
    // Detected when a client receives ids that were already issued.
    let lossy = Runs {
        workload: || Workload::Machine(Box::new(Clients::new(|image| image.next_producer_id = 1))),
        ..METADATA
    };
    lossy.assert_detects_bug("a lost id counter", "were already issued", 20, false);
}

#[test]
fn detects_lost_tombstones() {
    // Invisible to clients, but nodes would keep the data of deleted topics.
    let lossy = Runs {
        workload: || {
            Workload::Machine(Box::new(Clients::new(|image| image.deleted_topic_ids.clear())))
        },
        ..METADATA
    };
    lossy.assert_detects_bug("lost tombstones", "has a different state", 20, true);
}

#[test]
fn detects_tombstones_that_expire_too_early() {
    // Detected when a retried creation resurrects a deleted topic.
    let expires_early = Runs {
        workload: || {
            Workload::Machine(Box::new(Clients {
                expires_tombstones_early: true,
                ..Clients::new(|_| {})
            }))
        },
        ..METADATA
    };
    expires_early.assert_detects_bug(
        "early tombstone expiry",
        "was deleted, but exists again",
        20,
        true,
    );
}
