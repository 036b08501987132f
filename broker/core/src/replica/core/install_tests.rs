//! Tests that installing a snapshot with compacted segments is atomic when interrupted at any step.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{
    Disk, DiskReserve, EntryMeta, LogOptions, LogStart, SimDisk, SimOp, StoredEntry,
};
use highwater_wire::internal::ReplicaCheckpoint;
use prost::Message as _;
use raft::eraftpb::{ConfState, Message, MessageType, Snapshot};

use super::{Core, CoreConfig, Effects, NewCore, OpenError};
use crate::replica::Visibility;
use crate::replica::convert;

const DIR: &str = "data/groups/1";
const END: LogStart = LogStart { first_index: 101, prev_term: 7, next_offset: 500 };

fn config(disk: &Arc<dyn Disk>) -> CoreConfig {
    CoreConfig {
        disk: Arc::clone(disk),
        dir: PathBuf::from(DIR),
        log: LogOptions::default(),
        synced_tree: None,
        reserve: Arc::new(DiskReserve::open(Arc::clone(disk), Path::new("data"), 0).unwrap()),
        heartbeat_ticks: 2,
        election_ticks: 10,
        sleep_after_ticks: 0,
        seed: 1,
        machine: None,
        logger: slog::Logger::root(slog::Discard, slog::o!()),
    }
}

/// Creates one of three replicas, with an empty log.
fn replica(sim: &SimDisk) -> (Arc<dyn Disk>, Core) {
    let disk: Arc<dyn Disk> = Arc::new(sim.clone());
    disk.create_dir_all(Path::new("data/groups")).unwrap();
    for dir in ["", "data"] {
        disk.sync_dir(Path::new(dir)).unwrap();
    }
    let new = NewCore {
        group: 1,
        replica: 101,
        topic_id: "t".into(),
        partition: 0,
        voters: [(101, 1), (102, 2), (103, 3)].into(),
        learners: BTreeMap::new(),
        snapshot: Bytes::new(),
        preferred: false,
    };
    let mut core = Core::create(config(&disk), new).unwrap();
    core.start(&mut Effects::default());
    (disk, core)
}

/// Returns a snapshot from replica 102 and its fetched segments, which hold one entry.
fn snapshot(core: &Core) -> (Message, highwater_storage::StagedCompaction) {
    let mut writer = core.partition_reader().compacted.writer(1 << 20);
    let meta = EntryMeta {
        index: 90,
        term: 6,
        kind: 1,
        offset_span: 10,
        append_time_ms: 1,
        max_timestamp_ms: 1,
    };
    let payload = Bytes::from_static(b"retained");
    writer.append(&StoredEntry { meta, base_offset: 400, payload }).unwrap();
    let staged = writer.finish(END, 500, i64::MAX).unwrap();
    let members = ConfState { voters: vec![101, 102, 103], ..ConfState::default() };
    let checkpoint = ReplicaCheckpoint {
        index: 100,
        term: 7,
        next_offset: 500,
        applied_index: 100,
        members: Some(convert::members_to_wire(&members)),
        compacted: Some(convert::manifest_to_wire(staged.manifest())),
        ..ReplicaCheckpoint::default()
    };
    let mut snapshot = Snapshot { data: checkpoint.encode_to_vec().into(), ..Snapshot::default() };
    snapshot.mut_metadata().index = 100;
    snapshot.mut_metadata().term = 7;
    snapshot.mut_metadata().set_conf_state(members);
    let mut message = Message { from: 102, to: 101, term: 7, ..Message::default() };
    message.set_msg_type(MessageType::MsgSnapshot);
    message.set_snapshot(snapshot);
    (message, staged)
}

/// Returns whether the snapshot was installed, and asserts that it was not installed partially.
fn is_installed(core: &mut Core) -> bool {
    let read = core
        .partition_reader()
        .read_offsets(0, u64::MAX, Visibility::Uncommitted, &core.view())
        .unwrap();
    if core.log_mut().first_index() < END.first_index {
        assert!(read.entries.is_empty());
        return false;
    }
    assert_eq!(core.log_mut().start(), END);
    assert_eq!(core.view().high_watermark, 500);
    assert_eq!(read.entries[0].payload, &b"retained"[..]);
    true
}

#[test]
fn interrupted_snapshot_installation_is_atomic() {
    let ops = [SimOp::Create, SimOp::Write, SimOp::Sync, SimOp::SyncDir, SimOp::Rename];
    let (mut old, mut new) = (0, 0);
    for (op, skip, crash) in
        ops.into_iter().flat_map(|op| (0..8).flat_map(move |n| [(op, n, false), (op, n, true)]))
    {
        let sim = SimDisk::new(u64::from(skip));
        let (disk, mut core) = replica(&sim);
        let (message, staged) = snapshot(&core);
        sim.fail_after(op, skip, ErrorKind::Other);
        let _ = core.step_snapshot(message, staged, &mut Effects::default());
        sim.clear_failures();
        drop(core);
        if crash {
            sim.crash();
        }
        for _ in 0..2 {
            let mut core = Core::open(config(&disk), None).unwrap().expect("the replica exists");
            let count = if is_installed(&mut core) { &mut new } else { &mut old };
            *count += 1;
            sim.crash();
        }
    }
    assert!(old > 0 && new > 0, "{old} {new}");
}

#[test]
fn snapshot_is_not_passed_to_raft_before_its_files_arrive() {
    let (_, mut core) = replica(&SimDisk::new(1));
    let (message, staged) = snapshot(&core);
    assert_eq!(core.segments_to_fetch(&message).as_ref(), Some(staged.manifest()));
    let rejected = core.step(message.clone(), false, &mut Effects::default());
    assert!(rejected.unwrap_err().contains("fetched first"));
    assert!(!is_installed(&mut core));
    core.step_snapshot(message.clone(), staged, &mut Effects::default()).unwrap();
    assert!(is_installed(&mut core));
    assert_eq!(core.segments_to_fetch(&message), None, "the snapshot is already installed");
    assert_eq!(core.quarantined(), None);
}

#[test]
fn manifest_that_does_not_end_at_the_snapshot_is_rejected() {
    let (_, mut core) = replica(&SimDisk::new(1));
    let (mut message, staged) = snapshot(&core);
    let mut checkpoint = super::decode_snapshot(message.get_snapshot()).unwrap();
    checkpoint.next_offset = 499;
    message.mut_snapshot().data = checkpoint.encode_to_vec().into();
    let rejected = core.step_snapshot(message, staged, &mut Effects::default());
    assert!(rejected.unwrap_err().contains("do not end"));
}

#[test]
fn snapshot_of_a_leader_that_never_compacted_empties_the_compacted_part() {
    let sim = SimDisk::new(1);
    let (disk, mut core) = replica(&sim);
    let (mut message, staged) = snapshot(&core);
    core.step_snapshot(message.clone(), staged, &mut Effects::default()).unwrap();
    let checkpoint = super::decode_snapshot(message.get_snapshot()).unwrap();
    let (index, next_offset, log_start_offset) = (200, 900, 900);
    let checkpoint =
        ReplicaCheckpoint { index, next_offset, log_start_offset, compacted: None, ..checkpoint };
    message.mut_snapshot().data = checkpoint.encode_to_vec().into();
    message.mut_snapshot().mut_metadata().index = index;
    core.step(message, false, &mut Effects::default()).unwrap();
    for _ in 0..2 {
        assert_eq!((core.quarantined(), core.view().high_watermark), (None, 900));
        assert_eq!(core.partition_reader().compacted.size_bytes(), 0);
        drop(core);
        sim.crash();
        core = Core::open(config(&disk), None).unwrap().expect("the replica exists");
    }
}

#[test]
fn replica_without_its_manifest_is_corrupt_and_keeps_its_segments() {
    let (disk, mut core) = replica(&SimDisk::new(1));
    let (message, staged) = snapshot(&core);
    core.step_snapshot(message, staged, &mut Effects::default()).unwrap();
    drop(core);
    let dir = Path::new(DIR).join("compacted");
    let (manifest, saved) = (dir.join("manifest"), Path::new("data/manifest"));
    disk.rename(&manifest, saved).unwrap();

    let Err(OpenError::Storage(error)) = Core::open(config(&disk), None) else {
        panic!("the replica opened without its compacted records");
    };
    assert!(error.is_corrupt() && error.to_string().contains("offsets 0 to 499"), "{error}");
    disk.rename(saved, &manifest).unwrap();
    assert!(is_installed(&mut Core::open(config(&disk), None).unwrap().unwrap()));
}

#[test]
fn segments_of_an_interrupted_first_compaction_are_removed() {
    let (disk, core) = replica(&SimDisk::new(1));
    drop(core);
    let dir = Path::new(DIR).join("compacted");
    disk.create_dir_all(&dir).unwrap();
    disk.create(&dir.join("00000000000000000001.log"), 0).unwrap();
    assert!(!is_installed(&mut Core::open(config(&disk), None).unwrap().unwrap()));
    assert_eq!(disk.list(&dir).unwrap(), [""; 0]);
}

#[test]
fn snapshot_of_a_leader_that_has_lost_its_manifest_is_rejected() {
    let (_, mut core) = replica(&SimDisk::new(1));
    let (mut message, staged) = snapshot(&core);
    core.step_snapshot(message.clone(), staged, &mut Effects::default()).unwrap();
    let checkpoint = super::decode_snapshot(message.get_snapshot()).unwrap();
    let checkpoint =
        ReplicaCheckpoint { index: 200, next_offset: 900, compacted: None, ..checkpoint };
    message.mut_snapshot().data = checkpoint.encode_to_vec().into();
    message.mut_snapshot().mut_metadata().index = 200;
    let rejected = core.step(message, false, &mut Effects::default());
    assert!(rejected.unwrap_err().contains("lacks the offsets 0..900"));
    assert!(is_installed(&mut core));
}
