//! Kafka-only topic settings, accepted so that a topic's configuration can be copied from Kafka, and
//! the settings that are reported only while they are set.
//!
//! Most only tune Kafka's internals, and are stored without effect. A value that asks for behavior
//! that this broker does not have is rejected with a reason.

use highwater_wire::typed::excerpt;

use super::{CLEANUP_PAUSED, INT_MAX, Kind, LONG_MAX, tiering, timestamps};

/// A Kafka-only setting.
#[derive(Debug)]
pub(super) struct KafkaKey {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// `None` if Kafka has removed the setting, or the default depends on the topic.
    pub(super) default_value: Option<&'static str>,
    pub(super) description: &'static str,
    /// A value within the bounds of `kind` that is rejected, with the reason.
    rejected: Option<(&'static str, &'static str)>,
}

pub(super) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
pub(super) const CONFLUENT_KEY_VALIDATION: &str = "confluent.key.schema.validation";
pub(super) const CONFLUENT_VALUE_VALIDATION: &str = "confluent.value.schema.validation";
/// The setting that allows or rejects the dead letters of share groups (KIP-1191).
pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";

/// Maximum length of a value, as in Kafka. Replica lists can be long.
const VALUE_BYTES_MAX: usize = (32 << 10) - 1;

const NO_EFFECT: &str = "A Kafka setting that is stored for compatibility and has no effect.";

pub(super) const KEYS: &[KafkaKey] = &[
    without_default(
        CLEANUP_PAUSED,
        Kind::Boolean,
        "Whether retention and compaction are paused, as after a recovery of the metadata.",
    ),
    KafkaKey {
        rejected: Some(("0", "the level is 1 to 9, or -1 for the default")),
        ..key("compression.gzip.level", Kind::Number { min: -1, max: 9 }, "-1")
    },
    key("compression.lz4.level", Kind::Number { min: 1, max: 17 }, "9"),
    key("compression.zstd.level", Kind::Number { min: -131_072, max: 22 }, "3"),
    KafkaKey {
        rejected: Some(("true", "keys are not validated; schema.validation=id checks values")),
        ..without_default(CONFLUENT_KEY_VALIDATION, Kind::Boolean, NO_EFFECT)
    },
    KafkaKey {
        rejected: Some(("true", "set schema.validation=id instead")),
        ..without_default(CONFLUENT_VALUE_VALIDATION, Kind::Boolean, NO_EFFECT)
    },
    // Reported only if it is set: tools copy whole configurations, and Kafka 4.3 rejects it.
    without_default(
        ACCEPTS_DEAD_LETTERS,
        Kind::Boolean,
        "Whether share groups may write dead letters to the topic.",
    ),
    key("file.delete.delay.ms", long(0), "60000"),
    // Any value is satisfied: the fsync starts as soon as a record is appended.
    key("flush.messages", long(1), LONG_MAX),
    key("flush.ms", long(0), LONG_MAX),
    throttled("follower.replication.throttled.replicas"),
    key("index.interval.bytes", int(0), "4096"),
    throttled("leader.replication.throttled.replicas"),
    KafkaKey {
        description: "Size above which uploaded events leave the disk; -2 means retention.bytes.",
        ..key(tiering::LOCAL_BYTES, long(-2), "-2")
    },
    KafkaKey {
        description: "Age at which uploaded events leave the disk; -2 means retention.ms.",
        ..key(tiering::LOCAL_MS, long(-2), "-2")
    },
    without_default("message.downconversion.enable", Kind::Boolean, NO_EFFECT),
    without_default("message.format.version", Kind::Text, NO_EFFECT),
    without_default(
        timestamps::DIFFERENCE_MAX,
        long(0),
        "Kafka 3's limit on timestamps in both directions; the newer settings take precedence.",
    ),
    without_default(
        MIN_INSYNC_REPLICAS,
        int(1),
        "Replicas that must have an event before it is acknowledged; a majority always does.",
    ),
    key("preallocate", Kind::Boolean, "false"),
    KafkaKey {
        description: "Whether uploads are paused; uploaded events stay readable.",
        ..key(tiering::COPY_DISABLE, Kind::Boolean, "false")
    },
    KafkaKey {
        description: "Whether tiering may be turned off, which deletes remote events.",
        ..key(tiering::DELETE_ON_DISABLE, Kind::Boolean, "false")
    },
    KafkaKey {
        description: "Whether old events move to the remote store.",
        ..key(tiering::ENABLE, Kind::Boolean, "false")
    },
    key("segment.index.bytes", int(4), "10485760"),
    key("segment.jitter.ms", long(0), "0"),
    KafkaKey {
        rejected: Some((
            "true",
            "a replica that lacks acknowledged events is never elected leader",
        )),
        ..key("unclean.leader.election.enable", Kind::Boolean, "false")
    },
];

const fn int(min: i64) -> Kind {
    Kind::Number { min, max: INT_MAX }
}

const fn long(min: i64) -> Kind {
    Kind::Number { min, max: i64::MAX }
}

const fn key(name: &'static str, kind: Kind, default_value: &'static str) -> KafkaKey {
    KafkaKey { default_value: Some(default_value), ..without_default(name, kind, NO_EFFECT) }
}

const fn throttled(name: &'static str) -> KafkaKey {
    let description = "The replicas to which a node's rate limit for reassignments applies.";
    KafkaKey { description, ..key(name, Kind::Replicas, "") }
}

const fn without_default(name: &'static str, kind: Kind, description: &'static str) -> KafkaKey {
    KafkaKey { name, kind, default_value: None, description, rejected: None }
}

/// Looks up a Kafka-only setting.
pub(super) fn find(name: &str) -> Option<&'static KafkaKey> {
    KEYS.iter().find(|key| key.name == name)
}

impl KafkaKey {
    /// Describes the accepted values.
    pub(super) fn bounds(&self) -> String {
        match self.kind {
            Kind::Number { min, max } => format!("a number from {min} to {max}"),
            Kind::Replicas => "*, or PARTITION:NODE pairs separated by commas".to_owned(),
            _ => "true or false".to_owned(),
        }
    }

    /// Converts a value to its stored form. The error is human-readable.
    pub(super) fn read(&self, value: &str) -> Result<String, String> {
        if value.len() > VALUE_BYTES_MAX {
            return Err(format!("'{}' has more than {VALUE_BYTES_MAX} bytes", excerpt(value)));
        }
        let Some(stored) = self.kind.read(self.name, value) else {
            return Err(format!("'{}' is not valid; expected {}", excerpt(value), self.bounds()));
        };
        match self.rejected {
            Some((rejected, why)) if rejected == stored => {
                Err(format!("cannot be {rejected}: {why}"))
            }
            _ => Ok(stored),
        }
    }
}
