//! The history of a run in JSON Lines: each publish, acknowledgement, failure and read.
//!
//! The format is independent of the checker, so any test harness can write it.

use std::fs::{File, OpenOptions};
use std::io::{BufRead, BufReader, BufWriter, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use anyhow::Context;
use serde::{Deserialize, Serialize};

/// One history entry. Times are milliseconds since the start of the run, `sequence` identifies an
/// event, and `hash` is the CRC-32 of its value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "what", rename_all = "snake_case", deny_unknown_fields)]
#[expect(missing_docs, reason = "the fields' names are explained above and in the glossary")]
pub enum HistoryEntry {
    /// The event was passed to the producer.
    Published { sequence: u64, key: String, hash: u32, at_ms: u64 },
    /// The broker acknowledged the event as durable.
    Acknowledged { sequence: u64, partition: u32, offset: i64, duplicate: bool, at_ms: u64 },
    /// The producer reported that the event failed.
    Refused { sequence: u64, may_have_been_written: bool, at_ms: u64 },
    /// A reader received the event. Each reader reads every partition from its start, once.
    Read {
        reader: String,
        partition: u32,
        offset: i64,
        sequence: u64,
        key: String,
        hash: u32,
        at_ms: u64,
    },
}

/// Returns the CRC-32 of an event's value.
pub fn hash(value: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(value);
    crc.sum()
}

/// Writes a history file. Shared by the tasks of a run.
#[derive(Debug)]
pub struct Recorder {
    file: Mutex<BufWriter<File>>,
}

impl Recorder {
    /// Opens the file, truncating it if `fresh` is set and appending otherwise.
    pub fn open(path: &Path, fresh: bool) -> anyhow::Result<Self> {
        let mut options = OpenOptions::new();
        options.create(true);
        if fresh {
            options.write(true).truncate(true)
        } else {
            options.append(true)
        };
        let file =
            options.open(path).with_context(|| format!("cannot write {}", path.display()))?;
        Ok(Self { file: Mutex::new(BufWriter::with_capacity(1 << 20, file)) })
    }

    /// Appends an entry to the history.
    pub fn append(&self, entry: &HistoryEntry) -> anyhow::Result<()> {
        let mut line = serde_json::to_vec(entry)?;
        line.push(b'\n');
        let mut file = self.file.lock().unwrap_or_else(PoisonError::into_inner);
        Ok(file.write_all(&line)?)
    }

    /// Flushes buffered entries to the operating system.
    pub fn flush(&self) -> anyhow::Result<()> {
        Ok(self.file.lock().unwrap_or_else(PoisonError::into_inner).flush()?)
    }
}

/// Returns the entries of a history file.
pub fn read(path: &Path) -> anyhow::Result<impl Iterator<Item = anyhow::Result<HistoryEntry>>> {
    let name = path.display().to_string();
    let file = File::open(path).with_context(|| format!("cannot open {name}"))?;
    Ok(BufReader::new(file).lines().enumerate().map(move |(number, line)| {
        let line = line.with_context(|| format!("{name}, line {}", number + 1))?;
        serde_json::from_str(&line).with_context(|| format!("{name}, line {}", number + 1))
    }))
}
