//! Tests of mirrors and tiering in the metadata. Every command is followed by a snapshot's restore.

use highwater_wire::feature_level;
use highwater_wire::internal::{
    AddPartitions, DeleteTopic, FinishMirroredTopics, MirrorSurvey, MirrorSwitch,
    PartitionPlacement, RecordRecovery, SetMirrorPatterns, SuspendedSetting, UpdateTopic,
};
use prost::Message;

use super::super::MetadataMachine;
use super::super::tests::{create, machine};
use super::*;
use crate::cluster::command;
use crate::cluster::settings::partition_settings::partition_settings;
use crate::replica::StateMachine;

const INVALID: &str = "INVALID_ARGUMENT";
const INVALID_CONFIG: &str = "INVALID_CONFIG";
const READ_ONLY: &str = "READ_ONLY_TOPIC";
const TIME_MS: i64 = 1_000;
const TIERED: (&str, &str) = ("remote.storage.enable", "true");

struct Cluster {
    machine: MetadataMachine,
    mirror_id: u64,
}

impl Cluster {
    /// Has the topic `own`, and the mirror `m` of `m.*` with the topics `m.a` and `m.b`.
    fn new() -> Self {
        let mut cluster = Self { machine: machine(), mirror_id: 0 };
        cluster.machine.state.feature_level = feature_level::MIN;
        cluster.by_user(topic("own"), "");
        cluster.by_user(mirror("m", "m.*", true), "");
        cluster.mirror_id = cluster.mirror().id;
        cluster.by_mirror(topic("m.a"), "");
        cluster.by_mirror(topic("m.b"), "");
        cluster
    }

    #[track_caller]
    fn run(&mut self, mirror_id: u64, inner: Command, reason: &str) {
        let before = self.state().to_image();
        let index = before.applied_index + 1;
        let command = MetadataCommand { mirror_id, time_ms: Some(TIME_MS), ..command(inner) };
        let outcome = self.machine.apply(index, &command.encode_to_vec().into());
        let outcome = MetadataOutcome::decode(outcome).unwrap();
        assert_eq!(outcome.reason, reason, "{}", outcome.message);
        let mut after = self.state().to_image();
        after.applied_index -= 1;
        assert!(reason.is_empty() || after == before, "a rejected command changed the state");
        let image = self.machine.image();
        self.machine.restore(index, &image).unwrap();
    }

    #[track_caller]
    fn by_user(&mut self, command: Command, reason: &str) {
        self.run(0, command, reason);
    }

    #[track_caller]
    fn by_mirror(&mut self, command: Command, reason: &str) {
        self.run(self.mirror_id, command, reason);
    }

    #[track_caller]
    fn change(&mut self, change: Change, reason: &str) {
        let change = ChangeMirror { name: "m".into(), id: self.mirror_id, change: Some(change) };
        self.by_user(Command::ChangeMirror(change), reason);
    }

    fn state(&self) -> &Metadata {
        &self.machine.state
    }

    fn mirror(&self) -> &MirrorView {
        self.state().mirrors.get("m").unwrap()
    }

    fn states(&self) -> Vec<MirrorState> {
        self.state().mirrors.topics().map(|topic| topic.state).collect()
    }
}

fn strings(items: &[&str]) -> Vec<String> {
    items.iter().map(|item| (*item).to_owned()).collect()
}

fn mirror(name: &str, pattern: &str, copies_schemas: bool) -> Command {
    let (name, patterns) = (name.to_owned(), strings(&[pattern]));
    Command::CreateMirror(MirrorImage {
        name,
        patterns,
        copies_schemas,
        is_discovering: true,
        ..Default::default()
    })
}

/// Creates a topic whose id is its name.
fn topic(name: &str) -> Command {
    create(name, name, &[1])
}

fn delete(name: &str) -> Command {
    Command::DeleteTopic(DeleteTopic { name: name.into(), id: name.into() })
}

fn set(name: &str, (key, value): (&str, &str)) -> Command {
    let set = [(key.to_owned(), value.to_owned())].into();
    Command::UpdateTopic(UpdateTopic { name: name.into(), set, ..Default::default() })
}

fn grow(name: &str) -> Command {
    let placements = vec![PartitionPlacement { nodes: vec![1], is_pinned: false }];
    Command::AddPartitions(AddPartitions {
        name: name.into(),
        id: name.into(),
        partitions: 1,
        placements,
    })
}

fn fail(name: &str, id: &str) -> Command {
    Command::FailMirroredTopic(FailMirroredTopic {
        name: name.into(),
        topic_id: id.into(),
        failure: "gone".into(),
    })
}

fn patterns(patterns: &[&str]) -> Change {
    Change::SetPatterns(SetMirrorPatterns { patterns: strings(patterns) })
}

fn promote(ids: &[&str], is_whole: bool) -> Change {
    Change::Stop(StopMirroredTopics { topic_ids: strings(ids), is_whole, ..Default::default() })
}

fn failover() -> Change {
    Change::Stop(StopMirroredTopics { is_failover: true, is_whole: true, ..Default::default() })
}

fn finish(ids: &[&str]) -> Change {
    Change::Finish(FinishMirroredTopics { topic_ids: strings(ids), suspended: Vec::new() })
}

#[test]
fn switch_is_recorded_once_and_suspends_settings_as_its_topics_open() {
    let mut cluster = Cluster::new();
    cluster.by_mirror(set("m.a", ("retention.bytes", "5")), "");
    let survey = MirrorSurvey { topics: strings(&["m.a"]), ..Default::default() };
    cluster.change(Change::Survey(survey.clone()), "");
    let stop = StopMirroredTopics {
        topic_ids: strings(&["m.a"]),
        record: Some(MirrorSwitch::default()),
        ..Default::default()
    };
    let suspended = ["m.a", "m.b"].map(|name| SuspendedSetting {
        topic: name.into(),
        topic_id: name.into(),
        key: "retention.bytes".into(),
        replacement: "-1".into(),
        ..Default::default()
    });
    let topic_ids = strings(&["m.a", "m.b"]);
    let finish = FinishMirroredTopics { topic_ids, suspended: suspended.into() };
    let limits = |cluster: &Cluster| {
        let config = |name| &cluster.state().topics.get(name).unwrap().config;
        ["m.a", "m.b"].map(|name| config(name).get("retention.bytes").cloned())
    };
    for expected in ["-1", "7"] {
        cluster.change(Change::Stop(stop.clone()), "");
        cluster.change(Change::Finish(finish.clone()), "");
        assert_eq!(limits(&cluster), [Some(expected.to_owned()), None]);
        cluster.by_user(set("m.a", ("retention.bytes", "7")), "");
    }
    let mirror = cluster.mirror();
    assert_eq!((mirror.switches.len(), mirror.suspended.len()), (1, 1));
    assert_eq!(mirror.survey.as_deref(), Some(&survey));
}

#[test]
fn topic_belongs_to_its_mirror_until_it_stops_and_then_to_clients() {
    for change in [grow("m.a"), set("m.a", ("retention.ms", "5"))] {
        Cluster::new().by_mirror(change.clone(), "");
        let mut cluster = Cluster::new();
        cluster.by_user(change.clone(), READ_ONLY);
        cluster.change(promote(&["m.a"], false), "");
        cluster.by_user(change.clone(), "NOT_READY");
        cluster.by_mirror(change.clone(), INVALID);
        cluster.change(finish(&["m.a", "m.b"]), "");
        assert_eq!(cluster.states(), [MirrorState::Stopped, MirrorState::Mirroring]);
        cluster.by_mirror(change.clone(), INVALID);
        cluster.by_user(change, "");
    }
    let mut cluster = Cluster::new();
    cluster.by_user(set("m.a", TIERED), "");
    cluster.by_mirror(grow("own"), INVALID);
    cluster.by_mirror(topic("unmatched"), INVALID);
}

#[test]
fn retention_begins_when_the_topic_stops() {
    let mut cluster = Cluster::new();
    cluster.change(failover(), "");
    let (before, mut after) = (cluster.state(), cluster.state().clone());
    let change =
        ChangeMirror { name: "m".into(), id: cluster.mirror_id, change: Some(finish(&["m.a"])) };
    after.change_mirror(&change).unwrap();
    let retention_ms = |it: &Metadata| partition_settings(it, &it.topics["m.a"]).retention_ms;
    assert_eq!((retention_ms(before), retention_ms(&after)), (None, Some(604_800_000)));
    assert_eq!(after.topics.changed_since(&before.topics).len(), 1, "its replicas are configured");
}

#[test]
fn mirrors_are_limited_and_never_adopt_a_topic() {
    let mut cluster = Cluster::new();
    cluster.by_user(mirror("m", "x", false), "MIRROR_EXISTS");
    for rejected in [mirror("n", "ow*", false), mirror("n", "m.a", false), mirror("n", "x", true)] {
        cluster.by_user(rejected, INVALID);
    }
    cluster.change(patterns(&["*"]), INVALID);
    // A later clash is only reported, and does not prevent other changes.
    cluster.by_user(topic("m.own"), "");
    cluster.by_mirror(create("m.own", "copy", &[1]), "TOPIC_EXISTS");
    cluster.change(patterns(&["m*"]), "");
    assert!(!cluster.state().mirrors.is_read_only("m.own"));
    for count in 2..=MIRRORS_MAX {
        cluster.by_user(mirror(&count.to_string(), "x", false), "");
    }
    cluster.by_user(mirror("n", "x", false), INVALID);
}

#[test]
fn matching_names_are_reserved_until_discovery_ends() {
    let mut cluster = Cluster::new();
    let Command::CreateTopic(new) = topic("m.c") else { unreachable!() };
    let automatic = Command::CreateTopic(CreateTopic { is_automatic: true, ..new });
    cluster.by_user(automatic.clone(), "UNKNOWN_TOPIC");
    cluster.change(promote(&["m.a", "m.b"], true), "");
    cluster.by_mirror(topic("m.c"), INVALID);
    cluster.change(patterns(&["x"]), INVALID);
    cluster.by_user(automatic, "");
}

#[test]
fn promote_is_refused_if_the_topics_changed_after_they_were_compared() {
    for race in [fail("m.b", "m.b"), delete("m.b"), topic("m.c")] {
        let mut cluster = Cluster::new();
        cluster.by_mirror(race, "");
        cluster.change(promote(&["m.a", "m.b"], true), "PROMOTE_REFUSED");
        cluster.change(promote(&["m.a"], false), "");
        cluster.change(failover(), "");
        assert!(cluster.states().iter().all(|state| *state == MirrorState::Stopping));
    }
}

#[test]
fn delayed_commands_do_not_undo_later_ones() {
    let mut cluster = Cluster::new();
    cluster.change(Change::RecoveryPointMs(9), "");
    cluster.change(Change::RecoveryPointMs(8), "");
    cluster.by_mirror(fail("m.a", "an earlier topic"), "");
    cluster.change(promote(&["m.a", "m.b"], true), "");
    cluster.change(finish(&["m.a", "m.b"]), "");
    cluster.by_mirror(fail("m.a", "m.a"), "");
    cluster.change(failover(), "");
    assert_eq!(cluster.states(), [MirrorState::Stopped; 2]);
    assert_eq!(cluster.mirror().recovery_point_ms, Some(9));
    cluster.change(Change::Delete(true), "");
    cluster.by_user(mirror("m", "x", false), "");
    cluster.change(failover(), "UNKNOWN_MIRROR");
    cluster.by_mirror(topic("x"), INVALID);
}

#[test]
fn mirror_is_deleted_after_its_topics_and_schemas_have_stopped() {
    let mut cluster = Cluster::new();
    cluster.change(Change::ReleaseSchemas(true), "MIRROR_ACTIVE");
    for step in [failover(), finish(&["m.a", "m.b"]), Change::ReleaseSchemas(true)] {
        cluster.change(Change::Delete(true), "MIRROR_ACTIVE");
        cluster.change(step, "");
    }
    cluster.change(Change::Delete(true), "");
    assert!(cluster.state().mirrors.is_empty() && cluster.states().is_empty());
    assert_eq!(cluster.state().topics.len(), 3);
}

#[test]
fn log_is_never_both_compacted_and_tiered() {
    let mut cluster = Cluster::new();
    for policy in ["compact", "delete"] {
        cluster.by_user(set("own", ("cleanup.policy", policy)), "");
        cluster.by_user(set("own", TIERED), INVALID_CONFIG);
    }
    cluster.by_user(delete("own"), "");
    cluster.by_user(create("own", "second", &[1]), "");
    cluster.by_user(set("own", TIERED), "");
    let disable = set("own", (TIERED.0, "false"));
    cluster.by_user(disable.clone(), INVALID_CONFIG);
    cluster.by_user(set("own", ("remote.log.delete.on.disable", "true")), "");
    cluster.by_user(disable, "");
    cluster.by_user(set("own", ("cleanup.policy", "compact")), INVALID_CONFIG);
}

#[test]
fn store_is_fixed_until_its_last_objects_are_deleted() {
    let mut cluster = Cluster::new();
    let record = |url: &str| Command::RecordRemoteUrl(url.to_owned());
    cluster.by_user(set("own", TIERED), "");
    cluster.by_user(record("s3://a"), "");
    for step in [delete("own"), delete("m.a")] {
        cluster.by_user(step, "");
        cluster.by_user(record("s3://b"), INVALID);
    }
    assert!(cluster.state().tiering.deleted().eq([("own", TIME_MS)]));
    cluster.by_user(Command::ForgetRemoteTopic("own".into()), "");
    assert_eq!(cluster.state().tiering.to_image(), None);
}

#[test]
fn only_the_recovery_of_a_tiered_partition_is_timed() {
    let mut cluster = Cluster::new();
    let recovery = Command::RecordRecovery(RecordRecovery { group_id: 1, ..Default::default() });
    for expected in [None, Some(TIME_MS)] {
        cluster.by_user(recovery.clone(), "");
        assert_eq!(cluster.state().tiering.recovered_ms(), expected);
        cluster.by_user(set("own", TIERED), "");
    }
}

#[test]
fn older_nodes_reach_the_same_state_before_the_upgrade() {
    let mut cluster = Cluster { machine: machine(), mirror_id: 0 };
    cluster.by_user(topic("own"), "");
    for policy in ["compact", "delete"] {
        cluster.by_user(set("own", ("cleanup.policy", policy)), "");
    }
    assert_eq!(cluster.state().tiering.to_image(), None);
}
