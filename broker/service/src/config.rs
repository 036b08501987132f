//! The broker's configuration, merged from defaults, a file, the environment and flags.
//!
//! It validates values and records their origins. It binds no sockets, so a valid configuration can
//! still fail on a port in use.

mod addresses;
mod build_info;
mod credentials;
mod defaults;
mod descriptions;
mod error;
mod exposure;
mod groups;
mod internal_tls;
mod keys;
mod metrics;
mod mirrors;
mod oidc;
mod remote;
mod schedules;
mod schemas;
mod sources;
#[cfg(test)]
mod tests;
mod traces;
mod transactions;
mod warnings;
mod web;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use highwater_wire::batch::BATCH_BYTES_MAX;
use highwater_wire::typed::excerpt;
use litemap::LiteMap;

use crate::cluster::{BalancePolicy, ConfirmationPolicy, NodeConfig, NodeId, WORKERS_MAX};

use addresses::{check_reachable, is_unspecified};
pub use addresses::{is_loopback, split_address};
pub use build_info::BuildInfo;
pub use error::{ConfigError, Origin};
pub use exposure::ANONYMOUS_REMEDIES;
pub use internal_tls::InternalTlsMode;
pub use internal_tls::TlsStage;
pub use mirrors::{MirrorSource, MirrorsSection, SaslMechanism};
pub use oidc::{OidcOptions, OidcSection};
pub use remote::RemoteSection;
pub use schedules::SchedulesSection;
pub use schemas::SchemasSection;
pub use schemas::{COMPATIBILITY_VALUES, SCHEMA_LISTENER};
pub use sources::{Command, CommandLine, ConfigCommand, Flags, Invocation};
pub use transactions::TransactionsSection;
pub use web::{ANY_ORIGIN, WEB_LISTENER};
pub use web::{WebOptions, WebSection};

/// Name of the client listener that always exists.
pub const DEFAULT_LISTENER: &str = "default";

/// The prefix that distinguishes the names of Kafka listeners from those of gRPC listeners.
pub use crate::cluster::KAFKA_PREFIX;
/// The default address of the Kafka listener.
const KAFKA_ADDRESS: &str = "127.0.0.1:9092";

/// `node.*`: the node's identity, data directory and seeds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSection {
    /// The node's id; `None`: the id stored in the data directory, or else one that the cluster
    /// assigns.
    pub id: Option<NodeId>,
    /// The node's rack, or empty. A partition's replicas are spread across racks where possible.
    pub rack: String,
    /// The data directory.
    pub data_dir: PathBuf,
    /// The initial nodes' internal addresses, the same on every node; empty for a single node.
    pub seeds: Vec<String>,
    /// The timeout of a graceful shutdown, in milliseconds.
    pub shutdown_ms_max: u64,
}

/// `listen.*`: the listeners that every node has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenSection {
    /// The bind address of the default client listener.
    pub client: String,
    /// The address advertised to clients; `None`: the bound address.
    pub advertise: Option<String>,
    /// The bind address of the listener for other nodes.
    pub internal: String,
    /// The address advertised to other nodes; `None`: the bound address.
    pub internal_advertise: Option<String>,
    /// The bind address of the health and metrics endpoints.
    pub http: String,
}

/// An entry of `[[listeners]]`: an additional client listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamedListener {
    /// The bind address.
    pub bind: String,
    /// The address advertised to clients; `None`: the bound address.
    pub advertise: Option<String>,
    /// Whether it serves plaintext regardless of `tls.*`.
    pub is_plain: bool,
}

/// `kafka.*`: the Kafka listeners.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaSection {
    /// The bind address; `None` disables the listener. If the default port is in use, the broker
    /// runs without it.
    pub listen: Option<String>,
    /// The address advertised to clients; `None`: the bound address.
    pub advertise: Option<String>,
    /// Further listeners, by name.
    pub listeners: BTreeMap<String, NamedListener>,
    /// Whether a topic is created when a client first asks for it.
    pub auto_create_topics: bool,
    /// How long the first member of an empty group waits for others, in milliseconds.
    pub first_rebalance_ms: u64,
}

/// `auth.*`: authentication and authorization.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthSection {
    /// Whether a cluster that this node bootstraps starts with access control on. Afterwards the
    /// cluster's metadata decides.
    pub is_initially_on: bool,
    /// The path of the admin socket; `None`: `admin.sock` in the data directory.
    pub socket: Option<PathBuf>,
    /// Whether passwords and keys are accepted from other machines over plaintext connections.
    pub takes_plain_secrets: bool,
    /// Whether anonymous clients on other machines are served while authorization is not enforced.
    pub accepts_anonymous: bool,
    /// The identity provider whose tokens are accepted.
    pub oidc: OidcSection,
}

/// `tls.*`: the client listeners. Without a certificate and key, they serve plaintext.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSection {
    /// The server certificate, followed by its intermediates (PEM).
    pub cert_file: Option<PathBuf>,
    /// Its private key (PEM).
    pub key_file: Option<PathBuf>,
    /// The CAs that verify client certificates (PEM); `None`: clients need no certificate.
    pub client_ca_file: Option<PathBuf>,
    /// How often these files and those of `internal_tls` are checked for changes, in milliseconds.
    pub reload_ms: u64,
}

/// `internal_tls.*`: mutual TLS between nodes. Set all three files or none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InternalTlsSection {
    /// The node's certificate, followed by its intermediates (PEM).
    pub cert_file: Option<PathBuf>,
    /// Its private key (PEM).
    pub key_file: Option<PathBuf>,
    /// The CAs that verify other nodes' certificates (PEM).
    pub ca_file: Option<PathBuf>,
}

/// `raft.*`: heartbeat and election timing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftSection {
    /// Raft's clock tick, in milliseconds.
    pub tick_ms: u64,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// Shortest election timeout, in ticks; the actual one is drawn between this and twice this.
    pub election_ticks: u32,
}

/// `cluster.*`: replica moves, leader balancing and replica replacement.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterSection {
    /// The maximum number of partitions whose replicas this node moves concurrently.
    pub moves_max: u32,
    /// The interval of preferred-leader balancing, in milliseconds; 0 disables it.
    pub leader_balance_ms: u64,
    /// Whether an unrepairable replica is replaced automatically once the others are healthy.
    pub replace_damaged: bool,
}

/// `topics.*`: topic defaults and retention checks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicsSection {
    /// The default replication factor, capped at the number of nodes.
    pub default_replication_factor: u32,
    /// The default number of partitions.
    pub default_partitions: u32,
    /// Whether writing to a topic that does not exist creates it.
    pub auto_create: bool,
    /// How often retention looks for segments to delete, in milliseconds.
    pub retention_check_ms: u64,
}

/// `groups.*`: consumer groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupsSection {
    /// The number of partitions with which the internal offsets topic is created.
    pub offsets_partitions: u32,
    /// The replication factor of the offsets topic, capped at the number of nodes.
    pub offsets_replication_factor: u32,
    /// How long committed offsets are kept after the last member has left, in milliseconds.
    pub offsets_retention_ms: Option<u64>,
    /// The default time that a member stays in its group without a heartbeat, in milliseconds.
    pub session_timeout_ms: u32,
    /// The default time that a member may hold partitions without progress, in milliseconds.
    pub progress_timeout_ms: u32,
    /// The maximum number of groups per partition of the offsets topic.
    pub groups: u32,
    /// The maximum number of members per group.
    pub members: u32,
}

/// `storage.*`: reserved disk space, scrubbing and compaction memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageSection {
    /// Disk space reserved for essential writes on a full disk, in bytes; 0 means none.
    pub reserve_bytes: u64,
    /// The rate at which sealed segments are checked for corruption; 0 disables scrubbing.
    pub scrub_bytes_per_s: u64,
    /// Disk space for deleted segment files that are kept for reuse.
    pub spare_bytes: u64,
    /// Memory for the keys of one compaction, in bytes.
    pub compaction_map_bytes: u64,
}

/// `limits.*`: limits on connections, memory, topics and partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitsSection {
    /// Open client connections of this node.
    pub connections: u32,
    /// Open calls on one connection.
    pub streams_per_connection: u32,
    /// Unacknowledged produce bytes on one connection; beyond it the broker stops reading from it.
    pub in_flight_bytes_per_connection: u64,
    /// Unacknowledged produce bytes on this node.
    pub in_flight_bytes: u64,
    /// Partitions on one Subscribe stream.
    pub subscribe_partitions: u32,
    /// Topics in the cluster.
    pub topics: u32,
    /// Partitions in the cluster, regardless of their replication factor.
    pub partitions: u32,
}

/// `metrics.*`: the `/metrics` endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsSection {
    /// The maximum number of topics, and of (group, topic) pairs, that get their own series.
    pub series_max: u32,
}

/// `traces.*`: spans of calls that belong to a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TracesSection {
    /// The OTLP collector; `None` disables tracing.
    pub otlp: Option<String>,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Pretty on a terminal, JSON otherwise.
    Auto,
    /// Human-readable.
    Pretty,
    /// One JSON object per line.
    Json,
}

/// `log.*`: the process's diagnostic log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSection {
    /// The line format.
    pub format: LogFormat,
    /// The minimum level, or `RUST_LOG` directives. `RUST_LOG` itself takes precedence.
    pub level: String,
}

/// Everything that can be configured. [`Config::default`] is a node on the default ports with its
/// data in `./data`.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node and its cluster.
    pub node: NodeSection,
    /// The listeners every node has.
    pub listen: ListenSection,
    /// Further client listeners, by name.
    pub listeners: BTreeMap<String, NamedListener>,
    /// The Kafka listeners.
    pub kafka: KafkaSection,
    /// `kafka.exact_replicas`: whether a Kafka client that requests two replicas gets two instead
    /// of three. Such a partition is unavailable while either of its nodes is down.
    pub kafka_exact_replicas: bool,
    /// The console and the HTTP API.
    pub web: WebSection,
    /// Further settings of the console and the HTTP API.
    pub web_options: WebOptions,
    /// Authentication and authorization.
    pub auth: AuthSection,
    /// Further settings of the identity provider.
    pub oidc: OidcOptions,
    /// TLS for clients.
    pub tls: TlsSection,
    /// TLS between nodes.
    pub internal_tls: InternalTlsSection,
    /// `internal_tls.mode`: whether plaintext is still used between nodes.
    pub internal_tls_mode: InternalTlsMode,
    /// Raft's clock.
    pub raft: RaftSection,
    /// Replica moves, leader balancing and replica replacement.
    pub cluster: ClusterSection,
    /// Topics.
    pub topics: TopicsSection,
    /// Consumer groups.
    pub groups: GroupsSection,
    /// Transactions.
    pub transactions: TransactionsSection,
    /// Scheduled publishing.
    pub schedules: SchedulesSection,
    /// The schema registry.
    pub schemas: SchemasSection,
    /// Limits.
    pub limits: LimitsSection,
    /// `storage.*`: reserved disk space, scrubbing and compaction memory.
    pub storage: StorageSection,
    /// The object store of tiered storage.
    pub remote: RemoteSection,
    /// The sources of mirrors.
    pub mirrors: MirrorsSection,
    /// Metrics.
    pub metrics: MetricsSection,
    /// Traces.
    pub traces: TracesSection,
    /// Log lines.
    pub log: LogSection,
    /// `node.workers`: the threads that drive replicas; `None`: one for every two available cores.
    pub node_workers: Option<usize>,
    /// `node.peers`: the internal addresses, besides the seeds, at which a node looks for its
    /// cluster.
    pub node_peers: Vec<String>,
    /// `node.shutdown_delay_ms`: how long a stopping node reports that it is not ready, and keeps
    /// serving, before it shuts down.
    pub node_shutdown_delay_ms: u64,
    /// `cluster.finalize_after_ms`: how long a completed upgrade can be rolled back.
    pub cluster_finalize_after_ms: u64,
    /// `cluster.replace_after_ms`: how long a node is down before its replicas are rebuilt elsewhere.
    pub cluster_replace_after_ms: u64,
    /// `cluster.balance_check_ms`: the interval between plans.
    pub cluster_balance_check_ms: u64,
    /// `cluster.move_bytes_per_second`: what a node sends, and receives, for new replicas at most.
    pub cluster_move_bytes_per_second: u64,
    /// `metrics.compact`: whether the number of series is independent of the number of partitions.
    pub metrics_compact: bool,
    /// `auth.metadata_age_ms_max`: how long a node that is cut off keeps serving clients.
    pub auth_metadata_age_ms_max: u64,
    /// The build of the program. No key sets it.
    #[doc(hidden)]
    pub build: BuildInfo,
    /// `traces.headers`: sent with every request to the collector.
    pub traces_headers: http::HeaderMap,
    origins: LiteMap<String, Origin>,
}

/// One line of `broker config print`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigLine {
    /// The key.
    pub key: String,
    /// Its value, as it would be written.
    pub value: String,
    /// The source of the value.
    pub origin: Origin,
    /// A description of the accepted values.
    pub values: &'static str,
}

/// The sockets' real addresses, known once they are bound (port 0 is allowed).
#[derive(Clone, Debug)]
pub struct BoundAddresses {
    /// The internal listener.
    pub internal: SocketAddr,
    /// Client listeners, by name.
    pub clients: BTreeMap<String, SocketAddr>,
}

impl Config {
    /// Loads and validates the configuration. Precedence: flags, environment, file, defaults.
    pub fn load(
        flags: &Flags,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        Self::load_from(sources::collect(flags, environment.into_iter().collect())?)
    }

    /// Like [`Self::load`], with every flag of the `broker` program.
    pub fn from_command_line(
        command_line: &CommandLine,
        environment: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigError> {
        Self::load_from(command_line.collect(environment.into_iter().collect())?)
    }

    /// The non-generic part of [`Self::load`], so that it is compiled only once.
    fn load_from(assignments: Vec<sources::Assignment>) -> Result<Self, ConfigError> {
        let mut config = Self::default();
        for assignment in assignments {
            config.assign(assignment)?;
        }
        config.read_properties_files(|path, origin| {
            sources::read_decoded(path, origin, mirrors::decode_properties)
        })?;
        config.validate()?;
        Ok(config)
    }

    /// Returns a configuration for an embedded broker, on ephemeral loopback ports.
    pub fn in_process(data_dir: impl Into<PathBuf>) -> Self {
        let mut config = Self::default();
        let any_port = "127.0.0.1:0";
        config.node.data_dir = data_dir.into();
        config.listen.client = any_port.to_owned();
        config.listen.internal = any_port.to_owned();
        config.listen.http = any_port.to_owned();
        config.kafka.listen = None;
        config.web.listen = None;
        config.schemas.listen = None;
        config
    }

    fn assign(&mut self, assignment: sources::Assignment) -> Result<(), ConfigError> {
        let sources::Assignment { key, value, origin } = assignment;
        if let Some(why) = mirrors::misplaced_property(&key) {
            return Err(ConfigError::Conflict {
                key: excerpt(&key),
                why: format!("{why} ({origin})"),
            });
        }
        // An empty variable counts as unset, unless the key accepts an empty value.
        let is_unset = value.is_empty() && matches!(origin, Origin::Environment(_));
        let outcome = match (keys::find(&key), mirrors::SourceKey::parse(&key)) {
            (Some(known), _) => (known.set)(self, &value),
            (None, Some(_)) if is_unset => return Ok(()),
            (None, Some(source_key)) => source_key.set(&mut self.mirrors, &value),
            (None, None) => match keys::listener_key(&key) {
                Some(_) if is_unset => return Ok(()),
                Some((protocol, name, field)) => {
                    keys::set_listener(self, protocol, name, field, &value)
                }
                None => {
                    let nearest = mirrors::nearest(&key).unwrap_or_else(|| keys::nearest(&key));
                    return Err(ConfigError::UnknownKey { key, place: origin, nearest });
                }
            },
        };
        match outcome {
            Ok(()) => {
                self.origins.insert(key, origin);
                Ok(())
            }
            Err(_) if is_unset => Ok(()),
            // The path may point to the wrong file, so keep its content out of the log.
            Err(_) if is_from_secret_file(&key, &origin) => {
                let values = keys::find(&key).map_or("another value", |known| known.values);
                let value = FILE_CONTENTS_PLACEHOLDER.to_owned();
                let why = format!("the file must contain a valid value for the key: {values}");
                Err(ConfigError::InvalidValue { key, value, place: origin, why })
            }
            Err(why) => {
                let value = traces::without_secrets(&key, value);
                Err(ConfigError::InvalidValue { key, value, place: origin, why })
            }
        }
    }

    /// Formats a value for messages, hiding it if it came from a secret file.
    fn display_value(&self, key: &str, value: &str) -> String {
        match self.origins.get(key).is_some_and(|origin| is_from_secret_file(key, origin)) {
            true => FILE_CONTENTS_PLACEHOLDER.to_owned(),
            false => format!("'{}'", excerpt(value)),
        }
    }

    /// Returns every key with its value and source, in the order of the documentation.
    pub fn lines(&self) -> Vec<ConfigLine> {
        let line = |key: String, value: String, values: &'static str| {
            let origin = self.origins.get(&key).cloned().unwrap_or(Origin::Default);
            ConfigLine { key, value, origin, values }
        };
        let mut lines: Vec<_> = keys::KEYS
            .iter()
            .map(|key| line(key.name.to_owned(), (key.get)(self), key.values))
            .collect();
        let families = [("listeners", &self.listeners), ("kafka.listeners", &self.kafka.listeners)];
        for (family, name, listener) in families.into_iter().flat_map(|(family, listeners)| {
            listeners.iter().map(move |(name, listener)| (family, name, listener))
        }) {
            let bind = format!("{family}.{name}.bind");
            lines.push(line(bind, listener.bind.clone(), keys::ADDRESS_VALUES));
            let advertise = format!("{family}.{name}.advertise");
            let value = keys::show_auto(&listener.advertise);
            lines.push(line(advertise, value, keys::ADVERTISE_VALUES));
            let tls = format!("{family}.{name}.tls");
            lines.push(line(tls, keys::show_tls(listener).to_owned(), keys::LISTENER_TLS_VALUES));
        }
        lines.extend(self.mirrors.lines().map(|(key, value, values)| line(key, value, values)));
        lines
    }

    /// Returns the Kafka listeners in the form of [`Config::client_listeners`], named with
    /// [`KAFKA_PREFIX`].
    pub fn kafka_listeners(&self) -> Vec<(String, String, Option<String>, String)> {
        let default = self.kafka.listen.iter().map(|bind| {
            let name = format!("{KAFKA_PREFIX}{DEFAULT_LISTENER}");
            (name, bind.clone(), self.kafka.advertise.clone(), "kafka.listen".to_owned())
        });
        let named = self.kafka.listeners.iter().map(|(name, listener)| {
            let key = format!("kafka.listeners.{name}.bind");
            let name = format!("{KAFKA_PREFIX}{name}");
            (name, listener.bind.clone(), listener.advertise.clone(), key)
        });
        // Named listeners are bound first, because one of them may use the default port.
        named.chain(default).collect()
    }

    /// Returns whether a listener may be skipped if its port is in use, because its address is only
    /// the default.
    pub fn is_optional_listener(&self, key: &str) -> bool {
        let is_default = match key {
            "kafka.listen" => self.kafka.listen.as_deref() == Some(KAFKA_ADDRESS),
            "web.listen" => self.web.listen.as_deref() == Some(web::WEB_ADDRESS),
            "schemas.listen" => self.schemas.listen.as_deref() == Some(schemas::SCHEMA_ADDRESS),
            _ => false,
        };
        is_default && !self.origins.contains_key(key)
    }

    /// The client listeners in the order they are opened: name, bind address, advertised address,
    /// and the key of the bind address.
    pub fn client_listeners(&self) -> Vec<(String, String, Option<String>, String)> {
        let mut all = vec![(
            DEFAULT_LISTENER.to_owned(),
            self.listen.client.clone(),
            self.listen.advertise.clone(),
            "listen.client".to_owned(),
        )];
        all.extend(self.listeners.iter().map(|(name, listener)| {
            let key = format!("listeners.{name}.bind");
            (name.clone(), listener.bind.clone(), listener.advertise.clone(), key)
        }));
        all
    }

    /// Whether clients of this listener are served in plain text.
    pub fn is_plain(&self, listener: &str) -> bool {
        let found = match listener.strip_prefix(KAFKA_PREFIX) {
            Some(name) => self.kafka.listeners.get(name),
            None => self.listeners.get(listener),
        };
        let is_exempt = found.is_some_and(|listener| listener.is_plain);
        is_exempt || self.tls.cert_file.is_none()
    }

    /// Checks that the values are valid and consistent with each other.
    pub fn validate(&self) -> Result<(), ConfigError> {
        self.validate_addresses()?;
        self.validate_seeds()?;
        self.validate_tls()?;
        self.validate_oidc()?;
        self.mirrors.validate()?;
        self.remote.to_store_config()?;
        let conflict =
            |key: &str, why: String| Err(ConfigError::Conflict { key: key.to_owned(), why });
        if self.node_workers.is_some_and(|workers| !(1..=WORKERS_MAX).contains(&workers)) {
            return conflict("node.workers", format!("must be from 1 to {WORKERS_MAX}"));
        }
        if self.raft.election_ticks <= 2 * self.raft.heartbeat_ticks {
            let minimum = 2 * self.raft.heartbeat_ticks + 1;
            return conflict(
                "raft.election_ticks",
                format!("must be longer than two heartbeat intervals: set at least {minimum}"),
            );
        }
        let batch_bytes_max = BATCH_BYTES_MAX as u64;
        if self.limits.in_flight_bytes_per_connection < batch_bytes_max {
            let why = format!("must hold at least one batch: set {batch_bytes_max} or more");
            return conflict("limits.in_flight_bytes_per_connection", why);
        }
        if self.limits.in_flight_bytes < self.limits.in_flight_bytes_per_connection {
            let why = "must be at least limits.in_flight_bytes_per_connection".to_owned();
            return conflict("limits.in_flight_bytes", why);
        }
        if (1..batch_bytes_max).contains(&self.storage.reserve_bytes) {
            let why = format!("must hold at least one batch: set {batch_bytes_max} or more, or 0");
            return conflict("storage.reserve_bytes", why);
        }
        Ok(())
    }

    fn validate_addresses(&self) -> Result<(), ConfigError> {
        let mut seen: BTreeMap<String, String> = BTreeMap::new();
        for (bind_key, bind, advertise_key, advertise) in self.bindings() {
            let conflict = |key: &str, why| ConfigError::Conflict { key: key.to_owned(), why };
            let (host, port) = split_address(&bind).map_err(|why| {
                conflict(&bind_key, format!("{} {why}", self.display_value(&bind_key, &bind)))
            })?;
            if port != 0
                && !self.is_optional_listener(&bind_key)
                && let Some(other) = seen.insert(bind.clone(), bind_key.clone())
            {
                return Err(conflict(&bind_key, format!("{bind} is already used by {other}")));
            }
            let Some(advertise_key) = advertise_key else { continue };
            match &advertise {
                Some(address) => check_reachable(address).map_err(|why| {
                    let address = self.display_value(&advertise_key, address);
                    conflict(&advertise_key, format!("{address} {why}"))
                })?,
                None if is_unspecified(host) => {
                    let why = format!(
                        "clients cannot connect to {host}, where {bind_key} binds: set the HOST:PORT to advertise"
                    );
                    return Err(conflict(&advertise_key, why));
                }
                None => {}
            }
        }
        Ok(())
    }

    fn validate_seeds(&self) -> Result<(), ConfigError> {
        if self.node.seeds.is_empty() && !self.node_peers.is_empty() {
            let why = "needs node.seeds, which decides who founds a cluster".to_owned();
            return Err(ConfigError::Conflict { key: "node.peers".to_owned(), why });
        }
        self.validate_list("node.seeds".to_owned(), &self.node.seeds)?;
        self.validate_list("node.peers".to_owned(), &self.node_peers)
    }

    fn validate_list(&self, key: String, addresses: &[String]) -> Result<(), ConfigError> {
        for (index, seed) in addresses.iter().enumerate() {
            check_reachable(seed).map_err(|why| ConfigError::Conflict {
                key: key.clone(),
                why: format!("{} {why}", self.display_value(&key, seed)),
            })?;
            if addresses.iter().take(index).any(|earlier| earlier == seed) {
                let why = format!("{} is listed twice", self.display_value(&key, seed));
                return Err(ConfigError::Conflict { key, why });
            }
        }
        Ok(())
    }

    /// Returns (bind key, bind address, advertise key, advertised address) for every listener.
    fn bindings(&self) -> Vec<(String, String, Option<String>, Option<String>)> {
        let mut all = vec![
            (
                "listen.client".to_owned(),
                self.listen.client.clone(),
                Some("listen.advertise".to_owned()),
                self.listen.advertise.clone(),
            ),
            (
                "listen.internal".to_owned(),
                self.listen.internal.clone(),
                Some("listen.internal_advertise".to_owned()),
                self.listen.internal_advertise.clone(),
            ),
            ("listen.http".to_owned(), self.listen.http.clone(), None, None),
        ];
        all.extend(self.listeners.iter().map(|(name, listener)| {
            (
                format!("listeners.{name}.bind"),
                listener.bind.clone(),
                Some(format!("listeners.{name}.advertise")),
                listener.advertise.clone(),
            )
        }));
        all.extend(self.kafka_listeners().into_iter().map(|(_, bind, advertise, key)| {
            let tail = if key == "kafka.listen" { "listen" } else { "bind" };
            let advertise_key = format!("{}advertise", key.trim_end_matches(tail));
            (key, bind, Some(advertise_key), advertise)
        }));
        all.extend(self.web_listener().into_iter().map(|(_, bind, advertise, key)| {
            (key, bind, Some("web.advertise".to_owned()), advertise)
        }));
        all.extend(self.schema_listener().map(|(_, bind, _, key)| (key, bind, None, None)));
        all
    }

    /// Builds the node's configuration with the addresses that were actually bound.
    pub fn to_node_config(&self, bound: &BoundAddresses) -> NodeConfig {
        let advertised = |configured: &Option<String>, bound: &SocketAddr| {
            configured.clone().unwrap_or_else(|| bound.to_string())
        };
        let listeners = self
            .client_listeners()
            .into_iter()
            .chain(self.kafka_listeners())
            .chain(self.web_listener())
            .filter_map(|(name, _, advertise, _)| {
                let address = advertised(&advertise, bound.clients.get(&name)?);
                Some((name, address))
            })
            .collect();
        NodeConfig {
            node_id: self.node.id,
            rack: self.node.rack.clone(),
            moves_max: self.cluster.moves_max,
            leader_balance_ms: self.cluster.leader_balance_ms,
            replace_damaged: self.cluster.replace_damaged,
            data_dir: self.node.data_dir.clone(),
            seeds: self.node.seeds.clone(),
            internal_advertise: advertised(&self.listen.internal_advertise, &bound.internal),
            listeners,
            tick_ms: self.raft.tick_ms,
            heartbeat_ticks: self.raft.heartbeat_ticks,
            election_ticks: self.raft.election_ticks,
            default_replication_factor: self.topics.default_replication_factor,
            topics_max: self.limits.topics,
            partitions_max: self.limits.partitions,
            retention_check_ms: self.topics.retention_check_ms,
            reserve_bytes: self.storage.reserve_bytes,
            scrub_bytes_per_s: self.storage.scrub_bytes_per_s,
            spare_bytes: self.storage.spare_bytes,
            compaction_map_bytes: self.storage.compaction_map_bytes,
            shutdown_ms_max: self.node.shutdown_ms_max,
            auth_is_on: self.auth.is_initially_on,
            needs_authorization: self.needs_authorization(),
            confirmation: self.to_confirmation_policy(),
            balance: self.to_balance_policy(),
            peers: self.node_peers.clone(),
            finalize_after_ms: self.cluster_finalize_after_ms,
            internal_replication_factor: self.groups.offsets_replication_factor,
            workers: self.node_workers,
        }
    }

    /// Whether the internal port is reachable only from this machine.
    pub(crate) fn is_internal_loopback(&self) -> bool {
        split_address(&self.listen.internal).is_ok_and(|(host, _)| is_loopback(host))
    }

    /// Returns the path of the admin socket.
    pub fn admin_socket(&self) -> PathBuf {
        self.auth.socket.clone().unwrap_or_else(|| self.node.data_dir.join("admin.sock"))
    }

    /// Returns the policy for when a node that is cut off stops serving clients.
    pub(crate) fn to_confirmation_policy(&self) -> ConfirmationPolicy {
        let has_internal_tls = self.internal_tls.cert_file.is_some();
        let age_max = Duration::from_millis(self.auth_metadata_age_ms_max);
        ConfirmationPolicy { age_max, has_internal_tls }
    }

    pub(crate) fn to_balance_policy(&self) -> BalancePolicy {
        let election = Duration::from_millis(self.raft.tick_ms) * self.raft.election_ticks;
        BalancePolicy {
            // Nodes that detect failures sooner also trust each other sooner.
            probation: BalancePolicy::PROBATION.min(20 * election),
            replace_after: Duration::from_millis(self.cluster_replace_after_ms),
            check_interval: Duration::from_millis(self.cluster_balance_check_ms),
            move_bytes_per_s: self.cluster_move_bytes_per_second,
        }
    }
}

/// The placeholder that messages show instead of a value read from a secret file.
const FILE_CONTENTS_PLACEHOLDER: &str = "<file contents>";

/// Returns whether the value was read from a file through a `*_FILE` variable, as secrets are.
fn is_from_secret_file(key: &str, origin: &Origin) -> bool {
    matches!(origin, Origin::Environment(name) if name.ends_with(sources::FILE_SUFFIX))
        && !key.ends_with("_file")
}
