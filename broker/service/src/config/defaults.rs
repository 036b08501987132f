//! The default of every configuration key.

use std::collections::BTreeMap;
use std::path::PathBuf;

use litemap::LiteMap;

use super::mirrors::MirrorsSection;
use super::remote::RemoteSection;
use super::{
    AuthSection, ClusterSection, Config, GroupsSection, InternalTlsMode, InternalTlsSection,
    KAFKA_ADDRESS, KafkaSection, LimitsSection, ListenSection, LogFormat, LogSection,
    MetricsSection, NodeSection, OidcOptions, OidcSection, RaftSection, SchedulesSection,
    SchemasSection, StorageSection, TlsSection, TopicsSection, TracesSection, TransactionsSection,
    WebOptions, WebSection,
};
use crate::cluster::{BalancePolicy, ConfirmationPolicy, FINALIZE_AFTER_MS};
use crate::metrics::SERIES_MAX;

impl Default for Config {
    fn default() -> Self {
        Self {
            node: NodeSection {
                id: None,
                rack: String::new(),
                data_dir: PathBuf::from("data"),
                seeds: Vec::new(),
                shutdown_ms_max: 10_000,
            },
            listen: ListenSection {
                client: "127.0.0.1:7420".to_owned(),
                advertise: None,
                internal: "127.0.0.1:7421".to_owned(),
                internal_advertise: None,
                http: "127.0.0.1:7422".to_owned(),
            },
            listeners: BTreeMap::new(),
            kafka: KafkaSection {
                listen: Some(KAFKA_ADDRESS.to_owned()),
                advertise: None,
                listeners: BTreeMap::new(),
                auto_create_topics: true,
                first_rebalance_ms: 3_000,
            },
            auth: AuthSection {
                is_initially_on: false,
                socket: None,
                takes_plain_secrets: false,
                accepts_anonymous: false,
                oidc: OidcSection {
                    issuer: None,
                    audience: None,
                    name_claim: "sub".to_owned(),
                    jwks_file: None,
                    ca_file: None,
                },
            },
            oidc: OidcOptions {
                audience_claim: "aud".to_owned(),
                groups_claim: None,
                require_groups_claim: false,
                token_file: None,
            },
            web: WebSection::default(),
            web_options: WebOptions::default(),
            tls: TlsSection {
                cert_file: None,
                key_file: None,
                client_ca_file: None,
                reload_ms: 10_000,
            },
            internal_tls: InternalTlsSection::default(),
            internal_tls_mode: InternalTlsMode::default(),
            raft: RaftSection { tick_ms: 50, heartbeat_ticks: 2, election_ticks: 10 },
            cluster: ClusterSection {
                moves_max: 4,
                leader_balance_ms: 300_000,
                replace_damaged: true,
            },
            topics: TopicsSection {
                default_replication_factor: 3,
                default_partitions: 1,
                auto_create: false,
                retention_check_ms: 10_000,
            },
            groups: GroupsSection {
                offsets_partitions: 16,
                offsets_replication_factor: 3,
                offsets_retention_ms: None,
                session_timeout_ms: super::groups::SESSION_TIMEOUT_MS,
                progress_timeout_ms: 300_000,
                groups: 10_000,
                members: 1_000,
            },
            transactions: TransactionsSection::default(),
            schedules: SchedulesSection::default(),
            schemas: SchemasSection::default(),
            storage: StorageSection {
                reserve_bytes: 16 << 20,
                scrub_bytes_per_s: 4 << 20,
                spare_bytes: 512 << 20,
                compaction_map_bytes: 32 << 20,
            },
            remote: RemoteSection::default(),
            mirrors: MirrorsSection::default(),
            limits: LimitsSection {
                connections: 10_000,
                streams_per_connection: 1_024,
                in_flight_bytes_per_connection: 16 << 20,
                in_flight_bytes: 256 << 20,
                subscribe_partitions: 10_000,
                topics: 10_000,
                partitions: 100_000,
            },
            metrics: MetricsSection { series_max: SERIES_MAX },
            traces: TracesSection::default(),
            log: LogSection { format: LogFormat::Auto, level: "info".to_owned() },
            node_workers: None,
            node_peers: Vec::new(),
            node_shutdown_delay_ms: 0,
            cluster_finalize_after_ms: FINALIZE_AFTER_MS,
            cluster_replace_after_ms: BalancePolicy::REPLACE_AFTER_MS,
            cluster_balance_check_ms: BalancePolicy::CHECK_MS,
            cluster_move_bytes_per_second: BalancePolicy::MOVE_BYTES_PER_S,
            kafka_exact_replicas: false,
            metrics_compact: false,
            auth_metadata_age_ms_max: ConfirmationPolicy::AGE_MS_MAX,
            build: super::BuildInfo::default(),
            traces_headers: http::HeaderMap::new(),
            origins: LiteMap::new(),
        }
    }
}
