//! `bench compare`: runs the same workloads on Highwater, other brokers and raw baselines,
//! interleaved in one run.
//!
//! Each participant is called a side. `scripts/compare` starts the servers.

mod highwater;
mod kafka;
mod limits;
mod nats;
mod peer;
mod plots;
mod rabbitmq;
mod rabbitmq_stream;
mod redis;
mod table;
mod tonic_limit;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::Args;
use futures::future::BoxFuture;

use crate::env::Clock;
use crate::processes::Processes;
use crate::report::RunResult;
use table::{Measurement, Table};
pub(crate) use tonic_limit::serve as serve_baseline;

/// The servers count as idle when together they use less than this fraction of a core.
const IDLE_CORES: f64 = 0.3;
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(300);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// The settings of `bench compare`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CompareArgs {
    /// A running server, as SETTING=ADDRESS[,ADDRESS...]@PID[,PID...]; repeatable. Settings:
    /// highwater-1, highwater-3, highwater-1-kafka (its Kafka listener), kafka, nats-r1,
    /// nats-r1-always, nats-r3, nats-r3-always, redis-everysec, redis-always, rabbitmq (AMQP
    /// address, then streams address).
    #[arg(long = "server", value_parser = parse_server)]
    servers: Vec<Server>,
    /// Directory for the raw disk baseline; must be on the servers' file system.
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Number of measured rounds. An extra cold round runs first and is reported separately.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// How long each measurement publishes, in seconds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..=600))]
    seconds: u64,
    /// Run only these workloads, comma-separated. A partial name selects every workload that
    /// contains it.
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Output directory for results.json, results.md and the plots.
    #[arg(long, default_value = "compare-results")]
    out: PathBuf,
    /// Keep the existing results of workloads that this run skips.
    #[arg(long)]
    keep: bool,
    /// A note to print above the tables and plots, such as what else ran on the machine.
    #[arg(long, default_value = "")]
    note: String,
    /// Regenerate the tables and plots from results.json without measuring.
    #[arg(long, conflicts_with_all = ["servers", "keep"])]
    redraw: bool,
}

/// A running server.
#[derive(Clone, Debug)]
struct Server {
    setting: String,
    addresses: Vec<String>,
    pids: Vec<u32>,
}

fn parse_server(text: &str) -> Result<Server, String> {
    let form = "expected SETTING=ADDRESS[,ADDRESS...]@PID[,PID...]";
    let (setting, rest) = text.split_once('=').ok_or(form)?;
    let (addresses, pids) = rest.rsplit_once('@').ok_or(form)?;
    let pids = pids.split(',').map(|pid| pid.parse().map_err(|_| format!("pid '{pid}': {form}")));
    Ok(Server {
        setting: setting.to_owned(),
        addresses: addresses.split(',').map(str::to_owned).collect(),
        pids: pids.collect::<Result<_, _>>()?,
    })
}

/// The load applied to every side.
#[derive(Clone, Debug)]
struct Workload {
    name: &'static str,
    record_bytes: u32,
    producers: u32,
    partitions: u32,
    /// Records per second; `None` means full speed.
    rate: Option<u64>,
    /// Whether to measure reading the records back from the start instead of publishing them.
    read: bool,
}

const WORKLOADS: &[Workload] = &[
    publish("publish-1k-1p", 1024, 1, 1),
    publish("publish-1k-4p", 1024, 4, 1),
    publish("publish-100b-1p", 100, 1, 1),
    publish("publish-100b-4p", 100, 4, 1),
    Workload { read: true, ..publish("read-1k", 1024, 4, 1) },
    Workload { rate: Some(2_000), ..publish("latency-2000", 1024, 1, 1) },
    Workload { rate: Some(20_000), ..publish("latency-20000", 1024, 1, 1) },
    publish("partitions-100", 1024, 4, 100),
    publish("partitions-1000", 1024, 4, 1000),
];

const fn publish(
    name: &'static str,
    record_bytes: u32,
    producers: u32,
    partitions: u32,
) -> Workload {
    Workload { name, record_bytes, producers, partitions, rate: None, read: false }
}

/// A participant: a broker in one configuration, or a raw baseline.
trait Side: Send + Sync {
    fn name(&self) -> &str;
    /// Describes how durable a record is once this side has acknowledged it.
    fn durability(&self) -> &'static str;
    /// Returns the side's process IDs; empty if it runs in this process.
    fn pids(&self) -> &[u32] {
        &[]
    }
    /// Runs a workload. Returns `None` if it does not apply to this side.
    fn run<'a>(
        &'a self,
        workload: &'a Workload,
        time: Duration,
    ) -> BoxFuture<'a, anyhow::Result<Option<RunResult>>>;
}

/// Runs the selected workloads and writes the results.
pub(crate) async fn run(args: &CompareArgs) -> anyhow::Result<()> {
    if args.redraw {
        return write(&read(&args.out)?, &args.out);
    }
    let sides = connect(args).await?;
    let workloads: Vec<&Workload> =
        WORKLOADS.iter().filter(|workload| is_selected(workload.name, &args.only)).collect();
    if workloads.is_empty() {
        let names: Vec<&str> = WORKLOADS.iter().map(|workload| workload.name).collect();
        bail!("--only matches no workload; choose from {}", names.join(", "));
    }
    fs::create_dir_all(&args.out)
        .with_context(|| format!("cannot create {}", args.out.display()))?;
    let all = Processes::from_pids(
        &sides.iter().flat_map(|side| side.pids().to_vec()).collect::<Vec<_>>(),
    );
    let mut table = Table::new();
    if args.keep {
        table.merge_earlier(read(&args.out)?, &workloads);
    }
    let mut failed = 0;
    for round in 0..=args.rounds {
        for workload in &workloads {
            for index in 0..sides.len() {
                // Rotate the starting side each round, to spread ordering effects.
                let side = &sides[(index + round as usize) % sides.len()];
                wait_until_idle(&all).await;
                let begin = format!("round {round} {:<16} {:<28}", workload.name, side.name());
                match measure_once(side.as_ref(), workload, args, round).await {
                    Ok(Some(measurement)) => {
                        eprintln!("{begin} {measurement}");
                        table.add(measurement, &args.note);
                    }
                    Ok(None) => {}
                    // One server's failure must not waste a run of half an hour.
                    Err(error) => {
                        eprintln!("{begin} FAILED, omitted from the results: {error:#}");
                        failed += 1;
                    }
                }
            }
        }
        // Write after every round, so that an interrupted run keeps its results.
        if round > 0 {
            write(&table, &args.out)?;
        }
    }
    print!("{table}");
    ensure!(failed == 0, "{failed} measurements failed and were omitted; see the errors above");
    Ok(())
}

/// Applies `--only`. A full name matches exactly, so "latency-2000" excludes "latency-20000".
fn is_selected(name: &str, only: &[String]) -> bool {
    let matches = |part: &String| {
        let is_full_name = WORKLOADS.iter().any(|workload| workload.name == part);
        if is_full_name { name == part } else { name.contains(part.as_str()) }
    };
    only.is_empty() || only.iter().any(matches)
}

fn write(table: &Table, out: &Path) -> anyhow::Result<()> {
    fs::write(out.join("results.json"), serde_json::to_string(table)? + "\n")?;
    fs::write(out.join("results.md"), table.to_string())?;
    plots::draw(table, out).context("cannot draw the plots")
}

/// Reads the results of an earlier run.
fn read(out: &Path) -> anyhow::Result<Table> {
    let path = out.join("results.json");
    let text =
        fs::read_to_string(&path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| {
        format!("{} was written by another version; measure again", path.display())
    })
}

/// Flushes the disk and waits until the servers are idle.
async fn wait_until_idle(servers: &Processes) {
    let clock = Clock::start();
    let used = || servers.sample().iter().map(|sample| sample.cpu_seconds).sum::<f64>();
    tokio::task::block_in_place(rustix::fs::sync);
    let mut before = used();
    while clock.now() < IDLE_TIMEOUT {
        tokio::time::sleep(IDLE_POLL_INTERVAL).await;
        let now = used();
        if now - before < IDLE_CORES * IDLE_POLL_INTERVAL.as_secs_f64() {
            return;
        }
        before = now;
    }
}

/// Runs a workload once on one side. Returns `None` if it does not apply to that side.
async fn measure_once(
    side: &dyn Side,
    workload: &Workload,
    args: &CompareArgs,
    round: u32,
) -> anyhow::Result<Option<Measurement>> {
    let processes = Processes::from_pids(side.pids());
    let before = processes.sample();
    let measured = side.run(workload, Duration::from_secs(args.seconds)).await;
    let measured = measured
        .with_context(|| format!("{} failed on workload {}", side.name(), workload.name))?;
    let Some(measured) = measured else { return Ok(None) };
    if measured.errors > 0 {
        let error = &measured.first_error;
        bail!(
            "{} on workload {}: {} records failed: {error}",
            side.name(),
            workload.name,
            measured.errors
        );
    }
    Ok(Some(Measurement::new(
        side,
        workload,
        (round, args.seconds),
        &measured,
        &before,
        &processes.sample(),
    )))
}

async fn connect(args: &CompareArgs) -> anyhow::Result<Vec<Box<dyn Side>>> {
    let mut sides: Vec<Box<dyn Side>> = Vec::new();
    for server in &args.servers {
        let connected = match server.setting.as_str() {
            "highwater-1" | "highwater-3" => highwater::connect(server, &mut sides).await,
            "highwater-1-kafka" | "kafka" => kafka::connect(server, &mut sides).await,
            "nats-r1" | "nats-r1-always" | "nats-r3" | "nats-r3-always" => {
                nats::connect(server, &mut sides).await
            }
            "redis-everysec" | "redis-always" => redis::connect(server, &mut sides).await,
            "rabbitmq" => rabbitmq::connect(server, &mut sides).await,
            other => bail!("unknown setting '{other}'; see --server in the help"),
        };
        connected.with_context(|| format!("cannot connect to {}", server.setting))?;
    }
    sides.push(Box::new(limits::Disk::new(&args.dir)?));
    sides.push(Box::new(limits::Tcp));
    sides.push(Box::new(tonic_limit::BareTonic::start()?));
    Ok(sides)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_name_selects_many_workloads_and_full_name_one() {
        let count = |only: &str| {
            let only = [only.to_owned()];
            WORKLOADS.iter().filter(|workload| is_selected(workload.name, &only)).count()
        };
        assert_eq!((count("latency"), count("latency-2000"), count("nothing")), (2, 1, 0));
    }

    #[test]
    fn server_argument_parses_into_setting_addresses_and_processes() {
        let server = parse_server("nats-r3=a:1,b:2@7,8").unwrap();
        assert_eq!(server.setting, "nats-r3");
        assert_eq!(server.addresses, ["a:1", "b:2"]);
        assert_eq!(server.pids, [7, 8]);
        for bad in ["nats-r3", "nats-r3=a:1", "nats-r3=a:1@x"] {
            assert!(parse_server(bad).unwrap_err().contains("SETTING="));
        }
    }
}
