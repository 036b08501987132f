//! `bench storage`: compares the log engine with a bare loop that does the same I/O, interleaved in
//! one run. Needs no broker.

pub(crate) mod compare;
mod large;
mod many_partitions;
mod one_partition;
pub(crate) mod sides;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Args;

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
    /// Run only these groups of cases: append, read, partitions, empty, large. Default: all.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Output format.
    #[arg(short, long, value_enum, default_value_t = Output::Text)]
    output: Output,
}

/// Runs the cases and prints the table.
pub(crate) fn run(args: &StorageArgs) -> anyhow::Result<()> {
    let dir = args.dir.join(format!("bench-storage-{}", std::process::id()));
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
    let is_selected =
        |group: &str| args.only.is_empty() || args.only.iter().any(|only| only == group);
    let mut report = Report::new(args.rounds);
    if is_selected("append") {
        one_partition::appends(&mut report, dir)?;
    }
    if is_selected("read") {
        one_partition::reads(&mut report, dir)?;
    }
    if is_selected("partitions") {
        many_partitions::group_sync(&mut report, dir, args.partitions)?;
    }
    if is_selected("empty") {
        many_partitions::empty(&mut report, dir, args.empty_partitions)?;
    }
    if let Some(gib) = args.large_gib.filter(|_| is_selected("large")) {
        large::open(&mut report, dir, gib)?;
    }
    Ok(report)
}
