//! Kafka's stock producers at their default settings, driven through the programs in
//! `scripts/compare.d`.
//!
//! A program stays alive for the whole run, so that no measurement includes the start of a JVM. It
//! first prints its client's name and version. For each input line `SERVERS TOPIC RECORD_BYTES
//! SECONDS`, it creates a producer, waits for one untimed record, sends at full speed, and prints
//! `ACKNOWLEDGED_RECORDS SECONDS`. It discards the records that are still queued then: draining a
//! default buffer to a slow disk takes longer than the measurement. On any error, it exits.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;

use crate::report::RunResult;

/// A Kafka client library.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum StockClient {
    Java,
    Librdkafka,
}

/// The producer programs. Each starts when it is first needed.
pub(super) struct StockProducers {
    programs: BTreeMap<StockClient, PathBuf>,
    running: Mutex<BTreeMap<StockClient, Process>>,
}

impl StockProducers {
    pub(super) fn new(programs: BTreeMap<StockClient, PathBuf>) -> Self {
        Self { programs, running: Mutex::default() }
    }

    pub(super) fn has(&self, client: StockClient) -> bool {
        self.programs.contains_key(&client)
    }

    /// Returns the name and version of a client that has run.
    pub(super) async fn version(&self, client: StockClient) -> Option<String> {
        self.running.lock().await.get(&client).map(|process| process.version.clone())
    }

    /// Publishes at full speed for `time`.
    pub(super) async fn publish(
        &self,
        client: StockClient,
        servers: &[String],
        topic: &str,
        record_bytes: u32,
        time: Duration,
    ) -> anyhow::Result<RunResult> {
        let program = self.programs.get(&client).context("the client has no program")?;
        let command =
            format!("{} {topic} {record_bytes} {}\n", servers.join(","), time.as_secs_f64());
        let mut running = self.running.lock().await;
        // A process that fails is not put back, so the next measurement starts a new one.
        let (process, program) = (running.remove(&client), program.clone());
        let call = spawn_blocking(move || {
            let mut process = process.map_or_else(|| Process::start(&program), Ok)?;
            anyhow::Ok((process.measure(&command)?, process))
        });
        let ((records, seconds), process) = call.await??;
        running.insert(client, process);
        ensure!(records > 0, "no record was acknowledged in {seconds} s");
        let bytes = records * u64::from(record_bytes);
        Ok(RunResult { records, bytes, seconds, ..RunResult::default() })
    }
}

fn parse_result(line: &str) -> Option<(u64, f64)> {
    let (records, seconds) = line.split_once(' ')?;
    Some((records.parse().ok()?, seconds.parse().ok()?))
}

/// A running client program, which is killed on drop.
pub(super) struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
    version: String,
}

impl Process {
    pub(super) fn start(program: &Path) -> anyhow::Result<Self> {
        let child = Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot run {}", program.display()))?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let mut process = Self { child, output, version: String::new() };
        process.version = process.read_line()?;
        Ok(process)
    }

    /// Sends a command, and returns the records and seconds of its result.
    pub(super) fn measure(&mut self, command: &str) -> anyhow::Result<(u64, f64)> {
        let input = self.child.stdin.as_mut().context("no standard input")?;
        input.write_all(command.as_bytes()).context("the client has exited")?;
        let line = self.read_line()?;
        parse_result(&line).with_context(|| format!("invalid result '{line}'"))
    }

    fn read_line(&mut self) -> anyhow::Result<String> {
        let mut line = String::new();
        ensure!(self.output.read_line(&mut line)? > 0, "the client exited; see its error above");
        Ok(line.trim_end().to_owned())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // Both fail only if the process is already gone.
        _ = self.child.kill();
        _ = self.child.wait();
    }
}
