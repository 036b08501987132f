//! `bench storage`: compares the log engine with a bare loop that does the same I/O, interleaved in
//! one run. Needs no broker.

pub(crate) mod compare;
mod large;
mod many_partitions;
mod one_partition;
pub(crate) mod sides;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::{Args, ValueEnum};

use crate::load::Output;
use compare::Report;

/// The settings of `bench storage`.
#[derive(Args, Clone, Debug)]
pub(crate) struct StorageArgs {
    /// Directory on the file system to measure. The files are removed afterwards.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Rounds of each case; the bare loop and the log alternate.
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u32).range(1..))]
    rounds: u32,
    /// Number of partitions in the case that syncs many partitions together.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u32).range(1..))]
    partitions: u32,
    /// Number of empty partitions to open; each needs a file descriptor.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    empty_partitions: u32,
    /// Also compare opening a log of this many GiB with one of 1 GiB; both are written first.
    #[arg(long, value_parser = clap::value_parser!(u32).range(2..))]
    large_gib: Option<u32>,
    /// Run only these groups of cases; large needs --large-gib. Default: all.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<CaseGroup>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

/// A group of cases that `--only` selects.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum CaseGroup {
    Append,
    Read,
    Partitions,
    Empty,
    Large,
}

/// Runs the cases and prints the table.
pub(crate) fn run(args: &StorageArgs) -> anyhow::Result<()> {
    ensure!(!highwater_platform::platform().is_portable(), "the storage benchmark needs Linux");
    let lacks_size = args.only.contains(&CaseGroup::Large) && args.large_gib.is_none();
    ensure!(!lacks_size, "--only large needs --large-gib");
    let dir = args.dir.join(format!("bench-storage-{}", std::process::id()));
    ensure!(!dir.to_string_lossy().contains("://"), "expected a directory, not a URL");
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let measured = measure(args, &dir);
    fs::remove_dir_all(&dir).with_context(|| format!("cannot remove {}", dir.display()))?;
    let report = measured?;
    match args.output {
        Output::Json => println!("{}", serde_json::to_string_pretty(&report)?),
        Output::Text => print!("{report}"),
    }
    Ok(())
}

fn measure(args: &StorageArgs, dir: &Path) -> anyhow::Result<Report> {
    let is_selected = |group| args.only.is_empty() || args.only.contains(&group);
    let mut report = Report::new(args.rounds);
    if is_selected(CaseGroup::Append) {
        one_partition::appends(&mut report, dir)?;
    }
    if is_selected(CaseGroup::Read) {
        one_partition::reads(&mut report, dir)?;
    }
    if is_selected(CaseGroup::Partitions) {
        many_partitions::group_sync(&mut report, dir, args.partitions)?;
    }
    if is_selected(CaseGroup::Empty) {
        many_partitions::empty(&mut report, dir, args.empty_partitions)?;
    }
    if let Some(gib) = args.large_gib.filter(|_| is_selected(CaseGroup::Large)) {
        large::open(&mut report, dir, gib)?;
    }
    Ok(report)
}
