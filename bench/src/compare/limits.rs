//! Raw baselines without a broker: the disk and a loopback connection.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::task::block_in_place;

use super::plan::side;
use super::{Side, Workload};
use crate::env::{Clock, in_parallel};
use crate::latency::Latencies;
use crate::report::RunResult;
use crate::storage::compare::Side as _;
use crate::storage::sides::{AfterWrite, BareAppend, KIB, MIB};

/// The rate of the one latency workload that includes the baselines. Most of them time one
/// operation at a time regardless of the rate, so one workload is enough.
const BASELINE_RATE: u64 = 2_000;
const BASELINE_INTERVAL: Duration = Duration::from_nanos(1_000_000_000 / BASELINE_RATE);
const CLUSTER_NODES: u32 = 3;

/// Returns whether raw baselines are comparable with this workload.
pub(super) fn has_baselines(workload: &Workload) -> bool {
    workload.client.is_none()
        && workload.partitions == 1
        && workload.rate.is_none_or(|rate| rate == BASELINE_RATE)
}

/// Creates a file whose blocks already hold data, for synced writes of `bytes`. The file has no
/// name, so it disappears when it is closed.
fn synced_file(dir: &Path, bytes: usize) -> anyhow::Result<BareAppend> {
    let path = dir.join(format!("bench-compare-{}", std::process::id()));
    let file = BareAppend::new(&path, true, bytes, AfterWrite::Sync);
    let removed = std::fs::remove_file(&path).context("cannot remove the baseline file");
    file.and_then(|file| removed.map(|()| file))
}

/// Overwrites existing blocks and calls `fdatasync`: 1 MiB at a time for throughput, 4 KiB for
/// latency.
pub(super) struct Disk {
    pub(super) dir: PathBuf,
}

impl Side for Disk {
    fn name(&self) -> &str {
        side::DISK
    }

    fn durability(&self) -> &'static str {
        "synced"
    }

    fn supports(&self, workload: &Workload) -> bool {
        has_baselines(workload) && !workload.read
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<RunResult>> {
        let bytes = if workload.rate.is_some() { 4 * KIB } else { MIB };
        let write = move || {
            let mut file = synced_file(&self.dir, bytes)?;
            Ok(in_records(repeat(time, bytes, || file.operation())?, workload))
        };
        async move { block_in_place(write) }.boxed()
    }
}

/// The disk under a cluster's load: one writer per node overwrites 4 KiB and calls `fdatasync` at
/// the workload's rate. The writers start each write together, as the replicas of a record do.
pub(super) struct SharedDisk {
    pub(super) dir: PathBuf,
}

impl SharedDisk {
    fn write(&self, time: Duration) -> anyhow::Result<RunResult> {
        let files = (0..CLUSTER_NODES).map(|_| synced_file(&self.dir, 4 * KIB));
        let files = files.collect::<anyhow::Result<Vec<_>>>()?;
        let clock = Clock::start();
        let writers = in_parallel(files.into_iter(), |mut file| {
            let mut latencies = Latencies::new();
            let mut due = Duration::ZERO;
            while due < time {
                std::thread::sleep(due.saturating_sub(clock.now()));
                let start = clock.now();
                file.operation()?;
                latencies.record(clock.now() - start);
                // A late write covers every record that was due, as a group commit does.
                while due <= start {
                    due += BASELINE_INTERVAL;
                }
            }
            anyhow::Ok(latencies)
        })?;
        let mut latencies = Latencies::new();
        writers.iter().for_each(|writer| latencies.add(writer));
        let latency = latencies.percentiles();
        let records = latency.as_ref().map_or(0, |all| all.count) / u64::from(CLUSTER_NODES);
        let (bytes, seconds) = (records * 4 * KIB as u64, clock.now().as_secs_f64());
        Ok(RunResult { records, bytes, seconds, latency, ..RunResult::default() })
    }
}

impl Side for SharedDisk {
    fn name(&self) -> &str {
        side::SHARED_DISK
    }

    fn durability(&self) -> &'static str {
        "synced"
    }

    fn supports(&self, workload: &Workload) -> bool {
        workload.rate == Some(BASELINE_RATE)
    }

    fn run<'a>(
        &'a self,
        _workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<RunResult>> {
        async move { block_in_place(|| self.write(time)) }.boxed()
    }
}

/// Converts a throughput result from bytes to the workload's records. Latency results are
/// unchanged.
pub(super) fn in_records(measured: RunResult, workload: &Workload) -> RunResult {
    match workload.rate {
        Some(_) => measured,
        None => {
            let records = measured.bytes / u64::from(workload.record_bytes);
            RunResult { records, latency: None, ..measured }
        }
    }
}

/// Calls `operation` repeatedly for `time`, and times each call.
fn repeat(
    time: Duration,
    bytes: usize,
    mut operation: impl FnMut() -> anyhow::Result<()>,
) -> anyhow::Result<RunResult> {
    let mut latencies = Latencies::new();
    let mut measured = RunResult::default();
    let clock = Clock::start();
    let mut now = clock.now();
    while now < time {
        operation()?;
        let after = clock.now();
        latencies.record(after - now);
        now = after;
        measured.records += 1;
        measured.bytes += bytes as u64;
    }
    measured.seconds = now.as_secs_f64();
    measured.latency = latencies.percentiles();
    Ok(measured)
}

/// One loopback connection: one-way 1 MiB writes for throughput, and 1 KiB with a one-byte reply
/// for latency.
pub(super) struct Tcp;

impl Tcp {
    fn transfer(bytes: usize, expects_reply: bool, time: Duration) -> anyhow::Result<RunResult> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let address = listener.local_addr()?;
        let results = in_parallel([true, false].into_iter(), |is_server| {
            let mut body = vec![7; bytes];
            if is_server {
                let (mut stream, _) = listener.accept()?;
                stream.set_nodelay(true)?;
                while stream.read_exact(&mut body).is_ok() {
                    if expects_reply {
                        stream.write_all(&body[..1])?;
                    }
                }
                return Ok(None);
            }
            let mut stream = TcpStream::connect(address)?;
            stream.set_nodelay(true)?;
            repeat(time, bytes, || {
                stream.write_all(&body)?;
                if expects_reply {
                    stream.read_exact(&mut [0])?;
                }
                Ok(())
            })
            .map(Some)
        })?;
        results.into_iter().flatten().next().context("the client thread exited without a result")
    }
}

impl Side for Tcp {
    fn name(&self) -> &str {
        "limit: loopback TCP"
    }

    fn durability(&self) -> &'static str {
        "none"
    }

    fn supports(&self, workload: &Workload) -> bool {
        has_baselines(workload)
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<RunResult>> {
        let (bytes, expects_reply) =
            if workload.rate.is_some() { (KIB, true) } else { (MIB, false) };
        let transfer =
            move || Ok(in_records(Self::transfer(bytes, expects_reply, time)?, workload));
        async move { block_in_place(transfer) }.boxed()
    }
}
