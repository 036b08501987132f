//! `bench compare`: measures one server with the load generator that all brokers share.
//!
//! `scripts/measure/compare --sustained` starts the servers, lets them take turns, and reports the results.

mod highwater;
mod kafka;
mod nats;
mod peer;
pub(crate) mod queues;
mod rabbitmq;

use std::time::Duration;

use anyhow::{Context, bail};
use clap::Args;
use serde::Serialize;

use self::highwater::Highwater;
use self::kafka::Kafka;
use self::nats::Nats;
use self::peer::{Driver, Workload};
use crate::durations;
use crate::env::Clock;
use crate::latency::Percentiles;
use crate::processes::Processes;

/// The servers count as idle when together they use less than this fraction of a core.
const IDLE_CORES: f64 = 0.3;
const IDLE_POLL_INTERVAL: Duration = Duration::from_millis(150);
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The settings of `bench compare`.
#[derive(Args, Clone, Debug)]
pub(crate) struct CompareArgs {
    /// A running server, as `SETTING=ADDRESS[,ADDRESS...]@PID[,PID...]`.
    ///
    /// The setting selects the client: highwater, kafka, or a name that starts with nats.
    #[arg(long, value_parser = parse_server)]
    server: Server,
    /// Publish this many events of 1 KiB per second, each when it is due. Default: four producers
    /// publish events of 100 bytes at full speed.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// How long the measurement publishes, in seconds.
    #[arg(long, default_value_t = 3, value_parser = durations::seconds::<u64>(1..=600))]
    seconds: u64,
    /// How long the same load runs before the measurement, in seconds.
    #[arg(long, default_value_t = 3, value_parser = durations::seconds::<u64>(1..=600))]
    warm_up_seconds: u64,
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

#[derive(Serialize)]
struct Measurement {
    records_per_second: f64,
    /// Only at a fixed rate. At full speed, latency reflects the queue length.
    ack_latency_us: Option<Percentiles>,
    server_cpu_seconds_per_million_records: Option<f64>,
    server_memory_bytes: Option<u64>,
}

/// What a server's processes used during a measurement.
struct ServerUsage {
    cpu_seconds: Option<f64>,
    /// The anonymous resident memory of all processes.
    peak_memory_bytes: Option<u64>,
}

/// Returns the measurement as JSON.
pub(crate) async fn run(args: &CompareArgs) -> anyhow::Result<String> {
    let Server { setting, addresses, pids } = &args.server;
    let driver = connect(setting, addresses).await;
    let driver = driver.with_context(|| format!("cannot connect to {setting}"))?;
    let workload = args.rate.map_or(Workload::SMALL_EVENTS, Workload::at_rate);
    let servers = Processes::from_pids(pids);

    wait_until_idle(&servers).await;
    workload.run(&*driver, "warm-up", Duration::from_secs(args.warm_up_seconds)).await?;
    wait_until_idle(&servers).await;
    let measuring = workload.run(&*driver, "measured", Duration::from_secs(args.seconds));
    let (measured, usage) = observe(pids, measuring).await;
    let measured = measured?;

    let per_million = |seconds: f64| seconds * 1e6 / measured.records.max(1) as f64;
    let measurement = Measurement {
        records_per_second: measured.records as f64 / measured.seconds,
        server_cpu_seconds_per_million_records: usage.cpu_seconds.map(per_million),
        server_memory_bytes: usage.peak_memory_bytes,
        ack_latency_us: measured.latency,
    };
    Ok(serde_json::to_string(&measurement)? + "\n")
}

async fn connect(setting: &str, addresses: &[String]) -> anyhow::Result<Box<dyn Driver>> {
    Ok(match setting {
        "highwater" => Box::new(Highwater::connect(&addresses.join(",")).await?),
        "kafka" => Box::new(Kafka { addresses: addresses.to_vec() }),
        _ if setting.starts_with("nats") => {
            Box::new(Nats::connect(addresses, addresses.len()).await?)
        }
        _ => bail!("unknown setting; see --server in the help"),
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

/// Awaits `work`, and returns the CPU time and peak memory of the processes during it.
async fn observe<T>(pids: &[u32], work: impl Future<Output = T>) -> (T, ServerUsage) {
    let processes = Processes::from_pids(pids);
    // `None` if there are no processes, or if one has exited.
    let totals = || {
        let samples = processes.sample();
        let cpu_seconds: f64 = samples.iter().map(|sample| sample.cpu_seconds).sum();
        let memory_bytes: u64 = samples.iter().map(|sample| sample.rss_anonymous_bytes).sum();
        (!samples.is_empty()).then_some((cpu_seconds, memory_bytes))
    };
    let before = totals();
    let mut peak_memory_bytes = None;
    let mut work = std::pin::pin!(work);
    loop {
        let outcome = tokio::time::timeout(MEMORY_POLL_INTERVAL, &mut work).await;
        let now = totals();
        peak_memory_bytes = peak_memory_bytes.max(now.map(|(_, memory_bytes)| memory_bytes));
        if let Ok(outcome) = outcome {
            let cpu_seconds = now.zip(before).map(|((now, _), (before, _))| now - before);
            return (outcome, ServerUsage { cpu_seconds, peak_memory_bytes });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
