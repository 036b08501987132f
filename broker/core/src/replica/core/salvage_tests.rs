//! Damages every file of a replica with transactions, salvages it, and compares each offset with
//! the original.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use highwater_storage::{Disk, HardState, SavedState, SimDisk};
use highwater_wire::batch::is_loss;
use highwater_wire::v1::LostOffsets;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::test_group::{GROUP, Group, config};
use super::transaction_model::Model;
use super::{Core, Salvage, SalvageContext};
use crate::replica::files::checkpoint::ReplicaFiles;
use crate::replica::state::visibility::Visibility;

#[derive(Clone, Copy, Debug)]
enum Damage {
    Flip(u64),
    Cut(u64),
    /// A page of zeros, which covers several entries.
    Erase(u64),
    Delete,
}

impl Damage {
    fn apply(self, disk: &SimDisk, path: &Path) {
        match self {
            Self::Flip(at) => disk.flip(path, at, 4),
            Self::Cut(at) => {
                let kept =
                    disk.open(path, 0).unwrap().read(0, at.try_into().unwrap()).unwrap().to_vec();
                disk.remove_file(path).unwrap();
                disk.create(path, 0).unwrap().write_at(0, &[&kept])
            }
            Self::Erase(at) => disk.open(path, 0).unwrap().write_at(at, &[&[0; 1_024]]),
            Self::Delete => disk.remove_file(path),
        }
        .unwrap();
    }
}

/// Returns the committed batches that a reader gets, by offset. Markers must decide the rest.
fn visible(core: &Core) -> BTreeMap<u64, (u64, Bytes)> {
    let (reader, view) = (core.partition_reader(), core.view());
    let (mut batches, mut from) = (BTreeMap::new(), view.log_start_offset);
    while from < view.stable_offset {
        let read = reader.read_offsets(from, u64::MAX, Visibility::Committed, &view).unwrap();
        let copy =
            |it: &highwater_storage::StoredEntry| (it.end_offset(), it.payload.to_vec().into());
        batches.extend(read.entries.iter().map(|it| (it.base_offset, copy(it))));
        from = read.next_offset;
    }
    batches
}

/// Salvages the replica on `disk`, and returns it as the leader of a new group.
fn salvage(disk: &SimDisk, commit: u64) -> (Salvage, Group) {
    let original = config(disk, 1, 0);
    let saved = SavedState::from(Some(HardState { commit, ..HardState::default() }));
    let context =
        SalvageContext { group: GROUP, node: 1, topic_id: "topic".into(), ..Default::default() };
    let files = ReplicaFiles::new(Arc::clone(&original.disk), &original.dir);
    let salvage = Salvage::survey(&files, &saved, &context, &[]).unwrap();
    let target = disk.fork(2);
    target.remove_dir_all(&original.dir).unwrap();
    salvage.rewrite(&config(&target, 2, 0), 0, &[]).unwrap();
    let mut group = Group::with_size(1, 0);
    group.members.get_mut(&1).unwrap().disk = target;
    group.recover(1, 9);
    (salvage, group)
}

fn covers(ranges: &[LostOffsets], offset: u64) -> bool {
    ranges.iter().any(|it| (it.start..it.end).contains(&offset.cast_signed()))
}

#[test]
fn every_committed_batch_is_kept_or_reported_and_no_other_appears() {
    let (mut random, mut model) = (SmallRng::seed_from_u64(1), Model::default());
    let mut group = Group::with_size(1, 0);
    for now_ms in 0..260 {
        group.submit(1, vec![model.propose(&mut random, now_ms).0]);
    }
    let (expected, end) = (visible(group.core(1)), group.core(1).view().stable_offset);
    let (commit, dir) = (group.core(1).committed(), group.core(1).files().dir().to_owned());
    let original = group.members[&1].disk.clone();
    let names = original.list(&dir).unwrap();
    assert!(names.iter().filter(|name| name.ends_with(".log")).count() >= 3, "{names:?}");
    let mut seen = BTreeSet::new();
    for path in names.iter().map(|name| dir.join(name)) {
        let bytes = original.open(&path, 0).unwrap().len().min(9 << 10);
        let mut positions: Vec<u64> =
            (0..bytes / 700).map(|_| random.random_range(0..bytes)).collect();
        positions.extend([0, bytes / 2]);
        let damages = positions
            .iter()
            .flat_map(|at| [Damage::Flip, Damage::Cut, Damage::Erase].map(|it| it(*at)));
        for damage in damages.chain([Damage::Delete]) {
            let (disk, case) = (original.fork(1), format!("{damage:?} in {}", path.display()));
            damage.apply(&disk, &path);
            let (salvage, group) = salvage(&disk, commit);
            let (report, found) = (salvage.report(), visible(group.core(9)));
            let stable = group.core(9).view().stable_offset;
            for (offset, batch) in expected.range(..stable) {
                let is_reported =
                    covers(&report.damaged, *offset) || covers(&report.withheld, *offset);
                assert_eq!(
                    found.get(offset) == Some(batch),
                    !is_reported,
                    "{case}: offset {offset}"
                );
            }
            // A transaction that was open at the end stays open.
            assert!(stable >= end || report.lacks_tail, "{case}: stable up to {stable} of {end}");
            for (offset, (next, bytes)) in found.range(..end) {
                if is_loss(bytes) {
                    let is_reported =
                        |at| covers(&report.damaged, at) || covers(&report.withheld, at);
                    assert!((*offset..*next).all(is_reported), "{case}: gap at {offset}");
                } else {
                    assert!(
                        expected.contains_key(offset),
                        "{case}: aborted offset {offset} appears"
                    );
                }
            }
            seen.insert((report.damaged.is_empty(), report.withheld.is_empty(), report.lacks_tail));
        }
    }
    for outcome in [(true, true, false), (false, true, false), (false, false, false)] {
        assert!(seen.contains(&outcome), "{seen:?}");
    }
    assert!(seen.iter().any(|(.., lacks_tail)| *lacks_tail), "{seen:?}");
}

#[test]
fn copy_without_a_log_may_lack_its_tail() {
    let disk = Group::with_size(1, 0).members[&1].disk.fork(1);
    let dir = config(&disk, 1, 0).dir;
    disk.list(&dir).unwrap().iter().for_each(|name| disk.remove_file(&dir.join(name)).unwrap());
    for commit in [0, 1] {
        assert!(salvage(&disk, commit).0.report().lacks_tail, "{commit}");
    }
}
