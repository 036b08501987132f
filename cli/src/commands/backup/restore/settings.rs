//! The settings of a topic during and after its restore.
//!
//! Retention, compaction and schema validation are suspended while a topic is being filled. The
//! value that suspends compaction also identifies the restore, so a repeated command recognizes its
//! own topics without any state outside the cluster.

use std::collections::BTreeMap;

use highwater_client::LARGE_RECORD_BYTES_MAX;
use highwater_client::inspection::RESTORE_MARKER_BASE;

use super::partition::Contents;
use super::select::SelectedTopic;
use crate::backup::manifest::is_compacted;

pub(super) type Config = BTreeMap<String, String>;

const POLICY: &str = "cleanup.policy";
const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";
const RETENTION_MS: &str = "retention.ms";
const RETENTION_BYTES: &str = "retention.bytes";
const SCHEMA_VALIDATION: &str = "schema.validation";
const UNLIMITED: &str = "-1";
/// The settings that [`while_restoring`] may change.
pub(super) const SUSPENDED: [&str; 6] =
    [POLICY, COMPACTION_LAG, MAX_COMPACTION_LAG, RETENTION_MS, RETENTION_BYTES, SCHEMA_VALIDATION];
const MESSAGE_BYTES: &str = "max.message.bytes";
/// The further settings that [`accept_any_schedule`] may change.
pub(super) const EVENT_LIMITS: [&str; 4] = [
    MESSAGE_BYTES,
    "message.timestamp.before.max.ms",
    "message.timestamp.after.max.ms",
    "message.timestamp.difference.max.ms",
];
const IN_SYNC_REPLICAS: &str = "min.insync.replicas";

/// Identifies a restore by the data that it writes and the names that it writes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Marker(u32);

impl Marker {
    pub(super) fn new(topics: &[SelectedTopic]) -> Self {
        let mut hasher = crc32fast::Hasher::new();
        for SelectedTopic { name, copy, .. } in topics {
            hasher.update(format!("{name} {}\n", copy.id).as_bytes());
            for partition in &copy.partitions {
                let (first, next, records) =
                    (partition.first_offset, partition.next_offset, partition.records);
                hasher.update(format!("{first} {next} {records}\n").as_bytes());
            }
        }
        Self(hasher.finalize())
    }

    /// Returns the marker of the unfinished restore that created a topic, if any.
    pub(super) fn from_config(config: &Config) -> Option<Self> {
        let lag: u64 = config.get(COMPACTION_LAG)?.parse().ok()?;
        u32::try_from(lag.checked_sub(RESTORE_MARKER_BASE)?).ok().map(Self)
    }
}

/// Returns the settings that a topic has while it is being restored.
pub(super) fn while_restoring(config: &Config, marker: Marker) -> Config {
    let mut config = config.clone();
    let mut set = |key: &str, value: &str| config.insert(key.to_owned(), value.to_owned());
    set(RETENTION_MS, UNLIMITED);
    set(RETENTION_BYTES, UNLIMITED);
    set(COMPACTION_LAG, &(RESTORE_MARKER_BASE + u64::from(marker.0)).to_string());
    // The maximum lag may not be below the minimum.
    config.remove(MAX_COMPACTION_LAG);
    // A schedule may be older than the setting, or its schema may not be restored.
    config.remove(SCHEMA_VALIDATION);
    // Only a policy that includes `delete` allows the trim that restores the log start offset.
    if is_compacted(&config) {
        config.insert(POLICY.to_owned(), "compact,delete".to_owned());
    }
    config
}

/// Lifts the rules for new events, which may have changed since a schedule was created.
pub(super) fn accept_any_schedule(config: &mut Config) {
    config.retain(|key, _| !EVENT_LIMITS.contains(&key.as_str()));
    config.insert(MESSAGE_BYTES.to_owned(), LARGE_RECORD_BYTES_MAX.to_string());
    // A compacted topic requires keys.
    config.insert(POLICY.to_owned(), "delete".to_owned());
}

/// Removes a `min.insync.replicas` that brokers reject for so few replicas, and returns it.
pub(super) fn fit_to_replicas(config: &mut Config, replicas: u32) -> Option<(String, String)> {
    let required: u32 = config.get(IN_SYNC_REPLICAS)?.parse().ok()?;
    (required > (replicas / 2 + 1).max(2)).then(|| config.remove_entry(IN_SYNC_REPLICAS))?
}

/// Returns a tiered topic's settings without tiering, unless the user has asked for it.
pub(super) fn without_tiering(config: &Config, overrides: &Config) -> Option<Config> {
    let mut local = config.clone();
    local.retain(|key, _| {
        overrides.contains_key(key)
            || !(key.starts_with("remote.") || key.starts_with("local.retention."))
    });
    (local != *config).then_some(local)
}

/// Turns `retention.bytes` off if it would immediately delete restored records, unless it is among
/// the `overrides`. Returns that setting with its saved value.
pub(super) fn hold_back_retention(
    config: &mut Config,
    defaults: &Config,
    overrides: &Config,
    partitions: &[Contents],
) -> Config {
    let limit = |key: &str| config.get(key).or(defaults.get(key))?.parse::<u64>().ok();

    // A full partition normally exceeds its size limit by up to one segment, so only a larger
    // excess counts.
    let bytes = partitions.iter().map(|partition| partition.bytes).max().unwrap_or(0);
    let excess = bytes.saturating_sub(limit("segment.bytes").unwrap_or(0));
    let too_large = limit(RETENTION_BYTES).filter(|limit| excess > *limit);

    let deletes = config.get(POLICY).is_none_or(|policy| policy.contains("delete"));
    let mut held_back = Config::new();
    if let Some(value) = too_large.filter(|_| deletes && !overrides.contains_key(RETENTION_BYTES)) {
        held_back.insert(RETENTION_BYTES.to_owned(), value.to_string());
        config.insert(RETENTION_BYTES.to_owned(), UNLIMITED.to_owned());
    }
    held_back
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(pairs: &[(&str, &str)]) -> Config {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn in_sync_minimum_is_dropped_only_if_the_replicas_cannot_meet_it() {
        for (required, replicas, is_kept) in [("3", 5, true), ("3", 3, false), ("2", 1, true)] {
            let mut config = config(&[(IN_SYNC_REPLICAS, required)]);
            fit_to_replicas(&mut config, replicas);
            assert_eq!(config.contains_key(IN_SYNC_REPLICAS), is_kept);
        }
    }

    #[test]
    fn marker_is_recognized_and_ordinary_lags_are_not() {
        for marker in [Marker(0), Marker(u32::MAX)] {
            assert_eq!(Marker::from_config(&while_restoring(&Config::new(), marker)), Some(marker));
        }
        for lag in ["0", "86400000", "9223372036854775807"] {
            assert_eq!(Marker::from_config(&config(&[(COMPACTION_LAG, lag)])), None);
        }
    }

    #[test]
    fn compaction_deadline_is_suspended_because_it_would_contradict_the_marker() {
        let restoring = while_restoring(&config(&[(MAX_COMPACTION_LAG, "1000")]), Marker(0));
        assert!(
            !restoring.contains_key(MAX_COMPACTION_LAG) && SUSPENDED.contains(&MAX_COMPACTION_LAG)
        );
    }

    #[test]
    fn schema_validation_is_suspended() {
        let restoring = while_restoring(&config(&[(SCHEMA_VALIDATION, "id")]), Marker(0));
        assert!(
            !restoring.contains_key(SCHEMA_VALIDATION) && SUSPENDED.contains(&SCHEMA_VALIDATION)
        );
    }

    #[test]
    fn only_retention_that_would_delete_immediately_is_held_back() {
        let defaults = config(&[(RETENTION_MS, "1000"), ("segment.bytes", "100")]);
        let contents = [Contents { start: 0, records: 1, bytes: 500 }];
        let held = |saved: &[(&str, &str)], overrides: &[(&str, &str)]| {
            hold_back_retention(&mut config(saved), &defaults, &config(overrides), &contents)
        };
        let small = (RETENTION_BYTES, "399");
        assert_eq!(held(&[small], &[]), config(&[small]));
        assert_eq!(held(&[small], &[small]), config(&[]));
        assert_eq!(held(&[small, (POLICY, "compact")], &[]), config(&[]));
        assert_eq!(held(&[(RETENTION_BYTES, "400")], &[]), config(&[]));
    }
}
