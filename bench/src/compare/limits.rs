//! Raw baselines without a broker: the disk and a loopback connection.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context;
use futures::FutureExt;
use futures::future::BoxFuture;

use super::{Side, Workload};
use crate::env::{Clock, in_parallel};
use crate::latency::Latencies;
use crate::report::RunResult;
use crate::storage::compare::Side as _;
use crate::storage::sides::{AfterWrite, BareAppend, KIB, MIB};

/// Overwrites existing blocks and calls `fdatasync`: 1 MiB at a time for throughput, 4 KiB for
/// latency.
pub(super) struct Disk {
    path: PathBuf,
}

impl Disk {
    pub(super) fn new(dir: &Path) -> anyhow::Result<Self> {
        anyhow::ensure!(dir.is_dir(), "{} is not a directory; see --dir", dir.display());
        Ok(Self { path: dir.join(format!("bench-compare-{}", std::process::id())) })
    }

    fn write(&self, bytes: usize, time: Duration) -> anyhow::Result<RunResult> {
        let mut file = BareAppend::new(&self.path, true, bytes, AfterWrite::Sync)?;
        repeat(time, bytes, || file.operation())
    }
}

impl Side for Disk {
    fn name(&self) -> &str {
        "limit: write + fdatasync"
    }

    fn durability(&self) -> &'static str {
        "synced"
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<Option<RunResult>>> {
        let bytes = match workload {
            Workload { read: true, .. } | Workload { partitions: 2.., .. } => None,
            Workload { rate: None, .. } => Some(MIB),
            Workload { rate: Some(rate), .. } => (*rate == BASELINE_RATE).then_some(4 * KIB),
        };
        let measured = bytes.map(|bytes| {
            let measured = tokio::task::block_in_place(|| self.write(bytes, time));
            let removed =
                std::fs::remove_file(&self.path).context("cannot remove the baseline file");
            measured.and_then(|measured| removed.map(|()| in_records(measured, workload)))
        });
        async move { measured.transpose() }.boxed()
    }
}

/// The rate of the one latency workload that includes the baselines. They time one operation at a
/// time regardless of the rate, so one workload is enough.
pub(super) const BASELINE_RATE: u64 = 2_000;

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
        let measured = std::sync::Mutex::new(None);
        in_parallel([true, false].into_iter(), |is_server| -> anyhow::Result<()> {
            let mut body = vec![7; bytes];
            if is_server {
                let (mut stream, _) = listener.accept()?;
                stream.set_nodelay(true)?;
                while stream.read_exact(&mut body).is_ok() {
                    if expects_reply {
                        stream.write_all(&body[..1])?;
                    }
                }
                return Ok(());
            }
            let mut stream = TcpStream::connect(address)?;
            stream.set_nodelay(true)?;
            let result = repeat(time, bytes, || {
                stream.write_all(&body)?;
                if expects_reply {
                    stream.read_exact(&mut [0])?;
                }
                Ok(())
            })?;
            *measured.lock().map_err(|_| anyhow::anyhow!("a thread panicked"))? = Some(result);
            Ok(())
        })?;
        let measured = measured.into_inner().map_err(|_| anyhow::anyhow!("a thread panicked"))?;
        measured.context("the client thread exited without a result")
    }
}

impl Side for Tcp {
    fn name(&self) -> &str {
        "limit: loopback TCP"
    }

    fn durability(&self) -> &'static str {
        "none"
    }

    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<Option<RunResult>>> {
        let bytes = match workload {
            Workload { partitions: 2.., .. } => None,
            Workload { rate: None, .. } => Some((MIB, false)),
            Workload { rate: Some(rate), .. } => (*rate == BASELINE_RATE).then_some((KIB, true)),
        };
        let measured = bytes.map(|(bytes, expects_reply)| {
            let measured =
                tokio::task::block_in_place(|| Self::transfer(bytes, expects_reply, time));
            measured.map(|measured| in_records(measured, workload))
        });
        async move { measured.transpose() }.boxed()
    }
}
