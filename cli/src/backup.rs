//! The format of backups (ADR 25), in a directory or a bucket. Each `backup create` adds one run.
//!
//! ```text
//! backup.json             the list of runs, and a second copy of the newest manifest
//! runs/000007.json        the manifest of one run
//! topics/NAME-ID/*.log    record batches as the brokers store them, shared between runs
//! topics/__schemas/*.log  the schema registry
//! .incomplete-run/        files of the run in progress; not in a bucket
//! ```
//!
//! Manifests and data files never change once they are in place. This module never contacts a
//! cluster.

mod bucket;
pub(crate) mod coverage;
pub(crate) mod data;
mod directory;
pub(crate) mod location;
pub(crate) mod manifest;
pub(crate) mod meter;
pub(crate) mod remote;
pub(crate) mod repository;
pub(crate) mod schemas;
pub(crate) mod staging;
pub(crate) mod tiered;

use std::fs::File;
use std::path::{Path, PathBuf};
use std::{fmt, io};

use highwater_remote::StoreError;
use serde::Serialize;

use crate::failure::{Exit, Failure};

/// How a command uses a backup. Readers may run concurrently with `Create`, which only adds
/// files.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Create,
    Prune,
}

/// A file that is missing or corrupt.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Damage {
    file: String,
    problem: String,
}

impl Damage {
    fn new(path: &Path, problem: impl fmt::Display) -> Self {
        Self { file: path.display().to_string(), problem: problem.to_string() }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} is damaged: {}", self.file, self.problem)
    }
}

impl From<Damage> for Failure {
    fn from(damage: Damage) -> Self {
        Self::error(damage.to_string())
    }
}

/// The verdict on a file, or the failure that prevented one. An outage, a missing permission or a
/// newer format must not count as damage, which commands skip or repair.
pub(crate) type Checked<T> = Result<Result<T, Damage>, Failure>;

/// Why a file could not be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    Damaged(Damage),
    /// The file may be intact.
    Failed(Failure),
}

impl ReadError {
    fn io(path: &Path, error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Damage::new(path, "the file is missing").into(),
            io::ErrorKind::UnexpectedEof => Damage::new(path, "the file is truncated").into(),
            _ => Self::Failed(Failure::error(format!("cannot read {}: {error}", path.display())).hint(
                "fix the cause; if the file is lost for good, move it away so that it counts as missing",
            )),
        }
    }

    fn newer_format(file: impl fmt::Display, format: u32) -> Self {
        let failure = Failure::error(format!("{file} has format {format}"));
        Self::Failed(failure.hint("use a newer broker-cli"))
    }

    fn separate<T>(result: Result<T, Self>) -> Checked<T> {
        match result {
            Ok(value) => Ok(Ok(value)),
            Err(Self::Damaged(damage)) => Ok(Err(damage)),
            Err(Self::Failed(failure)) => Err(failure),
        }
    }
}

impl From<Damage> for ReadError {
    fn from(damage: Damage) -> Self {
        Self::Damaged(damage)
    }
}

impl From<StoreError> for ReadError {
    fn from(error: StoreError) -> Self {
        Self::Failed(error.into())
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Damaged(damage) => damage.into(),
            ReadError::Failed(failure) => failure,
        }
    }
}

fn no_backup(location: impl fmt::Display) -> Failure {
    Failure::new(Exit::NotFound, format!("{location} holds no completed backup"))
}

fn unique_name() -> String {
    uuid::Uuid::new_v4().simple().to_string()
}

/// Adds the path to an I/O error.
fn with_path(path: &Path) -> impl Fn(io::Error) -> Failure + '_ {
    move |error| Failure::error(format!("{}: {error}", path.display()))
}

fn sync_directory(path: &Path) -> Result<(), Failure> {
    File::open(path)
        .and_then(|directory| highwater_platform::sync_all(&directory))
        .map_err(with_path(path))
}

/// Lists a directory. A missing directory is treated as empty.
fn entries(directory: &Path) -> Result<Vec<PathBuf>, Failure> {
    match directory.read_dir() {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        entries => {
            let paths =
                entries.and_then(|entries| entries.map(|entry| Ok(entry?.path())).collect());
            paths.map_err(with_path(directory))
        }
    }
}

/// Runs slow file work without stalling the requests of other partitions.
async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result,
        // Nothing cancels the task, so it panicked.
        Err(error) => std::panic::resume_unwind(error.into_panic()),
    }
}
