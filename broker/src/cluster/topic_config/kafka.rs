//! Kafka-only topic settings, accepted so that a topic's configuration can be copied from Kafka.
//!
//! A value is stored without effect if it matches this broker's behavior or only tunes Kafka's
//! internals. Other values are rejected with a reason.

use highwater_proto::typed::excerpt;

use super::ValueKind::{self, Boolean, Double, Int, List, Long};

/// A Kafka-only setting.
#[derive(Debug)]
pub(super) struct KafkaKey {
    name: &'static str,
    kind: ValueKind,
    /// `None` if Kafka has removed the setting.
    default_value: Option<&'static str>,
    accepted: AcceptedValues,
}

#[derive(Debug)]
enum AcceptedValues {
    /// Any value is accepted, because the setting tunes Kafka's internals.
    Anything,
    /// Only these values match this broker's behavior. Others are rejected with the given reason.
    Only(&'static [&'static str], &'static str),
}

/// Maximum length of a value. Replica lists can be long.
const VALUE_BYTES_MAX: usize = 4 << 10;

const DESCRIPTION: &str = "A Kafka setting that is stored for compatibility and has no effect.";
const LONG_MAX: &str = "9223372036854775807";
const NO_TIERED_STORAGE: &str = "tiered storage is not supported";
const NO_TIMESTAMP_LIMITS: &str = "any timestamp is accepted";

const KEYS: &[KafkaKey] = &[
    accept_any("compression.gzip.level", Int, "-1"),
    accept_any("compression.lz4.level", Int, "9"),
    accept_any("compression.zstd.level", Int, "3"),
    accept_any("file.delete.delay.ms", Long, "60000"),
    // Any value is satisfied: every record is fsynced before it is acknowledged.
    accept_any("flush.messages", Long, LONG_MAX),
    accept_any("flush.ms", Long, LONG_MAX),
    accept_any("follower.replication.throttled.replicas", List, ""),
    accept_any("index.interval.bytes", Int, "4096"),
    accept_any("leader.replication.throttled.replicas", List, ""),
    accept_only("local.retention.bytes", Long, &["-2"], NO_TIERED_STORAGE),
    accept_only("local.retention.ms", Long, &["-2"], NO_TIERED_STORAGE),
    accept_only("max.compaction.lag.ms", Long, &[LONG_MAX], "compaction has no deadline"),
    removed_from_kafka(accept_any("message.downconversion.enable", Boolean, "")),
    removed_from_kafka(accept_any("message.format.version", ValueKind::Text, "")),
    accept_only(
        "message.timestamp.after.max.ms",
        Long,
        &[LONG_MAX, "3600000"],
        NO_TIMESTAMP_LIMITS,
    ),
    accept_only("message.timestamp.before.max.ms", Long, &[LONG_MAX], NO_TIMESTAMP_LIMITS),
    removed_from_kafka(accept_only(
        "message.timestamp.difference.max.ms",
        Long,
        &[LONG_MAX],
        NO_TIMESTAMP_LIMITS,
    )),
    accept_any("min.cleanable.dirty.ratio", Double, "0.5"),
    accept_only(
        "min.insync.replicas",
        Int,
        &["1", "2"],
        "an acknowledged record is always on a majority of the replicas (2 of 3, 3 of 5), and this cannot be changed",
    ),
    accept_any("preallocate", Boolean, "false"),
    accept_any("remote.log.copy.disable", Boolean, "false"),
    accept_any("remote.log.delete.on.disable", Boolean, "false"),
    accept_only("remote.storage.enable", Boolean, &["false"], NO_TIERED_STORAGE),
    accept_any("segment.index.bytes", Int, "10485760"),
    accept_any("segment.jitter.ms", Long, "0"),
    accept_only(
        "unclean.leader.election.enable",
        Boolean,
        &["false"],
        "a replica that lacks acknowledged records is never elected leader",
    ),
];

const fn accept_any(name: &'static str, kind: ValueKind, default_value: &'static str) -> KafkaKey {
    KafkaKey { name, kind, default_value: Some(default_value), accepted: AcceptedValues::Anything }
}

/// Builds a setting that accepts only `values`. The first is the default.
const fn accept_only(
    name: &'static str,
    kind: ValueKind,
    values: &'static [&'static str],
    why: &'static str,
) -> KafkaKey {
    KafkaKey {
        name,
        kind,
        default_value: Some(values[0]),
        accepted: AcceptedValues::Only(values, why),
    }
}

/// Marks a setting that Kafka has removed.
const fn removed_from_kafka(key: KafkaKey) -> KafkaKey {
    KafkaKey { default_value: None, ..key }
}

/// Looks up a Kafka-only setting.
pub(super) fn find(name: &str) -> Option<&'static KafkaKey> {
    KEYS.iter().find(|key| key.name == name)
}

/// Returns each setting's name, default, type and description.
pub(super) fn all()
-> impl Iterator<Item = (&'static str, Option<&'static str>, ValueKind, &'static str)> {
    KEYS.iter().map(|key| (key.name, key.default_value, key.kind, DESCRIPTION))
}

impl KafkaKey {
    /// Converts a value to its stored form. The error explains this broker's behavior.
    pub(super) fn read(&self, value: String) -> Result<String, String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("'{}' has more than {VALUE_BYTES_MAX} bytes", excerpt(&value)));
        }
        match self.accepted {
            AcceptedValues::Anything => Ok(value),
            AcceptedValues::Only(values, _) if values.contains(&value.trim()) => {
                Ok(value.trim().to_owned())
            }
            AcceptedValues::Only(_, why) => {
                Err(format!("is a Kafka-only setting: {why}; remove it"))
            }
        }
    }
}
