//! Measures how the time to open a log depends on its size.

use std::path::Path;
use std::sync::Arc;

use highwater_storage::{Disk, Log, LogOptions, RealDisk};

use super::compare::{Case, Repeat, Report, Target};
use super::sides::{MIB, START, append, payload, sync};

/// The number of trailing entries that are not known to be durable at startup, as after a power
/// loss.
const UNSYNCED_ENTRIES: u64 = 16;

/// Compares the time to open a 1 GiB log with the time to open one of `gib` GiB.
pub(super) fn open(report: &mut Report, dir: &Path, gib: u32) -> anyhow::Result<()> {
    let (small, large) = (dir.join("one-gib"), dir.join("large"));
    let small_floor = write(&small, 1)?;
    let large_floor = write(&large, gib)?;
    let open = |path: &Path, floor: u64| -> anyhow::Result<()> {
        let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
        drop(Log::open(disk, path, LogOptions::default(), floor)?);
        Ok(())
    };
    let case = Case {
        name: "open a large log (bare: a 1 GiB log)",
        calls: 5,
        // The large log may take at most 20 % longer.
        target: Target::Speed(1.0 / 1.2),
        ..Case::default()
    };
    report.compare(
        case,
        &mut Repeat(|| open(&small, small_floor)),
        &mut Repeat(|| open(&large, large_floor)),
    )
}

/// Writes a log of `gib` GiB with a half-full active segment. Returns its durable floor: the last
/// index to treat as durable when opening it.
fn write(path: &Path, gib: u32) -> anyhow::Result<u64> {
    let body = payload(MIB);
    let disk: Arc<dyn Disk> = Arc::new(RealDisk::new());
    let mut log = Log::create(disk, path, START, LogOptions::default())?;
    let half = LogOptions::default().segment_bytes / 2;
    let is_half = |log: &Log| log.segments().last().is_some_and(|active| active.bytes > half);
    while log.size_bytes() < u64::from(gib) << 30 || !is_half(&log) {
        append(&mut log, &body)?;
        if log.last_index().is_multiple_of(256) {
            sync(&mut log)?;
        }
    }
    sync(&mut log)?;
    Ok(log.last_index() - UNSYNCED_ENTRIES)
}
