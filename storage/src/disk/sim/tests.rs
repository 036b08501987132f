//! Tests of the simulated disk: crashes, torn writes and injected failures.

use super::*;

fn disk_with_file(seed: u64) -> (SimDisk, Arc<dyn DiskFile>) {
    let disk = SimDisk::new(seed);
    disk.create_dir_all(Path::new("d")).unwrap();
    disk.sync_dir(Path::new("")).unwrap();
    let file = disk.create(Path::new("d/f"), 0).unwrap();
    (disk, file)
}

#[test]
fn synced_bytes_and_names_survive_every_crash() {
    for seed in 0..50 {
        let (disk, file) = disk_with_file(seed);
        file.write_at(5000, &[b"kept"]).unwrap();
        file.sync().unwrap();
        disk.sync_dir(Path::new("d")).unwrap();
        file.write_at(9000, &[b"maybe"]).unwrap();
        disk.crash();
        assert!(file.read(0, 1).is_err(), "handles opened before the crash are stale");
        let file = disk.open(Path::new("d/f"), 0).unwrap();
        assert_eq!(&file.read(5000, 4).unwrap()[..], b"kept");
    }
}

#[test]
fn removed_file_is_freed_unless_open_or_restorable_by_a_crash() {
    let (disk, open) = disk_with_file(1);
    open.write_at(0, &[b"open"]).unwrap();
    open.sync().unwrap();
    disk.remove_file(Path::new("d/f")).unwrap();
    disk.create(Path::new("durable"), 0).unwrap();
    disk.sync_dir(Path::new("")).unwrap();
    disk.remove_file(Path::new("durable")).unwrap();
    for _ in 0..100 {
        disk.create(Path::new("d/short"), 0).unwrap();
        disk.remove_file(Path::new("d/short")).unwrap();
    }
    assert_eq!(&open.read(0, 4).unwrap()[..], b"open");
    let state = disk.state.lock();
    assert!(inodes_of(&state.durable).all(|inode| state.files.contains_key(&inode)));
    assert!(state.files.len() <= 4, "{} files", state.files.len());
}

#[test]
fn unsynced_bytes_and_names_are_lost_in_some_crashes_and_kept_in_others() {
    let (mut lost_name, mut kept_name, mut lost_byte, mut kept_byte) = (0, 0, 0, 0);
    for seed in 0..50 {
        let (disk, file) = disk_with_file(seed);
        file.allocate(4096).unwrap();
        file.sync().unwrap();
        file.write_at(0, &[b"x"]).unwrap();
        disk.crash();
        match disk.open(Path::new("d/f"), 0) {
            Err(_) => lost_name += 1,
            Ok(file) if file.read(0, 1).unwrap()[0] == b'x' => (kept_name, kept_byte) = (1, 1),
            Ok(_) => lost_byte += 1,
        }
    }
    assert!(lost_name > 0 && kept_name > 0 && lost_byte > 0 && kept_byte > 0);
}

#[test]
fn synced_zeroes_survive_a_torn_write_after_them() {
    for seed in 0..200 {
        let (disk, file) = disk_with_file(seed);
        disk.sync_dir(Path::new("d")).unwrap();
        file.write_at(SECTOR as u64 - 1, &[&[7, 0]]).unwrap();
        file.sync().unwrap();
        file.write_at(SECTOR as u64 + 1, &[b"the next entry"]).unwrap();
        disk.crash();
        let file = disk.open(Path::new("d/f"), 0).unwrap();
        assert_eq!(file.read(SECTOR as u64 - 1, 2).unwrap()[..], [7, 0], "{seed}");
    }
}

#[test]
fn a_page_may_be_torn_between_sectors_and_hold_garbage() {
    let page = |seed| {
        let (disk, file) = disk_with_file(seed);
        disk.sync_dir(Path::new("d")).unwrap();
        file.allocate(4096).unwrap();
        file.sync().unwrap();
        file.write_at(0, &[&[7; PAGE]]).unwrap();
        disk.crash();
        disk.open(Path::new("d/f"), 0).unwrap().read(0, PAGE).unwrap()
    };
    let sectors = |bytes: &Bytes, byte: u8| bytes.chunks(SECTOR).any(|s| s == [byte; SECTOR]);
    assert!((0..50).any(|seed| sectors(&page(seed), 0) && sectors(&page(seed), 7)));
    let is_garbage = |byte: &u8| ![0, 7].contains(byte);
    assert!((0..50).any(|seed| page(seed).iter().any(is_garbage)));
    assert!(!(0..50).any(|seed| page(seed)[..SECTOR].iter().any(is_garbage)));
}

#[test]
fn injected_failures_and_a_full_disk_are_temporary() {
    let (disk, file) = disk_with_file(1);
    disk.fail_after(SimOp::Sync, 1, io::ErrorKind::Other);
    file.sync().unwrap();
    file.sync().unwrap_err();
    file.sync().unwrap();
    disk.set_capacity(Some(100));
    let full = file.allocate(101).unwrap_err();
    assert_eq!(full.kind(), io::ErrorKind::StorageFull);
    let space = disk.space(Path::new("d")).unwrap();
    assert_eq!(space, Some(DiskSpace { free_bytes: 100, total_bytes: 100 }));
    disk.set_capacity(None);
    file.allocate(101).unwrap();
    assert_eq!(disk.used_bytes(), 101);
}

#[test]
fn crashes_are_deterministic_for_a_seed() {
    let run = || {
        let (disk, file) = disk_with_file(42);
        disk.sync_dir(Path::new("d")).unwrap();
        file.allocate(64 << 10).unwrap();
        file.sync().unwrap();
        file.write_at(0, &[&[9; 64 << 10]]).unwrap();
        disk.crash();
        disk.open(Path::new("d/f"), 0).unwrap().read(0, 64 << 10).unwrap()
    };
    assert_eq!(run(), run());
}
