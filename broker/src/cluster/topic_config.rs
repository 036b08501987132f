//! Topic configuration: every key with its default, bounds and description.
//!
//! Topic creation, updates, `options` and the replicas all read this one table. The key names
//! deliberately match Kafka's.

mod kafka;

use std::collections::BTreeMap;

use highwater_proto::batch::{Compression, RECORD_BYTES_MAX};
use highwater_proto::quantity::Quantity;
use highwater_proto::typed::excerpt;

use crate::error::{Argument, BrokerError};

/// A topic configuration key.
#[derive(Debug)]
pub struct TopicKey {
    /// The key's name.
    pub name: &'static str,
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
    /// A limit of at least 1. Values above `max` are clamped.
    Limit { max: i64 },
    /// A positive integer, or -1 for no limit.
    NumberOrUnlimited,
    /// One of a fixed set of words. Those in `unsupported` are recognized but not supported yet.
    Word { accepted: &'static [&'static str], unsupported: &'static [&'static str] },
}

const CLEANUP_POLICY: &str = "cleanup.policy";
const DELETE: &str = "delete";
const COMPACT: &str = "compact";
const COMPACT_DELETE: &str = "compact,delete";

/// Every key, sorted by name.
pub const TOPIC_KEYS: &[TopicKey] = &[
    TopicKey {
        name: CLEANUP_POLICY,
        default_value: "delete",
        bounds: "delete, compact or compact,delete (whether it is compacted is fixed when the topic is created)",
        description: "What happens to old records: delete drops whole segments by age and size, compact keeps the last record of each key.",
        kind: Kind::Word { accepted: &[DELETE, COMPACT, COMPACT_DELETE], unsupported: &[] },
    },
    TopicKey {
        name: "compression.type",
        default_value: "producer",
        bounds: "producer, none, gzip, snappy, lz4, zstd",
        description: "Codec that batches are stored with; producer keeps the publisher's.",
        kind: Kind::Word {
            accepted: &["producer", "none", "gzip", "snappy", "lz4", "zstd"],
            unsupported: &[],
        },
    },
    TopicKey {
        name: "delete.retention.ms",
        default_value: "86400000",
        bounds: "0.. (milliseconds)",
        description: "How long tombstones are kept in compacted topics.",
        kind: Kind::Number { min: 0, max: i64::MAX },
    },
    TopicKey {
        name: "max.message.bytes",
        default_value: "1048576",
        bounds: "1..1048576 (bytes; larger values are capped)",
        description: "Largest record: key, value and headers together, before compression.",
        kind: Kind::Limit { max: RECORD_BYTES_MAX as i64 },
    },
    TopicKey {
        name: "message.timestamp.type",
        default_value: "CreateTime",
        bounds: "CreateTime (LogAppendTime is not supported yet)",
        description: "Source of a record's timestamp: CreateTime uses the publisher's clock.",
        kind: Kind::Word { accepted: &["CreateTime"], unsupported: &["LogAppendTime"] },
    },
    TopicKey {
        name: "min.compaction.lag.ms",
        default_value: "0",
        bounds: "0.. (milliseconds)",
        description: "Minimum age at which records of a compacted topic may be compacted away.",
        kind: Kind::Number { min: 0, max: i64::MAX },
    },
    TopicKey {
        name: "retention.bytes",
        default_value: "-1",
        bounds: "-1 (no limit) or 1.. (bytes for each partition)",
        description: "Size above which a partition's oldest segments are deleted.",
        kind: Kind::NumberOrUnlimited,
    },
    TopicKey {
        name: "retention.ms",
        default_value: "604800000",
        bounds: "-1 (no limit) or 1.. (milliseconds)",
        description: "Age at which a partition's segments are deleted.",
        kind: Kind::NumberOrUnlimited,
    },
    TopicKey {
        name: "segment.bytes",
        default_value: "67108864",
        bounds: "1048576..1073741824 (bytes)",
        description: "Size at which a partition starts a new segment; only whole segments are deleted.",
        kind: Kind::Number { min: 1 << 20, max: 1 << 30 },
    },
    TopicKey {
        name: "segment.ms",
        default_value: "604800000",
        bounds: "1000.. (milliseconds)",
        description: "Age at which a partition starts a new segment even if the current one is not full.",
        kind: Kind::Number { min: 1_000, max: i64::MAX },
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
        let word = |name: &str| {
            let key = find(name);
            let stored = config.get(name).map(String::as_str);
            match (stored, key) {
                (Some(text), Some(key)) if key.is_stored_form(text) => text,
                (_, Some(key)) => key.default_value,
                (_, None) => "",
            }
        };
        let number = |name: &str| word(name).parse::<i64>().unwrap_or_default();
        let limit = |name: &str| u64::try_from(number(name)).ok();
        let compression = word("compression.type");
        Self {
            retention_ms: limit("retention.ms"),
            retention_bytes: limit("retention.bytes"),
            segment_bytes: limit("segment.bytes").unwrap_or_default(),
            segment_ms: limit("segment.ms").unwrap_or_default(),
            record_bytes_max: u32::try_from(number("max.message.bytes")).unwrap_or_default(),
            compression: Compression::ALL.into_iter().find(|codec| codec.name() == compression),
            compact: word(CLEANUP_POLICY) != DELETE,
            delete: word(CLEANUP_POLICY) != COMPACT,
            delete_retention_ms: limit("delete.retention.ms").unwrap_or_default(),
            min_compaction_lag_ms: limit("min.compaction.lag.ms").unwrap_or_default(),
        }
    }
}

impl TopicKey {
    /// Whether `value` is valid and in its stored form.
    fn is_stored_form(&self, value: &str) -> bool {
        let number =
            |min, max| value.parse::<i64>().is_ok_and(|number| (min..=max).contains(&number));
        match self.kind {
            Kind::Number { min, max } => number(min, max),
            Kind::Limit { max } => number(1, max),
            Kind::NumberOrUnlimited => number(-1, -1) || number(1, i64::MAX),
            Kind::Word { accepted, .. } => accepted.contains(&value),
        }
    }

    /// Converts user input, possibly with units or in Kafka's spelling, to the stored form. The
    /// error is human-readable.
    fn read(&self, value: &str) -> Result<String, String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!(
                "the value must be at most {VALUE_BYTES_MAX} bytes long, but is {}",
                value.len()
            ));
        }
        if self.is_stored_form(value) {
            return Ok(value.to_owned());
        }
        let normalized = match self.kind {
            Kind::Word { accepted, unsupported } => {
                let word = normalize_word(value);
                if unsupported.iter().any(|unsupported| normalize_word(unsupported) == word) {
                    return Err(format!("'{}' is not supported yet", excerpt(value)));
                }
                let known = accepted.iter().find(|known| known.eq_ignore_ascii_case(&word));
                known.map(|known| (*known).to_owned())
            }
            Kind::Limit { max } => {
                self.number(value).map(|number| number.min(max.unsigned_abs()).to_string())
            }
            Kind::Number { .. } | Kind::NumberOrUnlimited => {
                self.number(value).map(|number| number.to_string())
            }
        };
        normalized.filter(|normalized| self.is_stored_form(normalized)).ok_or_else(|| {
            let example = Quantity::of(self.name).example();
            format!("'{}' is not valid; expected {}{example}", excerpt(value), self.bounds)
        })
    }

    fn number(&self, value: &str) -> Option<u64> {
        Quantity::of(self.name).read(value)
    }
}

/// Normalizes a word or list of words: lowercase, sorted, and without the brackets that Kafka
/// prints.
fn normalize_word(value: &str) -> String {
    let value = value.trim().trim_start_matches('[').trim_end_matches(']').to_ascii_lowercase();
    let mut words: Vec<&str> = value.split(',').map(str::trim).collect();
    words.sort_unstable();
    match words[..] {
        // Kafka spells this 'uncompressed' for topics and 'none' for producers.
        ["uncompressed"] => "none".to_owned(),
        _ => words.join(","),
    }
}

fn find(name: &str) -> Option<&'static TopicKey> {
    TOPIC_KEYS.iter().find(|key| key.name == name)
}

/// Looks up a key. The error lists all keys.
fn find_or_error(name: &str) -> Result<&'static TopicKey, BrokerError> {
    find(name).ok_or_else(|| {
        let names: Vec<&str> = TOPIC_KEYS.iter().map(|key| key.name).collect();
        BrokerError::InvalidArgument {
            field: Argument::TopicConfig.with_value(excerpt(name)),
            why: format!("no such key; valid keys are {}", names.join(", ")),
        }
    })
}

/// Checks keys and values before they are proposed.
pub fn check(config: &BTreeMap<String, String>) -> Result<(), BrokerError> {
    check_and_normalize(&mut config.clone())
}

/// Validates keys and values, and converts each value to its stored form. Kafka-only settings are
/// kept as given, because clients read them back.
pub(crate) fn check_and_normalize(
    config: &mut BTreeMap<String, String>,
) -> Result<(), BrokerError> {
    for (name, value) in std::mem::take(config) {
        let rejected = |why| BrokerError::InvalidArgument {
            field: Argument::TopicConfig.with_value(excerpt(&name)),
            why,
        };
        let value = match kafka::find(&name) {
            Some(key) => key.read(value).map_err(rejected)?,
            None => find_or_error(&name)?.read(&value).map_err(rejected)?,
        };
        config.insert(name, value);
    }
    Ok(())
}

/// Rejects a change that turns compaction on or off: compacted records cannot be restored, and
/// records without keys cannot be compacted. Deletion by age and size may be toggled.
pub fn check_change(
    current: &BTreeMap<String, String>,
    set: &BTreeMap<String, String>,
    unset: &[String],
) -> Result<(), BrokerError> {
    let mut changed = current.clone();
    changed.extend(set.iter().map(|(name, value)| (name.clone(), value.clone())));
    changed.retain(|name, _| !unset.contains(name));
    if TopicConfig::read(current).compact == TopicConfig::read(&changed).compact {
        return Ok(());
    }
    Err(BrokerError::InvalidArgument {
        field: Argument::TopicConfig.with_value(CLEANUP_POLICY),
        why: "is fixed when the topic is created; create another topic".to_owned(),
    })
}

/// Validates the names of keys to reset to their defaults.
pub fn check_names(names: &[String]) -> Result<(), BrokerError> {
    let native = names.iter().filter(|name| kafka::find(name).is_none());
    native.into_iter().try_for_each(|name| find_or_error(name).map(|_| ()))
}

/// Returns every key that a topic can set, including the Kafka-only ones.
pub(crate) fn key_names() -> impl Iterator<Item = &'static str> {
    TOPIC_KEYS.iter().map(|key| key.name).chain(kafka::all().map(|(name, ..)| name))
}

/// Returns every key with its value, defaults included.
pub fn complete(config: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let defaults = TOPIC_KEYS.iter().map(|key| (key.name.to_owned(), key.default_value.to_owned()));
    let mut all: BTreeMap<String, String> = defaults.collect();
    all.extend(config.iter().map(|(name, value)| (name.clone(), value.clone())));
    all
}

/// A setting's type, as reported to Kafka clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueKind {
    Boolean,
    Text,
    Int,
    Long,
    Double,
    List,
}

/// A setting as reported to Kafka clients.
#[derive(Debug)]
pub(crate) struct Setting {
    pub(crate) name: String,
    pub(crate) value: String,
    pub(crate) default_value: &'static str,
    pub(crate) is_set: bool,
    pub(crate) kind: ValueKind,
    pub(crate) description: &'static str,
}

/// Returns a topic's settings for Kafka clients, including the Kafka-only ones, which have no
/// effect.
pub(crate) fn settings(config: &BTreeMap<String, String>) -> Vec<Setting> {
    let own = TOPIC_KEYS.iter().map(|key| {
        let kind = match (key.name, &key.kind) {
            (CLEANUP_POLICY, _) => ValueKind::List,
            (_, Kind::Word { .. }) => ValueKind::Text,
            ("max.message.bytes" | "segment.bytes", _) => ValueKind::Int,
            _ => ValueKind::Long,
        };
        (key.name, Some(key.default_value), kind, key.description)
    });
    let all = own.chain(kafka::all()).filter_map(|(name, default_value, kind, description)| {
        let value = config.get(name);
        Some(Setting {
            name: name.to_owned(),
            value: value.map(String::as_str).or(default_value)?.to_owned(),
            default_value: default_value.unwrap_or_default(),
            is_set: value.is_some(),
            kind,
            description,
        })
    });
    let mut all: Vec<Setting> = all.collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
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
        assert!(TOPIC_KEYS.is_sorted_by_key(|key| key.name));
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
            ("retention.ms", "0"),
            ("retention.bytes", "-2"),
            ("segment.bytes", "1"),
            ("max.message.bytes", "0"),
            ("max.message.bytes", "1e3"),
            ("compression.type", "brotli"),
            ("cleanup.policy", ""),
            ("retention.ms", "7w"),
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
            ("max.message.bytes", "1048588", "1048576"),
            ("cleanup.policy", "[compact]", "compact"),
            ("cleanup.policy", "DELETE", "delete"),
            ("cleanup.policy", "[delete, compact]", "compact,delete"),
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
            settings(&normalized)
                .iter()
                .all(|setting| setting.is_set && normalized[&setting.name] == setting.value)
        );
        let defaults = settings(&BTreeMap::new());
        assert!(
            defaults.iter().all(|setting| !setting.is_set && given.contains_key(&setting.name))
        );
        assert_eq!(TopicConfig::read(&normalized).segment_bytes, 1 << 30);
    }

    #[test]
    fn unsupported_kafka_value_is_rejected_with_a_reason() {
        let kept = one("min.insync.replicas", "2");
        assert_eq!(checked(kept.clone()).unwrap(), kept);
        for (name, value, why) in [
            ("min.insync.replicas", "3", "majority"),
            ("unclean.leader.election.enable", "true", "never elected"),
            ("remote.storage.enable", "true", "tiered storage"),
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
    fn cleanup_policy_is_fixed_at_creation() {
        let (plain, compacted) = (BTreeMap::new(), one("cleanup.policy", "compact"));
        assert!(TopicConfig::read(&compacted).compact);
        check_change(&compacted, &one("delete.retention.ms", "5"), &[]).unwrap();
        check_change(&compacted, &compacted, &[]).unwrap();
        check_change(&plain, &one("cleanup.policy", "delete"), &[]).unwrap();
        let both = one("cleanup.policy", "compact,delete");
        check_change(&compacted, &both, &[]).unwrap();
        check_change(&both, &compacted, &[]).unwrap();
        check_change(&plain, &both, &[]).unwrap_err();
        let unset = ["cleanup.policy".to_owned()];
        let delete = one("cleanup.policy", "delete");
        for rejected in [
            check_change(&plain, &compacted, &[]),
            check_change(&compacted, &delete, &[]),
            check_change(&compacted, &plain, &unset),
        ] {
            assert!(rejected.unwrap_err().to_string().contains("create another topic"));
        }
    }

    #[test]
    fn log_append_time_is_rejected_as_not_supported_yet() {
        let error = checked(one("message.timestamp.type", "LogAppendTime")).unwrap_err();
        assert!(error.to_string().contains("not supported yet"), "{error}");
    }
}
