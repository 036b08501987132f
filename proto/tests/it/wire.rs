//! Checks that the wire and disk formats stay compatible with the first release.
//!
//! - `fixtures/wire-1.txt` lists every field of every message with its number and type. Lines may
//!   be added, but never changed or removed.
//! - `fixtures/messages-1.txt` holds encoded messages. Each must decode to its value in `samples`
//!   and encode to the same bytes.
//!
//! Never regenerate existing entries. The ignored test `write_the_fixtures` shows how they were
//! created.

#![expect(clippy::unwrap_used, reason = "test helpers may panic")]

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::PathBuf;

use highwater_proto::internal::*;
use highwater_proto::v1;
use metadata_command::Command;
use prost::Message;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, FileDescriptorSet};

fn fixture(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name)
}

/// Returns one line for each field, RPC and enum value.
fn contract() -> BTreeSet<String> {
    let bytes = include_bytes!("../../src/generated/descriptors.bin");
    let descriptors = FileDescriptorSet::decode(&bytes[..]).unwrap();
    let mut lines = BTreeSet::new();
    for file in descriptors.file.iter().filter(|file| file.package().starts_with("highwater.")) {
        for message in &file.message_type {
            describe(file.package(), message, &mut lines);
        }
        for kind in &file.enum_type {
            for value in &kind.value {
                let name = format!("{}.{}", file.package(), kind.name());
                lines.insert(format!("{name} {} {}", value.number(), value.name()));
            }
        }
        for service in &file.service {
            for call in &service.method {
                let describe_type = |streams, kind: &str| match streams {
                    true => format!("stream {kind}"),
                    false => kind.to_owned(),
                };
                lines.insert(format!(
                    "{}.{}/{} {} -> {}",
                    file.package(),
                    service.name(),
                    call.name(),
                    describe_type(call.client_streaming(), call.input_type()),
                    describe_type(call.server_streaming(), call.output_type()),
                ));
            }
        }
    }
    lines
}

fn describe(scope: &str, message: &DescriptorProto, lines: &mut BTreeSet<String>) {
    let name = format!("{scope}.{}", message.name());
    for field in &message.field {
        let kind = match field.r#type() {
            Type::Message | Type::Enum => field.type_name().to_owned(),
            plain => format!("{plain:?}").to_lowercase(),
        };
        let repeated = if field.label() == Label::Repeated { "repeated " } else { "" };
        lines.insert(format!("{name} {} {repeated}{kind} {}", field.number(), field.name()));
    }
    for kind in &message.enum_type {
        for value in &kind.value {
            lines.insert(format!("{name}.{} {} {}", kind.name(), value.number(), value.name()));
        }
    }
    for inner in &message.nested_type {
        describe(&name, inner, lines);
    }
}

fn member() -> FoundingMember {
    FoundingMember {
        node_id: 3,
        incarnation: "b7f3".into(),
        internal_address: "node-3:7421".into(),
        listeners: vec![ListenerAddress { name: "default".into(), address: "node-3:7420".into() }],
        version: "0.1.0".into(),
        rack: "r1".into(),
        feature_level: 1,
    }
}

fn command(command: Command) -> MetadataCommand {
    MetadataCommand { version: 1, command: Some(command), ..Default::default() }
}

fn members() -> RaftConfState {
    RaftConfState {
        voters: vec![1, 2, 9],
        learners: vec![4],
        voters_outgoing: vec![1, 2, 3],
        learners_next: vec![5],
        auto_leave: true,
    }
}

/// Commands of the metadata group, as stored in its log.
fn commands() -> Vec<(&'static str, MetadataCommand)> {
    let placement = PartitionPlacement { nodes: vec![1, 2, 3], ..Default::default() };
    let config = BTreeMap::from([("retention.ms".to_owned(), "1000".to_owned())]);
    let topic = ("orders".to_owned(), "1f0e".to_owned());
    let create = CreateTopic {
        name: topic.0.clone(),
        id: topic.1.clone(),
        placements: vec![placement.clone()],
        config: config.clone(),
        ..Default::default()
    };
    let update = UpdateTopic {
        name: topic.0.clone(),
        set: config,
        unset: vec!["segment.bytes".into()],
        ..Default::default()
    };
    let add = AddPartitions {
        name: topic.0.clone(),
        id: topic.1.clone(),
        partitions: 1,
        placements: vec![placement],
    };
    let started = NodeStarted {
        node_id: 3,
        incarnation: "b7f3".into(),
        boot_counter: 7,
        internal_address: "node-3:7421".into(),
        listeners: member().listeners,
        version: "0.1.0".into(),
        rack: "r1".into(),
        feature_level: 1,
        is_restored: false,
    };
    let reassign = ReassignPartition {
        group_id: 5,
        node_ids: vec![1, 2, 4],
        replace_node_ids: vec![2],
        reassignments: 6,
        ..Default::default()
    };
    let finish = FinishReassignment { group_id: 5, reassignments: 7 };
    let raise = RaiseFeatureLevel { to: 2, node_ids: vec![1, 2, 3] };
    let lease = LeaseProducerIds { node_id: 1, count: 1_000 };
    vec![
        ("create_topic", command(Command::CreateTopic(create))),
        ("update_topic", command(Command::UpdateTopic(update))),
        ("delete_topic", command(Command::DeleteTopic(DeleteTopic { name: topic.0, id: topic.1 }))),
        ("node_started", command(Command::NodeStarted(started))),
        ("lease_producer_ids", command(Command::LeaseProducerIds(lease))),
        ("reassign_partition", command(Command::ReassignPartition(reassign))),
        ("finish_reassignment", command(Command::FinishReassignment(finish))),
        ("join_node", command(Command::JoinNode(JoinNode { node: Some(member()) }))),
        ("admit_node", command(Command::AdmitNode(AdmitNode { node_id: 3 }))),
        ("drain_node", command(Command::DrainNode(DrainNode { node_id: 3 }))),
        ("retire_node", command(Command::RetireNode(RetireNode { node_id: 3 }))),
        ("add_partitions", command(Command::AddPartitions(add))),
        ("raise_feature_level", command(Command::RaiseFeatureLevel(raise))),
    ]
}

fn image() -> MetadataImage {
    let replica = |replica_id, node_id| ReplicaImage { replica_id, node_id };
    MetadataImage {
        cluster_id: "c0ffee".into(),
        feature_level: 1,
        nodes: vec![NodeImage {
            id: 3,
            incarnation: "b7f3".into(),
            boot_counter: 7,
            internal_address: "node-3:7421".into(),
            listeners: member().listeners,
            version: "0.1.0".into(),
            metadata_replica_id: 8,
            rack: "r1".into(),
            is_draining: true,
            awaits_directory: true,
        }],
        topics: vec![TopicImage {
            name: "orders".into(),
            id: "1f0e".into(),
            partitions: vec![PartitionImage {
                group_id: 5,
                replicas: vec![replica(10, 1), replica(11, 2)],
                target: vec![replica(10, 1), replica(13, 4)],
                leaving: vec![replica(12, 3)],
                removed_replica_ids: vec![9],
                joined_from: 12,
                reassignments: 2,
            }],
            config: BTreeMap::from([("cleanup.policy".to_owned(), "compact".to_owned())]),
        }],
        deleted_topic_ids: vec!["0bad".into()],
        next_group_id: 6,
        next_replica_id: 14,
        next_producer_id: 1_001,
        removed_node_ids: vec![2],
        applied_index: 77,
        leases: Vec::new(),
        removed_node_addresses: BTreeMap::new(),
        access: None,
        id_floor: 0,
        node_id_floor: 0,
        log_history: None,
        ..Default::default()
    }
}

fn instance() -> v1::ServiceInstance {
    v1::ServiceInstance {
        service: "pricing".into(),
        id: "5ca1ab1e".into(),
        address: "10.0.0.7:9000".into(),
        attributes: BTreeMap::from([("requests".to_owned(), "pricing.requests".to_owned())]),
        lease_ms: 10_000,
    }
}

/// The commands added in feature level 2, and the resulting snapshot.
fn level_2_samples() -> Vec<Sample> {
    let grant = GrantLease { instance: Some(instance()) };
    let ended = EndedLease { service: "pricing".into(), id: "5ca1ab1e".into(), granted_index: 78 };
    let end = EndLeases { leases: vec![ended] };
    let leases = vec![LeaseImage { instance: Some(instance()), granted_index: 78 }];
    vec![
        sample("grant_lease", command(Command::GrantLease(grant))),
        sample("end_leases", command(Command::EndLeases(end))),
        sample("image_with_leases", MetadataImage { leases, feature_level: 2, ..image() }),
    ]
}

fn batch() -> PeerBatch {
    let entry = RaftEntry {
        entry_type: 0,
        term: 4,
        index: 21,
        data: vec![1, 2, 3].into(),
        context: vec![4, 5].into(),
    };
    let snapshot = RaftSnapshot {
        data: vec![6].into(),
        metadata: Some(RaftSnapshotMetadata { conf_state: Some(members()), index: 20, term: 3 }),
    };
    let message = RaftMessage {
        msg_type: 3,
        to: 11,
        from: 10,
        term: 4,
        log_term: 3,
        index: 20,
        entries: vec![entry],
        commit: 19,
        commit_term: 3,
        snapshot: Some(snapshot),
        request_snapshot: 1,
        reject: true,
        reject_hint: 18,
        context: vec![7].into(),
        priority: -1,
    };
    let appended =
        AppendedAck { group_id: 5, from_replica: 11, to_replica: 10, term: 4, index: 21 };
    PeerBatch {
        messages: vec![GroupMessage { group_id: 5, message: Some(message), wants_appended: true }],
        appended: vec![appended],
        leaders: vec![LeaderStatus { group_id: 5, term: 4 }],
        ..PeerBatch::default()
    }
}

/// Returns the messages for quiescing Raft groups: the leader's request, a follower's agreement,
/// the leader's departure, and the node-level heartbeat that replaces per-group ones.
fn quiesce_batch() -> PeerBatch {
    let quiesce = |kind: QuiesceKind, round| Quiesce {
        group_id: 5,
        from_replica: 10,
        to_replica: 11,
        term: 4,
        index: 21,
        round,
        kind: kind.into(),
    };
    let quiesces = vec![
        quiesce(QuiesceKind::Ask, 6),
        quiesce(QuiesceKind::Agreed, 6),
        quiesce(QuiesceKind::Over, 7),
    ];
    PeerBatch { quiesces, beat: 7, ..PeerBatch::default() }
}

/// The messages added in feature level 3.
fn level_3_samples() -> Vec<Sample> {
    let replace = ReplaceMetadataReplica { node_id: 3, incarnation: "b7f3".into(), replica_id: 8 };
    let join = JoinClusterRequest { node: Some(member()), replaces_metadata_replica_id: 8 };
    vec![
        sample("replace_metadata_replica", command(Command::ReplaceMetadataReplica(replace))),
        sample("join_in_place_of_a_replica", join),
    ]
}

/// The messages added in feature level 4: users and permissions.
fn level_4_samples() -> Vec<Sample> {
    let scram = ScramImage {
        bits: 256,
        salt: vec![1, 2].into(),
        iterations: 4_096,
        stored_key: vec![3].into(),
        server_key: vec![4].into(),
    };
    let key = KeyImage {
        id: "k1".into(),
        secret_hash: vec![5].into(),
        created_at_ms: 1_700_000_000_000,
        expires_at_ms: 1_700_086_400_000,
    };
    let user = UserImage { name: "billing".into(), scram: vec![scram], keys: vec![key] };
    let right = RightImage {
        principal: "User:billing".into(),
        kind: 2,
        name: "orders.".into(),
        is_prefix: true,
        operation: 3,
        host: "*".into(),
        is_denied: true,
    };
    let change = ChangeAccess {
        state: v1::AuthState::On.into(),
        removed_users: vec!["shop".into()],
        users: vec![user.clone()],
        removed_rights: vec![right.clone()],
        rights: vec![right.clone()],
        new_users: vec!["billing".into()],
        quotas: vec![],
    };
    let quota = v1::Quota {
        user: "billing".into(),
        publish_bytes_per_s: 1,
        consume_bytes_per_s: 2,
        requests_per_s: 3,
        ..v1::Quota::default()
    };
    let set_quota = ChangeAccess { quotas: vec![quota.clone()], ..ChangeAccess::default() };
    let with_quota = AccessImage { quotas: vec![quota], ..AccessImage::default() };
    let access = AccessImage {
        state: v1::AuthState::On.into(),
        users: vec![user],
        rights: vec![right],
        quotas: vec![],
    };
    let image = MetadataImage { access: Some(access), feature_level: 4, ..image() };
    let founding = Founding { auth_is_on: true, ..Founding::default() };
    vec![
        sample("change_access", command(Command::ChangeAccess(change))),
        sample("image_with_users", image),
        sample("founding_with_rights", founding),
        sample("change_of_a_quota", command(Command::ChangeAccess(set_quota))),
        sample("access_with_a_quota", with_quota),
    ]
}

/// The state that a replica stores next to its log and sends as a snapshot, and the payloads of its
/// internal entries.
fn replicas() -> Vec<Sample> {
    let produced = ProducedBatch {
        first_sequence: 3,
        last_sequence: 5,
        base_offset: 117,
        index: 20,
        term: 3,
        append_time_ms: 1_700_000_000_000,
    };
    let segment = CompactedSegment {
        file: 2,
        first_index: 6,
        end_index: 15,
        base_offset: 0,
        end_offset: 100,
        bytes: 4_096,
        checksum: 0xfeed_f00d,
        max_timestamp_ms: 1_699_999_999_999,
    };
    let compacted = CompactedManifest {
        segments: vec![segment],
        end_index: 15,
        prev_term: 2,
        end_offset: 100,
        cleaned_to: 90,
        next_horizon_ms: 1_700_086_400_000,
    };
    let checkpoint = ReplicaCheckpoint {
        index: 21,
        term: 4,
        next_offset: 120,
        applied_index: 19,
        producers: vec![ProducerImage { producer_id: 7, epoch: 1, batches: vec![produced] }],
        append_time_ms: 1_700_000_000_000,
        ..ReplicaCheckpoint::default()
    };
    let snapshot = ReplicaCheckpoint {
        state_machine: image().encode_to_vec().into(),
        members: Some(members()),
        log_start_offset: 100,
        compacted: Some(compacted),
        nodes: BTreeMap::from([(10, 1), (11, 2)]),
        members_index: 22,
        highest_replica_id: 13,
        ..checkpoint.clone()
    };
    let change = MembersChange {
        transition: 2,
        changes: vec![MemberChange { change_type: 2, replica_id: 13 }],
        nodes: BTreeMap::from([(13, 4)]),
    };
    vec![
        sample("checkpoint", checkpoint),
        sample("snapshot", snapshot),
        sample("advance_log_start", AdvanceLogStart { log_start_offset: 100, is_trim: false }),
        sample("members_change", change),
    ]
}

/// Decodes bytes and encodes the result again.
type RoundTrip = Box<dyn Fn(&[u8]) -> Vec<u8>>;

/// An encoded message and its round-trip function.
struct Sample {
    name: String,
    bytes: Vec<u8>,
    /// Decodes bytes, asserts that they equal the sample's message, and encodes the result.
    round_trip: RoundTrip,
}

fn sample<M: Message + Default + PartialEq + std::fmt::Debug + 'static>(
    name: &str,
    message: M,
) -> Sample {
    let bytes = message.encode_to_vec();
    let round_trip = move |bytes: &[u8]| {
        let decoded = M::decode(bytes).unwrap();
        assert_eq!(decoded, message);
        decoded.encode_to_vec()
    };
    Sample { name: name.to_owned(), bytes, round_trip: Box::new(round_trip) }
}

fn samples() -> Vec<Sample> {
    let hello = PeerHello {
        cluster_id: "c0ffee".into(),
        node_id: 3,
        incarnation: "b7f3".into(),
        boot_counter: 7,
        version: "0.1.0".into(),
        feature_level: 1,
        to_node_id: 1,
        ..PeerHello::default()
    };
    let exchange = |message| ExchangeRequest { message: Some(message) };
    let founding = Founding {
        cluster_id: "c0ffee".into(),
        members: vec![member()],
        seeds: vec!["node-3:7421".into()],
        feature_level: 1,
        auth_is_on: false,
    };
    let joined = JoinClusterResponse {
        cluster_id: "c0ffee".into(),
        node_id: 3,
        metadata_replica_id: 8,
        feature_level: 1,
        nodes: image().nodes,
        metadata_index: 0,
    };
    let outcome = MetadataOutcome {
        reason: "TOPIC_EXISTS".into(),
        message: "exists".into(),
        first_producer_id: 1,
        applied_index: 77,
        ..Default::default()
    };
    let replica = ReplicaState {
        group_id: 5,
        replica_id: 10,
        topic_id: "1f0e".into(),
        partition: 2,
        members: Some(members()),
        log_start_offset: 100,
        applied_index: 21,
        nodes: BTreeMap::from([(10, 1), (11, 2)]),
        members_index: 22,
        highest_replica_id: 13,
        joined: true,
        ..ReplicaState::default()
    };
    let key = GroupKey {
        version: 1,
        subject: Some(group_key::Subject::Offset(OffsetKey {
            group: "billing".into(),
            topic: "orders".into(),
            partition: 2,
        })),
    };
    let value = OffsetValue {
        offset: 41,
        topic_id: "1f0e".into(),
        metadata: "m".into(),
        committed_at_ms: 1_700_000_000_000,
        leader_epoch: None,
        recovery_epoch: 0,
        transaction: None,
        mirror_round: Default::default(),
    };
    let mut all: Vec<Sample> =
        commands().into_iter().map(|(name, command)| sample(name, command)).collect();
    all.push(sample("hello", exchange(exchange_request::Message::Hello(hello.clone()))));
    all.push(sample("hello_answer", ExchangeResponse { hello: Some(hello) }));
    all.push(sample("batch", exchange(exchange_request::Message::Batch(batch()))));
    all.push(sample("outcome", outcome));
    all.push(sample("image", image()));
    all.push(sample("founding", founding));
    all.push(sample("joined", joined));
    all.push(sample("replica", replica));
    all.push(sample("group_key", key));
    all.push(sample("group_value", value.clone()));
    all.push(sample("group_value_of_kafkas", OffsetValue { leader_epoch: Some(6), ..value }));
    all.extend(level_2_samples());
    all.push(sample("sleeping", exchange(exchange_request::Message::Batch(quiesce_batch()))));
    all.extend(level_3_samples());
    all.extend(level_4_samples());
    all.extend(replicas());
    all
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn unhex(text: &str) -> Vec<u8> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(&text[at..at + 2], 16).unwrap())
        .collect()
}

#[test]
fn fields_of_the_first_release_keep_their_number_and_type() {
    let current = contract();
    let text = std::fs::read_to_string(fixture("wire-1.txt")).unwrap();
    let missing: Vec<&str> = text.lines().filter(|line| !current.contains(*line)).collect();
    assert!(
        missing.is_empty(),
        "released fields were changed or removed; restore them and use new field numbers: {missing:#?}"
    );
    assert!(text.lines().count() > 300, "the fixture is truncated");
}

#[test]
fn messages_of_the_first_release_round_trip_unchanged() {
    let text = std::fs::read_to_string(fixture("messages-1.txt")).unwrap();
    let recorded: BTreeMap<&str, &str> =
        text.lines().map(|line| line.split_once(' ').unwrap()).collect();
    let samples = samples();
    assert_eq!(recorded.len(), samples.len(), "every fixture line needs a sample");
    for sample in samples {
        let recorded = unhex(recorded[sample.name.as_str()]);
        assert_eq!(hex(&(sample.round_trip)(&recorded)), hex(&recorded), "{}", sample.name);
    }
}

#[test]
fn unknown_fields_from_newer_versions_are_ignored() {
    // An unknown varint field, number 1000, appended after the known ones.
    let unknown = [0xc0, 0x3e, 0x01];
    for sample in samples() {
        let newer = [&sample.bytes[..], &unknown].concat();
        assert_eq!(hex(&(sample.round_trip)(&newer)), hex(&sample.bytes), "{}", sample.name);
    }
    // An unknown command decodes as `None`, never as part of another command.
    let newer = MetadataCommand::decode(&[0x08, 0x01, 0xc2, 0x3e, 0x01, 0x00][..]).unwrap();
    assert_eq!(newer, MetadataCommand { version: 1, command: None, ..Default::default() });
}

#[test]
#[ignore = "writes the first release's fixtures; existing entries must never change"]
fn write_the_fixtures() {
    let lines: Vec<String> = contract().into_iter().collect();
    std::fs::create_dir_all(fixture("")).unwrap();
    std::fs::write(fixture("wire-1.txt"), lines.join("\n") + "\n").unwrap();
    let lines: String = samples()
        .iter()
        .map(|sample| format!("{} {}\n", sample.name, hex(&sample.bytes)))
        .collect();
    std::fs::write(fixture("messages-1.txt"), lines).unwrap();
}
