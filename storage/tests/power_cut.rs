//! Cuts the power below real file systems, and checks that everything synced is still there.
//!
//! The file system under test is on a loop device, whose image lies on a second, outer file system.
//! The image's page cache is the disk's volatile cache: the loop driver turns a cache flush into an
//! fsync, and shutting the outer file system down drops all other writes.
//!
//! `HIGHWATER_POWER_CUTS` sets the number of cuts per file system. A mount namespace that another
//! process creates meanwhile keeps the file systems alive, so run the tests under `unshare --mount`.
#![cfg(test)]

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use highwater_storage::{Disk, JournaledDisk, RealDisk};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

const EXT4: &str = "mkfs.ext4 -q -b 4096";
const FILE_BYTES: u64 = 64 << 10;

/// A file system on a disk with a volatile write cache.
struct Machine {
    dir: TempDir,
    /// A file system without a journal must be repaired after a power cut.
    needs_fsck: bool,
}

impl Machine {
    fn new(mkfs: &str) -> Self {
        let needs_fsck = mkfs.contains("^has_journal");
        let machine = Self { dir: tempfile::tempdir().unwrap(), needs_fsck };
        machine.run(&format!(
            "mkdir outer inner; truncate -s 512M image; {EXT4} image; mount -o loop image outer
             truncate -s 320M outer/image; {mkfs} outer/image; sync -f outer
             mount -o loop outer/image inner"
        ));
        machine
    }

    fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(self.dir.path());
        command
    }

    fn run(&self, script: &str) {
        let output = self.shell(script).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    }

    fn root(&self) -> PathBuf {
        self.dir.path().join("inner")
    }

    /// Stops all writes to the `outer` or `inner` file system, without flushing anything.
    fn shut_down(&self, name: &str) {
        self.run(&format!("mountpoint -q {name}; xfs_io -x -c shutdown {name}"));
    }

    fn restart(&self) {
        self.shut_down("inner");
        // A loop device releases its image asynchronously.
        self.run(
            "for name in inner outer; do
                 timeout 60 sh -c \"until umount $name; do sleep 0.05; done\"
             done
             mount -o loop image outer",
        );
        if self.needs_fsck {
            self.run("e2fsck -fy outer/image || [ $? = 1 ]");
        }
        self.run("mount -o loop outer/image inner");
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _ = self.shell("umount -l inner outer").output();
    }
}

/// The ways in which writes to many files become durable.
#[derive(Clone, Copy, Debug)]
enum Method {
    GroupSync,
    TreeSync,
    Journal,
    /// The journal forgets the writes, so the files themselves must have them.
    JournalCheckpoint,
}

fn open_journal(root: &Path) -> JournaledDisk {
    JournaledDisk::open(Arc::new(RealDisk::new()), root).unwrap()
}

/// Writes to new or already written blocks, syncs, cuts the power, and returns the number of files
/// that lost their write.
fn lost_writes(machine: &Machine, method: Method, overwrites: bool, seed: u64) -> usize {
    let mut random = SmallRng::seed_from_u64(seed);
    let root = machine.root().join("data");
    let paths: Vec<_> =
        (0..random.random_range(16..64)).map(|n| root.join(n.to_string())).collect();
    let data = vec![random.random_range(1..=u8::MAX); random.random_range(1..8_000)];
    let offset = random.random_range(0..FILE_BYTES / 2);
    std::fs::create_dir(&root).unwrap();
    {
        let (real, journal) = (RealDisk::new(), open_journal(&root));
        let disk: &dyn Disk = match method {
            Method::GroupSync | Method::TreeSync => &real,
            Method::Journal | Method::JournalCheckpoint => &journal,
        };
        let files: Vec<_> = paths.iter().map(|it| disk.create(it, FILE_BYTES).unwrap()).collect();
        for file in &files {
            file.allocate(FILE_BYTES).unwrap();
            if overwrites {
                file.fill(0, FILE_BYTES);
            }
        }
        machine.run("sync -f inner outer");
        files.iter().for_each(|file| file.write_behind(offset, &[&data]).unwrap());
        // Commit the files' new timestamps, as any unrelated fsync may. The sync under test then
        // finds no metadata to commit, which would have flushed the cache as a side effect.
        File::create(root.join("unrelated")).unwrap().sync_all().unwrap();
        if !(matches!(method, Method::TreeSync) && disk.sync_tree(&root).unwrap()) {
            disk.sync_many(&files, &[]).unwrap();
        }
        if matches!(method, Method::JournalCheckpoint) {
            journal.checkpoint_all().unwrap();
        }
        machine.shut_down("outer");
    }
    machine.restart();
    let disk = open_journal(&root);
    let read = |path| disk.open(path, 0).and_then(|file| file.read(offset, data.len()));
    let lost = paths.iter().filter(|path| !read(path).is_ok_and(|found| found == data)).count();
    std::fs::remove_dir_all(&root).unwrap();
    lost
}

fn check_file_system(mkfs: &str) {
    let machine = Machine::new(mkfs);
    let methods = [Method::GroupSync, Method::TreeSync, Method::Journal, Method::JournalCheckpoint];
    let cases = methods.map(|method| [(method, true), (method, false)]).concat();
    let cuts = std::env::var("HIGHWATER_POWER_CUTS").map_or(cases.len(), |it| it.parse().unwrap());
    let mut losses = Vec::new();
    for (seed, (method, overwrites)) in (0..).zip(cases.into_iter().cycle().take(cuts)) {
        let lost = lost_writes(&machine, method, overwrites, seed);
        if lost > 0 {
            losses.push(format!("seed {seed}, {method:?}, overwrites={overwrites}: {lost} files"));
        }
    }
    assert!(losses.is_empty(), "synced writes were lost: {losses:#?}");

    let disk = RealDisk::new();
    let create = |n: u8| disk.create(&machine.root().join(n.to_string()), 0).unwrap();
    let files: Vec<_> = (0..64).map(create).collect();
    files.iter().for_each(|file| file.write_at(0, &[b"unwritten"]).unwrap());
    machine.shut_down("inner");
    assert!(disk.sync_many(&files, &[]).is_err(), "a failed file system must fail the sync");
}

#[test]
#[ignore = "needs xfsprogs and permission to mount XFS"]
fn synced_writes_survive_power_cuts_on_xfs() {
    check_file_system("mkfs.xfs -q");
}

#[test]
#[ignore = "needs xfsprogs and permission to mount XFS"]
fn synced_writes_survive_power_cuts_on_ext4() {
    check_file_system(EXT4);
}

#[test]
#[ignore = "needs xfsprogs and permission to mount XFS"]
fn synced_writes_survive_power_cuts_without_an_ext4_journal() {
    check_file_system(&format!("{EXT4} -O ^has_journal"));
}
