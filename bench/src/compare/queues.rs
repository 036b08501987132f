//! `bench compare-queues`: measures work queues, with the sides taking turns.
//!
//! `scripts/measure/compare --queues` starts the servers. docs/reference/performance.md describes the method.

mod backlog;
mod filter;
mod highwater;
mod http;
mod kafka;
mod nats;
mod program;
mod rabbitmq;
mod rounds;
mod work;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use clap::{Args, ValueEnum};

use self::kafka::ShareGroups;
use self::rounds::{Rounds, table};
use self::work::{EVENT_BYTES, PREFETCH, QueueDriver, Queues, WORKERS};
use super::highwater::Highwater;
use super::nats::Nats;
use super::peer::Workload;
use super::rabbitmq::QuorumQueues;
use super::{Server, parse_server};
use crate::durations;
use crate::processes::Processes;

const LATENCY_EVENTS_PER_S: u64 = 2_000;

/// The settings of `bench compare-queues`.
#[derive(Args, Clone, Debug)]
pub(crate) struct QueuesArgs {
    /// A running server, as `SETTING=ADDRESS@PID`. Repeat the option for each server.
    ///
    /// The settings are highwater, baseline (another build), rabbitmq, nats, kafka-flush and kafka.
    /// The first two take the address of their HTTP API after a comma. Ratios compare the first
    /// server with each of the others.
    #[arg(long = "server", required = true, value_parser = parse_server)]
    servers: Vec<Server>,
    /// The program that drives Kafka's share groups; see scripts/measure/compare.d.
    #[arg(long)]
    java_share_group: Option<PathBuf>,
    /// Number of measured rounds, which follow a warm-up.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rounds: u32,
    /// How long each turn publishes, in seconds.
    #[arg(long, default_value_t = 2, value_parser = durations::seconds::<u64>(1..=60))]
    seconds: u64,
    /// The most events that a turn of the rate measurement publishes, and those of `filter`.
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u32).range(1..))]
    events: u32,
    /// The most events that a turn of the HTTP measurement publishes.
    #[arg(long, default_value_t = 30_000, value_parser = clap::value_parser!(u32).range(1..))]
    http_events: u32,
    /// The number of events that wait during the backlog measurement.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    backlog: u32,
    /// The measurements to run, comma-separated. Default: all.
    #[arg(long, value_enum, value_delimiter = ',')]
    only: Vec<Measurement>,
}

/// The measurements, in the order in which they run.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Measurement {
    // First, so that the node's memory does not depend on the other measurements.
    /// Highwater's rate and memory with and without a backlog.
    Backlog,
    // Before the servers have large files to delete.
    /// The time from publish to delivery at a fixed rate.
    Latency,
    /// Events received and acknowledged per second.
    Rate,
    /// Highwater's rate with HTTP workers.
    Http,
    /// Highwater's rate with a filter that matches 1 %, and with workers that skip the rest.
    Filter,
}

/// A server's queues, and the client that drives them.
enum QueueSide {
    Rust(&'static str, Queues),
    Java(ShareGroups),
}

/// Runs the selected measurements, and prints the results of each when it ends.
pub(crate) async fn run(args: &QueuesArgs) -> anyhow::Result<()> {
    let mut sides = Vec::new();
    for server in &args.servers {
        let side = connect(server, args).await;
        sides.push(side.with_context(|| format!("cannot connect to {}", server.setting))?);
    }
    let pids: Vec<u32> = args.servers.iter().flat_map(|server| server.pids.clone()).collect();
    let rounds = Rounds {
        count: args.rounds,
        turn: Duration::from_secs(args.seconds),
        servers: Processes::from_pids(&pids),
        has_failed: false.into(),
    };
    let is_selected = |it: &&Measurement| args.only.is_empty() || args.only.contains(it);
    for measurement in Measurement::value_variants().iter().filter(is_selected) {
        match measurement {
            Measurement::Backlog => {
                match backlog::measure(&args.servers, &rounds, args.backlog).await {
                    Ok(text) => println!("{text}"),
                    Err(error) => rounds.report_failure("backlog", &error),
                }
            }
            Measurement::Filter => {
                match filter::measure(&args.servers, &rounds, args.events.into()).await {
                    Ok(text) => println!("{text}"),
                    Err(error) => rounds.report_failure("filter", &error),
                }
            }
            Measurement::Latency => println!("{}", measure_latency(&sides, &rounds).await),
            Measurement::Rate => println!("{}", measure_rate(&sides, &rounds, args.events).await),
            Measurement::Http => {
                println!("{}", http::measure(&args.servers, &rounds, args.http_events).await)
            }
        }
    }
    ensure!(!rounds.has_failed.get(), "the results are incomplete; see the errors above");
    Ok(())
}

async fn connect(server: &Server, args: &QueuesArgs) -> anyhow::Result<QueueSide> {
    let address = server.addresses.first().context("no address")?;
    let java = |name| {
        let program = args.java_share_group.as_ref().context("--java-share-group is missing")?;
        ShareGroups::start(name, address, program).map(QueueSide::Java)
    };
    let (name, driver): (_, Box<dyn QueueDriver>) = match server.setting.as_str() {
        "highwater" => ("Highwater", Box::new(Highwater::connect(address).await?)),
        "baseline" => ("Highwater, other build", Box::new(Highwater::connect(address).await?)),
        "rabbitmq" => ("RabbitMQ quorum queue", Box::new(QuorumQueues::connect(address).await?)),
        "nats" => ("NATS work queue", Box::new(Nats::connect(&server.addresses, 1).await?)),
        "kafka-flush" => return java("Kafka share group, flush.messages=1"),
        "kafka" => return java("Kafka share group, no sync"),
        other => bail!("unknown setting '{other}'; see --server in the help"),
    };
    Ok(QueueSide::Rust(name, Queues(driver)))
}

async fn measure_rate(sides: &[QueueSide], rounds: &Rounds, events_max: u32) -> String {
    let names = sides.iter().map(|side| match side {
        QueueSide::Rust(name, _) => name,
        QueueSide::Java(groups) => groups.name,
    });
    let names: Vec<&str> = names.collect();
    let measure = async |side: usize, round: u32| {
        // Some servers delete in the background, so no name is used twice.
        let queue = format!("rate-{round}");
        match &sides[side] {
            QueueSide::Rust(_, queues) => queues.rate(&queue, rounds.turn, events_max).await,
            QueueSide::Java(groups) => groups.rate(&queue, rounds.turn, events_max, round == 0),
        }
    };
    let rates = rounds.take_turns(&names, measure).await;
    format!(
        "Events of {EVENT_BYTES} bytes, received and acknowledged by {WORKERS} workers that hold \
         up to {PREFETCH} each; {rounds}\n\n{}",
        table("events/s", 0, &names, &rates, |rate| *rate),
    )
}

async fn measure_latency(sides: &[QueueSide], rounds: &Rounds) -> String {
    let peers = sides.iter().filter_map(|side| match side {
        QueueSide::Rust(name, queues) => Some((*name, queues)),
        QueueSide::Java(_) => None,
    });
    let (names, peers): (Vec<_>, Vec<_>) = peers.unzip();
    let workload = Workload::at_rate(LATENCY_EVENTS_PER_S);
    let measure = async |side: usize, round: u32| {
        let measured = workload.run(peers[side], &format!("latency-{round}"), rounds.turn).await?;
        let delivery = measured.end_to_end.context("nothing was delivered")?;
        Ok([delivery.p50, delivery.p99].map(|us| us as f64 / 1_000.0))
    };
    let latencies = rounds.take_turns(&names, measure).await;
    format!(
        "From publish to delivery at {LATENCY_EVENTS_PER_S} events/s; {rounds}\n\n{}\n{}",
        table("p50, ms", 2, &names, &latencies, |[p50, _]| *p50),
        table("p99, ms", 2, &names, &latencies, |[_, p99]| *p99),
    )
}
