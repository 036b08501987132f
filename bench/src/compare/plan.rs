//! The workloads, and the sides that run each of them.

use std::time::Duration;

use anyhow::ensure;

use super::stock::StockClient::{self, Java, Librdkafka};

/// The names of the sides that the plan and the ratios refer to.
pub(super) mod side {
    pub(crate) const GRPC: &str = "highwater-1 quorum-fsync";
    pub(crate) const LISTENER: &str = "highwater-1 over Kafka's protocol";
    pub(crate) const LISTENER_SLOW: &str = "highwater-1 over Kafka's protocol, slow sync";
    pub(crate) const CLUSTER: &str = "highwater-3 quorum-fsync";
    pub(crate) const CLUSTER_QUORUM: &str = "highwater-3 quorum";
    pub(crate) const CLUSTER_LEADER: &str = "highwater-3 leader";
    pub(crate) const CLUSTER_LISTENER: &str = "highwater-3 over Kafka's protocol";
    pub(crate) const RAM: &str = "highwater-3-ram quorum-fsync";
    pub(crate) const RAM_QUORUM: &str = "highwater-3-ram quorum";
    pub(crate) const RAM_LEADER: &str = "highwater-3-ram leader";
    pub(crate) const BASELINE: &str = "baseline quorum-fsync";
    pub(crate) const BASELINE_SLOW: &str = "baseline over Kafka's protocol, slow sync";
    /// This build, on a node that runs only what the baseline runs. A node's memory depends on its
    /// other topics and on its earlier load.
    pub(crate) const CANDIDATE: &str = "candidate quorum-fsync";
    pub(crate) const KAFKA: &str = "kafka";
    pub(crate) const KAFKA_FLUSH: &str = "kafka flush.messages=1";
    pub(crate) const KAFKA_CLUSTER: &str = "kafka-3";
    pub(crate) const RABBITMQ_STREAM: &str = "rabbitmq-stream";
    pub(crate) const DISK: &str = "limit: write + fdatasync";
    pub(crate) const SHARED_DISK: &str = "limit: write + fdatasync, 3 paced writers";
    pub(crate) const TONIC: &str = "limit: bare tonic";
}

use side::*;

const MAIN: &[&str] = &[GRPC, LISTENER, KAFKA];
const OTHER_BROKERS: &[&str] = &[
    KAFKA_FLUSH,
    "nats-r1",
    "nats-r1-always",
    "nats-r3",
    "nats-r3-always",
    "redis-everysec",
    "redis-always",
    "rabbitmq-quorum",
    RABBITMQ_STREAM,
];
const STOCK: &[&str] = &[LISTENER, KAFKA, LISTENER_SLOW, BASELINE_SLOW];
const KAFKA_CLUSTERS: &[&str] = &[CLUSTER_LISTENER, KAFKA_CLUSTER];
const ACKS_LEVELS: &[&str] =
    &[CLUSTER, CLUSTER_QUORUM, CLUSTER_LEADER, RAM, RAM_QUORUM, RAM_LEADER];

/// The Java producer sends small requests, so the JIT compilers of client and server need longer
/// to finish.
const JAVA_WARM_UP: Duration = Duration::from_secs(4);
/// The three JVMs of a Kafka cluster compete for the cores while they compile.
const CLUSTER_WARM_UP: Duration = Duration::from_secs(15);

/// The load applied to a side.
#[derive(Clone, Debug)]
pub(super) struct Workload {
    pub(super) name: &'static str,
    pub(super) record_bytes: u32,
    pub(super) producers: u32,
    pub(super) partitions: u32,
    /// Records per second; `None` means full speed.
    pub(super) rate: Option<u64>,
    /// Whether to measure reading the records back from the start instead of publishing them.
    pub(super) read: bool,
    /// The client that publishes; `None` means the side's own driver.
    pub(super) client: Option<StockClient>,
    /// The groups of sides that run this workload when there is no `--only`.
    default_sides: &'static [&'static [&'static str]],
}

/// The workloads, from the heaviest writers to the lightest. Retention deletes segments up to 10 s
/// after they were written, which must not disturb the latency workloads.
pub(super) const WORKLOADS: &[Workload] = &[
    publish("publish-1k-1p", 1024, 1, 1).on(&[MAIN]),
    publish("publish-1k-4p", 1024, 4, 1).on(&[
        MAIN,
        KAFKA_CLUSTERS,
        OTHER_BROKERS,
        &[CLUSTER, BASELINE, CANDIDATE, DISK, TONIC],
    ]),
    publish("publish-100b-1p", 100, 1, 1),
    publish("publish-100b-4p", 100, 4, 1).on(&[MAIN]),
    Workload { read: true, ..publish("read-1k", 1024, 4, 1) }.on(&[MAIN, &[RABBITMQ_STREAM]]),
    publish("partitions-100", 1024, 4, 100),
    publish("partitions-1000", 1024, 4, 1000).on(&[MAIN]),
    stock("librdkafka-1k-12part", Librdkafka, 1024, 12),
    stock("librdkafka-1k-1part", Librdkafka, 1024, 1),
    stock("librdkafka-100b-12part", Librdkafka, 100, 12),
    stock("librdkafka-100b-1part", Librdkafka, 100, 1),
    stock("java-1k-12part", Java, 1024, 12),
    stock("java-100b-12part", Java, 100, 12).on(&[STOCK, KAFKA_CLUSTERS]),
    stock("java-1k-1part", Java, 1024, 1).on(&[STOCK, KAFKA_CLUSTERS]),
    stock("java-100b-1part", Java, 100, 1),
    latency("latency-2000", 2_000).on(&[
        MAIN,
        ACKS_LEVELS,
        KAFKA_CLUSTERS,
        OTHER_BROKERS,
        &[DISK, SHARED_DISK],
    ]),
    latency("latency-20000", 20_000),
];

const fn publish(
    name: &'static str,
    record_bytes: u32,
    producers: u32,
    partitions: u32,
) -> Workload {
    Workload {
        name,
        record_bytes,
        producers,
        partitions,
        rate: None,
        read: false,
        client: None,
        default_sides: &[],
    }
}

const fn stock(
    name: &'static str,
    client: StockClient,
    record_bytes: u32,
    partitions: u32,
) -> Workload {
    Workload { client: Some(client), ..publish(name, record_bytes, 1, partitions) }.on(&[STOCK])
}

pub(super) const fn latency(name: &'static str, rate: u64) -> Workload {
    Workload { rate: Some(rate), ..publish(name, 1024, 1, 1) }
}

impl Workload {
    const fn on(self, default_sides: &'static [&'static [&'static str]]) -> Self {
        Self { default_sides, ..self }
    }

    pub(super) fn runs_by_default_on(&self, side: &str) -> bool {
        self.default_sides.iter().any(|group| group.contains(&side))
    }

    /// Returns the duration of the cold round, given that of the measured rounds. Sides that are
    /// compared with each other get the same.
    pub(super) fn cold_round_time(&self, side: &str, time: Duration) -> Duration {
        match self.client {
            Some(Java) if KAFKA_CLUSTERS.contains(&side) => time.max(CLUSTER_WARM_UP),
            Some(Java) => time.max(JAVA_WARM_UP),
            _ => time,
        }
    }
}

/// Applies `--only`. A full name matches exactly, so "latency-2000" excludes "latency-20000".
pub(super) fn select(only: &[String]) -> anyhow::Result<Vec<&'static Workload>> {
    let names: Vec<&str> = WORKLOADS.iter().map(|workload| workload.name).collect();
    let matches = |name: &str, part: &str| {
        if names.contains(&part) { name == part } else { name.contains(part) }
    };
    for part in only {
        let is_known = names.iter().any(|name| matches(name, part));
        ensure!(is_known, "--only {part} matches no workload; choose from {}", names.join(", "));
    }
    let is_selected = |workload: &&Workload| match only {
        [] => !workload.default_sides.is_empty(),
        _ => only.iter().any(|part| matches(workload.name, part)),
    };
    Ok(WORKLOADS.iter().filter(is_selected).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_name_selects_many_workloads_and_full_name_one() {
        let count = |only: &str| select(&[only.to_owned()]).unwrap().len();
        assert_eq!((count("latency"), count("latency-2000"), count("java")), (2, 1, 4));
    }

    #[test]
    fn unknown_name_is_an_error_even_beside_a_known_one() {
        let error = select(&["latency".to_owned(), "nothing".to_owned()]).unwrap_err();
        assert!(error.to_string().starts_with("--only nothing matches no workload"), "{error}");
    }
}
