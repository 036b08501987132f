//! The Prometheus metrics of one broker. Each `Broker` has its own registry, and passes in
//! per-partition values at scrape time.

mod access;
mod budget;
mod cluster;
mod compact;
mod conditions;
mod fetch_sessions;
mod groups;
mod health;
mod mirrors;
mod names;
mod partitions;
mod plain;
mod process;
mod queues;
mod remote_reads;
mod requests;
mod schedules;
mod schemas;
mod scrape;
mod tiering;
mod transactions;
mod workers;

use std::fmt;

use highwater_storage::DiskSpace;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use access::AccessSeries;
use budget::BudgetSeries;
pub use cluster::{ClusterFigures, Leaderless};
pub use compact::COMPACT_SERIES_MAX;
use compact::OwnSeries;
use conditions::ConditionSeries;
use fetch_sessions::FetchSessionSeries;
pub use groups::GroupGauges;
use groups::GroupSeries;
use health::HealthSeries;
use mirrors::MirrorSeries;
use names::TopicSeries;
pub use names::{GroupLag, SERIES_MAX, TopicTraffic};
pub use partitions::PartitionFigures;
pub use plain::{PLAIN_TYPE, plain};
pub use queues::QueueFigures;
use queues::QueueSeries;
use requests::RequestSeries;
use schedules::ScheduleSeries;
pub use schedules::{ScheduleCounts, ScheduleFigures};
use schemas::SchemaSeries;
pub use schemas::SchemaUsage;
use scrape::scrape_registry;
use tiering::TieringSeries;
pub use transactions::TransactionFigures;
use transactions::TransactionSeries;
use workers::WorkerSeries;
pub(crate) use workers::WriteStage;

/// Prefix of every series.
const PREFIX: &str = "highwater";

/// Returns buckets that double from 50 microseconds to about 26 seconds.
fn latency_buckets() -> impl Iterator<Item = f64> {
    exponential_buckets(0.000_05, 2.0, 20)
}

fn latency_histogram() -> Histogram {
    Histogram::new(latency_buckets())
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeLabels {
    outcome: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabels {
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabels {
    kind: &'static str,
}

/// The commit of a broker that another program embeds.
pub const UNKNOWN_COMMIT: &str = "unknown";

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct VersionLabels {
    version: &'static str,
    commit: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PortLabels {
    port: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PartitionLabels {
    topic: String,
    /// `None` for all partitions of the topic. It is written as an empty value, which Prometheus
    /// treats as no label.
    partition: Option<u32>,
}

impl PartitionLabels {
    fn of(topic: &str, partition: u32) -> Self {
        Self { topic: topic.to_owned(), partition: Some(partition) }
    }

    fn of_topic(topic: &str) -> Self {
        Self { topic: topic.to_owned(), partition: None }
    }
}

/// The state of a local replica at scrape time.
#[derive(Clone, Debug, Default)]
pub struct ReplicaFigures {
    /// The topic's name; `__metadata` for the metadata group.
    pub topic: String,
    /// The partition.
    pub partition: u32,
    /// Whether this replica leads.
    pub is_leader: bool,
    /// The leader epoch.
    pub leader_epoch: u64,
    /// First retained offset.
    pub log_start_offset: u64,
    /// First offset that is not readable yet.
    pub high_watermark: u64,
    /// Next offset to be assigned.
    pub log_end_offset: u64,
    /// Bytes of the log on disk.
    pub size_bytes: u64,
    /// Whether the replica is quarantined.
    pub is_quarantined: bool,
    /// Each follower's node and lag in entries. Only set on the leader.
    pub follower_lag_entries: Vec<(u64, u64)>,
    /// The intended number of replicas, and the number that are in sync. Only set on the leader.
    pub replicas: Option<(usize, usize)>,
}

/// The values that are read at scrape time rather than updated continuously.
#[derive(Clone, Debug, Default)]
pub struct ScrapeFigures {
    /// Whether the node is ready.
    pub ready: bool,
    /// Nodes of the cluster that are alive, as this node sees it.
    pub nodes_alive: u64,
    /// Nodes of the cluster.
    pub nodes: u64,
    /// Instances of services in the registry.
    pub service_instances: usize,
    /// Every replica on this node.
    pub replicas: Vec<ReplicaFigures>,
    /// The free and total space of the data directory's file system, if known.
    pub disk: Option<DiskSpace>,
    /// Whether the disk is full, so that the reserve is in use.
    pub is_disk_full: bool,
    /// The lag of the groups that this node coordinates.
    pub group_lags: Vec<GroupLag>,
}

/// The metrics that are updated as events happen. Cheap to share; all methods take `&self` and may
/// be called from any thread.
pub struct Metrics {
    registry: Registry,
    sync_seconds: Histogram,
    sync_groups: Histogram,
    append_bytes: Counter,
    append_entries: Counter,
    scrub_bytes: Counter,
    scrub_findings: Counter,
    compactions: Counter,
    compaction_read_bytes: Counter,
    compaction_written_bytes: Counter,
    compaction_dropped_records: Counter,
    repairs: Family<OutcomeLabels, Counter>,
    repair_entries: Counter,
    replicas_asleep: Gauge,
    clock_untrusted: Gauge,
    elections_started: Counter,
    leader_changes: Counter,
    raft_messages_sent: Counter,
    raft_sent_bytes: Counter,
    raft_messages_dropped: Counter,
    workers: WorkerSeries,
    requests: RequestSeries,
    produce_batches: Counter,
    produce_records: Counter,
    produce_bytes: Counter,
    produce_failures: Family<ReasonLabels, Counter>,
    produce_in_flight_bytes: Gauge,
    fetch_records: Counter,
    fetch_bytes: Counter,
    fetch_follower_bytes: Counter,
    fetch_filtered_records: Counter,
    streams: Family<KindLabels, Gauge>,
    connections: Gauge,
    connections_refused: Counter,
    handshakes_failed: Counter,
    tls_files_refused: Gauge,
    tls_certificate_expires: Family<PortLabels, Gauge>,
    groups: GroupSeries,
    transactions: TransactionSeries,
    tiering: TieringSeries,
    mirrors: MirrorSeries,
    schedules: ScheduleSeries,
    schemas: SchemaSeries,
    queues: QueueSeries,
    partitions: parking_lot::Mutex<PartitionFigures>,
    access: AccessSeries,
    conditions: ConditionSeries,
    fetch_sessions: FetchSessionSeries,
    budget: BudgetSeries,
    remote_reads: remote_reads::RemoteReadSeries,
    topics: TopicSeries,
    cluster: parking_lot::Mutex<Option<ClusterFigures>>,
    health: HealthSeries,
    /// Set with `metrics.compact`.
    compact: Option<parking_lot::Mutex<OwnSeries>>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Metrics").finish_non_exhaustive()
    }
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the metrics, with all series at zero.
    pub fn new() -> Self {
        Self::with_series_max(SERIES_MAX)
    }

    /// Creates the metrics with a custom limit on per-topic and per-group series.
    pub fn with_series_max(series_max: u32) -> Self {
        Self::for_broker(series_max, false, UNKNOWN_COMMIT)
    }

    /// Creates the metrics of a broker that was built from `commit`. Compact metrics have no series
    /// for single partitions (`metrics.compact`).
    pub fn for_broker(series_max: u32, is_compact: bool, commit: &'static str) -> Self {
        let mut metrics = Self {
            registry: Registry::with_prefix(PREFIX),
            sync_seconds: latency_histogram(),
            sync_groups: Histogram::new(exponential_buckets(1.0, 2.0, 12)),
            append_bytes: Counter::default(),
            scrub_bytes: Counter::default(),
            scrub_findings: Counter::default(),
            compactions: Counter::default(),
            compaction_read_bytes: Counter::default(),
            compaction_written_bytes: Counter::default(),
            compaction_dropped_records: Counter::default(),
            repairs: Family::default(),
            repair_entries: Counter::default(),
            append_entries: Counter::default(),
            replicas_asleep: Gauge::default(),
            clock_untrusted: Gauge::default(),
            elections_started: Counter::default(),
            leader_changes: Counter::default(),
            raft_messages_sent: Counter::default(),
            raft_sent_bytes: Counter::default(),
            raft_messages_dropped: Counter::default(),
            workers: WorkerSeries::default(),
            requests: RequestSeries::new(is_compact),
            produce_batches: Counter::default(),
            produce_records: Counter::default(),
            produce_bytes: Counter::default(),
            produce_failures: Family::default(),
            produce_in_flight_bytes: Gauge::default(),
            fetch_records: Counter::default(),
            fetch_bytes: Counter::default(),
            fetch_follower_bytes: Counter::default(),
            fetch_filtered_records: Counter::default(),
            streams: Family::default(),
            connections: Gauge::default(),
            connections_refused: Counter::default(),
            handshakes_failed: Counter::default(),
            tls_files_refused: Gauge::default(),
            tls_certificate_expires: Family::default(),
            groups: GroupSeries::default(),
            transactions: TransactionSeries::default(),
            tiering: TieringSeries::default(),
            mirrors: MirrorSeries::default(),
            schedules: ScheduleSeries::default(),
            schemas: SchemaSeries::default(),
            queues: QueueSeries::default(),
            partitions: parking_lot::Mutex::default(),
            access: AccessSeries::default(),
            conditions: ConditionSeries::default(),
            fetch_sessions: FetchSessionSeries::default(),
            budget: BudgetSeries::default(),
            remote_reads: remote_reads::RemoteReadSeries::default(),
            topics: TopicSeries::new(series_max),
            cluster: parking_lot::Mutex::default(),
            health: HealthSeries::default(),
            compact: is_compact.then(parking_lot::Mutex::default),
        };
        metrics.register_build(commit);
        metrics.register_log_and_raft();
        metrics.register_requests();
        metrics.groups.register(&mut metrics.registry);
        metrics.transactions.register(&mut metrics.registry);
        metrics.tiering.register(&mut metrics.registry);
        metrics.mirrors.register(&mut metrics.registry);
        metrics.schedules.register(&mut metrics.registry);
        metrics.schemas.register(&mut metrics.registry);
        metrics.queues.register(&mut metrics.registry);
        metrics.access.register(&mut metrics.registry);
        metrics.fetch_sessions.register(&mut metrics.registry);
        metrics.conditions.register(&mut metrics.registry);
        metrics.budget.register(&mut metrics.registry);
        metrics.remote_reads.register(&mut metrics.registry);
        metrics
    }

    fn register_build(&mut self, commit: &'static str) {
        let build = Family::<VersionLabels, Gauge>::default();
        build.get_or_create(&VersionLabels { version: env!("CARGO_PKG_VERSION"), commit }).set(1);
        self.registry.register("build_info", "Version and commit of the broker; always 1", build);
    }

    fn register_log_and_raft(&mut self) {
        let registry = &mut self.registry;
        registry.register(
            "sync_seconds",
            "Duration of one sync, which may cover several replicas",
            self.sync_seconds.clone(),
        );
        registry.register(
            "sync_groups",
            "Replicas made durable by one sync",
            self.sync_groups.clone(),
        );
        registry.register(
            "append_bytes",
            "Bytes appended to logs, as leader and as follower",
            self.append_bytes.clone(),
        );
        registry.register(
            "append_entries",
            "Entries appended to logs",
            self.append_entries.clone(),
        );
        registry.register(
            "scrub_bytes",
            "Bytes of sealed segments reread to detect corruption",
            self.scrub_bytes.clone(),
        );
        registry.register(
            "scrub_findings",
            "Corruptions found by scrubbing",
            self.scrub_findings.clone(),
        );
        registry.register("compactions", "Compactions of partitions", self.compactions.clone());
        registry.register(
            "compaction_read_bytes",
            "Bytes of batches read by compaction",
            self.compaction_read_bytes.clone(),
        );
        registry.register(
            "compaction_written_bytes",
            "Bytes of batches rewritten by compaction",
            self.compaction_written_bytes.clone(),
        );
        registry.register(
            "compaction_dropped_records",
            "Superseded events and expired tombstones removed by compaction",
            self.compaction_dropped_records.clone(),
        );
        registry.register(
            "repairs",
            "Damaged replicas, by `outcome`: `repaired` with entries of other replicas, or \
             `failed`",
            self.repairs.clone(),
        );
        registry.register(
            "repair_entries",
            "Entries fetched for repairs",
            self.repair_entries.clone(),
        );
        registry.register(
            "replicas_asleep",
            "Replicas of idle Raft groups, which neither tick nor send heartbeats",
            self.replicas_asleep.clone(),
        );
        registry.register(
            "clock_doubted",
            "1 while this machine's clock disagrees with the cluster time",
            self.clock_untrusted.clone(),
        );
        registry.register(
            "elections_started",
            "Elections started by replicas on this node",
            self.elections_started.clone(),
        );
        registry.register(
            "leader_changes",
            "Changes of leader seen by replicas on this node",
            self.leader_changes.clone(),
        );
        registry.register(
            "raft_messages_sent",
            "Raft messages queued for other nodes",
            self.raft_messages_sent.clone(),
        );
        registry.register(
            "raft_sent_bytes",
            "Bytes of Raft messages queued for other nodes",
            self.raft_sent_bytes.clone(),
        );
        registry.register(
            "raft_messages_dropped",
            "Raft messages dropped because of a full queue, a broken stream or invalid contents",
            self.raft_messages_dropped.clone(),
        );
        self.workers.register(registry);
    }

    fn register_requests(&mut self) {
        let registry = &mut self.registry;
        self.requests.register(registry);
        registry.register(
            "produce_batches",
            "Batches acknowledged to publishers",
            self.produce_batches.clone(),
        );
        registry.register(
            "produce_records",
            "Events acknowledged to publishers",
            self.produce_records.clone(),
        );
        registry.register(
            "produce_bytes",
            "Bytes of batches acknowledged to publishers",
            self.produce_bytes.clone(),
        );
        registry.register(
            "produce_failures",
            "Batches that failed, by error reason",
            self.produce_failures.clone(),
        );
        registry.register(
            "produce_in_flight_bytes",
            "Bytes of batches that wait for their acknowledgement; bounded by \
             `limits.in_flight_bytes`",
            self.produce_in_flight_bytes.clone(),
        );
        registry.register(
            "fetch_records",
            "Events sent to readers of any protocol, including queues' workers and the console",
            self.fetch_records.clone(),
        );
        registry.register(
            "fetch_bytes",
            "Bytes of events sent to readers",
            self.fetch_bytes.clone(),
        );
        registry.register(
            "fetch_follower_bytes",
            "The part of `highwater_fetch_bytes_total` that this node served as a follower",
            self.fetch_follower_bytes.clone(),
        );
        registry.register(
            "fetch_filtered_records",
            "Events that were not sent because they do not match a gRPC consumer's filter",
            self.fetch_filtered_records.clone(),
        );
        registry.register(
            "streams",
            "Open streams: `produce`, `subscribe`, `group`, `work`, `pubsub`, `metadata`, \
             `registry`, `serve`, `answers`, and over HTTP `events`",
            self.streams.clone(),
        );
        registry.register("connections", "Open client connections", self.connections.clone());
        registry.register(
            "connections_refused",
            "Connections closed because of `limits.connections` or the limit on open files",
            self.connections_refused.clone(),
        );
        registry.register(
            "tls_handshakes_failed",
            "Client and node connections closed because of a failed TLS handshake or an \
             unacceptable certificate",
            self.handshakes_failed.clone(),
        );
        registry.register(
            "tls_files_refused",
            "1 while the TLS files are invalid; the last valid ones stay in use",
            self.tls_files_refused.clone(),
        );
        registry.register(
            "tls_certificate_expires_timestamp_seconds",
            "Expiry of the certificate as Unix time, by `port`: `clients`, `nodes`. Alert two \
             weeks ahead",
            self.tls_certificate_expires.clone(),
        );
    }

    /// Records a sync that made `groups` replicas durable in `seconds`.
    pub fn sync_done(&self, seconds: f64, groups: usize) {
        self.sync_seconds.observe(seconds);
        self.sync_groups.observe(u32::try_from(groups).map_or(f64::MAX, f64::from));
    }

    /// Counts entries appended to a log.
    pub fn append_done(&self, bytes: u64, entries: u64) {
        self.append_bytes.inc_by(bytes);
        self.append_entries.inc_by(entries);
    }

    /// Counts scrubbed bytes and the corruptions found in them.
    pub fn scrubbed(&self, bytes: u64, findings: u64) {
        self.scrub_bytes.inc_by(bytes);
        self.scrub_findings.inc_by(findings);
    }

    /// Records a compaction of a partition.
    pub fn compacted(&self, read_bytes: u64, written_bytes: u64, dropped_records: u64) {
        self.compactions.inc();
        self.compaction_read_bytes.inc_by(read_bytes);
        self.compaction_written_bytes.inc_by(written_bytes);
        self.compaction_dropped_records.inc_by(dropped_records);
    }

    /// Records the outcome of repairing a damaged replica, and the entries fetched for it.
    pub fn repaired(&self, is_repaired: bool, entries: u64) {
        let outcome = if is_repaired { "repaired" } else { "failed" };
        self.repairs.get_or_create(&OutcomeLabels { outcome }).inc();
        self.repair_entries.inc_by(entries);
    }

    /// Sets the number of sleeping replicas.
    pub fn replicas_asleep(&self, now: usize) {
        self.replicas_asleep.set(i64::try_from(now).unwrap_or(i64::MAX));
    }

    /// Sets whether the wall clock is distrusted.
    pub fn set_clock_untrusted(&self, is_untrusted: bool) {
        self.clock_untrusted.set(is_untrusted.into());
    }

    /// Returns whether the wall clock is distrusted.
    pub fn is_clock_untrusted(&self) -> bool {
        self.clock_untrusted.get() != 0
    }

    /// Counts elections started by local replicas.
    pub fn elections_started(&self, n: u64) {
        self.elections_started.inc_by(n);
    }

    /// Counts leader changes observed by local replicas.
    pub fn leader_changes(&self, n: u64) {
        self.leader_changes.inc_by(n);
    }

    /// Counts Raft messages queued for other nodes.
    pub fn raft_messages_sent(&self, n: u64, bytes: u64) {
        self.raft_messages_sent.inc_by(n);
        self.raft_sent_bytes.inc_by(bytes);
    }

    /// Counts dropped Raft messages.
    pub fn raft_messages_dropped(&self, n: u64) {
        self.raft_messages_dropped.inc_by(n);
    }

    /// Counts a batch that was acknowledged to its publisher.
    pub fn produced(&self, records: u64, bytes: u64) {
        self.produce_batches.inc();
        self.produce_records.inc_by(records);
        self.produce_bytes.inc_by(bytes);
    }

    /// Counts a batch that failed.
    pub fn produce_failed(&self, reason: impl Into<&'static str>) {
        let reason = reason.into();
        self.produce_failures.get_or_create(&ReasonLabels { reason }).inc();
    }

    /// Counts a batch's bytes as in flight until the guard is dropped.
    pub fn produce_in_flight(&self, bytes: u64) -> GaugeGuard {
        GaugeGuard::add(&self.produce_in_flight_bytes, i64::try_from(bytes).unwrap_or(i64::MAX))
    }

    /// Counts records sent to a consumer.
    pub fn fetched(&self, records: u64, bytes: u64) {
        self.fetch_records.inc_by(records);
        self.fetch_bytes.inc_by(bytes);
    }

    /// Counts records that a consumer's filter rejected.
    pub fn filtered_out(&self, records: u64) {
        self.fetch_filtered_records.inc_by(records);
    }

    /// Counts fetched bytes that a follower served.
    pub fn fetched_from_follower(&self, bytes: u64) {
        self.fetch_follower_bytes.inc_by(bytes);
    }

    /// Counts a stream as open until the guard is dropped.
    pub fn stream_opened(&self, kind: &'static str) -> GaugeGuard {
        GaugeGuard::add(&self.streams.get_or_create(&KindLabels { kind }), 1)
    }

    /// Counts a client connection as open until the guard is dropped.
    pub fn connection_opened(&self) -> GaugeGuard {
        GaugeGuard::add(&self.connections, 1)
    }

    /// Counts a client connection that was rejected at the connection limit.
    pub fn connection_refused(&self) {
        self.connections_refused.inc();
    }

    /// Counts a failed TLS handshake.
    pub fn handshake_failed(&self) {
        self.handshakes_failed.inc();
    }

    /// Sets whether the TLS files on disk are invalid.
    pub fn set_tls_files_refused(&self, is_refused: bool) {
        self.tls_files_refused.set(i64::from(is_refused));
    }

    /// Sets the expiry of the certificate on `port`, in Unix seconds.
    pub fn set_tls_certificate_expires(&self, port: &'static str, seconds: i64) {
        self.tls_certificate_expires.get_or_create(&PortLabels { port }).set(seconds);
    }

    /// Returns the number of records that this node has sent to readers.
    pub fn fetched_records(&self) -> u64 {
        self.fetch_records.get()
    }

    /// Returns the number of entries that this node has appended to its logs.
    pub fn appended_entries(&self) -> u64 {
        self.append_entries.get()
    }

    /// Renders all series, including those in `figures`, in the OpenMetrics 1.0 text format.
    pub fn render(&self, figures: &ScrapeFigures) -> String {
        let mut text = String::new();
        let own = self.compact.as_ref().map(parking_lot::Mutex::lock);
        let mut scraped = scrape_registry(figures, own.as_deref());
        self.topics.register(&mut scraped, &figures.group_lags, own.as_deref());
        self.transactions.register_figures(&mut scraped, self.topics.series_max);
        self.schedules.register_figures(&mut scraped);
        self.partitions.lock().register(&mut scraped, own.as_deref());
        self.queues.register_figures(&mut scraped, self.topics.series_max, own.as_deref());
        if let Some(cluster) = &*self.cluster.lock() {
            cluster.register(&mut scraped);
        }
        self.health.register(&mut scraped);
        // Writing to a `String` cannot fail. If an encoder rejects a value, return the partial
        // output.
        let outcome = encode_registry(&mut text, &self.registry)
            .and_then(|()| encode_registry(&mut text, &scraped))
            .and_then(|()| encode_registry(&mut text, &process::registry()))
            .and_then(|()| encode_eof(&mut text));
        if let Err(error) = outcome {
            tracing::error!(%error, "metrics could not be rendered in full");
        }
        text
    }
}

/// Subtracts the amount that it added to a gauge when it is dropped.
#[derive(Debug)]
pub struct GaugeGuard {
    gauge: Gauge,
    amount: i64,
}

impl GaugeGuard {
    fn add(gauge: &Gauge, amount: i64) -> Self {
        gauge.inc_by(amount);
        Self { gauge: gauge.clone(), amount }
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.gauge.dec_by(self.amount);
    }
}

fn gauge_value(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn count_gauge(count: usize) -> Gauge {
    let gauge = Gauge::default();
    gauge.set(gauge_value(count as u64));
    gauge
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dropping_a_guard_restores_the_gauge() {
        let metrics = Metrics::new();
        let guard = metrics.produce_in_flight(10);
        assert_eq!(metrics.produce_in_flight_bytes.get(), 10);
        drop(guard);
        assert_eq!(metrics.produce_in_flight_bytes.get(), 0);
    }
}
