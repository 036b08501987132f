//! The table of configuration keys: each key's name, accepted values, parser and formatter.
//!
//! Loading, `config print`, the nearest-key hint and the generated reference all use this table.
//! `defaults` and `sources` supply the values, and `descriptions` explains the keys.

use std::path::PathBuf;

use highwater_wire::quantity::Quantity;
use highwater_wire::typed;
use highwater_wire::v1::CompatibilityLevel;

use super::{Config, InternalTlsMode, LogFormat, NamedListener, remote, schemas, traces, web};
use crate::cluster::WORKERS_MAX;
use crate::net::url::redacted;

/// One key of the configuration.
pub(super) struct Key {
    /// `section.key`.
    pub(super) name: &'static str,
    /// A human-readable description of the accepted values.
    pub(super) values: &'static str,
    /// Parses and stores a value. The error describes what is accepted.
    pub(super) set: fn(&mut Config, &str) -> Result<(), String>,
    /// Formats the value in a form that `set` accepts.
    pub(super) get: fn(&Config) -> String,
}

/// The accepted values of a bind address.
pub(super) const ADDRESS_VALUES: &str = "HOST:PORT; port 0 picks a free port";
/// The accepted values of an advertised address.
pub(super) const ADVERTISE_VALUES: &str = "HOST:PORT, or auto: the bound address";
/// The accepted values of `listeners.NAME.tls`.
pub(super) const LISTENER_TLS_VALUES: &str = "auto (follow the tls.* settings) or off";

macro_rules! number {
    ($name:literal, $($field:ident).+, $range:expr) => {
        Key {
            name: $name,
            values: concat!("a number in ", stringify!($range)),
            set: |config, text| {
                config.$($field).+ = parse_number($name, text, $range)?;
                Ok(())
            },
            get: |config| config.$($field).+.to_string(),
        }
    };
}

macro_rules! switch {
    ($name:literal, $($field:ident).+) => {
        Key {
            name: $name,
            values: "true or false",
            set: |config, text| {
                config.$($field).+ =
                    text.trim().parse().map_err(|_| "expected true or false".to_owned())?;
                Ok(())
            },
            get: |config| config.$($field).+.to_string(),
        }
    };
}

macro_rules! address {
    ($name:literal, $field:ident) => {
        Key {
            name: $name,
            values: ADDRESS_VALUES,
            set: |config, text| {
                config.listen.$field = text.trim().to_owned();
                Ok(())
            },
            get: |config| config.listen.$field.clone(),
        }
    };
}

macro_rules! advertise {
    ($name:literal, $field:ident) => {
        Key {
            name: $name,
            values: ADVERTISE_VALUES,
            set: |config, text| {
                config.listen.$field = parse_auto(text);
                Ok(())
            },
            get: |config| show_auto(&config.listen.$field),
        }
    };
}

macro_rules! file {
    ($name:literal, $($field:ident).+) => {
        file!($name, $($field).+, "a PEM file, or empty")
    };
    ($name:literal, $($field:ident).+, $values:literal) => {
        Key {
            name: $name,
            values: $values,
            set: |config, text| {
                config.$($field).+ = match text.trim() {
                    "" => None,
                    text => Some(parse_path(text)?),
                };
                Ok(())
            },
            get: |config| {
                let path = config.$($field).+.as_deref();
                path.map(|path| path.display().to_string()).unwrap_or_default()
            },
        }
    };
}

/// Every key, in the order of the documentation.
pub(super) const KEYS: &[Key] = &[
    Key {
        name: "node.id",
        values: "auto, or a positive number",
        set: |config, text| {
            config.node.id = match text.trim() {
                "auto" | "" => None,
                number => Some(parse_number("node.id", number, 1..=u64::MAX)?),
            };
            Ok(())
        },
        get: |config| config.node.id.map_or_else(|| "auto".to_owned(), |id| id.to_string()),
    },
    Key {
        name: "node.rack",
        values: "a name of at most 64 letters, digits, '.', '_' and '-', or empty",
        set: |config, text| {
            let text = text.trim();
            let is_legal = crate::cluster::is_legal_in_name;
            if text.len() > 64 || !text.bytes().all(is_legal) {
                return Err("expected at most 64 letters, digits, '.', '_' and '-'".to_owned());
            }
            config.node.rack = text.to_owned();
            Ok(())
        },
        get: |config| config.node.rack.clone(),
    },
    Key {
        name: "node.data_dir",
        values: "a directory",
        set: |config, text| {
            let path = parse_path(text)?;
            if path.is_empty() {
                return Err("expected a directory, for example ./data".to_owned());
            }
            config.node.data_dir = path;
            Ok(())
        },
        get: |config| config.node.data_dir.display().to_string(),
    },
    Key {
        name: "node.peers",
        values: "HOST:PORT,... or a list",
        set: |config, text| {
            config.node_peers = parse_addresses(text);
            Ok(())
        },
        get: |config| config.node_peers.join(","),
    },
    Key {
        name: "node.seeds",
        values: "HOST:PORT,... or a list",
        set: |config, text| {
            config.node.seeds = parse_addresses(text);
            Ok(())
        },
        get: |config| config.node.seeds.join(","),
    },
    Key {
        name: "node.workers",
        values: "auto, or a number from 1 to 64",
        set: |config, text| {
            let parse = |text: String| parse_number("node.workers", &text, 1..=WORKERS_MAX as u64);
            let workers = parse_auto(text).map(parse).transpose();
            config.node_workers = workers.map_err(|why| format!("{why}, or auto"))?;
            Ok(())
        },
        get: |config| show_auto(&config.node_workers.map(|workers| workers.to_string())),
    },
    number!("node.shutdown_delay_ms", node_shutdown_delay_ms, 0..=600_000),
    number!("node.shutdown_ms_max", node.shutdown_ms_max, 0..=600_000),
    address!("listen.client", client),
    advertise!("listen.advertise", advertise),
    address!("listen.internal", internal),
    advertise!("listen.internal_advertise", internal_advertise),
    address!("listen.http", http),
    Key {
        name: "kafka.listen",
        values: "HOST:PORT, or off",
        set: |config, text| {
            config.kafka.listen = parse_listen(text);
            Ok(())
        },
        get: |config| show_listen(&config.kafka.listen),
    },
    Key {
        name: "kafka.advertise",
        values: ADVERTISE_VALUES,
        set: |config, text| {
            config.kafka.advertise = parse_auto(text);
            Ok(())
        },
        get: |config| show_auto(&config.kafka.advertise),
    },
    switch!("kafka.auto_create_topics", kafka.auto_create_topics),
    switch!("kafka.exact_replicas", kafka_exact_replicas),
    number!("kafka.first_rebalance_ms", kafka.first_rebalance_ms, 0..=60_000),
    Key {
        name: "web.listen",
        values: "HOST:PORT, or off",
        set: |config, text| {
            config.web.listen = parse_listen(text);
            Ok(())
        },
        get: |config| show_listen(&config.web.listen),
    },
    Key {
        name: "web.advertise",
        values: ADVERTISE_VALUES,
        set: |config, text| {
            config.web.advertise = parse_auto(text);
            Ok(())
        },
        get: |config| show_auto(&config.web.advertise),
    },
    Key {
        name: "web.hosts",
        values: "names without a port, or empty",
        set: |config, text| {
            config.web.hosts = web::parse_hosts(text)?;
            Ok(())
        },
        get: |config| config.web.hosts.join(","),
    },
    Key {
        name: "web.origins",
        values: "origins such as https://shop.example.org, *, or empty",
        set: |config, text| {
            config.web_options.origins = web::parse_origins(text)?;
            Ok(())
        },
        get: |config| config.web_options.origins.join(","),
    },
    switch!("web.allow_changes", web_options.allow_changes),
    Key {
        name: "schemas.listen",
        values: "HOST:PORT, or off",
        set: |config, text| {
            config.schemas.listen = parse_listen(text);
            Ok(())
        },
        get: |config| show_listen(&config.schemas.listen),
    },
    Key {
        name: "schemas.compatibility",
        values: schemas::COMPATIBILITY_VALUES,
        set: |config, text| {
            config.schemas.compatibility = CompatibilityLevel::from_name(text.trim())
                .ok_or_else(|| format!("expected {}", schemas::COMPATIBILITY_VALUES))?;
            Ok(())
        },
        get: |config| config.schemas.compatibility.name().to_owned(),
    },
    Key {
        name: "auth.initial",
        values: "open or on",
        set: |config, text| {
            config.auth.is_initially_on = parse_choice("open", "on", text)?;
            Ok(())
        },
        get: |config| if config.auth.is_initially_on { "on" } else { "open" }.to_owned(),
    },
    Key {
        name: "auth.anonymous",
        values: "refused or accepted",
        set: |config, text| {
            config.auth.accepts_anonymous = parse_choice("refused", "accepted", text)?;
            Ok(())
        },
        get: |config| if config.auth.accepts_anonymous { "accepted" } else { "refused" }.to_owned(),
    },
    Key {
        name: "auth.plain_secrets",
        values: "refused or accepted",
        set: |config, text| {
            config.auth.takes_plain_secrets = parse_choice("refused", "accepted", text)?;
            Ok(())
        },
        get: |config| {
            if config.auth.takes_plain_secrets { "accepted" } else { "refused" }.to_owned()
        },
    },
    number!("auth.metadata_age_ms_max", auth_metadata_age_ms_max, 1_000..=86_400_000),
    Key {
        name: "auth.socket",
        values: "a path, or auto: admin.sock in the data directory",
        set: |config, text| {
            config.auth.socket = match text.trim() {
                "auto" | "" => None,
                path => Some(parse_path(path)?),
            };
            Ok(())
        },
        get: |config| {
            let path = config.auth.socket.as_deref();
            path.map_or_else(|| "auto".to_owned(), |path| path.display().to_string())
        },
    },
    Key {
        name: "auth.oidc.issuer",
        values: "an https:// address (any text with auth.oidc.jwks_file), or empty",
        set: |config, text| {
            config.auth.oidc.issuer = parse_text(text);
            Ok(())
        },
        get: |config| config.auth.oidc.issuer.clone().unwrap_or_default(),
    },
    Key {
        name: "auth.oidc.audience",
        values: "a name, or empty",
        set: |config, text| {
            config.auth.oidc.audience = parse_text(text);
            Ok(())
        },
        get: |config| config.auth.oidc.audience.clone().unwrap_or_default(),
    },
    Key {
        name: "auth.oidc.audience_claim",
        values: "the name of a claim",
        set: |config, text| {
            let name = parse_text(text).ok_or("expected the name of a claim, for example aud")?;
            config.oidc.audience_claim = name;
            Ok(())
        },
        get: |config| config.oidc.audience_claim.clone(),
    },
    Key {
        name: "auth.oidc.name_claim",
        values: "the name of a claim",
        set: |config, text| {
            let name = parse_text(text).ok_or("expected the name of a claim, for example sub")?;
            config.auth.oidc.name_claim = name;
            Ok(())
        },
        get: |config| config.auth.oidc.name_claim.clone(),
    },
    Key {
        name: "auth.oidc.groups_claim",
        values: "the name of a claim, or empty",
        set: |config, text| {
            config.oidc.groups_claim = parse_text(text);
            Ok(())
        },
        get: |config| config.oidc.groups_claim.clone().unwrap_or_default(),
    },
    switch!("auth.oidc.require_groups_claim", oidc.require_groups_claim),
    file!("auth.oidc.jwks_file", auth.oidc.jwks_file, "a file with a JWKS document, or empty"),
    file!("auth.oidc.ca_file", auth.oidc.ca_file),
    file!("auth.oidc.token_file", oidc.token_file, "a file with a bearer token, or empty"),
    file!("tls.cert_file", tls.cert_file),
    file!("tls.key_file", tls.key_file),
    file!("tls.client_ca_file", tls.client_ca_file),
    number!("tls.reload_ms", tls.reload_ms, 10..=86_400_000),
    file!("internal_tls.cert_file", internal_tls.cert_file),
    file!("internal_tls.key_file", internal_tls.key_file),
    file!("internal_tls.ca_file", internal_tls.ca_file),
    Key {
        name: "internal_tls.mode",
        values: InternalTlsMode::VALUES,
        set: |config, text| {
            config.internal_tls_mode = InternalTlsMode::from_name(text.trim())
                .ok_or_else(|| format!("expected {}", InternalTlsMode::VALUES))?;
            Ok(())
        },
        get: |config| config.internal_tls_mode.name().to_owned(),
    },
    number!("raft.tick_ms", raft.tick_ms, 1..=10_000),
    number!("raft.heartbeat_ticks", raft.heartbeat_ticks, 1..=1_000),
    number!("raft.election_ticks", raft.election_ticks, 3..=10_000),
    number!("cluster.moves_max", cluster.moves_max, 1..=1_000),
    number!("cluster.leader_balance_ms", cluster.leader_balance_ms, 0..=86_400_000),
    number!("cluster.finalize_after_ms", cluster_finalize_after_ms, 0..=3_153_600_000_000),
    number!("cluster.replace_after_ms", cluster_replace_after_ms, 1_000..=3_153_600_000_000),
    number!("cluster.balance_check_ms", cluster_balance_check_ms, 100..=86_400_000),
    number!("cluster.move_bytes_per_second", cluster_move_bytes_per_second, 0..=u64::MAX),
    switch!("cluster.replace_damaged", cluster.replace_damaged),
    number!("topics.default_replication_factor", topics.default_replication_factor, 1..=9),
    number!("topics.default_partitions", topics.default_partitions, 1..=10_000),
    switch!("topics.auto_create", topics.auto_create),
    number!("topics.retention_check_ms", topics.retention_check_ms, 10..=86_400_000),
    number!("groups.offsets_partitions", groups.offsets_partitions, 1..=1_000),
    number!("groups.offsets_replication_factor", groups.offsets_replication_factor, 1..=9),
    Key {
        name: "groups.offsets_retention_ms",
        values: "a number in 1_000..=3_153_600_000_000, or empty",
        set: |config, text| {
            let parse =
                || parse_number("groups.offsets_retention_ms", text, 1_000..=3_153_600_000_000);
            config.groups.offsets_retention_ms =
                (!text.trim().is_empty()).then(parse).transpose()?;
            Ok(())
        },
        get: |config| {
            config.groups.offsets_retention_ms.map(|ms| ms.to_string()).unwrap_or_default()
        },
    },
    number!("groups.session_timeout_ms", groups.session_timeout_ms, 500..=1_800_000),
    number!("groups.progress_timeout_ms", groups.progress_timeout_ms, 1_000..=86_400_000),
    number!("groups.groups", groups.groups, 1..=1_000_000),
    number!("groups.members", groups.members, 1..=10_000),
    number!("schedules.partitions", schedules.partitions, 1..=1_000),
    switch!("schedules.paused", schedules.paused),
    number!("transactions.partitions", transactions.partitions, 1..=1_000),
    number!("transactions.timeout_ms_max", transactions.timeout_ms_max, 1_000..=2_147_483_647),
    number!(
        "transactions.names_retention_ms",
        transactions.names_retention_ms,
        1_000..=3_153_600_000_000
    ),
    number!("storage.reserve_bytes", storage.reserve_bytes, 0..=1_099_511_627_776),
    number!("storage.scrub_bytes_per_s", storage.scrub_bytes_per_s, 0..=u64::MAX),
    number!("storage.spare_bytes", storage.spare_bytes, 0..=1_099_511_627_776),
    number!("storage.compaction_map_bytes", storage.compaction_map_bytes, 64..=1 << 36),
    remote::URL,
    remote::ENDPOINT,
    remote::REGION,
    remote::PATH_STYLE,
    remote::CREDENTIALS,
    remote::ACCESS_KEY_ID,
    remote::SECRET_ACCESS_KEY,
    file!("remote.ca_file", remote.ca_file),
    number!("remote.cache_bytes", remote.cache_bytes, 0..=17_592_186_044_416),
    number!("remote.upload_ms_max", remote.upload_ms_max, 10..=2_592_000_000),
    number!("remote.delete_after_ms", remote.delete_after_ms, 0..=31_536_000_000),
    remote::SCRUB_INTERVAL,
    number!("mirrors.sync_interval_ms", mirrors.sync_interval_ms, 10..=3_600_000),
    number!("limits.connections", limits.connections, 1..=1_000_000),
    number!("limits.streams_per_connection", limits.streams_per_connection, 1..=100_000),
    number!(
        "limits.in_flight_bytes_per_connection",
        limits.in_flight_bytes_per_connection,
        1..=1_073_741_824
    ),
    number!("limits.in_flight_bytes", limits.in_flight_bytes, 1..=1_099_511_627_776),
    number!("limits.subscribe_partitions", limits.subscribe_partitions, 1..=100_000),
    number!("limits.topics", limits.topics, 1..=1_000_000),
    number!("limits.partitions", limits.partitions, 1..=10_000_000),
    switch!("metrics.compact", metrics_compact),
    Key {
        get: |config| config.series_max().to_string(),
        ..number!("metrics.series_max", metrics.series_max, 1..=1_000_000)
    },
    Key {
        name: "traces.otlp",
        values: "an http:// or https:// address, or empty",
        set: |config, text| {
            let address = parse_text(text);
            let is_http_url = |address: &String| {
                let uri = address.parse::<http::Uri>().ok();
                uri.is_some_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
            };
            if !address.as_ref().is_none_or(is_http_url) {
                return Err("expected an address such as http://127.0.0.1:4318".to_owned());
            }
            config.traces.otlp = address;
            Ok(())
        },
        get: |config| config.traces.otlp.as_deref().map(redacted).unwrap_or_default(),
    },
    Key {
        name: "traces.headers",
        values: "NAME=VALUE,... or empty",
        set: |config, text| {
            config.traces_headers = traces::parse_headers(text)?;
            Ok(())
        },
        get: |config| traces::show_headers(&config.traces_headers),
    },
    Key {
        name: "log.format",
        values: "auto, pretty or json",
        set: |config, text| {
            config.log.format = match text.trim() {
                "auto" => LogFormat::Auto,
                "pretty" => LogFormat::Pretty,
                "json" => LogFormat::Json,
                _ => return Err("expected auto, pretty or json".to_owned()),
            };
            Ok(())
        },
        get: |config| {
            match config.log.format {
                LogFormat::Auto => "auto",
                LogFormat::Pretty => "pretty",
                LogFormat::Json => "json",
            }
            .to_owned()
        },
    },
    Key {
        name: "log.level",
        values: "error, warn, info, debug, trace, or RUST_LOG directives",
        set: |config, text| {
            tracing_subscriber::EnvFilter::try_new(text)
                .map_err(|error| format!("is not a level or a filter: {error}"))?;
            config.log.level = text.to_owned();
            Ok(())
        },
        get: |config| config.log.level.clone(),
    },
];

/// Looks up a key by name.
pub(super) fn find(name: &str) -> Option<&'static Key> {
    KEYS.iter().find(|key| key.name == name)
}

/// The protocol of a named listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListenerProtocol {
    Grpc,
    Kafka,
}

/// Splits `[kafka.]listeners.NAME.FIELD` into protocol, name and field, if the field exists.
pub(super) fn listener_key(key: &str) -> Option<(ListenerProtocol, &str, &str)> {
    let (protocol, rest) = match key.strip_prefix("kafka.") {
        Some(rest) => (ListenerProtocol::Kafka, rest),
        None => (ListenerProtocol::Grpc, key),
    };
    let (name, field) = rest.strip_prefix("listeners.")?.split_once('.')?;
    matches!(field, "bind" | "advertise" | "tls").then_some((protocol, name, field))
}

/// Sets one field of a named listener, and creates the listener if necessary.
pub(super) fn set_listener(
    config: &mut Config,
    protocol: ListenerProtocol,
    name: &str,
    field: &str,
    text: &str,
) -> Result<(), String> {
    let legal = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-' || c == '_';
    if name.is_empty() || name.len() > 32 || !name.chars().all(legal) {
        return Err(
            "a listener name must be 1 to 32 characters from a-z, 0-9, '-' and '_'".to_owned()
        );
    }
    if name == super::DEFAULT_LISTENER {
        let key = match protocol {
            ListenerProtocol::Grpc => "listen.client",
            ListenerProtocol::Kafka => "kafka.listen",
        };
        return Err(format!("the default listener is configured with {key}"));
    }
    let listeners = match protocol {
        ListenerProtocol::Grpc => &mut config.listeners,
        ListenerProtocol::Kafka => &mut config.kafka.listeners,
    };
    let listener: &mut NamedListener = listeners.entry(name.to_owned()).or_default();
    match field {
        "bind" => listener.bind = text.trim().to_owned(),
        "tls" => listener.is_plain = parse_plain(text)?,
        _ => listener.advertise = parse_auto(text),
    }
    Ok(())
}

/// Whether a listener's `tls` turns TLS off.
fn parse_plain(text: &str) -> Result<bool, String> {
    match text.trim() {
        "auto" => Ok(false),
        "off" => Ok(true),
        _ => Err(format!("expected {LISTENER_TLS_VALUES}")),
    }
}

/// Formats a listener's TLS setting; the inverse of [`parse_plain`].
pub(super) fn show_tls(listener: &NamedListener) -> &'static str {
    if listener.is_plain { "off" } else { "auto" }
}

/// Returns the known key with the smallest edit distance to `key`.
pub(super) fn nearest(key: &str) -> String {
    let patterns = ["listeners.NAME.bind", "listeners.NAME.advertise", "listeners.NAME.tls"];
    KEYS.iter()
        .map(|known| known.name)
        .chain(patterns)
        .min_by_key(|known| {
            // A correct key in the wrong section counts as a single edit.
            let tail = |name: &str| name.rsplit('.').next().unwrap_or_default().to_owned();
            strsim::levenshtein(key, known).min(1 + strsim::levenshtein(&tail(key), &tail(known)))
        })
        .unwrap_or_default()
        .to_owned()
}

/// Parses a number with optional underscores and a unit that fits the key.
pub(super) fn parse_number<T>(
    key: &str,
    text: &str,
    range: std::ops::RangeInclusive<u64>,
) -> Result<T, String>
where
    T: TryFrom<u64>,
{
    let quantity = Quantity::of(key);
    let number = quantity.read(text).filter(|number| range.contains(number));
    number.and_then(|number| T::try_from(number).ok()).ok_or_else(|| {
        let (min, max, example) = (range.start(), range.end(), quantity.example());
        quantity
            .ambiguity(text)
            .unwrap_or_else(|| format!("expected a number from {min} to {max}{example}"))
    })
}

/// Parses one of two words, and returns whether it is the second.
pub(super) fn parse_choice(first: &str, second: &str, text: &str) -> Result<bool, String> {
    match text.trim() {
        word if word == first => Ok(false),
        word if word == second => Ok(true),
        _ => Err(format!("expected {first} or {second}")),
    }
}

/// Parses optional text; empty text is `None`.
pub(super) fn parse_text(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

pub(super) fn parse_path(text: &str) -> Result<PathBuf, String> {
    let is_scheme = |name: &str| {
        name.starts_with(|c: char| c.is_ascii_alphabetic())
            && name.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
    };
    if typed::value(text).split_once("://").is_some_and(|(scheme, _)| is_scheme(scheme)) {
        return Err("expected a local path, not a URL".to_owned());
    }
    typed::path(text, std::env::var_os("HOME").as_deref())
}

/// Parses the address of a listener that can be `off`.
fn parse_listen(text: &str) -> Option<String> {
    match text.trim() {
        "off" | "" => None,
        address => Some(address.to_owned()),
    }
}

/// Formats an optional bind address; the inverse of [`parse_listen`].
fn show_listen(value: &Option<String>) -> String {
    value.clone().unwrap_or_else(|| "off".to_owned())
}

fn parse_addresses(text: &str) -> Vec<String> {
    let addresses = text.split(',').map(|address| typed::value(address).to_owned());
    addresses.filter(|address| !address.is_empty()).collect()
}

fn parse_auto(text: &str) -> Option<String> {
    match text.trim() {
        "" | "auto" => None,
        address => Some(address.to_owned()),
    }
}

/// Formats an advertised address; the inverse of [`parse_auto`].
pub(super) fn show_auto(value: &Option<String>) -> String {
    value.clone().unwrap_or_else(|| "auto".to_owned())
}
