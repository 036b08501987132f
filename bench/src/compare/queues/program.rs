//! A client program that stays alive for the whole run, so that no turn includes the start of a JVM.
//!
//! It prints a line when it is ready. For each command, it prints `RECORDS SECONDS`, or exits.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};

use anyhow::{Context, ensure};

fn parse_result(line: &str) -> Option<(u64, f64)> {
    let (records, seconds) = line.split_once(' ')?;
    Some((records.parse().ok()?, seconds.parse().ok()?))
}

/// A running client program, which is killed on drop.
pub(super) struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Process {
    pub(super) fn start(program: &Path) -> anyhow::Result<Self> {
        let child = Command::new(program).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut child = child.with_context(|| format!("cannot run {}", program.display()))?;
        let output = BufReader::new(child.stdout.take().context("no standard output")?);
        let mut process = Self { child, output };
        process.read_line()?;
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
