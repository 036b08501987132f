//! Checks that involve more than one value: other settings, the replication factor, and the
//! cluster's feature level.

use std::collections::BTreeMap;

use highwater_wire::feature_level;

use super::CLEANUP_PAUSED;
use super::kafka::MIN_INSYNC_REPLICAS;
use super::{MAX_COMPACTION_LAG, MIN_COMPACTION_LAG, TopicConfig, invalid, max_compaction_lag_ms};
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

/// Rejects a setting that older nodes of a cluster at `level` would ignore.
pub fn check_level(set: &BTreeMap<String, String>, level: u32) -> Result<(), BrokerError> {
    if level >= feature_level::PAUSED_CLEANUP || !set.contains_key(CLEANUP_PAUSED) {
        return Ok(());
    }
    Err(invalid(
        CLEANUP_PAUSED,
        feature_level_message("this setting", feature_level::PAUSED_CLEANUP, level),
    ))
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
}
