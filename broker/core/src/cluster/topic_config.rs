//! Topic configuration: every key with its default, bounds and description.
//!
//! Validation, the replicas, mirrors, the console and the manual all read this one table. The key names
//! deliberately match Kafka's.

mod describe;
mod kafka;
mod rules;
mod tiering;
mod timestamps;

use std::collections::BTreeMap;

use highwater_wire::batch::{Compression, LARGE_RECORD_BYTES_MAX};
use highwater_wire::deletion::RESTORE_MARKER_BASE;
use highwater_wire::quantity::Quantity;
use highwater_wire::typed::{excerpt, suggestion};
use highwater_wire::v1::TopicOption;

pub use self::describe::settings;
pub use self::describe::{Setting, ValueKind};
pub use self::kafka::ACCEPTS_DEAD_LETTERS;
pub use self::rules::{check_combination, check_level, check_replicas};
pub use self::tiering::{TieringConfig, check_tiering};
pub(crate) use self::tiering::{TopicHistory, check_tiering_change};
pub use self::timestamps::TimestampPolicy;
use crate::error::{Argument, BrokerError};

/// A topic configuration key.
#[derive(Debug)]
pub struct TopicKey {
    /// The key's name.
    pub name: &'static str,
    /// Its heading in the console's form.
    pub section: &'static str,
    /// Its label in that form.
    pub label: &'static str,
    /// The broker setting from which Kafka takes its default.
    broker_name: Option<&'static str>,
    /// Whether it decides which records are deleted, so that a mirror must copy even its default.
    pub decides_retention: bool,
    /// The default value, as text.
    pub default_value: &'static str,
    /// Human-readable description of the accepted values.
    pub bounds: &'static str,
    /// A one-sentence description of the key.
    pub description: &'static str,
    kind: Kind,
}

/// How a value is parsed.
#[derive(Debug)]
enum Kind {
    /// A whole number within bounds.
    Number { min: i64, max: i64 },
    /// A fraction from 0 to 1.
    Ratio,
    /// One of a fixed set of words.
    Word(&'static [&'static str]),
    /// `true` or `false`.
    Boolean,
    /// A list of cleanup policies, in the user's order. It may be empty.
    Policies,
    /// `*`, or a list of `PARTITION:NODE` pairs.
    Replicas,
    /// Any text.
    Text,
}

/// The setting that pauses retention and compaction.
pub const CLEANUP_PAUSED: &str = "cleanup.paused";
const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE: &str = "delete";
const COMPACT: &str = "compact";
const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";
const MIN_COMPACTION_LAG: &str = "min.compaction.lag.ms";
const DIRTY_RATIO: &str = "min.cleanable.dirty.ratio";
const COMPRESSION_TYPE: &str = "compression.type";
const SCHEMA_VALIDATION: &str = "schema.validation";
const INT_MAX: i64 = i32::MAX as i64;
/// The value with which Kafka writes "no limit" where -1 is not allowed.
const LONG_MAX: &str = "9223372036854775807";

/// Every key, in the order of the console's form.
pub const TOPIC_KEYS: &[TopicKey] = &[
    TopicKey {
        name: CLEANUP_POLICY,
        section: "Retention",
        label: "Old events",
        broker_name: Some("log.cleanup.policy"),
        decides_retention: true,
        default_value: "delete",
        bounds: "delete, compact or compact,delete (empty to keep every event)",
        description: "What happens to old events: delete drops whole segments by age and size, compact keeps the last event of each key.",
        kind: Kind::Policies,
    },
    TopicKey {
        name: "retention.ms",
        section: "Retention",
        label: "Keep events for",
        broker_name: None,
        decides_retention: true,
        default_value: "604800000",
        bounds: "-1 (no limit) or 0.. (milliseconds)",
        description: "Age at which a partition's segments are deleted.",
        kind: Kind::Number { min: -1, max: i64::MAX },
    },
    TopicKey {
        name: "retention.bytes",
        section: "Retention",
        label: "Size of each partition",
        broker_name: Some("log.retention.bytes"),
        decides_retention: true,
        default_value: "-1",
        bounds: "-1 (no limit) or 0.. (bytes for each partition)",
        description: "Size above which a partition's oldest segments are deleted.",
        // As in Kafka, every negative size means no limit.
        kind: Kind::Number { min: i64::MIN, max: i64::MAX },
    },
    TopicKey {
        name: "max.message.bytes",
        section: "Events",
        label: "Largest event",
        broker_name: Some("message.max.bytes"),
        decides_retention: false,
        default_value: "1048576",
        bounds: "0..20971520 (bytes)",
        description: "Largest event (key, value and headers) before compression; for Kafka clients, the largest batch after compression.",
        kind: Kind::Number { min: 0, max: LARGE_RECORD_BYTES_MAX as i64 },
    },
    TopicKey {
        name: COMPRESSION_TYPE,
        section: "Events",
        label: "Compression",
        broker_name: Some("compression.type"),
        decides_retention: false,
        default_value: "producer",
        bounds: "producer, none, gzip, snappy, lz4, zstd",
        description: "Codec that batches are stored with; producer keeps the publisher's.",
        kind: Kind::Word(&["producer", "none", "gzip", "snappy", "lz4", "zstd"]),
    },
    TopicKey {
        name: SCHEMA_VALIDATION,
        section: "Events",
        label: "Schema validation",
        broker_name: None,
        decides_retention: false,
        default_value: "none",
        bounds: "none, id, record-name or topic-record-name",
        description: "What published values must have: id requires the ID of a schema that is registered under the subject TOPIC-value; record-name and topic-record-name, under RECORD or TOPIC-RECORD.",
        kind: Kind::Word(&["none", "id", "record-name", "topic-record-name"]),
    },
    TopicKey {
        name: timestamps::TYPE,
        section: "Events",
        label: "Timestamps",
        broker_name: Some("log.message.timestamp.type"),
        decides_retention: false,
        default_value: "CreateTime",
        bounds: "CreateTime or LogAppendTime",
        description: "Source of an event's timestamp: CreateTime uses the publisher's clock, LogAppendTime the broker's.",
        kind: Kind::Word(&["CreateTime", timestamps::LOG_APPEND_TIME]),
    },
    TopicKey {
        name: timestamps::BEFORE_MAX,
        section: "Events",
        label: "Oldest timestamp accepted",
        broker_name: Some("log.message.timestamp.before.max.ms"),
        decides_retention: false,
        default_value: LONG_MAX,
        bounds: "0.. (milliseconds)",
        description: "How far an event's timestamp may lie behind the broker's clock.",
        kind: Kind::Number { min: 0, max: i64::MAX },
    },
    TopicKey {
        name: timestamps::AFTER_MAX,
        section: "Events",
        label: "Furthest future timestamp accepted",
        broker_name: Some("log.message.timestamp.after.max.ms"),
        decides_retention: false,
        default_value: LONG_MAX,
        bounds: "0.. (milliseconds)",
        description: "How far an event's timestamp may lie ahead of the broker's clock.",
        kind: Kind::Number { min: 0, max: i64::MAX },
    },
    TopicKey {
        name: MIN_COMPACTION_LAG,
        section: "Compaction",
        label: "Compact no sooner than",
        broker_name: Some("log.cleaner.min.compaction.lag.ms"),
        decides_retention: true,
        default_value: "0",
        bounds: "0.. (milliseconds)",
        description: "Minimum age at which events of a compacted topic may be compacted away.",
        kind: Kind::Number { min: 0, max: i64::MAX },
    },
    TopicKey {
        name: MAX_COMPACTION_LAG,
        section: "Compaction",
        label: "Compact no later than",
        broker_name: Some("log.cleaner.max.compaction.lag.ms"),
        decides_retention: true,
        default_value: LONG_MAX,
        bounds: "1.. (milliseconds)",
        description: "Age at which events of a compacted topic are compacted, however few they are.",
        kind: Kind::Number { min: 1, max: i64::MAX },
    },
    TopicKey {
        name: DIRTY_RATIO,
        section: "Compaction",
        label: "Uncompacted share",
        broker_name: Some("log.cleaner.min.cleanable.ratio"),
        decides_retention: false,
        default_value: "0.5",
        bounds: "0..1",
        description: "Share of a partition's bytes that must be uncompacted before it is compacted again.",
        kind: Kind::Ratio,
    },
    TopicKey {
        name: "delete.retention.ms",
        section: "Compaction",
        label: "Keep tombstones for",
        broker_name: Some("log.cleaner.delete.retention.ms"),
        decides_retention: true,
        default_value: "86400000",
        bounds: "0.. (milliseconds)",
        description: "How long tombstones are kept in compacted topics.",
        kind: Kind::Number { min: 0, max: i64::MAX },
    },
    TopicKey {
        name: "segment.bytes",
        section: "Segments",
        label: "Segment size",
        broker_name: Some("log.segment.bytes"),
        decides_retention: false,
        default_value: "67108864",
        bounds: "1048576..2147483647 (bytes)",
        description: "Size at which a partition starts a new segment; only whole segments are deleted.",
        kind: Kind::Number { min: 1 << 20, max: INT_MAX },
    },
    TopicKey {
        name: "segment.ms",
        section: "Segments",
        label: "Segment age",
        broker_name: None,
        decides_retention: true,
        default_value: "604800000",
        bounds: "1.. (milliseconds)",
        description: "Age at which a partition starts a new segment even if the current one is not full.",
        kind: Kind::Number { min: 1, max: i64::MAX },
    },
];

/// Maximum length of a value, well above that of any valid one.
const VALUE_BYTES_MAX: usize = 64;

/// A topic's parsed configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicConfig {
    /// Age at which segments are deleted, in milliseconds; `None` means never.
    pub retention_ms: Option<u64>,
    /// Partition size above which segments are deleted, in bytes; `None` means no limit.
    pub retention_bytes: Option<u64>,
    /// Size at which a segment is rolled, in bytes.
    pub segment_bytes: u64,
    /// Age at which a segment is rolled, in milliseconds.
    pub segment_ms: u64,
    /// Largest record, in bytes.
    pub record_bytes_max: u32,
    /// The codec of stored batches; `None` keeps the publisher's codec.
    pub compression: Option<Compression>,
    /// Whether only the last record of each key is kept.
    pub compact: bool,
    /// Whether old segments are deleted by age and size.
    pub delete: bool,
    /// How long tombstones are kept in a compacted topic, in milliseconds.
    pub delete_retention_ms: u64,
    /// Minimum age at which records may be compacted, in milliseconds.
    pub min_compaction_lag_ms: u64,
}

impl TopicConfig {
    /// Applies a topic's overrides to the defaults. Invalid values, which a validated topic never
    /// has, are ignored.
    pub fn read(config: &BTreeMap<String, String>) -> Self {
        let word = |name: &str| effective(config, name);
        let number = |name: &str| word(name).parse::<i64>().unwrap_or_default();
        let limit = |name: &str| u64::try_from(number(name)).ok();
        let compression = word(COMPRESSION_TYPE);
        let policies = word(CLEANUP_POLICY);
        Self {
            retention_ms: limit("retention.ms"),
            retention_bytes: limit("retention.bytes"),
            segment_bytes: limit("segment.bytes").unwrap_or_default(),
            segment_ms: limit("segment.ms").unwrap_or_default(),
            record_bytes_max: u32::try_from(number("max.message.bytes")).unwrap_or_default(),
            compression: Compression::ALL.into_iter().find(|codec| codec.name() == compression),
            compact: policies.contains(COMPACT),
            delete: policies.contains(DELETE) && !is_cleanup_paused(config),
            delete_retention_ms: limit("delete.retention.ms").unwrap_or_default(),
            min_compaction_lag_ms: limit(MIN_COMPACTION_LAG).unwrap_or_default(),
        }
    }
}

/// Whether retention and compaction must leave the topic as it is.
pub fn is_cleanup_paused(config: &BTreeMap<String, String>) -> bool {
    config.get(CLEANUP_PAUSED).is_some_and(|value| value == "true")
}

/// Returns `max.compaction.lag.ms`, or `None` if there is no limit.
pub(crate) fn max_compaction_lag_ms(config: &BTreeMap<String, String>) -> Option<i64> {
    effective(config, MAX_COMPACTION_LAG).parse().ok().filter(|lag_ms| *lag_ms < i64::MAX)
}

/// Returns `min.cleanable.dirty.ratio`.
pub(crate) fn dirty_ratio_min(config: &BTreeMap<String, String>) -> f64 {
    effective(config, DIRTY_RATIO).parse().unwrap_or_default()
}

/// The subject in which `schema.validation` requires a value's schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubjectStrategy {
    /// `TOPIC-value`.
    Topic,
    /// The schema's record name.
    Record,
    /// `TOPIC-RECORD`.
    TopicRecord,
}

impl SubjectStrategy {
    /// Returns `None` if the topic does not validate.
    pub fn read(config: &BTreeMap<String, String>) -> Option<Self> {
        match config.get(SCHEMA_VALIDATION)?.as_str() {
            "id" => Some(Self::Topic),
            "record-name" => Some(Self::Record),
            "topic-record-name" => Some(Self::TopicRecord),
            _ => None,
        }
    }
}

/// Returns whether `schema.validation` is on.
pub fn requires_schemas(config: &BTreeMap<String, String>) -> bool {
    SubjectStrategy::read(config).is_some()
}

/// Whether `broker-cli backup restore` has marked the topic as unfinished.
pub fn is_being_restored(config: &BTreeMap<String, String>) -> bool {
    let fingerprint =
        TopicConfig::read(config).min_compaction_lag_ms.checked_sub(RESTORE_MARKER_BASE);
    fingerprint.is_some_and(|it| u32::try_from(it).is_ok())
}

/// Returns a key's stored value, or its default if that is missing or invalid.
fn effective<'a>(config: &'a BTreeMap<String, String>, name: &str) -> &'a str {
    match (config.get(name), find(name)) {
        (Some(text), Some(key)) if key.kind.is_stored_form(text) => text,
        (_, Some(key)) => key.default_value,
        (_, None) => "",
    }
}

impl TopicKey {
    /// The accepted values, if the key takes one of a fixed set of words.
    pub fn words(&self) -> &'static [&'static str] {
        if let Kind::Word(words) = self.kind { words } else { &[] }
    }

    /// Converts user input to the stored form. The error is human-readable.
    fn read(&self, value: &str) -> Result<String, String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!(
                "the value must be at most {VALUE_BYTES_MAX} bytes long, but is {}",
                value.len()
            ));
        }
        self.kind.read(self.name, value).ok_or_else(|| {
            let example = Quantity::of(self.name).example();
            format!("'{}' is not valid; expected {}{example}", excerpt(value), self.bounds)
        })
    }
}

impl Kind {
    /// Whether `value` is valid and in its stored form.
    fn is_stored_form(&self, value: &str) -> bool {
        let number =
            |min, max| value.parse::<i64>().is_ok_and(|number| (min..=max).contains(&number));
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let is_replica =
            |item: &str| item.split_once(':').is_some_and(|(a, b)| is_digits(a) && is_digits(b));
        match *self {
            Self::Number { min, max } => number(min, max),
            Self::Ratio => value.parse::<f64>().is_ok_and(|ratio| (0.0..=1.0).contains(&ratio)),
            Self::Word(accepted) => accepted.contains(&value),
            Self::Boolean => matches!(value, "true" | "false"),
            Self::Policies => {
                matches!(value, DELETE | COMPACT | "compact,delete" | "delete,compact" | "")
            }
            Self::Replicas => matches!(value, "" | "*") || value.split(',').all(is_replica),
            Self::Text => true,
        }
    }

    /// Converts the value of the key `name`, possibly with units or in Kafka's spelling, to the
    /// stored form. Returns `None` if it is invalid.
    fn read(&self, name: &str, value: &str) -> Option<String> {
        let value = value.trim();
        if self.is_stored_form(value) {
            return Some(value.to_owned());
        }
        let number = || Quantity::of(name).read(value);
        let normalized = match *self {
            Self::Number { .. } => number()?.to_string(),
            Self::Word(accepted) => {
                let word = normalize_words(value);
                // Kafka spells this 'uncompressed' for topics and 'none' for producers.
                let is_uncompressed = name == COMPRESSION_TYPE && word == "uncompressed";
                let word = if is_uncompressed { "none" } else { &word };
                (*accepted.iter().find(|known| known.eq_ignore_ascii_case(word))?).to_owned()
            }
            Self::Boolean | Self::Policies | Self::Replicas => normalize_words(value),
            Self::Ratio | Self::Text => return None,
        };
        self.is_stored_form(&normalized).then_some(normalized)
    }
}

/// Normalizes a word or list of words: lowercase, and without spaces, repetitions or the brackets
/// that Kafka prints.
fn normalize_words(value: &str) -> String {
    let value = value.trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase();
    let mut words = Vec::new();
    for word in value.split(',').map(str::trim) {
        if !words.contains(&word) {
            words.push(word);
        }
    }
    words.join(",")
}

/// Returns the error for a key or its value.
fn invalid(name: &str, why: String) -> BrokerError {
    Argument::TopicConfig.error_for(excerpt(name), why)
}

fn find(name: &str) -> Option<&'static TopicKey> {
    TOPIC_KEYS.iter().find(|key| key.name == name)
}

/// Looks up a key. The error lists all keys.
fn find_or_error(name: &str) -> Result<&'static TopicKey, BrokerError> {
    find(name).ok_or_else(|| {
        let mut names: Vec<&str> = TOPIC_KEYS.iter().map(|key| key.name).collect();
        names.sort_unstable();
        let suggestion = suggestion(name, key_names());
        invalid(name, format!("no such key{suggestion}; valid keys are {}", names.join(", ")))
    })
}

/// Checks keys and values before they are proposed.
pub fn check(config: &BTreeMap<String, String>) -> Result<(), BrokerError> {
    let mut config = config.clone();
    check_and_normalize(&mut config)?;
    check_combination(&config)
}

/// Validates each key and value on its own, and converts the value to its stored form.
pub fn check_and_normalize(config: &mut BTreeMap<String, String>) -> Result<(), BrokerError> {
    for (name, value) in config {
        let read = match kafka::find(name) {
            Some(key) => key.read(value),
            None => find_or_error(name)?.read(value),
        };
        *value =
            read.map_err(|why| invalid(name, Quantity::of(name).ambiguity(value).unwrap_or(why)))?;
    }
    Ok(())
}

/// Rejects a change after which a topic's settings would contradict each other.
pub fn check_change(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> Result<(), BrokerError> {
    check_combination(&changed(current, set, unset))
}

/// Returns the configuration after a change.
pub fn changed(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> BTreeMap<String, String> {
    let mut changed = current.clone();
    changed.retain(|name, _| !unset.contains(name));
    changed.extend(set.clone());
    changed
}

/// Describes [`TOPIC_KEYS`] and the keys of tiered storage, sorted by name.
pub fn options() -> Vec<TopicOption> {
    let option = |key: &str, default_value: &str, bounds, description: &str| TopicOption {
        key: key.to_owned(),
        default_value: default_value.to_owned(),
        bounds,
        description: description.to_owned(),
    };
    let own = TOPIC_KEYS.iter();
    let own = own.map(|it| option(it.name, it.default_value, it.bounds.to_owned(), it.description));
    let tiering = tiering::KEYS.into_iter().filter_map(|name| {
        let key = kafka::find(name)?;
        Some(option(name, key.default_value?, key.bounds(), key.description))
    });
    let mut options: Vec<_> = own.chain(tiering).collect();
    options.sort_unstable_by(|a, b| a.key.cmp(&b.key));
    options
}

/// Whether a key concerns replication or tiering. Each cluster has its own values for these, so a
/// mirror does not copy them.
pub fn is_local(name: &str) -> bool {
    name.starts_with("remote.")
        || name.starts_with("local.retention.")
        || name.ends_with(".replication.throttled.replicas")
        || matches!(name, kafka::MIN_INSYNC_REPLICAS | "unclean.leader.election.enable")
}

/// Whether a change leaves all settings that a mirror copies as they are.
pub fn is_local_change(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> bool {
    let changed = changed(current, set, unset);
    set.keys().chain(unset).all(|name| is_local(name) || current.get(name) == changed.get(name))
}

/// Validates the names of keys to reset to their defaults.
pub fn check_names(names: &[String]) -> Result<(), BrokerError> {
    let native = names.iter().filter(|name| kafka::find(name).is_none());
    native.into_iter().try_for_each(|name| find_or_error(name).map(|_| ()))
}

/// Returns every key that a topic can set, including the Kafka-only ones.
pub fn key_names() -> impl Iterator<Item = &'static str> {
    TOPIC_KEYS.iter().map(|key| key.name).chain(kafka::KEYS.iter().map(|key| key.name))
}

/// Returns every key with its value, defaults included.
pub fn complete(config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let defaults = TOPIC_KEYS.iter().map(|key| (key.name.to_owned(), key.default_value.to_owned()));
    let mut all: BTreeMap<String, String> = defaults.collect();
    all.extend(config.iter().map(|(name, value)| (name.clone(), value.clone())));
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, value: &str) -> BTreeMap<String, String> {
        [(name.to_owned(), value.to_owned())].into()
    }

    fn checked(
        mut config: BTreeMap<String, String>,
    ) -> Result<BTreeMap<String, String>, BrokerError> {
        check_and_normalize(&mut config).map(|()| config)
    }

    #[test]
    fn defaults_are_accepted_and_keys_are_sorted() {
        let defaults = complete(&BTreeMap::new());
        assert_eq!(checked(defaults.clone()).unwrap(), defaults);
    }

    #[test]
    fn defaults_match_the_documentation() {
        let week_ms = 7 * 24 * 3_600_000;
        let expected = TopicConfig {
            retention_ms: Some(week_ms),
            retention_bytes: None,
            segment_bytes: 64 << 20,
            segment_ms: week_ms,
            record_bytes_max: 1 << 20,
            compression: None,
            compact: false,
            delete: true,
            delete_retention_ms: 24 * 3_600_000,
            min_compaction_lag_ms: 0,
        };
        assert_eq!(TopicConfig::read(&BTreeMap::new()), expected);
    }

    #[test]
    fn topic_setting_overrides_the_default() {
        let config = TopicConfig::read(&one("retention.ms", "-1"));
        assert_eq!(config.retention_ms, None);
        let config = TopicConfig::read(&one("compression.type", "zstd"));
        assert_eq!(config.compression, Some(Compression::Zstd));
        assert_eq!(complete(&one("segment.ms", "5000"))["segment.ms"], "5000");
    }

    #[test]
    fn unreadable_stored_value_is_treated_as_unset() {
        let config = TopicConfig::read(&one("segment.bytes", "many"));
        assert_eq!(config.segment_bytes, 64 << 20);
    }

    #[test]
    fn unknown_keys_and_invalid_values_are_rejected_with_a_hint() {
        let error = checked(one("retention.hours", "1")).unwrap_err().to_string();
        assert!(error.contains("'retention.hours'") && error.contains("retention.ms"), "{error}");
        for (name, value) in [
            ("retention.ms", "-2"),
            ("segment.ms", "0"),
            ("segment.bytes", "2147483648"),
            ("max.compaction.lag.ms", "0"),
            ("message.timestamp.before.max.ms", "-1"),
            ("min.cleanable.dirty.ratio", "1.5"),
            ("min.cleanable.dirty.ratio", "NaN"),
            ("segment.bytes", "1"),
            ("max.message.bytes", "-1"),
            ("max.message.bytes", "20971521"),
            ("max.message.bytes", "1e3"),
            ("compression.type", "brotli"),
            ("schema.validation", "true"),
            ("schema.validation", "uncompressed"),
            ("cleanup.policy", "compact,archive"),
            ("retention.ms", "7x"),
            ("segment.bytes", "1KiB"),
        ] {
            let error = checked(one(name, value)).unwrap_err().to_string();
            assert!(error.contains(find(name).unwrap().bounds), "{error}");
        }
        assert!(check_names(&["nonsense".to_owned()]).is_err());
        assert!(check_names(&["segment.ms".to_owned()]).is_ok());
    }

    #[test]
    fn values_accept_units_and_kafka_spellings() {
        for (name, value, normalized) in [
            ("retention.ms", "7d", "604800000"),
            ("segment.ms", "50s", "50000"),
            ("segment.bytes", "64MiB", "67108864"),
            ("retention.bytes", "64MB", "64000000"),
            ("retention.bytes", "-1", "-1"),
            ("max.message.bytes", "1048588", "1048588"),
            ("max.message.bytes", "20MiB", "20971520"),
            ("cleanup.policy", "[compact]", "compact"),
            ("cleanup.policy", "DELETE", "delete"),
            ("cleanup.policy", "[delete, compact]", "delete,compact"),
            ("cleanup.policy", "compact,compact", "compact"),
            ("retention.ms", " -1 ", "-1"),
            ("preallocate", "TRUE", "true"),
            ("leader.replication.throttled.replicas", "0:1, 1:2", "0:1,1:2"),
            ("compression.type", "uncompressed", "none"),
            ("message.timestamp.type", "createtime", "CreateTime"),
            // Release 6109f82 accepted leading zeros and stored them unchanged.
            ("retention.ms", "007", "007"),
        ] {
            assert_eq!(checked(one(name, value)).unwrap(), one(name, normalized), "{name}={value}");
        }
    }

    #[test]
    fn kafka_default_topic_settings_are_accepted() {
        // Output of `kafka-configs --describe --all` for a topic without overrides.
        let printed = "cleanup.policy=delete compression.gzip.level=-1 compression.lz4.level=9 \
            compression.type=producer compression.zstd.level=3 delete.retention.ms=86400000 \
            file.delete.delay.ms=60000 flush.messages=9223372036854775807 flush.ms=9223372036854775807 \
            follower.replication.throttled.replicas= index.interval.bytes=4096 \
            leader.replication.throttled.replicas= local.retention.bytes=-2 local.retention.ms=-2 \
            max.compaction.lag.ms=9223372036854775807 max.message.bytes=1048588 \
            message.downconversion.enable=true message.format.version=3.0-IV1 \
            message.timestamp.after.max.ms=9223372036854775807 \
            message.timestamp.before.max.ms=9223372036854775807 \
            message.timestamp.difference.max.ms=9223372036854775807 message.timestamp.type=CreateTime \
            min.cleanable.dirty.ratio=0.5 min.compaction.lag.ms=0 min.insync.replicas=1 preallocate=false \
            remote.log.copy.disable=false remote.log.delete.on.disable=false remote.storage.enable=false \
            retention.bytes=-1 retention.ms=604800000 segment.bytes=1073741824 segment.index.bytes=10485760 \
            segment.jitter.ms=0 segment.ms=604800000 unclean.leader.election.enable=false";
        let pairs = printed.split_whitespace().filter_map(|pair| pair.split_once('='));
        let given: BTreeMap<String, String> =
            pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let normalized = checked(given.clone()).unwrap();
        assert!(normalized.keys().eq(given.keys()), "Kafka-only keys are kept too");
        assert!(
            settings(&normalized, 1)
                .iter()
                .all(|setting| setting.is_set && normalized[&setting.name] == setting.value)
        );
        let defaults = settings(&BTreeMap::new(), 1);
        assert!(
            defaults.iter().all(|setting| !setting.is_set && given.contains_key(&setting.name))
        );
        assert_eq!(TopicConfig::read(&normalized).segment_bytes, 1 << 30);
    }

    #[test]
    fn unsupported_kafka_value_is_rejected_with_a_reason() {
        for (name, value, why) in [
            ("min.insync.replicas", "0", "from 1"),
            ("compression.gzip.level", "0", "1 to 9"),
            ("flush.messages", "often", "from 1"),
            ("follower.replication.throttled.replicas", "all", "PARTITION:NODE"),
            ("unclean.leader.election.enable", "True", "never elected"),
            ("confluent.value.schema.validation", "true", "set schema.validation=id"),
            ("confluent.key.schema.validation", "true", "keys are not validated"),
        ] {
            let error = checked(one(name, value)).unwrap_err().to_string();
            assert!(error.contains(name) && error.contains(why), "{error}");
        }
    }

    #[test]
    fn long_input_is_truncated_in_errors() {
        let long = "x".repeat(20 << 10);
        for config in [one(&long, "1"), one("cleanup.policy", &long)] {
            assert!(checked(config).unwrap_err().to_string().len() < 1_000);
        }
    }

    #[test]
    fn extremes_of_kafka_ranges_are_accepted_and_take_effect() {
        let read = |name, value| TopicConfig::read(&checked(one(name, value)).unwrap());
        assert_eq!(read("retention.ms", "0").retention_ms, Some(0));
        assert_eq!(read("retention.bytes", "0").retention_bytes, Some(0));
        assert_eq!(read("retention.bytes", "-2").retention_bytes, None);
        assert_eq!(read("segment.ms", "1").segment_ms, 1);
        assert_eq!(read("segment.bytes", "2147483647").segment_bytes, (1 << 31) - 1);
        for (policies, expected) in [("delete,compact", (true, true)), ("", (false, false))] {
            let config = read("cleanup.policy", policies);
            assert_eq!((config.compact, config.delete), expected, "{policies}");
        }
    }

    #[test]
    fn change_must_leave_the_compaction_lags_in_order() {
        let (min, max) = (one(MIN_COMPACTION_LAG, "10"), one(MAX_COMPACTION_LAG, "9"));
        let error = check_change(&min, &max, &[]).unwrap_err().to_string();
        assert!(error.contains(MIN_COMPACTION_LAG) && error.contains(MAX_COMPACTION_LAG));
        check_change(&min, &max, &[MIN_COMPACTION_LAG.to_owned()]).unwrap();
        check_change(&min, &one(MAX_COMPACTION_LAG, "10"), &[]).unwrap();
    }
}
