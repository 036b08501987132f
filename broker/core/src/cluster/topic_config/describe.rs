//! A topic's settings with the types, spellings and broker-level names that Kafka reports.

use std::collections::BTreeMap;

use super::{COMPRESSION_TYPE, INT_MAX, Kind, SCHEMA_VALIDATION, TOPIC_KEYS, kafka, rules};

/// A setting's type, as reported to Kafka clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    Boolean,
    Text,
    Short,
    Int,
    Long,
    Double,
    List,
}

/// A setting as reported to Kafka clients.
#[derive(Debug)]
pub struct Setting {
    pub name: String,
    pub value: String,
    /// The broker setting that holds the default, with its value.
    pub default: Option<(&'static str, String)>,
    /// Whether the topic, or the broker's configuration, overrides the default.
    pub is_set: bool,
    pub kind: ValueKind,
    pub description: &'static str,
}

/// The default of `max.message.bytes` as it applies to Kafka clients: 1 MiB, and the 12 bytes that
/// precede a batch's contents.
const KAFKA_BATCH_BYTES_DEFAULT: &str = "1048588";

/// Kafka-only settings, each with the broker setting from which Kafka takes its default.
const BROKER_NAMES: &[(&str, &str)] = &[
    ("compression.gzip.level", "compression.gzip.level"),
    ("compression.lz4.level", "compression.lz4.level"),
    ("compression.zstd.level", "compression.zstd.level"),
    ("file.delete.delay.ms", "log.segment.delete.delay.ms"),
    ("flush.messages", "log.flush.interval.messages"),
    ("index.interval.bytes", "log.index.interval.bytes"),
    ("local.retention.bytes", "log.local.retention.bytes"),
    ("local.retention.ms", "log.local.retention.ms"),
    ("min.insync.replicas", "min.insync.replicas"),
    ("preallocate", "log.preallocate"),
    ("segment.index.bytes", "log.index.size.max.bytes"),
    ("unclean.leader.election.enable", "unclean.leader.election.enable"),
];

/// Returns the settings of a topic with `replicas` replicas, sorted by name. They include the
/// Kafka-only ones.
pub fn settings(config: &BTreeMap<String, String>, replicas: u32) -> Vec<Setting> {
    // Tools use `min.insync.replicas` to decide whether a node is safe to stop, so report what a
    // write really needs: a majority.
    let majority = rules::majority(replicas).to_string();
    let own = TOPIC_KEYS.iter().map(|it| {
        let default_value = match it.name {
            "max.message.bytes" => Some(KAFKA_BATCH_BYTES_DEFAULT),
            // Reported only if it is set: tools copy whole configurations, and Kafka rejects it.
            SCHEMA_VALIDATION => None,
            _ => Some(it.default_value),
        };
        (it.name, &it.kind, default_value, it.description, it.broker_name)
    });
    let kafka_only = kafka::KEYS.iter().map(|it| {
        let by_replicas = (it.name == kafka::MIN_INSYNC_REPLICAS).then_some(majority.as_str());
        let broker_name = BROKER_NAMES.iter().find(|(key, _)| *key == it.name).map(|(_, it)| *it);
        (it.name, &it.kind, it.default_value.or(by_replicas), it.description, broker_name)
    });
    let mut all = Vec::new();
    for (name, kind, default_value, description, broker_name) in own.chain(kafka_only) {
        let set = config.get(name).map(String::as_str);
        let Some(value) = set.or(default_value) else { continue };
        all.push(Setting {
            name: name.to_owned(),
            value: kind.kafka_spelling(name, value),
            default: broker_name.zip(default_value.map(str::to_owned)),
            is_set: set.is_some(),
            kind: kind.value_kind(),
            description,
        });
    }
    all.sort_by(|a, b| a.name.cmp(&b.name));
    all
}

impl Kind {
    fn value_kind(&self) -> ValueKind {
        match *self {
            Self::Number { max, .. } if max <= INT_MAX => ValueKind::Int,
            Self::Number { .. } => ValueKind::Long,
            Self::Ratio => ValueKind::Double,
            Self::Boolean => ValueKind::Boolean,
            Self::Policies | Self::Replicas => ValueKind::List,
            Self::Word(_) | Self::Text => ValueKind::Text,
        }
    }

    /// Returns a stored value as Kafka prints it. Tools compare these strings to detect drift.
    fn kafka_spelling(&self, name: &str, stored: &str) -> String {
        let spelled = match self.value_kind() {
            ValueKind::Int | ValueKind::Long => stored.parse::<i64>().ok().map(|it| it.to_string()),
            ValueKind::Double => stored.parse().ok().map(java_fraction),
            ValueKind::Text if name == COMPRESSION_TYPE && stored == "none" => {
                Some("uncompressed".to_owned())
            }
            _ => None,
        };
        spelled.unwrap_or_else(|| stored.to_owned())
    }
}

/// Formats a number from 0 to 1 as Java's `Double.toString` does.
fn java_fraction(number: f64) -> String {
    if number == 0.0 || number >= 0.001 {
        return format!("{number:?}");
    }
    let text = format!("{number:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn described(config: &[(&str, &str)], replicas: u32, name: &str) -> Setting {
        let config = config.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        settings(&config.collect(), replicas).into_iter().find(|it| it.name == name).unwrap()
    }

    #[test]
    fn values_are_spelled_as_in_kafka() {
        for (name, stored, expected) in [
            ("compression.type", "none", "uncompressed"),
            ("cleanup.policy", "delete,compact", "delete,compact"),
            ("retention.ms", "007", "7"),
            ("schema.validation", "none", "none"),
            ("min.cleanable.dirty.ratio", "1", "1.0"),
            ("min.cleanable.dirty.ratio", ".010", "0.01"),
            ("min.cleanable.dirty.ratio", "0.0001", "1.0E-4"),
            ("min.cleanable.dirty.ratio", "0.00025", "2.5E-4"),
        ] {
            assert_eq!(described(&[(name, stored)], 1, name).value, expected);
        }
    }

    #[test]
    fn default_of_min_insync_replicas_is_the_majority() {
        let defaults =
            [1, 3, 5].map(|replicas| described(&[], replicas, "min.insync.replicas").value);
        assert_eq!(defaults, ["1", "2", "3"]);
    }

    #[test]
    fn every_broker_name_belongs_to_a_setting() {
        let with_default = settings(&BTreeMap::new(), 1).into_iter().filter_map(|it| it.default);
        let own = TOPIC_KEYS.iter().filter_map(|it| it.broker_name);
        assert_eq!(with_default.count(), own.count() + BROKER_NAMES.len());
    }
}
