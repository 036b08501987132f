//! Checks that involve more than one value: other settings, the replication factor, and the
//! cluster's feature level.

use std::collections::BTreeMap;

use highwater_wire::feature_level;

use super::kafka::{CONFLUENT_KEY_VALIDATION, CONFLUENT_VALUE_VALIDATION, MIN_INSYNC_REPLICAS};
use super::{
    CLEANUP_POLICY, MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, SCHEMA_VALIDATION, SubjectStrategy,
    TopicConfig, invalid, max_compaction_lag_ms, timestamps,
};
use crate::error::{BrokerError, feature_level_message};

/// Returns the number of replicas that have every acknowledged record.
pub(super) fn majority(replicas: u32) -> u32 {
    replicas / 2 + 1
}

/// Rejects settings that contradict each other.
pub fn check_combination(config: &BTreeMap<String, String>) -> Result<(), BrokerError> {
    let min_ms = TopicConfig::read(config).min_compaction_lag_ms;
    match max_compaction_lag_ms(config) {
        Some(max_ms) if max_ms.unsigned_abs() < min_ms => Err(invalid(
            MAX_COMPACTION_LAG,
            format!("{max_ms} is below {MIN_COMPACTION_LAG}, which is {min_ms}"),
        )),
        _ => Ok(()),
    }
}

/// Rejects a `min.insync.replicas` that a majority of `replicas` does not satisfy. The usual value,
/// 2, is accepted for a single replica too, because Kafka caps it at the replication factor.
pub fn check_replicas(config: &BTreeMap<String, String>, replicas: u32) -> Result<(), BrokerError> {
    let majority = majority(replicas);
    match config.get(MIN_INSYNC_REPLICAS).and_then(|value| value.parse::<u32>().ok()) {
        Some(required) if required > majority.max(2) => Err(invalid(
            MIN_INSYNC_REPLICAS,
            format!(
                "an event is acknowledged by a majority, which is {majority} of {replicas} replicas; \
                 lower the value, or use {} replicas",
                required.saturating_mul(2) - 1
            ),
        )),
        _ => Ok(()),
    }
}

/// Restricts normalized values to those that all nodes of a cluster at `level` honor. `current` is
/// the topic's configuration, unless the topic is new.
pub fn adapt_to_level(
    current: Option<&BTreeMap<String, String>>,
    set: &mut BTreeMap<String, String>,
    unset: &[String],
    level: u32,
) -> Result<(), BrokerError> {
    let uses_record_names =
        SubjectStrategy::read(set).is_some_and(|it| it != SubjectStrategy::Topic);
    if uses_record_names && level < feature_level::RECORD_NAMES {
        let why =
            feature_level_message("validation by record name", feature_level::RECORD_NAMES, level);
        return Err(invalid(SCHEMA_VALIDATION, why));
    }
    super::kafka::check_level(set, level)?;
    super::tiering::check_level(set, level)?;
    if level >= feature_level::KAFKA_RANGES {
        return Ok(());
    }
    let too_new = |name: &str, what: &str| {
        Err(invalid(name, feature_level_message(what, feature_level::KAFKA_RANGES, level)))
    };
    if let Some(policies) = set.get_mut(CLEANUP_POLICY).filter(|it| *it == "delete,compact") {
        "compact,delete".clone_into(policies);
    }
    // Older nodes do not know these keys, and behave as these values specify.
    set.retain(|name, value| {
        !matches!(
            (name.as_str(), value.as_str()),
            (SCHEMA_VALIDATION, "none")
                | (CONFLUENT_KEY_VALIDATION | CONFLUENT_VALUE_VALIDATION, "false")
        )
    });
    if let Some((name, value)) = set.iter().find(|(name, value)| !is_released(name, value)) {
        return too_new(name, &format!("the value '{value}'"));
    }
    let is_compacted = |config: &BTreeMap<String, String>| TopicConfig::read(config).compact;
    if let Some(current) = current
        && is_compacted(&super::changed(current, set, unset)) != is_compacted(current)
    {
        return too_new(CLEANUP_POLICY, "turning compaction on or off");
    }
    Ok(())
}

/// Whether nodes below `feature_level::KAFKA_RANGES` accept a valid value.
fn is_released(name: &str, value: &str) -> bool {
    let number = value.parse::<i64>().unwrap_or_default();
    match name {
        CLEANUP_POLICY => !value.is_empty(),
        SCHEMA_VALIDATION => false,
        "retention.ms" | "retention.bytes" => number == -1 || number > 0,
        // Older nodes apply their default to Kafka's, which has the same effect.
        "max.message.bytes" => (1..=1_048_588).contains(&number),
        "segment.ms" => number >= 1_000,
        "segment.bytes" => number <= 1 << 30,
        timestamps::TYPE => value != timestamps::LOG_APPEND_TIME,
        // Also accept Kafka's default of one hour, because tools copy it to new topics.
        timestamps::AFTER_MAX => number == i64::MAX || number == 3_600_000,
        MAX_COMPACTION_LAG | timestamps::BEFORE_MAX | timestamps::DIFFERENCE_MAX => {
            number == i64::MAX
        }
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(name: &str, value: &str) -> BTreeMap<String, String> {
        [(name.to_owned(), value.to_owned())].into()
    }

    #[test]
    fn min_insync_replicas_is_accepted_if_a_majority_satisfies_it() {
        let accepts = |value, replicas| check_replicas(&one(MIN_INSYNC_REPLICAS, value), replicas);
        for (value, replicas) in [("1", 1), ("2", 1), ("2", 3), ("3", 4), ("3", 5)] {
            accepts(value, replicas).unwrap();
        }
        let error = accepts("3", 3).unwrap_err().to_string();
        assert!(error.contains("2 of 3") && error.contains("5 replicas"), "{error}");
    }

    #[test]
    fn values_that_older_nodes_would_ignore_wait_for_the_upgrade() {
        for (name, value) in [
            ("cleanup.policy", ""),
            ("retention.ms", "0"),
            ("retention.bytes", "-2"),
            ("max.message.bytes", "1048589"),
            ("schema.validation", "id"),
            ("segment.ms", "999"),
            ("segment.bytes", "1073741825"),
            ("max.compaction.lag.ms", "86400000"),
            ("message.timestamp.type", "LogAppendTime"),
            ("message.timestamp.after.max.ms", "1"),
            ("message.timestamp.before.max.ms", "1"),
            ("message.timestamp.difference.max.ms", "1"),
        ] {
            let error = adapt_to_level(None, &mut one(name, value), &[], 5).unwrap_err();
            assert!(error.to_string().contains("feature level 6"), "{error}");
            adapt_to_level(None, &mut one(name, value), &[], 6).unwrap();
        }
        let mut defaults = super::super::complete(&BTreeMap::new());
        adapt_to_level(None, &mut defaults, &[], 5).unwrap();
        assert!(!defaults.contains_key(SCHEMA_VALIDATION), "older nodes do not know the key");
    }

    #[test]
    fn validation_by_record_name_waits_for_level_7() {
        for value in ["record-name", "topic-record-name"] {
            adapt_to_level(None, &mut one(SCHEMA_VALIDATION, value), &[], 6).unwrap_err();
            adapt_to_level(None, &mut one(SCHEMA_VALIDATION, value), &[], 7).unwrap();
        }
    }

    #[test]
    fn compaction_is_switched_only_after_the_upgrade() {
        let (compacted, unset) = (one(CLEANUP_POLICY, "compact"), [CLEANUP_POLICY.to_owned()]);
        adapt_to_level(Some(&compacted), &mut BTreeMap::new(), &unset, 5).unwrap_err();
        adapt_to_level(Some(&BTreeMap::new()), &mut compacted.clone(), &[], 5).unwrap_err();
        adapt_to_level(Some(&compacted), &mut BTreeMap::new(), &unset, 6).unwrap();
        let mut both = one(CLEANUP_POLICY, "delete,compact");
        adapt_to_level(Some(&compacted), &mut both, &[], 5).unwrap();
        assert_eq!(both, one(CLEANUP_POLICY, "compact,delete"), "older nodes know this order only");
    }
}
