//! Tests of reopening a core after its log start has moved, or with a file from a newer release.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_storage::{
    Disk, DiskReserve, LogOptions, SimDisk, SimOp, read_small_file, write_small_file,
};

use super::{
    Core, CoreConfig, DiscardRequest, Effects, NewCore, OpenError, Proposal, ProposalBody,
};

const DIR: &str = "/data/groups/7";

fn config(disk: &SimDisk) -> CoreConfig {
    config_in(disk, DIR)
}

fn config_in(disk: &SimDisk, dir: &str) -> CoreConfig {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    let reserve = DiskReserve::open(Arc::clone(&disk), Path::new("/data"), 1 << 20).unwrap();
    CoreConfig {
        disk,
        dir: PathBuf::from(dir),
        log: LogOptions::default(),
        synced_tree: None,
        reserve: Arc::new(reserve),
        heartbeat_ticks: 2,
        election_ticks: 10,
        sleep_after_ticks: 0,
        seed: 1,
        machine: None,
        logger: slog::Logger::root(slog::Discard, slog::o!()),
    }
}

/// Persists everything synchronously. First seals the initial segment if it has just received its
/// first entry.
fn execute_effects(core: &mut Core, mut effects: Effects) {
    while let Some(persist) = effects.persist.take() {
        if core.log.last_index() == core.log.first_index() && core.log.segments().len() == 1 {
            core.roll(&mut effects).unwrap();
        }
        persist.point.sync().unwrap();
        core.persisted(persist.number, &persist.point, &mut effects);
    }
    core.complete_discard(&mut effects);
    for checkpoint in effects.checkpoints {
        core.files().store_checkpoint(&checkpoint).unwrap();
    }
}

/// The dropped segment held only a new leader's empty entry, and was checkpointed before that was
/// applied. Neither the checkpoint nor the `replica` file records it as applied.
#[test]
fn log_that_starts_after_its_recorded_applied_index_opens() {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data/groups")).unwrap();
    let mut core = Core::create(config(&disk), NewCore::single_replica()).unwrap();
    let mut effects = Effects::default();
    core.start(&mut effects);
    execute_effects(&mut core, effects);
    for _ in 0..100 {
        let mut effects = Effects::default();
        core.tick(&BTreeSet::new(), &mut effects);
        execute_effects(&mut core, effects);
    }
    assert!(core.view().is_established_leader);
    let first_index = core.log.first_index();
    core.drop_prefix();
    assert!(core.log.first_index() > first_index, "the first segment is gone");
    assert!(core.state.applied_index < core.log.first_index() - 1, "precondition of this test");
    let saved = core.hard_state();
    drop(core);
    let core = Core::open(config(&disk), Some(saved)).unwrap().unwrap();
    assert_eq!(core.high_watermark, 0);
}

/// Returns a single-replica partition with an obsolete segment, and its pending discard request.
fn with_old_segment(disk: &SimDisk, dir: &str) -> (Core, DiscardRequest) {
    let mut core = Core::create(config_in(disk, dir), NewCore::single_replica()).unwrap();
    let mut effects = Effects::default();
    core.start(&mut effects);
    execute_effects(&mut core, effects);
    while !core.view().is_established_leader {
        let mut effects = Effects::default();
        core.tick(&BTreeSet::new(), &mut effects);
        execute_effects(&mut core, effects);
    }
    let mut effects = Effects::default();
    let body = ProposalBody::AdvanceLogStart(0);
    core.propose(vec![Proposal { token: 1, body }], 1, &mut effects);
    let persist = effects.persist.take().unwrap();
    persist.point.sync().unwrap();
    core.persisted(persist.number, &persist.point, &mut effects);
    (core, *effects.discard.take().expect("the previous segment is obsolete"))
}

#[test]
fn batched_discard_survives_io_errors_and_power_loss() {
    const DIRS: [&str; 3] = ["/data/groups/7", "/data/groups/8", "/data/groups/9"];
    for op in [SimOp::Create, SimOp::Write, SimOp::Sync, SimOp::Rename, SimOp::SyncDir] {
        for skip in 0..12 {
            let disk = SimDisk::new(u64::from(skip));
            disk.create_dir_all(Path::new("/data/groups")).unwrap();
            disk.sync_tree(Path::new("/")).unwrap();
            let (cores, discards): (Vec<Core>, Vec<DiscardRequest>) =
                DIRS.iter().map(|dir| with_old_segment(&disk, dir)).unzip();
            disk.fail_after(op, skip, std::io::ErrorKind::Other);
            let stored = DiscardRequest::store_all(discards);
            disk.clear_failures();
            for (n, (mut core, stored)) in cores.into_iter().zip(stored).enumerate() {
                let is_stored = stored.is_ok();
                assert!(is_stored, "{op:?} {skip}: a failed batch is retried individually");
                let mut effects = Effects::default();
                // The first core loses power before it receives the result.
                if n > 0 {
                    core.discard(stored, &mut effects);
                    core.complete_discard(&mut effects);
                }
                let (first, saved) = (core.log.first_index(), core.hard_state());
                drop(core);
                disk.crash();
                let core = Core::open(config_in(&disk, DIRS[n]), Some(saved)).unwrap().unwrap();
                assert!(core.log.first_index() >= first, "{op:?} {skip}");
            }
        }
    }
}

#[test]
fn checkpoint_from_a_newer_release_is_a_version_error_not_corruption() {
    let disk = SimDisk::new(1);
    disk.create_dir_all(Path::new("/data/groups")).unwrap();
    drop(Core::create(config(&disk), NewCore::single_replica()).unwrap());
    let path = Path::new(DIR).join("checkpoint-00000000000000000005");
    let (_, body) = read_small_file(&disk, &path, *b"HWCHECKP", 1).unwrap().unwrap();
    write_small_file(&disk, &path, *b"HWCHECKP", 2, &body).unwrap();
    let Err(OpenError::Storage(error)) = Core::open(config(&disk), None) else {
        panic!("the newer checkpoint was accepted");
    };
    assert!(!error.is_corrupt(), "corruption would trigger a repair and set the replica aside");
    let expected = format!("{} has format version 2; this release reads up to 1", path.display());
    assert_eq!(error.to_string(), expected);
    write_small_file(&disk, &path, *b"HWCHECKP", 1, &body).unwrap();
    assert!(Core::open(config(&disk), None).unwrap().is_some());
}
