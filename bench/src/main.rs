//! `bench`: repeatable load against a running cluster. Reports throughput, latency and the brokers'
//! resource use, together with the settings.

mod args;
mod ask;
#[cfg(feature = "compare")]
mod compare;
mod connect;
mod consume;
mod durations;
mod end_to_end;
mod env;
mod failover;
mod floor;
mod latency;
mod load;
mod pace;
mod payload;
mod processes;
mod produce;
mod queue;
mod rebalance;
mod report;
mod schedules;
mod storage;

use std::io::Write;
use std::process::ExitCode;

use anyhow::{Context, bail, ensure};
use clap::Parser;
use highwater_client::{Client, NewTopic, reason};

use crate::args::{Cli, Command, Consume, Produce};
use crate::connect::{connect_many, warn_unoptimized};
use crate::load::{DEFAULT_RATE, Load, Output, ReadOptions};
use crate::processes::Processes;
use crate::report::Report;

/// The same allocator as the broker's. The C library's allocator maps fresh pages for large blocks,
/// which the kernel must zero each time.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    // Disable transparent huge pages, as the broker does and as in a typical service.
    highwater_platform::platform().disable_huge_pages();
    let command = Cli::parse().command;
    if !cfg!(optimized) && !matches!(command, Command::FloorNode(_)) {
        warn_unoptimized("bench");
    }
    match run(command) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run(command: Command) -> anyhow::Result<()> {
    let runtime = || tokio::runtime::Builder::new_multi_thread().enable_all().build();
    let has_schema = matches!(command, Command::Produce(Produce { schema: true, .. }));
    let (kind, load, read_options) = match command {
        Command::Produce(Produce { load, .. }) => ("produce", load, ReadOptions::default()),
        Command::Consume(Consume { load, read_options }) => ("consume", load, read_options),
        Command::E2e(load) => {
            let rate = load.rate.or(Some(DEFAULT_RATE));
            ("e2e", Load { rate, ..load }, ReadOptions::default())
        }
        Command::Floor(args) => return print(&floor::run(&args)?),
        Command::FloorNode(args) => return floor::serve(&args),
        Command::Failover(args) => return print(&runtime()?.block_on(failover::run(&args))?),
        Command::Ask(args) => return print(&runtime()?.block_on(ask::run(&args))?),
        Command::Queue(args) => return print(&runtime()?.block_on(queue::run(&args))?),
        Command::Rebalance(args) => return print(&runtime()?.block_on(rebalance::run(&args))?),
        Command::Schedules(args) => return print(&runtime()?.block_on(schedules::run(&args))?),
        Command::Storage(args) => return storage::run(&args),
        #[cfg(feature = "compare")]
        Command::Compare(args) => return print(&runtime()?.block_on(compare::run(&args))?),
        #[cfg(feature = "compare")]
        Command::CompareQueues(args) => return runtime()?.block_on(compare::queues::run(&args)),
        #[cfg(not(feature = "compare"))]
        Command::Compare => bail!(
            "this build has no drivers for other brokers: use scripts/measure/compare, or build with --features compare"
        ),
    };
    runtime()?.block_on(measure(kind, &load, &read_options, has_schema))
}

async fn measure(
    kind: &'static str,
    load: &Load,
    read_options: &ReadOptions,
    has_schema: bool,
) -> anyhow::Result<()> {
    ensure!(
        load.clients <= load.producers,
        "each of --clients needs one of --producers; a read uses one client"
    );
    // If this fails, so does a client that needs more descriptors, with a better message.
    _ = highwater_platform::process::raise_open_files_max();
    let clients = connect_many(&load.servers, load.clients).await?;
    let client = &clients[0];
    prepare_topic(client, load).await?;
    let _idle_clients = connect_many(&load.servers, load.idle_clients).await?;
    let processes = Processes::find(client, &load.broker_pids).await.unwrap_or_else(|error| {
        eprintln!("omitting the brokers' CPU and memory: {error:#}");
        Processes::default()
    });
    let before = processes.sample();
    let own_before = processes::own_cpu_seconds();
    let mut measured = match kind {
        "produce" => produce::run(&clients, load, has_schema).await?,
        "consume" => consume::run(client, load, read_options).await?,
        _ => end_to_end::run(&clients, load).await?,
    };
    measured.client_cpu_seconds = processes::own_cpu_seconds() - own_before;
    let report = Report::new(kind, load, &measured, &before, &processes.sample());
    let text = match load.output {
        Output::Json => serde_json::to_string_pretty(&report)? + "\n",
        Output::Text => report.to_string(),
    };
    print(&text)?;
    if measured.errors > 0 {
        bail!("{} records were not acknowledged: {}", measured.errors, measured.first_error);
    }
    Ok(())
}

fn print(text: &str) -> anyhow::Result<()> {
    std::io::stdout().write_all(text.as_bytes()).context("cannot print the result")
}

/// With `--create`, creates the topic unless it exists.
async fn prepare_topic(client: &Client, load: &Load) -> anyhow::Result<()> {
    let admin = client.admin();
    match admin.get_topic(&load.topic).await {
        Ok(_) => Ok(()),
        Err(error) if error.reason() == reason::UNKNOWN_TOPIC && load.create => {
            let topic = NewTopic::new(&load.topic)
                .partitions(load.partitions)
                .replication_factor(load.replication_factor);
            admin.create_topic(topic).await.context("cannot create the topic")?;
            Ok(())
        }
        Err(error) => Err(error)
            .with_context(|| format!("topic '{}' (use --create to create it)", load.topic)),
    }
}
