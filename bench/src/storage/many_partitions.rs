//! Cases with many partitions: one group sync across all of them, and opening thousands of empty
//! ones.

use std::fs::{self, File};
use std::hint::black_box;
use std::num::NonZeroU64;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context;
use highwater_platform::measure::{self, bare_syncfs, evict_pages};
use highwater_platform::platform;
use highwater_storage::{
    Disk, JournaledDisk, Log, LogOptions, RealDisk, SyncPoint, SyncedTree, UnsyncedDisk, sync_group,
};

use super::compare::{Case, Repeat, Report, Side, Target};
use super::sides::{KIB, START, append_summed, frame_bytes, open_new, payload};
use crate::env;

/// Threads of the parallel sync strategy.
const THREADS: usize = 8;
/// Space preallocated in every file, including the log's.
const RESERVED_BYTES: u64 = 256 << 10;
/// How often the [`Checkpointer`] thread checks whether to stop.
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One file per partition, for the bare strategies.
struct Files {
    files: Vec<File>,
    body: Vec<u8>,
    round: u64,
}

impl Files {
    fn new(dir: &Path, name: &str, count: u32, body: &[u8]) -> anyhow::Result<Self> {
        let dir = dir.join(name);
        fs::create_dir(&dir)?;
        let files = (0..count).map(|number| {
            let file = open_new(&dir.join(number.to_string()))?;
            platform().allocate(&file, 0, RESERVED_BYTES)?;
            Ok(file)
        });
        let files = files.collect::<anyhow::Result<_>>()?;
        Ok(Self { files, body: body.to_owned(), round: 0 })
    }

    /// Appends the body to every file.
    fn write(&mut self) -> anyhow::Result<()> {
        let at = self.round * self.body.len() as u64;
        self.round += 1;
        self.files.iter().try_for_each(|file| Ok(file.write_all_at(&self.body, at)?))
    }
}

pub(super) fn group_sync(report: &mut Report, dir: &Path, partitions: u32) -> anyhow::Result<()> {
    let body = payload(4 * KIB);
    // A broker derives this from the batch's checksum.
    let body_sum = crc32c::crc32c(&body);
    let frame = payload(frame_bytes(body.len()));
    let journaled = JournaledDisk::open(Arc::new(RealDisk::new()), dir)?;
    let checkpointer = Checkpointer::start(journaled.clone());
    let disk: Arc<dyn Disk> = Arc::new(journaled);
    let mut logs = (0..partitions)
        .map(|partition| {
            let path = dir.join(format!("p{partition}-log"));
            let unsynced: Arc<dyn Disk> = Arc::new(UnsyncedDisk::new(Arc::clone(&disk)));
            drop(Log::create(unsynced, &path, START, LogOptions::default())?);
            let mut log = Log::open(Arc::clone(&disk), &path, LogOptions::default(), 0)?.0;
            log.reserve(RESERVED_BYTES, 0)?;
            Ok(log)
        })
        .collect::<anyhow::Result<Vec<Log>>>()?;
    let new_files = |name: &str| Files::new(dir, name, partitions, &frame);
    let (mut all, mut each) = (new_files("all")?, new_files("each")?);
    let (mut threads, mut ranges) = (new_files("threads")?, new_files("ranges")?);
    let mut journaled_files = new_files("behind-journal")?;
    let journal_bytes = frame.len() * partitions as usize;
    let (mut journal, mut write_ahead_journal) = (
        Journal::new(&dir.join("journal"), journal_bytes)?,
        Journal::new(&dir.join("journal-ahead"), journal_bytes)?,
    );
    let root = File::open(dir)?;
    bare_syncfs(&root)?;
    let mut log = Repeat(|| {
        logs.iter_mut().try_for_each(|log| append_summed(log, &body, body_sum))?;
        let points: Vec<SyncPoint> = logs.iter().map(Log::sync_point).collect();
        sync_group(&points)?;
        for (log, point) in logs.iter_mut().zip(&points) {
            log.mark_durable(point);
        }
        Ok(())
    });
    // Warm up, as for the bare journals: in steady state, both halves of the journal have been
    // written before.
    let mut cold = Vec::new();
    for _ in 0..(2 * JournaledDisk::HALF_BYTES_MAX).div_ceil(journal_bytes as u64) {
        let clock = env::Clock::start();
        log.operation()?;
        cold.push(clock.now());
    }
    cold.sort();
    report.add_result(
        "4 KiB to each of many partitions, cold (first pass over the journal), median".into(),
        cold[cold.len() / 2].as_secs_f64() * 1e3,
        "ms",
        None,
    );
    let mut strategies: Vec<(&'static str, Box<dyn Side + '_>)> = vec![
        (
            "write each file, one syncfs",
            Box::new(Repeat(|| {
                all.write()?;
                Ok(bare_syncfs(&root)?)
            })),
        ),
        (
            "shared journal with early writeback, fdatasync; no per-partition files",
            Box::new(Repeat(|| journal.write())),
        ),
        (
            "shared journal with early writeback, fdatasync, then an unsynced write to each file",
            Box::new(Repeat(|| {
                write_ahead_journal.write()?;
                journaled_files.write()
            })),
        ),
        (
            "write each file, fdatasync one by one",
            Box::new(Repeat(|| {
                each.write()?;
                each.files.iter().try_for_each(|file| Ok(file.sync_data()?))
            })),
        ),
        (
            "write each file, fadvise(DONTNEED) to start writeback, then fdatasync one by one",
            Box::new(Repeat(|| {
                ranges.write()?;
                for file in &ranges.files {
                    start_writeback(file, 0, None)?;
                }
                ranges.files.iter().try_for_each(|file| Ok(file.sync_data()?))
            })),
        ),
        (
            "write each file, fdatasync in 8 threads",
            Box::new(Repeat(|| {
                threads.write()?;
                let chunk = threads.files.len().div_ceil(THREADS);
                env::in_parallel(threads.files.chunks(chunk), |files| {
                    files.iter().try_for_each(File::sync_data)
                })?;
                Ok(())
            })),
        ),
        ("the log", Box::new(log)),
    ];
    let case = |name, target| Case { name, calls: 1, target, ..Case::default() };
    let cases = [
        (
            case(
                "4 KiB to each of many partitions, one group sync (bare: syncfs)",
                Target::Speed(0.8),
            ),
            0,
        ),
        (case("group sync (bare: shared journal, no per-partition files)", Target::None), 1),
        (
            case("group sync (bare: shared journal, then per-partition files)", Target::Speed(0.8)),
            2,
        ),
    ];
    report.compare_strategies(&cases, &mut strategies)?;
    drop(strategies);
    checkpointer.stop()
}

/// A thread that frees each full half of the journal by syncing the files that it covers, as in a
/// broker.
struct Checkpointer {
    stopping: Arc<AtomicBool>,
    thread: JoinHandle<std::io::Result<()>>,
}

impl Checkpointer {
    fn start(disk: JournaledDisk) -> Self {
        let stopping = Arc::new(AtomicBool::new(false));
        let flag = Arc::clone(&stopping);
        let thread = env::spawn_with_precise_timers(move || {
            while !flag.load(Ordering::Relaxed) {
                disk.checkpoint_full_half(STOP_POLL_INTERVAL)?;
            }
            Ok(())
        });
        Self { stopping, thread }
    }

    fn stop(self) -> anyhow::Result<()> {
        self.stopping.store(true, Ordering::Relaxed);
        Ok(self.thread.join().map_err(|_| anyhow::anyhow!("the checkpoint thread panicked"))??)
    }
}

/// Starts writeback of a range without waiting. `None` means to the end of the file.
fn start_writeback(file: &File, from: u64, bytes: Option<NonZeroU64>) -> anyhow::Result<()> {
    Ok(evict_pages(file, from, bytes)?)
}

/// A bare journal for all partitions. Writeback of each chunk overlaps with writing the next.
struct Journal {
    file: File,
    body: Vec<u8>,
    round: u64,
}

impl Journal {
    fn new(path: &Path, body_bytes: usize) -> anyhow::Result<Self> {
        let file = open_new(path)?;
        let body = payload(body_bytes);
        // Write the blocks beforehand, since a real journal wraps around.
        for round in 0..4 {
            file.write_all_at(&body, round * body_bytes as u64)?;
        }
        file.sync_all()?;
        Ok(Self { file, body, round: 0 })
    }

    fn write(&mut self) -> anyhow::Result<()> {
        let mut at = (self.round % 4) * self.body.len() as u64;
        self.round += 1;
        for chunk in self.body.chunks(512 * KIB) {
            black_box(crc32fast::hash(chunk));
            self.file.write_all_at(chunk, at)?;
            start_writeback(&self.file, at, NonZeroU64::new(chunk.len() as u64))?;
            at += chunk.len() as u64;
        }
        Ok(self.file.sync_data()?)
    }
}

/// Measures the time, memory and disk space of opening empty partitions.
pub(super) fn empty(report: &mut Report, dir: &Path, partitions: u32) -> anyhow::Result<()> {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let root = dir.join("empty");
    let unsynced: Arc<dyn Disk> = Arc::new(UnsyncedDisk::new(Arc::clone(&disk)));
    let path = |partition: u32| root.join(partition.to_string());
    for partition in 0..partitions {
        let unsynced = Arc::clone(&unsynced);
        drop(Log::create(unsynced, &path(partition), START, LogOptions::default())?);
    }
    drop(SyncedTree::below(&*disk, &root)?);
    let mut bare = Repeat(|| {
        let mut page = vec![0; 4 * KIB];
        for partition in 0..partitions {
            for entry in fs::read_dir(path(partition))? {
                File::open(entry?.path())?.read_at(&mut page, 0)?;
            }
        }
        Ok(())
    });
    let open_all = || -> anyhow::Result<Vec<Log>> {
        let synced_tree = SyncedTree::below(&*disk, &root)?;
        let open = |partition| {
            let options = LogOptions::default();
            Ok(Log::open_after_tree_sync(
                Arc::clone(&disk),
                &path(partition),
                options,
                0,
                &synced_tree,
            )?
            .0)
        };
        (0..partitions).map(open).collect()
    };
    let before = private_bytes()?;
    let logs = open_all()?;
    let private = private_bytes()?.saturating_sub(before);
    drop(logs);
    let case = Case {
        name: "open an empty partition, one sync for all (bare: list, open and read one page)",
        calls: 1,
        operations: partitions as usize,
        ..Case::default()
    };
    let mut slowest = 0.0_f64;
    report.compare(
        case,
        &mut bare,
        &mut Repeat(|| {
            let clock = env::Clock::start();
            drop(open_all()?);
            slowest = slowest.max(clock.now().as_secs_f64());
            Ok(())
        }),
    )?;
    let each = |bytes: u64| bytes as f64 / 1024.0 / f64::from(partitions);
    report.add_result(
        format!("open and close {partitions} empty partitions, slowest round"),
        slowest,
        "s",
        Some(5.0),
    );
    report.add_result("private memory per partition".into(), each(private), "KiB", Some(16.0));
    report.add_result(
        "disk space per partition".into(),
        each(disk_bytes(&root)?),
        "KiB",
        Some(64.0),
    );
    Ok(())
}

/// Returns this process's private memory, including file pages.
fn private_bytes() -> anyhow::Result<u64> {
    measure::private_bytes().context("cannot read this process's private memory")
}

/// Returns the disk space allocated below a directory.
fn disk_bytes(root: &Path) -> anyhow::Result<u64> {
    let metadata = fs::symlink_metadata(root).with_context(|| root.display().to_string())?;
    let mut bytes = metadata.blocks() * 512;
    if metadata.is_dir() {
        for entry in fs::read_dir(root)? {
            bytes += disk_bytes(&entry?.path())?;
        }
    }
    Ok(bytes)
}
