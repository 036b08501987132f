//! Cases with one partition: appends, syncs and reads.

use std::fs::File;
use std::hint::black_box;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, ensure};
use highwater_platform::measure::evict_pages;
use highwater_storage::{Disk, Log, LogOptions, LogReader, RealDisk, SegmentInfo};

use super::compare::{Case, Repeat, Report, Side, Target};
use super::sides::{
    AfterWrite, BareAppend, FILE_BYTES, KIB, LogAppend, MIB, START, append, evict_page_cache,
    frame_bytes, open_new, payload, sync,
};

/// The number of positioned reads in one timed call.
const READS: usize = 1000;

pub(super) fn appends(report: &mut Report, dir: &Path) -> anyhow::Result<()> {
    let unsynced = Case { calls: 7, bytes: MIB, ..Case::default() };
    let cases = [
        (
            Case {
                name: "1 MiB, append, not synced (bare: checksum and write)",
                target: Target::Speed(0.8),
                ..unsynced
            },
            true,
            AfterWrite::Checksum,
        ),
        (
            Case { name: "1 MiB, append, not synced, cold (fresh blocks)", ..unsynced },
            false,
            AfterWrite::Checksum,
        ),
        (
            Case {
                name: "4 KiB, append and sync (bare: write and fdatasync)",
                calls: 100,
                bytes: 4 * KIB,
                target: Target::SpeedAndLatency(0.9),
                ..Case::default()
            },
            true,
            AfterWrite::Sync,
        ),
        (
            Case {
                name: "4 KiB, append and sync, cold (fresh blocks)",
                calls: 100,
                bytes: 4 * KIB,
                ..Case::default()
            },
            false,
            AfterWrite::Sync,
        ),
        (
            Case {
                name: "1 MiB, append and sync (bare: write and fdatasync)",
                calls: 20,
                bytes: MIB,
                target: Target::SpeedAndLatency(0.9),
                ..Case::default()
            },
            true,
            AfterWrite::Sync,
        ),
        (
            Case {
                name: "1 MiB, append and sync, cold (fresh blocks)",
                calls: 20,
                bytes: MIB,
                ..Case::default()
            },
            false,
            AfterWrite::Sync,
        ),
    ];
    for (number, (case, recycled, after)) in cases.into_iter().enumerate() {
        let bare_path = dir.join(format!("append-{number}"));
        let log_path = dir.join(format!("append-{number}-log"));
        let mut bare = BareAppend::new(&bare_path, recycled, case.bytes, after)?;
        let mut log = LogAppend::new(&log_path, recycled, case.bytes, after)?;
        report.compare(case, &mut bare, &mut log)?;
        drop((bare, log));
        std::fs::remove_file(bare_path)?;
        std::fs::remove_dir_all(log_path)?;
    }
    Ok(())
}

pub(super) fn reads(report: &mut Report, dir: &Path) -> anyhow::Result<()> {
    let body = payload(4 * KIB);
    let path = dir.join("read-log");
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let mut log = Log::create(disk, &path, START, LogOptions::default())?;
    while log.segments().len() < 2 {
        append(&mut log, &body)?;
    }
    sync(&mut log)?;
    let sealed = *log.segments().first().context("the log has no sealed segment")?;
    let bare_path = dir.join("read");
    let bare = open_new(&bare_path)?;
    bare.write_all_at(&payload(FILE_BYTES), 0)?;
    positioned_reads(report, &bare, &log.reader(), sealed, body.len())?;
    sequential_reads(report, &log.reader(), sealed)?;
    drop(log);
    cold(report, &bare_path, &path, sealed)
}

fn positioned_reads(
    report: &mut Report,
    bare: &File,
    reader: &LogReader,
    sealed: SegmentInfo,
    body_bytes: usize,
) -> anyhow::Result<()> {
    let count = sealed.end_index - sealed.first_index;
    let mut buffer = vec![0; body_bytes];
    let (mut at, mut index) = (0_u64, 0_u64);
    let case = Case {
        name: "4 KiB, one positioned read, checksum verified (bare: pread and checksum)",
        calls: 10,
        operations: READS,
        bytes: body_bytes,
        target: Target::None,
    };
    report.compare(
        case,
        &mut Repeat(|| {
            (0..READS).try_for_each(|_| {
                at = (at + 7919) % (count - 1);
                bare.read_exact_at(&mut buffer, at * frame_bytes(body_bytes) as u64)?;
                black_box(crc32fast::hash(&buffer));
                Ok(())
            })
        }),
        &mut Repeat(|| {
            (0..READS).try_for_each(|_| {
                index = (index + 7919) % count;
                let from = sealed.first_index + index;
                black_box(reader.entries(from, from + 1, 0)?);
                Ok(())
            })
        }),
    )
}

fn sequential_reads(
    report: &mut Report,
    reader: &LogReader,
    sealed: SegmentInfo,
) -> anyhow::Result<()> {
    ensure_no_copies(reader, sealed)?;
    let whole = payload(FILE_BYTES);
    let bytes = usize::try_from(sealed.bytes)?;
    let case = Case { calls: 1, bytes, ..Case::default() };
    for (name, by_reader, target) in [
        (
            "sealed segment, read, checksums verified (bare: checksum of memory)",
            false,
            Target::None,
        ),
        (
            "sealed segment, read, verified, and every byte checksummed by the reader (bare: one checksum of memory)",
            true,
            Target::Rate(5.0),
        ),
    ] {
        report.compare(
            Case { name, target, ..case },
            &mut Repeat(|| {
                black_box(crc32fast::hash(&whole));
                Ok(())
            }),
            &mut Repeat(|| read_all(reader, sealed, by_reader)),
        )?;
    }
    Ok(())
}

fn read_all(reader: &LogReader, sealed: SegmentInfo, checksum: bool) -> anyhow::Result<()> {
    let mut next = sealed.first_index;
    while next < sealed.end_index {
        let read = reader.entries(next, sealed.end_index, MIB as u64)?;
        next += read.len() as u64;
        for entry in read.iter().filter(|_| checksum) {
            black_box(crc32fast::hash(&entry.payload));
        }
        black_box(read);
    }
    Ok(())
}

/// Checks that reads are zero-copy: separately read payloads must be as far apart in memory as in
/// the file.
fn ensure_no_copies(reader: &LogReader, sealed: SegmentInfo) -> anyhow::Result<()> {
    let payload_of = |index: u64| -> anyhow::Result<(usize, usize)> {
        let read = reader.entries(index, index + 1, 0)?;
        let payload = &read.first().context("the read returned no entry")?.payload;
        Ok((payload.as_ptr().addr(), payload.len()))
    };
    let (first, len) = payload_of(sealed.first_index)?;
    for index in sealed.first_index..sealed.end_index {
        let position = usize::try_from(index - sealed.first_index)? * frame_bytes(len);
        ensure!(payload_of(index)?.0 == first + position, "entry {index} was copied");
    }
    Ok(())
}

/// Measures reads from disk by dropping the page cache before each round.
fn cold(report: &mut Report, bare: &Path, log: &Path, sealed: SegmentInfo) -> anyhow::Result<()> {
    struct ColdFile(PathBuf, Vec<u8>);
    impl Side for ColdFile {
        fn operation(&mut self) -> anyhow::Result<()> {
            let file = File::open(&self.0)?;
            for at in (0..FILE_BYTES).step_by(MIB) {
                file.read_exact_at(&mut self.1, at as u64)?;
                black_box(crc32fast::hash(&self.1));
            }
            Ok(())
        }
        fn clean_up(&mut self) -> anyhow::Result<()> {
            let file = File::open(&self.0)?;
            file.sync_all()?;
            Ok(evict_pages(&file, 0, None)?)
        }
    }
    struct ColdLog {
        dir: PathBuf,
        log: Option<Log>,
        sealed: SegmentInfo,
    }
    impl Side for ColdLog {
        fn operation(&mut self) -> anyhow::Result<()> {
            let log = self.log.as_ref().context("the log is not open")?;
            read_all(&log.reader(), self.sealed, false)
        }
        fn clean_up(&mut self) -> anyhow::Result<()> {
            // Close the log first, because mapped pages cannot be evicted.
            self.log = None;
            evict_page_cache(&self.dir)?;
            let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
            self.log = Some(Log::open(disk, &self.dir, LogOptions::default(), 0)?.0);
            Ok(())
        }
    }
    let mut bare = ColdFile(bare.to_owned(), vec![0; MIB]);
    let mut cold = ColdLog { dir: log.to_owned(), log: None, sealed };
    bare.clean_up()?;
    cold.clean_up()?;
    let case = Case {
        name: "sealed segment, cold read from disk (bare: 1 MiB preads and checksum)",
        calls: 1,
        bytes: usize::try_from(sealed.bytes)?,
        ..Case::default()
    };
    report.compare(case, &mut bare, &mut cold)
}
